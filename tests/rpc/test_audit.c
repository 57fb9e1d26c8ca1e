/* tests/rpc/test_audit.c - the audit line format and the detection of tampering. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <stdio.h>

#include "common/base/hash.h"
#include "rpc/admin/audit_check.h"

enum {
    FILES = 6, /* The admin chain retains 4. */
    LINES = 5, /* Per file. */
    NODE = 3,
    DIRECTORY = 0xf01d,
};

/* Stands in for SHA-256, which tests/e2e/335_audit.sh computes. */
static void hash(struct kv_bytes first, struct kv_bytes second, uint8_t out[32])
{
    for (size_t i = 0; i < 4; i++) {
        kv_put_u64le(out + 8 * i, kv_hash64_seed(second.data, second.len,
                                                 kv_hash64(first.data, first.len) + i));
    }
}

struct log {
    struct buf files[FILES + 1];
    bool is_gone[FILES + 1];
    struct audit_head heads[FILES * LINES + 1];
    struct buf seals;
    struct audit_verdict verdict;
};

/* Line n=`forged` gets different contents, with consistent hashes. */
static void log_write(struct log *l, uint64_t forged)
{
    struct audit_head head = {0};

    for (int f = 1; f <= FILES; f++) {
        buf_reset(&l->files[f]);
        l->is_gone[f] = f <= FILES - 4;
        for (int i = 0; i < LINES; i++) {
            size_t mark = audit_line_begin(&l->files[f], &head);

            if (i == 0) {
                audit_put_opening(&l->files[f],
                                  &(struct audit_opening){NODE, DIRECTORY, head});
            }
            audit_put_bool(&l->files[f], "ok", head.n + 1 != forged);
            audit_line_end(&l->files[f], mark, hash, &head);
            l->heads[head.n] = head;
        }
    }
}

static void seal(struct log *l, uint64_t n, uint64_t directory)
{
    struct audit_seal s = {NODE, directory, {[AUDIT_ADMIN] = l->heads[n]}};

    audit_seal_encode(&s, buf_reserve(&l->seals, AUDIT_SEAL_BYTES));
}

static int setup(void **state)
{
    static struct log l;

    for (int f = 0; f <= FILES; f++) {
        buf_init(&l.files[f], 4096);
    }
    buf_init(&l.seals, 4096);
    log_write(&l, 0);
    *state = &l;
    return 0;
}

static int teardown(void **state)
{
    struct log *l = *state;

    for (int f = 0; f <= FILES; f++) {
        buf_close(&l->files[f]);
    }
    buf_close(&l->seals);
    return 0;
}

static bool file_read(void *ctx, const char *name, struct kv_bytes *out)
{
    struct log *l = ctx;
    uint64_t f = audit_file_number(AUDIT_ADMIN, name);

    *out = buf_bytes(&l->files[f]);
    return !l->is_gone[f];
}

static const char *finding(struct log *l)
{
    struct audit_check c = {AUDIT_ADMIN, NODE, DIRECTORY, buf_bytes(&l->seals),
                            FILES,       hash, file_read, l};

    while (c.newest > 0 && l->is_gone[c.newest]) {
        c.newest--;
    }
    audit_check(&c, &l->verdict);
    return l->verdict.finding;
}

static void assert_finds(struct log *l, const char *format, ...)
{
    char want[AUDIT_FINDING_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(want, sizeof want, format, args);
    va_end(args);
    if (strncmp(finding(l), want, strlen(want)) != 0) {
        fail_msg("\"%s\" does not begin with \"%s\"", finding(l), want);
    }
}

/* Returns the offset of a line, counted from 1. */
static size_t line_at(const struct buf *b, int line)
{
    size_t at = 0;

    while (line > 1) {
        line -= b->data[at++] == '\n';
    }
    return at;
}

static void splice(struct buf *b, size_t begin, size_t end, struct kv_bytes with)
{
    uint8_t all[4096];
    size_t len = b->len - end;

    memcpy(all, with.data, with.len);
    memcpy(all + with.len, b->data + end, len);
    buf_rewind(b, begin);
    buf_append(b, all, with.len + len);
}

static void any_bytes_become_printable_text_inside_one_string(void **state)
{
    struct buf *b = &((struct log *)*state)->files[0];
    uint64_t number;

    for (int c = 0; c < 256; c++) {
        char want[32];
        uint8_t byte = (uint8_t)c;

        buf_reset(b);
        audit_put_string(b, "key", kv_bytes(&byte, 1));
        buf_append(b, "", 1);
        (void)snprintf(want, sizeof want,
                       c == '"'                          ? ",\"key\":\"\\%c\""
                       : c < ' ' || c > '~' || c == '\\' ? ",\"key\":\"\\\\x%02x\""
                                                         : ",\"key\":\"%c\"",
                       c);
        assert_string_equal((const char *)b->data, want);
    }
    buf_reset(b);
    audit_put_string(b, "key", kv_bytes_str("\",\"users\":7,\\\",\"users\":8"));
    assert_false(audit_line_number(buf_bytes(b), "users", &number));
    audit_put_number(b, "users", 9);
    assert_true(audit_line_number(buf_bytes(b), "users", &number));
    assert_int_equal(number, 9);

    buf_reset(b);
    audit_put_time(b, "t", 1798278067003);
    buf_append(b, "", 1);
    assert_string_equal((const char *)b->data, ",\"t\":\"2026-12-26T09:41:07.003Z\"");
}

static void recognizes_only_the_file_names_of_its_chain(void **state)
{
    static const char *const others[] = {
        "",          ".jsonl",   "0.jsonl",       "07.jsonl",
        "7.jsonl.1", "-7.jsonl", "admin-7.jsonl", "18446744073709551623.jsonl"};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        assert_int_equal(audit_file_number(AUDIT_USE, others[i]), 0);
    }
    assert_int_equal(audit_file_number(AUDIT_USE, "17.jsonl"), 17);
    assert_int_equal(audit_file_number(AUDIT_ADMIN, "17.jsonl"), 0);
    assert_int_equal(audit_file_number(AUDIT_ADMIN, "admin-17.jsonl"), 17);
}

static void rejects_truncated_lines(void **state)
{
    const struct buf *b = &((struct log *)*state)->files[2];
    size_t len = line_at(b, 2) - 1;
    struct audit_opening o;

    for (size_t i = 0; i < len; i++) {
        assert_false(audit_opening_parse(kv_bytes(b->data, i), &o));
        assert_false(audit_opening_parse(kv_bytes(b->data + i + 1, len - i - 1), &o));
    }
    assert_true(audit_opening_parse(kv_bytes(b->data, len), &o));
    assert_true(o.node == NODE && o.directory == DIRECTORY && o.before.n == LINES);
}

static void accepts_an_untouched_chain(void **state)
{
    struct log *l = *state;

    seal(l, 4, DIRECTORY); /* Its file is gone. */
    seal(l, 22, DIRECTORY);
    seal(l, 22, DIRECTORY);
    l->heads[25].hash[0]++;
    seal(l, 25, DIRECTORY + 1);
    buf_append(&l->files[FILES], "{\"n\":3", 6);

    assert_string_equal(finding(l), "");
    assert_int_equal(l->verdict.first_n, 11);
    assert_int_equal(l->verdict.last_n, 30);
    assert_int_equal(l->verdict.sealed_n, 22);
    assert_true(l->verdict.is_torn);
}

static void each_changed_byte_is_found_in_its_line(void **state)
{
    struct log *l = *state;

    seal(l, 30, DIRECTORY);
    for (int f = 3; f <= FILES; f++) {
        struct buf *b = &l->files[f];
        int line = 1;

        for (size_t i = 0; i < b->len; line += b->data[i++] == '\n') {
            b->data[i] ^= 1;
            assert_finds(l, "admin-%d.jsonl line %d: ", f, line);
            b->data[i] ^= 1;
        }
    }
    l->files[4].data[line_at(&l->files[4], 3) + 10]++;
    assert_finds(l, "admin-4.jsonl line 3: was changed (n=18)");
}

static void removed_and_added_lines_are_named(void **state)
{
    struct log *l = *state;
    struct buf *b = &l->files[4];

    for (int line = 1; line < LINES; line++) {
        log_write(l, 0);
        splice(b, line_at(b, line), line_at(b, line + 1), kv_bytes_str(""));
        assert_finds(l,
                     "admin-4.jsonl line %d: 1 line was removed before it, starting at "
                     "n=%d",
                     line, 15 + line);
        log_write(l, 0);
        splice(b, line_at(b, line), line_at(b, line), kv_bytes_str("{}\n"));
        assert_finds(l, "admin-4.jsonl line %d: was added", line);
        log_write(l, 0);
        splice(b, line_at(b, line), line_at(b, line),
               kv_bytes(b->data + line_at(b, line),
                        line_at(b, line + 1) - line_at(b, line)));
        assert_finds(l, "admin-4.jsonl line %d: was added, or the previous line",
                     line + 1);
    }
    log_write(l, 0);
    buf_rewind(b, line_at(b, 3));
    assert_finds(l, "admin-5.jsonl line 1: 3 lines were removed before it, starting at "
                    "n=18");
    buf_rewind(b, 0);
    assert_finds(l, "admin-4.jsonl line 1: was truncated");
}

static void missing_files_are_named(void **state)
{
    struct log *l = *state;

    for (int f = 3; f < FILES; f++) {
        l->is_gone[f] = true;
        assert_finds(l, "admin-%d.jsonl: is missing", f);
        l->is_gone[f] = false;
    }
    seal(l, 30, DIRECTORY);
    l->is_gone[2] = false;
    l->is_gone[FILES] = true;
    assert_finds(l, "admin-5.jsonl line 6: was removed with all later lines, or "
                    "admin-6.jsonl is missing");
    memset(l->is_gone, true, sizeof l->is_gone);
    assert_finds(l, "admin-1.jsonl: is missing");
}

static void seals_detect_truncated_and_rewritten_chains(void **state)
{
    struct log *l = *state;

    seal(l, 9, DIRECTORY);
    assert_finds(l, "admin-6.jsonl: no sealed line remains");
    seal(l, 13, DIRECTORY);
    seal(l, 22, DIRECTORY);
    seal(l, 28, DIRECTORY);
    log_write(l, 29);
    assert_string_equal(finding(l), "");
    buf_rewind(&l->files[FILES], line_at(&l->files[FILES], 3));
    assert_finds(l, "admin-6.jsonl line 3: was removed with all later lines");
    log_write(l, 17);
    assert_finds(l, "admin-5.jsonl line 2: does not match its seal; one of the lines "
                    "n=14 to n=22 ");
}

#define DIGITS "000102030405060708090a0b0c0d0eff"
#define TAIL   ",\"h\":\"" DIGITS "\"}"
#define BEFORE "\"before\":\"" DIGITS "\""
#define WHOSE  "\"folder\":\"000000000000f01d\"," BEFORE

static const struct audit_head counted = {
    41, {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255}};

static void a_line_has_the_form_that_the_header_shows(void **state)
{
    static const char text[] = "{\"n\":42,\"did\":\"audit.file\",\"node\":3," WHOSE
                               ",\"yes\":true,\"no\":false,\"t\":"
                               "\"1970-01-01T00:00:59.999Z\"";
    struct buf *b = &((struct log *)*state)->files[0];
    struct audit_head head = counted;
    char want[512];
    uint8_t sum[32];
    size_t mark, len;

    buf_append(b, "x", 1);
    mark = audit_line_begin(b, &head);
    audit_put_opening(b, &(struct audit_opening){NODE, DIRECTORY, head});
    audit_put_bool(b, "yes", true);
    audit_put_bool(b, "no", false);
    audit_put_time(b, "t", 59999);
    audit_line_end(b, mark, hash, &head);
    buf_append(b, "", 1);
    hash(kv_bytes_str(DIGITS), kv_bytes_str(text), sum);
    len = (size_t)snprintf(want, sizeof want, "x%s,\"h\":\"", text);
    for (size_t i = 0; i < AUDIT_HASH_BYTES; i++) {
        len += (size_t)snprintf(want + len, sizeof want - len, "%02x", sum[i]);
    }
    (void)snprintf(want + len, sizeof want - len, "\"}\n");
    assert_string_equal((const char *)b->data, want);
    assert_int_equal(head.n, 42);
    assert_memory_equal(head.hash, sum, sizeof head.hash);
}

static void a_line_that_does_not_fit_keeps_the_head(void **state)
{
    const size_t whole = strlen("{\"n\":42" TAIL "\n");

    (void)state;
    for (size_t room = 1; room <= whole; room++) {
        struct audit_head head = counted;
        struct buf b;

        buf_init(&b, room);
        audit_line_end(&b, audit_line_begin(&b, &head), hash, &head);
        assert_int_equal(head.n, room < whole ? 41 : 42);
        buf_close(&b);
    }
}

static void numbers_are_read_strictly(void **state)
{
    static const struct {
        const char *line;
        uint64_t n; /* 0 if the line is invalid. */
        bool is_opening;
    } rows[] = {
        {"{\"n\":1" TAIL, 1, false},
        {"{\"n\":" TAIL, 0, false},
        {"{\"n\":0" TAIL, 0, false},
        {"{\"n\":01" TAIL, 0, false},
        {"{\"n\":9999999999999999999" TAIL, 9999999999999999999u, false},
        {"{\"n\":10000000000000000000" TAIL, 0, false},
        {"{\"n\"=1" TAIL, 0, false},
        {"{\"n\":7:" TAIL, 7, false},
        {"{\"n\":7/" TAIL, 7, false},
        {"{\"n\":42,\"node\":4294967295," WHOSE TAIL, 42, true},
        {"{\"n\":42,\"node\":0," WHOSE TAIL, 42, true},
        {"{\"n\":42,\"node\":4294967296," WHOSE TAIL, 42, false},
        {"{\"n\":42," WHOSE TAIL, 42, false},
        {"{\"n\":42,\"node\":3," BEFORE TAIL, 42, false},
        {"{\"n\":42,\"node\":3,\"folder\":\"f01d\"," BEFORE TAIL, 42, false},
        {"{\"n\":42,\"node\":3,\"folder\":\"000000000000f01d\"" TAIL, 42, false},
        {"{\"n\":42,\"node\":3,\"before\":\"\"," WHOSE TAIL, 42, false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct kv_bytes line = kv_bytes_str(rows[i].line);
        struct audit_head head = {0};
        struct audit_opening o;

        assert_int_equal(audit_line_parse(line, &head), rows[i].n != 0);
        assert_int_equal(audit_opening_parse(line, &o), rows[i].is_opening);
        if (rows[i].n != 0) {
            assert_int_equal(head.n, rows[i].n);
            assert_memory_equal(head.hash, counted.hash, sizeof head.hash);
        }
        if (rows[i].is_opening) {
            assert_memory_equal(&o.before, &counted, sizeof counted);
        }
    }
    assert_int_equal(audit_files_max(AUDIT_USE), 16);
    assert_int_equal(audit_file_number(AUDIT_USE, "1.jsonl"), 1);
    assert_int_equal(audit_file_number(AUDIT_ADMIN, "admin_1.jsonl"), 0);
}

static void a_seal_has_the_form_that_the_header_shows(void **state)
{
    static const char bytes[] = "nodeitsplace"
                                "count 1.0123456789abcdef"
                                "count 2.ABCDEFGHIJKLMNOP";
    struct kv_bytes rest = kv_bytes(bytes, AUDIT_SEAL_BYTES - 1);
    uint8_t again[AUDIT_SEAL_BYTES] = {0};
    struct audit_seal s;

    (void)state;
    assert_false(audit_seal_next(&rest, &s));
    rest = kv_bytes(bytes, sizeof bytes);
    assert_true(audit_seal_next(&rest, &s));
    assert_int_equal(rest.len, 1);
    assert_true(s.node == 0x65646f6e && s.directory == 0x6563616c70737469);
    assert_int_equal(s.heads[AUDIT_USE].n, 0x2e3120746e756f63);
    assert_int_equal(s.heads[AUDIT_ADMIN].n, 0x2e3220746e756f63);
    assert_memory_equal(s.heads[AUDIT_ADMIN].hash, "ABCDEFGHIJKLMNOP", 16);
    audit_seal_encode(&s, again);
    assert_memory_equal(again, bytes, sizeof again);
}

static void a_young_chain_is_checked_from_its_first_line(void **state)
{
    struct log *l = *state;

    for (int newest = 1; newest <= 4; newest++) {
        for (int f = 1; f <= FILES; f++) {
            l->is_gone[f] = f > newest;
        }
        assert_string_equal(finding(l), "");
        assert_true(l->verdict.first_n == 1 && l->verdict.sealed_n == 0);
        assert_int_equal(l->verdict.last_n, newest * LINES);
        assert_false(l->verdict.is_torn);
    }
    seal(l, 0, DIRECTORY);
    assert_string_equal(finding(l), "");
    seal(l, 1, DIRECTORY);
    assert_string_equal(finding(l), "");
    assert_int_equal(l->verdict.sealed_n, 1);
    log_write(l, 1);
    memset(l->is_gone, false, sizeof l->is_gone);
    l->is_gone[5] = l->is_gone[6] = true;
    assert_string_equal(
        finding(l), "admin-1.jsonl line 1: does not match its seal; one of the lines "
                    "n=1 to n=1 was changed, removed or added, and the hashes were "
                    "recomputed");
    splice(&l->files[1], 0, line_at(&l->files[1], 3), kv_bytes_str(""));
    assert_string_equal(
        finding(l), "admin-1.jsonl line 1: 2 lines were removed before it, starting at "
                    "n=1");
    memset(l->is_gone, true, sizeof l->is_gone);
    assert_string_equal(finding(l),
                        "admin-1.jsonl: is missing, or a later file is: n=1 is sealed");
    buf_reset(&l->seals);
    assert_string_equal(finding(l), "");
}

static void files_of_others_and_torn_files_are_named(void **state)
{
    struct log *l = *state;
    struct audit_check c = {AUDIT_ADMIN, NODE + 1, DIRECTORY, {0},
                            FILES,       hash,     file_read, l};
    struct buf *b = &l->files[4];

    audit_check(&c, &l->verdict);
    assert_string_equal(
        l->verdict.finding,
        "admin-3.jsonl: does not belong to this data directory of node 4");
    c.node = NODE;
    c.directory = DIRECTORY + 1;
    audit_check(&c, &l->verdict);
    assert_string_equal(
        l->verdict.finding,
        "admin-3.jsonl: does not belong to this data directory of node 3");
    seal(l, 10, DIRECTORY); /* The head before the oldest file. */
    buf_reset(&l->files[FILES]);
    assert_string_equal(finding(l), "");
    assert_true(l->verdict.sealed_n == 10 && l->verdict.last_n == 25);
    splice(b, 0, 0, kv_bytes(b->data, line_at(b, 2)));
    assert_string_equal(
        finding(l), "admin-4.jsonl line 2: was added, or the previous line was: both "
                    "have n=16");
    log_write(l, 0);
    buf_append(b, "{", 1);
    assert_string_equal(finding(l), "admin-4.jsonl line 6: was truncated");
    splice(&l->files[3], 0, line_at(&l->files[3], 2), kv_bytes_str(""));
    assert_string_equal(finding(l),
                        "admin-3.jsonl line 1: was changed, removed or added");
}

/* The next line shows that no line was added or removed. */
static void a_changed_number_is_a_changed_line(void **state)
{
    struct log *l = *state;
    struct buf *b = &l->files[4];

    for (const char *digit = "679"; *digit != '\0'; digit++) {
        b->data[line_at(b, 3) + strlen("{\"n\":1")] = (uint8_t)*digit;
        assert_string_equal(finding(l), "admin-4.jsonl line 3: was changed (n=18)");
    }
    log_write(l, 0);
    b->data[line_at(b, LINES) + 10]++; /* The last line. */
    assert_string_equal(finding(l), "admin-4.jsonl line 5: was changed (n=20)");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(any_bytes_become_printable_text_inside_one_string),
        TEST(recognizes_only_the_file_names_of_its_chain),
        TEST(rejects_truncated_lines),
        TEST(accepts_an_untouched_chain),
        TEST(each_changed_byte_is_found_in_its_line),
        TEST(removed_and_added_lines_are_named),
        TEST(missing_files_are_named),
        TEST(seals_detect_truncated_and_rewritten_chains),
        TEST(a_line_has_the_form_that_the_header_shows),
        TEST(a_line_that_does_not_fit_keeps_the_head),
        TEST(numbers_are_read_strictly),
        TEST(a_seal_has_the_form_that_the_header_shows),
        TEST(a_young_chain_is_checked_from_its_first_line),
        TEST(files_of_others_and_torn_files_are_named),
        TEST(a_changed_number_is_a_changed_line),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
