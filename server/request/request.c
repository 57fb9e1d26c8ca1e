/* server/request/request.c - the pool of requests, their phases, and lists of them. */
#include "server/request/request.h"

#include "common/base/err.h"
#include "common/base/prefetch.h"

enum {
    REQUEST_DECIDES_PASS_MAX = 4, /* So that they starve no other write. */
    REQUEST_ARENA_BLOCK_BYTES =
        1024, /* A usual put fits; kept when a request is recycled. */
    REQUEST_ARENA_BYTES_MAX =
        16 * 1024 * 1024, /* The largest range reply, with room. */
    REQUEST_SLAB_COUNT = 64,
    REQUEST_OWNER_BYTES = 256, /* Of whoever gets the answer: so much is fetched. */
    /* Of one write: none starves, and passing takes time in proportion to writes. */
    REQUEST_PASSED_MAX = 64,
    REQUEST_LARGER_MIN = 8, /* A write passes those that are so many times as large. */
    REQUEST_MAGIC_FREE = 0x46524545,
    REQUEST_LATE_MS = 100, /* No request is under way so long after its deadline. */
};

/* What the pool knows of a request beyond its contract. */
struct pooled {
    struct request req; /* First. */
    struct request_pool *pool;
    struct pooled *next_free;
    size_t counted_bytes; /* Of the pool's budget. */
};

struct request_slab {
    struct request_slab *next;
    struct pooled items[REQUEST_SLAB_COUNT];
};

/* count and bytes are within the urgent priority's bounds, and one block of an
 * arena. */
struct request_pool {
    struct node *node;
    uint32_t requests_max; /* For ordinary requests, */
    size_t bytes_max;      /* as this. */
    uint64_t refusals[PRIORITIES_COUNT];
    uint32_t count; /* In use. */
    size_t bytes;   /* Of messages in use. */
    struct pooled *free;
    struct request_slab *slabs;
    uint32_t slab_used; /* Items of the newest slab that were ever handed out. */
};

/* ---- lists ---- */

void request_list_insert(struct request_list *l, struct request *before,
                         struct request *req)
{
    struct request **link = before == NULL ? &l->head : &before->next;

    KV_ASSERT(req->prev == NULL && req->next == NULL && l->head != req);
    req->prev = before;
    req->next = *link;
    *link = req;
    if (req->next == NULL) {
        l->tail = req;
    } else {
        req->next->prev = req;
    }
    l->count++;
}

void request_list_push(struct request_list *l, struct request *req)
{
    request_list_insert(l, l->tail, req);
}

void request_list_push_read(struct request_list *l, struct request *req)
{
    if (req->priority != PRIORITY_URGENT) {
        request_list_push(l, req);
        return;
    }
    request_list_insert(l, l->ahead, req);
    l->ahead = req;
}

/* Returns how many writes of the size of `req` fit into `other`. */
static size_t size_ratio(const struct request *req, const struct request *other)
{
    return KV_MIN(other->message.len / KV_MAX(req->message.len, (size_t)1),
                  (size_t)UINT16_MAX - REQUEST_PASSED_MAX);
}

/* Its own acquire, and what was written with its token, must come before a release. */
static bool release_may_pass(const struct request *release, const struct request *other)
{
    return other->passed < REQUEST_PASSED_MAX + size_ratio(release, other) &&
           other->slot != release->slot && other->outer_fences.len == 0 &&
           !kv_bytes_equal(other->rpc.options.fence_lock, release->rpc.key);
}

/* Writes of one key keep their order. */
static bool keeps_order(const struct request *req, const struct request *other)
{
    enum rpc_kind kind = rpc_method_kind(req->rpc.method);

    if (kind != rpc_method_kind(other->rpc.method)) {
        return req->slot == other->slot;
    }
    if (kind == RPC_KIND_KEY) {
        return kv_bytes_equal(req->rpc.key, other->rpc.key);
    }
    /* The parts of transactions have no slot, and lock their keys instead. */
    return kind != RPC_KIND_PART && req->slot == other->slot;
}

/* A large write is passed by about as many bytes as it has itself. */
static bool small_may_pass(const struct request *req, const struct request *other)
{
    size_t ratio = size_ratio(req, other);

    return ratio >= REQUEST_LARGER_MIN && other->passed < ratio &&
           !keeps_order(req, other);
}

/* A transaction waits in one queue only, and then frees its keys as soon as it can.
 * Returns false for other writes. */
static bool push_finishing_step(struct request_list *l, struct request *req)
{
    if (req->rpc.method == RPC_TXN_END) {
        request_list_insert(l, NULL, req);
        l->ahead = l->ahead == NULL ? req : l->ahead;
    } else if (req->rpc.method == RPC_TXN_DECIDE) {
        struct request *next = l->ahead == NULL ? l->head : l->ahead->next;

        if (next != NULL && next->passed >= REQUEST_DECIDES_PASS_MAX) {
            l->ahead = next;
        } else if (next != NULL) {
            next->passed++;
        }
        request_list_insert(l, l->ahead, req);
        l->ahead = req;
    } else {
        return false;
    }
    return true;
}

void request_list_push_write(struct request_list *l, struct request *req, bool is_held)
{
    bool is_release =
        req->priority == PRIORITY_URGENT && priority_is_of_lease(req->rpc.method);
    struct request *before = l->tail;

    if (is_held && push_finishing_step(l, req)) {
        return;
    }
    while ((is_release || is_held) && before != NULL &&
           before->priority != PRIORITY_URGENT &&
           (is_release ? release_may_pass(req, before) : small_may_pass(req, before))) {
        before->passed++;
        before = before->prev;
    }
    request_list_insert(l, before, req);
}

void request_list_join(struct request_list *first, struct request_list *l)
{
    if (first->head == NULL) {
        return;
    }
    first->tail->next = l->head;
    if (l->head != NULL) {
        l->head->prev = first->tail;
        first->tail = l->tail;
    }
    first->count += l->count;
    *l = *first;
    *first = (struct request_list){0};
}

void request_list_remove(struct request_list *l, struct request *req)
{
    KV_ASSERT(l->count > 0);
    KV_ASSERT(req->prev != NULL || l->head == req);
    KV_ASSERT(req->next != NULL || l->tail == req);
    if (l->ahead == req) {
        l->ahead = req->prev;
    }
    if (req->prev == NULL) {
        l->head = req->next;
    } else {
        req->prev->next = req->next;
    }
    if (req->next == NULL) {
        l->tail = req->prev;
    } else {
        req->next->prev = req->prev;
    }
    if (req->prev == NULL && req->next != NULL) { /* Lists are worked off in order. */
        request_fetch(req->next->next);
        request_fetch_rest(req->next);
    }
    req->prev = NULL;
    req->next = NULL;
    l->count--;
}

struct request *request_list_pop(struct request_list *l)
{
    struct request *req = l->head;

    if (req != NULL) {
        request_list_remove(l, req);
    }
    return req;
}

struct request_list request_list_expire(struct request_list *l, uint64_t now_ms,
                                        uint64_t *io_next_ms)
{
    struct request_list late = {0};
    struct request *req = l->head;

    while (req != NULL) {
        struct request *next = req->next;

        if (req->deadline_ms > now_ms) {
            *io_next_ms = KV_MIN(*io_next_ms, req->deadline_ms);
        } else {
            request_list_remove(l, req);
            request_list_push(&late, req);
        }
        req = next;
    }
    return late;
}

/* ---- phases ---- */

#define PHASE_BIT(phase) (1u << (phase))

static const struct {
    const char *text;
    unsigned next; /* PHASE_BITs */
} request_phases[REQ_PHASES_COUNT] = {
    [REQ_READING] = {"reading", PHASE_BIT(REQ_WAITING) | PHASE_BIT(REQ_FORWARDED) |
                                    PHASE_BIT(REQ_PROPOSED) |
                                    PHASE_BIT(REQ_READ_INDEX) | PHASE_BIT(REQ_REPLIED)},
    [REQ_WAITING] = {"waiting", PHASE_BIT(REQ_WAITING) | PHASE_BIT(REQ_FORWARDED) |
                                    PHASE_BIT(REQ_PROPOSED) |
                                    PHASE_BIT(REQ_READ_INDEX) | PHASE_BIT(REQ_REPLIED)},
    /* Back to waiting only after an answer that it certainly did nothing. */
    [REQ_FORWARDED] = {"forwarded", PHASE_BIT(REQ_WAITING) | PHASE_BIT(REQ_REPLIED)},
    /* The same: another entry was applied at its index. */
    [REQ_PROPOSED] = {"proposed", PHASE_BIT(REQ_WAITING) | PHASE_BIT(REQ_REPLIED)},
    [REQ_READ_INDEX] = {"read_index", PHASE_BIT(REQ_WAITING) | PHASE_BIT(REQ_REPLIED)},
    [REQ_REPLIED] = {"replied", 0},
};

void request_move(struct request *req, enum request_phase to)
{
    KV_ASSERT(req->magic == REQUEST_MAGIC);
    KV_ASSERT(req->phase < REQ_PHASES_COUNT && to < REQ_PHASES_COUNT);
    KV_ASSERT((request_phases[req->phase].next & PHASE_BIT(to)) != 0);
    req->phase = to;
}

const char *request_phase_text(enum request_phase phase)
{
    KV_ASSERT(phase < REQ_PHASES_COUNT);
    return request_phases[phase].text;
}

/* ---- the pool ---- */

int request_pool_new(struct node *n, uint32_t requests_max, size_t bytes_max,
                     struct request_pool **out)
{
    struct request_pool *p = kv_mem_zalloc(sizeof *p);

    KV_ASSERT(requests_max > 0 && bytes_max > 0);
    if (p == NULL) {
        return KV_ENOMEM;
    }
    p->node = n;
    p->requests_max = requests_max;
    p->bytes_max = bytes_max - bytes_max / 9; /* And an eighth of that is the rest. */
    p->slab_used = REQUEST_SLAB_COUNT;
    *out = p;
    return 0;
}

void request_pool_free(struct request_pool *p)
{
    if (p == NULL) {
        return;
    }
    while (p->slabs != NULL) {
        struct request_slab *slab = p->slabs;

        p->slabs = slab->next;
        for (size_t i = 0; i < REQUEST_SLAB_COUNT; i++) {
            if (slab->items[i].pool != NULL) {
                arena_close(&slab->items[i].req.arena);
            }
        }
        kv_mem_free(slab);
    }
    kv_mem_free(p);
}

/* Takes an item that was never used, from the newest slab or another one. */
static struct pooled *pool_grow(struct request_pool *p)
{
    struct pooled *item;

    if (p->slab_used == REQUEST_SLAB_COUNT) {
        struct request_slab *slab = kv_mem_zalloc(sizeof *slab);

        if (slab == NULL) {
            return NULL;
        }
        slab->next = p->slabs;
        p->slabs = slab;
        p->slab_used = 0;
    }
    item = &p->slabs->items[p->slab_used++];
    item->pool = p;
    arena_init(&item->req.arena, REQUEST_ARENA_BLOCK_BYTES, REQUEST_ARENA_BYTES_MAX);
    return item;
}

static struct pooled *pool_take(struct request_pool *p)
{
    struct pooled *item = p->free;

    if (item == NULL) {
        return pool_grow(p);
    }
    p->free = item->next_free;
    item->next_free = NULL;
    kv_prefetch(p->free, sizeof *item);
    return item;
}

static void pool_give(struct request_pool *p, struct pooled *item)
{
    item->req.magic = REQUEST_MAGIC_FREE;
    item->next_free = p->free;
    p->free = item;
}

/* May there be so many, with so many bytes? */
static bool pool_holds(const struct request_pool *p, enum priority priority,
                       uint32_t count, size_t bytes)
{
    return count <= priority_bound(priority, p->requests_max) &&
           bytes <= priority_bound(priority, p->bytes_max);
}

bool request_pool_has_half_reserve(const struct request_pool *p)
{
    return p->count <
           (p->requests_max + priority_bound(PRIORITY_URGENT, p->requests_max)) / 2;
}

bool request_fits_priority(const struct request *req)
{
    const struct request_pool *p = ((const struct pooled *)(const void *)req)->pool;

    return pool_holds(p, req->priority, p->count, p->bytes);
}

int request_new(struct request_pool *p, struct kv_bytes message, struct request **out)
{
    return request_new_in(p, PRIORITY_ORDINARY, message, out);
}

int request_new_in(struct request_pool *p, enum priority priority,
                   struct kv_bytes message, struct request **out)
{
    struct pooled *item;
    struct arena arena;

    if (!pool_holds(p, priority, p->count + 1, p->bytes + message.len)) {
        return KV_EBUSY;
    }
    item = pool_take(p);
    if (item == NULL) {
        return KV_EBUSY;
    }
    arena = item->req.arena;
    item->req = (struct request){.magic = REQUEST_MAGIC,
                                 .phase = REQ_READING,
                                 .node = p->node,
                                 .priority = priority,
                                 .arena = arena};
    if (arena_copy(&item->req.arena, message, &item->req.message) != 0) {
        pool_give(p, item);
        return KV_EBUSY;
    }
    item->counted_bytes = KV_MAX(message.len, (size_t)REQUEST_ARENA_BLOCK_BYTES);
    p->bytes += item->counted_bytes;
    p->count++;
    *out = &item->req;
    return 0;
}

void request_free(struct request *req)
{
    struct pooled *item = (struct pooled *)(void *)req;
    struct request_pool *p = item->pool;

    KV_ASSERT(req->magic == REQUEST_MAGIC);
    KV_ASSERT(req->phase == REQ_REPLIED);
    KV_ASSERT(req->prev == NULL && req->next == NULL);
    KV_ASSERT(p->count > 0 && p->bytes >= item->counted_bytes);
    p->count--;
    p->bytes -= item->counted_bytes;
    arena_reset(&req->arena);
    pool_give(p, item);
}

void request_fetch(const struct request *req)
{
    kv_prefetch(req, sizeof(struct pooled));
}

void request_fetch_rest(const struct request *req)
{
    kv_prefetch(req->message.data, req->message.len);
    kv_prefetch(req->owner, REQUEST_OWNER_BYTES);
}

uint32_t request_pool_count(const struct request_pool *p)
{
    return p->count;
}

size_t request_pool_bytes(const struct request_pool *p)
{
    return p->bytes;
}

uint64_t *request_pool_refusals(struct request_pool *p)
{
    return p->refusals;
}

/* ---- accounts ---- */

void request_pool_each(const struct request_pool *p,
                       void (*found)(const struct request *req, void *ctx), void *ctx)
{
    for (const struct request_slab *s = p->slabs; s != NULL; s = s->next) {
        for (size_t i = 0; i < REQUEST_SLAB_COUNT; i++) {
            if (s->items[i].req.magic == REQUEST_MAGIC) {
                found(&s->items[i].req, ctx);
            }
        }
    }
}

void request_list_check(const struct request_list *l)
{
    const struct request *last = NULL;
    uint32_t count = 0;

    for (const struct request *req = l->head; req != NULL; req = req->next) {
        KV_ASSERT(req->magic == REQUEST_MAGIC && req->prev == last);
        last = req;
        count++;
    }
    KV_ASSERT(last == l->tail);
    KV_ASSERT(count == l->count);
}

/* What the pool has in use. */
struct pool_sum {
    uint64_t now_ms;
    uint32_t count;
    size_t bytes;
};

static void pool_sum_add(const struct request *req, void *ctx)
{
    struct pool_sum *sum = ctx;

    sum->count++;
    sum->bytes += ((const struct pooled *)(const void *)req)->counted_bytes;
    KV_ASSERT(req->deadline_ms + REQUEST_LATE_MS > sum->now_ms);
    arena_check(&req->arena);
    KV_ASSERT(req->defaults == NULL); /* The connection may go before the request. */
}

void request_pool_check(const struct request_pool *p, uint64_t now_ms, bool is_quiet)
{
    struct pool_sum sum = {.now_ms = now_ms};

    request_pool_each(p, pool_sum_add, &sum);
    KV_ASSERT(sum.count == p->count);
    KV_ASSERT(sum.bytes == p->bytes);
    KV_ASSERT_IMPLIES(is_quiet, sum.count == 0);
    for (const struct pooled *item = p->free; item != NULL; item = item->next_free) {
        KV_ASSERT(item->req.arena.used_bytes == 0);
    }
}

void request_pool_memory_add(const struct request_pool *p, struct memory_usage *u)
{
    for (const struct request_slab *s = p->slabs; s != NULL; s = s->next) {
        uint32_t count = s == p->slabs ? p->slab_used : REQUEST_SLAB_COUNT;

        memory_add_filled(u, MEMORY_REQUESTS, s, count * sizeof *s->items);
        for (uint32_t i = 0; i < count; i++) {
            memory_add_arena(u, MEMORY_REQUESTS, &s->items[i].req.arena);
        }
    }
}
