/* server/request/lock_view.c - caches lock views and queries lock groups. */
#include "server/request/lock_view.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/group/group.h"
#include "server/group/group_fence_outer.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"

enum {
    LOCK_VIEWS_MAX = 256,
    LOCK_VIEW_ANSWER_MS = 100, /* Reserved for a request's reply before its deadline. */
};

/* A lock.info query. All its requests name the same lock. */
struct lock_query {
    uint64_t deadline_ms;
    struct request_list waiting; /* Never empty. */
    struct lock_query *next;     /* In the list of unsent queries. */
};

/* Shared by all locks whose names hash to it. */
struct lock_bucket {
    struct lock_query *open; /* The latest unsent query, or NULL. */
    struct lock_view view;
    size_t name_len; /* 0 if there is no view. */
    uint8_t name[KV_LOCK_NAME_BYTES_MAX];
};

struct lock_views {
    struct lock_query *first; /* Unsent queries. */
    struct lock_bucket buckets[LOCK_VIEWS_MAX];
};

/* ---- the table ---- */

static struct lock_bucket *bucket_of(const struct node *n, struct kv_bytes name)
{
    return &n->lock_views->buckets[kv_hash64(name.data, name.len) % LOCK_VIEWS_MAX];
}

struct lock_view lock_view_find(const struct node *n, struct kv_bytes name)
{
    const struct lock_bucket *p = bucket_of(n, name);

    return kv_bytes_equal(kv_bytes(p->name, p->name_len), name) ? p->view
                                                                : (struct lock_view){0};
}

void lock_view_note(struct node *n, struct kv_bytes name, const struct lock_view *view)
{
    struct lock_bucket *p = bucket_of(n, name);

    KV_ASSERT(name.len >= 1 && name.len <= sizeof p->name);
    if (view->rev > lock_view_find(n, name).rev) {
        p->view = *view;
        p->name_len = name.len;
        memcpy(p->name, name.data, name.len);
    }
}

/* ---- queries ---- */

static struct kv_bytes name_of(const struct lock_query *q)
{
    return group_fence_unverified_lock(q->waiting.head);
}

void lock_view_query(struct node *n, struct request *req)
{
    struct kv_bytes name = group_fence_unverified_lock(req);
    struct lock_bucket *p = bucket_of(n, name);
    struct lock_query *q = p->open;
    uint64_t left = req->deadline_ms - KV_MIN(req->deadline_ms, n->now_ms);

    KV_ASSERT(req->phase == REQ_WAITING);
    if (q == NULL || !kv_bytes_equal(name_of(q), name)) {
        q = kv_mem_zalloc(sizeof *q);
        if (q == NULL) {
            reply_error(req, KV_EBUSY,
                        "no memory to verify the fencing token; try again");
            return;
        }
        q->deadline_ms = UINT64_MAX;
        q->next = n->lock_views->first;
        n->lock_views->first = p->open = q;
    }
    /* Only the lock's group can reply, so the query may use most of the deadline. */
    q->deadline_ms =
        KV_MIN(q->deadline_ms,
               req->deadline_ms - KV_MIN(left / 4, (uint64_t)LOCK_VIEW_ANSWER_MS));
    request_list_push(&q->waiting, req);
}

/* Removes and returns an unsent query. */
static struct lock_query *open_take(struct node *n)
{
    struct lock_query *q = n->lock_views->first;

    n->lock_views->first = q->next;
    bucket_of(n, name_of(q))->open = NULL;
    return q;
}

/* Resumes the waiting requests and frees `q`. `view` is NULL if the query failed. */
static void query_complete(struct node *n, struct lock_query *q,
                           const struct lock_view *view)
{
    struct request *req;

    while ((req = request_list_pop(&q->waiting)) != NULL) {
        group_fence_heard(n, req, view);
    }
    kv_mem_free(q);
}

static void query_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct lock_view view = {reply->at.rev, reply->at.rev, reply->at.rev};
    struct rpc_lock_holder first;

    if (reply->error != 0 || n->lock_views == NULL) { /* The node is stopping. */
        query_complete(n, owner, NULL);
        return;
    }
    if (reply->holders.count > 0) {
        rpc_reply_holder_get(reply, 0, &first);
        view.oldest = first.token;
        view.newest = reply->last_token;
    }
    lock_view_note(n, name_of(owner), &view);
    query_complete(n, owner, &view);
}

void lock_views_flush(struct node *n)
{
    while (n->lock_views->first != NULL) {
        struct lock_query *q = open_take(n);
        struct rpc_request info;

        rpc_request_init(&info, RPC_LOCK_INFO, 0);
        info.key = name_of(q);
        subrequest_key(n, &info, q->deadline_ms, query_done, q);
    }
}

/* ---- life cycle ---- */

int lock_views_new(struct lock_views **out)
{
    *out = kv_mem_zalloc(sizeof **out);
    return *out == NULL ? KV_ENOMEM : 0;
}

void lock_views_free(struct node *n)
{
    while (n->lock_views != NULL && n->lock_views->first != NULL) {
        query_complete(n, open_take(n), NULL);
    }
    kv_mem_free(n->lock_views);
    n->lock_views = NULL;
}
