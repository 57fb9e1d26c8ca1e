/* common/util/text.c - see text.h. */
#include "common/util/text.h"

#include <stdio.h>
#include <time.h>

#include "common/base/check.h"
#include "common/base/duration.h"
#include "common/util/encoding.h"

enum {
    TEXT_QUOTE_MAX = 32
};

const char *text_quote(struct kv_bytes bytes, char out[TEXT_QUOTE_BYTES])
{
    size_t len = KV_MIN(bytes.len, (size_t)TEXT_QUOTE_MAX);
    size_t at = 0;

    out[at++] = '"';
    for (size_t i = 0; i < len; i++) {
        uint8_t c = bytes.data[i];

        out[at++] = c > 0x20 && c < 0x7f && c != '"' ? (char)c : '?';
    }
    if (bytes.len > len) {
        memcpy(out + at, "...", 3);
        at += 3;
    }
    out[at++] = '"';
    out[at] = '\0';
    return out;
}

const char *text_hex64(uint64_t value, char out[TEXT_HEX64_BYTES])
{
    for (size_t i = 0; i < 8; i++) {
        uint8_t byte = (uint8_t)(value >> (56 - 8 * i));

        (void)encoding_hex(kv_bytes(&byte, 1), out + 2 * i);
    }
    out[16] = '\0';
    return out;
}

bool text_parse_hex64(struct kv_bytes text, uint64_t *out)
{
    uint64_t value = 0;

    if (text.len != 16) {
        return false;
    }
    for (size_t i = 0; i < 16; i++) {
        uint8_t c = text.data[i];

        if (c >= '0' && c <= '9') {
            value = value << 4 | (uint64_t)(c - '0');
        } else if (c >= 'a' && c <= 'f') {
            value = value << 4 | (uint64_t)(c - 'a' + 10);
        } else {
            return false;
        }
    }
    *out = value;
    return true;
}

bool text_is_name(struct kv_bytes text, size_t max)
{
    if (text.len > max) {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] <= 0x20 || text.data[i] >= 0x7f) {
            return false;
        }
    }
    return true;
}

const char *text_size(uint64_t bytes, char out[TEXT_AMOUNT_BYTES])
{
    static const char units[] = "kMGTPE";
    uint64_t tenths = bytes / 100;
    uint32_t unit = 0;

    for (; tenths >= 10000; tenths /= 1000) {
        unit++;
    }
    if (bytes < 1000) {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "%u B", (unsigned)bytes);
    } else if (tenths < 100) {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "%u.%u %cB", (unsigned)tenths / 10,
                       (unsigned)tenths % 10, units[unit]);
    } else {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "%u %cB", (unsigned)tenths / 10,
                       units[unit]);
    }
    return out;
}

const char *text_span(uint64_t ms, char out[TEXT_AMOUNT_BYTES])
{
    unsigned long long s = ms / 1000;

    if (s == 0) {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "0.%u s", (unsigned)ms / 100);
    } else if (s < 60) {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "%llu s", s);
    } else if (s < 7200) {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "%llu min", s / 60);
    } else {
        (void)snprintf(out, TEXT_AMOUNT_BYTES, "%llu h", s / 3600);
    }
    return out;
}

const char *text_utc(uint64_t ms, char out[TEXT_UTC_BYTES])
{
    time_t seconds = (time_t)(ms / MS_PER_S);
    struct tm t = {0};
    size_t len;

    (void)gmtime_r(&seconds, &t);
    len = strftime(out, TEXT_UTC_BYTES, "%Y-%m-%dT%H:%M:%S", &t);
    (void)snprintf(out + len, TEXT_UTC_BYTES - len, ".%03uZ",
                   (unsigned)(ms % MS_PER_S));
    return out;
}
