/* tests/sim/stale.c - clients whose counters go back in the store of one replica.
 *
 * A lost write leaves an older row with a valid checksum. A plain read may return that
 * row, so these clients only increment. Each result must exceed the previous one. */
#include "tests/sim/stale.h"

#include <inttypes.h>
#include <stdio.h>

#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "server/request/quorum_rule.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/ask.h"
#include "tests/sim/kinds.h"

enum {
    STALE_COUNTERS = 64, /* Of a client: so many that checkpoints come between uses. */
    STALE_ONE_IN = 8,
};

struct stale {
    int64_t told[STALE_COUNTERS];
    uint32_t counter; /* Of the request in flight. */
};

static struct kv_bytes counter_name(const struct sim_client *c, uint32_t counter,
                                    char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "stale-%u-%u", c->number, counter);
    return kv_bytes_str(out);
}

bool stale_has_rows(const struct sim *s, uint32_t node, uint32_t group)
{
    struct mem_store *disk = s->nodes[node].disk;

    return s->counts.stale_rows > 0 && disk != NULL && !mem_store_is_whole(disk, group);
}

bool stale_is_row(const struct row *r)
{
    return r->rev == 1 && kv_bytes_equal(r->value, kv_bytes_str("0"));
}

/* Sets the counter back to 0 in the node's store, if the group can do without it. */
static void write_lose(struct sim *s, uint32_t node, struct kv_bytes key)
{
    struct sim_node *n = &s->nodes[node];
    group_id group = kinds_group_of(s, key);
    struct group *g = n->node == NULL ? NULL : node_group(n->node, group);
    struct row old = {.kind = ROW_KV,
                      .slot = slot_of(key),
                      .rev = 1,
                      .key = key,
                      .value = kv_bytes_str("0")};

    if (g == NULL || group == 0 || n->disk == NULL ||
        quorum_w_of(group_config(g)->voters_count, group_config(g)->w) < 2 ||
        !faults_may_harm(s, node, group)) {
        return;
    }
    mem_store_stale_row(n->disk, group, &old);
    s->counts.stale_rows++;
    sim_note(s, node, "a write is lost: a row is stale");
}

static bool stale_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct stale *k = c->own;
    uint32_t idle = (uint32_t)prng_below(&c->prng, STALE_COUNTERS);
    char name[ASK_NAME_BYTES], idle_name[ASK_NAME_BYTES];
    struct rpc_request q;

    k->counter = (uint32_t)prng_below(&c->prng, STALE_COUNTERS);
    ask_begin(s, c, &q, RPC_KV_INCR, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS + k->counter;
    q.key = counter_name(c, k->counter, name);
    q.delta = 1;
    if (!s->healed && k->told[k->counter] > 0 && ask_chance(c, STALE_ONE_IN)) {
        write_lose(s, 1 + (uint32_t)prng_below(&c->prng, s->swarm.nodes), q.key);
    }
    /* This row stays stale until a move, a backup or the scrubber meets it. */
    if (!s->healed && k->told[idle] > 0 && ask_chance(c, STALE_ONE_IN)) {
        write_lose(s, 1 + (uint32_t)prng_below(&c->prng, s->swarm.nodes),
                   counter_name(c, idle, idle_name));
    }
    ask_send(s, c, &q, b);
    return true;
}

static void stale_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct stale *k = c->own;

    if (r->error != 0) {
        ask_finish(s, c, ask_outcome(r->error), r->error);
        return;
    }
    if (r->number <= k->told[k->counter]) {
        judge_fail(&s->judge, JUDGE_LINEAR,
                   "node %u: counter %u of client %u is %" PRId64 " after %" PRId64,
                   c->node, k->counter, c->number, r->number, k->told[k->counter]);
    }
    k->told[k->counter] = r->number;
    ask_finish(s, c, LINEAR_OK, 0);
}

static void stale_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct stale));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_stale = {
    .open = stale_open, .choose = stale_choose, .answer = stale_answer};
