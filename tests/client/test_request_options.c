/* tests/client/test_request_options.c - request validation and encoding, client
 * options, session numbers and error texts. */
#include "tests/lib/client_fixture.h"

#include "rpc/waits.h"

#define HAS(option) RPC_OPT_BIT(RPC_OPT_##option)

static const char big[USER_ROW_BYTES_MAX + 1];

static struct kv_request request_of(enum kv_op op, const char *key, const char *value)
{
    struct kv_request q = kv_request_make(op, key != NULL ? kv_str(key) : kv_nil());

    q.value = value != NULL ? kv_str(value) : kv_nil();
    return q;
}

static void expect_refused(struct kv_request q, int error, const char *text)
{
    assert_int_equal(kv_start(fx.client, q, fx_on_done, "refused"), error);
    assert_string_equal(kv_last_error(fx.client), text);
}

/* Starts a call and returns its request as node 1 decodes it. */
static struct rpc_request sent_request(struct kv_request request)
{
    static uint8_t bytes[2 * sizeof big];
    struct fx_node *n = &fx.nodes[1];
    struct rpc_error error = {0};
    struct rpc_request q;
    size_t len;

    if (n->tcp == NULL) {
        kv_conn_wake(fx.client->conns[0]);
    }
    fx_clear_trace();
    n->is_stalled = true;
    fx_start("call", request);
    fx_clear_trace();
    len = n->in.len;
    assert_in_range(len, 1, sizeof bytes);
    memcpy(bytes, n->in.data, len);
    n->is_stalled = false;
    fx_clear_trace();
    assert_int_equal(rpc_request_decode(&fx.decoder, kv_bytes(bytes, len), &q, &error),
                     0);
    q.options.has &= ~HAS(deadline_ms);
    return q;
}

static void assert_text(struct kv_bytes got, const char *want)
{
    assert_true(kv_bytes_equal(got, kv_bytes_str(want)));
}

static void send_changed(void)
{
    const struct rpc_at at = fx_at(1);

    rpc_reply_change(&fx.out, fx_pop_request(1), &at,
                     &(struct rpc_change){.epoch = 2, .told = kv_bytes_str("done")});
    fx_send(1);
}

/* ---- requests ---- */

static void each_operation_has_its_method_and_needs(void **state)
{
    static const struct {
        enum kv_op op;
        const char *method;
        bool needs_key, needs_value;
    } rows[] = {
        {KV_OP_ADD, "kv.add", true, true},
        {KV_OP_TOUCH, "kv.touch", true, false},
        {KV_OP_UPGRADE, "cluster.upgrade", false, false},
        {KV_OP_REPLACE, "cluster.replace", false, false},
        {KV_OP_NODE_ADD, "cluster.add", false, true},
        {KV_OP_NODE_REMOVE, "cluster.remove", false, false},
        {KV_OP_SET_REPLICAS, "cluster.set_replicas", false, false},
        {KV_OP_SET_HEAL, "cluster.set_heal", false, false},
        {KV_OP_REPLACE_WITH, "cluster.replace_with", false, true},
        {KV_OP_MOVES, "cluster.moves", false, false},
        {KV_OP_MOVE_CANCEL, "cluster.cancel", false, false},
        {KV_OP_USER_LIST, "user.list", false, false},
        {KV_OP_DOOR, "cluster.door", false, false},
        {KV_OP_AUDIT_SEALS, "audit.seals", false, false},
        {KV_OP_WAITS, "cluster.waits", false, false},
        {KV_OP_FACTS, "cluster.facts", false, false},
        {KV_OP_MOMENT, "cluster.moment", false, false},
        {KV_OP_NOTE, "cluster.note", false, true},
        {KV_OP_CLOSE, "cluster.close", false, false},
        {KV_OP_OPEN, "cluster.open", false, false},
        {KV_OP_FILTER_DUMP, "bf.dump", true, true},
        {KV_OP_FILTER_LOAD, "bf.load", true, true},
        {KV_OP_LOCK_LIST, "lock.list", false, false},
        {KV_OP_LOCK_REVOKE, "lock.revoke", true, false},
        {KV_OP_SET_GROUPS, "cluster.set_groups", false, true},
        {KV_OP_CANCEL_GROUPS, "cluster.cancel_groups", false, false},
        {KV_OP_POINT, "cluster.point", false, false},
        {KV_OP_CHECK_ROWS, "cluster.check_rows", false, true},
        {KV_OP_NODE_DRAIN, "cluster.drain", false, false},
        {KV_OP_NODE_UNDRAIN, "cluster.undrain", false, false},
        {KV_OP_HISTORY, "kv.history", true, false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_request q = request_of(rows[i].op, NULL, NULL);

        q.node = q.group = 2;
        q.delta = 3;
        q.lock_token = 4;
        if (rows[i].needs_key) {
            expect_refused(q, KV_EINVAL, "INVALID: the key is empty");
            q.key = kv_str("k");
        }
        if (rows[i].needs_value) {
            expect_refused(q, KV_EINVAL, "INVALID: the value is nil");
            q.value = kv_str("v");
        }
        assert_string_equal(rpc_method_name(sent_request(q).method), rows[i].method);
    }
    expect_refused(request_of(KV_OP_HISTORY + 1, "k", "v"), KV_EINVAL,
                   "INVALID: the request has an unknown operation");
}

static void cluster_changes_send_all_their_options(void **state)
{
    struct kv_request q = kv_node_add(5, 77, kv_str("h:1"));
    struct rpc_request got = sent_request(q);

    (void)state;
    assert_true(got.node == 5 && got.token == 77 && got.options.has == 0);
    assert_text(got.value, "h:1");
    q.change = KV_CHANGE_READER;
    got = sent_request(q);
    assert_true(got.options.has == HAS(reader) && got.options.reader);
    q = kv_node_remove(6);
    assert_int_equal(sent_request(q).options.has, 0);
    q.change = KV_CHANGE_DISK_IS_GONE;
    got = sent_request(q);
    assert_true(got.options.has == HAS(disk_is_gone) && got.options.disk_is_gone);
    q.change = 0;
    q.dry_run = true;
    q.value = kv_str("7");
    got = sent_request(q);
    assert_true(got.options.has == (HAS(dry_run) | HAS(others)) && got.options.dry_run);
    assert_text(got.options.others, "7");
    q = kv_set_replicas(5);
    q.w = 4;
    got = sent_request(q);
    assert_true(got.count == 5 && got.w == 4 && got.options.has == 0);
    assert_int_equal(sent_request(kv_move_cancel(9)).group, 9);
    q = request_of(KV_OP_AUDIT_SEALS, NULL, NULL);
    q.node = 8;
    assert_int_equal(sent_request(q).node, 8);
}

static void a_user_has_a_name_and_a_row_of_limited_length(void **state)
{
    static const char name[] =
        "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";
    static const char no_name[] = "INVALID: the user name must be 1 to 64 bytes long";
    struct kv_request list = kv_user_list(kv_str(name + 1));
    struct rpc_request got;

    (void)state;
    expect_refused(kv_user_set(kv_str(name), kv_nil()), KV_EINVAL, no_name);
    expect_refused(kv_user_set(kv_str("u"), kv_mem(big, sizeof big)), KV_ETOOLARGE,
                   "TOO_LARGE: the user record is larger than 16 KiB");
    expect_refused(kv_user_set(kv_str(""), kv_nil()), KV_EINVAL, no_name);
    expect_refused(kv_user_list(kv_str(name)), KV_EINVAL, no_name);
    got = sent_request(kv_user_set(kv_str(name + 1), kv_mem(big, sizeof big - 1)));
    assert_true(got.has_replacement && got.replacement.len == sizeof big - 1);
    assert_false(sent_request(kv_user_set(kv_str("u"), kv_nil())).has_replacement);
    assert_int_equal(sent_request(list).options.has, 0);
    list.with_hashes = true;
    got = sent_request(list);
    assert_true(got.options.has == HAS(hashes) && got.options.hashes);
    assert_text(got.key, name + 1);
    fx_start("empty row", kv_user_set(kv_str("u"), kv_mem(big, 0)));
}

static void a_lock_request_declares_up_to_16_held_locks(void **state)
{
    const struct kv_request lock = kv_lock(kv_str("l"), kv_str("me"));
    const struct kv_held wrong[] = {
        {kv_str(""), 1}, {{NULL, 1}, 1}, {kv_mem(big, 257), 1}, {kv_str("a"), 0}};
    static const char why[] =
        "INVALID: kv_under() and kv_outer_fences() take up to 16 locks, each with a "
        "name of 1 to 256 bytes and a token";
    struct kv_held held[17];
    struct rpc_under one;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(held); i++) {
        held[i] = (struct kv_held){kv_mem(big, i == 0 ? 1 : 256), i + 1};
    }
    for (size_t count = 0; count <= 16; count++) {
        struct rpc_options o = sent_request(kv_under(lock, held, count)).options;

        assert_int_equal((o.has & HAS(under)) != 0, count > 0);
        for (size_t i = 0; i < count; i++) {
            assert_true(rpc_under_next(&o.under, &one));
            assert_true(one.token == i + 1 && one.lock.len == held[i].name.len);
        }
        assert_int_equal(o.under.len, 0);
    }
    expect_refused(kv_under(lock, held, 17), KV_EINVAL, why);
    for (size_t i = 0; i < KV_ARRAY_COUNT(wrong); i++) {
        expect_refused(kv_under(lock, &wrong[i], 1), KV_EINVAL, why);
    }
    assert_int_equal(kv_calls_count(fx.client), 17);
}

static void waiting_and_filling_have_their_options(void **state)
{
    const struct kv_view k = kv_str("k");
    const struct kv_txn_op add = {.op = KV_OP_ADD, .key = k, .value = kv_str("v")};
    struct kv_request q = kv_get_fill(k, 500, 30);
    struct rpc_options o = sent_request(kv_lock_next(k, 7, 1)).options;

    (void)state;
    assert_true(o.has == (HAS(after) | HAS(wait_ms)) && o.after == 7 && o.wait_ms == 1);
    assert_int_equal(sent_request(kv_lock_next(k, 7, 0)).options.has, 0);
    q.wait_ms = 40;
    o = sent_request(q).options;
    assert_int_equal(o.has, HAS(fill_ms) | HAS(early_ms) | HAS(wait_ms));
    assert_true(o.fill_ms == 500 && o.early_ms == 30 && o.wait_ms == 40);
    q.lock_token = 1;
    assert_int_equal(sent_request(q).options.fill, 1);
    q = kv_put(k, k);
    q.change = KV_CHANGE_FILL;
    assert_int_equal(sent_request(q).options.has, HAS(fill));
    q = kv_add(k, k);
    q.ttl_ms = 1;
    assert_int_equal(sent_request(q).options.ttl_ms, 1);
    q = kv_range(k, k);
    q.with_ttl = true;
    assert_true(sent_request(q).options.ttl);
    assert_int_equal(sent_request(kv_touch(k, 900)).count, 900);
    fx_start("txn", kv_transact(&(struct kv_txn){.then = &add, .then_count = 1}));
    EXPECT("1< kv.txn add k v;\n");
}

static void read_inherits_the_clients_defaults(void **state)
{
    struct kv_options options = fx_options(NODE1);
    const struct kv_view k = kv_str("k");
    struct kv_request q = kv_get(k);
    struct rpc_options o;

    (void)state;
    options.level = KV_LEVEL_QUORUM;
    options.r = 3;
    fx_new_client(&options);
    o = sent_request(q).options;
    assert_true(o.level == RPC_QUORUM && o.r == 3);
    q.r = 1;
    assert_int_equal(sent_request(q).options.r, 1);
    assert_int_equal(sent_request(kv_range(k, k)).options.has, 0);
    options.level = KV_LEVEL_STALE;
    options.r = q.r = 0;
    options.max_age_ms = 70;
    fx_new_client(&options);
    o = sent_request(kv_count(k, k)).options;
    assert_true(o.level == RPC_STALE && o.max_age_ms == 70);
    q.max_age_ms = 1;
    assert_int_equal(sent_request(q).options.max_age_ms, 1);
    assert_int_equal(sent_request(kv_del(k)).options.has, 0);
    assert_int_equal(sent_request(kv_lock_info(k)).options.has, 0);
    q = kv_get(k);
    q.fence_lock = k;
    q.fence_token = 2;
    assert_int_equal(sent_request(q).options.has, HAS(fence));
}

static void a_traceparent_holds_until_it_is_taken_back_or_wrong(void **state)
{
    static const char parent[] =
        "00-0123456789abcdef0123456789abcdef-0123456789abcdef-01";
    const struct kv_txn_op op = {.op = KV_OP_DEL, .key = kv_str("k")};
    const struct kv_txn txn = {.then = &op, .then_count = 1};
    struct kv_request rows[] = {kv_del(op.key), kv_range(op.key, op.key),
                                kv_transact(&txn), kv_status()};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        rows[i].trace = true;
        assert_int_equal(kv_trace_parent(fx.client, parent), 0);
        assert_text(sent_request(rows[i]).options.trace_parent, i < 3 ? parent : "");
        assert_int_equal(kv_trace_parent(fx.client, i % 2 == 0 ? NULL : "00"),
                         i % 2 == 0 ? 0 : KV_EINVAL);
        assert_text(sent_request(rows[i]).options.trace_parent, "");
        assert_int_equal(sent_request(rows[i]).options.trace, i < 3);
    }
    assert_string_equal(
        kv_last_error(fx.client),
        "INVALID: a traceparent must have the form 00-(32 hex digits)-(16 hex "
        "digits)-(2 hex digits)");
}

/* Runs the operation and returns the restore id that a later get carries. */
static uint64_t restore_after(enum kv_op op, bool is_dry)
{
    struct kv_request q = request_of(op, NULL, NULL);
    struct rpc_options o;

    q.lock_token = 77;
    q.dry_run = is_dry;
    (void)sent_request(q);
    send_changed();
    EXPECT("call: OK\n");
    assert_int_equal(sent_request(kv_move_cancel(1)).options.has, 0);
    send_changed();
    o = sent_request(kv_get(kv_str("k"))).options;
    fx_reply_get(1, NULL, 0);
    assert_int_equal(o.has, o.restore != 0 ? HAS(restore) : 0);
    return o.restore;
}

static void sends_the_restore_id_while_the_cluster_is_closed(void **state)
{
    (void)state;
    assert_int_equal(restore_after(KV_OP_CLOSE, true), 0);
    assert_int_equal(restore_after(KV_OP_CLOSE, false), 77);
    assert_int_equal(restore_after(KV_OP_OPEN, true), 77);
    assert_int_equal(restore_after(KV_OP_OPEN, false), 0);
}

/* ---- texts ---- */

static void error_text_includes_the_remedy(void **state)
{
#define AGAIN   "; it was not applied: try again"
#define READ    "; it may or may not have been applied: read before you write again"
#define NO_HARM "; it may or may not have been applied: it is safe to try again"
#define FORTY   "0123456789012345678901234567890123456789"
    const struct kv_view k = kv_str("k");
    const struct {
        struct kv_request request;
        int code;
        const char *before, *behind;
    } rows[] = {
        {kv_del(k), KV_EBUSY, "kv.del \"k\": BUSY", AGAIN},
        {kv_del(k), KV_ENOLEADER, "kv.del \"k\": NO_LEADER", AGAIN},
        {kv_del(k), KV_EUNKNOWN, "kv.del \"k\": UNKNOWN", READ},
        {kv_get(k), KV_EBUSY, "kv.get \"k\": BUSY", ""},
        {kv_set_w(1, 1), KV_EUNKNOWN, "cluster.set_w: UNKNOWN", READ},
        {kv_upgrade(0), KV_EUNKNOWN, "cluster.upgrade: UNKNOWN", NO_HARM},
        {kv_replace(1), KV_EUNKNOWN, "cluster.replace: UNKNOWN", NO_HARM},
        {kv_add(k, k), KV_EUNKNOWN, "kv.add \"k\": UNKNOWN", READ},
        {kv_touch(k, 5), KV_EUNKNOWN, "kv.touch \"k\": UNKNOWN", READ},
        {kv_del(kv_str(FORTY)), KV_EDENIED, "kv.del \"" FORTY "\": DENIED", ""},
        {kv_del(kv_str(FORTY "x")), KV_EDENIED, "kv.del \"" FORTY "...\": DENIED", ""},
        {kv_del(kv_str("\x1f ~\x7f\\\"\xa9")), KV_EDENIED,
         "kv.del \"\\x1f ~\\x7f\\x5c\\x22\\xa9\": DENIED", ""},
    };
    struct kv_options options = fx_options(NODE1);
    char want[256];

    (void)state;
    options.retries = 0;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        fx_new_client(&options);
        fx_start("call", rows[i].request);
        fx_reply_error(1, rows[i].code, "why");
        fx_clear_trace();
        (void)snprintf(want, sizeof want, "%s: why (" NODE1 ")%s", rows[i].before,
                       rows[i].behind);
        assert_string_equal(kv_last_error(fx.client), want);
    }
    assert_string_equal(kv_strerror(0), "success");
    assert_string_equal(kv_strerror(KV_EIO), "a system call failed");
    assert_string_equal(kv_strerror(KV_ECLOSED),
                        "the connection broke or the client was closed");
    assert_string_equal(
        kv_strerror(KV_EBUSY),
        "too many requests are in flight on the server or in this client");
}

/* ---- the client ---- */

static void logs_invalid_endpoints_without_secrets(void **state)
{
    static const char *const rows[][2] = {
        {"u@" NODE1, "warn: the URL has a user, but logging in requires TLS; write "
                     "kvds://USER@HOST:PORT\n"},
        {NODE1 ",hush", "warn: hush: "},
        {"kvds://" NODE1 ",hush", "warn: host 2 of the URL "},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_options options = fx_options(rows[i][0]);
        struct kv_client *c = NULL;

        options.log = fx_on_log;
        assert_int_equal(kv_new(&options, &c), KV_EINVAL);
        assert_memory_equal(fx.trace.text, rows[i][1], strlen(rows[i][1]));
        assert_int_equal(strstr(fx.trace.text, "hush") != NULL, i == 1);
        fx_clear_trace();
    }
}

static void options_have_the_defaults_that_the_header_names(void **state)
{
    const size_t old = offsetof(struct kv_options, user);
    struct kv_options options;

    (void)state;
    memset(&options, 0xff, sizeof options);
    (kv_options_init)(&options);
    assert_true(options.size == old && options.r == 0 && options.seed == 0);
    assert_int_equal(((uint8_t *)&options)[old], 0xff);
    assert_true(options.deadline_ms == 5000 && options.connect_ms == 1000);
    assert_int_equal(options.retries, KV_RETRIES_UNLIMITED);
    options = fx_options(NODE1);
    options.deadline_ms = options.connect_ms = 0;
    fx_new_client(&options);
    assert_int_equal(sent_request(kv_get(kv_str("k"))).options.deadline_ms, 4900);
    fx_new_client(&options);
    fx.nodes[1].connect_result = FX_HANGS;
    fx_start("get", kv_get(kv_str("k")));
    fx_advance(999);
    assert_int_equal(fx.client->conns[0]->failures, 0);
    fx_advance(1);
    assert_int_equal(fx.client->conns[0]->failures, 1);
    fx_advance(999); /* The attempt continues, in case the network is slow. */
    assert_non_null(fx.nodes[1].tcp);
    fx_advance(1);
    assert_null(fx.nodes[1].tcp);
}

static void on_closed(void *ctx)
{
    TRACE("%s\n", (const char *)ctx);
}

static void close_waits_for_calls_and_calls_back_once(void **state)
{
    struct kv_client *c = fx.client;

    (void)state;
    (void)sent_request(kv_get(kv_str("k")));
    (void)sent_request(kv_get(kv_str("k")));
    kv_close(c, on_closed, "closed");
    kv_close(c, on_closed, "again");
    expect_refused(kv_status(), KV_ECLOSED, "CLOSED: the client was closed");
    fx_reply_get(1, NULL, 0);
    EXPECT("call: OK\n");
    fx.client = NULL;
    fx_reply_get(1, NULL, 0);
    EXPECT("call: OK\nclosed\n");
}

/* ---- SESSION_EXPIRED ---- */

static void session_expired_resynchronizes_the_stamp(void **state)
{
    static const struct {
        const char *text;
        uint64_t stamp; /* 0: the call fails. */
    } rows[] = {
        {"1 is the group's time", 1},
        {"909 is the group's time, and more", 909},
        {"999999999999999 is the group's time", 999999999999999},
        {"1000000000000000 is the group's time", 0},
        {"9: is the group's time", 0},
        {"9/ is the group's time", 0},
        {"9 is the group's tim", 0},
        {"9 is the group's timx", 0},
        {"0 is the group's time", 0},
    };
    struct kv_options options = fx_options(NODE1);
    const struct kv_request del = kv_del(kv_str("k"));

    (void)state;
    options.sessions = KV_SESSIONS_ON;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct rpc_options o;

        fx_new_client(&options);
        o = sent_request(del).options;
        assert_true(o.stamp == 1 && o.seq == 1 && o.ack == 1);
        fx_advance(20);
        fx_reply_error(1, KV_ESESSION, rows[i].text);
        fx_advance(300);
        assert_int_equal(kv_calls_count(fx.client), rows[i].stamp != 0);
        o = sent_request(del).options;
        assert_int_equal(o.stamp, rows[i].stamp != 0 ? rows[i].stamp + 300 : 321);
        assert_true(o.seq == 2 && o.ack == (rows[i].stamp != 0 ? 1 : 2));
    }
}

/* ---- sessions ---- */

static void range_deletes_and_each_slot_have_an_ack_of_their_own(void **state)
{
    struct kv_options options = fx_options(NODE1);
    const struct kv_view k = kv_str("k");
    const uint32_t slot = kv_slot(k);
    char near[16] = "k";

    (void)state;
    for (int i = 0; kv_slot(kv_str(near)) == slot ||
                    kv_slot(kv_str(near)) % SESSION_BUCKETS != slot % SESSION_BUCKETS;
         i++) {
        (void)snprintf(near, sizeof near, "%d", i);
    }
    options.sessions = KV_SESSIONS_ON;
    fx_new_client(&options);
    assert_int_equal(sent_request(kv_put(k, k)).options.ack, 1);
    assert_int_equal(sent_request(kv_del(kv_str(near))).options.ack, 2);
    assert_int_equal(sent_request(kv_delrange(k, k)).options.ack, 3);
    assert_int_equal(sent_request(kv_delrange(kv_str(near), k)).options.ack, 3);
    assert_int_equal(sent_request(kv_lock_release(k, 1)).options.has, RPC_OPT(attempt));
    assert_int_equal(sent_request(kv_put(k, k)).options.ack, 1);
    fx_reply_put(1);
    assert_int_equal(sent_request(kv_put(k, k)).options.ack, 5);
}

static void get_at(uint32_t group, uint64_t rev)
{
    (void)sent_request(kv_get(kv_str("k")));
    rpc_reply_get(&fx.out, fx_pop_request(1),
                  &(struct rpc_at){.group = group, .node = 1, .rev = rev}, NULL);
    fx_send(1);
}

static int token_given(uint64_t cluster, uint32_t group, uint64_t rev)
{
    uint8_t token[KV_TOKEN_BYTES_MAX];

    return kv_token_add(fx.client,
                        kv_mem(token, token_make(cluster, group, rev, token)));
}

static void expect_token(const char *want)
{
    const struct kv_view token = kv_token(fx.client);

    fx_clear_trace();
    trace_pos(kv_bytes(token.data, token.len));
    EXPECT(want);
}

static void a_token_only_grows_and_is_of_one_cluster(void **state)
{
    const struct kv_options options = fx_options(NODE1);
    struct kv_request get = kv_get(kv_str("k"));
    struct kv_view token;

    (void)state;
    assert_int_equal(kv_token_add(fx.client, kv_nil()), 0);
    assert_int_equal(kv_token(fx.client).len, 0);
    get_at(3, 20);
    get_at(1, 10);
    get_at(3, 19);
    get_at(5, 0);
    expect_token(" @1:10,3:20");
    assert_int_equal(token_given(FX_CLUSTER, 1, 9), 0);
    assert_int_equal(token_given(FX_CLUSTER, 2, 1), 0);
    assert_int_equal(token_given(FX_CLUSTER + 1, 4, 1), KV_EINVAL);
    assert_int_equal(kv_token_add(fx.client, kv_str("x")), KV_EINVAL);
    get_at(6, 1);
    expect_token(" @1:10,2:1,3:20,6:1");
    get.level = KV_LEVEL_SESSION;
    assert_int_equal(token_rev(sent_request(get).options.token, 3), 20);

    fx_new_client(&options);
    assert_int_equal(token_given(FX_CLUSTER + 1, 4, 7), 0);
    assert_int_equal(token_given(FX_CLUSTER, 4, 8), KV_EINVAL);
    get_at(4, 9);
    token = kv_token(fx.client);
    assert_int_equal(token_rev(kv_bytes(token.data, token.len), 4), 7);
}

/* ---- connections ---- */

static void full_connection_table_reuses_only_idle_entries(void **state)
{
    struct kv_client *c = fx.client;
    struct kv_conn *first = c->conns[0], *last = NULL;

    (void)state;
    for (uint32_t port = 1; port < CLIENT_CONNS_MAX; port++) {
        last = kv_client_conn(c, "127.0.0.1", port);
        assert_non_null(last);
    }
    assert_null(kv_client_conn(c, "127.0.0.2", 1));
    last->is_retired = true;
    assert_ptr_equal(kv_client_conn(c, "127.0.0.1", CLIENT_CONNS_MAX - 1), last);
    kv_conn_wake(first);
    fx_clear_trace();
    first->is_retired = true;
    assert_null(kv_client_conn(c, "127.0.0.2", 1));
    last->is_retired = true;
    assert_ptr_equal(kv_client_conn(c, "127.0.0.2", 1), last);
    assert_string_equal(last->name, "127.0.0.2:1");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        WITH_FAKE_UV(each_operation_has_its_method_and_needs),
        WITH_FAKE_UV(cluster_changes_send_all_their_options),
        WITH_FAKE_UV(a_user_has_a_name_and_a_row_of_limited_length),
        WITH_FAKE_UV(a_lock_request_declares_up_to_16_held_locks),
        WITH_FAKE_UV(waiting_and_filling_have_their_options),
        WITH_FAKE_UV(read_inherits_the_clients_defaults),
        WITH_FAKE_UV(a_traceparent_holds_until_it_is_taken_back_or_wrong),
        WITH_FAKE_UV(sends_the_restore_id_while_the_cluster_is_closed),
        WITH_FAKE_UV(error_text_includes_the_remedy),
        WITH_FAKE_UV(logs_invalid_endpoints_without_secrets),
        WITH_FAKE_UV(options_have_the_defaults_that_the_header_names),
        WITH_FAKE_UV(close_waits_for_calls_and_calls_back_once),
        WITH_FAKE_UV(session_expired_resynchronizes_the_stamp),
        WITH_FAKE_UV(range_deletes_and_each_slot_have_an_ack_of_their_own),
        WITH_FAKE_UV(a_token_only_grows_and_is_of_one_cluster),
        WITH_FAKE_UV(full_connection_table_reuses_only_idle_entries),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/request_options", tests, NULL, NULL);
}
