/* server/offline.h - kvd's commands for the data directory of a stopped node.
 *
 * Each function reports a failure on stderr, and returns 0 or kvd's exit status. Those
 * that take `k` open k->store, which the caller closes, also after a failure.
 *
 * Threads:  the main thread; the event loop does not run. */
#ifndef KV_SERVER_OFFLINE_H
#define KV_SERVER_OFFLINE_H

#include "server/config/config.h"

struct kvd;

/* --report: prints what the data directory holds. */
int offline_report(struct kvd *k);

/* --rescue: carries out a plan on the data directory. */
int offline_rescue(struct kvd *k);

/* --restored, --trusted or --clone, as `action` says. */
int offline_declare(struct kvd *k, enum config_action action);

/* --standalone: confirms that the directory belongs to a separate cluster. */
int offline_standalone(struct kvd *k);

/* --dump-log. It needs no event loop, and must not record a suspicion. The caller
 * ignores SIGPIPE. */
int offline_dump_log(const struct config *c);

#endif
