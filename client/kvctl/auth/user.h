/* client/kvctl/auth/user.h - `user`: rows read and shown, for those who change them.
 *
 * Functions that return int give CTL_OK, or a status after a message. Views and texts
 * are in the arena.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_AUTH_USER_H
#define KV_CLIENT_KVCTL_AUTH_USER_H

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/auth/permissions.h"
#include "common/tls/secret.h"

enum {
    CHANGE_LOOK_MS = 50,
    CHANGE_SPREAD_MS = 5000, /* For all nodes to have a change. */
};

/* A user as the node that was asked has him. */
struct user_found {
    const char *name;
    uint64_t rev; /* 0: there is none, and the rest is empty. */
    struct kv_bytes row;
    struct user user;
    uint64_t table_rev;
};

struct change {
    struct ctl *ctl;
    const char *name;
    /* Makes `found.user` what it is to be. */
    int (*edit)(struct change *c);
    bool adds, deletes;
    /* From the command line: */
    struct user_right permissions[CTL_WORDS_MAX];
    int permissions_count;
    uint32_t per_s_max, connections_max;
    uint64_t for_ms;              /* 0: the secret does not end. */
    struct user_secret secret;    /* kind 0: there is no new one. */
    char text[SECRET_TEXT_BYTES]; /* Of one that was made. */
    /* Of the last try: */
    struct user_found found;
    struct kv_bytes tried; /* The row as user.list would show it. */
    bool is_unknown;       /* That one, or one before it, may have been done. */
    bool is_own;           /* The login of this run may end by it. */
    uint64_t rev;          /* Of the table that has it; 0: not known. */
    const char *login;     /* The URL that he logs in with. */
};

/* ---- user_set.c ---- */

/* Reads, edits and sets the row until that has worked, or the time is over. */
int change_make(struct change *c);
/* Until each node that is up has it. s: a map, and room for its views. */
int change_wait(const struct change *c, struct status *s);

/* ---- user_show.c ---- */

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
