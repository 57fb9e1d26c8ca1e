/* tests/lib/disaster_fixture.c - runs a history and damages the directories. */
#include "tests/lib/disaster_fixture.h"

#include "server/recovery/rollback_detect.h"

enum {
    NEW_WRITES = 9,       /* More revisions than the elections of a recovery use. */
    SPREAD_MS = 300,      /* Until all running replicas have applied a write. */
    CHECKPOINT_MS = 2500, /* Until every node has stored the first map. */
    ELECTION_MS = 1500,   /* Until exactly the groups with a quorum have a leader. */
};

uint32_t disaster_nodes(const struct disaster_plan *plan, enum disaster_dir dir)
{
    uint32_t nodes = 0;

    for (uint32_t id = 1; id <= plan->shape->nodes; id++) {
        nodes |= (uint32_t)(plan->nodes[id].dir == dir) << id;
    }
    return nodes;
}

static void commands_run(struct net *net, uint32_t id, uint32_t commands)
{
    struct store *s = mem_store_base(net->nodes[id].store);

    assert_int_equal(mem_store_reopen(net->nodes[id].store), 0);
    if ((commands & COMMAND_RESTORED) != 0) {
        assert_int_equal(rollback_detect_declare(s, net->now_us), 0);
    }
    if ((commands & COMMAND_TRUSTED) != 0) {
        assert_int_equal(rollback_detect_trust(s), 0);
    }
}

void disaster_restart(struct disaster *d, uint32_t id, uint32_t commands)
{
    net_kill(d->net, id);
    commands_run(d->net, id, commands);
    assert_int_equal(net_start(d->net, id), 0);
}

static void nodes_start(struct net *net, uint32_t nodes)
{
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if ((nodes >> id & 1) != 0) {
            assert_int_equal(net_start(net, id), 0);
        }
    }
}

/* Returns those of `nodes` that were running. */
static uint32_t nodes_kill(struct net *net, uint32_t nodes)
{
    uint32_t killed = 0;

    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if ((nodes >> id & 1) != 0 && net->nodes[id].up) {
            killed |= 1u << id;
            net_kill(net, id);
        }
    }
    return killed;
}

/* ---- writes ---- */

bool disaster_write(struct disaster *d, uint32_t group, const char *value,
                    uint64_t *out_rev, uint64_t *out_token)
{
    static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_LOCK_ACQUIRE,
                                              RPC_LOCK_RELEASE};
    uint32_t leader = net_leader(d->net, group);
    struct net_client *c = leader == 0 ? NULL : net_connect(d->net, leader);
    struct rpc_decoder decoder;
    struct rpc_reply reply = {0};
    bool is_done = true;

    if (c == NULL) {
        return false;
    }
    assert_int_equal(rpc_decoder_init(&decoder), 0);
    for (size_t i = 0; is_done && i < KV_ARRAY_COUNT(methods); i++) {
        struct rpc_request q;

        net_request_of(&q, methods[i]);
        q.key = kv_bytes_str(d->groups[group].key);
        q.value = kv_bytes_str(value);
        q.token = reply.lock_token;
        is_done = net_call(d->net, c, &q, &decoder, &reply) == 0 && reply.error == 0;
        if (methods[i] == RPC_KV_PUT) {
            *out_rev = reply.at.rev;
        } else if (methods[i] == RPC_LOCK_ACQUIRE) {
            *out_token = reply.lock_token;
        }
    }
    rpc_decoder_close(&decoder);
    net_disconnect(d->net, c);
    return is_done;
}

static void old_write(struct disaster *d)
{
    for (uint32_t group = 1; group <= d->plan->shape->groups; group++) {
        char *key = d->groups[group].key;
        uint8_t number = 0;

        do {
            (void)snprintf(key, sizeof d->groups[group].key, "k%u", number++);
        } while (net_group_of(d->net, key) != group);
        assert_int_equal(net_put(d->net, 1, key, "old"), 0);
    }
    net_run_ms(d->net, SPREAD_MS);
}

static void new_write(struct disaster *d)
{
    for (uint32_t group = 1; group <= d->plan->shape->groups; group++) {
        struct disaster_group *g = &d->groups[group];
        uint32_t leader = net_leader(d->net, group);

        for (uint32_t i = 1; leader != 0 && i < NEW_WRITES; i++) {
            assert_int_equal(net_put(d->net, leader, g->key, "new"), 0);
        }
        if (leader != 0) {
            assert_true(disaster_write(d, group, "new", &g->rev, &g->token));
        }
    }
    net_run_ms(d->net, SPREAD_MS);
}

/* ---- the state before the failure ---- */

static void voters_record(const struct node *n, uint32_t group, const raft_id *ids,
                          uint32_t count, struct disaster_group *io)
{
    uint32_t nodes = 0;

    for (uint32_t i = 0; i < count; i++) {
        nodes |= 1u << node_of_replica(n, group, ids[i]);
    }
    if (count > 0) { /* The map gives a replaced disk the node 0. */
        io->voters[io->voters_count++] = (struct disaster_voters){nodes & ~1u, count};
    }
}

/* Records the running nodes, and keeps what is known of the others. */
static void groups_record(struct disaster *d)
{
    for (uint32_t group = 0; group <= d->plan->shape->groups; group++) {
        struct disaster_group *g = &d->groups[group];

        for (uint32_t id = 1; id <= d->net->nodes_count; id++) {
            const struct node *n = d->net->nodes[id].node;
            const struct group *replica = n == NULL ? NULL : node_group(n, group);
            const struct raft_config *c;

            if (replica == NULL) {
                continue;
            }
            c = group_config(replica);
            g->replicas |= 1u << id;
            g->holders |= (uint32_t)(g->rev != 0 && group_rev(replica) >= g->rev) << id;
            voters_record(n, group, c->voters, c->voters_count, g);
            voters_record(n, group, c->voters_old, c->voters_old_count, g);
        }
    }
}

/* ---- changes of the members ---- */

static bool has_followed_map(struct net *net, void *ctx)
{
    const struct disaster *d = ctx;
    uint32_t last = net->nodes_count;

    for (uint32_t id = 1; id <= last; id++) {
        const struct node *n = net->nodes[id].node;

        for (uint32_t group = 1; n != NULL && group <= d->plan->shape->groups;
             group++) {
            const struct group *g = node_group(n, group);

            if (g != NULL && group_is_leader(g) &&
                (d->groups[group].replicas >> last & 1) != 0 &&
                !raft_quorum_member(group_config(g), last)) {
                return true;
            }
        }
    }
    return false;
}

/* The request may be refused, or make no progress, because of the lagging nodes. */
static void removal_begin(struct disaster *d)
{
    struct net_answer answer;

    if (net_leader(d->net, NODE_META_GROUP) != 0 &&
        admin_call(d->net, RPC_CLUSTER_REMOVE, d->net->nodes_count, 0, &answer) == 0) {
        (void)net_run_until(d->net, has_followed_map, d, ELECTION_MS);
    }
}

static void disk_lose(struct net *net, uint32_t id)
{
    net_kill(net, id);
    net_wipe(net, id);
}

static void replacement_begin(struct net *net)
{
    uint32_t id = net->nodes_count;

    disk_lose(net, id);
    net_run_ms(net, 5000); /* A node that was just heard is not replaced. */
    assert_done(net, RPC_CLUSTER_REPLACE_WITH, id, 0);
    net->nodes[id].config.join = SECRET + id;
    net_run_ms(net, SPREAD_MS);
}

static void replacement_run(struct net *net)
{
    uint32_t id = net->nodes_count;

    disk_lose(net, id);
    assert_int_equal(net_start(net, id), 0);
    net_run_ms(net, 2000);
    assert_done(net, RPC_CLUSTER_REPLACE, id, 0);
    settle(net);
    net_run_ms(net, SPREAD_MS);
}

static struct net *cluster_start(const struct disaster_shape *shape)
{
    struct net_options o = {
        .nodes = shape->nodes, .groups = shape->groups, .replicas = shape->replicas};
    struct net *net = net_new(&o);

    for (uint32_t id = 1; id <= shape->nodes; id++) {
        net->nodes[id].config.scrub_pause_s = 3600; /* It would only cost CPU time. */
    }
    if (shape->change != CHANGE_GROWN) {
        net_start_ready(net);
        return net;
    }
    net->nodes[1].config.nodes_count = 1;
    net->nodes[1].config.alone_wait_ms = 500; /* As kvd sets it. */
    assert_int_equal(net_start(net, 1), 0);
    assert_true(net_run_until(net, net_is_ready, NULL, 20000));
    for (uint32_t id = 2; id <= shape->nodes; id++) {
        assert_done(net, RPC_CLUSTER_ADD, id, 0);
        start_joining(net, id, SECRET + id, 1);
        settle(net);
    }
    assert_done(net, RPC_CLUSTER_SET_REPLICAS, 0, shape->replicas);
    net_run_ms(net, SPREAD_MS);
    settle(net);
    return net;
}

/* ---- the failure ---- */

static void history_run(struct disaster *d, struct mem_image **out_images)
{
    enum disaster_change change = d->plan->shape->change;
    struct net *net = d->net;

    net_run_ms(net, CHECKPOINT_MS);
    old_write(d);
    if (change == CHANGE_REPLACING) {
        replacement_begin(net);
    }
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        out_images[id] = mem_store_image(net->nodes[id].store);
    }
    if (d->plan->has_restart) {
        nodes_start(net, nodes_kill(net, UINT32_MAX));
        assert_true(net_run_until(net, net_is_ready, NULL, 20000));
        net_run_ms(net, SPREAD_MS);
    }
    if (change == CHANGE_LATER_REPLACING) {
        replacement_begin(net);
    } else if (change == CHANGE_LATER_REPLACED) {
        replacement_run(net);
    }
    groups_record(d);
    (void)nodes_kill(net, disaster_nodes(d->plan, DIR_LAGGING));
    net_run_ms(net, ELECTION_MS);
    new_write(d);
    if (change == CHANGE_LATER_REMOVING) {
        removal_begin(d);
    }
    groups_record(d);
    (void)nodes_kill(net, UINT32_MAX);
}

static void dir_damage(struct disaster *d, uint32_t id, const struct mem_image *image)
{
    struct mem_store *store = d->net->nodes[id].store;
    enum disaster_dir dir = d->plan->nodes[id].dir;

    if (dir == DIR_EMPTY) {
        net_wipe(d->net, id);
    } else if (dir == DIR_OLDER || dir == DIR_REVERTED) {
        mem_store_put_back(store, image, dir == DIR_REVERTED);
    } else if (dir == DIR_MOVED) {
        struct mem_image *current = mem_store_image(store);

        mem_store_put_back(store, current, false);
        mem_image_free(current);
    }
}

void disaster_begin(struct disaster *d, const struct disaster_plan *plan)
{
    struct mem_image *images[DISASTER_NODES_MAX + 1];
    uint32_t reverted = disaster_nodes(plan, DIR_REVERTED);

    *d = (struct disaster){.plan = plan, .net = cluster_start(plan->shape)};
    history_run(d, images);
    for (uint32_t id = 1; id <= plan->shape->nodes; id++) {
        dir_damage(d, id, images[id]);
        mem_image_free(images[id]);
    }
    if (reverted != 0) { /* They elect leaders where they are a quorum. */
        nodes_start(d->net, reverted);
        net_run_ms(d->net, ELECTION_MS);
        (void)nodes_kill(d->net, reverted);
    }
    for (uint32_t id = 1; id <= plan->shape->nodes; id++) {
        if (plan->nodes[id].commands != 0) {
            commands_run(d->net, id, plan->nodes[id].commands);
        }
    }
    nodes_start(d->net, ~disaster_nodes(plan, DIR_ABSENT));
}
