/* jepsen/text.c - builds and prints messages for people; see text.h. */
#include "jepsen/text.h"

#include <stdarg.h>
#include <string.h>

#include "common/util/parse.h"
#include "common/util/suggest.h"

enum {
    COLUMNS = 80,
    WRAP_BYTES_MAX = 4096,
    TYPOS_MAX = 2,
};

void text_add(char *text, size_t bytes, const char *format, ...)
{
    size_t len = strlen(text);
    va_list args;

    va_start(args, format);
    vsnprintf(text + len, bytes - len, format, args);
    va_end(args);
}

void text_shorten(const char *text, char *out, size_t out_bytes)
{
    size_t len = strnlen(text, out_bytes);

    KV_ASSERT(out_bytes >= sizeof "...");
    if (len < out_bytes) {
        memcpy(out, text, len + 1);
        return;
    }
    len = out_bytes - sizeof "...";
    while (len > 0 && ((uint8_t)text[len] & 0xc0) == 0x80) {
        len--;
    }
    memcpy(out, text, len);
    memcpy(out + len, "...", sizeof "...");
}

void text_add_nodes(char *text, size_t bytes, uint32_t mask)
{
    for (; mask != 0; mask &= mask - 1) {
        text_add(text, bytes, " %d", __builtin_ctz(mask) + 1);
    }
}

void text_add_nearest(char *text, size_t bytes, const char *typed, const char *prefix,
                      const char *(*name_at)(uint32_t i))
{
    const char *name, *nearest = NULL;
    int least = TYPOS_MAX + 1;

    for (uint32_t i = 0; strlen(typed) > TYPOS_MAX && (name = name_at(i)) != NULL;
         i++) {
        int distance = suggest_distance(typed, name);

        if (strncmp(typed, name, KV_MIN(strlen(typed), strlen(name))) == 0) {
            distance = KV_MIN(distance, TYPOS_MAX);
        }
        if (distance < least) {
            least = distance;
            nearest = name;
        }
    }
    if (nearest != NULL) {
        text_add(text, bytes, " (did you mean %s%s?)", prefix, nearest);
    }
}

void text_wrap(FILE *out, int column, const char *text)
{
    char shown[WRAP_BYTES_MAX];
    const char *rest = shown, *space;
    const size_t width = (size_t)(COLUMNS - column);

    parse_escape(text, shown, sizeof shown);
    while (strlen(rest) > width && (space = memrchr(rest, ' ', width + 1)) != NULL) {
        fprintf(out, "%.*s\n%*s", (int)(space - rest), rest, column, "");
        rest = space + 1;
    }
    fprintf(out, "%s\n", rest);
}
