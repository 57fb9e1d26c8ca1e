/* client/kvctl/man.c - generates kvctl(1) from the command and option tables. */
#include <ctype.h>

#include "client/kvctl/help.h"
#include "client/kvctl/kvctl.h"
#include "common/util/roff.h"

static const struct roff_row variables[] = {
    {"KVCTL_ENDPOINTS, KVCTL_CONTEXT, KVCTL_OUTPUT, KVCTL_LEVEL, KVCTL_MAX_AGE",
     "defaults for --endpoints, --context, --output, --level and --max-age"},
    {"KVCTL_FENCE", "default for --fence; kvctl lock sets it for its command"},
    {"KVCTL_OUTER_FENCES",
     "fencing tokens of the enclosing locks; a nested kvctl lock sets it"},
    {"KVD_CONF", "configuration file to read instead of /etc/kvd/kvd.conf"},
};

static const struct roff_row files[] = {
    {"~/.config/kvctl/", "contexts: saved endpoints and credentials"},
    {"cluster/endpoints", "endpoints of a local cluster, written by make up"},
    {"/etc/kvd/kvd.conf",
     "configuration of this machine's node, the endpoint of last resort"},
    {"/etc/kvd/login/", "context for this machine's node, if the node uses TLS"},
};

static void options_print(const struct ctl_command *command)
{
    for (const struct help_option *o = NULL;
         (o = help_option_next(command, o)) != NULL;) {
        const struct ctl_option_syntax *s = &ctl_option_syntax[o->option];
        char before[8] = "--";

        if (s->letter != 0) {
            (void)snprintf(before, sizeof before, "-%c, --", s->letter);
        }
        roff_item(stdout, before, s->name, kv_bytes_str(o->value), o->text);
    }
}

static void section_print(const char *title)
{
    printf(".SH COMMANDS FOR ");
    for (; *title != '\0'; title++) {
        putchar(toupper((unsigned char)*title));
    }
    putchar('\n');
}

static void command_print(const struct ctl_command *c)
{
    printf(".SS %s%s", c->name, c->words[0] != '\0' ? " " : "");
    roff_line(stdout, c->words);
    roff_line(stdout, c->summary);
    if (c->details[0] != '\0') {
        printf(".PP\n");
        roff_block(stdout, c->details);
    }
    if (c->examples[0] != '\0') {
        printf(".PP\nexamples:\n");
        roff_block(stdout, c->examples);
    }
    options_print(c);
}

void help_man_print(void)
{
    roff_head(stdout, "KVCTL", 1);
    printf(".SH NAME\nkvctl \\- command line client and administration tool for kvd\n"
           ".SH SYNOPSIS\n.B kvctl\n"
           "[\\fIOPTIONS\\fR] \\fICOMMAND\\fR [\\fIARGUMENTS\\fR]\n"
           ".SH DESCRIPTION\n");
    roff_block(stdout, help_conventions);
    printf(".SH OPTIONS\nEvery command accepts these options.\n");
    options_print(NULL);
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (c == ctl_commands || c->section != c[-1].section) {
            section_print(c->section);
        }
        command_print(c);
    }
    roff_list(stdout, "ENVIRONMENT", variables, KV_ARRAY_COUNT(variables));
    roff_list(stdout, "FILES", files, KV_ARRAY_COUNT(files));
    printf(".SH EXIT STATUS\n");
    for (int i = CTL_OK; i <= CTL_DATA; i++) {
        printf(".TP\n.B %d\n", i);
        roff_line(stdout, help_statuses[i]);
    }
    printf(".SH SEE ALSO\n.BR kvd.conf (5),\n.BR kvd (8)\n");
}
