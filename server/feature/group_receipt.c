/* server/feature/group_receipt.c - the leader forgets receipts whose time has passed.
 *
 * It walks over the group's ROW_RECEIPT rows, a stretch at a time. When it meets one
 * that need not be kept any more, it proposes a RECEIPT_SWEEP from there on; what is
 * deleted is decided when that is applied, by replicated time. A group without receipts
 * is looked at once per term and then left alone until it gets one.
 *
 * Receipts expire in no order of their keys, so a round reads all of them and takes an
 * entry for nearly every stretch, however few have expired. Each round therefore counts
 * the receipts that it keeps by their expiry, and the next one waits until
 *
 *   - a quarter of those have expired, or
 *   - half as many have been written since, whose expiry no round has seen, or
 *   - RECEIPT_ROUND_MS_MAX have passed, which limits how long an expired receipt stays.
 *
 * So each receipt pays for a few rows of the walk, whatever the TTLs are. A round also
 * waits for a quarter of the retention time after the previous round's first sweep.
 * While a disk is full, it only waits for the first receipt to expire.
 *
 * The walk normally pauses after each batch of stretches, and waits for their sweeps,
 * which share one fsync and one message per follower. While most of the receipts that
 * it meets have expired, it also advances by one stretch for every
 * RECEIPT_MATCH_ENTRIES applied entries, and so deletes faster than clients write.
 */
#include "server/feature/group_pace.h"
#include "server/feature/group_time.h"
#include "server/group/group_internal.h"

#include "common/base/step_size.h"
#include "server/warm.h"

enum {
    RECEIPT_LOOK_MS = 10,       /* Between two batches of a round, */
    RECEIPT_ROUND_MS_MIN = 200, /* and between two rounds. */
    RECEIPT_ROUND_MS_MAX = 8 * 3600 * 1000,
    RECEIPT_PAUSE_PART = 4,   /* Of the retention time. */
    RECEIPT_EXPIRED_PART = 4, /* Of the receipts that the previous round kept; */
    RECEIPT_WRITTEN_PART = 2, /* likewise. */
    RECEIPT_BATCH_STRETCHES = 8,
    RECEIPT_MATCH_ENTRIES = RECEIPT_SWEEP_ROWS_MAX / 4,
    RECEIPT_LOOKS_MAX = 32, /* Per flush: enough for the entries that one applies. */
    RECEIPT_LOOK_BYTES = 256 * 1024,
};

/* A histogram of the time that receipts have left. Each doubling of the time has
 * FORECAST_STEPS buckets, up to RECEIPT_ROUND_MS_MAX. */
enum {
    FORECAST_STEPS = 8,
    FORECAST_BUCKETS = 23 * FORECAST_STEPS,
};

_Static_assert(RECEIPT_ROUND_MS_MAX < 1 << 25, "the forecast needs more buckets");

struct forecast {
    uint64_t from_ms; /* The group's time at the beginning of the round. */
    uint64_t count;
    struct {
        uint32_t count;
        uint32_t left_ms_max;
    } buckets[FORECAST_BUCKETS];
};

struct group_receipt {
    raft_term term;     /* It began in; another one: from the start again. */
    uint64_t look_ms;   /* When the next stretch is looked at; UINT64_MAX: never. */
    uint64_t pause_ms;  /* No round begins before. */
    uint64_t useful_ms; /* Nor before this, unless many receipts are written. */
    uint64_t written;   /* apply.receipts_written when the last round began. */
    uint32_t batched;   /* Stretches of the current batch; 0: the walk pauses. */
    struct forecast kept;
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

static void forecast_add(struct forecast *f, uint64_t until_ms)
{
    uint64_t after_ms = until_ms > f->from_ms ? until_ms - f->from_ms : 0;
    uint32_t left_ms = (uint32_t)KV_MIN(after_ms, (uint64_t)RECEIPT_ROUND_MS_MAX);
    /* The shift leaves the four highest bits, a number below 2 * FORECAST_STEPS. */
    uint32_t shift = 28 - (uint32_t)__builtin_clz(left_ms | FORECAST_STEPS);
    uint32_t i = shift * FORECAST_STEPS + (left_ms >> shift);

    f->count++;
    f->buckets[i].count++;
    f->buckets[i].left_ms_max = KV_MAX(f->buckets[i].left_ms_max, left_ms);
}

/* Returns the group's time at which enough receipts have expired for a round. */
static uint64_t forecast_useful_ms(const struct forecast *f)
{
    uint64_t expired = 0;
    uint32_t i = 0;

    for (; i < FORECAST_BUCKETS - 1; i++) {
        expired += f->buckets[i].count;
        if (expired * RECEIPT_EXPIRED_PART >= f->count) {
            break;
        }
    }
    return f->from_ms + f->buckets[i].left_ms_max;
}

static bool is_disk_full(const struct group *g)
{
    return disk_no_space(g->node->disk) || g->now_ms < g->node->peer_full_ms;
}

/* Returns when the next round begins, or when to decide that again. */
static uint64_t round_deadline_ms(const struct group *g)
{
    const struct group_receipt *r = g->receipt_state;
    uint64_t written = g->apply.receipts_written - r->written;
    uint64_t begin_ms = KV_MAX(r->look_ms, r->pause_ms);

    if (is_disk_full(g)) {
        return r->look_ms;
    }
    if (written * RECEIPT_WRITTEN_PART >= r->kept.count) {
        return begin_ms;
    }
    /* An idle group must wake up now and then to notice a full disk. */
    return KV_MAX(begin_ms, KV_MIN(r->useful_ms, g->now_ms + g->apply.retention_ms));
}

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
    if ((r->wait_for != 0 && r->batched == 0) || group_pace_waits(g)) {
        return UINT64_MAX;
    }
    if (r->term != g->term) {
        return 0;
    }
    return r->cursor_len == 0 ? round_deadline_ms(g) : r->look_ms;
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
    uint64_t useful_ms = forecast_useful_ms(&r->kept);

    r->useful_ms = g->now_ms + (useful_ms > time_ms ? useful_ms - time_ms : 0);
    r->batched = 0;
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

    g->apply.receipts_scanned += count;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t until_ms = 0;

        r->seen = true;
        apply_receipt_note_stored(&g->apply, &rows[i]);
        if (apply_receipt_until(rows[i].value, &until_ms) && until_ms >= time_ms) {
            r->first_ms = KV_MIN(r->first_ms, until_ms);
            forecast_add(&r->kept, until_ms);
        } else if (expired++ == 0) {
            first = i;
        }
    }
    if (expired > 0) {
        r->first_ms = time_ms; /* The next round finds what the sweep leaves. */
    }
    if (more) {
        cursor_set(r, rows[count - 1].key);
        r->batched = (r->batched + 1) % step_size(RECEIPT_BATCH_STRETCHES);
        r->look_ms = g->now_ms + (r->batched == 0 ? RECEIPT_LOOK_MS : 0);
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
        r->written = g->apply.receipts_written;
        r->kept = (struct forecast){.from_ms = group_time_ms(g)};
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
