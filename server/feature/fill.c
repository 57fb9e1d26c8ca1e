/* server/feature/fill.c - the leader's table of fill tokens and waiting reads. */
#include "server/feature/fill.h"

#include "common/base/step_size.h"
#include "server/apply/effect.h"
#include "server/apply/txn.h"
#include "server/lock/group_fence.h"

enum {
    FILL_SCAN_MS = 20, /* Minimum interval between scans of the table. */
};

GROUP_FEATURE_STATE(fill);

/* Tokens stay below 2^53, so clients that store numbers as doubles keep them exact. */
#define FILL_TOKEN_MAX ((uint64_t)1 << 53)

/* A key that is being filled or waited for. An entry without a token is on the
 * `changed` list, except while group_fill_flush() processes it. */
struct fill {
    struct named named;
    struct fill *next_changed;
    bool is_changed;
    uint64_t token;     /* 0: no valid token. */
    uint64_t until_ms;  /* When the token expires. */
    raft_index written; /* The last log entry that may write the key. */
    struct request_list waiting;
    uint8_t key[];
};

static bool has_option(const struct request *req, enum rpc_option option)
{
    return (req->rpc.options.has & RPC_OPT_BIT(option)) != 0;
}

/* ---- the table ---- */

static struct fill *find(const struct group *g, struct kv_bytes key)
{
    return name_table_find(&g->fill_state->keys, 0, key);
}

static bool is_outdated(const struct group *g)
{
    return g->fill_state->term != g->term || !group_leads(g);
}

/* Returns the key's entry if the request's token is valid, and NULL otherwise. */
static struct fill *find_valid(const struct group *g, const struct request *req)
{
    struct fill *f;

    if (is_outdated(g)) {
        return NULL;
    }
    f = find(g, req->rpc.key);
    if (f == NULL || f->token == 0 || f->token != req->rpc.options.fill) {
        return NULL;
    }
    return f;
}

static void scan_schedule(struct group *g, uint64_t ms)
{
    g->fill_state->look_ms = KV_MIN(g->fill_state->look_ms, ms);
    group_expire_by(g, ms);
}

static void changed(struct group *g, struct fill *f)
{
    if (!f->is_changed) {
        f->is_changed = true;
        f->next_changed = g->fill_state->changed;
        g->fill_state->changed = f;
    }
}

/* Invalidates the token. `index` is the entry that may write the key, or 0. */
static void token_invalidate(struct group *g, struct fill *f, raft_index index)
{
    f->token = 0;
    f->written = KV_MAX(f->written, index);
    changed(g, f);
    group_wake(g);
}

/* True if all entries that may write the key are applied. f->written can exceed the end
 * of the log if a write was encoded but not appended. */
static bool is_settled(const struct group *g, const struct fill *f)
{
    return group_applied(g) >= KV_MIN(f->written, g->last.index);
}

/* Returns NULL if the table is full or memory is exhausted. */
static struct fill *add(struct group *g, struct kv_bytes key)
{
    struct group_fill *all = g->fill_state;
    uint32_t most = step_size(FILL_KEYS_MAX / KV_MAX(g->node->map.groups_count, 1u));
    struct fill *f;

    if (all->keys.count >= most) {
        return NULL;
    }
    f = kv_mem_zalloc(sizeof *f + key.len);

    if (f == NULL) {
        return NULL;
    }
    if (all->keys.count == 0) {
        all->term = g->term;
        all->keys.seed = g->node->boot_nonce;
    }
    memcpy(f->key, key.data, key.len);
    f->named.name = kv_bytes(f->key, key.len);
    name_table_add(&all->keys, &f->named);
    token_invalidate(g, f,
                     pending_find(&g->pending, key, group_applied(g), g->last.index));
    return f;
}

static void drop(struct group *g, struct fill *f)
{
    KV_ASSERT(f->waiting.count == 0);
    name_table_remove(&g->fill_state->keys, &f->named);
    kv_mem_free(f);
}

void group_fill_stop(struct group *g)
{
    struct fill *next;

    for (struct fill *f = name_table_next(&g->fill_state->keys, NULL); f != NULL;
         f = next) {
        next = name_table_next(&g->fill_state->keys, &f->named);
        group_reroute_list(g, &f->waiting, false);
        drop(g, f);
    }
    name_table_close(&g->fill_state->keys);
    *g->fill_state = (struct group_fill){0};
}

/* ---- validation ---- */

static const char *options_error(const struct request *req)
{
    if (req->is_write) {
        if (has_option(req, RPC_OPT_if_rev)) {
            return "options fill and if_rev cannot be combined";
        }
        return NULL;
    }
    if (!has_option(req, RPC_OPT_fill_ms)) {
        return "options fill and early_ms need fill_ms";
    }
    if (req->rpc.options.fill_ms == 0 && !has_option(req, RPC_OPT_fill)) {
        return "option fill_ms can be 0 only with option fill, to release that token";
    }
    return NULL;
}

enum request_verdict fill_validate(struct request *req)
{
    const char *why = options_error(req);

    if (why != NULL) {
        reply_error(req, KV_EBADREQUEST, "%s: %s", rpc_method_name(req->rpc.method),
                    why);
    }
    return why == NULL ? REQUEST_PASSED : REQUEST_TAKEN;
}

/* ---- gets ---- */

/* Resubmits the get as a linearizable read, because only the leader issues tokens. */
static void ask_leader(struct group *g, struct request *req)
{
    struct rpc_options *o = &req->rpc.options;

    if (o->level == RPC_SESSION) {
        o->has |= RPC_OPT_BIT(RPC_OPT_token);
    }
    o->level = RPC_LINEARIZABLE;
    if (req->is_local) {
        req->look_ms = 0;
    }
    group_reroute(g, req, false);
}

static void token_extend(struct group *g, struct fill *f, const struct request *req,
                         struct reply_result *io)
{
    f->until_ms = g->now_ms + req->rpc.options.fill_ms;
    scan_schedule(g, f->until_ms);
    io->at.fill = f->token;
}

/* Extends the token, or releases it if fill_ms is 0. Never issues a new token, which
 * would not cover the writes since the client began to compute the value. */
static void renew(struct group *g, const struct request *req, struct reply_result *io)
{
    struct fill *f = find_valid(g, req);

    if (f != NULL && req->rpc.options.fill_ms == 0) {
        token_invalidate(g, f, 0);
    } else if (f != NULL) {
        token_extend(g, f, req, io);
    }
}

/* Returns when the get stops waiting. It waits up to wait_ms for a token's holder, and
 * until its deadline for in-flight writes. */
static uint64_t due_ms(const struct fill *f, const struct request *req)
{
    return f->token != 0 ? KV_MIN(req->look_ms, req->deadline_ms) : req->deadline_ms;
}

/* Rejects the get with BUSY, unless the key has a value to return instead. */
static enum request_verdict refuse_busy(struct group *g, struct request *req,
                                        bool found)
{
    if (!found) {
        g->stats.busy++;
        reply_error(req, KV_EBUSY,
                    "group %u: too many fill tokens or waiting reads; try again",
                    g->id);
    }
    return found ? REQUEST_PASSED : REQUEST_TAKEN;
}

enum request_verdict fill_get(struct group *g, struct request *req,
                              struct reply_result *io)
{
    const struct rpc_options *o = &req->rpc.options;
    struct env *env = g->node->env;
    struct fill *f;

    /* A value needs no token unless it expires within early_ms. */
    if (io->found && !has_option(req, RPC_OPT_fill) &&
        (io->at.ttl_ms == 0 || io->at.leased || io->at.ttl_ms > o->early_ms)) {
        return REQUEST_PASSED;
    }
    if (req->is_local || !group_leads(g) ||
        (g->fill_state->keys.count > 0 && is_outdated(g))) {
        ask_leader(g, req);
        return REQUEST_TAKEN;
    }
    if (has_option(req, RPC_OPT_fill)) {
        renew(g, req, io);
        return REQUEST_PASSED;
    }
    f = find(g, req->rpc.key);
    if (f == NULL) {
        f = add(g, req->rpc.key);
    }
    if (f == NULL) {
        return refuse_busy(g, req, io->found);
    }
    if (f->token == 0 && is_settled(g, f)) {
        f->token = 1 + env->ops->random(env) % (FILL_TOKEN_MAX - 1);
        token_extend(g, f, req, io);
        return REQUEST_PASSED;
    }
    if (req->look_ms == 0) { /* A get that is served again keeps its first timeout. */
        req->look_ms = g->now_ms + o->wait_ms;
    }
    /* While another client refreshes the key, the old value is returned at once. */
    if ((f->token != 0 && io->found) || due_ms(f, req) <= g->now_ms) {
        return REQUEST_PASSED;
    }
    if (g->fill_state->waiting_count >= step_size(FILL_WAITERS_MAX)) {
        return refuse_busy(g, req, io->found);
    }
    /* The revision of the miss, which is the reply if the wait times out. */
    req->wanted_rev = io->found ? 0 : io->at.rev;
    request_move(req, REQ_WAITING);
    stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
    request_list_push(&f->waiting, req);
    g->fill_state->waiting_count++;
    scan_schedule(g, due_ms(f, req));
    return REQUEST_TAKEN;
}

/* ---- writes ---- */

/* Makes the command of a put a no-op unless its token is valid. */
static void put_check(struct group *g, const struct request *req, struct command *io)
{
    if (find_valid(g, req) == NULL) {
        /* No key has this revision, so the put changes nothing. A receipt's hash adds 1
         * + if_rev, which wraps to 0, so the hash equals that of the plain put, and the
         * retry of a stored put still gets its original result. */
        io->has_if_rev = true;
        io->if_rev = UINT64_MAX;
    }
}

/* A get is proposed too, if it has a fencing token that is new to the group. */
static bool is_filling_put(const struct request *req)
{
    return req->is_write && fill_is_asked(req);
}

void fill_proposed(struct group *g, const struct request *req)
{
    struct fill *f = is_filling_put(req) ? find_valid(g, req) : NULL;

    if (f != NULL) {
        token_invalidate(g, f, req->pos.index);
    }
}

void fill_end_key(struct group *g, struct kv_bytes key, raft_index index)
{
    struct fill *f = find(g, key);

    if (f != NULL) {
        token_invalidate(g, f, index);
    }
}

void fill_end_range(struct group *g, struct kv_bytes begin, struct kv_bytes end,
                    raft_index index)
{
    for (struct fill *f = name_table_next(&g->fill_state->keys, NULL); f != NULL;
         f = name_table_next(&g->fill_state->keys, &f->named)) {
        if (kv_bytes_compare(f->named.name, begin) >= 0 &&
            (end.len == 0 || kv_bytes_compare(f->named.name, end) < 0)) {
            token_invalidate(g, f, index);
        }
    }
}

/* Invalidates the keys of both lists, because the compares are evaluated only when the
 * entry is applied. */
static void end_txn(struct group *g, struct kv_bytes body, uint64_t number,
                    raft_index index)
{
    uint8_t numbered_key[KV_KEY_BYTES_MAX];
    struct rpc_txn_compare compare;
    struct txn_reader r;
    struct rpc_txn_op op;

    txn_reader_init(&r, body);
    for (uint32_t i = 0; i < r.counts[RPC_TXN_COMPARES]; i++) {
        txn_next_compare(&r, &compare);
    }
    for (int list = RPC_TXN_THEN; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < r.counts[list]; i++) {
            txn_next_op(&r, &op);
            if (op.verb == RPC_TXN_ADD) {
                op.key = rpc_txn_numbered(op.key, number, i, numbered_key);
            }
            if (txn_verb_writes(op.verb)) {
                fill_end_key(g, op.key, index);
            }
        }
    }
}

static void end_part(struct group *g, const struct command *c, raft_index index)
{
    struct part end = part_of(c->part);
    const struct prepared *p = txn_locks_find(&g->apply.locks, &end.id);

    if (end.list != RPC_TXN_COMPARES && p != NULL && p->part.rev == end.rev) {
        end_txn(g, p->part.txn, p->part.rev, index);
    } else if (end.list != RPC_TXN_COMPARES) {
        /* The PREPARE may not be applied yet, so the keys are unknown. */
        fill_end_range(g, kv_bytes(NULL, 0), kv_bytes(NULL, 0), index);
    }
}

static void fill_end_command(struct group *g, const struct command *c, raft_index index)
{
    struct kv_bytes rest = c->effects;
    struct effect effect;

    switch (command_traits(c->kind)->keys) {
    case COMMAND_KEYS_NONE:
        return;
    case COMMAND_KEYS_ONE:
        fill_end_key(g, c->key, index);
        return;
    case COMMAND_KEYS_TXN:
    case COMMAND_KEYS_WIDE:
        if (c->kind == COMMAND_TXN_END) {
            end_part(g, c, index);
        } else {
            end_txn(g, c->txn, apply_rev(&g->apply, index), index);
        }
        return;
    case COMMAND_KEYS_RUN:
        while (effect_next(&rest, &effect)) {
            if (effect.kind == ROW_KV) {
                fill_end_key(g, effect.key, index);
            }
        }
        return;
    case COMMAND_KEYS_ALL:
        fill_end_range(g, c->begin, c->end, index);
        return;
    }
}

enum request_verdict fill_propose(struct group *g, struct request *req,
                                  struct write_batch *b)
{
    if (is_filling_put(req)) {
        put_check(g, req, &b->command);
    } else if (fill_has_keys(g)) {
        fill_end_command(g, &b->command, write_batch_index(b));
    }
    return REQUEST_PASSED;
}

enum request_verdict fill_reply(struct group *g, struct request *req,
                                const struct apply_result *r,
                                struct reply_result *io_reply)
{
    (void)g;
    if (!fill_is_asked(req)) {
        return REQUEST_PASSED;
    }
    /* A receipt does not tell a put with a valid token from a refused one. */
    if (r->is_repeated) {
        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_NO_VALUES, r->rev}, 0);
        return REQUEST_TAKEN;
    }
    io_reply->at.has_swapped = true;
    io_reply->at.swapped = r->rev == r->entry_rev;
    return REQUEST_PASSED;
}

/* ---- flush and timeouts ---- */

/* Repeats the waiting reads, oldest first. Returns false if the read budget of this
 * event loop iteration ran out. */
static bool serve_waiting(struct group *g, struct fill *f)
{
    for (uint32_t left = f->waiting.count; left > 0; left--) {
        struct request *req;

        if (group_share_is_used(g)) {
            return false;
        }
        g->fill_state->waiting_count--;
        group_expire_by(g, f->waiting.head->deadline_ms);
        req = request_list_pop(&f->waiting);
        if (group_fence_admit_answer(g, req) == REQUEST_PASSED) {
            group_read_answer(g, req);
        }
    }
    return true;
}

void group_fill_flush(struct group *g)
{
    struct fill *next = g->fill_state->changed;

    if (g->fill_state->keys.count == 0) {
        return;
    }
    if (is_outdated(g) || !group_can_show(g)) {
        group_fill_stop(g);
        return;
    }
    g->fill_state->changed = NULL;
    while (next != NULL) {
        struct fill *f = next;
        bool is_done = false;

        if (is_settled(g, f)) {
            is_done = serve_waiting(g, f);
        }
        next = f->next_changed;
        f->is_changed = false;
        if (!is_done || (f->token == 0 && f->waiting.count > 0)) {
            changed(g, f);
        } else if (f->token == 0) {
            drop(g, f);
        }
    }
}

/* Completes or reroutes the reads whose wait has timed out. Returns the earliest
 * timeout of the remaining reads. */
static uint64_t expire_waiting(struct group *g, struct fill *f)
{
    uint64_t first_ms = UINT64_MAX;
    struct request *next;

    for (struct request *req = f->waiting.head; req != NULL; req = next) {
        next = req->next;
        if (due_ms(f, req) > g->now_ms) {
            first_ms = KV_MIN(first_ms, due_ms(f, req));
            continue;
        }
        request_list_remove(&f->waiting, req);
        g->fill_state->waiting_count--;
        if (req->wanted_rev == 0 && req->deadline_ms > g->now_ms) {
            group_reroute(g, req, false); /* To read the old value. */
        } else if (f->token == 0 || req->wanted_rev == 0) {
            g->stats.not_done++;
            reply_error(
                req, KV_ETIMEOUT,
                "group %u: timed out waiting for an in-flight write of the key; try "
                "again",
                g->id);
        } else {
            reply_result(req,
                         &(struct reply_result){.at = group_at(g, req->wanted_rev)});
        }
    }
    return first_ms;
}

void group_fill_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct group_fill *all = g->fill_state;
    uint64_t first_ms = UINT64_MAX;

    if (all->keys.count == 0) {
        return;
    }
    if (now_ms >= all->look_ms) {
        for (struct fill *f = name_table_next(&all->keys, NULL); f != NULL;
             f = name_table_next(&all->keys, &f->named)) {
            uint64_t waiting_ms = expire_waiting(g, f);

            if (f->token != 0 && f->until_ms <= now_ms) {
                token_invalidate(g, f, 0);
            }
            first_ms = KV_MIN(first_ms, waiting_ms);
            if (f->token != 0) {
                first_ms = KV_MIN(first_ms, f->until_ms);
            }
        }
        all->look_ms = KV_MAX(first_ms, now_ms + FILL_SCAN_MS);
    }
    *io_next_ms = KV_MIN(*io_next_ms, all->look_ms);
}

void group_fill_slots_changed(struct group *g)
{
    group_fill_stop(g);
}

uint32_t fill_waiting_count(const struct group *g)
{
    return g->fill_state->waiting_count;
}

void group_fill_check(const struct group *g, bool is_quiet)
{
    const struct group_fill *all = g->fill_state;
    uint32_t count = 0;

    for (const struct fill *f = name_table_next(&all->keys, NULL); f != NULL;
         f = name_table_next(&all->keys, &f->named)) {
        request_list_check(&f->waiting);
        count += f->waiting.count;
    }
    KV_ASSERT(count == all->waiting_count);
    KV_ASSERT_IMPLIES(is_quiet, count == 0);
}
