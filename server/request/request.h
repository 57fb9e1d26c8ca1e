/* server/request/request.h - one client request, from its first byte to its reply.
 *
 *   READING ──► WAITING ──► PROPOSED ──► REPLIED
 *      │           │  ▲         │           ▲
 *      │           ▼  │         └───────────┤
 *      │        FORWARDED ──────────────────┤
 *      └──────────────── READ_INDEX ────────┘
 *
 * A request comes from a pool, copies the message once into its own memory, and ends
 * in reply_*() (server/request/reply.h), exactly once. Every request has a deadline.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REQUEST_REQUEST_H
#define KV_SERVER_REQUEST_REQUEST_H

#include "common/base/arena.h"
#include "common/util/memory_usage.h"
#include "raft/types.h"
#include "rpc/msg.h"
#include "server/request/priority.h"
#include "server/request/verdict.h"
#include "server/warm.h"
#include "storage/store.h"

struct apply_result;
struct audit_note;
struct eval_quorum;
struct node;
struct reply_result;
struct change;
struct principal;
struct parked;
struct rpc_reply;

enum request_phase {
    REQ_READING,    /* Being decoded; nothing was done with it. */
    REQ_WAITING,    /* For a leader, in the router or in a group. */
    REQ_FORWARDED,  /* Sent to another node. */
    REQ_PROPOSED,   /* A write in the log at `pos`. */
    REQ_READ_INDEX, /* A read that waits for its index. */
    REQ_REPLIED,    /* Ended. */
    REQ_PHASES_COUNT,
};

enum request_origin {
    REQ_FROM_CONN,     /* A client's connection of this node. */
    REQ_FROM_PEER,     /* Another node forwarded it. */
    REQ_FROM_INTERNAL, /* This node itself (server/request/subrequest.h). */
    REQ_FROM_REDIS,    /* A Redis client of this node (server/redis/). */
};

enum {
    REQUEST_MAGIC = 0x52455155
};

/* The forwarding node. Numbers begin anew with each process: an answer to one that
 * is gone would end another request of the next one. */
struct request_asker {
    uint32_t node;
    uint64_t nonce; /* Of its process. */
    uint64_t id;    /* Its number for the request. */
    bool is_urgent; /* Its answer has more room on the link. */
};

/* Of a connection: what its reads get that name no level themselves (hello). */
struct read_defaults {
    uint64_t has; /* RPC_OPT_BIT() of level, r and max_age_ms; 0: nothing was said. */
    enum rpc_level level;
    uint32_t r;
    uint32_t max_age_ms;
};

/* A Redis command batch (server/redis/eval/eval.h), in the request's arena. */
struct request_run {
    struct kv_bytes body;
    bool frees;                 /* It only deletes. */
    bool is_own;                /* It touches only the front end's internal keys. */
    uint32_t count;             /* Evaluated: so many commands, */
    struct kv_bytes answers;    /* with these answers, */
    struct kv_bytes published;  /* and these messages for channels. */
    struct kv_bytes audit;      /* As eval_result.audit. */
    struct eval_quorum *quorum; /* The rows read so far (eval_quorum.h), or NULL. */
};

/* The leader's validation of a request's fences (server/lock/group_fence.c). */
struct request_fence {
    group_id group;   /* The validation holds only in this group, */
    uint64_t version; /* and only at this version of the group. */
    /* If the token is known not to be held: the lock's oldest token. Otherwise 0. */
    uint64_t not_held_oldest;
    /* Of a read whose mark was forgotten, or else 0: the group's revision when it asked
     * the lock's leader, and the oldest holder in the response. */
    uint64_t asked_rev, confirmed_oldest;
};

/* Where its time on this node went so far (server/stages.h). */
struct request_stages {
    uint64_t since_us; /* It has been in `now`. */
    uint32_t us[TRACE_STAGES];
    enum trace_stage now;
    uint32_t passed_to; /* The node whose answer it gets, or waits for; 0: none. */
    bool counts;        /* A client's, of keys, and not meant to wait. */
};

/* Hears the end of a request FROM_INTERNAL or FROM_REDIS. */
typedef void request_done(struct node *n, void *owner, const struct rpc_reply *reply);

struct request {
    uint32_t magic;
    enum request_phase phase;
    struct node *node;

    /* Where the answer goes. */
    enum request_origin origin;
    uint64_t conn; /* FROM_CONN */
    /* FROM_CONN, READING: those of its connection; NULL otherwise. */
    struct read_defaults *defaults;
    /* FROM_CONN, FROM_REDIS, READING: the client, if authentication is on. */
    struct principal *principal;
    struct audit_note *note;    /* For the audit log, in `arena`; or NULL. */
    struct request_asker asker; /* FROM_PEER */
    void *owner;                /* FROM_INTERNAL, FROM_REDIS */
    request_done *on_done;      /* The same. */

    /* What may spare a read its ReadIndex round in `confirmation_group`. */
    struct raft_confirmation confirmation;
    group_id confirmation_group;

    /* What is asked. */
    struct kv_bytes message; /* The whole message, in `arena`; FROM_REDIS: the batch. */
    struct rpc_request rpc;  /* Views into message. */
    struct kv_bytes txn;     /* kv.txn: its command's body, in `arena`. */
    struct change *change;   /* cluster.upgrade, .replace: what it does, in `arena`. */
    /* The option `under` of a fence as command_fence.outer, in `arena`; and how many of
     * these bytes are fences whose tokens the leader has validated. */
    struct kv_bytes outer_fences;
    size_t outer_fences_valid_bytes;
    struct request_fence fence;
    struct request_run run;
    uint16_t slot;
    group_id group;
    enum priority priority;
    uint16_t passed; /* By so many writes, in its group's queue. */
    bool is_write;
    bool has_no_receipt; /* It has waited for an entry that was not its own. */
    bool is_part;        /* Part of a range: `group` is asked, not the key. */
    bool may_defer;      /* Its sender can read the rows later (group_range_read()). */
    bool is_wide;        /* A transaction of several slots, */
    bool is_cross;       /* and of several groups (coordinator.h). */
    bool is_local;       /* A read that this replica answers without leading. */
    bool wants_index;    /* Its wanted_rev is a log index instead of a revision. */
    bool may_resend;   /* A deduplicated write that the router sends to a new leader. */
    bool may_be_held;  /* A write that is sent again: another node may have done it. */
    bool is_cancelled; /* FROM_INTERNAL: its owner's client has disconnected. */
    uint8_t restamps_left; /* Not 0 only if this node chose the stamp (once.h). */
    bool is_first_copy; /* Of a lock attempt: this very request was applied as new. */
    uint8_t level;      /* The feature level that it needs; 0: any (level_gate.h). */
    const char *level_feature; /* What needs that level, for the error message. */
    uint64_t deadline_ms;      /* On the node's clock. */
    uint64_t begin_us;
    struct request_stages stages;

    /* How it stands. */
    struct raft_pos pos;       /* PROPOSED: where its entry is. */
    struct reply_result *held; /* Its result, while too few replicas hold it. */
    /* While a witness has yet to confirm the entries up to that index: its result, or
     * NULL if `held` is its reply. */
    struct apply_result *outcome;
    raft_index outcome_index;
    struct parked *parked;    /* Its claims, once it has come by locks; in `arena`. */
    uint64_t wanted_rev;      /* is_local, linearizable: the leader's revision. */
    uint64_t local_ms;        /* is_local: when this replica took it, */
    uint64_t look_ms;         /* and when it looks why the read still waits. */
    struct warm_wait warm;    /* For rows that are not in the page cache. */
    uint64_t sent_forward_id; /* FORWARDED: this node's number for it. */
    uint32_t sent_to;         /* FORWARDED: the node. */
    uint32_t tries;           /* Attempts that certainly did nothing. */
    uint64_t retry_ms;        /* WAITING: not before. */
    uint64_t link_full_ms;    /* When it first waited for room on a link; 0: never. */

    struct request *prev, *next; /* Of the one list it is in. */
    struct arena arena;          /* Everything of this request; freed at its end. */
};

static inline bool request_is_redis_batch(const struct request *req)
{
    return rpc_method_kind(req->rpc.method) == RPC_KIND_RUN;
}

/* A list of requests; its owner knows what it means. */
struct request_list {
    struct request *head, *tail;
    struct request *ahead; /* The last one that a push has put ahead. */
    uint32_t count;
};

void request_list_push(struct request_list *l, struct request *req);
/* Behind `before`; NULL: it is the first. */
void request_list_insert(struct request_list *l, struct request *before,
                         struct request *req);
/* As a push; but an urgent read goes ahead of all other priorities. */
void request_list_push_read(struct request_list *l, struct request *req);
/* The same; but a release passes the writes that have nothing to do with its lock. If
 * the queue `is_held`, other writes pass much larger ones, and the steps that finish a
 * transaction go first. */
void request_list_push_write(struct request_list *l, struct request *req, bool is_held);
/* Moves all of `first` in front of those of `l`. */
void request_list_join(struct request_list *first, struct request_list *l);
void request_list_remove(struct request_list *l, struct request *req);
/* Takes the first one; NULL: the list is empty. */
struct request *request_list_pop(struct request_list *l);
/* Takes those whose deadline has come. The earliest one of the others lowers
 * *io_next_ms. */
struct request_list request_list_expire(struct request_list *l, uint64_t now_ms,
                                        uint64_t *io_next_ms);

struct request_pool; /* One per node; bounded in number and in bytes. */

/* requests_max  of ordinary requests (priority.h); bytes_max: of all. */
KV_MUST_CHECK int request_pool_new(struct node *n, uint32_t requests_max,
                                   size_t bytes_max, struct request_pool **out);
void request_pool_free(struct request_pool *p);

/* Takes a request in REQ_READING with a copy of `message`; rpc is not yet decoded.
 * 0, or KV_EBUSY when the number or the memory budget is used up. */
KV_MUST_CHECK int request_new(struct request_pool *p, struct kv_bytes message,
                              struct request **out);
/* The same, with the room of another priority than the ordinary one. */
KV_MUST_CHECK int request_new_in(struct request_pool *p, enum priority priority,
                                 struct kv_bytes message, struct request **out);
/* Returns true while more than half of the headroom for urgent requests is free. */
bool request_pool_has_half_reserve(const struct request_pool *p);
/* Would the pool have taken it in the priority that it is in now? */
bool request_fits_priority(const struct request *req);
/* Gives it back; reply.c only. Must be REQ_REPLIED and in no list. */
void request_free(struct request *req);
/* It has its turn soon (common/base/prefetch.h): the request itself, which may be NULL;
 * and later, when that has come, what it points to. */
void request_fetch(const struct request *req);
void request_fetch_rest(const struct request *req);
/* Requests in use. */
uint32_t request_pool_count(const struct request_pool *p);
/* Bytes of the budget that they hold. */
size_t request_pool_bytes(const struct request_pool *p);
/* Requests that were refused for load, by priority; admission.c counts them. */
uint64_t *request_pool_refusals(struct request_pool *p);

/* Calls `found` for each request in use. */
void request_pool_each(const struct request_pool *p,
                       void (*found)(const struct request *req, void *ctx), void *ctx);
/* Parts of node_check(): a list, and the pool. */
void request_list_check(const struct request_list *l);
void request_pool_check(const struct request_pool *p, uint64_t now_ms, bool is_quiet);

/* Moves the phase; asserts that the move is in the table. */
void request_move(struct request *req, enum request_phase to);
const char *request_phase_text(enum request_phase phase);

/* Adds the requests in use and those that the pool keeps for reuse. */
void request_pool_memory_add(const struct request_pool *p, struct memory_usage *u);

#endif
