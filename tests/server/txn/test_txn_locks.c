/* tests/server/txn/test_txn_locks.c - compares the lock table with a model of key
 * sets. */
#include "tests/server/txn_test.h"

#include "common/base/prng.h"
#include "rpc/slot.h"
#include "server/apply/txn_locks.h"

enum {
    /* Two tags, each with all endings of up to three of three bytes. */
    ENDINGS = 1 + 3 + 9 + 27,
    KEYS = 2 * ENDINGS,
    ITEMS_MAX = 3,
    PARTS = 6,
};

static uint8_t key_bytes[KEYS][6];
static struct kv_bytes keys[KEYS];

static int keys_make(void **unused)
{
    static const uint8_t letters[] = {0, 'm', 0xff};

    (void)unused;
    for (int i = 0; i < KEYS; i++) {
        size_t len = 3;

        memcpy(key_bytes[i], i < ENDINGS ? "{a}" : "{b}", len);
        for (int n = i % ENDINGS; n > 0; n = (n - 1) / 3) {
            key_bytes[i][len++] = letters[(n - 1) % 3];
        }
        keys[i] = kv_bytes(key_bytes[i], len);
    }
    return 0;
}

/* ---- the oracle: what is done to each key ---- */

enum use {
    UNUSED,
    READ,
    WRITTEN,
};

struct uses {
    uint8_t of[KEYS];
};

static void uses_add(struct uses *u, const struct rpc_txn_op *op, enum use use)
{
    for (int i = 0; i < KEYS; i++) {
        struct kv_bytes k = keys[i];

        k.len = op->verb == RPC_TXN_ADD ? KV_MIN(k.len, op->key.len) : k.len;
        if (op->verb != RPC_TXN_RANGE
                ? kv_bytes_equal(k, op->key)
                : kv_bytes_compare(k, op->key) >= 0 &&
                      (op->value.len == 0 || kv_bytes_compare(k, op->value) < 0)) {
            u->of[i] = KV_MAX(u->of[i], (uint8_t)use);
        }
    }
}

static bool uses_meet(const struct uses *a, const struct uses *b)
{
    for (int i = 0; i < KEYS; i++) {
        if (a->of[i] + b->of[i] >= READ + WRITTEN) {
            return true;
        }
    }
    return false;
}

/* ---- random claims ---- */

static struct kv_bytes random_txn(struct prng *r, struct uses *u, uint8_t *room)
{
    struct rpc_txn_compare compare = {
        .what = (enum rpc_txn_what)prng_below(r, RPC_TXN_WHATS_COUNT),
        .key = keys[prng_below(r, KEYS)],
        .rev = 1};
    uint32_t count = 1 + (uint32_t)prng_below(r, ITEMS_MAX);
    uint32_t thens = (uint32_t)prng_below(r, count + 1);
    struct rpc_txn_op ops[ITEMS_MAX] = {0};
    struct rpc_txn txn = {
        &compare, {ops, ops + thens}, prng_below(r, 2) == 0, {thens, count - thens}};

    *u = (struct uses){0};
    if (txn.compares_count > 0 && compare.what != RPC_TXN_LOCK) {
        uses_add(u, &(struct rpc_txn_op){.key = compare.key}, READ);
    }
    for (uint32_t i = 0; i < count; i++) {
        size_t tag = prng_below(r, 2) * ENDINGS;
        enum rpc_txn_verb verb = (enum rpc_txn_verb)prng_below(r, RPC_TXN_VERBS_COUNT);

        ops[i] = (struct rpc_txn_op){.verb = verb,
                                     .key = keys[tag + prng_below(r, ENDINGS)],
                                     .value = keys[tag + prng_below(r, ENDINGS)]};
        uses_add(u, &ops[i],
                 verb == RPC_TXN_GET || verb == RPC_TXN_RANGE ? READ : WRITTEN);
    }
    return body_of(&txn, room);
}

/* Of a transaction, of a command for one key or a range, or of a read. */
static struct claims random_claims(struct prng *r, struct uses *u, struct arena *arena)
{
    struct rpc_txn_op op = {.key = keys[prng_below(r, KEYS)],
                            .value = keys[prng_below(r, KEYS)]};
    struct command c = {.kind = COMMAND_KV_PUT, .key = op.key, .slot = slot_of(op.key)};
    struct claim *room = arena_alloc(arena, sizeof *room);
    bool writes = prng_below(r, 2) == 0;
    uint64_t kind = prng_below(r, 3);
    struct claims claims;

    *u = (struct uses){0};
    if (kind == 0) {
        c = (struct command){.kind = COMMAND_TXN_WIDE,
                             .txn = random_txn(r, u, arena_alloc(arena, 256))};
    } else if (kind == 1) {
        op.verb = RPC_TXN_RANGE;
        op.key.len *= prng_below(r, 8) != 0;
        op.value.len *= prng_below(r, 8) != 0;
        c = (struct command){
            .kind = COMMAND_KV_DELRANGE, .begin = op.key, .end = op.value};
    }
    if (kind != 0) {
        uses_add(u, &op, writes ? WRITTEN : READ);
    }
    if (kind != 0 && !writes) {
        return kind == 1 ? claims_of_range(op.key, op.value, false, room)
                         : claims_of_key(op.key, c.slot, false, room);
    }
    assert_int_equal(claims_of_command(&c, arena, &claims), 0);
    return claims;
}

static void the_holder_is_the_oldest_other_part_that_shares_a_written_key(void **state)
{
    struct prepared *parts[PARTS] = {0};
    struct uses uses[PARTS] = {0}, wanted;
    struct txn_locks l = {0};
    struct arena arena;
    int held = 0;
    struct prng r;

    (void)state;
    prng_init(&r, 23);
    arena_init(&arena, 4096, 0);
    for (uint64_t round = 0; round < 30000; round++) {
        uint64_t k = prng_below(&r, PARTS), own = prng_below(&r, PARTS + 1);
        struct part p = {.id = {1, 1, k}, .age = prng_next(&r)};
        struct claims claims = random_claims(&r, &wanted, &arena);
        const struct prepared *oldest = NULL;
        uint8_t room[256];

        assert_ptr_equal(txn_locks_find(&l, &p.id), parts[k]);
        if (parts[k] != NULL) {
            txn_locks_remove(&l, parts[k]);
            parts[k] = NULL;
        } else {
            p.txn = random_txn(&r, &uses[k], room);
            parts[k] = txn_locks_add(&l, &p);
            memset(room, 0, sizeof room); /* It has a copy. */
        }
        for (uint64_t i = 0; i < PARTS; i++) {
            bool meets = parts[i] != NULL && uses_meet(&wanted, &uses[i]);

            assert_true(parts[i] == NULL ||
                        (claims_meet(&parts[i]->claims, &claims) != NULL) == meets);
            if (meets && i != own &&
                (oldest == NULL || parts[i]->part.age < oldest->part.age)) {
                oldest = parts[i];
            }
        }
        p.id.number = own;
        assert_ptr_equal(txn_locks_holder(&l, &claims, own < PARTS ? &p.id : NULL),
                         oldest);
        held += oldest != NULL;
        txn_locks_check(&l);
        arena_reset(&arena);
    }
    assert_in_range(held, 5000, 25000);
    txn_locks_clear(&l);
    assert_true(l.first == NULL && l.count + l.claims_count + l.bytes == 0);
    arena_close(&arena);
}

/* Returns the lowest written key from `begin` on, or empty bytes. */
static struct kv_bytes uses_lowest_written(const struct uses *u, struct kv_bytes begin)
{
    struct kv_bytes lowest = {0};

    for (int i = 0; i < KEYS; i++) {
        if (u->of[i] == WRITTEN && kv_bytes_compare(keys[i], begin) >= 0 &&
            (lowest.len == 0 || kv_bytes_compare(keys[i], lowest) < 0)) {
            lowest = keys[i];
        }
    }
    return lowest;
}

static void a_page_meets_the_lowest_key_that_a_part_may_write(void **state)
{
    struct prng r;

    (void)state;
    prng_init(&r, 29);
    for (int round = 0; round < 100; round++) {
        struct txn_locks l = {0};
        struct uses uses;
        uint8_t room[256];
        struct part p = {.txn = random_txn(&r, &uses, room)};

        assert_non_null(txn_locks_add(&l, &p));
        for (int i = 0; i < KEYS; i++) {
            assert_true(kv_bytes_equal(txn_locks_lowest_written(&l, keys[i]),
                                       uses_lowest_written(&uses, keys[i])));
        }
        txn_locks_clear(&l);
    }
}

static void a_try_is_known_by_all_of_its_id(void **state)
{
    static const struct attempt_id others[] = {{2, 1, 1}, {1, 2, 1}, {1, 1, 2}};
    const struct rpc_txn_op put = op_on(RPC_TXN_PUT, "k", "");
    uint8_t room[32];
    struct part p = {.id = {1, 1, 1}, .txn = body_of_ops(&put, 1, room)};
    struct txn_locks l = {0};
    struct prepared *made = txn_locks_add(&l, &p);

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        assert_null(txn_locks_find(&l, &others[i]));
        assert_ptr_equal(txn_locks_holder(&l, &made->claims, &others[i]), made);
    }
    txn_locks_clear(&l);
}

static void parts_claims_and_bytes_are_bounded(void **state)
{
    static const struct {
        uint32_t ops, value_bytes, parts;
    } rows[] = {
        {1, 0, TXN_LOCKS_PARTS_MAX},
        {KV_TXN_OPS_MAX, 0, TXN_LOCKS_CLAIMS_MAX / KV_TXN_OPS_MAX},
        {1, KV_VALUE_BYTES_MAX - 11, 16}, /* A body of 1 MiB. */
        {1, KV_VALUE_BYTES_MAX - 10, 15},
    };
    static uint8_t zeros[KV_VALUE_BYTES_MAX], room[KV_REQUEST_BYTES_MAX];
    struct rpc_txn_op ops[KV_TXN_OPS_MAX] = {0};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct txn_locks l = {0};
        struct part p = {0};

        for (uint32_t k = 0; k < rows[i].ops; k++) {
            ops[k] = op_on(RPC_TXN_PUT, "k", "");
            ops[k].value = kv_bytes(zeros, rows[i].value_bytes);
        }
        p.txn = body_of_ops(ops, rows[i].ops, room);
        while (txn_locks_have_capacity(&l, &p) && l.count <= rows[i].parts) {
            assert_non_null(txn_locks_add(&l, &p));
        }
        assert_int_equal(l.count, rows[i].parts);
        txn_locks_remove(&l, l.first);
        assert_true(txn_locks_have_capacity(&l, &p));
        txn_locks_clear(&l);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_holder_is_the_oldest_other_part_that_shares_a_written_key),
        cmocka_unit_test(a_page_meets_the_lowest_key_that_a_part_may_write),
        cmocka_unit_test(a_try_is_known_by_all_of_its_id),
        cmocka_unit_test(parts_claims_and_bytes_are_bounded),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/txn_locks", tests, keys_make, NULL);
}
