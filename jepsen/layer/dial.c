/* jepsen/layer/dial.c - binds a node's outgoing connections to the address
 * KVLAYER_FROM, if that is set, and delays its name lookups.
 *
 * The proxy uses the source address to identify the node that dialed. */
#include <arpa/inet.h>
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "jepsen/layer/layer_parts.h"
#include "common/base/duration.h"

/* This is connect(), whose declaration has other types in glibc than in musl. */
LAYER_API int dial(int fd, const struct sockaddr *to, socklen_t len) __asm__("connect");

int dial(int fd, const struct sockaddr *to, socklen_t len)
{
    struct sockaddr_in from = {.sin_family = AF_INET};
    const char *host = getenv("KVLAYER_FROM");

    if (host != NULL && to->sa_family == AF_INET &&
        inet_pton(AF_INET, host, &from.sin_addr) == 1) {
        (void)bind(fd, (const struct sockaddr *)&from, sizeof from);
    }
    return (int)syscall(SYS_connect, fd, to, len);
}

LAYER_API int getaddrinfo(const char *name, const char *service,
                          const struct addrinfo *hints, struct addrinfo **out)
{
    uint32_t ms = g.control == NULL ? 0 : atomic_load(&g.control->lookup_delay_ms);
    void *found = dlsym(RTLD_NEXT, "getaddrinfo");
    int (*next)(const char *, const char *, const struct addrinfo *,
                struct addrinfo **);

    if (ms != 0) {
        atomic_fetch_add(&g.control->held, 1);
        (void)usleep((useconds_t)(ms * US_PER_MS));
    }
    memcpy(&next, &found, sizeof next);
    return next(name, service, hints, out);
}
