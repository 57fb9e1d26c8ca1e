/* tests/client/test_kvctl_backup_file.c - the backup file format: round trips,
 * truncation and corruption.
 * Tier: ci, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "client/kvctl/backup/backup_file.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"

#define V(text)                \
    {                          \
        text, sizeof(text) - 1 \
    }

static const struct backup_header header = {
    .level = LEVEL_NEWEST, .id = 7, .cluster = UINT64_MAX, .began_ms = 1797735641007};
static const struct backup_end end = {
    .moment_ms = 1797735641207, .took_us = 410, .rev = 14, .w = "2 of 3"};
static const struct backup_line lines[] = {
    {.kind = BACKUP_KEY, .key = V("z"), .value = V("void"), .rev = 1},
    {.kind = BACKUP_AGAIN, .key = V("COMPACTED")},
    {.kind = BACKUP_KEY, .key = V("\0"), .value = V(""), .rev = 2},
    {.kind = BACKUP_KEY, .key = V("a\"\\"), .value = V("\xc3\xa4\t\r\n\x7f"), .rev = 3},
    {.kind = BACKUP_KEY, .key = V("b"), .value = V("\xff\1"), .rev = 4, .until_ms = 99},
    {.kind = BACKUP_GONE, .key = V("b"), .rev = 5, .is_later = true},
    {.kind = BACKUP_KEY, .key = V("a"), .value = V("\xc3"), .rev = 6, .is_later = true},
    {.kind = BACKUP_USER, .key = V("shop"), .value = V("row")},
    {.kind = BACKUP_FILTER, .key = V("\xfe"), .value = V("bits"), .part = 65537},
};

static struct buf text;
static struct backup_reader r;
static struct kv_view prefix;

/* Writes a checksum after every few lines. */
static void text_make(const struct backup_header *h, const struct backup_line *all,
                      size_t count)
{
    struct backup_writer w;

    buf_close(&text);
    step_size_set(200);
    backup_write_header(&w, &text, h);
    for (size_t i = 0; i < count; i++) {
        backup_write_line(&w, &all[i]);
    }
    backup_write_end(&w, &end);
    step_size_set(0);
    assert_int_equal(text.error, 0);
    assert_int_equal(w.tally.bytes, text.len);
}

static int setup(void **state)
{
    (void)state;
    prefix = kv_nil();
    buf_init(&text, 4 * (size_t)BACKUP_LINE_BYTES_MAX);
    text_make(&header, lines, KV_ARRAY_COUNT(lines));
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    buf_close(&text);
    return 0;
}

static void assert_view(struct kv_view a, struct kv_view b)
{
    assert_true(kv_bytes_equal(kv_bytes(a.data, a.len), kv_bytes(b.data, b.len)));
}

/* Is it whole? Its lines must be `want`, unless that is NULL. */
static bool is_whole(const void *data, size_t len, const struct backup_line *want)
{
    int fd = memfd_create("backup", MFD_CLOEXEC);
    size_t first = KV_MIN(len, (size_t)5);
    struct backup_line l = {.kind = BACKUP_HEADER};
    bool is_good = backup_reader_open(&r, fd, kv_mem(data, first));

    assert_int_equal(pwrite(fd, (const char *)data + first, len - first, 0),
                     len - first);
    r.prefix = prefix;
    while (is_good && l.kind != BACKUP_END) {
        is_good = backup_read(&r, &l);
        if (want != NULL && l.kind == BACKUP_SKIPPED) {
            assert_int_equal(want++->kind, BACKUP_SKIPPED);
        } else if (want != NULL && is_good && l.kind != BACKUP_HEADER &&
                   l.kind != BACKUP_END) {
            assert_int_equal(l.kind, want->kind);
            assert_view(l.key, want->key);
            assert_view(l.value, want->value);
            assert_true(l.rev == want->rev && l.until_ms == want->until_ms);
            assert_true(l.part == want->part && l.is_later == want->is_later);
            want++;
        }
    }
    backup_reader_close(&r);
    (void)close(fd);
    return is_good;
}

static void assert_refused(struct kv_view file, const char *why)
{
    assert_false(is_whole(file.data, file.len, NULL));
    if (strstr(r.why, why) == NULL) {
        fail_msg("%s", r.why);
    }
}

static void a_backup_file_round_trips(void **state)
{
    (void)state;
    assert_true(backup_has_magic(kv_mem(text.data, 32)));
    assert_true(is_whole(text.data, text.len, lines));
    assert_true(r.header.id == 7 && r.header.cluster == UINT64_MAX);
    assert_true(r.header.began_ms == header.began_ms && r.header.level == LEVEL_NEWEST);
    assert_memory_equal(&r.end, &end, offsetof(struct backup_end, pos));
    assert_int_equal(r.end.pos.len, 0);
    assert_true(r.tally.counts.keys == 3 && r.tally.counts.changes == 2);
    assert_true(r.tally.counts.users == 1 && r.tally.counts.parts == 1);
}

static void the_longest_lines_are_read(void **state)
{
    static char quotes[KV_VALUE_BYTES_MAX];
    static const char zeroes[KV_VALUE_BYTES_MAX];
    const struct backup_line big[] = {
        {.kind = BACKUP_KEY,
         .key = {zeroes, KV_KEY_BYTES_MAX},
         .value = {zeroes, sizeof zeroes},
         .rev = 1},
        {.kind = BACKUP_KEY,
         .key = {quotes, KV_KEY_BYTES_MAX},
         .value = {quotes, sizeof quotes},
         .rev = INT64_MAX,
         .until_ms = INT64_MAX},
    };

    (void)state;
    memset(quotes, '"', sizeof quotes);
    text_make(&header, big, 2);
    assert_true(is_whole(text.data, text.len, big));
}

static void detects_truncation_at_any_byte(void **state)
{
    (void)state;
    for (size_t len = 0; len < text.len - 1; len++) {
        assert_refused(kv_mem(text.data, len), "incomplete");
    }
    assert_true(is_whole(text.data, text.len - 1, lines)); /* Only a newline. */
}

static void detects_every_flipped_bit(void **state)
{
    (void)state;
    for (size_t bit = 0; bit < 8 * text.len; bit++) {
        text.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        if (is_whole(text.data, text.len, NULL)) {
            fail_msg("bit %zu of byte %zu", bit % 8, bit / 8);
        }
        text.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
    }
}

/* Writes `lines` with a space after each opening brace, which the fast path rejects. */
static void text_make_spaced(void)
{
    struct backup_writer w;

    buf_reset(&text);
    step_size_set(UINT32_MAX); /* No checksum line follows a changed line. */
    backup_write_header(&w, &text, &header);
    for (size_t i = 0; i < KV_ARRAY_COUNT(lines); i++) {
        uint64_t hash = w.tally.hash;
        size_t at = text.len;

        buf_append(&text, "{", 1);
        backup_write_line(&w, &lines[i]);
        text.data[at + 1] = ' ';
        w.tally.hash = kv_hash64_seed(text.data + at, text.len - at - 1, hash);
    }
    backup_write_end(&w, &end);
    step_size_set(0);
}

static void the_json_parser_agrees_with_the_fast_path(void **state)
{
    (void)state;
    assert_true(is_whole(text.data, text.len, lines));
    text_make_spaced();
    assert_true(is_whole(text.data, text.len, lines));
}

static void skips_other_prefixes_but_detects_their_damage(void **state)
{
    const struct backup_line skip = {.kind = BACKUP_SKIPPED};
    const struct backup_line want[] = {skip, lines[1], skip,     lines[3], skip,
                                       skip, skip,     lines[7], skip};

    prefix = kv_str("a\"");
    assert_true(is_whole(text.data, text.len, want));
    detects_every_flipped_bit(state);
    text_make_spaced();
    assert_true(is_whole(text.data, text.len, want));
}

/* The checksums are right, so only decoding can find these values invalid. */
static void decodes_only_the_values_of_the_prefix(void **state)
{
    static char value[KV_VALUE_BYTES_MAX + 1];
    const struct backup_line line = {
        .kind = BACKUP_KEY, .key = V("k"), .value = {value, sizeof value}};

    (void)state;
    for (int i = 0; i < 3; i++) {
        memset(value, "x\t\1"[i], sizeof value); /* Plain, escaped and base64. */
        text_make(&header, &line, 1);
        prefix = kv_str("k");
        assert_refused(kv_mem(text.data, text.len), "damaged");
        prefix = kv_str("other");
        assert_true(is_whole(text.data, text.len, NULL));
    }
}

static void a_line_that_is_lost_or_doubled_is_noticed(void **state)
{
    struct buf other;

    (void)state;
    buf_init(&other, 2 * text.len);
    for (size_t at = 0, next; at < text.len; at = next) {
        next = (size_t)((uint8_t *)memchr(text.data + at, '\n', text.len - at) -
                        text.data) +
               1;
        for (int twice = 0; twice < 2; twice++) {
            size_t from = twice ? at : next;

            buf_reset(&other);
            buf_append(&other, text.data, twice ? next : at);
            buf_append(&other, text.data + from, text.len - from);
            assert_false(is_whole(other.data, other.len, NULL));
        }
    }
    buf_close(&other);
}

static void accepts_a_byte_order_mark_and_crlf_line_endings(void **state)
{
    struct buf other;

    (void)state;
    buf_init(&other, 2 * text.len);
    buf_append(&other, "\xef\xbb\xbf", 3);
    for (size_t i = 0; i < text.len; i++) {
        buf_append(&other, "\r\n\r", text.data[i] == '\n' ? 3 : 0);
        buf_append(&other, text.data + i, 1);
    }
    assert_true(backup_has_magic(kv_mem(other.data, 32)));
    assert_true(is_whole(other.data, other.len, lines));
    buf_close(&other);
}

static void reads_a_newer_level_if_min_client_allows_it(void **state)
{
    struct backup_header newer = header;

    (void)state;
    newer.level++;
    newer.min_client = LEVEL_NEWEST;
    text_make(&newer, lines, KV_ARRAY_COUNT(lines));
    assert_true(is_whole(text.data, text.len, lines));
    assert_true(r.header.level == newer.level && r.header.min_client == LEVEL_NEWEST);
}

static void identifies_other_file_formats(void **state)
{
    struct backup_header newer = header;

    (void)state;
    assert_refused((struct kv_view)V("\xff\xfe{\0\"\0"), "UTF-16");
    assert_refused((struct kv_view)V("\x28\xb5\x2f\xfd\n"), "zstd -dc");
    assert_refused((struct kv_view)V("{\"key\":\"a\",\"value\":\"b\"}\n"), "import");
    assert_refused((struct kv_view)V("{\n  \"kvd\": \"backup\""), "not a backup");
    newer.level++;
    text_make(&newer, lines, 0);
    assert_refused(kv_mem(text.data, text.len), "newer kvctl");
    newer = header;
    newer.min_client = LEVEL_NEWEST + 1;
    text_make(&newer, lines, 0);
    assert_refused(kv_mem(text.data, text.len), "newer kvctl");
}

static void rejects_an_oversized_unterminated_line(void **state)
{
    size_t len = 3 * (size_t)BACKUP_LINE_BYTES_MAX;

    (void)state;
    buf_rewind(&text, text.len - 3);
    memset(buf_reserve(&text, len), 'x', len);
    assert_refused(kv_mem(text.data, text.len), "damaged");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(a_backup_file_round_trips),
        TEST(the_longest_lines_are_read),
        TEST(detects_truncation_at_any_byte),
        TEST(detects_every_flipped_bit),
        TEST(the_json_parser_agrees_with_the_fast_path),
        TEST(skips_other_prefixes_but_detects_their_damage),
        TEST(decodes_only_the_values_of_the_prefix),
        TEST(a_line_that_is_lost_or_doubled_is_noticed),
        TEST(accepts_a_byte_order_mark_and_crlf_line_endings),
        TEST(reads_a_newer_level_if_min_client_allows_it),
        TEST(identifies_other_file_formats),
        TEST(rejects_an_oversized_unterminated_line),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_backup_file", tests, NULL, NULL);
}
