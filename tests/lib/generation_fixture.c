/* tests/lib/generation_fixture.c - copies, restores and trusts data directories. */
#include "tests/lib/generation_fixture.h"

#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"

struct net *net;
struct mem_image *images[NODES_MAX + 1];

void cluster_free(void)
{
    for (uint32_t id = 1; id <= NODES_MAX; id++) {
        mem_image_free(images[id]);
        images[id] = NULL;
    }
    net_free(net);
}

void snapshot(const char *nodes)
{
    net_run_ms(net, 3000);
    EACH(id, nodes)
    {
        mem_image_free(images[id]);
        images[id] = mem_store_image(net->nodes[id].store);
    }
}

void stop(const char *nodes)
{
    EACH(id, nodes)
    {
        if (net->nodes[id].up) {
            net_kill(net, id);
        }
    }
}

void start(const char *nodes)
{
    EACH(id, nodes)
    {
        assert_int_equal(net_start(net, id), 0);
    }
}

struct store *offline(uint32_t id)
{
    assert_int_equal(mem_store_reopen(net->nodes[id].store), 0);
    return mem_store_base(net->nodes[id].store);
}

void declare(const char *nodes)
{
    EACH(id, nodes)
    {
        assert_int_equal(rollback_detect_declare(offline(id), net->now_us), 0);
    }
}

void restore(const char *nodes, bool is_declared)
{
    stop(nodes);
    EACH(id, nodes)
    {
        mem_store_put_back(net->nodes[id].store, images[id], is_declared);
    }
    declare(is_declared ? nodes : "");
}

void revert(const char *nodes)
{
    stop(nodes);
    EACH(id, nodes)
    {
        mem_store_put_back(net->nodes[id].store, images[id], true);
    }
}

void add(const char *nodes)
{
    EACH(id, nodes)
    {
        assert_done(net, RPC_CLUSTER_ADD, id, 0);
        start_joining(net, id, SECRET + id, id == 2 ? 1 : 2);
        settle(net);
    }
}

void marks(bool writes, const char *value)
{
    for (uint32_t i = 0; i < KEYS; i++) {
        char key[16], got[64] = "";
        bool found;

        (void)snprintf(key, sizeof key, "mark%u", i);
        if (writes) {
            assert_int_equal(net_put(net, 1, key, value), 0);
        } else {
            assert_int_equal(net_get(net, 1, key, &found, got), 0);
            assert_string_equal(got, value);
        }
    }
}

void cluster_begin(uint32_t nodes, uint32_t first)
{
    net = cluster_new(nodes, first, 3);
    marks(true, "old");
}

void assert_serves(const char *nodes, const char *value)
{
    net_run_ms(net, 10000);
    marks(false, value);
    marks(true, "again");
    net_run_ms(net, 2000);
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        const struct node *n = net->nodes[id].node;

        assert_int_equal(net->nodes[id].up, strchr(nodes, (int)('0' + id)) != NULL);
        if (net->nodes[id].up) {
            assert_string_equal(serving_text(n), "");
            assert_false(rollback_detect_is_suspected(n));
        }
    }
    assert_keys(net);
    assert_int_equal(net_lines(net, "CORRUPT") + net_lines(net, "halted"), 0);
}

void assert_waits(uint32_t id, const char *words)
{
    net_run_ms(net, 10000);
    if (strstr(serving_text(net->nodes[id].node), words) == NULL) {
        fail_msg("node %u: \"%s\"", id, serving_text(net->nodes[id].node));
    }
    assert_int_equal(net_put(net, id, "key", "value"), KV_ENOLEADER);
}

void assert_abandoned(const char *nodes, const char *remedy)
{
    EACH(id, nodes)
    {
        assert_int_equal(net->nodes[id].halt_code, KV_ELOST);
        assert_non_null(strstr(net->nodes[id].halt_text, remedy));
    }
}

void trust(const char *nodes)
{
    stop(nodes);
    EACH(id, nodes)
    {
        assert_int_equal(rollback_detect_trust(offline(id)), 0);
    }
}

uint64_t rev_of(uint32_t id)
{
    return group_rev(
        node_group(net->nodes[id].node, net->nodes[id].node->groups_end - 1));
}
