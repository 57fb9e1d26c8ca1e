/* client/kvctl/auth/user_show.c - `user list`, `user can`, and formatting of users. */
#include <stdio.h>

#include "client/kvctl/auth/user.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"

/* ---- reading ---- */

int user_missing(const char *name)
{
    return ctl_fail(CTL_NO, "there is no user %s; see: kvctl user list", name);
}

int user_name_check(const char *name, bool also_reserved)
{
    if (user_name_is_reserved(kv_bytes_str(name))) {
        if (!also_reserved) {
            return ctl_fail(
                CTL_USAGE,
                "%s is not a user: it logs in by certificate (kvctl help "
                "cert), has all permissions, and supports only kvctl user cut",
                name);
        }
        return CTL_OK;
    }
    if (!user_name_is_valid(kv_bytes_str(name))) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a valid user name; use 1 to 64 characters of a-z "
            "0-9 . _ @ -",
            name);
    }
    return CTL_OK;
}

static bool item_decode(struct ctl *ctl, struct kv_bytes *io_table,
                        struct user_item *out_item, struct user_found *out)
{
    if (!user_item_next(io_table, out_item)) {
        return false;
    }
    if (arena_copy(&ctl->arena, out_item->row, &out->row) != 0) {
        return false;
    }
    return user_decode(out->row, &out->user);
}

/* Decodes the next user and advances *io_table. */
static int item_take(struct ctl *ctl, struct kv_bytes *io_table, struct user_found *out)
{
    struct user_item item;

    if (!item_decode(ctl, io_table, &item, out)) {
        return ctl_fail(CTL_DATA,
                        "cannot decode the user table; is kvd newer than kvctl?");
    }
    out->name = ctl_escape(ctl, kv_mem(item.name.data, item.name.len));
    out->rev = item.rev;
    return CTL_OK;
}

int user_take(struct ctl *ctl, const struct kv_result *r, const char *name,
              struct user_found *out)
{
    struct kv_bytes table = kv_bytes(r->value.data, r->value.len);

    *out = (struct user_found){.name = name, .table_rev = r->rev};
    if (table.len == 0) {
        return CTL_OK;
    }
    return item_take(ctl, &table, out);
}

static int user_read(struct ctl *ctl, const char *name, struct user_found *out)
{
    const struct kv_result *r;
    int status = ctl_call(ctl, kv_user_list(kv_str(name)), &r);

    if (status != CTL_OK) {
        return status;
    }
    status = user_take(ctl, r, name, out);
    kv_result_free(r);
    return status;
}

static int role_read(struct ctl *ctl, struct kv_bytes name, struct user_found *out)
{
    return user_read(ctl, ctl_escape(ctl, kv_mem(name.data, name.len)), out);
}

static const char *own_reason(struct ctl *ctl, struct kv_bytes permissions,
                              struct user_permission wanted)
{
    struct user_permission grant;

    while (user_permission_next(&permissions, &grant)) {
        grant.actions &= wanted.actions;
        if (grant.actions != 0 && grant.prefix.len <= wanted.prefix.len &&
            kv_bytes_equal(grant.prefix,
                           kv_bytes(wanted.prefix.data, grant.prefix.len))) {
            return permissions_one_text(ctl, grant);
        }
    }
    return NULL;
}

int user_reason(struct ctl *ctl, const struct user *u, struct user_permission wanted,
                const char **out)
{
    *out = own_reason(ctl, u->permissions, wanted);
    for (uint32_t i = 0; *out == NULL && i < u->roles_count; i++) {
        struct user_found role;
        int status = role_read(ctl, u->roles[i], &role);

        if (status != CTL_OK) {
            return status;
        }
        *out = own_reason(ctl, role.user.permissions, wanted);
        if (*out != NULL) {
            *out = ctl_text(ctl, "%s, like %s", *out, role.name);
        }
    }
    return CTL_OK;
}

/* ---- formatting ---- */

static const char *joined(struct ctl *ctl, const char *a, const char *between,
                          const char *b)
{
    return ctl_text(ctl, "%s%s%s", a, a[0] != '\0' && b[0] != '\0' ? between : "", b);
}

static const char *limits_text(struct ctl *ctl, const struct user *u)
{
    const char *requests = "", *connections = "";

    if (u->per_s_max != 0) {
        requests = ctl_text(ctl, "%u requests/s", u->per_s_max);
    }
    if (u->connections_max != 0) {
        connections = ctl_text(ctl, "%u connections", u->connections_max);
    }
    return joined(ctl, requests, ", ", connections);
}

static const char *logins_text(struct ctl *ctl, const struct user *u)
{
    const char *text = "";

    for (uint32_t i = 0; i < u->secrets_count; i++) {
        const struct user_secret *s = &u->secrets[i];
        const char *login = s->kind == USER_SECRET_PASSWORD ? "password" : "secret";

        if (s->until_ms != 0) {
            const char *state = s->until_ms > ctl_clock_ms() ? "until" : "expired";

            login = ctl_text(ctl, "%s %s %s", login, state, ctl_date(ctl, s->until_ms));
        }
        text = joined(ctl, text, ", ", login);
    }
    if (text[0] != '\0') {
        return text;
    }
    if (u->certificates_from_ms == USER_NEVER) {
        return "none (role)";
    }
    return ctl_text(ctl, "certificates since %s",
                    ctl_date(ctl, u->certificates_from_ms));
}

const char *user_text(struct ctl *ctl, const char *name, const struct user *u)
{
    return ctl_text(
        ctl, "%s: %s", name,
        joined(ctl, permissions_text(ctl, u), "; at each node ", limits_text(ctl, u)));
}

/* Returns JSON's null if `ms` is `none_ms`. */
static json_t *time_json(uint64_t ms, uint64_t none_ms)
{
    if (ms == none_ms) {
        return json_null();
    }
    return json_integer((json_int_t)ms);
}

json_t *user_json(const char *name, const struct user *u, uint64_t rev)
{
    json_t *out = json_object(), *secrets = json_array();

    for (uint32_t i = 0; i < u->secrets_count; i++) {
        const struct user_secret *s = &u->secrets[i];
        json_t *one = json_object();

        ctl_json_set(
            one, "kind",
            json_string(s->kind == USER_SECRET_PASSWORD ? "password" : "secret"));
        ctl_json_set(one, "until_ms", time_json(s->until_ms, 0));
        (void)json_array_append_new(secrets, one);
    }
    ctl_json_set(out, "user", json_string(name));
    ctl_json_set(out, "rev", json_integer((json_int_t)rev));
    permissions_json_add(u, out);
    ctl_json_set(out, "secrets", secrets);
    ctl_json_set(out, "certificates_from_ms",
                 time_json(u->certificates_from_ms, USER_NEVER));
    ctl_json_set(out, "limit_per_s", json_integer(u->per_s_max));
    ctl_json_set(out, "connections", json_integer(u->connections_max));
    return out;
}

/* ---- list, can ---- */

static int table_print(struct ctl *ctl, struct kv_bytes table)
{
    static const char *const headings[] = {"USER", "LOGIN", "LIMITS", "PERMISSIONS"};
    struct ctl_table t;

    ctl_table_begin(&t, ctl, USERS_MAX, headings, 4);
    while (table.len > 0) {
        struct user_found f;
        const char *limits, *permissions = "all permissions";
        int status = item_take(ctl, &table, &f);

        if (status != CTL_OK) {
            return status;
        }
        if (ctl->format == CTL_JSON) {
            cluster_find_json_print(ctl, user_json(f.name, &f.user, f.rev));
            continue;
        }
        limits = limits_text(ctl, &f.user);
        if (!user_name_is_reserved(kv_bytes_str(f.name))) {
            permissions = permissions_text(ctl, &f.user);
        }
        ctl_table_row(&t,
                      (const char *[]){f.name, logins_text(ctl, &f.user),
                                       limits[0] != '\0' ? limits : "-", permissions});
    }
    if (ctl->format != CTL_JSON) {
        ctl_table_print(&t);
    }
    return CTL_OK;
}

int user_list(struct ctl *ctl)
{
    const char *name = "";
    const struct kv_result *r;
    int status = CTL_OK;

    if (ctl->words_count > 1) {
        name = ctl->words[1];
        status = user_name_check(name, true);
    }
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(ctl, FIND_STATE, NULL);
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_call(ctl, kv_user_list(kv_str(name)), &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->value.len > 0) {
        status = table_print(ctl, kv_bytes(r->value.data, r->value.len));
    } else if (name[0] != '\0') {
        status = user_missing(name);
    } else {
        status = ctl_fail(
            CTL_OK,
            "there are no users yet; create one: kvctl user add NAME all:PREFIX");
    }
    kv_result_free(r);
    return status;
}

/* Prints the user's own permissions, then those inherited through like:USER. */
static int can_all(struct ctl *ctl, const struct user_found *found)
{
    struct user_found f = *found;
    int status = CTL_OK;

    for (uint32_t i = 0; status == CTL_OK; i++) {
        if (ctl->format == CTL_JSON) {
            cluster_find_json_print(ctl, user_json(f.name, &f.user, f.rev));
        } else {
            printf("%s: %s\n", f.name, permissions_text(ctl, &f.user));
        }
        if (i == found->user.roles_count) {
            break;
        }
        status = role_read(ctl, found->user.roles[i], &f);
    }
    return status;
}

static int can_one(struct ctl *ctl, const struct user_found *f,
                   struct user_permission wanted)
{
    const char *reasons = "", *reason = "";
    uint32_t rest = wanted.actions;
    json_t *out;

    for (; rest != 0; rest &= rest - 1) {
        int status;

        wanted.actions = (uint16_t)(rest & -rest);
        status = user_reason(ctl, &f->user, wanted, &reason);
        if (status != CTL_OK) {
            return status;
        }
        if (reason == NULL) {
            break;
        }
        reasons = joined(ctl, reasons, "; ", reason);
    }
    if (ctl->format == CTL_JSON) {
        out = json_object();
        ctl_json_set(out, "user", json_string(f->name));
        ctl_json_set(out, "can", json_boolean(rest == 0));
        if (rest == 0) {
            ctl_json_set(out, "by", json_string(reasons));
        } else {
            ctl_json_set(out, "lacks", json_string(user_action_word(rest)));
        }
        cluster_find_json_print(ctl, out);
    } else if (rest == 0) {
        printf("yes: %s\n", reasons);
    } else {
        printf("no: %s is denied. %s: %s\n", user_action_word(rest), f->name,
               permissions_text(ctl, &f->user));
    }
    return rest == 0 ? CTL_OK : CTL_NO;
}

int user_can(struct ctl *ctl)
{
    const char *action = ctl->words[2];
    struct user_permission wanted = {0};
    struct user_found f;
    int status = user_name_check(ctl->words[1], false);

    if (action != NULL) {
        wanted.actions = (uint16_t)permissions_actions_parse(action, strlen(action));
        wanted.prefix = kv_bytes_str(ctl->words_count == 4 ? ctl->words[3] : "");
    }
    if (status == CTL_OK && action != NULL &&
        (wanted.actions == 0 ||
         (ctl->words_count == 3 && wanted.actions != USER_ADMIN))) {
        return ctl_fail(
            CTL_USAGE,
            "invalid arguments; use: kvctl user can %s ACTION KEY, with read, write, "
            "delete, lock, watch, all or history; or: kvctl user can %s admin",
            ctl_operand(ctl, ctl->words[1]), ctl_operand(ctl, ctl->words[1]));
    }
    /* These two are of no use without further permissions. */
    if ((wanted.actions & (USER_WATCH | USER_HISTORY)) != 0) {
        wanted.actions |= USER_READ | USER_WATCH;
    }
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(ctl, FIND_STATE, NULL);
    if (status != CTL_OK) {
        return status;
    }
    status = user_read(ctl, ctl->words[1], &f);
    if (status != CTL_OK) {
        return status;
    }
    if (f.rev == 0) {
        return user_missing(f.name);
    }
    if (action == NULL) {
        return can_all(ctl, &f);
    }
    return can_one(ctl, &f, wanted);
}
