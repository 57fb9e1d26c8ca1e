/* tests/lib/node_fixture_txn.c - transactions and replies as words. */
#include "tests/lib/node_fixture_txn.h"
#include "server/txn/group_txn_wait.h"

enum {
    WORDS_MAX = 512,
    SHOWN_BYTES_MAX = 40, /* A longer value is shown as its length. */
};

struct net *the_net;
struct txn_reply last;

static const char tag_names[] = "ABCa";
char tags[4][8];
static enum rpc_method asked[NET_CLIENTS_MAX];

const char *key(const char *name)
{
    static char keys[WORDS_MAX][48];
    static uint32_t next;
    char *out = keys[next++ % WORDS_MAX];

    (void)snprintf(out, sizeof keys[0], "{%s}%s",
                   tags[strchr(tag_names, name[0]) - tag_names], name + (name[0] != 0));
    return out;
}

group_id group_named(const char *name)
{
    return net_group_of(the_net, key(name));
}

struct group *replica(uint32_t node, const char *name)
{
    return node_group(the_net->nodes[node].node, group_named(name));
}

struct group_stats stats(uint32_t node, const char *name)
{
    struct group_stats out;

    group_stats_get(replica(node, name), &out);
    return out;
}

void tags_find(struct net *net)
{
    uint32_t number = 0;

    the_net = net;
    for (uint32_t i = 0; i < 4; i++) {
        const char name[] = {tag_names[i], 0};

        do {
            assert_true(number < 1000);
            (void)snprintf(tags[i], sizeof tags[i], "%c%u", name[0], number++);
        } while (i < 3 ? net_leader(net, group_named(name)) != i + 1
                       : group_named(name) != group_named("A"));
    }
}

static struct kv_bytes value_of(const char *word)
{
    static uint8_t fill[KV_VALUE_BYTES_MAX];

    return word[0] == '*' ? kv_bytes(fill, strtoul(word + 1, NULL, 10))
                          : kv_bytes_str(word);
}

struct rpc_request on(enum rpc_method method, const char *name, const char *value)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = q.begin = kv_bytes_str(key(name));
    q.value = value_of(value);
    q.delta = 1;
    if (rpc_method_kind(method) == RPC_KIND_RANGE) {
        q.end = kv_bytes_str(key(value));
    }
    return q;
}

/* Parses "KEY = VALUE" or "KEY lock TOKEN". */
static struct rpc_txn_compare compare_of(const char **words)
{
    return (struct rpc_txn_compare){.what = words[1][0] == 'l' ? RPC_TXN_LOCK
                                                               : RPC_TXN_VALUE,
                                    .key = kv_bytes_str(key(words[0])),
                                    .value = value_of(words[2]),
                                    .rev = strtoull(words[2], NULL, 10)};
}

/* Returns the number of words consumed. */
static uint32_t op_of(const char **words, struct rpc_txn_op *out)
{
    static const char *const verbs[] = {"get", "put", "del", "incr", "range", "add"};

    *out = (struct rpc_txn_op){.key = kv_bytes_str(key(words[1]))};
    while (strcmp(verbs[out->verb], words[0]) != 0) {
        out->verb++;
    }
    if (out->verb == RPC_TXN_GET || out->verb == RPC_TXN_DEL) {
        return 2;
    }
    out->value = value_of(out->verb == RPC_TXN_RANGE ? key(words[2]) : words[2]);
    out->delta = strtoll(words[2], NULL, 10);
    if (strcmp(words[3], "lease") == 0) {
        out->lease = (struct rpc_under){kv_bytes_str(key((char[]){words[1][0], 0})),
                                        strtoull(words[4], NULL, 10)};
        return 5;
    }
    return 3;
}

struct rpc_request txn(const char *text)
{
    static uint8_t packed[KV_REQUEST_BYTES_MAX];
    struct rpc_txn_compare compares[KV_TXN_OPS_MAX];
    struct rpc_txn_op ops[2][KV_TXN_OPS_MAX];
    struct rpc_txn t = {.compares = compares, .ops = {ops[0], ops[1]}};
    char line[4096], *rest = NULL;
    const char *words[WORDS_MAX];
    struct rpc_request q;
    uint32_t count = 0, list = 0;
    struct buf b;

    (void)snprintf(line, sizeof line, "%s", text);
    for (size_t i = 0; i < WORDS_MAX; i++) {
        const char *word = strtok_r(i == 0 ? line : NULL, " ", &rest);

        words[i] = word != NULL ? word : "";
        count += word != NULL;
    }
    for (const char **w = words; w < words + count;) {
        if (strcmp(*w, "if") == 0) {
            compares[t.compares_count++] = compare_of(w + 1);
            w += 4;
        } else if (strcmp(*w, "then") == 0 || strcmp(*w, "else") == 0) {
            list = **w++ == 'e';
        } else {
            w += op_of(w, &ops[list][t.ops_count[list]++]);
        }
    }
    buf_init(&b, sizeof packed);
    rpc_txn_encode(&b, &t);
    assert_int_equal(b.error, 0);
    memcpy(packed, b.data, b.len);
    rpc_request_init(&q, RPC_KV_TXN, 0);
    q.txn_packed = kv_bytes(packed, b.len);
    buf_close(&b);
    return q;
}

struct rpc_request within(uint32_t ms, struct rpc_request q)
{
    OPTION(q, deadline_ms, ms);
    return q;
}

struct rpc_request once(const char *idem, struct rpc_request q)
{
    struct env *e = &the_net->nodes[1].env;

    OPTION(q, idem, kv_bytes_str(idem));
    OPTION(q, stamp, e->ops->wall_ms(e));
    return q;
}

struct rpc_request fenced(const char *lock, uint64_t token, struct rpc_request q)
{
    q.options.fence_lock = kv_bytes_str(key(lock));
    q.options.fence_token = token;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_fence);
    return q;
}

struct net_client *begin_on(struct net_client *c, struct rpc_request q)
{
    assert_non_null(c);
    asked[c - the_net->clients] = q.method;
    (void)net_ask(the_net, c, &q);
    return c;
}

struct net_client *begin(uint32_t node, struct rpc_request q)
{
    return begin_on(net_connect(the_net, node), q);
}

KV_PRINTF(1, 2)
static void word_add(const char *format, ...)
{
    size_t len = strlen(last.words);
    va_list args;

    if (len > 0) {
        last.words[len++] = ' ';
    }
    va_start(args, format);
    assert_true(vsnprintf(last.words + len, sizeof last.words - len, format, args) <
                (int)(sizeof last.words - len - 1));
    va_end(args);
}

static void value_add(struct kv_bytes value)
{
    if (value.len > SHOWN_BYTES_MAX) {
        word_add("*%zu", value.len);
    } else {
        word_add("%.*s", (int)value.len, value.len > 0 ? (const char *)value.data : "");
    }
}

/* A result without value or number is "ok" if it has a revision, else "-". */
static void results_add(const struct rpc_reply *r)
{
    word_add("%s%s", r->succeeded ? "then" : "else", r->repeated ? " repeated" : "");
    for (uint32_t i = 0; i < r->results.count; i++) {
        struct rpc_reply_op op;

        rpc_reply_result_get(r, i, &op);
        last.revs[i] = op.rev;
        if (op.has_number) {
            word_add("%lld", (long long)op.number);
        } else if (op.value.len > 0) {
            value_add(op.value);
        } else if (op.items.count > 0) {
            word_add("[%u]", op.items.count);
        } else {
            word_add("%s", op.rev != 0 ? "ok" : "-");
        }
    }
}

static void reply_keep(enum rpc_method method, const struct rpc_reply *r)
{
    last.reply = *r;
    last.words[0] = '\0';
    if (r->error != 0) {
        word_add("%.*s", (int)r->error_text.len, (const char *)r->error_text.data);
        return;
    }
    for (uint32_t i = 0; i < r->ats.count && i < GROUPS; i++) {
        rpc_reply_at_get(r, i, &last.ats[i]);
    }
    (void)fields_put_bytes(last.token, r->token);
    last.reply.token.data = last.token;
    if (method == RPC_KV_TXN) {
        results_add(r);
    } else if (rpc_method_kind(method) == RPC_KIND_RANGE) {
        word_add("[%llu]",
                 (unsigned long long)(r->items.count + r->count + r->deleted_count));
    } else if (r->has_number) {
        word_add("%lld", (long long)r->number);
    } else if (r->has_value) {
        value_add(r->value);
    } else {
        word_add("%s", method == RPC_KV_GET ? "-" : "ok");
    }
}

bool is_answered(struct net *net, void *ctx)
{
    return net_has_reply(net, ctx);
}

const char *end(struct net_client *c)
{
    enum rpc_method method = asked[c - the_net->clients];
    struct rpc_reply r = {.error = KV_ECLOSED, .error_text = kv_bytes_str("CLOSED")};
    struct kv_bytes message;
    struct rpc_decoder d;

    assert_true(net_run_until(the_net, is_answered, c, PATIENCE_MS));
    assert_int_equal(rpc_decoder_init(&d), 0);
    if (net_take(c, &message)) {
        assert_int_equal(rpc_reply_decode(&d, message, method, &r), 0);
    }
    reply_keep(method, &r);
    rpc_decoder_close(&d);
    net_disconnect(the_net, c);
    return last.words;
}

const char *run(uint32_t node, struct rpc_request q)
{
    return end(begin(node, q));
}

uint64_t now_ms(void)
{
    return the_net->now_us / 1000;
}

uint64_t lock_take(const char *name)
{
    struct rpc_request q = on(RPC_LOCK_RELEASE, name, "");

    OPTION(q, owner, kv_bytes_str("me"));
    assert_string_equal(run(1, q), "ok");
    q.method = RPC_LOCK_ACQUIRE;
    q.permits = 1;
    assert_string_equal(run(1, q), "ok");
    assert_true(last.reply.acquired);
    return last.reply.lock_token;
}

bool is_method(const struct peer_frame *f, const char *name)
{
    return f->head.kind == PEER_FORWARD &&
           memmem(f->body.data, f->body.len, name, strlen(name)) != NULL;
}

bool hold_votes(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.kind == PEER_FORWARD_REPLY && f->head.from == 2 && f->head.to == 1 &&
           memmem(f->body.data, f->body.len, "succeeded", 9) != NULL;
}

bool hold_ends(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.from == 1 && is_method(f, "txn.end");
}

bool hold_questions(struct net *net, const struct peer_frame *f)
{
    (void)net;
    return f->head.from == 1 && f->head.to == 2 &&
           (f->head.kind == PEER_READ_INDEX || is_method(f, "kv.range") ||
            is_method(f, "kv.count") || is_method(f, "txn.read"));
}

bool has_held(struct net *net, void *ctx)
{
    return net->held_count > *(uint32_t *)ctx;
}

struct net_client *stop_at(bool (*hold)(struct net *, const struct peer_frame *),
                           struct rpc_request q)
{
    uint32_t before = the_net->held_count;
    struct net_client *c = begin(1, q);

    the_net->hold = hold;
    assert_true(net_run_until(the_net, has_held, &before, 1000));
    net_run_ms(the_net, 2);
    return c;
}

bool all_are_free(struct net *net, void *ctx)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        for (group_id i = 1; net->nodes[id].up && i <= GROUPS; i++) {
            const struct group *g = node_group(net->nodes[id].node, i);

            if (g != NULL &&
                (group_txn_wait_has_holders(g) || g->waiting.txn_keys.count > 0 ||
                 (ctx != NULL && g->apply.decisions_count > 0))) {
                return false;
            }
        }
    }
    return true;
}

bool leaders_are_home(struct net *net, void *ctx)
{
    return net_is_ready(net, ctx) && net_leader(net, group_named("A")) == 1 &&
           net_leader(net, group_named("B")) == 2 &&
           net_leader(net, group_named("C")) == 3;
}

int cross_setup(void **state)
{
    (void)setup(state);
    tags_find(*state);
    assert_txn(1, "put A1 100 put B1 50 put C1 0", "then ok ok ok");
    assert_true(net_run_until(*state, all_are_free, state, PATIENCE_MS));
    return 0;
}

int cross_teardown(void **state)
{
    struct net *net = *state;

    net_release(net);
    for (uint32_t id = 1; id <= NODES; id++) {
        net_isolate(net, id, false);
        assert_true(net->nodes[id].up || net_start(net, id) == 0);
    }
    assert_true(net_run_until(net, net_is_ready, NULL, PATIENCE_MS));
    net_run_ms(net, 200);
    assert_true(net_run_until(net, all_are_free, state, PATIENCE_MS));
    return teardown(state);
}
