/* tests/client/test_kvctl_man.c - the manual page, and completeness of the help. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

/* The page from one text on, and before another; NULL: to its end. */
static const char *between(const struct box *box, const char *from, const char *to)
{
    const char *begin = strstr(box->out, from);
    const char *end;

    assert_non_null(begin);
    end = to == NULL ? begin + strlen(begin) : strstr(begin + 1, to);
    assert_non_null(end);
    return textf("%.*s", (int)(end - begin), begin);
}

static void the_page_has_its_sections(void **state)
{
    static const char *const parts[] = {
        ".SH NAME\nkvctl \\- ",
        ".SH SYNOPSIS\n.B kvctl\n",
        ".SH DESCRIPTION\n.nf\nOptions ",
        ".SH OPTIONS\n",
        ".TP\n\\fB\\-o, \\-\\-output\\fR \\fIFORMAT\\fR\n",
        ".SH COMMANDS FOR KEYS, TRANSACTIONS AND WATCHES\n.SS put ",
        ".SH COMMANDS FOR SECURITY\n.SS user ",
        ".SH ENVIRONMENT\n.TP\n\\fBKVCTL_ENDPOINTS",
        ".SH FILES\n.TP\n\\fB\\(ti/.config/kvctl/\\fR\n",
        ".SH EXIT STATUS\n.TP\n.B 0\nsuccess\n",
        ".TP\n.B 7\n",
        ".SH SEE ALSO\n.BR kvd.conf (5),\n.BR kvd (8)\n",
    };
    struct box *box = *state;
    const char *at = box->out;

    run_ok(box, "help --man");
    assert_string_equal(box->err, "");
    assert_memory_equal(box->out, ".TH KVCTL 1 ", 12);
    for (size_t i = 0; i < KV_ARRAY_COUNT(parts); i++) {
        at = strstr(at, parts[i]);
        assert_non_null(at);
    }
}

static void each_command_has_its_usage_texts_and_options(void **state)
{
    struct box *box = *state;
    const char *at = box->out;

    run_ok(box, "help --man");
    assert_string_equal(
        between(box, ".SS help", ".SH "),
        ".SS help [COMMAND]\n"
        "list all commands, or explain a command or topic\n"
        ".PP\n.nf\n"
        "Topics such as tls, auth, ttl, lease and replication show the relevant\n"
        "commands.\n"
        ".fi\n.PP\nexamples:\n.nf\n"
        "  kvctl help put\n"
        "  kvctl help tls\n"
        ".fi\n.TP\n"
        "\\fB\\-\\-man\\fR\n"
        "print the manual page kvctl(1) in roff format\n"
        ".SS version\n"
        "print the version of kvctl\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        at = strstr(at, "\n.SS ");
        assert_non_null(at);
        at += strlen("\n.SS ");
        assert_int_equal(strcspn(at, " \n"), strlen(c->name));
        assert_memory_equal(at, c->name, strlen(c->name));
    }
    assert_null(strstr(at, "\n.SS "));
}

static void help_describes_each_option_of_each_command(void **state)
{
    struct box *box = *state;

    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        run_ok(box, textf("help %s", c->name));
        for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
            const struct ctl_option_syntax *s = &ctl_option_syntax[i];

            if ((c->options >> i & 1) != 0) {
                const char *at = strstr(box->out, textf("\n  --%s ", s->name));

                assert_non_null(at);
                at += strlen("\n  -- ") + strlen(s->name);
                assert_int_equal(*at != ' ',
                                 s->has_value && (i != CTL_OPT_LEASE ||
                                                  strcmp(c->name, "put") != 0));
            }
        }
    }
}

static const struct CMUnitTest tests[] = {
    WITH_TRANSCRIPT(the_page_has_its_sections),
    WITH_TRANSCRIPT(each_command_has_its_usage_texts_and_options),
    WITH_TRANSCRIPT(help_describes_each_option_of_each_command),
};

BOX_MAIN("client/kvctl_man", tests)
