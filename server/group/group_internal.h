/* server/group/group_internal.h - the state of a replica, and the calls between its
 * files. Features (server/group/group_features.h) build on both.
 *
 *   group.c           life, events, questions
 *   group_handlers.c  the functions that handle each method
 *   group_feed.c      the one call of raft_step(), and the duties of its update
 *   write_path.c      the tables through which features take part in requests
 *   group_wait.c      waiting lists, and the way back to the router
 *   group_submit.c    a leader takes a request, and queues it
 *   group_propose.c   queued writes into log entries
 *   group_proposals.c writes that wait for their entries
 *   group_notice.c    which commits are announced at once
 *   group_admission.c which queued writes are proposed, and which are refused
 *   group_command.c   the command that a request becomes
 *   group_own_command.c the server's own commands, such as expiries
 *   group_bootstrap.c a group's first command
 *   group_meta.c      what only `meta` does
 *   group_space.c     writes on a nearly full disk
 *   group_apply.c     committed entries into the state
 *   group_reply.c     their results to the requests
 *   group_read.c      ReadIndex batches, gets and ranges
 *   group_local.c     reads of what this replica has (levels session, stale)
 *   group_quorum.c    what this replica says to a quorum read
 *   group_cold.h      reads and entries that wait for pages from the disk
 *   group_store.h     checkpoints, compaction, the tail's front, log reads
 *   group_snapshot.h  snapshots out and in
 *   group_repair.c    damaged entries and rows
 *   group_check.c     consistency checks for tests
 *
 * Everything that happens later comes as an event of group.h; what has to be done but
 * must not be done on the stack of raft_step() is noted here and done in group_flush().
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_GROUP_GROUP_INTERNAL_H
#define KV_SERVER_GROUP_GROUP_INTERNAL_H

#include "common/base/err.h"
#include "server/apply/apply.h"
#include "server/apply/apply_receipt.h"
#include "server/recovery/revision_jump.h"
#include "server/apply/command.h"
#include "server/env.h"
#include "server/group/group.h"
#include "server/group/group_cold.h"
#include "server/group/group_features.h"
#include "server/apply/history.h"
#include "server/latency.h"
#include "server/node.h"
#include "server/group/pending.h"
#include "server/request/reply.h"
#include "server/group/log_tail.h"
#include "server/group/write_flow.h"
#include "server/stages.h"

enum {
    GROUP_MAGIC = 0x47524f50,
    GROUP_RING_CAP = 4096,     /* Proposed and not yet applied indexes with requests. */
    GROUP_READ_BATCHES = 128,  /* ReadIndex rounds asked for and not yet served. */
    GROUP_APPLY_BATCH = 64,    /* Entries between two rounds of replies. */
    GROUP_COSTLY_BYTES = 4096, /* Larger entries and batches take of apply_budget. */
    GROUP_APPLY_BYTES = 1024 * 1024, /* Read for entries applied in one go. */
    GROUP_NO_SPACE_MS = 1000,        /* Until a job is tried again on a full disk. */
    GROUP_FETCH_MS = 500,            /* Between two tries to get a damaged entry. */
    GROUP_FETCH_TRIES = 4, /* While a leader is known: then it is compacted there. */
    GROUP_EXPIRE_MS = 5,   /* Deadlines are looked at no more often than that. */
    GROUP_RENEW_MS = 2000, /* Between transfers for a rolled-back follower. */
    GROUP_REROUTE_MS = 10, /* Pause before a request tries its way again. */
};

/* The requests that wait for one RAFT_EV_READ, or that their followers confirmed. */
struct group_read_batch {
    uint64_t tag;
    bool confirmed;
    bool failed;      /* Leadership ended first. */
    raft_index index; /* confirmed: served once this is applied. */
    struct request_list requests;
};

/*  NONE ──► WANTED ──► INSTALLING ──► RESETTING ──► CLEARING ──► NONE
 *              └────────────┴── failed ──────────────────────────► */
enum group_install_phase {
    GROUP_INSTALL_NONE,
    GROUP_INSTALL_WANTED,     /* A checkpoint has to end first. */
    GROUP_INSTALL_INSTALLING, /* The state lane writes rows. */
    GROUP_INSTALL_RESETTING,  /* The log lane resets the log. */
    GROUP_INSTALL_CLEARING,   /* The state lane clears the mark. */
};

/* A row of the state is damaged, or an entry that no other replica has any more: only a
 * snapshot of the leader helps. Not stored: after a restart the damage is met again. */
struct group_lost {
    bool is_lost;     /* Until other rows are switched in. */
    bool is_absent;   /* The applied position and its configuration are lost too. */
    bool told;        /* The core knows, and goes without us until then. */
    raft_index least; /* The snapshot must not end before; 0: the checkpoint decides. */
};

/* Damaged entries. index 0: none. Neighbours are often damaged together: they are
 * repaired from the last one down, because an entry is known by what follows it. */
struct group_damage {
    raft_index index;        /* The first one. */
    raft_index wanted;       /* The one that is being fetched or repaired. */
    bool told;               /* The core knows that it is impaired. */
    bool repairing;          /* The repair job is under way. */
    uint64_t fetch_ms;       /* When peers are asked (again). */
    uint32_t tries;          /* How often they were asked while there was a leader. */
    uint64_t overwritten_by; /* Number of the disk write that replaces it; 0: none. */
    uint8_t *record;         /* repairing: the bytes that the job writes. */
};

/* A range's bounds as keys. */
struct range_bounds {
    struct kv_bytes begin, end;
    uint8_t begin_room[KV_KEY_BYTES_MAX];
    uint8_t end_room[KV_KEY_BYTES_MAX];
};

/* The requests that features keep waiting. Each list has a row in write_path.c. */
struct group_waiting {
    struct request_list txn_keys;       /* For keys that a transaction has locked. */
    struct request_list barrier_writes; /* For the end of a backup barrier. */
    struct request_list barrier_hold;   /* Its HOLD, until writes have drained. */
    struct request_list move_prepares;  /* Held back while transactions drain. */
    struct request_list move_steps;     /* move.step, until it is answered. */
    struct request_list set_w;          /* The first one is being carried out. */
    struct request_list retries;        /* For the entry of an earlier attempt. */
    struct request_list witnesses;      /* For the confirmation of their outcomes. */
    struct request_list witness_reads;  /* For the confirmation of what they show. */
    struct request_list replicas;       /* Applied writes that ask for more than W. */
    /* First rounds of atomic reads. Once one has its claim, its `pos` is the end of the
     * log at that time. */
    struct request_list read_claims;
    struct request_list bound_keys; /* For the deletion of a former lease's keys. */
    struct request_list keepalives; /* Of leases whose end is proposed. */
};

/* state's checkpoint <= applied <= commit; checkpoint <= durable <= last.
 *
 * What a heartbeat looks at comes first and what is large last: with a thousand idle
 * groups, lines of the processor's cache are what heartbeats cost. */
struct group {
    uint32_t magic;
    group_id id;
    raft_id self;
    int halted;              /* 0, or the KV_E* that stopped this replica. */
    const char *stop_reason; /* Why its requests were ended; NULL before that. */
    struct node *node;
    struct raft *raft;
    void *raft_memory;
    struct state *st;

    /* The state of each feature, which only its own files touch. */
    GROUP_FEATURES(GROUP_FEATURE_MEMBER)

    /* What the core said last. */
    bool feeding;
    bool dirty;                   /* group_flush() has something to do. */
    bool changed;                 /* node_group_changed() has to be told. */
    const char *step_down_reason; /* See group_step_down_take(). */
    enum raft_role role;
    raft_id leader;
    raft_term term;
    raft_index commit;
    uint64_t raft_deadline_ms;
    uint64_t now_ms; /* Of the last event; never goes back. */
    enum raft_timer_part timer_part;
    bool handing_over; /* Leader that takes no proposals: a transfer is going on. */
    raft_term transfer_term; /* In which the last transfer began. */
    uint32_t transfer_node;  /* Its target. */
    uint64_t transfer_ms;    /* When it was last under way. */
    uint64_t renew_ms;       /* No earlier transfer for a rolled-back follower. */
    struct raft_pos
        renew_goal; /* That follower must hold the last tick's commit index. */

    /* The state may not be used while it is replaced or damaged. */
    enum group_install_phase install_phase;
    struct group_damage damage;
    struct group_lost lost;

    /* Writes. */
    struct request_list queued; /* WAITING, in the order in which they came. */
    uint32_t proposed_count;
    bool propose_blocked;  /* The window or ring is full; wait for progress. */
    struct request **ring; /* PROPOSED: chain of index i at i % ring_max. */
    raft_index ring_begin; /* Requests have indexes in [ring_begin, ring_end). */
    raft_index ring_end;
    raft_index notice_upto; /* All followers need to know when this is committed. */
    raft_term matched_term; /* Of the last applied entry. */
    raft_term slots_term;   /* OWN_SLOTS was proposed in this term; 0 not yet. */
    raft_term jump_term;    /* A jump is being proposed in this term; 0 none. */

    struct commit_latency latency;
    struct write_flow flow;
    uint64_t flow_latency_ms; /* When its latency is updated next. */
    uint64_t shed_ms;         /* When the queue was last searched for late writes. */
    uint64_t refused_ms;      /* When a write was last refused as late; 0: never. */
    uint64_t links_full_ms;   /* When writes last waited for the links; 0: never. */

    /* Reads. */
    struct request_list reads_queued;
    struct request_list reads_local; /* Answered here, once enough is applied. */
    uint64_t tag_begin;              /* Batches in use: [tag_begin, tag_end). */
    uint64_t tag_end;
    uint32_t reads_waiting; /* Requests in batches. */
    uint64_t apply_ticket;  /* Not 0 while it waits for the node's apply_budget. */
    bool local_first;       /* Which reads are served first. */
    bool reads_blocked;     /* The core takes no more rounds; wait for one to end. */

    /* Requests that certainly did nothing and go back to the router. */
    struct request_list rerouted;
    uint64_t expire_ms; /* No deadline of a request here is earlier. */

    /* The log, as handed out. */
    struct raft_pos last;
    raft_index durable;  /* Entries up to here are on this node's disk. */
    raft_term hard_term; /* Newest hard state handed out. */
    raft_id hard_vote;
    uint64_t writes_added;  /* disk_log_add() calls. */
    uint64_t writes_done;   /* Of them durable. */
    uint64_t log_bytes;     /* Of all records appended since the group was opened. */
    uint64_t backlog_bytes; /* This group's part of node.backlog. */

    /* Apply. */
    struct kv_bytes *ahead; /* [ahead_begin, ahead_begin + ahead_count) */
    raft_index ahead_begin;
    uint32_t ahead_count;

    /* Parts. */
    struct group_waiting waiting;
    struct group_cold cold;
    struct apply apply;
    struct history history;
    struct log_tail tail;
    struct pending pending;
    struct arena records_arena; /* Of this turn: records, rows. */
    struct arena ahead_arena;   /* Records read from the log. */
    struct arena batch;         /* Commands of one PROPOSE. */

    struct group_options options;
    struct group_stats stats;
    struct group_read_batch batches[GROUP_READ_BATCHES]; /* Tag t at t % count. */
    struct disk_job repair_job;
};

/* ---- the types of the rows in write_path.c ---- */

struct write_batch;

/* An entry that has just been applied. */
struct applied_entry {
    const struct raft_entry *entry;
    struct apply_result *result;
    /* Its request, if that waits here. An observer that takes it sets this to NULL. */
    struct request *req;
};

typedef enum request_verdict group_admit_fn(struct group *g, struct request *req);
/* `req` is in g->queued, and a gate that takes it removes it from there. */
typedef enum request_verdict group_propose_fn(struct group *g, struct request *req,
                                              struct write_batch *b);
/* `c` is the entry's command, or NULL if it has no readable one. */
typedef void group_appended_fn(struct group *g, const struct raft_entry *e,
                               const struct command *c);
typedef void group_applied_fn(struct group *g, struct applied_entry *a);
/* *io_reply is sent if all gates pass the request. */
typedef enum request_verdict group_reply_fn(struct group *g, struct request *req,
                                            const struct apply_result *r,
                                            struct reply_result *io_reply);

/* ---- group.c ---- */

/* This replica cannot go on: unknown format, broken log or state. The node goes on. */
void group_halt(struct group *g, int code, const char *why);
void group_log(struct group *g, enum log_level level, const char *format, ...)
    KV_PRINTF(3, 4);
/* Makes group_expire() run by that time. */
static inline void group_expire_by(struct group *g, uint64_t at_ms)
{
    g->expire_ms = KV_MIN(g->expire_ms, at_ms);
}
/* group_flush() has something to do. */
static inline void group_wake(struct group *g)
{
    g->dirty = true;
}
static inline raft_index group_applied(const struct group *g)
{
    return state_meta_get(g->st)->applied.pos.index;
}
/* True once all entries of earlier terms are applied. Background work waits for this,
 * and never for the commit index, which a busy replica does not reach. */
static inline bool group_has_applied_term(const struct group *g)
{
    return state_meta_get(g->st)->applied.pos.term == g->term;
}
static inline void group_backlog_set(struct group *g, uint64_t bytes)
{
    g->node->backlog.bytes = g->node->backlog.bytes - g->backlog_bytes + bytes;
    g->backlog_bytes = bytes;
}
/* May a put be proposed after `more_bytes` of others? The second half of the limit is
 * for groups without a backlog, so that one group cannot keep all of it. */
static inline bool group_backlog_has_room(const struct group *g, uint64_t more_bytes)
{
    const struct group_backlog *b = &g->node->backlog;
    bool is_first = g->backlog_bytes + more_bytes == 0;

    return !b->is_limited || g->id == NODE_META_GROUP ||
           b->bytes + more_bytes < (is_first ? b->bytes_max : b->bytes_max / 2);
}
static inline bool group_leads(const struct group *g)
{
    return g->halted == 0 && g->role == RAFT_LEADER;
}
/* A leader that serves nothing until its group's revisions have jumped. */
static inline bool group_owes_jump(const struct group *g)
{
    return g->node->may_owe_jump && group_leads(g) && revision_jump_is_due(g->node, g);
}
/* The group's revisions begin anew, by an entry of this term or a snapshot up to one.
 * An entry of an earlier term may be from before the rollback. */
static inline void group_jumped(struct group *g, raft_term term)
{
    if (g->node->may_owe_jump && term == g->term && g->leader != 0) {
        revision_jump_seen(g->node, g->id);
    }
    g->jump_term = term == g->term ? 0 : g->jump_term;
}
/* A data group's leader that has yet to tell the group which slots are its own. */
static inline bool group_wants_slots(const struct group *g)
{
    return group_leads(g) && g->id != NODE_META_GROUP && !g->apply.has_slots;
}

/* ---- group_handlers.c ---- */

typedef void group_command_fn(const struct group *g, const struct request *req,
                              struct command *io);

/* The result of a read handler that has completed, rerouted or kept its request. */
enum {
    GROUP_READ_TAKEN = 1
};

typedef int group_read_fn(struct group *g, struct request *req,
                          struct reply_result *io);

/* server/handlers.h describes the members. */
struct group_handler {
    enum request_verdict (*validate)(struct group *g, struct request *req);
    group_read_fn *read;
    group_command_fn *command;
};

extern const struct group_handler group_handlers[RPC_METHODS_COUNT];

/* ---- group_check.c ---- */

/* Hashes the state at the indexes at which replicas compare it. */
group_applied_fn group_check_applied;

/* Asserts that the list is intact, that group_expire() will run in time for each of its
 * requests, and, if `is_quiet`, that it is empty. */
void group_list_check(const struct group *g, const struct request_list *l,
                      bool is_quiet);

/* ---- group_feed.c ---- */

/* Notes the keys that an unapplied entry will change (pending.h). */
group_appended_fn group_pending_appended;

/* Gives the core one event and carries out its update. Returns what raft_step()
 * returned, or g->halted. */
int group_feed(struct group *g, struct raft_event *ev);
int group_feed_kind(struct group *g, enum raft_event_kind kind);
/* Adds a write of this group that is not one of the core's (compaction, reset). */
void group_log_add(struct group *g, struct log_write *w);
/* The core's access to the log. */
struct raft_log_reader group_reader(struct group *g);

/* ---- group_admission.c ---- */

/* Returns how many of the first `max` queued writes may be appended now. */
uint32_t group_admission_count(struct group *g, uint32_t max);
/* Refuses a new write if the log's backlog would make it late. */
KV_MUST_CHECK enum request_verdict group_admission_admit_in_time(struct group *g,
                                                                 struct request *req);
/* Call after proposing. Refuses the queued writes that cannot commit in time. */
void group_admission_shed(struct group *g);
/* Fills the fields that tell an operator why writes wait. */
void group_admission_stats_get(const struct group *g, struct group_stats *out);

/* ---- group_submit.c ---- */

#define GROUP_REPLIES_UNREAD "too many replies are unread; read them and try again"

/* These return a request to the router unless this replica leads, run its method's
 * `validate` handler, and refuse a write that exceeds the limit of a queue. */
group_admit_fn group_leader_admit, group_method_admit, group_limits_admit;
/* Completes a request with BUSY, and with a retry delay that follows the queue. */
void group_refuse_busy(struct group *g, struct request *req, const char *why);
/* Queues a read that has been served, but whose answer needs an entry. */
void group_submit_served_read(struct group *g, struct request *req);

/* ---- group_space.c ---- */

/* Refuses or reroutes a write that a full disk cannot store. */
group_admit_fn group_space_admit;
/* The same for the writes that were queued before a disk was found full. Returns false,
 * since the others need not wait. */
bool group_space_check_queued(struct group *g);
/* Returns how many of the first `max` queued writes a nearly full disk has room for. */
uint32_t group_space_count(const struct group *g, uint32_t max);

/* ---- group_bootstrap.c ---- */

/* The first reroutes all requests while group_owes_jump(). The second refuses a write
 * that was first sent before the group's history began. */
group_admit_fn group_bootstrap_admit_jump, group_bootstrap_admit_stamp;
/* Returns true until the group's first command is applied, and proposes it. */
bool group_bootstrap_holds(struct group *g);
/* Refuses the queued writes that were first sent before the history began. */
void group_bootstrap_refuse_queued(struct group *g);
/* Starts the history anew when such a command is applied. */
group_applied_fn group_bootstrap_applied;

/* ---- group_meta.c ---- */

/* Refuses a request for keys that has reached `meta`. */
group_admit_fn group_meta_admit;
/* Validates a change of the cluster map (server/handlers.h). */
group_admit_fn group_meta_request;
/* Adopts a new map, and tells a change that another one was applied first. */
group_applied_fn group_meta_applied;
group_reply_fn group_meta_reply;

/* ---- group_wait.c ---- */

/* Adds a request to the end of one of the group's lists. The list's row in write_path.c
 * says what happens at the request's deadline, and if the replica stops. */
void group_wait(struct group *g, struct request_list *list, struct request *req);
/* The same, but behind `before`, or first if that is NULL. */
void group_wait_behind(struct group *g, struct request_list *list,
                       struct request *before, struct request *req);
/* The same for g->queued, in which priority and size decide the place. */
void group_wait_write(struct group *g, struct request *req);

struct group_wait_row;
/* Carry out one row of that table. */
void group_wait_expire(struct group *g, const struct group_wait_row *row,
                       uint64_t now_ms, uint64_t *io_next_ms);
void group_wait_stop(struct group *g, const struct group_wait_row *row);
const struct request_list *group_wait_list(const struct group *g,
                                           const struct group_wait_row *row);

/* Returns a request that has had no effect to the router, at the end of group_flush().
 * With `later`, the router first waits for GROUP_REROUTE_MS. */
void group_reroute(struct group *g, struct request *req, bool later);
void group_reroute_now(struct group *g, struct request *req);
void group_reroute_later(struct group *g, struct request *req);
void group_reroute_list(struct group *g, struct request_list *l, bool later);
void group_reroute_flush(struct group *g);

/* ---- group_propose.c ---- */

/* The queued writes on their way into one proposal. */
struct write_batch {
    raft_index first_index; /* Of the entries that they would become. */
    uint32_t count;
    size_t bytes;
    /* The first ones may be Redis commands, which are evaluated before they are
     * appended. */
    uint32_t evaluated_count;
    bool is_closed;  /* The write at hand stays queued, and so do all later ones. */
    bool is_blocked; /* It would not pass in a new batch either. */

    /* Of the write at hand, once a gate has made it. */
    struct command command;
    bool is_evaluated;

    struct raft_proposal items[RAFT_PROPOSALS_MAX];
};

/* Returns the index that the write at hand would get. */
static inline raft_index write_batch_index(const struct write_batch *b)
{
    return b->first_index + b->count;
}

/* Proposes the queued writes, or reroutes them if this replica does not lead. */
void group_propose_flush(struct group *g);
/* Returns the payload of a command of `bytes`, in g->batch. It is NULL without
 * memory. */
struct kv_bytes group_propose_encode(struct group *g, const struct command *c,
                                     size_t bytes);
/* Complete a write that is not in the log: at its deadline, and at a stop. */
void group_write_late(struct group *g, struct request *req);
void group_write_stopped(struct group *g, struct request *req);

/* ---- group_own_command.c ---- */

/* As group_propose(), but also while group_move_holds(). */
KV_MUST_CHECK int group_propose_now(struct group *g, const struct command *c);

/* ---- group_proposals.c ---- */

/* Returns how many more writes can wait for their entries. */
uint32_t group_proposals_room(const struct group *g);
/* Keeps a write until the entry at `pos` is applied. */
void group_proposals_add(struct group *g, struct request *req, struct raft_pos pos);
/* Removes and returns the requests of all terms at `index`, chained by `next`. */
struct request *group_proposals_take(struct group *g, raft_index index);
/* Moves the writes in (after, upto] to the stage `next` of their latency statistics,
 * which is TRACE_PEERS or TRACE_APPLY. */
void group_proposals_stage(struct group *g, raft_index after, raft_index upto,
                           enum trace_stage next);
/* An entry of `term` is committed at `after`. Reroutes the later proposals of older
 * terms, which can never be committed. */
void group_proposals_outdated(struct group *g, raft_index after, raft_term term);
/* Completes the writes up to `index` with UNKNOWN: a snapshot does not say which terms
 * its entries had. */
void group_proposals_lost(struct group *g, raft_index index);
/* The same for those whose deadline has passed, and for all as the replica stops. */
void group_proposals_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
void group_proposals_stop(struct group *g);
/* Completes a request whose entry may still be applied. */
void group_write_end_unknown(struct group *g, struct request *req, const char *why);

/* ---- group_notice.c ---- */

group_appended_fn group_notice_appended;
/* As raft_links.commit_wanted; `ctx` is the group. */
raft_index group_notice_wanted(void *ctx, raft_id to);

/* ---- group_reply.c ---- */

/* Completes a write with the result of an applied entry, or reroutes it. */
void group_reply(struct group *g, struct request *req, const struct apply_result *r);
/* Takes a write that has failed, or whose result is incomplete. */
group_reply_fn group_reply_error;

/* ---- group_apply.c ---- */

/* Tells the node's watches of a change, or that the history has lost one. */
group_applied_fn group_history_applied;

void group_apply_flush(struct group *g);
/* Returns false, and wakes the group, if costly work must wait for a later turn. The
 * caller charges the work to the node's apply_budget. */
bool group_budget_admit(struct group *g);
/* Gets an unapplied entry's record if it is in memory. */
bool group_apply_peek(const struct group *g, raft_index index, struct kv_bytes *out);
/* Halts or repairs the replica, as the error of apply_entry() at `index` requires. */
void group_apply_failed(struct group *g, int rc, raft_index index);
/* Forgets records read ahead: the log changed underneath. */
void group_apply_forget(struct group *g);

/* ---- group_read.c ---- */

/* Takes a request that needs no log entry, as a linearizable read. */
group_admit_fn group_read_admit;
void group_read_flush(struct group *g);
/* The core answered a read. */
void group_read_confirmed(struct group *g, const struct raft_read *read);
void group_read_serve(struct group *g);
/* Completes a read whose deadline has passed; the second one finds such reads in the
 * batches. */
void group_read_late(struct group *g, struct request *req);
void group_read_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);
void group_read_reroute_all(struct group *g);
/* Readers of large values must not keep the node from sending its heartbeats: has
 * this turn given them enough? The next one begins with the first group without any. */
bool group_share_is_used(struct group *g);
/* Surround a read that may pass many rows, as state_gather_begin() and
 * state_gather_end() do. They charge apply.looked_bytes, the work that the read's
 * result does not show, to this turn's share, even if the read fails. */
void group_read_pass_begin(struct group *g);
KV_MUST_CHECK int group_read_pass_end(struct group *g, int rc);
struct rpc_at group_at(const struct group *g, uint64_t rev);
/* Serves a read from the current state with its method's handler. Depending on the
 * method's claims, the read first waits for prepared transactions, and is rerouted if
 * the group lacks its slot. The handler's errors go to group_read_fail(). For
 * RPC_CLAIMS_KEY, KV_ENOTFOUND is no error: the reply is sent as the handler left
 * it. */
void group_read_answer(struct group *g, struct request *req);
/* Takes a request that failed to read the state. With KV_ECOLD it waits for the disk,
 * and with KV_ENOMEM it gets BUSY. Any other `rc` means that the replica is damaged.
 * `what` selects the wording of the error. */
void group_read_fail(struct group *g, struct request *req, enum rpc_claims what,
                     int rc);
/* Read handlers (server/handlers.h) of kv.get, kv.range and kv.count. */
group_read_fn group_read_get, group_read_range, group_read_count;

/* False: no key can lie between them. */
bool group_range_bounds(struct kv_bytes begin, struct kv_bytes end,
                        struct range_bounds *out);

/* ---- group_local.c ---- */

/* Does its token name a revision from before the group was founded? */
bool group_token_is_older(const struct group *g, const struct request *req);
void group_local_serve(struct group *g);
void group_local_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms);

/* ---- group_command.c ---- */

/* The command of a write or txn.ask, or a read's fence mark; views into the message. */
void group_command_of(const struct group *g, const struct request *req,
                      struct command *out);
/* Makes the command of the write at hand, unless an earlier gate has evaluated it. */
group_propose_fn group_command_propose;
/* Command handlers (server/handlers.h). */
group_command_fn group_command_put, group_command_del, group_command_touch,
    group_command_cas, group_command_getset, group_command_incr, group_command_txn,
    group_command_delrange, group_command_map;

/* Some slot that the group owns, the same as long as it owns the same ones. */
uint16_t group_any_slot(const struct group *g);

/* ---- group_repair.c ---- */

/* The entry at `index` failed its checksum. Safe on the stack of raft_step(). */
void group_entry_damaged(struct group *g, raft_index index);
/* A row failed its checksum. Safe on the stack of raft_step(). */
void group_state_damaged(struct group *g);
/* The store has a log for this replica, but no state. */
void group_state_absent(struct group *g);
/* Returns the configuration at the applied index. It has no voters if it is unknown. */
const struct raft_config *group_applied_config(const struct group *g);
/* Other rows were switched in. */
void group_state_replaced(struct group *g);
/* Disk write number `write` replaces everything from `first` on. */
void group_repair_overwritten(struct group *g, raft_index first, uint64_t write);
void group_repair_flush(struct group *g);
/* When peers are to be asked (again); UINT64_MAX when they are not. */
uint64_t group_repair_deadline_ms(const struct group *g);
void group_repair_job(struct group *g, struct disk_job *job);
/* Looks for the first damaged entry in [from, last]; 0 when there is none. */
raft_index group_repair_scan(struct group *g, raft_index from, raft_index last);

#endif
