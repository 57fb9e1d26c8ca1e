/* server/txn/atomic_read.c - finds the base revisions of an attempt, and decides when
 * it takes read claims. */
#include "server/txn/atomic_read.h"

#include "rpc/feature_level.h"
#include "server/group/group.h"
#include "server/request/subrequest.h"
#include "server/txn/coordinator.h"

enum {
    DIRECT_TRIES_MAX = 2, /* Attempts without a first round. */
    EQUAL_TRIES_MAX = 8,  /* Then a reader counts as older than all writers. */
    SLOW_MS = 100,   /* Beyond the round trips; a slow read takes claims at once. */
    REPEATS_MAX = 3, /* Of slow first rounds. */
    ROUND_MS = 500,  /* The most that a further round is expected to take. */
};

struct atomic_reads {
    /* The latest that was received rather than the highest, since a rescue can lose
     * revisions. */
    uint64_t revs[KV_GROUPS_MAX];
};

NODE_SERVICE_STATE(atomic_reads);

/* ---- base revisions ---- */

void atomic_reads_observe(struct node *n, group_id group, uint64_t rev)
{
    n->atomic_reads->revs[group] = rev;
}

/* Returns the newest committed revision that this node knows of, or 0. */
static uint64_t base_find(const struct node *n, group_id group)
{
    const struct group *g = node_group(n, group);
    uint64_t received = n->atomic_reads->revs[group];

    if (g == NULL || !group_can_show(g)) {
        return received;
    }
    return KV_MAX(received, group_commit_rev(g));
}

/* ---- claims ---- */

static uint64_t slow_ms(const struct node *n)
{
    return SLOW_MS + 4 * (uint64_t)n->timing.trip_ms;
}

bool atomic_read_is_contended(const struct atomic_read *r, uint32_t flags)
{
    uint64_t waited_ms = r->node->now_ms - r->begin_ms;
    bool is_slow =
        waited_ms >= slow_ms(r->node) || 4 * waited_ms > r->deadline_ms - r->begin_ms;

    if ((flags & ATOMIC_AFTER_ERROR) != 0) {
        return false;
    }
    return r->tries >= r->node->config.limits.unclaimed_tries ||
           (r->tries > 0 && is_slow);
}

/* Gives the attempt's claims their ids, their age and their duration. */
static void claims_prepare(struct atomic_read *r)
{
    struct node *n = r->node;
    uint32_t waited_ms = (uint32_t)(n->now_ms - r->begin_ms);

    r->number = n->env->ops->random(n->env);
    if (r->age == 0) {
        r->age = coordinator_age(n, waited_ms);
        r->claim_ms = coordinator_lock_wait_ms(n);
    }
    /* Slow attempts need claims that last as long. */
    r->claim_ms = KV_MAX(r->claim_ms, waited_ms / 2);
    r->claim_ms = KV_MAX(r->claim_ms, 6 * n->commit_ms);
    r->claim_ms = KV_MIN(2 * r->claim_ms, coordinator_attempt_ms_max(n));
}

struct part atomic_part_message(const struct atomic_part *p)
{
    const struct atomic_read *r = p->read;
    struct part message = {.rev = p->since, .txn = p->keys};

    if (r->takes_claims) {
        /* A claim's id only has to be unique, with a term other than 0. */
        message.id.term = r->node->config.id;
        message.id.number = r->number + (uint64_t)(p - r->parts);
        /* Ages come from wall clocks, so a writer's may always be the lower one. */
        message.age = r->tries > EQUAL_TRIES_MAX ? r->age / 2 : r->age;
    }
    return message;
}

/* If a message is lost, its claim expires. */
void atomic_read_release(struct atomic_read *r)
{
    struct node *n = r->node;

    for (uint32_t i = 0; r->takes_claims && i < r->parts_count; i++) {
        struct atomic_part *p = &r->parts[i];
        struct part release = {.id = atomic_part_message(p).id};

        if (p->is_claimed) {
            p->is_claimed = false;
            subrequest_part(n, p->group, RPC_TXN_READ, &release, NULL,
                            n->now_ms + coordinator_lock_wait_ms(n), NULL, NULL);
        }
    }
}

/* ---- the first round ---- */

static bool has_failed(const struct atomic_read *r)
{
    for (uint32_t i = 0; i < r->parts_count; i++) {
        if (r->parts[i].is_moved) {
            return true;
        }
    }
    return r->error.code != 0;
}

/* While a slow first round waited in one group, older transactions may have passed the
 * claims in another. The round is then repeated if the deadline allows, because a
 * failed attempt would release the claims and admit all waiting writers. */
static bool round_needs_repeat(const struct atomic_read *r)
{
    const struct node *n = r->node;
    uint64_t took_ms = n->now_ms - r->round_ms;

    return r->takes_claims && r->repeats_count < REPEATS_MAX && took_ms >= slow_ms(n) &&
           n->now_ms + 3 * KV_MIN(took_ms, (uint64_t)ROUND_MS) < r->deadline_ms;
}

static void round_send(struct atomic_read *r);

/* NOLINTNEXTLINE(misc-no-recursion): a repeated round has taken time. */
static void pending_release(struct atomic_read *r)
{
    KV_ASSERT(r->pending > 0);
    if (--r->pending > 0) {
        return;
    }
    if (has_failed(r)) {
        atomic_read_release(r);
    } else if (round_needs_repeat(r)) {
        r->repeats_count++;
        round_send(r);
        return;
    }
    r->ready(r->owner);
}

/* Keeps the first error, or the first one that another attempt cannot avoid. */
static void error_note(struct atomic_part *p, int code, struct kv_bytes text)
{
    struct atomic_read *r = p->read;

    if (r->error.code == 0 || (subrequest_error_is_transient(r->error.code) &&
                               !subrequest_error_is_transient(code))) {
        r->failed = (uint32_t)(p - r->parts);
        (void)rpc_error_set(&r->error, code, "%.*s", (int)text.len,
                            text.len > 0 ? (const char *)text.data : "");
    }
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct atomic_part *p = owner;
    struct vote vote;

    if (reply->error != 0) {
        error_note(p, reply->error, reply->error_detail);
    } else if (!vote_decode(reply->value, &vote)) {
        error_note(p, KV_EUNKNOWN, kv_bytes_str("a group's reply cannot be decoded"));
    } else {
        p->since = reply->at.rev;
        p->holds = reply->succeeded;
        p->is_moved = vote.word == VOTE_MOVED;
        atomic_reads_observe(n, p->group, p->since);
    }
    pending_release(p->read);
}

/* NOLINTNEXTLINE(misc-no-recursion): see pending_release(). */
static void round_send(struct atomic_read *r)
{
    struct node *n = r->node;
    uint64_t deadline_ms = r->deadline_ms;

    if (r->takes_claims) {
        deadline_ms = KV_MIN(deadline_ms, n->now_ms + r->claim_ms);
    }
    r->round_ms = n->now_ms;
    r->pending = 1 + r->parts_count;
    for (uint32_t i = 0; i < r->parts_count; i++) {
        struct atomic_part *p = &r->parts[i];
        struct part message = atomic_part_message(p);

        message.rev = 0;
        p->is_claimed = r->takes_claims;
        subrequest_part(n, p->group, RPC_TXN_READ, &message, NULL, deadline_ms,
                        part_done, p);
    }
    pending_release(r);
}

/* ---- attempts ---- */

void atomic_read_init(struct atomic_read *r, struct node *n, uint64_t deadline_ms)
{
    *r = (struct atomic_read){
        .node = n, .begin_ms = n->now_ms, .deadline_ms = deadline_ms};
}

void atomic_read_begin(struct atomic_read *r, uint32_t flags, atomic_read_ready *ready,
                       void *owner)
{
    KV_ASSERT(r->pending == 0);
    r->takes_claims = atomic_read_is_contended(r, flags);
    r->tries++;
    r->ready = ready;
    r->owner = owner;
    r->error.code = 0;
    r->has_first_round = r->takes_claims || r->tries > DIRECT_TRIES_MAX;
    for (uint32_t i = 0; i < r->parts_count; i++) {
        struct atomic_part *p = &r->parts[i];

        *p = (struct atomic_part){.group = p->group,
                                  .keys = p->keys,
                                  .since = base_find(r->node, p->group),
                                  .read = r};
        r->has_first_round = r->has_first_round || p->since == 0;
    }
    if (r->takes_claims) {
        claims_prepare(r);
    }
    if (r->has_first_round) {
        round_send(r);
    } else {
        ready(owner);
    }
}
