/* tests/server/model_search.h - breadth-first search over the states of a model.
 *
 * A state is a struct without padding whose size is a multiple of 8 bytes. States are
 * compared in full, so a hash collision cannot hide one. The search stops at the first
 * violation. */
#ifndef KV_TESTS_SERVER_MODEL_SEARCH_H
#define KV_TESTS_SERVER_MODEL_SEARCH_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

struct search {
    size_t words;     /* Of one state. */
    uint64_t *states; /* In the order of discovery; room for cells_count / 2. */
    uint32_t *cells;  /* A hash table of state indexes plus 1. */
    uint32_t cells_count;
    uint32_t count;
    uint32_t taken;
    const char *violation; /* NULL: none. */
};

static inline uint32_t *search_cell(const struct search *s, const uint64_t *state)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < s->words; i++) {
        hash = (hash ^ state[i]) * 0x9e3779b97f4a7c15u;
        hash ^= hash >> 32;
    }
    for (hash = hash * 0x9e3779b97f4a7c15u >> 32;; hash++) {
        uint32_t *cell = &s->cells[hash & (s->cells_count - 1)];

        if (*cell == 0 ||
            memcmp(&s->states[(*cell - 1) * s->words], state, s->words * 8) == 0) {
            return cell;
        }
    }
}

static inline void search_resize(struct search *s, uint32_t cells_count)
{
    free(s->cells);
    s->cells_count = cells_count;
    s->cells = calloc(cells_count, sizeof *s->cells);
    /* One more state holds the candidate of search_add(). */
    s->states = realloc(s->states, (cells_count / 2 + 1) * s->words * 8);
    if (s->cells == NULL || s->states == NULL) {
        abort();
    }
    for (uint32_t i = 0; i < s->count; i++) {
        *search_cell(s, &s->states[i * s->words]) = i + 1;
    }
}

static inline void search_init(struct search *s, size_t state_bytes)
{
    assert_int_equal(state_bytes % 8, 0);
    *s = (struct search){.words = state_bytes / 8};
    search_resize(s, 64);
}

/* Frees the states. `count` and `violation` stay valid. */
static inline void search_close(struct search *s)
{
    free(s->states);
    free(s->cells);
}

/* Queues a state unless it is known. */
static inline void search_add(struct search *s, const void *state)
{
    uint64_t *room = memcpy(&s->states[s->count * s->words], state, s->words * 8);
    uint32_t *cell = search_cell(s, room);

    if (*cell == 0) {
        *cell = ++s->count;
        if (s->count == s->cells_count / 2) {
            search_resize(s, s->cells_count * 4);
        }
    }
}

/* Takes the next queued state. Returns false at the end or after a violation. */
static inline bool search_next(struct search *s, void *out_state)
{
    if (s->taken == s->count || s->violation != NULL) {
        return false;
    }
    memcpy(out_state, &s->states[s->taken++ * s->words], s->words * 8);
    return true;
}

static inline void search_require(struct search *s, bool holds, const char *violation)
{
    if (!holds && s->violation == NULL) {
        s->violation = violation;
    }
}

/* Fails the test unless a planted bug caused the expected violation. */
static inline void assert_violation(int bug, const char *found, const char *expected)
{
    if (found != expected) {
        fail_msg("bug %d: expected \"%s\", found \"%s\"", bug,
                 expected != NULL ? expected : "no violation",
                 found != NULL ? found : "no violation");
    }
}

#endif
