/* rpc/admin/audit.c - encodes and parses audit file names, lines and seals.
 *
 * Fields are located by substring search. That is safe because quotes inside strings
 * are escaped, so no logged key can contain `,"rev":`. */
#include "rpc/admin/audit.h"

#include <stdio.h>
#include <time.h>

#include "common/base/duration.h"
#include "common/util/encoding.h"
#include "common/util/text.h"

#define LINE_PREFIX "{\"n\":"
#define HASH_PREFIX ",\"h\":\""

enum {
    HEX_BYTES = 2 * AUDIT_HASH_BYTES,
    TAIL_BYTES = sizeof HASH_PREFIX - 1 + HEX_BYTES + 2,
    DIGITS_MAX = 19,
    FIELD_BYTES = 96,
};

/* ---- numbers and hashes as text ---- */

/* Returns the number of digits parsed; 0 for none, too many or a leading zero. */
static size_t number_parse(struct kv_bytes text, uint64_t *out)
{
    size_t len = 0;

    for (*out = 0; len < text.len && text.data[len] >= '0' && text.data[len] <= '9';
         len++) {
        *out = *out * 10 + (uint64_t)(text.data[len] - '0');
    }
    if (len > DIGITS_MAX || (len > 1 && text.data[0] == '0')) {
        return 0;
    }
    return len;
}

static struct kv_bytes hash_print(const uint8_t *hash, char out[HEX_BYTES])
{
    (void)encoding_hex(kv_bytes(hash, AUDIT_HASH_BYTES), out);
    return kv_bytes(out, HEX_BYTES);
}

/* Accepts only the lower-case form that hash_print() writes. */
static bool hash_parse(const uint8_t *text, uint8_t out[AUDIT_HASH_BYTES])
{
    char printed[HEX_BYTES];

    for (size_t i = 0; i < AUDIT_HASH_BYTES; i++) {
        out[i] = (uint8_t)encoding_hex_byte(text + 2 * i);
    }
    return kv_bytes_equal(hash_print(out, printed), kv_bytes(text, HEX_BYTES));
}

static struct audit_head head_after(const struct audit_head *head, struct kv_bytes text,
                                    audit_sha256 *sha256)
{
    struct audit_head next = {.n = head->n + 1};
    char before[HEX_BYTES];
    uint8_t hash[32];

    sha256(hash_print(head->hash, before), text, hash);
    memcpy(next.hash, hash, sizeof next.hash);
    return next;
}

/* ---- files ---- */

uint32_t audit_files_max(enum audit_chain chain)
{
    return chain == AUDIT_ADMIN ? 4 : 16;
}

const char *audit_stem(enum audit_chain chain)
{
    return chain == AUDIT_ADMIN ? "admin-" : "";
}

const char *audit_file_name(enum audit_chain chain, uint64_t number,
                            char out[AUDIT_NAME_BYTES])
{
    (void)snprintf(out, AUDIT_NAME_BYTES, "%s%llu" AUDIT_ENDING, audit_stem(chain),
                   (unsigned long long)number);
    return out;
}

uint64_t audit_file_number(enum audit_chain chain, const char *name)
{
    size_t stem = strlen(audit_stem(chain)), digits;
    uint64_t number;

    if (strncmp(name, audit_stem(chain), stem) != 0) {
        return 0;
    }
    digits = number_parse(kv_bytes_str(name + stem), &number);
    if (digits == 0 || strcmp(name + stem + digits, AUDIT_ENDING) != 0) {
        return 0;
    }
    return number;
}

/* ---- writing ---- */

static void put(struct buf *b, const char *text)
{
    buf_append_bytes(b, kv_bytes_str(text));
}

static void put_name(struct buf *b, const char *name)
{
    put(b, ",\"");
    put(b, name);
    put(b, "\":");
}

static void put_digits(struct buf *b, uint64_t number)
{
    char text[FIELD_BYTES];

    (void)snprintf(text, sizeof text, "%llu", (unsigned long long)number);
    put(b, text);
}

void audit_put_text(struct buf *b, struct kv_bytes text)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c == '"') {
            put(b, "\\\"");
        } else if (c < ' ' || c > '~' || c == '\\') {
            char escaped[5] = {'\\', '\\', 'x'};

            (void)encoding_hex(kv_bytes(&c, 1), escaped + 3);
            buf_append(b, escaped, sizeof escaped);
        } else {
            buf_append(b, &c, 1);
        }
    }
}

void audit_put_string(struct buf *b, const char *name, struct kv_bytes text)
{
    put_name(b, name);
    put(b, "\"");
    audit_put_text(b, text);
    put(b, "\"");
}

void audit_put_number(struct buf *b, const char *name, uint64_t number)
{
    put_name(b, name);
    put_digits(b, number);
}

void audit_put_bool(struct buf *b, const char *name, bool value)
{
    put_name(b, name);
    put(b, value ? "true" : "false");
}

void audit_put_time(struct buf *b, const char *name, uint64_t ms)
{
    time_t seconds = (time_t)(ms / MS_PER_S);
    char text[FIELD_BYTES];
    struct tm t = {0};

    (void)gmtime_r(&seconds, &t);
    (void)snprintf(text, sizeof text, "\"%04d-%02d-%02dT%02d:%02d:%02d.%03uZ\"",
                   t.tm_year + 1900, t.tm_mon + 1, t.tm_mday, t.tm_hour, t.tm_min,
                   t.tm_sec, (unsigned)(ms % MS_PER_S));
    put_name(b, name);
    put(b, text);
}

void audit_put_opening(struct buf *b, const struct audit_opening *o)
{
    char directory[TEXT_HEX64_BYTES], before[HEX_BYTES];

    audit_put_string(b, "did", kv_bytes_str("audit.file"));
    audit_put_number(b, "node", o->node);
    audit_put_string(b, "folder", kv_bytes_str(text_hex64(o->directory, directory)));
    audit_put_string(b, "before", hash_print(o->before.hash, before));
}

size_t audit_line_begin(struct buf *b, const struct audit_head *head)
{
    size_t mark = buf_mark(b);

    put(b, LINE_PREFIX);
    put_digits(b, head->n + 1);
    return mark;
}

void audit_line_end(struct buf *b, size_t mark, audit_sha256 *sha256,
                    struct audit_head *io_head)
{
    struct audit_head next;
    char hash[HEX_BYTES];

    if (b->error != 0) {
        return;
    }
    next = head_after(io_head, kv_bytes(b->data + mark, b->len - mark), sha256);
    put(b, HASH_PREFIX);
    buf_append_bytes(b, hash_print(next.hash, hash));
    put(b, "\"}\n");
    if (b->error == 0) {
        *io_head = next;
    }
}

/* ---- reading ---- */

bool audit_line_parse(struct kv_bytes line, struct audit_head *out)
{
    const size_t head = sizeof LINE_PREFIX - 1;
    const uint8_t *tail;

    if (line.len <= head + TAIL_BYTES || memcmp(line.data, LINE_PREFIX, head) != 0) {
        return false;
    }
    tail = line.data + line.len - TAIL_BYTES;
    return number_parse(kv_bytes(line.data + head, line.len - head), &out->n) > 0 &&
           out->n > 0 && memcmp(tail, HASH_PREFIX, sizeof HASH_PREFIX - 1) == 0 &&
           hash_parse(tail + sizeof HASH_PREFIX - 1, out->hash) &&
           memcmp(line.data + line.len - 2, "\"}", 2) == 0;
}

bool audit_line_follows(struct kv_bytes line, const struct audit_head *head,
                        audit_sha256 *sha256)
{
    struct audit_head parsed, next;

    if (!audit_line_parse(line, &parsed)) {
        return false;
    }
    next = head_after(head, kv_bytes(line.data, line.len - TAIL_BYTES), sha256);
    return parsed.n == next.n && memcmp(parsed.hash, next.hash, sizeof next.hash) == 0;
}

/* Returns the rest of the line starting at the field's value; empty if it is absent. */
static struct kv_bytes field_find(struct kv_bytes line, const char *name)
{
    char text[FIELD_BYTES];
    size_t len = (size_t)snprintf(text, sizeof text, ",\"%s\":", name);
    const uint8_t *at = line.len == 0 ? NULL : memmem(line.data, line.len, text, len);

    if (at == NULL) {
        return kv_bytes(NULL, 0);
    }
    return kv_bytes(at + len, line.len - (size_t)(at - line.data) - len);
}

bool audit_line_number(struct kv_bytes line, const char *name, uint64_t *out)
{
    return number_parse(field_find(line, name), out) > 0;
}

bool audit_opening_parse(struct kv_bytes line, struct audit_opening *out)
{
    struct kv_bytes directory = field_find(line, "folder");
    struct kv_bytes before = field_find(line, "before");
    uint64_t node;

    if (!audit_line_parse(line, &out->before) ||
        !audit_line_number(line, "node", &node) || node > UINT32_MAX ||
        directory.len < TEXT_HEX64_BYTES || before.len <= HEX_BYTES) {
        return false;
    }
    out->node = (uint32_t)node;
    out->before.n--;
    return text_parse_hex64(kv_bytes(directory.data + 1, TEXT_HEX64_BYTES - 1),
                            &out->directory) &&
           hash_parse(before.data + 1, out->before.hash);
}

/* ---- seals ---- */

void audit_seal_encode(const struct audit_seal *seal, uint8_t out[AUDIT_SEAL_BYTES])
{
    kv_put_u32le(out, seal->node);
    kv_put_u64le(out + 4, seal->directory);
    for (size_t i = 0; i < AUDIT_CHAINS; i++) {
        uint8_t *at = out + 12 + i * (8 + AUDIT_HASH_BYTES);

        kv_put_u64le(at, seal->heads[i].n);
        memcpy(at + 8, seal->heads[i].hash, AUDIT_HASH_BYTES);
    }
}

bool audit_seal_next(struct kv_bytes *io_seals, struct audit_seal *out)
{
    if (io_seals->len < AUDIT_SEAL_BYTES) {
        return false;
    }
    out->node = kv_get_u32le(io_seals->data);
    out->directory = kv_get_u64le(io_seals->data + 4);
    for (size_t i = 0; i < AUDIT_CHAINS; i++) {
        const uint8_t *at = io_seals->data + 12 + i * (8 + AUDIT_HASH_BYTES);

        out->heads[i].n = kv_get_u64le(at);
        memcpy(out->heads[i].hash, at + 8, AUDIT_HASH_BYTES);
    }
    *io_seals =
        kv_bytes(io_seals->data + AUDIT_SEAL_BYTES, io_seals->len - AUDIT_SEAL_BYTES);
    return true;
}
