/* jepsen/report/report.c - the page of a run. */
#include "jepsen/report/report.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "jepsen/coverage.h"
#include "jepsen/handoffs.h"
#include "jepsen/narrate.h"
#include "jepsen/outages.h"
#include "jepsen/program/log.h"
#include "jepsen/report/page.h"
#include "jepsen/report/program.h"
#include "jepsen/text.h"
#include "common/base/duration.h"
#include "common/base/err.h"

enum {
    REPORT_ANOMALIES_MAX = 12, /* With a timeline. */
    REPORT_LIST_MAX = 8,       /* Elements of a list that are shown. */
    REPORT_FAULT_ROWS_MAX = 200,
};

/* ---- small parts ---- */

double report_seconds(int64_t ns)
{
    return (double)ns / NS_PER_S;
}

void report_text(FILE *f, const char *text)
{
    for (; *text != '\0'; text++) {
        switch (*text) {
        case '&':
            fputs("&amp;", f);
            break;
        case '<':
            fputs("&lt;", f);
            break;
        case '>':
            fputs("&gt;", f);
            break;
        case '"':
            fputs("&quot;", f);
            break;
        default:
            fputc(*text, f);
        }
    }
}

/* The end of a list: where elements differ. */
static void add_list(char *out, size_t bytes, const int64_t *ints, uint32_t count)
{
    uint32_t begin = count > REPORT_LIST_MAX ? count - REPORT_LIST_MAX : 0;

    text_add(out, bytes, begin > 0 ? "[.. " : "[");
    for (uint32_t i = begin; i < count; i++) {
        text_add(out, bytes, "%s%" PRId64, i > begin ? " " : "", ints[i]);
    }
    text_add(out, bytes, "]");
}

static void add_steps(char *out, size_t bytes, const struct history *h,
                      const struct history_op *op, uint32_t key)
{
    static const char *const verbs[STEP_KINDS] = {[STEP_READ] = "read",
                                                  [STEP_WRITE] = "write",
                                                  [STEP_IF] = "if",
                                                  [STEP_EVENT] = "event"};
    const struct history_steps steps = history_steps(h, op);
    const struct history_step *fence = history_step_find(
        h, op->type == HISTORY_INVOKE ? op : &h->ops[op->mate], STEP_FENCE);
    int64_t kind = STEP_KINDS;

    if (fence != NULL) {
        text_add(out, bytes, "with token %" PRId64 "; ", fence->value);
    }
    for (const struct history_step *s = steps.begin; s != steps.end; s++) {
        if (s->kind == STEP_FENCE || s->kind == STEP_PREV ||
            (op->f == HISTORY_WATCH && s->key != key)) {
            continue;
        }
        text_add(out, bytes, "%s",
                 kind == STEP_KINDS ? ""
                 : s->kind == kind  ? ", "
                                    : "; ");
        if (s->kind != kind) {
            text_add(out, bytes, "%s ",
                     verbs[s->kind] != NULL
                         ? verbs[s->kind]
                         : history_step_name((enum history_step_kind)s->kind));
        }
        kind = s->kind;
        text_add(out, bytes, "%" PRId64, s->key);
        if (s->value != HISTORY_NIL_INT) {
            text_add(out, bytes, "=%" PRId64, s->value);
        } else if (s->kind != STEP_READ || op->type != HISTORY_INVOKE) {
            text_add(out, bytes, "=nil");
        }
    }
}

void report_value(const struct history *h, const struct history_op *op, uint32_t key,
                  char *out, size_t bytes)
{
    const struct history_value *v = &op->value;
    const int64_t *ints = history_ints(h, v);
    struct history_micro micro;
    uint32_t at = 0;

    out[0] = '\0';
    switch (v->kind) {
    case HISTORY_INT:
        text_add(out, bytes, "%" PRId64, ints[0]);
        break;
    case HISTORY_PAIR:
        text_add(out, bytes, "%" PRId64 " to %" PRId64, ints[0], ints[1]);
        break;
    case HISTORY_LIST:
        add_list(out, bytes, ints, v->count);
        break;
    case HISTORY_MICRO:
        while (history_micro_next(h, v, &at, &micro)) {
            text_add(out, bytes, "%s", out[0] != '\0' ? "; " : "");
            if (micro.is_append) {
                text_add(out, bytes, "append %" PRId64 " to list %u", micro.element,
                         micro.key);
                continue;
            }
            text_add(out, bytes, "read list %u", micro.key);
            if (op->type == HISTORY_OK) {
                text_add(out, bytes, " = ");
                add_list(out, bytes, micro.ids, micro.ids_count);
            }
        }
        break;
    case HISTORY_STEPS:
        add_steps(out, bytes, h, op, key);
        break;
    case HISTORY_NIL:
    case HISTORY_TEXT:
        text_add(out, bytes, "nil");
        break;
    }
}

void report_named_value(const struct run *r, const struct history_op *op, uint32_t key,
                        char *out, size_t bytes)
{
    report_value(&r->history, op, key, out, bytes);
    if (r->names != NULL) {
        names_restore(r->names, out, bytes);
    }
}

enum report_outcome report_outcome(const struct history_op *op)
{
    if (op->type == HISTORY_FAIL) {
        return history_is_mismatch(op) ? REPORT_MISMATCH : REPORT_FAIL;
    }
    return op->type == HISTORY_OK ? REPORT_OK : REPORT_INFO;
}

static const struct {
    const char *name, *meaning;
} outcomes[REPORT_OUTCOMES] = {
    [REPORT_OK] = {"ok", "applied"},
    [REPORT_MISMATCH] = {"mismatch",
                         "no error, but a condition was false, as in a CAS"},
    [REPORT_FAIL] = {"fail", "an error, not applied"},
    [REPORT_INFO] = {"info", "outcome unknown"},
};

const char *report_outcome_name(enum report_outcome outcome)
{
    return outcomes[outcome].name;
}

void report_legend(FILE *f)
{
    fputs("<p class=\"legend\">", f);
    for (int i = 0; i < REPORT_OUTCOMES; i++) {
        fprintf(f, "<span><span class=\"swatch %s\"></span><b>%s</b>: %s</span> ",
                outcomes[i].name, outcomes[i].name, outcomes[i].meaning);
    }
    fputs("</p>\n", f);
}

const char *report_colour(const char *kind)
{
    /* Jepsen's, and for what it does not have, colours near to them. */
    static const struct {
        const char *part; /* Of the kind's name. */
        const char *colour;
    } colours[] = {
        {"kill", "#e9a4a0"},   {"term", "#e9b8a0"},    {"restart", "#e9a4a0"},
        {"power", "#d98f8b"},  {"pause", "#a0b1e9"},   {"partition", "#e9dca0"},
        {"packet", "#d1e8a0"}, {"loss", "#d1e8a0"},    {"delay", "#d1e8a0"},
        {"link", "#d1e8a0"},   {"net", "#d1e8a0"},     {"clock", "#a0e9e3"},
        {"bit", "#99f2e2"},    {"trunc", "#99f2e2"},   {"roll", "#99f2e2"},
        {"damage", "#99f2e2"}, {"copy", "#99f2e2"},    {"wipe", "#99f2e2"},
        {"member", "#99f2e2"}, {"clone", "#99f2e2"},   {"disk", "#d9b3e6"},
        {"full", "#c9a0e9"},   {"cpu", "#e9c8a0"},     {"slow", "#e9c8a0"},
        {"groups", "#b5e9a0"}, {"command", "#e9dca0"}, {"manual", "#b5e9a0"},
    };

    for (size_t i = 0; i < KV_ARRAY_COUNT(colours); i++) {
        if (strstr(kind, colours[i].part) != NULL) {
            return colours[i].colour;
        }
    }
    return "#cccccc";
}

/* ---- the page ---- */

static void operations_write(FILE *f, const struct run *r)
{
    uint64_t mismatches = history_mismatches(&r->history);

    fprintf(f,
            "%" PRIu64 " operations: %" PRIu64 " ok, %" PRIu64 " mismatches, %" PRIu64
            " failed, %" PRIu64 " unknown; %u faults, %u confirmed by a probe. "
            "Data: <a href=\"history.txt\">history.txt</a>, "
            "<a href=\"history.edn\">history.edn</a>, ",
            r->count.ok + r->count.fail + r->count.info, r->count.ok, mismatches,
            r->count.fail - mismatches, r->count.info, r->nemesis.begun,
            r->nemesis.effective);
}

static void edges_write(FILE *f, const struct verdict_anomaly *a)
{
    fputs("<span class=\"edges\">", f);
    report_text(f, a->edges);
    fputs("</span>", f);
}

static void head_write(FILE *f, const struct run *r, bool has_changes)
{
    const char *valid = verdict_name(r->valid);

    fprintf(f, "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n"
               "<meta name=\"viewport\" content=\"width=device-width\">\n<title>");
    report_text(f, r->o->name);
    fprintf(f, ": %s</title>\n<style>\n%s</style></head>\n<body>\n<h1>", valid,
            page_style);
    report_text(f, r->o->name);
    fprintf(f,
            " <span id=\"verdict\" class=\"badge %s\">%s</span></h1>\n<p "
            "id=\"explanation\">",
            valid, valid);
    report_text(f, r->explanation.text);
    if (r->explanation.anomaly != NULL) {
        edges_write(f, r->explanation.anomaly);
    } else if (r->explanation.faults[0] != '\0') {
        fputs("<br>", f);
    }
    report_text(f, r->explanation.faults);
    if (r->explanation.anomaly != NULL && r->program != NULL) {
        fputs(" <a href=\"#anomalies\">Details</a>", f);
    }
    fputs("</p>\n<p class=\"small\">", f);
    report_text(f, r->begun);
    fputs(", ", f);
    report_text(f, r->env);
    if (r->names == NULL) {
        fprintf(f, ", %u nodes", r->o->nodes);
    }
    fputs("; ", f);
    if (r->program != NULL) {
        fprintf(f,
                "%u faults, of which %u met the program. "
                "Data: <a href=\"" PROGRAM_LOG_NAME "\">" PROGRAM_LOG_NAME "</a>, ",
                r->nemesis.begun, program_faults_met(r));
    } else {
        operations_write(f, r);
    }
    if (has_changes) {
        fputs("<a href=\"" CHANGE_LOG_NAME "\">" CHANGE_LOG_NAME "</a>, ", f);
    }
    fputs("<a href=\"results.json\">results.json</a></p>\n<pre>", f);
    report_text(f, r->command);
    fputs("</pre>\n", f);
}

static void verdicts_write(FILE *f, const struct run *r)
{
    fputs("<h2>Verdicts</h2>\n"
          "<table "
          "id=\"verdicts\"><tr><th>checker</th><th>verdict</th><th>details</th></tr>\n",
          f);
    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        const struct verdict *v = &r->verdicts[i];

        fprintf(f, "<tr><td>%s</td><td><span class=\"badge %s\">%s</span></td><td>",
                v->checker, v->is_measured ? "unknown" : verdict_name(v->valid),
                verdict_label(v));
        report_text(f, v->text);
        if (v->text[0] != '\0') {
            fputs("<br>", f);
        }
        fputs("<span class=\"small\">", f);
        for (uint32_t j = 0; j < v->facts_count; j++) {
            fprintf(f, "%s%s %.10g", j > 0 ? ", " : "", v->facts[j].name,
                    verdict_fact_rounded(&v->facts[j]));
        }
        fputs("</span></td></tr>\n", f);
    }
    fputs("</table>\n", f);
}

static void milliseconds(FILE *f, double ms)
{
    if (ms <= AVAILABILITY_UNMEASURED) {
        fputs("<td class=\"n\">not measured</td>", f);
    } else if (ms < 0) {
        fputs("<td class=\"n\">not recovered</td>", f);
    } else {
        fprintf(f, "<td class=\"n\">%.0f ms</td>", ms);
    }
}

static void outages_write(FILE *f, const struct run *r, const struct run_fault *fault)
{
    struct outages all;

    outages_measure(r, fault, &all);
    fputs("<table><tr><th>node</th><th>operation</th>"
          "<th class=\"n\">longest outage</th><th class=\"n\">recovery</th></tr>\n",
          f);
    for (const struct outage *o = all.list; o < all.list + all.count; o++) {
        char node[16];

        snprintf(node, sizeof node, "%u", o->node);
        fprintf(f, "<tr><td>%s</td><td>%s</td>", o->node != 0 ? node : "any",
                history_f_name(o->f));
        milliseconds(f, o->longest_ms);
        milliseconds(f, o->recover_ms >= 0 || o->is_failing ? o->recover_ms
                                                            : AVAILABILITY_UNMEASURED);
        fputs("</tr>\n", f);
    }
    fputs("</table>", f);
}

static void conditions_write(FILE *f, const struct run *r)
{
    if (r->o->write_quorum != 0) {
        fprintf(f, "<p>The write quorum W was %u of %u replicas.</p>\n",
                r->o->write_quorum, r->o->replicas);
    }
    if (r->pauses.count > 0) {
        fputs("<p>No outage includes the times at which kvjepsen itself did not run:",
              f);
        for (uint32_t i = 0; i < KV_MIN(r->pauses.count, REPORT_FAULT_ROWS_MAX); i++) {
            fprintf(f, "%s %.1f to %.1f s", i > 0 ? "," : "",
                    (double)r->pauses.list[i].begin_ns / 1e9,
                    (double)r->pauses.list[i].end_ns / 1e9);
        }
        fputs(r->pauses.count > REPORT_FAULT_ROWS_MAX ? ", and more.</p>\n" : ".</p>\n",
              f);
    }
}

static void faults_write(FILE *f, const struct run *r)
{
    if (r->faults_count == 0) {
        fputs("<h2>Faults</h2>\n<p>None were recorded.</p>\n", f);
        return;
    }
    fputs("<h2>Faults and recovery</h2>\n"
          "<p class=\"small\">Numbers are nodes. Nodes on different sides of | "
          "cannot reach each other; 1-2 is one cut link, and 1-&gt;2 one cut "
          "direction. Clients reach every node during a partition.</p>\n"
          "<table id=\"faults\"><tr><th>fault</th><th class=\"n\">start</th>"
          "<th class=\"n\">end</th><th>during the fault</th><th>details</th></tr>\n",
          f);
    for (uint32_t i = 0; i < KV_MIN(r->faults_count, REPORT_FAULT_ROWS_MAX); i++) {
        const struct run_fault *fault = &r->faults[i];
        char writes[NARRATE_LINE_BYTES];

        narrate_writes(r, fault, writes);
        fprintf(f, "<tr><td><span class=\"swatch\" style=\"background:%s\"></span>#%u ",
                report_colour(fault->kind), i + 1);
        report_text(f, fault->text);
        fprintf(f,
                "</td><td class=\"n\">%.1f s</td><td class=\"n\">%.1f s</td><td>%s</td>"
                "<td class=\"small\"><details><summary>%s ",
                (double)fault->begin_ns / 1e9, (double)run_fault_end_ns(r, fault) / 1e9,
                writes,
                !fault->effective       ? "not confirmed:"
                : fault->why[0] != '\0' ? "confirmed:"
                                        : "confirmed");
        report_text(f, fault->why);
        fputs("</summary>", f);
        report_text(f, fault->value);
        fputs("<table><tr><td>recovery from start</td>", f);
        milliseconds(f, outages_recover_ms(r, fault, false));
        fputs("</tr><tr><td>recovery from end</td>", f);
        milliseconds(f, outages_recover_ms(r, fault, true));
        fputs("</tr></table>", f);
        outages_write(f, r, fault);
        fputs("</details></td></tr>\n", f);
    }
    fputs("</table>\n", f);
}

static void handoffs_write(FILE *f, const struct run *r)
{
    struct handoff all[REPORT_FAULT_ROWS_MAX];
    size_t count = handoffs_read(r, all, KV_ARRAY_COUNT(all));

    if (count == 0) {
        return;
    }
    fputs("<h2>Handoffs</h2>\n<table id=\"handoffs\"><tr><th>move</th><th>from</th>"
          "<th>to</th><th>slots</th><th>bytes</th><th>write pause</th>"
          "<th>unavailable</th></tr>\n",
          f);
    for (const struct handoff *h = all; h < all + count; h++) {
        const uint64_t cells[] = {h->move, h->from, h->to, h->slots, h->bytes};

        fputs("<tr>", f);
        for (size_t i = 0; i < KV_ARRAY_COUNT(cells); i++) {
            fprintf(f, "<td class=\"n\">%" PRIu64 "</td>", cells[i]);
        }
        milliseconds(f, (double)h->pause_us / 1000);
        milliseconds(f, (double)h->unavailable_us / 1000);
        fputs("</tr>\n", f);
    }
    fputs("</table>\n", f);
}

/* The rows of an anomaly as a table. */
static void ops_write(FILE *f, const struct run *r, const struct verdict_anomaly *a)
{
    const struct history *h = &r->history;
    char value[REPORT_VALUE_BYTES];

    fputs("<table class=\"ops\"><tr><th class=\"n\">row</th><th "
          "class=\"n\">time</th><th class=\"n\">process</th><th "
          "class=\"n\">node</th><th>type</th><th>f</th><th>value</th>"
          "<th>position</th></tr>\n",
          f);
    for (uint32_t i = 0; i < a->ops_count; i++) {
        const struct history_op *op;

        if (a->ops[i] >= h->count) {
            continue;
        }
        op = &h->ops[a->ops[i]];
        report_named_value(r, op, a->key, value, sizeof value);
        fprintf(
            f,
            "<tr><td class=\"n\">%" PRIu64 "</td><td class=\"n\">%.6f s</td>"
            "<td class=\"n\">%d</td><td class=\"n\">%u</td><td>%s</td><td>%s</td><td>",
            op->index, (double)op->time_ns / 1e9, op->process, op->node,
            history_is_mismatch(op) ? "mismatch" : history_type_name(op->type),
            history_f_name(op->f));
        report_text(f, value);
        fputs("</td><td class=\"small\">", f);
        if (op->rev != 0 || op->at_rev != 0) {
            fprintf(f, "group %u term %" PRIu64 " rev %" PRIu64 " at %" PRIu64,
                    op->group, op->term, op->rev, op->at_rev);
        }
        report_text(f, op->text == NULL ? "" : op->text);
        fputs("</td></tr>\n", f);
    }
    fputs("</table>\n", f);
}

static void anomaly_write(FILE *f, const struct run *r, const struct verdict *v,
                          const struct verdict_anomaly *a)
{
    fputs("<div class=\"anomaly\"><h2>", f);
    if (a->name[0] == '\0') {
        fprintf(f, "%s: ", v->checker);
    }
    report_text(f, a->name[0] != '\0' ? a->name : a->kind);
    fputs("</h2>\n", f);
    if (a != r->explanation.anomaly || a->name[0] == '\0') {
        fputs("<p>", f);
        report_text(f, a->text);
        edges_write(f, a);
        fputs("</p>\n", f);
    }
    if (a->ops_count > 0) {
        timeline_write(f, r, a);
        fputs("<details><summary class=\"small\">Their rows in the history</summary>",
              f);
        ops_write(f, r, a);
        fputs("</details>", f);
    }
    fputs("</div>\n", f);
}

static void coverage_write(FILE *f, const struct run *r)
{
    struct coverage_line line;
    uint32_t i = 0;

    for (; coverage_line(r, i, &line); i++) {
        if (i == 0) {
            fputs("<h2>Guarantees</h2>\n<table id=\"guarantees\">"
                  "<tr><th>guarantee</th><th>what was checked</th>"
                  "<th class=\"n\">times</th><th class=\"n\">faults</th></tr>\n",
                  f);
        }
        fprintf(f,
                "<tr><td>%s</td><td>%s</td><td class=\"n\">%" PRIu64
                "</td><td class=\"n\">%u</td></tr>\n",
                line.name, line.text, line.times, line.faults);
    }
    fputs(i > 0 ? "</table>\n" : "", f);
}

/* Writes the anomaly that the top of the page explains. */
static void explained_write(FILE *f, const struct run *r)
{
    if (r->explanation.anomaly == NULL) {
        return;
    }
    for (const struct verdict *v = r->verdicts; v < r->verdicts + r->verdicts_count;
         v++) {
        for (uint32_t i = 0; i < v->anomalies_count; i++) {
            if (&v->anomalies[i] == r->explanation.anomaly) {
                fputs("<a id=\"anomalies\"></a>", f);
                anomaly_write(f, r, v, &v->anomalies[i]);
            }
        }
    }
}

static void anomalies_write(FILE *f, const struct run *r)
{
    uint32_t shown = 0;

    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        const struct verdict *v = &r->verdicts[i];

        for (uint32_t j = 0; j < v->anomalies_count && shown < REPORT_ANOMALIES_MAX;
             j++) {
            shown++;
            if (&v->anomalies[j] != r->explanation.anomaly) {
                anomaly_write(f, r, v, &v->anomalies[j]);
            }
        }
        if (v->anomalies_total > v->anomalies_count) {
            fprintf(f,
                    "<p>%s: %" PRIu64 " anomalies, of which %u were "
                    "recorded.</p>\n",
                    v->checker, v->anomalies_total, v->anomalies_count);
        }
    }
}

static void workload_write(FILE *f, const struct run *r)
{
    head_write(f, r, false);
    conditions_write(f, r);
    explained_write(f, r);
    report_cluster_timeline(f, r, NULL);
    coverage_write(f, r);
    faults_write(f, r);
    verdicts_write(f, r);
    plot_write(f, r);
    report_cluster_tables(f, r);
    if (!r->is_existing) {
        handoffs_write(f, r);
    }
    anomalies_write(f, r);
}

static void program_write(FILE *f, const struct run *r, struct report_program *p)
{
    head_write(f, r, p->changes != NULL);
    conditions_write(f, r);
    report_gaps(f, p);
    if (r->valid == VERDICT_INVALID) {
        report_unpaired(f, p);
    }
    report_cluster_timeline(f, r, p);
    report_interruptions(f, p);
    report_program_table(f, p);
    explained_write(f, r);
    verdicts_write(f, r);
    report_cluster_tables(f, r);
    handoffs_write(f, r);
}

int report_write(struct run *r)
{
    char path[CLUSTER_PATH_BYTES + 32];
    struct report_program *program = NULL;
    FILE *f;
    int rc = 0;

    if (r->program != NULL) {
        program = report_program_new(r);
        if (program == NULL) {
            snprintf(r->error, sizeof r->error, "out of memory");
            return KV_EIO;
        }
    }
    snprintf(path, sizeof path, "%s/report.html", r->dir);
    f = fopen(path, "we");
    if (f != NULL) {
        if (program != NULL) {
            program_write(f, r, program);
        } else {
            workload_write(f, r);
        }
        fprintf(f, "<script>\n%s</script>\n</body></html>\n", page_script);
        rc = ferror(f) != 0;
        rc |= fclose(f) != 0;
    }
    if (f == NULL || rc != 0) {
        snprintf(r->error, sizeof r->error, "%.400s: %s", path, strerror(errno));
        rc = KV_EIO;
    }
    report_program_free(program);
    return rc;
}
