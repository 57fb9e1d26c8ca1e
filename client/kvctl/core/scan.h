/* client/kvctl/core/scan.h - pages, progress reports and bounds for commands on many
 * keys.
 *
 * These commands work page by page. The timeout applies to each page, memory does not
 * grow with the number of pages, and an interrupted command prints where to resume.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_SCAN_H
#define KV_CLIENT_KVCTL_CORE_SCAN_H

#include <jansson.h>

#include "client/kvctl/core/ctl.h"
#include "rpc/limits.h"

/* ---- pages ---- */

struct ctl_scan {
    /* The request for the next page. Its key is where a failed scan can resume. */
    struct kv_request request;
    /* Consumes a page, and may change request.limit or set is_done. Returns CTL_OK, or
     * an exit status after a message. What it allocates from ctl->arena is freed when
     * it returns, so it must not call ctl_call(). */
    int (*take)(struct ctl *ctl, struct ctl_scan *scan, const struct kv_result *page);
    void *ctx;
    uint64_t pages_count; /* Including the page that `take` is called with. */
    uint64_t sent_ms;     /* When that page was requested, in monotonic_ms(). */
    bool is_done;
    uint8_t next[KV_BOUND_BYTES_MAX];
};

/* Reads pages with ctl_call() until the last one, and flushes stdout after each.
 * Returns CTL_OK, or an exit status after a message. Another call then continues with
 * the page that has failed. */
int ctl_scan_run(struct ctl *ctl, struct ctl_scan *scan);

/* A JSON object that is printed as one line while the items of its first field arrive.
 * Nothing is printed before the first item or the end. */
struct ctl_json_list {
    const char *name; /* Of that field. */
    bool has_begun;
};

/* Prints and releases the item. */
void ctl_json_list_add(struct ctl_json_list *list, json_t *item);
/* Completes the object with the fields of `rest`, which it releases; NULL: none. If
 * `status` is not CTL_OK, the object stays open, so that no parser accepts it. */
void ctl_json_list_end(struct ctl_json_list *list, int status, json_t *rest);

/* ---- progress and bounds ---- */

struct ctl_progress {
    const char *what; /* The unit, such as "keys exported". */
    uint64_t count;
    int percent;       /* 0 if the total is unknown. */
    uint64_t shown_ms; /* When the line was last printed; 0: never. */
};

/* Stores `count`. If stderr is a terminal, also updates the progress line there. */
void ctl_progress_show(struct ctl_progress *p, uint64_t count);
void ctl_progress_end(const struct ctl_progress *p);

/* Prints to stderr how many keys are `done`, and the --from option that resumes at key
 * `from`. The key is quoted for a shell and escaped for ctl_unescape(). */
void ctl_resume_print(struct ctl *ctl, const struct ctl_progress *p, const char *done,
                      struct kv_view from);

/* Writes the exclusive upper bound of the keys with this prefix, at most strlen(prefix)
 * bytes. Returns the bound's length; 0 means that the range is unbounded. */
size_t ctl_prefix_end(const char *prefix, uint8_t *out);

#endif
