/* server/feature/witness_reads.h - the reads of a replica's store that no other replica
 * has confirmed yet, and the previews that confirm them (group_witness.h).
 *
 * Without memory, and past its limits, this module only confirms less.
 *
 * Threads:  one owner at a time. */
#ifndef KV_SERVER_FEATURE_WITNESS_READS_H
#define KV_SERVER_FEATURE_WITNESS_READS_H

#include "common/util/buf.h"
#include "raft/types.h"

/* The rows that a follower has read for the entries in [begin, end). */
struct witness_preview {
    raft_index begin, end;
    raft_index base;              /* The follower's applied index. */
    struct kv_bytes fingerprints; /* Sorted by witness_fingerprints_sort(). */
};

struct kept_preview;

/* Starts zeroed. */
struct witness_reads {
    raft_index
        unlisted_upto; /* Entries up to here may have reads that `listed` lacks. */
    struct buf listed;
    struct kept_preview *previews; /* The oldest first. */
    size_t previews_bytes;
};

void witness_reads_close(struct witness_reads *r);

/* Adds the reads of the entry that has just been applied, unless a preview confirms
 * them. `checkpoint` is the applied index of the store. */
void witness_reads_add(struct witness_reads *r, raft_index index, raft_index checkpoint,
                       struct kv_bytes fingerprints);
/* The same for an entry whose reads have no fingerprints. */
void witness_reads_add_unlisted(struct witness_reads *r, raft_index index);

/* Confirms the reads that the preview shows. Keeps a copy of it if some of its entries
 * come after `applied`. */
void witness_reads_preview(struct witness_reads *r, const struct witness_preview *p,
                           raft_index checkpoint, raft_index applied);
/* Forgets the reads of the entries up to `index`. */
void witness_reads_forget(struct witness_reads *r, raft_index index);
/* Frees the previews, whose entries this replica will not answer for. */
void witness_reads_previews_drop(struct witness_reads *r);

static inline bool witness_reads_are_confirmed(const struct witness_reads *r)
{
    return r->unlisted_upto == 0 && r->listed.len == 0;
}

void witness_fingerprints_sort(uint8_t *fingerprints, size_t bytes);

#endif
