/* client/kvctl/backup/backup_file.c - the reader of the backup format. */
#include "client/kvctl/backup/backup_file.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "client/kvctl/backup/backup_file_internal.h"
#include "common/base/arena.h"
#include "common/base/duration.h"
#include "common/base/hash.h"
#include "rpc/feature_level.h"
#include "common/util/parse.h"
#include "common/tls/base64.h"

#define END_BYTES   "{\"end\""
#define REV_BYTES   ",\"rev\":"
#define CHECK_BYTES ",\"check\":\""
#define BOM         "\xef\xbb\xbf"

enum {
    END_CHECK_BYTES = sizeof CHECK_BYTES "0123456789abcdef\"}" - 1,
    READ_BYTES = 256 * 1024,
    TEXT_BYTES = BACKUP_LINE_BYTES_MAX + READ_BYTES,
    KEY_CAPACITY = KV_KEY_BYTES_MAX + 3,
    VALUE_CAPACITY = KV_VALUE_BYTES_MAX + 3,
    POS_CAPACITY = KV_TOKEN_BYTES_MAX + 3,
    SCAN_DIGITS_MAX = 18, /* Such a number is below 2^63. */
    REV_BITS = 52,        /* The limit of the setting first-rev. */
};

bool backup_tally_line(struct backup_tally *t, const struct backup_line *line)
{
    bool is_later;

    if (line->kind == BACKUP_AGAIN) {
        t->counts = (struct backup_counts){0};
        t->highest_len = 0;
    } else if (line->kind == BACKUP_USER) {
        t->counts.users++;
    } else if (line->kind == BACKUP_FILTER) {
        t->counts.parts++;
    }
    if (line->kind != BACKUP_KEY && line->kind != BACKUP_GONE) {
        return false;
    }
    KV_ASSERT(line->key.len <= sizeof t->highest);
    is_later = kv_bytes_compare(kv_bytes(line->key.data, line->key.len),
                                kv_bytes(t->highest, t->highest_len)) <= 0;
    if (!is_later) {
        t->highest_len = line->key.len;
        memcpy(t->highest, line->key.data, line->key.len);
    }
    if (is_later || line->kind == BACKUP_GONE) {
        t->counts.changes++;
    } else {
        t->counts.keys++;
    }
    return is_later;
}

bool backup_ttl_is_capped(const struct backup_header *header,
                          const struct backup_line *line)
{
    return header->level < LEVEL_NUMBERS &&
           line->until_ms >= header->began_ms + UINT32_MAX;
}

/* ---- reading: the text ---- */

static bool fail(struct backup_reader *r, const char *format, ...) KV_PRINTF(2, 3);
static bool fail(struct backup_reader *r, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(r->why, sizeof r->why, format, args);
    va_end(args);
    return false;
}

static bool begins(struct kv_view text, const char *with)
{
    return text.len >= strlen(with) && memcmp(text.data, with, strlen(with)) == 0;
}

static bool is_start_of(struct kv_view text, const char *whole)
{
    return text.len <= strlen(whole) && memcmp(text.data, whole, text.len) == 0;
}

static struct kv_view without_bom(struct kv_view text)
{
    if (begins(text, BOM)) {
        return kv_mem((const char *)text.data + 3, text.len - 3);
    }
    return text;
}

bool backup_has_magic(struct kv_view first)
{
    first = without_bom(first);
    return begins(first, FIRST_BYTES) || begins(first, CHANGES_BYTES);
}

bool backup_reader_open(struct backup_reader *r, int fd, struct kv_view first)
{
    KV_ASSERT(first.len <= TEXT_BYTES);
    *r = (struct backup_reader){.fd = fd, .len = first.len};
    r->text = kv_mem_realloc(NULL, TEXT_BYTES);
    r->bytes = kv_mem_realloc(NULL, KEY_CAPACITY + VALUE_CAPACITY + POS_CAPACITY);
    if (r->text == NULL || r->bytes == NULL) {
        return fail(r, "out of memory");
    }
    if (first.len > 0) {
        memcpy(r->text, first.data, first.len);
    }
    return true;
}

void backup_reader_close(struct backup_reader *r)
{
    json_decref(r->json);
    kv_mem_free(r->text);
    kv_mem_free(r->bytes);
    r->json = NULL;
    r->text = r->bytes = NULL;
}

static bool text_fill(struct backup_reader *r)
{
    ssize_t got;

    if (r->at > 0) {
        memmove(r->text, r->text + r->at, r->len - r->at);
        r->len -= r->at;
        r->at = 0;
    }
    if (r->turn.run != NULL && !r->turn.run(r->turn.ctx)) {
        r->has_io_error = true;
        return fail(r, "cannot be read: interrupted");
    }
    got = read(r->fd, r->text + r->len, READ_BYTES);
    if (got < 0 && errno == EAGAIN) {
        (void)poll(&(struct pollfd){.fd = r->fd, .events = POLLIN}, 1, -1);
    } else if (got < 0 && errno != EINTR) {
        r->has_io_error = true;
        return fail(r, "cannot be read: %s", strerror(errno));
    }
    if (got > 0) {
        r->len += (size_t)got;
    }
    r->is_drained = got == 0;
    return true;
}

/* True if the line is, or ends with, a complete point. One damaged byte cannot hide
 * both the start and the end of a point. A power loss can leave NULs in the last point,
 * but not in the rows before it, which were fsynced first. */
static bool looks_like_point(struct kv_view text, bool has_end)
{
    const char *nul = memrchr(text.data, '\0', text.len);
    const char *end = (const char *)text.data + text.len;

    if (nul != NULL) {
        text = kv_mem(nul + 1, (size_t)(end - nul - 1));
    }
    if (begins(text, POINT_BYTES)) {
        return has_end || memmem(text.data, text.len, "\"}", 2) != NULL;
    }
    return nul == NULL && has_end && text.len >= END_CHECK_BYTES &&
           begins(kv_mem(end - END_CHECK_BYTES, END_CHECK_BYTES), CHECK_BYTES);
}

/* Reads the next nonempty line without its line ending, or the start of a line that is
 * too long. *out is empty at the end of the file. */
static bool text_next(struct backup_reader *r, struct kv_view *out, bool *out_has_end)
{
    size_t looked = 0;

    for (;;) {
        const uint8_t *p = r->text + r->at;
        size_t len = r->len - r->at;
        const uint8_t *end = memchr(p + looked, '\n', len - looked);

        if (end == NULL && !r->is_drained && len <= BACKUP_LINE_BYTES_MAX) {
            looked = len;
            if (!text_fill(r)) {
                return false;
            }
            continue;
        }
        if (end != NULL) {
            len = (size_t)(end - p);
            r->at++; /* For the newline. */
            r->tally.bytes++;
        }
        r->at += len;
        r->tally.bytes += len;
        if (len > 0 || end != NULL) {
            r->tally.lines++;
        }
        if (len > 0 && p[len - 1] == '\r') {
            len--;
        }
        if (len > 0 || end == NULL) {
            *out = kv_mem(p, len);
            *out_has_end = end != NULL || !r->is_drained;
            if (looks_like_point(*out, *out_has_end)) {
                r->has_bad_point = true;
            }
            return true;
        }
        looked = 0;
    }
}

/* ---- reading: fields ---- */

static struct kv_view string_of(const struct backup_reader *r, const char *name)
{
    const json_t *s = json_object_get(r->json, name);

    return (struct kv_view){json_string_value(s), json_string_length(s)};
}

static bool bytes_get(const struct backup_reader *r, const char *name,
                      const char *coded, bool is_key, struct kv_view *out)
{
    size_t len_max = is_key ? KV_KEY_BYTES_MAX : KV_VALUE_BYTES_MAX;

    *out = string_of(r, name);
    if (out->data == NULL) {
        struct kv_view text = string_of(r, coded);
        uint8_t *buffer = r->bytes + (is_key ? 0 : KEY_CAPACITY);

        if (text.data == NULL ||
            !base64_decode(kv_bytes(text.data, text.len), buffer, len_max, &out->len)) {
            return false;
        }
        out->data = buffer;
    }
    return out->len <= len_max && (out->len > 0 || !is_key);
}

static bool bits_get(const struct backup_reader *r, struct kv_view *out)
{
    bool is_valid = bytes_get(r, "bits", "bits_b64", false, out) && out->len % 2 == 0;

    for (size_t i = 0; is_valid && i < out->len; i += 2) {
        is_valid = ((const uint8_t *)out->data)[i] < 8 * BACKUP_ROW_BYTES >> 8;
    }
    return is_valid;
}

static bool number_get(const struct backup_reader *r, const char *name, uint64_t *out)
{
    const json_t *n = json_object_get(r->json, name);

    *out = (uint64_t)json_integer_value(n);
    return json_is_integer(n) && json_integer_value(n) >= 0;
}

static bool hex_get(const struct backup_reader *r, const char *name, uint64_t *out)
{
    struct kv_view text = string_of(r, name);

    if (text.len != 16 || strspn(text.data, "0123456789abcdef") != 16) {
        return false;
    }
    *out = strtoull(text.data, NULL, 16);
    return true;
}

static bool time_get(const struct backup_reader *r, const char *name, uint64_t *out)
{
    struct kv_view text = string_of(r, name);
    struct tm t = {0};
    const char *rest;

    if (text.len == 0) {
        return false;
    }
    rest = strptime(text.data, "%Y-%m-%dT%H:%M:%S.", &t);
    if (rest == NULL || strspn(rest, "0123456789") != 3 || t.tm_year < 70) {
        return false;
    }
    *out = (uint64_t)timegm(&t) * MS_PER_S + strtoull(rest, NULL, 10);
    return true;
}

static bool has(const struct backup_reader *r, const char *name)
{
    return json_object_get(r->json, name) != NULL;
}

/* ---- reading: the fast path ----
 *
 * Nearly all lines are keys as backup_write_line() lays them out. These are decoded
 * without jansson, which is many times slower; it gets every other line. A scan_*()
 * function consumes the start of *text, or returns false. */

static void text_drop(struct kv_view *text, size_t len)
{
    *text = kv_mem((const char *)text->data + len, text->len - len);
}

static inline bool scan_literal(struct kv_view *text, const char *literal)
{
    if (!begins(*text, literal)) {
        return false;
    }
    text_drop(text, strlen(literal));
    return true;
}

static bool scan_number(struct kv_view *text, uint64_t *out)
{
    const uint8_t *p = text->data;
    uint64_t number = 0;
    size_t len = 0;

    for (; len < text->len && p[len] >= '0' && p[len] <= '9'; len++) {
        number = number * 10 + (uint64_t)(p[len] - '0');
    }
    text_drop(text, len);
    *out = number;
    return len > 0 && len <= SCAN_DIGITS_MAX;
}

/* The inverse of put_text(). Stops at the closing quote, or at what it cannot
 * decode. */
static size_t text_unescape(struct kv_view *text, uint8_t *buffer, size_t len_max)
{
    static const uint8_t unescaped[256] = {
        ['"'] = '"', ['\\'] = '\\', ['t'] = '\t', ['n'] = '\n', ['r'] = '\r'};
    const uint8_t *p = text->data, *end = p + text->len;
    size_t len = 0;

    for (; p < end && *p != '"' && len < len_max; p++) {
        uint8_t byte = *p;

        if (byte == '\\') {
            if (p + 1 == end || unescaped[p[1]] == 0) {
                break;
            }
            p++;
            byte = unescaped[*p];
        }
        buffer[len++] = byte;
    }
    *text = kv_mem(p, (size_t)(end - p));
    return len;
}

/* Decodes what put_field() writes after the name. *out has up to `len_max` bytes, in
 * the text or in `buffer`. */
static bool scan_field(struct kv_view *text, uint8_t *buffer, size_t len_max,
                       struct kv_view *out)
{
    bool is_base64 = scan_literal(text, "_b64");
    const char *quote;
    struct kv_bytes raw;

    if (!scan_literal(text, "\":\"")) {
        return false;
    }
    quote = memchr(text->data, '"', text->len);
    if (quote == NULL) {
        return false;
    }
    raw = kv_bytes(text->data, (size_t)(quote - (const char *)text->data));
    if (!is_base64 && memchr(raw.data, '\\', raw.len) != NULL) {
        *out = kv_mem(buffer, text_unescape(text, buffer, len_max));
        return scan_literal(text, "\"");
    }
    text_drop(text, raw.len + 1);
    if (is_base64) {
        *out = kv_mem(buffer, raw.len);
        return base64_decode(raw, buffer, len_max, &out->len);
    }
    *out = kv_mem(raw.data, raw.len);
    return raw.len <= len_max;
}

static bool has_prefix(const struct backup_reader *r, struct kv_view key)
{
    return r->prefix.len == 0 || (key.len >= r->prefix.len &&
                                  memcmp(key.data, r->prefix.data, r->prefix.len) == 0);
}

/* Returns false if the line needs row_read(). */
static bool row_scan(struct backup_reader *r, struct kv_view text,
                     struct backup_line *out)
{
    bool is_key = scan_literal(&text, "{\"key");

    if (!(is_key || scan_literal(&text, "{\"filter")) ||
        !scan_field(&text, r->bytes, KV_KEY_BYTES_MAX, &out->key) ||
        out->key.len == 0) {
        return false;
    }
    if (!has_prefix(r, out->key)) {
        out->kind = BACKUP_SKIPPED;
        return true;
    }
    out->kind = BACKUP_KEY;
    if (scan_literal(&text, ",\"gone\":true")) {
        out->kind = BACKUP_GONE;
    }
    if (!is_key) {
        return false;
    }
    if (out->kind == BACKUP_KEY && !(scan_literal(&text, ",\"value") &&
                                     scan_field(&text, r->bytes + KEY_CAPACITY,
                                                KV_VALUE_BYTES_MAX, &out->value))) {
        return false;
    }
    if (!scan_literal(&text, REV_BYTES) || !scan_number(&text, &out->rev)) {
        return false;
    }
    if (scan_literal(&text, ",\"until\":") && !scan_number(&text, &out->until_ms)) {
        return false;
    }
    return scan_literal(&text, "}") && text.len == 0;
}

/* ---- reading: lines ---- */

static bool damaged(struct backup_reader *r)
{
    return fail(r, "damaged: line %" PRIu64 " is not a valid backup line",
                r->tally.lines);
}

/* Fails with a guess at the type of a file that does not begin like a backup. */
static bool not_a_backup(struct backup_reader *r, struct kv_view text)
{
    static const char *const kinds[][2] = {
        {"\x28\xb5\x2f\xfd", "it is compressed; pipe it through: zstd -dc"},
        {"\x1f\x8b", "it is compressed; pipe it through: gzip -dc"},
        {"\xfd\x37zXZ", "it is compressed; pipe it through: xz -dc"},
        {"age-encryption", "it is encrypted; pipe it through: age -d"},
        {"\xff\xfe",
         "it is encoded as UTF-16; pipe it through: iconv -f UTF-16 -t UTF-8"},
        {"\xfe\xff",
         "it is encoded as UTF-16; pipe it through: iconv -f UTF-16 -t UTF-8"},
        {"{\"key", "the header line is missing; an export can only be imported"},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        if (begins(text, kinds[i][0])) {
            return fail(r, "not a readable backup: %s", kinds[i][1]);
        }
    }
    return fail(r, "not a backup: it does not begin with " FIRST_BYTES);
}

static bool header_read(struct backup_reader *r, bool is_changes)
{
    uint64_t version;
    uint64_t level;
    uint64_t min_client = 0, every_ms = 0;

    if (!number_get(r, "v", &version) || !number_get(r, "level", &level) ||
        (has(r, "min_client") && !number_get(r, "min_client", &min_client)) ||
        (has(r, "every_ms") && !number_get(r, "every_ms", &every_ms))) {
        return damaged(r);
    }
    r->header.level = (uint32_t)KV_MIN(level, (uint64_t)UINT32_MAX);
    r->header.min_client = (uint32_t)KV_MIN(min_client, (uint64_t)UINT32_MAX);
    r->header.every_ms = (uint32_t)KV_MIN(every_ms, (uint64_t)UINT32_MAX);
    r->header.has_bits = is_changes && version == BACKUP_VERSION_BITS;
    if ((version != BACKUP_VERSION && !r->header.has_bits) ||
        backup_level_needed(&r->header) > LEVEL_NEWEST) {
        return fail(r,
                    "written by a newer kvd (format version %" PRIu64
                    ", feature level %" PRIu64
                    "; this kvctl supports %d and %d); use a newer kvctl",
                    version, level, is_changes ? BACKUP_VERSION_BITS : BACKUP_VERSION,
                    LEVEL_NEWEST);
    }
    r->has_header = true;
    if (!hex_get(r, "id", &r->header.id) || r->header.id == 0 ||
        !hex_get(r, "cluster", &r->header.cluster) ||
        !time_get(r, "began", &r->header.began_ms)) {
        return damaged(r);
    }
    if (is_changes &&
        (!hex_get(r, "after", &r->header.after) || r->header.after == 0)) {
        return damaged(r);
    }
    return true;
}

static bool check_read(struct backup_reader *r, uint64_t hash)
{
    uint64_t stated;

    if (!hex_get(r, "check", &stated) || stated != hash) {
        return fail(
            r, "damaged: lines %" PRIu64 " to %" PRIu64 " do not match their checksum",
            r->checked_lines + 1, r->tally.lines);
    }
    r->checked_lines = r->tally.lines - 1;
    return true;
}

/* Reads "rev", "w" and the optional position of an end line or a point. */
static bool state_get(struct backup_reader *r)
{
    struct kv_view w = string_of(r, "w"), pos = string_of(r, "pos_b64");
    uint8_t *buffer = r->bytes + KEY_CAPACITY + VALUE_CAPACITY;

    if (w.data == NULL || w.len >= sizeof r->end.w ||
        !number_get(r, "rev", &r->end.rev)) {
        return false;
    }
    for (size_t i = 0; i < w.len; i++) {
        char c = ((const char *)w.data)[i];

        r->end.w[i] = (char)(c >= ' ' && c <= '~' ? c : '?');
    }
    r->end.w[w.len] = '\0';
    r->end.pos = kv_mem(buffer, 0);
    return pos.data == NULL || base64_decode(kv_bytes(pos.data, pos.len), buffer,
                                             KV_TOKEN_BYTES_MAX, &r->end.pos.len);
}

/* The hash of an end line or a point, which has at least END_CHECK_BYTES. */
static uint64_t checked_line_hash(const struct backup_reader *r, struct kv_view text)
{
    return kv_hash64_seed(text.data, text.len - END_CHECK_BYTES, r->tally.hash);
}

static bool end_read(struct backup_reader *r, struct kv_view text)
{
    uint64_t lines = r->tally.lines;
    bool has_end;

    if (text.len < END_CHECK_BYTES || !state_get(r)) {
        return damaged(r);
    }
    if (!time_get(r, "moment", &r->end.moment_ms) ||
        !number_get(r, "took_us", &r->end.took_us) ||
        (has(r, "link") &&
         !(hex_get(r, "link", &r->end.link) && hex_get(r, "after", &r->end.after)))) {
        return damaged(r);
    }
    if (!check_read(r, checked_line_hash(r, text))) {
        return false;
    }
    if (!text_next(r, &text, &has_end)) {
        return false;
    }
    if (text.len > 0) {
        return fail(r,
                    "damaged: data follows the end marker in line %" PRIu64
                    "; were two files concatenated?",
                    lines);
    }
    return true;
}

static bool point_read(struct backup_reader *r, struct kv_view text)
{
    uint64_t point_ms, took_ms;

    if (text.len < END_CHECK_BYTES || !time_get(r, "point", &point_ms) ||
        !number_get(r, "took_ms", &took_ms) || took_ms > point_ms ||
        (has(r, "w") && !state_get(r)) || r->end.pos.len == 0) {
        return damaged(r);
    }
    r->tally.hash = checked_line_hash(r, text);
    if (!check_read(r, r->tally.hash)) {
        return false;
    }
    r->end.moment_ms = point_ms - took_ms;
    r->end.took_us = took_ms * US_PER_MS;
    r->end.link = r->tally.hash;
    r->has_bad_point = false;
    return true;
}

static bool row_read(struct backup_reader *r, struct backup_line *out)
{
    if (has(r, "key") || has(r, "key_b64")) {
        out->kind = has(r, "gone") ? BACKUP_GONE : BACKUP_KEY;
        return bytes_get(r, "key", "key_b64", true, &out->key) &&
               number_get(r, "rev", &out->rev) &&
               (!has(r, "until") || number_get(r, "until", &out->until_ms)) &&
               (out->kind == BACKUP_GONE ||
                bytes_get(r, "value", "value_b64", false, &out->value));
    }
    if (r->header.after != 0 && has(r, "reset")) {
        out->kind =
            json_object_size(r->json) == 1 ? BACKUP_USERS_RESET : BACKUP_FILTER_RESET;
        return out->kind == BACKUP_USERS_RESET ||
               bytes_get(r, "filter", "filter_b64", true, &out->key);
    }
    if (has(r, "part")) {
        out->kind = BACKUP_FILTER;
        out->is_bits = r->header.has_bits && has(r, "bits_b64");
        if (!bytes_get(r, "filter", "filter_b64", true, &out->key) ||
            !number_get(r, "part", &out->part)) {
            return false;
        }
        if (out->is_bits) {
            return bits_get(r, &out->value);
        }
        return bytes_get(r, "value", "value_b64", false, &out->value);
    }
    if (has(r, "again")) {
        out->kind = BACKUP_AGAIN;
        return bytes_get(r, "again", "again_b64", true, &out->key);
    }
    out->kind = BACKUP_USER;
    return bytes_get(r, "user", "user_b64", true, &out->key) &&
           bytes_get(r, "row", "row_b64", false, &out->value);
}

/* Reads the next line that `skips_keys` and `skips_filters` do not exclude. */
static bool line_next(struct backup_reader *r, struct kv_view *out)
{
    bool has_end;

    while (text_next(r, out, &has_end)) {
        if (!r->has_header || !has_end ||
            !((r->skips_keys && begins(*out, "{\"key")) ||
              (r->skips_filters && begins(*out, "{\"filter")))) {
            r->is_incomplete = !has_end;
            return true;
        }
        r->tally.hash = kv_hash64_seed(out->data, out->len, r->tally.hash);
    }
    return false;
}

/* Parses the line into r->json, and removes a byte order mark from *out. */
static bool json_parse(struct backup_reader *r, struct kv_view *out)
{
    bool has_end = !r->is_incomplete;
    json_error_t error;

    if (!r->has_header && !backup_has_magic(*out)) {
        *out = without_bom(*out);
        if (out->len == 0) {
            return fail(r, "incomplete: the file is empty");
        }
        if (has_end ||
            !(is_start_of(*out, FIRST_BYTES) || is_start_of(*out, CHANGES_BYTES))) {
            r->is_incomplete = false;
            return not_a_backup(r, *out);
        }
    }
    if (!r->has_header) {
        *out = without_bom(*out);
    }
    if (out->len == 0) {
        return fail(r, "incomplete: the file ends after line %" PRIu64, r->tally.lines);
    }
    json_decref(r->json);
    r->json = json_loadb(out->data, out->len, 0, &error);
    if (r->json == NULL && json_error_code(&error) == json_error_out_of_memory) {
        r->has_io_error = true;
        return fail(r, "out of memory");
    }
    if (r->json == NULL && !has_end) {
        return fail(r, "incomplete: the file ends within line %" PRIu64,
                    r->tally.lines);
    }
    if (r->json == NULL) {
        return damaged(r);
    }
    return true;
}

bool backup_read(struct backup_reader *r, struct backup_line *out)
{
    struct kv_view text;

    *out = (struct backup_line){.kind = BACKUP_HEADER};
    while (line_next(r, &text)) {
        uint64_t before = r->tally.hash;
        bool is_scanned = false;

        if (r->has_header && !r->is_incomplete) {
            is_scanned = row_scan(r, text, out);
        }
        if (!is_scanned) {
            /* The fast path may have set some fields before it gave up. */
            *out = (struct backup_line){.kind = BACKUP_HEADER};
            if (!json_parse(r, &text)) {
                return false;
            }
        }
        /* These two lines contain their own checksum, so only a part of them is
         * hashed. */
        if (r->has_header && r->header.after == 0 && begins(text, END_BYTES)) {
            out->kind = BACKUP_END;
            return end_read(r, text);
        }
        if (r->header.after != 0 && begins(text, POINT_BYTES)) {
            out->kind = BACKUP_POINT;
            return point_read(r, text);
        }
        r->tally.hash = kv_hash64_seed(text.data, text.len, before);
        if (!r->has_header) {
            return header_read(r, begins(text, CHANGES_BYTES));
        }
        if (!begins(text, "{\"check\"")) {
            if (!is_scanned && !row_read(r, out)) {
                return damaged(r);
            }
            /* row_scan() has already applied the prefix to the lines that it
             * decoded. */
            if (!is_scanned && out->kind != BACKUP_USER &&
                out->kind != BACKUP_USERS_RESET && out->kind != BACKUP_AGAIN &&
                !has_prefix(r, out->key)) {
                out->kind = BACKUP_SKIPPED;
            }
            out->is_later = backup_tally_line(&r->tally, out);
            if (r->header.after != 0) {
                out->is_later = true; /* A change file follows the keys of a base. */
            }
            return true;
        }
        /* A checksum line covers the lines before it, and is not returned. */
        if (!check_read(r, before)) {
            return false;
        }
    }
    return false;
}

bool backup_reader_is_torn(struct backup_reader *r)
{
    struct kv_view text = kv_str("-");
    bool has_end = true;

    while (!r->has_io_error && !r->has_bad_point && text.len > 0) {
        (void)text_next(r, &text, &has_end);
    }
    return !r->has_io_error && !r->has_bad_point;
}

uint64_t backup_reader_rev_max(struct backup_reader *r)
{
    uint64_t rev, highest = 0;
    struct kv_view text;
    bool has_end;

    while (text_next(r, &text, &has_end) && text.len > 0) {
        bool is_point = begins(text, POINT_BYTES) || begins(text, END_BYTES);

        while (is_point && text.len > 0 && !scan_literal(&text, REV_BYTES)) {
            text_drop(&text, 1);
        }
        /* A damaged number must not demand a cluster that cannot be bootstrapped. */
        if (is_point && scan_number(&text, &rev) && scan_literal(&text, ",") &&
            rev >> REV_BITS == 0) {
            highest = KV_MAX(highest, rev);
        }
    }
    return highest;
}
