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
    uint32_t asks; /* Each subrequest asks for at least twice as much as the last. */
    uint32_t bytes_max, value_bytes_max; /* Of the last subrequest. */
    bool is_long;                        /* It asked for as much as a page can need. */
    bool is_done;           /* No keys follow `items`, at least below `stop`. */
    bool lacks_value;       /* The value of the last item exceeds value_bytes_max. */
    bool is_wanted;         /* The page may need more than `items`. */
    struct rpc_item *items; /* Of one reply; one allocation with keys and values. */
    uint32_t items_count, at;
    size_t items_bytes; /* Of keys and values. */
};

/* A range under way. Lives until its request is answered and no part is under way. */
struct range {
    struct fanout fanout; /* Its `req` is NULL once the request is answered. */
    struct arena arena;   /* Everything but the parts' items. */
    size_t parts_bytes;   /* Of those. */
    size_t bytes;         /* Counted in ranges. */
    uint32_t limit;
    size_t limit_bytes;
    bool has_items;           /* Of some part. */
    struct range_part *parts; /* fanout.parts */
    uint32_t *heap;           /* Parts that have items, by their next key. */
    uint32_t heap_count;
    struct rpc_item *items; /* Merged. */
    uint32_t items_count;
    uint32_t wanted_count; /* Parts in the next round. */
    struct kv_bytes stop;  /* The page ends below this key; empty: none. */
    bool is_at_stop;       /* All items below it are merged. */
};

struct ranges {
    size_t bytes, bytes_max;
    uint32_t count;
    const struct range *oversized; /* The one range that ignores bytes_max, or NULL. */
};

enum {
    RANGE_ARENA_BLOCK_BYTES = 16 * 1024,
    /* The parts of a round may exceed their shares of the page by this much in
     * total. */
    RANGE_EXCESS_BYTES = 4 * KV_VALUE_BYTES_MAX,
    /* A range that holds more returns a shorter page instead of starting a round. */
    RANGE_BYTES_ENOUGH = 2 * RANGE_EXCESS_BYTES,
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
    size_t bytes = g->arena.taken_bytes + g->parts_bytes;

    rs->bytes = rs->bytes - g->bytes + bytes;
    g->bytes = bytes;
}

static void part_clear(struct range *g, struct range_part *p)
{
    g->parts_bytes -= p->items_count * sizeof *p->items + p->items_bytes;
    kv_mem_free(p->items);
    p->items = NULL;
    p->items_count = 0;
    p->items_bytes = 0;
}

static void parts_clear(struct range *g)
{
    for (uint32_t i = 0; g->parts_bytes > 0; i++) {
        part_clear(g, &g->parts[i]);
    }
}

static void range_free(struct range *g)
{
    struct ranges *rs = g->fanout.node->ranges;
    struct arena arena = g->arena;

    parts_clear(g);
    rs->oversized = rs->oversized == g ? NULL : rs->oversized;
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

/* Is there a next item that no unread key of an empty page can precede? */
static bool range_has_next(const struct range *g)
{
    const struct range_part *p = &g->parts[g->heap[0]];

    return g->heap_count > 0 &&
           (g->stop.len == 0 || kv_bytes_compare(p->items[p->at].key, g->stop) < 0);
}

/* Lowers `stop` to `key`. Returns 0 or KV_ENOMEM. */
static int range_stop_at(struct range *g, struct kv_bytes key)
{
    return g->stop.len == 0 || kv_bytes_compare(key, g->stop) < 0
               ? arena_copy(&g->arena, key, &g->stop)
               : 0;
}

/* Takes the item with the lowest key off the heap, and returns its part. */
static struct range_part *heap_take(struct range *g)
{
    struct range_part *p = &g->parts[g->heap[0]];

    if (++p->at == p->items_count) {
        g->heap[0] = g->heap[--g->heap_count];
    }
    heap_down(g, 0);
    return p;
}

/* Merges items up to the first gap: a missing value, or the end of a part that has
 * more. Then it continues for the length of a page, to find all parts with gaps, so
 * that one round fills them. Returns false if such a round is needed. */
static bool range_merge(struct range *g)
{
    bool is_full = false, lacks_values = false;
    uint32_t count = 0;
    size_t bytes = 0;

    g->items_count = g->wanted_count = 0;
    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        struct range_part *p = &g->parts[i];

        p->at = 0;
        p->is_wanted = !p->is_done && p->items_count == 0;
        g->wanted_count += p->is_wanted;
    }
    heap_build(g);
    while (range_has_next(g) && !is_full) {
        struct range_part *p = heap_take(g);
        const struct rpc_item *item = &p->items[p->at - 1];
        bool is_short = !p->is_done && p->at == p->items_count;
        bool lacks_value = is_short && p->lacks_value;

        if (g->wanted_count == 0 && !lacks_value) {
            g->items[g->items_count++] = *item;
        }
        bytes += item->key.len + (lacks_value ? p->value_bytes_max : item->value.len);
        is_full = ++count >= g->limit || bytes >= g->limit_bytes ||
                  (is_short && p->is_long && !lacks_value);
        p->is_wanted = lacks_value || (is_short && !is_full);
        g->wanted_count += p->is_wanted;
        lacks_values |= lacks_value;
    }
    g->is_at_stop = g->stop.len > 0 && g->wanted_count == 0 && !is_full;
    if (lacks_values && range_has_next(g)) { /* Fetch no large value beyond the page. */
        const struct range_part *p = &g->parts[g->heap[0]];

        (void)range_stop_at(g, p->items[p->at].key);
        range_account(g);
    }
    return g->wanted_count == 0 ||
           (g->items_count > 0 && g->bytes > RANGE_BYTES_ENOUGH);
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

/* Sets the size limits of a part's next subrequest. A page has room for few values
 * above the previous limit, so four times that limit keeps a round near
 * RANGE_EXCESS_BYTES. */
static void part_limits_raise(const struct range *g, struct range_part *p)
{
    size_t bytes = 2 * KV_MAX((size_t)p->bytes_max, p->items_bytes);
    uint32_t value_bytes = p->value_bytes_max;

    if (p->asks == 0) {
        bytes = step_size((uint32_t)(2 * g->limit_bytes / g->fanout.parts_count + 1));
        value_bytes = g->fanout.req->rpc.method == RPC_KV_RANGE
                          ? step_size(RANGE_EXCESS_BYTES / g->fanout.parts_count)
                          : KV_VALUE_BYTES_MAX;
    } else if (p->lacks_value) {
        value_bytes = KV_MAX(4 * value_bytes, RANGE_EXCESS_BYTES / g->wanted_count);
    }
    p->bytes_max = (uint32_t)KV_MIN(bytes, g->limit_bytes);
    p->value_bytes_max = KV_MIN(value_bytes, (uint32_t)KV_VALUE_BYTES_MAX);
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

    if (p->asks > 0 && !p->is_wanted) {
        return false;
    }
    share = step_size(part_items_first(g)) << KV_MIN(p->asks, 16u);
    part_limits_raise(g, p);
    p->asks++;
    p->is_long = share >= g->limit && p->bytes_max == g->limit_bytes;
    q->options.limit = KV_MIN(share, g->limit);
    q->options.has |= RPC_OPT_BIT(RPC_OPT_limit);
    if (q->method == RPC_KV_RANGE && g->fanout.node->map.level >= LEVEL_WAN) {
        q->options.limit_bytes = p->bytes_max;
        q->options.has |= RPC_OPT_BIT(RPC_OPT_limit_bytes);
    }
    if (p->value_bytes_max < KV_VALUE_BYTES_MAX &&
        g->fanout.node->map.level >= LEVEL_PROGRESS) {
        q->options.value_bytes = p->value_bytes_max;
        q->options.has |= RPC_OPT(value_bytes);
    }
    q->end = g->stop.len > 0 ? g->stop : q->end;
    return true;
}

static void range_start(struct node *n, struct request *req, struct fanout_retry retry);

/* Answers when nothing is missing; else asks all parts that have run out. */
static void round_finish(void *state)
{
    struct range *g = state;

    if (g->fanout.is_outdated) {
        parts_clear(g); /* A new plan overwrites the parts. */
    }
    if (g->fanout.req != NULL && fanout_replan(&g->fanout, &g->arena)) {
        struct request *req = g->fanout.req;
        struct fanout_retry retry = g->fanout.retry;

        range_free(g);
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

/* Copies `bytes` to *io_at, advances it, and returns the copy. */
static struct kv_bytes bytes_put(uint8_t **io_at, struct kv_bytes bytes)
{
    if (bytes.len > 0) {
        memcpy(*io_at, bytes.data, bytes.len);
    }
    *io_at += bytes.len;
    return kv_bytes(*io_at - bytes.len, bytes.len);
}

/* Replaces a part's items with those of its reply. The size limits are applied here
 * too, because groups do not get them at older feature levels. Returns 0 or
 * KV_ENOMEM. */
static int part_take(struct range *g, struct range_part *p,
                     const struct rpc_reply *reply)
{
    struct rpc_item *views = g->items; /* Unused during a round. */
    uint32_t count = 0;
    size_t bytes = 0;
    uint8_t *at;

    part_clear(g, p);
    p->lacks_value = false;
    while (count < KV_MIN(reply->items.count, g->limit) && bytes < p->bytes_max &&
           !p->lacks_value) {
        struct rpc_item *item = &views[count];

        rpc_reply_item_get(reply, count++, item);
        p->lacks_value = p->value_bytes_max < KV_VALUE_BYTES_MAX &&
                         (item->rev == 0 || item->value.len > p->value_bytes_max);
        item->value.len = p->lacks_value ? 0 : item->value.len;
        bytes += item->key.len + item->value.len;
    }
    p->is_done = count == reply->items.count && !reply->more && !p->lacks_value;
    if (count == 0) {
        p->is_done |= reply->next.len > 0;
        return reply->more && p->is_done ? range_stop_at(g, reply->next) : 0;
    }
    p->items = kv_mem_realloc(NULL, count * sizeof *views + bytes);
    if (p->items == NULL) {
        return KV_ENOMEM;
    }
    at = (uint8_t *)(p->items + count);
    for (uint32_t i = 0; i < count; i++) {
        p->items[i] = views[i];
        p->items[i].key = bytes_put(&at, views[i].key);
        p->items[i].value = bytes_put(&at, views[i].value);
    }
    p->items_count = count;
    p->items_bytes = bytes;
    g->parts_bytes += count * sizeof *views + bytes;
    return 0;
}

/* Decides whether a range may take another reply. Ranges that have items get twice the
 * memory, and beyond that one of them continues, so that any budget serves any page. */
static bool range_admit(const struct range *g)
{
    struct ranges *rs = g->fanout.node->ranges;

    if (rs->bytes < (g->has_items ? 2 : 1) * rs->bytes_max) {
        return true;
    }
    rs->oversized = rs->oversized == NULL && g->has_items ? g : rs->oversized;
    return rs->oversized == g;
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
    } else if (g->fanout.req != NULL && !range_admit(g)) {
        struct rpc_error error;

        admission_error(n, g->fanout.req->lane, n->ranges->bytes / 1024,
                        RANGE_BUSY_TEXT, &error);
        range_fail(g, KV_EBUSY, kv_bytes(error.text, error.len));
        parts_clear(g);
        range_account(g);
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

    arena_init(&arena, RANGE_ARENA_BLOCK_BYTES, 0);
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
        sum->bytes += g->arena.taken_bytes + g->parts_bytes;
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
