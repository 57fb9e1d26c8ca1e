/* tests/server/http/test_http_poll.c - kv.watch as a long poll.
 * Tier: ci */
#include <stdlib.h>

#include "common/base/step_size.h"
#include "server/request/conn.h"
#include "server/watch/watch.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_http_fixture.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 12,
    POS_BYTES = 1024,
};

/* Key w/I has the values 1, 2, 3 and so on. */
struct follower {
    char pos[POS_BYTES];
    uint32_t written[KEYS], seen[KEYS];
};

static void pos_take(char pos[POS_BYTES], const char *response, const char *field)
{
    (void)snprintf(pos, POS_BYTES, "%s", web_field(response, field));
}

static uint32_t open_watches(struct net *net, uint32_t node)
{
    struct watches_stats stats;

    watches_stats_get(net->nodes[node].node->watches, &stats);
    return stats.open;
}

static void write_next(struct net *net, struct follower *f, uint32_t node, uint32_t i)
{
    struct net_client *c = net_connect(net, node);

    web_post(net, c, "kv.incr", "{'key':'w/%u'}", i);
    assert_response(web_hear(net, c), 200, "");
    f->written[i]++;
    net_disconnect(net, c);
}

/* Polls once, and checks that each event is its key's next one. */
static void poll_once(struct net *net, struct follower *f, uint32_t node,
                      uint32_t wait_ms)
{
    struct net_client *c = net_connect(net, node);
    const char *said;

    web_post(net, c, "kv.watch", "{'prefix':'w/','pos':'%s','wait_ms':%u}", f->pos,
             wait_ms);
    said = web_hear(net, c);
    net_disconnect(net, c);
    if (strtol(said, NULL, 10) == 503) {
        net_run_ms(net, 20);
        return;
    }
    assert_response(said, 200, "'events':[");
    for (const char *at = said; (at = strstr(at, "'key':'w/")) != NULL; at++) {
        unsigned long i = strtoul(at + strlen("'key':'w/"), NULL, 10);

        assert_int_equal(strtoul(web_field(at, "value"), NULL, 10), ++f->seen[i]);
    }
    pos_take(f->pos, said, "pos");
}

static void catch_up(struct net *net, struct follower *f, uint32_t node)
{
    for (int i = 0; i < 500 && memcmp(f->seen, f->written, sizeof f->seen) != 0; i++) {
        poll_once(net, f, node, 50);
    }
    assert_memory_equal(f->seen, f->written, sizeof f->seen);
}

static void follow_from_a_range(struct net *net, struct follower *f)
{
    pos_take(f->pos, web_call(net, net_connect(net, 1), "kv.range", "{'prefix':'w/'}"),
             "token");
}

static void a_poll_ends_with_the_first_event_or_after_its_wait(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char pos[POS_BYTES];
    const char *said;

    web_post(net, c, "kv.watch", "{'key':'k','wait_ms':12000}");
    assert_int_equal(net_put(net, 1, "{k}other", "v"), 0);
    assert_false(net_run_until(net, web_has_response, c, 11900));
    assert_true(net_run_until(net, web_has_response, c, 200));
    said = web_hear(net, c);
    assert_response(said, 200, "{'events':[],'pos':'");
    pos_take(pos, said, "pos");

    web_post(net, c, "kv.watch", "{'key':'k','pos':'%s'}", pos);
    assert_false(net_run_until(net, web_has_response, c, 1000));
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    assert_true(net_run_until(net, web_has_response, c, 5));
    assert_response(web_hear(net, c), 200, "[{'type':'put','key':'k','value':'v',");
    assert_int_equal(open_watches(net, 1), 0);

    web_post(net, c, "kv.watch", "{'key':'k','pos':'%s','wait_ms':0}", pos);
    assert_response(web_hear(net, c), 200, "'value':'v'");
    web_post(net, c, "kv.watch", "{'key':'k'}");
    net_run_ms(net, 10);
    assert_int_equal(open_watches(net, 1), 1);
    net_disconnect(net, c);
    net_run_ms(net, 10);
    assert_int_equal(open_watches(net, 1), 0);
}

/* The event loop's timer fires at most once per millisecond. */
static void a_poll_with_an_event_waits_for_no_timer(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char pos[POS_BYTES], body[POS_BYTES + 64], request[2 * POS_BYTES];

    pos_take(pos, web_call(net, c, "kv.watch", "{'key':'k','wait_ms':0}"), "pos");
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    net_run_ms(net, 200);
    (void)snprintf(body, sizeof body, "{\"key\":\"k\",\"pos\":\"%s\"}", pos);
    (void)snprintf(request, sizeof request,
                   "POST /v1/kv.watch" WEB_HOST
                   "Content-Type: application/json\r\nContent-Length: %zu\r\n\r\n%s",
                   strlen(body), body);
    node_conn_data(net->nodes[1].node, c->conn, (const uint8_t *)request,
                   strlen(request));
    assert_int_equal(open_watches(net, 1), 1);
    node_turn_end(net->nodes[1].node);
    assert_int_equal(open_watches(net, 1), 0);
    assert_response(web_hear(net, c), 200, "'value':'v'");
}

static void a_position_that_omits_a_watched_group_is_refused(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char pos[POS_BYTES], other[] = "a";

    while (group_of(net, other) == group_of(net, "k")) {
        other[0]++;
    }
    pos_take(pos, web_call(net, c, "kv.get", "{'key':'k','token':''}"), "token");
    assert_int_equal(net_put(net, 1, "k", "v"), 0);
    web_post(net, c, "kv.watch", "{'prefix':'','pos':'%s','wait_ms':0}", pos);
    assert_response(web_hear(net, c), 410, "kv.range");
    web_post(net, c, "kv.watch", "{'key':'%s','pos':'%s','wait_ms':0}", other, pos);
    assert_response(web_hear(net, c), 410, "kv.range");
    web_post(net, c, "kv.watch", "{'key':'k','pos':'%s'}", pos);
    assert_response(web_hear(net, c), 200, "'value':'v'");
}

static void a_node_without_a_majority_refuses_every_poll(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);

    net_isolate(net, 1, true);
    net_run_ms(net, 11000);
    for (int i = 0; i < 20; i++) {
        assert_response(web_call(net, c, "kv.watch", "{'prefix':'','wait_ms':0}"), 503,
                        "another node");
        net_run_ms(net, 300);
    }
}

static void polls_miss_and_repeat_nothing_across_a_failure(void **state)
{
    struct net *net = *state;
    struct follower f = {0};

    follow_from_a_range(net, &f);
    for (uint32_t i = 0; i < 8 * KEYS; i++) {
        uint32_t nodes = i < 4 * KEYS ? NODES : NODES - 1;

        if (i == 4 * KEYS) {
            net_kill(net, NODES);
        }
        write_next(net, &f, 1 + i % nodes, i % KEYS);
        if (i % 5 == 4) {
            poll_once(net, &f, 1 + i / 5 % nodes, i % 2);
        }
    }
    catch_up(net, &f, 1);
}

static void polls_miss_and_repeat_nothing_across_resharding(void **state)
{
    static const char *const layouts[] = {"1-6", "2-6"};
    struct net *net = *state;
    struct follower f = {0};

    follow_from_a_range(net, &f);
    for (size_t job = 0; job < KV_ARRAY_COUNT(layouts); job++) {
        uint32_t i = 0;

        reshard_start(net, layouts[job]);
        for (; i < KEYS || reshard_map(net)->job != 0; i++) {
            assert_true(i < 5000);
            write_next(net, &f, 1, i % KEYS);
            catch_up(net, &f, 1 + i % NODES);
            poll_once(net, &f, 1 + i % NODES, 50);
        }
        reshard_finish(net);
    }
    write_next(net, &f, 1, 0);
    catch_up(net, &f, 2);
}

/* ---- nodes that lack groups ---- */

enum {
    MANY = 6,
};

static int setup_many(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = MANY, .groups = 6, .replicas = 3});

    net_start_ready(net);
    net_run_ms(net, 1000);
    *state = net;
    return 0;
}

/* Returns a node without a replica of the key's group. */
static uint32_t stranger_to(struct net *net, const char *key)
{
    uint32_t node = 1;

    while (node_replica_on(net->nodes[1].node, group_of(net, key), node) != 0) {
        node++;
    }
    return node;
}

static void assert_no_watches(struct net *net)
{
    net_run_ms(net, WATCH_FEED_LINGER_MS + 200);
    for (uint32_t node = 1; node <= MANY; node++) {
        assert_true(!net->nodes[node].up || open_watches(net, node) == 0);
    }
}

static void any_node_returns_the_events_of_all_groups_in_one_poll(void **state)
{
    struct net *net = *state;
    struct follower f = {0};

    step_size_set(UINT32_MAX); /* A smaller step would end a poll early. */
    follow_from_a_range(net, &f);
    for (uint32_t node = 1; node <= MANY; node++) {
        for (uint32_t i = 0; i < KEYS; i++) {
            write_next(net, &f, node, i);
        }
        net_run_ms(net, 100);
        poll_once(net, &f, node, 0);
        assert_memory_equal(f.seen, f.written, sizeof f.seen);
    }
    assert_no_watches(net);
    step_size_set(0);
}

static void a_relayed_poll_waits_for_an_event_and_leaves_nothing_behind(void **state)
{
    static const char *const bodies[] = {"{'key':'k','prev':true,'only':'put'}",
                                         "{'prefix':'k','prev':true,'only':'put'}"};
    struct net *net = *state;
    struct net_client *c = net_connect(net, stranger_to(net, "k"));

    for (size_t i = 0; i < KV_ARRAY_COUNT(bodies); i++) {
        assert_int_equal(net_put(net, 1, "k", "old"), 0);
        net_run_ms(net, 100);
        web_post(net, c, "kv.watch", "%s", bodies[i]);
        assert_false(net_run_until(net, web_has_response, c, 15000));
        assert_int_equal(net_put(net, 1, "k", "new"), 0);
        assert_true(net_run_until(net, web_has_response, c, 60));
        assert_response(web_hear(net, c), 200, "'prev':'old'");
        assert_no_watches(net);
    }
    web_post(net, c, "kv.watch", "{'prefix':''}");
    net_run_ms(net, 100);
    net_disconnect(net, c);
    assert_no_watches(net);

    /* The node itself closes a connection, after it has flushed its links. */
    c = net_connect(net, stranger_to(net, "k"));
    web_post(net, c, "kv.watch", "{'key':'k'}");
    net_run_ms(net, 100);
    conn_finish(net->nodes[c->node].node, c->conn, false);
    node_turn_end(net->nodes[c->node].node);
    node_check(net->nodes[c->node].node, false);
    assert_no_watches(net);
}

static void polls_take_at_most_a_quarter_of_the_memory_for_requests(void **state)
{
    struct net *net = *state;
    uint32_t relay = stranger_to(net, "k"), polls = 0;

    for (uint32_t node = 1; node <= MANY; node++) {
        net->nodes[node].node->config.memory_bytes_max = (size_t)2 * 8 * 1024;
    }
    for (int i = 0; i < 20; i++) {
        web_post(net, net_connect(net, relay), "kv.watch", "{'key':'{k}%d'}", i);
    }
    net_run_ms(net, 1000);
    for (uint32_t node = 1; node <= MANY; node++) {
        polls += node == relay ? 0 : open_watches(net, node);
    }
    assert_int_equal(polls, 3 * 2); /* Two at each replica. */
}

static void relayed_polls_miss_and_repeat_nothing_across_failures(void **state)
{
    struct net *net = *state;
    struct follower f = {0};

    follow_from_a_range(net, &f);
    for (uint32_t down = 2; down <= MANY; down++) {
        struct net_client *c = net_connect(net, 1);

        catch_up(net, &f, 1);
        web_post(net, c, "kv.watch", "{'prefix':'w/','pos':'%s'}", f.pos);
        net_run_ms(net, 50);
        net_isolate(net, down, true);
        net_run_ms(net, 2000);
        write_next(net, &f, 1, down);
        assert_true(net_run_until(net, web_has_response, c, 1000));
        assert_response(web_hear(net, c), 200, "'key':'w/");
        for (uint32_t i = 0; i < KEYS; i++) {
            write_next(net, &f, 1, i);
        }
        catch_up(net, &f, 1);
        net_isolate(net, down, false);
        net_run_ms(net, 2000);
    }
}

static void relayed_polls_miss_and_repeat_nothing_across_resharding(void **state)
{
    static const char *const layouts[] = {"1-7", "2-7"};
    struct net *net = *state;
    struct follower f = {0};

    follow_from_a_range(net, &f);
    for (size_t job = 0; job < KV_ARRAY_COUNT(layouts); job++) {
        reshard_start(net, layouts[job]);
        for (uint32_t i = 0; i < KEYS || reshard_map(net)->job != 0; i++) {
            assert_true(i < 5000);
            write_next(net, &f, 1, i % KEYS);
            write_next(net, &f, 1, i * 5 % KEYS);
            catch_up(net, &f, 1 + i % MANY);
            poll_once(net, &f, 1 + i % MANY, 50);
        }
        reshard_finish(net);
    }
    write_next(net, &f, 1, 0);
    catch_up(net, &f, 2);
}

static void a_relay_waits_for_a_restore_without_polling(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, stranger_to(net, "k"));
    struct net_client *admin = net_connect(net, 1);
    struct rpc_request q;
    uint64_t events = net->events, events_open;

    web_post(net, c, "kv.watch", "{'prefix':'k','wait_ms':600000}");
    net_run_ms(net, 20000);
    events_open = net->events - events;
    rpc_request_init(&q, RPC_CLUSTER_CLOSE, 0);
    q.token = 7;
    (void)net_ask(net, admin, &q);
    events = net->events;
    assert_false(net_run_until(net, web_has_response, c, 20000));
    assert_int_equal(reshard_map(net)->closed, 7);
    assert_in_range(net->events - events, 0, 2 * events_open);
    q.method = RPC_CLUSTER_OPEN;
    (void)net_ask(net, admin, &q);
    net_run_ms(net, 500);
    assert_int_equal(net_put(net, 1, "k", "new"), 0);
    assert_true(net_run_until(net, web_has_response, c, 500));
    assert_response(web_hear(net, c), 200, "'value':'new'");
}

static void a_relay_backs_off_and_finds_a_replica_that_can_deliver(void **state)
{
    static char large[CONN_OUTPUT_SMALL_BYTES + 1];
    const int64_t held_bytes = (int64_t)1 << 40;
    struct net *net = *state;
    uint32_t relay = stranger_to(net, "k"), leader = leader_of(net, "k");
    struct net_client *c = net_connect(net, relay);
    uint64_t events = net->events, events_idle;

    web_post(net, c, "kv.watch", "{'key':'k','wait_ms':600000}");
    net_run_ms(net, 20000);
    events_idle = net->events - events;
    for (uint32_t id = 1; id <= MANY; id++) {
        conn_output_hold(net->nodes[id].node, id != relay ? held_bytes : 0);
    }
    memset(large, 'v', sizeof large - 1);
    assert_int_equal(net_put(net, relay, "k", large), 0);
    events = net->events;
    assert_false(net_run_until(net, web_has_response, c, 20000));
    assert_in_range(net->events - events, 0, 2 * events_idle);
    for (uint32_t id = 1; id <= MANY; id++) {
        conn_output_hold(net->nodes[id].node,
                         id != relay && id != leader ? -held_bytes : 0);
    }
    assert_true(net_run_until(net, web_has_response, c, 1000));
    assert_response(web_hear(net, c), 200, "'key':'k'");
    conn_output_hold(net->nodes[leader].node, -held_bytes);
}

static void a_relay_says_when_it_cannot_deliver(void **state)
{
    struct net *net = *state;
    uint32_t node = stranger_to(net, "k");
    struct net_client *c = net_connect(net, node);
    char pos[POS_BYTES];
    const char *said;

    pos_take(pos, web_call(net, c, "kv.get", "{'key':'k','token':''}"), "token");
    web_post(net, c, "kv.watch", "{'prefix':'','pos':'%s'}", pos);
    assert_response(web_hear(net, c), 410, "kv.range");

    web_post(net, c, "kv.watch", "{'key':'k','pos':'%s','wait_ms':600000}", pos);
    net_run_ms(net, 100);
    net_isolate(net, node, true);
    assert_true(net_run_until(net, web_has_response, c, 12000));
    said = web_hear(net, c);
    assert_response(said, 503, "another node");
    assert_response(web_call(net, c, "kv.watch", "{'prefix':'','wait_ms':0}"), 503,
                    "another node");
}

static void keyspace_notifications_cover_all_groups_or_end(void **state)
{
    struct net *net = *state;
    uint32_t node = stranger_to(net, "k");
    struct net_client *c = net_connect(net, node), *writer = net_connect(net, 1);

    assert_asks(c, "subscribe __keyevent@0__:set",
                "*3 subscribe __keyevent@0__:set :1");
    for (uint32_t i = 0; i < 3 * KEYS; i++) {
        say(net, writer, "set k%u v\n", i);
        assert_no_errors(net, writer, 1);
        assert_formatted(hear(net, c, 1), "*3 message __keyevent@0__:set k%u", i);
    }
    net_run_ms(net, 20000);
    assert_true(c->open && c->at == c->in.len);
    net_isolate(net, node, true);
    net_run_ms(net, 12000);
    assert_false(c->open);
    assert_has(ask(net, net_connect(net, node), "subscribe __keyevent@0__:set"),
               "-CLUSTERDOWN");
    net_run_ms(net, 5000);
    assert_no_watches(net);
}

static int setup_small_history(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 1, .replicas = 1});

    net->nodes[1].config.history_bytes_max = (size_t)2 * 1024 * 1024;
    net->nodes[1].config.history_disk_bytes = 0;
    net_start_ready(net);
    net_run_ms(net, 500);
    *state = net;
    return 0;
}

static void put_large(struct net *net, struct net_client *c, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        web_post(net, c, "kv.put", "{'key':'k','value':'%050000d'}", 0);
        assert_response(web_hear(net, c), 200, "");
    }
}

static void history_is_kept_between_polls_and_returned_in_portions(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char first[POS_BYTES], pos[POS_BYTES];
    uint32_t events = 0;

    pos_take(first, web_call(net, c, "kv.watch", "{'key':'k','wait_ms':0}"), "pos");
    memcpy(pos, first, sizeof pos);
    net_run_ms(net, 60 * 1000);
    put_large(net, c, 20); /* More than a group without watches keeps. */
    while (events < 20) {
        const char *said;

        web_post(net, c, "kv.watch", "{'key':'k','pos':'%s','wait_ms':0}", pos);
        said = web_hear(net, c);
        assert_response(said, 200, "'type':'put'");
        assert_true(strlen(said) < 2 * (size_t)WATCH_NOTE_BYTES + 1000);
        for (const char *at = said; (at = strstr(at, "'type'")) != NULL; at++) {
            events++;
        }
        pos_take(pos, said, "pos");
    }
    assert_int_equal(events, 20);
    put_large(net, c, 50);
    web_post(net, c, "kv.watch", "{'key':'k','pos':'%s'}", first);
    assert_response(web_hear(net, c), 410, "COMPACTED");
}

static void empty_polls_advance_the_position(void **state)
{
    struct net *net = *state;
    struct net_client *c = net_connect(net, 1);
    char pos[POS_BYTES];

    web_post(net, c, "kv.watch", "{'key':'quiet','wait_ms':0}");
    pos_take(pos, web_hear(net, c), "pos");
    for (int i = 0; i < 8; i++) {
        const char *said;

        web_post(net, c, "kv.watch", "{'key':'quiet','pos':'%s','wait_ms':0}", pos);
        said = web_hear(net, c);
        assert_response(said, 200, "'events':[]");
        pos_take(pos, said, "pos");
        put_large(net, c, 10);
    }
}

static void a_node_without_a_leader_sends_its_client_elsewhere(void **state)
{
    struct net *net = *state;
    struct follower f = {0};
    struct net_client *c = net_connect(net, 3);

    follow_from_a_range(net, &f);
    catch_up(net, &f, 3);
    net_isolate(net, 3, true);
    for (int i = 0; i < 2; i++) {
        const char *said;

        web_post(net, c, "kv.watch", "{'prefix':'w/','pos':'%s','wait_ms':60000}",
                 f.pos);
        said = web_hear(net, c);
        if (i == 0 && said[0] == '2') {
            pos_take(f.pos, said, "pos");
        } else {
            assert_response(said, 503, "another node");
        }
    }
}

#define SMALL_TEST(name) \
    cmocka_unit_test_setup_teardown(name, setup_small_history, teardown)

#define MANY_TEST(name) cmocka_unit_test_setup_teardown(name, setup_many, teardown)

REDIS_TESTS_MAIN(ALONE_TEST(a_poll_ends_with_the_first_event_or_after_its_wait),
                 ALONE_TEST(a_poll_with_an_event_waits_for_no_timer),
                 ALONE_TEST(a_position_that_omits_a_watched_group_is_refused),
                 REDIS_TEST(a_node_without_a_majority_refuses_every_poll),
                 REDIS_TEST(polls_miss_and_repeat_nothing_across_a_failure),
                 REDIS_TEST(polls_miss_and_repeat_nothing_across_resharding),
                 MANY_TEST(any_node_returns_the_events_of_all_groups_in_one_poll),
                 MANY_TEST(a_relayed_poll_waits_for_an_event_and_leaves_nothing_behind),
                 MANY_TEST(relayed_polls_miss_and_repeat_nothing_across_failures),
                 MANY_TEST(relayed_polls_miss_and_repeat_nothing_across_resharding),
                 MANY_TEST(polls_take_at_most_a_quarter_of_the_memory_for_requests),
                 MANY_TEST(a_relay_waits_for_a_restore_without_polling),
                 MANY_TEST(a_relay_backs_off_and_finds_a_replica_that_can_deliver),
                 MANY_TEST(a_relay_says_when_it_cannot_deliver),
                 MANY_TEST(keyspace_notifications_cover_all_groups_or_end),
                 SMALL_TEST(history_is_kept_between_polls_and_returned_in_portions),
                 SMALL_TEST(empty_polls_advance_the_position),
                 REDIS_TEST(a_node_without_a_leader_sends_its_client_elsewhere))
