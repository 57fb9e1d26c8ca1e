/* client/kvctl/user.h - `user`: rows read and shown, for those who change them.
 *
 * Functions that return int give CTL_OK, or a status after a message. Views and texts
 * are in the arena.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_USER_H
#define KV_CLIENT_KVCTL_USER_H

#include "client/kvctl/rights.h"

/* A user as the node that was asked has him. */
struct user_found {
    const char *name;
    uint64_t rev; /* 0: there is none, and the rest is empty. */
    struct kv_bytes row;
    struct user user;
    uint64_t table_rev;
};

/* Of an answer to kv_user_list(). */
int user_take(struct ctl *ctl, const struct kv_result *r, const char *name,
              struct user_found *out);
/* Says that there is none; returns CTL_NO. */
int user_missing(const char *name);
/* also_reserved: root and node/N are names, too. */
int user_name_check(const char *name, bool also_reserved);

/* Why he may do one of these actions on a key: "read pay/, like web". NULL: he may
 * not. */
int user_reason(struct ctl *ctl, const struct user *u, struct user_right wanted,
                const char **out);

/* "shop: read rates/; 1000 requests/s" */
const char *user_text(struct ctl *ctl, const char *name, const struct user *u);
json_t *user_json(const char *name, const struct user *u, uint64_t rev);

int user_list(struct ctl *ctl);
int user_can(struct ctl *ctl);

#endif
