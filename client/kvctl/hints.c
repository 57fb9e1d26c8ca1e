/* client/kvctl/hints.c - suggests what an unknown command or option may have meant.
 *
 * A hint names only what works with the command at hand; tests/e2e/hints.py follows
 * each. */
#include <limits.h>
#include <strings.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/help.h"
#include "client/kvctl/kvctl.h"
#include "common/util/address.h"
#include "common/util/suggest.h"

enum {
    TYPO_EDITS = 2, /* The largest edit distance that counts as a typo. */
};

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

static bool accepts(const struct ctl_command *c, int option)
{
    bool has_own = c != NULL && !suggest_one_of(c->name, with_subcommands);

    return ((CTL_OPTIONS_GLOBAL | (has_own ? c->options : 0)) >> option & 1) != 0;
}

/* etcdctl and Consul take the prefix as an argument, and list it with get. Returns
 * kvctl's form of such a command line, or NULL. */
static const char *prefix_hint(struct ctl *ctl, const char *word)
{
    const char *name = ctl->command->name, *prefix = ctl->values[CTL_OPT_PREFIX];
    bool is_get = strcmp(name, "get") == 0;
    const char *separator, *keys_only = "";

    if (!suggest_one_of(name, " get range count del watch ") ||
        !(suggest_one_of(word, " prefix recurse recursive ") ||
          (is_get && suggest_one_of(word, " keys keys-only limit ")))) {
        return NULL;
    }
    if (prefix == NULL) {
        prefix = ctl->words_count == 1 ? ctl->words[0] : "P";
    }
    separator = prefix[0] == '-' ? "=" : " ";
    if (ctl_has(ctl, CTL_OPT_KEYS_ONLY) && suggest_one_of(name, " get range ")) {
        keys_only = " --keys-only";
    }
    return ctl_text(ctl, "use: kvctl %s --prefix%s%s%s", is_get ? "range" : name,
                    separator, ctl_quoted(ctl, prefix), keys_only);
}

const char *ctl_option_hint(struct ctl *ctl, const char *word, bool is_unknown)
{
    const struct ctl_command *c = ctl->command;
    const char *meant = NULL;
    const char *remark = is_unknown ? " (-- ends the options)" : "";
    int best = INT_MAX;

    if (c != NULL) {
        meant = prefix_hint(ctl, word);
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
