/* tests/client/test_kvctl_call.c - kvctl's exit status and message for each error, and
 * its size limits. */
#include "client/kvctl/core/fence.h"
#include "client/start.h"
#include "common/util/suggest.h"
#include "tests/lib/kvctl_fixture.h"

#include <sys/mman.h>

#include "client/kvctl/core/call.h"
#include "common/base/arena.h"
#include "rpc/event.h"
#include "tests/lib/replies.h"

#define EVERY_OP (-1)

/* The expected message of ctl_result_fail() for key "k" and the error text "why". */
struct failure {
    int op; /* enum kv_op, or EVERY_OP that has no row before this one. */
    int error;
    enum kv_result_outcome outcome;
    uint32_t sendings;
    int status;
    const char *next; /* Follows the error text. */
};

static const struct failure failures[] = {
    {KV_OP_LOCK, KV_ERR_UNKNOWN, KV_UNKNOWN, 1, 4, ". Try: kvctl status"},
    {EVERY_OP, KV_ERR_UNKNOWN, KV_UNKNOWN, 1, 5, ""},
    /* Certainly not done. */
    {KV_OP_INCR, KV_ERR_BAD_REQUEST, KV_NOT_DONE, 1, 4, ". Try: kvctl get k"},
    {KV_OP_INCR, KV_ERR_OVERFLOW, KV_NOT_DONE, 1, 4, ". Try: kvctl get k"},
    {KV_OP_INCR, KV_ERR_TOO_LARGE, KV_NOT_DONE, 1, 4, ". Try: kvctl get k"},
    {EVERY_OP, KV_ERR_BAD_REQUEST, KV_NOT_DONE, 1, 4, ". See: kvctl help"},
    {EVERY_OP, KV_ERR_OVERFLOW, KV_NOT_DONE, 1, 4, ". See: kvctl help"},
    {EVERY_OP, KV_ERR_TOO_LARGE, KV_NOT_DONE, 1, 4, ". See: kvctl help"},
    {EVERY_OP, KV_ERR_TOO_LARGE, KV_NOT_DONE, 0, 2, ". See: kvctl help"},
    {EVERY_OP, KV_ERR_INVALID, KV_NOT_DONE, 0, 2, ". See: kvctl help"},
    {EVERY_OP, KV_ERR_CROSS_SLOT, KV_NOT_DONE, 1, 4, ""},
    {EVERY_OP, KV_ERR_FENCED, KV_NOT_DONE, 1, 4, ""},
    {EVERY_OP, KV_ERR_BAD_QUORUM, KV_NOT_DONE, 1, 4, ". Try: kvctl status"},
    {EVERY_OP, KV_ERR_NO_LEADER, KV_NOT_DONE, 0, 4, ". Try: kvctl status"},
    {EVERY_OP, KV_ERR_CONNECT, KV_NOT_DONE, 1, 4, ". Try: kvctl status"},
    {EVERY_OP, KV_ERR_DENIED, KV_NOT_DONE, 1, 6, ""},
    {EVERY_OP, KV_ERR_DAMAGED, KV_NOT_DONE, 1, 7, ""},
    {EVERY_OP, KV_ERR_IO, KV_NOT_DONE, 0, 7, ""},
    {EVERY_OP, KV_ERR_PROTOCOL, KV_NOT_DONE, 1, 7, ""},
    {EVERY_OP, KV_ERR_NO_MEMORY, KV_NOT_DONE, 0, 7, ""},
};

/* What a call prints to stderr. */
static int failure_print(struct ctl *ctl, const struct kv_result *r, char *out,
                         size_t room)
{
    int file = memfd_create("stderr", MFD_CLOEXEC);
    int before = dup(STDERR_FILENO);
    int status;
    ssize_t len;

    assert_true(file >= 0 && before >= 0);
    assert_int_equal(dup2(file, STDERR_FILENO), STDERR_FILENO);
    status = ctl_result_fail(ctl, r);
    assert_int_equal(dup2(before, STDERR_FILENO), STDERR_FILENO);
    len = pread(file, out, room - 1, 0);
    assert_true(len >= 0);
    out[len] = '\0';
    (void)close(before);
    (void)close(file);
    return status;
}

static void assert_failure(const struct failure *f, enum kv_op op, const char *text)
{
    static struct ctl ctl = {.words = {"k"}, .words_count = 1};
    const struct kv_result r = {.op = op,
                                .error = f->error,
                                .outcome = f->outcome,
                                .sendings = f->sendings,
                                .endpoint = "",
                                .text = text};
    const char *next = strstr(text, "; do this") != NULL ? "" : f->next;
    char got[256];
    char wanted[256];

    /* One mark ends a sentence. */
    (void)snprintf(wanted, sizeof wanted, "kvctl: %s%s%s\n",
                   f->status == CTL_AUTH ? "DENIED " : "", text,
                   next + (text[strlen(text) - 1] == '?' && next[0] == '.'));
    arena_init(&ctl.arena, 1024, 0);
    assert_int_equal(failure_print(&ctl, &r, got, sizeof got), f->status);
    arena_close(&ctl.arena);
    assert_string_equal(got, wanted);
}

static void each_error_has_a_status_and_a_next_step(void **state)
{
    static const enum kv_op ops[] = {KV_OP_GET,    KV_OP_PUT,      KV_OP_DEL,
                                     KV_OP_CAS,    KV_OP_INCR,     KV_OP_RANGE,
                                     KV_OP_COUNT,  KV_OP_DELRANGE, KV_OP_GETSET,
                                     KV_OP_STATUS, KV_OP_LOCK};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(failures); i++) {
        const struct failure *f = &failures[i];

        for (size_t k = 0; k < KV_ARRAY_COUNT(ops); k++) {
            bool is_meant = f->op == EVERY_OP || f->op == (int)ops[k];

            for (size_t j = 0; j < i && f->op == EVERY_OP; j++) {
                is_meant =
                    is_meant &&
                    !(failures[j].op == (int)ops[k] &&
                      failures[j].outcome == f->outcome &&
                      (failures[j].error == f->error || f->outcome == KV_UNKNOWN));
            }
            if (is_meant) {
                assert_failure(f, ops[k], "why");
                assert_failure(f, ops[k], "why?");
                assert_failure(f, ops[k], "why; do this");
                assert_failure(f, ops[k], "why; nothing was changed");
                assert_failure(f, ops[k], "key \"a; b\" is why");
            }
        }
    }
}

/* A fence goes with the operations on keys, and the outer fences with those that write.
 * The lists are written out, so that a change of the method table shows here. */
static void each_operation_takes_the_fences_that_its_method_accepts(void **state)
{
    static const char reads[] = " kv.get kv.range kv.count lock.list ";
    static const char writes[] =
        " kv.put kv.del kv.cas kv.incr kv.txn kv.add kv.getset "
        "kv.touch kv.delrange ";
    struct ctl ctl = {.given = CTL_BIT(FENCE), .values = {[CTL_OPT_FENCE] = "inner:2"}};
    enum kv_op op = KV_OP_GET;

    (void)state;
    arena_init(&ctl.arena, 1024, 0);
    assert_int_equal(setenv("KVCTL_FENCE", "outer:1", 1), 0);
    for (; start_method(op) != RPC_UNKNOWN; op++) {
        const char *name = rpc_method_name(start_method(op));
        struct kv_request request = kv_request_make(op, kv_str("k"));

        assert_int_equal(ctl_takes_fence(op),
                         suggest_one_of(name, reads) || suggest_one_of(name, writes));
        if (ctl_takes_fence(op)) {
            assert_int_equal(ctl_fence(&ctl, &request), CTL_OK);
            assert_int_equal(request.fence_token, 2);
            assert_true((request.change & KV_CHANGE_OUTER_FENCES) != 0);
        }
    }
    assert_true(op > KV_OP_NODE_UNDRAIN);
    arena_close(&ctl.arena);
}

/* ---- as much as there may be ---- */

/* The command, with so many bytes for its %s. */
static int run_long(struct box *box, const char *format, size_t bytes)
{
    char word[512];
    char line[OWN_MAX];
    const char *at = strstr(format, "%s");

    memset(word, 'k', bytes);
    word[bytes] = '\0';
    (void)snprintf(line, sizeof line, "%.*s%s%s", (int)(at - format), format, word,
                   at + 2);
    return run(box, line);
}

static void keys_and_bounds_have_up_to_480_bytes(void **state)
{
    static const struct {
        const char *line;
        int status; /* With 480 bytes. */
    } rows[] = {{"get %s", 1},
                {"put %s v", 0},
                {"range --prefix %s", 0},
                {"count --prefix %s", 0},
                {"export %s", 0},
                {"del --prefix %s", 0},
                {"del --range %s l", 1},
                {"del --range a %s", 1}};
    struct box *box = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(run_long(box, rows[i].line, 480), rows[i].status);
        assert_int_equal(run_long(box, rows[i].line, 481), 2);
        assert_message(box, "longer than 480 bytes");
    }
}

static void stdin_holds_up_to_a_mebibyte(void **state)
{
    struct box *box = *state;
    FILE *file = fopen("big", "we");

    assert_non_null(file);
    assert_int_equal(ftruncate(fileno(file), 1024 * 1024), 0);
    box->stdin_path = "big";
    assert_int_equal(run(box, "put k -"), 0);
    assert_int_equal(ftruncate(fileno(file), 1024 * 1024 + 1), 0);
    assert_int_equal(run(box, "put k -"), 2);
    assert_message(box, "the value from stdin is longer than 1 MiB; split it over "
                        "several keys");
    (void)fclose(file);
    (void)unlink("big");
}

/* `txn`, and the words so many times. */
static int run_txn(struct box *box, const char *words, int times)
{
    char line[OWN_MAX] = "txn";
    size_t len = strlen(line);

    for (int i = 0; i < times; i++) {
        len += (size_t)snprintf(line + len, sizeof line - len, " %s", words);
    }
    return run(box, line);
}

static void limits_a_transaction_to_128_comparisons_and_operations(void **state)
{
    struct box *box = *state;

    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_TXN,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EDENIED,
                                                       .times = FAKE_FOREVER});
    assert_int_equal(run_txn(box, "then get a", 128), 6);
    assert_int_equal(run_txn(box, "then get a", 129), 2);
    assert_message(box, "txn: more than 128 operations");
    assert_int_equal(run_txn(box, "else get a", 128), 6);
    assert_int_equal(run_txn(box, "if rev a = 1", 128), 6);
    assert_int_equal(run_txn(box, "if rev a = 1", 129), 2);
    assert_message(box, "txn: more than 128 comparisons");
    assert_int_equal(run_txn(box, "x", 1024), 2);
    assert_message(box, "txn: expected if, then or else, but found \"x\"");
    assert_int_equal(run_txn(box, "x", 1025), 2);
    assert_message(box, "too many arguments; see: kvctl help txn");
}

/* Sends two values of the given sizes to a watch of "k". */
static void script_values(struct box *box, struct buf *tail, size_t bytes)
{
    const struct rpc_at at = {.group = 1, .node = 1, .level = RPC_STALE};
    const struct kv_bytes pos = kv_bytes_str("A");
    struct rpc_event event = {.type = RPC_EVENT_PUT,
                              .key = kv_bytes_str("k"),
                              .has_value = true,
                              .has_prev = true,
                              .rev = 7};
    struct rpc_event_writer writer;
    struct kv_bytes answer;
    struct buf whole;
    uint32_t msgid;
    uint8_t *value = kv_mem_zalloc(bytes);

    assert_non_null(value);
    memset(value, 'v', bytes);
    event.value = kv_bytes(value, bytes);
    event.prev = event.value;
    buf_init(&whole, 1024);
    rpc_reply_watch(&whole, 0, &at, 5, pos);
    assert_int_equal(rpc_response_split(buf_bytes(&whole), &msgid, &answer), 0);
    buf_reset(tail);
    buf_append_bytes(tail, answer);
    rpc_event_begin(&writer, tail, 5);
    rpc_event_add(&writer, &event);
    rpc_event_end(&writer, pos);
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_WATCH,
                                                       .action = FAKE_TAIL,
                                                       .tail = buf_bytes(tail)});
    buf_close(&whole);
    kv_mem_free(value);
}

static void values_of_less_than_64_kib_are_variables(void **state)
{
    static const char line[] = "watch k --count 1 --prev -- sh -c 'wc -c; echo "
                               "${#KVCTL_VALUE} ${#KVCTL_PREV}'";
    struct box *box = *state;
    struct buf tail;

    buf_init(&tail, 1024 * 1024);
    script_values(box, &tail, 65535);
    assert_int_equal(run(box, line), 0);
    assert_string_equal(box->out, "65535\n65535 65535\n");
    script_values(box, &tail, 65536);
    assert_int_equal(run(box, line), 0);
    assert_string_equal(box->out, "65536\n0 0\n");
    buf_close(&tail);
}

/* The command under a lock does not outlive kvctl. */
static void a_command_ends_when_kvctl_is_killed(void **state)
{
    struct box *box = *state;
    struct buf whole;
    struct kv_bytes answer;
    uint32_t msgid;
    const struct rpc_at at = {.group = 1, .node = 1};
    const struct rpc_lock_result lock = {.acquired = true, .token = 7, .ttl_ms = 60000};

    buf_init(&whole, 1024);
    rpc_reply_acquire(&whole, 0, &at, &lock);
    assert_int_equal(rpc_response_split(buf_bytes(&whole), &msgid, &answer), 0);
    fake_server_script(box->server, (struct fake_step){.method = RPC_LOCK_ACQUIRE,
                                                       .action = FAKE_TAIL,
                                                       .tail = answer});
    assert_int_equal(run(box, "lock l -- sh -c 'trap \"echo ended; exit\" TERM; kill "
                              "-KILL $PPID; while :; do sleep 0.05; done'"),
                     -SIGKILL);
    for (int i = 0; strcmp(box->out, "ended\n") != 0; i++) {
        assert_true(i < 60000);
        (void)usleep(1000);
        (void)slurp("out", box->out);
    }
    buf_close(&whole);
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(values_of_less_than_64_kib_are_variables),
    WITH_BOX(a_command_ends_when_kvctl_is_killed),
    cmocka_unit_test(each_error_has_a_status_and_a_next_step),
    WITH_BOX(each_operation_takes_the_fences_that_its_method_accepts),
    WITH_BOX(keys_and_bounds_have_up_to_480_bytes),
    WITH_BOX(stdin_holds_up_to_a_mebibyte),
    WITH_BOX(limits_a_transaction_to_128_comparisons_and_operations),
};

BOX_MAIN("client/kvctl_call", tests)
