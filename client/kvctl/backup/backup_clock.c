/* client/kvctl/backup/backup_clock.c - reads and chooses a backup's clock. */
#include "client/kvctl/backup/backup_clock.h"

#include <stdlib.h>

#include "client/kvctl/core/out.h"
#include "common/io/monotonic.h"

int64_t backup_clock_wall_offset_ms(void)
{
    return (int64_t)(ctl_clock_ms() - monotonic_ms());
}

uint64_t backup_clock_ms(const struct backup_clock *clock)
{
    int64_t steady_ms = (int64_t)monotonic_ms() + clock->offset_ms;
    int64_t wall_ms = (int64_t)ctl_clock_ms();

    if (llabs(wall_ms - steady_ms) <= BACKUP_STEP_MS) {
        return (uint64_t)wall_ms;
    }
    return (uint64_t)steady_ms;
}

struct backup_clock backup_clock_choose(struct backup_clock old, int64_t wall_ms,
                                        int64_t nodes_ms)
{
    /* The hysteresis keeps a skew near the limit from causing base after base. */
    bool is_disputed =
        llabs(wall_ms - nodes_ms) > BACKUP_SKEW_MS / (old.is_disputed ? 2 : 1);
    bool is_confirmed = llabs(old.offset_ms - wall_ms) <= BACKUP_STEP_MS;

    if (!is_disputed) {
        return (struct backup_clock){is_confirmed ? old.offset_ms : wall_ms, false};
    }
    /* Unless the nodes confirm the old clock, the earlier one wins: all later points
     * would have to be dated after a time in the future. */
    is_confirmed = llabs(old.offset_ms - nodes_ms) <= BACKUP_SKEW_MS ||
                   (is_confirmed && wall_ms < nodes_ms);
    return (struct backup_clock){
        is_confirmed ? old.offset_ms : KV_MIN(wall_ms, nodes_ms), true};
}
