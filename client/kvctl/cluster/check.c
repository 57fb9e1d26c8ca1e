/* client/kvctl/cluster/check.c - `kvctl check`: prints health findings and their
 * remedies. */
#include "client/kvctl/cluster/check.h"

#include <stdio.h>

#include "client/kvctl/cluster/commands.h"
#include "client/kvctl/cluster/model.h"
#include "client/kvctl/core/cluster_find.h"
#include "common/util/text.h"

enum {
    LINE_COLUMNS = 128, /* A longer finding has its remedy on the next line. */
    OK_SHOWN = 3,
};

/* ---- output ---- */

void check_json_reach_add(const struct diag_report *r, struct reach_node n, json_t *out)
{
    uint32_t ids[KV_NODES_MAX];

    ctl_json_set(out, "reach", json_string(reach_word(n.state)));
    ctl_json_set(out, "direct", ctl_json_ids(ids, reach_ids(r, n.direct, ids)));
    ctl_json_set(out, "indirect", ctl_json_ids(ids, reach_ids(r, n.indirect, ids)));
    ctl_json_set(out, "broken", ctl_json_ids(ids, reach_ids(r, n.broken, ids)));
    if (n.impaired != 0 || n.is_impaired) {
        ctl_json_set(out, "impaired", json_boolean(n.is_impaired));
        ctl_json_set(out, "impaired_links",
                     ctl_json_ids(ids, reach_ids(r, n.impaired, ids)));
    }
}

json_t *check_json_tolerance(const struct fault_tolerance *s)
{
    json_t *out;

    if (!s->is_known) {
        return json_null();
    }
    out = json_object();
    ctl_json_set(out, "nodes", json_integer(s->nodes));
    ctl_json_set(out, "nodes_whole", json_integer(s->nodes_whole));
    ctl_json_set(out, "group", json_integer(s->group));
    if (s->has_zones) {
        ctl_json_set(out, "zones", json_integer(s->zones));
    }
    return out;
}

static void json_print(const struct ctl *ctl, const struct diag_report *r,
                       const struct health *a, bool all)
{
    json_t *out = json_object();
    json_t *findings = json_array();
    char id[TEXT_HEX64_BYTES];

    for (uint32_t i = 0; i < a->count; i++) {
        const struct health_finding *f = &a->findings[i];
        json_t *one;

        if (f->severity == HEALTH_OK && !all) {
            continue;
        }
        one = json_object();
        ctl_json_set(one, "id", json_string(f->id));
        ctl_json_set(one, "severity", json_string(health_severity_word(f->severity)));
        ctl_json_set(one, "node", json_integer(f->node));
        ctl_json_set(one, "what", json_string(f->what));
        ctl_json_set(one, "command", json_string(f->command));
        (void)json_array_append_new(findings, one);
    }
    ctl_json_set(out, "cluster", json_string(text_hex64(r->cluster, id)));
    ctl_json_set(out, "ok", json_boolean(a->worst < HEALTH_WARN));
    ctl_json_set(out, "worst", json_string(health_severity_word(a->worst)));
    ctl_json_set(out, "verdict", json_string(a->verdict));
    ctl_json_set(out, "spare", check_json_tolerance(&a->spare));
    ctl_json_set(out, "findings", findings);
    cluster_find_json_print(ctl, out);
}

static bool shares_line(const struct health_finding *f, size_t width)
{
    return KV_MAX(width, strlen(f->what)) + strlen(f->command) + 6 <= LINE_COLUMNS;
}

static void findings_print(const struct health *a, bool all)
{
    static const char *const prefixes[] = {[HEALTH_OK] = "ok",
                                           [HEALTH_NOTE] = "- ",
                                           [HEALTH_WARN] = "! ",
                                           [HEALTH_BAD] = "!!"};
    size_t width = 0;

    for (uint32_t i = 0; i < a->count; i++) {
        const struct health_finding *f = &a->findings[i];

        if (f->command[0] != '\0' && shares_line(f, 0)) {
            width = KV_MAX(width, strlen(f->what));
        }
    }
    for (uint32_t i = 0; i < a->count; i++) {
        const struct health_finding *f = &a->findings[i];

        if (f->severity == HEALTH_OK && !all) {
            continue;
        }
        if (f->command[0] == '\0') {
            printf("%s %s\n", prefixes[f->severity], f->what);
        } else if (shares_line(f, 0)) {
            printf("%s %-*s   %s\n", prefixes[f->severity],
                   shares_line(f, width) ? (int)width : 0, f->what, f->command);
        } else {
            printf("%s %s\n      %s\n", prefixes[f->severity], f->what, f->command);
        }
    }
}

/* Returns true for the first findings that report a measurement, and always for the
 * age of the recovery point. */
static bool is_quoted(const struct health_finding *f, uint32_t shown)
{
    static const char *const measured[] = {"clocks", "disk-full", "certificate",
                                           "backup"};

    for (size_t k = 0; k < KV_ARRAY_COUNT(measured) && shown < OK_SHOWN; k++) {
        if (strcmp(f->id, measured[k]) == 0) {
            return true;
        }
    }
    return strcmp(f->id, "recovery-point") == 0;
}

/* Summarizes the checks that passed. */
static void rest_print(struct ctl *ctl, const struct health *a)
{
    const char *some = "";
    uint32_t count = 0, shown = 0;

    for (uint32_t i = 0; i < a->count; i++) {
        if (a->findings[i].severity != HEALTH_OK) {
            continue;
        }
        count++;
        if (is_quoted(&a->findings[i], shown)) {
            some = ctl_text(ctl, "%s%s, ", some, a->findings[i].what);
            shown++;
        }
    }
    if (count > 0) {
        printf("ok %u%s: %s...   (all: %s)\n", count,
               count < a->count ? " more" : " checks", some,
               ctl_text(ctl, "kvctl check --all"));
    }
}

static void table_print(struct ctl *ctl, const struct health *a, bool all)
{
    static const char *const heads[] = {"SEVERITY", "ID", "WHAT", "DO"};
    struct ctl_table t;

    ctl_table_begin(&t, ctl, a->count, heads, 4);
    for (uint32_t i = 0; i < a->count; i++) {
        const struct health_finding *f = &a->findings[i];

        if (f->severity != HEALTH_OK || all) {
            ctl_table_row(&t, (const char *[]){health_severity_word(f->severity), f->id,
                                               f->what, f->command});
        }
    }
    ctl_table_print(&t);
}

static void health_print(struct ctl *ctl, const struct diag_report *r,
                         const struct health *a)
{
    bool all = ctl_has(ctl, CTL_OPT_ALL);

    if (ctl->format == CTL_JSON) {
        json_print(ctl, r, a, all);
        return;
    }
    if (ctl->format == CTL_TABLE) {
        table_print(ctl, a, all);
    } else {
        findings_print(a, all);
    }
    if (!all) {
        rest_print(ctl, a);
    }
    if (a->verdict[0] != '\0') {
        printf("%s\n", a->verdict);
    }
}

/* ---- the command ---- */

/* Adds the user's cluster to the commands that the findings suggest. */
static int advice_add(struct ctl *ctl, struct health *health)
{
    struct health_finding *all =
        arena_alloc(&ctl->arena, (health->count + 1) * sizeof *all);

    if (all == NULL) {
        return ctl_fail(CTL_DATA, "out of memory");
    }
    for (uint32_t i = 0; i < health->count; i++) {
        all[i] = health->findings[i];
        all[i].what = ctl_advice(ctl, all[i].what);
        all[i].command = ctl_advice(ctl, all[i].command);
    }
    health->findings = all;
    health->verdict = ctl_advice(ctl, health->verdict);
    return CTL_OK;
}

int ctl_check(struct ctl *ctl)
{
    const char *node = ctl->values[CTL_OPT_WITHOUT];
    uint64_t without = 0;
    struct model m;
    int status;

    if (ctl_has(ctl, CTL_OPT_WITHOUT) &&
        (!ctl_number_parse(node, UINT32_MAX, &without) || without == 0)) {
        return ctl_fail(CTL_USAGE, "--without %s is not a node ID. See: kvctl status",
                        ctl_escape(ctl, kv_str(node)));
    }
    status = model_open_checked(ctl, (uint32_t)without, &m);
    if (status != CTL_OK) {
        return status;
    }
    status = advice_add(ctl, &m.health);
    if (status == CTL_OK) {
        health_print(ctl, &m.report, &m.health);
        status = m.health.worst >= HEALTH_WARN ? CTL_NO : CTL_OK;
    }
    model_close(&m);
    return status;
}
