/* client/auth.c - a client's certificates and credentials, and rejected logins.
 *
 * A rejection by one node does not fail a call while other nodes remain, because that
 * node's clock may be wrong or it may not have replicated the user yet. */
#include "client/auth.h"

#include <stdio.h>
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/tls/secret.h"

enum {
    REFUSAL_COUNTS_MS = 10000,
    PEM_BYTES_MAX = 64 * 1024,
};

/* The location of the certificates. Unused bytes are zero, so memcmp() can compare two
 * sources. */
struct trust_source {
    char dir[URL_FILE_BYTES];
    char ca_file[URL_FILE_BYTES];
    uint8_t ca_hash[TLS_HASH_BYTES];
    bool has_ca_hash;
};

/* A TLS context. Clients created with options.beside share it if their sources are
 * equal. */
struct kv_trust {
    uint32_t clients_count;
    struct trust_source source;
    struct tls_context *context;
    uint64_t files; /* files_fingerprint() at the time of the last load. */
};

/* ---- certificates ---- */

static uint64_t file_fingerprint(const char *path, uint64_t before)
{
    struct stat st = {0};
    uint64_t fields[] = {before, 0, 0, 0, 0};

    if (stat(path, &st) == 0) {
        fields[1] = (uint64_t)st.st_ino;
        fields[2] = (uint64_t)st.st_size;
        fields[3] = (uint64_t)st.st_ctim.tv_sec;
        fields[4] = (uint64_t)st.st_ctim.tv_nsec;
    }
    return kv_hash64(fields, sizeof fields);
}

/* Returns a hash that changes whenever one of the certificate files changes. */
static uint64_t files_fingerprint(const struct trust_source *source)
{
    static const char *const names[] = {"ca.crt", "tls.crt", "tls.key"};
    uint64_t hash = 0;
    char path[URL_FILE_BYTES + 16];

    if (source->ca_file[0] != '\0') {
        hash = file_fingerprint(source->ca_file, 0);
    }
    for (size_t i = 0; source->dir[0] != '\0' && i < KV_ARRAY_COUNT(names); i++) {
        (void)snprintf(path, sizeof path, "%s/%s", source->dir, names[i]);
        hash = file_fingerprint(path, hash);
    }
    return hash;
}

/* Loads the certificates. On error, keeps the previous context and logs the reason. */
static int trust_load(const struct kv_client *c, struct kv_trust *trust)
{
    const struct trust_source *from = &trust->source;
    const struct tls_source source = {
        .dir = from->dir[0] != '\0' ? from->dir : NULL,
        .ca_file = from->ca_file[0] != '\0' ? from->ca_file : NULL,
        .ca_hash = from->has_ca_hash ? from->ca_hash : NULL,
    };
    struct tls_context *context = NULL;
    char why[TLS_WHY_BYTES];
    int rc;

    trust->files = files_fingerprint(from);
    rc = tls_context_new(&source, &context, why);
    if (rc == KV_EINVAL) {
        kv_client_log(c, KV_LOG_WARN, "%s", why);
    }
    if (rc != 0) {
        return rc;
    }
    if (trust->context != NULL) {
        tls_context_free(trust->context);
    }
    trust->context = context;
    return 0;
}

struct tls_context *kv_auth_context(struct kv_client *c)
{
    struct kv_trust *trust = c->auth.trust;

    if (files_fingerprint(&trust->source) == trust->files) {
        return trust->context;
    }
    if (trust_load(c, trust) == 0) {
        kv_client_log(c, KV_LOG_INFO, "reloaded the certificates");
    }
    return trust->context;
}

uint64_t kv_auth_files(struct kv_client *c)
{
    if (c->auth.trust == NULL) {
        return 0;
    }
    (void)kv_auth_context(c);
    return c->auth.trust->files;
}

static int trust_take(struct kv_client *c, const struct url *url, const char *dir)
{
    const struct kv_client *beside = c->options.beside;
    struct kv_trust *trust = kv_mem_zalloc(sizeof *trust);
    struct trust_source *source;

    if (trust == NULL) {
        return KV_ENOMEM;
    }
    source = &trust->source;
    (void)snprintf(source->dir, sizeof source->dir, "%s", dir);
    (void)snprintf(source->ca_file, sizeof source->ca_file, "%s", url->ca_file);
    memcpy(source->ca_hash, url->ca_hash, sizeof source->ca_hash);
    source->has_ca_hash = url->has_ca_hash;
    if (beside != NULL && beside->auth.trust != NULL &&
        memcmp(&beside->auth.trust->source, source, sizeof *source) == 0) {
        kv_mem_free(trust);
        trust = beside->auth.trust;
    }
    trust->clients_count++;
    c->auth.trust = trust;
    if (trust->context != NULL) {
        return 0;
    }
    return trust_load(c, trust);
}

/* ---- lifecycle ---- */

static const char *given(const char *option, const char *otherwise)
{
    return option != NULL && option[0] != '\0' ? option : otherwise;
}

/* Returns an error message, or NULL if the login options are valid. */
static const char *login_check(const char *user, const char *secret, const char *dir,
                               bool is_tls)
{
    if (!is_tls && (user[0] != '\0' || secret[0] != '\0')) {
        return "logging in requires TLS, to protect the secret; use kvds://HOST:PORT";
    }
    if (!is_tls && dir[0] != '\0') {
        return "a certificate directory is set, but kvd:// does not use TLS; use "
               "kvds://HOST:PORT";
    }
    if (user[0] != '\0' && !user_name_is_valid(kv_bytes_str(user)) &&
        strcmp(user, USER_ROOT) != 0) {
        return "the user name must be 1 to 64 characters from a-z0-9._@-";
    }
    if (secret[0] != '\0' && user[0] == '\0') {
        return "a secret is set without a user; use kvds://USER@HOST:PORT";
    }
    if (strlen(dir) >= URL_FILE_BYTES) {
        return "the path of the certificate directory is longer than 4095 bytes";
    }
    if (strlen(secret) > USER_SECRET_BYTES_MAX) {
        return "the secret is longer than 256 bytes";
    }
    return NULL;
}

int kv_auth_init(struct kv_client *c, const struct url *url)
{
    const char *user = given(c->options.user, url->user);
    const char *secret = given(c->options.secret, url->secret);
    const char *dir = given(c->options.tls_dir, "");
    bool is_tls = url->scheme == URL_TLS || (url->scheme == URL_BARE && dir[0] != '\0');
    const char *wrong = login_check(user, secret, dir, is_tls);

    buf_init(&c->auth.pem, PEM_BYTES_MAX);
    if (wrong != NULL) {
        kv_client_log(c, KV_LOG_WARN, "%s", wrong);
        return KV_EINVAL;
    }
    (void)snprintf(c->auth.user, sizeof c->auth.user, "%s", user);
    memcpy(c->auth.secret, secret, strlen(secret) + 1);
    c->auth.wants_pem = url->has_ca_hash;
    if (!is_tls) {
        return 0;
    }
    return trust_take(c, url, dir);
}

void kv_auth_copy(struct kv_client *c, const struct kv_client *from)
{
    buf_init(&c->auth.pem, PEM_BYTES_MAX);
    memcpy(c->auth.user, from->auth.user, sizeof c->auth.user);
    memcpy(c->auth.secret, from->auth.secret, sizeof c->auth.secret);
    c->auth.trust = from->auth.trust;
    if (c->auth.trust != NULL) {
        c->auth.trust->clients_count++;
    }
}

bool kv_auth_is_same(const struct kv_client *a, const struct kv_client *b)
{
    return a->auth.trust == b->auth.trust && strcmp(a->auth.user, b->auth.user) == 0 &&
           strcmp(a->auth.secret, b->auth.secret) == 0;
}

void kv_auth_close(struct kv_client *c)
{
    struct kv_trust *trust = c->auth.trust;

    secret_wipe(c->auth.secret, sizeof c->auth.secret);
    if (trust == NULL) {
        return;
    }
    buf_close(&c->auth.pem);
    if (--trust->clients_count > 0) {
        return;
    }
    if (trust->context != NULL) {
        tls_context_free(trust->context);
    }
    kv_mem_free(trust);
}

/* ---- login results ---- */

/* Explains why a node that requires authentication accepted hello but did not
 * authenticate the client. */
static void unauthenticated_describe(const struct kv_conn *conn, char *why)
{
    const struct kv_auth *auth = &conn->client->auth;
    const struct tls_name *own = &tls_context_info(auth->trust->context)->own;
    char uri[TLS_URI_BYTES];

    if (own->kind == TLS_NOBODY) {
        (void)snprintf(why, CLIENT_CAUSE_MAX,
                       "log in first%s: kvctl login kvds://%s@%.160s",
                       auth->user[0] != '\0' ? " with a secret" : "",
                       given(auth->user, "USER"), conn->name);
        return;
    }
    if (own->kind == TLS_USER) {
        /* The node does not reveal whether the user exists. */
        (void)snprintf(
            why, CLIENT_CAUSE_MAX,
            "the certificate of %s predates kvctl user add or user cut, or the user "
            "is unknown or a role; for a new one: kvctl cert user %s %s",
            own->user, own->cluster, own->user);
        return;
    }
    tls_name_print(own, uri);
    (void)snprintf(why, CLIENT_CAUSE_MAX,
                   "the certificate of %s cannot be used to log in: %s", uri,
                   own->kind == TLS_NODE
                       ? "it is a node certificate; use a user or root certificate"
                       : "it was revoked; create a new one with: kvctl cert root");
}

int kv_auth_greeted(struct kv_conn *conn, const struct rpc_reply *hello, char *why)
{
    struct kv_auth *auth = &conn->client->auth;
    int error = hello->error;

    /* Without TLS nothing depends on hello, and any error other than DENIED still
     * proves that a kvd is running. */
    if (error == KV_EDENIED || (error != 0 && conn->tls != NULL)) {
        (void)snprintf(why, CLIENT_CAUSE_MAX, "%.*s", (int)hello->error_detail.len,
                       (const char *)hello->error_detail.data);
        if (error == KV_EDENIED || error == KV_EBUSY || error == KV_ENOLEADER) {
            return error;
        }
        return KV_ECONNECT;
    }
    if (conn->tls == NULL) {
        return 0;
    }
    if (hello->node == 0 && hello->user.len == 0) {
        unauthenticated_describe(conn, why);
        return KV_EDENIED;
    }
    (void)snprintf(auth->known_as, sizeof auth->known_as, "%.*s", (int)hello->user.len,
                   hello->user.len > 0 ? (const char *)hello->user.data : "");
    return 0;
}

/* Counts the nodes that rejected the client recently, and returns the latest in
 * *out_last. Returns 0 while any usable connection is open. */
static uint32_t refusers_count(const struct kv_client *c, struct kv_conn **out_last)
{
    uint64_t now = kv_client_now(c);
    uint32_t count = 0;

    *out_last = NULL;
    for (uint32_t i = 0; i < c->conns_count; i++) {
        struct kv_conn *conn = c->conns[i];

        if (conn->state == CONN_OPEN && !conn->is_suspect && !conn->is_retired) {
            *out_last = NULL;
            return 0;
        }
        if (conn->refused_at == 0 || now - conn->refused_at > REFUSAL_COUNTS_MS) {
            continue;
        }
        count++;
        if (*out_last == NULL || (*out_last)->refused_at < conn->refused_at) {
            *out_last = conn;
        }
    }
    return count;
}

struct kv_conn *kv_auth_refuser(const struct kv_client *c)
{
    struct kv_conn *last;

    (void)refusers_count(c, &last);
    return last;
}

bool kv_auth_is_denied(const struct kv_client *c)
{
    /* A minority that is cut off may not know a new user or secret. */
    uint32_t needed = KV_MAX(c->endpoints_count / 2 + 1, 2u);
    struct kv_conn *last;

    return refusers_count(c, &last) >= (kv_route_has_choice(c) ? needed : 1u);
}

/* ---- introspection ---- */

const char *kv_user(const struct kv_client *c)
{
    return c->auth.known_as;
}

const char *kv_authority_pem(struct kv_client *c)
{
    struct buf *pem = &c->auth.pem;

    for (uint32_t i = 0; i < c->conns_count; i++) {
        if (c->conns[i]->state == CONN_OPEN && c->auth.trust != NULL) {
            kv_conn_tls_note_authority(c->conns[i]);
            break;
        }
    }
    return pem->len > 0 ? (const char *)pem->data : "";
}
