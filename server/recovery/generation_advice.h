/* server/recovery/generation_advice.h - says why a held node waits, and what to do.
 *
 * What the text says about a command's result comes from a dry run of that command.
 *
 * Threads:  any. */
#ifndef KV_SERVER_RECOVERY_GENERATION_ADVICE_H
#define KV_SERVER_RECOVERY_GENERATION_ADVICE_H

#include "server/recovery/generation_dry_run.h"

/* Writes "CONDITION; REMEDIES" for a decision to wait, in at most DIAG_WAITING_MAX
 * bytes. The remedy that loses least comes first. `is_blank` says that the awaited node
 * runs with an empty directory. */
void generation_advice(const struct generation_evidence *evidence,
                       struct generation_decision d, bool is_blank, char *out,
                       size_t size);

#endif
