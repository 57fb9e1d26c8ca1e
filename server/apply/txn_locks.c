/* server/apply/txn_locks.c - claims, and the list of prepared parts that hold them. */
#include "server/apply/txn_locks.h"

#include "common/base/err.h"
#include "rpc/slot.h"

/* ---- claims ---- */

static uint64_t slot_bits(uint16_t slot)
{
    return slot == KV_SLOTS ? UINT64_MAX : (uint64_t)1 << (slot % 64);
}

static void claims_add(struct claims *c, struct claim one)
{
    if (one.span == CLAIM_RANGE && one.end.len > 0 &&
        kv_bytes_compare(one.begin, one.end) >= 0) {
        return;
    }
    c->items[c->count++] = one;
    c->slots |= slot_bits(one.slot);
}

struct claims claims_of_key(struct kv_bytes key, uint16_t slot, bool writes,
                            struct claim *room)
{
    struct claims c = {.items = room};

    claims_add(&c, (struct claim){.begin = key, .slot = slot, .writes = writes});
    return c;
}

struct claims claims_of_range(struct kv_bytes begin, struct kv_bytes end, bool writes,
                              struct claim *room)
{
    struct claims c = {.items = room};

    claims_add(&c, (struct claim){begin, end, CLAIM_RANGE, KV_SLOTS, writes, {0}});
    return c;
}

static uint32_t items_of(struct kv_bytes body)
{
    return (uint32_t)body.data[0] + body.data[1] + body.data[2];
}

static struct claim claim_of_op(const struct rpc_txn_op *op)
{
    struct claim claim = {.begin = op->key,
                          .span = CLAIM_KEY,
                          .slot = op->is_wide ? (uint16_t)KV_SLOTS : slot_of(op->key),
                          .writes = txn_verb_writes(op->verb)};

    if (op->verb == RPC_TXN_RANGE) {
        claim.span = CLAIM_RANGE;
        claim.end = op->value;
    } else if (op->verb == RPC_TXN_ADD) {
        claim.span = CLAIM_PREFIX;
    }
    return claim;
}

static struct claims txn_claims(struct kv_bytes body, struct claim *room)
{
    struct claims c = {.items = room};
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;
    struct txn_reader r;

    txn_reader_init(&r, body);
    for (uint32_t i = 0; i < r.counts[RPC_TXN_COMPARES]; i++) {
        txn_next_compare(&r, &compare);
        if (compare.what != RPC_TXN_LOCK) { /* A lock's name is not a key. */
            claims_add(
                &c, (struct claim){.begin = compare.key, .slot = slot_of(compare.key)});
        }
    }
    for (uint32_t i = 0; i < r.counts[RPC_TXN_THEN] + r.counts[RPC_TXN_ELSE]; i++) {
        txn_next_op(&r, &op);
        claims_add(&c, claim_of_op(&op));
        if (op.lease.token != 0) {
            c.items[c.count - 1].binding = binding_of(op.lease.lock, op.lease.token);
            c.has_bindings = true;
        }
    }
    return c;
}

int claims_of_txn(struct kv_bytes body, struct arena *arena, struct claims *out)
{
    struct claim *room = arena_alloc(arena, (items_of(body) + 1) * sizeof *room);

    if (room == NULL) {
        return KV_ENOMEM;
    }
    *out = txn_claims(body, room);
    return 0;
}

int claims_of_command(const struct command *c, struct arena *arena, struct claims *out)
{
    bool is_one = command_traits(c->kind)->keys == COMMAND_KEYS_ONE;
    struct claim *room;

    *out = (struct claims){0};
    if (c->txn.len > 0) {
        return claims_of_txn(c->txn, arena, out);
    }
    if (!is_one && c->kind != COMMAND_KV_DELRANGE) {
        return 0;
    }
    room = arena_alloc(arena, sizeof *room);
    if (room == NULL) {
        return KV_ENOMEM;
    }
    if (is_one) {
        *out = claims_of_key(c->key, c->slot, true, room);
    } else {
        *out = claims_of_range(c->begin, c->end, true, room);
    }
    return 0;
}

bool claims_have_write(const struct claims *c)
{
    for (uint32_t i = 0; i < c->count; i++) {
        if (c->items[i].writes) {
            return true;
        }
    }
    return false;
}

/* True unless `key` sorts after all keys of the claim. */
static bool reaches(const struct claim *c, struct kv_bytes key)
{
    if (c->span == CLAIM_RANGE) {
        return c->end.len == 0 || kv_bytes_compare(key, c->end) < 0;
    }
    if (c->span == CLAIM_PREFIX) {
        key.len = KV_MIN(key.len, c->begin.len);
    }
    return kv_bytes_compare(key, c->begin) <= 0;
}

static bool claim_conflicts(const struct claim *a, const struct claim *b)
{
    return (a->slot == b->slot || a->slot == KV_SLOTS || b->slot == KV_SLOTS) &&
           (a->writes || b->writes) && reaches(a, b->begin) && reaches(b, a->begin);
}

const struct claim *claims_meet(const struct claims *a, const struct claims *b)
{
    for (uint32_t i = 0; (a->slots & b->slots) != 0 && i < a->count; i++) {
        if ((slot_bits(a->items[i].slot) & b->slots) == 0) {
            continue;
        }
        for (uint32_t k = 0; k < b->count; k++) {
            if (claim_conflicts(&a->items[i], &b->items[k])) {
                return &a->items[i];
            }
        }
    }
    return NULL;
}

/* ---- the table ---- */

bool txn_locks_have_capacity(const struct txn_locks *l, const struct part *p)
{
    return l->count < TXN_LOCKS_PARTS_MAX &&
           l->claims_count + items_of(p->txn) <= TXN_LOCKS_CLAIMS_MAX &&
           l->bytes + p->txn.len <= TXN_LOCKS_BYTES_MAX;
}

struct prepared *txn_locks_add(struct txn_locks *l, const struct part *p)
{
    size_t claims_bytes = items_of(p->txn) * sizeof(struct claim);
    struct prepared *made = kv_mem_zalloc(sizeof *made + claims_bytes + p->txn.len +
                                          p->label.len + p->members.len);
    uint8_t *body, *members;

    KV_ASSERT(!l->is_shared);
    if (made == NULL) {
        return NULL;
    }
    body = (uint8_t *)(made + 1) + claims_bytes;
    members = fields_put_bytes(fields_put_bytes(body, p->txn), p->label);
    (void)fields_put_bytes(members, p->members);
    made->part = (struct part){.id = p->id,
                               .age = p->age,
                               .rev = p->rev,
                               .flags = p->flags,
                               .members = kv_bytes(members, p->members.len),
                               .label = kv_bytes(body + p->txn.len, p->label.len),
                               .txn = kv_bytes(body, p->txn.len)};
    made->claims = txn_claims(made->part.txn, (struct claim *)(void *)(made + 1));
    made->next = l->first;
    l->first = made;
    l->count++;
    l->claims_count += made->claims.count;
    l->bytes += p->txn.len;
    return made;
}

void txn_locks_remove(struct txn_locks *l, struct prepared *p)
{
    struct prepared **link = &l->first;

    KV_ASSERT(!l->is_shared);
    while (*link != p) {
        KV_ASSERT(*link != NULL);
        link = &(*link)->next;
    }
    *link = p->next;
    l->count--;
    l->claims_count -= p->claims.count;
    l->bytes -= p->part.txn.len;
    kv_mem_free(p);
}

void txn_locks_clear(struct txn_locks *l)
{
    while (l->first != NULL) {
        txn_locks_remove(l, l->first);
    }
}

struct prepared *txn_locks_find(const struct txn_locks *l, const struct attempt_id *id)
{
    struct prepared *p = l->first;

    while (p != NULL && !attempt_id_equal(&p->part.id, id)) {
        p = p->next;
    }
    return p;
}

bool txn_locks_outranks(const struct prepared *a, const struct prepared *b,
                        raft_index applied)
{
    bool a_ends = a->end_index > applied, b_ends = b->end_index > applied;

    return a_ends != b_ends ? b_ends : a->part.age < b->part.age;
}

const struct prepared *txn_locks_holder_after(const struct txn_locks *l,
                                              const struct claims *claims,
                                              const struct attempt_id *own,
                                              raft_index applied)
{
    const struct prepared *oldest = NULL;

    for (const struct prepared *p = l->first; p != NULL; p = p->next) {
        if ((oldest == NULL || txn_locks_outranks(p, oldest, applied)) &&
            claims_meet(claims, &p->claims) != NULL &&
            !(p->may_be_passed && p->end_index > applied) &&
            (own == NULL || !attempt_id_equal(own, &p->part.id))) {
            oldest = p;
        }
    }
    return oldest;
}

const struct prepared *txn_locks_holder(const struct txn_locks *l,
                                        const struct claims *claims,
                                        const struct attempt_id *own)
{
    return txn_locks_holder_after(l, claims, own, UINT64_MAX);
}

struct kv_bytes txn_locks_lowest_written(const struct txn_locks *l,
                                         struct kv_bytes begin)
{
    struct kv_bytes lowest = {0};

    for (const struct prepared *p = l->first; p != NULL; p = p->next) {
        for (uint32_t i = 0; i < p->claims.count; i++) {
            const struct claim *c = &p->claims.items[i];

            if (!c->writes || !reaches(c, begin)) {
                continue;
            }
            if (kv_bytes_compare(c->begin, begin) < 0) {
                return begin; /* It lies within the prefix of an add. */
            }
            if (lowest.len == 0 || kv_bytes_compare(c->begin, lowest) < 0) {
                lowest = c->begin;
            }
        }
    }
    return lowest;
}

void txn_locks_key_changed(const struct txn_locks *l, struct kv_bytes key,
                           uint16_t slot, uint64_t rev)
{
    struct claim room;
    struct claims write = claims_of_key(key, slot, true, &room);

    for (struct prepared *p = l->first; p != NULL; p = p->next) {
        if (claims_meet(&write, &p->claims) != NULL) {
            p->changed_rev = KV_MAX(p->changed_rev, rev);
        }
    }
}

void txn_locks_check(const struct txn_locks *l)
{
    struct txn_locks sum = {0};

    for (const struct prepared *p = l->first; p != NULL; p = p->next) {
        sum.count++;
        sum.claims_count += p->claims.count;
        sum.bytes += p->part.txn.len;
    }
    KV_ASSERT(sum.count == l->count && sum.claims_count == l->claims_count);
    KV_ASSERT(sum.bytes == l->bytes);
}
