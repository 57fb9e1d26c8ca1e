/* server/admin/expiry.h - certificate expiry warnings for /readyz and the log.
 *
 * Threads:  any. */
#ifndef KV_SERVER_ADMIN_EXPIRY_H
#define KV_SERVER_ADMIN_EXPIRY_H

#include "server/env.h"

struct expiry {
    bool has_ended; /* At least one certificate has expired. */
    /* Clients reject the node: its certificate or CA expired. */
    bool is_rejected_by_clients;
    char words[400]; /* The warnings with their remedies; "" if there are none. */
};

void expiry_check(const struct env_tls *tls, uint64_t wall_ms, struct expiry *out);

#endif
