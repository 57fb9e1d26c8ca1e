/* client/kvctl/kv/commands.h - entry points of the commands on keys. */
#ifndef KV_CLIENT_KVCTL_KV_COMMANDS_H
#define KV_CLIENT_KVCTL_KV_COMMANDS_H

#include "client/kvctl/core/ctl.h"

/* Each runs the command of its name and returns an enum ctl_exit. */
int ctl_put(struct ctl *ctl);
int ctl_get(struct ctl *ctl);
int ctl_getset(struct ctl *ctl);
int ctl_del(struct ctl *ctl);
int ctl_cas(struct ctl *ctl);
int ctl_incr(struct ctl *ctl);
int ctl_touch(struct ctl *ctl);
int ctl_range(struct ctl *ctl);
int ctl_count(struct ctl *ctl);
int ctl_txn(struct ctl *ctl);
int ctl_watch(struct ctl *ctl);
int ctl_history(struct ctl *ctl);

/* Runs `del --prefix` or `del --range`. */
int ctl_del_range(struct ctl *ctl);

/* Sets *out to `word`, or to all of stdin if `word` is "-". Returns CTL_OK, or an exit
 * status after a message. */
int ctl_value_take(struct ctl *ctl, const char *word, struct kv_view *out);
/* Parses the arguments of `txn`. The result points into `words` and `arena`. Returns
 * CTL_OK, or an exit status after a message. */
int ctl_txn_parse(struct arena *arena, const char *const *words, int count,
                  struct kv_txn *out);

#endif
