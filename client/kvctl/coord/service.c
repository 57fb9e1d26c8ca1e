/* client/kvctl/coord/service.c - `service list` and `service follow`. */
#include "client/kvctl/coord/service.h"

#include <stdio.h>
#include <unistd.h>
#include <uv.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cause.h"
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
    SERVICE_PAUSE_MS = 200, /* After a failure, and between two reads or reports. */
    SERVICE_READS_PER_TTL = 4,
    SERVICE_OUTAGE_MS_MIN = 3 * SERVICE_PAUSE_MS, /* A shorter gap is not an outage. */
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

int service_open(struct ctl *ctl)
{
    const struct kv_result *r;
    int status = ctl_loop_open(ctl);

    if (status != CTL_OK) {
        return status;
    }
    status = ctl_call(ctl, kv_status(), &r);
    if (status == CTL_OK) {
        kv_result_free(r);
    }
    return status;
}

/* ---- one list ---- */

struct instance {
    uint64_t since_ms; /* When it joined, in ms since 1970; 0: unknown. */
    uint64_t ttl_ms;   /* The remaining TTL; 0: no TTL, or a leased key. */
    uint64_t rev;
    enum kv_event_type change; /* KV_EVENT_PUT, except in a list of events. */
};

/* `items` has each instance as its address, a NUL, and an unaligned struct instance. */
struct list {
    struct ctl *ctl;
    const char *prefix;
    uint8_t end[KV_KEY_BYTES_MAX];
    size_t end_len;
    bool is_followed; /* Otherwise each page is printed and removed from `items`. */
    bool has_printed;
    struct ctl_json_list json;
    uint32_t limit; /* Not 0: read one page of this size. */
    struct buf items;
    uint64_t rev; /* No page was older than this revision. */
    uint32_t pages_count;
    const struct kv_result *failure;
};

static void instance_append(struct buf *items, struct kv_bytes address,
                            const struct instance *instance)
{
    buf_append_bytes(items, address);
    buf_append(items, "", 1);
    buf_append(items, instance, sizeof *instance);
}

/* Skips invalid addresses, with which any writer of the prefix could inject lines into
 * a command's input. */
static void key_append(const struct list *l, struct buf *items, struct kv_view key,
                       struct kv_view value, struct instance instance)
{
    size_t skip = KV_MIN(strlen(l->prefix), key.len);
    struct kv_bytes address =
        kv_bytes((const uint8_t *)key.data + skip, key.len - skip);
    char since[24] = "";

    if (address.len == 0 || !text_is_name(address, KV_KEY_BYTES_MAX)) {
        return;
    }
    if (value.len > 0 && value.len < sizeof since) {
        memcpy(since, value.data, value.len);
    }
    (void)ctl_number_parse(since, INT64_MAX, &instance.since_ms);
    instance_append(items, address, &instance);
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

static json_t *instance_json(const char *address, uint64_t since_ms)
{
    return json_pack("{ss sI}", "address", address, "since", (json_int_t)since_ms);
}

/* Prints l->items and removes them. */
static void list_print(struct list *l)
{
    struct kv_bytes rest = buf_bytes(&l->items);
    uint64_t now_ms = ctl_clock_ms();
    struct instance one;
    char span[TEXT_AMOUNT_BYTES];
    const char *address;

    while (list_next(&rest, &address, &one)) {
        if (l->ctl->format == CTL_JSON) {
            ctl_json_list_add(&l->json, instance_json(address, one.since_ms));
        } else if (one.since_ms == 0) {
            printf("%s\n", address);
        } else {
            printf("%s  since %s\n", address,
                   text_span(now_ms - KV_MIN(one.since_ms, now_ms), span));
        }
        l->has_printed = true;
    }
    buf_reset(&l->items);
}

static void page_take(struct list *l, const struct kv_result *r)
{
    for (size_t i = 0; i < r->items_count; i++) {
        const struct kv_item *item = &r->items[i];
        uint64_t ttl_ms = kv_item_ttl_ms(item);

        key_append(
            l, &l->items, item->key, item->value,
            (struct instance){.ttl_ms = (ttl_ms & KV_TTL_LEASED) != 0 ? 0 : ttl_ms});
        if (l->pages_count == 0) {
            l->rev = KV_MAX(l->rev, item->rev);
        }
    }
    l->pages_count++;
    if (!l->is_followed && l->items.error == 0) {
        list_print(l);
    }
}

static int page_read(struct list *l, struct kv_view from, const struct kv_result **out)
{
    struct kv_request request = kv_range(from, kv_mem(l->end, l->end_len));
    struct kv_extension extension = {.leased = true};

    request.limit = l->limit;
    request.deadline_ms = l->ctl->timeout_ms;
    if (l->is_followed) { /* The list must not be older than the start of the watch. */
        request.level = KV_LEVEL_LINEARIZABLE;
        request.with_ttl = true;
        request = kv_extend(request, &extension, sizeof extension);
    }
    return ctl_wait(l->ctl, request, out);
}

static int memory_fail(void)
{
    return ctl_fail(CTL_DATA, "out of memory for the list of instances");
}

/* Reads the instances from `address` on: all if `limit` is 0, or else one page. After
 * CTL_OK, either l->items is complete or l->failure is set. */
static int list_read(struct list *l, const char *address, uint32_t limit)
{
    char from[KV_KEY_BYTES_MAX + 1];
    const struct kv_result *page = NULL;
    int status;

    kv_result_free(l->failure);
    l->failure = NULL;
    l->limit = limit;
    l->rev = l->pages_count = 0;
    buf_reset(&l->items);
    (void)snprintf(from, sizeof from, "%s%s", l->prefix, address);
    status = page_read(l, kv_str(from), &page);
    while (status == CTL_OK && page->error == 0) {
        const struct kv_result *previous = page;

        page_take(l, page);
        if (!page->more || limit != 0 || ferror(stdout) != 0) {
            break;
        }
        status = page_read(l, previous->next, &page);
        kv_result_free(previous);
    }
    if (status != CTL_OK) {
        return status;
    }
    if (page->error != 0) {
        l->failure = page;
    } else {
        kv_result_free(page);
    }
    if (l->items.error != 0) {
        return memory_fail();
    }
    return CTL_OK;
}

/* ---- follow ---- */

/* A follower starts a watch, reads the list once, and then applies the events.
 *
 * While the cluster is unavailable, instances without a lease cannot touch their keys,
 * which expire when it recovers. If there are such instances, the follower reads one
 * key four times per TTL. If half of an instance's TTL has passed between two reads,
 * there was an outage, and the instance stays listed for another TTL unless it deletes
 * its key.
 *
 * The TTL of a key that was put is also read, because a watch that reports TTLs would
 * receive every touch. */

struct member {
    char *address;
    uint64_t since_ms;
    uint64_t ttl_ms;        /* The longest remaining TTL seen, as in struct instance. */
    uint64_t keep_until_ms; /* It is listed until then, even if it expires. */
    bool is_gone;           /* Its key does not exist. */
    bool needs_ttl;         /* Its key has not been read since it was put. */
};

struct follow {
    struct list list;
    const char *const *command;
    const char *variables[3];
    struct kv_watch *watch;
    struct buf events;      /* Not applied yet, as in struct list. */
    struct member *members; /* Sorted by address. */
    size_t members_count, members_cap;
    uint64_t listed_rev; /* The list included the events up to this revision. */
    uint64_t step_at;    /* The earliest time of the next report or read. */
    uint64_t read_at;    /* When to read a key even without an event. */
    uint64_t healthy_at; /* The last read that showed a working cluster. */
    bool is_watching, has_list, has_reported, has_warned;
    int status;          /* An exit status if the watch has failed permanently. */
    struct buf reported; /* The last reported addresses, one per line. */
    uint64_t count;      /* Remaining lists of --count. */
};

static uint64_t follow_now_ms(const struct follow *f)
{
    return uv_now(ctl_loop_uv(f->list.ctl));
}

/* Returns the member, or NULL. *out_at is its index, or where it would be inserted. */
static struct member *member_find(struct follow *f, const char *address, size_t *out_at)
{
    size_t low = 0, high = f->members_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (strcmp(f->members[middle].address, address) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *out_at = low;
    if (low == f->members_count || strcmp(f->members[low].address, address) != 0) {
        return NULL;
    }
    return &f->members[low];
}

/* Records that the key exists. Returns its member, or NULL without memory. */
static struct member *member_put(struct follow *f, const char *address,
                                 uint64_t since_ms)
{
    size_t at, bytes = strlen(address) + 1;
    struct member *m = member_find(f, address, &at);
    char *copy;

    if (m == NULL && f->members_count == f->members_cap) {
        size_t cap = 2 * f->members_cap + 16;
        struct member *grown = kv_mem_realloc(f->members, cap * sizeof *grown);

        if (grown == NULL) {
            return NULL;
        }
        f->members = grown;
        f->members_cap = cap;
    }
    if (m == NULL) {
        copy = kv_mem_zalloc(bytes);
        if (copy == NULL) {
            return NULL;
        }
        m = &f->members[at];
        memmove(m + 1, m, (f->members_count++ - at) * sizeof *m);
        *m = (struct member){.address = memcpy(copy, address, bytes)};
    }
    m->since_ms = since_ms;
    m->is_gone = false;
    return m;
}

/* Keeps the member for another TTL if the time since the last read shows an outage. */
static void member_protect(const struct follow *f, struct member *m)
{
    uint64_t now = follow_now_ms(f);

    if (m->ttl_ms != 0 &&
        now - f->healthy_at > KV_MAX(m->ttl_ms / 2, (uint64_t)SERVICE_OUTAGE_MS_MIN)) {
        m->keep_until_ms = now + KV_MAX(m->ttl_ms, (uint64_t)SERVICE_KEEP_MS_MIN);
    }
}

/* Removes the members that are no longer listed, and schedules the next read. */
static void members_sweep(struct follow *f)
{
    uint64_t now = follow_now_ms(f);
    size_t kept = 0;

    f->read_at = UINT64_MAX;
    for (size_t i = 0; i < f->members_count; i++) {
        struct member m = f->members[i];

        if (m.is_gone && now >= m.keep_until_ms) {
            kv_mem_free(m.address);
            continue;
        }
        f->members[kept++] = m;
        if (m.needs_ttl) {
            f->read_at = 0;
        } else if (m.ttl_ms != 0) {
            f->read_at =
                KV_MIN(f->read_at, f->healthy_at + m.ttl_ms / SERVICE_READS_PER_TTL);
        }
    }
    f->members_count = kept;
}

static int events_apply(struct follow *f)
{
    struct kv_bytes rest = buf_bytes(&f->events);
    const char *address;
    struct instance one;
    size_t at;

    if (f->events.error != 0) {
        return memory_fail();
    }
    while (list_next(&rest, &address, &one)) {
        struct member *m;

        if (one.rev <= f->listed_rev) {
            continue;
        }
        if (one.change == KV_EVENT_PUT) {
            m = member_put(f, address, one.since_ms);
            if (m == NULL) {
                return memory_fail();
            }
        } else {
            m = member_find(f, address, &at);
        }
        if (m == NULL) {
            continue;
        }
        m->needs_ttl = one.change == KV_EVENT_PUT;
        m->is_gone = !m->needs_ttl;
        if (one.change == KV_EVENT_EXPIRE) {
            member_protect(f, m);
        } else if (m->is_gone) { /* It has left on purpose. */
            m->ttl_ms = m->keep_until_ms = 0;
        }
    }
    buf_reset(&f->events);
    return CTL_OK;
}

/* Takes the whole list, or only the TTLs of a page, from a successful read. */
static int members_update(struct follow *f)
{
    struct kv_bytes rest = buf_bytes(&f->list.items);
    bool has_overdue = false; /* A key is still there although its TTL has passed. */
    const char *address;
    struct instance one;
    size_t at;

    for (size_t i = 0; i < f->members_count; i++) {
        member_protect(f, &f->members[i]);
        if (!f->has_list) { /* The new list shows which keys still exist. */
            f->members[i].is_gone = true;
            f->members[i].needs_ttl = false;
        }
    }
    while (list_next(&rest, &address, &one)) {
        struct member *m;

        if (f->has_list) {
            m = member_find(f, address, &at);
        } else {
            m = member_put(f, address, one.since_ms);
        }
        if (m == NULL && !f->has_list) {
            return memory_fail();
        }
        if (m != NULL) {
            if (one.ttl_ms != 0) {
                m->ttl_ms = KV_MAX(m->ttl_ms, one.ttl_ms);
            } else {
                m->ttl_ms = m->keep_until_ms = 0;
            }
            m->needs_ttl = false;
        }
        has_overdue = has_overdue || one.ttl_ms == 1;
    }
    if (!has_overdue) {
        f->healthy_at = follow_now_ms(f);
    }
    if (!f->has_list) {
        f->listed_rev = f->list.rev;
    }
    f->has_list = true;
    return CTL_OK;
}

/* Chooses where the next page begins: at the first member whose TTL is unknown, or else
 * at the key that would be overdue first. Returns the size of that page. */
static uint32_t page_choose(struct follow *f, struct member **out_first)
{
    struct member *unknown = NULL, *shortest = NULL;
    uint32_t count = 0;

    for (size_t i = 0; i < f->members_count; i++) {
        struct member *m = &f->members[i];

        if (m->needs_ttl) {
            count++;
            if (unknown == NULL) {
                unknown = m;
            }
        }
        if (m->ttl_ms != 0 && !m->is_gone &&
            (shortest == NULL || m->ttl_ms < shortest->ttl_ms)) {
            shortest = m;
        }
    }
    *out_first = unknown != NULL ? unknown : shortest;
    return KV_MIN(KV_MAX(count, 1u), (uint32_t)KV_RANGE_ITEMS_MAX);
}

/* Reads the whole list if there is none, and otherwise one page. After a failure, the
 * read remains due. */
static int members_read(struct follow *f)
{
    struct member *first = NULL;
    uint32_t limit = 0;
    int status;

    if (f->has_list) {
        limit = page_choose(f, &first);
    }
    status = list_read(&f->list, first != NULL ? first->address : "", limit);
    if (status == CTL_OK && f->list.failure != NULL && !f->has_warned) {
        ctl_say_cause(f->list.failure->text,
                      "the last list may be out of date; retrying");
    }
    f->has_warned = f->list.failure != NULL;
    if (status != CTL_OK || f->list.failure != NULL) {
        return status;
    }
    if (first != NULL) {
        first->needs_ttl = false; /* Even if its key has been deleted meanwhile. */
    }
    status = members_update(f);
    members_sweep(f);
    return status;
}

static void on_batch(struct kv_client *client, struct kv_watch *watch,
                     const struct kv_watch_batch *batch, void *ctx)
{
    struct follow *f = ctx;

    (void)client;
    (void)watch;
    if (batch->error != 0) {
        f->watch = NULL;
    }
    for (size_t i = 0; i < batch->events_count; i++) {
        const struct kv_event *e = &batch->events[i];

        key_append(&f->list, &f->events, e->key, e->value,
                   (struct instance){.rev = e->rev, .change = e->type});
    }
    if (batch->error == KV_ERR_OTHER_CLUSTER) {
        f->status = ctl_other_cluster_fail();
    } else if (batch->error == KV_ERR_DENIED || batch->error == KV_ERR_BAD_REQUEST) {
        f->status = ctl_fail(batch->error == KV_ERR_DENIED ? CTL_AUTH : CTL_REFUSED,
                             "%s", ctl_advice(f->list.ctl, batch->text));
    } else if (batch->error == 0 && batch->text[0] != '\0') {
        ctl_say_cause(batch->text, "watch");
    } else if (batch->error == 0) {
        f->is_watching = true;
    }
}

/* Also follows a watch that has lost its position, so the list is read again. */
static int watch_begin(struct follow *f)
{
    struct kv_client *client = f->list.ctl->client;
    struct kv_watch_options o;

    kv_watch_options_init(&o);
    o.what = KV_WATCH_PREFIX;
    o.key = kv_str(f->list.prefix);
    o.callback = on_batch;
    o.ctx = f;
    f->is_watching = f->has_list = false;
    buf_reset(&f->events);
    if (kv_watch_start(client, &o, &f->watch) != 0) {
        return ctl_fail(CTL_DATA, "%s", kv_last_error(client));
    }
    return CTL_OK;
}

static int command_run(struct follow *f)
{
    struct ctl_child c = {.words = f->command, .variables = f->variables};
    int status = ctl_child_start_with(&c, kv_mem(f->reported.data, f->reported.len));

    if (status != CTL_OK) {
        return status;
    }
    while (!ctl_child_poll(&c, false)) {
        int signal = ctl_loop_signal(f->list.ctl);

        if (signal != 0) {
            f->list.ctl->ended_by = signal;
            ctl_child_signal(&c, signal);
        }
        ctl_loop_turn(f->list.ctl, SERVICE_PAUSE_MS);
    }
    if (f->count == 0 || f->list.ctl->ended_by != 0) { /* No run follows. */
        return c.status;
    }
    return ctl_child_failure_say(&c);
}

static void members_print_json(const struct follow *f)
{
    struct ctl_json_list list = {.name = "instances"};

    for (size_t i = 0; i < f->members_count; i++) {
        const struct member *m = &f->members[i];

        ctl_json_list_add(&list, instance_json(m->address, m->since_ms));
    }
    ctl_json_list_end(&list, CTL_OK, NULL);
}

/* Prints the list or passes it to the command, if its addresses have changed. */
static int list_report(struct follow *f)
{
    struct buf before = f->reported;
    bool is_same;

    buf_init(&f->reported, SERVICE_LIST_BYTES_MAX);
    for (size_t i = 0; i < f->members_count; i++) {
        buf_append_bytes(&f->reported, kv_bytes_str(f->members[i].address));
        buf_append(&f->reported, "\n", 1);
    }
    if (f->reported.data == NULL) {
        is_same = before.len == 0;
    } else {
        is_same = kv_bytes_equal(buf_bytes(&before), buf_bytes(&f->reported));
    }
    buf_close(&before);
    if (f->reported.error != 0) {
        return memory_fail();
    }
    if (f->has_reported && is_same) {
        return CTL_OK;
    }
    f->has_reported = true;
    f->count--;
    if (f->command != NULL) {
        return command_run(f);
    }
    if (f->list.ctl->format == CTL_JSON) {
        members_print_json(f);
    } else {
        printf("%.*s\n", (int)f->reported.len,
               f->reported.len > 0 ? (const char *)f->reported.data : "");
    }
    return ctl_flush(CTL_OK);
}

static bool is_running(const struct follow *f, int status)
{
    return status == CTL_OK && f->count > 0 && f->list.ctl->ended_by == 0;
}

/* Events are reported before the read, which can take long during an outage. */
static int follow_step(struct follow *f)
{
    int status = CTL_OK;
    uint64_t now;

    if (f->watch == NULL) {
        status = watch_begin(f);
    }
    ctl_loop_turn(f->list.ctl, SERVICE_PAUSE_MS);
    now = follow_now_ms(f);
    if (status != CTL_OK || f->status != CTL_OK || !f->is_watching ||
        now < f->step_at) {
        return status;
    }
    if (f->has_list && (f->events.len > 0 || f->events.error != 0)) {
        f->step_at = now + SERVICE_PAUSE_MS;
        status = events_apply(f);
        members_sweep(f);
        if (status == CTL_OK) {
            status = list_report(f);
        }
    }
    if (is_running(f, status) && (!f->has_list || now >= f->read_at)) {
        f->step_at = now + SERVICE_PAUSE_MS;
        status = members_read(f);
        if (status == CTL_OK && f->has_list) {
            status = list_report(f);
        }
    }
    return status;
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
    struct list l = {.json.name = "instances"};
    int status = list_open(ctl, &l, &command);

    if (status == CTL_OK) {
        status = list_read(&l, "", 0);
    }
    if (status == CTL_OK && l.failure != NULL) {
        status = ctl_result_fail(ctl, l.failure);
    }
    status = ctl_flush(status);
    if (ctl->format == CTL_JSON) {
        ctl_json_list_end(&l.json, status, NULL);
    }
    if (status == CTL_OK && !l.has_printed) {
        status = CTL_NO;
    }
    list_close(&l);
    return status;
}

static int service_follow(struct ctl *ctl)
{
    struct follow f = {.list.is_followed = true, .count = UINT64_MAX};
    int status;

    if (ctl_has(ctl, CTL_OPT_COUNT) &&
        (!ctl_number_parse(ctl->values[CTL_OPT_COUNT], INT64_MAX, &f.count) ||
         f.count == 0)) {
        return ctl_fail(CTL_USAGE, "--count takes a number of lists, at least 1");
    }
    buf_init(&f.reported, SERVICE_LIST_BYTES_MAX);
    buf_init(&f.events, SERVICE_LIST_BYTES_MAX);
    ctl->is_long_running = true;
    status = list_open(ctl, &f.list, &f.command);
    if (status == CTL_OK) {
        ctl_variables(ctl, f.variables);
    }
    while (is_running(&f, status)) {
        status = follow_step(&f);
        if (status == CTL_OK) {
            status = f.status;
        }
        if (ctl->ended_by == 0) {
            ctl->ended_by = ctl_loop_signal(ctl);
        }
    }
    list_close(&f.list);
    buf_close(&f.reported);
    buf_close(&f.events);
    for (size_t i = 0; i < f.members_count; i++) {
        kv_mem_free(f.members[i].address);
    }
    kv_mem_free(f.members);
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
