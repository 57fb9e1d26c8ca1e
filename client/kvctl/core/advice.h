/* client/kvctl/core/advice.h - completes the kvctl commands that messages suggest.
 *
 * A user pastes such a command into a shell, where it must reach the same cluster and
 * be no less restricted than the command that printed it. So "kvctl node remove 3"
 * becomes "kvctl --context prod --dry-run node remove 3". A command gets:
 *
 *   --context, --endpoints, --secret-file, KVCTL_CONTEXT,
 *   KVCTL_ENDPOINTS, KVD_CONF                              if it uses a cluster
 *   --dry-run                                              if it has a dry run
 *   --fence, KVCTL_FENCE                                   if it takes a fence to write
 *
 * A variable may have been set for one command only, so it is written out, without any
 * secret. A command for an administrator gets the cluster's addresses, but no login.
 *
 * Only kvd's own words are searched for commands: the formats of ctl_say() and
 * ctl_text(), and the argument of ctl_advice(). tests/tidy/advice.py checks that every
 * suggestion is one of those.
 *
 * Threads:  any, while the options of the run do not change. */
#ifndef KV_CLIENT_KVCTL_CORE_ADVICE_H
#define KV_CLIENT_KVCTL_CORE_ADVICE_H

#include "client/kvctl/core/ctl.h"
#include "common/util/buf.h"

/* Sets the run whose options suggested commands get. With NULL they get none. */
void advice_set_run(const struct ctl *ctl);

/* Appends `text` with its commands completed, and a NUL. Quoted parts, usage lines and
 * commands for another machine stay as they are. If `is_format`, the result is a printf
 * format like `text`. */
void advice_complete(const char *text, bool is_format, struct buf *out);

/* Appends "kvctl " with what the variables of this run add to `command`, such as
 * "queue push". The caller appends the options that the user has typed. */
void advice_program_append(const char *command, struct buf *out);

#endif
