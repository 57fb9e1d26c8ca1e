/* common/base/crc32c.c - CRC32C, by ISA-L if the build has it. Not part of libkv. */
#include "common/base/crc.h"

#ifndef KV_WITHOUT_ISAL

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

#else

#include "common/base/bytes.h"

/* The remainder of each byte that is followed by 0 to 7 zero bytes (slicing-by-8). */
static uint32_t remainders[8][256];

__attribute__((constructor)) static void remainders_fill(void)
{
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;

        for (uint32_t bit = 0; bit < 64; bit++) {
            crc = (crc >> 1) ^ ((crc & 1) != 0 ? 0x82f63b78u : 0);
            remainders[bit / 8][byte] = crc;
        }
    }
}

static uint32_t crc_by_table(uint32_t crc, const uint8_t *p, size_t len)
{
    for (; len >= 8; p += 8, len -= 8) {
        uint64_t word = kv_get_u64le(p) ^ crc;

        crc = 0;
#pragma GCC unroll 8
        for (uint32_t i = 0; i < 8; i++) {
            crc ^= remainders[7 - i][word >> 8 * i & 0xff];
        }
    }
    for (; len > 0; p++, len--) {
        crc = (crc >> 8) ^ remainders[0][(crc ^ *p) & 0xff];
    }
    return crc;
}

#ifdef __x86_64__
__attribute__((target("sse4.2"))) static uint32_t crc_by_instruction(uint64_t crc,
                                                                     const uint8_t *p,
                                                                     size_t len)
{
    for (; len >= 8; p += 8, len -= 8) {
        crc = __builtin_ia32_crc32di(crc, kv_get_u64le(p));
    }
    for (; len > 0; p++, len--) {
        crc = __builtin_ia32_crc32qi((uint32_t)crc, *p);
    }
    return (uint32_t)crc;
}
#endif

uint32_t kv_crc32c(uint32_t crc, const void *data, size_t len)
{
#ifdef __x86_64__
    if (__builtin_cpu_supports("sse4.2")) {
        return ~crc_by_instruction(~crc, data, len);
    }
#endif
    return ~crc_by_table(~crc, data, len);
}

#endif
