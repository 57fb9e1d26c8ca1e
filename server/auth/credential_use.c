/* server/auth/credential_use.c - feeds the credential table from logins and
 * connections. Requests never touch the table. */
#include "server/auth/auth_internal.h"

#include <stdio.h>

#include "common/base/duration.h"

static const uint64_t SECRET_WARN_MS_MAX = 60 * MS_PER_DAY;

/* Returns true unless the certificate is revoked, or its user does not exist. */
static bool certificate_is_known(const struct auth *d, const struct tls_name *name)
{
    struct tls_name unexpired = *name;

    unexpired.until_ms = UINT64_MAX;
    return auth_takes_certificate(d, &unexpired);
}

void credential_use_certificate(struct auth *d, const struct env_from *from,
                                uint64_t login_at_ms, bool is_connected)
{
    const struct tls_name *name = &from->name;
    struct diag_credential use = {.user =
                                      name->kind == TLS_ROOT ? USER_ROOT : name->user,
                                  .address = from->address,
                                  .until_at_ms = name->until_ms,
                                  .warn_ms = name->warn_ms,
                                  .login_at_ms = login_at_ms,
                                  .is_connected = is_connected,
                                  .is_issuer_first = name->is_issuer_first};

    if (name->kind != TLS_NOBODY && certificate_is_known(d, name)) {
        use.seen_at_ms = auth_wall_ms(d);
        credential_table_record(&d->credentials, &use, name->from_ms);
    }
}

/* A secret's creation time is not stored, so the login stands in for it. The minimum
 * covers the day for which `kvctl user secret` keeps the previous secret. */
static uint64_t secret_warn_ms(uint64_t until_ms, uint64_t login_at_ms)
{
    uint64_t quarter_ms = (until_ms - KV_MIN(login_at_ms, until_ms)) / 4;

    return KV_MIN(KV_MAX(quarter_ms, (uint64_t)CREDENTIALS_DAILY_MS),
                  SECRET_WARN_MS_MAX);
}

/* A secret stores 0 if it does not expire. */
static uint64_t expiry_of(uint64_t until_ms)
{
    return until_ms != 0 ? until_ms : UINT64_MAX;
}

void credential_use_secret(struct auth *d, const struct account *a,
                           const struct secret_use *secret)
{
    uint64_t until_ms = expiry_of(secret->until_ms);
    char user[USER_NAME_BYTES_MAX + 1];
    struct diag_credential use = {.user = user,
                                  .address = secret->address,
                                  .until_at_ms = until_ms,
                                  .warn_ms =
                                      secret_warn_ms(until_ms, secret->login_at_ms),
                                  .login_at_ms = secret->login_at_ms,
                                  .is_connected = secret->is_connected,
                                  .is_secret = true};

    /* A secret without an expiry matters only as the successor of one with it. */
    if (!a->has_expiring_secret) {
        return;
    }
    (void)snprintf(user, sizeof user, "%.*s", (int)a->item.name.len,
                   (const char *)a->item.name.data);
    use.seen_at_ms = auth_wall_ms(d);
    credential_table_record(&d->credentials, &use, 0);
}

void credential_use_principal(const struct principal *g, bool is_connected)
{
    if (g->conn == 0) {
        return;
    }
    /* Even a client that then logs in with a secret fails the handshake once its
     * certificate has expired. */
    credential_use_certificate(g->auth, &g->from, g->opened_at_ms, is_connected);
    if (g->account != NULL && g->has_secret) {
        credential_use_secret(g->auth, g->account,
                              &(struct secret_use){g->from.address, g->secret_until_ms,
                                                   g->login_at_ms, is_connected});
    }
}

/* Returns true if the credential was revoked, or its user removed. */
static bool is_withdrawn(const struct auth *d, const struct credential_entry *e)
{
    struct tls_name name = {.from_ms = e->from_ms};
    const struct account *a;
    struct user row;

    if (!e->use.is_secret) {
        name.kind = strcmp(e->user, USER_ROOT) == 0 ? TLS_ROOT : TLS_USER;
        (void)snprintf(name.user, sizeof name.user, "%s", e->user);
        return !certificate_is_known(d, &name);
    }
    a = users_find(&d->users, kv_bytes_str(e->user));
    if (a == NULL) {
        return true;
    }
    row = users_row(a);
    for (uint32_t i = 0; i < row.secrets_count; i++) {
        if (expiry_of(row.secrets[i].until_ms) == e->use.until_at_ms) {
            return false;
        }
    }
    return true;
}

void credential_use_review(struct auth *d)
{
    for (uint32_t i = 0; i < CREDENTIAL_TABLE_ENTRIES; i++) {
        struct credential_entry *e = &d->credentials.entries[i];

        if (e->use.user != NULL && is_withdrawn(d, e)) {
            *e = (struct credential_entry){0};
        }
    }
}

uint32_t auth_credentials_list(struct node *n, struct diag_credential *out)
{
    struct auth *d = n->auth;

    if (d == NULL) {
        return 0;
    }
    for (const struct principal *g = principals_first(d, PRINCIPALS_ADMITTED);
         g != NULL; g = principals_next(g)) {
        credential_use_principal(g, true);
    }
    return credential_table_list(&d->credentials, auth_wall_ms(d), out);
}
