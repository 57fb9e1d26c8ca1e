/* server/cluster/generation_advice.h - says why a held node waits, and what to do.
 *
 * Threads:  any. */
#ifndef KV_SERVER_CLUSTER_GENERATION_ADVICE_H
#define KV_SERVER_CLUSTER_GENERATION_ADVICE_H

#include "server/cluster/generation_rule.h"

/* Writes "CONDITION; REMEDY" for a decision to wait. The remedy that loses nothing
 * comes first. `is_blank` says that the awaited node runs with an empty directory. */
void generation_advice(const struct generation_report *own,
                       struct generation_decision d, bool is_blank, char *out,
                       size_t size);

#endif
