/* client/kvctl/core/scan.c - pages, progress reports and bounds for commands on many
 * keys. */
#include "client/kvctl/core/scan.h"

#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/terminal.h"
#include "common/io/monotonic.h"

enum {
    SCAN_PROGRESS_MS = 200,
};

/* ---- pages ---- */

static int page_read(struct ctl *ctl, struct ctl_scan *scan,
                     const struct kv_result **out_page)
{
    /* Neither the number of pages nor the time that the reader of stdout takes has a
     * bound. */
    ctl_deadline_renew(ctl);
    scan->sent_ms = monotonic_ms();
    return ctl_call(ctl, scan->request, out_page);
}

/* Passes the page to the command and, once it is written, moves on to the next. */
static int page_take(struct ctl *ctl, struct ctl_scan *scan,
                     const struct kv_result *page)
{
    struct arena lasting = ctl->arena;
    int status;

    if (page->more && page->next.len > sizeof scan->next) {
        return ctl_fail(CTL_DATA, "%s sent a page with an invalid continuation key",
                        page->endpoint);
    }
    scan->pages_count++;
    arena_init(&ctl->arena, lasting.block_bytes, 0);
    status = scan->take(ctl, scan, page);
    arena_close(&ctl->arena);
    ctl->arena = lasting;
    status = ctl_flush(status);
    if (status != CTL_OK) {
        return status;
    }
    if (page->more) {
        memcpy(scan->next, page->next.data, page->next.len);
        scan->request.key = kv_mem(scan->next, page->next.len);
    } else {
        scan->is_done = true;
    }
    return CTL_OK;
}

int ctl_scan_run(struct ctl *ctl, struct ctl_scan *scan)
{
    int status = CTL_OK;

    while (status == CTL_OK && !scan->is_done) {
        const struct kv_result *page;

        status = page_read(ctl, scan, &page);
        if (status == CTL_OK) {
            status = page_take(ctl, scan, page);
            kv_result_free(page);
        }
    }
    return status;
}

/* ---- lists in JSON ---- */

static void list_begin(struct ctl_json_list *list)
{
    printf("{\"%s\":[", list->name);
    list->has_begun = true;
}

void ctl_json_list_add(struct ctl_json_list *list, json_t *item)
{
    if (list->has_begun) {
        (void)fputc(',', stdout);
    } else {
        list_begin(list);
    }
    (void)json_dumpf(item, stdout, JSON_COMPACT);
    json_decref(item);
}

void ctl_json_list_end(struct ctl_json_list *list, int status, json_t *rest)
{
    if (status == CTL_OK) {
        if (!list->has_begun) {
            list_begin(list);
        }
        (void)fputs(json_object_size(rest) > 0 ? "]," : "]", stdout);
        if (rest != NULL) {
            (void)json_dumpf(rest, stdout, JSON_COMPACT | JSON_EMBED);
        }
        (void)fputs("}\n", stdout);
    } else if (list->has_begun) {
        (void)fputc('\n', stdout);
    }
    json_decref(rest);
}

/* ---- progress ---- */

static void progress_print(const struct ctl_progress *p)
{
    terminal_control(STDERR_FILENO, "\r");
    fprintf(stderr, "%llu %s", (unsigned long long)p->count, p->what);
    if (p->percent > 0) {
        fprintf(stderr, " (%d %%)", p->percent);
    }
}

void ctl_progress_show(struct ctl_progress *p, uint64_t count)
{
    uint64_t now_ms = monotonic_ms();

    p->count = count;
    if (isatty(STDERR_FILENO) && now_ms >= p->shown_ms + SCAN_PROGRESS_MS) {
        p->shown_ms = now_ms;
        progress_print(p);
    }
}

void ctl_progress_end(const struct ctl_progress *p)
{
    if (p->shown_ms != 0) {
        progress_print(p);
        (void)fputc('\n', stderr);
    }
}

/* ---- bounds ---- */

size_t ctl_prefix_end(const char *prefix, uint8_t *out)
{
    size_t len = strlen(prefix);

    memcpy(out, prefix, len);
    while (len > 0 && out[len - 1] == 0xff) {
        len--;
    }
    if (len > 0) {
        out[len - 1]++;
    }
    return len;
}

void ctl_resume_print(struct ctl *ctl, const struct ctl_progress *p, const char *done,
                      struct kv_view from)
{
    ctl_say("%llu keys were %s; resume with: %s", (unsigned long long)p->count, done,
            ctl_option_text(ctl, "from", ctl_escape(ctl, from)));
}
