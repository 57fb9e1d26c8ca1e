/* jepsen/observed.c - derives leader changes and outages; see observed.h. */
#include "jepsen/observed.h"

#include <stdlib.h>

#include "common/base/arena.h"

/* ---- responses ---- */

static void outage_end(struct observed *o, uint32_t node, int64_t end_ns)
{
    const struct observed_node *n = &o->nodes[node];

    if (n->state == OBSERVED_SERVING ||
        (n->state == OBSERVED_NO_LEADER && n->responses == 1)) {
        return;
    }
    o->outages_total++;
    if (o->outages_count < OBSERVED_EVENTS_MAX) {
        o->outages[o->outages_count++] =
            (struct observed_outage){node, n->state, n->since_ns, end_ns};
    }
}

/* An isolated node still names a former leader, so only a higher term counts. */
static void leader_take(struct observed *o, const struct kv_group *g, int64_t now_ns)
{
    if (g->id >= KV_GROUPS_MAX || g->applied == 0 || g->leader == 0 ||
        g->term <= o->terms[g->id]) {
        return;
    }
    if (o->leaders[g->id] != 0 && o->leaders[g->id] != g->leader) {
        o->changes_total++;
        if (o->changes_count < OBSERVED_EVENTS_MAX) {
            o->changes[o->changes_count++] = (struct observed_change){
                now_ns, g->term, g->id, o->leaders[g->id], g->leader};
        }
    }
    o->terms[g->id] = g->term;
    o->leaders[g->id] = g->leader;
}

enum observed_state observed_state_of(const struct kv_cluster *status)
{
    if (status == NULL) {
        return OBSERVED_UNREACHABLE;
    }
    for (size_t i = 0; i < status->groups_count; i++) {
        /* Without a replica, `applied` is 0. */
        if (status->groups[i].applied != 0 && status->groups[i].leader == 0) {
            return OBSERVED_NO_LEADER;
        }
    }
    return OBSERVED_SERVING;
}

void observed_add(struct observed *o, uint32_t node, const struct kv_cluster *status,
                  int64_t asked_ns, int64_t now_ns)
{
    struct observed_node *n = &o->nodes[node];
    enum observed_state state = observed_state_of(status);

    for (size_t i = 0; status != NULL && i < status->groups_count; i++) {
        leader_take(o, &status->groups[i], now_ns);
    }
    if (status != NULL) {
        o->differing = KV_MAX(o->differing, status->differing);
    }
    if (state != n->state) {
        int64_t change_ns = status != NULL ? now_ns : asked_ns;

        outage_end(o, node, change_ns);
        n->state = state;
        n->since_ns = change_ns;
        n->responses = 0;
    }
    n->responses++;
    n->asked_ns = asked_ns;
}

void observed_end(struct observed *o, int64_t now_ns)
{
    for (uint32_t i = 0; i < o->nodes_count; i++) {
        outage_end(o, i, now_ns);
        o->nodes[i].state = OBSERVED_SERVING;
    }
}

const struct observed_node *observed_find_down(const struct observed *o,
                                               int64_t since_ns)
{
    const struct observed_node *late = NULL;

    for (const struct observed_node *n = o->nodes; n < o->nodes + o->nodes_count; n++) {
        if (n->state != OBSERVED_SERVING) {
            return n;
        }
        if (n->asked_ns < since_ns) {
            late = n;
        }
    }
    return late;
}

const char *observed_state_name(enum observed_state state)
{
    return state == OBSERVED_SERVING     ? "serving"
           : state == OBSERVED_NO_LEADER ? "no leader"
                                         : "unreachable";
}

/* ---- the effect of a fault ---- */

/* The operations that began in an interval. */
struct sample {
    double error_rate;
    int64_t median_ns; /* Of those without an error; 0 if there are none. */
};

static int latency_compare(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;

    return (x > y) - (x < y);
}

static struct sample sample_of(const struct history *h, int64_t begin_ns,
                               int64_t end_ns)
{
    size_t first = history_row_at(h, begin_ns), end = history_row_at(h, end_ns);
    int64_t *latencies =
        kv_mem_zalloc((KV_MAX(end, first) - first + 1) * sizeof(int64_t));
    struct sample sample = {0};
    size_t count = 0, errors = 0;

    for (size_t i = first; latencies != NULL && i < end; i++) {
        const struct history_op *op = &h->ops[i];

        if (op->type != HISTORY_INVOKE || op->mate == HISTORY_NO_MATE) {
            continue;
        }
        if (h->ops[op->mate].type == HISTORY_OK ||
            history_is_mismatch(&h->ops[op->mate])) {
            latencies[count++] = h->ops[op->mate].time_ns - op->time_ns;
        } else {
            errors++;
        }
    }
    if (count > 0) {
        qsort(latencies, count, sizeof *latencies, latency_compare);
        sample.median_ns = latencies[count / 2];
    }
    sample.error_rate = (double)errors / (double)KV_MAX(count + errors, (size_t)1);
    kv_mem_free(latencies);
    return sample;
}

const char *observed_effect(const struct observed *o, const struct history *h,
                            uint32_t node, int64_t clean_ns, int64_t begin_ns,
                            int64_t end_ns)
{
    struct sample clean, faulty;

    for (uint32_t i = 0; i < o->outages_count; i++) {
        if (o->outages[i].begin_ns < end_ns && o->outages[i].end_ns > begin_ns) {
            return "a node had an outage";
        }
    }
    for (uint32_t i = 0; i < o->changes_count; i++) {
        if (o->changes[i].time_ns >= begin_ns && o->changes[i].time_ns < end_ns &&
            o->changes[i].from == node) {
            return "a leader changed";
        }
    }
    clean = sample_of(h, 0, clean_ns);
    faulty = sample_of(h, begin_ns, end_ns);
    /* Some workloads have errors by design, such as FENCED. */
    if (faulty.error_rate > OBSERVED_FACTOR * clean.error_rate) {
        return "requests failed";
    }
    if (clean.median_ns > 0 && faulty.median_ns >= OBSERVED_FACTOR * clean.median_ns) {
        return "requests were slower";
    }
    return NULL;
}
