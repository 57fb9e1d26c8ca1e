/* server/request/range.c - asks every group for its part, merges, asks for a longer
 * one. */
#include "server/request/range.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/admission.h"

/* One group's share. `items` from `at` on are not merged yet. */
struct range_part {
    struct range *range;
    group_id group;
    bool is_asked;          /* A request for it is under way. */
    uint32_t asks;          /* How often it was asked: each time for twice as much, */
    bool is_long;           /* until that is as much as an answer can need. */
    bool is_done;           /* The group has no keys behind `items`. */
    struct rpc_item *items; /* Of one answer, so of one moment. */
    uint32_t items_count, at;
    struct rpc_at where; /* That moment. */
};

/* A range under way. Lives until its request is answered and no part is under way. */
struct range {
    struct node *node;
    struct request *parent; /* NULL: answered. */
    struct arena arena;     /* Everything here, the range itself included. */
    size_t bytes;           /* Counted in ranges. */
    uint32_t limit;
    uint32_t asked; /* Parts under way. */
    bool is_asking; /* Parts are being sent: answers wait for the end of that. */
    bool has_items; /* Of some part. */
    struct range_part *parts;
    uint32_t parts_count;
    uint32_t *heap; /* Parts that have items, by their next key. */
    uint32_t heap_count;
    struct rpc_item *items; /* Merged. */
    uint32_t items_count;
    size_t items_bytes;
};

struct ranges {
    size_t bytes, bytes_max;
    uint32_t count;
};

enum {
    RANGE_ARENA_BLOCK_BYTES = 16 * 1024,
};

/* Options that each part has as well. */
static const uint64_t range_part_options =
    RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
    RPC_OPT_BIT(RPC_OPT_token) | RPC_OPT_BIT(RPC_OPT_fence) | RPC_OPT_BIT(RPC_OPT_ttl) |
    RPC_OPT_BIT(RPC_OPT_long_ttl) | RPC_OPT_BIT(RPC_OPT_by);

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
    struct ranges *rs = g->node->ranges;

    rs->bytes = rs->bytes - g->bytes + g->arena.taken_bytes;
    g->bytes = g->arena.taken_bytes;
}

/* Frees it when nothing of it is needed any more. */
static void range_release(struct range *g)
{
    struct ranges *rs = g->node->ranges;
    struct arena arena;

    if (g->parent != NULL || g->asked > 0 || g->is_asking) {
        return;
    }
    rs->bytes -= g->bytes;
    rs->count--;
    arena = g->arena;
    arena_close(&arena);
}

static void range_fail(struct range *g, int code, struct kv_bytes text)
{
    struct request *parent = g->parent;

    if (parent != NULL) {
        g->parent = NULL;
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
    for (i = 0; i < g->parts_count; i++) {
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
    return g->items_count >= g->limit || g->items_bytes >= KV_RANGE_BYTES_MAX;
}

/* Is its next key not known? Then nothing more can be merged. */
static bool part_is_short(const struct range_part *p)
{
    return !p->is_done && p->at == p->items_count;
}

/* Takes items in order until enough, or until a part has run out that has more. False
 * when such a part has to be asked for more. */
static bool range_merge(struct range *g)
{
    bool is_short = false, is_long = false;

    g->items_count = 0;
    g->items_bytes = 0;
    for (uint32_t i = 0; i < g->parts_count; i++) {
        g->parts[i].at = 0;
        is_short = is_short || part_is_short(&g->parts[i]);
    }
    if (is_short) {
        return false; /* Nobody was asked yet. */
    }
    heap_build(g);
    while (g->heap_count > 0 && !range_is_full(g)) {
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
    for (uint32_t i = 0; i < g->parts_count; i++) {
        is_short = is_short || part_is_short(&g->parts[i]);
        is_long = is_long || (part_is_short(&g->parts[i]) && g->parts[i].is_long);
    }
    return range_is_full(g) || !is_short || is_long;
}

/* ---- the answer ---- */

static void range_answer(struct range *g)
{
    struct request *parent = g->parent;
    struct rpc_range_result result = {.items = g->items, .items_count = g->items_count};
    struct rpc_at *ats = arena_alloc(&g->arena, g->parts_count * sizeof(*ats));
    uint8_t next[KV_KEY_BYTES_MAX + 1];
    struct buf b;
    uint32_t i;

    if (ats == NULL) {
        range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
        return;
    }
    for (i = 0; i < g->parts_count; i++) {
        const struct range_part *p = &g->parts[i];

        ats[i] = p->where;
        result.more = result.more || !p->is_done || p->at < p->items_count;
    }
    if (!reply_token(parent, ats, g->parts_count, &result.token)) {
        range_fail(g, KV_EBUSY, kv_bytes_str("no memory for the token; try again"));
        return;
    }
    result.ats = ats;
    result.ats_count = g->parts_count;
    if (result.more && g->items_count > 0) {
        struct kv_bytes last = g->items[g->items_count - 1].key;

        memcpy(next, last.data, last.len);
        next[last.len] = 0;
        result.next = kv_bytes(next, last.len + 1);
    }
    g->parent = NULL;
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_range(&b, 0, &result);
    reply_encoded(parent, &b);
    buf_close(&b);
}

/* ---- parts ---- */

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply);

/* Bytes that are taken of a part's answer. */
static size_t part_bytes_max(const struct range_part *p)
{
    size_t share = step_size(2 * KV_RANGE_BYTES_MAX / p->range->parts_count);

    return KV_MIN(share << KV_MIN(p->asks - 1, 20u), (size_t)KV_RANGE_BYTES_MAX);
}

/* Asks for a part: for little more than its share first, then for more. Always from the
 * begin: an answer that joins two moments of a group would have its token lie about the
 * first one. */
static void part_ask(struct range *g, struct range_part *p)
{
    struct rpc_request q;
    uint32_t share;

    rpc_request_init(&q, g->parent->rpc.method, 0);
    q.begin = g->parent->rpc.begin;
    q.end = g->parent->rpc.end;
    share = step_size(2 * g->limit / g->parts_count + RANGE_PART_ITEMS_MIN)
            << KV_MIN(p->asks, 16u);
    p->asks++;
    p->is_long = share >= g->limit && part_bytes_max(p) == KV_RANGE_BYTES_MAX;
    q.options = g->parent->rpc.options; /* Its level, bound and token. */
    q.options.limit = KV_MIN(share, g->limit);
    q.options.has = (q.options.has & range_part_options) | RPC_OPT_BIT(RPC_OPT_limit);
    p->is_asked = true;
    g->asked++;
    subrequest_group(g->node, p->group, &q, g->parent->deadline_ms, part_done, p);
}

/* Answers when nothing is missing; else asks all parts that have run out. */
static void range_step(struct range *g)
{
    uint32_t i;

    if (g->is_asking || g->asked > 0) {
        return;
    }
    if (g->parent != NULL && range_merge(g)) {
        range_answer(g);
    }
    g->is_asking = true;
    for (i = 0; g->parent != NULL && i < g->parts_count; i++) {
        struct range_part *p = &g->parts[i];

        if (part_is_short(p)) {
            part_ask(g, p);
        }
    }
    g->is_asking = false;
    if (g->parent != NULL && g->asked == 0) {
        range_step(g); /* All parts were answered at once. */
        return;
    }
    range_release(g);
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
static int part_take(struct range_part *p, const struct rpc_reply *reply)
{
    struct arena *a = &p->range->arena;
    size_t bytes_max = part_bytes_max(p);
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
    p->where = reply->at;
    p->is_done = i == reply->items.count && !reply->more;
    return 0;
}

static void part_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct range_part *p = owner;
    struct range *g = p->range;

    KV_ASSERT(p->is_asked && g->asked > 0);
    p->is_asked = false;
    g->asked--;
    if (reply->error != 0) {
        range_fail(g, reply->error, reply->error_detail);
    } else if (g->parent != NULL && !g->has_items && range_memory_is_used(n)) {
        struct rpc_error error;

        admission_error(n, g->parent->lane, n->ranges->bytes / 1024, RANGE_BUSY_TEXT,
                        &error);
        range_fail(g, KV_EBUSY, kv_bytes(error.text, error.len)); /* Others get on. */
    } else if (g->parent != NULL) {
        g->has_items = true;
        if (part_take(p, reply) != 0) {
            range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
        }
        range_account(g);
    }
    range_step(g);
    /* g may be gone. */
}

/* ---- the request ---- */

static struct range *range_make(struct node *n, struct request *req)
{
    struct arena arena;
    struct range *g;
    uint32_t limit = req->rpc.options.limit;
    uint32_t i, count = n->map.groups_count;

    arena_init(&arena, RANGE_ARENA_BLOCK_BYTES, n->ranges->bytes_max / 2);
    g = arena_zalloc(&arena, sizeof(*g));
    if (g == NULL) {
        return NULL;
    }
    g->limit = limit == 0 ? KV_RANGE_ITEMS_DEFAULT
                          : KV_MIN(limit, (uint32_t)KV_RANGE_ITEMS_MAX);
    g->parts = arena_zalloc(&arena, count * sizeof(*g->parts));
    g->heap = arena_zalloc(&arena, count * sizeof(*g->heap));
    g->items = arena_zalloc(&arena, g->limit * sizeof(*g->items));
    if (g->parts == NULL || g->heap == NULL || g->items == NULL) {
        arena_close(&arena);
        return NULL;
    }
    g->node = n;
    g->parent = req;
    for (i = 0; i < count; i++) {
        if (n->map.groups[i].id != MAP_GROUP_META) {
            g->parts[g->parts_count++] =
                (struct range_part){.range = g, .group = n->map.groups[i].id};
        }
    }
    g->arena = arena;
    n->ranges->count++;
    range_account(g);
    return g;
}

void range_submit(struct node *n, struct request *req)
{
    struct range *g;

    if (admission_refuses_bulk(n, req)) {
        return;
    }
    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; waiting: %s",
                    n->waiting_for);
        return;
    }
    if (n->map.groups_count == 1 && n->map.groups[0].id != MAP_GROUP_META) {
        req->is_part = true;
        req->group = n->map.groups[0].id;
        router_submit(n, req);
        return;
    }
    g = range_memory_is_used(n) ? NULL : range_make(n, req);
    if (g == NULL) {
        admission_reply(req, n->ranges->bytes / 1024, RANGE_BUSY_TEXT);
        return;
    }
    request_move(req, REQ_WAITING);
    range_step(g);
}

/* ---- accounts ---- */

/* Between turns a range waits for parts: it is counted with the first of them. */
static void range_add_up(const struct request *req, void *ctx)
{
    const struct range_part *p = req->owner;
    const struct range_part *first;
    struct ranges *sum = ctx;

    if (req->origin != REQ_FROM_INTERNAL || req->on_done != part_done) {
        return;
    }
    first = p->range->parts;
    while (!first->is_asked) {
        first++;
    }
    if (p == first) {
        sum->count++;
        sum->bytes += p->range->arena.taken_bytes;
        arena_check(&p->range->arena);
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
