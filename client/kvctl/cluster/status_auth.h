/* client/kvctl/cluster/status_auth.h - the TLS and authentication parts of `status`. */
#ifndef KV_CLIENT_KVCTL_CLUSTER_STATUS_AUTH_H
#define KV_CLIENT_KVCTL_CLUSTER_STATUS_AUTH_H

#include <jansson.h>

#include "client/kvctl/core/cluster_view.h"

void auth_head_print(struct ctl *ctl);
void auth_lines_print(struct ctl *ctl, const struct status *s);
void auth_json_add(struct ctl *ctl, json_t *out);
void auth_json_node_add(const struct node_view *v, json_t *out);

#endif
