/* server/cluster/rescue.h - groups go on though most of their disks are lost for good.
 *
 *   kvd --report, on each node that is left ──► kvctl rescue plan ──► kvd --rescue, on
 *   each of them ──► they start; the leader of `meta` proposes the plan's map
 *
 * While the nodes are stopped the next map is stored as a note on each of them. In it
 * the lost nodes have a folder that nobody has: their old disks are refused, and empty
 * ones are let in by `kvctl node replace`. Of a group without a majority one log goes
 * on: it gets the voters that are left as its configuration, and REFOUND. Nothing is
 * deleted: the other replicas follow their leader, as ever.
 *
 * The plan is text, a line for each fact; ids, hashes and bytes as hex:
 *
 *   kvd-rescue 1
 *   cluster ID
 *   map BYTES                                          the newest of all reports
 *   lost NODE                                          each of them
 *   left NODE INCARNATION                              each that has a report
 *   log GROUP NODE INDEX TERM HASH NEWTERM VOTER...    that node's log goes on;
 *                                    several do where others could elect without it
 *   new GROUP NODE                                     no log is left: it begins anew
 *   check HASH                                         of all bytes before this line
 *
 * Threads:  loop thread for the node's part; else any.
 */
#ifndef KV_SERVER_CLUSTER_RESCUE_H
#define KV_SERVER_CLUSTER_RESCUE_H

#include "rpc/map.h"
#include "server/node.h"
#include "storage/store.h"

enum {
    RESCUE_STEP = 1 << 20, /* Epochs and numbers of replicas that the lost may have
                             * used without a word to the others. */
    RESCUE_TEXT_BYTES = 256,
    RESCUE_GROUPS_MAX = KV_GROUPS_MAX * KV_REPLICAS_MAX, /* Lines for groups. */
};

/* No folder has this incarnation: the node's is lost. */
#define RESCUE_NO_DIR UINT64_MAX

struct rescue_order_group {
    group_id id;
    uint32_t node; /* It has the log that goes on, or begins a new one. */
    bool is_new;
    struct raft_pos end; /* Of the log, when it was reported. */
    uint64_t hash;
    raft_term term; /* Above all that were reported. */
    uint32_t voters_count;
    raft_id voters[RAFT_REPLICAS_MAX]; /* Ascending. */
};

/* About 1 MiB: kv_mem_zalloc(). */
struct rescue_order {
    uint64_t cluster;
    struct map map;
    uint32_t lost_count;
    uint32_t left_count;
    uint32_t groups_count;
    uint32_t lost[KV_NODES_MAX];
    struct store_peer left[KV_NODES_MAX];
    struct rescue_order_group groups[RESCUE_GROUPS_MAX];
};

/* ---- while the node is stopped ---- */

/* Reads a plan. 0; KV_EPROTO: it is none, or not whole; KV_ENOMEM; KV_EFORMAT: its map
 * is of a newer kvd. */
KV_MUST_CHECK int rescue_order_read(struct kv_bytes text, struct rescue_order *out);

/* The map that the plan leads to; `id` knows all incarnations of a cluster at level 1.
 * 0 or KV_EINVAL: the plan contradicts its own map. */
KV_MUST_CHECK int rescue_map(const struct rescue_order *plan,
                             const struct store_identity *id, struct map *out);

/* Carries out this folder's part of the plan, at this wall clock. May be repeated after
 * a crash at any point.
 * text  at least RESCUE_TEXT_BYTES: what was done, or why not.
 * 0; KV_EINVAL: refused, nothing was changed; errors of the store. */
KV_MUST_CHECK int rescue_carry_out(struct store *s, const struct rescue_order *plan,
                                   uint64_t wall_ms, char *text);

/* The noted map, in `arena`. 0, KV_ENOTFOUND, others. */
KV_MUST_CHECK int rescue_note_read(struct store *s, struct arena *arena,
                                   struct kv_bytes *out);

/* The node's incarnation, as the map or, at level 1, a member's identity has it. */
uint64_t rescue_incarnation(const struct map *m, const struct store_identity *id,
                            uint32_t node);

/* ---- the node's part ---- */

/* The leader of `meta` proposes the map that it knows if its log has an older one: only
 * a rescue leads to that. */
void rescue_tick(struct node *n);
uint64_t rescue_deadline_ms(const struct node *n);

#endif
