/* server/feature/group_receipt.c - the leader forgets receipts whose time has passed.
 *
 * It walks over the group's ROW_RECEIPT rows, a stretch at a time. When it meets one
 * that need not be kept any more, it proposes a RECEIPT_SWEEP from there on; what is
 * deleted is decided when that is applied, by replicated time. After a round it sleeps
 * until the first receipt that it has seen is due. A group without receipts is looked
 * at once per term and then left alone until it gets one.
 *
 * Receipts expire in no order of their keys, so a round takes an entry for nearly every
 * stretch. After a round's first sweep, the next round therefore waits for a quarter of
 * the retention time, unless a disk is full. With the default TTL, a fifth of each
 * stretch has expired by then.
 *
 * The walk normally pauses after each stretch, and waits for each sweep. While most of
 * the receipts that it meets have expired, it also advances by one stretch for every
 * RECEIPT_MATCH_ENTRIES applied entries, and so deletes faster than clients write.
 */
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"

#include "common/base/step_size.h"
#include "server/warm.h"

enum {
    RECEIPT_LOOK_MS = 10,       /* Between two stretches of a round, */
    RECEIPT_ROUND_MS_MIN = 200, /* and between two rounds. */
    RECEIPT_PAUSE_PART = 4,     /* Of the retention time. */
    RECEIPT_MATCH_ENTRIES = RECEIPT_SWEEP_ROWS_MAX / 4,
    RECEIPT_LOOKS_MAX = 32, /* Per flush: enough for the entries that one applies. */
    RECEIPT_LOOK_BYTES = 256 * 1024,
};

struct group_receipt {
    raft_term term;      /* It began in; another one: from the start again. */
    uint64_t look_ms;    /* When the next stretch is looked at; UINT64_MAX: never. */
    uint64_t pause_ms;   /* No round begins before. */
    raft_index wait_for; /* A sweep was proposed: not before this is applied; 0. */
    uint64_t first_ms; /* Earliest time that a receipt seen in this round is kept to. */
    raft_index
        matched; /* While the walk is behind: entries that it has matched; or 0. */
    struct warm_wait warm;
    bool seen;         /* This round has met a receipt. */
    size_t cursor_len; /* Of the first key not looked at yet; 0: a round begins. */
    uint8_t cursor[KV_BOUND_BYTES_MAX];
};

GROUP_FEATURE_STATE(receipt);

uint64_t group_receipt_deadline_ms(const struct group *g)
{
    const struct group_receipt *r = g->receipt_state;

    if (!g->apply.has_receipts || !group_is_leader(g) || !group_has_applied_term(g) ||
        !warm_is_done(g->node, r->warm.ticket)) {
        return UINT64_MAX;
    }
    if (r->matched != 0 && group_applied(g) >= r->matched + RECEIPT_MATCH_ENTRIES) {
        return 0;
    }
    if (r->wait_for != 0 || group_pace_waits(g)) {
        return UINT64_MAX;
    }
    if (r->term != g->term) {
        return 0;
    }
    return r->cursor_len == 0 ? KV_MAX(r->look_ms, r->pause_ms) : r->look_ms;
}

static bool propose_sweep(struct group *g, const struct row *first)
{
    struct group_receipt *r = g->receipt_state;
    struct command c = {.kind = COMMAND_RECEIPT_SWEEP,
                        .rows_max = (uint16_t)step_size(RECEIPT_SWEEP_ROWS_MAX),
                        .key = first->key};

    if (group_propose(g, &c) != 0) {
        r->look_ms = g->now_ms + RECEIPT_ROUND_MS_MIN;
        return false;
    }
    r->wait_for = g->last.index;
    if (r->pause_ms == 0) {
        r->pause_ms = g->now_ms + g->apply.retention_ms / RECEIPT_PAUSE_PART;
    }
    return true;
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
static void cursor_set(struct group_receipt *r, struct kv_bytes key)
{
    KV_ASSERT(key.len < sizeof r->cursor);
    memcpy(r->cursor, key.data, key.len);
    r->cursor[key.len] = 0;
    r->cursor_len = key.len + 1;
}

/* Sweeps the expired receipts among `rows`, and advances the cursor. Returns true if
 * the walk is behind. */
static bool stretch_sweep(struct group *g, const struct row *rows, uint32_t count,
                          bool more)
{
    struct group_receipt *r = g->receipt_state;
    uint64_t time_ms = group_time_ms(g);
    uint32_t expired = 0, first = 0;

    for (uint32_t i = 0; i < count; i++) {
        uint64_t until_ms = 0;

        r->seen = true;
        apply_receipt_note(&g->apply, &rows[i]);
        if (apply_receipt_until(rows[i].value, &until_ms) && until_ms >= time_ms) {
            r->first_ms = KV_MIN(r->first_ms, until_ms);
        } else if (expired++ == 0) {
            first = i;
        }
    }
    if (expired > 0) {
        r->first_ms = time_ms; /* The next round finds what the sweep leaves. */
    }
    if (more) {
        cursor_set(r, rows[count - 1].key);
        r->look_ms = g->now_ms + RECEIPT_LOOK_MS;
    } else {
        round_end(g, time_ms);
    }
    return expired > 0 && propose_sweep(g, &rows[first]) && more &&
           2 * expired >= count;
}

static void look(struct group *g)
{
    struct group_receipt *r = g->receipt_state;
    raft_index applied = group_applied(g);
    struct row *rows;
    uint32_t count = 0;
    bool more = false;
    int rc;

    if (r->cursor_len == 0) {
        r->seen = false;
        r->first_ms = UINT64_MAX;
        r->pause_ms = 0;
    }
    if (!group_cold_begin(g, &r->warm, GROUP_COLD_BACKGROUND)) {
        return;
    }
    rc = state_range(g->st, ROW_RECEIPT, kv_bytes(r->cursor, r->cursor_len),
                     kv_bytes(NULL, 0), step_size(RECEIPT_SWEEP_ROWS_MAX),
                     32 * step_size(RECEIPT_LOOK_BYTES / 32), &g->records_arena, &rows,
                     &count, &more);
    if (group_cold_end(g, &r->warm, rc) == KV_ECOLD) {
        return;
    }
    if (rc == KV_EDAMAGED) {
        group_state_damaged(g);
    }
    if (rc != 0) {
        r->look_ms = g->now_ms + RECEIPT_ROUND_MS_MIN;
    }
    if (rc != 0 || !stretch_sweep(g, rows, count, more)) {
        r->matched = 0;
    } else {
        r->matched = r->matched == 0
                         ? applied
                         : KV_MIN(r->matched + RECEIPT_MATCH_ENTRIES, applied);
    }
}

void group_receipt_flush(struct group *g)
{
    struct group_receipt *r = g->receipt_state;

    if (r->wait_for != 0 && (group_applied(g) >= r->wait_for || !group_is_leader(g))) {
        r->wait_for = 0;
        r->look_ms = KV_MAX(r->look_ms, g->now_ms + RECEIPT_LOOK_MS);
    }
    if (r->pause_ms != 0 &&
        (disk_no_space(g->node->disk) || g->now_ms < g->node->peer_full_ms)) {
        r->pause_ms = 0;
    }
    for (uint32_t i = 0;
         i < step_size(RECEIPT_LOOKS_MAX) && group_receipt_deadline_ms(g) <= g->now_ms;
         i++) {
        if (r->term != g->term) {
            *r = (struct group_receipt){.term = g->term};
        }
        look(g);
        arena_reset(&g->records_arena);
    }
}

void group_receipt_slots_changed(struct group *g)
{
    g->apply.has_receipts = true;
    g->receipt_state->term = 0; /* The round may have missed imported rows. */
}
