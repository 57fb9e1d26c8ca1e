/* server/reshard/token_check.c - compares a token with the known revisions. */
#include "server/reshard/token_check.h"

#include "rpc/feature_level.h"
#include "rpc/token.h"
#include "server/apply/move_rule.h"
#include "server/recovery/rollback_detect.h"
#include "server/cluster/status_broadcast.h"

struct token_check {
    const struct node *node;
    group_id except;
};

static bool position_passes(const void *ctx, struct token_at at)
{
    const struct token_check *check = ctx;
    const struct node *n = check->node;

    if (at.group == MAP_GROUP_META || at.group == check->except) {
        return true;
    }
    if (map_group_find(&n->map, (uint16_t)at.group) == NULL) {
        return map_group_is_retired(&n->map, at.group);
    }
    return at.rev < status_broadcast_known_rev(n, at.group) + MOVE_REV_GAP;
}

bool token_check_passes(const struct node *n, struct kv_bytes token, group_id except)
{
    return token_every(token, position_passes, &(struct token_check){n, except});
}
