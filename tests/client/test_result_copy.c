/* tests/client/test_result_copy.c - administrative results, and deep copies under
 * allocation failures. */
#include "tests/lib/client_fixture.h"

static const struct kv_result *kept;

static void on_kept(struct kv_client *c, const struct kv_result *r, void *ctx)
{
    (void)c;
    (void)ctx;
    kept = kv_result_copy(r);
}

static void assert_view(struct kv_view got, const char *want)
{
    assert_int_equal(got.len, strlen(want));
    assert_string_equal(got.data, want); /* A copy is NUL-terminated. */
}

/* ---- answers ---- */

static const struct rpc_move moves[] = {
    {2,
     3,
     4,
     5,
     6,
     {(const uint8_t *)"stuck", 5},
     {(const uint8_t *)"full", 4},
     1,
     2,
     {7},
     {8, 9}},
    {.group = 11,
     .state = {(const uint8_t *)"voting", 6},
     .from_count = 7,
     .to_count = 7,
     .from = {1, 2, 3, 4, 5, 6, 7},
     .to = {8, 9, 10, 11, 12, 13, 14}},
};

static void send_moves(uint32_t msgid, const struct rpc_at *at)
{
    rpc_reply_moves(&fx.out, msgid, at, moves, 2, NULL);
}

static void check_moves(const struct kv_result *r)
{
    assert_null(kv_result_job(r));
    assert_int_equal(r->moves_count, 2);
    for (size_t i = 0; i < 2; i++) {
        const struct kv_move *m = &r->moves[i];

        assert_true(m->group == moves[i].group && m->age_ms == moves[i].age_ms);
        assert_true(m->still_ms == moves[i].still_ms && m->bytes == moves[i].bytes);
        assert_int_equal(m->copied, moves[i].copied);
        assert_int_equal(m->from_count, moves[i].from_count);
        assert_int_equal(m->to_count, moves[i].to_count);
        assert_memory_equal(m->from, moves[i].from, m->from_count * sizeof(uint32_t));
        assert_memory_equal(m->to, moves[i].to, m->to_count * sizeof(uint32_t));
    }
    assert_view(r->moves[0].state, "stuck");
    assert_view(r->moves[0].why, "full");
    assert_view(r->moves[1].state, "voting");
}

static void send_job(uint32_t msgid, const struct rpc_at *at)
{
    static char why[600];

    memset(why, 'w', sizeof why);
    rpc_reply_moves(&fx.out, msgid, at, NULL, 0,
                    &(struct rpc_job){1, 2, 3, 4, 5, 6, 7, 8, 9, 1,
                                      kv_bytes_str("stuck"),
                                      kv_bytes(why, sizeof why)});
}

static void check_job(const struct kv_result *r)
{
    const struct kv_job *job = kv_result_job(r);

    assert_non_null(job);
    assert_null(kv_result_sharding(r));
    assert_true(job->moves_left == 1 && job->slots_left == 2 && job->bytes_left == 3);
    assert_true(job->from == 4 && job->to == 5 && job->bytes == 6 && job->copied == 7);
    assert_true(job->age_ms == 8 && job->still_ms == 9 && job->is_canceled);
    assert_string_equal(job->state, "stuck");
    assert_int_equal(strlen(job->why), sizeof job->why - 1);
}

static const struct rpc_auth auth = {
    RPC_AUTH_OPTIONAL,
    12,
    13,
    2,
    {{{1, [31] = 2}, 14, 15, false}, {{3, [31] = 4}, 16, 17, true}},
    "a,b",
    0,
    0,
    false};

static void send_auth(uint32_t msgid, const struct rpc_at *at)
{
    rpc_reply_auth(&fx.out, msgid, at, &auth);
}

static void check_auth(const struct kv_result *r)
{
    assert_true(r->door->state == KV_DOOR_MOVING && r->door->users_rev == 12);
    assert_true(r->door->until_ms == 13 && r->door->authorities_count == 2);
    assert_string_equal(r->door->strangers, "a,b");
    for (size_t i = 0; i < 2; i++) {
        const struct kv_authority *a = &r->door->authorities[i];

        assert_memory_equal(a->hash, auth.authorities[i].hash, sizeof a->hash);
        assert_int_equal(a->until_ms, auth.authorities[i].until_ms);
        assert_int_equal(a->connections, auth.authorities[i].connections);
        assert_int_equal(a->signs_node, i == 1);
    }
}

static void send_status(uint32_t msgid, const struct rpc_at *at)
{
    static const struct rpc_cluster cluster = {2, 3,      0,        4,    5,
                                               2, {6, 7}, {60, 70}, false};
    static const struct rpc_group_status group = {
        .id = 1, .voters_count = 1, .voters = {9}};
    static const uint8_t states[] = {MAP_JOINING, MAP_LEAVING, MAP_LEAVING, MAP_AWAY,
                                     MAP_HERE};
    static struct map map;

    map_init(&map, FX_CLUSTER);
    map.heal_ms = 8000;
    map.nodes_count = sizeof states;
    for (uint32_t i = 0; i < map.nodes_count; i++) {
        map.nodes[i] = (struct map_node){
            .id = 11 + i, .host = "h", .state = states[i], .is_reader = i == 4};
    }
    rpc_reply_status(&fx.out, msgid, at, &map, &cluster, &group, 1);
}

static void check_status(const struct kv_result *r)
{
    const struct kv_cluster *c = r->cluster;

    assert_true(c->differing == 4 && c->moving == 5 && c->heal_ms == 8000);
    assert_true(c->joining_count == 1 && c->joining[0] == 11);
    assert_true(c->leaving_count == 2 && c->leaving[0] == 12 && c->leaving[1] == 13);
    assert_true(c->away_count == 1 && c->away[0] == 14);
    assert_true(c->readers_count == 1 && c->readers[0] == 15);
    assert_true(c->silent_count == 2 && c->silent[0] == 6 && c->silent[1] == 7);
    assert_true(c->silent_s[0] == 60 && c->silent_s[1] == 70);
    assert_true(c->groups[0].nodes[0] == 9 && c->slots == NULL);
}

static void send_change(uint32_t msgid, const struct rpc_at *at)
{
    rpc_reply_change(
        &fx.out, msgid, at,
        &(struct rpc_change){2, 3, 4, 5, .told = kv_bytes_str("so it is")});
}

static void check_change(const struct kv_result *r)
{
    assert_true(r->epoch == 2 && r->level == 3 && r->replicas == 4 && r->bytes == 5);
    assert_view(r->told, "so it is");
    assert_true(r->trace == NULL && r->door == NULL && r->cluster == NULL);
}

static void each_answer_outlives_its_client_whole(void **state)
{
    const struct {
        struct kv_request request;
        void (*say)(uint32_t msgid, const struct rpc_at *at);
        void (*check)(const struct kv_result *r);
    } rows[] = {{kv_moves(), send_moves, check_moves},
                {kv_moves(), send_job, check_job},
                {kv_auth_status(), send_auth, check_auth},
                {kv_status(), send_status, check_status},
                {kv_replace(2), send_change, check_change}};
    struct kv_options options = fx_options(NODE1);
    const struct rpc_at at = fx_at(1);

    (void)state;
    options.retries = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        bool has_failed = true;

        /* Fails the nth allocation, until there are fewer. */
        for (uint32_t n = 1; has_failed; n++) {
            fx_new_client(&options);
            assert_int_equal(kv_start(fx.client, rows[i].request, on_kept, NULL), 0);
            rows[i].say(fx_pop_request(1), &at);
            fx.fail_alloc_in = n;
            fx_send(1);
            has_failed = fx.fail_alloc_in == 0;
            fx.fail_alloc_in = 0;
            fx_new_client(&options);
            if (kept->error == 0) {
                rows[i].check(kept);
            }
            assert_true(kept->error == 0 || has_failed);
            kv_result_free(kept);
        }
    }
}

/* ---- copies ---- */

/* A result with all that it can point to; the texts are longer than a block. */
struct whole {
    struct kv_result r;
    char text[1500];
    uint32_t ids[2];
    uint16_t slots[KV_SLOTS_COUNT];
    struct kv_item items[2];
    struct kv_txn_result results[2];
    struct kv_move moves[2];
    struct kv_at ats[2];
    struct kv_node nodes[2];
    struct kv_group groups[2];
    struct kv_authority authorities[2];
    struct kv_cluster cluster;
    struct kv_door_info auth;
    struct kv_trace trace;
    struct kv_quorum quorums[2];
};

static void whole_make(struct whole *w)
{
    const struct kv_view v = kv_mem(w->text, sizeof w->text - 1);

    memset(w, 7, sizeof *w);
    w->text[v.len] = '\0';
    for (size_t i = 0; i < 2; i++) {
        w->items[i].key = w->items[i].value = w->moves[i].state = w->moves[i].why = v;
        w->results[i] = (struct kv_txn_result){
            .value = v, .next = v, .items = w->items, .items_count = 2};
        w->nodes[i].host = w->nodes[i].zone = w->text;
        w->groups[i].nodes = w->ids;
        w->groups[i].nodes_count = 2;
    }
    w->cluster = (struct kv_cluster){.nodes = w->nodes,
                                     .nodes_count = 2,
                                     .groups = w->groups,
                                     .groups_count = 2,
                                     .slots = w->slots,
                                     .joining = w->ids,
                                     .joining_count = 2,
                                     .leaving = w->ids,
                                     .leaving_count = 2,
                                     .away = w->ids,
                                     .away_count = 2,
                                     .readers = w->ids,
                                     .readers_count = 2,
                                     .silent = w->ids,
                                     .silent_s = w->ids,
                                     .silent_count = 2};
    w->quorums[1] = (struct kv_quorum){.n = 5, .w = 4, .r = 2, .replied = {1, 2}};
    w->trace = (struct kv_trace){.node = 3, .quorums = w->quorums, .quorums_count = 2};
    w->auth = (struct kv_door_info){
        .authorities = w->authorities, .authorities_count = 2, .strangers = w->text};
    w->r = (struct kv_result){.text = w->text,
                              .endpoint = w->text,
                              .value = v,
                              .next = v,
                              .told = v,
                              .items = w->items,
                              .items_count = 2,
                              .moves = w->moves,
                              .moves_count = 2,
                              .results = w->results,
                              .results_count = 2,
                              .ats = w->ats,
                              .ats_count = 2,
                              .cluster = &w->cluster,
                              .door = &w->auth,
                              .trace = &w->trace};
}

#define SAME(got, field) assert_memory_equal(got, &w->field, sizeof w->field)

static void whole_check(const struct kv_result *r, const struct whole *w)
{
    const struct kv_cluster *c = r->cluster;
    const uint32_t *const ids[] = {c->joining,         c->leaving,        c->away,
                                   c->readers,         c->silent,         c->silent_s,
                                   c->groups[0].nodes, c->groups[1].nodes};

    for (size_t i = 0; i < 2; i++) {
        const void *const texts[] = {r->text,
                                     r->endpoint,
                                     r->value.data,
                                     r->next.data,
                                     r->told.data,
                                     r->door->strangers,
                                     r->items[i].key.data,
                                     r->items[i].value.data,
                                     r->moves[i].state.data,
                                     r->moves[i].why.data,
                                     r->results[i].value.data,
                                     r->results[i].next.data,
                                     r->results[i].items[1].key.data,
                                     c->nodes[i].host,
                                     c->nodes[i].zone};

        for (size_t k = 0; k < KV_ARRAY_COUNT(texts); k++) {
            SAME(texts[k], text);
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(ids); i++) {
        SAME(ids[i], ids);
    }
    SAME(c->slots, slots);
    SAME(r->ats, ats);
    SAME(r->door->authorities, authorities);
    assert_int_equal(r->trace->node, w->trace.node);
    assert_int_equal(r->trace->quorums_count, 2);
    SAME(r->trace->quorums, quorums);
}

static void copy_is_deep_or_reports_no_memory(void **state)
{
    static struct whole from, want;
    bool has_failed = true;

    (void)state;
    whole_make(&want);
    for (uint32_t n = 1; has_failed; n++) {
        const struct kv_result *copy;

        whole_make(&from);
        fx.fail_alloc_in = n;
        copy = kv_result_copy(&from.r);
        has_failed = fx.fail_alloc_in == 0;
        fx.fail_alloc_in = 0;
        memset(&from, 0, sizeof from);
        if (has_failed) {
            assert_true(copy->error == KV_ERR_NO_MEMORY && copy->outcome == KV_UNKNOWN);
        } else {
            whole_check(copy, &want);
        }
        kv_result_free(copy);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(each_answer_outlives_its_client_whole),
        WITH_FAKE_UV(copy_is_deep_or_reports_no_memory),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/result_copy", tests, NULL, NULL);
}
