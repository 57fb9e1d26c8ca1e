/* tests/server/redis/test_redis_acl.c - Redis clients with authentication required.
 * Tier: test, asan-long */
#include "common/base/step_size.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"

#define WRONGPASS "-WRONGPASS invalid username-password pair or user is disabled."
#define NOAUTH    "-NOAUTH Authentication required."

static void logins_count_from_their_place_in_a_pipeline(void **state)
{
    struct net *net = *state;
    struct net_client *c = connect_tls(net, follower_of(net, "a"), NULL);

    user_put(net, "ann", "rw:a");
    user_put(net, "default", "rw:b");
    assert_asks(c, "get a\nnope\nauth ann kvd_no\nget a",
                NOAUTH " " NOAUTH " " WRONGPASS " " NOAUTH);
    assert_has(ask(net, c, "hello 3"), "-NOAUTH HELLO");
    assert_asks(c, "auth ann " SECRET "\nset a 1\nauth " SECRET "\nset b 2\nacl whoami",
                "+OK +OK +OK +OK default");
    assert_has(ask(net, c, "get a"), "-NOPERM user default lacks the read permission");
    assert_has(ask(net, c, "hello 3 auth ann " SECRET "\nget a"), "*0 1");
    assert_asks(c, "reset\nget a", "+RESET " NOAUTH);
    c = connect_tls(net, 1, "ann");
    assert_asks(c, "auth " SECRET "\nreset\nacl whoami", "+OK +RESET ann");
}

/* Runs every command that has a key, in three wrappers, on keys of every type. A user
 * without permission gets NOPERM or the reply for a missing key, and changes
 * nothing. */
static void no_command_reaches_another_users_keys(void **state)
{
    static const char *const makes[] = {"set k 71 ex 900", "hset k 71 71", "sadd k 71",
                                        "zadd k 71 71", "bf.add k 71"};
    static const char *const tails[] = {
        "k",       "k 1",    "k k",       "k 1 1",   "k 0 -1", "k my", "my k",
        "k my 71", "my 1 k", "k 0.1 100", "usage k", "k - +",  "1 k",  "k 1 my"};
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *c;
    char line[256], rev[64];

    user_put(net, "ann", "*:{db1}my");
    c = connect_tls(net, 2, "ann");
    assert_asks(root, "select 1", "+OK");
    assert_asks(c, "select 1", "+OK");
    for (size_t i = 0; i < KV_ARRAY_COUNT(makes) * eval_commands_count; i++) {
        const struct eval_command *command = &eval_commands[i % eval_commands_count];
        bool is_refused = false;

        if (command == eval_commands) {
            say(net, root, "del k\n%s\n", makes[i / eval_commands_count]);
            (void)hear(net, root, 2);
            (void)snprintf(rev, sizeof rev, "%s", ask(net, root, "kvd rev k"));
        }
        if (command->key_first == 0 || command->execute == NULL ||
            (command->flags & CMD_OURS) != 0) {
            continue;
        }
        for (size_t t = 0; t < KV_ARRAY_COUNT(tails); t++) {
            const char *said;

            (void)snprintf(line, sizeof line, "del my\n%s %s\nget my\ntype my",
                           command->name, tails[t]);
            said = ask(net, c, line);
            is_refused |= strstr(said, "-NOPERM") != NULL;
            assert_true(strstr(said, "71") == NULL || strstr(tails[t], "71") != NULL);
            assert_true(tails[t][0] != 'k' || strstr(said, " -") == said + 2);
        }
        if (!is_refused) {
            fail_msg("%s was never refused", command->name);
        }
        assert_asks(root, "kvd rev k", rev);
    }
}

static void each_command_needs_exactly_its_permissions(void **state)
{
    static const struct {
        const char *line, *needs;
    } rows[] = {
        {"get k", "r"},
        {"exists k", "r"},
        {"kvd rev k", "r"},
        {"watch k", "r"},
        {"set k 1", "w"},
        {"set k 1 xx keepttl", "w"},
        {"setnx k 1", "w"},
        {"persist k", "w"},
        {"set k 1 get", "rw"},
        {"incr k", "rw"},
        {"append k 1", "rw"},
        {"set k 1 ex 5", "wd"},
        {"expire k 5", "wd"},
        {"getex k ex 5", "rwd"},
        {"del k", "d"},
        {"getdel k", "rd"},
        {"rename k k2", "rwd"},
        {"kvd once n incr k", "rw"},
        {"eval \"return redis.call('incr', 'k')\" 0", "rw"},
        {"eval \"return redis.pcall('del', 'k') and 1\" 0", "d"},
        {"eval \"return redis.call('publish', 'k', 1)\" 0", "w"},
        {"publish k 1", "w"},
    };
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *c;
    char words[64];

    user_put(net, "ann", "");
    c = connect_tls(net, follower_of(net, "k"), "ann");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        bool has_two = strstr(rows[i].line, "k2") != NULL;

        (void)ask(net, root,
                  has_two ? "select 1\nset k 1 ex 900" : "select 0\nset k 1 ex 900");
        (void)ask(net, c, has_two ? "unwatch\nselect 1" : "unwatch\nselect 0");
        for (const char *lacking = rows[i].needs; *lacking != '\0'; lacking++) {
            (void)snprintf(words, sizeof words, "rwdln: w:other");
            *strchr(words, *lacking) = 'U';
            user_put(net, "ann", words);
            assert_has(ask(net, c, rows[i].line), "-NOPERM user ann lacks the");
        }
        (void)snprintf(words, sizeof words, "%s:%sk", rows[i].needs,
                       has_two ? "{db1}" : "");
        user_put(net, "ann", words);
        assert_int_not_equal(ask(net, c, rows[i].line)[0], '-');
    }
}

static void a_refused_unit_leaves_nothing(void **state)
{
    struct net *net = *state;
    struct net_client *c;

    user_put(net, "ann", "*:{db1}a r:{db1}b");
    user_put(net, "bob", "*:{db1}b");
    c = connect_tls(net, 1, "ann");
    assert_has(ask(net, c, "select 1\nmulti\nset a 1\nset b 1\nexec"),
               "+QUEUED -NOPERM");
    assert_has(ask(net, c, "mset a 1 b 1"), "-NOPERM");
    assert_has(
        ask(net, c, "eval \"redis.call('set','a',1) redis.pcall('set','b',1)\" 0"),
        "-NOPERM");
    assert_has(ask(net, c, "sadd a2 x\nsmove a2 b x"), ":1 -NOPERM");
    assert_asks(c, "mget a b\nscard a2\nkvd once n incr a", "*2 _ _ :1 :1");
    assert_has(ask(net, c, "kvd fence l 1 incr a"),
               "-NOPERM user ann lacks the lock permission on l");
    user_put(net, "eve", "*:e");
    assert_has(ask(net, connect_tls(net, 1, "eve"), "set e 1\ndel e z\nget e"),
               "+OK -NOPERM");
    assert_asks(connect_tls(net, 1, "eve"), "get e", "1");
    assert_has(ask(net, connect_tls(net, 1, "bob"), "select 1\nkvd once n incr a"),
               "+OK -ERR");
}

static void scans_and_flushes_cover_only_permitted_keys(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *c;

    user_put(net, "ann", "r:{db1}b rd:{db1}d rd:y");
    c = connect_tls(net, 2, "ann");
    assert_asks(root, "set x 1\nset y 1\nset z 1\nselect 1\nmset a 1 b 1 c 1 d 1 e 1",
                "+OK +OK +OK +OK +OK");
    assert_asks(c, "keys *\nscan 0 count 100\nrandomkey", "*1 y *2 0 *1 y y");
    assert_asks(c, "select 1\nkeys *\ndbsize\nkeys c*", "+OK *2 b d :2 *0");
    assert_asks(c, "multi\ndbsize\nkeys [a-c]\nflushdb\nexec",
                "+OK +QUEUED +QUEUED +QUEUED *3 :2 *1 b +OK");
    assert_asks(root, "keys *\nset d2 1", "*4 a b c e +OK");
    assert_asks(c, "flushall", "+OK");
    assert_asks(root, "keys *\nselect 0\nmget x y z", "*4 a b c e +OK *3 1 _ 1");
}

static void acl_check_cmd_tells_whether_a_command_would_be_denied(void **state)
{
    static const char *const rows[][2] = {
        {"'get', 'r'", ":1"},          {"'get', 'w'", "_"},
        {"'set', 'r', 1", "_"},        {"'set', 'w', 1", ":1"},
        {"'incr', 'w'", "_"},          {"'set', 'w', 1, 'ex', 9", "_"},
        {"'del', 'b'", "_"},           {"'hdel', 'b', 'f'", "_"},
        {"'hset', 'b', 'g', 1", ":1"}, {"'publish', 'x', 1", "_"},
        {"'script', 'flush'", "_"},
    };
    struct net *net = *state;
    struct net_client *c;
    char line[256];

    user_put(net, "ann", "r:r w:w rw:b");
    c = connect_tls(net, 2, "ann");
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        (void)snprintf(line, sizeof line,
                       "eval \"redis.call('hset', 'b', 'f', 1) return "
                       "redis.acl_check_cmd(%s)\" 1 b",
                       rows[i][0]);
        assert_asks(c, line, rows[i][1]);
    }
    assert_asks(c, "hgetall b", "*2 f 1");
    assert_asks(
        c,
        "eval \"redis.call('bf.add', 'b2', 1) return redis.acl_check_cmd('bf.add', "
        "'b2', 2)\" 1 b2",
        ":1");
    assert_asks(
        c,
        "eval \"redis.call('hset', 'b3', 'f', 1) return redis.acl_check_cmd('hdel', "
        "'b3', 'f')\" 1 b3",
        "_");
}

static void subscribers_hear_what_they_may_watch(void **state)
{
    struct net *net = *state;
    struct net_client *root = connect_tls(net, 1, "root"), *c;

    user_put(net, "ann", "n:my");
    c = connect_tls(net, 2, "ann");
    assert_has(ask(net, c, "subscribe other"),
               "-NOPERM user ann lacks the watch permission on this channel");
    assert_has(ask(net, c, "psubscribe o*"), "-NOPERM");
    assert_has(ask(net, connect_tls(net, 2, "root"), "subscribe other"),
               "subscribe other");
    assert_asks(c, "pubsub channels\npubsub numsub other", "*0 *2 other :0");
    assert_has(ask(net, c, "psubscribe *\nsubscribe __keyevent@0__:set"), ":2");
    net_run_ms(net, 100);
    (void)ask(net, root, "set other 1\npublish other 1\npublish my 2\nset mykey 1");
    assert_string_equal(hear(net, c, 2),
                        "*4 pmessage * my 2 *3 message __keyevent@0__:set mykey");
    user_put(net, "ann", "n:m");
    assert_true(c->open);
    user_put(net, "ann", "r:my");
    assert_false(c->open || has_answer(net, c));
}

static void administrative_commands_need_the_admin_permission(void **state)
{
    struct net *net = *state;
    struct net_client *boss, *c;

    user_put(net, "ann", "rw:a/");
    user_put(net, "boss", "A like:ann");
    boss = connect_tls(net, 1, "boss");
    c = connect_tls(net, 1, "ann");
    assert_asks(boss, "acl users\nacl list\nacl getuser eve",
                "*2 ann boss *2 user ann read,write:a/ user boss like:ann admin _");
    assert_asks(boss, "acl getuser ann", "*4 flags *1 on rights read,write:a/");
    assert_has(ask(net, boss, "acl setuser eve"), "kvctl user");
    assert_has(ask(net, c, "acl users"), "-NOPERM user ann lacks the admin permission");
    assert_has(ask(net, c, "script flush"), "-NOPERM");
    assert_null(strstr(ask(net, c, "client list"), "user=boss"));
    assert_has(ask(net, boss, "client list"), "user=ann");
    assert_asks(c, "script load \"return 1\"",
                "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
    assert_asks(connect_tls(net, 2, "ann"),
                "evalsha e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", ":1");
    assert_asks(boss, "script flush", "+OK");
}

static bool audit_has(const struct net_node *n, const char *text)
{
    for (const struct mem_audit_file *f = n->store->audit; f != NULL; f = f->next) {
        if (f->len > 0 && memmem(f->data, f->len, text, strlen(text)) != NULL) {
            return true;
        }
    }
    return false;
}

/* The disks hang in an earlier write. Both INCRs therefore commit together, and the
 * SETs after them are collected in one pass. */
static void sets_are_not_audited_under_another_user(void **state)
{
    struct net *net = *state;
    uint32_t node = leader_of(net, "n");
    struct net_client *ann, *bob;

    step_size_set(UINT32_MAX);
    user_put(net, "ann", "rwU:");
    user_put(net, "bob", "rw:");
    ann = connect_tls(net, node, "ann");
    bob = connect_tls(net, node, "bob");
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, true);
    }
    say(net, connect_tls(net, node, "bob"), "set n 0\n");
    net_run_ms(net, 10);
    say(net, ann, "incr n\nset ann1 1\nset ann2 1\nset ann3 1\n");
    say(net, bob, "incr n\nset bob1 1\nset bob2 1\nset bob3 1\n");
    net_run_ms(net, 10);
    for (uint32_t id = 1; id <= NODES; id++) {
        net_hang(net, id, false);
    }
    assert_string_equal(hear(net, ann, 4), ":1 +OK +OK +OK");
    assert_string_equal(hear(net, bob, 4), ":2 +OK +OK +OK");
    net_run_ms(net, 1000);
    assert_true(audit_has(&net->nodes[node], "ann3"));
    assert_false(audit_has(&net->nodes[node], "bob3"));
    step_size_set(0);
}

REDIS_TESTS_MAIN(AUTH_TEST(logins_count_from_their_place_in_a_pipeline),
                 AUTH_TEST(no_command_reaches_another_users_keys),
                 AUTH_TEST(each_command_needs_exactly_its_permissions),
                 AUTH_TEST(a_refused_unit_leaves_nothing),
                 AUTH_TEST(sets_are_not_audited_under_another_user),
                 AUTH_TEST(scans_and_flushes_cover_only_permitted_keys),
                 AUTH_TEST(acl_check_cmd_tells_whether_a_command_would_be_denied),
                 AUTH_TEST(subscribers_hear_what_they_may_watch),
                 AUTH_TEST(administrative_commands_need_the_admin_permission))
