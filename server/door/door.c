/* server/door/door.c - who may come in. */
#include "server/door/door.h"

#include "raft/base/err.h"

int door_http(struct node *n, const struct env_from *from, struct kv_bytes user,
              struct kv_bytes secret)
{
    (void)user;
    (void)secret;
    return n->config.door != RPC_DOOR_LOCKED || from->name.kind == TLS_ROOT ||
                   (from->is_loopback && !from->is_tls)
               ? 0
               : KV_EDENIED;
}

bool door_is_cut(const struct node *n, const struct tls_name *name)
{
    (void)n;
    (void)name;
    return false;
}
