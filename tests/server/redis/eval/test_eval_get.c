/* tests/server/redis/eval/test_eval_get.c - the fast path of GET agrees with the
 * general path, which the spelling "Get" takes. */
#include "rpc/slot.h"
#include "server/redis/eval/eval_internal.h"
#include "tests/lib/eval_fixture.h"

struct outcome {
    int rc;
    bool is_short;
    struct buf replies;
};

/* Evaluates the commands after replacing the command name at byte 8. */
static void evaluate(struct fake_eval *f, struct kv_bytes commands,
                     const char *spelling, struct outcome *out)
{
    struct eval_result result;
    struct buf body;

    buf_init(&body, FAKE_EVAL_BYTES_MAX);
    eval_header_encode(&body, &f->head);
    buf_append_bytes(&body, commands);
    memcpy(body.data + EVAL_HEADER_BYTES + 8, spelling, 3);
    f->run->last = NULL;
    out->rc = eval_evaluate(f->run, &f->world, buf_bytes(&body), &result);
    out->is_short = f->run->last == NULL && result.count == 1 && result.work > 0;
    buf_init(&out->replies, FAKE_EVAL_BYTES_MAX);
    assert_int_equal(buf_grow(&out->replies, 1), 0);
    if (out->rc == 0) {
        assert_int_equal(result.effects.len + result.published.len, 0);
        assert_null(result.changed);
        buf_append_bytes(&out->replies, result.replies);
    }
    eval_result_release(f->run);
    buf_close(&body);
}

/* Returns whether the fast path was taken. */
static bool agree_on(struct fake_eval *f, struct kv_bytes commands)
{
    struct outcome usual, other;

    evaluate(f, commands, "Get", &usual);
    for (int i = 0; i < 2; i++) {
        evaluate(f, commands, i == 0 ? "get" : "GET", &other);
        assert_int_equal(other.rc, usual.rc);
        assert_int_equal(other.replies.len, usual.replies.len);
        assert_memory_equal(other.replies.data, usual.replies.data, usual.replies.len);
        buf_close(&other.replies);
    }
    buf_close(&usual.replies);
    return other.is_short;
}

static bool agree(struct fake_eval *f, struct kv_bytes key)
{
    struct kv_bytes words[] = {kv_bytes_str("GET"), key};
    struct buf commands;
    bool is_short;

    buf_init(&commands, FAKE_EVAL_BYTES_MAX);
    resp_command(&commands, (struct resp_args){words, 2});
    is_short = agree_on(f, buf_bytes(&commands));
    buf_close(&commands);
    return is_short;
}

static void paths_agree_on_each_row_kind_protocol_and_database(void **state)
{
    static const uint8_t dbs[] = {0, 1, 15};
    struct fake_eval *f = *state;

    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(dbs); i++) {
        f->head = (struct eval_header){.db = dbs[i / 2],
                                       .flags = i % 2 == 0 ? 0 : EVAL_RESP3,
                                       .slot = slot_of(kv_bytes_str("a"))};
        f->world.may_write = true;
        fake_eval_add_with(f, "set {a}large", many_bytes(KV_VALUE_BYTES_MAX));
        (void)fake_eval_run(f);
        fake_eval_add_with(f, "set {a}magic",
                           kv_bytes(OBJECT_MAGIC "hh", OBJECT_MAGIC_BYTES + 2));
        assert_eval(
            f, "set a text; set {a}empty ''; set {a}ends x px 5; hset {a}hash f v -> "
               "+OK +OK +OK +OK...");
        f->world.may_write = false;
        assert_true(agree(f, kv_bytes_str("a")) && agree(f, kv_bytes_str("{a}none")));
        assert_true(agree(f, kv_bytes_str("{a}empty")));
        assert_true(agree(f, kv_bytes_str("{a}large")));
        assert_false(agree(f, kv_bytes_str("{a}hash")));
        assert_false(agree(f, kv_bytes_str("{a}magic")));
        assert_int_equal(agree(f, kv_bytes_str("b")), f->head.db != 0);
        for (uint64_t ms = 4; ms <= 6; ms++) {
            f->world.gone_ms = f->world.now_ms + ms;
            assert_true(agree(f, kv_bytes_str("{a}ends")));
        }
        f->world.gone_ms = f->world.now_ms;
    }
}

static void paths_agree_on_keys_of_each_length(void **state)
{
    struct fake_eval *f = *state;

    f->world.may_write = false;
    for (size_t i = 0; i < 2 * 1002; i++) {
        struct kv_bytes key = many_bytes(i / 2);
        size_t most = KV_KEY_BYTES_MAX - (i % 2) * strlen("{db1}");

        f->head = (struct eval_header){.db = i % 2, .slot = slot_of(key)};
        assert_int_equal(agree(f, key), key.len > 0 && key.len <= most);
    }
}

static void permissions_fences_and_errors_count(void **state)
{
    struct fake_eval *f = *state;
    struct kv_bytes key = kv_bytes_str("a");

    assert_eval(f, "set a secret -> +OK");
    f->world.may_write = false;
    f->world.has_user = true; /* A user without permissions. */
    f->world.user = kv_bytes_str("ann");
    assert_false(agree(f, key));
    f->world.has_user = false;
    f->world.is_fenced = true;
    assert_false(agree(f, key));
    f->world.is_fenced = false;
    f->error = KV_EDAMAGED;
    (void)agree(f, key);
}

static void paths_agree_on_truncated_and_altered_commands(void **state)
{
    static const char whole[] = "*2\r\n$3\r\nGET\r\n$10\r\n0123456789\r\n*";
    uint8_t changed[sizeof whole];
    struct fake_eval *f = *state;

    assert_eval(f, "set 0123456789 x -> +OK");
    f->world.may_write = false;
    for (size_t len = 11; len < sizeof whole; len++) {
        assert_int_equal(agree_on(f, kv_bytes(whole, len)), len == sizeof whole - 2);
    }
    for (size_t i = 0; i < 256 * (sizeof whole - 2); i++) {
        memcpy(changed, whole, sizeof whole);
        changed[i / 256] = (uint8_t)i;
        (void)agree_on(f, kv_bytes(changed, sizeof whole - 2));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        EVAL_TEST(paths_agree_on_each_row_kind_protocol_and_database),
        EVAL_TEST(paths_agree_on_keys_of_each_length),
        EVAL_TEST(permissions_fences_and_errors_count),
        EVAL_TEST(paths_agree_on_truncated_and_altered_commands),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
