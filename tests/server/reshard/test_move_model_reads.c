/* tests/server/reshard/test_move_model_reads.c - a model of reads and watches during
 * moves.
 *
 * One slot is written and moved among three groups, in every history of STEPS steps.
 * Group 2 is added by its first move. A node may have any map of the history, and its
 * replicas may lag independently of that map and of each other.
 *
 * A session read never returns an older value than the session has seen. A range covers
 * the slot exactly once. A watch delivers each write once and in order, or it fails; no
 * event is missed silently.
 *
 * A session token or watch position has one revision for each group that it names. It
 * passes the token test if each revision is less than the revision gap ahead of what
 * the node knows of that group under its map.
 * Tier: ci */
#include "server/apply/move_rule.h"
#include "tests/server/model_search.h"

enum {
    GROUPS = 3,
    ADDED = 2,
    STEPS = 5,
    SCRIPTS = 3 * 3 * 3 * 3 * 3,
    GAP = 3, /* Stands for MOVE_REV_GAP, so that a revision fits in a byte. */
};

enum bug {
    BUG_NONE,
    BUG_NO_TOKEN_TEST,
    BUG_NO_GAP,
    BUG_READ_AT_OTHER_VERSION,
    BUG_RANGE_IGNORES_VERSIONS,
    BUG_MISSING_MEANS_NOW,
    BUG_DESTINATION_DOES_NOT_WAIT,
    BUG_POSITION_NOT_CHECKED,
    BUG_PARTS_START_SEPARATELY,
    BUG_PART_WAITS_FOR_ALL,
    BUG_OLD_WATCH_OMITS_GROUP,
    BUG_OLD_WATCH_CROSSES,
};

enum subject {
    SUBJECT_SESSION,
    SUBJECT_RANGE,
    SUBJECT_KEY_WATCH,
    SUBJECT_NODE_WATCH, /* All groups on one node. */
    SUBJECT_PARTS,     /* One part for each group, with the options group and layout. */
    SUBJECT_OLD_PARTS, /* The option group without layout. */
    SUBJECTS_COUNT,
};

static const char OLDER[] = "a session read returns an older value";
static const char COVER[] = "a range misses or repeats the slot";
static const char ORDER[] = "an event is missed, repeated or out of order";
static const char MISSED[] = "a watch is idle without having delivered a write";
static const char STUCK[] = "a watch cannot follow the slot";

enum entry_kind {
    ENTRY_START,
    ENTRY_WRITE,
    ENTRY_RELEASE,
    ENTRY_ACQUIRE
};

/* A group's state after an entry. */
struct entry {
    enum entry_kind kind;
    uint8_t rev, version;
    bool owns;
    uint8_t value;               /* The number of writes so far, in all groups. */
    uint8_t source, release_rev; /* Of ACQUIRE. */
};

struct map {
    int owner, groups_count;
    uint8_t versions[GROUPS];
};

struct model {
    struct entry logs[GROUPS][1 + STEPS + 1]; /* Revision 0 ends a log. */
    struct map maps[1 + STEPS];               /* The index is the layout. */
    int maps_count, writes;
    enum subject subject;
    enum bug bug;
    struct search search;
    uint32_t cases;
};

struct watch {
    uint8_t pos[GROUPS]; /* 0: the position does not name the group. */
    uint8_t value;       /* The latest that the client knows. */
    uint8_t layout;      /* Of the client's map, if it watches in parts. */
    uint8_t delivered;   /* Old parts. Bit v: the write of value v. */
    uint8_t unused[2];
};

/* ---- histories ---- */

/* Each base-3 digit of `script` names a group: the owner for a write, or the
 * destination of a move. */
static void history_make(struct model *m, const uint8_t *first_revs, int script)
{
    struct entry *last[GROUPS];

    memset(m->logs, 0, sizeof m->logs);
    for (int g = 0; g < GROUPS; g++) {
        last[g] = m->logs[g];
        *last[g] = (struct entry){.rev = first_revs[g], .owns = g == 0};
    }
    m->maps[0] = (struct map){.groups_count = ADDED};
    m->maps_count = 1;
    m->writes = 0;
    for (int step = 0; step < STEPS; step++, script /= GROUPS) {
        struct map map = m->maps[m->maps_count - 1];
        int from = map.owner, to = script % GROUPS;
        struct entry e = *last[from];

        e.rev++;
        e.kind = ENTRY_WRITE;
        if (to == from) {
            e.value = (uint8_t)++m->writes;
            *++last[to] = e;
            continue;
        }
        e.kind = ENTRY_RELEASE;
        e.version = map.versions[from] = map.versions[to] = (uint8_t)m->maps_count;
        e.owns = false;
        *++last[from] = e;
        e.kind = ENTRY_ACQUIRE;
        e.owns = true;
        e.source = (uint8_t)from;
        e.release_rev = e.rev;
        e.rev = (uint8_t)(move_rule_acquire_rev(e.rev, last[to]->rev) - MOVE_REV_GAP +
                          (m->bug == BUG_NO_GAP ? 1 : GAP));
        *++last[to] = e;
        map.owner = to;
        map.groups_count = to == ADDED ? GROUPS : map.groups_count;
        m->maps[m->maps_count++] = map;
    }
}

/* The last entry of group g that a node with this map can know. */
static const struct entry *known(const struct model *m, const struct map *map, int g)
{
    const struct entry *e = m->logs[g];

    while (e[1].rev != 0 && e[1].version <= map->versions[g]) {
        e++;
    }
    return e;
}

/* The first or last ACQUIRE of group g under this map, or NULL. */
static const struct entry *acquire_find(const struct model *m, const struct map *map,
                                        int g, bool is_first)
{
    const struct entry *found = NULL;

    for (const struct entry *e = m->logs[g]; e->rev != 0; e++) {
        if (e->kind == ENTRY_ACQUIRE && e->version <= map->versions[g] &&
            (found == NULL || !is_first)) {
            found = e;
        }
    }
    return found;
}

static const struct entry *entry_after(const struct model *m, int g, int rev)
{
    for (const struct entry *e = m->logs[g]; e->rev != 0; e++) {
        if (e->rev > rev) {
            return e;
        }
    }
    return NULL;
}

static bool token_passes(const struct model *m, const struct map *map,
                         const uint8_t *token)
{
    for (int g = 0; g < GROUPS && m->bug != BUG_NO_TOKEN_TEST; g++) {
        if (token[g] != 0 &&
            (g >= map->groups_count || token[g] >= known(m, map, g)->rev + GAP)) {
            return false;
        }
    }
    return true;
}

/* ---- reads ---- */

static void session_check(struct model *m, const struct map *map, int g)
{
    for (const struct entry *seen = m->logs[g]; seen->rev != 0; seen++) {
        uint8_t token[GROUPS] = {0};

        token[g] = seen->rev;
        for (const struct entry *replica = m->logs[map->owner]; replica->rev != 0;
             replica++) {
            m->cases++;
            if (seen->owns && replica->owns && replica->rev >= token[map->owner] &&
                (replica->version == map->versions[map->owner] ||
                 m->bug == BUG_READ_AT_OTHER_VERSION) &&
                token_passes(m, map, token)) {
                search_require(&m->search, replica->value >= seen->value, OLDER);
            }
        }
    }
}

/* Tries every reply of the groups from g on. `owners` counts the earlier replies. */
static void range_check(struct model *m, const struct map *map, int g, int owners,
                        bool is_accepted)
{
    if (g == map->groups_count) {
        m->cases++;
        search_require(&m->search, !is_accepted || owners == 1, COVER);
        return;
    }
    for (const struct entry *e = m->logs[g]; e->rev != 0; e++) {
        range_check(m, map, g + 1, owners + e->owns,
                    is_accepted && (e->version == map->versions[g] ||
                                    m->bug == BUG_RANGE_IGNORES_VERSIONS));
    }
}

/* ---- opening a watch ---- */

/* Where a group starts that a position does not name. */
static uint8_t missing_start(const struct model *m, const struct map *map, int g)
{
    const struct entry *e = acquire_find(m, map, g, true);

    return e != NULL && m->bug != BUG_MISSING_MEANS_NOW ? (uint8_t)(e->rev - 1)
                                                        : known(m, map, g)->rev;
}

/* A session token can be past an ACQUIRE but before its RELEASE. A watch from there
 * would deliver the source's older writes after the client has read newer ones. */
static bool is_ordered(const struct model *m, const uint8_t *pos)
{
    for (int g = 0; g < GROUPS && m->bug != BUG_POSITION_NOT_CHECKED; g++) {
        for (const struct entry *e = m->logs[g]; e->rev != 0; e++) {
            if (e->kind == ENTRY_ACQUIRE && e->rev <= pos[g] &&
                pos[e->source] < e->release_rev) {
                return false;
            }
        }
    }
    return true;
}

/* Chooses the one group that serves a watch of one key. */
static bool key_open(const struct model *m, const struct map *map, uint8_t *io_pos)
{
    const struct entry *e = acquire_find(m, map, map->owner, false);
    int g = map->owner;
    uint8_t rev;

    if (e == NULL || io_pos[g] >= e->rev) {
        rev = io_pos[g] != 0 ? io_pos[g] : known(m, map, g)->rev;
    } else if (io_pos[e->source] >= e->release_rev) {
        rev = e->rev;
    } else {
        g = e->source;
        rev = io_pos[g];
        e = acquire_find(m, map, g, false);
        if (rev == 0 || (e != NULL && e->rev > rev)) {
            return false;
        }
    }
    memset(io_pos, 0, GROUPS);
    io_pos[g] = rev;
    return true;
}

/* Opens or resumes a watch at a node with this map, unless the node refuses. */
static void watch_open(struct model *m, int layout, struct watch w)
{
    const struct map *map = &m->maps[layout];

    if (!token_passes(m, map, w.pos)) {
        return;
    }
    if (m->subject == SUBJECT_KEY_WATCH) {
        if (key_open(m, map, w.pos)) {
            search_add(&m->search, &w);
        }
        return;
    }
    if (m->subject == SUBJECT_PARTS) {
        /* A part's node cannot tell where the other groups will start. */
        if (!is_ordered(m, w.pos)) {
            return;
        }
        w.layout = (uint8_t)layout;
    }
    for (int g = 0; g < GROUPS; g++) {
        w.pos[g] = g >= map->groups_count ? 0
                   : w.pos[g] != 0        ? w.pos[g]
                                          : missing_start(m, map, g);
    }
    if (is_ordered(m, w.pos)) {
        search_add(&m->search, &w);
    }
}

/* Opens a watch from each token that reads in the groups from g on can produce. */
static void token_starts(struct model *m, int g, struct watch w)
{
    if (g == GROUPS) {
        for (int layout = 0; layout < m->maps_count; layout++) {
            if ((w.pos[0] | w.pos[1] | w.pos[2]) != 0) {
                watch_open(m, layout, w);
            }
        }
        return;
    }
    token_starts(m, g + 1, w);
    for (const struct entry *e = m->logs[g]; e->rev != 0; e++) {
        if (e->owns) {
            struct watch next = w;

            next.pos[g] = e->rev;
            next.value = KV_MAX(w.value, e->value);
            token_starts(m, g + 1, next);
        }
    }
}

/* Opens a watch without a position. All its parts start under one layout. */
static void now_starts(struct model *m, int layout)
{
    const struct map *map = &m->maps[layout];
    struct watch w = {.layout = m->subject == SUBJECT_PARTS ? (uint8_t)layout : 0};

    for (int g = 0; g < map->groups_count && m->subject != SUBJECT_KEY_WATCH; g++) {
        w.pos[g] = m->bug == BUG_PARTS_START_SEPARATELY ? missing_start(m, map, g)
                                                        : known(m, map, g)->rev;
    }
    for (const struct entry *e = m->logs[map->owner]; e->rev != 0; e++) {
        if (e->version == map->versions[map->owner]) {
            w.pos[map->owner] = e->rev;
            w.value = e->value;
            search_add(&m->search, &w);
        }
    }
}

/* ---- running a watch ---- */

/* May the watch pass entry e, the next one of its group? */
static bool may_pass(const struct model *m, const struct watch *w,
                     const struct entry *e)
{
    if (m->subject == SUBJECT_PARTS && e->version > w->layout) {
        return false; /* The part ends before the handoff, and the client rebuilds. */
    }
    do {
        if (e->kind == ENTRY_ACQUIRE && w->pos[e->source] < e->release_rev) {
            return m->bug == BUG_DESTINATION_DOES_NOT_WAIT;
        }
    } while (m->bug == BUG_PART_WAITS_FOR_ALL && (++e)->rev != 0);
    return true;
}

/* Explores the queued watches at nodes with `first_layout` or a later one. Returns the
 * highest value that is delivered. */
static int watches_run(struct model *m, int first_layout)
{
    int highest = 0, owner = m->maps[m->maps_count - 1].owner;

    for (struct watch w; search_next(&m->search, &w);) {
        bool is_idle = entry_after(m, owner, w.pos[owner]) == NULL;

        search_require(&m->search, !is_idle || w.value == m->writes, MISSED);
        highest = KV_MAX(highest, w.value);
        for (int layout = first_layout; layout < m->maps_count; layout++) {
            watch_open(m, layout, w);
        }
        for (int g = 0; g < GROUPS; g++) {
            const struct entry *e = w.pos[g] != 0 ? entry_after(m, g, w.pos[g]) : NULL;
            struct watch next = w;

            if (e == NULL || !may_pass(m, &w, e)) {
                continue;
            }
            if (e->kind == ENTRY_WRITE) {
                search_require(&m->search, e->value == ++next.value, ORDER);
            }
            next.pos[g] = e->rev;
            search_add(&m->search, &next);
        }
    }
    return highest;
}

static void watches_check(struct model *m)
{
    bool is_key = m->subject == SUBJECT_KEY_WATCH;
    struct watch start = {.pos = {m->logs[0][0].rev, is_key ? 0 : m->logs[1][0].rev}};
    /* A watch of one key can be two moves behind the map, which is COMPACTED. */
    int first_layout = is_key ? 0 : m->maps_count - 1;

    watch_open(m, first_layout, start);
    search_require(&m->search, watches_run(m, first_layout) == m->writes, STUCK);
    m->search.taken = 0; /* The same states again, at nodes with any map. */
    token_starts(m, 0, (struct watch){0});
    for (int layout = 0; layout < m->maps_count; layout++) {
        now_starts(m, layout);
    }
    watches_run(m, 0);
}

/* ---- old clients that watch group by group ---- */

/* Each part opens at its own node. A node that knows of an added group refuses. Only
 * writes after the last part has opened, those above `value`, must be delivered. */
static void old_part_open(struct model *m, const struct watch *w, int g)
{
    for (int layout = 0; layout < m->maps_count; layout++) {
        const struct map *map = &m->maps[layout];

        if (g >= map->groups_count ||
            (map->groups_count > ADDED && m->bug != BUG_OLD_WATCH_OMITS_GROUP)) {
            continue;
        }
        for (const struct entry *e = m->logs[g]; e->rev != 0; e++) {
            struct watch next = *w;

            next.pos[g] = e->rev;
            next.value = KV_MAX(w->value, e->value);
            if (e->version == map->versions[g]) {
                search_add(&m->search, &next);
            }
        }
    }
}

/* Were all writes delivered that follow the opening, up to the value `last`? */
static bool is_delivered(const struct watch *w, int last)
{
    for (int value = w->value + 1; value <= last; value++) {
        if ((w->delivered >> value & 1) == 0) {
            return false;
        }
    }
    return true;
}

static void old_parts_step(struct model *m, const struct watch *w)
{
    int groups_count = m->maps[w->layout].groups_count;
    bool is_open = memchr(w->pos, 0, (size_t)groups_count) == NULL;
    bool is_idle = is_open;

    for (int g = 0; g < groups_count; g++) {
        const struct entry *e = entry_after(m, g, w->pos[g]);
        struct watch next = *w;

        if (w->pos[g] == 0) {
            old_part_open(m, w, g);
            continue;
        }
        is_idle &= e == NULL;
        if (e == NULL || (e->kind != ENTRY_WRITE && m->bug != BUG_OLD_WATCH_CROSSES)) {
            continue; /* At a handoff the whole watch ends with an error. */
        }
        if (e->kind == ENTRY_WRITE) {
            search_require(&m->search, !is_open || is_delivered(w, e->value - 1),
                           ORDER);
            next.delivered |= (uint8_t)(1 << e->value);
        }
        next.pos[g] = e->rev;
        search_add(&m->search, &next);
    }
    search_require(&m->search, !is_idle || is_delivered(w, m->writes), MISSED);
}

static void old_parts_check(struct model *m)
{
    struct watch w = {0};

    for (; w.layout < m->maps_count; w.layout++) {
        search_add(&m->search, &w);
    }
    while (search_next(&m->search, &w)) {
        old_parts_step(m, &w);
    }
}

/* ---- all histories ---- */

static void history_check(struct model *m)
{
    if (m->subject == SUBJECT_OLD_PARTS) {
        old_parts_check(m);
    } else if (m->subject >= SUBJECT_KEY_WATCH) {
        watches_check(m);
    }
    for (const struct map *map = m->maps; map < m->maps + m->maps_count; map++) {
        for (int g = 0; g < GROUPS && m->subject == SUBJECT_SESSION; g++) {
            session_check(m, map, g);
        }
        if (m->subject == SUBJECT_RANGE) {
            range_check(m, map, 0, 0, true);
        }
    }
}

/* Returns the first violation, or NULL. */
static const char *explore(enum subject subject, enum bug bug, uint32_t *out_states)
{
    static const uint8_t first_revs[][GROUPS] = {{1, 20, 10}, {20, 1, 40}};
    struct model m = {.subject = subject, .bug = bug};

    for (int i = 0; i < 2 * SCRIPTS && m.search.violation == NULL; i++) {
        history_make(&m, first_revs[i / SCRIPTS], i % SCRIPTS);
        search_init(&m.search, sizeof(struct watch));
        history_check(&m);
        search_close(&m.search);
        m.cases += m.search.count;
    }
    *out_states = m.cases;
    return m.search.violation;
}

static void guarantees_hold_in_every_history(void **state)
{
    static const char *const names[SUBJECTS_COUNT] = {
        "session reads",       "ranges",         "watch of one key",
        "watch of all groups", "watch in parts", "watch in parts, old client"};

    (void)state;
    for (int subject = 0; subject < SUBJECTS_COUNT; subject++) {
        uint32_t states;
        const char *violation = explore((enum subject)subject, BUG_NONE, &states);

        print_message("%s: %u states\n", names[subject], states);
        assert_violation(BUG_NONE, violation, NULL);
    }
}

static void each_planted_bug_is_found(void **state)
{
    static const struct {
        enum bug bug;
        enum subject subject;
        const char *violation;
    } cases[] = {
        {BUG_NO_TOKEN_TEST, SUBJECT_SESSION, OLDER},
        {BUG_NO_GAP, SUBJECT_SESSION, OLDER},
        {BUG_READ_AT_OTHER_VERSION, SUBJECT_SESSION, OLDER},
        {BUG_RANGE_IGNORES_VERSIONS, SUBJECT_RANGE, COVER},
        {BUG_NO_TOKEN_TEST, SUBJECT_KEY_WATCH, ORDER},
        {BUG_MISSING_MEANS_NOW, SUBJECT_NODE_WATCH, STUCK},
        {BUG_MISSING_MEANS_NOW, SUBJECT_PARTS, STUCK},
        {BUG_DESTINATION_DOES_NOT_WAIT, SUBJECT_NODE_WATCH, ORDER},
        {BUG_DESTINATION_DOES_NOT_WAIT, SUBJECT_PARTS, ORDER},
        {BUG_POSITION_NOT_CHECKED, SUBJECT_NODE_WATCH, ORDER},
        {BUG_POSITION_NOT_CHECKED, SUBJECT_PARTS, ORDER},
        {BUG_PARTS_START_SEPARATELY, SUBJECT_PARTS, ORDER},
        {BUG_PART_WAITS_FOR_ALL, SUBJECT_PARTS, STUCK},
        {BUG_OLD_WATCH_OMITS_GROUP, SUBJECT_OLD_PARTS, MISSED},
        {BUG_OLD_WATCH_CROSSES, SUBJECT_OLD_PARTS, ORDER},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        uint32_t states;

        assert_violation(cases[i].bug, explore(cases[i].subject, cases[i].bug, &states),
                         cases[i].violation);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(guarantees_hold_in_every_history),
        cmocka_unit_test(each_planted_bug_is_found),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/move_model_reads", tests, NULL, NULL);
}
