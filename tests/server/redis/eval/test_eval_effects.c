/* tests/server/redis/eval/test_eval_effects.c - what a batch logs: splices, events,
 * Unix expiry times and bulk deletes.
 *
 * The fixture asserts after each batch that the effects produce the expected rows.
 * Tier: test, asan-long */
#include "tests/lib/eval_fixture.h"

enum {
    MEMBERS = 1500,
    CHANGE_BYTES_MAX = 128, /* In the log, for one member. */
};

/* ---- splices ---- */

static void collections_fill(struct fake_eval *f)
{
    for (int i = 0; i < MEMBERS; i++) {
        fake_eval_add(f, "zadd z %d member:%09d", i, i);
        fake_eval_add(f, "hset h member:%09d vvvvvvvvvvvvvvvv", i);
        fake_eval_add(f, "sadd s member:%09d", i);
    }
    assert_null(strchr(fake_eval_run(f), '-'));
}

static void change_add(struct fake_eval *f, struct prng *prng)
{
    int m = (int)prng_below(prng, MEMBERS + 100), n = (int)prng_below(prng, MEMBERS);

    switch (prng_below(prng, 8)) {
    case 0:
        fake_eval_add(f, "zadd z %d member:%09d", n, m);
        break;
    case 1:
        fake_eval_add(f, "zremrangebyrank z 0 0");
        break;
    case 2:
        fake_eval_add(f, "hset h member:%09d %0*d", m, n % 40, n);
        break;
    case 3:
        fake_eval_add(f, "hdel h member:%09d", m);
        break;
    case 4:
        fake_eval_add(f, "srem s member:%09d", m);
        break;
    case 5:
        fake_eval_add(f, "sadd s member:%09d", m);
        break;
    case 6:
        fake_eval_add(f, "setrange t %d x", 50 * n);
        break;
    default:
        fake_eval_add(f, "expire %c 1000", "zhst"[n % 4]);
    }
}

static void logged_bytes_follow_the_number_of_changes(void **state)
{
    struct fake_eval *f = *state;
    struct prng prng;

    collections_fill(f);
    assert_eval(f, "setrange t 999 x -> :1000");
    prng_init(&prng, 41);
    for (int round = 0; round < 200; round++) {
        size_t changes = 1 + prng_below(&prng, 8);

        fake_eval_add(f, "kvd.exec %zu", changes);
        for (size_t i = 0; i < changes; i++) {
            change_add(f, &prng);
        }
        assert_null(strchr(fake_eval_run(f), '-'));
        assert_in_range(f->result.effects.len, 0, changes * CHANGE_BYTES_MAX);
    }
}

/* ---- events ---- */

/* `want` is a list of key:event, or "unchanged" if the command has no effects. */
static void assert_events(struct fake_eval *f, const char *command, const char *want)
{
    struct effect effects[8];
    struct effect_event event;
    struct kv_bytes rest;
    char got[256] = "";
    size_t count = 0, len = 0;

    fake_eval_add(f, "%s", command);
    assert_int_not_equal(fake_eval_run(f)[0], '-');
    for (rest = f->result.effects; effect_next(&rest, &effects[count]);) {
        count++;
    }
    rest = rest.len > 0 ? kv_bytes(rest.data + 1, rest.len - 1) : rest;
    while (effect_event_next(&rest, &event)) {
        len += (size_t)snprintf(got + len, sizeof got - len, " %c:%.*s",
                                effects[event.index].key.data[strlen("{db1}")],
                                (int)event.name.len, (const char *)event.name.data);
    }
    assert_string_equal(count == 0 ? "unchanged" : got + (len > 0), want);
}

static void commands_log_the_events_that_redis_sends(void **state)
{
    static const char *const rows[][2] = {
        {"mset a 1 b 2", ""}, /* Nodes infer "set" and "del". */
        {"del a b c", ""},
        {"mset a 1 a 2", "a:set a:set"},
        {"setex a 9 1", "a:set a:expire"},
        {"decr a", "a:incrby"},
        {"incrbyfloat a 1", "a:incrbyfloat"},
        {"append a 1", "a:append"},
        {"setrange a 0 x", "a:setrange"},
        {"getex a persist", "a:persist"},
        {"expire a 9", "a:expire"},
        {"persist a", "a:persist"},
        {"rename a b", "a:rename_from b:rename_to"},
        {"copy b a", "a:copy_to"},
        {"hmset h a 1", "h:hset"},
        {"hincrby h a 1", "h:hincrby"},
        {"hdel h a", "h:hdel h:del"},
        {"sadd s 1 2 3", "s:sadd"},
        {"smove s t 1", "s:srem t:sadd"},
        {"sunionstore u s t", "u:sunionstore"},
        {"smove s u 2", "s:srem"},
        {"spop s", "s:spop s:del"},
        {"sinterstore s t x", "unchanged"},
        {"zadd z 1 a 2 b 3 c", "z:zadd"},
        {"zincrby z 1 c", "z:zincr"},
        {"zunionstore y 1 z", "y:zunionstore"},
        {"zinterstore x 2 z x", "unchanged"},
        {"zrem z a", "z:zrem"},
        {"zpopmax z", "z:zpopmax"},
        {"zremrangebyscore z 0 9", "z:zremrangebyscore z:del"},
        {"bf.reserve f 0.1 9", "f:bf.reserve"},
        {"bf.madd f a b", "f:bf.add"},
        {"bf.add f a", "unchanged"},
    };
    struct fake_eval *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_events(f, rows[i][0], rows[i][1]);
    }
}

static void smove_leaves_a_target_that_has_the_member_unchanged(void **state)
{
    struct fake_eval *f = *state;

    assert_eval(f, "sadd to a -> :1");
    assert_eval(f, "sadd from a b -> :2");
    assert_eval(f, "smove from to a; smembers from -> :1 *1 b");
    assert_eval(f, "kvd.exec 1 {db1}to 1; scard to -> *1 :1");
}

/* ---- expiry times ---- */

static void unix_expiry_times_are_exact_although_the_clocks_drift(void **state)
{
    struct fake_eval *f = *state;

    f->slow_ms = 700;
    assert_eval(f, "set a 1; pexpireat a 2000000900001 -> +OK :1");
    assert_eval(f, "set b 1 exat 2000000900; set c 1 -> +OK +OK");
    assert_eval(f, "getex c pxat 2000000900003; incr a; rename a d -> 1 :2 +OK");
    assert_eval(f, "pexpiretime d; expiretime b; pexpiretime c -> "
                   ":2000000900001 :2000000900 :2000000900003");
    assert_eval(f,
                "pexpireat d 2000000900001 lt; pexpireat d 2000000900002 gt -> :0 :1");
    assert_eval(f, "pexpire d 5 -> :1");
    assert_int_equal(fake_eval_find(f, ROW_KV, kv_bytes_str("{db1}d"))->row.unix_ms, 0);
}

/* ---- bulk deletes ---- */

/* Returns the reply to one DEL of `count` keys that exist. */
static const char *bulk_delete(struct fake_eval *f, int count)
{
    struct resp_out body = {.buf = &f->body};
    char key[32];

    eval_header_encode(&f->body, &f->head);
    resp_list(body, RESP_ARRAY, (size_t)count + 1);
    resp_str(body, "del");
    for (int i = 0; i < count; i++) {
        (void)snprintf(key, sizeof key, "%d", i);
        resp_str(body, key);
    }
    assert_int_equal(eval_evaluate(f->run, &f->world, buf_bytes(&f->body), &f->result),
                     0);
    assert_true(effects_are_valid(f->result.effects));
    buf_reset(&f->body);
    buf_reset(&f->text);
    fake_eval_print(&f->text, f->result.replies);
    buf_append(&f->text, "", 1);
    return (const char *)f->text.data;
}

static int every_key_exists(void *ctx, uint8_t kind, struct kv_bytes key,
                            struct arena *arena, struct eval_row *out)
{
    (void)ctx, (void)key, (void)arena;
    *out = (struct eval_row){.value = kv_bytes_str("v"), .rev = 1};
    return kind == ROW_KV ? 0 : KV_ENOTFOUND;
}

static void one_command_deletes_25000_keys(void **state)
{
    struct fake_eval *f = *state;

    f->world.get = every_key_exists;
    assert_string_equal(bulk_delete(f, 25000), ":25000");
    assert_non_null(strstr(bulk_delete(f, 25001), "at most 25000 keys"));
    assert_int_equal(f->result.effects.len, 0);
}

/* ---- older clusters ---- */

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        EVAL_TEST(logged_bytes_follow_the_number_of_changes),
        EVAL_TEST(commands_log_the_events_that_redis_sends),
        EVAL_TEST(smove_leaves_a_target_that_has_the_member_unchanged),
        EVAL_TEST(unix_expiry_times_are_exact_although_the_clocks_drift),
        EVAL_TEST(one_command_deletes_25000_keys),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/eval_effects", tests, NULL, NULL);
}
