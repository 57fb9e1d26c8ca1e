/* rpc/admin/audit_check.h - holds the files of one chain against each other and its
 * seals.
 *
 * The hashes show a line that was changed, removed or added. Who computes all hashes
 * behind it anew, or cuts off the end, is found by the next seal: then only the stretch
 * between two seals can be named. Behind the last seal he is not found.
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
    struct kv_bytes seals; /* All of that node. */
    uint64_t newest;       /* The highest number of a file; 0: there is none. */
    audit_sha256 *sha256;
    /* A whole file, valid until the next call. False: it is not there. */
    bool (*read)(void *ctx, const char *name, struct kv_bytes *out);
    void *ctx;
};

struct audit_verdict {
    uint64_t first_n, last_n; /* Lines that are right; 0: none. */
    uint64_t sealed_n;        /* The last one that a seal vouches for; 0: none. */
    bool is_torn;             /* Half a line follows: it is being written, or was. */
    char finding[AUDIT_FINDING_BYTES]; /* The first thing that is wrong, or "". */
};

void audit_check(const struct audit_check *c, struct audit_verdict *out);

#endif
