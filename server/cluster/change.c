/* server/cluster/change.c - dispatches map changes, and validates those that affect the
 * whole cluster. */
#include "server/cluster/change.h"

#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "common/util/text.h"
#include "server/apply/apply.h"
#include "server/cluster/change_internal.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"
#include "server/request/reply.h"

/* ---- cluster.upgrade ---- */

/* Returns the highest feature level that all nodes support, or 0 if the request was
 * refused. */
static uint32_t level_supported(struct node *n, struct request *req)
{
    uint32_t level = n->config.level_max;

    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        uint32_t id = n->map.nodes[i].id;
        uint32_t supported = id == n->config.id ? level : peers_level(n, id);

        if (id == req->rpc.node) {
            continue; /* The operator has excluded it with --without. */
        }
        if (supported == 0) {
            reply_error(
                req, KV_EBADREQUEST,
                "node %u is down or cut off, so its feature level is unknown; start it "
                "with this kvd (with an empty data directory if its disk is lost), or "
                "run: kvctl cluster upgrade --without %u",
                id, id);
            return 0;
        }
        if (supported <= n->map.level && supported < level) {
            reply_error(
                req, KV_EBADREQUEST,
                "node %u runs 0.8.0 (feature level %u); restart it with the new kvd "
                "and try again, or if it is permanently down, add --without %u",
                id, supported, id);
            return 0;
        }
        level = KV_MIN(level, supported);
    }
    return level;
}

static enum answer upgrade(const struct asked *a)
{
    uint32_t level = level_supported(a->n, a->req);
    enum answer answer = level > a->m->level ? CHANGED : NOTHING;

    if (level == 0) {
        return REFUSED;
    }
    a->m->level = KV_MAX(level, a->m->level);
    a->out->told.level = a->m->level;
    return change_describe(a, answer, "the cluster %s at feature level %u",
                           a->req->rpc.options.dry_run ? "would be" : "is",
                           a->m->level);
}

/* ---- cluster.set_replicas ---- */

/* An explicitly set W cannot be carried over to another replication factor, so the
 * request must specify one. Returns false if the request was refused. */
static bool w_check(const struct asked *a, uint32_t copies, uint32_t w)
{
    char groups[CHANGE_NAMES_BYTES], choices[CHANGE_LIST_BYTES] = "majority";
    uint32_t voters = 0;
    uint32_t explicit_w = change_explicit_w(a->n, 0, &voters, groups);

    for (uint32_t i = copies / 2 + 1; i <= copies; i++) {
        change_list_add(choices, " | ", i);
    }
    if (w != 0 && (w <= copies / 2 || w > copies)) {
        (void)change_refuse(a, "W cannot be %u with %u replicas; use --w %s", w, copies,
                            choices);
        return false;
    }
    if (w == 0 && explicit_w != 0 && copies != a->m->copies) {
        (void)change_refuse(
            a,
            "W is explicitly set to %u of %u in %s; choose W for %u replicas with --w "
            "%s",
            explicit_w, voters, groups, copies, choices);
        return false;
    }
    return true;
}

/* Responds if every group already has the requested number of replicas. The map still
 * changes if the factor has followed the cluster's size until now. */
static enum answer replicas_unchanged(const struct asked *a, bool was_automatic)
{
    const struct rpc_request *q = &a->req->rpc;
    const char *w_hint = q->w != 0 ? "; to change W, run: kvctl cluster set-w" : "";

    if (!was_automatic) {
        return change_describe(a, NOTHING, "the replication factor is already %u%s",
                               q->count, w_hint);
    }
    return change_describe(
        a, CHANGED,
        "the replication factor is already %u; it %s following the cluster's size%s",
        q->count, q->options.dry_run ? "would stop" : "stops", w_hint);
}

static enum answer set_replicas(const struct asked *a)
{
    const struct rpc_request *q = &a->req->rpc;
    uint32_t here = change_holders(a->m);
    char size[TEXT_AMOUNT_BYTES];
    bool is_unchanged = q->count == a->m->copies;
    bool was_automatic = a->m->copies_min != 0;
    struct cost cost;

    if (q->count < 1 || q->count > KV_REPLICAS_MAX) {
        return change_refuse(a, "a group can have 1 to %d replicas, not %u",
                             KV_REPLICAS_MAX, q->count);
    }
    if (q->count > here) {
        return change_refuse(
            a,
            "%u replicas require %u nodes, but the cluster has %u; add nodes with: "
            "kvctl node add",
            q->count, q->count, here);
    }
    if (!w_check(a, q->count, q->w)) {
        return REFUSED;
    }
    /* A move may have been canceled. */
    for (uint32_t i = 0; i < a->m->groups_count; i++) {
        is_unchanged = is_unchanged && a->m->groups[i].replicas_count == q->count;
    }
    a->m->copies_min = 0;
    if (is_unchanged) {
        return replicas_unchanged(a, was_automatic);
    }
    (void)change_copies(a->m, q->count, q->w, change_down(a));
    cost = change_cost(a);
    return change_describe(
        a, CHANGED,
        "each group %s %u replicas; %u new replicas (%s) %s created; see: kvctl moves",
        q->options.dry_run ? "would get" : "gets", q->count, cost.replicas,
        text_size(cost.bytes, size), q->options.dry_run ? "would be" : "are");
}

/* ---- cluster.set_heal ---- */

static enum answer set_heal(const struct asked *a)
{
    uint32_t ms = a->req->rpc.count;
    enum answer answer = ms == a->m->heal_ms ? NOTHING : CHANGED;
    const char *is = a->req->rpc.options.dry_run ? "would be" : "are";
    const char *condition = "";
    char span[TEXT_AMOUNT_BYTES];

    if (ms != 0 && ms < KV_HEAL_MS_MIN) {
        return change_refuse(
            a, "%u ms is too short; use at least 1s (typically 30m), or off", ms);
    }
    a->m->heal_ms = ms;
    if (ms == 0) {
        return change_describe(
            a, answer, "the replicas of an unreachable node %s left in place", is);
    }
    if (a->m->copies < 3) {
        condition = ", once groups have 3 replicas: kvctl cluster set-replicas 3";
    } else if (change_holders(a->m) <= a->m->copies) {
        condition = ", once there are more nodes than replicas: kvctl node add";
    }
    return change_describe(
        a, answer,
        "the replicas of a node that is unreachable for %s %s rebuilt on other nodes%s",
        text_span(ms, span), is, condition);
}

/* ---- cluster.cancel ---- */

/* Responds if the reported voters are already those of the map. */
static enum answer cancel_nothing(const struct asked *a, const struct map_group *wanted,
                                  const struct peer_status_group *g, const char *where)
{
    /* The group may have left these voters under an earlier map, and be on its way
     * back. */
    if (status_broadcast_epoch(a->n, wanted->id) < wanted->since) {
        reply_error(a->req, KV_EBUSY,
                    "group %u has not reported its voters since the last change; try "
                    "again",
                    wanted->id);
        return REFUSED;
    }
    if ((g->flags & PEER_STATUS_JOINT) != 0) {
        return change_describe(a, NOTHING,
                               "too late to cancel: group %u is switching to nodes %s",
                               wanted->id, where);
    }
    return change_describe(a, NOTHING, "no move in progress: group %u %s on nodes %s",
                           wanted->id,
                           a->req->rpc.options.dry_run ? "would stay" : "stays", where);
}

static enum answer cancel(const struct asked *a)
{
    group_id id = a->req->rpc.group;
    const struct map_group *wanted = map_group_find(a->m, (uint16_t)id);
    char nodes[CHANGE_LIST_BYTES + 96] = ""; /* The list, and a remark. */
    struct peer_status_group g;
    bool is_same;

    if (wanted == NULL && id == NODE_META_GROUP) {
        return change_refuse(
            a,
            "r%u cannot be canceled, because meta follows the list of nodes; see: "
            "kvctl help node",
            id);
    }
    if (wanted == NULL) {
        return change_refuse(a, "group %u does not exist; see: kvctl moves", id);
    }
    if (!status_broadcast_of_group(a->n, id, &g) || g.voters_count > KV_REPLICAS_MAX) {
        return change_refuse(
            a,
            "group %u has no leader, so its voters are unknown; start the nodes that "
            "are down and try again",
            id);
    }
    /* Canceling writes the group's present voters into the map, so the map must still
     * know the disk of each. */
    is_same = g.voters_count == wanted->replicas_count;
    for (uint32_t i = 0; i < g.voters_count; i++) {
        if (map_node_of_meta(a->m, g.voters[i]) == 0) {
            return change_refuse(
                a,
                "r%u cannot be canceled, because it replaces a lost disk; to move the "
                "replica to another node, run: kvctl node remove NODE",
                id);
        }
        is_same = is_same && map_node_of_replica(wanted, g.voters[i]) != 0;
        change_list_add(nodes, " ", map_node_of_meta(a->m, g.voters[i]));
    }
    if (g.voters_count != a->m->copies) {
        size_t used = strlen(nodes);

        (void)snprintf(nodes + used, sizeof nodes - used,
                       "; other groups have %u replicas; to resume, run: kvctl cluster "
                       "set-replicas %u",
                       a->m->copies, a->m->copies);
    }
    if (is_same) {
        return cancel_nothing(a, wanted, &g, nodes);
    }
    change_cancel_move(a->m, (uint16_t)id, g.voters, g.voters_count);
    return change_describe(a, CHANGED, "group %u %s on nodes %s", id,
                           a->req->rpc.options.dry_run ? "would stay" : "stays", nodes);
}

/* ---- dispatch ---- */

static enum answer change_by_method(const struct asked *a)
{
    switch (a->req->rpc.method) {
    case RPC_CLUSTER_UPGRADE:
        return upgrade(a);
    case RPC_CLUSTER_REPLACE:
    case RPC_CLUSTER_REPLACE_WITH:
        return change_ask_replace(a);
    case RPC_CLUSTER_ADD:
        return change_ask_add(a);
    case RPC_CLUSTER_REMOVE:
        return change_ask_remove(a);
    case RPC_CLUSTER_DRAIN:
    case RPC_CLUSTER_UNDRAIN:
        return change_ask_drain(a);
    case RPC_CLUSTER_SET_HEAL:
        return set_heal(a);
    case RPC_CLUSTER_NOTE:
        return change_ask_note(a);
    case RPC_CLUSTER_CLOSE:
    case RPC_CLUSTER_OPEN:
        return change_ask_closed(a);
    case RPC_CLUSTER_CANCEL:
        return cancel(a);
    case RPC_CLUSTER_SET_GROUPS:
        return change_ask_groups(a);
    case RPC_CLUSTER_CANCEL_GROUPS:
        return change_ask_cancel_groups(a);
    case RPC_MOVE_REPORT:
        return change_ask_move_report(a);
    default:
        return set_replicas(a);
    }
}

/* Encodes the map into the request's arena. Returns false if out of memory. */
static bool change_encode(struct request *req, const struct map *m, struct change *out)
{
    struct kv_bytes copy;
    struct buf b;
    int rc;

    buf_init(&b, COMMAND_MAP_BYTES_MAX);
    map_encode(&b, m);
    rc = b.error;
    if (rc == 0) {
        rc = arena_copy(&req->arena, buf_bytes(&b), &copy);
    }
    buf_close(&b);
    if (rc != 0) {
        return false;
    }
    out->map = copy;
    return true;
}

/* Computes the next map in *m. Returns false if the request was refused. */
static bool change_make(struct node *n, struct request *req, struct map *m,
                        struct change *out)
{
    struct rpc_change *told = &out->told;
    enum answer answer;

    *m = n->map;
    out->epoch_replaced = m->epoch;
    told->level = m->level;
    answer = change_by_method(&(struct asked){n, req, m, out});
    if (answer == CHANGED) {
        change_finish(m, &n->map);
    }
    told->epoch = m->epoch;
    return answer != REFUSED;
}

bool change_is_possible(const struct node *n)
{
    const struct group *g = n->groups[NODE_META_GROUP];

    return n->map_known && group_map_epoch(g) == n->map.epoch;
}

void change_propose(struct node *n, struct map *m)
{
    struct command c = {.kind = COMMAND_MAP_SET, .epoch_replaced = n->map.epoch};
    struct buf map;
    int rc;

    change_finish(m, &n->map);
    c.epoch = m->epoch;
    buf_init(&map, COMMAND_MAP_BYTES_MAX);
    map_encode(&map, m);
    c.map = buf_bytes(&map);
    rc = map.error;
    if (rc == 0) {
        rc = map_validate(m, NULL);
    }
    if (rc == 0) {
        node_group_touch(n, NODE_META_GROUP);
        rc = group_propose(n->groups[NODE_META_GROUP], &c);
    }
    node_log(n, LOG_INFO, "map epoch=%llu nodes=%u proposed=%s",
             (unsigned long long)m->epoch, m->nodes_count,
             rc == 0 ? "yes" : kv_err_name(rc));
    buf_close(&map);
}

enum request_verdict change_request(struct node *n, struct request *req)
{
    struct change *c = arena_alloc(&req->arena, sizeof *c);
    struct map *m = kv_mem_zalloc(sizeof *m);
    bool must_propose = false;

    if (c == NULL || m == NULL || !change_is_possible(n)) {
        reply_error(req, KV_EBUSY, "the leader of meta is not ready yet; try again");
        kv_mem_free(m);
        return REQUEST_TAKEN;
    }
    *c = (struct change){0};
    if (change_make(n, req, m, c)) {
        struct reply_result done = {
            .at = {.group = NODE_META_GROUP, .node = n->config.id}};

        req->change = c;
        if (c->told.epoch == c->epoch_replaced || req->rpc.options.dry_run) {
            reply_result(req, &done);
        } else if (!change_encode(req, m, c)) {
            reply_error(req, KV_EBUSY,
                        "out of memory for the new cluster map; try again");
        } else {
            must_propose = true;
        }
    }
    kv_mem_free(m);
    return must_propose ? REQUEST_PASSED : REQUEST_TAKEN;
}
