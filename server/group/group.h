/* server/group/group.h - one replica of one Raft group: the only caller of raft_step().
 *
 * Owns the core, the tail (encoded records in memory), the state, the requests that
 * wait for it, and its checkpoints, compaction and snapshots. It turns requests into
 * proposals and reads, carries out the duties of each update, and ends requests.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_GROUP_GROUP_H
#define KV_SERVER_GROUP_GROUP_H

#include "raft/raft.h"
#include "server/disk.h"
#include "server/group/group_limits.h"
#include "server/request/request.h"

struct command;
struct history;

struct group; /* Opaque; starts with a magic number. */

struct group_options {
    group_id id;
    raft_id self;               /* This node's replica number in the group. */
    struct raft_config initial; /* When nothing is stored; no voters: wait. */
    uint32_t election_timeout_ms;
    uint32_t heartbeat_ms;
    uint32_t log_window;    /* Entries behind a checkpoint that are kept for slow
                                 * followers, at least half as many; default 32768. */
    uint64_t log_bytes_max; /* The same in bytes: whichever is reached first; 0: none,
                                 * default 128 MiB. */
    size_t delta_bytes_max; /* Of each of the two deltas; default 16 MiB. */
    size_t tail_bytes_max;  /* Records in memory beyond what the disk still reads. */
    /* A changed state is checkpointed after this, or when nothing has changed for a
     * thirtieth of it and the delta has limits.quiet_bytes_min. */
    uint32_t checkpoint_ms_max;
    struct group_limits limits;
};

/* Loads what is stored, makes the core and the state, applies nothing yet.
 * 0, KV_ENOMEM, KV_ELOST, KV_EDAMAGED, KV_ECORRUPT, KV_EFORMAT. */
KV_MUST_CHECK int group_open(struct node *n, const struct group_options *o,
                             struct group **out);
/* Frees it; its requests are ended with errors first, no job may be running. */
void group_close(struct group *g);

/* The node hears of the cluster map in its state: no entry will bring it later. */
void group_announce_map(struct group *g);
/* Is nothing of it on its way to the disk or back? */
bool group_is_idle(const struct group *g);
/* The same as group_close() for a node that goes on: requests find their way anew. */
void group_leave(struct group *g);

/* ---- events ---- */

/* Takes a request whose key belongs to this group. It is answered at once (BUSY,
 * NO_SPACE, ...), or later; if this replica does not lead, it goes back through
 * router_submit(). */
void group_submit(struct group *g, struct request *req);
/* Takes a read of level session or stale, if this replica may answer it: at once, or
 * when it has applied what the token names. */
KV_MUST_CHECK enum request_verdict group_submit_local(struct group *g,
                                                      struct request *req);
/* Takes a linearizable read if it can. It is answered once this replica has applied
 * `rev`, which a leader named after a round that began later than the read, or returns
 * to the router when that takes too long. With req->wants_index, `rev` is a log
 * index. */
KV_MUST_CHECK enum request_verdict group_submit_at(struct group *g, struct request *req,
                                                   uint64_t rev);
/* Returns what a read that is forwarded now can show the leader in place of a ReadIndex
 * round, or zeros (raft/read.h). */
struct raft_confirmation group_read_confirmation(const struct group *g,
                                                 const struct request *req);
/* Returns true if the leader and any other voter are a majority. */
bool group_read_has_pairs(const struct group *g);
/* Returns the follower and the term for a READ_INDEX frame, or zeros if a round is
 * needed. A leader asks about the replica `follower`; a follower names itself. */
struct raft_confirmation group_read_question(const struct group *g, raft_id follower);
/* Returns the index that the reads which `c` confirms must wait for at the follower, or
 * 0 if they need a request that can wait or start a round. */
raft_index group_read_index(struct group *g, struct raft_confirmation c);
/* Returns true if `c` is what this replica would send with a forwarded read now. */
bool group_read_confirms(const struct group *g, struct raft_confirmation c);
/* Reads the rows of a kv.range whose subrequest this replica has completed with
 * reply_deferred(). io->at is the `at` of that reply, and advances to the state that is
 * read; the other members must be zero. The rows lie in `arena`. Returns false if the
 * range needs another subrequest, which can wait or report an error. */
KV_MUST_CHECK bool group_range_read(struct group *g, const struct rpc_request *q,
                                    struct arena *arena, struct reply_result *io);
/* What this replica says to a quorum read of a key; out->ok false: nothing. The value
 * lies in `arena` or in the state, valid until it changes. Returns false, without an
 * answer, while `wait` waits for the disk. */
struct peer_quorum_answer;
struct warm_wait;
KV_MUST_CHECK bool group_quorum_answer(struct group *g, struct kv_bytes key,
                                       struct warm_wait *wait, struct arena *arena,
                                       struct peer_quorum_answer *out);
/* Proposes a command of the server itself; leader only. No reply: its
 * effect is seen in the state. 0, KV_ENOTLEADER, KV_EBUSY. */
KV_MUST_CHECK int group_propose(struct group *g, const struct command *c);

/* The disk or quota is full: the log behind the checkpoint is given up. */
void group_on_no_space(struct group *g);
void group_on_message(struct group *g, const struct raft_msg *msg);
/* The oldest `writes` disk_log_add() of this group that were not yet reported are
 * durable. */
void group_on_log_done(struct group *g, const struct raft_persisted *persisted,
                       uint32_t writes);
void group_on_job(struct group *g, struct disk_job *job);
/* Something that it wanted from server/warm.h is in memory. */
void group_on_warm(struct group *g);
/* A hint that a peer's process died. */
void group_on_peer_down(struct group *g, uint32_t node);
/* That node's replica has applied the log up to this index. */
void group_on_peer_applied(struct group *g, uint32_t node, raft_index applied);
/* The node's `timing` has changed. */
void group_on_timing(struct group *g);
/* Makes a leader announce its commit index to the followers that lack it. */
void group_notice_send(struct group *g);
/* Tells the replica who should not lead. `preference` is borrowed. */
void group_on_preference(struct group *g, const struct raft_preference *preference);
/* Returns that member of the latest preference. */
enum raft_timer_part group_timer_part(const struct group *g);
/* The node's next ReadIndex round may begin. */
void group_on_read_round(struct group *g);
/* An operator vouches that nothing runs as this replica any more
 * (RAFT_EV_PEER_GONE). */
void group_on_peer_gone(struct group *g, raft_id replica);
/* A damaged entry or row was found, or a damaged entry came from a peer. */
void group_on_damage(struct group *g, const struct store_damage *damage);
/* Has this replica sum its stored rows now. If they contradict its own sums, its state
 * is lost. Calls during a check cause one more check. Safe while applying an entry. */
void group_check_suspect(struct group *g);
/* Returns when the latest check that found the rows sound began, or 0. */
uint64_t group_check_passed_ms(const struct group *g);
void group_on_fetched(struct group *g, raft_index index, struct kv_bytes record);
void group_tick(struct group *g);
/* Turn end: proposes and reads what queued, applies, serves. */
void group_flush(struct group *g);
/* Ends requests whose deadline passed. */
void group_expire(struct group *g, uint64_t now_ms);
/* Hands leadership to the replica on `node`. 0, KV_ENOTLEADER, KV_EBUSY. */
KV_MUST_CHECK int group_transfer(struct group *g, uint32_t node);
/* Returns the target node of this replica's last transfer, if that is of the current
 * term and was under way within `within_ms`. Otherwise returns 0. */
uint32_t group_tried_successor(const struct group *g, uint64_t within_ms);

/* Proposes another set of voters, learners and W among the replicas that exist; the
 * core makes the joint steps itself. Leader only; the effect is seen in group_config().
 * The caller tells the node (node_group_touch()). 0, KV_ENOTLEADER (also while it hands
 * over), KV_EBUSY (a change is going on, or the term is too young), KV_EINVAL. */
KV_MUST_CHECK int group_propose_config(struct group *g,
                                       const struct raft_config *config);

/* ---- looking in ---- */

/* Records (begin, begin + count] of a group for a message, from the tail or the log:
 * encoded bytes, valid until the next call or turn end. Returns how many, maybe 0. */
uint32_t group_records(struct group *g, raft_index begin, uint32_t count,
                       struct kv_bytes *out_records);
/* Bytes of a snapshot chunk to send; 0 or an error of snapshot_read. */
KV_MUST_CHECK int group_chunk(struct group *g, const struct raft_chunk *chunk,
                              uint8_t *out);

group_id group_id_get(const struct group *g);
uint64_t group_deadline_ms(const struct group *g);
/* The time that its entries carry, as far as this replica knows it, and the term of the
 * entry that told it. */
const struct clock *group_clock(const struct group *g, raft_term *out_term);
bool group_is_dirty(const struct group *g); /* group_flush() has something to do. */
/* Returns how long its commits take (server/latency.h), or 0 unless it leads. */
uint32_t group_commit_ms(const struct group *g);
bool group_is_leader(const struct group *g);
/* Returns why this replica stopped leading since the last call, or NULL. Static
 * text. */
const char *group_step_down_take(struct group *g);
/* Node that leads, 0 when unknown. */
uint32_t group_leader_node(const struct group *g);
/* The disk turned out to be an older copy: no promise before all voters were heard. */
void group_suspect_rollback(struct group *g);
/* Reports that generation_floor() has changed; see RAFT_EV_FLOOR. */
void group_on_floor(struct group *g, bool was_compared);
void group_raft_status(const struct group *g, struct raft_status *out);
const struct raft_config *group_config(const struct group *g);
/* Its core, to look into with the questions of raft/raft.h. */
const struct raft *group_raft(const struct group *g);
const struct state_meta *group_state_meta(const struct group *g);
struct state *group_state(struct group *g);
/* Its state may be shown to clients: not halted, lost or being replaced. */
bool group_can_show(const struct group *g);
/* How old its state can be (raft/fresh.h); RPC_AGE_UNKNOWN. */
uint64_t group_age_ms(const struct group *g);
/* The revision of what it applied last. */
uint64_t group_rev(const struct group *g);
/* At most the revision of the last entry that it knows to be committed. */
uint64_t group_commit_rev(const struct group *g);
/* Of the cluster map in its state; the group `meta` only. */
uint64_t group_map_epoch(const struct group *g);
/* Group meta: its users as a table (rpc/user.h), unless that has `known_rev`. */
KV_MUST_CHECK int group_users_read(struct group *g, uint64_t known_rev,
                                   struct arena *arena, struct kv_bytes *out_table,
                                   uint64_t *out_rev);
/* What is left of a key that ends then: at least 1, but 0 for 0. Without `is_long`
 * the result is capped at UINT32_MAX, which is all that older clients read. */
uint64_t group_left_ms(const struct group *g, uint64_t until_ms, bool is_long);
/* What it changed lately, for watches. */
struct history *group_history(struct group *g);
/* The bound of that: of a group that is watched, or is not. */
size_t group_history_bytes(const struct node *n, bool is_watched);
/* Requests that wait in it, writes and reads. */
uint32_t group_requests_count(const struct group *g);
/* Part of node_check(). */
void group_check(const struct group *g, bool is_quiet);
/* 0, or the KV_E* for which this replica stopped; the node goes on. */
int group_halted(const struct group *g);
/* Is the state that of its applied index? A replica that met damage or had no memory in
 * the middle of an entry may have done a part of it: it serves and stores nothing of
 * that. */
bool group_state_is_whole(const struct group *g);

/* ---- moves of slots (server/apply/move_rule.h) ---- */

/* Its replicated part in moves, as applied here. */
struct apply_move;
const struct apply_move *group_move_state(const struct group *g);
/* The move of the latest handoff that it has applied; 0: none. */
uint64_t group_version(const struct group *g);
bool group_owns(const struct group *g, uint16_t slot);
/* As apply_handoff_before(). */
struct move_handoff;
KV_MUST_CHECK int group_handoff_before(struct group *g, uint64_t move,
                                       struct move_handoff *out);
/* True if it has neither slots nor transaction decisions. */
bool group_is_drained(const struct group *g);
/* Returns false unless this replica drives the current move. */
struct peer_status_move;
bool group_move_progress(const struct group *g, struct peer_status_move *out);
/* The cluster map or the status of a node has changed. The caller touches the group. */
void group_on_reshard(struct group *g);

/* Counters for /metrics. */
raft_term group_term(const struct group *g);

struct group_stats {
    uint64_t proposals, applied, reads, not_done, unknown, busy;
    uint64_t reads_following; /* Of `reads`: linearizable, by a follower. */
    uint64_t reads_cold;      /* Reads that waited for the disk. */
    uint64_t role_changes, elections_won, checkpoints, snapshots_made,
        snapshots_installed;
    uint64_t receipts_scanned, receipts_expired;
    uint64_t elections_asked; /* Of elections_won: the leader before handed over. */
    uint64_t compactions;
    uint64_t txn_waits, txn_steps_back, txn_asked;
    uint32_t txn_open, txn_decisions; /* Now. */
    uint64_t leader_since_ms; /* Who leads has been so, on the node's clock; 0: ever. */
    uint64_t created_ms;      /* As in struct apply. */
    uint64_t overdue_ms;      /* See group_ttl_overdue_ms(). */
    uint64_t
        uncommitted_ms;  /* A leader's oldest uncommitted entry is at least so old. */
    bool is_overloaded;  /* The leader has lately refused a write as late. */
    bool has_full_links; /* Its writes have lately waited for the links. */
    uint64_t excess_ms;  /* When that or a refusal last happened; 0: never. */
    size_t tail_bytes, delta_bytes;
    bool state_lost; /* It waits for a snapshot of a leader. */
};
void group_stats_get(const struct group *g, struct group_stats *out);

#endif
