/* tests/server/txn/test_atomic_read_model.c - explores all states of one attempt of an
 * atomic range (server/txn/atomic_read.h) beside two writers.
 *
 * The keys 0 and 2 lie in one group, and key 1 in the other. The reader uses replicas
 * that lag by any amount, and a base revision may be as old as it likes. A writer puts
 * or deletes one key, or changes a key of each group by two-phase commit, which
 * cross_model.h checks. A read-only transaction or a count is a range without a limit.
 *
 * Safety: an accepted page is the beginning of the state at one moment of the attempt.
 * Progress: a page is rejected only if a writer uses a key that the page covers.
 * Tier: long */
#include "tests/server/model_search.h"

#include "common/base/check.h"

enum {
    GROUPS = 2,
    KEYS = 3,
    WRITERS = 2,
    ENTRIES = 2 * WRITERS,
    NO_KEY = KEYS,
    INITIAL = WRITERS + 1, /* A value. Each writer puts its number plus 1; 0 is none. */
};

enum bug {
    BUG_NONE,
    BUG_LATE_BASE,     /* A group's base is taken after another group was asked. */
    BUG_NO_INDEX,      /* A replica is read before it has applied the read index. */
    BUG_NO_HISTORY,    /* Changes are not reported. */
    BUG_NO_LOCKS,      /* Locks are not reported. */
    BUG_SKIPS_LAST,    /* A change of the page's last key is ignored. */
    BUG_SHORT_PAGE,    /* A page that is not full is checked only up to its last key. */
    BUG_CHECKS_BEYOND, /* A full page is checked up to the end of the range. */
    BUGS_COUNT,
};

static const char impossible[] = "the page never existed during the read";
static const char needless[] = "the read is repeated for a key beyond its page";

struct write {
    uint8_t key; /* NO_KEY: none. */
    bool deletes;
};

/* The group of `decided` coordinates. */
struct writer {
    struct write decided, prepared;
};

struct scenario {
    struct writer writers[WRITERS];
    uint8_t initial; /* A bit for each key that exists. */
    uint8_t limit;
    enum bug bug;
};

enum phase {
    PREPARES,
    DECIDES,
    ENDS,
    DONE,
};

enum reading {
    UNBASED,
    BASED,
    ASKED,
    READ,
};

struct entry {
    uint8_t writer, phase;
};

/* A revision is the number of entries. */
struct group {
    struct entry log[ENTRIES];
    uint8_t committed;
    uint8_t reading, since, index, changed; /* Of the reader. */
    uint8_t padding[3];
};

struct world {
    struct group groups[GROUPS];
    uint8_t phases[WRITERS];
    uint8_t order[WRITERS], order_count; /* The writers by their commit points. */
    bool has_begun;
    uint8_t begin_count; /* Commit points before the read began. */
    uint8_t seen[KEYS];
    uint8_t padding[6];
};

static int group_of(int key)
{
    return key % GROUPS;
}

static void write_apply(struct write w, int writer, uint8_t values[KEYS])
{
    if (w.key != NO_KEY) {
        values[w.key] = (uint8_t)(w.deletes ? 0 : writer + 1);
    }
}

static void values_init(const struct scenario *s, uint8_t values[KEYS])
{
    for (int key = 0; key < KEYS; key++) {
        values[key] = (s->initial >> key & 1) != 0 ? INITIAL : 0;
    }
}

/* ---- writers ---- */

static bool is_locked(const struct scenario *s, const struct world *w, int key, int but)
{
    for (int i = 0; i < WRITERS; i++) {
        if (i != but && s->writers[i].prepared.key == key &&
            (w->phases[i] == DECIDES || w->phases[i] == ENDS)) {
            return true;
        }
    }
    return false;
}

static struct write write_of(const struct scenario *s, struct entry e)
{
    const struct writer *writer = &s->writers[e.writer];

    return e.phase == DECIDES ? writer->decided : writer->prepared;
}

static void writer_step(struct search *search, const struct scenario *s, struct world w,
                        uint8_t writer)
{
    struct entry e = {writer, w.phases[writer]};
    int key = write_of(s, e).key;

    if (e.phase == DONE || (key != NO_KEY && is_locked(s, &w, key, writer))) {
        return;
    }
    if (key != NO_KEY) {
        struct group *g = &w.groups[group_of(key)];

        g->log[g->committed++] = e;
    }
    if (e.phase == DECIDES) {
        w.order[w.order_count++] = writer;
    }
    w.phases[writer]++;
    search_add(search, &w);
}

/* ---- the reader ---- */

/* Reads a group's keys from a replica that has applied so many entries. */
static void replica_read(const struct scenario *s, struct world *w, int id, int applied)
{
    struct group *g = &w->groups[id];
    bool is_changed[KEYS] = {0}, has_lock[KEYS] = {0};
    uint8_t values[KEYS];

    values_init(s, values);
    for (int i = 0; i < applied; i++) {
        struct write write = write_of(s, g->log[i]);

        has_lock[write.key] = g->log[i].phase == PREPARES;
        if (g->log[i].phase != PREPARES) {
            write_apply(write, g->log[i].writer, values);
            is_changed[write.key] = i >= g->since;
        }
    }
    g->changed = NO_KEY;
    for (int key = KEYS - 1; key >= 0; key--) {
        if (group_of(key) != id) {
            continue;
        }
        w->seen[key] = values[key];
        if ((is_changed[key] && s->bug != BUG_NO_HISTORY) ||
            (has_lock[key] && s->bug != BUG_NO_LOCKS)) {
            g->changed = (uint8_t)key;
        }
    }
    g->since = g->index = 0;
}

static void reader_step(struct search *search, const struct scenario *s,
                        const struct world *before, int id)
{
    const struct group *old = &before->groups[id];
    bool has_all_bases = before->groups[1 - id].reading != UNBASED;

    for (uint8_t rev = 0; rev <= old->committed; rev++) {
        struct world w = *before;
        struct group *g = &w.groups[id];

        if (old->reading == UNBASED) {
            g->since = rev;
        } else if (old->reading == BASED &&
                   (has_all_bases || s->bug == BUG_LATE_BASE)) {
            g->index = g->committed;
        } else if (old->reading == ASKED &&
                   (rev >= g->index || s->bug == BUG_NO_INDEX)) {
            replica_read(s, &w, id, rev);
        } else {
            continue;
        }
        if (!w.has_begun) {
            w.has_begun = true;
            w.begin_count = w.order_count;
        }
        g->reading++;
        search_add(search, &w);
    }
}

/* Returns the end of the keys that the page makes a statement about. */
static int page_end(const struct scenario *s, const struct world *w, int *out_last_end)
{
    int count = 0;

    *out_last_end = 0;
    for (int key = 0; key < KEYS && count < s->limit; key++) {
        if (w->seen[key] != 0) {
            count++;
            *out_last_end = key + 1;
        }
    }
    return count == s->limit ? *out_last_end : KEYS;
}

static bool page_existed(const struct scenario *s, const struct world *w, int end)
{
    uint8_t values[KEYS];

    values_init(s, values);
    for (int count = 0;; count++) {
        if (count >= w->begin_count && memcmp(values, w->seen, (size_t)end) == 0) {
            return true;
        }
        if (count == w->order_count) {
            return false;
        }
        write_apply(s->writers[w->order[count]].decided, w->order[count], values);
        write_apply(s->writers[w->order[count]].prepared, w->order[count], values);
    }
}

static bool is_written_below(const struct scenario *s, int end)
{
    for (int i = 0; i < WRITERS; i++) {
        if (s->writers[i].decided.key < end || s->writers[i].prepared.key < end) {
            return true;
        }
    }
    return false;
}

/* Returns true if the page is accepted. */
static bool page_check(struct search *search, const struct scenario *s,
                       const struct world *w)
{
    int last_end, end = page_end(s, w, &last_end), checked = end;

    if (s->bug == BUG_SKIPS_LAST && end == last_end) {
        checked = end - 1;
    } else if (s->bug == BUG_SHORT_PAGE) {
        checked = last_end;
    } else if (s->bug == BUG_CHECKS_BEYOND) {
        checked = KEYS;
    }
    if (KV_MIN(w->groups[0].changed, w->groups[1].changed) < checked) {
        search_require(search, is_written_below(s, end), needless);
        return false;
    }
    search_require(search, page_existed(s, w, end), impossible);
    return true;
}

/* ---- the search ---- */

struct totals {
    uint64_t states, accepted, rejected;
    const char *violation;
};

static void scenario_explore(const struct scenario *s, struct totals *io)
{
    struct world w = {0};
    struct search search;

    search_init(&search, sizeof w);
    search_add(&search, &w);
    while (search_next(&search, &w)) {
        if (w.groups[0].reading == READ && w.groups[1].reading == READ) {
            bool is_accepted = page_check(&search, s, &w);

            io->accepted += is_accepted;
            io->rejected += !is_accepted;
            continue;
        }
        for (int writer = 0; writer < WRITERS; writer++) {
            writer_step(&search, s, w, (uint8_t)writer);
        }
        for (int id = 0; id < GROUPS; id++) {
            reader_step(&search, s, &w, id);
        }
    }
    search_close(&search);
    io->states += search.count;
    io->violation = search.violation;
}

/* Lists every writer of one key, or of one key in each group. Returns their number. */
static int writers_list(struct writer *out)
{
    int count = 0;

    for (int first = 0; first < 2 * KEYS; first++) {
        for (int second = 0; second <= 2 * KEYS; second++) {
            struct writer w = {{(uint8_t)(first / 2), first % 2},
                               {(uint8_t)(second / 2), second % 2}};

            if (w.prepared.key == NO_KEY ||
                group_of(w.prepared.key) != group_of(w.decided.key)) {
                out[count++] = w;
            }
        }
    }
    return count;
}

static struct totals all_explore(enum bug bug)
{
    struct writer writers[2 * KEYS * (2 * KEYS + 1)];
    int count = writers_list(writers);
    struct totals totals = {0};

    for (int pair = 0; pair < count * count; pair++) {
        struct scenario s = {.writers = {writers[pair / count], writers[pair % count]},
                             .bug = bug};

        if (pair / count > pair % count) {
            continue; /* The writers are interchangeable. */
        }
        for (s.initial = 0; s.initial < 1 << KEYS; s.initial++) {
            for (s.limit = 1; s.limit <= KEYS && totals.violation == NULL; s.limit++) {
                scenario_explore(&s, &totals);
            }
        }
    }
    return totals;
}

static void every_accepted_page_is_one_point_in_time(void **state)
{
    struct totals totals = all_explore(BUG_NONE);

    (void)state;
    print_message("%llu states\n", (unsigned long long)totals.states);
    assert_violation(BUG_NONE, totals.violation, NULL);
    assert_true(totals.accepted > 0);
    assert_true(totals.rejected > 0);
}

static void each_rule_is_needed(void **state)
{
    (void)state;
    for (enum bug bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation((int)bug, all_explore(bug).violation,
                         bug == BUG_CHECKS_BEYOND ? needless : impossible);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_accepted_page_is_one_point_in_time),
        cmocka_unit_test(each_rule_is_needed),
    };

    return cmocka_run_group_tests_name("server/atomic_read_model", tests, NULL, NULL);
}
