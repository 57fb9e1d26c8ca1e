/* tests/sim/truth.h - what each revision changed, as the first replica to apply it saw.
 *
 * Whatever a watch tells is compared with this. It is the nodes' own history
 * (server/apply/history.h), taken as each change is applied, so it is checked in turn:
 * all replicas have the same changes at a revision; the value before each change, where
 * a node keeps it, is the value after the last one of its key; and the last ones are
 * what the states hold in the end. So a change that histories lack, or invent, is found
 * with the next one of its key.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_TRUTH_H
#define KV_TESTS_SIM_TRUTH_H

#include "common/base/bytes.h"
#include "tests/sim/peace.h"
#include "tests/sim/sim.h"

enum {
    TRUTH_KEYS = 4096, /* Cells of a table; a seed has at most half as many keys. */
};

/* The last change of a key. */
struct truth_key {
    struct kv_bytes key; /* len 0: the cell is free. */
    struct kv_bytes value;
    bool is_there;
    uint64_t rev;
};

/* Takes in the changes of the entry that a replica has just applied. By the end of the
 * turn, the replica may have lost its state or trimmed its history, while its watches
 * still send these changes. Does nothing if nobody in the seed watches. */
void truth_changed(struct sim *s, uint32_t node, struct group *g);

/* After a node's turn, takes in the other revisions that its histories cover. */
void truth_look(struct sim *s, uint32_t node);

/* The changes of a revision, for history_take(); empty: it changed no keys. False: no
 * node has shown it. */
bool truth_find(const struct sim *s, uint32_t group, uint64_t rev,
                struct kv_bytes *out);

/* The revision of the group's next entry. A handoff may leave a gap before it. */
uint64_t truth_rev_after(const struct sim *s, uint32_t group, uint64_t rev);

/* A key's cell in a table, or the free one that it would get. */
struct truth_key *truth_key_of(struct truth_key *table, struct kv_bytes key);

/* Fills a table with the keys that a group owned at a revision, wherever they were
 * written; views until the next truth_changed() or truth_look().
 * False: it lacks those that last changed before a revision that is not known. */
bool truth_keys(const struct sim *s, uint32_t group, uint64_t at,
                struct truth_key *out);

/* At peace: do the changes follow one from another, and lead to what is there? */
void truth_check(struct sim *s, const struct peace *p);

void truth_close(struct sim *s);

#endif
