/* client/kvctl/core/terminal.c - escapes control characters written to a terminal. */
#include "client/kvctl/core/terminal.h"

#include <string.h>
#include <unistd.h>

#include "common/util/parse.h"

enum {
    CHUNK_BYTES = 8192,
    SHOWN_BYTES_MAX = 4 * 6 + 1, /* Four escaped bytes and snprintf()'s NUL. */
};

/* Writes one character or invalid byte to `out`, escaped if necessary. Returns the
 * length. */
static size_t char_show(const uint8_t *p, size_t len, char *out)
{
    if ((len == 1 && p[0] == 0x7f) || (len == 2 && p[0] == 0xc2 && p[1] < 0xa0)) {
        return (size_t)snprintf(out, sizeof "\\u0000", "\\u%04x", p[len - 1]);
    }
    if (len == 1 && (p[0] > 0x7f || (p[0] < ' ' && p[0] != '\n' && p[0] != '\t'))) {
        return (size_t)snprintf(out, sizeof "\\x00", "\\x%02x", p[0]);
    }
    memcpy(out, p, len);
    return len;
}

/* Returns true if more bytes could make `partial` a character. */
static bool is_incomplete(const struct terminal_filter *f)
{
    uint8_t first = f->partial[0];
    size_t wanted = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : first >= 0xc0 ? 2 : 1;

    return f->partial_len < wanted &&
           (f->partial_len == 1 || (f->partial[f->partial_len - 1] & 0xc0) == 0x80);
}

/* Moves `partial` to `out`, except for an incomplete character if more output may
 * follow. Returns the length, which is below SHOWN_BYTES_MAX. */
static size_t partial_show(struct terminal_filter *f, bool is_final, char *out)
{
    size_t shown = 0;

    while (f->partial_len > 0 && (is_final || !is_incomplete(f))) {
        size_t len = parse_char_len(f->partial, f->partial_len);

        if (len == 0) {
            len = 1;
        }
        shown += char_show(f->partial, len, out + shown);
        f->partial_len -= len;
        memmove(f->partial, f->partial + len, f->partial_len);
    }
    return shown;
}

static ssize_t filter_write(void *cookie, const char *bytes, size_t len)
{
    struct terminal_filter *f = cookie;
    char chunk[CHUNK_BYTES];
    size_t used = 0;

    for (size_t i = 0; i < len; i++) {
        f->partial[f->partial_len++] = (uint8_t)bytes[i];
        used += partial_show(f, false, chunk + used);
        if (i + 1 == len || used + SHOWN_BYTES_MAX > sizeof chunk) {
            if (fwrite(chunk, 1, used, f->original) != used) {
                return 0;
            }
            used = 0;
        }
    }
    if (fflush(f->original) != 0) {
        return 0;
    }
    return (ssize_t)len;
}

bool terminal_filter_open(struct terminal_filter *f, FILE **stream)
{
    FILE *filter;

    *f = (struct terminal_filter){.original = *stream};
    if (isatty(fileno(*stream)) == 0) {
        return true;
    }
    filter = fopencookie(f, "w", (cookie_io_functions_t){.write = filter_write});
    if (filter == NULL) {
        return false;
    }
    (void)setvbuf(filter, NULL, *stream == stderr ? _IONBF : _IOLBF, 0);
    f->stream = stream;
    *stream = filter;
    return true;
}

void terminal_filter_close(struct terminal_filter *f)
{
    char rest[SHOWN_BYTES_MAX];

    if (f->stream == NULL) {
        return;
    }
    (void)fclose(*f->stream);
    (void)fwrite(rest, 1, partial_show(f, true, rest), f->original);
    (void)fflush(f->original);
    *f->stream = f->original;
    f->stream = NULL;
}

void terminal_control(int fd, const char *sequence)
{
    (void)fflush(fd == STDERR_FILENO ? stderr : stdout);
    (void)dprintf(fd, "%s", sequence);
}
