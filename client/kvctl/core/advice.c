/* client/kvctl/core/advice.c - see advice.h. */
#include "client/kvctl/core/advice.h"

#include <ctype.h>
#include <limits.h>
#include <stdlib.h>

#include "client/kvctl/core/context.h"
#include "client/kvctl/core/secret.h"
#include "common/util/shell.h"

enum {
    VALUE_BYTES_MAX = 4 * PATH_MAX, /* Quoted. */
};

enum effect {
    EFFECT_LOCAL,    /* Uses no cluster, or one that its own arguments name. */
    EFFECT_ROTATES,  /* Uses the cluster of its CA, unless options name one. */
    EFFECT_INSPECTS, /* Only shows the state of the cluster. */
    EFFECT_CHANGES,  /* Changes the cluster, runs a program or copies the data. */
    EFFECT_FENCED,   /* Also takes --fence. */
};

/* The first row that matches applies. */
static const struct command_row {
    const char *words;
    enum effect effect;
} command_rows[] = {
    {"put", EFFECT_FENCED},           {"get", EFFECT_INSPECTS},
    {"getset", EFFECT_FENCED},        {"del", EFFECT_FENCED},
    {"touch", EFFECT_FENCED},         {"cas", EFFECT_FENCED},
    {"incr", EFFECT_FENCED},          {"range", EFFECT_INSPECTS},
    {"count", EFFECT_INSPECTS},       {"txn", EFFECT_FENCED},
    {"watch", EFFECT_CHANGES},        {"lock info", EFFECT_INSPECTS},
    {"lock", EFFECT_CHANGES},         {"sem", EFFECT_CHANGES},
    {"election", EFFECT_CHANGES},     {"locks release", EFFECT_CHANGES},
    {"locks", EFFECT_INSPECTS},       {"waits", EFFECT_INSPECTS},
    {"queue push", EFFECT_FENCED},    {"queue list", EFFECT_INSPECTS},
    {"queue dead", EFFECT_INSPECTS},  {"queue", EFFECT_CHANGES},
    {"follow", EFFECT_CHANGES},       {"service list", EFFECT_INSPECTS},
    {"service", EFFECT_CHANGES},      {"cache", EFFECT_CHANGES},
    {"status", EFFECT_INSPECTS},      {"check", EFFECT_INSPECTS},
    {"top", EFFECT_INSPECTS},         {"ping", EFFECT_INSPECTS},
    {"ring", EFFECT_INSPECTS},        {"cluster", EFFECT_CHANGES},
    {"node", EFFECT_CHANGES},         {"group", EFFECT_CHANGES},
    {"moves cancel", EFFECT_CHANGES}, {"moves", EFFECT_INSPECTS},
    {"rescue", EFFECT_LOCAL},         {"user list", EFFECT_INSPECTS},
    {"user can", EFFECT_INSPECTS},    {"user", EFFECT_CHANGES},
    {"login", EFFECT_LOCAL},          {"context", EFFECT_LOCAL},
    {"cert rotate", EFFECT_ROTATES},  {"cert", EFFECT_LOCAL},
    {"audit", EFFECT_INSPECTS},       {"backup list", EFFECT_LOCAL},
    {"backup log", EFFECT_LOCAL},     {"backup verify", EFFECT_LOCAL},
    {"backup", EFFECT_CHANGES},       {"restore", EFFECT_CHANGES},
    {"export", EFFECT_CHANGES},       {"import", EFFECT_FENCED},
    {"bench", EFFECT_CHANGES},        {"demo", EFFECT_LOCAL},
    {"completion", EFFECT_LOCAL},     {"help", EFFECT_LOCAL},
    {"version", EFFECT_LOCAL},        {"history", EFFECT_INSPECTS},
};

/* The commands that take --dry-run. */
static const char *const dry_runs[] = {
    "import",
    "node",
    "group",
    "moves cancel",
    "cluster set-replicas",
    "cluster set-heal",
    "cluster upgrade",
};

static const char program[] = "kvctl ";

static const struct ctl *run;

void advice_set_run(const struct ctl *ctl)
{
    run = ctl;
}

static bool is_word_byte(char c)
{
    return isalnum((unsigned char)c) != 0 || c == '-' || c == '_';
}

static bool begins_with(const char *text, const char *words)
{
    size_t len = strlen(words);

    return strncmp(text, words, len) == 0 && !is_word_byte(text[len]);
}

/* `text` follows "kvctl ". Prose, such as "kvctl cannot", has no row. */
static enum effect effect_of(const char *text)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(command_rows); i++) {
        if (begins_with(text, command_rows[i].words)) {
            return command_rows[i].effect;
        }
    }
    return EFFECT_LOCAL;
}

/* ---- the options of a command ---- */

/* Appends `label`, the quoted value and a space. */
static void value_append(const char *label, const char *value, struct buf *out)
{
    char quoted[VALUE_BYTES_MAX];

    buf_printf(out, "%s%s ", label,
               shell_quote(kv_bytes_str(value), quoted, sizeof quoted));
}

/* Appends nothing if `value` is NULL. */
static void option_append(const char *name, const char *value, struct buf *out)
{
    if (value == NULL) {
        return;
    }
    buf_printf(out, "--%s", name);
    if (ctl_secret_is_bare(value)) { /* It was typed in a file's place. */
        buf_printf(out, " (...) ");
    } else {
        value_append(value[0] == '-' && value[1] != '\0' ? "=" : " ", value, out);
    }
}

/* Appends an option whose value may be a URL. Without its secret, kvctl asks for it. */
static void url_append(const char *name, const char *value, struct buf *out)
{
    struct url url;
    struct buf public;

    if (!ctl_secret_is_in(value)) {
        option_append(name, value, out);
        return;
    }
    buf_init(&public, VALUE_BYTES_MAX);
    if (url_parse(kv_bytes_str(value), &url) == NULL && url.user[0] != '\0') {
        url_print(&url, &public);
    }
    url_wipe(&url);
    if (public.len > 0 && public.error == 0) {
        option_append(name, (const char *)public.data, out);
    } else {
        buf_printf(out, "--%s (...) ", name);
    }
    buf_close(&public);
}

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return value != NULL && value[0] != '\0' ? value : NULL;
}

/* Appends "kvctl " and the variables that ctl_endpoints() and ctl_fence() would use. */
static void variables_append(enum effect effect, struct buf *out)
{
    const char *context = run->values[CTL_OPT_CONTEXT];
    const char *context_variable = context == NULL ? variable("KVCTL_CONTEXT") : NULL;
    const char *endpoints_variable = variable("KVCTL_ENDPOINTS");
    bool has_endpoints = run->values[CTL_OPT_ENDPOINTS] != NULL;

    if (has_endpoints || (context != NULL && strcmp(context, CONTEXT_NONE) != 0)) {
        endpoints_variable = NULL;
    }
    has_endpoints = has_endpoints || endpoints_variable != NULL;
    if (!has_endpoints && context == NULL && context_variable == NULL &&
        variable("KVD_CONF") != NULL) {
        value_append("KVD_CONF=", variable("KVD_CONF"), out);
    }
    /* Unlike the variable, --context conflicts with the endpoints of another cluster,
     * and overrides KVCTL_ENDPOINTS. */
    if (has_endpoints && context_variable != NULL) {
        if (!ctl_secret_is_in(context_variable)) {
            value_append("KVCTL_CONTEXT=", context_variable, out);
        }
        context_variable = NULL;
    }
    buf_printf(out, "%s", program);
    url_append("context", context_variable, out);
    url_append("endpoints", endpoints_variable, out);
    if (effect == EFFECT_FENCED && !ctl_has(run, CTL_OPT_FENCE)) {
        option_append("fence", variable("KVCTL_FENCE"), out);
    }
}

static void typed_append(const char *command, struct buf *out)
{
    enum effect effect = effect_of(command);

    if (effect >= EFFECT_ROTATES) {
        url_append("context", run->values[CTL_OPT_CONTEXT], out);
        option_append("secret-file", run->values[CTL_OPT_SECRET_FILE], out);
        url_append("endpoints", run->values[CTL_OPT_ENDPOINTS], out);
    }
    if (effect == EFFECT_FENCED) {
        option_append("fence", run->values[CTL_OPT_FENCE], out);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(dry_runs); i++) {
        if (ctl_has(run, CTL_OPT_DRY_RUN) && begins_with(command, dry_runs[i])) {
            buf_printf(out, "--dry-run ");
        }
    }
}

void advice_program_append(const char *command, struct buf *out)
{
    enum effect effect = effect_of(command);

    if (run == NULL || effect < EFFECT_INSPECTS) {
        buf_printf(out, "%s", program);
        return;
    }
    variables_append(effect, out);
}

/* Appends "kvctl " with all the options for `command`. */
static void program_complete(const char *command, bool omits_login, bool is_format,
                             struct buf *out)
{
    struct buf words;

    buf_init(&words, out->max);
    advice_program_append(command, &words);
    if (run != NULL) {
        typed_append(command, &words);
    }
    /* The options that name this run's cluster also name its login. */
    if (omits_login && words.len > strlen(program)) {
        buf_reset(&words);
        buf_printf(&words, "%s", program);
        option_append("endpoints", run->endpoints, &words);
    }
    for (size_t i = 0; i < words.len; i++) {
        if (is_format && words.data[i] == '%') {
            buf_append(out, "%", 1);
        }
        buf_append(out, words.data + i, 1);
    }
    if (words.error != 0) {
        out->error = words.error;
    }
    buf_close(&words);
}

/* ---- commands in a text ---- */

/* Returns the length of the quoted part at text[at], or 0 if none begins there. */
static size_t quoted_len(const char *text, size_t at)
{
    const char *end;

    /* An apostrophe follows a letter, and an escaped quote a backslash. */
    if ((text[at] != '"' && text[at] != '\'') ||
        (at > 0 && (is_word_byte(text[at - 1]) || text[at - 1] == '\\'))) {
        return 0;
    }
    end = strchr(text + at + 1, text[at]);
    return end == NULL ? 0 : (size_t)(end + 1 - (text + at));
}

static bool follows(const char *text, size_t at, const char *words)
{
    size_t len = strlen(words);

    return at >= len && strncmp(text + at - len, words, len) == 0;
}

/* Returns true after "on node 2, run: ". The user's endpoints are wrong for such a
 * command, because they lead to the node that cannot execute it. */
static bool is_for_other_machine(const char *text, size_t at)
{
    static const char run_words[] = ", run: ";

    if (!follows(text, at, run_words)) {
        return false;
    }
    at -= strlen(run_words);
    while (at > 0 && isdigit((unsigned char)text[at - 1]) != 0) {
        at--;
    }
    return follows(text, at, " on node ") || follows(text, at, " on a member");
}

/* Returns true for a command that needs more permissions than this run has. */
static bool is_for_admin(const char *text, size_t at)
{
    const char *command = text + at + strlen(program);
    const char *after = command + strcspn(command, " ");

    return follows(text, at, "grant it with: ") || begins_with(after, " as root") ||
           begins_with(after, " as an administrator");
}

static bool begins_command(const char *text, size_t at)
{
    return strncmp(text + at, program, strlen(program)) == 0 &&
           (at == 0 || text[at - 1] == ' ' || text[at - 1] == '(') &&
           !follows(text, at, "usage: ") && !is_for_other_machine(text, at);
}

void advice_complete(const char *text, bool is_format, struct buf *out)
{
    for (size_t at = 0; text[at] != '\0';) {
        if (begins_command(text, at)) {
            program_complete(text + at + strlen(program), is_for_admin(text, at),
                             is_format, out);
            at += strlen(program);
        } else {
            size_t len = KV_MAX(quoted_len(text, at), (size_t)1);

            buf_append(out, text + at, len);
            at += len;
        }
    }
    buf_append(out, "", 1);
}
