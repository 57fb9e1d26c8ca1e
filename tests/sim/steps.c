/* tests/sim/steps.c - compares replies with a sequence of states; see steps.h. */
#include "tests/sim/steps.h"

#include "common/base/arena.h"
#include "common/base/check.h"

void steps_init(struct steps *steps)
{
    *steps = (struct steps){.states = kv_mem_zalloc(sizeof *steps->states)};
    KV_ASSERT(steps->states != NULL);
}

void steps_close(struct steps *steps)
{
    kv_mem_free(steps->states);
}

struct steps_state *steps_begin(struct steps *steps)
{
    KV_ASSERT(steps->known == steps->begun);
    steps->begun++;
    steps->states =
        kv_mem_realloc(steps->states, (steps->begun + 1) * sizeof *steps->states);
    KV_ASSERT(steps->states != NULL);
    steps->states[steps->begun] = steps->states[steps->begun - 1];
    return &steps->states[steps->begun];
}

static bool shows(const struct steps_view *view, const struct steps_state *state)
{
    uint32_t present = 0, differing = 0;

    for (uint32_t key = 0; key < STEPS_KEYS; key++) {
        present |= (uint32_t)(state->values[key] != 0) << key;
        differing |= (uint32_t)(state->values[key] != view->state.values[key]) << key;
    }
    if ((view->present & ~present) != 0 || (view->missing & present) != 0) {
        return false;
    }
    if (view->is_count) {
        return view->count == (uint64_t)__builtin_popcount(present & view->keys);
    }
    return (differing & view->keys) == 0;
}

bool steps_accept(struct steps *steps, const struct steps_view *view)
{
    for (uint32_t step = view->known; step <= steps->begun; step++) {
        if (shows(view, &steps->states[step])) {
            steps->known = KV_MAX(steps->known, step);
            return true;
        }
    }
    return false;
}
