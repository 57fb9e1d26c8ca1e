/* tests/client/test_kvctl_bench.c - the report of `kvctl bench -o json`. */
#include "tests/lib/kvctl_fixture.h"

/* Runs the line and returns its report, without what `options` must be. */
static json_t *report(struct box *box, const char *line, const char *options)
{
    json_t *wanted = json_loads(options, 0, NULL);
    json_t *json;

    assert_int_equal(run(box, line), 0);
    assert_string_equal(box->err, "");
    json = parse(box);
    assert_non_null(wanted);
    if (!json_equal(json_object_get(json, "options"), wanted)) {
        fail_msg("options: %s", box->out);
    }
    json_decref(wanted);
    (void)json_object_del(json, "options");
    return json;
}

static double number_of(const json_t *object, const char *name)
{
    const json_t *value = json_object_get(object, name);

    assert_true(json_is_number(value));
    return json_number_value(value);
}

/* Quantiles grow, and the histogram holds each call once. */
static void assert_latency(const json_t *latency, int calls)
{
    static const char *const names[] = {"p50", "p90", "p95", "p99", "p99.9", "p99.99"};
    const json_t *pairs = json_object_get(latency, "histogram");
    double max = number_of(latency, "max");
    double before = 0;
    double bound = 0;
    json_int_t sum = 0;
    const json_t *pair;
    size_t i;

    for (i = 0; i < KV_ARRAY_COUNT(names); i++) {
        assert_true(number_of(latency, names[i]) >= before);
        before = number_of(latency, names[i]);
    }
    assert_true(max > 0 && before <= max * 1.01);
    assert_true(number_of(latency, "mean") > 0 && number_of(latency, "mean") <= max);
    json_array_foreach(pairs, i, pair)
    {
        assert_true(json_number_value(json_array_get(pair, 0)) > bound);
        bound = json_number_value(json_array_get(pair, 0));
        sum += json_integer_value(json_array_get(pair, 1));
    }
    assert_int_equal(sum, calls);
    assert_true(bound >= max);
}

static void the_report_has_all_options_and_counts(void **state)
{
    struct box *box = *state;
    json_t *json = report(
        box, "bench --clients 2 --count 100 --warmup 0 --keys 10 -o json",
        "{\"mix\":{\"put\":1},\"clients\":2,\"flight\":1,\"rate\":null,\"keys\":10,"
        "\"spread\":\"uniform\",\"bytes\":256,\"warmup_s\":0.0,\"session\":\"off\","
        "\"routing\":\"leader\",\"connections\":\"separate\",\"seed\":1}");
    json_t *put = json_object_get(json_object_get(json, "ops"), "put");
    double seconds = number_of(json, "elapsed_s");

    assert_int_equal(json_object_size(json_object_get(json, "ops")), 1);
    assert_int_equal((int)number_of(put, "done"), 100);
    assert_int_equal((int)number_of(put, "not_done"), 0);
    assert_int_equal((int)number_of(put, "unknown"), 0);
    assert_true(seconds > 0);
    assert_in_range((int)(number_of(put, "per_s") * seconds + 0.5), 100, 100);
    assert_latency(json_object_get(put, "latency_ms"), 100);
    assert_int_equal(json_object_size(json_object_get(json, "errors")), 0);
    assert_true(number_of(json, "gap_ms") > 0);
    assert_int_equal((int)number_of(json, "missed"), 0);
    assert_true(json_is_false(json_object_get(json, "interrupted")));
    json_decref(json);

    json = report(
        box,
        "bench --clients 3 --flight 2 --rate 5000 --count 20 --warmup 10ms --keys 7 "
        "--mix get=3,cas=2,range --spread hot:50 --bytes 1k --session on --routing "
        "endpoints --connections shared --seed 9 --timeout 1m -o json",
        "{\"mix\":{\"get\":3,\"cas\":2,\"range\":1},\"clients\":3,\"flight\":2,"
        "\"rate\":5000.0,\"keys\":7,\"spread\":\"hot:50\",\"bytes\":1024,"
        "\"warmup_s\":0.01,\"session\":\"on\",\"routing\":\"endpoints\","
        "\"connections\":\"shared\",\"seed\":9}");
    assert_int_equal(json_object_size(json_object_get(json, "ops")), 3);
    json_decref(json);
}

static void clients_share_connections_only_on_request(void **state)
{
    struct box *box = *state;

    assert_int_equal(run(box, "bench --clients 4 --count 20 --warmup 0"), 0);
    assert_int_equal(fake_server_connections(box->server), 4);
    assert_int_equal(
        run(box, "bench --clients 4 --count 20 --warmup 0 --connections shared"), 0);
    assert_int_equal(fake_server_connections(box->server), 4 + 1);
    assert_non_null(strstr(box->out, "\nconnections: shared\n"));
    assert_int_equal(run(box, "bench --connections 4"), CTL_USAGE);
}

static void counts_each_outcome_separately(void **state)
{
    struct box *box = *state;
    json_t *json;
    json_t *put;

    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_ETOOLARGE,
                                                       .times = 3});
    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EUNKNOWN,
                                                       .times = 2});
    assert_int_equal(
        run(box, "bench --clients 1 --count 20 --warmup 0 --keys 10 -o json"), 0);
    json = parse(box);
    put = json_object_get(json_object_get(json, "ops"), "put");
    assert_int_equal((int)number_of(put, "done"), 15);
    assert_int_equal((int)number_of(put, "not_done"), 3);
    assert_int_equal((int)number_of(put, "unknown"), 2);
    put = json_object_get(json, "errors");
    assert_int_equal(json_object_size(put), 2);
    assert_int_equal((int)number_of(put, "TOO_LARGE"), 3);
    assert_int_equal((int)number_of(put, "UNKNOWN"), 2);
    json_decref(json);

    fake_server_script(box->server, (struct fake_step){.method = RPC_KV_PUT,
                                                       .action = FAKE_ERROR,
                                                       .code = KV_EUNKNOWN,
                                                       .times = FAKE_FOREVER});
    assert_int_equal(run(box, "bench --clients 1 --count 3 --warmup 0"), 5);
}

static void a_run_that_ends_in_its_warm_up_has_rates_of_0(void **state)
{
    struct box *box = *state;
    json_t *json;
    json_t *put;

    box->signal = SIGINT;
    box->signal_at = RPC_KV_PUT;
    box->signal_after = 3;
    assert_int_equal(run(box, "bench --clients 1 --warmup 25s -o json"), CTL_REFUSED);
    json = parse(box);
    put = json_object_get(json_object_get(json, "ops"), "put");
    assert_true(json_is_true(json_object_get(json, "interrupted")));
    assert_true(number_of(json, "elapsed_s") <= 0 && number_of(json, "gap_ms") <= 0);
    assert_true(number_of(put, "done") <= 0 && number_of(put, "per_s") <= 0);
    json_decref(json);
    assert_int_equal(run(box, "bench --clients 1 --warmup 25s"), CTL_REFUSED);
    assert_non_null(strstr(
        box->out,
        "\nput  0     0      0.000   0.000   0.000   0.000     0.000   0        0\n"));
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(the_report_has_all_options_and_counts),
    WITH_BOX(clients_share_connections_only_on_request),
    WITH_BOX(counts_each_outcome_separately),
    WITH_BOX(a_run_that_ends_in_its_warm_up_has_rates_of_0),
};

BOX_MAIN("client/kvctl_bench", tests)
