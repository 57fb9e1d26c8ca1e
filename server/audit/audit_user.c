/* server/audit/audit_user.c - describes a change to a user in the syntax of `kvctl
 * user`.
 *
 *   shop add all:shop/ like:web; secret          shop allow read:pay/; revoke admin */
#include "server/audit/audit_internal.h"

#include <stdio.h>

#include "server/apply/apply.h"

struct printer {
    struct buf *b;
    const char *verb; /* Printed before the next word, unless NULL. */
    bool has_output;
};

static void put(struct printer *t, const char *text)
{
    audit_put_text(t->b, kv_bytes_str(text));
}

static void verb_put(struct printer *t, const char *verb)
{
    put(t, t->has_output ? "; " : " ");
    put(t, verb);
    t->has_output = true;
    t->verb = NULL;
}

static void word_begin(struct printer *t)
{
    if (t->verb != NULL) {
        verb_put(t, t->verb);
    }
    put(t, " ");
}

/* ---- permissions ---- */

/* Escapes spaces, which would otherwise end the prefix. */
static void prefix_put(struct printer *t, struct kv_bytes prefix)
{
    for (size_t i = 0; i < prefix.len; i++) {
        if (prefix.data[i] == ' ') {
            buf_append_bytes(t->b, kv_bytes_str("\\\\x20"));
        } else {
            audit_put_text(t->b, kv_bytes(prefix.data + i, 1));
        }
    }
}

static void permission_put(struct printer *t, uint32_t actions, struct kv_bytes prefix)
{
    const char *between = "";
    uint32_t left = actions;

    word_begin(t);
    if ((actions & USER_ALL) == USER_ALL) {
        put(t, "all");
        left &= ~(uint32_t)USER_ALL;
        between = ",";
    }
    for (; left != 0; left &= left - 1) {
        put(t, between);
        put(t, user_action_word(left));
        between = ",";
    }
    put(t, actions == USER_ADMIN ? "" : ":");
    prefix_put(t, prefix);
}

static uint32_t actions_at(struct kv_bytes permissions, struct kv_bytes prefix)
{
    struct user_permission permission;
    uint32_t actions = 0;

    while (user_permission_next(&permissions, &permission)) {
        if (kv_bytes_equal(permission.prefix, prefix)) {
            actions |= permission.actions;
        }
    }
    return actions;
}

static bool has_role(const struct user *u, struct kv_bytes name)
{
    for (uint32_t i = 0; i < u->roles_count; i++) {
        if (kv_bytes_equal(u->roles[i], name)) {
            return true;
        }
    }
    return false;
}

/* Prints the permissions and roles that `one` has and `other` lacks. */
static void difference_put(struct printer *t, const struct user *one,
                           const struct user *other)
{
    struct kv_bytes rest = one->permissions;
    struct user_permission permission;

    while (user_permission_next(&rest, &permission)) {
        uint32_t actions =
            permission.actions & ~actions_at(other->permissions, permission.prefix);

        if (actions != 0) {
            permission_put(t, actions, permission.prefix);
        }
    }
    for (uint32_t i = 0; i < one->roles_count; i++) {
        if (!has_role(other, one->roles[i])) {
            word_begin(t);
            put(t, "like:");
            audit_put_text(t->b, one->roles[i]);
        }
    }
}

/* ---- credentials and limits ---- */

static const struct user_secret *secret_find(const struct user *u,
                                             const struct user_secret *s)
{
    for (uint32_t i = 0; i < u->secrets_count; i++) {
        if (memcmp(u->secrets[i].salt, s->salt, sizeof s->salt) == 0 &&
            memcmp(u->secrets[i].hash, s->hash, sizeof s->hash) == 0) {
            return &u->secrets[i];
        }
    }
    return NULL;
}

static void secrets_put(struct printer *t, const struct user *old,
                        const struct user *now)
{
    for (uint32_t i = 0; i < now->secrets_count; i++) {
        const struct user_secret *s = &now->secrets[i], *was = secret_find(old, s);

        if (was == NULL) {
            verb_put(t,
                     s->kind == USER_SECRET_GENERATED ? "secret" : "secret --password");
        } else if (was->until_ms != s->until_ms) {
            bool is_sooner =
                s->until_ms != 0 && (was->until_ms == 0 || s->until_ms < was->until_ms);

            verb_put(t, is_sooner ? "an old secret ends sooner"
                                  : "an old secret ends later");
        }
    }
    for (uint32_t i = 0; i < old->secrets_count; i++) {
        if (secret_find(now, &old->secrets[i]) == NULL) {
            verb_put(t, "an old secret is gone");
        }
    }
}

static void limit_put(struct printer *t, const char *option, uint32_t old, uint32_t now,
                      const char *unit)
{
    char text[48];

    if (old != now) {
        (void)snprintf(text, sizeof text, "%s %u%s", option, now, unit);
        verb_put(t, text);
    }
}

static void change_put(struct printer *t, const struct apply_user *u)
{
    bool is_added = u->before.len == 0 && !user_name_is_reserved(u->name);
    struct user old = {0}, now;

    if (!user_decode(u->after, &now)) {
        verb_put(t, "del");
        return;
    }
    if (!user_decode(u->before, &old)) {
        old = (struct user){0};
    }
    t->verb = "allow";
    if (is_added) {
        verb_put(t, "add");
    }
    difference_put(t, &now, &old);
    t->verb = "revoke";
    difference_put(t, &old, &now);
    if (!is_added && now.certificates_from_ms != old.certificates_from_ms) {
        if (now.certificates_from_ms == USER_NEVER) {
            verb_put(t, "no certificate counts");
        } else if (now.certificates_from_ms > old.certificates_from_ms) {
            verb_put(t, "cut");
        } else {
            verb_put(t, "more certificates count");
        }
    }
    secrets_put(t, &old, &now);
    limit_put(t, "--connections", old.connections_max, now.connections_max, "");
    limit_put(t, "--limit", old.per_s_max, now.per_s_max, "/s");
    if (!t->has_output) {
        verb_put(t, "is as before");
    }
}

void audit_user_changed(struct node *n, raft_index index, const struct apply_result *r)
{
    struct audit *a = n->auth != NULL ? n->auth->audit : NULL;
    struct printer t;

    if (a == NULL) {
        return;
    }
    t = (struct printer){
        .b = audit_begin(a, &(struct audit_who){.name = r->user.by}, "user.set")};
    buf_append_bytes(t.b, kv_bytes_str(",\"what\":\""));
    audit_put_text(t.b, r->user.name);
    change_put(&t, &r->user);
    buf_append_bytes(t.b, kv_bytes_str("\""));
    audit_put_outcome(t.b, 0);
    audit_put_number(t.b, "rev", r->rev);
    audit_queue(a, AUDIT_ADMIN,
                (struct audit_record){.users_rev = r->rev,
                                      .is_replayed = index <= a->replayed});
}
