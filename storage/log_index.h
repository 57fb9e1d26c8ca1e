/* storage/log_index.h - in memory: what the log says, and where each entry lies.
 *
 * Each group has a head (term, vote, base, last) and entries behind its base. The newer
 * entries lie in the journal, in the commit that wrote them; all older ones are rows of
 * LMDB. The index knows the places of the newer ones; below log_group.begin all are
 * rows.
 *
 * It is built anew at each open (storage/log_scan.h), and changed after each commit:
 * memory follows the disk. What it says is of one moment, the commit `number`.
 *
 * Threads:  a lock of its own guards all of it; it is never held over I/O. Commits come
 *           from one thread at a time, and so does log_index_left().
 */
#ifndef KV_STORAGE_LOG_INDEX_H
#define KV_STORAGE_LOG_INDEX_H

#include <pthread.h>

#include "storage/meta.h"
#include "storage/store.h"

/* Instead of a place in the journal: */
#define LOG_ROW  0          /* It is a row of LMDB. */
#define LOG_LOST UINT64_MAX /* Its commit was damaged, and what is left is not right. */

struct log_place {
    uint64_t commit; /* Where its commit begins in the journal, or one of the above. */
    uint32_t offset; /* Of the record, in the frame. */
    uint32_t bytes;  /* Of the record. */
};

/* One group's log: its head, and the places of [begin, begin + count), which goes up to
 * the last entry. A commit before log_index.from has left the journal: its entries are
 * rows. */
struct log_group {
    struct log_state head;
    uint64_t head_hash; /* 0: the group was never written. */
    raft_index begin;
    uint32_t count;
    uint32_t cap;             /* A power of two, or 0. */
    bool is_reserved;         /* A commit relies on `cap`. */
    struct log_place *places; /* Entry i is at i mod cap. */
};

struct log_index {
    pthread_mutex_t lock;
    struct log_group *groups; /* [groups_max] */
    uint32_t groups_max;
    uint64_t from;       /* Where the journal begins. */
    uint64_t number;     /* Of the newest commit. */
    uint64_t heads_hash; /* Sum over all groups' heads, and the identity. */
    uint8_t identity[META_IDENTITY_BYTES_MAX];
    uint32_t identity_bytes; /* 0: none yet. */
    uint64_t identity_hash;  /* Its part of the sum. */
    uint64_t moves;          /* How often entries went elsewhere, or away. */
};

/* What one write does to a group, in this order. */
struct log_change {
    group_id group;
    raft_index cut;   /* Entries from here on are dropped; UINT64_MAX: none. */
    raft_index base;  /* Entries up to here are dropped; 0: none. */
    raft_index first; /* Then `count` entries follow, from here on. */
    uint32_t count;
    uint32_t item; /* The first one's number among those of the commit. */
    struct log_state head;
    uint64_t head_hash;
};

/* A commit that is durable. */
struct log_commit {
    uint64_t number;
    uint64_t heads_hash;
    struct kv_bytes identity; /* Empty: as it was. */
    const struct log_change *changes;
    size_t changes_count;
    const struct log_place *places; /* Of its entries. */
};

/* ---- life ---- */

/* Makes an empty index for groups below groups_max. 0, KV_ENOMEM. */
KV_MUST_CHECK int log_index_open(struct log_index *ix, uint32_t groups_max);

/* Gives the memory back; also that of one that failed to open or is all zero. */
void log_index_close(struct log_index *ix);

/* For tests: asserts that places and heads fit each other, and the sum over heads. */
void log_index_check(struct log_index *ix);

/* Hash of a group's encoded head, for the sum over all of them. */
uint64_t log_head_hash(const uint8_t head[META_LOG_BYTES]);

/* ---- building it at open ---- */

/* A group's log is what the head says; its entries count as rows until they are found
 * elsewhere. */
void log_index_group(struct log_index *ix, group_id group, const struct log_state *head,
                     uint64_t head_hash);

/* An entry lies there; of two places of one entry the later counts. What is outside of
 * its group's log is passed over. 0, KV_ENOMEM. */
KV_MUST_CHECK int log_index_found(struct log_index *ix, group_id group,
                                  raft_index index, const struct log_place *place);

/* ---- looking in ---- */

/* The group's head; all zero for one that was never written. Returns its hash. */
uint64_t log_index_head(struct log_index *ix, group_id group, struct log_state *out);

/* Copies the places of [begin, end), which need not be in the log, to out[end - begin].
 * out_head  the group's head at the same moment.
 * Returns log_index.moves: if it is another one afterwards, look again. */
uint64_t log_index_get(struct log_index *ix, group_id group, raft_index begin,
                       raft_index end, struct log_state *out_head,
                       struct log_place *out);
uint64_t log_index_moves(struct log_index *ix);

/* Returns the number of the newest commit that the index contains. */
uint64_t log_index_number(struct log_index *ix);

/* Copies the identity. Returns its bytes. */
uint32_t log_index_identity(struct log_index *ix, uint8_t out[META_IDENTITY_BYTES_MAX]);

/* ---- commits ---- */

/* Makes room for places of the group from `first` on, and of so many more entries.
 * 0, KV_ENOMEM. */
KV_MUST_CHECK int log_index_reserve(struct log_index *ix, group_id group,
                                    raft_index first, uint32_t entries);

/* Takes a commit in; cannot fail once there is room. */
void log_index_commit(struct log_index *ix, const struct log_commit *c);

/* An entry of that commit took the place of a damaged one. */
void log_index_repaired(struct log_index *ix, group_id group, raft_index index,
                        const struct log_place *place);

/* ---- what leaves the journal ---- */

/* An entry that lies before a place in the journal, or nowhere. */
struct log_leaving {
    raft_index index;
    struct log_place place;
};

/* Looks at up to `room` entries of a group, from *io_next on, and lists those.
 * *out_count: how many. False: it has seen the last entry. */
bool log_index_leaving(struct log_index *ix, group_id group, uint64_t before,
                       raft_index *io_next, struct log_leaving *out, uint32_t room,
                       uint32_t *out_count);

/* All of them are rows now, or gone for good: the journal begins at `from`. */
void log_index_left(struct log_index *ix, uint64_t from);

/* A head, and its group. */
struct log_head {
    group_id group;
    struct log_state state;
    uint64_t hash;
};

/* What the index says at one moment: the heads whose hash is not that in known[group],
 * each group's base, the identity. Returns the number of heads. */
struct log_moment {
    uint64_t number;
    uint64_t heads_hash;
    struct log_head *heads; /* [groups_max] */
    raft_index *bases;      /* [groups_max] */
    uint8_t identity[META_IDENTITY_BYTES_MAX];
    uint32_t identity_bytes;
};
uint32_t log_index_moment(struct log_index *ix, const uint64_t *known,
                          struct log_moment *out);

#endif
