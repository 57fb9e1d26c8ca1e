/* server/apply/apply_preview.c - the rows that each kind of command names. */
#include "server/apply/apply_preview.h"

#include "common/base/err.h"
#include "server/apply/apply_binding.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/effect.h"
#include "server/apply/read_set.h"
#include "server/apply/txn_record.h"

int apply_row_preview(struct apply *a, uint8_t kind, struct kv_bytes key)
{
    struct row row;
    int rc;

    if (a->scratch.used_bytes >= APPLY_PREVIEW_BYTES_MAX) {
        return KV_ETOOLARGE;
    }
    rc = state_read(a->st, kind, key, &a->scratch, &row);
    return rc == KV_ENOTFOUND ? 0 : rc;
}

/* For a key that is read and then changed. */
static int change_preview(struct apply *a, struct kv_bytes key)
{
    int rc = apply_row_preview(a, ROW_KV, key);

    if (rc != 0) {
        return rc;
    }
    return apply_ttl_preview(a, key);
}

static int lease_preview(struct apply *a, struct kv_bytes key, struct kv_bytes lock,
                         uint64_t token)
{
    struct binding_put put = {.key = key, .lock = lock, .token = token};

    return apply_binding_admit(a, &put, &a->scratch);
}

/* ---- transactions ---- */

static int compare_preview(struct apply *a, const struct rpc_txn_compare *compare)
{
    if (compare->what == RPC_TXN_LOCK) {
        return apply_row_preview(a, ROW_LOCK, compare->key);
    }
    if (compare->what == RPC_TXN_LEASE) {
        return apply_ttl_preview(a, compare->key);
    }
    return apply_row_preview(a, ROW_KV, compare->key);
}

static int range_preview(struct apply *a, const struct rpc_txn_op *op)
{
    uint32_t limit = op->limit == 0 ? KV_RANGE_ITEMS_DEFAULT : op->limit;
    struct row *rows;
    uint32_t count;
    bool more;

    if (a->scratch.used_bytes >= APPLY_PREVIEW_BYTES_MAX) {
        return KV_ETOOLARGE;
    }
    if (kv_bytes_compare(op->key, op->value) >= 0) {
        return 0;
    }
    return state_range(a->st, ROW_KV, op->key, op->value, limit, TXN_RESULT_BYTES_MAX,
                       &a->scratch, &rows, &count, &more);
}

static int op_preview(struct apply *a, const struct rpc_txn_op *op, bool is_vote)
{
    int rc = 0;

    if (op->verb == RPC_TXN_RANGE) {
        return range_preview(a, op);
    }
    if (op->lease.token != 0) {
        rc = lease_preview(a, op->key, op->lease.lock, op->lease.token);
    }
    if (rc != 0) {
        return rc;
    }
    if (is_vote || !txn_verb_writes(op->verb)) {
        return apply_row_preview(a, ROW_KV, op->key);
    }
    return change_preview(a, op->key);
}

/* Previews both branches. p->rev is the number in the keys of `add`. A vote writes
 * neither keys nor results. */
static int part_preview(struct apply *a, const struct part *p, bool is_vote)
{
    uint8_t room[KV_KEY_BYTES_MAX];
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;
    struct txn_reader r;
    int rc = 0;

    txn_reader_init(&r, p->txn);
    for (uint32_t i = 0; rc == 0 && i < r.counts[RPC_TXN_COMPARES]; i++) {
        txn_next_compare(&r, &compare);
        rc = compare_preview(a, &compare);
    }
    for (enum rpc_txn_list list = RPC_TXN_THEN; list <= RPC_TXN_ELSE; list++) {
        for (uint32_t i = 0; rc == 0 && i < r.counts[list]; i++) {
            txn_next_op(&r, &op);
            if (op.verb == RPC_TXN_ADD) {
                op.key = rpc_txn_numbered(op.key, p->rev, i, room);
            }
            rc = op_preview(a, &op, is_vote);
        }
    }
    if (rc != 0 || is_vote) {
        return rc;
    }
    return txn_record_preview(a, txn_first_slot(p->txn), p->label);
}

static int txn_preview(struct apply *a, const struct command *c, raft_index index)
{
    uint8_t room[PART_LABEL_BYTES_MAX];
    struct part p = {.txn = c->txn};

    if (c->part.len > 0) {
        p = part_of(c->part);
    } else if (c->keeps_results) {
        p.label = txn_record_label(c, room);
    }
    p.rev = apply_rev(a, index);
    return part_preview(a, &p, c->kind == COMMAND_TXN_PREPARE);
}

/* The leader sends an END only after the PREPARE is committed. */
static int end_preview(struct apply *a, const struct command *c)
{
    struct part end = part_of(c->part);
    const struct prepared *held = txn_locks_find(&a->locks, &end.id);
    int rc;

    if (held == NULL) {
        return 0;
    }
    rc = apply_prepared_preview(a, &held->part);
    if (rc != 0 || end.list == RPC_TXN_COMPARES) {
        return rc;
    }
    return part_preview(a, &held->part, false);
}

/* ---- other commands ---- */

static int put_preview(struct apply *a, const struct command *c)
{
    int rc = 0;

    if (c->lease_lock.len > 0) {
        rc = lease_preview(a, c->key, c->lease_lock, c->token);
    }
    if (rc != 0) {
        return rc;
    }
    if (c->has_if_rev) {
        return change_preview(a, c->key);
    }
    return apply_ttl_preview(a, c->key);
}

/* A cas and a getset may store the value that they have read. */
static int exchange_preview(struct apply *a, const struct command *c)
{
    uint8_t room[PART_LABEL_BYTES_MAX];
    int rc = change_preview(a, c->key);

    if (rc != 0) {
        return rc;
    }
    return txn_record_preview(a, c->slot, txn_record_label(c, room));
}

static int delrange_preview(struct apply *a, const struct command *c)
{
    struct apply_range range;
    int rc = apply_delrange_find(a, c, &range);

    for (uint32_t i = 0; rc == 0 && i < range.count; i++) {
        rc = change_preview(a, range.rows[i].key);
    }
    return rc;
}

static int lock_preview(struct apply *a, const struct command *c)
{
    struct lock_change found = {.own.id = c->token};
    struct lock lock;
    uint64_t bound;
    bool lingers;
    int rc = apply_lock_read(a->st, c->key, &a->scratch, &lock);

    if (rc == 0 && c->attempt != 0) {
        rc = apply_lock_attempt_bound(a, c, &a->scratch, &bound);
    }
    if (rc != 0 || !a->has_bindings) {
        return rc;
    }
    if (c->kind == COMMAND_LOCK_CANCEL) {
        lock_look(&lock, c->owner, &found);
    }
    if (found.own.id != 0) { /* This lease may end. */
        rc = apply_binding_end_preview(a, c->key, found.own.id);
    }
    if (rc != 0) {
        return rc;
    }
    return apply_binding_lingers(a, c->key, UINT64_MAX, &a->scratch, &lingers);
}

static int run_preview(struct apply *a, const struct command *c)
{
    struct kv_bytes rest = c->effects;
    struct effect e;
    bool is_same;
    int rc = read_set_compare(a, c->reads, &is_same);

    while (rc == 0 && effect_next(&rest, &e)) {
        if (e.verb != EFFECT_PUT) {
            rc = apply_row_preview(a, e.kind, e.key);
        }
        if (rc == 0 && e.kind == ROW_KV) {
            rc = apply_ttl_preview(a, e.key);
        }
    }
    return rc;
}

static int kind_preview(struct apply *a, const struct command *c, raft_index index)
{
    switch ((int)c->kind) {
    case COMMAND_KV_PUT:
        return put_preview(a, c);
    case COMMAND_KV_DEL:
    case COMMAND_KV_TOUCH:
    case COMMAND_KV_INCR:
    case COMMAND_KV_INCR_TTL:
        return change_preview(a, c->key);
    case COMMAND_KV_CAS:
    case COMMAND_KV_CAS_TTL:
    case COMMAND_KV_GETSET:
        return exchange_preview(a, c);
    case COMMAND_KV_DELRANGE:
        return delrange_preview(a, c);
    case COMMAND_KV_TXN:
    case COMMAND_TXN_WIDE:
    case COMMAND_TXN_PREPARE:
    case COMMAND_TXN_DECIDE:
        return txn_preview(a, c, index);
    case COMMAND_TXN_END:
        return end_preview(a, c);
    case COMMAND_LOCK_ACQUIRE:
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
    case COMMAND_LOCK_REMAINDER:
    case COMMAND_LOCK_CANCEL:
        return lock_preview(a, c);
    case COMMAND_RUN:
    case COMMAND_RUN_FREES:
        return run_preview(a, c);
    default: /* No client waits for the others, or they are rare. */
        return 0;
    }
}

int apply_preview(struct apply *a, const struct command *c, raft_index index)
{
    struct command_fence fence = c->fence;
    enum fence_verdict verdict;
    int rc;

    if (a->scratch.used_bytes >= APPLY_PREVIEW_BYTES_MAX) {
        return KV_ETOOLARGE;
    }
    if (c->kind == COMMAND_FENCE_MARK) {
        fence.lock = c->key;
        fence.token = c->token;
    }
    rc = apply_receipt_preview(a, c);
    if (rc == 0 && fence.lock.len > 0) {
        rc = apply_fence_verdict(a, &fence, &verdict);
    }
    if (rc != 0) {
        return rc;
    }
    return kind_preview(a, c, index);
}
