/* server/request/range.c - asks every group for its part, merges, asks for a longer
 * one. */
#include "server/request/range.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/request/fanout.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/admission.h"

/* One group's share. `items` from `at` on are not merged yet. */
struct range_part {
    struct fanout_part base;
    uint32_t asks;          /* How often it was asked: each time for twice as much, */
    bool is_long;           /* until that is as much as an answer can need. */
    bool is_done;           /* No keys follow `items`, at least below `stop`. */
    struct rpc_item *items; /* Of one answer, so of one moment. */
    uint32_t items_count, at;
};

/* A range under way. Lives until its request is answered and no part is under way. */
struct range {
    struct fanout fanout; /* Its `req` is NULL once the request is answered. */
    struct arena arena;   /* Everything here, the range itself included. */
    size_t bytes;         /* Counted in ranges. */
    uint32_t limit;
    size_t limit_bytes;
    bool has_items;           /* Of some part. */
    struct range_part *parts; /* fanout.parts */
    uint32_t *heap;           /* Parts that have items, by their next key. */
    uint32_t heap_count;
    struct rpc_item *items; /* Merged. */
    uint32_t items_count;
    size_t items_bytes;
    struct kv_bytes stop; /* The lowest resume key of an empty page; empty: none. */
    bool is_at_stop;      /* All items below it are merged. */
};

struct ranges {
    size_t bytes, bytes_max;
    uint32_t count;
};

enum {
    RANGE_ARENA_BLOCK_BYTES = 16 * 1024,
};

#define RANGE_BUSY_TEXT \
    "the node's memory for ranges is used up; try again later, or with a lower limit"

static bool range_memory_is_used(const struct node *n)
{
    return n->ranges->bytes >= n->ranges->bytes_max;
}

/* ---- life ---- */

int ranges_new(struct node *n, size_t memory_bytes_max, struct ranges **out)
{
    struct ranges *rs = kv_mem_zalloc(sizeof(*rs));

    (void)n;
    if (rs == NULL) {
        return KV_ENOMEM;
    }
    rs->bytes_max = memory_bytes_max;
    *out = rs;
    return 0;
}

void ranges_free(struct ranges *rs)
{
    KV_ASSERT(rs == NULL || rs->count == 0);
    kv_mem_free(rs);
}

uint32_t ranges_count(const struct ranges *rs)
{
    return rs->count;
}

static void range_account(struct range *g)
{
    struct ranges *rs = g->fanout.node->ranges;

    rs->bytes = rs->bytes - g->bytes + g->arena.taken_bytes;
    g->bytes = g->arena.taken_bytes;
}

static void range_free(struct range *g)
{
    struct ranges *rs = g->fanout.node->ranges;
    struct arena arena = g->arena;

    rs->bytes -= g->bytes;
    rs->count--;
    arena_close(&arena);
}

static void range_fail(struct range *g, int code, struct kv_bytes text)
{
    struct request *parent = g->fanout.req;

    if (parent != NULL) {
        g->fanout.req = NULL;
        reply_error(parent, code, "%.*s", (int)text.len,
                    text.len > 0 ? (const char *)text.data : "");
    }
}

/* ---- merging ---- */

static bool part_before(const struct range *g, uint32_t a, uint32_t b)
{
    const struct range_part *x = &g->parts[a], *y = &g->parts[b];

    return kv_bytes_compare(x->items[x->at].key, y->items[y->at].key) < 0;
}

static void heap_down(struct range *g, uint32_t at)
{
    for (;;) {
        uint32_t child = 2 * at + 1, least = at, swap;

        if (child < g->heap_count && part_before(g, g->heap[child], g->heap[least])) {
            least = child;
        }
        child++;
        if (child < g->heap_count && part_before(g, g->heap[child], g->heap[least])) {
            least = child;
        }
        if (least == at) {
            return;
        }
        swap = g->heap[at];
        g->heap[at] = g->heap[least];
        g->heap[least] = swap;
        at = least;
    }
}

static void heap_build(struct range *g)
{
    uint32_t i;

    g->heap_count = 0;
    for (i = 0; i < g->fanout.parts_count; i++) {
        if (g->parts[i].at < g->parts[i].items_count) {
            g->heap[g->heap_count++] = i;
        }
    }
    for (i = g->heap_count / 2; i-- > 0;) {
        heap_down(g, i);
    }
}

static bool range_is_full(const struct range *g)
{
    return g->items_count >= g->limit || g->items_bytes >= g->limit_bytes;
}

/* Is its next key not known? Then nothing more can be merged. */
static bool part_is_short(const struct range_part *p)
{
    return !p->is_done && p->at == p->items_count;
}

/* Is there a next item that no unread key of an empty page can precede? */
static bool range_has_next(const struct range *g)
{
    const struct range_part *p = &g->parts[g->heap[0]];

    return g->heap_count > 0 &&
           (g->stop.len == 0 || kv_bytes_compare(p->items[p->at].key, g->stop) < 0);
}

/* Takes items in order until enough, or until a part has run out that has more. False
 * when such a part has to be asked for more. */
static bool range_merge(struct range *g)
{
    bool is_short = false, is_long = false;

    g->items_count = 0;
    g->items_bytes = 0;
    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        g->parts[i].at = 0;
        is_short = is_short || part_is_short(&g->parts[i]);
    }
    if (is_short) {
        return false;
    }
    heap_build(g);
    while (range_has_next(g) && !range_is_full(g)) {
        struct range_part *p = &g->parts[g->heap[0]];
        struct rpc_item *item = &p->items[p->at++];

        g->items[g->items_count++] = *item;
        g->items_bytes += item->key.len + item->value.len;
        if (p->at < p->items_count) {
            heap_down(g, 0);
        } else if (p->is_done) {
            g->heap[0] = g->heap[--g->heap_count];
            heap_down(g, 0);
        } else {
            break;
        }
    }
    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        is_short = is_short || part_is_short(&g->parts[i]);
        is_long = is_long || (part_is_short(&g->parts[i]) && g->parts[i].is_long);
    }
    g->is_at_stop = g->stop.len > 0 && !is_short && !range_is_full(g);
    return range_is_full(g) || !is_short || is_long;
}

/* ---- the answer ---- */

static void range_answer(struct range *g)
{
    struct request *parent = g->fanout.req;
    struct rpc_range_result result = {.items = g->items, .items_count = g->items_count};
    struct rpc_at *ats = fanout_ats(&g->fanout, &g->arena);
    uint8_t next[KV_KEY_BYTES_MAX + 1];
    struct buf b;
    uint32_t i;

    if (ats == NULL) {
        range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
        return;
    }
    result.more = g->stop.len > 0;
    for (i = 0; i < g->fanout.parts_count; i++) {
        const struct range_part *p = &g->parts[i];

        result.more = result.more || !p->is_done || p->at < p->items_count;
    }
    if (!reply_token(parent, ats, g->fanout.parts_count, &result.token)) {
        range_fail(g, KV_EBUSY, kv_bytes_str("no memory for the token; try again"));
        return;
    }
    result.ats = ats;
    result.ats_count = g->fanout.parts_count;
    if (g->is_at_stop) {
        result.next = g->stop;
    } else if (result.more && g->items_count > 0) {
        struct kv_bytes last = g->items[g->items_count - 1].key;

        memcpy(next, last.data, last.len);
        next[last.len] = 0;
        result.next = kv_bytes(next, last.len + 1);
    }
    g->fanout.req = NULL;
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_range(&b, 0, &result);
    reply_encoded(parent, &b);
    buf_close(&b);
}

/* ---- parts ---- */

/* Bytes that are taken of a part's answer. */
static size_t part_bytes_max(const struct range *g, const struct range_part *p)
{
    size_t share =
        step_size((uint32_t)(2 * g->limit_bytes / g->fanout.parts_count + 1));

    return KV_MIN(share << KV_MIN(p->asks - 1, 20u), g->limit_bytes);
}

/* How many of the first `limit` keys a group is asked for. Its share of hashed keys is
 * about Poisson-distributed, so this is the mean of a large group plus three standard
 * deviations, and two more for small means. */
static uint32_t part_items_first(const struct range *g)
{
    uint32_t mean_16ths = 18 * g->limit / g->fanout.parts_count, deviation_4ths = 0;

    while (deviation_4ths * deviation_4ths < mean_16ths) {
        deviation_4ths++;
    }
    return (mean_16ths + 12 * deviation_4ths) / 16 + 2;
}

/* Asks for a part: for little more than its share first, then for more. Always from the
 * begin: an answer that joins two moments of a group would have its token lie about the
 * first one. */
static bool part_prepare(void *state, void *part, struct rpc_request *q)
{
    const struct range *g = state;
    struct range_part *p = part;
    uint32_t share;

    if (!part_is_short(p)) {
        return false;
    }
    share = step_size(part_items_first(g)) << KV_MIN(p->asks, 16u);
    p->asks++;
    p->is_long = share >= g->limit && part_bytes_max(g, p) == g->limit_bytes;
    q->options.limit = KV_MIN(share, g->limit);
    q->options.has |= RPC_OPT_BIT(RPC_OPT_limit);
    if (q->method == RPC_KV_RANGE && g->fanout.node->map.level >= LEVEL_WAN) {
        q->options.limit_bytes = (uint32_t)part_bytes_max(g, p);
        q->options.has |= RPC_OPT_BIT(RPC_OPT_limit_bytes);
    }
    return true;
}

static void range_start(struct node *n, struct request *req, struct fanout_retry retry);

/* Answers when nothing is missing; else asks all parts that have run out. */
static void round_finish(void *state)
{
    struct range *g = state;

    if (g->fanout.req != NULL && fanout_replan(&g->fanout, &g->arena)) {
        struct request *req = g->fanout.req;
        struct fanout_retry retry = g->fanout.retry;

        range_free(g); /* Otherwise the items of all plans would add up. */
        range_start(req->node, req, retry);
        return;
    }
    if (g->fanout.error.code != 0) {
        range_fail(g, g->fanout.error.code, kv_bytes_str(g->fanout.error.text));
    } else if (g->fanout.req != NULL && range_merge(g)) {
        range_answer(g);
    }
    if (g->fanout.req != NULL) {
        fanout_round(&g->fanout);
    } else {
        range_free(g);
    }
}

/* Makes key and value the arena's, in one piece. */
static int item_copy(struct arena *a, struct rpc_item *item)
{
    uint8_t *both = arena_alloc(a, item->key.len + item->value.len);

    if (both == NULL) {
        return KV_ENOMEM;
    }
    memcpy(both, item->key.data, item->key.len);
    if (item->value.len > 0) {
        memcpy(both + item->key.len, item->value.data, item->value.len);
    }
    item->key.data = both;
    item->value.data = both + item->key.len;
    return 0;
}

/* Copies a part's items out of its reply, at first only as many as an answer is likely
 * to need. 0 or KV_ENOMEM. */
static int part_take(struct range *g, struct range_part *p,
                     const struct rpc_reply *reply)
{
    struct arena *a = &g->arena;
    size_t bytes_max = part_bytes_max(g, p);
    size_t bytes = 0;
    uint32_t i;

    p->items = arena_alloc(a, KV_MAX(reply->items.count, 1u) * sizeof(*p->items));
    if (p->items == NULL) {
        return KV_ENOMEM;
    }
    for (i = 0; i < reply->items.count && bytes < bytes_max; i++) {
        struct rpc_item item;

        rpc_reply_item_get(reply, i, &item);
        bytes += item.key.len + item.value.len;
        if (item_copy(a, &item) != 0) {
            return KV_ENOMEM;
        }
        p->items[i] = item;
    }
    p->items_count = i;
    p->at = 0;
    p->is_done = i == reply->items.count && !reply->more;
    if (reply->items.count == 0 && reply->more && reply->next.len > 0) {
        p->is_done = true;
        if (g->stop.len == 0 || kv_bytes_compare(reply->next, g->stop) < 0) {
            return arena_copy(a, reply->next, &g->stop);
        }
    }
    return 0;
}

static bool part_gather(void *state, void *part, const struct rpc_reply *reply)
{
    struct range *g = state;
    struct node *n = g->fanout.node;

    if (g->fanout.is_outdated && g->fanout.error.code == 0) {
        return false;
    }
    if (reply->error != 0) {
        range_fail(g, reply->error, reply->error_detail);
    } else if (g->fanout.req != NULL && !g->has_items && range_memory_is_used(n)) {
        struct rpc_error error;

        admission_error(n, g->fanout.req->lane, n->ranges->bytes / 1024,
                        RANGE_BUSY_TEXT, &error);
        range_fail(g, KV_EBUSY, kv_bytes(error.text, error.len)); /* Others get on. */
    } else if (g->fanout.req != NULL) {
        g->has_items = true;
        if (part_take(g, part, reply) != 0) {
            range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
        }
        range_account(g);
    }
    return false;
}

static const struct fanout_ops range_ops = {
    .state_bytes = sizeof(struct range),
    .part_bytes = sizeof(struct range_part),
    .options = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
               RPC_OPT_BIT(RPC_OPT_token) | RPC_OPT_BIT(RPC_OPT_fence) |
               RPC_OPT_BIT(RPC_OPT_ttl) | RPC_OPT_BIT(RPC_OPT_long_ttl) |
               RPC_OPT_BIT(RPC_OPT_leased) | RPC_OPT_BIT(RPC_OPT_by),
    .prepare = part_prepare,
    .gather = part_gather,
    .finish = round_finish,
};

/* ---- the request ---- */

static struct range *range_make(struct node *n, struct request *req)
{
    struct arena arena;
    struct range *g;
    uint32_t limit = req->rpc.options.limit;

    arena_init(&arena, RANGE_ARENA_BLOCK_BYTES, n->ranges->bytes_max / 2);
    g = fanout_new(&range_ops, req, &arena);
    if (g == NULL) {
        arena_close(&arena);
        return NULL;
    }
    g->limit = limit == 0 ? KV_RANGE_ITEMS_DEFAULT
                          : KV_MIN(limit, (uint32_t)KV_RANGE_ITEMS_MAX);
    g->limit_bytes = range_bytes_max(&req->rpc.options);
    g->parts = g->fanout.parts;
    g->heap = arena_zalloc(&arena, g->fanout.parts_count * sizeof(*g->heap));
    g->items = arena_zalloc(&arena, g->limit * sizeof(*g->items));
    if (g->heap == NULL || g->items == NULL) {
        arena_close(&arena);
        return NULL;
    }
    g->arena = arena;
    n->ranges->count++;
    range_account(g);
    return g;
}

static void range_start(struct node *n, struct request *req, struct fanout_retry retry)
{
    struct range *g = range_memory_is_used(n) ? NULL : range_make(n, req);

    if (g == NULL) {
        admission_reply(req, n->ranges->bytes / 1024, RANGE_BUSY_TEXT);
        return;
    }
    g->fanout.retry = retry;
    fanout_round(&g->fanout);
}

void range_submit(struct node *n, struct request *req)
{
    if (admission_refuses_bulk(n, req) || fanout_refuse_without_map(n, req)) {
        return;
    }
    if (n->map.groups_count == 1 && n->map.groups[0].id != MAP_GROUP_META &&
        n->map.last_group == 0 && req->origin == REQ_FROM_CONN) {
        req->is_part = true;
        req->group = n->map.groups[0].id;
        router_submit(n, req);
        return;
    }
    range_start(n, req, (struct fanout_retry){0});
}

bool range_resubmit(struct node *n, struct request *req)
{
    if (n->map.last_group == 0 || !req->is_part || req->origin != REQ_FROM_CONN ||
        rpc_method_kind(req->rpc.method) != RPC_KIND_RANGE) {
        return false;
    }
    req->is_part = false;
    req->stages.passed_to = 0;
    req->stages.is_traced_there = false;
    range_start(n, req, (struct fanout_retry){0});
    return true;
}

/* ---- accounts ---- */

/* Between turns a range waits for parts: it is counted with the first of them. */
static void range_add_up(const struct request *req, void *ctx)
{
    const struct fanout *f = fanout_of_first(req);
    struct ranges *sum = ctx;

    if (f != NULL && f->ops == &range_ops) {
        const struct range *g = (const struct range *)f;

        sum->count++;
        sum->bytes += g->arena.taken_bytes;
        arena_check(&g->arena);
    }
}

void ranges_check(const struct node *n, bool is_quiet)
{
    struct ranges sum = {0};

    request_pool_each(n->requests, range_add_up, &sum);
    KV_ASSERT(sum.count == n->ranges->count);
    KV_ASSERT(sum.bytes == n->ranges->bytes);
    KV_ASSERT_IMPLIES(is_quiet, sum.count == 0);
}
