/* client/route.c - where a request goes: the map by epoch, leaders by hearsay.
 *
 * Nothing here is needed for a right answer: any node forwards. A wrong guess costs a
 * hop, so guesses are taken from every reply and dropped at the first doubt.
 *
 * The addresses of the map are those by which the nodes know each other. From here they
 * may lead nowhere (a port forward, containers), or to another cluster. So what the
 * user named comes first: a node that an endpoint leads to is asked there only. An
 * address that only the map has is used once a node of this cluster has answered there,
 * and no call waits for that.
 */
#include "client/client.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    FETCH_FIRST_MS = 100, /* Between two fetches; doubles with each failure, */
    FETCH_MAX_MS = 5000,  /* up to this; then jitter over all of it. */
    SCRATCH_BYTES = 128 * 1024,
    SUSPECT_MS = 20, /* Until what is silent, or not open yet, is looked at again. */
    CROWDED_CALLS = CONN_INFLIGHT_MAX * 3 / 4,
    OTHER_CLUSTER_MS = 10000, /* How long an answer of another cluster counts. */
};

/* ---- the map ---- */

void kv_route_unhold(struct kv_held_map *held)
{
    if (held != NULL && --held->holders == 0) {
        kv_mem_free(held);
    }
}

/* All must be equal: by epochs, one client's cluster could speak for another's. */
static int map_decode_shared(struct kv_io *io, struct kv_bytes result)
{
    struct kv_held_map *held = kv_mem_zalloc(sizeof *held);
    struct arena scratch;
    int rc;

    arena_init(&scratch, SCRATCH_BYTES, 0);
    rc = held != NULL ? map_decode_reply(result, &scratch, &held->map) : KV_ENOMEM;
    arena_close(&scratch);
    if (rc != 0) {
        kv_mem_free(held);
        return rc;
    }
    if (io->map != NULL && kv_bytes_equal(kv_bytes(&held->map, sizeof held->map),
                                          kv_bytes(&io->map->map, sizeof held->map))) {
        kv_mem_free(held);
    } else {
        kv_route_unhold(io->map);
        io->map = held;
        held->holders = 1;
    }
    buf_reset(&io->map_result);
    if (io->clients_count > 1) {
        buf_append_bytes(&io->map_result, result); /* Stays empty without memory. */
    }
    return 0;
}

/* Decoding builds the hash ring. Thousands of clients that each did so for the same
 * result would block their loop for longer than connect_ms. */
int kv_route_hold(struct kv_io *io, struct kv_bytes result, struct kv_held_map **out)
{
    bool is_known =
        result.len > 0 && kv_bytes_equal(result, buf_bytes(&io->map_result));
    int rc = is_known ? 0 : map_decode_shared(io, result);

    if (rc != 0) {
        return rc;
    }
    io->map->holders++;
    *out = io->map;
    return 0;
}

/* The place of a node in the map, UINT32_MAX when it has none. */
static uint32_t node_place(const struct kv_route *r, uint32_t node)
{
    const struct map_node *found = r->map != NULL ? map_node_find(r->map, node) : NULL;

    return found == NULL ? UINT32_MAX : (uint32_t)(found - r->map->nodes);
}

/* The place of a group in the map, UINT32_MAX when it has none. */
static uint32_t group_place(const struct kv_route *r, uint32_t group)
{
    const struct map_group *found = r->map != NULL && group == (uint16_t)group
                                        ? map_group_find(r->map, (uint16_t)group)
                                        : NULL;

    return found == NULL ? UINT32_MAX : (uint32_t)(found - r->map->groups);
}

/* Whether the request belongs to one group by its key. That of a txn is its first: that
 * group decides. For the watch of a range it is a guess: any node may serve it. A
 * lock's key is its name. */
static bool has_one_key(const struct kv_call *call)
{
    enum rpc_kind kind = rpc_method_kind(call->request.method);

    return kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS ||
           call->request.method == RPC_KV_WATCH || kind == RPC_KIND_LOCK;
}

static bool is_loopback(const char *host)
{
    return strncmp(host, "127.", 4) == 0 || strcmp(host, "::1") == 0 ||
           strcmp(host, "localhost") == 0;
}

/* Are loopback addresses of the map those of another host? They are if an endpoint
 * leads to a node by another address than the loopback address of the map. */
static bool is_elsewhere(const struct kv_client *c)
{
    for (uint32_t i = 0; i < c->endpoints_count; i++) {
        const struct kv_conn *conn = c->conns[i];
        uint32_t place = node_place(&c->route, conn->node);

        if (place != UINT32_MAX && is_loopback(c->route.map->nodes[place].host) &&
            !(conn->is_local && (uint32_t)strtoul(conn->port, NULL, 10) ==
                                    c->route.map->nodes[place].client_port)) {
            return true;
        }
    }
    return false;
}

/* The endpoint that leads to a node, an open one first; NULL: none does. */
static struct kv_conn *endpoint_of(const struct kv_client *c, uint32_t node)
{
    struct kv_conn *found = NULL;

    for (uint32_t i = 0; i < c->endpoints_count; i++) {
        if (c->conns[i]->node == node && (found == NULL || found->state != CONN_OPEN)) {
            found = c->conns[i];
        }
    }
    return found;
}

/* Makes the connections of the map's nodes; those of nodes that left are retired. */
static void conns_follow_map(struct kv_client *c)
{
    struct kv_route *r = &c->route;
    bool skips_loopback = is_elsewhere(c);

    for (uint32_t i = 0; i < c->conns_count; i++) {
        c->conns[i]->is_retired = !c->conns[i]->is_endpoint;
    }
    for (uint32_t i = 0; i < r->map->nodes_count; i++) {
        const struct map_node *node = &r->map->nodes[i];

        r->conns[i] = endpoint_of(c, node->id);
        if (r->conns[i] == NULL && node->client_port != 0 &&
            !(skips_loopback && is_loopback(node->host))) {
            r->conns[i] = kv_client_conn(c, node->host, node->client_port);
        }
    }
    for (uint32_t i = 0; i < c->conns_count; i++) {
        kv_conn_settle(c->conns[i]);
    }
}

/* Keeps a second connection, even if one node leads all that is asked for. When that
 * node falls silent, the other one says who leads instead. */
static void standby_wake(struct kv_client *c)
{
    uint32_t live = 0;

    for (uint32_t i = 0; i < c->conns_count; i++) {
        live += c->conns[i]->state != CONN_IDLE && c->conns[i]->state != CONN_CLOSING;
    }
    for (uint32_t i = 0; i < c->conns_count && live < 2; i++) {
        if (c->conns[i]->state == CONN_IDLE && !c->conns[i]->is_retired) {
            kv_conn_wake(c->conns[i]);
            live++;
        }
    }
}

/* Takes a reply of cluster.map, unless it is older than what is known. */
static void map_install(struct kv_client *c, const struct rpc_reply *reply)
{
    struct kv_route *r = &c->route;
    struct kv_held_map *held = NULL;
    int rc = kv_route_hold(c->io, reply->result, &held);
    const struct map *map = rc == 0 ? &held->map : NULL;

    if (rc != 0 || (r->map != NULL && map->epoch < r->map->epoch) ||
        (c->cluster != 0 && map->cluster != c->cluster)) {
        kv_client_log(c, KV_LOG_DEBUG, "ignoring a cluster map: %s",
                      rc != 0 ? kv_err_text(rc)
                              : "it is outdated or from another cluster");
        kv_route_unhold(held);
        return;
    }
    kv_client_log(c, KV_LOG_DEBUG, "map of epoch %llu: %u nodes, %u groups",
                  (unsigned long long)map->epoch, map->nodes_count, map->groups_count);
    /* A node that is cut off knows no leaders, or those of earlier terms. What others
     * have told therefore stays while the groups are the same. */
    if (r->map == NULL || map->epoch != r->map->epoch) {
        r->has_wrong_slot = false;
        memset(r->leaders, 0, sizeof r->leaders);
        memset(r->terms, 0, sizeof r->terms);
    }
    kv_route_unhold(r->held);
    r->held = held;
    r->map = map;
    r->is_stale = false;
    for (uint32_t i = 0; i < map->groups_count && i < reply->leaders.count; i++) {
        uint32_t leader = rpc_reply_node_get(&reply->leaders, i);

        if (leader != 0) {
            r->leaders[i] = leader;
        }
    }
    conns_follow_map(c);
    standby_wake(c);
}

/* The fetch has ended. */
static void on_map(struct kv_client *c, const struct kv_call *call,
                   const struct rpc_reply *reply)
{
    struct kv_route *r = &c->route;
    uint32_t doublings;
    uint64_t top;

    KV_ASSERT(r->fetch == call);
    r->fetch = NULL;
    if (reply != NULL) {
        map_install(c, reply);
    }
    /* A node that has missed a handoff returns the same wrong map each time. That
     * counts as a failure, so that the fetches back off and go to another node. */
    if (reply != NULL && r->has_wrong_slot) {
        r->has_wrong_slot = false;
        r->fetch_failures++;
        kv_route_turn(c, call->last);
    } else {
        r->fetch_failures = reply != NULL && !r->is_stale ? 0 : r->fetch_failures + 1;
    }
    doublings = KV_MIN(r->fetch_failures, 8);
    top = KV_MIN((uint64_t)FETCH_FIRST_MS << doublings, FETCH_MAX_MS);
    r->fetch_at = kv_client_now(c) + prng_between(&c->prng, FETCH_FIRST_MS / 2, top);
}

void kv_route_refresh(struct kv_client *c)
{
    struct kv_route *r = &c->route;
    struct kv_call_spec spec = {.method = RPC_CLUSTER_MAP, .hook = on_map};

    if (c->options.routing != KV_ROUTE_LEADER || c->state != CLIENT_OPEN ||
        r->fetch != NULL || (r->map != NULL && !r->is_stale) ||
        kv_client_now(c) < r->fetch_at) {
        return;
    }
    if (kv_call_begin(c, &spec, &r->fetch) != 0) {
        r->fetch = NULL;
        r->fetch_at = kv_client_now(c) + FETCH_FIRST_MS;
    }
}

/* ---- who answers ---- */

static void other_cluster_describe(const struct kv_client *c, uint64_t other, char *why)
{
    (void)snprintf(
        why, CLIENT_CAUSE_MAX,
        "this node belongs to another cluster (%016llx) than the one this client first "
        "connected to (%016llx)",
        (unsigned long long)other, (unsigned long long)c->cluster);
}

void kv_report_other_cluster(struct kv_client *c)
{
    c->route.reports_other_cluster = true;
}

int kv_route_unreachable(struct kv_call *call)
{
    const struct kv_client *c = call->client;
    const struct kv_route *r = &c->route;

    if (!r->reports_other_cluster || r->other_conn == NULL ||
        kv_client_now(c) - r->other_at > OTHER_CLUSTER_MS) {
        return KV_ECONNECT;
    }
    for (uint32_t i = 0; i < c->conns_count; i++) {
        if (c->conns[i]->state == CONN_OPEN) {
            return KV_ECONNECT;
        }
    }
    call->last = r->other_conn;
    call->last_error = KV_ERR_OTHER_CLUSTER;
    other_cluster_describe(c, r->other_cluster, call->last_cause);
    return KV_ERR_OTHER_CLUSTER;
}

bool kv_route_meet(struct kv_client *c, struct kv_conn *conn,
                   const struct rpc_reply *hello, char *why)
{
    struct kv_route *r = &c->route;
    uint64_t cluster = hello->cluster; /* 0 after an error, as `node`. */
    uint32_t node = hello->node;
    uint32_t place = node_place(r, node);

    /* The node could join another cluster while the connection is open. */
    if (cluster == 0 && node != 0 && c->cluster != 0) {
        (void)snprintf(why, CLIENT_CAUSE_MAX, "this node has no cluster yet");
        return false;
    }
    if (cluster != c->cluster && c->cluster != 0 &&
        (cluster != 0 || !conn->is_endpoint)) {
        other_cluster_describe(c, cluster, why);
        if (conn->is_endpoint) {
            r->other_conn = conn;
            r->other_cluster = cluster;
            r->other_at = kv_client_now(c);
        }
        return false;
    }
    if (!conn->is_endpoint && !conn->is_spare && place != UINT32_MAX &&
        r->conns[place] != conn) {
        (void)snprintf(
            why, CLIENT_CAUSE_MAX,
            "node %u responded, but the cluster map has a different node at this "
            "address",
            node);
        return false;
    }
    if (cluster != 0) {
        c->cluster = cluster;
        r->other_conn = NULL;
    }
    if (conn->node != node && node != 0) {
        conn->node = node;
        if (conn->is_endpoint && place != UINT32_MAX && r->conns[place] != conn) {
            conns_follow_map(c);
        }
    }
    return true;
}

/* ---- choosing ---- */

/* Calls may be given to it now. */
static bool is_usable(const struct kv_conn *conn, uint64_t now)
{
    return conn->state == CONN_OPEN ? !conn->is_suspect : now >= conn->retry_at;
}

/* The connection to the leader of the key's group, NULL when that is not known. */
static struct kv_conn *leader_conn(struct kv_client *c, struct kv_call *call)
{
    struct kv_route *r = &c->route;
    uint32_t group;
    uint32_t node;

    /* Other levels ask no leader: any node will do. So will any for a consistent watch,
     * which spreads the caches of one prefix over the nodes. */
    if (c->options.routing != KV_ROUTE_LEADER || r->map == NULL || !has_one_key(call) ||
        call->request.options.level != RPC_LINEARIZABLE ||
        call->request.options.consistent) {
        return NULL;
    }
    call->group = map_group_for_key(r->map, call->request.key);
    group = group_place(r, call->group);
    node = group == UINT32_MAX ? UINT32_MAX : node_place(r, r->leaders[group]);
    return node == UINT32_MAX ? NULL : r->conns[node];
}

bool kv_route_is_leader(const struct kv_call *call, const struct kv_conn *conn)
{
    const struct kv_route *r = &call->client->route;
    uint32_t group, node;

    if (r->map == NULL || !has_one_key(call)) {
        return false;
    }
    group = group_place(r, map_group_for_key(r->map, call->request.key));
    node = group != UINT32_MAX ? node_place(r, r->leaders[group]) : UINT32_MAX;
    return node != UINT32_MAX && r->conns[node] == conn;
}

bool kv_route_is_crowded(const struct kv_call *call, const struct kv_conn *conn)
{
    const struct kv_route *r = &call->client->route;
    uint32_t group;
    uint32_t node;

    if (conn->calls_count < CROWDED_CALLS || r->map == NULL || !has_one_key(call) ||
        call->request.options.level != RPC_LINEARIZABLE) {
        return false;
    }
    if (rpc_method_kind(call->request.method) == RPC_KIND_LOCK) {
        return false; /* A lease must not expire because other calls are waiting. */
    }
    group = group_place(r, map_group_for_key(r->map, call->request.key));
    node = group != UINT32_MAX ? node_place(r, r->leaders[group]) : UINT32_MAX;
    if (node == UINT32_MAX) {
        return true;
    }
    /* A node may still name a leader that is down. */
    return r->conns[node] != NULL && r->conns[node]->is_endpoint &&
           r->conns[node]->failures > 0;
}

uint32_t kv_route_candidates_count(const struct kv_client *c)
{
    return c->options.routing == KV_ROUTE_LEADER ? c->conns_count : c->endpoints_count;
}

struct kv_conn *kv_route_candidate(const struct kv_client *c, uint32_t i)
{
    return i < c->endpoints_count ? c->conns[(c->cursor + i) % c->endpoints_count]
                                  : c->conns[i];
}

bool kv_route_has_choice(const struct kv_client *c)
{
    return kv_route_candidates_count(c) > 2 ||
           (kv_route_candidates_count(c) == 2 && !c->conns[1]->is_spare);
}

bool kv_route_is_balanced(const struct kv_conn *conn)
{
    const struct kv_client *c = conn->client;
    const struct map *map = c->route.map;
    const struct map_node *node = map != NULL ? map_node_find(map, conn->node) : NULL;

    /* With KV_ROUTE_ENDPOINTS there is no map, and an address stands for one node. */
    if (node == NULL) {
        return conn->is_endpoint &&
               (c->options.routing == KV_ROUTE_LEADER || conn->addrs_count > 1);
    }
    return conn->is_endpoint && map->nodes_count > 1 &&
           (strcmp(node->host, conn->host) != 0 ||
            strtoul(conn->port, NULL, 10) != node->client_port);
}

/* A call may wait there for the connection. */
static bool may_queue(const struct kv_conn *conn)
{
    return conn->state == CONN_OPEN || conn->is_endpoint;
}

/* Nothing is open: one of the map's addresses may be, next time. */
static void others_wake(struct kv_client *c)
{
    for (uint32_t i = c->endpoints_count; i < kv_route_candidates_count(c); i++) {
        if (!c->conns[i]->is_retired) {
            kv_conn_wake(c->conns[i]);
        }
    }
}

/* Consecutive failures, including the silence for which the connection was closed. */
static uint32_t failures_count(const struct kv_conn *conn)
{
    return conn->failures + conn->is_suspect;
}

/* The choice as if there were no breakers. */
static struct kv_conn *pick(struct kv_client *c, struct kv_call *call, uint64_t now,
                            uint64_t *out_wait_ms)
{
    uint64_t soonest = UINT64_MAX;
    struct kv_conn *idle = NULL;
    struct kv_conn *conn = leader_conn(c, call);

    if (conn != NULL && conn != call->avoid && is_usable(conn, now)) {
        if (may_queue(conn) && !conn->is_suspect) {
            return conn;
        }
        kv_conn_wake(conn); /* Meanwhile another node forwards. */
    }
    for (uint32_t i = 0; i < kv_route_candidates_count(c); i++) {
        conn = kv_route_candidate(c, i);
        if (conn->is_retired) {
            continue;
        }
        if (!is_usable(conn, now) || !may_queue(conn)) {
            soonest = KV_MIN(soonest,
                             now < conn->retry_at ? conn->retry_at : now + SUSPECT_MS);
        } else if (conn != call->avoid && conn->state == CONN_OPEN) {
            return conn;
        } else if (conn != call->avoid &&
                   (idle == NULL || failures_count(conn) < failures_count(idle))) {
            idle = conn; /* Two that hang must not hide the others. */
        }
    }
    others_wake(c);
    if (idle != NULL) {
        return idle;
    }
    if (call->avoid != NULL && !call->avoid->is_retired &&
        is_usable(call->avoid, now) && may_queue(call->avoid)) {
        return call->avoid;
    }
    *out_wait_ms = soonest > now && soonest != UINT64_MAX ? soonest - now : 1;
    return NULL;
}

bool kv_route_reach(struct kv_conn *conn)
{
    if (conn->is_retired) {
        return false;
    }
    kv_conn_wake(conn);
    return conn->state == CONN_OPEN && !conn->is_suspect;
}

/* The best one by its breaker, `best` (may be NULL) if none is better. Only what is
 * open counts: no call waits for a connection on a breaker's advice. */
static struct kv_conn *steer(struct kv_client *c, const struct kv_call *call,
                             struct kv_conn *best)
{
    for (uint32_t i = 0; i < kv_route_candidates_count(c); i++) {
        struct kv_conn *conn = kv_route_candidate(c, i);

        if (conn != call->avoid && conn != call->conn &&
            (best == NULL ||
             kv_breaker_is_better(&conn->health.breaker, &best->health.breaker)) &&
            kv_route_reach(conn) && kv_conn_has_room(conn, call->bytes_count)) {
            best = conn;
        }
    }
    return best;
}

struct kv_conn *kv_route_other(struct kv_client *c, const struct kv_call *call)
{
    struct kv_conn *conn = steer(c, call, NULL);

    return conn != NULL && conn->health.breaker.state == BREAKER_CLOSED ? conn : NULL;
}

void kv_route_wake_all(struct kv_client *c)
{
    for (uint32_t i = 0; i < kv_route_candidates_count(c); i++) {
        (void)kv_route_reach(c->conns[i]);
    }
}

struct kv_conn *kv_route_unasked(struct kv_client *c, struct kv_call *call)
{
    struct kv_conn *best = leader_conn(c, call);
    uint32_t count = kv_route_candidates_count(c);

    if (best != NULL && (kv_call_has_left(call, best) || !kv_route_reach(best))) {
        best = NULL;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct kv_conn *conn = kv_route_candidate(c, i);

        if (conn->state == CONN_OPEN && !kv_call_has_left(call, conn) &&
            (best == NULL ||
             kv_breaker_is_better(&conn->health.breaker, &best->health.breaker)) &&
            kv_route_reach(conn) && kv_conn_has_room(conn, call->bytes_count)) {
            best = conn;
        }
    }
    if (best == NULL) {
        kv_route_wake_all(c);
    }
    return best;
}

bool kv_route_is_connecting(const struct kv_client *c)
{
    for (uint32_t i = 0; i < c->conns_count; i++) {
        if (c->conns[i]->state != CONN_IDLE && c->conns[i]->state != CONN_OPEN) {
            return true;
        }
    }
    return false;
}

struct kv_conn *kv_route_pick(struct kv_client *c, struct kv_call *call,
                              uint64_t *out_wait_ms)
{
    uint64_t now = kv_client_now(c);
    struct kv_conn *conn = call->hint;

    if (conn != NULL && is_usable(conn, now)) {
        return conn;
    }
    conn = pick(c, call, now, out_wait_ms);
    if (conn == NULL || conn->health.breaker.state == BREAKER_CLOSED) {
        return conn;
    }
    /* Where others have taken the writes meanwhile, and it still leads, one is the
     * probe: a client may never read. */
    if (call->is_write && conn == leader_conn(c, call) &&
        kv_breaker_probe(&conn->health.breaker, now)) {
        return conn;
    }
    return steer(c, call, conn);
}

/* ---- learning ---- */

void kv_route_learn(struct kv_client *c, const struct kv_call *call,
                    const struct rpc_reply *reply)
{
    struct kv_route *r = &c->route;
    uint32_t group;

    if (r->map == NULL || reply->error != 0) {
        return;
    }
    if (reply->epoch > r->map->epoch) {
        r->is_stale = true;
    }
    if (!has_one_key(call) || reply->ats.count == 0 ||
        reply->at.level != RPC_LINEARIZABLE) {
        return;
    }
    if (call->group != reply->at.group &&
        map_group_for_key(r->map, call->request.key) != reply->at.group) {
        r->is_stale = true; /* The slot has moved. */
        r->has_wrong_slot |= call->request.method != RPC_KV_WATCH;
        return;
    }
    group = group_place(r, reply->at.group);
    /* A read may have been answered by a follower: only writes tell who leads. But a
     * follower that serves is a better guess than a node that has refused. */
    if (group != UINT32_MAX && reply->at.term >= r->terms[group] &&
        (call->is_write || (call->pause_ms != 0 && r->leaders[group] == 0))) {
        r->leaders[group] = reply->at.node;
    }
}

static void ring_outdate(struct call_link *ring, const struct map *map, uint32_t group)
{
    for (struct call_link *at = ring->next; at != ring; at = at->next) {
        struct kv_call *call = (struct kv_call *)at;

        if (has_one_key(call) && call->request.method != RPC_KV_WATCH &&
            call->request.options.level == RPC_LINEARIZABLE &&
            map_group_for_key(map, call->request.key) == group) {
            kv_attempt_outdated(call);
        }
    }
}

/* Calls that wait for a node which does not lead their group any more. */
static void calls_outdate(struct kv_client *c, uint32_t group,
                          const struct kv_conn *leader)
{
    for (uint32_t i = 0; i < c->conns_count; i++) {
        if (c->conns[i] != leader) {
            ring_outdate(&c->conns[i]->sent, c->route.map, group);
            ring_outdate(&c->conns[i]->queued, c->route.map, group);
        }
    }
}

int kv_route_leaders(struct kv_client *c, struct kv_bytes message)
{
    struct kv_route *r = &c->route;
    struct rpc_list leaders;
    int rc = rpc_leaders_decode(&c->io->decoder, message, &leaders);

    for (uint32_t i = 0; rc == 0 && i < leaders.count; i++) {
        struct rpc_leader leader;
        uint32_t group;
        uint32_t node;
        bool is_change;

        rpc_leader_get(&leaders, i, &leader);
        group = group_place(r, leader.group);
        node = node_place(r, leader.node);
        if (r->map != NULL && leader.node != 0 && node == UINT32_MAX) {
            /* An idle client must learn of new nodes before the old ones are gone. */
            r->is_stale = true;
            kv_route_refresh(c);
        }
        if (group == UINT32_MAX || node == UINT32_MAX ||
            leader.term <= r->terms[group]) {
            continue;
        }
        /* A first term that only confirms the map is no reason to send calls again. */
        is_change = r->terms[group] != 0 || r->leaders[group] != leader.node;
        r->terms[group] = leader.term;
        r->leaders[group] = leader.node;
        if (is_change && r->conns[node] != NULL) {
            calls_outdate(c, leader.group, r->conns[node]);
        }
    }
    return rc;
}

struct kv_conn *kv_route_hint(struct kv_client *c, struct kv_bytes detail)
{
    char host[ADDRESS_HOST_BYTES];
    struct kv_bytes address;
    struct kv_conn *conn;
    uint16_t port;

    if (!address_next(&detail, &address) ||
        address_parse(address, host, &port) != NULL) {
        return NULL;
    }
    for (uint32_t i = 0; c->route.map != NULL && i < c->route.map->nodes_count; i++) {
        const struct map_node *node = &c->route.map->nodes[i];

        if (strcmp(node->host, host) == 0 && node->client_port == port) {
            return c->route.conns[i];
        }
    }
    for (uint32_t i = 0; i < c->endpoints_count; i++) {
        conn = c->conns[i];
        if (strcmp(conn->host, host) == 0 &&
            (uint32_t)strtoul(conn->port, NULL, 10) == port) {
            return conn;
        }
    }
    return NULL;
}

void kv_route_refused(struct kv_client *c, struct kv_call *call)
{
    if (leader_conn(c, call) == call->last) {
        c->route.leaders[group_place(&c->route, call->group)] = 0;
        c->route.is_stale = true;
    }
}

void kv_route_turn(struct kv_client *c, const struct kv_conn *conn)
{
    const struct kv_conn *first = c->conns[c->cursor % c->endpoints_count];

    if (first == conn || first->state == CONN_IDLE) {
        c->cursor = (c->cursor + 1) % c->endpoints_count;
        kv_conn_wake(c->conns[c->cursor]); /* An open one comes first. */
    }
}

void kv_route_suspect(struct kv_client *c, const struct kv_conn *conn)
{
    struct kv_route *r = &c->route;

    if (r->map == NULL) {
        return;
    }
    r->is_stale = true;
    for (uint32_t i = 0; i < r->map->groups_count; i++) {
        uint32_t node = node_place(r, r->leaders[i]);

        if (node != UINT32_MAX && r->conns[node] == conn) {
            r->leaders[i] = 0;
        }
    }
}
