/* server/auth/users.c - one allocation holds the accounts and the bytes that they point
 * into. */
#include "server/auth/users.h"

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/err.h"

_Static_assert(USERS_MAX <= UINT16_MAX, "an account index fits in uint16_t");

/* Validates the table and counts its users. Returns false if it is malformed. */
static bool table_count(struct kv_bytes table, uint32_t *out)
{
    struct kv_bytes last = {0};
    struct user_item item;
    struct user row;

    for (*out = 0; table.len > 0; ++*out) {
        if (*out == USERS_MAX || !user_item_next(&table, &item) ||
            item.name.len > USER_NAME_BYTES_MAX ||
            kv_bytes_compare(last, item.name) >= 0 || !user_decode(item.row, &row)) {
            return false;
        }
        last = item.name;
    }
    return true;
}

static void account_fill(const struct users *u, struct account *a,
                         const struct users *before)
{
    const struct account *old = users_find(before, a->item.name);
    struct user row = users_row(a);

    a->permissions = row.permissions;
    a->connections_max = row.connections_max;
    a->per_s_max = row.per_s_max;
    for (uint32_t i = 0; i < row.secrets_count; i++) {
        a->has_expiring_secret |= row.secrets[i].until_ms != 0;
    }
    for (uint32_t i = 0; i < row.roles_count; i++) {
        const struct account *role = users_find(u, row.roles[i]);

        if (role != NULL) {
            a->roles[a->roles_count++] = (uint16_t)(role - u->accounts);
        }
    }
    if (old != NULL) {
        a->requests = old->requests;
        a->leases = old->leases;
        a->second_ms = old->second_ms;
    }
}

int users_init(struct users *u, struct kv_bytes table, uint64_t rev,
               const struct users *before)
{
    struct users made = {.rev = rev, .bytes = (uint32_t)table.len};

    if (!table_count(table, &made.count)) {
        return KV_EPROTO;
    }
    if (made.count > 0) {
        made.accounts = kv_mem_zalloc(made.count * sizeof *made.accounts + table.len);
        if (made.accounts == NULL) {
            return KV_ENOMEM;
        }
        table.data = memcpy(made.accounts + made.count, table.data, table.len);
    }
    for (uint32_t i = 0; i < made.count; i++) {
        bool has_item = user_item_next(&table, &made.accounts[i].item);

        KV_ASSERT(has_item); /* table_count() has checked the table. */
    }
    for (uint32_t i = 0; i < made.count; i++) {
        account_fill(&made, &made.accounts[i], before);
    }
    *u = made;
    return 0;
}

void users_close(struct users *u)
{
    kv_mem_free(u->accounts);
    *u = (struct users){0};
}

struct account *users_find(const struct users *u, struct kv_bytes name)
{
    uint32_t begin = 0, end = u->count;

    while (begin < end) {
        uint32_t middle = (begin + end) / 2;
        int order = kv_bytes_compare(name, u->accounts[middle].item.name);

        if (order == 0) {
            return &u->accounts[middle];
        }
        if (order > 0) {
            begin = middle + 1;
        } else {
            end = middle;
        }
    }
    return NULL;
}

struct user users_row(const struct account *a)
{
    struct user row;
    bool is_valid = user_decode(a->item.row, &row);

    KV_ASSERT(is_valid); /* table_count() has checked the row. */
    return row;
}

struct kv_bytes users_permissions(const struct users *u, const struct account *a,
                                  uint8_t scratch[USER_BY_BYTES_MAX])
{
    size_t len = a->permissions.len;

    if (a->roles_count == 0) {
        return a->permissions;
    }
    memcpy(scratch, a->permissions.data, len);
    for (uint32_t i = 0; i < a->roles_count; i++) {
        struct kv_bytes more = u->accounts[a->roles[i]].permissions;

        memcpy(scratch + len, more.data, more.len);
        len += more.len;
    }
    return kv_bytes(scratch, len);
}

static bool spend(struct account *a, uint32_t *spent, uint64_t now_ms)
{
    if (a->per_s_max == 0) {
        return true;
    }
    if (now_ms - a->second_ms >= MS_PER_S) {
        a->second_ms = now_ms;
        a->requests = a->leases = 0;
    }
    if (*spent >= a->per_s_max) {
        return false;
    }
    (*spent)++;
    return true;
}

bool users_spend(struct account *a, uint64_t now_ms)
{
    return spend(a, &a->requests, now_ms);
}

bool users_spend_lease(struct account *a, uint64_t now_ms)
{
    return spend(a, &a->leases, now_ms);
}
