/* tests/server/watch/test_watch.c - whole nodes: every watcher hears exactly what
 * happened.
 *
 * The model is a watcher of everything that never leaves; its events are compared with
 * the writes, and every other watcher with the part of them that is its own.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "rpc/event.h"
#include "server/node_parts.h"
#include "server/watch/watch.h"
#include "server/watch/watch_parts.h"
#include "tests/lib/node_net.h"

enum {
    HEARD_MAX = 8192,
    TEXT_MAX = 64,
};

/* What a watcher was told, one after the other: "put key value rev". */
struct watcher {
    struct net *net;
    struct net_client *client;
    struct rpc_request request;
    uint64_t id;
    uint32_t node;
    uint8_t pos[KV_TOKEN_BYTES_MAX];
    size_t pos_len;
    uint32_t count;
    uint32_t progress;
    uint32_t most;   /* Events of one notification. */
    int ended;       /* Word of an "end" as KV_E*. */
    uint64_t rev;    /* Of the last event. */
    uint64_t ttl_ms; /* The same. */
    char heard[HEARD_MAX][TEXT_MAX];
    struct rpc_decoder decoder;
};

static void pos_take(struct watcher *w, struct kv_bytes pos)
{
    assert_true(pos.len > 0 && pos.len <= sizeof w->pos);
    memcpy(w->pos, pos.data, pos.len);
    w->pos_len = pos.len;
}

static struct watcher *watcher_new(struct net *net, const char *key, bool is_prefix)
{
    struct watcher *w = kv_mem_zalloc(sizeof *w);

    assert_non_null(w);
    w->net = net;
    assert_int_equal(rpc_decoder_init(&w->decoder), 0);
    rpc_request_init(&w->request, RPC_KV_WATCH, 0);
    w->request.key = kv_bytes_str(key);
    w->request.options.prefix = is_prefix;
    w->request.options.has = is_prefix ? RPC_OPT_BIT(RPC_OPT_prefix) : 0;
    return w;
}

static void watcher_free(struct watcher *w)
{
    rpc_decoder_close(&w->decoder);
    kv_mem_free(w);
}

/* Begins, or goes on behind its position, at a node. Returns the reply's error. */
static int watcher_open(struct watcher *w, uint32_t node)
{
    struct rpc_reply reply;
    int rc;

    w->client = net_connect(w->net, node);
    w->node = node;
    if (w->client == NULL) {
        return KV_ECLOSED;
    }
    if (w->pos_len > 0) {
        w->request.options.pos = kv_bytes(w->pos, w->pos_len);
        w->request.options.has |= RPC_OPT_BIT(RPC_OPT_pos);
    }
    rc = net_call(w->net, w->client, &w->request, &w->decoder, &reply);
    assert_int_equal(rc, 0);
    if (reply.error == 0) {
        w->id = reply.watch;
        w->ended = 0;
        pos_take(w, reply.pos);
    }
    return reply.error;
}

static void watcher_close(struct watcher *w)
{
    net_disconnect(w->net, w->client);
    w->client = NULL;
}

static void hear(struct watcher *w, const struct rpc_event *e)
{
    assert_true(w->count < HEARD_MAX);
    (void)snprintf(w->heard[w->count++], TEXT_MAX, "%s %.*s%s%.*s %llu%s%.*s",
                   rpc_event_name(e->type), (int)e->key.len, (const char *)e->key.data,
                   e->has_value ? " " : "", (int)e->value.len,
                   e->has_value ? (const char *)e->value.data : "",
                   (unsigned long long)e->rev, e->has_prev ? " was " : "",
                   (int)e->prev.len, e->has_prev ? (const char *)e->prev.data : "");
}

/* It is over: the text says in words of its own why, at which node, and how far that
 * node has heard. */
static void hear_end(struct watcher *w, struct kv_bytes text)
{
    static const struct {
        int code;
        const char *form;
    } rows[] = {
        {KV_ENOLEADER, "NO_LEADER node %u has lost contact with the leader of a "
                       "group (local revision %llu"},
        {KV_EOVERFLOW, "OVERFLOW the watch fell behind: node %u retains only "
                       "changes after revision %llu"},
        {KV_ECOMPACTED, "COMPACTED node %u installed a snapshot at revision %llu"},
    };
    unsigned long long rev = 0;
    char copy[256];
    size_t i = 0;
    unsigned node;

    (void)snprintf(copy, sizeof copy, "%.*s", (int)text.len, (const char *)text.data);
    w->ended = kv_err_from_word(copy, strcspn(copy, " "));
    while (i < KV_ARRAY_COUNT(rows) && rows[i].code != w->ended) {
        i++;
    }
    assert_true(i < KV_ARRAY_COUNT(rows));
    assert_int_equal(sscanf(copy, rows[i].form, &node, &rev), 2);
    assert_int_equal(node, w->node);
    assert_true(rev >= w->rev);
}

/* Takes in what has arrived. */
static void watcher_listen(struct watcher *w)
{
    struct kv_bytes message;
    struct rpc_events events;
    struct rpc_event e;

    while (w->client != NULL && net_take(w->client, &message)) {
        assert_int_equal(rpc_events_decode(&w->decoder, message, &events), 0);
        assert_true(events.watch == w->id);
        w->most = KV_MAX(w->most, events.events.count);
        for (uint32_t i = 0; i < events.events.count; i++) {
            rpc_event_get(&events, i, &e);
            if (e.type == RPC_EVENT_END) {
                hear_end(w, e.value);
            } else if (e.type == RPC_EVENT_PROGRESS) {
                w->progress++;
            } else {
                hear(w, &e);
                w->rev = e.rev;
                w->ttl_ms = e.ttl_ms;
            }
        }
        pos_take(w, events.pos);
    }
}

/* Was `w` told exactly what `model` was told of keys that begin with `prefix`? The
 * order is that of one group: the net of these tests has one. */
static void assert_heard(const struct watcher *w, const struct watcher *model,
                         const char *prefix, uint32_t from)
{
    uint32_t at = 0;

    for (uint32_t i = from; i < model->count; i++) {
        const char *key = strchr(model->heard[i], ' ') + 1;

        if (strncmp(key, prefix, strlen(prefix)) == 0) {
            assert_true(at < w->count);
            assert_string_equal(w->heard[at++], model->heard[i]);
        }
    }
    assert_int_equal(at, w->count);
}

static int del(struct net *net, uint32_t node, const char *key)
{
    struct net_client *c = net_connect(net, node);
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;
    int rc;

    assert_int_equal(rpc_decoder_init(&d), 0);
    rpc_request_init(&q, RPC_KV_DEL, 0);
    q.key = kv_bytes_str(key);
    rc = c == NULL ? KV_ECLOSED : net_call(net, c, &q, &d, &reply);
    if (c != NULL) {
        net_disconnect(net, c);
    }
    rpc_decoder_close(&d);
    return rc != 0 ? rc : reply.error;
}

static void a_watch_hears_puts_and_deletes_of_its_key(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "a", false);

    (void)state;
    w->request.options.prev = true;
    w->request.options.has |= RPC_OPT_BIT(RPC_OPT_prev);
    assert_int_equal(net_put(net, 1, "a", "0"), 0);
    assert_int_equal(watcher_open(w, 2), 0);
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    assert_int_equal(net_put(net, 1, "b", "1"), 0);
    assert_int_equal(net_put(net, 3, "a", "2"), 0);
    assert_int_equal(del(net, 1, "a"), 0);
    assert_int_equal(del(net, 1, "a"), 0); /* Not there: nothing changes. */
    net_run_ms(net, 200);
    watcher_listen(w);
    assert_int_equal(w->count, 3);
    assert_non_null(strstr(w->heard[0], "put a 1 "));
    assert_non_null(strstr(w->heard[0], " was 0"));
    assert_non_null(strstr(w->heard[1], "put a 2 "));
    assert_non_null(strstr(w->heard[2], "del a "));
    assert_non_null(strstr(w->heard[2], " was 2"));
    watcher_free(w);
    net_free(net);
}

static void a_watch_that_asks_hears_what_is_left_of_a_key(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "k", false),
                   *plain = watcher_new(net, "k", false);
    struct net_answer a;
    struct rpc_request q;

    (void)state;
    w->request.options.ttl = true;
    w->request.options.has = RPC_OPT_BIT(RPC_OPT_ttl);
    assert_int_equal(watcher_open(w, 2), 0);
    assert_int_equal(watcher_open(plain, 2), 0);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str("k");
    q.options.ttl_ms = 60000;
    for (uint32_t i = 0; i < 4; i++) {
        q.options.has = i % 2 == 0 ? RPC_OPT_BIT(RPC_OPT_ttl_ms) : 0;
        assert_int_equal(net_call_once(net, 1, &q, &a), 0);
        net_run_ms(net, 500);
        watcher_listen(w);
        watcher_listen(plain);
        assert_int_equal(w->count, i + 1);
        assert_in_range(w->ttl_ms, i % 2 == 0 ? 59000 : 0, i % 2 == 0 ? 60000 : 0);
        assert_int_equal(plain->ttl_ms, 0);
    }
    rpc_request_init(&q, RPC_KV_TOUCH, 0);
    q.key = kv_bytes_str("k");
    q.count = 9000;
    assert_int_equal(net_call_once(net, 1, &q, &a), 0);
    net_run_ms(net, 500);
    watcher_listen(w);
    watcher_listen(plain);
    assert_in_range(w->ttl_ms, 8000, 9000);
    assert_int_equal(plain->count, 4); /* A touch wakes nobody else. */

    plain->request.options.ttl = plain->request.options.long_ttl = true;
    plain->request.options.has =
        RPC_OPT_BIT(RPC_OPT_ttl) | RPC_OPT_BIT(RPC_OPT_long_ttl);
    watcher_close(plain);
    assert_int_equal(watcher_open(plain, 2), 0);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = q.value = kv_bytes_str("k");
    q.options.long_ttl_ms = UINT64_C(1) << 40;
    q.options.has = RPC_OPT_BIT(RPC_OPT_long_ttl_ms);
    assert_int_equal(net_call_once(net, 1, &q, &a), 0);
    net_run_ms(net, 500);
    watcher_listen(w);
    watcher_listen(plain);
    assert_int_equal(w->ttl_ms, UINT32_MAX);
    assert_in_range(plain->ttl_ms, q.options.long_ttl_ms - 1000, q.options.long_ttl_ms);
    watcher_close(w);
    watcher_close(plain);
    watcher_free(w);
    watcher_free(plain);
    net_free(net);
}

static void a_watch_hears_of_a_restore_when_that_is_whole(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "k", false);
    struct rpc_request change, put;
    struct net_answer a;

    (void)state;
    assert_int_equal(watcher_open(w, 2), 0);
    rpc_request_init(&change, RPC_CLUSTER_CLOSE, 0);
    change.token = 7;
    rpc_request_init(&put, RPC_KV_PUT, 0);
    put.key = put.value = kv_bytes_str("k");
    put.options.restore = 7;
    put.options.has = RPC_OPT_BIT(RPC_OPT_restore);
    assert_int_equal(net_call_once(net, 1, &change, &a), 0);
    net_run_ms(net, 500);
    assert_int_equal(net_call_once(net, 1, &put, &a), 0);
    net_run_ms(net, 6000);
    watcher_listen(w);
    assert_int_equal(w->count, 0);

    change.method = RPC_CLUSTER_OPEN;
    assert_int_equal(net_call_once(net, 1, &change, &a), 0);
    net_run_ms(net, 500);
    watcher_listen(w);
    assert_int_equal(w->count, 1);
    watcher_close(w);
    watcher_free(w);
    net_free(net);
}

static void a_filter_keeps_other_changes_back(void **state)
{
    struct net *net = net_ready(1, 1);
    struct watcher *w = watcher_new(net, "", true);

    (void)state;
    w->request.options.only = RPC_ONLY_DEL;
    w->request.options.has |= RPC_OPT_BIT(RPC_OPT_only);
    assert_int_equal(watcher_open(w, 1), 0);
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    assert_int_equal(del(net, 1, "a"), 0);
    assert_int_equal(net_put(net, 1, "b", "1"), 0);
    net_run_ms(net, 100);
    watcher_listen(w);
    assert_int_equal(w->count, 1);
    assert_non_null(strstr(w->heard[0], "del a "));
    watcher_free(w);
    net_free(net);
}

static void a_filtered_watch_hears_of_its_progress(void **state)
{
    struct net *net = net_ready(1, 1);
    struct watcher *w = watcher_new(net, "", true);
    uint8_t before[KV_TOKEN_BYTES_MAX];
    size_t before_len;

    (void)state;
    w->request.options.only = RPC_ONLY_DEL;
    w->request.options.has |= RPC_OPT_BIT(RPC_OPT_only);
    assert_int_equal(watcher_open(w, 1), 0);
    before_len = w->pos_len;
    memcpy(before, w->pos, before_len);
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 2 * WATCH_PROGRESS_MS);
    watcher_listen(w);
    assert_int_equal(w->progress, 1); /* Told once: it moved once. */
    assert_false(
        kv_bytes_equal(kv_bytes(before, before_len), kv_bytes(w->pos, w->pos_len)));
    net_run_ms(net, 2 * WATCH_PROGRESS_MS);
    watcher_listen(w);
    assert_int_equal(w->progress, 1);
    watcher_free(w);
    net_free(net);
}

/* Behind its position others changed something, then all was quiet: there is nothing to
 * tell it, but its position has to follow, or it is lost when that is dropped. */
static void a_resumed_watch_hears_of_its_progress(void **state)
{
    struct net *net = net_ready(1, 1);
    struct watcher *w = watcher_new(net, "a", false);
    uint8_t before[KV_TOKEN_BYTES_MAX];
    size_t before_len;

    (void)state;
    assert_int_equal(watcher_open(w, 1), 0);
    watcher_close(w);
    before_len = w->pos_len;
    memcpy(before, w->pos, before_len);
    assert_int_equal(net_put(net, 1, "b", "1"), 0);
    assert_int_equal(watcher_open(w, 1), 0);
    net_run_ms(net, 2 * WATCH_PROGRESS_MS);
    watcher_listen(w);
    assert_int_equal(w->count, 0);
    assert_int_equal(w->progress, 1);
    assert_false(
        kv_bytes_equal(kv_bytes(before, before_len), kv_bytes(w->pos, w->pos_len)));
    watcher_free(w);
    net_free(net);
}

static void an_ended_watch_hears_nothing_more(void **state)
{
    struct net *net = net_ready(1, 1);
    struct watcher *w = watcher_new(net, "a", false);
    struct rpc_request q;
    struct rpc_reply reply;
    struct watches_stats stats;

    (void)state;
    assert_int_equal(watcher_open(w, 1), 0);
    rpc_request_init(&q, RPC_KV_UNWATCH, 0);
    q.watch = w->id;
    assert_int_equal(net_call(net, w->client, &q, &w->decoder, &reply), 0);
    assert_true(reply.error == 0 && reply.ended);
    assert_int_equal(net_call(net, w->client, &q, &w->decoder, &reply), 0);
    assert_true(reply.error == 0 && !reply.ended);
    assert_int_equal(net_put(net, 1, "a", "1"), 0);
    net_run_ms(net, 100);
    watcher_listen(w);
    assert_int_equal(w->count, 0);
    assert_int_equal(watcher_open(w, 1), 0);
    watcher_close(w);
    net_run_ms(net, 100);
    watches_stats_get(net->nodes[1].node->watches, &stats);
    assert_int_equal(stats.open, 0);
    assert_int_equal(stats.bytes, 0);
    watcher_free(w);
    net_free(net);
}

/* Of one connection, which end in any order; the last ones end with it. node_check()
 * counts them after each step. */
static void a_client_may_have_many_watches(void **state)
{
    enum {
        COUNT = 5
    };
    struct net *net = net_ready(1, 2);
    struct net_client *c = net_connect(net, 1);
    struct watches_stats stats;
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply reply;

    (void)state;
    assert_int_equal(rpc_decoder_init(&d), 0);
    for (uint32_t first = 0; first < COUNT; first++) {
        uint64_t ids[COUNT];

        for (uint32_t i = 0; i < COUNT; i++) {
            rpc_request_init(&q, RPC_KV_WATCH, 0);
            if (i % 2 == 0) {
                q.key = kv_bytes_str("k");
            } else {
                q.is_range = true;
                q.begin = kv_bytes_str("{tag}a");
                q.end = kv_bytes_str("{tag}b");
            }
            assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
            assert_int_equal(reply.error, 0);
            ids[i] = reply.watch;
        }
        for (uint32_t i = 0; i < COUNT - 1; i++) {
            rpc_request_init(&q, RPC_KV_UNWATCH, 0);
            q.watch = ids[(first + 2 * i) % COUNT];
            assert_int_equal(net_call(net, c, &q, &d, &reply), 0);
            assert_true(reply.ended);
            net_run_ms(net, 1);
            watches_stats_get(net->nodes[1].node->watches, &stats);
            assert_int_equal(stats.open, first + COUNT - 1 - i);
        }
    }
    net_disconnect(net, c);
    net_run_ms(net, 1);
    watches_stats_get(net->nodes[1].node->watches, &stats);
    assert_int_equal(stats.open, 0);
    rpc_decoder_close(&d);
    net_free(net);
}

/* Random writes; watchers that come and go between all nodes, two of which are killed
 * and started again, and never miss or repeat anything. */
static void every_watcher_hears_exactly_what_happened(void **state)
{
    static const char *const prefixes[] = {"", "a", "b", "a1"};
    struct net *net = net_ready(3, 1);
    struct watcher *model = watcher_new(net, "", true);
    struct watcher *ws[KV_ARRAY_COUNT(prefixes)];
    char key[8], value[16];
    struct prng p;

    (void)state;
    prng_init(&p, 11);
    assert_int_equal(watcher_open(model, 1), 0);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(ws); i++) {
        ws[i] = watcher_new(net, prefixes[i], true);
        assert_int_equal(watcher_open(ws[i], 1 + i % 3), 0);
    }
    for (uint32_t step = 0; step < 600; step++) {
        struct watcher *w = ws[prng_below(&p, KV_ARRAY_COUNT(ws))];

        (void)snprintf(key, sizeof key, "%c%u", 'a' + (char)prng_below(&p, 3),
                       (unsigned)prng_below(&p, 3));
        (void)snprintf(value, sizeof value, "v%u", step);
        assert_int_equal(
            prng_below(&p, 4) == 0 ? del(net, 1, key) : net_put(net, 1, key, value), 0);
        if (prng_below(&p, 5) == 0) { /* Leaves, hears the rest or not, comes back. */
            if (prng_below(&p, 2) == 0) {
                watcher_listen(w);
            }
            watcher_close(w);
            assert_int_equal(watcher_open(w, 1 + (uint32_t)prng_below(&p, 3)), 0);
        }
        watcher_listen(model);
    }
    net_run_ms(net, 500);
    watcher_listen(model);
    assert_true(model->count > 400);
    for (uint32_t i = 0; i < KV_ARRAY_COUNT(ws); i++) {
        watcher_listen(ws[i]);
        assert_heard(ws[i], model, prefixes[i], 0);
        watcher_free(ws[i]);
    }
    watcher_free(model);
    net_free(net);
}

static void a_watch_goes_on_at_another_node_when_its_own_dies(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *model = watcher_new(net, "", true);
    struct watcher *w = watcher_new(net, "", true);
    char value[16];

    (void)state;
    assert_int_equal(watcher_open(model, 3), 0);
    assert_int_equal(watcher_open(w, 2), 0);
    for (uint32_t i = 0; i < 60; i++) {
        (void)snprintf(value, sizeof value, "v%u", i);
        assert_int_equal(net_put(net, 3, "k", value), 0);
        if (i == 20) {
            net_run_ms(net, 100);
            watcher_listen(w);
            net_kill(net, 2);
            net_run_ms(net, 2000);
        } else if (i == 40) {
            assert_int_equal(watcher_open(w, 1), 0);
            assert_int_equal(net_start(net, 2), 0);
        }
    }
    net_run_ms(net, 500);
    watcher_listen(model);
    watcher_listen(w);
    assert_int_equal(model->count, 60);
    assert_heard(w, model, "", 0);
    watcher_free(w);
    watcher_free(model);
    net_free(net);
}

/* Values before cost a read each: nodes keep them from when they hear of a watch
 * anywhere that wants them. */
static void values_before_are_kept_once_a_watch_anywhere_wants_them(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *plain = watcher_new(net, "", true);
    struct watcher *w = watcher_new(net, "", true);

    (void)state;
    net_run_ms(net, 20000); /* The start is over: nobody has asked for any. */
    assert_int_equal(watcher_open(plain, 2), 0);
    assert_int_equal(net_put(net, 1, "k", "0"), 0);
    net_run_ms(net, 3000); /* A checkpoint takes it. */

    w->request.options.prev = true;
    w->request.options.has |= RPC_OPT_BIT(RPC_OPT_prev);
    assert_int_equal(watcher_open(w, 2), 0);
    net_run_ms(net, 100);
    assert_int_equal(net_put(net, 1, "k", "1"), 0);
    net_kill(net, 2);
    assert_int_equal(net_put(net, 1, "k", "2"), 0);
    net_run_ms(net, 500);
    assert_int_equal(watcher_open(w, 3), 0);
    net_run_ms(net, 200);
    watcher_listen(w);
    assert_int_equal(w->count, 2);
    assert_non_null(strstr(w->heard[0], " was 0"));
    assert_non_null(strstr(w->heard[1], " was 1"));
    watcher_close(w);

    /* The first put was before that: only without its value before. */
    plain->request.options.prev = true;
    plain->request.options.has |= RPC_OPT_BIT(RPC_OPT_prev);
    assert_int_equal(watcher_open(plain, 3), KV_ECOMPACTED);
    plain->request.options.prev = false;
    assert_int_equal(watcher_open(plain, 3), 0);
    net_run_ms(net, 200);
    watcher_listen(plain);
    assert_int_equal(plain->count, 3);
    watcher_free(plain);
    watcher_free(w);
    net_free(net);
}

static void call_ok(struct net *net, struct rpc_request *q)
{
    struct net_answer answer;

    assert_int_equal(net_call_once(net, 1, q, &answer), 0);
}

/* More than 10,922 would be too many for a client. */
static void changes_that_come_together_are_told_in_parts(void **state)
{
    enum {
        KEYS = 2500
    };
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "k", true);
    struct rpc_request q;
    char key[16];

    (void)state;
    assert_int_equal(watcher_open(w, 2), 0);
    watcher_close(w);
    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof key, "k%d", i);
        assert_int_equal(net_put(net, 1, key, ""), 0);
    }
    rpc_request_init(&q, RPC_KV_DELRANGE, 0);
    q.key = kv_bytes_str("k");
    q.value = kv_bytes_str("l");
    q.options.limit = KEYS;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_limit);
    call_ok(net, &q);
    assert_int_equal(watcher_open(w, 2), 0);
    net_run_ms(net, 200);
    watcher_listen(w);
    assert_int_equal(w->count, 2 * KEYS);
    assert_true(w->most <= 4096);
    watcher_free(w);
    net_free(net);
}

/* One transaction replaces much; a watch of one small key of it hears what that was. */
static void what_others_replaced_does_not_hide_a_value_before(void **state)
{
    enum {
        LARGE = 4,
        LARGE_BYTES = 1000 * 1000
    };
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "{a}x", false);
    uint8_t *value = kv_mem_zalloc(LARGE_BYTES);
    struct rpc_txn_op ops[LARGE + 1] = {
        {.verb = RPC_TXN_PUT, .key = kv_bytes_str("{a}x"), .value = kv_bytes_str("2")}};
    const struct rpc_txn txn = {NULL, {ops, NULL}, 0, {LARGE + 1, 0}};
    static const char *const keys[LARGE] = {"{a}1", "{a}2", "{a}3", "{a}4"};
    struct rpc_request q;
    struct buf packed;

    (void)state;
    assert_non_null(value);
    w->request.options.prev = true;
    w->request.options.has |= RPC_OPT_BIT(RPC_OPT_prev);
    assert_int_equal(watcher_open(w, 2), 0);
    net_run_ms(net, 100);
    rpc_request_init(&q, RPC_KV_PUT, 0);
    for (int i = 0; i < LARGE; i++) {
        q.key = kv_bytes_str(keys[i]);
        q.value = kv_bytes(value, LARGE_BYTES);
        call_ok(net, &q);
        ops[i + 1] = (struct rpc_txn_op){.verb = RPC_TXN_DEL, .key = q.key};
    }
    assert_int_equal(net_put(net, 1, "{a}x", "1"), 0);
    buf_init(&packed, KV_REQUEST_BYTES_MAX);
    rpc_txn_encode(&packed, &txn);
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = buf_bytes(&packed);
    call_ok(net, &q);
    net_run_ms(net, 200);
    watcher_listen(w);
    assert_int_equal(w->count, 2);
    assert_non_null(strstr(w->heard[1], " was 1"));
    buf_close(&packed);
    kv_mem_free(value);
    watcher_free(w);
    net_free(net);
}

static void a_restarted_node_says_what_it_does_not_keep(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "", true);

    (void)state;
    assert_int_equal(watcher_open(w, 2), 0);
    watcher_close(w);
    assert_int_equal(net_put(net, 3, "k", "1"), 0);
    net_run_ms(net, 3000); /* A checkpoint takes it: it is not in the log's tail. */
    net_kill(net, 2);
    assert_int_equal(net_start(net, 2), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    assert_int_equal(net_put(net, 3, "k", "2"), 0);
    net_run_ms(net, 1000);
    assert_int_equal(watcher_open(w, 2), KV_ECOMPACTED);
    assert_int_equal(watcher_open(w, 1), 0); /* Another one keeps it. */
    net_run_ms(net, 200);
    watcher_listen(w);
    assert_int_equal(w->count, 2);
    watcher_free(w);
    net_free(net);
}

static void a_slow_reader_is_told_where_it_was_left_behind(void **state)
{
    static char value[200 * 1024];
    struct net *net = net_ready(1, 1);
    struct watcher *slow = watcher_new(net, "", true);
    struct watcher *fast = watcher_new(net, "", true);

    (void)state;
    memset(value, 'v', sizeof value - 1);
    assert_int_equal(watcher_open(slow, 1), 0);
    assert_int_equal(watcher_open(fast, 1), 0);
    net_stall(slow->client, true);
    for (uint32_t i = 0; i < 100; i++) {
        assert_int_equal(net_put(net, 1, "k", value), 0);
        net_run_ms(net, 30);
        watcher_listen(fast);
    }
    assert_int_equal(fast->count, 100);
    assert_int_equal(fast->ended, 0);
    net_stall(slow->client, false);
    net_run_ms(net, 500);
    watcher_listen(slow);
    assert_int_equal(slow->ended, KV_EOVERFLOW);
    assert_true(slow->count < 100);
    watcher_free(slow);
    watcher_free(fast);
    net_free(net);
}

/* Its node was cut off for so long that it needs a snapshot: what happened between is
 * not there. At another node the watch hears it all. */
static void a_snapshot_ends_a_watch_and_another_node_goes_on(void **state)
{
    struct net_options o = {.nodes = 3, .groups = 1, .replicas = 3};
    struct net *net = net_new(&o);
    struct watcher *model = watcher_new(net, "", true);
    struct watcher *w = watcher_new(net, "", true);
    uint32_t away, other;
    char value[16];

    (void)state;
    for (uint32_t id = 1; id <= 3; id++) {
        net->nodes[id].config.log_window = 32;
        net->nodes[id].config.checkpoint_ms_max = 300;
    }
    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    net_run_ms(net, 500);
    away = net_leader(net, 1) % 3 + 1;
    other = away % 3 + 1;
    assert_int_equal(watcher_open(model, other), 0);
    assert_int_equal(watcher_open(w, away), 0);
    for (int i = 0; i < 400; i++) {
        snprintf(value, sizeof value, "%d", i);
        assert_int_equal(net_put(net, other, "a", value), 0);
        if (i == 10) {
            net_run_ms(net, 100);
            net_isolate(net, away, true);
            net_run_ms(net, 2000); /* The log is not kept for it any more. */
        }
    }
    net_run_ms(net, 2000);
    net_isolate(net, away, false);
    net_run_ms(net, 5000);
    watcher_listen(model);
    watcher_listen(w);
    assert_int_equal(model->count, 400);
    assert_int_equal(w->ended, KV_ECOMPACTED);
    assert_in_range(w->count, 10, 12);
    watcher_close(w);
    assert_int_equal(watcher_open(w, other), 0);
    net_run_ms(net, 500);
    watcher_listen(w);
    assert_heard(w, model, "", 0);
    watcher_free(w);
    watcher_free(model);
    net_free(net);
}

/* Its node goes on and hears nothing: clients are not left to wait there. */
static void a_watch_ends_at_a_node_that_is_cut_off(void **state)
{
    struct net *net = net_ready(3, 1);
    struct watcher *w = watcher_new(net, "a", false);
    uint32_t away = net_leader(net, 1) % 3 + 1;

    (void)state;
    assert_int_equal(watcher_open(w, away), 0);
    assert_int_equal(net_put(net, away, "a", "1"), 0);
    net_run_ms(net, 100);
    net_isolate(net, away, true);
    while (w->ended == 0) {
        net_run_ms(net, 100);
        watcher_listen(w);
    }
    assert_int_equal(w->ended, KV_ENOLEADER);
    assert_int_equal(net_put(net, away % 3 + 1, "a", "2"), 0);
    watcher_close(w);
    assert_int_equal(watcher_open(w, away % 3 + 1), 0);
    net_run_ms(net, 100);
    watcher_listen(w);
    assert_int_equal(w->count, 2);
    watcher_free(w);
    net_free(net);
}

static void all_groups_are_watched_and_each_in_order(void **state)
{
    struct net *net = net_ready(3, 4);
    struct watcher *w = watcher_new(net, "", true);
    char key[16], value[16];
    uint32_t next[8] = {0};

    (void)state;
    assert_int_equal(watcher_open(w, 1), 0);
    for (uint32_t i = 0; i < 200; i++) {
        (void)snprintf(key, sizeof key, "k%u", i % 8);
        (void)snprintf(value, sizeof value, "%u", i / 8);
        assert_int_equal(net_put(net, 1 + i % 3, key, value), 0);
        if (i % 50 == 49) {
            net_run_ms(net, 100);
            watcher_listen(w);
            watcher_close(w);
            assert_int_equal(watcher_open(w, 1 + i % 3), 0);
        }
    }
    net_run_ms(net, 200);
    watcher_listen(w);
    assert_int_equal(w->count, 200);
    for (uint32_t i = 0; i < w->count; i++) {
        unsigned k, v;

        assert_int_equal(sscanf(w->heard[i], "put k%u %u", &k, &v), 2);
        assert_true(k < 8);
        assert_int_equal(v, next[k]++);
    }
    watcher_free(w);
    net_free(net);
}

static void without_forwarding_a_node_says_who_has_a_replica(void **state)
{
    struct net *net = net_ready(5, 8);
    struct watcher *all = watcher_new(net, "", true);
    struct watcher *tag = watcher_new(net, "{t}", true);
    uint32_t served = 0;

    (void)state;
    assert_int_equal(watcher_open(all, 1), 0);
    all->request.options.forward = tag->request.options.forward = false;
    all->request.options.has |= RPC_OPT_BIT(RPC_OPT_forward);
    tag->request.options.has |= RPC_OPT_BIT(RPC_OPT_forward);
    assert_int_equal(watcher_open(all, 1), KV_EBADREQUEST);
    for (uint32_t node = 1; node <= 5; node++) {
        int rc = watcher_open(tag, node);

        assert_true(rc == 0 || rc == KV_ENOTLEADER);
        served += rc == 0;
        tag->pos_len = 0;
    }
    assert_int_equal(served, 3);
    watcher_free(all);
    watcher_free(tag);
    net_free(net);
}

/* Five nodes with three replicas of each group: all of the keys, group by group. */
static void groups_are_watched_one_by_one(void **state)
{
    struct net *net = net_ready(5, 8);
    struct watcher *parts[9];
    uint32_t heard = 0;

    (void)state;
    for (uint32_t group = 1; group <= 8; group++) {
        uint32_t node = 1;

        parts[group] = watcher_new(net, "", true);
        parts[group]->request.options.group = group;
        parts[group]->request.options.has |= RPC_OPT_BIT(RPC_OPT_group);
        while (watcher_open(parts[group], node) == KV_ENOTLEADER) {
            assert_true(++node <= 5);
        }
        assert_true(parts[group]->pos_len > 0);
    }
    for (uint32_t i = 0; i < 64; i++) {
        char key[8];

        (void)snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(net_put(net, 1 + i % 5, key, "1"), 0);
    }
    net_run_ms(net, 500);
    for (uint32_t group = 1; group <= 8; group++) {
        watcher_listen(parts[group]);
        assert_true(parts[group]->count > 0 && parts[group]->count < 64);
        heard += parts[group]->count;
    }
    assert_int_equal(heard, 64);
    parts[1]->request.options.group = 9;
    parts[1]->pos_len = 0;
    parts[1]->request.options.has &= ~RPC_OPT_BIT(RPC_OPT_pos);
    assert_int_equal(watcher_open(parts[1], 1), KV_EBADREQUEST);
    for (uint32_t group = 1; group <= 8; group++) {
        watcher_free(parts[group]);
    }
    net_free(net);
}

/* What is kept for watches is large. It goes back when nobody has watched for long. */
static void a_history_that_nobody_reads_shrinks(void **state)
{
    struct net *net = net_ready(1, 1);
    struct watcher *w = watcher_new(net, "", true);
    const struct node *n = net->nodes[1].node;
    const struct history *h = group_history(node_group(n, 1));

    (void)state;
    for (int round = 0; round < 2; round++) {
        assert_int_equal(h->bytes_max, group_history_bytes(n, false));
        assert_int_equal(watcher_open(w, 1), 0);
        assert_int_equal(h->bytes_max, group_history_bytes(n, true));
        watcher_close(w);
        net_run_ms(net, WATCH_KEEP_MS - 10 * 1000);
        assert_int_equal(h->bytes_max, group_history_bytes(n, true));
        net_run_ms(net, 10 * 1000 + 2 * WATCH_PROGRESS_MS);
    }
    assert_int_equal(h->bytes_max, group_history_bytes(n, false));
    watcher_free(w);
    net_free(net);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_watch_hears_puts_and_deletes_of_its_key),
        cmocka_unit_test(a_filter_keeps_other_changes_back),
        cmocka_unit_test(a_watch_that_asks_hears_what_is_left_of_a_key),
        cmocka_unit_test(a_watch_hears_of_a_restore_when_that_is_whole),
        cmocka_unit_test(a_filtered_watch_hears_of_its_progress),
        cmocka_unit_test(a_resumed_watch_hears_of_its_progress),
        cmocka_unit_test(an_ended_watch_hears_nothing_more),
        cmocka_unit_test(a_client_may_have_many_watches),
        cmocka_unit_test(every_watcher_hears_exactly_what_happened),
        cmocka_unit_test(a_watch_goes_on_at_another_node_when_its_own_dies),
        cmocka_unit_test(values_before_are_kept_once_a_watch_anywhere_wants_them),
        cmocka_unit_test(changes_that_come_together_are_told_in_parts),
        cmocka_unit_test(what_others_replaced_does_not_hide_a_value_before),
        cmocka_unit_test(a_restarted_node_says_what_it_does_not_keep),
        cmocka_unit_test(a_slow_reader_is_told_where_it_was_left_behind),
        cmocka_unit_test(without_forwarding_a_node_says_who_has_a_replica),
        cmocka_unit_test(groups_are_watched_one_by_one),
        cmocka_unit_test(a_snapshot_ends_a_watch_and_another_node_goes_on),
        cmocka_unit_test(a_history_that_nobody_reads_shrinks),
        cmocka_unit_test(a_watch_ends_at_a_node_that_is_cut_off),
        cmocka_unit_test(all_groups_are_watched_and_each_in_order),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/watch", tests, NULL, NULL);
}
