/* tests/server/txn/test_coordinator_model.c - explores all states of cross_model.h.
 *
 * Safety: a transaction is applied once in all of its groups or in none, and sees in
 * each the state at its commit point. An acknowledged transaction is applied
 * everywhere. Readers see committed states, and never go back. Liveness: steps form no
 * cycle, and nothing stays locked once no step that must happen is left.
 *
 * Each scenario is explored with all rules. Then each rule is omitted, which must cause
 * its expected violation. KV_MODEL_SHOW=1 prints the steps that lead to it.
 * Tier: ci */
#include "tests/server/txn_test.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "tests/server/txn/cross_model.h"

enum {
    SEEN_CELLS = 1 << 21,
    DEPTH_MAX = 128,
    BODY_BYTES = 32,
};

enum {
    CROSSWISE,
    LEADERS,
    ONE_WAY,
    TWICE,
    TWICE_BESIDE,
    TWICE_THREE,
    DELEGATED,
    DELEGATED_GUARD,
    DELEGATED_TWICE,
    AGAIN,
    SKEW,
    SHARED,
    THREE,
    CIRCLE,
    ROUNDS,
    ROUNDS_THREE,
    GETS,
    SCENARIOS_COUNT,
};

/* clang-format off */
static const struct scenario scenarios[SCENARIOS_COUNT] = {
    [CROSSWISE] = {"each decides where the other has its part",
        {{1, 0, "ww", 1, false}, {2, 1, "ww", 2, false}}, 1, 1, READS_NONE},
    [LEADERS] = {"the same, and two leaders are lost",
        {{1, 0, "ww", 1, false}, {2, 1, "ww", 2, false}}, 2, 1, READS_NONE},
    [ONE_WAY] = {"one group decides both",
        {{1, 0, "ww", 1, false}, {2, 0, "wg", 2, false}}, 1, 2, READS_NONE},
    [TWICE] = {"a request is sent twice",
        {{1, 0, "ww", 2, false}, {1, 0, "ww", 1, false}}, 2, 1, READS_NONE},
    [TWICE_BESIDE] = {"the same beside another one",
        {{1, 0, "ww", 3, false}, {1, 0, "ww", 1, false}, {2, 1, "ww", 2, false}},
        0, 0, READS_NONE},
    [TWICE_THREE] = {"the same over three groups",
        {{1, 0, "www", 2, false}, {1, 0, "www", 1, false}}, 1, 0, READS_NONE},
    [DELEGATED] = {"a request is sent twice, and delegated once",
        {{1, 1, "Ww", 2, false}, {1, 0, "ww", 1, false}}, 1, 1, READS_NONE},
    [DELEGATED_GUARD] = {"the same, and its first group only compares",
        {{1, 1, "Cw", 1, false}, {1, 0, "cw", 2, false}}, 1, 1, READS_NONE},
    [DELEGATED_TWICE] = {"two groups are delegates for one request",
        {{1, 1, "Cww", 2, false}, {1, 2, "Cww", 1, false}}, 0, 1, READS_NONE},
    [AGAIN] = {"the younger one tries again",
        {{1, 0, "ww", 1, false}, {2, 1, "ww", 2, false}, {2, 1, "ww", 2, true}},
        1, 0, READS_NONE},
    [SKEW] = {"each compares what the other writes",
        {{1, 0, "wc", 1, false}, {2, 1, "cw", 2, false}}, 1, 1, READS_NONE},
    [SHARED] = {"two share a lock that a third wants",
        {{1, 0, "wg", 1, false}, {2, 0, "wc", 3, false}, {3, 1, "ww", 2, false}},
        0, 0, READS_NONE},
    [THREE] = {"three groups; the younger one begins again where it failed",
        {{1, 0, "www", 1, false}, {2, 1, "www", 2, false}, {2, 1, "www", 2, true}},
        0, 0, READS_NONE},
    [CIRCLE] = {"three in a circle",
        {{1, 0, "ww-", 1, false}, {2, 1, "-ww", 2, false}, {3, 2, "w-w", 3, false}},
        0, 0, READS_NONE},
    [ROUNDS] = {"a read of two rounds",
        {{1, 0, "ww", 1, false}, {2, 1, "ww", 2, false}}, 0, 1, READS_ROUNDS},
    [ROUNDS_THREE] = {"a read of three groups, and a leader is lost",
        {{1, 0, "www", 1, false}}, 1, 1, READS_ROUNDS},
    [GETS] = {"two gets",
        {{1, 0, "ww", 1, false}, {2, 1, "ww", 2, false}}, 1, 0, READS_GETS},
};
/* clang-format on */

/* ---- the real lock tables ---- */

static struct kv_bytes body_for(char op, uint8_t *room)
{
    struct rpc_txn_compare compare = value_is("k", "");
    struct rpc_txn_op one = op_on(op == 'w' ? RPC_TXN_PUT : RPC_TXN_GET, "k", "");

    return body_of(&(struct rpc_txn){&compare, {&one, NULL}, op == 'c', {op != 'c', 0}},
                   room);
}

static void tables_make(struct model *m, int g, struct arena *arena)
{
    for (int who = 0; who <= READER; who++) {
        const struct plan *p = who < m->tries_count ? &m->scenario->plans[who] : NULL;
        char op = p == NULL ? 'g' : (char)tolower(p->ops[g]);
        uint8_t *room = arena_alloc(arena, BODY_BYTES);
        struct part part = {.id.number = (uint64_t)who, .age = p == NULL ? 0 : p->age};

        assert_non_null(room);
        part.txn = body_for(op, room);
        assert_int_equal(claims_of_txn(part.txn, arena, &m->claims[g][who]), 0);
        for (int set = 0; set < 1 << TRIES; set++) {
            if ((set >> who & 1) != 0 && (op == 'w' || m->without != RULE_SHARED)) {
                assert_non_null(txn_locks_add(&m->tables[g][set], &part));
            }
        }
    }
}

/* ---- the search ---- */

struct walk {
    struct model model;
    uint64_t *seen; /* State hashes; the lowest bit marks the current path. */
    uint32_t states, all_done;
    uint32_t taken[KV_ARRAY_COUNT(steps)];
    enum harm harm;
    int depth;
    struct {
        const struct step *step;
        int t, g;
    } way[DEPTH_MAX];
};

static uint64_t *cell_of(const struct walk *k, uint64_t hash)
{
    size_t i = (hash >> 2) % SEEN_CELLS;

    while (k->seen[i] != 0 && (k->seen[i] | 1) != hash) {
        i = (i + 1) % SEEN_CELLS;
    }
    return &k->seen[i];
}

/* NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX bounds it. */
static void visit(struct walk *k, const struct world *w)
{
    uint64_t hash = kv_hash64(w, sizeof *w) | 3, *cell = cell_of(k, hash);
    struct world next = *w;
    struct at a = {&k->model, &next, 0, 0};
    bool is_rest = true;

    k->harm = *cell == hash ? HARM_WAITS : (enum harm)w->harm;
    if (*cell != 0 || k->harm != HARM_NONE) {
        return;
    }
    *cell = hash;
    assert_true(++k->states < SEEN_CELLS / 2 && k->depth < DEPTH_MAX);
    for (const struct step *s = steps; s < steps + KV_ARRAY_COUNT(steps); s++) {
        int tries =
            s->whom == OF_GROUP ? 1 : k->model.tries_count + (s->happen == elect);
        int groups = s->whom == OF_TRY ? 1 : k->model.groups_count;

        for (a.t = 0; a.t < tries; a.t++) {
            for (a.g = 0; a.g < groups; a.g++) {
                if (!s->happen(&a)) {
                    continue;
                }
                is_rest = is_rest && !s->is_sure;
                k->taken[s - steps]++;
                k->way[k->depth].step = s;
                k->way[k->depth].t = a.t;
                k->way[k->depth++].g = a.g;
                visit(k, &next);
                if (k->harm != HARM_NONE) {
                    return;
                }
                k->depth--;
                next = *w;
            }
        }
    }
    if (is_rest) {
        rest_check(&a);
        k->harm = (enum harm)next.harm;
        k->all_done += w->commits_count > 0;
    }
    *cell = hash - 1;
}

static void path_print(const struct walk *k)
{
    print_message("%s, without rule %d: harm %d\n", k->model.scenario->name,
                  k->model.without, k->harm);
    for (int i = 0; i < k->depth; i++) {
        const struct step *s = k->way[i].step;

        print_message("  try %c, group %c: %s\n",
                      s->whom == OF_GROUP ? '-' : '0' + k->way[i].t,
                      s->whom == OF_TRY ? '-' : '0' + k->way[i].g, s->name);
    }
}

static void walk(struct walk *k, const struct scenario *scenario, enum rule without)
{
    struct model *m = &k->model;
    struct world w = {0};
    struct arena arena;

    *k =
        (struct walk){.model = {scenario, without, (int)strlen(scenario->plans[0].ops)},
                      .seen = calloc(SEEN_CELLS, sizeof *k->seen)};
    assert_non_null(k->seen);
    while (m->tries_count < TRIES && scenario->plans[m->tries_count].txn != 0) {
        m->tries_count++;
    }
    arena_init(&arena, 4096, 0);
    for (int g = 0; g < m->groups_count; g++) {
        tables_make(m, g, &arena);
        w.groups[g].leader.term = 1;
    }
    visit(k, &w);
    for (int i = 0; i < GROUPS << TRIES; i++) {
        txn_locks_clear(&m->tables[i % GROUPS][i / GROUPS]);
    }
    arena_close(&arena);
    free(k->seen);
}

static void all_promises_hold_in_every_state(void **state)
{
    uint64_t taken[KV_ARRAY_COUNT(steps)] = {0};
    struct walk k;

    (void)state;
    for (int i = 0; i < SCENARIOS_COUNT; i++) {
        walk(&k, &scenarios[i], RULES_ALL);
        print_message("%7u states: %s\n", k.states, scenarios[i].name);
        if (k.harm != HARM_NONE) {
            path_print(&k);
            fail();
        }
        assert_true(k.all_done > 0);
        for (size_t s = 0; s < KV_ARRAY_COUNT(steps); s++) {
            taken[s] += k.taken[s];
        }
    }
    for (size_t s = 0; s < KV_ARRAY_COUNT(steps); s++) {
        assert_true(taken[s] > 0);
    }
}

static void each_rule_is_needed(void **state)
{
    static const struct {
        int scenario;
        enum harm harm;
    } without[RULES_COUNT] = {
        [RULE_CONFIRMED] = {CROSSWISE, HARM_PART},
        [RULE_INHERITED] = {CROSSWISE, HARM_PART},
        [RULE_IN_DOUBT] = {CROSSWISE, HARM_PART},
        [RULE_OPEN] = {CROSSWISE, HARM_PART},
        [RULE_NAMED] = {CROSSWISE, HARM_PART},
        [RULE_ASKS] = {CROSSWISE, HARM_WAITS},
        [RULE_TERM] = {CROSSWISE, HARM_PART},
        [RULE_SILENT] = {CROSSWISE, HARM_PART},
        [RULE_REV] = {CROSSWISE, HARM_TWICE},
        [RULE_TOLD] = {CROSSWISE, HARM_PART},
        [RULE_SCAN_TERM] = {CROSSWISE, HARM_WAITS},
        [RULE_SCAN_IN_DOUBT] = {CROSSWISE, HARM_WAITS},
        [RULE_AGE] = {CIRCLE, HARM_WAITS},
        [RULE_ADMIT] = {CROSSWISE, HARM_ORDER},
        [RULE_SHARED] = {SKEW, HARM_ORDER},
        [RULE_RECEIPT] = {TWICE, HARM_TWICE},
        [RULE_RESERVES] = {DELEGATED, HARM_TWICE},
        [RULE_ONE_PENDING] = {DELEGATED_TWICE, HARM_TWICE},
        [RULE_PENDING] = {DELEGATED_GUARD, HARM_TWICE},
        [RULE_FILLS] = {DELEGATED_GUARD, HARM_TWICE},
        [RULE_ANSWER] = {CROSSWISE, HARM_EARLY},
        [RULE_COPY] = {TWICE, HARM_EARLY},
        [RULE_CHANGED] = {ROUNDS, HARM_READ},
        [RULE_SECOND] = {ROUNDS, HARM_READ},
        [RULE_GET] = {GETS, HARM_READ},
    };
    struct walk k;

    (void)state;
    for (int rule = RULES_ALL + 1; rule < RULES_COUNT; rule++) {
        walk(&k, &scenarios[without[rule].scenario], (enum rule)rule);
        if (k.harm != without[rule].harm || getenv("KV_MODEL_SHOW") != NULL) {
            path_print(&k);
        }
        assert_int_not_equal(k.harm, HARM_NONE);
        assert_int_equal(k.harm, without[rule].harm);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_promises_hold_in_every_state),
        cmocka_unit_test(each_rule_is_needed),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/cross_model", tests, NULL, NULL);
}
