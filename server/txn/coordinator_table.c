/* server/txn/coordinator_table.c - the transactions that a node coordinates, and when
 * each of them takes its next step. coordinator.c has the steps. */
#include "common/base/err.h"
#include "server/apply/txn_rule.h"
#include "server/peer/peers.h"
#include "server/legacy/raise_rule.h"
#include "server/request/admission.h"
#include "server/request/reply.h"
#include "server/stages.h"
#include "server/txn/coordinator_internal.h"

enum {
    CROSS_PAUSE_MS = 10, /* Before a retry after an error. */
    CROSS_BYTES_PER_MS =
        50, /* Of a narrow link, for the timeout of the first attempt. */
    CROSS_KEPT_BLOCK_BYTES = 1024,
    CROSS_OVERLAP_MAX = 64, /* Recent transactions that a new one is compared with. */
};

struct crosses {
    struct dlist all; /* The newest first. */
    struct cross *ready, **ready_end;
    uint64_t number;   /* Of the latest attempt. */
    uint64_t pause_ms; /* The earliest end of a pause, or deadline of a retry. */
    struct txn_window window;
    raft_term terms[KV_GROUPS_MAX];
    struct heat_table heat;
};

/* Returns the node's newest transaction, or NULL. */
static struct cross *cross_first(const struct node *n)
{
    if (n->crosses == NULL) {
        return NULL;
    }
    return DLIST_ITEM(n->crosses->all.first, struct cross, link);
}

static struct cross *cross_next(const struct cross *x)
{
    return DLIST_ITEM(x->link.next, struct cross, link);
}

/* ---- life cycle ---- */

static struct crosses *crosses_of(struct node *n)
{
    if (n->crosses != NULL) {
        return n->crosses;
    }
    n->crosses = kv_mem_zalloc(sizeof *n->crosses);
    if (n->crosses != NULL) {
        n->crosses->ready_end = &n->crosses->ready;
        n->crosses->number = n->boot_nonce; /* A rescued group may reuse a term. */
        n->crosses->pause_ms = UINT64_MAX;
    }
    return n->crosses;
}

void cross_make_ready(struct cross *x)
{
    struct crosses *xs = x->node->crosses;

    x->next_ready = NULL;
    *xs->ready_end = x;
    xs->ready_end = &x->next_ready;
}

/* Skips the pause if the deadline has passed, because the reply is due. */
void cross_make_pause(struct cross *x)
{
    if (x->req != NULL && x->node->now_ms >= x->req->deadline_ms) {
        cross_make_ready(x);
        return;
    }
    x->pause_ms = x->node->now_ms + CROSS_PAUSE_MS;
    x->node->crosses->pause_ms = KV_MIN(x->node->crosses->pause_ms, x->pause_ms);
}

static void cross_add(struct node *n, struct cross *x)
{
    x->node = n;
    arena_init(&x->kept, CROSS_KEPT_BLOCK_BYTES, 0);
    dlist_prepend(&n->crosses->all, &x->link);
    for (uint32_t i = 0; i < x->shares_count; i++) {
        x->shares[i].cross = x;
    }
    cross_make_ready(x);
}

void cross_free(struct cross *x)
{
    KV_ASSERT(x->req == NULL && x->retries.head == NULL && x->pending == 0);
    cross_followers_resume(x);
    dlist_remove(&x->node->crosses->all, &x->link);
    arena_close(&x->kept);
    kv_mem_free(x);
}

/* The keys of a transaction's rows have the number in little-endian order. With its
 * bytes reversed they ascend, so new rows are added beside those that are still in the
 * cache. */
uint64_t cross_number_next(struct node *n)
{
    return __builtin_bswap64(++n->crosses->number);
}

/* A delegate's transaction counts at its first group. */
static bool is_in_window(const struct request *req)
{
    return req->is_write && !req->is_part;
}

struct txn_window *cross_window(const struct node *n)
{
    return &n->crosses->window;
}

static bool window_enter(struct node *n, const struct request *req)
{
    struct txn_window *w = cross_window(n);

    if (w->open_bytes > TXN_WINDOW_LINK_BYTES_MIN) {
        txn_window_links(w, n->now_ms, peers_narrow_bytes_per_s(n), n->timing.trip_ms);
    }
    return txn_window_enter(w, n->now_ms, req->txn.len, req->deadline_ms);
}

void cross_request_clear(struct cross *x, bool is_done)
{
    if (is_in_window(x->req)) {
        txn_window_leave(cross_window(x->node), x->req->txn.len);
    }
    if (is_in_window(x->req) && is_done) {
        txn_window_done(cross_window(x->node), x->node->now_ms, x->req->txn.len,
                        x->node->now_ms - x->begin_ms);
    }
    x->req = NULL;
}

struct request *cross_request_take(struct cross *x)
{
    struct request *req = x->req;

    cross_request_clear(x, false);
    cross_retries_resubmit(x);
    return req;
}

/* ---- contended keys ---- */

struct heat_table *cross_heat(const struct node *n)
{
    heat_advance(&n->crosses->heat, n->now_ms, coordinator_lock_wait_ms(n));
    return &n->crosses->heat;
}

/* Returns a claim of `s` that conflicts with the transaction `y`, or NULL. */
static const struct claim *share_meet(const struct share *s, const struct cross *y)
{
    for (const struct share *t = y->shares; t < y->shares + y->shares_count; t++) {
        if (t->member.group == s->member.group) {
            return claims_meet(&s->claims, &t->claims);
        }
    }
    return NULL;
}

/* Counts a conflict for each of the first `count` shares that meets `y`. Returns true
 * if there is one. */
static bool conflicts_count(const struct cross *x, uint32_t count,
                            const struct cross *y)
{
    bool has_met = false;

    for (uint32_t i = 0; i < count; i++) {
        const struct claim *met = share_meet(&x->shares[i], y);

        if (met != NULL) {
            coordinator_conflict_count(x->node, met);
            has_met = true;
        }
    }
    return has_met;
}

/* Counts the conflicts with a transaction in progress that meet no lock, so that their
 * keys stay hot. Those are the keys of the group that votes last, or all keys if `x`
 * can follow the other. Returns true if there is one. */
static bool overlap_count(struct cross *x)
{
    bool may_follow = cross_parallel_choose(x);
    uint32_t left = CROSS_OVERLAP_MAX;

    for (const struct cross *y = cross_next(x); y != NULL && left-- > 0;
         y = cross_next(y)) {
        if (y->req != NULL && (may_follow || y->id.group == x->id.group) &&
            conflicts_count(x, may_follow ? x->shares_count : 1, y)) {
            return true;
        }
    }
    return false;
}

/* ---- transactions on the same keys ---- */

/* A transaction that takes long may wait for a failed coordinator, and must not delay
 * those that need only its other keys. */
static bool is_about_to_lock(const struct cross *y)
{
    const struct node *n = y->node;

    if (y->req == NULL || !y->req->is_write ||
        y->phase >= (y->is_parallel ? CROSS_DECIDE : CROSS_END)) {
        return false;
    }
    return y->started_ms == 0 ||
           (!y->is_overdue && n->now_ms < y->started_ms + coordinator_lock_wait_ms(n));
}

static bool crosses_meet(const struct cross *x, const struct cross *y)
{
    for (uint32_t i = 0; i < x->shares_count; i++) {
        if (share_meet(&x->shares[i], y) != NULL) {
            return true;
        }
    }
    return false;
}

static struct cross *precursor_find(const struct cross *x)
{
    struct cross *y = cross_next(x);

    for (uint32_t i = 0; y != NULL && i < CROSS_OVERLAP_MAX; i++, y = cross_next(y)) {
        if (is_about_to_lock(y) && crosses_meet(x, y)) {
            return y;
        }
    }
    return NULL;
}

/* Under wait-die, the younger transaction would abort and lock its keys one after the
 * other. Here it waits without locks, and its PREPAREs directly follow the ENDs. */
bool cross_follow(struct cross *x)
{
    struct node *n = x->node;
    struct cross *y = precursor_find(x);

    if (y == NULL) {
        if (x->is_overdue) { /* It will wait for the same lock as its precursor. */
            cross_followers_resume(x);
        }
        return false;
    }
    x->is_overdue = false;
    x->precursor = y;
    y->has_followers = true;
    x->pause_ms = KV_MIN(x->req->deadline_ms, n->now_ms + coordinator_lock_wait_ms(n));
    n->crosses->pause_ms = KV_MIN(n->crosses->pause_ms, x->pause_ms);
    return true;
}

void cross_followers_resume(struct cross *x)
{
    if (!x->has_followers) {
        return;
    }
    x->has_followers = false;
    for (struct cross *y = DLIST_ITEM(x->link.prev, struct cross, link); y != NULL;
         y = DLIST_ITEM(y->link.prev, struct cross, link)) {
        if (y->precursor == x) {
            y->precursor = NULL;
            y->is_overdue = x->is_overdue;
            y->pause_ms = 0;
            cross_make_ready(y);
        }
    }
}

/* ---- entry points ---- */

void coordinator_submit(struct node *n, struct request *req)
{
    struct cross *x = NULL;

    /* A leader of kvd 0.8.0 would log the parts although the level is too low. */
    if (req->is_write && raise_rule_is_due(n->map.level)) {
        reply_error(req, KV_ENOLEADER, "group %u: " RAISE_REMEDY, req->group);
        return;
    }
    if (txn_is_long(req->txn) && !cross_shares_fit(n, req->txn)) {
        reply_error(req, KV_ETOOLARGE,
                    "the transaction has more than %d operations in one group",
                    KV_TXN_OPS_MAX);
        return;
    }
    if (crosses_of(n) != NULL) {
        struct crosses *xs = n->crosses;

        if (cross_retry_wait(DLIST_ITEM(xs->all.last, struct cross, link), req) ==
            REQUEST_TAKEN) {
            xs->pause_ms = KV_MIN(xs->pause_ms, req->deadline_ms);
            return;
        }
        x = cross_split(n, req);
    }
    if (x == NULL) {
        reply_error(req, KV_EBUSY, "no memory for the transaction; try again");
        return;
    }
    if (is_in_window(req) && !window_enter(n, req)) {
        kv_mem_free(x);
        admission_reply_late(req, TXN_WINDOW_SPAN_MS,
                             "group %u: the groups of this node's transactions are "
                             "overloaded; write less, or use a longer timeout",
                             req->group);
        return;
    }
    stages_enter(req, TRACE_PEERS, node_recent_us(n));
    x->id.group = x->shares[0].member.group;
    x->age = coordinator_age(n, 0);
    if (req->is_part) {
        x->age = part_of(req->rpc.value).age;
    }
    x->begin_ms = n->now_ms;
    x->attempt_timeout_ms =
        coordinator_lock_wait_ms(n) + (uint32_t)(req->txn.len / CROSS_BYTES_PER_MS);
    cross_add(n, x);
    if (req->is_write) {
        x->has_overlap = overlap_count(x);
    }
}

static const struct cross *cross_find(const struct node *n, const struct attempt_id *id)
{
    const struct cross *x = cross_first(n);

    /* A transaction in these phases no longer drives its decision. */
    while (x != NULL && (!attempt_id_equal(&x->id, id) || x->phase == CROSS_COLLECT ||
                         x->phase == CROSS_COUNT)) {
        x = cross_next(x);
    }
    return x;
}

bool coordinator_is_open(const struct node *n, const struct attempt_id *id)
{
    const struct cross *x = cross_find(n, id);

    return x != NULL && (x->phase == CROSS_PREPARE || x->phase == CROSS_DECIDE);
}

int coordinator_resume(struct node *n, group_id group, const struct part *decision)
{
    const struct cross *known = cross_find(n, &decision->id);
    struct kv_bytes members = decision->members;
    uint32_t count = 1 + (uint32_t)(members.len / PART_MEMBER_BYTES);
    struct cross *x;

    if (known != NULL) {
        return 0;
    }
    if (crosses_of(n) == NULL) {
        return KV_ENOMEM;
    }
    x = kv_mem_zalloc(sizeof *x + count * sizeof(struct share));
    if (x == NULL) {
        return KV_ENOMEM;
    }
    x->id = decision->id;
    x->phase = CROSS_END;
    x->list = decision->list;
    x->shares_count = count;
    x->is_parallel = decision->hash != 0;
    x->shares[0].member =
        (struct part_member){(uint16_t)group, 0, (uint8_t)(1u << x->list)};
    x->shares[0].has_ended = true;
    for (struct share *s = x->shares + 1;
         s < x->shares + count && part_member_next(&members, &s->member); s++) {
        s->has_ended = !txn_rule_has_work(&s->member, x->list);
    }
    cross_add(n, x);
    return 0;
}

void coordinator_term_observe(struct node *n, group_id group, raft_term term)
{
    if (crosses_of(n) != NULL) {
        n->crosses->terms[group] = KV_MAX(n->crosses->terms[group], term);
    }
}

bool coordinator_is_outdated(const struct node *n, const struct attempt_id *id)
{
    return n->crosses != NULL && id->term < n->crosses->terms[id->group];
}

void coordinator_conflict_count(struct node *n, const struct claim *claim)
{
    if (crosses_of(n) != NULL) {
        heat_count(cross_heat(n), claim->begin);
    }
}

struct hot_key coordinator_hot_key(struct node *n, const struct claims *claims)
{
    if (n->crosses == NULL) {
        return (struct hot_key){0};
    }
    return heat_find(cross_heat(n), claims);
}

/* ---- event loop ---- */

bool coordinator_flush(struct node *n)
{
    struct cross *x = n->crosses == NULL ? NULL : n->crosses->ready;
    struct cross *next;

    if (x == NULL) {
        return false;
    }
    n->crosses->ready = NULL;
    n->crosses->ready_end = &n->crosses->ready;
    for (; x != NULL; x = next) {
        next = x->next_ready;
        cross_step(x);
    }
    return true;
}

void coordinator_tick(struct node *n)
{
    struct crosses *xs = n->crosses;

    if (xs == NULL || n->now_ms < xs->pause_ms) {
        return;
    }
    xs->pause_ms = UINT64_MAX;
    for (struct cross *x = cross_first(n); x != NULL; x = cross_next(x)) {
        cross_retries_expire(x, n->now_ms, &xs->pause_ms);
        if (x->pause_ms > n->now_ms) {
            xs->pause_ms = KV_MIN(xs->pause_ms, x->pause_ms);
        } else if (x->pause_ms != 0) {
            x->pause_ms = 0;
            x->is_overdue = x->is_overdue || x->precursor != NULL;
            x->precursor = NULL;
            cross_make_ready(x);
        }
    }
}

uint64_t coordinator_deadline_ms(const struct node *n)
{
    return n->crosses == NULL          ? UINT64_MAX
           : n->crosses->ready != NULL ? n->now_ms
                                       : n->crosses->pause_ms;
}

void coordinator_free(struct node *n)
{
    struct cross *next;

    for (struct cross *x = cross_first(n); x != NULL; x = next) {
        bool may_be_done =
            x->phase >= CROSS_DECIDE && x->req != NULL && x->req->is_write;

        next = cross_next(x);
        /* A local delegate's reply makes a transaction later in the list ready. */
        n->crosses->ready_end = &n->crosses->ready;
        x->has_followers = false; /* They are newer, and have been freed. */
        cross_retries_expire(x, UINT64_MAX, &n->crosses->pause_ms);
        if (x->req != NULL) {
            reply_error(cross_request_take(x), may_be_done ? KV_EUNKNOWN : KV_ENOLEADER,
                        "the node has stopped");
        }
        cross_free(x);
    }
    kv_mem_free(n->crosses);
    n->crosses = NULL;
}

void coordinator_check(const struct node *n)
{
    uint32_t idle = 0;

    if (n->crosses == NULL) {
        return;
    }
    for (const struct cross *x = cross_first(n); x != NULL; x = cross_next(x)) {
        KV_ASSERT(x->req != NULL || x->phase == CROSS_END);
        KV_ASSERT(x->pause_ms == 0 || x->pause_ms >= n->crosses->pause_ms);
        if (x->pending == 0 && x->pause_ms == 0) {
            idle++;
        }
    }
    for (const struct cross *x = n->crosses->ready; x != NULL; x = x->next_ready) {
        idle--;
    }
    KV_ASSERT(idle == 0); /* Every transaction is pending, paused or ready. */
}
