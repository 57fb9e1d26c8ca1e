/* tests/sim/tries.c - tracks the outcome, waits and duration of each attempt. */
#include "tests/sim/tries.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/feature_level.h"
#include "server/apply/txn_rule.h"
#include "server/group/group_internal.h"
#include "server/txn/group_txn_wait.h"
#include "tests/lib/mem_store.h"
#include "tests/sim/ambush.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"

enum {
    TRIES_BUCKETS = 1024,
    TRIES_LOCKED_MS_MAX = 200,
    TRIES_CLAIM_LATE_MS_MAX = 100,
    TRIES_RANGE_ROWS = 64,
};

struct part_seen {
    struct part_seen *next;
    uint32_t group;
    uint64_t rev, ended_rev; /* ended_rev is 0 while prepared. */
    enum rpc_txn_list list;  /* The branch that a decision assigned. */
    uint64_t keys;           /* Digest of its keys' revisions; 0: unknown. */
    uint64_t since_us;       /* On the clock of `led_us`. */
};

struct try_seen {
    struct try_seen *next;
    struct attempt_id id;
    uint64_t decided_rev; /* 0: undecided. */
    uint32_t decided_group;
    struct part_seen *parts;
};

struct tries {
    struct try_seen *buckets[TRIES_BUCKETS];
    raft_index applied[SIM_GROUPS_MAX]; /* By any replica. */
    struct ambush ambush;
    /* For the fault `single`. */
    uint64_t led_us; /* Total time in which all groups had a leader. */
    uint64_t looked_us;
    bool is_led; /* All groups had a leader at looked_us. */
};

/* An entry that one replica has applied. */
struct applied {
    struct sim *s;
    struct sim_node *n;
    struct group *g;
    const struct apply_result *result;
    bool is_first; /* No replica applied it earlier. */
    struct kv_bytes bytes;
    struct part part; /* Decoded from `bytes`. */
    struct try_seen *try;
};

/* ---- lifecycle ---- */

void tries_open(struct sim *s)
{
    if ((s->swarm.kinds & 1u << KINDS_cross) != 0) {
        s->tries = kv_mem_zalloc(sizeof *s->tries);
        KV_ASSERT(s->tries != NULL);
    }
}

void tries_close(struct sim *s)
{
    for (uint32_t i = 0; s->tries != NULL && i < TRIES_BUCKETS; i++) {
        for (struct try_seen *t = s->tries->buckets[i], *next; t != NULL; t = next) {
            for (struct part_seen *p = t->parts, *after; p != NULL; p = after) {
                after = p->next;
                kv_mem_free(p);
            }
            next = t->next;
            kv_mem_free(t);
        }
    }
    kv_mem_free(s->tries);
}

static struct try_seen *try_of(struct tries *all, const struct attempt_id *id)
{
    struct try_seen **link =
        &all->buckets[__builtin_bswap64(id->number) % TRIES_BUCKETS];

    while (*link != NULL && !attempt_id_equal(&(*link)->id, id)) {
        link = &(*link)->next;
    }
    if (*link == NULL) {
        *link = kv_mem_zalloc(sizeof **link);
        KV_ASSERT(*link != NULL);
        (*link)->id = *id;
    }
    return *link;
}

/* Returns the part that ended at `ended_rev`, or for 0 the prepared part, or NULL. */
static struct part_seen *part_find(const struct try_seen *t, uint32_t group,
                                   uint64_t ended_rev)
{
    struct part_seen *p = t->parts;

    while (p != NULL && (p->group != group || p->ended_rev != ended_rev)) {
        p = p->next;
    }
    return p;
}

/* Exempts the checker's reads from injected faults. */
static void observe(struct sim_node *n, bool is_on)
{
    arena_reset(&n->sim->peek);
    if (n->disk != NULL) {
        mem_store_observe(n->disk, is_on);
    }
}

/* ---- invariant 36 ---- */

static void broken(const struct applied *a, enum judge_number number, const char *what)
{
    const struct attempt_id *id = &a->try->id;

    judge_fail(&a->s->judge, number,
               "group %u on node %u, revision %" PRIu64 ": try %u/%" PRIu64 "/%" PRIu64
               " %s",
               a->g->id, a->n->id, a->result->entry_rev, id->group, id->term,
               id->number, what);
}

/* Digests the revisions of a part's keys. Returns 0 if a read fails. */
static uint64_t keys_digest(const struct applied *a, struct kv_bytes txn)
{
    struct arena *arena = &a->s->peek;
    struct claims claims;
    uint64_t digest = 1;
    int rc;

    observe(a->n, true);
    rc = claims_of_txn(txn, arena, &claims);
    for (uint32_t i = 0; rc == 0 && i < claims.count; i++) {
        const struct claim *c = &claims.items[i];
        struct row row, *rows = &row;
        uint32_t count = 0;
        bool more;

        if (c->span == CLAIM_RANGE) {
            rc = state_range(a->g->st, ROW_KV, c->begin, c->end, TRIES_RANGE_ROWS,
                             KV_SCAN_BYTES_MAX, arena, &rows, &count, &more);
        } else if (c->span == CLAIM_KEY) {
            rc = state_get(a->g->st, ROW_KV, c->begin, arena, &row);
            count = rc == 0;
            rc = rc == KV_ENOTFOUND ? 0 : rc;
        }
        for (uint32_t k = 0; rc == 0 && k < count; k++) {
            digest = digest * 1000003 + rows[k].rev;
        }
    }
    observe(a->n, false);
    return rc == 0 ? digest : 0;
}

/* A move's entries change hidden rows, which a range without a {tag} may enclose. */
static void keys_check(struct applied *a, bool is_move)
{
    for (const struct prepared *p = a->g->apply.locks.first; p != NULL; p = p->next) {
        uint64_t digest = keys_digest(a, p->part.txn);
        struct part_seen *seen;

        a->try = try_of(a->s->tries, &p->part.id);
        seen = part_find(a->try, a->g->id, 0);
        if (seen == NULL) {
            broken(a, JUDGE_OUTCOME, "holds locks of a part that has ended");
        } else if (is_move && txn_wide_bytes(p->part.txn) > 0) {
            seen->keys = digest;
        } else if (digest != 0 && seen->keys != 0 && digest != seen->keys) {
            broken(a, JUDGE_OUTCOME, "is prepared, and one of its keys has changed");
        } else if (digest != 0) {
            seen->keys = digest;
        }
    }
}

static void prepare_seen(const struct applied *a)
{
    struct part_seen *p;

    if (!a->is_first || a->result->code != 0 ||
        part_find(a->try, a->g->id, 0) != NULL) {
        return;
    }
    /* Only a read-only transaction has a wide range. */
    if (txn_wide_bytes(a->part.txn) > 0) {
        broken(a, JUDGE_READ_CLAIMS, "only reads, and takes locks without a deadline");
    }
    p = kv_mem_zalloc(sizeof *p);
    KV_ASSERT(p != NULL);
    *p = (struct part_seen){.next = a->try->parts,
                            .group = a->g->id,
                            .rev = a->result->entry_rev,
                            .since_us = a->s->tries->led_us};
    a->try->parts = p;
    a->s->counts.cross_late_parts += a->try->decided_rev != 0;
    ambush_prepared(a->s, &a->s->tries->ambush, a->n->id, a->g->id, a->bytes);
}

/* The entry is the commit point, and names the other parts. */
static void decision_note(const struct applied *a, enum rpc_txn_list list)
{
    struct kv_bytes members = a->part.members;
    struct part_member m;

    a->try->decided_rev = a->result->entry_rev;
    a->try->decided_group = a->g->id;
    while (part_member_next(&members, &m)) {
        struct part_seen *p = part_find(a->try, m.group, 0);

        if (p == NULL || p->rev != m.rev) {
            broken(a, JUDGE_OUTCOME, "is decided while a part of it is not prepared");
        } else if ((m.lists >> list & 1) != 0) {
            p->list = list;
        }
    }
}

static void decide_seen(const struct applied *a)
{
    const struct apply_result *r = a->result;
    enum rpc_txn_list list = r->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    bool decides = r->code == 0 && r->vote.word == VOTE_DONE && !r->is_repeated;

    if (!a->is_first) {
        if (decides != (a->try->decided_rev == r->entry_rev)) {
            broken(a, JUDGE_OUTCOME, "is decided on some replicas only");
        }
        return;
    }
    a->s->counts.cross_void += r->vote.word == VOTE_VOID;
    a->s->counts.cross_repeated += r->is_repeated;
    if (!decides) {
        return;
    }
    if (a->try->decided_rev != 0) {
        broken(a, JUDGE_OUTCOME, "is decided a second time");
    }
    decision_note(a, list);
}

static void end_seen(const struct applied *a)
{
    const struct apply_result *r = a->result;
    struct part_seen *p = part_find(a->try, a->g->id, a->is_first ? 0 : r->entry_rev);
    uint64_t locked_ms;
    char text[64];

    if (r->is_unlocked ? p == NULL : p != NULL && !a->is_first) {
        broken(a, JUDGE_OUTCOME, "ends a part on some replicas only");
    }
    if (!a->is_first || !r->is_unlocked || p == NULL) {
        return;
    }
    if (txn_rule_is_deciding(&a->part) && a->try->decided_rev == 0) {
        a->s->counts.cross_parallel++;
        decision_note(a, a->part.list);
        p->list = a->part.list;
    }
    p->ended_rev = r->entry_rev;
    ambush_ended(&a->s->tries->ambush, a->g->id, a->bytes);
    a->s->counts.cross_dropped += a->part.list == RPC_TXN_COMPARES;
    if (a->part.list != p->list || r->code != 0) {
        broken(a, JUDGE_OUTCOME,
               p->list == RPC_TXN_COMPARES
                   ? "carries out a part that no decision names"
                   : "is decided, and a part does not carry that out");
    }
    locked_ms = (a->s->tries->led_us - p->since_us) / 1000;
    if (locked_ms > TRIES_LOCKED_MS_MAX) {
        snprintf(text, sizeof text,
                 "held keys for %" PRIu64 " ms, not counting elections", locked_ms);
        broken(a, JUDGE_LOCKED, text);
    }
}

static void command_seen(struct applied *a, const struct command *c)
{
    a->s->counts.cross_wide += a->is_first && c->kind == COMMAND_TXN_WIDE;
    a->s->counts.cross_forgets += a->is_first && c->kind == COMMAND_TXN_FORGET;
    if (c->part.len == 0) {
        return;
    }
    a->bytes = c->part;
    a->part = part_of(c->part);
    a->try = try_of(a->s->tries, &a->part.id);
    if (c->kind == COMMAND_TXN_PREPARE) {
        a->s->cover.method[RPC_TXN_PREPARE] += a->is_first;
        prepare_seen(a);
        if (a->is_first && a->result->code == 0 && (a->part.flags & PART_FIRST) != 0) {
            a->s->counts.cross_delegated += a->part.members.len == 0;
            a->s->counts.cross_reserved +=
                c->session.session != 0 || c->idem.key.len > 0;
        }
    } else if (c->kind == COMMAND_TXN_DECIDE) {
        a->s->cover.method[RPC_TXN_DECIDE] += a->is_first;
        decide_seen(a);
    } else {
        a->s->cover.method[RPC_TXN_END] += a->is_first;
        end_seen(a);
    }
}

void tries_applied(struct env *e, struct group *g, const struct raft_entry *entry,
                   const struct apply_result *result)
{
    struct sim_node *n = (struct sim_node *)(void *)e;
    struct applied a = {.s = n->sim, .n = n, .g = g, .result = result};
    struct command c;
    MEMORY_OURS();

    if (a.s->tries == NULL || a.s->is_rescued || entry->type != RAFT_ENTRY_COMMAND ||
        command_decode(entry->payload, &c) != 0) {
        return;
    }
    a.is_first = entry->pos.index > a.s->tries->applied[g->id];
    command_seen(&a, &c);
    if (a.is_first) {
        a.s->tries->applied[g->id] = entry->pos.index;
        keys_check(&a, c.step.len > 0);
    }
}

void tries_visit_decided(struct sim *s, tries_visitor *visit, const void *ctx)
{
    for (uint32_t i = 0; i < TRIES_BUCKETS; i++) {
        for (const struct try_seen *t = s->tries->buckets[i]; t != NULL; t = t->next) {
            struct token_at parts[SIM_GROUPS_MAX] = {
                {t->decided_group, t->decided_rev}};
            uint32_t count = 1;

            for (const struct part_seen *p = t->parts; p != NULL; p = p->next) {
                if (p->ended_rev != 0 && p->list != RPC_TXN_COMPARES &&
                    p->group != t->decided_group) {
                    parts[count++] = (struct token_at){p->group, p->ended_rev};
                }
            }
            if (t->decided_rev != 0) {
                visit(s, parts, count, ctx);
            }
        }
    }
}

/* ---- invariant 44 ---- */

/* A paused node is excused until it has run its timers, which advances expire_ms. */
static void read_claims_check(struct sim *s, const struct group *g)
{
    s->counts.read_claim_turns += g->apply.read_claims.count > 0;
    for (const struct prepared *p = g->apply.read_claims.first; p != NULL;
         p = p->next) {
        if (KV_MIN(g->now_ms, g->expire_ms) > p->until_ms + TRIES_CLAIM_LATE_MS_MAX) {
            judge_fail(&s->judge, JUDGE_READ_CLAIMS,
                       "group %u on node %u keeps a read claim %" PRIu64
                       " ms after its deadline",
                       g->id, g->node->config.id, g->now_ms - p->until_ms);
        }
    }
}

/* ---- invariant 37 ---- */

/* Ignores locks taken after the request was parked, which the group rechecks later, and
 * those whose END is proposed, whose attempt waits for nothing. */
static void waiter_check(struct sim *s, const struct group *g,
                         const struct request *req)
{
    struct part p = part_of(req->rpc.value);
    struct claims claims;

    arena_reset(&s->peek);
    if ((p.flags & PART_ALONE) != 0 || claims_of_txn(p.txn, &s->peek, &claims) != 0) {
        return;
    }
    s->counts.cross_edges++;
    for (const struct prepared *h = g->apply.locks.first; h != NULL; h = h->next) {
        if (h->part.age < p.age && h->end_index == 0 && h->since_ms != 0 &&
            h->since_ms < group_txn_wait_since_ms(g, req) &&
            claims_meet(&claims, &h->claims) != NULL) {
            judge_fail(&s->judge, JUDGE_EDGES,
                       "group %u on node %u: a try of age %" PRIu64
                       " holds locks, and waits for one of age %" PRIu64,
                       g->id, g->node->config.id, p.age, h->part.age);
        }
    }
}

void tries_turn(struct sim *s, uint32_t node)
{
    for (uint32_t i = 1; s->tries != NULL && i <= s->last_group; i++) {
        const struct group *g = node_group(s->nodes[node].node, i);

        if (g != NULL) {
            read_claims_check(s, g);
            ambush_turn(s, &s->tries->ambush, g);
        }
        for (const struct request *req = g == NULL ? NULL : g->waiting.txn_keys.head;
             req != NULL; req = req->next) {
            s->cover.method[RPC_TXN_READ] += req->rpc.method == RPC_TXN_READ;
            if (req->rpc.method == RPC_TXN_PREPARE ||
                req->rpc.method == RPC_TXN_DECIDE) {
                waiter_check(s, g, req);
            }
        }
        for (const struct prepared *p = g == NULL ? NULL : g->apply.locks.first;
             p != NULL; p = p->next) {
            s->cover.method[RPC_TXN_ASK] += p->is_void;
        }
    }
}

/* ---- invariant 38 ---- */

/* An election is over when the leader has applied an entry of its term. */
static bool is_led(const struct sim *s, uint32_t group)
{
    uint32_t node = operator_leader(s, group);
    const struct group *g = node == 0 ? NULL : node_group(s->nodes[node].node, group);

    return g != NULL && group_state_meta(g)->applied.pos.term == g->term;
}

void tries_event(struct sim *s)
{
    struct tries *t = s->tries;

    if (t != NULL) {
        ambush_event(s, &t->ambush);
    }
    if (t == NULL || s->swarm.f.single_ms == 0) {
        return;
    }
    t->led_us += t->is_led ? s->now_us - t->looked_us : 0;
    t->looked_us = s->now_us;
    t->is_led = !s->healed; /* The liveness phase may exclude several nodes. */
    for (uint32_t group = 1; group <= s->last_group && t->is_led; group++) {
        t->is_led = is_led(s, group);
    }
}

/* ---- liveness phase ---- */

bool tries_can_all_end(const struct sim *s, const struct peace *p)
{
    bool has_any = s->tries != NULL || (s->swarm.kinds & 1u << KINDS_backup) != 0;
    bool can = true;

    for (uint32_t group = 1; has_any && group <= s->last_group; group++) {
        can = can && (shards_is_retired(s, group) || peace_lives(s, p, group));
    }
    return can;
}

static uint32_t rows_count(struct sim_node *n, struct group *g)
{
    struct kv_bytes all = kv_bytes(NULL, 0), next;
    uint32_t count = 0;
    int rc;

    observe(n, true);
    rc =
        state_count(g->st, ROW_TXN, all, all, UINT32_MAX, &n->sim->peek, &count, &next);
    observe(n, false);
    return rc == 0 ? count : g->apply.locks.count + g->apply.decisions_count;
}

static bool can_answer(const struct sim *s, const struct peace *p, uint32_t group)
{
    return shards_is_retired(s, group) || peace_lives(s, p, group);
}

/* Counts the prepared parts whose deciding groups are available to resolve them. */
static uint32_t parts_count(const struct sim *s, const struct peace *p,
                            const struct group *g)
{
    uint32_t count = 0;

    for (const struct prepared *h = g->apply.locks.first; h != NULL; h = h->next) {
        struct kv_bytes members = h->part.members;
        bool can_end = can_answer(s, p, h->part.id.group);
        struct part_member m;

        while (can_end && part_member_next(&members, &m)) {
            can_end = can_answer(s, p, m.group);
        }
        count += can_end;
    }
    return count;
}

bool tries_are_over(struct sim *s, struct peace *p)
{
    bool can_all = tries_can_all_end(s, p);

    for (uint32_t group = 1; s->tries != NULL && group <= s->last_group; group++) {
        uint32_t node = operator_leader(s, group);
        struct group *g;
        uint32_t count;

        if (node == 0 || !peace_lives(s, p, group)) {
            continue;
        }
        /* A partitioned node may still consider itself the leader. One that is leaving
         * is outside the core too, but leads until others have taken its place. */
        g = node_group(s->nodes[node].node, group);
        count = p->is_out[node] ? 1
                : can_all       ? rows_count(&s->nodes[node], g)
                                : parts_count(s, p, g);
        if (count > 0) {
            snprintf(p->why, sizeof p->why,
                     "group %u on node %u keeps %u rows of transactions, %u parts",
                     group, node, count, g->apply.locks.count);
            return false;
        }
    }
    return true;
}
