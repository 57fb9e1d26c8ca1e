/* tests/sim/kinds.c - which clients a seed has, and what they look at in the end. */
#include "tests/sim/kinds.h"

#include <stdio.h>

#include "rpc/map.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/cross.h"
#include "tests/sim/disks.h"
#include "tests/sim/options.h"
#include "tests/sim/partition.h"
#include "tests/sim/shards.h"
#include "tests/sim/wan.h"

enum {
    KINDS_REDIS_ONE_IN = 5, /* Of the seeds. */
    KINDS_PRINCIPALS_ONE_IN = 6,
    KINDS_BACKUP_ONE_IN = 6,
    KINDS_FLOOD_ONE_IN = 12,
    KINDS_FILL_ONE_IN = 8,
    KINDS_CROSS_ONE_IN = 4,
};

static const struct {
    const char *name;
    const struct client_kind *kind;
} kinds[] = {
#define KINDS_ROW(name, table) {#name, &table},
    KINDS_MAP(KINDS_ROW)
#undef KINDS_ROW
};

const char *kinds_name(uint32_t number)
{
    return number < KINDS_COUNT ? kinds[number].name : NULL;
}

/* Of the kinds that speak MessagePack: those before `redis`. */
static uint32_t packed_draw(struct sim *s)
{
    const uint32_t plain = 1u << KINDS_plain, all = (1u << KINDS_redis) - 1;
    uint32_t some = faults_draw_between(s, 1, all);
    uint32_t dice = faults_draw_between(s, 1, 8);

    /* Linearizability wants many clients that ask for the same few keys. */
    return dice <= 3 ? plain : dice <= 5 ? all : dice <= 7 ? plain | some : some;
}

uint32_t kinds_draw(struct sim *s)
{
    struct prng own; /* It takes nothing from the chance of the others. */
    uint32_t mask = packed_draw(s);

    prng_init(&own, s->seed ^ 0x666c6f6f64);
    mask |= prng_below(&own, KINDS_FLOOD_ONE_IN) == 0 ? 1u << KINDS_flood : 0;
    prng_init(&own, s->seed ^ 0x66696c6c);
    mask |= prng_below(&own, KINDS_FILL_ONE_IN) == 0 ? 1u << KINDS_fill : 0;
    prng_init(&own, s->seed ^ 0x63726f7373);
    mask |= prng_below(&own, KINDS_CROSS_ONE_IN) == 0 ? 1u << KINDS_cross : 0;
    prng_init(&own, ~s->seed);
    mask |= prng_below(&own, KINDS_REDIS_ONE_IN) == 0 ? 1u << KINDS_redis : 0;
    mask |= prng_below(&own, KINDS_PRINCIPALS_ONE_IN) == 0 ? 1u << KINDS_principals : 0;
    return mask | (prng_below(&own, KINDS_BACKUP_ONE_IN) == 0 ? 1u << KINDS_backup : 0);
}

/* Of a seed's first `clients`, which have these kinds. */
static const struct client_kind *kind_among(struct sim_client *c, uint32_t clients,
                                            uint32_t drawn)
{
    uint32_t all = drawn & ~(1u << KINDS_backup);
    uint32_t rest = all & ~(1u << KINDS_principals);
    uint32_t mask = rest & ~(1u << KINDS_redis);
    uint32_t others = mask & ~(1u << KINDS_plain), pick = KINDS_plain;

    if (all != drawn && c->number + KINDS_SAVERS >= clients &&
        c->number >= (rest != all ? KINDS_PRINCIPALS_MIN : 1)) {
        return kinds[KINDS_backup].kind;
    }
    if (rest != all && (rest == 0 || c->number < KINDS_PRINCIPALS_MIN)) {
        return c->number % 4 == 3 ? &kind_principals_redis
                                  : kinds[KINDS_principals].kind;
    }
    if (mask != rest && (mask == 0 || ask_chance(c, 2))) {
        return kinds[KINDS_redis].kind;
    }
    if (others == 0 || ((mask & 1u << KINDS_plain) != 0 && ask_chance(c, 2))) {
        return kinds[KINDS_plain].kind;
    }
    do {
        pick = (uint32_t)prng_below(&c->prng, KINDS_redis);
    } while ((others >> pick & 1) == 0);
    return kinds[pick].kind;
}

const struct client_kind *kinds_of(struct sim *s, struct sim_client *c)
{
    static const struct client_kind *const crossers[KINDS_CROSSERS] = {
        &kind_cross,         &kind_cross_lists,    &kind_once,
        &kind_cross_lists,   &kind_cross,          &kind_cross_redis,
        &kind_cross_lists,   &kind_cross_snapshot, &kind_cross_leases,
        &kind_cross_leases,  &kind_cross_steps,    &kind_cross_ranges,
        &kind_cross_ranges,  &kind_cross_mget,     &kind_cross_holder,
        &kind_cross_guarded, &kind_cross_guarded,  &kind_cross_guarded,
        &kind_cross_guarded, &kind_cross_guarded,  &kind_cross_guarded};
    uint32_t but_cross = s->swarm.kinds & ~(1u << KINDS_cross);
    uint32_t but_large = but_cross & ~(1u << KINDS_large);
    uint32_t but_fill = but_large & ~(1u << KINDS_fill);
    uint32_t drawn = but_fill & ~(1u << KINDS_flood), clients = s->swarm.clients;
    const struct client_kind *kind;

    if (s->swarm.is_partition) {
        return &kind_partition;
    }
    if ((s->swarm.kinds & 1u << KINDS_stale) != 0) {
        /* Other clients would read the stale replicas. Only a backup verifies them. */
        bool saves = c->number == 0 && (s->swarm.kinds & 1u << KINDS_backup) != 0;

        return saves ? &kind_backup : &kind_stale;
    }
    if (s->swarm.is_steady) {
        return &kind_steady;
    }
    if (but_cross != s->swarm.kinds) {
        clients -= KV_MIN(clients, (uint32_t)KINDS_CROSSERS);
    }
    if (c->number >= clients) {
        return crossers[c->number - clients];
    }
    if (but_large != but_cross) {
        clients -= KV_MIN(clients - 1, (uint32_t)KINDS_LARGE_CLIENTS);
    }
    if (c->number >= clients) {
        return &kind_large;
    }
    if (but_fill != but_large) {
        clients -= KV_MIN(clients - 1, (uint32_t)KINDS_FILLERS);
    }
    if (c->number >= clients) {
        return &kind_fill;
    }
    if (drawn != but_fill) {
        clients -= KV_MIN(clients, (uint32_t)KINDS_FLOODERS);
    }
    if (c->number >= clients) {
        return c->number % 2 == 0 ? &kind_flood : &kind_lock;
    }
    kind = kind_among(c, clients, drawn);
    /* The groups of an aged seed need keys with a TTL. */
    if (s->swarm.is_aged && s->options->fixed.kinds == 0 &&
        c->number ==
            ((drawn & 1u << KINDS_principals) != 0 ? KINDS_PRINCIPALS_MIN : 0)) {
        return &kind_ends;
    }
    return kind;
}

/* ---- at peace ---- */

uint32_t kinds_group_of(const struct sim *s, struct kv_bytes key)
{
    const struct map *map = disks_newest_map(s);

    return map == NULL ? 0 : map_group_for_key(map, key);
}

/* The judge's looks meet no faults. */
static int look(struct sim_node *n, struct group *g, struct kv_bytes key,
                struct row *out)
{
    int rc;

    if (n->disk != NULL) {
        mem_store_observe(n->disk, true);
    }
    arena_reset(&n->sim->peek);
    rc = state_get(group_state(g), ROW_KV, key, &n->sim->peek, out);
    if (n->disk != NULL) {
        mem_store_observe(n->disk, false);
    }
    return rc;
}

bool kinds_peek(struct sim *s, const struct peace *p, struct kv_bytes key,
                struct kv_bytes *out)
{
    uint32_t group = shards_owner(s, key);

    if (group == 0 || !peace_lives(s, p, group)) {
        return false;
    }
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        struct node *n = s->nodes[i].node;
        struct group *g = n == NULL || !p->core[i] ? NULL : node_group(n, group);
        struct row row;
        int rc =
            g == NULL || !peace_can_tell(s, i, group) || !group_owns(g, slot_of(key))
                ? KV_EDAMAGED
                : look(&s->nodes[i], g, key, &row);

        if (rc == 0 || rc == KV_ENOTFOUND) {
            *out = rc == 0 ? row.value : kv_bytes(NULL, 0);
            return true;
        }
    }
    return false;
}

bool kinds_are_over(struct sim *s, struct peace *p)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        struct sim_client *c = &s->clients[i];

        if (c->kind->is_over == NULL || c->kind->is_over(s, c, p)) {
            continue;
        }
        p->calm_us = p->calm_us == 0 ? s->now_us : p->calm_us;
        if (s->now_us > p->calm_us + (uint64_t)KINDS_OVER_MS * 1000) {
            judge_fail(
                &s->judge, JUDGE_TIME,
                "client %u: keys have not expired %d ms after the cluster recovered",
                c->number, KINDS_OVER_MS);
        }
        snprintf(p->why, sizeof p->why, "client %u: a key has not expired yet",
                 c->number);
        return false;
    }
    return true;
}

void kinds_check(struct sim *s, const struct peace *p)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        struct sim_client *c = &s->clients[i];

        if (c->kind->check != NULL && !sim_failed(s)) {
            c->kind->check(s, c, p);
        }
    }
}
