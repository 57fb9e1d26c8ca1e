/* client/kvctl/kv/watch.c - the command watch: changes as lines, or runs of a
 * command. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/memory.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/kv/commands.h"
#include "client/kvctl/kv/watch_state.h"
#include "common/util/encoding.h"
#include "common/util/parse.h"
#include "rpc/limits.h"

enum {
    WATCH_VARIABLE_BYTES = 64 * 1024, /* The system takes 128 KiB. */
};

static const char *const type_names[] = {
    [KV_EVENT_PUT] = "put",
    [KV_EVENT_DEL] = "del",
    [KV_EVENT_EXPIRE] = "expire",
    [KV_EVENT_DELRANGE] = "delrange",
};

/* One run. */
struct run {
    struct ctl *ctl;
    const char *variables[2]; /* ctl_variables() */
    struct kv_client *client;
    struct kv_watch *watch;
    const char *const *command; /* NULL: lines. */
    uint64_t count_max;         /* UINT64_MAX: until it is ended. */
    uint64_t count;
    bool is_consistent; /* --count then ends the watch only at a mark. */
    uint32_t mark_ms;
    int status;
    bool is_done;
    struct arena scratch; /* Texts of one batch. */
    struct arena child;   /* For starting one command. */
    const char *pos;      /* All before it was told in full; hex, in `kept`. */
    struct arena kept;
};

/* ---- positions ---- */

static const char *hex_of(struct arena *a, struct kv_view bytes)
{
    char *text = ctl_memory_require(arena_alloc(a, 2 * bytes.len + 1));

    *encoding_hex(kv_bytes(bytes.data, bytes.len), text) = '\0';
    return text;
}

/* --from. False: it is none. */
static bool position_read(struct ctl *ctl, struct kv_view *out)
{
    struct kv_bytes text = parse_bare(kv_bytes_str(ctl->values[CTL_OPT_FROM]));
    uint8_t *bytes = arena_alloc(&ctl->arena, text.len / 2 + 1);
    size_t len = bytes == NULL ? 0 : ctl_hex_read(kv_mem(text.data, text.len), bytes);

    *out = kv_mem(bytes, len);
    return len > 0;
}

/* ---- one event ---- */

static void print_event(const struct run *r, const struct kv_event *e)
{
    json_t *o;

    if (r->ctl->format == CTL_JSON) {
        o = json_object();
        ctl_json_set(o, "type", json_string(type_names[e->type]));
        ctl_json_bytes(o, "key", e->key);
        if (e->value.data != NULL) {
            ctl_json_bytes(o, "value", e->value);
        }
        if (e->prev.data != NULL) {
            ctl_json_bytes(o, "prev", e->prev);
        }
        ctl_json_set(o, "rev", json_integer((json_int_t)e->rev));
        ctl_json_print(o);
        return;
    }
    (void)printf("%s ", type_names[e->type]);
    ctl_print_escaped(e->key);
    if (e->value.data != NULL) {
        (void)putchar(' ');
        ctl_print_escaped(e->value);
    }
    if (e->prev.data != NULL) {
        (void)printf(" (was ");
        ctl_print_escaped(e->prev);
        (void)putchar(')');
    }
    (void)printf(" rev=%llu\n", (unsigned long long)e->rev);
}

static void print_mark(const struct run *r, const char *pos)
{
    if (r->ctl->format == CTL_JSON) {
        ctl_json_print(json_pack("{ss ss}", "type", "mark", "pos", pos));
    } else {
        (void)printf("mark pos=%s\n", pos);
    }
}

/* "NAME=bytes" for an environment; "NAME", which takes it away, if there are none, or
 * too many, or a NUL among them. */
static const char *variable(struct arena *a, const char *name, struct kv_view value)
{
    size_t len = strlen(name);
    char *text;

    if (value.data == NULL || value.len >= WATCH_VARIABLE_BYTES ||
        (value.len > 0 && memchr(value.data, 0, value.len) != NULL)) {
        return name;
    }
    text = ctl_memory_require(arena_alloc(a, len + value.len + 2));
    memcpy(text, name, len);
    text[len] = '=';
    if (value.len > 0) {
        memcpy(text + len + 1, value.data, value.len);
    }
    text[len + 1 + value.len] = '\0';
    return text;
}

/* Runs the command and waits for it. Returns its status; CTL_DATA after a message. A
 * mark is an event without a key. */
static int run_command(struct run *r, const char *type, const struct kv_event *e,
                       const char *pos)
{
    struct arena *a = &r->child;
    char rev[24];
    int rev_len = snprintf(rev, sizeof rev, "%llu", (unsigned long long)e->rev);
    const char *const variables[] = {
        variable(a, "KVCTL_EVENT", kv_str(type)),
        variable(a, "KVCTL_REV",
                 e->key.data != NULL ? kv_mem(rev, (size_t)rev_len) : kv_nil()),
        variable(a, "KVCTL_POS", kv_str(pos)),
        variable(a, "KVCTL_KEY", e->key),
        variable(a, "KVCTL_VALUE", e->value),
        variable(a, "KVCTL_PREV", e->prev),
        r->variables[0],
        r->variables[1],
        NULL};
    struct ctl_child c = {.words = r->command, .variables = variables};
    int status = ctl_child_start_with(&c, e->value);

    arena_reset(a);
    return status == CTL_OK && ctl_child_poll(&c, true) ? c.status : status;
}

/* ---- the watch ---- */

static void finish(struct run *r, int status)
{
    r->status = status;
    r->is_done = true;
    kv_free(r->client);
    r->client = NULL;
}

static int status_of(int error)
{
    return error == KV_ERR_BAD_REQUEST || error == KV_ERR_INVALID ? CTL_USAGE
           : error == KV_ERR_DENIED                               ? CTL_AUTH
                                                                  : CTL_REFUSED;
}

/* Tells what a batch holds, as far as --count goes and commands succeed. The position
 * moves on only behind all of it: a watch that begins there may hear changes of one
 * revision again, but misses none. */
static int tell(struct run *r, const struct kv_watch_batch *batch, const char *next)
{
    size_t told = 0;
    int status = CTL_OK;

    while (told < batch->events_count && status == CTL_OK &&
           (r->is_consistent || r->count < r->count_max)) {
        const struct kv_event *e = &batch->events[told];

        told++;
        r->count++;
        if (r->command != NULL) {
            status = run_command(r, type_names[e->type], e,
                                 told == batch->events_count ? next : r->pos);
        } else {
            print_event(r, e);
        }
    }
    if (batch->marked && status == CTL_OK && r->command != NULL) {
        status = run_command(r, "mark", &(struct kv_event){0}, next);
    } else if (batch->marked && status == CTL_OK) {
        print_mark(r, next);
    }
    if (told == batch->events_count && status == CTL_OK) {
        arena_reset(&r->kept);
        r->pos = hex_of(&r->kept, batch->pos);
    }
    return status;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct run *r = ctx;
    int status;

    (void)client;
    (void)watch;
    if (batch->error != 0) {
        if (!r->is_done) {
            finish(r, batch->error == KV_ERR_OTHER_CLUSTER
                          ? ctl_other_cluster_fail()
                          : ctl_fail(status_of(batch->error), "watch: %s",
                                     ctl_advice(r->ctl, batch->text)));
        }
        return;
    }
    if (batch->text[0] != '\0') {
        ctl_say_cause(batch->text, "watch");
        return;
    }
    arena_reset(&r->scratch);
    status = tell(r, batch, hex_of(&r->scratch, batch->pos));
    status = ctl_flush(status);
    if (ctl_has(r->ctl, CTL_OPT_POS) && ferror(stdout) == 0) {
        (void)fprintf(stderr, "pos %s\n", r->pos);
    }
    if (status != CTL_OK ||
        (r->count >= r->count_max && (batch->marked || !r->is_consistent))) {
        finish(r, status);
    }
}

static int marks_read(struct run *r)
{
    const char *every = r->ctl->values[CTL_OPT_EVERY];

    r->is_consistent = ctl_has(r->ctl, CTL_OPT_CONSISTENT);
    if (every != NULL && !r->is_consistent && !ctl_has(r->ctl, CTL_OPT_STATE)) {
        return ctl_fail(CTL_USAGE, "--every needs --consistent or --state");
    }
    r->mark_ms = every != NULL ? ctl_time_parse(every) : 0;
    if (every != NULL && (r->mark_ms == 0 || r->mark_ms > KV_OPTION_MS_MAX)) {
        return ctl_fail(CTL_USAGE,
                        "--every takes a time from 1ms to 7d, such as 500ms");
    }
    return CTL_OK;
}

static int options_read(struct run *r, struct kv_watch_options *o)
{
    struct ctl *ctl = r->ctl;
    int words = ctl->words_ended >= 0 ? ctl->words_ended : ctl->words_count;
    bool is_range = ctl_has(ctl, CTL_OPT_RANGE);
    bool is_prefix = ctl_has(ctl, CTL_OPT_PREFIX);

    kv_watch_options_init(o);
    if ((is_prefix && is_range) || words != (is_prefix ? 0 : is_range ? 2 : 1)) {
        return ctl_fail(CTL_USAGE, "watch takes KEY, --prefix P, or --range BEGIN END");
    }
    o->what = is_range ? KV_WATCH_RANGE : is_prefix ? KV_WATCH_PREFIX : KV_WATCH_KEY;
    o->key = kv_str(is_prefix ? ctl->values[CTL_OPT_PREFIX] : ctl->words[0]);
    o->end = kv_str(is_range ? ctl->words[1] : "");
    o->prev = ctl_has(ctl, CTL_OPT_PREV);
    if (ctl->words_ended >= 0) {
        if (ctl->words_count == words) {
            return ctl_fail(CTL_USAGE, "watch: a command must follow --");
        }
        r->command = &ctl->words[words];
    }
    if (ctl_has(ctl, CTL_OPT_FROM) && !position_read(ctl, &o->pos)) {
        return ctl_fail(CTL_USAGE, "--from takes a position that --pos has printed");
    }
    if (ctl_has(ctl, CTL_OPT_ONLY)) {
        const char *only = ctl->values[CTL_OPT_ONLY];

        o->only = strcmp(only, "put") == 0   ? KV_WATCH_PUTS
                  : strcmp(only, "del") == 0 ? KV_WATCH_DELETES
                                             : KV_WATCH_ALL;
        if (o->only == KV_WATCH_ALL) {
            return ctl_fail(CTL_USAGE, "--only takes put or del");
        }
    }
    if (ctl_has(ctl, CTL_OPT_COUNT)) {
        if (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], INT64_MAX, &r->count_max) ||
            (r->count_max == 0 && !ctl_has(ctl, CTL_OPT_CONSISTENT))) {
            return ctl_fail(CTL_USAGE, "--count takes a number of changes, at least 1");
        }
    }
    o->callback = on_batch;
    o->ctx = r;
    return marks_read(r);
}

static int watch_run(struct run *r, const struct kv_watch_options *o)
{
    struct kv_options options;
    uv_loop_t loop;
    int rc;

    ctl_options(r->ctl, r->ctl->endpoints, &options);
    ctl_variables(r->ctl, r->variables);
    options.loop = &loop;
    if (uv_loop_init(&loop) != 0) {
        return ctl_fail(CTL_DATA, "cannot create an event loop");
    }
    rc = kv_new(&options, &r->client);
    if (rc == 0) {
        kv_keep_slow_connections(r->client, r->ctl->timeout_ms);
        kv_report_other_cluster(r->client);
        /* The position of --from may not be a mark, so a first mark is requested. */
        rc = r->is_consistent
                 ? kv_watch_start_consistent(r->client, o, true, r->mark_ms, &r->watch)
                 : kv_watch_start(r->client, o, &r->watch);
    }
    if (rc == 0) {
        (void)uv_run(&loop, UV_RUN_DEFAULT);
    } else {
        r->status =
            ctl_fail(CTL_USAGE, "watch: %s",
                     r->client != NULL ? kv_last_error(r->client) : kv_strerror(rc));
    }
    kv_free(r->client);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    (void)uv_loop_close(&loop);
    return r->status;
}

static int states_run(const struct run *r, const struct kv_watch_options *o)
{
    static const enum ctl_option of_changes[] = {
        CTL_OPT_FROM, CTL_OPT_PREV, CTL_OPT_ONLY, CTL_OPT_POS, CTL_OPT_CONSISTENT};
    const struct watch_state_options options = {.keys = *o,
                                                .command = r->command,
                                                .mark_ms = r->mark_ms,
                                                .count = r->count_max};

    for (size_t i = 0; i < KV_ARRAY_COUNT(of_changes); i++) {
        if (ctl_has(r->ctl, of_changes[i])) {
            return ctl_fail(
                CTL_USAGE,
                "--state reports whole consistent states, not changes; omit --%s",
                ctl_option_syntax[of_changes[i]].name);
        }
    }
    return watch_state_run(r->ctl, &options);
}

int ctl_watch(struct ctl *ctl)
{
    const struct kv_result *result = NULL;
    struct run r = {.ctl = ctl, .pos = "", .count_max = UINT64_MAX};
    struct kv_watch_options o;
    int status = options_read(&r, &o);

    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_STATE)) {
        return states_run(&r, &o);
    }
    if (status == CTL_OK) {
        status = ctl_open(ctl);
    }
    if (status == CTL_OK) {
        /* If no node is reached at the beginning, we say so; later we wait. */
        status = ctl_call(ctl, kv_status(), &result);
        kv_result_free(result);
    }
    if (status != CTL_OK) {
        return status;
    }
    arena_init(&r.scratch, 16 * 1024, 0);
    arena_init(&r.child, 16 * 1024, 0);
    arena_init(&r.kept, 1024, 0);
    status = watch_run(&r, &o);
    arena_close(&r.scratch);
    arena_close(&r.child);
    arena_close(&r.kept);
    return status;
}
