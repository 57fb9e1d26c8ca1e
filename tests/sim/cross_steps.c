/* tests/sim/cross_steps.c - the client that writes the steps of steps.h.
 *
 * A step puts or deletes one key, renames a key, or puts several keys. Each {tag} has a
 * guard key with the last step that changed one of its keys. A step compares and sets
 * the guards of its tags, so it is applied once, however often and late it arrives. A
 * step within one tag is a single log entry. */
#include <stdio.h>

#include "common/base/arena.h"
#include "tests/sim/cross.h"

enum {
    STEPS_PER_BEAT = 4,
    STEP_KEYS_MAX = 3,
    STEP_TTL_ONE_IN = 3,
};

struct stepper {
    uint32_t left;               /* Steps of this beat. */
    uint32_t guards[STEPS_TAGS]; /* Before the step that was begun last. */
};

/* A kv.txn and its buffers. */
struct step_builder {
    struct rpc_txn txn;
    struct rpc_txn_compare compares[STEP_KEYS_MAX];
    struct rpc_txn_op ops[2 * STEP_KEYS_MAX];
    char names[2 * STEP_KEYS_MAX][ASK_NAME_BYTES];
    char guards[STEP_KEYS_MAX][ASK_NAME_BYTES];
    char value[ASK_NAME_BYTES];
};

struct kv_bytes cross_step_key(uint32_t key, char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "x-step-{s%u}%u", key / STEPS_TAG_KEYS,
             key % STEPS_TAG_KEYS);
    return kv_bytes_str(out);
}

bool cross_step_has_ttl(const struct sim *s, uint32_t step)
{
    /* An aged seed could outlast even the longest TTL. */
    return !s->swarm.is_aged && step % STEP_TTL_ONE_IN == 0;
}

static struct kv_bytes number_text(uint32_t number, char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "%u", number);
    return kv_bytes_str(out);
}

static uint32_t key_draw(struct sim_client *c)
{
    return (uint32_t)prng_below(&c->prng, STEPS_KEYS);
}

/* Returns the first key from `key` on that exists, or that is missing. Returns `key` if
 * there is none. */
static uint32_t key_find(const struct steps_state *state, uint32_t key, bool exists)
{
    for (uint32_t i = 0; i < STEPS_KEYS; i++) {
        if ((state->values[(key + i) % STEPS_KEYS] != 0) == exists) {
            return (key + i) % STEPS_KEYS;
        }
    }
    return key;
}

static void step_draw(struct sim_client *c, struct steps *steps)
{
    struct steps_state *state = steps_begin(steps);
    uint64_t dice = prng_below(&c->prng, 10);
    uint32_t key = key_draw(c);

    if (dice < 4) { /* Inserts or deletes, so that about half of the keys exist. */
        state->values[key] = state->values[key] == 0 ? steps->begun : 0;
    } else if (dice < 5) {
        state->values[key_find(state, key, true)] = steps->begun;
    } else if (dice < 9) {
        uint32_t from = key_find(state, key, true);
        uint32_t to = key_find(state, dice == 5 ? from : key_draw(c), false);

        state->values[from] = 0;
        state->values[to] = steps->begun;
    } else {
        for (uint32_t i = 0; i < STEP_KEYS_MAX; i++) {
            state->values[key_find(state, key_draw(c), true)] = steps->begun;
        }
    }
}

/* Returns whether the step that was begun last changes the key. */
static bool is_changed(const struct steps *steps, uint32_t key)
{
    return steps->begun > 0 && steps->states[steps->begun].values[key] !=
                                   steps->states[steps->begun - 1].values[key];
}

static void guard_add(struct step_builder *w, uint32_t tag, uint32_t last_step)
{
    uint32_t at = w->txn.ops_count[0]++, compare = w->txn.compares_count++;

    snprintf(w->names[at], ASK_NAME_BYTES, "x-guard-{s%u}", tag);
    w->ops[at] = (struct rpc_txn_op){.verb = RPC_TXN_PUT,
                                     .key = kv_bytes_str(w->names[at]),
                                     .value = kv_bytes_str(w->value)};
    w->compares[compare] = (struct rpc_txn_compare){
        .what = last_step == 0 ? RPC_TXN_EXISTS : RPC_TXN_VALUE,
        .test = RPC_TXN_EQ,
        .key = w->ops[at].key,
        .value = number_text(last_step, w->guards[compare])};
}

static void step_build(const struct sim *s, const struct stepper *k,
                       struct step_builder *w)
{
    const struct steps *steps = &s->crossers->steps;
    struct kv_bytes value = number_text(steps->begun, w->value);
    uint32_t guarded = STEPS_TAGS;

    for (uint32_t key = 0; key < STEPS_KEYS; key++) {
        uint32_t at = w->txn.ops_count[0];

        if (!is_changed(steps, key)) {
            continue;
        }
        w->txn.ops_count[0]++;
        w->ops[at] = (struct rpc_txn_op){.verb = RPC_TXN_DEL,
                                         .key = cross_step_key(key, w->names[at])};
        if (steps->states[steps->begun].values[key] != 0) {
            w->ops[at].verb = RPC_TXN_PUT;
            w->ops[at].value = value;
            w->ops[at].ttl_ms = cross_step_has_ttl(s, steps->begun) ? KV_TTL_MS_MAX : 0;
        }
        if (guarded != key / STEPS_TAG_KEYS) {
            guarded = key / STEPS_TAG_KEYS;
            guard_add(w, guarded, k->guards[guarded]);
        }
    }
}

static bool stepper_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct step_builder w = {.txn = {.compares = w.compares, .ops = {w.ops}}};
    struct steps *steps = &s->crossers->steps;
    struct stepper *k = c->own;
    struct rpc_request q;

    if (k->left == 0 && !cross_is_beat(s, c)) {
        return false;
    }
    k->left = k->left == 0 ? STEPS_PER_BEAT - 1 : k->left - 1;
    if (steps->known == steps->begun) {
        for (uint32_t key = 0; key < STEPS_KEYS; key++) {
            if (is_changed(steps, key)) {
                k->guards[key / STEPS_TAG_KEYS] = steps->begun;
            }
        }
        step_draw(c, steps);
    }
    step_build(s, k, &w);
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    c->op.value = steps->begun;
    cross_send(s, c, &q, &w.txn, b);
    return true;
}

static void stepper_answer(struct sim *s, struct sim_client *c,
                           const struct rpc_reply *r)
{
    enum linear_outcome outcome = cross_outcome(s, c, r);
    struct stepper *k = c->own;

    /* If a compare has failed, an earlier request has applied the step. */
    if (outcome == LINEAR_OK) {
        s->crossers->steps.known = s->crossers->steps.begun;
        s->counts.cross_steps++;
    } else {
        k->left = 0;
    }
    cross_continue(s, c, k->left > 0);
    ask_finish(s, c, outcome, r->error);
}

static void stepper_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct stepper));
    KV_ASSERT(c->own != NULL);
}

const struct client_kind kind_cross_steps = {
    .open = stepper_open, .choose = stepper_choose, .answer = stepper_answer};
