/* client/kvctl/auth/permissions.c - parses, edits and formats a user's permissions. */
#include "client/kvctl/auth/permissions.h"

#include <strings.h>

#include "rpc/limits.h"

/* ---- parsing ---- */

uint32_t permissions_actions_parse(const char *text, size_t len)
{
    uint32_t actions = 0;

    for (size_t at = 0; at <= len;) {
        size_t part = KV_MIN(strcspn(text + at, ",+"), len - at);
        uint32_t found = 0;

        if (part == 3 && strncasecmp(text + at, "all", 3) == 0) {
            found = USER_ALL;
        }
        for (uint32_t bit = 1; bit < USER_ACTIONS; bit <<= 1) {
            const char *word = user_action_word(bit);

            if (strlen(word) == part && strncasecmp(text + at, word, part) == 0) {
                found |= bit;
            }
        }
        if (found == 0) {
            return 0;
        }
        actions |= found;
        at += part + 1;
    }
    return actions;
}

static int word_wrong(struct ctl *ctl, const char *word)
{
    if (ctl_has(ctl, CTL_OPT_PASSWORD)) { /* Do not echo what may be the password. */
        return ctl_fail(
            CTL_USAGE,
            "an argument is not a permission. --password takes no value: it prompts, "
            "or reads stdin. See: kvctl help user");
    }
    return ctl_fail(
        CTL_USAGE,
        "\"%s\" is not a permission; use admin, like:USER, or ACTIONS:PREFIX with "
        "read, write, delete, lock, watch, all, history or audit (read,watch:pay/)",
        word);
}

int permissions_parse(struct ctl *ctl, const char *word, struct user_permission *out)
{
    size_t actions_len = strcspn(word, ":");
    const char *prefix = word[actions_len] == ':' ? word + actions_len + 1 : "";
    size_t len = strlen(prefix);
    uint8_t *bytes = arena_alloc(&ctl->arena, len + 1);

    *out = (struct user_permission){
        (uint16_t)permissions_actions_parse(word, actions_len), kv_bytes_str(prefix)};
    if (strncmp(word, "like:", 5) == 0 && user_name_is_valid(out->prefix)) {
        return CTL_OK;
    }
    if (out->actions == 0 || (word[actions_len] != ':' && out->actions != USER_ADMIN)) {
        return word_wrong(ctl, word);
    }
    if ((out->actions & USER_ADMIN) != 0 && len > 0) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\": admin takes no prefix; give it as a separate argument",
                        word);
    }
    if (len > 0 && prefix[len - 1] == '*') {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\": a prefix needs no wildcard, since it covers all keys that begin "
            "with it; write %.*s (a literal * is \\x2a)",
            word, (int)strlen(word) - 1, word);
    }
    if (bytes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    out->prefix = kv_bytes(bytes, ctl_unescape(prefix, bytes, len));
    if (out->prefix.len > KV_KEY_BYTES_MAX) {
        return ctl_fail(CTL_USAGE, "the prefix has %zu bytes, but a key has at most %d",
                        out->prefix.len, (int)KV_KEY_BYTES_MAX);
    }
    return CTL_OK;
}

/* ---- changing ---- */

static uint32_t role_find(const struct user *u, struct kv_bytes name)
{
    uint32_t i = 0;

    while (i < u->roles_count && !kv_bytes_equal(u->roles[i], name)) {
        i++;
    }
    return i;
}

/* Grants or revokes actions on a prefix. *out_before receives its previous actions. */
static int prefix_change(struct ctl *ctl, struct user *u, struct user_permission change,
                         bool gives, uint32_t *out_before)
{
    struct kv_bytes rest = u->permissions;
    struct user_permission grant;
    uint32_t count = 0;
    bool is_given = !gives;
    struct buf b;
    int rc;

    *out_before = 0;
    buf_init(&b, (size_t)2 * USER_ROW_BYTES_MAX);
    while (user_permission_next(&rest, &grant)) {
        if (kv_bytes_equal(grant.prefix, change.prefix)) {
            *out_before |= grant.actions;
            if (gives) {
                grant.actions |= change.actions;
            } else {
                grant.actions &= (uint16_t)~change.actions;
            }
            is_given = true;
        }
        /* An entry that has lost its last action is dropped. */
        if (grant.actions != 0) {
            user_permission_append(&b, grant);
            count++;
        }
    }
    if (!is_given) {
        user_permission_append(&b, change);
        count++;
    }
    u->permissions = kv_bytes("", 0);
    rc = b.error;
    if (rc == 0 && b.len > 0) {
        rc = arena_copy(&ctl->arena, buf_bytes(&b), &u->permissions);
    }
    buf_close(&b);
    if (count > USER_PERMISSIONS_MAX || u->permissions.len > USER_ROW_BYTES_MAX) {
        return ctl_fail(
            CTL_USAGE,
            "a user can have at most %d prefixes and %d bytes; move some permissions "
            "to a role: kvctl user add ROLE --no-login",
            USER_PERMISSIONS_MAX, USER_ROW_BYTES_MAX);
    }
    if (rc != 0) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    return CTL_OK;
}

int permissions_allow(struct ctl *ctl, struct user *u, struct user_permission grant)
{
    uint32_t before;

    if (grant.actions != 0) {
        return prefix_change(ctl, u, grant, true, &before);
    }
    if (role_find(u, grant.prefix) < u->roles_count) {
        return CTL_OK;
    }
    if (u->roles_count == USER_ROLES_MAX) {
        return ctl_fail(CTL_USAGE, "a user can inherit from at most %d users or roles",
                        USER_ROLES_MAX);
    }
    u->roles[u->roles_count++] = grant.prefix;
    return CTL_OK;
}

int permissions_revoke(struct ctl *ctl, struct user *u, struct user_permission grant,
                       bool *out_had)
{
    uint32_t before, at;
    int status;

    if (grant.actions != 0) {
        status = prefix_change(ctl, u, grant, false, &before);
        *out_had = (before & grant.actions) != 0;
        return status;
    }
    at = role_find(u, grant.prefix);
    *out_had = at < u->roles_count;
    if (*out_had) {
        u->roles_count--;
        memmove(u->roles + at, u->roles + at + 1,
                (u->roles_count - at) * sizeof *u->roles);
    }
    return CTL_OK;
}

/* ---- formatting ---- */

static const char *bytes_text(struct ctl *ctl, struct kv_bytes bytes)
{
    return ctl_escape(ctl, kv_mem(bytes.data, bytes.len));
}

const char *permissions_one_text(struct ctl *ctl, struct user_permission grant)
{
    uint32_t on_keys = grant.actions & ~(uint32_t)USER_ADMIN;
    const char *text = "";

    if (grant.actions == 0) {
        return ctl_text(ctl, "like %s", bytes_text(ctl, grant.prefix));
    }
    if (on_keys == 0) {
        return "admin";
    }
    if (on_keys != grant.actions) {
        text = "admin; ";
    }
    for (uint32_t rest = on_keys; rest != 0; rest &= rest - 1) {
        text = ctl_text(ctl, "%s%s ", text, user_action_word(rest));
    }
    if (grant.prefix.len == 0) {
        return ctl_text(ctl, "%s(all keys)", text);
    }
    return ctl_text(ctl, "%s%s", text, ctl_quoted(ctl, bytes_text(ctl, grant.prefix)));
}

const char *permissions_text(struct ctl *ctl, const struct user *u)
{
    struct kv_bytes rest = u->permissions;
    struct user_permission grant;
    const char *text;
    struct buf b;

    buf_init(&b, (size_t)16 * USER_ROW_BYTES_MAX);
    for (uint32_t i = 0; i < u->roles_count || user_permission_next(&rest, &grant);
         i++) {
        if (i < u->roles_count) {
            grant = (struct user_permission){0, u->roles[i]};
        }
        if (i > 0) {
            buf_append(&b, "; ", 2);
        }
        buf_append_bytes(&b, kv_bytes_str(permissions_one_text(ctl, grant)));
    }
    if (b.len == 0) {
        text = "no permissions";
    } else {
        text = ctl_text(ctl, "%.*s", (int)b.len, (const char *)b.data);
    }
    buf_close(&b);
    return text;
}

void permissions_json_add(const struct user *u, json_t *out)
{
    json_t *roles = json_array(), *permissions = json_array();
    struct kv_bytes rest = u->permissions;
    struct user_permission grant;

    for (uint32_t i = 0; i < u->roles_count; i++) {
        (void)json_array_append_new(
            roles, json_stringn((const char *)u->roles[i].data, u->roles[i].len));
    }
    while (user_permission_next(&rest, &grant)) {
        json_t *one = json_object(), *actions = json_array();

        for (uint32_t bits = grant.actions; bits != 0; bits &= bits - 1) {
            (void)json_array_append_new(actions, json_string(user_action_word(bits)));
        }
        ctl_json_set(one, "actions", actions);
        ctl_json_bytes(one, "prefix", kv_mem(grant.prefix.data, grant.prefix.len));
        (void)json_array_append_new(permissions, one);
    }
    ctl_json_set(out, "like", roles);
    ctl_json_set(out, "rights", permissions);
}
