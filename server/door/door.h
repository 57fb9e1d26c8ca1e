/* server/door/door.h - who may come in: for the edge and for the links.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_DOOR_DOOR_H
#define KV_SERVER_DOOR_DOOR_H

#include "server/node.h"

/* May this caller of the HTTP port see more than /livez and /readyz? `user` and
 * `secret` are those of Basic, or empty. 0; KV_EDENIED; KV_EBUSY or KV_ENOLEADER: not
 * now; KV_EAGAIN: a password is being hashed, ask again in a later turn. */
int door_http(struct node *n, const struct env_from *from, struct kv_bytes user,
              struct kv_bytes secret);

/* Has an administrator said that this certificate counts no more? */
bool door_is_cut(const struct node *n, const struct tls_name *name);

#endif
