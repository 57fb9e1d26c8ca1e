/* tests/server/redis/eval/test_eval.c - command batches: atomicity, limits, expiry and
 * deduplication.
 * Tier: test, asan-long */
#include "rpc/slot.h"
#include "tests/lib/eval_fixture.h"

/* ---- atomicity ---- */

static void a_multi_has_all_of_its_effects_or_none(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "kvd.exec 2; set a x; append a y -> *2 +OK :2");
    assert_eval(f, "kvd.exec 3; set b 1; publish c m; incr a -> -EXECABORT Transaction "
                   "discarded because of: ERR value is not an integer or out of range");
    assert_int_equal(f->result.effects.len + f->result.published.len, 0);
    assert_eval(f, "mget a b -> *2 xy _");
    assert_eval(f, "kvd.exec 2; set b 1 -> EPROTO");
}

static void a_multi_does_nothing_if_a_watched_key_has_changed(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "set a 1; kvd rev a -> +OK :1");
    assert_eval(f, "kvd.exec 1 {db1}a 1 {db1}b 0; incr a -> *1 :2");
    assert_eval(f, "ping; kvd.exec 1 {db1}a 1; incr a -> +PONG _");
    assert_eval(f, "get a -> 2");
}

static void a_failed_command_does_not_affect_its_batch(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(
        f, "incr a; eval \"redis.call('incr', 'a') error('NO way', 0)\" 0; incr a -> "
           ":1 -NO way :2");
    assert_eval(
        f, "incr a; setrange a 1048576 x; incr a -> :3 -ERR string exceeds maximum "
           "allowed size (proto-max-bulk-len) :4");
}

static void add_random(struct fake_eval *f, struct prng *prng)
{
    static const char *const all[][2] = {
        {"set", ""},          {"append", ""},
        {"incrby", ""},       {"hset", "f"},
        {"hdel", "f"},        {"sadd", ""},
        {"srem", ""},         {"zadd", "1"},
        {"zincrby", "2"},     {"rename", ""},
        {"copy", ""},         {"del", ""},
        {"expire", ""},       {"mget", ""},
        {"sunionstore", "1"}, {"smove", "2"},
        {"zrange", "0"},      {"setrange", "300"},
        {"sinter", ""},       {"zunionstore", "1"},
        {"mset", "1 ''"},     {"hmget", "f"},
        {"getset", ""},       {"eval \"redis.call('del', KEYS[1]) error()\" 1", ""}};
    const char *const *c = all[prng_below(prng, KV_ARRAY_COUNT(all))];
    int key = (int)prng_below(prng, 4);

    fake_eval_add(f, "%s %d %s %d", c[0], key, c[1], (int)prng_below(prng, 4));
}

static void commands_in_one_body_do_the_same_as_one_by_one(void **state)
{
    struct fake_eval *f = *state, single;
    struct buf want;

    fake_eval_open(&single);
    buf_init(&want, FAKE_EVAL_BYTES_MAX);
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct prng one, other;

        prng_init(&one, seed);
        other = one;
        buf_reset(&want);
        for (int i = 0; i < 40; i++) {
            add_random(f, &one);
            add_random(&single, &other);
            buf_append(&want, " ", i > 0);
            (void)fake_eval_run(&single);
            buf_append(&want, single.text.data, single.text.len - (i < 39));
        }
        (void)fake_eval_run(f);
        assert_true(kv_bytes_equal(buf_bytes(&f->text), buf_bytes(&want)));
        assert_int_equal(f->count, single.count);
        for (size_t i = 0; i < f->count; i++) {
            assert_true(kv_bytes_equal(f->rows[i].row.value, single.rows[i].row.value));
            assert_int_equal(f->rows[i].row.until_ms, single.rows[i].row.until_ms);
        }
    }
    buf_close(&want);
    fake_eval_close(&single);
}

static void a_batch_ends_early_and_the_next_continues(void **state)
{
    struct fake_eval *f = *state;

    for (int i = 0; i < 3000; i++) {
        fake_eval_add(f, "incr a");
    }
    assert_replies(f, "3000 times", ":1 :2 :3...");
    assert_true(f->world.rev > 3);
    fake_eval_add_with(f, "set b", many_bytes(900000));
    fake_eval_add_with(f, "set c", many_bytes(900000));
    assert_eval(f, "get a; strlen b; strlen c -> +OK +OK 3000 :900000 :900000");
}

static void a_read_error_fails_the_batch(void **state)
{
    struct fake_eval *f = *state;

    f->error = KV_EAGAIN;
    assert_eval(f, "incr a -> ERROR");
    assert_eval(f, "eval \"pcall(redis.pcall, 'get', 'a') return 1\" 0 -> ERROR");
    assert_eval(f, "dbsize -> ERROR");
}

static void a_read_only_or_fenced_batch_changes_nothing(void **state)
{
    struct fake_eval *f = *state;

    f->world.may_write = false;
    assert_eval(f, "set a 1 -> -ERR Write commands are not allowed...");
    f->world.may_write = f->world.is_fenced = true;
    assert_eval(f, "set a 1 -> -FENCED...");
    assert_int_equal(f->count, 0);
}

static void database_0_keeps_to_the_slot_of_the_batch(void **state)
{
    struct fake_eval *f = *state;

    f->head = (struct eval_header){.slot = slot_of(kv_bytes_str("a"))};
    assert_eval(f, "mset a 1 b 2 -> -CROSSSLOT...");
    assert_eval(f, "dbsize -> -CROSSSLOT...");
    assert_eval(f, "msetnx a 1 {a}b 2 -> :1");
    f->head.flags = EVAL_LOOSE;
    assert_eval(f, "get b -> -" EVAL_ELSEWHERE "3300");
}

/* ---- limits ---- */

static void the_greatest_key_and_value_are_taken_and_no_more(void **state)
{
    struct fake_eval *f = *state;

    fake_eval_add_with(f, "incr", many_bytes(KV_KEY_BYTES_MAX - 5));
    fake_eval_add_with(f, "incr", many_bytes(KV_KEY_BYTES_MAX - 4));
    assert_replies(f, "keys", ":1 -ERR the key has 476 bytes...");
    fake_eval_add_with(f, "set a", many_bytes(KV_VALUE_BYTES_MAX));
    assert_eval(f, "append a x -> +OK -ERR string exceeds...");
    fake_eval_add_with(f, "set a", many_bytes(KV_VALUE_BYTES_MAX + 1));
    assert_eval(f, "strlen a -> -ERR string exceeds maximum allowed size "
                   "(proto-max-bulk-len) :1048576");
    fake_eval_add_with(f, "hset h f", many_bytes(KV_VALUE_BYTES_MAX - 14));
    assert_eval(f, "hset h '' '' -> :1 -ERR a hash, set or sorted set may hold...");
    assert_eval(f, "hlen h; mget a a a -> :1 -ERR the reply exceeds...");
    assert_eval(f,
                "kvd.exec 2; copy a b; copy a c -> -ERR a command, MULTI or script...");
    assert_eval(f, "exists b c -> :0");
}

static void a_refusal_that_finds_the_answers_full_fails_the_unit(void **state)
{
    struct fake_eval *f = *state;

    fake_eval_add_with(f, "set a", many_bytes(KV_VALUE_BYTES_MAX - 20));
    assert_eval(f, "ping -> +OK +PONG");
    assert_eval(f, "kvd.exec 2; mget a a a; eval \"redis.pcall('nope')\" 0 -> "
                   "-ERR the reply exceeds...");
}

static void extreme_counts_are_refused(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "zadd z 0.12345678901234567 a -> :1");
    assert_eval(f, "zrandmember z -9223372036854775808 -> -ERR value is out of range");
    assert_eval(
        f, "zrandmember z -1000000 withscores -> -ERR the command or MULTI exceeds...");
    assert_eval(f, "zrange z -9223372036854775808 9223372036854775807 -> *1 a");
    assert_eval(f, "setrange a 9223372036854775807 x -> -ERR string exceeds...");
}

static void a_field_of_a_large_hash_takes_few_bytes_of_the_log(void **state)
{
    static const char *const changes[] = {"hset h 1000 other -> :0", "hdel h 7 -> :1",
                                          "hset h new 1 -> :1", "expire h 5 -> :1"};
    struct fake_eval *f = *state;

    for (int i = 0; i < 2000; i++) {
        fake_eval_add(f, "hset h %d %040d", i, i);
    }
    (void)fake_eval_run(f);
    for (size_t i = 0; i < KV_ARRAY_COUNT(changes); i++) {
        assert_eval(f, changes[i]);
        assert_in_range(f->result.effects.len, 1, 100);
    }
}

static void an_expired_key_is_absent_before_its_row_is_deleted(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(
        f, "setrange a 999 x; pexpire a 10; sadd s m; pexpire s 10 -> :1000 :1 :1 :1");
    fake_eval_advance(f, 9);
    assert_eval(f, "pttl a -> :1");
    fake_eval_advance(f, 1);
    assert_eval(f, "get a; ttl a; del a; dbsize; incr s; ttl s -> _ :-2 :0 :0 :1 :-1");
    assert_eval(f, "setrange a 999 y -> :1000");
    assert_int_equal(f->result.effects.data[0], EFFECT_PUT);
}

static void a_unit_changes_fewer_keys_than_an_entry_has_effects(void **state)
{
    struct fake_eval *f = *state;

    for (int count = EFFECTS_MAX; count >= EFFECTS_MAX - 1; count--) {
        fake_eval_add(f, "kvd.exec %d", count);
        for (int i = 0; i < count; i++) {
            fake_eval_add(f, "set %05d v", i);
        }
        assert_replies(f, "many keys",
                       count == EFFECTS_MAX
                           ? "-ERR a command, MULTI or script may change..."
                           : "*9999 +OK...");
    }
}

static void refuses_a_unit_that_needs_more_than_96_mib(void **state)
{
    struct fake_eval *f = *state;

    fake_eval_add(f, "kvd.exec 80");
    for (int i = 0; i < 40; i++) {
        fake_eval_add(f, "setrange %d 900000 x", i);
        fake_eval_add(f, "setrange %d 1000000 x", i);
    }
    assert_replies(
        f, "large keys",
        "-ERR the command, MULTI or script needs more than 96 MiB of memory; nothing "
        "was changed; split it into smaller steps");
}

/* ---- bodies ---- */

static void a_body_has_a_database_a_slot_and_a_command(void **state)
{
    static const struct {
        struct eval_header head;
        const char *commands;
        int rc;
    } rows[] = {
        {{EVAL_DATABASES - 1, 0, KV_SLOTS - 1}, "*1\r\n$4\r\nping\r\n", 0},
        {{EVAL_DATABASES, 0, 0}, "*1\r\n$4\r\nping\r\n", KV_EPROTO},
        {{0, 0, KV_SLOTS}, "*1\r\n$4\r\nping\r\n", KV_EPROTO},
        {{0}, "", KV_EPROTO},
        {{0}, "*0\r\n", KV_EPROTO},
    };
    struct fake_eval *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        buf_reset(&f->body);
        eval_header_encode(&f->body, &rows[i].head);
        buf_append_bytes(&f->body, kv_bytes_str(rows[i].commands));
        assert_int_equal(fake_eval_body(f, buf_bytes(&f->body)), rows[i].rc);
    }
}

static void key_found(void *ctx, struct kv_bytes key)
{
    buf_append(ctx, key.data, KV_MIN(key.len, (size_t)8));
    buf_append(ctx, " ", 1);
}

static void the_keys_of_a_body_are_named_as_rows_have_them(void **state)
{
    static const char *const keys[] = {
        "a b c d xxxxxxxx xxxxxxxx ",
        "{db1}a {db1}b {db1}c {db1}d {db1} {db1}xxx ",
    };
    struct fake_eval *f = *state;

    for (f->head.db = 0; f->head.db <= 1; f->head.db++) {
        buf_reset(&f->body);
        buf_reset(&f->text);
        fake_eval_add(f, "mset a 1 b 2");
        fake_eval_add(f, "nope k");
        fake_eval_add(f, "get k k");
        fake_eval_add(f, "eval x 2 c d e");
        fake_eval_add(f, "get ''");
        fake_eval_add_with(f, "get", many_bytes(KV_KEY_BYTES_MAX - 5));
        fake_eval_add_with(f, "get", many_bytes(KV_KEY_BYTES_MAX - 4));
        eval_keys_each(kv_bytes(f->body.data, 3), &f->arena, key_found, &f->text);
        eval_keys_each(buf_bytes(&f->body), &f->arena, key_found, &f->text);
        buf_append(&f->text, "", 1);
        assert_string_equal((const char *)f->text.data, keys[f->head.db]);
    }
}

/* ---- deduplication ---- */

static void session_is_at(struct fake_eval *f, uint64_t seq)
{
    f->world.session = 7;
    f->world.seq = seq;
    f->world.stamp_ms = f->world.now_ms;
}

static void a_repeat_gets_the_first_answer_and_a_late_copy_none(void **state)
{
    struct fake_eval *f = *state;

    session_is_at(f, 1);
    assert_eval(f, "incr a -> :1");
    assert_eval(f, "incr a -> :1");
    assert_int_equal(f->result.effects.len, 0);
    session_is_at(f, 2);
    assert_eval(f, "incr a -> :2");
    session_is_at(f, 1);
    assert_eval(f, "incr a -> ESESSION");
    f->world.session = 8;
    assert_eval(f, "incr a -> :3");
    assert_int_equal(fake_eval_rows(f, ROW_RECEIPT), 2);
}

static void a_stamp_far_from_now_is_refused(void **state)
{
    struct fake_eval *f = *state;

    session_is_at(f, 1);
    assert_eval(f, "incr a -> :1");
    fake_eval_advance(f, KV_RETENTION_MS);
    assert_eval(f, "incr a -> :1");
    fake_eval_advance(f, 1);
    assert_eval(f, "incr a -> ESESSION");
    f->world.stamp_ms = f->world.now_ms + KV_STAMP_AHEAD_MS_MAX + 1;
    assert_eval(f, "incr a -> ESESSION");
    f->world.stamp_ms--;
    assert_eval(f, "incr a -> :2");

    /* The stored result is kept for as long as a retry would be accepted. */
    session_is_at(f, 2);
    assert_eval(f, "incr a -> :3");
    f->world.stamp_ms += KV_STAMP_AHEAD_MS_MAX;
    f->world.seq = 1;
    fake_eval_advance(f, KV_RETENTION_MS + KV_STAMP_AHEAD_MS_MAX);
    assert_eval(f, "incr a -> ESESSION");
}

static void a_retry_of_a_command_with_a_long_reply_is_not_executed(void **state)
{
    struct fake_eval *f = *state;

    fake_eval_add_with(f, "set a", many_bytes(EVAL_KEPT_BYTES_MAX));
    assert_eval(f, "ping -> +OK +PONG");
    session_is_at(f, 1);
    assert_eval(f, "getset a 1 -> xxx...");
    assert_eval(f, "getset a 1 -> -UNKNOWN the command was executed...");
}

static void kvd_once_does_a_command_once_for_a_day(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f,
                "kvd once n incr a; kvd once n INCR a; kvd once m incr a -> :1 :1 :2");
    assert_eval(f, "kvd once n incr b -> -ERR this KVD ONCE name was used with a...");
    assert_eval(f, "kvd once o hlen a -> -WRONGTYPE...");
    assert_eval(f, "kvd once o incr a -> :3");
    assert_eval(f, "kvd once p kvd rev a -> -ERR KVD ONCE takes...");
    fake_eval_advance(f, KV_IDEM_TTL_MS_MAX);
    assert_eval(f, "kvd once n incr a -> :1");
    fake_eval_advance(f, 1);
    assert_eval(f, "kvd once n incr a -> :4");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        EVAL_TEST(a_multi_has_all_of_its_effects_or_none),
        EVAL_TEST(a_multi_does_nothing_if_a_watched_key_has_changed),
        EVAL_TEST(a_failed_command_does_not_affect_its_batch),
        EVAL_TEST(commands_in_one_body_do_the_same_as_one_by_one),
        EVAL_TEST(a_batch_ends_early_and_the_next_continues),
        EVAL_TEST(a_read_error_fails_the_batch),
        EVAL_TEST(a_read_only_or_fenced_batch_changes_nothing),
        EVAL_TEST(database_0_keeps_to_the_slot_of_the_batch),
        EVAL_TEST(the_greatest_key_and_value_are_taken_and_no_more),
        EVAL_TEST(a_refusal_that_finds_the_answers_full_fails_the_unit),
        EVAL_TEST(extreme_counts_are_refused),
        EVAL_TEST(a_field_of_a_large_hash_takes_few_bytes_of_the_log),
        EVAL_TEST(an_expired_key_is_absent_before_its_row_is_deleted),
        EVAL_TEST(a_unit_changes_fewer_keys_than_an_entry_has_effects),
        EVAL_TEST(refuses_a_unit_that_needs_more_than_96_mib),
        EVAL_TEST(a_body_has_a_database_a_slot_and_a_command),
        EVAL_TEST(the_keys_of_a_body_are_named_as_rows_have_them),
        EVAL_TEST(a_repeat_gets_the_first_answer_and_a_late_copy_none),
        EVAL_TEST(a_stamp_far_from_now_is_refused),
        EVAL_TEST(a_retry_of_a_command_with_a_long_reply_is_not_executed),
        EVAL_TEST(kvd_once_does_a_command_once_for_a_day),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/eval", tests, NULL, NULL);
}
