/* tests/server/redis/test_redis_golden.c - golden test of Redis commands,
 * authentication and audit records on three nodes.
 *
 * tests/scenarios/redis/README.md describes the files. */
#include "rpc/admin/audit.h"
#include "server/cluster/bootstrap.h"
#include "tests/lib/mem_store_parts.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/node_fixture_auth.h"
#include "tests/lib/node_transcript.h"

enum {
    CLIENTS = 26,
    SETTLED_MS = 20,
    NOTED_MS = 130,
    TXN_ITEMS = 4,
};

struct reader {
    struct net *net;
    struct net_client *clients[CLIENTS];
    bool is_redis[CLIENTS];
    size_t noted[AUDIT_CHAINS]; /* Audit bytes already printed. */
    struct auth_stats stats;
};

/* ---- output ---- */

/* Replaces each `part` after `mark` with `word`, which must not be longer. */
static void rename_all(struct buf *out, size_t mark, const char *part, const char *word)
{
    uint8_t *at;

    while ((at = memmem(out->data + mark, out->len - mark, part, strlen(part))) !=
           NULL) {
        memcpy(at, word, KV_MIN(strlen(word), strlen(part)));
        memmove(at + strlen(word), at + strlen(part),
                out->len - (size_t)(at - out->data) - strlen(part));
        buf_rewind(out, out->len - strlen(part) + strlen(word));
    }
}

static void heard_show(struct reader *x, struct buf *out)
{
    size_t mark = buf_mark(out);
    char cluster[40];

    for (int i = 0; i < CLIENTS; i++) {
        struct net_client *c = x->clients[i];
        uint32_t count = 0;

        for (; c != NULL && x->is_redis[i] && has_answer(x->net, c); count++) {
            struct kv_bytes answer = hear_raw(x->net, c);

            out_printf(out, count == 0 ? "  %c:" : " ;", 'a' + i);
            out_reply(out, &answer);
        }
        buf_append(out, "\n", count > 0);
        if (c != NULL && !c->open) {
            out_printf(out, "  %c is closed\n", 'a' + i);
            net_disconnect(x->net, c);
            x->clients[i] = NULL;
        }
    }
    (void)snprintf(
        cluster, sizeof cluster, "%032llx",
        (unsigned long long)bootstrap_cluster_for_clients(x->net->nodes[1].node));
    rename_all(out, mark, cluster, "<cluster>");
}

static void line_show(struct buf *out, const char *at, const char *end)
{
    static const char rev[] = "\"rev\":";

    at = strstr(at, "Z\",") + strlen("Z\",");
    end = memmem(at, (size_t)(end - at), ",\"h\":", 5);
    if (memmem(at, (size_t)(end - at), "\"folder\":", 9) != NULL) {
        out_printf(out, "(opening)");
        return;
    }
    while (at < end && strncmp(at, ",\"users\":", 9) != 0) {
        if (strncmp(at, rev, strlen(rev)) == 0) {
            out_printf(out, "rev:%c", at[strlen(rev)] == '0' ? '0' : 'N');
            at += strlen(rev) + strspn(at + strlen(rev), "0123456789");
        } else {
            buf_append(out, at, *at != '"');
            at++;
        }
    }
}

static void audit_show(struct reader *x, struct buf *out)
{
    for (int chain = 0; chain < AUDIT_CHAINS; chain++) {
        const struct mem_audit_file *f = x->net->nodes[1].store->audit;

        while (f != NULL && audit_file_number((enum audit_chain)chain, f->name) != 1) {
            f = f->next;
        }
        while (f != NULL && x->noted[chain] < f->len) {
            const uint8_t *at = f->data + x->noted[chain];
            const uint8_t *end = memchr(at, '\n', f->len - x->noted[chain]);
            struct buf line, shown;

            buf_init(&line, STEP_BYTES_MAX);
            buf_init(&shown, STEP_BYTES_MAX);
            buf_append(&line, at, (size_t)(end - at));
            buf_append(&line, "", 1);
            line_show(&shown, (char *)line.data, (char *)line.data + line.len);
            out_printf(out, "  %s ", chain == AUDIT_USE ? "use" : "admin");
            out_escaped(out, buf_bytes(&shown));
            out_printf(out, "\n");
            buf_close(&line);
            buf_close(&shown);
            x->noted[chain] += (size_t)(end - at) + 1;
        }
    }
}

static void count_show(struct buf *out, const char *name, uint64_t old, uint64_t now)
{
    if (now != old) {
        out_printf(out, " %s%+d", name, (int)(now - old));
    }
}

static void counts_show(struct reader *x, struct buf *out)
{
    struct auth_stats old = x->stats, *now = &x->stats;
    size_t mark = buf_mark(out);

    auth_stats_get(x->net->nodes[1].node, now);
    out_printf(out, "  counts");
    count_show(out, "users", old.users, now->users);
    count_show(out, "principals", old.principals, now->principals);
    count_show(out, "anonymous", old.strangers, now->strangers);
    count_show(out, "logins", old.logins, now->logins);
    count_show(out, "refused", old.logins_refused, now->logins_refused);
    count_show(out, "hashes", old.hashes, now->hashes);
    count_show(out, "denied", old.denied, now->denied);
    count_show(out, "limited", old.limited, now->limited);
    count_show(out, "thrown_out", old.thrown_out, now->thrown_out);
    count_show(out, "lost", old.audit_lost, now->audit_lost);
    count_show(out, "behind", old.is_behind, now->is_behind);
    out_printf(out, "\n");
    if (out->len == mark + strlen("  counts\n")) {
        buf_rewind(out, mark);
    }
}

/* ---- clients ---- */

struct awaited {
    const struct net_client *c;
    uint32_t count;
};

static bool has_all(struct net *net, void *ctx)
{
    const struct awaited *a = ctx;
    struct kv_bytes rest = buf_bytes(&a->c->in);
    uint32_t count = 0;

    (void)net;
    if (rest.len > 0) {
        rest = kv_bytes(rest.data + a->c->at, rest.len - a->c->at);
    }
    while (rest.len > 0 && resp_skip(&rest)) {
        count++;
    }
    return count >= a->count || !a->c->open;
}

static void commands_send(struct reader *x, struct net_client *c, const char *line)
{
    struct awaited awaited = {.c = c};
    struct buf b;

    buf_init(&b, STEP_BYTES_MAX);
    awaited.count = step_encode(&b, line);
    for (size_t at = 0; at < b.len; at += 65536) {
        net_send(x->net, c, b.data + at, KV_MIN(b.len - at, (size_t)65536));
    }
    buf_close(&b);
    assert_true(net_run_until(x->net, has_all, &awaited, PATIENCE_MS));
}

/* Returns the value of the word "name=value", or NULL. */
static const char *value_of(const struct step_words *w, const char *name)
{
    for (uint32_t i = 1; i < w->count; i++) {
        if (strncmp(w->v[i], name, strlen(name)) == 0 && w->v[i][strlen(name)] == '=') {
            return w->v[i] + strlen(name) + 1;
        }
    }
    return NULL;
}

static bool text_take(const struct step_words *w, const char *name,
                      struct kv_bytes *out)
{
    const char *value = value_of(w, name);

    *out = value != NULL ? kv_bytes_str(value) : *out;
    return value != NULL;
}

static bool number_take(const struct step_words *w, const char *name, uint32_t *out)
{
    const char *value = value_of(w, name);

    if (value != NULL) {
        *out = (uint32_t)to_number(value);
    }
    return value != NULL;
}

/* if=KEY holds where the key exists; then.VERB=KEY, else.VERB=KEY. */
static void txn_take(const struct step_words *w, struct buf *packed)
{
    struct rpc_txn_compare compare = {.what = RPC_TXN_EXISTS, .exists = true};
    struct rpc_txn_op ops[2][TXN_ITEMS];
    struct rpc_txn txn = {.compares = &compare, .ops = {ops[0], ops[1]}};

    txn.compares_count = text_take(w, "if", &compare.key);
    for (int i = 0; i < 2 * RPC_TXN_VERBS_COUNT; i++) {
        struct rpc_txn_op op = {.verb = (enum rpc_txn_verb)(i / 2), .delta = 1};
        char name[32];

        (void)snprintf(name, sizeof name, "%s.%s", i % 2 == 0 ? "then" : "else",
                       rpc_txn_verb_name(op.verb));
        op.value = kv_bytes_str("1");
        if (op.verb == RPC_TXN_RANGE) {
            (void)text_take(w, "end", &op.value);
        }
        if (text_take(w, name, &op.key)) {
            assert_true(txn.ops_count[i % 2] < TXN_ITEMS);
            ops[i % 2][txn.ops_count[i % 2]++] = op;
        }
    }
    rpc_txn_encode(packed, &txn);
}

#define OPTION_IF(is_there, name) \
    (o->has |= (is_there) ? RPC_OPT_BIT(RPC_OPT_##name) : 0)

static void request_take(const struct step_words *w, struct rpc_request *q)
{
    struct rpc_options *o = &q->options;
    uint32_t number = 0;

    (void)text_take(w, "key", &q->key);
    (void)text_take(w, "value", &q->value);
    q->is_range = text_take(w, "begin", &q->begin);
    (void)text_take(w, "end", &q->end);
    (void)number_take(w, "node", &q->node);
    (void)number_take(w, "group", &q->group);
    (void)number_take(w, "w", &q->w);
    (void)number_take(w, "count", &q->count);
    q->token = number_take(w, "token", &number) ? number : q->token;
    o->dry_run = value_of(w, "dry") != NULL;
    o->hashes = value_of(w, "hashes") != NULL;
    o->prefix = value_of(w, "prefix") != NULL;
    OPTION_IF(o->dry_run, dry_run);
    OPTION_IF(o->hashes, hashes);
    OPTION_IF(o->prefix, prefix);
    OPTION_IF(text_take(w, "user", &o->user), user);
    OPTION_IF(text_take(w, "secret", &o->secret), secret);
    OPTION_IF(text_take(w, "others", &o->others), others);
    OPTION_IF(number_take(w, "ttl", &o->ttl_ms), ttl_ms);
    if (number_take(w, "if_rev", &number)) {
        o->if_rev = number;
        OPTION_IF(true, if_rev);
    }
}

static void request_send(struct reader *x, struct net_client *c, const char *line,
                         struct buf *out)
{
    int method = RPC_UNKNOWN + 1;
    struct step_words w;
    struct rpc_request q;
    struct rpc_auth auth;
    struct outcome said;
    struct buf packed;

    step_split(line, &w);
    while (!is_word(rpc_method_name((enum rpc_method)method), w.v[0])) {
        assert_true(++method < RPC_METHODS_COUNT);
    }
    net_request_of(&q, (enum rpc_method)method);
    request_take(&w, &q);
    buf_init(&packed, STEP_BYTES_MAX);
    if (method == RPC_KV_TXN) {
        txn_take(&w, &packed);
        q.txn_packed = buf_bytes(&packed);
    } else if (method == RPC_USER_SET) {
        user_row_encode(&packed, (struct user){0}, "r:");
        q.replacement = buf_bytes(&packed);
    }
    said = call(x->net, c, &q);
    buf_close(&packed);
    out_printf(out, "  %s%s", said.error == 0 ? "ok" : kv_err_word(said.error),
               said.text[0] != '\0' ? " " : "");
    /* Other modules test the wording of their own errors. */
    if (said.error == 0 || said.error == KV_EDENIED || said.error == KV_EBUSY) {
        out_escaped(out, kv_bytes_str(said.text));
    }
    if (said.error == 0 && method == RPC_CLUSTER_DOOR) {
        rpc_reply_auth_get(&said.reply, &auth);
        assert_int_equal(auth.users_rev, x->stats.users_rev);
        out_printf(out, " state=%d anonymous=%s", (int)auth.state, auth.strangers);
    }
    out_printf(out, "\n");
}

/* ---- directives ---- */

static struct env_from from_named(struct net *net, const char *how, const char *address)
{
    bool is_plain = how[0] == '\0' || is_word(how, "plain");
    struct env_from from = from_of(net, is_plain || is_word(how, "tls") ? NULL : how);

    from.is_tls = !is_plain;
    if (address[0] != '\0') {
        (void)snprintf(from.address, sizeof from.address, "%.45s", address);
    }
    return from;
}

/* Uses node 2, so that node 1 audits only the change itself. */
static void user_change(struct net *net, const char *name, struct user u,
                        const char *words)
{
    struct net_client *root = connect_tls(net, 2, "root");
    struct outcome said = user_set_call(net, root, name, u, words);

    assert_string_equal(said.text, "");
    net_disconnect(net, root);
    assert_true(net_run_until(net, all_have_users, &said.reply.rev, PATIENCE_MS));
}

/* secrets=ab creates "kvd_a" and "kvd_b"; p is PASSWORD. until= applies to the first
 * secret. */
static void user_make(struct net *net, const struct step_words *w)
{
    const char *letters = value_of(w, "secrets"), *certs = value_of(w, "certs");
    struct user u = {0};
    uint32_t ms;

    for (; letters != NULL && *letters != '\0'; letters++) {
        char text[] = {'k', 'v', 'd', '_', *letters, '\0'};

        u.secrets[u.secrets_count++] =
            secret_of(*letters == 'p' ? PASSWORD : text, (uint8_t)*letters);
    }
    u.secrets[0].until_ms = number_take(w, "until", &ms) ? wall_of(net) + ms : 0;
    if (certs != NULL) {
        u.certificates_from_ms = is_word(certs, "none") ? USER_NEVER : wall_of(net);
    }
    (void)number_take(w, "connections", &u.connections_max);
    (void)number_take(w, "per_s", &u.per_s_max);
    user_change(net, w->v[1], u, w->v[2]);
}

static void direct(struct reader *x, const char *line, struct buf *out)
{
    struct net *net = x->net;
    struct step_words w;
    struct env_from from;

    step_split(line, &w);
    if (is_word(w.v[0], ":connect")) {
        from = from_named(net, w.v[3], w.v[4]);
        x->is_redis[w.v[1][0] - 'a'] = false;
        x->clients[w.v[1][0] - 'a'] =
            net_connect_from(net, (uint32_t)to_number(w.v[2]), &from);
    } else if (is_word(w.v[0], ":disconnect")) {
        net_disconnect(net, x->clients[w.v[1][0] - 'a']);
        x->clients[w.v[1][0] - 'a'] = NULL;
    } else if (is_word(w.v[0], ":wait")) {
        net_run_ms(net, to_number(w.v[1]));
    } else if (is_word(w.v[0], ":kill")) {
        net_kill(net, (uint32_t)to_number(w.v[1]));
    } else if (is_word(w.v[0], ":start")) {
        assert_int_equal(net_start(net, (uint32_t)to_number(w.v[1])), 0);
    } else if (is_word(w.v[0], ":user")) {
        user_make(net, &w);
    } else if (is_word(w.v[0], ":drop")) {
        user_change(net, w.v[1], (struct user){0}, NULL);
    } else {
        int rc;

        assert_string_equal(w.v[0], ":http");
        from = from_named(net, w.v[1], "");
        rc = auth_http(net->nodes[1].node, &from, kv_bytes_str(w.v[2]),
                       kv_bytes_str(w.v[3]));
        out_printf(out, "  %s\n", rc == 0 ? "ok" : kv_err_name(rc));
    }
}

static void step(void *ctx, const char *line, struct buf *out)
{
    struct reader *x = ctx;
    bool has_auth = x->net->nodes[1].node->auth != NULL;

    if (line[0] == ':') {
        direct(x, line, out);
    } else {
        struct net_client *c = x->clients[line[0] - 'a'];

        assert_non_null(c);
        x->is_redis[line[0] - 'a'] = line[1] == '>';
        if (line[1] == '>') {
            commands_send(x, c, line + 3);
        } else {
            request_send(x, c, line + 3, out);
        }
    }
    net_run_ms(x->net, has_auth ? NOTED_MS : SETTLED_MS);
    heard_show(x, out);
    if (has_auth) {
        audit_show(x, out);
        counts_show(x, out);
    }
}

static void run_file(void **state)
{
    const char *name = *state;
    struct reader x = {0};
    void *net = NULL;

    (void)(strncmp(name, "auth/", 5) != 0   ? setup(&net)
           : is_word(name, "auth/optional") ? setup_auth_optional(&net)
                                            : setup_auth_required(&net));
    x.net = net;
    transcript_run(name, step, &x);
    net_free(x.net);
}

#define GOLDEN(name, file)                    \
    {                                         \
#name, run_file, NULL, NULL, (char[]) \
        {                                     \
            file                              \
        }                                     \
    }

REDIS_TESTS_MAIN(GOLDEN(client_commands, "redis/client"),
                 GOLDEN(server_commands, "redis/server"),
                 GOLDEN(cluster_and_sentinel_commands, "redis/cluster"),
                 GOLDEN(transactions_and_scripts_keep_to_a_slot, "redis/transactions"),
                 GOLDEN(subscribers_receive_their_channels, "redis/channels"),
                 GOLDEN(scans_and_flushes_cover_their_keys, "redis/scans"),
                 GOLDEN(logins_and_credential_expiry, "auth/principals"),
                 GOLDEN(refusals_say_what_is_lacking, "auth/permissions"),
                 GOLDEN(redis_clients_are_authorized_and_audited, "auth/redis"),
                 GOLDEN(requests_and_user_changes_are_audited, "auth/audit"),
                 GOLDEN(optional_auth_lists_anonymous_clients, "auth/optional"))
