/* jepsen/checker/health.h - does `kvctl check` name a faulty node, and only then?
 *
 * The input is the JSON of /v1/cluster, which has the findings of `kvctl check`. Only
 * findings that need action count, and only those that a report from before the fault
 * lacks, because the test machine has faults of its own.
 *
 * Threads:  any. */
#ifndef KV_JEPSEN_CHECKER_HEALTH_H
#define KV_JEPSEN_CHECKER_HEALTH_H

#include <stdbool.h>
#include <stdint.h>

enum {
    HEALTH_TEXT_BYTES = 160,
};

/* Returns true if `report` has a new finding about the node. */
bool health_names(const char *before, const char *report, uint32_t node);

/* Returns true if `report` has no new finding, apart from the record of repaired
 * damage. Otherwise writes the first one, or why the report is unreadable, to
 * `out_text`. */
bool health_is_clean(const char *before, const char *report,
                     char out_text[HEALTH_TEXT_BYTES]);

#endif
