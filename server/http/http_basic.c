/* server/http/http_basic.c - decodes the credentials of Basic authentication. */
#include "server/http/http_basic.h"

#include <strings.h>

#include "common/tls/base64.h"
#include "common/tls/secret.h"

bool http_basic_decode(struct kv_bytes value, uint8_t space[HTTP_LOGIN_BYTES],
                       struct kv_bytes *out_user, struct kv_bytes *out_secret)
{
    const char *text = (const char *)value.data;
    size_t at = strlen("Basic "), end = value.len, len = 0;
    char padded[HTTP_LOGIN_BYTES];
    const uint8_t *colon = NULL;

    if (end < at || end > HTTP_LOGIN_BYTES || strncasecmp(text, "Basic ", at) != 0) {
        return false;
    }
    while (at < end && text[at] == ' ') {
        at++;
    }
    while (end > at && strchr("= \t", text[end - 1]) != NULL) {
        end--;
    }
    /* Some clients omit the padding. */
    memset(padded, '=', sizeof padded);
    memcpy(padded, text + at, end - at);
    if (base64_decode(kv_bytes(padded, (end - at + 3) / 4 * 4), space, HTTP_LOGIN_BYTES,
                      &len)) {
        colon = memchr(space, ':', len);
    }
    secret_wipe(padded, sizeof padded);
    if (colon != NULL) {
        *out_user = kv_bytes(space, (size_t)(colon - space));
        *out_secret = kv_bytes(colon + 1, len - out_user->len - 1);
    }
    return colon != NULL;
}
