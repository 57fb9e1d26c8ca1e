/* server/admin/diagnostics_collect.c - polls all nodes and caches the report. */
#include "server/admin/diagnostics_collect.h"

#include "common/base/duration.h"
#include "common/base/err.h"
#include "rpc/admin/credentials.h"
#include "rpc/feature_level.h"
#include "server/admin/diagnostics.h"
#include "server/peer/peers.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/admission.h"

enum {
    COLLECT_BLOCK_BYTES = 16 * 1024,
    COLLECT_REPORT_BYTES_MAX = KV_RESPONSE_BYTES_MAX - 1024,
};

static const struct {
    uint32_t every_ms, for_ms;
} consumers[DIAG_COLLECT_CONSUMERS] = {
#define CONSUMER_ROW(name, every_ms, for_ms) [name] = {(every_ms), (for_ms)},
    DIAG_COLLECT_CONSUMER_MAP(CONSUMER_ROW)
#undef CONSUMER_ROW
};

/* The query to one other node in the current round. */
struct query {
    uint32_t node;
    uint64_t id; /* Request id; 0 if no reply is awaited. */
    enum diag_answer answer;
    int64_t clock_ms;
    uint64_t trip_ms;
    const struct diag *diag; /* Set if `answer` is DIAG_RECEIVED. */
};

/* Requests wait only while a round is in progress. */
struct diag_collect {
    uint32_t round_ms; /* The timeout of the round. */
    bool in_round;
    uint64_t begin_ms; /* Start of the latest round. */
    uint64_t begin_us;
    uint64_t wake_ms; /* The end of the round, or the earliest request deadline. */
    struct query queries[KV_NODES_MAX];
    uint32_t queries_count;
    uint32_t awaited;
    struct arena replies; /* Holds the decoded replies. */
    struct request_list waiting;

    uint64_t active_until_ms[DIAG_COLLECT_CONSUMERS];
    bool has_newest;
    uint64_t newest_ms;
    struct diag_report newest;
    struct arena newest_arena;
};

/* ---- life cycle ---- */

/* Creates the collector on first use. Returns NULL if out of memory. */
static struct diag_collect *collector_get(struct node *n)
{
    if (n->diag_collect == NULL) {
        n->diag_collect = kv_mem_zalloc(sizeof *n->diag_collect);
        if (n->diag_collect != NULL) {
            arena_init(&n->diag_collect->replies, COLLECT_BLOCK_BYTES,
                       DIAG_ARENA_BYTES);
            arena_init(&n->diag_collect->newest_arena, COLLECT_BLOCK_BYTES,
                       DIAG_ARENA_BYTES);
        }
    }
    return n->diag_collect;
}

void diag_collect_free(struct node *n)
{
    struct diag_collect *g = n->diag_collect;

    if (g == NULL) {
        return;
    }
    while (g->waiting.head != NULL) {
        reply_error(request_list_pop(&g->waiting), KV_ENOLEADER,
                    "the node has stopped");
    }
    arena_close(&g->replies);
    arena_close(&g->newest_arena);
    kv_mem_free(g);
    n->diag_collect = NULL;
}

/* Returns when the next periodic round is due, or UINT64_MAX if no consumer is
 * active. */
static uint64_t next_round_ms(const struct diag_collect *g, uint64_t now_ms)
{
    uint64_t first = UINT64_MAX;

    for (uint32_t i = 0; i < DIAG_COLLECT_CONSUMERS; i++) {
        if (now_ms >= g->active_until_ms[i]) {
            continue;
        }
        if (g->begin_ms == 0) {
            return 0; /* The first round is due at once. */
        }
        first = KV_MIN(first, g->begin_ms + consumers[i].every_ms);
    }
    return first;
}

/* ---- reports ---- */

/* Initializes `out` and encodes into it this node's diagnostics and the replies that
 * `g` has received. `g` may be NULL. */
static void report_make(struct node *n, const struct diag_collect *g, bool with_map,
                        struct buf *out)
{
    struct diag_report report;
    struct arena arena;

    buf_init(out, COLLECT_REPORT_BYTES_MAX);
    arena_init(&arena, COLLECT_BLOCK_BYTES, DIAG_ARENA_BYTES);
    out->error = diag_own_report(n, with_map, &arena, &report);
    for (uint32_t i = 0; out->error == 0 && g != NULL && i < g->queries_count; i++) {
        const struct query *query = &g->queries[i];
        struct diag_node *node = diag_node_find(&report, query->node);

        if (node != NULL) { /* NULL if the node has left the map meanwhile. */
            node->answer = query->answer;
            node->clock_ms = query->clock_ms;
            node->trip_ms = query->trip_ms;
            node->diag = query->diag != NULL ? *query->diag : (struct diag){0};
        }
    }
    if (out->error == 0) {
        diag_encode(out, &report);
    }
    arena_close(&arena);
}

static void report_send(struct request *req, const struct buf *report)
{
    struct rpc_at at = {.node = req->node->config.id, .level = RPC_LINEARIZABLE};
    struct buf b;

    if (report->error != 0 || !reply_has_room(req)) {
        reply_error(req, KV_EBUSY,
                    "out of memory for the diagnostics report; try again");
        return;
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_get(&b, 0, &at, &(struct rpc_item){.value = buf_bytes(report)});
    reply_encoded(req, &b);
    buf_close(&b);
}

/* Initializes `out` and encodes the report into it without the names of users. */
static void report_redact(const struct buf *report, struct buf *out)
{
    struct diag_report decoded;
    struct arena arena;

    buf_init(out, COLLECT_REPORT_BYTES_MAX);
    arena_init(&arena, COLLECT_BLOCK_BYTES, DIAG_ARENA_BYTES);
    out->error = report->error;
    if (out->error == 0) {
        out->error = diag_decode(buf_bytes(report), &arena, &decoded);
    }
    if (out->error == 0) {
        out->error = credentials_redact(&decoded, &arena);
    }
    if (out->error == 0) {
        diag_encode(out, &decoded);
    }
    arena_close(&arena);
}

/* permissions_check() attaches option `by` if the client may not list users. */
static bool is_restricted(const struct request *req)
{
    return req->rpc.options.by.len > 0;
}

static void report_send_one(struct request *req, const struct buf *report)
{
    struct buf redacted;

    if (!is_restricted(req)) {
        report_send(req, report);
        return;
    }
    report_redact(report, &redacted);
    report_send(req, &redacted);
    buf_close(&redacted);
}

static void report_send_all(struct request_list *l, const struct buf *report)
{
    bool has_redacted = false;
    struct buf redacted;

    while (l->head != NULL) {
        struct request *req = request_list_pop(l);

        if (is_restricted(req) && !has_redacted) {
            report_redact(report, &redacted);
            has_redacted = true;
        }
        report_send(req, is_restricted(req) ? &redacted : report);
    }
    if (has_redacted) {
        buf_close(&redacted);
    }
}

/* ---- rounds ---- */

/* May free n->diag_collect. */
static void round_end(struct node *n)
{
    struct diag_collect *g = n->diag_collect;
    struct buf report;

    report_make(n, g, true, &report);
    g->in_round = false;
    g->queries_count = 0;
    arena_close(&g->replies);
    report_send_all(&g->waiting, &report);
    if (next_round_ms(g, n->now_ms) == UINT64_MAX) {
        diag_collect_free(n);
    } else if (report.error == 0) {
        arena_reset(&g->newest_arena);
        g->has_newest =
            diag_decode(buf_bytes(&report), &g->newest_arena, &g->newest) == 0;
        g->newest_ms = n->now_ms;
    }
    buf_close(&report);
}

static void round_begin(struct node *n)
{
    struct diag_collect *g = n->diag_collect;
    struct rpc_request q;
    struct buf b;

    rpc_request_init(&q, RPC_CLUSTER_FACTS, 0);
    buf_init(&b, 256);
    rpc_request_encode(&b, &q);
    g->in_round = true;
    g->round_ms = DIAG_COLLECT_ROUND_MS + 2 * n->timing.trip_ms;
    g->begin_ms = n->now_ms;
    g->begin_us = node_clock_us(n);
    g->wake_ms = n->now_ms + g->round_ms;
    g->awaited = 0;
    for (uint32_t i = 0; b.error == 0 && i < n->map.nodes_count; i++) {
        struct query query = {.node = n->map.nodes[i].id};

        if (query.node == n->config.id || !peers_is_up(n, query.node)) {
            continue;
        }
        query.id = router_ask(n, query.node, buf_bytes(&b), g->round_ms, true);
        if (query.id != 0) {
            g->awaited++;
        }
        g->queries[g->queries_count++] = query;
    }
    buf_close(&b);
}

static void query_complete(struct node *n, struct query *query, struct kv_bytes tail)
{
    struct diag_collect *g = n->diag_collect;
    uint64_t wall_ms = n->env->ops->wall_ms(n->env);
    const struct diag_node *node;
    struct diag_report report;
    struct rpc_reply reply;

    if (rpc_reply_decode_tail(&n->decoder, tail, RPC_CLUSTER_FACTS, &reply) != 0) {
        return;
    }
    if (reply.error != 0 || diag_decode(reply.value, &g->replies, &report) != 0) {
        return;
    }
    node = diag_node_find(&report, query->node);
    if (node != NULL && node->answer == DIAG_RECEIVED) {
        query->answer = DIAG_RECEIVED;
        query->diag = &node->diag;
        query->trip_ms = (node_clock_us(n) - g->begin_us + US_PER_MS - 1) / US_PER_MS;
        query->clock_ms =
            (int64_t)(node->diag.wall_at_ms - wall_ms + query->trip_ms / 2);
    }
}

bool diag_collect_on_reply(struct node *n, uint32_t node, uint64_t id,
                           struct kv_bytes tail)
{
    struct diag_collect *g = n->diag_collect;

    for (uint32_t i = 0; g != NULL && id != 0 && i < g->queries_count; i++) {
        if (g->queries[i].node == node && g->queries[i].id == id) {
            g->queries[i].id = 0;
            query_complete(n, &g->queries[i], tail);
            if (--g->awaited == 0) {
                round_end(n);
            }
            return true;
        }
    }
    return false;
}

/* ---- consumers ---- */

void diag_collect_request(struct node *n, struct request *req)
{
    struct diag_collect *g;
    struct buf report;

    if (req->origin == REQ_FROM_PEER || !req->rpc.options.forward) {
        report_make(n, NULL, req->origin != REQ_FROM_PEER, &report);
        report_send_one(req, &report);
        buf_close(&report);
        return;
    }
    g = collector_get(n);
    if (g == NULL || g->waiting.count >= DIAG_COLLECT_WAITING_MAX) {
        admission_reply(req, DIAG_COLLECT_WAITING_MAX,
                        "too many requests are waiting for diagnostics; try again");
        return;
    }
    if (!g->in_round) {
        round_begin(n);
    }
    /* If the deadline is shorter than a round, send a partial report early enough for
     * the client to receive it. */
    req->deadline_ms -= (req->deadline_ms - n->now_ms) / 4;
    g->wake_ms = KV_MIN(g->wake_ms, req->deadline_ms);
    request_move(req, REQ_WAITING);
    request_list_push(&g->waiting, req);
    if (g->awaited == 0) {
        round_end(n);
    }
}

const struct diag_report *diag_collect_newest(struct node *n,
                                              enum diag_collect_consumer who,
                                              uint64_t *out_age_ms)
{
    uint64_t now_ms = KV_MAX(n->now_ms, n->env->ops->now_ms(n->env));
    struct diag_collect *g = collector_get(n);

    *out_age_ms = 0;
    if (g == NULL) {
        return NULL;
    }
    g->active_until_ms[who] = now_ms + consumers[who].for_ms;
    if (!g->has_newest) {
        return NULL;
    }
    *out_age_ms = now_ms - g->newest_ms;
    return &g->newest;
}

/* ---- timers ---- */

/* Sends a partial report to the requests whose deadline has been reached. */
static void waiting_expire(struct node *n)
{
    struct diag_collect *g = n->diag_collect;
    struct request_list late;
    struct buf report;

    g->wake_ms = g->begin_ms + g->round_ms;
    late = request_list_expire(&g->waiting, n->now_ms, &g->wake_ms);
    report_make(n, g, true, &report);
    report_send_all(&late, &report);
    buf_close(&report);
}

void diag_collect_tick(struct node *n)
{
    struct diag_collect *g = n->diag_collect;

    if (g == NULL || n->now_ms < diag_collect_deadline_ms(n)) {
        return;
    }
    if (!g->in_round && next_round_ms(g, n->now_ms) == UINT64_MAX) {
        diag_collect_free(n);
        return;
    }
    if (!g->in_round) {
        round_begin(n);
    }
    if (g->awaited == 0 || n->now_ms >= g->begin_ms + g->round_ms) {
        round_end(n);
    } else if (n->now_ms >= g->wake_ms) {
        waiting_expire(n);
    }
}

uint64_t diag_collect_deadline_ms(const struct node *n)
{
    const struct diag_collect *g = n->diag_collect;
    uint64_t due_ms;

    if (g == NULL) {
        return UINT64_MAX;
    }
    if (g->in_round) {
        return g->wake_ms;
    }
    due_ms = next_round_ms(g, n->now_ms);
    if (due_ms == UINT64_MAX) {
        return n->now_ms; /* No consumer is active, so the next tick frees `g`. */
    }
    return KV_MAX(due_ms, n->now_ms);
}
