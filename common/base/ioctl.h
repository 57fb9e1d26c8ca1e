/* common/base/ioctl.h - ioctl() with request numbers that fit both glibc and musl.
 *
 * Threads:  any.
 */
#ifndef KV_COMMON_BASE_IOCTL_H
#define KV_COMMON_BASE_IOCTL_H

#include <sys/ioctl.h>

/* ioctl() takes an unsigned long in glibc and an int in musl. */
#ifdef __GLIBC__
#define IOCTL_REQUEST(request) (request)
#else
#define IOCTL_REQUEST(request) ((int)(request))
#endif

#endif
