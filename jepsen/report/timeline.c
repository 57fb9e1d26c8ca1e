/* jepsen/report/timeline.c - draws the operations and edges of an anomaly.
 *
 * Each operation is a bar from its invocation to its completion. The axis has the order
 * of those rows rather than their times, so that a short operation is as visible as one
 * that timed out. */
#include <inttypes.h>
#include <string.h>

#include "jepsen/report/report.h"

enum {
    TIMELINE_LEFT = 150, /* Pixels, as the others. */
    TIMELINE_ROW = 58,
    TIMELINE_BAR = 22,
    TIMELINE_TOP = 8,
    TIMELINE_STEP_MIN = 70,
    TIMELINE_CHAR = 7, /* About the width of a character. */
};

static const char style[] =
    ".op text{font:12px sans-serif}.op .name{font-weight:bold}"
    ".op.ok rect{fill:#6DB6FE}.op.info rect{fill:#FFAA26}"
    ".op.fail rect{fill:#FF6EB6}.op.mismatch rect{fill:#C5CDD5}";

struct timeline {
    const struct run *r;
    const struct history *h;
    const struct verdict_anomaly *a;
    uint64_t calls[VERDICT_OPS_MAX]; /* One per line of the picture. */
    uint32_t count;
    int step; /* Between two rows of the history. */
};

/* HISTORY_NO_MATE lies after all rows. */
static int x_of(const struct timeline *t, uint64_t row)
{
    uint32_t rank = 0;

    for (uint32_t i = 0; i < t->count; i++) {
        rank += t->calls[i] < row;
        rank += t->h->ops[t->calls[i]].mate < row;
    }
    return TIMELINE_LEFT + (int)rank * t->step;
}

/* An operation with an unknown outcome may take effect at any later time. */
static int end_x_of(const struct timeline *t, uint64_t call)
{
    const uint64_t end = t->h->ops[call].mate;

    return x_of(t, end != HISTORY_NO_MATE && t->h->ops[end].type != HISTORY_INFO
                       ? end
                       : HISTORY_NO_MATE);
}

static int y_of(const struct timeline *t, uint64_t call)
{
    uint32_t line = 0;

    while (t->calls[line] != call) {
        line++;
    }
    return TIMELINE_TOP + (int)line * TIMELINE_ROW + 14;
}

static void time_write(FILE *f, const struct timeline *t, uint64_t row, int bottom)
{
    if (row != HISTORY_NO_MATE) {
        fprintf(f,
                "<path class=\"grid\" d=\"M%d 0v%d\"/>"
                "<text class=\"axis\" x=\"%d\" y=\"%d\">%.4f s</text>\n",
                x_of(t, row), bottom, x_of(t, row) - 24, bottom + 12,
                report_seconds(t->h->ops[row].time_ns));
    }
}

static void op_write(FILE *f, const struct timeline *t, uint64_t row)
{
    const struct history_op *call = &t->h->ops[row];
    const struct history_op *end =
        call->mate == HISTORY_NO_MATE ? call : &t->h->ops[call->mate];
    const int x = x_of(t, row), y = y_of(t, row);
    char value[REPORT_VALUE_BYTES];

    fprintf(f, "<g class=\"op %s\"><text class=\"name\" x=\"4\" y=\"%d\">",
            report_outcome_name(report_outcome(end)), y + 9);
    for (uint32_t i = 0;
         i < t->a->edges_count + (t->a->path[0] != t->a->path[t->a->edges_count]);
         i++) {
        if (t->a->path[i] == row) {
            fprintf(f, "T%u: ", i + 1);
        }
    }
    fprintf(f, "%s</text><text x=\"4\" y=\"%d\">", history_f_name(call->f), y + 23);
    if (call->node != 0) {
        fprintf(f, "through node %u", call->node);
    } else {
        fprintf(f, "row %" PRIu64, row);
    }
    report_named_value(t->r, history_is_reply(end) && end->value.count > 0 ? end : call,
                       t->a->key, value, sizeof value);
    fprintf(f,
            "</text><rect x=\"%d\" y=\"%d\" width=\"%d\" height=\"%d\" rx=\"4\"/>"
            "<text x=\"%d\" y=\"%d\">",
            x, y, end_x_of(t, row) - x, TIMELINE_BAR,
            KV_MAX(TIMELINE_LEFT,
                   KV_MIN(x + 6, REPORT_WIDTH - (int)strlen(value) * TIMELINE_CHAR)),
            y + 15);
    report_text(f, value);
    fputs("</text></g>\n", f);
}

/* Edges that lead down are on the left of the bars, and those that lead up on their
 * right. */
static void edge_write(FILE *f, const struct timeline *t, uint64_t from, uint64_t to)
{
    const bool leads_down = y_of(t, from) < y_of(t, to);
    const int share = leads_down ? 1 : 3;

    fprintf(
        f,
        "<path class=\"violation\" marker-end=\"url(#arrow)\" d=\"M%d %dL%d %d\"/>\n",
        x_of(t, from) + (end_x_of(t, from) - x_of(t, from)) * share / 4,
        y_of(t, from) + (leads_down ? TIMELINE_BAR : 0),
        x_of(t, to) + (end_x_of(t, to) - x_of(t, to)) * share / 4,
        y_of(t, to) + (leads_down ? 0 : TIMELINE_BAR));
}

void timeline_write(FILE *f, const struct run *r, const struct verdict_anomaly *a)
{
    struct timeline t = {.r = r, .h = &r->history, .a = a};
    int bottom;

    for (uint32_t i = 0; i < a->ops_count; i++) {
        const struct history_op *op = &t.h->ops[a->ops[i]];

        /* A checker may name only the completion of an operation. */
        if (op->type == HISTORY_INVOKE) {
            t.calls[t.count++] = op->index;
        } else if (op->f != HISTORY_FAULT && !verdict_anomaly_has(a, op->mate)) {
            t.calls[t.count++] = op->mate;
        }
    }
    t.step =
        KV_MAX((REPORT_WIDTH - TIMELINE_LEFT - 10) / (2 * (int)KV_MAX(t.count, 1u)),
               TIMELINE_STEP_MIN);
    bottom = TIMELINE_TOP + (int)t.count * TIMELINE_ROW;
    fprintf(
        f,
        "<div class=\"scroll\"><svg class=\"timeline\" width=\"%d\" height=\"%d\">\n"
        "<marker id=\"arrow\" viewBox=\"0 0 6 6\" refX=\"5\" refY=\"3\" "
        "markerWidth=\"6\" markerHeight=\"6\" orient=\"auto\">"
        "<path d=\"M0 0L6 3L0 6z\" fill=\"#C0392B\"/></marker>\n",
        KV_MAX(x_of(&t, HISTORY_NO_MATE) + 10, REPORT_WIDTH), bottom + 16);
    fprintf(f, "<style>%s</style>\n", style);
    for (uint32_t i = 0; i < t.count; i++) {
        time_write(f, &t, t.calls[i], bottom);
        time_write(f, &t, t.h->ops[t.calls[i]].mate, bottom);
        op_write(f, &t, t.calls[i]);
    }
    for (uint32_t i = 0; i < a->edges_count; i++) {
        edge_write(f, &t, a->path[i], a->path[i + 1]);
    }
    fprintf(f,
            "</svg></div>\n<p class=\"small\">Each bar runs from a request to its "
            "response. Time runs to the right, not to scale.%s</p>\n",
            a->edges_count > 0
                ? " An arrow leads to an operation that must be the later one."
                : "");
    report_legend(f);
}
