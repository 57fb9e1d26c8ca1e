/* jepsen/remote/login.h - the endpoints and credentials of an existing cluster.
 *
 * They are selected by kvctl's own code, so that URLs, contexts and secret files mean
 * the same in both programs.
 *
 * Threads: one. */
#ifndef KV_JEPSEN_REMOTE_LOGIN_H
#define KV_JEPSEN_REMOTE_LOGIN_H

#include "client/kv.h"
#include "jepsen/options.h"

struct login;

/* Reads the credentials, which may prompt for a secret. Returns NULL after a message on
 * stderr. */
struct login *login_new(const struct options *o);

/* Accepts NULL. */
void login_free(struct login *login);

/* The strings that these functions return or store live as long as `login`. */

/* Returns the endpoints as "host:port,host:port". */
const char *login_hosts(const struct login *login);

/* Returns "host:port" of an endpoint, or NULL after the last. */
const char *login_host(const struct login *login, uint32_t at);

/* Returns "kvctl" with the options that select this cluster and user, for a shell. */
const char *login_kvctl(struct login *login);

/* Adds the credentials to options whose endpoints are some of login_hosts(). */
void login_apply(void *login, struct kv_options *options);

#endif
