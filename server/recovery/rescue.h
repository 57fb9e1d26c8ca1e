/* server/recovery/rescue.h - offline recovery from permanent quorum loss.
 *
 *   kvd --report on each surviving node ──► kvctl rescue plan ──► kvd --rescue on each
 *   surviving node ──► the nodes start; the leader of `meta` proposes the plan's map
 *
 * Each stopped node stores the next map as a note. That map gives the lost nodes an
 * impossible incarnation, so their old disks are rejected, and `kvctl node replace` can
 * admit empty ones. For each group without a majority, one log is continued: a
 * configuration of the surviving voters and a COMMAND_RESCUE entry are appended to it.
 * Nothing is deleted; the other replicas follow the new leader as usual. The survivors
 * begin a new generation when they meet (generation_rule.h).
 *
 * A cluster that has resharded needs more (client/kvctl/cluster/rescue.h says why). Its
 * groups continue above the plan's revision. An empty group takes its slots and version
 * from a MOVE_ADOPT entry. The map's current move is marked unsettled, so that its two
 * groups serve no client until the source has completed or aborted it. Only here is
 * anything deleted: the rows of outdated replicas of a group that restarts empty.
 *
 * The plan is text with one item per line. Ids, hashes and bytes are in hex:
 *
 *   kvd-rescue 1
 *   cluster ID
 *   map BYTES                                        the newest map of all reports
 *   lost NODE                                        one line per lost node
 *   left NODE INCARNATION                            one line per report
 *   log GROUP NODE INDEX TERM HASH NEWTERM VOTER...  continue this node's log; repeated
 *                                                    if others could elect without it
 *   new GROUP NODE                                   no log survives; start empty
 *   resharded REV LAST                               least revision, highest group id;
 *                                                    only after resharding
 *   drop GROUP NODE INDEX TERM HASH                  delete an outdated replica's rows
 *   check HASH                                       of all bytes before this line
 *
 * Threads:  loop thread for rescue_tick() and rescue_deadline_ms(); otherwise any. */
#ifndef KV_SERVER_RECOVERY_RESCUE_H
#define KV_SERVER_RECOVERY_RESCUE_H

#include "rpc/map.h"
#include "server/node.h"
#include "storage/store.h"

enum {
    /* Epochs and replica ids to skip, because the lost nodes may have used some that no
     * survivor has seen. */
    RESCUE_STEP = 1 << 20,
    RESCUE_TEXT_BYTES = 256,
    RESCUE_GROUPS_MAX = KV_GROUPS_MAX * KV_REPLICAS_MAX, /* "log", "new" and "drop". */
};

/* The incarnation of a lost data directory; no real directory has it. */
#define RESCUE_NO_DIR UINT64_MAX

struct rescue_order_group {
    group_id id;
    uint32_t node; /* Continues its log, or starts a new one. */
    bool is_new;
    struct raft_pos end; /* The log's last entry in the report. */
    uint64_t hash;
    raft_term term; /* Higher than all reported terms. */
    uint32_t voters_count;
    raft_id voters[RAFT_REPLICAS_MAX]; /* Ascending. */
    bool is_drop; /* A "drop" line, which has neither `term` nor voters. */
};

/* A parsed plan. It takes about 1 MiB, so allocate it on the heap. */
struct rescue_order {
    uint64_t cluster;
    struct map map;
    uint64_t rev_least; /* 0: the cluster has never resharded. */
    uint32_t last_group;
    uint32_t lost_count;
    uint32_t left_count;
    uint32_t groups_count;
    uint32_t lost[KV_NODES_MAX];
    struct store_peer left[KV_NODES_MAX];
    struct rescue_order_group groups[RESCUE_GROUPS_MAX];
};

/* ---- while the node is stopped ---- */

/* Parses a plan. Returns 0, KV_EPROTO if it is malformed or incomplete, KV_ENOMEM, or
 * KV_EFORMAT if its map is from a newer kvd. */
KV_MUST_CHECK int rescue_order_read(struct kv_bytes text, struct rescue_order *out);

/* Computes the map that results from the plan. At feature level 1, `id` supplies the
 * incarnations. Returns 0, or KV_EINVAL if the plan contradicts its own map. */
KV_MUST_CHECK int rescue_map(const struct rescue_order *plan,
                             const struct store_identity *id, struct map *out);

/* Applies this data directory's part of the plan. It can be repeated after a crash at
 * any point. `text`, of at least RESCUE_TEXT_BYTES, receives the result or the reason
 * for a refusal. Returns 0, KV_EINVAL if the plan was refused and nothing changed, or
 * an error of the store. */
KV_MUST_CHECK int rescue_apply(struct store *s, const struct rescue_order *plan,
                               uint64_t wall_ms, char *text);

/* Reads the map note into `arena`. Returns 0, KV_ENOTFOUND or another error. */
KV_MUST_CHECK int rescue_note_read(struct store *s, struct arena *arena,
                                   struct kv_bytes *out);

/* Returns the node's incarnation from the map or, at feature level 1, from `id`. */
uint64_t rescue_incarnation(const struct map *m, const struct store_identity *id,
                            uint32_t node);

/* ---- while the node runs ---- */

#endif
