/* jepsen/report/program_causes.c - the changes that may lead to the cause of a
 * program's failure: those without their counterpart, and those around each
 * interruption. */
#include <inttypes.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/base/duration.h"
#include "jepsen/report/pairing.h"
#include "jepsen/report/program.h"
#include "jepsen/report/report.h"

enum {
    GAPS_MAX = 5,
    DRIFTS_MAX = 2,
    UNPAIRED_ROWS_MAX = REPORT_UNPAIRED_MAX / DRIFTS_MAX,
    INTERRUPTIONS_MAX = 200,
    BEFORE_COUNT = 3,
    AFTER_COUNT = 2,
};

/* ---- gaps ---- */

void report_gaps(FILE *f, const struct report_program *p)
{
    uint64_t count = 0;
    struct change c;

    report_changes_rewind(p);
    while (report_changes_next(p, &c)) {
        if (c.kind != CHANGE_GAP || strstr(c.name, CHANGE_GAP_KEYS) == NULL) {
            continue;
        }
        if (count < GAPS_MAX) {
            fprintf(
                f,
                "<p class=\"warning\">Changes from %.1f s to %.1f s may be missing: ",
                (double)c.number / MS_PER_S, report_seconds(c.time_ns));
            report_text(f, c.text);
            fputs(".</p>\n", f);
        }
        count++;
    }
    if (count > GAPS_MAX) {
        fprintf(f,
                "<p class=\"warning\">" CHANGE_LOG_NAME " has %" PRIu64
                " further gaps.</p>\n",
                count - GAPS_MAX);
    }
}

/* ---- changes without their counterpart ---- */

/* For each two rows of keys, [I][J] with I < J. A change's id is its place in the
 * log. */
struct pairings {
    struct pairing of[SERIES_KEY_ROWS][SERIES_KEY_ROWS];
    uint32_t rows;
    uint64_t early_count; /* Of the records that precede the program's failure. */
};

/* Returns false if changes may be missing, which would look like a drift. */
static bool pairings_fill(struct pairings *all, struct report_program *p)
{
    const struct series_table *t = &p->series;
    struct change c;

    while (all->rows < KV_MIN(t->rows_count, (uint32_t)SERIES_KEY_ROWS) &&
           t->rows[all->rows]->kind != CHANGE_GRANT &&
           t->rows[all->rows] != &t->other_keys) {
        all->rows++;
    }
    report_changes_rewind(p);
    for (uint64_t id = 0; report_changes_next(p, &c); id++) {
        uint32_t row;

        if (c.kind == CHANGE_GAP && strstr(c.name, CHANGE_GAP_KEYS) != NULL) {
            return false;
        }
        if (!moments_is_after_failure(p->r, c.time_ns)) {
            all->early_count = id + 1;
        }
        if (!change_is_of_key(&c)) {
            continue;
        }
        row = series_row(&p->series, &c);
        for (uint32_t other = 0; row < all->rows && other < all->rows; other++) {
            if (other < row) {
                pairing_add(&all->of[other][row], 1, id);
            } else if (other > row) {
                pairing_add(&all->of[row][other], 0, id);
            }
        }
    }
    return true;
}

/* Forgets the open changes after the failure, as those of a copy that kvjepsen then
 * stopped between its two writes. */
static void late_changes_drop(struct pairing *pairing, uint64_t early_count)
{
    while (pairing->open_count > 0 &&
           pairing->open[pairing->open_count - 1] >= early_count) {
        pairing->open_count--;
    }
}

static void series_write(FILE *f, const struct series *s)
{
    fprintf(f, "<code>%s ", change_kind_name(s->kind));
    report_text(f, s->pattern);
    fputs("</code>", f);
}

static void link_write(FILE *f, const struct report_program *p, const struct moment *m)
{
    fprintf(f, "<a href=\"#m%td\">", m - p->moments.list);
    moment_write(f, p->r, m, " ");
    fputs("</a>", f);
}

static void effect_write(FILE *f, const struct nemesis_effect *effect)
{
    if (effect->count > 0) {
        fputs("; ", f);
        report_text(f, effect->text);
    }
}

/* `stem` is the start of the keys of the missing counterpart. */
static void unpaired_write(FILE *f, struct report_program *p, const struct change *c,
                           const char *stem)
{
    const char *const keys[] = {c->name, stem};
    const struct moments_near near = moments_near(&p->moments, p->r, c->time_ns, keys);

    p->unpaired[p->unpaired_count++] =
        (struct report_mark){.row = series_row(&p->series, c), .time_ns = c->time_ns};
    fprintf(f, "<tr><td class=\"n\">%.3f s</td><td><code>", report_seconds(c->time_ns));
    report_change(f, c);
    fputs("</code></td><td>", f);
    if (near.next != NULL) {
        fprintf(f, "%.0f ms later, ",
                (double)KV_MAX(near.next->time_ns - c->time_ns, 0) / NS_PER_MS);
        link_write(f, p, near.next);
    }
    if (near.during != NULL) {
        fputs(near.next != NULL ? ", during " : "during ", f);
        link_write(f, p, near.during);
        effect_write(f, &near.during->fault->effect);
    } else if (near.next == NULL) {
        fputs("no fault", f);
    }
    fputs("</td></tr>\n", f);
}

/* The open changes of `pairing` are those of `longer`. */
static void drift_write(FILE *f, struct report_program *p,
                        const struct pairing *pairing, const struct series *longer,
                        const struct series *shorter)
{
    const uint32_t shown = KV_MIN(pairing->open_count, (uint32_t)UNPAIRED_ROWS_MAX);
    char stem[SERIES_PATTERN_BYTES];
    uint32_t at = 0;
    struct change c;

    snprintf(stem, sizeof stem, "%.*s", (int)strcspn(shorter->pattern, "*"),
             shorter->pattern);
    fputs("<div class=\"unpaired\"><p><b>A possible cause:</b> ", f);
    series_write(f, longer);
    fputs(" and ", f);
    series_write(f, shorter);
    fprintf(f,
            " usually occur together, but there were %" PRIu64 " and %" PRIu64
            " of them. These, circled in the timeline, lack their counterpart:</p>\n"
            "<table><tr><th class=\"n\">time</th><th>change</th>"
            "<th>what happened then</th></tr>\n",
            longer->count, shorter->count);
    report_changes_rewind(p);
    for (uint64_t id = 0; at < shown && report_changes_next(p, &c); id++) {
        if (id == pairing->open[at]) {
            unpaired_write(f, p, &c, stem);
            at++;
        }
    }
    fputs("</table>", f);
    if (pairing->open_count > shown) {
        fprintf(f, "<p class=\"small\">These are the first %u of %u.</p>", shown,
                pairing->open_count);
    }
    fputs("</div>\n", f);
}

void report_unpaired(FILE *f, struct report_program *p)
{
    struct pairings *all = kv_mem_zalloc(sizeof *all);
    /* Each copy may be between its two writes, and the watches of two groups can
     * overtake each other. */
    const uint32_t slack = 2 * p->r->program->copies + 1;
    uint32_t shown = 0;

    if (all == NULL || !pairings_fill(all, p)) {
        kv_mem_free(all);
        return;
    }
    for (uint32_t i = 0; i < all->rows && shown < DRIFTS_MAX; i++) {
        for (uint32_t j = i + 1; j < all->rows; j++) {
            struct pairing *pairing = &all->of[i][j];

            if (!pairing_has_drifted(pairing, slack)) {
                continue;
            }
            late_changes_drop(pairing, all->early_count);
            if (pairing->open_count > 0) {
                drift_write(f, p, pairing, p->series.rows[i], p->series.rows[j]);
                shown++;
                break;
            }
        }
    }
    kv_mem_free(all);
}

/* ---- changes around interruptions ---- */

/* Reads the next record that is worth one of the few lines. */
static bool notable_next(const struct report_program *p, struct change *out_change)
{
    while (report_changes_next(p, out_change)) {
        if (out_change->kind != CHANGE_RELEASE && out_change->kind != CHANGE_GAP) {
            return true;
        }
    }
    return false;
}

static void neighbor_write(FILE *f, const struct change *c, int64_t time_ns)
{
    fprintf(f, "<div><span class=\"offset\">%+.3f s</span> <code>",
            report_seconds(c->time_ns - time_ns));
    report_change(f, c);
    fputs("</code></div>", f);
}

/* The records around a time, which only advances. */
struct window {
    struct change last[BEFORE_COUNT]; /* A ring. */
    uint64_t passed;
    struct change next;
    bool has_next;
};

static void interruption_write(FILE *f, const struct report_program *p,
                               struct window *w, const struct moment *m)
{
    struct change after;
    long offset;

    while (w->has_next && w->next.time_ns <= m->time_ns) {
        w->last[w->passed++ % BEFORE_COUNT] = w->next;
        w->has_next = notable_next(p, &w->next);
    }
    fprintf(f, "<tr><td class=\"n\">%.3f s</td><td>", report_seconds(m->time_ns));
    link_write(f, p, m);
    fputs("</td><td>", f);
    for (uint64_t i = w->passed - KV_MIN(w->passed, (uint64_t)BEFORE_COUNT);
         i < w->passed; i++) {
        neighbor_write(f, &w->last[i % BEFORE_COUNT], m->time_ns);
    }
    fputs("</td><td>", f);
    if (w->has_next) {
        neighbor_write(f, &w->next, m->time_ns);
    }
    offset = ftell(p->changes);
    for (uint32_t i = 1; i < AFTER_COUNT && notable_next(p, &after); i++) {
        neighbor_write(f, &after, m->time_ns);
    }
    (void)fseek(p->changes, offset, SEEK_SET);
    fputs("</td></tr>\n", f);
}

void report_interruptions(FILE *f, const struct report_program *p)
{
    struct window w = {.passed = 0};
    size_t count = 0;

    report_changes_rewind(p);
    w.has_next = notable_next(p, &w.next);
    if (!w.has_next) {
        return;
    }
    for (size_t i = 0; i < p->moments.count; i++) {
        if (!moment_is_interruption(&p->moments.list[i])) {
            continue;
        }
        if (count == 0) {
            fputs(
                "<h2>Changes around each interruption of a copy</h2>\n"
                "<div class=\"scroll\"><table id=\"interruptions\"><tr>"
                "<th class=\"n\">time</th><th>interruption</th>"
                "<th>last changes before, by any copy</th><th>next changes</th></tr>\n",
                f);
        }
        if (count < INTERRUPTIONS_MAX) {
            interruption_write(f, p, &w, &p->moments.list[i]);
        }
        count++;
    }
    if (count > 0) {
        fputs("</table></div>\n", f);
    }
    if (count > INTERRUPTIONS_MAX) {
        fprintf(f, "<p class=\"small\">These are the first %d of %zu.</p>\n",
                INTERRUPTIONS_MAX, count);
    }
}
