/* tests/sim/strain.c - the faults `apply` and `fsync`. */
#include "tests/sim/strain.h"

#include "server/group/group_internal.h"
#include "server/request/subrequest.h"
#include "tests/sim/kinds.h"
#include "tests/sim/options.h"
#include "tests/sim/progress.h"

enum {
    STRAIN_ONE_IN = 12,  /* Of the seeds, for each fault. */
    CHEAP_ENTRY_US = 20, /* To apply an entry that the work budget does not count. */
    FSYNC_EARLY_MS =
        3000, /* Disks become slow this long before the other faults end. */
    CLOCK_STEP_MS = 3600 * 1000,
    BATCH_DEPTH = 12, /* Requests of the batch job in flight. */
    BATCH_STEP_MS = 4,
    BATCH_MS = 3000,
    BATCH_TTL_MS = 200,
    BATCH_KEY_EVERY_MS = 500,
};

static uint32_t draw(const struct sim *s, struct prng *own, uint32_t low, uint32_t high)
{
    uint32_t value = (uint32_t)prng_between(own, low, high);

    return prng_below(own, STRAIN_ONE_IN) == 0 || s->options->strains ? value : 0;
}

void strain_swarm(struct sim *s)
{
    struct sim_strengths *f = &s->swarm.f;
    uint32_t retention_ms;
    struct prng own;

    prng_init(&own, s->seed ^ 0x73747261696e);
    f->apply_ms = draw(s, &own, 4, 16);
    f->fsync_ms = draw(s, &own, 300, 900);
    if (f->fsync_ms != 0) {
        f->limit_portion = 0; /* It would give each write its own fsync. */
    }
    f->restore =
        f->copy_every_ms != 0 && (prng_below(&own, 2) == 0 || s->options->strains);
    /* A wrong clock affects other clients only after the group has forgotten its lock
     * attempts. */
    retention_ms = draw(s, &own, 200, 3000);
    if (retention_ms != 0 && (s->swarm.kinds & 1u << KINDS_lock) != 0) {
        f->step_every_ms = (uint32_t)prng_between(&own, 500, 3000);
        f->step_ms = CLOCK_STEP_MS;
        f->limit_retention = retention_ms;
    }
}

uint64_t strain_apply_us(const struct sim *s, const struct raft_entry *entry)
{
    if (s->swarm.f.apply_ms == 0) {
        return 0;
    }
    return entry->payload.len > GROUP_COSTLY_BYTES
               ? (uint64_t)s->swarm.f.apply_ms * 1000
               : CHEAP_ENTRY_US;
}

uint32_t strain_fsync_ms(const struct sim *s)
{
    uint64_t faults_end_us = SIM_BEGIN_US + (uint64_t)s->options->time_ms * 1000;

    if (s->swarm.is_overload) {
        return s->swarm.f.fsync_ms;
    }
    if (s->swarm.is_contended) {
        return s->strain.is_contending ? s->swarm.f.fsync_ms : 0;
    }
    return !s->strain.is_fsync_over &&
                   s->now_us + (uint64_t)FSYNC_EARLY_MS * 1000 >= faults_end_us
               ? s->swarm.f.fsync_ms
               : 0;
}

static void failover_run(struct sim *s)
{
    uint32_t leader = operator_leader(s, faults_draw_between(s, 0, s->last_group));

    sim_note(s, 0, "all disks stay slow");
    if (leader != 0) {
        world_crash_node(s, leader);
        s->counts.slow_failovers++;
    }
    do {
        sim_run_for(s, 4 * PROGRESS_STEP_MS);
    } while (!sim_failed(s) && progress_awaits_leader(s));
    s->strain.is_fsync_over = true;
}

static void batch_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct sim *s = owner;

    (void)n;
    (void)reply;
    s->strain.in_flight--;
}

/* Sends a put with a TTL, or else a CAS that compares a large value and fails. */
static void batch_send(struct sim *s, uint32_t ms)
{
    static const uint8_t large[GROUP_COSTLY_BYTES];
    bool puts = ms % BATCH_KEY_EVERY_MS == 0;
    struct rpc_request q;
    char key[32];
    uint32_t leader;
    struct node *n;

    snprintf(key, sizeof key, "ttl-{batch}-%u", ms / BATCH_KEY_EVERY_MS);
    leader = operator_leader(s, kinds_group_of(s, kv_bytes_str(key)));
    if (leader == 0 || (!puts && s->strain.in_flight >= BATCH_DEPTH)) {
        return;
    }
    rpc_request_init(&q, puts ? RPC_KV_PUT : RPC_KV_CAS, 0);
    q.key = q.value = kv_bytes_str(key);
    if (puts) {
        q.options.ttl_ms = BATCH_TTL_MS;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_ttl_ms);
    } else {
        q.expected = kv_bytes(large, sizeof large);
        q.has_expected = true;
    }
    n = s->nodes[leader].node;
    s->strain.in_flight++;
    node_tick(n);
    subrequest_key(n, &q, n->now_ms + BATCH_MS, batch_done, s);
    world_turn_end(s, leader);
}

static void batch_run(struct sim *s)
{
    sim_note(s, 0, "a batch job starts");
    for (uint32_t ms = 0; ms < BATCH_MS && !sim_failed(s); ms += BATCH_STEP_MS) {
        batch_send(s, ms);
        sim_run_for(s, BATCH_STEP_MS);
    }
}

void strain_run(struct sim *s)
{
    const struct sim_strengths *f = &s->swarm.f;

    if ((f->fsync_ms == 0 && f->apply_ms == 0) || s->swarm.is_partition) {
        return;
    }
    s->end_us = UINT64_MAX;
    faults_heal(s);
    if (f->fsync_ms != 0) {
        failover_run(s);
    }
    if (f->apply_ms != 0) {
        batch_run(s);
    }
    s->end_us = s->now_us;
}
