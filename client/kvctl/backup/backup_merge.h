/* client/kvctl/backup/backup_merge.h - merges a paged scan and a watch into a
 * point-in-time snapshot.
 *
 *   UNPLACED ──position──► BETWEEN ──page_begin──► PAGE ──page_end──► MOMENT
 *                             ▲─────────more────────┘                   │ barrier
 *                                                  DONE ◄──position── LAST
 *
 * Each page is at least as new as the watch's position when the page was requested. A
 * change to a key that the scan has not reached is therefore dropped, and a change to a
 * key that it has passed is written. While a page is in flight its last key is unknown,
 * so changes that it might cover are held back.
 *
 * After the last page, the backup barrier yields one revision per group. Changes up to
 * these revisions are written and later ones are dropped. The last line for each key is
 * then its state at the barrier.
 *
 * This module performs no I/O, so tests/sim/backup.c can run it. A merge belongs to one
 * thread at a time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_MERGE_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_MERGE_H

#include "common/util/buf.h"
#include "rpc/token.h"

enum backup_phase {
    BACKUP_UNPLACED, /* The watch has no position yet. */
    BACKUP_BETWEEN,  /* The next page can be requested. */
    BACKUP_PAGE,
    BACKUP_MOMENT, /* Waiting for the barrier's revisions. */
    BACKUP_LAST,   /* Waiting for the watch to reach them. */
    BACKUP_DONE,
};

struct backup_change {
    struct kv_bytes key, value;
    uint64_t rev;
    uint64_t until_ms; /* Passed through unchanged. */
    uint32_t group;
    bool is_gone;
};

/* Append a copy of a change to a queue, and get the one at *io_at, which points into
 * the queue. */
void backup_change_push(struct buf *queue, const struct backup_change *change);
struct backup_change backup_change_next(const struct buf *queue, size_t *io_at);

typedef void (*backup_keep_fn)(void *ctx, const struct backup_change *change);

struct backup_merge {
    enum backup_phase phase;
    backup_keep_fn keep;
    void *ctx;
    struct buf held; /* After an error a change is lost, and DONE is never reached. */
    size_t cursor_len;
    uint8_t cursor[KV_BOUND_BYTES_MAX]; /* The scan has passed all keys below it. */
    uint32_t cluster;                   /* The folded cluster ID, as in tokens. */
    uint32_t groups_end;
    uint64_t position[KV_GROUPS_MAX]; /* The watch's position. */
    uint64_t goal[KV_GROUPS_MAX];     /* The barrier's revisions, from LAST on. */
    uint8_t token[KV_TOKEN_BYTES_MAX];
};

/* `keep` receives each change to append to the backup. */
void backup_merge_init(struct backup_merge *m, size_t held_bytes_max,
                       backup_keep_fn keep, void *ctx);
void backup_merge_close(struct backup_merge *m);

/* True if a page that has ended covers the key. */
bool backup_merge_has_passed(const struct backup_merge *m, struct kv_bytes key);

/* For each watch batch, pass its changes and then its position, a valid token. */
void backup_merge_change(struct backup_merge *m, const struct backup_change *change);
void backup_merge_position(struct backup_merge *m, struct kv_bytes pos);

/* Call in BETWEEN, or in PAGE to retry. Returns the page's first key. Read the page at
 * consistency level session with *out_token. Both are valid until
 * backup_merge_page_end(). */
struct kv_bytes backup_merge_page_begin(struct backup_merge *m,
                                        struct kv_bytes *out_token);
/* Call after writing the page's keys. If `more`, `next` is the start of the next
 * page. */
void backup_merge_page_end(struct backup_merge *m, bool more, struct kv_bytes next);

/* Call in MOMENT with the revisions of all groups, from a cluster.moment or a
 * linearizable read that began in this phase. Returns false if the watch does not cover
 * one of the groups; the backup must then restart. */
KV_MUST_CHECK bool backup_merge_barrier(struct backup_merge *m,
                                        const struct token_at *ats, uint32_t count);

/* Call in MOMENT instead, at a mark of a consistent watch that was requested in this
 * phase. The changes up to the mark are written. */
void backup_merge_mark(struct backup_merge *m);

#endif
