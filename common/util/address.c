/* common/util/address.c - parses and prints "host:port". */
#include "common/util/address.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <strings.h>

#include "common/util/parse.h"

enum {
    LABEL_BYTES_MAX = 63, /* RFC 1035, 2.3.4 */
};

/* Strips a plaintext scheme and trailing slashes. Returns NULL or an error text. */
static const char *scheme_take(struct kv_bytes *text)
{
    static const char *const plain[] = {"http", "tcp", "kv", "kvd"};
    const uint8_t *separator = memmem(text->data, text->len, "://", 3);
    size_t len = separator == NULL ? 0 : (size_t)(separator - text->data);
    bool is_plain = separator == NULL;

    for (size_t i = 0; i < KV_ARRAY_COUNT(plain); i++) {
        if (len == strlen(plain[i]) &&
            strncasecmp((const char *)text->data, plain[i], len) == 0) {
            is_plain = true;
        }
    }
    if (!is_plain) {
        return "has a URL scheme that is not supported here; write HOST:PORT";
    }
    if (separator != NULL) {
        *text = kv_bytes(separator + 3, text->len - len - 3);
    }
    while (text->len > 0 && text->data[text->len - 1] == '/') {
        text->len--;
    }
    return NULL;
}

static const char *host_check(struct kv_bytes host, bool is_bracketed)
{
    size_t label = 0;

    if (host.len == 0) {
        return "has no host; write for example 127.0.0.1:7410";
    }
    for (size_t i = 0; i < host.len; i++) {
        uint8_t byte = host.data[i];

        if (byte == ':' && !is_bracketed) {
            return "is IPv6 without brackets; write it like [::1]:7410";
        }
        if (byte <= ' ' || byte >= 0x7f || strchr("/[],=\"@", byte) != NULL) {
            return "is not HOST:PORT; write for example 127.0.0.1:7410";
        }
        if (byte == '.') {
            label = 0;
        } else {
            label++;
        }
        if (label > LABEL_BYTES_MAX) {
            return "has more than 63 characters between two dots";
        }
    }
    return host.len < ADDRESS_HOST_BYTES ? NULL : "has a host name that is too long";
}

static bool port_read(struct kv_bytes text, uint16_t *out)
{
    uint32_t port = 0;

    if (text.len > 5) {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9') {
            return false;
        }
        port = port * 10 + (uint32_t)(text.data[i] - '0');
    }
    if (port == 0 || port > UINT16_MAX) {
        return false;
    }
    *out = (uint16_t)port;
    return true;
}

const char *address_parse(struct kv_bytes text, char out_host[ADDRESS_HOST_BYTES],
                          uint16_t *out_port)
{
    struct kv_bytes host = parse_bare(text);
    const char *wrong = scheme_take(&host);
    const uint8_t *colon = memrchr(host.data, ':', host.len);
    const uint8_t *end = host.data + host.len;
    bool is_bracketed;

    if (wrong != NULL) {
        return wrong;
    }
    if (colon == NULL || (host.len > 0 && end[-1] == ']')) {
        return "has no port; write for example 127.0.0.1:7410";
    }
    host.len = (size_t)(colon - host.data);
    is_bracketed = host.len >= 2 && host.data[0] == '[' && colon[-1] == ']';
    if (is_bracketed) {
        host = kv_bytes(host.data + 1, host.len - 2);
    }
    wrong = host_check(host, is_bracketed);
    if (wrong != NULL) {
        return wrong;
    }
    if (!port_read(kv_bytes(colon + 1, (size_t)(end - colon - 1)), out_port)) {
        return "has no port from 1 to 65535 after the colon";
    }
    memcpy(out_host, host.data, host.len);
    out_host[host.len] = '\0';
    return NULL;
}

bool address_next(struct kv_bytes *list, struct kv_bytes *out)
{
    static const char between[] = ",; \t\r\n\"'";
    size_t begin = 0;
    size_t end;

    while (begin < list->len && strchr(between, list->data[begin]) != NULL) {
        begin++;
    }
    end = begin;
    while (end < list->len && strchr(between, list->data[end]) == NULL) {
        end++;
    }
    *out = kv_bytes(list->data + begin, end - begin);
    *list = kv_bytes(list->data + end, list->len - end);
    return out->len > 0;
}

const char *address_without_wildcard(const char *host)
{
    struct in6_addr v6;

    if (inet_pton(AF_INET6, host, &v6) == 1 && IN6_IS_ADDR_UNSPECIFIED(&v6)) {
        return "::1";
    }
    return strcmp(host, "0.0.0.0") == 0 ? "127.0.0.1" : host;
}

const char *address_print(const char *host, uint32_t port, char out[ADDRESS_TEXT_BYTES])
{
    if (strchr(host, ':') != NULL) {
        (void)snprintf(out, ADDRESS_TEXT_BYTES, "[%s]:%u", host, port);
    } else {
        (void)snprintf(out, ADDRESS_TEXT_BYTES, "%s:%u", host, port);
    }
    return out;
}
