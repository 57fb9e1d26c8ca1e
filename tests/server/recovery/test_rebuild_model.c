/* tests/server/recovery/test_rebuild_model.c - every order of events around a rebuild.
 *
 * One node has two groups and one note, which it may act on once its write returns: a
 * suspicion of a rollback, say, or a generation. The search interleaves the durable
 * steps of storage/notes_copy.c and storage/state_rebuild.c with crashes, further
 * damage, loss of log/notes, runs of a release that keeps no copy, and peers that come
 * and go. The decisions are those of rebuild_rule.c. Each planted bug must be found. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "server/recovery/rebuild_rule.h"

enum {
    GROUPS = 2,
    ALL = (1 << GROUPS) - 1,
    NOTE_MAX = 2, /* The note is a version number. */
    SEEN_MAX = 1 << 21,
    NOW_MS = 2 * REBUILD_WINDOW_MS,
};

enum bug {
    BUG_NONE,
    BUG_TRUSTS_OLD_COPY,  /* The copy is current although an older release has run. */
    BUG_FLAG_BEFORE_COPY, /* The boot is counted before the copy is written. */
    BUG_ACTS_BEFORE_COPY, /* A note's write returns before the rename. */
    BUG_PARTIAL_WINS,     /* A partial copy overwrites the notes of the state. */
    BUG_KEEPS_PLACE,      /* Lost notes do not make the directory a copy. */
    BUG_PROVISIONAL_RUNS, /* Groups take snapshots before the file is set aside. */
    BUG_IGNORES_PEERS,    /* The file is set aside without asking. */
    BUG_DELETES_EARLY,    /* It is deleted as soon as the peers have reported. */
    BUG_NEVER_STOPS,
    BUGS_COUNT,
};

enum copy {
    COPY_NONE,
    COPY_WHOLE,
    COPY_PARTIAL
};

enum step {
    DOWN,
    OPEN_PLACE, /* The steps of an open. */
    OPEN_COPY,
    OPEN_FLAG,
    RUNS,
    NOTE_RENAME,
    ASIDE_RENAME, /* REPAIRED has its line, and the file its second name. */
    ASIDE_COMPLETE,
    STOPPED,
};

struct model {
    /* Durable. Sets of groups are bits. */
    uint8_t state_note, state_groups, is_damaged; /* state/data.mdb */
    uint8_t aside_groups, aside_files;
    uint8_t is_linked; /* One of those files is still state/data.mdb. */
    uint8_t repairs;
    uint8_t copy, copy_note, has_flag;
    uint8_t is_suspected; /* Its place has changed. */
    /* In the process. */
    uint8_t step, is_provisional, provisional_note;
    /* Outside. */
    uint8_t peers;     /* Groups that a peer can supply now. */
    uint8_t confirmed; /* Those for which one could, when the rebuild was decided. */
    uint8_t acted;     /* The newest note that the node has acted on. */
    uint8_t lost_note;
    uint8_t lost_back; /* Groups whose log no longer matches state/data.mdb. */
};

struct search {
    enum bug bug;
    struct model *states; /* In the order of discovery. */
    uint32_t *slots;      /* A hash table of their indexes plus one. */
    uint32_t count;
    const char *violation;
    uint32_t finished, stopped;
};

static uint8_t *note_in_use(struct model *m)
{
    return m->is_provisional ? &m->provisional_note : &m->state_note;
}

static const char *violation_of(struct model *m)
{
    if (m->step == RUNS && *note_in_use(m) < m->acted && !m->is_suspected) {
        return "a note went back, and the node does not suspect a rollback";
    }
    if (m->lost_note) {
        return "the copy replaced a newer note of the state";
    }
    if ((m->state_groups | m->aside_groups) != ALL) {
        return "no local file has one of the groups";
    }
    if (m->lost_back != 0) {
        return "the log has left a file that is not set aside";
    }
    if (m->is_linked && m->confirmed != ALL) {
        return "the file is set aside without the peers";
    }
    return m->repairs > STORE_REPAIRS_KEPT ? "the rebuilds do not end" : NULL;
}

static void visit(struct search *s, struct model m)
{
    uint32_t at = 2166136261u;

    for (size_t i = 0; i < sizeof m; i++) {
        at = (at ^ ((const uint8_t *)&m)[i]) * 16777619u;
    }
    for (at %= SEEN_MAX; s->slots[at] != 0; at = (at + 1) % SEEN_MAX) {
        if (memcmp(&s->states[s->slots[at] - 1], &m, sizeof m) == 0) {
            return;
        }
    }
    assert_true(s->count < SEEN_MAX / 2);
    s->states[s->count++] = m;
    s->slots[at] = s->count;
    s->violation = s->violation != NULL ? s->violation : violation_of(&m);
}

/* ---- starting ---- */

static void open_begin(struct search *s, struct model m, bool is_provisional)
{
    bool is_whole =
        m.copy == COPY_WHOLE ||
        (m.copy == COPY_PARTIAL && (is_provisional || s->bug == BUG_PARTIAL_WINS));
    bool is_current = is_whole && (m.has_flag || s->bug == BUG_TRUSTS_OLD_COPY);
    uint8_t before = m.state_note;

    m.is_provisional = is_provisional;
    if (is_current || is_provisional) {
        *note_in_use(&m) = m.copy == COPY_NONE ? 0 : m.copy_note;
    }
    m.lost_note = m.state_note < KV_MIN(before, m.acted);
    m.has_flag |= s->bug == BUG_FLAG_BEFORE_COPY;
    m.step = is_current ? OPEN_FLAG : OPEN_PLACE;
    visit(s, m);
}

static enum step start_step(const struct search *s, const struct model *m)
{
    struct store_rebuild store = {.is_provisional = true,
                                  .damaged_files = m->aside_files,
                                  .repairs = (uint32_t)(m->repairs - m->is_linked)};

    for (uint32_t i = 0; i < store.repairs && s->bug != BUG_NEVER_STOPS; i++) {
        store.repaired_at_ms[i] = NOW_MS;
    }
    if (m->is_provisional &&
        rebuild_start_decide(&store, false, NOW_MS) == REBUILD_START_STOP) {
        return STOPPED;
    }
    return RUNS;
}

static void down_expand(struct search *s, struct model m)
{
    open_begin(s, m, m.is_damaged);
    open_begin(s, m, false); /* --keep-damaged-state */
    /* An older release. It would not see the notes of a provisional run. */
    if (m.state_note >= m.acted && m.state_note < NOTE_MAX) {
        m.has_flag = false;
        m.acted = ++m.state_note;
        visit(s, m);
    }
}

/* ---- running ---- */

static void decision_take(struct search *s, struct model m)
{
    uint8_t there = m.is_provisional ? m.peers : m.state_groups;
    struct rebuild_facts facts = {.is_provisional = m.is_provisional,
                                  .has_damaged_files = m.aside_files > 0,
                                  .is_oriented = true};

    there |= s->bug == BUG_IGNORES_PEERS && m.is_provisional ? ALL : 0;
    there |= s->bug == BUG_DELETES_EARLY ? m.peers : 0;
    facts.groups_missing = (uint32_t)__builtin_popcount(ALL & ~there);
    if (rebuild_step_decide(&facts) == REBUILD_SET_ASIDE) {
        if (!m.is_linked) {
            m.repairs++;
            m.aside_files++;
        }
        m.aside_groups |= m.state_groups;
        m.is_linked = true;
        m.confirmed = m.peers;
        m.step = ASIDE_RENAME;
    } else if (rebuild_step_decide(&facts) == REBUILD_FINISH) {
        m.aside_groups = m.aside_files = m.is_linked = 0;
        s->finished++;
    }
    visit(s, m);
}

static void runs_expand(struct search *s, struct model m)
{
    struct model next;

    /* The node acts on what it has loaded. A suspected one relearns the rest. */
    if (m.is_suspected && !m.is_provisional) {
        m.acted = m.state_note;
    }
    m.acted = KV_MAX(m.acted, *note_in_use(&m));
    next = m;
    decision_take(s, m);
    if (m.acted < NOTE_MAX) {
        *note_in_use(&next) = m.acted + 1;
        next.acted = s->bug == BUG_ACTS_BEFORE_COPY ? *note_in_use(&next) : m.acted;
        next.step = NOTE_RENAME;
        visit(s, next);
    }
    for (uint8_t group = 1; (group & ALL) != 0; group <<= 1) { /* A snapshot. */
        next = m;
        if ((m.peers & group) != 0 && !m.is_provisional) {
            next.state_groups |= group;
        } else if ((m.peers & group) != 0 && s->bug == BUG_PROVISIONAL_RUNS) {
            next.lost_back |= group;
        }
        visit(s, next);
    }
}

static void step_take(struct search *s, struct model m)
{
    switch ((enum step)m.step) {
    case DOWN:
        down_expand(s, m);
        return;
    case RUNS:
        runs_expand(s, m);
        return;
    case STOPPED:
        s->stopped++;
        return;
    case OPEN_PLACE:
        m.is_suspected |= m.is_provisional && s->bug != BUG_KEEPS_PLACE;
        m.step = OPEN_COPY;
        break;
    case OPEN_COPY:
        m.copy = m.is_provisional ? COPY_PARTIAL : COPY_WHOLE;
        m.copy_note = *note_in_use(&m);
        m.step = OPEN_FLAG;
        break;
    case OPEN_FLAG:
        m.has_flag = true;
        m.step = start_step(s, &m);
        break;
    case NOTE_RENAME:
        m.acted = m.copy_note = *note_in_use(&m);
        m.copy = m.is_provisional && m.copy != COPY_WHOLE ? COPY_PARTIAL : COPY_WHOLE;
        m.step = RUNS;
        break;
    case ASIDE_RENAME:
        m.state_note = m.provisional_note;
        m.state_groups = m.is_damaged = m.is_linked = 0;
        m.is_provisional = m.provisional_note = 0;
        m.step = ASIDE_COMPLETE;
        break;
    case ASIDE_COMPLETE:
        m.copy = m.copy == COPY_PARTIAL ? COPY_WHOLE : m.copy;
        m.step = RUNS;
        break;
    }
    visit(s, m);
}

/* ---- faults ---- */

static void faults_expand(struct search *s, struct model m)
{
    struct model next = m;

    next.step = DOWN; /* A crash. */
    next.is_provisional = next.provisional_note = 0;
    visit(s, next);
    next.is_damaged = true;
    visit(s, next);
    /* Notes of a provisional run exist only in the copy, so this would be the second
     * fault that the same disk has in one rebuild. */
    if (m.step == DOWN && m.state_note >= m.acted) {
        next = m;
        next.copy = COPY_NONE;
        next.copy_note = 0;
        visit(s, next);
    }
    for (uint8_t group = 1; (group & ALL) != 0; group <<= 1) {
        next = m;
        next.peers ^= group;
        visit(s, next);
    }
}

static struct search search_run(enum bug bug)
{
    struct search s = {.bug = bug,
                       .states = calloc(SEEN_MAX / 2, sizeof *s.states),
                       .slots = calloc(SEEN_MAX, sizeof *s.slots)};

    assert_true(s.states != NULL && s.slots != NULL);
    visit(&s, (struct model){.state_groups = ALL}); /* Of an older release. */
    for (uint32_t i = 0; i < s.count && s.violation == NULL; i++) {
        step_take(&s, s.states[i]);
        faults_expand(&s, s.states[i]);
    }
    free(s.states);
    free(s.slots);
    return s;
}

static void no_order_loses_a_group_or_a_note(void **unused)
{
    struct search s = search_run(BUG_NONE);

    (void)unused;
    if (s.violation != NULL) {
        fail_msg("%s", s.violation);
    }
    assert_true(s.finished > 0);
    assert_true(s.stopped > 0);
    print_message("%u states\n", s.count);
}

static void finds_each_planted_bug(void **unused)
{
    (void)unused;
    for (enum bug bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        if (search_run(bug).violation == NULL) {
            fail_msg("bug %d is not found", bug);
        }
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_order_loses_a_group_or_a_note),
        cmocka_unit_test(finds_each_planted_bug),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/rebuild_model", tests, NULL, NULL);
}
