/* server/apply/apply_receipt.c - results kept, found again, and forgotten in time. */
#include "server/apply/apply_receipt.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/apply/apply_parts.h"
#include "server/apply/txn_record.h"

enum {
    RECEIPT_VERSION = 1,
    RECEIPT_KEY_HEAD_BYTES = 3, /* Slot and kind. */
    RECEIPT_HEAD_BYTES = 1 + 8 + 8 + 2,
    RECEIPT_RESULT_BYTES = 8 + 8 + 1 + 1 + 8 + 8,
    RECEIPT_SESSION = 's',
    RECEIPT_IDEM = 'i',

    RECEIPT_CODE_DONE = 0,
    RECEIPT_CODE_NOT_A_NUMBER = 1,
    RECEIPT_CODE_OVERFLOW = 2,
    RECEIPT_CODE_TOO_LARGE = 3,
    RECEIPT_CODE_FENCED = 4,
    RECEIPT_CODE_PENDING = 5, /* From LEVEL_WAN on. */

    RECEIPT_DELETED = 1,
    RECEIPT_SWAPPED = 2,
    RECEIPT_HAS_VALUE = 4,
    RECEIPT_SUCCEEDED = 8,
    RECEIPT_FLAGS = 15,

    RECEIPT_SWEEP_BYTES = 256 * 1024,
};

_Static_assert((int)RECEIPT_HEAD_BYTES +
                       (int)RECEIPT_RESULTS_MAX * (int)RECEIPT_RESULT_BYTES <=
                   (int)RECEIPT_VALUE_BYTES_MAX,
               "all results of a session must fit in one row");

/* ---- rows ---- */

static uint32_t count_of(struct kv_bytes value)
{
    return value.len == 0 ? 0 : kv_get_u16le(value.data + 17);
}

static const uint8_t *result_at(struct kv_bytes value, uint32_t i)
{
    return value.data + RECEIPT_HEAD_BYTES + (size_t)i * RECEIPT_RESULT_BYTES;
}

static bool value_fits(struct kv_bytes value)
{
    return value.len >= RECEIPT_HEAD_BYTES && value.data[0] == RECEIPT_VERSION &&
           value.len ==
               RECEIPT_HEAD_BYTES + (size_t)count_of(value) * RECEIPT_RESULT_BYTES;
}

bool apply_receipt_until(struct kv_bytes value, uint64_t *out_until_ms)
{
    if (!value_fits(value) && (value.len < RECEIPT_HEAD_BYTES ||
                               (value.data[0] != RECEIPT_VERSION_RUN &&
                                value.data[0] != RECEIPT_VERSION_RECORDS))) {
        return false;
    }
    *out_until_ms = kv_get_u64le(value.data + 1);
    return true;
}

/* Returns the slot in the key of the command's receipt. */
static uint16_t receipt_slot(const struct apply *a, const struct command *c)
{
    if (c->session.ack_all || (c->kind == COMMAND_KV_DELRANGE && a->move.has_begun)) {
        return MOVE_SLOT_GROUP;
    }
    return c->slot;
}

static int key_of(struct apply *a, const struct command *c, struct kv_bytes *out)
{
    bool is_session = c->session.session != 0;
    size_t len = RECEIPT_KEY_HEAD_BYTES + (is_session ? 8 : c->idem.key.len);
    uint8_t *key = arena_alloc(&a->scratch, len);
    uint16_t slot = receipt_slot(a, c);

    if (key == NULL) {
        return KV_ENOMEM;
    }
    key[0] = (uint8_t)(slot >> 8);
    key[1] = (uint8_t)slot;
    key[2] = !is_session                      ? RECEIPT_IDEM
             : c->kind == COMMAND_KV_DELRANGE ? RECEIPT_DELRANGES
                                              : RECEIPT_SESSION;
    if (is_session) {
        kv_put_u64be(key + RECEIPT_KEY_HEAD_BYTES, c->session.session);
    } else {
        memcpy(key + RECEIPT_KEY_HEAD_BYTES, c->idem.key.data, c->idem.key.len);
    }
    *out = kv_bytes(key, len);
    return 0;
}

static bool is_of_delranges(struct kv_bytes key, uint16_t slot)
{
    return key.len > RECEIPT_KEY_HEAD_BYTES && key.data[0] == slot >> 8 &&
           key.data[1] == (uint8_t)slot &&
           (key.data[2] == RECEIPT_DELRANGES || key.data[2] == RECEIPT_IDEM);
}

bool apply_receipt_is_fallback(const struct apply *a, struct kv_bytes key)
{
    return a->move.has_begun && is_of_delranges(key, a->move.delrange_slot);
}

/* As state_get(). A range delete may also have its receipt from before the first
 * move. */
static int row_find(struct apply *a, struct kv_bytes key, struct row *out)
{
    uint8_t fallback[MOVE_KEY_BYTES_MAX];
    int rc = state_get(a->st, ROW_RECEIPT, key, &a->scratch, out);

    if (rc != KV_ENOTFOUND || !is_of_delranges(key, MOVE_SLOT_GROUP)) {
        return rc;
    }
    memcpy(fallback, key.data, key.len);
    fallback[0] = (uint8_t)(a->move.delrange_slot >> 8);
    fallback[1] = (uint8_t)a->move.delrange_slot;
    rc = state_get(a->st, ROW_RECEIPT, kv_bytes(fallback, key.len), &a->scratch, out);
    out->key = key;
    return rc;
}

/* ---- what is known ---- */

/* Finds the value that a cas or getset has read: the stored one, or else the key's
 * current value, if that is still the one that a cas saw. */
static int repeat_value(struct apply *a, const struct command *c, struct arena *keep,
                        struct apply_result *io)
{
    struct row row;
    int rc = txn_record_value_get(a, c, io->rev, &row.value);

    if (rc == KV_ENOTFOUND && c->kind != COMMAND_KV_GETSET) {
        rc = state_get(a->st, ROW_KV, c->key, &a->scratch, &row);
        if (rc == 0 && row.rev != io->rev) {
            rc = KV_ENOTFOUND;
        }
    }
    if (rc == KV_ENOTFOUND) {
        io->lacks_values = true;
        return 0;
    }
    if (rc != 0) {
        return rc;
    }
    io->has_value = true;
    if (arena_copy(keep, row.value, &io->value) == 0) {
        return 0;
    }
    if (c->kind == COMMAND_KV_GETSET) {
        io->results_lost = true;
    } else {
        io->code = KV_ENOMEM;
    }
    return 0;
}

/* Says where the range goes on. A client that has lost the lock since must not learn
 * which keys others have written: it is told to begin again, and is refused there. */
static int repeat_range(struct apply *a, const struct command *c, struct arena *keep,
                        struct apply_result *io)
{
    enum fence_verdict verdict = FENCE_PASSES;
    int rc = c->fence.lock.len > 0 ? apply_fence_verdict(a, &c->fence, &verdict) : 0;

    return rc != 0 ? rc : apply_delrange_next(a, c, verdict != FENCE_STALE, keep, io);
}

static int repeat(struct apply *a, const struct command *c, const uint8_t *result,
                  struct arena *keep, struct apply_result *io)
{
    uint8_t code = result[16];
    uint8_t flags = result[17];

    if (code > RECEIPT_CODE_FENCED || (flags & ~RECEIPT_FLAGS) != 0) {
        return KV_EFORMAT;
    }
    io->is_repeated = true;
    io->code = code == RECEIPT_CODE_NOT_A_NUMBER ? KV_EBADREQUEST
               : code == RECEIPT_CODE_OVERFLOW   ? KV_EOVERFLOW
               : code == RECEIPT_CODE_TOO_LARGE  ? KV_ETOOLARGE
               : code == RECEIPT_CODE_FENCED     ? KV_EFENCED
                                                 : 0;
    io->deleted = (flags & RECEIPT_DELETED) != 0;
    io->swapped = (flags & RECEIPT_SWAPPED) != 0;
    io->succeeded = (flags & RECEIPT_SUCCEEDED) != 0;
    io->rev = kv_get_u64le(result + 18);
    io->number = (int64_t)kv_get_u64le(result + 26);
    if (c->kind == COMMAND_KV_DELRANGE) {
        return io->code == 0 ? repeat_range(a, c, keep, io) : 0;
    }
    if (c->keeps_results && io->code == 0 && keep != NULL) {
        return apply_txn_repeat(a, c, keep, io);
    }
    if ((flags & RECEIPT_HAS_VALUE) != 0 && keep != NULL) {
        return repeat_value(a, c, keep, io);
    }
    return 0;
}

static uint64_t seq_of(const struct command *c)
{
    return c->session.session != 0 ? c->session.seq : 0;
}

/* Looks for the command's own result. */
static int find_result(struct apply *a, const struct command *c,
                       struct apply_receipt *rec, struct arena *keep,
                       struct apply_result *io)
{
    for (uint32_t i = 0; i < count_of(rec->old); i++) {
        const uint8_t *result = result_at(rec->old, i);

        if (kv_get_u64le(result) != seq_of(c)) {
            continue;
        }
        rec->is_answered = true;
        if (result[16] == RECEIPT_CODE_PENDING) {
            /* A DECIDE must not wait, since its attempt holds locks. */
            io->vote.word = c->kind == COMMAND_TXN_DECIDE ? VOTE_VOID : VOTE_DONE;
            io->code = c->kind == COMMAND_TXN_DECIDE ? 0 : KV_ENOTFOUND;
            return 0;
        }
        if (kv_get_u64le(result + 8) != rec->hash &&
            (c->other_hash == 0 || kv_get_u64le(result + 8) != c->other_hash)) {
            io->code = KV_EEXIST;
            return 0;
        }
        return repeat(a, c, result, keep, io);
    }
    return 0;
}

/* Sets *io if a slot of the transaction has a result for its idempotency key. */
static int other_use_find(struct apply *a, const struct command *c,
                          struct apply_result *io, bool *out_found)
{
    struct command other = *c;
    struct txn_reader r;
    struct kv_bytes key;
    struct row row;

    *out_found = false;
    txn_reader_init(&r, c->txn);
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < r.counts[list]; i++) {
            int rc;

            (void)txn_next_item(&r, list, &other.slot);
            rc = key_of(a, &other, &key);
            rc = rc != 0 ? rc : state_get(a->st, ROW_RECEIPT, key, &a->scratch, &row);
            if (rc == KV_ENOTFOUND) {
                continue;
            }
            if (rc != 0 || !value_fits(row.value)) {
                return rc != 0 ? rc : KV_EFORMAT;
            }
            if (count_of(row.value) == 0 ||
                kv_get_u64le(row.value.data + 1) < a->time_ms) {
                continue;
            }
            *out_found = true;
            if (result_at(row.value, 0)[16] != RECEIPT_CODE_PENDING) {
                io->code = KV_EEXIST;
            } else if (c->part.len > 0) {
                io->vote.word =
                    VOTE_VOID; /* An attempt that holds locks must not wait. */
            } else {
                io->code = KV_ENOTFOUND;
            }
            return 0;
        }
    }
    return 0;
}

/* Results that stay when the floor is `floor`. */
static uint32_t count_kept(struct kv_bytes old, uint64_t floor)
{
    uint32_t kept = 0;

    for (uint32_t i = 0; i < count_of(old); i++) {
        kept += kv_get_u64le(result_at(old, i)) >= floor;
    }
    return kept;
}

/* Why the command must not be carried out; 0 when it may. It has no result. */
static int refusal(const struct apply *a, const struct command *c, uint64_t time_ms,
                   struct apply_receipt *rec)
{
    bool is_session = c->session.session != 0;
    uint64_t stamp = is_session ? c->session.stamp_ms : c->idem.stamp_ms;
    uint64_t keep_ms = is_session ? a->retention_ms : c->idem.ttl_ms;
    uint64_t old_floor = rec->old.len > 0 ? kv_get_u64le(rec->old.data + 9) : 0;
    uint64_t stamp_time_ms = move_rule_stamp_time(time_ms, a->move.stamp_floor_ms);

    if (stamp > stamp_time_ms && stamp - stamp_time_ms > KV_STAMP_AHEAD_MS_MAX) {
        return KV_EAGAIN;
    }
    if (stamp + keep_ms < stamp_time_ms) {
        return KV_ESESSION; /* Its result may be forgotten. */
    }
    if (is_session && c->session.seq < old_floor) {
        return KV_ESESSION; /* It has ended at the client: a copy that comes late. */
    }
    rec->until_ms = KV_MAX(time_ms, stamp) + keep_ms;
    rec->floor = is_session ? KV_MAX(old_floor, c->session.ack) : 0;
    return count_kept(rec->old, rec->floor) >= a->results_max ? KV_EBUSY : 0;
}

int apply_receipt_begin(struct apply *a, const struct command *c, uint64_t time_ms,
                        struct arena *keep, struct apply_receipt *out,
                        struct apply_result *io)
{
    struct row row;
    int rc;

    *out = (struct apply_receipt){.is_used =
                                      c->session.session != 0 || c->idem.key.len > 0};
    if (!out->is_used) {
        return 0;
    }
    io->time_ms = move_rule_stamp_time(time_ms, a->move.stamp_floor_ms);
    out->hash =
        kv_hash64_seed(c->body.data, c->body.len, (uint64_t)c->kind) +
        (c->has_if_rev ? 1 + c->if_rev : 0) + (c->lease_lock.len > 0 ? ~c->token : 0) +
        (command_is(c->kind, COMMAND_TTL) ? c->ttl_ms << 32 | c->ttl_ms >> 32 : 0);
    rc = key_of(a, c, &out->key);
    if (rc == 0) {
        rc = row_find(a, out->key, &row);
    }
    if (rc == 0) {
        if (!value_fits(row.value)) {
            return KV_EFORMAT;
        }
        /* An idempotency key whose time is over counts as forgotten, even if the
         * sweeper has not come yet. A copy of its request is refused for its stamp. */
        if (c->session.session != 0 || kv_get_u64le(row.value.data + 1) >= time_ms) {
            /* A view into the delta would not outlive the write. */
            rc = arena_copy(&a->scratch, row.value, &out->old);
        }
    } else if (rc == KV_ENOTFOUND) {
        rc = 0;
    }
    if (rc == 0) {
        rc = find_result(a, c, out, keep, io);
    }
    if (rc == 0 && !out->is_answered) {
        io->code = refusal(a, c, time_ms, out);
        out->is_answered = io->code != 0;
    }
    if (rc == 0 && !out->is_answered && c->idem.is_wide && c->txn.len > 0) {
        rc = other_use_find(a, c, io, &out->is_answered);
    }
    return rc;
}

int apply_receipt_preview(struct apply *a, const struct command *c)
{
    struct apply_result ignored;
    struct kv_bytes key;
    struct row row;
    bool is_found;
    int rc;

    if (c->session.session == 0 && c->idem.key.len == 0) {
        return 0;
    }
    rc = key_of(a, c, &key);
    if (rc == 0) {
        rc = row_find(a, key, &row);
    }
    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    if (c->idem.key.len == 0 || c->txn.len == 0) {
        return 0;
    }
    return other_use_find(a, c, &ignored, &is_found);
}

/* ---- keeping ---- */

static void write_result(const struct command *c, const struct apply_receipt *rec,
                         const struct apply_result *r, uint8_t *p)
{
    /* What only the asked node has, the room for a value, is not part of it. */
    uint8_t code = r->code == KV_EBADREQUEST ? RECEIPT_CODE_NOT_A_NUMBER
                   : r->code == KV_EOVERFLOW ? RECEIPT_CODE_OVERFLOW
                   : r->code == KV_ETOOLARGE ? RECEIPT_CODE_TOO_LARGE
                   : r->code == KV_EFENCED   ? RECEIPT_CODE_FENCED
                                             : RECEIPT_CODE_DONE;

    kv_put_u64le(p, seq_of(c));
    kv_put_u64le(p + 8, rec->hash);
    p[16] = rec->is_pending ? RECEIPT_CODE_PENDING : code;
    p[17] = (uint8_t)((r->deleted ? RECEIPT_DELETED : 0) |
                      (r->swapped ? RECEIPT_SWAPPED : 0) |
                      (r->has_value ? RECEIPT_HAS_VALUE : 0) |
                      (r->succeeded ? RECEIPT_SUCCEEDED : 0));
    kv_put_u64le(p + 18, r->rev);
    kv_put_u64le(p + 26, (uint64_t)r->number);
}

int apply_receipt_end(struct apply *a, const struct command *c,
                      const struct apply_receipt *rec,
                      const struct apply_result *result)
{
    uint8_t value[RECEIPT_VALUE_BYTES_MAX];
    struct row row = {.kind = ROW_RECEIPT, .slot = c->slot, .rev = result->entry_rev};
    uint64_t until_ms = rec->until_ms;
    uint32_t count = 0;

    if (c->session.session == 0 && result->code == KV_EFENCED) {
        return 0; /* The lock's next holder may use the key; a copy is refused again. */
    }
    if (!rec->is_used) {
        return 0;
    }
    KV_ASSERT(!rec->is_answered);
    for (uint32_t i = 0; i < count_of(rec->old); i++) {
        const uint8_t *old = result_at(rec->old, i);

        if (kv_get_u64le(old) >= rec->floor) {
            memcpy(value + RECEIPT_HEAD_BYTES + (size_t)count * RECEIPT_RESULT_BYTES,
                   old, RECEIPT_RESULT_BYTES);
            count++;
        }
    }
    KV_ASSERT(count < RECEIPT_RESULTS_MAX);
    write_result(c, rec, result,
                 value + RECEIPT_HEAD_BYTES + (size_t)count * RECEIPT_RESULT_BYTES);
    count++;
    if (rec->old.len > 0) {
        until_ms = KV_MAX(until_ms, kv_get_u64le(rec->old.data + 1));
    }
    value[0] = RECEIPT_VERSION;
    kv_put_u64le(value + 1, until_ms);
    kv_put_u64le(value + 9, rec->floor);
    kv_put_u16le(value + 17, (uint16_t)count);
    row.key = rec->key;
    row.value =
        kv_bytes(value, RECEIPT_HEAD_BYTES + (size_t)count * RECEIPT_RESULT_BYTES);
    apply_receipt_note(a, &row);
    return state_put(a->st, &row);
}

void apply_receipt_note(struct apply *a, const struct row *row)
{
    a->receipts_written++;
    apply_receipt_note_stored(a, row);
}

void apply_receipt_note_stored(struct apply *a, const struct row *row)
{
    uint8_t kind = row->key.len < RECEIPT_KEY_HEAD_BYTES ? 0 : row->key.data[2];
    uint64_t until_ms;

    a->has_receipts = true;
    if ((kind == RECEIPT_IDEM || kind == RECEIPT_ONCE) &&
        apply_receipt_until(row->value, &until_ms)) {
        a->idem_until_ms = KV_MAX(a->idem_until_ms, until_ms);
    }
}

int apply_receipt_floor_get(struct apply *a, struct kv_bytes key, struct arena *arena,
                            uint64_t *out_floor)
{
    struct row row;
    int rc = state_get(a->st, ROW_RECEIPT, key, arena, &row);

    if (rc == 0 && !value_fits(row.value)) {
        return KV_EFORMAT;
    }
    *out_floor = rc == 0 ? kv_get_u64le(row.value.data + 9) : 0;
    return rc == KV_ENOTFOUND ? 0 : rc;
}

int apply_receipt_floor_put(struct apply *a, struct kv_bytes key, uint64_t floor,
                            uint64_t until_ms)
{
    uint8_t value[RECEIPT_HEAD_BYTES] = {RECEIPT_VERSION};
    struct row row = {.kind = ROW_RECEIPT,
                      .slot = (uint16_t)(key.data[0] << 8 | key.data[1]),
                      .rev = a->entry_rev,
                      .key = key,
                      .value = kv_bytes(value, sizeof value)};

    kv_put_u64le(value + 1, until_ms);
    kv_put_u64le(value + 9, floor);
    apply_receipt_note(a, &row);
    return state_put(a->st, &row);
}

/* ---- pending results ---- */

int apply_receipt_reserve(struct apply *a, const struct command *c,
                          struct apply_result *io, struct kv_bytes *out_key)
{
    struct apply_result result = {.rev = a->entry_rev, .entry_rev = a->entry_rev};
    struct command decide = *c;
    struct apply_receipt rec;
    int rc;

    decide.kind = COMMAND_TXN_DECIDE; /* The receipt is the one that a DECIDE leaves. */
    decide.body = part_hash_bytes(c->part);
    rc = apply_receipt_begin(a, &decide, a->time_ms, NULL, &rec, &result);
    if (rc != 0 || rec.is_answered) {
        io->code = KV_EEXIST;
        return rc;
    }
    rec.is_pending = true;
    *out_key = rec.key;
    return apply_receipt_end(a, &decide, &rec, &result);
}

int apply_receipt_guard(struct apply *a, const struct command *c,
                        struct apply_result *io, struct kv_bytes *out_key)
{
    struct apply_result result = {.rev = a->entry_rev, .entry_rev = a->entry_rev};
    struct apply_receipt rec = {
        .is_used = true, .is_pending = true, .until_ms = a->time_ms + c->idem.ttl_ms};
    int rc = c->idem.key.len == 0 ? 0 : other_use_find(a, c, io, &rec.is_answered);

    if (rc != 0 || rec.is_answered || c->idem.key.len == 0 ||
        c->kind != COMMAND_TXN_PREPARE) {
        return rc;
    }
    rc = key_of(a, c, &rec.key);
    *out_key = rec.key;
    return rc != 0 ? rc : apply_receipt_end(a, c, &rec, &result);
}

/* Returns the index of a part's pending result, or count_of(value). */
static uint32_t pending_find(struct kv_bytes value, uint64_t prepared_rev)
{
    uint32_t i = 0;

    while (i < count_of(value) &&
           (result_at(value, i)[16] != RECEIPT_CODE_PENDING ||
            kv_get_u64le(result_at(value, i) + 18) != prepared_rev)) {
        i++;
    }
    return i;
}

int apply_receipt_resolve(struct apply *a, struct kv_bytes key, uint64_t prepared_rev,
                          enum rpc_txn_list list)
{
    uint8_t value[RECEIPT_VALUE_BYTES_MAX], *result;
    struct row row;
    uint32_t at, count;
    int rc = state_get(a->st, ROW_RECEIPT, key, &a->scratch, &row);

    if (rc != 0) {
        return rc == KV_ENOTFOUND ? 0 : rc;
    }
    if (!value_fits(row.value) || row.value.len > sizeof value) {
        return KV_EFORMAT;
    }
    count = count_of(row.value);
    at = pending_find(row.value, prepared_rev);
    if (at == count) {
        return 0;
    }
    memcpy(value, row.value.data, row.value.len);
    result = value + RECEIPT_HEAD_BYTES + (size_t)at * RECEIPT_RESULT_BYTES;
    if (list == RPC_TXN_COMPARES) {
        memmove(result, result + RECEIPT_RESULT_BYTES,
                (size_t)(--count - at) * RECEIPT_RESULT_BYTES);
        kv_put_u16le(value + 17, (uint16_t)count);
    } else {
        result[16] = RECEIPT_CODE_DONE;
        result[17] = list == RPC_TXN_THEN ? RECEIPT_SUCCEEDED : 0;
        kv_put_u64le(result + 18, a->entry_rev);
    }
    row = (struct row){
        .kind = ROW_RECEIPT, .slot = row.slot, .rev = a->entry_rev, .key = key};
    row.value =
        kv_bytes(value, RECEIPT_HEAD_BYTES + (size_t)count * RECEIPT_RESULT_BYTES);
    return state_put(a->st, &row);
}

/* ---- importing ---- */

static bool has_seq(struct kv_bytes value, uint64_t seq)
{
    for (uint32_t i = 0; i < count_of(value); i++) {
        if (kv_get_u64le(result_at(value, i)) == seq) {
            return true;
        }
    }
    return false;
}

/* Writes the union of two group-wide rows to `out`, without the expiry, and returns its
 * length. If the results do not all fit, the floor rises. */
static size_t results_merge(const struct apply *a, struct kv_bytes own,
                            const struct row *imported, uint8_t *out)
{
    struct kv_bytes other = imported->value;
    bool are_delranges = is_of_delranges(imported->key, MOVE_SLOT_GROUP);
    uint64_t floor = KV_MAX(own.len > 0 ? kv_get_u64le(own.data + 9) : 0,
                            kv_get_u64le(other.data + 9));
    uint32_t count;

    do {
        uint64_t lowest = UINT64_MAX;

        count = 0;
        for (uint32_t i = 0; i < count_of(own) + count_of(other); i++) {
            bool is_own = i < count_of(own);
            const uint8_t *result =
                is_own ? result_at(own, i) : result_at(other, i - count_of(own));
            uint64_t seq = kv_get_u64le(result);

            if (seq < floor || (!is_own && has_seq(own, seq))) {
                continue;
            }
            lowest = KV_MIN(lowest, seq);
            if (count++ < a->results_max) {
                uint8_t *p = out + RECEIPT_HEAD_BYTES +
                             (size_t)(count - 1) * RECEIPT_RESULT_BYTES;

                memcpy(p, result, RECEIPT_RESULT_BYTES);
                if (are_delranges && !is_own) {
                    kv_put_u64le(p + 26, 0); /* It has deleted no keys here. */
                }
            }
        }
        floor = count > a->results_max ? lowest + 1 : floor;
    } while (count > a->results_max && floor != 0);
    count = KV_MIN(count, a->results_max);
    out[0] = RECEIPT_VERSION;
    kv_put_u64le(out + 9, floor);
    kv_put_u16le(out + 17, (uint16_t)count);
    return RECEIPT_HEAD_BYTES + (size_t)count * RECEIPT_RESULT_BYTES;
}

/* Merges a group-wide receipt with this group's own, if there is one. */
static int group_wide_merge(struct apply *a, struct row *io_row, uint64_t *io_until_ms)
{
    uint64_t own_until_ms = 0;
    struct row own = {0};
    uint8_t *merged;
    int rc = row_find(a, io_row->key, &own);

    if (rc != 0 && rc != KV_ENOTFOUND) {
        return rc;
    }
    if (rc != 0 || !apply_receipt_until(own.value, &own_until_ms) ||
        own.value.data[0] != io_row->value.data[0] ||
        (io_row->key.data[2] == RECEIPT_IDEM && own_until_ms < a->time_ms)) {
        own.value.len = 0;
    }
    *io_until_ms = KV_MAX(*io_until_ms, own_until_ms);
    if (!value_fits(io_row->value)) { /* A Redis session: the later batch wins. */
        if (own.value.len > 0 &&
            kv_get_u64le(own.value.data + 9) >= kv_get_u64le(io_row->value.data + 9)) {
            io_row->value = own.value;
        }
        return 0;
    }
    merged = arena_alloc(&a->scratch,
                         RECEIPT_HEAD_BYTES +
                             (size_t)RECEIPT_RESULT_BYTES *
                                 (count_of(own.value) + count_of(io_row->value)));
    if (merged == NULL) {
        return KV_ENOMEM;
    }
    io_row->value = kv_bytes(merged, results_merge(a, own.value, io_row, merged));
    return 0;
}

int apply_receipt_import(struct apply *a, const struct row *row, uint64_t source_ms)
{
    uint64_t until_ms = move_rule_receipt_until(kv_get_u64le(row->value.data + 1),
                                                source_ms, a->time_ms);
    struct row stored = *row;
    uint8_t *value;
    int rc = move_row_slot(ROW_RECEIPT, row->key) == MOVE_SLOT_GROUP
                 ? group_wide_merge(a, &stored, &until_ms)
                 : 0;

    value = rc == 0 ? arena_alloc(&a->scratch, stored.value.len) : NULL;
    if (value == NULL) {
        return rc != 0 ? rc : KV_ENOMEM;
    }
    memcpy(value, stored.value.data, stored.value.len);
    kv_put_u64le(value + 1, until_ms);
    stored.value.data = value;
    apply_receipt_note(a, &stored);
    return state_put(a->st, &stored);
}

/* ---- forgetting ---- */

int apply_receipt_sweep(struct apply *a, const struct command *c, uint64_t time_ms)
{
    struct row *rows;
    uint32_t count;
    bool more;
    int rc = state_range(a->st, ROW_RECEIPT, c->key, kv_bytes(NULL, 0), c->rows_max,
                         RECEIPT_SWEEP_BYTES, &a->scratch, &rows, &count, &more);

    for (uint32_t i = 0; rc == 0 && i < count; i++) {
        uint64_t until_ms = 0;

        if (!apply_receipt_until(rows[i].value, &until_ms)) {
            return KV_EFORMAT;
        }
        if (until_ms < time_ms) {
            a->receipts_expired++;
            rc = apply_attempt_is_record(rows[i].key)
                     ? apply_attempt_forget(a, &rows[i])
                     : state_del_found(a->st, &rows[i]);
        }
    }
    return rc;
}
