/* server/lock/group_binding.c - delays the reply to a release, and the grant to the
 * next holder, until the keys of the former lease are deleted.
 *
 * Whether a reply must wait follows from the state alone, so a request that is repeated
 * at another leader or group waits there too. A new holder cannot send keepalives
 * before it has its reply, so its lease is renewed meanwhile. */
#include "server/lock/group_binding.h"

#include "server/apply/apply_binding.h"
#include "server/feature/group_witness.h"
#include "server/lock/group_lock.h"
#include "server/lock/group_lock_internal.h"

struct group_binding {
    uint64_t cleared; /* apply.bindings_cleared at the last check. */
};

GROUP_FEATURE_STATE(binding);

void group_binding_late(struct group *g, struct request *req)
{
    if (req->held->lock.acquired) {
        reply_error(req, KV_EUNKNOWN,
                    "group %u: the lock is granted, but the keys of its former lease "
                    "are not deleted yet; retry as the same owner, or release the lock",
                    g->id);
    } else {
        reply_error(req, KV_EUNKNOWN,
                    "group %u: the lock is released, but the keys of its lease are not "
                    "deleted yet; repeat the release to wait for that",
                    g->id);
    }
}

/* An acquire finds its token again at the next leader. A repeated release would report
 * that the lock was not held. */
void group_binding_give_up(struct group *g, struct request *req)
{
    if (req->held->lock.acquired) {
        req->held = NULL;
        req->may_be_held = true;
        group_reroute(g, req, true);
    } else {
        group_binding_late(g, req);
    }
}

bool group_binding_renew_held(struct group *g, const struct request *req)
{
    struct rpc_lock_result *lock = &req->held->lock;

    if (!lock->acquired) {
        return true;
    }
    if (!group_lock_is_active(g) || !apply_owns(&g->apply, req->slot)) {
        return false;
    }
    /* Repeating the acquire would take a lock that its owner has just released. */
    if (!group_lock_renew(g, req->rpc.key, lock->token)) {
        *lock = (struct rpc_lock_result){.ttl_ms = lock->ttl_ms};
    }
    return true;
}

void group_binding_reply(struct group *g, struct request *req,
                         const struct reply_result *reply, bool lingers)
{
    if (!lingers) {
        group_witness_send(g, req, reply);
        return;
    }
    req->held = arena_alloc(&req->arena, sizeof *reply);
    if (req->held == NULL) {
        reply_error(req, KV_EUNKNOWN, "no memory for the reply; repeat the request");
        return;
    }
    *req->held = *reply;
    request_move(req, REQ_WAITING);
    group_wait(g, &g->waiting.bound_keys, req);
    group_wake(g);
}

/* An unreadable row counts as a key. The entry that reads it next reports the
 * damage. */
static bool lingers(struct group *g, struct request *req)
{
    bool waited = state_wait(g->st, true); /* The lock's entry has read these rows. */
    struct arena arena;
    bool is_left;
    int rc;

    arena_init(&arena, 1024, 0);
    rc = apply_binding_lingers(&g->apply, req->rpc.key, req->held->at.rev, &arena,
                               &is_left);
    arena_close(&arena);
    (void)state_wait(g->st, waited);
    return rc != 0 || is_left;
}

void group_binding_flush(struct group *g)
{
    struct group_binding *s = g->binding_state;
    struct request_list replies = g->waiting.bound_keys;
    bool has_changed = s->cleared != g->apply.bindings_cleared;
    struct request *req;

    if (replies.head == NULL) {
        return;
    }
    g->waiting.bound_keys = (struct request_list){0};
    s->cleared = g->apply.bindings_cleared;
    while ((req = request_list_pop(&replies)) != NULL) {
        bool was_granted = req->held->lock.acquired;

        if (!group_leads(g) || !group_can_show(g) ||
            !apply_owns(&g->apply, req->slot) || !group_binding_renew_held(g, req)) {
            group_binding_give_up(g, req);
        } else if (was_granted && !req->held->lock.acquired) {
            group_witness_send(g, req, req->held);
        } else if (has_changed && !lingers(g, req)) {
            req->held->at = group_at(g, group_rev(g));
            group_witness_send(g, req, req->held);
        } else {
            request_list_push(&g->waiting.bound_keys, req);
        }
    }
}
