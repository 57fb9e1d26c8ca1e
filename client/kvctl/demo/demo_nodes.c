/* client/kvctl/demo/demo_nodes.c - injects faults into the demo's nodes and polls
 * them. */
#include "client/kvctl/demo/demo_nodes.h"

#include "client/kvctl/core/out.h"

enum {
    SILENT_MS = 2000,
    LOG_BYTES_MAX = 4 * 1024 * 1024,
};

/* ---- opening and closing ---- */

int demo_nodes_open(struct demo_nodes *all, struct local *local,
                    const struct demo_load *clock)
{
    struct ctl *ctl = local->ctl;

    all->local = local;
    all->clock = clock;
    all->count = local->options.nodes;
    for (uint32_t id = 1; id <= all->count; id++) {
        int rc;

        all->nodes[id] = (struct demo_node){.all = all, .id = id};
        rc = demo_client(
            ctl, ctl_text(ctl, LOCAL_HOST ":%u", local_port(local, id, LOCAL_CLIENT)),
            KV_ROUTE_ENDPOINTS, &all->nodes[id].client);
        if (rc != 0) {
            return ctl_fail(CTL_DATA, "%s", kv_strerror(rc));
        }
    }
    return CTL_OK;
}

void demo_nodes_close(struct demo_nodes *all)
{
    for (uint32_t id = 1; id <= all->count; id++) {
        kv_free(all->nodes[id].client);
    }
}

/* ---- faults ---- */

static int cut_set(struct demo_nodes *all, uint32_t id, bool is_cut)
{
    if (is_cut) {
        all->cut |= 1u << id;
    } else {
        all->cut &= ~(1u << id);
    }
    return local_partition(all->local, all->cut);
}

int demo_nodes_break(struct demo_nodes *all, uint32_t id, enum demo_state fault)
{
    struct demo_node *n = &all->nodes[id];

    if (!local_runs(all->local, id) || n->fault == fault) {
        return 0;
    }
    if (fault == DEMO_KILLED) {
        local_kill(all->local, id);
    }
    local_pause(all->local, id, fault == DEMO_PAUSED);
    n->fault = fault;
    n->fault_at = demo_load_now(all->clock);
    n->leads = 0;
    return cut_set(all, id, fault == DEMO_CUT);
}

int demo_nodes_repair(struct demo_nodes *all, uint32_t id)
{
    struct demo_node *n = &all->nodes[id];
    bool runs = local_runs(all->local, id);
    int rc = cut_set(all, id, false);

    local_pause(all->local, id, false);
    if (!runs || n->fault != DEMO_SERVES) {
        n->heard_at = demo_load_now(all->clock);
    }
    n->has_answered = n->has_answered && runs;
    n->fault = DEMO_SERVES;
    if (runs || rc != 0) {
        return rc;
    }
    return local_start(all->local, id);
}

void demo_nodes_hold(struct demo_nodes *all, bool on)
{
    for (uint32_t id = 1; id <= all->count; id++) {
        local_pause(all->local, id, on || all->nodes[id].fault == DEMO_PAUSED);
    }
}

/* ---- status ---- */

static void on_status(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct demo_node *n = ctx;

    (void)client;
    n->is_asked = false;
    if (r->error != 0) {
        return;
    }
    n->has_answered = true;
    n->heard_at = demo_load_now(n->all->clock);
    n->leads = 0;
    for (size_t i = 0; i < r->cluster->groups_count; i++) {
        if (r->cluster->groups[i].id != 0 && r->cluster->groups[i].leader == n->id) {
            n->leads++;
        }
    }
}

void demo_nodes_ask(struct demo_nodes *all)
{
    for (uint32_t id = 1; id <= all->count; id++) {
        struct demo_node *n = &all->nodes[id];

        if (n->heard_at == 0) {
            n->heard_at = demo_load_now(all->clock);
        }
        if (local_runs(all->local, id) && n->fault == DEMO_SERVES && !n->is_asked) {
            n->is_asked = kv_start(n->client, kv_status(), on_status, n) == 0;
        }
        local_log_trim(all->local, id, LOG_BYTES_MAX);
    }
}

void demo_nodes_view(const struct demo_nodes *all, struct demo_view *out)
{
    uint64_t now = demo_load_now(all->clock);

    for (uint32_t id = 1; id <= all->count; id++) {
        const struct demo_node *n = &all->nodes[id];
        struct demo_node_view *v = &out->nodes[id];

        *v = (struct demo_node_view){
            .state = n->fault,
            .since_ms = now - (n->fault != DEMO_SERVES ? n->fault_at : n->heard_at),
            .leads = n->leads,
            .ended = all->local->nodes[id].ended,
            .client_port = local_port(all->local, id, LOCAL_CLIENT),
            .http_port = local_port(all->local, id, LOCAL_HTTP),
        };
        if (n->fault != DEMO_KILLED && all->local->nodes[id].pid == 0) {
            v->state = DEMO_ENDED;
        } else if (n->fault == DEMO_SERVES && !n->has_answered) {
            v->state = DEMO_STARTS;
        } else if (n->fault == DEMO_SERVES && v->since_ms > SILENT_MS) {
            v->state = DEMO_SILENT;
        }
    }
}
