/* tests/client/test_kvctl_rescue_move.c - rescues during and after resharding, with
 * complete nodes, their reports and kvctl's plan.
 * Tier: ci */
#include "tests/lib/kvctl_fixture.h"

#include <jansson.h>
#include <stdio.h>

#include "common/base/err.h"
#include "server/recovery/rescue.h"
#include "server/recovery/rescue_report.h"
#include "server/peer/peers.h"
#include "tests/lib/node_reshard_fixture.h"

enum {
    KEYS = 8,
    FINISH_STEPS = 6, /* To save time, only one rescue in so many ends the job. */
    WAIT_MS = 60000,
    AHEAD_MS = 1500,  /* The lost nodes continue without the survivor for this long. */
    SLOW_WALL_MS = 0, /* At the rescue: the clock does not raise the revisions. */
};

struct scene {
    struct box *box;
    struct net *net;
    uint32_t from, to;   /* The groups of the job's only move. */
    uint64_t revs[KEYS]; /* The highest revision that each key has had. */
    uint32_t
        handoff_lost; /* Reports claim that no log of this group has its handoff. */
};

static const char *const keys[KEYS] = {"a", "b", "c", "d", "e", "f", "g", "h"};

/* ---- the cluster ---- */

static const struct map *map_of(const struct net *net)
{
    return &net->nodes[1].node->map;
}

/* Writes each key. Without `must`, a write may fail. */
static void keys_put(struct scene *s, uint32_t node, bool must)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        struct rpc_request q;
        struct net_answer a;

        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = q.value = kv_bytes_str(keys[i]);
        q.options.deadline_ms = must ? 20000 : 100;
        q.options.has = RPC_OPT_BIT(RPC_OPT_deadline_ms);
        if (net_call_once(s->net, node, &q, &a) == 0) {
            assert_true(a.at.rev > s->revs[i]);
            s->revs[i] = a.at.rev;
        } else if (must) {
            fail_msg("%s: %s", keys[i], a.text);
        }
    }
}

static bool key_is_there(struct scene *s, uint32_t i)
{
    char value[64];
    bool is_there = false;

    assert_int_equal(net_get(s->net, 1, keys[i], &is_there, value), 0);
    return is_there;
}

static uint64_t rev_of(const struct scene *s, uint32_t group)
{
    return group_rev(node_group(s->net->nodes[1].node, group));
}

/* Starts a job that adds a second group, or that removes the one of two groups whose
 * revisions are far ahead. */
static void scene_begin(struct scene *s, struct box *box, bool adds)
{
    struct net_options o = {.nodes = 3, .groups = adds ? 1 : 2, .replicas = 3};

    *s = (struct scene){.box = box, .net = net_new(&o)};
    for (uint32_t node = 1; node <= 3; node++) {
        s->net->nodes[node].config.first_rev = (uint64_t)node << 48;
        s->net->nodes[node].config.counts_from_one = false;
    }
    net_start_ready(s->net);
    keys_put(s, 1, true);
    net_run_ms(s->net, 3000); /* Every replica has a checkpoint. */
    s->from = adds || rev_of(s, 1) > rev_of(s, 2) ? 1 : 2;
    s->to = 3 - s->from;
    assert_true(adds || rev_of(s, s->from) > rev_of(s, s->to) + ((uint64_t)1 << 47));
    reshard_start(s->net, adds ? "1-2" : s->to == 1 ? "1" : "2");
}

static bool job_has_ended(struct net *net, void *ctx)
{
    (void)ctx;
    return map_of(net)->last_group != 0 && map_of(net)->job == MAP_JOB_NONE;
}

/* Changes whenever node 1 stores an entry. */
static uint64_t progress_of(struct net *net)
{
    struct store *store = mem_store_base(net->nodes[1].store);
    uint64_t sum = 0;

    for (group_id id = 0; id <= 2; id++) {
        struct log_state log;

        assert_int_equal(store->ops->log_load(store, id, &log), 0);
        sum += log.last.pos.index;
    }
    return sum;
}

static bool has_progressed(struct net *net, void *ctx)
{
    return progress_of(net) > *(uint64_t *)ctx;
}

/* Runs until node 1 has stored entries `steps` times. Returns false if the move was
 * cleared before the last time. */
static bool steps_run(struct scene *s, uint32_t steps)
{
    for (uint32_t i = 0; i < steps; i++) {
        uint64_t before = progress_of(s->net);

        if (map_of(s->net)->layout != 0 && map_of(s->net)->move.id == 0) {
            return false;
        }
        assert_true(net_run_until(s->net, has_progressed, &before, WAIT_MS));
    }
    return true;
}

static void slots_have_one_owner(struct scene *s)
{
    const struct map *map = map_of(s->net);

    for (uint32_t i = 0; i < map->groups_count; i++) {
        const struct map_group *mg = &map->groups[i];
        const struct group *g = node_group(s->net->nodes[1].node, mg->id);

        assert_int_equal(group_version(g), mg->version);
        for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
            if (group_owns(g, (uint16_t)slot) != (map->slots[slot] == mg->id)) {
                fail_msg("group %u and the map disagree on slot %u", mg->id, slot);
            }
        }
    }
}

/* ---- the operator ---- */

static void report_write(struct scene *s, uint32_t node)
{
    char name[16];
    struct buf b;
    json_t *o;

    buf_init(&b, REPORT_BYTES_MAX);
    assert_int_equal(rescue_report_print(mem_store_base(s->net->nodes[node].store), &b),
                     0);
    o = json_loadb((const char *)b.data, b.len, 0, NULL);
    if (s->handoff_lost != 0) {
        json_t *g = json_array_get(json_object_get(o, "groups"), s->handoff_lost);

        json_integer_set(json_array_get(json_object_get(g, "handoff"), 0), 1000000);
    }
    (void)snprintf(name, sizeof name, "n%u.json", node);
    assert_int_equal(json_dump_file(o, name, 0), 0);
    json_decref(o);
    buf_close(&b);
}

static void all_stop(struct scene *s)
{
    for (uint32_t node = 1; node <= 3; node++) {
        net_kill(s->net, node);
        assert_int_equal(mem_store_reopen(s->net->nodes[node].store), 0);
    }
    net_isolate(s->net, 1, false);
}

/* During a job, the plan is too long for the fixture's buffer. */
static void plan_load(struct rescue_order *out)
{
    static char text[256 * 1024];
    FILE *file = fopen("out", "re"); /* The fixture's stdout. */
    size_t len;

    assert_non_null(file);
    len = fread(text, 1, sizeof text, file);
    (void)fclose(file);
    assert_int_equal(rescue_order_read(kv_bytes(text, len), out), 0);
}

/* Rescues the first `left` nodes, applying the plan twice, and starts them. */
static void rescue(struct scene *s, uint32_t left)
{
    struct rescue_order *plan = kv_mem_zalloc(sizeof *plan);
    char text[RESCUE_TEXT_BYTES];

    assert_non_null(plan);
    for (uint32_t node = 1; node <= left; node++) {
        report_write(s, node);
    }
    s->box->runs_here = true;
    if (run(s->box, left == 1 ? "rescue plan --lost 2,3 n1.json"
                              : "rescue plan --lost 3 n1.json n2.json") != CTL_OK) {
        fail_msg("%s", s->box->err);
    }
    (void)unlink("n1.json");
    (void)unlink("n2.json");
    plan_load(plan);
    assert_int_equal(strstr(s->box->err, "slots were moving") != NULL,
                     plan->map.move.id != 0);
    for (uint32_t i = 0; i < 2 * left; i++) {
        struct store *store = mem_store_base(s->net->nodes[1 + i / 2].store);

        if (rescue_apply(store, plan, SLOW_WALL_MS, text) != 0) {
            fail_msg("%s", text);
        }
    }
    for (uint32_t node = 1; node <= left; node++) {
        assert_int_equal(net_start(s->net, node), 0);
    }
    kv_mem_free(plan);
}

static bool is_settled(struct net *net, void *ctx)
{
    return !map_of(net)->move.is_unsettled && net_is_ready(net, ctx);
}

static bool is_blank(struct net *net, void *ctx)
{
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    return leader != 0 && peers_blank(net->nodes[leader].node, *(uint32_t *)ctx) != 0;
}

/* Every group has the first *ctx nodes as its voters. */
static bool all_vote(struct net *net, void *ctx)
{
    for (uint32_t i = 0; i <= map_of(net)->groups_count; i++) {
        const struct group *g =
            node_group(net->nodes[1].node, i == 0 ? 0 : map_of(net)->groups[i - 1].id);
        const struct raft_config *c = group_config(g);

        if (c->voters_count != *(uint32_t *)ctx || c->voters_old_count > 0 ||
            c->voters[c->voters_count - 1] < RESCUE_STEP) {
            return false;
        }
    }
    return true;
}

static void disk_replace(struct scene *s, uint32_t node)
{
    struct rpc_request q;
    struct net_answer a;

    net_wipe(s->net, node);
    assert_int_equal(net_start(s->net, node), 0);
    assert_true(net_run_until(s->net, is_blank, &node, WAIT_MS));
    rpc_request_init(&q, RPC_CLUSTER_REPLACE, 0);
    q.node = node;
    for (uint32_t tries = 0; net_call_once(s->net, 1, &q, &a) != 0; tries++) {
        if (a.error != KV_EBUSY || tries == 100) {
            fail_msg("node %u: %s", node, a.text);
        }
        net_run_ms(s->net, 100);
    }
    assert_true(net_run_until(s->net, all_vote, &node, WAIT_MS));
}

/* ---- scenarios ---- */

enum loss {
    LOSS_NONE,
    LOSS_SOURCE, /* Node 1 has no rows of this group either. */
    LOSS_DESTINATION,
};

/* Replaces the lost disks, after which the job must end with all keys. */
static void job_finish(struct scene *s, bool adds)
{
    disk_replace(s, 2);
    disk_replace(s, 3);
    assert_true(net_run_until(s->net, job_has_ended, NULL, WAIT_MS));
    assert_int_equal(map_of(s->net)->groups_count, adds ? 2 : 1);
    slots_have_one_owner(s);
    for (uint32_t i = 0; i < KEYS; i++) {
        assert_true(key_is_there(s, i));
    }
    keys_put(s, 3, true);
}

/* Node 1 is cut off after `steps` steps, and the others continue until they are lost.
 * Returns false if the move has fewer steps. */
static bool rescue_after(struct box *box, bool adds, enum loss loss, uint32_t steps)
{
    bool must_survive[KEYS];
    struct scene s;
    struct store *store;

    scene_begin(&s, box, adds);
    for (uint32_t i = 0; i < KEYS; i++) {
        bool is_in_source = net_group_of(s.net, keys[i]) == s.from;

        must_survive[i] = loss != (is_in_source ? LOSS_SOURCE : LOSS_DESTINATION);
    }
    if (!steps_run(&s, steps)) {
        net_free(s.net);
        return false;
    }
    net_isolate(s.net, 1, true);
    net_run_ms(s.net, AHEAD_MS);
    keys_put(&s, 2, false);
    if (loss == LOSS_DESTINATION && map_of(s.net)->layout != 0) {
        memset(must_survive, 0,
               sizeof must_survive); /* The source may have purged them. */
    }
    all_stop(&s);
    store = mem_store_base(s.net->nodes[1].store);
    if (loss != LOSS_NONE) {
        assert_int_equal(
            store->ops->state_drop(store, loss == LOSS_SOURCE ? s.from : s.to), 0);
    }
    if (loss == LOSS_SOURCE) {
        memset(s.revs, 0, sizeof s.revs); /* No report shows the source's revisions. */
    }
    rescue(&s, 1);
    assert_true(net_run_until(s.net, is_settled, NULL, WAIT_MS));
    for (uint32_t i = 0; i < KEYS; i++) {
        assert_true(key_is_there(&s, i) || !must_survive[i]);
    }
    keys_put(&s, 1, true);
    slots_have_one_owner(&s);
    if (steps % FINISH_STEPS == 2 * loss + adds) {
        job_finish(&s, adds);
    }
    net_free(s.net);
    return true;
}

static void rescue_after_each_step(struct box *box, bool adds, enum loss loss)
{
    uint32_t steps = 0;

    while (rescue_after(box, adds, loss, steps)) {
        steps++;
    }
    assert_true(steps >= 8);
}

static void adding_a_group_survives_a_rescue_at_each_step(void **state)
{
    rescue_after_each_step(*state, true, LOSS_NONE);
}

static void removing_a_group_survives_a_rescue_at_each_step(void **state)
{
    rescue_after_each_step(*state, false, LOSS_NONE);
}

static void a_move_survives_the_loss_of_its_source_at_each_step(void **state)
{
    rescue_after_each_step(*state, false, LOSS_SOURCE);
}

static void a_move_survives_the_loss_of_its_destination_at_each_step(void **state)
{
    rescue_after_each_step(*state, false, LOSS_DESTINATION);
}

/* Two survivors have outdated replicas, with and without a checkpoint. */
static void outdated_replicas_are_dropped(void **state)
{
    for (uint64_t idle_ms = 0; idle_ms <= 3000; idle_ms += 3000) {
        struct scene s;

        scene_begin(&s, *state, true);
        assert_true(net_run_until(s.net, job_has_ended, NULL, WAIT_MS));
        net_run_ms(s.net, idle_ms);
        all_stop(&s);
        s.handoff_lost = 2;
        rescue(&s, 2);
        assert_non_null(strstr(s.box->err, "group 2: the replica on node 2 predates"));
        assert_true(net_run_until(s.net, is_settled, NULL, WAIT_MS));
        for (uint32_t i = 0; i < KEYS; i++) {
            assert_int_equal(key_is_there(&s, i), net_group_of(s.net, keys[i]) == 1);
        }
        disk_replace(&s, 3);
        keys_put(&s, 1, true);
        net_run_ms(s.net, 3000);
        slots_have_one_owner(&s);
        for (uint32_t node = 2; node <= 3; node++) {
            const struct group *g = node_group(s.net->nodes[node].node, 2);

            assert_int_equal(group_config(g)->voters_count, 3);
            assert_int_equal(group_rev(g), rev_of(&s, 2));
            assert_int_equal(
                group_state_meta(g)->changes_hash,
                group_state_meta(node_group(s.net->nodes[1].node, 2))->changes_hash);
        }
        net_free(s.net);
    }
}

static void a_report_for_a_newer_kvctl_is_refused(void **state)
{
    struct box *box = *state;
    json_t *o = json_pack("{ss si si}", "kvd", "report", "v", 2, "min_client", 99);

    assert_int_equal(json_dump_file(o, "n1.json", 0), 0);
    json_decref(o);
    box->runs_here = true;
    assert_int_equal(run(box, "rescue plan --lost 2,3 n1.json"), CTL_REFUSED);
    assert_non_null(strstr(box->err, "feature level 99"));
    (void)unlink("n1.json");
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(adding_a_group_survives_a_rescue_at_each_step),
    WITH_BOX(removing_a_group_survives_a_rescue_at_each_step),
    WITH_BOX(a_move_survives_the_loss_of_its_source_at_each_step),
    WITH_BOX(a_move_survives_the_loss_of_its_destination_at_each_step),
    WITH_BOX(outdated_replicas_are_dropped),
    WITH_BOX(a_report_for_a_newer_kvctl_is_refused),
};

BOX_MAIN("client/kvctl_rescue_move", tests)
