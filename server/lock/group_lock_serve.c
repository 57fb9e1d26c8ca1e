/* server/lock/group_lock_serve.c - a leader takes lock requests, and serves those that
 * need no entry: keepalives, info and repeated acquires. */
#include "server/feature/group_time.h"
#include "server/lock/group_lock_internal.h"
#include "server/lock/lease_remainder.h"
#include "server/lock/lock_memory.h"

/* ---- repeated acquires ---- */

static struct lease *waiter_of(const struct group *g, const struct request *req)
{
    return leases_find_waiter(&g->lock_state->leases, req->rpc.key,
                              req->rpc.options.owner);
}

/* Reads l->acquire from the state, for a leader that has not seen that request. If a
 * row cannot be read now, `req` becomes a log entry. */
static void acquire_load(struct group *g, const struct request *req, struct lease *l)
{
    struct attempt_result attempt;
    struct lock_change found;
    struct arena arena;
    struct command c;
    struct lock lock;

    arena_init(&arena, 4096, 0);
    group_command_of(g, req, &c);
    if (apply_lock_read(g->st, l->name, &arena, &lock) == 0 &&
        apply_attempt_judge(&g->apply, &c, &arena, &attempt) == 0) {
        lock_look(&lock, l->owner, &found);
        l->acquire = (struct lease_acquire){
            .is_known = true,
            .attempt = attempt.verdict == ATTEMPT_REPEATED ? c.attempt : 0,
            .hash = group_lock_acquire_hash(found.own.value, lock.permits)};
    }
    group_cold_skip(g);
    arena_close(&arena);
}

/* True if `req` repeats the waiter's last applied acquire, and needs no entry. */
static bool is_repeat_of(const struct group *g, const struct request *req,
                         const struct lease *l)
{
    const struct rpc_options *o = &req->rpc.options;

    if (!group_lock_is_active(g) || l->deciding || !l->acquire.is_known ||
        l->acquire.hash != group_lock_acquire_hash(req->rpc.value, req->rpc.permits) ||
        !attempt_rule_is_repeat(o->attempt, l->acquire.attempt)) {
        return false;
    }
    /* The next leader would refuse an attempt whose record has expired. A client then
     * chooses a new attempt, but a series (lock_wait.h) cannot, so it renews the
     * record. Its requests are recognized by their common option waiter. */
    return o->attempt == 0 || o->waiter == 0 || o->waiter != l->waiter ||
           group_time_ms(g) < l->acquire.time_ms + g->apply.retention_ms / 2;
}

bool group_lock_is_repeat(const struct group *g, const struct request *req)
{
    const struct lease *l =
        rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE ? waiter_of(g, req) : NULL;

    return l != NULL && is_repeat_of(g, req, l);
}

int group_lock_repeat_serve(struct group *g, struct request *req,
                            struct reply_result *reply)
{
    struct lease *l = waiter_of(g, req);

    (void)reply;
    if (l != NULL) {
        l->reading_ms = 0;
    }
    if (l == NULL || !is_repeat_of(g, req, l) ||
        (l->req != NULL && !group_lock_place_update(g, l, &l->req->arena))) {
        group_reroute(g, req, false);
        return GROUP_READ_TAKEN;
    }
    g->lock_state->repeats++;
    group_lock_wait_begin(g, l, req, l->place);
    group_wake(g);
    return GROUP_READ_TAKEN;
}

/* ---- keepalive and info ---- */

bool group_lock_renew(struct group *g, struct kv_bytes name, uint64_t token)
{
    struct lease *l = leases_find(&g->lock_state->leases, name, token);

    if (l == NULL || !l->is_holder) {
        return g->lock_state->is_scanning;
    }
    group_lock_lease_renew(g, l);
    return !l->deciding;
}

void group_lock_arrived(struct group *g, const struct request *req)
{
    if (rpc_method_lock(req->rpc.method) == RPC_LOCK_KEEPALIVE &&
        group_lock_is_active(g)) {
        (void)group_lock_renew(g, req->rpc.key, req->rpc.token);
        group_lock_batch_arrived(g, req);
    } else if (rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE) {
        struct lease *l = waiter_of(g, req);

        l->reading_ms = KV_MIN(req->deadline_ms, g->now_ms + LOCK_READING_MS);
        if (l->req == NULL) { /* Otherwise the deadline is that of the request. */
            group_lock_lease_renew(g, l);
        }
    }
}

const struct lease *group_lock_acknowledge(struct group *g, struct kv_bytes name,
                                           uint64_t token)
{
    struct lease *l = leases_find(&g->lock_state->leases, name, token);

    if (l == NULL || !group_lock_is_active(g) || !l->is_holder || l->deciding ||
        !lease_rule_may_acknowledge(l->remainder)) {
        return NULL;
    }
    group_lock_lease_renew(g, l);
    return l;
}

static void answer_renewed(struct group *g, struct request *req, uint32_t ttl_ms,
                           struct reply_result *reply)
{
    reply->lock.ttl_ms = ttl_ms;
    reply->number = group_lock_batch_serve(g, req);
    reply_result(req, reply);
}

static void serve_keepalive(struct group *g, struct request *req,
                            const struct lock *lock, struct reply_result *reply)
{
    const struct lock_claim *c = lock_holder(lock, req->rpc.token);
    struct lease *l = leases_find(&g->lock_state->leases, req->rpc.key, req->rpc.token);

    if (c == NULL) {
        reply_error(req, KV_EFENCED, "the lock is no longer held with token %llu",
                    (unsigned long long)req->rpc.token);
        return;
    }
    if (!group_lock_is_active(g)) {
        group_reroute(g, req, true); /* It led when asked: an end may be under way. */
        return;
    }
    if (l != NULL && l->deciding) {
        request_move(req, REQ_WAITING);
        group_wait(g, &g->waiting.keepalives, req);
        return;
    }
    if (l != NULL) {
        group_lock_lease_renew(g, l);
    }
    if (!lease_remainder_is_absent(l, c)) {
        group_reroute(g, req, true); /* It is read again after the deletion. */
        return;
    }
    answer_renewed(g, req, c->ttl_ms, reply);
}

int group_lock_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    bool is_keepalive = rpc_method_lock(req->rpc.method) == RPC_LOCK_KEEPALIVE;
    const struct lease *l = NULL;
    struct lock lock;
    int rc;

    if (is_keepalive) {
        l = group_lock_acknowledge(g, req->rpc.key, req->rpc.token);
    }
    if (l != NULL) {
        answer_renewed(g, req, l->ttl_ms, reply);
        return GROUP_READ_TAKEN;
    }
    rc = apply_lock_read(g->st, req->rpc.key, &req->arena, &lock);
    if (rc != 0) {
        return rc;
    }
    if (is_keepalive) {
        serve_keepalive(g, req, &lock, reply);
    } else if (req->rpc.options.wait_ms > 0 &&
               req->rpc.options.after == lock.last_token) {
        group_lock_follower_begin(g, req);
    } else {
        group_lock_info_reply(g, req, &lock, reply);
    }
    return GROUP_READ_TAKEN;
}

void group_lock_command(const struct group *g, const struct request *req,
                        struct command *out)
{
    const struct rpc_request *q = &req->rpc;

    (void)g;
    out->owner = q->options.owner;
    if (rpc_method_lock(q->method) == RPC_LOCK_ACQUIRE) {
        out->kind = COMMAND_LOCK_ACQUIRE;
        out->attempt = q->options.attempt;
        out->acts_again = req->is_first_copy;
        out->value = q->value;
        out->permits = q->permits;
        out->ttl_ms = group_lock_ttl_ms(req);
        out->may_wait = q->options.wait_ms > 0;
    } else if (q->token != 0 || q->options.waiter != 0) {
        /* A cancellation changes no state. Its entry only orders it after its
         * acquire. */
        out->attempt = q->options.waiter == 0 ? q->options.attempt : 0;
        out->kind = COMMAND_LOCK_RELEASE;
        out->token = q->options.waiter != 0 ? UINT64_MAX : q->token;
        out->owner = kv_bytes(NULL, 0);
    } else {
        out->kind = COMMAND_LOCK_CANCEL;
        out->attempt = q->options.attempt;
        out->give_back = true;
    }
}

enum request_verdict group_lock_request(struct group *g, struct request *req)
{
    struct lease *l = waiter_of(g, req);

    if (l != NULL && g->now_ms < l->reading_ms) {
        /* Its entry would overtake the repeated acquire that the owner sent before. */
        group_reroute(g, req, true);
        return REQUEST_TAKEN;
    }
    if (l != NULL && !l->acquire.is_known &&
        rpc_method_lock(req->rpc.method) == RPC_LOCK_ACQUIRE) {
        acquire_load(g, req, l);
    }
    if (group_lock_attempt_admit(g, req) == REQUEST_TAKEN) {
        return REQUEST_TAKEN;
    }
    return lock_memory_admit(g, req);
}

void group_lock_keepalive_late(struct group *g, struct request *req)
{
    reply_error(req, KV_ETIMEOUT,
                "group %u: the lease has run out, but its expiry is not committed yet",
                g->id);
}
