/* tests/lib/node_call.c - requests to the nodes of node_net.h, and their answers. */
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "tests/lib/node_net.h"

uint32_t net_ask(struct net *net, struct net_client *c, struct rpc_request *q)
{
    struct buf b;

    q->msgid = ++c->msgid;
    buf_init(&b, KV_REQUEST_BYTES_MAX);
    rpc_request_encode(&b, q);
    KV_ASSERT(b.error == 0);
    net_send(net, c, b.data, b.len);
    buf_close(&b);
    return q->msgid;
}

bool net_take(struct net_client *c, struct kv_bytes *out)
{
    struct scan scan;
    size_t used;

    scan_init(&scan, &scan_limits_response);
    if (c->at == c->in.len ||
        scan_feed(&scan, c->in.data + c->at, c->in.len - c->at, &used) != 0) {
        return false;
    }
    *out = kv_bytes(c->in.data + c->at, used);
    c->at += used;
    return true;
}

bool net_has_reply(struct net *net, void *ctx)
{
    struct net_client *c = ctx;
    struct net_client look = *c;
    struct kv_bytes message;

    (void)net;
    return !c->open || net_take(&look, &message);
}

/* No node names a state that it does not have. */
static void at_check(const struct net *net, const struct rpc_at *at)
{
    const struct net_node *n = &net->nodes[at->node];
    const struct group *g;
    struct raft_status status;

    KV_ASSERT(at->node >= 1 && at->node <= net->nodes_count);
    KV_ASSERT(at->level < RPC_LEVELS_COUNT);
    KV_ASSERT_IMPLIES(at->level == RPC_LINEARIZABLE, at->age_ms == 0);
    g = n->up ? node_group(n->node, at->group) : NULL;
    if (g != NULL) {
        group_raft_status(g, &status);
        KV_ASSERT(at->rev <= group_rev(g) && at->term <= status.term);
    }
}

static void reply_check(const struct net *net, const struct rpc_request *q,
                        const struct rpc_reply *r)
{
    KV_ASSERT(r->msgid == q->msgid);
    if (q->method == RPC_HELLO && r->error == 0 && r->node == 0) {
        return; /* A stranger is told nothing. */
    }
    KV_ASSERT_IMPLIES(r->error != 0, r->error_text.len > 0);
    for (uint32_t i = 0; r->error == 0 && i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        at_check(net, &at);
    }
}

int net_call(struct net *net, struct net_client *c, struct rpc_request *q,
             struct rpc_decoder *d, struct rpc_reply *out)
{
    struct kv_bytes message;
    int rc;

    (void)net_ask(net, c, q);
    if (!net_run_until(net, net_has_reply, c, 70000)) {
        return KV_ETIMEOUT;
    }
    if (!net_take(c, &message)) {
        return KV_ECLOSED;
    }
    rc = rpc_reply_decode(d, message, q->method, out);
    if (rc == 0) {
        reply_check(net, q, out);
    }
    return rc;
}

static void answer_fill(struct net_answer *a, const struct rpc_reply *r)
{
    struct kv_bytes text = r->error != 0 ? r->error_text : r->told;

    a->error = r->error;
    a->found = r->found;
    a->repeated = r->repeated;
    a->is_cut_off = r->is_cut_off;
    a->at = r->at;
    a->ats_count = r->ats.count;
    a->token_len = r->token.len;
    (void)snprintf(a->text, sizeof a->text, "%.*s", (int)text.len,
                   (const char *)text.data);
    (void)snprintf(a->value, sizeof a->value, "%.*s", (int)r->value.len,
                   (const char *)r->value.data);
    if (r->token.len > 0) {
        memcpy(a->token, r->token.data, r->token.len);
    }
}

int net_call_once(struct net *net, uint32_t node, struct rpc_request *q,
                  struct net_answer *out)
{
    struct net_client *c = net_connect(net, node);
    struct net_answer a = {.error = KV_ECLOSED}; /* `out` may hold what q names. */
    struct rpc_decoder d;
    struct rpc_reply r;

    if (c != NULL) {
        KV_ASSERT(rpc_decoder_init(&d) == 0);
        a.error = net_call(net, c, q, &d, &r);
        if (a.error == 0) {
            KV_ASSERT(
                r.value.len < sizeof a.value || q->method == RPC_CLUSTER_FACTS ||
                q->method == RPC_CLUSTER_ADD || q->method == RPC_CLUSTER_REPLACE_WITH ||
                q->method == RPC_CLUSTER_SET_GROUPS || q->method == RPC_CLUSTER_DRAIN);
            answer_fill(&a, &r);
        }
        rpc_decoder_close(&d);
        net_disconnect(net, c);
    }
    if (net->trace && a.error != 0) {
        printf("          reply %s\n", a.text);
    }
    *out = a;
    return a.error;
}

/* bf.reserve makes a new filter each time; the others ask for the last one. */
static void filter_request(struct rpc_request *q)
{
    static const struct kv_bytes items[] = {{(const uint8_t *)"1", 1},
                                            {(const uint8_t *)"2", 1}};
    static char key[16] = "f";
    static uint32_t filters;

    if (q->method == RPC_BF_RESERVE) {
        (void)snprintf(key, sizeof key, "{f}%u", ++filters);
    }
    q->key = kv_bytes_str(key);
    q->one_in = 100;
    q->capacity = 10;
    q->items = items;
    q->items_count = KV_ARRAY_COUNT(items);
}

void net_request_of(struct rpc_request *q, enum rpc_method method)
{
    static const uint8_t lists[] = {0x90, 0x91, 0x92, 0xa3, 'g',
                                    'e',  't',  0xa1, 'a',  0x90};

    rpc_request_init(q, method, 0);
    q->key = kv_bytes_str("a");
    q->value = kv_bytes_str("1");
    q->begin = kv_bytes_str("a");
    q->end = kv_bytes_str("b");
    q->has_replacement = true;
    q->replacement = kv_bytes_str("2");
    q->txn_packed = kv_bytes(lists, sizeof lists);
    q->session = 7;
    q->permits = 3;
    q->group = 1;
    q->w = method == RPC_CLUSTER_SET_REPLICAS ? 0 : 1;
    q->count = method == RPC_CLUSTER_MOMENT ? 100 : method == RPC_CLUSTER_SET_REPLICAS;
    if (rpc_method_kind(method) == RPC_KIND_LOCK) {
        q->key =
            kv_bytes_str(rpc_method_name(method)); /* Each has a lock of its own. */
        q->token = 1;                              /* Nobody holds it. */
    }
    if (rpc_method_kind(method) == RPC_KIND_RUN) {
        filter_request(q);
    }
    if (method == RPC_CLUSTER_CHECK_ROWS || method == RPC_CLUSTER_DRAIN ||
        method == RPC_CLUSTER_UNDRAIN || method == RPC_KV_HISTORY) {
        q->node = 1;
    }
    if (method == RPC_KV_ADD) {
        q->key = kv_bytes_str("{a}");
    }
    if (method == RPC_BF_LOAD) {
        q->value = kv_bytes_str("");
    }
    if (method == RPC_CLUSTER_NOTE) {
        q->value = kv_bytes_str("drill");
    }
    if (method == RPC_KV_WATCH) {
        q->key = kv_bytes_str("w"); /* Nobody writes it: no event comes between. */
    }
    if (rpc_method_lock(method) == RPC_LOCK_ACQUIRE) {
        q->options.owner = kv_bytes_str("owner");
        q->options.has = RPC_OPT_BIT(RPC_OPT_owner);
    }
}

bool net_is_for_nodes(enum rpc_method method)
{
    return method == RPC_REDIS_READ || method == RPC_REDIS_WRITE ||
           rpc_method_needs(method) == RPC_NEEDS_NODE;
}

int net_error_of(enum rpc_method method)
{
    if (rpc_method_needs(method) == RPC_NEEDS_NODE || method == RPC_USER_SET ||
        method == RPC_USER_LIST) {
        return KV_EDENIED; /* Without a login. */
    }
    if (net_is_for_nodes(method) || method == RPC_CLUSTER_CLOSE ||
        method == RPC_CLUSTER_OPEN) {
        return KV_EBADREQUEST; /* The last two for their id, 0. */
    }
    if (method == RPC_CLUSTER_SET_GROUPS) {
        return KV_EBADREQUEST; /* The highest group id is not 0. */
    }
    return rpc_method_lock(method) == RPC_LOCK_KEEPALIVE
               ? KV_EFENCED /* Nobody holds it. */
           : method == RPC_CLUSTER_REPLACE || method == RPC_CLUSTER_ADD ||
                   method == RPC_CLUSTER_REPLACE_WITH || method == RPC_CLUSTER_REMOVE
               ? KV_EBADREQUEST /* There is no node 0, and "1" is no address. */
               : 0;
}

int net_put(struct net *net, uint32_t node, const char *key, const char *value)
{
    struct net_answer answer;
    struct rpc_request q;

    rpc_request_init(&q, RPC_KV_PUT, 0);
    q.key = kv_bytes_str(key);
    q.value = kv_bytes_str(value);
    return net_call_once(net, node, &q, &answer);
}

int net_get(struct net *net, uint32_t node, const char *key, bool *out_found,
            char *value)
{
    struct net_answer answer;
    struct rpc_request q;
    int rc;

    rpc_request_init(&q, RPC_KV_GET, 0);
    q.key = kv_bytes_str(key);
    rc = net_call_once(net, node, &q, &answer);
    if (rc == 0) {
        *out_found = answer.found;
        memcpy(value, answer.value, sizeof answer.value);
    }
    return rc;
}
