/* server/legacy/old_digest.h - the digest of a conditional entry that kvd 0.7.0
 * computes (server/feature/group_witness.h). Delete it in 0.9.0.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_LEGACY_OLD_DIGEST_H
#define KV_SERVER_LEGACY_OLD_DIGEST_H

#include "common/base/hash.h"
#include "server/apply/apply.h"

/* Rehearses the next entry, and may wait for the disk. The digest is odd. Fails as
 * apply_entry() does. */
KV_MUST_CHECK static inline int old_digest(struct apply *a,
                                           const struct raft_entry *entry,
                                           uint32_t *out)
{
    struct state_reads reads = {.digest =
                                    state_meta_get(a->st)->changes_hash + entry->hash};
    struct apply_result result;
    struct arena keep;
    uint8_t bytes[8];
    bool waited = state_wait(a->st, true);
    int rc;

    arena_init(&keep, 4096, 0);
    (void)state_reads_set(a->st, &reads);
    rc = apply_rehearse(a, entry, &keep, &result);
    (void)state_reads_set(a->st, NULL);
    (void)state_wait(a->st, waited);
    arena_close(&keep);
    if (rc != 0) {
        return rc;
    }
    kv_put_u64le(bytes, reads.digest);
    *out = (uint32_t)kv_hash64_seed(bytes, sizeof bytes, (uint64_t)-result.code) | 1;
    return 0;
}

#endif
