/* rpc/peer/peer_generation.h - the PEER_GENERATION body: which history a data directory
 * belongs to. server/recovery/generation_rule.h explains its use.
 *
 * The body is one array of unsigned integers: the fields of struct generation_report in
 * their order, where a list is its count followed by the fields of its items. A node
 * stores its generation in the same form. The fields from `is_extended` on are not
 * stored.
 *
 * Threads:  a decoder has one owner at a time. */
#ifndef KV_RPC_PEER_PEER_GENERATION_H
#define KV_RPC_PEER_PEER_GENERATION_H

#include "rpc/peer/peer.h"

/* These numbers are stored. */
enum generation_state {
    GENERATION_RUNNING,
    /* In these three states a node is held: it takes no part in Raft. */
    GENERATION_COPIED,   /* It suspects a rollback, or a trusted node has called. */
    GENERATION_RESTORED, /* After --restored or --clone. */
    GENERATION_RESCUED,  /* After --rescue. */
    GENERATION_BLANK,    /* It has no data yet. Never sent, but derived from a HELLO. */
};

/* One history of a cluster. That of the bootstrap is all zeros. */
struct generation {
    uint64_t id;     /* Random. */
    uint64_t parent; /* The generation of the copies from which it began. */
    uint64_t number; /* The parent's number plus one. */
    uint64_t epoch;  /* Of its first map. */
    uint64_t next;   /* That map's next replica id. */
    uint64_t founders_count;
    struct generation_founder {
        uint64_t node, ticket, nonce; /* As in its report. */
    } founders[KV_NODES_MAX];
    uint64_t starts_count; /* 0 after a rescue, whose plan has chosen the logs. */
    struct generation_start {
        struct raft_pos last; /* The end of the chosen log. */
        uint64_t node;        /* A founder that has it, if possible a voter, and
                               * the log's GENERATION_HASH. */
        uint64_t is_learner;  /* No voter has it. */
    } starts[KV_GROUPS_MAX];  /* By group id. */
};

/* About 120 KiB, so allocate it on the heap. */
struct generation_report {
    uint64_t node, incarnation;
    uint64_t nonce;      /* Of the process. */
    uint64_t state;      /* enum generation_state */
    uint64_t ticket;     /* Drawn by the command that holds the node; otherwise 0. */
    uint64_t is_trusted; /* The operator does not want to wait for all nodes. */
    /* The receiver as the sender's map lists it, or zeros. */
    uint64_t known_incarnation, known_replica;
    /* Of the sender's newest map, committed or not. */
    uint64_t epoch, next;
    uint64_t shape; /* A hash of its members and its slots. */
    uint64_t members_count;
    struct generation_member {
        uint64_t node, incarnation;
    } members[KV_NODES_MAX]; /* The nodes that may be voters. */
    uint64_t logs_count;
    struct generation_log {
        struct raft_pos last; /* Zeros if the node has no usable replica. */
        uint64_t commit;
        uint64_t flags;    /* GENERATION_LOG_*, and GENERATION_HASH. */
    } logs[KV_GROUPS_MAX]; /* By group id. */
    struct generation generation;

    uint64_t is_extended;
    uint64_t is_suspected; /* Its directory may be an older copy. */
    uint64_t is_calling;   /* The running members must stop, to found a generation. */
    uint64_t reached;      /* A bit for each of `members` that it hears. */
    uint64_t details_count;
    struct generation_detail {
        uint64_t commit_hash, commit_time_ms; /* Of the entry at `commit`, or 0. */
        uint64_t voters;                      /* A bit for each of `members`. */
    } details[KV_GROUPS_MAX];                 /* By group id. */

    uint64_t has_configs;
    uint64_t configs_count;
    /* The counts include voters that have no bit, such as a replaced disk. */
    struct generation_config {
        uint64_t voters_count;
        uint64_t voters_old, voters_old_count; /* Of a joint configuration. */
    } configs[KV_GROUPS_MAX];                  /* By group id. */
};

/* These bits are those of the hash of a log's last entry, or 0 if that is unknown. */
#define GENERATION_HASH UINT64_C(0xffffffff00000000)

enum {
    GENERATION_LOG_MAPPED = 1, /* The map has the group. */
    GENERATION_LOG_VOTES = 2,  /* The replica is a voter. */
    /* It was declared restored, and lacks entries that most founders have committed. */
    GENERATION_LOG_OUTVOTED = 4,
    GENERATION_LOG_IN_TERM = 8, /* Its last entry has the replica's current term. */
    /* Only in the stored note: the node has resumed with this log after --restored. */
    GENERATION_LOG_RESUMED = 0x10,
    /* For dry runs only. The sender has looked in this log for the last and the
     * committed entries in the reports that it hears. Of those within the log: */
    GENERATION_LOG_COMPARED = 0x100,
    GENERATION_LOG_UNPROVED = 0x200, /* one is compacted; */
    GENERATION_LOG_DIFFERS = 0x400,  /* one is another entry. */
};

void peer_generation_encode(struct buf *b, const struct generation_report *report);
/* Returns 0, KV_EPROTO, KV_ETOOLARGE or KV_ENOMEM. After an error *out is undefined. */
KV_MUST_CHECK int peer_generation_decode(struct rpc_decoder *d, struct kv_bytes body,
                                         struct generation_report *out);

#endif
