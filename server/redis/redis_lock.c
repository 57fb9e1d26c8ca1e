/* server/redis/redis_lock.c - KVD LOCK, RENEW and UNLOCK; the check of KVD FENCE.
 *
 * Each command becomes a native lock request on behalf of the session's user, so
 * permissions, auditing and retries are those of the native methods. The command is
 * deferred while its request is in flight, and later commands wait for it. */
#include "server/redis/redis_internal.h"

#include "server/audit/audit.h"
#include "server/lock/lock_wait.h"
#include "server/request/request_stats.h"
#include "server/request/subrequest.h"

/* The state of the session's current command, from its request to its reply. */
struct redis_lock_call {
    struct rpc_request request; /* Its name and owner are views into this struct. */
    uint8_t name[KV_LOCK_NAME_BYTES_MAX];
    uint8_t owner[KV_LOCK_OWNER_BYTES_MAX];
    uint64_t wait_end_ms; /* 0 if the command does not wait. */
    uint64_t begin_us;
    struct request *in_flight; /* NULL after the reply. */
    bool is_cancelled;

    /* The reply. */
    struct rpc_error error;
    uint32_t place;
    int64_t result; /* The token, the TTL, or 1 if released or held; otherwise 0. */
};

/* ---- requests ---- */

static bool is_holder(const struct rpc_reply *reply, uint64_t token)
{
    struct rpc_lock_holder holder;

    for (uint32_t i = 0; i < reply->holders.count; i++) {
        rpc_reply_holder_get(reply, i, &holder);
        if (holder.token == token) {
            return true;
        }
    }
    return false;
}

static int64_t result_of(const struct rpc_request *request,
                         const struct rpc_reply *reply)
{
    if (request->method == RPC_LOCK_ACQUIRE) {
        return (int64_t)reply->lock_token;
    }
    if (request->method == RPC_LOCK_KEEPALIVE) {
        return (int64_t)reply->ttl_ms;
    }
    if (request->method == RPC_LOCK_RELEASE) {
        return reply->released;
    }
    return is_holder(reply, request->token);
}

static void request_on_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct redis_session *s = owner;
    struct redis_lock_call *call = s->lock_call;
    enum rpc_method method = call->request.method;
    uint64_t now_us = node_clock_us(n);

    call->in_flight = NULL;
    call->error.code = 0;
    if (reply->error != 0) {
        (void)rpc_error_set(
            &call->error, reply->error, "%.*s", (int)reply->error_detail.len,
            reply->error_detail.len > 0 ? (const char *)reply->error_detail.data : "");
    }
    call->place = reply->place;
    call->result = result_of(&call->request, reply);
    request_stats_add(n->request_stats, method, reply->error,
                      now_us - KV_MIN(now_us, call->begin_us));
    s->is_waiting = false;
    redis_wake(s);
}

/* Sends the call's request. The command is called again after the reply. */
static void request_send(struct redis_call *c)
{
    struct redis_lock_call *call = c->s->lock_call;
    struct rpc_options *o = &call->request.options;

    if (o->wait_ms == 0) { /* Without a deadline, lock_wait.h executes the wait. */
        o->deadline_ms =
            KV_MIN(c->n->config.redis_deadline_ms, (uint32_t)NODE_DEADLINE_MS_MAX);
        o->has |= RPC_OPT_BIT(RPC_OPT_deadline_ms);
    }
    call->begin_us = node_clock_us(c->n);
    c->s->is_waiting = true;
    c->is_deferred = true;
    if (call->request.method == RPC_LOCK_INFO) {
        subrequest_key(c->n, &call->request, c->n->now_ms + o->deadline_ms,
                       request_on_done, c->s);
    } else if (rpc_method_is_write(call->request.method) && o->attempt == 0 &&
               redis_refuses_late(c->s)) {
        request_on_done(
            c->n, c->s,
            &(struct rpc_reply){.error = KV_EBUSY,
                                .error_detail = kv_bytes_str(PAUSE_REFUSAL_TEXT)});
    } else {
        subrequest_as_user(c->n, c->s->principal, &call->request, request_on_done, c->s,
                           &call->in_flight);
    }
}

/* If memory runs out, writes an error reply and returns NULL. */
static struct redis_lock_call *call_begin(struct redis_call *c, enum rpc_method method,
                                          struct kv_bytes name, uint64_t token)
{
    struct redis_lock_call *call = kv_mem_zalloc(sizeof *call);

    if (call == NULL) {
        resp_error(c->out, "TRYAGAIN no memory for the lock request");
        return NULL;
    }
    rpc_request_init(&call->request, method, 0);
    memcpy(call->name, name.data, name.len);
    call->request.key = kv_bytes(call->name, name.len);
    call->request.token = token;
    c->s->lock_call = call;
    return call;
}

static void call_end(struct redis_session *s)
{
    kv_mem_free(s->lock_call);
    s->lock_call = NULL;
}

static void error_write(struct redis_call *c, const struct rpc_error *error)
{
    redis_error(c->out,
                &(struct rpc_reply){.error = error->code,
                                    .error_detail = kv_bytes(error->text, error->len)});
}

/* ---- KVD FENCE ---- */

static void token_remember(struct redis_session *s, struct kv_bytes name,
                           uint64_t token)
{
    buf_reset(&s->fence_lock);
    buf_append_bytes(&s->fence_lock, name);
    s->fence_token = s->fence_lock.error == 0 ? token : 0;
}

/* Groups other than the lock's own cannot tell a former holder's token from a number
 * that was never a token, such as a key's revision. They would accept such a number
 * while the lock's group refuses it. */
bool redis_fence_check(struct redis_call *c)
{
    struct redis_session *s = c->s;
    struct redis_lock_call *call = s->lock_call;
    bool is_held;

    if (call == NULL) {
        /* Without the permission, permissions_check() refuses the command itself. */
        if ((c->token == s->fence_token &&
             kv_bytes_equal(c->lock, buf_bytes(&s->fence_lock))) ||
            !principal_may(s->principal, USER_LOCK, c->lock)) {
            return true;
        }
        if (call_begin(c, RPC_LOCK_INFO, c->lock, c->token) != NULL) {
            request_send(c);
        }
        return false;
    }
    is_held = call->error.code == 0 && call->result != 0;
    if (is_held) {
        token_remember(s, c->lock, c->token);
        if (s->fence_token == 0) { /* The command may be called again. */
            is_held = false;
            (void)rpc_error_set(&call->error, KV_EBUSY,
                                "no memory for the lock's name");
        }
    } else if (call->error.code == 0) {
        (void)rpc_error_set(&call->error, KV_EFENCED,
                            "the lock is not held with token %llu; get a token with "
                            "KVD LOCK",
                            (unsigned long long)c->token);
    } else if (kv_err_outcome(call->error.code) != KV_OUTCOME_NOT_DONE) {
        call->error.code = KV_EBUSY; /* The fenced command was not sent. */
    }
    if (!is_held) {
        audit_command_keys(s->principal, c->all, s->db, call->error.code);
        error_write(c, &call->error);
        if (s->is_closing) {
            s->ignores_input = true; /* Stop at the first failure. */
        }
    }
    call_end(s);
    return is_held;
}

/* ---- KVD LOCK, KVD RENEW, KVD UNLOCK ---- */

enum rpc_method redis_lock_method(struct resp_args a)
{
    if (a.count < 2 || !resp_is(a.v[0], "kvd")) {
        return RPC_UNKNOWN;
    }
    return resp_is(a.v[1], "lock")     ? RPC_LOCK_ACQUIRE
           : resp_is(a.v[1], "renew")  ? RPC_LOCK_KEEPALIVE
           : resp_is(a.v[1], "unlock") ? RPC_LOCK_RELEASE
                                       : RPC_UNKNOWN;
}

static bool number_parse(struct kv_bytes text, int64_t min, int64_t max, int64_t *out)
{
    return resp_parse_int(text, out) && *out >= min && *out <= max;
}

/* Removes a final ATTEMPT that follows at least `least` arguments. Returns its number,
 * or 0. */
static uint64_t attempt_take(struct resp_args *io, uint32_t least)
{
    int64_t attempt;

    if (io->count < least + 2 || !resp_is(io->v[io->count - 2], "attempt") ||
        !number_parse(io->v[io->count - 1], 1, INT64_MAX, &attempt)) {
        return 0;
    }
    io->count -= 2;
    return (uint64_t)attempt;
}

static void attempt_set(struct rpc_options *o, uint64_t attempt)
{
    if (attempt != 0) {
        o->attempt = attempt;
        o->has |= RPC_OPT_BIT(RPC_OPT_attempt);
    }
}

static void acquire_begin(struct redis_call *c)
{
    struct resp_args a = c->a;
    struct redis_lock_call *call;
    int64_t ttl_ms = 0, wait_ms = 0;
    uint64_t attempt = attempt_take(&a, 5);

    if (a.count != 5 && (a.count != 7 || !resp_is(a.v[5], "wait"))) {
        resp_error(c->out, "ERR syntax error; use KVD LOCK name owner ttl-ms [WAIT ms] "
                           "[ATTEMPT microseconds]");
    } else if (a.v[3].len == 0 || a.v[3].len > KV_LOCK_OWNER_BYTES_MAX) {
        resp_error(c->out, "ERR the owner must have 1 to %d bytes",
                   KV_LOCK_OWNER_BYTES_MAX);
    } else if (!number_parse(a.v[4], KV_LOCK_TTL_MS_MIN, KV_OPTION_MS_MAX, &ttl_ms)) {
        resp_error(c->out, "ERR ttl-ms must be an integer from %d to %d",
                   KV_LOCK_TTL_MS_MIN, KV_OPTION_MS_MAX);
    } else if (a.count == 7 && !number_parse(a.v[6], 0, KV_OPTION_MS_MAX, &wait_ms)) {
        resp_error(c->out, "ERR WAIT must be an integer from 0 to %d",
                   KV_OPTION_MS_MAX);
    } else if ((call = call_begin(c, RPC_LOCK_ACQUIRE, a.v[2], 0)) != NULL) {
        struct rpc_options *o = &call->request.options;

        memcpy(call->owner, a.v[3].data, a.v[3].len);
        o->owner = kv_bytes(call->owner, a.v[3].len);
        o->ttl_ms = (uint32_t)ttl_ms;
        o->has |= RPC_OPT_BIT(RPC_OPT_owner) | RPC_OPT_BIT(RPC_OPT_ttl_ms);
        if (wait_ms != 0 && !c->s->is_closing) {
            call->wait_end_ms = c->n->now_ms + (uint64_t)wait_ms;
            o->wait_ms = (uint32_t)wait_ms;
            o->has |= RPC_OPT_BIT(RPC_OPT_wait_ms);
            o->waiter = lock_wait_waiter_new(c->n);
            o->has |= RPC_OPT_BIT(RPC_OPT_waiter);
        }
        attempt_set(o, attempt);
        request_send(c);
    }
}

static void command_begin(struct redis_call *c, enum rpc_method method)
{
    struct resp_args a = c->a;
    uint64_t attempt = 0;
    struct redis_lock_call *call;
    int64_t token;

    if (method == RPC_LOCK_RELEASE) {
        attempt = attempt_take(&a, 4);
    }
    if (c->a.v[2].len == 0 || c->a.v[2].len > KV_LOCK_NAME_BYTES_MAX) {
        resp_error(c->out, "ERR the lock's name must have 1 to %d bytes",
                   KV_LOCK_NAME_BYTES_MAX);
    } else if (method == RPC_LOCK_ACQUIRE) {
        acquire_begin(c);
    } else if (a.count != 4 || !number_parse(a.v[3], 1, INT64_MAX, &token)) {
        resp_error(c->out,
                   "ERR syntax error; use KVD %s name token, with the token "
                   "that KVD LOCK returned",
                   method == RPC_LOCK_KEEPALIVE ? "RENEW" : "UNLOCK");
    } else if ((call = call_begin(c, method, a.v[2], (uint64_t)token)) != NULL) {
        attempt_set(&call->request.options, attempt);
        request_send(c);
    }
}

/* KVD LOCK cannot report a place in the queue, so that result becomes an error. */
static void acquire_explain(struct redis_lock_call *call, uint64_t now_ms)
{
    if (call->error.code == KV_EUNKNOWN) {
        (void)rpc_error_set(&call->error, KV_EUNKNOWN, "%s",
                            "the owner may hold the lock or wait for it; repeat "
                            "KVD LOCK with the same owner");
    } else if (call->error.code == 0 && call->place != 0) {
        (void)rpc_error_set(&call->error, KV_EUNKNOWN, "%s",
                            now_ms < call->wait_end_ms
                                ? "another request waits for the lock as the same "
                                  "owner; give each client its own owner"
                                : "the owner is still in the lock's queue; repeat "
                                  "KVD LOCK with the same owner");
    }
}

void redis_lock_command(struct redis_call *c, enum rpc_method method)
{
    struct redis_session *s = c->s;
    struct redis_lock_call *call = s->lock_call;

    if (call == NULL) {
        /* An UNLOCK must not overtake a fenced write. */
        c->is_deferred = s->head != NULL;
        if (!c->is_deferred) {
            command_begin(c, method);
        }
        return;
    }
    if (method == RPC_LOCK_ACQUIRE) {
        acquire_explain(call, c->n->now_ms);
    }
    if (call->error.code != 0) {
        error_write(c, &call->error);
    } else if (method != RPC_LOCK_ACQUIRE) {
        resp_int(c->out, call->result);
    } else if (call->result == 0) {
        resp_nil(c->out);
    } else {
        resp_int(c->out, call->result);
        token_remember(s, call->request.key, (uint64_t)call->result);
    }
    if (s->is_closing && (call->error.code != 0 || call->is_cancelled)) {
        s->ignores_input = true; /* Later commands may rely on the lock. */
    }
    call_end(s);
}

/* ---- disconnects ---- */

void redis_lock_cancel(struct redis_session *s)
{
    struct redis_lock_call *call = s->lock_call;

    if (call == NULL || call->wait_end_ms == 0 || call->is_cancelled) {
        return;
    }
    call->is_cancelled = true;
    if (call->in_flight != NULL) {
        call->in_flight->is_cancelled = true;
    } else if (call->place == 0) {
        return; /* The reply has arrived, and shows no place in the queue. */
    }
    lock_wait_cancel(s->frontend->node, &call->request);
}
