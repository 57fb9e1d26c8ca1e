/* client/kvctl/core/page.h - sizes each page of a range by the window of this run.
 *
 * The first page is as large as the nodes allow, so that a result within their limits
 * is one point in time. ctl_wait() applies this to every request.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_PAGE_H
#define KV_CLIENT_KVCTL_CORE_PAGE_H

#include "client/kvctl/core/ctl.h"

/* One attempt to read a page. It must not move after ctl_page_begin(). */
struct ctl_page {
    struct kv_request request; /* To be sent. */
    struct kv_extension extension;
    struct window_ticket ticket;
    bool is_sized;
};

/* Copies the request. If it is a range that can have several pages, reduces its limits
 * to the window; a limit of 0 takes the whole window. */
void ctl_page_begin(struct ctl *ctl, struct kv_request request, struct ctl_page *out);

/* Adapts the window. Returns true if the page must be requested again in another
 * size; the caller then frees the result and begins again. */
bool ctl_page_end(struct ctl *ctl, const struct ctl_page *page,
                  const struct kv_result *result);

#endif
