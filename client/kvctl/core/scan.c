/* client/kvctl/core/scan.c - progress reports and bounds for commands on many keys. */
#include "client/kvctl/core/scan.h"

#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/core/terminal.h"
#include "common/io/monotonic.h"

enum {
    SCAN_PROGRESS_MS = 200,
};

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
    fprintf(stderr, "kvctl: %llu keys were %s; resume with: --from '",
            (unsigned long long)p->count, done);
    for (const char *c = ctl_escape(ctl, from); *c != '\0'; c++) {
        /* Keep the shell quoting intact. */
        if (*c == '\'') {
            fprintf(stderr, "\\x27");
        } else {
            fprintf(stderr, "%c", *c);
        }
    }
    fprintf(stderr, "'\n");
}
