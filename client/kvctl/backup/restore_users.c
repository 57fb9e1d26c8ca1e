/* client/kvctl/backup/restore_users.c - restores the users of a backup.
 *
 * An existing user is left unchanged, since that may be the user who runs the restore.
 * Rows of nodes describe other machines and are skipped. Root's row comes last, because
 * it may revoke the certificate of this run; a revoked certificate must not become
 * valid again. */
#include "client/kvctl/backup/restore.h"
#include "rpc/user.h"

/* The order of restoring: a user or role must exist before others inherit from it. */
enum pass {
    PASS_PLAIN,
    PASS_WITH_ROLES,
    PASS_ROOT,
    PASS_NEVER,
};

static enum pass pass_of(const struct user_item *item)
{
    struct user user;

    if (user_name_is_reserved(item->name)) {
        if (kv_bytes_equal(item->name, kv_bytes_str(USER_ROOT))) {
            return PASS_ROOT;
        }
        return PASS_NEVER;
    }
    if (user_decode(item->row, &user) && user.roles_count > 0) {
        return PASS_WITH_ROLES;
    }
    return PASS_PLAIN;
}

uint32_t restore_users_count(const struct source *s)
{
    struct kv_bytes table = buf_bytes(&s->users);
    struct user_item item;
    uint32_t count = 0;

    while (user_item_next(&table, &item)) {
        if (pass_of(&item) < PASS_ROOT) {
            count++;
        }
    }
    return count;
}

int restore_users_check(struct ctl *ctl, const struct source *s)
{
    uint32_t count = restore_users_count(s);

    if (count == 0 || kv_user(ctl->client)[0] != '\0') {
        return CTL_OK;
    }
    return ctl_fail(
        CTL_REFUSED,
        "the backup has %s, and restoring users requires an administrator logged in "
        "over TLS (see kvctl help cert). To load only the keys: kvctl import %s",
        restore_count(ctl, count, "user"), s->word);
}

/* True if `shown`, from user.list, is the same row. user.list zeroes the hashes, but
 * the salts identify the secrets. */
static bool is_same(struct kv_bytes row, struct kv_bytes shown)
{
    struct user user;
    struct buf b;
    bool is;

    if (!user_decode(row, &user)) {
        return false;
    }
    for (uint32_t i = 0; i < user.secrets_count; i++) {
        memset(user.secrets[i].hash, 0, USER_HASH_BYTES);
    }
    buf_init(&b, USER_ROW_BYTES_MAX);
    user_encode(&b, &user);
    is = b.error == 0 && kv_bytes_equal(buf_bytes(&b), shown);
    buf_close(&b);
    return is;
}

/* Sets *out_is_put if this run or an earlier one has created the row. */
static int user_put(struct ctl *ctl, const struct user_item *item, bool *out_is_put)
{
    struct kv_view name = kv_mem(item->name.data, item->name.len);
    struct kv_request request =
        kv_user_set(name, kv_mem(item->row.data, item->row.len));
    const struct kv_result *r = NULL;
    int status;

    request.has_if_rev = true;
    status = restore_call(ctl, request, &r);
    *out_is_put = status == CTL_OK && r->swapped;
    kv_result_free(r);
    if (status != CTL_OK || *out_is_put) {
        return status;
    }
    status = restore_call(ctl, kv_user_list(name), &r);
    if (status == CTL_OK) {
        struct kv_bytes table = kv_bytes(r->value.data, r->value.len);
        struct user_item there;

        *out_is_put = user_item_next(&table, &there) && is_same(item->row, there.row);
        kv_result_free(r);
    }
    return status;
}

int restore_users_put(struct ctl *ctl, const struct source *s, json_t *put,
                      json_t *kept)
{
    bool is_root = strcmp(kv_user(ctl->client), USER_ROOT) == 0;
    int status = CTL_OK;

    for (enum pass pass = PASS_PLAIN; pass < PASS_NEVER; pass++) {
        struct kv_bytes table = buf_bytes(&s->users);
        struct user_item item;

        while (status == CTL_OK && user_item_next(&table, &item)) {
            bool is_put = false;

            if (pass_of(&item) != pass) {
                continue;
            }
            if (pass != PASS_ROOT || is_root) { /* Only root may change root. */
                status = user_put(ctl, &item, &is_put);
            }
            (void)json_array_append_new(
                is_put ? put : kept,
                json_stringn((const char *)item.name.data, item.name.len));
        }
    }
    return status;
}
