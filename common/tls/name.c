/* common/tls/name.c - parses and prints kvd:// identity URIs. */
#include "common/tls/name.h"

#include <stdio.h>

/* Consumes `word` if *io_text starts with it. */
static bool take(struct kv_bytes *io_text, const char *word)
{
    size_t len = strlen(word);

    if (io_text->len < len || memcmp(io_text->data, word, len) != 0) {
        return false;
    }
    *io_text = kv_bytes(io_text->data + len, io_text->len - len);
    return true;
}

static bool take_word(struct kv_bytes *io_text, char out[TLS_WORD_BYTES_MAX + 1])
{
    size_t len = 0;

    while (len < io_text->len && tls_name_allows_char(io_text->data[len])) {
        len++;
    }
    if (len == 0 || len > TLS_WORD_BYTES_MAX) {
        return false;
    }
    memcpy(out, io_text->data, len);
    out[len] = '\0';
    *io_text = kv_bytes(io_text->data + len, io_text->len - len);
    return true;
}

/* Rejects leading zeros, so that each node has exactly one URI. */
static bool read_number(struct kv_bytes text, uint32_t *out)
{
    uint64_t number = 0;

    if (text.len == 0 || text.len > 10 || text.data[0] == '0') {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') {
            return false;
        }
        number = number * 10 + (uint64_t)(text.data[i] - '0');
    }
    *out = (uint32_t)number;
    return number <= UINT32_MAX;
}

bool tls_name_allows_char(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '.' || c == '_' ||
           c == '@' || c == '-';
}

bool tls_name_parse(struct kv_bytes uri, struct tls_name *out)
{
    struct tls_name name = {.kind = TLS_NOBODY};
    bool is_ours;

    if (!take(&uri, TLS_URI_SCHEME) || !take_word(&uri, name.cluster)) {
        return false;
    }
    if (take(&uri, "/node/")) {
        name.kind = TLS_NODE;
        is_ours = read_number(uri, &name.node);
    } else if (take(&uri, "/user/")) {
        name.kind = TLS_USER;
        is_ours = take_word(&uri, name.user) && uri.len == 0 &&
                  strcmp(name.user, "root") != 0;
    } else {
        name.kind = TLS_ROOT;
        is_ours = take(&uri, "/root") && uri.len == 0;
    }
    if (is_ours) {
        *out = name;
    }
    return is_ours;
}

void tls_name_print(const struct tls_name *name, char out[TLS_URI_BYTES])
{
    switch (name->kind) {
    case TLS_NODE:
        (void)snprintf(out, TLS_URI_BYTES, TLS_URI_SCHEME "%s/node/%u", name->cluster,
                       name->node);
        break;
    case TLS_USER:
        (void)snprintf(out, TLS_URI_BYTES, TLS_URI_SCHEME "%s/user/%s", name->cluster,
                       name->user);
        break;
    case TLS_ROOT:
        (void)snprintf(out, TLS_URI_BYTES, TLS_URI_SCHEME "%s/root", name->cluster);
        break;
    case TLS_NOBODY:
        out[0] = '\0';
        break;
    }
}
