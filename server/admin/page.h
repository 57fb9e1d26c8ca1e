/* server/admin/page.h - the page for browsers: page.html, and its security policy.
 *
 * Used by:  admin.c, server/uv/uv_http.c.
 * Threads:  any.
 * Source:   W3C, Content Security Policy Level 3.
 */
#ifndef KV_SERVER_ADMIN_PAGE_H
#define KV_SERVER_ADMIN_PAGE_H

#include "common/base/bytes.h"

#define PAGE_PATH "/index.html"
#define PAGE_TYPE "text/html; charset=utf-8"

enum {
    PAGE_POLICY_BYTES = 320,
};

/* Static. */
struct kv_bytes page_html(void);

/* The value of Content-Security-Policy: only the page's own script runs, it cannot make
 * markup of text, and it talks to nobody but the node. */
void page_policy(char out[PAGE_POLICY_BYTES]);

#endif
