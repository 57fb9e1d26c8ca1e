/* server/lock/group_fence.c - requests that carry a lock's token.
 *
 * A group notes the highest token that it is shown, and refuses lower ones from then
 * on. A made-up token would therefore shut the true holders out. So a leader compares a
 * token with a view of its lock (server/lock/lock_view.h) before it proposes it:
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
 * A request within nested locks has further fences in its option `under`. Each is
 * validated and checked like the first one. A FENCE_MARK has one token, so a read that
 * brings a new outer token first sends a read without keys that has this token.
 *
 * Marks do not move with keys, and a lock's own group keeps none. A group that has
 * taken part in a handoff may therefore lack the marks for its keys, and its leader
 * follows stricter rules:
 *
 *   1. A token below the mark is refused. A token equal to the mark passes if the mark
 *      was written after the group's latest handoff.
 *   2. Any other token needs a view that was taken after that handoff. Such a view
 *      reflects every token that was accepted or refused for the keys before it.
 *   3. The view's oldest holder becomes the mark. If the token is below it, a
 *      FENCE_MARK raises the mark first, and the mark then refuses the request.
 *   4. If the view does not list the token as a holder, the fence is marked with
 *      COMMAND_FENCE_NOT_HELD. This refuses a semaphore's replaced holder.
 *
 * A refused write still goes through the log, where a retry finds its receipt. The
 * validation is repeated if the group's version changes before the request is proposed
 * or answered.
 *
 * A group forgets old marks. If a fence gets the verdict FENCE_FORGOTTEN, the lock's
 * leader decides:
 *
 *   5. A read notes the group's revision, and then queries the lock. It proposes the
 *      oldest holder as a confirmed mark, and starts again once that is applied.
 *   6. For a write or an outer fence, the request sends such a read, without keys,
 *      and starts again after it.
 *
 * tests/server/reshard/test_move_model_fence.c checks these rules.
 */
#include "server/lock/group_fence.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/lock/group_fence_outer.h"
#include "server/lock/group_lock.h"
#include "server/lock/lock_view.h"
#include "server/lock/lock_revoke.h"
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
                                  .oldest = req->fence.not_held_oldest != 0
                                                ? COMMAND_FENCE_NOT_HELD
                                                : req->rpc.options.fence_oldest,
                                  .outer = req->outer_fences,
                                  .is_exact = true};
}

/* The fence that a read records. If its token is not held, the read still raises the
 * mark to the oldest holder before it is refused; lock.revoke relies on that. */
static struct command_fence mark_of(const struct request *req)
{
    struct command_fence fence = fence_of(req);

    fence.outer = kv_bytes(NULL, 0);
    if (req->fence.not_held_oldest != 0) {
        fence.token = req->fence.not_held_oldest;
        fence.oldest = 0;
    }
    return fence;
}

static struct command_fence fence_unverified(const struct request *req)
{
    struct command_fence outer;

    return group_fence_outer_unverified(req, &outer) ? outer : fence_of(req);
}

/* Ends a request whose token is too old. */
static void group_fence_refused(struct group *g, struct request *req)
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

    n->has_follower_reads |= home != NULL && !group_leads(home);
    if (home == NULL || !group_can_show(home) || group_rev(home) < fence->token ||
        !apply_owns(&home->apply, slot_of(fence->lock)) ||
        map_group_is_unsettled(&n->map, home->id)) {
        return;
    }
    view.rev = view.newest = view.oldest = group_rev(home);
    arena_init(&arena, FENCE_ARENA_BYTES, 0);
    if (apply_lock_read(home->st, fence->lock, &arena, &lock) == 0) {
        uint64_t *tokens;

        if (lock.holders_count > 0) {
            view.oldest = lock.claims[0].id;
            view.newest = lock.last_token;
        }
        lock_view_note(n, fence->lock, &view);
        tokens = lock_view_add_holders(n, fence->lock, view.rev, home->id,
                                       lock.holders_count);
        for (uint32_t i = 0; tokens != NULL && i < lock.holders_count; i++) {
            tokens[i] = lock.claims[i].id;
        }
    }
    group_cold_skip(home);
    arena_close(&arena);
}

/* Does the view that is kept cover the token? Then the mark that the request may leave
 * is lowered to the oldest holder's token. */
static bool view_lets_in(const struct node *n, struct command_fence *io)
{
    struct lock_view view = lock_view_find(n, io->lock);

    if (io->token > view.newest) {
        return false;
    }
    if ((io->oldest != 0 ? io->oldest : io->token) > view.oldest) {
        io->oldest = view.oldest;
    }
    return true;
}

/* As apply_fence_look(), after marks_fetch() has passed the request. */
static int mark_look(struct group *g, const struct command_fence *fence,
                     enum fence_verdict *out)
{
    bool waited = state_wait(g->st, true);
    int rc = apply_fence_look(&g->apply, fence, out);

    (void)state_wait(g->st, waited);
    return rc;
}

/* Takes the request until the rows of its fences are fetched. How a request is admitted
 * must not depend on the page cache. */
static enum request_verdict marks_fetch(struct group *g, struct request *req)
{
    struct command_fence fence = fence_of(req);
    enum fence_verdict verdict;
    int rc;

    if (!warm_is_needed(g->node)) {
        return REQUEST_PASSED;
    }
    if (group_cold_begin(g, &req->warm, GROUP_COLD_REQUEST)) {
        state_gather_begin(g->st);
        rc = state_gather_end(g->st, apply_fence_look(&g->apply, &fence, &verdict));
        if (group_cold_end(g, &req->warm, rc) != KV_ECOLD) {
            return REQUEST_PASSED;
        }
    }
    group_reroute(g, req, true);
    return REQUEST_TAKEN;
}

/* Is the token the group's mark, or below it? Then it cannot raise the mark later. */
static bool mark_decides(struct group *g, const struct command_fence *fence)
{
    struct command_fence alone = {
        .lock = fence->lock, .token = fence->token, .is_exact = fence->is_exact};
    enum fence_verdict verdict;

    return mark_look(g, &alone, &verdict) == 0 &&
           (verdict == FENCE_PASSES || verdict == FENCE_STALE);
}

/* Rules 3 and 4. Returns false unless a recent view covers the token. */
static bool recent_view_decides(struct node *n, struct command_fence *io)
{
    enum lock_token_state state = lock_view_check_token(n, io->lock, io->token);
    uint64_t oldest = lock_view_find(n, io->lock).oldest;

    if (state == LOCK_TOKEN_UNKNOWN) {
        return false;
    }
    if (state == LOCK_TOKEN_HELD) {
        io->oldest = oldest == io->token ? 0 : oldest;
    } else {
        io->oldest = COMMAND_FENCE_NOT_HELD;
    }
    return true;
}

/* As fence_validate(), in a group that has taken part in a handoff. */
static bool validate_after_handoff(struct group *g, struct command_fence *io)
{
    struct group_lock *s = g->lock_state;
    struct node *n = g->node;

    if (s->views_version != g->apply.move.rule.version || s->views_term != g->term) {
        s->views_version = g->apply.move.rule.version;
        s->views_term = g->term;
        lock_views_outdate(n);
    }
    if (apply_owns(&g->apply, slot_of(io->lock)) || mark_decides(g, io) ||
        recent_view_decides(n, io)) {
        return true;
    }
    view_from_replica(n, io);
    return recent_view_decides(n, io);
}

/* May the fence go into an entry without a question to its lock's group? Lowers
 * io->oldest as view_lets_in() does. */
static bool fence_validate(struct group *g, struct command_fence *io)
{
    struct node *n = g->node;
    group_id home = home_of(n, io->lock);

    if (g->apply.move.rule.version != 0) {
        return validate_after_handoff(g, io);
    }
    /* During a job, this replica may be behind or ahead of the map. */
    if ((n->map.last_group == 0 ? home == g->id
                                : apply_owns(&g->apply, slot_of(io->lock))) ||
        home >= KV_GROUPS_MAX || view_lets_in(n, io) || mark_decides(g, io)) {
        return true;
    }
    view_from_replica(n, io);
    return view_lets_in(n, io);
}

static void mark_raised(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct request *req = owner;

    if (reply->error == 0 || reply->error == KV_EFENCED) {
        req->tries++;
        router_submit(n, req);
    } else {
        reply_error(req, KV_EBUSY,
                    "group %u could not record the state of the lock; nothing was "
                    "changed, try again",
                    req->group);
    }
}

/* Takes the request until a read without keys has shown this token to the group. */
static enum request_verdict mark_first(struct group *g, struct request *req,
                                       const struct command_fence *fence)
{
    lock_revoke_send_fence(g->node, g->id, fence->lock, fence->token, req->deadline_ms,
                           mark_raised, req);
    return REQUEST_TAKEN;
}

/* Passes the request if `io` is validated. `is_marked` is true for the first fence of a
 * read, which follows rule 3 with its own FENCE_MARK. */
static enum request_verdict validate_or_take(struct group *g, struct request *req,
                                             struct command_fence *io, bool is_marked)
{
    if (!fence_validate(g, io)) {
        lock_view_query(g->node, req);
        return REQUEST_TAKEN;
    }
    if (is_marked || io->oldest != COMMAND_FENCE_NOT_HELD ||
        io->token >= lock_view_find(g->node, io->lock).oldest || mark_decides(g, io)) {
        return REQUEST_PASSED;
    }
    return mark_first(g, req, io);
}

/* Validates outer fences in place. The request remembers how far it got, since two
 * locks may evict each other's views. */
static enum request_verdict outer_validate(struct group *g, struct request *req)
{
    struct command_fence outer;

    while (group_fence_outer_unverified(req, &outer)) {
        uint8_t *at = (uint8_t *)(uintptr_t)req->outer_fences.data +
                      req->outer_fences_valid_bytes;

        outer.is_exact = true;
        if (validate_or_take(g, req, &outer, false) == REQUEST_TAKEN) {
            return REQUEST_TAKEN;
        }
        kv_put_u64le(at, outer.oldest);
        req->outer_fences_valid_bytes += COMMAND_OUTER_FENCE_BYTES + outer.lock.len;
    }
    return REQUEST_PASSED;
}

/* ---- forgotten marks ---- */

/* Returns the verdict on one fence. An error is left to the request's own lookup. */
static enum fence_verdict verdict_of(struct group *g, struct command_fence fence)
{
    enum fence_verdict verdict;

    fence.outer = kv_bytes(NULL, 0);
    fence.is_exact = true;
    return mark_look(g, &fence, &verdict) == 0 ? verdict : FENCE_PASSES;
}

/* Rule 5. `earlier` is the read's previous validation. A read passes if it needs no
 * confirmation, or has one to propose. */
static enum request_verdict read_confirm(struct group *g, struct request *req,
                                         const struct request_fence *earlier)
{
    if (verdict_of(g, mark_of(req)) != FENCE_FORGOTTEN) {
        return REQUEST_PASSED;
    }
    /* A response from before a handoff says nothing about the keys that came since. */
    if (earlier->confirmed_oldest != 0 && earlier->group == req->fence.group &&
        earlier->version == req->fence.version) {
        req->fence.asked_rev = earlier->asked_rev;
        req->fence.confirmed_oldest = earlier->confirmed_oldest;
        return REQUEST_PASSED;
    }
    req->fence.asked_rev = group_rev(g);
    lock_view_query(g->node, req);
    return REQUEST_TAKEN;
}

/* Rule 6 for the outer fences. A write records a new token in its own entry. */
static enum request_verdict outer_confirm(struct group *g, struct request *req)
{
    struct kv_bytes rest = req->outer_fences;
    struct command_fence outer;

    while (command_outer_fence_next(&rest, &outer)) {
        enum fence_verdict verdict = verdict_of(g, outer);

        if (verdict == FENCE_FORGOTTEN || (verdict == FENCE_MARK && !req->is_write)) {
            /* A mark that is forgotten now may have validated an outer fence. */
            req->outer_fences_valid_bytes = 0;
            return mark_first(g, req, &outer);
        }
    }
    return REQUEST_PASSED;
}

/* Rule 6 for the first fence. */
static enum request_verdict write_confirm(struct group *g, struct request *req)
{
    struct command_fence fence = fence_of(req);

    if (verdict_of(g, fence) != FENCE_FORGOTTEN) {
        return REQUEST_PASSED;
    }
    req->outer_fences_valid_bytes = 0; /* As in outer_confirm(). */
    return mark_first(g, req, &fence);
}

/* ---- validating a request ---- */

enum request_verdict group_fence_admit(struct group *g, struct request *req)
{
    struct request_fence earlier;
    struct command_fence fence;
    struct node *n = g->node;

    if (req->rpc.options.fence_lock.len == 0) {
        return REQUEST_PASSED;
    }
    if (group_fence_is_outdated(g, req)) {
        req->outer_fences_valid_bytes = 0;
    }
    earlier = req->fence;
    req->fence =
        (struct request_fence){.group = g->id, .version = g->apply.move.rule.version};
    if (marks_fetch(g, req) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    fence = fence_of(req);
    KV_ASSERT(req->rpc.options.under.len == 0 || req->outer_fences.len > 0);
    if (outer_validate(g, req) == REQUEST_TAKEN ||
        validate_or_take(g, req, &fence, !req->is_write) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    if (fence.oldest == COMMAND_FENCE_NOT_HELD) { /* Not valid in a forwarded option. */
        req->fence.not_held_oldest = lock_view_find(n, fence.lock).oldest;
    } else {
        req->rpc.options.fence_oldest = fence.oldest;
    }
    if (outer_confirm(g, req) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    if (req->is_write) {
        return write_confirm(g, req);
    }
    return read_confirm(g, req, &earlier);
}

bool group_fence_is_outdated(const struct group *g, const struct request *req)
{
    uint64_t version = g->apply.move.rule.version;

    return req->rpc.options.fence_lock.len > 0 &&
           (req->fence.version != version ||
            (version != 0 && req->fence.group != g->id));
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
        if (req->fence.asked_rev != 0) {
            req->fence.confirmed_oldest = view->oldest;
        }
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
    out->slot = slot_of(out->key);
    out->fence.is_exact = true;
    if (req->fence.confirmed_oldest != 0) {
        out->token = req->fence.confirmed_oldest;
        out->fence.confirmed_rev = req->fence.asked_rev;
    } else {
        out->token = mark_of(req).token;
        out->fence.oldest = mark_of(req).oldest;
    }
}

bool group_fence_wants_mark(struct group *g, const struct request *req)
{
    enum fence_verdict verdict;

    if (req->rpc.options.fence_lock.len == 0) {
        return false;
    }
    verdict = verdict_of(g, mark_of(req));
    return verdict == FENCE_MARK || verdict == FENCE_FORGOTTEN;
}

enum request_verdict group_fence_admit_answer(struct group *g, struct request *req)
{
    struct command_fence fence = fence_of(req);
    enum fence_verdict verdict;
    int rc;

    if (fence.lock.len == 0) {
        return REQUEST_PASSED;
    }
    if (group_fence_is_outdated(g, req)) {
        group_reroute(g, req, false);
        return REQUEST_TAKEN;
    }
    rc = apply_fence_look(&g->apply, &fence, &verdict);
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_LOCK, rc);
    } else if (verdict == FENCE_PASSES) {
        return REQUEST_PASSED;
    } else if (verdict == FENCE_STALE) {
        group_fence_refused(g, req);
    } else {
        group_reroute(g, req, false); /* It comes back as one that wants a mark. */
    }
    return REQUEST_TAKEN;
}

/* The mark of a read was applied with this code. Completes the read or reroutes it. */
static void mark_applied(struct group *g, struct request *req, int code)
{
    struct command_fence fence = fence_of(req);
    enum fence_verdict verdict = FENCE_STALE;
    int rc = 0;

    KV_ASSERT(!req->is_write);
    if (req->fence.confirmed_oldest != 0 || code == KV_ENOTFOUND) {
        /* The entry has not judged the read's own token. A confirmation counts once. */
        req->fence.asked_rev = req->fence.confirmed_oldest = 0;
        group_reroute(g, req, false);
        return;
    }
    KV_ASSERT(code == 0 || code == KV_EFENCED);
    if (group_fence_is_outdated(g, req)) {
        group_reroute(g, req, false); /* A handoff was applied in the same batch. */
        return;
    }
    if (code == 0) { /* What was applied in one go with it may have a newer token. */
        rc = apply_fence_look(&g->apply, &fence, &verdict);
    }
    if (rc != 0) {
        group_read_fail(g, req, RPC_CLAIMS_LOCK, rc);
    } else if (verdict == FENCE_STALE) {
        group_fence_refused(g, req);
    } else if (verdict == FENCE_FORGOTTEN) {
        group_reroute(g, req, false);
    } else {
        group_read_answer(g, req);
    }
}

enum request_verdict group_fence_reply(struct group *g, struct request *req,
                                       const struct apply_result *r,
                                       struct reply_result *io_reply)
{
    (void)io_reply;
    if (!req->is_write) {
        mark_applied(g, req, r->code);
        return REQUEST_TAKEN;
    }
    if (r->code != KV_EFENCED) {
        return REQUEST_PASSED;
    }
    /* A receipt does not say which token was refused. */
    if (r->is_lease_over || req->rpc.options.fence_lock.len == 0) {
        reply_error(req, KV_EFENCED,
                    "the token of the put's lease does not hold its lock; nothing was "
                    "changed; acquire the lock again");
    } else {
        group_fence_refused(g, req);
    }
    return REQUEST_TAKEN;
}
