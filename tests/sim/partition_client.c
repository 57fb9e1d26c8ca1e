/* tests/sim/partition_client.c - clients that each send one kind of request to one
 * node. */
#include "common/base/arena.h"
#include "rpc/event.h"
#include "rpc/txn.h"
#include "tests/sim/ask.h"
#include "tests/sim/degraded.h"
#include "tests/sim/load.h"
#include "tests/sim/partition.h"

enum {
    DEADLINE_MS = 500,     /* Of one attempt, */
    DEADLINE_COMMITS = 30, /* plus this many commits. */
};

#define KEYS_BEGIN kv_bytes_str("part-")
#define KEYS_END   kv_bytes_str("part.")

struct asker {
    enum partition_request request;
    bool is_steady; /* Sends requests without pause in a contended seed. */
    uint64_t round_us;
    uint32_t left; /* Successes that the round needs; also the group of the next key. */
    int error;     /* The latest of the round. */
    uint32_t turn; /* Shifts the groups. */
    uint64_t first_us, done_us; /* The round's first attempt, and its last success. */
    char lock[ASK_NAME_BYTES];
    uint64_t token;      /* Of `lock`; 0: it is not held. */
    uint64_t watch_conn; /* The connection with an open watch, or 0. */
};

static void asker_open(struct sim *s, struct sim_client *c)
{
    struct asker *a = c->own = kv_mem_zalloc(sizeof *a);
    uint32_t first_steady = PARTITION_REQUESTS * s->swarm.nodes;

    KV_ASSERT(a != NULL);
    a->is_steady = c->number >= first_steady;
    if (!a->is_steady) {
        a->request = (enum partition_request)(c->number / s->swarm.nodes);
    } else if (c->number < first_steady + PARTITION_WRITERS) {
        a->request = PARTITION_TXN;
    } else {
        a->request = PARTITION_RANGE;
    }
}

struct kv_bytes partition_name_in(const struct sim *s, uint32_t group,
                                  const char *prefix, uint32_t id, char *out)
{
    uint16_t salt = 0;

    do {
        snprintf(out, ASK_NAME_BYTES, "%.4s-%u-%u", prefix, id, salt++);
    } while (kinds_group_of(s, kv_bytes_str(out)) != group);
    return kv_bytes_str(out);
}

static void txn_encode(const struct sim *s, const struct sim_client *c, struct buf *out)
{
    char names[SIM_GROUPS_MAX][ASK_NAME_BYTES];
    struct rpc_txn_op ops[SIM_GROUPS_MAX];

    for (uint32_t i = 0; i < s->last_group; i++) {
        ops[i] = (struct rpc_txn_op){
            .verb = RPC_TXN_INCR,
            .key = partition_name_in(s, i + 1, "part", c->number, names[i]),
            .delta = 1};
    }
    rpc_txn_encode(out, &(struct rpc_txn){.ops = {ops}, .ops_count = {s->last_group}});
}

/* Each attempt takes a new lock, in another group than the key. */
static void fence_fill(struct sim *s, struct asker *a, struct rpc_request *q)
{
    if (a->token != 0) {
        q->options.fence_lock = kv_bytes_str(a->lock);
        q->options.fence_token = a->token;
        q->options.has |= RPC_OPT(fence);
        return;
    }
    q->key = q->options.owner =
        partition_name_in(s, 1 + (a->left + a->turn) % s->last_group, "lock",
                          (uint32_t)++s->next_value, a->lock);
    q->permits = 1;
    q->options.ttl_ms = 2 * q->options.deadline_ms;
    q->options.wait_ms = 0;
    q->options.has |= RPC_OPT(owner) | RPC_OPT(ttl_ms) | RPC_OPT(wait_ms);
}

static const struct {
    const char *name;
    enum rpc_method method;
} requests[PARTITION_REQUESTS] = {
    [PARTITION_PUT] = {"put", RPC_KV_PUT},
    [PARTITION_GET] = {"get", RPC_KV_GET},
    [PARTITION_QUORUM_GET] = {"quorum get", RPC_KV_GET},
    [PARTITION_RANGE] = {"range or count", RPC_KV_RANGE},
    [PARTITION_TXN] = {"transaction", RPC_KV_TXN},
    [PARTITION_SNAPSHOT] = {"snapshot range", RPC_KV_RANGE},
    [PARTITION_FENCED_PUT] = {"lock with a fenced put", RPC_KV_PUT},
    [PARTITION_MARK] = {"mark", RPC_KV_WATCH},
};

static enum rpc_method method_of(const struct sim_client *c)
{
    const struct asker *a = c->own;

    if (a->request == PARTITION_FENCED_PUT && a->token == 0) {
        return RPC_LOCK_ACQUIRE;
    }
    if (a->request == PARTITION_RANGE && (c->number + a->turn) % 3 == 0) {
        return RPC_KV_COUNT;
    }
    return requests[a->request].method;
}

static bool asker_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct asker *a = c->own;
    char name[ASK_NAME_BYTES];
    struct rpc_request q;
    struct buf txn;

    if ((a->left == 0 && !(a->is_steady && s->strain.is_contending)) ||
        a->watch_conn == c->conn || kinds_group_of(s, KEYS_END) == 0) {
        return false;
    }
    ask_begin(s, c, &q, method_of(c), LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    q.key = q.value =
        partition_name_in(s, 1 + (KV_MAX(a->left, 1u) - 1 + a->turn) % s->last_group,
                          "part", c->number, name);
    q.begin = KEYS_BEGIN;
    q.end = KEYS_END;
    q.options.deadline_ms = DEADLINE_MS + DEADLINE_COMMITS * partition_commit_ms(s);
    if (s->swarm.is_degraded) {
        q.options.deadline_ms = DEGRADED_DEADLINE_MS;
    } else if (s->swarm.is_overload) {
        q.options.deadline_ms = LOAD_DEADLINE_MS;
    }
    q.options.has |= RPC_OPT(deadline_ms);
    a->first_us = a->first_us == 0 ? s->now_us : a->first_us;
    buf_init(&txn, 4096);
    if (a->request == PARTITION_QUORUM_GET) {
        c->level = q.options.level = RPC_QUORUM;
        q.options.has |= RPC_OPT(level);
    } else if (a->request == PARTITION_TXN) {
        txn_encode(s, c, &txn);
        q.txn_packed = buf_bytes(&txn);
    } else if (a->request == PARTITION_SNAPSHOT) {
        q.options.snapshot = true;
        q.options.has |= RPC_OPT(snapshot);
    } else if (a->request == PARTITION_FENCED_PUT) {
        fence_fill(s, a, &q);
    } else if (a->request == PARTITION_MARK) {
        q.is_range = q.options.consistent = q.options.mark_now = true;
        q.options.has |= RPC_OPT(consistent) | RPC_OPT(mark_now);
    }
    ask_send(s, c, &q, b);
    buf_close(&txn);
    return true;
}

static void asker_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct asker *a = c->own;

    ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
    a->token = 0;
    if (r->error != 0) {
        a->error = r->error;
        return;
    }
    /* Writers that stay in step would leave gaps for the readers. */
    c->wake_us =
        s->now_us +
        (a->is_steady ? prng_below(&c->prng, 1000ull * partition_commit_ms(s)) : 0);
    if (c->method == RPC_KV_WATCH) {
        a->watch_conn = c->conn;
    } else if (c->method == RPC_LOCK_ACQUIRE) {
        a->token = r->lock_token;
    } else if (c->op.call_us > a->round_us && a->left > 0) {
        a->left--;
        a->done_us = s->now_us;
    }
}

static void asker_notice(struct sim *s, struct sim_client *c, struct kv_bytes message)
{
    struct asker *a = c->own;
    struct rpc_events events;

    if (rpc_events_decode(&c->decoder, message, &events) != 0) {
        sim_fail(s, "node %u sent an invalid notification", c->node);
        return;
    }
    for (uint32_t i = 0; i < events.events.count; i++) {
        struct rpc_event event;

        rpc_event_get(&events, i, &event);
        if (event.type == RPC_EVENT_MARK && a->left > 0) {
            a->left = 0;
            a->done_us = s->now_us;
        }
        a->watch_conn = event.type == RPC_EVENT_END ? 0 : a->watch_conn;
    }
}

const struct client_kind kind_partition = {.open = asker_open,
                                           .choose = asker_choose,
                                           .answer = asker_answer,
                                           .notice = asker_notice};

const char *partition_request_name(enum partition_request request)
{
    return requests[request].name;
}

void partition_request_begin(struct sim *s, struct sim_client *c)
{
    struct asker *a = c->own;

    a->round_us = s->now_us - 1;
    a->first_us = 0;
    a->left = 1;
    a->error = 0;
    a->turn++;
    if (a->request == PARTITION_MARK && !c->busy) {
        client_hang_up(s, c); /* Only a new watch gets a mark at once. */
    }
}

struct partition_outcome partition_request_outcome(const struct sim *s,
                                                   const struct sim_client *c)
{
    const struct asker *a = c->own;
    uint64_t until_us = a->left == 0 ? a->done_us : s->now_us;

    return (struct partition_outcome){.is_over = a->left == 0,
                                      .took_us =
                                          a->first_us == 0 ? 0 : until_us - a->first_us,
                                      .error = a->error};
}

void partition_round_begin(struct sim *s)
{
    for (struct sim_client *c = s->clients; c < s->clients + s->swarm.clients; c++) {
        struct asker *a = c->own;
        enum rpc_method method = requests[a->request].method;

        a->round_us = s->now_us;
        a->left = method == RPC_KV_PUT || method == RPC_KV_GET ? s->last_group : 1;
        a->error = 0;
        /* A watch that stays open gets its mark after the writes of the round. */
        if (method == RPC_KV_WATCH && !c->busy && ask_chance(c, 4)) {
            client_hang_up(s, c);
        }
    }
}

bool partition_round_is_over(const struct sim *s, struct peace *p)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        const struct asker *a = s->clients[i].own;
        uint32_t node = 1 + i % s->swarm.nodes;

        if (p->core[node] && a->left > 0) {
            snprintf(p->why, sizeof p->why, "node %u serves no %s (%s)", node,
                     requests[a->request].name,
                     a->error == 0 ? "no reply" : kv_err_name(a->error));
            return false;
        }
    }
    return true;
}
