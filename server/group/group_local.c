/* server/group/group_local.c - reads of what this replica has: levels session and
 * stale, and linearizable ones at an index that the leader named
 * (server/request/index_read.h).
 *
 *   submitted ──applied >= what token or leader name──► answered
 *       │           └──deadline──► TIMEOUT
 *       └──older than its bound──► not taken: the leader's way
 *
 * No leader is asked. A replica that lost its state or installs another one takes no
 * such read, and gives back what waits for it.
 *
 * Resharding adds three cases that go to the leader: a read of a slot that the replica
 * lacks, any read of an unsettled group, and a session read that the replica cannot
 * prove to be recent enough (server/reshard/token_check.h).
 */
#include "rpc/token.h"
#include "server/group/group_internal.h"
#include "server/reshard/token_check.h"

enum {
    GROUP_BEHIND_MS = 50, /* Longer behind the leader: it may answer by itself. */
    GROUP_VOID_MS = 1000, /* A state so much younger than a read has all it may name. */
};

/* ---- questions ---- */

/* This replica has a state that may be shown. */
bool group_can_show(const struct group *g)
{
    return g->halted == 0 && g->id != NODE_META_GROUP && !g->lost.is_lost &&
           g->install_phase == GROUP_INSTALL_NONE && g->apply.has_slots;
}

uint64_t group_age_ms(const struct group *g)
{
    uint64_t ms;

    if (!raft_age_get(g->raft, g->node->now_ms, &ms)) {
        return RPC_AGE_UNKNOWN;
    }
    return KV_MIN(ms, (uint64_t)RPC_AGE_UNKNOWN - 1);
}

static bool is_too_old(const struct group *g, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;

    return o->level != RPC_LINEARIZABLE &&
           (o->has & RPC_OPT_BIT(RPC_OPT_max_age_ms)) != 0 &&
           group_age_ms(g) > o->max_age_ms;
}

/* Do moves of slots allow this replica to answer? Must hold when it answers. */
static bool layout_allows(const struct group *g, const struct request *req)
{
    const struct map *map = &g->node->map;
    uint64_t version = g->apply.move.rule.version;
    const struct map_group *mg;

    if (map->last_group == 0 && version == 0) {
        return true;
    }
    mg = map_group_find(map, (uint16_t)g->id);
    if (mg == NULL || map_group_is_unsettled(map, g->id)) {
        return false;
    }
    if (version == mg->version) {
        return true;
    }
    if (req->rpc.options.level == RPC_SESSION) {
        return false;
    }
    /* A read that was given back may need other slots besides its first. */
    return req->tries == 0 && (req->is_part || apply_owns(&g->apply, req->slot));
}

/* Once it is true, it stays true for the read. */
static bool token_allows(const struct group *g, const struct request *req)
{
    return req->rpc.options.level != RPC_SESSION ||
           token_check_passes(g->node, req->rpc.options.token, g->id);
}

/* The index that has to be applied before the read is answered. ACQUIRE raises the
 * offset, so the result is only good for a comparison with the applied index. */
static raft_index index_wanted(const struct group *g, const struct request *req)
{
    enum rpc_level level = req->rpc.options.level;
    uint64_t offset = req->wants_index ? 0 : g->apply.rev_offset;
    uint64_t rev = 0;

    if (level == RPC_LINEARIZABLE) {
        rev = req->wanted_rev;
    } else if (level == RPC_SESSION) {
        rev = token_rev(req->rpc.options.token, g->id);
    }
    return rev > offset ? rev - offset : 0;
}

bool group_token_is_older(const struct group *g, const struct request *req)
{
    uint64_t rev = req->rpc.options.level == RPC_SESSION
                       ? token_rev(req->rpc.options.token, g->id)
                       : 0;

    return rev != 0 && rev < g->apply.founded;
}

/* ---- the way of a read ---- */

static void local_add(struct group *g, struct request *req)
{
    g->node->has_follower_reads |= !group_leads(g);
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_APPLY, node_recent_us(g->node));
    req->is_local = true;
    req->local_ms = g->node->now_ms;
    req->look_ms = req->local_ms + GROUP_BEHIND_MS;
    group_wait(g, &g->reads_local, req);
    group_expire_by(g, req->look_ms);
    group_wake(g);
}

enum request_verdict group_submit_local(struct group *g, struct request *req)
{
    KV_ASSERT(g->magic == GROUP_MAGIC && !req->is_write);
    if (!group_can_show(g) || is_too_old(g, req) || !layout_allows(g, req) ||
        !token_allows(g, req)) {
        return REQUEST_PASSED;
    }
    local_add(g, req);
    return REQUEST_TAKEN;
}

enum request_verdict group_submit_at(struct group *g, struct request *req, uint64_t rev)
{
    KV_ASSERT(g->magic == GROUP_MAGIC && !req->is_write && rev > 0);
    if (!group_can_show(g) || !layout_allows(g, req)) {
        return REQUEST_PASSED;
    }
    req->wanted_rev = rev;
    local_add(g, req);
    return REQUEST_TAKEN;
}

void group_local_serve(struct group *g)
{
    struct request *req = g->reads_local.head;

    if (req == NULL || g->install_phase != GROUP_INSTALL_NONE) {
        return;
    }
    if (!group_can_show(g)) {
        group_reroute_list(g, &g->reads_local, true);
        return;
    }
    while (req != NULL) {
        struct request *next = req->next;

        if (group_share_is_used(g)) {
            return;
        }
        if (is_too_old(g, req) || !layout_allows(g, req)) {
            request_list_remove(&g->reads_local, req);
            group_reroute(g, req, false);
        } else if (index_wanted(g, req) <= group_applied(g)) {
            request_list_remove(&g->reads_local, req);
            group_read_answer(g, req);
        }
        req = next;
    }
}

/* Does the token name what will never come? All that was committed before the read came
 * is applied here, and its revision is not: it was never committed by this group, or
 * was lost with its data. The margin is for how late a turn may learn the time. */
static bool token_is_void(const struct group *g, const struct request *req,
                          uint64_t now_ms)
{
    uint64_t age_ms = group_age_ms(g);

    return age_ms != RPC_AGE_UNKNOWN &&
           now_ms - req->local_ms > age_ms + GROUP_VOID_MS &&
           index_wanted(g, req) > group_applied(g);
}

/* A read has waited for a while. False: it has gone. */
static bool local_look(struct group *g, struct request *req, uint64_t now_ms)
{
    if (index_wanted(g, req) <= group_applied(g)) {
        req->look_ms = now_ms + GROUP_BEHIND_MS; /* Others are served before it. */
        return true;
    }
    if (req->rpc.options.level == RPC_LINEARIZABLE) {
        request_list_remove(&g->reads_local, req); /* This replica lags. */
        group_reroute(g, req, false);
        return false;
    }
    if (token_is_void(g, req, now_ms)) {
        request_list_remove(&g->reads_local, req);
        g->stats.not_done++;
        reply_error(
            req, KV_EBADREQUEST,
            "group %u: the session token names revision %llu, which does not exist; "
            "the cluster's data may have been deleted; start with a new token",
            g->id, (unsigned long long)token_rev(req->rpc.options.token, g->id));
        return false;
    }
    req->look_ms = now_ms + GROUP_BEHIND_MS;
    return true;
}

static void answer_late(struct group *g, struct request *req)
{
    if (index_wanted(g, req) <= group_applied(g)) {
        reply_error(
            req, KV_ETIMEOUT,
            "group %u: timed out while node %u was serving other reads; try again",
            g->id, g->node->config.id);
        return;
    }
    reply_error(
        req, KV_ETIMEOUT,
        "group %u: node %u has applied revision %llu, but the session token needs "
        "%llu; try another node or a longer timeout",
        g->id, g->node->config.id,
        (unsigned long long)apply_rev(&g->apply, group_applied(g)),
        (unsigned long long)token_rev(req->rpc.options.token, g->id));
}

void group_local_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct request *req = g->reads_local.head;

    while (req != NULL) {
        struct request *next = req->next;

        if (req->deadline_ms <= now_ms) {
            request_list_remove(&g->reads_local, req);
            g->stats.not_done++;
            answer_late(g, req);
        } else if (req->look_ms > now_ms || local_look(g, req, now_ms)) {
            *io_next_ms = KV_MIN(*io_next_ms, KV_MIN(req->look_ms, req->deadline_ms));
        }
        req = next;
    }
}
