/* server/group/write_path.c - the tables through which features take part in writes.
 *
 *   group_submit.c     1. admission      a leader takes a request, and queues a write
 *   group_propose.c    2. proposal       queued writes become log entries
 *   group_feed.c       3. observers      entries are appended,
 *   group_apply.c                        applied,
 *   group_reply.c                        and their requests completed
 *   group_wait.c       4. waiting lists  for requests that cannot go on yet
 *
 * Rows run from top to bottom, and each comment gives the reason for its row's
 * position. A gate either passes a request or takes it (enum request_verdict), after
 * which no later row sees it. A plain put on a healthy cluster passes every gate, and
 * group_command_propose() makes its command. A new mechanism is a row here, with its
 * function in the feature's own file. */
#include "server/group/write_path.h"

#include "server/feature/fill.h"
#include "server/backup/group_barrier.h"
#include "server/feature/group_eval.h"
#include "server/feature/group_pace.h"
#include "server/feature/group_preview.h"
#include "server/feature/group_replica_wait.h"
#include "server/feature/group_retry.h"
#include "server/feature/group_set_w.h"
#include "server/feature/group_time.h"
#include "server/auth/group_user.h"
#include "server/feature/group_witness.h"
#include "server/group/group_store.h"
#include "server/legacy/group_raise.h"
#include "server/lock/group_binding.h"
#include "server/lock/group_fence.h"
#include "server/lock/group_lock.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_read_claim.h"
#include "server/txn/group_txn.h"
#include "server/txn/group_txn_wait.h"

/* clang-format off */

/* ---- 1. admission: each request that reaches a leader, until a gate takes it ---- */

#define ADMISSION_GATES(X)                                                             \
    /* No leader of `meta` could serve a key, so that is not worth a reroute. */       \
    X(group_meta_admit)                                                                \
    /* All later gates rely on the leader's state. */                                  \
    X(group_leader_admit)                                                              \
    /* After a restore, even a refusal could show a revision that will be reused. */   \
    X(group_bootstrap_admit_jump)                                                      \
    /* Later gates read the key's slot, which must belong to this group. */            \
    X(group_move_admit)                                                                \
    /* Validates the parameters, and finds out whether a transaction spans groups. */  \
    X(group_method_admit)                                                              \
    /* Such a transaction returns in parts, which pass the other gates. */             \
    X(group_txn_admit_cross)                                                           \
    /* Reads have fences too. */                                                       \
    X(group_fence_admit)                                                               \
    /* Takes the reads. Only requests that need an entry go further. */                \
    X(group_read_admit)                                                                \
    /* Errors that a retry cannot change precede those that it can. */                 \
    X(group_replica_wait_admit)                                                        \
    /* Waiting for space or capacity cannot help a write whose stamp predates the      \
     * group. */                                                                       \
    X(group_bootstrap_admit_stamp)                                                     \
    /* A full disk needs an operator, so BUSY must not hide it. */                     \
    X(group_space_admit)                                                               \
    /* Overload shows in time before it fills a queue. */                              \
    X(group_admission_admit_in_time)                                                   \
    /* Bounds the queue and the unread replies. A full queue refuses retries too. */   \
    X(group_limits_admit)                                                              \
    /* Takes a retry whose first attempt is in the log, in place of the queue. */      \
    X(group_retry_admit)                                                               \
    /* Fetches rows from the disk, which pays only for a write that is queued. */      \
    X(group_eval_admit)

/* ---- 2. proposal ---- */

/* The leader proposes no queued write while one of these returns true. */
#define PROPOSAL_HOLDS(X)                                                              \
    /* Below a feature level, not even the next row may propose its commands. */       \
    X(group_raise_holds)                                                               \
    /* The group's first command precedes every write. */                              \
    X(group_bootstrap_holds)                                                           \
    /* Never holds. It refuses writes, which need not wait for the next two for        \
     * that. */                                                                        \
    X(group_space_check_queued)                                                        \
    /* A write is checked against the slots that the group has when it is applied. */  \
    X(group_move_holds)                                                                \
    /* Last, as it is brief: a new leader first asks the replicas for the time. */     \
    X(group_time_holds)

/* Each queued write, until a gate takes it or closes the batch. */
#define PROPOSAL_GATES(X)                                                              \
    /* The slot may have moved since admission. Then no other gate applies. */         \
    X(group_move_propose_write)                                                        \
    /* Precedes the gates that note the write as one that is being appended. */        \
    X(group_barrier_propose)                                                           \
    /* Precedes them for the same reason. */                                           \
    X(group_witness_propose)                                                           \
    /* A retry must not be evaluated, or take locks, a second time. */                 \
    X(group_retry_propose)                                                             \
    /* Makes the command of Redis commands, by evaluating them. */                     \
    X(group_eval_propose)                                                              \
    /* Makes any other command. The remaining gates read its keys. */                  \
    X(group_command_propose)                                                           \
    /* The last gate that can take a write, because a PREPARE that passes has          \
     * locks. */                                                                       \
    X(group_txn_wait_propose)                                                          \
    /* Invalidates fill tokens, which a write that waits should not do. */             \
    X(fill_propose)

/* After each batch. These undo what their gates did for writes not appended. */
#define BATCH_OBSERVERS(X)                                                             \
    /* Wakes the writes that waited for such a PREPARE. */                             \
    X(group_txn_wait_batch_ended)                                                      \
    /* Independent of the other row. */                                                \
    X(group_eval_batch_ended)

/* Each write that has been appended. */
#define PROPOSED_OBSERVERS(X)                                                          \
    /* A fill token is valid for one put. */                                           \
    X(fill_proposed)

/* ---- 3. observers of entries, on every replica ---- */

/* Each entry that is appended. No row depends on another. */
#define APPENDED_OBSERVERS(X)                                                          \
    /* Quorum reads must know the keys that unapplied entries change. */               \
    X(group_pending_appended)                                                          \
    /* Decides whether its commit gets a frame of its own. */                          \
    X(group_notice_appended)                                                           \
    /* A new leader must know of a handoff in its log. */                              \
    X(group_move_appended)                                                             \
    /* A follower reads the rows of conditional entries before their commit. */        \
    X(group_preview_appended)                                                          \
    /* Notes the entry's time, and whether it may grant a TTL. */                      \
    X(group_time_appended)

/* The next committed entry is not applied while one of these returns true. */
#define APPLY_HOLDS(X)                                                                 \
    /* Fetches its rows from the disk. */ \
    X(group_cold_delays)

/* Each entry, just before it is applied. */
#define APPLYING_OBSERVERS(X) \
    /* The history records the entry's changes with this time. */ \
    X(group_time_applying)

/* Each entry that has been applied. */
#define APPLIED_OBSERVERS(X)                                                           \
    /* Later rows ask whether the outcome may be told. */                              \
    X(group_witness_applied)                                                           \
    /* Schedules a checkpoint. It needs nothing from other rows, like the next one. */ \
    X(group_store_applied)                                                             \
    /* Makes bulk work wait for the followers. */                                      \
    X(group_pace_applied)                                                              \
    /* Watches get the entry's changes before the next two rows reset or move them. */ \
    X(group_history_applied)                                                           \
    /* Starts the history anew after a bootstrap, restore or rescue. */                \
    X(group_bootstrap_applied)                                                         \
    /* Tells features, router and watches of a handoff, before the next two rows act   \
     * on keys and locks. */                                                           \
    X(group_move_applied)                                                              \
    /* Only marks the parked requests, which resume after the batch. */                \
    X(group_txn_wait_applied)                                                          \
    /* Sets a timer of the new part, whose vote may be held back. */                   \
    X(group_txn_applied)                                                               \
    /* May take the request, which no later row needs. */                              \
    X(group_lock_applied)                                                              \
    /* Only in `meta`, as is the next row. Neither depends on another row. */          \
    X(group_user_applied)                                                              \
    /* Keeps a new map, which the node adopts later. */                                \
    X(group_meta_applied)                                                              \
    /* Hashes the state, which no row changes, so any position will do. */             \
    X(group_check_applied)

/* Each request whose entry has been applied, until a gate takes it. */
#define REPLY_GATES(X)                                                                 \
    /* Every later row tells the outcome, or acts on it. */                            \
    X(group_witness_reply)                                                             \
    /* For a part, a refused fence is a vote, so this precedes the fence. */           \
    X(group_txn_reply_applied)                                                         \
    /* Takes the reads, so that only writes go further. */                             \
    X(group_fence_reply)                                                               \
    /* This row and the next give their own meaning to error codes of other            \
     * writes. */                                                                      \
    X(group_lock_reply)                                                                \
    /* For a change of the map, KV_EEXIST means that another was applied first. */     \
    X(group_meta_reply)                                                                \
    /* Takes all other failures. Only successes go further. */                         \
    X(group_reply_error)                                                               \
    /* Adds `swapped` to the reply, before a later row may keep it. */                 \
    X(fill_reply)                                                                      \
    /* Subscribers need not wait for further replicas. */                              \
    X(group_eval_reply)                                                                \
    /* Keeps the finished reply, and so is last. */                                    \
    X(group_replica_wait_reply)

/* ---- 4. waiting lists: what a late request gets, and what a stop does ---- */

#define LIST(member) .list_offset = offsetof(struct group, member)

/* A list precedes the row whose timer requeues it. Otherwise, the order within each of
 * the two parts only decides the order of the replies. */
static const struct group_wait_row own_lists[] = {
    /* Writes that are not in the log have certainly not been applied. */
    {LIST(queued), .late = group_write_late, .stop = group_write_stopped},
    /* The outcome of those in the log is unknown. */
    {.timer = group_proposals_expire, .end = group_proposals_stop},
    /* Any replica can repeat a read, so this row reroutes those of the next three. */
    {LIST(reads_queued), .late = group_read_late, .timer = group_read_expire,
     .end = group_read_reroute_all},
    {LIST(reads_local), .timer = group_local_expire},
    {LIST(cold.reads[WARM_POINTS]), .late = group_cold_late},
    {LIST(cold.reads[WARM_SCANS]), .late = group_cold_late},
};

/* These stop first, because some of them return their writes to the queue. */
static const struct group_wait_row feature_lists[] = {
    /* A part of a transaction may have to give up long before its deadline. */
    {LIST(waiting.txn_keys), .timer = group_txn_wait_expire,
     .stop = group_reroute_later},
    /* A barrier has a time limit. Its end requeues the writes and answers the HOLD. */
    {LIST(waiting.barrier_writes), .late = group_write_late},
    {LIST(waiting.barrier_hold), .timer = group_barrier_expire,
     .end = group_barrier_stop},
    /* A late step reports what it waits for. The end of a move requeues PREPAREs. */
    {LIST(waiting.move_prepares), .late = group_write_late},
    {LIST(waiting.move_steps), .timer = group_move_expire, .end = group_move_stop,
     .is_background = true},
    /* Only the first change of W can be in the log. */
    {LIST(waiting.set_w), .late = group_set_w_late, .stop = group_set_w_stopped},
    /* A retry is not in the log itself, but its first attempt is. */
    {LIST(waiting.retries), .late = group_retry_late, .stop = group_reroute_now},
    /* The other replicas may have reached another outcome. */
    {LIST(waiting.witnesses), .late = group_witness_give_up,
     .stop = group_witness_give_up},
    /* The next leader can repeat these reads. */
    {LIST(waiting.witness_reads), .late = group_witness_read_late,
     .stop = group_reroute_later},
    /* These writes are applied, so they succeed in any case. */
    {LIST(waiting.replicas), .late = group_replica_wait_end,
     .stop = group_replica_wait_end},
    /* Read claims expire, whether or not a request waits. */
    {.timer = group_read_claim_expire, .end = group_read_claim_stop},
    {LIST(waiting.read_claims), .late = group_read_claim_late,
     .stop = group_reroute_later},
    /* Each fill token has a list and a timer of its own. */
    {.timer = group_fill_expire, .end = group_fill_stop},
    /* The lock has been granted or released already. */
    {LIST(waiting.bound_keys), .late = group_binding_late,
     .stop = group_binding_give_up},
    /* The end also reroutes the acquires, which wait in their leases. */
    {LIST(waiting.keepalives), .late = group_lock_keepalive_late,
     .end = group_lock_stop},
};

/* clang-format on */

/* ---- running the tables ---- */

enum request_verdict write_path_admit(struct group *g, struct request *req)
{
    enum request_verdict verdict = REQUEST_PASSED;

#define ADMIT(gate)                  \
    if (verdict == REQUEST_PASSED) { \
        verdict = gate(g, req);      \
    }
    ADMISSION_GATES(ADMIT)
    return verdict;
}

bool write_path_holds(struct group *g)
{
    bool holds = false;

#define HOLD(hold)       \
    if (!holds) {        \
        holds = hold(g); \
    }
    PROPOSAL_HOLDS(HOLD)
    return holds;
}

const char *write_path_late_remedy(const struct group *g)
{
    return group_raise_holds(g) ? RAISE_REMEDY : "try again, or use a longer timeout";
}

enum request_verdict write_path_propose(struct group *g, struct request *req,
                                        struct write_batch *b)
{
    enum request_verdict verdict = REQUEST_PASSED;

#define PROPOSE(gate)                                 \
    if (verdict == REQUEST_PASSED && !b->is_closed) { \
        verdict = gate(g, req, b);                    \
    }
    PROPOSAL_GATES(PROPOSE)
    return verdict;
}

void write_path_batch_ended(struct group *g, const struct write_batch *b)
{
#define BATCH_ENDED(observer) observer(g, b);
    BATCH_OBSERVERS(BATCH_ENDED)
}

void write_path_proposed(struct group *g, const struct request *req)
{
#define PROPOSED(observer) observer(g, req);
    PROPOSED_OBSERVERS(PROPOSED)
}

void write_path_appended(struct group *g, const struct raft_entry *e,
                         const struct command *c)
{
#define APPENDED(observer) observer(g, e, c);
    APPENDED_OBSERVERS(APPENDED)
}

bool write_path_holds_entry(struct group *g, const struct raft_entry *entry)
{
    bool holds = false;

#define HOLD_ENTRY(hold)        \
    if (!holds) {               \
        holds = hold(g, entry); \
    }
    APPLY_HOLDS(HOLD_ENTRY)
    return holds;
}

void write_path_applying(struct group *g, const struct raft_entry *entry)
{
#define APPLYING(observer) observer(g, entry);
    APPLYING_OBSERVERS(APPLYING)
}

void write_path_applied(struct group *g, struct applied_entry *a)
{
#define APPLIED(observer) observer(g, a);
    APPLIED_OBSERVERS(APPLIED)
}

enum request_verdict write_path_reply(struct group *g, struct request *req,
                                      const struct apply_result *r,
                                      struct reply_result *io_reply)
{
    enum request_verdict verdict = REQUEST_PASSED;

#define REPLY(gate)                          \
    if (verdict == REQUEST_PASSED) {         \
        verdict = gate(g, req, r, io_reply); \
    }
    REPLY_GATES(REPLY)
    return verdict;
}

enum {
    OWN_LISTS = KV_ARRAY_COUNT(own_lists),
    LISTS = OWN_LISTS + KV_ARRAY_COUNT(feature_lists),
};

static const struct group_wait_row *row_at(uint32_t i)
{
    return i < OWN_LISTS ? &own_lists[i] : &feature_lists[i - OWN_LISTS];
}

void write_path_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    for (uint32_t i = 0; i < LISTS; i++) {
        group_wait_expire(g, row_at(i), now_ms, io_next_ms);
    }
}

void write_path_stop(struct group *g)
{
    for (uint32_t i = 0; i < LISTS; i++) {
        group_wait_stop(g, row_at((OWN_LISTS + i) % LISTS));
    }
}

uint32_t write_path_waiting_count(const struct group *g)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < LISTS; i++) {
        count += group_wait_list(g, row_at(i))->count;
    }
    return count;
}

void write_path_check(const struct group *g, bool is_quiet)
{
    for (uint32_t i = 0; i < LISTS; i++) {
        const struct group_wait_row *row = row_at(i);

        group_list_check(g, group_wait_list(g, row), is_quiet && !row->is_background);
    }
}
