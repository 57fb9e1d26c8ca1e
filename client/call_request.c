/* client/call_request.c - converts a public kv_request to its wire form,
 * rpc_request. */
#include "client/client.h"

#include "rpc/method.h"

/* Copies a view into the call's trailing bytes. A nil view stays nil. */
static struct kv_bytes bytes_take(struct kv_call *call, struct kv_view view)
{
    uint8_t *to = call->bytes + call->bytes_count;

    if (view.data == NULL) {
        return kv_bytes(NULL, 0);
    }
    memcpy(to, view.data, view.len);
    call->bytes_count += (uint32_t)view.len;
    return kv_bytes(to, view.len);
}

/* Sets the option `under`, which is sent only if it is not empty. */
static void under_fill(struct kv_call *call, struct kv_view fences)
{
    struct rpc_options *o = &call->request.options;

    o->under = bytes_take(call, fences);
    if (o->under.len > 0) {
        o->has |= RPC_OPT_BIT(RPC_OPT_under);
    }
}

/* Fills in the options for locks, fences and TTLs. */
static void lock_fill(struct kv_call *call, const struct kv_request *from)
{
    struct rpc_request *q = &call->request;

    q->token = from->lock_token;
    if ((from->change & KV_CHANGE_OUTER_FENCES) != 0) {
        under_fill(call, from->owner);
    } else {
        q->options.owner = bytes_take(call, from->owner);
    }
    q->options.fence_lock = bytes_take(call, from->fence_lock);
    q->options.fence_token = from->fence_token;
    q->options.fence_oldest = from->fence_oldest;
    if (q->options.fence_lock.len > 0) {
        q->options.has |= RPC_OPT_BIT(RPC_OPT_fence);
    }
    if (q->options.owner.len > 0) {
        q->options.has |= RPC_OPT_BIT(RPC_OPT_owner);
    }
    if (from->op == KV_OP_LOCK_INFO && from->wait_ms > 0) {
        q->options.after = from->lock_token;
        q->options.wait_ms = from->wait_ms;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_after) | RPC_OPT_BIT(RPC_OPT_wait_ms);
    }
    /* Only the acquisition of a lock has a default TTL, permits and a value. */
    if (from->op != KV_OP_LOCK) {
        q->options.ttl_ms = from->ttl_ms;
        if (from->ttl_ms > 0) {
            q->options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
        }
        q->options.keep_ttl = (from->change & KV_CHANGE_KEEP_TTL) != 0;
        if (q->options.keep_ttl) {
            q->options.has |= RPC_OPT_BIT(RPC_OPT_keep_ttl);
        }
        return;
    }
    q->permits = from->permits == 0 ? 1 : from->permits;
    q->options.value = q->value;
    under_fill(call, from->expected);
    q->options.ttl_ms = from->ttl_ms == 0 ? KV_LOCK_TTL_MS_DEFAULT : from->ttl_ms;
    q->options.wait_ms = from->wait_ms;
    q->options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms) | RPC_OPT_BIT(RPC_OPT_wait_ms);
    if (q->value.len > 0) {
        q->options.has |= RPC_OPT_BIT(RPC_OPT_value);
    }
}

static void watch_fill(struct kv_call *call, const struct kv_request *from,
                       const struct kv_watch_options *watch, uint32_t group)
{
    struct rpc_request *q = &call->request;
    struct rpc_options *o = &q->options;

    q->is_range = watch->what == KV_WATCH_RANGE;
    q->begin = q->key;
    q->end = bytes_take(call, from->value);
    o->pos = bytes_take(call, from->expected);
    o->prefix = watch->what == KV_WATCH_PREFIX;
    o->prev = watch->prev;
    o->ttl = watch->ttl;
    o->long_ttl = watch->long_ttl;
    o->leased = watch->leased;
    o->only = (uint8_t)watch->only;
    o->group = group;
    /* Only the options whose bits are set in `has` are sent. */
    if (group != 0) {
        o->has |= RPC_OPT_BIT(RPC_OPT_group);
    }
    if (o->pos.len > 0) {
        o->has |= RPC_OPT_BIT(RPC_OPT_pos);
    }
    if (o->prefix) {
        o->has |= RPC_OPT_BIT(RPC_OPT_prefix);
    }
    if (o->prev) {
        o->has |= RPC_OPT_BIT(RPC_OPT_prev);
    }
    if (o->ttl) {
        o->has |= RPC_OPT_BIT(RPC_OPT_ttl);
    }
    if (o->long_ttl) {
        o->has |= RPC_OPT_BIT(RPC_OPT_long_ttl);
    }
    if (o->leased) {
        o->has |= RPC_OPT_BIT(RPC_OPT_leased);
    }
    if (o->only != 0) {
        o->has |= RPC_OPT_BIT(RPC_OPT_only);
    }
}

static void marks_fill(struct rpc_options *o, const struct kv_watch_marks *marks)
{
    if (!marks->is_consistent) {
        return;
    }
    o->consistent = true;
    o->mark_now = marks->is_owed;
    o->mark_ms = marks->interval_ms;
    o->has |= RPC_OPT_BIT(RPC_OPT_consistent);
    if (o->mark_now) {
        o->has |= RPC_OPT_BIT(RPC_OPT_mark_now);
    }
    if (o->mark_ms != 0) {
        o->has |= RPC_OPT_BIT(RPC_OPT_mark_ms);
    }
}

static void history_fill(struct rpc_request *q, const struct kv_request *from)
{
    struct rpc_options *o = &q->options;

    q->group = from->group;
    q->node = from->node;
    o->prefix = from->value.data != NULL;
    o->after = from->lock_token;
    o->skip = (uint32_t)from->delta;
    o->layout = from->if_rev;
    if (o->prefix) {
        o->has |= RPC_OPT(prefix);
    }
    if (o->after != 0) {
        o->has |= RPC_OPT(after) | RPC_OPT(skip);
    }
    if (o->layout != 0) {
        o->has |= RPC_OPT(layout);
    }
}

/* Fills in the options of a cluster change. */
static void change_fill(struct rpc_request *q, const struct kv_request *from)
{
    q->node = from->node;
    if ((from->change & KV_CHANGE_DISK_IS_GONE) != 0) {
        q->options.disk_is_gone = true;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_disk_is_gone);
    }
    if ((from->change & KV_CHANGE_READER) != 0) {
        q->options.reader = true;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_reader);
    }
    if (q->method == RPC_CLUSTER_REMOVE && q->value.len > 0) {
        q->options.others = q->value;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_others);
    }
    if (from->dry_run) {
        q->options.dry_run = true;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_dry_run);
    }
}

/* Only reads and writes of keys can be traced. */
static void trace_fill(struct kv_call *call)
{
    struct rpc_options *o = &call->request.options;
    enum rpc_kind kind = rpc_method_kind(call->request.method);

    if (kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS || kind == RPC_KIND_RANGE) {
        o->trace = true;
        o->trace_parent = bytes_take(call, kv_str(call->client->trace_parent));
        o->has |= RPC_OPT_BIT(RPC_OPT_trace);
    }
}

/* Fills in the options that only backup and restore use. */
static void backup_fill(struct kv_call *call, const struct kv_request *from)
{
    struct rpc_options *o = &call->request.options;
    uint64_t takes = method_rows[call->request.method].options;

    o->restore = call->client->restore;
    o->hashes = from->with_hashes;
    if (o->restore != 0) {
        o->has |= takes & RPC_OPT_BIT(RPC_OPT_restore);
    }
    if (o->hashes) {
        o->has |= takes & RPC_OPT_BIT(RPC_OPT_hashes);
    }
    if (from->op == KV_OP_CHECK_ROWS) {
        call->request.node = from->node;
    }
    if (from->op == KV_OP_MOMENT && from->lock_token != 0) {
        o->layout = from->lock_token;
        o->has |= RPC_OPT_BIT(RPC_OPT_layout);
    }
}

static void long_ttl_fill(struct rpc_request *q, const struct kv_request *from)
{
    if ((from->change & KV_CHANGE_LONG_TTL) == 0) {
        return;
    }
    if (rpc_method_is_write(q->method)) {
        q->options.long_ttl_ms = (uint64_t)from->delta;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_long_ttl_ms);
    } else {
        q->options.long_ttl = true;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_long_ttl);
    }
}

/* Fills in the consistency level and the limits of a read. */
static void read_fill(struct rpc_request *q, const struct kv_request *from)
{
    if (from->level > KV_LEVEL_LINEARIZABLE) {
        q->options.level = (enum rpc_level)(from->level - 1);
        q->options.has |= RPC_OPT_BIT(RPC_OPT_level);
    }
    if (from->r != 0) {
        q->options.r = from->r;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_r);
    }
    if (from->max_age_ms != 0) {
        q->options.max_age_ms = from->max_age_ms;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_max_age_ms);
    }
    if (from->with_ttl) {
        q->options.ttl = true;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_ttl);
    }
    if (from->limit != 0) {
        q->options.limit = from->limit;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_limit);
    }
}

static void extension_fill(struct kv_call *call, const struct kv_extension *from)
{
    struct rpc_options *o = &call->request.options;

    if (from->lease_token != 0 && call->op == KV_OP_PUT) {
        o->lease =
            (struct rpc_under){bytes_take(call, from->lease_lock), from->lease_token};
        o->has |= RPC_OPT_BIT(RPC_OPT_lease);
    }
    if (from->drop_ttl != 0) {
        o->has |= RPC_OPT(keep_ttl); /* It is false, unless kv_keep_ttl() was used. */
    }
    if (from->leased != 0) {
        o->leased = true;
        o->has |= RPC_OPT_BIT(RPC_OPT_leased);
    }
    if (from->snapshot != 0) {
        o->snapshot = true;
        o->has |= RPC_OPT_BIT(RPC_OPT_snapshot);
    }
    o->limit_bytes = (uint32_t)from->limit_bytes; /* See kv_session_stamp(). */
    call->may_be_partial = from->partial != 0;
}

/* Fills in the key and the parameters that follow it. The method determines what the
 * members `value` and `expected` of the public request hold. */
static void params_fill(struct kv_call *call, const struct kv_call_spec *spec)
{
    const struct kv_request *from = &spec->request;
    struct rpc_request *q = &call->request;

    q->key = bytes_take(call, from->key);
    if (rpc_method_kind(q->method) == RPC_KIND_RANGE) {
        q->begin = q->key;
        q->end = bytes_take(call, from->value);
    } else if (q->method == RPC_KV_TXN) {
        q->txn_packed = bytes_take(call, from->value);
        q->options.one_slot = (from->change & KV_CHANGE_ONE_SLOT) != 0;
        if (q->options.one_slot) {
            q->options.has |= RPC_OPT_BIT(RPC_OPT_one_slot);
        }
    } else if (q->method == RPC_KV_WATCH) {
        watch_fill(call, from, spec->watch, spec->watch_group);
        marks_fill(&q->options, &spec->watch_marks);
        q->options.coalesce = spec->watch_coalesces;
        if (spec->watch_coalesces) {
            q->options.has |= RPC_OPT(coalesce);
        }
        if (spec->watch_layout != NULL) {
            q->options.layout = *spec->watch_layout;
            q->options.has |= RPC_OPT_BIT(RPC_OPT_layout);
        }
    } else if (q->method == RPC_KV_HISTORY) {
        history_fill(q, from);
    } else if (q->method == RPC_KV_UNWATCH) {
        q->watch = spec->watch_id;
    } else if (spec->renews_others) {
        q->options.under = bytes_take(call, from->expected);
        q->options.has |= RPC_OPT(under);
    } else if (q->method == RPC_KV_CAS || q->method == RPC_USER_SET) {
        q->has_expected = from->expected.data != NULL;
        q->has_replacement = from->value.data != NULL;
        q->expected = bytes_take(call, from->expected);
        q->replacement = bytes_take(call, from->value);
    } else {
        q->value = bytes_take(call, from->value);
    }
}

void kv_call_request_fill(struct kv_call *call, const struct kv_call_spec *spec)
{
    const struct kv_request *from = &spec->request;
    struct rpc_request *q = &call->request;

    params_fill(call, spec);
    q->delta = from->delta;
    q->count = (uint32_t)from->delta;
    lock_fill(call, from);
    backup_fill(call, from);
    if (from->has_if_rev) {
        q->options.if_rev = from->if_rev;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_if_rev);
    }
    if (rpc_method_changes_map(q->method) || q->method == RPC_AUDIT_SEALS) {
        change_fill(q, from);
    }
    /* For a method on a group, `w` is a parameter; for the others it is an option. */
    if (rpc_method_kind(q->method) == RPC_KIND_GROUP) {
        q->group = from->group;
        q->w = from->w;
    } else if (from->w != 0) {
        q->options.w = from->w;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_w);
    }
    read_fill(q, from);
    long_ttl_fill(q, from);
    extension_fill(call, &spec->extension);
    if (from->idem.len > 0) {
        q->options.idem = bytes_take(call, from->idem);
        q->options.idem_ttl_ms =
            from->idem_ttl_ms != 0 ? from->idem_ttl_ms : (uint32_t)KV_IDEM_TTL_MS_MAX;
        q->options.has |= RPC_OPT(idem) | RPC_OPT(idem_ttl_ms);
    }
    if (from->no_forward) {
        q->options.forward = false;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_forward);
    }
    if (from->trace) {
        trace_fill(call);
    }
}
