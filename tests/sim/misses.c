/* tests/sim/misses.c - two lock clients that narrowly avoid a deadlock.
 *
 *   leaver   holds b ── waits for a ──────────┤
 *   asker    holds a ─────────────────────────────┤ waits for b ──────┤
 *   meta                       queries a's group ^   ^ and b's
 *
 * One round of deadlock detection sees a false cycle if its second query is late. The
 * clients therefore read the time of the next round, and in seeds with clogs delay it.
 * Each leaves a bystander in the other's queue, so that `meta` keeps querying both
 * groups. All other claims expire with their leases.
 *
 * They are the first two clients of pairs.c, and later behave like the rest. */
#include <inttypes.h>
#include <stdio.h>

#include "server/lock/deadlock.h"
#include "tests/sim/ask.h"
#include "tests/sim/holders.h"
#include "tests/sim/rings.h"

enum {
    MISS_UNTIL_MS = 6000,
    MISS_TTL_MS = 3000,
    MISS_PLACE_MS = 60, /* Deadline of a request that leaves a queued waiter. */
    MISS_WAIT_MS = 250, /* The asker's wait: enough to be reported as a victim. */
    MISS_MEET_MS = 1500,
    MISS_POLL_MS = 20,
};

enum miss_stage {
    MISS_TAKE,
    MISS_STAND, /* Queues the bystander. */
    MISS_WAIT,  /* Only the leaver. */
    MISS_GO,    /* The leaver stops waiting, the asker starts. */
};

struct miss {
    enum miss_stage stage;
    bool side;      /* Which of the two locks it holds. */
    bool is_leaver; /* In this round. */
    struct rings_claim says;
    uint64_t bystander; /* Part of the bystander's owner; changes once it is served. */
    uint64_t ready_us, go_us; /* For MISS_GO; 0: not scheduled yet. */
};

static const struct client_kind kind_misses;

static struct miss *partner_of(struct sim *s, const struct sim_client *c)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        if (i != c->number && s->clients[i].kind == &kind_misses) {
            return s->clients[i].own;
        }
    }
    return NULL;
}

/* ---- timing ---- */

/* Returns the time until the next detection round, or 0 if none is due. */
static uint64_t round_in_us(struct sim *s)
{
    struct sim_node *n = &s->nodes[operator_leader(s, 0)];
    uint64_t at_ms = n->node == NULL ? UINT64_MAX : deadlock_deadline_ms(n->node);

    return at_ms == UINT64_MAX
               ? 0
               : at_ms * 1000 - KV_MIN(at_ms * 1000, n->env.ops->now_us(&n->env));
}

static uint32_t leader_of(const struct sim *s, uint32_t lock)
{
    char name[RINGS_NAME_BYTES];

    return operator_leader(s, kinds_group_of(s, rings_name(lock, name)));
}

/* Returns the leaver's lock, for which the query from `meta` can be delayed. */
static uint32_t late_lock(const struct sim *s)
{
    return RINGS_PAIRED + (leader_of(s, RINGS_PAIRED) == operator_leader(s, 0));
}

/* Shortly before a round, schedules both clients and clogs the link. */
static void schedule_both(struct sim *s, struct miss *leaver, struct miss *asker)
{
    const uint64_t hop_us = s->swarm.delay_us_min + s->swarm.delay_us_mean;
    const uint64_t write_us = 3 * hop_us + s->swarm.disk_us_min + s->swarm.disk_us_mean;
    const uint32_t from = operator_leader(s, 0), to = leader_of(s, leaver->says.lock);
    const uint64_t in_us = round_in_us(s);

    if (in_us < MISS_POLL_MS * 1000 || in_us > 2 * MISS_POLL_MS * 1000) {
        return;
    }
    leaver->go_us = s->now_us + in_us + 2 * hop_us;
    asker->go_us = leaver->go_us + write_us;
    if (s->swarm.f.clog_every_ms != 0 && !s->healed && to != from) {
        s->clogged_until_us[from][to] =
            KV_MAX(s->clogged_until_us[from][to], asker->go_us + 2 * write_us);
    }
}

/* ---- requests ---- */

static void request_send(struct sim *s, struct sim_client *c, struct buf *b)
{
    const struct miss *m = c->own;
    const bool leaves = m->stage == MISS_GO && m->is_leaver;
    const uint32_t lock = RINGS_PAIRED + (m->stage == MISS_TAKE ? m->side : !m->side);
    char name[RINGS_NAME_BYTES], owner[2 * ASK_NAME_BYTES];
    struct rings_claim says = m->says;
    uint8_t under[RINGS_UNDER_BYTES];
    struct rpc_request q;
    struct rpc_options *o = &q.options;

    ask_begin(s, c, &q, leaves ? RPC_SEM_RELEASE : RPC_SEM_ACQUIRE, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS + lock;
    q.key = rings_name(lock, name);
    snprintf(owner, sizeof owner, "%c%" PRIu64, "tsww"[m->stage],
             m -> stage == MISS_TAKE ? 0 : m -> stage == MISS_STAND ? m -> bystander
                                                                    : m -> says.round);
    o->owner = kv_bytes_str(owner);
    o->has |= RPC_OPT_BIT(RPC_OPT_owner);
    if (!leaves) {
        says.token =
            m->stage == MISS_STAND ? 1 : says.token; /* 1 is never a valid token. */
        pairs_acquire_fill(&q, lock, &says,
                           m->stage == MISS_GO ? MISS_WAIT_MS : MISS_TTL_MS);
    }
    if (!leaves && m->stage != MISS_TAKE) {
        pairs_wait_fill(&q, &says, m->stage == MISS_GO ? MISS_WAIT_MS : MISS_TTL_MS,
                        m->stage == MISS_GO ? MISS_TTL_MS : MISS_PLACE_MS, under);
    }
    ask_send(s, c, &q, b);
}

static bool miss_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct miss *m = c->own, *other = partner_of(s, c);

    if (other == NULL || s->now_us > (uint64_t)MISS_UNTIL_MS * 1000) {
        kv_mem_free(m);
        pairs_join(c);
        return false;
    }
    if (m->stage == MISS_TAKE) {
        m->says = (struct rings_claim){
            .lock = RINGS_PAIRED + m->side, .client = c->number, .round = s->now_us};
        m->is_leaver = m->says.lock == late_lock(s);
    } else if (m->stage == MISS_GO && m->go_us == 0) {
        if (s->now_us > m->ready_us + MISS_MEET_MS * 1000) {
            m->go_us = s->now_us;
        } else if (!m->is_leaver && c->node == operator_leader(s, 0)) {
            client_hang_up(s, c); /* The clog would also delay this client's request. */
        } else if (m->is_leaver && !other->is_leaver && other->stage == MISS_GO &&
                   other->go_us == 0) {
            schedule_both(s, m, other);
        }
    }
    if (m->stage == MISS_GO && (m->go_us == 0 || s->now_us < m->go_us)) {
        c->wake_us = m->go_us != 0 ? m->go_us : s->now_us + MISS_POLL_MS * 1000;
        return false;
    }
    request_send(s, c, b);
    return true;
}

static void stage_next(struct sim *s, struct sim_client *c)
{
    struct miss *m = c->own;

    /* Skips the usual think time. */
    heap_push(s, (struct sim_event){.at_us = s->now_us + MISS_POLL_MS * 1000,
                                    .kind = EV_CLIENT_WAKE,
                                    .node = c->number});
    m->stage = m->stage == MISS_GO || m->says.token == 0 ? MISS_TAKE
               : m->stage == MISS_TAKE                   ? MISS_STAND
               : m->stage == MISS_STAND && m->is_leaver  ? MISS_WAIT
                                                         : MISS_GO;
    m->ready_us = s->now_us;
    m->go_us = 0;
}

static void miss_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct miss *m = c->own;

    if (m->stage == MISS_TAKE && r->acquired) {
        m->says.token = r->lock_token;
    }
    m->bystander += m->stage == MISS_STAND && r->acquired;
    if (r->told.len > 0) {
        s->counts.locks_victims++;
        rings_victim(s, holders_rings(s), &m->says);
    }
    stage_next(s, c);
    ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
}

static void miss_silence(struct sim *s, struct sim_client *c)
{
    stage_next(s, c);
    ask_finish(s, c, LINEAR_UNKNOWN, 0);
}

static const struct client_kind kind_misses = {
    .choose = miss_choose, .answer = miss_answer, .silence = miss_silence};

bool misses_join(struct sim *s, struct sim_client *c)
{
    struct miss *m;
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->number; i++) {
        count += s->clients[i].kind == &kind_misses;
    }
    if (count == 2) {
        return false;
    }
    m = kv_mem_zalloc(sizeof *m);
    KV_ASSERT(m != NULL);
    m->side = count == 1;
    c->own = m;
    c->kind = c->asking = &kind_misses;
    return true;
}
