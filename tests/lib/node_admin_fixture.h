/* tests/lib/node_admin_fixture.h - a cluster with keys, and membership changes.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_NODE_ADMIN_FIXTURE_H
#define KV_TESTS_LIB_NODE_ADMIN_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "raft/quorum.h"
#include "server/cluster/reconcile.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 6,
    KEYS = 40,
    SECRET = 0x1f0c9a77,
};

/* Starts the first `bootstrap_nodes` of `nodes` nodes and stores KEYS keys. */
struct net *cluster_new(uint32_t nodes, uint32_t bootstrap_nodes, uint32_t replicas);
/* Starts an empty node with the secret that `kvctl node add` printed. Its configuration
 * names the first `members` nodes. */
void start_joining(struct net *net, uint32_t id, uint64_t secret, uint32_t members);
/* Sends node `to` the HELLO of a second process on a copy of node `id`, at "copy:8". */
void twin_connect(struct net *net, uint32_t id, uint32_t to);

/* ---- requests; each goes to the first running node ---- */

/* `node` also serves as the group, and determines the address and the secret. */
struct rpc_request admin_request(enum rpc_method method, uint32_t node, uint32_t count);
/* These return the reply's error. */
int admin_send(struct net *net, struct rpc_request q, struct net_answer *out);
int admin_call(struct net *net, enum rpc_method method, uint32_t node, uint32_t count,
               struct net_answer *out);
/* The reply has this error, or 0, and its text contains `words`. */
void assert_reply(struct net *net, struct rpc_request q, int error, const char *words);
void assert_refused(struct net *net, enum rpc_method method, uint32_t node,
                    uint32_t count, const char *why);
void assert_done(struct net *net, enum rpc_method method, uint32_t node,
                 uint32_t count);

/* ---- state ---- */

/* For net_run_until(): all running nodes have the same map, no node is joining or
 * leaving, and exactly the replicas in the map are open. */
bool is_settled(struct net *net, void *ctx);
void settle(struct net *net);
/* Has the leader of meta dropped node *(uint32_t *)ctx from its map? */
bool is_forgotten(struct net *net, void *ctx);
/* Every key is readable, using each running node in turn. */
void assert_keys(struct net *net);
/* Every data group has a leader and the configuration that the map requires. */
void assert_followed(struct net *net);
/* Counts the replicas of `node` in the map of node `at`. */
uint32_t replicas_on(const struct net *net, uint32_t at, uint32_t node);

#endif
