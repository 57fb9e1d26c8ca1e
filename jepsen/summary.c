/* jepsen/summary.c - prints the verdicts of a run; see summary.h. */
#include "jepsen/summary.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/duration.h"
#include "common/util/parse.h"
#include "jepsen/coverage.h"
#include "jepsen/outages.h"
#include "jepsen/program/change_log.h"
#include "jepsen/program/log.h"
#include "jepsen/text.h"

static const char *verdict_word(enum verdict_valid valid)
{
    return valid == VERDICT_VALID     ? "VALID"
           : valid == VERDICT_UNKNOWN ? "UNKNOWN"
                                      : "INVALID";
}

void summary_text(FILE *out, const char *label, const char *text)
{
    char shown[RUN_COMMAND_BYTES];

    parse_escape(text, shown, sizeof shown);
    fflush(stdout);
    fprintf(out, "%s%s\n", label, shown);
    fflush(out);
}

void summary_verdicts(FILE *out, const struct run *r)
{
    for (uint32_t i = 0; i < r->verdicts_count; i++) {
        const struct verdict *v = &r->verdicts[i];

        /* The closing lines of a run say what it has tested. */
        if (v->text[0] == '\0' && r->program == NULL && r->times.faults_ns != 0) {
            fprintf(out, "  %-10s %s\n", v->checker, verdict_label(v));
            continue;
        }
        fprintf(out, "  %-10s %-8s", v->checker, verdict_label(v));
        if (v->text[0] != '\0') {
            fprintf(out, " %.200s", v->text);
        } else {
            for (uint32_t j = 0; j < KV_MIN(v->facts_count, 5); j++) {
                fprintf(out, " %s=%.10g", v->facts[j].name,
                        verdict_fact_rounded(&v->facts[j]));
            }
        }
        fprintf(out, "\n");
        for (uint32_t j = 1; j < KV_MIN(v->anomalies_count, 3); j++) {
            fprintf(out, "  %-19s %.200s\n", "", v->anomalies[j].text);
        }
        if (v->anomalies_total > 3) {
            fprintf(out, "  %-19s and %" PRIu64 " more\n", "", v->anomalies_total - 3);
        }
    }
}

/* Like outages_recover_ms(), but also counts a gap that follows a key's first
 * write. */
static double resumed_ms(const struct run *r, const struct run_fault *f)
{
    struct outages keys, nodes;
    double ms = f->recover_ms;

    outages_of_writes(r, f->begin_ns, run_fault_end_ns(r, f), &keys, &nodes);
    if (outages_failing_count(&keys) > 0) {
        return AVAILABILITY_NEVER;
    }
    for (uint32_t i = 0; i < keys.count && ms >= 0; i++) {
        if (keys.list[i].recover_ms < 0) {
            return AVAILABILITY_UNMEASURED;
        }
        ms = KV_MAX(ms, keys.list[i].gap_ms);
    }
    return ms < 0 ? AVAILABILITY_UNMEASURED : ms;
}

/* Prints how soon writes resumed during the faults, or after their ends. */
static void recovery_print(FILE *out, const struct run *r, bool is_after)
{
    const char *when = is_after ? "after" : "during", *separator = "";
    uint32_t never = 0, unmeasured = 0;
    double worst_ms = 0;

    for (const struct run_fault *f = r->faults; f < r->faults + r->faults_count; f++) {
        double ms = is_after ? outages_recover_ms(r, f, true) : resumed_ms(r, f);

        if (ms <= AVAILABILITY_UNMEASURED) {
            unmeasured++;
        } else if (ms < 0) {
            never++;
        }
        worst_ms = KV_MAX(worst_ms, ms);
    }
    fprintf(out, "  %-10s ", is_after ? "" : "recovery");
    if (never > 0) {
        fprintf(out, "writes did not resume %s %u of %u faults", when, never,
                r->faults_count);
        separator = "; ";
    }
    if (unmeasured > 0) {
        fprintf(out, "%snot measured %s %u of %u faults", separator, when, unmeasured,
                r->faults_count);
        separator = "; ";
    }
    if (never + unmeasured < r->faults_count) {
        fprintf(out, "%s%s %s, writes resumed within %.0f ms", separator, when,
                never + unmeasured > 0 ? "the others" : "each fault", worst_ms);
    }
    fputc('\n', out);
}

static void outages_print(FILE *out, const struct run *r)
{
    struct outages all;

    outages_measure(r, NULL, &all);
    for (uint32_t i = 0; i < all.count && all.list[i].node == 0; i++) {
        fprintf(out, "%s %s %.0f ms",
                i == 0 ? "  outages    longest at all nodes at once:" : ",",
                history_f_name(all.list[i].f), all.list[i].longest_ms);
    }
    if (all.count > 0) {
        fputc('\n', out);
    }
}

static void program_print(FILE *out, const struct run *r)
{
    fprintf(out, "  faults     %u, %u met the program\n", r->nemesis.begun,
            program_faults_met(r));
    summary_verdicts(out, r);
    summary_text(out, "  repeat     ", r->command);
    fprintf(out, "  output     %s/" PROGRAM_LOG_NAME "\n", r->dir);
    if (!options_is_plain(r->o)) {
        fprintf(out, "  changes    %s/" CHANGE_LOG_NAME "\n", r->dir);
    }
}

void summary_run(FILE *out, const struct run *r)
{
    double seconds = (double)KV_MAX(r->times.quiet_ns, 1) / NS_PER_S;
    uint64_t all = r->count.ok + r->count.fail + r->count.info;

    fprintf(out, "\n%s  %s, %s, %u nodes (%s)", r->o->name, r->workload->name,
            r->o->nemesis, r->o->nodes, r->env);
    if (r->o->write_quorum != 0) {
        fprintf(out, ", W = %u of %u", r->o->write_quorum, r->o->replicas);
    }
    fputc('\n', out);
    if (r->program != NULL) {
        program_print(out, r);
        return;
    }
    fprintf(out,
            "  operations %" PRIu64 " (%.0f/s): ok %" PRIu64 ", fail %" PRIu64
            ", info %" PRIu64 "; %" PRIu64 " of the fails are mismatches, not errors\n",
            all, (double)all / seconds, r->count.ok, r->count.fail, r->count.info,
            history_mismatches(&r->history));
    fprintf(out, "  faults     %u, %u confirmed by a probe%s\n", r->nemesis.begun,
            r->nemesis.effective,
            !r->is_existing && !r->has_indirect ? "; indirect links were off" : "");
    if (r->faults_count > 0) {
        recovery_print(out, r, false);
        recovery_print(out, r, true);
    }
    outages_print(out, r);
    if (r->pauses.count > 0) {
        fprintf(out,
                "  pauses     kvjepsen itself did not run for %.1f s, which no outage "
                "includes\n",
                (double)stalls_overlap_ns(&r->pauses, 0, INT64_MAX) / NS_PER_S);
    }
    summary_verdicts(out, r);
    summary_text(out, "  repeat     ", r->command);
}

static void edges_print(FILE *out, const char *edges)
{
    for (const char *end; (end = strchr(edges, '\n')) != NULL; edges = end + 1) {
        char line[512];

        snprintf(line, sizeof line, "%.*s", (int)(end - edges), edges);
        fputs("- ", out);
        text_wrap(out, 2, line);
    }
}

static void coverage_print(FILE *out, const struct run *r)
{
    struct coverage_line line;

    for (uint32_t i = 0; coverage_line(r, i, &line); i++) {
        if (i == 0) {
            fprintf(out, "\n%-20s %-40s %8s %7s\n", "Guarantee", "What was checked",
                    "Times", "Faults");
        }
        if (line.times == 0) {
            fprintf(out, "%-20s %s\n", line.name, line.text);
        } else {
            fprintf(out, "%-20s %-40s %8" PRIu64 " %7u\n", line.name, line.text,
                    line.times, line.faults);
        }
    }
}

int summary_end(FILE *out, const struct run *r)
{
    if (r->dir[0] != '\0') {
        fprintf(out, "  report     %s/report.html\n", r->dir);
    }
    fputc('\n', out);
    text_wrap(out, 0, r->explanation.text);
    if (r->explanation.anomaly != NULL) {
        edges_print(out, r->explanation.anomaly->edges);
    }
    if (r->explanation.faults[0] != '\0') {
        text_wrap(out, 0, r->explanation.faults);
    }
    coverage_print(out, r);
    fprintf(out, "\n%s\n", verdict_word(r->valid));
    return r->valid == VERDICT_VALID ? 0 : r->valid == VERDICT_INVALID ? 1 : 2;
}
