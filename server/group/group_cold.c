/* server/group/group_cold.c - reads whose rows are not in memory wait for them here.
 *
 *   may be answered ──all in memory──► answered
 *        └──a page is missing──► cold ──the reading thread was there──► answered
 *                                 └──deadline──► TIMEOUT
 *
 * A read comes here with its index applied. The state only moves on, so the read may be
 * answered later, whichever replica leads then. Its fence and its age are checked
 * again.
 */
#include "server/feature/group_eval.h"
#include "server/group/group_internal.h"
#include "server/apply/effect.h"
#include "server/apply/txn.h"
#include "server/lock/group_fence.h"
#include "server/reshard/move_copy.h"
#include "server/warm.h"
#include "server/request/admission.h"
#include "server/request/range.h"

enum {
    COLD_RANGE_SLACK = 264, /* Rows that state_range() may read behind its last one. */
    COLD_EXPIRE_SPANS = 32, /* Queued at once for an EXPIRE, ahead of later reads. */
};

/* Wants a span; *io_number becomes the last one to wait for. */
static int want(struct group *g, struct store_span *span, uint64_t *io_number)
{
    uint64_t number;
    int rc = warm_want(g->node, span, &number);

    *io_number = KV_MAX(*io_number, number);
    return rc;
}

int group_key_want(struct group *g, struct kv_bytes key, uint64_t *out_number)
{
    struct store_span span = {.group = g->id,
                              .kind = ROW_KV,
                              .is_one = true,
                              .begin = key,
                              .rows_max = 1,
                              .bytes_max = SIZE_MAX};
    int rc = 0;

    *out_number = 0;
    if (!warm_is_needed(g->node)) {
        return 0;
    }
    if (!state_has_news(g->st, ROW_KV, key)) {
        rc = want(g, &span, out_number);
    }
    if (rc == 0 && g->apply.has_ttls && !state_has_news(g->st, ROW_TTL, key)) {
        span.kind = ROW_TTL;
        rc = want(g, &span, out_number);
    }
    return rc;
}

/* *io_number: 0 before, and if nothing is wanted. */
static int range_want(struct group *g, const struct request *req, uint64_t *io_number)
{
    const struct rpc_options *o = &req->rpc.options;
    uint32_t limit = o->limit == 0 ? KV_RANGE_ITEMS_DEFAULT : o->limit;
    struct store_span span = {
        .group = g->id,
        .kind = req->rpc.method == RPC_LOCK_LIST ? ROW_LOCK : ROW_KV,
        .begin = req->rpc.begin,
        .end = req->rpc.end,
        .rows_max = KV_MIN(limit, (uint32_t)KV_RANGE_ITEMS_MAX) + COLD_RANGE_SLACK,
        .bytes_max = 2 * range_bytes_max(o)};
    int rc;

    if (req->rpc.method == RPC_KV_COUNT) {
        span.keys_only = true;
        span.rows_max = g->options.limits.count_max + COLD_RANGE_SLACK;
        span.bytes_max = SIZE_MAX;
    }
    if (!warm_is_needed(g->node) ||
        (span.end.len > 0 && kv_bytes_compare(span.begin, span.end) >= 0)) {
        return 0;
    }
    rc = want(g, &span, io_number);
    if (rc == 0 && o->ttl && g->apply.has_ttls) {
        span.kind = ROW_TTL;
        rc = want(g, &span, io_number);
    }
    return rc;
}

/* ---- entries ---- */

/* Fetches a row ahead: no request waits for it. */
static uint64_t key_fetch(struct group *g, struct kv_bytes key)
{
    uint64_t number;

    return group_key_want(g, key, &number) == 0 ? number : 0; /* Else apply reads it. */
}

/* Returns the last one to wait for. */
static uint64_t txn_fetch(struct group *g, struct kv_bytes body)
{
    uint64_t last = 0, number;
    struct txn_reader r;

    txn_reader_init(&r, body);
    for (uint32_t i = 0; i < r.counts[RPC_TXN_COMPARES]; i++) {
        struct rpc_txn_compare c;

        txn_next_compare(&r, &c);
        number = key_fetch(g, c.key);
        last = KV_MAX(last, number);
    }
    for (uint32_t i = 0; i < r.counts[RPC_TXN_THEN] + r.counts[RPC_TXN_ELSE]; i++) {
        struct rpc_txn_op op;

        txn_next_op(&r, &op);
        number = key_fetch(g, op.key);
        last = KV_MAX(last, number);
    }
    return last;
}

static void effects_fetch(struct group *g, struct kv_bytes body)
{
    struct effect e;

    while (effect_next(&body, &e)) {
        if (e.kind == ROW_KV && (e.verb != EFFECT_PUT || g->apply.has_ttls ||
                                 history_keeps_prev(&g->history))) {
            (void)key_fetch(g, e.key);
        }
    }
}

void group_command_fetch(struct group *g, const struct command *c)
{
    enum command_keys keys = command_traits(c->kind)->keys;

    if (!warm_is_needed(g->node) || warm_is_busy(g->node)) {
        return;
    }
    if (c->txn.len > 0) {
        (void)txn_fetch(g, c->txn);
    } else if (keys == COMMAND_KEYS_RUN) {
        effects_fetch(g, c->effects);
    } else if (keys == COMMAND_KEYS_ONE &&
               (!command_is(c->kind, COMMAND_BLIND) || c->has_if_rev ||
                g->apply.has_ttls || history_keeps_prev(&g->history))) {
        (void)key_fetch(g, c->key);
    }
}

/* Importing a key reads its TTL row. */
static uint64_t import_fetch(struct group *g, struct kv_bytes rows)
{
    uint64_t number = 0;
    struct move_row row;
    int rc = 0;

    while (rc == 0 && g->apply.has_ttls && move_row_next(&rows, &row)) {
        struct store_span span = {.group = g->id,
                                  .kind = ROW_TTL,
                                  .is_one = true,
                                  .begin = row.key,
                                  .rows_max = 1,
                                  .bytes_max = SIZE_MAX};

        rc = row.kind == ROW_KV ? want(g, &span, &number) : 0;
    }
    return number;
}

uint64_t group_receipts_fetch(struct group *g, struct kv_bytes begin, uint32_t rows)
{
    struct store_span span = {.group = g->id,
                              .kind = ROW_RECEIPT,
                              .begin = begin,
                              .rows_max = rows + COLD_RANGE_SLACK,
                              .bytes_max = (size_t)2 * APPLY_DELRANGE_BYTES_MAX};
    uint64_t number = 0;

    if (warm_is_needed(g->node)) {
        (void)want(g, &span, &number);
    }
    return number;
}

/* An EXPIRE first scans the ROW_DUE rows, whose keys begin with a time. */
static uint64_t due_fetch(struct group *g, const struct command *c)
{
    uint8_t begin[8];
    struct store_span span = {.group = g->id,
                              .kind = ROW_DUE,
                              .begin = kv_bytes(begin, sizeof begin),
                              .rows_max = c->rows_max + COLD_RANGE_SLACK,
                              .bytes_max = APPLY_DELRANGE_BYTES_MAX};
    uint64_t number = 0;

    kv_put_u64be(begin, g->apply.due_ms);
    (void)want(g, &span, &number);
    return number;
}

/* Prefetches the next keys that an EXPIRE deletes, once its ROW_DUE rows are in memory.
 * After an error, apply reads the rows itself and reports it. */
static void due_keys_fetch(struct group *g, const struct command *c, uint64_t time_ms)
{
    uint8_t begin[8], end[8];
    uint32_t count = 0, spans = 0;
    struct row *rows;
    bool more;

    kv_put_u64be(begin, g->apply.due_ms);
    kv_put_u64be(end, time_ms + 1);
    if (g->apply.due_ms > time_ms ||
        state_range(g->st, ROW_DUE, kv_bytes(begin, sizeof begin),
                    kv_bytes(end, sizeof end), c->rows_max, APPLY_DELRANGE_BYTES_MAX,
                    &g->records_arena, &rows, &count, &more) != 0) {
        count = 0;
    }
    while (g->apply_warm.keys < count && spans < COLD_EXPIRE_SPANS) {
        uint64_t number = key_fetch(g, rows[g->apply_warm.keys++].value);

        spans += number != 0 ? 2 : 0; /* The key's row and its TTL row. */
        g->apply_warm.number = KV_MAX(g->apply_warm.number, number);
    }
    g->apply_warm.has_more = g->apply_warm.keys < count;
}

/* Prefetches for an entry that reads hundreds of rows. Returns the number to wait for,
 * or 0. If the queue is full, apply waits for the disk itself. */
static uint64_t scan_fetch(struct group *g, const struct command *c)
{
    struct store_span span = {.group = g->id};
    struct move_step step;
    uint64_t number = 0;

    if (c->kind == COMMAND_KV_DELRANGE &&
        (c->end.len == 0 || kv_bytes_compare(c->begin, c->end) < 0)) {
        span.kind = ROW_KV;
        span.begin = c->begin;
        span.end = c->end;
        span.rows_max = c->rows_max + COLD_RANGE_SLACK;
        span.bytes_max = (size_t)2 * APPLY_DELRANGE_BYTES_MAX;
        (void)want(g, &span, &number);
        if (g->apply.has_ttls) {
            span.kind = ROW_TTL;
            (void)want(g, &span, &number);
        }
    } else if (c->kind == COMMAND_RECEIPT_SWEEP) {
        number = group_receipts_fetch(g, c->key, c->rows_max);
    } else if (c->kind == COMMAND_MOVE_PURGE && move_step_decode(c->step, &step) &&
               g->apply.move.rule.hidden == MOVE_HIDDEN_PURGING) {
        (void)move_cursor_prefetch(g, &g->apply.move.purge, (uint32_t)step.number,
                                   &number);
    } else if (c->kind == COMMAND_MOVE_IMPORT && move_step_decode(c->step, &step)) {
        number = import_fetch(g, step.data);
    }
    return number;
}

bool group_cold_delays(struct group *g, const struct raft_entry *entry)
{
    struct command c;

    if (g->apply_warm.index != entry->pos.index) {
        if (!warm_is_needed(g->node) || entry->type != RAFT_ENTRY_COMMAND ||
            command_decode(entry->payload, &c) != 0) {
            return false;
        }
        g->apply_warm.index = entry->pos.index;
        g->apply_warm.keys = 0;
        g->apply_warm.has_more =
            c.kind == COMMAND_EXPIRE && g->apply.due_ms <= entry->time_ms;
        g->apply_warm.number =
            g->apply_warm.has_more ? due_fetch(g, &c) : scan_fetch(g, &c);
    }
    if (g->apply_warm.has_more && warm_is_done(g->node, g->apply_warm.number) &&
        command_decode(entry->payload, &c) == 0) {
        due_keys_fetch(g, &c, entry->time_ms);
    }
    return !warm_is_done(g->node, g->apply_warm.number);
}

/* ---- reads ---- */

bool group_cold_take(struct group *g, struct request *req)
{
    enum rpc_kind kind = rpc_method_kind(req->rpc.method);
    int rc = 0;

    if (req->warm == 0 && kind == RPC_KIND_KEY) {
        rc = group_key_want(g, req->rpc.key, &req->warm);
    } else if (req->warm == 0 && kind == RPC_KIND_RANGE) {
        rc = range_want(g, req, &req->warm);
    } else if (req->warm == 0 && kind == RPC_KIND_RUN) {
        group_eval_prefetch(g, req);
    } else if (req->warm == 0 && req->txn.len > 0 && warm_is_needed(g->node)) {
        req->warm = txn_fetch(g, req->txn);
    }
    if (rc != 0) {
        g->stats.busy++;
        admission_reply(req, g->reads_cold.count,
                        "group %u: too many reads are waiting for the disk; try again",
                        g->id);
        return true;
    }
    if (warm_is_done(g->node, req->warm)) {
        return false;
    }
    g->stats.reads_cold++;
    stages_enter(req, TRACE_DISK, node_recent_us(g->node));
    request_list_push(&g->reads_cold, req);
    return true;
}

void group_on_warm(struct group *g)
{
    KV_ASSERT(g->magic == GROUP_MAGIC);
    group_wake(g);
}

void group_cold_serve(struct group *g)
{
    if (g->install_phase != GROUP_INSTALL_NONE) {
        return;
    }
    while (g->reads_cold.head != NULL &&
           warm_is_done(g->node, g->reads_cold.head->warm)) {
        struct request *req = g->reads_cold.head;

        if (group_share_is_used(g)) {
            return;
        }
        request_list_remove(&g->reads_cold, req);
        if (req->is_local) {
            request_list_push(&g->reads_local, req); /* Served in this flush. */
        } else if (group_fence_pass(g, req)) {
            group_read_answer(g, req);
        }
    }
}

void group_cold_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct request_list late = request_list_expire(&g->reads_cold, now_ms, io_next_ms);
    struct request *req;

    while ((req = request_list_pop(&late)) != NULL) {
        g->stats.not_done++;
        reply_error(
            req, KV_ETIMEOUT,
            "group %u: timed out while node %u was reading from its disk; try again",
            g->id, g->node->config.id);
    }
}
