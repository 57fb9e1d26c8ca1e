/* server/apply/command.c - commands to bytes and back. */
#include "server/apply/command.h"

#include "common/base/err.h"
#include "rpc/slot.h"
#include "rpc/user.h"
#include "server/apply/effect.h"
#include "server/apply/fields.h"
#include "server/apply/move_step.h"
#include "server/apply/read_set.h"
#include "server/apply/txn_message.h"

enum {
    COMMAND_HEAD_BYTES = 4,
    COMMAND_CAS_EXPECTED = 1,
    COMMAND_CAS_REPLACEMENT = 2,

    /* The mask of prefixes. */
    COMMAND_PREFIX_SESSION = 1,
    COMMAND_PREFIX_IDEM = 2,
    COMMAND_PREFIX_FENCE = 4,
    COMMAND_PREFIX_IF_REV = 8,
    COMMAND_PREFIX_TTL = 16,
    COMMAND_PREFIX_OLDEST = 32,
    COMMAND_PREFIX_LONG_TTL = 64,
    COMMAND_PREFIX_OUTER = 128,
    COMMAND_PREFIX_ATTEMPT = 256,
    COMMAND_PREFIX_WIDE_IDEM = 512,
    COMMAND_PREFIX_LEASE = 1024,
    COMMAND_PREFIX_EXACT = 2048,
    COMMAND_PREFIX_CONFIRMED = 4096,
    COMMAND_PREFIX_READS = 8192,
    COMMAND_PREFIX_ACK_ALL = 16384,
    COMMAND_PREFIX_PRESERVES = 32768,
    COMMAND_PREFIXES_KNOWN = 65535,
    COMMAND_PREFIXES_CONDITIONAL = COMMAND_PREFIX_FENCE | COMMAND_PREFIX_IF_REV |
                                   COMMAND_PREFIX_LEASE | COMMAND_PREFIX_READS,
    COMMAND_SESSION_BYTES = 4 * 8,
    COMMAND_IDEM_BYTES = 8 + 4 + 2,
    COMMAND_FENCE_BYTES = 8 + 2,
    COMMAND_IF_REV_BYTES = 8,
    COMMAND_TTL_BYTES = 4,
    COMMAND_OLDEST_BYTES = 8,
    COMMAND_LONG_TTL_BYTES = 8,
    COMMAND_OUTER_BYTES = 2,
    COMMAND_ATTEMPT_BYTES = 8 + 1,
    COMMAND_CONFIRMED_BYTES = 8,
    COMMAND_READS_BYTES = 4,

    COMMAND_LOCK_WAIT = 1,
    COMMAND_LOCK_GIVE_BACK = 1,
    COMMAND_TXN_KEEPS_RESULTS = 255,
};

_Static_assert((int)KV_TXN_OPS_MAX < (int)COMMAND_TXN_KEEPS_RESULTS,
               "a body begins with its number of compares");

const struct command_traits *command_traits(enum command_kind kind)
{
    static const struct command_traits diag[UINT8_MAX + 1] = {
#define COMMAND_ROW(name, number, since, keys, flags) [number] = {since, flags, keys},
        COMMAND_KINDS(COMMAND_ROW)
#undef COMMAND_ROW
    };

    return &diag[(uint8_t)kind];
}

/* The prefixes that `c` has; 0: it is written as version 1. */
static uint32_t prefix_mask(const struct command *c)
{
    return (uint32_t)((c->attempt != 0 ? COMMAND_PREFIX_ATTEMPT : 0) |
                      (c->lease_lock.len > 0 ? COMMAND_PREFIX_LEASE : 0) |
                      (c->reads.len > 0 ? COMMAND_PREFIX_READS : 0) |
                      (c->idem.is_wide ? COMMAND_PREFIX_WIDE_IDEM : 0) |
                      (c->session.session != 0 ? COMMAND_PREFIX_SESSION : 0) |
                      (c->session.ack_all ? COMMAND_PREFIX_ACK_ALL : 0) |
                      (c->preserves ? COMMAND_PREFIX_PRESERVES : 0) |
                      (c->fence.oldest != 0 ? COMMAND_PREFIX_OLDEST : 0) |
                      (c->fence.outer.len > 0 ? COMMAND_PREFIX_OUTER : 0) |
                      (c->fence.is_exact ? COMMAND_PREFIX_EXACT : 0) |
                      (c->fence.confirmed_rev != 0 ? COMMAND_PREFIX_CONFIRMED : 0) |
                      (c->idem.key.len > 0 ? COMMAND_PREFIX_IDEM : 0) |
                      (c->fence.lock.len > 0 ? COMMAND_PREFIX_FENCE : 0) |
                      (c->has_if_rev ? COMMAND_PREFIX_IF_REV : 0) |
                      (!command_is(c->kind, COMMAND_TTL) || c->ttl_ms == 0 ? 0
                       : c->ttl_ms <= UINT32_MAX ? COMMAND_PREFIX_TTL
                                                 : COMMAND_PREFIX_LONG_TTL));
}

static uint8_t version_of(uint32_t mask)
{
    return mask == 0           ? COMMAND_VERSION
           : mask <= UINT8_MAX ? COMMAND_VERSION_PREFIXED
                               : COMMAND_VERSION_WIDE_MASK;
}

/* ---- writing ---- */

/* May a command of this kind have these prefixes? */
static bool prefixes_fit(enum command_kind kind, uint32_t mask)
{
    if (kind == COMMAND_FENCE_MARK) {
        uint32_t either = COMMAND_PREFIX_OLDEST | COMMAND_PREFIX_EXACT;

        return (mask & ~either) == 0 ||
               mask == (COMMAND_PREFIX_EXACT | COMMAND_PREFIX_CONFIRMED);
    }
    return command_is(kind, COMMAND_SLOT) && (mask & COMMAND_PREFIX_CONFIRMED) == 0 &&
           ((mask & COMMAND_PREFIX_READS) == 0 ||
            command_traits(kind)->keys == COMMAND_KEYS_RUN) &&
           ((mask & COMMAND_PREFIX_ATTEMPT) == 0 ||
            command_is(kind, COMMAND_ATTEMPT)) &&
           ((mask & COMMAND_PREFIX_PRESERVES) == 0 ||
            command_is(kind, COMMAND_PRESERVES)) &&
           ((mask & COMMAND_PREFIX_LEASE) == 0 ||
            (kind == COMMAND_KV_PUT &&
             (mask & (COMMAND_PREFIX_TTL | COMMAND_PREFIX_LONG_TTL)) == 0)) &&
           ((mask & COMMAND_PREFIX_ACK_ALL) == 0 ||
            ((mask & COMMAND_PREFIX_SESSION) != 0 &&
             command_traits(kind)->keys == COMMAND_KEYS_ONE)) &&
           ((mask & COMMAND_PREFIX_WIDE_IDEM) == 0 ||
            (mask & COMMAND_PREFIX_IDEM) != 0) &&
           ((mask & (COMMAND_PREFIX_OLDEST | COMMAND_PREFIX_OUTER |
                     COMMAND_PREFIX_EXACT)) == 0 ||
            (mask & COMMAND_PREFIX_FENCE) != 0);
}

static size_t prefix_bytes(const struct command *c, uint32_t mask)
{
    size_t bytes = mask <= UINT8_MAX ? 1 : 4;

    if (mask == 0) {
        return 0;
    }
    if ((mask & COMMAND_PREFIX_SESSION) != 0) {
        bytes += COMMAND_SESSION_BYTES;
    }
    if ((mask & COMMAND_PREFIX_IDEM) != 0) {
        bytes += COMMAND_IDEM_BYTES + c->idem.key.len;
    }
    if ((mask & COMMAND_PREFIX_FENCE) != 0) {
        bytes += COMMAND_FENCE_BYTES + c->fence.lock.len;
    }
    if ((mask & COMMAND_PREFIX_IF_REV) != 0) {
        bytes += COMMAND_IF_REV_BYTES;
    }
    if ((mask & COMMAND_PREFIX_TTL) != 0) {
        bytes += COMMAND_TTL_BYTES;
    }
    if ((mask & COMMAND_PREFIX_OLDEST) != 0) {
        bytes += COMMAND_OLDEST_BYTES;
    }
    if ((mask & COMMAND_PREFIX_LONG_TTL) != 0) {
        bytes += COMMAND_LONG_TTL_BYTES;
    }
    if ((mask & COMMAND_PREFIX_OUTER) != 0) {
        bytes += COMMAND_OUTER_BYTES + c->fence.outer.len;
    }
    if ((mask & COMMAND_PREFIX_ATTEMPT) != 0) {
        bytes += COMMAND_ATTEMPT_BYTES;
    }
    if ((mask & COMMAND_PREFIX_LEASE) != 0) {
        bytes += COMMAND_FENCE_BYTES + c->lease_lock.len;
    }
    if ((mask & COMMAND_PREFIX_CONFIRMED) != 0) {
        bytes += COMMAND_CONFIRMED_BYTES;
    }
    if ((mask & COMMAND_PREFIX_READS) != 0) {
        bytes += COMMAND_READS_BYTES + c->reads.len;
    }
    return bytes;
}

static size_t body_bytes(const struct command *c)
{
    switch (c->kind) {
    case COMMAND_KV_PUT:
    case COMMAND_KV_GETSET:
        return 2 + 4 + c->key.len + c->value.len;
    case COMMAND_KV_DEL:
    case COMMAND_KV_TOUCH:
        return 2 + c->key.len;
    case COMMAND_KV_CAS:
    case COMMAND_KV_CAS_TTL:
        return 1 + 2 + 4 + 4 + c->key.len + c->expected.len + c->replacement.len;
    case COMMAND_KV_INCR:
    case COMMAND_KV_INCR_TTL:
        return 8 + 2 + c->key.len;
    case COMMAND_LOCK_ACQUIRE:
        return 1 + 2 + 4 + 2 + 1 + 2 + c->key.len + c->owner.len + c->value.len;
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
    case COMMAND_FENCE_MARK:
        return 8 + 2 + c->key.len;
    case COMMAND_LOCK_REMAINDER:
        return 4 + 8 + 2 + c->key.len;
    case COMMAND_LOCK_CANCEL:
        return 1 + 2 + 1 + c->key.len + c->owner.len;
    case COMMAND_KV_TXN:
    case COMMAND_TXN_WIDE:
        return c->keeps_results + c->txn.len;
    case COMMAND_TXN_PREPARE:
    case COMMAND_TXN_DECIDE:
    case COMMAND_TXN_END:
        return c->part.len;
    case COMMAND_TXN_FORGET:
    case COMMAND_TXN_ASK:
        return c->value.len;
    case COMMAND_RUN:
    case COMMAND_RUN_FREES:
        return c->effects.len;
    case COMMAND_KV_DELRANGE:
        return 2 + 2 + 2 + c->begin.len + c->end.len;
    case COMMAND_EXPIRE:
        return 2;
    case COMMAND_RECEIPT_SWEEP:
        return 2 + 2 + c->key.len;
    case COMMAND_MAP_SET:
        return 8 + 8 + 4 + c->map.len;
    case COMMAND_OWN_SLOTS:
        return 8 + COMMAND_SLOTS_BYTES;
    case COMMAND_RESCUE:
        return 8;
    case COMMAND_MOVES:
        return c->step.len;
    case COMMAND_AUDIT_SEAL:
        return AUDIT_SEAL_BYTES;
    case COMMAND_USER_SET:
        return 8 + 1 + 1 + 4 + c->owner.len + c->key.len + c->value.len;
    }
    KV_UNREACHABLE();
}

/* Does the body begin with the flag keep_ttl? */
static bool has_ttl_flag(enum command_kind kind)
{
    return kind == COMMAND_KV_CAS_TTL || kind == COMMAND_KV_INCR_TTL;
}

static size_t encoded_bytes(const struct command *c, uint32_t mask)
{
    return COMMAND_HEAD_BYTES + prefix_bytes(c, mask) +
           (has_ttl_flag(c->kind) ? 1u : 0u) + body_bytes(c);
}

size_t command_bytes(const struct command *c)
{
    return encoded_bytes(c, prefix_mask(c));
}

static uint8_t *write_cas(uint8_t *p, const struct command *c)
{
    KV_ASSERT(c->expected.len <= KV_VALUE_BYTES_MAX);
    KV_ASSERT(c->replacement.len <= KV_VALUE_BYTES_MAX);
    KV_ASSERT_IMPLIES(!c->has_expected, c->expected.len == 0);
    KV_ASSERT_IMPLIES(!c->has_replacement, c->replacement.len == 0);
    *p++ = (uint8_t)((c->has_expected ? COMMAND_CAS_EXPECTED : 0) |
                     (c->has_replacement ? COMMAND_CAS_REPLACEMENT : 0));
    p = fields_put_u16(p, c->key.len);
    p = fields_put_u32(p, c->expected.len);
    p = fields_put_u32(p, c->replacement.len);
    p = fields_put_bytes(p, c->key);
    p = fields_put_bytes(p, c->expected);
    return fields_put_bytes(p, c->replacement);
}

static uint8_t *write_incr(uint8_t *p, const struct command *c)
{
    p = fields_put_u64(p, (uint64_t)c->delta);
    p = fields_put_u16(p, c->key.len);
    return fields_put_bytes(p, c->key);
}

static uint8_t *write_lock(uint8_t *p, const struct command *c)
{
    KV_ASSERT(c->key.len <= KV_LOCK_NAME_BYTES_MAX);
    KV_ASSERT(c->owner.len <= KV_LOCK_OWNER_BYTES_MAX);
    switch (c->kind) {
    case COMMAND_LOCK_ACQUIRE:
        KV_ASSERT(c->permits >= 1 && c->permits <= KV_LOCK_PERMITS_MAX);
        KV_ASSERT(c->value.len <= KV_LOCK_VALUE_BYTES_MAX);
        *p++ = c->may_wait ? COMMAND_LOCK_WAIT : 0;
        p = fields_put_u16(p, c->permits);
        p = fields_put_u32(p, c->ttl_ms);
        p = fields_put_u16(p, c->key.len);
        p = fields_put_u8(p, c->owner.len);
        p = fields_put_u16(p, c->value.len);
        p = fields_put_bytes(p, c->key);
        p = fields_put_bytes(p, c->owner);
        return fields_put_bytes(p, c->value);
    case COMMAND_LOCK_CANCEL:
        *p++ = c->give_back ? COMMAND_LOCK_GIVE_BACK : 0;
        p = fields_put_u16(p, c->key.len);
        p = fields_put_u8(p, c->owner.len);
        p = fields_put_bytes(p, c->key);
        return fields_put_bytes(p, c->owner);
    default:
        p = fields_put_u64(p, c->token);
        p = fields_put_u16(p, c->key.len);
        return fields_put_bytes(p, c->key);
    }
}

static uint8_t *write_user(uint8_t *p, const struct command *c)
{
    p = fields_put_u64(p, c->rev_replaced);
    p = fields_put_u8(p, c->owner.len);
    p = fields_put_u8(p, c->key.len);
    p = fields_put_u32(p, c->value.len);
    p = fields_put_bytes(p, c->owner);
    p = fields_put_bytes(p, c->key);
    return fields_put_bytes(p, c->value);
}

static uint8_t *write_delrange(uint8_t *p, const struct command *c)
{
    KV_ASSERT(c->rows_max > 0 && c->rows_max <= KV_RANGE_ITEMS_MAX);
    KV_ASSERT(c->begin.len <= KV_BOUND_BYTES_MAX);
    KV_ASSERT(c->end.len <= KV_BOUND_BYTES_MAX);
    p = fields_put_u16(p, c->rows_max);
    p = fields_put_u16(p, c->begin.len);
    p = fields_put_u16(p, c->end.len);
    p = fields_put_bytes(p, c->begin);
    return fields_put_bytes(p, c->end);
}

static uint8_t *write_map(uint8_t *p, const struct command *c)
{
    KV_ASSERT(c->map.len > 0 && c->map.len <= COMMAND_MAP_BYTES_MAX);
    KV_ASSERT(c->epoch > c->epoch_replaced);
    p = fields_put_u64(p, c->epoch_replaced);
    p = fields_put_u64(p, c->epoch);
    p = fields_put_u32(p, c->map.len);
    return fields_put_bytes(p, c->map);
}

static uint8_t *write_body(uint8_t *p, const struct command *c)
{
    switch (c->kind) {
    case COMMAND_KV_PUT:
    case COMMAND_KV_GETSET:
        KV_ASSERT(c->value.len <= KV_VALUE_BYTES_MAX);
        p = fields_put_u16(p, c->key.len);
        p = fields_put_u32(p, c->value.len);
        p = fields_put_bytes(p, c->key);
        return fields_put_bytes(p, c->value);
    case COMMAND_KV_DEL:
    case COMMAND_KV_TOUCH:
        p = fields_put_u16(p, c->key.len);
        return fields_put_bytes(p, c->key);
    case COMMAND_KV_CAS:
    case COMMAND_KV_CAS_TTL:
        return write_cas(p, c);
    case COMMAND_KV_INCR:
    case COMMAND_KV_INCR_TTL:
        return write_incr(p, c);
    case COMMAND_LOCK_ACQUIRE:
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
    case COMMAND_LOCK_CANCEL:
    case COMMAND_FENCE_MARK:
        return write_lock(p, c);
    case COMMAND_LOCK_REMAINDER:
        p = fields_put_u32(p, c->remainder_ms);
        return write_lock(p, c);
    case COMMAND_KV_TXN:
    case COMMAND_TXN_WIDE:
        KV_ASSERT(txn_is_valid(c->txn));
        p = c->keeps_results ? fields_put_u8(p, COMMAND_TXN_KEEPS_RESULTS) : p;
        return fields_put_bytes(p, c->txn);
    case COMMAND_TXN_PREPARE:
    case COMMAND_TXN_DECIDE:
    case COMMAND_TXN_END:
        return fields_put_bytes(p, c->part);
    case COMMAND_TXN_FORGET:
    case COMMAND_TXN_ASK:
        return fields_put_bytes(p, c->value);
    case COMMAND_RUN:
    case COMMAND_RUN_FREES:
        return fields_put_bytes(p, c->effects);
    case COMMAND_KV_DELRANGE:
        return write_delrange(p, c);
    case COMMAND_EXPIRE:
        KV_ASSERT(c->rows_max > 0);
        return fields_put_u16(p, c->rows_max);
    case COMMAND_RECEIPT_SWEEP:
        KV_ASSERT(c->rows_max > 0);
        p = fields_put_u16(p, c->rows_max);
        p = fields_put_u16(p, c->key.len);
        return fields_put_bytes(p, c->key);
    case COMMAND_MAP_SET:
        return write_map(p, c);
    case COMMAND_OWN_SLOTS:
        KV_ASSERT(c->slots.len == COMMAND_SLOTS_BYTES);
        p = fields_put_u64(p, c->rev_offset);
        return fields_put_bytes(p, c->slots);
    case COMMAND_RESCUE:
        return fields_put_u64(p, c->rev_least);
    case COMMAND_MOVES:
        return fields_put_bytes(p, c->step);
    case COMMAND_USER_SET:
        return write_user(p, c);
    case COMMAND_AUDIT_SEAL:
        audit_seal_encode(&c->seal, p);
        return p + AUDIT_SEAL_BYTES;
    }
    KV_UNREACHABLE();
}

static uint8_t *write_prefixes(uint8_t *p, const struct command *c, uint32_t mask)
{
    if (mask == 0) {
        return p;
    }
    KV_ASSERT(prefixes_fit(c->kind, mask));
    p = mask <= UINT8_MAX ? fields_put_u8(p, mask) : fields_put_u32(p, mask);
    if ((mask & COMMAND_PREFIX_SESSION) != 0) {
        KV_ASSERT(c->session.ack <= c->session.seq);
        KV_ASSERT((mask & COMMAND_PREFIX_IDEM) == 0);
        p = fields_put_u64(p, c->session.session);
        p = fields_put_u64(p, c->session.seq);
        p = fields_put_u64(p, c->session.ack);
        p = fields_put_u64(p, c->session.stamp_ms);
    }
    if ((mask & COMMAND_PREFIX_IDEM) != 0) {
        KV_ASSERT(c->idem.key.len <= KV_IDEM_BYTES_MAX && c->idem.ttl_ms > 0);
        p = fields_put_u64(p, c->idem.stamp_ms);
        p = fields_put_u32(p, c->idem.ttl_ms);
        p = fields_put_u16(p, c->idem.key.len);
        p = fields_put_bytes(p, c->idem.key);
    }
    if ((mask & COMMAND_PREFIX_FENCE) != 0) {
        KV_ASSERT(c->fence.lock.len <= KV_LOCK_NAME_BYTES_MAX && c->fence.token > 0);
        p = fields_put_u64(p, c->fence.token);
        p = fields_put_u16(p, c->fence.lock.len);
        p = fields_put_bytes(p, c->fence.lock);
    }
    if ((mask & COMMAND_PREFIX_IF_REV) != 0) {
        KV_ASSERT(command_is(c->kind, COMMAND_IF_REV));
        p = fields_put_u64(p, c->if_rev);
    }
    if ((mask & COMMAND_PREFIX_TTL) != 0) {
        p = fields_put_u32(p, c->ttl_ms);
    }
    if ((mask & COMMAND_PREFIX_OLDEST) != 0) {
        p = fields_put_u64(p, c->fence.oldest);
    }
    if ((mask & COMMAND_PREFIX_LONG_TTL) != 0) {
        p = fields_put_u64(p, c->ttl_ms);
    }
    if ((mask & COMMAND_PREFIX_OUTER) != 0) {
        p = fields_put_u16(p, c->fence.outer.len);
        p = fields_put_bytes(p, c->fence.outer);
    }
    if ((mask & COMMAND_PREFIX_ATTEMPT) != 0) {
        p = fields_put_u8(fields_put_u64(p, c->attempt), c->acts_again);
    }
    if ((mask & COMMAND_PREFIX_LEASE) != 0) {
        p = fields_put_u16(fields_put_u64(p, c->token), c->lease_lock.len);
        p = fields_put_bytes(p, c->lease_lock);
    }
    if ((mask & COMMAND_PREFIX_CONFIRMED) != 0) {
        p = fields_put_u64(p, c->fence.confirmed_rev);
    }
    if ((mask & COMMAND_PREFIX_READS) != 0) {
        p = fields_put_bytes(fields_put_u32(p, c->reads.len), c->reads);
    }
    return p;
}

uint8_t *command_outer_fence_put(uint8_t *p, const struct command_fence *fence)
{
    p = fields_put_u64(p, fence->oldest);
    p = fields_put_u64(p, fence->token);
    p = fields_put_u16(p, fence->lock.len);
    return fields_put_bytes(p, fence->lock);
}

void command_encode(const struct command *c, uint8_t *out)
{
    uint32_t mask = prefix_mask(c);
    uint8_t *end;

    KV_ASSERT(c->slot < KV_SLOTS);
    KV_ASSERT(c->key.len <= KV_KEY_BYTES_MAX);
    out[0] = version_of(mask);
    out[1] = (uint8_t)c->kind;
    kv_put_u16le(out + 2, c->slot);
    end = write_prefixes(out + COMMAND_HEAD_BYTES, c, mask);
    if (has_ttl_flag(c->kind)) {
        *end++ = c->keep_ttl;
    }
    end = write_body(end, c);
    KV_ASSERT((size_t)(end - out) == encoded_bytes(c, mask));
}

/* ---- reading ---- */

static struct kv_bytes read_key(struct fields *r, size_t len)
{
    return fields_bytes(r, len, KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX);
}

static void read_put(struct fields *r, struct command *c)
{
    size_t key_len = fields_u16(r);
    size_t value_len = fields_u32(r);

    c->key = read_key(r, key_len);
    c->value = fields_bytes(r, value_len, 0, KV_VALUE_BYTES_MAX);
}

static void read_cas(struct fields *r, struct command *c)
{
    uint8_t flags = fields_u8(r);
    size_t key_len = fields_u16(r);
    size_t expected_len = fields_u32(r);
    size_t replacement_len = fields_u32(r);

    c->has_expected = (flags & COMMAND_CAS_EXPECTED) != 0;
    c->has_replacement = (flags & COMMAND_CAS_REPLACEMENT) != 0;
    r->bad = r->bad || flags > 3 || (!c->has_expected && expected_len > 0) ||
             (!c->has_replacement && replacement_len > 0);
    c->key = read_key(r, key_len);
    c->expected = fields_bytes(r, expected_len, 0, KV_VALUE_BYTES_MAX);
    c->replacement = fields_bytes(r, replacement_len, 0, KV_VALUE_BYTES_MAX);
}

static struct kv_bytes read_name(struct fields *r, size_t len)
{
    return fields_bytes(r, len, 1, KV_LOCK_NAME_BYTES_MAX);
}

static struct kv_bytes read_owner(struct fields *r, size_t len)
{
    return fields_bytes(r, len, 1, KV_LOCK_OWNER_BYTES_MAX);
}

static void read_acquire(struct fields *r, struct command *c)
{
    uint8_t flags = fields_u8(r);
    size_t name_len;
    size_t owner_len;
    size_t value_len;

    c->may_wait = (flags & COMMAND_LOCK_WAIT) != 0;
    c->permits = fields_u16(r);
    c->ttl_ms = fields_u32(r);
    name_len = fields_u16(r);
    owner_len = fields_u8(r);
    value_len = fields_u16(r);
    r->bad = r->bad || flags > COMMAND_LOCK_WAIT || c->permits < 1 ||
             c->permits > KV_LOCK_PERMITS_MAX || c->ttl_ms < KV_LOCK_TTL_MS_MIN;
    c->key = read_name(r, name_len);
    c->owner = read_owner(r, owner_len);
    c->value = fields_bytes(r, value_len, 0, KV_LOCK_VALUE_BYTES_MAX);
}

static void read_attempt(struct fields *r, struct command *c)
{
    uint8_t flags;

    c->attempt = fields_u64(r);
    flags = fields_u8(r);
    c->acts_again = flags == 1;
    r->bad = r->bad || flags > 1 || c->attempt == 0;
}

static void read_token(struct fields *r, struct command *c)
{
    if (c->kind == COMMAND_LOCK_REMAINDER) {
        c->remainder_ms = fields_u32(r);
    }
    c->token = fields_u64(r);
    c->key = read_name(r, fields_u16(r));
    r->bad = r->bad || c->token == 0;
}

static void read_cancel(struct fields *r, struct command *c)
{
    uint8_t flags = fields_u8(r);
    size_t name_len = fields_u16(r);
    size_t owner_len = fields_u8(r);

    c->give_back = (flags & COMMAND_LOCK_GIVE_BACK) != 0;
    r->bad = r->bad || flags > COMMAND_LOCK_GIVE_BACK;
    c->key = read_name(r, name_len);
    c->owner = read_owner(r, owner_len);
}

static void read_delrange(struct fields *r, struct command *c)
{
    size_t begin_len;
    size_t end_len;

    c->rows_max = fields_u16(r);
    begin_len = fields_u16(r);
    end_len = fields_u16(r);
    r->bad = r->bad || c->rows_max == 0 || c->rows_max > KV_RANGE_ITEMS_MAX;
    c->begin = fields_bytes(r, begin_len, 0, KV_BOUND_BYTES_MAX);
    c->end = fields_bytes(r, end_len, 0, KV_BOUND_BYTES_MAX);
}

static void read_map(struct fields *r, struct command *c)
{
    c->epoch_replaced = fields_u64(r);
    c->epoch = fields_u64(r);
    c->map = fields_bytes(r, fields_u32(r), 1, COMMAND_MAP_BYTES_MAX);
    r->bad = r->bad || c->epoch <= c->epoch_replaced;
}

static void read_slots(struct fields *r, struct command *c)
{
    struct move_step step;

    if (c->kind == COMMAND_OWN_SLOTS) {
        c->rev_offset = fields_u64(r);
        c->slots = fields_bytes(r, COMMAND_SLOTS_BYTES, COMMAND_SLOTS_BYTES,
                                COMMAND_SLOTS_BYTES);
        return;
    }
    c->step = fields_bytes(r, r->left, 0, RAFT_RECORD_PAYLOAD_MAX);
    r->bad = r->bad || !move_step_decode(c->step, &step) ||
             move_step_kind(step.verb) != c->kind;
}

static void read_seal(struct fields *r, struct command *c)
{
    struct kv_bytes seal = fields_bytes(r, AUDIT_SEAL_BYTES, 0, AUDIT_SEAL_BYTES);

    (void)audit_seal_next(&seal, &c->seal);
}

static void read_user(struct fields *r, struct command *c)
{
    size_t author_len, name_len, row_len;
    struct user row;

    c->rev_replaced = fields_u64(r);
    author_len = fields_u8(r);
    name_len = fields_u8(r);
    row_len = fields_u32(r);
    c->owner = fields_bytes(r, author_len, 1, USER_NAME_BYTES_MAX);
    c->key = fields_bytes(r, name_len, 1, USER_NAME_BYTES_MAX);
    c->value = fields_bytes(r, row_len, 0, USER_ROW_BYTES_MAX);
    r->bad = r->bad || (row_len > 0 && !user_decode(c->value, &row));
}

static void read_sweep(struct fields *r, struct command *c)
{
    c->rows_max = fields_u16(r);
    c->key = c->kind == COMMAND_EXPIRE ? c->key : read_key(r, fields_u16(r));
    r->bad = r->bad || c->rows_max == 0;
}

static void read_txn(struct fields *r, struct command *c)
{
    struct kv_bytes rest = fields_bytes(r, r->left, 0, RAFT_RECORD_PAYLOAD_MAX);
    struct part p;

    if (c->kind == COMMAND_KV_TXN || c->kind == COMMAND_TXN_WIDE) {
        c->keeps_results = rest.len > 0 && rest.data[0] == COMMAND_TXN_KEEPS_RESULTS;
        rest = c->keeps_results ? kv_bytes(rest.data + 1, rest.len - 1) : rest;
        c->txn = c->body = rest;
        r->bad = r->bad || !txn_is_valid(rest);
        if (c->kind == COMMAND_TXN_WIDE &&
            (c->session.session != 0 || c->idem.key.len > 0)) {
            c->other_hash = part_hash_as_decide(rest);
        }
    } else if (c->kind == COMMAND_TXN_FORGET) {
        c->value = rest;
        r->bad = r->bad || rest.len == 0 || rest.len % PART_ID_BYTES != 0;
    } else if (c->kind == COMMAND_TXN_ASK) {
        c->value = rest;
        r->bad = r->bad || !part_decode(rest, &p);
    } else if (part_decode(rest, &p) &&
               (p.txn.len == 0) == (c->kind == COMMAND_TXN_END)) {
        c->part = rest;
        c->txn = p.txn;
        c->body = c->kind == COMMAND_TXN_DECIDE ? part_hash_bytes(rest) : rest;
        c->other_hash = c->kind == COMMAND_TXN_DECIDE ? p.rev : 0;
    } else {
        r->bad = true;
    }
}

static int read_body(struct fields *r, struct command *c)
{
    switch (c->kind) {
    case COMMAND_KV_PUT:
    case COMMAND_KV_GETSET:
        read_put(r, c);
        return 0;
    case COMMAND_KV_DEL:
    case COMMAND_KV_TOUCH:
        c->key = read_key(r, fields_u16(r));
        return 0;
    case COMMAND_KV_CAS:
    case COMMAND_KV_CAS_TTL:
        read_cas(r, c);
        return 0;
    case COMMAND_KV_INCR:
    case COMMAND_KV_INCR_TTL:
        c->delta = (int64_t)fields_u64(r);
        c->key = read_key(r, fields_u16(r));
        return 0;
    case COMMAND_LOCK_ACQUIRE:
        read_acquire(r, c);
        return 0;
    case COMMAND_LOCK_RELEASE:
    case COMMAND_LOCK_EXPIRE:
    case COMMAND_LOCK_REMAINDER:
    case COMMAND_FENCE_MARK:
        read_token(r, c);
        return 0;
    case COMMAND_LOCK_CANCEL:
        read_cancel(r, c);
        return 0;
    case COMMAND_KV_TXN:
    case COMMAND_TXN_WIDE:
    case COMMAND_TXN_PREPARE:
    case COMMAND_TXN_DECIDE:
    case COMMAND_TXN_END:
    case COMMAND_TXN_FORGET:
    case COMMAND_TXN_ASK:
        read_txn(r, c);
        return 0;
    case COMMAND_RUN:
    case COMMAND_RUN_FREES:
        c->effects = fields_bytes(r, r->left, 0, RAFT_RECORD_PAYLOAD_MAX);
        r->bad = r->bad || !effects_are_valid(c->effects);
        return 0;
    case COMMAND_KV_DELRANGE:
        read_delrange(r, c);
        return 0;
    case COMMAND_EXPIRE:
    case COMMAND_RECEIPT_SWEEP:
        read_sweep(r, c);
        return 0;
    case COMMAND_MAP_SET:
        read_map(r, c);
        return 0;
    case COMMAND_OWN_SLOTS:
    case COMMAND_MOVES:
        read_slots(r, c);
        return 0;
    case COMMAND_RESCUE:
        c->rev_least = fields_u64(r);
        return 0;
    case COMMAND_USER_SET:
        read_user(r, c);
        return 0;
    case COMMAND_AUDIT_SEAL:
        read_seal(r, c);
        return 0;
    }
    return KV_EFORMAT; /* A kind of a later version. */
}

static void read_session(struct fields *r, struct command_session *s)
{
    s->session = fields_u64(r);
    s->seq = fields_u64(r);
    s->ack = fields_u64(r);
    s->stamp_ms = fields_u64(r);
    r->bad = r->bad || s->session == 0 || s->ack > s->seq;
}

static void read_idem(struct fields *r, struct command_idem *i)
{
    i->stamp_ms = fields_u64(r);
    i->ttl_ms = fields_u32(r);
    i->key = fields_bytes(r, fields_u16(r), 1, KV_IDEM_BYTES_MAX);
    r->bad = r->bad || i->ttl_ms == 0;
}

static void read_fence(struct fields *r, struct command_fence *f)
{
    f->token = fields_u64(r);
    f->lock = fields_bytes(r, fields_u16(r), 1, KV_LOCK_NAME_BYTES_MAX);
    r->bad = r->bad || f->token == 0;
}

static bool oldest_fits(uint64_t oldest, uint64_t token)
{
    return oldest <= token || (token != 0 && oldest == COMMAND_FENCE_NOT_HELD);
}

bool command_outer_fence_next(struct kv_bytes *io_rest, struct command_fence *out)
{
    struct fields r = fields_of(*io_rest);
    struct command_fence fence = {.oldest = fields_u64(&r)};

    read_fence(&r, &fence);
    if (r.bad || !oldest_fits(fence.oldest, fence.token)) {
        return false;
    }
    *io_rest = kv_bytes(r.at, r.left);
    *out = fence;
    return true;
}

static void read_outer_fences(struct fields *r, struct command_fence *f)
{
    struct command_fence one;
    struct kv_bytes rest;

    f->outer = fields_bytes(r, fields_u16(r), 1, UINT16_MAX);
    for (rest = f->outer; !r->bad && rest.len > 0;) {
        r->bad = !command_outer_fence_next(&rest, &one);
    }
}

static int read_prefixes(struct fields *r, uint8_t version, struct command *c)
{
    uint32_t mask = version == COMMAND_VERSION_PREFIXED ? fields_u8(r) : fields_u32(r);

    if (r->bad) {
        return KV_ECORRUPT;
    }
    if (mask > COMMAND_PREFIXES_KNOWN) {
        return KV_EFORMAT;
    }
    if ((mask & COMMAND_PREFIX_SESSION) != 0) {
        read_session(r, &c->session);
    }
    if ((mask & COMMAND_PREFIX_IDEM) != 0) {
        read_idem(r, &c->idem);
    }
    if ((mask & COMMAND_PREFIX_FENCE) != 0) {
        read_fence(r, &c->fence);
    }
    if ((mask & COMMAND_PREFIX_IF_REV) != 0) {
        c->has_if_rev = true;
        c->if_rev = fields_u64(r);
    }
    if ((mask & COMMAND_PREFIX_TTL) != 0) {
        c->ttl_ms = fields_u32(r);
        r->bad = r->bad || c->ttl_ms == 0 || !command_is(c->kind, COMMAND_TTL);
    }
    if ((mask & COMMAND_PREFIX_OLDEST) != 0) {
        c->fence.oldest = fields_u64(r);
        r->bad = r->bad || c->fence.oldest == 0;
    }
    if ((mask & COMMAND_PREFIX_LONG_TTL) != 0) {
        r->bad = r->bad || c->ttl_ms != 0 || !command_is(c->kind, COMMAND_TTL);
        c->ttl_ms = fields_u64(r);
        r->bad = r->bad || c->ttl_ms <= UINT32_MAX || c->ttl_ms > KV_LONG_TTL_MS_MAX;
    }
    if ((mask & COMMAND_PREFIX_OUTER) != 0) {
        read_outer_fences(r, &c->fence);
    }
    if ((mask & COMMAND_PREFIX_ATTEMPT) != 0) {
        read_attempt(r, c);
    }
    if ((mask & COMMAND_PREFIX_LEASE) != 0) {
        c->token = fields_u64(r);
        c->lease_lock = read_name(r, fields_u16(r));
        r->bad = r->bad || c->token == 0;
    }
    if ((mask & COMMAND_PREFIX_CONFIRMED) != 0) {
        c->fence.confirmed_rev = fields_u64(r);
        r->bad = r->bad || c->fence.confirmed_rev == 0;
    }
    if ((mask & COMMAND_PREFIX_READS) != 0) {
        c->reads = fields_bytes(r, fields_u32(r), 1, RAFT_RECORD_PAYLOAD_MAX);
        r->bad = r->bad || !read_set_is_valid(c->reads);
    }
    c->fence.is_exact = (mask & COMMAND_PREFIX_EXACT) != 0;
    c->session.ack_all = (mask & COMMAND_PREFIX_ACK_ALL) != 0;
    c->preserves = (mask & COMMAND_PREFIX_PRESERVES) != 0;
    c->idem.is_wide = (mask & COMMAND_PREFIX_WIDE_IDEM) != 0;
    r->bad = r->bad || version != version_of(mask) || !prefixes_fit(c->kind, mask) ||
             (mask & (COMMAND_PREFIX_SESSION | COMMAND_PREFIX_IDEM)) ==
                 (COMMAND_PREFIX_SESSION | COMMAND_PREFIX_IDEM);
    return 0;
}

/* All behind the version. */
static int read_command(struct fields *r, uint8_t version, struct command *c)
{
    int rc;

    c->kind = (enum command_kind)fields_u8(r);
    c->slot = fields_u16(r);
    if (r->bad) {
        return KV_ECORRUPT;
    }
    if (version != COMMAND_VERSION) {
        rc = read_prefixes(r, version, c);
        if (rc != 0) {
            return rc;
        }
    }
    c->body = kv_bytes(r->at, r->left);
    if (has_ttl_flag(c->kind)) {
        uint8_t flags = fields_u8(r);

        c->keep_ttl = flags == 1;
        r->bad = r->bad || flags > 1;
    }
    rc = read_body(r, c);
    if (rc != 0) {
        return rc;
    }
    if (r->bad || r->left > 0 || c->slot >= KV_SLOTS ||
        !oldest_fits(c->fence.oldest,
                     c->fence.lock.len > 0 ? c->fence.token : c->token) ||
        (c->lease_lock.len > 0 && !slot_may_lease(c->key, c->lease_lock)) ||
        (c->has_if_rev && !command_is(c->kind, COMMAND_IF_REV))) {
        return KV_ECORRUPT;
    }
    return 0;
}

int command_decode(struct kv_bytes payload, struct command *out)
{
    struct fields r = fields_of(payload);
    struct command c = {0};
    uint8_t version = fields_u8(&r);
    int rc;

    if (r.bad) {
        return KV_ECORRUPT;
    }
    if (version < COMMAND_VERSION || version > COMMAND_VERSION_WIDE_MASK) {
        return KV_EFORMAT;
    }
    rc = read_command(&r, version, &c);
    if (rc == 0) {
        *out = c;
    }
    return rc;
}

bool command_is_conditional(struct kv_bytes payload)
{
    struct fields r = fields_of(payload);
    uint8_t version = fields_u8(&r);
    enum command_kind kind = (enum command_kind)fields_u8(&r);
    uint32_t mask = 0;

    (void)fields_u16(&r);
    if (version != COMMAND_VERSION) {
        mask = version == COMMAND_VERSION_PREFIXED ? fields_u8(&r) : fields_u32(&r);
    }
    return command_is(kind, COMMAND_CONDITIONAL) ||
           (mask & COMMAND_PREFIXES_CONDITIONAL) != 0;
}
