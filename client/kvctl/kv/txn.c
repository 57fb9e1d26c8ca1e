/* client/kvctl/kv/txn.c - the command txn: a transaction word by word. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/kv/commands.h"

enum {
    TXN_ITEMS_MAX = 128, /* Of each list. */
    TXN_PATH_BYTES = 96,
};

/* The words on their way into lists. */
struct parse {
    const char *const *words;
    int words_count;
    int at; /* The next word. */
    struct kv_compare compares[TXN_ITEMS_MAX];
    struct kv_txn_op ops[2][TXN_ITEMS_MAX];
    size_t compares_count;
    size_t ops_count[2];
};

static const struct verb_row {
    const char *name;
    enum kv_op op;
    int words; /* Behind the name. */
} verb_rows[] = {
    {"get", KV_OP_GET, 1},   {"put", KV_OP_PUT, 2},     {"del", KV_OP_DEL, 1},
    {"incr", KV_OP_INCR, 2}, {"range", KV_OP_RANGE, 2}, {"add", KV_OP_ADD, 2},
};

static const char *const test_names[] = {"=", "!=", "<", ">", "<=", ">="};

/* The words from here on, when there are so many. NULL after a message otherwise. */
static const char *const *take(struct parse *p, int count, const char *what)
{
    const char *const *words = p->words + p->at;

    if (p->words_count - p->at < count) {
        (void)ctl_fail(
            CTL_USAGE,
            "txn: too few arguments for %s (expected %d); see: kvctl help txn", what,
            count);
        return NULL;
    }
    p->at += count;
    return words;
}

static bool number_read(const char *text, bool is_signed, int64_t *out)
{
    char *end = NULL;

    errno = 0;
    *out = strtoll(text, &end, 10);
    return end != text && *end == '\0' && errno == 0 && (is_signed || *out >= 0);
}

static int parse_compare(struct parse *p)
{
    struct kv_compare *c = &p->compares[p->compares_count];
    const char *const *w = take(p, 4, "if");
    int64_t rev;
    size_t test = 0;

    if (w == NULL) {
        return CTL_USAGE;
    }
    if (p->compares_count == TXN_ITEMS_MAX) {
        return ctl_fail(CTL_USAGE, "txn: more than %d comparisons", TXN_ITEMS_MAX);
    }
    while (test < KV_ARRAY_COUNT(test_names) && strcmp(w[2], test_names[test]) != 0) {
        test++;
    }
    if (test == KV_ARRAY_COUNT(test_names)) {
        return ctl_fail(
            CTL_USAGE,
            "txn: unknown operator \"%s\"; use one of: = != < > <= >=", w[2]);
    }
    p->compares_count++;
    c->test = (enum kv_test)test;
    c->key = kv_str(w[1]);
    if (strcmp(w[0], "value") == 0) {
        c->what = KV_WHAT_VALUE;
        c->value = kv_str(w[3]);
    } else if (strcmp(w[0], "number") == 0 && number_read(w[3], true, &rev)) {
        *c = kv_compare_number(c->key, c->test, rev);
    } else if (strcmp(w[0], "rev") == 0 && number_read(w[3], false, &rev)) {
        c->what = KV_WHAT_REV;
        c->rev = (uint64_t)rev;
    } else if (strcmp(w[0], "exists") == 0 &&
               (strcmp(w[3], "true") == 0 || strcmp(w[3], "false") == 0)) {
        c->what = KV_WHAT_EXISTS;
        c->exists = w[3][0] == 't';
    } else if (strcmp(w[0], "lease") == 0 && number_read(w[3], false, &rev)) {
        c->what = KV_WHAT_LEASE;
        c->rev = (uint64_t)rev;
    } else if (strcmp(w[0], "lock") == 0 && number_read(w[3], false, &rev) && rev > 0) {
        c->what = KV_WHAT_LOCK;
        c->rev = (uint64_t)rev;
    } else {
        return ctl_fail(
            CTL_USAGE,
            "txn: invalid comparison \"if %s KEY %s %s\"; use one of: value KEY OP "
            "VALUE, number KEY OP INTEGER, rev KEY OP N, exists KEY = true|false, lock "
            "NAME = TOKEN, lease KEY OP MS",
            w[0], w[2], w[3]);
    }
    return CTL_OK;
}

/* Parses `ttl TIME` after a put, add or incr, `lease` after a put, and `ttl never`
 * after an incr. */
static int parse_ttl(struct parse *p, struct kv_txn_op *op)
{
    const char *const *w;

    if (p->at < p->words_count && op->op == KV_OP_PUT &&
        strcmp(p->words[p->at], "lease") == 0) {
        op->limit = KV_TXN_LEASE;
        p->at++;
        return CTL_OK;
    }
    if (p->at >= p->words_count || strcmp(p->words[p->at], "ttl") != 0) {
        return CTL_OK;
    }
    w = take(p, 2, "\"ttl TIME\"");
    if (w == NULL) {
        return CTL_USAGE;
    }
    if (op->op == KV_OP_INCR && strcmp(w[1], "never") == 0) {
        op->limit = KV_TXN_SET_TTL;
        return CTL_OK;
    }
    op->ttl_ms = ctl_time_parse(w[1]);
    return op->ttl_ms > 0
               ? CTL_OK
               : ctl_fail(
                     CTL_USAGE,
                     "txn: ttl takes a duration of at most 30d; for example: ttl 10s");
}

static int parse_op(struct parse *p, int list)
{
    struct kv_txn_op *op = &p->ops[list][p->ops_count[list]];
    const char *const *name = take(p, 1, list == 0 ? "then" : "else");
    const struct verb_row *row = NULL;
    const char *const *w;

    if (name == NULL) {
        return CTL_USAGE;
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(verb_rows); i++) {
        row = strcmp(name[0], verb_rows[i].name) == 0 ? &verb_rows[i] : row;
    }
    if (row == NULL) {
        return ctl_fail(
            CTL_USAGE,
            "txn: unknown operation \"%s\"; use one of: get put del incr range add",
            name[0]);
    }
    w = take(p, row->words, row->name);
    if (w == NULL) {
        return CTL_USAGE;
    }
    if (p->ops_count[list] == TXN_ITEMS_MAX) {
        return ctl_fail(CTL_USAGE, "txn: more than %d operations", TXN_ITEMS_MAX);
    }
    p->ops_count[list]++;
    op->op = row->op;
    op->key = kv_str(w[0]);
    if (row->op == KV_OP_PUT || row->op == KV_OP_ADD || row->op == KV_OP_RANGE) {
        op->value = kv_str(w[1]);
        return row->op != KV_OP_RANGE ? parse_ttl(p, op) : CTL_OK;
    }
    if (row->op == KV_OP_INCR && !number_read(w[1], true, &op->delta)) {
        return ctl_fail(CTL_USAGE, "txn: \"%s\" is not a 64-bit integer", w[1]);
    }
    if (row->op == KV_OP_INCR) {
        return parse_ttl(p, op);
    }
    return CTL_OK;
}

static int parse_words(struct parse *p)
{
    int status = CTL_OK;

    while (status == CTL_OK && p->at < p->words_count) {
        const char *word = p->words[p->at++];

        if (strcmp(word, "if") == 0) {
            status = parse_compare(p);
        } else if (strcmp(word, "then") == 0 || strcmp(word, "else") == 0) {
            status = parse_op(p, word[0] == 'e');
        } else {
            status = ctl_fail(
                CTL_USAGE,
                "txn: expected if, then or else, but found \"%s\"; see: kvctl help txn",
                word);
        }
    }
    return status;
}

int ctl_txn_parse(struct arena *arena, const char *const *words, int count,
                  struct kv_txn *out)
{
    struct parse *p = arena_zalloc(arena, sizeof *p);
    int status;

    if (p == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    p->words = words;
    p->words_count = count;
    status = parse_words(p);
    if (status == CTL_OK) {
        *out = (struct kv_txn){
            .compares = p->compares,
            .then = p->ops[0],
            .otherwise = p->ops[1],
            .compares_count = p->compares_count,
            .then_count = p->ops_count[0],
            .otherwise_count = p->ops_count[1],
        };
    }
    return status;
}

/* ---- what comes out ---- */

static json_t *json_items(const struct kv_txn_result *r)
{
    json_t *out = json_array();

    for (size_t i = 0; i < r->items_count; i++) {
        json_t *item = json_object();

        ctl_json_bytes(item, "key", r->items[i].key);
        ctl_json_bytes(item, "value", r->items[i].value);
        ctl_json_set(item, "rev", json_integer((json_int_t)r->items[i].rev));
        (void)json_array_append_new(out, item);
    }
    return out;
}

static json_t *json_one(const struct kv_txn_op *op, const struct kv_txn_result *r)
{
    json_t *out = json_object();

    ctl_json_bytes(out, "key", op->op == KV_OP_ADD ? r->value : op->key);
    if (op->op == KV_OP_RANGE) {
        ctl_json_set(out, "items", json_items(r));
        ctl_json_set(out, "more", json_boolean(r->more));
        return out;
    }
    ctl_json_set(out, "rev", json_integer((json_int_t)r->rev));
    if (op->op == KV_OP_GET) {
        ctl_json_set(out, "found", json_boolean(r->found));
        ctl_json_bytes(out, "value", r->value);
    } else if (op->op == KV_OP_DEL) {
        ctl_json_set(out, "deleted", json_boolean(r->deleted));
    } else if (op->op == KV_OP_INCR) {
        ctl_json_set(out, "value", json_integer(r->number));
    }
    return out;
}

/* One line: a value, what happened, or a range's rows one below the other. */
static void print_one(const struct kv_txn_op *op, const struct kv_txn_result *r)
{
    switch (op->op) {
    case KV_OP_GET:
        if (r->found) {
            ctl_print_escaped(r->value);
            (void)fputc('\n', stdout);
        } else {
            (void)puts("(not found)");
        }
        return;
    case KV_OP_ADD:
        ctl_print_escaped(r->value);
        (void)fputc('\n', stdout);
        return;
    case KV_OP_DEL:
        (void)puts(r->deleted ? "deleted" : "(not found)");
        return;
    case KV_OP_INCR:
        printf("%lld\n", (long long)r->number);
        return;
    case KV_OP_RANGE:
        for (size_t i = 0; i < r->items_count; i++) {
            ctl_print_escaped(r->items[i].key);
            (void)fputc('\t', stdout);
            ctl_print_escaped(r->items[i].value);
            (void)fputc('\n', stdout);
        }
        if (r->more) {
            (void)puts("(more)");
        }
        return;
    default:
        (void)puts("OK");
        return;
    }
}

/* What only a transaction over groups has. */
static void json_groups(json_t *object, const struct kv_result *r)
{
    json_t *ats = json_array();

    for (size_t i = 0; i < r->ats_count; i++) {
        (void)json_array_append_new(ats, ctl_json_at(&r->ats[i]));
    }
    ctl_json_set(object, "ats", ats);
    ctl_json_set(object, "tries", json_integer(r->tries));
    ctl_json_set(object, "waited_ms", json_integer(r->waited_ms));
}

/* The same for --explain. `decided` is the first group, which stores the outcome. */
static void explain_groups(const struct kv_result *r)
{
    (void)fflush(stdout);
    (void)fprintf(stderr, "groups=%zu decided=%u rev=", r->ats_count, r->at.group);
    for (size_t i = 0; i < r->ats_count; i++) {
        (void)fprintf(stderr, "%s%llu", i > 0 ? "," : "",
                      (unsigned long long)r->ats[i].rev);
    }
    (void)fprintf(stderr, " tries=%u waited=%ums\n", r->tries, r->waited_ms);
}

static void print_result(struct ctl *ctl, const struct kv_txn *txn,
                         const struct kv_result *r)
{
    const struct kv_txn_op *ops = r->succeeded ? txn->then : txn->otherwise;
    json_t *object;
    json_t *list;

    if (ctl->format != CTL_JSON) {
        for (size_t i = 0; i < r->results_count; i++) {
            print_one(&ops[i], &r->results[i]);
        }
        return;
    }
    object = json_object();
    list = json_array();
    for (size_t i = 0; i < r->results_count; i++) {
        (void)json_array_append_new(list, json_one(&ops[i], &r->results[i]));
    }
    ctl_json_set(object, "succeeded", json_boolean(r->succeeded));
    ctl_json_set(object, "rev", json_integer((json_int_t)r->rev));
    ctl_json_set(object, "at", ctl_json_at(&r->at));
    ctl_json_set(object, "results", list);
    if (r->repeated) {
        ctl_json_set(object, "repeated", json_true());
    }
    if (r->replicas > 0) {
        ctl_json_set(object, "replicas", json_integer(r->replicas));
    }
    if (r->ats_count > 1) {
        json_groups(object, r);
    }
    ctl_json_print(object);
}

/* Returns true for decimal text such as "30", "-7" or "9.50". */
static bool looks_numeric(const char *text)
{
    text += text[0] == '-' || text[0] == '+';
    return text[strspn(text, "0123456789.")] == '\0' &&
           strpbrk(text, "0123456789") != NULL;
}

/* Warns of each compare that orders a number bytewise. The operands are words of the
 * command line, so they end with a NUL. */
static void bytewise_warn(struct ctl *ctl, const struct kv_txn *txn)
{
    for (size_t i = 0; i < txn->compares_count; i++) {
        const struct kv_compare *c = &txn->compares[i];

        if (c->what == KV_WHAT_VALUE && c->test >= KV_TEST_LT &&
            looks_numeric(c->value.data)) {
            ctl_say("warning: \"if value\" compares bytes, so 9 is greater than 30; to "
                    "compare integers, use: if number %s %s %s",
                    ctl_quoted(ctl, c->key.data), ctl_quoted(ctl, test_names[c->test]),
                    strchr(c->value.data, '.') == NULL ? (const char *)c->value.data
                                                       : "INTEGER");
        }
    }
}

/* ---- --at-end ---- */

static bool write_all(int file, struct kv_view bytes)
{
    size_t written = 0;

    while (written < bytes.len) {
        ssize_t len =
            write(file, (const char *)bytes.data + written, bytes.len - written);

        if (len <= 0) {
            return false;
        }
        written += (size_t)len;
    }
    return true;
}

/* The file that KVCTL_AT_END names; -1: there is none. */
static int notes_open(void)
{
    const char *text = getenv("KVCTL_AT_END");
    unsigned long long parts[3] = {0};
    char path[TXN_PATH_BYTES];
    struct stat st;

    for (size_t i = 0; text != NULL && i < KV_ARRAY_COUNT(parts); i++) {
        char *end = NULL;

        parts[i] = strtoull(text, &end, 10);
        text = *end == ':' ? end + 1 : NULL;
    }
    (void)snprintf(path, sizeof path, "/proc/%llu/fd/%llu", parts[0], parts[1]);
    return stat(path, &st) == 0 && st.st_ino == parts[2] && S_ISREG(st.st_mode) &&
                   st.st_nlink == 0
               ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC)
               : -1;
}

/* Passes the arguments to the worker. coord/job_run.c has the file's format. */
static int at_end_note(struct ctl *ctl)
{
    size_t len = 0;
    char *bytes;
    bool is_written;
    int file;

    for (int i = 0; i < ctl->words_count; i++) {
        len += strlen(ctl->words[i]) + 1;
    }
    bytes = arena_alloc(&ctl->arena, len);
    if (bytes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    for (size_t i = 0, at = 0; at < len; at += strlen(ctl->words[i++]) + 1) {
        memcpy(bytes + at, ctl->words[i], strlen(ctl->words[i]) + 1);
    }
    file = notes_open();
    if (file < 0) {
        return ctl_fail(
            CTL_USAGE,
            "--at-end works only within a command run by kvctl queue work or kvctl "
            "follow; see: kvctl help queue");
    }
    is_written = write_all(file, kv_mem(bytes, len));
    (void)close(file);
    return is_written ? CTL_OK
                      : ctl_fail(CTL_DATA, "cannot pass the transaction to the worker");
}

static bool has_lease(const struct kv_txn_op *ops, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (ops[i].limit == KV_TXN_LEASE) {
            return true;
        }
    }
    return false;
}

/* --at-end: the job's worker carries it out. */
static int txn_note(struct ctl *ctl, const struct kv_txn *txn)
{
    if (txn->otherwise_count > 0 ||
        (ctl->given & ctl->command->options) != CTL_BIT(AT_END)) {
        return ctl_fail(
            CTL_USAGE,
            "txn --at-end accepts neither else nor other options; a false comparison "
            "fails the job's attempt");
    }
    return has_lease(txn->then, txn->then_count)
               ? ctl_fail(CTL_USAGE, "txn --at-end cannot write leased keys; use a TTL")
               : at_end_note(ctl);
}

int ctl_txn(struct ctl *ctl)
{
    const struct kv_result *r;
    struct kv_txn txn = {0};
    struct kv_extension extension = {0};
    struct kv_request request =
        ctl_has(ctl, CTL_OPT_ONE_SLOT) ? kv_transact_one_slot(&txn) : kv_transact(&txn);
    int status = ctl_txn_parse(&ctl->arena, ctl->words, ctl->words_count, &txn);

    bytewise_warn(ctl, &txn);
    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_AT_END)) {
        return txn_note(ctl, &txn);
    }
    if (has_lease(txn.then, txn.then_count) ||
        has_lease(txn.otherwise, txn.otherwise_count)) {
        status = ctl_lease(ctl, &extension);
        request = kv_extend(request, &extension, sizeof extension);
    }
    status = status == CTL_OK ? ctl_call(ctl, request, &r) : status;
    if (status != CTL_OK) {
        return status;
    }
    if (r->results_count != (r->succeeded ? txn.then_count : txn.otherwise_count)) {
        status =
            ctl_fail(CTL_DATA,
                     "the node returned a wrong number of results for the transaction");
    } else {
        if (r->repeated) {
            (void)ctl_fail(CTL_OK,
                           "an earlier attempt has already applied the transaction");
        }
        print_result(ctl, &txn, r);
        status = r->succeeded ? CTL_OK : CTL_NO;
    }
    if (r->ats_count > 1 && ctl_has(ctl, CTL_OPT_EXPLAIN)) {
        explain_groups(r);
    }
    kv_result_free(r);
    return status;
}
