/* server/group/pending.h - which keys the entries touch that are in the log and not
 * applied.
 *
 * A quorum read asks each replica for the highest such entry of a key. Kept is one hash
 * per entry, so what is found may be another key's: then a read waits in vain, and
 * nothing worse. A transaction counts for all keys of its slot, a change of locks or
 * receipts for none. An entry that was not seen since the process began, or does not
 * list its keys, counts for every key.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_GROUP_PENDING_H
#define KV_SERVER_GROUP_PENDING_H

#include "common/base/check.h"
#include "raft/types.h"
#include "server/apply/command.h"

/* begin <= end; hashes of [begin, end) are known. */
struct pending {
    raft_index begin;
    raft_index end;
    raft_index other; /* The last one noted that is neither a run nor an EXPIRE. */
    uint64_t *hashes; /* Of index i at i % cap; NULL at first. */
    uint32_t cap;     /* 0 or a power of two. */
};

void pending_init(struct pending *p);
void pending_close(struct pending *p);

/* Notes an entry, in place of what was at its index and behind. `c` is its command;
 * NULL: it has none, or an unknown one. Entries up to `applied` need not be kept.
 * Without memory it counts for every key. */
void pending_put(struct pending *p, const struct raft_entry *entry,
                 const struct command *c, raft_index applied);

/* The highest entry in (applied, last] that may touch the key; 0: none. */
raft_index pending_find(const struct pending *p, struct kv_bytes key,
                        raft_index applied, raft_index last);
/* Is there such an entry, other than runs and the ends of keys? Needs that all in
 * (applied, last] were noted. */
bool pending_has_other(const struct pending *p, struct kv_bytes key, raft_index applied,
                       raft_index last);

#endif
