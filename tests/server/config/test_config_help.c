/* tests/server/config/test_config_help.c - --help and the manual pages are complete. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <string.h>

#include "server/config/config_keys.h"

#define INDENT "        "
#define HEAD   " 2026-12-21 \"kvd " KV_VERSION_STRING "\"\n.nh\n.ad l\n.SH NAME\n"

static const char *const flags[][2] = {
    {"config", "FILE"},    {"check", ""},           {"verify", ""},
    {"dump-log", "GROUP"}, {"report", ""},          {"rescue", "PLAN"},
    {"restored", ""},      {"trusted", ""},         {"clone", "NAME"},
    {"standalone", ""},    {"man, --man-conf", ""}, {"help, --version", ""},
};

static char text[32768];
static const char *at; /* The read position. */

/* Captures the output, and undoes roff's single-character escapes. */
static void begin(void (*write_to)(FILE *to))
{
    static const char *const escapes[][2] = {
        {"\\-", "-"}, {"\\(aq", "'"}, {"\\(ti", "~"}, {"\\(ga", "`"}, {"\\&.", "."}};
    FILE *to = fmemopen(text, sizeof text, "w");

    write_to(to);
    fclose(to);
    for (size_t i = 0; i < KV_ARRAY_COUNT(escapes); i++) {
        for (char *c = text; (c = strstr(c, escapes[i][0])) != NULL; c++) {
            const char *rest = c + strlen(escapes[i][0]);

            *c = escapes[i][1][0];
            memmove(c + 1, rest, strlen(rest) + 1);
        }
    }
    at = text;
}

/* Expects exactly this text next. */
KV_PRINTF(1, 2) static void then(const char *format, ...)
{
    char want[1024];
    va_list args;

    va_start(args, format);
    vsnprintf(want, sizeof want, format, args);
    va_end(args);
    if (strncmp(at, want, strlen(want)) != 0) {
        fail_msg("wanted %s, got %.300s", want, at);
    }
    at += strlen(want);
}

/* Expects some words and then `want`, within the same section. */
static void words_then(const char *want)
{
    const char *found = strstr(at, want);

    assert_non_null(found);
    assert_true(found > at + 8);
    assert_null(memmem(at, (size_t)(found - at), "\n.", 2));
    at = found + strlen(want);
}

/* Expects a heading if a topic begins at setting `i`. */
static void topic(size_t i, bool is_roff)
{
    static const char *const topics[][2] = {
        {"id", "Node and cluster"},
        {"listen", "Network"},
        {"tls", "Security"},
        {"election-timeout-ms", "Raft"},
        {"max-connections", "Limits and timeouts"},
        {"quota-bytes", "Storage"},
        {"keep-damaged-state", "Recovery"},
        {"heartbeat-ms", "Tuning and tests"},
    };

    for (size_t k = 0; k < KV_ARRAY_COUNT(topics); k++) {
        if (strcmp(topics[k][0], config_keys[i].name) == 0) {
            then(is_roff ? ".SS %s\n" : "\n%s:\n", topics[k][1]);
        }
    }
}

/* Expects `help`, indented and wrapped at spaces to 80 columns. */
static void wrapped(const char *help)
{
    while (*help != '\0') {
        size_t len;

        then(INDENT);
        len = strcspn(at, "\n");
        assert_in_range(len, 1, KV_MIN(strlen(help), 80 - strlen(INDENT)));
        then("%.*s\n", (int)len, help);
        assert_true(help[len] == ' ' || help[len] == '\0');
        help += len + (help[len] == ' ');
    }
}

static void the_help_has_examples_settings_flags_and_statuses(void **state)
{
    (void)state;
    begin(config_help);
    then("kvd - one node of a replicated key-value store\n\nExamples:\n  Start");
    words_then("/readyz?verbose'\n");
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        const struct config_key *key = &config_keys[i];

        topic(i, false);
        then("  --%s%s%s\n", key->name, key->arg[0] != '\0' ? " " : "", key->arg);
        wrapped(key->help);
    }
    then("\nCommand line only:\n");
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        then("  --%s%s%s\n        ", flags[i][0], flags[i][1][0] != '\0' ? " " : "",
             flags[i][1]);
        do {
            words_then("\n");
        } while (strncmp(at, INDENT, strlen(INDENT)) == 0);
    }
    then("\nSizes may be written");
    words_then("\nLogs go to standard error.\n\nExit status:\n");
    assert_string_equal(at, "  0   clean shutdown\n  2   invalid settings\n"
                            "  3   cannot listen on a port\n  7   data or I/O error\n"
                            "  8   damaged data that a restart cannot repair\n"
                            "  70  internal error\n");
}

static void item(const char *before, const char *name, const char *arg)
{
    then(".TP\n\\fB%s%s%s%s\\fR\n", before, name, arg[0] != '\0' ? "\\fR \\fI" : "",
         arg);
}

static void the_manual_of_kvd_has_each_section_and_item(void **state)
{
    static const char *const lists[][8] = {
        {"SIGNALS", "SIGTERM, SIGINT", "SIGHUP"},
        {"ENVIRONMENT", "NOTIFY_SOCKET", "JOURNAL_STREAM"},
        {"FILES", "/etc/kvd/kvd.conf", "/etc/kvd/login/", "/var/lib/kvd/",
         "/var/lib/kvd-backup/", "/var/lib/kvd-backup-follow/"},
        {"EXIT STATUS", "0", "2", "3", "7", "8", "70"},
    };

    (void)state;
    begin(config_man);
    then(".TH KVD 8" HEAD "kvd - ");
    words_then("\n.SH SYNOPSIS\n.B kvd\n");
    words_then("\n.SH DESCRIPTION\n");
    words_then("\n.SH OPTIONS\n");
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        topic(i, true);
        item("--", config_keys[i].name, config_keys[i].arg);
        then("%s\n", config_keys[i].help);
    }
    then(".SS Command line only\n");
    for (size_t i = 0; i < KV_ARRAY_COUNT(flags); i++) {
        item("--", flags[i][0], flags[i][1]);
        words_then("\n");
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(lists); i++) {
        then(".SH %s\n", lists[i][0]);
        for (size_t k = 1; lists[i][k] != NULL; k++) {
            item("", lists[i][k], "");
            words_then("\n");
        }
    }
    then(".SH EXAMPLES\n.nf\n  Start a single");
    words_then("/readyz?verbose'\n.fi\n");
    assert_string_equal(at, ".SH SEE ALSO\n.BR kvctl (1),\n.BR kvd.conf (5)\n");
}

static void the_manual_of_the_file_has_each_setting(void **state)
{
    (void)state;
    begin(config_man_file);
    then(".TH KVD.CONF 5" HEAD "kvd.conf - ");
    words_then("\n.SH SYNOPSIS\n.I /etc/kvd/kvd.conf\n.SH DESCRIPTION\nEach line is");
    words_then("\n.PP\nkvd reads the file");
    words_then("\n.PP\n.nf\n");
    words_then(" --check\n.fi\n.SH SETTINGS\n");
    for (size_t i = 0; i < CONFIG_KEYS_COUNT; i++) {
        topic(i, true);
        item(config_keys[i].name, " =",
             config_keys[i].type == CONFIG_SWITCH ? "true|false" : config_keys[i].arg);
        then("%s\n", config_keys[i].help);
    }
    then(".SH EXAMPLES\n.nf\n");
    words_then("\n[initial-cluster]\n");
    words_then("\n.fi\n");
    assert_string_equal(at, ".SH SEE ALSO\n.BR kvctl (1),\n.BR kvd (8)\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_help_has_examples_settings_flags_and_statuses),
        cmocka_unit_test(the_manual_of_kvd_has_each_section_and_item),
        cmocka_unit_test(the_manual_of_the_file_has_each_setting),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/config_help", tests, NULL, NULL);
}
