/* server/group/group.c - a group's life, its events, and what others may ask of it. */
#include <stdarg.h>
#include <stdio.h>

#include "server/recovery/generation.h"
#include "server/recovery/rollback_detect.h"
#include "common/base/step_size.h"
#include "server/feature/fill.h"
#include "server/feature/group_time.h"
#include "server/feature/group_ttl.h"
#include "server/group/group_internal.h"
#include "server/group/group_snapshot.h"
#include "server/group/group_store.h"
#include "server/group/write_path.h"
#include "server/peer/peers.h"
#include "server/reshard/group_move.h"

enum {
    GROUP_BATCH_BLOCK_BYTES = 4096,
    GROUP_RECORDS_BLOCK_BYTES = 4096,
    GROUP_LOG_LINE_BYTES = 512,
    GROUP_COUNT_KEYS = 10000, /* Per step of a count. */
};

/* ---- features ---- */

static size_t aligned_bytes(size_t bytes)
{
    return (bytes + _Alignof(max_align_t) - 1) & ~(_Alignof(max_align_t) - 1);
}

static uint64_t earlier(uint64_t a_ms, uint64_t b_ms)
{
    return KV_MIN(a_ms, b_ms);
}

/* Allocates a zeroed group, followed by the states of its features. */
static struct group *group_alloc(void)
{
    size_t at = aligned_bytes(sizeof(struct group));
    size_t bytes = at;
    struct group *g;

#define ADD(name, ...) bytes += aligned_bytes(group_##name##_state_bytes);
    GROUP_FEATURES(ADD)
    g = kv_mem_zalloc(bytes);
    if (g == NULL) {
        return NULL;
    }
#define PLACE(name, ...)                           \
    g->name##_state = (void *)((uint8_t *)g + at); \
    at += aligned_bytes(group_##name##_state_bytes);
    GROUP_FEATURES(PLACE)
    KV_ASSERT(at == bytes);
    return g;
}

static inline void features_flush(struct group *g, enum group_flush_phase phase)
{
#define FLUSH(name, flush, ...)         \
    if (phase == GROUP_FLUSH_##flush) { \
        group_##name##_flush(g);        \
    }
    GROUP_FEATURES(FLUSH)
}

/* Returns when a repair or a feature next needs a flush. */
static uint64_t flush_deadline_ms(const struct group *g)
{
    uint64_t at = group_repair_deadline_ms(g);

#define DEADLINE(name, flush, timer, ...) \
    WHEN(timer, at = earlier(at, group_##name##_deadline_ms(g));)
    GROUP_FEATURES(DEADLINE)
    return at;
}

/* ---- speaking ---- */

void group_log(struct group *g, enum log_level level, const char *format, ...)
{
    char line[GROUP_LOG_LINE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    node_log(g->node, level, "group=%u %s", g->id, line);
}

void group_halt(struct group *g, int code, const char *why)
{
    if (g->halted != 0) {
        return;
    }
    g->halted = code;
    g->role = RAFT_FOLLOWER;
    g->leader = 0;
    g->changed = true;
    group_log(g, LOG_ERROR, "is=halted error=%s why=\"%s\"", kv_err_name(code), why);
    group_wake(g);
}

/* ---- life ---- */

void group_limits_init(struct group_limits *l)
{
    *l = (struct group_limits){
        .queued_max = 8192,
        .batch_max = RAFT_PROPOSALS_MAX,
        .batch_bytes_max = (size_t)4 * 1024 * 1024,
        .ring_max = GROUP_RING_CAP,
        .undurable_bytes_max = (size_t)32 * 1024 * 1024,
        .read_batches_max = GROUP_READ_BATCHES,
        .read_count_max = 4096,
        .serve_bytes_max = (size_t)1024 * 1024,
        .atomic_count_max = KV_RANGE_ITEMS_MAX,
        .unclaimed_tries = 3,
        .lease_step_ms = 60 * 60 * 1000,
        .count_max = step_size(GROUP_COUNT_KEYS),
        .apply_flush_max = 2048,
        .read_ahead_count = 256,
        .read_ahead_bytes = (size_t)1024 * 1024,
        .chunks_max = 64,
        .quiet_bytes_min = 64 * 1024,
        .retention_ms = KV_RETENTION_MS,
        .results_max = RECEIPT_RESULTS_MAX,
        .marks_max = APPLY_MARKS_MAX,
    };
    raft_options_init(&l->raft, 1, 0);
}

static void options_check(const struct group_options *o)
{
    const struct group_limits *l = &o->limits;

    KV_ASSERT(l->queued_max > 0 && l->batch_bytes_max > 0);
    KV_ASSERT(l->batch_max > 0 && l->batch_max <= RAFT_PROPOSALS_MAX);
    KV_ASSERT(l->ring_max > 0 && l->ring_max <= GROUP_RING_CAP);
    KV_ASSERT(l->read_batches_max > 0 && l->read_batches_max <= GROUP_READ_BATCHES);
    KV_ASSERT(l->lease_step_ms > 0);
    KV_ASSERT(l->read_count_max > 0 && l->serve_bytes_max > 0);
    KV_ASSERT(l->apply_flush_max > 0 && l->read_ahead_count > 0);
    KV_ASSERT(l->read_ahead_bytes > 0);
    KV_ASSERT(l->chunks_max >= RAFT_SCALE_MAX * l->raft.snapshot_flight_max);
    KV_ASSERT(l->retention_ms > 0);
    KV_ASSERT(l->marks_max > 0);
    KV_ASSERT(l->results_max > 0 && l->results_max <= RECEIPT_RESULTS_MAX);
    KV_ASSERT(o->self != 0);
    KV_ASSERT(o->delta_bytes_max > 0 && o->tail_bytes_max > 0);
    KV_ASSERT(o->log_window > 0 && o->checkpoint_ms_max > 0);
}

/* What storage holds, as the core wants it. */
static int restore_of(struct group *g, const struct log_state *log,
                      struct raft_restore *out)
{
    const struct state_meta *m = state_meta_get(g->st);
    const struct raft_base *applied = g->lost.is_absent ? &log->base : &m->applied;

    *out = (struct raft_restore){.term = log->term,
                                 .vote = log->vote,
                                 .base = log->base,
                                 .last = log->last.pos.index,
                                 .applied = applied->pos.index,
                                 .commit_hint = log->commit_hint,
                                 .config = *group_applied_config(g),
                                 .state_lost = g->lost.is_absent,
                                 .config_index = m->config_index,
                                 .doubtful = rollback_detect_is_suspected(g->node),
                                 .floor = generation_floor(g->node, g->id)};
    if (out->applied > out->last || out->applied < out->base.pos.index || m->mark) {
        return KV_ELOST; /* Parts of the directory do not belong together. */
    }
    g->damage.index = group_repair_scan(g, out->applied + 1, out->last);
    out->impaired = g->damage.index != 0;
    g->damage.told = out->impaired;
    g->node->damages_found += out->impaired;
    return 0;
}

static uint64_t link_room(void *ctx, raft_id to)
{
    const struct group *g = ctx;

    return peers_raft_room(g->node, g->id, to);
}

static int open_raft(struct group *g, const struct raft_restore *found)
{
    struct raft_options o = g->options.limits.raft;
    struct raft_log_reader reader = group_reader(g);
    struct env *env = g->node->env;

    o.id = g->self;
    o.seed = env->ops->random(env);
    o.election_timeout_ms = g->options.election_timeout_ms;
    o.heartbeat_ms = g->options.heartbeat_ms;
    o.links = (struct raft_links){g, link_room, group_notice_wanted};
    if (g->raft_memory == NULL) {
        g->raft_memory = kv_mem_zalloc(raft_bytes(&o));
    }
    if (g->raft_memory == NULL) {
        return KV_ENOMEM;
    }
    g->now_ms = env->ops->now_ms(env);
    return raft_init(g->raft_memory, &o, found, &reader, g->now_ms, &g->raft);
}

/* Changes are kept from here on; what the log brings again is among them. */
static void history_begin_at(struct group *g)
{
    struct state_observer observer = {history_changing, &g->history, ROW_KV};

    /* The last entry's time is not known. A later one never overstates the history. */
    g->history.time_ms = g->node->env->ops->wall_ms(g->node->env);
    history_reset(&g->history, group_rev(g));
    g->apply.history = &g->history;
    state_observe(g->st, &observer);
}

/* A damaged or absent state is no error, because a snapshot replaces it. */
static int open_state(struct group *g)
{
    int loaded = state_open(g->node->store, g->id, g->options.delta_bytes_max, &g->st);
    int rc;

    if (loaded != 0 && loaded != KV_EDAMAGED) {
        return loaded;
    }
    rc = apply_open(&g->apply, g->st);
    state_meter_set(g->st, &g->apply.looked_bytes);
    if (g->id != NODE_META_GROUP) { /* Small, and needed to administer the node. */
        state_share(g->st, &g->node->deltas);
    }
    g->apply.retention_ms = g->options.limits.retention_ms;
    g->apply.results_max = g->options.limits.results_max;
    g->apply.marks_max = g->options.limits.marks_max;
    history_begin_at(g);
    group_cold_open(g);
    if (loaded == KV_EDAMAGED && group_applied(g) == 0) {
        group_state_absent(g);
        return 0;
    }
    if (loaded == KV_EDAMAGED || rc == KV_EDAMAGED) {
        group_state_damaged(g);
        return 0;
    }
    return rc;
}

static int open_parts(struct group *g)
{
    struct store *s = g->node->store;
    struct raft_restore found;
    struct raft_status status;
    struct log_state log;
    int rc;

    rc = s->ops->log_load(s, g->id, &log);
    if (rc == 0) {
        rc = open_state(g);
    }
    if (rc != 0) {
        return rc;
    }
    log_tail_init(&g->tail, log.last.pos.index + 1);
    rc = restore_of(g, &log, &found);
    if (rc == 0) {
        rc = open_raft(g, &found);
    }
    if (rc == KV_EDAMAGED && !found.impaired) {
        /* An entry that the checkpoint covers is damaged: nobody needs it. The log is
         * compacted past it in the first flush (group_repair.c). */
        found.base = g->lost.is_absent ? log.base : state_meta_get(g->st)->applied;
        rc = open_raft(g, &found);
    }
    if (rc != 0) {
        return rc;
    }
    raft_status_get(g->raft, &status);
    group_time_open(g);
    g->role = status.role;
    g->leader = status.leader;
    g->term = status.term;
    g->commit = status.commit;
    g->last = log.last.pos;
    g->durable = log.last.pos.index;
    g->hard_term = log.term;
    g->hard_vote = log.vote;
    group_store_measure_begin(g);
    return 0;
}

/* Frees the parts; anything may be missing. */
static void group_free(struct group *g)
{
#define CLOSE(name, flush, timer, check, slots, close) \
    WHEN(close, group_##name##_close(g);)
    GROUP_FEATURES(CLOSE)
    group_backlog_set(g, 0);
    if (g->apply.st != NULL) {
        apply_close(&g->apply);
    }
    state_close(g->st);
    log_tail_close(&g->tail);
    pending_close(&g->pending);
    history_close(&g->history);
    arena_close(&g->records_arena);
    arena_close(&g->ahead_arena);
    arena_close(&g->batch);
    kv_mem_free(g->ring);
    kv_mem_free(g->damage.record);
    kv_mem_free(g->raft_memory);
    g->magic = 0;
    kv_mem_free(g);
}

int group_open(struct node *n, const struct group_options *o, struct group **out)
{
    struct group *g;
    int rc;

    options_check(o);
    g = group_alloc();
    if (g == NULL) {
        return KV_ENOMEM;
    }
    g->magic = GROUP_MAGIC;
    g->id = o->id;
    g->self = o->self;
    g->node = n;
    g->options = *o;
    g->expire_ms = UINT64_MAX;
    g->tag_begin = 1;
    g->tag_end = 1;
    group_store_open(g);
    log_tail_init(&g->tail, 1);
    history_init(&g->history, group_history_bytes(n, false));
    g->history.pool = &n->history_pool;
    pending_init(&g->pending);
    arena_init(&g->records_arena, GROUP_RECORDS_BLOCK_BYTES, 0);
    arena_init(&g->ahead_arena, GROUP_RECORDS_BLOCK_BYTES, 0);
    arena_init(&g->batch, GROUP_BATCH_BLOCK_BYTES, 0);
    g->ring = kv_mem_zalloc(o->limits.ring_max * sizeof *g->ring);
    rc = g->ring == NULL ? KV_ENOMEM : open_parts(g);
    if (rc != 0) {
        group_free(g);
        return rc;
    }
    g->dirty = true; /* What is known to be committed wants to be applied. */
    *out = g;
    return 0;
}

/* Ends or reroutes every request; the group takes none any more. */
static void drop_requests(struct group *g, const char *why)
{
    g->stop_reason = why;
    write_path_stop(g);
    group_read_serve(g);
}

void group_close(struct group *g)
{
    struct request *req;

    KV_ASSERT(g->magic == GROUP_MAGIC && !g->feeding);
    drop_requests(g, "the node is stopping");
    while ((req = request_list_pop(&g->rerouted)) != NULL) {
        reply_error(req, KV_ENOLEADER,
                    "group %u: the node is stopping; try another node", g->id);
    }
    group_free(g);
}

bool group_is_idle(const struct group *g)
{
    return !g->feeding && g->writes_done == g->writes_added &&
           !group_store_is_writing(g) && group_snapshot_is_idle(g) &&
           !g->damage.repairing;
}

void group_leave(struct group *g)
{
    KV_ASSERT(g->magic == GROUP_MAGIC && group_is_idle(g));
    drop_requests(g, "this replica was moved to another node");
    group_reroute_flush(g);
    group_free(g);
}

/* ---- events ---- */

/* Requests wait for what the core does next. */
static bool has_waiting(const struct group *g)
{
    return g->queued.head != NULL || g->waiting.set_w.head != NULL ||
           g->waiting.replicas.head != NULL || group_move_is_active(g);
}

void group_on_message(struct group *g, const struct raft_msg *msg)
{
    struct raft_event ev = {.kind = RAFT_EV_MESSAGE};

    if (msg->to != g->self) {
        return; /* For a replica that this node had in an earlier life. */
    }
    ev.u.message = msg;
    g->propose_blocked = false;
    (void)group_feed(g, &ev);
    if (has_waiting(g)) {
        group_wake(g);
    }
}

void group_on_log_done(struct group *g, const struct raft_persisted *persisted,
                       uint32_t writes)
{
    struct raft_event ev = {.kind = RAFT_EV_PERSISTED};

    g->writes_done += writes;
    KV_ASSERT(g->writes_done <= g->writes_added);
    log_tail_written(&g->tail, g->writes_done);
    if (persisted->last.index > 0) {
        group_proposals_stage(g, g->durable, persisted->last.index, TRACE_PEERS);
        g->durable = persisted->last.index;
    }
    g->propose_blocked = false;
    group_wake(g);
    ev.u.persisted = *persisted;
    (void)group_feed(g, &ev);
    group_snapshot_written(g);
}

void group_on_job(struct group *g, struct disk_job *job)
{
    KV_ASSERT(g->magic == GROUP_MAGIC && job->group == g->id);
    group_wake(g);
    switch (job->kind) {
    case DISK_CHECKPOINT:
        group_store_job(g, job);
        return;
    case DISK_REPAIR:
        group_repair_job(g, job);
        return;
    default:
        group_snapshot_job(g, job);
        return;
    }
}

void group_on_peer_down(struct group *g, uint32_t node)
{
    struct raft_event ev = {.kind = RAFT_EV_PEER_DOWN};

    ev.u.peer = node_replica_on(g->node, g->id, node);
    if (ev.u.peer != 0) {
        (void)group_feed(g, &ev);
    }
}

int group_propose_config(struct group *g, const struct raft_config *config)
{
    struct raft_event ev = {.kind = RAFT_EV_PROPOSE_CONFIG};

    KV_ASSERT(g->magic == GROUP_MAGIC);
    if (!group_leads(g)) {
        return KV_ENOTLEADER;
    }
    ev.u.config = config;
    return group_feed(g, &ev);
}

void group_on_peer_gone(struct group *g, raft_id replica)
{
    struct raft_event ev = {.kind = RAFT_EV_PEER_GONE, .u.peer = replica};

    if (group_leads(g)) {
        (void)group_feed(g, &ev);
    }
}

void group_on_timing(struct group *g)
{
    (void)group_feed(
        g, &(struct raft_event){.kind = RAFT_EV_TIMING, .u.timing = g->node->timing});
}

void group_on_preference(struct group *g, const struct raft_preference *preference)
{
    g->timer_part = preference->timer_part;
    (void)group_feed(g, &(struct raft_event){.kind = RAFT_EV_PREFERENCE,
                                             .u.preference = preference});
}

enum raft_timer_part group_timer_part(const struct group *g)
{
    return g->timer_part;
}

void group_suspect_rollback(struct group *g)
{
    (void)group_feed_kind(g, RAFT_EV_ROLLBACK_SUSPECTED);
}

void group_on_floor(struct group *g, bool was_compared)
{
    struct raft_event ev = {.kind = RAFT_EV_FLOOR};

    ev.u.floor.value = generation_floor(g->node, g->id);
    ev.u.floor.was_compared = was_compared;
    (void)group_feed(g, &ev);
}

int group_transfer(struct group *g, uint32_t node)
{
    struct raft_event ev = {.kind = RAFT_EV_TRANSFER};
    int rc;

    ev.u.peer = node == 0 ? 0 : node_replica_on(g->node, g->id, node);
    if (!group_leads(g)) {
        return KV_ENOTLEADER;
    }
    if (node != 0 && ev.u.peer == 0) {
        return KV_EINVAL;
    }
    rc = group_feed(g, &ev);
    if (rc == 0 && group_leads(g)) {
        struct raft_status status;

        raft_status_get(g->raft, &status);
        g->handing_over = status.transferring;
        g->transfer_term = g->term;
        g->transfer_node = node;
        g->transfer_ms = g->node->now_ms;
        group_wake(g);
    }
    return rc;
}

uint32_t group_tried_successor(const struct group *g, uint64_t within_ms)
{
    if (g->transfer_term != g->term || g->node->now_ms >= g->transfer_ms + within_ms) {
        return 0;
    }
    return g->transfer_node;
}

void group_expire(struct group *g, uint64_t now_ms)
{
    uint64_t next_ms = UINT64_MAX;

    if (now_ms < g->expire_ms) {
        return;
    }
    g->now_ms = KV_MAX(g->now_ms, now_ms);
    g->expire_ms = UINT64_MAX; /* A reply to an internal request may submit another. */
    write_path_expire(g, now_ms, &next_ms);
    next_ms = KV_MIN(next_ms, g->expire_ms);
    /* Not sooner than in a while, so that a scan is shared by many deadlines. */
    g->expire_ms =
        next_ms == UINT64_MAX ? UINT64_MAX : KV_MAX(next_ms, now_ms + GROUP_EXPIRE_MS);
}

/* The acknowledgments of a follower whose log was rolled back count again only in the
 * next term. Moves, WAIT and replica changes need them, so the leader transfers its
 * leadership once that follower has caught up. */
static void term_renew(struct group *g)
{
    raft_index goal = g->renew_goal.term == g->term ? g->renew_goal.index : g->commit;
    struct raft_status s;

    if (!group_is_leader(g) || g->now_ms < g->renew_ms) {
        return;
    }
    raft_status_get(g->raft, &s);
    for (uint32_t i = 0; i < s.peers_count; i++) {
        if (s.peers[i].amnesiac && s.peers[i].match >= goal &&
            group_transfer(g, 0) == 0) {
            g->renew_ms = g->now_ms + GROUP_RENEW_MS;
            return;
        }
    }
    g->renew_goal = (struct raft_pos){g->commit, g->term};
}

void group_tick(struct group *g)
{
    uint64_t now_ms = g->node->now_ms;

    group_expire(g, now_ms);
    if (now_ms >= g->raft_deadline_ms) {
        g->propose_blocked = false;
        (void)group_feed_kind(g, RAFT_EV_TICK);
        term_renew(g);
        if (has_waiting(g) || group_wants_slots(g) || group_owes_jump(g)) {
            group_wake(g);
        }
    }
    if (now_ms >= flush_deadline_ms(g)) {
        group_wake(g);
    }
}

/* A node may have a thousand groups, so none keeps large buffers between turns. */
static void buffers_release(struct group *g)
{
    if (g->records_arena.used_bytes > 0) {
        arena_reset(&g->records_arena);
    }
    if (g->batch.taken_bytes > g->batch.block_bytes) {
        arena_reset(&g->batch);
    }
    if (g->apply.scratch.taken_bytes > g->apply.scratch.block_bytes) {
        arena_reset(&g->apply.scratch);
    }
    if (g->ahead_arena.taken_bytes > 0 &&
        (group_applied(g) + 1 >= g->ahead_begin + g->ahead_count ||
         !state_has_room(g->st))) {
        group_apply_forget(g);
        arena_close(&g->ahead_arena);
    }
    state_trim(g->st);
    if (g->options.tail_bytes_max < 2 * (size_t)TAIL_CHUNK_BYTES) {
        log_tail_free_spare(&g->tail);
    }
}

void group_flush(struct group *g)
{
    KV_ASSERT(g->magic == GROUP_MAGIC);
    g->now_ms = KV_MAX(g->now_ms, g->node->now_ms);
    g->dirty = false;
    if (g->halted == 0) {
        group_repair_flush(g);
        group_propose_flush(g);
        group_read_flush(g);
        group_apply_flush(g);
        features_flush(g, GROUP_FLUSH_BEFORE);
        g->local_first = !g->local_first; /* Neither may use up every turn's share. */
        if (!g->local_first) {
            group_read_serve(g);
        }
        group_cold_serve(g);
        group_local_serve(g);
        if (g->local_first) {
            group_read_serve(g);
        }
        features_flush(g, GROUP_FLUSH_AFTER);
    }
    if (g->halted != 0 && g->stop_reason == NULL) {
        drop_requests(g, "this replica has halted");
    }
    if (g->changed) {
        g->changed = false;
        node_group_changed(g->node, g);
    }
    group_reroute_flush(g);
    buffers_release(g);
}

/* ---- looking in ---- */

group_id group_id_get(const struct group *g)
{
    return g->id;
}

uint64_t group_deadline_ms(const struct group *g)
{
    uint64_t at = KV_MIN(g->raft_deadline_ms, g->expire_ms);

    if (g->halted != 0) {
        return UINT64_MAX;
    }
    if (g->dirty) {
        return 0;
    }
    return earlier(at, flush_deadline_ms(g));
}

uint32_t group_commit_ms(const struct group *g)
{
    return commit_latency_ms(&g->latency, g->node->now_ms);
}

bool group_is_dirty(const struct group *g)
{
    return g->dirty;
}

bool group_is_leader(const struct group *g)
{
    return group_leads(g) && !g->handing_over;
}

uint32_t group_leader_node(const struct group *g)
{
    if (g->leader == g->self && g->leader != 0) {
        return g->node->config.id;
    }
    return g->leader == 0 ? 0 : node_of_replica(g->node, g->id, g->leader);
}

void group_raft_status(const struct group *g, struct raft_status *out)
{
    raft_status_get(g->raft, out);
    if (g->halted != 0) {
        out->role = RAFT_FOLLOWER;
        out->leader = 0;
    }
    if (g->lost.is_absent) {
        out->applied = 0; /* The core counts from the base of the log. */
    }
}

const struct raft_config *group_config(const struct group *g)
{
    raft_index index;

    return raft_config_get(g->raft, &index);
}

const struct raft *group_raft(const struct group *g)
{
    return g->raft;
}

const struct state_meta *group_state_meta(const struct group *g)
{
    return state_meta_get(g->st);
}

struct state *group_state(struct group *g)
{
    return g->st;
}

uint64_t group_rev(const struct group *g)
{
    return apply_rev(&g->apply, group_applied(g));
}

uint64_t group_commit_rev(const struct group *g)
{
    return apply_rev(&g->apply, KV_MAX(g->commit, group_applied(g)));
}

raft_term group_term(const struct group *g)
{
    return g->term;
}

uint64_t group_map_epoch(const struct group *g)
{
    return g->apply.map_epoch;
}

struct history *group_history(struct group *g)
{
    return &g->history;
}

size_t group_history_bytes(const struct node *n, bool is_watched)
{
    size_t share =
        n->config.memory_bytes_max / 4 / KV_MAX(node_data_groups_count(n), 1u);
    size_t bytes = KV_MIN(n->config.history_bytes_max, share);

    return is_watched ? bytes : bytes / 8;
}

uint32_t group_requests_count(const struct group *g)
{
    return write_path_waiting_count(g) + g->proposed_count + g->reads_waiting +
           fill_waiting_count(g);
}

int group_halted(const struct group *g)
{
    return g->halted;
}

bool group_state_is_whole(const struct group *g)
{
    return g->halted == 0 && !g->lost.is_lost && g->node->phase != NODE_HALTED;
}

void group_stats_get(const struct group *g, struct group_stats *out)
{
    *out = g->stats;
    out->created_ms = g->apply.created_ms;
    out->overdue_ms = group_ttl_overdue_ms(g);
    out->receipts_scanned = g->apply.receipts_scanned;
    out->receipts_expired = g->apply.receipts_expired;
    out->txn_open = g->apply.locks.count;
    out->txn_decisions = g->apply.decisions_count;
    out->tail_bytes = g->tail.bytes;
    out->delta_bytes = state_delta_bytes(g->st);
    out->state_lost = g->lost.is_lost;
    group_admission_stats_get(g, out);
}
