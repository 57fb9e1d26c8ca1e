/* tests/server/reshard/move_model.h - the search and the groups of test_move_model.c.
 *
 * A state is a struct without implicit padding, because states are compared as bytes.
 * Groups change only through the functions of move_rule.h. */
#ifndef KV_TESTS_SERVER_RESHARD_MOVE_MODEL_H
#define KV_TESTS_SERVER_RESHARD_MOVE_MODEL_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "server/apply/move_rule.h"

enum {
    S,
    D,
    OTHER
}; /* The source, the destination and a third group. */
enum {
    M = 5
}; /* The move's id. */
enum {
    STATES_MAX = 1 << 19,
    EDGES_MAX = 1 << 22,
    CELLS = 2 * STATES_MAX,
    WORDS = 13
};

/* clang-format off */
enum bug {
    NO_BUG, RELEASE_AT_ANY_INDEX, RELEASE_BEFORE_ACK, ACQUIRE_ON_PROPOSAL,
    BEGIN_AFTER_RELEASE, ABORT_WITHOUT_SOURCE, IMPORT_OF_OLD_ATTEMPT,
    NO_PURGE_BETWEEN_ATTEMPTS, DELETES_NOT_TRACKED, RECEIPTS_NOT_COPIED,
    NO_OWNERSHIP_CHECK, PARTS_NOT_DRAINED, NO_ALTERNATE_HASH, RETIRED_WITH_DECISION,
    RETIRED_COORDINATOR_AWAITED, RETIRED_PARTICIPANT_AWAITED, ABORT_ON_OLDER_MAP,
    NO_UNASKED_PURGE, UNSETTLED_GROUP_SERVES, REVISIONS_REUSED, PURGE_ON_QUORUMS,
    HANDOFF_CLEARED_ON_QUORUMS, BEGIN_BEFORE_MAP_STORED, COPY_ON_QUORUMS,
    ABORT_CLEARED_ON_QUORUMS, SETTLE_CLEARS_ON_QUORUMS, SETTLE_IGNORES_DESTINATION,
    ADOPT_TAKES_MOVE, NO_SECOND_COPY, NO_FORCED_ACQUIRE, UNNAMED_MOVE_STAYS_OPEN,
    UNNAMED_ROWS_STAY,
};
/* clang-format on */

static const char TWO_OWNERS[] = "two groups own the slot";
static const char NO_COPY[] = "the slot is released without a complete copy";
static const char WRONG_OWNER[] = "the map does not name the owner";
static const char WRONG_ROWS[] = "a write is lost or applied twice";
static const char WRONG_ANSWER[] = "a committed transaction is reported as failed";
static const char OLD_MESSAGE[] = "an old message takes effect";
static const char OLD_REVISION[] = "a revision is reused";
static const char NO_END[] = "a move or a transaction can never end";

/* ---- the search ---- */

/* A move_state in fewer bytes, and what else a group replicates. */
struct group {
    uint8_t version, ended, move, attempt, batch, is_inbound, hidden;
    uint8_t owns;
    uint8_t rows[3];                    /* The moving slot's rows; 0: absent. */
    uint8_t final_attempt, final_batch; /* Of RELEASE. */
    uint8_t padding[3];
};

struct scenario {
    void (*run)(void);
    uint8_t home;  /* Handoff: the group of the key that does not move. */
    uint8_t first; /* Handoff: the key whose group coordinates. */
    uint8_t rescues, writes;
    uint8_t ahead; /* Rescue: the group whose revisions are far higher. */
};

static struct {
    const struct scenario *scenario;
    enum bug bug;
    const char *violation;
    size_t bytes; /* Of a state. */
    uint32_t count, current, edges_count;
    bool is_progress; /* The steps being added need no client, operator or fault. */
    struct node {
        uint64_t words[WORDS];
        const char *step;
        uint32_t parent, last_edge;
        bool can_end;
    } nodes[STATES_MAX];
    struct {
        uint32_t from, next;
    } edges[EDGES_MAX];
    uint32_t cells[CELLS], queue[STATES_MAX];
} k;

static void require(bool holds, const char *violation)
{
    if (!holds && k.violation == NULL) {
        k.violation = violation;
    }
}

/* Adds a successor of the current state. Nodes and edges are numbered from 1. */
static void add(const void *world, const char *step)
{
    struct node n = {.step = step, .parent = k.current};
    uint64_t hash = 0;

    memcpy(n.words, world, k.bytes);
    for (size_t i = 0; i * 8 < k.bytes; i++) {
        hash = (hash ^ hash >> 29 ^ n.words[i]) * 0x9e3779b97f4a7c15U;
    }
    uint32_t at = (uint32_t)(hash >> 40) % CELLS;
    while (k.cells[at] != 0 &&
           memcmp(k.nodes[k.cells[at]].words, world, k.bytes) != 0) {
        at = (at + 1) % CELLS;
    }
    if (k.cells[at] == 0) {
        assert_true(++k.count < STATES_MAX);
        k.cells[at] = k.count;
        k.nodes[k.count] = n;
    }
    if (k.is_progress && k.cells[at] != k.current) {
        assert_true(++k.edges_count < EDGES_MAX);
        k.edges[k.edges_count].from = k.current;
        k.edges[k.edges_count].next = k.nodes[k.cells[at]].last_edge;
        k.nodes[k.cells[at]].last_edge = k.edges_count;
    }
}

/* Searches breadth first, up to the first violation. `visit` checks a state, adds its
 * successors, and returns whether everything has ended there. */
static void explore(const void *start, size_t bytes, bool (*visit)(const void *))
{
    uint32_t queued = 0;

    assert_true(bytes <= sizeof(k.nodes[0].words));
    memset(k.cells, 0, sizeof(k.cells));
    k.bytes = bytes;
    k.count = k.current = k.edges_count = 0;
    k.violation = NULL;
    k.is_progress = false;
    add(start, "start");
    while (k.violation == NULL && k.current < k.count) {
        struct node *n = &k.nodes[++k.current];

        k.is_progress = true;
        n->can_end = visit(n->words);
        k.queue[queued] = k.current;
        queued += n->can_end;
    }
    while (k.violation == NULL && queued > 0) {
        uint32_t e = k.nodes[k.queue[--queued]].last_edge;

        for (; e != 0; e = k.edges[e].next) {
            if (!k.nodes[k.edges[e].from].can_end) {
                k.nodes[k.edges[e].from].can_end = true;
                k.queue[queued++] = k.edges[e].from;
            }
        }
    }
    for (uint32_t i = 1; k.violation == NULL && i <= k.count; i++) {
        k.current = i;
        require(k.nodes[i].can_end, NO_END);
    }
}

static void print_path(void)
{
    uint32_t length = 0;

    for (uint32_t i = k.current; k.violation != NULL && i != 0; i = k.nodes[i].parent) {
        k.queue[length++] = i;
    }
    while (length > 0) {
        print_message("    %s\n", k.nodes[k.queue[--length]].step);
    }
}

/* ---- the real rules ---- */

#define STEP(...) (&(struct move_step){.move = M, .verb = __VA_ARGS__})

static struct move_state state_of(const struct group *g)
{
    return (struct move_state){.version = g->version,
                               .ended = g->ended,
                               .move = g->move,
                               .attempt = g->attempt,
                               .batch = g->batch,
                               .is_inbound = g->is_inbound,
                               .hidden = (enum move_hidden)g->hidden};
}

/* Applies an entry at index 1. The source's BEGIN has the revision `step->attempt`. */
static enum move_verdict apply(struct group *g, const struct move_step *step,
                               bool has_prepared)
{
    struct move_state s = state_of(g);
    struct move_facts f = {.index = 1,
                           .has_slots = step->verb != MOVE_ADOPT,
                           .owns_all = g->owns,
                           .owns_any = g->owns,
                           .has_prepared = has_prepared};
    enum move_verdict verdict = move_rule_check(&s, step, &f);

    if (verdict != MOVE_APPLY) {
        return verdict;
    }
    move_rule_apply(&s, step, &f, step->attempt);
    if (step->verb == MOVE_PURGE) { /* Takes two entries. Owned rows are not hidden. */
        bool is_last = g->hidden == MOVE_HIDDEN_PURGING;

        memset(g->rows, 0, g->owns ? 0 : is_last ? sizeof(g->rows) : 1);
        s.hidden = is_last ? MOVE_HIDDEN_NONE : s.hidden;
    } else if (step->verb == MOVE_RELEASE || step->verb == MOVE_ACQUIRE) {
        g->owns = step->verb == MOVE_ACQUIRE;
        g->final_attempt = g->owns ? 0 : (uint8_t)step->attempt;
        g->final_batch = g->owns ? 0 : (uint8_t)step->batch;
    }
    g->version = (uint8_t)s.version;
    g->ended = (uint8_t)s.ended;
    g->move = (uint8_t)s.move;
    g->attempt = (uint8_t)s.attempt;
    g->batch = (uint8_t)s.batch;
    g->is_inbound = s.is_inbound;
    g->hidden = (uint8_t)s.hidden;
    return verdict;
}

static bool applies(struct group *g, const struct move_step *step)
{
    return apply(g, step, false) == MOVE_APPLY;
}

static enum move_verdict verdict_of(struct group g, const struct move_step *step)
{
    return apply(&g, step, false);
}

struct map {
    bool has_move, is_canceled, is_switched, is_unsettled;
};

static enum move_goal goal_of(const struct group *source, const struct map *m)
{
    struct move_state s = state_of(source);
    struct move_order o = {.move = M,
                           .is_canceled = m->is_canceled,
                           .is_switched = m->is_switched,
                           .is_unsettled = m->is_unsettled};

    return m->has_move ? move_rule_goal(&s, &o) : MOVE_GOAL_NONE;
}

static bool is_idle(const struct group *g)
{
    return g->move == 0 && g->hidden == MOVE_HIDDEN_NONE;
}

#endif
