/* server/group/group_eval.c - runs: Redis commands, evaluated here and logged as
 * effects.
 *
 *   a run that reads    like a get: behind a read index, on the state, at any replica
 *   a run that writes   queued ──evaluated──► proposed ──applied──► answered
 *                          ▲ └──needs what is not applied: all wait for that
 *
 * A write is evaluated in the turn in which its entry is appended, on the state as it
 * will be at that place of the log. If the entry is ever applied, all before it are
 * those that this leader had: nothing came between, so there is no compare and no
 * second try. That state is known by five rules, which tests/server/test_eval_model.c
 * shows to be enough and each to be needed:
 *
 *   1. Effects of this term's runs are looked up first (write_overlay.h).
 *   2. A run waits for other entries that may change a key that it reads.
 *   3. A new leader first applies what it has inherited.
 *   4. When the core refuses a proposal, `ahead` is forgotten, and runs wait for apply.
 *   5. What has ended by the entry's time counts as gone, deleted yet or not.
 *
 * A run that meets the lock of a transaction, or a PREPARE that is still in the log, is
 * given up and waits (group_txn_wait.c): apply writes its effects whatever is locked.
 */
#include "server/group/group_internal.h"

#include "common/base/hash.h"
#include "rpc/slot.h"
#include "server/request/eval_request.h"
#include "server/warm.h"

enum {
    GROUP_AHEAD_BYTES_MAX = 4 * 1024 * 1024, /* Above it, runs wait for apply. */
};

/* What one evaluation looks at. */
struct sight {
    struct group *g;
    struct request *req;
    bool writes;
    raft_index before; /* writes: the entry before its own. */
};

/* ---- the world of a run ---- */

static int key_meets(const struct sight *s, uint8_t kind, struct kv_bytes key,
                     bool writes)
{
    struct claims one;
    struct claim room;

    if (kind != ROW_KV || !group_has_locks(s->g)) {
        return 0;
    }
    one = claims_of_key(key, slot_of(key), writes, &room);
    return group_park_meets(s->g, s->req, &one);
}

static int sight_get(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
                     struct eval_row *out)
{
    const struct sight *s = ctx;
    struct group *g = s->g;
    const struct write_overlay_row *ahead = NULL;
    struct ttl ttl = {0};
    struct row row;
    int rc = key_meets(s, kind, key, false);

    if (rc != 0) {
        return rc;
    }
    if (s->writes && kind == ROW_KV && g->fills.keys.count > 0) {
        fill_end_key(g, key, s->before + 1); /* DEL of a missing key has no effect. */
    }
    if (s->writes && kind == ROW_KV && !KV_BUG(g->node->config, K120) &&
        pending_has_other(&g->pending, key, group_applied(g), g->last.index)) {
        return KV_EAGAIN;
    }
    if (s->writes && !KV_BUG(g->node->config, K122)) {
        ahead = name_table_find(&g->runs.ahead.rows, kind, key);
    }
    if (ahead != NULL) {
        *out = ahead->row;
        return ahead->exists ? 0 : KV_ENOTFOUND;
    }
    rc = state_get(g->st, kind, key, arena, &row);
    if (rc == 0 && kind == ROW_KV) {
        rc = apply_ttl_find(&g->apply, key, arena, &ttl);
    }
    if (rc == 0) {
        *out = (struct eval_row){row.value, row.rev, ttl.until_ms};
    }
    return rc;
}

static int sight_range(void *ctx, struct eval_range *io, struct arena *arena)
{
    const struct sight *s = ctx;
    struct range_bounds bounds;
    struct claim room;
    struct claims one = claims_of_range(io->begin, io->end, false, &room);
    int rc = io->kind == ROW_KV ? group_park_meets(s->g, s->req, &one) : 0;

    io->count = 0;
    io->more = false;
    if (rc != 0) {
        return rc;
    }
    if (s->writes && group_applied(s->g) < s->before) {
        return KV_EAGAIN;
    }
    if (s->writes && io->kind == ROW_KV && s->g->fills.keys.count > 0) {
        fill_end_range(s->g, io->begin, io->end, s->before + 1);
    }
    if (!group_range_bounds(io->begin, io->end, &bounds)) {
        return 0;
    }
    return state_range(s->g->st, io->kind, bounds.begin, bounds.end, io->rows_max,
                       KV_RANGE_BYTES_MAX, arena, &io->rows, &io->count, &io->more);
}

static uint32_t sight_listeners(void *ctx, struct kv_bytes channel, uint64_t *io_work)
{
    struct node *n = ((const struct sight *)ctx)->g->node;

    return n->hooks->subscribers_count(n, channel, io_work);
}

static uint64_t sight_wall_ms(void *ctx)
{
    struct env *env = ((const struct sight *)ctx)->g->node->env;

    return env->ops->wall_ms(env);
}

static uint64_t sight_cpu_us(void *ctx)
{
    struct env *env = ((const struct sight *)ctx)->g->node->env;

    return env->ops->cpu_us(env);
}

static struct eval_world world_of(struct sight *s)
{
    struct group *g = s->g;
    struct node *n = g->node;
    uint64_t log_ms =
        s->writes ? raft_last(g->raft).time_ms : state_meta_get(g->st)->applied.time_ms;
    uint64_t now_ms = KV_MAX(group_time_ms(g), log_ms);

    return (struct eval_world){
        .get = sight_get,
        .range = sight_range,
        .listeners = sight_listeners,
        .wall_ms = sight_wall_ms,
        .cpu_us = n->env->ops->cpu_us != NULL ? sight_cpu_us : NULL,
        .ctx = s,
        .may_write = s->writes,
        .disable_scripts = n->config.disable_scripts,
        /* No clock decides: the entry of a write has its time, a read takes the
         * last. */
        .gone_ms = s->writes ? now_ms : log_ms,
        .now_ms = now_ms,
        .rev = apply_rev(&g->apply, s->before + 1),
        .seed =
            kv_hash64_seed(&g->runs.count, sizeof g->runs.count, n->boot_nonce + g->id),
        .retention_ms = g->apply.retention_ms,
#ifdef KV_MUTANTS
        .bug = n->config.bug,
#endif
    };
}

/* Evaluates, and keeps the answers in the request. The caller ends with eval_rest(). */
static int evaluate(struct group *g, struct request *req, struct eval_world *w,
                    struct eval_result *out)
{
    struct node *n = g->node;
    int rc;

    w->is_judged = req->rpc.options.by.len > 0 &&
                   !(KV_BUG(n->config, K135) && req->origin == REQ_FROM_PEER);
    if (w->is_judged) {
        w->user = user_by_name(req->rpc.options.by, &w->permissions);
    }
    rc = eval_evaluate(n->run, w, req->run.body, out);
    for (const struct eval_key *k = rc == 0 ? out->changed : NULL; k != NULL && rc == 0;
         k = k->next_changed) {
        rc = key_meets(w->ctx, k->named.kind, k->named.name, true);
    }
    g->runs.count++;
    n->served_bytes += out->work;
    n->served_last = g->id;
    req->run.count = out->count;
    req->run.answers = out->answers;
    req->run.audit = out->audit;
    return rc;
}

static void refuse(struct group *g, struct request *req, int rc)
{
    if (rc == KV_EBUSY) {
        group_park_run(g, req);
        return;
    }
    g->stats.not_done++;
    if (rc == KV_ESESSION) {
        reply_error(
            req, rc,
            "%llu is the group's time in ms: the request is too old or duplicates a "
            "completed one; this attempt changed nothing",
            (unsigned long long)group_time_ms(g));
    } else if (rc == KV_EPROTO) {
        reply_error(req, KV_EBADREQUEST,
                    "the request does not contain valid Redis commands");
    } else if (rc == KV_ENOMEM) {
        reply_error(req, KV_EBUSY, "out of memory for the command; try again");
    } else {
        reply_error(req, KV_EDAMAGED,
                    "group %u: node %u cannot read its copy of a key; another replica "
                    "will take over, try again",
                    g->id, g->node->config.id);
        group_state_damaged(g);
    }
}

/* ---- rows that are on disk ---- */

struct wanting {
    struct group *g;
    uint64_t number;
};

static void key_want(void *ctx, struct kv_bytes key)
{
    struct wanting *w = ctx;
    uint64_t number;

    /* Where too much waits, the run reads the disk itself. */
    if (!warm_is_busy(w->g->node) && group_key_want(w->g, key, &number) == 0) {
        w->number = KV_MAX(w->number, number);
    }
}

void group_run_want(struct group *g, struct request *req)
{
    struct wanting w = {.g = g};

    if (warm_is_needed(g->node)) {
        eval_keys_each(req->run.body, &req->arena, key_want, &w);
    }
    req->warm = w.number;
}

/* ---- reads ---- */

void group_run_serve(struct group *g, struct request *req, struct reply_result *reply)
{
    struct node *n = g->node;
    struct sight s = {.g = g, .req = req};
    struct eval_world w = world_of(&s);
    struct eval_result result;
    int rc = n->run == NULL ? eval_new(&n->run) : 0;

    request_fetch_rest(req);
    if (!req->is_part && !apply_owns(&g->apply, req->slot)) {
        group_reroute(g, req, true);
        return;
    }
    rc = rc != 0 ? rc : evaluate(g, req, &w, &result);
    if (rc != 0) {
        refuse(g, req, rc);
    } else {
        reply_result(req, reply);
    }
    if (n->run != NULL) {
        eval_rest(n->run);
    }
}

/* ---- writes ---- */

void group_run_forget(struct group *g)
{
    write_overlay_close(&g->runs.ahead);
    g->runs.ahead.rows.seed = g->node->boot_nonce;
    g->runs.term = g->term;
    g->runs.wait_for = g->last.index;
}

static bool must_wait(struct group *g, const struct request *req, raft_index before)
{
    struct group_runs *runs = &g->runs;

    if (runs->term != g->term) {
        group_run_forget(g);
        runs->wait_for = KV_BUG(g->node->config, K123) ? 0 : runs->wait_for;
    }
    write_overlay_drop(&runs->ahead, group_applied(g));
    return group_applied(g) < runs->wait_for ||
           runs->ahead.bytes > GROUP_AHEAD_BYTES_MAX || g->lost.is_lost ||
           g->install_phase != GROUP_INSTALL_NONE ||
           (req->rpc.options.fence_lock.len > 0 && group_applied(g) < before) ||
           !warm_is_done(g->node, req->warm) || group_share_is_used(g);
}

/* With all before it applied, a token's verdict is the one that its entry will meet. */
static int fence_look(struct group *g, const struct request *req, struct command *c,
                      struct eval_world *w)
{
    enum fence_verdict verdict = FENCE_PASSES;
    int rc;

    group_fence_command(req, c);
    rc = c->fence.lock.len == 0 ? 0 : apply_fence_look(&g->apply, &c->fence, &verdict);
    w->is_fenced = verdict == FENCE_STALE;
    if (w->is_fenced) {
        c->fence = (struct command_fence){0};
    }
    return rc;
}

/* What has to outlive the evaluation. */
static int keep(struct group *g, struct request *req, const struct eval_result *result,
                raft_index index, struct command *c)
{
    int rc = arena_copy(&req->arena, result->answers, &req->run.answers);

    rc = rc != 0 ? rc : arena_copy(&req->arena, result->published, &req->run.published);
    rc = rc != 0 ? rc : arena_copy(&req->arena, result->audit, &req->run.audit);
    rc = rc != 0 ? rc : arena_copy(&g->batch, result->effects, &c->effects);
    if (rc == 0 && write_overlay_put(&g->runs.ahead, result->changed, index) != 0) {
        group_run_forget(g);
        g->runs.wait_for = index - 1;
        rc = KV_ENOMEM;
    }
    return rc;
}

int group_run_command(struct group *g, struct request *req, raft_index before,
                      struct command *out)
{
    const struct rpc_options *o = &req->rpc.options;
    struct node *n = g->node;
    struct sight s = {.g = g, .req = req, .writes = true, .before = before};
    struct eval_world w = world_of(&s);
    struct eval_result result;
    int rc;

    if (n->map.level < LEVEL_REDIS) { /* It came when this node had no map. */
        request_list_remove(&g->queued, req);
        eval_request_refuse_level(n, req);
        return KV_EBADREQUEST;
    }
    if (must_wait(g, req, before)) {
        return KV_EAGAIN;
    }
    *out = (struct command){.kind = req->run.frees ? COMMAND_RUN_FREES : COMMAND_RUN,
                            .slot = req->is_part ? group_any_slot(g) : req->slot};
    /* What has never left this node cannot come twice. */
    if (req->origin == REQ_FROM_PEER || req->may_be_held) {
        w.lane = o->session;
        w.seq = o->seq;
        w.stamp_ms = o->stamp;
    }
    rc = apply_owns(&g->apply, out->slot) ? fence_look(g, req, out, &w) : KV_ENOTFOUND;
    rc = rc != 0 || n->run != NULL ? rc : eval_new(&n->run);
    if (rc == 0) {
        rc = evaluate(g, req, &w, &result);
        rc = rc != 0 ? rc : keep(g, req, &result, before + 1, out);
        eval_rest(n->run);
    }
    if (rc == KV_EAGAIN) {
        g->runs.wait_for = before;
    } else if (rc != 0) {
        request_list_remove(&g->queued, req);
        if (rc == KV_ENOTFOUND) {
            group_reroute(g, req, true);
        } else {
            refuse(g, req, rc);
        }
    }
    return rc;
}

void group_run_flush(struct group *g)
{
    if (g->runs.ahead.oldest != NULL && !group_leads(g)) {
        group_run_forget(g);
    }
    write_overlay_drop(&g->runs.ahead, group_applied(g));
}
