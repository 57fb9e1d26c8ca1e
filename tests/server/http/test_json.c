/* tests/server/http/test_json.c - JSON requests, replies and the OpenAPI document. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "rpc/error_detail.h"
#include "rpc/event.h"
#include "rpc/scan.h"
#include "server/http/json.h"
#include "server/http/openapi.h"
#include "tests/lib/replies.h"

#define B(literal) kv_bytes(literal, sizeof(literal) - 1)

#define assert_bytes(bytes, literal) assert_true(kv_bytes_equal(bytes, B(literal)))

static const struct rpc_at at = {.group = 1, .rev = 2, .term = 3, .node = 4};
#define AT "{'group':1,'rev':2,'term':3,'node':4,'level':'linearizable','age_ms':0}"

static struct http_json_call call;
static struct rpc_decoder decoder;
static struct rpc_request q;
static struct rpc_error error;
static struct buf wire;
static struct buf out;

static int setup(void **state)
{
    (void)state;
    buf_init(&wire, 8 << 20);
    buf_init(&out, 8 << 20);
    return rpc_decoder_init(&decoder);
}

static int teardown(void **state)
{
    (void)state;
    buf_close(&wire);
    buf_close(&out);
    rpc_decoder_close(&decoder);
    return 0;
}

/* Replaces ' with ". The result is valid until the next call. */
static const char *quotes(const char *text)
{
    static char room[1024];

    assert_true(strlen(text) < sizeof room);
    for (size_t i = 0; i <= strlen(text); i++) {
        room[i] = (char)(text[i] == '\'' ? '"' : text[i]);
    }
    return room;
}

static void call_begin(const char *method)
{
    call = (struct http_json_call){.method = http_json_method(kv_bytes_str(method)),
                                   .msgid = 9};
    buf_reset(&wire);
    error = (struct rpc_error){0};
}

/* Decodes a converted request into `q`, as the node does. */
static int call_end(int rc)
{
    if (rc != 0) {
        assert_int_equal(wire.len, 0);
        return rc;
    }
    assert_int_equal(scan_whole(&scan_limits_request, wire.data, wire.len), 0);
    return rpc_request_decode(&decoder, buf_bytes(&wire), &q, &error);
}

static int post_bytes(const char *method, struct kv_bytes body)
{
    call_begin(method);
    return call_end(http_json_request(&call, body, &wire, &error));
}

static int post(const char *method, const char *body)
{
    return post_bytes(method, kv_bytes_str(quotes(body)));
}

static int raw(const char *method, const char *key, const char *query)
{
    call_begin(method);
    return call_end(http_json_raw_request(&call, kv_bytes_str(key), kv_bytes_str(query),
                                          B("\xff\0v"), &wire, &error));
}

static void assert_refused(int rc, const char *text)
{
    if (rc != KV_EBADREQUEST || strstr(error.text, quotes(text)) == NULL) {
        fail_msg("expected \"%s\", got %d \"%s\"", text, rc, error.text);
    }
}

/* Converts the response in `wire` to `out`. */
static int reply(enum rpc_method method)
{
    struct kv_bytes tail;
    uint32_t msgid;

    assert_int_equal(rpc_response_split(buf_bytes(&wire), &msgid, &tail), 0);
    buf_reset(&out);
    buf_reset(&wire); /* The bytes stay valid. */
    return http_json_reply(method, tail, &out);
}

static void assert_out(const char *text)
{
    buf_append(&out, "", 1);
    assert_string_equal((const char *)out.data, quotes(text));
    buf_reset(&out);
}

/* ---- requests ---- */

static void offers_the_client_methods_for_keys_and_locks(void **state)
{
    (void)state;
    for (uint32_t i = RPC_UNKNOWN + 1; i < RPC_METHODS_COUNT; i++) {
        const char *name = rpc_method_name(i);
        bool is_family =
            strncmp(name, "kv.", 3) == 0 || strncmp(name, "lock.", 5) == 0 ||
            strncmp(name, "sem.", 4) == 0 || strncmp(name, "election.", 9) == 0;
        bool is_offered = is_family && i != RPC_KV_UNWATCH && i != RPC_KV_HISTORY &&
                          i != RPC_LOCK_WAITS;

        assert_int_equal(http_json_method(kv_bytes_str(name)),
                         is_offered ? i : RPC_UNKNOWN);
    }
    assert_int_equal(http_json_method(B("?")), RPC_UNKNOWN);
}

static void converts_parameters_and_options(void **state)
{
    (void)state;
    assert_int_equal(post("kv.put", "\xef\xbb\xbf{'ttl_ms':1e3,'value':{'b64':'/wA='},"
                                    "'key':'a\\u0000\\u00e9','token':'00fF','w':null,"
                                    "'fence':[{'b64':'gA=='},9223372036854775807]}"),
                     0);
    assert_int_equal(q.method, RPC_KV_PUT);
    assert_int_equal(q.msgid, 9);
    assert_bytes(q.key, "a\0\xc3\xa9");
    assert_bytes(q.value, "\xff\0");
    assert_bytes(q.options.token, "\0\xff");
    assert_bytes(q.options.fence_lock, "\x80");
    assert_int_equal(q.options.fence_token, INT64_MAX);
    assert_int_equal(q.options.ttl_ms, 1000);
    assert_int_equal(q.options.has & RPC_OPT_BIT(RPC_OPT_w), 0);

    assert_int_equal(post("kv.cas", "{'key':'k','expected':null,'new':''}"), 0);
    assert_true(!q.has_expected && q.has_replacement);
    assert_int_equal(post("kv.incr", "{'key':'k','delta':-9007199254740993}"), 0);
    assert_true(q.delta == -9007199254740993);
    assert_int_equal(post("kv.incr", "{'key':'k','ttl_ms':5,'keep_ttl':true}"), 0);
    assert_true(q.options.ttl_ms == 5 && q.options.keep_ttl);
    assert_int_equal(post("kv.range", "{'prefix':'p/','begin':'p/7'}"), 0);
    assert_bytes(q.options.prefix_bytes, "p/");
    assert_bytes(q.begin, "p/7");
    assert_int_equal(post("kv.touch", "{'key':'k','ttl_ms':7}"), 0);
    assert_int_equal(q.count, 7);
    assert_int_equal(post("kv.add", "{'prefix':'{q}','value':'v'}"), 0);
    assert_bytes(q.key, "{q}");
    assert_int_equal(
        post("sem.acquire", "{'name':'n','permits':2,'owner':'o','wait_ms':30}"), 0);
    assert_true(q.permits == 2 && q.options.wait_ms == 30 && call.wait_ms == 30);
}

static void omitted_parameters_have_defaults(void **state)
{
    (void)state;
    assert_int_equal(post("kv.incr", "{'key':'k'}"), 0);
    assert_int_equal(q.delta, 1);
    assert_int_equal(post("kv.range", ""), 0);
    assert_true(q.begin.len == 0 && q.end.len == 0);
    assert_int_equal(post("kv.txn", "{'then':[['put','k',{'b64':''}],['get','k']]}"),
                     0);
    assert_int_equal(q.txn[RPC_TXN_COMPARES].count, 0);
    assert_int_equal(q.txn[RPC_TXN_THEN].count, 2);
    assert_int_equal(post("lock.release", "{'name':'n','owner':'o'}"), 0);
    assert_int_equal(q.token, 0);
}

static void destructive_parameters_have_no_default(void **state)
{
    (void)state;
    assert_refused(post("kv.delrange", ""), "begin is nil or missing");
    assert_refused(post("kv.delrange", "{'begin':'a'}"), "end is nil or missing");
    assert_refused(post("kv.delrange", "{'end':'a'}"), "begin is nil or missing");
    assert_refused(post("kv.delrange", "{'begin':null,'end':null}"), "begin is nil");
    assert_refused(post("kv.delrange", "{'prefix':null}"), "field prefix must be");
    assert_refused(post("kv.delrange", "{'prefix':null,'begin':'a','end':''}"),
                   "field prefix must be");
    assert_int_equal(post("kv.delrange", "{'begin':'a','end':''}"), 0);
    assert_int_equal(post("kv.delrange", "{'prefix':'p/','begin':null,'end':null}"), 0);
    assert_refused(post("kv.delrange", "{'prefix':false}"), "field prefix must be");
    assert_int_equal(post("kv.delrange", "{'prefix':'p/'}"), 0);
    assert_refused(post("kv.cas", "{'key':'k','expected':'a'}"),
                   "field new is missing");
    assert_refused(post("kv.cas", "{'key':'k','new':'a'}"),
                   "field expected is missing");
    assert_refused(post("kv.touch", "{'key':'k'}"), "field ttl_ms is missing");
    assert_refused(post("lock.release", "{'name':'n'}"), "give token or owner");
    assert_refused(post("lock.revoke", "{'name':'n'}"), "field token is missing");
}

static void a_watch_takes_a_key_a_prefix_or_bounds(void **state)
{
    (void)state;
    assert_int_equal(post("kv.watch", "{'key':'k','pos':'0a'}"), 0);
    assert_true(!q.is_range && !q.options.prefix && !call.has_wait);
    assert_bytes(q.options.pos, "\n");
    assert_int_equal(post("kv.watch", "{'prefix':'p/','wait_ms':5000000000}"), 0);
    assert_true(q.options.prefix && call.has_wait && call.wait_ms == UINT32_MAX);
    assert_bytes(q.key, "p/");
    assert_int_equal(post("kv.watch", "{'begin':'a'}"), 0);
    assert_true(q.is_range && q.begin.len == 1 && q.end.len == 0);
    assert_refused(post("kv.watch", "{}"), "exactly one of");
    assert_refused(post("kv.watch", "{'key':null,'begin':null,'end':null}"),
                   "exactly one of");
    assert_refused(post("kv.watch", "{'key':'k','prefix':'p'}"), "exactly one of");
    assert_refused(post("kv.watch", "{'end':'k','prefix':'p'}"), "exactly one of");
}

static void a_refusal_names_the_cause(void **state)
{
    static const char *const cases[][3] = {
        {"kv.get", "{'key':'k',\n 'x' 1}", "invalid JSON at line 2, column 6"},
        {"kv.get", "{'key':'\xff'}", "invalid JSON"},
        {"kv.get", "{'key':'k'} x", "invalid JSON"},
        {"kv.get", "{'key':'a','key':'b'}", "duplicate object key near"},
        {"kv.get", "['k']", "must be a JSON object"},
        {"kv.get", "", "kv.get: field key is missing"},
        {"kv.get", "{'kye':'k'}", "unknown field 'kye'; the fields are: key level"},
        {"lock.list", "{'by':'root'}", "unknown field 'by'"},
        {"kv.get", "{'key':7}", "field key must be a string or"},
        {"kv.get", "{'key':null}", "field key must be a string or"},
        {"kv.del", "{'key':'k','if_rev':null}", "field if_rev must be"},
        {"kv.del", "{'key':'k','fence':null}", "field fence must be an array"},
        {"kv.get", "{'key':'k','cluster':null}", "field cluster must be a string"},
        {"kv.get", "{'key':'k','cluster':'7'}", "field cluster must be the 16 hex"},
        {"kv.get", "{'key':'k','cluster':'0123456789abcdeg'}", "the 16 hex digits"},
        {"kv.get", "{'key':'k','cluster':'0000000000000000'}", "the 16 hex digits"},
        {"kv.watch", "{'key':'k','pos':''}", "field pos must be a string of hex"},
        {"kv.txn", "{'compare':null}", "field compare must be an array"},
        {"kv.get", "{'key':{'b64':'aw==','x':1}}", "field key must be a string or"},
        {"kv.get", "{'key':{'b64':'aw'}}", "field key: b64 must be"},
        {"kv.get", "{'key':'k','token':'abc'}", "field token must be a string of hex"},
        {"kv.get", "{'key':'k','token':'zz'}", "field token must be a string of hex"},
        {"kv.get", "{'key':'k','r':-1}", "field r must be a non-negative integer"},
        {"kv.get", "{'key':'k','forward':1}", "field forward must be true or false"},
        {"kv.get", "{'key':'k','level':'new'}", "option level must be"},
        {"kv.incr", "{'key':'k','delta':1.5}", "field delta must be an integer"},
        {"kv.incr", "{'key':'k','delta':1e17}", "field delta must be an integer"},
        {"kv.incr", "{'key':'k','delta':9223372036854775808}", "too big integer"},
        {"kv.txn", "{'then':[['incr','k',0.5]]}", "field then contains a number"},
        {"kv.txn", "{'else':[{'get':'k'}]}", "field else contains an object"},
        {"kv.txn", "{'then':[[[[[[[[", "nested more than 8 levels"},
        {"lock.acquire", "{'name':'n'}", "field owner is missing"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        assert_refused(post(cases[i][0], cases[i][1]), cases[i][2]);
    }
    assert_int_equal(post("kv.get", "{'key':'\\'[[[[[[[[[[\\\\'}"), 0);
}

static size_t allocations;

static void *count_allocation(size_t bytes)
{
    allocations++;
    return malloc(bytes);
}

/* Posts head, `count` times `item`, and tail. */
static int post_repeated(const char *method, const char *head, const char *item,
                         size_t count, const char *tail)
{
    buf_reset(&out);
    buf_append_bytes(&out, kv_bytes_str(quotes(head)));
    for (size_t i = 0; i < count; i++) {
        buf_append_bytes(&out, kv_bytes_str(item));
    }
    buf_append_bytes(&out, kv_bytes_str(quotes(tail)));
    return post_bytes(method, buf_bytes(&out));
}

static void too_many_elements_are_refused_before_parsing(void **state)
{
    (void)state;
    json_set_alloc_funcs(count_allocation, free);
    assert_int_equal(post_repeated("kv.txn", "{'then':[", "{},", 100000, "{}]}"),
                     KV_ETOOLARGE);
    json_set_alloc_funcs(malloc, free);
    assert_int_equal(allocations, 0);
    /* Whatever is converted also passes the scan in call_end(). */
    for (size_t count = 3990; count < 4100; count += 7) {
        assert_int_not_equal(post_repeated("kv.txn", "{'then':[", "1,", count, "1]}"),
                             0);
    }
    assert_int_equal(post_repeated("kv.put", "{'key':'k','value':'", "0123456789abcdef",
                                   KV_REQUEST_BYTES_MAX / 16, "'}"),
                     KV_ETOOLARGE);
}

static void the_largest_transaction_is_accepted(void **state)
{
    static const char *const lists[][2] = {
        {"{'compare':[", "['value',{'b64':'gA=='},'=',{'b64':'gA=='}]"},
        {"],'then':[", "['put',{'b64':'gA=='},{'b64':'gA=='},1000]"},
        {"],'else':[", "['put',{'b64':'gA=='},{'b64':'gA=='},1000]"},
    };

    (void)state;
    buf_reset(&out);
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists); i++) {
        for (int k = 0; k < KV_TXN_OPS_MAX; k++) {
            buf_append_bytes(&out, kv_bytes_str(k == 0 ? quotes(lists[i][0]) : ","));
            buf_append_bytes(&out, kv_bytes_str(quotes(lists[i][1])));
        }
    }
    buf_append(&out, "]}", 2);
    assert_int_equal(post_bytes("kv.txn", buf_bytes(&out)), 0);
    assert_int_equal(q.txn[RPC_TXN_ELSE].count, KV_TXN_OPS_MAX);
}

static void raw_requests_take_options_from_the_query(void **state)
{
    (void)state;
    assert_int_equal(
        raw("kv.put", "a/b+%2f%00%FF",
            "ttl_ms=5&&idem=1+%32&stamp=1&fence=%5B%22l%22,7%5D&trace=true"),
        0);
    assert_bytes(q.key, "a/b+/\0\xff");
    assert_bytes(q.value, "\xff\0v");
    assert_bytes(q.options.idem, "1 2");
    assert_true(q.options.ttl_ms == 5 && q.options.fence_token == 7 && q.options.trace);
    assert_int_equal(raw("kv.get", "k", "level=stale&token="), 0);
    assert_int_equal(q.options.level, RPC_STALE);
    assert_refused(raw("kv.get", "k%4", ""), "without two hex digits");
    assert_refused(raw("kv.get", "", ""), "(key) is empty");
    assert_refused(raw("kv.get", "k", "key=other"), "field key is given twice");
    assert_refused(raw("kv.del", "k", "ttl_ms=5"), "unknown field 'ttl_ms'");
    assert_refused(raw("kv.del", "k", "w=2&w=3"), "field w is given twice");
    assert_refused(raw("kv.del", "k", "if_rev="), "field if_rev must be");
    assert_refused(raw("kv.del", "k", "if_rev=null"), "field if_rev must be");
}

/* ---- replies ---- */

static void results_have_named_fields(void **state)
{
    const struct rpc_item items[] = {
        {.key = B("a"), .value = B("\xff"), .rev = 5},
        {.key = B("b"), .value = B(""), .rev = UINT64_MAX, .ttl_ms = 9},
    };
    struct rpc_range_result range = {.ats = &at,
                                     .ats_count = 1,
                                     .items = items,
                                     .items_count = 2,
                                     .token = B("A\n")};

    (void)state;
    buf_reset(&wire);
    rpc_reply_range(&wire, 1, &range);
    assert_int_equal(reply(RPC_KV_RANGE), 200);
    assert_out("{'token':'410a','more':false,'next':null,'items':["
               "{'key':'a','value':{'b64':'/w=='},'rev':5},"
               "{'key':'b','value':'','rev':18446744073709551615,'ttl_ms':9}],"
               "'at':[" AT "]}\n");
    rpc_reply_incr(&wire, 1, &at, INT64_MIN, 6);
    assert_int_equal(reply(RPC_KV_INCR), 200);
    assert_out("{'value':-9223372036854775808,'rev':6,'at':" AT "}\n");
    rpc_reply_acquire(&wire, 1, &at,
                      &(struct rpc_lock_result){.token = 8, .oldest = 8});
    assert_int_equal(reply(RPC_LOCK_ACQUIRE), 200);
    assert_out("{'acquired':false,'token':8,'ttl_ms':0,'place':0,'at':" AT "}\n");
}

static void control_characters_are_escaped(void **state)
{
    struct rpc_item item = {.value = B("\0\x1b\n\"\\\x7f\xc2\x9b\xc2\xa0\xe2\x82\xac")};

    (void)state;
    buf_reset(&wire);
    rpc_reply_get(&wire, 1, &at, &item);
    assert_int_equal(reply(RPC_KV_GET), 200);
    assert_out("{'found':true,'rev':0,'value':'\\u0000\\u001b\\n\\'\\\\\\u007f\\u009b"
               "\xc2\xa0\xe2\x82\xac','at':" AT "}\n");
    assert_int_equal(http_json_error(KV_EDENIED, B("a\xff"), &out), 403);
    assert_out("{'error':'DENIED','message':'a\\u00ff','outcome':'not_done'}\n");
}

/* Released clients, and all clients of the binary protocol, match these beginnings. */
static void errors_have_fields_and_the_wording_that_clients_match(void **state)
{
    static const char *const rows[RPC_CAUSES_COUNT][3] = {
        [RPC_CAUSE_OVERLOAD] = {"BUSY", "retry_after_ms", "70 ms: "},
        [RPC_CAUSE_CUT_OFF] = {"NO_LEADER", "cut_off_ms", "70 ms without a quorum:"},
        [RPC_CAUSE_NO_VALUES] = {"UNKNOWN", "rev",
                                 "70 is the rev of the first attempt"},
        [RPC_CAUSE_STAMP_BEFORE_BOOTSTRAP] =
            {"SESSION_EXPIRED", "stamp",
             "70 is the group's time in ms: the request predates"},
        [RPC_CAUSE_STAMP_OLD] = {"SESSION_EXPIRED", "stamp", "70 is the group's time"},
        [RPC_CAUSE_STAMP_AHEAD] = {"BUSY", "stamp", "70 is the group's time"},
        [RPC_CAUSE_ATTEMPT_SUPERSEDED] = {"SESSION_EXPIRED", "attempt",
                                          "70 is a later attempt"},
        [RPC_CAUSE_ATTEMPT_OLD] = {"SESSION_EXPIRED", "attempt",
                                   "70 is the latest forgotten attempt"},
        [RPC_CAUSE_ATTEMPT_AHEAD] = {"BUSY", "attempt",
                                     "70 is the node's time in microseconds"},
    };

    (void)state;
    for (enum rpc_cause i = RPC_CAUSE_OVERLOAD; i < RPC_CAUSES_COUNT; i++) {
        const char *code, *message, *outcome;
        json_t *body;
        int number;

        if (i == RPC_CAUSE_OVERLOAD) {
            rpc_error_overload_format(70, "a queue is full", &error);
        } else {
            rpc_error_detail_format((struct rpc_error_detail){i, 70}, 5, &error);
        }
        buf_reset(&wire);
        buf_reset(&out);
        rpc_reply_error(&wire, 1, &error);
        assert_in_range(reply(RPC_KV_PUT), 422, 503);
        body = json_loadb((const char *)out.data, out.len, 0, NULL);
        assert_int_equal(json_unpack(body, "{sssssssi!}", "error", &code, "message",
                                     &message, "outcome", &outcome, rows[i][1],
                                     &number),
                         0);
        assert_string_equal(code, rows[i][0]);
        assert_ptr_equal(strstr(message, rows[i][2]), message);
        assert_int_equal(number, 70);
        json_decref(body);
    }
    buf_reset(&out);
}

static void only_an_unknown_outcome_has_status_500(void **state)
{
#define ERROR_CODE(name, ...) name,
    static const int codes[] = {KV_ERR_MAP(ERROR_CODE) - 1};
#undef ERROR_CODE

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(codes); i++) {
        bool is_known = codes[i] == KV_ENOMEM ||
                        (kv_err_word(codes[i])[0] != '\0' && codes[i] != KV_EUNKNOWN);
        json_t *body;
        int status;

        buf_reset(&out);
        status = http_json_error(codes[i], B(""), &out);
        body = json_loadb((const char *)out.data, out.len, 0, NULL);
        assert_int_equal(status == 500, !is_known);
        assert_int_equal(status == 409, codes[i] == KV_EFENCED);
        assert_int_equal(status == 410, codes[i] == KV_ECOMPACTED);
        assert_string_equal(json_string_value(json_object_get(body, "outcome")),
                            is_known ? "not_done" : "unknown");
        json_decref(body);
    }
    buf_reset(&wire);
    (void)rpc_error_set(&error, KV_ENOLEADER, "group 3");
    rpc_reply_error(&wire, 1, &error);
    assert_int_equal(reply(RPC_KV_PUT), 503);
    assert_out("{'error':'NO_LEADER','message':'group 3','outcome':'not_done'}\n");
}

static void a_write_whose_result_does_not_fit_is_unknown(void **state)
{
    static const uint8_t zeros[100];
    struct rpc_item item = {.value = kv_bytes(zeros, sizeof zeros)};

    (void)state;
    buf_close(&out);
    buf_init(&out, 200);
    buf_reset(&wire);
    rpc_reply_getset(&wire, 1, &at, &item, 1);
    assert_int_equal(reply(RPC_KV_GETSET), 500);
    assert_int_equal(out.error, 0);
    rpc_reply_get(&wire, 1, &at, &item);
    assert_int_equal(reply(RPC_KV_GET), 429);
    buf_close(&out);
    buf_init(&out, 8 << 20);
}

static void events_of_several_notifications_form_one_list(void **state)
{
    struct rpc_event put = {.type = RPC_EVENT_PUT,
                            .key = B("k"),
                            .has_value = true,
                            .value = B("v"),
                            .rev = 1};
    struct rpc_event_writer writer;
    uint32_t count = 0;

    (void)state;
    buf_reset(&wire);
    rpc_event_begin(&writer, &wire, 1);
    rpc_event_add(&writer, &(struct rpc_event){.type = RPC_EVENT_PROGRESS});
    rpc_event_add(&writer, &put);
    rpc_event_add(&writer, &(struct rpc_event){.type = RPC_EVENT_END});
    rpc_event_end(&writer, B("x"));
    buf_reset(&out);
    http_json_events_begin(&out);
    assert_int_equal(
        http_json_events_add(buf_bytes(&wire), HTTP_JSON_ESCAPED, &count, &out), 0);
    assert_int_equal(
        http_json_events_add(buf_bytes(&wire), HTTP_JSON_ESCAPED, &count, &out), 0);
    http_json_events_end(B("\x01z"), false, &out);
    assert_int_equal(count, 2);
    assert_out("{'events':[{'type':'put','key':'k','value':'v','rev':1,'prev':null},"
               "{'type':'put','key':'k','value':'v','rev':1,'prev':null}],"
               "'pos':'017a'}\n");
}

/* ---- OpenAPI ---- */

static bool is_accepted(const char *method, const char *field)
{
    char body[64];

    (void)snprintf(body, sizeof body, "{'%s':null}", field);
    return post(method, body) == 0 || strstr(error.text, "unknown field") == NULL;
}

static void assert_schema(const char *method, json_t *path)
{
#define OPTION_NAME(name, ...) #name,
    static const char *const names[] = {RPC_OPTION_MAP(OPTION_NAME) "key",
                                        "expected",
                                        "new",
                                        "delta",
                                        "begin",
                                        "end",
                                        "compare",
                                        "then",
                                        "else",
                                        "name",
                                        "permits",
                                        "cluster"};
#undef OPTION_NAME
    json_t *properties;
    json_t *result;
    size_t count = 0;

    assert_int_equal(json_unpack(path, "{s{s{s{s{s{so}}}}s{s{s{s{s{so}}}}}}}", "post",
                                 "requestBody", "content", "application/json", "schema",
                                 "properties", &properties, "responses", "200",
                                 "content", "application/json", "schema", "properties",
                                 &result),
                     0);
    assert_true(json_object_size(result) > 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        bool is_listed = json_object_get(properties, names[i]) != NULL;

        assert_int_equal(is_listed, is_accepted(method, names[i]));
        count += is_listed;
    }
    assert_int_equal(json_object_size(properties), count);
}

static void openapi_lists_exactly_the_accepted_methods_and_fields(void **state)
{
    json_t *document;
    json_t *paths;
    size_t count = 0;

    (void)state;
    buf_reset(&out);
    openapi_write(&out);
    assert_int_equal(out.error, 0);
    document = json_loadb((const char *)out.data, out.len, 0, NULL);
    paths = json_object_get(document, "paths");
    for (uint32_t i = RPC_UNKNOWN + 1; i < RPC_METHODS_COUNT; i++) {
        char path[64];

        if (http_json_method(kv_bytes_str(rpc_method_name(i))) != RPC_UNKNOWN) {
            (void)snprintf(path, sizeof path, "/v1/%s", rpc_method_name(i));
            assert_schema(rpc_method_name(i), json_object_get(paths, path));
            count++;
        }
    }
    assert_int_equal(json_object_size(json_object_get(paths, "/v1/kv/{key}")), 3);
    assert_int_equal(json_object_size(paths), count + 2); /* With /v1/hello. */
    json_decref(document);
}

/* Sample arguments of operations, and the text by which a schema admits each. */
static const char *const samples[][2] = {{"'k'", "{\"$ref\""},
                                         {"1", "integer"},
                                         {"null", "null"},
                                         {"true", "boolean"},
                                         {"['k',1]", "array"}};

static bool tuple_admits(json_t *tuple, const char *verb, const size_t *picks,
                         size_t count)
{
    json_t *items = json_object_get(tuple, "prefixItems");
    bool admits =
        json_array_size(items) == 1 + count &&
        strcmp(json_string_value(json_object_get(json_array_get(items, 0), "const")),
               verb) == 0;

    for (size_t i = 0; admits && i < count; i++) {
        json_t *item = json_array_get(items, 1 + i),
               *type = json_object_get(item, "type");
        char text[256] = "";

        (void)json_dumpb(type != NULL ? type : item, text, sizeof text - 1,
                         JSON_ENCODE_ANY);
        admits = strstr(text, samples[picks[i]][1]) != NULL;
    }
    return admits;
}

static void openapi_admits_exactly_the_accepted_operations(void **state)
{
    static const char *const verbs[] = {"get", "put", "del", "incr", "range", "add"};
    const size_t base = KV_ARRAY_COUNT(samples), lists = 1 + 5 + 25 + 125 + 625;
    json_t *document, *tuples = NULL;

    (void)state;
    buf_reset(&out);
    openapi_write(&out);
    document = json_loadb((const char *)out.data, out.len, 0, NULL);
    assert_int_equal(json_unpack(document, "{s{s{s{s{s{s{s{s{s{s{so}}}}}}}}}}}",
                                 "paths", "/v1/kv.txn", "post", "requestBody",
                                 "content", "application/json", "schema", "properties",
                                 "then", "items", "anyOf", &tuples),
                     0);
    for (size_t i = 0; i < lists * KV_ARRAY_COUNT(verbs); i++) {
        size_t picks[4], count = 0;
        bool admits = false;
        char body[128];
        int len = snprintf(body, 32, "{'then':[['%s'", verbs[i / lists]);

        for (size_t rest = i % lists; rest > 0; rest = (rest - 1) / base) {
            picks[count] = (rest - 1) % base;
            len += snprintf(body + len, 16, ",%s", samples[picks[count++]][0]);
        }
        (void)snprintf(body + len, 16, "]]}");
        for (size_t t = 0; t < json_array_size(tuples); t++) {
            admits |=
                tuple_admits(json_array_get(tuples, t), verbs[i / lists], picks, count);
        }
        if (admits != (post("kv.txn", body) == 0)) {
            fail_msg("the node and the schema disagree about %s", body);
        }
    }
    json_decref(document);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(offers_the_client_methods_for_keys_and_locks),
        cmocka_unit_test(converts_parameters_and_options),
        cmocka_unit_test(omitted_parameters_have_defaults),
        cmocka_unit_test(destructive_parameters_have_no_default),
        cmocka_unit_test(a_watch_takes_a_key_a_prefix_or_bounds),
        cmocka_unit_test(a_refusal_names_the_cause),
        cmocka_unit_test(too_many_elements_are_refused_before_parsing),
        cmocka_unit_test(the_largest_transaction_is_accepted),
        cmocka_unit_test(raw_requests_take_options_from_the_query),
        cmocka_unit_test(results_have_named_fields),
        cmocka_unit_test(control_characters_are_escaped),
        cmocka_unit_test(errors_have_fields_and_the_wording_that_clients_match),
        cmocka_unit_test(only_an_unknown_outcome_has_status_500),
        cmocka_unit_test(a_write_whose_result_does_not_fit_is_unknown),
        cmocka_unit_test(events_of_several_notifications_form_one_list),
        cmocka_unit_test(openapi_admits_exactly_the_accepted_operations),
        cmocka_unit_test(openapi_lists_exactly_the_accepted_methods_and_fields),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/json", tests, setup, teardown);
}
