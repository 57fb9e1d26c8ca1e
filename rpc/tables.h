/* rpc/tables.h - the declarations of the client protocol: options and methods.
 *
 * Each option and each method has one row here, and rpc/result.c has the results. The
 * rows drive the codecs in rpc/, the JSON API and its OpenAPI document (server/http/),
 * and the tables of docs/protocol.md (`make docs`). rpc/msg.h includes this header.
 *
 * The column `since` is the feature level (rpc/feature_level.h) below which a node
 * refuses a request; see rpc_request_level(). It is 0 if LEVEL_MIN has the feature, or
 * if the handler decides what happens at a lower level.
 *
 * Threads:  any.
 */
#ifndef KV_RPC_TABLES_H
#define KV_RPC_TABLES_H

#include "rpc/feature_level.h"
#include "rpc/limits.h"

/* clang-format off */

/* ---- options ---- */

/* X(name, type, least, most, since, nil, description)
 *   name         the key in the options' map, and the member of struct rpc_options
 *   type         enum option_type (rpc/option.h)
 *   least, most  the bounds of a number, or of the length of bytes or of a list
 *   nil          enum option_nil (rpc/option.h). An option that restricts a write must
 *                refuse nil, which is what an undefined variable becomes
 *   description  Markdown for docs/protocol.md, without quotes or backslashes
 * Options are encoded in this order, so add new ones at the end. */
#define RPC_OPTION_MAP(X)                                                              \
    X(level, CONSISTENCY, 0, 0, 0, ABSENT,                                             \
      "The [consistency level](#consistency-levels) of a read of keys; for `hello`, "  \
      "the default level. Other methods ignore it.")                                   \
    X(r, U32, 1, KV_QUORUM_MAX, 0, ABSENT,                                             \
      "At level `quorum`: the number of replicas that must respond.")                  \
    X(w, U32, 1, KV_QUORUM_MAX, 0, ABSENT,                                             \
      "The number of replicas that must have the write on disk, if above the "         \
      "group's W.")                                                                    \
    X(token, TOKEN, 0, KV_TOKEN_BYTES_MAX, 0, ABSENT,                                  \
      "The client's session token. The result contains the updated token.")            \
    X(max_age_ms, U32, 0, KV_OPTION_MS_MAX, 0, ABSENT,                                 \
      "At the levels `stale` and `session`: the maximum staleness.")                   \
    X(session, U64, 0, UINT64_MAX, 0, ABSENT,                                          \
      "The session id, above 0, for [deduplication](#exactly-once).")                  \
    X(seq, U64, 0, UINT64_MAX, 0, ABSENT,                                              \
      "The write's sequence number in its `session`.")                                 \
    X(ack, U64, 0, UINT64_MAX, 0, ABSENT,                                              \
      "The session's writes with a lower `seq` in this slot have completed; for "      \
      "`kv.delrange`, all lower ones of that method. At most `seq`, which is the "     \
      "default.")                                                                      \
    X(idem, BYTES, 1, KV_IDEM_BYTES_MAX, 0, REFUSED,                                   \
      "An idempotency key of the caller's choice.")                                    \
    X(idem_ttl_ms, U32, 1, KV_IDEM_TTL_MS_MAX, 0, ABSENT,                              \
      "How long the result of a write with `idem` is kept: by default a day, or 5 "    \
      "minutes with `stamp`. Must be the same in every retry.")                        \
    X(stamp, U64, 0, UINT64_MAX, 0, ABSENT,                                            \
      "The cluster time of the first attempt, in ms. Required with `session`, and "    \
      "optional with `idem`. Must be the same in every retry.")                        \
    X(fence, FENCE, 1, KV_LOCK_NAME_BYTES_MAX, 0, REFUSED,                             \
      "A fencing token; see [Locks](#locks). A read with one is linearizable, "        \
      "whatever its `level`.")                                                         \
    X(if_rev, U64, 0, UINT64_MAX, 0, REFUSED,                                          \
      "Writes only if the key has this revision; 0 requires that the key does not "    \
      "exist.")                                                                        \
    X(ttl_ms, U32, 1, KV_TTL_MS_MAX, 0, ABSENT,                                        \
      "The key's TTL. For an acquire, the duration of the lease: 100 ms to 7 days, "   \
      "default 10,000.")                                                               \
    X(wait_ms, U32, 0, KV_OPTION_MS_MAX, 0, ABSENT,                                    \
      "How long an acquire waits in the queue, an `info` method waits for a change "   \
      "(with `after`), or a `kv.get` waits for another client to fill the key (with "  \
      "`fill_ms`). The default, 0, does not wait.")                                    \
    X(deadline_ms, U32, 1, KV_OPTION_MS_MAX, 0, ABSENT,                                \
      "How long the client will wait; default 5,000 plus `wait_ms`. More than "        \
      "60,000 is treated as 60,000, except for [an acquire](#locks) without this "     \
      "option.")                                                                       \
    X(limit, U32, 1, KV_RANGE_ITEMS_MAX, 0, READS,                                     \
      "The maximum number of items; for `kv.delrange`, of keys per group. Default "    \
      "10,000 for `kv.range`, and otherwise 1,000.")                                   \
    X(forward, BOOL, 0, 0, 0, ABSENT,                                                  \
      "If false, the node fails with `NOT_LEADER host:port` instead of forwarding "    \
      "the request.")                                                                  \
    X(owner, BYTES, 1, KV_LOCK_OWNER_BYTES_MAX, 0, ABSENT,                             \
      "Identifies the client of a lock, and is required for an acquire. Must be the "  \
      "same when a request is repeated.")                                              \
    X(value, BYTES, 1, KV_LOCK_VALUE_BYTES_MAX, 0, ABSENT,                             \
      "A label for the holder of a lock, which the `info` methods return.")            \
    X(prefix, PREFIX, 0, KV_KEY_BYTES_MAX, 0, READS,                                   \
      "Restricts a range to the keys with this [prefix](#ranges). `kv.watch` and "     \
      "`kv.history` take only a bool, and then cover all keys that begin with their "  \
      "key.")                                                                          \
    X(prev, BOOL, 0, 0, 0, ABSENT,                                                     \
      "Includes the key's previous value in events.")                                  \
    X(only, EVENT_FILTER, 0, 0, 0, ABSENT,                                             \
      "Filters the events; `del` selects every event that removes a key.")             \
    X(pos, TOKEN, 0, KV_TOKEN_BYTES_MAX, 0, ABSENT,                                    \
      "Resumes a watch after this position.")                                          \
    X(group, U32, 1, KV_GROUPS_MAX - 1, 0, ABSENT,                                     \
      "Watches only the keys of this group.")                                          \
    X(leaders, BOOL, 0, 0, 0, ABSENT,                                                  \
      "Subscribes to leader notifications.")                                           \
    X(ttl, BOOL, 0, 0, 0, ABSENT,                                                      \
      "Appends `ttl_ms` to the items and events of keys that have a TTL.")             \
    X(dry_run, BOOL, 0, 0, 0, REFUSED,                                                 \
      "Reports the effect without changing anything.")                                 \
    X(disk_is_gone, BOOL, 0, 0, 0, ABSENT,                                             \
      "Asserts that no node will ever run on the old disk again, so that no write "    \
      "waits for it.")                                                                 \
    X(reader, BOOL, 0, 0, 0, ABSENT,                                                   \
      "The new node is a learner in every group and never votes.")                     \
    X(others, BYTES, 1, KV_OTHERS_BYTES_MAX, 0, ABSENT,                                \
      "Further nodes to remove at the same time, such as `3,4`.")                      \
    X(restore, U64, 0, UINT64_MAX, 0, ABSENT,                                          \
      "The id with which the cluster was [closed](#cluster-changes).")                 \
    X(fill, U64, 0, UINT64_MAX, 0, READS,                                 \
      "A [fill token](#fill-tokens) that a get renews or releases, or that a put "     \
      "requires.")                                                                     \
    X(fill_ms, U32, 0, KV_OPTION_MS_MAX, 0, ABSENT,                       \
      "Requests a [fill token](#fill-tokens) that is valid for this long.")            \
    X(early_ms, U32, 0, KV_TTL_MS_MAX, 0, ABSENT,                         \
      "With `fill_ms`: a key that expires within this time counts as a cache miss.")   \
    X(under, LOCKS, 0, RPC_UNDER_MAX, 0, REFUSED,                         \
      "For an acquire, the locks that the client keeps until it has this lock, for "   \
      "[deadlock detection](locks.md#deadlock-detection). With `fence`, "              \
      "additional fencing tokens. For a keepalive, [further leases](#locks) to "       \
      "renew.")                                                 \
    X(after, U64, 0, UINT64_MAX, 0, ABSENT,                               \
      "The `last_token` that the client knows. The request waits for it to change. "   \
      "For `kv.history`, the revision after which the page begins.")                   \
    X(hashes, BOOL, 0, 0, 0, ABSENT,                                                   \
      "Includes the hashes of secrets in `user.list`, for a backup.")                  \
    X(user, BYTES, 1, USER_NAME_BYTES_MAX, 0, ABSENT,                                  \
      "The user name for the login.")                                                  \
    X(secret, BYTES, 1, USER_SECRET_BYTES_MAX, 0, ABSENT,                              \
      "The secret for the login.")                                                     \
    X(by, BYTES, 1, USER_BY_BYTES_MAX, 0, ABSENT,                                      \
      "The user on whose behalf a node executes the request (`rpc/user.h`).")          \
    X(trace, TRACE, 0, 0, 0, ABSENT,                                                   \
      "Adds `trace` to the result, and [`quorums`](guarantees.md#quorum-reads) to "    \
      "that of a quorum read.")                                                        \
    X(one_slot, BOOL, 0, 0, 0, ABSENT,                                                 \
      "Fails with `CROSS_SLOT` if the keys are in different slots.")                   \
    X(long_ttl, BOOL, 0, 0, 0, ABSENT,                                     \
      "Does not cap the returned `ttl_ms` at 4,294,967,295 (49 days).")                \
    X(long_ttl_ms, U64, 1, KV_LONG_TTL_MS_MAX, 0, ABSENT,                  \
      "A TTL of any length; overrides `ttl_ms`.")                                      \
    X(layout, U64, 0, UINT64_MAX, 0, ABSENT,                                           \
      "The `layout` of the cluster map that the client used; 0 if the map has no "     \
      "`sharding`.")                                                                   \
    X(limit_bytes, U32, 1, KV_RANGE_BYTES_MAX, 0, ABSENT,                      \
      "The size of keys and values at which a page ends. Default 2 MiB. The item "     \
      "that reaches the size is returned whole.")                                      \
    X(keep_ttl, BOOL, 0, 0, 0, ABSENT,                                         \
      "Whether the key keeps its TTL or lease, as it does by default without "         \
      "`ttl_ms`. If true, `ttl_ms` applies only to a key that has neither.")           \
    X(attempt, U64, 0, UINT64_MAX, 0, ABSENT,                             \
      "The client's clock in microseconds, above 0. It protects a lock against "       \
      "[late requests](locks.md#late-requests).")                                      \
    X(waiter, U64, 0, UINT64_MAX, 0, ABSENT,                                           \
      "Identifies a lock wait, so that a node can cancel it when its client "          \
      "disconnects.")                                                                  \
    X(partial, BOOL, 0, 0, 0, ABSENT,                                     \
      "Lets a count return after a part of its range; see [Ranges](#ranges).")         \
    X(step_keys, U32, 1, KV_RANGE_ITEMS_MAX, 0, ABSENT,                   \
      "The maximum number of keys in one step of a group's count.")                    \
    X(lease, LEASE, 1, KV_LOCK_NAME_BYTES_MAX, 0, REFUSED,                \
      "Binds the key to a held lock; see [leased keys](locks.md#leased-keys).")        \
    X(leased, BOOL, 0, 0, 0, ABSENT,                                      \
      "As `ttl`, and appends `true` after the `ttl_ms` of a leased key.")             \
    X(snapshot, BOOL, 0, 0, 0, ABSENT,                                    \
      "Reads the whole range [at one point in time]"                                   \
      "(transactions.md#snapshot-ranges).")                                            \
    X(consistent, BOOL, 0, 0, 0, ABSENT,                                  \
      "Makes a watch send [marks](watches.md#consistent-watches): positions at "       \
      "which its keys have a state that existed.")                                     \
    X(mark_now, BOOL, 0, 0, 0, ABSENT,                                    \
      "With `consistent`: sends a first mark that is later than the request, even "    \
      "if nothing changes.")                                                           \
    X(mark_ms, U32, 0, KV_OPTION_MS_MAX, 0, ABSENT,                       \
      "With `consistent`: the minimum time between marks.")                            \
    X(value_bytes, U32, 1, KV_VALUE_BYTES_MAX, 0, ABSENT,                 \
      "A group's page ends at a larger value, with its key and the revision 0.")      \
    X(coalesce, BOOL, 0, 0, 0, ABSENT,                                    \
      "Lets a watch [omit a change](watches.md#coalescing) if the same notification "  \
      "has a later change of that key.")                                               \
    X(skip, U32, 0, UINT32_MAX, 0, ABSENT,                                \
      "How many selected changes of the revision after `after` the client has.")     \
    X(fail_fast, BOOL, 0, 0, 0, ABSENT,                                                \
      "A node that is [cut off](#cut-off-nodes) from the quorum fails with "           \
      "`NO_LEADER` at once, instead of waiting for a leader.")                         \
    X(ack_all, BOOL, 0, 0, 0, ABSENT,                                          \
      "`ack` covers the session's writes that have this option, in [all slots]"        \
      "(#exactly-once). Must be the same in every retry.")                             \
    X(since, U64, 0, UINT64_MAX, 0, ABSENT,                                            \
      "A group's reply names the lowest key that may have changed after this "         \
      "revision.")

#define RPC_OPT_BIT(option) (UINT64_C(1) << (option))
#define RPC_OPT(name)       RPC_OPT_BIT(RPC_OPT_##name)

/* Options that only nodes send. The JSON API does not offer them. */
#define RPC_OPTIONS_INTERNAL                                                           \
    (RPC_OPT(by) | RPC_OPT(waiter) | RPC_OPT(step_keys) | RPC_OPT(value_bytes) |       \
     RPC_OPT(skip) | RPC_OPT(since))

/* The sets of options that methods take. */
#define RPC_TAKES_ANY  (RPC_OPT(deadline_ms) | RPC_OPT(forward) | RPC_OPT(fail_fast))
#define RPC_TAKES_NODE (RPC_TAKES_ANY | RPC_OPT(level))
#define RPC_TAKES_FENCES (RPC_OPT(fence) | RPC_OPT(under))
#define RPC_TAKES_READ                                                                 \
    (RPC_TAKES_NODE | RPC_OPT(r) | RPC_OPT(token) | RPC_OPT(max_age_ms) |              \
     RPC_TAKES_FENCES | RPC_OPT(wait_ms) | RPC_OPT(trace) | RPC_OPT(restore))
#define RPC_TAKES_GET                                                                  \
    (RPC_TAKES_READ | RPC_OPT(fill) | RPC_OPT(fill_ms) | RPC_OPT(early_ms) |           \
     RPC_OPT(long_ttl))
#define RPC_TAKES_SPAN  (RPC_TAKES_READ | RPC_OPT(prefix))
#define RPC_TAKES_COUNT                                                                \
    (RPC_TAKES_SPAN | RPC_OPT(partial) | RPC_OPT(step_keys) | RPC_OPT(since))
#define RPC_TAKES_RANGE                                                                \
    (RPC_TAKES_SPAN | RPC_OPT(limit) | RPC_OPT(limit_bytes) | RPC_OPT(ttl) |           \
     RPC_OPT(long_ttl) | RPC_OPT(leased) | RPC_OPT(snapshot) | RPC_OPT(value_bytes) |  \
     RPC_OPT(since))
#define RPC_TAKES_LOCKS (RPC_TAKES_SPAN | RPC_OPT(limit) | RPC_OPT(by))
#define RPC_TAKES_PREPARE                                                              \
    (RPC_TAKES_ANY | RPC_OPT(session) | RPC_OPT(seq) | RPC_OPT(ack) | RPC_OPT(idem) |  \
     RPC_OPT(idem_ttl_ms) | RPC_OPT(stamp) | RPC_TAKES_FENCES)
#define RPC_TAKES_WRITE                                                                \
    (RPC_TAKES_PREPARE | RPC_OPT(w) | RPC_OPT(token) | RPC_OPT(trace) |                \
     RPC_OPT(restore))
#define RPC_TAKES_TXN      (RPC_TAKES_WRITE | RPC_OPT(one_slot))
#define RPC_TAKES_TXN_READ (RPC_TAKES_ANY | RPC_TAKES_FENCES)
#define RPC_TAKES_END      (RPC_TAKES_ANY | RPC_OPT(w))
#define RPC_TAKES_ONE_KEY  (RPC_TAKES_WRITE | RPC_OPT(ack_all))
#define RPC_TAKES_PUT      (RPC_TAKES_ONE_KEY | RPC_OPT(ttl_ms) | RPC_OPT(if_rev))
#define RPC_TAKES_FILL                                                                 \
    (RPC_TAKES_PUT | RPC_OPT(fill) | RPC_OPT(long_ttl_ms) | RPC_OPT(lease))
#define RPC_TAKES_DEL      (RPC_TAKES_ONE_KEY | RPC_OPT(if_rev))
#define RPC_TAKES_APPEND   (RPC_TAKES_WRITE | RPC_OPT(ttl_ms))
#define RPC_TAKES_DELRANGE (RPC_TAKES_WRITE | RPC_OPT(limit) | RPC_OPT(prefix))
#define RPC_TAKES_UPDATE   (RPC_TAKES_ONE_KEY | RPC_OPT(ttl_ms) | RPC_OPT(keep_ttl))
#define RPC_TAKES_RELEASE                                                              \
    (RPC_TAKES_ANY | RPC_OPT(owner) | RPC_OPT(attempt) | RPC_OPT(waiter))
#define RPC_TAKES_CAMPAIGN                                                             \
    (RPC_TAKES_RELEASE | RPC_OPT(ttl_ms) | RPC_OPT(wait_ms) | RPC_OPT(under))
#define RPC_TAKES_ACQUIRE (RPC_TAKES_CAMPAIGN | RPC_OPT(value))
#define RPC_TAKES_RENEW   (RPC_TAKES_ANY | RPC_OPT(under))
#define RPC_TAKES_INFO    (RPC_TAKES_ANY | RPC_OPT(wait_ms) | RPC_OPT(after))
#define RPC_TAKES_HELLO                                                                \
    (RPC_TAKES_NODE | RPC_OPT(r) | RPC_OPT(max_age_ms) | RPC_OPT(leaders) |            \
     RPC_OPT(user) | RPC_OPT(secret))
#define RPC_TAKES_CHANGE  (RPC_TAKES_ANY | RPC_OPT(dry_run))
#define RPC_TAKES_REPLACE (RPC_TAKES_CHANGE | RPC_OPT(disk_is_gone))
#define RPC_TAKES_ADD     (RPC_TAKES_CHANGE | RPC_OPT(reader))
#define RPC_TAKES_REMOVE  (RPC_TAKES_REPLACE | RPC_OPT(others))
#define RPC_TAKES_LOOK    (RPC_TAKES_NODE | RPC_OPT(max_age_ms))
#define RPC_TAKES_RUN                                                                  \
    (RPC_TAKES_ANY | RPC_OPT(w) | RPC_OPT(session) | RPC_OPT(seq) | RPC_OPT(stamp) |   \
     RPC_OPT(fence) | RPC_OPT(by))
#define RPC_TAKES_RUN_READ (RPC_TAKES_LOOK | RPC_OPT(by))
#define RPC_TAKES_USER     (RPC_TAKES_ANY | RPC_OPT(if_rev) | RPC_OPT(by))
#define RPC_TAKES_USERS    (RPC_TAKES_NODE | RPC_OPT(hashes))
#define RPC_TAKES_MOMENT   (RPC_TAKES_NODE | RPC_OPT(layout))
#define RPC_TAKES_LOAD     (RPC_TAKES_ANY | RPC_OPT(restore))
#define RPC_TAKES_WATCH                                                                \
    (RPC_TAKES_ANY | RPC_OPT(prefix) | RPC_OPT(prev) | RPC_OPT(only) | RPC_OPT(pos) |  \
     RPC_OPT(group) | RPC_OPT(ttl) | RPC_OPT(long_ttl) | RPC_OPT(layout) |             \
     RPC_OPT(wait_ms) | RPC_OPT(leased) | RPC_OPT(consistent) | RPC_OPT(mark_now) |    \
     RPC_OPT(mark_ms) | RPC_OPT(coalesce) | RPC_OPT(skip) | RPC_TAKES_FENCES)
#define RPC_TAKES_HISTORY                                                              \
    (RPC_TAKES_ANY | RPC_OPT(prefix) | RPC_OPT(after) | RPC_OPT(skip) |                \
     RPC_OPT(layout) | RPC_OPT(limit_bytes))

/* ---- parameters ---- */

/* X(kind, type, member, label, least, most). The kinds of parameters, which precede the
 * options in a request.
 *   type    enum param_type (rpc/method.h)
 *   member  of struct rpc_request
 *   label   the parameter's name in error messages */
#define RPC_PARAM_MAP(X)                                                               \
    X(P_KEY, BYTES, key, "key", KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX)                    \
    X(P_VALUE, BYTES, value, "value", 0, KV_VALUE_BYTES_MAX)                           \
    X(P_EXPECTED, EXPECTED, expected, "expected", 0, KV_VALUE_BYTES_MAX)               \
    X(P_NEW, REPLACEMENT, replacement, "new", 0, KV_VALUE_BYTES_MAX)                   \
    X(P_DELTA, I64, delta, "delta", 0, 0)                                              \
    X(P_BEGIN, BOUND, begin, "begin", 0, KV_BOUND_BYTES_MAX)                           \
    X(P_END, BOUND, end, "end", 0, KV_BOUND_BYTES_MAX)                                 \
    X(P_COMPARE, TXN_LIST, txn[RPC_TXN_COMPARES], "compare", 0, KV_TXN_OPS_MAX)        \
    X(P_THEN, TXN_LIST, txn[RPC_TXN_THEN], "then", 0, KV_TXN_OPS_MAX)                  \
    X(P_ELSE, TXN_LIST, txn[RPC_TXN_ELSE], "else", 0, KV_TXN_OPS_MAX)                  \
    X(P_GROUP, U32, group, "group", 0, KV_GROUPS_MAX - 1)                              \
    X(P_W, U32, w, "W", 0, KV_QUORUM_MAX)                                              \
    X(P_SESSION, U64, session, "session", 1, UINT64_MAX)                               \
    X(P_WATCHED, WATCHED, key, "key", 0, KV_KEY_BYTES_MAX)                             \
    X(P_WATCH, U64, watch, "watch", 0, UINT64_MAX)                                     \
    X(P_NAME, BYTES, key, "name", 1, KV_LOCK_NAME_BYTES_MAX)                           \
    X(P_TEXT, BYTES, value, "value", 0, KV_LOCK_VALUE_BYTES_MAX)                       \
    X(P_PERMITS, U32, permits, "permits", 1, KV_LOCK_PERMITS_MAX)                      \
    X(P_TOKEN, U64, token, "token", 0, UINT64_MAX)                                     \
    X(P_NODE, U32, node, "node", 0, UINT32_MAX)                                        \
    X(P_COUNT, U32, count, "number", 0, UINT32_MAX)                                    \
    X(P_ONE_IN, U32, one_in, "one_in", 2, UINT32_MAX)                                  \
    X(P_CAPACITY, U32, capacity, "capacity", 1, UINT32_MAX)                            \
    X(P_ITEMS, ITEMS, items, "an item", 0, KV_VALUE_BYTES_MAX)                         \
    /* The formats are in server/redis/eval/eval.h and server/apply/txn_message.h. */  \
    X(P_RUN, BYTES, value, "run", 1, KV_RUN_BYTES_MAX)                                 \
    X(P_USER, BYTES, key, "name", 0, USER_NAME_BYTES_MAX)                              \
    X(P_ROW, REPLACEMENT, replacement, "row", 1, USER_ROW_BYTES_MAX)

/* ---- methods ---- */

/* The sets of consistency levels that methods serve. A node refuses any other level. */
#define RPC_SERVES_NONE         0u /* A write, or no group executes it. */
#define RPC_SERVES_LINEAR       (1u << RPC_LINEARIZABLE)
#define RPC_SERVES_LINEAR_STALE (RPC_SERVES_LINEAR | 1u << RPC_STALE)
#define RPC_SERVES_NO_QUORUM    (RPC_SERVES_LINEAR_STALE | 1u << RPC_SESSION)
/* A quorum read returns a key's row without calling the method's read handler. */
#define RPC_SERVES_ALL          (RPC_SERVES_NO_QUORUM | 1u << RPC_QUORUM)

/* X(id, wire name, kind, flags, claims, levels,
 *   options, needs, since, result, parameters...)
 *   kind        enum rpc_kind: who executes the method
 *   flags       0, or TTL, WRITE, ONCE, IDEMPOTENT, FREES, TELLS, MAP and LOCAL
 *               (rpc/method.c)
 *   claims      enum rpc_claims: the keys that it reads or writes
 *   levels      the set RPC_SERVES_* above
 *   options     the set RPC_TAKES_* above
 *   needs       enum rpc_needs: the permissions on the request's keys
 *   result      the name of its fields in rpc/result.c
 *   parameters  P(kind, name in JSON and in the manual) for each, or NONE
 * The options' map is one more parameter, and may always be omitted. A row whose claims
 * or levels contradict its other columns fails to compile (rpc/method.c). */
#define RPC_METHOD_MAP(X)                                                              \
    X(RPC_HELLO, "hello", NODE, 0, NONE, NONE, HELLO, NOTHING, 0, hello, NONE)         \
    X(RPC_KV_GET, "kv.get", KEY, TTL, KEY, ALL, GET, READ, 0, get, P(KEY, key))        \
    X(RPC_KV_PUT, "kv.put", KEY, ONCE, KEY, NONE,                                      \
      FILL, WRITE, 0, put, P(KEY, key), P(VALUE, value))                               \
    X(RPC_KV_DEL, "kv.del", KEY, ONCE | FREES, KEY, NONE,                              \
      DEL, DELETE, 0, del, P(KEY, key))                                                \
    X(RPC_KV_CAS, "kv.cas", KEY, ONCE | TELLS, KEY, NONE,                              \
      UPDATE, CHANGE, 0, cas, P(KEY, key), P(EXPECTED, expected), P(NEW, new))         \
    X(RPC_KV_INCR, "kv.incr", KEY, ONCE, KEY, NONE,                                    \
      UPDATE, CHANGE, 0, incr, P(KEY, key), P(DELTA, delta))                           \
    X(RPC_KV_RANGE, "kv.range", RANGE, 0, RANGE, NO_QUORUM,                            \
      RANGE, READ, 0, range, P(BEGIN, begin), P(END, end))                             \
    X(RPC_CLUSTER_STATUS, "cluster.status", NODE, 0, NONE, NONE,                       \
      NODE, LOGIN, 0, status, NONE)                                                    \
    X(RPC_CLUSTER_MAP, "cluster.map", NODE, 0, NONE, NONE, NODE, LOGIN, 0, map, NONE)  \
    X(RPC_CLUSTER_SET_W, "cluster.set_w", GROUP, WRITE, NONE, NONE,                    \
      ANY, ADMIN, 0, set_w, P(GROUP, group), P(W, w))                                  \
    X(RPC_KV_TXN, "kv.txn", KEYS, ONCE | TELLS, TXN, LINEAR,                           \
      TXN, LOGIN, 0, txn, P(COMPARE, compare), P(THEN, then), P(ELSE, else))           \
    X(RPC_KV_ADD, "kv.add", KEY, ONCE, TXN, NONE,                                      \
      APPEND, WRITE, 0, add, P(KEY, prefix), P(VALUE, value))             \
    X(RPC_KV_WATCH, "kv.watch", WATCH, 0, NONE, NONE,                                  \
      WATCH, WATCH, 0, watch, P(WATCHED, key))                                         \
    X(RPC_KV_UNWATCH, "kv.unwatch", NODE, LOCAL, NONE, NONE,                           \
      NODE, LOGIN, 0, unwatch, P(WATCH, watch))                                        \
    X(RPC_SESSION_OPEN, "session.open", NODE, 0, NONE, NONE,                           \
      NODE, LOGIN, 0, open, NONE)                                                      \
    X(RPC_SESSION_KEEPALIVE, "session.keepalive", NODE, 0, NONE, NONE,                 \
      NODE, LOGIN, 0, session, P(SESSION, session))                                    \
    X(RPC_SESSION_CLOSE, "session.close", NODE, 0, NONE, NONE,                         \
      NODE, LOGIN, 0, close, P(SESSION, session))                                      \
    X(RPC_LOCK_ACQUIRE, "lock.acquire", LOCK, IDEMPOTENT, LOCK, NONE,                  \
      ACQUIRE, LOCK, 0, acquire, P(NAME, name))                                        \
    X(RPC_LOCK_KEEPALIVE, "lock.keepalive", LOCK, 0, LOCK, LINEAR,                     \
      RENEW, LOCK, 0, keepalive, P(NAME, name), P(TOKEN, token))                       \
    X(RPC_LOCK_RELEASE, "lock.release", LOCK, WRITE | FREES, LOCK, NONE,               \
      RELEASE, LOCK, 0, release, P(NAME, name), P(TOKEN, token))                       \
    X(RPC_LOCK_INFO, "lock.info", LOCK, 0, LOCK, LINEAR,                               \
      INFO, LOCK, 0, info, P(NAME, name))                                              \
    X(RPC_SEM_ACQUIRE, "sem.acquire", LOCK, IDEMPOTENT, LOCK, NONE,                    \
      ACQUIRE, LOCK, 0, acquire, P(NAME, name), P(PERMITS, permits))                   \
    X(RPC_SEM_KEEPALIVE, "sem.keepalive", LOCK, 0, LOCK, LINEAR,                       \
      RENEW, LOCK, 0, keepalive, P(NAME, name), P(TOKEN, token))                       \
    X(RPC_SEM_RELEASE, "sem.release", LOCK, WRITE | FREES, LOCK, NONE,                 \
      RELEASE, LOCK, 0, release, P(NAME, name), P(TOKEN, token))                       \
    X(RPC_SEM_INFO, "sem.info", LOCK, 0, LOCK, LINEAR,                                 \
      INFO, LOCK, 0, info, P(NAME, name))                                              \
    X(RPC_ELECTION_CAMPAIGN, "election.campaign", LOCK, IDEMPOTENT, LOCK, NONE,        \
      CAMPAIGN, LOCK, 0, acquire, P(NAME, name), P(TEXT, value))                       \
    X(RPC_ELECTION_KEEPALIVE, "election.keepalive", LOCK, 0, LOCK, LINEAR,             \
      RENEW, LOCK, 0, keepalive, P(NAME, name), P(TOKEN, token))                       \
    X(RPC_ELECTION_RESIGN, "election.resign", LOCK, WRITE | FREES, LOCK, NONE,         \
      RELEASE, LOCK, 0, release, P(NAME, name), P(TOKEN, token))                       \
    X(RPC_ELECTION_LEADER, "election.leader", LOCK, 0, LOCK, LINEAR,                   \
      INFO, LOCK, 0, info, P(NAME, name))                                              \
    X(RPC_KV_GETSET, "kv.getset", KEY, ONCE | TELLS, KEY, NONE,                        \
      PUT, CHANGE, 0, getset, P(KEY, key), P(VALUE, value))                            \
    X(RPC_KV_TOUCH, "kv.touch", KEY, ONCE, KEY, NONE,                                  \
      DEL, TOUCH, 0, cas, P(KEY, key), P(COUNT, ttl_ms))                  \
    X(RPC_KV_DELRANGE, "kv.delrange", RANGE, ONCE | FREES, RANGE, NONE,                \
      DELRANGE, DELETE, 0, delrange, P(BEGIN, begin), P(END, end))                     \
    X(RPC_KV_COUNT, "kv.count", RANGE, 0, RANGE, NO_QUORUM,                            \
      COUNT, READ, 0, count, P(BEGIN, begin), P(END, end))                             \
    X(RPC_CLUSTER_MOVES, "cluster.moves", NODE, 0, NONE, NONE,                         \
      NODE, LOGIN, 0, moves, NONE)                                                     \
    X(RPC_CLUSTER_UPGRADE, "cluster.upgrade", GROUP, MAP, NONE, NONE,                  \
      CHANGE, ADMIN, 0, change, P(NODE, node))                                         \
    X(RPC_CLUSTER_REPLACE, "cluster.replace", GROUP, MAP, NONE, NONE,                  \
      REPLACE, ADMIN, 0, change, P(NODE, node))                                        \
    X(RPC_CLUSTER_REPLACE_WITH, "cluster.replace_with", GROUP, MAP, NONE, NONE,        \
      REPLACE, ADMIN, 0, change, P(NODE, node), P(TOKEN, secret), P(TEXT, address))    \
    X(RPC_CLUSTER_ADD, "cluster.add", GROUP, MAP, NONE, NONE,                          \
      ADD, ADMIN, 0, change, P(NODE, node), P(TOKEN, secret), P(TEXT, address))        \
    X(RPC_CLUSTER_REMOVE, "cluster.remove", GROUP, MAP, NONE, NONE,                    \
      REMOVE, ADMIN, 0, change, P(NODE, node))                                         \
    X(RPC_CLUSTER_SET_REPLICAS, "cluster.set_replicas", GROUP, MAP, NONE, NONE,        \
      CHANGE, ADMIN, 0, change, P(COUNT, number), P(W, w))                             \
    X(RPC_CLUSTER_SET_HEAL, "cluster.set_heal", GROUP, MAP, NONE, NONE,                \
      CHANGE, ADMIN, 0, change, P(COUNT, ms))                                          \
    X(RPC_CLUSTER_CANCEL, "cluster.cancel", GROUP, MAP, NONE, NONE,                    \
      CHANGE, ADMIN, 0, change, P(GROUP, group))                                       \
    X(RPC_CLUSTER_NOTE, "cluster.note", GROUP, MAP, NONE, NONE,                        \
      CHANGE, ADMIN, 0, change, P(TEXT, name), P(TOKEN, ms))                           \
    X(RPC_CLUSTER_CLOSE, "cluster.close", GROUP, MAP, NONE, NONE,                      \
      CHANGE, ADMIN, 0, change, P(TOKEN, id))                                          \
    X(RPC_CLUSTER_OPEN, "cluster.open", GROUP, MAP, NONE, NONE,                        \
      CHANGE, ADMIN, 0, change, P(TOKEN, id))                                          \
    X(RPC_BF_RESERVE, "bf.reserve", RUN, WRITE, BATCH, NONE,                           \
      ANY, CHANGE, 0, bf_none,                                               \
      P(KEY, key), P(ONE_IN, one_in), P(CAPACITY, capacity))                           \
    X(RPC_BF_ADD, "bf.add", RUN, WRITE, BATCH, NONE,                                   \
      ANY, CHANGE, 0, bf_add, P(KEY, key), P(VALUE, item))                   \
    X(RPC_BF_MADD, "bf.madd", RUN, WRITE, BATCH, NONE,                                 \
      ANY, CHANGE, 0, bf_each, P(KEY, key), P(ITEMS, items))                 \
    X(RPC_BF_EXISTS, "bf.exists", RUN, 0, BATCH, LINEAR_STALE,                         \
      LOOK, READ, 0, bf_exists, P(KEY, key), P(VALUE, item))                 \
    X(RPC_BF_MEXISTS, "bf.mexists", RUN, 0, BATCH, LINEAR_STALE,                       \
      LOOK, READ, 0, bf_each, P(KEY, key), P(ITEMS, items))                  \
    X(RPC_BF_INFO, "bf.info", RUN, 0, BATCH, LINEAR_STALE,                             \
      LOOK, READ, 0, bf_info, P(KEY, key))                                   \
    X(RPC_BF_DUMP, "bf.dump", RUN, 0, BATCH, LINEAR_STALE,                             \
      LOOK, ADMIN, 0, bf_dump, P(KEY, key), P(VALUE, cursor))                \
    X(RPC_BF_LOAD, "bf.load", RUN, WRITE, BATCH, NONE,                                 \
      LOAD, CHANGE, 0, bf_none, P(KEY, key), P(VALUE, parts))                \
    X(RPC_REDIS_READ, "redis.read", RUN, 0, BATCH, LINEAR_STALE,                       \
      RUN_READ, LOGIN, 0, run, P(RUN, body))                                 \
    X(RPC_REDIS_WRITE, "redis.write", RUN, WRITE, BATCH, NONE,                         \
      RUN, LOGIN, 0, run, P(RUN, body))                                      \
    X(RPC_USER_SET, "user.set", GROUP, WRITE | FREES, NONE, NONE,                      \
      USER, ADMIN, 0, cas, P(USER, name), P(ROW, row))                       \
    X(RPC_USER_LIST, "user.list", NODE, 0, NONE, NONE,                                 \
      USERS, ADMIN, 0, get, P(USER, name))                                             \
    X(RPC_USER_FETCH, "user.fetch", GROUP, 0, NONE, LINEAR, USER, NODE, 0, get, NONE)  \
    X(RPC_CLUSTER_DOOR, "cluster.door", NODE, 0, NONE, NONE,                           \
      NODE, LOGIN, 0, door, NONE)                                                      \
    X(RPC_AUDIT_SEAL, "audit.seal", GROUP, WRITE, NONE, NONE,                          \
      ANY, NODE, 0, put, P(TEXT, seal))                                      \
    X(RPC_AUDIT_SEALS, "audit.seals", GROUP, 0, NONE, LINEAR,                          \
      ANY, ADMIN, 0, get, P(NODE, node))                                               \
    X(RPC_LOCK_WAITS, "lock.waits", GROUP, 0, NONE, LINEAR,                            \
      ANY, NODE, 0, get, P(VALUE, body))                                               \
    X(RPC_CLUSTER_WAITS, "cluster.waits", NODE, 0, NONE, NONE,                         \
      NODE, LOGIN, 0, get, NONE)                                          \
    X(RPC_CLUSTER_FACTS, "cluster.facts", NODE, 0, NONE, NONE,                         \
      NODE, LOGIN, 0, get, NONE)                                                       \
    X(RPC_CLUSTER_MOMENT, "cluster.moment", NODE, 0, NONE, NONE,                       \
      MOMENT, ADMIN, 0, get, P(COUNT, hold_ms))                              \
    X(RPC_MOMENT_HOLD, "moment.hold", GROUP, 0, NONE, LINEAR,                          \
      ANY, NODE, 0, get, P(VALUE, body))                                               \
    X(RPC_TXN_PREPARE, "txn.prepare", PART, IDEMPOTENT, TXN, NONE,                     \
      PREPARE, NODE, 0, vote, P(RUN, body))                                  \
    X(RPC_TXN_DECIDE, "txn.decide", PART, ONCE, TXN, NONE,                             \
      WRITE, NODE, 0, vote, P(RUN, body))                                    \
    X(RPC_TXN_END, "txn.end", PART, IDEMPOTENT | FREES, TXN, NONE,                     \
      END, NODE, 0, vote, P(RUN, body))                                      \
    X(RPC_TXN_ASK, "txn.ask", PART, 0, TXN, LINEAR,                                    \
      ANY, NODE, 0, vote, P(RUN, body))                                      \
    X(RPC_TXN_READ, "txn.read", PART, 0, TXN, LINEAR,                                  \
      TXN_READ, NODE, 0, vote, P(RUN, body))                                           \
    X(RPC_LOCK_LIST, "lock.list", RANGE, 0, RANGE, NO_QUORUM,                          \
      LOCKS, LOGIN, 0, range, P(BEGIN, begin), P(END, end))                \
    X(RPC_LOCK_REVOKE, "lock.revoke", LOCK, WRITE | FREES, LOCK, NONE,                 \
      ANY, LOCK, 0, release, P(NAME, name), P(TOKEN, token))               \
    X(RPC_CLUSTER_SET_GROUPS, "cluster.set_groups", GROUP, MAP, NONE, NONE,            \
      CHANGE, ADMIN, 0, change, P(VALUE, ids), P(COUNT, last))                         \
    X(RPC_CLUSTER_CANCEL_GROUPS, "cluster.cancel_groups", GROUP, MAP, NONE, NONE,      \
      CHANGE, ADMIN, 0, change, NONE)                                                  \
    X(RPC_MOVE_STEP, "move.step", GROUP, IDEMPOTENT, NONE, NONE,                       \
      ANY, NODE, 0, get, P(RUN, body))                                                 \
    X(RPC_MOVE_REPORT, "move.report", GROUP, MAP | IDEMPOTENT, NONE, NONE,             \
      ANY, NODE, 0, change, P(RUN, body))                                              \
    X(RPC_CLUSTER_POINT, "cluster.point", NODE, 0, NONE, NONE,                         \
      NODE, ADMIN, 0, change, P(TOKEN, ms), P(COUNT, every_ms))           \
    X(RPC_CLUSTER_CHECK_ROWS, "cluster.check_rows", GROUP, 0, NONE, NONE,              \
      ANY, ADMIN, 0, get, P(NODE, node), P(VALUE, groups), P(TOKEN, ticket)) \
    X(RPC_CLUSTER_DRAIN, "cluster.drain", GROUP, MAP, NONE, NONE,                      \
      CHANGE, ADMIN, 0, change, P(NODE, node))                                 \
    X(RPC_CLUSTER_UNDRAIN, "cluster.undrain", GROUP, MAP, NONE, NONE,                  \
      CHANGE, ADMIN, 0, change, P(NODE, node))                                         \
    X(RPC_KV_HISTORY, "kv.history", WATCH, 0, NONE, NONE, HISTORY, HISTORY,            \
      0, get, P(WATCHED, key), P(GROUP, group), P(NODE, node))

/* clang-format on */

#endif
