/* server/request/cut_off.c - decides whether this node is cut off from a group. */
#include "server/request/cut_off.h"

#include <stdio.h>

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/cluster/change.h"
#include "server/cluster/leader_cache.h"
#include "server/cluster/status_broadcast.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/reply.h"

enum {
    /* Two followers may exchange only one frame per second. */
    CUT_OFF_MS_MIN = 1500,
};

/* What this node reaches of a group from which it is cut off. */
struct cut_off {
    uint64_t duration_ms;
    uint32_t reached_count;
    uint32_t voters_count;
};

uint64_t cut_off_quorum_silence_ms(const uint64_t *silent_ms, uint32_t count)
{
    uint64_t shortest_ms = UINT64_MAX;

    for (uint32_t i = 0; i < count; i++) {
        uint32_t heard_count = 0;

        for (uint32_t k = 0; k < count; k++) {
            if (silent_ms[k] <= silent_ms[i]) {
                heard_count++;
            }
        }
        if (heard_count > count / 2) {
            shortest_ms = KV_MIN(shortest_ms, silent_ms[i]);
        }
    }
    return shortest_ms;
}

/* The longest randomized election timeout, and the round trips of PreVote and vote. */
static uint64_t election_ms(const struct node *n)
{
    uint64_t ms = 2 * ((uint64_t)n->timing.election_timeout_ms + n->timing.trip_ms);

    return KV_MAX(ms, (uint64_t)CUT_OFF_MS_MIN);
}

static bool reaches_leader(const struct node *n, group_id group)
{
    uint32_t leader = leader_cache_find(n, group);

    if (node_leads(n, group)) {
        return true;
    }
    if (leader == 0 || !peers_is_responsive(n, leader)) {
        return false;
    }
    /* The cache keeps a leader that has stepped down until another one is known. */
    return status_broadcast_age_ms(n, group) <= election_ms(n);
}

static bool cut_off_find(const struct node *n, group_id group, struct cut_off *out)
{
    uint64_t silent_ms[RAFT_REPLICAS_MAX];
    uint64_t limit_ms = election_ms(n);
    struct cut_off found = {0};
    struct peer_status_group status;

    if (!n->map_known || group >= KV_GROUPS_MAX || reaches_leader(n, group)) {
        return false;
    }
    status_broadcast_or_map_of_group(n, group, &status);
    if (status.voters_count == 0) {
        return false;
    }
    for (uint32_t i = 0; i < status.voters_count; i++) {
        uint32_t node = node_of_replica(n, group, status.voters[i]);

        /* The map names no node for a voter whose disk was replaced. */
        silent_ms[i] = node != 0 ? peers_silent_ms(n, node) : n->now_ms - n->start_ms;
        if (silent_ms[i] <= limit_ms) {
            found.reached_count++;
        }
    }
    found.voters_count = status.voters_count;
    found.duration_ms = cut_off_quorum_silence_ms(silent_ms, status.voters_count);
    if (found.duration_ms <= limit_ms) {
        return false;
    }
    *out = found;
    return true;
}

bool cut_off_is_from(const struct node *n, group_id group)
{
    struct cut_off c;

    return cut_off_find(n, group, &c);
}

static void view_write(const struct node *n, group_id group, const struct cut_off *c,
                       struct rpc_error *out)
{
    const char *outdated = peers_outdated(n);
    char name[32] = "meta";

    if (group != NODE_META_GROUP) {
        (void)snprintf(name, sizeof name, "group %u", group);
    }
    if (outdated != NULL) {
        (void)rpc_error_set(out, KV_ENOLEADER, "%s", outdated);
        return;
    }
    (void)rpc_error_set(out, KV_ENOLEADER,
                        "node %u reaches only %u of the %u voters of %s, so it is cut "
                        "off or the others are stopped; see: kvctl check",
                        n->config.id, c->reached_count, c->voters_count, name);
}

bool cut_off_explain(const struct node *n, group_id group, struct rpc_error *out)
{
    struct cut_off c;

    if (!cut_off_find(n, group, &c)) {
        return false;
    }
    view_write(n, group, &c, out);
    return true;
}

static bool may_refuse(const struct node *n, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;
    bool needs_leader = o->level == RPC_LINEARIZABLE ||
                        rpc_method_levels(req->rpc.method) == RPC_SERVES_NONE;
    /* Clients of outdated nodes lack the option, but should go on to those nodes. */
    bool fails_fast =
        o->fail_fast || (req->origin == REQ_FROM_CONN && peers_outdated(n) != NULL);

    /* A forward that came back as not applied does not count. Otherwise a former leader
     * on this side of the partition would keep the request here until its deadline. */
    return fails_fast && needs_leader && req->pos.index == 0 && !req->may_be_held;
}

enum request_verdict cut_off_admit(const struct node *n, struct request *req,
                                   group_id group)
{
    struct rpc_error view, error;
    struct cut_off c;

    if (!may_refuse(n, req) || !cut_off_find(n, group, &c)) {
        return REQUEST_PASSED;
    }
    /* An operator who changes the cluster needs to know which nodes are missing. */
    if (!rpc_method_changes_map(req->rpc.method) || !change_lacks_quorum(n, &view)) {
        view_write(n, group, &c, &view);
    }
    rpc_error_cut_off_format(c.duration_ms, view.text, &error);
    reply_error(req, error.code, "%s", error.text);
    return REQUEST_TAKEN;
}

enum request_verdict cut_off_admit_key(const struct node *n, struct request *req,
                                       struct kv_bytes key)
{
    if (!n->map_known) {
        return REQUEST_PASSED;
    }
    return cut_off_admit(n, req, n->map.slots[slot_of(key)]);
}
