/* tests/sim/pairs.c - clients that take two locks in random order.
 *
 * A client takes a free lock, waits for a second lock with the option `under`, and
 * releases both. Some wait until they acquire it or become a deadlock victim. Others
 * time out early and keep the first lock for a while. Occasionally a client waits for a
 * lock's next holder. */
#include <inttypes.h>
#include <stdio.h>

#include "tests/sim/ask.h"
#include "tests/sim/holders.h"
#include "tests/sim/rings.h"

enum {
    PAIR_FIRST_TTL_MS = 9000, /* Too long for expiry to resolve a deadlock. */
    PAIR_SECOND_TTL_MS = 500,
    PAIR_WAIT_MS = 6500, /* Below the client's timeout of 7 s. */
    PAIR_FOLLOW_MS = 300,
    PAIR_SEEDS = 8 * HOLDERS_LOCKS, /* One seed in this many; see lockers.c. */
    PAIR_CLIENTS = 8,
    PAIR_CLOG_EVERY_MS = 30000,
};

enum pair_stage {
    PAIR_FIRST,
    PAIR_SECOND,
    PAIR_LEAVE_SECOND,
    PAIR_LEAVE_FIRST,
    PAIR_FOLLOW,
};

struct pair {
    enum pair_stage stage;
    struct rings_claim says;
    uint32_t second;
    uint64_t after; /* The last token seen. */
    uint64_t sent_us;
    uint64_t asleep_until_us;
};

static void option_set(struct rpc_request *q, enum rpc_option option, uint32_t *at,
                       uint32_t ms)
{
    *at = ms;
    q->options.has |= RPC_OPT_BIT(option);
}

void pairs_acquire_fill(struct rpc_request *q, uint32_t lock,
                        const struct rings_claim *says, uint32_t ttl_ms)
{
    q->permits = rings_permits(lock);
    q->options.value = kv_bytes(says, sizeof *says);
    q->options.has |= RPC_OPT_BIT(RPC_OPT_value);
    option_set(q, RPC_OPT_ttl_ms, &q->options.ttl_ms, ttl_ms);
}

void pairs_wait_fill(struct rpc_request *q, const struct rings_claim *says,
                     uint32_t wait_ms, uint32_t deadline_ms,
                     uint8_t room[RINGS_UNDER_BYTES])
{
    char name[RINGS_NAME_BYTES];
    struct rpc_under first = {rings_name(says->lock, name), says->token};
    struct rpc_options *o = &q->options;

    o->under = kv_bytes(room, (size_t)(rpc_under_put(room, &first) - room));
    o->has |= RPC_OPT_BIT(RPC_OPT_under);
    option_set(q, RPC_OPT_deadline_ms, &o->deadline_ms, deadline_ms);
    option_set(q, RPC_OPT_wait_ms, &o->wait_ms, wait_ms);
}

static void round_begin(struct sim *s, struct sim_client *c, struct pair *p)
{
    uint32_t first = (uint32_t)prng_below(&c->prng, RINGS_PAIRED);

    p->says =
        (struct rings_claim){.lock = first, .client = c->number, .round = s->now_us};
    p->second =
        (first + (uint32_t)prng_between(&c->prng, 1, RINGS_PAIRED - 1)) % RINGS_PAIRED;
}

static bool pair_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct pair *p = c->own;
    bool is_second = p->stage == PAIR_SECOND || p->stage == PAIR_LEAVE_SECOND;
    char name[RINGS_NAME_BYTES], owner[2 * ASK_NAME_BYTES];
    uint8_t under[RINGS_UNDER_BYTES];
    struct rpc_request q;

    if (s->now_us < p->asleep_until_us) {
        c->wake_us = p->asleep_until_us;
        return false;
    }
    if (p->stage == PAIR_FIRST) {
        round_begin(s, c, p);
    }
    ask_begin(s, c, &q,
              p->stage == PAIR_FOLLOW   ? RPC_SEM_INFO
              : p->stage <= PAIR_SECOND ? RPC_SEM_ACQUIRE
                                        : RPC_SEM_RELEASE,
              LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS + (is_second ? p->second : p->says.lock);
    q.key = rings_name(is_second ? p->second : p->says.lock, name);
    if (p->stage == PAIR_FOLLOW) {
        q.options.after = p->after;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_after);
        option_set(&q, RPC_OPT_wait_ms, &q.options.wait_ms, PAIR_FOLLOW_MS);
        option_set(&q, RPC_OPT_deadline_ms, &q.options.deadline_ms, PAIR_WAIT_MS);
    } else {
        snprintf(owner, sizeof owner, "c%u-%" PRIu64, c->number, p->says.round);
        q.options.owner = kv_bytes_str(owner);
        q.options.has |= RPC_OPT_BIT(RPC_OPT_owner);
    }
    if (p->stage == PAIR_FIRST) {
        pairs_acquire_fill(&q, p->says.lock, &p->says, PAIR_FIRST_TTL_MS);
    } else if (p->stage == PAIR_SECOND) {
        pairs_acquire_fill(&q, p->second, &p->says, PAIR_SECOND_TTL_MS);
        pairs_wait_fill(&q, &p->says,
                        !ask_chance(c, 3) ? PAIR_WAIT_MS
                                          : (uint32_t)prng_between(&c->prng, 1, 1500),
                        PAIR_WAIT_MS, under);
    }
    p->sent_us = s->now_us;
    ask_send(s, c, &q, b);
    return true;
}

static void sleep_some(struct sim *s, struct sim_client *c, struct pair *p)
{
    p->asleep_until_us =
        s->now_us + prng_below(&c->prng, ask_chance(c, 6) ? 4000000 : 400000);
}

/* Returns true if the reply has a new token, after which the client may wait again. */
static bool followed(struct sim *s, struct pair *p, const struct rpc_reply *r)
{
    bool is_new_token = r->last_token != p->after;

    if (!is_new_token && s->now_us < p->sent_us + PAIR_FOLLOW_MS * 900) {
        judge_fail(&s->judge, JUDGE_LOCK,
                   "pair%u: a wait for the next holder returned early without one",
                   p->says.lock);
    }
    s->counts.locks_followed += is_new_token;
    p->after = r->last_token;
    return is_new_token;
}

static void pair_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct pair *p = c->own;
    bool is_over = r->error == 0 || ask_outcome(r->error) == LINEAR_FAIL;

    if (p->stage == PAIR_FIRST && r->acquired) {
        p->says.token = r->lock_token;
        p->stage = PAIR_SECOND;
        sleep_some(s, c, p);
    } else if (p->stage == PAIR_FIRST) {
        p->stage = !is_over            ? PAIR_LEAVE_FIRST
                   : ask_chance(c, 10) ? PAIR_FOLLOW
                                       : PAIR_FIRST;
    } else if (p->stage == PAIR_SECOND) {
        if (r->told.len > 0) {
            s->counts.locks_victims++;
            rings_victim(s, holders_rings(s), &p->says);
        }
        p->stage = PAIR_LEAVE_SECOND;
    } else if (p->stage == PAIR_FOLLOW) {
        p->stage = r->error == 0 && followed(s, p, r) && ask_chance(c, 2) ? PAIR_FOLLOW
                                                                          : PAIR_FIRST;
    } else if (r->error == 0 || ask_chance(c, 4)) {
        if (p->stage == PAIR_LEAVE_SECOND && ask_chance(c, 2)) {
            sleep_some(s, c, p);
        }
        p->stage = p->stage == PAIR_LEAVE_SECOND ? PAIR_LEAVE_FIRST : PAIR_FIRST;
    }
    ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
}

static void pair_silence(struct sim *s, struct sim_client *c)
{
    struct pair *p = c->own;

    /* The second lock is requested again, with the same owner. */
    p->stage = p->stage == PAIR_FIRST ? PAIR_LEAVE_FIRST : p->stage;
    ask_finish(s, c, LINEAR_UNKNOWN, 0);
}

void pairs_join(struct sim_client *c)
{
    c->own = kv_mem_zalloc(sizeof(struct pair));
    KV_ASSERT(c->own != NULL);
    c->kind = c->asking = &kind_pairs;
}

static void pair_open(struct sim *s, struct sim_client *c)
{
    (void)holders_rings(s);
    if (!misses_join(s, c)) {
        pairs_join(c);
    }
}

void pairs_swarm(uint64_t seed, struct sim_swarm *w)
{
    if (seed % PAIR_SEEDS == PAIR_SEEDS - 1) {
        w->kinds = 1u << KINDS_lock;
        w->clients = PAIR_CLIENTS;
        w->f = (struct sim_strengths){.clog_every_ms = PAIR_CLOG_EVERY_MS,
                                      .clog_ms = w->f.clog_ms};
    }
}

const struct client_kind kind_pairs = {.open = pair_open,
                                       .choose = pair_choose,
                                       .answer = pair_answer,
                                       .silence = pair_silence};
