/* jepsen/program/log.c - writes and reads program.log; see log.h. */
#include "jepsen/program/log.h"

#include <stdlib.h>
#include <string.h>

#include "common/base/duration.h"
#include "common/util/parse.h"

#define AFTER_TIME " s  "

/* `len` is the length of the UTF-8 character at `p`, or 0 if there is none. */
static bool is_printable(const uint8_t *p, size_t len)
{
    if (len == 1) {
        return p[0] == '\t' || (p[0] >= 0x20 && p[0] != 0x7f);
    }
    /* U+202A to U+202E and U+2066 to U+2069 would reorder the rest of the line. */
    if (len == 3 && p[0] == 0xe2) {
        return !(p[1] == 0x80 && p[2] >= 0xaa && p[2] <= 0xae) &&
               !(p[1] == 0x81 && p[2] >= 0xa6 && p[2] <= 0xa9);
    }
    /* U+0080 to U+009F are the C1 controls. */
    return len > 1 && (p[0] != 0xc2 || p[1] >= 0xa0);
}

void program_escape(struct kv_bytes bytes, const char *also, char *out)
{
    for (size_t at = 0; at < bytes.len;) {
        const uint8_t *p = bytes.data + at;
        const size_t len = parse_char_len(p, bytes.len - at);

        if (is_printable(p, len) && strchr(also, p[0]) == NULL) {
            memcpy(out, p, len);
            out += len;
            at += len;
        } else {
            out += snprintf(out, sizeof "\\x00", "\\x%02x", p[0]);
            at++;
        }
    }
    *out = '\0';
}

void program_line_escape(struct program_line *line, struct kv_bytes output)
{
    KV_ASSERT(output.len <= PROGRAM_LINE_BYTES);
    program_escape(output, "", line->text);
}

void program_line_write(FILE *f, const struct program_line *line)
{
    fprintf(f, "%9.3f" AFTER_TIME "%s %c %s\n", (double)line->time_ns / NS_PER_S,
            line->name, line->is_event ? ':' : '|', line->text);
}

static bool line_parse(const char *text, struct program_line *out_line)
{
    char *name;
    const double seconds = strtod(text, &name);
    const char *separator;

    if (strncmp(name, AFTER_TIME, strlen(AFTER_TIME)) != 0) {
        return false;
    }
    name += strlen(AFTER_TIME);
    separator = strpbrk(name, ":|");
    if (separator == NULL || separator == name || separator[1] != ' ') {
        return false;
    }
    out_line->time_ns = (int64_t)(seconds * NS_PER_S);
    out_line->is_event = *separator == ':';
    snprintf(out_line->name, sizeof out_line->name, "%.*s", (int)(separator - name - 1),
             name);
    snprintf(out_line->text, sizeof out_line->text, "%.*s",
             (int)strcspn(separator + 2, "\n"), separator + 2);
    return true;
}

bool program_line_read(FILE *f, struct program_line *out_line)
{
    char text[sizeof out_line->text + 64];

    while (fgets(text, sizeof text, f) != NULL) {
        if (line_parse(text, out_line)) {
            return true;
        }
    }
    return false;
}
