/* jepsen/checker/words.c - puts anomalies into sentences; see words.h. */
#include "jepsen/checker/words.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/duration.h"
#include "jepsen/text.h"

#define ADD(array, ...) text_add(array, sizeof(array), __VA_ARGS__)

/* ---- operations ---- */

static const struct history_op *call_of(const struct history *h,
                                        const struct history_op *op)
{
    return op->type == HISTORY_INVOKE ? op : &h->ops[op->mate];
}

static const char *noun_of(enum history_f f)
{
    switch (f) {
    case HISTORY_CAS:
        return "conditional write";
    case HISTORY_TXN:
    case HISTORY_READ_TXN:
        return "transaction";
    case HISTORY_QUORUM_READ:
        return "quorum read";
    case HISTORY_ACQUIRE:
        return "lock request";
    default:
        return history_f_name(f);
    }
}

/* The histories of other tools may lack nodes. */
static struct words place_of(const struct history_op *call)
{
    struct words w = {""};

    if (call->node != 0) {
        ADD(w.text, "through node %u", call->node);
    } else {
        ADD(w.text, "at row %" PRIu64, call->index);
    }
    return w;
}

struct words words_operation(const struct history *h, const struct history_op *op)
{
    struct words w = {""};

    ADD(w.text, "a %s %s", noun_of(op->f), place_of(call_of(h, op)).text);
    return w;
}

struct words words_value(int64_t value)
{
    struct words w = {""};

    if (value == HISTORY_NIL_INT) {
        ADD(w.text, "no value");
    } else {
        ADD(w.text, "the value %" PRId64, value);
    }
    return w;
}

void words_stale_read(const struct history *h, const struct history_op *witness,
                      bool has_written, int64_t newer, const struct history_op *read,
                      int64_t older, struct verdict_anomaly *out)
{
    const struct history_op *call = call_of(h, read);

    if (!has_written) {
        ADD(out->text, "%s returned %s", words_operation(h, witness).text,
            words_value(newer).text);
    } else if (newer == HISTORY_NIL_INT) {
        ADD(out->text, "node %u acknowledged a delete", call_of(h, witness)->node);
    } else {
        ADD(out->text, "node %u acknowledged a write of %" PRId64,
            call_of(h, witness)->node, newer);
    }
    ADD(out->text, " at %.3f s, but a %s that began %.2f ms later %s ",
        (double)witness->time_ns / NS_PER_S, noun_of(call->f),
        (double)(call->time_ns - witness->time_ns) / NS_PER_MS, place_of(call).text);
    if (older == HISTORY_NIL_INT) {
        ADD(out->text, "found no value");
    } else {
        ADD(out->text, "returned the older value %" PRId64, older);
    }
    out->node = call->node;
    verdict_anomaly_show(out, call_of(h, witness));
    verdict_anomaly_show(out, call);
}

/* ---- cycles ---- */

static struct words write_of(const struct history_op *op, uint32_t key, int64_t value)
{
    struct words w = {""};

    if (op->value.kind == HISTORY_MICRO) {
        ADD(w.text, "appended %" PRId64 " to list %u", value, key);
    } else if (value == HISTORY_NIL_INT) {
        ADD(w.text, "deleted key %u", key);
    } else {
        ADD(w.text, "wrote %" PRId64 " to key %u", value, key);
    }
    return w;
}

static struct words read_of(const struct history_op *op, const struct cycles_edge *e)
{
    const bool is_absent = e->before == HISTORY_NIL_INT;
    struct words w = {""};

    if (op->value.kind == HISTORY_MICRO && e->kind == CYCLES_WR) {
        ADD(w.text, "read list %u with the element %" PRId64, e->key, e->before);
    } else if (op->value.kind == HISTORY_MICRO) {
        ADD(w.text, "read list %u without the element %" PRId64, e->key, e->after);
    } else if (op->f == HISTORY_COUNT) {
        ADD(w.text, "counted key %u as %s", e->key, is_absent ? "absent" : "present");
    } else if (is_absent) {
        ADD(w.text, "found key %u absent", e->key);
    } else {
        ADD(w.text, "read %" PRId64 " from key %u", e->before, e->key);
    }
    return w;
}

/* Adds the line of the edge from T`x` to T`y`. */
static void edge_describe(const struct history *h, const struct cycles_edge *e,
                          uint32_t x, uint32_t y, struct verdict_anomaly *a)
{
    const struct history_op *from = &h->ops[e->from], *to = &h->ops[e->to];

    ADD(a->edges, "T%u, %s, precedes T%u, because ", x, words_operation(h, from).text,
        y);
    switch ((enum cycles_kind)e->kind) {
    case CYCLES_WW:
        ADD(a->edges, "T%u %s before T%u %s", x, write_of(from, e->key, e->before).text,
            y, write_of(to, e->key, e->after).text);
        break;
    case CYCLES_WR:
        ADD(a->edges, "T%u %s, and T%u %s", x, write_of(from, e->key, e->before).text,
            y, read_of(to, e).text);
        break;
    case CYCLES_RW:
        ADD(a->edges, "T%u %s before T%u %s", x, read_of(from, e).text, y,
            write_of(to, e->key, e->after).text);
        break;
    case CYCLES_PROCESS:
        ADD(a->edges, "the same client ran T%u before T%u", x, y);
        break;
    case CYCLES_REALTIME:
        ADD(a->edges, "T%u completed before T%u began", x, y);
        break;
    }
    ADD(a->edges, "%s.\n",
        e->is_unseen ? ", a write that no read or watch has shown" : "");
}

/* Does the cycle show one write of an operation without another? */
static bool is_torn(const struct cycles_edge *edges, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct cycles_edge *missed = &edges[i], *seen = &edges[(i + 1) % count];
        const bool is_half_read =
            count == 2 && missed->kind == CYCLES_RW && seen->kind == CYCLES_WR;

        if ((is_half_read || (missed->is_unseen && seen->kind <= CYCLES_WR)) &&
            missed->key != seen->key) {
            return true;
        }
    }
    return false;
}

static const char *cycle_name(const struct cycles_found *found)
{
    const struct cycles_edge *e = found->edges;
    const bool has_time = strstr(found->name, "-process") != NULL ||
                          strstr(found->name, "-realtime") != NULL;

    if (found->count <= VERDICT_EDGES_MAX && is_torn(e, found->count)) {
        return "Torn transaction";
    }
    if (strncmp(found->name, "G0", 2) == 0) {
        return "Writes out of order";
    }
    if (strncmp(found->name, "G1c", 3) == 0) {
        return has_time ? "Read of a later write" : "Circular information flow";
    }
    if (found->count == 2 && !has_time && e[0].key == e[1].key &&
        e[0].kind != CYCLES_WR && e[1].kind != CYCLES_WR) {
        return "Lost update";
    }
    if (strncmp(found->name, "G-single", 8) == 0) {
        return has_time ? "Stale read" : "Read skew";
    }
    return strncmp(found->name, "G2", 2) == 0 ? "Write skew" : "Long fork";
}

void words_report_cycle(const struct history *h, const struct cycles_found *found,
                        struct verdict *v)
{
    const uint32_t count = KV_MIN(found->count, (uint32_t)VERDICT_EDGES_MAX);
    struct verdict_anomaly a = {
        .key = VERDICT_NO_KEY, .shown_row = found->row, .edges_count = count};
    uint32_t first = 0;

    ADD(a.kind, "%s", found->name);
    if (count == 0) {
        ADD(a.text, "the operations form a dependency cycle that is too large to show");
        verdict_add(v, &a);
        return;
    }
    /* A whole cycle begins with the operation that began first. */
    for (uint32_t i = 1; i < count && count == found->count; i++) {
        if (found->edges[i].from < found->edges[first].from) {
            first = i;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct cycles_edge *e = &found->edges[(first + i) % count];

        edge_describe(h, e, i + 1, (i + 1) % found->count + 1, &a);
        a.path[i] = e->from;
        a.path[i + 1] = e->to;
        verdict_anomaly_show(&a, &h->ops[e->from]);
        verdict_anomaly_show(&a, &h->ops[e->to]);
    }
    ADD(a.name, "%s", cycle_name(found));
    ADD(a.text,
        "each of %u operations must precede the next, and the last the first, "
        "which is impossible (%s)",
        found->count, found->name);
    if (count < found->count) {
        ADD(a.text, "; only %u steps of this cycle are shown", count);
    }
    verdict_add(v, &a);
}
