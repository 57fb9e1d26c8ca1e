/* client/kvctl/backup/io.c - `export`: keys and values as JSON lines, which `import`
 * reads.
 *
 *   {"key":"user/1","value":"ann","rev":12}
 *   {"key":"code","value":"4711","rev":7,"ttl_ms":2951}      what is left of it
 *   {"key_b64":"/w==","value_b64":"AAE="}       what is not UTF-8
 *
 * An export goes page by page: each group's part of a page is of one moment, the pages
 * are not. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/core/ttl.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"

enum {
    IO_KEY_MAX = 480,
    IO_PAGE = 1000,
    IO_AGE_UNKNOWN = INT32_MAX, /* Of an answer: no leader was heard of. */
};

/* ---- export ---- */

/* Returns the number of keys printed. */
static size_t export_page(const struct kv_result *r)
{
    size_t count = 0;

    for (size_t i = 0; i < r->items_count; i++) {
        uint64_t ttl_ms = kv_item_ttl_ms(&r->items[i]);
        json_t *line;

        if ((ttl_ms & KV_TTL_LEASED) != 0) {
            continue;
        }
        line = json_object();
        ctl_json_bytes(line, "key", r->items[i].key);
        ctl_json_bytes(line, "value", r->items[i].value);
        ctl_json_set(line, "rev", json_integer((json_int_t)r->items[i].rev));
        if (ttl_ms > 0) {
            ctl_json_set(line, "ttl_ms", json_integer((json_int_t)ttl_ms));
        }
        ctl_json_print(line);
        count++;
    }
    return count;
}

/* How long the file is that is written to; -1: it is none. */
static off_t file_end(void)
{
    struct stat st;

    return fstat(STDOUT_FILENO, &st) == 0 && S_ISREG(st.st_mode) ? st.st_size : -1;
}

/* Where an export stands. */
struct export
{
    uint8_t begin[IO_KEY_MAX + 1];
    uint8_t end[IO_KEY_MAX + 1];
    size_t begin_len, end_len;
    struct ctl_progress progress;
    struct ctl_scan scan;
    struct kv_extension extension;
    enum kv_level fallback; /* Where there is no leader; DEFAULT: none. */
    uint64_t age_ms;        /* The oldest answer. */
    bool is_old;            /* Some answer may lack writes. */
    uint64_t filters;       /* Bloom filters, whose bits an export lacks. */
    uint8_t first_filter[IO_KEY_MAX];
    size_t first_filter_len;
};

/* Bounds and level out of the command line. CTL_OK, or CTL_USAGE after a message. */
static int export_begin(const struct ctl *ctl, struct export *e)
{
    const char *prefix = ctl->words_count > 0 ? ctl->words[0] : "";
    struct kv_options options = {0};
    int status;

    if (strlen(prefix) > IO_KEY_MAX) {
        return ctl_fail(CTL_USAGE, "the prefix is longer than 480 bytes");
    }
    e->end_len = ctl_prefix_end(prefix, e->end);
    e->begin_len = strlen(prefix);
    memcpy(e->begin, prefix, e->begin_len);
    if (ctl_has(ctl, CTL_OPT_FROM)) {
        e->begin_len =
            ctl_unescape(ctl->values[CTL_OPT_FROM], e->begin, sizeof e->begin);
    }
    if (kv_bytes_compare(kv_bytes(e->begin, e->begin_len), kv_bytes_str(prefix)) < 0) {
        return ctl_fail(CTL_USAGE, "the --from key sorts before the prefix");
    }
    e->scan.request =
        kv_extend(kv_range(kv_mem(e->begin, e->begin_len), kv_mem(e->end, e->end_len)),
                  &e->extension, sizeof e->extension);
    e->scan.request.limit = step_size(IO_PAGE);
    e->scan.request.with_ttl = true;
    status = ctl_level_take(ctl, &e->scan.request);
    if (status == CTL_OK && e->scan.request.level == KV_LEVEL_DEFAULT) {
        /* An export is kept: of an old state only where there is no newer one. */
        e->scan.request.level = KV_LEVEL_LINEARIZABLE;
        status = ctl_level_default(&options);
        e->fallback =
            options.level == KV_LEVEL_STALE || options.level == KV_LEVEL_SESSION
                ? options.level
                : KV_LEVEL_DEFAULT;
    }
    return status;
}

static void filters_count(struct export *e, const struct kv_result *page)
{
    for (size_t i = 0; i < page->items_count; i++) {
        const struct kv_item *item = &page->items[i];

        if (!filter_is_head(item->value)) {
            continue;
        }
        if (e->filters == 0) {
            e->first_filter_len = KV_MIN(item->key.len, sizeof e->first_filter);
            memcpy(e->first_filter, item->key.data, e->first_filter_len);
        }
        e->filters++;
    }
}

/* Prints a page as a whole or not at all. */
static int export_take(struct ctl *ctl, struct ctl_scan *scan,
                       const struct kv_result *page)
{
    struct export *e = scan->ctx;
    off_t whole = file_end();
    size_t count = export_page(page);
    int status = ctl_flush(CTL_OK);

    (void)ctl;
    if (status != CTL_OK) {
        /* Half a line would stay on a full disk. */
        if (whole >= 0 && ftruncate(STDOUT_FILENO, whole) == 0) {
            (void)lseek(STDOUT_FILENO, whole, SEEK_SET);
        }
        return status;
    }
    for (size_t i = 0; i < page->ats_count; i++) {
        const struct kv_at *at = &page->ats[i];

        if (at->level == KV_LEVEL_STALE || at->level == KV_LEVEL_SESSION) {
            e->is_old = true;
            e->age_ms = KV_MAX(e->age_ms, at->age_ms);
        }
    }
    filters_count(e, page);
    ctl_progress_show(&e->progress, e->progress.count + count);
    return CTL_OK;
}

/* Exports all pages, and continues at the level of KVCTL_LEVEL if one is refused. */
static int export_pages(struct ctl *ctl, struct export *e)
{
    int status = ctl_scan_run(ctl, &e->scan);

    if (status != CTL_REFUSED || e->fallback == KV_LEVEL_DEFAULT) {
        return status;
    }
    ctl_say("continuing with possibly stale data from replicas (KVCTL_LEVEL=%s)",
            ctl_level_name(e->fallback));
    e->scan.request.level = e->fallback;
    return ctl_scan_run(ctl, &e->scan);
}

/* The user of the file must know that writes may be missing. */
static void export_tell_age(const struct export *e)
{
    if (e->is_old && e->age_ms >= IO_AGE_UNKNOWN) {
        (void)ctl_fail(
            CTL_OK,
            "the data is from replicas that have had no contact with a leader since "
            "they started; newer writes may be missing");
    } else if (e->is_old) {
        (void)ctl_fail(
            CTL_OK,
            "the data is from replicas; writes of the last %llu ms may be missing",
            (unsigned long long)e->age_ms);
    }
}

int ctl_export(struct ctl *ctl)
{
    struct export e = {.progress = {.what = "keys exported"},
                       .scan = {.take = export_take, .ctx = &e}};
    int status = export_begin(ctl, &e);
    uint32_t level = 0;

    status = status == CTL_OK ? ctl_loop_open(ctl) : status;
    status = status == CTL_OK ? ctl_feature_level(ctl, &level) : status;
    e.scan.request.change |= level >= LEVEL_NUMBERS ? KV_CHANGE_LONG_TTL : 0;
    e.extension.leased = level >= LEVEL_ATTEMPTS;
    if (status == CTL_OK) {
        status = export_pages(ctl, &e);
    }
    ctl_progress_end(&e.progress);
    export_tell_age(&e);
    if (e.scan.has_capped_ttl) {
        ctl_say_ttls_capped();
    }
    if (status != CTL_OK && e.progress.count > 0) {
        ctl_resume_print(ctl, &e.progress, "exported", e.scan.request.key);
    }
    if (status == CTL_OK && e.filters > 0) {
        return ctl_fail(
            CTL_NO,
            "the export lacks the bits of %s, the first \"%s\"; to save them: "
            "kvctl backup FILE",
            restore_count(ctl, e.filters, "Bloom filter"),
            ctl_escape(ctl, kv_mem(e.first_filter, e.first_filter_len)));
    }
    return status;
}
