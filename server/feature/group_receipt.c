/* server/feature/group_receipt.c - the leader forgets receipts whose time has passed.
 *
 * It walks over the group's ROW_RECEIPT rows, a stretch at a time. When it meets one
 * that need not be kept any more, it proposes a RECEIPT_SWEEP from there on; what is
 * deleted is decided when that is applied, by replicated time. After a round it sleeps
 * until the first receipt that it has seen is due. A group without receipts is looked
 * at once per term and then left alone until it gets one.
 */
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"

#include "common/base/step_size.h"
#include "server/warm.h"

enum {
    RECEIPT_LOOK_MS = 10,       /* Between two stretches of a round, */
    RECEIPT_ROUND_MS_MIN = 200, /* and between two rounds. */
    RECEIPT_LOOK_BYTES = 256 * 1024,
};

struct group_receipt {
    raft_term term;      /* It began in; another one: from the start again. */
    uint64_t look_ms;    /* When the next stretch is looked at; UINT64_MAX: never. */
    raft_index wait_for; /* A sweep was proposed: not before this is applied; 0. */
    uint64_t first_ms; /* Earliest time that a receipt seen in this round is kept to. */
    struct warm_wait warm;
    bool seen;         /* This round has met a receipt. */
    size_t cursor_len; /* Of the first key not looked at yet; 0: a round begins. */
    uint8_t cursor[KV_BOUND_BYTES_MAX];
};

GROUP_FEATURE_STATE(receipt);

uint64_t group_receipt_deadline_ms(const struct group *g)
{
    const struct group_receipt *r = g->receipt_state;

    /* Not while apply lags: its next step is a flush, which looks here again. */
    if (!group_is_leader(g) || !g->apply.has_receipts || r->wait_for != 0 ||
        group_applied(g) < g->commit || group_pace_waits(g) ||
        !warm_is_done(g->node, r->warm.ticket)) {
        return UINT64_MAX;
    }
    return r->term == g->term ? r->look_ms : 0;
}

static void propose_sweep(struct group *g, const struct row *first)
{
    struct group_receipt *r = g->receipt_state;
    struct command c = {.kind = COMMAND_RECEIPT_SWEEP,
                        .rows_max = (uint16_t)step_size(RECEIPT_SWEEP_ROWS_MAX),
                        .key = first->key};

    if (group_propose(g, &c) == 0) {
        r->wait_for = g->last.index;
    } else {
        r->look_ms = g->now_ms + RECEIPT_ROUND_MS_MIN;
    }
}

static void round_end(struct group *g, uint64_t time_ms)
{
    struct group_receipt *r = g->receipt_state;
    uint64_t wait_ms = r->first_ms > time_ms ? r->first_ms - time_ms : 0;

    g->apply.has_receipts = r->seen;
    g->apply.is_idem_known = true;
    r->look_ms = g->now_ms + KV_MIN(KV_MAX(wait_ms, (uint64_t)RECEIPT_ROUND_MS_MIN),
                                    (uint64_t)g->apply.retention_ms);
    r->cursor_len = 0;
}

/* Notes where to go on: behind the last row looked at. */
static void cursor_set(struct group_receipt *r, struct kv_bytes key, bool behind)
{
    KV_ASSERT(key.len < sizeof r->cursor);
    memcpy(r->cursor, key.data, key.len);
    r->cursor[key.len] = 0;
    r->cursor_len = key.len + behind;
}

static void look(struct group *g)
{
    struct group_receipt *r = g->receipt_state;
    uint64_t time_ms = group_time_ms(g);
    struct row *rows;
    uint32_t count = 0;
    bool more = false;
    int rc;

    if (r->cursor_len == 0) {
        r->seen = false;
        r->first_ms = UINT64_MAX;
    }
    if (!group_cold_begin(g, &r->warm, GROUP_COLD_BACKGROUND)) {
        return;
    }
    rc = state_range(g->st, ROW_RECEIPT, kv_bytes(r->cursor, r->cursor_len),
                     kv_bytes(NULL, 0), step_size(RECEIPT_SWEEP_ROWS_MAX),
                     RECEIPT_LOOK_BYTES, &g->records_arena, &rows, &count, &more);
    if (group_cold_end(g, &r->warm, rc) == KV_ECOLD) {
        return;
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
    if (rc != 0) {
        r->look_ms = g->now_ms + RECEIPT_ROUND_MS_MIN;
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        uint64_t until_ms = 0;

        r->seen = true;
        apply_receipt_note(&g->apply, &rows[i]);
        if (!apply_receipt_until(rows[i].value, &until_ms) || until_ms < time_ms) {
            cursor_set(r, rows[i].key, false);
            propose_sweep(g, &rows[i]);
            return;
        }
        r->first_ms = KV_MIN(r->first_ms, until_ms);
    }
    if (more) {
        cursor_set(r, rows[count - 1].key, true);
        r->look_ms = g->now_ms + RECEIPT_LOOK_MS;
    } else {
        round_end(g, time_ms);
    }
}

void group_receipt_flush(struct group *g)
{
    struct group_receipt *r = g->receipt_state;

    if (r->wait_for != 0 && (group_applied(g) >= r->wait_for || !group_is_leader(g))) {
        r->wait_for = 0;
        r->look_ms = g->now_ms + RECEIPT_LOOK_MS;
    }
    if (group_receipt_deadline_ms(g) > g->now_ms) {
        return;
    }
    if (r->term != g->term) {
        *r = (struct group_receipt){.term = g->term};
    }
    look(g);
}

void group_receipt_slots_changed(struct group *g)
{
    g->apply.has_receipts = true;
    g->receipt_state->term = 0; /* The round may have missed imported rows. */
}
