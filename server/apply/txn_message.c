/* server/apply/txn_message.c - encodes and decodes parts and votes. */
#include "server/apply/txn_message.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/util/shell.h"
#include "common/util/text.h"
#include "server/apply/command.h"

_Static_assert(PART_HEAD_BYTES + 3 * KV_TXN_OPS_MAX * PART_MEMBER_BYTES + 2 +
                       PART_LABEL_BYTES_MAX + PART_TXN_BYTES_MAX <=
                   KV_RUN_BYTES_MAX,
               "the largest DECIDE must fit in one parameter");

enum {
    KEY_SHOWN_BYTES = 160, /* Leaves room for the rest of an error's text. */
};

/* Indexes into this array are stored in Raft logs; do not reorder it. */
static const int sum_codes[] = {0, KV_EBADREQUEST, KV_EOVERFLOW, KV_ETOOLARGE,
                                KV_EFENCED};

/* ---- sums ---- */

void txn_sum_add(struct txn_sum *io, const struct txn_sum *more)
{
    if (io->code == 0) {
        io->code = more->code;
    }
    if (io->code != 0) {
        return;
    }
    if ((uint64_t)io->bytes + more->bytes > TXN_RESULT_BYTES_MAX ||
        (uint64_t)io->items + more->items > KV_RANGE_ITEMS_MAX) {
        io->code = KV_ETOOLARGE;
        return;
    }
    io->bytes += more->bytes;
    io->items += more->items;
}

void txn_incr_error(struct kv_bytes body, enum rpc_txn_list list,
                    const struct txn_sum *sum, struct rpc_error *out)
{
    const char *fault = sum->code == KV_EOVERFLOW ? "would overflow a 64-bit integer"
                                                  : "is not a decimal 64-bit integer";
    char key[KEY_SHOWN_BYTES];
    struct txn_reader reader;
    struct rpc_txn_op op = {0};
    uint32_t count = txn_reader_at(&reader, body, list);

    if (sum->failed_incr == 0 || sum->failed_incr > count) {
        (void)rpc_error_set(
            out, sum->code,
            "a value that the %s branch increments %s; nothing was changed",
            list == RPC_TXN_THEN ? "then" : "else", fault);
        return;
    }
    for (uint32_t i = 0; i < sum->failed_incr; i++) {
        txn_next_op(&reader, &op);
    }
    /* The whole key if possible, because keys often differ only at their end. */
    if (strcmp(shell_quote(op.key, key, KEY_SHOWN_BYTES), "(...)") == 0) {
        (void)text_quote(op.key, key);
    }
    (void)rpc_error_set(out, sum->code, "the value of key %s %s; nothing was changed",
                        key, fault);
}

static uint8_t *sums_put(uint8_t *p, const struct txn_sum sums[2])
{
    for (int i = 0; i < 2; i++) {
        size_t code = 0;

        while (code + 1 < KV_ARRAY_COUNT(sum_codes) &&
               sum_codes[code] != sums[i].code) {
            code++;
        }
        KV_ASSERT(sum_codes[code] == sums[i].code);
        p = fields_put_u8(p, code);
        p = fields_put_u32(p, sums[i].bytes);
        p = fields_put_u32(p, sums[i].items);
    }
    return p;
}

static void sums_read(struct fields *f, struct txn_sum out[2])
{
    for (int i = 0; i < 2; i++) {
        uint8_t code = fields_u8(f);

        f->bad = f->bad || code >= KV_ARRAY_COUNT(sum_codes);
        out[i].code = f->bad ? 0 : sum_codes[code];
        out[i].bytes = fields_u32(f);
        out[i].items = fields_u32(f);
        out[i].failed_incr = 0;
        f->bad = f->bad || out[i].bytes > TXN_RESULT_BYTES_MAX ||
                 out[i].items > KV_RANGE_ITEMS_MAX;
    }
}

/* ---- parts ---- */

uint8_t *attempt_id_put(uint8_t *p, const struct attempt_id *id)
{
    return fields_put_u64(fields_put_u64(fields_put_u16(p, id->group), id->term),
                          id->number);
}

size_t part_bytes(const struct part *p)
{
    return PART_HEAD_BYTES + p->members.len +
           (p->label.len > 0 ? 2 + p->label.len : 0) + p->txn.len;
}

struct kv_bytes part_encode(const struct part *p, uint8_t *out)
{
    uint8_t *at = attempt_id_put(out, &p->id);

    at = fields_put_u64(at, p->hash);
    at = fields_put_u64(at, p->age);
    at = fields_put_u64(at, p->rev);
    at = fields_put_u8(at, p->flags | (p->label.len > 0 ? PART_LABEL : 0u));
    at = fields_put_u8(at, p->list);
    at = sums_put(at, p->sums);
    at = fields_put_u16(at, p->members.len / PART_MEMBER_BYTES);
    at = fields_put_bytes(at, p->members);
    if (p->label.len > 0) {
        at = fields_put_bytes(fields_put_u16(at, p->label.len), p->label);
    }
    at = fields_put_bytes(at, p->txn);
    return kv_bytes(out, (size_t)(at - out));
}

static bool part_read(struct kv_bytes bytes, struct part *out)
{
    struct fields f = fields_of(bytes);
    uint8_t list;

    out->id.group = fields_u16(&f);
    out->id.term = fields_u64(&f);
    out->id.number = fields_u64(&f);
    out->hash = fields_u64(&f);
    out->age = fields_u64(&f);
    out->rev = fields_u64(&f);
    out->flags = fields_u8(&f);
    list = fields_u8(&f);
    out->list = (enum rpc_txn_list)list;
    sums_read(&f, out->sums);
    out->members = fields_bytes(&f, (size_t)fields_u16(&f) * PART_MEMBER_BYTES, 0,
                                (size_t)PART_MEMBERS_MAX * PART_MEMBER_BYTES);
    out->label = kv_bytes(NULL, 0);
    if ((out->flags & PART_LABEL) != 0) {
        out->label = fields_bytes(&f, fields_u16(&f), PART_LABEL_HEAD_BYTES + 1,
                                  PART_LABEL_BYTES_MAX);
    }
    out->txn = fields_bytes(&f, f.left, 0, PART_TXN_BYTES_MAX);
    return !f.bad && out->id.group < KV_GROUPS_MAX && list < RPC_TXN_LISTS_COUNT;
}

bool part_decode(struct kv_bytes bytes, struct part *out)
{
    return part_read(bytes, out) &&
           (out->txn.len == 0 ||
            (out->txn.len > TXN_HEAD_BYTES && txn_is_valid(out->txn)));
}

struct part part_of(struct kv_bytes bytes)
{
    struct part p;

    KV_ASSERT(part_read(bytes, &p));
    return p;
}

struct kv_bytes part_hash_bytes(struct kv_bytes bytes)
{
    return kv_bytes(bytes.data + PART_ID_BYTES, 8);
}

uint64_t part_hash_as_wide(struct kv_bytes whole)
{
    return kv_hash64_seed(whole.data, whole.len, COMMAND_TXN_WIDE);
}

uint64_t part_hash_as_decide(struct kv_bytes whole)
{
    uint8_t field[8];

    kv_put_u64le(field, kv_hash64(whole.data, whole.len));
    return kv_hash64_seed(field, sizeof field, COMMAND_TXN_DECIDE);
}

uint8_t *part_member_put(uint8_t *p, const struct part_member *m)
{
    return fields_put_u8(fields_put_u64(fields_put_u16(p, m->group), m->rev), m->lists);
}

bool part_member_next(struct kv_bytes *io, struct part_member *out)
{
    struct fields f = fields_of(*io);

    out->group = fields_u16(&f);
    out->rev = fields_u64(&f);
    out->lists = fields_u8(&f);
    *io = kv_bytes(f.at, f.left);
    return !f.bad;
}

/* ---- votes ---- */

struct kv_bytes vote_encode(const struct vote *v, uint8_t out[PART_VOTE_BYTES])
{
    uint8_t *at = sums_put(fields_put_u8(out, v->word), v->sums);

    if (v->sums[0].failed_incr != 0 || v->sums[1].failed_incr != 0) {
        at = fields_put_u8(at, v->sums[0].failed_incr);
        at = fields_put_u8(at, v->sums[1].failed_incr);
    }
    return kv_bytes(out, (size_t)(at - out));
}

bool vote_decode(struct kv_bytes bytes, struct vote *out)
{
    struct fields f = fields_of(bytes);
    uint8_t word = fields_u8(&f);

    out->word = (enum vote_word)word;
    sums_read(&f, out->sums);
    if (f.left > 0) {
        out->sums[0].failed_incr = fields_u8(&f);
        out->sums[1].failed_incr = fields_u8(&f);
    }
    return !f.bad && f.left == 0 && word < VOTE_WORDS_COUNT;
}
