/* tests/client/test_kvctl_rescue.c - recovery from permanent quorum loss: reports,
 * kvctl's plan, and complete nodes on the surviving data directories.
 * Tier: ci */
#include "tests/lib/kvctl_fixture.h"

#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/recovery/rollback_detect.h"
#include "server/recovery/rescue_report.h"
#include "server/peer/peers.h"
#include "server/recovery/rescue.h"
#include "tests/lib/node_net.h"

enum {
    GROUPS = 3,
    KEYS = 40,
};

static const uint64_t wall_ms = 1800000000000; /* 2027 */

/* ---- the steps, as a person does them ---- */

/* kvd --report > nI.json */
static void report(struct net *net, uint32_t node)
{
    char name[16];
    struct buf b;
    FILE *file;

    net_kill(net, node);
    assert_int_equal(mem_store_reopen(net->nodes[node].store), 0);
    buf_init(&b, REPORT_BYTES_MAX);
    assert_int_equal(rescue_report_print(mem_store_base(net->nodes[node].store), &b),
                     0);
    (void)snprintf(name, sizeof name, "n%u.json", node);
    file = fopen(name, "we");
    assert_non_null(file);
    assert_int_equal(fwrite(b.data, 1, b.len, file), b.len);
    (void)fclose(file);
    buf_close(&b);
}

/* kvctl rescue plan WORDS > plan */
static struct rescue_order *plan_of(struct box *box, const char *words)
{
    struct rescue_order *plan = kv_mem_zalloc(sizeof *plan);
    char line[256];

    box->runs_here = true;
    (void)snprintf(line, sizeof line, "rescue plan %s", words);
    if (run(box, line) != CTL_OK) {
        fail_msg("%s", box->err);
    }
    assert_non_null(plan);
    assert_int_equal(rescue_order_read(kv_bytes(box->out, box->out_len), plan), 0);
    return plan;
}

/* kvd --rescue plan */
static int carry_out(struct net *net, uint32_t node, const struct rescue_order *plan,
                     char *text)
{
    assert_int_equal(mem_store_reopen(net->nodes[node].store), 0);
    return rescue_apply(mem_store_base(net->nodes[node].store), plan, wall_ms, text);
}

static void rescued(struct net *net, uint32_t node, const struct rescue_order *plan)
{
    char text[RESCUE_TEXT_BYTES];

    if (carry_out(net, node, plan, text) != 0) {
        fail_msg("node %u: %s", node, text);
    }
}

static void files_drop(void)
{
    for (uint32_t node = 1; node <= NET_NODES_MAX; node++) {
        char name[16];

        (void)snprintf(name, sizeof name, "n%u.json", node);
        (void)unlink(name);
    }
}

/* ---- the cluster ---- */

static void keys_put(struct net *net, uint32_t node, const char *value)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_put(net, node, key, value), 0);
    }
}

static void keys_are(struct net *net, uint32_t node, const char *value)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16], found[64];
        bool is_there;

        (void)snprintf(key, sizeof key, "key%u", i);
        assert_int_equal(net_get(net, node, key, &is_there, found), 0);
        assert_true(is_there);
        assert_string_equal(found, value);
    }
}

/* The revisions of new writes, one in each group, and the token of a new lock. */
struct numbers {
    uint64_t revs[GROUPS + 1];
    uint64_t token;
};

static struct numbers numbers_take(struct net *net, uint32_t node, const char *owner)
{
    struct numbers n = {0};
    struct rpc_request q;
    struct net_answer a;

    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "new%u", i);
        rpc_request_init(&q, RPC_KV_PUT, 0);
        q.key = kv_bytes_str(key);
        assert_int_equal(net_call_once(net, node, &q, &a), 0);
        n.revs[a.at.group] = a.at.rev;
    }
    rpc_request_init(&q, RPC_LOCK_ACQUIRE, 0);
    q.key = kv_bytes_str("lock");
    q.options.owner = kv_bytes_str(owner);
    q.options.has = RPC_OPT_BIT(RPC_OPT_owner);
    q.options.ttl_ms = 1000;
    q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    assert_int_equal(net_call_once(net, node, &q, &a), 0);
    n.token = a.at.rev;
    return n;
}

static void numbers_grew(const struct numbers *before, const struct numbers *after,
                         uint64_t least)
{
    for (uint32_t g = 1; g <= GROUPS; g++) {
        assert_true(before->revs[g] > 0);
        assert_true(after->revs[g] >= before->revs[g] + least);
    }
    assert_true(after->token >= before->token + least);
}

static bool is_blank(struct net *net, void *ctx)
{
    uint32_t leader = net_leader(net, NODE_META_GROUP);

    return leader != 0 && peers_blank(net->nodes[leader].node, *(uint32_t *)ctx) != 0;
}

/* All groups have as many voters as the map wants, and nobody learns. */
static bool is_whole(struct net *net, void *ctx)
{
    uint32_t *voters = ctx;

    for (group_id id = 0; id <= GROUPS; id++) {
        uint32_t leader = net_leader(net, id);
        const struct raft_config *c;

        if (leader == 0) {
            return false;
        }
        c = group_config(node_group(net->nodes[leader].node, id));
        if (c->voters_old_count > 0 || c->voters_count != *voters) {
            return false;
        }
    }
    return true;
}

/* An empty disk in place of a lost one, as after any other loss. */
static void replace(struct net *net, uint32_t node, uint32_t voters)
{
    struct rpc_request q;
    struct net_answer a;

    net_wipe(net, node);
    assert_int_equal(net_start(net, node), 0);
    assert_true(net_run_until(net, is_blank, &node, 20000));
    rpc_request_init(&q, RPC_CLUSTER_REPLACE, 0);
    q.node = node;
    if (net_call_once(net, 1, &q, &a) != 0) {
        fail_msg("node %u: %s", node, a.text);
    }
    assert_true(net_run_until(net, is_whole, &voters, 30000));
}

static bool is_led(struct net *net, void *ctx)
{
    (void)ctx;
    for (group_id id = 0; id <= GROUPS; id++) {
        if (net_leader(net, id) == 0) {
            return false;
        }
    }
    return true;
}

/* ---- scenarios ---- */

static void one_node_of_three_is_enough(void **state)
{
    static const uint32_t levels[] = {LEVEL_NEWEST, LEVEL_MIN};
    struct box *box = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(levels); i++) {
        struct net_options o = {.nodes = 3, .groups = GROUPS, .replicas = 3};
        struct net *net = net_new(&o);
        struct rescue_order *plan;
        struct numbers before, after;

        for (uint32_t node = 1; node <= 3; node++) {
            net->nodes[node].config.level_max = levels[i];
        }
        net_start_all(net);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        keys_put(net, 1, "old");
        before = numbers_take(net, 1, "a");
        net_run_ms(net, 1000); /* Followers hear what is committed. */
        net_kill(net, 2);
        net_kill(net, 3);

        report(net, 1);
        plan = plan_of(box, "--lost 2,3 n1.json");
        assert_non_null(
            strstr(box->err, "groups meta 1 2 3: continue from the log of node 1,"));
        assert_non_null(strstr(
            box->err, "Acknowledged writes that only the lost nodes stored are lost"));
        rescued(net, 1, plan);
        net->nodes[1].config.level_max = LEVEL_NEWEST;
        assert_int_equal(net_start(net, 1), 0);
        assert_true(net_run_until(net, is_led, NULL, 20000));
        keys_are(net, 1, "old");
        net_run_ms(net, 2000); /* The old lease ends. */
        after = numbers_take(net, 1, "b");
        numbers_grew(&before, &after, 1 << 20);

        for (uint32_t node = 2; node <= 3; node++) {
            net->nodes[node].config.level_max = LEVEL_NEWEST;
            replace(net, node, node);
        }
        net_kill(net, 1); /* The two new ones have everything. */
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        keys_are(net, 2, "old");
        before = after;
        after = numbers_take(net, 3, "c");
        numbers_grew(&before, &after, 1);
        kv_mem_free(plan);
        net_free(net);
        files_drop();
    }
}

/* Old disks turn up again, both: alone they would be a majority. */
static void lost_disks_stay_out(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct box *box = *state;
    struct rescue_order *plan;

    keys_put(net, 1, "old");
    net_run_ms(net, 1000);
    report(net, 1);
    net_kill(net, 2);
    net_kill(net, 3);
    plan = plan_of(box, "--lost 2,3 n1.json");
    rescued(net, 1, plan);
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, is_led, NULL, 20000));
    keys_put(net, 1, "new");
    assert_int_equal(net_start(net, 2), 0);
    assert_int_equal(net_start(net, 3), 0);
    net_run_ms(net, 5000);
    for (uint32_t node = 2; node <= 3; node++) {
        assert_int_equal(net->nodes[node].halt_code, KV_ELOST);
        assert_non_null(strstr(net->nodes[node].halt_text, "kvctl node replace"));
    }
    keys_are(net, 1, "new");
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

/* A crash between any two of its commits, a disk that fails, and a second time. */
static void a_rescue_can_be_done_again(void **state)
{
    struct box *box = *state;

    for (uint32_t lose = 0; lose < 7; lose++) {
        struct net *net = net_ready(3, GROUPS);
        struct mem_store *disk = net->nodes[1].store;
        char text[RESCUE_TEXT_BYTES];
        struct rescue_order *plan;

        keys_put(net, 1, "old");
        net_run_ms(net, 1000);
        report(net, 1);
        net_kill(net, 2);
        net_kill(net, 3);
        plan = plan_of(box, "--lost 2,3 n1.json");
        mem_store_hold(disk, true);
        if (lose < 4) { /* Nothing; the logs' commit; and those of the two notes. */
            assert_int_equal(rescue_apply(mem_store_base(disk), plan, wall_ms, text),
                             0);
            assert_int_equal(mem_store_pending(disk, MEM_STATE), 2);
            mem_store_crash(disk, lose >= 1, lose >= 2 ? lose - 1 : 0);
        } else {
            mem_store_fail(disk, lose - 3, KV_EIO, false);
            assert_int_equal(rescue_apply(mem_store_base(disk), plan, wall_ms, text),
                             KV_EIO);
        }
        mem_store_hold(disk, false);
        if (lose == 1 || lose == 2) { /* Even started in between it only waits. */
            assert_int_equal(mem_store_reopen(disk), 0);
            net->nodes[1].fresh = false;
            assert_int_equal(net_start(net, 1), 0);
            net_run_ms(net, 3000);
            assert_int_equal(net_leader(net, 1), 0);
            net_kill(net, 1);
        }
        rescued(net, 1, plan);
        assert_int_equal(net_start(net, 1), 0);
        assert_true(net_run_until(net, is_led, NULL, 20000));
        keys_are(net, 1, "old");
        net_run_ms(net, 1000);
        net_kill(net, 1);

        /* It has gone on since: once is enough. */
        assert_int_equal(carry_out(net, 1, plan, text), KV_EINVAL);
        assert_non_null(strstr(text, "has already been applied"));
        kv_mem_free(plan);
        net_free(net);
        files_drop();
    }
}

/* The nodes have run since the report, so the data directory must stay untouched. */
static void a_plan_fits_what_was_reported_only(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct map *map = kv_mem_zalloc(sizeof *map);
    struct box *box = *state;
    struct rescue_order *plan;
    char text[RESCUE_TEXT_BYTES];

    keys_put(net, 1, "old");
    report(net, 1);
    plan = plan_of(box, "--lost 2,3 n1.json");
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    keys_put(net, 1, "new");
    net_run_ms(net, 1000);
    net_kill(net, 1);
    assert_int_equal(carry_out(net, 1, plan, text), KV_EINVAL);
    assert_non_null(strstr(text, "has changed since its report"));
    assert_int_equal(
        rescue_report_map_read(mem_store_base(net->nodes[1].store), true, map), 0);
    assert_int_equal(map->epoch, 1);
    assert_int_equal(carry_out(net, 2, plan, text), KV_EINVAL);
    assert_non_null(strstr(text, "does not include this data directory's report"));
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    keys_are(net, 1, "new");
    kv_mem_free(map);
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

/* Nobody else has the entry any more. Where it may never have been committed the log
 * ends before it; else only the keys can be saved. */
static void a_damaged_entry_ends_a_log_or_the_rescue(void **state)
{
    struct box *box = *state;

    for (uint32_t is_committed = 0; is_committed < 2; is_committed++) {
        struct net *net = net_ready(3, 1);
        struct mem_store *disk = net->nodes[1].store;
        struct store *s = mem_store_base(disk);
        struct rescue_order *plan;
        struct log_state log;
        raft_index index;

        keys_put(net, 1, "old");
        net_kill(net, 1);
        assert_int_equal(mem_store_reopen(disk), 0);
        assert_int_equal(s->ops->log_load(s, 1, &log), 0);
        index = log.commit_hint + !is_committed;
        assert_true(index > 0 && index <= log.last.pos.index);
        assert_true(mem_store_flip_entry(disk, 1, index, 77));
        report(net, 1);
        net_kill(net, 2);
        net_kill(net, 3);
        if (is_committed) {
            box->runs_here = true;
            assert_int_equal(run(box, "rescue plan --lost 2,3 n1.json"), CTL_REFUSED);
            assert_non_null(strstr(box->err, "kvctl export --level stale"));
        } else {
            plan = plan_of(box, "--lost 2,3 n1.json");
            rescued(net, 1, plan);
            assert_int_equal(net_start(net, 1), 0);
            assert_true(net_run_until(net, net_is_ready, NULL, 20000));
            keys_put(net, 1, "new");
            kv_mem_free(plan);
        }
        net_free(net);
        files_drop();
    }
}

/* `meta` has its majority: its leader brings the map that the plan made. */
static void groups_with_a_majority_go_on_as_they_are(void **state)
{
    struct net *net = net_ready(5, GROUPS);
    const struct map_group *g = &net->nodes[1].node->map.groups[0];
    uint32_t lost[2] = {g->replicas[0].node, g->replicas[1].node};
    struct box *box = *state;
    struct rescue_order *plan;
    char words[128];
    int used;

    keys_put(net, 1, "old");
    net_run_ms(net, 1000);
    used = snprintf(words, sizeof words, "--lost %u,%u", lost[0], lost[1]);
    for (uint32_t node = 1; node <= 5; node++) {
        if (node == lost[0] || node == lost[1]) {
            net_kill(net, node);
        } else {
            report(net, node);
            used +=
                snprintf(words + used, sizeof words - (size_t)used, " n%u.json", node);
        }
    }
    plan = plan_of(box, words);
    assert_non_null(strstr(box->err, "no acknowledged write is lost"));
    for (uint32_t node = 1; node <= 5; node++) {
        if (node != lost[0] && node != lost[1]) {
            rescued(net, node, plan);
            assert_int_equal(net_start(net, node), 0);
        }
    }
    assert_true(net_run_until(net, is_led, NULL, 20000));
    net_run_ms(net, 2000);
    for (uint32_t node = 1; node <= 5; node++) {
        if (net->nodes[node].up) {
            const struct node *n = net->nodes[node].node;

            assert_true(n->map.epoch > RESCUE_STEP);
            assert_true(group_map_epoch(n->groups[NODE_META_GROUP]) == n->map.epoch);
            keys_are(net, node, "old");
        }
    }
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

/* One disk is lost that each write needed. The others start in any order. */
static void writes_that_needed_a_lost_disk_go_on(void **state)
{
    struct box *box = *state;

    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) {
        struct net_options o = {.nodes = nodes, .groups = GROUPS, .replicas = nodes};
        struct net *net = net_new(&o);
        struct rescue_order *plan;
        char words[128];
        int used = snprintf(words, sizeof words, "--lost %u", nodes);
        struct rpc_request q;
        struct net_answer a;

        net_start_all(net);
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        for (uint32_t g = 1; g <= GROUPS; g++) {
            rpc_request_init(&q, RPC_CLUSTER_SET_W, 0);
            q.group = g;
            q.w = nodes;
            assert_int_equal(net_call_once(net, 1, &q, &a), 0);
        }
        keys_put(net, 1, "old");
        for (uint32_t node = 1; node <= nodes; node++) {
            if (node < nodes) {
                report(net, node);
                used += snprintf(words + used, sizeof words - (size_t)used, " n%u.json",
                                 node);
            }
            net_kill(net, node);
        }
        plan = plan_of(box, words);
        assert_null(strstr(box->err, "are lost"));
        for (uint32_t node = 1; node < nodes; node++) {
            rescued(net, node, plan);
        }
        for (uint32_t node = nodes - 1; node >= 1; node--) {
            assert_int_equal(net_start(net, node), 0);
            net_run_ms(net, 2000);
        }
        assert_true(net_run_until(net, is_led, NULL, 20000));
        keys_are(net, 1, "old");
        keys_put(net, 1, "new");
        replace(net, nodes, nodes);
        keys_are(net, nodes, "new");
        kv_mem_free(plan);
        net_free(net);
        files_drop();
    }
}

/* The disks that are left were copied to other machines: the lost ones cannot say any
 * more whether the copies are the newest. */
static void rescue_works_on_copied_disks_once_they_are_trusted(void **state)
{
    struct net_options o = {.nodes = 5, .groups = GROUPS, .replicas = 5};
    struct net *net = net_new(&o);
    struct box *box = *state;
    struct rescue_order *plan;

    net_start_all(net);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    keys_put(net, 1, "old");
    net_run_ms(net, 1000);
    for (uint32_t node = 5; node >= 1; node--) {
        net_kill(net, node);
        if (node <= 2) {
            struct mem_store *disk = net->nodes[node].store;

            struct mem_image *image = mem_store_image(disk);

            mem_store_put_back(disk, image, false);
            mem_image_free(image);
            report(net, node);
        }
    }
    plan = plan_of(box, "--lost 3,4,5 n1.json n2.json");
    for (uint32_t node = 1; node <= 2; node++) {
        char text[RESCUE_TEXT_BYTES];

        assert_int_equal(carry_out(net, node, plan, text), 0);
        assert_non_null(strstr(text, "run kvd --trusted on it"));
        assert_int_equal(rollback_detect_trust(mem_store_base(net->nodes[node].store)),
                         0);
        assert_int_equal(net_start(net, node), 0);
    }
    assert_true(net_run_until(net, is_led, NULL, 20000));
    keys_are(net, 1, "old");
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

static bool has_one_replica(struct net *net, void *ctx)
{
    uint32_t open = 0;

    (void)ctx;
    for (uint32_t node = 1; node <= 3; node++) {
        for (group_id id = 1; id <= GROUPS; id++) {
            open += node_group(net->nodes[node].node, id) != NULL;
        }
    }
    return open == GROUPS;
}

/* A node that gave replicas away has something to report, but not those. */
static void replicas_that_were_given_away_are_no_copies(void **state)
{
    struct net *net = net_ready(3, GROUPS);
    struct box *box = *state;
    struct rpc_request q;
    struct net_answer a;
    struct rescue_order *plan;
    uint32_t lost;

    keys_put(net, 1, "old");
    net_run_ms(net, 120000); /* Until there is a checkpoint. */
    rpc_request_init(&q, RPC_CLUSTER_SET_REPLICAS, 0);
    q.count = 1;
    assert_int_equal(net_call_once(net, 1, &q, &a), 0);
    assert_true(net_run_until(net, has_one_replica, NULL, 30000));
    net_run_ms(net, 3000); /* They are deleted on disk, too. */
    lost = net->nodes[1].node->map.groups[0].replicas[0].node;
    for (uint32_t node = 1; node <= 3; node++) {
        if (node != lost) {
            net_kill(net, node);
            assert_int_equal(net_start(net, node), 0); /* It looks at what it has. */
            report(net, node);
        }
    }
    plan = plan_of(box, lost == 1   ? "--lost 1 n2.json n3.json"
                        : lost == 2 ? "--lost 2 n1.json n3.json"
                                    : "--lost 3 n1.json n2.json");
    if (strstr(box->err, "all their keys are lost; they restart empty") == NULL) {
        fail_msg("%s", box->err);
    }
    for (uint32_t node = 1; node <= 3; node++) {
        if (node != lost) {
            rescued(net, node, plan);
            assert_int_equal(net_start(net, node), 0);
        }
    }
    assert_true(net_run_until(net, is_led, NULL, 20000));
    keys_put(net, lost % 3 + 1, "new");
    keys_are(net, lost % 3 + 1, "new");
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

/* All three disks of a group are gone: its keys are, but it takes new ones. */
static void a_group_of_which_nothing_is_left_begins_empty(void **state)
{
    struct net *net = net_ready(5, GROUPS);
    const struct map_group g = net->nodes[1].node->map.groups[0];
    struct box *box = *state;
    struct rescue_order *plan;
    struct numbers before, after;
    char words[128];
    int used;

    before = numbers_take(net, 1, "a");
    net_run_ms(net, 1000);
    used = snprintf(words, sizeof words, "--lost %u,%u,%u", g.replicas[0].node,
                    g.replicas[1].node, g.replicas[2].node);
    for (uint32_t node = 1; node <= 5; node++) {
        if (map_replica_on_node(&g, node) != 0) {
            net_kill(net, node);
        } else {
            report(net, node);
            used +=
                snprintf(words + used, sizeof words - (size_t)used, " n%u.json", node);
        }
    }
    plan = plan_of(box, words);
    assert_non_null(strstr(box->err, "all their keys are lost; they restart empty"));
    for (uint32_t node = 1; node <= 5; node++) {
        if (map_replica_on_node(&g, node) == 0) {
            rescued(net, node, plan);
            assert_int_equal(net_start(net, node), 0);
        }
    }
    assert_true(net_run_until(net, is_led, NULL, 20000));
    for (uint32_t node = 1; node <= 5; node++) {
        if (net->nodes[node].up) {
            after = numbers_take(net, node, "b");
            numbers_grew(&before, &after, 1);
            assert_true(after.revs[g.id] > before.revs[g.id] + (1 << 20));
            break;
        }
    }
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

static bool has_meta(struct net *net, void *ctx)
{
    const struct group *g = node_group(ctx, NODE_META_GROUP);

    return g != NULL && group_map_epoch(g) > RESCUE_STEP && is_led(net, NULL);
}

/* Three voters of `meta` are lost; some nodes have only a note of the map. */
static void nodes_without_a_place_in_meta_are_rescued_too(void **state)
{
    struct net *net = net_ready(18, GROUPS);
    struct rescue_order *plan;
    char words[200] = "--lost 1,2,3";

    keys_put(net, 18, "old");
    net_run_ms(net, 1000); /* Followers hear what is committed. */
    for (uint32_t node = 1; node <= 3; node++) {
        net_kill(net, node);
    }
    for (uint32_t node = 4; node <= 18; node++) {
        report(net, node);
        (void)snprintf(words + strlen(words), sizeof words - strlen(words), " n%u.json",
                       node);
    }
    plan = plan_of(*state, words);
    for (uint32_t node = 4; node <= 18; node++) {
        rescued(net, node, plan);
    }
    for (uint32_t node = 4; node <= 18; node++) {
        assert_int_equal(net_start(net, node), 0);
    }
    assert_true(net_run_until(net, has_meta, net->nodes[18].node, 20000));
    keys_are(net, 18, "old");
    kv_mem_free(plan);
    net_free(net);
    files_drop();
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(one_node_of_three_is_enough),
    WITH_BOX(lost_disks_stay_out),
    WITH_BOX(a_rescue_can_be_done_again),
    WITH_BOX(a_plan_fits_what_was_reported_only),
    WITH_BOX(a_damaged_entry_ends_a_log_or_the_rescue),
    WITH_BOX(groups_with_a_majority_go_on_as_they_are),
    WITH_BOX(writes_that_needed_a_lost_disk_go_on),
    WITH_BOX(rescue_works_on_copied_disks_once_they_are_trusted),
    WITH_BOX(replicas_that_were_given_away_are_no_copies),
    WITH_BOX(a_group_of_which_nothing_is_left_begins_empty),
    WITH_BOX(nodes_without_a_place_in_meta_are_rescued_too),
};

BOX_MAIN("client/kvctl_rescue", tests)
