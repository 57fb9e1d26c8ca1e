/* server/redis/redis_mget.c - MGET, EXISTS and TOUCH of keys in several slots, at one
 * point in time (server/txn/atomic_read.h).
 *
 * The keys are divided into shares of one group each, which are small enough for a read
 * claim. A share's batch has the command with the share's keys, followed by kvd.since
 * (server/feature/group_eval.h), which makes the group check them for changes. The
 * replies are merged in the order of the keys.
 *
 * Once the values exceed what a snapshot may hold, the checks end: the command would
 * hold writers back for too long. */
#include "server/redis/redis_internal.h"

#include "rpc/slot.h"
#include "server/audit/audit.h"
#include "server/feature/group_eval.h"
#include "server/request/subrequest.h"
#include "server/txn/atomic_read.h"

enum {
    MGET_BLOCK_BYTES = 4096,
    MGET_ITEM_BYTES = 16, /* What RESP adds to a value, at most. */
    MGET_PAUSE_MS = 5,    /* After a slot has moved. */
    MGET_STEP_KEYS_MIN = EVAL_REPLY_BYTES_MAX / (KV_VALUE_BYTES_MAX + MGET_ITEM_BYTES),
};

/* Some keys of one group. Large values make it take several steps. */
struct mget_share {
    struct redis_mget *mget;
    group_id group;
    uint32_t count, read_count; /* Of its keys; those with a reply come first. */
    uint32_t step_keys;         /* Asked for at once, at most. */
    struct kv_bytes *keys;
    struct buf values; /* Of MGET. */
    size_t merged_bytes;
};

struct redis_mget {
    struct redis_part *part;
    struct redis *frontend;
    struct arena arena;
    struct resp_args args; /* Views into the part's body. */
    struct atomic_read read;
    uint64_t start_ms; /* Subrequests wait until then. */
    bool is_large;     /* The result need not be one point in time. */

    /* Of the current attempt. shares[i] belongs to read.parts[i]. */
    struct arena plan;
    struct mget_share *shares;
    struct mget_share **share_of_key;
    uint32_t pending; /* Subrequests in flight, plus one while they are being sent. */
    bool has_changed, has_moved;
    size_t values_bytes;
    int64_t existing_count;
    struct rpc_error error;
};

bool redis_is_atomic_read(const struct redis_call *c)
{
    if (c->is_write || c->s->is_quorum || c->s->max_age_ms > 0 || !c->n->map_known ||
        c->a.count - 1 > KV_RANGE_ITEMS_MAX) {
        return false;
    }
    if (c->n->map.closed != 0) {
        return false; /* The router refuses ordinary batches, but no subrequests. */
    }
    /* The evaluator words and audits these errors. */
    for (uint32_t i = 1; i < c->a.count; i++) {
        struct kv_bytes key = c->a.v[i];

        if (key.len < KV_KEY_BYTES_MIN || key.len > KV_KEY_BYTES_MAX ||
            !principal_may(c->s->principal, USER_READ, key)) {
            return false;
        }
    }
    return true;
}

static uint32_t keys_count(const struct redis_mget *m)
{
    return m->args.count - 1;
}

static void no_memory(struct redis_mget *m)
{
    (void)rpc_error_set(&m->error, KV_EBUSY,
                        "the node's memory for replies is used up");
}

/* ---- shares ---- */

static void shares_free(struct redis_mget *m)
{
    for (uint32_t i = 0; i < m->read.parts_count; i++) {
        redis_gathered(m->frontend, &m->shares[i].values);
        buf_close(&m->shares[i].values);
    }
    m->read.parts_count = 0;
    arena_reset(&m->plan);
}

/* Assigns each key to a share, and counts the shares and their keys. */
static void keys_assign(struct redis_mget *m)
{
    const struct map *map = &m->frontend->node->map;
    struct mget_share *open[KV_GROUPS_MAX] = {0};

    for (uint32_t i = 0; i < keys_count(m); i++) {
        group_id group = map->slots[slot_of(m->args.v[i + 1])] % KV_GROUPS_MAX;

        if (open[group] == NULL || open[group]->count == KV_TXN_OPS_MAX) {
            open[group] = &m->shares[m->read.parts_count++];
            *open[group] = (struct mget_share){
                .mget = m, .group = group, .step_keys = KV_TXN_OPS_MAX};
            buf_init(&open[group]->values, REDIS_REPLY_BYTES_MAX);
        }
        open[group]->count++;
        m->share_of_key[i] = open[group];
    }
}

/* Divides the keys by the node's map. Returns false if memory runs out. */
static bool shares_make(struct redis_mget *m)
{
    uint32_t count = keys_count(m);
    uint32_t most =
        KV_MIN(count, m->frontend->node->map.groups_count) + count / KV_TXN_OPS_MAX;
    struct kv_bytes *keys = arena_alloc(&m->plan, count * sizeof *keys);

    m->shares = arena_alloc(&m->plan, most * sizeof *m->shares);
    m->read.parts = arena_zalloc(&m->plan, most * sizeof *m->read.parts);
    m->share_of_key = arena_alloc(&m->plan, count * sizeof(struct mget_share *));
    if (keys == NULL || m->shares == NULL || m->read.parts == NULL ||
        m->share_of_key == NULL) {
        return false;
    }
    keys_assign(m);
    for (uint32_t i = 0; i < m->read.parts_count; i++) {
        m->shares[i].keys = keys;
        keys += m->shares[i].count;
        m->shares[i].count = 0;
    }
    for (uint32_t i = 0; i < count; i++) {
        struct mget_share *s = m->share_of_key[i];

        s->keys[s->count++] = m->args.v[i + 1];
    }
    for (uint32_t i = 0; i < m->read.parts_count; i++) {
        const struct mget_share *s = &m->shares[i];

        m->read.parts[i].group = s->group;
        if (txn_of_keys(s->keys, s->count, &m->plan, &m->read.parts[i].keys) != 0) {
            return false;
        }
    }
    return true;
}

/* ---- the reply ---- */

static void reply_merge(struct redis_mget *m, struct buf *out)
{
    if (!resp_is(m->args.v[0], "mget")) {
        resp_int((struct resp_out){.buf = out}, m->existing_count);
        return;
    }
    resp_list((struct resp_out){.buf = out}, RESP_ARRAY, keys_count(m));
    for (uint32_t i = 0; i < keys_count(m); i++) {
        struct mget_share *s = m->share_of_key[i];
        const uint8_t *begin = s->values.data + s->merged_bytes;
        struct kv_bytes rest = kv_bytes(begin, s->values.len - s->merged_bytes);

        if (!resp_skip(&rest)) {
            out->error = KV_EPROTO;
            return;
        }
        buf_append(out, begin, (size_t)(rest.data - begin));
        s->merged_bytes += (size_t)(rest.data - begin);
    }
}

void redis_mget_free(struct redis_mget *m)
{
    if (m != NULL) {
        shares_free(m);
        arena_close(&m->plan);
        arena_close(&m->arena);
        kv_mem_free(m);
    }
}

static void mget_end(struct redis_mget *m)
{
    struct redis_part *p = m->part;
    struct node *n = m->frontend->node;
    struct rpc_error error;
    struct buf text;

    buf_init(&text, 2 * (size_t)REDIS_REPLY_BYTES_MAX);
    if (m->error.code == 0) {
        reply_merge(m, &text);
    }
    if (text.error != 0) {
        no_memory(m);
    }
    error = m->error;
    audit_command_keys(p->session->principal, m->args, 0, error.code);
    p->mget = NULL;
    redis_mget_free(m);
    redis_part_done(n, p,
                    &(struct rpc_reply){.error = error.code,
                                        .error_detail = kv_bytes(error.text, error.len),
                                        .value = buf_bytes(&text)});
    buf_close(&text);
}

/* ---- attempts ---- */

static void attempt_begin(struct redis_mget *m, uint32_t flags);

/* NOLINTNEXTLINE(misc-no-recursion): a new attempt waits for the groups' replies. */
static void pending_release(struct redis_mget *m)
{
    const struct node *n = m->frontend->node;

    KV_ASSERT(m->pending > 0);
    if (--m->pending > 0) {
        return;
    }
    atomic_read_release(&m->read);
    if (m->error.code != 0 || !(m->has_changed || m->has_moved)) {
        mget_end(m);
        return;
    }
    m->start_ms = m->has_moved ? n->now_ms + MGET_PAUSE_MS : 0;
    if (n->now_ms + MGET_PAUSE_MS >= m->read.deadline_ms) {
        (void)rpc_error_set(&m->error, KV_ETIMEOUT,
                            "the keys kept %s until the deadline; try again",
                            m->has_moved ? "moving between groups" : "changing");
        mget_end(m);
        return;
    }
    attempt_begin(m, m->has_moved || m->read.error.code != 0 ? ATOMIC_AFTER_ERROR : 0);
}

static request_done step_done;

static uint32_t step_count(const struct mget_share *s)
{
    return KV_MIN(s->step_keys, s->count - s->read_count);
}

static void step_send(struct mget_share *s)
{
    struct redis_mget *m = s->mget;
    struct node *n = m->frontend->node;
    struct eval_header header = m->part->header;
    struct part since = atomic_part_message(&m->read.parts[s - m->shares]);
    uint64_t deadline_ms = m->read.deadline_ms;
    struct buf body;
    struct resp_out out = {.buf = &body};
    struct rpc_request q;

    /* A single share is one point in time by itself. */
    if (!m->is_large && m->read.parts_count > 1) {
        since.list = RPC_TXN_THEN;
    }
    if (s->step_keys < KV_TXN_OPS_MAX) { /* Large values may take any time. */
        deadline_ms = n->now_ms + redis_command_ms(n);
    }
    header.flags |= EVAL_ANY_SLOT;
    buf_init(&body, KV_RUN_BYTES_MAX);
    eval_header_encode(&body, &header);
    resp_list(out, RESP_ARRAY, 1 + step_count(s));
    resp_bulk(out, m->args.v[0]);
    for (uint32_t i = 0; i < step_count(s); i++) {
        resp_bulk(out, s->keys[s->read_count + i]);
    }
    group_eval_since_encode(&body, &since);
    if (body.error == 0) {
        rpc_request_init(&q, RPC_REDIS_READ, 0);
        q.value = buf_bytes(&body);
        m->pending++;
        subrequest_group_later(n, s->group, &q, m->start_ms, deadline_ms, step_done, s);
    } else {
        no_memory(m);
    }
    buf_close(&body);
}

static void checks_end(struct redis_mget *m)
{
    m->is_large = true;
    atomic_read_release(&m->read);
}

static void values_take(struct mget_share *s, struct kv_bytes values)
{
    struct redis_mget *m = s->mget;

    m->values_bytes += values.len;
    if (m->values_bytes > REDIS_REPLY_BYTES_MAX) {
        (void)rpc_error_set(&m->error, KV_ETOOLARGE,
                            "the reply exceeds 16 MiB; request fewer keys");
        return;
    }
    if (m->values_bytes > TXN_RESULT_BYTES_MAX + keys_count(m) * MGET_ITEM_BYTES) {
        checks_end(m);
    }
    redis_gather_share(m->frontend, &s->values, values, m->values_bytes - values.len);
    if (s->values.error != 0) {
        no_memory(m);
    }
}

/* Processes the RESP reply to a step. */
static void step_take(struct mget_share *s, struct kv_bytes rest)
{
    struct redis_mget *m = s->mget;
    struct resp_item item = {0};

    if (kv_bytes_equal(rest, kv_bytes_str(GROUP_EVAL_CHANGED))) {
        m->has_changed = true;
    } else if (kv_bytes_equal(rest, kv_bytes_str(GROUP_EVAL_MOVED))) {
        m->has_moved = true;
    } else if (resp_next(&rest, &item) && item.type != '-') {
        s->read_count += step_count(s);
        m->existing_count += item.number;
        values_take(s, rest);
    } else if (s->step_keys > MGET_STEP_KEYS_MIN) {
        /* The values exceed the reply or the work that one command may have. */
        s->step_keys = KV_MAX(step_count(s) / 8, (uint32_t)MGET_STEP_KEYS_MIN);
        checks_end(m);
    } else {
        (void)rpc_error_set(&m->error, KV_EBUSY, "%.*s", (int)item.text.len,
                            item.text.len > 0 ? (const char *)item.text.data : "");
    }
}

static void step_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct mget_share *s = owner;
    struct redis_mget *m = s->mget;
    struct kv_bytes text = reply->error_detail;

    if (m->error.code != 0) {
        pending_release(m);
        return;
    }
    if (reply->error == 0) {
        atomic_reads_observe(n, s->group, reply->at.rev);
        step_take(s, reply->value);
    } else if (map_group_is_retired(&n->map, s->group)) {
        m->has_moved = true;
    } else {
        (void)rpc_error_set(&m->error, reply->error, "%.*s", (int)text.len,
                            text.len > 0 ? (const char *)text.data : "");
    }
    if (s->read_count < s->count && m->error.code == 0 && !m->has_changed &&
        !m->has_moved) {
        step_send(s);
    }
    pending_release(m);
}

/* After an error of the first round the shares are read anyway. Their bases are still
 * valid, and their replies show whether the error lasts. */
static void bases_ready(void *owner)
{
    struct redis_mget *m = owner;

    m->pending = 1;
    for (uint32_t i = 0; i < m->read.parts_count && m->error.code == 0; i++) {
        step_send(&m->shares[i]);
    }
    pending_release(m);
}

/* NOLINTNEXTLINE(misc-no-recursion): see pending_release(). */
static void attempt_begin(struct redis_mget *m, uint32_t flags)
{
    shares_free(m);
    m->has_changed = m->has_moved = false;
    m->values_bytes = 0;
    m->existing_count = 0;
    if (!shares_make(m)) {
        no_memory(m);
        mget_end(m);
        return;
    }
    atomic_read_begin(&m->read, flags, bases_ready, m);
}

bool redis_mget_start(struct redis_part *p)
{
    struct redis *frontend = p->session->frontend;
    struct node *n = frontend->node;
    struct redis_mget *m = kv_mem_zalloc(sizeof *m);
    struct kv_bytes command =
        kv_bytes(p->body.data + EVAL_HEADER_BYTES, p->body.len - EVAL_HEADER_BYTES);

    if (m == NULL) {
        return false;
    }
    m->part = p;
    m->frontend = frontend;
    arena_init(&m->arena, MGET_BLOCK_BYTES, 0);
    arena_init(&m->plan, MGET_BLOCK_BYTES, 0);
    atomic_read_init(&m->read, n, n->now_ms + redis_command_ms(n));
    if (resp_split(&command, &m->arena, &m->args) != 0) {
        redis_mget_free(m);
        return false;
    }
    p->mget = m;
    attempt_begin(m, 0);
    return true;
}
