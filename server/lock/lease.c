/* server/lock/lease.c - a heap of deadlines, and a table to find them. */
#include "server/lock/lease.h"

#include "common/base/arena.h"
#include "common/base/hash.h"

enum {
    LEASES_CELLS_MIN = 64,
};

/* ---- the heap ---- */

static void heap_put(struct leases *t, uint32_t at, struct lease *l)
{
    t->heap[at] = l;
    l->heap_at = at;
}

static void heap_up(struct leases *t, uint32_t at)
{
    struct lease *l = t->heap[at];

    while (at > 0 && t->heap[(at - 1) / 2]->heap_ms > l->heap_ms) {
        heap_put(t, at, t->heap[(at - 1) / 2]);
        at = (at - 1) / 2;
    }
    heap_put(t, at, l);
}

static void heap_down(struct leases *t, uint32_t at)
{
    struct lease *l = t->heap[at];

    for (;;) {
        uint32_t child = 2 * at + 1;

        if (child + 1 < t->count &&
            t->heap[child + 1]->heap_ms < t->heap[child]->heap_ms) {
            child++;
        }
        if (child >= t->count || t->heap[child]->heap_ms >= l->heap_ms) {
            break;
        }
        heap_put(t, at, t->heap[child]);
        at = child;
    }
    heap_put(t, at, l);
}

/* ---- the table ---- */

static uint32_t cell_of(const struct leases *t, struct kv_bytes name, uint64_t id)
{
    return (uint32_t)kv_hash64_seed(name.data, name.len, id) & (t->cells_count - 1);
}

static uint32_t owner_cell_of(const struct leases *t, struct kv_bytes name,
                              struct kv_bytes owner)
{
    return t->cells_count + cell_of(t, name, kv_hash64(owner.data, owner.len));
}

static void cell_push(struct leases *t, struct lease *l)
{
    l->link = &t->cells[cell_of(t, l->name, l->id)];
    l->next = *l->link;
    *l->link = l;
    if (l->next != NULL) {
        l->next->link = &l->next;
    }
    if (l->is_holder || l->id == LEASE_FOLLOWER) {
        return;
    }
    l->owner_link = &t->cells[owner_cell_of(t, l->name, l->owner)];
    l->owner_next = *l->owner_link;
    *l->owner_link = l;
    if (l->owner_next != NULL) {
        l->owner_next->owner_link = &l->owner_next;
    }
}

static bool cells_grow(struct leases *t)
{
    struct leases grown = *t;

    grown.cells_count = KV_MAX(2 * t->cells_count, (uint32_t)LEASES_CELLS_MIN);
    grown.cells = kv_mem_zalloc((size_t)2 * grown.cells_count * sizeof *grown.cells);
    if (grown.cells == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < t->count; i++) {
        cell_push(&grown, t->heap[i]);
    }
    kv_mem_free(t->cells);
    *t = grown;
    return true;
}

static bool make_room(struct leases *t)
{
    struct lease **heap;
    uint32_t cap = KV_MAX(2 * t->heap_cap, (uint32_t)LEASES_CELLS_MIN);

    if (t->count >= t->cells_count && !cells_grow(t)) {
        return false;
    }
    if (t->count < t->heap_cap) {
        return true;
    }
    heap = kv_mem_realloc(t->heap, cap * sizeof *heap);
    if (heap == NULL) {
        return false;
    }
    t->heap = heap;
    t->heap_cap = cap;
    return true;
}

/* ---- memory ---- */

_Static_assert(sizeof(struct lease) + 7 * sizeof(void *) <= LEASE_FIXED_BYTES,
               "two words for malloc, and five for the heap and the cells");

static uint32_t bytes_of(const struct lease *l)
{
    if (l->id == LEASE_FOLLOWER) {
        return 0;
    }
    return (uint32_t)(LEASE_FIXED_BYTES + l->name.len + l->owner.len + l->under.len);
}

static void bytes_update(struct leases *t, struct lease *l)
{
    t->bytes -= l->bytes;
    l->bytes = bytes_of(l);
    t->bytes += l->bytes;
}

/* ---- outside ---- */

bool lease_text_set(struct kv_bytes *text, struct kv_bytes to)
{
    uint8_t *copy = to.len == 0 ? NULL : kv_mem_zalloc(to.len);

    if (copy != NULL) {
        memcpy(copy, to.data, to.len);
    }
    kv_mem_free((void *)(uintptr_t)text->data);
    *text = kv_bytes(copy, copy == NULL ? 0 : to.len);
    return text->len == to.len;
}

bool leases_under_set(struct leases *t, struct lease *l, struct kv_bytes to)
{
    bool is_set = lease_text_set(&l->under, to);

    bytes_update(t, l);
    return is_set;
}

static void lease_free(struct lease *l)
{
    KV_ASSERT(l->req == NULL);
    (void)lease_text_set(&l->under, kv_bytes(NULL, 0));
    (void)lease_text_set(&l->deadlock, kv_bytes(NULL, 0));
    kv_mem_free(l);
}

void leases_clear(struct leases *t)
{
    for (uint32_t i = 0; i < t->count; i++) {
        lease_free(t->heap[i]);
    }
    kv_mem_free(t->heap);
    kv_mem_free(t->cells);
    *t = (struct leases){0};
}

struct lease *leases_add(struct leases *t, const struct lease_ask *ask)
{
    size_t bytes = ask->name.len + ask->owner.len;
    struct lease *l;

    KV_ASSERT(ask->name.len > 0 && ask->owner.len > 0 && ask->id > 0);
    KV_ASSERT(ask->id == LEASE_FOLLOWER || leases_find(t, ask->name, ask->id) == NULL);
    l = make_room(t) ? kv_mem_zalloc(sizeof *l + bytes) : NULL;
    if (l == NULL) {
        return NULL;
    }
    l->id = ask->id;
    l->since_ms = ask->since_ms;
    l->deadline_ms = ask->deadline_ms;
    l->heap_ms = ask->deadline_ms;
    l->ttl_ms = ask->ttl_ms;
    l->slot = ask->slot;
    l->is_holder = ask->is_holder;
    memcpy(l->data, ask->name.data, ask->name.len);
    memcpy(l->data + ask->name.len, ask->owner.data, ask->owner.len);
    l->name = kv_bytes(l->data, ask->name.len);
    l->owner = kv_bytes(l->data + ask->name.len, ask->owner.len);
    bytes_update(t, l);
    cell_push(t, l);
    t->heap[t->count] = l;
    heap_up(t, t->count++);
    return l;
}

struct lease *leases_find(const struct leases *t, struct kv_bytes name, uint64_t id)
{
    struct lease *l = t->cells_count == 0 ? NULL : t->cells[cell_of(t, name, id)];

    while (l != NULL && (l->id != id || !kv_bytes_equal(l->name, name))) {
        l = l->next;
    }
    return l;
}

struct lease *leases_find_waiter(const struct leases *t, struct kv_bytes name,
                                 struct kv_bytes owner)
{
    struct lease *l =
        t->cells_count == 0 ? NULL : t->cells[owner_cell_of(t, name, owner)];

    while (l != NULL &&
           (!kv_bytes_equal(l->owner, owner) || !kv_bytes_equal(l->name, name))) {
        l = l->owner_next;
    }
    return l;
}

void leases_remove(struct leases *t, struct lease *l)
{
    uint32_t at = l->heap_at;
    struct lease *last = t->heap[t->count - 1];

    KV_ASSERT(l->req == NULL && t->heap[at] == l);
    *l->link = l->next;
    if (l->next != NULL) {
        l->next->link = l->link;
    }
    if (l->owner_link != NULL) {
        *l->owner_link = l->owner_next;
    }
    if (l->owner_next != NULL) {
        l->owner_next->owner_link = l->owner_link;
    }
    t->count--;
    t->bytes -= l->bytes;
    if (last != l) {
        heap_put(t, at, last);
        heap_up(t, at);
        heap_down(t, last->heap_at);
    }
    lease_free(l);
}

struct lease *leases_first(const struct leases *t)
{
    return t->count == 0 ? NULL : t->heap[0];
}

void leases_set(struct leases *t, struct lease *l, uint64_t deadline_ms)
{
    l->deadline_ms = deadline_ms;
    l->later_ms = 0;
    leases_reorder(t, l);
}

void leases_postpone(struct leases *t, struct lease *l, uint64_t deadline_ms)
{
    l->deadline_ms = deadline_ms;
    l->later_ms = 0;
    if (deadline_ms < l->heap_ms) {
        leases_reorder(t, l);
    }
}

void leases_reorder(struct leases *t, struct lease *l)
{
    l->heap_ms = l->deadline_ms;
    heap_up(t, l->heap_at);
    heap_down(t, l->heap_at);
}

void leases_check(const struct leases *t)
{
    uint32_t count = 0;
    size_t bytes = 0;

    for (uint32_t i = 0; i < t->cells_count; i++) {
        for (const struct lease *l = t->cells[i]; l != NULL; l = l->next) {
            KV_ASSERT(l->heap_at < t->count && t->heap[l->heap_at] == l);
            KV_ASSERT(l->heap_ms <= l->deadline_ms);
            KV_ASSERT(*l->link == l);
            KV_ASSERT(l->owner_link == NULL || *l->owner_link == l);
            count++;
            bytes += l->bytes;
        }
    }
    KV_ASSERT(count == t->count);
    KV_ASSERT(bytes == t->bytes);
}
