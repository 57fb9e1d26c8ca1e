/* jepsen/env/descendants.h - finds and signals the descendants of a process.
 *
 * Each process is held by its directory in /proc while its parent is verified and while
 * it is signaled. A pid that was reused meanwhile therefore gets no signal.
 *
 * `root` itself is never included. Its pid must stay valid, so it is the calling
 * process or a child that has not been reaped. It should be a subreaper, or orphans are
 * missed.
 *
 * Threads: any. */
#ifndef KV_JEPSEN_ENV_DESCENDANTS_H
#define KV_JEPSEN_ENV_DESCENDANTS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* Does this kernel list a process's children (CONFIG_PROC_CHILDREN)? */
bool descendants_are_listed(void);

/* Is `pid` a descendant? */
bool descendants_include(pid_t root, pid_t pid);

/* Sends a signal to each descendant once. It may miss processes that start
 * meanwhile. */
void descendants_signal(pid_t root, int number);

/* Stops all descendants with SIGSTOP, and waits up to a second until none runs. Parents
 * are stopped first, so that a shell does not notice its stopped job. Returns the
 * number of stopped processes, or 0 if one still runs. */
uint32_t descendants_stop(pid_t root);

/* Calls `found` with the inode of each socket that a descendant has open. */
void descendants_sockets(pid_t root, void (*found)(void *ctx, uint64_t inode),
                         void *ctx);

#endif
