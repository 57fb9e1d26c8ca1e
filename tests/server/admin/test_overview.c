/* tests/server/admin/test_overview.c - /v1/cluster from reports made by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

#include "rpc/map.h"
#include "server/admin/overview.h"

#define NASTY "\"},<b>\\\n\x7f"

static json_t *written(const struct diag_report *r, const struct health *a)
{
    struct buf b;
    json_t *json;

    buf_init(&b, 1 << 20);
    overview_write(r, a, &b);
    assert_int_equal(b.error, 0);
    assert_ptr_equal(memchr(b.data, '\n', b.len), b.data + b.len - 1);
    json = json_loadb((const char *)b.data, b.len, JSON_REJECT_DUPLICATES, NULL);
    assert_non_null(json);
    buf_close(&b);
    return json;
}

/* `want` is written with ' for ". */
static void assert_json(const json_t *got, const char *want)
{
    char text[1024];

    text[json_dumpb(got, text, sizeof text - 1, JSON_COMPACT | JSON_ENCODE_ANY)] = '\0';
    for (char *c = strchr(text, '"'); c != NULL; c = strchr(c, '"')) {
        *c = '\'';
    }
    assert_string_equal(text, want);
}

static json_t *item(const json_t *json, const char *list, size_t i)
{
    return json_array_get(json_object_get(json, list), i);
}

static void an_empty_report_gives_valid_json(void **state)
{
    json_t *json = written(&(struct diag_report){0}, &(struct health){0});

    (void)state;
    assert_json(json_object_get(json, "spare"), "null");
    assert_json(json_object_get(json, "nodes"), "[]");
    json_decref(json);
}

static void texts_come_back_as_they_were(void **state)
{
    struct diag_slow slow = {.method = NASTY, .trace = NASTY};
    struct diag_node node = {
        .id = 1,
        .host = NASTY,
        .zone = NASTY,
        .answer = DIAG_RECEIVED,
        .diag = {.version = NASTY, .fs = NASTY, .slow = &slow, .slow_count = 1}};
    struct diag_move move = {.state = NASTY, .why = NASTY};
    struct diag_note note = {.name = NASTY};
    struct diag_report r = {.nodes = &node,
                            .nodes_count = 1,
                            .moves = &move,
                            .moves_count = 1,
                            .notes = &note,
                            .notes_count = 1};
    struct health_finding finding = {.id = NASTY, .what = NASTY, .command = NASTY};
    json_t *json = written(
        &r, &(struct health){.findings = &finding, .count = 1, .verdict = NASTY});
    const char *got[13];

    (void)state;
    assert_int_equal(json_unpack(json,
                                 "{s:s,s:[{s:s,s:s,s:s}],s:[{s:s,s:s}],s:[{s:s}]}",
                                 "verdict", &got[0], "findings", "id", &got[1], "what",
                                 &got[2], "command", &got[3], "moves", "state", &got[4],
                                 "why", &got[5], "notes", "name", &got[6]),
                     0);
    assert_int_equal(
        json_unpack(item(json, "nodes", 0), "{s:s,s:s,s:{s:s,s:s,s:[{s:s,s:s}]}}",
                    "host", &got[7], "zone", &got[8], "facts", "version", &got[9], "fs",
                    &got[10], "slow", "method", &got[11], "trace", &got[12]),
        0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(got); i++) {
        assert_string_equal(got[i], NASTY);
    }
    json_decref(json);
}

static void text_that_is_not_utf8_keeps_its_bytes_as_code_points(void **state)
{
    static const struct {
        const char *text, *want;
    } rows[] = {
        {"z\xc3\xbcrich \xf0\x9f\x98\x80", "z\xc3\xbcrich \xf0\x9f\x98\x80"},
        {"z\xfcrich", "z\xc3\xbcrich"},               /* Latin-1 */
        {"\xc3\xa4\xc3", "\xc3\xa4\xc3\x83"},         /* Truncated */
        {"\xc0\x80", "\xc3\x80\xc2\x80"},             /* Overlong */
        {"\xed\xa0\x80", "\xc3\xad\xc2\xa0\xc2\x80"}, /* Surrogate */
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        json_t *json = written(&(struct diag_report){0},
                               &(struct health){.verdict = rows[i].text});

        assert_string_equal(json_string_value(json_object_get(json, "verdict")),
                            rows[i].want);
        json_decref(json);
    }
}

static void large_numbers_do_not_become_negative(void **state)
{
    json_t *json = written(&(struct diag_report){.cluster = UINT64_MAX,
                                                 .epoch = INT64_MAX,
                                                 .wall_at_ms = UINT64_MAX},
                           &(struct health){0});

    (void)state;
    assert_json(json_object_get(json, "cluster"), "'ffffffffffffffff'");
    assert_json(json_object_get(json, "epoch"), "9223372036854775807");
    assert_true(json_number_value(json_object_get(json, "at_ms")) == 0x1p64);
    json_decref(json);
}

static unsigned allocations, failing_allocation;

static void *allocate_or_fail(size_t bytes)
{
    return ++allocations == failing_allocation ? NULL : kv_mem_zalloc(bytes);
}

/* The counters of kv_mem_held() reveal values that are not freed. */
static void a_failed_allocation_gives_an_error_or_the_whole_document(void **state)
{
    struct diag_slow slow = {0};
    struct diag_node node = {.answer = DIAG_RECEIVED,
                             .diag = {.slow = &slow, .slow_count = 1}};
    struct diag_report r = {.nodes = &node, .nodes_count = 1};
    struct buf whole, b;
    unsigned count;

    (void)state;
    json_set_alloc_funcs(allocate_or_fail, kv_mem_free);
    buf_init(&whole, 1 << 20);
    overview_write(&r, &(struct health){0}, &whole);
    count = allocations;
    assert_true(count > 100);
    for (failing_allocation = 1; failing_allocation <= count; failing_allocation++) {
        size_t held = kv_mem_held().objects;

        allocations = 0;
        buf_init(&b, 1 << 20);
        overview_write(&r, &(struct health){0}, &b);
        assert_true(b.error != 0 || kv_bytes_equal(buf_bytes(&b), buf_bytes(&whole)));
        buf_close(&b);
        assert_int_equal(kv_mem_held().objects, held);
    }
    buf_close(&whole);
    json_set_alloc_funcs(malloc, free);
}

static void a_group_is_shown_as_its_leader_sees_it(void **state)
{
    static const uint32_t all[] = {1, 2, 3, 4};
    const struct diag_replica replicas[] = {
        {.group = 7,
         .term = 2,
         .leader = 2,
         .commit = 10,
         .applied = 10,
         .is_damaged = true,
         .voters = {all, 2}},
        {.group = 7,
         .term = 2,
         .leader = 2,
         .last = 50,
         .commit = 50,
         .applied = 50,
         .bytes = 900,
         .voters = {all, 4}},
    };
    const struct diag_peer peers[] = {{.id = 3, .is_heard = true}, {.id = 4}};
    struct diag_node nodes[] = {
        {.id = 1,
         .answer = DIAG_RECEIVED,
         .diag = {.id = 1, .replicas = replicas, .replicas_count = 1}},
        {.id = 2,
         .answer = DIAG_RECEIVED,
         .clock_ms = -3,
         .diag = {.id = 2,
                  .replicas = replicas + 1,
                  .replicas_count = 1,
                  .peers = peers,
                  .peers_count = 2}},
        {.id = 3, .answer = DIAG_UNSUPPORTED},
        {.id = 4, .host = "d", .client_port = 7410, .state = MAP_AWAY},
    };
    const struct diag_group groups[] = {{.id = 7, .slots = 5},
                                        {.id = 8, .wanted = {all + 3, 1}}};
    struct diag_report r = {
        .nodes = nodes, .nodes_count = 4, .groups = groups, .groups_count = 2};
    json_t *json = written(
        &r,
        &(struct health){
            .spare = {.is_known = true, .nodes = -1, .nodes_whole = 1, .group = 8}});

    (void)state;
    assert_json(item(json, "groups", 0),
                "{'id':7,'slots':5,'leader':2,'term':2,'bytes':900,'voters':[1,2,3,4],"
                "'replicas':[{'node':1,'behind':40,'damaged':true},"
                "{'node':2,'behind':0,'damaged':false}]}");
    assert_json(item(json, "groups", 1),
                "{'id':8,'slots':0,'leader':0,'term':0,'bytes':0,'voters':[4],"
                "'replicas':[]}");
    assert_json(json_object_get(item(json, "nodes", 1), "clock_ms"), "-3");
    assert_json(json_object_get(item(json, "nodes", 2), "answer"), "'old'");
    assert_json(json_object_get(item(json, "nodes", 2), "heard"), "true");
    assert_json(item(json, "nodes", 3),
                "{'id':4,'host':'d','client':7410,'http':0,'zone':'','state':'away',"
                "'reader':false,'heard':false,'answer':'none','reach':'unreachable',"
                "'reach_text':'unreachable'}");
    assert_json(json_object_get(json, "spare"),
                "{'nodes':-1,'nodes_whole':1,'group':8}");
    json_decref(json);
}

static void each_field_has_its_name_and_position(void **state)
{
    static const uint32_t ids[] = {4, 6, 8};
    const struct diag_peer peers[] = {
        {.id = 4, .is_heard = true}, {.id = 6}, {.id = 8, .is_heard = true}};
    const struct diag_slow slow[] = {{31, "get", 32, {33, 34, 35, 36, 37}, "t"},
                                     {.ago_ms = 38}};
    struct diag_node node = {.id = 4,
                             .host = "h",
                             .zone = "z",
                             .client_port = 11,
                             .http_port = 12,
                             .state = MAP_LEAVING,
                             .is_reader = true,
                             .answer = DIAG_RECEIVED,
                             .clock_ms = 13,
                             .diag = {.version = "v",
                                      .uptime_ms = 14,
                                      .peers = peers,
                                      .peers_count = 3,
                                      .fs = "f",
                                      .disk_bytes = 15,
                                      .disk_free_bytes = 16,
                                      .log_bytes = 17,
                                      .state_bytes = 18,
                                      .is_full = true,
                                      .sync_p99_us = 19,
                                      .memory_bytes = 20,
                                      .connections = 21,
                                      .reads = 22,
                                      .writes = 23,
                                      .gets = {{24, [13] = 25}},
                                      .puts = {{26}},
                                      .read_stages = {27, {2, 3, 4, 5, 6}},
                                      .write_stages = {28, {7}},
                                      .slow = slow,
                                      .slow_count = 2}};
    const struct diag_move moves[] = {
        {41, "s", "w", 42, 43, 44, {ids, 1}, {ids + 1, 2}}};
    const struct diag_note notes[] = {{"a", 51}, {"b", 52}};
    const struct diag_report r = {.cluster = 0xab,
                                  .epoch = 61,
                                  .level = 62,
                                  .asked = 63,
                                  .wall_at_ms = 64,
                                  .is_restoring = true,
                                  .nodes = &node,
                                  .nodes_count = 1,
                                  .moves = moves,
                                  .moves_count = 1,
                                  .notes = notes,
                                  .notes_count = 2};
    const struct health_finding findings[] = {{HEALTH_WARN, "i", 71, "x", "c"},
                                              {HEALTH_NOTE, "j", 72, "y", ""}};
    const struct health health = {.findings = findings,
                                  .count = 2,
                                  .worst = HEALTH_BAD,
                                  .verdict = "so",
                                  .down = 73,
                                  .reach.count = 1,
                                  .leaderless = 74,
                                  .spare = {.is_known = true,
                                            .nodes = 75,
                                            .group = 76,
                                            .nodes_whole = 77,
                                            .has_zones = true,
                                            .zones = -78}};
    json_t *json = written(&r, &health);

    (void)state;
    assert_json(
        item(json, "nodes", 0),
        "{'id':4,'host':'h','client':11,'http':12,'zone':'z','state':'leaving',"
        "'reader':true,'heard':true,'answer':'given','reach':'up','reach_text':'up',"
        "'clock_ms':13,'facts':{"
        "'version':'v','uptime_ms':14,'hears':[4,8],'fs':'f','disk_bytes':15,"
        "'disk_free_bytes':16,'log_bytes':17,'state_bytes':18,'full':true,"
        "'sync_p99_us':19,'memory_bytes':20,'connections':21,'reads':22,'writes':23,"
        "'gets':[24,0,0,0,0,0,0,0,0,0,0,0,0,25],'puts':[26,0,0,0,0,0,0,0,0,0,0,0,0,0],"
        "'stages':{'read':{'count':27,'us':[2,3,4,5,6]},"
        "'write':{'count':28,'us':[7,0,0,0,0]}},'slow':[{'ago_ms':31,'method':'get',"
        "'group':32,'us':[33,34,35,36,37],'trace':'t'},{'ago_ms':38,'method':'',"
        "'group':0,'us':[0,0,0,0,0],'trace':''}]}}");
    assert_int_equal(json_array_clear(json_object_get(json, "nodes")), 0);
    assert_json(
        json,
        "{'cluster':'00000000000000ab','asked':63,'at_ms':64,'epoch':61,'level':62,"
        "'restoring':true,'worst':'bad','verdict':'so','down':73,'leaderless':74,"
        "'spare':{'nodes':75,'nodes_whole':77,'group':76,'zones':-78},'findings':["
        "{'severity':'warn','id':'i','node':71,'what':'x','command':'c'},"
        "{'severity':'note','id':'j','node':72,'what':'y','command':''}],"
        "'buckets_us':[100,250,500,1000,2500,5000,10000,25000,50000,100000,250000,"
        "1000000,10000000],'nodes':[],'groups':[],'moves':[{'group':41,'state':'s',"
        "'why':'w','from':[4],'to':[6,8],'bytes':43,'copied':44,'age_ms':42}],"
        "'notes':[{'name':'a','at_ms':51},{'name':'b','at_ms':52}]}");
    json_decref(json);
    node.state = MAP_STATES_COUNT;
    json = written(&r, &health);
    assert_json(json_object_get(item(json, "nodes", 0), "state"), "''");
    json_decref(json);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_empty_report_gives_valid_json),
        cmocka_unit_test(texts_come_back_as_they_were),
        cmocka_unit_test(text_that_is_not_utf8_keeps_its_bytes_as_code_points),
        cmocka_unit_test(large_numbers_do_not_become_negative),
        cmocka_unit_test(a_failed_allocation_gives_an_error_or_the_whole_document),
        cmocka_unit_test(a_group_is_shown_as_its_leader_sees_it),
        cmocka_unit_test(each_field_has_its_name_and_position),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/overview", tests, NULL, NULL);
}
