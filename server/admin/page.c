/* server/admin/page.c - page.html inside the program, and the hash of its script. */
#include "server/admin/page.h"

#include <stdio.h>
#include <string.h>

#include "raft/base/check.h"
#include "tls/secret.h"

/* The path is from the repository's root, where the compiler runs. */
__asm__(".pushsection .rodata\n"
        ".globl page_text\n"
        ".hidden page_text\n"
        "page_text:\n"
        ".incbin \"server/admin/page.html\"\n"
        ".byte 0\n"
        ".popsection\n");
extern const char page_text[] __attribute__((visibility("hidden")));

enum {
    HASH_DIGITS = (SECRET_HASH_BYTES * 8 + 5) / 6, /* In base 64, without the "=". */
};

struct kv_bytes page_html(void)
{
    return kv_bytes_str(page_text);
}

static void hash_write(struct kv_bytes script, char out[HASH_DIGITS + 1])
{
    static const char digits[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    uint8_t hash[SECRET_HASH_BYTES + 1] = {0};

    secret_hash(script, kv_bytes("", 0), hash);
    for (size_t i = 0; i < HASH_DIGITS; i++) {
        size_t bit = 6 * i;
        unsigned pair = (unsigned)hash[bit / 8] << 8 | hash[bit / 8 + 1];

        out[i] = digits[pair >> (10 - bit % 8) & 63];
    }
    out[HASH_DIGITS] = '\0';
}

void page_policy(char out[PAGE_POLICY_BYTES])
{
    const char *begin = strstr(page_text, "<script>");
    const char *end = strstr(page_text, "</script>");
    char hash[HASH_DIGITS + 1];
    int len;

    KV_ASSERT(begin != NULL && end > begin);
    begin += strlen("<script>");
    hash_write(kv_bytes(begin, (size_t)(end - begin)), hash);
    len = snprintf(out, PAGE_POLICY_BYTES,
                   "default-src 'none'; script-src 'sha256-%s='; "
                   "style-src 'unsafe-inline'; img-src data:; connect-src 'self'; "
                   "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
                   "require-trusted-types-for 'script'",
                   hash);
    KV_ASSERT(len > 0 && len < PAGE_POLICY_BYTES);
}
