/* tests/server/redis/eval/test_eval_commands.c - the replies of each Redis command, as
 * transcripts. */
#include "rpc/user.h"
#include "server/redis/eval/eval_table.h"
#include "tests/lib/eval_fixture.h"

static const char *const strings[] = {
    "get a; strlen a; set a one; GET a; strlen a -> _ :0 +OK one :3",
    "set a two nx; set b two xx; set a two xx get -> _ _ one",
    "set a x nx xx -> -ERR syntax error",
    "set a 3 ifeq one; set a 3 ifeq two; getset a 4 -> _ +OK 3",
    "setnx a 5; setnx b 5; mget a b c -> :0 :1 *3 4 5 _",
    "msetnx c 1 a 1; msetnx c 1 d 2; mset c 3 c 4; get c -> :0 :1 +OK 4",
    "mset a 1 b -> -ERR wrong number of arguments for 'mset' command",
    "append e he; append e llo; getrange e 1 -2; getrange e 9 99 -> :2 :5 ell $",
    "setrange e 4 '!!'; get e; setrange f 9 ''; exists f -> :6 hell!! :0 :0",
    "setrange f 2 x; strlen f; setrange f -1 x -> :3 :3 -ERR offset is out of range",
    "getdel e; getdel e -> hell!! _",
    "delifeq a 5; delex a ifne 4; delex a ifeq 4; delex b -> :0 :0 :1 :1",
    "incr n; incrby n 10; decr n; decrby n -5 -> :1 :11 :10 :15",
    "incrby n 9223372036854775807 -> -ERR increment or decrement would overflow",
    "decrby n -9223372036854775808 -> -ERR decrement would overflow",
    "set n 01; incr n -> +OK -ERR value is not an integer or out of range",
    "incrbyfloat x 0.1; incrbyfloat x 0.2; incrbyfloat x -0.3 -> 0.1 0.3 0",
    "incrbyfloat x inf -> -ERR increment would produce NaN or Infinity",
    "set m \"\\xff\\xfekvd\\x00\\x01\\xfds\\x01a\"; strlen m -> +OK :11",
    "append m \"\\x01b\"; type m; getrange m 8 8 -> :13 +string s",
    NULL,
};

static const char *const keys[] = {
    "mset a 1 b 2; exists a a c; touch a c; type a; type c -> +OK :2 :1 +string +none",
    "rename c d; renamenx a b; renamenx a c -> -ERR no such key :0 :1",
    "rename c c; rename c b; mget b c -> +OK +OK *2 1 _",
    "append b x; copy b c; setrange b 0 y; mget b c -> :2 :1 :2 *2 yx 1x",
    "copy b c; copy b c replace; copy z c; get c -> :0 :1 :0 yx",
    "memory usage b; memory usage z -> :8 _",
    "dbsize; keys b*; keys [^b]; scan 0 match c -> :2 *1 b *1 c *2 0 *1 c",
    "sadd s m; scan 0 type set -> :1 *2 0 *1 s",
    "kvd.counts -> *0",
    "kvd.keys {db1} {db1~ 1 b '' -> *3 b :1 {db1}b",
    "del b z; unlink c; flushdb; dbsize -> :1 :1 +OK :0",
    "ping; ping a; echo b; time -> +PONG a b *2 2000000000 0",
    "asking; readonly; readwrite; unwatch; publish abc m -> +OK +OK +OK +OK :3",
    "spublish abc m -> :0",
    "eval 'return 1' 0; eval_ro 'return ARGV' 0 a -> :1 *1 a",
    "evalsha 00 0 -> -NOSCRIPT...",
    "evalsha_ro 00 0 -> -NOSCRIPT...",
    "kvd rev z; kvd.sweep x; kvd.exec 1; ping -> :0 +OK *1 +PONG",
    "nope a -> -ERR unknown command 'nope', with args beginning with: 'a'...",
    "get -> -ERR wrong number of arguments for 'get' command",
    NULL,
};

static const char *const times[] = {
    "ttl a; set a 1; ttl a; expire z 5; persist a -> :-2 +OK :-1 :0 :0",
    "expire a 10 xx; expire a 10 gt; expire a 10 lt; pttl a -> :0 :0 :1 :10000",
    "expire a 20 nx; expire a 5 gt; pexpire a 20400 gt; ttl a -> :0 :0 :1 :20",
    "expiretime a; pexpiretime a -> :2000000020 :2000000020400",
    "incr a; append a 0; set a 1 keepttl; rename a b; ttl b -> :2 :2 +OK +OK :20",
    "set b 1; ttl b; expireat b 2000000007; ttl b -> +OK :-1 :1 :7",
    "persist b; pexpireat b 1; exists b -> :1 :1 :0",
    "setex a 3 v; pttl a; psetex a 3 v; pttl a -> +OK :3000 +OK :3",
    "getex a ex 9; ttl a; getex a persist; ttl a -> v :9 v :-1",
    "set a v ex 1 ex 2; ttl a; set a v ex 1 px 2 -> +OK :2 -ERR syntax error",
    "set a v ex 0 -> -ERR invalid expire time in 'set' command",
    "expire a 9223372036854775806 -> -ERR invalid expire time in 'expire' command",
    "expire a 1 gt lt -> -ERR GT and LT...",
    "set a v exat 1; exists a -> +OK :0",
    NULL,
};

static const char *const hashes[] = {
    "hset h a 1 b 2; hset h a 3; hmset h c '' -> :2 :0 +OK",
    "hsetnx h a 9; hget h a; hmget h b z; hgetall h -> :0 3 *2 2 _ *6 a 3 b 2 c $",
    "hkeys h; hvals h; hlen h; hstrlen h a -> *3 a b c *3 3 2 $ :3 :1",
    "hincrby h a -5; hincrbyfloat h b .5; hexists h z -> :-2 2.5 :0",
    "hincrby h b 1 -> -ERR hash value is not an integer",
    "hscan h 0 match [ab]; hscan h 0 match a novalues -> *2 0 *4 a -2 b 2.5 *2 0 *1 a",
    "hscan h x -> -ERR invalid cursor",
    "get h -> -WRONGTYPE...",
    "hdel h b c z; hrandfield h -2 withvalues -> :2 *4 a -2 a -2",
    "hdel h a; exists h; hgetall h; set h 1; get h -> :1 :0 *0 +OK 1",
    NULL,
};

static const char *const sets[] = {
    "sadd s a b c a; sadd t b c d; scard s; smembers s -> :3 :3 :3 *3 a b c",
    "sismember s a; smismember s d c -> :1 *2 :0 :1",
    "sinter s t; sdiff s t; sunion s t z -> *2 b c *1 a *4 a b c d",
    "sinterstore u s t; sunionstore u u t; sdiffstore u u t; exists u -> :2 :3 :0 :0",
    "smove s t a; smove s t a; srem s b z; sscan s 0 -> :1 :0 :1 *2 0 *1 c",
    "srandmember s; srandmember s 5; srandmember s -2 -> c *1 c *2 c c",
    "spop s x -> -ERR value is out of range, must be positive",
    "spop s; spop s; spop t 9; exists s t -> c _ *4 b c d a :0",
    NULL,
};

static const char *const sorted_sets[] = {
    "zadd z 2 b 1 a 2 c; zadd z ch 3 c 4 d; zcard z -> :3 :2 :4",
    "zadd z nx 9 a; zadd z gt incr -1 a; zincrby z .5 a -> :0 _ 1.5",
    "zadd z 1 e x f; zscore z e -> -ERR value is not a valid float _",
    "zmscore z d e; zrank z b; zrevrank z b withscore -> *2 4 _ :1 *2 :2 2",
    "zrange z 1 -2; zrevrange z 0 0 withscores -> *2 b c *2 d 4",
    "zrangebyscore z (2 inf; zrevrangebyscore z 9 0 limit 1 2 -> *2 c d *2 c b",
    "zrange z (4 2 byscore rev; zcount z -inf (3 -> *2 c b :2",
    "zscan z 0 match a; sadd s a e -> *2 0 *2 a 1.5 :2",
    "zunionstore u 2 z s weights 2 1; zmscore u a e -> :5 *2 4 1",
    "zinterstore u 2 z s aggregate min; zrandmember u 1 withscores -> :1 *2 a 1",
    "zinterstore u 0 z -> -ERR at least 1 input key is needed...",
    "zpopmin z; zpopmax z 2; zrem z b q; exists z -> *2 a 1.5 *4 d 4 c 3 :1 :0",
    "zadd l 0 a 0 b 0 c 0 d; zlexcount l (a +; zrangebylex l - [b -> :4 :3 *2 a b",
    "zrevrangebylex l + (c; zremrangebylex l [a [a -> *1 d :1",
    "zremrangebyrank l -1 -1; zremrangebyscore l 0 0 -> :1 :2",
    "zadd i inf a; zincrby i -inf a -> :1 -ERR resulting score is not a number (NaN)",
    NULL,
};

static const char *const filters[] = {
    "bf.exists f a; bf.add f a; bf.add f a; type f -> :0 :1 :0 +MBbloom--",
    "bf.dump f x; bf.load none '' -> _ -ERR the key does not hold a Bloom filter...",
    "bf.madd f a b; bf.mexists f b c; bf.info f items -> *2 :0 :1 *2 :1 :0 *1 :2",
    "bf.reserve f 0.1 5 -> -ERR item exists",
    "copy f g -> -ERR a Bloom filter cannot be copied",
    "bf.reserve g 1 5 -> -ERR the error rate must be...",
    "bf.reserve g 0.1 1 nonscaling -> +OK",
    "bf.madd g a b -> *2 :1 -ERR non scaling filter is full",
    "bf.info g -> *10 +Capacity :1 +Size :4096 +Number of filters :1...",
    NULL,
};

static const char *const *const transcripts[] = {strings, keys,        times,  hashes,
                                                 sets,    sorted_sets, filters};

static void commands_answer_as_the_transcripts_say(void **state)
{
    struct fake_eval *f = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(transcripts); i++) {
        f->head.db = (uint8_t)(i == 1 ? 1 : 8 + i); /* Each has its own keys. */
        for (const char *const *line = transcripts[i]; *line != NULL; line++) {
            assert_eval(f, *line);
        }
    }
}

static bool is_in_a_transcript(const char *name)
{
    char word[40], text[200];

    (void)snprintf(word, sizeof word, "; %s;", name);
    for (size_t i = 0; i < KV_ARRAY_COUNT(transcripts); i++) {
        for (const char *const *line = transcripts[i]; *line != NULL; line++) {
            (void)snprintf(text, sizeof text, "; %s", *line);
            for (const char *end = "; "; *end != '\0'; end++) {
                word[strlen(word) - 1] = *end;
                if (strstr(text, word) != NULL) {
                    return true;
                }
            }
        }
    }
    return false;
}

static void each_command_is_in_a_transcript_or_refused(void **state)
{
    struct fake_eval *f = *state;

    for (uint32_t i = 0; i < eval_commands_count; i++) {
        const struct eval_command *c = &eval_commands[i];

        if (c->execute == NULL) {
            fake_eval_add(f, "%s%.*s", c->name, 2 * (abs(c->arity) - 1), " 1 1 1 1");
            assert_replies(f, c->name, "-ERR This Redis command is not allowed...");
        } else if (!is_in_a_transcript(c->name)) {
            fail_msg("%s is in no transcript", c->name);
        }
    }
}

/* ---- keys that are accessed, named and reported ---- */

/* Sets of keys are lines of text: "\nkey\nkey\n". */
struct key_set {
    char text[512];
};

static struct key_set accessed;

static bool key_set_has(const struct key_set *set, struct kv_bytes key)
{
    char line[64];

    (void)snprintf(line, sizeof line, "\n%.*s\n", (int)key.len, (const char *)key.data);
    return strstr(set->text, line) != NULL;
}

static void key_set_add(void *ctx, struct kv_bytes key)
{
    struct key_set *set = ctx;
    size_t len = strlen(set->text);

    if (!key_set_has(set, key)) {
        (void)snprintf(set->text + len, sizeof set->text - len, "%.*s\n", (int)key.len,
                       (const char *)key.data);
    }
}

static bool key_set_contains(const struct key_set *set, const struct key_set *subset)
{
    for (const char *at = subset->text + 1; *at != '\0'; at = strchr(at, '\n') + 1) {
        if (!key_set_has(set, kv_bytes(at, strcspn(at, "\n")))) {
            return false;
        }
    }
    return true;
}

static int recording_get(void *ctx, uint8_t kind, struct kv_bytes key,
                         struct arena *arena, struct eval_row *out)
{
    if (kind == ROW_KV) {
        key_set_add(&accessed, key);
    }
    return fake_eval_get(ctx, kind, key, arena, out);
}

/* Runs one command after `wrapper`, and compares its audit report with the keys that
 * were read or changed and with the keys that the command names. */
static void check_report(struct fake_eval *f, const char *wrapper, const char *command)
{
    struct key_set named = {"\n"}, reported = {"\n"};
    const struct eval_command *c =
        eval_command_find(kv_bytes(command, strcspn(command, " ")));
    bool in_script = strncmp(wrapper, "eval", 4) == 0, has_walk = false, has_failed;
    struct eval_audit_record record;
    struct kv_bytes report;

    if (c == NULL || (c->flags & CMD_OURS) != 0) {
        return;
    }
    if (strcmp(wrapper, "multi") == 0) {
        fake_eval_add(f, "kvd.exec 1");
    }
    fake_eval_add(f, "%s %s", strcmp(wrapper, "multi") == 0 ? "" : wrapper, command);
    eval_keys_each(buf_bytes(&f->body), &f->arena, key_set_add, &named);
    accessed = (struct key_set){"\n"};
    assert_int_equal(fake_eval_body(f, buf_bytes(&f->body)), 0);
    for (const struct eval_key *k = f->result.changed; k != NULL; k = k->next_changed) {
        if (k->named.kind == ROW_KV) {
            key_set_add(&accessed, k->named.name);
        }
    }
    has_failed = f->result.replies.data[0] == '-';
    report = f->result.audit;
    assert_int_equal(eval_audit_read_header(&report), 0);
    while (eval_audit_read_record(&report, &record)) {
        assert_int_equal(record.outcome,
                         has_failed ? EVAL_AUDIT_FAILED : EVAL_AUDIT_APPLIED);
        has_walk |= record.is_walk;
        if (!record.is_walk) {
            assert_false(key_set_has(&reported, record.key));
            key_set_add(&reported, record.key);
        }
    }
    assert_int_equal(report.len, 0);
    assert_int_equal(has_walk, eval_command_walks(c));
    if (!has_walk && (!key_set_contains(&reported, &accessed) ||
                      !key_set_contains(&reported, &named) ||
                      !key_set_contains(in_script ? &accessed : &named, &reported))) {
        fail_msg("%s %s\naccesses:%snames:%sreports:%s", wrapper, command,
                 accessed.text, named.text, reported.text);
    }
    buf_reset(&f->body);
}

/* The transcripts contain every command. The script declares no KEYS. */
static void every_command_reports_the_keys_that_it_accesses(void **state)
{
    static const char *const wrappers[] = {"", "multi",
                                           "eval 'return redis.call(unpack(ARGV))' 0"};
    struct fake_eval *f = *state;
    struct buf permissions;

    buf_init(&permissions, 64);
    user_permission_append(&permissions,
                           (struct user_permission){.actions = USER_ALL | USER_AUDIT,
                                                    .prefix = kv_bytes_str("{db")});
    user_permission_append(
        &permissions,
        (struct user_permission){.actions = USER_WRITE, .prefix = kv_bytes_str("abc")});
    for (size_t w = 0; w < KV_ARRAY_COUNT(wrappers); w++) {
        fake_eval_close(f);
        fake_eval_open(f);
        f->world.get = recording_get;
        f->world.has_user = true;
        f->world.permissions = buf_bytes(&permissions);
        for (size_t i = 0; i < KV_ARRAY_COUNT(transcripts); i++) {
            f->head.db = (uint8_t)(1 + i);
            for (const char *const *line = transcripts[i]; *line != NULL; line++) {
                const char *arrow = strstr(*line, " -> ");
                char command[200];

                for (const char *at = *line; at < arrow; at += strlen(command) + 2) {
                    (void)snprintf(command, sizeof command, "%.*s",
                                   (int)KV_MIN(strcspn(at, ";"), (size_t)(arrow - at)),
                                   at);
                    check_report(f, wrappers[w], command);
                }
            }
        }
    }
    buf_close(&permissions);
}

static void the_table_is_ascending_and_each_name_is_found(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < eval_commands_count; i++) {
        assert_true(i == 0 ||
                    strcmp(eval_commands[i - 1].name, eval_commands[i].name) < 0);
        assert_ptr_equal(eval_command_find(kv_bytes_str(eval_commands[i].name)),
                         &eval_commands[i]);
    }
    assert_null(eval_command_find(kv_bytes_str("")));
    assert_null(eval_command_find(kv_bytes("get", 4)));
}

static void resp3_has_its_own_types(void **state)
{
    struct fake_eval *f = *state;

    f->head.flags = EVAL_RESP3;
    assert_eval(f, "hset h a 1; hgetall h; sadd s a; smembers s -> :1 %1 a 1 :1 ~1 a");
    assert_eval(f, "zadd z 1.5 a; zrange z 0 0 withscores -> :1 *1 *2 a ,1.5");
    assert_eval(f, "zscan z 0; zpopmin z; bf.add f a -> *2 0 *2 a 1.5 *2 a ,1.5 #t");
}

static void patterns_match_as_in_redis(void **state)
{
    static const char *const cases[][3] = {{"*", "", "y"},      {"a*b*c", "abxbc", "y"},
                                           {"a*b", "abc", ""},  {"?", "", ""},
                                           {"[c-a]", "b", "y"}, {"[^a]", "a", ""},
                                           {"\\*", "*", "y"},   {"\\*", "a", ""},
                                           {"[\\]]", "]", "y"}, {"[a", "a", "y"}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        assert_int_equal(
            eval_glob(kv_bytes_str(cases[i][0]), kv_bytes_str(cases[i][1])),
            cases[i][2][0] == 'y');
    }
    assert_false(
        eval_glob(kv_bytes_str("*x*x*x*x*x*x*x*x*x*x*x*x*y"), many_bytes(480)));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        EVAL_TEST(commands_answer_as_the_transcripts_say),
        EVAL_TEST(each_command_is_in_a_transcript_or_refused),
        EVAL_TEST(every_command_reports_the_keys_that_it_accesses),
        EVAL_TEST(the_table_is_ascending_and_each_name_is_found),
        EVAL_TEST(resp3_has_its_own_types),
        EVAL_TEST(patterns_match_as_in_redis),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/eval_commands", tests, NULL, NULL);
}
