/* server/lock/group_waits.c - a leader's side of deadlock detection
 * (server/lock/deadlock.h): reports the waiters of its locks and cancels victims. */
#include "server/lock/group_lock.h"

#include <stdlib.h>

#include "rpc/waits.h"
#include "server/apply/fields.h"
#include "server/lock/deadlock.h"

enum {
    WAITS_LIST_BYTES_MAX = 512 * 1024,      /* A longer list is truncated. */
    WAITS_ROWS_BYTES_MAX = 8 * 1024 * 1024, /* Lock rows read per list. */
    WAITS_SCAN_MS = 250,                    /* Minimum interval between scans. */
};

/* True for a waiter that is not being cancelled. Unless `is_all`, the waiter must also
 * hold other locks (option `under`). */
static bool is_listed(const struct lease *l, bool is_all)
{
    return l != NULL && !l->is_holder && l->id != LEASE_FOLLOWER && !l->deciding &&
           l->deadlock.len == 0 && (is_all || l->under.len > 0);
}

/* ---- notifying meta ---- */

void group_waits_flush(struct group *g)
{
    struct leases *t = &g->lock_state->leases;
    uint64_t since_ms = UINT64_MAX;

    if (t->tell_ms == 0 || g->now_ms < t->tell_ms) {
        return;
    }
    for (uint32_t i = 0; i < t->count; i++) {
        if (is_listed(t->heap[i], false)) {
            since_ms = KV_MIN(since_ms, t->heap[i]->since_ms);
        }
    }
    if (since_ms == UINT64_MAX) {
        t->tell_ms = 0;
    } else if (since_ms + DEADLOCK_OLD_MS > g->now_ms) {
        t->tell_ms = KV_MAX(since_ms + DEADLOCK_OLD_MS, g->now_ms + WAITS_SCAN_MS);
    } else {
        t->tell_ms = g->now_ms + DEADLOCK_OLD_MS;
        deadlock_notify(g->node, g->id);
    }
}

/* ---- listing ---- */

static struct kv_bytes who_of(const struct lock_claim *c)
{
    struct kv_bytes who = c->value.len > 0 ? c->value : c->owner;

    return kv_bytes(who.data, KV_MIN(who.len, (size_t)RPC_WAIT_WHO_BYTES_MAX));
}

/* Appends one lock with its holders and waiters. Returns false if the list is full. */
static bool lock_list(struct group *g, struct kv_bytes name, const struct lock *lock,
                      bool is_all, struct buf *b)
{
    rpc_wait_append(b, &(struct rpc_wait){.kind = RPC_WAIT_LOCK,
                                          .number = (uint16_t)lock->permits,
                                          .text = name});
    for (uint32_t i = 0; i < lock->holders_count; i++) {
        rpc_wait_append(b, &(struct rpc_wait){.kind = RPC_WAIT_HOLDER,
                                              .id = lock->claims[i].id,
                                              .text = who_of(&lock->claims[i])});
    }
    for (uint32_t i = 0; i < lock->waiters_count; i++) {
        const struct lock_claim *c = lock_waiter(lock, i);
        const struct lease *l = leases_find(&g->lock_state->leases, name, c->id);

        if (b->len >= WAITS_LIST_BYTES_MAX) {
            return false;
        }
        if (is_listed(l, is_all)) {
            uint64_t age_ms = KV_MIN(g->now_ms - l->since_ms, (uint64_t)UINT32_MAX);

            rpc_wait_append(b, &(struct rpc_wait){.kind = RPC_WAIT_WAITER,
                                                  .is_asked = l->req != NULL,
                                                  .number = (uint16_t)(i + 1),
                                                  .age_ms = (uint32_t)age_ms,
                                                  .id = c->id,
                                                  .text = who_of(c),
                                                  .under = l->under});
        }
    }
    return true;
}

static int name_compare(const void *a, const void *b)
{
    return kv_bytes_compare(*(const struct kv_bytes *)a, *(const struct kv_bytes *)b);
}

static int waits_list(struct group *g, bool is_all, struct buf *b)
{
    const struct leases *t = &g->lock_state->leases;
    struct kv_bytes *names = kv_mem_zalloc((t->count + 1) * sizeof *names);
    size_t count = 0, read = 0;
    struct arena row;
    int rc = 0;

    if (names == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < t->count; i++) {
        if (is_listed(t->heap[i], is_all)) {
            names[count++] = t->heap[i]->name;
        }
    }
    qsort(names, count, sizeof *names, name_compare);
    arena_init(&row, 4096, 0);
    for (size_t i = 0; i < count; i++) {
        struct lock lock;

        if (i > 0 && kv_bytes_equal(names[i - 1], names[i])) {
            continue; /* The name occurs once for each waiter of the lock. */
        }
        arena_reset(&row);
        rc = apply_lock_read(g->st, names[i], &row, &lock);
        if (rc != 0) {
            break;
        }
        read += lock_bytes(&lock);
        if (read > WAITS_ROWS_BYTES_MAX || !lock_list(g, names[i], &lock, is_all, b)) {
            rpc_wait_append(b, &(struct rpc_wait){.kind = RPC_WAIT_CUT});
            break;
        }
    }
    arena_close(&row);
    kv_mem_free(names);
    g->node->served_bytes += read;
    return rc == 0 && b->error != 0 ? KV_ENOMEM : rc;
}

/* ---- cancelling victims ---- */

/* Marks a waiter as a deadlock victim; group_lock_flush() proposes the cancellation.
 * Skips a waiter that is gone or has no pending request. If the deadlock persists, the
 * next detection round finds it again. */
static void victim_cancel(struct group *g, struct fields *f)
{
    uint64_t id = fields_u64(f);
    struct kv_bytes name = fields_bytes(f, fields_u16(f), 1, KV_LOCK_NAME_BYTES_MAX);
    struct kv_bytes why = fields_bytes(f, f->left, 1, KV_LOCK_VALUE_BYTES_MAX);
    struct lease *l;

    if (f->bad) {
        return;
    }
    l = leases_find(&g->lock_state->leases, name, id);
    if (l == NULL || !is_listed(l, false) || l->req == NULL) {
        return;
    }
    if (lease_text_set(&l->deadlock, why)) {
        leases_set(&g->lock_state->leases, l, g->now_ms);
        group_wake(g);
    }
}

int group_waits_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    struct fields f = fields_of(req->rpc.value);
    uint8_t verb = fields_u8(&f);
    struct buf list;
    int rc = 0;

    buf_init(&list, (size_t)2 * WAITS_LIST_BYTES_MAX);
    if (verb == DEADLOCK_NOTIFY && g->id == NODE_META_GROUP) {
        deadlock_on_notify(g->node, fields_u16(&f));
    } else if (verb == DEADLOCK_CANCEL) {
        victim_cancel(g, &f);
    } else if (verb == DEADLOCK_LIST || verb == DEADLOCK_ALL) {
        state_gather_begin(g->st);
        rc = state_gather_end(g->st, waits_list(g, verb == DEADLOCK_ALL, &list));
    }
    reply->value = buf_bytes(&list);
    reply->found = list.len > 0;
    if (rc == 0) {
        reply_result(req, reply);
    } else {
        group_read_fail(g, req, RPC_CLAIMS_LOCK, rc);
    }
    buf_close(&list);
    return GROUP_READ_TAKEN;
}
