/* tests/sim/marks.h - checks the marks of consistent watches (invariant 32).
 *
 * Invariant 19 shows that a client has exactly the changes up to its position, so a
 * mark is checked by its position alone. Of the changes of the watched keys, a mark
 *
 *   - includes none that was committed after one that it omits,
 *   - includes all of a cross-group transaction or none, and
 *   - with mark_now, omits none that was committed before the request.
 *
 * The first two do not apply within one slot, whose log gives the order.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_MARKS_H
#define KV_TESTS_SIM_MARKS_H

#include "tests/sim/bank.h"

/* The keys of a watch, and its position. */
struct marks_view {
    char begin[BANK_NAME_BYTES], end[BANK_NAME_BYTES]; /* An empty end is no bound. */
    bool is_wide;                                      /* Not within one slot. */
    uint8_t only;                                      /* RPC_ONLY_*; 0: all changes. */
    uint64_t revs[SIM_GROUPS_MAX];
    uint64_t at_us;
};

/* The marks that a client has received over several slots. */
struct marks {
    struct marks_view *views;
    uint32_t count;
};

/* Checks a new mark, which must include what was committed before `asked_us`, and keeps
 * it for marks_check_transactions(). */
void marks_add(struct sim *s, const struct sim_client *c, struct marks *all,
               const struct marks_view *mark, uint64_t asked_us);
/* Call after the liveness phase, when the parts of the transactions have ended. */
void marks_check_transactions(struct sim *s, const struct sim_client *c,
                              const struct marks *all);
void marks_close(struct marks *all);

/* True if a replica has applied a change of these keys that the position omits. */
bool marks_omit_change(const struct sim *s, const struct marks_view *view);

#endif
