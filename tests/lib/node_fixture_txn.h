/* tests/lib/node_fixture_txn.h - cross-group transactions on three nodes.
 *
 * Node 1 leads the group of the keys named A..., node 2 that of B... and node 3 that of
 * C...; the keys a... are in another slot of A's group. Transactions and their replies
 * are written as words, where "*N" is a value of N bytes:
 *
 *   "if A1 = 5 then incr A1 -2 put B1 x else get B1"      "then 3 ok"
 *
 * "put B1 x lease 7" binds B1 to the token 7 of the lock B.
 *
 * A test stops a transaction in a phase by holding the frames that would end the phase.
 * Include node_fixture.h too: that line links the fixture.
 */
#ifndef KV_TESTS_LIB_NODE_FIXTURE_TXN_H
#define KV_TESTS_LIB_NODE_FIXTURE_TXN_H

#include <stdlib.h>

#include "common/base/err.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"

#define OPTION(q, name, to) \
    ((q).options.name = (to), (q).options.has |= RPC_OPT_BIT(RPC_OPT_##name))

struct txn_reply {
    struct rpc_reply reply; /* Of its pointers, only `token` is valid. */
    char words[1024];
    struct rpc_at ats[GROUPS];
    uint64_t revs[KV_TXN_OPS_MAX];
    uint8_t token[KV_TOKEN_BYTES_MAX];
};

extern struct net *the_net;
extern char tags[4][8];       /* The hash tags of A, B, C and a. */
extern struct txn_reply last; /* Set by end(). */

/* ---- setup ---- */

/* Stores A1 = 100, B1 = 50 and C1 = 0. */
int cross_setup(void **state);
/* Repairs all faults and checks that no lock or decision remains. */
int cross_teardown(void **state);
#define CROSS_TEST(name) \
    cmocka_unit_test_setup_teardown(name, cross_setup, cross_teardown)

/* Chooses the hash tags from the cluster's current leaders. */
void tags_find(struct net *net);
/* Returns the real key for a name. It stays valid for the next 511 calls. */
const char *key(const char *name);
group_id group_named(const char *name);
struct group *replica(uint32_t node, const char *name);
struct group_stats stats(uint32_t node, const char *name);
uint64_t now_ms(void);

/* ---- requests ---- */

/* A request on one key, or on the range from `name` to `value`. */
struct rpc_request on(enum rpc_method method, const char *name, const char *value);
/* The result is valid until the next call. */
struct rpc_request txn(const char *text);
/* These add a deadline, an idempotency key, or a fence. */
struct rpc_request within(uint32_t ms, struct rpc_request q);
struct rpc_request once(const char *idem, struct rpc_request q);
struct rpc_request fenced(const char *lock, uint64_t token, struct rpc_request q);

/* These send a request without waiting; begin() opens a connection for it. */
struct net_client *begin(uint32_t node, struct rpc_request q);
struct net_client *begin_on(struct net_client *c, struct rpc_request q);
bool is_answered(struct net *net, void *ctx);
/* Waits for the reply, disconnects, and returns last.words. That is "CLOSED" if the
 * node closed the connection. */
const char *end(struct net_client *c);
const char *run(uint32_t node, struct rpc_request q);
/* Releases the lock if it is held, acquires it again, and returns the token. */
uint64_t lock_take(const char *name);

#define assert_txn(node, text, want) assert_string_equal(run(node, txn(text)), want)
#define assert_get(node, name, want) \
    assert_string_equal(run(node, on(RPC_KV_GET, name, "")), want)
#define assert_ends(c, want) assert_string_equal(end(c), want)
#define assert_waits(c, ms)  assert_false(net_run_until(the_net, is_answered, c, ms))

/* ---- phases ---- */

/* Does the frame forward a request of this method? */
bool is_method(const struct peer_frame *f, const char *name);
/* For net.hold: node 2's votes and read results for node 1; node 1's txn.end. */
bool hold_votes(struct net *net, const struct peer_frame *f);
bool hold_ends(struct net *net, const struct peer_frame *f);
/* For net.hold: what confirms node 1's reads of the groups that node 2 leads. */
bool hold_questions(struct net *net, const struct peer_frame *f);
/* Sends `q` to node 1. Returns once a frame is held and followers have caught up. */
struct net_client *stop_at(bool (*hold)(struct net *, const struct peer_frame *),
                           struct rpc_request q);

/* For net_run_until(): are more than *(uint32_t *)ctx frames held? */
bool has_held(struct net *net, void *ctx);
/* Is every replica free of locks and, unless `ctx` is NULL, of decisions? */
bool all_are_free(struct net *net, void *ctx);
/* Do nodes 1, 2 and 3 lead the groups of A, B and C? */
bool leaders_are_home(struct net *net, void *ctx);

#endif
