/* tests/sim/rings.c - a slow, independent deadlock detector with a global view. */
#include "tests/sim/rings.h"

#include <inttypes.h>
#include <stdio.h>

#include "rpc/slot.h"
#include "server/group/group_internal.h"
#include "server/lock/group_lock.h"
#include "tests/sim/holders.h"
#include "tests/sim/shards.h"
#include "tests/sim/strain.h"

enum {
    CLAIMS_MAX = 4 * SIM_CLIENTS_MAX, /* Per lock; further claims are ignored. */
    QUIET_US = 1500000, /* Until the last report to `meta` has completed. */
};

struct seen_claim {
    uint64_t id;
    struct rings_claim says;
    bool goes_on;
};

struct seen_lock {
    uint32_t group; /* Where it was seen last; 0: nowhere yet. */
    uint64_t applied;
    uint32_t holders, count;
    struct seen_claim claims[CLAIMS_MAX];
};

struct rings {
    struct seen_lock locks[RINGS_LOCKS];
    uint64_t round_in[SIM_CLIENTS_MAX]; /* Each client's last round in a deadlock. */
    bool is_any;                        /* A deadlock exists now. */
    struct rings_claim watched;         /* A deadlocked waiter that is being timed. */
    uint64_t watched_us;                /* Start of that timing, or 0. */
    uint64_t waited_us;                 /* When a leader last had waits to report. */
};

struct rings *rings_new(void)
{
    struct rings *r = kv_mem_zalloc(sizeof *r);

    KV_ASSERT(r != NULL);
    return r;
}

struct kv_bytes rings_name(uint32_t lock, char *out)
{
    snprintf(out, RINGS_NAME_BYTES, "pair%u", lock);
    return kv_bytes_str(out);
}

uint32_t rings_permits(uint32_t lock)
{
    return lock == RINGS_PAIRED - 1 ? 2 : 1;
}

/* ---- detection ---- */

/* Returns a bit for each lock that a blocked waiter wants while holding `token`. */
static uint32_t kept_for(const struct rings *r, uint32_t lock, uint64_t token)
{
    uint32_t bits = 0;

    for (uint32_t i = 0; i < RINGS_LOCKS; i++) {
        for (uint32_t k = r->locks[i].holders; k < r->locks[i].count; k++) {
            const struct seen_claim *c = &r->locks[i].claims[k];

            if (!c->goes_on && c->says.lock == lock && c->says.token == token) {
                bits |= 1u << i;
            }
        }
    }
    return bits;
}

/* A waiter at position n proceeds once n claims before it do. Returns true on a
 * change. */
static bool lock_step(struct rings *r, uint32_t lock)
{
    struct seen_lock *l = &r->locks[lock];
    uint32_t before = 0;
    bool has_changed = false;

    for (uint32_t k = 0; k < l->count; k++) {
        struct seen_claim *c = &l->claims[k];
        bool goes_on =
            k < l->holders ? kept_for(r, lock, c->id) == 0 : before > k - l->holders;

        has_changed = has_changed || goes_on != c->goes_on;
        c->goes_on = goes_on;
        before += goes_on;
    }
    return has_changed;
}

/* Does the wait for `lock` lead back to the waiter's own token? */
static bool waits_for_itself(const struct rings *r, uint32_t lock,
                             const struct rings_claim *own)
{
    const struct seen_lock *kept = &r->locks[own->lock];
    uint32_t reached = 1u << lock;
    bool is_held = false;

    for (uint32_t step = 0; step < RINGS_LOCKS * RINGS_LOCKS; step++) {
        const uint32_t i = step % RINGS_LOCKS;

        for (uint32_t k = 0; (reached >> i & 1) != 0 && k < r->locks[i].holders; k++) {
            reached |= kept_for(r, i, r->locks[i].claims[k].id);
        }
    }
    for (uint32_t k = 0; k < kept->holders; k++) {
        is_held = is_held || kept->claims[k].id == own->token;
    }
    return is_held && (reached >> own->lock & 1) != 0;
}

static bool is_in_deadlock(const struct rings *r, uint32_t lock, uint32_t k)
{
    const struct seen_claim *c = &r->locks[lock].claims[k];

    return !c->goes_on && waits_for_itself(r, lock, &c->says);
}

static void deadlocks_find(struct rings *r)
{
    bool has_changed = true;

    for (uint32_t i = 0; i < RINGS_LOCKS; i++) {
        for (uint32_t k = 0; k < r->locks[i].count; k++) {
            r->locks[i].claims[k].goes_on = false;
        }
    }
    while (has_changed) {
        has_changed = false;
        for (uint32_t i = 0; i < RINGS_LOCKS; i++) {
            has_changed = lock_step(r, i) || has_changed;
        }
    }
    r->is_any = false;
    for (uint32_t i = 0; i < RINGS_LOCKS; i++) {
        for (uint32_t k = r->locks[i].holders; k < r->locks[i].count; k++) {
            const struct rings_claim *who = &r->locks[i].claims[k].says;

            if (is_in_deadlock(r, i, k)) {
                r->round_in[who->client] = KV_MAX(r->round_in[who->client], who->round);
                r->is_any = true;
            }
        }
    }
}

void rings_victim(struct sim *s, const struct rings *r, const struct rings_claim *who)
{
    if (r->round_in[who->client] != who->round) {
        judge_fail(&s->judge, JUDGE_DEADLOCK,
                   "client %u is a deadlock victim, but with token %" PRIu64
                   " of pair%u it was not deadlocked",
                   who->client, who->token, who->lock);
    }
}

/* ---- resolution ---- */

/* Returns whether the leader of `meta` can learn of a request for this wait. It cannot
 * if the client's node is partitioned or the group is unavailable. A group's only
 * replica stays its leader even when it is cut off. */
static bool is_asked(struct sim *s, const struct rings *r, uint32_t lock, uint64_t id)
{
    uint32_t group = r->locks[lock].group, leader = operator_leader(s, group);
    char name[RINGS_NAME_BYTES];
    const struct group *g =
        leader == 0 ? NULL : node_group(s->nodes[leader].node, group);
    const struct lease *l =
        g == NULL ? NULL
                  : leases_find(&g->lock_state->leases, rings_name(lock, name), id);

    return l != NULL && l->req != NULL && !s->cut[leader][operator_leader(s, 0)];
}

/* Times one deadlocked waiter for as long as nothing prevents the resolution. */
static void deadlocks_watch(struct sim *s, struct rings *r)
{
    const struct rings_claim *first = NULL;
    bool can_end = r->is_any && (s->healed || s->faults == 0) &&
                   strain_fsync_ms(s) == 0 && operator_leader(s, 0) != 0,
         stays = false;

    for (uint32_t i = 0; can_end && i < RINGS_LOCKS; i++) {
        for (uint32_t k = r->locks[i].holders; k < r->locks[i].count; k++) {
            const struct seen_claim *c = &r->locks[i].claims[k];

            if (is_in_deadlock(r, i, k)) {
                can_end = can_end && is_asked(s, r, i, c->id);
                stays = stays || memcmp(&c->says, &r->watched, sizeof c->says) == 0;
                first = first == NULL ? &c->says : first;
            }
        }
    }
    if (!can_end || first == NULL) {
        r->watched_us = 0;
    } else if (!stays || r->watched_us == 0) {
        r->watched = *first;
        r->watched_us = s->now_us;
    } else if (s->now_us > r->watched_us + (uint64_t)RINGS_END_MS * 1000) {
        judge_fail(&s->judge, JUDGE_DEADLOCK,
                   "client %u is deadlocked for %d ms without faults",
                   r->watched.client, RINGS_END_MS);
    }
}

/* ---- reading lock state ---- */

/* Returns true if the lock's claims have changed. */
static bool lock_see(struct sim *s, struct seen_lock *l, struct kv_bytes value)
{
    struct lock now;
    uint32_t count;
    bool has_changed;

    KV_ASSERT(lock_decode(value, &s->peek, &now) == 0);
    count = KV_MIN(now.holders_count + now.waiters_count, (uint32_t)CLAIMS_MAX);
    has_changed = count != l->count;
    for (uint32_t k = 0; k < count; k++) {
        KV_ASSERT(now.claims[k].value.len == sizeof(struct rings_claim));
        has_changed = has_changed || l->claims[k].id != now.claims[k].id;
        l->claims[k].id = now.claims[k].id;
        memcpy(&l->claims[k].says, now.claims[k].value.data,
               sizeof(struct rings_claim));
    }
    l->holders = now.holders_count;
    l->count = count;
    return has_changed;
}

void rings_check(struct sim *s, struct rings *r, uint32_t node, uint32_t group,
                 uint64_t applied)
{
    struct group *g = node_group(s->nodes[node].node, group);
    bool has_changed = false;

    for (uint32_t i = 0; i < RINGS_LOCKS && group != 0; i++) {
        struct seen_lock *l = &r->locks[i];
        char name[RINGS_NAME_BYTES];
        struct kv_bytes value;

        if (applied > l->applied && group_owns(g, slot_of(rings_name(i, name))) &&
            group_state_is_whole(g) &&
            holders_read_row(s, node, g, rings_name(i, name), &value)) {
            l->group = group;
            l->applied = applied;
            has_changed = lock_see(s, l, value) || has_changed;
        }
    }
    if (g->lock_state->leases.tell_ms != 0 && g->lock_state->leases.count > 0) {
        r->waited_us = s->now_us;
    }
    if (has_changed) {
        deadlocks_find(r);
    }
    deadlocks_watch(s, r);
}

bool rings_are_gone(struct sim *s, const struct rings *r, const struct peace *p)
{
    bool all = s->now_us > r->waited_us + QUIET_US;

    for (uint32_t i = 0; i < RINGS_LOCKS; i++) {
        const struct seen_lock *l = &r->locks[i];
        char name[RINGS_NAME_BYTES];

        all = all &&
              (l->count == l->holders || shards_owner(s, rings_name(i, name)) == 0 ||
               !peace_lives(s, p, l->group));
    }
    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        all = all && (s->nodes[i].node == NULL || s->nodes[i].node->deadlock == NULL);
    }
    return all;
}
