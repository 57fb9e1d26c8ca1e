/* server/apply/apply_binding.c - finds the keys of a lease, and makes them due.
 *
 * The ROW_TTL of a leased key names its lease (apply_ttl.c). The other direction is
 *
 *   ROW_BINDING  key: u16 slot, u64 lock, u64 token, u64 rev, u16 ordinal; big-endian
 *                value: the key
 *
 * `rev` and `ordinal` are those of the ROW_TTL, and the row has the revision of the
 * key. The token is 0 once the key is due, so one read finds the due keys of all former
 * leases of a lock. binding_rule.h has the rules. */
#include "server/apply/apply_binding.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_preview.h"

enum {
    LEASE_BYTES = 2 + 8 + 8,
    KEY_BYTES = LEASE_BYTES + 8 + 2,
};

/* The bounds of the rows of one lease. */
struct span {
    uint8_t begin[KEY_BYTES + 1], end[KEY_BYTES + 1];
};

static void lease_put(uint8_t *p, uint16_t slot, struct binding b)
{
    p[0] = (uint8_t)(slot >> 8);
    p[1] = (uint8_t)slot;
    kv_put_u64be(p + 2, b.lock);
    kv_put_u64be(p + 10, b.token);
}

static struct span span_of(uint16_t slot, struct binding b)
{
    struct span s = {0};

    memset(s.end, 0xff, sizeof s.end);
    lease_put(s.begin, slot, b);
    lease_put(s.end, slot, b);
    return s;
}

static int rows_count(struct apply *a, uint16_t slot, struct binding b, uint32_t most,
                      struct arena *arena, uint32_t *out_count)
{
    struct span s = span_of(slot, b);
    struct kv_bytes next;

    *out_count = 0;
    if (!a->has_bindings) {
        return 0;
    }
    return state_count(a->st, ROW_BINDING, kv_bytes(s.begin, LEASE_BYTES),
                       kv_bytes(s.end, sizeof s.end), most, arena, out_count, &next);
}

/* ---- rows ---- */

static struct kv_bytes row_key(uint16_t slot, const struct ttl *t,
                               uint8_t room[KEY_BYTES])
{
    lease_put(
        room, slot,
        (struct binding){t->binding.lock, t->until_ms != 0 ? 0 : t->binding.token});
    kv_put_u64be(room + LEASE_BYTES, t->rev);
    room[KEY_BYTES - 2] = (uint8_t)(t->ordinal >> 8);
    room[KEY_BYTES - 1] = (uint8_t)t->ordinal;
    return kv_bytes(room, KEY_BYTES);
}

int apply_binding_row_add(struct apply *a, const struct row *kv, const struct ttl *t)
{
    uint8_t room[KEY_BYTES];

    a->has_bindings = true;
    return state_put(a->st, &(struct row){.kind = ROW_BINDING,
                                          .slot = kv->slot,
                                          .rev = kv->rev,
                                          .key = row_key(kv->slot, t, room),
                                          .value = kv->key});
}

int apply_binding_row_drop(struct apply *a, struct kv_bytes key, const struct ttl *t)
{
    uint8_t room[KEY_BYTES];
    bool existed;

    if (t->until_ms != 0) {
        a->bindings_cleared++;
    }
    return state_del(a->st, ROW_BINDING, row_key(slot_of(key), t, room), &existed);
}

int apply_binding_row_preview(struct apply *a, struct kv_bytes key, const struct ttl *t)
{
    uint8_t room[KEY_BYTES];

    return apply_row_preview(a, ROW_BINDING, row_key(slot_of(key), t, room));
}

int apply_binding_load(struct apply *a, struct arena *arena)
{
    struct kv_bytes next, all = {0};
    uint32_t count = 0;
    int rc = state_count(a->st, ROW_BINDING, all, all, 1, arena, &count, &next);

    a->has_bindings = rc != 0 || count > 0;
    return rc;
}

/* ---- puts ---- */

/* Sets *out_ttl_ms to the duration of the lease, or to 0 if it has ended. */
static int lease_find(struct apply *a, struct kv_bytes name, uint64_t token,
                      struct arena *arena, uint32_t *out_ttl_ms)
{
    struct lock lock;
    int rc = apply_lock_read(a->st, name, arena, &lock);
    const struct lock_claim *holder = rc == 0 ? lock_holder(&lock, token) : NULL;

    *out_ttl_ms = holder != NULL ? holder->ttl_ms : 0;
    return rc;
}

/* Counts the puts of the lock's leases that were prepared up to `rev`: those with the
 * token `b.token` or, if `lock` is given, those whose token does not hold it. */
static uint32_t prepared_count(const struct apply *a, uint16_t slot, struct binding b,
                               const struct lock *lock, uint64_t rev)
{
    uint32_t count = 0;

    for (const struct prepared *p = a->locks.first; p != NULL; p = p->next) {
        if (!p->claims.has_bindings || p->part.rev > rev) {
            continue;
        }
        for (uint32_t i = 0; i < p->claims.count; i++) {
            const struct claim *c = &p->claims.items[i];

            if (c->binding.token == 0 || c->slot != slot || c->binding.lock != b.lock) {
                continue;
            }
            if (lock != NULL ? lock_holder(lock, c->binding.token) == NULL
                             : c->binding.token == b.token) {
                count++;
            }
        }
    }
    return count;
}

int apply_binding_admit(struct apply *a, struct binding_put *io, struct arena *arena)
{
    struct binding b = binding_of(io->lock, io->token);
    uint16_t slot = slot_of(io->key);
    uint32_t ttl_ms, count;
    struct ttl old;
    int rc = lease_find(a, io->lock, io->token, arena, &ttl_ms);

    if (rc != 0) {
        return rc;
    }
    rc = apply_ttl_find(a, io->key, arena, &old);
    if (rc != 0) {
        return rc;
    }
    rc = rows_count(a, slot, b, KV_LEASE_KEYS_MAX, arena, &count);
    if (rc != 0) {
        return rc;
    }
    io->is_new = old.binding.token != io->token;
    count += io->others + prepared_count(a, slot, b, NULL, UINT64_MAX);
    if (binding_rule_put(ttl_ms != 0, false) == BINDING_REFUSED) {
        io->code = KV_EFENCED;
    } else if (io->is_new && count >= KV_LEASE_KEYS_MAX) {
        io->code = KV_ETOOLARGE;
    } else {
        io->code = 0;
    }
    return 0;
}

int apply_binding_write(struct apply *a, const struct row *row, struct kv_bytes lock,
                        uint64_t token, uint16_t ordinal)
{
    struct ttl t = {
        .rev = row->rev, .ordinal = ordinal, .binding = binding_of(lock, token)};
    int rc = lease_find(a, lock, token, &a->scratch, &t.lease_ms);

    if (rc != 0) {
        return rc;
    }
    if (binding_rule_put(t.lease_ms != 0, true) == BINDING_DUE) {
        t.until_ms = BINDING_DUE_MS;
        t.lease_ms = 1;
    }
    return apply_key_put(a, row, &t);
}

int apply_binding_put(struct apply *a, const struct command *c,
                      struct apply_result *out)
{
    struct binding_put put = {.key = c->key, .lock = c->lease_lock, .token = c->token};
    struct row row = {.kind = ROW_KV,
                      .slot = c->slot,
                      .rev = out->rev,
                      .key = c->key,
                      .value = c->value};
    int rc = apply_binding_admit(a, &put, &a->scratch);

    out->code = put.code;
    out->is_lease_over = put.code == KV_EFENCED;
    if (rc != 0 || put.code != 0) {
        return rc;
    }
    return apply_binding_write(a, &row, put.lock, put.token, 0);
}

/* ---- the end of a lease ---- */

static int key_make_due(struct apply *a, const struct row *binding)
{
    struct row kv = {.slot = binding->slot, .rev = binding->rev, .key = binding->value};
    struct ttl t;
    int rc = apply_ttl_find(a, kv.key, &a->scratch, &t);

    if (rc != 0 || t.binding.token == 0) {
        return rc; /* A rehearsal may not see the row. */
    }
    t.until_ms = BINDING_DUE_MS;
    t.lease_ms = 1;
    return apply_ttl_replace(a, &kv, &t);
}

/* Calls `visit` with the ROW_BINDING of each key of a lease. */
static int keys_visit(struct apply *a, struct kv_bytes lock, uint64_t token,
                      int (*visit)(struct apply *a, const struct row *binding))
{
    struct span s = span_of(slot_of(lock), binding_of(lock, token));
    bool more = a->has_bindings;
    int rc = 0;

    while (rc == 0 && more) {
        struct row *rows;
        uint32_t count = 0;

        rc = state_range(a->st, ROW_BINDING, kv_bytes(s.begin, sizeof s.begin),
                         kv_bytes(s.end, sizeof s.end), step_size(KV_LEASE_KEYS_MAX),
                         KV_SCAN_BYTES_MAX, &a->scratch, &rows, &count, &more);
        for (uint32_t i = 0; rc == 0 && i < count; i++) {
            if (rows[i].key.len != KEY_BYTES) {
                return KV_EFORMAT;
            }
            memcpy(s.begin, rows[i].key.data, KEY_BYTES); /* A zero byte follows. */
            rc = visit(a, &rows[i]);
        }
    }
    return rc;
}

int apply_binding_end(struct apply *a, struct kv_bytes lock, uint64_t token)
{
    return keys_visit(a, lock, token, key_make_due);
}

static int key_preview(struct apply *a, const struct row *binding)
{
    return apply_ttl_preview(a, binding->value);
}

int apply_binding_end_preview(struct apply *a, struct kv_bytes lock, uint64_t token)
{
    return keys_visit(a, lock, token, key_preview);
}

int apply_binding_lingers(struct apply *a, struct kv_bytes name, uint64_t reply_rev,
                          struct arena *arena, bool *out)
{
    struct binding ended = binding_of(name, 0);
    uint16_t slot = slot_of(name);
    uint32_t prepared = prepared_count(a, slot, ended, &(struct lock){0}, reply_rev);
    uint32_t due = 0;
    struct lock lock;
    int rc = rows_count(a, slot, ended, 1, arena, &due);

    if (rc == 0 && prepared > 0) {
        rc = apply_lock_read(a->st, name, arena, &lock);
        prepared = rc == 0 ? prepared_count(a, slot, ended, &lock, reply_rev) : 0;
    }
    *out = binding_rule_delays_reply(due > 0, prepared > 0);
    return rc;
}
