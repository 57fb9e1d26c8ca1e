/* tests/client/test_kvctl_membership.c - what kvctl says when the cluster is not
 * changed.
 *
 * tests/scenarios/kvctl/045_members.txt has the commands themselves. */
#include "tests/lib/kvctl_fixture.h"

#include "common/base/err.h"

static _Atomic int refusal;

static void refuse_at_the_deadline(struct buf *b, const struct rpc_request *q)
{
    struct rpc_error error = {0};

    /* The requests before the change must leave time for it. libkv waits up to 100 ms
     * longer than the deadline that it sends. */
    fake_clock.elapsed_ms += q->options.deadline_ms + 101;
    rpc_error_set(&error, refusal, "not (now): why");
    rpc_reply_error(b, q->msgid, &error);
}

/* Runs the words against a server that always answers with this error. Only that answer
 * advances the clock, and it leaves no time for a retry. */
static int run_refused(struct box *box, int error, const char *words)
{
    char line[80];
    int status;

    refusal = error;
    fake_server_script(box->server, (struct fake_step){.action = FAKE_SAYS,
                                                       .says = refuse_at_the_deadline,
                                                       .times = FAKE_FOREVER});
    snprintf(line, sizeof line, "%s --timeout 1m", words);
    fake_clock.is_frozen = true;
    fake_clock.timers = TIMERS_HOLD;
    status = run(box, line);
    fake_clock.is_frozen = false;
    fake_clock.timers = TIMERS_REAL;
    fake_server_forget_script(box->server);
    return status;
}

/* Whatever the word before it: what a server says is the whole message. */
static void rejection_shows_the_servers_message(void **state)
{
    static const int errors[] = {
#define ERROR(name, number, word, outcome, text) name,
        KV_ERR_WIRE_MAP(ERROR)
#undef ERROR
    };
    static const char *const words[] = {"node replace 3", "cluster upgrade"};
    struct box *box = *state;

    box->runs_here = true;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(errors); i++) {
        int error = errors[i / 2];
        int status = run_refused(box, error, words[i % 2]);

        if (error == KV_EUNKNOWN) {
            assert_int_equal(status, CTL_UNKNOWN);
            assert_message(box, "it is safe to try again");
        } else if (error == KV_EDENIED || error == KV_EDAMAGED) {
            assert_int_equal(status, error == KV_EDENIED ? CTL_AUTH : CTL_DATA);
            assert_message(box, kv_err_word(error));
        } else {
            assert_int_equal(status, CTL_REFUSED);
            assert_string_equal(box->err, "refused: not (now): why\n");
        }
        assert_int_equal(box->out_len, 0);
    }
}

/* Others say as ever what they asked, and of whom. */
static void other_commands_name_the_method_and_node_in_errors(void **state)
{
    struct box *box = *state;

    box->runs_here = true;
    assert_int_equal(run_refused(box, KV_EBADREQUEST, "cluster set-w 1"), CTL_REFUSED);
    assert_message(box, "cluster.status: BAD_REQUEST: not (now): why (127.0.0.1:");
}

/* Nobody has refused what was never asked. */
static void without_a_server_nothing_is_refused(void **state)
{
    struct box *box = *state;

    box->runs_here = true;
    assert_int_equal(run(box, "node replace 3 --endpoints 127.0.0.1:1"), CTL_CONNECT);
    assert_message(box, "cannot reach any endpoint");
    fake_server_script(box->server, (struct fake_step){.method = RPC_CLUSTER_REPLACE,
                                                       .action = FAKE_DROP});
    assert_int_equal(run(box, "node replace 3"), CTL_UNKNOWN);
    assert_message(box, "it is safe to try again");
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(rejection_shows_the_servers_message),
    WITH_BOX(other_commands_name_the_method_and_node_in_errors),
    WITH_BOX(without_a_server_nothing_is_refused),
};

BOX_MAIN("client/kvctl_membership", tests)
