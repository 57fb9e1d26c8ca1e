/* client/kvctl/backup/follow_check.c - checks what the recovery points of a running
 * backup depend on: its directory, the files of the chain, and the clock. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#include "client/kvctl/backup/follow.h"
#include "client/kvctl/backup/notes.h"
#include "common/base/duration.h"
#include "common/io/monotonic.h"
#include "common/util/text.h"
#include "rpc/admin/diagnostics.h"

enum {
    VERIFY_PAUSES = 1000, /* The pause after a verification, in its durations. */
    /* Two backups without locks would otherwise take bases in turn forever. */
    DAMAGES_MAX = 5,
    DAMAGE_POINTS = 10,
    DISPUTE_US = 60 * 1000 * 1000, /* Between comparisons of clocks that disagree. */
};

/* ---- the directory ---- */

int follow_lock(struct follow *f, const char *dir)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof path, "%s/follow.lock", dir);
    if (backup_path_names(path, f->lock_fd)) {
        return CTL_OK;
    }
    if (f->lock_fd >= 0) {
        (void)close(f->lock_fd);
    }
    f->lock_fd =
        open(path, O_WRONLY | O_CREAT | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC, 0600);
    if (f->lock_fd < 0) {
        return ctl_fail(CTL_DATA, "cannot write to the directory %s: %s", dir,
                        strerror(errno));
    }
    if (flock(f->lock_fd, LOCK_EX | LOCK_NB) == 0) {
        return CTL_OK;
    }
    if (errno == EWOULDBLOCK) {
        return ctl_fail(
            CTL_REFUSED,
            "another continuous backup is writing to %s; stop it, or use another "
            "directory",
            dir);
    }
    ctl_say("warning: cannot lock %s: %s. A second backup there would damage this one; "
            "use a file system with locks",
            dir, strerror(errno));
    return CTL_OK;
}

int follow_point_withdraw(struct follow *f, int status)
{
    int sent = ctl_points_expect(f->ctl, f->changes.backup.header.every_ms);

    if (sent != CTL_OK) { /* After a signal, no last point may continue the chain. */
        follow_files_close(f);
        return sent;
    }
    return status;
}

/* ---- the chain ---- */

static int damage_report(struct follow *f, const char *what, const char *rest)
{
    struct backup *b = &f->changes.backup;
    int status = BACKUP_RESTART;

    (void)snprintf(b->watch_why, sizeof b->watch_why, "%.450s%.50s", what, rest);
    follow_watch_stop(f); /* Its callback would replace the reason. */
    f->damages = f->points < DAMAGE_POINTS ? f->damages + 1 : 1;
    f->points = 0;
    f->is_damaged = true;
    f->verify_at_us = 0;
    if (f->damages >= DAMAGES_MAX) {
        status = ctl_fail(
            CTL_DATA,
            "%s, and new bases do not help; stop whatever else writes to %s, or "
            "use another directory",
            b->watch_why, f->dir.path);
    }
    return follow_point_withdraw(f, status);
}

/* `now` is a new listing of the directory. */
static int chain_compare(struct follow *f, struct backup_dir *now)
{
    struct backup_dir_file *chain = (void *)f->chain.data;
    size_t count = f->chain.len / sizeof *chain, closed = count, first = now->count;
    const struct backup *b = &f->changes.backup;
    const struct backup_dir_file *file = NULL;
    char path[PATH_MAX];
    const char *why;

    if (b->out.part == NULL) {
        chain[--closed].bytes = b->writer.tally.bytes - backup_out_waiting(&b->out);
    }
    while (first > 0 && backup_dir_file_compare(&now->files[first - 1], chain) >= 0) {
        backup_dir_file_stat(now, &now->files[--first]);
        f->last_ms = KV_MAX(f->last_ms, now->files[first].first_ms);
    }
    why = backup_chain_compare(chain, count, now, first, &file);
    if (why != NULL) {
        backup_dir_file_path(now, file, path);
        return damage_report(f, path, why);
    }
    if (!backup_path_names(b->out.path, b->out.fd)) {
        return damage_report(f, b->out.path, " was removed or replaced");
    }
    for (size_t i = 0; i < closed; i++) {
        /* A new modification time alone is no damage, so the checksums decide. */
        if (chain[i].modified_ns != now->files[first + i].modified_ns) {
            chain[i] = now->files[first + i];
            f->verify_at_us = 0;
        }
    }
    return CTL_OK;
}

int follow_files_check(struct follow *f)
{
    struct backup_dir now; /* A walk may be using the listing in f->dir. */
    int status = backup_dir_path_check(&f->dir);

    f->files_at_us = monotonic_us() + FOLLOW_CHECK_US;
    if (status == CTL_OK) {
        status = follow_lock(f, f->dir.path);
    } else {
        status = follow_point_withdraw(f, status);
    }
    if (faccessat(f->dir.fd, FOLLOW_NEW_BASE, F_OK, 0) == 0) {
        f->wants_base = true;
    }
    if (status == CTL_OK && f->changes.is_open) {
        backup_dir_init(&now, f->dir.path, fcntl(f->dir.fd, F_DUPFD_CLOEXEC, 0));
        status = backup_dir_list(&now);
        if (status == CTL_OK) {
            status = chain_compare(f, &now);
        }
        backup_dir_close(&now);
    }
    return status;
}

int follow_verify(struct follow *f)
{
    uint64_t began_us = monotonic_us(), base_ms = f->base_ms, link = f->last.link;
    struct backup_walk w;
    char path[PATH_MAX];
    int status;

    if (!f->changes.is_open || began_us < f->verify_at_us) {
        return CTL_OK;
    }
    status = backup_dir_list(&f->dir);
    if (status != CTL_OK) {
        return status;
    }
    f->verify_at_us = began_us + MS_PER_DAY * US_PER_MS; /* Steps may lower it. */
    backup_walk_to(&w, &f->dir, backup_point_ms(&f->last));
    if (w.end.link == link && !f->has_said_foreign &&
        backup_walk_find_foreign(&w, path)) {
        f->has_said_foreign = true;
        ctl_say("warning: %s belongs to another cluster, so a restore needs an exact "
                "--at; move that cluster's files away",
                path);
    }
    f->verify_at_us =
        KV_MIN(f->verify_at_us, began_us + FOLLOW_CHECK_US +
                                    VERIFY_PAUSES * (monotonic_us() - began_us));
    if (f->status != CTL_OK || !f->changes.is_open || f->base_ms != base_ms) {
        return CTL_OK; /* The steps have left this chain meanwhile. */
    }
    if (w.end.link != link) {
        return damage_report(
            f,
            w.problem[0] != '\0' ? w.problem : "the last recovery point cannot be read",
            "");
    }
    if (f->dir.files[w.base].first_ms != base_ms) {
        f->wants_base = true; /* The walk had to use an older base. */
    }
    return CTL_OK;
}

/* ---- the clock ---- */

static int by_clock(const void *one, const void *other)
{
    const struct diag_node *a = one, *b = other;

    return (a->clock_ms > b->clock_ms) - (a->clock_ms < b->clock_ms);
}

/* Returns the median offset of the nodes' clocks, or `unknown_ms`. */
static int64_t nodes_offset_ms(const struct kv_result *r, int64_t unknown_ms)
{
    int64_t offset_ms = unknown_ms;
    struct diag_report report;
    struct arena arena;
    size_t count = 0;

    arena_init(&arena, 64 * 1024, 0);
    if (diag_decode(kv_bytes(r->value.data, r->value.len), &arena, &report) == 0) {
        for (size_t i = 0; i < report.nodes_count; i++) {
            if (report.nodes[i].answer == DIAG_RECEIVED) {
                report.nodes[count++].clock_ms = report.nodes[i].clock_ms;
            }
        }
    }
    if (count > 0) {
        qsort(report.nodes, count, sizeof *report.nodes, by_clock);
        offset_ms = (int64_t)(report.wall_at_ms - monotonic_ms() +
                              (uint64_t)report.nodes[count / 2].clock_ms);
    }
    arena_close(&arena);
    return offset_ms;
}

bool follow_clock_is_due(const struct follow *f)
{
    return llabs(backup_clock_wall_offset_ms() - f->wall_offset_ms) > BACKUP_STEP_MS ||
           (f->changes.backup.out.clock.is_disputed &&
            monotonic_us() >= f->clock_at_us);
}

int follow_clock_check(struct follow *f)
{
    struct backup *b = &f->changes.backup;
    struct backup_clock old = b->out.clock, *clock = &b->out.clock;
    int64_t wall_ms, nodes_ms, step_ms;
    char span[TEXT_AMOUNT_BYTES];
    const struct kv_result *r;
    int status = backup_ask(b, kv_diagnostics(), 0, &r);

    if (status != CTL_OK) {
        return status;
    }
    wall_ms = backup_clock_wall_offset_ms();
    nodes_ms = nodes_offset_ms(r, wall_ms);
    kv_result_free(r);
    *clock = backup_clock_choose(old, wall_ms, nodes_ms);
    step_ms = clock->offset_ms - old.offset_ms;
    f->wall_offset_ms = clock->is_disputed ? wall_ms : clock->offset_ms;
    f->clock_at_us = monotonic_us() + DISPUTE_US;
    if (clock->is_disputed && !old.is_disputed) {
        ctl_say("warning: this machine's clock is %s %s the nodes' clocks, so no files "
                "are deleted; correct the wrong clock",
                text_span((uint64_t)llabs(wall_ms - nodes_ms), span),
                wall_ms > nodes_ms ? "ahead of" : "behind");
    } else if (old.is_disputed && !clock->is_disputed) {
        ctl_say("this machine's clock agrees with the nodes' clocks again");
    }
    /* If this run ends before its next base, the next run must not continue the
     * chain. */
    if (clock->is_disputed || step_ms != 0) {
        int fd = openat(f->dir.fd, FOLLOW_WRONG_CLOCK,
                        O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);

        if (fd >= 0) { /* A directory that cannot be written fails the next point. */
            (void)close(fd);
        }
    }
    /* Without a position, no file is open whose times the step could affect. */
    if (step_ms == 0 || f->pos.len == 0) {
        return CTL_OK;
    }
    f->has_clock_jumped = true;
    (void)snprintf(b->watch_why, sizeof b->watch_why, "the clock was set %s by %s",
                   step_ms > 0 ? "forward" : "back",
                   text_span((uint64_t)llabs(step_ms), span));
    return BACKUP_RESTART;
}
