/* server/redis/redis_walk_ahead.c - reads the next spans of a walk in parallel.
 *
 * A walk takes its steps in order, so that one position describes its progress. While
 * it reads one span, it also sends the first step of each following span, and keeps
 * the replies until it gets there. It validates them only then, like any other reply.
 * A step that fails early is forgotten, and is sent again in its turn. */
#include "server/redis/redis_walk_internal.h"

#include "server/request/subrequest.h"

struct walk_ahead {
    struct dlist_link link;  /* In walk->ahead, or else in redis.abandoned_steps. */
    struct redis_walk *walk; /* NULL if the reply is not needed any more. */
    group_id group;
    struct bound from, to;
    bool is_awaited; /* The walk has reached the step. */
    bool is_done;
    struct rpc_reply reply; /* Without its bytes, which are in `value` and `next`. */
    struct buf value;
    struct bound next;
};

static struct walk_ahead *ahead_first(const struct dlist *list)
{
    return DLIST_ITEM(list->first, struct walk_ahead, link);
}

static void ahead_free(struct redis *frontend, struct walk_ahead *a)
{
    redis_gathered(frontend, &a->value);
    buf_close(&a->value);
    kv_mem_free(a);
}

static void ahead_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct walk_ahead *a = owner;
    struct redis_walk *w = a->walk;
    bool is_awaited = a->is_awaited;

    if (w == NULL) {
        dlist_remove(&n->redis->abandoned_steps, &a->link);
        ahead_free(n->redis, a);
        return;
    }
    if (!is_awaited && reply->error == 0) {
        redis_gather(w->frontend, &a->value, reply->value);
        a->is_done = a->value.error == 0;
    }
    if (a->is_done) {
        a->reply = (struct rpc_reply){.at.version = reply->at.version,
                                      .count = reply->count,
                                      .more = reply->more};
        bound_set(&a->next, reply->next);
        return;
    }
    dlist_remove(&w->ahead, &a->link);
    ahead_free(w->frontend, a);
    if (is_awaited) {
        redis_walk_step_done(n, w, reply);
    }
}

void redis_walk_ahead_send(struct redis_walk *w, const struct rpc_request *q)
{
    struct node *n = w->frontend->node;
    struct walk_ahead *a = kv_mem_zalloc(sizeof *a);

    if (a == NULL) {
        return;
    }
    *a =
        (struct walk_ahead){.walk = w, .group = w->group, .from = w->from, .to = w->to};
    buf_init(&a->value, EVAL_REPLY_BYTES_MAX);
    dlist_append(&w->ahead, &a->link);
    subrequest_group(n, w->group, q, n->now_ms + redis_command_ms(n), ahead_done, a);
}

bool redis_walk_ahead_take(struct redis_walk *w)
{
    struct redis *frontend = w->frontend;
    struct walk_ahead *a = ahead_first(&w->ahead);

    if (a == NULL || a->group != w->group ||
        !kv_bytes_equal(bound_bytes(&a->from), bound_bytes(&w->from)) ||
        !kv_bytes_equal(bound_bytes(&a->to), bound_bytes(&w->to))) {
        return false;
    }
    a->is_awaited = true;
    if (a->is_done) {
        dlist_remove(&w->ahead, &a->link);
        a->reply.value = buf_bytes(&a->value);
        a->reply.next = bound_bytes(&a->next);
        redis_walk_step_done(frontend->node, w, &a->reply);
        ahead_free(frontend, a);
    }
    return true;
}

void redis_walk_ahead_drop(struct redis_walk *w)
{
    while (!dlist_is_empty(&w->ahead)) {
        struct walk_ahead *a = ahead_first(&w->ahead);

        dlist_remove(&w->ahead, &a->link);
        if (a->is_done) {
            ahead_free(w->frontend, a);
        } else {
            a->walk = NULL;
            dlist_append(&w->frontend->abandoned_steps, &a->link);
        }
    }
}

void redis_abandoned_steps_free(struct redis *frontend)
{
    while (!dlist_is_empty(&frontend->abandoned_steps)) {
        struct walk_ahead *a = ahead_first(&frontend->abandoned_steps);

        dlist_remove(&frontend->abandoned_steps, &a->link);
        ahead_free(frontend, a);
    }
}
