/* client/call_heap.h - the binary min-heap of a client's calls, ordered by wake_at.
 *
 * The functions are inline because every call runs them, and libkv is built without
 * link-time optimization.
 *
 * Threads:  the loop's thread only. */
#ifndef KV_CLIENT_CALL_HEAP_H
#define KV_CLIENT_CALL_HEAP_H

#include "client/client.h"

enum {
    HEAP_CAP_FIRST = 64,
};

/* Stores `call` at index `at`. */
static inline void call_heap_set(struct kv_client *c, uint32_t at, struct kv_call *call)
{
    c->heap[at] = call;
    call->heap_at = at;
}

/* Restores the order after the wake_at of the call at index `at` has decreased. */
static inline void call_heap_up(struct kv_client *c, uint32_t at)
{
    struct kv_call *call = c->heap[at];

    while (at > 0 && c->heap[(at - 1) / 2]->wake_at > call->wake_at) {
        call_heap_set(c, at, c->heap[(at - 1) / 2]);
        at = (at - 1) / 2;
    }
    call_heap_set(c, at, call);
}

/* Restores the order after the wake_at of the call at index `at` has increased. */
static inline void call_heap_down(struct kv_client *c, uint32_t at)
{
    struct kv_call *call = c->heap[at];

    for (;;) {
        uint32_t child = 2 * at + 1;

        if (child >= c->heap_count) {
            break;
        }
        if (child + 1 < c->heap_count &&
            c->heap[child + 1]->wake_at < c->heap[child]->wake_at) {
            child++;
        }
        if (c->heap[child]->wake_at >= call->wake_at) {
            break;
        }
        call_heap_set(c, at, c->heap[child]);
        at = child;
    }
    call_heap_set(c, at, call);
}

/* Adds `call`, whose wake_at is set. Returns 0, or KV_ENOMEM without a change. */
static inline int call_heap_add(struct kv_client *c, struct kv_call *call)
{
    if (c->heap_count == c->heap_cap) {
        uint32_t cap = c->heap_cap == 0 ? HEAP_CAP_FIRST : 2 * c->heap_cap;
        struct kv_call **heap = kv_mem_realloc(c->heap, cap * sizeof *heap);

        if (heap == NULL) {
            return KV_ENOMEM;
        }
        c->heap = heap;
        c->heap_cap = cap;
    }
    call_heap_set(c, c->heap_count++, call);
    call_heap_up(c, call->heap_at);
    return 0;
}

/* Removes `call`, which must be in the heap. */
static inline void call_heap_remove(struct kv_client *c, struct kv_call *call)
{
    uint32_t at = call->heap_at;
    struct kv_call *last = c->heap[--c->heap_count];

    KV_ASSERT(c->heap[at] == call || last == call);
    if (last == call) {
        return;
    }
    call_heap_set(c, at, last);
    call_heap_up(c, at);
    call_heap_down(c, last->heap_at);
}

#endif
