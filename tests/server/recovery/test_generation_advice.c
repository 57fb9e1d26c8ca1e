/* tests/server/recovery/test_generation_advice.c - follows the advice in every state.
 *
 * An operator reads only kvd's messages, and runs the first command that they offer.
 * Absent nodes start, intact, when no command is offered or after the cluster serves.
 * Finally, empty and refused directories are replaced.
 *
 * A failure prints its combination, such as "five-3 restart Ot L I I A": the shape of
 * the cluster, and each node's directory with the commands that were run on it first.
 * KV_TEST_CASE repeats one combination, and NET_TRACE=1 prints its logs.
 * KV_TEST_SHAPE limits the sweep to one shape.
 * Tier: long */
#include <stdlib.h>

#include "server/recovery/generation_store.h"
#include "server/recovery/rollback_detect.h"
#include "tests/lib/disaster_fixture.h"
#include "tests/lib/fault_sample.h"
#include "tests/lib/node_admin_fixture.h"
#include "tests/lib/store_dir.h"

enum {
    ROUND_MS = 14000,   /* Two waits for reports, and the elections. */
    TRUSTED_MS = 30000, /* The manual's limit for a generation after --trusted. */
    ROUNDS_MAX = 12,
    CONFLICT_MS = 500, /* Until a conflicting replica has halted, or was discarded. */
    LATE_MS = 3000,    /* Until a node that starts late has joined or was refused. */
    PLAN_TEXT_BYTES = 64,
};

static const char dir_letters[DIRS_COUNT + 1] = "IOAELMR";

static const struct disaster_shape shapes[] = {
    {"three", 3, 3, 1, CHANGE_NONE},
    {"three-grown", 3, 3, 1, CHANGE_GROWN},
    {"three-replacing", 3, 3, 1, CHANGE_REPLACING},
    {"three-later-replacing", 3, 3, 1, CHANGE_LATER_REPLACING},
    {"three-later-replaced", 3, 3, 1, CHANGE_LATER_REPLACED},
    {"five-3", 5, 3, 3, CHANGE_NONE},
    {"five-3-grown", 5, 3, 3, CHANGE_GROWN},
    {"five-3-replacing", 5, 3, 3, CHANGE_REPLACING},
    {"five-3-later-replaced", 5, 3, 3, CHANGE_LATER_REPLACED},
    {"five-3-later-removing", 5, 3, 3, CHANGE_LATER_REMOVING},
    {"five-5", 5, 5, 1, CHANGE_NONE},
    {"five-5-replacing", 5, 5, 1, CHANGE_REPLACING},
    {"five-5-later-removing", 5, 5, 1, CHANGE_LATER_REMOVING},
};

/* One run of the operator. Sets of nodes have a bit for each id. */
struct recovery {
    struct disaster d;
    uint32_t unstarted; /* The absent nodes that have yet to start. */
    uint32_t present;   /* Those that ran with all their data before any generation. */
    uint32_t commands[DISASTER_NODES_MAX + 1]; /* All that were run on each node. */
    uint32_t lost;                             /* The holders of the lost writes. */
    bool has_followed;                         /* An advised command was run. */
    struct disaster_advice said; /* The last message, with the promises of all. */
};

static uint32_t nodes_of(const struct recovery *r, enum disaster_dir dir)
{
    return disaster_nodes(r->d.plan, dir);
}

static uint32_t count_of(uint32_t nodes)
{
    return (uint32_t)__builtin_popcount(nodes);
}

/* Returns the nodes on which one of these commands was run without advice. */
static uint32_t commanded(const struct recovery *r, uint32_t commands)
{
    uint32_t nodes = 0;

    for (uint32_t id = 1; id <= r->d.net->nodes_count; id++) {
        nodes |= (uint32_t)((r->d.plan->nodes[id].commands & commands) != 0) << id;
    }
    return nodes;
}

/* ---- the state of the cluster ---- */

static uint32_t running_with_data(const struct net *net)
{
    uint32_t nodes = 0;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        const struct node *n = net->nodes[id].node;

        nodes |= (uint32_t)(n != NULL && n->identity.cluster != 0) << id;
    }
    return nodes;
}

static bool groups_serve(struct net *net, const struct recovery *r)
{
    for (uint32_t group = 0; group <= r->d.plan->shape->groups; group++) {
        uint32_t leader = net_leader(net, group);

        if (leader == 0 ||
            serving_waits_for(net->nodes[leader].node, SERVING_GENERATION)) {
            return false;
        }
    }
    return true;
}

static bool none_waits(struct net *net, void *ctx)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        const struct node *n = net->nodes[id].node;

        if (n != NULL && (serving_waits_for(n, SERVING_GENERATION) ||
                          rollback_detect_is_suspected(n))) {
            return false;
        }
        for (group_id group = 0; n != NULL && group < n->groups_end; group++) {
            if (n->groups[group] != NULL && group_halted(n->groups[group]) != 0) {
                return false;
            }
        }
    }
    return groups_serve(net, ctx);
}

/* A conflict shows only after a leader was elected. */
static bool stays_without_wait(struct recovery *r)
{
    uint32_t limit_ms = ROUND_MS;

    for (uint32_t id = 1; id <= r->d.net->nodes_count; id++) {
        if ((r->commands[id] & COMMAND_TRUSTED) != 0) {
            limit_ms = TRUSTED_MS;
        }
    }
    for (uint32_t i = 0; i < 2; i++) {
        if (!net_run_until(r->d.net, none_waits, r, limit_ms)) {
            return false;
        }
        net_run_ms(r->d.net, CONFLICT_MS);
    }
    return none_waits(r->d.net, r);
}

static bool has_generation(const struct net *net)
{
    struct generation_report *note = kv_mem_zalloc(sizeof *note);
    bool has = false;

    assert_non_null(note);
    for (uint32_t id = 1; id <= net->nodes_count && !has; id++) {
        assert_int_equal(
            generation_store_load(mem_store_base(net->nodes[id].store), note), 0);
        has = note->generation.id != 0;
    }
    kv_mem_free(note);
    return has;
}

/* Returns true if `nodes` are a majority of the voters that each group had when the
 * nodes failed. With `half_suffices`, half of a data group's voters are enough. */
static bool have_quorums(const struct recovery *r, uint32_t nodes, bool half_suffices)
{
    for (uint32_t group = 0; group <= r->d.plan->shape->groups; group++) {
        const struct disaster_group *g = &r->d.groups[group];

        for (uint32_t i = 0; i < g->voters_count; i++) {
            uint32_t twice = 2 * count_of(g->voters[i].nodes & nodes);

            if (twice + (half_suffices && group > 0) <= g->voters[i].count) {
                return false;
            }
        }
    }
    return true;
}

/* Returns true if the manual lets the nodes wait without offering a command. */
static bool may_need_rescue(const struct recovery *r)
{
    uint32_t copies = nodes_of(r, DIR_OLDER) | nodes_of(r, DIR_REVERTED);

    return !have_quorums(r, running_with_data(r->d.net), true) ||
           (r->d.plan->shape->change >= CHANGE_LATER_REPLACING && copies != 0);
}

/* ---- the operator ---- */

static void absent_start(struct recovery *r)
{
    if (!has_generation(r->d.net)) {
        r->present |= r->unstarted;
    }
    for (uint32_t id = 1; id <= r->d.net->nodes_count; id++) {
        if ((r->unstarted >> id & 1) != 0) {
            assert_int_equal(net_start(r->d.net, id), 0);
        }
    }
    r->unstarted = 0;
}

/* Gives each member without usable data an empty disk. Returns how many it admitted. */
static uint32_t disks_replace(struct recovery *r)
{
    struct net *net = r->d.net;
    uint32_t count = 0;

    for (uint32_t id = 1; id <= net->nodes_count && groups_serve(net, r); id++) {
        struct rpc_request q = admin_request(RPC_CLUSTER_REPLACE, id, 0);
        uint32_t leader = net_leader(net, NODE_META_GROUP);
        struct net_answer answer;

        if (map_node_find(&net->nodes[leader].node->map, id) == NULL) {
            net_kill(net, id); /* It was removed. */
        } else if ((running_with_data(net) >> id & 1) == 0) {
            if (!net->nodes[id].up) {
                net_wipe(net, id);
                assert_int_equal(net_start(net, id), 0);
                net_run_ms(net, LATE_MS);
            }
            count += net_call_once(net, leader, &q, &answer) == 0;
            net_run_ms(net, LATE_MS);
        }
    }
    return count;
}

/* Returns false if the command was already run on all these nodes. */
static bool command_follow(struct recovery *r, const struct disaster_advice *advice)
{
    bool is_new = false;

    if (advice->commands == COMMAND_RESTORED &&
        advice->nodes == running_with_data(r->d.net)) {
        memset(r->commands, 0, sizeof r->commands); /* The procedure begins again. */
    }
    for (uint32_t id = 1; id <= r->d.net->nodes_count; id++) {
        if ((advice->nodes >> id & 1) != 0) {
            is_new = is_new || (r->commands[id] & advice->commands) == 0;
            r->commands[id] |= advice->commands;
            disaster_restart(&r->d, id, advice->commands);
        }
    }
    r->has_followed = true;
    r->said.stay |= advice->stay;
    r->said.given_up |= advice->given_up;
    r->said.undetermined |= advice->undetermined;
    r->said.later |= advice->later;
    return is_new;
}

static const char RESCUE[] = "a rescue or a backup is named";

/* Returns NULL once no node waits, and otherwise why the operator stops. */
static const char *advice_follow(struct recovery *r)
{
    struct net *net = r->d.net;
    struct disaster_advice advice = {0};

    for (uint32_t round = 0; round < ROUNDS_MAX; round++) {
        if (stays_without_wait(r)) {
            return NULL;
        }
        if (advice.stay != 0 && !groups_serve(net, r)) {
            return "the cluster does not serve after a command that keeps writes";
        }
        disaster_advice_read(&r->d, &advice);
        memcpy(r->said.text, advice.text, sizeof advice.text);
        if (advice.commands != 0) {
            if (!command_follow(r, &advice)) {
                return "the advice repeats without effect";
            }
        } else if (!groups_serve(net, r) &&
                   !(advice.names_rescue && may_need_rescue(r))) {
            return "there is no usable advice";
        } else if (r->unstarted != 0) {
            absent_start(r);
        } else if (!groups_serve(net, r)) {
            return RESCUE;
        } else if (disks_replace(r) == 0 && !none_waits(net, r)) {
            return "a node waits, although none is absent";
        }
    }
    return "the advice does not end";
}

/* ---- the promises ---- */

static bool reads(const struct recovery *r, uint32_t id, uint32_t group,
                  const char *value)
{
    char got[64] = "";
    bool found;

    return id != 0 && net_get(r->d.net, id, r->d.groups[group].key, &found, got) == 0 &&
           strcmp(got, value) == 0;
}

/* Judges the loss of a write that these nodes still had after the disaster. */
static const char *loss_check(const struct recovery *r, uint32_t holders)
{
    uint32_t warned = r->said.given_up | r->said.undetermined;
    uint32_t present = holders & r->present;
    /* Commands that were run without advice mean what the manual says. */
    bool has_rival = nodes_of(r, DIR_REVERTED) != 0;
    bool is_unknown = r->d.plan->shape->change == CHANGE_LATER_REPLACED &&
                      present == 1u << r->d.net->nodes_count;

    if ((holders & r->said.stay) != 0) {
        return "a write is lost that was said to stay";
    }
    if (r->has_followed && (present & ~warned) != 0) {
        return "a write that a present node has is lost without a warning";
    }
    if (r->has_followed && present != 0 && (present & r->said.later) == 0 &&
        !has_rival) {
        return "a running node with later data is not named";
    }
    if (!r->has_followed && present != 0 && !has_rival && !is_unknown) {
        return "a write that a present node has is lost";
    }
    if ((holders & ~present & ~warned) != 0 && commanded(r, COMMAND_TRUSTED) == 0 &&
        (r->has_followed || !has_rival)) {
        return "a write of an absent node is lost without a warning";
    }
    return NULL;
}

static const char *group_check_writes(struct recovery *r, uint32_t group)
{
    const struct disaster_group *g = &r->d.groups[group];
    uint32_t leader = net_leader(r->d.net, group);
    uint32_t older = nodes_of(r, DIR_OLDER);
    uint32_t holders =
        g->holders & ~(older | nodes_of(r, DIR_REVERTED) | nodes_of(r, DIR_EMPTY));
    /* With all voters present, --trusted says that the directories were only moved. */
    bool is_misled = (g->holders & ~older) == 0 &&
                     (commanded(r, COMMAND_RESTORED) & g->replicas) == 0 &&
                     (commanded(r, COMMAND_TRUSTED) & older) != 0;
    uint64_t rev = 0, token = 0;

    if (!reads(r, leader, group, "new")) {
        const char *failure = loss_check(r, holders);

        if (!reads(r, leader, group, "old")) {
            return "a write from before the copies cannot be read";
        }
        if (failure != NULL) {
            return failure;
        }
        r->lost |= holders;
    }
    if (!disaster_write(&r->d, group, "again", &rev, &token)) {
        return "a group accepts no write";
    }
    return !is_misled && (rev <= g->rev || token <= g->token)
               ? "revisions or fencing tokens go back"
               : NULL;
}

/* Returns true if the cluster has continued from all that an absent node can have. */
static bool has_nothing_more(const struct recovery *r, uint32_t id)
{
    uint32_t whole = nodes_of(r, DIR_INTACT) | nodes_of(r, DIR_MOVED);
    bool is_covered =
        nodes_of(r, DIR_REVERTED) == 0 && r->d.plan->shape->change < CHANGE_REPLACING;

    for (uint32_t group = 0; group <= r->d.plan->shape->groups; group++) {
        uint32_t replicas = r->d.groups[group].replicas;

        is_covered =
            is_covered && ((replicas >> id & 1) == 0 || (replicas & whole) != 0);
    }
    return is_covered;
}

/* A node exits only if enough of its own members run another generation. If their
 * disks predate its map, they merely reject its links. */
static bool is_rejected(const struct recovery *r, uint32_t id)
{
    const struct node *n = r->d.net->nodes[id].node;
    bool is_alone = n != NULL && r->d.plan->shape->change >= CHANGE_LATER_REPLACING;

    for (uint32_t group = 0; is_alone && group <= r->d.plan->shape->groups; group++) {
        uint32_t leader = net_leader(r->d.net, group);

        is_alone = leader != 0 && leader != id && !peers_is_up(n, leader);
    }
    return is_alone;
}

/* Starts the absent nodes, and replaces the disks that are empty or refused. */
static const char *members_return(struct recovery *r)
{
    struct net *net = r->d.net;
    uint32_t late = r->unstarted;

    absent_start(r);
    net_run_ms(net, LATE_MS);
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if ((late >> id & 1) != 0 && is_rejected(r, id)) {
            net_kill(net, id);
        } else if (((late & r->lost) >> id & 1) != 0 &&
                   !disaster_is_refused(&r->d, id)) {
            return "a node of the abandoned history is not refused";
        }
        if ((late >> id & 1) != 0 && !net->nodes[id].up && has_nothing_more(r, id)) {
            return "a node that has nothing of its own is refused";
        }
    }
    /* Only directories that have run apart can have conflicting logs. */
    if (nodes_of(r, DIR_REVERTED) == 0 && net_lines(net, "is=halted") > 0) {
        return "a replica has halted";
    }
    (void)disks_replace(r);
    if (!net_run_until(net, is_settled, NULL, 60000) ||
        !net_run_until(net, none_waits, r, ROUND_MS)) {
        return "the cluster does not regain its members";
    }
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        for (uint32_t g = 1; net->nodes[id].up && g <= r->d.plan->shape->groups; g++) {
            if (!reads(r, id, g, "again")) {
                return "a node does not serve";
            }
        }
    }
    return NULL;
}

/* Returns what went wrong, or NULL. */
static const char *recover(struct recovery *r)
{
    uint32_t intact = nodes_of(r, DIR_INTACT) | nodes_of(r, DIR_LAGGING);
    const char *failure;

    r->unstarted = nodes_of(r, DIR_ABSENT);
    r->present = intact | nodes_of(r, DIR_MOVED);
    for (uint32_t id = 1; id <= r->d.net->nodes_count; id++) {
        r->commands[id] = r->d.plan->nodes[id].commands;
    }
    failure = advice_follow(r);
    if (has_generation(r->d.net) &&
        have_quorums(r, intact & ~commanded(r, COMMAND_RESTORED | COMMAND_TRUSTED),
                     false)) {
        return "a generation begins, although every group has an intact quorum";
    }
    for (uint32_t group = 1; failure == NULL && group <= r->d.plan->shape->groups;
         group++) {
        failure = group_check_writes(r, group);
    }
    if (failure != NULL) {
        return failure == RESCUE ? NULL : failure;
    }
    return members_return(r);
}

/* ---- combinations ---- */

static void plan_print(const struct disaster_plan *plan, char out[PLAN_TEXT_BYTES])
{
    static const char *const commands[] = {"", "r", "t", "rt"};
    int used = snprintf(out, PLAN_TEXT_BYTES, "%s%s", plan->shape->name,
                        plan->has_restart ? " restart" : "");

    for (uint32_t id = 1; id <= plan->shape->nodes; id++) {
        used += snprintf(out + used, PLAN_TEXT_BYTES - (size_t)used, " %c%s",
                         dir_letters[plan->nodes[id].dir],
                         commands[plan->nodes[id].commands]);
    }
}

static struct disaster_plan plan_parse(const char *text)
{
    struct disaster_plan plan = {.has_restart = strstr(text, " restart ") != NULL};
    size_t name_bytes = strcspn(text, " ");
    uint32_t id = 0;

    for (size_t i = 0; i < KV_ARRAY_COUNT(shapes); i++) {
        if (strlen(shapes[i].name) == name_bytes &&
            strncmp(text, shapes[i].name, name_bytes) == 0) {
            plan.shape = &shapes[i];
        }
    }
    assert_non_null(plan.shape);
    for (text += strcspn(text, dir_letters); *text != '\0'; text++) {
        const char *letter = strchr(dir_letters, *text);

        if (letter != NULL) {
            assert_true(id < plan.shape->nodes);
            plan.nodes[++id].dir = (enum disaster_dir)(letter - dir_letters);
        } else if (*text != ' ') {
            plan.nodes[id].commands |=
                *text == 'r' ? COMMAND_RESTORED : COMMAND_TRUSTED;
        }
    }
    assert_int_equal(id, plan.shape->nodes);
    return plan;
}

struct tally {
    uint32_t count, failed;
};

static void plan_run(const struct disaster_plan *plan, struct tally *io)
{
    struct recovery r = {0};
    char name[PLAN_TEXT_BYTES];
    const char *failure;

    plan_print(plan, name);
    if (++io->count % 100 == 0) { /* A silent test is stopped as hung. */
        print_message("%u combinations so far, now %s\n", io->count, name);
    }
    disaster_begin(&r.d, plan);
    failure = recover(&r);
    if (failure != NULL) {
        print_message("KV_TEST_CASE='%s': %s; the last advice: %s\n", name, failure,
                      r.said.text);
        io->failed++;
    }
    net_free(r.d.net);
}

static void tally_check(const struct tally *t)
{
    print_message("%u combinations, %u failed\n", t->count, t->failed);
    assert_int_equal(t->failed, 0);
}

/* Returns false for a combination in which there is nothing to recover, or which the
 * shape excludes. */
static bool plan_is_possible(const struct disaster_plan *plan)
{
    const struct disaster_shape *shape = plan->shape;
    uint32_t absent = disaster_nodes(plan, DIR_ABSENT);
    uint32_t empty = disaster_nodes(plan, DIR_EMPTY);
    enum disaster_dir last = plan->nodes[shape->nodes].dir;

    if (count_of(absent) == shape->nodes || count_of(empty) == shape->nodes) {
        return false; /* Nothing runs, or a new cluster forms. */
    }
    /* An empty node learns of this cluster only from a running member. */
    if (shape->change != CHANGE_NONE && count_of(absent | empty) == shape->nodes) {
        return false;
    }
    return (shape->change != CHANGE_REPLACING &&
            shape->change != CHANGE_LATER_REPLACING) ||
           ((last == DIR_ABSENT || last == DIR_EMPTY) &&
            plan->nodes[shape->nodes].commands == 0);
}

static void the_advice_is_right_where_it_has_lost_data(void **state)
{
    static const char *const rows[] = {
        "five-5 restart Ot L L I A",  /* The copy and two others outvoted node 4. */
        "five-3 restart O L A I I",   /* A group has a copy and a lagging voter. */
        "three-replacing M I A",      /* --trusted had no effect. */
        "three Rr Rr I",              /* The advice to keep data discarded it. */
        "three-later-replaced O O I", /* The running node 3 was called lost. */
        "three-grown E I I",          /* Node 1 began a second cluster. */
        "five-3-later-removing restart A A O O L", /* Old voters elected a leader. */
        "five-3-later-removing A A O L O", /* They did so beside the new voter. */
        "five-3-later-removing restart L O O M L", /* The new voter was a copy too. */
        "five-3-later-removing I I Ort Rrt L",     /* A new voter lacked its replica. */
        "five-3-later-removing restart A M E M O", /* Half of `meta` founded. */
        "five-3-later-replaced L O O O L",         /* Copies awaited a replaced disk. */
        "five-3-later-replaced restart O O A L L", /* Called nodes resumed too soon. */
        "five-3 Rr Mt Lt Rr A",                    /* A conflicting replica followed. */
        "five-3-grown restart At Mrt Rr Rrt Rr", /* A late node entered, and halted. */
        "five-3-later-replaced L I Rr Rr M",     /* Resuming ended the declaration. */
    };
    const char *only = getenv("KV_TEST_CASE");
    struct tally tally = {0};

    (void)state;
    for (size_t i = 0; i < (only != NULL ? 1 : KV_ARRAY_COUNT(rows)); i++) {
        struct disaster_plan plan = plan_parse(only != NULL ? only : rows[i]);

        plan_run(&plan, &tally);
    }
    tally_check(&tally);
}

/* A sanitizer needs half an hour for all combinations, so it gets one in eleven. That
 * prime shares no factor with the choices for a node. */
static bool is_selected(uint64_t point)
{
    uint64_t stride = STORE_DIR_SLOW ? 11 : 1;

    return (point + fault_sample_seed()) % stride == 0 && fault_sample_has(point);
}

/* Each node is intact, older or absent, with any commands, or it is empty. */
static void the_advice_leads_three_nodes_out_after_any_commands(void **state)
{
    enum {
        CHOICES = DIR_EMPTY * 4 + 1
    };
    struct disaster_plan plan = {.shape = &shapes[0], .has_restart = true};
    struct tally tally = {0};

    (void)state;
    for (uint32_t all = 0; all < CHOICES * CHOICES * CHOICES; all++) {
        for (uint32_t id = 1, rest = all; id <= 3; id++, rest /= CHOICES) {
            plan.nodes[id].dir = (enum disaster_dir)(rest % CHOICES / 4);
            plan.nodes[id].commands = rest % CHOICES % 4;
        }
        if (plan_is_possible(&plan) && is_selected(all)) {
            plan_run(&plan, &tally);
        }
    }
    tally_check(&tally);
}

/* Advances a non-decreasing list of directories. Returns false after the last one. */
static bool multiset_next(uint32_t *dirs, uint32_t count)
{
    uint32_t at = count;

    while (at > 0 && dirs[at - 1] == DIRS_COUNT - 1) {
        at--;
    }
    if (at == 0) {
        return false;
    }
    dirs[at - 1]++;
    for (; at < count; at++) {
        dirs[at] = dirs[at - 1];
    }
    return true;
}

/* Deals the directories to the first `count` nodes in a random order. Any further node
 * is the replacement of a lost one. */
static struct disaster_plan plan_draw(const struct disaster_shape *shape,
                                      const uint32_t *dirs, uint32_t count,
                                      bool has_commands, struct prng *prng)
{
    struct disaster_plan plan = {.shape = shape,
                                 .has_restart = prng_below(prng, 2) == 0};
    /* One command on all copies, as the manual has it, or 0 for any on any node. */
    uint32_t on_copies = (uint32_t)prng_below(prng, 4);

    plan.nodes[shape->nodes].dir = prng_below(prng, 2) == 0 ? DIR_ABSENT : DIR_EMPTY;
    for (uint32_t id = 1; id <= count; id++) {
        uint32_t other = 1 + (uint32_t)prng_below(prng, id);

        plan.nodes[id].dir = plan.nodes[other].dir;
        plan.nodes[other].dir = (enum disaster_dir)dirs[id - 1];
    }
    for (uint32_t id = 1; id <= count; id++) {
        enum disaster_dir dir = plan.nodes[id].dir;
        uint32_t any = (uint32_t)prng_below(prng, 4);

        if (has_commands && on_copies == 0 && dir != DIR_EMPTY) {
            plan.nodes[id].commands = any;
        } else if (has_commands && (dir == DIR_OLDER || dir >= DIR_MOVED)) {
            plan.nodes[id].commands = on_copies;
        }
        /* Nothing is promised unless the operator declares a revert. */
        plan.nodes[id].commands |= dir == DIR_REVERTED ? COMMAND_RESTORED : 0;
    }
    return plan;
}

/* Takes each multiset of directories, of three nodes both with and without commands.
 * The seed chooses the commands, and which node gets which directory. */
static void the_advice_leads_every_shape_out(void **state)
{
    /* A sampled run has only seconds, and these combinations are many and slow. */
    uint64_t thinning = fault_sample_ratio() > 1 ? 6 : 1, point = 0;
    const char *only = getenv("KV_TEST_SHAPE");
    struct tally tally = {0};
    struct prng prng;

    (void)state;
    prng_init(&prng, fault_sample_seed());
    for (size_t i = 0; i < KV_ARRAY_COUNT(shapes); i++) {
        const struct disaster_shape *shape = &shapes[i];
        uint32_t dirs[DISASTER_NODES_MAX] = {0};
        uint32_t count = shape->nodes - (shape->change == CHANGE_REPLACING ||
                                         shape->change == CHANGE_LATER_REPLACING);

        do {
            for (uint32_t draw = 0; draw < (shape->nodes == 3 ? 2 : 1); draw++) {
                bool has_commands =
                    shape->nodes == 3 ? draw == 1 : prng_below(&prng, 2) == 0;
                struct disaster_plan plan =
                    plan_draw(shape, dirs, count, has_commands, &prng);
                bool is_drawn = prng_below(&prng, thinning) == 0;

                if (plan_is_possible(&plan) && is_drawn && is_selected(point++) &&
                    (only == NULL || strcmp(only, shape->name) == 0)) {
                    plan_run(&plan, &tally);
                }
            }
        } while (multiset_next(dirs, count));
    }
    tally_check(&tally);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_advice_is_right_where_it_has_lost_data),
        cmocka_unit_test(the_advice_leads_three_nodes_out_after_any_commands),
        cmocka_unit_test(the_advice_leads_every_shape_out),
    };

    if (getenv("KV_TEST_CASE") != NULL) {
        cmocka_set_test_filter(tests[0].name);
    } else if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/generation_advice", tests, NULL, NULL);
}
