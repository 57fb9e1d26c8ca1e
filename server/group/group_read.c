/* server/group/group_read.c - linearizable reads: one ReadIndex round for all of a
 * turn.
 *
 *   queued ──RAFT_EV_READ(tag)──► batch ──confirmed, applied >= index──► answered
 *                                   └──leadership ended──► router
 *
 * The groups that a node leads share their rounds. While one round is in flight, new
 * reads of all groups wait, and its first confirmation lets them start together. Their
 * heartbeats then share one frame, and so do the replies. Each group still gets its own
 * confirmation, so this only delays the start of a round, by NODE_READ_ROUND_MS at
 * most. If peers are distant, the rounds of a group overlap, and begin at intervals of
 * a small part of the round trip.
 *
 * A read that its follower has confirmed (raft/read.h) skips the queue and the round,
 * and joins a batch that only waits for its index.
 *
 * Source: diss. §6.4. No leases; a tag is never used twice.
 */
#include "server/apply/apply_changes.h"
#include "server/feature/fill.h"
#include "server/feature/group_time.h"
#include "server/feature/group_witness.h"
#include "server/group/group_internal.h"
#include "server/lock/group_fence.h"
#include "server/lock/group_lock.h"
#include "server/peer/peers.h"
#include "server/request/range.h"
#include "server/request/admission.h"
#include "server/txn/group_txn_wait.h"
#include "storage/failpoint.h"

#include "common/base/err.h"

enum {
    /* A deferred range may begin just below the share, and then read two pages. */
    DEFERRED_SHARES = 3,
};

struct rpc_at group_at(const struct group *g, uint64_t rev)
{
    return (struct rpc_at){.group = g->id,
                           .node = g->node->config.id,
                           .rev = rev,
                           .term = g->term,
                           .level = RPC_LINEARIZABLE,
                           .age_ms = 0};
}

/* ---- asking for the index ---- */

static struct group_read_batch *batch_of(struct group *g, uint64_t tag)
{
    return &g->batches[tag % GROUP_READ_BATCHES];
}

/* Moves queued reads into the batch of the next tag. */
static void batch_fill(struct group *g, struct group_read_batch *b)
{
    while (g->reads_queued.head != NULL &&
           b->requests.count < g->options.limits.read_count_max) {
        struct request *req = g->reads_queued.head;

        request_list_remove(&g->reads_queued, req);
        request_move(req, REQ_READ_INDEX);
        stages_enter(req, TRACE_PEERS, node_recent_us(g->node));
        request_list_push(&b->requests, req);
        g->reads_waiting++;
    }
}

/* Takes a batch's requests back into the queue: the core would not have it. */
static void batch_undo(struct group *g, struct group_read_batch *b)
{
    struct request *req;

    while ((req = request_list_pop(&b->requests)) != NULL) {
        g->reads_waiting--;
        request_move(req, REQ_WAITING);
        stages_enter(req, TRACE_QUEUE, node_recent_us(g->node));
        request_list_push_read(&g->reads_queued, req);
    }
}

void group_read_flush(struct group *g)
{
    struct raft_event ev = {.kind = RAFT_EV_READ};
    struct read_round *round = &g->node->read_round;
    struct group_read_batch *b;
    int rc;

    if (g->reads_queued.head == NULL) {
        return;
    }
    if (!group_is_leader(g)) {
        group_reroute_list(g, &g->reads_queued, g->handing_over);
        return;
    }
    if (g->reads_blocked || (!g->apply.has_slots && g->id != NODE_META_GROUP) ||
        g->tag_end - g->tag_begin >= g->options.limits.read_batches_max) {
        return;
    }
    if (round->until_ms > g->node->now_ms) {
        round->waiting[g->id / 64] |= (uint64_t)1 << (g->id % 64);
        return;
    }
    /* The answer may come within the step: the batch must stand before it. */
    b = batch_of(g, g->tag_end);
    *b = (struct group_read_batch){.tag = g->tag_end};
    g->tag_end++;
    batch_fill(g, b);
    ev.u.read.tag = b->tag;
    ev.u.read.ask = peers_first_replica(g->node, g->id);
    ev.u.read.overlaps = round->overlaps;
    rc = group_feed(g, &ev);
    if (rc == 0) {
        round->is_begun = round->is_begun || !b->confirmed;
        return;
    }
    batch_undo(g, b);
    b->failed = true; /* An empty batch; its tag is used up. */
    if (rc == KV_EBUSY) {
        g->reads_blocked = true;
    } else {
        g->handing_over = group_leads(g);
        group_reroute_list(g, &g->reads_queued, true);
    }
}

void group_on_read_round(struct group *g)
{
    group_wake(g);
}

void group_read_confirmed(struct group *g, const struct raft_read *read)
{
    struct group_read_batch *b;

    g->reads_blocked = false;
    g->node->read_round.until_ms = 0;
    group_wake(g);
    if (read->tag < g->tag_begin || read->tag >= g->tag_end) {
        return;
    }
    b = batch_of(g, read->tag);
    KV_ASSERT(b->tag == read->tag && !b->confirmed);
    if (read->error != 0) {
        b->failed = true;
    } else {
        b->confirmed = true;
        b->index = read->index;
        for (struct request *req = b->requests.head; req != NULL; req = req->next) {
            request_fetch(req);
            stages_enter(req, TRACE_APPLY, node_recent_us(g->node));
        }
    }
}

/* ---- reads that a follower confirms ---- */

/* A confirmation shows that the leader led when the read arrived at the follower. That
 * is enough for a keepalive, because the client counts its lease from the moment of
 * sending, and a later leader grants the full TTL. Fenced reads, txn.ask and barriers
 * first do work at the leader, so they keep a round that follows this work. */
struct raft_confirmation group_read_confirmation(const struct group *g,
                                                 const struct request *req)
{
    enum rpc_method method = req->rpc.method;
    bool only_reads = rpc_method_reads_keys(method) ||
                      rpc_method_kind(method) == RPC_KIND_LOCK ||
                      method == RPC_KV_TXN || method == RPC_TXN_READ;

    if (g->halted != 0 || req->rpc.options.fence_lock.len > 0 || !only_reads) {
        return (struct raft_confirmation){0};
    }
    return raft_confirmation_get(g->raft);
}

bool group_read_has_pairs(const struct group *g)
{
    const struct raft_config *config = group_config(g);

    return config->voters_old_count == 0 && config->voters_count >= 2 &&
           config->voters_count <= 3;
}

/* The test for a majority only saves a round trip. The leader decides. */
struct raft_confirmation group_read_question(const struct group *g, raft_id follower)
{
    const struct raft_config *config = group_config(g);
    struct raft_confirmation c = {.term = g->term, .from = follower};

    if (!group_is_leader(g)) {
        c = raft_confirmation_get(g->raft);
    }
    for (uint32_t i = 0; i < config->voters_count; i++) {
        if (config->voters[i] == c.from && g->halted == 0 && group_read_has_pairs(g)) {
            return c;
        }
    }
    return (struct raft_confirmation){0};
}

bool group_read_confirms(const struct group *g, struct raft_confirmation c)
{
    struct raft_confirmation own = raft_confirmation_get(g->raft);

    return g->halted == 0 && own.term == c.term && own.from == c.from;
}

static bool confirmation_suffices(struct group *g, struct raft_confirmation c,
                                  raft_index *out_index)
{
    struct env *env = g->node->env;

    if (!g->apply.has_slots || !raft_confirmation_suffices(g->raft, c, out_index)) {
        return false;
    }
    if (env->ops->confirmed != NULL) {
        env->ops->confirmed(env, g, &c, *out_index);
    }
    return true;
}

/* Refuses whenever the router or group_submit() would not take a part of a range. The
 * leader need not have applied the index, because the follower reads its own state. */
raft_index group_read_index(struct group *g, struct raft_confirmation c)
{
    const struct map *map = &g->node->map;
    raft_index index;

    if (!group_is_leader(g) || !group_can_show(g) || group_owes_jump(g)) {
        return 0;
    }
    if (map->last_group != 0 && (map_group_find(map, (uint16_t)g->id) == NULL ||
                                 map_group_is_unsettled(map, g->id))) {
        return 0;
    }
    return confirmation_suffices(g, c, &index) ? index : 0;
}

/* Returns a confirmed batch that waits for `index`, or NULL if all are in use. */
static struct group_read_batch *batch_at(struct group *g, raft_index index)
{
    struct group_read_batch *b = batch_of(g, g->tag_end - 1);

    if (g->tag_end > g->tag_begin && b->confirmed && !b->failed &&
        (b->index == index || b->requests.count == 0)) {
        b->index = index;
        return b;
    }
    if (g->tag_end - g->tag_begin >= g->options.limits.read_batches_max) {
        return NULL;
    }
    b = batch_of(g, g->tag_end);
    *b = (struct group_read_batch){
        .tag = g->tag_end++, .confirmed = true, .index = index};
    return b;
}

/* Returns false if the read needs a round after all. */
static bool confirmation_use(struct group *g, struct request *req)
{
    struct raft_confirmation c = req->confirmation;
    struct group_read_batch *b;
    raft_index index;

    req->confirmation.term = 0; /* A read that waits and is repeated gets a round. */
    if (req->confirmation_group != g->id || !confirmation_suffices(g, c, &index)) {
        return false;
    }
    b = batch_at(g, index);
    if (b == NULL) {
        return false;
    }
    request_move(req, REQ_READ_INDEX);
    stages_enter(req, TRACE_APPLY, node_recent_us(g->node));
    request_list_push_read(&b->requests, req);
    g->reads_waiting++;
    return true;
}

enum request_verdict group_read_admit(struct group *g, struct request *req)
{
    /* A waiter that repeats its acquire changes nothing, and so needs no entry. A read
     * with a new fencing token needs one, which records the token. */
    bool needs_entry =
        req->is_write ? !group_lock_is_repeat(g, req) : group_fence_wants_mark(g, req);

    if (needs_entry) {
        return REQUEST_PASSED;
    }
    group_lock_arrived(g, req);
    group_expire_by(g, req->deadline_ms);
    group_wake(g);
    /* It waits for a ReadIndex round, unless a follower has confirmed the leader. */
    if (req->confirmation.term == 0 || !confirmation_use(g, req)) {
        request_list_push_read(&g->reads_queued, req);
    }
    return REQUEST_TAKEN;
}

/* ---- answering ---- */

/* Adds to the result of group_at() the version of a part, and the level and age.  */
static void at_complete(const struct group *g, const struct request *req,
                        struct rpc_at *io)
{
    if (req->is_part) {
        io->version = g->apply.move.rule.version;
    }
    if (req->is_local) {
        io->level = req->rpc.options.level;
        io->age_ms = io->level == RPC_LINEARIZABLE ? 0 : group_age_ms(g);
    } else if (g->apply.locks.count > 0) {
        /* The leader serves a stale or session read as a linearizable one, except that
         * it does not wait for prepared transactions. */
        io->level = req->rpc.options.level;
    }
}

uint64_t group_left_ms(const struct group *g, uint64_t until_ms, bool is_long)
{
    uint64_t now_ms = until_ms == 0 ? 0 : KV_MIN(group_time_ms(g), until_ms - 1);

    if (binding_until_is(until_ms)) {
        return binding_until_resolve(until_ms, 0);
    }
    return KV_MIN(until_ms - now_ms, is_long ? KV_LONG_TTL_MS_MAX : UINT32_MAX);
}

static int ttl_left(struct group *g, const struct rpc_options *o, struct arena *arena,
                    struct kv_bytes key, struct reply_ttl *out)
{
    struct ttl ttl;
    int rc = apply_ttl_find(&g->apply, key, arena, &ttl);

    out->ttl_ms = group_left_ms(g, ttl_until_shown(&ttl), o->long_ttl);
    out->leased = ttl.binding.token != 0;
    return rc;
}

/* So much was copied for a reader. */
static void served(struct group *g, size_t bytes)
{
    g->node->served_bytes += bytes;
    g->node->served_last = g->id;
}

void group_read_pass_begin(struct group *g)
{
    g->apply.looked_bytes = 0;
    state_gather_begin(g->st);
}

int group_read_pass_end(struct group *g, int rc)
{
    served(g, g->apply.looked_bytes);
    return state_gather_end(g->st, rc);
}

int group_read_get(struct group *g, struct request *req, struct reply_result *reply)
{
    struct reply_ttl ttl = {0};
    struct row row;
    int rc = state_read(g->st, ROW_KV, req->rpc.key, &req->arena, &row);

    if (rc == KV_ECOLD && apply_has_ttl_rows(&g->apply)) {
        state_prefetch(g->st, ROW_TTL, req->rpc.key);
    }
    if (rc == 0 && apply_has_ttl_rows(&g->apply)) {
        rc = ttl_left(g, &req->rpc.options, &req->arena, req->rpc.key, &ttl);
    }
    if (rc == 0) {
        reply->at.ttl_ms = ttl.ttl_ms;
        reply->at.leased = ttl.leased;
        reply->found = true;
        reply->has_value = true;
        reply->value = row.value;
        reply->rev = row.rev;
        served(g, row.value.len);
    }
    if ((rc == 0 || rc == KV_ENOTFOUND) && fill_is_asked(req) &&
        fill_get(g, req, reply) == REQUEST_TAKEN) {
        return GROUP_READ_TAKEN;
    }
    return rc;
}

/* Makes a bound of a range fit into a key: bounds have one byte more (key + NUL). The
 * smallest key-sized bytes above `bound`, in `room`. Empty: there are none. */
static struct kv_bytes bound_fit(struct kv_bytes bound, uint8_t *room)
{
    size_t len = KV_MIN(bound.len, (size_t)KV_KEY_BYTES_MAX);

    if (bound.len <= KV_KEY_BYTES_MAX) {
        return bound;
    }
    memcpy(room, bound.data, len);
    while (len > 0 && room[len - 1] == 0xff) {
        len--;
    }
    if (len > 0) {
        room[len - 1]++;
    }
    return kv_bytes(room, len);
}

/* Option ttl: what is left of each row. */
static int range_ttls(struct group *g, const struct rpc_options *o, struct arena *arena,
                      struct reply_result *reply)
{
    struct reply_ttl *ttls;
    int rc = 0;

    if (!(o->ttl || o->leased) || !apply_has_ttl_rows(&g->apply)) {
        return 0;
    }
    ttls = arena_alloc(arena, (reply->rows_count + 1) * sizeof *ttls);
    if (ttls == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < reply->rows_count && rc == 0; i++) {
        rc = ttl_left(g, o, arena, reply->rows[i].key, &ttls[i]);
    }
    g->apply.looked_bytes += (size_t)reply->rows_count * STATE_SEEK_WORK_BYTES;
    reply->ttls = ttls;
    return rc;
}

bool group_range_bounds(struct kv_bytes begin, struct kv_bytes end,
                        struct range_bounds *out)
{
    out->begin = bound_fit(begin, out->begin_room);
    out->end = bound_fit(end, out->end_room);
    return (begin.len == 0 || out->begin.len > 0) &&
           (out->end.len == 0 || kv_bytes_compare(out->begin, out->end) < 0);
}

static bool has_since(const struct rpc_options *o)
{
    return (o->has & RPC_OPT(since)) != 0;
}

/* Only the leader has read claims, which can show what the history has forgotten. */
static bool since_needs_leader(const struct group *g, const struct rpc_options *o)
{
    return has_since(o) && !group_is_leader(g) &&
           !apply_history_reaches(&g->apply, o->since);
}

/* A range with the option since does not wait for key locks, because they may lie
 * beyond the merged page. It reports a locked key as changed. */
static struct kv_bytes range_changed(const struct group *g, const struct rpc_request *q)
{
    struct kv_bytes locked = txn_locks_lowest_written(&g->apply.locks, q->begin);
    struct kv_bytes changed;

    if (locked.len == 0 || (q->end.len > 0 && kv_bytes_compare(locked, q->end) >= 0)) {
        return apply_lowest_changed(&g->apply, q->begin, q->end, q->options.since);
    }
    changed = apply_lowest_changed(&g->apply, q->begin, locked, q->options.since);
    return changed.len > 0 ? changed : locked;
}

static int range_rows(struct group *g, const struct rpc_request *q, struct arena *arena,
                      struct reply_result *reply)
{
    const struct rpc_options *o = &q->options;
    uint32_t limit = o->limit == 0 ? KV_RANGE_ITEMS_MAX : o->limit;
    struct range_bounds bounds;
    struct apply_range range = {.kind = ROW_KV,
                                .rows_max = KV_MIN(limit, (uint32_t)KV_RANGE_ITEMS_MAX),
                                .bytes_max = range_bytes_max(o),
                                .value_bytes_max = o->value_bytes};
    int rc;

    if (!group_range_bounds(q->begin, q->end, &bounds)) {
        return 0;
    }
    range.begin = bounds.begin;
    range.end = bounds.end;
    rc = apply_range(&g->apply, &range, arena);
    reply->rows = range.rows;
    reply->rows_count = range.count;
    reply->more = range.more;
    reply->next = range.next;
    if (has_since(o)) {
        reply->changed = range_changed(g, q);
    }
    if (rc == 0 && range.more && range.count > 0) {
        rc = range_next(arena, range.rows[range.count - 1].key, &reply->next);
    }
    return rc == 0 ? range_ttls(g, o, arena, reply) : rc;
}

int group_read_range(struct group *g, struct request *req, struct reply_result *reply)
{
    return range_rows(g, &req->rpc, &req->arena, reply);
}

static void rows_served(struct group *g, const struct reply_result *reply)
{
    for (uint32_t i = 0; i < reply->rows_count; i++) {
        served(g, reply->rows[i].key.len + reply->rows[i].value.len);
    }
}

/* The subrequest has shown that the state at io->at is recent enough, and so is every
 * later state. A later state is not read if it has other slots, if it is in doubt, or
 * if a prepared transaction may hide a write that the reply would not report. */
bool group_range_read(struct group *g, const struct rpc_request *q, struct arena *arena,
                      struct reply_result *io)
{
    uint64_t rev;
    int rc;

    if (!group_can_show(g) || (g->apply.locks.count > 0 && !has_since(&q->options)) ||
        since_needs_leader(g, &q->options) ||
        !group_witness_has_confirmed(g, group_applied(g)) ||
        g->apply.move.rule.version != io->at.version ||
        g->node->served_bytes / DEFERRED_SHARES >= g->options.limits.serve_bytes_max) {
        return false;
    }
    rev = apply_rev(&g->apply, group_applied(g));
    if (rev < io->at.rev) {
        return false; /* The replica was removed and added again. */
    }
    group_read_pass_begin(g);
    rc = group_read_pass_end(g, range_rows(g, q, arena, io));
    if (rc != 0) {
        group_cold_skip(g);
        return false;
    }
    rows_served(g, io);
    io->at.rev = rev;
    io->at.term = g->term;
    return true;
}

/* One step of a count. */
int group_read_count(struct group *g, struct request *req, struct reply_result *reply)
{
    uint32_t wanted = req->rpc.options.step_keys, most = g->options.limits.count_max;
    struct range_bounds bounds;
    struct apply_range range = {.kind = ROW_KV,
                                .rows_max = wanted == 0 ? most : KV_MIN(wanted, most),
                                .bytes_max = SIZE_MAX,
                                .counts_only = true};
    int rc = 0;

    if (group_range_bounds(req->rpc.begin, req->rpc.end, &bounds)) {
        range.begin = bounds.begin;
        range.end = bounds.end;
        rc = apply_range(&g->apply, &range, &req->arena);
    }
    reply->number = range.count;
    reply->more = range.more;
    reply->next = range.next;
    if (rc == 0 && has_since(&req->rpc.options)) {
        reply->changed = apply_lowest_changed(&g->apply, req->rpc.begin,
                                              range.more ? range.next : req->rpc.end,
                                              req->rpc.options.since);
    }
    return rc;
}

void group_read_fail(struct group *g, struct request *req, enum rpc_claims what, int rc)
{
    static const struct {
        const char *no_memory, *unreadable;
    } texts[] = {
        [RPC_CLAIMS_NONE] = {"the reply; try again", "its copy of the state"},
        [RPC_CLAIMS_KEY] = {"the value; try again", "its copy of the key"},
        [RPC_CLAIMS_RANGE] = {"the range; try again with a lower limit",
                              "a key in the range"},
        [RPC_CLAIMS_TXN] = {"the transaction's results; try again",
                            "its copy of a key"},
        [RPC_CLAIMS_BATCH] = {"the command; try again", "its copy of a key"},
        [RPC_CLAIMS_LOCK] = {"the lock; try again", "its copy of the lock"},
    };

    KV_ASSERT(what < KV_ARRAY_COUNT(texts));
    if (rc == KV_ECOLD) {
        group_cold_park(g, req);
    } else if (rc == KV_ENOMEM) {
        reply_error(req, KV_EBUSY, "out of memory for %s", texts[what].no_memory);
    } else {
        reply_error(req, KV_EDAMAGED,
                    "group %u: node %u cannot read %s; another replica will take over, "
                    "try again",
                    g->id, g->node->config.id, texts[what].unreadable);
        group_state_damaged(g);
    }
}

/* Runs the handler of a group's part of a range. apply_range() skips the rows of slots
 * that the group does not own. */
static int range_read(struct group *g, struct request *req, group_read_fn *read,
                      struct reply_result *io)
{
    int rc;

    if (range_resubmit(g->node, req) == REQUEST_TAKEN) {
        return GROUP_READ_TAKEN;
    }
    if (req->is_local && since_needs_leader(g, &req->rpc.options)) {
        group_reroute(g, req, false);
        return GROUP_READ_TAKEN;
    }
    if (req->may_defer && (g->apply.locks.count == 0 || has_since(&req->rpc.options))) {
        reply_deferred(req, &io->at);
        return GROUP_READ_TAKEN;
    }
    group_read_pass_begin(g);
    rc = group_read_pass_end(g, read(g, req, io));
    if (rc == 0) {
        rows_served(g, io);
    }
    return rc;
}

/* Returns true if the request is for one slot, and the group does not own that slot. */
static bool lacks_slot(const struct group *g, const struct request *req,
                       enum rpc_claims claims)
{
    switch (claims) {
    case RPC_CLAIMS_KEY:
    case RPC_CLAIMS_LOCK:
        return !apply_owns(&g->apply, req->slot);
    case RPC_CLAIMS_BATCH:
        return !req->is_part && !apply_owns(&g->apply, req->slot);
    case RPC_CLAIMS_TXN: /* group_txn_serve() checks all its slots, and may vote. */
    case RPC_CLAIMS_RANGE:
    case RPC_CLAIMS_NONE:
        return false;
    }
    KV_UNREACHABLE();
}

/* Calls the method's read handler and completes, reroutes or parks the request. */
static void handler_run(struct group *g, struct request *req,
                        struct reply_result *reply)
{
    group_read_fn *read = group_handlers[req->rpc.method].read;
    enum rpc_claims claims = rpc_method_claims(req->rpc.method);
    int rc;

    KV_ASSERT(read != NULL);
    if (lacks_slot(g, req, claims)) {
        group_reroute(g, req, true);
        return;
    }
    rc = claims == RPC_CLAIMS_RANGE ? range_read(g, req, read, reply)
                                    : read(g, req, reply);
    if (rc == 0 || (rc == KV_ENOTFOUND && claims == RPC_CLAIMS_KEY)) {
        reply_result(req, reply);
    } else if (rc != GROUP_READ_TAKEN) {
        group_read_fail(g, req, claims, rc);
    }
}

void group_read_answer(struct group *g, struct request *req)
{
    bool is_following = req->is_local && req->wanted_rev != 0, waited;
    uint32_t parked = group_cold_count(g);
    struct reply_result reply;

    if (!reply_has_room(req)) {
        g->stats.busy++;
        admission_reply(req, g->reads_waiting,
                        "too many replies are unread; read them and try again");
        return;
    }
    if (group_token_is_older(g, req)) {
        g->stats.not_done++;
        reply_error(
            req, KV_EBADREQUEST,
            "group %u: the session token predates this cluster's bootstrap or rescue; "
            "start with a new token",
            g->id);
        return;
    }
    if (group_witness_read(g, req) == REQUEST_TAKEN) {
        return;
    }
    /* The only write here is a repeated acquire, which no transaction affects. */
    if (g->apply.locks.count > 0 && !req->is_write &&
        group_txn_wait_read(g, req) == REQUEST_TAKEN) {
        return;
    }
    stages_enter(req, TRACE_ANSWER, node_recent_us(g->node));
    waited = state_wait(g->st, group_cold_gives_up(req));
    reply = (struct reply_result){
        .at = group_at(g, apply_rev(&g->apply, group_applied(g)))};
    at_complete(g, req, &reply.at);
    handler_run(g, req, &reply);
    (void)state_wait(g->st, waited);
    if (group_cold_count(g) <= parked) {
        g->stats.reads++;
        g->stats.reads_following += is_following;
    }
}

bool group_share_is_used(struct group *g)
{
    struct node *n = g->node;

    if (n->served_bytes < g->options.limits.serve_bytes_max) {
        return false;
    }
    if (n->unserved == 0 && n->served_last != g->id) {
        n->unserved = g->id;
    }
    group_wake(g);
    return true;
}

/* Serves what a turn may; the rest of the batch is served in the next ones. Urgent
 * reads stand first in it, and take nothing of the share. */
static void serve_batch(struct group *g, struct group_read_batch *b)
{
    while (b->requests.head != NULL) {
        struct request *req = b->requests.head;

        if (req->priority != PRIORITY_URGENT && group_share_is_used(g)) {
            return;
        }
        request_list_remove(&b->requests, req);
        g->reads_waiting--;
        (void)KV_FAILPOINT(read_serve);
        if (b->failed || g->halted != 0) {
            group_reroute(g, req, false);
        } else if (group_fence_admit_answer(g, req) == REQUEST_PASSED) {
            group_read_answer(g, req);
        }
    }
}

void group_read_serve(struct group *g)
{
    struct group_read_batch *before = NULL; /* The last one that was served. */
    uint64_t tag_begin = g->tag_begin;

    if (g->install_phase != GROUP_INSTALL_NONE) {
        return;
    }
    if (g->lost.is_lost) {
        group_read_reroute_all(g); /* To the next leader. */
    }
    for (uint64_t tag = g->tag_begin; tag < g->tag_end; tag++) {
        struct group_read_batch *b = batch_of(g, tag);

        if (b->failed || (b->confirmed && b->index <= group_applied(g))) {
            serve_batch(g, b);
            /* A later index is as good: what is left waits in one batch, and the others
             * are free for the next keepalive. */
            if (before != NULL && !before->failed && !b->failed) {
                request_list_join(&before->requests, &b->requests);
            }
            before = b->failed ? before : b;
        }
    }
    /* An empty batch is still open while the core may yet answer it. */
    while (g->tag_begin < g->tag_end) {
        const struct group_read_batch *b = batch_of(g, g->tag_begin);

        if ((!b->failed && !b->confirmed) || b->requests.count > 0) {
            break;
        }
        g->tag_begin++;
    }
    if (g->tag_begin > tag_begin && g->reads_queued.head != NULL) {
        group_wake(g);
    }
}

/* ---- deadlines and the end ---- */

void group_read_late(struct group *g, struct request *req)
{
    g->stats.not_done++;
    reply_error(req, KV_ETIMEOUT,
                "group %u: timed out before a majority confirmed the leader; try again",
                g->id);
}

void group_read_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    for (uint64_t tag = g->tag_begin; tag < g->tag_end; tag++) {
        struct request_list late =
            request_list_expire(&batch_of(g, tag)->requests, now_ms, io_next_ms);
        uint32_t count = late.count;
        struct request *req;

        while ((req = request_list_pop(&late)) != NULL) {
            group_read_late(g, req);
        }
        g->reads_waiting -= count;
    }
}

void group_read_reroute_all(struct group *g)
{
    group_reroute_list(g, &g->reads_queued, false);
    group_reroute_list(g, &g->reads_local, true);
    group_reroute_list(g, &g->cold.reads[WARM_POINTS], false);
    group_reroute_list(g, &g->cold.reads[WARM_SCANS], false);
    group_reroute_list(g, &g->waiting.txn_keys, true);
    for (uint64_t tag = g->tag_begin; tag < g->tag_end; tag++) {
        struct group_read_batch *b = batch_of(g, tag);

        g->reads_waiting -= b->requests.count;
        group_reroute_list(g, &b->requests, false);
        b->failed = true;
    }
}
