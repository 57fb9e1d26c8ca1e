/* server/apply/apply_txn.c - kv.txn: compares, then one of two lists, all of it or
 * nothing. It is evaluated first (txn_eval.h), and written if nothing fails. */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/apply_binding.h"
#include "server/apply/apply_parts.h"
#include "server/apply/txn_eval.h"
#include "server/apply/txn_record.h"

_Static_assert((int)APPLY_TXN_REPLACED_BYTES_MAX + 2 * (int)KV_REQUEST_BYTES_MAX <=
                   (int)STATE_ENTRY_BYTES_MAX,
               "undoing a txn must fit in the delta, or every replica would halt");

/* A row as it was before a write. */
struct before {
    bool existed;
    struct row row; /* In the scratch arena. */
    struct ttl ttl;
};

static int write_one(const struct txn_eval *e, const struct command *c, uint32_t i)
{
    const struct txn_write *w = &e->writes[i];
    struct row row = {.kind = ROW_KV, .rev = e->rev, .key = w->key, .value = w->value};
    struct ttl ttl = apply_ttl_of(e->a, w->ttl_ms, e->rev, (uint16_t)(i + 1));
    bool existed;

    if (w->deletes) {
        return apply_key_del(e->a, w->key, &existed);
    }
    row.slot = c->kind == COMMAND_KV_TXN ? c->slot : slot_of(w->key);
    if (w->lease.token != 0) {
        return apply_binding_write(e->a, &row, w->lease.lock, w->lease.token,
                                   ttl.ordinal);
    }
    return w->keep_ttl ? apply_key_put_keep_ttl(e->a, &row, &ttl)
                       : apply_key_put(e->a, &row, &ttl);
}

static int before_note(struct apply *a, struct kv_bytes key, struct before *out)
{
    struct row row;
    int rc = state_get(a->st, ROW_KV, key, &a->scratch, &row);

    out->existed = rc == 0;
    out->row = (struct row){.kind = ROW_KV, .key = key};
    if (rc == 0) {
        out->row.slot = row.slot;
        out->row.rev = row.rev;
        rc = arena_copy(&a->scratch, row.value, &out->row.value);
    }
    return rc != 0 && rc != KV_ENOTFOUND
               ? rc
               : apply_ttl_find(a, key, &a->scratch, &out->ttl);
}

/* A KV_TXN that fails writes what came before the failure and takes it back. Replicas
 * compare a hash over all changes, and those of kvd 0.1.0 have these in it. */
static int write_and_take_back(const struct txn_eval *e, const struct command *c)
{
    struct before before[KV_TXN_OPS_MAX];
    bool existed;
    int rc = 0;

    for (uint32_t i = 0; i < e->writes_count && rc == 0; i++) {
        rc = before_note(e->a, e->writes[i].key, &before[i]);
        rc = rc != 0 ? rc : write_one(e, c, i);
    }
    for (uint32_t i = e->writes_count; rc == 0 && i-- > 0;) {
        rc = before[i].existed ? apply_key_put(e->a, &before[i].row, &before[i].ttl)
                               : apply_key_del(e->a, before[i].row.key, &existed);
    }
    return rc;
}

/* Evaluates p->list and stores its results. Every replica needs them for that, even if
 * the request's memory runs out. */
static int evaluate_and_record(struct txn_eval *e, const struct part *p)
{
    struct txn_sum sum = e->sum;
    int rc = txn_eval_list(e, p->list);
    bool is_lost = e->is_lost;

    if (rc == 0 && is_lost) {
        /* The other replicas read these rows once, so the digest must too. */
        struct state_reads *reads = state_reads_set(e->a->st, NULL);

        e->keep = e->scratch;
        e->sum = sum;
        e->replaced_bytes = 0;
        e->writes_count = 0;
        rc = txn_eval_list(e, p->list);
        (void)state_reads_set(e->a->st, reads);
    }
    if (rc == 0 && e->sum.code == 0) {
        rc = e->is_lost ? KV_ENOMEM : txn_record_put(e->a, p, e->results);
    }
    if (is_lost) {
        e->results = NULL;
        e->results_count = 0;
        e->is_lost = true;
    }
    return rc;
}

int apply_txn_list(struct txn_eval *e, const struct command *c, const struct part *p,
                   struct apply_result *out)
{
    int rc;

    e->preserves = (p->flags & PART_PRESERVES) != 0;
    if (p->label.len > 0) {
        rc = evaluate_and_record(e, p);
    } else {
        rc = txn_eval_list(e, p->list);
    }
    out->code = e->sum.code;
    out->is_lease_over = out->code == KV_EFENCED;
    if (rc != 0 || out->code != 0) {
        out->vote.sums[p->list - RPC_TXN_THEN] = e->sum; /* For the error's text. */
        return rc == 0 && c->kind == COMMAND_KV_TXN ? write_and_take_back(e, c) : rc;
    }
    for (uint32_t i = 0; i < e->writes_count && rc == 0; i++) {
        rc = write_one(e, c, i);
    }
    out->results = e->results;
    out->results_count = e->results_count;
    out->results_lost = e->is_lost;
    return rc;
}

int apply_txn(struct apply *a, const struct command *c, struct arena *keep,
              struct apply_result *out)
{
    uint8_t room[PART_LABEL_BYTES_MAX];
    struct part p = {.flags = c->preserves ? PART_PRESERVES : 0, .txn = c->txn};
    struct txn_eval e;
    int rc;

    txn_eval_init(&e, a, c->txn, keep);
    rc = txn_eval_compares(&e, &out->succeeded);
    p.list = out->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    if (c->keeps_results) {
        p.label = txn_record_label(c, room);
    }
    return rc != 0 ? rc : apply_txn_list(&e, c, &p, out);
}

int apply_txn_repeat(struct apply *a, const struct command *c, struct arena *keep,
                     struct apply_result *io)
{
    uint8_t room[PART_LABEL_BYTES_MAX];
    struct part p = {.rev = io->rev,
                     .list = io->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE,
                     .label = txn_record_label(c, room),
                     .txn = c->txn};
    struct txn_records records = {0};
    int rc = txn_record_collect(a, &p, &a->scratch, &records);

    /* Only now, so that the rows read do not depend on the room in `keep`. */
    for (uint32_t i = 0; rc == 0 && i < records.count; i++) {
        rc = arena_copy(keep, records.items[i], &records.items[i]);
    }
    io->results = rc == 0 ? txn_record_merge(&records, &p, keep) : NULL;
    io->results_count = io->results != NULL ? c->txn.data[p.list] : 0;
    return rc == KV_ENOMEM ? 0 : rc;
}
