/* rpc/feature_level.h - feature levels: a cluster writes only what all its nodes can
 * read.
 *
 * Nodes of two versions work in one cluster while its nodes are restarted one by one.
 * So the cluster has a level, a number in its map, and nothing is written that a node
 * of this level would not understand: each new entry, row, frame and key of the map has
 * its line below. A kvd reads all levels up to its newest, and says in HELLO which ones
 * it speaks. An operator raises the level when all nodes speak it (kvctl cluster
 * upgrade); it is never lowered. A level that was released never changes.
 *
 * Threads:  any. */
#ifndef KV_RPC_FEATURE_LEVEL_H
#define KV_RPC_FEATURE_LEVEL_H

#include <stdint.h>

/* X(name, level, what it brings) */
#define LEVEL_MAP(X)                                                                  \
    X(LEVEL_FIRST, 1, "all that kvd 0.1.0 reads")                                     \
    X(LEVEL_MEMBERS, 2, "nodes are replaced: map with \"v\": 2, the frame MAP")       \
    X(LEVEL_NODES, 3, "nodes come and go: map with \"v\": 3, the frame NEWS")         \
    X(LEVEL_INITIAL_REV, 4, "groups begin at founding numbers; the entry REFOUND")    \
    X(LEVEL_REDIS, 5, "Redis clients, filters: the entries RUN, the frame CHANNELS")  \
    X(LEVEL_USERS, 6, "users: entries USER_SET, AUDIT_SEAL; user.fetch; option by")   \
    X(LEVEL_NOTES, 7, "backups: map with \"v\": 4; option restore; bf.dump, bf.load") \
    X(LEVEL_PATTERNS, 8, "numbered keys, kv.touch, fill tokens, waits of locks")      \
    X(LEVEL_CROSS, 9, "transactions over all keys: the entries TXN_*, methods txn.*") \
    X(LEVEL_AUTO_REPLICAS, 10, "automatic replication factor: map with \"v\": 5")     \
    X(LEVEL_NUMBERS, 11, "numeric compares, long TTLs, lock list, nested fences")

enum level {
#define LEVEL_ENUM(name, number, what) name = (number),
    LEVEL_MAP(LEVEL_ENUM)
#undef LEVEL_ENUM
    LEVEL_NEWEST = LEVEL_NUMBERS,
};

#endif
