/* server/cluster/change_node.c - validates requests to replace, add, remove and drain
 * nodes. */
#include <stdio.h>

#include "common/base/duration.h"
#include "common/util/address.h"
#include "rpc/feature_level.h"
#include "common/util/text.h"
#include "server/cluster/change_internal.h"
#include "server/cluster/moves.h"
#include "server/cluster/nodes.h"
#include "server/cluster/status_broadcast.h"
#include "server/peer/peers.h"
#include "server/recovery/rescue.h"
#include "server/cluster/desired_config.h"
#include "server/node_parts.h"
#include "server/request/request.h"

static enum answer refuse_unknown_node(const struct asked *a, uint32_t node)
{
    return change_refuse(a, "node %u does not exist; see: kvctl status", node);
}

/* Checks that all groups can commit without the node's disk. Returns false if the
 * request was refused. */
static bool quorum_check(const struct asked *a, uint32_t node)
{
    char groups[CHANGE_NAMES_BYTES];
    uint32_t voters = 0;
    uint32_t w = change_explicit_w(a->n, node, &voters, groups);

    if (!change_has_majorities(a, node)) {
        return false;
    }
    if (w != 0 && !a->req->rpc.options.disk_is_gone) {
        (void)change_refuse(
            a,
            "W is %u of %u in %s, so writes wait for the old disk of node %u; restore "
            "that disk or, if it will never be used again, run: kvctl node %s %u "
            "--disk-is-gone",
            w, voters, groups, node,
            a->req->rpc.method == RPC_CLUSTER_REMOVE ? "remove" : "replace", node);
        return false;
    }
    return true;
}

/* Returns true unless the leaders of all groups report a configuration that is not
 * joint and lacks the replica. */
static bool may_still_vote(const struct node *n, raft_id replica)
{
    for (uint32_t i = 0; i <= n->map.groups_count; i++) {
        group_id id = i == 0 ? NODE_META_GROUP : n->map.groups[i - 1].id;
        struct peer_status_group g;

        if (!status_broadcast_of_group(n, id, &g) ||
            (g.flags & PEER_STATUS_JOINT) != 0 ||
            members_list_has(g.voters, g.voters_count, replica)) {
            return true;
        }
    }
    return false;
}

/* Adds the replica of `old`, a node of the current map, to the next map's set of lost
 * replicas. A free entry is used first, then that of the oldest replica that no
 * configuration contains. Returns false if the request was refused. */
static bool lost_replica_add(const struct asked *a, const struct map_node *old)
{
    uint32_t own = (uint32_t)(map_node_find(a->m, old->id) - a->m->nodes);
    struct map_node *entry = NULL;

    if (old->state == MAP_JOINING || old->incarnation == RESCUE_NO_DIR) {
        return true; /* The replica has never run, so it has never voted. */
    }
    for (uint32_t i = 0; i < a->m->nodes_count; i++) {
        struct map_node *m = &a->m->nodes[(own + i) % a->m->nodes_count];

        if ((entry == NULL || m->gone < entry->gone) &&
            (m->gone == 0 || !may_still_vote(a->n, m->gone))) {
            entry = m;
        }
    }
    if (entry == NULL) {
        (void)change_refuse(
            a,
            "%u lost disks may still be voters, and the cluster map can record only "
            "one per node; start the nodes that are down, or first run: kvctl node add",
            a->m->nodes_count);
        return false;
    }
    entry->gone = old->meta;
    return true;
}

/* Parses the address and join secret of a new node. Returns false if the request was
 * refused. */
static bool new_node_parse(const struct asked *a, struct map_node *out)
{
    const struct rpc_request *q = &a->req->rpc;
    char host[ADDRESS_HOST_BYTES];
    const char *wrong;

    *out = (struct map_node){
        .id = q->node, .incarnation = q->token, .is_reader = q->options.reader};
    wrong = address_parse(q->value, host, &out->client_port);
    if (wrong == NULL && address_is_wildcard(host)) {
        wrong = "a wildcard host is not reachable";
    }
    if (wrong == NULL && out->client_port == UINT16_MAX) {
        wrong = "the peer port (PORT + 1) would exceed 65535";
    }
    if (wrong != NULL) {
        (void)change_refuse(
            a,
            "invalid node address: %s; use the HOST:PORT at which clients reach the "
            "node",
            wrong);
        return false;
    }
    if (q->token == 0 || q->token > PEERS_SECRET_MAX) {
        (void)change_refuse(a, "the join secret must be from 1 to %u",
                            PEERS_SECRET_MAX);
        return false;
    }
    memcpy(out->host, host, strlen(host));
    out->peer_port = (uint16_t)(out->client_port + 1);
    return true;
}

static bool has_port(const struct map_node *m, uint16_t port)
{
    return port == m->client_port || port == m->peer_port || port == m->http_port;
}

/* Returns the node of the map that already uses one of `node`'s ports, or NULL. */
static const struct map_node *port_owner_find(const struct map *map,
                                              const struct map_node *node)
{
    for (const struct map_node *m = map->nodes; m < map->nodes + map->nodes_count;
         m++) {
        if (strcmp(m->host, node->host) == 0 &&
            (has_port(m, node->client_port) || has_port(m, node->peer_port))) {
            return m;
        }
    }
    return NULL;
}

/* An admitted node must store its identity and connect again. The time only decides
 * whether a repeated request succeeds or is refused; neither changes anything. */
static bool was_just_admitted(const struct node *n, uint32_t node)
{
    uint32_t at = node_position(n, node);

    return at != UINT32_MAX && n->routes[at].admitted_ms != 0 &&
           n->now_ms < n->routes[at].admitted_ms + node_timeout_ms(n, 10000, 10);
}

/* Returns true if the request is a repetition: the node at this address is expected to
 * join, has just joined, or is up. */
static bool is_repeated(const struct asked *a, const struct map_node *there,
                        const struct map_node *node)
{
    if (there->client_port != node->client_port ||
        (node->id != 0 && node->id != there->id) || there->state == MAP_LEAVING) {
        return false;
    }
    if (there->state == MAP_JOINING || change_is_here(a->n, there->id)) {
        return true;
    }
    /* An empty disk that asks for admission is either the admitted one, or a newer. */
    if (peers_blank(a->n, there->id) != 0) {
        return peers_blank(a->n, there->id) == there->incarnation;
    }
    return was_just_admitted(a->n, there->id);
}

/* Returns true if an earlier request for this address may have admitted the node's
 * disk, and the node may only be restarting. An empty disk at the address disproves
 * that; one elsewhere may be on the machine that the earlier request has replaced. */
static bool may_be_restarting(const struct asked *a, const struct map_node *there,
                              const struct map_node *node)
{
    const struct peer_hello *blank = peers_blank_hello(a->n, there->id);
    bool was_admitted = there->meta != there->id && there->incarnation != RESCUE_NO_DIR;
    bool is_emptied = blank != NULL && blank->client_port == there->client_port &&
                      strcmp(blank->host, there->host) == 0;

    return there->client_port == node->client_port && was_admitted && !is_emptied;
}

/* Responds with NODE.SECRET, the start of --join, or with only NODE if it has
 * joined. */
static enum answer secret_describe(const struct asked *a, enum answer answer,
                                   const struct map_node *node)
{
    if (answer == NOTHING && node->state != MAP_JOINING) {
        return change_describe(a, answer, "%u", node->id);
    }
    return change_describe(a, answer, "%u.%08x", node->id, (uint32_t)node->incarnation);
}

static enum answer refuse_address(const struct asked *a, const struct map_node *there)
{
    return change_refuse(
        a,
        "node %u already uses this port or the peer port (PORT + 1); choose another "
        "port; see: kvctl status",
        there->id);
}

/* ---- cluster.replace, .replace_with ---- */

static enum answer refuse_healthy(const struct asked *a, uint32_t node)
{
    char span[TEXT_AMOUNT_BYTES];

    return change_refuse(
        a,
        "node %u is up with its data intact (last contact %s ago); to move its "
        "replicas away, run: kvctl node remove %u",
        node, text_span(peers_silent_ms(a->n, node), span), node);
}

/* Checks that the cluster can continue without the node's disk, and records the disk as
 * lost if the request says so. Returns false if the request was refused. */
static bool old_disk_give_up(const struct asked *a, const struct map_node *old)
{
    if (old->incarnation != RESCUE_NO_DIR && !quorum_check(a, old->id)) {
        return false;
    }
    if (!a->req->rpc.options.disk_is_gone) {
        return true;
    }
    return lost_replica_add(a, old);
}

/* Computes the cost of a replacement. Returns the bytes to be copied. */
static uint64_t replaced(const struct asked *a)
{
    uint64_t bytes = change_cost(a).bytes;

    a->out->told.replicas++; /* The replica of `meta`. */
    return bytes;
}

static enum answer replace_machine(const struct asked *a, const struct map_node *now)
{
    const struct map_node *there;
    struct map_node node;

    if (!new_node_parse(a, &node)) {
        return REFUSED;
    }
    there = port_owner_find(a->m, &node);
    if (there != NULL && there->id != now->id) {
        return refuse_address(a, there);
    }
    if (there != NULL && is_repeated(a, there, &node)) {
        return secret_describe(a, NOTHING, there);
    }
    if (change_is_here(a->n, now->id)) {
        return refuse_healthy(a, now->id);
    }
    if (now->state == MAP_LEAVING) {
        return change_refuse(
            a, "node %u is being removed; to add another machine, run: kvctl node add",
            now->id);
    }
    /* Success would tell a script that has wiped the node that it was replaced. */
    if (there != NULL && may_be_restarting(a, there, &node)) {
        return change_refuse(
            a,
            "node %u has already joined at this address, and is down; if its disk is "
            "lost, start it with the same flags and an empty --data-dir, and run: "
            "kvctl node replace %u",
            now->id, now->id);
    }
    if (!old_disk_give_up(a, now)) {
        return REFUSED;
    }
    (void)change_move(a->m, &node);
    (void)replaced(a);
    return secret_describe(a, CHANGED, &node);
}

static enum answer replace_disk(const struct asked *a, const struct map_node *now)
{
    uint64_t blank = peers_blank(a->n, now->id);
    uint32_t node = now->id;
    bool is_dry = a->req->rpc.options.dry_run;
    char size[TEXT_AMOUNT_BYTES], span[TEXT_AMOUNT_BYTES], address[ADDRESS_TEXT_BYTES];
    uint64_t bytes;

    if (now->state == MAP_JOINING) {
        return change_refuse(
            a,
            "node %u has not joined yet; start it with the command line printed by: "
            "kvctl node replace %u --with %s",
            node, node, address_print(now->host, now->client_port, address));
    }
    /* The request is a repetition if the waiting disk is the admitted one, or if the
     * node is up with a replica id that is higher than its initial one. */
    if (blank == now->incarnation ||
        (blank == 0 && now->meta > now->id && change_is_here(a->n, node))) {
        return change_describe(
            a, NOTHING, "node %u: its new disk is already admitted; see: kvctl moves",
            node);
    }
    if (blank == 0 && change_is_here(a->n, node)) {
        return refuse_healthy(a, node);
    }
    if (blank == 0) {
        return change_refuse(
            a,
            "node %u is down, and no replacement is waiting; start it at the same "
            "address with the same flags and an empty --data-dir, then try again",
            node);
    }
    if (!old_disk_give_up(a, now)) {
        return REFUSED;
    }
    (void)change_replace(a->m, node, blank);
    bytes = replaced(a);
    return change_describe(
        a, CHANGED,
        "node %u: %s; %u replicas (%s) %s copied to it, %d at a time, in about %s; "
        "see: kvctl moves",
        node, is_dry ? "an empty disk is waiting to be admitted" : "new disk admitted",
        a->out->told.replicas, text_size(bytes, size), is_dry ? "would be" : "are",
        MOVES_AT_A_TIME, text_span(MS_PER_S + bytes / CHANGE_BYTES_PER_MS, span));
}

enum answer change_ask_replace(const struct asked *a)
{
    const struct rpc_request *q = &a->req->rpc;
    const struct map_node *now = map_node_find(&a->n->map, q->node);

    if (now == NULL) {
        return refuse_unknown_node(a, q->node);
    }
    if (q->method == RPC_CLUSTER_REPLACE) {
        return replace_disk(a, now);
    }
    return replace_machine(a, now);
}

/* ---- cluster.add ---- */

/* Appends to the note which members would bootstrap alone (standalone.h). */
static void note_alone(const struct asked *a)
{
    char ids[CHANGE_NAMES_BYTES] = "", *note = a->out->note;
    size_t used = strlen(note);

    for (uint32_t i = 0; i < a->m->nodes_count; i++) {
        size_t len = strlen(ids);

        if (peers_bootstraps_alone(a->n, a->m->nodes[i].id)) {
            (void)snprintf(ids + len, sizeof ids - len, "%s%u", len > 0 ? ", " : "",
                           a->m->nodes[i].id);
        }
    }
    if (ids[0] != '\0') {
        (void)snprintf(note + used, sizeof a->out->note - used,
                       ". Node %s would bootstrap a second cluster on an empty disk; "
                       "give it --initial-cluster-state existing",
                       ids);
    }
}

/* Tells the operator what the replication factor will be once the added nodes run. */
static void note_factor(const struct asked *a)
{
    const struct map *m = a->m;
    char *note = a->out->note, groups[CHANGE_NAMES_BYTES];
    uint32_t nodes = 0, voters = 0, copies;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        if (!m->nodes[i].is_reader &&
            (m->nodes[i].state == MAP_HERE || m->nodes[i].state == MAP_JOINING)) {
            nodes++;
        }
    }
    copies = map_copies_default(nodes);
    if (copies <= m->copies) {
        (void)snprintf(note, sizeof a->out->note, "The replication factor stays %u",
                       m->copies);
    } else if (m->copies_min == 0 || change_explicit_w(a->n, 0, &voters, groups) != 0) {
        (void)snprintf(note, sizeof a->out->note,
                       "The replication factor stays %u; to raise it once all nodes "
                       "are up: kvctl cluster set-replicas %u",
                       m->copies, copies);
    } else {
        (void)snprintf(note, sizeof a->out->note,
                       "The replication factor rises from %u to %u once all nodes are "
                       "up%s",
                       m->copies, copies,
                       copies == 2 ? "; writes then need both nodes, so add a third"
                                   : "");
    }
    note_alone(a);
    a->out->told.note = kv_bytes_str(note);
}

enum answer change_ask_add(const struct asked *a)
{
    const struct rpc_request *q = &a->req->rpc;
    const struct map_node *old = map_node_find(a->m, q->node);
    const struct map_node *there;
    struct map_node node;
    uint32_t readers = 0;

    if (!new_node_parse(a, &node)) {
        return REFUSED;
    }
    there = port_owner_find(a->m, &node);
    if (there != NULL && is_repeated(a, there, &node)) {
        note_factor(a);
        return secret_describe(a, NOTHING, there);
    }
    if (node.id == 0) {
        node.id = KV_MAX(a->m->last_node, a->m->nodes[a->m->nodes_count - 1].id) + 1;
    }
    if (node.id == 0) { /* The increment has wrapped around. */
        return change_refuse(
            a, "no node ID is left above the highest one used; specify an ID");
    }
    if (old != NULL) {
        return change_refuse(
            a,
            "node %u already exists; to replace its disk, run: kvctl node replace %u",
            q->node, q->node);
    }
    if (a->m->nodes_count >= KV_NODES_MAX) {
        return change_refuse(
            a, "a cluster can have at most %d nodes; first run: kvctl node remove NODE",
            KV_NODES_MAX);
    }
    for (uint32_t i = 0; i < a->m->nodes_count; i++) {
        if (a->m->nodes[i].is_reader) {
            readers++;
        }
    }
    if (q->options.reader && readers >= KV_READERS_MAX) {
        return change_refuse(
            a,
            "a cluster can have at most %d readers; first run: kvctl node remove NODE",
            KV_READERS_MAX);
    }
    if (there != NULL) {
        return refuse_address(a, there);
    }
    change_add(a->m, &node);
    note_factor(a);
    return secret_describe(a, CHANGED, &node);
}

/* ---- cluster.remove ---- */

/* Collects the node and those in option `others`, sorted and without duplicates.
 * Returns their count, or 0 if the request was refused. */
static uint32_t leaving_nodes_parse(const struct asked *a, uint32_t *out)
{
    struct kv_bytes rest = a->req->rpc.options.others;
    uint32_t node = a->req->rpc.node;
    uint32_t count = 0;
    size_t at = 0;

    for (bool has_more = true; has_more; at++) {
        size_t begin = at;

        if (map_node_find(a->m, node) == NULL &&
            (node == 0 || node > a->m->last_node)) {
            (void)refuse_unknown_node(a, node);
            return 0;
        }
        if (!members_list_has(out, count, node) && count == RAFT_REPLICAS_MAX) {
            (void)change_refuse(a, "at most %d nodes can be removed at a time",
                                RAFT_REPLICAS_MAX);
            return 0;
        }
        if (!members_list_has(out, count, node)) {
            members_list_add(out, &count, node);
        }
        has_more = at < rest.len;
        for (node = 0; at < rest.len && rest.data[at] >= '0' && rest.data[at] <= '9' &&
                       node < UINT32_MAX / 10;
             at++) {
            node = node * 10 + (uint32_t)(rest.data[at] - '0');
        }
        if (has_more && (at == begin || (at < rest.len && rest.data[at] != ','))) {
            (void)change_refuse(
                a, "option others must be a list of node IDs, such as 3,4");
            return 0;
        }
    }
    return count;
}

/* Even without a replica to copy, the groups must first commit their new voters, which
 * may take indefinitely. node_lifecycle.c deletes the node from the map after that. */
static enum answer removed(const struct asked *a, const char *who)
{
    struct cost cost = change_cost(a);
    char size[TEXT_AMOUNT_BYTES], factor[96] = "";
    char moves[2 * CHANGE_LIST_BYTES + 64] = "no replicas need to move";

    if (a->m->copies != a->n->map.copies) {
        (void)snprintf(factor, sizeof factor,
                       "the replication factor drops from %u to %u%s; ",
                       a->n->map.copies, a->m->copies,
                       a->m->copies < 3 ? ", which tolerates no node failure" : "");
    }
    if (cost.replicas > 0) {
        (void)snprintf(moves, sizeof moves,
                       "moves %u of %u replicas (%u %%, %s) to node%s %s and transfers "
                       "%u leader%s",
                       cost.replicas, cost.total, 100 * cost.replicas / cost.total,
                       text_size(cost.bytes, size), cost.nodes_count == 1 ? "" : "s",
                       cost.nodes, cost.leaders, cost.leaders == 1 ? "" : "s");
    }
    return change_describe(a, CHANGED,
                           "%s%s; do not stop %s until gone from kvctl status", factor,
                           moves, who);
}

/* Checks that the nodes that remain can hold all replicas, after lowering an automatic
 * replication factor if necessary. Returns false if the request was refused. */
static bool factor_fit(const struct asked *a, uint32_t here, uint32_t going,
                       const char *who)
{
    uint32_t copies = KV_MIN(a->m->copies, map_copies_for(a->m, here - going));
    char groups[CHANGE_NAMES_BYTES];
    uint32_t voters = 0, w = 0;

    if (here - going < copies) {
        (void)change_refuse(
            a,
            "%u nodes for %u replicas: no other node can take the replicas of %s; "
            "first run kvctl node add, or: kvctl cluster set-replicas %u",
            here, a->m->copies, who, here - going >= 3 ? 3 : 1);
        return false;
    }
    if (copies < a->m->copies) {
        w = change_explicit_w(a->n, 0, &voters, groups);
    }
    if (w != 0) {
        (void)change_refuse(
            a,
            "W is explicitly set to %u of %u in %s, but only %u replicas would remain; "
            "first run: kvctl cluster set-w majority",
            w, voters, groups, copies);
        return false;
    }
    a->m->copies = copies;
    return true;
}

/* Checks that the cluster can continue without those of `nodes` that are down, and
 * records their disks as lost if the request says so. Returns false if the request was
 * refused. */
static bool leaving_disks_give_up(const struct asked *a, const uint32_t *nodes,
                                  uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (!change_is_here(a->n, nodes[i]) && !quorum_check(a, nodes[i])) {
            return false;
        }
    }
    if (!a->req->rpc.options.disk_is_gone) {
        return true;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (change_is_here(a->n, nodes[i])) {
            (void)refuse_healthy(a, nodes[i]);
            return false;
        }
        if (!lost_replica_add(a, map_node_find(&a->n->map, nodes[i]))) {
            return false;
        }
        /* Reject the old disk if it ever returns. */
        (void)change_replace(a->m, nodes[i], RESCUE_NO_DIR);
    }
    return true;
}

enum answer change_ask_remove(const struct asked *a)
{
    uint32_t nodes[RAFT_REPLICAS_MAX];
    uint32_t here = change_holders(a->m);
    uint32_t count, left = 0, going = 0;
    bool is_repetition = true;
    char who[CHANGE_NAMES_BYTES], list[CHANGE_LIST_BYTES] = "";

    count = leaving_nodes_parse(a, nodes);
    if (count == 0) {
        return REFUSED;
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct map_node *node = map_node_find(a->m, nodes[i]);

        change_list_add(list, " ", nodes[i]);
        if (node == NULL) {
            continue; /* Already removed. */
        }
        nodes[left++] = nodes[i];
        /* The disk of a leaving node can be lost before its replicas have moved. */
        if (node->state != MAP_LEAVING ||
            (a->req->rpc.options.disk_is_gone && node->incarnation != RESCUE_NO_DIR)) {
            is_repetition = false;
        }
        if (map_node_holds(node)) {
            going++;
        } else if (map_node_has_replicas(a->m, node->id)) {
            going++;
            here++; /* change_holders() has not counted it. */
        }
    }
    (void)snprintf(who, sizeof who, "node%s %s", count == 1 ? "" : "s", list);
    if (is_repetition && left == 0) {
        return change_describe(a, NOTHING, "%s: already removed", who);
    }
    if (is_repetition) {
        return change_describe(a, NOTHING,
                               "%s: already being removed; see: kvctl moves", who);
    }
    if (going == here) {
        return change_refuse(
            a,
            "removing %s would leave no voting node; to shut down the cluster, stop "
            "its nodes",
            who);
    }
    if (going > 0 && !factor_fit(a, here, going, who)) {
        return REFUSED;
    }
    if (!leaving_disks_give_up(a, nodes, left)) {
        return REFUSED;
    }
    /* Where groups shrink, they drop the replicas of nodes that are down first. */
    (void)change_remove(a->m, nodes, left,
                        a->m->copies < a->n->map.copies ? change_down(a) : 0);
    return removed(a, who);
}

/* ---- cluster.drain, .undrain ---- */

/* Warns of the groups that have the node as a voter, and no voter that is not
 * drained. */
static void note_all_drained(const struct asked *a, uint32_t node)
{
    uint64_t groups[NODE_GROUP_WORDS] = {0};
    char names[CHANGE_NAMES_BYTES];

    for (uint32_t i = 0; i < a->m->groups_count; i++) {
        const struct map_group *g = &a->m->groups[i];
        bool is_all = map_replica_on_node(g, node) != 0;

        for (uint32_t r = 0; r < g->replicas_count; r++) {
            is_all = is_all && map_node_is_drained(a->m, g->replicas[r].node);
        }
        if (is_all) {
            groups[g->id / 64] |= (uint64_t)1 << (g->id % 64);
        }
    }
    if (change_groups_name(groups, names) > 0) {
        (void)snprintf(a->out->note, sizeof a->out->note,
                       "all voters of %s %s drained, so one of them must lead; to "
                       "choose which, run: kvctl node undrain NODE",
                       names, a->req->rpc.options.dry_run ? "would be" : "are");
        a->out->told.note = kv_bytes_str(a->out->note);
    }
}

/* Draining is only a preference and costs no quorum, so neither the node's state nor
 * another change is a reason to refuse it. */
enum answer change_ask_drain(const struct asked *a)
{
    const struct rpc_request *q = &a->req->rpc;
    bool is_drained = q->method == RPC_CLUSTER_DRAIN;
    const char *is = q->options.dry_run ? "would be" : "is";
    enum answer answer = CHANGED;

    if (map_node_find(a->m, q->node) == NULL) {
        return refuse_unknown_node(a, q->node);
    }
    if (map_node_is_drained(a->m, q->node) == is_drained) {
        answer = NOTHING;
        is = "is already";
    }
    change_drain(a->m, q->node, is_drained);
    if (!is_drained) {
        return change_describe(a, answer, "node %u %s allowed to lead", q->node, is);
    }
    note_all_drained(a, q->node);
    return change_describe(a, answer, "node %u %s drained", q->node, is);
}
