/* client/kvctl/auth/user.c - the `user` subcommands that change a user. */
#include "client/kvctl/auth/user.h"

#include <stdio.h>
#include <strings.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/auth/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/secret.h"
#include "common/base/duration.h"
#include "common/tls/make.h"
#include "common/tls/secret.h"
#include "common/util/parse.h"

enum {
    SECRET_DAYS_MAX = 100 * 365,
    /* A later revocation time comes from a wrong clock. */
    REVOCATION_WAIT_MS_MAX = 10000,
};

/* ---- the command line ---- */

static int limit_take(struct ctl *ctl, enum ctl_option option, uint32_t *out)
{
    const char *given = ctl->values[option];
    uint64_t number = 0;
    size_t len;

    if (given == NULL || strcmp(given, "off") == 0) {
        *out = 0;
        return CTL_OK;
    }
    len = strlen(given);
    if (option == CTL_OPT_LIMIT && len > 2 && strcasecmp(given + len - 2, "/s") == 0) {
        len -= 2;
    }
    if (!ctl_number_parse(ctl_text(ctl, "%.*s", (int)len, given), UINT32_MAX,
                          &number)) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a valid limit; for example: --limit 1000/s --connections "
            "50, or 0 for unlimited",
            given);
    }
    *out = (uint32_t)number;
    return CTL_OK;
}

static int arguments_take(struct change *c, bool also_reserved)
{
    struct ctl *ctl = c->ctl;
    const char *span = ctl->values[CTL_OPT_FOR];
    int status = user_name_check(c->name, also_reserved);

    for (int i = 2; status == CTL_OK && i < ctl->words_count; i++) {
        status = permissions_parse(ctl, ctl->words[i],
                                   &c->permissions[c->permissions_count++]);
    }
    if (status == CTL_OK && span != NULL &&
        (!parse_time(span, MS_PER_S, &c->for_ms) || c->for_ms == 0 ||
         c->for_ms > SECRET_DAYS_MAX * TLS_DAY_MS)) {
        return ctl_fail(CTL_USAGE, "\"%s\" is not a duration; for example: --for 24h",
                        span);
    }
    if (status != CTL_OK) {
        return status;
    }
    status = limit_take(ctl, CTL_OPT_LIMIT, &c->per_s_max);
    if (status != CTL_OK) {
        return status;
    }
    return limit_take(ctl, CTL_OPT_CONNECTIONS, &c->connections_max);
}

static int password_check(const char *password)
{
    size_t chars = 0;

    for (const char *at = password; *at != '\0'; at++) {
        if (((uint8_t)*at & 0xc0) != 0x80) { /* Not a continuation byte of UTF-8. */
            chars++;
        }
    }
    if (secret_is_generated(kv_bytes_str(password))) {
        return ctl_fail(CTL_USAGE, "a password must not begin with " SECRET_PREFIX
                                   ", which marks generated secrets; choose another");
    }
    if (chars < USER_PASSWORD_CHARS_MIN) {
        return ctl_fail(CTL_USAGE,
                        "a password must have at least %d characters; choose a longer "
                        "one, or omit --password to generate a secret",
                        USER_PASSWORD_CHARS_MIN);
    }
    return CTL_OK;
}

static int password_take(struct change *c)
{
    char first[USER_SECRET_BYTES_MAX + 1] = "", again[USER_SECRET_BYTES_MAX + 1] = "";
    bool is_typed = isatty(STDIN_FILENO);
    int status;

    if (is_typed) {
        status =
            ctl_secret_ask(ctl_text(c->ctl, "new password for %s: ", c->name), first);
    } else {
        status = ctl_secret_read(c->ctl, "-", first);
    }
    if (status == CTL_OK) {
        status = password_check(first);
    }
    if (status == CTL_OK && is_typed) {
        status = ctl_secret_ask("repeat the password: ", again);
    }
    if (status == CTL_OK && is_typed && strcmp(first, again) != 0) {
        status = ctl_fail(CTL_USAGE, "the passwords do not match; nothing was changed");
    }
    if (status == CTL_OK &&
        !secret_hash_password(c->secret.salt, kv_bytes_str(first), c->secret.hash)) {
        status = ctl_fail(CTL_DATA, "out of memory");
    }
    secret_wipe(first, sizeof first);
    secret_wipe(again, sizeof again);
    return status;
}

static int secret_new(struct change *c)
{
    bool is_password = ctl_has(c->ctl, CTL_OPT_PASSWORD);
    int status = CTL_OK;

    if (!secret_random(c->secret.salt, sizeof c->secret.salt)) {
        return ctl_fail(CTL_DATA, "cannot generate random numbers");
    }
    if (!is_password && !secret_make(c->text)) {
        return ctl_fail(CTL_DATA, "cannot generate random numbers");
    }
    if (is_password) {
        status = password_take(c);
    } else {
        secret_hash(kv_bytes(c->secret.salt, sizeof c->secret.salt),
                    kv_bytes_str(c->text), c->secret.hash);
    }
    c->secret.kind = is_password ? USER_SECRET_PASSWORD : USER_SECRET_GENERATED;
    if (c->for_ms == 0) {
        c->secret.until_ms = 0;
    } else {
        c->secret.until_ms = ctl_clock_ms() + c->for_ms;
    }
    return status;
}

/* ---- edits ---- */

static int edit_allow(struct change *c)
{
    int status = CTL_OK;

    for (int i = 0; status == CTL_OK && i < c->permissions_count; i++) {
        status = permissions_allow(c->ctl, &c->found.user, c->permissions[i]);
    }
    return status;
}

static int edit_limit(struct change *c)
{
    if (ctl_has(c->ctl, CTL_OPT_LIMIT)) {
        c->found.user.per_s_max = c->per_s_max;
    }
    if (ctl_has(c->ctl, CTL_OPT_CONNECTIONS)) {
        c->found.user.connections_max = c->connections_max;
    }
    return CTL_OK;
}

static int edit_add(struct change *c)
{
    struct user *u = &c->found.user;

    if (c->found.rev != 0) {
        return ctl_fail(
            CTL_NO,
            "user %s already exists; nothing was changed. To grant permissions: kvctl "
            "user allow %s PERMISSION. To issue a new secret: kvctl user secret %s",
            c->name, ctl_operand(c->ctl, c->name), ctl_operand(c->ctl, c->name));
    }
    if (c->secret.kind == 0) { /* A role. */
        u->certificates_from_ms = USER_NEVER;
        u->secrets_count = 0;
    } else {
        /* Reject certificates that were issued to an earlier user of this name. */
        u->certificates_from_ms = ctl_clock_ms() / MS_PER_S * MS_PER_S;
        u->secrets_count = 1;
    }
    u->secrets[0] = c->secret;
    (void)edit_limit(c);
    return edit_allow(c);
}

static int edit_revoke(struct change *c)
{
    struct user before = c->found.user;

    for (int i = 0; i < c->permissions_count; i++) {
        struct user copy = before;
        bool had = false, still = false;
        int status = permissions_revoke(c->ctl, &copy, c->permissions[i], &had);

        if (status == CTL_OK && !had && !c->is_unknown) {
            return ctl_fail(
                CTL_NO,
                "user %s has no permission that exactly matches %s; nothing was "
                "changed. Current permissions: %s",
                c->name, c->ctl->words[2 + i], permissions_text(c->ctl, &before));
        }
        if (status != CTL_OK) {
            return status;
        }
        status = permissions_revoke(c->ctl, &c->found.user, c->permissions[i], &still);
        if (status != CTL_OK) {
            return status;
        }
    }
    return CTL_OK;
}

static int edit_secret(struct change *c)
{
    struct user *u = &c->found.user;
    uint64_t now_ms = ctl_clock_ms(), end_ms = now_ms + TLS_DAY_MS;
    uint32_t kept = 0;

    if (u->certificates_from_ms == USER_NEVER && u->secrets_count == 0) {
        return ctl_fail(
            CTL_NO,
            "%s is a role and cannot log in; create a user who inherits from it: kvctl "
            "user add NAME like:%s",
            c->name, c->name);
    }
    for (uint32_t i = 0; i < u->secrets_count && !ctl_has(c->ctl, CTL_OPT_NOW); i++) {
        struct user_secret old = u->secrets[i];

        old.until_ms = old.until_ms == 0 ? end_ms : KV_MIN(old.until_ms, end_ms);
        if (old.until_ms <= now_ms ||
            memcmp(old.salt, c->secret.salt, sizeof old.salt) == 0) {
            continue; /* Expired, or written by an earlier attempt of this change. */
        }
        /* Programs need time to receive a new secret. A person replaces a password in
         * order to lock out whoever knows it, so all nodes must apply that change. */
        if (old.kind == USER_SECRET_PASSWORD) {
            c->only_grants = false;
        } else {
            u->secrets[kept++] = old;
        }
    }
    if (kept == USER_SECRETS_MAX) {
        return ctl_fail(
            CTL_NO,
            "user %s already has the maximum of %d valid secrets. Wait for one to "
            "expire, or revoke them: kvctl user secret --now %s",
            c->name, USER_SECRETS_MAX, ctl_operand(c->ctl, c->name));
    }
    u->secrets[kept] = c->secret;
    u->secrets_count = kept + 1;
    return CTL_OK;
}

/* A certificate's start time has a resolution of one second, so round up. */
static int edit_cut(struct change *c)
{
    struct user *u = &c->found.user;

    u->certificates_from_ms =
        KV_MAX(u->certificates_from_ms, (ctl_clock_ms() / MS_PER_S + 1) * MS_PER_S);
    u->secrets_count = 0;
    return CTL_OK;
}

static int edit_del(struct change *c)
{
    c->deletes = true;
    return CTL_OK;
}

/* ---- running a change ---- */

/* Builds the user's login URL. It includes the CA's hash unless this run relied on the
 * system's trust store, and all endpoints, because HTTP clients discover no nodes. */
static int login_find(struct change *c)
{
    struct ctl *ctl = c->ctl;
    bool has_ca = ctl->url.has_ca_hash || ctl->url.ca_file[0] != '\0' ||
                  (ctl->tls_dir != NULL &&
                   access(ctl_text(ctl, "%s/ca.crt", ctl->tls_dir), F_OK) == 0);
    const struct kv_result *r;
    const char *ca = "";
    int status = ctl_call(ctl, kv_auth_status(), &r);

    if (status != CTL_OK) {
        return status;
    }
    for (size_t i = 0; has_ca && i < r->door->authorities_count; i++) {
        const struct kv_authority *a = &r->door->authorities[i];

        if (a->signs_node) {
            ca = ctl_text(ctl, "/?ca=%s", ctl_hex(ctl, a->hash, sizeof a->hash));
        }
    }
    c->login = ctl_text(ctl, "kvds://%s@%s%s", c->name, ctl->endpoints, ca);
    kv_result_free(r);
    return CTL_OK;
}

static const char *cut_text(const struct change *c)
{
    const char *name = c->name;

    if (strcmp(name, USER_ROOT) == 0) {
        return ctl_text(
            c->ctl,
            "all root certificates are revoked, including yours. Next: kvctl cert "
            "root DIR, then review the users: kvctl user list");
    }
    if (user_name_is_reserved(kv_bytes_str(name))) {
        return ctl_text(
            c->ctl,
            "the node is excluded until it has a new certificate: kvctl cert "
            "node DIR %s. Clients trust the old certificate until you run: "
            "kvctl cert rotate DIR",
            name + strlen(USER_NODE_PREFIX));
    }
    return ctl_text(c->ctl,
                    "secrets and certificates are revoked, and connections are "
                    "closed. Next: kvctl user secret %s",
                    ctl_operand(c->ctl, name));
}

static void change_print(const struct change *c)
{
    struct ctl *ctl = c->ctl;
    struct user u = {0};
    json_t *out;

    (void)user_decode(c->tried, &u);
    if (ctl->format == CTL_JSON) {
        out = user_json(c->name, &u, c->rev);
        if (c->deletes) {
            ctl_json_set(out, "deleted", json_true());
        }
        if (c->text[0] != '\0') {
            ctl_json_set(out, "secret", json_string(c->text));
        }
        ctl_json_set(out, "login", json_string(c->login));
        ctl_json_print(out);
    } else if (c->deletes) {
        printf("%s: deleted\n", c->name);
    } else if (c->edit == edit_cut) {
        printf("%s: %s\n", c->name, cut_text(c));
    } else {
        printf("%s\n", user_text(ctl, c->name, &u));
    }
    if (ctl->format != CTL_JSON && c->login != NULL) {
        if (c->text[0] != '\0') {
            printf("secret, shown only now: %s    ", c->text);
        }
        printf("On %s's machine: kvctl login %s\n", c->name, ctl_quoted(ctl, c->login));
        if (u.secrets_count > 1) {
            printf("the previous secret expires %s\n",
                   ctl_date(ctl, u.secrets[u.secrets_count - 2].until_ms));
        }
    }
    (void)fflush(stdout);
}

/* Warns if a shorter prefix or a role still grants a revoked permission. */
static int remaining_warn(const struct change *c)
{
    struct user u = {0};
    int status = CTL_OK;

    (void)user_decode(c->tried, &u);
    ctl_deadline_renew(c->ctl);
    for (int i = 0; status == CTL_OK && i < c->permissions_count; i++) {
        const char *reason = NULL;

        status = user_reason(c->ctl, &u, c->permissions[i], &reason);
        if (reason != NULL) {
            ctl_say("%s still has %s through: %s", c->name, c->ctl->words[2 + i],
                    reason);
        }
    }
    return status;
}

static int change_run(struct change *c)
{
    const struct kv_result *map = NULL;
    struct status s = {0};
    struct user u = {0};
    /* Fetch the map first, since the change may invalidate this login. */
    int status = cluster_find(c->ctl, FIND_CHANGE, &map);

    if (status != CTL_OK) {
        return status;
    }
    s.map = map->cluster;
    s.views = arena_zalloc(&c->ctl->arena, (s.map->nodes_count + 1) * sizeof *s.views);
    c->is_own = strcmp(kv_user(c->ctl->client), c->name) == 0;
    if (s.views == NULL) {
        status = ctl_fail(CTL_DATA, "out of memory");
    } else if (c->secret.kind != 0) {
        status = login_find(c);
    }
    /* Connecting has taken several round trips, and the change takes two more. */
    ctl_deadline_renew(c->ctl);
    if (status == CTL_OK) {
        status = change_make(c);
    }
    if (status == CTL_OK) {
        c->ctl->has_effect = true;
        change_print(c);
        status = change_wait(c, &s);
    }
    /* Wait for the revocation time to pass, so that the next certificate is valid. */
    while (c->edit == edit_cut && user_decode(c->tried, &u) &&
           u.certificates_from_ms > ctl_clock_ms() &&
           u.certificates_from_ms <= ctl_clock_ms() + REVOCATION_WAIT_MS_MAX) {
        uv_sleep(CHANGE_POLL_MS);
    }
    /* Wait for the next second, so that no certificate of the deleted user is valid for
     * a new user of this name. */
    if (status == CTL_OK && c->edit == edit_del) {
        uv_sleep((unsigned)(MS_PER_S - ctl_clock_ms() % MS_PER_S));
    }
    kv_result_free(map);
    if (status == CTL_OK && c->edit == edit_revoke && !c->is_own) {
        return remaining_warn(c);
    }
    return status;
}

static int change(struct ctl *ctl, int (*edit)(struct change *c))
{
    struct change c = {
        .ctl = ctl, .name = ctl->words[1], .edit = edit, .adds = edit == edit_add};
    bool has_secret =
        edit == edit_secret || (edit == edit_add && !ctl_has(ctl, CTL_OPT_NO_LOGIN));
    int status = arguments_take(&c, edit == edit_cut);

    c.only_grants = edit == edit_add || edit == edit_allow ||
                    (edit == edit_secret && !ctl_has(ctl, CTL_OPT_NOW));
    if (status == CTL_OK) {
        status = ctl_endpoints(ctl);
    }
    if (status == CTL_OK && has_secret) {
        status = secret_new(&c);
    }
    if (status == CTL_OK) {
        status = change_run(&c);
    }
    secret_wipe(c.text, sizeof c.text);
    return status;
}

/* ---- subcommands ---- */

static int add(struct ctl *ctl)
{
    if (ctl_has(ctl, CTL_OPT_NO_LOGIN) &&
        (ctl_has(ctl, CTL_OPT_PASSWORD) || ctl_has(ctl, CTL_OPT_FOR))) {
        return ctl_fail(
            CTL_USAGE,
            "--no-login creates a role, which has no secret; omit --password "
            "and --for");
    }
    return change(ctl, edit_add);
}

static int limit(struct ctl *ctl)
{
    if (!ctl_has(ctl, CTL_OPT_LIMIT) && !ctl_has(ctl, CTL_OPT_CONNECTIONS)) {
        return ctl_fail(CTL_USAGE,
                        "no limit was given; for example: kvctl user limit --limit "
                        "1000/s --connections 50 %s",
                        ctl_operand(ctl, ctl->words[1]));
    }
    return change(ctl, edit_limit);
}

static int other(struct ctl *ctl)
{
    const char *word = ctl->words[0];

    if (strcmp(word, "allow") == 0) {
        return change(ctl, edit_allow);
    }
    if (strcmp(word, "revoke") == 0) {
        return change(ctl, edit_revoke);
    }
    if (strcmp(word, "secret") == 0) {
        return change(ctl, edit_secret);
    }
    if (strcmp(word, "cut") == 0) {
        return change(ctl, edit_cut);
    }
    return change(ctl, edit_del);
}

#define OPTIONS_SECRET (CTL_BIT(FOR) | CTL_BIT(PASSWORD))
#define OPTIONS_LIMIT  (CTL_BIT(LIMIT) | CTL_BIT(CONNECTIONS))

int ctl_user(struct ctl *ctl)
{
    static const struct ctl_word words[] = {
        {"add", "add USER [PERMISSION...]", 2, CTL_WORDS_MAX,
         OPTIONS_SECRET | OPTIONS_LIMIT | CTL_BIT(NO_LOGIN), add},
        {"del", "del USER", 2, 2, 0, other},
        {"list", "list [USER]", 1, 2, 0, user_list},
        {"allow", "allow USER PERMISSION...", 3, CTL_WORDS_MAX, 0, other},
        {"revoke", "revoke USER PERMISSION...", 3, CTL_WORDS_MAX, 0, other},
        {"can", "can USER [ACTION KEY]", 2, 4, 0, user_can},
        {"secret", "secret USER", 2, 2, OPTIONS_SECRET | CTL_BIT(NOW), other},
        {"cut", "cut USER|root|node/N", 2, 2, 0, other},
        {"limit", "limit USER --limit N/s --connections N", 2, 2, OPTIONS_LIMIT, limit},
    };

    return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
}
