/* client/kvctl/backup/backup_users.c - backs up the user table.
 *
 * A watch does not report users. A continuous backup checks the table's revision for
 * each recovery point. Each change file begins with the whole table, and then gets the
 * rows that have changed, or the whole table again if a user was removed. */
#include "client/kvctl/backup/backup_take.h"
#include "rpc/user.h"

static const json_t *written_find(const struct backup *b, const struct user_item *item)
{
    return json_object_getn(b->users, (const char *)item->name.data, item->name.len);
}

static bool has_removal(const struct backup *b, struct kv_bytes table)
{
    size_t left = json_object_size(b->users);
    struct user_item item;

    while (user_item_next(&table, &item)) {
        if (written_find(b, &item) != NULL) {
            left--;
        }
    }
    return left > 0;
}

static void user_write(struct backup *b, const struct user_item *item)
{
    const json_t *written = written_find(b, item);
    json_t *row;

    if (written != NULL &&
        kv_bytes_equal(item->row, kv_bytes(json_string_value(written),
                                           json_string_length(written)))) {
        return;
    }
    backup_write_line(&b->writer, &(struct backup_line){
                                      .kind = BACKUP_USER,
                                      .key = kv_mem(item->name.data, item->name.len),
                                      .value = kv_mem(item->row.data, item->row.len)});
    if (b->users == NULL) {
        return;
    }
    row = json_stringn_nocheck((const char *)item->row.data, item->row.len);
    if (json_object_setn_new_nocheck(b->users, (const char *)item->name.data,
                                     item->name.len, row) != 0) {
        b->is_starved = true;
    }
}

/* `r` is the result of user.list. */
static int table_write(struct backup *b, const struct kv_result *r)
{
    struct kv_bytes table = kv_bytes(r->value.data, r->value.len);
    struct user_item item;

    if (b->users != NULL) {
        if (r->rev <= b->users_rev) {
            return CTL_OK; /* This node lags behind the one that was asked before. */
        }
        if (b->users_rev == 0 || has_removal(b, table)) {
            backup_write_line(&b->writer,
                              &(struct backup_line){.kind = BACKUP_USERS_RESET});
            (void)json_object_clear(b->users);
        }
        b->users_rev = r->rev;
    }
    while (table.len > 0) {
        if (!user_item_next(&table, &item)) {
            return ctl_fail(CTL_DATA,
                            "cannot decode the user table; is kvd newer than kvctl?");
        }
        user_write(b, &item);
    }
    return CTL_OK;
}

int backup_users_take(struct backup *b, bool writes)
{
    struct kv_request request = kv_user_list(kv_str(""));
    const struct kv_result *r;
    int status = backup_ask(b, kv_auth_status(), 0, &r);
    bool has_news;

    if (status != CTL_OK) {
        return status;
    }
    has_news = r->door->users_rev > b->users_rev;
    kv_result_free(r);
    if (!has_news) {
        return CTL_OK;
    }
    request.with_hashes = true;
    status = backup_ask(b, request, KV_ERR_DENIED, &r);
    if (status != CTL_OK) {
        return status;
    }
    if (r->error != 0) {
        status = backup_denied(b, "permission to read the users");
    } else if (writes) {
        status = table_write(b, r);
    }
    kv_result_free(r);
    return status;
}
