/* client/kvctl/auth/user.h - reads, changes and formats rows of the user table for the
 * `user` subcommands.
 *
 * Functions that return int return CTL_OK, or a status after a message. Returned bytes
 * and strings live in ctl->arena. Single-threaded. */
#ifndef KV_CLIENT_KVCTL_AUTH_USER_H
#define KV_CLIENT_KVCTL_AUTH_USER_H

#include "client/kvctl/core/cluster_view.h"
#include "client/kvctl/auth/permissions.h"
#include "common/tls/secret.h"

enum {
    CHANGE_POLL_MS = 50,
};

/* A user's row as the queried node returned it. */
struct user_found {
    const char *name;
    uint64_t rev; /* 0 if the user does not exist; `row` and `user` are then empty. */
    struct kv_bytes row;
    struct user user;
    uint64_t table_rev;
};

struct change {
    struct ctl *ctl;
    const char *name;
    /* Applies the change to `found.user`. */
    int (*edit)(struct change *c);
    bool adds, deletes;
    bool
        only_grants; /* A node that misses the change allows nothing that it forbids. */
    /* From the command line: */
    struct user_permission permissions[CTL_WORDS_MAX];
    int permissions_count;
    uint32_t per_s_max, connections_max;
    uint64_t for_ms;              /* Lifetime of the new secret; 0: unlimited. */
    struct user_secret secret;    /* kind is 0 without a new secret. */
    char text[SECRET_TEXT_BYTES]; /* The generated secret, if any. */
    /* State of the last attempt: */
    struct user_found found;
    struct kv_bytes tried; /* The row written, as user.list would return it. */
    bool is_unknown;       /* This or an earlier attempt may have been applied. */
    bool is_own;           /* The change may invalidate kvctl's own login. */
    uint64_t rev;          /* Table revision that includes the change; 0: unknown. */
    const char *login;     /* The user's login URL. */
};

/* ---- user_set.c ---- */

/* Reads, edits and conditionally writes the row, retrying until success or timeout. */
int change_make(struct change *c);
/* Waits until every running node has applied the change, except cut-off nodes if it
 * only grants. `s` must have a map and one view for each node. */
int change_wait(const struct change *c, struct status *s);

/* ---- user_show.c ---- */

/* Decodes the result of kv_user_list(name). */
int user_take(struct ctl *ctl, const struct kv_result *r, const char *name,
              struct user_found *out);
/* Reports that the user does not exist and returns CTL_NO. */
int user_missing(const char *name);
/* With also_reserved, accepts root and node/N too. */
int user_name_check(const char *name, bool also_reserved);

/* Sets *out to the permission that allows one of the wanted actions on the key, such as
 * "read pay/, like web", or to NULL if there is none. */
int user_reason(struct ctl *ctl, const struct user *u, struct user_permission wanted,
                const char **out);

/* Returns a string such as "shop: read rates/; at each node 1000 requests/s". */
const char *user_text(struct ctl *ctl, const char *name, const struct user *u);
json_t *user_json(const char *name, const struct user *u, uint64_t rev);

int user_list(struct ctl *ctl);
int user_can(struct ctl *ctl);

#endif
