/* client/kvctl/args.c - the command line: commands, options before or behind them,
 * and "did you mean". */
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
#include "common/util/address.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"

enum {
    TIMEOUT_MS_DEFAULT = 5000,
    TIMEOUT_MS_MAX = 7 * 24 * 3600 * 1000,
    TYPO_EDITS = 2, /* So many edits still are. */
    WRITE_QUORUM_MAX = 16,
    GROUP_MAX = 1023,
};

static const ctl_bits options_global = HELP_GLOBAL | CTL_BIT(HELP) | CTL_BIT(VERSION);

/* ---- did you mean ---- */

/* What other stores call our commands, and how ours are written. */
static const struct {
    const char *names; /* With a blank around each. */
    const char *ours;
} command_others[] = {
    {" set add insert store write save create update upsert ", "put KEY VALUE"},
    {" setex psetex expire pexpire lease ", "put --ttl 10s KEY VALUE"},
    {" ttl pttl ", "get -o json KEY (see the field ttl_ms)"},
    {" kv ", "put KEY VALUE, get KEY, del KEY"},
    {" read fetch show cat print find exists getkey ", "get KEY"},
    {" delete rm remove unlink unset erase drop deleterange ", "del KEY"},
    {" deleteall rmr deltree ", "del --prefix P"},
    {" flush flushall flushdb truncate ", "del --range '' ''"},
    {" ls list scan keys dir all getall dump-keys ",
     "range [--prefix P] [--keys-only]"},
    {" dbsize size total ", "count [--prefix P]"},
    {" mget getmulti ", "txn then get A then get B"},
    {" mset putall ", "import FILE"},
    {" setnx putnx ", "cas --absent KEY VALUE"},
    {" compare-and-swap compareandswap cad testandset ", "cas KEY EXPECTED NEW"},
    {" incrby inc increment counter ", "incr KEY [DELTA]"},
    {" decr decrby decrement ", "incr KEY -1"},
    {" multi exec transaction begin ", "txn if ... then ..."},
    {" subscribe psubscribe listen observe tail monitor ", "watch KEY"},
    {" snapshot dump bgsave ", "backup FILE"},
    {" load ", "import FILE"},
    {" doctor ", "check"},
    {" elect leader campaign ", "election NAME"},
    {" semaphore ", "sem NAME N -- COMMAND"},
    {" enqueue lpush rpush xadd ", "queue push NAME VALUE"},
    {" mutex unlock ", "lock NAME -- COMMAND"},
    {" info health ping member members endpoint nodes operator ", "status"},
    {" benchmark perf ", "bench"},
    {" auth signin ", "login kvds://USER@HOST:PORT"},
    {" logout ", "context del NAME"},
    {" acl role users grant passwd ", "user add|allow|secret|list"},
    {" man usage ", "help"},
};

/* Options that other stores have, and ours. */
static const struct {
    const char *names;
    const char *ours;
} option_others[] = {
    {" host port server servers address addr http-addr url hosts node nodes cluster ",
     "endpoints HOST:PORT,..."},
    {" json format write-out writeout print-value-only ", "output json"},
    {" ex px expire expiry lease ", "ttl 10s"},
    {" dial-timeout command-timeout wait-time deadline ", "timeout 5s"},
    {" consistency ", "level LEVEL"},
    {" secret pass askpass auth ", "secret-file FILE"},
    {" user username tls cacert ca ", "endpoints 'kvds://USER@HOST:PORT/?ca=FILE'"},
    {" cert certs-dir tls-dir profile ", "context NAME|DIR/"},
    {" prev-kv ", "prev"},
    {" recurse recursive ", "prefix P"},
};

/* Keeps the name if it is nearer to the word than *best. */
static void nearer(const char *word, const char *name, int *best, const char **out)
{
    int edits = suggest_distance(word, name);

    if (edits <= TYPO_EDITS && edits < *best && edits < (int)strlen(name)) {
        *best = edits;
        *out = name;
    }
}

const struct ctl_command *ctl_command_find(const char *name)
{
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (strcmp(c->name, name) == 0) {
            return c;
        }
    }
    return NULL;
}

int ctl_command_unknown(const char *word)
{
    const char *meant = NULL;
    int best = INT_MAX;
    char host[ADDRESS_HOST_BYTES];
    uint16_t port;

    if (address_parse(kv_bytes_str(word), host, &port) == NULL) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is an address, not a command; pass all endpoints as one "
            "argument: --endpoints HOST:PORT,HOST:PORT",
            word);
    }
    if (strncmp(word, "\xe2\x80\x93", 3) == 0 ||
        strncmp(word, "\xe2\x80\x94", 3) == 0) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" begins with a typographic dash; use two hyphens: --%s",
                        word, word + 3);
    }
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (strcasecmp(c->name, word) == 0) {
            return ctl_fail(CTL_USAGE, "unknown command \"%s\"; use: kvctl %s", word,
                            c->name);
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(command_others); i++) {
        if (suggest_one_of(word, command_others[i].names)) {
            return ctl_fail(CTL_USAGE, "unknown command \"%s\"; use: kvctl %s", word,
                            command_others[i].ours);
        }
    }
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        nearer(word, c->name, &best, &meant);
    }
    if (help_topic_find(word) != NULL) {
        return ctl_fail(CTL_USAGE, "unknown command \"%s\"; see: kvctl help %s", word,
                        help_topic_find(word)[0]);
    }
    if (meant != NULL) {
        return ctl_fail(CTL_USAGE, "unknown command \"%s\"; did you mean: kvctl %s",
                        word, meant);
    }
    return ctl_fail(CTL_USAGE, "unknown command \"%s\"; see: kvctl help", word);
}

/* `name` has len bytes, without the dashes. */
static int unknown_option(const char *name, size_t len)
{
    char word[SUGGEST_BYTES_MAX + 1] = "";
    const char *meant = NULL;
    int best = INT_MAX;

    (void)snprintf(word, sizeof word, "%.*s", (int)KV_MIN(len, SUGGEST_BYTES_MAX),
                   name);
    for (size_t i = 0; i < KV_ARRAY_COUNT(option_others); i++) {
        if (suggest_one_of(word, option_others[i].names)) {
            return ctl_fail(CTL_USAGE, "unknown option --%s; use: --%s", word,
                            option_others[i].ours);
        }
    }
    for (int i = 0; i < CTL_OPTIONS_COUNT; i++) {
        nearer(word, ctl_option_syntax[i].name, &best, &meant);
    }
    if (meant != NULL) {
        return ctl_fail(CTL_USAGE, "unknown option --%s; did you mean: --%s", word,
                        meant);
    }
    return ctl_fail(CTL_USAGE,
                    "unknown option --%s; see: kvctl help (-- ends the options)", word);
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

/* An option at argv[*at]; its value may be the next argument. `command` is NULL if the
 * option precedes it. */
static int option_parse(struct ctl *ctl, const char *command, int argc, char **argv,
                        int *at)
{
    const char *text = argv[*at];
    const char *name = text + (text[1] == '-' ? 2 : 1);
    size_t len = strcspn(name, "=");
    int found = option_find(name, len);
    bool is_long = text[1] == '-' || (len > 1 && found >= 0); /* Some write -timeout. */

    if (!is_long) {
        len = 1;
        found = letter_find(name[0]);
    }
    if (found < 0) {
        return is_long ? unknown_option(name, len)
                       : ctl_fail(CTL_USAGE,
                                  "unknown option %s; see: kvctl help (-- ends the "
                                  "options)",
                                  text);
    }
    ctl->given |= (ctl_bits)1 << found;
    if (!takes_value(found,
                     command == NULL && *at + 1 < argc ? argv[*at + 1] : command)) {
        return name[len] == '\0' ? CTL_OK
                                 : ctl_fail(CTL_USAGE, "option --%s takes no value",
                                            ctl_option_syntax[found].name);
    }
    if (name[len] != '\0') {
        ctl->values[found] = name + len + (is_long || name[len] == '=' ? 1 : 0);
        return CTL_OK;
    }
    if (*at + 1 == argc) {
        return ctl_fail(CTL_USAGE, "option --%s needs a value; see: kvctl help",
                        ctl_option_syntax[found].name);
    }
    ctl->values[found] = argv[++*at];
    return CTL_OK;
}

/* A lone dash is stdin, a dash and a digit a number. */
static bool is_option(const char *text)
{
    return text[0] == '-' && text[1] != '\0' && !(text[1] >= '0' && text[1] <= '9');
}

static int command_check(struct ctl *ctl)
{
    const struct ctl_command *command = ctl->command;
    ctl_bits foreign = ctl->given & ~(options_global | command->options);

    for (int i = 0; foreign != 0 && i < CTL_OPTIONS_COUNT; i++) {
        if ((foreign & ((ctl_bits)1 << i)) != 0) {
            return ctl_fail(CTL_USAGE, "%s has no option --%s; see: kvctl help %s",
                            command->name, ctl_option_syntax[i].name, command->name);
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
    bool is_ended = false;
    int status;

    ctl->words_ended = -1;
    for (int i = 1; i < argc; i++) {
        if (!is_ended && strcmp(argv[i], "--") == 0) {
            is_ended = true;
            ctl->words_ended = ctl->words_count;
        } else if (!is_ended && is_option(argv[i])) {
            status = option_parse(ctl, name, argc, argv, &i);
            if (status != CTL_OK) {
                return status;
            }
        } else if (name == NULL) {
            name = argv[i];
        } else if (ctl->words_count == CTL_WORDS_MAX) {
            return ctl_fail(CTL_USAGE, "too many arguments; see: kvctl help %s", name);
        } else {
            ctl->words[ctl->words_count++] = argv[i];
        }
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
        ctl_help_print(NULL);
        return ctl_fail(CTL_USAGE, "no command given; try: kvctl status");
    }
    ctl->command = name == NULL ? NULL : ctl_command_find(name);
    if (name != NULL && ctl->command == NULL) {
        return ctl_command_unknown(name);
    }
    if (ctl_has(ctl, CTL_OPT_HELP)) {
        ctl->words[0] = name;
        ctl->words_count = name != NULL;
        ctl->command = ctl_command_find("help");
        return CTL_OK;
    }
    status = command_check(ctl);
    return status == CTL_OK ? values_check(ctl) : status;
}
