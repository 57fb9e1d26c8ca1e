/* client/kvctl/coord/service.h - service registration and discovery.
 *
 * An instance is the key {svc/NAME}/ADDRESS with a lease or a TTL. Its value is the
 * time of registration, in ms since 1970. The hash tag puts a service's keys into one
 * Raft group, so one range read sees them at one point in time. Instances renew their
 * keys with lock.keepalive or kv.touch, which cause no watch event. */
#ifndef KV_CLIENT_KVCTL_COORD_SERVICE_H
#define KV_CLIENT_KVCTL_COORD_SERVICE_H

#include "client/kvctl/core/ctl.h"

/* Requires `words` arguments before any "--". Sets *out_prefix to "{svc/NAME}/" and
 * *out_command to the command after "--", or to NULL. Returns CTL_OK, or CTL_USAGE
 * after a message. */
int service_words(struct ctl *ctl, int words, const char **out_prefix,
                  const char *const **out_command);

/* Opens the event loop and the client, and checks that a node answers, because later
 * failures are retried without end. Returns CTL_OK, or an exit status after a
 * message. */
int service_open(struct ctl *ctl);

/* service_join.c */
int service_join(struct ctl *ctl);

#endif
