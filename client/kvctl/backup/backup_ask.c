/* client/kvctl/backup/backup_ask.c - a backup's requests, retries and throttling. Every
 * wait keeps the watch and the output running. */
#include <stdio.h>

#include "client/kvctl/backup/backup_take.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    /* The pause after a page, as a multiple of the page's duration. */
    ASK_PAUSE_PAGES = 6,
    ASK_PAUSE_US_MAX = 1000 * 1000,
    ASK_TIMEOUTS = 3, /* A request is retried for this multiple of --timeout. */
    ASK_RETRY_US = 100 * 1000,
    ASK_WATCH_MS = 20000, /* A watch leaves a partitioned node within this time. */
    ASK_WAITING_BYTES = 1024 * 1024, /* The scan waits while more is buffered. */
    ASK_POLL_MS = 100,
    ASK_PIPE_MS = 5,
};

int backup_denied(const struct backup *b, const char *what)
{
    const char *name = kv_user(b->ctl->client);

    if (name[0] == '\0') {
        return ctl_fail(CTL_AUTH,
                        "DENIED a backup needs %s, which requires a login. See: kvctl "
                        "help login",
                        what);
    }
    return ctl_fail(CTL_AUTH,
                    "DENIED a backup needs %s, which user %s lacks; grant it with: "
                    "kvctl user allow %s read,watch: admin",
                    what, name, ctl_quoted(b->ctl, name));
}

int backup_other_cluster(const struct backup *b)
{
    return ctl_fail(
        CTL_CONNECT,
        "the endpoints now belong to another cluster than %016llx, for example after a "
        "restore. The recovery points are intact; back up the new cluster to another "
        "directory",
        (unsigned long long)b->header.cluster);
}

int backup_errors_check(struct backup *b)
{
    const struct kv_result failed = {.op = KV_OP_RANGE,
                                     .error = b->watch_error,
                                     .outcome = KV_NOT_DONE,
                                     .text = b->watch_why,
                                     .sendings = 1,
                                     .endpoint = ""};

    b->ctl->ended_by = ctl_loop_signal(b->ctl);
    if (b->ctl->ended_by != 0) {
        return CTL_UNKNOWN;
    }
    if (b->is_starved || b->merge.held.error != 0) {
        return ctl_fail(
            CTL_DATA,
            "out of memory for the changes made during the backup; the backup is "
            "incomplete");
    }
    if (b->watch_error == KV_ERR_OTHER_CLUSTER && b->stall != NULL) {
        return backup_other_cluster(b);
    }
    if (b->watch_error == KV_ERR_DENIED) {
        return backup_denied(b, "permission to watch all keys");
    }
    if (b->watch_error == KV_ERR_COMPACTED) {
        /* The nodes no longer have the changes that the watch has missed. */
        return BACKUP_RESTART;
    }
    if (b->watch_error != 0) {
        return ctl_result_fail(b->ctl, &failed);
    }
    return CTL_OK;
}

/* Writes buffered output and runs the event loop for at most `ms`. */
static int loop_step(struct backup *b, uint64_t ms)
{
    int status = backup_out_write(&b->out, (int)KV_MIN(ms, (uint64_t)ASK_PIPE_MS));

    if (status != CTL_OK) {
        return status;
    }
    ctl_loop_turn(b->ctl, backup_out_waiting(&b->out) > 0 ? 0 : ms);
    return backup_errors_check(b);
}

int backup_pause(struct backup *b, uint64_t *io_us)
{
    uint64_t until_us = monotonic_us() + *io_us;
    int status = CTL_OK;

    while (status == CTL_OK && *io_us >= US_PER_MS) {
        status = loop_step(b, *io_us / US_PER_MS);
        *io_us = until_us - KV_MIN(until_us, monotonic_us());
    }
    return status;
}

int backup_drain(struct backup *b, size_t to_bytes)
{
    int status = backup_out_write(&b->out, 0);

    while (status == CTL_OK && backup_out_waiting(&b->out) > to_bytes) {
        status = loop_step(b, ASK_PIPE_MS);
    }
    return status;
}

uint64_t backup_pause_us(const struct backup *b, uint64_t began_us)
{
    if (ctl_has(b->ctl, CTL_OPT_FAST)) {
        return 0;
    }
    return KV_MIN(ASK_PAUSE_PAGES * (monotonic_us() - began_us),
                  (uint64_t)ASK_PAUSE_US_MAX);
}

int backup_pace(struct backup *b, uint64_t began_us)
{
    int status;

    b->pause_us += backup_pause_us(b, began_us);
    status = backup_pause(b, &b->pause_us);
    if (status != CTL_OK) {
        return status;
    }
    return backup_drain(b, ASK_WAITING_BYTES);
}

static bool is_transient(int error)
{
    return error == KV_ERR_TIMEOUT || error == KV_ERR_NO_LEADER ||
           error == KV_ERR_NOT_LEADER || error == KV_ERR_BUSY ||
           error == KV_ERR_CLOSED || error == KV_ERR_CONNECT;
}

/* Reports a failed request. After a timeout, looks for a group without a leader to name
 * as the cause. */
static int fail(struct backup *b, const struct kv_result *failed)
{
    const struct kv_result *r = NULL;
    struct kv_request request = kv_status();
    uint32_t group = 0;

    request.deadline_ms = ctl_node_ms(b->ctl);
    if (failed->error == KV_ERR_TIMEOUT && failed->op != KV_OP_STATUS) {
        int status = ctl_loop_call(b->ctl, request, &r);
        bool is_reliable;

        if (status != CTL_OK) {
            return status;
        }
        /* A cut-off node cannot know whether a group has a leader. */
        is_reliable = r->error == 0 && !r->cluster->is_cut_off;
        for (size_t i = 0; is_reliable && i < r->cluster->groups_count; i++) {
            const struct kv_group *g = &r->cluster->groups[i];

            if (group == 0 && g->leader == 0) {
                group = g->id;
            }
        }
        kv_result_free(r);
    }
    if (group == 0) {
        return ctl_result_fail(b->ctl, failed);
    }
    return ctl_fail(CTL_REFUSED,
                    "group %u has no leader, and a backup needs all groups; check "
                    "that a majority of its nodes is up: kvctl status",
                    group);
}

/* A continuous backup retries without a limit, between its other work. */
static int continuous_fail(struct backup *b, const struct kv_result *failed)
{
    if (failed->error == KV_ERR_OTHER_CLUSTER) {
        return backup_other_cluster(b);
    }
    if (ctl_error_is_final(failed->error)) {
        return ctl_result_fail(b->ctl, failed);
    }
    (void)snprintf(b->stall, BACKUP_WHY_BYTES, "%s", failed->text);
    return BACKUP_RETRY;
}

int backup_ask(struct backup *b, struct kv_request request, int expected,
               const struct kv_result **out)
{
    uint64_t until_us =
        monotonic_us() + (uint64_t)b->ctl->timeout_ms * US_PER_MS * ASK_TIMEOUTS;
    int status = CTL_OK;

    request.deadline_ms =
        KV_MIN(request.deadline_ms + b->ctl->timeout_ms, (uint32_t)KV_OPTION_MS_MAX);
    while (status == CTL_OK) {
        uint64_t pause_us = ASK_RETRY_US;

        status = ctl_wait(b->ctl, request, out);
        if (status != CTL_OK || (*out)->error == 0 || (*out)->error == expected) {
            return status;
        }
        if (request.op == KV_OP_MOMENT && (*out)->error == KV_ERR_COMPACTED) {
            (void)snprintf(b->watch_why, sizeof b->watch_why, BACKUP_MOVED);
            kv_result_free(*out);
            return BACKUP_RESTART;
        }
        if (b->stall != NULL) {
            status = continuous_fail(b, *out);
        } else if (b->has_started && is_transient((*out)->error) &&
                   monotonic_us() < until_us) {
            status = backup_pause(b, &pause_us);
        } else {
            status = fail(b, *out);
        }
        kv_result_free(*out);
    }
    return status;
}

int backup_watch_wait(struct backup *b, enum backup_phase phase)
{
    uint64_t wait_us_max = ((uint64_t)b->ctl->timeout_ms + ASK_WATCH_MS) * US_PER_MS;
    uint64_t until_us = monotonic_us() + wait_us_max;
    int status = CTL_OK;

    while (status == CTL_OK && b->merge.phase == phase) {
        uint64_t lines = b->writer.tally.lines;

        if (monotonic_us() > until_us) {
            return ctl_fail(
                CTL_REFUSED,
                "the backup's watch makes no progress%s%s. The backup is incomplete; "
                "see: kvctl status",
                b->watch_why[0] != '\0' ? ": " : "", b->watch_why);
        }
        status = loop_step(b, ASK_POLL_MS);
        if (b->writer.tally.lines > lines) {
            until_us = monotonic_us() + wait_us_max;
        }
    }
    return status;
}
