/* server/group/group_limits.h - the limits of one replica; part of node_config. */
#ifndef KV_SERVER_GROUP_GROUP_LIMITS_H
#define KV_SERVER_GROUP_GROUP_LIMITS_H

#include "raft/raft.h"

/* Bounds that make something wait, be refused or be done in parts. The defaults are for
 * kvd; the simulator sets them so low that the rare branches behind them are common. */
struct group_limits {
    uint32_t queued_max;    /* Writes not yet proposed; more get BUSY. */
    uint32_t batch_max;     /* Writes in one PROPOSE event, */
    size_t batch_bytes_max; /* and their bytes, at least one write. */
    uint32_t ring_max;      /* Indexes with requests, not yet applied; up to 4096. */
    size_t undurable_bytes_max; /* Above it new writes get BUSY. */
    uint32_t read_batches_max;  /* ReadIndex rounds not yet served; up to 128. */
    uint32_t read_count_max;    /* Requests in one of them. */
    size_t serve_bytes_max;     /* Given to readers in a turn of the node. */
    uint32_t count_max;         /* Keys in one step of kv.count. */
    uint32_t apply_flush_max;   /* Entries applied in one go. */
    uint32_t read_ahead_count;  /* Entries read from the log, when apply is behind, */
    size_t read_ahead_bytes;    /* and their bytes, at least one entry. */
    uint32_t retention_ms;      /* See server/apply/apply.h; the same on all nodes, */
    uint32_t results_max;       /* and this one. */
    /* Received chunks on their way to the disk: at least what a leader keeps in flight
     * (raft.snapshot_flight_max); more come only from two leaders at a time. */
    uint32_t chunks_max;
    struct raft_options raft; /* The core's bounds; its id, seed and times are set. */
};

void group_limits_init(struct group_limits *l);

#endif
