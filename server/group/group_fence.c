/* server/group/group_fence.c - requests that carry a lock's token.
 *
 * A group notes the highest token that it is shown, and refuses lower ones from then
 * on. A made-up token would therefore shut the true holders out. So a leader compares a
 * token with a view of its lock (server/request/lock_view.h) before it proposes it:
 *
 *   above the newest token   never given: refused
 *   above the oldest holder  a semaphore's: only the oldest holder's token is noted
 *   any other                below all that hold or will hold: it shuts none out
 *
 * Any view may let a token in: one that was kept, or that of a replica on this node,
 * however far behind. Only the lock's leader refuses one, asked after the request came.
 * So no true token is refused, and none that an earlier sending was let in with. While
 * the lock's group has no leader, tokens that no view covers get BUSY.
 *
 * A fenced read is linearizable, and a group that sees a higher token than before
 * says nothing until an entry has noted it: such a read goes through the log
 * (FENCE_MARK) and is answered when that is applied. Writes carry their token in
 * their own entry.
 *
 * A write below nested locks has further fences in its option `under`. Each is
 * validated and applied like the first one.
 */
#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/group/group_fence_outer.h"
#include "server/group/group_internal.h"
#include "server/request/lock_view.h"
#include "server/request/router.h"

enum {
    /* Less is left to a request: its lock's group is not asked a second time. */
    FENCE_ASK_MS_MIN = 200,
    FENCE_ARENA_BYTES = 1024, /* Most rows of locks fit. */
};

static struct command_fence fence_of(const struct request *req)
{
    return (struct command_fence){.lock = req->rpc.options.fence_lock,
                                  .token = req->rpc.options.fence_token,
                                  .oldest = req->rpc.options.fence_oldest,
                                  .outer = req->outer_fences};
}

static struct command_fence fence_unverified(const struct request *req)
{
    struct command_fence outer;

    return group_fence_outer_unverified(req, &outer) ? outer : fence_of(req);
}

void group_fence_refused(struct group *g, struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;

    reply_error(
        req, KV_EFENCED,
        "group %u: token %llu of the lock%s has been superseded or is no longer held; "
        "acquire the lock again",
        g->id, (unsigned long long)o->fence_token,
        req->outer_fences.len > 0 ? ", or the token of an outer lock," : "");
}

/* ---- tokens that nobody was given ---- */

static group_id home_of(const struct node *n, struct kv_bytes lock)
{
    return n->map.slots[slot_of(lock)];
}

/* Notes what this node's replica of the lock's group says, if it has reached the
 * token. A row that cannot be read is left to the leader. */
static void view_from_replica(struct node *n, const struct command_fence *fence)
{
    struct group *home = node_group(n, home_of(n, fence->lock));
    struct lock_view view;
    struct arena arena;
    struct lock lock;

    if (home == NULL || !group_can_show(home) || group_rev(home) < fence->token ||
        !apply_owns(&home->apply, slot_of(fence->lock))) {
        return;
    }
    view.rev = view.newest = view.oldest = group_rev(home);
    arena_init(&arena, FENCE_ARENA_BYTES, 0);
    if (apply_lock_read(home->st, fence->lock, &arena, &lock) == 0) {
        if (lock.holders_count > 0) {
            view.oldest = lock.claims[0].id;
            view.newest = lock.last_token;
        }
        lock_view_note(n, fence->lock, &view);
    }
    arena_close(&arena);
}

/* Does the view that is kept cover the token? Then the mark that the request may leave
 * is lowered to the oldest holder's token. */
static bool view_lets_in(const struct node *n, struct command_fence *io)
{
    struct lock_view view = lock_view_find(n, io->lock);

    if (KV_BUG(n->config, K126)) {
        return io->token <= view.rev;
    }
    if (io->token > view.newest) {
        return false;
    }
    if ((io->oldest != 0 ? io->oldest : io->token) > view.oldest) {
        io->oldest = view.oldest;
    }
    return true;
}

/* Is the token the group's mark, or below it? That stays so: marks only grow. */
static bool mark_decides(struct group *g, const struct command_fence *fence)
{
    struct command_fence alone = {.lock = fence->lock, .token = fence->token};
    enum fence_verdict verdict;

    return apply_fence_look(&g->apply, &alone, &verdict) == 0 && verdict != FENCE_MARK;
}

/* May the fence go into an entry without a question to its lock's group? Lowers
 * io->oldest as view_lets_in() does. */
static bool fence_validate(struct group *g, struct command_fence *io)
{
    struct node *n = g->node;
    group_id home = home_of(n, io->lock);

    if (home == g->id || home >= KV_GROUPS_MAX || view_lets_in(n, io) ||
        mark_decides(g, io)) {
        return true;
    }
    view_from_replica(n, io);
    return view_lets_in(n, io);
}

/* Validates outer fences in place. The request remembers how far it got, since two
 * locks may evict each other's views. Returns false at one that needs a question. */
static bool outer_validate(struct group *g, struct request *req)
{
    struct command_fence outer;

    while (group_fence_outer_unverified(req, &outer)) {
        uint8_t *at = (uint8_t *)(uintptr_t)req->outer_fences.data +
                      req->outer_fences_valid_bytes;

        if (!fence_validate(g, &outer)) {
            return false;
        }
        kv_put_u64le(at, outer.oldest);
        req->outer_fences_valid_bytes += COMMAND_OUTER_FENCE_BYTES + outer.lock.len;
    }
    return true;
}

bool group_fence_is_unverified(struct group *g, struct request *req)
{
    struct command_fence fence = fence_of(req);
    struct node *n = g->node;

    if (fence.lock.len == 0 || KV_BUG(n->config, K45)) {
        return false;
    }
    KV_ASSERT(req->rpc.options.under.len == 0 || req->outer_fences.len > 0);
    if (outer_validate(g, req) && fence_validate(g, &fence)) {
        req->rpc.options.fence_oldest = fence.oldest;
        return false;
    }
    lock_view_query(n, req);
    return true;
}

void group_fence_heard(struct node *n, struct request *req,
                       const struct lock_view *view)
{
    struct command_fence unverified = fence_unverified(req);
    uint64_t token = unverified.token;
    group_id home = home_of(n, unverified.lock);
    struct group *g = node_group(n, req->group);

    if (view != NULL && token > view->newest) {
        reply_error(
            req, KV_EFENCED,
            "token %llu of the lock was never issued: group %u, which owns the lock, "
            "has issued none above %llu; it may be mistyped or from another lock or "
            "cluster; acquire the lock again",
            (unsigned long long)token, home, (unsigned long long)view->newest);
    } else if (view != NULL && g != NULL && group_is_leader(g)) {
        node_group_touch(n, req->group);
        group_submit(g, req);
    } else if (view == NULL && req->deadline_ms <= n->now_ms + FENCE_ASK_MS_MIN) {
        reply_error(
            req, KV_EBUSY,
            "group %u, which owns the lock, did not validate the token in time; "
            "nothing was changed, see kvctl status",
            home);
    } else {
        req->tries++;
        router_submit(n, req);
    }
}

/* ---- marks ---- */

void group_fence_command(const struct request *req, struct command *out)
{
    if (req->rpc.options.fence_lock.len == 0) {
        return;
    }
    if (req->is_write) {
        out->fence = fence_of(req);
        return;
    }
    out->kind = COMMAND_FENCE_MARK;
    out->key = req->rpc.options.fence_lock;
    out->token = req->rpc.options.fence_token;
    out->fence.oldest = req->rpc.options.fence_oldest;
    out->slot = slot_of(out->key);
}

bool group_fence_wants_mark(struct group *g, const struct request *req)
{
    struct command_fence fence = fence_of(req);
    enum fence_verdict verdict;

    return fence.lock.len > 0 && apply_fence_look(&g->apply, &fence, &verdict) == 0 &&
           verdict == FENCE_MARK;
}

bool group_fence_pass(struct group *g, struct request *req)
{
    struct command_fence fence = fence_of(req);
    enum fence_verdict verdict;
    int rc;

    if (fence.lock.len == 0) {
        return true;
    }
    rc = apply_fence_look(&g->apply, &fence, &verdict);
    if (rc != 0) {
        group_lock_unreadable(g, req, rc);
    } else if (verdict == FENCE_PASSES) {
        return true;
    } else if (verdict == FENCE_STALE) {
        group_fence_refused(g, req);
    } else {
        group_reroute(g, req, false); /* It comes back as one that wants a mark. */
    }
    return false;
}

void group_fence_marked(struct group *g, struct request *req, int code)
{
    struct command_fence fence = fence_of(req);
    enum fence_verdict verdict = FENCE_STALE;
    int rc = 0;

    KV_ASSERT((code == 0 || code == KV_EFENCED) && !req->is_write);
    if (code == 0) { /* What was applied in one go with it may have a newer token. */
        rc = apply_fence_look(&g->apply, &fence, &verdict);
    }
    if (rc != 0) {
        group_lock_unreadable(g, req, rc);
    } else if (verdict == FENCE_STALE) {
        group_fence_refused(g, req);
    } else {
        group_read_answer(g, req);
    }
}
