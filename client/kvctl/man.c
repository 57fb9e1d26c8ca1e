/* client/kvctl/man.c - kvctl(1), from the tables of commands and options. */
#include "client/kvctl/help.h"
#include "client/kvctl/kvctl.h"
#include "common/util/roff.h"

static const struct roff_row variables[] = {
    {"KVCTL_ENDPOINTS, KVCTL_CONTEXT, KVCTL_OUTPUT, KVCTL_LEVEL, KVCTL_MAX_AGE",
     "stand for the options of these names"},
    {"KVCTL_FENCE", "stands for --fence; kvctl lock sets it for its command"},
    {"KVCTL_OUTER_FENCES", "the fences of outer locks; a nested kvctl lock sets it"},
    {"KVD_CONF", "in place of /etc/kvd/kvd.conf"},
};

static const struct roff_row files[] = {
    {"~/.config/kvctl/", "contexts: where a cluster is, and who comes"},
    {"cluster/endpoints", "the nodes of a local cluster, as make up writes them"},
    {"/etc/kvd/kvd.conf",
     "names the node of this machine, which is asked when nothing else names one"},
    {"/etc/kvd/login/", "the context for that node, if it has TLS"},
};

static const struct roff_row statuses[] = {
    {"0", "done"},
    {"1", "not found, or the condition is false"},
    {"2", "wrong usage"},
    {"3", "cannot connect"},
    {"4", "certainly not applied"},
    {"5", "the outcome is unknown, or --w was not reached"},
    {"6", "not allowed"},
    {"7", "data or I/O error"},
};

static void options_print(ctl_bits bits)
{
    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        const struct help_option *o = &help_options[i];
        char before[8] = "--";

        if (o->letter != 0) {
            (void)snprintf(before, sizeof before, "-%c, --", o->letter);
        }
        if (help_has(bits, i)) {
            roff_item(stdout, before, o->name, help_option_value(o),
                      help_option_text(o));
        }
    }
}

static void command_print(const struct ctl_command *c)
{
    printf(".SS %s%s", c->name, c->words[0] != '\0' ? " " : "");
    roff_line(stdout, c->words);
    roff_line(stdout, c->help);
    if (c->more[0] != '\0') {
        printf(".PP\n");
        roff_block(stdout, c->more);
    }
    options_print(c->options);
}

void help_man_print(void)
{
    roff_head(stdout, "KVCTL", 1);
    printf(
        ".SH NAME\nkvctl \\- read and write keys of a kvd cluster, and look after it\n"
        ".SH SYNOPSIS\n.B kvctl\n[\\fIOPTIONS\\fR] \\fICOMMAND\\fR [\\fIWORDS\\fR]\n"
        ".SH DESCRIPTION\n"
        "Results go to standard output, everything else to standard error.\n"
        "Options stand before or behind the command; \\-\\- ends them.\n"
        ".SH OPTIONS\nEach command has these.\n");
    options_print(HELP_GLOBAL);
    printf(".SH COMMANDS\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        command_print(c);
    }
    roff_list(stdout, "ENVIRONMENT", variables, KV_ARRAY_COUNT(variables));
    roff_list(stdout, "FILES", files, KV_ARRAY_COUNT(files));
    roff_list(stdout, "EXIT STATUS", statuses, KV_ARRAY_COUNT(statuses));
    printf(".SH SEE ALSO\n.BR kvd.conf (5),\n.BR kvd (8)\n");
}
