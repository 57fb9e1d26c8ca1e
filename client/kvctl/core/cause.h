/* client/kvctl/core/cause.h - messages that end with the text of a node or of libkv.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CAUSE_H
#define KV_CLIENT_KVCTL_CORE_CAUSE_H

#include "common/base/check.h"

/* As ctl_say(), followed by ": " and `cause` as ctl_advice() completes it. It takes
 * nothing from ctl->arena, so a long-running command may call it for each failure. */
void ctl_say_cause(const char *cause, const char *format, ...) KV_PRINTF(2, 3);

#endif
