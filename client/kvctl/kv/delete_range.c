/* client/kvctl/kv/delete_range.c - `del --prefix` and `del --range`, step by step. */
#include <stdio.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/kv/commands.h"
#include "common/base/bytes.h"
#include "common/io/monotonic.h"

enum {
    SCAN_KEY_MAX = 480,
    DEL_KEYS_MIN = 125, /* Of each group in one step. */
    DEL_KEYS_START = 1000,
};

/* The range of a deletion. */
struct scan_del {
    uint8_t begin[SCAN_KEY_MAX + 1];
    size_t begin_len;
    uint8_t end[SCAN_KEY_MAX + 1];
    size_t end_len;
    struct ctl_progress progress; /* Counts only confirmed deletions. */
    struct window window;
};

/* Parses the bounds. Returns CTL_OK, or CTL_USAGE after a message. */
static int del_bounds(const struct ctl *ctl, struct scan_del *d)
{
    bool is_prefix = ctl_has(ctl, CTL_OPT_PREFIX);
    const char *from = ctl->values[CTL_OPT_FROM];
    const char *begin;

    if (is_prefix == ctl_has(ctl, CTL_OPT_RANGE) ||
        ctl->words_count != (is_prefix ? 0 : 2)) {
        return ctl_fail(
            CTL_USAGE,
            "del takes KEY, --prefix P, or --range BEGIN END (\"\" as END is "
            "unbounded)");
    }
    if (ctl_has(ctl, CTL_OPT_IF_REV) || ctl_has(ctl, CTL_OPT_IDEM)) {
        return ctl_fail(CTL_USAGE, "--if-rev and --idem apply only to a single key");
    }
    begin = is_prefix ? ctl->values[CTL_OPT_PREFIX] : ctl->words[0];
    if (strlen(begin) > SCAN_KEY_MAX ||
        (!is_prefix && strlen(ctl->words[1]) > SCAN_KEY_MAX)) {
        return ctl_fail(CTL_USAGE, "a prefix or bound is longer than 480 bytes");
    }
    if (is_prefix && begin[0] == '\0') {
        return ctl_fail(
            CTL_USAGE,
            "the prefix is empty; to delete all keys, use: --range \"\" \"\"");
    }
    if (is_prefix) {
        d->end_len = ctl_prefix_end(begin, d->end);
    } else {
        d->end_len = strlen(ctl->words[1]);
        memcpy(d->end, ctl->words[1], d->end_len);
    }
    if (from == NULL) {
        d->begin_len = strlen(begin);
        memcpy(d->begin, begin, d->begin_len);
    } else {
        d->begin_len = ctl_unescape(from, d->begin, sizeof d->begin);
    }
    if (from != NULL &&
        kv_bytes_compare(kv_bytes(d->begin, d->begin_len), kv_bytes_str(begin)) < 0) {
        return ctl_fail(CTL_USAGE, "the --from key sorts before the range");
    }
    return CTL_OK;
}

static int del_take(struct ctl *ctl, struct ctl_scan *scan,
                    const struct kv_result *step)
{
    struct scan_del *d = scan->ctx;

    (void)ctl;
    ctl_progress_show(&d->progress, d->progress.count + (uint64_t)step->number);
    window_reply(&d->window, window_send(&d->window, d->window.size, scan->sent_ms),
                 monotonic_ms());
    scan->request.limit = d->window.size;
    return CTL_OK;
}

static void del_print(struct ctl *ctl, const struct ctl_scan *scan, uint64_t count)
{
    json_t *out;

    if (ctl->format == CTL_JSON) {
        out = json_object();
        ctl_json_set(out, "deleted", json_integer((json_int_t)count));
        ctl_json_set(out, "complete", json_boolean(scan->is_done));
        if (!scan->is_done) {
            ctl_json_bytes(out, "next", scan->request.key);
        }
        ctl_json_print(out);
    } else if (scan->is_done) {
        printf("%llu\n", (unsigned long long)count);
    }
}

int ctl_del_range(struct ctl *ctl)
{
    struct scan_del d = {.progress = {.what = "keys deleted"}};
    struct ctl_scan scan = {.take = del_take, .ctx = &d};
    int status = del_bounds(ctl, &d);

    if (status == CTL_OK) {
        status = ctl_loop_open(ctl);
    }
    if (status == CTL_OK) {
        status = ctl_open(ctl);
    }
    if (status != CTL_OK) {
        return status;
    }
    scan.request = kv_delrange(kv_mem(d.begin, d.begin_len), kv_mem(d.end, d.end_len));
    window_init(&d.window,
                (struct window_limits){.min = DEL_KEYS_MIN,
                                       .start = DEL_KEYS_START,
                                       .max = KV_RANGE_ITEMS_MAX},
                ctl->timeout_ms);
    scan.request.limit = d.window.size;
    status = ctl_scan_run(ctl, &scan);
    ctl_progress_end(&d.progress);
    del_print(ctl, &scan, d.progress.count);
    if (status != CTL_OK) {
        ctl_resume_print(ctl, &d.progress, "confirmed deleted", scan.request.key);
        return status;
    }
    return d.progress.count > 0 ? CTL_OK : CTL_NO;
}
