/* tests/server/test_handlers.c - every method that reads or writes keys has the
 * guarantees that its row in rpc/tables.h declares.
 *
 * Each test sends all of `samples`, each to a key of its own. A new method needs a
 * sample. */
#include <jansson.h>

#include "rpc/method.h"
#include "server/http/json.h"
#include "server/reshard/group_move.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_txn.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    PROMPT_MS = 20,       /* A request that waits for nothing is answered sooner. */
    CHECKPOINT_MS = 3000, /* After so long without writes, all rows are on disk. */
    LEASE_MS = 600 * 1000,
    TEXT_BYTES = 256,
    JSON_BYTES = 8192,
};

/* ---- samples ---- */

/* What the sample's key holds before the request. */
enum content {
    NOTHING,
    STRING, /* The value "41". */
    FILTER, /* A Bloom filter with the item "7". */
    LOCK,   /* Held by the owner "me", as are the next two. */
    SEMAPHORE,
    ELECTION,
};

struct sample {
    enum rpc_method method;
    enum content content;
    const char *expected; /* A part of the reply's JSON, with ' for ". */
    /* The operations of a kv.txn or a Redis command, with @ for the key. Without it,
     * the request is built by request_of(). */
    const char *text;
};

static const struct sample samples[] = {
    {RPC_KV_GET, STRING, "'value':'41'", NULL},
    {RPC_KV_PUT, STRING, "'rev':", NULL},
    {RPC_KV_DEL, STRING, "'deleted':true", NULL},
    {RPC_KV_CAS, STRING, "'swapped':true", NULL},
    {RPC_KV_INCR, STRING, "'value':42", NULL},
    {RPC_KV_GETSET, STRING, "'value':'41'", NULL},
    {RPC_KV_TOUCH, STRING, "'swapped':true", NULL},
    {RPC_KV_ADD, NOTHING, "'key':'{", NULL},
    {RPC_KV_RANGE, STRING, "'value':'41'", NULL},
    {RPC_KV_COUNT, STRING, "'count':1", NULL},
    {RPC_KV_DELRANGE, STRING, "'deleted':1", NULL},
    {RPC_KV_TXN, STRING, "'value':'41'", "get @"},
    {RPC_KV_TXN, STRING, "'value':42", "incr @ 1"},
    /* Only nodes send txn.*. They do so for a kv.txn over several groups. */
    {RPC_TXN_READ, STRING, "'value':'41'", "get C1 get @"},
    {RPC_TXN_PREPARE, STRING, "'value':42", "put C2 x incr @ 1"},
    {RPC_TXN_DECIDE, STRING, "'value':42", "incr @ 1 put C3 x"},
    {RPC_REDIS_READ, STRING, "41", "get @"},
    {RPC_REDIS_WRITE, STRING, ":42", "incr @"},
    {RPC_BF_RESERVE, NOTHING, "{}", NULL},
    {RPC_BF_ADD, FILTER, "'added':false", NULL},
    {RPC_BF_MADD, FILTER, "'each':[false]", NULL},
    {RPC_BF_EXISTS, FILTER, "'found':true", NULL},
    {RPC_BF_MEXISTS, FILTER, "'each':[true]", NULL},
    {RPC_BF_INFO, FILTER, "'count':1", NULL},
    {RPC_BF_DUMP, FILTER, "'value':{'b64':", NULL},
    {RPC_BF_LOAD, FILTER, "{}", NULL},
    {RPC_LOCK_ACQUIRE, LOCK, "'acquired':false", NULL},
    {RPC_LOCK_KEEPALIVE, LOCK, "'ttl_ms':600000", NULL},
    {RPC_LOCK_RELEASE, LOCK, "'released':true", NULL},
    {RPC_LOCK_REVOKE, LOCK, "'released':true", NULL},
    {RPC_LOCK_INFO, LOCK, "'owner':'me'", NULL},
    {RPC_LOCK_LIST, LOCK, "'key':'{", NULL},
    {RPC_SEM_ACQUIRE, SEMAPHORE, "'acquired':false", NULL},
    {RPC_SEM_KEEPALIVE, SEMAPHORE, "'ttl_ms':600000", NULL},
    {RPC_SEM_RELEASE, SEMAPHORE, "'released':true", NULL},
    {RPC_SEM_INFO, SEMAPHORE, "'owner':'me'", NULL},
    {RPC_ELECTION_CAMPAIGN, ELECTION, "'acquired':false", NULL},
    {RPC_ELECTION_KEEPALIVE, ELECTION, "'ttl_ms':600000", NULL},
    {RPC_ELECTION_RESIGN, ELECTION, "'released':true", NULL},
    {RPC_ELECTION_LEADER, ELECTION, "'owner':'me'", NULL},
};

/* A sample with its key, which is in the slot of the hash tag B. */
static struct subject {
    const struct sample *sample;
    char name[8],
        end[8];     /* For key(); `end` bounds the range that has only this key. */
    uint64_t token; /* Of the lock's holder. */
    uint8_t cursor[TEXT_BYTES]; /* Of a filter: part number 0, then its header. */
    size_t cursor_len;
} subjects[KV_ARRAY_COUNT(samples)];

static struct subject *const subjects_end = subjects + KV_ARRAY_COUNT(subjects);

static bool is_redis(const struct subject *s)
{
    return s->sample->text != NULL &&
           rpc_method_kind(s->sample->method) == RPC_KIND_RUN;
}

static bool is_read(const struct subject *s)
{
    const struct sample *sample = s->sample;

    return sample->text != NULL ? strncmp(sample->text, "get", 3) == 0
                                : !rpc_method_is_write(sample->method);
}

/* The method that the client calls. */
static enum rpc_method method_sent(const struct subject *s)
{
    return s->sample->text != NULL && !is_redis(s) ? RPC_KV_TXN : s->sample->method;
}

/* Returns the sample's text with `name` for @. It is valid until the next call. */
static const char *text_with(const struct subject *s, const char *name)
{
    static char out[TEXT_BYTES];
    const char *text = s->sample->text, *at = strchr(text, '@');

    (void)snprintf(out, sizeof out, "%.*s%s%s", (int)(at - text), text, name, at + 1);
    return out;
}

/* A request with a value for each kind of parameter. */
static struct rpc_request request_of(enum rpc_method method, const struct subject *s)
{
    static const struct kv_bytes item = {(const uint8_t *)"7", 1};
    bool is_range = rpc_method_claims(method) == RPC_CLAIMS_RANGE;
    struct rpc_request q = on(method, s->name, is_range ? s->end : "7");

    q.value = method == RPC_BF_LOAD ? kv_bytes_str("") : q.value;
    q.value = method == RPC_BF_DUMP ? kv_bytes(s->cursor, s->cursor_len) : q.value;
    q.has_expected = q.has_replacement = true;
    q.expected = kv_bytes_str("41");
    q.replacement = item;
    q.items = &item;
    q.items_count = q.permits = 1;
    q.one_in = q.capacity = 100;
    q.count = LEASE_MS;
    q.token = s->token;
    if (rpc_method_lock(method) == RPC_LOCK_ACQUIRE) {
        OPTION(q, owner, kv_bytes_str("other"));
    }
    return q;
}

static void cursor_read(struct subject *s)
{
    struct rpc_request q = on(RPC_KV_GET, s->name, "");
    struct net_client *c = net_connect(the_net, 2);
    struct rpc_decoder d;
    struct rpc_reply r;

    assert_int_equal(rpc_decoder_init(&d), 0);
    assert_int_equal(net_call(the_net, c, &q, &d, &r), 0);
    s->cursor_len = sizeof(uint32_t) + r.value.len;
    assert_true(r.found && s->cursor_len <= sizeof s->cursor);
    memcpy(s->cursor + sizeof(uint32_t), r.value.data, r.value.len);
    rpc_decoder_close(&d);
    net_disconnect(the_net, c);
}

static void content_store(struct subject *s)
{
    static const enum rpc_method stores[] = {[STRING] = RPC_KV_PUT,
                                             [FILTER] = RPC_BF_ADD,
                                             [LOCK] = RPC_LOCK_ACQUIRE,
                                             [SEMAPHORE] = RPC_SEM_ACQUIRE,
                                             [ELECTION] = RPC_ELECTION_CAMPAIGN};
    enum content content = s->sample->content;
    struct rpc_request q = request_of(stores[content], s);

    if (content == STRING) {
        q.value = kv_bytes_str("41");
    } else if (content != FILTER) {
        OPTION(q, owner, kv_bytes_str("me"));
        OPTION(q, ttl_ms, LEASE_MS);
    }
    (void)run(2, q);
    assert_int_equal(last.reply.error, 0);
    s->token = last.reply.lock_token;
    if (s->sample->method == RPC_BF_DUMP) {
        cursor_read(s);
    }
}

/* Gives each sample a new key with its content. */
static void subjects_store(void)
{
    static uint32_t number = 1000;

    for (struct subject *s = subjects; s < subjects_end; s++) {
        *s = (struct subject){.sample = &samples[s - subjects]};
        (void)snprintf(s->name, sizeof s->name, "B%u", ++number % 10000);
        (void)snprintf(s->end, sizeof s->end, "B%u~", number % 10000);
        if (s->sample->content != NOTHING) {
            content_store(s);
        }
    }
    net_run_ms(the_net, PROMPT_MS); /* Followers apply the last write. */
}

/* ---- sending a sample ---- */

/* The options of a request. All zero: none. */
struct variant {
    enum rpc_level level;
    uint64_t fence;     /* A token of the lock B. */
    bool allows_no_age; /* max_age_ms is 0, so that a follower cannot serve it. */
};

struct outcome {
    char text[JSON_BYTES]; /* The JSON without `at` and `token`, or Redis's reply. */
    struct rpc_at at;      /* Of the first group; zero for Redis and for errors. */
};

static struct net_client *redis_start(uint32_t node, const struct subject *s,
                                      struct variant v)
{
    struct net_client *c = net_connect(the_net, node);

    if (v.level != RPC_LINEARIZABLE) {
        say(the_net, c, "kvd level %s%s\n", rpc_level_name(v.level),
            v.level == RPC_STALE ? " 1000" : "");
        assert_no_errors(the_net, c, 1);
    }
    if (v.fence != 0) {
        say(the_net, c, "kvd fence %s %llu ", key("B"), (unsigned long long)v.fence);
    }
    say(the_net, c, "%s\n", text_with(s, key(s->name)));
    return c;
}

static struct net_client *start(uint32_t node, const struct subject *s,
                                struct variant v)
{
    struct rpc_request q;

    if (is_redis(s)) {
        return redis_start(node, s, v);
    }
    q = s->sample->text != NULL ? txn(text_with(s, s->name))
                                : request_of(s->sample->method, s);
    if (v.level != RPC_LINEARIZABLE) {
        OPTION(q, level, v.level);
    }
    if (v.allows_no_age) {
        OPTION(q, max_age_ms, 0);
    }
    return begin(node, v.fence != 0 ? fenced("B", v.fence, q) : q);
}

static bool is_answered_within(const struct subject *s, struct net_client *c,
                               uint32_t ms)
{
    return net_run_until(the_net, is_redis(s) ? has_answer : is_answered, c, ms);
}

static void json_describe(enum rpc_method method, struct kv_bytes message,
                          struct outcome *out)
{
    struct kv_bytes tail;
    uint32_t msgid;
    json_t *json;
    struct buf b;

    buf_init(&b, JSON_BYTES);
    assert_int_equal(rpc_response_split(message, &msgid, &tail), 0);
    (void)http_json_reply(method, tail, &b);
    json = json_loadb((const char *)b.data, b.len, 0, NULL);
    assert_non_null(json);
    (void)json_object_del(json, "at");
    (void)json_object_del(json, "token");
    assert_in_range(json_dumpb(json, out->text, sizeof out->text, JSON_COMPACT), 1,
                    sizeof out->text - 1);
    for (char *quote = out->text; (quote = strchr(quote, '"')) != NULL;) {
        *quote = '\'';
    }
    json_decref(json);
    buf_close(&b);
}

/* Waits for the reply and disconnects. */
static struct outcome finish(const struct subject *s, struct net_client *c)
{
    struct outcome out = {0};
    struct kv_bytes message;
    size_t unread_at = c->at;

    if (!is_answered_within(s, c, PATIENCE_MS)) {
        fail_msg("%s is not answered", rpc_method_name(s->sample->method));
    }
    if (is_redis(s)) {
        (void)snprintf(out.text, sizeof out.text, "%s", hear(the_net, c, 1));
        net_disconnect(the_net, c);
        return out;
    }
    assert_true(net_take(c, &message));
    json_describe(method_sent(s), message, &out);
    c->at = unread_at; /* end() decodes the same reply. */
    (void)end(c);
    if (last.reply.error == 0) {
        out.at = last.reply.ats.count > 0 ? last.ats[0] : last.reply.at;
    }
    return out;
}

static struct outcome call(uint32_t node, const struct subject *s, struct variant v)
{
    return finish(s, start(node, s, v));
}

static void assert_part(const struct subject *s, const struct outcome *got,
                        const char *part, const char *when)
{
    if (strstr(got->text, part) == NULL) {
        fail_msg("%s, %s: no %s in %s", rpc_method_name(s->sample->method), when, part,
                 got->text);
    }
}

/* ---- tests ---- */

static bool has_key_param(enum rpc_method method)
{
    enum method_param first = method_rows[method].params[0].kind;

    return first == P_KEY || first == P_BEGIN || first == P_COMPARE || first == P_NAME;
}

static void each_method_with_keys_has_a_sample(void **state)
{
    /* These two name no key. They end a transaction, or ask whether it has ended. */
    bool is_covered[RPC_METHODS_COUNT] = {[RPC_TXN_END] = true, [RPC_TXN_ASK] = true};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(samples); i++) {
        assert_true(strlen(samples[i].expected) > 0);
        is_covered[samples[i].method] = true;
    }
    for (enum rpc_method m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        if (rpc_method_claims(m) == RPC_CLAIMS_NONE && has_key_param(m)) {
            fail_msg("%s names a key, but its row claims none", rpc_method_name(m));
        }
        if (rpc_method_claims(m) != RPC_CLAIMS_NONE && !is_covered[m]) {
            fail_msg("%s needs a sample in %s", rpc_method_name(m), __FILE__);
        }
    }
}

/* The transaction locks the key for a branch that it does not take, so the reply is the
 * usual one. Node 2 leads the key's group, and node 3 follows. */
static void each_method_waits_for_a_prepared_transaction(void **state)
{
    for (uint32_t node = 2; node <= 3; node++) {
        subjects_store();
        for (struct subject *s = subjects; s < subjects_end; s++) {
            /* bf.dump reads the parts of a filter, but not its key. */
            bool waits = rpc_method_claims(s->sample->method) != RPC_CLAIMS_LOCK &&
                         s->sample->method != RPC_BF_DUMP;
            struct net_client *holder, *c;
            char text[TEXT_BYTES];
            struct outcome got;

            (void)snprintf(text, sizeof text,
                           "if A1 = 100 then put A2 x put B2 x else del %s", s->name);
            holder = stop_at(hold_ends, txn(text));
            c = start(node, s, (struct variant){0});
            if (is_answered_within(s, c, PROMPT_MS) == waits) {
                fail_msg("%s at node %u %s for the transaction",
                         rpc_method_name(s->sample->method), node,
                         waits ? "does not wait" : "waits");
            }
            net_release(*state);
            assert_ends(holder, "then ok ok");
            got = finish(s, c);
            assert_part(s, &got, s->sample->expected, "after the transaction");
            assert_true(net_run_until(*state, all_are_free, NULL, PATIENCE_MS));
        }
    }
}

/* The leader serves the stale read that a follower is too old for. */
static void a_read_that_passes_a_transaction_is_not_called_linearizable(void **state)
{
    const struct variant stale = {.level = RPC_STALE, .allows_no_age = true};
    uint32_t confirmed = 0;

    subjects_store();
    for (struct subject *s = subjects; s < subjects_end; s++) {
        struct net_client *holder;
        char text[TEXT_BYTES];
        struct outcome got;

        if (is_redis(s) || !rpc_method_takes(method_sent(s), RPC_OPT(max_age_ms)) ||
            rpc_method_claims(s->sample->method) == RPC_CLAIMS_RANGE) {
            continue; /* `at` of a range is that of another group. */
        }
        (void)snprintf(text, sizeof text,
                       "if A1 = 100 then put A2 x put B2 x else del %s", s->name);
        holder = stop_at(hold_ends, txn(text));
        got = call(3, s, stale);
        assert_int_equal(got.at.node, 2);
        assert_int_equal(got.at.level, RPC_STALE);
        net_release(*state);
        assert_ends(holder, "then ok ok");
        assert_true(net_run_until(*state, all_are_free, NULL, PATIENCE_MS));
        net_run_ms(*state, 5);
        confirmed += call(3, s, stale).at.level == RPC_LINEARIZABLE;
    }
    /* A leader that heard from its quorum in the same millisecond confirms nothing. */
    assert_true(confirmed > 0);
}

static void each_method_honors_or_refuses_a_fence(void **state)
{
    uint64_t old = lock_take("B"), current = lock_take("B");

    (void)state;
    subjects_store();
    for (struct subject *s = subjects; s < subjects_end; s++) {
        struct outcome got = call(1, s, (struct variant){.fence = old});

        if (!is_redis(s) && !rpc_method_takes(method_sent(s), RPC_OPT(fence))) {
            assert_part(s, &got, "takes no option fence", "with a fence");
            continue;
        }
        assert_part(s, &got, "FENCED", "with an old token");
        got = call(1, s, (struct variant){.fence = current});
        assert_part(s, &got, s->sample->expected, "with the current token");
    }
}

/* A level that is served gives the linearizable result, also for a missing key. */
static void level_check(const struct subject *s, enum rpc_level level)
{
    const char *name = rpc_level_name(level);
    struct subject missing = *s;
    const struct subject *both[] = {s, &missing};

    missing.name[1] = missing.end[1] = 'x';
    for (size_t i = 0; i < KV_ARRAY_COUNT(both); i++) {
        struct outcome want = call(3, both[i], (struct variant){0});
        struct outcome got = call(3, both[i], (struct variant){.level = level});

        assert_part(s, &got, want.text, name);
        if (got.at.node != 0 && got.at.level != level) {
            fail_msg("%s at level %s reports %s", rpc_method_name(s->sample->method),
                     name, rpc_level_name(got.at.level));
        }
    }
}

static void each_method_serves_or_refuses_each_level(void **state)
{
    (void)state;
    subjects_store();
    for (struct subject *s = subjects; s < subjects_end; s++) {
        uint32_t levels = rpc_method_levels(method_sent(s));
        struct outcome got;

        for (enum rpc_level level = RPC_QUORUM; level < RPC_LEVELS_COUNT; level++) {
            if ((levels & 1u << level) != 0) {
                level_check(s, level);
            } else if (!is_redis(s)) { /* A Redis command has no options. */
                got = call(3, s, (struct variant){.level = level});
                assert_part(s, &got, "BAD_REQUEST", rpc_level_name(level));
            }
        }
        got = call(3, s, (struct variant){0});
        assert_part(s, &got, s->sample->expected, "linearizable");
    }
}

/* Group 1 has the hash tag C, and group 2 has B. All reads test the page cache. */
static int setup_two_groups(void **state)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = NODES, .groups = 2, .replicas = NODES});
    char tag[RESHARD_KEY_BYTES];

    for (uint32_t id = 1; id <= NODES; id++) {
        net->nodes[id].config.cold_bytes_min = 0;
    }
    net_start_ready(net);
    *state = the_net = net;
    for (group_id group = 1; group <= 2; group++) {
        reshard_key(net, "t", 0, group, 1, 1, tag);
        (void)snprintf(tags[group == 1 ? 2 : 1], sizeof tags[0], "%.7s", tag);
    }
    subjects_store();
    return 0;
}

static uint64_t pages_sum(uint64_t (*count)(const struct mem_store *m))
{
    uint64_t total = 0;

    for (uint32_t id = 1; id <= NODES; id++) {
        total += count(the_net->nodes[id].store);
    }
    return total;
}

static void pages_evict(void)
{
    for (uint32_t id = 1; id <= NODES; id++) {
        mem_store_cool(the_net->nodes[id].store, 1);
    }
}

static void each_method_fetches_a_cold_page_off_the_event_loop(void **state)
{
    net_run_ms(*state, CHECKPOINT_MS);
    pages_evict();
    net_run_ms(*state, 2 * (uint64_t)WARM_LOOK_MS);
    assert_txn(1, "get B0 get C0", "then - -"); /* The nodes notice the eviction. */
    for (struct subject *s = subjects; s < subjects_end; s++) {
        uint64_t fetched = pages_sum(mem_store_warmed);
        uint64_t faults = pages_sum(mem_store_page_faults);
        /* A holder's keepalive needs only the lease in the leader's memory. */
        bool reads_rows =
            is_read(s) && rpc_method_lock(s->sample->method) != RPC_LOCK_KEEPALIVE;
        struct outcome got;

        pages_evict();
        got = call(1, s, (struct variant){0});
        assert_part(s, &got, s->sample->expected, "with cold pages");
        if (pages_sum(mem_store_page_faults) != faults ||
            (reads_rows && pages_sum(mem_store_warmed) == fetched)) {
            fail_msg("%s did not wait for the fetcher",
                     rpc_method_name(s->sample->method));
        }
    }
}

/* For reshard_run_until(): has node *ctx proposed the handoff of group 2? */
static bool is_releasing(struct net *net, void *ctx)
{
    const struct group *g = node_group(net->nodes[*(uint32_t *)ctx].node, 2);

    return group_applied(g) < g->move_state->handoff_index;
}

static bool hold_for_source_leader(struct net *net, const struct peer_frame *f)
{
    return f->head.to == net_leader(net, 2);
}

/* The old group accepts the requests while it still owns the slot, and applies the
 * handoff before it can serve them. */
static void each_method_follows_a_moved_slot(void **state)
{
    struct net_client *clients[KV_ARRAY_COUNT(subjects)];
    uint32_t leader = net_leader(*state, 2);

    reshard_start(*state, "1");
    reshard_run_until(*state, is_releasing, &leader);
    the_net->hold = hold_for_source_leader;
    net_run_ms(*state, PROMPT_MS);
    assert_true(
        apply_owns(&replica(leader, "B")->apply, slot_of(kv_bytes_str(key("B")))));
    for (size_t i = 0; i < KV_ARRAY_COUNT(subjects); i++) {
        clients[i] = start(leader, &subjects[i], (struct variant){0});
    }
    net_run_ms(*state, PROMPT_MS);
    net_release(*state);
    for (size_t i = 0; i < KV_ARRAY_COUNT(subjects); i++) {
        const struct subject *s = &subjects[i];
        struct outcome got = finish(s, clients[i]);

        if (strstr(got.text, "'more':true") != NULL) { /* A range ends at a move. */
            got = call(leader, s, (struct variant){0});
        }
        assert_part(s, &got, s->sample->expected, "after the move");
        if (got.at.group == 2) {
            fail_msg("%s was served by the old group",
                     rpc_method_name(s->sample->method));
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_method_with_keys_has_a_sample),
        CROSS_TEST(each_method_waits_for_a_prepared_transaction),
        CROSS_TEST(a_read_that_passes_a_transaction_is_not_called_linearizable),
        CROSS_TEST(each_method_honors_or_refuses_a_fence),
        CROSS_TEST(each_method_serves_or_refuses_each_level),
        cmocka_unit_test_setup_teardown(
            each_method_fetches_a_cold_page_off_the_event_loop, setup_two_groups,
            teardown),
        cmocka_unit_test_setup_teardown(each_method_follows_a_moved_slot,
                                        setup_two_groups, teardown),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
