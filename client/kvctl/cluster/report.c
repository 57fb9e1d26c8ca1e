/* client/kvctl/cluster/report.c - merges the diagnostics of several nodes into one
 * report.
 *
 * The first node may be partitioned from a peer, or the peer may be slow. kvctl queries
 * such peers directly, because a broken link would otherwise look like a node that is
 * down. */
#include "client/kvctl/cluster/report.h"

#include <uv.h>

#include "client/kvctl/core/call.h"
#include "common/io/monotonic.h"
#include "rpc/map.h"

enum {
    ASK_ALL_NODES = 3, /* No further node is queried after so many ctl_node_ms(). */
};

/* Accepts a report from any node of the cluster, since the address may be that of a
 * load balancer. */
static bool report_decode(const struct kv_result *r, uint64_t cluster,
                          struct arena *arena, struct diag_report *out)
{
    if (r == NULL || r->error != 0) {
        return false;
    }
    if (diag_decode(kv_bytes(r->value.data, r->value.len), arena, out) != 0) {
        return false;
    }
    return out->asked != 0 && out->cluster == cluster;
}

/* A node that the user named is certainly of the intended cluster. One at an advertised
 * address may belong to the original of a copied cluster. */
static bool is_better_source(const struct node_view *a, const struct node_view *b)
{
    if (a->epoch != b->epoch) {
        return a->epoch > b->epoch;
    }
    if (a->is_endpoint != b->is_endpoint) {
        return a->is_endpoint;
    }
    if (a->is_minority != b->is_minority) {
        return b->is_minority;
    }
    return a->silent_count < b->silent_count;
}

/* Returns the untried running node with the newest map, or NULL. */
static const struct node_view *next_to_ask(const struct status *s, uint64_t *io_tried)
{
    size_t count = KV_MIN(s->map->nodes_count, (size_t)KV_NODES_MAX), best = count;

    for (size_t i = 0; i < count; i++) {
        const struct node_view *v = &s->views[i];

        if (v->is_up && (*io_tried >> i & 1) == 0 &&
            (best == count || is_better_source(v, &s->views[best]))) {
            best = i;
        }
    }
    if (best == count) {
        return NULL;
    }
    *io_tried |= UINT64_C(1) << best;
    return &s->views[best];
}

static void report_of_map(struct ctl *ctl, const struct status *s,
                          struct diag_report *out)
{
    size_t count = KV_MIN(s->map->nodes_count, (size_t)KV_NODES_MAX);

    *out = (struct diag_report){.cluster = s->map->id, .epoch = s->map->epoch};
    out->nodes = arena_zalloc(&ctl->arena, (count + 1) * sizeof *out->nodes);
    for (size_t i = 0; out->nodes != NULL && i < count; i++) {
        out->nodes[out->nodes_count++] = (struct diag_node){
            .id = s->map->nodes[i].id,
            .host = s->map->nodes[i].host,
            .zone = s->map->nodes[i].zone,
            .answer = s->views[i].is_up ? DIAG_UNSUPPORTED : DIAG_NONE,
        };
    }
}

bool report_node_add(struct diag_report *report, struct report_span collected,
                     const struct report_reply *reply, struct arena *arena,
                     struct diag_node *n)
{
    const struct report_span asked = reply->span;
    const struct diag_node *own;
    struct diag_report one;
    uint64_t elapsed_ms;

    if (!report_decode(reply->result, report->cluster, arena, &one)) {
        return true;
    }
    own = diag_node_find(&one, n->id);
    if (one.asked != n->id || own == NULL) {
        return false;
    }
    n->answer = own->answer;
    n->diag = own->diag;
    /* Each of the two clocks was read at an unknown moment of its request. Assuming the
     * middle is wrong by at most half of the request's duration, and each duration may
     * have been rounded down by 1 ms. */
    elapsed_ms =
        (asked.began_ms - collected.began_ms + asked.ended_ms - collected.ended_ms) / 2;
    n->clock_ms = (int64_t)(one.wall_at_ms - report->wall_at_ms - elapsed_ms);
    n->trip_ms = (asked.ended_ms - asked.began_ms + 1) +
                 (collected.ended_ms - collected.began_ms + 1);
    return true;
}

/* Requests the cluster's report from a node, or only its own diagnostics if `is_alone`.
 * The caller frees the result. */
static struct report_reply node_ask(const struct node_view *v, bool is_alone)
{
    struct report_reply reply = {.span.began_ms = monotonic_ms()};

    reply.result = view_diagnostics(v, is_alone);
    reply.span.ended_ms = monotonic_ms();
    return reply;
}

/* Queries directly a running node that has not answered the node that built the
 * report. */
static void missing_ask(const struct node_view *v, struct diag_report *report,
                        struct report_span collected, uint64_t until_ms,
                        struct diag_node *n)
{
    bool is_done = false;

    /* Behind a load balancer another node may respond, so the request is repeated. */
    for (uint32_t attempts = 0;
         !is_done && attempts < report->nodes_count && monotonic_ms() < until_ms;
         attempts++) {
        struct report_reply reply = node_ask(v, true);

        is_done = report_node_add(report, collected, &reply, &v->ctl->arena, n);
        kv_result_free(reply.result);
    }
}

/* Returns as report_collect(). */
static const struct kv_result *members_ask(struct ctl *ctl, const struct status *s,
                                           struct diag_report *out)
{
    uint64_t until_ms = monotonic_ms() + (uint64_t)ASK_ALL_NODES * ctl_node_ms(ctl);
    struct report_reply reply = {0};
    bool has_report = false;
    uint64_t tried = 0;

    while (!has_report && monotonic_ms() < until_ms) {
        const struct node_view *v = next_to_ask(s, &tried);

        if (v == NULL) {
            break;
        }
        kv_result_free(reply.result);
        reply = node_ask(v, false);
        has_report = report_decode(reply.result, v->cluster, &ctl->arena, out);
    }
    if (!has_report) {
        report_of_map(ctl, s, out);
        return reply.result;
    }
    kv_result_free(reply.result);
    for (uint32_t i = 0; i < out->nodes_count; i++) {
        struct diag_node *n = &out->nodes[i];
        const struct node_view *v = view_node(s, (uint32_t)n->id);

        /* A node that has not returned its status would only cost another timeout. */
        if (n->answer == DIAG_NONE && v != NULL && v->is_up) {
            missing_ask(v, out, reply.span, until_ms, n);
        }
    }
    return NULL;
}

/* Without a cluster, no node collects the diagnostics of the others. */
static void report_of_unformed(struct ctl *ctl, const struct status *s,
                               struct diag_report *out)
{
    report_of_map(ctl, s, out);
    for (uint32_t i = 0; i < out->nodes_count; i++) {
        const struct node_view *v = &s->views[i];
        const struct diag_node *own =
            v->is_up ? diag_node_find(v->report, v->id) : NULL;

        if (own != NULL) {
            out->nodes[i] = *own;
            out->wall_at_ms = v->report->wall_at_ms;
        }
        out->nodes[i].diag.waiting = v->waiting;
        out->nodes[i].is_port_closed = !v->is_up && report_is_port_closed(v->error);
        if (v->is_up) {
            out->asked = v->id;
        }
    }
}

/* Adds the reason of a node that is outside the cluster. */
static void waiting_add(struct ctl *ctl, struct waiting_node w, struct diag_report *r)
{
    struct diag_node *n = diag_node_find(r, w.id);

    if (n == NULL) {
        struct diag_node *nodes =
            arena_alloc(&ctl->arena, (r->nodes_count + 1) * sizeof *nodes);

        if (nodes == NULL || r->nodes == NULL) {
            return;
        }
        r->nodes = memcpy(nodes, r->nodes, r->nodes_count * sizeof *nodes);
        n = diag_node_insert(r, w.id);
        n->state = MAP_JOINING;
    }
    if (n->answer == DIAG_NONE) {
        n->diag.waiting = w.reason;
    }
}

const struct kv_result *report_collect(struct ctl *ctl, const struct status *s,
                                       struct diag_report *out)
{
    const struct kv_result *failure;

    if (s->is_unformed) {
        report_of_unformed(ctl, s, out);
        return NULL;
    }
    failure = members_ask(ctl, s, out);
    for (size_t i = 0; i < s->map->nodes_count; i++) {
        const struct node_view *v = &s->views[i];
        struct diag_node *n = diag_node_find(out, v->node->id);

        /* Behind a load balancer, the advertised addresses mean nothing here. */
        if (n != NULL && !v->is_up && !s->is_indirect) {
            n->is_port_closed = report_is_port_closed(v->error);
        }
        if (s->views[i].is_empty) {
            waiting_add(ctl, (struct waiting_node){s->views[i].id, s->views[i].waiting},
                        out);
        }
    }
    for (size_t i = 0; i < s->waiting_count; i++) {
        waiting_add(ctl, s->waiting[i], out);
    }
    return failure;
}

bool report_is_port_closed(const char *error)
{
    return error != NULL && strstr(error, uv_strerror(UV_ECONNREFUSED)) != NULL;
}
