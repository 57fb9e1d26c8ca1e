/* client/kvctl/coord/service.h - `service`: who runs where.
 *
 * An instance is the key {svc/NAME}/ADDRESS with a time to live; its value is when it
 * joined, in ms since 1970. One tag puts all of a service into one group, so a list is
 * of one moment. Instances stay by kv.touch, which wakes no follower.
 */
#ifndef KV_CLIENT_KVCTL_COORD_SERVICE_H
#define KV_CLIENT_KVCTL_COORD_SERVICE_H

#include "client/kvctl/core/ctl.h"

/* "{svc/web}/" of the second word, and the command behind "--" (NULL: none), before
 * which `words` must stand. CTL_OK, or CTL_USAGE after a message. */
int service_words(struct ctl *ctl, int words, const char **out_prefix,
                  const char *const **out_command);

/* Opens the client on a loop; says so if no node is there. CTL_OK or a status. */
int service_open(struct ctl *ctl);

/* service_join.c */
int service_join(struct ctl *ctl);

#endif
