/* client/kvctl/kv/range.c - the commands range and count. */
#include <stdio.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/level.h"
#include "client/kvctl/core/out.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/kv/commands.h"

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
    if (strlen(prefix) > KV_KEY_BYTES_MAX) {
        return ctl_fail(CTL_USAGE, "the prefix is longer than 480 bytes");
    }
    *out_begin = kv_str(prefix);
    *out_end = kv_mem(end_bytes, ctl_prefix_end(prefix, end_bytes));
    return CTL_OK;
}

/* ---- range ---- */

/* What a range listing has printed so far. */
struct listing {
    uint64_t count;
    struct ctl_json_list items;
    json_t *ats;                /* Each group's first, and therefore oldest, `at`. */
    bool has_at[KV_GROUPS_MAX]; /* By group ID. */
    bool is_paged;
    const char *pos; /* Of a snapshot, in hex; otherwise NULL. */
};

static json_t *item_json(const struct ctl *ctl, const struct kv_item *item)
{
    json_t *object = json_object();

    ctl_json_bytes(object, "key", item->key);
    if (!ctl_has(ctl, CTL_OPT_KEYS_ONLY)) {
        ctl_json_bytes(object, "value", item->value);
    }
    ctl_json_set(object, "rev", json_integer((json_int_t)item->rev));
    return object;
}

static void range_json(const struct ctl *ctl, struct listing *l,
                       const struct kv_result *page)
{
    for (size_t i = 0; i < page->items_count; i++) {
        ctl_json_list_add(&l->items, item_json(ctl, &page->items[i]));
    }
    for (size_t i = 0; i < page->ats_count; i++) {
        const struct kv_at *at = &page->ats[i];

        if (at->group < KV_GROUPS_MAX && !l->has_at[at->group]) {
            l->has_at[at->group] = true;
            (void)json_array_append_new(l->ats, ctl_json_at(at));
        }
    }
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

/* Each page is a table of its own, because later pages may need wider columns. */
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

static void range_print(struct ctl *ctl, struct listing *l,
                        const struct kv_result *page)
{
    if (ctl->format == CTL_JSON) {
        range_json(ctl, l, page);
    } else if (ctl->format == CTL_TABLE) {
        range_table(ctl, page);
    } else {
        for (size_t i = 0; i < page->items_count; i++) {
            range_simple_item(ctl, &page->items[i]);
        }
    }
    l->count += page->items_count;
}

/* Returns the limit of the page that follows `count` items; 0 at the end of --limit. */
static uint32_t page_limit(const struct ctl *ctl, uint64_t count)
{
    uint64_t left =
        ctl->limit == 0 ? UINT64_MAX : ctl->limit - KV_MIN(count, (uint64_t)ctl->limit);

    return (uint32_t)KV_MIN(left, (uint64_t)KV_RANGE_ITEMS_MAX);
}

static int range_take(struct ctl *ctl, struct ctl_scan *scan,
                      const struct kv_result *page)
{
    struct listing *l = scan->ctx;

    range_print(ctl, l, page);
    l->is_paged = scan->pages_count > 1;
    scan->request.limit = page_limit(ctl, l->count);
    scan->is_done = scan->request.limit == 0;
    return CTL_OK;
}

static int range_pages(struct ctl *ctl, struct kv_view begin, struct kv_view end,
                       struct listing *l)
{
    struct ctl_scan scan = {
        .request = kv_range(begin, end), .take = range_take, .ctx = l};
    int status = ctl_level_take(ctl, &scan.request);

    if (status != CTL_OK) {
        return status;
    }
    scan.request.limit = page_limit(ctl, 0);
    return ctl_scan_run(ctl, &scan);
}

static int range_snapshot(struct ctl *ctl, struct kv_view begin, struct kv_view end,
                          struct listing *l)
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
    if (status == CTL_OK) {
        status = ctl_call(ctl, request, &r);
    }
    if (status != CTL_OK) {
        return status;
    }
    range_print(ctl, l, r);
    l->pos = ctl_hex(ctl, r->value.data, r->value.len);
    if (ctl_has(ctl, CTL_OPT_POS)) {
        (void)fprintf(stderr, "pos %s\n", l->pos);
    }
    kv_result_free(r);
    return ctl_flush(CTL_OK);
}

int ctl_range(struct ctl *ctl)
{
    uint8_t end_bytes[KV_KEY_BYTES_MAX];
    struct kv_view begin;
    struct kv_view end;
    struct listing l = {.items.name = "items"};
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
    l.ats = json_array();
    status = (is_snapshot ? range_snapshot : range_pages)(ctl, begin, end, &l);
    if (ctl->format == CTL_JSON) {
        ctl_json_list_end(&l.items, status,
                          json_pack("{sO ss* so*}", "at", l.ats, "pos", l.pos, "paged",
                                    l.is_paged ? json_true() : NULL));
    } else if (status == CTL_OK && l.is_paged) {
        ctl_say("the list was read in pages, so it is not one point in time; for that, "
                "use: kvctl export");
    }
    json_decref(l.ats);
    return status;
}

/* ---- count ---- */

static void count_print(const struct ctl *ctl, const struct kv_result *r, int64_t keys,
                        bool is_paged)
{
    json_t *object;
    json_t *ats;

    if (ctl->format != CTL_JSON) {
        printf("%lld\n", (long long)keys);
        if (is_paged) {
            ctl_say("the keys were counted in pages, so the number is not of one "
                    "point in time");
        }
        return;
    }
    object = json_object();
    ats = json_array();
    for (size_t i = 0; i < r->ats_count; i++) {
        (void)json_array_append_new(ats, ctl_json_at(&r->ats[i]));
    }
    ctl_json_set(object, "count", json_integer((json_int_t)keys));
    ctl_json_set(object, "at", ats);
    if (is_paged) {
        ctl_json_set(object, "paged", json_true());
    }
    ctl_json_print(object);
}

static int count_take(struct ctl *ctl, struct ctl_scan *scan,
                      const struct kv_result *page)
{
    int64_t *keys = scan->ctx;

    *keys += page->number;
    if (!page->more) {
        /* A node counts a larger range in pages too, even for one reply. */
        count_print(ctl, page, *keys,
                    scan->pages_count > 1 || *keys > KV_RANGE_ITEMS_MAX);
    }
    return CTL_OK;
}

int ctl_count(struct ctl *ctl)
{
    uint8_t end_bytes[KV_KEY_BYTES_MAX];
    struct kv_extension extension = {.partial = 1};
    int64_t keys = 0;
    struct ctl_scan scan = {.take = count_take, .ctx = &keys};
    struct kv_view begin;
    struct kv_view end;
    int status = range_bounds(ctl, end_bytes, &begin, &end);

    if (status != CTL_OK) {
        return status;
    }
    scan.request = kv_extend(kv_count(begin, end), &extension, sizeof extension);
    status = ctl_level_take(ctl, &scan.request);
    if (status != CTL_OK) {
        return status;
    }
    return ctl_scan_run(ctl, &scan);
}
