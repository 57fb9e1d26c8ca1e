/* server/apply/apply_redis.c - applies the effects of a Redis command batch.
 *
 * The leader has already evaluated later batches on top of them
 * (server/feature/group_eval.c). Effects therefore have only one condition, which those
 * batches check as well: that the leader has read the right rows (read_set.h). */
#include "common/base/err.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/effect.h"
#include "server/apply/history.h"
#include "server/apply/read_set.h"

static int value_of(struct apply *a, const struct effect *e, struct kv_bytes *out)
{
    struct row old = {0};
    int rc;

    *out = e->value;
    if (e->verb == EFFECT_PUT) {
        return 0;
    }
    rc = state_get(a->st, e->kind, e->key, &a->scratch, &old);
    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    if (rc == 0 && e->verb == EFFECT_SPLICE && e->kind == ROW_KV &&
        a->history != NULL) {
        history_splicing(a->history, old.rev, e->value);
    }
    return effect_patch(e, rc == 0 ? old.value : kv_bytes(NULL, 0), &a->scratch, out);
}

static int apply_effect(struct apply *a, const struct effect *e, struct row *row,
                        uint16_t ordinal)
{
    struct ttl ttl = {.until_ms = e->until_ms,
                      .unix_ms = e->unix_ms,
                      .rev = row->rev,
                      .ordinal = ordinal};
    bool existed;
    int rc;

    if (e->verb == EFFECT_DEL) {
        if (e->kind == ROW_KV) {
            return apply_key_del(a, e->key, &existed);
        }
        return state_del(a->st, e->kind, e->key, &existed);
    }
    rc = value_of(a, e, &row->value);
    if (rc != 0) {
        return rc;
    }
    if (e->kind == ROW_RECEIPT) {
        apply_receipt_note(a, row);
    } else if (e->kind == ROW_BLOOM) {
        a->has_blooms = true;
    }
    if (binding_until_is(e->until_ms)) {
        ttl.until_ms = 0;
        return apply_key_put_keep_ttl(a, row, &ttl);
    }
    if (e->kind == ROW_KV) {
        return apply_key_put(a, row, &ttl);
    }
    return state_put(a->st, row);
}

int apply_run(struct apply *a, const struct command *c, struct apply_result *out)
{
    struct kv_bytes rest = c->effects;
    struct effect e;
    bool is_same = true;
    int rc = 0;

    if (c->reads.len > 0) {
        rc = read_set_compare(a, c->reads, &is_same);
    }
    if (rc != 0) {
        return rc;
    }
    if (!is_same) {
        out->code = KV_ENOTFOUND; /* The leader evaluates the batch again. */
        return 0;
    }
    if (a->history != NULL) {
        a->history->is_distinct = true;
    }
    for (uint16_t ordinal = 0; rc == 0 && effect_next(&rest, &e); ordinal++) {
        struct row row = {
            .kind = e.kind, .slot = c->slot, .rev = out->rev, .key = e.key};

        rc = apply_effect(a, &e, &row, ordinal);
    }
    if (a->history != NULL && rest.len > 0) {
        a->history->effects = c->effects;
    }
    return rc;
}
