/* server/admin/service.h - the sd_notify(3) protocol, without libsystemd.
 *
 * No function blocks. A status that could not be sent is retried by the next call.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_ADMIN_SERVICE_H
#define KV_SERVER_ADMIN_SERVICE_H

#include <stdbool.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "common/base/check.h"

enum {
    SERVICE_STATUS_BYTES = 512,
};

/* With a zeroed struct, the functions do nothing. */
struct service {
    bool is_open;
    int fd;
    struct sockaddr_un address;
    socklen_t address_len;
    char sent[SERVICE_STATUS_BYTES]; /* The last status that was sent. */
};

/* `name` is the value of NOTIFY_SOCKET: a path, or @ followed by an abstract socket
 * name. NULL or "" disables notifications. Returns false and sets errno on failure. */
KV_MUST_CHECK bool service_open(struct service *s, const char *name);
void service_close(struct service *s);

/* Sends `status` if it has changed. The first notification includes READY=1. */
void service_ready(struct service *s, const char *status);
void service_stopping(struct service *s);

/* Returns true if `fd` is the stream that `stream`, the value of JOURNAL_STREAM, names
 * as "device:inode". A process inherits that variable even if its output is redirected.
 * `stream` may be NULL. */
bool service_is_journal(const char *stream, int fd);

#endif
