/* server/handlers.h - how the server handles each method of rpc/tables.h.
 *
 * X(method, flags, submit, validate, read, command)
 *   flags     enum handler_flag, without its prefix
 *   submit    void f(node, req)
 *             Runs on the node that received the request, once that is decoded and
 *             authorized. It completes the request or passes it on, usually to
 *             router_submit(), which brings it to the leader of its group.
 *   validate  enum request_verdict f(group, req), or NULL
 *             Runs at the leader before the request is queued.
 *   read      int f(group, req, reply), or NULL if no group serves it as a read
 *             Fills in `reply`, which is empty apart from its `at`, and returns 0 or
 *             the error of reading the state. group_read_answer() surrounds it with
 *             what the method's claims require, and completes the request. A handler
 *             that has completed or kept the request returns GROUP_READ_TAKEN.
 *   command   void f(group, req, command), or NULL if it has no log command of its own
 *             Fills in the command of a write. The slot, the key and the prefixes are
 *             already set.
 *
 * Each layer expands only its own columns, so no lower layer calls a higher one:
 * server/node_request.c has `submit`, and server/group/group_handlers.c the last three.
 * A method without a row fails to compile.
 *
 * Threads:  any. */
#ifndef KV_SERVER_HANDLERS_H
#define KV_SERVER_HANDLERS_H

#include "rpc/msg.h"

enum handler_flag {
    /* A short request of this method has priority (server/request/priority.h). */
    HANDLER_URGENT = 1,
    /* Urgent at any size, because queued requests may be waiting for it. At most one is
     * in flight in the cluster. */
    HANDLER_UNBLOCKS = 2,
    /* Of RPC_KIND_GROUP, but may be addressed to a data group instead of meta. */
    HANDLER_ANY_GROUP = 8,
    /* Its parameter `group` says which group executes it. */
    HANDLER_NAMES_GROUP = 32,
    /* A node that is waiting to bootstrap or join a cluster answers it too. */
    HANDLER_EARLY = 64,
    /* It sets the read defaults of its connection (struct read_defaults). */
    HANDLER_SETS_DEFAULTS = 128,
    /* The permission check adds option `by`, so it is encoded again for forwarding. */
    HANDLER_ADDS_BY = 256,
    /* Its parameter and its result are in the Redis protocol. Only the Redis front end
     * and other nodes may send it. */
    HANDLER_RESP = 512,
};

/* clang-format off */
#define METHOD_HANDLERS(X)                                                             \
    /* Keys */                                                                         \
    X(RPC_KV_GET, 0, request_get, NULL, group_read_get, NULL)                          \
    X(RPC_KV_PUT, 0, request_key, NULL, NULL, group_command_put)                       \
    X(RPC_KV_DEL, 0, request_key, NULL, NULL, group_command_del)                       \
    X(RPC_KV_CAS, 0, request_key, NULL, NULL, group_command_cas)                       \
    X(RPC_KV_INCR, 0, request_key, NULL, NULL, group_command_incr)                     \
    X(RPC_KV_GETSET, 0, request_key, NULL, NULL, group_command_getset)                 \
    X(RPC_KV_TOUCH, 0, request_key,                                                    \
      group_ttl_touch_request, NULL, group_command_touch)                              \
    X(RPC_KV_ADD, 0, request_txn, NULL, NULL, group_command_txn)                       \
    X(RPC_KV_TXN, 0, request_txn,                                                      \
      group_txn_request, group_txn_serve, group_command_txn)                           \
    /* Ranges and watches */                                                           \
    X(RPC_KV_RANGE, 0, request_range, NULL, group_read_range, NULL)                    \
    X(RPC_KV_COUNT, 0, request_count, NULL, group_read_count, NULL)                    \
    X(RPC_KV_DELRANGE, 0, request_delrange, NULL, NULL, group_command_delrange)        \
    X(RPC_KV_WATCH, 0, request_watch, NULL, NULL, NULL)                                \
    X(RPC_KV_HISTORY, NAMES_GROUP, history_read_submit, NULL, NULL, NULL)              \
    X(RPC_KV_UNWATCH, URGENT, watch_end_submit, NULL, NULL, NULL)                      \
    /* Locks, semaphores and elections */                                              \
    X(RPC_LOCK_ACQUIRE, 0, waiting_lock_submit,                                        \
      group_lock_request, group_lock_repeat_serve, group_lock_command)                 \
    X(RPC_SEM_ACQUIRE, 0, waiting_lock_submit,                                         \
      group_lock_request, group_lock_repeat_serve, group_lock_command)                 \
    X(RPC_ELECTION_CAMPAIGN, 0, waiting_lock_submit,                                   \
      group_lock_request, group_lock_repeat_serve, group_lock_command)                 \
    X(RPC_LOCK_KEEPALIVE, URGENT, waiting_lock_submit, NULL, group_lock_serve, NULL)   \
    X(RPC_SEM_KEEPALIVE, URGENT, waiting_lock_submit, NULL, group_lock_serve, NULL)    \
    X(RPC_ELECTION_KEEPALIVE, URGENT, waiting_lock_submit,                             \
      NULL, group_lock_serve, NULL)                                                    \
    X(RPC_LOCK_RELEASE, URGENT, waiting_lock_submit,                                   \
      group_lock_request, NULL, group_lock_command)                                    \
    X(RPC_SEM_RELEASE, URGENT, waiting_lock_submit,                                    \
      group_lock_request, NULL, group_lock_command)                                    \
    X(RPC_ELECTION_RESIGN, URGENT, waiting_lock_submit,                                \
      group_lock_request, NULL, group_lock_command)                                    \
    X(RPC_LOCK_INFO, 0, waiting_lock_submit, NULL, group_lock_serve, NULL)             \
    X(RPC_SEM_INFO, 0, waiting_lock_submit, NULL, group_lock_serve, NULL)              \
    X(RPC_ELECTION_LEADER, 0, waiting_lock_submit,                                     \
      NULL, group_lock_serve, NULL)                                                    \
    X(RPC_LOCK_REVOKE, URGENT, lock_revoke_submit, NULL, NULL, NULL)                   \
    X(RPC_LOCK_LIST, 0, request_range, NULL, group_lock_list_serve, NULL)              \
    X(RPC_CLUSTER_WAITS, 0, waiting_list_submit, NULL, NULL, NULL)                     \
    X(RPC_LOCK_WAITS, ANY_GROUP, router_submit, NULL, group_waits_serve, NULL)         \
    /* Bloom filters and Redis commands */                                             \
    X(RPC_BF_RESERVE, 0, request_batch, NULL, NULL, NULL)                              \
    X(RPC_BF_ADD, 0, request_batch, NULL, NULL, NULL)                                  \
    X(RPC_BF_MADD, 0, request_batch, NULL, NULL, NULL)                                 \
    X(RPC_BF_LOAD, 0, request_batch, NULL, NULL, NULL)                                 \
    X(RPC_REDIS_WRITE, RESP, request_batch, NULL, NULL, NULL)                          \
    X(RPC_BF_EXISTS, 0, request_batch, NULL, group_eval_serve, NULL)                   \
    X(RPC_BF_MEXISTS, 0, request_batch, NULL, group_eval_serve, NULL)                  \
    X(RPC_BF_INFO, 0, request_batch, NULL, group_eval_serve, NULL)                     \
    X(RPC_BF_DUMP, 0, request_batch, NULL, group_eval_serve, NULL)                     \
    X(RPC_REDIS_READ, RESP, request_batch, NULL, group_eval_serve, NULL)               \
    /* Answered by the node itself */                                                  \
    X(RPC_HELLO, URGENT | EARLY | SETS_DEFAULTS, node_hello, NULL, NULL, NULL)         \
    X(RPC_SESSION_OPEN, URGENT, node_session, NULL, NULL, NULL)                        \
    X(RPC_SESSION_KEEPALIVE, URGENT, node_session, NULL, NULL, NULL)                   \
    X(RPC_SESSION_CLOSE, URGENT, node_session, NULL, NULL, NULL)                       \
    X(RPC_CLUSTER_STATUS, URGENT | EARLY, node_cluster_status, NULL, NULL, NULL)       \
    X(RPC_CLUSTER_MAP, URGENT, node_cluster_map, NULL, NULL, NULL)                     \
    X(RPC_CLUSTER_MOVES, URGENT, node_cluster_moves, NULL, NULL, NULL)                 \
    X(RPC_CLUSTER_FACTS, URGENT | EARLY, diag_collect_request, NULL, NULL, NULL)       \
    X(RPC_CLUSTER_DOOR, URGENT, auth_answer, NULL, NULL, NULL)                         \
    X(RPC_USER_LIST, URGENT, auth_answer, NULL, NULL, NULL)                            \
    /* Cluster changes */                                                              \
    X(RPC_CLUSTER_SET_W, URGENT | NAMES_GROUP, router_submit,                          \
      group_set_w_request, NULL, NULL)                                                 \
    X(RPC_CLUSTER_UPGRADE, URGENT, router_submit,                                      \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_REPLACE, URGENT, router_submit,                                      \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_REPLACE_WITH, URGENT, router_submit,                                 \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_ADD, URGENT, router_submit,                                          \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_REMOVE, URGENT, router_submit,                                       \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_DRAIN, URGENT, router_submit,                                        \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_UNDRAIN, URGENT, router_submit,                                      \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_SET_REPLICAS, URGENT, router_submit,                                 \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_SET_HEAL, URGENT, router_submit,                                     \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_CANCEL, URGENT, router_submit,                                       \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_NOTE, URGENT, router_submit,                                         \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_CLOSE, URGENT, router_submit,                                        \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_OPEN, URGENT, router_submit,                                         \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_SET_GROUPS, URGENT, router_submit,                                   \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_CLUSTER_CANCEL_GROUPS, URGENT, router_submit,                                \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_MOVE_REPORT, URGENT, router_submit,                                          \
      group_meta_request, NULL, group_command_map)                                     \
    X(RPC_MOVE_STEP, UNBLOCKS | ANY_GROUP, router_submit,                              \
      NULL, NULL, NULL)                                                                \
    /* Users, the audit log and backups */                                             \
    X(RPC_USER_SET, URGENT | ADDS_BY, router_submit,                                   \
      group_user_request, NULL, group_user_command)                                    \
    X(RPC_USER_FETCH, URGENT, router_submit, NULL, group_users_serve, NULL)            \
    X(RPC_AUDIT_SEAL, URGENT, router_submit,                                           \
      group_seal_request, NULL, group_seal_command)                                    \
    X(RPC_AUDIT_SEALS, URGENT, router_submit, NULL, group_seals_serve, NULL)           \
    X(RPC_CLUSTER_POINT, URGENT, node_cluster_point, NULL, NULL, NULL)                 \
    X(RPC_CLUSTER_CHECK_ROWS, URGENT, backup_check_submit, NULL, NULL, NULL)           \
    X(RPC_CLUSTER_MOMENT, URGENT, backup_barrier_submit, NULL, NULL, NULL)             \
    X(RPC_MOMENT_HOLD, URGENT | ANY_GROUP, router_submit,                              \
      NULL, group_barrier_serve, NULL)                                                 \
    /* Parts of transactions. Others may wait for the keys that an end unlocks. */     \
    X(RPC_TXN_PREPARE, 0, router_submit,                                               \
      group_txn_request, NULL, group_txn_command)                                      \
    X(RPC_TXN_DECIDE, 0, router_submit, group_txn_request, NULL, group_txn_command)    \
    X(RPC_TXN_END, URGENT, router_submit,                                              \
      group_txn_request, NULL, group_txn_command)                                      \
    X(RPC_TXN_ASK, URGENT, router_submit, group_txn_request, group_txn_serve, NULL)    \
    X(RPC_TXN_READ, 0, router_submit, group_txn_request, group_txn_serve, NULL)
/* clang-format on */

/* The enum handler_flag values of each method; 0 for RPC_UNKNOWN. */
extern const uint16_t handler_flags[RPC_METHODS_COUNT];

static inline bool handler_is(enum rpc_method method, enum handler_flag flag)
{
    return (handler_flags[method] & flag) != 0;
}

#endif
