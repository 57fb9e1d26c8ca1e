/* server/request/fanout.c - sends a round of subrequests and counts their replies. */
#include "server/request/fanout.h"

#include "common/base/err.h"
#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/peer/peers.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"
#include "server/request/router.h"

enum {
    FANOUT_PAUSE_MS = 5, /* Before the second plan; it doubles up to four times. */
};

static struct fanout_part *part_at(const struct fanout *f, uint32_t index)
{
    return (void *)((char *)f->parts + index * f->ops->part_bytes);
}

/* Returns the group that owns the whole range of the request, or 0. */
static group_id owner_find(const struct map *map, const struct rpc_request *q)
{
    if (!slot_holds_range(q->begin, q->end)) {
        return 0;
    }
    return map->slots[slot_of(q->begin)];
}

static bool is_queried(group_id group, group_id owner)
{
    return group != MAP_GROUP_META && (owner == 0 || group == owner);
}

enum request_verdict fanout_admit(const struct node *n, struct request *req)
{
    group_id owner;

    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %.*s",
                    serving_brief_bytes(n), serving_text(n));
        return REQUEST_TAKEN;
    }
    if (!req->rpc.options.fail_fast) {
        return REQUEST_PASSED;
    }
    owner = owner_find(&n->map, &req->rpc);
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id group = n->map.groups[i].id;

        if (is_queried(group, owner) && cut_off_admit(n, req, group) == REQUEST_TAKEN) {
            return REQUEST_TAKEN;
        }
    }
    return REQUEST_PASSED;
}

/* Makes a zeroed part for each data group that can have keys of the request. Returns
 * false if memory runs out. */
static bool plan(struct fanout *f, struct arena *arena)
{
    const struct map *map = &f->node->map;
    group_id owner = owner_find(map, &f->req->rpc);
    uint32_t count = owner != 0 ? 1 : map->groups_count;
    size_t bytes = count * f->ops->part_bytes;

    if (f->parts == NULL || count > f->parts_cap) {
        void *parts = arena_alloc(arena, bytes);

        if (parts == NULL) {
            return false;
        }
        f->parts = parts;
        f->parts_cap = count;
    }
    memset(f->parts, 0, bytes);
    f->parts_count = 0;
    f->layout = map->layout;
    f->is_outdated = false;
    for (uint32_t i = 0; i < map->groups_count; i++) {
        const struct map_group *mg = &map->groups[i];

        if (is_queried(mg->id, owner)) {
            *part_at(f, f->parts_count++) = (struct fanout_part){
                .fanout = f, .group = mg->id, .version = mg->version};
        }
    }
    return true;
}

void *fanout_new(const struct fanout_ops *ops, struct request *req, struct arena *arena)
{
    struct fanout *f = arena_zalloc(arena, ops->state_bytes);

    if (f == NULL) {
        return NULL;
    }
    *f = (struct fanout){
        .ops = ops, .node = req->node, .req = req, .deadline_ms = req->deadline_ms};
    if (!plan(f, arena)) {
        return NULL;
    }
    atomic_read_init(&f->retry.read, f->node, f->deadline_ms);
    request_move(req, REQ_WAITING);
    return f;
}

static void no_memory(struct fanout *f)
{
    (void)rpc_error_set(&f->error, KV_EBUSY,
                        "no memory for the parts of the request; try again");
}

bool fanout_reset(struct fanout *f, struct arena *arena)
{
    if (!plan(f, arena)) {
        no_memory(f);
        return false;
    }
    return true;
}

bool fanout_replan(struct fanout *f, struct arena *arena)
{
    const struct node *n = f->node;
    uint64_t pause_ms = (uint64_t)FANOUT_PAUSE_MS << KV_MIN(f->retry.count, 4u);

    KV_ASSERT(f->pending == 0);
    if (!f->is_outdated || f->error.code != 0) {
        return false;
    }
    f->retry.count++;
    f->retry.read.tries = 0; /* No writer has won, so the pause must delay none. */
    f->retry.start_ms = n->now_ms;
    if (n->map.layout == f->layout) { /* This node has yet to learn the new layout. */
        f->retry.start_ms += pause_ms;
    }
    if (f->retry.start_ms + ROUTER_SWEEP_MS >= f->deadline_ms) {
        (void)rpc_error_set(&f->error, KV_ETIMEOUT,
                            "slots were still moving between groups at the deadline; "
                            "try again, or see: kvctl moves");
        return false;
    }
    return fanout_reset(f, arena);
}

/* ---- atomic reads ---- */

/* Returns true if the parts are read although the first round has failed. Their replies
 * show whether the plan is outdated. A round with claims has a short timeout, but any
 * other has used up the request's time. */
static bool may_read_anyway(const struct fanout *f)
{
    const struct atomic_read *r = &f->retry.read;

    return subrequest_error_is_transient(r->error.code) &&
           (r->takes_claims || r->error.code != KV_ETIMEOUT) &&
           f->node->now_ms < f->deadline_ms && f->node->phase != NODE_HALTED;
}

static void bases_ready(void *owner)
{
    struct fanout *f = owner;
    const struct rpc_error *error = &f->retry.read.error;

    f->pending--;
    if (error->code != 0 && !may_read_anyway(f)) {
        f->error = *error;
        f->ops->finish(f);
        return;
    }
    for (uint32_t i = 0; i < f->parts_count; i++) {
        part_at(f, i)->since = f->retry.read.parts[i].since;
    }
    f->ops->start(f);
}

/* Gives the attempt a part for each group, with the keys from the range's begin up to
 * `end`. Returns false if memory runs out. */
static bool atomic_parts_make(struct fanout *f, struct arena *arena,
                              struct kv_bytes end)
{
    struct atomic_read *r = &f->retry.read;
    struct kv_bytes begin = f->req->rpc.begin, keys;
    struct range_bounds bounds;

    /* A bound can be a byte longer than a key. Both are rounded outward. */
    begin.len = KV_MIN(begin.len, (size_t)KV_KEY_BYTES_MAX);
    (void)group_range_bounds(begin, end, &bounds);
    r->parts_count = 0;
    r->parts = arena_zalloc(arena, f->parts_count * sizeof *r->parts);
    if (r->parts == NULL || txn_of_range(begin, bounds.end, arena, &keys) != 0) {
        return false;
    }
    for (; r->parts_count < f->parts_count; r->parts_count++) {
        r->parts[r->parts_count].group = part_at(f, r->parts_count)->group;
        r->parts[r->parts_count].keys = keys;
    }
    return true;
}

void fanout_attempt(struct fanout *f, struct arena *arena, struct kv_bytes until)
{
    const struct rpc_request *q = &f->req->rpc;
    struct atomic_read *r = &f->retry.read;

    f->changed_len = 0;
    f->is_atomic = q->options.level == RPC_LINEARIZABLE;
    if (!f->is_atomic) {
        f->ops->start(f);
        return;
    }
    if (until.len == 0) {
        until = q->end;
    }
    if (r->tries > 0 && f->node->now_ms >= f->deadline_ms) {
        (void)rpc_error_set(&f->error, KV_ETIMEOUT,
                            "keys of the range kept changing until the deadline; try "
                            "again with a longer timeout or a lower limit");
    } else if (!atomic_parts_make(f, arena, until)) {
        no_memory(f);
    }
    if (f->error.code != 0) {
        f->ops->finish(f);
        return;
    }
    f->pending++;
    atomic_read_begin(r, r->error.code != 0 ? ATOMIC_AFTER_ERROR : 0, bases_ready, f);
}

void fanout_changed_add(struct fanout *f, struct kv_bytes key)
{
    if (key.len > 0 && !fanout_has_changed(f, key)) {
        f->changed_len = KV_MIN(key.len, sizeof f->changed);
        memcpy(f->changed, key.data, f->changed_len);
    }
}

bool fanout_has_changed(const struct fanout *f, struct kv_bytes until)
{
    return f->changed_len > 0 &&
           (until.len == 0 ||
            kv_bytes_compare(kv_bytes(f->changed, f->changed_len), until) < 0);
}

/* Only a contended read moves, because its result then crosses the slow link. */
enum request_verdict fanout_hand_over(struct request *req,
                                      const struct fanout_retry *retry)
{
    struct node *n = req->node;

    if (retry->read.tries == 0 || !atomic_read_is_contended(&retry->read, 0) ||
        !peers_node_is_impaired(n, n->config.id)) {
        return REQUEST_PASSED;
    }
    return router_hand_over(n, req);
}

/* A result that has outgrown its claims could do so again, as when a queue's first keys
 * keep being deleted. */
struct kv_bytes fanout_until_next(const struct fanout *f, struct kv_bytes result_end)
{
    const struct atomic_read *r = &f->retry.read;
    struct rpc_txn_op claimed;
    struct txn_reader reader;

    if (!r->takes_claims || r->error.code != 0) {
        return result_end;
    }
    (void)txn_reader_at(&reader, r->parts[0].keys, RPC_TXN_THEN);
    txn_next_op(&reader, &claimed);
    if (claimed.value.len > 0 && kv_bytes_compare(result_end, claimed.value) > 0) {
        return kv_bytes(NULL, 0);
    }
    return result_end;
}

void fanout_release(struct fanout *f)
{
    if (f->is_atomic) {
        atomic_read_release(&f->retry.read);
        f->retry.read.parts_count = 0;
    }
}

/* ---- rounds ---- */

static void pending_release(struct fanout *f)
{
    KV_ASSERT(f->pending > 0);
    if (--f->pending == 0) {
        f->ops->finish(f);
    }
}

void fanout_request(const struct fanout *f, struct rpc_request *out)
{
    rpc_request_init(out, f->req->rpc.method, 0);
    out->begin = f->req->rpc.begin;
    out->end = f->req->rpc.end;
    out->options = f->req->rpc.options;
    out->options.has &= f->ops->options;
    if (f->is_atomic) {
        out->options.has |= RPC_OPT(since);
    }
    if (f->retry.count > 0) { /* A replica may lag for any length of time. */
        out->options.level = RPC_LINEARIZABLE;
        out->options.has &=
            ~(RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms));
    }
}

static request_done part_done;

/* Loops instead of recursing: a local group can answer any number of steps at once. */
static void part_send(struct fanout *f, struct fanout_part *p)
{
    struct rpc_request q;

    p->is_sending = true;
    while (p->is_due && f->req != NULL) {
        fanout_request(f, &q);
        q.options.since = p->since;
        if (f->ops->prepare != NULL && !f->ops->prepare(f, p, &q)) {
            break;
        }
        p->is_due = false;
        p->is_in_flight = true;
        f->pending++;
        subrequest_group_later(f->node, p->group, &q, f->retry.start_ms, f->deadline_ms,
                               part_done, p);
    }
    p->is_sending = false;
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct fanout_part *p = owner;
    struct fanout *f = p->fanout;
    struct kv_bytes text = reply->error_detail;

    KV_ASSERT(p->is_in_flight);
    p->is_in_flight = false;
    if (reply->error == 0) {
        p->at = reply->at;
        f->is_outdated |= p->at.version != p->version;
        fanout_changed_add(f, reply->changed);
        if (f->is_atomic) {
            atomic_reads_observe(n, p->group, p->at.rev);
        }
    } else if (kv_err_outcome(reply->error) != KV_OUTCOME_UNKNOWN &&
               map_group_is_retired(&n->map, p->group)) {
        f->is_outdated = true;
    } else if (f->error.code == 0) {
        (void)rpc_error_set(&f->error, reply->error, "%.*s", (int)text.len,
                            text.len > 0 ? (const char *)text.data : "");
    }
    p->is_due = f->ops->gather(f, p, reply);
    if (!p->is_sending) {
        part_send(f, p);
    }
    pending_release(f);
}

void fanout_round(struct fanout *f)
{
    KV_ASSERT(f->pending == 0);
    f->pending = 1;
    for (uint32_t i = 0; i < f->parts_count; i++) {
        part_at(f, i)->is_due = true;
        part_send(f, part_at(f, i));
    }
    pending_release(f);
}

void fanout_round_template(struct fanout *f, const struct subrequest_template *t)
{
    KV_ASSERT(f->pending == 0);
    f->pending = 1;
    for (uint32_t i = 0; i < f->parts_count && f->req != NULL; i++) {
        struct fanout_part *p = part_at(f, i);

        p->is_in_flight = true;
        f->pending++;
        subrequest_template_send(f->node, p->group, t, p->since, f->retry.start_ms,
                                 f->deadline_ms, part_done, p);
    }
    pending_release(f);
}

struct rpc_at *fanout_ats(const struct fanout *f, struct arena *arena)
{
    struct rpc_at *ats = arena_alloc(arena, f->parts_count * sizeof *ats);

    for (uint32_t i = 0; ats != NULL && i < f->parts_count; i++) {
        ats[i] = part_at(f, i)->at;
        ats[i].version = 0;
    }
    return ats;
}
