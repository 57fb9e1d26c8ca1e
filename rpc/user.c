/* rpc/user.c - encodes and validates user rows, and evaluates prefix permissions. */
#include "rpc/user.h"

enum {
    USER_FORMAT = 1,
    USER_HEADER_BYTES = 17,
    USER_SECRET_BYTES = 9 + USER_SALT_BYTES + USER_HASH_BYTES,
};

/* Consumes `len` bytes and returns their address, or NULL if fewer are left. */
static const uint8_t *take(struct kv_bytes *io, size_t len)
{
    const uint8_t *at = io->data;

    if (io->len < len || at == NULL) {
        return NULL;
    }
    *io = kv_bytes(at + len, io->len - len);
    return at;
}

static bool take_name(struct kv_bytes *io, struct kv_bytes *out)
{
    const uint8_t *len = take(io, 1);

    if (len == NULL) {
        *out = kv_bytes(NULL, 0);
        return false;
    }
    *out = kv_bytes(take(io, *len), *len);
    return out->data != NULL;
}

static void append_number(struct buf *b, uint64_t number, size_t bytes)
{
    uint8_t le[8];

    kv_put_u64le(le, number);
    buf_append(b, le, bytes);
}

static bool begins_with(struct kv_bytes key, struct kv_bytes prefix)
{
    return key.len >= prefix.len &&
           (prefix.len == 0 || memcmp(key.data, prefix.data, prefix.len) == 0);
}

bool user_name_is_valid(struct kv_bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] == '\0' ||
            strchr("abcdefghijklmnopqrstuvwxyz0123456789._@-", name.data[i]) == NULL) {
            return false;
        }
    }
    return name.len > 0 && name.len <= USER_NAME_BYTES_MAX &&
           !user_name_is_reserved(name);
}

bool user_name_is_reserved(struct kv_bytes name)
{
    size_t at = strlen(USER_NODE_PREFIX);

    if (!begins_with(name, kv_bytes_str(USER_NODE_PREFIX))) {
        return kv_bytes_equal(name, kv_bytes_str(USER_ROOT));
    }
    if (name.len == at || name.len > at + 10 || name.data[at] == '0') {
        return false;
    }
    while (at < name.len && name.data[at] >= '0' && name.data[at] <= '9') {
        at++;
    }
    return at == name.len;
}

struct kv_bytes user_by_name(struct kv_bytes by, struct kv_bytes *out_permissions)
{
    struct kv_bytes name;

    if (!take_name(&by, &name)) {
        name = kv_bytes(NULL, 0);
        by = kv_bytes(NULL, 0);
    }
    if (out_permissions != NULL) {
        *out_permissions = by;
    }
    return name;
}

const char *user_action_word(uint32_t actions)
{
#define USER_ACTION_WORD(name, bit, word) \
    if ((actions & (bit)) != 0) {         \
        return word;                      \
    }
    USER_ACTION_MAP(USER_ACTION_WORD)
#undef USER_ACTION_WORD
    return "";
}

bool user_permission_next(struct kv_bytes *io_permissions, struct user_permission *out)
{
    const uint8_t *header = take(io_permissions, 4);

    if (header == NULL) {
        return false;
    }
    out->actions = kv_get_u16le(header);
    out->prefix.len = kv_get_u16le(header + 2);
    out->prefix.data = take(io_permissions, out->prefix.len);
    return out->prefix.data != NULL && out->prefix.len <= KV_KEY_BYTES_MAX;
}

void user_permission_append(struct buf *b, struct user_permission right)
{
    KV_ASSERT(right.prefix.len <= KV_KEY_BYTES_MAX);
    append_number(b, right.actions, 2);
    append_number(b, right.prefix.len, 2);
    buf_append_bytes(b, right.prefix);
}

static bool permissions_are_valid(struct kv_bytes permissions)
{
    struct user_permission right;

    for (uint32_t count = 0; permissions.len > 0; count++) {
        if (count == USER_PERMISSIONS_MAX ||
            !user_permission_next(&permissions, &right) || right.actions == 0 ||
            right.actions > USER_ACTIONS ||
            ((right.actions & USER_ADMIN) != 0 && right.prefix.len > 0)) {
            return false;
        }
    }
    return true;
}

static bool take_secret(struct kv_bytes *io, struct user_secret *out)
{
    const uint8_t *at = take(io, USER_SECRET_BYTES);

    if (at == NULL) {
        return false;
    }
    out->kind = at[0];
    out->until_ms = kv_get_u64le(at + 1);
    memcpy(out->salt, at + 9, USER_SALT_BYTES);
    memcpy(out->hash, at + 9 + USER_SALT_BYTES, USER_HASH_BYTES);
    return out->kind == USER_SECRET_GENERATED || out->kind == USER_SECRET_PASSWORD;
}

bool user_decode(struct kv_bytes row, struct user *out)
{
    const uint8_t *at;

    if (row.len > USER_ROW_BYTES_MAX) {
        return false;
    }
    at = take(&row, USER_HEADER_BYTES + 1);
    if (at == NULL || at[0] != USER_FORMAT ||
        at[USER_HEADER_BYTES] > USER_SECRETS_MAX) {
        return false;
    }
    *out = (struct user){.certificates_from_ms = kv_get_u64le(at + 1),
                         .connections_max = kv_get_u32le(at + 9),
                         .per_s_max = kv_get_u32le(at + 13),
                         .secrets_count = at[USER_HEADER_BYTES]};
    for (uint32_t i = 0; i < out->secrets_count; i++) {
        if (!take_secret(&row, &out->secrets[i])) {
            return false;
        }
    }
    at = take(&row, 1);
    if (at == NULL || *at > USER_ROLES_MAX) {
        return false;
    }
    out->roles_count = *at;
    for (uint32_t i = 0; i < out->roles_count; i++) {
        if (!take_name(&row, &out->roles[i]) || !user_name_is_valid(out->roles[i])) {
            return false;
        }
    }
    out->permissions = row;
    return permissions_are_valid(row);
}

void user_encode(struct buf *b, const struct user *u)
{
    KV_ASSERT(u->secrets_count <= USER_SECRETS_MAX && u->roles_count <= USER_ROLES_MAX);
    append_number(b, USER_FORMAT, 1);
    append_number(b, u->certificates_from_ms, 8);
    append_number(b, u->connections_max, 4);
    append_number(b, u->per_s_max, 4);
    append_number(b, u->secrets_count, 1);
    for (uint32_t i = 0; i < u->secrets_count; i++) {
        append_number(b, u->secrets[i].kind, 1);
        append_number(b, u->secrets[i].until_ms, 8);
        buf_append(b, u->secrets[i].salt, USER_SALT_BYTES);
        buf_append(b, u->secrets[i].hash, USER_HASH_BYTES);
    }
    append_number(b, u->roles_count, 1);
    for (uint32_t i = 0; i < u->roles_count; i++) {
        KV_ASSERT(u->roles[i].len <= USER_NAME_BYTES_MAX);
        append_number(b, u->roles[i].len, 1);
        buf_append_bytes(b, u->roles[i]);
    }
    buf_append_bytes(b, u->permissions);
}

bool user_item_next(struct kv_bytes *io_table, struct user_item *out)
{
    const uint8_t *at;

    if (!take_name(io_table, &out->name)) {
        return false;
    }
    at = take(io_table, 12);
    if (at == NULL) {
        return false;
    }
    out->rev = kv_get_u64le(at);
    out->row.len = kv_get_u32le(at + 8);
    out->row.data = take(io_table, out->row.len);
    return out->row.data != NULL;
}

void user_item_append(struct buf *b, const struct user_item *item)
{
    KV_ASSERT(item->name.len <= USER_NAME_BYTES_MAX);
    append_number(b, item->name.len, 1);
    buf_append_bytes(b, item->name);
    append_number(b, item->rev, 8);
    append_number(b, item->row.len, 4);
    buf_append_bytes(b, item->row);
}

uint32_t user_actions_on(struct kv_bytes permissions, struct kv_bytes key)
{
    struct user_permission right;
    uint32_t actions = 0;

    while (user_permission_next(&permissions, &right)) {
        if (begins_with(key, right.prefix)) {
            actions |= right.actions;
        }
    }
    return actions;
}

bool user_span_find(struct kv_bytes permissions, uint32_t action, struct kv_bytes from,
                    uint8_t scratch[KV_KEY_BYTES_MAX], struct kv_bytes *out_until)
{
    struct kv_bytes next = {0};
    struct user_permission right;
    size_t len = SIZE_MAX;

    while (user_permission_next(&permissions, &right)) {
        if ((right.actions & action) == 0) {
            continue;
        }
        if (begins_with(from, right.prefix)) {
            len = KV_MIN(len, right.prefix.len);
        } else if (kv_bytes_compare(from, right.prefix) < 0 &&
                   (next.len == 0 || kv_bytes_compare(right.prefix, next) < 0)) {
            next = right.prefix;
        }
    }
    *out_until = next;
    if (len == SIZE_MAX) {
        return false;
    }
    while (len > 0 && from.data[len - 1] == 0xff) {
        len--;
    }
    if (len > 0) {
        memmove(scratch, from.data, len);
        scratch[len - 1]++;
    }
    *out_until = kv_bytes(scratch, len);
    return true;
}

static bool covers(struct kv_bytes permissions, struct kv_bytes at, struct kv_bytes end,
                   uint32_t action)
{
    uint8_t scratch[KV_KEY_BYTES_MAX];

    while (user_span_find(permissions, action, at, scratch, &at)) {
        if (at.len == 0 || (end.len > 0 && kv_bytes_compare(at, end) >= 0)) {
            return true;
        }
    }
    return false;
}

uint32_t user_actions_over(struct kv_bytes permissions, struct kv_bytes begin,
                           struct kv_bytes end)
{
    uint32_t actions = user_actions_on(permissions, begin);

    for (uint32_t action = 1; action <= actions; action <<= 1) {
        if ((actions & action) != 0 && !covers(permissions, begin, end, action)) {
            actions &= ~action;
        }
    }
    return actions;
}

uint32_t user_actions_within(struct kv_bytes permissions, struct kv_bytes begin,
                             struct kv_bytes end)
{
    struct user_permission right;
    uint32_t actions = 0;

    while (user_permission_next(&permissions, &right)) {
        if (begins_with(begin, right.prefix) ||
            (kv_bytes_compare(begin, right.prefix) < 0 &&
             (end.len == 0 || kv_bytes_compare(right.prefix, end) < 0))) {
            actions |= right.actions;
        }
    }
    return actions;
}

/* ---- advice ---- */

bool user_prefix_is_word(struct kv_bytes prefix)
{
    for (size_t i = 0; i < prefix.len; i++) {
        if (prefix.data[i] <= ' ' || prefix.data[i] > '~' ||
            strchr("!\"#$&'()*;<>?[\\]`|~", prefix.data[i]) != NULL) {
            return false;
        }
    }
    return prefix.len <= USER_NAME_BYTES_MAX;
}

const char *user_permission_advise(uint32_t actions, struct kv_bytes key,
                                   char out[USER_ADVICE_BYTES])
{
    const uint8_t *slash = key.len > 0 ? memrchr(key.data, '/', key.len) : NULL;
    char *end = out;

    for (uint32_t rest = actions; rest != 0; rest &= rest - 1) {
        end = stpcpy(end, user_action_word(rest));
        end = stpcpy(end, (rest & (rest - 1)) != 0 ? "," : ":");
    }
    if (slash != NULL) {
        key.len = (size_t)(slash - key.data) + 1;
    }
    if (key.len > 0) {
        (void)shell_quote(user_prefix_is_word(key) ? key : kv_bytes_str("PREFIX"), end,
                          USER_ADVICE_BYTES - (size_t)(end - out));
    }
    return out;
}
