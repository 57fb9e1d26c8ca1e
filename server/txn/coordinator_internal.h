/* server/txn/coordinator_internal.h - state shared by the files of the coordinator.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_TXN_COORDINATOR_INTERNAL_H
#define KV_SERVER_TXN_COORDINATOR_INTERNAL_H

#include "common/util/dlist.h"
#include "server/apply/txn_record.h"
#include "server/request/verdict.h"
#include "server/txn/atomic_read.h"
#include "server/txn/coordinator.h"
#include "server/txn/coordinator_window.h"

/* One participant: a group and its share of a transaction. */
struct share {
    struct cross *cross;
    struct part_member member;
    struct kv_bytes txn;  /* The group's items, in the request's arena. */
    struct claims claims; /* Of `txn`, in the request's arena. */
    uint64_t version;     /* With a wide range: the group's, in the map of the split. */

    /* State of the current attempt. */
    raft_term term; /* In a parallel attempt: the group's, when it began. */
    bool is_sent;   /* The group may hold locks. */
    bool has_vote;  /* `member.rev`, `holds` and `vote` are valid. */
    bool has_ended;
    bool holds;
    int error; /* Of the latest reply. */
    struct vote vote;
    struct rpc_at at;
};

/* Where a compare or an operation was routed when the transaction was split. */
struct cross_route {
    struct kv_bytes item; /* In the request's body. */
    uint16_t slot, group; /* A wide range has KV_SLOTS, and goes to every group. */
};

enum cross_phase {
    CROSS_BEGIN,
    CROSS_BASES, /* Read-only: waits for the base revisions (atomic_read.h). */
    CROSS_READ,  /* Read-only: reads the keys. */
    CROSS_WAIT,  /* Waits for the first group's keys, holding no locks. */
    CROSS_PREPARE,
    CROSS_DECIDE,
    CROSS_END,
    CROSS_COLLECT,  /* Reads the stored results. */
    CROSS_COUNT,    /* Option w: counts replicas. */
    CROSS_DELEGATE, /* Another group coordinates. */
};

struct cross {
    struct node *node;
    struct request *req;         /* NULL if no client waits; only CROSS_END remains. */
    struct dlist_link link;      /* Among the node's transactions. */
    struct request_list retries; /* Copies of `req`, which wait for its reply. */
    struct cross *next_ready;
    enum cross_phase phase;
    uint32_t pending;  /* Replies outstanding in this phase. */
    uint64_t pause_ms; /* When the pause ends; 0 if not paused. */

    struct attempt_id id;
    uint64_t age; /* The wait-die timestamp, which all attempts share. */
    uint64_t begin_ms;
    uint32_t tries, waited_ms;
    uint32_t end_rounds; /* Rounds of txn.end without a client. */
    uint32_t attempt_timeout_ms;
    bool is_hurried;     /* The current PREPAREs have less time than the client. */
    bool is_patient;     /* The next ones will not. */
    struct share *first; /* Where the last attempt failed, or NULL. */

    /* The parallel order. */
    bool may_be_parallel;
    bool is_parallel;   /* The current attempt is. */
    bool has_overlap;   /* It conflicted with another one when it was submitted. */
    bool has_followers; /* It may be the `precursor` of another. */
    bool is_overdue;    /* It has followed one that did not finish in time. */
    /* It is paused until that one has sent its ENDs; or NULL. */
    struct cross *precursor;
    uint64_t started_ms; /* When it began its first attempt; 0: not yet. */

    /* A transaction that only reads. */
    struct atomic_read read; /* Has a part for each share, in the request's arena. */
    bool reads_both;         /* The branch is not known yet; see PART_WHOLE. */
    struct rpc_txn_result *else_results; /* Meanwhile; in the request's arena. */

    /* Delegation. */
    bool may_delegate;
    uint32_t place; /* In a delegate: the index of its group in `ats`. Otherwise 0. */
    struct rpc_at *ats; /* The delegate's, in the request's arena; or NULL. */
    uint32_t ats_count;

    /* Stored results. */
    struct kv_bytes label;       /* In the request's arena; empty if none are stored. */
    struct txn_records *records; /* Of the current round, in `kept`; or NULL. */
    uint64_t collect_deadline_ms;
    bool is_collected;      /* `results` are the stored ones. */
    bool are_records_final; /* All groups have replied, and will store no more. */

    /* The outcome. */
    enum rpc_txn_list list; /* The branch to apply; RPC_TXN_COMPARES for none. */
    bool succeeded, is_repeated;
    bool is_lost;       /* Results are missing. */
    bool drops_results; /* The reply has none, so they are neither kept nor stored. */
    uint64_t rev;
    uint32_t replicas;
    struct txn_sum sum;               /* The size of the results so far. */
    struct rpc_txn_result *results;   /* In the request's arena. */
    struct arena kept;                /* What the current attempt's results point to. */
    char text[KV_ERROR_TEXT_MAX + 1]; /* The error text of `failed`. */
    struct share *failed;             /* The share whose error is reported, or NULL. */

    struct cross_route *routes; /* One per item, in the request's arena. */
    bool has_wide_range;
    uint32_t routes_count;
    uint32_t shares_count;
    struct share shares[]; /* [0] is the coordinator's; in a delegate, [1] the first. */
};

/* True for the first group's share if that group prepares. */
static inline bool share_is_first(const struct share *s)
{
    const struct cross *x = s->cross;

    return x->is_parallel ? s == &x->shares[0] : x->place > 0 && s == &x->shares[1];
}

/* Returns the index of the first share that gets a PREPARE. */
static inline uint32_t cross_participants_begin(const struct cross *x)
{
    return x->is_parallel ? 0 : 1;
}

/* ---- coordinator.c ---- */

/* Starts the next phase of a transaction that is ready. May free `x`. */
void cross_step(struct cross *x);
/* Starts the next attempt, or ends the transaction at its deadline. May free `x`. */
void cross_attempt_begin(struct cross *x);
/* The subrequests of a phase are sent between these two. */
void cross_phase_begin(struct cross *x, enum cross_phase phase);
void cross_phase_end(struct cross *x);
/* `options` selects the client's options that the subrequest inherits. */
void share_send(struct share *s, enum rpc_method method, const struct part *p,
                uint64_t options, uint64_t deadline_ms);
/* Records a share's error. The client gets the first one that is not transient. */
void share_error_note(struct share *s, int code, struct kv_bytes text);
/* Returns the first share with this vote, or NULL. */
struct share *share_find_vote(struct cross *x, enum vote_word word);

/* ---- coordinator_parallel.c ---- */

enum {
    /* Each part lists the other groups, and asks them all after a failure. */
    CROSS_PARALLEL_GROUPS_MAX = 16,
    CROSS_OTHERS_BYTES_MAX = CROSS_PARALLEL_GROUPS_MAX * PART_MEMBER_BYTES,
};

/* Returns true if the next attempt can be parallel, and sets the terms of the
 * shares. */
bool cross_parallel_choose(struct cross *x);
/* Encodes the members other than `s`. */
struct kv_bytes share_others(const struct share *s,
                             uint8_t room[CROSS_OTHERS_BYTES_MAX]);
/* Chooses the branch from all votes. Returns false if it fails, as by an overflow. */
bool cross_parallel_branch_choose(struct cross *x);
/* Sends the deciding ENDs. */
void cross_parallel_decide(struct cross *x);

/* ---- coordinator_read.c ---- */

/* Starts an attempt of a read-only transaction. */
void cross_read_begin(struct cross *x, bool follows_error);
/* The steps after CROSS_BASES and CROSS_READ. The second may free `x`. */
void cross_read_on_bases(struct cross *x);
void cross_read_on_results(struct cross *x);
/* Records a group's reply in CROSS_READ. */
void cross_read_take(struct share *s, const struct rpc_reply *reply);
/* Returns true if the replies so far already exceed the limits of a transaction. */
bool cross_read_is_too_large(const struct cross *x);

/* ---- coordinator_table.c ---- */

/* Schedule cross_step(): for the next flush, or after a short pause. */
void cross_make_ready(struct cross *x);
void cross_make_pause(struct cross *x);
/* Pauses a transaction that has not started, and returns true, if an older one of this
 * node is about to lock its keys. */
bool cross_follow(struct cross *x);
/* Ends the pause of those that follow `x`. */
void cross_followers_resume(struct cross *x);
/* Needs a transaction without a request and without pending replies. */
void cross_free(struct cross *x);
/* Returns x->req, which the caller must complete, and clears it. */
struct request *cross_request_take(struct cross *x);
/* Only clears it, and leaves x->retries to the caller. */
void cross_request_clear(struct cross *x, bool is_done);
uint64_t cross_number_next(struct node *n);
struct heat_table *cross_heat(const struct node *n);
struct txn_window *cross_window(const struct node *n);

/* ---- coordinator_retry.c ---- */

/* Takes `req` if it repeats a transaction in progress. `oldest` is the node's oldest
 * one, or NULL. */
enum request_verdict cross_retry_wait(struct cross *oldest, struct request *req);
/* These empty x->retries, after x->req has been cleared. */
struct reply_result;
void cross_retries_answer(struct cross *x, const struct reply_result *result);
void cross_retries_resubmit(struct cross *x);
/* Ends those whose deadline has passed, and lowers *io_next_ms to the next one. */
void cross_retries_expire(struct cross *x, uint64_t now_ms, uint64_t *io_next_ms);

/* ---- coordinator_split.c ---- */

/* Returns true if no group has more than KV_TXN_OPS_MAX operations of `body`. */
bool cross_shares_fit(const struct node *n, struct kv_bytes body);
/* Splits a request's items by group; the shares must fit. Returns NULL if memory runs
 * out. The `place` of a delegated request is 0 if this node's map does not make its
 * group a participant. */
struct cross *cross_split(struct node *n, struct request *req);
/* Sets PART_GUARD if the part needs it, and returns the options that it inherits. */
uint64_t cross_guard_set(const struct cross *x, struct part *p);
/* Returns true if the map routes an item of x->req to another group than `x` does. */
bool cross_is_outdated(const struct cross *x);
/* Returns true if the group has gained or lost slots of a wide range since the
 * split. */
bool share_is_outdated(const struct share *s, const struct rpc_reply *reply);
/* Discards the results of an earlier attempt. */
void cross_results_clear(struct cross *x);
/* Copies a share's results for the branch that x->succeeded selects. */
void cross_results_take(struct share *s, const struct rpc_reply *reply);
/* Copies a share's results for both branches, from the reply to PART_WHOLE. */
void cross_branches_take(struct share *s, const struct rpc_reply *reply);
/* Adds the records in a reply to x->records. */
void cross_records_take(struct cross *x, const struct rpc_reply *reply);
/* Merges x->records into x->results. Returns false if a result is missing. */
bool cross_records_merge(struct cross *x);
/* Copies the whole outcome from a delegate's reply. */
void cross_outcome_take(struct share *s, const struct rpc_reply *reply);
/* Completes x->req with the combined results. */
void cross_answer(struct cross *x);

#endif
