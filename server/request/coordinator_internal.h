/* server/request/coordinator_internal.h - what coordinator.c and coordinator_split.c
 * share. Private to them.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_REQUEST_COORDINATOR_INTERNAL_H
#define KV_SERVER_REQUEST_COORDINATOR_INTERNAL_H

#include "server/request/coordinator.h"

/* One group of a transaction. */
struct share {
    struct cross *cross;
    struct part_member member;
    struct kv_bytes txn; /* Its items, in the request's arena. */

    /* Of this try. */
    bool is_sent;  /* Its PREPARE: it may hold locks. */
    bool has_vote; /* Then `member.rev`, `holds` and `vote` are its vote. */
    bool has_ended;
    bool holds;
    int error; /* Of its last answer. */
    struct vote vote;
    struct rpc_at at;
};

enum cross_phase {
    CROSS_BEGIN,
    CROSS_COMPARE, /* A read's first round, */
    CROSS_READ,    /* and its second. */
    CROSS_WAIT,    /* For the first group's own keys, holding nothing. */
    CROSS_PREPARE,
    CROSS_DECIDE,
    CROSS_END,
    CROSS_COUNT, /* Option w: the replicas that hold it. */
};

struct cross {
    struct node *node;
    struct request *req; /* NULL: nobody waits, and only TELL is left. */
    struct cross *prev, *next;
    struct cross *next_ready;
    enum cross_phase phase;
    uint32_t pending;  /* Answers to come; with the last one it is ready. */
    uint64_t pause_ms; /* It is ready then; 0: it does not pause. */

    struct try_id id;
    uint64_t age; /* The same in all tries. */
    uint64_t begin_ms;
    uint32_t tries, waited_ms;
    uint32_t prepare_timeout_ms;
    struct share *first; /* Where the last try has failed; NULL: nowhere. */

    /* What came of it. */
    enum rpc_txn_list list; /* That the parts carry out; RPC_TXN_COMPARES: none. */
    bool succeeded, is_repeated;
    bool is_lost; /* Results are missing. */
    uint64_t rev;
    uint32_t replicas;
    struct txn_sum sum;               /* What a read has read so far. */
    struct rpc_txn_result *results;   /* In the request's arena. */
    char text[KV_ERROR_TEXT_MAX + 1]; /* Of the error of `failed`. */
    struct share *failed;             /* The one whose error counts; NULL: none. */

    uint32_t shares_count;
    struct share shares[]; /* The first group's first. */
};

/* ---- coordinator_split.c ---- */

/* A request's items by their groups. NULL: no memory. */
struct cross *cross_split(struct node *n, struct request *req);
/* Copies the results that a share has of the list x->succeeded. */
void cross_results_take(struct share *s, const struct rpc_reply *reply);
/* Ends x->req with all results. */
void cross_answer(struct cross *x);

#endif
