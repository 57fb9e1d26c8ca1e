/* jepsen/quorum.h - sets the write quorum of a cluster that kvjepsen has started.
 *
 * Threads: blocks; before the clients start. */
#ifndef KV_JEPSEN_QUORUM_H
#define KV_JEPSEN_QUORUM_H

#include "jepsen/run.h"

/* Gives each group that owns keys the W of --write-quorum, if that is above the
 * majority. Returns 0, or KV_EIO with the reason in r->error. */
KV_MUST_CHECK int quorum_set(struct run *r, struct cluster *c, uint32_t timeout_ms);

#endif
