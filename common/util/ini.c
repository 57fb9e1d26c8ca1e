/* common/util/ini.c - the tokenizer for kvd.conf. */
#include "common/util/ini.h"

#include <string.h>

#include "common/util/parse.h"

/* A comment starts with ';' or '#' at the start of a word, outside quotes. */
static size_t comment_find(struct kv_bytes value)
{
    uint8_t quote = 0;

    for (size_t i = 0; i < value.len; i++) {
        uint8_t c = value.data[i];
        bool is_first = i == 0 || value.data[i - 1] == ' ' || value.data[i - 1] == '\t';

        if (quote != 0) {
            if (c == quote) {
                quote = 0;
            }
        } else if (is_first && (c == '"' || c == '\'') &&
                   memchr(value.data + i + 1, c, value.len - i - 1) != NULL) {
            quote = c;
        } else if (is_first && (c == ';' || c == '#')) {
            return i;
        }
    }
    return value.len;
}

static enum ini_kind line_split(struct ini_line *line)
{
    const uint8_t *text = line->text.data;
    size_t len = line->text.len, separator = 0;

    if (len == 0 || text[0] == '#' || text[0] == ';') {
        return INI_BLANK;
    }
    if (text[0] == '[') {
        line->name = parse_trim(kv_bytes(text + 1, len - 1));
        return INI_SECTION;
    }
    while (separator < len && text[separator] != '=' && text[separator] != ':') {
        separator++;
    }
    /* JSON and XML files also contain ':' and '='. */
    if (separator == len || separator == 0 || text[0] == '{' || text[0] == '<') {
        return INI_MALFORMED;
    }
    line->name = parse_bare(kv_bytes(text, separator));
    line->value = parse_trim(kv_bytes(text + separator + 1, len - separator - 1));
    line->comment_at = comment_find(line->value);
    return INI_SETTING;
}

bool ini_next(struct kv_bytes *io_text, struct ini_line *out_line)
{
    const uint8_t *newline;
    size_t len;

    if (io_text->len == 0) {
        return false;
    }
    newline = memchr(io_text->data, '\n', io_text->len);
    len = newline == NULL ? io_text->len : (size_t)(newline - io_text->data) + 1;
    *out_line = (struct ini_line){.text = parse_trim(kv_bytes(io_text->data, len))};
    out_line->kind = line_split(out_line);
    *io_text = kv_bytes(io_text->data + len, io_text->len - len);
    return true;
}
