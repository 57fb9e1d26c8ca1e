/* server/request/range.c - asks every group for its part, merges, asks for a longer
 * one. */
#include "server/request/range.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "common/util/dlist.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/request/fanout.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/request/admission.h"

/* The most that one read of a part returns. */
struct part_limits {
    uint32_t items, bytes, value_bytes;
};

/* One group's share. `items` from `at` on are not merged yet. */
struct range_part {
    struct fanout_part base;
    struct part_limits limits; /* Of the last read or subrequest. */
    bool is_deferred;       /* This node's replica can be read without a subrequest. */
    bool is_read;           /* `items` are the result of a read. */
    bool is_done;           /* No keys follow `items`, at least below `stop`. */
    bool lacks_value;       /* The value of the last item is over the limit. */
    bool is_wanted;         /* The page may need more than `items`. */
    bool owns_items;        /* `items` is one allocation with its keys and values. */
    struct rpc_item *items; /* Of one read. In the range's arena, unless owned. */
    uint32_t items_count, at;
    size_t items_bytes; /* Of keys and values. */
};

/* A range under way. Lives until its request is answered and no part is under way. */
struct range {
    struct fanout fanout;   /* Its `req` is NULL once the request is answered. */
    struct dlist_link link; /* In ranges. */
    struct arena arena;     /* Everything but the items that parts own. */
    size_t parts_bytes;     /* Of those. */
    size_t bytes;           /* Counted in ranges. */
    struct subrequest_template first; /* The subrequest of the first round. */
    uint32_t limit;
    size_t limit_bytes;
    bool has_items;           /* Of some part. */
    struct range_part *parts; /* fanout.parts */
    uint32_t *heap;           /* Parts that have items, by their next key. */
    uint32_t heap_count;
    struct rpc_item *items; /* Merged. */
    uint32_t items_count, items_cap;
    uint32_t wanted_count; /* Parts in the next round. */
    struct kv_bytes stop;  /* The page ends below this key; empty: none. */
    bool is_at_stop;       /* All items below it are merged. */
};

struct ranges {
    size_t bytes, bytes_max;
    struct dlist all;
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
    /* The arena keeps every read of a deferred part. Beyond this size, parts use
     * subrequests, whose items are freed when they are replaced. */
    RANGE_DEFERRED_BYTES = 2 * KV_RANGE_BYTES_MAX,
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
    if (p->owns_items) {
        g->parts_bytes -= p->items_count * sizeof *p->items + p->items_bytes;
        kv_mem_free(p->items);
    }
    p->owns_items = false;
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

    fanout_release(&g->fanout);
    parts_clear(g);
    dlist_remove(&rs->all, &g->link);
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

/* Makes room for `count` items, up to the limit, in place of the merged ones. Returns 0
 * or KV_ENOMEM. */
static int items_reserve(struct range *g, uint32_t count)
{
    uint32_t cap = KV_MIN(KV_MAX(count, 2 * g->items_cap), g->limit);
    struct rpc_item *items;

    if (KV_MIN(count, g->limit) <= g->items_cap) {
        return 0;
    }
    items = arena_alloc(&g->arena, cap * sizeof *items);
    if (items == NULL) {
        return KV_ENOMEM;
    }
    g->items = items;
    g->items_cap = cap;
    return 0;
}

static uint32_t parts_items_count(const struct range *g)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        count += g->parts[i].items_count;
    }
    return count;
}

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
        bool is_long = p->limits.items == g->limit && p->limits.bytes == g->limit_bytes;

        if (g->wanted_count == 0 && !lacks_value) {
            g->items[g->items_count++] = *item;
        }
        bytes +=
            item->key.len + (lacks_value ? p->limits.value_bytes : item->value.len);
        is_full = ++count >= g->limit || bytes >= g->limit_bytes ||
                  (is_short && is_long && !lacks_value);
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

/* Sets the page's `more` and `next`, which may point into `room`. */
static void page_end_set(const struct range *g, uint8_t room[KV_BOUND_BYTES_MAX],
                         struct rpc_result *io)
{
    io->more = g->stop.len > 0;
    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        const struct range_part *p = &g->parts[i];

        io->more = io->more || !p->is_done || p->at < p->items_count;
    }
    /* A full page does not depend on the keys after it, unless it denies that there are
     * any. */
    if (g->items_count == g->limit &&
        fanout_has_changed(&g->fanout, kv_bytes(NULL, 0))) {
        io->more = true;
    }
    if (g->is_at_stop) {
        io->next = g->stop;
    } else if (io->more && g->items_count > 0) {
        struct kv_bytes last = g->items[g->items_count - 1].key;

        *fields_put_bytes(room, last) = 0;
        io->next = kv_bytes(room, last.len + 1);
    }
}

static void page_send(struct range *g, struct rpc_result *page)
{
    struct request *parent = g->fanout.req;

    page->ats = fanout_ats(&g->fanout, &g->arena);
    page->ats_count = g->fanout.parts_count;
    page->items = g->items;
    page->items_count = g->items_count;
    if (page->ats == NULL) {
        range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
        return;
    }
    g->fanout.req = NULL;
    reply_page(parent, page);
}

/* ---- parts ---- */

/* How many of the first `limit` keys a group is asked for. Its share of hashed keys is
 * about Poisson-distributed, so this is the mean of a large group plus three standard
 * deviations, and two more for small means. A deferred part is cheap to read again, and
 * gets a smaller margin. */
static uint32_t part_items_first(const struct range *g, bool is_deferred)
{
    uint32_t mean_16ths = 18 * g->limit / g->fanout.parts_count, deviation_4ths = 0;

    while (deviation_4ths * deviation_4ths < mean_16ths) {
        deviation_4ths++;
    }
    return is_deferred ? (mean_16ths + 4 * deviation_4ths) / 16 + 1
                       : (mean_16ths + 12 * deviation_4ths) / 16 + 2;
}

/* The limits of a part's first read: little more than its share. */
static struct part_limits limits_first(const struct range *g, bool is_deferred)
{
    uint32_t count = g->fanout.parts_count;
    size_t bytes = step_size((uint32_t)(2 * g->limit_bytes / count + 1));
    uint32_t value_bytes = g->fanout.req->rpc.method == RPC_KV_RANGE
                               ? step_size(RANGE_EXCESS_BYTES / count)
                               : KV_VALUE_BYTES_MAX;

    return (struct part_limits){
        .items = KV_MIN(step_size(part_items_first(g, is_deferred)), g->limit),
        .bytes = (uint32_t)KV_MIN(bytes, g->limit_bytes),
        .value_bytes = KV_MIN(value_bytes, (uint32_t)KV_VALUE_BYTES_MAX)};
}

/* The limits of a part's next read: at least twice as much. A page has room for few
 * values above the previous limit, so four times that limit keeps a round near
 * RANGE_EXCESS_BYTES. */
static struct part_limits limits_next(const struct range *g, const struct range_part *p)
{
    size_t bytes = 2 * KV_MAX((size_t)p->limits.bytes, p->items_bytes);
    uint32_t value_bytes = p->limits.value_bytes;

    if (p->lacks_value) {
        value_bytes = KV_MAX(4 * value_bytes, RANGE_EXCESS_BYTES / g->wanted_count);
    }
    return (struct part_limits){.items = KV_MIN(2 * p->limits.items, g->limit),
                                .bytes = (uint32_t)KV_MIN(bytes, g->limit_bytes),
                                .value_bytes =
                                    KV_MIN(value_bytes, (uint32_t)KV_VALUE_BYTES_MAX)};
}

/* Sets the limits and the end of a part's read. A part is always read from the begin:
 * items from two moments of a group would have the token lie about the first moment. */
static void limits_apply(const struct range *g, struct part_limits limits,
                         struct rpc_request *q)
{
    q->options.limit = limits.items;
    q->options.has |= RPC_OPT(limit);
    if (q->method == RPC_KV_RANGE) {
        q->options.limit_bytes = limits.bytes;
        q->options.has |= RPC_OPT(limit_bytes);
    }
    q->options.value_bytes = 0;
    if (limits.value_bytes < KV_VALUE_BYTES_MAX) {
        q->options.value_bytes = limits.value_bytes;
        q->options.has |= RPC_OPT(value_bytes);
    }
    q->end = g->stop.len > 0 ? g->stop : q->end;
}

/* Prepares a subrequest after the first round. */
static bool part_prepare(void *state, void *part, struct rpc_request *q)
{
    const struct range *g = state;
    struct range_part *p = part;

    if (!p->is_wanted) {
        return false;
    }
    p->limits = p->is_read ? limits_next(g, p) : p->limits;
    limits_apply(g, p->limits, q);
    return true;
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
    struct rpc_item *views;
    uint32_t count = 0;
    size_t bytes = 0;
    uint8_t *at;

    if (items_reserve(g, reply->items.count) != 0) {
        return KV_ENOMEM;
    }
    views = g->items; /* Unused during a round. */
    part_clear(g, p);
    p->is_read = true;
    p->is_wanted = p->lacks_value = false;
    while (count < KV_MIN(reply->items.count, g->limit) && bytes < p->limits.bytes &&
           !p->lacks_value) {
        struct rpc_item *item = &views[count];

        rpc_reply_item_get(reply, count++, item);
        p->lacks_value = p->limits.value_bytes < KV_VALUE_BYTES_MAX &&
                         (item->rev == 0 || item->value.len > p->limits.value_bytes);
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
    p->owns_items = true;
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
    struct range_part *p = part;
    struct node *n = g->fanout.node;

    if (g->fanout.is_outdated && g->fanout.error.code == 0) {
        return false;
    }
    if (reply->error != 0) {
        range_fail(g, reply->error, reply->error_detail);
    } else if (reply_is_deferred(reply)) {
        p->is_deferred = p->is_wanted = true;
    } else if (g->fanout.req != NULL && !range_admit(g)) {
        struct rpc_error error;

        admission_error(n, g->fanout.req->priority, n->ranges->bytes / 1024,
                        RANGE_BUSY_TEXT, &error);
        range_fail(g, KV_EBUSY, kv_bytes(error.text, error.len));
        parts_clear(g);
        range_account(g);
    } else if (g->fanout.req != NULL) {
        g->has_items = true;
        if (part_take(g, p, reply) != 0) {
            range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
        }
        range_account(g);
    }
    return false;
}

/* ---- deferred parts ---- */

/* Replaces a part's items with rows that lie in the range's arena. Returns 0 or
 * KV_ENOMEM. */
static int part_take_rows(struct range *g, struct range_part *p,
                          const struct reply_result *r)
{
    struct rpc_item *items =
        arena_alloc(&g->arena, (r->rows_count + 1) * sizeof *items);

    if (items == NULL ||
        (r->more && r->rows_count == 0 && range_stop_at(g, r->next) != 0)) {
        return KV_ENOMEM;
    }
    part_clear(g, p);
    reply_items(r, g->first.rpc.options.leased, items);
    for (uint32_t i = 0; i < r->rows_count; i++) {
        p->items_bytes += items[i].key.len + items[i].value.len;
    }
    p->items = items;
    p->items_count = r->rows_count;
    p->lacks_value = r->rows_count > 0 && r->rows[r->rows_count - 1].omitted;
    p->is_done = r->rows_count == 0 || (!r->more && !p->lacks_value);
    p->base.at = r->at;
    fanout_changed_add(&g->fanout, r->changed);
    return 0;
}

/* Reads a deferred part from this node's replica. Returns false if the part needs a
 * subrequest. */
static bool part_read(struct range *g, struct range_part *p, struct part_limits limits,
                      struct rpc_request *q)
{
    struct group *group = node_group(g->fanout.node, p->base.group);
    struct reply_result rows = {.at = p->base.at};

    limits_apply(g, limits, q);
    q->options.since = p->base.since;
    if (group == NULL ||
        g->arena.used_bytes >= 32768 * step_size(RANGE_DEFERRED_BYTES / 32768) ||
        !range_admit(g) || !group_range_read(group, q, &g->arena, &rows) ||
        part_take_rows(g, p, &rows) != 0) {
        return false;
    }
    p->limits = limits;
    p->is_read = g->has_items = true;
    return true;
}

/* Reads the wanted parts that are deferred. Returns false if others are wanted too. */
static bool parts_read(struct range *g)
{
    struct part_limits first = limits_first(g, true);
    struct rpc_request q = g->first.rpc;
    bool has_all = true;

    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        struct range_part *p = &g->parts[i];

        if (p->is_wanted && p->is_deferred) {
            p->is_deferred =
                part_read(g, p, p->is_read ? limits_next(g, p) : first, &q);
            p->is_wanted = !p->is_deferred;
            range_account(g);
        }
        has_all = has_all && !p->is_wanted;
    }
    return has_all;
}

/* Merges a page, and reads deferred parts as far as it needs them. Returns false if
 * another round is needed, or if the request has failed. */
static bool range_complete(struct range *g)
{
    while (parts_read(g)) {
        if (items_reserve(g, parts_items_count(g)) != 0) {
            range_fail(g, KV_EBUSY, kv_bytes_str("no memory to merge the range"));
            return false;
        }
        range_account(g);
        if (range_merge(g)) {
            return true;
        }
    }
    return false;
}

/* ---- rounds ---- */

static void range_start(struct request *req, const struct fanout_retry *retry,
                        struct kv_bytes until);

/* Frees the range, and starts its request again. `until` is as in fanout_attempt(). */
static void range_restart(struct range *g, struct kv_bytes until)
{
    struct request *req = g->fanout.req;
    uint8_t room[KV_BOUND_BYTES_MAX];
    struct fanout_retry retry;

    (void)fields_put_bytes(room, until);
    fanout_release(&g->fanout);
    retry = g->fanout.retry;
    range_free(g);
    if (fanout_hand_over(req, &retry) == REQUEST_PASSED) {
        range_start(req, &retry, kv_bytes(room, until.len));
    }
}

/* Answers when nothing is missing; else asks all parts that have run out. */
static void round_finish(void *state)
{
    struct range *g = state;
    uint8_t room[KV_BOUND_BYTES_MAX];
    struct rpc_result page = {0};

    if (g->fanout.is_outdated) {
        parts_clear(g); /* A new plan overwrites the parts. */
    }
    if (g->fanout.req != NULL && fanout_replan(&g->fanout, &g->arena)) {
        range_restart(g, kv_bytes(NULL, 0));
        return;
    }
    if (g->fanout.error.code != 0) {
        range_fail(g, g->fanout.error.code, kv_bytes_str(g->fanout.error.text));
    } else if (g->fanout.req != NULL && range_complete(g)) {
        page_end_set(g, room, &page);
        if (fanout_has_changed(&g->fanout, page.next)) {
            range_restart(g, fanout_until_next(&g->fanout, page.next));
            return;
        }
        page_send(g, &page);
    }
    if (g->fanout.req != NULL) {
        fanout_round(&g->fanout);
    } else {
        range_free(g);
    }
}

/* Sends the first round. A fence must hold when the rows are read, so it rules out
 * deferring. */
static void round_start(void *state)
{
    struct range *g = state;
    struct part_limits limits = limits_first(g, false);
    struct rpc_request q;

    for (uint32_t i = 0; i < g->fanout.parts_count; i++) {
        g->parts[i].limits = limits;
    }
    fanout_request(&g->fanout, &q);
    limits_apply(g, limits, &q);
    if (subrequest_template_init(g->fanout.node, &q, &g->arena, &g->first) != 0) {
        range_fail(g, KV_EBUSY, kv_bytes_str(RANGE_BUSY_TEXT));
        range_free(g);
        return;
    }
    g->first.may_defer = q.method == RPC_KV_RANGE && q.options.fence_lock.len == 0;
    range_account(g);
    fanout_round_template(&g->fanout, &g->first);
}

static const struct fanout_ops range_ops = {
    .state_bytes = sizeof(struct range),
    .part_bytes = sizeof(struct range_part),
    .options = RPC_OPT_BIT(RPC_OPT_level) | RPC_OPT_BIT(RPC_OPT_max_age_ms) |
               RPC_OPT_BIT(RPC_OPT_token) | RPC_TAKES_FENCES |
               RPC_OPT_BIT(RPC_OPT_ttl) | RPC_OPT_BIT(RPC_OPT_long_ttl) |
               RPC_OPT_BIT(RPC_OPT_leased) | RPC_OPT_BIT(RPC_OPT_by),
    .prepare = part_prepare,
    .gather = part_gather,
    .start = round_start,
    .finish = round_finish,
};

/* ---- the request ---- */

static uint32_t limit_of(const struct rpc_request *q)
{
    if (q->options.limit != 0) {
        return KV_MIN(q->options.limit, (uint32_t)KV_RANGE_ITEMS_MAX);
    }
    return q->method == RPC_KV_RANGE ? KV_RANGE_ITEMS_MAX : KV_RANGE_ITEMS_DEFAULT;
}

static struct range *range_make(struct node *n, struct request *req)
{
    struct arena arena;
    struct range *g;

    arena_init(&arena, RANGE_ARENA_BLOCK_BYTES, 0);
    g = fanout_new(&range_ops, req, &arena);
    if (g == NULL) {
        arena_close(&arena);
        return NULL;
    }
    g->limit = limit_of(&req->rpc);
    g->limit_bytes = req->rpc.method == RPC_KV_RANGE
                         ? range_bytes_max(&req->rpc.options)
                         : KV_SCAN_BYTES_MAX;
    g->parts = g->fanout.parts;
    g->heap = arena_zalloc(&arena, g->fanout.parts_count * sizeof(*g->heap));
    if (g->heap == NULL) {
        arena_close(&arena);
        return NULL;
    }
    g->arena = arena;
    dlist_prepend(&n->ranges->all, &g->link);
    n->ranges->count++;
    range_account(g);
    return g;
}

/* `retry` is NULL for the first attempt. */
static void range_start(struct request *req, const struct fanout_retry *retry,
                        struct kv_bytes until)
{
    struct node *n = req->node;
    struct range *g = range_memory_is_used(n) ? NULL : range_make(n, req);

    if (g == NULL) {
        admission_reply(req, n->ranges->bytes / 1024, RANGE_BUSY_TEXT);
        return;
    }
    if (retry != NULL) {
        g->fanout.retry = *retry;
    }
    /* The page of a single group is one point in time by itself. */
    if (req->rpc.method == RPC_KV_RANGE && g->fanout.parts_count > 1) {
        fanout_attempt(&g->fanout, &g->arena, until);
    } else {
        round_start(g);
    }
}

void range_submit(struct node *n, struct request *req)
{
    if (admission_admit_bulk(n, req) == REQUEST_TAKEN ||
        fanout_admit(n, req) == REQUEST_TAKEN) {
        return;
    }
    if (n->map.groups_count == 1 && n->map.groups[0].id != MAP_GROUP_META &&
        n->map.last_group == 0 && req->origin == REQ_FROM_CONN) {
        req->is_part = true;
        req->group = n->map.groups[0].id;
        router_submit(n, req);
        return;
    }
    range_start(req, NULL, kv_bytes(NULL, 0));
}

enum request_verdict range_resubmit(struct node *n, struct request *req)
{
    if (n->map.last_group == 0 || !req->is_part || req->origin != REQ_FROM_CONN ||
        rpc_method_kind(req->rpc.method) != RPC_KIND_RANGE) {
        return REQUEST_PASSED;
    }
    req->is_part = false;
    req->stages.passed_to = 0;
    range_start(req, NULL, kv_bytes(NULL, 0));
    return REQUEST_TAKEN;
}

/* ---- accounts ---- */

/* Between turns, every range waits for subrequests. */
void ranges_check(const struct node *n, bool is_quiet)
{
    uint32_t count = 0;
    size_t bytes = 0;

    for (struct dlist_link *l = n->ranges->all.first; l != NULL; l = l->next) {
        const struct range *g = DLIST_ITEM(l, struct range, link);

        KV_ASSERT(g->fanout.pending > 0);
        arena_check(&g->arena);
        count++;
        bytes += g->bytes;
    }
    KV_ASSERT(count == n->ranges->count);
    KV_ASSERT(bytes == n->ranges->bytes);
    KV_ASSERT_IMPLIES(is_quiet, count == 0);
}
