/* jepsen/workload/mixed_request.c - from a plan to a request, and a reply to steps. */
#include "jepsen/workload/mixed.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    LEASE_MS = 300,
    LOCK_WAIT_MS = 200,
    RESEND_MS_MAX = 50,
    IDEM_TTL_MS = 120000, /* So that a run leaves no receipts for a day. */
};

_Static_assert(MIXED_OPS_MAX + MIXED_CONDITIONS_MAX <= WORKLOAD_TXN_KEYS,
               "both branches fit");

void mixed_step(struct work *w, enum history_step_kind kind, int64_t key, int64_t value,
                uint64_t rev)
{
    workload_push(w, kind);
    workload_push(w, key);
    workload_push(w, value);
    workload_push(w, (int64_t)rev);
}

void mixed_name(const struct workload_state *s, const struct work *w, uint32_t key,
                char *out)
{
    workload_name(w, out, MIXED_PREFIX "{%08u}/%08u",
                  key / (s->preset->has_one_tag ? MIXED_KEYS : HISTORY_TAG_KEYS), key);
}

void mixed_bounds(const struct workload_state *s, const struct work *w, uint32_t first,
                  uint32_t end, char *out_begin, char *out_end)
{
    mixed_name(s, w, first, out_begin);
    mixed_name(s, w, end - 1, out_end);
    out_end[strlen(out_end) - 1]++; /* The next name with the same {tag}. */
}

/* ---- requests ---- */

/* Fills in the texts of a part, and returns it as an operation of a transaction. */
static struct kv_txn_op op_of(const struct workload_state *s, const struct work *w,
                              struct mixed_part *part)
{
    struct kv_txn_op op = {.op = part->op, .value = kv_nil(), .ttl_ms = part->ttl_ms};

    mixed_bounds(s, w, part->key, part->key + KV_MAX(part->keys, 1u), part->name,
                 part->text);
    op.key = kv_str(part->name);
    if (part->op == KV_OP_RANGE || part->op == KV_OP_COUNT) {
        op.value = kv_str(part->text);
    } else if (part->op != KV_OP_GET && part->value != HISTORY_NIL_INT) {
        snprintf(part->text, sizeof part->text, "%" PRId64, part->value);
        op.value = kv_str(part->text);
    }
    return op;
}

/* If a condition is false, the transaction reads the compared keys. */
static struct kv_request txn_request(const struct workload_state *s, struct work *w)
{
    struct mixed_plan *plan = &w->plan;
    struct work_txn *t = &w->txn;
    struct kv_txn_op *otherwise = t->ops + MIXED_OPS_MAX;

    for (uint32_t i = 0; i < plan->conditions_count; i++) {
        struct mixed_part *condition = &plan->conditions[i];
        const struct kv_txn_op op = op_of(s, w, condition);
        const enum kv_what by_value =
            condition->rev == 0 ? KV_WHAT_EXISTS : KV_WHAT_VALUE;

        t->compares[i] =
            (struct kv_compare){.what = condition->by_rev ? KV_WHAT_REV : by_value,
                                .key = op.key,
                                .value = op.value,
                                .rev = condition->rev};
        otherwise[i] = (struct kv_txn_op){.op = KV_OP_GET, .key = op.key};
    }
    for (uint32_t i = 0; i < plan->ops_count; i++) {
        t->ops[i] = op_of(s, w, &plan->ops[i]);
    }
    t->txn = (struct kv_txn){.compares = t->compares,
                             .compares_count = plan->conditions_count,
                             .then = t->ops,
                             .then_count = plan->ops_count,
                             .otherwise = otherwise,
                             .otherwise_count = plan->conditions_count};
    return kv_transact(&t->txn);
}

static struct kv_request single_request(const struct workload_state *s, struct work *w)
{
    struct mixed_part *condition = &w->plan.conditions[0];
    const struct kv_txn_op op = op_of(s, w, &w->plan.ops[0]);
    struct kv_request request = kv_request_make(op.op, op.key);

    request.value = op.value;
    request.ttl_ms = op.ttl_ms;
    request.limit = w->plan.limit;
    request.level = w->f == HISTORY_QUORUM_READ ? KV_LEVEL_QUORUM : KV_LEVEL_DEFAULT;
    w->extension = (struct kv_extension){.snapshot = w->plan.is_snapshot};
    if (w->f == HISTORY_CAS && condition->by_rev) {
        request.has_if_rev = true;
        request.if_rev = condition->rev;
    } else if (w->f == HISTORY_CAS) {
        request.op = KV_OP_CAS;
        request.expected = op_of(s, w, condition).value;
        w->extension.drop_ttl =
            op.op == KV_OP_PUT && op.ttl_ms == 0; /* As a put does. */
    }
    if (w->extension.snapshot != 0 || w->extension.drop_ttl != 0) {
        return kv_extend(request, &w->extension, sizeof w->extension);
    }
    return request;
}

/* No lease is renewed, so the lock passes on by a release or by its expiry. */
static struct kv_request lock_request(struct workload_state *s, struct work *w)
{
    struct kv_request request;

    if (w->f == HISTORY_RELEASE) {
        return kv_lock_release(kv_str(w->name), w->token);
    }
    workload_name(w, w->end, "%" PRIu64, s->begun);
    request = kv_lock(kv_str(w->name), kv_str(w->end));
    request.ttl_ms = LEASE_MS;
    request.wait_ms = (uint32_t)prng_below(w->prng, 2) *
                      KV_MIN((uint32_t)LOCK_WAIT_MS, s->setup.deadline_ms / 2);
    return request;
}

struct kv_request mixed_request(struct workload_state *s, struct work *w)
{
    struct kv_request request;

    if (w->f == HISTORY_WATCH) {
        return mixed_watch_request(s, w);
    }
    workload_name(w, w->name, "mixed-lock/%u", w->plan.lock);
    if (w->f == HISTORY_ACQUIRE || w->f == HISTORY_RELEASE) {
        return lock_request(s, w);
    }
    if (w->f == HISTORY_TXN || w->f == HISTORY_READ_TXN) {
        request = txn_request(s, w);
    } else {
        request = single_request(s, w);
    }
    if (w->token != 0 && !s->preset->omits_tokens) {
        request.fence_lock = kv_str(w->name);
        request.fence_token = w->token;
    }
    if (w->plan.is_resent) {
        if (w->stage == 0) {
            workload_name(w, w->end, "%" PRIu64, s->begun);
        }
        request.idem = kv_str(w->end);
        request.idem_ttl_ms = IDEM_TTL_MS;
    }
    return request;
}

/* ---- replies ---- */

/* Adds the step, and remembers the key's state for later conditions. */
static void state_take(struct workload_state *s, struct work *w,
                       enum history_step_kind kind, uint32_t key, int64_t value,
                       uint64_t rev)
{
    struct workload_lane *lane = &s->lanes[w->worker % s->setup.keys];
    const bool is_absent = value == HISTORY_NIL_INT;

    mixed_step(w, kind, key, value, is_absent && kind == STEP_READ ? 0 : rev);
    if (lane->key != key / MIXED_KEYS) {
        return;
    }
    lane->known[key % MIXED_KEYS] = (struct mixed_known){value, is_absent ? 0 : rev};
    if (kind == STEP_WRITE) {
        lane->written = key;
    }
}

/* `out_value` may be NULL. Returns false unless the value is a number. */
static bool read_take(struct workload_state *s, struct work *w, uint32_t key,
                      const struct kv_txn_result *r, int64_t *out_value)
{
    int64_t value = HISTORY_NIL_INT;

    if (r->found && !workload_number(r->value, &value)) {
        return false;
    }
    state_take(s, w, STEP_READ, key, value, r->rev);
    if (out_value != NULL) {
        *out_value = value;
    }
    return true;
}

/* A page reads the keys before `next`. Returns false for an item that is out of
 * place. */
static bool range_take(struct workload_state *s, struct work *w,
                       const struct mixed_part *part, const struct kv_txn_result *r)
{
    size_t taken = 0;

    for (uint32_t key = part->key; key < part->key + part->keys; key++) {
        struct kv_txn_result item = {0};
        char name[WORKLOAD_KEY_BYTES];

        mixed_name(s, w, key, name);
        if (r->more && kv_bytes_compare(kv_bytes_str(name),
                                        kv_bytes(r->next.data, r->next.len)) >= 0) {
            break;
        }
        if (taken < r->items_count &&
            kv_bytes_equal(kv_bytes_str(name), kv_bytes(r->items[taken].key.data,
                                                        r->items[taken].key.len))) {
            item = (struct kv_txn_result){.found = true,
                                          .value = r->items[taken].value,
                                          .rev = r->items[taken].rev};
            taken++;
        }
        if (!read_take(s, w, key, &item, NULL)) {
            return false;
        }
    }
    return taken == r->items_count && (w->plan.limit == 0 || taken <= w->plan.limit);
}

static bool op_take(struct workload_state *s, struct work *w,
                    const struct mixed_part *part, const struct kv_txn_result *r)
{
    switch (part->op) {
    case KV_OP_GET:
        return read_take(s, w, part->key, r, NULL);
    case KV_OP_RANGE:
        return range_take(s, w, part, r);
    case KV_OP_COUNT:
        mixed_step(w, STEP_COUNT, part->key, r->number, part->keys);
        return true;
    default: /* A delete that finds no key has only read. */
        state_take(s, w, part->op == KV_OP_PUT || r->deleted ? STEP_WRITE : STEP_READ,
                   part->key, part->value, r->rev);
        return true;
    }
}

/* The keys that were found must contradict a condition. */
static enum work_step mismatch_take(struct workload_state *s, struct work *w,
                                    const struct kv_txn_result *found)
{
    bool differs = false;

    w->objection = "it reports a false condition, but the keys that it read satisfy it";
    if (w->f == HISTORY_CAS && w->plan.conditions[0].by_rev && found->rev != 0) {
        return found->rev != w->plan.conditions[0].rev
                   ? WORK_FAIL
                   : WORK_BAD; /* It has no value. */
    }
    for (uint32_t i = 0; i < w->plan.conditions_count; i++) {
        const struct mixed_part *condition = &w->plan.conditions[i];
        int64_t value;

        if (!read_take(s, w, condition->key, &found[i], &value)) {
            return WORK_BAD;
        }
        differs |= value != condition->value ||
                   (condition->by_rev && found[i].rev != condition->rev);
    }
    return differs ? WORK_FAIL : WORK_BAD;
}

static enum work_step grant_take(struct workload_state *s, struct work *w,
                                 const struct kv_result *r)
{
    struct mixed_lock *lock = &s->locks[w->plan.lock];

    if (!r->held) {
        return WORK_FAIL;
    }
    mixed_step(w, STEP_GRANT, w->plan.lock, (int64_t)r->token, 0);
    if (r->token > lock->current) {
        *lock = (struct mixed_lock){.current = r->token, .former = lock->current};
    }
    return WORK_OK;
}

enum work_step mixed_result(struct workload_state *s, struct work *w,
                            const struct kv_result *r)
{
    const struct mixed_plan *plan = &w->plan;
    const bool is_txn = w->f == HISTORY_TXN || w->f == HISTORY_READ_TXN;
    const bool is_met = is_txn ? r->succeeded : w->f != HISTORY_CAS || r->swapped;
    const struct kv_txn_result single = {.found = r->found,
                                         .deleted = r->deleted || w->f == HISTORY_CAS,
                                         .more = r->more,
                                         .value = r->value,
                                         .number = r->number,
                                         .rev = r->rev,
                                         .items = r->items,
                                         .items_count = r->items_count,
                                         .next = r->next};
    const struct kv_txn_result *results = is_txn ? r->results : &single;

    if (w->f == HISTORY_WATCH) {
        return mixed_watch_result(s, w, r);
    }
    if (w->f == HISTORY_ACQUIRE) {
        return grant_take(s, w, r);
    }
    if (w->f == HISTORY_RELEASE) {
        return WORK_OK;
    }
    if (plan->is_resent && w->stage == 0) { /* As if this reply had been lost. */
        w->may_be_applied = true;
        w->sleep_ms = (uint32_t)prng_below(w->prng, RESEND_MS_MAX);
        return WORK_MORE;
    }
    w->ints_count = 0;
    w->objection = "its results are not those of the request, or not in order";
    if (is_txn &&
        r->results_count != (is_met ? plan->ops_count : plan->conditions_count)) {
        return WORK_BAD;
    }
    if (!is_met) {
        return mismatch_take(s, w, results);
    }
    for (uint32_t i = 0; i < plan->conditions_count; i++) {
        mixed_step(w, STEP_IF, plan->conditions[i].key, plan->conditions[i].value, 0);
    }
    for (uint32_t i = 0; i < plan->ops_count; i++) {
        if (!op_take(s, w, &plan->ops[i], &results[i])) {
            return WORK_BAD;
        }
    }
    return WORK_OK;
}
