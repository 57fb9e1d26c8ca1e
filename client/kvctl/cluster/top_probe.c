/* client/kvctl/cluster/top_probe.c - queries the nodes that a report lacks. */
#include "client/kvctl/cluster/top_probe.h"

#include <uv.h>

#include "client/kvctl/cluster/report.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"

/* A paused node delays each screen by this time, so it is short on a fast network: by
 * default half of the interval between two screens. */
static uint32_t probe_ms(const struct ctl *ctl)
{
    return KV_MAX(ctl_node_ms(ctl) / 4, 2 * ctl->reach_ms + 1);
}

static void on_reply(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct top_probe *p = ctx;
    struct top_probes *all = p->all;
    struct diag_node *n;
    struct diag_report one;

    (void)client;
    if (all->pending == 0) {
        return; /* Closed. */
    }
    all->pending--;
    uv_stop(ctl_loop_uv(all->ctl));
    n = &all->report->nodes[p - all->probes];
    if (r->error != 0) {
        n->is_port_closed = report_is_port_closed(r->text);
        return;
    }
    if (diag_decode(kv_bytes(r->value.data, r->value.len), all->arena, &one) != 0) {
        return;
    }
    if (one.cluster == all->report->cluster && one.asked == n->id &&
        diag_node_find(&one, n->id) != NULL) {
        n->answer = DIAG_RECEIVED;
        n->diag = diag_node_find(&one, n->id)->diag;
        n->clock_ms = (int64_t)(one.wall_at_ms - all->report->wall_at_ms);
        /* The report and this reply may each have taken ctl_node_ms(). */
        n->trip_ms = (uint64_t)2 * ctl_node_ms(all->ctl);
    }
}

static struct kv_client *client_new(struct ctl *ctl, const struct diag_node *n)
{
    const struct kv_node node = {.host = n->host,
                                 .client_port = (uint16_t)n->client_port};
    struct kv_options options;
    struct kv_client *client;

    ctl_options(ctl, view_address(ctl, &node), &options);
    options.loop = ctl_loop_uv(ctl);
    options.deadline_ms = options.connect_ms = probe_ms(ctl);
    options.connect_rounds = 1;
    options.routing = KV_ROUTE_ENDPOINTS;
    if (kv_new(&options, &client) != 0) {
        return NULL;
    }
    return client;
}

void top_probes_start(struct top_probes *all, struct ctl *ctl,
                      struct diag_report *report, struct arena *arena)
{
    struct kv_request request = kv_diagnostics();

    if (report->epoch != all->epoch) {
        top_probes_close(all);
    }
    all->ctl = ctl;
    all->epoch = report->epoch;
    all->report = report;
    all->arena = arena;
    request.no_forward = true;
    for (uint32_t i = 0; i < report->nodes_count && i < KV_NODES_MAX; i++) {
        const struct diag_node *n = &report->nodes[i];
        struct top_probe *p = &all->probes[i];

        if (n->answer != DIAG_NONE || n->client_port == 0) {
            continue;
        }
        p->all = all;
        if (p->client == NULL) {
            p->client = client_new(ctl, n);
        }
        if (p->client != NULL && kv_start(p->client, request, on_reply, p) == 0) {
            all->pending++;
        }
    }
}

void top_probes_close(struct top_probes *all)
{
    all->pending = 0;
    for (uint32_t i = 0; i < KV_NODES_MAX; i++) {
        kv_free(all->probes[i].client);
        all->probes[i].client = NULL;
    }
}
