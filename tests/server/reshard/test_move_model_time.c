/* tests/server/reshard/test_move_model_time.c - a model of TTLs and receipts during
 * moves.
 *
 * One slot moves from group 0 to group 1 and back, while each group keeps another slot.
 * The group clocks run at the same rate but may be far apart in either direction. Each
 * scenario follows one kind of row through every order of clock ticks, writes, retries,
 * sweeps and move steps. Any request may arrive again at any time.
 *
 * A key never expires early, never reappears after a reader found it expired, is
 * deleted only by its owner, and expires late by a bounded time. A request is applied
 * at most once, an idempotency key lasts for its whole lifetime, and a stamp taken from
 * a refusal is accepted.
 *
 * The receipt rules mirror apply_receipt.c and eval_receipt.c. test_move_model.c checks
 * the handoff itself, which is assumed here.
 * Tier: ci */
#include "server/apply/move_rule.h"
#include "tests/server/model_search.h"

enum {
    TICK_MS = MOVE_POSTPONE_MS,
    AHEAD_MS = 4 * TICK_MS, /* Stands for KV_STAMP_AHEAD_MS_MAX. */
    NEAR_MS = 2 * TICK_MS,  /* Clock differences below and above that. */
    FAR_MS = 20 * TICK_MS,
    MOVES = 2,
    REQUESTS_MAX = 2,
    MOVING = 2, /* Slots 0 and 1 stay in groups 0 and 1. */
    SLOTS = 3,
    NO_GROUP = 2,
};

enum kind {
    KIND_KEY,
    KIND_SESSION,
    KIND_IDEM,
    KIND_LANE,
    KIND_RANGE
};
enum phase {
    PHASE_IDLE,
    PHASE_COPYING,
    PHASE_RELEASED,
    PHASE_ACQUIRED
};

enum bug {
    BUG_NONE,
    BUG_UNTRANSLATED,
    BUG_ONLY_TRANSLATED,
    BUG_IMPORT_HAS_LOG_TIME,
    BUG_RELEASE_WITH_DUE_KEY,
    BUG_IMPORTS_EXPIRE,
    BUG_NO_FLOOR,
    BUG_FLOOR_EXPIRES,
    BUG_FLOOR_NOT_REPORTED,
    BUG_LANE_BY_SLOT,
    BUG_IMPORT_DELETES,
    BUG_PURGE_DELETES,
    BUG_IMPORT_OVERWRITES,
    BUG_IMPORTED_EXPIRY_WINS,
    BUG_RANGE_STAYS,
    BUG_OVERFLOW_KEEPS_FLOOR,
};

static const char EARLY[] = "a key expires early";
static const char LATE[] = "a key expires too late";
static const char BACK[] = "an expired key reappears";
static const char SILENT[] = "a key is deleted without a watch event";
static const char TWICE[] = "a request is applied twice";
static const char FORGOTTEN[] = "an idempotency key is forgotten early";
static const char RESTAMP[] = "the reported time is refused as a stamp";

struct scenario {
    const char *name;
    uint8_t ticks;
    uint8_t requests;
    uint16_t keep_ms; /* The TTL, or the retention of a receipt. */
};

static const struct scenario scenarios[] = {
    [KIND_KEY] = {"key with a TTL", 5, 2, 3 * TICK_MS},
    [KIND_SESSION] = {"session", 2, 2, TICK_MS / 2},
    [KIND_IDEM] = {"idempotency key", 4, 1, 3 * TICK_MS / 2},
    [KIND_LANE] = {"Redis lane", 3, 2, TICK_MS / 2},
    [KIND_RANGE] = {"range delete", 2, 2, TICK_MS / 2},
};

/* A key or a receipt. A lane's receipt has its sequence number as `floor`. */
struct row {
    uint16_t until_ms; /* 0: the row is absent. */
    uint8_t results;   /* Bit i: request i. */
    uint8_t floor;     /* Lower requests are refused. */
};

struct world {
    struct row rows[2];
    struct row batch;
    uint16_t batch_ms; /* The source's time in the IMPORT in flight; 0: none. */
    uint16_t now_ms;   /* Real time. */
    uint16_t floor_ms[2];
    uint16_t release_ms; /* The stamp floor that ACQUIRE carries. */
    uint16_t log_ms;     /* The time of the last entry of the key's owner. */
    uint16_t stamps[REQUESTS_MAX];
    uint8_t phase, moves, is_dirty, sent;

    /* What the checks remember. Times are real times. */
    uint8_t applied[REQUESTS_MAX]; /* Bit i: in slot i. */
    uint8_t is_live, is_seen_expired;
    uint16_t earliest_ms, latest_ms, batch_sent_ms, transit_ms;
    uint8_t unused[4];
};

struct model {
    struct search search;
    enum kind kind;
    enum bug bug;
    int skew_ms[2];
    int slots[REQUESTS_MAX];
};

/* ---- clocks and ownership ---- */

static uint16_t clock_ms(const struct model *m, const struct world *w, int g)
{
    return (uint16_t)(TICK_MS + m->skew_ms[g] + w->now_ms);
}

static uint16_t stamp_time(const struct model *m, const struct world *w, int g)
{
    return (uint16_t)move_rule_stamp_time(clock_ms(m, w, g), w->floor_ms[g]);
}

static int owner_of(const struct world *w, int slot)
{
    if (slot != MOVING) {
        return slot;
    }
    return w->phase == PHASE_RELEASED ? NO_GROUP
                                      : (w->moves + (w->phase == PHASE_ACQUIRED)) % 2;
}

static bool is_group_wide(const struct model *m)
{
    return m->kind == KIND_LANE || m->kind == KIND_RANGE;
}

static bool is_copied(const struct model *m, const struct row *row)
{
    if (m->bug == BUG_LANE_BY_SLOT) {
        return m->slots[row->floor] == MOVING;
    }
    return is_group_wide(m) ? m->bug != BUG_RANGE_STAYS : m->slots[0] == MOVING;
}

static void row_write(const struct model *m, struct world *w, int g, struct row row)
{
    if (w->phase == PHASE_COPYING && g == w->moves % 2 && is_copied(m, &row)) {
        w->is_dirty = true;
    }
    w->rows[g] = row;
}

/* ---- keys ---- */

/* Redis readers treat a key as expired once the last applied entry has reached its
 * time, even before EXPIRE deletes it. */
static void key_check(struct model *m, struct world *w)
{
    int g = owner_of(w, MOVING);
    int until_ms;

    if (g == NO_GROUP || w->sent == 0) {
        return;
    }
    until_ms = w->rows[g].until_ms;
    if (until_ms > w->log_ms) {
        search_require(&m->search, !w->is_seen_expired, BACK);
        search_require(&m->search,
                       w->now_ms + until_ms - clock_ms(m, w, g) <= w->latest_ms, LATE);
    } else {
        search_require(&m->search, w->now_ms >= w->earliest_ms, EARLY);
        w->is_seen_expired = true;
    }
    search_require(&m->search, (until_ms != 0) == w->is_live, SILENT);
}

static void key_steps(struct model *m, const struct world *w, int g)
{
    uint16_t time_ms = clock_ms(m, w, g), ttl_ms = scenarios[KIND_KEY].keep_ms;
    bool is_owner = g == owner_of(w, MOVING);
    bool is_imported = !is_owner && g != w->moves % 2;
    struct world next = *w;

    if (is_owner) { /* An unrelated entry. */
        next.log_ms = time_ms;
        search_add(&m->search, &next);
    }
    if (w->rows[g].until_ms != 0 && w->rows[g].until_ms <= time_ms) { /* EXPIRE. */
        struct row row = {0};

        if (is_imported && m->bug != BUG_IMPORTS_EXPIRE) {
            row.until_ms = (uint16_t)(time_ms + MOVE_POSTPONE_MS);
        }
        row_write(m, &next, g, row);
        next.is_live = w->is_live && !is_owner;
        search_add(&m->search, &next);
    }
    if (is_owner && w->sent < scenarios[KIND_KEY].requests) { /* A put. */
        row_write(m, &next, g, (struct row){.until_ms = (uint16_t)(time_ms + ttl_ms)});
        next.sent++;
        next.is_live = true;
        next.is_seen_expired = false;
        next.earliest_ms = next.latest_ms = (uint16_t)(w->now_ms + ttl_ms);
        search_add(&m->search, &next);
    }
}

/* ---- receipts ---- */

static bool is_expired(const struct model *m, const struct world *w, int g)
{
    return w->rows[g].until_ms <
           (m->bug == BUG_FLOOR_EXPIRES ? stamp_time(m, w, g) : clock_ms(m, w, g));
}

static bool is_accepted(const struct model *m, const struct world *w, int g, int stamp)
{
    int time_ms = stamp_time(m, w, g);

    return stamp <= time_ms + AHEAD_MS && stamp + scenarios[m->kind].keep_ms >= time_ms;
}

/* Request i arrives in group g. A request acknowledges its predecessor, except for
 * range deletes, where two results per row are needed to make a merge overflow. */
static void request_step(struct model *m, const struct world *w, int g, int i)
{
    int time_ms = clock_ms(m, w, g), keep_ms = scenarios[m->kind].keep_ms;
    int until_ms = KV_MAX(time_ms, w->stamps[i]) + keep_ms;
    struct row row = w->rows[g];
    struct world next = *w;
    uint8_t slots = 0;

    for (int slot = 0; slot < SLOTS; slot++) {
        if ((m->kind == KIND_RANGE || slot == m->slots[i]) && owner_of(w, slot) == g) {
            slots |= (uint8_t)(1 << slot);
        }
    }
    if ((m->kind == KIND_IDEM || m->kind == KIND_LANE) && is_expired(m, w, g)) {
        row = (struct row){0};
    }
    if (slots == 0 || (row.results >> i & 1) != 0 || i < row.floor) {
        return;
    }
    if (!is_accepted(m, w, g, w->stamps[i])) {
        int reported = m->bug == BUG_FLOOR_NOT_REPORTED ? time_ms : stamp_time(m, w, g);

        search_require(&m->search, is_accepted(m, w, g, reported), RESTAMP);
        return;
    }
    search_require(&m->search, (w->applied[i] & slots) == 0, TWICE);
    next.applied[i] |= slots;
    if (m->kind == KIND_IDEM) {
        next.earliest_ms = (uint16_t)(w->now_ms + keep_ms);
    }
    row.until_ms = (uint16_t)KV_MAX(row.until_ms, until_ms);
    row.results = (uint8_t)((m->kind == KIND_RANGE ? row.results : 0) | 1 << i);
    row.floor = m->kind == KIND_RANGE ? row.floor : (uint8_t)i;
    row_write(m, &next, g, row);
    search_add(&m->search, &next);
}

static void receipt_steps(struct model *m, const struct world *w, int g)
{
    struct world next = *w;

    if (m->kind == KIND_IDEM && w->applied[0] != 0 && w->now_ms <= w->earliest_ms &&
        owner_of(w, m->slots[0]) == g) {
        search_require(&m->search, !is_expired(m, w, g), FORGOTTEN);
    }
    if (w->sent < scenarios[m->kind].requests &&
        (w->sent == 0 || w->applied[w->sent - 1] != 0)) {
        next.stamps[next.sent++] = stamp_time(m, w, g); /* The client knows g's time. */
        search_add(&m->search, &next);
    }
    for (int i = 0; i < w->sent; i++) {
        request_step(m, w, g, i);
    }
    if (w->rows[g].until_ms != 0 && is_expired(m, w, g)) { /* The sweep. */
        next = *w;
        row_write(m, &next, g, (struct row){0});
        search_add(&m->search, &next);
    }
}

/* ---- moves ---- */

/* Merges an imported group-wide receipt. A merged row has room for one result. */
static struct row merge(const struct model *m, struct row own, struct row imported)
{
    struct row row = {KV_MAX(own.until_ms, imported.until_ms),
                      own.results | imported.results,
                      KV_MAX(own.floor, imported.floor)};

    if (row.results == 3) {
        row.results = 2;
        row.floor = m->bug == BUG_OVERFLOW_KEEPS_FLOOR ? row.floor : 1;
    }
    if (m->bug == BUG_IMPORTED_EXPIRY_WINS) {
        row.until_ms = imported.until_ms;
    }
    return m->bug == BUG_IMPORT_OVERWRITES ? imported : row;
}

static void import(const struct model *m, struct world *w, int g)
{
    uint16_t time_ms = clock_ms(m, w, g);
    struct row row = w->batch;

    if (m->kind == KIND_RANGE && row.until_ms < w->batch_ms) {
        row = (struct row){0}; /* Only unexpired results are merged. */
    }
    if (row.until_ms != 0 && m->bug != BUG_UNTRANSLATED) {
        row.until_ms =
            (uint16_t)(m->kind == KIND_KEY || m->bug == BUG_ONLY_TRANSLATED
                           ? move_rule_key_until(row.until_ms, w->batch_ms, time_ms)
                           : move_rule_receipt_until(row.until_ms, w->batch_ms,
                                                     time_ms));
    }
    if (!is_group_wide(m) || (row.until_ms == 0 && m->bug == BUG_IMPORT_DELETES)) {
        w->rows[g] = row;
    } else if (row.until_ms != 0) {
        w->rows[g] = merge(m, is_expired(m, w, g) ? (struct row){0} : w->rows[g], row);
    }
    if (m->kind == KIND_KEY) {
        w->transit_ms = (uint16_t)(w->now_ms - w->batch_sent_ms);
    }
    w->batch = (struct row){0};
    w->batch_ms = w->batch_sent_ms = 0;
}

/* Returns false if the source must wait for EXPIRE. */
static bool copy_step(const struct model *m, struct world *w, int source)
{
    struct row row = w->rows[source];

    if (w->batch_ms != 0) {
        import(m, w, !source);
    } else if (w->is_dirty) {
        w->batch = row;
        w->batch_ms =
            m->bug == BUG_IMPORT_HAS_LOG_TIME ? w->log_ms : clock_ms(m, w, source);
        w->batch_sent_ms = m->kind == KIND_KEY ? w->now_ms : 0;
        w->is_dirty = false;
    } else if (row.until_ms != 0 && row.until_ms <= w->log_ms &&
               m->bug != BUG_RELEASE_WITH_DUE_KEY) {
        return false;
    } else {
        w->phase = PHASE_RELEASED;
        w->release_ms = stamp_time(m, w, source);
        w->log_ms = 0;
    }
    return true;
}

static void acquire(const struct model *m, struct world *w, int g)
{
    if (m->kind == KIND_KEY) {
        w->log_ms = clock_ms(m, w, g);
        w->latest_ms = (uint16_t)KV_MAX(w->latest_ms + w->transit_ms,
                                        w->now_ms + MOVE_POSTPONE_MS);
    } else if (m->bug != BUG_NO_FLOOR) {
        w->floor_ms[g] = KV_MAX(w->floor_ms[g], w->release_ms);
    }
    w->release_ms = w->transit_ms = 0;
    w->phase = PHASE_ACQUIRED;
}

static void move_step(struct model *m, struct world w)
{
    int source = w.moves % 2;

    if (w.phase == PHASE_IDLE) { /* BEGIN. */
        w.phase = PHASE_COPYING;
        w.is_dirty = w.rows[source].until_ms != 0 && is_copied(m, &w.rows[source]);
        w.log_ms = m->kind == KIND_KEY ? clock_ms(m, &w, source) : 0;
    } else if (w.phase == PHASE_COPYING) {
        if (!copy_step(m, &w, source)) {
            return;
        }
    } else if (w.phase == PHASE_RELEASED) {
        acquire(m, &w, !source);
    } else { /* PURGE. */
        if (is_group_wide(m) ? m->bug == BUG_PURGE_DELETES : m->slots[0] == MOVING) {
            w.rows[source] = (struct row){0};
        }
        w.phase = PHASE_IDLE;
        w.moves++;
    }
    search_add(&m->search, &w);
}

/* ---- the search ---- */

static void explore(struct model *m)
{
    struct world w = {0};
    bool has_returned = false;

    search_init(&m->search, sizeof w);
    search_add(&m->search, &w);
    while (search_next(&m->search, &w)) {
        if (m->kind == KIND_KEY) {
            key_check(m, &w);
        }
        for (int g = 0; g < 2; g++) {
            (m->kind == KIND_KEY ? key_steps : receipt_steps)(m, &w, g);
        }
        if (w.moves < MOVES) {
            move_step(m, w);
        }
        has_returned |= w.moves == MOVES && w.sent == scenarios[m->kind].requests;
        if (w.now_ms < scenarios[m->kind].ticks * TICK_MS) {
            w.now_ms += TICK_MS;
            search_add(&m->search, &w);
        }
    }
    search_close(&m->search);
    assert_true(has_returned || m->search.violation != NULL);
}

/* Explores every clock difference and placement of requests, up to the first violation.
 * If `wanted` is given, other violations are passed over. */
static const char *explore_kind(enum kind kind, enum bug bug, const char *wanted,
                                uint32_t *io_states)
{
    static const int skews_ms[][2] = {
        {0, FAR_MS}, {FAR_MS, 0}, {0, NEAR_MS}, {NEAR_MS, 0}, {0, 0}};
    int placements = kind == KIND_LANE ? SLOTS * SLOTS : kind == KIND_IDEM ? SLOTS : 1;

    for (int p = 0; p < placements; p++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(skews_ms); i++) {
            struct model m = {.kind = kind,
                              .bug = bug,
                              .skew_ms = {skews_ms[i][0], skews_ms[i][1]},
                              .slots = {MOVING - p % SLOTS, MOVING - p / SLOTS}};

            explore(&m);
            *io_states += m.search.count;
            if (m.search.violation != NULL &&
                (wanted == NULL || m.search.violation == wanted)) {
                return m.search.violation;
            }
        }
    }
    return NULL;
}

static void guarantees_hold_in_every_state(void **state)
{
    (void)state;
    for (size_t kind = 0; kind < KV_ARRAY_COUNT(scenarios); kind++) {
        uint32_t states = 0;
        const char *violation = explore_kind((enum kind)kind, BUG_NONE, NULL, &states);

        print_message("%s: %u states\n", scenarios[kind].name, states);
        assert_violation(BUG_NONE, violation, NULL);
    }
}

static void each_planted_bug_is_found(void **state)
{
    static const struct {
        enum bug bug;
        enum kind kind;
        const char *violation;
    } cases[] = {
        {BUG_UNTRANSLATED, KIND_KEY, EARLY},
        {BUG_UNTRANSLATED, KIND_KEY, LATE},
        {BUG_UNTRANSLATED, KIND_IDEM, FORGOTTEN},
        {BUG_ONLY_TRANSLATED, KIND_SESSION, TWICE},
        {BUG_IMPORT_HAS_LOG_TIME, KIND_KEY, LATE},
        {BUG_RELEASE_WITH_DUE_KEY, KIND_KEY, BACK},
        {BUG_IMPORTS_EXPIRE, KIND_KEY, SILENT},
        {BUG_NO_FLOOR, KIND_SESSION, TWICE},
        {BUG_NO_FLOOR, KIND_IDEM, TWICE},
        {BUG_NO_FLOOR, KIND_LANE, TWICE},
        {BUG_NO_FLOOR, KIND_RANGE, TWICE},
        {BUG_FLOOR_EXPIRES, KIND_IDEM, FORGOTTEN},
        {BUG_FLOOR_NOT_REPORTED, KIND_SESSION, RESTAMP},
        {BUG_LANE_BY_SLOT, KIND_LANE, TWICE},
        {BUG_IMPORT_DELETES, KIND_LANE, TWICE},
        {BUG_IMPORT_DELETES, KIND_RANGE, TWICE},
        {BUG_PURGE_DELETES, KIND_LANE, TWICE},
        {BUG_PURGE_DELETES, KIND_RANGE, TWICE},
        {BUG_IMPORT_OVERWRITES, KIND_LANE, TWICE},
        {BUG_IMPORT_OVERWRITES, KIND_RANGE, TWICE},
        {BUG_IMPORTED_EXPIRY_WINS, KIND_LANE, TWICE},
        {BUG_RANGE_STAYS, KIND_RANGE, TWICE},
        {BUG_OVERFLOW_KEEPS_FLOOR, KIND_RANGE, TWICE},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        uint32_t states = 0;

        assert_violation(
            cases[i].bug,
            explore_kind(cases[i].kind, cases[i].bug, cases[i].violation, &states),
            cases[i].violation);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(guarantees_hold_in_every_state),
        cmocka_unit_test(each_planted_bug_is_found),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/move_model_time", tests, NULL, NULL);
}
