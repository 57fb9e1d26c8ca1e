/* jepsen/checker/cycles.c - finds cycles in the dependency graph of a history. */
#include "jepsen/checker/cycles.h"

#include <stdio.h>
#include <string.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "jepsen/checker/keys.h"
#include "jepsen/checker/words.h"

#define NONE UINT32_MAX

enum {
    EDGES_SPARE = 8 << 20,
    SEARCH_STARTS = 256,       /* Nodes of a component from which cycles are sought. */
    SEARCH_STATES = 32,        /* What a path has met so far, see struct wanted. */
    SEARCH_NODES_MAX = 200000, /* Of a component: those that are looked at. */
    SEARCH_STEPS = 20000000,   /* Over all components. */
};

/* ---- the graph ---- */

size_t cycles_edges_max(const struct history *h)
{
    return KV_MIN(EDGES_SPARE + 4 * (h->count + h->pool_count), (size_t)UINT32_MAX);
}

void cycles_init(struct cycles *c, const struct history *h)
{
    c->h = h;
    buf_init(&c->edges, cycles_edges_max(h) * sizeof(struct cycles_edge));
}

void cycles_close(struct cycles *c)
{
    buf_close(&c->edges);
}

void cycles_edge(struct cycles *c, struct cycles_edge edge)
{
    if (edge.from != edge.to && edge.from != CYCLES_NO_ROW &&
        edge.to != CYCLES_NO_ROW) {
        buf_append(&c->edges, &edge, sizeof edge);
    }
}

static void time_edge(struct cycles *c, uint32_t from, uint32_t to,
                      enum cycles_kind kind)
{
    cycles_edge(c, (struct cycles_edge){.from = from, .to = to, .kind = (uint8_t)kind});
}

static int time_edges_add(struct cycles *c)
{
    const struct history *h = c->h;
    uint32_t *last = kv_mem_realloc(NULL, (h->open_cap + 1) * sizeof *last);
    uint32_t moment = NONE;

    if (last == NULL) {
        return KV_ENOMEM;
    }
    memset(last, 0xff, (h->open_cap + 1) * sizeof *last);
    for (uint32_t row = 0; row < h->count; row++) {
        const struct history_op *op = &h->ops[row];
        const struct history_op *end =
            op->type == HISTORY_INVOKE ? keys_completion(h, op) : op;

        if (op->f == HISTORY_FAULT || op->f == HISTORY_WATCH ||
            (end != NULL && end->type == HISTORY_FAIL && !history_is_mismatch(end))) {
            continue;
        }
        if (history_is_reply(op)) {
            time_edge(c, moment, row, CYCLES_REALTIME);
            time_edge(c, (uint32_t)op->mate, row, CYCLES_REALTIME);
            moment = row;
        } else if (op->type == HISTORY_INVOKE && op->f != HISTORY_QUORUM_READ) {
            time_edge(c, last[op->process], row, CYCLES_PROCESS);
            time_edge(c, history_is_implied(op) ? NONE : moment, row, CYCLES_REALTIME);
            last[op->process] = row;
        }
    }
    kv_mem_free(last);
    return c->edges.error == 0 ? 0 : KV_ENOMEM;
}

/* Edges by their beginning: those of node n are [begin[n], begin[n + 1]). */
struct out_edges {
    uint32_t *begin;
    struct out_edge {
        uint32_t to : 29;
        uint32_t kind : 3;
        uint32_t index; /* In finder.edges. */
    } * edges;
};

struct finder {
    const struct history *h;
    const struct cycles_edge *edges;
    uint32_t edges_count;
    uint32_t nodes;
    struct out_edges out;
    uint32_t *component; /* Per node; numbered from 1 as they are found. */
    uint32_t *local;     /* Per node: its number within the component searched. */
    uint64_t steps;      /* Left for searching. */
    uint64_t row_max;    /* Later operations are left out. */
    struct verdict *v;   /* NULL: components are only counted. */
    uint64_t components; /* With a cycle. */
    uint64_t first_row;  /* The lowest row of a reported cycle, or UINT64_MAX. */
};

static bool is_operation(const struct finder *f, uint32_t node)
{
    return f->h->ops[node].type == HISTORY_INVOKE;
}

/* Returns the row from which the history shows a node. */
static uint64_t row_of(const struct finder *f, uint32_t node)
{
    const struct history_op *op = &f->h->ops[node];

    if (is_operation(f, node) && op->mate != HISTORY_NO_MATE &&
        history_is_reply(&f->h->ops[op->mate])) {
        return op->mate;
    }
    return node;
}

/* An operation without edges of its own is in no cycle. */
static bool is_left_out(const struct finder *f, const struct cycles_edge *e)
{
    return f->row_max != UINT64_MAX && row_of(f, e->from) > f->row_max;
}

static int out_edges_init(struct finder *f)
{
    struct out_edges *o = &f->out;

    o->begin = kv_mem_zalloc((f->nodes + 2) * sizeof *o->begin);
    o->edges = kv_mem_realloc(NULL, ((size_t)f->edges_count + 1) * sizeof *o->edges);
    if (o->begin == NULL || o->edges == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < f->edges_count; i++) {
        if (!is_left_out(f, &f->edges[i])) {
            o->begin[f->edges[i].from + 2]++;
        }
    }
    for (uint32_t n = 2; n < f->nodes + 2; n++) {
        o->begin[n] += o->begin[n - 1];
    }
    for (uint32_t i = 0; i < f->edges_count; i++) {
        const struct cycles_edge *e = &f->edges[i];

        if (is_left_out(f, e)) {
            continue;
        }
        o->edges[o->begin[e->from + 1]++] = (struct out_edge){
            .to = e->to & (CYCLES_ROWS_MAX - 1), .kind = e->kind & 7u, .index = i};
    }
    return 0;
}

/* ---- one cycle of a kind ---- */

/* What a path may use and must have met when it closes. Its state: bit 0 an edge of
 * `closing`, bit 1 a wr, bits 2-3 rw edges (2: two or more), bit 4 the last was rw. */
struct wanted {
    const char *name;
    unsigned allowed; /* Bits of cycles_kind, besides the closing ones. */
    unsigned rw_max;  /* 2: any number. */
    bool needs_wr;
    unsigned rw_min;
    bool apart; /* No two rw in a row, around the cycle. */
};

static const struct wanted all_wanted[] = {
    {"G0", 1u << CYCLES_WW, 0, false, 0, false},
    {"G1c", 1u << CYCLES_WW | 1u << CYCLES_WR, 0, true, 0, false},
    {"G-single", 1u << CYCLES_WW | 1u << CYCLES_WR | 1u << CYCLES_RW, 1, false, 1,
     false},
    {"G-nonadjacent", 1u << CYCLES_WW | 1u << CYCLES_WR | 1u << CYCLES_RW, 2, false, 2,
     true},
    {"G2-item", 1u << CYCLES_WW | 1u << CYCLES_WR | 1u << CYCLES_RW, 2, false, 1,
     false},
};

/* A component while cycles are sought in it. A place is local node * states + state. */
struct search {
    struct finder *f;
    uint32_t component;
    const uint32_t *nodes; /* [count] */
    uint32_t count;
    const struct wanted *wanted;
    unsigned closing; /* Bits of process or realtime; 0: none. */
    uint32_t stamp;
    uint32_t *seen;  /* Per place: stamp. */
    uint32_t *from;  /* Per place: the place before. */
    uint32_t *by;    /* Per place: the edge that led to it. */
    uint32_t *queue; /* Places. */
    struct cycles_found best;
};

/* The state behind an edge; SEARCH_STATES where it may not be taken. */
static unsigned state_next(const struct search *s, unsigned state, unsigned kind)
{
    const struct wanted *w = s->wanted;
    unsigned rw = state >> 2 & 3;

    if ((s->closing >> kind & 1) != 0) {
        return (state | 1) & ~16u;
    }
    if ((w->allowed >> kind & 1) == 0) {
        return SEARCH_STATES;
    }
    if (kind != CYCLES_RW) {
        return (state | (kind == CYCLES_WR ? 2 : 0)) & ~16u;
    }
    if ((w->apart && (state & 16) != 0) || (w->rw_max < 2 && rw >= w->rw_max)) {
        return SEARCH_STATES;
    }
    return (state & 3) | KV_MIN(rw + 1, 2u) << 2 | 16;
}

/* May a path close with this edge, being in `state` behind it? */
static bool closes(const struct search *s, unsigned state)
{
    const struct wanted *w = s->wanted;

    return (s->closing == 0 || (state & 1) != 0) &&
           (!w->needs_wr || (state & 2) != 0) && (state >> 2 & 3) >= w->rw_min &&
           !(w->apart && (state & 16) != 0);
}

/* Extends `*io_next` backwards by `e`, if the two say one thing together. */
static bool edges_merge(const struct cycles_edge *e, struct cycles_edge *io_next)
{
    if (e->kind >= CYCLES_PROCESS && io_next->kind >= CYCLES_PROCESS) {
        io_next->kind = KV_MAX(e->kind, io_next->kind);
    } else if (io_next->kind == CYCLES_WW && e->key == io_next->key &&
               (e->kind == CYCLES_WW || e->kind == CYCLES_RW) &&
               e->from != io_next->to) {
        io_next->kind = e->kind;
        io_next->before = e->before;
    } else {
        return false;
    }
    io_next->from = e->from;
    return true;
}

/* Writes down the path that ends at `place` and returns to its start by the edge
 * `last`, if it is the shortest so far. */
static void path_keep(struct search *s, uint32_t place, uint32_t last)
{
    struct cycles_edge backwards[VERDICT_EDGES_MAX], edge = s->f->edges[last];
    uint32_t count = 0, kept;
    uint64_t row = 0;

    for (uint32_t at = place; at != NONE; at = s->from[at]) {
        const struct cycles_edge *before =
            s->from[at] == NONE ? NULL : &s->f->edges[s->by[at]];

        row = KV_MAX(row, row_of(s->f, edge.from));
        if (before != NULL && edges_merge(before, &edge)) {
            continue;
        }
        if (count < VERDICT_EDGES_MAX) {
            backwards[count] = edge;
        }
        count++;
        edge = before != NULL ? *before : edge;
    }
    if (s->best.count != 0 && s->best.count <= count) {
        return;
    }
    kept = KV_MIN(count, (uint32_t)VERDICT_EDGES_MAX);
    for (uint32_t i = 0; i < kept; i++) {
        s->best.edges[i] = backwards[kept - 1 - i];
    }
    s->best.count = count;
    s->best.row = row;
}

/* Seeks the shortest wanted cycle through local node `start`, breadth first. A cycle
 * with rw edges apart is begun by one of them, so that the last edge may be none. */
static void search_from(struct search *s, uint32_t start)
{
    const struct out_edges *out = &s->f->out;
    uint32_t head = 0;
    uint32_t tail = 0;

    s->stamp++;
    s->queue[tail++] = start * SEARCH_STATES;
    s->seen[start * SEARCH_STATES] = s->stamp;
    s->from[start * SEARCH_STATES] = NONE;
    while (head < tail) {
        uint32_t place = s->queue[head++];
        uint32_t node = s->nodes[place / SEARCH_STATES];
        unsigned state = place % SEARCH_STATES;

        for (uint32_t i = out->begin[node]; i < out->begin[node + 1]; i++) {
            uint32_t to = out->edges[i].to;
            unsigned kind = out->edges[i].kind;
            unsigned next;
            uint32_t next_place;

            if (s->f->component[to] != s->component || s->f->local[to] == NONE ||
                (s->wanted->apart && head == 1 && kind != CYCLES_RW)) {
                continue;
            }
            if (s->f->steps == 0) {
                return;
            }
            s->f->steps--;
            next = state_next(s, state, kind);
            if (next == SEARCH_STATES) {
                continue;
            }
            if (s->f->local[to] == start && closes(s, next)) {
                path_keep(s, place, out->edges[i].index);
                return;
            }
            next_place = s->f->local[to] * SEARCH_STATES + next;
            if (s->seen[next_place] != s->stamp) {
                s->seen[next_place] = s->stamp;
                s->from[next_place] = place;
                s->by[next_place] = out->edges[i].index;
                s->queue[tail++] = next_place;
            }
        }
    }
}

/* Reports the shortest wanted cycle of the component. Returns whether there is one. */
static bool search_wanted(struct search *s, const struct wanted *w, const char *suffix)
{
    uint32_t starts = 0;

    s->wanted = w;
    s->best.count = 0;
    for (uint32_t i = 0; i < s->count && starts < SEARCH_STARTS; i++) {
        if (is_operation(s->f, s->nodes[i])) {
            starts++;
            search_from(s, i);
        }
        if (s->best.count == 2) {
            break;
        }
    }
    if (s->best.count == 0) {
        return false;
    }
    snprintf(s->best.name, sizeof s->best.name, "%s%s", w->name, suffix);
    s->f->first_row = KV_MIN(s->f->first_row, s->best.row);
    words_report_cycle(s->f->h, &s->best, s->f->v);
    return true;
}

/* The strongest names first; with clocks only where there is none without. */
static void search_all(struct search *s)
{
    static const struct {
        unsigned closing;
        const char *suffix;
    } levels[] = {
        {0, ""},
        {1u << CYCLES_PROCESS, "-process"},
        {1u << CYCLES_PROCESS | 1u << CYCLES_REALTIME, "-realtime"},
    };
    struct cycles_found none = {.name = "cycle"};
    bool found = false;

    for (size_t level = 0; level < KV_ARRAY_COUNT(levels) && !found; level++) {
        bool found_rw = false;

        s->closing = levels[level].closing;
        for (size_t i = 0; i < KV_ARRAY_COUNT(all_wanted) && !found_rw; i++) {
            bool yes = search_wanted(s, &all_wanted[i], levels[level].suffix);

            found |= yes;
            found_rw = yes && all_wanted[i].rw_min > 0;
        }
    }
    if (!found) {
        words_report_cycle(s->f->h, &none, s->f->v);
    }
}

/* A component of more than one node, as Tarjan's stack holds it. */
static int component_search(struct finder *f, uint32_t component, const uint32_t *nodes,
                            uint32_t count)
{
    uint32_t looked_at = KV_MIN(count, (uint32_t)SEARCH_NODES_MAX);
    size_t places = (size_t)looked_at * SEARCH_STATES;
    struct search s = {
        .f = f, .component = component, .nodes = nodes, .count = looked_at};
    int rc = 0;

    f->components++;
    if (f->v == NULL) {
        return 0;
    }
    s.seen = kv_mem_zalloc(places * sizeof *s.seen);
    s.from = kv_mem_realloc(NULL, places * sizeof *s.from);
    s.by = kv_mem_realloc(NULL, places * sizeof *s.by);
    s.queue = kv_mem_realloc(NULL, places * sizeof *s.queue);
    if (s.seen == NULL || s.from == NULL || s.by == NULL || s.queue == NULL) {
        rc = KV_ENOMEM;
    } else {
        for (uint32_t i = 0; i < looked_at; i++) {
            f->local[nodes[i]] = i;
        }
        search_all(&s);
    }
    kv_mem_free(s.seen);
    kv_mem_free(s.from);
    kv_mem_free(s.by);
    kv_mem_free(s.queue);
    return rc;
}

/* ---- strongly connected components ---- */

/* Tarjan's algorithm with a stack of its own. `order` and `low` count from 1. */
struct tarjan {
    uint32_t *order, *low;
    uint32_t *next;  /* Per node: its next edge. */
    uint32_t *path;  /* The nodes that are being visited. */
    uint32_t *stack; /* Nodes whose component is not known yet. */
    uint32_t depth, height, counter, components;
};

static int component_end(struct finder *f, struct tarjan *t, uint32_t root)
{
    uint32_t top = t->height;
    uint32_t node;

    t->components++;
    do {
        node = t->stack[--t->height];
        f->component[node] = t->components;
    } while (node != root);
    return top - t->height < 2
               ? 0
               : component_search(f, t->components, t->stack + t->height,
                                  top - t->height);
}

static void node_enter(struct finder *f, struct tarjan *t, uint32_t node)
{
    t->order[node] = t->low[node] = ++t->counter;
    t->next[node] = f->out.begin[node];
    t->path[t->depth++] = node;
    t->stack[t->height++] = node;
}

static int tarjan_from(struct finder *f, struct tarjan *t, uint32_t root)
{
    int rc = 0;

    node_enter(f, t, root);
    while (t->depth > 0 && rc == 0) {
        uint32_t node = t->path[t->depth - 1];

        if (t->next[node] < f->out.begin[node + 1]) {
            uint32_t to = f->out.edges[t->next[node]++].to;

            if (t->order[to] == 0) {
                node_enter(f, t, to);
            } else if (f->component[to] == 0) {
                t->low[node] = KV_MIN(t->low[node], t->order[to]);
            }
            continue;
        }
        t->depth--;
        if (t->depth > 0) {
            uint32_t parent = t->path[t->depth - 1];

            t->low[parent] = KV_MIN(t->low[parent], t->low[node]);
        }
        if (t->low[node] == t->order[node]) {
            rc = component_end(f, t, node);
        }
    }
    return rc;
}

/* Searches the operations up to `row_max`, and sets f->components and
 * f->first_row. */
static int finder_run(struct finder *f, uint64_t row_max)
{
    struct tarjan t = {0};
    size_t bytes = (f->nodes + 1) * sizeof(uint32_t);
    int rc = KV_ENOMEM;

    f->row_max = row_max;
    f->steps = SEARCH_STEPS;
    f->components = 0;
    f->first_row = UINT64_MAX;
    f->out = (struct out_edges){0};
    f->component = kv_mem_zalloc(bytes);
    f->local = kv_mem_realloc(NULL, bytes);
    t.order = kv_mem_zalloc(bytes);
    t.low = kv_mem_zalloc(bytes);
    t.next = kv_mem_zalloc(bytes);
    t.path = kv_mem_zalloc(bytes);
    t.stack = kv_mem_zalloc(bytes);
    if (f->component != NULL && f->local != NULL && t.order != NULL && t.low != NULL &&
        t.next != NULL && t.path != NULL && t.stack != NULL &&
        f->nodes < CYCLES_ROWS_MAX) {
        memset(f->local, 0xff, bytes);
        rc = out_edges_init(f);
    }
    for (uint32_t n = 0; n < f->nodes && rc == 0; n++) {
        if (t.order[n] == 0) {
            rc = tarjan_from(f, &t, n);
        }
    }
    kv_mem_free(f->out.begin);
    kv_mem_free(f->out.edges);
    kv_mem_free(f->component);
    kv_mem_free(f->local);
    kv_mem_free(t.order);
    kv_mem_free(t.low);
    kv_mem_free(t.next);
    kv_mem_free(t.path);
    kv_mem_free(t.stack);
    return rc;
}

/* A component can span most of a history, and its shortest cycle can be a late one. So
 * this bisects for the lowest row up to which the operations have a cycle, and
 * reports that cycle unless the search of the whole graph in `f` has found it. */
static int first_cycle_report(struct finder *f)
{
    struct finder probe = *f;
    uint64_t low = 0, high = KV_MIN((uint64_t)f->nodes, f->first_row);

    probe.v = NULL;
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;
        const int rc = finder_run(&probe, middle);

        if (rc != 0) {
            return rc;
        }
        if (probe.components > 0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    if (low == f->first_row) {
        return 0;
    }
    return finder_run(f, low);
}

int cycles_judge(struct cycles *c, struct verdict *v)
{
    struct finder f = {.h = c->h, .nodes = (uint32_t)c->h->count, .v = v};
    int rc = time_edges_add(c);

    f.edges = (const struct cycles_edge *)c->edges.data;
    f.edges_count = (uint32_t)(c->edges.len / sizeof *f.edges);
    if (rc == 0) {
        rc = finder_run(&f, UINT64_MAX);
    }
    verdict_fact(v, "edges", f.edges_count);
    verdict_fact(v, "components", (double)f.components);
    if (rc != 0 || f.components == 0) {
        return rc;
    }
    return first_cycle_report(&f);
}
