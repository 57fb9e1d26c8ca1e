/* client/kvctl/core/endpoints.h - selects the nodes to connect to and the credentials.
 *
 * Functions that return int return CTL_OK, or an exit status after a message. Returned
 * strings live in ctl->arena.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_ENDPOINTS_H
#define KV_CLIENT_KVCTL_CORE_ENDPOINTS_H

#include "client/kvctl/core/ctl.h"

/* Sets ctl->endpoints and ctl->url from the first source that exists, in the order that
 * `kvctl help context` lists. Does nothing if they are already set. */
int ctl_endpoints(struct ctl *ctl);
/* Sets them from a URL on the command line. `from` names the source in messages. */
int ctl_endpoints_typed(struct ctl *ctl, const char *url, const char *from);
/* Sets them from a context, whose credentials also apply to the --endpoints nodes. */
int ctl_endpoints_as(struct ctl *ctl, const char *context);
/* Returns the local cluster's context or the current one, if it lists endpoints that
 * were given without credentials. Otherwise returns NULL. */
const char *ctl_context_for_endpoints(struct ctl *ctl);
/* Names the variable that overrides the current context, or returns NULL. */
const char *ctl_endpoints_first(void);

/* Fills in default options and the selected credentials for a client of `hosts`. */
void ctl_options(struct ctl *ctl, const char *hosts, struct kv_options *out);
/* Returns the selected URL with its hosts replaced by `hosts`. */
const char *ctl_url(struct ctl *ctl, const char *hosts, bool with_secret);
/* Writes two variables for struct ctl_child that make a nested kvctl use the same nodes
 * and credentials. */
void ctl_variables(struct ctl *ctl, const char *out[2]);

/* Explains why kv_new() has rejected the options. Returns CTL_USAGE. */
int ctl_endpoints_wrong(struct ctl *ctl);
/* Returns a sentence that tells the user how to start the unreachable nodes. */
const char *ctl_hint_up(struct ctl *ctl);

#endif
