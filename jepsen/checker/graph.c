/* jepsen/checker/graph.c - builds the dependency graph of a history of steps. */
#include "jepsen/checker/graph.h"

#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "common/base/err.h"
#include "jepsen/checker/fences.h"
#include "jepsen/checker/keys.h"
#include "jepsen/checker/watch.h"
#include "jepsen/checker/words.h"

#define NONE VERSIONS_NONE

/* An operation that precedes whatever follows a version. */
struct reader {
    int64_t value;
    uint32_t call;
    uint32_t next;     /* Of the same version. */
    bool may_be_later; /* It may have seen a write in the gap after that version. */
};

/* What the graph adds to a version. */
struct extra {
    uint32_t readers;
    uint32_t next_latest; /* See key_use.latest. */
    uint32_t latest_row;  /* Since which it is in that list. */
};

struct key_use {
    uint32_t call;    /* The last operation that has used the key, */
    int64_t value;    /* its value within that operation, */
    uint32_t version; /* and the version with that value, or NONE. */
    uint32_t read;    /* The version that it read first, or NONE. */
    /* Without revisions: the first of the versions that were seen so far and are not
     * known to be superseded. */
    uint32_t latest;
};

struct graph {
    const struct history *h;
    struct versions all;
    struct cycles cycles;
    struct extra *extras; /* Per version. */
    struct key_use *uses; /* Per key. */
    struct buf readers;   /* Of struct reader. */
    struct buf fences;    /* Of struct fences_use. */
    struct pairs follows; /* (version, a later version) */
    int rc;
    /* The operation that is being added. Without a reply, `end` is its invocation. */
    const struct history_op *call, *end;
    const struct history_step *fence;
};

/* The places of the versions that a read may have seen. */
struct window {
    uint32_t first, last; /* NONE: there is none. */
    bool is_first_a_gap;  /* What it saw lies in the gap after that version. */
    bool may_be_later;    /* See struct reader; of the last version. */
};

static uint32_t index_of(const struct graph *g, const struct version *version)
{
    return (uint32_t)(version - g->all.all);
}

static struct key_use *use_of(const struct graph *g, int64_t key)
{
    return &g->uses[versions_key(&g->all, key) - g->all.keys];
}

static uint32_t end_row(const struct graph *g)
{
    return g->end == g->call ? CYCLES_NO_ROW : (uint32_t)g->end->index;
}

static void fence_note(struct graph *g, const struct history_step *token, uint32_t key,
                       uint32_t earliest, uint32_t latest)
{
    if (token != NULL) {
        const struct fences_use use = {.lock = token->key,
                                       .token = token->value,
                                       .key = key,
                                       .call = (uint32_t)g->call->index,
                                       .end = end_row(g),
                                       .earliest = earliest,
                                       .latest = latest};

        buf_append(&g->fences, &use, sizeof use);
    }
}

/* ---- reads ---- */

/* Is it possible that the gap after `place` hides a version? */
static bool is_gap_open(const struct graph *g, const struct versions_key *key,
                        uint32_t place)
{
    return place + 1 == key->end || !versions_at(&g->all, place + 1)->is_next;
}

/* Finds the versions in which the key was present, or absent, while the operation may
 * have run. */
static struct window window_find(const struct graph *g, const struct versions_key *key,
                                 bool is_present)
{
    const int64_t end_ns = g->end == g->call ? INT64_MAX : g->end->time_ns;
    struct window window = {.first = NONE, .last = NONE};

    for (uint32_t place =
             versions_current_place(&g->all, key, (uint32_t)g->call->index);
         ; place++) {
        const struct version *version = versions_at(&g->all, place), *next;
        const bool is_open = is_gap_open(g, key, place);
        const bool hides_put = is_open && key->unknown_put_row < end_row(g);
        const bool hides_absence = is_open && key->unknown_absence_row < end_row(g);
        const bool may_vanish =
            hides_absence || versions_may_expire(&g->all, version, end_ns);
        const bool matches = is_present == (version->value != HISTORY_NIL_INT);

        if (matches || (is_present ? hides_put : is_open && may_vanish)) {
            if (window.first == NONE) {
                window = (struct window){.first = place, .is_first_a_gap = !matches};
            }
            window.last = place;
            window.may_be_later = is_present ? hides_put : hides_absence;
        }
        if (place + 1 == key->end) {
            return window;
        }
        next = versions_at(&g->all, place + 1);
        if (next->is_expiry
                ? !may_vanish
                : next->writer != CYCLES_NO_ROW && next->writer > end_row(g)) {
            return window;
        }
    }
}

/* The operation follows the write of `first`, and precedes the writes after `last`. */
static void read_add(struct graph *g, const struct version *first,
                     const struct version *last, int64_t value, bool may_be_later)
{
    struct extra *extra = &g->extras[index_of(g, last)];
    const struct reader reader = {value, (uint32_t)g->call->index, extra->readers,
                                  may_be_later};

    if (first != NULL) {
        cycles_edge(&g->cycles, (struct cycles_edge){.from = first->writer,
                                                     .to = reader.call,
                                                     .key = first->key,
                                                     .kind = CYCLES_WR,
                                                     .before = first->value});
    }
    extra->readers = (uint32_t)(g->readers.len / sizeof reader);
    buf_append(&g->readers, &reader, sizeof reader);
}

static void window_add(struct graph *g, struct window window, bool is_present)
{
    const struct version *first = versions_at(&g->all, window.first);

    /* A count sees no value, so any but nil will do. */
    read_add(g, window.is_first_a_gap ? NULL : first, versions_at(&g->all, window.last),
             is_present ? 0 : HISTORY_NIL_INT, window.may_be_later);
    fence_note(g, g->fence, first->key, 2 * window.first + 1, 2 * window.last + 1);
}

/* Names a read that has missed `newer`, by what else the history shows of that
 * version. */
static const char *miss_name(const struct graph *g, const struct version *newer,
                             int64_t older)
{
    const struct versions_key *key = versions_key(&g->all, newer->key);
    struct history_steps steps;

    if (older == HISTORY_NIL_INT && newer->place + 1 < key->end &&
        versions_at(&g->all, newer->place + 1)->is_expiry &&
        !versions_may_expire(
            &g->all, newer,
            g->h->ops[versions_at(&g->all, newer->place + 1)->seen_row].time_ns)) {
        return "Early expiry of";
    }
    if (newer->is_observed || !g->all.has_events) {
        return "Stale read of";
    }
    steps = history_steps(g->h, &g->h->ops[newer->seen_row]);
    for (const struct history_step *s = steps.begin; s != steps.end; s++) {
        const struct version *sibling =
            s->kind == STEP_WRITE ? versions_find(&g->all, s) : NULL;

        if (sibling != NULL && sibling->is_observed) {
            return "Torn transaction at";
        }
    }
    return "Lost write of";
}

/* The cycle of such a read has only two operations, and needs no search. */
static void stale_blame(struct graph *g, const struct version *newer, int64_t older)
{
    const struct history_op *witness = &g->h->ops[newer->seen_row];
    struct verdict_anomaly a = {.kind = "stale-read", .key = newer->key};

    snprintf(a.name, sizeof a.name, "%s key %u", miss_name(g, newer, older),
             newer->key);
    words_stale_read(g->h, witness, witness->mate == newer->writer, newer->value,
                     g->end, older, &a);
    verdict_add(g->all.v, &a);
}

/* Adds the first read of a key. Returns its version, or NULL if that is not known. */
static const struct version *read_judge(struct graph *g, const struct history_step *s)
{
    const struct versions_key *key = versions_key(&g->all, s->key);
    const uint32_t call = (uint32_t)g->call->index;
    const struct version *version = &g->all.all[key->initial];

    if (s->value != HISTORY_NIL_INT) {
        version = versions_find(&g->all, s);
    } else if (g->all.has_revisions) {
        const struct window window = window_find(g, key, false);

        if (window.first == NONE) {
            stale_blame(
                g, versions_at(&g->all, versions_current_place(&g->all, key, call)),
                s->value);
        } else {
            window_add(g, window, false);
        }
        return NULL;
    }
    if (version == NULL || version->is_blamed) {
        return NULL;
    }
    if (version->writer == call || version->is_intermediate) {
        versions_blame(
            &g->all, version->writer == call ? "future-read" : "G1b",
            "Uncommitted value of key", s->key, call, version->writer,
            "%s returned %s, which was not the result of an earlier transaction",
            words_operation(g->h, g->call).text, words_value(s->value).text);
        return NULL;
    }
    if (versions_superseded_row(&g->all, version) < call) {
        stale_blame(g, versions_at(&g->all, version->newer), s->value);
        return NULL;
    }
    read_add(g, version, version, s->value, false);
    if (version->place != NONE) {
        fence_note(g, g->fence, version->key, 2 * version->place + 1,
                   2 * version->place + 1);
    }
    return version;
}

static void count_judge(struct graph *g, const struct history_step *s)
{
    struct window present[HISTORY_COUNT_KEYS_MAX], absent[HISTORY_COUNT_KEYS_MAX];
    int64_t least = 0, most = 0;

    for (int64_t i = 0; i < s->rev; i++) {
        present[i] = window_find(g, versions_key(&g->all, s->key + i), true);
        absent[i] = window_find(g, versions_key(&g->all, s->key + i), false);
        least += absent[i].first == NONE;
        most += present[i].first != NONE;
    }
    if (s->value < least || s->value > most) {
        versions_blame(
            &g->all, "wrong-count", "Wrong count from key", s->key,
            (uint32_t)g->call->index, CYCLES_NO_ROW,
            "%s found %" PRId64 " of %" PRId64 " keys, although at least %" PRId64
            " and at most %" PRId64 " existed while it ran",
            words_operation(g->h, g->call).text, s->value, s->rev, least, most);
        return;
    }
    for (int64_t i = 0; i < s->rev; i++) {
        if (absent[i].first == NONE || (present[i].first != NONE && s->value == most)) {
            window_add(g, present[i], true);
        } else if (present[i].first == NONE || s->value == least) {
            window_add(g, absent[i], false);
        }
    }
}

/* ---- writes ---- */

static void follow_note(struct graph *g, uint32_t earlier, uint32_t later)
{
    if (g->follows.count >= cycles_edges_max(g->h)) {
        g->rc = KV_ENOMEM;
    } else if (earlier != later && g->rc == 0) {
        g->rc = pairs_put(&g->follows, earlier, later, 0);
    }
}

/* Adds a delete without a reply. It follows the values up to the first absence or gap,
 * where it may have happened without a trace. */
static void delete_add(struct graph *g, const struct version *deletion)
{
    const struct versions_key *key = versions_key(&g->all, deletion->key);
    uint32_t place = versions_current_place(&g->all, key, (uint32_t)g->call->index);

    if (versions_at(&g->all, place)->value == HISTORY_NIL_INT) {
        return;
    }
    while (!is_gap_open(g, key, place) &&
           versions_at(&g->all, place + 1)->value != HISTORY_NIL_INT) {
        place++;
    }
    follow_note(g, g->all.order[place], index_of(g, deletion));
}

/* Adds a write. `read` is the version that its operation has read before, or NONE. */
static void write_add(struct graph *g, const struct version *version, uint32_t read)
{
    const struct versions_key *key = versions_key(&g->all, version->key);
    uint32_t place = version->place;

    if (place != NONE) {
        fence_note(g, g->fence, key->key, 2 * place, 2 * place);
        return;
    }
    if (read != NONE) {
        follow_note(g, read, index_of(g, version));
    }
    if (!g->all.has_revisions) {
        if (history_is_implied(g->call)) {
            follow_note(g, key->initial, index_of(g, version));
        }
        return;
    }
    place = versions_current_place(&g->all, key, (uint32_t)g->call->index);
    while (!is_gap_open(g, key, place)) {
        place++;
    }
    follow_note(g, g->all.order[place], index_of(g, version));
}

/* Adds the edges from the writer and the readers of a version to the writer of a later
 * one. */
static void follow_link(struct graph *g, const struct version *earlier,
                        const struct version *later)
{
    const struct reader *readers = (const struct reader *)g->readers.data;
    struct cycles_edge edge = {.from = earlier->writer,
                               .to = later->writer,
                               .key = later->key,
                               .kind = CYCLES_WW,
                               .is_unseen = later->place == NONE &&
                                            !later->is_observed &&
                                            later->value != HISTORY_NIL_INT,
                               .before = earlier->value,
                               .after = later->value};

    cycles_edge(&g->cycles, edge);
    edge.kind = CYCLES_RW;
    for (uint32_t i = g->extras[index_of(g, earlier)].readers; i != NONE;
         i = readers[i].next) {
        if (later->place == NONE &&
            (readers[i].may_be_later || readers[i].value == later->value)) {
            continue;
        }
        edge.from = readers[i].call;
        edge.before = readers[i].value;
        cycles_edge(&g->cycles, edge);
    }
}

static void follows_link(struct graph *g)
{
    for (const struct versions_key *key = g->all.keys;
         key != g->all.keys + g->all.keys_count; key++) {
        const struct version *later = NULL;

        for (uint32_t place = key->end; place-- > key->begin;) {
            const struct version *version = versions_at(&g->all, place);

            if (version->is_blamed) {
                continue;
            }
            if (later != NULL) {
                follow_link(g, version, later);
            }
            if (version->writer != CYCLES_NO_ROW) {
                later = version;
            }
        }
    }
    for (size_t i = 0; i < g->follows.cap; i++) {
        const struct pairs_slot *slot = &g->follows.slots[i];

        if (slot->value != PAIRS_NONE) {
            follow_link(g, &g->all.all[slot->a], &g->all.all[slot->b]);
        }
    }
}

/* ---- operations ---- */

static void access_add(struct graph *g, const struct history_step *s)
{
    struct key_use *use = use_of(g, s->key);
    const bool is_first = use->call != g->call->index;
    const struct version *version = NULL;

    if (s->kind == STEP_WRITE && s->value == HISTORY_NIL_INT && g->end == g->call) {
        delete_add(g, versions_find_delete(&g->all, s, g->call));
    } else if (s->kind == STEP_WRITE) {
        version = versions_find(&g->all, s);
        if (version != NULL && !version->is_blamed) {
            write_add(g, version, is_first ? NONE : use->version);
        }
    } else if (is_first) {
        version = read_judge(g, s);
    } else {
        if (s->value != use->value) {
            versions_blame(&g->all, "internal", "Inconsistent read of key", s->key,
                           use->call, CYCLES_NO_ROW,
                           "%s returned %s, after it had itself read or written %s",
                           words_operation(g->h, g->call).text,
                           words_value(s->value).text, words_value(use->value).text);
        }
        return;
    }
    use->call = (uint32_t)g->call->index;
    use->value = s->value;
    use->version = version == NULL ? NONE : index_of(g, version);
    if (is_first) {
        use->read = s->kind == STEP_WRITE ? NONE : use->version;
    }
}

/* Selects an operation. Returns false unless it has a reply or is known to have
 * committed. */
static bool operation_select(struct graph *g, const struct history_op *call)
{
    const struct history_op *end = keys_completion(g->h, call);

    g->call = call;
    g->end = end != NULL && history_is_reply(end) ? end : call;
    g->fence = history_step_find(g->h, call, STEP_FENCE);
    return g->end != call || g->all.has_committed[call->index];
}

/* The reads of an invocation have no results. */
static bool is_access(const struct graph *g, const struct history_step *s)
{
    return s->kind == STEP_WRITE || s->kind == STEP_IF ||
           (s->kind == STEP_READ && g->end != g->call);
}

static void operation_add(struct graph *g)
{
    const struct history_steps steps = history_steps(g->h, g->end);

    for (const struct history_step *s = steps.begin; s != steps.end; s++) {
        if (is_access(g, s)) {
            access_add(g, s);
        } else if (s->kind == STEP_COUNT && g->end != g->call) {
            count_judge(g, s);
        } else if (s->kind == STEP_GRANT && g->end != g->call) {
            fence_note(g, s, FENCES_GRANT, 0, 0);
        }
    }
}

/* ---- the order without revisions ---- */

/* A version that the selected operation uses follows those that were seen before it
 * began. From its completion on, that version stands for them. */
static void latest_update(struct graph *g, const struct version *version,
                          const struct history_op *op)
{
    const uint32_t index = index_of(g, version);
    uint32_t *link = &use_of(g, version->key)->latest;
    bool is_listed = false;

    while (*link != NONE) {
        struct extra *extra = &g->extras[*link];

        /* If the version is known to be the older one, the reader's edge shows that
         * better. */
        if (op == g->call && !(version->seen_row < g->all.all[*link].writer &&
                               g->all.all[*link].writer != CYCLES_NO_ROW)) {
            follow_note(g, *link, index);
        }
        is_listed |= *link == index;
        if (op != g->call && *link != index && extra->latest_row <= g->call->index) {
            *link = extra->next_latest;
        } else {
            link = &extra->next_latest;
        }
    }
    if (op != g->call && !is_listed) {
        *link = index;
        g->extras[index].next_latest = NONE;
        g->extras[index].latest_row = (uint32_t)op->index;
    }
}

/* An operation that has read one write of a transaction follows all of them. So what it
 * has read of their keys is no older. */
static void siblings_infer(struct graph *g, const struct version *read)
{
    const struct history_steps steps = history_steps(g->h, &g->h->ops[read->writer]);

    for (const struct history_step *s = steps.begin; s != steps.end; s++) {
        const struct key_use *use = s->kind == STEP_WRITE ? use_of(g, s->key) : NULL;
        const struct version *sibling = use != NULL ? versions_find(&g->all, s) : NULL;

        if (sibling != NULL && !sibling->is_intermediate &&
            use->call == g->call->index && use->read != NONE) {
            follow_note(g, index_of(g, sibling), use->read);
        }
    }
}

static void order_infer(struct graph *g, const struct history_op *op)
{
    const struct history_steps steps = history_steps(g->h, g->end);

    for (const struct history_step *s = steps.begin; s != steps.end; s++) {
        const struct version *version =
            is_access(g, s) ? versions_find(&g->all, s) : NULL;

        if (version == NULL || version->is_blamed || version->is_intermediate) {
            continue;
        }
        if (op == g->call && version->writer != op->index) {
            siblings_infer(g, version);
        }
        if (!history_is_implied(g->call)) {
            latest_update(g, version, op);
        }
    }
}

/* ---- all of it ---- */

static int graph_judge(struct graph *g)
{
    g->extras = kv_mem_zalloc(((size_t)g->all.count + 1) * sizeof *g->extras);
    g->uses = kv_mem_zalloc(((size_t)g->all.keys_count + 1) * sizeof *g->uses);
    if (g->extras == NULL || g->uses == NULL) {
        return KV_ENOMEM;
    }
    /* The watches come first, because they close gaps. */
    if (watch_judge(&g->all) != 0) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < g->all.count; i++) {
        g->extras[i] = (struct extra){.readers = NONE, .next_latest = NONE};
    }
    for (uint32_t i = 0; i < g->all.keys_count; i++) {
        g->uses[i] =
            (struct key_use){.call = CYCLES_NO_ROW, .latest = g->all.keys[i].initial};
    }
    for (const struct history_op *op = g->h->ops; op != g->h->ops + g->h->count; op++) {
        if ((op->type != HISTORY_INVOKE && !history_is_reply(op)) ||
            !operation_select(g,
                              op->type == HISTORY_INVOKE ? op : &g->h->ops[op->mate])) {
            continue;
        }
        if (op == g->call) {
            operation_add(g);
        }
        if (!g->all.has_revisions) {
            order_infer(g, op);
        }
    }
    if (g->rc != 0 || g->readers.error != 0 || g->fences.error != 0) {
        return KV_ENOMEM;
    }
    follows_link(g);
    fences_judge(&g->all, (struct fences_use *)g->fences.data,
                 g->fences.len / sizeof(struct fences_use));
    return cycles_judge(&g->cycles, g->all.v);
}

/* Returns why the history cannot be judged, or NULL. */
static const char *refusal_of(const struct graph *g)
{
    const char *refusal = "no operation succeeded";

    for (const struct history_op *op = g->h->ops; op != g->h->ops + g->h->count; op++) {
        const struct history_steps steps = history_steps(g->h, op);

        for (const struct history_step *s = steps.begin; s != steps.end; s++) {
            if (op->type == HISTORY_OK && s->kind == STEP_WRITE &&
                s->value == HISTORY_NIL_INT && !g->all.has_revisions) {
                return "a write of nil is not unique, so its reads cannot be judged";
            }
        }
        if (op->type == HISTORY_OK) {
            refusal = NULL;
        }
    }
    return refusal;
}

void graph_check(const struct history *h, struct verdict *out)
{
    struct graph g = {.h = h};
    int rc;

    verdict_init(out, "graph");
    cycles_init(&g.cycles, h);
    buf_init(&g.readers, (size_t)(NONE - 1) * sizeof(struct reader));
    buf_init(&g.fences, SIZE_MAX / 2);
    pairs_init(&g.follows);
    rc = versions_open(&g.all, h, out);
    if (rc == 0 && refusal_of(&g) != NULL) {
        verdict_doubt(out, "%s", refusal_of(&g));
    }
    if (rc == 0 && out->valid != VERDICT_UNKNOWN) {
        rc = graph_judge(&g);
    }
    if (rc != 0) {
        verdict_doubt(out, "the dependencies exceed the checker's memory");
    }
    versions_close(&g.all);
    cycles_close(&g.cycles);
    buf_close(&g.readers);
    buf_close(&g.fences);
    pairs_close(&g.follows);
    kv_mem_free(g.extras);
    kv_mem_free(g.uses);
}
