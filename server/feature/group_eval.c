/* server/feature/group_eval.c - evaluates Redis command batches and logs their effects.
 *
 *   read-only batch   served like a get: after a ReadIndex, at any replica
 *   writing batch     queued ──evaluate──► proposed ──apply──► reply
 *                        ▲ └──depends on unapplied entries: the queue waits
 *
 * The leader evaluates a writing batch in the event loop iteration that appends its
 * entry, on the state as it will be at that position of the log. If the entry is ever
 * applied, the preceding entries are the ones that this leader had (Log Matching,
 * §5.3). The effects therefore conflict with no other entry. They are skipped only if
 * a replica finds other rows than the leader read (server/apply/read_set.h), as after a
 * lost disk write.
 *
 * Five rules give the evaluation that future state.
 * tests/server/redis/eval/test_eval_model.c shows that they are sufficient and that
 * each is necessary:
 *
 *   1. Reads first consult the unapplied effects of this term's batches
 *      (write_overlay.h).
 *   2. A batch waits until all other entries that may change a key it reads are
 *      applied, because their outcome is unknown until then.
 *   3. A new leader first applies the entries that it inherited, because their
 *      effects are not in its overlay.
 *   4. If the Raft core rejects a proposal, the overlay has effects that are not in
 *      the log. It is discarded, and batches wait until the log is applied.
 *   5. A key that has expired by the entry's time counts as missing, whether or not
 *      it has been deleted yet.
 *
 * A move of slots adds no rule. No entry is proposed while a handoff is unapplied, and
 * the only imported rows that a batch can read are the receipts of sessions, for which
 * rule 2 holds.
 *
 * Apply writes effects without checking transaction locks, so the leader must check
 * them. A batch that conflicts with a prepared part, or with a PREPARE that is not
 * applied yet, is discarded and evaluated again later (group_txn_wait.c). */

#include "server/feature/group_eval.h"

#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "rpc/slot.h"
#include "server/apply/apply_changes.h"
#include "server/apply/read_set.h"
#include "server/feature/fill.h"
#include "server/feature/group_time.h"
#include "server/lock/group_fence.h"
#include "server/request/eval_request.h"
#include "server/reshard/group_move.h"
#include "server/txn/group_txn_wait.h"
#include "server/warm.h"

enum {
    GROUP_OVERLAY_BYTES_MAX = 4 * 1024 * 1024, /* Above it, batches wait for apply. */
    /* What a log entry can hold beside the effects and the fences. */
    GROUP_READS_BYTES_MAX =
        RAFT_RECORD_PAYLOAD_MAX - EVAL_EFFECTS_BYTES_MAX - 128 * 1024,
    GROUP_READS_BYTES_KEPT = 4096, /* Of the buffer, between batches. */
};

GROUP_FEATURE_STATE(eval);

/* The context of the callbacks in struct eval_world. */
struct view {
    struct group *g;
    struct request *req;
    bool writes;
    raft_index before; /* If `writes`: the index that precedes the batch's entry. */
    struct buf *reads; /* The entry's read set; NULL: it has none. */
    uint64_t time_ms;  /* With `reads`: that of the entry. */
};

/* ---- the evaluator's view of the state ---- */

static int key_check_locks(const struct view *s, uint8_t kind, struct kv_bytes key,
                           bool writes)
{
    struct claims one;
    struct claim claim;

    if (kind != ROW_KV || !group_txn_wait_has_holders(s->g)) {
        return 0;
    }
    one = claims_of_key(key, slot_of(key), writes, &claim);
    return group_txn_wait_check_claim(s->g, s->req, &one);
}

/* Returns true if an unapplied IMPORT may replace this receipt of a session. */
static bool is_import_pending(const struct view *s, uint8_t kind, struct kv_bytes key)
{
    return kind == ROW_RECEIPT &&
           group_applied(s->g) < KV_MIN(group_move_import_index(s->g), s->before) &&
           move_row_slot(kind, key) == MOVE_SLOT_GROUP;
}

static bool is_hidden_filter(const struct group *g, struct kv_bytes key,
                             struct kv_bytes value)
{
    uint16_t slot;

    return g->apply.move.has_begun && eval_bloom_slot(key, value, &slot) &&
           !apply_owns(&g->apply, slot);
}

/* Returns KV_EAGAIN if an unapplied entry may delete the leased key that a write
 * reads. */
static int lease_check(const struct view *s, struct kv_bytes key,
                       const struct eval_row *row)
{
    const struct group *g = s->g;
    bool is_leased = s->writes && binding_until_is(row->until_ms);
    bool is_pending = is_leased && pending_find(&g->pending, key, group_applied(g),
                                                g->last.index) != 0;

    return binding_rule_delays_eval(is_leased, is_pending) ? KV_EAGAIN : 0;
}

/* Adds a row to the entry's read set. `row` is NULL if there is none. */
static void read_note(const struct view *s, uint8_t kind, struct kv_bytes key,
                      const struct eval_row *row)
{
    uint64_t version = 0;

    if (s->reads == NULL) {
        return;
    }
    if (row != NULL) {
        version =
            read_set_version(row->rev, kind == ROW_KV ? row->until_ms : 0, s->time_ms);
    }
    read_set_add_row(s->reads, kind, key, version);
}

static int view_get(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
                    struct eval_row *out)
{
    const struct view *s = ctx;
    struct group *g = s->g;
    const struct write_overlay_row *ahead = NULL;
    struct ttl ttl = {0};
    struct row row;
    int rc = key_check_locks(s, kind, key, false);

    if (rc != 0) {
        return rc;
    }
    if (s->writes && kind == ROW_KV && fill_has_keys(g)) {
        /* Invalidate on read, because a DEL of a missing key produces no effect. */
        fill_end_key(g, key, s->before + 1);
    }
    /* What another kind of entry does to the row is unknown until it is applied. */
    if (s->writes && kind == ROW_KV &&
        pending_has_other(&g->pending, key, group_applied(g), g->last.index)) {
        return KV_EAGAIN;
    }
    if (s->writes && is_import_pending(s, kind, key)) {
        return KV_EAGAIN;
    }
    if (s->writes) {
        ahead = name_table_find(&g->eval_state->ahead.rows, kind, key);
    }
    if (ahead != NULL) {
        *out = ahead->row;
        if (!ahead->exists) {
            read_note(s, kind, key, NULL);
            return KV_ENOTFOUND;
        }
        read_note(s, kind, key, out);
        return lease_check(s, key, out);
    }
    rc = state_get(g->st, kind, key, arena, &row);
    if (rc == 0 && kind == ROW_KV) {
        rc = apply_ttl_find(&g->apply, key, arena, &ttl);
    }
    if (rc != 0) {
        read_note(s, kind, key, NULL);
        return rc;
    }
    *out = (struct eval_row){row.value, row.rev, ttl_until_shown(&ttl), ttl.unix_ms};
    read_note(s, kind, key, out);
    if (kind == ROW_BLOOM && is_hidden_filter(g, key, row.value)) {
        return KV_ENOTFOUND;
    }
    return lease_check(s, key, out);
}

static int view_range(void *ctx, struct eval_range *io, struct arena *arena)
{
    const struct view *s = ctx;
    struct apply_range range = {
        .kind = io->kind, .rows_max = io->rows_max, .bytes_max = KV_SCAN_BYTES_MAX};
    struct range_bounds bounds;
    struct claim claim;
    struct claims one = claims_of_range(io->begin, io->end, false, &claim);
    int rc = 0;

    if (io->kind == ROW_KV) {
        rc = group_txn_wait_check_claim(s->g, s->req, &one);
    }
    io->count = 0;
    io->more = false;
    if (rc != 0) {
        return rc;
    }
    /* The overlay cannot be read by range, so all earlier entries must be applied. */
    if (s->writes && group_applied(s->g) < s->before) {
        return KV_EAGAIN;
    }
    if (s->writes && io->kind == ROW_KV && fill_has_keys(s->g)) {
        fill_end_range(s->g, io->begin, io->end, s->before + 1);
    }
    if (!group_range_bounds(io->begin, io->end, &bounds)) {
        return 0;
    }
    range.begin = bounds.begin;
    range.end = bounds.end;
    rc = apply_range(&s->g->apply, &range, arena);
    if (rc == 0 && s->reads != NULL) {
        read_set_add_range(s->reads, &range);
    }
    if (rc == 0) {
        io->rows = range.rows;
        io->count = range.count;
        io->more = range.more;
        io->next = range.next;
    }
    return rc;
}

static bool view_key_counts(void *ctx, struct key_counts *out)
{
    const struct group *g = ((const struct view *)ctx)->g;
    struct store *s = g->node->store;

    if (!s->ops->key_counts(s, g->id, out)) {
        return false;
    }
    /* This bound shows the effect of a flush before the next checkpoint. */
    for (uint32_t db = 0; db < STORE_DATABASES; db++) {
        out->keys[db] = KV_MIN(out->keys[db], state_meta_get(g->st)->rows_count);
    }
    return true;
}

static uint32_t view_listeners(void *ctx, bool is_shard, struct kv_bytes channel,
                               uint64_t *io_work)
{
    struct node *n = ((const struct view *)ctx)->g->node;

    return n->hooks->subscribers_count(n, is_shard, channel, io_work);
}

static uint64_t view_wall_ms(void *ctx)
{
    struct env *env = ((const struct view *)ctx)->g->node->env;

    return env->ops->wall_ms(env);
}

static uint64_t view_wall_us(void *ctx)
{
    return env_wall_us(((const struct view *)ctx)->g->node->env);
}

static uint64_t view_cpu_us(void *ctx)
{
    struct env *env = ((const struct view *)ctx)->g->node->env;

    return env->ops->cpu_us(env);
}

static struct eval_world world_of(struct view *s)
{
    struct group *g = s->g;
    struct node *n = g->node;
    uint64_t log_ms =
        s->writes ? raft_last(g->raft).time_ms : state_meta_get(g->st)->applied.time_ms;
    uint64_t now_ms = KV_MAX(group_time_ms(g), log_ms);

    return (struct eval_world){
        .get = view_get,
        .range = view_range,
        .key_counts = view_key_counts,
        .listeners = view_listeners,
        .wall_ms = view_wall_ms,
        .wall_us = view_wall_us,
        .cpu_us = n->env->ops->cpu_us != NULL ? view_cpu_us : NULL,
        .ctx = s,
        .may_write = s->writes,
        .disable_scripts = n->config.disable_scripts,
        .has_moves = g->apply.move.has_begun,
        /* Only times in the log decide expiry: a write uses the time of its own entry,
         * and a read that of the last applied entry. */
        .gone_ms = s->writes ? now_ms : log_ms,
        .now_ms = now_ms,
        .rev = apply_rev(&g->apply, s->before + 1),
        .seed = kv_hash64_seed(&g->eval_state->count, sizeof g->eval_state->count,
                               n->boot_nonce + g->id),
        .stamp_floor_ms = g->apply.move.stamp_floor_ms,
        .retention_ms = g->apply.retention_ms,
    };
}

/* Evaluates the batch. The replies in req->run are valid until the caller calls
 * eval_result_release(). */
static int evaluate(struct group *g, struct request *req, struct kv_bytes body,
                    struct eval_world *w, struct eval_result *out)
{
    struct node *n = g->node;
    int rc;

    w->has_user = req->rpc.options.by.len > 0;
    if (w->has_user) {
        w->user = user_by_name(req->rpc.options.by, &w->permissions);
    }
    group_read_pass_begin(g);
    rc = group_read_pass_end(g, eval_evaluate(n->run, w, body, out));
    for (const struct eval_key *k = rc == 0 ? out->changed : NULL; k != NULL && rc == 0;
         k = k->next_changed) {
        rc = key_check_locks(w->ctx, k->named.kind, k->named.name, true);
    }
    g->eval_state->count++;
    n->served_bytes += out->work;
    if (rc != 0) {
        *out = (struct eval_result){0}; /* The request may be evaluated again. */
    }
    req->run.count = out->count;
    req->run.answers = out->replies;
    req->run.audit = out->audit;
    return rc;
}

static void refuse(struct group *g, struct request *req, int rc)
{
    if (rc == KV_EBUSY) {
        group_txn_wait_eval(g, req);
        return;
    }
    if (rc != KV_ECOLD) {
        g->stats.not_done++;
    }
    if (rc == KV_ESESSION) {
        uint64_t time_ms =
            move_rule_stamp_time(group_time_ms(g), g->apply.move.stamp_floor_ms);

        reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_STAMP_OLD, time_ms}, 0);
    } else if (rc == KV_EPROTO) {
        reply_error(req, KV_EBADREQUEST,
                    "the request does not contain valid Redis commands");
    } else {
        group_read_fail(g, req, RPC_CLAIMS_BATCH, rc);
    }
}

/* ---- prefetching rows from disk ---- */

static void key_prefetch(void *ctx, struct kv_bytes key)
{
    struct group *g = ctx;

    if (!warm_is_busy(g->node)) {
        apply_key_prefetch(&g->apply, key);
    }
}

/* Writing batches are evaluated in order, so the disk would read for one at a time.
 * req->warm identifies the fetch. */
static void group_eval_prefetch(struct group *g, struct request *req)
{
    req->warm = (struct warm_wait){0};
    if (!warm_is_needed(g->node)) {
        return;
    }
    if (group_cold_begin(g, &req->warm, GROUP_COLD_LOG)) {
        eval_keys_each(req->run.body, &req->arena, key_prefetch, g);
        (void)group_cold_end(g, &req->warm, g->cold.has_missed ? KV_ECOLD : 0);
    }
}

/* ---- reads ---- */

void group_eval_since_encode(struct buf *body, const struct part *since)
{
    struct resp_out out = {.buf = body};
    char space[RESP_NUMBER_BYTES];
    uint8_t *bytes;

    resp_list(out, RESP_ARRAY, 2);
    resp_str(out, "kvd.since");
    resp_line(out, '$', resp_print_int((int64_t)part_bytes(since), space));
    bytes = buf_reserve(body, part_bytes(since));
    if (bytes != NULL) {
        (void)part_encode(since, bytes);
    }
    buf_append(body, "\r\n", 2);
}

/* Removes the kvd.since from the end of a body. Returns 0, KV_EPROTO or KV_ENOMEM. */
static int since_decode(struct kv_bytes *io_body, struct arena *arena, struct part *out)
{
    struct kv_bytes rest =
        kv_bytes(io_body->data + EVAL_HEADER_BYTES, io_body->len - EVAL_HEADER_BYTES);
    struct resp_args since;
    int rc;

    if (!resp_skip(&rest)) {
        return KV_EPROTO;
    }
    io_body->len -= rest.len;
    rc = resp_split(&rest, arena, &since);
    if (rc != 0) {
        return rc;
    }
    if (since.count != 2 || !part_decode(since.v[1], out) || out->txn.len == 0) {
        return KV_EPROTO;
    }
    return 0;
}

/* Checks and removes a body's kvd.since. Returns true if it has completed or rerouted
 * the request. A locked key needs no check: the evaluation waits for it, and the
 * request is then served again. */
static bool since_takes(struct group *g, struct request *req,
                        const struct reply_result *reply, struct kv_bytes *io_body)
{
    struct claims claims;
    struct part since;
    int rc = since_decode(io_body, &req->arena, &since);

    if (rc == 0) {
        rc = claims_of_txn(since.txn, &req->arena, &claims);
    }
    if (rc != 0) {
        refuse(g, req, rc);
        return true;
    }
    if (!apply_owns_claims(&g->apply, &claims, true)) {
        req->run.answers = kv_bytes_str(GROUP_EVAL_MOVED);
    } else if (since.list != RPC_TXN_THEN ||
               !apply_read_has_changed(&g->apply, &claims, &since)) {
        return false;
    } else if (since.id.term != 0 && req->is_local && !group_is_leader(g)) {
        /* The leader's read claim can show what the history has forgotten. */
        group_reroute(g, req, false);
        return true;
    } else {
        req->run.answers = kv_bytes_str(GROUP_EVAL_CHANGED);
    }
    req->run.count = 1;
    reply_result(req, reply);
    return true;
}

int group_eval_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    struct node *n = g->node;
    struct view s = {.g = g, .req = req};
    struct eval_world w = world_of(&s);
    struct kv_bytes body = req->run.body;
    struct eval_header header;
    struct eval_result result;
    int rc = 0;

    if (eval_header_decode(body, &header) && (header.flags & EVAL_ANY_SLOT) != 0) {
        if (since_takes(g, req, reply, &body)) {
            return GROUP_READ_TAKEN;
        }
    }
    if (n->run == NULL) {
        rc = eval_new_within(n->config.memory_bytes_max, &n->run);
    }
    request_fetch_rest(req);
    if (rc == 0) {
        rc = evaluate(g, req, body, &w, &result);
    }
    if (rc != 0) {
        refuse(g, req, rc);
    } else {
        reply_result(req, reply); /* Before the answers are released. */
    }
    if (n->run != NULL) {
        eval_result_release(n->run);
    }
    return GROUP_READ_TAKEN;
}

/* ---- writes ---- */

static void overlay_forget(struct group *g)
{
    write_overlay_close(&g->eval_state->ahead);
    g->eval_state->ahead.rows.seed = g->node->boot_nonce;
    g->eval_state->term = g->term;
    g->eval_state->wait_for = g->last.index;
}

static bool must_wait(struct group *g, const struct request *req, raft_index before)
{
    struct group_eval *runs = g->eval_state;

    if (runs->term != g->term) {
        overlay_forget(g);
    }
    write_overlay_drop(&runs->ahead, group_applied(g));
    return group_applied(g) < runs->wait_for ||
           runs->ahead.bytes > 256 * step_size(GROUP_OVERLAY_BYTES_MAX / 256) ||
           g->lost.is_lost || g->install_phase != GROUP_INSTALL_NONE ||
           (req->rpc.options.fence_lock.len > 0 && group_applied(g) < before) ||
           !warm_is_done(g->node, req->warm.ticket) || group_share_is_used(g);
}

/* A committed entry that waits for the budget goes first, and wakes the group. */
static bool may_start_costly(struct group *g)
{
    if (g->apply_ticket != 0 && group_applied(g) < g->commit) {
        return false;
    }
    return group_budget_admit(g);
}

/* Checks the batch's fencing token. must_wait() has ensured that all preceding entries
 * are applied, so apply will reach the same verdict. Returns KV_ELOST if the group has
 * forgotten the lock's mark since the batch was queued. */
static int fence_check(struct group *g, const struct request *req, struct command *c,
                       struct eval_world *w)
{
    enum fence_verdict verdict = FENCE_PASSES;
    int rc = 0;

    group_fence_command(req, c);
    if (c->fence.lock.len > 0) {
        rc = apply_fence_look(&g->apply, &c->fence, &verdict);
    }
    w->is_fenced = verdict == FENCE_STALE;
    if (w->is_fenced) {
        c->fence = (struct command_fence){0};
    }
    return verdict == FENCE_FORGOTTEN ? KV_ELOST : rc;
}

/* Makes the view note its reads, if the cluster can store them. */
static void reads_begin(struct view *s, uint64_t time_ms)
{
    struct buf *reads = &s->g->eval_state->reads;

    if (reads->data == NULL) {
        buf_init(reads, GROUP_READS_BYTES_MAX);
    }
    buf_reset(reads);
    s->reads = reads;
    s->time_ms = time_ms;
}

/* Copies the read set into the command. Reads that did not fit are not checked, so they
 * must not depend on an entry that may yet be skipped. */
static int reads_keep(const struct view *s, struct command *c)
{
    if (s->reads == NULL) {
        return 0;
    }
    if (s->reads->error != 0 && s->reads->is_starved) {
        return KV_ENOMEM;
    }
    if (s->reads->error != 0 && group_applied(s->g) < s->before) {
        return KV_EAGAIN;
    }
    return arena_copy(&s->g->batch, buf_bytes(s->reads), &c->reads);
}

/* Copies the replies and effects out of the evaluator, and adds the changed rows to the
 * overlay. */
static int keep(struct group *g, struct request *req, const struct eval_result *result,
                raft_index index, struct command *c)
{
    int rc = arena_copy(&req->arena, result->replies, &req->run.answers);

    if (rc != 0) {
        return rc;
    }
    rc = arena_copy(&req->arena, result->published, &req->run.published);
    if (rc != 0) {
        return rc;
    }
    rc = arena_copy(&req->arena, result->audit, &req->run.audit);
    if (rc != 0) {
        return rc;
    }
    rc = arena_copy(&g->batch, result->effects, &c->effects);
    if (rc != 0) {
        return rc;
    }
    if (write_overlay_put(&g->eval_state->ahead, result->changed, index) != 0) {
        /* The overlay may have some of the rows, which will not be in the log. */
        overlay_forget(g);
        g->eval_state->wait_for = index - 1;
        return KV_ENOMEM;
    }
    return 0;
}

/* A batch that is addressed to the group runs in the slot that it names, or else in any
 * slot of the group. */
static uint16_t entry_slot(const struct group *g, const struct request *req)
{
    if (req->is_part && !apply_owns(&g->apply, req->slot)) {
        return group_any_slot(g);
    }
    return req->slot;
}

/* A group without slots cannot log a batch, and replies that it executed no command. */
static void reply_without_slots(const struct group *g, struct request *req)
{
    struct reply_result reply = {
        .at = group_at(g, apply_rev(&g->apply, group_applied(g)))};

    reply.at.version = g->apply.move.rule.version;
    req->run.count = 0;
    req->run.answers = kv_bytes_str("");
    reply_result(req, &reply);
}

/* Removes a batch that cannot be logged from the queue, and answers or reroutes it. */
static void batch_reject(struct group *g, struct request *req, int rc)
{
    request_list_remove(&g->queued, req);
    if (rc == KV_ENOTFOUND && req->is_part && g->apply.has_slots) {
        reply_without_slots(g, req);
    } else if (rc == KV_ENOTFOUND || rc == KV_ELOST) {
        group_reroute(g, req, true);
    } else {
        refuse(g, req, rc);
    }
}

/* Evaluates a queued batch as the entry after `before`. All entries between g->last and
 * `before` must be batches too. Returns 0: propose *out now, or call
 * overlay_forget(). KV_EAGAIN: the batch stays queued. Otherwise the request has
 * left the queue. */
static int batch_evaluate(struct group *g, struct request *req, raft_index before,
                          struct command *out)
{
    const struct rpc_options *o = &req->rpc.options;
    struct node *n = g->node;
    struct view s = {.g = g, .req = req, .writes = true, .before = before};
    struct eval_world w = world_of(&s);
    bool is_costly = req->run.body.len > GROUP_COSTLY_BYTES;
    struct eval_result result;
    int rc;

    if (must_wait(g, req, before)) {
        return KV_EAGAIN;
    }
    if (is_costly && !may_start_costly(g)) {
        return KV_EAGAIN;
    }
    if (!group_cold_begin(g, &req->warm, GROUP_COLD_LOG)) {
        return KV_EAGAIN;
    }
    *out = (struct command){.kind = req->run.frees ? COMMAND_RUN_FREES : COMMAND_RUN,
                            .slot = entry_slot(g, req)};
    /* A request that never left this node cannot be a duplicate, and needs no
     * receipt. */
    if (req->origin == REQ_FROM_PEER || req->may_be_held) {
        w.session = o->session;
        w.seq = o->seq;
        w.stamp_ms = o->stamp;
    }
    rc = KV_ENOTFOUND;
    if (apply_owns(&g->apply, out->slot)) {
        rc = fence_check(g, req, out, &w);
    }
    if (rc == 0 && n->run == NULL) {
        rc = eval_new_within(n->config.memory_bytes_max, &n->run);
    }
    if (rc == 0) {
        uint64_t begin_us = 0;

        if (is_costly) {
            begin_us = node_clock_us(n);
        }
        reads_begin(&s, w.gone_ms);
        rc = evaluate(g, req, req->run.body, &w, &result);
        if (rc == 0) {
            rc = reads_keep(&s, out);
        }
        if (rc == 0) {
            rc = keep(g, req, &result, before + 1, out);
        }
        eval_result_release(n->run);
        if (is_costly) {
            work_budget_charge(&n->apply_budget, begin_us, node_clock_us(n));
        }
    }
    if (group_cold_end(g, &req->warm, rc) == KV_ECOLD) {
        return KV_EAGAIN;
    }
    if (rc == KV_EAGAIN) { /* It depends on an entry that is not applied yet. */
        g->eval_state->wait_for = before;
    } else if (rc != 0) {
        batch_reject(g, req, rc);
    }
    return rc;
}

void group_eval_flush(struct group *g)
{
    if (!dlist_is_empty(&g->eval_state->ahead.by_index) && !group_leads(g)) {
        overlay_forget(g);
    }
    write_overlay_drop(&g->eval_state->ahead, group_applied(g));
    if (g->eval_state->reads.cap > GROUP_READS_BYTES_KEPT) {
        buf_close(&g->eval_state->reads);
    }
}

void group_eval_slots_changed(struct group *g)
{
    overlay_forget(g);
}

void group_eval_close(struct group *g)
{
    write_overlay_close(&g->eval_state->ahead);
    if (g->eval_state->reads.data != NULL) {
        buf_close(&g->eval_state->reads);
    }
}

enum request_verdict group_eval_admit(struct group *g, struct request *req)
{
    if (request_is_redis_batch(req)) {
        group_eval_prefetch(g, req);
    }
    return REQUEST_PASSED;
}

enum request_verdict group_eval_propose(struct group *g, struct request *req,
                                        struct write_batch *b)
{
    int rc;

    if (!request_is_redis_batch(req)) {
        return REQUEST_PASSED;
    }
    /* An evaluation must see all earlier writes, but sees other kinds only once they
     * are in the log. And its result cannot be held back if it is too large. */
    if (b->evaluated_count < b->count || b->bytes > g->options.limits.batch_bytes_max) {
        b->is_closed = true;
        return REQUEST_PASSED;
    }
    rc = batch_evaluate(g, req, write_batch_index(b) - 1, &b->command);
    if (rc != 0) {
        b->is_closed = b->is_blocked = true;
        return rc == KV_EAGAIN ? REQUEST_PASSED : REQUEST_TAKEN;
    }
    b->is_evaluated = true;
    b->evaluated_count++;
    return REQUEST_PASSED;
}

void group_eval_batch_ended(struct group *g, const struct write_batch *b)
{
    if (g->last.index + 1 < b->first_index + b->evaluated_count) {
        overlay_forget(g);
    }
}

enum request_verdict group_eval_reply(struct group *g, struct request *req,
                                      const struct apply_result *r,
                                      struct reply_result *io_reply)
{
    (void)r;
    (void)io_reply;
    g->node->hooks->publish(g->node, req->run.published);
    return REQUEST_PASSED;
}
