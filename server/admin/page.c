/* server/admin/page.c - embeds page.html and hashes its script. */
#include "server/admin/page.h"

#include <stdio.h>
#include <string.h>

#include "common/base/check.h"
#include "common/tls/base64.h"
#include "common/tls/secret.h"

/* The path is relative to the repository's root, where the compiler runs. */
__asm__(".pushsection .rodata\n"
        ".globl page_text\n"
        ".hidden page_text\n"
        "page_text:\n"
        ".incbin \"server/admin/page.html\"\n"
        ".byte 0\n"
        ".popsection\n");
extern const char page_text[] __attribute__((visibility("hidden")));

struct kv_bytes page_html(void)
{
    return kv_bytes_str(page_text);
}

void page_policy(char out[PAGE_POLICY_BYTES])
{
    const char *begin = strstr(page_text, "<script>");
    const char *end = strstr(page_text, "</script>");
    uint8_t hash[SECRET_HASH_BYTES];
    char text[BASE64_LEN(SECRET_HASH_BYTES) + 1];
    int len;

    KV_ASSERT(begin != NULL && end > begin);
    begin += strlen("<script>");
    secret_hash(kv_bytes(begin, (size_t)(end - begin)), kv_bytes("", 0), hash);
    base64_encode(kv_bytes(hash, sizeof hash), text);
    len = snprintf(out, PAGE_POLICY_BYTES,
                   "default-src 'none'; script-src 'sha256-%s'; "
                   "style-src 'unsafe-inline'; img-src data:; connect-src 'self'; "
                   "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
                   "require-trusted-types-for 'script'",
                   text);
    KV_ASSERT(len > 0 && len < PAGE_POLICY_BYTES);
}
