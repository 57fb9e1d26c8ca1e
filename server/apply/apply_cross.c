/* server/apply/apply_cross.c - applies the entries of a cross-group transaction
 * (two-phase commit).
 *
 *   other groups   PREPARE: lock and vote ─────────────► END: write or abort
 *   deciding group               DECIDE: write its own part ─────────► FORGET
 *
 * If all groups decide, each has a PREPARE, and an END that also stores the decision.
 *
 * The values of ROW_TXN rows are encoded parts (txn_message.h). Their keys are:
 *
 *   'p', id, u8 piece   a prepared part in one or two rows; a->locks caches these
 *   'd', id             a decision that some participant may not have applied yet
 *   'k', id             not a part: the key of the part's pending receipt
 *
 * Votes are not stored. A prepared part's keys stay locked, so evaluating the part
 * again at END gives the result that PREPARE reported. */
#include "common/base/err.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_preview.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/txn_eval.h"
#include "server/apply/txn_rule.h"

enum {
    CROSS_RESERVED = 'k',
    CROSS_PREPARED = 'p',
    CROSS_PIECES = 2,
    CROSS_KEY_BYTES = 1 + PART_ID_BYTES + 1,
};

_Static_assert(KV_REQUEST_BYTES_MAX <= CROSS_PIECES * KV_VALUE_BYTES_MAX,
               "the largest part must fit in its rows");

/* ---- rows ---- */

static struct kv_bytes piece_key(const struct attempt_id *id, uint8_t piece,
                                 uint8_t room[CROSS_KEY_BYTES])
{
    room[0] = CROSS_PREPARED;
    *attempt_id_put(room + 1, id) = piece;
    return kv_bytes(room, CROSS_KEY_BYTES);
}

static struct kv_bytes decision_key(const struct attempt_id *id,
                                    uint8_t room[CROSS_KEY_BYTES])
{
    room[0] = APPLY_DECISION;
    (void)attempt_id_put(room + 1, id);
    return kv_bytes(room, 1 + PART_ID_BYTES);
}

static struct kv_bytes reserved_key(const struct attempt_id *id,
                                    uint8_t room[CROSS_KEY_BYTES])
{
    room[0] = CROSS_RESERVED;
    (void)attempt_id_put(room + 1, id);
    return kv_bytes(room, 1 + PART_ID_BYTES);
}

static int pieces_put(struct apply *a, const struct attempt_id *id,
                      struct kv_bytes rest)
{
    struct row row = {.kind = ROW_TXN, .rev = a->entry_rev};
    uint8_t room[CROSS_KEY_BYTES];
    int rc = 0;

    for (uint8_t piece = 0; rc == 0 && rest.len > 0; piece++) {
        row.key = piece_key(id, piece, room);
        row.value = kv_bytes(rest.data, KV_MIN(rest.len, (size_t)KV_VALUE_BYTES_MAX));
        rest = kv_bytes(rest.data + row.value.len, rest.len - row.value.len);
        rc = state_put(a->st, &row);
    }
    return rc;
}

static int pieces_del(struct apply *a, const struct part *p)
{
    uint8_t room[CROSS_KEY_BYTES];
    bool existed;
    int rc = state_del(a->st, ROW_TXN, piece_key(&p->id, 0, room), &existed);

    if (rc != 0 || part_bytes(p) <= KV_VALUE_BYTES_MAX) {
        return rc;
    }
    return state_del(a->st, ROW_TXN, piece_key(&p->id, 1, room), &existed);
}

/* Adds the part that begins at rows[0] to a->locks. *out_used is the number of rows
 * that the part occupies. */
static int pieces_load(struct apply *a, const struct row *rows, uint32_t count,
                       uint32_t *out_used)
{
    struct kv_bytes whole = rows[0].value;
    struct part p;

    *out_used = 1;
    if (count > 1 && rows[1].key.data[rows[1].key.len - 1] != 0) {
        uint8_t *joined = arena_alloc(&a->scratch, whole.len + rows[1].value.len);

        if (joined == NULL) {
            return KV_ENOMEM;
        }
        (void)fields_put_bytes(fields_put_bytes(joined, whole), rows[1].value);
        whole = kv_bytes(joined, whole.len + rows[1].value.len);
        *out_used = 2;
    }
    if (!part_decode(whole, &p) || p.txn.len == 0) {
        return KV_EFORMAT;
    }
    p.rev = rows[0].rev;
    if (txn_locks_add(&a->locks, &p) == NULL) {
        return KV_ENOMEM;
    }
    return 0;
}

int apply_cross_load(struct apply *a)
{
    static const uint8_t bounds[] = {APPLY_DECISION, APPLY_DECISION + 1,
                                     CROSS_PREPARED};
    struct kv_bytes next;
    struct row *rows = NULL;
    uint32_t count = 0, used = 0;
    bool more = false;
    int rc;

    txn_locks_clear(&a->locks);
    memset(a->changed, 0, sizeof a->changed);
    a->loaded_rev = apply_rev(a, state_meta_get(a->st)->applied.pos.index);
    rc = state_count(a->st, ROW_TXN, kv_bytes(bounds, 1), kv_bytes(bounds + 1, 1),
                     UINT32_MAX, &a->scratch, &a->decisions_count, &next);
    if (rc == 0) {
        rc = state_range(a->st, ROW_TXN, kv_bytes(bounds + 2, 1), kv_bytes(NULL, 0),
                         CROSS_PIECES * TXN_LOCKS_PARTS_MAX, 2 * TXN_LOCKS_BYTES_MAX,
                         &a->scratch, &rows, &count, &more);
    }
    for (uint32_t i = 0; rc == 0 && i < count; i += used) {
        rc = pieces_load(a, rows + i, count - i, &used);
    }
    if (rc == 0 && more) {
        return KV_EFORMAT; /* Apply never admits so many parts. */
    }
    return rc;
}

int apply_decision_names(struct apply *a, const struct part *ask, struct arena *arena,
                         bool *out)
{
    uint8_t room[CROSS_KEY_BYTES];
    struct part_member asker, m;
    struct kv_bytes members = ask->members;
    struct part decision;
    struct row row;
    int rc = state_get(a->st, ROW_TXN, decision_key(&ask->id, room), arena, &row);

    *out = false;
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (!part_member_next(&members, &asker)) {
        return 0;
    }
    if (!part_decode(row.value, &decision)) {
        return KV_EFORMAT;
    }
    while (!*out && part_member_next(&decision.members, &m)) {
        *out = m.group == asker.group && m.rev == asker.rev &&
               txn_rule_has_work(&m, decision.list);
    }
    return 0;
}

/* ---- lock conflicts ---- */

bool apply_owns_claims(const struct apply *a, const struct claims *claims, bool is_part)
{
    bool owns = true;

    for (uint32_t i = 0; owns && i < claims->count; i++) {
        uint16_t slot = claims->items[i].slot;

        owns = slot == KV_SLOTS || apply_owns(a, slot);
        for (size_t at = 0; slot == KV_SLOTS && !is_part && at < sizeof a->slots;
             at++) {
            owns = owns && a->slots[at] == UINT8_MAX;
        }
    }
    return owns;
}

int apply_cross_admit(struct apply *a, const struct command *c, raft_term term,
                      struct apply_result *out)
{
    struct part p = c->part.len > 0 ? part_of(c->part) : (struct part){0};
    struct claims claims;
    int rc = claims_of_command(c, &a->scratch, &claims);

    if (c->kind == COMMAND_TXN_DECIDE && !txn_rule_decides(&p, term)) {
        out->vote.word = VOTE_VOID;
    }
    if (c->txn.len > 0 && c->kind != COMMAND_KV_TXN &&
        !apply_owns_claims(a, &claims, c->part.len > 0)) {
        out->code = KV_ENOTFOUND;
    }
    if (out->vote.word == VOTE_DONE &&
        txn_locks_holder(&a->locks, &claims, c->part.len > 0 ? &p.id : NULL) != NULL) {
        /* The leader retries the request, which then waits. */
        out->code = KV_ENOTFOUND;
    }
    return rc;
}

/* ---- pending receipts ---- */

/* Sets out->code or the vote if the transaction has a receipt, or must not get one. */
static int receipt_reserve(struct apply *a, const struct command *c,
                           const struct part *p, struct apply_result *out)
{
    uint8_t room[CROSS_KEY_BYTES];
    struct row row = {
        .kind = ROW_TXN, .rev = a->entry_rev, .key = reserved_key(&p->id, room)};
    int rc;

    if ((p->flags & PART_GUARD) != 0) {
        rc = apply_receipt_guard(a, c, out, &row.value);
    } else {
        rc = apply_receipt_reserve(a, c, out, &row.value);
    }
    if (rc != 0 || row.value.len == 0) {
        return rc;
    }
    return state_put(a->st, &row);
}

static int receipt_resolve(struct apply *a, const struct part *held,
                           enum rpc_txn_list list)
{
    uint8_t room[CROSS_KEY_BYTES];
    struct kv_bytes key = reserved_key(&held->id, room), receipt_key;
    struct row row;
    bool existed;
    int rc = state_get(a->st, ROW_TXN, key, &a->scratch, &row);

    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    rc = arena_copy(&a->scratch, row.value, &receipt_key);
    if (rc != 0) {
        return rc;
    }
    rc = apply_receipt_resolve(a, receipt_key, held->rev, list);
    if (rc != 0) {
        return rc;
    }
    return state_del(a->st, ROW_TXN, key, &existed);
}

int apply_prepared_preview(struct apply *a, const struct part *held)
{
    uint8_t room[CROSS_KEY_BYTES];
    struct row reserved;
    int rc = apply_row_preview(a, ROW_TXN, piece_key(&held->id, 0, room));

    if (rc != 0 || (held->flags & (PART_FIRST | PART_GUARD)) == 0) {
        return rc;
    }
    rc = state_read(a->st, ROW_TXN, reserved_key(&held->id, room), &a->scratch,
                    &reserved);
    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    return apply_row_preview(a, ROW_RECEIPT, reserved.value);
}

/* ---- entries ---- */

int apply_vote(struct apply *a, const struct part *p, struct apply_result *out)
{
    struct txn_eval e;
    int rc = 0;

    for (enum rpc_txn_list list = RPC_TXN_THEN; rc == 0 && list <= RPC_TXN_ELSE;
         list++) {
        txn_eval_init(&e, a, p->txn, NULL);
        e.number = p->rev;
        if (list == RPC_TXN_THEN) {
            rc = txn_eval_compares(&e, &out->succeeded);
        }
        if (rc == 0) {
            rc = txn_eval_list(&e, list);
        }
        out->vote.sums[list - RPC_TXN_THEN] = e.sum;
    }
    out->rev = p->rev;
    return rc;
}

int apply_prepare(struct apply *a, const struct command *c, struct apply_result *out)
{
    struct part p = part_of(c->part);
    struct prepared *held = txn_locks_find(&a->locks, &p.id);
    int rc = 0;

    if (held == NULL && !txn_locks_have_capacity(&a->locks, &p)) {
        out->code = KV_ENOSPACE;
        return 0;
    }
    if (held == NULL && (p.flags & (PART_FIRST | PART_GUARD)) != 0) {
        rc = receipt_reserve(a, c, &p, out);
        if (rc != 0 || out->code != 0 || out->vote.word != VOTE_DONE) {
            return rc;
        }
    }
    p.rev = held != NULL ? held->part.rev : a->entry_rev;
    rc = apply_vote(a, &p, out);
    if (rc != 0 || held != NULL || state_is_gathering(a->st)) {
        return rc;
    }
    held = txn_locks_add(&a->locks, &p);
    if (held == NULL) {
        return KV_ENOMEM;
    }
    return pieces_put(a, &p.id, c->part);
}

/* Stores the decision, unless no other group has operations in the chosen list. `term`
 * is that of a deciding END, or 0. */
static int decision_put(struct apply *a, const struct part *p, raft_term term)
{
    struct part decision = {
        .id = p->id, .hash = term, .list = p->list, .members = p->members};
    struct row row = {.kind = ROW_TXN, .rev = a->entry_rev};
    uint8_t room[CROSS_KEY_BYTES];
    uint8_t *value;

    if (!txn_rule_stores_decision(p)) {
        return 0;
    }
    value = arena_alloc(&a->scratch, part_bytes(&decision));
    if (value == NULL) {
        return KV_ENOMEM;
    }
    row.key = decision_key(&p->id, room);
    row.value = part_encode(&decision, value);
    a->decisions_count++;
    return state_put(a->st, &row);
}

int apply_decide(struct apply *a, const struct command *c, struct arena *keep,
                 struct apply_result *out)
{
    struct part p = part_of(c->part);
    struct txn_eval e;
    int rc = 0;

    if ((p.flags & PART_FENCED) != 0) {
        out->code = KV_EFENCED;
        return 0;
    }
    if ((p.flags & PART_GUARD) != 0) {
        rc = receipt_reserve(a, c, &p, out);
        if (rc != 0 || out->code != 0 || out->vote.word != VOTE_DONE) {
            return rc;
        }
    }
    txn_eval_init(&e, a, p.txn, keep);
    if ((p.flags & PART_FAILS) == 0) {
        rc = txn_eval_compares(&e, &out->succeeded);
    }
    if (rc != 0) {
        return rc;
    }
    p.list = out->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    e.sum = p.sums[p.list - RPC_TXN_THEN];
    rc = apply_txn_list(&e, c, &p, out);
    if (rc != 0 || out->code != 0) {
        return rc;
    }
    return decision_put(a, &p, 0);
}

int apply_end(struct apply *a, const struct command *c, struct arena *keep,
              struct apply_result *out)
{
    struct part p = part_of(c->part);
    struct prepared *held = txn_locks_find(&a->locks, &p.id);
    struct txn_eval e;
    int rc = 0;

    if (!txn_rule_end_counts(&p, a->entry_term)) {
        out->vote.word = VOTE_VOID;
        return 0;
    }
    if (held == NULL || !txn_rule_ends(&p, held->part.rev)) {
        out->vote.word = VOTE_GONE;
        return 0;
    }
    if (p.list != RPC_TXN_COMPARES) {
        txn_eval_init(&e, a, held->part.txn, keep);
        e.number = held->part.rev; /* Sequential keys must match the vote. */
        e.is_decided = true;
        p.flags = held->part.flags;
        p.label = held->part.label;
        p.txn = held->part.txn;
        rc = apply_txn_list(&e, c, &p, out);
    }
    if (rc == 0 && (held->part.flags & PART_FIRST) != 0) {
        rc = receipt_resolve(a, &held->part, p.list);
    } else if (rc == 0 && (held->part.flags & PART_GUARD) != 0) {
        rc = receipt_resolve(a, &held->part, RPC_TXN_COMPARES);
    }
    if (rc == 0 && txn_rule_is_deciding(&p)) {
        rc = decision_put(a, &p, p.hash);
    }
    if (rc == 0) {
        rc = pieces_del(a, &held->part);
    }
    if (rc == 0 && !state_is_gathering(a->st)) {
        if (held->claims.has_bindings) {
            a->bindings_cleared++;
        }
        txn_locks_remove(&a->locks, held);
        out->is_unlocked = true;
    }
    return rc;
}

int apply_forget(struct apply *a, const struct command *c)
{
    uint8_t key[1 + PART_ID_BYTES] = {APPLY_DECISION};
    int rc = 0;

    for (size_t at = 0; rc == 0 && at < c->value.len; at += PART_ID_BYTES) {
        bool existed = false;

        memcpy(key + 1, c->value.data + at, PART_ID_BYTES);
        rc = state_del(a->st, ROW_TXN, kv_bytes(key, sizeof key), &existed);
        if (existed) {
            a->decisions_count--;
        }
    }
    return rc;
}

int apply_ask(struct apply *a, const struct command *c, struct apply_result *out)
{
    struct part ask = part_of(c->value);
    bool is_named;
    int rc = apply_decision_names(a, &ask, &a->scratch, &is_named);

    out->vote.word = is_named ? VOTE_DONE : VOTE_VOID;
    return rc;
}
