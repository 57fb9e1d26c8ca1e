/* client/kvctl/backup/export.h - the parts that make an export of several pages one
 * point in time.
 *
 * As in a continuous backup, a consistent watch runs beside the scan, backup_merge.h
 * selects its changes, and a mark after the last page is the point. Unlike the backup
 * barrier, a mark needs neither the admin permission nor groups outside the prefix.
 *
 * An export has each key once and in order, so the pages wait in a temporary file, and
 * the last change of each key in memory, until the mark.
 *
 * Keys travel as queues of struct backup_change, whose until_ms is in monotonic_ms().
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_BACKUP_EXPORT_H
#define KV_CLIENT_KVCTL_BACKUP_EXPORT_H

#include "client/kvctl/backup/backup_latest.h"
#include "client/kvctl/core/ctl.h"

enum {
    EXPORT_BYTES_MAX = 256 * 1024 * 1024, /* Of a queue, and of the changes. */
    EXPORT_WHY_BYTES = 512,
};

/* ---- export_point.c ---- */

struct export_point {
    struct ctl *ctl;
    const char *prefix;
    struct kv_bytes from; /* Earlier keys are not exported. */
    uint64_t began_ms;
    struct backup_merge merge;
    struct backup_latest changes;
    struct kv_watch *watch;
    struct buf pos;             /* Of the watch. */
    int error;                  /* Not 0: the point is lost. */
    char why[EXPORT_WHY_BYTES]; /* The error, or what the watch waits for. */
};

/* Starts the watch. Set the first three members, and call it right after the first
 * page, which must be linearizable like all others. */
void export_point_begin(struct export_point *p);
/* Call after each page, including the first. */
void export_point_page(struct export_point *p, const struct kv_result *page);
/* After the last page, waits until p->changes is complete or p->error is set. Returns
 * CTL_OK, or CTL_UNKNOWN after a signal. */
int export_point_wait(struct export_point *p);
/* Stops the watch and frees the changes. Safe for a zeroed point. */
void export_point_close(struct export_point *p);

/* ---- export_spool.c ---- */

/* A zeroed spool is empty. */
struct export_spool {
    int fd;
    bool is_open;
    uint64_t pages_count;
};

/* Appends a page. Returns false with errno set; the earlier pages stay readable. */
bool export_spool_add(struct export_spool *s, const struct buf *page);

/* Returns CTL_OK, or an exit status that ends the replay. */
typedef int (*export_print_fn)(void *ctx, const struct buf *keys);

/* Passes all keys to `print` in order, about a page at a time, with `changes` applied.
 * Sorts `changes`, which can then only be closed. Empties the spool. Returns CTL_OK, or
 * a status after a message. */
int export_spool_replay(struct export_spool *s, struct backup_latest *changes,
                        export_print_fn print, void *ctx);

#endif
