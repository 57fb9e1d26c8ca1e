/* client/kvctl/backup/import_unit.c - one read-modify-write of a file's keys. */
#include "client/kvctl/backup/import_unit.h"

#include <uv.h>

#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/memory.h"
#include "common/io/monotonic.h"

bool unit_add(struct unit *u, const struct record *r)
{
    uint8_t *bytes = u->bytes + u->bytes_count;
    struct record *copy;

    if (u->count == KV_ARRAY_COUNT(u->records) || r->ttl_ms > KV_TTL_MS_MAX ||
        r->key.len + r->value.len > sizeof u->bytes - u->bytes_count) {
        return false;
    }
    u->bytes_count += r->key.len + r->value.len;
    copy = &u->records[u->count++];
    *copy = *r;
    copy->key.data = memcpy(bytes, r->key.data, r->key.len);
    copy->value.data = memcpy(bytes + r->key.len, r->value.data, r->value.len);
    return true;
}

/* Returns true if another line of the same key wins: the last one, or with --missing
 * the first. */
static bool is_superseded(const struct unit *u, uint32_t at, bool first_wins)
{
    struct kv_bytes key = kv_bytes(u->records[at].key.data, u->records[at].key.len);
    uint32_t begin = first_wins ? 0 : at + 1;
    uint32_t end = first_wins ? at : u->count;

    for (uint32_t i = begin; i < end; i++) {
        struct kv_view other = u->records[i].key;

        if (kv_bytes_equal(key, kv_bytes(other.data, other.len))) {
            return true;
        }
    }
    return false;
}

struct plan_key {
    struct plan *plan;
    struct kv_request put;
    enum update_kind kind;
};

/* In ctl's arena, because the gets outlive a plan that a signal has ended. */
struct plan {
    struct updates *updates;
    struct plan_key keys[KV_TXN_OPS_MAX];
    uint32_t count, reading_count;
    const struct kv_result *failure;
};

static void on_get(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct plan_key *k = ctx;
    struct plan *p = k->plan;
    struct ctl *ctl = p->updates->ctl;

    (void)client;
    p->reading_count--;
    if (ctl->ended_by != 0) {
        return;
    }
    uv_stop(ctl_loop_uv(ctl));
    k->kind = update_kind_of(&k->put, r);
    if (!update_get_is_usable(p->updates, r) && p->failure == NULL) {
        p->failure = kv_result_copy(r);
    }
}

static int plan_read(struct plan *p)
{
    struct ctl *ctl = p->updates->ctl;

    for (uint32_t i = 0; i < p->count; i++) {
        int rc = kv_start(ctl->client, update_get(p->updates, &p->keys[i].put), on_get,
                          &p->keys[i]);

        if (rc != 0) {
            return ctl_fail(CTL_DATA, "%s", kv_last_error(ctl->client));
        }
        p->reading_count++;
    }
    while (p->reading_count > 0) {
        (void)uv_run(ctl_loop_uv(ctl), UV_RUN_ONCE);
        ctl->ended_by = ctl_loop_signal(ctl);
        if (ctl->ended_by != 0) {
            return CTL_UNKNOWN;
        }
    }
    return CTL_OK;
}

/* Sets *out_is_done unless a key has changed since it was read. */
static int plan_commit(struct plan *p, struct kv_request request, bool *out_is_done)
{
    struct kv_compare compares[KV_TXN_OPS_MAX];
    struct kv_txn_op puts[KV_TXN_OPS_MAX];
    struct kv_txn txn = {.compares = compares, .then = puts};
    const struct kv_result *r;
    int status;

    for (uint32_t i = 0; i < p->count; i++) {
        const struct plan_key *k = &p->keys[i];

        if (k->put.has_if_rev) { /* --missing */
            compares[txn.compares_count++] =
                (struct kv_compare){.what = KV_WHAT_EXISTS,
                                    .key = k->put.key,
                                    .exists = k->kind == UPDATE_PRESENT};
        } else if (k->kind == UPDATE_UNCHANGED) {
            compares[txn.compares_count++] = (struct kv_compare){
                .what = KV_WHAT_VALUE, .key = k->put.key, .value = k->put.value};
        }
        if (update_writes(k->kind)) {
            puts[txn.then_count++] = (struct kv_txn_op){.op = KV_OP_PUT,
                                                        .key = k->put.key,
                                                        .value = k->put.value,
                                                        .ttl_ms = k->put.ttl_ms};
        }
    }
    if (p->updates->is_dry_run) {
        *out_is_done = true;
        return CTL_OK;
    }
    request.op = KV_OP_TXN;
    request.txn = &txn;
    request.has_if_rev = false;
    status = ctl_loop_call(p->updates->ctl, request, &r);
    if (status != CTL_OK) {
        p->updates->is_unknown = status == CTL_UNKNOWN;
        return status;
    }
    if (r->error != 0) {
        p->updates->is_unknown = r->outcome == KV_UNKNOWN;
        p->failure = r;
        return CTL_OK;
    }
    *out_is_done = r->succeeded;
    kv_result_free(r);
    return CTL_OK;
}

static struct plan *plan_new(const struct unit *u, struct updates *updates,
                             const struct kv_request *put)
{
    struct plan *p = ctl_memory_require(arena_zalloc(&updates->ctl->arena, sizeof *p));

    p->updates = updates;
    for (uint32_t i = 0; i < u->count; i++) {
        struct plan_key *k = &p->keys[p->count];

        if (is_superseded(u, i, put->has_if_rev)) {
            continue;
        }
        *k = (struct plan_key){.plan = p,
                               .put = kv_with_ttl(*put, u->records[i].ttl_ms)};
        k->put.key = u->records[i].key;
        k->put.value = u->records[i].value;
        p->count++;
    }
    return p;
}

int unit_write(const struct unit *u, struct updates *updates,
               const struct kv_request *put, const struct kv_result **out_failure)
{
    struct plan *p = plan_new(u, updates, put);
    uint64_t end_ms = monotonic_ms() + updates->ctl->timeout_ms;
    bool is_done = false;
    int status = CTL_OK;

    while (status == CTL_OK && p->failure == NULL && !is_done) {
        if (monotonic_ms() >= end_ms) {
            return ctl_fail(CTL_REFUSED,
                            "other clients kept changing the file's keys until the "
                            "timeout; repeat the import");
        }
        status = plan_read(p);
        if (status == CTL_OK && p->failure == NULL) {
            status = plan_commit(p, *put, &is_done);
        }
    }
    if (status != CTL_OK) {
        kv_result_free(p->failure);
        return status;
    }
    for (uint32_t i = 0; is_done && i < p->count; i++) {
        update_count(updates, p->keys[i].put.key, p->keys[i].kind);
    }
    *out_failure = p->failure;
    return CTL_OK;
}

/* Only a transaction limits the values that it replaces, and needs the permission to
 * read for --missing. */
bool unit_failure_needs_puts(const struct updates *updates,
                             const struct kv_result *failure)
{
    return failure->error == KV_ERR_TOO_LARGE ||
           (failure->error == KV_ERR_DENIED && failure->op == KV_OP_TXN &&
            ctl_has(updates->ctl, CTL_OPT_MISSING));
}
