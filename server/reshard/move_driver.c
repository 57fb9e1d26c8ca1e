/* server/reshard/move_driver.c - the source's leader drives a move of slots.
 *
 * move_rule_goal() says what is to be done, from the replicated state and the map. The
 * driver only remembers how far it has got with that goal, so a new leader, or a new
 * goal, starts from the first stage. Every request is idempotent, and one is in flight
 * at a time. It is sent again unchanged until it is accepted or refused.
 *
 *   COPY    all nodes store the map ──► BEGIN ──► BEGIN there ──► IMPORT... ──► pause
 *           ──► IMPORT ──► RELEASE
 *   FINISH  ACQUIRE ──► switch ──► all nodes store that map ──► PURGE... ──► clear
 *
 * The driver goes on only when all voters hold the previous step. A rescue can thus
 * continue the log of any voter. The exception is the time from RELEASE to the switch,
 * in which the slots are unavailable: it needs only quorums.
 *
 * The copy waits for the sums of the source's rows (move_sums.h). If their check fails,
 * this replica stops leading, and the next leader starts over.
 *
 * The pause first holds back new PREPAREs until no part is prepared, and then all
 * proposals. Reads and keepalives continue. It ends after PAUSE_MS_MIN, or twice as
 * long as the time before, whether or not the copy is complete. It also throttles
 * writers: it begins early if they dirty rows faster than the rows are copied. */
#include "server/reshard/move_driver.h"

#include "common/base/step_size.h"
#include "server/apply/fields.h"
#include "server/cluster/leader_cache.h"
#include "server/backup/group_barrier.h"
#include "server/feature/group_time.h"
#include "server/reshard/group_move.h"
#include "server/reshard/reshard.h"
#include "server/cluster/status_broadcast.h"
#include "server/reshard/move_copy.h"
#include "server/request/subrequest.h"
#include "server/txn/group_txn_wait.h"

enum {
    CALL_MS = 1000,     /* The deadline of a request. */
    CALL_FULL_MS = 500, /* Until a full destination is asked again. */
    RESTART_MS = 200,   /* Until a failed attempt is followed by another. */
    PAUSE_MS_MIN = 100,
    PAUSE_MS_MAX = 1000,
    PAUSE_WRITES = 4,          /* Or the time of this many writes, if that is longer, */
    PAUSE_WRITE_MS_MAX = 5000, /* each counted with at most this. */
    PAUSE_REST_MS = 100,       /* Between pauses. */
    PAUSE_FRESH_MS = 100, /* A pause begins only so soon after an acknowledgment. */
    STALLS_MAX = 8,       /* Batches after which the dirty set should be smaller. */
    EXPIRE_KEYS_MAX = 256,
    STAGES_MAX = 8, /* Per flush. */
    MESSAGE_BYTES_MAX = 1 + MOVE_BATCH_BYTES + 2 * MOVE_STEP_BYTES_MAX,
};

/* What the driver does next. A stage is entered once the request or the entry of the
 * stage before it is complete. */
enum stage {
    STAGE_BEGIN,       /* Propose BEGIN. */
    STAGE_BEGIN_THERE, /* Send BEGIN. */
    STAGE_COPY,        /* Send a batch, pause, or propose RELEASE. */
    STAGE_COPIED,      /* Take the reply to BEGIN or to a batch. */
    STAGE_ABORT,       /* Propose ABORT. */
    STAGE_ABORT_THERE, /* Send ABORT. */
    STAGE_ABORTED,     /* Take its reply. */
    STAGE_FORCE,       /* Propose a forced RELEASE. */
    STAGE_ACQUIRE,     /* Send ACQUIRE. */
    STAGE_SWITCH,      /* Take its reply, and ask `meta` to switch. */
    STAGE_CONFIRM,     /* Ask whether all voters hold ACQUIRE. */
    STAGE_PURGE,       /* Propose the first PURGE. */
    STAGE_CLEAR,       /* Ask `meta` to clear the move. */
};

/* A request in flight. It may outlive its driver. */
struct call {
    struct move_driver *driver; /* NULL: nobody waits for the reply. */
};

struct move_driver {
    struct group *g;
    uint64_t move;
    raft_term term;
    enum move_goal goal;
    bool is_unsettled;
    enum stage stage;
    raft_index own_index; /* Of the entry that the next stage needs to be applied. */
    uint64_t next_ms;     /* It does nothing earlier. */
    uint64_t epoch;       /* STAGE_PURGE: of the map that all nodes must have stored. */

    struct buf message; /* The current request's value; empty: there is none. */
    enum rpc_method method;
    struct call *call;
    uint64_t sent_ms, replied_ms;
    bool is_accepted;
    struct raft_pos there; /* The destination's latest handoff. */

    struct move_copy copy;
    uint64_t attempt, batch;
    raft_index batch_index; /* The end of the log when a recent batch was read. */
    size_t batch_bytes;
    bool was_scanning, was_complete; /* Of the last batch. */
    uint32_t dirty_least, stalls;

    uint64_t pause_ms;                  /* The time limit of the next pause. */
    uint64_t call_begin_ms, call_ms;    /* Of the last request, with its repetitions. */
    raft_index sample_index;            /* The entry that is being timed; 0: none. */
    uint64_t sample_begin_ms, write_ms; /* From proposal to apply, in this group. */
    uint64_t pause_end_ms, rest_end_ms;
    uint64_t pause_begin_us, pause_us; /* Of the last pause. */

    struct peer_status_move status;
    uint64_t begin_ms, progress_ms;
};

static const struct map_move *order_of(const struct move_driver *d)
{
    return &d->g->node->map.move;
}

/* Notes what the driver waits for. Returns false, for stages that cannot go on. */
static bool wait_for(struct move_driver *d, enum peer_move_wait wait, uint32_t culprit)
{
    d->status.wait = wait;
    d->status.culprit = culprit;
    return false;
}

static void progress(struct move_driver *d)
{
    d->progress_ms = d->g->now_ms;
    (void)wait_for(d, PEER_MOVE_WAIT_NONE, 0);
}

static bool voters_hold(struct move_driver *d, raft_index index)
{
    uint32_t node = 0;

    if (!group_move_voters_hold(d->g, index, &node)) {
        return wait_for(d, PEER_MOVE_WAIT_VOTER, node);
    }
    return true;
}

static bool nodes_have_stored(struct move_driver *d, uint64_t epoch)
{
    uint32_t node = status_broadcast_lacks_map(d->g->node, epoch);

    if (node != 0) {
        return wait_for(d, PEER_MOVE_WAIT_MAP, node);
    }
    return true;
}

/* ---- requests ---- */

static void call_drop(struct move_driver *d)
{
    if (d->call != NULL) {
        d->call->driver = NULL;
        d->call = NULL;
    }
    buf_reset(&d->message);
}

static group_id call_target(const struct move_driver *d)
{
    return d->method == RPC_MOVE_STEP ? order_of(d)->to : NODE_META_GROUP;
}

/* Returns false if the request has to be sent again. */
static bool reply_take(struct move_driver *d, const struct rpc_reply *reply)
{
    struct fields f = fields_of(reply->value);
    uint8_t wait;
    uint32_t culprit;

    if (reply->error != 0) {
        return wait_for(d, PEER_MOVE_WAIT_GROUP, call_target(d));
    }
    if (d->method == RPC_MOVE_REPORT) {
        return true;
    }
    d->is_accepted = fields_u8(&f) != 0;
    wait = fields_u8(&f);
    culprit = fields_u32(&f);
    d->there.index = fields_u64(&f);
    d->there.term = fields_u64(&f);
    if (f.bad || wait >= PEER_MOVE_WAITS_COUNT) {
        return wait_for(d, PEER_MOVE_WAIT_GROUP, call_target(d));
    }
    if (wait != PEER_MOVE_WAIT_NONE) {
        return wait_for(d, (enum peer_move_wait)wait, culprit);
    }
    return true;
}

static void call_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct move_driver *d = ((struct call *)owner)->driver;

    kv_mem_free(owner);
    if (d == NULL) {
        return;
    }
    d->call = NULL;
    d->replied_ms = n->now_ms;
    if (reply_take(d, reply)) {
        d->call_ms = n->now_ms - d->call_begin_ms;
        buf_reset(&d->message);
    } else if (d->status.wait == PEER_MOVE_WAIT_SPACE) {
        d->next_ms = n->now_ms + CALL_FULL_MS;
    } else {
        d->next_ms = n->now_ms + MOVE_RETRY_MS;
    }
    group_wake(d->g);
    node_group_touch(n, d->g->id);
}

static void call_send(struct move_driver *d)
{
    struct node *n = d->g->node;
    struct rpc_request q;

    d->call = kv_mem_zalloc(sizeof *d->call);
    if (d->call == NULL) {
        d->next_ms = n->now_ms + MOVE_RETRY_MS;
        return;
    }
    d->call->driver = d;
    d->sent_ms = n->now_ms;
    rpc_request_init(&q, d->method, 0);
    q.value = buf_bytes(&d->message);
    subrequest_group(n, call_target(d), &q, n->now_ms + node_timeout_ms(n, CALL_MS, 3),
                     call_done, d->call);
}

/* Makes d->message the current request, and `next` the stage after its reply. */
static bool call_begin(struct move_driver *d, enum rpc_method method, enum stage next)
{
    if (d->message.error != 0) {
        buf_reset(&d->message);
        d->next_ms = d->g->now_ms + MOVE_RETRY_MS;
    } else {
        d->method = method;
        d->call_begin_ms = d->g->now_ms;
        d->stage = next;
    }
    return true;
}

static struct move_step step_of(const struct move_driver *d, enum move_verb verb)
{
    struct move_step step = {.verb = verb, .move = d->move};

    if (verb != MOVE_ABORT && verb != MOVE_PURGE) {
        step.attempt = d->attempt;
        step.batch = verb == MOVE_BEGIN ? 0 : d->batch;
    }
    if (verb == MOVE_BEGIN || verb == MOVE_RELEASE || verb == MOVE_ACQUIRE) {
        step.peer = order_of(d)->to;
        step.data = kv_bytes(order_of(d)->slots, MAP_SLOTS_BYTES);
    }
    return step;
}

static void message_begin(struct move_driver *d, struct move_step step, uint8_t ask)
{
    step.peer = (uint16_t)d->g->id;
    buf_append(&d->message, &ask, 1);
    move_step_encode(&d->message, &step);
}

/* Settling needs only quorums, because the lost voters may not be replaced yet. */
static uint8_t ask_of(const struct move_driver *d)
{
    return d->is_unsettled ? MOVE_ASK_QUORUM : MOVE_ASK_ALL;
}

static bool report(struct move_driver *d, enum reshard_outcome outcome, enum stage next)
{
    reshard_report_encode(&d->message,
                          &(struct reshard_report){.outcome = outcome,
                                                   .move = d->move,
                                                   .from = d->g->apply.move.last.pos,
                                                   .to = d->there});
    return call_begin(d, RPC_MOVE_REPORT, next);
}

/* Takes the result of a proposal. `next` is entered once the entry is applied. */
static bool proposed(struct move_driver *d, int rc, enum stage next)
{
    if (rc == 0) {
        d->own_index = d->g->last.index;
        d->stage = next;
    } else {
        d->next_ms = d->g->now_ms + MOVE_RETRY_MS;
    }
    return true;
}

static bool propose(struct move_driver *d, struct move_step step, enum stage next)
{
    return proposed(d, group_move_propose(d->g, &step), next);
}

/* ---- the pause ---- */

static void write_time_sample(struct move_driver *d)
{
    const struct group *g = d->g;

    if (group_applied(g) < d->sample_index) {
        return;
    }
    if (d->sample_index != 0) {
        d->write_ms = g->now_ms - d->sample_begin_ms;
    }
    d->sample_index = group_applied(g) < g->last.index ? g->last.index : 0;
    d->sample_begin_ms = g->now_ms;
}

/* A pause must outlast the writes in flight here and a batch at the destination. */
static uint64_t pause_ms_max(const struct move_driver *d)
{
    uint64_t write_ms = KV_MAX(d->write_ms, d->call_ms);

    write_ms = KV_MIN(write_ms, (uint64_t)PAUSE_WRITE_MS_MAX);
    return KV_MAX(PAUSE_WRITES * write_ms, (uint64_t)PAUSE_MS_MAX);
}

static void pause_end(struct move_driver *d)
{
    struct group *g = d->g;

    if (!g->move_state->is_draining) {
        return;
    }
    if (g->move_state->is_paused) {
        d->pause_us = node_clock_us(g->node) - d->pause_begin_us;
        g->node->move_stats.pauses++;
        g->node->move_stats.pause_us += d->pause_us;
    }
    g->move_state->is_draining = g->move_state->is_paused = false;
    request_list_join(&g->waiting.move_prepares, &g->queued);
    d->rest_end_ms = g->now_ms + PAUSE_REST_MS;
    d->pause_ms = KV_MIN(2 * d->pause_ms, pause_ms_max(d));
    group_wake(g);
}

/* The slots are unavailable from RELEASE to the switch, so it must be likely that both
 * the destination and `meta` will respond. */
static bool pause_is_possible(struct move_driver *d)
{
    struct group *g = d->g;

    if (g->now_ms < d->rest_end_ms || group_barrier_holds(g)) {
        return false;
    }
    if (leader_cache_find(g->node, NODE_META_GROUP) == 0) {
        return wait_for(d, PEER_MOVE_WAIT_GROUP, NODE_META_GROUP);
    }
    return voters_hold(d, d->batch_index);
}

/* Returns true once the state will not change any more. No key is then due at the time
 * of the last entry: a reader may have seen such a key as expired, and the destination
 * would bring it back. */
static bool pause_settle(struct move_driver *d)
{
    struct group *g = d->g;
    struct command expire = {.kind = COMMAND_EXPIRE,
                             .rows_max = (uint16_t)step_size(EXPIRE_KEYS_MAX)};

    if (group_txn_wait_has_locks(g)) {
        return false;
    }
    if (!g->move_state->is_paused) {
        g->move_state->is_paused = true;
        d->pause_begin_us = node_clock_us(g->node);
    }
    if (group_applied(g) < g->last.index) {
        return false;
    }
    if (g->apply.due_ms > state_meta_get(g->st)->applied.time_ms) {
        return true;
    }
    if (g->node->delete_rows_max != 0) {
        expire.rows_max = (uint16_t)KV_MIN(expire.rows_max, g->node->delete_rows_max);
    }
    (void)proposed(d, group_propose_now(g, &expire), STAGE_COPY);
    return false;
}

/* ---- copying ---- */

/* After RELEASE, a copy is made only to settle a move that a rescue interrupted. */
static bool is_released(const struct move_driver *d)
{
    return d->goal == MOVE_GOAL_FINISH;
}

static bool start_over(struct move_driver *d, const char *why)
{
    group_log(d->g, LOG_WARN, "move=%llu attempt=abandoned why=\"%s\"",
              (unsigned long long)d->move, why);
    pause_end(d);
    call_drop(d);
    move_copy_close(&d->copy);
    d->stage = is_released(d) ? STAGE_ACQUIRE : STAGE_BEGIN;
    d->next_ms = d->g->now_ms + RESTART_MS;
    return true;
}

static void sums_drop(struct group *g)
{
    move_sums_free(g->move_state->sums);
    g->move_state->sums = NULL;
}

/* Starts over after an error in reading the rows. */
static bool read_failed(struct move_driver *d, int rc)
{
    if (rc == KV_EDAMAGED) {
        group_state_damaged(d->g);
    }
    (void)start_over(d, kv_err_text(rc));
    /* Either side may have read the wrong row. New sums come with a new check. */
    sums_drop(d->g);
    return true;
}

static bool begin(struct move_driver *d)
{
    struct move_step step = step_of(d, MOVE_BEGIN);

    step.attempt = 0;
    step.is_forced = is_released(d);
    if (!is_released(d) && !nodes_have_stored(d, d->move)) {
        return false;
    }
    if (apply_move_check(&d->g->apply, &step) != MOVE_APPLY) {
        return wait_for(d, PEER_MOVE_WAIT_PURGE, d->g->id);
    }
    return propose(d, step, STAGE_BEGIN_THERE);
}

static bool begin_there(struct move_driver *d)
{
    struct group *g = d->g;
    struct move_step step;

    d->attempt = apply_rev(&g->apply, d->own_index);
    if (!is_released(d) && g->apply.move.rule.attempt != d->attempt) {
        return start_over(d, "BEGIN was refused");
    }
    if (!d->is_unsettled && !voters_hold(d, d->own_index)) {
        return false;
    }
    move_copy_close(&d->copy);
    if (g->move_state->sums == NULL) {
        g->move_state->sums = move_sums_new(g);
    }
    if (g->move_state->sums == NULL) {
        return start_over(d, kv_err_text(KV_ENOMEM));
    }
    move_copy_open(&d->copy, g->move_state->sums, order_of(d)->slots);
    g->node->move_stats.attempts++;
    d->batch = d->batch_bytes = d->status.copied = d->stalls = 0;
    d->dirty_least = UINT32_MAX;
    d->was_scanning = true;
    d->was_complete = false;
    step = step_of(d, MOVE_BEGIN);
    step.is_inbound = true;
    step.is_forced = is_released(d);
    message_begin(d, step, ask_of(d));
    return call_begin(d, RPC_MOVE_STEP, STAGE_COPIED);
}

static bool batch_send(struct move_driver *d)
{
    struct group *g = d->g;
    struct move_step step = step_of(d, MOVE_IMPORT);
    int rc;

    step.batch++;
    step.time_ms = group_time_ms(g);
    message_begin(d, step, ask_of(d));
    d->was_scanning = move_copy_is_scanning(&d->copy);
    rc = move_copy_next(&d->copy, &d->message);
    if (rc == KV_EAGAIN) {
        buf_reset(&d->message);
        return false;
    }
    if (rc != 0) {
        return read_failed(d, rc);
    }
    if (d->message.error != 0) {
        return read_failed(d, KV_ENOMEM);
    }
    d->batch++;
    /* A distant voter would never hold an index that advances with every batch. */
    if (group_move_voters_hold(g, d->batch_index, &(uint32_t){0})) {
        d->batch_index = g->last.index;
    }
    d->batch_bytes = d->message.len - 1 - MOVE_STEP_HEAD_BYTES;
    d->was_complete = move_copy_is_complete(&d->copy);
    return call_begin(d, RPC_MOVE_STEP, STAGE_COPIED);
}

static bool copied(struct move_driver *d)
{
    struct group *g = d->g;
    uint32_t dirty = d->copy.dirty.count;

    if (!d->is_accepted) {
        return start_over(d, "the destination refused a step");
    }
    d->status.copied += d->batch_bytes;
    g->node->move_stats.bytes += d->batch_bytes;
    if (d->was_scanning) {
        progress(d);
        /* It rests as long as the batch took, to leave the disks to clients. */
        if (!g->move_state->is_draining && !d->was_complete && d->batch > 0) {
            d->next_ms = d->replied_ms + KV_MIN(d->replied_ms - d->sent_ms, CALL_MS);
        }
    } else {
        d->stalls = dirty < d->dirty_least ? 0 : d->stalls + 1;
        d->dirty_least = KV_MIN(d->dirty_least, dirty);
    }
    d->stage = STAGE_COPY;
    return true;
}

static bool acquire(struct move_driver *d, uint8_t ask, bool is_forced, enum stage next)
{
    const struct apply *a = &d->g->apply;
    struct move_step step = step_of(d, MOVE_ACQUIRE);

    step.is_forced = is_forced;
    step.number = a->move.last.released_rev;
    step.time_ms = a->move.last.stamp_ms;
    step.created_ms = a->created_ms;
    message_begin(d, step, ask);
    return call_begin(d, RPC_MOVE_STEP, next);
}

static bool release(struct move_driver *d)
{
    struct move_step step = step_of(d, MOVE_RELEASE);

    step.number = d->g->last.index;
    if (!voters_hold(d, step.number)) {
        return false;
    }
    return propose(d, step, STAGE_COPY);
}

static bool copy(struct move_driver *d)
{
    struct group *g = d->g;
    bool is_complete = move_copy_is_complete(&d->copy);
    int rc = move_sums_prepare(d->copy.sums);

    if (rc == KV_EAGAIN) {
        progress(d);
        d->next_ms = g->now_ms + 1; /* Clients are served between the parts. */
        return true;
    }
    if (rc != 0) {
        return read_failed(d, rc);
    }
    if (is_released(d) && is_complete) {
        d->stage = STAGE_ACQUIRE;
        return true;
    }
    if (!is_released(d) && !g->move_state->is_draining &&
        (d->was_complete || d->stalls >= STALLS_MAX)) {
        if (!pause_is_possible(d)) {
            d->next_ms = g->now_ms + (d->was_complete ? MOVE_RETRY_MS / 4 : 0);
            if (is_complete) {
                return true;
            }
            return batch_send(d);
        }
        /* Without a recent reply, one more batch first shows that the destination is
         * there. */
        if (g->now_ms < d->replied_ms + PAUSE_FRESH_MS) {
            g->move_state->is_draining = true;
            d->pause_end_ms = g->now_ms + d->pause_ms;
        }
    }
    if (!g->move_state->is_draining) {
        return batch_send(d);
    }
    if (!pause_settle(d)) {
        return false;
    }
    if (is_complete) {
        return release(d);
    }
    return batch_send(d);
}

/* ---- aborting ---- */

static bool abort_there(struct move_driver *d)
{
    /* After a rescue, a voter without ABORT could otherwise release the slots. */
    if (!d->is_unsettled && !voters_hold(d, d->own_index)) {
        return false;
    }
    message_begin(d, step_of(d, MOVE_ABORT), ask_of(d));
    return call_begin(d, RPC_MOVE_STEP, STAGE_ABORTED);
}

static bool aborted(struct move_driver *d)
{
    struct move_step step = step_of(d, MOVE_ABORT);

    if (!d->is_accepted) {
        d->stage = d->is_unsettled ? STAGE_FORCE : STAGE_ABORT_THERE;
        d->next_ms = d->g->now_ms + MOVE_RETRY_MS;
        return true;
    }
    if (apply_move_check(&d->g->apply, &step) == MOVE_APPLY) {
        return propose(d, step, STAGE_ABORTED);
    }
    d->next_ms = d->g->now_ms + 1;
    return report(d, d->goal == MOVE_GOAL_SETTLE ? RESHARD_SETTLED : RESHARD_ABORTED,
                  STAGE_ABORTED);
}

/* ---- after RELEASE ---- */

static bool switch_map(struct move_driver *d)
{
    bool is_kept = d->g->apply.move.rule.hidden == MOVE_HIDDEN_KEPT;

    move_copy_close(&d->copy);
    if (d->is_accepted) {
        return report(d, RESHARD_ACQUIRED, STAGE_CONFIRM);
    }
    if (d->is_unsettled && !is_kept) {
        return acquire(d, MOVE_ASK_QUORUM, true, STAGE_SWITCH);
    }
    d->stage = d->is_unsettled ? STAGE_BEGIN : STAGE_ACQUIRE;
    d->next_ms = d->g->now_ms + MOVE_RETRY_MS;
    return true;
}

static bool confirm(struct move_driver *d)
{
    struct group *g = d->g;
    uint32_t slots = 0;

    if (order_of(d)->phase != MAP_MOVE_SWITCHED || d->is_unsettled) {
        return wait_for(d, PEER_MOVE_WAIT_MAP, g->node->config.id);
    }
    for (uint32_t s = 0; s < KV_SLOTS; s++) {
        if (map_move_has_slot(order_of(d), s)) {
            slots++;
        }
    }
    if (d->pause_begin_us != 0) {
        group_log(g, LOG_INFO,
                  "move=%llu to=%u handoff=done slots=%u bytes=%llu pause_us=%llu "
                  "unavailable_us=%llu",
                  (unsigned long long)d->move, order_of(d)->to, slots,
                  (unsigned long long)d->status.copied, (unsigned long long)d->pause_us,
                  (unsigned long long)(node_clock_us(g->node) - d->pause_begin_us));
        d->pause_begin_us = 0;
    }
    progress(d);
    d->epoch = g->node->map.epoch;
    return acquire(d, MOVE_ASK_ALL, false, STAGE_PURGE);
}

static bool purge(struct move_driver *d)
{
    struct move_step step = step_of(d, MOVE_PURGE);

    if (!d->is_accepted) { /* A deposed leader has replied. */
        d->next_ms = d->g->now_ms + MOVE_RETRY_MS;
        return acquire(d, MOVE_ASK_ALL, false, STAGE_PURGE);
    }
    step.number = 1; /* group_move.c proposes the rest. */
    if (!voters_hold(d, d->g->apply.move.last.pos.index)) {
        return false;
    }
    if (!nodes_have_stored(d, d->epoch)) {
        return false;
    }
    return propose(d, step, STAGE_CLEAR);
}

static bool clear(struct move_driver *d)
{
    if (d->g->apply.move.rule.hidden != MOVE_HIDDEN_NONE) {
        progress(d); /* The purge continues for as long as this replica leads. */
        return false;
    }
    d->next_ms = d->g->now_ms + 1;
    return report(d, RESHARD_PURGED, STAGE_CLEAR);
}

/* ---- the loop ---- */

/* Returns false if the stage has to wait for an event. */
static bool stage_run(struct move_driver *d)
{
    struct move_step forced;

    switch (d->stage) {
    case STAGE_BEGIN:
        return begin(d);
    case STAGE_BEGIN_THERE:
        return begin_there(d);
    case STAGE_COPY:
        return copy(d);
    case STAGE_COPIED:
        return copied(d);
    case STAGE_ABORT:
        return propose(d, step_of(d, MOVE_ABORT), STAGE_ABORT);
    case STAGE_ABORT_THERE:
        return abort_there(d);
    case STAGE_ABORTED:
        return aborted(d);
    case STAGE_FORCE:
        d->attempt = d->batch = 0;
        forced = step_of(d, MOVE_RELEASE);
        forced.is_forced = true;
        return propose(d, forced, STAGE_FORCE);
    case STAGE_ACQUIRE:
        return acquire(d, MOVE_ASK_QUORUM, false, STAGE_SWITCH);
    case STAGE_SWITCH:
        return switch_map(d);
    case STAGE_CONFIRM:
        return confirm(d);
    case STAGE_PURGE:
        return purge(d);
    case STAGE_CLEAR:
        return clear(d);
    }
    KV_UNREACHABLE();
}

static void goal_update(struct move_driver *d)
{
    static const enum stage first[] = {
        [MOVE_GOAL_COPY] = STAGE_BEGIN,       [MOVE_GOAL_ABORT] = STAGE_ABORT,
        [MOVE_GOAL_UNDO] = STAGE_ABORT_THERE, [MOVE_GOAL_SETTLE] = STAGE_ABORT_THERE,
        [MOVE_GOAL_FORCE] = STAGE_FORCE,      [MOVE_GOAL_FINISH] = STAGE_ACQUIRE};
    const struct apply_move *state = &d->g->apply.move;
    struct move_order order = {.move = d->move,
                               .is_canceled = order_of(d)->phase == MAP_MOVE_CANCELED,
                               .is_switched = order_of(d)->phase == MAP_MOVE_SWITCHED,
                               .is_unsettled = order_of(d)->is_unsettled};
    enum move_goal goal = move_rule_goal(&state->rule, &order);

    d->is_unsettled = order.is_unsettled;
    if (goal == d->goal) {
        return;
    }
    pause_end(d);
    call_drop(d);
    move_copy_close(&d->copy);
    progress(d);
    d->stage = first[goal];
    d->goal = goal;
    d->next_ms = 0;
    d->own_index = KV_MAX(d->own_index, group_applied(d->g));
    if (goal == MOVE_GOAL_FINISH) {
        d->attempt = state->last.attempt;
        d->batch = state->last.batch;
    }
}

static void drive(struct move_driver *d)
{
    struct group *g = d->g;

    goal_update(d);
    write_time_sample(d);
    if (g->move_state->is_draining && g->now_ms >= d->pause_end_ms &&
        group_applied(g) >= g->move_state->handoff_index) {
        pause_end(d);
        if (d->call == NULL) {
            (void)wait_for(d, PEER_MOVE_WAIT_PAUSE, g->id);
        }
    }
    if (d->copy.is_broken) {
        (void)start_over(d, "too many keys changed during the copy");
    }
    for (uint32_t i = 0; d->goal != MOVE_GOAL_NONE && d->call == NULL; i++) {
        if (i == step_size(STAGES_MAX) || g->now_ms < d->next_ms) {
            group_move_poll(g, KV_MAX(d->next_ms, g->now_ms + 1));
            break;
        }
        if (!group_is_leader(g) || group_applied(g) < d->own_index) {
            break;
        }
        if (d->message.len > 0) {
            call_send(d);
        } else if (!stage_run(d)) {
            break;
        }
    }
    if (g->move_state->is_draining && g->now_ms < d->pause_end_ms) {
        group_move_poll(g, d->pause_end_ms);
    }
}

static void driver_free(struct group *g)
{
    struct move_driver *d = g->move_state->driver;

    if (d != NULL) {
        pause_end(d);
        call_drop(d);
        buf_close(&d->message);
        move_copy_close(&d->copy);
        kv_mem_free(d);
        g->move_state->driver = NULL;
    }
}

void move_driver_stop(struct group *g)
{
    driver_free(g);
    sums_drop(g);
}

void move_driver_flush(struct group *g)
{
    const struct map_move *order = &g->node->map.move;
    struct move_driver *d = g->move_state->driver;

    if (d != NULL && (d->move != order->id || d->term != g->term)) {
        driver_free(g);
    }
    if (order->id == 0 && g->node->map.job == MAP_JOB_NONE) {
        sums_drop(g);
    }
    if (order->id == 0 || order->from != g->id) {
        return;
    }
    if (g->move_state->driver == NULL) {
        d = kv_mem_zalloc(sizeof *d);
        if (d == NULL) {
            group_move_poll(g, g->now_ms + MOVE_RETRY_MS);
            return;
        }
        d->g = g;
        d->move = d->status.id = order->id;
        d->term = g->term;
        d->pause_ms = PAUSE_MS_MIN;
        d->begin_ms = d->progress_ms = g->now_ms;
        buf_init(&d->message, MESSAGE_BYTES_MAX);
        g->move_state->driver = d;
    }
    drive(g->move_state->driver);
}

bool group_move_progress(const struct group *g, struct peer_status_move *out)
{
    const struct move_driver *d = g->move_state->driver;
    uint64_t now_ms = KV_MAX(g->now_ms, g->node->now_ms);

    if (d == NULL) {
        return false;
    }
    *out = d->status;
    out->stage = d->stage <= STAGE_BEGIN_THERE ? PEER_MOVE_WAITING
                 : d->stage <= STAGE_COPIED    ? PEER_MOVE_COPYING
                 : d->stage <= STAGE_ABORTED   ? PEER_MOVE_ABORTING
                 : d->stage <= STAGE_CONFIRM   ? PEER_MOVE_SWITCHING
                                               : PEER_MOVE_PURGING;
    out->age_ms = (uint32_t)KV_MIN(now_ms - d->begin_ms, UINT32_MAX);
    out->still_ms = (uint32_t)KV_MIN(now_ms - d->progress_ms, UINT32_MAX);
    return true;
}
