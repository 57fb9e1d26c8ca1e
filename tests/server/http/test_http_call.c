/* tests/server/http/test_http_call.c - methods over HTTP on three nodes: results,
 * errors, resending to a new leader, and lock waits. */
#include <jansson.h>

#include "server/http/http_internal.h"
#include "server/request/request_stats.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"

static json_t *body_parse(const char *response)
{
    char *text = strdup(web_body(response));
    json_t *json;

    for (char *quote = text; (quote = strchr(quote, '\'')) != NULL;) {
        *quote = '"';
    }
    json = json_loads(text, 0, NULL);
    assert_non_null(json);
    free(text);
    return json;
}

/* Checks that `value` has the required fields of `schema`, and only declared ones. */
/* NOLINTNEXTLINE(misc-no-recursion): results are three levels deep. */
static void assert_conforms(json_t *schemas, json_t *schema, json_t *value)
{
    const char *name = json_string_value(json_object_get(schema, "$ref"));
    json_t *fields, *one;
    size_t i;

    schema = name != NULL ? json_object_get(schemas, strrchr(name, '/') + 1) : schema;
    fields = json_object_get(schema, "properties");
    json_array_foreach(value, i, one)
    {
        assert_conforms(schemas, json_object_get(schema, "items"), one);
    }
    if (!json_is_object(value) || json_object_get(value, "b64") != NULL) {
        return;
    }
    json_array_foreach(json_object_get(schema, "required"), i, one)
    {
        if (json_object_get(value, json_string_value(one)) == NULL) {
            fail_msg("the required field %s is missing", json_string_value(one));
        }
    }
    json_object_foreach(value, name, one)
    {
        if (json_object_get(fields, name) == NULL) {
            fail_msg("the field %s is not declared", name);
        }
        if (strcmp(name, "trace") != 0) {
            assert_conforms(schemas, json_object_get(fields, name), one);
        }
    }
}

static void assert_documented(json_t *api, const char *method, const char *response)
{
    json_t *result = body_parse(response), *schemas, *schema;
    char path[64];

    (void)snprintf(path, sizeof path, "/v1/%s", method);
    assert_int_equal(json_unpack(api, "{s{so}s{s{s{s{s{s{s{so}}}}}}}}", "components",
                                 "schemas", &schemas, "paths", path, "post",
                                 "responses", "200", "content", "application/json",
                                 "schema", &schema),
                     0);
    assert_true(json_array_size(json_object_get(schema, "required")) >= 2);
    assert_conforms(schemas, schema, result);
    json_decref(result);
}

static void methods_work_on_every_node_as_openapi_describes(void **state)
{
    static const struct {
        const char *method, *body;
        int status;
        const char *part;
    } rows[] = {
        {"hello", "{}", 200, "'server':'kvd'"},
        {"kv.put", "{'key':'p/a','value':{'b64':'/w=='}}", 200, "'rev':"},
        {"kv.get", "{'key':'p/a','level':'quorum'}", 200, "'value':{'b64':'/w=='}"},
        {"kv.cas", "{'key':'p/a','expected':null,'new':'1'}", 200, "'swapped':false"},
        {"kv.incr", "{'key':'p/a'}", 400, "'outcome':'not_done'"},
        {"kv.getset", "{'key':'p/a','value':'5'}", 200, "'found':true"},
        {"kv.incr", "{'key':'p/a','ttl_ms':90000}", 200, "'value':6"},
        {"kv.cas", "{'key':'p/a','expected':'6','new':'7','keep_ttl':true}", 200,
         "'swapped':true"},
        {"kv.get", "{'key':'p/a'}", 200, "'ttl_ms':8"},
        {"kv.txn", "{'then':[['incr','p/a',1],['incr','p/b',2],['put','p/c','']]}", 200,
         "'value':8"},
        {"kv.txn", "{'then':[['get','p/b']],'idem':'r','idem_ttl_ms':60000}", 200,
         "'value':'2'"},
        {"kv.txn",
         "{'then':[['range','{t}','{t}z'],['add','{t}q','v'],['del','x']],"
         "'trace':true}",
         200, "'key':'{t}q"},
        {"kv.add", "{'prefix':'{t}q','value':'v'}", 200, "'key':'{t}q"},
        {"kv.touch", "{'key':'p/c','ttl_ms':90000}", 200, "'swapped':true"},
        {"kv.del", "{'key':'x','if_rev':1}", 200, "'deleted':false"},
        {"kv.count", "{'prefix':'p/'}", 200, "'count':3"},
        {"kv.count", "{'prefix':'p/','partial':true}", 200, "'count':3"},
        {"kv.watch", "{'prefix':'p/','wait_ms':0}", 200, "'events':[]"},
        {"lock.list", "{}", 200, "'items':["},
        {"kv.range", "{'prefix':'p/b'}", 200, "'items':[{'key':'p/b','value':'2'"},
        {"kv.put", "{'key':'p/a','value':'','fence':['none',4000000000000000]}", 409,
         "FENCED"},
        {"kv.delrange", "{'prefix':'p/'}", 200, "'deleted':3"},
        {"sem.acquire", "{'name':'s','permits':2,'owner':'a'}", 200, "'acquired':true"},
        {"sem.release", "{'name':'s','owner':'a'}", 200, "'released':true"},
        {"election.campaign", "{'name':'e','value':'me','owner':'a'}", 200,
         "'acquired':true"},
        {"election.leader", "{'name':'e'}", 200, "'value':'me'"},
    };
    struct net *net = *state;
    json_t *api =
        body_parse(web_ask(net, net_connect(net, 1), "GET /v1/openapi.json", "", ""));

    for (uint32_t node = 1; node <= NODES; node++) {
        struct net_client *c = net_connect(net, node);

        for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
            const char *said = web_call(net, c, rows[i].method, rows[i].body);

            assert_response(said, rows[i].status, rows[i].part);
            if (rows[i].status == 200) {
                assert_documented(api, rows[i].method, said);
            }
        }
        assert_int_equal(request_stats_count(net->nodes[node].node->request_stats,
                                             RPC_KV_INCR, KV_EBADREQUEST),
                         1);
        assert_response(web_call(net, c, "kv.incr", "{'key':'n','idem':'x'}"), 200,
                        "'value':1,");
    }
    json_decref(api);
}

static void only_an_error_that_every_copy_gets_is_final(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "k"));
    struct map *map = &net->nodes[follower_of(net, "k")].node->map;

    assert_response(web_call(net, c, "kv.put", "{'key':'k','value':'v'}"), 200, "");
    assert_response(web_call(net, c, "kv.incr", "{'key':'k'}"), 400, "'final':true}");
    assert_response(web_call(net, c, "kv.incr", "{'key':'k','of_a_newer_node':1}"), 400,
                    "'not_done'}");
    assert_response(
        web_call(net, c, "kv.del", "{'key':'k','fence':['l',4000000000000000]}"), 409,
        "'not_done'}");
    map->level--;
    assert_response(web_call(net, c, "kv.incr", "{'key':''}"), 400, "'not_done'}");
    map->level++;
}

static void a_result_is_messagepack_if_accept_begins_with_it(void **state)
{
    static const char packed[] =
        WEB_JSON "Accept: Application/MsgPack , application/json\r\n";
    static const struct {
        const char *request, *headers, *body;
        int status;
    } others[] = {
        {"POST /v1/kv.get", WEB_JSON "Accept: */*\r\n", "{'key':'k'}", 200},
        {"POST /v1/kv.get", WEB_JSON "Accept: application/json,application/msgpack\r\n",
         "{'key':'k'}", 200},
        {"POST /v1/kv.get", WEB_JSON "Accept: application/msgpack;q=0\r\n",
         "{'key':'k'}", 200},
        {"POST /v1/kv.get", packed, "{'key':'k','level':'none'}", 400},
        {"POST /v1/kv.watch", packed, "{'key':'k','wait_ms':0}", 200},
        {"POST /v1/hello", packed, "{}", 200},
        {"PUT /v1/kv/other", packed, "v", 200},
    };
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    struct rpc_decoder decoder;
    struct rpc_reply reply;
    const char *response;
    size_t len;
    uint8_t tail[512] = {0xc0};

    assert_response(web_ask(net, c, "PUT /v1/kv/k", "", "\xff\n"), 200, "'rev':");
    response = web_ask(net, c, "POST /v1/kv.get", packed, "{'key':'k'}");
    assert_response(response, 200, "Content-Type: application/msgpack\r\n");
    len = strtoul(strstr(response, "Length: ") + strlen("Length: "), NULL, 10);
    assert_in_range(len, 1, sizeof tail - 1);
    memcpy(tail + 1, c->in.data + c->at - len, len);
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    assert_int_equal(
        rpc_reply_decode_tail(&decoder, kv_bytes(tail, len + 1), RPC_KV_GET, &reply),
        0);
    assert_true(kv_bytes_equal(reply.value, kv_bytes_str("\xff\n")));
    rpc_decoder_close(&decoder);
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        response =
            web_ask(net, c, others[i].request, others[i].headers, others[i].body);
        assert_response(response, others[i].status, WEB_JSON);
    }
}

static void the_header_idempotency_key_is_the_option_idem(void **state)
{
    static const char *const headers[] = {
        WEB_JSON "Idempotency-Key: order-7\r\n",
        WEB_JSON "idempotency-key: 'order-7'\r\n",
        WEB_JSON "X-Idempotency-Key: order-7\r\nContent-Encoding: identity\r\n",
    };
    struct net *net = *state;
    struct net_client *c = NULL;

    for (uint32_t i = 0; i < KV_ARRAY_COUNT(headers); i++) {
        c = net_connect(net, 1 + i);
        assert_response(web_ask(net, c, "POST /v1/kv.incr", headers[i], "{'key':'n'}"),
                        200, "'value':1,");
    }
    assert_response(
        web_ask(net, c, "POST /v1/kv.incr", headers[0], "{'key':'n','idem':'order-7'}"),
        200, "'repeated':true");
    assert_response(web_call(net, c, "kv.incr", "{'key':'n'}"), 200, "'value':2,");
    assert_response(web_ask(net, c, "PUT /v1/kv/k?idem=p", "", "v"), 200, "'rev':");
    assert_response(web_ask(net, c, "PUT /v1/kv/k", "Idempotency-Key: p\r\n", "v"), 200,
                    "'repeated':true");
    assert_response(web_ask(net, c, "DELETE /v1/kv/k?idem=d", "", ""), 200, "");
    assert_response(web_ask(net, c, "DELETE /v1/kv/k", "Idempotency-Key: d\r\n", ""),
                    200, "'repeated':true");
}

static void a_raw_write_whose_condition_is_false_has_status_412(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "k"));

    assert_response(web_ask(net, c, "PUT /v1/kv/k?if_rev=0", "", "ann"), 200,
                    "'swapped':true");
    assert_response(web_ask(net, c, "PUT /v1/kv/k?if_rev=0", "", "bob"), 412,
                    "'swapped':false");
    assert_response(web_ask(net, c, "PUT /v1/kv/k?fill=5", "", "bob"), 412,
                    "'swapped':false");
    assert_response(web_ask(net, c, "DELETE /v1/kv/k?if_rev=1", "", ""), 412,
                    "'deleted':false");
    assert_response(web_ask(net, c, "GET /v1/kv/k", "", ""), 200, "ann");
}

/* Sends a write to a follower, and kills the leader after `delay_us`. */
static const char *call_across_failover(struct net *net, const char *method,
                                        const char *body, uint64_t delay_us)
{
    uint32_t leader = leader_of(net, "k");
    struct net_client *c = net_connect(net, follower_of(net, "k"));
    const char *said;

    web_post(net, c, method, "%s", body);
    net_run_us(net, delay_us);
    net_kill(net, leader);
    said = web_hear(net, c);
    net_disconnect(net, c);
    assert_int_equal(net_start(net, leader), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    net_run_ms(net, 300);
    return said;
}

static void a_write_survives_its_leader_and_is_applied_once(void **state)
{
    struct net *net = *state;
    uint32_t repeated = 0;

    for (uint32_t i = 1; i <= 12; i++) {
        char text[64];
        const char *said;

        (void)snprintf(text, sizeof text,
                       i % 3 == 0 ? "{'key':'k','idem':'%u'}" : "{'key':'k'}", i);
        said = call_across_failover(net, "kv.incr", text, (uint64_t)i * net->delay_us);
        (void)snprintf(text, sizeof text, "'value':%u,", i);
        assert_response(said, 200, text);
        repeated += strstr(said, "'repeated':true") != NULL;
    }
    assert_in_range(repeated, 1, 11);
}

static void a_resent_transaction_has_its_results(void **state)
{
    static const char *const rows[][2] = {
        {"{'then':[['get','k'],['put','k','old']]}", "'value':'old'"},
        {"{'compare':[['exists','k','=',false]],'then':[['incr','k',1]]}",
         "'succeeded':false"}};
    struct net *net = *state;

    assert_int_equal(net_put(net, 1, "k", "old"), 0);
    for (size_t row = 0; row < KV_ARRAY_COUNT(rows); row++) {
        const char *said = "";

        for (uint64_t i = 1; strstr(said, "'repeated':true") == NULL; i++) {
            assert_in_range(i, 1, 12);
            said = call_across_failover(net, "kv.txn", rows[row][0], i * net->delay_us);
            assert_response(said, 200, rows[row][1]);
        }
    }
}

static void lost_values_are_reported_instead_of_omitted(void **state)
{
    static const char *const rows[][2] = {
        {"kv.getset", "{'key':'k','value':'new'}"},
        {"kv.txn", "{'then':[['get','k'],['put','k','new']]}"}};
    struct net *net = *state;
    static char large[64 * 1024 + 2];

    memset(large, 'x', sizeof large - 1);
    for (size_t row = 0; row < KV_ARRAY_COUNT(rows); row++) {
        const char *said = "";

        for (uint64_t i = 1; i <= 12 && said[0] != '5'; i++) {
            assert_int_equal(net_put(net, 1, "k", large), 0);
            said = call_across_failover(net, rows[row][0], rows[row][1],
                                        i * net->delay_us);
            assert_has(said, said[0] == '2' ? "'value':'xxx" : "'final':true");
        }
        assert_response(said, 500, "'outcome':'unknown'");
    }
}

static void without_a_leader_the_outcome_says_whether_the_write_was_sent(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, follower_of(net, "k"));

    web_post(net, c, "kv.incr", "{'key':'k','deadline_ms':1000}");
    net_run_us(net, 2 * (uint64_t)net->delay_us);
    for (uint32_t node = 1; node <= NODES; node++) {
        if (node != c->node) {
            net_kill(net, node);
        }
    }
    assert_response(web_hear(net, c), 500, "read the key");
    assert_response(web_call(net, c, "kv.incr", "{'key':'k','deadline_ms':300}"), 503,
                    "'outcome':'not_done'");
}

static void concurrent_writes_of_one_key_all_succeed(void **state)
{
    struct net *net = *state;
    struct net_client *c[200];

    for (size_t i = 0; i < KV_ARRAY_COUNT(c); i++) {
        c[i] = net_connect(net, follower_of(net, "k"));
        web_post(net, c[i], "kv.incr", "{'key':'k'}");
    }
    net_disconnect(net, c[0]);
    for (size_t i = 1; i < KV_ARRAY_COUNT(c); i++) {
        assert_response(web_hear(net, c[i]), 200, "'value':");
    }
    assert_response(web_call(net, c[1], "kv.get", "{'key':'k'}"), 200, "'value':'200'");
    assert_int_equal(once_in_flight(net->nodes[c[1]->node].node), 0);
}

static void a_lock_wait_outlasts_the_default_deadline(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1), *b = net_connect(net, 2);

    assert_response(
        web_call(net, a, "lock.acquire", "{'name':'l','owner':'a','ttl_ms':8000}"), 200,
        "'acquired':true");
    assert_response(
        web_call(net, b, "lock.acquire", "{'name':'l','owner':'b','wait_ms':20000}"),
        200, "'acquired':true");
}

static void a_lock_waiter_that_disconnects_leaves_the_queue(void **state)
{
    struct net *net = *state;
    struct net_client *a = net_connect(net, 1);

    assert_response(web_call(net, a, "lock.acquire", "{'name':'l','owner':'a'}"), 200,
                    "'acquired':true");
    for (uint32_t node = 1; node <= NODES; node++) {
        struct net_client *b = net_connect(net, node);
        const char *body = "{'name':'l','owner':'b','wait_ms':20000}";

        /* The 100 Continue is sent in the turn in which the wait begins. */
        web_send(net, b,
                 "POST /v1/lock.acquire" WEB_HOST WEB_JSON
                 "Expect: 100-continue\r\nContent-Length: %zu\r\n\r\n%s",
                 strlen(body), body);
        net_run_ms(net, 100);
        assert_response(web_call(net, a, "lock.info", "{'name':'l'}"), 200,
                        "'waiting':1");
        assert_true(b->reading);
        net_disconnect(net, b);
        net_run_ms(net, 300);
        assert_response(web_call(net, a, "lock.info", "{'name':'l'}"), 200,
                        "'waiting':0");
    }
}

REDIS_TESTS_MAIN(
    REDIS_TEST(methods_work_on_every_node_as_openapi_describes),
    REDIS_TEST(only_an_error_that_every_copy_gets_is_final),
    REDIS_TEST(a_result_is_messagepack_if_accept_begins_with_it),
    REDIS_TEST(the_header_idempotency_key_is_the_option_idem),
    REDIS_TEST(a_write_survives_its_leader_and_is_applied_once),
    REDIS_TEST(a_resent_transaction_has_its_results),
    REDIS_TEST(a_raw_write_whose_condition_is_false_has_status_412),
    REDIS_TEST(lost_values_are_reported_instead_of_omitted),
    REDIS_TEST(without_a_leader_the_outcome_says_whether_the_write_was_sent),
    REDIS_TEST(concurrent_writes_of_one_key_all_succeed),
    REDIS_TEST(a_lock_wait_outlasts_the_default_deadline),
    REDIS_TEST(a_lock_waiter_that_disconnects_leaves_the_queue))
