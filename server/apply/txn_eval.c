/* server/apply/txn_eval.c - evaluates compares and operations on the state, overlaid
 * with the transaction's own writes. */
#include "server/apply/txn_eval.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "server/apply/apply_binding.h"
#include "server/apply/number.h"

enum {
    TXN_READ_BLOCK_BYTES = 4096,
    /* A wide range gives up after passing this many hidden rows. They are keys of the
     * range that another group has, or recently had. */
    TXN_HIDDEN_ROWS_MAX = 10 * KV_RANGE_ITEMS_MAX,
};

void txn_eval_init(struct txn_eval *e, struct apply *a, struct kv_bytes body,
                   struct arena *keep)
{
    memset(e, 0, offsetof(struct txn_eval, writes));
    e->a = a;
    e->body = body;
    e->time_ms = a->time_ms;
    e->rev = e->number = a->entry_rev;
    e->scratch = &a->scratch;
    e->keep = keep;
}

/* ---- the overlay ---- */

static struct row row_of(const struct txn_eval *e, const struct txn_write *w)
{
    return (struct row){.rev = e->rev, .key = w->key, .value = w->value};
}

static uint32_t written_bit(struct kv_bytes key)
{
    return (uint32_t)(kv_hash64(key.data, key.len) % (64 * TXN_WRITTEN_WORDS));
}

/* Returns the latest write to `key`, or NULL. */
static const struct txn_write *write_find(const struct txn_eval *e, struct kv_bytes key)
{
    uint32_t bit = written_bit(key);

    if ((e->written[bit / 64] >> (bit % 64) & 1) == 0) {
        return NULL;
    }
    for (uint32_t i = e->writes_count; i-- > 0;) {
        if (kv_bytes_equal(e->writes[i].key, key)) {
            return &e->writes[i];
        }
    }
    return NULL;
}

static void write_append(struct txn_eval *e, struct txn_write w)
{
    uint32_t bit = written_bit(w.key);

    e->written[bit / 64] |= (uint64_t)1 << (bit % 64);
    e->writes[e->writes_count++] = w;
}

static int row_find(struct txn_eval *e, struct kv_bytes key, struct arena *arena,
                    struct row *out, bool *out_found)
{
    const struct txn_write *w = write_find(e, key);
    int rc;

    if (w != NULL) {
        *out = row_of(e, w);
        *out_found = !w->deletes;
        return 0;
    }
    rc = state_get(e->a->st, ROW_KV, key, arena, out);
    *out_found = rc == 0;
    return rc == KV_ENOTFOUND ? 0 : rc;
}

/* Returns the latest write to the lowest written key in [begin, end), or NULL. */
static const struct txn_write *write_next(const struct txn_eval *e,
                                          struct kv_bytes begin, struct kv_bytes end)
{
    const struct txn_write *next = NULL;

    for (uint32_t i = e->writes_count; i-- > 0;) {
        const struct txn_write *w = &e->writes[i];

        if (kv_bytes_compare(w->key, begin) >= 0 &&
            kv_bytes_compare(w->key, next == NULL ? end : next->key) < 0) {
            next = w;
        }
    }
    return next;
}

static int write_add(struct txn_eval *e, struct txn_write w, bool *out_existed)
{
    struct row row;
    int rc = row_find(e, w.key, e->scratch, &row, out_existed);

    if (*out_existed) {
        e->replaced_bytes += row.value.len;
    }
    if (e->replaced_bytes > APPLY_TXN_REPLACED_BYTES_MAX) {
        e->sum.code = KV_ETOOLARGE;
    } else if (rc == 0) {
        write_append(e, w);
    }
    return rc;
}

static int lease_admit(struct txn_eval *e, struct txn_write *w)
{
    struct binding_put put = {
        .key = w->key, .lock = w->lease.lock, .token = w->lease.token};
    bool is_counted = false;
    struct arena reads;
    int rc;

    for (const struct txn_write *v = e->writes; v < e->writes + e->writes_count; v++) {
        if (v->adds_to_lease && v->lease.token == put.token &&
            kv_bytes_equal(v->lease.lock, put.lock)) {
            is_counted = is_counted || kv_bytes_equal(v->key, w->key);
            put.others++;
        }
    }
    if (is_counted) {
        return 0;
    }
    arena_init(&reads, TXN_READ_BLOCK_BYTES, 0);
    rc = apply_binding_admit(e->a, &put, &reads);
    e->a->looked_bytes += reads.used_bytes;
    arena_close(&reads);
    e->sum.code = put.code;
    w->adds_to_lease = put.is_new;
    return rc;
}

static int row_set(struct txn_eval *e, struct kv_bytes key, struct kv_bytes value,
                   const struct rpc_txn_op *op)
{
    bool is_plain_incr = op->verb == RPC_TXN_INCR && op->ttl_ms == 0 && !op->drops_ttl;
    struct txn_write w = {.key = key,
                          .value = value,
                          .ttl_ms = op->ttl_ms,
                          .keep_ttl = op->keep_ttl || (is_plain_incr && e->preserves),
                          .lease = op->lease};
    bool existed;
    int rc = 0;

    if (op->lease.token != 0 && !e->is_decided) {
        rc = lease_admit(e, &w);
    }
    if (rc != 0 || e->sum.code != 0) {
        return rc;
    }
    return write_add(e, w, &existed);
}

/* ---- compares ---- */

static bool test_holds(enum rpc_txn_test test, int order)
{
    switch (test) {
    case RPC_TXN_EQ:
        return order == 0;
    case RPC_TXN_NE:
        return order != 0;
    case RPC_TXN_LT:
        return order < 0;
    case RPC_TXN_GT:
        return order > 0;
    case RPC_TXN_LE:
        return order <= 0;
    case RPC_TXN_GE:
        return order >= 0;
    case RPC_TXN_TESTS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

/* Tests whether the lock is held with the token in c->rev. */
static int lock_holds(struct txn_eval *e, const struct rpc_txn_compare *c,
                      struct arena *reads, bool *out)
{
    struct lock lock;
    int rc = apply_lock_read(e->a->st, c->key, reads, &lock);

    if (rc == 0) {
        *out = test_holds(c->test, lock_holder(&lock, c->rev) == NULL);
    }
    return rc;
}

/* Compares the key's remaining TTL in ms, which is at least 1, or 0 without a TTL. */
static int lease_holds(struct txn_eval *e, const struct rpc_txn_compare *c,
                       struct arena *reads, bool *out)
{
    struct ttl ttl;
    uint64_t left = 0;
    int rc = apply_ttl_read(e->a, c->key, reads, &ttl);

    if (rc == 0 && ttl.binding.token != 0) {
        left = ttl.lease_ms;
    } else if (rc == 0 && ttl.until_ms != 0) {
        left = ttl.until_ms > e->time_ms ? ttl.until_ms - e->time_ms : 1;
    }
    *out = test_holds(c->test, (left > c->rev) - (left < c->rev));
    return rc;
}

/* A missing key (`row` is NULL) counts as 0, as it does for incr. A value that is not a
 * number fails every test, so that it never passes a guard. */
static bool number_holds(const struct rpc_txn_compare *c, const struct row *row)
{
    int64_t operand = (int64_t)c->rev;
    int64_t number = 0;

    return (row == NULL || number_parse(row->value, &number)) &&
           test_holds(c->test, (number > operand) - (number < operand));
}

/* A missing key has revision 0, and its value is unequal to every value. */
static int compare_holds(struct txn_eval *e, const struct rpc_txn_compare *c,
                         struct arena *reads, bool *out)
{
    struct row row;
    uint64_t rev;
    bool found;
    int rc;

    if (c->what == RPC_TXN_LOCK) {
        return lock_holds(e, c, reads, out);
    }
    if (c->what == RPC_TXN_LEASE) {
        return lease_holds(e, c, reads, out);
    }
    rc = row_find(e, c->key, reads, &row, &found);
    if (rc != 0) {
        return rc;
    }
    switch (c->what) {
    case RPC_TXN_VALUE:
        if (found) {
            *out = test_holds(c->test, kv_bytes_compare(row.value, c->value));
        } else {
            *out = c->test == RPC_TXN_NE;
        }
        return 0;
    case RPC_TXN_NUMBER:
        *out = number_holds(c, found ? &row : NULL);
        return 0;
    case RPC_TXN_REV:
        rev = found ? row.rev : 0;
        *out = test_holds(c->test, (rev > c->rev) - (rev < c->rev));
        return 0;
    case RPC_TXN_EXISTS:
        *out = test_holds(c->test, found != c->exists);
        return 0;
    case RPC_TXN_LOCK:
    case RPC_TXN_LEASE:
    case RPC_TXN_WHATS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

int txn_eval_compares(struct txn_eval *e, bool *out_hold)
{
    struct rpc_txn_compare compare;
    struct txn_reader r;
    struct arena reads; /* Reset per compare: each of 128 may read 1 MiB. */
    int rc = 0;

    arena_init(&reads, TXN_READ_BLOCK_BYTES, 0);
    txn_reader_init(&r, e->body);
    *out_hold = true;
    for (uint32_t i = 0; i < r.counts[RPC_TXN_COMPARES] && rc == 0 && *out_hold; i++) {
        txn_next_compare(&r, &compare);
        rc = compare_holds(e, &compare, &reads, out_hold);
        e->a->looked_bytes += reads.used_bytes;
        arena_reset(&reads);
    }
    arena_close(&reads);
    return rc;
}

/* ---- operations on one key ---- */

/* Adds to the totals read. Returns false if a limit is exceeded. */
static bool read_fits(struct txn_eval *e, size_t bytes, uint32_t items)
{
    txn_sum_add(&e->sum, &(struct txn_sum){.bytes = (uint32_t)bytes, .items = items});
    return e->sum.code == 0;
}

/* Copies bytes into e->keep for the reply, if results are wanted. */
static struct kv_bytes keep_bytes(struct txn_eval *e, struct kv_bytes bytes)
{
    struct kv_bytes out = {0};

    if (e->results != NULL && arena_copy(e->keep, bytes, &out) != 0) {
        e->is_lost = true;
    }
    return out;
}

static int do_get(struct txn_eval *e, const struct rpc_txn_op *op,
                  struct rpc_txn_result *out)
{
    struct row row;
    int rc = row_find(e, op->key, e->scratch, &row, &out->found);

    if (rc == 0 && out->found && read_fits(e, row.value.len, 0)) {
        out->rev = row.rev;
        out->value = keep_bytes(e, row.value);
    }
    return rc;
}

static int do_incr(struct txn_eval *e, const struct rpc_txn_op *op, uint32_t place,
                   struct rpc_txn_result *out)
{
    uint8_t *text = arena_alloc(e->scratch, NUMBER_BYTES_MAX);
    struct row row;
    int64_t number = 0;
    bool found;
    int rc;

    if (text == NULL) {
        return KV_ENOMEM;
    }
    rc = row_find(e, op->key, e->scratch, &row, &found);
    if (rc != 0) {
        return rc;
    }
    if (found && !number_parse(row.value, &number)) {
        e->sum.code = KV_EBADREQUEST;
    } else if (__builtin_add_overflow(number, op->delta, &number)) {
        e->sum.code = KV_EOVERFLOW;
    }
    if (e->sum.code != 0) {
        e->sum.failed_incr = place + 1;
        return 0;
    }
    out->number = number;
    return row_set(e, op->key, kv_bytes(text, number_print(number, text)), op);
}

static int do_add(struct txn_eval *e, const struct rpc_txn_op *op, uint32_t place,
                  struct rpc_txn_result *out)
{
    uint8_t *room = arena_alloc(e->scratch, KV_KEY_BYTES_MAX);
    struct kv_bytes key;

    if (room == NULL) {
        return KV_ENOMEM;
    }
    key = rpc_txn_numbered(op->key, e->number, place, room);
    out->value = keep_bytes(e, key);
    return row_set(e, key, op->value, op);
}

/* ---- ranges: rows of the state merged with the overlay ---- */

struct walk {
    uint32_t limit, count, capacity;
    size_t bytes;
    bool more;
    struct rpc_item *items; /* Allocated in e->keep. */
    struct arena stretch;
};

static bool walk_is_full(const struct walk *w)
{
    return w->count == w->limit || (w->count > 0 && w->bytes >= TXN_RESULT_BYTES_MAX);
}

static void walk_keep(struct txn_eval *e, struct walk *w, const struct row *row)
{
    if (w->count == w->capacity) {
        uint32_t capacity = KV_MIN(w->limit, KV_MAX(2 * w->capacity, 16u));
        struct rpc_item *items = arena_alloc(e->keep, capacity * sizeof *items);

        if (items == NULL) {
            e->is_lost = true;
            return;
        }
        if (w->count > 0) {
            memcpy(items, w->items, w->count * sizeof *items);
        }
        w->items = items;
        w->capacity = capacity;
    }
    w->items[w->count] = (struct rpc_item){
        keep_bytes(e, row->key), keep_bytes(e, row->value), row->rev, 0, false};
}

static void walk_take(struct txn_eval *e, struct walk *w, const struct row *row)
{
    w->more = walk_is_full(w);
    if (w->more) {
        return;
    }
    if (e->results != NULL && !e->is_lost) {
        walk_keep(e, w, row);
    }
    w->count++;
    w->bytes += row->key.len + row->value.len;
}

static int walk_state(struct txn_eval *e, struct walk *w, struct kv_bytes begin,
                      struct kv_bytes end)
{
    uint32_t rows_max = w->limit - w->count;
    size_t bytes_max = TXN_RESULT_BYTES_MAX - w->bytes;
    bool more = false;
    struct row *rows = NULL;
    uint32_t count = 0;
    int rc = 0;

    if (walk_is_full(w)) { /* One more row shows whether the range continues. */
        rows_max = 1;
        bytes_max = 1;
    }
    if (kv_bytes_compare(begin, end) < 0) {
        rc = state_range(e->a->st, ROW_KV, begin, end, rows_max, bytes_max, &w->stretch,
                         &rows, &count, &more);
    }
    for (uint32_t i = 0; i < count; i++) {
        walk_take(e, w, &rows[i]);
    }
    w->more = w->more || more;
    e->a->looked_bytes += w->stretch.used_bytes;
    arena_reset(&w->stretch);
    return rc;
}

/* Returns the smallest bound that sorts after `key`. */
static struct kv_bytes key_after(struct kv_bytes key, uint8_t room[KV_BOUND_BYTES_MAX])
{
    *fields_put_bytes(room, key) = 0;
    return kv_bytes(room, key.len + 1);
}

static int do_range(struct txn_eval *e, const struct rpc_txn_op *op,
                    struct rpc_txn_result *out)
{
    struct walk w = {.limit = op->limit == 0 ? KV_RANGE_ITEMS_DEFAULT : op->limit};
    uint8_t room[KV_BOUND_BYTES_MAX];
    struct kv_bytes begin = op->key;
    const struct txn_write *write;
    int rc;

    arena_init(&w.stretch, TXN_READ_BLOCK_BYTES, 0);
    do {
        write = write_next(e, begin, op->value);
        rc = walk_state(e, &w, begin, write == NULL ? op->value : write->key);
        if (write != NULL && !write->deletes && !w.more) {
            struct row row = row_of(e, write);

            walk_take(e, &w, &row);
        }
        if (write != NULL) {
            begin = key_after(write->key, room);
        }
    } while (rc == 0 && write != NULL && !w.more);
    arena_close(&w.stretch);
    if (rc == 0 && read_fits(e, w.bytes, w.count) && w.items != NULL && !e->is_lost) {
        out->items = w.items;
        out->items_count = w.count;
        out->more = w.more;
        if (w.more) {
            out->next = keep_bytes(e, key_after(w.items[w.count - 1].key, room));
        }
    }
    return rc;
}

/* Reads all of the group's keys in the range, or exceeds the limit. The transaction has
 * no writes to overlay. */
static int do_wide_range(struct txn_eval *e, const struct rpc_txn_op *op,
                         struct rpc_txn_result *out)
{
    struct walk w = {.limit = KV_RANGE_ITEMS_MAX};
    struct apply_range page = {.kind = ROW_KV, .end = op->value, .next = op->key};
    uint32_t pages_left = TXN_HIDDEN_ROWS_MAX / step_size(MOVE_SKIP_MAX) + 1;
    uint8_t room[KV_BOUND_BYTES_MAX];
    int rc = 0;

    arena_init(&w.stretch, TXN_READ_BLOCK_BYTES, 0);
    page.more = op->value.len == 0 || kv_bytes_compare(op->key, op->value) < 0;
    while (rc == 0 && page.more && !w.more && pages_left-- > 0) {
        page.begin = kv_bytes(room, (size_t)(fields_put_bytes(room, page.next) - room));
        page.rows_max = w.limit - w.count + 1;
        page.bytes_max =
            TXN_RESULT_BYTES_MAX - KV_MIN(w.bytes, TXN_RESULT_BYTES_MAX) + 1;
        arena_reset(&w.stretch);
        rc = apply_range(e->a, &page, &w.stretch);
        for (uint32_t i = 0; rc == 0 && i < page.count; i++) {
            walk_take(e, &w, &page.rows[i]);
        }
        e->a->looked_bytes += w.stretch.used_bytes;
    }
    arena_close(&w.stretch);
    if (rc == 0 && (page.more || w.more)) {
        e->sum.code = KV_ETOOLARGE;
    } else if (rc == 0 && read_fits(e, w.bytes, w.count) && w.items != NULL &&
               !e->is_lost) {
        out->items = w.items;
        out->items_count = w.count;
    }
    return rc;
}

/* ---- operation lists ---- */

static int op_run(struct txn_eval *e, const struct rpc_txn_op *op, uint32_t place,
                  struct rpc_txn_result *out)
{
    *out = (struct rpc_txn_result){.verb = op->verb,
                                   .rev = txn_verb_writes(op->verb) ? e->rev : 0};
    switch (op->verb) {
    case RPC_TXN_GET:
        return do_get(e, op, out);
    case RPC_TXN_PUT:
        return row_set(e, op->key, op->value, op);
    case RPC_TXN_DEL:
        return write_add(e, (struct txn_write){.key = op->key, .deletes = true},
                         &out->deleted);
    case RPC_TXN_INCR:
        return do_incr(e, op, place, out);
    case RPC_TXN_RANGE:
        if (op->is_wide) {
            return do_wide_range(e, op, out);
        }
        return do_range(e, op, out);
    case RPC_TXN_ADD:
        return do_add(e, op, place, out);
    case RPC_TXN_VERBS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

int txn_eval_list(struct txn_eval *e, enum rpc_txn_list list)
{
    struct rpc_txn_result dropped;
    struct rpc_txn_op op;
    struct txn_reader r;
    uint32_t count = txn_reader_at(&r, e->body, list);
    int rc = 0;

    if (e->keep != NULL) {
        e->results = arena_alloc(e->keep, (count + 1) * sizeof *e->results);
        e->is_lost = e->results == NULL;
    }
    for (uint32_t i = 0; i < count && rc == 0 && e->sum.code == 0; i++) {
        txn_next_op(&r, &op);
        rc = op_run(e, &op, i, e->results == NULL ? &dropped : &e->results[i]);
    }
    KV_ASSERT(!r.fields.bad); /* The body was validated when it was decoded. */
    e->results_count = e->results == NULL ? 0 : count;
    return rc;
}
