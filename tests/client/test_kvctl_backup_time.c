/* tests/client/test_kvctl_backup_time.c - the times that --at and --keep-for accept.
 * Tier: test, no-tsan */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <cmocka.h>

#include "client/kvctl/backup/backup_time.h"

#define MINUTE_MS UINT64_C(1709618820000) /* 2024-03-05T06:07:00Z */
#define NOW_MS    UINT64_C(1800000000000)

static void accepts_times_with_a_zone_and_ages(void **state)
{
    static const struct {
        const char *text;
        uint64_t ms;
    } rows[] = {
        {"2024-03-05T06:07:08.123Z", MINUTE_MS + 8123},
        {"2024-03-05t06:07:08z", MINUTE_MS + 8000},
        {"2024-03-05 06:07Z", MINUTE_MS},
        {"2024-03-05 06:07:08.123 UTC", MINUTE_MS + 8123},
        {" 2024-03-05 06:07 gmt ", MINUTE_MS},
        {"2024-03-05T06:07:08.5Z", MINUTE_MS + 8500},
        {"2024-03-05T06:07:08,123999999+00:00", MINUTE_MS + 8123},
        {"2024-03-05T06:07:60Z", MINUTE_MS + 59000},
        {"2024-03-05 07:07+01:00", MINUTE_MS},
        {"2024-03-05 11:37:00 +0530", MINUTE_MS},
        {"2024-03-05T05:37-00:30", MINUTE_MS},
        {"2024-03-04T22:07-08", MINUTE_MS},
        {"2024-02-29T06:07Z", MINUTE_MS - 5 * 86400000},
        {"1970-01-01T00:30+01:00", 0},
        {"9999-12-31T23:59:59.999Z", UINT64_C(253402300799999)},
        {"20240305T060708.123Z", MINUTE_MS + 8123},
        {"20240305T060708.123Z-base.jsonl", MINUTE_MS + 8123},
        {"@1709618828", MINUTE_MS + 8000},
        {"@1709618828.123999999", MINUTE_MS + 8123},
        {"Tue Mar  5 06:07:08 UTC 2024", MINUTE_MS + 8000},
        {"Tue Mar  5 03:07:00 PM XST 2024", MINUTE_MS},
        {"Tue Mar  5 12:07:00 AM -06 2024", MINUTE_MS},
        {"Tue  5 Mar 06:07:00 GMT 2024", MINUTE_MS},
        {"Tue 05 Mar 2024 03:07:00 PM XST", MINUTE_MS},
        {"Tue 05 Mar 2024 15:07:00 XST", MINUTE_MS},
        {"Tue, 05 Mar 2024 07:07:00 +0100", MINUTE_MS},
        {"Thu Feb 29 06:07:00 UTC 2024", MINUTE_MS - 5 * 86400000},
        /* This hour occurs twice in the local zone. */
        {"Sun Oct 27 02:30:00 XDT 2024", UINT64_C(1729960200000)},
        {"Sun Oct 27 02:30:00 XST 2024", UINT64_C(1729963800000)},
        {"now", NOW_MS},
        {"10m", NOW_MS - 600000},
        {"-10m", NOW_MS - 600000},
        {"10m ago", NOW_MS - 600000},
        {"10 minutes AGO", NOW_MS - 600000},
        {"1h30m ago", NOW_MS - 5400000},
        {"1.5d", NOW_MS - 129600000},
        {"1w2d", NOW_MS - 9 * 86400000},
        {"2 weeks ago", NOW_MS - 14 * 86400000},
        {"99999d", 0},
    };

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        uint64_t ms = 1;

        if (backup_time_parse(rows[i].text, NOW_MS, &ms) != NULL || ms != rows[i].ms) {
            fail_msg("\"%s\" gives %llu", rows[i].text, (unsigned long long)ms);
        }
    }
}

static void says_what_is_wrong_with_other_texts(void **state)
{
    static const char *const rows[][2] = {
        {"2024-03-05T06:07:08", "no time zone"},
        {"2024-03-05 06:07", "no time zone"},
        {"2024-03-05", "no time of day"},
        {"06:07:08Z", "no date"},
        {"Tue Mar  5 06:07:08 2024", "not a time"},
        {"Fri Feb 30 06:07:08 UTC 2024", "not a time"},
        {"Tue 05 Mar 2024 03:07:00 PM", "no time zone"},
        {"Tue Mar  5 06:07:08 CST 2024", "neither"},
        {"Tue Mar  5 06:07:08 XDT 2024", "neither"},
        {"2024-03-05 06:07+1", "neither"},
        {"2024-03-05 06:07+013", "neither"},
        {"@1709618828123", "in seconds"},
        {"@-1", "in seconds"},
        {"@17s", "in seconds"},
        {"@", "in seconds"},
        {"600", "no unit"},
        {"1709618828", "no unit"},
        {"10 ago", "no unit"},
        {"2024-03-05 06:07 CET", "neither"},
        {"2024-03-05 06:07 PM", "neither"},
        {"2024-03-05 06:07+01:00 x", "neither"},
        {"2024-03-05 06:07+01:60", "neither"},
        {"2024-02-30T06:07Z", "not a time"},
        {"2023-02-29T06:07Z", "not a time"},
        {"20240230T060708.123Z", "not a time"},
        {"2024-13-01T06:07Z", "not a time"},
        {"2024-03-05T24:00Z", "not a time"},
        {"2024-03-05T06Z", "not a time"},
        {"2024-03-05T06:07.5Z", "not a time"},
        {"2024-03-05T06:07,5Z", "not a time"},
        {"1969-12-31T23:59Z", "not a time"},
        {"05/03/2024 06:07Z", "not a time"},
        {"24-03-05 06:07Z", "not a time"},
        {"+10m", "not a time"},
        {"1m30", "not a time"},
        {"1e5", "not a time"},
        {"1e99d", "not a time"},
        {"yesterday", "not a time"},
        {" ago", "not a time"},
        {"\xff", "not a time"},
        {"", "not a time"},
    };
    static char lengthy[5000];
    uint64_t ms = 1;

    (void)state;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const char *why = backup_time_parse(rows[i][0], NOW_MS, &ms);

        if (why == NULL || strstr(why, rows[i][1]) == NULL) {
            fail_msg("\"%s\" %s", rows[i][0], why != NULL ? why : "is accepted");
        }
    }
    /* The start of this text alone would be a time. */
    memset(lengthy, ' ', sizeof lengthy - 2);
    memcpy(lengthy, "10m", 3);
    lengthy[sizeof lengthy - 2] = 'x';
    assert_non_null(backup_time_parse(lengthy, NOW_MS, &ms));
    assert_int_equal(ms, 1);
}

static void reads_what_it_prints(void **state)
{
    char text[BACKUP_TIME_BYTES];
    uint64_t ms;

    (void)state;
    assert_string_equal(backup_time_text(MINUTE_MS + 7, text),
                        "2024-03-05T06:07:00.007Z");
    assert_string_equal(backup_time_name(MINUTE_MS + 7, text), "20240305T060700.007Z");
    for (uint64_t at = 0; at < 3 * NOW_MS; at += NOW_MS / 97) {
        assert_null(backup_time_parse(backup_time_text(at, text), NOW_MS, &ms));
        assert_int_equal(ms, at);
        assert_true(backup_time_of_name(backup_time_name(at + 1, text), &ms));
        assert_int_equal(ms, at + 1);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(accepts_times_with_a_zone_and_ages),
        cmocka_unit_test(says_what_is_wrong_with_other_texts),
        cmocka_unit_test(reads_what_it_prints),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    (void)setenv("TZ", "XST-9XDT,M3.5.0,M10.5.0/3", 1);
    tzset();
    return cmocka_run_group_tests_name("client/kvctl_backup_time", tests, NULL, NULL);
}
