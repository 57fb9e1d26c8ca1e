/* jepsen/report/program_table.c - a program's output and changes between its faults.
 *
 * The moments divide each log into sections. The table has the first and last records
 * of each section, as many as its limit allows. */
#include <inttypes.h>

#include "common/base/arena.h"
#include "jepsen/program/log.h"
#include "jepsen/report/program.h"
#include "jepsen/report/report.h"

enum {
    TABLE_RECORDS_MAX = 2000, /* Of each log. */
    SECTION_RECORDS_MIN = 6,
};

/* One of the two logs. */
struct source {
    const struct report_program *p;
    FILE *output; /* NULL: it is changes.log. */
    bool has_next;
    int64_t time_ns; /* Of the next record, which is one of these: */
    struct program_line line;
    struct change change;
    uint64_t *counts; /* By section. */
    uint64_t shown_max;
    uint64_t at; /* The next record's place in its section. */
    uint64_t omitted;
};

static void source_advance(struct source *s)
{
    if (s->output == NULL) {
        s->has_next = report_changes_next(s->p, &s->change);
        s->time_ns = s->change.time_ns;
        return;
    }
    do {
        s->has_next = program_line_read(s->output, &s->line);
    } while (s->has_next && s->line.is_event);
    s->time_ns = s->line.time_ns;
}

static void source_rewind(struct source *s)
{
    if (s->output == NULL) {
        report_changes_rewind(s->p);
    } else {
        (void)fseek(s->output, 0, SEEK_SET);
    }
    source_advance(s);
}

/* Does the next record belong to that section, or an earlier one? */
static bool is_due(const struct source *s, size_t section)
{
    const struct moments *m = &s->p->moments;

    return s->has_next &&
           (section == m->count || s->time_ns <= m->list[section].time_ns);
}

/* Returns the most records per section with which the table keeps its limit. */
static uint64_t shown_max_of(const uint64_t *counts, size_t sections)
{
    uint64_t most = TABLE_RECORDS_MAX;

    for (; most > SECTION_RECORDS_MIN; most = most * 3 / 4) {
        uint64_t total = 0;

        for (size_t i = 0; i < sections; i++) {
            total += KV_MIN(counts[i], most);
        }
        if (total <= TABLE_RECORDS_MAX) {
            break;
        }
    }
    return most;
}

static void source_count(struct source *s, size_t sections)
{
    source_rewind(s);
    for (size_t i = 0; i < sections; i++) {
        for (; is_due(s, i); source_advance(s)) {
            s->counts[i]++;
        }
    }
    s->shown_max = shown_max_of(s->counts, sections);
    source_rewind(s);
}

static void record_write(FILE *f, const struct source *s)
{
    if (s->omitted > 0) {
        fprintf(f,
                "<tr><td></td><td></td><td class=\"small\">%" PRIu64 " further lines "
                "are only in %s</td></tr>\n",
                s->omitted, s->output != NULL ? PROGRAM_LOG_NAME : CHANGE_LOG_NAME);
    }
    fprintf(f, "<tr%s><td class=\"n\">%.3f s</td><td>",
            s->output != NULL ? "" : " class=\"change\"", report_seconds(s->time_ns));
    report_text(f, s->output != NULL ? s->line.name : "kvd");
    fputs("</td><td><code>", f);
    if (s->output != NULL) {
        report_text(f, s->line.text);
    } else {
        report_change(f, &s->change);
    }
    fputs("</code></td></tr>\n", f);
}

/* Writes or omits the next record. */
static void source_step(FILE *f, struct source *s, size_t section)
{
    const uint64_t half = s->shown_max / 2;

    if (s->at < half || s->counts[section] - s->at <= half) {
        record_write(f, s);
        s->omitted = 0;
    } else {
        s->omitted++;
    }
    s->at++;
    source_advance(s);
}

static void section_write(FILE *f, struct source *output, struct source *changes,
                          size_t section)
{
    output->at = changes->at = 0;
    while (is_due(output, section) || is_due(changes, section)) {
        const bool is_change =
            is_due(changes, section) &&
            (!output->has_next || changes->time_ns <= output->time_ns);

        source_step(f, is_change ? changes : output, section);
    }
}

static void moment_row_write(FILE *f, const struct report_program *p, size_t at)
{
    static const char *const classes[] = {
        [MOMENT_FAULT_BEGIN] = "fault",
        [MOMENT_CRASH] = "crashed",
        [MOMENT_EXIT] = "exited",
        [MOMENT_FAULT_END] = "fault",
    };
    const struct moment *m = &p->moments.list[at];

    fprintf(f, "<tr id=\"m%zu\" class=\"%s\"><td class=\"n\">%.3f s</td><td>", at,
            classes[m->kind], report_seconds(m->time_ns));
    moment_write(f, p->r, m, "</td><td>");
    fputs("</td></tr>\n", f);
}

void report_program_table(FILE *f, const struct report_program *p)
{
    const size_t sections = p->moments.count + 1;
    uint64_t *counts = kv_mem_zalloc(2 * sections * sizeof *counts);
    struct source output = {.p = p, .output = moments_log_open(p->r)};
    struct source changes = {.p = p};

    if (counts == NULL || output.output == NULL) {
        goto out;
    }
    output.counts = counts;
    changes.counts = counts + sections;
    source_count(&output, sections);
    source_count(&changes, sections);
    fputs("<h2>Output, changes and faults</h2>\n<div class=\"scroll\"><table "
          "id=\"output\"><tr><th class=\"n\">time</th><th>source</th>"
          "<th>text</th></tr>\n",
          f);
    for (size_t i = 0; i < sections; i++) {
        section_write(f, &output, &changes, i);
        if (i < p->moments.count) {
            moment_row_write(f, p, i);
        }
    }
    fputs("</table></div>\n", f);

out:
    if (output.output != NULL) {
        (void)fclose(output.output);
    }
    kv_mem_free(counts);
}
