/* tests/lib/uv_fixture_node.h - a stub node behind the real server/uv/.
 *
 * The stub defines the events of server/env.h, so the real node is not linked. It
 * echoes client data, counts peer data and records all events in `stub`.
 */
#ifndef KV_TESTS_LIB_UV_FIXTURE_NODE_H
#define KV_TESTS_LIB_UV_FIXTURE_NODE_H

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/util/buf.h"
#include "server/env.h"
#include "server/node.h"
#include "server/uv/uv_env.h"

struct stub {
    struct env *env;
    bool accepts;  /* Result of node_conn_open(). */
    bool echoes;   /* Send back what clients send. */
    uint64_t told; /* Events in this loop iteration. */
    uint64_t turns;
    uint64_t empty_turns; /* Iterations without an event. */
    uint64_t ticks;
    uint64_t deadline_ms;
    uint64_t conns_open, conns_closed, links_open, links_closed, links_denied;
    uint64_t last_conn, last_link, last_link_in;
    bool last_refused;
    struct env_from from; /* Of the last conn or link. */
    uint64_t bytes;       /* From clients. */
    uint64_t link_bytes;  /* From links. */
    bool is_input_short;  /* The result of node_input_is_short(). */
    uint64_t data_events; /* node_conn_data() calls. */
    uint64_t jobs_done;
    struct disk_job *last_job;
    int send_rc;       /* Of the last conn_send(). */
    bool stopped;      /* node_stop() was called. */
    bool stop_at_once; /* Result of node_stopped() after that. */
    /* Called from node_turn_end(), where the real node proposes and sends. */
    void (*at_turn_end)(struct stub *s);
    /* Called with what a client sends. */
    void (*at_data)(struct stub *s, uint64_t conn);
};

extern struct stub stub;

/* The libuv environment under test. */
struct edge {
    struct uv_env e;
    struct log_sink log;
    uint16_t client_port, peer_port, http_port;
};

/* Listens on three free ports of 127.0.0.1. A `log_fd` of -1 discards the log. */
void edge_open(struct edge *self, uint32_t max_connections, uint32_t slow_ms,
               int log_fd);

#endif
