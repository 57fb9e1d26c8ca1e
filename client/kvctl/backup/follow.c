/* client/kvctl/backup/follow.c - the options and the main loop of a continuous
 * backup. */
#include "client/kvctl/backup/follow.h"

#include <ctype.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/loop.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "common/util/text.h"

enum {
    EVERY_MS = 10 * 1000,
    EVERY_MS_MIN = 100,
    RETRY_US = 200 * 1000,
    CHECK_US = 2000 * 1000,      /* While a mark is overdue. */
    STALL_US = 10 * 1000 * 1000, /* A shorter delay is not reported. */
    WAIT_MS_MAX = 1000,
    GATHER_MS = 5,
    GATHER_BYTES = 32 * 1024, /* Half of what libkv reads at once. */
};

/* ---- reporting ---- */

static struct kv_request point_request(uint64_t point_ms, uint32_t every_ms)
{
    struct kv_request request = kv_request_make(KV_OP_POINT, kv_nil());

    request.lock_token = point_ms;
    request.delta = every_ms;
    return request;
}

static void on_recorded(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct follow *f = ctx;

    (void)client;
    if (r->error == 0) {
        f->has_said_unrecorded = false;
    } else if (ctl_error_is_final(r->error) && !f->has_said_unrecorded) {
        f->has_said_unrecorded = true;
        ctl_say(
            "the cluster did not record the recovery point, so kvctl check will not "
            "show it: %s",
            r->text);
    }
}

static void point_report(struct follow *f)
{
    uint32_t every_ms = f->changes.backup.header.every_ms;
    char time[BACKUP_TIME_BYTES];

    if (f->has_said_stall) {
        ctl_say("continuing with the recovery point %s",
                backup_time_text(f->last_ms, time));
    }
    f->has_said_stall = false;
    f->progress_us = monotonic_us() + (uint64_t)every_ms * US_PER_MS;
    if (f->ctl->format == CTL_JSON) {
        json_t *json = json_object();

        backup_point_json(&f->last, json);
        ctl_json_print(json);
        (void)fflush(stdout);
    }
    /* If this fails, the next point replaces it. */
    (void)!kv_start(f->ctl->client, point_request(f->last_ms, every_ms), on_recorded,
                    f);
}

static void stall_report(struct follow *f)
{
    const char *why = f->stall[0] != '\0' ? f->stall : f->changes.backup.watch_why;

    if (!f->has_said_stall && monotonic_us() > f->progress_us + STALL_US) {
        f->has_said_stall = true;
        ctl_say("the next recovery point is overdue, and kvctl keeps trying: %s. See: "
                "kvctl check",
                why[0] != '\0' ? why : "the watch has not caught up with all groups");
    }
}

/* ---- the steps ---- */

/* True until the base has all pages, and their sources are verified. */
static bool is_scanning(const struct follow *f)
{
    const struct backup *b = &f->base.backup;

    return f->base.is_open && (b->merge.phase != BACKUP_MOMENT || b->sources_count > 0);
}

/* Returns when to ask for the next mark. */
static uint64_t mark_at_us(const struct follow *f)
{
    if (f->mark != MARK_NONE) {
        return UINT64_MAX;
    }
    if (f->base.is_open && !is_scanning(f)) {
        return 0; /* The base needs only a mark to end. */
    }
    return f->changes.is_open ? f->point_at_us : UINT64_MAX;
}

static int cluster_check(struct follow *f)
{
    int status = backup_cluster_read(&f->changes.backup);

    if (status == CTL_OK) {
        status = follow_rollback_check(f);
    }
    f->check_at_us = monotonic_us() + CHECK_US;
    if (status == CTL_OK) {
        f->stall[0] = '\0';
    }
    return status;
}

static int mark_ask(struct follow *f)
{
    uint64_t every_us = (uint64_t)f->changes.backup.header.every_ms * US_PER_MS;
    uint64_t now_us = monotonic_us();
    int status = cluster_check(f);

    if (status != CTL_OK) {
        return status;
    }
    status = backup_errors_check(&f->changes.backup);
    if (status != CTL_OK) {
        return status;
    }
    f->point_at_us = now_us + every_us;
    f->mark = MARK_ASKED;
    f->mark_ends_base = f->base.is_open && !is_scanning(f);
    f->asked_ms = backup_clock_ms(&f->changes.backup.out.clock);
    return follow_watch_start(f);
}

static int mark_take(struct follow *f)
{
    uint64_t link = f->last.link;
    int status = follow_point_write(f);

    f->mark = MARK_NONE;
    if (f->last.link != link) {
        point_report(f);
    } else {
        f->point_at_us = 0;
    }
    return status;
}

static int page_take(struct follow *f)
{
    struct backup *b = &f->base.backup;
    uint64_t began_us = monotonic_us();
    int status;

    if (b->merge.phase != BACKUP_MOMENT) {
        status = backup_page_take(b);
        f->page_at_us = monotonic_us() + backup_pause_us(b, began_us);
    } else {
        status = follow_base_reject(f, backup_sources_poll(b));
        f->page_at_us = monotonic_us() + BACKUP_POLL_US;
    }
    if (status == CTL_OK && !f->changes.is_open) {
        f->progress_us = monotonic_us();
    }
    if (status != CTL_OK) {
        return status;
    }
    return backup_out_write(&b->out, 0);
}

/* Waits for changes, at most until `until_us`. Under load, waking up for each small
 * notification costs more than its changes do, so more of them gather in the socket. */
static void changes_wait(struct follow *f, uint64_t now_us, uint64_t until_us)
{
    uint64_t ms = 0;

    if (!f->is_walking) {
        ms = KV_MIN((until_us - now_us) / US_PER_MS + 1, (uint64_t)WAIT_MS_MAX);
    }
    ctl_loop_turn(f->ctl, ms);
    if (f->mark == MARK_NONE && f->queue.len > 0 && f->queue.len < GATHER_BYTES &&
        ms > GATHER_MS) {
        uv_sleep(GATHER_MS);
    }
}

/* Does the most urgent work, or waits for some. */
static int follow_step(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    int status = backup_errors_check(b);
    uint64_t now_us = monotonic_us(), next_us = mark_at_us(f);

    if (status != CTL_OK) {
        return status;
    }
    status = follow_queue_write(f);
    if (status != CTL_OK) {
        return status;
    }
    if (f->mark == MARK_RECEIVED) {
        return mark_take(f);
    }
    if (now_us < f->retry_at_us) {
        changes_wait(f, now_us, f->retry_at_us);
        return CTL_OK;
    }
    if (follow_clock_is_due(f)) {
        return follow_clock_check(f);
    }
    if (now_us >= f->files_at_us && now_us < next_us) { /* A point checks them too. */
        return follow_files_check(f);
    }
    if (!f->is_stopping && f->pos.len > 0 && follow_base_is_due(f)) {
        return follow_base_begin(f);
    }
    /* The watch stops when its queue is full or it polls. If a mark is due, mark_ask()
     * starts it instead. */
    if (b->watch == NULL && now_us >= b->watch_at_us && now_us < next_us) {
        return follow_watch_start(f);
    }
    /* Even if points are always due, a page comes between them. */
    if (is_scanning(f) && now_us >= f->page_at_us &&
        (now_us < next_us || !f->has_paged)) {
        f->has_paged = true;
        return page_take(f);
    }
    if (now_us >= next_us) {
        f->has_paged = false;
        return mark_ask(f);
    }
    /* A mark may be overdue because the cluster was rolled back or replaced. */
    if (f->mark == MARK_ASKED && now_us >= f->check_at_us) {
        return cluster_check(f);
    }
    changes_wait(f, now_us, is_scanning(f) ? KV_MIN(next_us, f->page_at_us) : next_us);
    return CTL_OK;
}

/* Abandons the position, so that the next step begins a base without change files. */
static void gap_begin(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    char time[BACKUP_TIME_BYTES];

    if (f->is_damaged) {
        ctl_say(
            "error: recent recovery points may be lost; taking a new base. Cause: %s",
            b->watch_why);
    } else if (f->changes.is_open) {
        ctl_say("error: there is a gap after the recovery point %s; taking a new base. "
                "Cause: %s",
                backup_time_text(backup_point_ms(&f->last), time),
                b->watch_error == KV_ERR_COMPACTED
                    ? "the nodes have discarded the later changes, or the cluster was "
                      "rolled back"
                    : b->watch_why);
    } else {
        ctl_say("restarting the base: %s", b->watch_why);
    }
    follow_watch_stop(f);
    follow_files_close(f);
    buf_close(&f->queue);
    b->watch_error = 0;
    f->is_damaged = false;
    f->pos.len = 0;
    f->mark = MARK_NONE;
}

/* Acts on the status of a step. Returns false once the command must end. */
static bool status_take(struct follow *f, int status)
{
    if (status == BACKUP_RESTART) {
        gap_begin(f);
    }
    if (status == BACKUP_RESTART || status == BACKUP_RETRY) {
        f->retry_at_us = monotonic_us() + RETRY_US;
    } else if (f->status == CTL_OK) {
        f->status = status;
    }
    stall_report(f);
    return f->status == CTL_OK;
}

static bool follow_turn(void *ctx)
{
    struct follow *f = ctx;

    if (f->status != CTL_OK) {
        return false;
    }
    return status_take(f, follow_step(f));
}

/* After a signal, makes a point that has every write acknowledged before the signal.
 * Only SIGINT interrupts that, since timeout(1) and shells send other signals twice. */
static void last_point_make(struct follow *f)
{
    uint64_t link = f->last.link, until_us;
    struct ctl *ctl = f->ctl;
    int signal = ctl->ended_by;
    char time[BACKUP_TIME_BYTES];

    follow_base_close(f);
    f->is_stopping = true;
    f->mark = MARK_NONE;
    f->point_at_us = f->retry_at_us = 0;
    /* A request that gets no response must leave time for two more. */
    ctl->timeout_ms = ctl_node_ms(ctl);
    until_us = monotonic_us() + (uint64_t)ctl->timeout_ms * (5 * US_PER_MS / 2);
    ctl->given |= CTL_BIT(FAST);
    while (f->changes.is_open && f->last.link == link && monotonic_us() < until_us) {
        f->status = CTL_OK;
        if (!follow_turn(f) && (ctl->ended_by == 0 || ctl->ended_by == SIGINT)) {
            return;
        }
    }
    backup_time_text(backup_point_ms(&f->last), time);
    if (f->last.link != link) {
        ctl_loop_turn(ctl, 0); /* Sends the point's report. */
        ctl_say("stopped after the recovery point %s", time);
    } else if (f->changes.is_open) {
        ctl_say("warning: stopped without a last recovery point; writes after %s are "
                "not in the backup",
                time);
    } else {
        ctl_say("warning: stopped before the base was complete, so recent writes are "
                "not in the backup");
    }
    ctl->ended_by = signal;
    f->status = CTL_UNKNOWN;
}

/* Verifying and pruning read whole files. The steps continue meanwhile, because the
 * nodes keep the changes only for a while. */
static int follow_run(struct follow *f)
{
    uint64_t pruned_link = f->last.link;

    f->changes.backup.stall = f->stall;
    f->dir.turn = (struct backup_turn){follow_turn, f};
    f->progress_us = monotonic_us();
    f->verify_at_us = f->progress_us + FOLLOW_CHECK_US;
    ctl_loop_hold(f->ctl, true);
    while (follow_turn(f)) {
        f->is_walking = true;
        if (status_take(f, follow_verify(f)) && f->last.link != pruned_link) {
            pruned_link = f->last.link;
            (void)status_take(f, follow_prune(f));
        }
        f->is_walking = false;
    }
    if (f->ctl->ended_by != 0) {
        last_point_make(f);
    }
    ctl_loop_hold(f->ctl, false);
    return f->status;
}

/* ---- the command ---- */

/* True if a duration has the unit M, which is minutes here but months in systemd. */
static bool may_be_months(const char *text)
{
    for (const char *m = text; (m = strchr(m, 'M')) != NULL; m++) {
        if (!isalpha((unsigned char)m[1])) {
            return true;
        }
    }
    return false;
}

static int options_parse(struct follow *f)
{
    const struct ctl *ctl = f->ctl;
    const char *every = ctl->values[CTL_OPT_EVERY],
               *keep = ctl->values[CTL_OPT_KEEP_FOR];
    uint32_t every_ms = EVERY_MS;
    char span[TEXT_AMOUNT_BYTES];

    if (ctl_has(ctl, CTL_OPT_EVERY)) {
        every_ms = ctl_time_parse(every);
    }
    if (every_ms < EVERY_MS_MIN || every_ms > FOLLOW_EVERY_MS_MAX) {
        return ctl_fail(
            CTL_USAGE,
            "--every \"%s\" is not a time from 100ms to 1h; for example: --every 10s",
            every);
    }
    if (ctl_has(ctl, CTL_OPT_KEEP_FOR) &&
        (!backup_duration_parse(keep, &f->keep_ms) || f->keep_ms == 0)) {
        return ctl_fail(
            CTL_USAGE,
            "--keep-for \"%s\" is not a time above 0 in s, m, h, d or w; for example: "
            "--keep-for 7d",
            keep);
    }
    if (f->keep_ms != 0 && may_be_months(keep)) {
        ctl_say(
            "warning: --keep-for \"%s\" could mean minutes or months, so no files are "
            "deleted; write m for minutes, or days such as 90d",
            keep);
        f->keep_ms = 0;
    } else if (f->keep_ms != 0) {
        ctl_say("keeping the recovery points of the last %s",
                text_span(f->keep_ms, span));
    }
    f->changes.backup.header.every_ms = every_ms;
    return CTL_OK;
}

/* Connects, checks the cluster and the user's permissions, and opens the directory. */
static int follow_prepare(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    int status = options_parse(f);

    if (status != CTL_OK) {
        return status;
    }
    status = ctl_loop_open(f->ctl);
    if (status != CTL_OK) {
        return status;
    }
    status = cluster_find(f->ctl, FIND_QUIET, NULL);
    if (status != CTL_OK) {
        return status;
    }
    status = backup_prepare(b);
    if (status != CTL_OK) {
        return status;
    }
    return follow_resume(f, f->ctl->words[0]);
}

int ctl_backup_follow(struct ctl *ctl)
{
    struct follow *f = arena_zalloc(&ctl->arena, sizeof *f);
    struct backup *b;
    int status;

    if (f == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    b = &f->changes.backup;
    f->ctl = b->ctl = ctl;
    f->lock_fd = -1;
    b->out.clock.offset_ms = backup_clock_wall_offset_ms();
    buf_init(&f->chain, BACKUP_WAITING_BYTES_MAX);
    buf_init(&f->queue, BACKUP_WAITING_BYTES_MAX);
    b->filters = json_object();
    b->rows = json_object();
    b->users = json_object();
    b->is_starved = b->filters == NULL || b->rows == NULL || b->users == NULL;
    ctl->is_long_running = true;
    status = follow_prepare(f);
    if (status == CTL_OK) {
        status = follow_run(f);
    }
    follow_watch_stop(f);
    follow_files_close(f);
    backup_dir_close(&f->dir);
    buf_close(&f->chain);
    buf_close(&f->queue);
    json_decref(b->filters);
    json_decref(b->rows);
    json_decref(b->users);
    if (f->lock_fd >= 0) {
        (void)close(f->lock_fd);
    }
    return status;
}

int ctl_backup_unmonitor(struct ctl *ctl)
{
    const struct kv_result *r;
    /* Only the receiving node records this, and tells the nodes that it reaches. */
    int status = cluster_find(ctl, FIND_STATE, NULL);

    if (status != CTL_OK) {
        return status;
    }
    status = ctl_call(ctl, point_request(ctl_clock_ms(), 0), &r);
    if (status != CTL_OK) {
        return status;
    }
    kv_result_free(r);
    if (ctl->format == CTL_JSON) {
        cluster_find_json_print(ctl, json_pack("{sb}", "monitored", false));
    } else {
        printf("The cluster expects no recovery points until it records a new one.\n");
    }
    return CTL_OK;
}
