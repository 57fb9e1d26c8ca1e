/* tests/server/watch/test_mark_model.c - a model of the marks of a consistent watch.
 *
 * Groups A and B have one key each. Each key gets a put, and a transaction writes both
 * by two-phase commit. A's key may move to B or to a new group C, after which A is
 * retired. The coordinator of a snapshot and the watch's node learn each map at any
 * later time. A new leader adds an entry without changes, and fails the snapshot.
 *
 * A poll's answer may end at any revision, which covers replicas that lag. A dropped
 * answer changes nothing. Events may flow unmarked whenever the watch has no cut, as
 * with mark_ms or after a failure. With the option `coalesce`, the replica omits
 * changes for the cut that the watch had when it asked, which may be any other cut or
 * none.
 *
 * The model follows every order of these steps. All of them together have too many
 * states, so each scenario selects some. */
#include "server/watch/mark_rule.h"
#include "tests/lib/fault_sample.h"
#include "tests/server/model_search.h"

enum {
    A,
    B,
    C,
    GROUPS,
    LOG_ENTRIES_MAX = 6,
};

/* Each entry occurs once, so a state of the keys is a set of writes. */
enum entry {
    PUT_A = 1,
    PUT_B = 2,
    TXN_A = 4, /* The decision. */
    TXN_B = 8,
    WRITES = 15,
    RELEASE = 16,
    ACQUIRE = 32,
    NEW_TERM = 64,
};

enum move_step {
    MOVE_NEW,
    MOVE_ADDED,
    MOVE_RELEASED,
    MOVE_ACQUIRED,
    MOVE_SWITCHED,
    MOVE_RETIRED, /* A map is named by the step that created it. */
};

enum read_step {
    READ_NEW,
    READ_COMPARED,
    READ_VALID,
};

/* Snapshots are numbered relative to the latest request. */
enum {
    NUMBER_BEFORE = 1,
    NUMBER_AT_REQUEST, /* The last one that had begun. */
    NUMBER_AFTER,
};

enum bug {
    BUG_NONE,
    BUG_DELIVERS_BEYOND_CUT,
    BUG_POSITION_PASSES_CUT,
    BUG_TAKES_CUT_BEHIND,
    BUG_CUT_LACKS_GROUP,
    BUG_CUT_HAS_OTHER_GROUP,
    BUG_CUT_SURVIVES_MAP,
    BUG_TARGET_UNCHECKED,
    BUG_IN_FLIGHT_IS_LATER,
    BUG_MARKS_EARLY,
    BUG_ADVANCES_WHILE_WAITING,
    BUG_ONE_ROUND,
    BUG_IGNORES_LOCKS,
    BUG_IGNORES_VERSIONS,
    BUG_OMITS_ACROSS_CUT,
    BUG_ANSWER_FOR_OTHER_CUT,
    BUG_OMITS_FOR_OTHER_KEY,
    BUG_OMITS_FOR_LATER_ANSWER,
    BUGS_COUNT,
};

static const char WRONG[] = "the copy at a mark is a state that never existed";
static const char STALE[] = "a mark is older than the request or the previous mark";
static const char REPEATS[] = "an event is delivered twice";
static const char STUCK[] = "no mark with all changes is reachable without a fault";
static const char STARVES[] = "a watch passes the cut of the snapshot that it awaits";

struct scenario {
    uint8_t entries;     /* The writes, and NEW_TERM in A. */
    uint8_t destination; /* Of A's key; A if it stays. */
    bool has_rounds;     /* Otherwise a snapshot reads all groups in one step. */
    bool has_requests;   /* The client sends mark_now at any time. */
    bool has_resumes;    /* It moves to another node, with its cut as the target. */
    bool is_large;       /* A sampled run omits it. */
};

struct snapshot {
    uint8_t number; /* 0: none is in flight. */
    uint8_t map;
    uint8_t step[GROUPS];
    uint8_t seen[GROUPS]; /* The writes after one round, the revision after both. */
};

struct watcher {
    uint8_t map;
    uint8_t pos[GROUPS], cut[GROUPS]; /* B's revision is 0 if there is no cut. */
    uint8_t copy;
    uint8_t least; /* What the next mark must include. */
    bool is_owed, needs_later;
    bool awaits_snapshot; /* Since before that began. */
};

struct world {
    uint16_t existed; /* One bit for each state so far. */
    uint8_t log[GROUPS][LOG_ENTRIES_MAX];
    uint8_t truth, logged, move;
    bool is_locked; /* B's key. */
    uint8_t latest[GROUPS], latest_number;
    struct snapshot snapshot;
    struct watcher watcher;
};

struct model {
    struct search search;
    struct scenario scenario;
    enum bug bug;
    uint32_t (*steps)[2]; /* Those without a fault, as indexes of states. */
    size_t steps_count;
};

/* ---- logs and maps ---- */

/* An empty log is at revision 1. */
static uint8_t rev_last(const struct world *w, int g)
{
    return (uint8_t)(1 + strnlen((const char *)w->log[g], LOG_ENTRIES_MAX));
}

static uint8_t entries_upto(const struct world *w, int g, int rev)
{
    uint8_t entries = 0;

    for (int i = 0; i < rev - 1; i++) {
        entries |= w->log[g][i];
    }
    return entries;
}

static void log_append(struct world *w, int g, uint8_t entry)
{
    w->log[g][rev_last(w, g) - 1] = entry;
    w->logged |= entry;
    w->truth |= entry == TXN_A ? TXN_A | TXN_B : entry & WRITES;
    w->existed |= (uint16_t)(1 << w->truth);
}

static bool map_exists(const struct model *m, const struct world *w, int map)
{
    return map <= w->move && map != MOVE_RELEASED && map != MOVE_ACQUIRED &&
           (map != MOVE_ADDED || m->scenario.destination == C);
}

static bool map_has(const struct model *m, int map, int g)
{
    return g == A ? map < MOVE_RETIRED
                  : g == B || (m->scenario.destination == C && map >= MOVE_ADDED);
}

static bool covers(const uint8_t *a, const uint8_t *b)
{
    return a[A] >= b[A] && a[B] >= b[B] && a[C] >= b[C];
}

static void step(struct model *m, const struct world *w)
{
    struct search *s = &m->search;
    uint64_t words[sizeof *w / 8];

    search_add(s, w);
    if ((m->steps_count & (m->steps_count + 1)) == 0) {
        m->steps = realloc(m->steps, 2 * (m->steps_count + 1) * sizeof *m->steps);
        assert_non_null(m->steps);
    }
    m->steps[m->steps_count][0] = s->taken - 1;
    m->steps[m->steps_count++][1] = *search_cell(s, memcpy(words, w, sizeof *w)) - 1;
}

/* ---- writers and the move ---- */

static void entry_step(struct model *m, struct world w, uint8_t entry)
{
    int owner = w.move < MOVE_RELEASED ? A : m->scenario.destination;

    if ((m->scenario.entries & ~w.logged & entry) == 0) {
        return;
    }
    if (entry == TXN_A && !w.is_locked) {
        w.is_locked = true;
    } else if ((entry == PUT_A || entry == TXN_A) && w.move != MOVE_RELEASED) {
        log_append(&w, owner, entry);
    } else if (entry == PUT_B ? !w.is_locked : entry == TXN_B && (w.logged & TXN_A)) {
        log_append(&w, B, entry);
        w.is_locked = false;
    } else if (entry == NEW_TERM) {
        log_append(&w, A, entry);
    } else {
        return;
    }
    step(m, &w);
}

static void move_step(struct model *m, struct world w)
{
    if (m->scenario.destination == A || w.move == MOVE_RETIRED) {
        return;
    }
    w.move++;
    if (w.move == MOVE_RELEASED) {
        log_append(&w, A, RELEASE);
    } else if (w.move == MOVE_ACQUIRED) {
        log_append(&w, m->scenario.destination, ACQUIRE);
    }
    step(m, &w);
}

/* ---- snapshots ---- */

static bool has_reached(const struct model *m, const struct snapshot *s, int read_step)
{
    for (int g = A; g < GROUPS; g++) {
        if (map_has(m, s->map, g) && s->step[g] < read_step) {
            return false;
        }
    }
    return true;
}

/* Runs the next round in one group. Returns false if it waits or the attempt fails. */
static bool round_run(const struct model *m, struct world *w, int g)
{
    struct snapshot *s = &w->snapshot;
    uint8_t entries = entries_upto(w, g, rev_last(w, g));
    bool has_moved = (entries & (RELEASE | ACQUIRE)) != 0;
    bool is_switched =
        s->map >= MOVE_SWITCHED && (g == A || g == m->scenario.destination);

    if ((g == B && w->is_locked && m->bug != BUG_IGNORES_LOCKS) ||
        (has_moved != is_switched && m->bug != BUG_IGNORES_VERSIONS) ||
        s->step[g] == READ_VALID) {
        return false;
    }
    if (s->step[g] == READ_NEW) {
        s->seen[g] = entries & WRITES;
    } else if (has_reached(m, s, READ_COMPARED) &&
               (s->seen[g] == (entries & WRITES) || m->bug == BUG_ONE_ROUND)) {
        s->seen[g] = rev_last(w, g);
    } else {
        return false;
    }
    s->step[g]++;
    return true;
}

/* Begins a snapshot or its next attempt, at a coordinator that has this map. */
static void attempt_step(struct model *m, struct world w, int map)
{
    struct watcher *v = &w.watcher;

    if (w.snapshot.number == 0) {
        w.snapshot.number = NUMBER_AFTER;
        v->awaits_snapshot = v->is_owed && v->cut[B] == 0;
    }
    w.snapshot = (struct snapshot){.number = w.snapshot.number, .map = (uint8_t)map};
    for (int i = 0; !m->scenario.has_rounds && i < 2 * GROUPS; i++) {
        if (map_has(m, map, i % GROUPS) && !round_run(m, &w, i % GROUPS)) {
            return;
        }
    }
    step(m, &w);
}

static void round_step(struct model *m, struct world w, int g)
{
    if (map_has(m, w.snapshot.map, g) && round_run(m, &w, g)) {
        step(m, &w);
    }
}

static void publish_step(struct model *m, struct world w)
{
    for (int g = A; w.watcher.awaits_snapshot && g < GROUPS; g++) {
        search_require(
            &m->search,
            w.snapshot.seen[g] == 0 || w.watcher.pos[g] <= w.snapshot.seen[g], STARVES);
    }
    memcpy(w.latest, w.snapshot.seen, GROUPS);
    w.latest_number = w.snapshot.number;
    w.snapshot = (struct snapshot){0};
    w.watcher.awaits_snapshot = false;
    step(m, &w);
}

static void snapshot_steps_add(struct model *m, const struct world *w)
{
    const struct snapshot *s = &w->snapshot;

    if (s->number != 0 && has_reached(m, s, READ_VALID)) {
        publish_step(m, *w);
        return;
    }
    for (int map = MOVE_NEW; map <= w->move; map++) {
        if (map_exists(m, w, map)) {
            attempt_step(m, *w, map);
        }
    }
    for (int g = A; s->number != 0 && g < GROUPS; g++) {
        round_step(m, *w, g);
    }
}

/* ---- the watch ---- */

static bool cut_fits(const struct model *m, const struct watcher *v, const uint8_t *cut)
{
    bool fits = cut[B] != 0;

    for (int g = A; g < GROUPS; g++) {
        bool is_followed = map_has(m, v->map, g);

        fits = fits && (mark_rule_fits(is_followed, v->pos[g], cut[g]) ||
                        m->bug == (!is_followed  ? BUG_CUT_HAS_OTHER_GROUP
                                   : cut[g] == 0 ? BUG_CUT_LACKS_GROUP
                                                 : BUG_TAKES_CUT_BEHIND));
    }
    return fits;
}

static bool has_released(const struct world *w)
{
    return (entries_upto(w, A, w->watcher.pos[A]) & RELEASE) != 0;
}

/* The watch ends with COMPACTED if it lacks changes of a retired group. */
static bool has_ended(const struct world *w)
{
    return w->watcher.map == MOVE_RETIRED && !has_released(w);
}

/* A feed has RELEASE before ACQUIRE, but its reader skips what lies beyond its cut. */
static bool may_acquire(const struct world *w)
{
    const struct watcher *v = &w->watcher;

    return has_released(w) || (v->cut[A] != 0 && v->pos[A] >= v->cut[A]);
}

/* Returns all writes of the key that an entry writes. */
static uint8_t key_writes(uint8_t entry)
{
    return (entry & (PUT_A | TXN_A)) != 0 ? PUT_A | TXN_A
           : (entry & WRITES) != 0        ? PUT_B | TXN_B
                                          : 0;
}

/* Returns the writes that a replica omits from an answer that ends at `rev`. */
static uint8_t omitted_of(const struct model *m, const struct world *w, int g, int rev,
                          int asked_cut)
{
    int last = m->bug == BUG_OMITS_FOR_LATER_ANSWER ? rev_last(w, g) : rev;
    uint8_t omitted = 0;

    for (int at = w->watcher.pos[g] > 0 ? w->watcher.pos[g] + 1 : 2; at <= rev; at++) {
        uint8_t entry = w->log[g][at - 2];
        uint8_t same = m->bug == BUG_OMITS_FOR_OTHER_KEY ? WRITES : key_writes(entry);

        for (int later = at + 1; later <= last; later++) {
            if ((w->log[g][later - 2] & same) != 0 &&
                (mark_rule_may_omit((uint64_t)at, (uint64_t)later,
                                    (uint64_t)asked_cut) ||
                 m->bug == BUG_OMITS_ACROSS_CUT)) {
                omitted |= entry & WRITES;
            }
        }
    }
    return omitted;
}

/* Takes an answer with the group's changes up to `rev`. A key's value includes its
 * earlier writes, so an omitted one takes effect with the next that is delivered. */
static void answer_step(struct model *m, struct world w, int g, int rev,
                        uint8_t omitted)
{
    struct watcher *v = &w.watcher;
    uint8_t delivered = 0, cut = v->cut[g];

    for (int at = v->pos[g] > 0 ? v->pos[g] + 1 : 2; at <= rev; at++) {
        uint8_t entry = w.log[g][at - 2];

        if (entry == ACQUIRE && !may_acquire(&w)) {
            return;
        }
        if ((entry & omitted) == 0 && (mark_rule_delivers((uint64_t)at, cut) ||
                                       m->bug == BUG_DELIVERS_BEYOND_CUT)) {
            delivered |= (entry & WRITES) |
                         (entries_upto(&w, g, at) & key_writes(entry) & ~v->copy);
        }
    }
    search_require(&m->search,
                   (v->copy & delivered) == 0 || m->bug == BUG_DELIVERS_BEYOND_CUT,
                   REPEATS);
    v->copy |= delivered;
    v->is_owed = v->is_owed || delivered != 0;
    v->pos[g] = (uint8_t)mark_rule_advance(v->pos[g], (uint64_t)rev,
                                           m->bug == BUG_POSITION_PASSES_CUT ? 0 : cut);
    if (v->cut[B] != 0) {
        step(m, &w);
        return;
    }
    /* A watch that waits moves only after a failure, which ends its wait. */
    v->awaits_snapshot =
        v->awaits_snapshot && delivered == 0 && m->bug == BUG_ADVANCES_WHILE_WAITING;
    search_add(&m->search, &w);
}

static void answer_steps_add(struct model *m, const struct world *w, int g, int rev)
{
    answer_step(m, *w, g, rev, 0);
    for (int asked_cut = 0; asked_cut <= rev_last(w, g); asked_cut++) {
        uint8_t omitted = omitted_of(m, w, g, rev, asked_cut);

        if (omitted != 0 &&
            (mark_rule_takes_answer((uint64_t)asked_cut, w->watcher.cut[g]) ||
             m->bug == BUG_ANSWER_FOR_OTHER_CUT)) {
            answer_step(m, *w, g, rev, omitted);
        }
    }
}

static void take_step(struct model *m, struct world w)
{
    struct watcher *v = &w.watcher;
    uint8_t begun_count = NUMBER_AT_REQUEST - (m->bug == BUG_IN_FLIGHT_IS_LATER);

    if (cut_fits(m, v, w.latest) && (v->is_owed || !covers(v->pos, w.latest)) &&
        (!v->needs_later || mark_rule_is_later(w.latest_number, begun_count))) {
        memcpy(v->cut, w.latest, GROUPS);
        v->awaits_snapshot = false;
        step(m, &w);
    }
}

static void mark_step(struct model *m, struct world w)
{
    struct watcher *v = &w.watcher;

    if (!covers(v->pos, v->cut) &&
        (m->bug != BUG_MARKS_EARLY || v->pos[B] < v->cut[B])) {
        return;
    }
    if (v->is_owed) {
        search_require(&m->search, (w.existed >> v->copy & 1) != 0, WRONG);
        search_require(&m->search, (v->copy & v->least) == v->least, STALE);
        v->least = v->copy;
    }
    v->is_owed = v->needs_later = false;
    memset(v->cut, 0, GROUPS);
    step(m, &w);
}

static void map_step(struct model *m, struct world w, int map)
{
    struct watcher *v = &w.watcher;

    v->map = (uint8_t)map;
    if (!cut_fits(m, v, v->cut) && m->bug != BUG_CUT_SURVIVES_MAP) {
        memset(v->cut, 0, GROUPS);
    }
    step(m, &w);
}

/* Opens a watch that owes a mark later than now, unless it keeps its cut. */
static void watch_reopen(struct model *m, struct world *w)
{
    struct watcher *v = &w->watcher;

    v->is_owed = v->needs_later = true;
    v->awaits_snapshot = false;
    v->least = v->cut[B] == 0 ? w->truth : v->least;
    w->latest_number = w->latest_number != 0 ? NUMBER_BEFORE : 0;
    w->snapshot.number = w->snapshot.number != 0 ? NUMBER_AT_REQUEST : 0;
    search_add(&m->search, w);
}

/* A node refuses a position that shows a newer map than its own. */
static void resume_step(struct model *m, struct world w, int map)
{
    struct watcher *v = &w.watcher;
    int to = m->scenario.destination;

    if ((v->pos[C] != 0 && map < MOVE_ADDED) ||
        ((entries_upto(&w, to, v->pos[to]) & ACQUIRE) != 0 && map < MOVE_SWITCHED)) {
        return;
    }
    v->map = (uint8_t)map;
    if (!cut_fits(m, v, v->cut) && m->bug != BUG_TARGET_UNCHECKED) {
        memset(v->cut, 0, GROUPS);
    }
    watch_reopen(m, &w);
}

static void watch_steps_add(struct model *m, const struct world *w)
{
    const struct watcher *v = &w->watcher;
    struct world next = *w;

    for (int g = A; g < GROUPS; g++) {
        int last = map_has(m, v->map, g) ? rev_last(w, g) : 0;

        for (int rev = v->pos[g] + 1; rev <= last; rev++) {
            answer_steps_add(m, w, g, rev);
        }
    }
    (v->cut[B] == 0 ? take_step : mark_step)(m, *w);
    for (int map = MOVE_NEW; map <= w->move; map++) {
        if (map_exists(m, w, map) && map > v->map) {
            map_step(m, *w, map);
        }
        if (map_exists(m, w, map) && m->scenario.has_resumes && v->is_owed) {
            resume_step(m, *w, map);
        }
    }
    if (m->scenario.has_requests) {
        memset(next.watcher.cut, 0, GROUPS);
        watch_reopen(m, &next);
    }
}

/* ---- the search ---- */

/* A failed snapshot makes the watch wait for the next one. */
static void failure_add(struct model *m, struct world w)
{
    if (w.snapshot.number != 0 && (m->scenario.entries & NEW_TERM) != 0) {
        w.snapshot = (struct snapshot){0};
        w.watcher.awaits_snapshot = false;
        search_add(&m->search, &w);
    }
}

/* The client has a mark with all writes, or must read the keys again. */
static bool is_final(const struct model *m, const struct world *w)
{
    const struct watcher *v = &w->watcher;

    return has_ended(w) ||
           (v->copy == (m->scenario.entries & WRITES) && !v->is_owed && v->cut[B] == 0);
}

static void liveness_check(struct model *m)
{
    struct search *s = &m->search;
    bool *is_live, has_changed = true;
    struct world w;

    assert_true(s->count > 0);
    is_live = calloc(s->count, sizeof *is_live);
    assert_non_null(is_live);
    for (uint32_t i = 0; i < s->count; i++) {
        is_live[i] = is_final(m, memcpy(&w, &s->states[i * s->words], sizeof w));
    }
    while (has_changed) {
        has_changed = false;
        for (size_t i = m->steps_count; i > 0; i--) {
            const uint32_t *ends = m->steps[i - 1];

            if (!is_live[ends[0]] && is_live[ends[1]]) {
                is_live[ends[0]] = has_changed = true;
            }
        }
    }
    search_require(s, memchr(is_live, false, s->count) == NULL, STUCK);
    free(is_live);
}

/* Returns the first violation or NULL, and adds to the number of states. */
static const char *model_run(enum bug bug, struct scenario scenario,
                             uint32_t *io_states)
{
    struct model m = {.bug = bug, .scenario = scenario};
    struct world w = {.existed = 1, .watcher.pos = {[A] = 1, [B] = 1}};

    search_init(&m.search, sizeof w);
    search_add(&m.search, &w);
    while (search_next(&m.search, &w)) {
        if (has_ended(&w)) {
            continue;
        }
        for (int entry = PUT_A; entry <= NEW_TERM; entry *= 2) {
            entry_step(&m, w, (uint8_t)entry);
        }
        move_step(&m, w);
        snapshot_steps_add(&m, &w);
        watch_steps_add(&m, &w);
        failure_add(&m, w);
    }
    if (m.search.violation == NULL) {
        liveness_check(&m);
    }
    free(m.steps);
    search_close(&m.search);
    *io_states += m.search.count;
    return m.search.violation;
}

enum scenario_name {
    PUTS,
    TRANSACTION,
    REQUESTS,
    NEW_GROUP,
    RETIRED_GROUP,
    SHARED_GROUP,
};

static const struct scenario scenarios[] = {
    [PUTS] = {PUT_A | PUT_B, A, .has_rounds = true},
    [TRANSACTION] = {PUT_B | TXN_A | TXN_B, A, .has_rounds = true, .has_resumes = true},
    [REQUESTS] = {PUT_B | NEW_TERM, A, .has_rounds = true, .has_requests = true},
    [NEW_GROUP] = {TXN_A | TXN_B, C, .has_requests = true, .has_resumes = true},
    [RETIRED_GROUP] = {PUT_B | NEW_TERM, B},
    [SHARED_GROUP] = {TXN_A | TXN_B, B},
    {WRITES, A, true, true, true, .is_large = true},
    {PUT_A | PUT_B, C, .has_rounds = true, .is_large = true},
    {PUT_A | PUT_B, C, .has_requests = true, .has_resumes = true, .is_large = true},
    {TXN_A | TXN_B, B, .has_rounds = true, .is_large = true},
};

static void the_rules_hold_in_every_state(void **state)
{
    uint32_t states = 0;

    (void)state;
    for (size_t i = 0; i < sizeof scenarios / sizeof *scenarios; i++) {
        if (!scenarios[i].is_large || fault_sample_ratio() == 1) {
            assert_violation(BUG_NONE, model_run(BUG_NONE, scenarios[i], &states),
                             NULL);
        }
    }
    print_message("%u states\n", states);
    assert_true(states > 10000);
}

static void each_rule_is_needed(void **state)
{
    static const struct {
        enum scenario_name scenario;
        const char *violation;
    } rows[BUGS_COUNT] = {
        [BUG_DELIVERS_BEYOND_CUT] = {TRANSACTION, WRONG},
        [BUG_POSITION_PASSES_CUT] = {TRANSACTION, WRONG},
        [BUG_TAKES_CUT_BEHIND] = {TRANSACTION, WRONG},
        [BUG_CUT_LACKS_GROUP] = {NEW_GROUP, WRONG},
        [BUG_CUT_HAS_OTHER_GROUP] = {RETIRED_GROUP, STUCK},
        [BUG_CUT_SURVIVES_MAP] = {NEW_GROUP, WRONG},
        [BUG_TARGET_UNCHECKED] = {NEW_GROUP, WRONG},
        [BUG_IN_FLIGHT_IS_LATER] = {REQUESTS, STALE},
        [BUG_MARKS_EARLY] = {TRANSACTION, WRONG},
        [BUG_ADVANCES_WHILE_WAITING] = {REQUESTS, STARVES},
        [BUG_ONE_ROUND] = {PUTS, WRONG},
        [BUG_IGNORES_LOCKS] = {TRANSACTION, WRONG},
        [BUG_IGNORES_VERSIONS] = {NEW_GROUP, WRONG},
        [BUG_OMITS_ACROSS_CUT] = {TRANSACTION, WRONG},
        [BUG_ANSWER_FOR_OTHER_CUT] = {TRANSACTION, WRONG},
        [BUG_OMITS_FOR_OTHER_KEY] = {SHARED_GROUP, WRONG},
        [BUG_OMITS_FOR_LATER_ANSWER] = {TRANSACTION, WRONG},
    };
    uint32_t states = 0;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(
            bug, model_run((enum bug)bug, scenarios[rows[bug].scenario], &states),
            rows[bug].violation);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rules_hold_in_every_state),
        cmocka_unit_test(each_rule_is_needed),
    };

    return cmocka_run_group_tests_name("server/mark_model", tests, NULL, NULL);
}
