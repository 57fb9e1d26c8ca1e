/* server/admin/admin.c - texts for operators and their tools. */
#include "server/admin/admin.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "common/util/buf.h"
#include "rpc/admin/credentials.h"
#include "rpc/msg.h"
#include "server/cluster/rollback_detect.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/moves.h"
#include "server/reshard/reshard_status.h"
#include "server/admin/expiry.h"
#include "server/admin/diagnostics_collect.h"
#include "server/admin/metrics.h"
#include "server/admin/overview.h"
#include "server/admin/page.h"
#include "server/admin/readiness.h"
#include "server/auth/auth.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/router.h"
#include "server/tojson.h"
#include "storage/failpoint.h"

enum {
    HTTP_OK = 200,
    HTTP_BAD_REQUEST = 400,
    HTTP_NOT_FOUND = 404,
    HTTP_ERROR = 500,
    HTTP_UNAVAILABLE = 503,
    CHECK_DISK = 3,
    CHECK_NETWORK = 7,
    REPORT_FRESH_MS = 2000, /* An older one is not shown: the next is waited for. */
    HEALTH_BLOCK_BYTES = 16 * 1024,
};

/* ---- readiness ---- */

static void check_set(struct admin_check *c, const char *name, bool ok,
                      const char *format, ...) KV_PRINTF(4, 5);
static void check_set(struct admin_check *c, const char *name, bool ok,
                      const char *format, ...)
{
    va_list args;

    c->name = name;
    c->ok = ok;
    c->reason[0] = '\0';
    if (!ok) {
        va_start(args, format);
        vsnprintf(c->reason, sizeof(c->reason), format, args);
        va_end(args);
    }
}

/* Groups on this node, and the first of them without a leader. */
static uint32_t groups_leaderless(const struct node *n, uint32_t *out_first)
{
    uint32_t count = 0, i;

    for (i = 0; i < n->groups_cap; i++) {
        if (readiness_lacks_leader(n, i)) {
            *out_first = count == 0 ? i : *out_first;
            count++;
        }
    }
    return count;
}

/* An impaired node's links are often silent, so peers_is_responsive() would flap. */
static bool is_fit(const struct node *n, uint32_t node)
{
    return node != 0 && !peers_is_port_closed(n, node) &&
           peers_silent_ms(n, node) < DIAG_IMPAIRED_SILENT_MS &&
           condition_fitness(n, node) > CONDITION_IMPAIRED;
}

static bool is_fit_quorum(const struct node *n, group_id group, const raft_id *voters,
                          uint32_t count, uint32_t w)
{
    uint32_t fit = 0;

    for (uint32_t i = 0; i < count; i++) {
        fit += is_fit(n, node_of_replica(n, group, voters[i]));
    }
    return count == 0 || fit >= KV_MAX(KV_MIN(w, count), count / 2 + 1);
}

/* Returns true if each of this node's groups has a write quorum of nodes that run and
 * have neither a bad disk nor an impaired network. */
static bool has_fit_quorums(const struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        const struct raft_config *c;

        if (n->groups[id] == NULL || node_group_is_unwanted(n, id)) {
            continue;
        }
        c = group_config(n->groups[id]);
        if (!is_fit_quorum(n, id, c->voters, c->voters_count, c->w) ||
            !is_fit_quorum(n, id, c->voters_old, c->voters_old_count, c->w_old)) {
            return false;
        }
    }
    return true;
}

/* Returns true if clients must keep coming although this check fails. */
static bool is_tolerated(const struct node *n, const struct condition *c,
                         uint32_t check)
{
    /* Disks fill up everywhere at once, and the deletes that help need a way in. */
    if (check == CHECK_DISK) {
        return !c->is_hung;
    }
    /* If a quorum depends on impaired nodes, no other node serves any better. */
    return check == CHECK_NETWORK && !has_fit_quorums(n);
}

bool admin_checks(const struct node *n, struct admin_check out[ADMIN_CHECKS])
{
    const struct condition condition = condition_get(n);
    uint32_t first = 0;
    uint32_t leaderless = groups_leaderless(n, &first);
    const char *outdated = peers_outdated(n);
    bool all = true;
    uint32_t i;

    check_set(&out[0], "formed", n->phase != NODE_FORMING, "waiting: %s",
              serving_text(n));
    check_set(&out[1], "map", n->map_known && serving_text(n)[0] == '\0', "waiting: %s",
              serving_text(n));
    check_set(&out[2], "groups", n->phase != NODE_FORMING && leaderless == 0,
              "%u groups have no known leader, starting with group %u%s%s", leaderless,
              first, outdated != NULL ? ": " : "", outdated != NULL ? outdated : "");
    check_set(&out[CHECK_DISK], "disk", !condition.is_full && !condition.is_hung, "%s",
              condition.is_hung
                  ? "disk hung: a write to the log has not completed; check the disk"
                  : "disk full: puts depend on the other nodes; free or add space");
    check_set(&out[4], "running", n->phase == NODE_RUNNING || n->phase == NODE_FORMING,
              "the node is stopping");
    check_set(
        &out[5], "data", !rollback_detect_is_suspected(n),
        "suspected rollback: the data directory was copied or restored; this node "
        "votes again after contact with all other nodes");
    check_set(&out[6], "catchup", condition.behind == 0,
              "%u replicas have not caught up with their leaders since startup",
              condition.behind);
    check_set(&out[CHECK_NETWORK], "network", !condition_is_impaired(n, n->config.id),
              "this node is impaired: its links are slow or lossy; see: kvctl check");
    for (i = 0; i < ADMIN_CHECKS; i++) {
        all = all && (out[i].ok || is_tolerated(n, &condition, i));
    }
    return all;
}

/* False: without --tls. */
static bool expiry_get(const struct node *n, struct expiry *out)
{
    struct env_tls tls;

    if (n->env->ops->tls == NULL || !n->env->ops->tls(n->env, &tls)) {
        return false;
    }
    expiry_check(&tls, n->env->ops->wall_ms(n->env), out);
    if (tls.is_stale) {
        size_t len = strlen(out->words);

        (void)snprintf(out->words + len, sizeof out->words - len,
                       "%sthe new certificate files were rejected, see the log",
                       len > 0 ? "; " : "");
    }
    return true;
}

/* Nodes trust each other, so one node that accepts unauthenticated clients exposes the
 * whole cluster. Prints nothing if no node has --tls. */
static void auth_warnings_print(const struct node *n, struct buf *out)
{
    enum rpc_auth_state auth;
    bool has_tls = false;

    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        has_tls |= peers_auth(n, n->map.nodes[i].id, &auth) && auth != RPC_AUTH_OFF;
    }
    for (uint32_t i = 0; has_tls && i < n->map.nodes_count; i++) {
        if (peers_auth(n, n->map.nodes[i].id, &auth) && auth != RPC_AUTH_REQUIRED) {
            buf_printf(
                out, "[-]authentication is not required at node %u: %s\n",
                n->map.nodes[i].id,
                auth == RPC_AUTH_OFF
                    ? "restart it with --tls DIR --insecure"
                    : "once all nodes use --tls and all clients authenticate, restart "
                      "it without --insecure");
        }
    }
}

static int get_readyz(struct node *n, const char *query, struct buf *out)
{
    struct admin_check checks[ADMIN_CHECKS];
    struct expiry expiry = {0};
    bool has_tls = expiry_get(n, &expiry);
    bool ready = admin_checks(n, checks) && !expiry.is_rejected_by_clients;
    bool verbose = query != NULL && strstr(query, "verbose") != NULL;
    bool tells = verbose || (!ready && (query == NULL || strcmp(query, "brief") != 0));
    group_id group = 0;
    struct reshard_status reshard;
    struct move move;
    uint32_t i;

    for (i = 0; i < ADMIN_CHECKS && tells; i++) {
        if (checks[i].ok) {
            buf_printf(out, "[+]%s ok\n", checks[i].name);
        } else {
            buf_printf(out, "[-]%s failed: %s\n", checks[i].name, checks[i].reason);
        }
    }
    if (tells && expiry.has_ended) {
        buf_printf(out, "[-]certificates failed: %s\n", expiry.words);
    } else if (tells && has_tls) {
        buf_printf(out, "[+]certificates ok%s%s\n", expiry.words[0] != '\0' ? ", " : "",
                   expiry.words);
    }
    /* They are the cluster's trouble, and no reason to send clients elsewhere. */
    if (verbose) {
        auth_warnings_print(n, out);
    }
    while (verbose && moves_next(n, &group, &move)) {
        if (move.state == MOVE_STUCK) {
            buf_printf(out, "[-]move of group %u is stuck: %s\n", move.told.group,
                       move.why);
        }
    }
    if (verbose && reshard_status_get(n, &reshard) == 0 && reshard.is_stuck) {
        buf_printf(out, "[-]resharding is stuck: %s\n", reshard.why);
    }
    buf_printf(out, "%s\n",
               ready ? (verbose ? "readyz check passed" : "ok")
                     : "readyz check failed");
    return ready ? HTTP_OK : HTTP_UNAVAILABLE;
}

/* ---- status as JSON ---- */

static const char *phase_text(enum node_phase phase)
{
    static const char *const texts[] = {
        [NODE_FORMING] = "forming",
        [NODE_RUNNING] = "running",
        [NODE_STOPPING] = "stopping",
        [NODE_HALTED] = "halted",
    };

    return texts[phase];
}

static json_t *status_node(const struct node *n, const struct map_node *m)
{
    bool self = m->id == n->config.id;
    json_t *o = json_object();

    tojson_set(&o, "id", tojson_uint(m->id));
    tojson_set(&o, "host", tojson_text(m->host));
    tojson_set(&o, "client", tojson_uint(m->client_port));
    tojson_set(&o, "peer", tojson_uint(m->peer_port));
    tojson_set(&o, "http", tojson_uint(m->http_port));
    tojson_set(&o, "zone", tojson_text(m->zone));
    tojson_set(&o, "up", json_boolean(self || peers_is_up(n, m->id)));
    tojson_set(&o, "trouble", tojson_text(self ? "" : peers_trouble(n, m->id)));
    return o;
}

static json_t *status_group(const struct node *n, group_id id)
{
    const struct group *g = node_group(n, id);
    struct rpc_group_status s;
    json_t *o = json_object();

    node_group_status(n, id, &s);
    tojson_set(&o, "id", tojson_uint(s.id));
    tojson_set(&o, "leader", tojson_uint(s.leader));
    tojson_set(&o, "term", tojson_uint(s.term));
    tojson_set(&o, "commit", tojson_uint(s.commit));
    tojson_set(&o, "applied", tojson_uint(s.applied));
    tojson_set(&o, "w", tojson_uint(s.w));
    tojson_set(&o, "voters", tojson_uint32s(s.voters, s.voters_count));
    if (g != NULL) { /* Equal on all replicas at the same index. */
        const struct state_meta *m = group_state_meta(g);

        tojson_set(&o, "state_index", tojson_uint(m->applied.pos.index));
        tojson_set(&o, "state_hash", tojson_hex64(m->changes_hash));
    }
    return o;
}

static int get_status(struct node *n, struct buf *b)
{
    json_t *o = json_object(), *nodes = json_array(), *groups = json_array();

    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        tojson_append(&nodes, status_node(n, &n->map.nodes[i]));
    }
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        tojson_append(&groups, status_group(n, n->map.groups[i].id));
    }
    tojson_set(&o, "node", tojson_uint(n->config.id));
    tojson_set(&o, "cluster", tojson_hex64(bootstrap_cluster(n)));
    tojson_set(&o, "version", tojson_text(KV_VERSION_STRING));
    tojson_set(&o, "phase", tojson_text(phase_text(n->phase)));
    tojson_set(&o, "uptime_ms", tojson_uint(n->now_ms - n->start_ms));
    tojson_set(&o, "waiting_for", tojson_text(serving_text(n)));
    tojson_set(&o, "epoch", tojson_uint(n->map.epoch));
    tojson_set(&o, "nodes", nodes);
    tojson_set(&o, "meta", status_group(n, NODE_META_GROUP));
    tojson_set(&o, "groups", groups);
    tojson_write(o, b);
    return HTTP_OK;
}

/* ---- for the page ---- */

#define JSON "application/json"

/* If not, it says why. */
static bool is_in_cluster(const struct node *n, struct buf *b)
{
    if (n->phase == NODE_STOPPING || n->phase == NODE_HALTED) {
        buf_printf(b, "node %u is stopping\n", n->config.id);
        return false;
    }
    if (!n->map_known) {
        buf_printf(b, "node %u is waiting: %s\n", n->config.id, serving_text(n));
    }
    return n->map_known;
}

static bool shows_users(const char *query)
{
    return query != NULL && strcmp(query, AUTH_QUERY_USERS) == 0;
}

static int get_cluster(struct node *n, const char *query, struct buf *b,
                       const char **out_type)
{
    struct diag_report shown;
    int rc = 0;
    const struct diag_report *report;
    struct health advice;
    struct arena arena;
    uint64_t age_ms = 0;

    if (!is_in_cluster(n, b)) {
        return HTTP_UNAVAILABLE;
    }
    report = diag_collect_newest(n, DIAG_COLLECT_PAGE, &age_ms);
    if (report == NULL || age_ms > REPORT_FRESH_MS) {
        return ADMIN_LATER;
    }
    arena_init(&arena, HEALTH_BLOCK_BYTES, DIAG_ARENA_BYTES);
    shown = *report;
    if (!shows_users(query)) {
        rc = credentials_redact(&shown, &arena);
    }
    if (rc == 0) {
        rc = health_check(&shown, &arena, &advice);
    }
    if (rc == 0) {
        overview_write(&shown, &advice, b);
    } else {
        b->error = KV_ENOMEM;
    }
    arena_close(&arena);
    *out_type = JSON;
    return HTTP_OK;
}

/* "n=12182"; KV_SLOTS: it is something else. */
static uint32_t slot_parse(const char *query)
{
    size_t digits;

    if (query == NULL || strncmp(query, "n=", 2) != 0) {
        return KV_SLOTS;
    }
    digits = strspn(query + 2, "0123456789");
    if (digits == 0 || digits > 5 || query[2 + digits] != '\0') {
        return KV_SLOTS;
    }
    return (uint32_t)KV_MIN(strtoul(query + 2, NULL, 10), (unsigned long)KV_SLOTS);
}

static int get_slot(struct node *n, const char *query, struct buf *b,
                    const char **out_type)
{
    uint32_t slot = slot_parse(query);
    struct rpc_group_status s;
    json_t *o;

    if (slot == KV_SLOTS) {
        buf_printf(b, "n must be a slot from 0 to %d, as in /v1/slot?n=12182\n",
                   KV_SLOTS - 1);
        return HTTP_BAD_REQUEST;
    }
    if (!is_in_cluster(n, b)) {
        return HTTP_UNAVAILABLE;
    }
    node_group_status(n, n->map.slots[slot], &s);
    o = json_object();
    tojson_set(&o, "slot", tojson_uint(slot));
    tojson_set(&o, "group", tojson_uint(s.id));
    tojson_set(&o, "leader", tojson_uint(s.leader));
    tojson_set(&o, "replicas", tojson_uint32s(s.voters, s.voters_count));
    tojson_write(o, b);
    *out_type = JSON;
    return HTTP_OK;
}

/* ---- failpoints, in test builds ---- */

#ifdef KV_FAILPOINTS
/* Arms what the query says; then lists all points with how often they were reached. */
static int get_failpoints(const char *query, struct buf *b)
{
    struct failpoint_about about;

    if (query != NULL && query[0] != '\0' && !failpoint_arm(query)) {
        buf_printf(b,
                   "unknown failpoint or unsupported action; see kvd --failpoints\n");
        return HTTP_NOT_FOUND;
    }
    for (size_t i = 0; failpoint_about(i, &about); i++) {
        buf_printf(b, "%s %" PRIu64 "\n", about.name, about.hits);
    }
    return HTTP_OK;
}
#endif

/* ---- paths ---- */

int admin_get(struct node *n, const char *path, const char *query, struct buf *out,
              const char **out_type)
{
    int status;

    *out_type = "text/plain; charset=utf-8";
    if (strcmp(path, "/livez") == 0) {
        buf_printf(out, "ok\n");
        status = HTTP_OK;
    } else if (strcmp(path, "/readyz") == 0 || strcmp(path, "/health") == 0) {
        status = get_readyz(n, query, out);
    } else if (strcmp(path, "/metrics") == 0) {
        *out_type = "text/plain; version=0.0.4; charset=utf-8";
        if (shows_users(query)) {
            metrics_write_with_users(n, out);
        } else {
            metrics_write(n, out);
        }
        status = HTTP_OK;
    } else if (strcmp(path, "/v1/status") == 0) {
        *out_type = JSON;
        status = get_status(n, out);
    } else if (strcmp(path, "/v1/cluster") == 0) {
        status = get_cluster(n, query, out, out_type);
    } else if (strcmp(path, "/v1/slot") == 0) {
        status = get_slot(n, query, out, out_type);
    } else if (strcmp(path, PAGE_PATH) == 0) {
        *out_type = PAGE_TYPE;
        buf_append_bytes(out, page_html());
        status = HTTP_OK;
#ifdef KV_FAILPOINTS
    } else if (strcmp(path, "/debug/failpoints") == 0) {
        status = get_failpoints(query, out);
#endif
    } else {
        buf_printf(out, "not found; try /livez, /readyz?verbose, /metrics, /v1/status, "
                        "/v1/cluster, or / in a browser\n");
        status = HTTP_NOT_FOUND;
    }
    if (out->error != 0) {
        buf_reset(out);
        *out_type = "text/plain; charset=utf-8";
        buf_printf(out, "out of memory for the response\n");
        status = HTTP_ERROR;
    }
    return status;
}

int admin_serve(struct node *n, const char *path, const char *query,
                struct buf *out_headers, struct buf *out_body)
{
    char policy[PAGE_POLICY_BYTES] = "default-src 'none'";
    const char *type;
    int status = admin_get(n, path, query, out_body, &type);

    if (strcmp(type, PAGE_TYPE) == 0) {
        page_policy(policy);
    }
    buf_printf(out_headers, "Content-Type: %s\r\nContent-Security-Policy: %s\r\n", type,
               policy);
    return status;
}
