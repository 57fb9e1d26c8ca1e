/* server/apply/apply_user.c - stores users in the meta group, one row each.
 *
 * A summary row holds the u32 number of users and the u32 size of the encoded user
 * table (rpc/user.h). Its revision is the revision of the table. */
#include "common/base/err.h"
#include "rpc/user.h"
#include "server/apply/apply_parts.h"

enum {
    SUM_BYTES = 8,
    ITEM_HEAD_BYTES = 13,
};

static const char sum_key[] = "users";

/* Zeroes *out if the row does not exist. */
static int row_get(struct apply *a, uint8_t kind, struct kv_bytes key,
                   struct arena *arena, struct row *out)
{
    int rc = state_get(a->st, kind, key, arena, out);

    if (rc != 0) {
        *out = (struct row){0};
    }
    return rc == KV_ENOTFOUND ? 0 : rc;
}

static uint32_t item_bytes(struct kv_bytes name, struct kv_bytes row)
{
    return row.len == 0 ? 0 : (uint32_t)(ITEM_HEAD_BYTES + name.len + row.len);
}

int apply_users_rev(struct apply *a, struct arena *arena, uint64_t *out_rev)
{
    struct row sum;
    int rc = row_get(a, ROW_META, kv_bytes_str(sum_key), arena, &sum);

    *out_rev = sum.rev;
    return rc;
}

int apply_user_set(struct apply *a, const struct command *c, struct apply_result *out)
{
    uint8_t value[SUM_BYTES] = {0};
    struct row old, sum;
    uint32_t count, bytes;
    bool existed;
    int rc = row_get(a, ROW_USER, c->key, &a->scratch, &old);

    if (rc == 0) {
        rc = row_get(a, ROW_META, kv_bytes_str(sum_key), &a->scratch, &sum);
    }
    if (rc != 0) {
        return rc;
    }
    if (sum.rev != 0 && sum.value.len != SUM_BYTES) {
        return KV_ECORRUPT;
    }
    if (old.rev != c->rev_replaced) { /* Another change of this user came first. */
        out->rev = old.rev;
        return 0;
    }
    if (sum.rev == 0) { /* There has never been a user, so both totals are zero. */
        sum.value = kv_bytes(value, sizeof value);
    }
    count = kv_get_u32le(sum.value.data);
    if (old.rev != 0) {
        count--;
    }
    if (c->value.len > 0) {
        count++;
    }
    bytes = kv_get_u32le(sum.value.data + 4) - item_bytes(c->key, old.value) +
            item_bytes(c->key, c->value);
    if (count > USERS_MAX || bytes > USERS_BYTES_MAX) {
        out->code = KV_ETOOLARGE;
        return 0;
    }
    kv_put_u32le(value, count);
    kv_put_u32le(value + 4, bytes);
    out->swapped = out->is_users = true;
    out->user = (struct apply_user){.by = c->owner, .name = c->key, .after = c->value};
    /* Copy first: old.value may point into memory that the write changes. */
    if (arena_copy(&a->scratch, old.value, &out->user.before) != 0) {
        return KV_ENOMEM;
    }
    if (c->value.len == 0) {
        rc = state_del(a->st, ROW_USER, c->key, &existed);
    } else {
        rc = state_put(a->st, &(struct row){.kind = ROW_USER,
                                            .rev = out->rev,
                                            .key = c->key,
                                            .value = c->value});
    }
    if (rc != 0) {
        return rc;
    }
    return state_put(a->st, &(struct row){.kind = ROW_META,
                                          .rev = out->rev,
                                          .key = kv_bytes_str(sum_key),
                                          .value = kv_bytes(value, SUM_BYTES)});
}
