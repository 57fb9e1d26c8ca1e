/* tests/client/test_watch.c - watches against fake servers: resuming, compaction and
 * event delivery. */
#include "common/base/arena.h"
#include "rpc/event.h"
#include "rpc/token.h"
#include "tests/lib/fake_server_fixture.h"
#include "tests/lib/fake_server_fixture_text.h"
#include "tests/client/twice.h"

enum {
    NODES = 3,
    GROUPS = 4,
    KEYS = 5, /* "k0" ...; a watch of one has the first. */
    POS_MAX = 64,
};

struct cluster {
    struct rig rig;
    struct fake_server *servers[NODES];
    struct map *map;
    struct kv_watch *watch;
    struct kv_watch_options options;
    uint32_t batches;
    uint32_t stop_at; /* The batch in whose callback the watch is stopped; 0: none. */
    uint32_t begun;   /* Batches by kind. */
    uint32_t waiting;
    uint32_t ended;
    int error;
    char text[1024];
    uint32_t written;    /* Changes of each key; their values are 1, 2, ... */
    uint32_t seen[KEYS]; /* The last values that the watch delivered. */
    uint8_t pos[POS_MAX];
    size_t pos_len;
};

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct cluster *c = ctx;

    (void)client;
    assert_ptr_equal(watch, c->watch);
    assert_int_equal(c->ended, 0);
    assert_in_range(batch->pos.len, c->begun > 0, POS_MAX);
    memcpy(c->pos, batch->pos.data, batch->pos.len);
    c->pos_len = batch->pos.len;
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *e = &batch->events[i];
        uint32_t key = ((const uint8_t *)e->key.data)[1] - (uint32_t)'0';
        char next[16];

        assert_int_equal(e->key.len, 2);
        assert_in_range(key, 0, KEYS - 1);
        (void)snprintf(next, sizeof next, "%u",
                       ++c->seen[key]); /* None twice, none missing. */
        assert_int_equal(e->value.len, strlen(next));
        assert_memory_equal(e->value.data, next, strlen(next));
        assert_true(e->rev > 0);
    }
    if (++c->batches == c->stop_at) {
        kv_watch_stop(watch);
        c->watch = NULL;
    }
    if (batch->events_count > 0) {
        return;
    }
    if (batch->error != 0) {
        c->ended++;
        c->error = batch->error;
    } else if (batch->text[0] != '\0') {
        c->waiting++;
        (void)snprintf(c->text, sizeof c->text, "%s", batch->text);
    } else {
        c->begun++;
    }
}

/* Each group on two of the nodes, and `meta` on all: none has all groups. */
static void map_spread(struct map *map)
{
    memmove(&map->groups[1], &map->groups[0], GROUPS * sizeof map->groups[0]);
    map->groups_count = GROUPS + 1;
    map->groups[0].id = MAP_GROUP_META;
    for (uint32_t i = 1; i <= GROUPS; i++) {
        map->groups[i].replicas_count = 2;
        map->groups[i].replicas[0] = (struct map_replica){1, i % NODES + 1};
        map->groups[i].replicas[1] = (struct map_replica){2, (i + 1) % NODES + 1};
    }
}

static int setup_groups(void **state, uint32_t groups)
{
    static const struct sigaction ignore = {.sa_handler = SIG_IGN};
    static const uint32_t leaders[GROUPS + 1] = {1, 2, 3, 1, 2};
    static struct cluster clusters[1];
    struct cluster *c = &clusters[0];
    struct kv_options options;

    (void)sigaction(SIGPIPE, &ignore, NULL);
    memset(c, 0, sizeof *c);
    assert_int_equal(uv_loop_init(&c->rig.loop), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        c->servers[i] = fake_server_start(i + 1, 0);
    }
    c->map = fake_server_map(c->servers, NODES, groups, 5);
    kv_watch_options_init(&c->options);
    c->options.key = kv_str("k0");
    c->options.callback = on_batch;
    c->options.ctx = c;
    if (groups > 1) {
        map_spread(c->map);
        c->options.what = KV_WATCH_PREFIX;
        c->options.key = kv_str("k");
    }
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, leaders);
        fake_server_put(c->servers[i], "other", "x"); /* There are positions. */
    }
    c->rig.server = c->servers[0]; /* The one endpoint. */
    options = rig_options(&c->rig);
    options.routing = KV_ROUTE_LEADER;
    options.connect_ms = 100;
    rig_client(&c->rig, &options);
    *state = c;
    return 0;
}

static int setup(void **state)
{
    return setup_groups(state, 1);
}

/* All keys are watched, over groups of which no node has all. */
static int setup_spread(void **state)
{
    return setup_groups(state, GROUPS);
}

static int teardown(void **state)
{
    struct cluster *c = *state;

    kv_free(c->rig.client);
    rig_finish(&c->rig);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_stop(c->servers[i]);
    }
    kv_mem_free(c->map);
    return 0;
}

static void drop(struct cluster *c)
{
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_drop_all(c->servers[i]);
    }
}

/* Watches until a count is reached, or it has ended. */
static void watch_until(struct cluster *c, const uint32_t *count, uint32_t least)
{
    uint64_t begin = uv_hrtime() / 1000000;

    if (c->watch == NULL) {
        assert_int_equal(kv_watch_start(c->rig.client, &c->options, &c->watch), 0);
    }
    while (*count < least) {
        (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        uv_sleep(1);
        assert_true(count == &c->ended || c->ended == 0);
        assert_true(uv_hrtime() / 1000000 - begin < PROBE_WAIT_MS);
    }
}

static void begin(struct cluster *c)
{
    watch_until(c, &c->begun, 1);
}

/* Forces a reopen. Only `node` and higher nodes still have the position. */
static void compact_below(struct cluster *c, uint32_t node)
{
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_compact(c->servers[i], i + 1 < node ? UINT64_MAX : 0);
    }
    drop(c);
}

/* One group that has lost the position ends the watch, however far the others are. */
static bool asked_all_of_a_group(const struct cluster *c)
{
    bool any = false;

    for (uint32_t i = 0; i < c->map->groups_count; i++) {
        const struct map_group *g = &c->map->groups[i];
        bool all = g->id != MAP_GROUP_META;

        for (uint32_t r = 0; r < g->replicas_count; r++) {
            struct fake_server *s = c->servers[g->replicas[r].node - 1];

            all = all && fake_server_requests(s, RPC_KV_WATCH) > 0;
        }
        any = any || all;
    }
    return any;
}

static void ends_when_each_node_has_dropped_its_position(void **state)
{
    struct cluster *c = *state;

    begin(c);
    compact_below(c, NODES + 1);
    watch_until(c, &c->ended, 1);
    assert_int_equal(c->error, KV_ERR_COMPACTED);
    assert_int_equal(c->begun, 1);
    assert_true(asked_all_of_a_group(c));
}

/* The wait is reported once per outage. */
static void waits_for_a_node_that_may_have_the_position(void **state)
{
    struct cluster *c = *state;

    begin(c);
    for (uint32_t i = 1; i <= 2; i++) {
        fake_server_script(c->servers[2], (struct fake_step){.method = RPC_HELLO,
                                                             .action = FAKE_SILENT,
                                                             .times = FAKE_FOREVER});
        compact_below(c, 3);
        watch_until(c, &c->waiting, i);
        assert_non_null(strstr(c->text, "waiting for node "));
        assert_non_null(strstr(c->text, "node 3 ("));
        fake_server_forget_script(c->servers[2]);
        watch_until(c, &c->begun, 1 + i);
        assert_int_equal(c->waiting, i);
        assert_int_equal(fake_server_requests(c->servers[2], RPC_KV_WATCH), i);
    }
}

/* At first it knows one node only. */
static void looks_for_the_other_nodes_before_it_gives_up(void **state)
{
    struct cluster *c = *state;

    for (uint32_t i = 0; i < 2; i++) {
        fake_server_script(c->servers[i], (struct fake_step){.method = RPC_KV_WATCH,
                                                             .action = FAKE_ERROR,
                                                             .code = KV_ECOMPACTED,
                                                             .times = FAKE_FOREVER});
    }
    fake_server_script(c->servers[0], (struct fake_step){.method = RPC_CLUSTER_MAP,
                                                         .action = FAKE_OK_LATE,
                                                         .ms = 300});
    watch_until(c, &c->begun, 1);
}

/* Reported once per outage. */
static void reports_why_it_is_stalled(void **state)
{
    struct cluster *c = *state;

    for (uint32_t i = 1; i <= 2; i++) {
        for (uint32_t n = 0; n < NODES; n++) {
            fake_server_script(c->servers[n],
                               (struct fake_step){.method = RPC_KV_WATCH,
                                                  .action = FAKE_ERROR,
                                                  .code = KV_ETIMEOUT,
                                                  .text = "nobody leads",
                                                  .times = FAKE_FOREVER});
        }
        drop(c);
        watch_until(c, &c->waiting, i);
        assert_string_equal(c->text,
                            "retrying until the watch can resume: nobody leads");
        for (uint32_t n = 0; n < NODES; n++) {
            fake_server_forget_script(c->servers[n]);
        }
        watch_until(c, &c->begun, i);
        assert_int_equal(c->waiting, i);
    }
}

/* A range must be able to continue after the longest key, so its bounds may be one byte
 * longer. */
static void bounds_may_be_longer_than_keys(void **state)
{
    static const struct {
        enum kv_watch_what what;
        size_t key, end;
        int error;
    } cases[] = {
        {KV_WATCH_KEY, 480, 0, 0},
        {KV_WATCH_KEY, 481, 0, KV_ERR_TOO_LARGE},
        {KV_WATCH_PREFIX, 481, 0, KV_ERR_TOO_LARGE},
        {KV_WATCH_RANGE, 481, 0, 0},
        {KV_WATCH_RANGE, 0, 481, 0},
        {KV_WATCH_RANGE, 482, 0, KV_ERR_TOO_LARGE},
        {KV_WATCH_RANGE, 0, 482, KV_ERR_TOO_LARGE},
    };
    static const char bytes[482];
    struct cluster *c = *state;
    uint32_t begun = 0;

    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        struct kv_watch_options options;

        kv_watch_options_init(&options);
        options.what = cases[i].what;
        options.key = kv_mem(bytes, cases[i].key);
        options.end = kv_mem(bytes, cases[i].end);
        options.callback = on_batch;
        options.ctx = c;
        assert_int_equal(kv_watch_start(c->rig.client, &options, &c->watch),
                         cases[i].error);
        if (cases[i].error == 0) {
            watch_until(c, &c->begun, ++begun);
            kv_watch_stop(c->watch);
        }
    }
}

/* ---- everything twice ---- */

/* The next kv.watch at each node goes wrong, and there will be one. */
static void next_fails(struct cluster *c, struct fake_step step)
{
    step.method = RPC_KV_WATCH;
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_script(c->servers[i], step);
    }
    drop(c);
}

static void refused(struct cluster *c)
{
    next_fails(c, (struct fake_step){.action = FAKE_ERROR, .code = KV_ENOLEADER});
}

static void half_answered(struct cluster *c)
{
    next_fails(c, (struct fake_step){.action = FAKE_HALF_DROP});
}

static void sent_elsewhere(struct cluster *c)
{
    next_fails(c, (struct fake_step){.action = FAKE_ERROR,
                                     .code = KV_ENOTLEADER,
                                     .text = fake_server_endpoint(c->servers[1])});
}

static void cut_off(struct cluster *c)
{
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_end_watches(c->servers[i], "OVERFLOW read faster");
    }
}

/* The others have dropped its position. */
static void only_kept_by(struct cluster *c, uint32_t node)
{
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_compact(c->servers[i], i + 1 == node ? 0 : UINT64_MAX);
    }
    drop(c);
}

static void only_kept_by_1(struct cluster *c)
{
    only_kept_by(c, 1);
}

static void only_kept_by_2(struct cluster *c)
{
    only_kept_by(c, 2);
}

static void only_kept_by_3(struct cluster *c)
{
    only_kept_by(c, 3);
}

/* One node is gone, another one does not keep the position. */
static void only_one_left(struct cluster *c)
{
    fake_server_script(c->servers[1], (struct fake_step){.method = RPC_HELLO,
                                                         .action = FAKE_DROP,
                                                         .times = FAKE_FOREVER});
    only_kept_by(c, 3);
}

/* A change of each key, at every node. */
static void change(struct cluster *c)
{
    char key[16], value[16];

    (void)snprintf(value, sizeof value, "%u", ++c->written);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_put(c->servers[i], "other", "x");
        for (uint32_t k = 0; k < KEYS; k++) {
            (void)snprintf(key, sizeof key, "k%u", k);
            fake_server_put(c->servers[i], key, value);
        }
    }
}

/* Runs until the watch has delivered every write. */
static void watch_all(struct cluster *c)
{
    uint32_t keys = c->options.what == KV_WATCH_KEY ? 1 : KEYS;

    for (uint32_t k = 0; k < keys; k++) {
        watch_until(c, &c->seen[k], c->written);
    }
}

/* Any failure, and then any other one. */
static void any_two(struct cluster *c, void (*const *failures)(struct cluster *c),
                    uint32_t count)
{
    begin(c);
    for (uint32_t i = 0; i < twice_steps(count); i++) {
        change(c);
        failures[twice_step(count, i)](c);
        change(c);
        watch_all(c);
        for (uint32_t n = 0; n < NODES; n++) {
            fake_server_forget_script(c->servers[n]);
            fake_server_compact(c->servers[n], 0);
        }
    }
    kv_watch_stop(c->watch);
}

static void resumes_after_any_two_failures(void **state)
{
    static void (*const failures[])(struct cluster * c) = {
        drop,           refused,        half_answered,  sent_elsewhere, cut_off,
        only_kept_by_1, only_kept_by_2, only_kept_by_3, only_one_left,
    };

    any_two(*state, failures, KV_ARRAY_COUNT(failures));
}

/* Each group is kept by another node still. */
static void dropped_by_2(struct cluster *c)
{
    fake_server_compact(c->servers[1], UINT64_MAX);
    drop(c);
}

static void groups_resume_after_any_two_failures(void **state)
{
    static void (*const failures[])(struct cluster * c) = {
        drop,
        sent_elsewhere,
        cut_off,
        dropped_by_2,
    };

    any_two(*state, failures, KV_ARRAY_COUNT(failures));
}

/* ---- event delivery ---- */

/* Every kind of event at once, then one that only moves the position. */
static void say_events(struct buf *b, const struct rpc_request *q)
{
    static const struct rpc_at at = {.group = 1, .node = 1, .rev = 3, .term = 1};
    const struct kv_bytes key = kv_bytes_str("k0"), value = kv_bytes_str("v");
    const struct rpc_event events[] = {
        {RPC_EVENT_PUT, key, true, value, 5, true, kv_bytes_str("before"), 0, false},
        {RPC_EVENT_PUT, key, true, kv_bytes_str(""), 6, false, value, 0, false},
        {.type = RPC_EVENT_PROGRESS}, /* Must not hide later events. */
        {RPC_EVENT_DEL, key, false, value, 7, true, kv_bytes_str(""), 0, false},
        {RPC_EVENT_EXPIRE, key, false, value, 8, true, value, 0, false},
        {RPC_EVENT_DELRANGE, key, false, value, 9, false, value, 0, false},
    };
    const struct rpc_event progress = {.type = RPC_EVENT_PROGRESS};
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    struct rpc_event_writer w;

    rpc_reply_watch(b, q->msgid, &at, 77,
                    kv_bytes(token, token_make(0xc1, 1, 3, token)));
    rpc_event_begin(&w, b, 78); /* Nobody's. */
    rpc_event_add(&w, &events[0]);
    rpc_event_end(&w, kv_bytes(token, token_make(0xc1, 1, 4, token)));
    rpc_event_begin(&w, b, 77);
    for (size_t i = 0; i < KV_ARRAY_COUNT(events); i++) {
        rpc_event_add(&w, &events[i]);
    }
    rpc_event_end(&w, kv_bytes(token, token_make(0xc1, 1, 9, token)));
    rpc_event_begin(&w, b, 77);
    rpc_event_add(&w, &progress);
    rpc_event_end(&w, kv_bytes(token, token_make(0xc1, 1, 12, token)));
}

/* All batches of a watch as text, with the revision of their positions. */
struct told {
    struct result_text text;
    int batches;
};

static void on_batch_print(struct kv_client *client, struct kv_watch *watch,
                           const struct kv_watch_batch *batch, void *ctx)
{
    static const char *const types[] = {"put", "del", "expire", "delrange"};
    const struct kv_bytes pos = kv_bytes(batch->pos.data, batch->pos.len);
    struct told *told = ctx;

    (void)client;
    (void)watch;
    assert_int_equal(batch->error, 0);
    assert_string_equal(batch->text, "");
    text_add(&told->text, "(");
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *e = &batch->events[i];

        text_add(&told->text, " %s %llu", types[e->type], (unsigned long long)e->rev);
        text_view(&told->text, "key", e->key);
        text_view(&told->text, "value", e->value);
        text_view(&told->text, "prev", e->prev);
    }
    text_add(&told->text, " pos=%llu )", (unsigned long long)token_rev(pos, 1));
    told->batches++;
}

static void delivers_every_field_of_each_event(void **state)
{
    struct cluster *c = *state;
    struct told told = {0};
    struct kv_view token;

    fake_server_script(c->servers[0], (struct fake_step){.method = RPC_KV_WATCH,
                                                         .action = FAKE_SAYS,
                                                         .says = say_events});
    c->options.callback = on_batch_print;
    c->options.ctx = &told;
    assert_int_equal(kv_watch_start(c->rig.client, &c->options, &c->watch), 0);
    while (told.batches < 3) {
        (void)uv_run(&c->rig.loop, UV_RUN_ONCE);
    }
    assert_string_equal(
        told.text.text,
        "( pos=3 )"
        "( put 5 key=\"k0\" value=\"v\" prev=\"before\" put 6 key=\"k0\" value=\"\""
        " del 7 key=\"k0\" prev=\"\" expire 8 key=\"k0\" prev=\"v\""
        " delrange 9 key=\"k0\""
        " pos=9 )"
        "( pos=12 )");
    /* The client's token covers the events but not the later progress. */
    token = kv_token(c->rig.client);
    assert_int_equal(token_rev(kv_bytes(token.data, token.len), 1), 9);
    kv_watch_stop(c->watch);
}

/* The server gets one kv.unwatch. After a disconnect none is sent, because the id could
 * name another watch. */
static void a_stopped_watch_is_forgotten_by_its_server(void **state)
{
    struct cluster *c = *state;
    uint32_t told = 0;

    begin(c);
    kv_watch_stop(c->watch);
    while (fake_server_requests(c->servers[0], RPC_KV_UNWATCH) == 0) {
        (void)uv_run(&c->rig.loop, UV_RUN_ONCE);
    }
    c->watch = NULL;
    watch_until(c, &c->begun, 2);
    drop(c);
    kv_watch_stop(c->watch); /* Before the client hears of it. */
    c->watch = NULL;
    watch_until(c, &c->begun, 3);
    for (uint32_t i = 0; i < NODES; i++) {
        told += fake_server_requests(c->servers[i], RPC_KV_UNWATCH);
    }
    assert_int_equal(told, 1);
    kv_watch_stop(c->watch);
}

static void pass_over(struct kv_client *client, struct kv_watch *watch,
                      const struct kv_watch_batch *batch, void *ctx)
{
    (void)client;
    (void)watch;
    (void)batch;
    (void)ctx;
}

/* Whatever becomes of the watches that were started after it. */
static void pings_a_silent_node(void **state)
{
    struct cluster *c = *state;
    struct kv_options options = rig_options(&c->rig);
    uint64_t begun_ms = uv_hrtime() / 1000000;
    struct rpc_options seen = {0};
    struct kv_watch *later;

    options.retries = 0; /* Else the later one soon says that the node is silent. */
    rig_client(&c->rig, &options);
    begin(c);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_script(c->servers[i], (struct fake_step){.method = RPC_KV_WATCH,
                                                             .action = FAKE_SILENT,
                                                             .times = FAKE_FOREVER});
    }
    c->options.callback = pass_over;
    assert_int_equal(kv_watch_start(c->rig.client, &c->options, &later), 0);
    while (seen.deadline_ms == 0) { /* That of a new connection has none. */
        (void)uv_run(&c->rig.loop, UV_RUN_ONCE);
        assert_true(fake_server_options(c->servers[0], RPC_HELLO, &seen));
        assert_true(uv_hrtime() / 1000000 - begun_ms < PROBE_WAIT_MS);
    }
    kv_watch_stop(later);
    kv_watch_stop(c->watch);
}

/* ---- positions, and the end ---- */

/* Whatever is written between two watches: the next one begins with it. */
static void a_watch_begins_where_another_one_ended(void **state)
{
    struct cluster *c = *state;
    uint8_t pos[POS_MAX];

    begin(c);
    for (int i = 0; i < 5; i++) {
        change(c);
        watch_all(c);
        kv_watch_stop(c->watch);
        c->watch = NULL;
        memcpy(pos, c->pos, sizeof pos);
        c->options.pos = kv_mem(pos, c->pos_len);
        change(c);
    }
    watch_all(c);
    kv_watch_stop(c->watch);
}

/* In the callback of its first batch, its second ...: nothing comes after it. */
static void a_callback_may_stop_its_watch(void **state)
{
    struct cluster *c = *state;

    for (uint32_t i = 1; i < 8; i++) {
        begin(c);
        c->stop_at = c->batches + i;
        while (c->watch != NULL) {
            change(c);
            watch_until(c, &c->batches, c->batches + 1);
        }
        for (int turn = 0; turn < 5; turn++) {
            change(c);
            (void)uv_run(&c->rig.loop, UV_RUN_NOWAIT);
        }
        assert_int_equal(c->batches, c->stop_at);
        memset(c->seen, 0, sizeof c->seen);
        c->written = 0;
        c->begun = 0;
    }
}

/* Gives every server a map in which a job has added group 5 on nodes 1 and 2, or has
 * retired it. */
static void map_reshard(struct cluster *c, uint64_t layout, bool has_group)
{
    static const uint32_t leaders[GROUPS + 2] = {1, 2, 3, 1, 2, 1};
    struct arena scratch;

    c->map->groups[GROUPS + 1] = c->map->groups[3];
    c->map->groups[GROUPS + 1].id = GROUPS + 1;
    c->map->groups_count = GROUPS + 1 + has_group;
    c->map->groups[1].version = c->map->layout = layout;
    c->map->epoch += 10;
    c->map->last_group = GROUPS + 1;
    c->map->has_added = true;
    arena_init(&scratch, 4096, SIZE_MAX);
    assert_int_equal(map_derive_slots(c->map, &scratch), 0);
    arena_close(&scratch);
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_set_map(c->servers[i], c->map, leaders);
    }
}

static void end_watches(struct cluster *c, const char *why)
{
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_end_watches(c->servers[i], why);
    }
}

/* The groups for which a watch was requested with this layout, as bits. UINT64_MAX
 * stands for no layout. */
static uint32_t groups_asked(struct cluster *c, uint64_t layout)
{
    struct rpc_options o;
    uint32_t groups = 0;

    for (uint32_t i = 0; i < NODES; i++) {
        for (uint32_t k = 0; fake_server_options_at(c->servers[i], RPC_KV_WATCH, k, &o);
             k++) {
            bool has = (o.has & RPC_OPT_BIT(RPC_OPT_layout)) != 0;

            if (o.group != 0 && (has ? o.layout : UINT64_MAX) == layout) {
                groups |= 1U << o.group;
            }
        }
    }
    return groups;
}

/* Changes every key, and waits for the events and for a request for each group. */
static void assert_follows(struct cluster *c, uint64_t layout, uint32_t groups)
{
    char key[8], value[16];

    while (groups_asked(c, layout) != groups) {
        watch_until(c, &c->batches, c->batches + 1);
    }
    (void)snprintf(value, sizeof value, "%u", ++c->written);
    for (uint32_t k = 0; k < KEYS; k++) {
        (void)snprintf(key, sizeof key, "k%u", k);
        for (uint32_t i = 0; i < NODES; i++) {
            fake_server_put(c->servers[i], key, value);
        }
    }
    for (uint32_t k = 0; k < KEYS; k++) {
        watch_until(c, &c->seen[k], c->written);
    }
}

static void parts_follow_the_groups_and_the_layout(void **state)
{
    struct cluster *c = *state;

    begin(c);
    assert_follows(c, UINT64_MAX, 0x1e); /* A released node refuses option layout. */
    map_reshard(c, 7, true);
    end_watches(c, "NO_LEADER resharding");
    assert_follows(c, 7, 0x3e);
    assert_int_not_equal(token_rev(kv_bytes(c->pos, c->pos_len), GROUPS + 1), 0);
    map_reshard(c, 17, false);
    end_watches(c, "NO_LEADER resharding");
    assert_follows(c, 17, 0x1e);
    assert_int_equal(c->waiting, 0);
}

/* The nodes refuse parts of the old map once each. */
static void refuse_once(struct cluster *c, int code)
{
    for (uint32_t i = 0; i < NODES; i++) {
        fake_server_forget_script(c->servers[i]);
        fake_server_script(c->servers[i], (struct fake_step){.method = RPC_KV_WATCH,
                                                             .action = FAKE_ERROR,
                                                             .code = code,
                                                             .text = "resharding"});
    }
    drop(c);
}

static void a_refused_part_fetches_the_map(void **state)
{
    struct cluster *c = *state;

    begin(c);
    assert_follows(c, UINT64_MAX, 0x1e);
    map_reshard(c, 7, false);
    refuse_once(c, KV_EBADREQUEST);
    assert_follows(c, 7, 0x1e);
    map_reshard(c, 17, false);
    refuse_once(c, KV_ENOLEADER);
    assert_follows(c, 17, 0x1e);
}

static void no_event_arrives_until_every_group_accepts_the_position(void **state)
{
    struct cluster *c = *state;
    const struct token_at ats[GROUPS] = {{1, 1}, {2, 1}, {3, 1}, {4, 1}};
    uint8_t pos[POS_MAX];

    map_reshard(c, 7, false);
    c->options.pos = kv_mem(pos, token_build(c->map->cluster, ats, GROUPS, pos));
    for (uint32_t i = 0; i < NODES; i++) {
        char key[8];

        for (uint32_t k = 0; k < KEYS; k++) {
            (void)snprintf(key, sizeof key, "k%u", k);
            fake_server_put(c->servers[i], key, "1");
        }
        fake_server_compact(c->servers[i], i > 0 ? UINT64_MAX : 0);
    }
    watch_until(c, &c->ended, 1); /* Node 1 lacks groups 1 and 4. */
    assert_int_equal(c->error, KV_ERR_COMPACTED);
    assert_int_equal(c->begun, 0);
    assert_memory_equal(c->seen, (uint32_t[KEYS]){0}, sizeof c->seen);
}

#define WITH_CLUSTER(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
#define WITH_GROUPS(test)  cmocka_unit_test_setup_teardown(test, setup_spread, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_CLUSTER(ends_when_each_node_has_dropped_its_position),
        WITH_CLUSTER(waits_for_a_node_that_may_have_the_position),
        WITH_CLUSTER(reports_why_it_is_stalled),
        WITH_CLUSTER(looks_for_the_other_nodes_before_it_gives_up),
        WITH_CLUSTER(bounds_may_be_longer_than_keys),
        WITH_CLUSTER(resumes_after_any_two_failures),
        WITH_GROUPS(groups_resume_after_any_two_failures),
        WITH_GROUPS(parts_follow_the_groups_and_the_layout),
        WITH_GROUPS(no_event_arrives_until_every_group_accepts_the_position),
        WITH_GROUPS(a_refused_part_fetches_the_map),
        WITH_CLUSTER(delivers_every_field_of_each_event),
        WITH_CLUSTER(a_stopped_watch_is_forgotten_by_its_server),
        WITH_CLUSTER(pings_a_silent_node),
        WITH_CLUSTER(a_watch_begins_where_another_one_ended),
        WITH_GROUPS(a_watch_begins_where_another_one_ended),
        WITH_CLUSTER(a_callback_may_stop_its_watch),
        WITH_GROUPS(a_callback_may_stop_its_watch),
        WITH_GROUPS(ends_when_each_node_has_dropped_its_position),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/watch", tests, NULL, NULL);
}
