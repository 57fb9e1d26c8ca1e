/* jepsen/report/program.c - a program's output on the timeline and in a table.
 *
 * Both are read from program.log, so the page has a bounded size for any output. */
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "jepsen/program/log.h"
#include "jepsen/report/report.h"

enum {
    MARK_HEIGHT = 12, /* Pixels. */
    MARK_SPACING = 3,
    TABLE_LINES_MAX = 2000,
    SECTION_LINES_MIN = 6,
};

static double seconds(int64_t ns)
{
    return (double)ns / NS_PER_S;
}

static FILE *log_open(const struct run *r)
{
    char path[CLUSTER_PATH_BYTES + sizeof "/" PROGRAM_LOG_NAME];

    snprintf(path, sizeof path, "%s/" PROGRAM_LOG_NAME, r->dir);
    return fopen(path, "re");
}

/* ---- the timeline ---- */

static void span_write(FILE *f, const struct run *r, const char *class, int y,
                       int64_t begin_ns, int64_t end_ns, const char *title)
{
    const double x = plot_x_of(r, seconds(begin_ns));

    fprintf(f,
            "<rect class=\"%s\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\">"
            "<title>%.1f s to %.1f s: ",
            class, x, y - MARK_HEIGHT / 2,
            KV_MAX(plot_x_of(r, seconds(end_ns)) - x, 2.0), MARK_HEIGHT,
            seconds(begin_ns), seconds(end_ns));
    report_text(f, title);
    fputs("</title></rect>\n", f);
}

static void spans_write(FILE *f, const struct run *r, uint32_t first_row)
{
    const struct program *p = r->program;

    for (uint32_t i = 0; i < p->count; i++) {
        const struct program_command *c = &p->commands[i];

        if (c->state != PROGRAM_NOT_STARTED) {
            span_write(f, r, "running", report_row_middle(first_row + i), c->begin_ns,
                       c->end_ns, c->end);
        }
    }
    for (const struct run_fault *x = r->faults; x < r->faults + r->faults_count; x++) {
        if (x->copy != 0 && x->effective) {
            span_write(f, r, "suspended", report_row_middle(first_row + x->copy - 1),
                       x->begin_ns, run_fault_end_ns(r, x), x->text);
        }
    }
}

/* Returns p->count for an unknown name. */
static uint32_t command_index(const struct program *p, const char *name)
{
    uint32_t at = 0;

    while (at < p->count && strcmp(p->commands[at].name, name) != 0) {
        at++;
    }
    return at;
}

void report_program_rows(FILE *f, const struct run *r, uint32_t first_row)
{
    double free_x[COPIES_MAX + 1] = {0};
    FILE *log = log_open(r);
    struct program_line line;

    spans_write(f, r, first_row);
    if (log == NULL) {
        return;
    }
    while (program_line_read(log, &line)) {
        const uint32_t at = command_index(r->program, line.name);
        const double x = plot_x_of(r, seconds(line.time_ns));

        if (line.is_event || at == r->program->count || x < free_x[at]) {
            continue;
        }
        free_x[at] = x + MARK_SPACING;
        fprintf(f, "<path class=\"output\" d=\"M%.1f %dv%d\"><title>%.3f s: ", x,
                report_row_middle(first_row + at) - MARK_HEIGHT / 2, MARK_HEIGHT,
                seconds(line.time_ns));
        report_text(f, line.text);
        fputs("</title></path>\n", f);
    }
    (void)fclose(log);
}

/* ---- the table ---- */

/* The beginning or end of a fault, and the section of the output that precedes it. */
struct event {
    int64_t time_ns;
    const struct run_fault *fault; /* NULL for the last, which follows all output. */
    bool is_end;
    uint64_t lines;
};

static int event_compare(const void *a, const void *b)
{
    const struct event *x = a, *y = b;

    if (x->time_ns != y->time_ns) {
        return x->time_ns < y->time_ns ? -1 : 1;
    }
    return x->is_end - y->is_end;
}

/* Fills in 2 * r->faults_count + 1 events. */
static void events_collect(const struct run *r, FILE *log, struct event *events)
{
    struct event *e = events;
    struct program_line line;

    for (const struct run_fault *x = r->faults; x < r->faults + r->faults_count; x++) {
        *e++ = (struct event){.time_ns = x->begin_ns, .fault = x};
        *e++ = (struct event){
            .time_ns = run_fault_end_ns(r, x), .fault = x, .is_end = true};
    }
    qsort(events, (size_t)(e - events), sizeof *e, event_compare);
    *e = (struct event){.time_ns = INT64_MAX};
    e = events;
    while (program_line_read(log, &line)) {
        while (e->fault != NULL && line.time_ns >= e->time_ns) {
            e++;
        }
        e->lines++;
    }
}

static void event_write(FILE *f, const struct run *r, const struct event *e)
{
    const struct run_fault *fault = e->fault;
    char effect[128];

    fprintf(f, "<tr class=\"fault\"><td class=\"n\">%.3f s</td><td>#%td</td><td>",
            seconds(e->time_ns), fault - r->faults + 1);
    if (e->is_end) {
        program_fault_describe(r, fault, effect, sizeof effect);
        fprintf(f, "ends; %s", effect);
    } else {
        report_text(f, fault->text);
    }
    if (!e->is_end && !fault->effective) {
        fputs("; not confirmed: ", f);
        report_text(f, fault->why);
    }
    fputs("</td></tr>\n", f);
}

static void line_write(FILE *f, const struct program_line *line)
{
    const char *element = line->is_event ? "b" : "code";

    fprintf(f, "<tr><td class=\"n\">%.3f s</td><td>", seconds(line->time_ns));
    report_text(f, line->name);
    fprintf(f, "</td><td><%s>", element);
    report_text(f, line->text);
    fprintf(f, "</%s></td></tr>\n", element);
}

static void omission_write(FILE *f, uint64_t lines)
{
    if (lines > 0) {
        fprintf(f,
                "<tr><td></td><td></td><td class=\"small\">%" PRIu64 " further lines "
                "are only in " PROGRAM_LOG_NAME "</td></tr>\n",
                lines);
    }
}

/* Writes the first and last of the log's next `lines`, `shown_max` together. */
static void section_write(FILE *f, FILE *log, uint64_t lines, uint64_t shown_max)
{
    struct program_line line;
    uint64_t omitted = 0;

    for (uint64_t i = 0; i < lines && program_line_read(log, &line); i++) {
        if (line.is_event || i < shown_max / 2 || lines - i <= shown_max / 2) {
            omission_write(f, omitted);
            omitted = 0;
            line_write(f, &line);
        } else {
            omitted++;
        }
    }
}

/* Returns the most lines per section with which the table keeps its limit. */
static uint64_t section_lines_max(const struct event *events, size_t count)
{
    uint64_t most = TABLE_LINES_MAX;

    for (; most > SECTION_LINES_MIN; most = most * 3 / 4) {
        uint64_t total = 0;

        for (size_t i = 0; i < count; i++) {
            total += KV_MIN(events[i].lines, most);
        }
        if (total <= TABLE_LINES_MAX) {
            break;
        }
    }
    return most;
}

void report_program_table(FILE *f, const struct run *r)
{
    const size_t count = 2 * (size_t)r->faults_count + 1;
    struct event *events = kv_mem_zalloc(count * sizeof *events);
    FILE *log = log_open(r);
    uint64_t shown_max;

    if (events == NULL || log == NULL) {
        goto out;
    }
    events_collect(r, log, events);
    shown_max = section_lines_max(events, count);
    (void)fseek(log, 0, SEEK_SET);
    fputs("<h2>Output and faults</h2>\n<div class=\"scroll\"><table id=\"output\">"
          "<tr><th class=\"n\">time</th><th>source</th><th>text</th></tr>\n",
          f);
    for (const struct event *e = events; e < events + count; e++) {
        section_write(f, log, e->lines, shown_max);
        if (e->fault != NULL) {
            event_write(f, r, e);
        }
    }
    fputs("</table></div>\n", f);

out:
    if (log != NULL) {
        (void)fclose(log);
    }
    kv_mem_free(events);
}
