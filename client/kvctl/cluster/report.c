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
static bool report_take(const struct node_view *v, const struct kv_result *r,
                        struct diag_report *out)
{
    if (r == NULL || r->error != 0) {
        return false;
    }
    if (diag_decode(kv_bytes(r->value.data, r->value.len), &v->ctl->arena, out) != 0) {
        return false;
    }
    return out->asked != 0 && out->cluster == v->cluster;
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

/* The local times, in ms, between which a queried node read its clock. */
struct interval {
    uint64_t began, ended;
};

/* Queries one node for its own diagnostics. Returns false if a different node
 * responded. */
static bool node_ask(const struct node_view *v, struct diag_report *report,
                     struct interval first, struct diag_node *n)
{
    struct interval now = {.began = monotonic_ms()};
    const struct kv_result *r = view_diagnostics(v, true);
    const struct diag_node *own = NULL;
    struct diag_report one;
    bool has_report;

    now.ended = monotonic_ms();
    has_report = report_take(v, r, &one);
    if (has_report && one.asked == n->id) {
        own = diag_node_find(&one, n->id);
    }
    if (own != NULL) {
        uint64_t between = (now.began + now.ended - first.began - first.ended) / 2;

        n->answer = own->answer;
        n->diag = own->diag;
        n->clock_ms = (int64_t)(one.wall_at_ms - report->wall_at_ms - between);
        n->trip_ms = now.ended - now.began + first.ended - first.began + 2;
    }
    kv_result_free(r);
    return own != NULL || !has_report;
}

static const struct kv_result *members_ask(struct ctl *ctl, const struct status *s,
                                           struct diag_report *out)
{
    const uint64_t until = monotonic_ms() + (uint64_t)ASK_ALL_NODES * ctl_node_ms(ctl);
    const struct kv_result *failure = NULL;
    struct interval first = {0};
    bool has_report = false;
    uint64_t tried = 0;

    while (!has_report && monotonic_ms() < until) {
        const struct node_view *v = next_to_ask(s, &tried);

        if (v == NULL) {
            break;
        }
        kv_result_free(failure);
        first.began = monotonic_ms();
        failure = view_diagnostics(v, false);
        first.ended = monotonic_ms();
        has_report = report_take(v, failure, out);
    }
    if (!has_report) {
        report_of_map(ctl, s, out);
        return failure;
    }
    kv_result_free(failure);
    /* kvctl asks each running node that did not answer the first one. Behind a load
     * balancer another node may respond, so the request is repeated. */
    for (uint32_t i = 0; i < out->nodes_count && monotonic_ms() < until; i++) {
        const struct node_view *v = view_node(s, (uint32_t)out->nodes[i].id);
        bool is_done = out->nodes[i].answer != DIAG_NONE || v == NULL || !v->is_up;

        for (uint32_t k = 0; !is_done && k < out->nodes_count && monotonic_ms() < until;
             k++) {
            is_done = node_ask(v, out, first, &out->nodes[i]);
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
