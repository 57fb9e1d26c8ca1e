/* common/io/fork_mark.c - a page that fork() zeroes. */
#include "common/io/fork_mark.h"

#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

enum {
    MARK_BYTES = 1, /* The kernel rounds up to a page. */
    ADVICE_INVALID = -1,
};

static bool wipe_on_fork(void *page)
{
    /* QEMU's user mode before 8.0 accepts any advice, and ignores it. */
    int rc = madvise(page, MARK_BYTES, ADVICE_INVALID);

    if (rc == 0) {
        return false;
    }
    rc = madvise(page, MARK_BYTES, MADV_WIPEONFORK);
    return rc == 0;
}

void fork_mark_init(struct fork_mark *m)
{
    void *page = mmap(NULL, MARK_BYTES, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    *m = (struct fork_mark){.pid = getpid()};
    if (page == MAP_FAILED) {
        return;
    }
    if (!wipe_on_fork(page)) {
        (void)munmap(page, MARK_BYTES);
        return;
    }
    m->page = page;
    m->page[0] = 1;
}

void fork_mark_close(struct fork_mark *m)
{
    if (m->page != NULL) {
        (void)munmap(m->page, MARK_BYTES);
    }
    *m = (struct fork_mark){0};
}

bool fork_mark_is_inherited(const struct fork_mark *m)
{
    if (m->page != NULL) {
        return m->page[0] == 0;
    }
    return m->pid != 0 && m->pid != getpid();
}
