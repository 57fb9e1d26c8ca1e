/* server/request/index_read.c - asks leaders how far they are. */
#include "server/request/index_read.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "rpc/peer/peer_read_index.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/stages.h"

enum {
    INDEX_READ_ASK_MS = 100,
};

/* A question that is not answered by then is given up: its reads go to the leader.
 * Only reads that have twice as much time left ask. It takes a round trip to the
 * leader, and one or two of the leader's. */
static uint64_t ask_timeout_ms(const struct node *n)
{
    return INDEX_READ_ASK_MS + 3 * (uint64_t)n->timing.trip_ms;
}

/* One group's question. */
struct index_ask {
    group_id group;
    uint64_t deadline_ms;
    struct request_list waiting;   /* For the answer. */
    struct peer_question question; /* In a batch. */
    struct index_ask *next;        /* Of those that are not sent yet, or of a batch. */
};

/* The questions of one READ_INDEX frame. */
struct index_batch {
    uint64_t id, deadline_ms;
    uint32_t node, count;
    struct index_ask *asks;
    struct index_batch *next;
};

struct index_reads {
    struct index_ask *open[KV_GROUPS_MAX]; /* Not sent yet, or NULL. */
    struct index_ask *first;               /* The same, as a list. */
    struct index_batch *sent, **sent_end;  /* In flight, oldest first. */
    uint64_t due_ms;                       /* No batch in flight expires earlier. */
    uint64_t batch_id;                     /* Of the last one. */
    bool has_passed_reads; /* To a leader on this node, during this flush. */
};

int index_reads_new(struct index_reads **out)
{
    struct index_reads *rs = kv_mem_zalloc(sizeof *rs);

    if (rs == NULL) {
        return KV_ENOMEM;
    }
    rs->sent_end = &rs->sent;
    rs->due_ms = UINT64_MAX;
    *out = rs;
    return 0;
}

static struct index_ask *ask_take(struct index_ask **list)
{
    struct index_ask *ask = *list;

    *list = ask->next;
    return ask;
}

/* Takes a batch that is in flight. */
static struct index_batch *sent_take(struct index_reads *rs, struct index_batch **at)
{
    struct index_batch *b = *at;

    *at = b->next;
    rs->sent_end = b->next == NULL ? at : rs->sent_end;
    rs->due_ms = rs->sent == NULL ? UINT64_MAX : rs->due_ms;
    return b;
}

/* ---- answers ---- */

/* The leader has named a revision or a log index, or nothing (0): the reads go on. */
static void ask_end(struct node *n, struct index_ask *ask, uint64_t at, bool is_index)
{
    struct group *g = node_group(n, ask->group);
    struct request *req;

    while ((req = request_list_pop(&ask->waiting)) != NULL) {
        req->wants_index = is_index;
        if (at == 0 || g == NULL || group_submit_at(g, req, at) == REQUEST_PASSED) {
            req->tries++; /* Not here again. */
            router_submit(n, req);
        }
    }
    if (g != NULL) {
        node_group_touch(n, ask->group);
    }
    kv_mem_free(ask);
}

static void ask_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    ask_end(n, owner, reply->error == 0 ? reply->at.rev : 0, false);
}

/* Passes the reads to the leader on this node, which starts a round unless `c` confirms
 * them. */
static void ask_end_leading(struct node *n, struct index_ask *ask, struct group *g,
                            struct raft_confirmation c)
{
    struct request *req;

    node_group_touch(n, ask->group);
    n->index_reads->has_passed_reads = true;
    while ((req = request_list_pop(&ask->waiting)) != NULL) {
        req->confirmation = c;
        req->confirmation_group = ask->group;
        group_submit(g, req);
    }
    kv_mem_free(ask);
}

void index_reads_free(struct node *n)
{
    struct index_reads *rs = n->index_reads;

    while (rs != NULL && rs->sent != NULL) {
        struct index_batch *b = sent_take(rs, &rs->sent);

        while (b->asks != NULL) {
            ask_end(n, ask_take(&b->asks), 0, false);
        }
        kv_mem_free(b);
    }
    while (rs != NULL && rs->first != NULL) {
        rs->open[rs->first->group] = NULL;
        ask_end(n, ask_take(&rs->first), 0, false);
    }
    kv_mem_free(rs);
    n->index_reads = NULL;
}

/* ---- a question that goes alone ---- */

/* It is a range that ends where it begins: only the answer's `at` is wanted. */
static bool is_question(const struct rpc_request *q)
{
    return q->method == RPC_KV_RANGE && q->begin.len > 0 &&
           kv_bytes_equal(q->begin, q->end);
}

static void ask_alone(struct node *n, struct index_ask *ask)
{
    static const uint8_t nowhere[] = {0};
    struct group *g = node_group(n, ask->group);
    struct rpc_request q;

    if (g != NULL && group_is_leader(g)) {
        ask_end_leading(n, ask, g, (struct raft_confirmation){0});
        return;
    }
    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = q.end = kv_bytes(nowhere, sizeof nowhere);
    subrequest_group(n, ask->group, &q, ask->deadline_ms, ask_done, ask);
}

/* ---- batches ---- */

/* Frees a batch and passes on its reads. `answers` is NULL if there is no reply. */
static void batch_end(struct node *n, struct index_batch *b, const uint64_t *answers)
{
    for (uint32_t i = 0; i < b->count; i++) {
        struct index_ask *ask = ask_take(&b->asks);
        struct group *g = node_group(n, ask->group);

        if (answers == NULL || answers[i] == 0 || g == NULL) {
            ask_alone(n, ask);
        } else if (ask->question.is_from_leader) {
            ask_end_leading(n, ask, g, ask->question.confirmation);
        } else {
            ask_end(n, ask, answers[i], true);
        }
    }
    kv_mem_free(b);
}

/* Returns the batch for the leader of a followed group, and may add it to the list.
 * NULL: the question goes alone. */
static struct index_batch *batch_of_follower(struct node *n, struct index_batch **list,
                                             struct index_ask *ask,
                                             const struct group *g)
{
    uint32_t node = group_leader_node(g);
    struct index_batch *b = *list;

    ask->question.confirmation = group_read_question(g, 0);
    if (ask->question.confirmation.term == 0) {
        return NULL;
    }
    while (b != NULL &&
           (b->node != node || b->count == step_size(PEER_QUESTIONS_MAX))) {
        b = b->next;
    }
    if (b == NULL && peers_is_responsive(n, node)) {
        b = kv_mem_zalloc(sizeof *b);
        if (b != NULL) {
            *b = (struct index_batch){
                .node = node, .deadline_ms = UINT64_MAX, .next = *list};
            *list = b;
        }
    }
    return b;
}

/* Returns a batch for a node whose replica can confirm this leader, or NULL. */
static struct index_batch *batch_of_leader(struct node *n, struct index_batch *b,
                                           struct index_ask *ask, const struct group *g)
{
    for (; b != NULL; b = b->next) {
        ask->question.confirmation =
            group_read_question(g, node_replica_on(n, ask->group, b->node));
        if (ask->question.confirmation.term != 0 &&
            b->count < step_size(PEER_QUESTIONS_MAX)) {
            break;
        }
    }
    return b;
}

/* Moves the questions of led groups, or of followed groups, from `asks` to batches. */
static void batches_fill(struct node *n, struct index_ask **asks,
                         struct index_batch **batches, bool is_led)
{
    while (*asks != NULL) {
        struct index_ask *ask = *asks;
        const struct group *g = node_group(n, ask->group);
        struct index_batch *b = NULL;

        if (g != NULL && group_is_leader(g) == is_led) {
            b = is_led ? batch_of_leader(n, *batches, ask, g)
                       : batch_of_follower(n, batches, ask, g);
        }
        if (b == NULL) {
            asks = &ask->next;
            continue;
        }
        *asks = ask->next;
        ask->question.group = ask->group;
        ask->question.is_from_leader = is_led;
        ask->next = b->asks;
        b->asks = ask;
        b->count++;
        b->deadline_ms = KV_MIN(b->deadline_ms, ask->deadline_ms);
    }
}

static void batch_send(struct node *n, struct index_batch *b)
{
    struct index_reads *rs = n->index_reads;
    struct peer_read_index frame;

    frame.id = b->id = ++rs->batch_id;
    frame.count = 0;
    for (const struct index_ask *ask = b->asks; ask != NULL; ask = ask->next) {
        frame.questions[frame.count++] = ask->question;
    }
    if (!peers_read_index(n, b->node, &frame)) {
        batch_end(n, b, NULL);
        return;
    }
    b->next = NULL;
    *rs->sent_end = b;
    rs->sent_end = &b->next;
    rs->due_ms = KV_MIN(rs->due_ms, b->deadline_ms);
}

/* Closes the open questions before their terms are read, and sends them. */
static void asks_send(struct node *n)
{
    struct index_reads *rs = n->index_reads;
    struct index_ask *asks = rs->first;
    struct index_batch *batches = NULL;

    while (rs->first != NULL) {
        rs->open[ask_take(&rs->first)->group] = NULL;
    }
    batches_fill(n, &asks, &batches, false);
    batches_fill(n, &asks, &batches, true);
    while (batches != NULL) {
        struct index_batch *b = batches;

        batches = b->next;
        batch_send(n, b);
    }
    while (asks != NULL) {
        ask_alone(n, ask_take(&asks));
    }
}

static void batches_expire(struct node *n)
{
    struct index_reads *rs = n->index_reads;
    struct index_batch **at = &rs->sent;

    rs->due_ms = UINT64_MAX;
    while (*at != NULL) {
        if ((*at)->deadline_ms <= n->now_ms) {
            batch_end(n, sent_take(rs, at), NULL);
        } else {
            rs->due_ms = KV_MIN(rs->due_ms, (*at)->deadline_ms);
            at = &(*at)->next;
        }
    }
}

bool index_reads_flush(struct node *n)
{
    n->index_reads->has_passed_reads = false;
    if (n->now_ms >= n->index_reads->due_ms) {
        batches_expire(n);
    }
    while (n->index_reads->first != NULL) {
        asks_send(n);
    }
    return n->index_reads->has_passed_reads;
}

uint64_t index_reads_deadline_ms(const struct node *n)
{
    return n->index_reads->due_ms;
}

void index_reads_on_reply(struct node *n, uint32_t node,
                          const struct peer_read_index_reply *reply)
{
    struct index_batch **at = &n->index_reads->sent;

    while (*at != NULL && (*at)->id != reply->id) {
        at = &(*at)->next;
    }
    if (*at != NULL && (*at)->node == node && (*at)->count == reply->count) {
        batch_end(n, sent_take(n->index_reads, at), reply->answers);
    }
}

void index_reads_on_link_lost(struct node *n, uint32_t node)
{
    for (struct index_batch *b = n->index_reads->sent; b != NULL; b = b->next) {
        if (b->node == node) {
            n->index_reads->due_ms = b->deadline_ms = n->now_ms;
        }
    }
}

void index_reads_answer(struct node *n, const struct peer_read_index *ask,
                        struct peer_read_index_reply *out)
{
    bool is_serving =
        n->phase == NODE_RUNNING && !serving_forbids(n, SERVING_RAFT) && n->map_known;

    out->id = ask->id;
    out->count = ask->count;
    for (uint32_t i = 0; i < ask->count; i++) {
        const struct peer_question *q = &ask->questions[i];
        struct group *g = is_serving ? node_group(n, q->group) : NULL;

        out->answers[i] = g == NULL           ? 0
                          : q->is_from_leader ? group_read_confirms(g, q->confirmation)
                                              : group_read_index(g, q->confirmation);
    }
}

/* ---- reads ---- */

/* The question of this turn that is not sent yet, or a new one. NULL: no memory. */
static struct index_ask *ask_open(struct node *n, group_id group)
{
    struct index_reads *rs = n->index_reads;
    struct index_ask *ask = rs->open[group];

    if (ask == NULL) {
        ask = kv_mem_zalloc(sizeof *ask);
        if (ask != NULL) {
            *ask = (struct index_ask){.group = group,
                                      .deadline_ms = n->now_ms + ask_timeout_ms(n),
                                      .next = rs->first};
            rs->first = ask;
            rs->open[group] = ask;
        }
    }
    return ask;
}

/* True for the part of a read-only transaction that needs no read claim. */
static bool is_plain_txn_read(const struct request *req)
{
    struct part p;

    if (req->rpc.method != RPC_TXN_READ) {
        return false;
    }
    p = part_of(req->rpc.value);
    return p.list != RPC_TXN_COMPARES && p.id.term == 0;
}

/* May it be answered by a follower? What it carries may need the leader. */
static bool is_for_followers(const struct node *n, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;

    return req->tries == 0 && req->origin != REQ_FROM_PEER &&
           (rpc_method_reads_keys(req->rpc.method) || is_plain_txn_read(req)) &&
           !is_question(&req->rpc) && o->level == RPC_LINEARIZABLE &&
           o->fence_lock.len == 0 && o->forward &&
           req->deadline_ms > n->now_ms + 2 * ask_timeout_ms(n);
}

/* A leader's question pays only if the read waits for the batches of other groups. */
static bool is_worth_asking(const struct group *g, const struct request *req)
{
    return !group_is_leader(g) ||
           ((req->may_defer || req->rpc.method == RPC_TXN_READ) &&
            group_read_has_pairs(g));
}

enum request_verdict index_read_submit(struct node *n, struct request *req)
{
    const struct group *g = node_group(n, req->group);
    struct index_ask *ask;

    if (g == NULL || !is_worth_asking(g, req) || !is_for_followers(n, req) ||
        !group_can_show(g)) {
        return REQUEST_PASSED;
    }
    ask = ask_open(n, req->group);
    if (ask == NULL) {
        return REQUEST_PASSED;
    }
    /* The read must apply the index, so the leader has to announce commits. */
    n->has_follower_reads |= !group_is_leader(g);
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_PEERS, node_recent_us(n));
    request_list_push(&ask->waiting, req);
    return REQUEST_TAKEN;
}
