/* server/auth/principal.c - login, revalidation and disconnection of principals. */
#include "rpc/admin/diagnostics.h"
#include "server/auth/auth_internal.h"

#include "common/util/address.h"
#include "server/request/conn.h"
#include "server/request/reply.h"
#include "common/base/prefetch.h"

/* ---- lists ---- */

static void list_leave(struct principal *g)
{
    struct principal_list *l = &g->auth->principals[g->place];

    dlist_remove(&l->items, &g->link);
    l->count--;
}

static void list_join(struct principal *g, enum principal_place place)
{
    struct principal_list *l = &g->auth->principals[place];

    g->place = place;
    dlist_append(&l->items, &g->link);
    l->count++;
    g->listed_ms = g->auth->node->now_ms;
}

/* Moves the principal to the list for its state. A closed connection has no login
 * timeout and does not count against the limit of pending logins. */
static void list_update(struct principal *g)
{
    enum principal_place place = PRINCIPALS_ADMITTED;

    if (principal_must_log_in(g) && g->conn != 0) {
        place = PRINCIPALS_PENDING;
    }
    if (place != g->place) {
        list_leave(g);
        list_join(g, place);
    }
}

static void become(struct principal *g, enum principal_state state, struct account *a)
{
    if (g->account != NULL && g->conn != 0) {
        g->account->connections--;
    }
    if (a != NULL && g->conn != 0) {
        a->connections++;
    }
    g->state = state;
    g->account = a;
    list_update(g);
}

static void refuse(struct principal *g, int code)
{
    g->refusal = code;
    become(g, PRINCIPAL_REFUSED, NULL);
}

static void disconnect(struct principal *g)
{
    struct node *n = g->auth->node;
    uint64_t conn = g->conn;

    credential_use_principal(g, false); /* While it still has its account. */
    refuse(g, KV_EDENIED);
    principal_closed(g);
    if (conn != 0) {
        conn_finish(n, conn, false);
    }
}

/* ---- login ---- */

static uint32_t admitted_max(const struct auth *d)
{
    return (uint32_t)diag_connections_limit(d->node->config.max_connections,
                                            RPC_AUTH_REQUIRED);
}

static uint32_t pending_max(const struct auth *d)
{
    return KV_MAX(d->node->config.max_connections - admitted_max(d), 1u);
}

static int capacity_check(const struct principal *g, const struct account *a,
                          struct rpc_error *out_error)
{
    struct auth *d = g->auth;
    uint32_t others = d->principals[PRINCIPALS_ADMITTED].count;
    uint32_t others_of_user = a->connections;
    struct kv_bytes permissions = users_permissions(&d->users, a, d->permissions);

    /* A connection that logs in again must not count against itself. */
    if (g->place == PRINCIPALS_ADMITTED) {
        others--;
    }
    if (g->account == a && g->conn != 0) {
        others_of_user--;
    }
    if (a->connections_max != 0 && others_of_user >= a->connections_max) {
        return rpc_error_set(
            out_error, KV_EBUSY,
            "user %.*s has reached the limit of %u connections to this node",
            (int)a->item.name.len, (const char *)a->item.name.data, a->connections_max);
    }
    if (d->node->config.auth == RPC_AUTH_REQUIRED && others >= admitted_max(d) &&
        (user_actions_on(permissions, kv_bytes(NULL, 0)) & USER_ADMIN) == 0) {
        return rpc_error_set(
            out_error, KV_EBUSY,
            "node %u has %u clients and reserves the rest of --max-connections for "
            "logins and administrators",
            d->node->config.id, others);
    }
    return 0;
}

static void expiry_track(struct auth *d, uint64_t until_ms)
{
    if (until_ms != 0) {
        d->ends_ms = KV_MIN(d->ends_ms, until_ms);
    }
}

static void certificate_login(struct principal *g)
{
    const struct tls_name *name = &g->from.name;
    struct auth *d = g->auth;
    struct account *a = users_find(&d->users, kv_bytes_str(name->user));
    struct rpc_error error;

    if (!auth_takes_certificate(d, name)) {
        return;
    }
    g->has_secret = false;
    expiry_track(d, name->until_ms);
    if (name->kind == TLS_ROOT) {
        become(g, PRINCIPAL_ROOT, NULL);
    } else if (capacity_check(g, a, &error) != 0) {
        refuse(g, KV_EBUSY);
    } else {
        become(g, PRINCIPAL_USER, a);
    }
    auth_certificate_log(d, &g->from, "certificate",
                         g->state == PRINCIPAL_REFUSED ? KV_EBUSY : 0);
}

struct principal *principal_new(struct node *n, uint64_t conn,
                                const struct env_from *from)
{
    static const struct env_from plain = {.address = "127.0.0.1", .is_loopback = true};
    struct principal_list *pending = &n->auth->principals[PRINCIPALS_PENDING];
    struct principal *g = kv_mem_zalloc(sizeof *g);

    if (g == NULL) {
        return NULL;
    }
    *g = (struct principal){
        .auth = n->auth, .holders = 1, .conn = conn, .from = from ? *from : plain};
    g->opened_at_ms = auth_wall_ms(n->auth);
    list_join(g, PRINCIPALS_ADMITTED);
    list_update(g);
    certificate_login(g);
    if (g->state == PRINCIPAL_ANONYMOUS && !auth_table_is_stale(n->auth)) {
        auth_certificate_log(n->auth, &g->from, "certificate", KV_EDENIED);
    }
    if (pending->count > pending_max(n->auth)) {
        disconnect(principals_first(n->auth, PRINCIPALS_PENDING));
    }
    return g;
}

/* Stops waiting for a password hash. Returns the held hello, or NULL. */
static struct request *wait_end(struct principal *g)
{
    struct request *hello = g->hello;

    if (g->is_waiting) {
        g->auth->waiting_count--;
    }
    g->is_waiting = false;
    g->hello = NULL;
    return hello;
}

/* Remembers an anonymous client, so that an operator sees even an hourly job before
 * making authentication required. */
static void recent_client_add(const struct principal *g)
{
    struct recent_client *all = g->auth->recent_clients;
    size_t at = 0;

    while (at < AUTH_RECENT_CLIENTS - 1 &&
           strcmp(all[at].address, g->from.address) != 0) {
        at++;
    }
    memmove(all + 1, all, at * sizeof *all);
    memcpy(all->address, g->from.address, sizeof all->address);
    all->gone_ms = g->auth->node->now_ms;
}

void principal_closed(struct principal *g)
{
    struct request *hello = NULL;

    if (g == NULL) {
        return;
    }
    if (g->hello != NULL) {
        hello = wait_end(g);
    }
    if (g->state == PRINCIPAL_ANONYMOUS && !principal_must_log_in(g) &&
        g->messages > 0) {
        recent_client_add(g);
    }
    credential_use_principal(g, false);
    if (g->account != NULL && g->conn != 0) {
        g->account->connections--;
    }
    g->conn = 0;
    list_update(g);
    if (hello != NULL && g->auth->node->phase != NODE_HALTED) {
        reply_error(hello, KV_EBUSY, "the login timed out; try again");
    }
}

struct principal *principal_keep(struct principal *g)
{
    if (g != NULL) {
        g->holders++;
    }
    return g;
}

void principal_release(struct principal *g)
{
    if (g != NULL && --g->holders == 0) {
        KV_ASSERT(g->conn == 0);
        (void)wait_end(g);
        list_leave(g);
        kv_mem_free(g);
    }
}

bool principal_takes(struct principal *g, size_t bytes, bool is_whole)
{
    if (g->place == PRINCIPALS_ADMITTED) {
        if (is_whole) {
            g->messages = 1;
        }
        g->bytes = 0;
        return true;
    }
    if (is_whole) {
        g->messages++;
    }
    g->bytes += (uint32_t)KV_MIN(bytes, (size_t)PRINCIPAL_INPUT_BYTES_MAX + 1);
    return g->bytes <= PRINCIPAL_INPUT_BYTES_MAX &&
           g->messages <= PRINCIPAL_MESSAGES_MAX;
}

int principal_login(struct principal *g, struct kv_bytes user, struct kv_bytes secret,
                    struct request *hello, struct login_error *out_error)
{
    struct auth *d = g->auth;
    struct account *a = users_find(&d->users, user);
    struct user_secret which = {0};
    int rc;

    out_error->is_wrong_secret = false;
    if (g->from.is_tls) {
        rc = auth_login(d, &g->from, user, secret, &which, out_error);
    } else {
        rc = rpc_error_set(
            &out_error->rpc, KV_EDENIED,
            "a login requires TLS; the secret was sent unencrypted, so change it");
    }
    (void)wait_end(g);
    if (rc == KV_EAGAIN) { /* principals_wake() resumes it after the hashing. */
        g->is_waiting = true;
        g->hello = hello;
        d->waiting_count++;
        return rc;
    }
    if (rc == 0) {
        rc = capacity_check(g, a, &out_error->rpc);
    }
    audit_login(d, &g->from, user, "secret", rc);
    if (rc != 0) {
        refuse(g, rc);
    } else {
        become(g, PRINCIPAL_USER, a);
        g->has_secret = true;
        memcpy(g->salt, which.salt, sizeof g->salt);
        g->secret_until_ms = which.until_ms;
        g->login_at_ms = auth_wall_ms(d);
        expiry_track(d, which.until_ms);
        d->stats.logins++;
    }
    conn_reauthorize(d->node, g->conn);
    return rc;
}

int principal_greet(const struct principal *g, struct rpc_error *out_error)
{
    if (principal_must_log_in(g) && g->from.name.kind == TLS_USER &&
        g->state == PRINCIPAL_ANONYMOUS && auth_table_may_lag(g->auth)) {
        return auth_refuse_stale(g->auth, out_error);
    }
    return 0;
}

void principal_logout(struct principal *g)
{
    if (g != NULL && (g->state != PRINCIPAL_REFUSED || g->conn != 0)) {
        become(g, PRINCIPAL_ANONYMOUS, NULL);
        certificate_login(g);
    }
}

/* ---- revalidation ---- */

/* Returns true if the principal's credential is still valid. `a` is its account in the
 * current table, or NULL. */
static bool credential_is_valid(struct principal *g, const struct account *a)
{
    struct user row = a != NULL ? users_row(a) : (struct user){0};

    if (!g->has_secret) {
        expiry_track(g->auth, g->from.name.until_ms);
        return auth_takes_certificate(g->auth, &g->from.name);
    }
    for (uint32_t i = 0; i < row.secrets_count; i++) {
        const struct user_secret *s = &row.secrets[i];

        if (memcmp(s->salt, g->salt, sizeof g->salt) == 0) {
            g->secret_until_ms = s->until_ms;
            expiry_track(g->auth, s->until_ms);
            return s->until_ms == 0 || s->until_ms > auth_wall_ms(g->auth);
        }
    }
    return false;
}

static void reauthorize(struct principal *g)
{
    struct account *a = NULL;

    if (g->account != NULL) {
        a = users_find(&g->auth->users, g->account->item.name);
    }
    if (g->state == PRINCIPAL_ANONYMOUS) {
        certificate_login(g);
    } else if (g->state != PRINCIPAL_REFUSED && credential_is_valid(g, a)) {
        become(g, g->state, a);
    } else if (g->state != PRINCIPAL_REFUSED) {
        g->auth->stats.thrown_out++;
        audit_thrown_out(g);
        disconnect(g);
    }
    conn_reauthorize(g->auth->node, g->conn);
}

void principals_reauthorize(struct auth *d)
{
    d->ends_ms = UINT64_MAX;
    /* A principal that changes lists is appended, and may be visited twice. */
    for (int place = PRINCIPALS_COUNT - 1; place >= 0; place--) {
        struct principal *g = principals_first(d, (enum principal_place)place);

        for (uint32_t left = d->principals[place].count; left > 0; left--) {
            struct principal *next = principals_next(g);

            reauthorize(g);
            g = next;
        }
    }
}

static void wake(struct principal *g, bool only_late)
{
    struct node *n = g->auth->node;
    bool is_late = g->hello != NULL && n->now_ms >= g->hello->deadline_ms;
    struct request *hello;

    if (only_late && !is_late) {
        return;
    }
    hello = wait_end(g);
    if (is_late) {
        refuse(g, KV_EBUSY);
        reply_error(hello, KV_EBUSY, "too many password checks are pending; try again");
    } else if (hello != NULL) {
        n->hooks->hello_resume(n, hello);
    }
    conn_reauthorize(n, g->conn);
}

void principals_wake(struct auth *d, bool only_late)
{
    for (int place = PRINCIPALS_COUNT - 1; place >= 0 && d->waiting_count > 0;
         place--) {
        struct principal *g = principals_first(d, (enum principal_place)place);

        for (uint32_t left = d->principals[place].count; left > 0; left--) {
            struct principal *next = principals_next(g);

            if (g->is_waiting) {
                wake(g, only_late);
            }
            g = next;
        }
    }
}

void principals_tick(struct auth *d)
{
    struct principal *g;

    while ((g = principals_first(d, PRINCIPALS_PENDING)) != NULL &&
           d->node->now_ms >= g->listed_ms + PRINCIPAL_LOGIN_TIMEOUT_MS) {
        disconnect(g);
    }
}

/* ---- queries ---- */

bool principal_is_plain(const struct principal *g)
{
    return g != NULL && !g->from.is_tls &&
           g->auth->node->config.auth == RPC_AUTH_REQUIRED;
}

bool principal_has_tls(const struct principal *g)
{
    return g != NULL && g->from.is_tls;
}

bool principal_has_certificate(const struct principal *g)
{
    return g != NULL && g->from.name.kind != TLS_NOBODY;
}

bool principal_must_log_in(const struct principal *g)
{
    return g != NULL && (g->state == PRINCIPAL_REFUSED ||
                         (g->state == PRINCIPAL_ANONYMOUS &&
                          g->auth->node->config.auth == RPC_AUTH_REQUIRED));
}

void principal_prefetch(const struct principal *g)
{
    kv_prefetch(g, offsetof(struct principal, from.name));
}

bool principal_waits(const struct principal *g)
{
    return g != NULL && g->is_waiting;
}

struct kv_bytes principal_name(const struct principal *g)
{
    if (principal_is_root(g)) {
        return kv_bytes_str(USER_ROOT);
    }
    if (g != NULL && g->account != NULL) {
        return g->account->item.name;
    }
    return kv_bytes(NULL, 0);
}

bool principal_is_root(const struct principal *g)
{
    return g != NULL && g->state == PRINCIPAL_ROOT;
}

static int refuse_unauthenticated(const struct principal *g,
                                  struct rpc_error *out_error)
{
    const struct node *n = g->auth->node;
    const struct tls_name *name = &g->from.name;
    char address[ADDRESS_TEXT_BYTES] = "HOST:PORT";

    for (uint32_t i = 0; i < n->nodes_end; i++) {
        if (n->nodes[i].id == n->config.id) {
            (void)address_print(n->nodes[i].host, n->nodes[i].client_port, address);
        }
    }
    if (principal_is_plain(g)) {
        return rpc_error_set(
            out_error, KV_EDENIED,
            "%s wants TLS; write kvds://%s instead. This connection is not encrypted",
            address, address);
    }
    if (g->state == PRINCIPAL_REFUSED && g->refusal != KV_EDENIED) {
        return rpc_error_set(
            out_error, g->refusal,
            "node %u could not process the login, or a connection limit was reached; "
            "reconnect",
            n->config.id);
    }
    if (g->state == PRINCIPAL_ANONYMOUS && name->kind == TLS_USER &&
        auth_table_may_lag(g->auth)) {
        return auth_refuse_stale(g->auth, out_error);
    }
    if (g->state == PRINCIPAL_ANONYMOUS && name->kind == TLS_ROOT) {
        return rpc_error_set(
            out_error, KV_EDENIED,
            "the certificate of root was revoked; create a new one with: kvctl cert "
            "root");
    }
    /* One text for all causes: a revoked certificate must not reveal whether its
     * user exists. */
    if (g->state == PRINCIPAL_ANONYMOUS && name->kind == TLS_USER) {
        return rpc_error_set(
            out_error, KV_EDENIED,
            "the certificate of %s predates kvctl user add or user cut, or the user "
            "is unknown or a role; for a new one: kvctl cert user",
            name->user);
    }
    return rpc_error_set(out_error, KV_EDENIED,
                         "log in first: kvctl login kvds://USER@%s", address);
}

/* If `spend` is NULL, the request is not counted. */
static int admit(struct principal *g, bool (*spend)(struct account *a, uint64_t now_ms),
                 struct rpc_error *out_error)
{
    if (principal_must_log_in(g)) {
        return refuse_unauthenticated(g, out_error);
    }
    if (g == NULL || g->account == NULL) {
        return 0;
    }
    if (auth_table_is_stale(g->auth)) {
        return auth_refuse_stale(g->auth, out_error);
    }
    if (spend != NULL && !spend(g->account, g->auth->node->now_ms)) {
        g->auth->stats.limited++;
        return rpc_error_set(
            out_error, KV_EBUSY,
            "user %.*s has reached the limit of %u requests per second on this node",
            (int)g->account->item.name.len, (const char *)g->account->item.name.data,
            g->account->per_s_max);
    }
    return 0;
}

int principal_admit(struct principal *g, bool is_counted, struct rpc_error *out_error)
{
    return admit(g, is_counted ? users_spend : NULL, out_error);
}

int principal_admit_lease(struct principal *g, struct rpc_error *out_error)
{
    return admit(g, users_spend_lease, out_error);
}

bool principal_permissions(const struct principal *g, struct kv_bytes *out_permissions)
{
    if (g == NULL || g->account == NULL) {
        *out_permissions = kv_bytes(NULL, 0);
        return principal_must_log_in(g);
    }
    *out_permissions =
        users_permissions(&g->auth->users, g->account, g->auth->permissions);
    return true;
}

bool principal_may(const struct principal *g, uint32_t actions, struct kv_bytes key)
{
    struct kv_bytes permissions;

    return !principal_permissions(g, &permissions) ||
           (user_actions_on(permissions, key) & actions) == actions;
}

/* ---- invariants ---- */

void auth_check(const struct node *n, bool is_quiet)
{
    const struct auth *d = n->auth;
    uint32_t waiting = 0, connections = 0;

    for (int place = 0; d != NULL && place < PRINCIPALS_COUNT; place++) {
        uint32_t count = 0;

        for (const struct principal *g =
                 principals_first(d, (enum principal_place)place);
             g != NULL; g = principals_next(g)) {
            KV_ASSERT((place == PRINCIPALS_PENDING) ==
                      (principal_must_log_in(g) && g->conn != 0));
            KV_ASSERT((g->account != NULL) == (g->state == PRINCIPAL_USER));
            KV_ASSERT(g->account == NULL ||
                      g->account == users_find(&d->users, g->account->item.name));
            KV_ASSERT_IMPLIES(is_quiet, g->conn == 0);
            count++;
            if (g->is_waiting) {
                waiting++;
            }
            if (g->account != NULL && g->conn != 0) {
                connections++;
            }
        }
        KV_ASSERT(count == d->principals[place].count);
    }
    for (uint32_t i = 0; d != NULL && i < d->users.count; i++) {
        connections -= d->users.accounts[i].connections;
    }
    KV_ASSERT(connections == 0);
    KV_ASSERT(d == NULL || waiting == d->waiting_count);
}
