/* client/kvctl/kv/history.c - the command history: the retained changes of keys.
 *
 * It merges the changes of the groups by time, and holds one page of each group. */
#include <stdio.h>

#include "client/kvctl/core/call.h"
#include "client/kvctl/core/cluster_find.h"
#include "client/kvctl/core/memory.h"
#include "client/kvctl/core/scan.h"
#include "client/kvctl/kv/commands.h"
#include "client/kvctl/kv/history_end.h"
#include "client/kvctl/kv/history_group.h"
#include "common/util/text.h"
#include "rpc/token.h"

enum {
    PAGES_BYTES = 8 * 1024 * 1024, /* Of all groups, without their last changes. */
};

struct run {
    struct history_scan scan;
    struct history_group *readers;
    size_t readers_count;
    struct ctl_json_list list;
    uint64_t printed_count;
};

/* ---- output ---- */

static struct kv_view view_of(struct kv_bytes bytes)
{
    return kv_mem(bytes.data, bytes.len);
}

static json_t *time_json(uint64_t ms)
{
    char text[TEXT_UTC_BYTES];

    return ms != 0 ? json_string(text_utc(ms, text)) : json_null();
}

static json_t *change_json(const struct history_page_change *c)
{
    json_t *o = json_object();

    ctl_json_set(o, "time", time_json(c->time_ms));
    ctl_json_set(o, "type", json_string(rpc_event_name(c->type)));
    ctl_json_bytes(o, "key", view_of(c->key));
    if (c->type == RPC_EVENT_PUT) {
        ctl_json_bytes(o, "value", view_of(c->value));
    }
    ctl_json_set(o, "rev", json_integer((json_int_t)c->rev));
    return o;
}

static void change_print(struct run *run, const struct history_page_change *c)
{
    char time[TEXT_UTC_BYTES];

    run->printed_count++;
    if (run->scan.ctl->format == CTL_JSON) {
        ctl_json_list_add(&run->list, change_json(c));
        return;
    }
    (void)printf("%s %s ", c->time_ms != 0 ? text_utc(c->time_ms, time) : "-",
                 rpc_event_name(c->type));
    ctl_print_escaped(view_of(c->key));
    if (c->type == RPC_EVENT_PUT) {
        (void)putchar(' ');
        ctl_print_escaped(view_of(c->value));
    }
    (void)printf(" rev=%llu\n", (unsigned long long)c->rev);
}

static void reach_print(const struct run *run)
{
    const struct history_scan *scan = &run->scan;
    char time[TEXT_UTC_BYTES];

    (void)printf("# %llu change%s; ", (unsigned long long)run->printed_count,
                 run->printed_count == 1 ? "" : "s");
    if (scan->is_complete) {
        (void)puts("the history is complete since the cluster was created");
    } else if (scan->since_ms != 0) {
        (void)printf("the history is complete since %s\n",
                     text_utc(scan->since_ms, time));
    } else {
        (void)puts("the history begins at an unknown time before the upgrade to 0.8.0");
    }
}

static void end_print(struct run *run, int status)
{
    const struct history_scan *scan = &run->scan;

    if (scan->ctl->format == CTL_JSON) {
        ctl_json_list_end(&run->list, status,
                          json_pack("{sb so}", "complete", scan->is_complete, "since",
                                    time_json(scan->since_ms)));
    } else if (status == CTL_OK) {
        reach_print(run);
    }
    if (status == CTL_OK && scan->unasked_node != 0) {
        ctl_say("node %u has not responded, and may have older changes; see: kvctl "
                "status",
                scan->unasked_node);
    }
}

/* ---- merging ---- */

/* With the revision as the second criterion, the changes of one stay together. */
static bool is_earlier(const struct history_page_change *a,
                       const struct history_page_change *b)
{
    return a->time_ms != b->time_ms ? a->time_ms < b->time_ms : a->rev < b->rev;
}

/* Returns NULL if all readers have ended. */
static struct history_group *earliest_find(const struct run *run)
{
    struct history_group *earliest = NULL;

    for (size_t i = 0; i < run->readers_count; i++) {
        struct history_group *r = &run->readers[i];

        if (r->has_change &&
            (earliest == NULL || is_earlier(&r->change, &earliest->change))) {
            earliest = r;
        }
    }
    return earliest;
}

static int merge(struct run *run)
{
    int status = CTL_OK;

    for (size_t i = 0; i < run->readers_count && status == CTL_OK; i++) {
        status = history_group_next(&run->scan, &run->readers[i]);
    }
    while (status == CTL_OK) {
        struct history_group *r = earliest_find(run);

        if (r == NULL || ferror(stdout) != 0) {
            return ctl_flush(status);
        }
        change_print(run, &r->change);
        status = history_group_next(&run->scan, r);
    }
    return status;
}

/* After resharding, any group that has ever had slots may have earlier changes. */
static bool may_have_owned_keys(const struct kv_sharding *sharding,
                                const struct kv_group *g)
{
    return sharding != NULL && g->id != 0 &&
           (g->slots_count > 0 || sharding->states[g->id] != KV_GROUP_JOINING);
}

/* `end` names the groups that own the keys now. */
static void readers_init(struct run *run, const struct kv_result *map,
                         struct kv_bytes end)
{
    const struct kv_sharding *sharding = kv_result_sharding(map);
    const struct kv_cluster *cluster = map->cluster;

    run->readers = ctl_memory_require(arena_alloc(
        &run->scan.ctl->arena, (cluster->groups_count + 1) * sizeof *run->readers));
    for (size_t i = 0; i < cluster->groups_count; i++) {
        const struct kv_group *g = &cluster->groups[i];
        uint64_t end_rev = token_rev(end, g->id);

        if (end_rev != 0 || may_have_owned_keys(sharding, g)) {
            history_group_init(&run->readers[run->readers_count++], g, end_rev);
        }
    }
    run->scan.layout = sharding != NULL ? sharding->layout : 0;
    run->scan.page_bytes = (uint32_t)KV_MIN(
        PAGES_BYTES / KV_MAX(run->readers_count, 1u), (size_t)HISTORY_PAGE_BYTES_MAX);
}

/* ---- the command ---- */

static int keys_read(struct ctl *ctl, struct history_scan *out)
{
    out->is_prefix = ctl_has(ctl, CTL_OPT_PREFIX);
    if (ctl->words_count != (out->is_prefix ? 0 : 1)) {
        return ctl_fail(CTL_USAGE, "history takes KEY or --prefix P");
    }
    out->key = kv_str(out->is_prefix ? ctl->values[CTL_OPT_PREFIX] : ctl->words[0]);
    return CTL_OK;
}

int ctl_history(struct ctl *ctl)
{
    struct run run = {.scan = {.ctl = ctl, .is_complete = true},
                      .list.name = "changes"};
    const struct kv_result *map;
    struct kv_bytes end;
    int status = keys_read(ctl, &run.scan);

    if (status == CTL_OK) {
        status = cluster_find(ctl, FIND_QUIET, NULL);
    }
    if (status == CTL_OK) {
        status = history_end_find(ctl, run.scan.key, run.scan.is_prefix, &end);
    }
    if (status == CTL_OK) {
        /* The map must have the groups that the end names. */
        ctl_deadline_renew(ctl);
        status = ctl_call(ctl, kv_map(), &map);
    }
    if (status != CTL_OK) {
        return status;
    }
    readers_init(&run, map, end);
    status = merge(&run);
    end_print(&run, status);
    for (size_t i = 0; i < run.readers_count; i++) {
        history_group_close(&run.readers[i]);
    }
    kv_result_free(map);
    return status;
}
