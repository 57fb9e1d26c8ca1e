/* common/util/shell.c - see shell.h. */
#include "common/util/shell.h"

#include <stdio.h>
#include <string.h>

#include "common/base/check.h"
#include "common/util/parse.h"

enum style {
    STYLE_BARE,
    STYLE_QUOTES,
    STYLE_DOLLAR_QUOTES,
    STYLE_IMPOSSIBLE,
};

static const char bare_bytes[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
                                 "0123456789._-/:@+,=%";
static const char omitted[] = "(...)";

/* Returns the length of the character at word[at], or 0 if it is invalid or a control
 * character, including those of C1. */
static size_t printable_len(struct kv_bytes word, size_t at)
{
    const uint8_t *p = word.data + at;
    size_t len = parse_char_len(p, word.len - at);

    if (p[0] < 0x20 || p[0] == 0x7f || (len == 2 && p[0] == 0xc2 && p[1] < 0xa0)) {
        return 0;
    }
    return len;
}

static enum style style_of(struct kv_bytes word)
{
    enum style style = STYLE_BARE;

    /* zsh expands =NAME to the path of a program. */
    if (word.len == 0 || word.data[0] == '=') {
        style = STYLE_QUOTES;
    }
    for (size_t at = 0; at < word.len;) {
        size_t len = printable_len(word, at);

        if (word.data[at] == '\0') {
            return STYLE_IMPOSSIBLE;
        }
        if (len == 0) {
            style = STYLE_DOLLAR_QUOTES;
        } else if (style == STYLE_BARE && strchr(bare_bytes, word.data[at]) == NULL) {
            style = STYLE_QUOTES;
        }
        at += KV_MAX(len, (size_t)1);
    }
    return style;
}

/* Writes the character at word[at] in this style. Returns its length in the word. */
static size_t character_quote(struct kv_bytes word, size_t at, enum style style,
                              char out[5])
{
    size_t len = printable_len(word, at);
    uint8_t byte = word.data[at];

    /* An octal quote does not end the word even in a shell that lacks $'...'. */
    if (style == STYLE_DOLLAR_QUOTES && (len == 0 || byte == '\'' || byte == '\\')) {
        (void)snprintf(out, 5, "\\%03o", byte);
        return 1;
    }
    if (byte == '\'') {
        (void)snprintf(out, 5, "'\\''");
        return 1;
    }
    memcpy(out, word.data + at, len);
    out[len] = '\0';
    return len;
}

/* Adds the length of `text` to *io_len, and appends the text if it fits. */
static void append(const char *text, char *out, size_t out_bytes, size_t *io_len)
{
    size_t len = strlen(text);

    if (*io_len + len < out_bytes) {
        memcpy(out + *io_len, text, len + 1);
    }
    *io_len += len;
}

const char *shell_quote(struct kv_bytes word, char *out, size_t out_bytes)
{
    enum style style = style_of(word);
    const char *quote = style == STYLE_BARE ? "" : "'";
    size_t len = 0;

    KV_ASSERT(out_bytes >= sizeof omitted);
    append(style == STYLE_DOLLAR_QUOTES ? "$'" : quote, out, out_bytes, &len);
    for (size_t at = 0; style != STYLE_IMPOSSIBLE && at < word.len;) {
        char quoted[5];

        at += character_quote(word, at, style, quoted);
        append(quoted, out, out_bytes, &len);
    }
    append(quote, out, out_bytes, &len);
    if (style == STYLE_IMPOSSIBLE || len >= out_bytes) {
        memcpy(out, omitted, sizeof omitted);
    }
    return out;
}

void shell_mark_cut(char *text, size_t text_bytes, int len)
{
    size_t at;

    if (len < 0 || (size_t)len < text_bytes || text_bytes <= sizeof omitted) {
        return;
    }
    at = text_bytes - sizeof omitted - 1;
    while (at > 0 && ((uint8_t)text[at] & 0xc0) == 0x80) {
        at--; /* Within a character. */
    }
    (void)snprintf(text + at, text_bytes - at, " %s", omitted);
}
