/* jepsen/narrate.c - prints the faults of a run as they happen; see narrate.h. */
#include "jepsen/narrate.h"

#include <stdarg.h>

#include "jepsen/outages.h"
#include "jepsen/text.h"
#include "common/base/duration.h"

#define SLOW_START_NS NS_PER_S /* A start that takes longer is announced. */
#define LONG_PAUSE_NS NS_PER_S /* A shorter pause is not announced. */

enum {
    FOLLOW_MS = 10000, /* For writes to resume afterwards. */
    MEASURABLE_MS = 400,
};

/* What has been printed about a fault. */
enum stage {
    STAGE_NOTHING,
    STAGE_STARTING,
    STAGE_BEGUN,
    STAGE_ENDED,
    STAGE_ALL,
};

/* Returns the column after the time. */
static int time_print(const struct narrator *n, int64_t time_ns)
{
    if (n->has_status_line) {
        fputs("\r\033[K", n->out);
    }
    return fprintf(n->out, "%5.1f s  ", (double)time_ns / NS_PER_S);
}

void narrate_verbatim(const struct narrator *n, int64_t time_ns, const char *text)
{
    (void)time_print(n, time_ns);
    fprintf(n->out, "%s\n", text);
    fflush(n->out);
}

int64_t narrate_complete_ns(const struct narrator *n, const struct run *r)
{
    for (uint32_t i = 0; i < r->faults_count; i++) {
        if (n->faults[i].stage == STAGE_NOTHING) {
            return r->faults[i].begin_ns;
        }
    }
    return INT64_MAX;
}

void narrate_line(const struct narrator *n, int64_t time_ns, const char *format, ...)
{
    char text[NARRATE_LINE_BYTES];
    va_list args;

    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    text_wrap(n->out, time_print(n, time_ns), text);
    fflush(n->out);
}

/* Returns the entries that are failing or were not measured. */
static uint32_t unresumed_count(const struct outages *all)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < all->count; i++) {
        if (all->list[i].recover_ms < 0) {
            count++;
        }
    }
    return count;
}

/* How the writes through a node fared, compared with those of the cluster. */
enum fate {
    FATE_FAILING,
    FATE_UNMEASURED,
    FATE_WORSE,
    FATE_SAME,
};

static enum fate fate_of(const struct outage *o, double resumed_ms)
{
    const double until_ms =
        KV_MAX(o->error_ms, o->longest_ms > OUTAGES_LATENCY_MS ? o->recover_ms : 0);

    if (o->recover_ms < 0) {
        return o->is_failing ? FATE_FAILING : FATE_UNMEASURED;
    }
    return until_ms > resumed_ms + OUTAGES_LATENCY_MS ? FATE_WORSE : FATE_SAME;
}

static void nodes_add(const struct outages *nodes, double resumed_ms, enum fate fate,
                      char out[NARRATE_LINE_BYTES])
{
    static const char *const words[] = {
        [FATE_FAILING] = ", except",
        [FATE_UNMEASURED] = "; not measured",
        [FATE_WORSE] = "; some failed or stalled",
    };
    char ids[128] = "";
    uint32_t count = 0;

    for (const struct outage *o = nodes->list; o < nodes->list + nodes->count; o++) {
        if (fate_of(o, resumed_ms) == fate) {
            text_add(ids, sizeof ids, " %u", o->node);
            count++;
        }
    }
    if (count > 0) {
        text_add(out, NARRATE_LINE_BYTES, "%s on node%s%s", words[fate],
                 count > 1 ? "s" : "", ids);
    }
}

void narrate_writes(const struct run *r, const struct run_fault *f,
                    char out[NARRATE_LINE_BYTES])
{
    const size_t bytes = NARRATE_LINE_BYTES;
    const int64_t end_ns = run_fault_end_ns(r, f);
    struct outages keys, nodes;
    double resumed_ms = 0, gap_ms = 0, outage_ms = 0;
    uint32_t failing;
    bool is_bound;

    outages_of_writes(r, f->begin_ns, end_ns, &keys, &nodes);
    for (const struct outage *o = keys.list; o < keys.list + keys.count; o++) {
        if (o->gap_ms > OUTAGES_LATENCY_MS) {
            resumed_ms = KV_MAX(resumed_ms, o->recover_ms);
            gap_ms = KV_MAX(gap_ms, o->gap_ms);
            outage_ms = KV_MAX(outage_ms, o->longest_ms);
        }
    }
    failing = outages_failing_count(&keys);
    /* kvd may have recovered while the writers waited for their deadline. */
    is_bound = gap_ms > outage_ms + OUTAGES_LATENCY_MS;
    if (keys.count == 0 ||
        stalls_excluded_ms(&r->pauses, f->begin_ns, end_ns) < MEASURABLE_MS) {
        snprintf(out, bytes, "too few writes were tried to measure them");
        return;
    }
    if (failing == keys.count) {
        snprintf(out, bytes, "writes stopped and did not resume");
        return;
    }
    if (failing > 0) {
        snprintf(out, bytes, "writes to %u of %u keys stopped and did not resume",
                 failing, keys.count);
        return;
    }
    if (unresumed_count(&keys) > 0) {
        snprintf(out, bytes, "recovery was not measured: writers were still waiting");
        return;
    }
    if (resumed_ms > gap_ms + OUTAGES_LATENCY_MS) { /* Not from the start on. */
        snprintf(out, bytes, "writes resumed after a gap of %s%.1f s",
                 is_bound ? "at most " : "", gap_ms / MS_PER_S);
    } else if (resumed_ms > 0) {
        snprintf(out, bytes, "writes resumed %s %.1f s", is_bound ? "within" : "after",
                 resumed_ms / MS_PER_S);
    } else {
        snprintf(out, bytes, "writes continued");
    }
    nodes_add(&nodes, resumed_ms, FATE_FAILING, out);
    nodes_add(&nodes, resumed_ms, FATE_UNMEASURED, out);
    nodes_add(&nodes, resumed_ms, FATE_WORSE, out);
}

static void begin_print(struct narrator *n, const struct run_fault *f, uint32_t i,
                        int64_t now_ns)
{
    bool has_failed = !f->effective && !f->is_pending && f->why[0] != '\0';

    if (f->begun_ns != 0) {
        if (has_failed) {
            narrate_line(n, f->begin_ns, "#%u %s; not confirmed: %s", i + 1, f->text,
                         f->why);
        } else {
            narrate_line(n, f->begin_ns, "#%u %s", i + 1, f->text);
        }
        n->faults[i].stage = STAGE_BEGUN;
    } else if (n->faults[i].stage == STAGE_NOTHING &&
               now_ns - f->begin_ns >= SLOW_START_NS) {
        narrate_line(n, f->begin_ns, "#%u starting %s", i + 1, f->text);
        n->faults[i].stage = STAGE_STARTING;
    }
}

static void end_print(struct narrator *n, const struct run *r, uint32_t i)
{
    const struct run_fault *f = &r->faults[i];
    char text[NARRATE_LINE_BYTES];
    struct outages keys, nodes;

    if (r->program != NULL) {
        if (f->ended_ns == 0 && r->times.heal_ns == 0) {
            return; /* The step that ends the fault also reports its effect. */
        }
        program_fault_describe(r, f, text, sizeof text);
        narrate_line(n, run_fault_end_ns(r, f), "  #%u ends; %s", i + 1, text);
        n->faults[i].stage = STAGE_ALL;
        return;
    }
    narrate_writes(r, f, text);
    narrate_line(n, run_fault_end_ns(r, f), "  #%u ends; during it, %s", i + 1, text);
    outages_of_writes(r, f->begin_ns, run_fault_end_ns(r, f), &keys, &nodes);
    n->faults[i].writers = (uint8_t)(keys.count + nodes.count);
    n->faults[i].stage =
        unresumed_count(&keys) + unresumed_count(&nodes) > 0 ? STAGE_ENDED : STAGE_ALL;
}

static void recovery_print(struct narrator *n, const struct run *r, uint32_t i,
                           int64_t now_ns)
{
    const int64_t end_ns = run_fault_end_ns(r, &r->faults[i]);
    struct outages keys, nodes;

    outages_of_writes(r, end_ns, now_ns, &keys, &nodes);
    if (unresumed_count(&keys) + unresumed_count(&nodes) == 0 &&
        keys.count + nodes.count >= n->faults[i].writers) {
        narrate_line(n, now_ns, "  after #%u, writes succeed%s again", i + 1,
                     nodes.count == r->o->nodes ? " on every node" : "");
    } else if (r->times.drain_ns == 0 &&
               stalls_excluded_ms(&r->pauses, end_ns, now_ns) < FOLLOW_MS) {
        return;
    } else if (outages_failing_count(&keys) + outages_failing_count(&nodes) == 0) {
        narrate_line(n, now_ns,
                     "  after #%u, too few writes completed to measure the recovery",
                     i + 1);
    } else if (r->times.drain_ns != 0) {
        narrate_line(n, now_ns,
                     "  after #%u, the clients stopped before all writes resumed",
                     i + 1);
    } else {
        narrate_line(n, now_ns, "  after #%u, some writes have still not resumed",
                     i + 1);
    }
    n->faults[i].stage = STAGE_ALL;
}

static void pauses_print(struct narrator *n, const struct run *r, int64_t now_ns)
{
    for (; n->pauses_count < r->pauses.count; n->pauses_count++) {
        const struct stall *pause = &r->pauses.list[n->pauses_count];

        /* Each sample extends the pause of a keeper that is still stopped. */
        if (now_ns - pause->end_ns < LONG_PAUSE_NS && r->times.drain_ns == 0) {
            return;
        }
        if (pause->end_ns - pause->begin_ns >= LONG_PAUSE_NS) {
            narrate_line(n, now_ns,
                         "kvjepsen was paused from %.1f s to %.1f s; that is no outage",
                         (double)pause->begin_ns / NS_PER_S,
                         (double)pause->end_ns / NS_PER_S);
        }
    }
}

void narrate_faults(struct narrator *n, const struct run *r, int64_t now_ns)
{
    pauses_print(n, r, now_ns);
    for (uint32_t i = 0; i < r->faults_count; i++) {
        const struct run_fault *f = &r->faults[i];

        if (n->faults[i].stage < STAGE_BEGUN) {
            begin_print(n, f, i, now_ns);
        }
        if (n->faults[i].stage == STAGE_BEGUN && !f->is_pending &&
            run_fault_end_ns(r, f) != 0) {
            end_print(n, r, i);
        }
        if (n->faults[i].stage == STAGE_ENDED) {
            recovery_print(n, r, i, now_ns);
        }
    }
}
