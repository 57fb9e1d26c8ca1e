/* server/apply/txn.c - the body of a KV_TXN command, there and back. */
#include "server/apply/txn.h"

#include "rpc/slot.h"
#include "common/util/text.h"

enum {
    TXN_PUT_TTL = 6, /* The number of a put that ends. */
    TXN_ADD = 7,
    TXN_PUT_KEEP_TTL = 8,
    TXN_INCR_TTL = 9,
    TXN_INCR_KEEP_TTL = 10,
    TXN_PUT_LEASED = 11,
    TXN_RANGE_WIDE = 12,
};

enum {
    TXN_COUNT_LONG = UINT8_MAX, /* In place of the number of thens. */
};

_Static_assert(RPC_TXN_RANGE + 2 == TXN_PUT_TTL && RPC_TXN_VERBS_COUNT + 1 == TXN_ADD,
               "these numbers are stored in Raft logs");

static bool number_has_ttl(uint32_t number)
{
    return number >= TXN_PUT_TTL && number <= TXN_INCR_KEEP_TTL;
}

/* Returns the number that encodes the operation. */
static uint8_t op_number(const struct rpc_txn_op *op)
{
    if (op->lease.token != 0 || op->is_wide) {
        return op->is_wide ? TXN_RANGE_WIDE : TXN_PUT_LEASED;
    }
    if (op->verb == RPC_TXN_PUT && (op->keep_ttl || op->ttl_ms > 0)) {
        return op->keep_ttl ? TXN_PUT_KEEP_TTL : TXN_PUT_TTL;
    }
    if (op->verb == RPC_TXN_INCR && (op->keep_ttl || op->drops_ttl || op->ttl_ms > 0)) {
        return op->keep_ttl ? TXN_INCR_KEEP_TTL : TXN_INCR_TTL;
    }
    return (uint8_t)(op->verb == RPC_TXN_ADD ? TXN_ADD : op->verb + 1);
}

/* ---- the lists of a request ---- */

static uint32_t list_count(const struct rpc_request *q, enum rpc_txn_list list)
{
    return q->method == RPC_KV_ADD ? list == RPC_TXN_THEN : q->txn[list].count;
}

static void list_op(const struct rpc_request *q, enum rpc_txn_list list, uint32_t i,
                    struct rpc_txn_op *out)
{
    if (q->method == RPC_KV_ADD) {
        *out = (struct rpc_txn_op){.verb = RPC_TXN_ADD,
                                   .key = q->key,
                                   .value = q->value,
                                   .ttl_ms = q->options.ttl_ms};
    } else {
        rpc_txn_op_get(&q->txn[list], i, out);
        out->is_wide =
            out->verb == RPC_TXN_RANGE && !slot_holds_range(out->key, out->value);
    }
}

/* ---- slots ---- */

struct slot_check {
    struct txn_shape shape;
    struct rpc_error *error;
    struct rpc_txn_op wide; /* The first wide range, or one that has a limit. */
};

/* True: it has the slot of the first key. */
static bool slot_add(struct slot_check *c, struct kv_bytes key)
{
    uint16_t slot = slot_of(key);

    if (!c->shape.has_items) {
        c->shape.has_items = true;
        c->shape.slot = slot;
        c->shape.key = key;
    }
    if (slot != c->shape.slot && c->shape.other.len == 0) {
        c->shape.other = key;
    }
    return slot == c->shape.slot;
}

static void slot_add_compare(struct slot_check *c,
                             const struct rpc_txn_compare *compare)
{
    bool is_near = slot_add(c, compare->key);

    if (compare->what == RPC_TXN_LOCK) {
        c->shape.has_lock = true;
        c->shape.far_lock = is_near ? c->shape.far_lock : compare->key;
    }
}

static void slot_add_wide(struct slot_check *c, const struct rpc_txn_op *op)
{
    if (!c->shape.has_items) {
        (void)slot_add(c, op->key); /* Any slot can determine the first group. */
    }
    if (c->shape.wide_count++ == 0 || op->limit != 0) {
        c->wide = *op;
    }
}

static int wide_check(const struct slot_check *c)
{
    char one[TEXT_QUOTE_BYTES];
    char two[TEXT_QUOTE_BYTES];

    if (c->shape.writes || c->wide.limit != 0) {
        return rpc_error_set(
            c->error, KV_ECROSSSLOT,
            "kv.txn: the range from %s to %s may span several slots; %s, both bounds "
            "must begin with the same {tag}",
            text_quote(c->wide.key, one), text_quote(c->wide.value, two),
            c->shape.writes ? "beside a write" : "with a limit");
    }
    return c->shape.wide_count <= KV_TXN_WIDE_RANGES_MAX
               ? 0
               : rpc_error_set(
                     c->error, KV_ETOOLARGE,
                     "kv.txn: %u ranges lack a {tag}, at most %d may; read fewer, "
                     "wider ranges",
                     c->shape.wide_count, KV_TXN_WIDE_RANGES_MAX);
}

/* Whatever number stands behind it, the key has the prefix's slot. */
static int slot_add_prefix(struct slot_check *c, struct kv_bytes prefix)
{
    char quoted[TEXT_QUOTE_BYTES];

    if (prefix.len > RPC_TXN_PREFIX_BYTES_MAX) {
        return rpc_error_set(
            c->error, KV_ETOOLARGE,
            "add: the prefix has %zu bytes; the limit is %d, because %d digits are "
            "appended",
            prefix.len, RPC_TXN_PREFIX_BYTES_MAX, RPC_TXN_NUMBER_BYTES);
    }
    if (slot_tag(prefix).len == prefix.len) {
        return rpc_error_set(
            c->error, KV_ECROSSSLOT,
            "add: keys with the prefix %s would hash to different slots; add a {tag}, "
            "as in {mail}q/",
            text_quote(prefix, quoted));
    }
    (void)slot_add(c, prefix);
    return 0;
}

static int slot_add_op(struct slot_check *c, const struct rpc_txn_op *op)
{
    c->shape.writes = c->shape.writes || txn_verb_writes(op->verb);
    if (op->is_wide) {
        slot_add_wide(c, op);
        return 0;
    }
    if (op->verb == RPC_TXN_ADD) {
        return slot_add_prefix(c, op->key);
    }
    (void)slot_add(c, op->key);
    return 0;
}

/* ---- sizes ---- */

static size_t compare_bytes(const struct rpc_txn_compare *c)
{
    static const uint8_t operand[RPC_TXN_WHATS_COUNT] = {
        [RPC_TXN_VALUE] = 4, [RPC_TXN_REV] = 8,   [RPC_TXN_EXISTS] = 1,
        [RPC_TXN_LOCK] = 8,  [RPC_TXN_LEASE] = 8, [RPC_TXN_NUMBER] = 8};

    return 4 + c->key.len + operand[c->what] + c->value.len;
}

static size_t op_bytes(const struct rpc_txn_op *op)
{
    static const uint8_t argument[RPC_TXN_VERBS_COUNT] = {
        [RPC_TXN_PUT] = 4, [RPC_TXN_INCR] = 8, [RPC_TXN_RANGE] = 6, [RPC_TXN_ADD] = 4};

    return 3 + op->key.len + argument[op->verb] + op->value.len +
           (op->lease.token != 0            ? 8 + 2 + op->lease.lock.len
            : number_has_ttl(op_number(op)) ? 4u
                                            : 0u);
}

/* Adds up the bytes and checks the slots of one list. */
static int list_measure(const struct rpc_request *q, enum rpc_txn_list list,
                        struct slot_check *slots, size_t *io_bytes)
{
    const struct rpc_txn_items *items = &q->txn[list];
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;
    int rc = 0;

    for (uint32_t i = 0; i < list_count(q, list) && rc == 0; i++) {
        if (list == RPC_TXN_COMPARES) {
            rpc_txn_compare_get(items, i, &compare);
            *io_bytes += compare_bytes(&compare);
            slot_add_compare(slots, &compare);
        } else {
            list_op(q, list, i, &op);
            *io_bytes += op_bytes(&op);
            rc = slot_add_op(slots, &op);
        }
    }
    return rc;
}

/* ---- writing ---- */

static uint8_t *write_compare(uint8_t *p, const struct rpc_txn_compare *c)
{
    *p++ = (uint8_t)(c->what + 1);
    *p++ = (uint8_t)(c->test + 1);
    p = fields_put_u16(p, c->key.len);
    p = fields_put_bytes(p, c->key);
    switch (c->what) {
    case RPC_TXN_VALUE:
        p = fields_put_u32(p, c->value.len);
        return fields_put_bytes(p, c->value);
    case RPC_TXN_REV:
    case RPC_TXN_LOCK:
    case RPC_TXN_LEASE:
    case RPC_TXN_NUMBER:
        return fields_put_u64(p, c->rev);
    case RPC_TXN_EXISTS:
        *p = c->exists;
        return p + 1;
    case RPC_TXN_WHATS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

static uint8_t *write_op(uint8_t *p, const struct rpc_txn_op *op)
{
    *p++ = op_number(op);
    p = fields_put_u16(p, op->key.len);
    p = fields_put_bytes(p, op->key);
    if (op->lease.token != 0) {
        p = fields_put_u16(fields_put_u64(p, op->lease.token), op->lease.lock.len);
        p = fields_put_bytes(p, op->lease.lock);
    } else if (number_has_ttl(op_number(op))) {
        p = fields_put_u32(p, op->ttl_ms);
    }
    switch (op->verb) {
    case RPC_TXN_PUT:
    case RPC_TXN_ADD:
        p = fields_put_u32(p, op->value.len);
        return fields_put_bytes(p, op->value);
    case RPC_TXN_INCR:
        return fields_put_u64(p, (uint64_t)op->delta);
    case RPC_TXN_RANGE:
        p = fields_put_u16(p, op->value.len);
        p = fields_put_bytes(p, op->value);
        return fields_put_u32(p, op->limit);
    case RPC_TXN_GET:
    case RPC_TXN_DEL:
        return p;
    case RPC_TXN_VERBS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

static uint8_t *write_list(uint8_t *p, const struct rpc_request *q,
                           enum rpc_txn_list list)
{
    const struct rpc_txn_items *items = &q->txn[list];
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;

    for (uint32_t i = 0; i < list_count(q, list); i++) {
        if (list == RPC_TXN_COMPARES) {
            rpc_txn_compare_get(items, i, &compare);
            p = write_compare(p, &compare);
        } else {
            list_op(q, list, i, &op);
            p = write_op(p, &op);
        }
    }
    return p;
}

static uint8_t *write_head(uint8_t *p, const struct rpc_request *q)
{
    uint32_t thens = list_count(q, RPC_TXN_THEN);

    KV_ASSERT(list_count(q, RPC_TXN_COMPARES) <= KV_TXN_OPS_MAX);
    KV_ASSERT(thens <= TXN_LONG_OPS_MAX);
    KV_ASSERT(list_count(q, RPC_TXN_ELSE) <= KV_TXN_OPS_MAX);
    p = fields_put_u8(p, list_count(q, RPC_TXN_COMPARES));
    p = fields_put_u8(p, thens > KV_TXN_OPS_MAX ? TXN_COUNT_LONG : thens);
    p = fields_put_u8(p, list_count(q, RPC_TXN_ELSE));
    if (thens > KV_TXN_OPS_MAX) {
        p = fields_put_u16(p, thens);
    }
    return p;
}

int txn_encode(const struct rpc_request *q, struct arena *arena,
               struct kv_bytes *out_body, struct txn_shape *out_shape,
               struct rpc_error *out_error)
{
    struct slot_check slots = {.error = out_error};
    size_t bytes =
        TXN_HEAD_BYTES + (list_count(q, RPC_TXN_THEN) > KV_TXN_OPS_MAX ? 2u : 0u);
    uint8_t *body;
    uint8_t *p;
    int rc = 0;

    for (uint32_t l = 0; l < RPC_TXN_LISTS_COUNT && rc == 0; l++) {
        rc = list_measure(q, (enum rpc_txn_list)l, &slots, &bytes);
    }
    if (rc == 0 && slots.shape.wide_count > 0) {
        rc = wide_check(&slots);
    }
    if (rc != 0) {
        return rc;
    }
    if (!slots.shape.has_items) {
        return rpc_error_set(out_error, KV_EBADREQUEST,
                             "kv.txn: the transaction has no compare and no operation");
    }
    /* Numbers take more bytes here than in the message. */
    if (bytes > KV_REQUEST_BYTES_MAX) {
        return rpc_error_set(
            out_error, KV_ETOOLARGE,
            "kv.txn: the transaction has %zu bytes, the limit is %u; split it into "
            "several",
            bytes, (unsigned)KV_REQUEST_BYTES_MAX);
    }
    body = arena_alloc(arena, bytes);
    if (body == NULL) {
        return rpc_error_set(out_error, KV_ENOMEM, "out of memory for the transaction");
    }
    p = write_head(body, q);
    for (uint32_t l = 0; l < RPC_TXN_LISTS_COUNT; l++) {
        p = write_list(p, q, (enum rpc_txn_list)l);
    }
    KV_ASSERT(p == body + bytes);
    *out_body = kv_bytes(body, bytes);
    *out_shape = slots.shape;
    return 0;
}

/* ---- reading ---- */

/* A number from 1 to count, made one from 0. */
static uint32_t read_enum(struct fields *f, uint32_t count)
{
    uint32_t number = fields_u8(f);

    if (number == 0 || number > count) {
        f->bad = true;
        return 0;
    }
    return number - 1;
}

static struct kv_bytes read_key(struct fields *f)
{
    return fields_bytes(f, fields_u16(f), KV_KEY_BYTES_MIN, KV_KEY_BYTES_MAX);
}

static struct kv_bytes read_value(struct fields *f)
{
    return fields_bytes(f, fields_u32(f), 0, KV_VALUE_BYTES_MAX);
}

void txn_reader_init(struct txn_reader *r, struct kv_bytes body)
{
    *r = (struct txn_reader){.fields = fields_of(body)};
    for (uint32_t l = 0; l < RPC_TXN_LISTS_COUNT; l++) {
        r->counts[l] = fields_u8(&r->fields);
    }
    if (r->counts[RPC_TXN_THEN] == TXN_COUNT_LONG) {
        r->counts[RPC_TXN_THEN] = fields_u16(&r->fields);
    }
}

uint32_t txn_count(struct kv_bytes body, enum rpc_txn_list list)
{
    struct txn_reader r;

    txn_reader_init(&r, body);
    return r.counts[list];
}

bool txn_is_long(struct kv_bytes body)
{
    return body.data[RPC_TXN_THEN] == TXN_COUNT_LONG;
}

void txn_next_compare(struct txn_reader *r, struct rpc_txn_compare *out)
{
    struct fields *f = &r->fields;
    uint8_t exists;

    *out = (struct rpc_txn_compare){0};
    out->what = (enum rpc_txn_what)read_enum(f, RPC_TXN_WHATS_COUNT);
    out->test = (enum rpc_txn_test)read_enum(f, RPC_TXN_TESTS_COUNT);
    out->key = read_key(f);
    switch (out->what) {
    case RPC_TXN_VALUE:
        out->value = read_value(f);
        return;
    case RPC_TXN_REV:
    case RPC_TXN_LEASE:
    case RPC_TXN_NUMBER:
        out->rev = fields_u64(f);
        return;
    case RPC_TXN_LOCK:
        out->rev = fields_u64(f);
        f->bad = f->bad || out->key.len > KV_LOCK_NAME_BYTES_MAX || out->rev == 0 ||
                 out->test > RPC_TXN_NE;
        return;
    case RPC_TXN_EXISTS:
        exists = fields_u8(f);
        f->bad = f->bad || exists > 1;
        out->exists = exists != 0;
        return;
    case RPC_TXN_WHATS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

static struct kv_bytes read_bound(struct fields *f, bool is_wide)
{
    return fields_bytes(f, fields_u16(f), is_wide ? 0 : KV_KEY_BYTES_MIN,
                        KV_KEY_BYTES_MAX);
}

void txn_next_op(struct txn_reader *r, struct rpc_txn_op *out)
{
    static const uint8_t verbs[] = {
        [TXN_PUT_TTL] = RPC_TXN_PUT,        [TXN_ADD] = RPC_TXN_ADD,
        [TXN_PUT_KEEP_TTL] = RPC_TXN_PUT,   [TXN_INCR_TTL] = RPC_TXN_INCR,
        [TXN_INCR_KEEP_TTL] = RPC_TXN_INCR, [TXN_PUT_LEASED] = RPC_TXN_PUT,
        [TXN_RANGE_WIDE] = RPC_TXN_RANGE};
    struct fields *f = &r->fields;
    uint32_t number = read_enum(f, TXN_RANGE_WIDE) + 1;

    *out = (struct rpc_txn_op){0};
    out->verb = (enum rpc_txn_verb)(number < TXN_PUT_TTL ? number - 1 : verbs[number]);
    out->is_wide = number == TXN_RANGE_WIDE;
    out->key = read_bound(f, out->is_wide);
    out->keep_ttl = number == TXN_PUT_KEEP_TTL || number == TXN_INCR_KEEP_TTL;
    if (out->keep_ttl) {
        out->ttl_ms = fields_u32(f);
    } else if (number == TXN_INCR_TTL) {
        out->ttl_ms = fields_u32(f);
        out->drops_ttl = out->ttl_ms == 0;
    } else if (number == TXN_PUT_TTL) {
        out->ttl_ms = fields_u32(f);
        f->bad = f->bad || out->ttl_ms == 0;
    } else if (number == TXN_ADD) {
        out->ttl_ms = fields_u32(f);
        f->bad = f->bad || out->key.len > RPC_TXN_PREFIX_BYTES_MAX;
    } else if (number == TXN_PUT_LEASED) {
        out->lease.token = fields_u64(f);
        out->lease.lock = fields_bytes(f, fields_u16(f), 1, KV_LOCK_NAME_BYTES_MAX);
        f->bad = f->bad || out->lease.token == 0 ||
                 !slot_may_lease(out->key, out->lease.lock);
    }
    switch (out->verb) {
    case RPC_TXN_PUT:
    case RPC_TXN_ADD:
        out->value = read_value(f);
        return;
    case RPC_TXN_INCR:
        out->delta = (int64_t)fields_u64(f);
        return;
    case RPC_TXN_RANGE:
        out->value = read_bound(f, out->is_wide);
        out->limit = fields_u32(f);
        f->bad = f->bad || out->limit > KV_RANGE_ITEMS_MAX;
        return;
    case RPC_TXN_GET:
    case RPC_TXN_DEL:
        return;
    case RPC_TXN_VERBS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

struct kv_bytes txn_next_item(struct txn_reader *r, enum rpc_txn_list list,
                              uint16_t *out_slot)
{
    const uint8_t *begin = r->fields.at;
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;

    if (list == RPC_TXN_COMPARES) {
        txn_next_compare(r, &compare);
        *out_slot = slot_of(compare.key);
    } else {
        txn_next_op(r, &op);
        *out_slot = op.is_wide ? (uint16_t)KV_SLOTS : slot_of(op.key);
    }
    return kv_bytes(begin, (size_t)(r->fields.at - begin));
}

uint32_t txn_reader_at(struct txn_reader *r, struct kv_bytes body,
                       enum rpc_txn_list list)
{
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;

    txn_reader_init(r, body);
    for (uint32_t i = 0; list != RPC_TXN_COMPARES && i < r->counts[RPC_TXN_COMPARES];
         i++) {
        txn_next_compare(r, &compare);
    }
    for (uint32_t i = 0; list == RPC_TXN_ELSE && i < r->counts[RPC_TXN_THEN]; i++) {
        txn_next_op(r, &op);
    }
    return r->counts[list];
}

uint16_t txn_first_slot(struct kv_bytes body)
{
    struct txn_reader r;
    uint16_t slot;

    txn_reader_init(&r, body);
    (void)txn_next_item(
        &r, r.counts[RPC_TXN_COMPARES] > 0 ? RPC_TXN_COMPARES : RPC_TXN_THEN, &slot);
    return slot % KV_SLOTS;
}

size_t txn_wide_bytes(struct kv_bytes body)
{
    struct rpc_txn_op op;
    struct txn_reader r;
    size_t bytes = 0;

    for (uint32_t left =
             txn_reader_at(&r, body, RPC_TXN_THEN) + body.data[RPC_TXN_ELSE];
         left > 0; left--) {
        txn_next_op(&r, &op);
        bytes += op.is_wide ? op_bytes(&op) : 0;
    }
    return bytes;
}

int txn_of_range(struct kv_bytes begin, struct kv_bytes end, struct arena *arena,
                 struct kv_bytes *out_body)
{
    uint8_t *body =
        arena_zalloc(arena, TXN_HEAD_BYTES + 1 + 2 + begin.len + 2 + end.len + 4);
    uint8_t *p;

    KV_ASSERT(begin.len <= KV_KEY_BYTES_MAX);
    KV_ASSERT(end.len <= KV_KEY_BYTES_MAX);
    if (body == NULL) {
        return KV_ENOMEM;
    }
    body[RPC_TXN_THEN] = 1;
    p = fields_put_u8(body + TXN_HEAD_BYTES, TXN_RANGE_WIDE);
    p = fields_put_bytes(fields_put_u16(p, begin.len), begin);
    p = fields_put_bytes(fields_put_u16(p, end.len), end);
    p = fields_put_u32(p, 0);
    *out_body = kv_bytes(body, (size_t)(p - body));
    return 0;
}

int txn_of_keys(const struct kv_bytes *keys, uint32_t count, struct arena *arena,
                struct kv_bytes *out_body)
{
    size_t bytes = TXN_HEAD_BYTES;
    uint8_t *body, *p;

    KV_ASSERT(count <= KV_TXN_OPS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        bytes += 1 + 2 + keys[i].len;
    }
    body = arena_zalloc(arena, bytes);
    if (body == NULL) {
        return KV_ENOMEM;
    }
    body[RPC_TXN_THEN] = (uint8_t)count;
    p = body + TXN_HEAD_BYTES;
    for (uint32_t i = 0; i < count; i++) {
        p = write_op(p, &(struct rpc_txn_op){.verb = RPC_TXN_GET, .key = keys[i]});
    }
    *out_body = kv_bytes(body, bytes);
    return 0;
}

bool txn_is_valid(struct kv_bytes body)
{
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;
    struct txn_reader r;

    for (size_t l = 0; l < KV_MIN(body.len, (size_t)TXN_HEAD_BYTES); l++) {
        if (body.data[l] > KV_TXN_OPS_MAX) {
            return false;
        }
    }
    txn_reader_init(&r, body);
    for (uint32_t i = 0; i < r.counts[RPC_TXN_COMPARES] && !r.fields.bad; i++) {
        txn_next_compare(&r, &compare);
    }
    for (uint32_t i = 0;
         i < r.counts[RPC_TXN_THEN] + r.counts[RPC_TXN_ELSE] && !r.fields.bad; i++) {
        txn_next_op(&r, &op);
    }
    return !r.fields.bad && r.fields.left == 0;
}
