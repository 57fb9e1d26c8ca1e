/* tests/lib/node_peer_fixture.h - one real node whose peers and clock the test scripts.
 *
 * The node has id 2 of 1 to 3: it dials node 1, and node 3 dials it. Its dials, frames,
 * disk writes, log lines and counters go to the trace (node_trace.h). Events that a
 * timer causes are prefixed with the time. Outgoing links are numbered from 101,
 * incoming links from 1.
 *
 * In the default map, group 1 is on all three nodes, group 2 on nodes 1 and 3, and
 * group FAR only on this node.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_NODE_PEER_FIXTURE_H
#define KV_TESTS_LIB_NODE_PEER_FIXTURE_H

#include "rpc/feature_level.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/cluster_map.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "tests/lib/mem_store.h"
#include "tests/lib/node_trace.h"

#define KIND(kind) (1u << PEER_##kind)
#define FLAG(name) PEERS_FLAG_##name

enum {
    SELF = 2,
    CLUSTER = 0xc1,
    EPOCH = 20,
    FAR = 70,
    JOBS_MAX = 64,
    LINKS_MAX = 1024,
    FIXED_RANDOM = 1000003,
    USUAL = FLAG(FORMED) | FLAG(OWN_ID) | FLAG(STORED),
};

struct peer_fixture {
    struct env env;
    struct env_ops ops;
    struct node_config config;
    struct mem_store *store;
    struct map map;  /* Sent by receive_map(), stored by store_identity(). */
    struct map told; /* The last map that the node sent. */
    struct rpc_decoder decoder;
    struct arena arena;
    struct buf body; /* Of the next frame to the node. */
    uint64_t now_ms, zero_ms, links, dials;
    bool is_waiting, is_disk_held, has_run;
    bool is_reading; /* Inside node_link_data(). */
    uint32_t shown;  /* KIND() mask of the frames to trace. */
    int send_error;  /* Returned by link_send(). */
    int store_error; /* Result of writing a note or the identity. */
    uint64_t queued; /* Bytes that each link reports as queued. */
    struct disk_job *jobs[JOBS_MAX];
    uint32_t jobs_count;
    struct peer_head heads[LINKS_MAX]; /* Of the HELLO on each link. */
    struct peers_stats seen;           /* The fixture's own counts. */
    bool has_lost;                     /* The node counted frames that were not sent. */
    /* Traces the details of a forwarded request. May be NULL. */
    void (*on_forward)(const struct peer_frame *f, const struct peer_forward *forward);
};

extern struct peer_fixture fx;
extern struct node *self;

/* ---- setup ---- */

/* Prepares fx.config, fx.map and an empty store. Does not start the node. */
int peer_setup(void **state);
int peer_teardown(void **state);
#define PEER_TEST(name) cmocka_unit_test_setup_teardown(name, peer_setup, peer_teardown)

struct map_node *map_add_node(uint32_t id);
void store_note(const char *name, struct kv_bytes value);
/* Stores the identity of a cluster member, and fx.map if `has_map`. */
void store_identity(bool has_map);
/* Starts or restarts the node on the store. Returns the result of node_new(). */
int start_node(void);
void stop_node(void);
/* Starts the node as a cluster member. */
void start_formed(void);
/* Also brings up link 101 to node 1 and link 1 to node 3. */
void start_linked(void);

/* ---- time ---- */

/* Ends the event loop iteration, runs disk jobs and checks the link counters. */
void run_loop(void);
/* Advances the clock, ticking the node exactly at its deadlines. */
void advance(uint64_t ms);
/* Clears the trace. Its timestamps count from now. */
void trace_restart(void);
/* Traces the time if a timer caused the current event. */
void trace_when(void);
/* Traces by how much a counter has grown, if at all. */
void trace_count(const char *name, uint64_t *io_seen, uint64_t now);

/* ---- peers ---- */

/* The sender of a HELLO. Zero fields take the values of a regular cluster member. */
struct peer_desc {
    uint32_t from, to;
    uint16_t flags;
    uint64_t cluster, start, disk, epoch;
    uint8_t level_min, level_max;
    const char *host;
    bool to_nobody, no_map;
};

/* Opens an incoming link, or completes the node's last dial. Return the link. */
uint64_t accept_link(void);
uint64_t complete_dial(void);
void close_link(uint64_t link, bool refused);

/* These two deliver input without ending the event loop iteration. A frame takes its
 * body from fx.body and its sender from the link's HELLO. */
void link_input(uint64_t link, const uint8_t *data, size_t len);
void frame_input(uint64_t link, enum peer_kind kind, uint16_t flags);
/* Appends a frame to `b` and resets fx.body. */
void frame_put(struct buf *b, struct peer_head head);

/* These deliver a frame and call run_loop(). */
void receive_frame(uint64_t link, enum peer_kind kind, uint16_t flags);
void receive_map(uint64_t link);
void receive_state(uint64_t link, group_id group, uint32_t leader, raft_term term);
void receive_hello(uint64_t link, struct peer_desc w);
#define hello(link, ...) receive_hello(link, (struct peer_desc){__VA_ARGS__})

#endif
