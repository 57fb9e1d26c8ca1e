/* server/group/group_features.h - the features of a group, listed once.
 *
 * A feature NAME has a `struct group_NAME`, which starts zeroed and is reached as
 * g->NAME_state. Only the feature's own files touch it; `make tidy` checks that. One of
 * them says GROUP_FEATURE_STATE(NAME).
 *
 * The columns of a row name the events that the feature receives. The row declares the
 * handlers, and the replica calls them directly, in the order of the rows. The build
 * fails if a handler is missing, or if one is defined that its row does not name.
 *
 *   flush     void group_NAME_flush(g)
 *             Runs in each group_flush(), after committed entries are applied, and
 *             BEFORE or AFTER the reads are served.
 *   timer     uint64_t group_NAME_deadline_ms(g)
 *             Returns when the next flush is due, or UINT64_MAX.
 *   check     void group_NAME_check(g, is_quiet)
 *             Its part of group_check().
 *   slots     void group_NAME_slots_changed(g)
 *             A handoff has been applied: the group has gained or lost slots.
 *   close     void group_NAME_close(g)
 *             Frees what the state points to. The group may be partly opened.
 *
 * write_path.c has the tables through which a feature takes part in requests.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_GROUP_GROUP_FEATURES_H
#define KV_SERVER_GROUP_GROUP_FEATURES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/base/when.h"

/* The order matters in six places: pace precedes the features that ask whether it
 * waits, and witness those that ask what it has confirmed; barrier precedes txn, which
 * deletes decisions for it; ttl expires keys before read_claim admits more readers;
 * binding renews leases before lock ends them; and store precedes snapshot, which waits
 * for a checkpoint. */
/* clang-format off */
#define GROUP_FEATURES(X)                                    \
    /* name         flush   timer  check     slots  close */ \
    X(pace,         BEFORE, YES,   NO,       NO,    NO)      \
    X(preview,      BEFORE, NO,    NO,       NO,    YES)     \
    X(witness,      BEFORE, YES,   NO,       NO,    YES)     \
    X(txn_wait,     BEFORE, NO,    YES,      YES,   YES)     \
    X(barrier,      BEFORE, NO,    NO,       NO,    NO)      \
    X(txn,          BEFORE, YES,   NO,       NO,    YES)     \
    X(move,         BEFORE, YES,   NO,       NO,    NO)      \
    X(set_w,        BEFORE, NO,    NO,       NO,    NO)      \
    X(retry,        BEFORE, NO,    NO,       NO,    YES)     \
    X(replica_wait, BEFORE, NO,    YES,      NO,    NO)      \
    X(receipt,      BEFORE, YES,   NO,       YES,   NO)      \
    X(time,         BEFORE, YES,   NO,       NO,    NO)      \
    X(ttl,          BEFORE, YES,   NO,       NO,    NO)      \
    X(read_claim,   BEFORE, NO,    YES,      NO,    NO)      \
    X(eval,         BEFORE, NO,    NO,       YES,   YES)     \
    X(fill,         BEFORE, NO,    YES,      YES,   NO)      \
    X(bloom,        BEFORE, YES,   NO,       YES,   NO)      \
    X(binding,      AFTER,  NO,    NO,       NO,    NO)      \
    X(lock,         AFTER,  YES,   YES,      YES,   YES)     \
    X(store,        AFTER,  YES,   NO,       NO,    YES)     \
    X(snapshot,     AFTER,  YES,   NO,       NO,    YES)
/* clang-format on */

enum group_flush_phase {
    GROUP_FLUSH_BEFORE,
    GROUP_FLUSH_AFTER,
};

#define GROUP_FEATURE_STATE(name) \
    const size_t group_##name##_state_bytes = sizeof(struct group_##name)

#define GROUP_FEATURE_MEMBER(name, ...) struct group_##name *name##_state;

struct group;

/* clang-format off */
#define GROUP_FEATURE_DECLARE(name, flush, timer, check, slots, close)                 \
    extern const size_t group_##name##_state_bytes;                                    \
    void group_##name##_flush(struct group *g);                                        \
    WHEN(timer, uint64_t group_##name##_deadline_ms(const struct group *g);)           \
    WHEN(check, void group_##name##_check(const struct group *g, bool is_quiet);)      \
    WHEN(slots, void group_##name##_slots_changed(struct group *g);)                   \
    WHEN(close, void group_##name##_close(struct group *g);)
/* clang-format on */
GROUP_FEATURES(GROUP_FEATURE_DECLARE)
#undef GROUP_FEATURE_DECLARE

#endif
