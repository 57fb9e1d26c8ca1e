/* client/kvctl/backup/backup_merge.h - a scan and a watch become the keys of one
 * moment.
 *
 *   UNPLACED ──told──► BETWEEN ──page_begin──► PAGE ──page_end──► MOMENT
 *                         ▲──────────more────────┘                  │ moment
 *                                                  DONE ◄──told── LAST
 *
 * No page is older than what the watch has told when it is asked for. So a change of a
 * key ahead of the scan is dropped, and one behind it is written. While a page is under
 * way nobody knows where it will end: changes are held back until then. Behind the last
 * page all groups are asked for their revisions; changes up to these are written, and
 * no later one. Then the last row of each key is what it was at those revisions.
 *
 * Decides only: it asks nobody and writes nothing.
 *
 * Used by:  backup_take.c, tests/sim/backup.c. Threads:  one owner at a time. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_MERGE_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_MERGE_H

#include "common/util/buf.h"
#include "rpc/token.h"

enum backup_phase {
    BACKUP_UNPLACED, /* The watch has no position yet. */
    BACKUP_BETWEEN,  /* A page is to be asked for. */
    BACKUP_PAGE,
    BACKUP_MOMENT, /* The groups are to be asked for their revisions. */
    BACKUP_LAST,   /* The watch has yet to pass those. */
    BACKUP_DONE,
};

struct backup_change {
    struct kv_bytes key, value;
    uint64_t rev;
    uint64_t until_ms; /* Only passed on. */
    uint32_t group;
    bool is_gone;
};

typedef void (*backup_keep_fn)(void *ctx, const struct backup_change *change);

struct backup_merge {
    enum backup_phase phase;
#ifdef KV_MUTANTS
    uint32_t bug;
#endif
    backup_keep_fn keep;
    void *ctx;
    struct buf held; /* With an error a change is lost, and it is never DONE. */
    size_t cursor_len;
    uint8_t cursor[KV_BOUND_BYTES_MAX]; /* The scan has passed all keys below it. */
    uint32_t cluster;                   /* Folded, as in tokens. */
    uint32_t groups_end;
    uint64_t told[KV_GROUPS_MAX]; /* The watch's position, */
    uint64_t goal[KV_GROUPS_MAX]; /* and from LAST on the moment. */
    uint8_t token[KV_TOKEN_BYTES_MAX];
};

/* `keep` gets the changes that are to be written, behind all that was written. */
void backup_merge_init(struct backup_merge *m, size_t held_bytes_max,
                       backup_keep_fn keep, void *ctx);
void backup_merge_close(struct backup_merge *m);

/* What the watch tells: its changes, then the position behind them, a valid token. */
void backup_merge_change(struct backup_merge *m, const struct backup_change *change);
void backup_merge_told(struct backup_merge *m, struct kv_bytes pos);

/* In BETWEEN, or in PAGE to ask again. Returns where the page begins; it must be read
 * at the level session with *out_token. Both hold until page_end(). */
struct kv_bytes backup_merge_page_begin(struct backup_merge *m,
                                        struct kv_bytes *out_token);
/* The caller has written the page's rows. `next` is where the next one begins, if there
 * are `more`. */
void backup_merge_page_end(struct backup_merge *m, bool more, struct kv_bytes next);

/* In MOMENT: the revisions of all groups, from a cluster.moment or a linearizable read
 * that began in this phase. False: the watch lacks one of these groups, and all was in
 * vain. */
KV_MUST_CHECK bool backup_merge_moment(struct backup_merge *m,
                                       const struct token_at *ats, uint32_t count);

#endif
