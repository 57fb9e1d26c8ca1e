/* server/apply/apply_txn.c - kv.txn: compares, then one of two lists, all of it or
 * nothing. It is evaluated first (txn_eval.h), and written if nothing fails. */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/apply/apply_binding.h"
#include "server/apply/apply_parts.h"
#include "server/apply/txn_eval.h"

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

int apply_txn_list(struct txn_eval *e, const struct command *c, enum rpc_txn_list list,
                   struct apply_result *out)
{
    int rc = txn_eval_list(e, list);

    out->code = e->sum.code;
    out->is_lease_over = out->code == KV_EFENCED;
    if (rc != 0 || out->code != 0) {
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
    struct txn_eval e;
    int rc;

    txn_eval_init(&e, a, c->txn, keep);
    rc = txn_eval_compares(&e, &out->succeeded);
    return rc != 0 ? rc
                   : apply_txn_list(&e, c, out->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE,
                                    out);
}
