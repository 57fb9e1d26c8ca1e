/* jepsen/env/auth.c - certificates and users of a secure cluster. */
#include "jepsen/env/auth.h"

#include <errno.h>
#include <stdio.h>
#include <time.h>

#include "jepsen/env/cluster_parts.h"
#include "jepsen/env/patience.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "rpc/user.h"
#include "common/tls/make.h"

#define AUTH_CLUSTER  "jepsen"
#define AUTH_NEXT_KEY "next.key"

enum {
    AUTH_ASK_MS = 1000,
    AUTH_STEP_MS = 20,
    AUTH_PATH_BYTES = CLUSTER_PATH_BYTES + 32,
};

static bool failed(struct cluster *c, const char *why)
{
    (void)cluster_fail(c, KV_EIO, "%s", why);
    return false;
}

/* Certificates are backdated by a day, so that they are valid on a node whose clock has
 * been set back. */
static uint64_t begin_ms(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * MS_PER_S - TLS_DAY_MS;
}

/* ---- time limits ---- */

void auth_limits_raise(struct cluster *c, uint32_t ms)
{
    c->auth.limit_ms_min = ms;
}

uint32_t auth_limit_ms(const struct cluster *c, uint32_t usual_ms)
{
    return KV_MAX(usual_ms, c->auth.limit_ms_min);
}

/* ---- clients ---- */

bool auth_is_required(const struct cluster *c)
{
    return c->auth.is_required;
}

const struct auth_user *auth_worker(const struct cluster *c)
{
    return &c->auth.worker;
}

void auth_options(const struct cluster *c, const struct auth_user *user,
                  struct kv_options *options)
{
    if (!c->auth.is_required) {
        return;
    }
    if (user != NULL) {
        options->tls_dir = c->auth.dir;
        options->user = user->name;
        options->secret = user->secret;
    } else {
        options->tls_dir = c->auth.root_dir;
        options->user = NULL;
        options->secret = NULL;
    }
}

struct kv_client *auth_client(struct cluster *c, uint32_t node,
                              const struct auth_user *user, uint32_t deadline_ms)
{
    struct cluster_node_info info;
    struct kv_options options;
    struct kv_client *client;

    cluster_node(c, node, &info);
    kv_options_init(&options);
    options.endpoints = info.client;
    options.routing = KV_ROUTE_ENDPOINTS;
    options.deadline_ms = auth_limit_ms(c, deadline_ms);
    options.connect_ms = auth_limit_ms(c, options.connect_ms);
    options.retries = 0;
    auth_options(c, user, &options);
    if (kv_new(&options, &client) != 0) {
        return NULL;
    }
    return client;
}

/* Sends a request as root. Returns NULL on failure. */
static const struct kv_result *root_call(struct cluster *c, uint32_t node,
                                         struct kv_request request)
{
    struct kv_client *client = auth_client(c, node, NULL, AUTH_ASK_MS);
    const struct kv_result *r;

    if (client == NULL) {
        (void)failed(c, "cannot create a client for root");
        return NULL;
    }
    r = kv_wait(client, request);
    kv_free(client);
    if (r->error != 0) {
        (void)failed(c, r->text);
        kv_result_free(r);
        return NULL;
    }
    return r;
}

/* Polls the nodes in `mask`, each at least once, until the timeout. Returns those whose
 * user table has reached `rev` and, if `fresh` is set, that use their latest
 * certificate. */
static uint32_t nodes_wait(struct cluster *c, uint32_t mask, uint64_t rev, bool fresh,
                           uint32_t timeout_ms)
{
    struct patience patience = patience_begin(auth_limit_ms(c, timeout_ms));
    uint32_t done = 0;

    for (;;) {
        for (uint32_t i = 1; i <= c->nodes; i++) {
            const struct kv_result *r;

            if ((mask & ~done & CLUSTER_BIT(i)) == 0) {
                continue;
            }
            r = root_call(c, i, kv_auth_status());
            if (r != NULL && r->door->users_rev >= rev &&
                (!fresh || r->door->until_ms == c->auth.until_ms[i])) {
                done |= CLUSTER_BIT(i);
            }
            kv_result_free(r);
        }
        if (done == mask || !patience_spend(&patience)) {
            return done;
        }
        cluster_sleep_ms(AUTH_STEP_MS);
    }
}

/* ---- users ---- */

static void row_make(const struct auth_user *user, const char *const *prefixes,
                     struct buf *out)
{
    struct user row = {.certificates_from_ms = USER_NEVER, .secrets_count = 1};
    struct user_secret *secret = &row.secrets[0];
    struct buf permissions;

    /* Derive the salt from the secret, so that rewriting the record does not close the
     * user's connections. */
    secret->kind = USER_SECRET_GENERATED;
    secret_hash(kv_bytes_str(user->secret), kv_bytes_str(user->name), secret->hash);
    memcpy(secret->salt, secret->hash, sizeof secret->salt);
    secret_hash(kv_bytes(secret->salt, sizeof secret->salt), kv_bytes_str(user->secret),
                secret->hash);
    buf_init(&permissions, USER_ROW_BYTES_MAX);
    for (; *prefixes != NULL; prefixes++) {
        user_permission_append(
            &permissions, (struct user_permission){USER_ALL, kv_bytes_str(*prefixes)});
    }
    row.permissions = buf_bytes(&permissions);
    user_encode(out, &row);
    buf_close(&permissions);
}

uint64_t auth_user_set(struct cluster *c, const struct auth_user *user,
                       const char *const *prefixes, const uint64_t *if_rev)
{
    struct kv_request request = kv_user_set(kv_str(user->name), kv_nil());
    struct patience patience = patience_begin(auth_limit_ms(c, 0));
    uint32_t leaders = cluster_leaders(c, 0);
    const struct kv_result *r;
    uint64_t rev = 0;
    struct buf row;

    while (leaders == 0 && patience_spend(&patience)) {
        cluster_sleep_ms(AUTH_STEP_MS);
        leaders = cluster_leaders(c, 0);
    }
    if (leaders == 0) {
        (void)failed(c, "the meta group has no leader");
        return 0;
    }
    buf_init(&row, USER_ROW_BYTES_MAX);
    if (prefixes != NULL) {
        row_make(user, prefixes, &row);
        request.value = kv_mem(row.data, row.len);
    }
    request.has_if_rev = if_rev != NULL;
    request.if_rev = if_rev != NULL ? *if_rev : 0;
    r = root_call(c, (uint32_t)__builtin_ctz(leaders) + 1, request);
    if (r != NULL && r->swapped) {
        rev = r->rev;
    } else if (r != NULL) {
        (void)failed(c, "the user record has a different revision");
    }
    kv_result_free(r);
    buf_close(&row);
    return rev;
}

uint32_t auth_users_wait(struct cluster *c, uint32_t mask, uint64_t rev,
                         uint32_t timeout_ms)
{
    return nodes_wait(c, mask, rev, false, timeout_ms);
}

bool auth_admit(struct cluster *c, uint32_t timeout_ms)
{
    static const char *const all_keys[] = {"", NULL};
    struct patience patience = patience_begin(timeout_ms);
    uint32_t all = CLUSTER_ALL(c->nodes);
    uint64_t rev = auth_user_set(c, &c->auth.worker, all_keys, NULL);

    while (rev == 0 && patience_spend(&patience)) {
        cluster_sleep_ms(AUTH_STEP_MS);
        rev = auth_user_set(c, &c->auth.worker, all_keys, NULL);
    }
    if (rev == 0) {
        return false;
    }
    if (auth_users_wait(c, all, rev, timeout_ms) != all) {
        return failed(c, "the workload's user was not replicated to all nodes in time");
    }
    return true;
}

/* ---- certificates ---- */

static const char *node_dir(const struct cluster *c, uint32_t node,
                            char out[AUTH_PATH_BYTES])
{
    snprintf(out, AUTH_PATH_BYTES, "%s/node%u", c->auth.dir, node);
    return out;
}

/* Issues a node certificate. Each gets a distinct expiry time, which identifies the
 * certificate that the node has loaded. */
static bool node_make(struct cluster *c, uint32_t node)
{
    struct tls_cert_params order = {
        .name = {.kind = TLS_NODE, .node = node, .from_ms = begin_ms()},
        .wants_new_key = true};
    char path[AUTH_PATH_BYTES];
    char why[TLS_WHY_BYTES];

    order.name.until_ms = KV_MAX(c->auth.until_ms[node] + MS_PER_S,
                                 order.name.from_ms + TLS_NODE_DAYS * TLS_DAY_MS);
    snprintf(order.hosts, sizeof order.hosts, "%s", c->host_seen[node]);
    if (tls_make_dir(c->auth.dir, &order, node_dir(c, node, path), why) != 0) {
        return failed(c, why);
    }
    c->auth.until_ms[node] = order.name.until_ms;
    return true;
}

static bool root_make(struct cluster *c)
{
    const struct tls_cert_params order = {
        .name = {.kind = TLS_ROOT, .from_ms = begin_ms()}};
    char why[TLS_WHY_BYTES];

    if (tls_make_dir(c->auth.dir, &order, c->auth.root_dir, why) != 0) {
        return failed(c, why);
    }
    return true;
}

bool auth_renew(struct cluster *c, uint32_t mask)
{
    for (uint32_t i = 1; i <= c->nodes; i++) {
        if ((mask & CLUSTER_BIT(i)) != 0 && !node_make(c, i)) {
            return false;
        }
    }
    cluster_hang_up(c, mask);
    return true;
}

bool cluster_auth_open(struct cluster *c)
{
    struct cluster_auth *auth = &c->auth;
    char why[TLS_WHY_BYTES];

    snprintf(auth->dir, sizeof auth->dir, "%.460s/tls", c->dir);
    snprintf(auth->root_dir, sizeof auth->root_dir, "%.460s/tls/root", c->dir);
    snprintf(auth->worker.name, sizeof auth->worker.name, "worker");
    if (!secret_make(auth->worker.secret)) {
        return failed(c, "cannot generate a random secret");
    }
    if (tls_make_authority(auth->dir, TLS_CA_KEY, AUTH_CLUSTER, begin_ms(), why) != 0) {
        return failed(c, why);
    }
    if (!root_make(c)) {
        return false;
    }
    return auth_renew(c, CLUSTER_ALL(c->nodes));
}

uint32_t auth_certificates_wait(struct cluster *c, uint32_t mask, uint32_t timeout_ms)
{
    return nodes_wait(c, mask, 0, true, timeout_ms);
}

enum auth_rotation auth_rotation(const struct cluster *c)
{
    return c->auth.rotation;
}

bool auth_rotate(struct cluster *c)
{
    struct cluster_auth *auth = &c->auth;
    char from[AUTH_PATH_BYTES];
    char to[AUTH_PATH_BYTES];
    char why[TLS_WHY_BYTES];
    int rc;

    if (auth->rotation == AUTH_SOLE) {
        rc =
            tls_make_authority(auth->dir, AUTH_NEXT_KEY, AUTH_CLUSTER, begin_ms(), why);
    } else if (auth->rotation == AUTH_KNOWN) {
        snprintf(from, sizeof from, "%s/%s", auth->dir, AUTH_NEXT_KEY);
        snprintf(to, sizeof to, "%s/%s", auth->dir, TLS_CA_KEY);
        rc = rename(from, to);
        snprintf(why, sizeof why, "%.200s: %s", from, strerror(errno));
    } else {
        rc = tls_drop_other_cas(auth->dir, why);
    }
    if (rc != 0) {
        return failed(c, why);
    }
    if (auth->rotation == AUTH_SIGNS) {
        auth->rotation = AUTH_SOLE;
    } else {
        auth->rotation++;
    }
    if (!root_make(c)) {
        return false;
    }
    return auth_renew(c, CLUSTER_ALL(c->nodes));
}
