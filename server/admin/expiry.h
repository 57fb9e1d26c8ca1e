/* server/admin/expiry.h - what is said of certificates that end soon.
 *
 * Threads:  any.
 */
#ifndef KV_SERVER_ADMIN_EXPIRY_H
#define KV_SERVER_ADMIN_EXPIRY_H

#include "server/env.h"

struct expiry {
    bool has_ended;   /* One of them. */
    bool bars_client; /* The node's or its authority's: no client believes the node. */
    char words[400];  /* The warnings with their remedies; "" if there are none. */
};

void expiry_judge(const struct env_tls *tls, uint64_t wall_ms, struct expiry *out);

#endif
