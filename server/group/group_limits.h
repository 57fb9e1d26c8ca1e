/* server/group/group_limits.h - the limits of one replica; part of node_config. */
#ifndef KV_SERVER_GROUP_GROUP_LIMITS_H
#define KV_SERVER_GROUP_GROUP_LIMITS_H

#include "raft/raft.h"

/* Limits at which work waits, is rejected or is split. The simulator sets them far
 * below the defaults, so that it often takes the code paths that handle them. */
struct group_limits {
    uint32_t queued_max;        /* Writes not yet proposed; more get BUSY. */
    uint32_t batch_max;         /* Writes per PROPOSE event. */
    size_t batch_bytes_max;     /* Bytes per PROPOSE event; one write always fits. */
    uint32_t ring_max;          /* Unapplied indexes with requests; at most 4096. */
    size_t undurable_bytes_max; /* Log bytes awaiting fsync; then writes wait. */
    uint32_t read_batches_max;  /* ReadIndex rounds not yet served; at most 128. */
    uint32_t read_count_max;    /* Requests per ReadIndex round. */
    size_t serve_bytes_max;     /* Bytes read per event loop iteration of the node. */
    uint32_t count_max;         /* Keys per step of kv.count. */
    uint32_t atomic_count_max;  /* Keys of a count that is one point in time. */
    uint32_t unclaimed_tries;   /* Attempts of a reader before it claims its keys. */
    uint32_t lease_step_ms;     /* Between stored remainders (lease_rule.h). */
    uint32_t apply_flush_max;   /* Entries applied per flush. */
    uint32_t read_ahead_count;  /* Entries per log read when apply lags. */
    size_t read_ahead_bytes;    /* Bytes per such read; one entry always fits. */
    uint32_t retention_ms;      /* See struct apply; must be equal on all nodes. */
    uint32_t results_max;       /* See struct apply; must be equal on all nodes. */
    uint32_t marks_max;         /* See struct apply; must be equal on all nodes. */
    /* Received snapshot chunks that await the disk. Must be at least what one leader
     * keeps in flight (RAFT_SCALE_MAX times raft.snapshot_flight_max), because a
     * refused chunk restarts the transfer. Only two leaders at once can send more. */
    uint32_t chunks_max;
    uint32_t quiet_bytes_min; /* A smaller delta waits for checkpoint_ms_max. */
    struct raft_options raft; /* The core's limits; the group sets id, seed, times. */
};

void group_limits_init(struct group_limits *l);

#endif
