/* server/request/index_read.c - asks leaders how far they are. */
#include "server/request/index_read.h"

#include "common/base/err.h"
#include "server/group/group.h"
#include "server/node_parts.h"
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

/* A question to a group's leader. */
struct index_ask {
    group_id group;
    uint64_t deadline_ms;
    struct request_list waiting; /* For the answer. */
    struct index_ask *next;      /* Of those that are not sent yet. */
};

struct index_reads {
    struct index_ask *open[KV_GROUPS_MAX]; /* Not sent yet, or NULL. */
    struct index_ask *first;               /* The same, as a list. */
};

int index_reads_new(struct index_reads **out)
{
    *out = kv_mem_zalloc(sizeof **out);
    return *out == NULL ? KV_ENOMEM : 0;
}

/* Takes a question that is not sent yet. */
static struct index_ask *open_take(struct index_reads *rs)
{
    struct index_ask *ask = rs->first;

    rs->first = ask->next;
    rs->open[ask->group] = NULL;
    return ask;
}

/* The group's revision is known, or not (0): what waits for it goes on. */
static void ask_end(struct node *n, struct index_ask *ask, uint64_t rev)
{
    struct group *g = node_group(n, ask->group);

    while (ask->waiting.head != NULL) {
        struct request *req = ask->waiting.head;

        request_list_remove(&ask->waiting, req);
        if (rev == 0 || g == NULL || !group_submit_at(g, req, rev)) {
            req->tries++; /* Not here again. */
            router_submit(n, req);
        }
    }
    if (g != NULL) {
        node_group_touch(n, ask->group);
    }
    kv_mem_free(ask);
}

void index_reads_free(struct node *n)
{
    while (n->index_reads != NULL && n->index_reads->first != NULL) {
        ask_end(n, open_take(n->index_reads), 0);
    }
    kv_mem_free(n->index_reads);
    n->index_reads = NULL;
}

static void ask_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    ask_end(n, owner, reply->error == 0 ? reply->at.rev : 0);
}

/* ---- the question ---- */

/* It is a range that ends where it begins: only the answer's `at` is wanted. */
static bool is_question(const struct rpc_request *q)
{
    return q->method == RPC_KV_RANGE && q->begin.len > 0 &&
           kv_bytes_equal(q->begin, q->end);
}

void index_reads_flush(struct node *n)
{
    static const uint8_t nowhere[] = {0};
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_RANGE, 0);
    q.begin = q.end = kv_bytes(nowhere, sizeof nowhere);
    while (n->index_reads->first != NULL) {
        struct index_ask *ask = open_take(n->index_reads);

        subrequest_group(n, ask->group, &q, ask->deadline_ms, ask_done, ask);
    }
}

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

/* May it be answered by a follower? What it carries may need the leader. */
static bool is_for_followers(const struct node *n, const struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;

    return rpc_method_reads_keys(req->rpc.method) && !is_question(&req->rpc) &&
           req->tries == 0 && req->origin != REQ_FROM_PEER &&
           o->level == RPC_LINEARIZABLE && o->fence_lock.len == 0 && o->forward &&
           req->deadline_ms > n->now_ms + 2 * ask_timeout_ms(n);
}

bool index_read_submit(struct node *n, struct request *req)
{
    const struct group *g = node_group(n, req->group);
    struct index_ask *ask;

    if (g == NULL || !is_for_followers(n, req) || !group_can_show(g)) {
        return false;
    }
    ask = ask_open(n, req->group);
    if (ask == NULL) {
        return false;
    }
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_PEERS, node_recent_us(n));
    request_list_push(&ask->waiting, req);
    return true;
}
