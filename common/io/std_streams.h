/* common/io/std_streams.h - keeps the numbers of closed standard streams from reuse.
 *
 * A file or socket that got descriptor 0, 1 or 2 would receive what the program prints,
 * and libuv aborts when it closes one of its own descriptors with such a number.
 *
 * Threads:  any. */
#ifndef KV_COMMON_IO_STD_STREAMS_H
#define KV_COMMON_IO_STD_STREAMS_H

#include <stdbool.h>

/* Opens /dev/null in the place of each closed standard stream, for the opposite
 * direction, so that using the stream still fails with EBADF. Nothing refers to these
 * descriptors, so the program may close or replace them. Call it before creating
 * descriptors. Returns false if /dev/null was needed and cannot be opened. */
bool std_streams_hold(void);

#endif
