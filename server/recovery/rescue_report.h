/* server/recovery/rescue_report.h - describes the data directory of a stopped node.
 *
 * `kvd --data-dir D --report` prints one line of JSON for `kvctl rescue plan`:
 *
 *   {"kvd":"report", "v":1, "cluster", "node", "incarnation",
 *    "epoch", "map":   the newest local map's epoch, and the map in hex (rpc/map.h)
 *    "nodes":          from that map: [[id, incarnation]...]
 *    "groups":         from that map, 0 is meta: [{"id", "replicas":[[replica, node]]}]
 *    "logs":           non-empty logs: [{"group", "term", "end":[index, term, hash],
 *                      "time_ms", "w", "w_old", "voters", "voters_old", "damaged",
 *                      "dropped"}...]}
 *
 * From feature level 12 on "v" is 2, which a kvctl that cannot rescue a resharded
 * cluster rejects. Such a report has these keys in addition:
 *
 *    "min_client":     the feature level that kvctl must know
 *    "last_group":     map_last_group(), and "resharded": whether any job has begun
 *    "move":           the map's current move, if any: [source, destination]
 *    in "groups":      "slots", their number, and "handoff":[index, term]
 *    in "logs":        "rev", "terms":[[index, term]...] (struct rescue_report_tail)
 *
 * Cluster ids, incarnations and hashes have 16 hex digits.
 *
 * Threads:  the thread that opened the store, while nothing else uses it. */
#ifndef KV_SERVER_RECOVERY_RESCUE_REPORT_H
#define KV_SERVER_RECOVERY_RESCUE_REPORT_H

#include "rpc/map.h"
#include "storage/store.h"

enum {
    REPORT_BYTES_MAX = 4 * 1024 * 1024,
    REPORT_TERMS_MAX = 16,
};

/* The readable part of a group's log. */
struct rescue_report_log {
    raft_term term;            /* The replica's current term. */
    struct raft_base end;      /* The last entry; index 0 if there is none. */
    bool is_damaged;           /* Committed data cannot be read. */
    bool is_dropped;           /* The replica was moved away and deleted. */
    raft_index commit;         /* Known to be committed. */
    struct raft_config config; /* In effect at `end`; no voters if that is lost. */
};

/* Returns 0 or an error of the store. */
KV_MUST_CHECK int rescue_report_log_read(struct store *s, group_id group,
                                         struct rescue_report_log *out);

/* What a group would have after applying its whole log. */
struct rescue_report_tail {
    bool has_slots; /* OWN_SLOTS or MOVE_ADOPT is in the state or the log. */
    /* The revision of the last entry, assuming that every ACQUIRE takes effect. Jumps
     * in a damaged entry or in a lost state are missing. */
    uint64_t rev;
    /* The first unapplied entry of each of the latest terms, ascending. */
    struct raft_pos terms[REPORT_TERMS_MAX];
    uint32_t terms_count;
};

/* Returns 0 or an error of the store. */
KV_MUST_CHECK int rescue_report_tail_read(struct store *s, group_id group,
                                          struct rescue_report_tail *out);

/* Reads the newest map in the state and log of `meta` or, if `with_note`, in the map
 * note (rescue.h). Returns 0, KV_ENOTFOUND, or an error of the store or of
 * map_decode(). */
KV_MUST_CHECK int rescue_report_map_read(struct store *s, bool with_note,
                                         struct map *out);

/* Appends the report to `out`. Returns 0, KV_ENOTFOUND if the data directory has no map
 * and so never belonged to a cluster, or another error. */
KV_MUST_CHECK int rescue_report_print(struct store *s, struct buf *out);

#endif
