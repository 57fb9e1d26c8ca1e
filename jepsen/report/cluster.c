/* jepsen/report/cluster.c - the faults, outages and leader changes of a
 * cluster, as a timeline and as tables. */
#include <inttypes.h>

#include "jepsen/checker/availability.h"
#include "jepsen/report/program.h"
#include "jepsen/report/report.h"

enum {
    ROW_HEIGHT = 22, /* Pixels. */
    BAR_HEIGHT = 12,
    LABEL_WIDTH = 26,
    TABLE_ROWS_MAX = 200,
};

int report_row_middle(uint32_t row)
{
    return REPORT_TOP + (int)row * ROW_HEIGHT + ROW_HEIGHT / 2;
}

/* Leaves the <title> open. */
static void bar_begin(FILE *f, const struct run *r, uint32_t row, const char *class,
                      int64_t begin_ns, int64_t end_ns)
{
    double x = plot_x_of(r, report_seconds(begin_ns));

    fprintf(f,
            "<rect class=\"%s\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" height=\"%d\">"
            "<title>%.1f s to %.1f s: ",
            class, x, report_row_middle(row) - BAR_HEIGHT / 2,
            KV_MAX(plot_x_of(r, report_seconds(end_ns)) - x, 2.0), BAR_HEIGHT,
            report_seconds(begin_ns), report_seconds(end_ns));
}

static const char *class_of(enum observed_state state)
{
    return state == OBSERVED_NO_LEADER ? "leaderless" : "unreachable";
}

/* Nodes that are not endpoints share the last row. */
static uint32_t row_of(const struct observed *o, uint32_t id)
{
    uint32_t at = 0;

    while (at < o->nodes_count && o->nodes[at].id != id) {
        at++;
    }
    return at + 1;
}

/* The rows from `program_row` on are those of a user's program. */
static void labels_write(FILE *f, const struct run *r, uint32_t program_row,
                         uint32_t rows)
{
    const struct observed *o = r->observed;

    for (uint32_t row = 0; row < rows; row++) {
        fprintf(f,
                "<path class=\"grid\" d=\"M%d %dH%d\"/><text class=\"axis\" x=\"%d\" "
                "y=\"%d\" text-anchor=\"end\">",
                REPORT_LEFT, report_row_middle(row), REPORT_WIDTH - 8, REPORT_LEFT - 6,
                report_row_middle(row) + 4);
        if (row >= program_row) {
            fputs(r->program->commands[row - program_row].name, f);
        } else if (row == 0) {
            fputs("faults", f);
        } else if (row > o->nodes_count) {
            fputs(o->nodes_count > 0 ? "others" : "nodes", f);
        } else {
            fprintf(f, "node %u<title>", o->nodes[row - 1].id);
            report_text(f, o->nodes[row - 1].endpoint);
            fputs("</title>", f);
        }
        fputs("</text>\n", f);
    }
}

/* Shades each fault across all rows, and numbers it where there is room. */
static void bands_write(FILE *f, const struct run *r, uint32_t rows)
{
    double free_x = 0;

    for (uint32_t i = 0; i < r->faults_count; i++) {
        const struct run_fault *fault = &r->faults[i];
        double x = plot_x_of(r, report_seconds(fault->begin_ns));

        fprintf(
            f,
            "<rect class=\"fault\" x=\"%.1f\" y=\"%d\" width=\"%.1f\" "
            "height=\"%u\"><title>#%u ",
            x, REPORT_TOP,
            KV_MAX(plot_x_of(r, report_seconds(run_fault_end_ns(r, fault))) - x, 2.0),
            rows * ROW_HEIGHT, i + 1);
        report_text(f, fault->text);
        fputs("</title></rect>\n", f);
        if (x >= free_x) {
            fprintf(f, "<text class=\"kind\" x=\"%.1f\" y=\"%d\">#%u</text>\n", x + 1,
                    report_row_middle(0) + 4, i + 1);
            free_x = x + LABEL_WIDTH;
        }
    }
}

/* Underlines a node while requests through it were in flight that ended in an error. */
static void errors_write(FILE *f, const struct run *r)
{
    const struct history *h = &r->history;
    int drawn_x[OPTIONS_NODES_MAX + 2] = {0};

    fputs("<path class=\"errors\" d=\"", f);
    for (size_t i = 0; i < h->count; i++) {
        const struct history_op *op = &h->ops[i];

        if (op->type == HISTORY_INVOKE && op->mate != HISTORY_NO_MATE &&
            availability_is_error(&h->ops[op->mate])) {
            uint32_t row = row_of(r->observed, op->node);
            int end_x = (int)plot_x_of(r, report_seconds(h->ops[op->mate].time_ns)) + 1;

            if (end_x > drawn_x[row]) {
                fprintf(f, "M%d %dH%d", (int)plot_x_of(r, report_seconds(op->time_ns)),
                        report_row_middle(row) + BAR_HEIGHT / 2 + 2, end_x);
                drawn_x[row] = end_x;
            }
        }
    }
    fputs("\"/>\n", f);
}

static void violation_write(FILE *f, const struct run *r, uint32_t rows)
{
    const struct run_explanation *e = &r->explanation;
    double x = plot_x_of(r, report_seconds(e->end_ns));

    if (e->end_ns != 0) {
        fprintf(f, "<path class=\"violation\" d=\"M%.1f %dv%u\"/>\n", x,
                REPORT_TOP + ROW_HEIGHT, (rows - 1) * ROW_HEIGHT);
    }
    if (e->node != 0) {
        fprintf(f, "<circle class=\"violation\" cx=\"%.1f\" cy=\"%d\" r=\"8\"/>\n", x,
                report_row_middle(row_of(r->observed, e->node)));
    }
}

static void legend_write(FILE *f, const struct run *r)
{
    fputs("<p class=\"legend\"><span><span class=\"swatch fault\"></span>fault</span> ",
          f);
    if (r->program == NULL) {
        fputs("<span><span class=\"swatch fail\"></span>"
              "requests failed or timed out</span> ",
              f);
    }
    fputs("<span><span class=\"swatch unreachable\"></span>node unreachable</span> "
          "<span><span class=\"swatch leaderless\"></span>node knows no leader of "
          "a group</span> "
          "<span>&#9670; node became a leader</span>",
          f);
    if (r->program != NULL) {
        fputs(
            " <span><span class=\"swatch running\"></span>running</span> "
            "<span><span class=\"swatch suspended\"></span>fault of one copy</span> "
            "<span><b class=\"crash\">&#9660;</b> crash and restart</span> "
            "<span><b>|</b> output, <b class=\"put\">|</b> change of a key; point at "
            "it to read it</span> "
            "<span><span class=\"swatch by1\"></span><span class=\"swatch by2\"></span>"
            "lock held, by copy</span> "
            "<span><span class=\"swatch gap\"></span>not recorded</span>",
            f);
    }
    if (r->explanation.end_ns != 0) {
        fprintf(f, " <span><b style=\"color:#C0392B\">|</b> the %s</span>",
                r->program != NULL ? "failure" : "violation");
    }
    fputs("</p>\n", f);
}

void report_cluster_timeline(FILE *f, const struct run *r,
                             struct report_program *program)
{
    const struct observed *o = r->observed;
    uint32_t program_row = KV_MAX(o->nodes_count, 1u) + 1;
    uint32_t series_row, rows;
    int height;

    /* A leader that is not an endpoint needs one more row. */
    for (uint32_t i = 0; i < o->changes_count; i++) {
        program_row = KV_MAX(program_row, row_of(o, o->changes[i].to) + 1);
    }
    rows = series_row = program_row;
    if (program != NULL) {
        series_row += r->program->count;
        rows = series_row + program->series.rows_count;
    }
    height = REPORT_TOP + (int)rows * ROW_HEIGHT + REPORT_BOTTOM;
    fprintf(f, "<h2>Timeline of %s</h2>\n",
            program != NULL ? "nodes, program, keys and locks" : "nodes and leaders");
    legend_write(f, r);
    fprintf(f,
            "<svg id=\"cluster\" class=\"plot\" viewBox=\"0 0 %d %d\" width=\"%d\" "
            "height=\"%d\">\n",
            REPORT_WIDTH, height, REPORT_WIDTH, height);
    labels_write(f, r, program_row, series_row);
    plot_time_axis(f, r, height);
    bands_write(f, r, rows);
    errors_write(f, r);
    for (uint32_t i = 0; i < o->outages_count; i++) {
        const struct observed_outage *x = &o->outages[i];

        bar_begin(f, r, x->node + 1, class_of(x->state), x->begin_ns, x->end_ns);
        fprintf(f, "%s</title></rect>\n", observed_state_name(x->state));
    }
    for (uint32_t i = 0; i < o->changes_count; i++) {
        const struct observed_change *x = &o->changes[i];

        fprintf(f,
                "<path class=\"leader\" d=\"M%.1f %dl5 5l-5 5l-5-5z\"><title>%.1f s: "
                "group %u, from node %u to node %u</title></path>\n",
                plot_x_of(r, report_seconds(x->time_ns)),
                report_row_middle(row_of(o, x->to)) - 5, report_seconds(x->time_ns),
                x->group, x->from, x->to);
    }
    if (program != NULL) {
        report_program_rows(f, program, program_row);
        report_series_rows(f, program, series_row);
    }
    violation_write(f, r, rows);
    fputs("</svg>\n", f);
    if (o->nodes_count == 0) {
        fputs("<p class=\"small\">A stored history does not record leaders or the "
              "states of nodes.</p>\n",
              f);
    }
}

static void table_end(FILE *f, uint64_t total)
{
    fputs("</table>\n", f);
    if (total > TABLE_ROWS_MAX) {
        fprintf(f,
                "<p class=\"small\">These are the first %d of %" PRIu64
                ". <a href=\"run.json\">run.json</a> has up to %d.</p>\n",
                TABLE_ROWS_MAX, total, OBSERVED_EVENTS_MAX);
    }
}

void report_cluster_tables(FILE *f, const struct run *r)
{
    const struct observed *o = r->observed;

    if (o->outages_count > 0) {
        fputs("<h2>Outages</h2>\n<table id=\"outages\"><tr><th class=\"n\">node</th>"
              "<th>endpoint</th><th>state</th><th class=\"n\">start</th>"
              "<th class=\"n\">end</th></tr>\n",
              f);
        for (uint32_t i = 0; i < KV_MIN(o->outages_count, TABLE_ROWS_MAX); i++) {
            const struct observed_outage *x = &o->outages[i];

            fprintf(f, "<tr><td class=\"n\">%u</td><td>", o->nodes[x->node].id);
            report_text(f, o->nodes[x->node].endpoint);
            fprintf(f,
                    "</td><td>%s</td><td class=\"n\">%.1f s</td>"
                    "<td class=\"n\">%.1f s</td></tr>\n",
                    observed_state_name(x->state), report_seconds(x->begin_ns),
                    report_seconds(x->end_ns));
        }
        table_end(f, o->outages_total);
    }
    if (o->changes_count > 0) {
        fputs("<h2>Leader changes</h2>\n<table id=\"leaders\"><tr><th "
              "class=\"n\">time</th>"
              "<th class=\"n\">group</th><th class=\"n\">from node</th>"
              "<th class=\"n\">to node</th><th class=\"n\">term</th></tr>\n",
              f);
        for (uint32_t i = 0; i < KV_MIN(o->changes_count, TABLE_ROWS_MAX); i++) {
            const struct observed_change *x = &o->changes[i];

            fprintf(f,
                    "<tr><td class=\"n\">%.1f s</td><td class=\"n\">%u</td>"
                    "<td class=\"n\">%u</td><td class=\"n\">%u</td>"
                    "<td class=\"n\">%" PRIu64 "</td></tr>\n",
                    report_seconds(x->time_ns), x->group, x->from, x->to, x->term);
        }
        table_end(f, o->changes_total);
    }
}
