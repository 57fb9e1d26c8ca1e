/* server/reshard/group_move.c - what every leader does for moves of slots: it serves
 * the source's steps, gives back requests for slots that it lacks, and purges hidden
 * rows.
 *
 * A step's reply is derived from the applied state, without a ReadIndex round. That a
 * step has taken effect is a committed fact, so a deposed leader's reply is no worse
 * than a delayed one. A stale refusal only makes the source try again. */
#include "server/reshard/group_move.h"

#include "common/base/step_size.h"
#include "server/apply/fields.h"
#include "server/feature/group_pace.h"
#include "server/lock/group_fence.h"
#include "server/request/router.h"
#include "server/reshard/move_copy.h"
#include "server/reshard/move_driver.h"

enum {
    STEPS_MAX = 16, /* There is one source, but its requests may time out. */
};

GROUP_FEATURE_STATE(move);

/* ---- looking in ---- */

const struct apply_move *group_move_state(const struct group *g)
{
    return &g->apply.move;
}

uint64_t group_version(const struct group *g)
{
    return g->apply.move.rule.version;
}

bool group_owns(const struct group *g, uint16_t slot)
{
    return apply_owns(&g->apply, slot);
}

int group_handoff_before(struct group *g, uint64_t move, struct move_handoff *out)
{
    bool waited = state_wait(g->st, true); /* One row, once per watch and move. */
    int rc = apply_handoff_before(&g->apply, move, out);

    (void)state_wait(g->st, waited);
    return rc;
}

bool group_is_drained(const struct group *g)
{
    static const uint8_t none[COMMAND_SLOTS_BYTES];

    return g->apply.has_slots && memcmp(g->apply.slots, none, sizeof none) == 0 &&
           g->apply.decisions_count == 0;
}

static bool voter_holds(const struct raft_status *s, raft_id voter, raft_index index)
{
    for (uint32_t i = 0; i < s->peers_count; i++) {
        if (s->peers[i].id == voter) {
            return !s->peers[i].amnesiac && s->peers[i].match >= index;
        }
    }
    return voter == s->id && s->last_durable >= index;
}

bool group_move_voters_hold(const struct group *g, raft_index index, uint32_t *out_node)
{
    const struct raft_config *c = group_config(g);
    struct raft_status s;

    raft_status_get(g->raft, &s);
    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count; i++) {
        raft_id voter =
            i < c->voters_count ? c->voters[i] : c->voters_old[i - c->voters_count];

        if (!voter_holds(&s, voter, index)) {
            *out_node = node_of_replica(g->node, g->id, voter);
            return false;
        }
    }
    return true;
}

/* ---- proposing ---- */

static int body_propose(struct group *g, enum move_verb verb, struct kv_bytes body)
{
    return group_propose_now(
        g, &(struct command){.kind = move_step_kind(verb), .step = body});
}

int group_move_propose(struct group *g, const struct move_step *step)
{
    struct buf b;
    int rc;

    buf_init(&b, MOVE_STEP_HEAD_BYTES + COMMAND_SLOTS_BYTES);
    move_step_encode(&b, step);
    rc = KV_EBUSY;
    if (b.error == 0) {
        rc = body_propose(g, step->verb, buf_bytes(&b));
    }
    buf_close(&b);
    return rc;
}

void group_move_poll(struct group *g, uint64_t at_ms)
{
    if (g->move_state->poll_ms == 0 || at_ms < g->move_state->poll_ms) {
        g->move_state->poll_ms = at_ms;
    }
}

void group_move_appended(struct group *g, const struct raft_entry *e,
                         const struct command *c)
{
    raft_index index = e->pos.index;
    struct group_move *m = g->move_state;
    int kind = c == NULL ? 0 : (int)c->kind;

    /* An entry that is replaced needs no waiting. Earlier ones are of earlier terms. */
    if (kind == COMMAND_MOVE_RELEASE || kind == COMMAND_MOVE_ACQUIRE) {
        m->handoff_index = index;
    } else if (m->handoff_index >= index) {
        m->handoff_index = 0;
    }
    if (kind == COMMAND_MOVE_IMPORT) {
        m->import_index = index;
    } else if (m->import_index >= index) {
        m->import_index = 0;
    }
}

void group_move_applied(struct group *g, struct applied_entry *a)
{
    if (!a->result->is_handoff) {
        return;
    }
#define SLOTS_CHANGED(name, flush, timer, check, slots, ...) \
    WHEN(slots, group_##name##_slots_changed(g);)
    GROUP_FEATURES(SLOTS_CHANGED)
    router_wake(g->node, g->id);
    g->node->hooks->handoff_applied(g->node, g);
}

/* ---- the source's steps ---- */

static struct kv_bytes step_body(const struct request *req)
{
    return kv_bytes(req->rpc.value.data + 1, req->rpc.value.len - 1);
}

static bool is_for_destination(const struct move_step *step)
{
    if (step->verb == MOVE_BEGIN) {
        return step->is_inbound;
    }
    return step->verb == MOVE_IMPORT || step->verb == MOVE_ACQUIRE ||
           step->verb == MOVE_ABORT;
}

static void step_take(struct group *g, struct request *req)
{
    struct move_step step;

    if (g->node->map.last_group == 0 || g->id == NODE_META_GROUP ||
        !move_step_decode(step_body(req), &step) || !is_for_destination(&step)) {
        reply_error(req, KV_EBADREQUEST, "move.step: group %u expects no such step",
                    g->id);
    } else if (g->waiting.move_steps.count >= STEPS_MAX) {
        reply_error(req, KV_EBUSY, "group %u: too many steps are waiting", g->id);
    } else {
        req->pos = (struct raft_pos){0};
        group_wait(g, &g->waiting.move_steps, req);
        group_wake(g);
    }
}

static void step_reply(struct group *g, struct request *req, bool is_accepted,
                       enum peer_move_wait wait, uint32_t culprit)
{
    uint8_t value[MOVE_ANSWER_BYTES];
    uint8_t *p = fields_put_u8(fields_put_u8(value, is_accepted), wait);

    p = fields_put_u64(fields_put_u32(p, culprit), g->apply.move.last.pos.index);
    (void)fields_put_u64(p, g->apply.move.last.pos.term);
    request_list_remove(&g->waiting.move_steps, req);
    reply_result(req, &(struct reply_result){.at = group_at(g, group_rev(g)),
                                             .found = true,
                                             .value = kv_bytes(value, sizeof value)});
}

/* Returns what the step still waits for. It may have proposed the step. */
static enum peer_move_wait step_propose(struct group *g, struct request *req,
                                        const struct move_step *step)
{
    bool is_import = step->verb == MOVE_IMPORT;

    if (is_import && disk_no_space(g->node->disk)) {
        return PEER_MOVE_WAIT_SPACE;
    }
    if (group_move_holds(g) || (is_import && (group_pace_awaits_checkpoint(g) ||
                                              !group_backlog_has_room(g, 0)))) {
        group_move_poll(g, g->now_ms + MOVE_RETRY_MS);
        return PEER_MOVE_WAIT_GROUP;
    }
    if (body_propose(g, step->verb, step_body(req)) == 0) {
        req->pos = g->last;
    } else {
        group_move_poll(g, g->now_ms + MOVE_RETRY_MS);
    }
    return PEER_MOVE_WAIT_GROUP;
}

/* Returns what a step that has taken effect still waits for. If that is a voter, it
 * sets *out_node. */
static enum peer_move_wait step_confirm(const struct group *g,
                                        const struct request *req, uint32_t *out_node)
{
    if (req->rpc.value.data[0] == MOVE_ASK_QUORUM) {
        return PEER_MOVE_WAIT_NONE;
    }
    if (!group_move_voters_hold(g, req->pos.index, out_node)) {
        return PEER_MOVE_WAIT_VOTER;
    }
    if (g->apply.move.rule.hidden == MOVE_HIDDEN_PURGING) {
        return PEER_MOVE_WAIT_PURGE;
    }
    return PEER_MOVE_WAIT_NONE;
}

/* Advances a step, and replies if it is done or refused, or if `is_late`. */
static void step_serve(struct group *g, struct request *req, bool is_late)
{
    enum peer_move_wait wait = PEER_MOVE_WAIT_GROUP;
    enum move_verdict verdict = MOVE_WAIT;
    uint32_t culprit = g->id;
    struct move_step step;

    if (group_applied(g) >= req->pos.index && move_step_decode(step_body(req), &step)) {
        verdict = apply_move_check(&g->apply, &step);
    }
    if (verdict == MOVE_APPLY && !is_late) {
        wait = step_propose(g, req, &step);
    } else if (verdict == MOVE_REFUSE) {
        wait = PEER_MOVE_WAIT_NONE;
    } else if (verdict == MOVE_REPEAT) {
        if (req->pos.index == 0) { /* An earlier request has proposed the step. */
            req->pos.index = group_applied(g);
        }
        wait = step_confirm(g, req, &culprit);
    }
    if (is_late || wait == PEER_MOVE_WAIT_NONE || wait == PEER_MOVE_WAIT_SPACE) {
        step_reply(g, req, verdict == MOVE_REPEAT, wait, culprit);
    }
}

/* ---- clients' requests ---- */

static bool is_elsewhere(const struct group *g, const struct request *req)
{
    return !req->is_part && rpc_method_kind(req->rpc.method) != RPC_KIND_GROUP &&
           g->apply.has_slots && !apply_owns(&g->apply, req->slot);
}

enum request_verdict group_move_admit(struct group *g, struct request *req)
{
    const struct map *map = &g->node->map;

    if (req->rpc.method == RPC_MOVE_STEP) {
        step_take(g, req);
        return REQUEST_TAKEN;
    }
    if (map->last_group != 0 &&
        (is_elsewhere(g, req) || map_group_is_unsettled(map, g->id))) {
        group_reroute(g, req, true);
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}

enum request_verdict group_move_propose_write(struct group *g, struct request *req,
                                              struct write_batch *b)
{
    (void)b;
    if (g->node->map.last_group == 0) {
        return REQUEST_PASSED; /* The cluster has never moved a slot. */
    }
    /* A handoff waits until no part is prepared, which new ones would prevent. */
    if (g->move_state->is_draining && req->rpc.method == RPC_TXN_PREPARE) {
        request_list_remove(&g->queued, req);
        group_wait(g, &g->waiting.move_prepares, req);
        return REQUEST_TAKEN;
    }
    /* A handoff may have been applied since the write was admitted. */
    if (is_elsewhere(g, req) || group_fence_is_outdated(g, req)) {
        request_list_remove(&g->queued, req);
        group_reroute(g, req, is_elsewhere(g, req));
        return REQUEST_TAKEN;
    }
    return REQUEST_PASSED;
}

/* ---- cleaning up ---- */

/* True if the map is newer than the move, and has cleared it. */
static bool move_is_over(const struct group *g, uint64_t move)
{
    return g->node->map.epoch > move && g->node->map.move.id != move;
}

static void clean_up(struct group *g)
{
    const struct move_state *s = &g->apply.move.rule;
    uint32_t rows = step_size(MOVE_PURGE_ROWS_MAX);
    struct move_step step = {.verb = MOVE_PURGE, .move = s->version};

    if (group_move_holds(g) || (g->move_state->own.term == g->term &&
                                group_applied(g) < g->move_state->own.index)) {
        return;
    }
    if (s->move != 0 && move_is_over(g, s->move)) {
        step = (struct move_step){.verb = MOVE_ABORT, .move = s->move};
    } else if ((s->hidden == MOVE_HIDDEN_PURGING ||
                (s->hidden == MOVE_HIDDEN_KEPT && move_is_over(g, s->version))) &&
               !group_pace_waits(g)) {
        /* A checkpoint cannot divide an entry, and this one must fit on a full disk. */
        step.number = rows;
        if (g->node->delete_rows_max != 0) {
            step.number = KV_MIN(rows, g->node->delete_rows_max);
        }
    } else {
        return;
    }
    if (group_move_propose(g, &step) == 0) {
        g->move_state->own = g->last;
    } else {
        group_move_poll(g, g->now_ms + MOVE_RETRY_MS);
    }
}

/* ---- events ---- */

void group_on_reshard(struct group *g)
{
    if (group_leads(g)) {
        group_wake(g);
    }
}

void group_move_stop(struct group *g)
{
    move_driver_stop(g);
    group_reroute_list(g, &g->waiting.move_steps, true);
    g->move_state->poll_ms = 0;
}

void group_move_flush(struct group *g)
{
    struct request *next;

    if (g->node->map.last_group == 0) {
        return;
    }
    if (!group_is_leader(g) || g->lost.is_lost) {
        group_move_stop(g);
        return;
    }
    g->move_state->poll_ms = 0;
    if (!g->apply.has_slots || state_meta_get(g->st)->applied.pos.term < g->term) {
        return;
    }
    for (struct request *req = g->waiting.move_steps.head; req != NULL; req = next) {
        next = req->next;
        step_serve(g, req, false);
    }
    move_driver_flush(g);
    clean_up(g);
}

void group_move_expire(struct group *g, uint64_t now_ms, uint64_t *io_next_ms)
{
    struct request *next;

    if (!group_is_leader(g)) {
        group_reroute_list(g, &g->waiting.move_steps, true);
    }
    for (struct request *req = g->waiting.move_steps.head; req != NULL; req = next) {
        next = req->next;
        if (req->deadline_ms <= now_ms) {
            step_serve(g, req, true);
        } else {
            *io_next_ms = KV_MIN(*io_next_ms, req->deadline_ms);
        }
    }
}

uint64_t group_move_deadline_ms(const struct group *g)
{
    return g->move_state->poll_ms != 0 ? g->move_state->poll_ms : UINT64_MAX;
}
