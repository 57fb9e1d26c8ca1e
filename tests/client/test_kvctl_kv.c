/* tests/client/test_kvctl_kv.c - values, keys and lines too long for golden files. */
#include "tests/lib/kvctl_fixture.h"

enum {
    MIB = 1024 * 1024,
    KEY_MAX = 480,
};

static char words[OWN_MAX];

static const char *long_key(char letter, size_t len)
{
    static char key[2 * KEY_MAX];

    memset(key, letter, len);
    key[len] = '\0';
    return key;
}

static void stdin_gives_one_mib_at_most(void **state)
{
    struct box *box = *state;
    int file = open("value", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    struct stat st;

    box->runs_here = true;
    box->stdin_path = "value";
    assert_int_equal(ftruncate(file, MIB), 0);
    assert_int_equal(run(box, "put k -"), 0);
    assert_int_equal(ftruncate(file, MIB + 1), 0);
    assert_int_equal(run(box, "put k -"), CTL_USAGE);
    assert_string_equal(box->err, "kvctl: the value from stdin is longer than 1 MiB; "
                                  "split it over several keys\n");
    assert_int_equal(run(box, "get k --raw"), 0);
    assert_int_equal(stat("out", &st), 0);
    assert_int_equal(st.st_size, MIB);
    (void)close(file);
    assert_int_equal(unlink("value"), 0);
}

static void range_continues_after_the_longest_key(void **state)
{
    struct box *box = *state;

    box->runs_here = true;
    fake_server_put(box->server, long_key('a', KEY_MAX), "1");
    fake_server_put(box->server, "b", "2");
    fake_server_limit(box->server, 1);
    assert_int_equal(run(box, "range"), 0);
    (void)snprintf(words, sizeof words, "%s\t1\nb\t2\n", long_key('a', KEY_MAX));
    assert_string_equal(box->out, words);
}

static void a_prefix_is_as_long_as_a_key_at_most(void **state)
{
    struct box *box = *state;

    box->runs_here = true;
    fake_server_put(box->server, long_key('a', KEY_MAX), "1");
    (void)snprintf(words, sizeof words, "count --prefix %s", long_key('a', KEY_MAX));
    assert_int_equal(run(box, words), 0);
    assert_string_equal(box->out, "1\n");
    (void)snprintf(words, sizeof words, "range --prefix %s",
                   long_key('a', KEY_MAX + 1));
    assert_int_equal(run(box, words), CTL_USAGE);
    assert_string_equal(box->err, "kvctl: the prefix is longer than 480 bytes\n");
}

static void a_line_has_1024_words_at_most(void **state)
{
    struct box *box = *state;
    size_t len = (size_t)snprintf(words, sizeof words, "get");

    box->runs_here = true;
    for (int i = 0; i < CTL_WORDS_MAX; i++) {
        len += (size_t)snprintf(words + len, sizeof words - len, " k");
    }
    assert_int_equal(run(box, words), CTL_USAGE);
    assert_string_equal(box->err, "kvctl: too many arguments; usage: kvctl get KEY\n");
    (void)snprintf(words + len, sizeof words - len, " k");
    assert_int_equal(run(box, words), CTL_USAGE);
    assert_string_equal(box->err, "kvctl: too many arguments; see: kvctl help get\n");
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(stdin_gives_one_mib_at_most),
    WITH_BOX(range_continues_after_the_longest_key),
    WITH_BOX(a_prefix_is_as_long_as_a_key_at_most),
    WITH_BOX(a_line_has_1024_words_at_most),
};

BOX_MAIN("client/kvctl_kv", tests)
