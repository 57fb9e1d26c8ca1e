/* server/admin/admin.c - texts for operators and their tools. */
#include "server/admin/admin.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "common/util/buf.h"
#include "rpc/admin/credentials.h"
#include "rpc/msg.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/moves.h"
#include "server/reshard/reshard_status.h"
#include "server/admin/diagnostics_collect.h"
#include "server/admin/metrics.h"
#include "server/admin/overview.h"
#include "server/admin/page.h"
#include "server/admin/readiness.h"
#include "server/auth/auth.h"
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
    REPORT_FRESH_MS = 2000, /* An older one is not shown: the next is waited for. */
    HEALTH_BLOCK_BYTES = 16 * 1024,
};

/* ---- readiness ---- */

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

static void check_print(const struct readiness_check *c, struct buf *out)
{
    switch (c->result) {
    case READINESS_PASSED:
        buf_printf(out, "[+]%s ok%s%s\n", c->name, c->detail[0] != '\0' ? ", " : "",
                   c->detail);
        break;
    case READINESS_TOLERATED:
    case READINESS_FAILED:
        buf_printf(out, "[-]%s failed: %s\n", c->name, c->detail);
        break;
    case READINESS_SKIPPED:
        break;
    }
}

/* These faults are the cluster's, so they are no reason to send clients elsewhere. */
static void cluster_warnings_print(struct node *n, struct buf *out)
{
    struct reshard_status reshard;
    struct move move;
    group_id group = 0;

    auth_warnings_print(n, out);
    while (moves_next(n, &group, &move)) {
        if (move.state == MOVE_STUCK) {
            buf_printf(out, "[-]move of group %u is stuck: %s\n", move.told.group,
                       move.why);
        }
    }
    if (reshard_status_get(n, &reshard) == 0 && reshard.is_stuck) {
        buf_printf(out, "[-]resharding is stuck: %s\n", reshard.why);
    }
}

static int get_readyz(struct node *n, const char *query, struct buf *out)
{
    struct readiness readiness;
    bool is_ready = readiness_get(n, &readiness);
    bool is_verbose = query != NULL && strstr(query, "verbose") != NULL;
    bool is_brief = query != NULL && strcmp(query, "brief") == 0;

    if (is_verbose || (!is_ready && !is_brief)) {
        for (size_t i = 0; i < READINESS_CHECKS_COUNT; i++) {
            check_print(&readiness.checks[i], out);
        }
    }
    if (is_verbose) {
        cluster_warnings_print(n, out);
    }
    if (!is_ready) {
        buf_printf(out, "readyz check failed\n");
        return HTTP_UNAVAILABLE;
    }
    buf_printf(out, "%s\n", is_verbose ? "readyz check passed" : "ok");
    return HTTP_OK;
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
