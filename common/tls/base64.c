/* common/tls/base64.c - the checks that EVP_DecodeBlock() leaves to its caller. */
#include "common/tls/base64.h"

#include <string.h>

#include <openssl/evp.h>

enum {
    INPUT_BYTES_MAX = 1 << 30, /* libcrypto counts in int. */
};

void base64_encode(struct kv_bytes bytes, char *out_text)
{
    KV_ASSERT(bytes.len < INPUT_BYTES_MAX);
    (void)EVP_EncodeBlock((uint8_t *)out_text, bytes.data, (int)bytes.len);
}

static bool is_in_alphabet(uint8_t c)
{
    return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ||
           c == '+' || c == '/';
}

bool base64_decode(struct kv_bytes text, uint8_t *to, size_t capacity, size_t *out_len)
{
    size_t digits = 0, len, head;
    uint8_t last[3];

    while (digits < text.len && is_in_alphabet(text.data[digits])) {
        digits++;
    }
    len = digits * 3 / 4;
    if (text.len != BASE64_LEN(len) || digits % 4 == 1 || len > capacity ||
        text.len >= INPUT_BYTES_MAX) {
        return false;
    }
    for (size_t i = digits; i < text.len; i++) {
        if (text.data[i] != '=') {
            return false;
        }
    }
    /* EVP_DecodeBlock() also writes a byte for each "=", which may not fit in `to`. */
    head = digits / 4 * 4;
    if (head > 0 && EVP_DecodeBlock(to, text.data, (int)head) < 0) {
        return false;
    }
    if (head < text.len) {
        if (EVP_DecodeBlock(last, text.data + head, 4) < 0) {
            return false;
        }
        memcpy(to + len - len % 3, last, len % 3);
    }
    *out_len = len;
    return true;
}
