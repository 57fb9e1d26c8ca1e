/* jepsen/report/program.c - a program's commands on the timeline, and what the other
 * parts of its report share; see program.h. */
#include "jepsen/report/program.h"

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "jepsen/program/log.h"
#include "jepsen/report/report.h"
#include "jepsen/text.h"

enum {
    MARK_HEIGHT = 12, /* Pixels. */
    MARK_SPACING = 3,
    SHOWN_BYTES = 100, /* Of a key or value. */
};

/* ---- changes ---- */

void report_changes_rewind(const struct report_program *p)
{
    if (p->changes != NULL) {
        (void)fseek(p->changes, 0, SEEK_SET);
    }
}

bool report_changes_next(const struct report_program *p, struct change *out_change)
{
    return p->changes != NULL && change_read(p->changes, out_change);
}

static void shortened_write(FILE *f, const char *text)
{
    char shown[SHOWN_BYTES];

    text_shorten(text, shown, sizeof shown);
    report_text(f, shown);
}

void report_change(FILE *f, const struct change *c)
{
    if (c->kind == CHANGE_GAP) {
        fputs("gap in the record of ", f);
        shortened_write(f, c->name);
        fprintf(f, " since %.1f s: ", (double)c->number / MS_PER_S);
        shortened_write(f, c->text);
        return;
    }
    fprintf(f, "%s ", change_kind_name(c->kind));
    shortened_write(f, c->name);
    if (c->kind == CHANGE_PUT) {
        fputs(" = ", f);
        shortened_write(f, c->text);
    } else if (c->copy != 0) {
        fprintf(f, " to copy %u", c->copy);
    } else if (c->kind == CHANGE_GRANT) {
        fputs(" to ", f);
        shortened_write(f, c->text);
    }
}

/* ---- life ---- */

struct report_program *report_program_new(const struct run *r)
{
    struct report_program *p = kv_mem_zalloc(sizeof *p);
    struct change c;

    if (p == NULL) {
        return NULL;
    }
    p->r = r;
    p->changes = change_log_open(r->dir);
    moments_init(&p->moments, r);
    while (report_changes_next(p, &c)) {
        if (c.kind != CHANGE_GAP) {
            series_count(&p->series, &c);
        }
    }
    series_rank(&p->series);
    return p;
}

void report_program_free(struct report_program *p)
{
    if (p == NULL) {
        return;
    }
    if (p->changes != NULL) {
        (void)fclose(p->changes);
    }
    series_close(&p->series);
    moments_close(&p->moments);
    kv_mem_free(p);
}

/* ---- the timeline ---- */

static void span_write(FILE *f, const struct run *r, const char *class, int y,
                       int64_t begin_ns, int64_t end_ns, const char *title)
{
    const double x = plot_x_of(r, report_seconds(begin_ns));

    fprintf(f,
            "<rect class=\"%s\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\">"
            "<title>%.1f s to %.1f s: ",
            class, x, y - MARK_HEIGHT / 2,
            KV_MAX(plot_x_of(r, report_seconds(end_ns)) - x, 2.0), MARK_HEIGHT,
            report_seconds(begin_ns), report_seconds(end_ns));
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

static void output_write(FILE *f, const struct run *r, uint32_t first_row)
{
    double free_x[COPIES_MAX + 1] = {0};
    FILE *log = moments_log_open(r);
    struct program_line line;

    if (log == NULL) {
        return;
    }
    while (program_line_read(log, &line)) {
        const struct program_command *c = moments_command_find(r->program, line.name);
        const uint32_t at = c != NULL ? (uint32_t)(c - r->program->commands) : 0;
        const double x = plot_x_of(r, report_seconds(line.time_ns));

        if (line.is_event || c == NULL || x < free_x[at]) {
            continue;
        }
        free_x[at] = x + MARK_SPACING;
        fprintf(f, "<path class=\"output\" d=\"M%.1f %dv%d\"><title>%.3f s: ", x,
                report_row_middle(first_row + at) - MARK_HEIGHT / 2, MARK_HEIGHT,
                report_seconds(line.time_ns));
        report_text(f, line.text);
        fputs("</title></path>\n", f);
    }
    (void)fclose(log);
}

static void crashes_write(FILE *f, const struct report_program *p, uint32_t first_row)
{
    const struct moment *all = p->moments.list;

    for (size_t i = 0; i < p->moments.count; i++) {
        uint32_t row;

        if (all[i].kind != MOMENT_CRASH) {
            continue;
        }
        row = first_row + (uint32_t)(all[i].command - p->r->program->commands);
        fprintf(f,
                "<a href=\"#m%zu\"><path class=\"crash\" d=\"M%.1f %dl-4 -8h8z\">"
                "<title>%.3f s: ",
                i, plot_x_of(p->r, report_seconds(all[i].time_ns)),
                report_row_middle(row) - 2, report_seconds(all[i].time_ns));
        moment_write(f, p->r, &all[i], " ");
        fputs("</title></path></a>\n", f);
    }
}

void report_program_rows(FILE *f, const struct report_program *p, uint32_t first_row)
{
    spans_write(f, p->r, first_row);
    output_write(f, p->r, first_row);
    crashes_write(f, p, first_row);
}
