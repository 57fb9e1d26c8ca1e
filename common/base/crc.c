/* common/base/crc.c - CRC16/XMODEM. */
#include "common/base/crc.h"

/* The polynomial, x^16 + x^12 + x^5 + 1, has so few terms that a byte's remainder is
 * had by shifting: a table would cost more, and space in the cache. */
uint16_t kv_crc16(const void *data, size_t len)
{
    const uint8_t *p = data;
    uint32_t crc = 0;

    while (len-- > 0) {
        uint32_t x = (crc >> 8) ^ *p++;

        x ^= x >> 4;
        crc = ((crc << 8) ^ (x << 12) ^ (x << 5) ^ x) & 0xffff;
    }
    return (uint16_t)crc;
}
