/* client/kvctl/auth/permissions.h - rights as people write and read them.
 *
 *   read,watch:pay/     all:     admin     like:web
 *
 * Functions that return int give CTL_OK, or a status after a message. Views and texts
 * are in the arena.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_AUTH_PERMISSIONS_H
#define KV_CLIENT_KVCTL_AUTH_PERMISSIONS_H

#include "client/kvctl/core/out.h"
#include "rpc/user.h"

/* One word. Without actions the prefix is the name behind like:. */
int permissions_parse(struct ctl *ctl, const char *word, struct user_right *out);
/* "read,watch"; 0: a word of it is none. */
uint32_t permissions_actions_parse(const char *text, size_t len);

/* Gives or takes what a word says. A prefix stands once in a row. */
int permissions_allow(struct ctl *ctl, struct user *u, struct user_right right);
/* *out_had: some of it stood there, with just this prefix. */
int permissions_revoke(struct ctl *ctl, struct user *u, struct user_right right,
                       bool *out_had);

/* "read write pay/" */
const char *permissions_one_text(struct ctl *ctl, struct user_right right);
/* "like web; admin; read write pay/", or "no rights". */
const char *permissions_text(struct ctl *ctl, const struct user *u);
/* Adds "like" and "rights". */
void permissions_json_add(const struct user *u, json_t *out);

#endif
