/* client/kvctl/auth/permissions.h - parses, edits and formats a user's permissions.
 *
 *   read,watch:pay/     all:     admin     like:web
 *
 * Functions that return int return CTL_OK, or a status after a message. Returned bytes
 * and strings live in ctl->arena. Single-threaded. */
#ifndef KV_CLIENT_KVCTL_AUTH_PERMISSIONS_H
#define KV_CLIENT_KVCTL_AUTH_PERMISSIONS_H

#include "client/kvctl/core/out.h"
#include "rpc/user.h"

/* Parses one argument. For like:USER, out->actions is 0 and out->prefix is USER. */
int permissions_parse(struct ctl *ctl, const char *word, struct user_permission *out);
/* Parses a list such as "read,watch". Returns 0 if an action is unknown. */
uint32_t permissions_actions_parse(const char *text, size_t len);

/* Grants a permission. Actions on the same prefix are merged into one entry. */
int permissions_allow(struct ctl *ctl, struct user *u, struct user_permission grant);
/* Revokes a permission. *out_had is true if the user had any of its actions on exactly
 * this prefix. */
int permissions_revoke(struct ctl *ctl, struct user *u, struct user_permission grant,
                       bool *out_had);

/* Returns a string such as "read write pay/". */
const char *permissions_one_text(struct ctl *ctl, struct user_permission grant);
/* Returns a string such as "like web; admin; read write pay/", or "no permissions". */
const char *permissions_text(struct ctl *ctl, const struct user *u);
/* Adds the JSON fields "like" and "rights". */
void permissions_json_add(const struct user *u, json_t *out);

#endif
