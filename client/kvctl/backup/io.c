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
#include <uv.h>

#include "client/kvctl/backup/commands.h"
#include "client/kvctl/backup/restore.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/core/ttl.h"
#include "common/base/duration.h"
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
    struct kv_request request;
    struct kv_extension extension;
    enum kv_level fallback;   /* Where there is no leader; DEFAULT: none. */
    uint64_t age_ms;          /* The oldest answer. */
    uint64_t filters;         /* Bloom filters, whose bits an export lacks. */
    const char *first_filter; /* Its key, escaped. */
    bool has_capped_ttl;
    bool is_old; /* Some answer may lack writes. */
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
    e->request =
        kv_extend(kv_range(kv_nil(), kv_nil()), &e->extension, sizeof e->extension);
    e->request.limit = step_size(IO_PAGE);
    e->request.with_ttl = true;
    status = ctl_level_take(ctl, &e->request);
    if (status == CTL_OK && e->request.level == KV_LEVEL_DEFAULT) {
        /* An export is kept: of an old state only where there is no newer one. */
        e->request.level = KV_LEVEL_LINEARIZABLE;
        status = ctl_level_default(&options);
        e->fallback =
            options.level == KV_LEVEL_STALE || options.level == KV_LEVEL_SESSION
                ? options.level
                : KV_LEVEL_DEFAULT;
    }
    return status;
}

/* Reads a page, at the level for all runs if the better one cannot be had. */
static int export_read(struct ctl *ctl, struct export *e, const struct kv_result **out)
{
    int status;

    e->request.key = kv_mem(e->begin, e->begin_len);
    e->request.value = kv_mem(e->end, e->end_len);
    /* The timeout is for each page: nobody knows how long all will take. */
    ctl->deadline_at = uv_hrtime() / NS_PER_MS + ctl->timeout_ms;
    status = ctl_call_with_ttls(ctl, &e->request, out, &e->has_capped_ttl);
    if (status == CTL_REFUSED && e->fallback != KV_LEVEL_DEFAULT) {
        (void)ctl_fail(
            CTL_OK,
            "continuing with possibly stale data from replicas (KVCTL_LEVEL=%s)",
            ctl_level_name(e->fallback));
        e->request.level = e->fallback;
        e->fallback = KV_LEVEL_DEFAULT;
        return export_read(ctl, e, out);
    }
    for (size_t i = 0; status == CTL_OK && i < (*out)->ats_count; i++) {
        const struct kv_at *at = &(*out)->ats[i];

        if (at->level == KV_LEVEL_STALE || at->level == KV_LEVEL_SESSION) {
            e->is_old = true;
            e->age_ms = KV_MAX(e->age_ms, at->age_ms);
        }
    }
    return status;
}

/* Prints a page, and moves on behind it once it is written. */
static int export_write(struct export *e, const struct kv_result *r)
{
    off_t whole = file_end();
    size_t count = export_page(r);
    int status = ctl_flush(CTL_OK);

    if (status != CTL_OK) {
        /* Half a line would stay on a full disk. */
        if (whole >= 0 && ftruncate(STDOUT_FILENO, whole) == 0) {
            (void)lseek(STDOUT_FILENO, whole, SEEK_SET);
        }
        return status;
    }
    ctl_progress_show(&e->progress, e->progress.count + count);
    if (r->more && r->next.len <= sizeof e->begin) {
        e->begin_len = r->next.len;
        memcpy(e->begin, r->next.data, e->begin_len);
    }
    return status;
}

static void filters_count(struct ctl *ctl, struct export *e, const struct kv_result *r)
{
    for (size_t i = 0; i < r->items_count; i++) {
        if (!filter_is_head(r->items[i].value)) {
            continue;
        }
        if (e->filters == 0) {
            e->first_filter = ctl_escape(ctl, r->items[i].key);
        }
        e->filters++;
    }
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
    struct export e = {.progress = {.what = "keys exported"}};
    const struct kv_result *r;
    int status = export_begin(ctl, &e);
    uint32_t level = 0;
    bool more = true;

    status = status == CTL_OK ? ctl_loop_open(ctl) : status;
    status = status == CTL_OK ? ctl_feature_level(ctl, &level) : status;
    e.request.change |= level >= LEVEL_NUMBERS ? KV_CHANGE_LONG_TTL : 0;
    e.extension.leased = level >= LEVEL_ATTEMPTS;
    while (more && status == CTL_OK) {
        status = export_read(ctl, &e, &r);
        if (status == CTL_OK) {
            more = r->more && r->next.len <= sizeof e.begin;
            status = export_write(&e, r);
            filters_count(ctl, &e, r);
            kv_result_free(r);
        }
    }
    ctl_progress_end(&e.progress);
    export_tell_age(&e);
    if (e.has_capped_ttl) {
        ctl_say_ttls_capped();
    }
    if (status != CTL_OK && e.progress.count > 0) {
        ctl_resume_print(ctl, &e.progress, "exported", kv_mem(e.begin, e.begin_len));
    }
    if (status == CTL_OK && e.filters > 0) {
        return ctl_fail(
            CTL_NO,
            "the export lacks the bits of %s, the first \"%s\"; to save them: "
            "kvctl backup FILE",
            restore_count(ctl, e.filters, "Bloom filter"), e.first_filter);
    }
    return status;
}
