/* common/io/fork_mark.h - detects that an object was inherited through fork().
 *
 * getpid() is a system call, too costly for every request. A mark instead has a page
 * that the kernel zeroes in each child (MADV_WIPEONFORK, Linux 4.14). Unlike a handler
 * of pthread_atfork(), this needs no global state, and also works after _Fork() and
 * clone(). Without such a page, the mark compares process ids.
 *
 * Threads:  one owner at a time.
 */
#ifndef KV_COMMON_IO_FORK_MARK_H
#define KV_COMMON_IO_FORK_MARK_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

/* A zeroed mark is valid, and never counts as inherited. */
struct fork_mark {
    pid_t pid;     /* Of the process that set the mark. */
    uint8_t *page; /* Its first byte is 1 in that process only. May be NULL. */
};

/* Sets the mark for the calling process. */
void fork_mark_init(struct fork_mark *m);
/* Frees the page and zeroes the mark. A child may call it too. */
void fork_mark_close(struct fork_mark *m);
/* Returns true in any process but the one that set the mark. */
bool fork_mark_is_inherited(const struct fork_mark *m);

#endif
