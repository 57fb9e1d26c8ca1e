/* client/kvctl/kv/kv.c - the commands on one key: put get getset del cas touch
 * incr. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/kv/commands.h"

enum {
    VALUE_BYTES_MAX = 1024 * 1024,
};

/* ---- values ---- */

/* Reads all of stdin. Returns CTL_OK or an exit status after a message. */
static int stdin_read(struct ctl *ctl, struct kv_view *out)
{
    char *bytes = arena_alloc(&ctl->arena, VALUE_BYTES_MAX + 1);
    size_t len = 0;
    ssize_t count;

    if (bytes == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    while (len <= VALUE_BYTES_MAX) {
        count = read(STDIN_FILENO, bytes + len, VALUE_BYTES_MAX + 1 - len);
        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count < 0) {
            return ctl_fail(CTL_DATA, "cannot read stdin: %s", strerror(errno));
        }
        if (count == 0) {
            *out = kv_mem(bytes, len);
            return CTL_OK;
        }
        len += (size_t)count;
    }
    return ctl_fail(CTL_USAGE,
                    "the value from stdin is longer than 1 MiB; split it over "
                    "several keys");
}

int ctl_value_take(struct ctl *ctl, const char *word, struct kv_view *out)
{
    if (strcmp(word, "-") == 0) {
        return stdin_read(ctl, out);
    }
    *out = kv_str(word);
    return CTL_OK;
}

static json_t *json_result(const struct kv_result *r)
{
    json_t *out = json_object();

    ctl_json_set(out, "rev", json_integer((json_int_t)r->rev));
    if (r->repeated) {
        ctl_json_set(out, "repeated", json_true());
    }
    if (r->replicas > 0) {
        ctl_json_set(out, "replicas", json_integer(r->replicas));
    }
    if (r->ats_count > 0) {
        ctl_json_set(out, "at", ctl_json_at(&r->at));
    }
    return out;
}

/* One row: KEY, what happened, REV. */
static void table_one(struct ctl *ctl, const char *what, const char *text, uint64_t rev)
{
    const char *const heads[] = {"KEY", what, "REV"};
    const char *const cells[] = {ctl_escape(ctl, kv_str(ctl->words[0])), text,
                                 ctl_text(ctl, "%llu", (unsigned long long)rev)};
    struct ctl_table t;

    ctl_table_begin(&t, ctl, 1, heads, 3);
    ctl_table_row(&t, cells);
    ctl_table_print(&t);
}

/* A write with --if-rev that was not carried out: says so, and frees the result. */
static int not_swapped(struct ctl *ctl, const struct kv_result *r)
{
    int status;

    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_set(out, "swapped", json_false());
        ctl_json_print(out);
        status = CTL_NO;
    } else {
        status = ctl_fail(CTL_NO, "the revision of %s is %llu; nothing was changed",
                          ctl_escape(ctl, kv_str(ctl->words[0])),
                          (unsigned long long)r->rev);
    }
    kv_result_free(r);
    return status;
}

static bool is_swapped(const struct ctl *ctl, const struct kv_result *r)
{
    return r->swapped || !ctl_has(ctl, CTL_OPT_IF_REV);
}

/* ---- commands ---- */

/* Reads --ttl TIME and --keep-ttl. Returns CTL_OK, or CTL_USAGE after a message. */
static int ttl_take(const struct ctl *ctl, struct kv_request *out)
{
    if (ctl_has(ctl, CTL_OPT_KEEP_TTL)) {
        *out = kv_keep_ttl(*out);
    }
    if (ctl_has(ctl, CTL_OPT_TTL)) {
        out->ttl_ms = ctl_time_parse(ctl->values[CTL_OPT_TTL]);
        if (out->ttl_ms == 0) {
            return ctl_fail(
                CTL_USAGE,
                "\"%s\" is not a duration of at most 30d; for example: --ttl 10s",
                ctl->values[CTL_OPT_TTL]);
        }
    }
    return CTL_OK;
}

/* As ttl_take(), for `cas` and `incr`, which keep a lifetime unless --ttl is given.
 * `extension` must live as long as the request. */
static int lifetime_take(const struct ctl *ctl, struct kv_extension *extension,
                         struct kv_request *out)
{
    if (!ctl_has(ctl, CTL_OPT_TTL) || strcmp(ctl->values[CTL_OPT_TTL], "never") != 0) {
        return ttl_take(ctl, out);
    }
    if (ctl_has(ctl, CTL_OPT_KEEP_TTL)) {
        return ctl_fail(CTL_USAGE, "--ttl never and --keep-ttl are mutually exclusive");
    }
    *extension = (struct kv_extension){.drop_ttl = 1};
    *out = kv_extend(*out, extension, sizeof *extension);
    return CTL_OK;
}

/* `put` and `getset`: KEY VALUE. */
static int set_call(struct ctl *ctl, enum kv_op op, const struct kv_result **out)
{
    struct kv_request request = kv_request_make(op, kv_str(ctl->words[0]));
    struct kv_extension extension = {0};
    int status = ctl_value_take(ctl, ctl->words[1], &request.value);

    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_LEASE)) {
        status = ctl_has(ctl, CTL_OPT_TTL)
                     ? ctl_fail(CTL_USAGE, "--lease and --ttl are mutually exclusive; "
                                           "give the TTL to the lock")
                     : ctl_lease(ctl, &extension);
        request = kv_extend(request, &extension, sizeof extension);
    }
    if (status == CTL_OK) {
        status = ttl_take(ctl, &request);
    }
    return status == CTL_OK ? ctl_call(ctl, request, out) : status;
}

int ctl_put(struct ctl *ctl)
{
    const struct kv_result *r;
    int status = set_call(ctl, KV_OP_PUT, &r);

    if (status != CTL_OK) {
        return status;
    }
    if (!is_swapped(ctl, r)) {
        return not_swapped(ctl, r);
    }
    if (ctl->format == CTL_JSON) {
        ctl_json_print(json_result(r));
    } else if (ctl->format == CTL_TABLE) {
        table_one(ctl, "RESULT", "OK", r->rev);
    } else if (isatty(STDOUT_FILENO)) {
        printf("OK\n"); /* For people; scripts have the exit status. */
    }
    kv_result_free(r);
    return CTL_OK;
}

/* Bytes and a newline, or exactly the bytes. */
static void print_value(const struct ctl *ctl, struct kv_view value)
{
    (void)fwrite(value.data, 1, value.len, stdout);
    if (!ctl_has(ctl, CTL_OPT_RAW)) {
        (void)fputc('\n', stdout);
    }
}

int ctl_get(struct ctl *ctl)
{
    struct kv_request request = kv_get(kv_str(ctl->words[0]));
    const struct kv_result *r;
    int status = ctl_level_take(ctl, &request);

    if (ctl->format == CTL_JSON) { /* Redis clients can set TTLs of years. */
        request.change |= KV_CHANGE_LONG_TTL;
    }
    if (status == CTL_OK) {
        status = ctl_call(ctl, request, &r);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_bytes(out, "key", kv_str(ctl->words[0]));
        ctl_json_set(out, "found", json_boolean(r->found));
        ctl_json_bytes(out, "value", r->value);
        if (kv_result_ttl_ms(r) > 0) {
            ctl_json_set(out, "ttl_ms", json_integer((json_int_t)kv_result_ttl_ms(r)));
        }
        if (r->leased) {
            ctl_json_set(out, "leased", json_true());
        }
        if (ctl_explains_quorum(ctl, &request)) {
            ctl_json_set(out, "quorums", ctl_json_quorums(r));
        }
        ctl_json_print(out);
    } else if (!r->found) {
        (void)ctl_fail(CTL_NO, "key not found: %s",
                       ctl_escape(ctl, kv_str(ctl->words[0])));
    } else if (ctl->format == CTL_TABLE) {
        table_one(ctl, "VALUE", ctl_escape(ctl, r->value), r->rev);
    } else {
        print_value(ctl, r->value);
    }
    status = r->found ? CTL_OK : CTL_NO;
    kv_result_free(r);
    return status;
}

int ctl_del(struct ctl *ctl)
{
    const struct kv_result *r;
    int status;

    if (ctl->words_count != 1 || ctl_has(ctl, CTL_OPT_RANGE) ||
        ctl_has(ctl, CTL_OPT_PREFIX) || ctl_has(ctl, CTL_OPT_FROM)) {
        return ctl_del_range(ctl);
    }
    status = ctl_call(ctl, kv_del(kv_str(ctl->words[0])), &r);
    if (status != CTL_OK) {
        return status;
    }
    if (!is_swapped(ctl, r)) {
        return not_swapped(ctl, r);
    }
    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_set(out, "deleted", json_boolean(r->deleted));
        ctl_json_print(out);
    } else if (ctl->format == CTL_TABLE) {
        table_one(ctl, "RESULT", r->deleted ? "deleted" : "not found", r->rev);
    } else if (!r->deleted) {
        (void)ctl_fail(CTL_NO, "key not found: %s",
                       ctl_escape(ctl, kv_str(ctl->words[0])));
    } else if (isatty(STDOUT_FILENO)) {
        printf("OK\n");
    }
    status = r->deleted ? CTL_OK : CTL_NO;
    kv_result_free(r);
    return status;
}

int ctl_getset(struct ctl *ctl)
{
    const struct kv_result *r;
    int status = set_call(ctl, KV_OP_GETSET, &r);

    if (status != CTL_OK) {
        return status;
    }
    if (!is_swapped(ctl, r)) {
        return not_swapped(ctl, r);
    }
    status = r->found ? CTL_OK : CTL_NO;
    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_set(out, "found", json_boolean(r->found));
        ctl_json_bytes(out, "value", r->value);
        ctl_json_print(out);
    } else if (!r->found) {
        (void)ctl_fail(CTL_NO, "the key was set and had no previous value: %s",
                       ctl_escape(ctl, kv_str(ctl->words[0])));
    } else if (ctl->format == CTL_TABLE) {
        table_one(ctl, "BEFORE", ctl_escape(ctl, r->value), r->rev);
    } else {
        print_value(ctl, r->value);
    }
    kv_result_free(r);
    return status;
}

/* Which words are what depends on --absent and --delete. */
static int cas_request(struct ctl *ctl, struct kv_extension *extension,
                       struct kv_request *out)
{
    bool is_absent = ctl_has(ctl, CTL_OPT_ABSENT);
    bool is_delete = ctl_has(ctl, CTL_OPT_DELETE);
    struct kv_view expected = kv_nil();
    struct kv_view value = kv_nil();
    int status = CTL_OK;

    if (is_absent && is_delete) {
        return ctl_fail(CTL_USAGE, "--absent and --delete are mutually exclusive");
    }
    if (ctl->words_count != 3 - is_absent - is_delete) {
        return ctl_fail(CTL_USAGE, "cas takes KEY EXPECTED NEW; with --absent only KEY "
                                   "NEW, with --delete only KEY EXPECTED");
    }
    if (!is_absent && !is_delete && strcmp(ctl->words[1], "-") == 0 &&
        strcmp(ctl->words[2], "-") == 0) {
        return ctl_fail(CTL_USAGE, "only one of EXPECTED and NEW can come from stdin");
    }
    if (!is_absent) {
        status = ctl_value_take(ctl, ctl->words[1], &expected);
    }
    if (status == CTL_OK && !is_delete) {
        status = ctl_value_take(ctl, ctl->words[ctl->words_count - 1], &value);
    }
    *out = kv_cas(kv_str(ctl->words[0]), expected, value);
    if (status != CTL_OK) {
        return status;
    }
    return lifetime_take(ctl, extension, out);
}

/* Is a line end behind EXPECTED the only difference? A file or echo leaves one, which
 * cannot be seen in a message. */
static bool is_newline_apart(struct kv_view expected, struct kv_view value)
{
    return expected.data != NULL && expected.len == value.len + 1 &&
           (value.len == 0 || memcmp(expected.data, value.data, value.len) == 0) &&
           ((const char *)expected.data)[value.len] == '\n';
}

int ctl_cas(struct ctl *ctl)
{
    const struct kv_result *r;
    struct kv_request request;
    struct kv_extension extension;
    int status = cas_request(ctl, &extension, &request);

    if (status == CTL_OK) {
        status = ctl_call(ctl, request, &r);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_set(out, "swapped", json_boolean(r->swapped));
        if (!r->swapped) {
            ctl_json_bytes(out, "value", r->value);
        }
        ctl_json_print(out);
    } else if (ctl->format == CTL_TABLE) {
        table_one(ctl, "RESULT", r->swapped ? "swapped" : "not swapped", r->rev);
    } else if (!r->swapped) {
        (void)ctl_fail(CTL_NO, "not swapped: %s %s%s%s",
                       ctl_escape(ctl, kv_str(ctl->words[0])),
                       r->found ? "has the value " : "does not exist",
                       r->found ? ctl_escape(ctl, r->value) : "",
                       r->found && is_newline_apart(request.expected, r->value)
                           ? "; EXPECTED ends with a newline; omit it with: printf %s"
                           : "");
    } else if (isatty(STDOUT_FILENO)) {
        printf("OK\n");
    }
    status = r->swapped ? CTL_OK : CTL_NO;
    kv_result_free(r);
    return status;
}

int ctl_touch(struct ctl *ctl)
{
    bool is_never = strcmp(ctl->words[1], "never") == 0;
    uint32_t ttl_ms = is_never ? 0 : ctl_time_parse(ctl->words[1]);
    const struct kv_result *r;
    int status;

    if (ttl_ms == 0 && !is_never) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is neither a duration of at most 30d, such as 10s, nor \"never\"",
            ctl_escape(ctl, kv_str(ctl->words[1])));
    }
    status = ctl_call(ctl, kv_touch(kv_str(ctl->words[0]), ttl_ms), &r);
    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        ctl_json_print(json_pack("{sb sI so}", "swapped", r->swapped, "rev",
                                 (json_int_t)r->rev, "at", ctl_json_at(&r->at)));
    }
    if (!r->swapped) {
        status = ctl_fail(CTL_NO, "%s %s", ctl_escape(ctl, kv_str(ctl->words[0])),
                          r->rev == 0 ? "does not exist" : "has a different revision");
    }
    kv_result_free(r);
    return status;
}

int ctl_incr(struct ctl *ctl)
{
    const struct kv_result *r;
    const char *text = ctl->words_count == 2 ? ctl->words[1] : "1";
    struct kv_request request;
    struct kv_extension extension;
    char *end = NULL;
    long long delta;
    int status;

    errno = 0;
    delta = strtoll(text, &end, 10);
    if (end == text || *end != '\0' || errno != 0) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a 64-bit integer; for example: kvctl incr counter 5", text);
    }
    request = kv_incr(kv_str(ctl->words[0]), delta);
    status = lifetime_take(ctl, &extension, &request);
    status = status == CTL_OK ? ctl_call(ctl, request, &r) : status;
    if (status != CTL_OK) {
        return status;
    }
    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_set(out, "value", json_integer(r->number));
        ctl_json_print(out);
    } else if (ctl->format == CTL_TABLE) {
        table_one(ctl, "VALUE", ctl_text(ctl, "%lld", (long long)r->number), r->rev);
    } else {
        printf("%lld\n", (long long)r->number);
    }
    kv_result_free(r);
    return CTL_OK;
}
