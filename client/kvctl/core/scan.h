/* client/kvctl/core/scan.h - progress reports and bounds for commands on many keys.
 *
 * These commands work in steps. The timeout applies to each step, and an interrupted
 * command prints where to resume.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_SCAN_H
#define KV_CLIENT_KVCTL_CORE_SCAN_H

#include "client/kvctl/core/ctl.h"

struct ctl_progress {
    const char *what; /* The unit, such as "keys exported". */
    uint64_t count;
    int percent;       /* 0 if the total is unknown. */
    uint64_t shown_ms; /* When the line was last printed; 0: never. */
};

/* Stores `count`. If stderr is a terminal, also updates the progress line there. */
void ctl_progress_show(struct ctl_progress *p, uint64_t count);
void ctl_progress_end(const struct ctl_progress *p);

/* Prints to stderr how many keys are `done`, and the --from option that resumes at key
 * `from`. The key is quoted for a shell and escaped for ctl_unescape(). */
void ctl_resume_print(struct ctl *ctl, const struct ctl_progress *p, const char *done,
                      struct kv_view from);

/* Writes the exclusive upper bound of the keys with this prefix, at most strlen(prefix)
 * bytes. Returns the bound's length; 0 means that the range is unbounded. */
size_t ctl_prefix_end(const char *prefix, uint8_t *out);

#endif
