/* server/admin/service.h - what systemd hears of kvd: sd_notify(3), without a library.
 *
 * Nothing here waits. What could not be sent is sent with the next status.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_ADMIN_SERVICE_H
#define KV_SERVER_ADMIN_SERVICE_H

#include <stdbool.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "common/base/check.h"

enum {
    SERVICE_STATUS_BYTES = 512,
};

/* All zero: nobody listens, and the functions do nothing. */
struct service {
    bool is_open;
    int fd;
    struct sockaddr_un address;
    socklen_t address_len;
    char told[SERVICE_STATUS_BYTES]; /* The status that was sent last. */
};

/* name  NOTIFY_SOCKET: a path, or an abstract name behind an @; NULL or "":
 *       nobody listens. False: errno says why. */
KV_MUST_CHECK bool service_open(struct service *s, const char *name);
void service_close(struct service *s);

/* The node runs, and this is how it stands; sent if it is news. */
void service_ready(struct service *s, const char *status);
void service_stopping(struct service *s);

/* Is `fd` the stream that JOURNAL_STREAM names, "device:inode"? Programs inherit the
 * variable also where their output goes elsewhere. `stream` may be NULL. */
bool service_is_journal(const char *stream, int fd);

#endif
