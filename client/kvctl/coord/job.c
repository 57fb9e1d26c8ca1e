/* client/kvctl/coord/job.c - requests, paging and watches for queues. */
#include "client/kvctl/coord/job.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/page.h"
#include "common/io/monotonic.h"

enum {
    JOB_LEASE_MS_DEFAULT = 30 * 1000,
    JOB_LEASE_MS_MIN = 1000,
    JOB_PAUSE_MS = 200,      /* The first delay before retrying a request. */
    JOB_PAUSE_MS_MAX = 2000, /* The limit of its exponential backoff. */
};

/* ---- opening and closing ---- */

int job_time_option(const struct ctl *ctl, enum ctl_option option, uint32_t least_ms,
                    uint32_t *io)
{
    if (ctl_has(ctl, option)) {
        *io = ctl_time_parse(ctl->values[option]);
        if (*io < least_ms) {
            return ctl_fail(
                CTL_USAGE,
                "\"%s\" is not a duration from %ums to 30d; for example: --%s 10s",
                ctl->values[option], least_ms, ctl_option_syntax[option].name);
        }
    }
    return CTL_OK;
}

int job_name_check(const char *name)
{
    if (!job_name_is_valid(name)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a valid name; use 1 to %d bytes without { or }",
                        name, JOB_NAME_BYTES_MAX);
    }
    return CTL_OK;
}

static bool is_program(const char *file)
{
    struct stat st;

    return stat(file, &st) == 0 && S_ISREG(st.st_mode) && access(file, X_OK) == 0;
}

/* Checked in advance, because a mistyped command would use up the attempts of all
 * jobs. */
static bool command_exists(const char *word)
{
    const char *path = getenv("PATH");
    char file[PATH_MAX];

    if (strchr(word, '/') != NULL) {
        return is_program(word);
    }
    while (path != NULL) {
        size_t len = strcspn(path, ":");

        (void)snprintf(file, sizeof file, "%.*s%s%s", (int)len, path,
                       len > 0 ? "/" : "", word);
        if (is_program(file)) {
            return true;
        }
        if (path[len] == '\0') {
            return false;
        }
        path += len + 1;
    }
    return true; /* execvp() has a default path. */
}

static int options_read(struct jobs *j, int words)
{
    const struct ctl *ctl = j->ctl;

    j->runs_left = UINT64_MAX;
    j->lease.ms = JOB_LEASE_MS_DEFAULT;
    j->command = ctl->words_count > words ? ctl->words + words : NULL;
    if (j->command != NULL && ctl->words_ended != words) {
        return ctl_fail(CTL_USAGE,
                        "the command must follow NAME and --; see: kvctl help %s",
                        ctl->command->name);
    }
    if (j->command != NULL && !command_exists(j->command[0])) {
        return ctl_fail(CTL_USAGE, "cannot run \"%s\": not found or not executable",
                        j->command[0]);
    }
    if (ctl_has(ctl, CTL_OPT_COUNT) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], INT64_MAX, &j->runs_left) ||
         j->runs_left == 0)) {
        return ctl_fail(CTL_USAGE, "--count takes a number of jobs, at least 1");
    }
    return job_time_option(ctl, CTL_OPT_LEASE, JOB_LEASE_MS_MIN, &j->lease.ms);
}

int job_open(struct ctl *ctl, const char *name, int words, struct jobs **out)
{
    struct jobs *j = arena_zalloc(&ctl->arena, sizeof *j);
    int status = job_name_check(name);

    if (j == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    if (status != CTL_OK) {
        return status;
    }
    j->ctl = ctl;
    j->name = name;
    j->operand = ctl_operand(ctl, name);
    status = options_read(j, words);
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_loop_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    status = ctl_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    ctl_variables(ctl, j->variables);
    arena_init(&j->scratch, 16 * 1024, 0);
    *out = j;
    return CTL_OK;
}

void job_watches_stop(struct jobs *j)
{
    for (size_t i = 0; i < JOB_WATCHES; i++) {
        if (j->watches[i].watch != NULL) {
            kv_watch_stop(j->watches[i].watch);
            j->watches[i].watch = NULL;
        }
    }
}

int job_close(struct jobs *j, int status)
{
    job_watches_stop(j);
    arena_close(&j->scratch);
    j->ctl->ended_by = j->signal;
    return status;
}

void job_poll(struct jobs *j, uint64_t ms)
{
    int signal;

    ctl_loop_turn(j->ctl, ms);
    signal = ctl_loop_signal(j->ctl);
    if (signal != 0) {
        j->signal = signal;
        j->signals_count++;
    }
}

void job_pause(struct jobs *j, uint64_t ms)
{
    uint64_t until = monotonic_ms() + ms;

    while (j->signal == 0 && monotonic_ms() < until) {
        job_poll(j, until - KV_MIN(until, monotonic_ms()));
    }
}

/* ---- requests ---- */

static void on_result(struct kv_client *client, const struct kv_result *result,
                      void *ctx)
{
    struct jobs *j = ctx;

    (void)client;
    j->result = kv_result_copy(result);
    uv_stop(ctl_loop_uv(j->ctl));
}

/* Like ctl_wait(), but signals do not interrupt the request, so that a job's state
 * change completes. */
static int call_once(struct jobs *j, struct kv_request request)
{
    for (;;) {
        struct ctl_page page;

        ctl_page_begin(j->ctl, request, &page);
        j->result = NULL;
        j->asked_at = monotonic_ms();
        if (kv_start(j->ctl->client, page.request, on_result, j) != 0) {
            j->is_refused = true;
            return ctl_fail(CTL_USAGE, "%s", kv_last_error(j->ctl->client));
        }
        while (j->result == NULL) {
            job_poll(j, JOB_POLL_MS);
        }
        if (!ctl_page_end(j->ctl, &page, j->result) || j->signal != 0) {
            return CTL_OK;
        }
        kv_result_free(j->result);
    }
}

int job_call(struct jobs *j, struct kv_request request, const struct kv_result **out)
{
    uint64_t pause_ms = JOB_PAUSE_MS;
    int status;

    j->is_unsure = false;
    j->is_refused = false;
    request.deadline_ms = j->ctl->timeout_ms;
    if (request.op != KV_OP_TXN) {
        request.level = KV_LEVEL_LINEARIZABLE; /* Overrides KVCTL_LEVEL. */
    } else if (request.txn->then_count > 0 && ctl_fence(j->ctl, &request) != CTL_OK) {
        return CTL_USAGE;
    }
    status = call_once(j, request);
    while (status == CTL_OK && j->result->error != 0) {
        /* These errors concern the whole run, not this request. */
        bool ends_run = j->result->error == KV_ERR_OTHER_CLUSTER ||
                        (j->result->error == KV_ERR_FENCED && request.fence_token != 0);

        j->is_unsure = j->is_unsure || j->result->outcome == KV_UNKNOWN;
        j->is_refused = !ends_run && ctl_error_is_final(j->result->error);
        if (ends_run || j->is_refused || j->signal != 0 || j->fails_fast ||
            !j->has_answer) {
            status = ctl_result_fail(j->ctl, j->result);
        } else if (pause_ms == JOB_PAUSE_MS) {
            ctl_say_cause(j->result->text, "%s: retrying", j->name);
        }
        kv_result_free(j->result);
        if (status != CTL_OK) {
            return status;
        }
        job_pause(j, pause_ms);
        pause_ms = KV_MIN(2 * pause_ms, (uint64_t)JOB_PAUSE_MS_MAX);
        status = call_once(j, request);
    }
    if (status == CTL_OK) {
        uint64_t took_ms = monotonic_ms() - j->asked_at;

        j->fastest_ms = j->has_answer ? KV_MIN(j->fastest_ms, took_ms) : took_ms;
        j->has_answer = true;
        *out = j->result;
    }
    return status;
}

int job_transact(struct jobs *j, const struct kv_txn *txn, bool *out_succeeded)
{
    const struct kv_result *r = NULL;
    int status = job_call(j, kv_transact(txn), &r);

    *out_succeeded = status == CTL_OK && r->succeeded;
    kv_result_free(r);
    return status;
}

/* ---- pages ---- */

void job_page_close(struct job_page *page)
{
    kv_result_free(page->result);
    kv_mem_free(page->jobs);
    *page = (struct job_page){0};
}

/* Takes the result of a range over one kind of keys. Returns false without memory. */
static bool page_fill(const struct jobs *j, const struct kv_result *r, uint32_t limit,
                      struct job_page *io)
{
    size_t skip = strlen(j->name) + 4; /* {NAME}q/ */

    job_page_close(io);
    io->result = r;
    io->jobs = kv_mem_zalloc((r->items_count + 1) * sizeof *io->jobs);
    if (io->jobs == NULL) {
        return false;
    }
    for (size_t i = 0; i < KV_MIN(r->items_count, (size_t)limit); i++) {
        struct job *job = &io->jobs[io->count];

        job->value = r->items[i].value;
        job->rev = r->items[i].rev;
        if (job_id_read(r->items[i].key, skip, job->id)) {
            io->count++;
        }
    }
    return true;
}

int job_page_read(struct jobs *j, char kind, const char *from, uint32_t limit,
                  struct job_page *io)
{
    char begin[JOB_KEY_BYTES], end[JOB_KEY_BYTES];
    struct kv_request request =
        kv_range(job_key(j->name, kind, from, begin), job_key(j->name, kind, "g", end));

    KV_ASSERT(limit > 0 && limit <= JOB_PAGE_MAX);
    request.limit = limit;
    do {
        const struct kv_result *r = NULL;
        int status = job_call(j, request, &r);

        if (status != CTL_OK) {
            job_page_close(io);
            return status;
        }
        if (!page_fill(j, r, limit, io)) {
            return ctl_fail(CTL_DATA, "out of memory");
        }
        request.key = r->next;
    } while (io->count == 0 && io->result->more);
    return CTL_OK;
}

static void on_ahead(struct kv_client *client, const struct kv_result *result,
                     void *ctx)
{
    struct job_ahead *ahead = ctx;

    (void)client;
    ahead->is_pending = false;
    if (ahead->is_wanted) {
        ahead->result = kv_result_copy(result);
        uv_stop(ctl_loop_uv(ahead->jobs->ctl));
    }
}

void job_ahead_drop(struct job_ahead *ahead)
{
    kv_result_free(ahead->result);
    ahead->result = NULL;
    ahead->is_wanted = false;
}

void job_ahead_ask(struct jobs *j, char kind, const char *from, uint32_t limit,
                   struct job_ahead *io)
{
    char begin[JOB_KEY_BYTES], end[JOB_KEY_BYTES];
    struct kv_request request =
        kv_range(job_key(j->name, kind, from, begin), job_key(j->name, kind, "g", end));

    job_ahead_drop(io);
    if (io->is_pending) {
        return;
    }
    request.limit = limit;
    request.level = KV_LEVEL_LINEARIZABLE;
    request.deadline_ms = j->ctl->timeout_ms;
    io->jobs = j;
    ctl_page_begin(j->ctl, request, &io->page);
    io->is_pending = kv_start(j->ctl->client, io->page.request, on_ahead, io) == 0;
    io->is_wanted = io->is_pending;
}

bool job_ahead_take(struct job_ahead *ahead, struct job_page *io_page)
{
    struct jobs *j = ahead->jobs;
    const struct kv_result *r;

    while (ahead->is_wanted && ahead->is_pending && j->signal == 0) {
        job_poll(j, JOB_POLL_MS);
    }
    r = ahead->result;
    if (r == NULL || ctl_page_end(j->ctl, &ahead->page, r) || r->error != 0) {
        job_ahead_drop(ahead);
        return false;
    }
    ahead->result = NULL;
    ahead->is_wanted = false;
    if (!page_fill(j, r, ahead->page.request.limit, io_page)) {
        return false;
    }
    return io_page->count > 0 || !r->more;
}

void job_print(const struct ctl *ctl, const struct job *job)
{
    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_set(out, "job", json_string(job->id));
        ctl_json_bytes(out, "value", job->value);
        ctl_json_print(out);
    } else {
        printf("%s\t", job->id);
        ctl_print_escaped(job->value);
        (void)fputc('\n', stdout);
    }
}

/* ---- waiting ---- */

/* Prints why a watch has ended, and returns the exit status. */
static int watch_fail(const struct jobs *j, const struct kv_watch_batch *batch)
{
    if (batch->error == KV_ERR_OTHER_CLUSTER) {
        return ctl_other_cluster_fail();
    }
    return ctl_fail(batch->error == KV_ERR_DENIED ? CTL_AUTH : CTL_REFUSED,
                    "%s: watch: %s", j->name, ctl_advice(j->ctl, batch->text));
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct job_watch *w = ctx;
    struct jobs *j = w->jobs;
    char id[JOB_ID_BYTES];

    (void)client;
    (void)watch;
    if (batch->error != 0) {
        w->watch = NULL;
        j->is_woken = true;
        if (batch->error != KV_ERR_COMPACTED && j->watch_status == CTL_OK) {
            j->watch_status = watch_fail(j, batch);
        }
    } else if (!w->has_begun && batch->text[0] == '\0') {
        w->has_begun = true; /* The watch has missed earlier changes, so rescan. */
        j->is_woken = true;
        j->from[0] = '\0';
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        j->is_woken = true;
        if (job_id_read(batch->events[i].key, strlen(j->name) + 4, id) &&
            strcmp(id, j->from) < 0) {
            memcpy(j->from, id, sizeof id);
        }
    }
    if (j->is_woken) {
        uv_stop(ctl_loop_uv(j->ctl));
    }
}

static int watch_start(struct jobs *j, struct job_watch *w, char kind)
{
    struct kv_watch_options o;
    char prefix[JOB_KEY_BYTES];

    if (kind == 0 || w->watch != NULL || j->watch_status != CTL_OK) {
        return j->watch_status;
    }
    *w = (struct job_watch){.jobs = j};
    kv_watch_options_init(&o);
    o.what = KV_WATCH_PREFIX;
    o.key = job_key(j->name, kind, "", prefix);
    o.only = kind == 'q' ? KV_WATCH_PUTS : KV_WATCH_DELETES;
    o.callback = on_batch;
    o.ctx = w;
    if (kv_watch_start(j->ctl->client, &o, &w->watch) != 0) {
        return ctl_fail(CTL_DATA, "watch: %s", kv_last_error(j->ctl->client));
    }
    return CTL_OK;
}

int job_wait(struct jobs *j, char kind, uint64_t ms)
{
    uint64_t until = monotonic_ms() + ms;
    int status = watch_start(j, &j->watches[0], 'q');

    if (status == CTL_OK) {
        status = watch_start(j, &j->watches[1], kind);
    }
    while (status == CTL_OK && !j->is_woken && j->signal == 0 &&
           monotonic_ms() < until) {
        job_poll(j, until - KV_MIN(until, monotonic_ms()));
    }
    if (!j->is_woken && ms > 0) {
        j->from[0] = '\0';
    }
    j->is_woken = false;
    if (status != CTL_OK) {
        return status;
    }
    return j->watch_status;
}
