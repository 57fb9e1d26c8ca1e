/* tests/lib/node_pause_fixture.c - the operations of struct env_ops for pauses. */
#include "tests/lib/node_pause_fixture.h"

static uint32_t backlog_count;
static uint64_t marked_last;

static void conns_mark(struct env *e)
{
    marked_last = ((struct net_node *)(void *)e)->net->conn_id + backlog_count;
}

static bool conn_is_marked(struct env *e, uint64_t conn)
{
    (void)e;
    return conn <= marked_last;
}

static bool conn_is_drained(struct env *e, uint64_t conn)
{
    const struct net_node *n = (struct net_node *)(void *)e;

    for (uint32_t i = 0; i < n->net->heap_count; i++) {
        const struct net_event *ev = &n->net->heap[i];

        if (ev->id == conn && ev->node == n->id && ev->len > 0) {
            return false;
        }
    }
    return true;
}

static struct net *net_pausing(uint32_t nodes)
{
    static struct env_ops ops;
    struct net *net = net_new(
        &(struct net_options){.nodes = nodes, .groups = GROUPS, .replicas = nodes});

    ops = *net->nodes[1].env.ops;
    ops.conns_mark = conns_mark;
    ops.conn_is_marked = conn_is_marked;
    ops.conn_is_drained = conn_is_drained;
    for (uint32_t id = 1; id <= nodes; id++) {
        net->nodes[id].env.ops = &ops;
    }
    net->conn_id = UINT32_MAX; /* No link has the id of a connection. */
    net_start_ready(net);
    net_run_ms(net, 500);
    return net;
}

int setup_pausing(void **state)
{
    *state = net_pausing(NODES);
    return 0;
}

int setup_pausing_alone(void **state)
{
    *state = net_pausing(1);
    return 0;
}

void pause_all(struct net *net, uint32_t backlog)
{
    backlog_count = backlog;
    net->now_us += (uint64_t)(PAUSE_GAP_MS + 1) * 1000;
}
