/* client/kvctl/kv/history_end.h - finds the position at which `kvctl history` ends.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_KV_HISTORY_END_H
#define KV_CLIENT_KVCTL_KV_HISTORY_END_H

#include "client/kvctl/core/ctl.h"

/* Sets *out, in ctl->arena, to the first mark of a consistent watch on the keys. It
 * includes every write that was acknowledged before this call, and each transaction
 * completely or not at all. Returns CTL_OK, or an exit status after a message. */
int history_end_find(struct ctl *ctl, struct kv_view key, bool is_prefix,
                     struct kv_bytes *out);

#endif
