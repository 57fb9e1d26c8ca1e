/* common/util/roff.h - writes the help texts of kvd and kvctl as man pages.
 *
 * Threads:  any. */
#ifndef KV_COMMON_UTIL_ROFF_H
#define KV_COMMON_UTIL_ROFF_H

#include <stdio.h>

#include "common/base/bytes.h"

/* Writes the page header. The date is the release date. */
static inline void roff_head(FILE *to, const char *title, int section)
{
    fprintf(to, ".TH %s %d 2026-12-21 \"kvd " KV_VERSION_STRING "\"\n.nh\n.ad l\n",
            title, section);
}

/* Escapes `text` so that it is rendered verbatim and can be copied from the page. */
static inline void roff_bytes(FILE *to, struct kv_bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        int byte = text.data[i];
        const char *as = byte == '\\'                                          ? "\\e"
                         : byte == '-'                                         ? "\\-"
                         : byte == '\''                                        ? "\\(aq"
                         : byte == '`'                                         ? "\\(ga"
                         : byte == '~'                                         ? "\\(ti"
                         : byte == '^'                                         ? "\\(ha"
                         : byte == '.' && (i == 0 || text.data[i - 1] == '\n') ? "\\&."
                                                                               : NULL;

        if (as != NULL) {
            fputs(as, to);
        } else {
            fputc(byte, to);
        }
    }
}

static inline void roff_line(FILE *to, const char *text)
{
    roff_bytes(to, kv_bytes_str(text));
    fputc('\n', to);
}

/* Writes preformatted lines. `text` must end with a newline. */
static inline void roff_block(FILE *to, const char *text)
{
    fputs(".nf\n", to);
    roff_bytes(to, kv_bytes_str(text));
    fputs(".fi\n", to);
}

/* Writes a list item: `before` and `name` in bold, `value` in italics, then `text`. */
static inline void roff_item(FILE *to, const char *before, const char *name,
                             struct kv_bytes value, const char *text)
{
    fputs(".TP\n\\fB", to);
    roff_bytes(to, kv_bytes_str(before));
    roff_bytes(to, kv_bytes_str(name));
    if (value.len > 0) {
        fputs("\\fR \\fI", to);
    }
    roff_bytes(to, value);
    fputs("\\fR\n", to);
    roff_line(to, text);
}

struct roff_row {
    const char *name;
    const char *text;
};

/* Writes a section that consists of a list. */
static inline void roff_list(FILE *to, const char *title, const struct roff_row *rows,
                             size_t count)
{
    fprintf(to, ".SH %s\n", title);
    for (size_t i = 0; i < count; i++) {
        roff_item(to, "", rows[i].name, kv_bytes_str(""), rows[i].text);
    }
}

#endif
