/* client/renew.c - kv_lock_renew(): keepalives that renew several leases each.
 *
 * The leases are divided by group. The first of each batch is the keepalive's own lock,
 * and the others travel in its option `under`. A lease that a batch does not confirm
 * gets a keepalive of its own, so its result never depends on another lease. Without a
 * cluster map, every batch has one lease. */
#include "client/client.h"

#include <stdio.h>

#include "rpc/waits.h"

enum {
    /* For names and tokens. A node gives priority only to requests of up to 1 KiB. */
    BATCH_BYTES_MAX = 900,
    LEASE_WIRE_BYTES = 13, /* A lease's size in a request, without its name. */
};

/* The state of one lease. It is the `ctx` of the keepalive that names the lease. */
struct renew_item {
    struct renewal *renewal;
    struct renew_item *next; /* The next lease of the same batch. */
    uint16_t group;
    bool is_assigned; /* To a batch. */
};

struct renewal {
    struct kv_client *client;
    struct kv_lease *leases;
    size_t count;
    kv_renewed callback;
    void *ctx;
    uint64_t deadline_at;
    uint32_t calls_count;      /* In flight. */
    struct renew_item items[]; /* In the order of `leases`. */
};

static struct kv_lease *lease_of(const struct renew_item *p)
{
    return &p->renewal->leases[p - p->renewal->items];
}

static void batch_fail(struct renew_item *first, int error)
{
    for (struct renew_item *p = first; p != NULL; p = p->next) {
        lease_of(p)->error = error;
    }
}

static void on_batch(struct kv_client *c, const struct kv_result *result, void *ctx);

/* Sends one keepalive for `first` and the leases behind it, or sets their errors. */
static void batch_send(struct renew_item *first)
{
    struct renewal *r = first->renewal;
    const struct kv_lease *own = lease_of(first);
    struct kv_call_spec spec = {.request = kv_lock_keepalive(own->name, own->token),
                                .method = RPC_LOCK_KEEPALIVE,
                                .callback = on_batch,
                                .ctx = first};
    uint64_t now = kv_client_now(r->client);
    uint8_t under[RPC_UNDER_BYTES_MAX];
    uint8_t *end = under;
    struct kv_call *call;
    int rc;

    if (r->client->state != CLIENT_OPEN) {
        batch_fail(first, KV_ECLOSED);
        return;
    }
    if (now >= r->deadline_at) {
        batch_fail(first, KV_ETIMEOUT);
        return;
    }
    for (struct renew_item *p = first->next; p != NULL; p = p->next) {
        const struct kv_lease *l = lease_of(p);
        struct rpc_under one = {kv_bytes(l->name.data, l->name.len), l->token};

        end = rpc_under_put(end, &one);
    }
    spec.request.expected = kv_mem(under, (size_t)(end - under));
    spec.request.deadline_ms = (uint32_t)(r->deadline_at - now);
    spec.renews_others = first->next != NULL;
    rc = kv_call_begin(r->client, &spec, &call);
    if (rc != 0) {
        batch_fail(first, rc);
        return;
    }
    r->calls_count++;
}

/* Returns true for an error that one lease can cause for its whole batch. */
static bool may_concern_one(int error)
{
    return error == KV_EFENCED || error == KV_EDENIED || error == KV_EBADREQUEST ||
           error == KV_EDAMAGED;
}

/* Sends a keepalive of its own for each lease from `p` on, unless its bit is set. */
static void singles_send(struct renew_item *p, uint64_t renewed)
{
    for (; p != NULL; renewed >>= 1) {
        struct renew_item *next = p->next;

        p->next = NULL;
        if ((renewed & 1) != 0) {
            lease_of(p)->error = 0;
        } else {
            batch_send(p);
        }
        p = next;
    }
}

static void on_batch(struct kv_client *c, const struct kv_result *result, void *ctx)
{
    struct renew_item *first = ctx;
    struct renewal *r = first->renewal;

    if (result->error == 0) {
        lease_of(first)->error = 0;
        singles_send(first->next, (uint64_t)result->number);
    } else if (first->next != NULL && may_concern_one(result->error)) {
        singles_send(first, 0);
    } else {
        batch_fail(first, result->error);
    }
    r->calls_count--;
    if (r->calls_count == 0) {
        r->callback(c, r->leases, r->count, r->ctx);
        kv_mem_free(r);
    }
}

/* Links later leases of the same group behind `first`, as many as a request holds. */
static void batch_collect(struct renew_item *first)
{
    struct renewal *r = first->renewal;
    size_t bytes = lease_of(first)->name.len + LEASE_WIRE_BYTES;
    struct renew_item *last = first;
    uint32_t others = 0;

    for (struct renew_item *p = first + 1; p < r->items + r->count; p++) {
        if (p->is_assigned || p->group != first->group) {
            continue;
        }
        bytes += lease_of(p)->name.len + LEASE_WIRE_BYTES;
        if (others == RPC_UNDER_MAX || bytes > BATCH_BYTES_MAX) {
            return;
        }
        p->is_assigned = true;
        last->next = p;
        last = p;
        others++;
    }
}

static void batches_send(struct renewal *r)
{
    const struct map *map = r->client->route.map;

    for (size_t i = 0; i < r->count; i++) {
        struct kv_view name = r->leases[i].name;

        r->items[i].renewal = r;
        r->leases[i].error = KV_EUNKNOWN;
        if (map != NULL) {
            r->items[i].group = map_group_for_key(map, kv_bytes(name.data, name.len));
        }
    }
    for (struct renew_item *p = r->items; p < r->items + r->count; p++) {
        if (p->is_assigned) {
            continue;
        }
        if (map != NULL) {
            batch_collect(p);
        }
        batch_send(p);
    }
}

static int refuse(struct kv_client *c, int error, const char *why)
{
    (void)snprintf(c->last_error, sizeof c->last_error, "%s: %s", kv_errname(error),
                   why);
    return error;
}

static int leases_check(struct kv_client *c, const struct kv_lease *leases,
                        size_t count)
{
    if (leases == NULL || count == 0 || count > KV_RENEW_MAX) {
        return refuse(c, KV_EINVAL, "kv_lock_renew() takes 1 to 256 leases");
    }
    for (const struct kv_lease *l = leases; l < leases + count; l++) {
        if (l->name.data == NULL || l->name.len == 0 ||
            l->name.len > KV_LOCK_NAME_BYTES_MAX || l->token == 0) {
            return refuse(c, KV_EINVAL,
                          "a lease needs a lock name of 1 to 256 bytes and a token");
        }
    }
    return 0;
}

int kv_lock_renew(struct kv_client *c, struct kv_lease *leases, size_t count,
                  kv_renewed callback, void *ctx)
{
    struct renewal *r;
    int rc;

    if (callback == NULL || c->own_loop != NULL) {
        return refuse(c, KV_EINVAL,
                      "kv_lock_renew() needs a callback and a client on your own loop");
    }
    rc = kv_fork_enter(c);
    if (rc != 0) {
        return rc;
    }
    rc = leases_check(c, leases, count);
    if (rc != 0) {
        return rc;
    }
    r = kv_mem_zalloc(sizeof *r + count * sizeof r->items[0]);
    if (r == NULL) {
        return refuse(c, KV_ENOMEM, kv_strerror(KV_ENOMEM));
    }
    r->client = c;
    r->leases = leases;
    r->count = count;
    r->callback = callback;
    r->ctx = ctx;
    r->deadline_at = kv_client_now(c) + c->options.deadline_ms;
    batches_send(r);
    if (r->calls_count == 0) { /* No call will invoke the callback. */
        kv_mem_free(r);
        return refuse(c, leases[0].error, kv_strerror(leases[0].error));
    }
    kv_route_refresh(c);
    return 0;
}
