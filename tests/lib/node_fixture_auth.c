/* tests/lib/node_fixture_auth.c - certificates, logins and user changes. */
#include "tests/lib/node_fixture_auth.h"

bool all_have_users(struct net *net, void *ctx)
{
    const uint64_t *rev = ctx;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        const struct auth *d = net->nodes[id].up ? net->nodes[id].node->auth : NULL;

        if (d != NULL &&
            (auth_table_is_stale(d) || (rev != NULL && d->users.rev < *rev))) {
            return false;
        }
    }
    return true;
}

struct net *auth_net(struct net_options options, enum rpc_auth_state auth)
{
    struct net *net = net_new(&options);

    for (uint32_t id = 1; id <= options.nodes; id++) {
        net->nodes[id].config.auth = auth;
        net->nodes[id].config.is_insecure = auth == RPC_AUTH_OPTIONAL;
        net->nodes[id].config.max_connections = 400;
    }
    net_start_ready(net);
    assert_true(net_run_until(net, all_have_users, NULL, PATIENCE_MS));
    net_run_ms(net, 500);
    return net;
}

int setup_auth_required(void **state)
{
    *state =
        auth_net((struct net_options){.nodes = NODES, .groups = GROUPS, .replicas = 3},
                 RPC_AUTH_REQUIRED);
    return 0;
}

int setup_auth_optional(void **state)
{
    *state =
        auth_net((struct net_options){.nodes = NODES, .groups = GROUPS, .replicas = 3},
                 RPC_AUTH_OPTIONAL);
    return 0;
}

uint64_t wall_of(struct net *net)
{
    return net->nodes[1].env.ops->wall_ms(&net->nodes[1].env);
}

struct env_from from_of(struct net *net, const char *holder)
{
    struct env_from from = {.address = "10.0.0.7", .is_tls = true};

    if (holder != NULL) {
        from.name =
            (struct tls_name){.kind = strcmp(holder, "root") == 0 ? TLS_ROOT : TLS_USER,
                              .cluster = "prod",
                              .from_ms = wall_of(net),
                              .until_ms = wall_of(net) + (uint64_t)24 * 3600 * 1000};
        (void)snprintf(from.name.user, sizeof from.name.user, "%s",
                       from.name.kind == TLS_USER ? holder : "");
    }
    return from;
}

struct net_client *connect_tls(struct net *net, uint32_t node, const char *holder)
{
    struct env_from from = from_of(net, holder);

    return net_connect_from(net, node, &from);
}

struct outcome call(struct net *net, struct net_client *c, struct rpc_request *q)
{
    struct outcome said = {0};
    struct kv_bytes text;
    struct rpc_decoder d;

    assert_int_equal(rpc_decoder_init(&d), 0);
    said.error = net_call(net, c, q, &d, &said.reply);
    if (said.error == 0) {
        said.error = said.reply.error;
        text = said.error != 0 ? said.reply.error_detail : said.reply.user;
        (void)snprintf(said.text, sizeof said.text, "%.*s", (int)text.len,
                       text.len > 0 ? (const char *)text.data : "");
    }
    rpc_decoder_close(&d);
    return said;
}

struct rpc_request hello_of(const char *user, const char *secret)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_HELLO, 0);
    q.options.user = kv_bytes_str(user);
    q.options.secret = kv_bytes_str(secret);
    q.options.has = RPC_OPT_BIT(RPC_OPT_user) | RPC_OPT_BIT(RPC_OPT_secret);
    return q;
}

struct outcome login(struct net *net, struct net_client *c, const char *user,
                     const char *secret)
{
    struct rpc_request q = hello_of(user, secret);

    return call(net, c, &q);
}

struct net_client *connect_as(struct net *net, uint32_t node, const char *user)
{
    struct net_client *c = connect_tls(net, node, NULL);

    assert_string_equal(login(net, c, user, SECRET).text, user);
    return c;
}

struct outcome call_on_key(struct net *net, struct net_client *c,
                           enum rpc_method method, const char *key)
{
    struct rpc_request q;

    net_request_of(&q, method);
    q.key = kv_bytes_str(key);
    return call(net, c, &q);
}

struct user_secret secret_of(const char *text, uint8_t salt)
{
    struct user_secret s = {.kind = USER_SECRET_GENERATED, .salt = {salt}};

    if (secret_is_generated(kv_bytes_str(text))) {
        secret_hash(kv_bytes(s.salt, sizeof s.salt), kv_bytes_str(text), s.hash);
    } else {
        s.kind = USER_SECRET_PASSWORD;
        assert_true(secret_hash_password(s.salt, kv_bytes_str(text), s.hash));
    }
    return s;
}

void user_row_encode(struct buf *out, struct user u, const char *words)
{
    static const char letters[] = "rwdlnAUh";
    struct buf permissions;

    buf_init(&permissions, USER_ROW_BYTES_MAX);
    for (size_t len; *words != '\0'; words += len + (words[len] == ' ')) {
        size_t head = strcspn(words, ": ");
        struct user_permission right = {0};

        len = strcspn(words, " ");
        right.prefix = kv_bytes(words + head + 1, len - KV_MIN(len, head + 1));
        if (strncmp(words, "like:", 5) == 0) {
            u.roles[u.roles_count++] = right.prefix;
            continue;
        }
        for (size_t i = 0; i < head; i++) {
            right.actions |=
                (uint16_t)(words[i] == '*'
                               ? USER_ALL
                               : 1 << (strchr(letters, words[i]) - letters));
        }
        user_permission_append(&permissions, right);
    }
    u.permissions = buf_bytes(&permissions);
    user_encode(out, &u);
    buf_close(&permissions);
}

struct outcome user_set_call(struct net *net, struct net_client *c, const char *name,
                             struct user u, const char *words)
{
    struct rpc_request q;
    struct outcome said;
    struct buf row;

    buf_init(&row, 2 * (size_t)USER_ROW_BYTES_MAX);
    user_row_encode(&row, u, words != NULL ? words : "");
    rpc_request_init(&q, RPC_USER_SET, 0);
    q.key = kv_bytes_str(name);
    q.has_replacement = words != NULL;
    q.replacement = buf_bytes(&row);
    said = call(net, c, &q);
    buf_close(&row);
    return said;
}

void user_store(struct net *net, const char *name, struct user u, const char *words)
{
    struct net_client *root =
        connect_tls(net, net_leader(net, NODE_META_GROUP), "root");
    struct outcome said = user_set_call(net, root, name, u, words);

    assert_string_equal(said.text, "");
    assert_true(said.error == 0 && said.reply.swapped);
    net_disconnect(net, root);
    assert_true(net_run_until(net, all_have_users, &said.reply.rev, PATIENCE_MS));
    net_run_ms(net, 5);
}

struct user with_secret(const char *text)
{
    return (struct user){.secrets_count = 1, .secrets = {secret_of(text, 1)}};
}

void user_put(struct net *net, const char *name, const char *words)
{
    user_store(net, name, with_secret(SECRET), words);
}
