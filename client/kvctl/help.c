/* client/kvctl/help.c - what kvctl says about itself. */
#include "client/kvctl/help.h"

#include <stdio.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/kvctl.h"
#include "common/util/suggest.h"

enum {
    HELP_COLUMN = 23, /* Where the text of an option begins. */
    HELP_WIDTH = 79,
};

const char *const help_statuses[CTL_DATA + 1] = {
    [CTL_OK] = "success",
    [CTL_NO] = "not found, or the condition is false",
    [CTL_USAGE] = "invalid arguments",
    [CTL_CONNECT] = "cannot connect to any endpoint",
    [CTL_REFUSED] = "the request failed and was not applied",
    [CTL_UNKNOWN] =
        "the outcome is unknown or partial, or fewer than --w replicas confirmed it",
    [CTL_AUTH] = "authentication failed or permission denied",
    [CTL_DATA] = "damaged data or I/O error",
};

const char help_conventions[] =
    "Options may come before or after the command; -- ends the options. TIME is a\n"
    "number with the unit ms, s, m, h, d or w, as in 500ms or 1.5h; the default unit\n"
    "is seconds. Results go to stdout and all messages to stderr. If a signal stops\n"
    "kvctl as process 1 of a container, the exit status is 128 plus its number.\n"
    "\n"
    "An option that selects or restricts, such as --prefix, --endpoints or --fence,\n"
    "cannot have two values. For a setting such as --timeout, the last one counts.\n"
    "\n"
    "If neither endpoints nor a context are given, kvctl tries these in order: the\n"
    "file cluster/endpoints of a local cluster (next to the build directory, then\n"
    "in the current directory) or the current context, and the node configured in\n"
    "$KVD_CONF or, for an installed kvctl, in /etc/kvd/kvd.conf. If the local\n"
    "cluster and the current context differ, choose one with --context NAME or\n"
    "--context none.\n";

/* Subjects that are not commands, by their usual names. */
static const struct help_topic {
    const char *names; /* With a blank around each. */
    const char *commands[HELP_TOPIC_COMMANDS_MAX];
} help_topics[] = {
    {" tls ssl mtls certificate certificates certs ca encryption ", {"cert", "login"}},
    {" auth authentication authorization acl rbac permission permissions role roles "
     "users password secret security ",
     {"user", "login", "cert"}},
    {" ttl expire expiry expiration ", {"put", "touch"}},
    {" backups snapshot snapshots drill ", {"backup", "restore"}},
    {" recovery disaster ", {"restore", "rescue"}},
    {" migrate migration etcd consul redis ", {"import", "export"}},
    {" transaction transactions compare ", {"txn", "cas"}},
    {" lease leases mutex unlock fence fencing ", {"lock", "locks"}},
    {" semaphore semaphores ", {"sem", "locks"}},
    {" deadlock deadlocks ", {"waits", "locks"}},
    {" job jobs queues worker ", {"queue", "follow"}},
    {" discovery services ", {"service"}},
    {" member members membership nodes scale ", {"node", "moves"}},
    {" groups shard shards sharding reshard resharding slots ",
     {"group", "ring", "moves"}},
    {" replication replicas quorum upgrade ", {"cluster"}},
    {" consistency linearizable stale ", {"get"}},
    {" health monitoring metrics ", {"check", "status", "top"}},
    {" config configuration endpoints contexts ", {"context", "login"}},
};

const char *const *help_topic_find(const char *word)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(help_topics); i++) {
        if (suggest_one_of(word, help_topics[i].names)) {
            return help_topics[i].commands;
        }
    }
    return NULL;
}

/* Prints `text` from HELP_COLUMN on, wrapped at spaces. */
static void wrapped_print(int column, const char *text)
{
    while (*text != '\0') {
        int len = (int)strnlen(text, HELP_WIDTH - HELP_COLUMN);

        while (text[len] != ' ' && text[len] != '\0') {
            len--;
            KV_ASSERT(len > 0);
        }
        printf("%*s%.*s\n", HELP_COLUMN - column, "", len, text);
        text += len + (text[len] == ' ');
        column = 0;
    }
}

static void options_print(const struct ctl_command *command)
{
    for (const struct help_option *o = NULL;
         (o = help_option_next(command, o)) != NULL;) {
        const struct ctl_option_syntax *s = &ctl_option_syntax[o->option];
        int column = s->letter != 0 ? printf("  -%c, ", s->letter) : printf("  ");

        column += printf("--%s %s", s->name, o->value);
        wrapped_print(column, o->text);
    }
}

static void command_print(const struct ctl_command *c)
{
    printf("usage: kvctl [OPTIONS] %s%s%s\n%s: %s\n", c->name,
           c->words[0] != '\0' ? " " : "", c->words, c->name, c->summary);
    if (c->details[0] != '\0') {
        printf("\n%s", c->details);
    }
    if (c->examples[0] != '\0') {
        printf("\nexamples:\n%s", c->examples);
    }
    if (c->options != 0) {
        printf("\noptions:\n");
        options_print(c);
    }
    printf("\noptions for all commands (see: kvctl help):\n ");
    for (const struct help_option *o = NULL; (o = help_option_next(NULL, o)) != NULL;) {
        printf(" --%s", ctl_option_syntax[o->option].name);
    }
    printf("\n");
}

static void overview_print(void)
{
    printf("usage: kvctl [OPTIONS] COMMAND [ARGUMENTS]\n"
           "kvctl reads and writes keys in a kvd cluster and administers the cluster.\n"
           "For the arguments and options of a command, run: kvctl help COMMAND\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (c == ctl_commands || c->section != c[-1].section) {
            printf("\ncommands for %s:\n", c->section);
        }
        printf("  %-10s  %s\n", c->name, c->summary);
    }
    printf("\noptions for all commands:\n");
    options_print(NULL);
    printf("\n%s\nexit status:\n", help_conventions);
    for (int i = CTL_OK; i <= CTL_DATA; i++) {
        printf("  %d  %s\n", i, help_statuses[i]);
    }
}

void help_short_print(void)
{
    printf("usage: kvctl [OPTIONS] COMMAND [ARGUMENTS]\n\n"
           "  kvctl put greeting hello\n"
           "  kvctl get greeting\n"
           "  kvctl range --prefix greet\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (c == ctl_commands || c->section != c[-1].section) {
            printf("\n%s:\n ", c->section);
        }
        printf(" %s", c->name);
    }
    printf("\n\nFor details, run: kvctl help, or kvctl help COMMAND\n");
}

void ctl_help_print(const struct ctl_command *command)
{
    if (command != NULL) {
        command_print(command);
    } else {
        overview_print();
    }
}

/* Prints the help of a topic's first command, and names the others. */
static void topic_print(const char *const *commands)
{
    ctl_help_print(ctl_command_find(commands[0]));
    for (int i = 1; i < HELP_TOPIC_COMMANDS_MAX && commands[i] != NULL; i++) {
        printf("%ssee also: kvctl help %s\n", i == 1 ? "\n" : "", commands[i]);
    }
}

int ctl_help(struct ctl *ctl)
{
    const struct ctl_command *command = NULL;

    if (ctl_has(ctl, CTL_OPT_MAN)) {
        help_man_print();
        return CTL_OK;
    }
    if (ctl->words_count == 1) {
        command = ctl_command_find(ctl->words[0]);
        if (command == NULL) {
            const char *const *topic = help_topic_find(ctl->words[0]);

            if (topic == NULL) {
                return ctl_command_unknown(ctl, NULL, ctl->words[0]);
            }
            topic_print(topic);
            return CTL_OK;
        }
    }
    ctl_help_print(command);
    return CTL_OK;
}

int ctl_version(struct ctl *ctl)
{
    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_set(out, "version", json_string(kv_version()));
        ctl_json_print(out);
    } else {
        printf("kvctl %s\n", kv_version());
    }
    return CTL_OK;
}
