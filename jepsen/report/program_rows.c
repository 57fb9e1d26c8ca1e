/* jepsen/report/program_rows.c - the changes of keys and the holders of locks on the
 * timeline. A row has at most one mark or bar for every few pixels. */
#include <inttypes.h>
#include <string.h>

#include "common/base/duration.h"
#include "common/base/hash.h"
#include "jepsen/report/program.h"
#include "jepsen/report/report.h"
#include "jepsen/text.h"

enum {
    MARK_HEIGHT = 9, /* Pixels. A row's label is above its marks. */
    MARK_SPACING = 2,
    DIGIT_WIDTH = 7,
    COPY_COLOURS = 6,
    HOLDS_MAX = 1024, /* Further simultaneous holders get no bars. */
};

struct hold {
    uint64_t name_hash, token;
    int64_t begin_ns;
    uint32_t row, copy;
    char name[SERIES_PATTERN_BYTES];
};

struct drawing {
    FILE *f;
    struct report_program *p;
    uint32_t first_row;
    double free_x[SERIES_ROWS_MAX];
    double bar_x[SERIES_ROWS_MAX]; /* The start of the last bar. */
    struct hold holds[HOLDS_MAX];
    uint32_t holds_count;
};

static int marks_top(const struct drawing *d, uint32_t row)
{
    return report_row_middle(d->first_row + row) + 1;
}

static double x_of(const struct drawing *d, int64_t time_ns)
{
    return plot_x_of(d->p->r, report_seconds(time_ns));
}

static void label_write(const struct drawing *d, const struct series *s)
{
    const bool is_lock = s->kind == CHANGE_GRANT;
    const char *kind = s->pattern[0] != '\0' ? change_kind_name(s->kind) : "other";

    fprintf(d->f,
            "<text class=\"axis\" x=\"%d\" y=\"%d\" text-anchor=\"end\">%s</text>"
            "<text class=\"series\" x=\"%d\" y=\"%d\">",
            REPORT_LEFT - 6, marks_top(d, s->row) + 3, is_lock ? "lock" : kind,
            REPORT_LEFT + 2, marks_top(d, s->row) - 2);
    if (s->pattern[0] != '\0') {
        report_text(d->f, s->pattern);
    } else {
        fputs(is_lock ? "other locks" : "other keys", d->f);
    }
    fprintf(d->f, " (%" PRIu64 ")</text>\n", s->count);
}

static void mark_write(struct drawing *d, const struct change *c)
{
    const uint32_t row = series_row(&d->p->series, c);
    const double x = x_of(d, c->time_ns);

    if (x < d->free_x[row]) {
        return;
    }
    d->free_x[row] = x + MARK_SPACING;
    fprintf(d->f, "<path class=\"change %s\" d=\"M%.1f %dv%d\"><title>%.3f s: ",
            change_kind_name(c->kind), x, marks_top(d, row), MARK_HEIGHT,
            report_seconds(c->time_ns));
    report_change(d->f, c);
    fputs("</title></path>\n", d->f);
}

static void hold_write(struct drawing *d, const struct hold *h, int64_t end_ns)
{
    const double x = x_of(d, h->begin_ns), end_x = x_of(d, end_ns);

    /* Holds arrive by their ends, so a long one can follow a short one. */
    if (end_x < d->free_x[h->row] && x > d->bar_x[h->row] - 1) {
        return;
    }
    d->bar_x[h->row] = x;
    d->free_x[h->row] = end_x + 1;
    fprintf(
        d->f,
        "<rect class=\"held by%u\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\">"
        "<title>%.3f s to %.3f s: lock ",
        h->copy != 0 ? (h->copy - 1) % COPY_COLOURS + 1 : 0, x, marks_top(d, h->row),
        KV_MAX(end_x - x, 1.0), MARK_HEIGHT, report_seconds(h->begin_ns),
        report_seconds(end_ns));
    report_text(d->f, h->name);
    if (h->copy != 0) {
        fprintf(d->f, ", held by copy %u", h->copy);
    }
    fprintf(d->f, ", token %" PRIu64 "</title></rect>\n", h->token);
    if (h->copy != 0 && end_x - x >= 2 * DIGIT_WIDTH) {
        fprintf(d->f, "<text class=\"holder\" x=\"%.1f\" y=\"%d\">%u</text>\n", x + 3,
                marks_top(d, h->row) + MARK_HEIGHT - 1, h->copy);
    }
}

static void hold_begin(struct drawing *d, const struct change *c)
{
    struct hold *h = &d->holds[d->holds_count];

    if (d->holds_count == HOLDS_MAX) {
        return;
    }
    *h = (struct hold){.name_hash = kv_hash64(c->name, strlen(c->name)),
                       .token = c->number,
                       .begin_ns = c->time_ns,
                       .row = series_row(&d->p->series, c),
                       .copy = c->copy};
    text_shorten(c->name, h->name, sizeof h->name);
    d->holds_count++;
}

static void hold_end(struct drawing *d, const struct change *c)
{
    const uint64_t name_hash = kv_hash64(c->name, strlen(c->name));

    for (struct hold *h = d->holds; h < d->holds + d->holds_count; h++) {
        if (h->name_hash == name_hash && h->token == c->number) {
            hold_write(d, h, c->time_ns);
            *h = d->holds[--d->holds_count];
            return;
        }
    }
}

/* Shades the rows that the gap concerns. */
static void gap_write(const struct drawing *d, const struct change *c)
{
    const struct series_table *t = &d->p->series;
    const double x = x_of(d, (int64_t)c->number * NS_PER_MS);

    for (uint32_t row = 0; row < t->rows_count; row++) {
        const bool is_lock = t->rows[row]->kind == CHANGE_GRANT;

        if (strstr(c->name, is_lock ? CHANGE_GAP_LOCKS : CHANGE_GAP_KEYS) == NULL) {
            continue;
        }
        fprintf(d->f,
                "<rect class=\"gap\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\">"
                "<title>",
                x, marks_top(d, row) - MARK_HEIGHT,
                KV_MAX(x_of(d, c->time_ns) - x, 2.0), 2 * MARK_HEIGHT);
        report_change(d->f, c);
        fputs("</title></rect>\n", d->f);
    }
}

void report_series_rows(FILE *f, struct report_program *p, uint32_t first_row)
{
    struct drawing d = {.f = f, .p = p, .first_row = first_row};
    struct change c;

    report_changes_rewind(p);
    while (report_changes_next(p, &c)) {
        if (change_is_of_key(&c)) {
            mark_write(&d, &c);
        } else if (c.kind == CHANGE_GRANT) {
            hold_begin(&d, &c);
        } else if (c.kind == CHANGE_RELEASE) {
            hold_end(&d, &c);
        } else {
            gap_write(&d, &c);
        }
    }
    for (uint32_t i = 0; i < d.holds_count; i++) {
        hold_write(&d, &d.holds[i], p->r->times.final_ns);
    }
    for (const struct report_mark *m = p->unpaired; m < p->unpaired + p->unpaired_count;
         m++) {
        fprintf(f, "<circle class=\"violation\" cx=\"%.1f\" cy=\"%d\" r=\"5\"/>\n",
                x_of(&d, m->time_ns), marks_top(&d, m->row) + MARK_HEIGHT / 2);
    }
    for (uint32_t row = 0; row < p->series.rows_count; row++) {
        label_write(&d, p->series.rows[row]);
    }
}
