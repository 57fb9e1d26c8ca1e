/* rpc/feature_level.h - feature levels, which make rolling upgrades safe.
 *
 * The cluster map holds the cluster's feature level, and no node writes anything that a
 * node at that level cannot read. Every new log entry, row, frame or map key belongs to
 * a level below. A kvd reads the data of all levels, serves at those from LEVEL_MIN to
 * LEVEL_NEWEST, and announces that range in HELLO. A cluster below LEVEL_MIN raises
 * itself (server/legacy/README.md). Once all nodes support a higher level, `kvctl
 * cluster upgrade` raises the cluster to it. The level is never lowered, and a released
 * level never changes.
 *
 * Threads:  any. */
#ifndef KV_RPC_FEATURE_LEVEL_H
#define KV_RPC_FEATURE_LEVEL_H

#include <stdint.h>

/* X(name, level, description) */
#define LEVEL_MAP(X)                                                                  \
    X(LEVEL_FIRST, 1, "everything that kvd 0.1.0 reads")                              \
    X(LEVEL_MEMBERS, 2, "node replacement: map with \"v\": 2, the frame MAP")         \
    X(LEVEL_NODES, 3, "adding, removing nodes: map with \"v\": 3, the frame STATUS")  \
    X(LEVEL_INITIAL_REV, 4, "initial revisions of groups; the rescue entry")          \
    X(LEVEL_REDIS, 5, "Redis clients, filters: the entries RUN, the frame CHANNELS")  \
    X(LEVEL_USERS, 6, "users: entries USER_SET, AUDIT_SEAL; user.fetch; option by")   \
    X(LEVEL_NOTES, 7, "backups: map with \"v\": 4; option restore; bf.dump, bf.load") \
    X(LEVEL_PATTERNS, 8, "numbered keys, kv.touch, fill tokens, lock wait lists")     \
    X(LEVEL_CROSS, 9, "cross-group transactions: the entries TXN_*, methods txn.*")   \
    X(LEVEL_AUTO_REPLICAS, 10, "automatic replication factor: map with \"v\": 5")     \
    X(LEVEL_NUMBERS, 11, "numeric compares, long TTLs, lock list, nested fences")     \
    X(LEVEL_RESHARD, 12, "resharding: map with \"v\": 6, the entries MOVE_*")         \
    X(LEVEL_WAN, 13, "the frame PING; option limit_bytes; delegated transactions")    \
    X(LEVEL_API, 14, "TTL options of incr and cas; effects with moves and events")    \
    X(LEVEL_ATTEMPTS, 15, "watch polls, attempts, leased keys, snapshot ranges")      \
    X(LEVEL_PROGRESS, 16, "read claims, consistent watches; meta's voters in zones")  \
    X(LEVEL_COALESCE, 17, "watch options coalesce, skip; TUNNEL; checkpoint turns")   \
    X(LEVEL_AGE, 18, "exact fences; long leases' remainders; TIME; drained nodes")    \
    X(LEVEL_RESULTS, 19, "incr and cas keep TTLs; results of 64 KiB; atomic ranges")  \
    X(LEVEL_FENCED_READS, 20, "fenced read-only transactions; the permission history")

enum level {
#define LEVEL_ENUM(name, number, what) name = (number),
    LEVEL_MAP(LEVEL_ENUM)
#undef LEVEL_ENUM
    LEVEL_MIN = LEVEL_RESULTS, /* The highest level of kvd 0.8.0. */
    LEVEL_NEWEST = LEVEL_FENCED_READS,
};

#endif
