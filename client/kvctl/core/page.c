/* client/kvctl/core/page.c - the limits of a page. */
#include "client/kvctl/core/page.h"

#include "common/base/step_size.h"
#include "common/io/monotonic.h"
#include "rpc/limits.h"

enum {
    PAGE_KEYS_MIN = KV_RANGE_ITEMS_MAX / 128,
    /* The window counts keys, and allows this many bytes for each. */
    PAGE_BYTES_PER_KEY = 200,
};

void ctl_page_begin(struct ctl *ctl, struct kv_request request, struct ctl_page *out)
{
    static const struct window_limits limits = {
        .min = PAGE_KEYS_MIN, .start = KV_RANGE_ITEMS_MAX, .max = KV_RANGE_ITEMS_MAX};
    struct window *w = &ctl->pages;

    *out = (struct ctl_page){.request = request};
    if (request.op != KV_OP_RANGE || request.limit == 1) {
        return;
    }
    if ((request.change & KV_CHANGE_EXTENDED) != 0) {
        out->extension = *(const struct kv_extension *)(const void *)request.txn;
        request.txn = NULL;
    }
    if (out->extension.snapshot != 0) {
        return;
    }
    if (w->size == 0) {
        window_init(w, limits, ctl->timeout_ms);
    }
    if (request.limit == 0 || request.limit > step_size(w->size)) {
        request.limit = step_size(w->size);
    }
    if (w->size < limits.max) {
        out->extension.limit_bytes = w->size * PAGE_BYTES_PER_KEY;
    }
    out->request = kv_extend(request, &out->extension, sizeof out->extension);
    out->ticket = window_send(w, w->size, monotonic_ms());
    out->is_sized = true;
}

/* libkv reports its last obstacle. On a link that the page has saturated, that can be a
 * failed connection to another node. */
static bool may_be_too_large(const struct kv_result *result)
{
    return result->sendings > 0 &&
           (result->error == KV_ERR_TIMEOUT || result->error == KV_ERR_BUSY ||
            result->error == KV_ERR_CLOSED || result->error == KV_ERR_CONNECT);
}

bool ctl_page_end(struct ctl *ctl, const struct ctl_page *page,
                  const struct kv_result *result)
{
    if (!page->is_sized) {
        return false;
    }
    if (may_be_too_large(result)) {
        return window_timeout(&ctl->pages);
    }
    if (result->error != 0) {
        return false;
    }
    /* A first page may have timed out in an outage, which must not split the result. */
    if (!ctl->has_had_page && result->more && ctl->pages.size == PAGE_KEYS_MIN) {
        ctl->has_had_page = true;
        ctl->pages.size = KV_RANGE_ITEMS_MAX;
        return true;
    }
    ctl->has_had_page = true;
    window_reply(&ctl->pages, page->ticket, monotonic_ms());
    return false;
}
