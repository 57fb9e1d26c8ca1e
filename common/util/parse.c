/* common/util/parse.c - parsing of user input: quotes, encodings and units. */
#include "common/util/parse.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "common/base/check.h"
#include "common/base/duration.h"
#include "common/util/suggest.h"

/* No-break space, byte-order mark and zero-width space in UTF-8. */
static const char *const wide_spaces[] = {"\xc2\xa0", "\xef\xbb\xbf", "\xe2\x80\x8b"};

static const char *const quotes[][2] = {
    {"\"", "\""},
    {"'", "'"},
    {"\xe2\x80\x9c", "\xe2\x80\x9d"}, /* U+201C, U+201D */
    {"\xe2\x80\x9e", "\xe2\x80\x9c"}, /* U+201E, U+201C */
    {"\xe2\x80\x98", "\xe2\x80\x99"}, /* U+2018, U+2019 */
};

static bool begins(struct kv_bytes text, const char *with)
{
    size_t len = strlen(with);

    return text.len >= len && memcmp(text.data, with, len) == 0;
}

static bool ends(struct kv_bytes text, const char *with)
{
    size_t len = strlen(with);

    return text.len >= len && memcmp(text.data + text.len - len, with, len) == 0;
}

/* Returns the length of the white space character at one end of `text`, or 0. */
static size_t space_len(struct kv_bytes text, bool at_end)
{
    if (text.len > 0 && text.data[at_end ? text.len - 1 : 0] <= ' ') {
        return 1;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(wide_spaces); i++) {
        if (at_end ? ends(text, wide_spaces[i]) : begins(text, wide_spaces[i])) {
            return strlen(wide_spaces[i]);
        }
    }
    return 0;
}

struct kv_bytes parse_trim(struct kv_bytes text)
{
    size_t len;

    while ((len = space_len(text, false)) > 0) {
        text = kv_bytes(text.data + len, text.len - len);
    }
    while ((len = space_len(text, true)) > 0) {
        text.len -= len;
    }
    return text;
}

struct kv_bytes parse_bare(struct kv_bytes text)
{
    text = parse_trim(text);
    for (size_t i = 0; i < KV_ARRAY_COUNT(quotes); i++) {
        size_t open = strlen(quotes[i][0]);
        size_t both = open + strlen(quotes[i][1]);

        if (text.len >= both && begins(text, quotes[i][0]) &&
            ends(text, quotes[i][1])) {
            return kv_bytes(text.data + open, text.len - both);
        }
    }
    return text;
}

size_t parse_char_len(const uint8_t *p, size_t left)
{
    uint32_t code;
    size_t len;

    if (p[0] < 0x80) {
        return 1;
    }
    len = p[0] >= 0xf0 ? 4 : p[0] >= 0xe0 ? 3 : 2;
    if (p[0] < 0xc2 || p[0] > 0xf4 || len > left) {
        return 0;
    }
    code = p[0] & (0x7fu >> len);
    for (size_t i = 1; i < len; i++) {
        if ((p[i] & 0xc0) != 0x80) {
            return 0;
        }
        code = code << 6 | (p[i] & 0x3fu);
    }
    if ((len == 3 && code < 0x800) || (len == 4 && code < 0x10000) || code > 0x10ffff ||
        (code >= 0xd800 && code <= 0xdfff)) {
        return 0;
    }
    return len;
}

bool parse_is_utf8(struct kv_bytes text)
{
    size_t len;

    for (size_t i = 0; i < text.len; i += len) {
        len = parse_char_len(text.data + i, text.len - i);
        if (len == 0) {
            return false;
        }
    }
    return true;
}

size_t parse_utf8_write(uint32_t code, uint8_t *out)
{
    static const uint8_t first[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t len = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;

    for (size_t i = len - 1; i > 0; i--) {
        out[i] = (uint8_t)(0x80 | (code & 0x3f));
        code >>= 6;
    }
    out[0] = (uint8_t)(first[len] | code);
    return len;
}

bool parse_has_utf16_mark(struct kv_bytes file)
{
    return begins(file, "\xff\xfe") || begins(file, "\xfe\xff");
}

const char *parse_text_fault(struct kv_bytes file)
{
    if (parse_has_utf16_mark(file)) {
        return "it is UTF-16; save it as UTF-8 text";
    }
    if (file.len > 0 && memchr(file.data, '\0', file.len) != NULL) {
        return "it has a NUL byte; save it as UTF-8 text";
    }
    return NULL;
}

bool parse_decode(struct kv_bytes file, struct buf *out)
{
    if (parse_text_fault(file) != NULL) {
        return false;
    }
    for (size_t i = begins(file, "\xef\xbb\xbf") ? 3 : 0; i < file.len; i++) {
        if (file.data[i] != '\r') {
            buf_append(out, &file.data[i], 1);
        } else if (i + 1 == file.len || file.data[i + 1] != '\n') {
            buf_append(out, "\n", 1);
        }
    }
    return true;
}

void parse_escape(const char *text, char *out, size_t out_bytes)
{
    size_t len = 0;

    KV_ASSERT(out_bytes > 0);
    for (const char *p = text; *p != '\0'; p++) {
        unsigned char byte = (unsigned char)*p;
        char shown[8] = {*p};

        if (byte < 0x20 || byte == 0x7f) {
            const char *letter = strchr("\rr\nn\tt", byte);

            if (letter != NULL) {
                (void)snprintf(shown, sizeof shown, "\\%c", letter[1]);
            } else {
                (void)snprintf(shown, sizeof shown, "\\x%02x", byte);
            }
        }
        if (len + strlen(shown) >= out_bytes) {
            break;
        }
        memcpy(out + len, shown, strlen(shown));
        len += strlen(shown);
    }
    out[len] = '\0';
}

bool parse_home(const char *path, const char *home, char *out, size_t out_bytes)
{
    int len;

    if (home == NULL || home[0] == '\0' || path[0] != '~' ||
        (path[1] != '/' && path[1] != '\0')) {
        return false;
    }
    len = snprintf(out, out_bytes, "%s%s", home, path + 1);
    return len > 0 && (size_t)len < out_bytes;
}

struct unit {
    const char *names; /* Each name is surrounded by spaces. */
    uint64_t factor;
};

/* Consumes the unit at *text and returns its factor, or 0 if there is no known unit. */
static uint64_t unit_find(const struct unit *units, size_t count, const char **text)
{
    char word[16] = "";
    size_t len = 0;

    while (((*text)[len] | 0x20) >= 'a' && ((*text)[len] | 0x20) <= 'z') {
        len++;
    }
    if (len >= sizeof word) {
        return 0;
    }
    memcpy(word, *text, len);
    for (size_t i = 0; i < count; i++) {
        if (suggest_one_of(word, units[i].names)) {
            *text += len;
            return units[i].factor;
        }
    }
    return 0;
}

/* Sums numbers with units, as in "1m30s". A lone number is multiplied by `bare`. */
static bool amount_parse(const char *text, const struct unit *units, size_t count,
                         uint64_t bare, uint64_t *out)
{
    const char *begin = text + strspn(text, " ");
    double sum = 0;
    bool is_bare = false;

    text = begin;
    do {
        char *end = NULL;
        double value;
        uint64_t factor;

        if (is_bare || *text == '\0' || strchr("+.0123456789", *text) == NULL ||
            (text[1] | 0x20) == 'x') {
            return false;
        }
        value = strtod(text, &end);
        if (end == text) {
            return false;
        }
        end += strspn(end, " ");
        factor = unit_find(units, count, (const char **)&end);
        is_bare = factor == 0;
        if (is_bare && text != begin) {
            return false; /* "1m30" is ambiguous. */
        }
        text = end;
        sum += value * (double)(is_bare ? bare : factor);
        text += strspn(text, " ");
    } while (*text != '\0');
    if (!(sum >= 0 && sum < 9e18)) {
        return false;
    }
    *out = (uint64_t)sum;
    return true;
}

bool parse_size(const char *text, uint64_t *out_bytes)
{
    static const struct unit units[] = {
        {" b byte bytes ", 1},
        {" k kb ki kib ", UINT64_C(1) << 10},
        {" m mb mi mib ", UINT64_C(1) << 20},
        {" g gb gi gib ", UINT64_C(1) << 30},
        {" t tb ti tib ", UINT64_C(1) << 40},
    };

    /* Reject "1.000" without a unit: the dot may be a thousands separator. */
    return (strchr(text, '.') == NULL || text[strspn(text, " +.0123456789")] != '\0') &&
           amount_parse(text, units, KV_ARRAY_COUNT(units), 1, out_bytes);
}

bool parse_time(const char *text, uint64_t bare_ms, uint64_t *out_ms)
{
    static const struct unit units[] = {
        {" ms msec msecs millisecond milliseconds ", 1},
        {" s sec secs second seconds ", MS_PER_S},
        {" m min mins minute minutes ", MS_PER_MINUTE},
        {" h hr hrs hour hours ", MS_PER_HOUR},
        {" d day days ", MS_PER_DAY},
        {" w week weeks ", 7 * MS_PER_DAY},
    };

    return amount_parse(text, units, KV_ARRAY_COUNT(units), bare_ms, out_ms);
}
