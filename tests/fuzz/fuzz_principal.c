/* tests/fuzz/fuzz_principal.c - requests that need authentication; user tables.
 *
 * The first byte selects the sender: an unauthenticated client, ann, who may use the
 * prefix "a", or an administrator without key permissions. Only root may read or change
 * the key "hidden". */
#include "common/base/err.h"
#include "server/auth/auth_internal.h"
#include "tests/lib/node_net.h"

#define HIDDEN "\x01treasure\x02"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len);

static struct net_client *come(struct net *net, enum tls_kind kind, const char *user)
{
    struct env_from from = {.address = "10.0.0.7",
                            .is_tls = true,
                            .name = {.kind = kind, .until_ms = UINT64_MAX}};

    memcpy(from.name.user, user, strlen(user));
    return net_connect_from(net, 1, &from);
}

/* Returns the revision in the answer. */
static uint64_t as_root(struct net *net, enum rpc_method method, const char *key,
                        struct kv_bytes value)
{
    struct net_client *c = come(net, TLS_ROOT, "");
    struct rpc_decoder d;
    struct rpc_request q;
    struct rpc_reply r;

    rpc_request_init(&q, method, 0);
    q.key = kv_bytes_str(key);
    q.value = q.replacement = value;
    q.has_replacement = true;
    KV_ASSERT(rpc_decoder_init(&d) == 0);
    KV_ASSERT(net_call(net, c, &q, &d, &r) == 0 && r.error == 0);
    rpc_decoder_close(&d);
    net_disconnect(net, c);
    return r.rev;
}

static void user_make(struct net *net, const char *name, struct user_permission right)
{
    struct buf row;

    buf_init(&row, USER_ROW_BYTES_MAX);
    user_encode(&row, &(struct user){0});
    user_permission_append(&row, right);
    (void)as_root(net, RPC_USER_SET, name, buf_bytes(&row));
    buf_close(&row);
}

static struct net *net_make(uint64_t *out_rev)
{
    struct net *net =
        net_new(&(struct net_options){.nodes = 1, .groups = 2, .replicas = 1});

    net->nodes[1].config.auth = RPC_AUTH_REQUIRED;
    net_start_all(net);
    KV_ASSERT(net_run_until(net, net_is_ready, NULL, 5000));
    net_run_ms(net, 500);
    *out_rev = as_root(net, RPC_KV_PUT, "hidden", kv_bytes_str(HIDDEN));
    user_make(net, "ann", (struct user_permission){USER_ALL, kv_bytes_str("a")});
    user_make(net, "boss", (struct user_permission){.actions = USER_ADMIN});
    net_run_ms(net, 100);
    return net;
}

static void formats_read(struct kv_bytes bytes)
{
    struct users users;
    struct user row;
    struct buf again;

    buf_init(&again, USER_ROW_BYTES_MAX);
    if (user_decode(bytes, &row)) {
        user_encode(&again, &row);
        KV_ASSERT(kv_bytes_equal(buf_bytes(&again), bytes));
    }
    buf_close(&again);
    if (users_init(&users, bytes, 1, &(struct users){0}) == 0) {
        users_close(&users);
    }
    KV_ASSERT((user_actions_over(bytes, kv_bytes_str("a"), kv_bytes_str("c")) &
               ~user_actions_on(bytes, kv_bytes_str("b"))) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static const char *const names[] = {"", "ann", "ann", "boss"};
    static struct net *net;
    static uint32_t runs;
    static uint64_t rev;
    const char *name = len < 2 || len > 64 * 1024 ? NULL : names[data[0] % 4];
    struct net_client *c;

    if (name == NULL) {
        return 0;
    }
    formats_read(kv_bytes(data + 1, len - 1));
    net = net != NULL ? net : net_make(&rev);
    c = come(net, name[0] == '\0' ? TLS_NOBODY : TLS_USER, name);
    net_send(net, c, data + 1, len - 1);
    net_run_ms(net, 10);
    /* An administrator can grant itself any permission. */
    if (name[0] != 'b' && memmem(data, len, "treasure", 8) == NULL) {
        KV_ASSERT(c->in.len == 0 || memmem(c->in.data, c->in.len, HIDDEN, 10) == NULL);
        KV_ASSERT(as_root(net, RPC_KV_GET, "hidden", kv_bytes(NULL, 0)) == rev);
    }
    net_disconnect(net, c);
    net_run_ms(net, 10);
    KV_ASSERT(net->nodes[1].halt_code == 0);
    if (++runs % 4096 == 0 || name[0] == 'b') {
        net_free(net);
        net = NULL;
    }
    return 0;
}
