/* client/kvctl/coord/queue_line.c - assigns each ready job to one idle worker. */
#include "client/kvctl/coord/queue_line.h"

#include <stdio.h>
#include <uv.h>

#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"

enum {
    /* One step of the timeout for another worker's claim lasts LINE_STEP_MS plus the
     * time of LINE_STEP_REQUESTS requests: the event, two reads and the claim. */
    LINE_STEP_MS = 100,
    LINE_STEP_REQUESTS = 4,
    LINE_STEPS_MAX = 6,
    /* After this many scans in a row the queue has a backlog. The worker then uses
     * job_wait(), whose watches do not receive the claims of all other workers. */
    LINE_BUSY_ROUNDS_MAX = 4,
    /* Announcements within this time share the log entry that expires the key. */
    LINE_KEY_TTL_MS = 100,
};

/* ---- jobs of other workers ---- */

static uint32_t assigned_find(const struct queue_line *line, const char *id)
{
    uint32_t at = 0;

    while (at < line->assigned_count && strcmp(line->assigned[at].id, id) != 0) {
        at++;
    }
    return at;
}

bool queue_line_is_assigned(const struct queue_line *line, const char *id)
{
    return assigned_find(line, id) < line->assigned_count;
}

uint64_t queue_line_overdue_at(const struct queue_line *line)
{
    uint64_t step_ms = LINE_STEP_MS + LINE_STEP_REQUESTS * line->jobs->fastest_ms;
    uint32_t steps = 1;

    if (line->assigned_count == 0) {
        return UINT64_MAX;
    }
    for (uint32_t ahead = line->length - line->position;
         ahead > 0 && steps < LINE_STEPS_MAX; ahead /= 4) {
        steps++;
    }
    return line->assigned[0].ready_at + steps * step_ms;
}

/* ---- events ---- */

/* Removes the first `count` workers. Returns true if this worker was among them. */
static bool line_remove(struct queue_line *line, uint64_t count)
{
    line->length -= (uint32_t)KV_MIN(count, (uint64_t)line->length);
    if (line->position <= line->length) {
        return false;
    }
    line->position = 0;
    line->is_announced = false;
    return true;
}

static void on_announcement(struct queue_line *line, struct kv_view value)
{
    uint64_t leaving = job_number_read(value);
    bool is_own = value.len > 0 && value.len == strlen(line->joining) &&
                  memcmp(value.data, line->joining, value.len) == 0;

    if (leaving > 0) {
        if (line_remove(line, leaving)) {
            line->jobs->is_woken = true;
        }
    } else if (!is_own) {
        line->length++;
    } else if (line->position == 0) {
        line->position = ++line->length;
    }
}

static void own_job_set(struct queue_line *line, const char *id,
                        const struct kv_event *e)
{
    memcpy(line->own_job, id, sizeof line->own_job);
    line->own_rev = 0;
    if (e->type == KV_EVENT_PUT && e->value.data != NULL &&
        e->value.len <= sizeof line->own_value) {
        line->own_rev = e->rev;
        line->own_value_len = e->value.len;
        memcpy(line->own_value, e->value.data, e->value.len);
    }
}

/* `e` has put the job, or has deleted its lease. */
static void on_ready(struct queue_line *line, const char *id, const struct kv_event *e,
                     uint64_t now_ms)
{
    struct jobs *j = line->jobs;
    bool is_empty = line->length == 0;

    if (strcmp(id, j->from) < 0) {
        memcpy(j->from, id, sizeof j->from);
    }
    if (line_remove(line, 1)) {
        if (line->is_blocked && !j->is_woken) { /* Else an older job may be ready. */
            own_job_set(line, id, e);
        }
        j->is_woken = true;
    } else if (is_empty || line->assigned_count == QUEUE_LINE_ASSIGNED_MAX) {
        j->is_woken = true;
    } else {
        struct queue_line_job *job = &line->assigned[line->assigned_count++];

        memcpy(job->id, id, sizeof job->id);
        job->ready_at = now_ms;
    }
}

/* The job was claimed or deleted. */
static void on_taken(struct queue_line *line, const char *id)
{
    uint32_t at = assigned_find(line, id);

    if (at < line->assigned_count) {
        line->assigned_count--;
        memmove(&line->assigned[at], &line->assigned[at + 1],
                (line->assigned_count - at) * sizeof line->assigned[0]);
    }
    if (strcmp(line->own_job, id) == 0) {
        line->own_job[0] = '\0';
    }
}

void queue_line_apply(struct queue_line *line, const struct kv_event *events,
                      size_t count, uint64_t now_ms)
{
    struct jobs *j = line->jobs;
    size_t skip = strlen(j->name) + 4; /* {NAME}q/ */
    char id[JOB_ID_BYTES], deleted[JOB_ID_BYTES] = "";

    for (const struct kv_event *e = events; e < events + count; e++) {
        const char *key = e->key.data;
        bool is_put = e->type == KV_EVENT_PUT;

        if (is_put && e->key.len == strlen(line->key) &&
            memcmp(key, line->key, e->key.len) == 0) {
            on_announcement(line, e->value);
        }
        if (!job_id_read(e->key, skip, id) || key[skip - 1] != '/') {
            continue;
        }
        if (key[skip - 2] == 'q' && is_put) {
            deleted[0] = '\0';
            on_ready(line, id, e, now_ms);
        } else if (key[skip - 2] == 'q') {
            memcpy(deleted, id, sizeof deleted);
            on_taken(line, id);
            if (ctl_has(j->ctl, CTL_OPT_DRAIN)) { /* It may be the last job. */
                j->is_woken = true;
            }
        } else if (key[skip - 2] == 'w' && is_put) {
            on_taken(line, id);
        } else if (key[skip - 2] == 'w' && strcmp(id, deleted) != 0) {
            on_ready(line, id, e, now_ms); /* A completion deletes q/ID before w/ID. */
        }
    }
}

/* ---- the watch ---- */

void queue_line_stop(struct queue_line *line)
{
    if (line->watch != NULL) {
        kv_watch_stop(line->watch);
    }
    line->watch = NULL;
    line->has_begun = false;
    line->is_announced = false;
    line->length = 0;
    line->position = 0;
    line->assigned_count = 0;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct queue_line *line = ctx;
    struct jobs *j = line->jobs;

    (void)client;
    (void)watch;
    if (batch->error != 0) {
        /* A user may be allowed to watch only q/ and w/. If the error also concerns
         * those watches, job_wait() reports it. */
        line->is_refused = batch->error != KV_ERR_COMPACTED;
        line->watch = NULL;
        queue_line_stop(line);
        j->is_woken = true;
    } else if (!line->has_begun && batch->text[0] == '\0') {
        line->has_begun = true; /* The watch has missed earlier changes, so rescan. */
        j->is_woken = true;
        j->from[0] = '\0';
    }
    if (batch->events_count > 0) {
        queue_line_apply(line, batch->events, batch->events_count, monotonic_ms());
    }
    uv_stop(ctl_loop_uv(j->ctl));
}

/* Two watches would not order the changes of q/ and w/, so one covers both. */
static int line_start(struct queue_line *line)
{
    struct jobs *j = line->jobs;
    char begin[JOB_KEY_BYTES], end[JOB_KEY_BYTES];
    struct kv_watch_options o;
    uint32_t jitter;

    if (line->joining[0] == '\0') {
        int status = job_proof_generate(j, 0, &jitter);

        if (status != CTL_OK) {
            return status;
        }
        memcpy(line->joining, j->lease.proof, sizeof line->joining);
        (void)job_key(j->name, 'w', "idle", line->key);
    }
    job_watches_stop(j);
    kv_watch_options_init(&o);
    o.what = KV_WATCH_RANGE;
    o.key = job_key(j->name, 'q', "", begin);
    o.end = job_key(j->name, 'w', "j", end); /* After all IDs and "idle". */
    o.callback = on_batch;
    o.ctx = line;
    if (kv_watch_start(j->ctl->client, &o, &line->watch) != 0) {
        return ctl_fail(CTL_DATA, "watch: %s", kv_last_error(j->ctl->client));
    }
    return CTL_OK;
}

/* ---- announcements ---- */

static struct kv_txn_op announcement(const struct queue_line *line, const char *value)
{
    return (struct kv_txn_op){.op = KV_OP_PUT,
                              .key = kv_str(line->key),
                              .value = kv_str(value),
                              .ttl_ms = LINE_KEY_TTL_MS};
}

bool queue_line_leave(struct queue_line *line, struct kv_txn_op *out_put)
{
    if (line->position == 0) {
        return false;
    }
    (void)snprintf(line->leaving, sizeof line->leaving, "%u",
                   line->length - line->position + 1);
    *out_put = announcement(line, line->leaving);
    return true;
}

/* The watch reports success. After a failure the worker acts as the last in line. */
static void on_joined(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    (void)client;
    (void)r;
    (void)ctx;
}

static int line_join(struct queue_line *line)
{
    struct ctl *ctl = line->jobs->ctl;
    const struct kv_txn_op put = announcement(line, line->joining);
    const struct kv_txn txn = {.then = &put, .then_count = 1};
    struct kv_request request = kv_transact(&txn);
    int status = ctl_fence(ctl, &request);

    if (status != CTL_OK) {
        line->is_announced = false;
        return status;
    }
    request.deadline_ms = ctl->timeout_ms;
    line->is_announced = kv_start(ctl->client, request, on_joined, NULL) == 0;
    return CTL_OK;
}

/* ---- waiting ---- */

int queue_line_wait(struct queue_line *line, uint64_t ms)
{
    struct jobs *j = line->jobs;
    uint64_t poll_at = monotonic_ms() + ms;
    int status = CTL_OK;

    if (ms > 0) {
        line->busy_rounds = 0;
    } else {
        line->busy_rounds =
            KV_MIN(line->busy_rounds, (uint32_t)LINE_BUSY_ROUNDS_MAX) + 1;
    }
    if (line->is_refused || line->busy_rounds > LINE_BUSY_ROUNDS_MAX) {
        queue_line_stop(line);
        return job_wait(j, 'w', ms);
    }
    if (line->watch == NULL) {
        status = line_start(line);
    }
    if (status == CTL_OK && ms > 0 && line->has_begun && !line->is_announced &&
        !j->is_woken) {
        status = line_join(line);
    }
    line->is_blocked = true;
    while (status == CTL_OK && !j->is_woken && j->signal == 0) {
        uint64_t until = KV_MIN(poll_at, queue_line_overdue_at(line));
        uint64_t now = monotonic_ms();

        if (now >= until) {
            break;
        }
        job_poll(j, until - now);
    }
    line->is_blocked = false;
    /* Another worker has not claimed its job in time, so the next scan considers all
     * jobs. */
    if (monotonic_ms() >= queue_line_overdue_at(line)) {
        line->assigned_count = 0;
        j->from[0] = '\0';
    } else if (!j->is_woken && ms > 0) {
        line->is_announced = line->position > 0; /* Repeat a failed announcement. */
        j->from[0] = '\0';
    }
    j->is_woken = false;
    return status;
}
