/* tests/bench/brief_retention.c - turns kvd into kvd-brief, which keeps the results of
 * sessions for $RETENTION_S seconds.
 *
 * The retention is part of the state machine, so kvd has no setting for it. This file
 * replaces the default when it is linked with --wrap=group_limits_init. All nodes of a
 * cluster need the same value. */
#include <stdio.h>
#include <stdlib.h>

#include "rpc/limits.h"
#include "server/group/group_limits.h"

__typeof__(group_limits_init) __real_group_limits_init, __wrap_group_limits_init;

void __wrap_group_limits_init(struct group_limits *l)
{
    const char *text = getenv("RETENTION_S");
    unsigned long seconds = text != NULL ? strtoul(text, NULL, 10) : 0;

    if (seconds == 0 || seconds > KV_RETENTION_MS / 1000) {
        fprintf(stderr, "kvd-brief: set RETENTION_S to 1 to %d\n",
                KV_RETENTION_MS / 1000);
        exit(2);
    }
    __real_group_limits_init(l);
    l->retention_ms = (uint32_t)seconds * 1000;
}
