/* server/txn/coordinator_split.c - splits a transaction by group, and combines the
 * results into one reply. */
#include <stdlib.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "common/util/text.h"
#include "server/apply/apply.h"
#include "server/node.h"
#include "server/request/cut_off.h"
#include "server/request/level_gate.h"
#include "server/txn/coordinator_internal.h"
#include "server/request/reply.h"

/* ---- routing ---- */

static void refuse_slots(struct request *req, const struct txn_shape *s)
{
    char one[TEXT_QUOTE_BYTES], two[TEXT_QUOTE_BYTES];

    reply_error(
        req, KV_ECROSSSLOT,
        "kv.txn: %s (slot %u) and %s (slot %u) are in different slots; give all keys "
        "the same {tag}",
        text_quote(s->key, one), s->slot, text_quote(s->other, two), slot_of(s->other));
}

static uint32_t data_groups(const struct map *map, uint16_t out[PART_MEMBERS_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->groups_count; i++) {
        if (map->groups[i].id != MAP_GROUP_META) {
            out[count++] = map->groups[i].id;
        }
    }
    return count;
}

/* Stores the distinct groups of a body's items in order, and returns their number. With
 * a wide range these are all groups, in the map's order. */
static uint32_t groups_of(const struct node *n, struct kv_bytes body,
                          uint16_t out[PART_MEMBERS_MAX], uint32_t most)
{
    struct txn_reader r;
    uint32_t count = 0;

    txn_reader_init(&r, body);
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < r.counts[list] && count < most; i++) {
            uint32_t at = 0;
            uint16_t slot;

            (void)txn_next_item(&r, list, &slot);
            if (slot == KV_SLOTS) {
                return data_groups(&n->map, out);
            }
            while (at < count && out[at] != n->map.slots[slot]) {
                at++;
            }
            out[at] = n->map.slots[slot];
            if (at == count) {
                count++;
            }
        }
    }
    return count;
}

/* A long body fits in no entry, so it goes to the coordinator even if its slots have
 * moved to one group. */
static bool spans_groups(const struct node *n, struct kv_bytes body)
{
    uint16_t groups[PART_MEMBERS_MAX];

    return txn_is_long(body) || groups_of(n, body, groups, 2) > 1;
}

/* Validates the use of wide ranges. Returns false if it has completed `req`. */
static bool ranges_request(struct request *req)
{
    const struct rpc_options *o = &req->rpc.options;

    if (o->one_slot || o->idem.len > 0 || o->w != 0) {
        reply_error(req, KV_ECROSSSLOT,
                    "kv.txn: with one_slot, idem or w, both bounds of a range must "
                    "begin with the same {tag}");
        return false;
    }
    return true;
}

/* Validates a multi-slot transaction. Returns false if it has completed `req`. */
static bool wide_request(const struct node *n, struct request *req,
                         const struct txn_shape *s)
{
    size_t bytes_max = s->wide_count > 0 ? PART_WIDE_TXN_BYTES_MAX : PART_TXN_BYTES_MAX;
    char quoted[TEXT_QUOTE_BYTES];

    if (txn_is_long(req->txn)) { /* Its DECIDE may list a member for each item. */
        bytes_max -= (size_t)txn_count(req->txn, RPC_TXN_THEN) * PART_MEMBER_BYTES;
    }
    if (req->rpc.options.one_slot) {
        refuse_slots(req, s);
    } else if (level_gate_admit_map(n, req) == REQUEST_TAKEN) {
        return false;
    } else if (s->far_lock.len > 0) {
        reply_error(
            req, KV_EBADREQUEST,
            "kv.txn: the lock %s must be in the slot of the first compare; put the "
            "lock first. Nothing was changed",
            text_quote(s->far_lock, quoted));
    } else if (req->txn.len > bytes_max) {
        reply_error(
            req, KV_ETOOLARGE,
            "kv.txn: %zu bytes exceed the limit of %zu for a transaction over several "
            "slots; split it",
            req->txn.len, bytes_max);
    } else {
        req->is_wide = true;
        req->is_cross = spans_groups(n, req->txn);
        return true;
    }
    return false;
}

/* Returns true if the transaction needs no log entry. An entry is needed to store an
 * idempotency key, to count w replicas, or to check a lock atomically with keys of
 * other groups. */
static bool only_reads(const struct request *req, const struct txn_shape *s,
                       uint32_t level)
{
    const struct rpc_options *o = &req->rpc.options;

    /* A node of kvd 0.8.0 checks the fence of a transaction only in an entry, and
     * refuses one with a wide range either way. */
    if (level < LEVEL_FENCED_READS && o->fence_lock.len > 0 && s->wide_count == 0) {
        return false;
    }
    return !s->writes && o->idem.len == 0 && o->w == 0 &&
           !(req->is_cross && s->has_lock);
}

/* The router checks only the first group, whose leader would then wait for the others
 * until the deadline. */
static enum request_verdict groups_admit(const struct node *n, struct request *req)
{
    uint16_t groups[PART_MEMBERS_MAX];
    uint32_t count;

    if (!req->is_cross || !req->rpc.options.fail_fast || req->origin == REQ_FROM_PEER) {
        return REQUEST_PASSED;
    }
    count = groups_of(n, req->txn, groups, PART_MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        if (cut_off_admit(n, req, groups[i]) == REQUEST_TAKEN) {
            return REQUEST_TAKEN;
        }
    }
    return REQUEST_PASSED;
}

enum request_verdict coordinator_request(struct node *n, struct request *req)
{
    struct rpc_error error = {0};
    struct txn_shape shape;
    uint32_t level = n->map_known ? n->map.level : (uint32_t)LEVEL_NEWEST;
    int rc = txn_encode(&req->rpc, &req->arena, &req->txn, &shape, &error);

    if (rc != 0) {
        reply_error(req, rc == KV_ENOMEM ? KV_EBUSY : rc, "%s", error.text);
        return REQUEST_TAKEN;
    }
    req->slot = shape.slot;
    if (shape.wide_count > 0 && !ranges_request(req)) {
        return REQUEST_TAKEN;
    }
    if ((shape.other.len > 0 || shape.wide_count > 0) &&
        !wide_request(n, req, &shape)) {
        return REQUEST_TAKEN;
    }
    KV_ASSERT_IMPLIES(txn_is_long(req->txn), req->is_cross);
    KV_ASSERT_IMPLIES(txn_is_long(req->txn), !req->rpc.options.forward);
    req->is_write = !only_reads(req, &shape, level);
    return groups_admit(n, req);
}

static bool compares_lock(struct kv_bytes body)
{
    struct rpc_txn_compare compare;
    struct txn_reader r;

    for (uint32_t left = txn_reader_at(&r, body, RPC_TXN_COMPARES); left > 0; left--) {
        txn_next_compare(&r, &compare);
        if (compare.what == RPC_TXN_LOCK) {
            return true;
        }
    }
    return false;
}

void coordinator_classify(const struct node *n, struct request *req)
{
    req->is_cross = spans_groups(n, req->txn);
    if (req->is_cross && !req->is_write) {
        req->is_write = compares_lock(req->txn); /* See only_reads(). */
    }
}

void coordinator_refuse_too_large(struct request *req)
{
    reply_error(
        req, KV_ETOOLARGE,
        "the transaction reads more than %d bytes or %d items, replaces "
        "more than %d bytes, or gives a lease more than %d keys; nothing was changed",
        TXN_RESULT_BYTES_MAX, KV_RANGE_ITEMS_MAX, APPLY_TXN_REPLACED_BYTES_MAX,
        KV_LEASE_KEYS_MAX);
}

/* ---- shares ---- */

bool cross_shares_fit(const struct node *n, struct kv_bytes body)
{
    uint8_t counts[KV_GROUPS_MAX] = {0};
    struct txn_reader r;

    for (uint32_t left = txn_reader_at(&r, body, RPC_TXN_THEN); left > 0; left--) {
        uint16_t slot;

        (void)txn_next_item(&r, RPC_TXN_THEN, &slot);
        if (++counts[n->map.slots[slot]] > KV_TXN_OPS_MAX) {
            return false;
        }
    }
    return true;
}

/* Stores the route of each item of `whole`, in the order of the lists. */
static void routes_find(const struct node *n, struct kv_bytes whole,
                        struct cross_route *route)
{
    struct txn_reader r;

    txn_reader_init(&r, whole);
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t i = 0; i < r.counts[list]; i++, route++) {
            route->item = txn_next_item(&r, list, &route->slot);
            route->group = route->slot == KV_SLOTS ? 0 : n->map.slots[route->slot];
        }
    }
}

/* Encodes a share's body at `p`, which must be large enough. Returns the body's end. */
static uint8_t *share_write(struct share *s, struct kv_bytes whole,
                            const struct cross_route *route, uint8_t *p)
{
    uint8_t *counts = p;

    memset(counts, 0, TXN_HEAD_BYTES);
    p += TXN_HEAD_BYTES;
    for (enum rpc_txn_list list = 0; list < RPC_TXN_LISTS_COUNT; list++) {
        for (uint32_t left = txn_count(whole, list); left > 0; left--, route++) {
            if (route->slot == KV_SLOTS || route->group == s->member.group) {
                p = fields_put_bytes(p, route->item);
                counts[list]++;
                s->member.lists |= (uint8_t)(1u << list);
            }
        }
    }
    s->txn = kv_bytes(counts, (size_t)(p - counts));
    return p;
}

/* True if the transaction has the same result with the first group as a participant. A
 * participant would check named locks and fences before the commit point, and would
 * number the key of an `add` with another revision than the reply's. */
static bool first_may_prepare(const struct cross *x)
{
    const struct claims *own = &x->shares[0].claims;
    const struct request *req = x->req;

    for (uint32_t i = 0; i < own->count; i++) {
        if (own->items[i].span == CLAIM_PREFIX) {
            return false;
        }
    }
    return req->is_write && !req->is_part && req->rpc.options.fence_lock.len == 0 &&
           !compares_lock(req->txn);
}

/* Moves `group` to the front, and returns its former index; 0 if it is missing. */
static uint32_t group_move_first(uint16_t *groups, uint32_t count, group_id group)
{
    for (uint32_t i = 0; i < count; i++) {
        if (groups[i] == group) {
            memmove(groups + 1, groups, i * sizeof *groups);
            groups[0] = (uint16_t)group;
            return i;
        }
    }
    return 0;
}

/* Sets x->label if the groups must store their results. Returns 0 or KV_ENOMEM. */
static int label_set(struct cross *x)
{
    const struct rpc_options *o = &x->req->rpc.options;
    struct command c = {.slot = x->req->slot, .idem.key = o->idem};
    uint8_t room[PART_LABEL_BYTES_MAX];

    if (!x->req->is_write || x->has_wide_range || x->drops_results) {
        return 0;
    }
    if (o->session != 0) {
        c.session.session = o->session;
        c.session.seq = o->seq;
        c.session.ack = (o->has & RPC_OPT_BIT(RPC_OPT_ack)) != 0 ? o->ack : o->seq;
    } else {
        c.idem.ttl_ms =
            o->idem_ttl_ms != 0 ? o->idem_ttl_ms : (uint32_t)KV_RETENTION_MS;
    }
    return arena_copy(&x->req->arena, txn_record_label(&c, room), &x->label);
}

/* Prepares a transaction that only reads. Returns 0 or KV_ENOMEM. */
static int read_parts_make(struct node *n, struct cross *x)
{
    struct request *req = x->req;
    size_t else_count = req->txn.data[RPC_TXN_ELSE];
    struct atomic_part *parts =
        arena_alloc(&req->arena, x->shares_count * sizeof *parts);

    x->else_results = arena_alloc(&req->arena, (else_count + 1) * sizeof *x->results);
    if (parts == NULL || x->else_results == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < x->shares_count; i++) {
        parts[i].group = x->shares[i].member.group;
        parts[i].keys = x->shares[i].txn;
    }
    atomic_read_init(&x->read, n, req->deadline_ms);
    x->read.parts = parts;
    x->read.parts_count = x->shares_count;
    return 0;
}

struct cross *cross_split(struct node *n, struct request *req)
{
    uint16_t groups[PART_MEMBERS_MAX];
    uint32_t count = groups_of(n, req->txn, groups, PART_MEMBERS_MAX);
    bool drops_results = req->run.count > 0;
    uint32_t thens = txn_count(req->txn, RPC_TXN_THEN);
    uint32_t elses = txn_count(req->txn, RPC_TXN_ELSE);
    uint32_t results = drops_results ? 0 : KV_MAX(thens, elses);
    uint32_t items = txn_count(req->txn, RPC_TXN_COMPARES) + thens + elses;
    struct cross_route *routes = arena_alloc(&req->arena, items * sizeof *routes);
    size_t wide_bytes = txn_wide_bytes(req->txn);
    uint8_t *p =
        arena_alloc(&req->arena, req->txn.len + count * (TXN_HEAD_BYTES + wide_bytes));
    struct rpc_txn_result *space =
        arena_alloc(&req->arena, (results + 1) * sizeof *space);
    struct cross *x;

    if (routes == NULL || p == NULL || space == NULL) {
        return NULL;
    }
    x = kv_mem_zalloc(sizeof *x + count * sizeof(struct share));
    if (x == NULL) {
        return NULL;
    }
    x->req = req;
    x->drops_results = drops_results;
    x->results = space;
    x->routes = routes;
    x->routes_count = items;
    x->shares_count = count;
    routes_find(n, req->txn, routes);
    /* The coordinator's own group must be shares[0]. */
    if (req->is_part) {
        x->place = group_move_first(groups, count, req->group);
    }
    x->has_wide_range = wide_bytes > 0;
    if (x->has_wide_range) {
        (void)group_move_first(groups, count, req->group);
    }
    for (struct share *s = x->shares; s < x->shares + count; s++) {
        s->member.group = groups[s - x->shares];
        if (x->has_wide_range) {
            s->version = map_group_find(&n->map, s->member.group)->version;
        }
        p = share_write(s, req->txn, routes, p);
        if (req->is_write && claims_of_txn(s->txn, &req->arena, &s->claims) != 0) {
            kv_mem_free(x);
            return NULL;
        }
    }
    /* If the first group prepares, its END yields the revision and the receipt. */
    x->shares[x->place > 0 ? 1 : 0].member.lists |=
        1u << RPC_TXN_THEN | 1u << RPC_TXN_ELSE;
    if (first_may_prepare(x)) {
        x->may_delegate = !txn_is_long(req->txn);
        x->may_be_parallel = count > 1 && count <= CROSS_PARALLEL_GROUPS_MAX;
    }
    if (label_set(x) != 0 || (!req->is_write && read_parts_make(n, x) != 0)) {
        kv_mem_free(x);
        return NULL;
    }
    return x;
}

uint64_t cross_guard_set(const struct cross *x, struct part *p)
{
    if (x->req->rpc.options.idem.len == 0) {
        return 0;
    }
    p->flags |= PART_GUARD;
    return RPC_OPT_BIT(RPC_OPT_idem) | RPC_OPT_BIT(RPC_OPT_idem_ttl_ms) |
           RPC_OPT_BIT(RPC_OPT_stamp);
}

/* Groups at the versions of one map own each slot exactly once. A group that this map
 * lacks can get slots only from one that it has, whose version then changes. */
bool share_is_outdated(const struct share *s, const struct rpc_reply *reply)
{
    return s->cross->has_wide_range &&
           (s->vote.word == VOTE_DONE || s->vote.word == VOTE_LARGE) &&
           reply->at.version != s->version;
}

bool cross_is_outdated(const struct cross *x)
{
    const struct map *map = &x->node->map;

    for (uint32_t i = 0; x->has_wide_range && i < x->shares_count; i++) {
        const struct map_group *mg = map_group_find(map, x->shares[i].member.group);

        if (mg == NULL || mg->version != x->shares[i].version) {
            return true;
        }
    }
    for (uint32_t i = 0; map->last_group != 0 && i < x->routes_count; i++) {
        if (x->routes[i].slot < KV_SLOTS &&
            map->slots[x->routes[i].slot] != x->routes[i].group) {
            return true;
        }
    }
    return false;
}

/* ---- results ---- */

static struct kv_bytes bytes_keep(struct cross *x, struct kv_bytes bytes)
{
    struct kv_bytes out = {0};

    if (arena_copy(&x->kept, bytes, &out) != 0) {
        x->is_lost = true;
    }
    return out;
}

/* The capacity of a wide range's items doubles as the groups add theirs. */
static size_t items_capacity(uint32_t count, bool is_wide)
{
    size_t capacity = is_wide && count > 0 ? 1 : count;

    while (capacity < count) {
        capacity *= 2;
    }
    return capacity;
}

static void items_append(struct cross *x, const struct rpc_list *more, bool is_wide,
                         struct rpc_txn_result *io)
{
    struct rpc_item *items = (struct rpc_item *)io->items;
    size_t capacity = items_capacity(io->items_count + more->count, is_wide);

    if (capacity > items_capacity(io->items_count, is_wide)) {
        items = arena_alloc(&x->kept, capacity * sizeof *items);
        if (items == NULL) {
            x->is_lost = true;
            return;
        }
        if (io->items_count > 0) {
            memcpy(items, io->items, io->items_count * sizeof *items);
        }
        io->items = items;
    }
    KV_ASSERT(items != NULL || more->count == 0);
    for (uint32_t i = 0; i < more->count; i++) {
        struct rpc_item *item = &items[io->items_count++];

        rpc_reply_list_item_get(more, i, item);
        item->key = bytes_keep(x, item->key);
        item->value = bytes_keep(x, item->value);
    }
}

static void result_keep(struct cross *x, const struct rpc_txn_op *asked,
                        const struct rpc_reply_op *op, struct rpc_txn_result *out)
{
    /* Each group adds its items to the result of a wide range. */
    struct rpc_txn_result earlier = asked->is_wide ? *out : (struct rpc_txn_result){0};

    *out = (struct rpc_txn_result){.verb = asked->verb,
                                   .found = op->found,
                                   .deleted = op->deleted,
                                   .more = op->more,
                                   .value = bytes_keep(x, op->value),
                                   .next = bytes_keep(x, op->next),
                                   .number = op->number,
                                   .rev = op->rev,
                                   .items = earlier.items,
                                   .items_count = earlier.items_count};
    items_append(x, &op->items, asked->is_wide, out);
}

void cross_results_clear(struct cross *x)
{
    const uint8_t *counts = x->req->txn.data;

    arena_reset(&x->kept);
    x->is_lost = false;
    x->sum = (struct txn_sum){0};
    if (x->drops_results) {
        return;
    }
    memset(x->results, 0,
           KV_MAX(counts[RPC_TXN_THEN], counts[RPC_TXN_ELSE]) * sizeof *x->results);
    if (x->else_results != NULL) {
        memset(x->else_results, 0, counts[RPC_TXN_ELSE] * sizeof *x->else_results);
    }
}

static int item_compare(const void *a, const void *b)
{
    return kv_bytes_compare(((const struct rpc_item *)a)->key,
                            ((const struct rpc_item *)b)->key);
}

static void results_sort(const struct reply_result *reply)
{
    for (uint32_t i = 0; i < reply->results_count; i++) {
        const struct rpc_txn_result *r = &reply->results[i];

        if (r->items_count > 1) {
            qsort((struct rpc_item *)r->items, r->items_count, sizeof *r->items,
                  item_compare);
        }
    }
}

/* Copies a share's results of one branch, which begin at result *io_taken. */
static void branch_take(struct share *s, const struct rpc_reply *reply,
                        enum rpc_txn_list list, uint32_t *io_taken,
                        struct rpc_txn_result *results)
{
    struct cross *x = s->cross;
    struct rpc_reply_op result;
    struct rpc_txn_op op;
    struct txn_reader r;
    uint32_t count = txn_reader_at(&r, x->req->txn, list);
    const struct cross_route *routes = x->routes + r.counts[RPC_TXN_COMPARES];

    if (list == RPC_TXN_ELSE) {
        routes += r.counts[RPC_TXN_THEN];
    }
    for (uint32_t i = 0; i < count; i++) {
        txn_next_op(&r, &op);
        if (routes[i].group != s->member.group && !op.is_wide &&
            x->phase != CROSS_DELEGATE) {
            continue;
        }
        if (*io_taken == reply->results.count) {
            x->is_lost = true;
            return;
        }
        rpc_reply_result_get(reply, (*io_taken)++, &result);
        result_keep(x, &op, &result, &results[i]);
    }
}

void cross_results_take(struct share *s, const struct rpc_reply *reply)
{
    struct cross *x = s->cross;
    uint32_t taken = 0;

    if (!x->drops_results) {
        branch_take(s, reply, x->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE, &taken,
                    x->results);
    }
}

void cross_branches_take(struct share *s, const struct rpc_reply *reply)
{
    uint32_t taken = 0;

    if (s->holds) {
        branch_take(s, reply, RPC_TXN_THEN, &taken, s->cross->results);
    }
    branch_take(s, reply, RPC_TXN_ELSE, &taken, s->cross->else_results);
}

void cross_records_take(struct cross *x, const struct rpc_reply *reply)
{
    struct txn_records *all = x->records;
    struct rpc_reply_op op;

    for (uint32_t i = 0;
         i < reply->results.count && all->count < KV_ARRAY_COUNT(all->items); i++) {
        rpc_reply_result_get(reply, i, &op);
        if (arena_copy(&x->kept, op.value, &all->items[all->count]) == 0) {
            all->count++;
        }
    }
}

bool cross_records_merge(struct cross *x)
{
    struct part whole = {.rev = x->rev,
                         .list = x->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE,
                         .txn = x->req->txn};
    struct rpc_txn_result *results = txn_record_merge(x->records, &whole, &x->kept);

    if (results != NULL) {
        x->results = results;
        x->is_collected = true;
        x->is_lost = false;
    }
    return results != NULL;
}

void cross_outcome_take(struct share *s, const struct rpc_reply *reply)
{
    struct cross *x = s->cross;

    x->succeeded = reply->succeeded;
    x->rev = reply->rev;
    x->replicas = reply->replicas;
    x->tries += reply->tries;
    x->waited_ms += reply->waited_ms;
    x->ats_count = reply->ats.count;
    x->ats = arena_zalloc(&x->req->arena, x->ats_count * sizeof *x->ats);
    x->is_lost = x->ats == NULL;
    for (uint32_t i = 0; x->ats != NULL && i < x->ats_count; i++) {
        rpc_reply_at_get(reply, i, &x->ats[i]);
    }
    cross_results_take(s, reply);
}

/* Returns the positions of the shares in the order of their first items, or NULL. */
static struct rpc_at *ats_of(const struct cross *x)
{
    struct rpc_at *ats = arena_alloc(&x->req->arena, x->shares_count * sizeof *ats);

    for (uint32_t i = 0; ats != NULL && i < x->shares_count; i++) {
        uint32_t share = i;

        /* Undoes group_move_first(). */
        if (i == x->place) {
            share = 0;
        } else if (i < x->place) {
            share = i + 1;
        }
        ats[i] = x->shares[share].at;
        ats[i].version = 0; /* Only nodes use it. */
    }
    return ats;
}

void cross_answer(struct cross *x)
{
    struct request *req = x->req;
    struct rpc_txn_more more = {x->ats, x->ats_count, x->tries, x->waited_ms, {0}};
    uint8_t vote[PART_VOTE_BYTES];
    struct reply_result reply = {
        .succeeded = x->succeeded,
        .rev = x->rev,
        .results = x->results,
        .results_count = req->txn.data[x->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE],
        .txn_more = &more};

    if (x->ats == NULL) { /* No delegate has reported the positions. */
        more.ats = ats_of(x);
        more.ats_count = x->shares_count;
    }
    cross_request_clear(x, true);
    if (x->drops_results) {
        reply.results_count = 0;
        x->is_lost = false;
    }
    /* A duplicate has no results, unless the stored ones were collected. */
    if (x->is_repeated && !x->is_collected && reply.results_count > 0) {
        if (x->label.len == 0 || x->are_records_final) {
            cross_retries_resubmit(x);
            reply_detail(req, (struct rpc_error_detail){RPC_CAUSE_NO_VALUES, x->rev},
                         0);
            return;
        }
        x->is_lost = true; /* A group has not replied; a retry may reach it. */
    }
    if (more.ats == NULL || x->is_lost) {
        cross_retries_resubmit(x);
        if (req->is_write) {
            reply_error(
                req, KV_EUNKNOWN,
                "the transaction was applied, but its results are lost; read the keys");
        } else {
            reply_error(req, KV_EBUSY, "the transaction's results are lost; try again");
        }
        return;
    }
    if (x->has_wide_range) {
        results_sort(&reply);
    }
    if (req->is_part) {
        more.vote = vote_encode(&reply.vote, vote);
    }
    reply.at = more.ats[0];
    reply.at.repeated = x->is_repeated;
    reply.at.replicas = x->replicas;
    cross_retries_answer(x, &reply);
    reply_result(req, &reply);
}
