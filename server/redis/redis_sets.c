/* server/redis/redis_sets.c - writes consecutive SETs of different slots together.
 *
 * A session has one write in flight, so a bulk load would take one commit per key.
 * Instead, a batch of plain SETs may span slots. It is sent as one kv.txn of puts,
 * which no reader can see out of order because it is atomic. A SET is plain if a put
 * has the same effect, keyspace event and result.
 *
 * Wide batches are collected during a pass over the sessions. Those of several sessions
 * then share a transaction, whose cost depends little on its size. A transaction takes
 * a batch's SETs only up to the first key that one of the node's transactions already
 * has. It would report only one change of a repeated key, and many transactions that
 * compete for key locks would abort each other until their deadlines.
 *
 * A transaction that this node coordinates may be long (server/txn/coordinator.h): the
 * limit of KV_TXN_OPS_MAX then applies to each group. If it is refused, its batches are
 * tried again in short ones.
 *
 * A narrow link must carry a transaction within its timeout. The size in bytes
 * therefore starts small, and follows the time that transactions take. */
#include "server/redis/redis_internal.h"

#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/txn_message.h"
#include "server/cluster/leader_cache.h"
#include "server/node_parts.h"
#include "server/redis/eval/object.h"

enum {
    /* A transaction across groups takes up to three rounds, and a batch one. */
    SETS_RUNS_MIN = 3,
    SETS_KEYS_MAX = 64 * KV_TXN_OPS_MAX, /* In all transactions of the node. */
    /* Long transactions leave the other half to short ones, so that a few sessions
     * cannot use up the keys. */
    SETS_LONG_KEYS_MAX = SETS_KEYS_MAX / 2,
    /* Per group. Random keys then rarely exceed a group's limit, which would leave a
     * few SETs of a batch for another transaction. */
    SETS_BATCH_GROUP_KEYS = KV_TXN_OPS_MAX * 3 / 4,
    SETS_BYTES_FIRST = 32 * 1024,
    SETS_PAUSE_MS = 1000,
    /* Each of those rounds may wait for the fsync before its own. */
    SETS_COMMITS = 6,
};

struct sets_txn {
    struct dlist_link link; /* In redis_sets.txns. */
    struct dlist parts;     /* The batches. */
    uint32_t count;         /* Of their SETs. */
    size_t bytes;           /* Of their bodies, which exceed the encoded puts. */
    uint64_t begin_ms;
    uint32_t timeout_ms;
    bool is_local; /* This node leads one of its groups. */
    bool is_short; /* It must not become long. */
    struct once_ticket once;
    uint8_t group_counts[KV_GROUPS_MAX]; /* Of the SETs, by group. */
};

/* A cursor over the SETs of a batch. */
struct sets {
    struct kv_bytes rest;
    struct kv_bytes key, value;
};

bool redis_is_plain_set(const struct redis_call *c)
{
    struct resp_args a = c->a;

    if (c->s->db != 0 || a.count != 3 || c->all.count != 3 || c->token != 0 ||
        !resp_is(a.v[0], "set") || !c->n->map_known) {
        return false;
    }
    /* A SET that fails must fail alone, and only the evaluator escapes a value. */
    return a.v[1].len >= KV_KEY_BYTES_MIN && a.v[1].len <= KV_KEY_BYTES_MAX &&
           !object_has_magic(a.v[2]) &&
           principal_may(c->s->principal, USER_WRITE, a.v[1]);
}

uint32_t redis_sets_batch_max(const struct node *n)
{
    uint32_t groups = n->map.groups_count - 1; /* Without the meta group. */
    uint32_t count = KV_MAX(groups * SETS_BATCH_GROUP_KEYS, (uint32_t)KV_TXN_OPS_MAX);

    return 2 * step_size(KV_MIN(count, (uint32_t)TXN_LONG_OPS_MAX) / 2);
}

/* Returns the doublings for SETs that begin at `at_ms`. The links may have changed
 * during a pause. */
static uint32_t doublings_at(const struct redis_sets *sets, uint64_t at_ms)
{
    return at_ms < sets->timed_ms + SETS_PAUSE_MS ? sets->doublings : 0;
}

size_t redis_sets_bytes_enough(const struct redis *frontend)
{
    return (size_t)SETS_BYTES_FIRST
           << doublings_at(&frontend->sets, frontend->node->now_ms);
}

void redis_sets_timed(struct redis *frontend, size_t bytes, uint64_t took_ms,
                      uint32_t timeout_ms)
{
    struct redis_sets *sets = &frontend->sets;
    uint64_t now_ms = frontend->node->now_ms;
    uint32_t doublings = doublings_at(sets, now_ms - KV_MIN(took_ms, now_ms));
    size_t enough = (size_t)SETS_BYTES_FIRST << doublings;

    if (2 * took_ms > timeout_ms) {
        doublings -= doublings > 0;
    } else if (2 * bytes < enough) {
        return; /* They say nothing about the present size. */
    } else if (5 * took_ms < timeout_ms && bytes >= enough &&
               enough < PART_TXN_BYTES_MAX) {
        doublings++;
    }
    sets->doublings = doublings;
    sets->timed_ms = now_ms;
}

static struct sets sets_of(const struct redis_part *p)
{
    return (struct sets){.rest = kv_bytes(p->body.data + EVAL_HEADER_BYTES,
                                          p->body.len - EVAL_HEADER_BYTES)};
}

static void sets_next(struct sets *sets)
{
    struct resp_item items[4]; /* The array's header, SET, the key and the value. */

    for (size_t i = 0; i < KV_ARRAY_COUNT(items); i++) {
        bool is_valid = resp_next(&sets->rest, &items[i]);

        KV_ASSERT(is_valid);
    }
    sets->key = items[2].text;
    sets->value = items[3].text;
}

/* Returns true if the batch changes its slot often enough for a transaction to pay,
 * among the SETs that a short transaction would take. */
static bool has_many_runs(const struct redis_part *p)
{
    struct sets sets = sets_of(p);
    uint32_t runs = 0;
    uint16_t slot = KV_SLOTS;

    for (uint32_t i = 0;
         i < KV_TXN_OPS_MAX && sets.rest.len > 0 && runs < SETS_RUNS_MIN; i++) {
        uint16_t before = slot;

        sets_next(&sets);
        slot = slot_of(sets.key);
        if (slot != before) {
            runs++;
        }
    }
    return runs == SETS_RUNS_MIN;
}

/* Sends the SETs before the first change of slot as an ordinary batch. */
static void first_run_send(struct redis_part *p)
{
    struct sets sets = sets_of(p);
    size_t bytes;

    sets_next(&sets);
    p->header.slot = slot_of(sets.key);
    bytes = p->body.len - sets.rest.len;
    while (sets.rest.len > 0 && bytes < REDIS_PART_BYTES_ENOUGH) {
        sets_next(&sets);
        if (slot_of(sets.key) != p->header.slot) {
            break;
        }
        bytes = p->body.len - sets.rest.len;
    }
    redis_batch_send(p, bytes);
}

/* ---- transactions ---- */

static struct redis_part *batch_of(struct dlist_link *link)
{
    return DLIST_ITEM(link, struct redis_part, sets_link);
}

static uint64_t key_id(const struct redis *frontend, struct kv_bytes key)
{
    return kv_hash64_seed(key.data, key.len, frontend->seed) | 1;
}

static bool is_long(const struct sets_txn *t)
{
    return t->count > KV_TXN_OPS_MAX;
}

static request_done txn_done;

/* Fills `puts`. The first key's group coordinates, so one that this node leads is moved
 * to the front, which saves a round trip. */
static void puts_fill(struct node *n, const struct sets_txn *t, struct rpc_txn_op *puts)
{
    uint32_t count = 0;
    bool is_local = false;

    for (struct dlist_link *link = t->parts.first; link != NULL; link = link->next) {
        const struct redis_part *p = batch_of(link);
        struct sets sets = sets_of(p);

        for (uint32_t i = 0; i < p->txn_count; i++, count++) {
            uint32_t at = count;

            sets_next(&sets);
            if (!is_local && node_leads(n, n->map.slots[slot_of(sets.key)])) {
                puts[count] = puts[0];
                is_local = true;
                at = 0;
            }
            puts[at] = (struct rpc_txn_op){
                .verb = RPC_TXN_PUT, .key = sets.key, .value = sets.value};
        }
    }
    KV_ASSERT(count == t->count);
}

/* Returns the transaction's request, or NULL if memory runs out. */
static struct request *txn_request(struct node *n, struct sets_txn *t)
{
    struct rpc_txn_op *puts = kv_mem_realloc(NULL, t->count * sizeof *puts);
    struct buf packed, message;
    struct request *req = NULL;
    struct rpc_request q;

    if (puts == NULL) {
        return NULL;
    }
    puts_fill(n, t, puts);
    buf_init(&packed, KV_REQUEST_BYTES_MAX);
    buf_init(&message, KV_REQUEST_BYTES_MAX);
    rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {puts}, .ops_count = {t->count}});
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    q.options.deadline_ms = t->timeout_ms;
    q.options.has = RPC_OPT(deadline_ms);
    if (is_long(t)) {
        q.options.forward = false;
        q.options.has |= RPC_OPT(forward);
    }
    if (once_begin(n, ONCE_ANY_SLOT, slot_of(puts[0].key), &t->once)) {
        redis_options_number(&t->once, &q.options);
    }
    rpc_request_encode(&message, &q);
    if (packed.error != 0 || message.error != 0) {
        goto close;
    }
    if (request_new(n->requests, buf_bytes(&message), &req) != 0) {
        req = NULL;
    }
close:
    buf_close(&packed);
    buf_close(&message);
    kv_mem_free(puts);
    return req;
}

static void txn_send(struct node *n, struct sets_txn *t)
{
    struct request *req = txn_request(n, t);

    if (req == NULL) {
        txn_done(n, t, &(struct rpc_reply){.error = KV_EBUSY});
        return;
    }
    req->origin = REQ_FROM_INTERNAL;
    req->may_resend = t->once.session != 0;
    req->run.count = t->count;
    req->principal = batch_of(t->parts.first)->session->principal;
    req->owner = t;
    req->on_done = txn_done;
    n->hooks->dispatch(n, req);
}

static void txn_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct redis *frontend = n->redis;
    struct sets_txn *t = owner;

    if (once_end(n, &t->once, reply->error, reply->error_detail) == ONCE_RESEND) {
        txn_send(n, t);
        return;
    }
    if (reply->error == 0) {
        redis_sets_timed(frontend, t->bytes, n->now_ms - t->begin_ms, t->timeout_ms);
    } else if (n->now_ms - t->begin_ms > t->timeout_ms / 2) {
        frontend->sets.doublings = 0;
    }
    while (!dlist_is_empty(&t->parts)) {
        struct redis_part *p = batch_of(t->parts.first);
        struct sets sets = sets_of(p);

        dlist_remove(&t->parts, &p->sets_link);
        for (uint32_t i = 0; i < p->txn_count; i++) {
            sets_next(&sets);
            (void)idmap_remove(&frontend->sets.keys, key_id(frontend, sets.key));
        }
        redis_part_sets_done(p, reply, is_long(t) ? t->timeout_ms : 0);
    }
    dlist_remove(&frontend->sets.txns, &t->link);
    kv_mem_free(t);
}

/* ---- combining batches ---- */

/* A transaction is authorized and audited as a request of its first session. */
static bool may_share_txn(const struct redis_part *first, const struct redis_part *p)
{
    const struct principal *principal = p->session->principal;
    struct kv_bytes permissions, all = {0};

    if (principal == NULL) {
        return true;
    }
    if (!kv_bytes_equal(redis_user(first->session), redis_user(p->session))) {
        return false;
    }
    return !principal_permissions(principal, &permissions) ||
           (user_actions_within(permissions, all, all) & USER_AUDIT) == 0;
}

static uint32_t txn_count_max(const struct redis *frontend, const struct sets_txn *t)
{
    if (t->is_short || !t->is_local ||
        frontend->sets.keys.count >= SETS_LONG_KEYS_MAX) {
        return KV_TXN_OPS_MAX;
    }
    return KV_MAX(redis_sets_batch_max(frontend->node), (uint32_t)KV_TXN_OPS_MAX);
}

/* A batch that is tried again has less time, and therefore shares no transaction. */
static bool txn_has_room(const struct redis *frontend, const struct sets_txn *t,
                         const struct redis_part *p)
{
    return !t->is_short && p->short_ms == 0 &&
           t->count + p->count <= txn_count_max(frontend, t) &&
           t->bytes < redis_sets_bytes_enough(frontend) &&
           t->bytes + p->body.len <= PART_TXN_BYTES_MAX &&
           may_share_txn(batch_of(t->parts.first), p);
}

/* Adds the batch's first SETs to `t`, and sets p->txn_count to their number. */
static void txn_add(struct redis *frontend, struct sets_txn *t, struct redis_part *p)
{
    struct node *n = frontend->node;
    struct sets sets = sets_of(p);

    t->is_short = p->short_ms != 0;
    for (p->txn_count = 0; sets.rest.len > 0 && t->count < txn_count_max(frontend, t);
         p->txn_count++) {
        uint16_t group;
        uint64_t id;

        sets_next(&sets);
        group = n->map.slots[slot_of(sets.key)];
        /* An unavailable group would fail the other sessions' SETs too. */
        if (leader_cache_find(n, group) == 0) {
            break;
        }
        if (t->group_counts[group] == KV_TXN_OPS_MAX) {
            break;
        }
        id = key_id(frontend, sets.key);
        if (idmap_find(&frontend->sets.keys, id) != NULL) {
            break;
        }
        if (idmap_add(&frontend->sets.keys, id, t) != 0) {
            break;
        }
        t->count++;
        t->group_counts[group]++;
        t->is_local = t->is_local || node_leads(n, group);
    }
    if (p->txn_count > 0) {
        dlist_append(&t->parts, &p->sets_link);
        t->bytes += p->body.len;
        t->begin_ms = n->now_ms;
        t->timeout_ms =
            redis_part_ms_take(p, redis_command_ms(n) + SETS_COMMITS * n->commit_ms);
    }
}

/* Returns an empty transaction, or NULL if memory runs out. */
static struct sets_txn *txn_new(struct redis *frontend)
{
    if (frontend->sets.keys.cells == NULL) {
        int rc = idmap_init(&frontend->sets.keys, SETS_KEYS_MAX);

        if (rc != 0) {
            return NULL;
        }
    }
    return kv_mem_zalloc(sizeof(struct sets_txn));
}

void redis_sets_send(struct redis_part *p)
{
    if (p->is_split || !has_many_runs(p)) {
        first_run_send(p);
    } else {
        dlist_append(&p->session->frontend->sets.queue, &p->sets_link);
    }
}

/* Moves queued batches to `t`, which may be NULL, until it is full. */
static void txn_fill(struct redis *frontend, struct sets_txn *t)
{
    while (!dlist_is_empty(&frontend->sets.queue)) {
        struct redis_part *p = batch_of(frontend->sets.queue.first);

        if (t != NULL && t->count > 0 && !txn_has_room(frontend, t, p)) {
            return;
        }
        dlist_remove(&frontend->sets.queue, &p->sets_link);
        if (t != NULL) {
            txn_add(frontend, t, p);
        }
        if (t == NULL || p->txn_count == 0) {
            first_run_send(p);
        }
    }
}

void redis_sets_flush(struct redis *frontend)
{
    while (!dlist_is_empty(&frontend->sets.queue)) {
        struct sets_txn *t = txn_new(frontend);

        txn_fill(frontend, t);
        if (t != NULL && t->count > 0) {
            dlist_append(&frontend->sets.txns, &t->link);
            txn_send(frontend->node, t);
        } else {
            kv_mem_free(t);
        }
    }
}

void redis_sets_free(struct redis *frontend)
{
    while (!dlist_is_empty(&frontend->sets.txns)) {
        struct sets_txn *t =
            DLIST_ITEM(frontend->sets.txns.first, struct sets_txn, link);

        dlist_remove(&frontend->sets.txns, &t->link);
        kv_mem_free(t);
    }
    idmap_close(&frontend->sets.keys);
}
