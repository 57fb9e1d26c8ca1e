/* tests/client/test_kvctl_man.c - kvctl(1): its frame, and the form of a command. */
#include "tests/client/kvctl_desk.h"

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
    struct box *box = *state;

    does(box, "help --man");
    assert_string_equal(box->err, "");
    assert_memory_equal(box->out, ".TH KVCTL 1 ", 12);
    assert_string_equal(
        between(box, ".SH NAME", ".SS "),
        ".SH NAME\n"
        "kvctl \\- read and write keys of a kvd cluster, and look after it\n"
        ".SH SYNOPSIS\n"
        ".B kvctl\n"
        "[\\fIOPTIONS\\fR] \\fICOMMAND\\fR [\\fIWORDS\\fR]\n"
        ".SH DESCRIPTION\n"
        "Results go to standard output, everything else to standard error.\n"
        "Options stand before or behind the command; \\-\\- ends them.\n"
        ".SH OPTIONS\n"
        "Each command has these.\n"
        ".TP\n"
        "\\fB\\-\\-endpoints\\fR \\fIH:P,H:P,...\\fR\n"
        "nodes to ask (KVCTL_ENDPOINTS)\n"
        ".TP\n"
        "\\fB\\-\\-timeout\\fR \\fI5s\\fR\n"
        "for the whole command, 500ms, 2m\n"
        ".TP\n"
        "\\fB\\-o, \\-\\-output\\fR \\fIFORMAT\\fR\n"
        "simple, json or table (KVCTL_OUTPUT)\n"
        ".TP\n"
        "\\fB\\-\\-context\\fR \\fINAME\\fR\n"
        "a cluster and a login (KVCTL_CONTEXT)\n"
        ".TP\n"
        "\\fB\\-\\-secret\\-file\\fR \\fIFILE\\fR\n"
        "has the secret; \\- is stdin\n"
        ".SH COMMANDS\n");
    assert_string_equal(
        between(box, ".SH ENVIRONMENT", NULL),
        ".SH ENVIRONMENT\n"
        ".TP\n"
        "\\fBKVCTL_ENDPOINTS, KVCTL_CONTEXT, KVCTL_OUTPUT, KVCTL_LEVEL, "
        "KVCTL_MAX_AGE\\fR\n"
        "stand for the options of these names\n"
        ".TP\n"
        "\\fBKVCTL_FENCE\\fR\n"
        "stands for \\-\\-fence; kvctl lock sets it for its command\n"
        ".TP\n"
        "\\fBKVCTL_OUTER_FENCES\\fR\n"
        "the fences of outer locks; a nested kvctl lock sets it\n"
        ".TP\n"
        "\\fBKVD_CONF\\fR\n"
        "in place of /etc/kvd/kvd.conf\n"
        ".SH FILES\n"
        ".TP\n"
        "\\fB\\(ti/.config/kvctl/\\fR\n"
        "contexts: where a cluster is, and who comes\n"
        ".TP\n"
        "\\fBcluster/endpoints\\fR\n"
        "the nodes of a local cluster, as make up writes them\n"
        ".TP\n"
        "\\fB/etc/kvd/kvd.conf\\fR\n"
        "names the node of this machine, which is asked when nothing else names one\n"
        ".TP\n"
        "\\fB/etc/kvd/login/\\fR\n"
        "the context for that node, if it has TLS\n"
        ".SH EXIT STATUS\n"
        ".TP\n"
        "\\fB0\\fR\n"
        "done\n"
        ".TP\n"
        "\\fB1\\fR\n"
        "not found, or the condition is false\n"
        ".TP\n"
        "\\fB2\\fR\n"
        "wrong usage\n"
        ".TP\n"
        "\\fB3\\fR\n"
        "cannot connect\n"
        ".TP\n"
        "\\fB4\\fR\n"
        "certainly not applied\n"
        ".TP\n"
        "\\fB5\\fR\n"
        "the outcome is unknown, or \\-\\-w was not reached\n"
        ".TP\n"
        "\\fB6\\fR\n"
        "not allowed\n"
        ".TP\n"
        "\\fB7\\fR\n"
        "data or I/O error\n"
        ".SH SEE ALSO\n"
        ".BR kvd.conf (5),\n"
        ".BR kvd (8)\n");
}

static void each_command_has_its_words_texts_and_options(void **state)
{
    struct box *box = *state;
    const char *at = box->out;

    does(box, "help --man");
    assert_string_equal(
        between(box, ".SS service", ".SS "),
        ".SS service join NAME ADDRESS | list NAME | follow NAME\n"
        "say where a service runs, and find it\n"
        ".PP\n"
        ".nf\n"
        "  kvctl service join web 10.0.0.7:80 \\-\\-ttl 15s \\-\\- ./server    while "
        "that runs\n"
        "  kvctl service join web 10.0.0.7:80 \\-\\-check \\(aqcurl \\-fs "
        "localhost/health\\(aq\n"
        "  kvctl service list web\n"
        "  kvctl service follow web \\-\\- ./reload.sh    each new list on its stdin\n"
        "An instance is gone when it ends, when its check has failed three times, or\n"
        "\\-\\-ttl (15s) after it was last heard. See docs/services.md.\n"
        ".fi\n"
        ".TP\n"
        "\\fB\\-\\-count\\fR \\fIN\\fR\n"
        "how many calls, events or tables\n"
        ".TP\n"
        "\\fB\\-\\-ttl\\fR \\fI10s\\fR\n"
        "of the lease, key or certificate\n"
        ".TP\n"
        "\\fB\\-\\-check\\fR \\fI\\(aqCOMMAND\\(aq\\fR\n"
        "for sh; listed only while it succeeds\n");
    assert_string_equal(between(box, ".SS version", "\n.S"), ".SS version\n"
                                                             "print the version");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        at = strstr(at, "\n.SS ");
        assert_non_null(at);
        at += strlen("\n.SS ");
        assert_int_equal(strcspn(at, " \n"), strlen(c->name));
        assert_memory_equal(at, c->name, strlen(c->name));
    }
    assert_null(strstr(at, "\n.SS "));
}

static const struct CMUnitTest tests[] = {
    AT_DESK(the_page_has_its_sections),
    AT_DESK(each_command_has_its_words_texts_and_options),
};

BOX_MAIN("client/kvctl_man", tests)
