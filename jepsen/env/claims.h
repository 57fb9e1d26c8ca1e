/* jepsen/env/claims.h - the locks that a copy of a program holds or waits for.
 *
 * They are derived from its requests and the responses. It performs no I/O.
 *
 * Threads: one at a time. */
#ifndef KV_JEPSEN_ENV_CLAIMS_H
#define KV_JEPSEN_ENV_CLAIMS_H

#include "jepsen/wire/wire.h"

enum {
    CLAIMS_MAX = 16,           /* A further one replaces the one that expires first. */
    CLAIMS_TTL_MS_MAX = 30000, /* No fault waits for a longer lease to expire. */
};

struct lock_claim {
    struct wire_request acquire;
    uint64_t token; /* 0: not granted yet. */
    uint64_t expiry_ms;
    bool is_releasing;
};

/* It starts zeroed. */
struct claims {
    struct lock_claim list[CLAIMS_MAX];
    uint32_t count;
};

void claims_request(struct claims *c, const struct wire_request *request,
                    uint64_t now_ms);
void claims_response(struct claims *c, const struct wire_message *response,
                     uint64_t now_ms);

/* Does the copy hold a lock whose lease is at most CLAIMS_TTL_MS_MAX? */
bool claims_hold(const struct claims *c, uint64_t now_ms);

/* Was such a lock granted with this name and token? */
bool claims_include(const struct claims *c, struct kv_bytes name, uint64_t token);

#endif
