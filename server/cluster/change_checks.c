/* server/cluster/change_checks.c - quorum checks, cost estimates and messages for map
 * changes, based on the status broadcasts. */
#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "server/cluster/change_internal.h"
#include "server/cluster/status_broadcast.h"
#include "server/peer/peers.h"
#include "server/cluster/desired_config.h"
#include "server/node_parts.h"
#include "server/request/reply.h"
#include "server/cluster/leader_cache.h"

enum answer change_refuse(const struct asked *a, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    reply_error(a->req, KV_EBADREQUEST, "%s", text);
    return REFUSED;
}

enum answer change_describe(const struct asked *a, enum answer answer,
                            const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(a->out->text, sizeof a->out->text, format, args);
    va_end(args);
    a->out->told.told = kv_bytes_str(a->out->text);
    return answer;
}

uint32_t change_holders(const struct map *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (map_node_holds(&m->nodes[i])) {
            count++;
        }
    }
    return count;
}

bool change_is_here(const struct node *n, uint32_t node)
{
    return node == n->config.id || peers_is_up(n, node);
}

uint64_t change_down(const struct asked *a)
{
    uint64_t down = 0;

    for (uint32_t i = 0; i < a->m->nodes_count; i++) {
        if (!change_is_here(a->n, a->m->nodes[i].id)) {
            down |= (uint64_t)1 << i;
        }
    }
    return down;
}

/* ---- lists ---- */

void change_list_add(char *list, const char *between, uint32_t number)
{
    size_t used = strlen(list);
    size_t space = CHANGE_LIST_BYTES - used;
    int len;

    if (used > 0 && list[used - 1] == '.') {
        return;
    }
    len = snprintf(list + used, space, "%s%u", used > 0 ? between : "", number);
    if ((size_t)len + 4 >= space) {
        memcpy(list + used, " ...", 5);
    }
}

static bool bit_get(const uint64_t *bits, group_id id)
{
    return (bits[id / 64] >> (id % 64) & 1) != 0;
}

/* Formats a set as "meta and groups 1 to 8", "group 3" or "groups 1 2 5". Returns its
 * size. */
uint32_t change_groups_name(const uint64_t *groups, char *out)
{
    char list[CHANGE_LIST_BYTES] = "";
    bool has_meta = bit_get(groups, NODE_META_GROUP);
    const char *meta = "", *noun = "";
    uint32_t cursor = 1, count = 0;
    group_id first;

    while (node_bits_next(groups, &cursor, &first)) {
        while (bit_get(groups, cursor)) {
            cursor++;
        }
        count += cursor - first;
        change_list_add(list, " ", first);
        if (cursor - first > 1) {
            change_list_add(list, cursor - first > 2 ? " to " : " ", cursor - 1);
        }
    }
    if (has_meta) {
        meta = count > 0 ? "meta and " : "meta";
    }
    if (count > 0) {
        noun = count == 1 ? "group " : "groups ";
    }
    (void)snprintf(out, CHANGE_NAMES_BYTES, "%s%s%s", meta, noun, list);
    return has_meta ? count + 1 : count;
}

/* Gets the status of the i-th group, `meta` first. */
static void group_at(const struct node *n, uint32_t i, struct peer_status_group *out)
{
    group_id group = i == 0 ? NODE_META_GROUP : n->map.groups[i - 1].id;

    status_broadcast_or_map_of_group(n, group, out);
}

static bool votes(const struct node *n, const struct peer_status_group *g,
                  uint32_t node)
{
    return members_list_has(g->voters, g->voters_count,
                            node_replica_on(n, NODE_META_GROUP, node));
}

/* ---- quorums ---- */

/* If `without` is 0, a node counts as available until it has been silent for a while,
 * so that a brief loss of its link is ignored. */
static bool is_available(const struct node *n, uint32_t node, uint32_t without)
{
    if (node == 0 || node == without) {
        return false;
    }
    if (without != 0) {
        return change_is_here(n, node);
    }
    return peers_silent_ms(n, node) < STATUS_BROADCAST_FRESH_MS;
}

static uint32_t voters_available(const struct node *n,
                                 const struct peer_status_group *g, uint32_t without)
{
    uint32_t there = 0;

    for (uint32_t i = 0; i < g->voters_count; i++) {
        if (is_available(n, node_of_replica(n, g->group, g->voters[i]), without)) {
            there++;
        }
    }
    return there;
}

/* The voters of a group that this node does not reach. */
struct missing {
    char nodes[CHANGE_LIST_BYTES]; /* Such as "1 or 4". */
    char late[32];                 /* Names a learner that is about to vote, or "". */
    uint32_t count;
    uint32_t silent_count; /* Of them, those that may be running behind a partition. */
};

static struct missing missing_find(const struct node *n,
                                   const struct peer_status_group *g, uint32_t without)
{
    struct missing missing = {0};
    struct desired_config desired;

    (void)desired_config_of(&n->map, g->group, g->voters, g->voters_count, &desired);
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        const struct map_node *m = &n->map.nodes[i];

        if (votes(n, g, m->id) && !is_available(n, m->id, without)) {
            bool is_down = peers_is_port_closed(n, m->id) || peers_blank(n, m->id) != 0;

            change_list_add(missing.nodes, " or ", m->id);
            missing.count++;
            if (!is_down && !change_is_here(n, m->id)) {
                missing.silent_count++;
            }
        } else if (!votes(n, g, m->id) &&
                   members_list_has(desired.voters, desired.voters_count, m->meta)) {
            (void)snprintf(missing.late, sizeof missing.late,
                           " (node %u is catching up)", m->id);
        }
    }
    return missing;
}

/* Writes this node's view of `g`, the first of `groups`, and the remedy. */
static void no_quorum_explain(const struct node *n, const uint64_t *groups,
                              const struct peer_status_group *g, uint32_t without,
                              struct rpc_error *out)
{
    static const char *const pronouns[] = {"", "it is", "both are", "all are"};
    struct missing missing = missing_find(n, g, without);
    /* KV_ENOLEADER makes the client try another node, which may reach more voters. */
    int code = without == 0 ? KV_ENOLEADER : KV_EBADREQUEST;
    char names[CHANGE_NAMES_BYTES], view[CHANGE_NAMES_BYTES + 64];

    (void)change_groups_name(groups, names);
    (void)snprintf(view, sizeof view, "node %u reaches only %u of %u voters of %s",
                   n->config.id, voters_available(n, g, without), g->voters_count,
                   names);
    if (missing.count == 0) {
        (void)rpc_error_set(out, code,
                            "%s, and the disks of the others were replaced; see: kvctl "
                            "help rescue",
                            view);
    } else if (missing.silent_count > g->voters_count / 2) {
        /* A rescue beside a majority that serves would give up its writes. */
        (void)rpc_error_set(out, code,
                            "%s, and the others may be serving; check the network, "
                            "and ask node %s: kvctl check",
                            view, missing.nodes);
    } else {
        (void)rpc_error_set(out, code,
                            "%s%s; run kvctl check, and start node %s with its old "
                            "disk or, if %s lost, see: kvctl help rescue",
                            view, missing.late, missing.nodes,
                            pronouns[KV_MIN(missing.count, 3u)]);
    }
}

/* If `without` is 0, only `meta` needs a majority. */
static bool lacks_majority(const struct node *n, uint32_t without,
                           struct rpc_error *out)
{
    uint64_t groups[NODE_GROUP_WORDS] = {0};
    struct peer_status_group g, first = {0};

    for (uint32_t i = 0; i <= n->map.groups_count; i++) {
        group_at(n, i, &g);
        if (g.voters_count > 0 && (without == 0 || votes(n, &g, without)) &&
            voters_available(n, &g, without) <= g.voters_count / 2) {
            groups[g.group / 64] |= (uint64_t)1 << (g.group % 64);
            if (first.voters_count == 0) {
                first = g;
            }
        }
    }
    if (first.voters_count == 0 || (without == 0 && first.group != NODE_META_GROUP)) {
        return false;
    }
    no_quorum_explain(n, groups, &first, without, out);
    return true;
}

bool change_has_majorities(const struct asked *a, uint32_t without)
{
    struct rpc_error error;

    if (lacks_majority(a->n, without, &error)) {
        reply_error(a->req, error.code, "%s", error.text);
        return false;
    }
    return true;
}

bool change_lacks_quorum(const struct node *n, struct rpc_error *out)
{
    return lacks_majority(n, 0, out);
}

uint32_t change_explicit_w(const struct node *n, uint32_t node, uint32_t *out_voters,
                           char *out_names)
{
    uint64_t groups[NODE_GROUP_WORDS] = {0};
    struct peer_status_group g;
    uint32_t w = 0;

    for (uint32_t i = 1; i <= n->map.groups_count; i++) {
        group_at(n, i, &g);
        /* In a joint configuration the node may be one of the former voters. */
        if (g.w > g.voters_count / 2 + 1 &&
            (node == 0 || (g.flags & PEER_STATUS_JOINT) != 0 ||
             (votes(n, &g, node) && voters_available(n, &g, node) < g.w))) {
            groups[g.group / 64] |= (uint64_t)1 << (g.group % 64);
            if (w == 0) {
                *out_voters = g.voters_count;
                w = g.w;
            }
        }
    }
    (void)change_groups_name(groups, out_names);
    return w;
}

/* ---- costs ---- */

struct cost change_cost(const struct asked *a)
{
    const struct map *m = a->m;
    struct cost cost = {0};
    bool gets[KV_NODES_MAX] = {0};

    for (uint32_t i = 0; i < m->groups_count; i++) {
        const struct map_group *next = &m->groups[i];
        const struct map_group *now = &a->n->map.groups[i];
        uint32_t leader = leader_cache_find(a->n, now->id);
        struct peer_status_group g;

        (void)status_broadcast_of_group(a->n, now->id, &g);
        cost.total += now->replicas_count;
        if (leader != 0 && map_replica_on_node(next, leader) == 0) {
            cost.leaders++;
        }
        for (uint32_t r = 0; r < next->replicas_count; r++) {
            if (map_node_of_replica(now, next->replicas[r].replica) == 0) {
                gets[map_node_find(m, next->replicas[r].node) - m->nodes] = true;
                cost.replicas++;
                cost.bytes += g.bytes;
            }
        }
    }
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (gets[i]) {
            change_list_add(cost.nodes, " ", m->nodes[i].id);
            cost.nodes_count++;
        }
    }
    a->out->told.replicas = cost.replicas;
    a->out->told.bytes = cost.bytes;
    return cost;
}
