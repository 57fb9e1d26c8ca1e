/* client/kvctl/help.c - what kvctl says about itself. */
#include "client/kvctl/help.h"

#include <stdio.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/kvctl.h"
#include "common/util/suggest.h"

enum {
    HELP_COLUMN = 30, /* Where the texts begin. */
};

const struct help_option help_options[CTL_OPTIONS_COUNT] = {
#define CTL_HELP_ROW(bit, name, letter, has_value, help) \
    {name, help, letter, has_value},
    CTL_OPTION_MAP(CTL_HELP_ROW)
#undef CTL_HELP_ROW
};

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

struct kv_bytes help_option_value(const struct help_option *o)
{
    const char *end = o->has_value ? strstr(o->help, "  ") : NULL;

    return kv_bytes(o->help, end == NULL ? 0 : (size_t)(end - o->help));
}

const char *help_option_text(const struct help_option *o)
{
    const char *text = o->help + help_option_value(o).len;

    return text + strspn(text, " ");
}

static void options_print(ctl_bits bits)
{
    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        const struct help_option *o = &help_options[i];

        if (!help_has(bits, i)) {
            continue;
        }
        if (o->letter != 0) {
            printf("  -%c, --%-10s %s\n", o->letter, o->name, o->help);
        } else {
            printf("  --%-14s %s\n", o->name, o->help);
        }
    }
}

void ctl_help_print(const struct ctl_command *command)
{
    if (command != NULL) {
        printf("usage: kvctl [OPTIONS] %s%s%s\n%s: %s\n", command->name,
               command->words[0] != '\0' ? " " : "", command->words, command->name,
               command->help);
        if (command->more[0] != '\0') {
            printf("\n%s", command->more);
        }
        printf("\noptions, before or behind the command:\n");
        options_print(command->options | HELP_GLOBAL);
        return;
    }
    printf("kvctl reads and writes keys of a kvd cluster, and shows how it is.\n\n"
           "  kvctl put greeting hello\n"
           "  kvctl get greeting\n"
           "  kvctl status\n\n"
           "commands (more: kvctl help COMMAND):\n");
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        int len = printf("  %-8s %s", c->name, c->words);

        if (len >= HELP_COLUMN) {
            printf("\n");
            len = 0;
        }
        printf("%*s%s\n", HELP_COLUMN - len, "", c->help);
    }
    printf("\noptions, before or behind the command; -- ends them:\n");
    options_print(HELP_GLOBAL);
    printf(
        "\nWithout endpoints or a context it reads cluster/endpoints beside its build\n"
        "folder, then below the current folder: a local cluster writes its nodes "
        "there.\n"
        "Else the current context counts: kvctl context. Else the node of this "
        "machine,\n"
        "by /etc/kvd/kvd.conf (KVD_CONF).\n\n"
        "exit status:\n"
        "  0 done                          4 certainly not applied\n"
        "  1 not found, condition false    5 outcome unknown, --w not reached\n"
        "  2 wrong usage                   6 not allowed\n"
        "  3 cannot connect                7 data or I/O error\n");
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
                return ctl_command_unknown(ctl->words[0]);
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
