/* jepsen/checker/fences.h - checks that fencing tokens only grow.
 *
 * An operation with a token may use a key only if no operation with a newer token of
 * the same lock has preceded it there, in time or in the order of the key's versions.
 * The tokens of a lock's grants must grow too.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_CHECKER_FENCES_H
#define KV_JEPSEN_CHECKER_FENCES_H

#include "jepsen/checker/versions.h"

#define FENCES_GRANT UINT32_MAX

/* A successful use of a token. */
struct fences_use {
    int64_t lock, token;
    uint32_t key; /* FENCES_GRANT for the grant of the token. */
    uint32_t call, end;
    /* Bounds of its position among the key's versions: twice the place for a write, and
     * one more for a read. */
    uint32_t earliest, latest;
};

/* Sorts the uses, and reports ignored-fence and token-order. */
void fences_judge(const struct versions *all, struct fences_use *uses, size_t count);

#endif
