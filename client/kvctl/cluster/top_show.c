/* client/kvctl/cluster/top_show.c - computes and prints the rows of `kvctl top`. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/cluster/check.h"
#include "client/kvctl/cluster/top.h"
#include "common/base/duration.h"
#include "common/util/text.h"

enum {
    /* Nodes are sampled at slightly different times, so a replica whose state is
     * younger than this does not count as lagging. */
    FRESH_MS = 1000,
};

static uint64_t less(uint64_t a, uint64_t b)
{
    return a - KV_MIN(a, b);
}

static uint64_t rate(uint64_t now, uint64_t before, uint64_t ms)
{
    return (uint64_t)KV_MIN((double)less(now, before) * MS_PER_S / (double)ms + 0.5,
                            1e18);
}

static uint64_t free_of(const struct diag *f)
{
    uint64_t bytes = f->disk_bytes > 0 ? f->disk_free_bytes : UINT64_MAX;

    if (f->log_quota_bytes > 0) {
        bytes = KV_MIN(bytes, less(f->log_quota_bytes, f->log_bytes));
    }
    if (f->state_quota_bytes > 0) {
        bytes = KV_MIN(bytes, less(f->state_quota_bytes, f->state_bytes));
    }
    return bytes == UINT64_MAX || f->is_full ? 0 : bytes;
}

struct top_row top_row_of(const struct diag_report *now,
                          const struct diag_report *before, const struct diag_node *n)
{
    static const struct diag at_start;
    const struct diag_node *was = diag_node_find(before, n->id);
    const struct diag *f = &n->diag;
    const struct diag *old = was != NULL ? &was->diag : &at_start;
    struct top_row row = {.free_bytes = free_of(f)};

    for (uint32_t i = 0; i < f->replicas_count; i++) {
        const struct diag_replica *x = &f->replicas[i];
        const struct diag_replica *view = fault_tolerance_view(now, x->group);

        if (x->leader == n->id) {
            row.leads++;
        }
        if (view != NULL && fault_tolerance_lags(view, x, FRESH_MS)) {
            row.behind = KV_MAX(row.behind, fault_tolerance_behind(view, x));
        }
    }
    row.has_rates =
        n->answer == DIAG_RECEIVED && was != NULL && was->answer == DIAG_RECEIVED;
    if (f->uptime_ms < old->uptime_ms) { /* A restart has reset the counters. */
        old = &at_start;
    }
    if (row.has_rates) {
        uint64_t ms = KV_MAX(f->uptime_ms - old->uptime_ms, 1);

        row.reads_per_s = rate(f->reads, old->reads, ms);
        row.writes_per_s = rate(f->writes, old->writes, ms);
        row.sync_us = diag_quantile_us(&f->syncs, &old->syncs, 500);
        row.get_us[0] = diag_quantile_us(&f->gets, &old->gets, 500);
        row.get_us[1] = diag_quantile_us(&f->gets, &old->gets, 990);
        row.put_us[0] = diag_quantile_us(&f->puts, &old->puts, 500);
        row.put_us[1] = diag_quantile_us(&f->puts, &old->puts, 990);
    }
    return row;
}

static const char *state_of(const struct diag_node *n)
{
    return n->answer == DIAG_RECEIVED ? "up" : "no answer";
}

/* ---- JSON ---- */

static void number_set(json_t *object, const char *name, uint64_t number)
{
    ctl_json_set(object, name, json_integer((json_int_t)KV_MIN(number, INT64_MAX)));
}

static json_t *json_node(const struct diag_node *n, const struct top_row *row)
{
    json_t *out = json_object();

    number_set(out, "id", n->id);
    ctl_json_set(out, "state", json_string(state_of(n)));
    if (row->has_rates) {
        number_set(out, "reads_per_s", row->reads_per_s);
        number_set(out, "writes_per_s", row->writes_per_s);
        number_set(out, "get_p50_us", row->get_us[0]);
        number_set(out, "get_p99_us", row->get_us[1]);
        number_set(out, "put_p50_us", row->put_us[0]);
        number_set(out, "put_p99_us", row->put_us[1]);
        number_set(out, "sync_p50_us", row->sync_us);
    }
    if (n->answer == DIAG_RECEIVED) {
        number_set(out, "leads", row->leads);
        number_set(out, "behind", row->behind);
        number_set(out, "free_bytes", row->free_bytes);
    }
    return out;
}

static void json_show(const struct diag_report *now, const struct diag_report *before,
                      const struct reach *reach)
{
    struct fault_tolerance tolerance = fault_tolerance_find(now, 0);
    json_t *out = json_object();
    json_t *nodes = json_array();
    char id[TEXT_HEX64_BYTES];

    for (uint32_t i = 0; i < now->nodes_count; i++) {
        struct top_row row = top_row_of(now, before, &now->nodes[i]);
        json_t *node = json_node(&now->nodes[i], &row);

        ctl_json_set(
            node, "reach",
            json_string(reach_word(reach_of(reach, now, &now->nodes[i]).state)));
        (void)json_array_append_new(nodes, node);
    }
    ctl_json_set(out, "cluster", json_string(text_hex64(now->cluster, id)));
    number_set(out, "at_ms", now->wall_at_ms);
    number_set(out, "asked", now->asked);
    ctl_json_set(out, "nodes", nodes);
    ctl_json_set(out, "spare", check_json_tolerance(&tolerance));
    if (top_is_minority(now)) {
        ctl_json_set(out, "view_of", json_integer((json_int_t)now->asked));
    }
    ctl_json_print(out);
}

/* ---- the table ---- */

/* "4,210" */
static const char *count_text(struct ctl *ctl, uint64_t n)
{
    const char *rest = "";

    for (; n >= 1000; n /= 1000) {
        rest = ctl_text(ctl, ",%03u%s", (unsigned)(n % 1000), rest);
    }
    return ctl_text(ctl, "%u%s", (unsigned)n, rest);
}

/* "0.14", "4.1", "84" */
static const char *ms_text(struct ctl *ctl, uint64_t us)
{
    return ctl_text(ctl, "%.*f",
                    us < 995    ? 2
                    : us < 9950 ? 1
                                : 0,
                    (double)us / US_PER_MS);
}

static const char *pair_text(struct ctl *ctl, const uint64_t us[2])
{
    if (us[0] == 0) {
        return "-";
    }
    return ctl_text(ctl, "%s/%s ms", ms_text(ctl, us[0]), ms_text(ctl, us[1]));
}

static void row_add(struct ctl_table *t, const struct diag_node *n,
                    const struct top_row *row)
{
    struct ctl *ctl = t->ctl;
    const char *id = ctl_text(ctl, "%" PRIu64, n->id);
    const char *reads = "-", *writes = "-", *sync = "-";
    char size[TEXT_AMOUNT_BYTES];

    if (n->answer != DIAG_RECEIVED) {
        ctl_table_row(
            t, (const char *[]){id, "-", "-", state_of(n), "-", "-", "-", "-", "-"});
        return;
    }
    if (row->has_rates) {
        reads = count_text(ctl, row->reads_per_s);
        writes = count_text(ctl, row->writes_per_s);
    }
    if (row->sync_us != 0) {
        sync = ctl_text(ctl, "%s ms", ms_text(ctl, row->sync_us));
    }
    ctl_table_row(
        t, (const char *[]){id, reads, writes, pair_text(ctl, row->get_us),
                            pair_text(ctl, row->put_us), sync,
                            count_text(ctl, row->leads), count_text(ctl, row->behind),
                            ctl_text(ctl, "%s", text_size(row->free_bytes, size))});
}

bool top_is_minority(const struct diag_report *r)
{
    uint32_t answers = 0;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].answer != DIAG_NONE) {
            answers++;
        }
    }
    return 2 * answers <= r->nodes_count;
}

/* In a pipe, stdout has only the table. */
static FILE *notes_stream(void)
{
    if (isatty(STDOUT_FILENO)) {
        return stdout;
    }
    /* The notes must follow the table if both streams lead to one file. */
    if (fflush(stdout) != 0) {
        return stdout;
    }
    return stderr;
}

void top_show(struct ctl *ctl, const struct diag_report *now,
              const struct diag_report *before, uint32_t rows_max)
{
    static const char *const heads[] = {"NODE",        "READS/s",     "WRITES/s",
                                        "GET p50/p99", "PUT p50/p99", "DISK SYNC",
                                        "LEADS",       "BEHIND",      "FREE"};
    uint32_t count = KV_MIN(now->nodes_count, rows_max);
    char text[REACH_TEXT_BYTES];
    struct reach reach;
    struct ctl_table t;

    reach_find(now, &reach);
    if (ctl->format == CTL_JSON) {
        json_show(now, before, &reach);
        return;
    }
    ctl_table_begin(&t, ctl, count, heads, KV_ARRAY_COUNT(heads));
    for (uint32_t i = 0; i < count; i++) {
        struct top_row row = top_row_of(now, before, &now->nodes[i]);

        row_add(&t, &now->nodes[i], &row);
    }
    ctl_table_print(&t);
    if (count < now->nodes_count) {
        printf("and %u more: %s\n", now->nodes_count - count,
               ctl_text(ctl, "kvctl top --count 1"));
    }
    if (top_is_minority(now)) {
        (void)fprintf(notes_stream(),
                      "this is the view of node %" PRIu64
                      ", which may be cut off from the majority\n",
                      now->asked);
        count++;
    }
    for (uint32_t i = 0; i < reach.count && count < rows_max; i++) {
        if (!reach_is_normal(reach.nodes[i])) {
            (void)fprintf(notes_stream(), "node %" PRIu64 " is %s\n", now->nodes[i].id,
                          reach_text(now, reach.nodes[i], text));
            count++;
        }
    }
}
