/* server/group/group_space.c - what a leader does with writes while a disk is full or
 * nearly so. */
#include "server/condition.h"
#include "server/group/group_internal.h"

/* A read is queued only to record its fencing token, which must not fail. */
static bool is_allowed_when_full(const struct request *req)
{
    return !req->is_write || rpc_method_frees_space(req->rpc.method) || req->run.frees;
}

static enum condition_space space_of(const struct group *g)
{
    const struct node *n = g->node;

    if (!disk_no_space(n->disk) && n->now_ms >= n->peer_full_ms) {
        return CONDITION_SPACE_HERE;
    }
    return condition_space(n, g);
}

/* Takes a write that is in no list, and that this leader cannot store. */
static void write_turn_away(struct group *g, struct request *req,
                            enum condition_space space)
{
    /* This leader is about to hand the group to a node with space. */
    if (space == CONDITION_SPACE_ELSEWHERE) {
        group_reroute_later(g, req);
        return;
    }
    g->stats.busy++;
    reply_error(req, KV_ENOSPACE,
                "group %u: %s disk or quota is full; delete keys or free space", g->id,
                disk_no_space(g->node->disk) ? "the leader's" : "a needed follower's");
}

enum request_verdict group_space_admit(struct group *g, struct request *req)
{
    enum condition_space space = space_of(g);

    if (space == CONDITION_SPACE_HERE || is_allowed_when_full(req)) {
        return REQUEST_PASSED;
    }
    write_turn_away(g, req, space);
    return REQUEST_TAKEN;
}

bool group_space_check_queued(struct group *g)
{
    enum condition_space space =
        g->queued.head == NULL ? CONDITION_SPACE_HERE : space_of(g);
    struct request *next;

    for (struct request *req = g->queued.head;
         space != CONDITION_SPACE_HERE && req != NULL; req = next) {
        next = req->next;
        if (!is_allowed_when_full(req)) {
            request_list_remove(&g->queued, req);
            write_turn_away(g, req, space);
        }
    }
    return false;
}

uint32_t group_space_count(const struct group *g, uint32_t max)
{
    uint64_t bytes = 0;
    uint32_t count = 0;

    /* All requests together are no larger than the node's memory for them. */
    if (group_backlog_has_room(g, g->node->config.memory_bytes_max)) {
        return max;
    }
    for (const struct request *req = g->queued.head; req != NULL && count < max;
         req = req->next) {
        if (!is_allowed_when_full(req) && !group_backlog_has_room(g, bytes)) {
            break;
        }
        bytes += req->message.len + 1;
        count++;
    }
    return count;
}
