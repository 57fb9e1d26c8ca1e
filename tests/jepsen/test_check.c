/* tests/jepsen/test_check.c - `kvjepsen check` on histories that other tools wrote. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/base/check.h"
#include "jepsen/check.h"

enum {
    VALID,
    INVALID,
    UNKNOWN,
    REFUSED
};

#define ROW(process, type, f, value) \
    "{:process " process ", :type :" type ", :f :" f ", :value " value "}\n"
/* An operation of process 0 that succeeds. */
#define OP(f, asked, answer) ROW("0", "invoke", f, asked) ROW("0", "ok", f, answer)
#define DID(f, value)        OP(f, value, value)
#define READ(value)          OP("read", "nil", value)
#define TXN(process, value)  "{:process " process ", :type :ok, :value " value "}\n"
#define TIMED(process, type, f, value, time) \
    ROW(process, type, f, value ", :time " time ", :index 7")

struct example {
    const char *arguments;
    const char *history;
    int status;
    const char *output; /* A part of it. */
};

static void bytes_check(const struct example *e, size_t len)
{
    char path[] = "/tmp/kvjepsen-check.XXXXXX";
    char *argv[8] = {path, "--workload"};
    char arguments[64];
    char *output = NULL;
    size_t output_len = 0;
    FILE *out = open_memstream(&output, &output_len);
    int fd = mkstemp(path);
    int argc = 2;
    int status;

    assert_int_equal(write(fd, e->history, len), len);
    close(fd);
    snprintf(arguments, sizeof arguments, "%s", e->arguments);
    for (char *rest = arguments; rest != NULL;) {
        argv[argc++] = strsep(&rest, " ");
    }
    status = check_command(argc, argv, out, out);
    fclose(out);
    unlink(path);
    if (status != e->status || strstr(output, e->output) == NULL) {
        fail_msg("%s: want %d and \"%s\", got %d:\n%s\n%s", e->arguments, e->status,
                 e->output, status, output, e->history);
    }
    free(output);
}

static void all_check(const struct example *examples, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        bytes_check(&examples[i], strlen(examples[i].history));
    }
}

static void judges_registers(void **state)
{
    static const struct example examples[] = {
        {"register", DID("write", "1") DID("cas", "[1 2]") READ("2"), VALID, ""},
        {"cas-register", DID("write", "1") DID("write", "2") READ("1"), INVALID,
         "lines      3 4 5 6 of"},
        {"register", DID("cas", "[nil 1]") DID("write", "nil") READ("nil"), VALID, ""},
        {"register", DID("write", "1") DID("cas", "[nil 2]"), INVALID, "cas nil -> 2"},
        {"register", DID("write", "[:a \"x\"]") OP("read", "[:b nil]", "[:b nil]"),
         VALID, "keys=2"},
        {"register",
         DID("write", "[:a \"x\"]") OP("read", "[:a nil]", "[:a \"y\x1b\"]"), INVALID,
         "key :a: the history is not linearizable at row 3, the completion of "
         "read \"y?\""},
        {"register", DID("write", "{:a 1, :b #{1 2}}") READ("{:b #{2 1} :a 1}"), VALID,
         ""},
        {"register", READ("0"), INVALID, ""},
        {"register --initial 0", READ("0") DID("cas", "[0 1]"), VALID, ""},
        {"register --initial 0", READ("nil"), INVALID, ""},
        {"register", ROW(":nemesis", "info", "kill", "nil"), VALID, "no register op"},
        {"register", "", UNKNOWN, ""},
        {"register", DID("add", "1"), REFUSED, ":1: :f is not an operation"},
    };

    (void)state;
    all_check(examples, KV_ARRAY_COUNT(examples));
}

static void judges_banks(void **state)
{
    static const struct example examples[] = {
        {"bank", READ("{0 60, 1 40}") READ("{0 55, 1 45}"), VALID, "total=100"},
        {"bank", READ("{0 60, 1 40}") READ("{0 55, 1 40}"), INVALID, "95, not to 100"},
        {"bank --total 90", READ("{0 60, 1 40}"), INVALID, "100, not to 90"},
        {"bank", READ("{1 100}") READ("{1 60, 5 40}") READ("[70 30]"), VALID, ""},
        {"bank", READ("{:a 60, :b 40}") DID("transfer", "{:from :a :to :b :amount 1}"),
         VALID, ""},
        {"bank", READ("{1 101, 2 -1}"), INVALID, "-1 in account 2"},
        {"bank --negative-balances", READ("{1 101, 2 -1}"), VALID, ""},
        {"bank", READ("{0 100, 1 nil}"), INVALID, "no balance in account 1"},
        {"bank",
         ROW("0", "invoke", "transfer", "{:from 2 :to 1 :amount 1}")
             ROW("0", "fail", "transfer", "[:negative 2 -1]"),
         VALID, "no balances were read"},
    };

    (void)state;
    all_check(examples, KV_ARRAY_COUNT(examples));
}

static void judges_sets_counters_and_ids(void **state)
{
    static const struct example examples[] = {
        {"set", READ("nil") DID("add", "\"a\"") DID("add", ":b") READ("#{:b \"a\"}"),
         VALID, "stable=2"},
        {"set", DID("add", ":a") DID("add", ":b") READ("[:b]"), INVALID, "element :a"},
        {"set", DID("add", "1") READ("[]") READ("[1]"), INVALID, "set-full allows"},
        {"set-full", DID("add", "1") READ("[]") READ("[1]"), VALID, "stale=1"},
        {"set-full", DID("add", "1") READ("[1]") READ("[]"), INVALID, ""},
        {"set", DID("add", "1"), UNKNOWN, ""},
        {"set", DID("add", "1") DID("refresh", "nil") READ("[1]"), VALID,
         "2 rows that are not operations of the workload; the first is on line 3"},
        {"counter", DID("add", "2") DID("add", "-1") READ("1"), VALID, ""},
        {"counter", DID("add", "2") READ("3"), INVALID, ""},
        {"counter", DID("add", "2"), VALID, "no counter was read"},
        {"unique-ids",
         OP("generate", "nil", "[1 \"n1\"]") OP("generate", "nil", "[1 \"n2\"]")
             OP("generate", "nil", "123456789012345678901234567890N"),
         VALID, "ids=3"},
        {"unique",
         OP("generate", "nil", "#uuid \"f-1\"") OP("generate", "nil", "#uuid \"f-1\""),
         INVALID, "id \"f-1\" was generated twice"},
    };

    (void)state;
    all_check(examples, KV_ARRAY_COUNT(examples));
}

static void judges_transactions(void **state)
{
    static const struct example examples[] = {
        {"list-append",
         DID("txn", "[[:append x :a]]") OP("r", "[[:r x]]", "[[:r x [:a]]]"), VALID,
         ""},
        {"rw-register", DID("txn", "[[:w :x :a]]") DID("txn", "[[:r :x :a]]"), VALID,
         ""},
        {"rw-register", DID("txn", "[[:w :x :a]]") DID("txn", "[[:r :x nil]]"), INVALID,
         "T1 wrote :a to key :x"},
        {"rw-register", DID("txn", "[[:append 1 1]]"), REFUSED, "must be [:w"},
        {"rw-register", DID("txn", "[[:count 1 1 1]]"), REFUSED, "must be [:w"},
        /* The steps of the mixed workload need no --workload. */
        {"bank", DID("range", "nil :steps [[:r 1 7 5]]"), INVALID, "Invented value"},
        {"txn", DID("count", "nil :steps [[:count 1 1 9999]]"), REFUSED,
         "out of range"},
        {"append", DID("txn", "[[:append :x 1]]") DID("txn", "[[:r :x nil]]"), INVALID,
         ""},
        /* Without invocations, the read may have begun before the append. */
        {"append", TXN("0", "[[:append :x 1]]") TXN("1", "[[:r :x nil]]"), VALID, ""},
        {"append",
         TXN("0", "[[:append :x 1] [:r :y [1]]]")
             TXN("1", "[[:append :y 1] [:r :x [1]]]"),
         INVALID, "lines      1 2 of"},
        /* The append with an unknown outcome may follow its process's next read. */
        {"append",
         ROW("0", "invoke", "txn", "[[:append 1 1]]")
             ROW("0", "info", "txn", ":timeout") DID("txn", "[[:r 1 nil]]")
                 DID("txn", "[[:r 1 [1]]]"),
         VALID, ""},
        {"append", DID("txn", "[[:w 1 1]]"), REFUSED, "must be [:append"},
    };

    (void)state;
    all_check(examples, KV_ARRAY_COUNT(examples));
}

static void orders_operations_by_row_and_ignores_timestamps(void **state)
{
    static const struct example examples[] = {
        {"register",
         TIMED("0", "invoke", "write", "1", "1081") TIMED(
             "1", "invoke", "read", "nil", "1000") TIMED("0", "ok", "write", "1", "-5")
             TIMED("1", "ok", "read", "nil", "900"),
         VALID, ""},
        {"register",
         TIMED("0", "invoke", "write", "1", "50") TIMED("0", "ok", "write", "1", "60")
             TIMED("1", "invoke", "read", "nil", "40")
                 TIMED("1", "ok", "read", "nil", "70"),
         INVALID, ""},
        {"register",
         ROW(":a", "invoke", "write", "1") ROW("0", "invoke", "read", "nil")
             ROW("99999999", "invoke", "read", "nil") ROW("0", "ok", "read", "1")
                 ROW("-1", "info", "start", "nil") ROW("7", "info", "read", "nil"),
         VALID, "ops=2"},
    };

    (void)state;
    all_check(examples, KV_ARRAY_COUNT(examples));
}

static void reads_files_as_tools_save_them(void **state)
{
    static const struct example examples[] = {
        {"register", "\xef\xbb\xbf; note\r" DID("write", "1") READ("2"), INVALID, ""},
        {"register",
         DID("write",
             "1 :term :t :rev -1 :x ##NaN :y #\"a}\" :z #object[a.B 0x1f \"b\"]"),
         VALID, "ops=1"},
        {"bank",
         "[{\"process\":0,\"type\":\"invoke\",\"f\":\"read\",\"value\":null},\n"
         " {\"process\": \"nemesis\", \"type\": \"info\", \"f\": \"kill\"},\n"
         " {\"process\":0,\"type\":\"ok\",\"f\":\"read\",\"value\":{\"0\":7,\"1\":3}}]",
         VALID, "total=10"},
    };
    static const char plain[] = READ("1");
    char wide[2 * sizeof plain] = "\xff\xfe";

    (void)state;
    all_check(examples, KV_ARRAY_COUNT(examples));
    for (size_t i = 0; plain[i] != '\0'; i++) {
        wide[2 + 2 * i] = plain[i];
    }
    bytes_check(&(struct example){"register", wide, REFUSED, "UTF-16"}, sizeof wide);
    bytes_check(&(struct example){"register", "\x1f\x8b\x08\0", REFUSED, "decompress"},
                4);
}

static void names_a_missing_file(void **state)
{
    char *argv[] = {"/nonexistent/x.edn"};
    char text[256] = "";
    FILE *out = fmemopen(text, sizeof text, "w");

    (void)state;
    assert_int_equal(check_command(1, argv, out, out), REFUSED);
    fclose(out);
    assert_non_null(strstr(text, "/nonexistent/x.edn: No such file"));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(judges_registers),
        cmocka_unit_test(judges_banks),
        cmocka_unit_test(judges_sets_counters_and_ids),
        cmocka_unit_test(judges_transactions),
        cmocka_unit_test(orders_operations_by_row_and_ignores_timestamps),
        cmocka_unit_test(reads_files_as_tools_save_them),
        cmocka_unit_test(names_a_missing_file),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("jepsen/check", tests, NULL, NULL);
}
