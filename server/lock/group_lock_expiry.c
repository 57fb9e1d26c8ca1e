/* server/lock/group_lock_expiry.c - a leader loads the leases when its term begins, and
 * proposes the end of those that are due. group_lock.c has the rules. */
#include "common/base/step_size.h"
#include "server/lock/group_lock_internal.h"
#include "server/lock/lease_remainder.h"
#include "server/lock/lock_memory.h"

/* ---- the beginning and the end of a term ---- */

static void scan_row(struct group *g, const struct row *row, struct arena *arena)
{
    struct lock l;

    if (lock_decode(row->value, arena, &l) != 0) {
        return; /* The next access finds out. */
    }
    for (uint32_t i = 0; i < l.holders_count + l.waiters_count; i++) {
        group_lock_lease_begin(g, row->key, row->slot, &l.claims[i],
                               i < l.holders_count);
    }
}

/* Reads some rows of locks; all of them before long. */
static void scan_some(struct group *g)
{
    struct arena arena;
    struct apply_range range = {
        .kind = ROW_LOCK,
        .begin = kv_bytes(g->lock_state->scan_from, g->lock_state->scan_len),
        .rows_max = step_size(LOCK_SCAN_ROWS),
        .bytes_max = 32 * step_size(LOCK_SCAN_BYTES / 32)};
    int rc;

    if (!group_cold_begin(g, &g->lock_state->warm, GROUP_COLD_LOG)) {
        return;
    }
    g->lock_state->is_scanning = false;
    arena_init(&arena, 16384, 0);
    rc =
        group_cold_end(g, &g->lock_state->warm, apply_range(&g->apply, &range, &arena));
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    } else if (rc != 0) {
        g->lock_state->is_scanning = true;
    }
    for (uint32_t i = 0; rc == 0 && i < range.count; i++) {
        scan_row(g, &range.rows[i], &arena);
    }
    if (rc == 0 && range.more && !g->lock_state->is_scanning) {
        /* No name is long enough to tell a longer bound from its prefix. */
        g->lock_state->scan_len =
            KV_MIN(range.next.len, sizeof g->lock_state->scan_from);
        memmove(g->lock_state->scan_from, range.next.data, g->lock_state->scan_len);
        g->lock_state->is_scanning = true;
    }
    arena_close(&arena);
}

void group_lock_stop(struct group *g)
{
    for (uint32_t i = 0; i < g->lock_state->leases.count; i++) {
        group_lock_lease_reroute(g, g->lock_state->leases.heap[i]);
    }
    group_reroute_list(g, &g->waiting.keepalives, false);
    leases_clear(&g->lock_state->leases);
    g->lock_state->term = 0;
    g->lock_state->is_scanning = false;
    g->lock_state->scan_len = 0;
}

/* ---- what is due ---- */

static int propose_end(struct group *g, struct lease *l)
{
    struct command c = {.kind =
                            l->is_holder ? COMMAND_LOCK_EXPIRE : COMMAND_LOCK_CANCEL,
                        .slot = l->slot,
                        .key = l->name};

    if (l->is_holder) {
        c.token = l->id;
    } else {
        c.owner = l->owner;
    }
    return group_propose(g, &c);
}

bool group_lock_place_update(struct group *g, struct lease *l, struct arena *arena)
{
    struct lock lock;
    int rc;

    if (l->place != 0 && l->place_version == *group_lock_queue_version(g, l->slot)) {
        return true;
    }
    rc = apply_lock_read(g->st, l->name, arena, &lock);
    group_cold_skip(g);
    l->place = 0;
    l->place_version = *group_lock_queue_version(g, l->slot);
    for (uint32_t i = 0; rc == 0 && l->place == 0 && i < lock.waiters_count; i++) {
        l->place = lock_waiter(&lock, i)->id == l->id ? i + 1 : 0;
    }
    return rc != KV_ECOLD;
}

/* Answers a waiting request, without an end of its claim: it is to ask again. */
static void wait_pause(struct group *g, struct lease *l)
{
    struct request *req = l->req;

    if (!group_lock_place_update(g, l, &req->arena) &&
        g->now_ms + LOCK_ANSWER_MS / 2 < req->deadline_ms) {
        leases_set(&g->lock_state->leases, l, g->now_ms + 1);
        return;
    }
    (void)group_lock_lease_take_request(l);
    (void)lease_text_set(&l->deadlock, kv_bytes(NULL, 0));
    if (lock_memory_is_full(g)) {
        /* A waiter is admitted only once, but any repetition can add the option. The
         * next repetition brings it again. */
        (void)leases_under_set(&g->lock_state->leases, l, kv_bytes(NULL, 0));
    }
    group_lock_answer_not_held(g, req, l->place);
    lease_remainder_restart(g, &g->lock_state->leases, l);
}

static void lease_due(struct group *g, struct lease *l)
{
    struct request *req = l->req;

    if (l->id == LEASE_FOLLOWER) {
        group_lock_follower_end(g, l);
        return;
    }
    if (l->deciding) {
        /* The end is proposed, and a waiting request's deadline has come. */
        leases_set(&g->lock_state->leases, l, UINT64_MAX);
        if (req != NULL) {
            (void)group_lock_lease_take_request(l);
            reply_error(
                req, KV_EUNKNOWN,
                "group %u: timed out before the lock request was decided; retry with "
                "the same owner",
                g->id);
        }
        return;
    }
    if (req != NULL && g->now_ms + LOCK_ANSWER_MS >= req->deadline_ms) {
        wait_pause(g, l);
        return;
    }
    if (l->later_ms > 0) {
        lease_remainder_step(g, &g->lock_state->leases, l);
        return;
    }
    if (req == NULL && g->now_ms < g->lock_state->quiet_ms &&
        l->graces < LOCK_GRACES_MAX) {
        l->graces++;
        leases_set(&g->lock_state->leases, l, g->lock_state->quiet_ms);
        return;
    }
    if (req == NULL && map_group_is_unsettled(&g->node->map, g->id)) {
        /* The group serves no keepalives until its move is settled. */
        lease_remainder_restart(g, &g->lock_state->leases, l);
        return;
    }
    if (propose_end(g, l) != 0) { /* For example during the pause of a move. */
        leases_set(&g->lock_state->leases, l, g->now_ms + LOCK_RETRY_MS);
        return;
    }
    l->deciding = true;
    l->gave_up = req != NULL;
    leases_set(&g->lock_state->leases, l, req != NULL ? req->deadline_ms : UINT64_MAX);
}

void group_lock_flush(struct group *g)
{
    struct group_lock *s = g->lock_state;
    struct lease *l;

    if (s->term != 0 && !group_lock_is_active(g)) {
        group_lock_stop(g);
    }
    if (s->term == 0) {
        return;
    }
    if (s->is_scanning) {
        scan_some(g);
    }
    if (s->leases.count > 0 && g->now_ms > s->seen_ms + LOCK_LOOK_MS + LOCK_LATE_MS) {
        s->quiet_ms = g->now_ms + LOCK_GRACE_MS;
    }
    s->seen_ms = g->now_ms;
    for (uint32_t i = 0; i < step_size(LOCK_DUE_MAX) && group_lock_is_active(g); i++) {
        l = leases_first(&s->leases);
        if (l == NULL || l->heap_ms > g->now_ms) {
            break;
        }
        if (l->deadline_ms <= g->now_ms) {
            lease_due(g, l);
        } else {
            leases_reorder(&s->leases, l); /* It was renewed. */
        }
    }
    if (group_lock_is_active(g)) {
        group_waits_flush(g);
    }
}

uint64_t group_lock_deadline_ms(const struct group *g)
{
    const struct lease *l = leases_first(&g->lock_state->leases);

    if (g->lock_state->is_scanning) {
        return g->lock_state->seen_ms + 1; /* Not again in this turn, if it fails. */
    }
    return l == NULL ? UINT64_MAX
                     : KV_MIN(l->heap_ms, g->lock_state->seen_ms + LOCK_LOOK_MS);
}
