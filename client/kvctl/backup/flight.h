/* client/kvctl/backup/flight.h - limits the puts that an import or a restore has in
 * flight.
 *
 * The window (core/window.h) counts bytes, so that large values which follow small ones
 * cannot overload a narrow link. --flight replaces it with a fixed number of puts.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_FLIGHT_H
#define KV_CLIENT_KVCTL_BACKUP_FLIGHT_H

#include "client/kvctl/core/ctl.h"
#include "rpc/limits.h"

enum {
    FLIGHT_PUTS_MAX =
        3 * KV_INFLIGHT_PER_CONN_MAX, /* Fills the links to three nodes. */
};

struct flight {
    struct window window;
    uint32_t puts, puts_max;
    uint64_t bytes;
    bool is_fixed;
    bool is_full; /* The window has held back a put since it last changed. */
};

/* Parses --flight. Returns CTL_OK, or CTL_USAGE after a message. */
int flight_init(struct flight *f, const struct ctl *ctl);

/* Returns true if another put may start. */
bool flight_admit(struct flight *f);

/* Call when a put has started, and when it has ended. */
struct window_ticket flight_begin(struct flight *f, const struct kv_request *put);
void flight_end(struct flight *f, struct window_ticket ticket,
                const struct kv_result *result);

#endif
