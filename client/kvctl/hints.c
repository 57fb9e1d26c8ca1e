/* client/kvctl/hints.c - suggests what an unknown command or option may have meant.
 *
 * A hint names only what works with the command at hand; tests/e2e/hints.py follows
 * each. A suggested command is the typed one with the wrong words replaced. It keeps
 * every other option, also an unknown one, because any of them may restrict it. */
#include <limits.h>
#include <strings.h>

#include "client/kvctl/core/advice.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/secret.h"
#include "client/kvctl/help.h"
#include "client/kvctl/kvctl.h"
#include "common/util/address.h"
#include "common/util/suggest.h"

enum {
    TYPO_EDITS = 2, /* The largest edit distance that counts as a typo. */
    LINE_BYTES_MAX = CTL_MESSAGE_BYTES / 2,
};

/* What other stores call our commands, and how ours are written. */
static const struct other_command {
    const char *names; /* With a blank around each. */
    const char *ours;
    const char *arguments;
    bool keeps_arguments; /* Typed arguments mean the same to our command. */
} command_others[] = {
    {" set store write save upsert ", "put", "KEY VALUE", true},
    {" add insert create update ", "put", "KEY VALUE", false},
    {" setex psetex lease ", "put", "--ttl 10s KEY VALUE", false},
    {" expire pexpire ", "touch", "KEY 10s", false},
    {" ttl pttl ", "get", "-o json KEY (see the field ttl_ms)", false},
    {" kv ", "put", "KEY VALUE, get KEY, del KEY", false},
    {" read fetch show cat print find exists getkey ", "get", "KEY", true},
    {" delete rm remove unlink unset erase drop deleterange ", "del", "KEY", true},
    {" deleteall rmr deltree ", "del", "--prefix P", false},
    {" flush flushall flushdb truncate ", "del", "--range '' ''", false},
    {" ls list scan keys dir all getall dump-keys ", "range",
     "[--prefix P] [--keys-only]", false},
    {" dbsize size total ", "count", "[--prefix P]", false},
    {" mget getmulti ", "txn", "then get A then get B", false},
    {" mset putall ", "import", "FILE", false},
    {" setnx putnx ", "cas", "--absent KEY VALUE", false},
    {" compare-and-swap compareandswap cad testandset ", "cas", "KEY EXPECTED NEW",
     false},
    {" incrby inc increment counter ", "incr", "KEY [DELTA]", true},
    {" decr decrby decrement ", "incr", "KEY -1", false},
    {" multi exec transaction begin ", "txn", "if ... then ...", false},
    {" subscribe psubscribe listen observe tail monitor ", "watch", "KEY", false},
    {" revisions versions changes undelete ", "history", "KEY", false},
    {" snapshot dump bgsave ", "backup", "FILE", false},
    {" load ", "import", "FILE", true},
    {" doctor ", "check", "", false},
    {" elect leader campaign ", "election", "NAME", false},
    {" semaphore ", "sem", "NAME N -- COMMAND", false},
    {" enqueue lpush rpush xadd ", "queue push", "NAME VALUE", false},
    {" mutex ", "lock", "NAME -- COMMAND", false},
    {" unlock ", "locks release", "NAME TOKEN", false},
    {" info health ping member members endpoint nodes operator ", "status", "", false},
    {" benchmark perf ", "bench", "", false},
    {" auth signin ", "login", "kvds://USER@HOST:PORT", false},
    {" logout ", "context", "del NAME", false},
    {" acl role users grant passwd ", "user", "add|allow|secret|list", false},
    {" man usage ", "help", "", false},
};

/* Options that other stores have, and ours with a sample value. */
static const struct {
    const char *names;
    enum ctl_option option;
    const char *value;
} option_others[] = {
    {" host port server servers address addr http-addr url hosts node nodes cluster ",
     CTL_OPT_ENDPOINTS, " HOST:PORT,..."},
    {" json format write-out writeout ", CTL_OPT_OUTPUT, " json"},
    {" print-value-only ", CTL_OPT_RAW, ""},
    {" ex px expire expiry ", CTL_OPT_TTL, " 10s"},
    {" dial-timeout command-timeout wait-time deadline ", CTL_OPT_TIMEOUT, " 5s"},
    {" consistency ", CTL_OPT_LEVEL, " LEVEL"},
    {" secret pass askpass auth ", CTL_OPT_SECRET_FILE, " FILE"},
    {" user username tls cacert ca ", CTL_OPT_ENDPOINTS,
     " 'kvds://USER@HOST:PORT/?ca=FILE'"},
    {" cert certs-dir tls-dir profile ", CTL_OPT_CONTEXT, " NAME|DIR/"},
    {" prev-kv ", CTL_OPT_PREV, ""},
    {" recurse recursive ", CTL_OPT_PREFIX, " P"},
};

/* The options of these commands differ between their subcommands. */
static const char with_subcommands[] =
    " audit backup cert cluster group node queue service user ";

/* Keeps the name if it is nearer to the word than *best. */
static void nearer(const char *word, const char *name, int *best, const char **out)
{
    int edits = suggest_distance(word, name);

    if (edits <= TYPO_EDITS && edits < *best && edits < (int)strlen(name)) {
        *best = edits;
        *out = name;
    }
}

/* ---- the typed line, corrected ---- */

/* What to change in the typed line. */
struct correction {
    const char *command;      /* Replaces the typed command. */
    const char *arguments;    /* Follow the command; quoted already. May be NULL. */
    bool drops_words;         /* All typed arguments are left out, except options. */
    const char *dropped_word; /* An element of argv to leave out, or NULL. */
    int dropped_at;           /* The position of an option to leave out, or 0. */
};

static bool is_dropped(const struct ctl *ctl, const struct ctl_line *line,
                       const struct correction *c, int at)
{
    for (int i = 0; c->drops_words && i < ctl->words_count; i++) {
        if (ctl->words[i] == line->argv[at]) {
            return true;
        }
    }
    return at == c->dropped_at || line->argv[at] == c->dropped_word;
}

/* Messages end up in logs, so a hint does not repeat a secret, also not one in an
 * option of another store. */
static bool may_be_secret(struct ctl *ctl, const struct ctl_line *line, int at)
{
    const char *typed = line->argv[at];
    bool has_own_value = typed[0] == '-' && strchr(typed, '=') != NULL;
    const char *option = has_own_value ? typed : line->argv[at - 1];
    const char *name = option + strspn(option, "-");

    name = ctl_text(ctl, "%.*s", (int)strcspn(name, "="), name);
    if (option[0] != '-' || (!has_own_value && strchr(option, '=') != NULL)) {
        name = "";
    }
    /* Consul's -token is a secret, but kvctl's --token names a file. */
    if (suggest_one_of(name, " user password pass secret auth a ") ||
        (strcmp(name, "token") == 0 && option[1] != '-') || ctl_secret_is_bare(typed)) {
        return true;
    }
    /* A key such as user:ann@example.com has the form of a URL without its scheme. */
    return ctl_secret_is_in(typed) &&
           (strstr(typed, "://") != NULL ||
            suggest_one_of(name, " endpoint endpoints context "));
}

/* Without a `line`, returns only the command and arguments of the correction. */
static const char *line_correct(struct ctl *ctl, const struct ctl_line *line,
                                struct correction c)
{
    const char *command = c.command, *text;
    struct buf out;

    if (c.arguments != NULL && c.arguments[0] != '\0') {
        command = ctl_text(ctl, "%s %s", command, c.arguments);
    }
    if (line == NULL) {
        return ctl_advice(ctl, ctl_text(ctl, "kvctl %s", command));
    }
    buf_init(&out, LINE_BYTES_MAX);
    if (!c.drops_words && ctl->words_count > 0) {
        advice_program_append(ctl_text(ctl, "%s %s", c.command, ctl->words[0]), &out);
    } else {
        advice_program_append(c.command, &out);
    }
    for (int i = 1; i < line->argc; i++) {
        const char *typed = line->argv[i];

        if (i == line->command_at) {
            buf_printf(&out, "%s ", command);
        } else if (is_dropped(ctl, line, &c, i)) {
            continue;
        } else if (may_be_secret(ctl, line, i)) {
            buf_printf(&out, "(...) ");
        } else {
            buf_printf(&out, "%s ", ctl_quoted(ctl, typed));
        }
    }
    if (out.error == 0) {
        text = ctl_text(ctl, "%.*s", (int)out.len - 1, (const char *)out.data);
    } else {
        text = ctl_text(ctl, "kvctl help %.*s", (int)strcspn(command, " "), command);
    }
    buf_close(&out);
    return text;
}

static const char *line_rename(struct ctl *ctl, const struct ctl_line *line,
                               const char *name)
{
    return line_correct(ctl, line, (struct correction){.command = name});
}

static const char *line_translate(struct ctl *ctl, const struct ctl_line *line,
                                  const struct other_command *other)
{
    struct correction c = {
        .command = other->ours, .arguments = other->arguments, .drops_words = true};

    if (line != NULL && other->keeps_arguments &&
        (ctl->words_count > 0 || ctl_has(ctl, CTL_OPT_PREFIX))) {
        return line_rename(ctl, line, other->ours);
    }
    /* Whoever names a part of the keys does not mean all of them. */
    if (line != NULL && strcmp(other->ours, "del") == 0) {
        if (ctl_has(ctl, CTL_OPT_PREFIX)) {
            c.arguments = NULL;
        } else if (ctl->words_count > 0) {
            c.arguments = "--prefix P";
        }
    }
    return line_correct(ctl, line, c);
}

/* ---- commands ---- */

int ctl_command_unknown(struct ctl *ctl, const struct ctl_line *line, const char *word)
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
    if (suggest_one_of(word, " partition heal ")) {
        return ctl_fail(CTL_USAGE,
                        "unknown command \"%s\"; for a local cluster, use: make "
                        "partition NODE=1, and make heal",
                        word);
    }
    if (strncmp(word, "\xe2\x80\x93", 3) == 0 ||
        strncmp(word, "\xe2\x80\x94", 3) == 0) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" begins with a typographic dash; use two hyphens: --%s",
                        word, word + 3);
    }
    /* Exact names, ours and those of other stores, go before guesses at a typo. */
    for (const struct ctl_command *c = ctl_commands; c->name != NULL; c++) {
        if (strcasecmp(c->name, word) == 0) {
            return ctl_fail(CTL_USAGE, "unknown command \"%s\"; use: %s", word,
                            line_rename(ctl, line, c->name));
        }
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(command_others); i++) {
        if (suggest_one_of(word, command_others[i].names)) {
            return ctl_fail(CTL_USAGE, "unknown command \"%s\"; use: %s", word,
                            line_translate(ctl, line, &command_others[i]));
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
        return ctl_fail(CTL_USAGE, "unknown command \"%s\"; did you mean: %s", word,
                        line_rename(ctl, line, meant));
    }
    return ctl_fail(CTL_USAGE, "unknown command \"%s\"; see: kvctl help", word);
}

/* ---- options ---- */

static bool accepts(const struct ctl_command *c, int option)
{
    bool has_own = c != NULL && !suggest_one_of(c->name, with_subcommands);

    return ((CTL_OPTIONS_GLOBAL | (has_own ? c->options : 0)) >> option & 1) != 0;
}

/* etcdctl and Consul take the prefix as an argument, and list it with get. Returns
 * kvctl's form of such a command line, or NULL. */
static const char *prefix_hint(struct ctl *ctl, const struct ctl_line *line,
                               const char *word)
{
    const char *name = ctl->command->name;
    bool is_get = strcmp(name, "get") == 0;
    bool is_keys = is_get && strcmp(word, "keys") == 0;
    int keys_count = ctl->words_ended > 0 ? ctl->words_ended : ctl->words_count;
    struct correction c = {.command = is_get ? "range" : name};

    if (!suggest_one_of(name, " get range count del watch history ") ||
        !(suggest_one_of(word, " prefix recurse recursive ") ||
          (is_get && suggest_one_of(word, " keys keys-only limit ")))) {
        return NULL;
    }
    if (is_keys || suggest_one_of(word, " recurse recursive ") ||
        (strcmp(word, "prefix") == 0 && ctl->values[CTL_OPT_PREFIX] == NULL)) {
        c.dropped_at = line->wrong_at;
    }
    if (is_keys && ctl->values[CTL_OPT_KEYS] != NULL) {
        /* Consul's -keys has no value, so what follows it is the prefix. */
        c.dropped_word = ctl->values[CTL_OPT_KEYS];
    } else if (keys_count == 1) {
        c.dropped_word = ctl->words[0];
    }
    if (ctl->values[CTL_OPT_PREFIX] != NULL) {
        c.dropped_word = NULL;
    } else {
        c.arguments = ctl_option_text(ctl, "prefix",
                                      c.dropped_word != NULL ? c.dropped_word : "P");
    }
    if (is_keys) {
        c.command = "range --keys-only";
    }
    return ctl_text(ctl, "use: %s", line_correct(ctl, line, c));
}

const char *ctl_option_hint(struct ctl *ctl, const struct ctl_line *line,
                            const char *word, bool is_unknown)
{
    const struct ctl_command *c = ctl->command;
    const char *meant = NULL;
    const char *remark = is_unknown ? " (-- ends the options)" : "";
    int best = INT_MAX;

    if (c != NULL) {
        meant = prefix_hint(ctl, line, word);
    }
    if (meant != NULL) {
        return meant;
    }
    for (size_t i = 0; is_unknown && i < KV_ARRAY_COUNT(option_others); i++) {
        enum ctl_option option = option_others[i].option;

        if (!suggest_one_of(word, option_others[i].names)) {
            continue;
        }
        if (accepts(c, (int)option)) {
            return ctl_text(ctl, "use: --%s%s", ctl_option_syntax[option].name,
                            option_others[i].value);
        }
        best = 0; /* It is no typo. */
    }
    for (int i = 0; is_unknown && i < CTL_OPTIONS_COUNT; i++) {
        if (accepts(c, i)) {
            nearer(word, ctl_option_syntax[i].name, &best, &meant);
        }
    }
    if (meant != NULL) {
        return ctl_text(ctl, "did you mean: --%s", meant);
    }
    if (c == NULL) {
        return ctl_text(ctl, "see: kvctl help%s", remark);
    }
    return ctl_text(ctl, "see: kvctl help %s%s", c->name, remark);
}
