/* tests/fuzz/fuzz_url.c - parses a cluster URL.
 *
 * Only a TLS URL may contain a login. A printed URL, with or without its secret, must
 * parse to the same fields. */
#include <stddef.h>
#include <stdint.h>

/* Fuzzers are not linked with libkv. */
#include "client/url.c" /* NOLINT(bugprone-suspicious-include) */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_printed(const struct url *url, bool whole)
{
    struct url again;
    struct buf b;

    buf_init(&b, 4 * sizeof *url + url->hosts.len);
    (whole ? url_print_whole : url_print)(url, &b);
    KV_ASSERT(b.error == 0 && b.data != NULL);
    KV_ASSERT(url_parse(kv_bytes(b.data, b.len - 1), &again) == NULL);
    KV_ASSERT(again.scheme == url->scheme);
    KV_ASSERT(strcmp(again.user, url->user) == 0);
    KV_ASSERT(strcmp(again.secret, whole ? url->secret : "") == 0);
    KV_ASSERT(strcmp(again.ca_file, url->ca_file) == 0);
    KV_ASSERT(again.has_ca_hash == url->has_ca_hash);
    KV_ASSERT(memcmp(again.ca_hash, url->ca_hash, sizeof url->ca_hash) == 0);
    KV_ASSERT(again.hosts.len == url->hosts.len);
    KV_ASSERT(memcmp(again.hosts.data, url->hosts.data, url->hosts.len) == 0);
    buf_close(&b);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct url url;

    if (url_parse(kv_bytes(data, size), &url) != NULL) {
        KV_ASSERT(url.secret[0] == '\0');
        return 0;
    }
    KV_ASSERT(url.hosts.data >= data && url.hosts.data + url.hosts.len <= data + size);
    KV_ASSERT(url.scheme == URL_TLS || (url.user[0] == '\0' && url.secret[0] == '\0'));
    check_printed(&url, true);
    check_printed(&url, false);
    return 0;
}
