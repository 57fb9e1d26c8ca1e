/* server/uv/uv_tls.c - loads and reloads the --tls directory. */
#include "server/uv/uv_tls.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/util/shell.h"
#include "server/admin/expiry.h"
#include "server/uv/uv_env.h"

enum {
    WARN_MS = MS_PER_DAY,
};

_Static_assert((int)TLS_AUTHORITIES_MAX == (int)RPC_AUTH_AUTHORITIES_MAX,
               "every CA is reported");

/* ---- peers and their CAs ---- */

void uv_tls_from(int fd, const struct tls *channel, struct env_from *out)
{
    struct sockaddr_storage at = {0};
    const struct in6_addr *v6 = &((const struct sockaddr_in6 *)&at)->sin6_addr;
    const uint8_t *v4 = (const uint8_t *)&((const struct sockaddr_in *)&at)->sin_addr;
    socklen_t len = sizeof at;

    *out = (struct env_from){.is_tls = channel != NULL, .address = "?"};
    if (channel != NULL) {
        out->name = *tls_peer(channel);
    }
    if (getpeername(fd, (struct sockaddr *)&at, &len) != 0) {
        return; /* The connection has already closed. */
    }
    if (at.ss_family == AF_INET6 && !IN6_IS_ADDR_V4MAPPED(v6)) {
        out->is_loopback = IN6_IS_ADDR_LOOPBACK(v6);
        (void)uv_inet_ntop(AF_INET6, v6, out->address, sizeof out->address);
        return;
    }
    if (at.ss_family == AF_INET6) { /* A mapped IPv4 address is its last 4 bytes. */
        v4 = &v6->s6_addr[12];
    }
    /* NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): getpeername */
    out->is_loopback = v4[0] == 127;
    (void)uv_inet_ntop(AF_INET, v4, out->address, sizeof out->address);
}

/* Returns the index of a trusted CA, or TLS_AUTHORITIES_MAX if it is not trusted. */
static uint32_t authority_find(const struct uv_tls *t, const uint8_t *hash)
{
    const struct tls_info *info = tls_context_info(t->context);

    for (uint32_t i = 0; hash != NULL && i < info->authorities_count; i++) {
        if (memcmp(info->authorities[i].hash, hash, TLS_HASH_BYTES) == 0) {
            return i;
        }
    }
    return TLS_AUTHORITIES_MAX;
}

static const struct tls_authority *authority_own(const struct tls_context *c)
{
    const struct tls_authority *one = tls_context_info(c)->authorities;

    while (!one->signs_own) {
        one++;
    }
    return one;
}

static bool has_untrusted_ca(const struct uv_tls *t, const struct tls *channel)
{
    const uint8_t *hash;

    if (channel == NULL) {
        return false;
    }
    hash = tls_peer_authority(channel);
    return hash != NULL && authority_find(t, hash) == TLS_AUTHORITIES_MAX;
}

bool uv_tls_admit(struct uv_tls *t, const struct tls *channel)
{
    if (has_untrusted_ca(t, channel)) {
        t->refusals++;
        return false;
    }
    t->handshakes++;
    return true;
}

void uv_tls_refused(struct uv_tls *t, const char *port, int fd, const char *why)
{
    struct env_from from;

    t->refusals++;
    uv_tls_from(fd, NULL, &from);
    /* The log's rate limit treats lines as equal only if they differ in digits. IPv6
     * addresses contain letters, so these lines need their own limit. */
    if (t->recent_refusals++ < UV_TLS_LINES_MAX) {
        uv_env_log(t->e, LOG_WARN, "tls=refused port=%s other=%s why=\"%s\"", port,
                   from.address, why);
    }
}

void uv_tls_auth(const struct uv_tls *t, struct rpc_auth *out)
{
    const struct tls_info *info;
    const struct uv_net *net;

    if (t->context == NULL) {
        return;
    }
    info = tls_context_info(t->context);
    net = &t->e->net;
    out->until_ms = info->own.until_ms;
    out->warn_ms = info->warnings.own_ms;
    out->authority_warn_ms = info->warnings.authority_ms;
    out->is_intermediate_first = info->warnings.is_intermediate_first;
    out->authorities_count = info->authorities_count;
    for (uint32_t i = 0; i < info->authorities_count; i++) {
        out->authorities[i] =
            (struct rpc_authority){.until_ms = info->authorities[i].until_ms,
                                   .signs_node = info->authorities[i].signs_own};
        memcpy(out->authorities[i].hash, info->authorities[i].hash, TLS_HASH_BYTES);
    }
    for (uint32_t i = 0; i < net->slots_cap; i++) {
        const struct uv_sock *s = net->slots[i];
        uint32_t at;

        if (s == NULL || s->tls == NULL || s->phase != UV_SOCK_OPEN ||
            s->kind == UV_SOCK_MONITORING) {
            continue;
        }
        at = authority_find(t, tls_peer_authority(s->tls));
        if (at < TLS_AUTHORITIES_MAX) {
            out->authorities[at].connections++;
        }
    }
}

bool uv_tls_state(const struct uv_tls *t, struct env_tls *out)
{
    if (t->context == NULL) {
        return false;
    }
    *out = (struct env_tls){
        .own = tls_context_info(t->context)->own,
        .authority_until_ms = authority_own(t->context)->until_ms,
        .public_until_ms = tls_context_info(t->context)->public_until_ms,
        .warnings = tls_context_info(t->context)->warnings,
        .handshakes = t->handshakes,
        .refusals = t->refusals,
        .reloads = t->reloads,
        .reloads_failed = t->reloads_failed,
        .is_stale = t->is_stale,
    };
    return true;
}

/* ---- loading ---- */

/* Returns a hash that changes when a certificate file is written, replaced, created or
 * removed. It follows symbolic links, because Kubernetes updates all files by switching
 * one link. */
static uint64_t stamp_take(const char *dir)
{
    static const char *const names[] = {"ca.crt", "tls.crt", "tls.key", "public.crt",
                                        "public.key"};
    uint64_t stats[KV_ARRAY_COUNT(names)][4] = {{0}};

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        char path[PATH_MAX];
        struct stat st;

        (void)snprintf(path, sizeof path, "%s/%s", dir, names[i]);
        if (stat(path, &st) == 0) {
            stats[i][0] = st.st_ino;
            stats[i][1] = (uint64_t)st.st_size;
            stats[i][2] = (uint64_t)st.st_ctim.tv_sec;
            stats[i][3] = (uint64_t)st.st_ctim.tv_nsec;
        }
    }
    return kv_hash64(stats, sizeof stats);
}

static int context_read(struct uv_tls *t, struct tls_context **out,
                        char why[TLS_WHY_BYTES])
{
    int rc;

    t->stamp = stamp_take(t->source.dir); /* Before reading, so no change is missed. */
    t->changed_ms = 0;
    rc = tls_context_new(&t->source, out, why);
    if (rc == 0 && tls_context_info(*out)->is_key_readable) {
        char dir[PATH_MAX];

        uv_env_log(
            t->e, LOG_WARN,
            "tls=odd why=\"a private key is readable by all users\" next=\"chmod 600 "
            "%s/*.key\"",
            shell_quote(kv_bytes_str(t->source.dir), dir, sizeof dir));
    }
    return rc;
}

/* Closes the connections whose CA is not trusted and, if `with_links`, all TLS peer
 * links. Returns their number. */
static uint32_t connections_close_untrusted(struct uv_tls *t, bool with_links)
{
    const struct uv_net *net = &t->e->net;
    uint32_t count = 0;

    for (uint32_t i = 0; i < net->slots_cap; i++) {
        struct uv_sock *s = net->slots[i];

        if (s != NULL && s->phase != UV_SOCK_CLOSING &&
            (s->tls != NULL || s->phase == UV_SOCK_SHAKING) &&
            (has_untrusted_ca(t, s->tls) || has_untrusted_ca(t, s->outer) ||
             (with_links && uv_sock_is_link(s)))) {
            uv_sock_close(s);
            count++;
        }
    }
    return count;
}

void uv_tls_reload(struct uv_tls *t)
{
    const char *cluster = tls_context_info(t->context)->own.cluster;
    struct tls_context *next = NULL;
    char why[TLS_WHY_BYTES];
    uint32_t closed;
    bool has_new_ca;
    int rc = context_read(t, &next, why);

    if (rc == 0 && strcmp(tls_context_info(next)->own.cluster, cluster) != 0) {
        (void)snprintf(
            why, sizeof why,
            "tls.crt belongs to cluster %s, not to %s; install this cluster's "
            "certificates",
            tls_context_info(next)->own.cluster, cluster);
        rc = KV_EINVAL;
    }
    t->is_stale = rc != 0;
    if (rc != 0) {
        tls_context_free(next);
        t->reloads_failed++;
        uv_env_log(t->e, LOG_ERROR, "tls=not_reloaded old=stays dir=%s why=\"%s\"",
                   t->source.dir, why);
        return;
    }
    has_new_ca = memcmp(authority_own(next)->hash, authority_own(t->context)->hash,
                        TLS_HASH_BYTES) != 0;
    tls_context_free(t->context);
    t->context = next;
    t->reloads++;
    t->warn_ms = 0;
    closed = connections_close_untrusted(t, has_new_ca);
    uv_env_log(t->e, LOG_INFO, "tls=reloaded authorities=%u connections_ended=%u",
               tls_context_info(next)->authorities_count, closed);
}

static void expiry_warn(struct uv_tls *t, uint64_t now_ms)
{
    struct env *env = &t->e->env;
    struct expiry expiry;
    struct env_tls state;

    if (now_ms < t->warn_ms || !uv_tls_state(t, &state)) {
        return;
    }
    expiry_check(&state, env->ops->wall_ms(env), &expiry);
    if (expiry.words[0] != '\0') {
        t->warn_ms = now_ms + WARN_MS;
        uv_env_log(t->e, expiry.has_ended ? LOG_ERROR : LOG_WARN,
                   "certificates=%s why=\"%s\"", expiry.has_ended ? "ended" : "ending",
                   expiry.words);
    }
}

void uv_tls_sweep(struct uv_tls *t, uint64_t now_ms)
{
    uint64_t stamp;

    if (t->context == NULL || now_ms < t->look_ms) {
        return;
    }
    t->look_ms = now_ms + UV_TLS_POLL_MS;
    t->recent_refusals = 0;
    stamp = stamp_take(t->source.dir);
    if (stamp != t->stamp) {
        t->stamp = stamp;
        t->changed_ms = now_ms;
    } else if (t->changed_ms != 0 && now_ms >= t->changed_ms + t->rest_ms) {
        uv_tls_reload(t);
    }
    expiry_warn(t, now_ms);
}

/* ---- life cycle ---- */

int uv_tls_start(struct uv_env *e, const char *dir, uint32_t node,
                 enum rpc_auth_state auth, char why[TLS_WHY_BYTES])
{
    struct uv_tls *t = &e->tls;

    KV_ASSERT(auth != RPC_AUTH_OFF && t->context == NULL);
    *t = (struct uv_tls){.e = e,
                         .auth = auth,
                         .source = {.dir = dir, .node = node},
                         .rest_ms = UV_TLS_SETTLE_MS,
                         .plain = kv_mem_zalloc((size_t)2 * UV_TLS_PLAIN_BYTES)};
    if (t->plain == NULL || uv_handshakes_start(&e->handshakes, e) != 0) {
        (void)snprintf(why, TLS_WHY_BYTES, "out of memory");
        return KV_ENOMEM;
    }
    return context_read(t, &t->context, why);
}

void uv_tls_close(struct uv_tls *t)
{
    tls_context_free(t->context);
    kv_mem_free(t->plain);
    *t = (struct uv_tls){0};
}
