/* server/admin/page.h - the status page and its Content-Security-Policy.
 *
 * Threads:  any.
 * Source:   W3C, Content Security Policy Level 3. */
#ifndef KV_SERVER_ADMIN_PAGE_H
#define KV_SERVER_ADMIN_PAGE_H

#include "common/base/bytes.h"

#define PAGE_PATH "/index.html"
#define PAGE_TYPE "text/html; charset=utf-8"

enum {
    PAGE_POLICY_BYTES = 320,
};

/* Returns the page, which is in static memory. */
struct kv_bytes page_html(void);

/* Writes the value of the Content-Security-Policy header. Only the page's own script
 * may run. The script cannot turn text into markup, and can connect only to the
 * node. */
void page_policy(char out[PAGE_POLICY_BYTES]);

#endif
