/* rpc/admin/audit_check.h - verifies one audit chain against its hashes and seals.
 *
 * The hashes reveal a changed, removed or added line. If an attacker recomputes all
 * later hashes or truncates the chain, the next seal reveals that, but only narrows it
 * to the lines between two seals. Such tampering after the last seal is not detected.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_AUDIT_CHECK_H
#define KV_RPC_ADMIN_AUDIT_CHECK_H

#include "rpc/admin/audit.h"

enum {
    AUDIT_FINDING_BYTES = 256,
};

struct audit_check {
    enum audit_chain chain;
    uint32_t node;
    uint64_t directory;
    struct kv_bytes seals; /* All seals of the node. */
    uint64_t newest;       /* The highest file number; 0 if there are no files. */
    audit_sha256 *sha256;
    /* Reads a whole file, valid until the next call. Returns false if it is missing. */
    bool (*read)(void *ctx, const char *name, struct kv_bytes *out);
    void *ctx;
};

struct audit_verdict {
    uint64_t first_n, last_n; /* The range of verified lines; 0 if none. */
    uint64_t sealed_n;        /* The last line confirmed by a seal; 0 if none. */
    bool is_torn;             /* The chain ends in a partially written line. */
    char finding[AUDIT_FINDING_BYTES]; /* The first fault, or "". */
};

void audit_check(const struct audit_check *c, struct audit_verdict *out);

#endif
