/* server/group/group_apply.c - committed entries into the state, results to
 * requests. */
#include "raft/record.h"
#include "common/base/step_size.h"
#include "rpc/result.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/cluster_map.h"
#include "server/audit/audit.h"
#include "server/auth/auth.h"
#include "server/feature/fill.h"
#include "server/feature/group_pace.h"
#include "server/feature/group_replica_wait.h"
#include "server/feature/group_witness.h"
#include "server/group/group_internal.h"
#include "server/group/group_store.h"
#include "server/lock/group_fence.h"
#include "server/lock/group_lock.h"
#include "server/request/router.h"
#include "server/txn/coordinator.h"
#include "server/txn/group_txn.h"
#include "server/txn/group_txn_wait.h"
#include "storage/failpoint.h"
#include "common/base/prefetch.h"

/* ---- reading records: the tail, or a stretch of the log read ahead ---- */

void group_apply_forget(struct group *g)
{
    g->ahead_count = 0;
    g->ahead = NULL;
}

static int read_ahead(struct group *g, raft_index index)
{
    struct store *s = g->node->store;
    raft_index end = KV_MIN(g->commit + 1, index + g->options.limits.read_ahead_count);
    int rc;

    /* What is in the tail may not be in the log yet. */
    if (g->tail.begin < g->tail.end && g->tail.begin > index) {
        end = KV_MIN(end, g->tail.begin);
    }
    rc = group_cold_log(g, &g->cold.apply, index, (uint32_t)(end - index),
                        g->options.limits.read_ahead_bytes);
    if (rc != 0) {
        return rc;
    }
    group_apply_forget(g);
    arena_reset(&g->ahead_arena);
    rc = s->ops->log_read(s, g->id, index, end, g->options.limits.read_ahead_bytes,
                          &g->ahead_arena, &g->ahead, &g->ahead_count);
    if (rc != 0) {
        group_apply_forget(g);
        return rc;
    }
    g->ahead_begin = index;
    return g->ahead_count > 0 ? 0 : KV_ENOTFOUND;
}

bool group_apply_peek(const struct group *g, raft_index index, struct kv_bytes *out)
{
    if (log_tail_has(&g->tail, index)) {
        *out = log_tail_get(&g->tail, index);
        kv_prefetch(out->data, 2 * out->len); /* The next one lies behind it. */
        return true;
    }
    if (index < g->ahead_begin || index - g->ahead_begin >= g->ahead_count) {
        return false;
    }
    *out = g->ahead[index - g->ahead_begin];
    return true;
}

static int record_of(struct group *g, raft_index index, struct kv_bytes *out)
{
    int rc = 0;

    if (!group_apply_peek(g, index, out) && (rc = read_ahead(g, index)) == 0) {
        *out = g->ahead[0];
    }
    return rc;
}

static int entry_of(struct group *g, raft_index index, struct raft_entry *out)
{
    struct kv_bytes record;
    int rc = record_of(g, index, &record);

    if (rc == 0) {
        rc = raft_record_decode(record, out);
    }
    if (rc == 0 && out->pos.index != index) {
        rc = KV_ECORRUPT;
    }
    return rc;
}

/* ---- results ---- */

/* A write whose entry was applied, until its batch is through. */
struct done {
    struct request *req;
    struct apply_result result;
};

/* Refused for what came before it: by its session or idempotency key
 * (apply_receipt_begin()), or another map of the cluster. */
static void reply_record(struct group *g, struct request *req,
                         const struct apply_result *r)
{
    switch (r->code) {
    case KV_EEXIST:
        if (req->change != NULL) {
            reply_error(
                req, KV_EBUSY,
                "a concurrent cluster change was applied first; nothing was changed, "
                "try again");
            return;
        }
        reply_error(req, KV_EBADREQUEST,
                    "%s was used for a different request; nothing was changed",
                    req->rpc.options.session != 0
                        ? "this sequence number of the session"
                        : "this idempotency key");
        return;
    case KV_ESESSION:
        g->stats.not_done++;
        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_STAMP_OLD, r->time_ms},
                     0);
        return;
    case KV_EAGAIN:
        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_STAMP_AHEAD, r->time_ms},
                     (req->rpc.options.stamp - r->time_ms) / 1000);
        return;
    default:
        KV_ASSERT(r->code == KV_EBUSY);
        reply_error(
            req, r->code,
            "the session has %u unacknowledged results in this slot; acknowledge some "
            "with option ack",
            g->apply.results_max);
        return;
    }
}

static void reply_too_large(struct request *req)
{
    /* Of the meta group's commands, only that of a user has a size limit. */
    if (rpc_method_kind(req->rpc.method) == RPC_KIND_GROUP) {
        reply_error(
            req, KV_ETOOLARGE,
            "a cluster is limited to %d users and %d bytes of user data; nothing was "
            "changed. Share permissions through a role: kvctl user allow NAME "
            "like:ROLE",
            USERS_MAX, USERS_BYTES_MAX);
        return;
    }
    if (rpc_method_takes(req->rpc.method, RPC_OPT(lease))) {
        reply_error(
            req, KV_ETOOLARGE,
            "the lease has reached its limit of %d keys; nothing was changed; use "
            "another lock for more keys",
            KV_LEASE_KEYS_MAX);
        return;
    }
    coordinator_refuse_too_large(req);
}

/* What stands beside `at`. */
static void at_fill(struct rpc_at *at, const struct request *req,
                    const struct apply_result *r)
{
    at->repeated = r->is_repeated;
    at->version = req->is_part ? r->version : 0;
    /* The result of a cas has a field `swapped` of its own. */
    at->has_swapped = (req->rpc.options.has & RPC_OPT_BIT(RPC_OPT_if_rev)) != 0 &&
                      result_shape_of(req->rpc.method) != &result_cas;
    at->swapped = r->swapped;
    if (fill_is_asked(req)) {
        at->has_swapped = true;
        at->swapped = r->rev == r->entry_rev;
    }
}

static struct reply_result reply_of(const struct group *g, const struct apply_result *r)
{
    return (struct reply_result){
        .at = group_at(g, r->entry_rev),
        .deleted = r->deleted,
        .swapped = r->swapped,
        .number = r->number,
        .more = r->more,
        .next = r->next,
        .value = r->value,
        .has_value = r->has_value,
        .rev = r->rev,
        .succeeded = r->succeeded,
        .results = r->results,
        .results_count = r->results_count,
        .vote = r->vote,
    };
}

/* Clients name a transaction by its first key, which need not be the one. */
static void reply_not_a_number(struct request *req)
{
    reply_error(req, KV_EBADREQUEST,
                "%s is not a decimal 64-bit integer; nothing was changed",
                req->txn.len > 0 ? "a value that the transaction increments"
                                 : "the key's value");
}

/* A receipt does not say which token was refused. */
static void reply_fenced(struct group *g, struct done *d)
{
    if (d->result.is_lease_over || d->req->rpc.options.fence_lock.len == 0) {
        reply_error(d->req, KV_EFENCED,
                    "the token of the put's lease does not hold its lock; nothing was "
                    "changed; acquire the lock again");
    } else {
        group_fence_refused(g, d->req);
    }
}

/* True for a duplicate that cannot return what the first attempt has read. */
static bool lacks_values(const struct request *req, const struct apply_result *r)
{
    if (r->is_repeated && req->rpc.method == RPC_KV_TXN) {
        return r->results_count <
               req->txn.data[r->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE];
    }
    /* A receipt does not tell a put with a fill token from a refused one. */
    return r->lacks_values || (r->is_repeated && fill_is_asked(req));
}

static void reply_done(struct group *g, struct done *d)
{
    const struct apply_result *r = &d->result;
    struct reply_result reply = reply_of(g, r);

    at_fill(&reply.at, d->req, r);
    if (d->req->rpc.method == RPC_TXN_ASK) {
        group_txn_reply(g, d->req, r->vote.word);
        return;
    }
    if (!d->req->is_write) {
        group_fence_marked(g, d->req, r->code);
        return;
    }
    if (r->is_lock) {
        group_lock_refused(d->req, r);
        return;
    }
    if (d->req->is_part && rpc_method_kind(d->req->rpc.method) == RPC_KIND_PART &&
        group_txn_applied(g, d->req, r->code)) {
        return;
    }
    switch (r->code) {
    case 0:
        if (r->results_lost) {
            reply_error(
                d->req, KV_EUNKNOWN,
                "the write was applied, but there is no memory for its results; read "
                "the keys");
            return;
        }
        if (lacks_values(d->req, r)) {
            reply_detail(d->req, (struct rpc_error_detail){RPC_CAUSE_NO_VALUES, r->rev},
                         0);
            return;
        }
        g->node->hooks->publish(g->node, d->req->run.published);
        group_replica_wait_reply(g, d->req, &reply);
        return;
    case KV_ETOOLARGE:
        reply_too_large(d->req);
        return;
    case KV_EBADREQUEST:
        reply_not_a_number(d->req);
        return;
    case KV_EEXIST:
    case KV_ESESSION:
    case KV_EAGAIN:
    case KV_EBUSY:
        reply_record(g, d->req, r);
        return;
    case KV_EFENCED:
        reply_fenced(g, d);
        return;
    case KV_EOVERFLOW:
        reply_error(d->req, r->code,
                    "the result would overflow a 64-bit integer; nothing was changed");
        return;
    case KV_ENOTFOUND: /* A slot has moved, or a key was locked or has changed. */
        g->stats.not_done++;
        group_reroute(g, d->req, true);
        return;
    default:
        reply_error(
            d->req, KV_EBUSY,
            "out of memory for the current value; nothing was changed, try again");
        return;
    }
}

void group_apply_reply(struct group *g, struct request *req,
                       const struct apply_result *result)
{
    stages_enter(req, TRACE_ANSWER, node_clock_us(g->node));
    reply_done(g, &(struct done){.req = req, .result = *result});
}

/* Finds what waited at this index: own term (at most one; returned), or another. */
static struct request *match(struct group *g, const struct raft_entry *e)
{
    struct request *chain = group_proposals_take(g, e->pos.index);
    struct request *found = NULL;

    while (chain != NULL) {
        struct request *req = chain;

        chain = req->next;
        req->next = NULL;
        if (req->pos.term == e->pos.term) {
            KV_ASSERT(found == NULL);
            found = req;
        } else {
            /* Another entry is committed here: this one never will be. */
            g->stats.not_done++;
            group_reroute(g, req, false);
        }
    }
    if (e->pos.term > g->matched_term) {
        g->matched_term = e->pos.term;
        group_proposals_outdated(g, e->pos.index, e->pos.term);
    }
    return found;
}

/* ---- applying ---- */

void group_apply_failed(struct group *g, int rc, raft_index index)
{
    switch (rc) {
    case KV_ENOMEM:
        node_halt(g->node, rc,
                  "group=%u index=%llu out of memory while applying an entry", g->id,
                  (unsigned long long)index);
        return;
    case KV_EIO:
        node_halt(g->node, rc, "group=%u index=%llu cannot read the state", g->id,
                  (unsigned long long)index);
        return;
    case KV_EFORMAT:
        group_halt(
            g, rc,
            "a log entry has a kind or version that this kvd does not support; install "
            "a newer kvd");
        return;
    case KV_EDAMAGED:
        group_state_damaged(g);
        return;
    default:
        group_halt(g, rc, "a committed entry cannot be applied");
        return;
    }
}

/* Reads the next entry. False: it is cold or damaged, or the replica halted. */
static bool next_entry(struct group *g, raft_index index, struct raft_entry *out)
{
    int rc = entry_of(g, index, out);

    if (rc == 0) {
        return true;
    }
    if (rc == KV_EDAMAGED) {
        group_entry_damaged(g, index);
    } else if (rc != KV_ECOLD) {
        group_apply_failed(
            g, rc == KV_EFORMAT || rc == KV_EIO || rc == KV_ENOMEM ? rc : KV_ECORRUPT,
            index);
    }
    return false;
}

/* The active delta has room: it is bounded, and frozen for a checkpoint when full. */
static bool has_room(const struct group *g)
{
    return state_has_room(g->st);
}

static bool may_apply(const struct group *g)
{
    return g->halted == 0 && !g->lost.is_lost &&
           g->install_phase == GROUP_INSTALL_NONE &&
           g->damage.index != group_applied(g) + 1 && g->node->phase != NODE_HALTED;
}

/* True if applying the entry may take much longer than a put. */
static bool is_costly(const struct raft_entry *entry)
{
    enum command_keys keys;

    if (entry->payload.len > GROUP_COSTLY_BYTES) {
        return true;
    }
    if (entry->type != RAFT_ENTRY_COMMAND || entry->payload.len < 2) {
        return false;
    }
    keys = command_traits(command_kind_of(entry->payload))->keys;
    return keys == COMMAND_KEYS_ALL || keys == COMMAND_KEYS_WIDE;
}

bool group_budget_admit(struct group *g)
{
    struct node *n = g->node;

    if (n->apply_ticket_first != 0 ? n->apply_ticket_first == g->apply_ticket
                                   : work_budget_lasts(&n->apply_budget)) {
        n->apply_ticket_first = g->apply_ticket = 0;
        return true;
    }
    g->apply_ticket = g->apply_ticket != 0 ? g->apply_ticket : ++n->apply_ticket_last;
    if (n->apply_ticket_lowest == 0 || g->apply_ticket < n->apply_ticket_lowest) {
        n->apply_ticket_lowest = g->apply_ticket;
    }
    group_wake(g);
    return false;
}

static void slots_changed(struct group *g)
{
#define SLOTS_CHANGED(name, flush, timer, check, slots, ...) \
    WHEN(slots, group_##name##_slots_changed(g);)
    GROUP_FEATURES(SLOTS_CHANGED)
    router_wake(g->node, g->id);
    g->node->hooks->handoff_applied(g->node, g);
}

static void applied_count(struct group *g, size_t bytes, const struct request *req)
{
    g->stats.applied++;
    group_backlog_set(g, g->backlog_bytes - KV_MIN(g->backlog_bytes, bytes));
    /* Queued writes count with their messages, which may exceed their entries. */
    g->flow.bytes += KV_MAX(req != NULL ? req->message.len : 0, bytes);
}

/* Applies one entry; *out gets a request when one waits for it. *io_bytes grows by what
 * was read for it. */
static bool apply_one(struct group *g, raft_index index, struct raft_entry entry,
                      struct done *out, size_t *io_bytes)
{
    struct arena *keep;
    size_t kept;
    int rc;

    out->req = match(g, &entry);
    (void)KV_FAILPOINT(apply);
    keep = out->req != NULL ? &out->req->arena : NULL;
    kept = keep != NULL ? keep->used_bytes : 0;
    rc = apply_entry(&g->apply, &entry, keep, &out->result);
    *io_bytes += g->apply.scratch.used_bytes + g->apply.looked_bytes;
    if (entry.payload.len >= GROUP_APPLY_BYTES / GROUP_APPLY_BATCH) {
        *io_bytes += entry.payload.len; /* The batch size limits smaller entries. */
    }
    *io_bytes += keep != NULL ? keep->used_bytes - kept : 0;
    if (rc != 0) {
        if (out->req != NULL) {
            g->stats.unknown++;
            reply_error(
                out->req, KV_EUNKNOWN,
                "group %u: the leader stopped while applying the write; read the key "
                "to see whether it was applied",
                g->id);
        }
        group_apply_failed(g, rc, index);
        return false;
    }
    (void)KV_FAILPOINT(applied);
    if (g->node->env->ops->applied != NULL) {
        g->node->env->ops->applied(g->node->env, g, &entry, &out->result);
    }
    applied_count(g, entry.payload.len, out->req);
    if (entry.type == RAFT_ENTRY_COMMAND) {
        if (command_kind_of(entry.payload) == COMMAND_EXPIRE) {
            group_store_expired(g);
        } else {
            group_store_touched(g);
        }
        group_pace_applied(g, &entry, &out->result);
    }
    if (out->result.is_change) {
        g->node->hooks->batch_applied(g->node, g);
    } else if (out->result.is_change_lost) {
        g->node->hooks->history_reset(g->node, g, true);
    }
    if (out->result.is_founded) { /* No position from before leads on from here. */
        history_reset(&g->history, group_rev(g));
        g->node->hooks->history_reset(g->node, g, !out->result.is_slots);
        group_write_bootstrapped(g);
        group_jumped(g, entry.pos.term);
    }
    if (out->result.is_handoff) {
        slots_changed(g);
    }
    if (out->result.is_unlocked) {
        group_txn_wait_unlocked(g);
    }
    group_lock_applied(g, &entry, &out->result, &out->req);
    if (out->result.is_users) {
        auth_users_rev_seen(g->node, out->result.rev);
        audit_user_changed(g->node, index, &out->result);
    }
    if (out->result.is_map) {
        cluster_map_applied(g->node, out->result.map, g->apply.map_epoch);
    }
    hash_check_applied(g->node, g, index);
    return true;
}

/* As apply_one(), but a conditional entry may first have to wait for a witness. */
static bool apply_confirmed(struct group *g, const struct raft_entry *entry,
                            struct done *out, size_t *io_bytes)
{
    bool is_conditional =
        entry->type == RAFT_ENTRY_COMMAND && command_is_conditional(entry->payload);

    if (is_conditional && group_witness_delays(g, entry)) {
        return false;
    }
    if (!apply_one(g, entry->pos.index, *entry, out, io_bytes)) {
        return false;
    }
    if (is_conditional) {
        group_witness_applied(g);
    }
    return true;
}

/* Returns false if the entry cannot be applied in this turn. */
static bool apply_next(struct group *g, raft_index index, struct done *out,
                       size_t *io_bytes)
{
    struct raft_entry entry;
    uint64_t begin_us = 0;
    bool is_charged, is_applied;

    if (!warm_is_done(g->node, g->cold.apply.ticket) || !next_entry(g, index, &entry)) {
        return false;
    }
    is_charged = is_costly(&entry);
    if (is_charged) {
        if (!group_budget_admit(g)) {
            return false;
        }
        begin_us = node_clock_us(g->node);
    }
    is_applied =
        !group_cold_delays(g, &entry) && apply_confirmed(g, &entry, out, io_bytes);
    if (is_charged) {
        work_budget_charge(&g->node->apply_budget, begin_us, node_clock_us(g->node));
    }
    return is_applied;
}

/* Applies up to `max` entries and answers for them. Returns how many. *io_bytes:
 * what was read for them; it ends when that is enough. */
static uint32_t apply_batch(struct group *g, uint32_t max, size_t *io_bytes)
{
    struct done done[GROUP_APPLY_BATCH];
    uint32_t done_count = 0;
    uint32_t count = 0;
    uint64_t now_us;

    while (count < max && *io_bytes < step_size(GROUP_APPLY_BYTES) && may_apply(g) &&
           has_room(g)) {
        raft_index index = group_applied(g) + 1;

        if (index > g->commit || !apply_next(g, index, &done[done_count], io_bytes)) {
            break;
        }
        count++;
        if (done[done_count].req != NULL) {
            done_count++;
        }
    }
    now_us = done_count > 0 ? node_clock_us(g->node) : 0;
    for (uint32_t i = 0; i < done_count; i++) {
        stages_enter(done[i].req, TRACE_ANSWER, now_us);
        reply_done(g, &done[i]);
    }
    return count;
}

void group_apply_flush(struct group *g)
{
    struct raft_event ev = {.kind = RAFT_EV_APPLIED};
    uint32_t batch = KV_MIN(g->options.limits.apply_flush_max, GROUP_APPLY_BATCH);
    uint32_t total = 0;
    uint32_t count;
    size_t bytes = 0;

    if (!may_apply(g) || group_applied(g) >= g->commit) {
        return;
    }
    do {
        count = apply_batch(g, batch, &bytes);
        total += count;
    } while (count == batch && total < g->options.limits.apply_flush_max);
    if (total == 0 || g->halted != 0) {
        return;
    }
    write_flow_applied(&g->flow, g->now_ms, group_applied(g), g->commit);
    g->propose_blocked = false;
    if ((group_applied(g) < g->commit && has_room(g)) || g->queued.head != NULL ||
        g->reads_queued.head != NULL || group_wants_slots(g)) {
        group_wake(g); /* There is more, or what waited may go on now. */
    }
    ev.u.index = group_applied(g);
    (void)group_feed(g, &ev);
}
