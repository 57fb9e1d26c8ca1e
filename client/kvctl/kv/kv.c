/* client/kvctl/kv/kv.c - the commands on keys: put get getset del cas incr range
 * count. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/fence.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/core/ttl.h"
#include "client/kvctl/kv/commands.h"
#include "common/base/step_size.h"

enum {
    KEY_BYTES_MAX = 480,
    VALUE_BYTES_MAX = 1024 * 1024,
    RANGE_PAGE = 1000, /* Items asked for at a time. */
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

/* --ttl and --keep-ttl of a key. CTL_OK, or CTL_USAGE after a message. */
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
    bool is_capped = false;
    int status = ctl_level_take(ctl, &request);

    if (status == CTL_OK) {
        status = ctl->format == CTL_JSON
                     ? ctl_call_with_ttls(ctl, &request, &r, &is_capped)
                     : ctl_call(ctl, request, &r);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (is_capped) {
        ctl_say_ttls_capped();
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
    bool is_kept;

    if (status != CTL_OK) {
        return status;
    }
    if (!is_swapped(ctl, r)) {
        return not_swapped(ctl, r);
    }
    status = r->found ? CTL_OK : CTL_NO;
    is_kept = !r->found || !r->repeated; /* Else the value before is not known. */
    if (ctl->format == CTL_JSON) {
        json_t *out = json_result(r);

        ctl_json_set(out, "found", json_boolean(r->found));
        if (is_kept) {
            ctl_json_bytes(out, "value", r->value);
        }
        ctl_json_print(out);
    } else if (!r->found) {
        (void)ctl_fail(CTL_NO, "the key was set and had no previous value: %s",
                       ctl_escape(ctl, kv_str(ctl->words[0])));
    } else if (!is_kept) {
        status =
            ctl_fail(CTL_DATA,
                     "an earlier attempt has already set %s; the previous value is not "
                     "available",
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
static int cas_request(struct ctl *ctl, struct kv_request *out)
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
    return status == CTL_OK ? ttl_take(ctl, out) : status;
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
    int status = cas_request(ctl, &request);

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
        /* A repeated answer has the value only while it is the current one. */
        (void)ctl_fail(CTL_NO, "not swapped: %s %s%s%s",
                       ctl_escape(ctl, kv_str(ctl->words[0])),
                       r->found     ? "has the value "
                       : r->rev > 0 ? "had another value"
                                    : "does not exist",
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
    status = ttl_take(ctl, &request);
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

/* ---- range ---- */

/* What a range listing has printed so far. */
struct range_out {
    json_t *items;
    json_t *ats; /* Of all groups, page by page. */
    uint64_t count;
    const char *pos; /* Of a snapshot, in hex; otherwise NULL. */
};

static void range_json_item(struct ctl *ctl, struct range_out *out,
                            const struct kv_item *item)
{
    json_t *object = json_object();

    ctl_json_bytes(object, "key", item->key);
    if (!ctl_has(ctl, CTL_OPT_KEYS_ONLY)) {
        ctl_json_bytes(object, "value", item->value);
    }
    ctl_json_set(object, "rev", json_integer((json_int_t)item->rev));
    (void)json_array_append_new(out->items, object);
}

static void print_bytes(const struct ctl *ctl, struct kv_view bytes)
{
    if (ctl_has(ctl, CTL_OPT_RAW)) {
        (void)fwrite(bytes.data, 1, bytes.len, stdout);
    } else {
        ctl_print_escaped(bytes);
    }
}

static void range_simple_item(const struct ctl *ctl, const struct kv_item *item)
{
    print_bytes(ctl, item->key);
    if (!ctl_has(ctl, CTL_OPT_KEYS_ONLY)) {
        (void)fputc('\t', stdout);
        print_bytes(ctl, item->value);
    }
    (void)fputc('\n', stdout);
}

static void range_table(struct ctl *ctl, const struct kv_result *r)
{
    static const char *const heads[] = {"KEY", "REV", "VALUE"};
    int columns = ctl_has(ctl, CTL_OPT_KEYS_ONLY) ? 2 : 3;
    struct ctl_table t;

    ctl_table_begin(&t, ctl, (uint32_t)r->items_count, heads, columns);
    for (size_t i = 0; i < r->items_count; i++) {
        const char *const cells[] = {
            ctl_escape(ctl, r->items[i].key),
            ctl_text(ctl, "%llu", (unsigned long long)r->items[i].rev),
            columns == 3 ? ctl_escape(ctl, r->items[i].value) : "",
        };

        ctl_table_row(&t, cells);
    }
    ctl_table_print(&t);
}

static void range_print(struct ctl *ctl, struct range_out *out,
                        const struct kv_result *r)
{
    if (ctl->format == CTL_TABLE) {
        range_table(ctl, r);
    }
    for (size_t i = 0; i < r->items_count && ctl->format != CTL_TABLE; i++) {
        if (ctl->format == CTL_JSON) {
            range_json_item(ctl, out, &r->items[i]);
        } else {
            range_simple_item(ctl, &r->items[i]);
        }
    }
    for (size_t i = 0; i < r->ats_count && ctl->format == CTL_JSON; i++) {
        (void)json_array_append_new(out->ats, ctl_json_at(&r->ats[i]));
    }
    out->count += r->items_count;
}

/* Asks page by page until the end or the limit. */
static int range_pages(struct ctl *ctl, struct kv_view begin, struct kv_view end,
                       struct range_out *out)
{
    uint8_t next[KEY_BYTES_MAX + 1]; /* The longest key, and a zero byte. */
    const struct kv_result *r;
    struct kv_request request;
    bool more = true;
    int status;

    while (more && (ctl->limit == 0 || out->count < ctl->limit)) {
        uint64_t left = ctl->limit == 0 ? RANGE_PAGE : ctl->limit - out->count;

        request = kv_range(begin, end);
        request.limit = (uint32_t)KV_MIN(left, step_size(RANGE_PAGE));
        status = ctl_level_take(ctl, &request);
        if (status == CTL_OK) {
            status = ctl_call(ctl, request, &r);
        }
        if (status != CTL_OK) {
            return status;
        }
        range_print(ctl, out, r);
        more = r->more && r->next.len <= sizeof next;
        if (more) {
            memcpy(next, r->next.data, r->next.len);
            begin = kv_mem(next, r->next.len);
        }
        kv_result_free(r);
        if (ctl->format != CTL_JSON && ctl_flush(CTL_OK) != CTL_OK) {
            return CTL_DATA; /* Nobody reads it: `| head`, or a full disk. */
        }
    }
    return CTL_OK;
}

static int range_snapshot(struct ctl *ctl, struct kv_view begin, struct kv_view end,
                          struct range_out *out)
{
    struct kv_extension extension = {.snapshot = 1};
    struct kv_request request =
        kv_extend(kv_range(begin, end), &extension, sizeof extension);
    const struct kv_result *r;
    int status = ctl_level_take(ctl, &request);

    if (status == CTL_OK && (ctl->limit != 0 || request.level > KV_LEVEL_LINEARIZABLE ||
                             request.max_age_ms != 0)) {
        return ctl_fail(CTL_USAGE, "--snapshot reads the current state of the whole "
                                   "range; omit --limit, --level and --max-age");
    }
    status = status == CTL_OK ? ctl_call(ctl, request, &r) : status;
    if (status != CTL_OK) {
        return status;
    }
    range_print(ctl, out, r);
    out->pos = ctl_hex(ctl, r->value.data, r->value.len);
    if (ctl_has(ctl, CTL_OPT_POS)) {
        (void)fprintf(stderr, "pos %s\n", out->pos);
    }
    kv_result_free(r);
    return CTL_OK;
}

/* BEGIN and END, or --prefix; `end_bytes` has room for a key. CTL_OK, or CTL_USAGE
 * after a message. */
static int range_bounds(struct ctl *ctl, uint8_t *end_bytes, struct kv_view *out_begin,
                        struct kv_view *out_end)
{
    const char *prefix = ctl->values[CTL_OPT_PREFIX];

    *out_begin = kv_str(ctl->words_count > 0 ? ctl->words[0] : "");
    *out_end = kv_str(ctl->words_count > 1 ? ctl->words[1] : "");
    if (!ctl_has(ctl, CTL_OPT_PREFIX)) {
        return CTL_OK;
    }
    if (ctl->words_count > 0) {
        return ctl_fail(CTL_USAGE, "--prefix and BEGIN are mutually exclusive");
    }
    if (strlen(prefix) > KEY_BYTES_MAX) {
        return ctl_fail(CTL_USAGE, "the prefix is longer than 480 bytes");
    }
    *out_begin = kv_str(prefix);
    *out_end = kv_mem(end_bytes, ctl_prefix_end(prefix, end_bytes));
    return CTL_OK;
}

int ctl_range(struct ctl *ctl)
{
    uint8_t end_bytes[KEY_BYTES_MAX];
    struct kv_view begin;
    struct kv_view end;
    struct range_out out = {0};
    bool is_snapshot = ctl_has(ctl, CTL_OPT_SNAPSHOT);
    int status = range_bounds(ctl, end_bytes, &begin, &end);

    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_POS) && !is_snapshot) {
        return ctl_fail(CTL_USAGE, "only a snapshot has a position; add --snapshot");
    }
    if (status == CTL_OK) {
        status = ctl_open(ctl);
    }
    if (status != CTL_OK) {
        return status;
    }
    out.items = ctl->format == CTL_JSON ? json_array() : NULL;
    out.ats = ctl->format == CTL_JSON ? json_array() : NULL;
    status = (is_snapshot ? range_snapshot : range_pages)(ctl, begin, end, &out);
    if (ctl->format == CTL_JSON && status == CTL_OK) {
        json_t *object = json_object();

        ctl_json_set(object, "items", out.items);
        ctl_json_set(object, "at", out.ats);
        if (out.pos != NULL) {
            ctl_json_set(object, "pos", json_string(out.pos));
        }
        out.items = NULL;
        out.ats = NULL;
        ctl_json_print(object);
    }
    json_decref(out.items);
    json_decref(out.ats);
    return status;
}

/* ---- count ---- */

static void count_print(const struct ctl *ctl, const struct kv_result *r, int64_t keys)
{
    json_t *object;
    json_t *ats;

    if (ctl->format != CTL_JSON) {
        printf("%lld\n", (long long)keys);
        return;
    }
    object = json_object();
    ats = json_array();
    for (size_t i = 0; i < r->ats_count; i++) {
        (void)json_array_append_new(ats, ctl_json_at(&r->ats[i]));
    }
    ctl_json_set(object, "count", json_integer((json_int_t)keys));
    ctl_json_set(object, "at", ats);
    ctl_json_print(object);
}

int ctl_count(struct ctl *ctl)
{
    uint8_t end_bytes[KEY_BYTES_MAX];
    uint8_t next[KV_BOUND_BYTES_MAX];
    struct kv_extension extension = {.partial = 1};
    int64_t keys = 0;
    struct kv_view begin;
    struct kv_view end;
    struct kv_request request;
    const struct kv_result *r;
    int status = range_bounds(ctl, end_bytes, &begin, &end);

    if (status != CTL_OK) {
        return status;
    }
    request = kv_extend(kv_count(begin, end), &extension, sizeof extension);
    status = ctl_level_take(ctl, &request);
    while (status == CTL_OK && (status = ctl_call(ctl, request, &r)) == CTL_OK) {
        keys += r->number;
        if (!r->more) {
            count_print(ctl, r, keys);
            kv_result_free(r);
            break;
        }
        request.key = kv_mem(next, KV_MIN(r->next.len, sizeof next));
        memcpy(next, r->next.data, request.key.len);
        kv_result_free(r);
        ctl->deadline_at = uv_hrtime() / 1000000 + ctl->timeout_ms;
    }
    return status;
}
