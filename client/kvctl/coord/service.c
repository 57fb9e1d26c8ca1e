/* client/kvctl/coord/service.c - `service list` and `service follow`. */
#include "client/kvctl/coord/service.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/child.h"
#include "client/kvctl/core/endpoints.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "common/util/buf.h"
#include "common/util/text.h"
#include "rpc/limits.h"

enum {
    SERVICE_NAME_BYTES_MAX = 128,
    SERVICE_LIST_BYTES_MAX = 256 * 1024 * 1024,
    SERVICE_PAUSE_MS = 200, /* After a failure, and between two reads. */
    SERVICE_READS_PER_TTL = 4,
    SERVICE_KEEP_MS_MIN = 2000, /* libkv may need a second to reconnect. */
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
            "service %s takes %s, optionally followed by -- COMMAND; see: kvctl help "
            "service",
            ctl->words[0], words == 2 ? "NAME" : "NAME ADDRESS");
    }
    if (name[0] == '\0' || strlen(name) > SERVICE_NAME_BYTES_MAX ||
        strpbrk(name, "{}") != NULL) {
        return ctl_fail(
            CTL_USAGE,
            "\"%s\" is not a valid service name; use 1 to %d bytes without { or }",
            ctl_escape(ctl, kv_str(name)), SERVICE_NAME_BYTES_MAX);
    }
    *out_prefix = ctl_text(ctl, "{svc/%s}/", name);
    *out_command = has_command ? &ctl->words[words] : NULL;
    return CTL_OK;
}

int service_open(struct ctl *ctl, uint32_t *out_level)
{
    int status = ctl_loop_open(ctl);

    return status != CTL_OK ? status : ctl_feature_level(ctl, out_level);
}

/* ---- one list ---- */

struct instance {
    uint64_t since_ms;      /* When it joined, in ms since 1970; 0: unknown. */
    uint64_t ttl_ms;        /* The longest remaining TTL seen; 0: no TTL. */
    uint64_t keep_until_ms; /* `follow` lists it until then, even if it expires. */
};

/* `items` has each instance as its address, a NUL, and an unaligned struct instance. */
struct list {
    struct ctl *ctl;
    const char *prefix;
    uint8_t end[KV_KEY_BYTES_MAX];
    size_t end_len;
    struct buf items;
    bool with_ttl;
    bool has_overdue; /* A key is still there although its TTL has passed. */
    bool is_asking;
    const struct kv_result *failure;
};

static void list_ask(struct list *l, struct kv_view from);

static void instance_append(struct buf *items, struct kv_bytes address,
                            const struct instance *instance)
{
    buf_append_bytes(items, address);
    buf_append(items, "", 1);
    buf_append(items, instance, sizeof *instance);
}

static void on_page(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    struct list *l = ctx;
    size_t skip = strlen(l->prefix);

    (void)client;
    for (size_t i = 0; r->error == 0 && i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        struct kv_bytes address =
            kv_bytes((const uint8_t *)item->key.data + skip, item->key.len - skip);
        struct instance instance = {.ttl_ms = item->ttl_ms};
        char since[24] = "";

        /* Skip invalid addresses, with which any writer of the prefix could inject
         * lines into a command's input. */
        if (address.len == 0 || !text_is_name(address, KV_KEY_BYTES_MAX)) {
            continue;
        }
        memcpy(since, item->value.data,
               item->value.len < sizeof since ? item->value.len : 0);
        (void)ctl_number_parse(since, INT64_MAX, &instance.since_ms);
        instance_append(&l->items, address, &instance);
        l->has_overdue = l->has_overdue || item->ttl_ms == 1;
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
    request.with_ttl = l->with_ttl;
    request.deadline_ms = l->ctl->timeout_ms;
    l->is_asking = kv_start(l->ctl->client, request, on_page, l) == 0;
    l->items.error = l->is_asking ? l->items.error : KV_ERR_NO_MEMORY;
}

/* After CTL_OK, either l->items is complete or l->failure is set. */
static int list_read(struct list *l)
{
    struct ctl *ctl = l->ctl;

    kv_result_free(l->failure);
    l->failure = NULL;
    l->has_overdue = false;
    buf_reset(&l->items);
    list_ask(l, kv_str(l->prefix));
    while (l->is_asking && (ctl->ended_by = ctl_loop_signal(ctl)) == 0) {
        ctl_loop_turn(ctl, SERVICE_PAUSE_MS);
    }
    return ctl->ended_by != 0 ? CTL_UNKNOWN
           : l->items.error != 0
               ? ctl_fail(CTL_DATA, "out of memory for the list of instances")
               : CTL_OK;
}

static bool list_next(struct kv_bytes *io, const char **out_address,
                      struct instance *out)
{
    size_t len;

    if (io->len == 0) {
        return false;
    }
    *out_address = (const char *)io->data;
    len = strlen(*out_address) + 1 + sizeof *out;
    memcpy(out, io->data + len - sizeof *out, sizeof *out);
    *io = kv_bytes(io->data + len, io->len - len);
    return true;
}

static void list_print_json(const struct buf *items)
{
    struct kv_bytes rest = buf_bytes(items);
    json_t *instances = json_array();
    const char *address;
    struct instance one;

    while (list_next(&rest, &address, &one)) {
        (void)json_array_append_new(instances,
                                    json_pack("{ss sI}", "address", address, "since",
                                              (json_int_t)one.since_ms));
    }
    ctl_json_print(json_pack("{so}", "instances", instances));
}

static void list_print(const struct buf *items)
{
    struct kv_bytes rest = buf_bytes(items);
    uint64_t now_ms = ctl_clock_ms();
    struct instance one;
    char span[TEXT_AMOUNT_BYTES];
    const char *address;

    while (list_next(&rest, &address, &one)) {
        uint64_t since_ms = one.since_ms;

        printf("%s%s%s\n", address, since_ms == 0 ? "" : "  since ",
               since_ms == 0 ? "" : text_span(now_ms - KV_MIN(since_ms, now_ms), span));
    }
}

/* ---- follow ---- */

/* While the cluster is unavailable, instances without a lease cannot touch their keys,
 * which expire when it recovers. A follower therefore reads the list four times per
 * TTL. If half of an instance's TTL has passed between two reads, there was an outage,
 * and the instance stays listed for another TTL unless it deletes its key. */

struct follow {
    struct list list;
    const char *const *command;
    const char *variables[3];
    struct kv_watch *watch;
    uint64_t read_at;    /* The earliest time of the next read. */
    uint64_t reread_at;  /* When to read even without a watch event. */
    uint64_t healthy_at; /* The last read that showed a working cluster. */
    struct buf known;    /* The instances after the last read, as in struct list. */
    bool is_watching, is_changed, has_reported, has_warned;
    int status;          /* An exit status if the watch has failed permanently. */
    struct buf reported; /* The last reported addresses, one per line. */
    uint64_t count;      /* Remaining lists of --count. */
};

/* An instance that deleted its key has left on purpose, so it is not kept. */
static void instance_forget(struct follow *f, struct kv_view key)
{
    size_t skip = KV_MIN(strlen(f->list.prefix), key.len);
    struct kv_bytes left = kv_bytes((const uint8_t *)key.data + skip, key.len - skip);
    struct kv_bytes rest = buf_bytes(&f->known);
    struct instance one;
    const char *address;

    while (list_next(&rest, &address, &one)) {
        if (kv_bytes_equal(kv_bytes_str(address), left)) {
            one.ttl_ms = one.keep_until_ms = 0;
            memcpy(f->known.data + f->known.len - rest.len - sizeof one, &one,
                   sizeof one);
        }
    }
}

/* Adds the known instances that are missing from the new list but must stay listed.
 * Both lists are sorted by address. */
static int list_merge(struct follow *f, uint64_t now)
{
    struct kv_bytes fresh = buf_bytes(&f->list.items), known = buf_bytes(&f->known);
    const char *fresh_address = "", *known_address = "";
    struct instance is = {0}, was = {0};
    bool has_fresh = list_next(&fresh, &fresh_address, &is);
    bool has_known = list_next(&known, &known_address, &was);
    struct buf merged;

    buf_init(&merged, SERVICE_LIST_BYTES_MAX);
    f->reread_at = UINT64_MAX;
    while (has_fresh || has_known) {
        int order = !has_known   ? -1
                    : !has_fresh ? 1
                                 : strcmp(fresh_address, known_address);
        struct instance one = order > 0 ? was : is;

        if (order == 0 && is.ttl_ms != 0) {
            one.ttl_ms = KV_MAX(is.ttl_ms, was.ttl_ms);
            one.keep_until_ms = was.keep_until_ms;
        }
        if (one.ttl_ms != 0 && order >= 0 && now - f->healthy_at > one.ttl_ms / 2) {
            one.keep_until_ms = now + KV_MAX(one.ttl_ms, (uint64_t)SERVICE_KEEP_MS_MIN);
        }
        if (order <= 0 || now < one.keep_until_ms) {
            instance_append(
                &merged, kv_bytes_str(order > 0 ? known_address : fresh_address), &one);
            if (one.ttl_ms != 0) {
                f->reread_at =
                    KV_MIN(f->reread_at, now + one.ttl_ms / SERVICE_READS_PER_TTL);
            }
        }
        has_fresh = order <= 0 ? list_next(&fresh, &fresh_address, &is) : has_fresh;
        has_known = order >= 0 ? list_next(&known, &known_address, &was) : has_known;
    }
    f->healthy_at = f->list.has_overdue ? f->healthy_at : now;
    buf_close(&f->known);
    f->known = merged;
    return merged.error != 0
               ? ctl_fail(CTL_DATA, "out of memory for the list of instances")
               : CTL_OK;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct follow *f = ctx;

    (void)client;
    (void)watch;
    f->watch = batch->error != 0 ? NULL : f->watch;
    for (size_t i = 0; i < batch->events_count; i++) {
        if (batch->events[i].type == KV_EVENT_DEL ||
            batch->events[i].type == KV_EVENT_DELRANGE) {
            instance_forget(f, batch->events[i].key);
        }
    }
    if (batch->error == KV_ERR_OTHER_CLUSTER) {
        f->status = ctl_other_cluster_fail();
    } else if (batch->error == KV_ERR_DENIED || batch->error == KV_ERR_BAD_REQUEST) {
        f->status = ctl_fail(batch->error == KV_ERR_DENIED ? CTL_AUTH : CTL_REFUSED,
                             "%s", batch->text);
    } else if (batch->error == 0 && batch->text[0] != '\0') {
        ctl_say("%s", batch->text);
        /* The watch has started, resumed or seen changes. */
    } else if (batch->error == 0) {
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
    struct ctl_child c = {
        .words = f->command,
        .variables = f->variables,
        .input = ctl_child_input(kv_mem(f->reported.data, f->reported.len))};
    struct arena scratch;
    int status;

    if (c.input < 0) {
        return ctl_fail(CTL_DATA,
                        "cannot create a temporary file for the list of instances: %s",
                        strerror(errno));
    }
    arena_init(&scratch, 16 * 1024, 0);
    status = ctl_child_start(&c, &scratch);
    arena_close(&scratch);
    (void)close(c.input);
    while (status == CTL_OK && !ctl_child_poll(&c, false)) {
        int signal = ctl_loop_signal(f->list.ctl);

        if (signal != 0) {
            f->list.ctl->ended_by = signal;
            ctl_child_signal(&c, signal);
        }
        ctl_loop_turn(f->list.ctl, SERVICE_PAUSE_MS);
    }
    return status == CTL_OK ? c.status : status;
}

/* Prints the list or passes it to the command, if its addresses have changed. */
static int list_report(struct follow *f)
{
    struct kv_bytes rest = buf_bytes(&f->known);
    struct buf before = f->reported;
    const char *address;
    struct instance one;
    bool is_same;

    buf_init(&f->reported, SERVICE_LIST_BYTES_MAX);
    while (list_next(&rest, &address, &one)) {
        buf_append_bytes(&f->reported, kv_bytes_str(address));
        buf_append(&f->reported, "\n", 1);
    }
    is_same = f->has_reported &&
              (f->reported.data == NULL
                   ? before.len == 0
                   : kv_bytes_equal(buf_bytes(&before), buf_bytes(&f->reported)));
    buf_close(&before);
    if (f->reported.error != 0 || is_same) {
        return f->reported.error != 0
                   ? ctl_fail(CTL_DATA, "out of memory for the list of instances")
                   : CTL_OK;
    }
    f->has_reported = true;
    f->count--;
    if (f->command != NULL) {
        return command_run(f);
    }
    if (f->list.ctl->format == CTL_JSON) {
        list_print_json(&f->known);
    } else {
        printf("%.*s\n", (int)f->reported.len,
               f->reported.len > 0 ? (const char *)f->reported.data : "");
    }
    return ctl_flush(CTL_OK);
}

/* The list is always reread, so a watch that misses events is simply restarted. */
static int follow_step(struct follow *f)
{
    struct ctl *ctl = f->list.ctl;
    int status = f->watch == NULL ? watch_begin(f) : CTL_OK;

    ctl_loop_turn(ctl, SERVICE_PAUSE_MS);
    f->is_changed = f->is_changed || uv_now(ctl_loop_uv(ctl)) >= f->reread_at;
    if (status != CTL_OK || f->status != CTL_OK || !f->is_changed ||
        uv_now(ctl_loop_uv(ctl)) < f->read_at) {
        return status;
    }
    f->is_changed = false;
    f->read_at = uv_now(ctl_loop_uv(ctl)) + SERVICE_PAUSE_MS;
    status = list_read(&f->list);
    if (status != CTL_OK || f->list.failure == NULL) {
        f->has_warned = false;
        status = status != CTL_OK ? status : list_merge(f, uv_now(ctl_loop_uv(ctl)));
        return status != CTL_OK ? status : list_report(f);
    }
    if (!f->has_warned) {
        ctl_say("the last list may be out of date; retrying: %s",
                f->list.failure->text);
    }
    f->is_changed = f->has_warned = true;
    return CTL_OK;
}

/* ---- the commands ---- */

static int list_open(struct ctl *ctl, struct list *l, const char *const **out_command)
{
    int status = service_words(ctl, 2, &l->prefix, out_command);
    uint32_t level;

    l->ctl = ctl;
    buf_init(&l->items, SERVICE_LIST_BYTES_MAX);
    if (status != CTL_OK) {
        return status;
    }
    l->end_len = ctl_prefix_end(l->prefix, l->end);
    return service_open(ctl, &level);
}

/* Frees the client first, because the callbacks of requests in flight write to `l`. */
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
        (ctl->format == CTL_JSON ? list_print_json : list_print)(&l.items);
        status = l.items.len > 0 ? CTL_OK : CTL_NO;
    }
    list_close(&l);
    return status;
}

static int service_follow(struct ctl *ctl)
{
    struct follow f = {
        .list.with_ttl = true, .reread_at = UINT64_MAX, .count = UINT64_MAX};
    int status;

    if (ctl_has(ctl, CTL_OPT_COUNT) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], INT64_MAX, &f.count) ||
         f.count == 0)) {
        return ctl_fail(CTL_USAGE, "--count takes a number of lists, at least 1");
    }
    buf_init(&f.reported, SERVICE_LIST_BYTES_MAX);
    buf_init(&f.known, SERVICE_LIST_BYTES_MAX);
    ctl->is_long_running = true;
    status = list_open(ctl, &f.list, &f.command);
    if (status == CTL_OK) {
        ctl_variables(ctl, f.variables);
    }
    while (status == CTL_OK && f.count > 0 && ctl->ended_by == 0) {
        status = follow_step(&f);
        status = status != CTL_OK ? status : f.status;
        ctl->ended_by = ctl->ended_by != 0 ? ctl->ended_by : ctl_loop_signal(ctl);
    }
    list_close(&f.list);
    buf_close(&f.reported);
    buf_close(&f.known);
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
