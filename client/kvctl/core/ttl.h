/* client/kvctl/core/ttl.h - reads that must report TTLs of any length.
 *
 * Redis clients can set TTLs of years. A plain read reports at most UINT32_MAX ms,
 * about 49 days; KV_CHANGE_LONG_TTL lifts that cap from feature level 11 on.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_TTL_H
#define KV_CLIENT_KVCTL_CORE_TTL_H

#include "client/kvctl/core/ctl.h"

/* ctl_call() for a get or range. If the result has a capped TTL, adds
 * KV_CHANGE_LONG_TTL to *io_request and reads again. If the cluster's feature level is
 * too low for that, returns the first result and sets *io_is_capped. */
int ctl_call_with_ttls(struct ctl *ctl, struct kv_request *io_request,
                       const struct kv_result **out_result, bool *io_is_capped);

/* Warns on stderr that the output has capped TTLs. */
void ctl_say_ttls_capped(void);

#endif
