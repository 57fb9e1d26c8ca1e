/* common/util/encoding.c - hexadecimal text. */
#include "common/util/encoding.h"

char *encoding_hex(struct kv_bytes bytes, char *out_text)
{
    static const char digits[] = "0123456789abcdef";

    for (size_t i = 0; i < bytes.len; i++) {
        *out_text++ = digits[bytes.data[i] >> 4];
        *out_text++ = digits[bytes.data[i] & 15];
    }
    return out_text;
}

static int digit_value(uint8_t c)
{
    int lower = c | 0x20;

    if (c >= '0' && c <= '9') {
        return c - '0';
    }
    return lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

int encoding_hex_byte(const void *text)
{
    const uint8_t *digits = text;
    int high = digit_value(digits[0]);
    int low;

    if (high < 0) {
        return -1; /* The text may end here. */
    }
    low = digit_value(digits[1]);
    return low < 0 ? -1 : high << 4 | low;
}
