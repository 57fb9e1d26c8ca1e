/* server/admin/reach_log.c - logs which peers are down or unreachable. */
#include "server/admin/reach_log.h"

#include "server/admin/diagnostics.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

enum {
    ARENA_BLOCK_BYTES = 4096,
    SETTLE_MS = 3000, /* Time for an indirect link to come up. */
};

static const char *silence_cause(const struct node *n, uint32_t id,
                                 enum reach_state state)
{
    const char *trouble = peers_trouble(n, id);

    if (state == REACH_DOWN) {
        return "its port refuses connections";
    }
    return trouble[0] != '\0' ? trouble : "it is stopped, or the network is cut";
}

static void changes_log(struct reach_log *log, struct node *n,
                        const struct diag_report *r)
{
    bool is_settled = true;
    struct reach reach;

    reach_find(r, &reach);
    for (uint32_t i = 0; i < reach.count; i++) {
        uint32_t id = (uint32_t)r->nodes[i].id;
        enum reach_state state = reach.nodes[i].state;

        if (state < REACH_UNREACHABLE || r->nodes[i].state == MAP_JOINING) {
            state = REACH_UP; /* A new link has its own line, also an indirect one. */
        } else if (peers_silent_ms(n, id) < SETTLE_MS) {
            is_settled = false;
            continue;
        }
        if (state != REACH_UP && (state > log->states[i] || id != log->ids[i])) {
            node_log(n, LOG_WARN,
                     "peer=%u node=%u is=%s why=\"%s\" next=\"kvctl check\"", id,
                     n->config.id, reach_word(state), silence_cause(n, id, state));
        }
        /* A firewall that limits its refusals would make the two states alternate. */
        if (state == REACH_UP || state > log->states[i] || id != log->ids[i]) {
            log->ids[i] = id;
            log->states[i] = state;
        }
    }
    if (!is_settled || reach.is_minority == log->is_minority) {
        return;
    }
    log->is_minority = reach.is_minority;
    if (reach.is_minority) {
        node_log(n, LOG_WARN,
                 "node=%u minority=yes why=\"this node is cut off, or the others are "
                 "stopped\" next=\"check the network, then run kvctl status\"",
                 n->config.id);
    } else {
        node_log(n, LOG_INFO, "node=%u minority=no", n->config.id);
    }
}

void reach_log_update(struct reach_log *log, struct node *n)
{
    struct diag_report report;
    struct arena arena;

    if (!n->map_known || n->phase != NODE_RUNNING || serving_forbids(n, SERVING_RAFT)) {
        return;
    }
    arena_init(&arena, ARENA_BLOCK_BYTES, 0);
    if (diag_links_report(n, &arena, &report) == 0) {
        changes_log(log, n, &report);
    }
    arena_close(&arena);
}
