/* client/kvctl/auth/audit.h - `kvctl audit check DIR`.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_AUTH_AUDIT_H
#define KV_CLIENT_KVCTL_AUTH_AUDIT_H

#include "client/kvctl/core/ctl.h"

/* CTL_NO: something was changed, removed or added. */
int ctl_audit(struct ctl *ctl);

#endif
