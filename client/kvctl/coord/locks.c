/* client/kvctl/coord/locks.c - `kvctl locks` and `kvctl locks release`.
 *
 * The list is read in pages: lock.list gives the names, and one lock.info per name, all
 * in flight together, gives the holders. It is therefore not a snapshot. */
#include <stdio.h>
#include <uv.h>

#include "client/kvctl/coord/commands.h"
#include "client/kvctl/core/call.h"
#include "client/kvctl/core/loop.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "common/base/step_size.h"
#include "common/io/monotonic.h"
#include "common/util/text.h"
#include "rpc/limits.h"

enum {
    /* Each lock of a page takes a request, and these are in flight together. */
    LOCKS_PAGE_MIN = 16,
    LOCKS_PAGE_START = 256,
    LOCKS_PAGE_MAX = KV_INFLIGHT_PER_CONN_MAX / 2,
};

/* `kvctl lock` shows HOST:PID in the value; other clients may set only the owner. */
static const char *holder_text(struct ctl *ctl, const struct kv_item *holder)
{
    return ctl_escape(ctl, holder->value.len > 0 ? holder->value : holder->key);
}

static json_t *holder_json(const struct kv_item *holder)
{
    json_t *out = json_object();

    ctl_json_set(out, "token", json_integer((json_int_t)holder->rev));
    ctl_json_bytes(out, "owner", holder->key);
    ctl_json_bytes(out, "value", holder->value);
    ctl_json_set(out, "left_ms", json_integer(holder->ttl_ms));
    return out;
}

/* ---- listing ---- */

struct listing {
    size_t holders;
    struct window window;
};

struct page {
    const struct kv_result *names;
    const struct kv_result
        *infos[LOCKS_PAGE_MAX]; /* One per name; NULL while in flight. */
};

static void on_info(struct kv_client *client, const struct kv_result *r, void *ctx)
{
    const struct kv_result **out_info = ctx;

    (void)client;
    *out_info = kv_result_copy(r);
}

/* Fills in page->infos. No call is in flight when it returns. */
static int infos_read(struct ctl *ctl, struct page *page)
{
    size_t started = 0;
    int status = CTL_OK;

    while (status == CTL_OK && started < page->names->items_count) {
        struct kv_request info = kv_lock_info(page->names->items[started].key);

        info.deadline_ms = ctl->timeout_ms;
        if (kv_start(ctl->client, info, on_info, &page->infos[started]) == 0) {
            started++;
        } else {
            status = ctl_fail(CTL_DATA, "%s", kv_last_error(ctl->client));
        }
    }
    for (size_t i = 0; i < started; i++) {
        while (page->infos[i] == NULL) {
            (void)uv_run(ctl_loop_uv(ctl), UV_RUN_ONCE);
        }
        if (status == CTL_OK && page->infos[i]->error != 0) {
            status = ctl_result_fail(ctl, page->infos[i]);
        }
    }
    return status;
}

static void lock_print_json(struct kv_view name, const struct kv_result *info)
{
    json_t *out = json_object(), *holders = json_array();

    for (size_t i = 0; i < info->items_count; i++) {
        (void)json_array_append_new(holders, holder_json(&info->items[i]));
    }
    ctl_json_bytes(out, "name", name);
    ctl_json_set(out, "permits", json_integer(info->permits));
    ctl_json_set(out, "waiting", json_integer(info->waiting));
    ctl_json_set(out, "holders", holders);
    ctl_json_print(out);
}

static void lock_add_rows(struct ctl_table *t, struct kv_view name,
                          const struct kv_result *info)
{
    struct ctl *ctl = t->ctl;
    char span[TEXT_AMOUNT_BYTES];

    for (size_t i = 0; i < info->items_count; i++) {
        const struct kv_item *holder = &info->items[i];

        ctl_table_row(t, (const char *const[]){
                             ctl_escape(ctl, name), holder_text(ctl, holder),
                             ctl_text(ctl, "%llu", (unsigned long long)holder->rev),
                             ctl_text(ctl, "%s", text_span(holder->ttl_ms, span)),
                             ctl_text(ctl, "%zu/%u", info->items_count, info->permits),
                             ctl_text(ctl, "%u", info->waiting)});
    }
}

/* Prints the page's locks that are still held. Returns the number of their holders. */
static size_t page_print(struct ctl *ctl, const struct page *page)
{
    static const char *const heads[] = {"NAME",  "HOLDER",  "TOKEN",
                                        "LEASE", "PERMITS", "WAITING"};
    const struct kv_item *names = page->names->items;
    size_t holders = 0;
    struct ctl_table t;

    for (size_t i = 0; i < page->names->items_count; i++) {
        holders += page->infos[i]->items_count;
        if (ctl->format == CTL_JSON && page->infos[i]->items_count > 0) {
            lock_print_json(names[i].key, page->infos[i]);
        }
    }
    if (ctl->format != CTL_JSON && holders > 0) {
        ctl_table_begin(&t, ctl, (uint32_t)holders, heads, (int)KV_ARRAY_COUNT(heads));
        for (size_t i = 0; i < page->names->items_count; i++) {
            lock_add_rows(&t, names[i].key, page->infos[i]);
        }
        ctl_table_print(&t);
    }
    return holders;
}

/* Reads the holders of the locks in `names`, and prints them. */
static int page_show(struct ctl *ctl, struct ctl_scan *scan,
                     const struct kv_result *names)
{
    struct listing *l = scan->ctx;
    struct page page = {.names = names};
    int status;

    if (names->items_count > LOCKS_PAGE_MAX) {
        return ctl_fail(CTL_DATA, "%s sent an invalid page of locks", names->endpoint);
    }
    status = infos_read(ctl, &page);
    if (status == CTL_OK) {
        window_reply(&l->window, window_send(&l->window, l->window.size, scan->sent_ms),
                     monotonic_ms());
        scan->request.limit = step_size(l->window.size);
        l->holders += page_print(ctl, &page);
    }
    for (size_t i = 0; i < names->items_count; i++) {
        kv_result_free(page.infos[i]);
    }
    return status;
}

static int locks_list(struct ctl *ctl, const char *prefix)
{
    uint8_t end[KV_LOCK_NAME_BYTES_MAX];
    struct listing l = {0};
    struct ctl_scan scan = {.take = page_show, .ctx = &l};
    int status;

    if (strlen(prefix) > sizeof end) {
        return ctl_fail(
            CTL_USAGE,
            "the prefix is longer than 256 bytes, the limit for a lock name");
    }
    scan.request =
        kv_lock_list(kv_str(prefix), kv_mem(end, ctl_prefix_end(prefix, end)));
    window_init(&l.window,
                (struct window_limits){.min = LOCKS_PAGE_MIN,
                                       .start = LOCKS_PAGE_START,
                                       .max = LOCKS_PAGE_MAX},
                ctl->timeout_ms);
    scan.request.limit = step_size(l.window.size);
    scan.request.level = KV_LEVEL_LINEARIZABLE;
    status = ctl_loop_open(ctl);
    if (status == CTL_OK) {
        status = ctl_scan_run(ctl, &scan);
    }
    if (status == CTL_OK && l.holders == 0 && ctl->format != CTL_JSON) {
        ctl_say("no lock is held%s", prefix[0] != '\0' ? " with this prefix" : "");
    }
    return status;
}

/* ---- releasing ---- */

static const struct kv_item *holder_find(const struct kv_result *info, uint64_t token)
{
    for (size_t i = 0; i < info->items_count; i++) {
        if (token == 0 || info->items[i].rev == token) {
            return &info->items[i];
        }
    }
    return NULL;
}

/* Revokes the token. `holder` is NULL if the token is not held; the revocation still
 * raises the fences, which completes an earlier, interrupted release. */
static int token_revoke(struct ctl *ctl, const char *name, uint64_t token,
                        const struct kv_item *holder)
{
    const char *shown = ctl_escape(ctl, kv_str(name));
    const struct kv_result *r;
    int status = ctl_call(ctl, kv_lock_revoke(kv_str(name), token), &r);

    if (status == CTL_UNKNOWN) {
        ctl_say("to finish the release, run: kvctl locks release %s %llu",
                ctl_operand(ctl, name), (unsigned long long)token);
    }
    if (status != CTL_OK) {
        return status;
    }
    status = r->released ? CTL_OK : CTL_NO;
    if (ctl->format == CTL_JSON) {
        json_t *out = json_object();

        ctl_json_bytes(out, "name", kv_str(name));
        ctl_json_set(out, "token", json_integer((json_int_t)token));
        ctl_json_set(out, "released", json_boolean(r->released));
        ctl_json_print(out);
    } else if (r->released) {
        printf("released %s: token %llu", shown, (unsigned long long)token);
        if (holder != NULL) {
            printf(" of %s", holder_text(ctl, holder));
        }
        printf("\n");
    } else {
        ctl_say("%s is not held with token %llu, so nothing was released; see: kvctl "
                "locks %s",
                shown, (unsigned long long)token, ctl_operand(ctl, name));
    }
    kv_result_free(r);
    return status;
}

static int locks_release(struct ctl *ctl)
{
    const char *name = ctl->words[1];
    const struct kv_item *holder;
    const struct kv_result *info;
    uint64_t token = 0;
    int status;

    if (ctl->words_count == 3 &&
        (!ctl_number_parse(ctl->words[2], INT64_MAX, &token) || token == 0)) {
        return ctl_fail(CTL_USAGE,
                        "\"%s\" is not a fencing token; kvctl locks shows it",
                        ctl->words[2]);
    }
    status = ctl_call(ctl, kv_lock_info(kv_str(name)), &info);
    if (status != CTL_OK) {
        return status;
    }
    holder = holder_find(info, token);
    if (token != 0) {
        status = token_revoke(ctl, name, token, holder);
    } else if (holder == NULL) {
        status = ctl_fail(CTL_NO, "%s is not held; nothing was released",
                          ctl_escape(ctl, kv_str(name)));
    } else if (info->items_count > 1) {
        status = ctl_fail(
            CTL_USAGE,
            "semaphore %s has %zu holders, so a TOKEN is required; list them with: "
            "kvctl locks %s",
            ctl_escape(ctl, kv_str(name)), info->items_count, ctl_operand(ctl, name));
    } else {
        status = token_revoke(ctl, name, holder->rev, holder);
    }
    kv_result_free(info);
    return status;
}

int ctl_locks(struct ctl *ctl)
{
    /* After "--" the word "release" is a prefix like any other. */
    bool is_release = ctl->words_count > 0 && ctl->words_ended != 0 &&
                      strcmp(ctl->words[0], "release") == 0;

    if (is_release != (ctl->words_count > 1)) {
        return ctl_fail(CTL_USAGE, "%s; usage: kvctl locks %s",
                        is_release ? "an argument is missing" : "too many arguments",
                        ctl->command->words);
    }
    if (is_release) {
        return locks_release(ctl);
    }
    return locks_list(ctl, ctl->words_count > 0 ? ctl->words[0] : "");
}
