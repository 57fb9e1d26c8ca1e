/* server/cluster/rescue_report.h - what the data folder of a stopped node holds.
 *
 * `kvd --data-dir D --report` prints it as one line of JSON, for `kvctl rescue plan`:
 *
 *   {"kvd":"report", "v":1, "cluster", "node", "incarnation",
 *    "epoch", "map":   of the newest map here, and that map as hex (rpc/map.h)
 *    "nodes":          of it: [[id, incarnation]...]
 *    "groups":         of it, 0 is meta: [{"id", "replicas":[[replica, node]...]}...]
 *    "logs":           that have entries: [{"group", "term", "end":[index, term, hash],
 *                      "time_ms", "w", "w_old", "voters", "voters_old", "damaged",
 *                      "dropped"}...]}
 *
 * Ids of clusters and folders, and hashes, are 16 hex digits.
 *
 * Threads:  the one that opened the store, while nothing else uses it.
 */
#ifndef KV_SERVER_CLUSTER_RESCUE_REPORT_H
#define KV_SERVER_CLUSTER_RESCUE_REPORT_H

#include "rpc/map.h"
#include "storage/store.h"

enum {
    REPORT_BYTES_MAX = 4 * 1024 * 1024,
};

/* A group's log, as far as it can be read. */
struct rescue_report_log {
    raft_term term;            /* The newest that this replica has heard of. */
    struct raft_base end;      /* The last entry; index 0: there is none. */
    bool is_damaged;           /* Committed data cannot be read. */
    bool is_dropped;           /* The replica was given away: nothing of it is left. */
    struct raft_config config; /* In force there. */
};

/* Reads it. 0, or an error of the store's verbs. */
KV_MUST_CHECK int rescue_report_log_read(struct store *s, group_id group,
                                         struct rescue_report_log *out);

/* The newest map that the log of `meta` leads to; with_note: or that waits to be
 * proposed there (server/cluster/rescue.h). 0, KV_ENOTFOUND, errors of the store and
 * of map_decode(). */
KV_MUST_CHECK int rescue_report_map_read(struct store *s, bool with_note,
                                         struct map *out);

/* Appends the report. 0; KV_ENOTFOUND: no map, so this folder was never part of a
 * cluster; others. */
KV_MUST_CHECK int rescue_report_print(struct store *s, struct buf *out);

#endif
