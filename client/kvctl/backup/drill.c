/* client/kvctl/backup/drill.c - `backup drill`: tests a backup by restoring it into a
 * temporary local node.
 *
 * A drill needs no cluster, and contacts the user's cluster only to record that it
 * succeeded. The node admits only this kvctl. User rows are validated but not
 * restored, so the backup's credentials do not work there either. */
#include <stdio.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/notes.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/local.h"
#include "client/kvctl/core/loop.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"

enum {
    DRILL_TIMEOUT_MS = 60 * 1000, /* Per request to the temporary node. */
    DRILL_SPACE = 3, /* Multiple of the backup's size, for log, state and reserve. */
    MB = 1000 * 1000,
};

struct drill {
    struct ctl *ctl;
    struct ctl own; /* For the user's cluster; `ctl` points to the temporary node. */
    struct source source;
    struct putter putter;
    struct local local;
    uint64_t keys;
};

static int space_check(const struct drill *d)
{
    uint64_t wanted = DRILL_SPACE * d->source.bytes;
    struct statvfs about;
    uint64_t has;

    if (statvfs(d->local.directory, &about) != 0) {
        return CTL_OK; /* The node will report a full disk. */
    }
    has = (uint64_t)about.f_bavail * about.f_frsize;
    if (has < wanted) {
        return ctl_fail(CTL_REFUSED,
                        "a drill of %s needs %llu MB in %s, but only %llu MB are free. "
                        "Set TMPDIR to a directory with more space",
                        d->source.name, (unsigned long long)wanted / MB + 1,
                        source_dir(), (unsigned long long)has / MB);
    }
    return CTL_OK;
}

static int node_fill(struct drill *d)
{
    struct ctl *ctl = d->ctl;
    int status = space_check(d);

    if (status != CTL_OK) {
        return status;
    }
    status = local_run(&d->local);
    if (status != CTL_OK) {
        return status;
    }
    local_point(&d->local, ctl);
    if (!ctl_has(ctl, CTL_OPT_TIMEOUT)) {
        ctl->timeout_ms = DRILL_TIMEOUT_MS;
    }
    status = ctl_open(ctl);
    if (status != CTL_OK) {
        return status;
    }
    return restore_fill(&d->putter, &d->source, false, &d->keys);
}

/* Records the drill in the backup's cluster. Stays silent if the endpoints are
 * unreachable or belong to another cluster. */
static bool note_leave(struct drill *d)
{
    struct kv_request request = kv_status();
    const struct kv_result *r;
    bool is_its, is_noted = false;

    if (d->own.endpoints == NULL || ctl_open(&d->own) != CTL_OK) {
        return false;
    }
    request.deadline_ms = d->own.timeout_ms;
    r = kv_wait(d->own.client, request);
    is_its = r->error == 0 && r->cluster->id == d->source.header.cluster;
    kv_result_free(r);
    if (!is_its) {
        return false;
    }
    if (ctl_note(&d->own, "drill", ctl_clock_ms(), &is_noted) != CTL_OK) {
        return false;
    }
    return is_noted;
}

static void report(struct drill *d, const char *directory, uint64_t took_ms,
                   bool is_gone)
{
    bool is_noted = note_leave(d);

    putter_warn(&d->putter);
    if (d->ctl->format == CTL_JSON) {
        json_t *json = json_pack("{sI sI si sb sb}", "keys", (json_int_t)d->keys,
                                 "took_ms", (json_int_t)took_ms, "users",
                                 (int)restore_users_count(&d->source), "equal", true,
                                 "noted", is_noted);

        source_time_json(&d->source, json);
        ctl_json_print(json);
        return;
    }
    printf("restored into a temporary node in %s: %s in %llu s, read back and "
           "verified.%s\n",
           ctl_escape(d->ctl, kv_str(directory)), restore_count(d->ctl, d->keys, "key"),
           (unsigned long long)(took_ms + MS_PER_S / 2) / MS_PER_S,
           is_gone ? " The node was deleted." : "");
}

static int drill_run(struct drill *d)
{
    const struct local_options options = {
        .name = "drill", .parent = source_dir(), .nodes = 1, .is_private = true};
    uint64_t began_ms = monotonic_ms();
    int status = local_open(&d->local, d->ctl, &options);
    const char *directory = d->local.directory;
    uint64_t took_ms;
    bool is_gone;

    if (status == CTL_OK) {
        status = node_fill(d);
    }
    took_ms = monotonic_ms() - began_ms;
    kv_free(d->ctl->client);
    d->ctl->client = NULL;
    is_gone = local_close(&d->local);
    if (status == CTL_OK) {
        report(d, directory, took_ms, is_gone);
    }
    if (status == CTL_OK && !is_gone) {
        return CTL_DATA;
    }
    return status;
}

int ctl_drill(struct ctl *ctl)
{
    struct drill *d = arena_zalloc(&ctl->arena, sizeof *d);
    int fd = -1;
    int status;

    if (d == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    status = source_file(ctl, ctl->words[1], &fd);
    if (status != CTL_OK) {
        return status;
    }
    d->ctl = ctl;
    d->own = *ctl;
    arena_init(&d->own.arena, ctl->arena.block_bytes, 0);
    if (ctl_endpoints(&d->own) != CTL_OK) { /* Reported, but not fatal. */
        d->own.endpoints = NULL;
    }
    status = source_open(&d->source, ctl, ctl->words[1], fd, kv_nil());
    (void)close(fd);
    if (status == CTL_OK) {
        status = putter_init(&d->putter, ctl, &d->source);
    }
    if (status == CTL_OK) {
        status = ctl_loop_open(ctl);
    }
    if (status == CTL_OK) {
        status = drill_run(d);
    }
    source_close(&d->source);
    kv_free(d->own.client);
    url_wipe(&d->own.url);
    arena_close(&d->own.arena);
    return status;
}
