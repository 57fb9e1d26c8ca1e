/* server/uv/uv_pace.c - the quota for new clients, and the queue of their reads. */
#include "server/uv/uv_pace.h"

void uv_pace_remove(struct uv_pace *p, struct uv_sock *s)
{
    if (s->pace_link.prev != NULL || p->waiting.first == &s->pace_link) {
        dlist_remove(&p->waiting, &s->pace_link);
    }
}

void uv_pace_readable(struct uv_pace *p, struct uv_sock *s)
{
    if (s->kind != UV_SOCK_CLIENT || s->phase != UV_SOCK_OPEN ||
        s->paced_reads == UV_PACE_NEW_READS) {
        return;
    }
    if (s->has_read_quota) {
        s->has_read_quota = false;
    } else if (p->reads_left > 0) {
        p->reads_left--;
    } else {
        uv_sock_read_end(s);
        dlist_append(&p->waiting, &s->pace_link);
        return;
    }
    s->paced_reads++;
}

void uv_pace_renew(struct uv_pace *p, uint64_t now_us)
{
    uint64_t clients = (now_us - KV_MIN(p->renewed_us, now_us)) / UV_PACE_CLIENT_US;

    clients = KV_MAX(clients, (uint64_t)UV_PACE_CLIENTS_MIN);
    p->round++;
    p->renewed_us = now_us;
    p->accepts_max = (uint32_t)KV_MIN(clients, (uint64_t)UV_PACE_CLIENTS_MAX);
    p->reads_left = p->accepts_max * UV_PACE_NEW_READS;
    /* These sockets are still readable, so the next poll returns at once. */
    for (; !dlist_is_empty(&p->waiting) && p->reads_left > 0; p->reads_left--) {
        struct uv_sock *s = DLIST_ITEM(p->waiting.first, struct uv_sock, pace_link);

        s->has_read_quota = true;
        uv_sock_read_begin(s); /* Removes it from the queue. */
    }
}
