/* server/warm.c - what waits for the reading thread, in the order of its numbers.
 *
 *   wanted ──turn end──► in the job ──► done: the number moves on
 *      └── waits while another job is under way
 */
#include "server/warm.h"

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "server/env.h"
#include "server/group/group.h"
#include "server/node.h"

struct warm {
    struct disk_job job;
    bool is_running;
    struct disk_span *first, *last; /* Oldest first; those of the job are not in it. */
    uint64_t wanted;                /* Number of the last one. */
    uint64_t done;                  /* All up to here are back. */
    bool is_large;                  /* The state may not be in memory, */
    bool is_warm;                   /* but all of it was when it was looked at. */
    bool wants_look;                /* That is due again. */
    uint64_t look_ms;               /* When. */
};

/* ---- life ---- */

int warm_new(struct node *n, struct warm **out)
{
    (void)n;
    *out = kv_mem_zalloc(sizeof **out);
    return *out == NULL ? KV_ENOMEM : 0;
}

/* Frees a list; returns how many there were. */
static uint64_t spans_free(struct disk_span *s)
{
    uint64_t count = 0;

    while (s != NULL) {
        struct disk_span *next = s->next;

        kv_mem_free(s);
        s = next;
        count++;
    }
    return count;
}

void warm_free(struct warm *w)
{
    if (w == NULL) {
        return;
    }
    (void)spans_free(w->first);
    (void)spans_free(w->job.u.warm.spans);
    kv_mem_free(w);
}

/* ---- wanting ---- */

bool warm_is_needed(struct node *n)
{
    struct warm *w = n->warm;
    struct store_stats st;

    if (n->now_ms >= w->look_ms) {
        memset(&st, 0, sizeof st);
        n->store->ops->stats(n->store, &st);
        w->is_large = st.state_bytes >= n->config.cold_bytes_min;
        w->wants_look = w->is_large;
        w->look_ms = n->now_ms + WARM_LOOK_MS;
    }
    return w->is_large && !w->is_warm;
}

int warm_want(struct node *n, struct store_span *span, uint64_t *out_number)
{
    struct warm *w = n->warm;
    struct disk_span *s;

    *out_number = 0;
    span->missing = 0;
    if (n->store->ops->span_is_warm(n->store, span, n->now_ms)) {
        return 0;
    }
    if (w->wanted - w->done >= WARM_WAITING_MAX) {
        return KV_EBUSY;
    }
    s = kv_mem_zalloc(sizeof *s + span->begin.len + span->end.len);
    if (s == NULL) {
        return KV_EBUSY;
    }
    s->span = *span;
    s->span.begin = kv_bytes(s->bytes, span->begin.len);
    s->span.end = kv_bytes(s->bytes + span->begin.len, span->end.len);
    if (span->begin.len > 0) {
        memcpy(s->bytes, span->begin.data, span->begin.len);
    }
    if (span->end.len > 0) {
        memcpy(s->bytes + span->begin.len, span->end.data, span->end.len);
    }
    if (w->first == NULL) {
        w->first = s;
    } else {
        w->last->next = s;
    }
    w->last = s;
    *out_number = ++w->wanted;
    return 0;
}

bool warm_is_done(const struct node *n, uint64_t number)
{
    return number <= n->warm->done;
}

bool warm_is_busy(const struct node *n)
{
    return n->warm->wanted - n->warm->done >= WARM_BUSY;
}

/* ---- the job ---- */

/* Takes the oldest spans for a job, up to its rows. */
static struct disk_span *spans_take(struct warm *w)
{
    struct disk_span *first = w->first;
    struct disk_span *s = first;
    uint64_t rows;

    if (s == NULL) {
        return NULL;
    }
    rows = s->span.rows_max;
    while (s->next != NULL && rows < step_size(WARM_JOB_ROWS)) {
        s = s->next;
        rows += s->span.rows_max;
    }
    w->first = s->next;
    s->next = NULL;
    return first;
}

void warm_flush(struct node *n)
{
    struct warm *w = n->warm;

    if (w->is_running || (w->first == NULL && !w->wants_look)) {
        return;
    }
    w->job = (struct disk_job){.kind = DISK_WARM};
    w->job.u.warm.spans = spans_take(w);
    w->job.u.warm.look = w->job.u.warm.spans == NULL;
    w->wants_look = w->wants_look && !w->job.u.warm.look;
    w->is_running = true;
    disk_submit(n->disk, &w->job);
}

/* The larger the state, the longer that took: a hundredth of the time at most. */
static void looked(struct node *n, const struct disk_job *job)
{
    uint64_t us = job->done_us > job->submit_us ? job->done_us - job->submit_us : 0;

    n->warm->is_warm = job->u.warm.all;
    n->warm->look_ms = n->now_ms + KV_MAX((uint64_t)WARM_LOOK_MS, us / 10);
}

void warm_on_job(struct node *n, struct disk_job *job)
{
    struct warm *w = n->warm;

    KV_ASSERT(job == &w->job && w->is_running);
    w->is_running = false;
    if (job->u.warm.look) {
        looked(n, job);
    }
    for (const struct disk_span *s = job->u.warm.spans; s != NULL; s = s->next) {
        struct group *g = node_group(n, s->span.group);

        if (g != NULL) {
            node_group_touch(n, s->span.group);
            group_on_warm(g);
        }
    }
    w->done += spans_free(job->u.warm.spans);
    job->u.warm.spans = NULL;
    KV_ASSERT(w->done <= w->wanted);
}

void warm_check(const struct warm *w)
{
    uint64_t count = 0;

    for (const struct disk_span *s = w->first; s != NULL; s = s->next) {
        count++;
    }
    for (const struct disk_span *s = w->job.u.warm.spans; s != NULL; s = s->next) {
        count++;
    }
    KV_ASSERT(count == w->wanted - w->done);
}
