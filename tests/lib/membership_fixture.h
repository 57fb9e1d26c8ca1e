/* tests/lib/membership_fixture.h - runs the decisions of server/cluster/ in a mock
 * cluster.
 *
 * Groups, peers and the disk are stubs. A test sets their state, and each call to them
 * adds a line to a trace. The node under test is node 2. A replica id is the node id
 * plus 10. A set of nodes is written as a string of digits, such as "134".
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_MEMBERSHIP_FIXTURE_H
#define KV_TESTS_LIB_MEMBERSHIP_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "raft/raft.h"
#include "rpc/feature_level.h"
#include "server/apply/command.h"
#include "server/cluster/balance.h"
#include "server/cluster/change.h"
#include "server/cluster/handover.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/heal.h"
#include "server/cluster/leader_cache.h"
#include "server/cluster/moves.h"
#include "server/cluster/node_lifecycle.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/replica_gc.h"
#include "server/recovery/rescue.h"
#include "server/cluster/status_broadcast.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "server/request/reply.h"

enum {
    SELF = 2,
    EPOCH = 20,
    FAR = 70, /* A group id beyond the first word of a bit set. */
    FIXTURE_GROUPS = 200,
    FIXTURE_NODES = 100,
    BEGIN_MS = 100000,
};

/* Replaces the group of server/group/. */
struct group {
    group_id id;
    bool leads, is_unwanted, is_busy, is_hidden;
    struct raft_config config;
    raft_index config_index;
    struct raft_status status;
    struct state_meta meta;
    uint64_t map_epoch;
};

struct fake_peer {
    uint64_t up_since_ms, silent_ms, blank, secret;
    bool is_port_closed;
    struct peer_hello hello;
};

struct membership_fixture {
    struct node node;
    struct peers links;
    struct group *open[KV_GROUPS_MAX];
    struct group groups[FIXTURE_GROUPS];
    uint32_t leaders[FIXTURE_GROUPS];
    struct fake_peer peers[FIXTURE_NODES];
    int result; /* Returned by every stub that can fail. */
    bool is_full;
    bool has_narrow_links;
    uint64_t stuck_ms;
    struct disk_job *job;
    struct map proposed;
};

extern struct membership_fixture fixture;
extern struct node *const self;
extern char trace_text[32 * 1024];

/* Starts with four nodes, three replicas per group and no groups. */
int membership_setup(void **state);

int membership_teardown(void **state);

#define MEMBERSHIP_TEST(name) \
    cmocka_unit_test_setup_teardown(name, membership_setup, membership_teardown)

/* ---- the trace ---- */

/* Arguments for %llu and %.*s. */
#define LLU(number) ((unsigned long long)(number))
#define TEXT(bytes) (int)(bytes).len, (bytes).len > 0 ? (const char *)(bytes).data : ""

/* Asserts that the trace equals `text`, then clears it. */
#define expect(text) (assert_string_equal(trace_text, text), trace_clear())

KV_PRINTF(1, 2)
void trace_add(const char *format, ...);
void trace_list(const char *name, const uint32_t *numbers, uint32_t count);
void trace_if_changed(const char *name, uint64_t before, uint64_t now);
void trace_clear(void);

/* Traces how the encoded map differs from the node's map. */
void trace_map(struct kv_bytes encoded);

/* Traces and clears the set of groups marked for flushing. */
void trace_touched(void);

/* ---- cluster state and events ---- */

/* Converts a set of nodes to replica ids and returns their count. */
uint32_t replicas_of(const char *nodes, raft_id *out);

/* Returns the node's entry in the map. */
struct map_node *mapped(uint32_t node);

/* Places the group on these nodes in the map. Add groups in ascending order. */
struct map_group *wants(group_id id, const char *nodes);

/* Gives this node a replica of the group, configured with these voters. */
struct group *holds(group_id id, const char *voters);

/* Like holds(), but this node leads and all peers have caught up. */
struct group *leads(group_id id, const char *voters, const char *learners);

/* Delivers a status broadcast from node `from`. */
void receive_status(uint32_t from, struct peer_status status);

/* Delivers node 1's status broadcast for one group with these voters. */
void receive_group_status(const char *voters, struct peer_status_group g);

void is_down(uint32_t node, uint64_t silent_ms);
/* As is_down(), but the node's port does not refuse connections. */
void is_cut_off(uint32_t node, uint64_t silent_ms);
void is_up(uint32_t node);

/* Makes the cluster consist of nodes 1 to `count`, all of them up. */
void nodes_are(uint32_t count);

/* Advances the clock by `ms`, calls `tick`, then calls trace_touched(). */
void after(uint64_t ms, void (*tick)(struct node *n));

#endif
