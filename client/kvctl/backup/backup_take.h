/* client/kvctl/backup/backup_take.h - asks a cluster for all that a backup holds.
 *
 * Functions that return int give CTL_OK, or a status after a message; CTL_UNKNOWN
 * without one: a signal came, ctl->ended_by.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_TAKE_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_TAKE_H

#include "client/kvctl/backup/backup_file.h"
#include "client/kvctl/backup/backup_merge.h"
#include "client/kvctl/backup/backup_out.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"

enum {
    BACKUP_RESTART = -1, /* In place of a status: the try was in vain. */
    BACKUP_WHY_BYTES = 512,
};

struct backup {
    struct ctl *ctl;
    struct backup_out out;
    struct backup_writer writer;
    struct backup_head head;
    struct backup_end end;
    struct ctl_progress progress;
    bool is_under_way; /* Then a request that fails is tried for longer. */
    uint64_t pause_us; /* That is owed. */
    /* Of one try: */
    uint16_t slots[KV_SLOTS_COUNT];
    struct backup_merge merge;
    struct kv_watch *watch;           /* NULL: it is over, */
    int watch_error;                  /* for this reason. */
    char watch_why[BACKUP_WHY_BYTES]; /* That, or what it waits for. */
    json_t
        *filters; /* The keys whose last line is a Bloom filter's head -> that head. */
    uint32_t filters_lost;
    bool is_starved;
    bool has_capped_ttl; /* See backup_ttl_is_capped(). */
};

/* ---- backup_take.c ---- */

/* Finds out which cluster it is (`head`), and whether this login may have all of it.
 * Needs ctl_loop_open() and ctl_open(). */
int backup_prepare(struct backup *b);

/* Writes all lines to b->out, until none waits. */
int backup_take(struct backup *b);

/* ---- backup_ask.c ---- */

/* Of a steady clock. */
uint64_t backup_now_us(void);
/* `what` is part of a backup, and was refused. */
int backup_denied(const struct backup *b, const char *what);
/* Has anything gone wrong beside us? */
int backup_trouble(struct backup *b);
/* Until no more than that waits for the output. */
int backup_drain(struct backup *b, size_t to_bytes);
/* Listens for so long. What is less than a millisecond stays in *io_us. */
int backup_rest(struct backup *b, uint64_t *io_us);
/* Behind a step that began then: lets the cluster work, and the output catch up. */
int backup_pace(struct backup *b, uint64_t began_us);
/* With CTL_OK *out is there, and the caller's to free; its error is 0 or `expected`.
 * The request's deadline is what it gets beyond --timeout. */
int backup_ask(struct backup *b, struct kv_request request, int expected,
               const struct kv_result **out);
/* Until the watch has brought the merge out of this phase. */
int backup_watch_wait(struct backup *b, enum backup_phase phase);

/* ---- backup_barrier.c ---- */

/* Behind the last page: gives the merge its revisions, and fills in b->end. */
int backup_moment_take(struct backup *b);

/* ---- backup_filter.c ---- */

/* For each line of a key that is written. */
void backup_filter_note(struct backup *b, const struct backup_line *line);
/* The watch is over, and b->filters has all filters of the moment. */
int backup_filters_take(struct backup *b);

#endif
