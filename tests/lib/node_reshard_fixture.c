/* tests/lib/node_reshard_fixture.c - see node_reshard_fixture.h. */
#include "tests/lib/node_reshard_fixture.h"

#include "rpc/slot.h"

static uint32_t first_running(const struct net *net)
{
    uint32_t id = 1;

    while (!net->nodes[id].up) {
        assert_true(++id <= net->nodes_count);
    }
    return id;
}

const struct map *reshard_map(const struct net *net)
{
    return &net->nodes[first_running(net)].node->map;
}

int reshard_ask(struct net *net, const char *ids, bool dry_run, struct net_answer *out)
{
    struct rpc_request q;

    rpc_request_init(&q, RPC_CLUSTER_SET_GROUPS, 0);
    q.value = kv_bytes_str(ids);
    q.count = map_last_group(reshard_map(net));
    q.options.dry_run = dry_run;
    q.options.has |= dry_run ? RPC_OPT_BIT(RPC_OPT_dry_run) : 0;
    return net_call_once(net, first_running(net), &q, out);
}

static bool has_job(struct net *net, void *ctx)
{
    (void)ctx;
    return reshard_map(net)->job != MAP_JOB_NONE;
}

void reshard_start(struct net *net, const char *ids)
{
    struct net_answer answer;

    for (int tries = 0; reshard_ask(net, ids, false, &answer) != 0; tries++) {
        if (tries == 50) {
            fail_msg("cluster.set_groups: %s", answer.text);
        }
        net_run_ms(net, 100);
    }
    assert_true(net_run_until(net, has_job, NULL, RESHARD_JOB_MS_MAX));
}

void reshard_cancel(struct net *net)
{
    struct net_answer answer;
    struct rpc_request q;

    rpc_request_init(&q, RPC_CLUSTER_CANCEL_GROUPS, 0);
    do { /* A step of the job may change the map first. */
        (void)net_call_once(net, first_running(net), &q, &answer);
    } while (answer.error == KV_EBUSY);
    assert_int_equal(answer.error, 0);
}

static bool has_ended(struct net *net, void *ctx)
{
    (void)ctx;
    for (uint32_t id = 1; id <= net->nodes_count; id++) {
        if (net->nodes[id].up && (net->nodes[id].node->map.job != MAP_JOB_NONE ||
                                  net->nodes[id].node->map.last_group == 0)) {
            return false;
        }
    }
    return true;
}

void reshard_finish(struct net *net)
{
    assert_true(net_run_until(net, has_ended, NULL, RESHARD_JOB_MS_MAX));
}

void reshard_to(struct net *net, const char *ids)
{
    reshard_start(net, ids);
    reshard_finish(net);
}

/* Returns NULL without a leader or a current move. */
static const struct move_state *leader_state(struct net *net, group_id group,
                                             uint64_t *out_move)
{
    uint32_t leader = net_leader(net, group);
    const struct node *n = leader != 0 ? net->nodes[leader].node : NULL;

    *out_move = n != NULL ? n->map.move.id : 0;
    return *out_move != 0 ? &group_move_state(node_group(n, group))->rule : NULL;
}

bool reshard_has_imported(struct net *net, void *ctx)
{
    uint64_t move;
    const struct move_state *s = leader_state(net, *(group_id *)ctx, &move);

    return s != NULL && s->move == move && s->batch > 0;
}

bool reshard_has_handed_off(struct net *net, void *ctx)
{
    uint64_t move;
    const struct move_state *s = leader_state(net, *(group_id *)ctx, &move);

    return s != NULL && s->version == move;
}

static bool has_new_event(struct net *net, void *ctx)
{
    return net->events != *(const uint64_t *)ctx;
}

/* net_run_us() checks every node, which is slow. Steps without an event change no node,
 * so they are skipped. */
void reshard_run_until(struct net *net, bool (*done)(struct net *net, void *ctx),
                       void *ctx)
{
    const uint64_t step_us = 100, begin_us = net->now_us;

    while (!done(net, ctx)) {
        uint64_t events = net->events, step_end_us = net->now_us + step_us;

        assert_true(net->now_us - begin_us < UINT64_C(1000) * RESHARD_JOB_MS_MAX);
        if (net_run_until(net, has_new_event, &events, 1)) {
            while (step_end_us < net->now_us) {
                step_end_us += step_us;
            }
            net_run_us(net, step_end_us - net->now_us);
        }
    }
}

void reshard_key(const struct net *net, const char *prefix, uint32_t nth, group_id from,
                 group_id to, uint32_t groups, char out[RESHARD_KEY_BYTES])
{
    static uint16_t ids[KV_GROUPS_MAX], target[KV_SLOTS];
    const struct map *m = reshard_map(net);
    struct arena scratch;

    for (uint32_t i = 0; i < groups; i++) {
        ids[i] = (uint16_t)(i + 1);
    }
    arena_init(&scratch, 4096, 0);
    assert_int_equal(ring_build(ids, groups, m->vnodes, &scratch, target), 0);
    arena_close(&scratch);
    for (uint32_t number = 0;; number++) {
        uint16_t slot;

        assert_true(number < 1000 * 1000);
        (void)snprintf(out, RESHARD_KEY_BYTES, "%s%u", prefix, number);
        slot = slot_of(kv_bytes_str(out));
        if (m->slots[slot] == from && target[slot] == to && nth-- == 0) {
            return;
        }
    }
}
