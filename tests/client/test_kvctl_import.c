/* tests/client/test_kvctl_import.c - parsing of import files:
 * client/kvctl/backup/import_{encoding,json,record}.c.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/kvctl/backup/import.h"
#include "common/util/parse.h"

enum {
    ROOM = 4096,
    ARENA_BYTES = 64 * 1024,
};

/* What was read: "KEY=VALUE " for each key, then "N: why" where a line was wrong. */
struct seen {
    char text[ROOM];
    size_t len;
    uint32_t lost;
    uint64_t lines; /* That need not be read again. */
};

static void see(struct seen *s, const char *format, ...) KV_PRINTF(2, 3);
static void see(struct seen *s, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    s->len +=
        (size_t)vsnprintf(s->text + s->len, sizeof s->text - s->len, format, args);
    va_end(args);
    assert_true(s->len < sizeof s->text);
}

/* Returns false if reading stops here. */
static bool see_object(struct seen *s, struct ctl *ctl, const struct objects *o,
                       enum objects_found found, struct record *r)
{
    const char *why = NULL;
    json_t *object = record_parse(ctl, o, found, &why);

    if (object != NULL) {
        why = record_read(ctl, object, o, r);
    }
    if (why != NULL) {
        see(s, "%d: %s", (int)o->begin, why);
    } else if (r->is_long || r->is_partial) {
        see(s, r->is_long ? "(long) " : "(partial) ");
    } else if (!r->is_frame) {
        see(s, "%.*s=%.*s ", (int)r->key.len, (const char *)r->key.data,
            (int)r->value.len, (const char *)r->value.data);
        if (r->ttl_ms > 0) {
            see(s, "(%llu) ", (unsigned long long)r->ttl_ms);
        }
        s->lost |= r->lost;
    }
    json_decref(object);
    return why == NULL;
}

/* Reads a file in pieces of `step` bytes, after skipping `skip` lines. */
static struct seen read_file(const char *bytes, size_t len, size_t step, uint64_t skip)
{
    static char room[ROOM];
    static uint8_t decoded[RECORD_BYTES];
    struct seen s = {.len = 0};
    struct ctl ctl = {.timeout_ms = 0};
    struct record r = {.bytes = decoded};
    enum objects_found found = OBJECTS_NONE;
    bool goes_on = true;
    struct objects o;

    arena_init(&ctl.arena, ARENA_BYTES, 0);
    objects_init(&o, room, sizeof room, skip);
    for (size_t at = 0; at < len && goes_on;) {
        at += objects_take(&o, bytes + at, KV_MIN(step, len - at), &found);
        goes_on = found == OBJECTS_NONE || see_object(&s, &ctl, &o, found, &r);
    }
    found = goes_on ? objects_end(&o) : OBJECTS_NONE;
    if (found != OBJECTS_NONE) {
        (void)see_object(&s, &ctl, &o, found, &r);
    }
    s.lines = objects_lines(&o);
    arena_close(&ctl.arena);
    return s;
}

/* The text reads as `wanted`, or begins so where that ends with "...". */
static void assert_reads(const char *text, const char *wanted)
{
    size_t len = strlen(wanted);
    bool is_begin = len > 3 && strcmp(wanted + len - 3, "...") == 0;

    for (size_t step = 1; step < 1000; step += 998) {
        struct seen s = read_file(text, strlen(text), step, 0);

        if (is_begin ? strncmp(s.text, wanted, len - 3) != 0
                     : strcmp(s.text, wanted) != 0) {
            print_message("read:   %s\nwanted: %s\nin: %s\n", s.text, wanted, text);
            fail();
        }
    }
}

/* The text holds until the next call. */
static const char *detect(struct kv_bytes head)
{
    static char text[ROOM];
    struct ctl ctl = {.timeout_ms = 0};
    const char *what;
    bool is_known;

    arena_init(&ctl.arena, ARENA_BYTES, 0);
    what = utf_detect(&ctl, head, "import");
    is_known = what != NULL;
    (void)snprintf(text, sizeof text, "%s", is_known ? what : "");
    arena_close(&ctl.arena);
    return is_known ? text : NULL;
}

#define A "{\"key\":\"a\",\"value\":\"1\"}"
#define B "{\"key\":\"b\",\"value\":\"2\",\"rev\":7,\"ttl_ms\":5}"

static void accepts_json_lines_arrays_and_any_line_ending(void **state)
{
    (void)state;
    assert_reads(A "\n" B "\n", "a=1 b=2 (5) ");
    assert_reads("\xef\xbb\xbf" A "\r\n\r\n \t" B, "a=1 b=2 (5) ");
    assert_reads(A "\r" B "\r\x1a", "a=1 b=2 (5) ");
    assert_reads(A ",\n" B ",\n", "a=1 b=2 (5) ");
    assert_reads("[\n" A ",\n" B "\n]\n", "a=1 b=2 (5) ");
    assert_reads("[" A "," B "]", "a=1 b=2 (5) ");
    assert_reads("{\n \"key\": \"a\",\n \"value\": \"{[\\\"\"\n}\n" A, "a={[\" a=1 ");
    assert_reads("{\"items\":[" A "," B "],\"at\":[]}", "a=1 b=2 (5) ");
    assert_reads("{\"\\u006bey\":\"a\\/b\",\"value\":\"\\ud83d\\ude00\"}",
                 "a/b=\xf0\x9f\x98\x80 ");
}

static void errors_include_the_line_number(void **state)
{
    (void)state;
    assert_reads(A "\n{\"key\":\"b\",\"value\":\"2\",\"ttl\":\"2s\"}\n",
                 "a=1 2: unknown field \"ttl\"; did you mean: \"ttl_ms\":2000");
    assert_reads("{\"key\":\"b\",\"vlaue\":\"2\"}",
                 "1: unknown field \"vlaue\"; did you mean: \"value\":\"ann\"");
    assert_reads("{\"KEY\":\"b\"}", "1: unknown field \"KEY\"; did you mean...");
    assert_reads("key;value\nb;2\n",
                 "1: \"key;value\" is not a JSON object; is the file plain text...");
    assert_reads("{\"key\":\"K\xf6ln\"}", "1: invalid UTF-8. If the file is...");
    /* A line that lacks its end does not take the next ones with it. */
    assert_reads("{\"key\":\"b\",\"value\":\"2\"\n" A "\n" B,
                 "1: invalid JSON: '}' expected near '{' in line 2...");
    assert_reads("{\"key\":\"b\",\"value\":\"2}\n" A,
                 "1: invalid JSON: unexpected new...");
    assert_reads(A "\n{\"key\":\"b\",\"va", "a=1 2: the JSON object is incomplete...");
    assert_reads("\n[" A ",", "a=1 2: the array that begins here is not closed...");
    assert_reads("{\"key\":\"b\",\"value\":2}", "1: \"value\" must be a string...");
    assert_reads("{\"key\":\"b\",\"value_b64\":\"AAE=\\u0000\"}",
                 "1: \"value_b64\" is not valid base64");
    assert_reads("{\"key\":\"b\",\"key\":\"c\"}", "1: invalid JSON: duplicate...");
}

#define ETCD(records) "{\"header\":{},\"kvs\":[" records "]}"

static void dumps_of_consul_and_etcd_are_decoded(void **state)
{
    (void)state;
    assert_reads(
        "[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"NQ==\"\n"
        "\t},\n\t{\"key\":\"b\",\"flags\":0,\"value\":\"true\"}\n]\n",
        "a=5 b=\xb6\xbb\x9e ");
    assert_reads("[{\"LockIndex\":0,\"Key\":\"a\",\"Flags\":0,\"Value\":null,"
                 "\"CreateIndex\":7,\"ModifyIndex\":7}]",
                 "a= ");
    assert_reads("{\"header\":{\"cluster_id\":14841639068965178418},\"kvs\":[{\"key\":"
                 "\"Zm9v\",\"create_revision\":2,\"mod_revision\":2,\"version\":1,"
                 "\"value\":\"YmFy\"}],\"count\":1}\n" A,
                 "foo=bar a=1 ");
    assert_reads("{\"header\":{},\"kvs\":[{\"key\":\"Af8C\",\"value\":\"Af8C\"}]}",
                 "\x01\xff\x02=\x01\xff\x02 ");
    assert_reads("[{\"key\":\"b\",\"flags\":0,\"value\":\"Af8C\"}]", "b=\x01\xff\x02 ");
    assert_reads(ETCD("{\"key\":\"YQ==\"},{\"key\":\"Yg==\",\"value\":\"Mg==\"}"),
                 "a= b=2 ");
    assert_reads("{\"key\":\"Zm9v\",\"value\":\"YmFy\"}", "Zm9v=YmFy ");
}

static void edited_and_ambiguous_dumps_are_rejected(void **state)
{
    (void)state;
    assert_reads(ETCD("{\"key\":\"a-b\",\"value\":\"true\"}"),
                 "1: \"key\" is not valid base64, which the format...");
    assert_reads("[{\"key\":\"a\",\"flags\":0,\"value\":\"hello\"}]",
                 "1: \"value\" is not valid base64, which the format...");
    assert_reads("{\"key\":\"port\",\"mod_revision\":2,\"value\":\"YmFy\"}",
                 "1: this record is not in the array that etcd writes...");
    assert_reads("[{\"key\":\"port\",\"mod_revision\":2,\"value\":\"YmFy\"}]",
                 "1: this record is not in the array that etcd writes...");
    assert_reads("{\"key\":\"b\",\"flags\":0,\"value\":\"true\"}",
                 "1: this record is not in the array that Consul writes...");
    assert_reads(ETCD("{\"key\":\"YQ==\"}"),
                 "a= 1: no key of this dump has a value...");
}

static void only_an_enclosing_object_may_have_unknown_fields(void **state)
{
    (void)state;
    assert_reads("{\"new\":1,\"items\":[" A "],\"pos\":\"00\"}", "a=1 ");
    assert_reads("{\"header\":{},\"rows\":[" A "]}", "1: unknown field \"rows\"...");
    assert_reads("{\"items\":{\"a\":\"1\"}}", "1: \"kvs\" or \"items\" must be...");
    assert_reads("{\"key\":\"b\",\"value\":\"2\",\"header\":1}",
                 "1: unknown field \"header\"...");
}

/* Reading resumes after the lines that are no longer needed. */
static void a_list_can_be_read_from_its_middle(void **state)
{
    static const char pretty[] =
        "[\n{\n\"key\":\"a\",\n\"value\":\"1\"\n},\n" B "\n]\n";
    static const char chain[] = "\n[{\n\"key\":\"a\",\n\"value\":\"1\"\n}, {\n\"key\":";
    struct seen s = read_file(pretty, strlen(pretty) - strlen(B "\n]\n"), 1000, 0);

    (void)state;
    assert_string_equal(
        s.text,
        "a=1 1: the array that begins here is not closed; is the file truncated?");
    assert_int_equal(s.lines, 5);
    s = read_file(pretty, strlen(pretty), 30, s.lines);
    assert_string_equal(s.text, "b=2 (5) ");
    s = read_file(chain, strlen(chain), 30, 0);
    assert_int_equal(s.lines, 1);
}

static void ttls_are_whole_ms_of_any_length(void **state)
{
    static const char wrong[] =
        "1: ttl_ms must be a whole number of ms, at least 1: \"ttl_ms\":2000";
    static const char *const rows[][2] = {
        {"1", "a=1 (1) "},
        {"2592000000", "a=1 (2592000000) "},
        {"2e3", "a=1 (2000) "},
        {"0", wrong},
        {"31536000000", "a=1 (31536000000) "},
        {"9223372036854775807", "a=1 (9223372036854775807) "},
        {"1e19", wrong},
        {"1.5", wrong},
        {"-1", wrong},
        {"\"5\"", wrong},
        {"null", wrong}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char line[128];

        (void)snprintf(line, sizeof line,
                       "{\"key\":\"a\",\"value\":\"1\",\"ttl_ms\":%s}", rows[i][0]);
        assert_reads(line, rows[i][1]);
    }
}

static void base64_is_read_strictly(void **state)
{
    static const struct {
        const char *text;
        const char *bytes; /* NULL: it is none. */
    } rows[] = {{"", ""},
                {"YQ==", "a"},
                {"YWI=", "ab"},
                {"YWJj", "abc"},
                {"YWJjZA==", "abcd"},
                {"Pz8/", "???"},
                {"Pj4+", ">>>"},
                {"AZaz", "\x01\x96\xb3"},
                {"Y", NULL},
                {"YQ", NULL},
                {"YQ=", NULL},
                {"YQ=Q", NULL},
                {"Y===", NULL},
                {"====", NULL},
                {"YQ==YQ==", NULL},
                {"Y Q=", NULL},
                {"Y_Q=", NULL}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char line[128];
        char wanted[128] = "1: \"value_b64\" is not valid base64";

        (void)snprintf(line, sizeof line, "{\"key\":\"a\",\"value_b64\":\"%s\"}",
                       rows[i].text);
        if (rows[i].bytes != NULL) {
            (void)snprintf(wanted, sizeof wanted, "a=%s ", rows[i].bytes);
        }
        assert_reads(line, wanted);
    }
}

/* Reads a record whose key or value has so many bytes. NULL: it was taken. */
static const char *read_long(const char *name, size_t bytes, bool is_coded)
{
    static uint8_t decoded[RECORD_BYTES];
    static char text[RECORD_VALUE_MAX * 2];
    static struct ctl ctl;
    struct record r = {.bytes = decoded};
    size_t len = is_coded ? (bytes + 2) / 3 * 4 : bytes;
    json_t *object = json_object();
    const char *why;
    char field[16];

    memset(text, 'A', len);
    for (size_t i = 0; is_coded && i < (3 - bytes % 3) % 3; i++) {
        text[len - 1 - i] = '=';
    }
    (void)snprintf(field, sizeof field, "%s%s", name, is_coded ? "_b64" : "");
    (void)json_object_set_new(object, field, json_stringn(text, len));
    (void)json_object_set_new(object, strcmp(name, "key") == 0 ? "value" : "key",
                              json_string("x"));
    arena_close(&ctl.arena);
    arena_init(&ctl.arena, ARENA_BYTES, 0);
    why = record_read(&ctl, object, &(struct objects){0}, &r);
    json_decref(object);
    if (why == NULL) {
        assert_int_equal(strcmp(name, "key") == 0 ? r.key.len : r.value.len, bytes);
        arena_close(&ctl.arena);
    }
    return why;
}

static void limits_key_and_value_sizes(void **state)
{
    static const struct {
        const char *name;
        size_t most;
        const char *why[2]; /* Beyond that: text, base64. */
    } rows[] = {
        {"key",
         480,
         {"\"key\" is longer than 480 bytes", "\"key_b64\" is longer than 480 bytes"}},
        {"value",
         1048576,
         {"\"value\" is longer than 1048576 bytes",
          "\"value_b64\" is longer than 1048576 bytes"}}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (int is_coded = 0; is_coded < 2; is_coded++) {
            assert_null(read_long(rows[i].name, rows[i].most, is_coded));
            for (size_t more = 1; more < 6; more++) {
                assert_string_equal(
                    read_long(rows[i].name, rows[i].most + more, is_coded),
                    rows[i].why[is_coded]);
            }
        }
    }
    (void)read_long("key", 1, false); /* Gives the text's memory back. */
}

#define RECORD "{\"key\":\"YQ==\",\"value\":\"YQ==\",%s}"

/* Dropped fields of a dump are counted unless they are empty. */
static void counts_only_meaningful_dropped_fields(void **state)
{
    static const struct {
        const char *fields;
        uint32_t lost;
    } rows[] = {
        {"\"flags\":0,\"namespace\":\"default\",\"partition\":\"\"", 0},
        {"\"flags\":\"0\"", 0},
        {"\"flags\":7", RECORD_LOSS(FLAGS)},
        {"\"flags\":\"7\"", RECORD_LOSS(FLAGS)},
        {"\"flags\":0,\"namespace\":\"x\"", RECORD_LOSS(PLACE)},
        {"\"flags\":1,\"partition\":\"x\"", RECORD_LOSS(PLACE) | RECORD_LOSS(FLAGS)},
        {"\"mod_revision\":1,\"lease\":0,\"version\":3", 0},
        {"\"mod_revision\":1,\"lease\":\"77\"", RECORD_LOSS(LEASE)},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        char line[128];
        struct seen s;

        (void)snprintf(line, sizeof line,
                       strstr(rows[i].fields, "flags") != NULL ? "[" RECORD "]"
                                                               : ETCD(RECORD),
                       rows[i].fields);
        s = read_file(line, strlen(line), 1000, 0);
        assert_true(strstr(s.text, "=a ") != NULL);
        assert_int_equal(s.lost, rows[i].lost);
    }
    assert_reads("{\"key\":\"a\",\"value\":\"b\",\"owner\":1}",
                 "1: unknown field \"owner\". A line looks like: "
                 "{\"key\":\"user/1\",\"value\":\"ann\"}");
    assert_reads("{\"key\":\"\",\"value\":\"b\"}", "1: the key is empty");
    assert_reads("{\"key\":\"a\",\"key_b64\":\"YQ==\",\"value\":\"b\"}",
                 "1: the object must have exactly one of \"key\" and \"key_b64\"...");
}

/* Errors show the start of a line that is not an object; objects have a size limit. */
static void long_lines_are_cut(void **state)
{
    static char text[2 * ROOM];
    struct seen s;

    (void)state;
    memset(text, 'x', sizeof text - 1);
    assert_reads(
        text,
        "1: \"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\" is not a "
        "JSON object...");
    memcpy(text, "{\"key\":\"", 8);
    s = read_file(text, strlen(text), 1000, 0);
    assert_string_equal(s.text,
                        "1: the JSON object exceeds 8 MiB; a value has at most 1 MiB");
}

static void identifies_other_formats_by_their_first_bytes(void **state)
{
    static const struct {
        const char *bytes;
        size_t len;
        const char *what;
    } rows[] = {
        {"\x1f\x8b", 2, "zcat"},
        {"\x28\xb5\x2f\xfd", 4, "zstdcat"},
        {"\xfd\x37zXZ", 5, "xzcat"},
        {"BZh", 3, "bzcat"},
        {"PK\x03\x04", 4, "spreadsheet"},
        {"\xff\xfe\0\0", 4, "UTF-32"},
        {"\0\0\xfe\xff", 4, "UTF-32"},
        {"age-encryption.org/", 19, "age -d"},
        {"-----BEGIN AGE ", 15, "age -d"},
        {"meta.json\0", 10, "consul snapshot restore"},
        {"REDIS0", 6, "from-redis.py"},
        {"\0\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0\xed\xda\x0c\xed", 20,
         "etcdctl snapshot restore"},
        {"\0\0\0\0\0\0\0\0\0\0\b\0\0\0\0\0\xde\xc0\xef\xbe", 20, "--level stale"}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const char *what = detect(kv_bytes(rows[i].bytes, rows[i].len));

        assert_true(rows[i].len <= UTF_DETECT_BYTES);
        assert_non_null(what);
        assert_non_null(strstr(what, rows[i].what));
        assert_null(detect(kv_bytes(rows[i].bytes, rows[i].len - 1)));
    }
}

static void assert_hint(const char *text, const char *hint)
{
    struct seen s = read_file(text, strlen(text), 1000, 0);

    if (strstr(s.text, hint) == NULL) {
        print_message("read:   %s\nwanted: %s\n", s.text, hint);
        fail();
    }
}

static void suggests_how_to_convert_other_shapes(void **state)
{
    (void)state;
    assert_hint("{\"user/1\":\"ann\"}", "jq -c 'to_entries[] | .value |= tostring'");
    assert_hint("[{\"id\":1}]", "jq -c '.[] | {key: \"user/\\(.id)\", value: tojson}'");
    assert_hint("{\"id\":1}", "jq -c '{key: ");
    assert_hint("{\"data\":[" A "]}", "jq -c '.FIELD[]'");
    assert_hint("key,value\n", "mlr --icsv --ojsonl");
    assert_hint("key;value\n", "mlr --icsv --ifs ';' --ojsonl");
    assert_hint("key\tvalue\n", "mlr --itsv --ojsonl");
    assert_hint("{\"key\":\"a\",\"gone\":true}", "kvctl import BACKUP PREFIX");
    assert_hint("{\"key\":\"a\",\"value\":\"\",\"until\":1}", "a field of backups");
}

static void dump_continues_after_an_oversized_record(void **state)
{
    char text[ROOM];

    (void)state;
    (void)snprintf(text, sizeof text,
                   "[{\"key\":\"%0481d\",\"flags\":0,\"value\":\"NQ==\"},"
                   "{\"key\":\"b\",\"flags\":0,\"value\":\"NQ==\"}]",
                   1);
    assert_reads(text, "(long) b=5 ");
    assert_reads("{\"header\":{},\"kvs\":[],\"more\":true}", "(partial) ");
    assert_reads("{\"header\":{},\"kvs\":[],\"more\":false}", "");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(ttls_are_whole_ms_of_any_length),
        cmocka_unit_test(base64_is_read_strictly),
        cmocka_unit_test(limits_key_and_value_sizes),
        cmocka_unit_test(counts_only_meaningful_dropped_fields),
        cmocka_unit_test(long_lines_are_cut),
        cmocka_unit_test(suggests_how_to_convert_other_shapes),
        cmocka_unit_test(dump_continues_after_an_oversized_record),
        cmocka_unit_test(identifies_other_formats_by_their_first_bytes),
        cmocka_unit_test(accepts_json_lines_arrays_and_any_line_ending),
        cmocka_unit_test(errors_include_the_line_number),
        cmocka_unit_test(dumps_of_consul_and_etcd_are_decoded),
        cmocka_unit_test(edited_and_ambiguous_dumps_are_rejected),
        cmocka_unit_test(only_an_enclosing_object_may_have_unknown_fields),
        cmocka_unit_test(a_list_can_be_read_from_its_middle),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("client/kvctl_import", tests, NULL, NULL);
}
