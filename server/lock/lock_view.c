/* server/lock/lock_view.c - caches lock views and queries lock groups. */
#include "server/lock/lock_view.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/group/group.h"
#include "server/lock/group_fence.h"
#include "server/lock/group_fence_outer.h"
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
    uint64_t generation;         /* Of the table, when the query was sent. */
    struct request_list waiting; /* Never empty. */
    struct lock_query *next;     /* In the list of unsent queries. */
};

/* Shared by all locks whose names hash to it. */
struct lock_bucket {
    struct lock_query *open; /* The latest unsent query, or NULL. */
    struct lock_view view;
    uint64_t *holders; /* The view's tokens, or NULL if they were not recorded. */
    uint32_t holders_count;
    group_id group;   /* With `holders`: the group that the view comes from. */
    bool has_refused; /* A view of this lock has reported LOCK_TOKEN_NOT_HELD. */
    size_t name_len;  /* 0 if there is no view. */
    uint8_t name[KV_LOCK_NAME_BYTES_MAX];
};

struct lock_views {
    struct lock_query *first; /* Unsent queries. */
    uint64_t generation;      /* Counts the calls of lock_views_outdate(). */
    struct lock_bucket buckets[LOCK_VIEWS_MAX];
    uint64_t barriers[KV_GROUPS_MAX]; /* By group id. */
};

/* ---- the table ---- */

static struct lock_bucket *bucket_of(const struct node *n, struct kv_bytes name)
{
    return &n->lock_views->buckets[kv_hash64(name.data, name.len) % LOCK_VIEWS_MAX];
}

struct lock_view lock_view_find(const struct node *n, struct kv_bytes name)
{
    const struct lock_bucket *p = bucket_of(n, name);

    if (!kv_bytes_equal(kv_bytes(p->name, p->name_len), name)) {
        return (struct lock_view){0};
    }
    return p->view;
}

void lock_view_note(struct node *n, struct kv_bytes name, const struct lock_view *view)
{
    struct lock_bucket *p = bucket_of(n, name);

    KV_ASSERT(name.len >= 1 && name.len <= sizeof p->name);
    if (view->rev > lock_view_find(n, name).rev) {
        if (p->has_refused && lock_view_find(n, name).rev == 0) {
            p->has_refused = false;
            lock_views_outdate(n); /* Or an older view could replace the evicted one. */
        }
        p->view = *view;
        p->name_len = name.len;
        memcpy(p->name, name.data, name.len);
        kv_mem_free(p->holders);
        p->holders = NULL;
    }
}

/* ---- recent views ---- */

uint64_t *lock_view_add_holders(struct node *n, struct kv_bytes name, uint64_t rev,
                                group_id group, uint32_t count)
{
    struct lock_bucket *p = bucket_of(n, name);

    if (n->lock_views->generation == 0 || p->holders != NULL ||
        lock_view_find(n, name).rev != rev || group >= KV_GROUPS_MAX) {
        return NULL;
    }
    p->holders = kv_mem_zalloc(((size_t)count + 1) * sizeof *p->holders);
    p->holders_count = count;
    p->group = group;
    return p->holders;
}

void lock_views_outdate(struct node *n)
{
    n->lock_views->generation++;
    memset(n->lock_views->barriers, 0, sizeof n->lock_views->barriers);
}

uint64_t lock_views_barrier(const struct node *n, group_id group)
{
    return group < KV_GROUPS_MAX ? n->lock_views->barriers[group] : 0;
}

enum lock_token_state lock_view_check_token(struct node *n, struct kv_bytes name,
                                            uint64_t token)
{
    struct lock_bucket *p = bucket_of(n, name);
    uint64_t barrier = lock_views_barrier(n, p->group);
    bool is_recent = barrier != 0 && p->view.rev >= barrier;

    if (token > lock_view_find(n, name).newest || p->holders == NULL || !is_recent) {
        return LOCK_TOKEN_UNKNOWN;
    }
    for (uint32_t i = 0; i < p->holders_count; i++) {
        if (p->holders[i] == token) {
            return LOCK_TOKEN_HELD;
        }
    }
    p->has_refused = true;
    return LOCK_TOKEN_NOT_HELD;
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

/* Records the holders of a reply, and sets its group's barrier. */
static void query_note_recent(struct node *n, const struct lock_query *q,
                              const struct rpc_reply *reply)
{
    struct lock_views *t = n->lock_views;
    uint64_t *tokens = lock_view_add_holders(n, name_of(q), reply->at.rev,
                                             reply->at.group, reply->holders.count);

    for (uint32_t i = 0; tokens != NULL && i < reply->holders.count; i++) {
        struct rpc_lock_holder holder;

        rpc_reply_holder_get(reply, i, &holder);
        tokens[i] = holder.token;
    }
    if (q->generation == t->generation && reply->at.group < KV_GROUPS_MAX &&
        t->barriers[reply->at.group] == 0) {
        t->barriers[reply->at.group] = reply->at.rev;
    }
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
    query_note_recent(n, owner, reply);
    query_complete(n, owner, &view);
}

void lock_views_flush(struct node *n)
{
    while (n->lock_views->first != NULL) {
        struct lock_query *q = open_take(n);
        struct rpc_request info;

        rpc_request_init(&info, RPC_LOCK_INFO, 0);
        info.key = name_of(q);
        q->generation = n->lock_views->generation;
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
    for (uint32_t i = 0; n->lock_views != NULL && i < LOCK_VIEWS_MAX; i++) {
        kv_mem_free(n->lock_views->buckets[i].holders);
    }
    kv_mem_free(n->lock_views);
    n->lock_views = NULL;
}
