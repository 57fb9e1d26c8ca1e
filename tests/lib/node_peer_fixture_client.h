/* tests/lib/node_peer_fixture_client.h - scripted clients and group leaders.
 *
 * Requests and replies are written as text: [a list], {key value}, numbers, nil, true,
 * false, '' for the empty string, and words. @7 stands for a key of group 7, and % for
 * a prefix with a hash tag. Include node_peer_fixture.h too: that line links the
 * fixture.
 */
#ifndef KV_TESTS_LIB_NODE_PEER_FIXTURE_CLIENT_H
#define KV_TESTS_LIB_NODE_PEER_FIXTURE_CLIENT_H

#include <stdlib.h>

#include "rpc/pack.h"
#include "server/apply/txn_message.h"
#include "server/request/conn.h"
#include "server/request/router.h"
#include "tests/lib/node_peer_fixture.h"

enum {
    CLIENTS = 8,
    FORWARDS = 256,
};

struct clients {
    uint32_t msgid;
    uint64_t unread[CLIENTS]; /* Bytes, by connection. */
    int send_error;
    bool is_quiet; /* Do not trace replies. */
    uint64_t bytes_out;
    struct buf reply; /* The whole response that a leader sends next. */
    /* The id of the last forwarded subrequest, by group; at 0, of a whole request. */
    uint64_t last[FAR + 1];
    uint64_t links[FORWARDS]; /* By forward id. */
};

extern struct clients clients;

/* ---- setup ---- */

int clients_setup(void **state);
int clients_teardown(void **state);
#define CLIENT_TEST(name) \
    cmocka_unit_test_setup_teardown(name, clients_setup, clients_teardown)

/* Starts the node with both links and connection 1. The node leads FAR and knows no
 * other leader. */
void start_serving(void);
/* Also makes node 1 the leader of all other groups. */
void start_led(void);
/* Like start_led(), but the node has no replica of any data group. */
void start_led_remotely(void);
/* Starts a cluster member that has connection 1 but no map. */
void start_without_map(void);
/* Like advance(), with a frame from each peer every second to keep the links up. */
void advance_linked(uint64_t ms);

/* ---- clients ---- */

/* Returns a key of the group, valid until the next call. */
const char *key_of(uint32_t group);
/* Encodes a request such as "kv.get [a]" with the next msgid. */
void request_pack(struct buf *b, const char *text);
/* Delivers a request without ending the event loop iteration. */
void ask_on(uint64_t conn, const char *text);
/* Delivers a request on connection 1 and calls run_loop(). */
void ask(const char *text);
/* Node 3 forwards a request. `part_of` is the group of a subrequest, or 0. */
void receive_forward(group_id part_of, uint32_t left_ms, const char *text);

/* ---- leaders ---- */

/* The position that node 1 reports for a group. Revisions differ between groups. */
struct rpc_at at_of(group_id group);
/* Delivers clients.reply as the reply to this forward. */
void leader_replies(uint64_t forward);
/* Replies to clients.last[part_of] with an error. */
void leader_fails(group_id part_of, int code, const char *text);
/* Traces the router's counters. */
void trace_router(void);

#endif
