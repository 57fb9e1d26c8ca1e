/* server/group/group_own_command.c - proposes the server's own commands, such as
 * expiries. No request waits for them, so they bypass the queue and its gates. */
#include "server/feature/group_time.h"
#include "server/feature/group_witness.h"
#include "server/group/group_internal.h"
#include "server/legacy/raise_rule.h"
#include "server/reshard/group_move.h"

int group_propose(struct group *g, const struct command *c)
{
    if (group_is_leader(g) && group_move_holds(g)) {
        return KV_EBUSY;
    }
    return group_propose_now(g, c);
}

int group_propose_now(struct group *g, const struct command *c)
{
    struct raft_event ev = {.kind = RAFT_EV_PROPOSE};
    struct raft_proposal item;

    if (!group_is_leader(g)) {
        return KV_ENOTLEADER;
    }
    if (group_time_holds_command(g, c) || group_witness_holds_command(g)) {
        return KV_EBUSY;
    }
    /* The map that raises the feature level is the one command that cannot wait. */
    if (raise_rule_is_due(g->node->map.level) &&
        (g->id != NODE_META_GROUP || c->kind != COMMAND_MAP_SET)) {
        return KV_EBUSY;
    }
    arena_reset(&g->batch);
    item.payload = group_propose_encode(g, c, command_bytes(c));
    if (item.payload.data == NULL) {
        return KV_EBUSY;
    }
    ev.u.propose.items = &item;
    ev.u.propose.count = 1;
    return group_feed(g, &ev);
}
