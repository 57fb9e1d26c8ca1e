/* server/warm.c - the fetcher's queues, and the periodic test of the whole state. */
#include "server/warm.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/env.h"
#include "server/group/group.h"
#include "server/node.h"

/* Spans are numbered from 1. A ticket is a number and its queue. */
struct queue {
    struct disk_job job;
    bool is_running;
    bool has_refused;                /* All groups are told when the job ends. */
    struct store_span *first, *last; /* Oldest first, without those of the job. */
    uint64_t wanted;                 /* The number of the last span. */
    uint64_t done;                   /* All up to this one are done. */
};

struct warm {
    struct queue queues[WARM_QUEUES_COUNT];
    bool is_log_large;
    bool is_large;         /* The state may not fit in the page cache, */
    bool is_warm;          /* but all of it was there at the last test. */
    bool wants_look;       /* That test is due. */
    uint64_t look_ms;      /* When the sizes are read again. */
    uint64_t trust_ms_max; /* Between two tests; grows by 1 ms per MiB of state. */
};

/* ---- life ---- */

int warm_new(struct node *n, struct warm **out)
{
    (void)n;
    *out = kv_mem_zalloc(sizeof **out);
    return *out == NULL ? KV_ENOMEM : 0;
}

/* Frees a list and returns its length. */
static uint64_t spans_free(struct store_span *s)
{
    uint64_t count = 0;

    while (s != NULL) {
        struct store_span *next = s->next;

        kv_mem_free(s);
        s = next;
        count++;
    }
    return count;
}

void warm_free(struct warm *w)
{
    for (int i = 0; w != NULL && i < WARM_QUEUES_COUNT; i++) {
        (void)spans_free(w->queues[i].first);
        (void)spans_free(w->queues[i].job.u.warm.spans);
    }
    kv_mem_free(w);
}

/* ---- testing and queuing ---- */

static void sizes_read(struct node *n)
{
    struct warm *w = n->warm;
    struct store_stats st = {0};

    n->store->ops->stats(n->store, &st);
    w->is_large = st.state_bytes >= n->config.cold_bytes_min;
    /* The journal is written past the page cache, so its size counts in full. */
    w->is_log_large = st.state_bytes + st.log_bytes >= n->config.cold_bytes_min;
    w->trust_ms_max = 5 * (uint64_t)WARM_LOOK_MS + (st.state_bytes >> 20);
    w->wants_look = w->is_large;
    w->look_ms = n->now_ms + WARM_LOOK_MS;
}

bool warm_is_needed(struct node *n)
{
    struct warm *w = n->warm;

    if (n->now_ms >= w->look_ms) {
        sizes_read(n);
    }
    return w->is_large && !w->is_warm;
}

bool warm_has(struct node *n, const struct store_span *span)
{
    bool is_needed = warm_is_needed(n);

    return !(span->kind == STORE_SPAN_LOG ? n->warm->is_log_large : is_needed) ||
           n->store->ops->span_is_warm(n->store, span, n->now_ms);
}

static struct store_span *span_copy(const struct store_span *span)
{
    struct store_span *s = kv_mem_zalloc(sizeof *s + span->begin.len + span->end.len);
    uint8_t *bytes;

    if (s == NULL) {
        return NULL;
    }
    bytes = (uint8_t *)(s + 1);
    *s = *span;
    s->next = NULL;
    s->begin.data = bytes;
    s->end.data = bytes + span->begin.len;
    if (span->begin.len > 0) {
        memcpy(bytes, span->begin.data, span->begin.len);
    }
    if (span->end.len > 0) {
        memcpy(bytes + span->begin.len, span->end.data, span->end.len);
    }
    return s;
}

int warm_want(struct node *n, enum warm_queue queue, const struct store_span *span,
              uint64_t *out_ticket)
{
    struct queue *q = &n->warm->queues[queue];
    struct store_span *s = q->wanted - q->done < 8 * step_size(WARM_WAITING_MAX / 8)
                               ? span_copy(span)
                               : NULL;

    if (s == NULL) {
        q->has_refused = true;
        *out_ticket = KV_MIN(q->done + 1, q->wanted) * WARM_QUEUES_COUNT + queue;
        return KV_EBUSY;
    }
    *(q->first == NULL ? &q->first : &q->last->next) = s;
    q->last = s;
    *out_ticket = ++q->wanted * WARM_QUEUES_COUNT + queue;
    return 0;
}

bool warm_is_done(const struct node *n, uint64_t ticket)
{
    return ticket == 0 ||
           ticket / WARM_QUEUES_COUNT <= n->warm->queues[warm_queue_of(ticket)].done;
}

bool warm_is_busy(const struct node *n)
{
    const struct queue *q = &n->warm->queues[WARM_POINTS];

    return q->wanted - q->done >= 4 * step_size(WARM_BUSY / 4);
}

/* ---- jobs ---- */

/* Takes the oldest spans for a job. */
static struct store_span *spans_take(struct queue *q)
{
    struct store_span *first = q->first;
    struct store_span *s = first;
    uint64_t rows = s->rows_max;

    while (s->next != NULL && rows < step_size(WARM_JOB_ROWS)) {
        s = s->next;
        rows += s->rows_max;
    }
    q->first = s->next;
    s->next = NULL;
    return first;
}

void warm_flush(struct node *n)
{
    struct warm *w = n->warm;

    for (int i = 0; i < WARM_QUEUES_COUNT; i++) {
        struct queue *q = &w->queues[i];
        bool looks = i == WARM_SCANS && w->wants_look;

        if (q->is_running || (q->first == NULL && !looks)) {
            continue;
        }
        q->job =
            (struct disk_job){.kind = i == WARM_SCANS ? DISK_WARM_SCAN : DISK_WARM};
        q->job.u.warm.spans = looks ? NULL : spans_take(q);
        w->wants_look = w->wants_look && !looks;
        q->is_running = true;
        disk_submit(n->disk, &q->job);
    }
}

/* The test of a large state is slow, and may take at most a hundredth of the time. But
 * a busy disk also slows it, just when pages are being evicted, so the pause is
 * capped. */
static void looked(struct node *n, const struct disk_job *job)
{
    uint64_t us = job->done_us > job->submit_us ? job->done_us - job->submit_us : 0;

    n->warm->is_warm = job->u.warm.all;
    n->warm->look_ms = n->now_ms + KV_MAX((uint64_t)WARM_LOOK_MS,
                                          KV_MIN(us / 10, n->warm->trust_ms_max));
}

static void group_tell(struct node *n, group_id id)
{
    struct group *g = node_group(n, id);

    if (g != NULL) {
        node_group_touch(n, id);
        group_on_warm(g);
    }
}

void warm_on_job(struct node *n, struct disk_job *job)
{
    struct queue *q =
        &n->warm->queues[job->kind == DISK_WARM_SCAN ? WARM_SCANS : WARM_POINTS];

    KV_ASSERT(job == &q->job);
    KV_ASSERT(q->is_running);
    q->is_running = false;
    if (job->u.warm.spans == NULL) {
        looked(n, job);
        return;
    }
    for (const struct store_span *s = job->u.warm.spans; s != NULL; s = s->next) {
        group_tell(n, s->group);
    }
    for (group_id id = 0; q->has_refused && id < n->groups_cap; id++) {
        group_tell(n, id);
    }
    q->has_refused = false;
    q->done += spans_free(job->u.warm.spans);
    job->u.warm.spans = NULL;
    KV_ASSERT(q->done <= q->wanted);
    warm_flush(n); /* The disk goes on while the loop reads these pages. */
}

void warm_check(const struct warm *w)
{
    for (const struct queue *q = w->queues; q < w->queues + WARM_QUEUES_COUNT; q++) {
        uint64_t count = 0;

        for (const struct store_span *s = q->first; s != NULL; s = s->next) {
            count++;
        }
        for (const struct store_span *s = q->job.u.warm.spans; s != NULL; s = s->next) {
            count++;
        }
        KV_ASSERT(count == q->wanted - q->done);
    }
}
