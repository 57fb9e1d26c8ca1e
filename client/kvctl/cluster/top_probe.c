/* client/kvctl/cluster/top_probe.c - queries the nodes that a report lacks. */
#include "client/kvctl/cluster/top_probe.h"

#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"
#include "common/io/monotonic.h"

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
    const struct report_reply reply = {r, {all->began_ms, monotonic_ms()}};
    struct diag_node *n;

    (void)client;
    if (all->pending == 0) {
        return; /* top_probes_close() is freeing the client. */
    }
    all->pending--;
    uv_stop(ctl_loop_uv(all->ctl));
    n = &all->report->nodes[p - all->probes];
    if (r->error != 0) {
        n->is_port_closed = report_is_port_closed(r->text);
        return;
    }
    /* If another node has responded, the next sample repeats the request. */
    (void)report_node_add(all->report, all->collected, &reply, all->arena, n);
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
                      struct diag_report *report, struct report_span collected,
                      struct arena *arena)
{
    struct kv_request request = kv_diagnostics();

    if (report->epoch != all->epoch) {
        top_probes_close(all);
    }
    all->ctl = ctl;
    all->epoch = report->epoch;
    all->report = report;
    all->collected = collected;
    all->began_ms = monotonic_ms();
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
