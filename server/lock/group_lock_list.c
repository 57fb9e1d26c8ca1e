/* server/lock/group_lock_list.c - lock.info, and one group's part of lock.list.
 *
 * For a list, only the name ranges that the user has the lock permission for are read.
 * Any other lock therefore costs no work, and its name never appears in the cursor
 * `next`. */
#include "server/lock/group_lock.h"

#include "server/request/range.h"

/* A page under construction. */
struct lock_page {
    struct row *rows; /* Capacity: `limit` rows. */
    uint32_t count;
    uint32_t limit;
    size_t bytes; /* Read so far. */
    bool more;
    struct kv_bytes next; /* The resume key, if `more` is set without rows. */
};

/* Appends the locks in [begin, end). The page must not be full. */
static int page_append(struct group *g, struct request *req, struct kv_bytes begin,
                       struct kv_bytes end, struct lock_page *page)
{
    struct apply_range range = {.kind = ROW_LOCK,
                                .begin = begin,
                                .end = end,
                                .rows_max = page->limit - page->count,
                                .bytes_max = KV_SCAN_BYTES_MAX - page->bytes};
    int rc = apply_range(&g->apply, &range, &req->arena);
    const struct row *rows = range.rows;

    page->more = range.more;
    page->next = range.next;
    for (uint32_t i = 0; rc == 0 && i < range.count; i++) {
        page->rows[page->count++] =
            (struct row){.key = rows[i].key, .rev = rows[i].rev};
        page->bytes += rows[i].key.len + rows[i].value.len;
    }
    return rc;
}

/* Appends the locks in [begin, end) that `permissions` allow, until the page is
 * full. */
static int page_append_permitted(struct group *g, struct request *req,
                                 struct kv_bytes permissions, struct kv_bytes begin,
                                 struct kv_bytes end, struct lock_page *page)
{
    /* They alternate, because `begin` points into the other one. */
    uint8_t buffers[2][KV_KEY_BYTES_MAX];
    bool is_last = false;
    int rc = 0;

    for (uint32_t i = 0; rc == 0 && !is_last && !page->more; i++) {
        struct kv_bytes until;
        bool is_permitted =
            user_span_find(permissions, USER_LOCK, begin, buffers[i % 2], &until);

        is_last = until.len == 0 || (end.len > 0 && kv_bytes_compare(until, end) >= 0);
        if (is_permitted &&
            (page->count == page->limit || page->bytes >= KV_SCAN_BYTES_MAX)) {
            page->more = true;
        } else if (is_permitted) {
            rc = page_append(g, req, begin, is_last ? end : until, page);
        }
        begin = until;
    }
    return rc;
}

int group_lock_list_serve(struct group *g, struct request *req,
                          struct reply_result *out)
{
    const struct rpc_options *o = &req->rpc.options;
    struct lock_page page = {.limit =
                                 o->limit == 0 ? KV_RANGE_ITEMS_DEFAULT : o->limit};
    struct range_bounds bounds;
    struct kv_bytes permissions;
    int rc;

    if (!group_range_bounds(req->rpc.begin, req->rpc.end, &bounds)) {
        return 0;
    }
    page.rows = arena_alloc(&req->arena, page.limit * sizeof *page.rows);
    if (page.rows == NULL) {
        return KV_ENOMEM;
    }
    if (o->by.len == 0) {
        rc = page_append(g, req, bounds.begin, bounds.end, &page);
    } else {
        (void)user_by_name(o->by, &permissions);
        rc =
            page_append_permitted(g, req, permissions, bounds.begin, bounds.end, &page);
    }
    g->node->served_bytes += page.bytes;
    out->rows = page.rows;
    out->rows_count = page.count;
    out->more = page.more;
    out->next = page.next;
    if (rc == 0 && page.more && page.count > 0) {
        rc = range_next(&req->arena, page.rows[page.count - 1].key, &out->next);
    }
    return rc;
}

void group_lock_info_reply(struct group *g, struct request *req,
                           const struct lock *lock, struct reply_result *reply)
{
    struct rpc_lock_holder *holders =
        arena_zalloc(&req->arena, (lock->holders_count + 1) * sizeof *holders);

    if (holders == NULL) {
        reply_error(req, KV_EBUSY, "out of memory for the reply; try again");
        return;
    }
    for (uint32_t i = 0; i < lock->holders_count; i++) {
        const struct lock_claim *c = &lock->claims[i];
        const struct lease *l =
            leases_find(&g->lock_state->leases, req->rpc.key, c->id);
        uint64_t left = 0;

        if (l != NULL && !l->deciding && l->deadline_ms >= g->now_ms) {
            left = l->deadline_ms - g->now_ms + l->later_ms;
        }
        holders[i] = (struct rpc_lock_holder){
            c->id, c->owner, c->value, (uint32_t)KV_MIN(left, (uint64_t)UINT32_MAX)};
    }
    reply->info =
        (struct rpc_lock_info){holders, lock->holders_count, lock->waiters_count,
                               lock->permits, lock->last_token};
    reply_result(req, reply);
}
