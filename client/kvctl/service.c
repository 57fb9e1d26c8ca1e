/* client/kvctl/service.c - `service list` and `service follow`. */
#include "client/kvctl/service.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#include "rpc/buf.h"
#include "rpc/limits.h"
#include "rpc/text.h"

enum {
    SERVICE_NAME_BYTES_MAX = 128,
    SERVICE_LIST_BYTES_MAX = 256 * 1024 * 1024,
    SERVICE_PAUSE_MS = 200, /* After a failure, and between two lists. */
};

int service_words(struct ctl *ctl, int words, const char **out_prefix,
                  const char *const **out_command)
{
    const char *name = ctl->words[1];
    bool has_command = ctl->words_ended >= 0;

    if ((has_command ? ctl->words_ended : ctl->words_count) != words ||
        (has_command && ctl->words_count == words)) {
        return ctl_fail(
            CTL_USAGE,
            "service %s takes %s, then perhaps -- COMMAND; see: kvctl help service",
            ctl->words[0], words == 2 ? "NAME" : "NAME ADDRESS");
    }
    if (name[0] == '\0' || strlen(name) > SERVICE_NAME_BYTES_MAX ||
        strpbrk(name, "{}") != NULL) {
        return ctl_fail(
            CTL_USAGE, "\"%s\" is no name of a service: 1 to %d bytes, without { and }",
            ctl_escape(ctl, kv_str(name)), SERVICE_NAME_BYTES_MAX);
    }
    *out_prefix = ctl_text(ctl, "{svc/%s}/", name);
    *out_command = has_command ? &ctl->words[words] : NULL;
    return CTL_OK;
}

int service_open(struct ctl *ctl)
{
    const struct kv_result *r = NULL;
    int status = ctl_loop_open(ctl);

    status = status != CTL_OK ? status : ctl_call(ctl, kv_status(), &r);
    kv_result_free(r);
    return status;
}

/* ---- one list ---- */

/* Each instance as: address, NUL, u64 when it joined. */
struct list {
    struct ctl *ctl;
    const char *prefix;
    uint8_t end[KV_KEY_BYTES_MAX];
    size_t end_len;
    struct buf items;
    bool is_asking;
    const struct kv_result *failure;
};

static void list_ask(struct list *l, struct kv_view from);

static void on_page(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct list *l = ctx;
    size_t skip = strlen(l->prefix);

    (void)client;
    for (size_t i = 0; r->error == 0 && i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        struct kv_bytes address =
            kv_bytes((const uint8_t *)item->key.data + skip, item->key.len - skip);
        uint64_t since_ms = 0;
        char since[24] = "";

        /* Whoever may write there could put a line of his own into a command's
         * input. */
        if (address.len == 0 || !text_is_name(address, KV_KEY_BYTES_MAX)) {
            continue;
        }
        memcpy(since, item->value.data,
               item->value.len < sizeof since ? item->value.len : 0);
        (void)ctl_number_parse(since, INT64_MAX, &since_ms);
        buf_append_bytes(&l->items, address);
        buf_append(&l->items, "", 1);
        buf_append(&l->items, &since_ms, sizeof since_ms);
    }
    if (r->error == 0 && r->more) {
        list_ask(l, r->next);
        return;
    }
    l->failure = r->error != 0 ? kv_result_copy(r) : NULL;
    l->is_asking = false;
}

static void list_ask(struct list *l, struct kv_view from)
{
    struct kv_request request = kv_range(from, kv_mem(l->end, l->end_len));

    request.limit = KV_RANGE_ITEMS_MAX;
    request.deadline_ms = l->ctl->timeout_ms;
    l->is_asking = kv_start(l->ctl->client, request, on_page, l) == 0;
    l->items.error = l->is_asking ? l->items.error : KV_ERR_NO_MEMORY;
}

/* CTL_OK: the items are there, or else `failure`. */
static int list_read(struct list *l)
{
    struct ctl *ctl = l->ctl;

    kv_result_free(l->failure);
    l->failure = NULL;
    buf_reset(&l->items);
    list_ask(l, kv_str(l->prefix));
    while (l->is_asking && (ctl->ended_by = ctl_loop_signal(ctl)) == 0) {
        ctl_loop_turn(ctl, SERVICE_PAUSE_MS);
    }
    return ctl->ended_by != 0    ? CTL_UNKNOWN
           : l->items.error != 0 ? ctl_fail(CTL_DATA, "no memory for the list")
                                 : CTL_OK;
}

static bool list_next(struct kv_bytes *io, const char **out_address,
                      uint64_t *out_since_ms)
{
    size_t len;

    if (io->len == 0) {
        return false;
    }
    *out_address = (const char *)io->data;
    len = strlen(*out_address) + 1 + sizeof *out_since_ms;
    memcpy(out_since_ms, io->data + len - sizeof *out_since_ms, sizeof *out_since_ms);
    *io = kv_bytes(io->data + len, io->len - len);
    return true;
}

static void list_print_json(const struct list *l)
{
    struct kv_bytes rest = buf_bytes(&l->items);
    json_t *instances = json_array();
    const char *address;
    uint64_t since_ms;

    while (list_next(&rest, &address, &since_ms)) {
        (void)json_array_append_new(
            instances,
            json_pack("{ss sI}", "address", address, "since", (json_int_t)since_ms));
    }
    ctl_json_print(json_pack("{so}", "instances", instances));
}

static void list_print(const struct list *l)
{
    struct kv_bytes rest = buf_bytes(&l->items);
    uint64_t now_ms = ctl_clock_ms(), since_ms;
    char span[TEXT_AMOUNT_BYTES];
    const char *address;

    while (list_next(&rest, &address, &since_ms)) {
        printf("%s%s%s\n", address, since_ms == 0 ? "" : "  since ",
               since_ms == 0 ? "" : text_span(now_ms - KV_MIN(since_ms, now_ms), span));
    }
}

/* ---- follow ---- */

struct follow {
    struct list list;
    const char *const *command;
    const char *variables[3];
    struct kv_watch *watch;
    uint64_t read_at; /* Not before. */
    bool is_watching, is_changed, has_told, has_complained;
    int status;      /* Not CTL_OK: the watch has ended for good. */
    struct buf told; /* Addresses, a line each. */
    uint64_t count;  /* Of lists that are still to be told. */
};

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct follow *f = ctx;

    (void)client;
    (void)watch;
    f->watch = batch->error != 0 ? NULL : f->watch;
    if (batch->error == KV_ERR_DENIED || batch->error == KV_ERR_BAD_REQUEST) {
        f->status = ctl_fail(batch->error == KV_ERR_DENIED ? CTL_AUTH : CTL_REFUSED,
                             "%s", batch->text);
    } else if (batch->error == 0 && batch->text[0] != '\0') {
        ctl_say("%s", batch->text);
    } else if (batch->error == 0) { /* It has begun, goes on, or tells changes. */
        f->is_changed |= batch->events_count > 0 || !f->is_watching;
        f->is_watching = true;
    }
}

static int watch_begin(struct follow *f)
{
    struct kv_client *client = f->list.ctl->client;
    struct kv_watch_options o;

    kv_watch_options_init(&o);
    o.what = KV_WATCH_PREFIX;
    o.key = kv_str(f->list.prefix);
    o.callback = on_batch;
    o.ctx = f;
    f->is_watching = false;
    return kv_watch_start(client, &o, &f->watch) == 0
               ? CTL_OK
               : ctl_fail(CTL_DATA, "%s", kv_last_error(client));
}

static int command_run(struct follow *f)
{
    struct ctl_child c = {.words = f->command,
                          .variables = f->variables,
                          .input = ctl_child_input(kv_mem(f->told.data, f->told.len))};
    struct arena scratch;
    pid_t pid;
    int status;

    if (c.input < 0) {
        return ctl_fail(CTL_DATA, "no room for the list: %s", strerror(errno));
    }
    arena_init(&scratch, 16 * 1024, 0);
    status = ctl_child_start(&c, &scratch, &pid);
    arena_close(&scratch);
    (void)close(c.input);
    while (status == CTL_OK && !ctl_child_ended(pid, false, &status)) {
        int signal = ctl_loop_signal(f->list.ctl);

        if (signal != 0) {
            f->list.ctl->ended_by = signal;
            (void)kill(pid, signal);
        }
        ctl_loop_turn(f->list.ctl, SERVICE_PAUSE_MS);
    }
    return status;
}

/* Tells the list, if its addresses are others than last time. */
static int list_tell(struct follow *f)
{
    struct kv_bytes rest = buf_bytes(&f->list.items);
    struct buf before = f->told;
    const char *address;
    uint64_t since_ms;
    bool is_same;

    buf_init(&f->told, SERVICE_LIST_BYTES_MAX);
    while (list_next(&rest, &address, &since_ms)) {
        buf_append_bytes(&f->told, kv_bytes_str(address));
        buf_append(&f->told, "\n", 1);
    }
    is_same =
        f->has_told && (f->told.data == NULL
                            ? before.len == 0
                            : kv_bytes_equal(buf_bytes(&before), buf_bytes(&f->told)));
    buf_close(&before);
    if (f->told.error != 0 || is_same) {
        return f->told.error != 0 ? ctl_fail(CTL_DATA, "no memory for the list")
                                  : CTL_OK;
    }
    f->has_told = true;
    f->count--;
    if (f->command != NULL) {
        return command_run(f);
    }
    if (f->list.ctl->format == CTL_JSON) {
        list_print_json(&f->list);
    } else {
        printf("%.*s\n", (int)f->told.len,
               f->told.len > 0 ? (const char *)f->told.data : "");
    }
    return ctl_flush(CTL_OK);
}

/* The watch only says when to read again, so none of its changes need be kept. */
static int follow_turn(struct follow *f)
{
    struct ctl *ctl = f->list.ctl;
    int status = f->watch == NULL ? watch_begin(f) : CTL_OK;

    ctl_loop_turn(ctl, SERVICE_PAUSE_MS);
    if (status != CTL_OK || !f->is_changed || uv_now(ctl_loop_uv(ctl)) < f->read_at) {
        return status;
    }
    f->is_changed = false;
    f->read_at = uv_now(ctl_loop_uv(ctl)) + SERVICE_PAUSE_MS;
    status = list_read(&f->list);
    if (status != CTL_OK || f->list.failure == NULL) {
        f->has_complained = false;
        return status != CTL_OK ? status : list_tell(f);
    }
    if (!f->has_complained) {
        ctl_say("the last list stands; trying again: %s", f->list.failure->text);
    }
    f->is_changed = f->has_complained = true;
    return CTL_OK;
}

/* ---- the commands ---- */

static int list_open(struct ctl *ctl, struct list *l, const char *const **out_command)
{
    int status = service_words(ctl, 2, &l->prefix, out_command);

    l->ctl = ctl;
    buf_init(&l->items, SERVICE_LIST_BYTES_MAX);
    if (status != CTL_OK) {
        return status;
    }
    l->end_len = ctl_prefix_end(l->prefix, l->end);
    return service_open(ctl);
}

/* Calls that are under way end here, while what they write to is still there. */
static void list_close(struct list *l)
{
    kv_free(l->ctl->client);
    l->ctl->client = NULL;
    kv_result_free(l->failure);
    buf_close(&l->items);
}

static int service_list(struct ctl *ctl)
{
    const char *const *command;
    struct list l = {0};
    int status = list_open(ctl, &l, &command);

    status = status != CTL_OK ? status : list_read(&l);
    if (status == CTL_OK && l.failure != NULL) {
        status = ctl_result_fail(ctl, l.failure);
    } else if (status == CTL_OK) {
        (ctl->format == CTL_JSON ? list_print_json : list_print)(&l);
        status = l.items.len > 0 ? CTL_OK : CTL_NO;
    }
    list_close(&l);
    return status;
}

static int service_follow(struct ctl *ctl)
{
    struct follow f = {.count = UINT64_MAX};
    int status;

    if (ctl_has(ctl, CTL_OPT_COUNT) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], INT64_MAX, &f.count) ||
         f.count == 0)) {
        return ctl_fail(CTL_USAGE, "--count takes a number of lists");
    }
    buf_init(&f.told, SERVICE_LIST_BYTES_MAX);
    status = list_open(ctl, &f.list, &f.command);
    if (status == CTL_OK) {
        ctl_variables(ctl, f.variables);
    }
    while (status == CTL_OK && f.count > 0 && ctl->ended_by == 0) {
        status = follow_turn(&f);
        status = status != CTL_OK ? status : f.status;
        ctl->ended_by = ctl->ended_by != 0 ? ctl->ended_by : ctl_loop_signal(ctl);
    }
    list_close(&f.list);
    buf_close(&f.told);
    return status;
}

int ctl_service(struct ctl *ctl)
{
    static const struct ctl_word words[] = {
        {"join", "join NAME ADDRESS [-- COMMAND...]", 3, CTL_WORDS_MAX,
         CTL_BIT(TTL) | CTL_BIT(CHECK), service_join},
        {"list", "list NAME", 2, 2, 0, service_list},
        {"follow", "follow NAME [-- COMMAND...]", 2, CTL_WORDS_MAX, CTL_BIT(COUNT),
         service_follow},
    };

    return ctl_word_run(ctl, words, KV_ARRAY_COUNT(words));
}
