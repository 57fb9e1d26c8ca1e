/* server/request/token_check.c - compares a token with the known revisions. */
#include "server/request/token_check.h"

#include "rpc/token.h"
#include "server/apply/move_rule.h"
#include "server/cluster/status_broadcast.h"

bool token_check_passes(const struct node *n, struct kv_bytes token, group_id except)
{
    uint64_t revs[KV_GROUPS_MAX] = {0};
    uint32_t end = token_raise(token, revs);

    for (group_id id = 1; id < end; id++) {
        if (revs[id] != 0 && id != except && !map_group_is_retired(&n->map, id) &&
            revs[id] >= status_broadcast_known_rev(n, id) + MOVE_REV_GAP) {
            return false;
        }
    }
    return true;
}
