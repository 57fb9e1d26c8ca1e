/* tests/sim/steps.h - the states that one writer gives a few keys (invariant 54).
 *
 * The writer begins a step only after it knows that the last one was applied. The keys
 * therefore pass through one sequence of states, and a read must show one of them: none
 * before the last that was known when it was sent, and none that was not begun when its
 * reply arrived. A torn read shows half of a step, and an inverted read shows a step
 * without an earlier one. Neither matches a state, except by coincidence in a count.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_STEPS_H
#define KV_TESTS_SIM_STEPS_H

#include <stdbool.h>
#include <stdint.h>

enum {
    STEPS_TAGS = 8,
    STEPS_TAG_KEYS = 3, /* Consecutive keys share a {tag}. */
    STEPS_KEYS = STEPS_TAGS * STEPS_TAG_KEYS,
};

struct steps_state {
    uint32_t values[STEPS_KEYS]; /* The step that wrote the key; 0: it is missing. */
};

struct steps {
    struct steps_state *states; /* After each step. Index 0 is the empty state. */
    uint32_t begun;             /* The last step that was sent. */
    uint32_t known;             /* The last step that any reply has proved. */
};

/* What one reply says. The sets have a bit for each key. */
struct steps_view {
    uint32_t known; /* steps.known when the request was sent. */
    uint32_t keys;  /* The set that `state` or `count` covers. */
    bool is_count;
    uint64_t count;
    struct steps_state state;
    uint32_t present, missing; /* The sets that a compare found so. */
};

void steps_init(struct steps *steps);
void steps_close(struct steps *steps);

/* Begins a step, and returns a copy of the last state for the caller to change. The
 * copy is valid until the next call. */
struct steps_state *steps_begin(struct steps *steps);

/* Returns whether the view shows a state that may have existed during its request. If
 * so, raises steps->known to the first such state, which later reads must include. */
bool steps_accept(struct steps *steps, const struct steps_view *view);

#endif
