/* common/io/lookup.h - host name lookups that do not wait for each other.
 *
 * getaddrinfo() blocks for as long as a name server is silent, and cannot be
 * interrupted. uv_getaddrinfo() runs only two calls at a time, and exit() waits for
 * them. Here each name has its own detached thread, which all concurrent lookups of
 * that name in the process share. Answers are not cached.
 *
 * A canceled lookup leaves its thread running, without any reference to the caller's
 * memory or loop. The loop can therefore be closed at once, and the process can exit.
 *
 * After fork(), the child can start lookups. It must cancel or abandon those that it
 * has inherited, because they may never complete.
 *
 * Threads: a lookup belongs to its loop's thread. Any number of loops may be used. */
#ifndef KV_COMMON_IO_LOOKUP_H
#define KV_COMMON_IO_LOOKUP_H

#include <stdbool.h>
#include <uv.h>

#include "common/base/check.h"
#include "common/util/dlist.h"

enum {
    LOOKUP_THREADS_MAX = 256, /* Per process. */
};

struct lookup;

/* `status` is 0 or a libuv error. `found` is NULL after an error, and is valid only
 * during the call. The callback may free or reuse the lookup. */
typedef void lookup_done_fn(struct lookup *lookup, int status,
                            const struct addrinfo *found);

struct lookup {
    void *data; /* The caller's; the other members are private. */
    lookup_done_fn *on_done;
    uv_async_t wakeup;
    struct lookup_query *query;
    struct dlist_link link; /* Among the query's waiters. */
    bool is_canceled;
};

/* Looks up the TCP addresses of `host`. `port` is a decimal number. Both are copied.
 * After a result of 0, the loop calls `on_done` exactly once; there is no time limit.
 * Other results: UV_EAGAIN if no further thread can be started, UV_ENOMEM, or UV_EINVAL
 * if a text is too long. */
KV_MUST_CHECK int lookup_start(uv_loop_t *loop, struct lookup *lookup,
                               lookup_done_fn *on_done, const char *host,
                               const char *port);

/* Makes the lookup complete with UV_ECANCELED by the end of the loop's next iteration.
 * Valid until the callback begins. */
void lookup_cancel(struct lookup *lookup);

#endif
