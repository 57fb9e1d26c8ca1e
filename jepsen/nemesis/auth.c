/* jepsen/nemesis/auth.c - the nemeses certs and users, which change certificates and
 * permissions under load. */
#include <stdio.h>

#include "jepsen/env/auth.h"
#include "jepsen/nemesis/nemesis_parts.h"
#include "common/base/err.h"

enum {
    AUTH_ANSWER_MS = 300,
    AUTH_TAKE_MS = 2000, /* For a node to load a new certificate or user record. */
    AUTH_GET_MS = 1000,
};

static const char *secure_require(struct nemesis *n)
{
    return auth_is_required(n->c) ? NULL : "--secure";
}

/* Returns the nodes in `mask` that respond over HTTP. A node that is still starting may
 * read its files at any time, and SIGHUP would terminate it. */
static uint32_t nodes_responding(struct nemesis *n, uint32_t mask)
{
    uint32_t limit_ms = auth_limit_ms(n->c, AUTH_ANSWER_MS);
    char text[512]; /* Must also hold the HTTP header. */

    for (uint32_t i = 1; i <= n->nodes; i++) {
        if ((mask & CLUSTER_BIT(i)) != 0 &&
            (cluster_is_stopped(n->c, i) ||
             cluster_http(n->c, i, "/livez", text, sizeof text, limit_ms) <= 0)) {
            mask &= ~CLUSTER_BIT(i);
        }
    }
    return mask;
}

/* ---- certs ---- */

static bool certificates_check(struct nemesis *n, uint32_t mask,
                               struct nemesis_outcome *out)
{
    uint32_t left = mask & ~auth_certificates_wait(n->c, mask, AUTH_TAKE_MS);
    char set[64];

    if (left != 0) {
        return nemesis_blame(out, "nodes %s do not report their new certificate",
                             nemesis_set(left, set));
    }
    return true;
}

/* Advances the CA rotation to `goal`. Each step waits until all running nodes have
 * loaded the previous one. If they do not, the next fault continues the rotation. */
static bool rotate_to(struct nemesis *n, enum auth_rotation goal,
                      struct nemesis_outcome *out)
{
    uint32_t up = cluster_up(n->c);

    nemesis_say(out, goal == AUTH_SIGNS ? ":new-authority" : ":old-authority-gone");
    if (up == 0 || nodes_responding(n, up) != up) {
        return nemesis_blame(out, "a running node does not respond");
    }
    while (certificates_check(n, up, out)) {
        if (auth_rotation(n->c) == goal) {
            return true;
        }
        if (!auth_rotate(n->c)) {
            return nemesis_blame(out, "%s", cluster_error(n->c));
        }
    }
    return false;
}

static bool certs_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    char set[64];

    if (strcmp(f->word, "authority") == 0) {
        return rotate_to(n, AUTH_SIGNS, out);
    }
    f->mask = nodes_responding(n, nemesis_targets(n, f));
    nemesis_say(out, "%s", nemesis_set(f->mask, set));
    if (f->mask == 0) {
        return nemesis_blame(out, "no node that matches the target %s responds",
                             f->word);
    }
    if (!auth_renew(n->c, f->mask)) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    return certificates_check(n, f->mask, out);
}

static bool certs_end(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    if (strcmp(f->word, "authority") != 0) {
        return true;
    }
    return rotate_to(n, AUTH_SOLE, out);
}

const struct nemesis_action nemesis_certs = {
    .kind = {"certs", "one all leaders authority",
             "replace keys and certificates, then send SIGHUP; needs --secure", false,
             false, false},
    .f_begin = "renew-certs",
    .f_end = "rest-certs",
    .begin = certs_begin,
    .end = certs_end,
    .open = secure_require,
};

/* ---- users ---- */

/* Returns the error code of a read. The probe never writes, so that workloads see only
 * their own keys. */
static int get_error(struct kv_client *client, const char *key)
{
    struct kv_request request = kv_get(kv_str(key));
    const struct kv_result *r;
    int error;

    if (client == NULL) {
        return KV_ERR_NO_MEMORY;
    }
    request.level = KV_LEVEL_STALE;
    r = kv_wait(client, request);
    error = r->error;
    kv_result_free(r);
    return error;
}

static bool blame_node(struct nemesis_outcome *out, uint32_t node, const char *what)
{
    out->wrong = true;
    return nemesis_blame(out, "node %u has the test user's latest record, but %s", node,
                         what);
}

/* Checks that each node in `mask` enforces the test user's record. Returns true if none
 * violates it and at least one served the user. */
static bool principal_access_check(struct nemesis *n, const struct nemesis_fault *f,
                                   uint32_t mask, struct kv_client **out_clients,
                                   struct nemesis_outcome *out)
{
    bool is_in = false;

    for (uint32_t i = 1; i <= n->nodes; i++) {
        int error;

        if ((mask & CLUSTER_BIT(i)) == 0) {
            continue;
        }
        out_clients[i] = auth_client(n->c, i, &f->principal, AUTH_GET_MS);
        error = get_error(out_clients[i], "guest/key");
        if (error == KV_ERR_DENIED) {
            return blame_node(out, i, "rejects the user");
        }
        if (get_error(out_clients[i], "guest0") == 0) {
            return blame_node(out, i, "allows a read outside the user's prefix");
        }
        is_in = is_in || error == 0;
    }
    if (!is_in) {
        return nemesis_blame(out, "no node responded to the test user");
    }
    return true;
}

static void clients_free(struct kv_client **clients)
{
    for (uint32_t i = 1; i <= CLUSTER_NODES_MAX; i++) {
        kv_free(clients[i]);
    }
}

static uint32_t nodes_with_users(struct nemesis *n, uint64_t rev)
{
    return auth_users_wait(n->c, nodes_responding(n, cluster_up(n->c)), rev,
                           AUTH_TAKE_MS);
}

/* Each fault has its own test user, so that a delayed change cannot affect another
 * fault. The workloads' user is rewritten too, but loses no permission. */
static bool users_begin(struct nemesis *n, struct nemesis_fault *f,
                        struct nemesis_outcome *out)
{
    static const char *const permissions[] = {"guest/", NULL};
    const char *const more[] = {"", f->principal.name, NULL};
    struct kv_client *clients[CLUSTER_NODES_MAX + 1] = {0};
    bool is_in;

    snprintf(f->principal.name, sizeof f->principal.name, "guest%u-%04x", f->number,
             (unsigned)prng_below(&f->prng, 0x10000));
    nemesis_say(out, "\"%s\"", f->principal.name);
    if (!secret_make(f->principal.secret)) {
        return nemesis_blame(out, "cannot generate a random secret");
    }
    if (auth_user_set(n->c, auth_worker(n->c), more, NULL) != 0) {
        f->principal_rev = auth_user_set(n->c, &f->principal, permissions, NULL);
    }
    if (f->principal_rev == 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    is_in = principal_access_check(n, f, nodes_with_users(n, f->principal_rev), clients,
                                   out);
    clients_free(clients);
    return is_in;
}

/* Revokes what the fault's target names: the secret, the permissions or the whole
 * record. Returns the record's revision, or 0. */
static uint64_t principal_revoke(struct nemesis *n, const struct nemesis_fault *f)
{
    static const char *const same[] = {"guest/", NULL};
    static const char *const other[] = {"other/", NULL};
    struct auth_user principal = f->principal;

    if (strcmp(f->word, "secret") == 0) {
        principal.secret[sizeof SECRET_PREFIX] = '-';
        return auth_user_set(n->c, &principal, same, &f->principal_rev);
    }
    return auth_user_set(n->c, &principal,
                         strcmp(f->word, "rights") == 0 ? other : NULL,
                         &f->principal_rev);
}

/* Revokes access while the test user is connected, and checks that neither the existing
 * connection nor a new one can read. */
static bool principal_revoked_check(struct nemesis *n, const struct nemesis_fault *f,
                                    struct kv_client **clients,
                                    struct nemesis_outcome *out)
{
    uint64_t rev = principal_revoke(n, f);
    uint32_t mask = 0;

    if (rev != 0) {
        mask = nodes_with_users(n, rev);
    }
    if (mask == 0) {
        return nemesis_blame(out, "%s", cluster_error(n->c));
    }
    for (uint32_t i = 1; i <= n->nodes; i++) {
        if ((mask & CLUSTER_BIT(i)) == 0) {
            continue;
        }
        if (get_error(clients[i], "guest/key") == 0) {
            return blame_node(out, i, "still serves the user's connection");
        }
        kv_free(clients[i]);
        clients[i] = auth_client(n->c, i, &f->principal, AUTH_GET_MS);
        if (get_error(clients[i], "guest/key") == 0) {
            return blame_node(out, i, "still accepts the user's login");
        }
    }
    return true;
}

static bool users_end(struct nemesis *n, struct nemesis_fault *f,
                      struct nemesis_outcome *out)
{
    struct kv_client *clients[CLUSTER_NODES_MAX + 1] = {0};
    bool is_out;

    nemesis_say(out, "\"%s\"", f->principal.name);
    if (f->principal_rev == 0) {
        return true;
    }
    is_out = principal_access_check(n, f, nodes_with_users(n, f->principal_rev),
                                    clients, out);
    if (is_out) {
        is_out = principal_revoked_check(n, f, clients, out);
    }
    clients_free(clients);
    return is_out;
}

const struct nemesis_action nemesis_users = {
    .kind = {"users", "secret rights row",
             "add a user, then revoke access while it is connected; needs --secure",
             false, false, false},
    .f_begin = "add-user",
    .f_end = "cut-user",
    .begin = users_begin,
    .end = users_end,
    .open = secure_require,
};
