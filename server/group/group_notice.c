/* server/group/group_notice.c - which commits a leader announces at once.
 *
 * A follower learns of a commit with the next entries or heartbeat. A frame of its own
 * would be a third of the frames of a lone write. It is sent only to a node whose
 * clients read, watch or write through it (peers_raft_is_read()), and for the entries
 * that the followers must act on, such as configurations, maps, moves and bulk work. */
#include "server/group/group_internal.h"
#include "server/peer/peers.h"

static bool is_clients_write(const struct command *c)
{
    return c->kind == COMMAND_TXN_END ||
           (command_is(c->kind, COMMAND_SLOT) && c->kind != COMMAND_KV_DELRANGE);
}

void group_notice_appended(struct group *g, const struct raft_entry *e,
                           const struct command *c)
{
    if (c == NULL || !is_clients_write(c)) {
        g->notice_upto = e->pos.index;
    }
}

raft_index group_notice_wanted(void *ctx, raft_id to)
{
    const struct group *g = ctx;

    return peers_raft_is_read(g->node, g->id, to) ? UINT64_MAX : g->notice_upto;
}

void group_notice_send(struct group *g)
{
    if (group_leads(g)) {
        g->notice_upto = KV_MAX(g->notice_upto, g->commit);
        (void)group_feed_kind(g, RAFT_EV_TICK); /* The core sends after any event. */
    }
}
