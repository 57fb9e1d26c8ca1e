/* tests/lib/node_lock_fixture.c - lock requests and fenced requests. */
#include "tests/lib/node_lock_fixture.h"

int setup_nodes(void **state, uint32_t nodes, uint32_t replicas)
{
    struct net_options o = {.nodes = nodes, .groups = 4, .replicas = replicas};
    struct fixture *f = kv_mem_zalloc(sizeof *f);

    assert_non_null(f);
    f->net = net_new(&o);
    assert_int_equal(rpc_decoder_init(&f->decoder), 0);
    net_start_ready(f->net);
    f->client = net_connect(f->net, 1);
    assert_non_null(f->client);
    *state = f;
    return 0;
}

int setup(void **state)
{
    return setup_nodes(state, 3, 3);
}

int setup_alone(void **state)
{
    return setup_nodes(state, 1, 1);
}

int setup_spread(void **state)
{
    return setup_nodes(state, 5, 1);
}

int teardown(void **state)
{
    struct fixture *f = *state;

    net_free(f->net);
    rpc_decoder_close(&f->decoder);
    kv_mem_free(f);
    return 0;
}

int call(struct fixture *f, struct rpc_request *q)
{
    int rc = net_call(f->net, f->client, q, &f->decoder, &f->reply);

    return rc != 0 ? rc : f->reply.error;
}

struct rpc_request request_of(enum rpc_method method, const char *key)
{
    struct rpc_request q;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str(key);
    q.options.deadline_ms = 4000;
    q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
    return q;
}

struct rpc_request acquire_of(const char *name, const char *owner, uint32_t wait_ms)
{
    struct rpc_request q = request_of(RPC_LOCK_ACQUIRE, name);

    q.options.owner = kv_bytes_str(owner);
    q.options.ttl_ms = TTL_MS;
    q.options.wait_ms = wait_ms;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_ttl_ms) |
                     RPC_OPT_BIT(RPC_OPT_wait_ms);
    return q;
}

uint64_t acquire(struct fixture *f, const char *name, const char *owner)
{
    struct rpc_request q = acquire_of(name, owner, 0);

    assert_int_equal(call(f, &q), 0);
    return f->reply.acquired ? f->reply.lock_token : 0;
}

int keepalive(struct fixture *f, const char *name, uint64_t token)
{
    struct rpc_request q = request_of(RPC_LOCK_KEEPALIVE, name);

    q.token = token;
    return call(f, &q);
}

bool release(struct fixture *f, const char *name, uint64_t token)
{
    struct rpc_request q = request_of(RPC_LOCK_RELEASE, name);

    q.token = token;
    assert_int_equal(call(f, &q), 0);
    return f->reply.released;
}

void info(struct fixture *f, const char *name)
{
    struct rpc_request q = request_of(RPC_LOCK_INFO, name);

    assert_int_equal(call(f, &q), 0);
}

void fence(struct rpc_request *q, const char *lock, uint64_t token)
{
    q->options.fence_lock = kv_bytes_str(lock);
    q->options.fence_token = token;
    q->options.has |= RPC_OPT_BIT(RPC_OPT_fence);
}

int fenced_put_beside(struct fixture *f, const char *key, uint64_t token,
                      uint64_t oldest)
{
    struct rpc_request q = request_of(RPC_KV_PUT, key);

    q.value = kv_bytes_str("v");
    fence(&q, "s", token);
    q.options.fence_oldest = oldest;
    return call(f, &q);
}

int fenced_get(struct fixture *f, const char *key, const char *lock, uint64_t token)
{
    struct rpc_request q = request_of(RPC_KV_GET, key);

    fence(&q, lock, token);
    return call(f, &q);
}

int fenced_put(struct fixture *f, const char *key, const char *lock, uint64_t token)
{
    struct rpc_request q = request_of(RPC_KV_PUT, key);

    q.value = kv_bytes_str("v");
    fence(&q, lock, token);
    return call(f, &q);
}

uint32_t group_of(struct fixture *f, const char *key)
{
    return net_group_of(f->net, key);
}

void key_near(struct fixture *f, const char *like, bool same, char *out)
{
    for (int i = 0; i < 10000; i++) {
        (void)snprintf(out, 16, "key%d", i);
        if ((group_of(f, out) == group_of(f, like)) == same) {
            return;
        }
    }
    fail_msg("no such key");
}
