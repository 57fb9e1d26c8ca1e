/* common/base/crc32c.c - CRC32C using ISA-L. Not linked into libkv. */
#include "common/base/crc.h"

#include <isa-l/crc.h>
#include <limits.h>

#include "common/base/check.h"

uint32_t kv_crc32c(uint32_t crc, const void *data, size_t len)
{
    /* ISA-L does not write to the buffer, and leaves both inversions to its caller. */
    unsigned char *next = (unsigned char *)(uintptr_t)data;

    crc = ~crc;
    while (len > 0) {
        size_t part = KV_MIN(len, (size_t)INT_MAX);

        crc = crc32_iscsi(next, (int)part, crc);
        next += part;
        len -= part;
    }
    return ~crc;
}
