/* tests/server/recovery/test_rebuild.c - when a node deletes its damaged state file. */
#include "server/recovery/rebuild.h"
#include "server/group/group_internal.h"
#include "tests/lib/node_fixture.h"

/* The memory store has no files, so these stand in for the one that was set aside. */
static struct store_ops ops;
static uint32_t damaged_files;

static void files_get(struct store *s, struct store_rebuild *out)
{
    (void)s;
    out->damaged_files = damaged_files;
}

static int files_delete(struct store *s)
{
    (void)s;
    damaged_files = 0;
    return 0;
}

static bool is_deleted(struct net *net, void *ctx)
{
    (void)net, (void)ctx;
    return damaged_files == 0;
}

static void the_damaged_file_is_kept_until_every_state_is_back(void **state)
{
    struct net *net = *state;
    uint32_t id = follower_of(net, "k");
    struct node *n = net->nodes[id].node;
    struct group *g = node_group(n, group_of(net, "k"));

    assert_int_equal(net_put(net, id, "k", "v"), 0);
    ops = *n->store->ops;
    ops.rebuild_get = files_get;
    ops.rebuild_finish = files_delete;
    n->store->ops = &ops;
    damaged_files = 1;

    net_isolate(net, id, true); /* No snapshot arrives. */
    node_group_touch(n, g->id);
    group_state_damaged(g);
    rebuild_init(n);
    assert_false(net_run_until(net, is_deleted, NULL, 5000));

    net_isolate(net, id, false);
    assert_true(net_run_until(net, is_deleted, NULL, PATIENCE_MS));
    assert_true(group_state_is_whole(g));
}

REDIS_TESTS_MAIN(REDIS_TEST(the_damaged_file_is_kept_until_every_state_is_back))
