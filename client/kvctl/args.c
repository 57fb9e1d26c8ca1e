/* client/kvctl/args.c - the command line: a command and its options. */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "client/kvctl/auth/commands.h"
#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/secret.h"
#include "client/kvctl/help.h"
#include "client/kvctl/kvctl.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"

enum {
    TIMEOUT_MS_DEFAULT = 5000,
    TIMEOUT_MS_MAX = 7 * 24 * 3600 * 1000,
    WRITE_QUORUM_MAX = 16,
    GROUP_MAX = 1023,
};

/* Of several values for one of these settings, the last counts. Any other option
 * selects or restricts, so dropping a value would change what the command acts on. */
static const ctl_bits settings =
    CTL_BIT(TIMEOUT) | CTL_BIT(OUTPUT) | CTL_BIT(LEVEL) | CTL_BIT(R) | CTL_BIT(W) |
    CTL_BIT(TTL) | CTL_BIT(IDEM_TTL) | CTL_BIT(WAIT) | CTL_BIT(STALE) | CTL_BIT(LEASE) |
    CTL_BIT(TRIES) | CTL_BIT(BACKOFF) | CTL_BIT(EVERY) | CTL_BIT(FLIGHT) |
    CTL_BIT(CLIENTS) | CTL_BIT(RATE) | CTL_BIT(DURATION) | CTL_BIT(WARMUP) |
    CTL_BIT(KEYS) | CTL_BIT(SPREAD) | CTL_BIT(BYTES) | CTL_BIT(ROUTING) |
    CTL_BIT(SEED) | CTL_BIT(SESSION) | CTL_BIT(NODES);

/* An option that cannot be parsed. It is reported when the command is known. */
struct mistake {
    const char *what; /* NULL: none. */
    const char *word; /* For ctl_option_hint(); NULL if `what` has the remedy. */
    bool is_unknown;
};

const struct ctl_command *ctl_command_find(const char *name)
{
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (strcmp(c->name, name) == 0) {
            return c;
        }
    }
    return NULL;
}

/* ---- values of options ---- */

static int format_parse(struct ctl *ctl, const char *text, const char *from)
{
    if (strcasecmp(text, "simple") == 0) {
        ctl->format = CTL_SIMPLE;
    } else if (strcasecmp(text, "json") == 0) {
        ctl->format = CTL_JSON;
    } else if (strcasecmp(text, "table") == 0) {
        ctl->format = CTL_TABLE;
    } else {
        return ctl_fail(CTL_USAGE, "%s \"%s\" is not one of: simple, json, table", from,
                        text);
    }
    return CTL_OK;
}

static int numbers_check(struct ctl *ctl)
{
    uint64_t number = 0;

    if (ctl_has(ctl, CTL_OPT_LIMIT) && ctl->command->run != ctl_user) {
        if (!ctl_number_parse(ctl->values[CTL_OPT_LIMIT], INT_MAX, &number) ||
            number == 0) {
            return ctl_fail(CTL_USAGE,
                            "\"%s\" is not a valid limit; use a positive integer, such "
                            "as: --limit 10",
                            ctl->values[CTL_OPT_LIMIT]);
        }
        ctl->limit = (uint32_t)number;
    }
    if (ctl_has(ctl, CTL_OPT_W) && ctl->command->run != ctl_cluster) {
        if (!ctl_number_parse(ctl->values[CTL_OPT_W], WRITE_QUORUM_MAX, &number) ||
            number == 0) {
            return ctl_fail(
                CTL_USAGE,
                "\"%s\" is not a valid replica count; use 1 to 16, such as: --w 3",
                ctl->values[CTL_OPT_W]);
        }
        ctl->w = (uint32_t)number;
    }
    if (ctl_has(ctl, CTL_OPT_IF_REV) &&
        !ctl_number_parse(ctl->values[CTL_OPT_IF_REV], UINT64_MAX, &ctl->if_rev)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a valid revision; find a key's revision with: "
                        "kvctl get -o json KEY",
                        ctl->values[CTL_OPT_IF_REV]);
    }
    if (ctl_has(ctl, CTL_OPT_GROUP) && ctl->command->run != ctl_follow) {
        if (!ctl_number_parse(ctl->values[CTL_OPT_GROUP], GROUP_MAX, &number)) {
            return ctl_fail(CTL_USAGE,
                            "\"%s\" is not a valid group ID; see: kvctl status",
                            ctl->values[CTL_OPT_GROUP]);
        }
        ctl->group = (uint32_t)number;
    }
    return CTL_OK;
}

/* Checks what was given and takes the environment if nothing was. */
static int values_check(struct ctl *ctl)
{
    const char *env = getenv("KVCTL_OUTPUT");
    char path[PATH_MAX];
    int status = CTL_OK;

    if (ctl_has(ctl, CTL_OPT_OUTPUT)) {
        status = format_parse(ctl, ctl->values[CTL_OPT_OUTPUT], "the output format");
    } else if (env != NULL && env[0] != '\0') {
        status = format_parse(ctl, env, "KVCTL_OUTPUT");
    }
    if (status != CTL_OK) {
        return status;
    }
    if (ctl_has(ctl, CTL_OPT_TOKEN) && access(ctl->values[CTL_OPT_TOKEN], F_OK) != 0 &&
        parse_home(ctl->values[CTL_OPT_TOKEN], getenv("HOME"), path, sizeof path)) {
        ctl->values[CTL_OPT_TOKEN] = ctl_text(ctl, "%s", path);
    }
    ctl->timeout_ms = TIMEOUT_MS_DEFAULT;
    if (ctl_has(ctl, CTL_OPT_TIMEOUT)) {
        ctl->timeout_ms = ctl_time_parse(ctl->values[CTL_OPT_TIMEOUT]);
    }
    if (ctl->timeout_ms == 0 || ctl->timeout_ms > TIMEOUT_MS_MAX) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a valid timeout; use a duration up to 7d, "
                        "such as: --timeout 5s",
                        ctl->values[CTL_OPT_TIMEOUT]);
    }
    return numbers_check(ctl);
}

/* ---- the line ---- */

/* Both: the option's number, -1 when there is none. */
static int option_find(const char *name, size_t len)
{
    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        if (strlen(ctl_option_syntax[i].name) == len &&
            memcmp(ctl_option_syntax[i].name, name, len) == 0) {
            return i;
        }
    }
    return -1;
}

static int letter_find(char letter)
{
    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        if (ctl_option_syntax[i].letter == letter) {
            return i;
        }
    }
    return -1;
}

/* --lease is a flag for put, and takes a duration elsewhere. `command` may be NULL. */
static bool takes_value(int option, const char *command)
{
    return ctl_option_syntax[option].has_value &&
           (option != CTL_OPT_LEASE || command == NULL || strcmp(command, "put") != 0);
}

/* Such an argument is not taken as a value, which must be written as --NAME=VALUE. */
static bool names_option(const char *text)
{
    return text[0] == '-' && text[1] != '\0' &&
           (text[1] == '-' ? option_find(text + 2, strcspn(text + 2, "=")) >= 0
                           : text[2] == '\0' && letter_find(text[1]) >= 0);
}

/* `next` is the following argument, or "". */
static struct mistake option_unknown(struct ctl *ctl, const char *text,
                                     const char *next)
{
    const char *name = text + (text[1] == '-' ? 2 : 1);
    const char *word =
        ctl_text(ctl, "%.*s", (int)KV_MIN(strcspn(name, "="), SUGGEST_BYTES_MAX), name);
    const char *what =
        ctl_text(ctl, "unknown option %.*s%s", (int)(name - text), text, word);

    /* -w is etcdctl's --write-out, unless a number of replicas follows. */
    if (strcmp(word, "w") == 0 && (next[0] < '0' || next[0] > '9')) {
        word = "write-out";
    }
    return (struct mistake){what, word, true};
}

/* An option at argv[*at]; its value may be the next argument. `command` is NULL if the
 * option precedes it. */
static struct mistake option_parse(struct ctl *ctl, const char *command,
                                   struct ctl_line *line, int *at)
{
    char **argv = line->argv;
    const char *text = argv[*at], *next = *at + 1 < line->argc ? argv[*at + 1] : NULL;
    const char *name = text + (text[1] == '-' ? 2 : 1), *wrong = NULL;
    const char *earlier;
    size_t len = strcspn(name, "=");
    int found = option_find(name, len);
    bool is_long = text[1] == '-' || (len > 1 && found >= 0); /* Some write -timeout. */

    if (!is_long) {
        len = 1;
        found = letter_find(name[0]);
    }
    if (found < 0 || (!is_long && found == CTL_OPT_HELP && strcspn(name, "=") > 1)) {
        return option_unknown(ctl, text, next != NULL ? next : "");
    }
    ctl->given |= (ctl_bits)1 << found;
    line->option_at[found] = *at;
    earlier = ctl->values[found];
    if (!takes_value(found, command != NULL ? command : next)) {
        wrong = name[len] != '\0' ? "takes no value" : NULL;
    } else if (name[len] != '\0') {
        ctl->values[found] = name + len + (is_long || name[len] == '=' ? 1 : 0);
    } else if (next == NULL || names_option(next)) {
        wrong = "needs a value";
    } else {
        ctl->values[found] = argv[++*at];
    }
    name = ctl_option_syntax[found].name;
    if (earlier != NULL && (settings >> found & 1) == 0 &&
        strcmp(earlier, ctl->values[found]) != 0) {
        return (struct mistake){
            .what =
                ctl_text(ctl, "option --%s has two values; give it only once", name)};
    }
    return (struct mistake){wrong != NULL ? ctl_text(ctl, "option --%s %s", name, wrong)
                                          : NULL,
                            name, false};
}

/* A lone dash is stdin, a dash and a digit a number. */
static bool is_option(const char *text)
{
    return text[0] == '-' && text[1] != '\0' && !(text[1] >= '0' && text[1] <= '9');
}

static int mistake_report(struct ctl *ctl, const struct ctl_line *line,
                          struct mistake m)
{
    bool is_read =
        ctl->command != NULL && suggest_one_of(ctl->command->name, " get range count ");

    if (m.word == NULL) {
        return ctl_fail(CTL_USAGE, "%s", m.what);
    }
    /* etcdctl reads an old revision with this option. kvd has nothing to suggest. */
    if (is_read && m.is_unknown && suggest_one_of(m.word, " rev revision ")) {
        return ctl_fail(CTL_USAGE,
                        "%s; old revisions cannot be read; to list past changes, "
                        "see: kvctl help history",
                        m.what);
    }
    return ctl_fail(CTL_USAGE, "%s; %s", m.what,
                    ctl_option_hint(ctl, line, m.word, m.is_unknown));
}

static int command_check(struct ctl *ctl, struct ctl_line *line)
{
    const struct ctl_command *command = ctl->command;
    ctl_bits foreign = ctl->given & ~(CTL_OPTIONS_GLOBAL | command->options);

    for (int i = 0; foreign != 0 && i < CTL_OPTIONS_COUNT; i++) {
        if ((foreign & ((ctl_bits)1 << i)) != 0) {
            line->wrong_at = line->option_at[i];
            return ctl_fail(
                CTL_USAGE, "%s has no option --%s; %s", command->name,
                ctl_option_syntax[i].name,
                ctl_option_hint(ctl, line, ctl_option_syntax[i].name, false));
        }
    }
    if (ctl->words_count < command->words_min ||
        ctl->words_count > command->words_max) {
        return ctl_fail(CTL_USAGE, "%s; usage: kvctl %s%s%s",
                        ctl->words_count < command->words_min ? "an argument is missing"
                                                              : "too many arguments",
                        command->name, command->words[0] != '\0' ? " " : "",
                        command->words);
    }
    return CTL_OK;
}

int ctl_args_parse(struct ctl *ctl, int argc, char **argv)
{
    const char *name = NULL;
    struct ctl_line line = {.argc = argc, .argv = argv};
    struct mistake first = {0};
    bool is_ended = false;
    int status;

    ctl->words_ended = -1;
    for (int i = 1; i < argc; i++) {
        if (!is_ended && strcmp(argv[i], "--") == 0) {
            is_ended = true;
            ctl->words_ended = ctl->words_count;
        } else if (!is_ended && is_option(argv[i])) {
            int at = i;
            struct mistake m = option_parse(ctl, name, &line, &i);

            if (first.what == NULL && m.what != NULL) {
                first = m;
                line.wrong_at = at;
            }
        } else if (name == NULL) {
            name = argv[i];
            line.command_at = i;
        } else if (ctl->words_count == CTL_WORDS_MAX) {
            return ctl_fail(CTL_USAGE, "too many arguments; see: kvctl help %s", name);
        } else {
            ctl->words[ctl->words_count++] = argv[i];
        }
    }
    if (first.what != NULL) {
        ctl->command = name == NULL ? NULL : ctl_command_find(name);
        return mistake_report(ctl, &line, first);
    }
    if (ctl_secret_refuse(name) != CTL_OK ||
        ctl_secret_refuse(ctl->values[CTL_OPT_ENDPOINTS]) != CTL_OK ||
        ctl_secret_refuse(ctl->values[CTL_OPT_CONTEXT]) != CTL_OK) {
        return CTL_USAGE;
    }
    if (ctl_has(ctl, CTL_OPT_VERSION)) {
        name = "version";
        ctl->words_count = 0;
    } else if (name == NULL && !ctl_has(ctl, CTL_OPT_HELP)) {
        if (isatty(STDOUT_FILENO)) {
            help_short_print();
        } else {
            ctl_help_print(NULL);
        }
        return ctl_fail(CTL_USAGE, "no command given; try: kvctl status");
    }
    ctl->command = name == NULL ? NULL : ctl_command_find(name);
    if (name != NULL && ctl->command == NULL) {
        return ctl_command_unknown(ctl, &line, name);
    }
    if (ctl_has(ctl, CTL_OPT_HELP)) {
        ctl->words[0] = name;
        ctl->words_count = name != NULL;
        ctl->command = ctl_command_find("help");
        return CTL_OK;
    }
    status = command_check(ctl, &line);
    return status == CTL_OK ? values_check(ctl) : status;
}
