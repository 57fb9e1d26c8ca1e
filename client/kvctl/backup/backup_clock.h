/* client/kvctl/backup/backup_clock.h - the clock that dates a backup's lines.
 *
 * A restore computes a TTL as the difference of two times in the backup, so the
 * backup's clock must not jump between them. It is the wall clock until that is
 * stepped, and then continues by the monotonic clock.
 *
 * A clock is represented by its offset from the monotonic clock, in ms.
 * Single-threaded. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_CLOCK_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_CLOCK_H

#include <stdbool.h>
#include <stdint.h>

enum {
    BACKUP_STEP_MS = 5 * 1000,  /* Smaller steps of the wall clock are followed. */
    BACKUP_SKEW_MS = 60 * 1000, /* The tolerated difference from the nodes' clocks. */
};

struct backup_clock {
    int64_t offset_ms;
    bool is_disputed; /* The wall clock and the nodes' clocks disagree. */
};

int64_t backup_clock_wall_offset_ms(void);
/* Returns the time in ms since 1970. */
uint64_t backup_clock_ms(const struct backup_clock *clock);

/* Chooses the clock for further recovery points, from the offsets of the wall clock and
 * of the nodes' clocks. If its offset differs from that of `old`, they need a new base.
 * Pure. */
struct backup_clock backup_clock_choose(struct backup_clock old, int64_t wall_ms,
                                        int64_t nodes_ms);

#endif
