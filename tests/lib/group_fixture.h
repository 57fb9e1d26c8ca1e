/* tests/lib/group_fixture.h - replicas of one Raft group with a fake clock, disk and
 * network.
 *
 * Runs server/group/ without the rest of the node: group_fixture_node.c replaces the
 * functions that a group calls. Disk jobs and messages wait until the test runs or
 * delivers them. Functions fail the current cmocka test on any unexpected error.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_GROUP_FIXTURE_H
#define KV_TESTS_LIB_GROUP_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/util/buf.h"
#include "raft/record.h"
#include "rpc/slot.h"
#include "server/apply/command.h"
#include "server/env.h"
#include "server/group/group.h"
#include "server/node.h"
#include "server/request/reply.h"
#include "server/warm.h"
#include "tests/lib/mem_store.h"

enum {
    FAKE_NODES_MAX = 5,
    FAKE_GROUP = 1,
    FAKE_TICKETS_MAX = 4096,
    FAKE_JOBS_MAX = 256,
    FAKE_NODE_REQUESTS_MAX = 1 << 16,
};

/* A decoded reply. */
struct fake_reply {
    bool done;
    int error; /* 0 or KV_E* */
    char text[256];
    bool found, deleted, swapped, more, has_value;
    char value[64];
    size_t value_len;
    int64_t number;
    uint64_t rev;
    uint32_t items, w, replicas, ttl_ms;
    char first_key[64], last_key[64];
    struct rpc_at at;
};

/* A Raft message in flight, with copies of its records. */
struct fake_msg {
    struct fake_msg *next;
    struct raft_msg msg;
    struct raft_entry *entries;
    uint8_t *records;
    uint8_t *chunk;
};

struct fake_world;

struct fake_node {
    struct env env; /* Must be the first member. */
    struct fake_world *world;
    struct node *node; /* NULL while the node is down. */
    struct group *group;
    struct mem_store *mem;
    struct disk_job *jobs[DISK_LANES_COUNT][FAKE_JOBS_MAX]; /* Oldest first. */
    uint32_t jobs_count[DISK_LANES_COUNT];
    int64_t wall_off_ms; /* Error of the wall clock. */
    bool halted;
    int halt_code;
    struct buf out;
    struct request_list rerouted; /* Returned to the router. */
    uint32_t changed;             /* node_group_changed() calls */
    raft_index fetch_index;       /* Of the last peers_fetch_entry(). */
    uint64_t fetch_hash;
    uint32_t maps_applied; /* cluster_map_applied() calls */
};

struct fake_world {
    uint32_t nodes_count;
    struct fake_node nodes[FAKE_NODES_MAX + 1]; /* By id. */
    uint64_t now_ms;
    uint64_t random;
    struct fake_msg *head, *tail; /* Messages in flight. */
    uint32_t dropped_from;        /* Partitioned node, or 0. */
    struct group_options options;
    group_id group_id;
    struct fake_reply replies[FAKE_TICKETS_MAX]; /* By ticket, starting at 1. */
    uint64_t tickets;
    struct rpc_decoder decoder;
    bool reads_held;    /* Pauses the read lane. */
    bool is_traced;     /* See group_fixture_trace.h. */
    bool quiet_replies; /* Replies are not decoded. */
};

extern const struct env_ops fake_ops;
extern const struct node_hooks fake_hooks;

/* ---- nodes ---- */

/* Creates a world with stopped nodes. Adjust w->options before fake_world_start(). */
struct fake_world *fake_world_new(uint32_t nodes_count);

void fake_world_start(struct fake_world *w);
void fake_world_free(struct fake_world *w);

/* Sets *state to a world of three nodes with an elected leader. */
int fake_cluster_setup(void **state);

int fake_cluster_teardown(void **state);

/* Kills the node. Its pending disk jobs never take effect. */
void fake_crash(struct fake_node *f);

void fake_restart(struct fake_world *w, uint32_t id);

/* Frees a node whose group is already closed. */
void fake_node_free(struct fake_node *f);

/* Returns the only connected leader, or NULL if there is none or more than one. */
struct fake_node *fake_leader(struct fake_world *w);

/* Advances time until there is a leader, and returns it. */
struct fake_node *fake_elect(struct fake_world *w);

struct fake_node *follower_of(struct fake_world *w, const struct fake_node *leader);
uint32_t id_of(const struct fake_node *f);
uint64_t fake_wall_ms(struct env *e);

/* Advances 300 ms, then asserts that all running nodes have the same state. */
void assert_converged(struct fake_world *w);

/* Crashes node `id` and commits `writes` writes without it. */
void fall_behind(struct fake_world *w, uint32_t id, int writes);

/* Calls fall_behind(), restarts the node and gives it time to catch up. */
void catch_up(struct fake_world *w, uint32_t id, int writes);

/* ---- events ---- */

/* Begins an event loop iteration: updates the node's cached time. */
void fake_turn_begin(struct fake_node *f);

/* Ends the iteration: flushes the group until it has nothing left to do. */
void fake_turn_end(struct fake_node *f);

/* Runs the oldest job of a lane (a disk thread's queue). Returns false if it is
 * empty. */
bool fake_run_job(struct fake_node *f, enum disk_lane lane);

bool fake_run_jobs(struct fake_node *f);

/* Delivers the oldest message. Returns false if there is none. */
bool fake_deliver(struct fake_world *w);

/* Runs jobs and delivers messages until none remain. Time does not advance. */
void fake_settle(struct fake_world *w);

/* Advances time in steps of 5 ms and settles after each step. */
void fake_pass_ms(struct fake_world *w, uint64_t ms);

/* Discards all messages in flight. */
void drop_network(struct fake_world *w);

void fake_msg_free(struct fake_msg *m);

/* Delivers an AppendEntries with the `count` entries that follow index `prev`. */
void send_entries(struct fake_node *leader, struct fake_node *to, raft_index prev,
                  uint32_t count, raft_index commit);

/* Delivers a snapshot of the leader's last checkpoint in one chunk. */
void send_snapshot(struct fake_node *leader, struct fake_node *to,
                   raft_index *out_last);

/* ---- requests ---- */

/* Returns a request in phase REQ_READING. req->conn is its ticket, the number by which
 * fake_reply_of() finds the reply. */
struct request *fake_request(struct fake_node *f, enum rpc_method method,
                             const char *key, const char *value);

/* Gives a request of RPC_REDIS_WRITE its command, in RESP, and returns the request. */
struct request *fake_redis_write(struct request *req, const char *command);

struct fake_reply *fake_reply_of(struct fake_world *w, uint64_t ticket);

/* Submits the request, ends the iteration and returns the ticket. */
uint64_t fake_submit(struct fake_node *f, struct request *req);

uint64_t fake_put(struct fake_node *f, const char *key, const char *value);
uint64_t fake_get(struct fake_node *f, const char *key);

/* Writes the key, settles and asserts success. */
void fake_put_ok(struct fake_node *f, const char *key, const char *value);

/* Reads the key, settles and asserts the value (NULL: the key does not exist). */
void fake_get_is(struct fake_node *f, const char *key, const char *value);

/* Plays the router for requests that `from` has returned. They are resubmitted if `to`
 * is the same node, and freed otherwise. */
void resubmit(struct fake_node *from, struct fake_node *to);

#define GROUP_TEST(name) \
    cmocka_unit_test_setup_teardown(name, fake_cluster_setup, fake_cluster_teardown)

#define GROUP_TESTS_MAIN(name, ...)                                  \
    int main(int argc, char **argv)                                  \
    {                                                                \
        const struct CMUnitTest tests[] = {__VA_ARGS__};             \
                                                                     \
        if (argc > 1) {                                              \
            cmocka_set_test_filter(argv[1]);                         \
        }                                                            \
        return cmocka_run_group_tests_name(name, tests, NULL, NULL); \
    }

#endif
