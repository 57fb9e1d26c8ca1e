/* jepsen/checker/watch.c - did watches tell each change once, in order, and whole? */
#include "jepsen/checker/watch.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "jepsen/checker/pairs.h"
#include "common/base/arena.h"
#include "common/base/err.h"

enum {
    HANDOFF_GAP = 65536, /* A handoff raises a slot's revisions by at least this. */
};

/* A write that is known to have taken effect, and where. */
struct commit {
    uint32_t group;
    uint64_t rev;
    uint64_t row;        /* Its invocation. */
    uint64_t puts, dels; /* Masks over its tag's keys. */
    bool is_told;        /* Only a watch said so: what it deleted is not known. */
};

/* One watch, from where it began anew. */
struct chain {
    struct watch_scope scope;
    bool has_begun;
    uint64_t begin_row; /* Of its first operation. */
    uint64_t end_row;   /* Of its last one. */
    uint64_t *begin;    /* [WATCH_GROUPS_MAX] Told is what comes behind. */
    uint64_t *pos;      /* [WATCH_GROUPS_MAX] Up to here. */
    int64_t *last;      /* [WATCH_KEYS_MAX] Value that it told last of a key. */
    uint64_t *tag_revs; /* [WATCH_KEYS_MAX] By tag: the newest revision delivered. */
    uint64_t first_max; /* The highest revision in its first position. */
    struct pairs told;  /* (key, revision) -> the row. */
    /* (group, revision) of a commit -> the first row whose position covers it. */
    struct pairs passed;
};

struct watch {
    const struct history *h;
    struct verdict *v;
    struct pairs writes; /* (id, 0) -> the row of its invocation. */
    struct pairs revs;   /* (id, 0) -> its revision, as a watch told it. */
    struct commit *commits;
    size_t commits_count;
    struct pairs groups;    /* (tag, revision / HANDOFF_GAP) -> its group there. */
    uint32_t *first_groups; /* [WATCH_KEYS_MAX] By tag: of its first write, or 0. */
    bool is_resharded;
    uint64_t *maybe_dels; /* [WATCH_KEYS_MAX] First row of a delete that may have been
                           * done; UINT64_MAX: none. */
    struct chain *chains; /* [WATCH_WATCHERS_MAX] */
    uint64_t events, notes, marks, watches, resumes, gaps, acked;
};

/* ---- values ---- */

bool watch_scope_get(const struct history *h, const struct history_op *op,
                     struct watch_scope *out)
{
    const int64_t *p = history_ints(h, &op->value);

    if (op->value.kind != HISTORY_LIST || op->value.count != WATCH_SCOPE_INTS ||
        p[0] < 0 || p[1] <= p[0] || p[1] > WATCH_KEYS_MAX || p[2] < WATCH_ALL ||
        p[2] > WATCH_DELS) {
        return false;
    }
    *out = (struct watch_scope){.begin = (uint32_t)p[0],
                                .end = (uint32_t)p[1],
                                .only = (enum watch_only)p[2],
                                .prev = p[3] != 0,
                                .resumes = p[4] != 0};
    return true;
}

bool watch_note_next(const struct history *h, const struct history_op *op,
                     uint32_t *io_at, struct watch_note *out)
{
    const int64_t *p = history_ints(h, &op->value);
    uint32_t at = *io_at == 0 ? 1 : *io_at; /* Behind how it ended. */
    uint64_t left;

    if (op->value.kind != HISTORY_LIST || op->value.count < 1) {
        return false;
    }
    *io_at = at;
    left = op->value.count - at;
    if (left < 2 || p[at] < 0 || p[at + 1] < 0 || p[at] > INT32_MAX ||
        p[at + 1] > WATCH_GROUPS_MAX) {
        return false;
    }
    out->events_count = (uint32_t)p[at];
    out->ats_count = (uint32_t)p[at + 1];
    if ((uint64_t)out->events_count * WATCH_EVENT_INTS +
            (uint64_t)out->ats_count * WATCH_POS_INTS >
        left - 2) {
        return false;
    }
    out->events = p + at + 2;
    out->ats = out->events + (size_t)out->events_count * WATCH_EVENT_INTS;
    *io_at =
        at + 2 + out->events_count * WATCH_EVENT_INTS + out->ats_count * WATCH_POS_INTS;
    return true;
}

/* ---- writes ---- */

static void blame(struct watch *w, const char *kind, const uint64_t rows[2],
                  const char *format, ...) KV_PRINTF(4, 5);

static void blame(struct watch *w, const char *kind, const uint64_t rows[2],
                  const char *format, ...)
{
    struct verdict_anomaly a = {.ops = {rows[0], rows[1]}, .ops_count = 2};
    va_list args;

    a.key = w->h->ops[rows[0]].key;
    snprintf(a.kind, sizeof a.kind, "%s", kind);
    va_start(args, format);
    vsnprintf(a.text, sizeof a.text, format, args);
    va_end(args);
    verdict_add(w->v, &a);
}

static bool is_write(const struct history_op *op)
{
    return op->f == HISTORY_WRITE && op->value.kind == HISTORY_LIST &&
           op->value.count == WATCH_WRITE_INTS &&
           op->key < WATCH_KEYS_MAX / WATCH_TAG_KEYS;
}

static const struct history_op *completion(const struct watch *w,
                                           const struct history_op *op)
{
    return op->mate == HISTORY_NO_MATE ? NULL : &w->h->ops[op->mate];
}

static void maybe_note(struct watch *w, const struct history_op *op, uint64_t dels)
{
    for (uint32_t i = 0; i < WATCH_TAG_KEYS; i++) {
        uint64_t *first = &w->maybe_dels[op->key * WATCH_TAG_KEYS + i];

        if ((dels >> i & 1) != 0) {
            *first = KV_MIN(*first, op->index);
        }
    }
}

/* Takes an invocation and its completion in. */
static int write_add(struct watch *w, const struct history_op *op)
{
    const struct history_op *end = completion(w, op);
    const int64_t *p = history_ints(w->h, &op->value);

    if (end == NULL || end->type == HISTORY_INFO) {
        maybe_note(w, op, (uint64_t)p[2]);
    } else if (end->type == HISTORY_OK && is_write(end) && end->group != 0 &&
               end->group < WATCH_GROUPS_MAX) {
        const int64_t *q = history_ints(w->h, &end->value);

        if (w->first_groups[op->key] == 0) {
            w->first_groups[op->key] = end->group;
        }
        w->is_resharded |= w->first_groups[op->key] != end->group;
        w->acked++;
        /* What changed nothing has no event, and its position is another's. */
        if ((q[1] | q[2]) != 0) {
            if (pairs_put(&w->groups, op->key, end->rev / HANDOFF_GAP, end->group) !=
                0) {
                return KV_ENOMEM;
            }
            w->commits[w->commits_count++] = (struct commit){.group = end->group,
                                                             .rev = end->rev,
                                                             .row = op->index,
                                                             .puts = (uint64_t)q[1],
                                                             .dels = (uint64_t)q[2]};
        }
    }
    return pairs_put(&w->writes, (uint64_t)p[0], 0, op->index);
}

static int writes_collect(struct watch *w)
{
    int rc = 0;

    for (size_t i = 0; i < w->h->count && rc == 0; i++) {
        const struct history_op *op = &w->h->ops[i];

        if (op->type == HISTORY_INVOKE && is_write(op)) {
            rc = write_add(w, op);
        }
        w->is_resharded |= op->f == HISTORY_FAULT && op->text != NULL &&
                           strstr(op->text, "start-groups") == op->text;
    }
    return rc;
}

/* The group that held the tag at this revision, or 0 if that is unknown. No handoff
 * lies between two revisions of a tag that are less than HANDOFF_GAP apart. */
static uint32_t group_at(const struct watch *w, uint64_t tag, uint64_t rev)
{
    uint64_t group = w->is_resharded ? pairs_find(&w->groups, tag, rev / HANDOFF_GAP)
                                     : w->first_groups[tag];

    return group == PAIRS_NONE ? 0 : (uint32_t)group;
}

static uint32_t event_group(const struct watch *w, const int64_t *e)
{
    return e[0] >= 0 && e[0] < WATCH_KEYS_MAX
               ? group_at(w, (uint64_t)e[0] / WATCH_TAG_KEYS, (uint64_t)e[3])
               : 0;
}

/* The revisions of writes without an answer, as watches tell them. */
static int told_collect(struct watch *w, const struct history_op *op)
{
    struct watch_note note;
    uint32_t at = 0;

    while (watch_note_next(w->h, op, &at, &note)) {
        for (uint32_t i = 0; i < note.events_count; i++) {
            const int64_t *e = note.events + (size_t)i * WATCH_EVENT_INTS;
            uint64_t row = pairs_find(&w->writes, (uint64_t)e[2], 0);
            const struct history_op *write;
            size_t before = w->revs.count;

            if (e[2] < 0 || row == PAIRS_NONE) {
                continue;
            }
            if (pairs_at(&w->revs, (uint64_t)e[2], 0, (uint64_t)e[3]) == NULL) {
                return KV_ENOMEM;
            }
            write = &w->h->ops[row];
            if (w->revs.count == before ||
                (completion(w, write) != NULL &&
                 completion(w, write)->type != HISTORY_INFO) ||
                group_at(w, write->key, (uint64_t)e[3]) == 0) {
                continue; /* Not the first time, or known better. */
            }
            w->commits[w->commits_count++] =
                (struct commit){.group = group_at(w, write->key, (uint64_t)e[3]),
                                .rev = (uint64_t)e[3],
                                .row = row,
                                .puts = (uint64_t)history_ints(w->h, &write->value)[1],
                                .is_told = true};
        }
    }
    return 0;
}

static int commit_order(const void *a, const void *b)
{
    const struct commit *x = a;
    const struct commit *y = b;

    if (x->group != y->group) {
        return x->group < y->group ? -1 : 1;
    }
    return x->rev < y->rev ? -1 : x->rev > y->rev;
}

/* The first commit of the group that is not below rev. */
static size_t commit_from(const struct watch *w, uint32_t group, uint64_t rev)
{
    const struct commit key = {.group = group, .rev = rev};
    size_t low = 0;
    size_t high = w->commits_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (commit_order(&w->commits[middle], &key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* ---- events ---- */

/* May the delete have happened there? */
static bool was_deleted(const struct watch *w, uint32_t key, uint64_t rev, uint64_t row)
{
    uint32_t group = group_at(w, key / WATCH_TAG_KEYS, rev);
    size_t at = commit_from(w, group, rev);
    const struct commit *c = &w->commits[at];

    if (at < w->commits_count && c->group == group && c->rev == rev && !c->is_told) {
        return w->h->ops[c->row].key == key / WATCH_TAG_KEYS &&
               (c->dels >> key % WATCH_TAG_KEYS & 1) != 0;
    }
    return w->maybe_dels[key] < row;
}

/* Is it a change that was made, at this revision? */
static void judge_change(struct watch *w, const int64_t *e, const uint64_t rows[2])
{
    uint64_t row = pairs_find(&w->writes, (uint64_t)e[2], 0);
    uint32_t key = (uint32_t)e[0];
    const struct history_op *op;
    const struct history_op *end;

    if (e[1] == WATCH_DEL && e[2] == WATCH_NONE &&
        was_deleted(w, key, (uint64_t)e[3], rows[1])) {
        return;
    }
    if (e[1] != WATCH_PUT || e[2] < 0 || row == PAIRS_NONE || row > rows[1] ||
        w->h->ops[row].key != key / WATCH_TAG_KEYS ||
        (history_ints(w->h, &w->h->ops[row].value)[1] >> key % WATCH_TAG_KEYS & 1) ==
            0) {
        blame(w, "not-written", rows,
              "row %" PRIu64 " reports for key %" PRIu32 " a %s (write "
              "%" PRId64 ") at revision %" PRId64 " that no client made",
              rows[1], key, e[1] == WATCH_DEL ? "delete" : "change", e[2], e[3]);
        return;
    }
    op = &w->h->ops[row];
    end = completion(w, op);
    if (end != NULL && end->type == HISTORY_FAIL) {
        blame(w, "failed", (uint64_t[2]){row, rows[1]},
              "row %" PRIu64 " reports write %" PRId64 ", which failed (row "
              "%" PRIu64 ")",
              rows[1], e[2], end->index);
    } else if ((end != NULL && end->type == HISTORY_OK && end->group != 0 &&
                end->rev != (uint64_t)e[3]) ||
               pairs_find(&w->revs, (uint64_t)e[2], 0) != (uint64_t)e[3]) {
        blame(w, "wrong-revision", (uint64_t[2]){row, rows[1]},
              "row %" PRIu64 " reports write %" PRId64 " at revision %" PRId64 ", "
              "but other rows have it at revision %" PRIu64,
              rows[1], e[2], e[3],
              end != NULL && end->type == HISTORY_OK
                  ? end->rev
                  : pairs_find(&w->revs, (uint64_t)e[2], 0));
    }
}

/* Does it come where it has to? `newest` is the last revision of the group that this
 * note told. */
static int judge_place(struct watch *w, struct chain *c, const int64_t *e,
                       uint64_t newest, const uint64_t rows[2])
{
    uint32_t group = event_group(w, e);
    uint64_t rev = (uint64_t)e[3];
    uint64_t before = pairs_find(&c->told, (uint64_t)e[0], rev);
    uint64_t *tag_rev = &c->tag_revs[e[0] / WATCH_TAG_KEYS];

    if (before != PAIRS_NONE) {
        blame(w, "repeated", (uint64_t[2]){before, rows[1]},
              "row %" PRIu64 " repeats revision %" PRIu64 " of key %" PRId64 ", "
              "which row %" PRIu64 " already reported",
              rows[1], rev, e[0], before);
    } else if (group != 0 && (rev < newest || rev <= c->pos[group])) {
        blame(w, "out-of-order", rows,
              "row %" PRIu64 " reports revision %" PRIu64 " of key %" PRId64 " "
              "after everything up to revision %" PRIu64 " of group %" PRIu32 " "
              "was delivered",
              rows[1], rev, e[0], KV_MAX(newest, c->pos[group]), group);
    } else if (w->is_resharded && rev < *tag_rev) {
        blame(w, "out-of-order", rows,
              "row %" PRIu64 " reports revision %" PRIu64 " of key %" PRId64 " "
              "after revision %" PRIu64 " of the same tag",
              rows[1], rev, e[0], *tag_rev);
    }
    *tag_rev = KV_MAX(*tag_rev, rev);
    return pairs_put(&c->told, (uint64_t)e[0], rev, rows[1]);
}

static void judge_prev(struct watch *w, struct chain *c, const int64_t *e,
                       const uint64_t rows[2])
{
    int64_t *last = &c->last[e[0]];

    if (c->scope.prev && c->scope.only == WATCH_ALL && *last != WATCH_NOT_ASKED &&
        e[4] != *last) {
        blame(w, "wrong-prev", rows,
              "row %" PRIu64 " reports that key %" PRId64 " was %" PRId64 " "
              "before revision %" PRId64 ", but this watch last reported "
              "%" PRId64,
              rows[1], e[0], e[4], e[3], *last);
    }
    *last = e[1] == WATCH_PUT ? e[2] : WATCH_NONE;
}

static int judge_events(struct watch *w, struct chain *c, const struct watch_note *note,
                        uint64_t *newest, const uint64_t rows[2])
{
    int rc = 0;

    for (uint32_t i = 0; i < note->events_count && rc == 0; i++) {
        const int64_t *e = note->events + (size_t)i * WATCH_EVENT_INTS;
        bool is_put = e[1] == WATCH_PUT;
        uint32_t group;

        w->events++;
        if (e[0] < c->scope.begin || e[0] >= c->scope.end ||
            (c->scope.only == WATCH_PUTS && !is_put) ||
            (c->scope.only == WATCH_DELS && is_put)) {
            blame(w, "not-watched", rows,
                  "row %" PRIu64 " reports a change of key %" PRId64 " that the "
                  "watch does not cover",
                  rows[1], e[0]);
            continue;
        }
        group = event_group(w, e);
        judge_change(w, e, rows);
        judge_prev(w, c, e, rows);
        rc = judge_place(w, c, e, newest[group], rows);
        newest[group] = KV_MAX(newest[group], (uint64_t)e[3]);
    }
    return rc;
}

/* ---- positions ---- */

/* A group that the first position does not name has received its slots later, if the
 * revision is above that whole position. */
static bool is_after_begin(const struct watch *w, const struct chain *c,
                           const struct commit *commit)
{
    return (c->begin[commit->group] != 0 && commit->rev > c->begin[commit->group]) ||
           (w->is_resharded && c->first_max != 0 && commit->rev > c->first_max);
}

/* Raises the watch's position in a group to `rev`, as `row` reports. */
static int position_advance(struct watch *w, struct chain *c, uint32_t group,
                            uint64_t rev, uint64_t row)
{
    const struct commit *commit = w->commits + commit_from(w, group, c->pos[group] + 1);

    c->pos[group] = KV_MAX(c->pos[group], rev);
    for (; commit < w->commits + w->commits_count; commit++) {
        if (commit->group != group || commit->rev > rev) {
            break;
        }
        if (is_after_begin(w, c, commit) &&
            pairs_put(&c->passed, group, commit->rev, row) != 0) {
            return KV_ENOMEM;
        }
    }
    return 0;
}

static int judge_positions(struct watch *w, struct chain *c,
                           const struct watch_note *note, uint64_t *newest,
                           const uint64_t rows[2])
{
    bool is_first = c->first_max == 0;

    for (uint32_t i = 0; i < note->ats_count; i++) {
        const int64_t *at = note->ats + (size_t)i * WATCH_POS_INTS;
        uint64_t rev = (uint64_t)at[1];

        if (at[0] < 1 || at[0] >= WATCH_GROUPS_MAX) {
            verdict_doubt(w->v,
                          "row %" PRIu64 " refers to the invalid group "
                          "%" PRId64,
                          rows[1], at[0]);
            continue;
        }
        c->first_max = is_first ? KV_MAX(c->first_max, rev) : c->first_max;
        if (rev < c->pos[at[0]] && !(rev == 0 && w->is_resharded)) {
            blame(w, "position-back", rows,
                  "row %" PRIu64 " moves the position back to %" PRIu64 " in group "
                  "%" PRId64 ", from %" PRIu64,
                  rows[1], rev, at[0], c->pos[at[0]]);
        }
        if (c->begin[at[0]] == 0) { /* Heard of for the first time. */
            c->begin[at[0]] = rev;
        }
        if (position_advance(w, c, (uint32_t)at[0], rev, rows[1]) != 0) {
            return KV_ENOMEM;
        }
    }
    for (uint32_t i = 0; i < note->events_count; i++) {
        const int64_t *e = note->events + (size_t)i * WATCH_EVENT_INTS;
        uint32_t group = event_group(w, e);

        if (group != 0 && newest[group] > c->pos[group]) {
            blame(w, "position-short", rows,
                  "row %" PRIu64 " reports revision %" PRIu64 " of group "
                  "%" PRIu32 ", but then only position %" PRIu64,
                  rows[1], newest[group], group, c->pos[group]);
        }
        newest[group] = 0; /* Said once. */
    }
    return 0;
}

/* ---- watches ---- */

/* Returns the first row whose position covers a commit. After a handoff, only the
 * position of another group may do so, by covering a later commit of the same tag. */
static uint64_t passed_row(const struct watch *w, const struct chain *c,
                           const struct commit *commit)
{
    uint64_t row = pairs_find(&c->passed, commit->group, commit->rev);

    if (row != PAIRS_NONE) {
        return row;
    }
    row = c->end_row;
    for (const struct commit *x = w->commits; x < w->commits + w->commits_count; x++) {
        if (x->rev > commit->rev &&
            w->h->ops[x->row].key == w->h->ops[commit->row].key) {
            row = KV_MIN(row, pairs_find(&c->passed, x->group, x->rev));
        }
    }
    return row;
}

static void judge_delivered(struct watch *w, const struct chain *c,
                            const struct commit *commit)
{
    uint64_t keys = (c->scope.only == WATCH_DELS ? 0 : commit->puts) |
                    (c->scope.only == WATCH_PUTS ? 0 : commit->dels);
    uint32_t first = w->h->ops[commit->row].key * WATCH_TAG_KEYS;
    uint32_t g = commit->group;
    uint64_t row;

    for (uint32_t key = first; key < first + WATCH_TAG_KEYS; key++) {
        if ((keys >> (key - first) & 1) == 0 || key < c->scope.begin ||
            key >= c->scope.end ||
            pairs_find(&c->told, key, commit->rev) != PAIRS_NONE) {
            continue;
        }
        row = passed_row(w, c, commit);
        blame(w, "missed", (uint64_t[2]){commit->row, row},
              "row %" PRIu64 " changed key %" PRIu32 " at revision "
              "%" PRIu64 " of group %" PRIu32 ", but the watch started at "
              "row %" PRIu64 " passed that revision at row %" PRIu64
              " without reporting it",
              commit->row, key, commit->rev, g, c->begin_row, row);
    }
}

/* For each tag, the watch must have delivered everything from the first write after its
 * begin to the last write that its position covers, in whichever groups they are. */
static void chain_end(struct watch *w, struct chain *c)
{
    uint64_t from[WATCH_KEYS_MAX / WATCH_TAG_KEYS];
    uint64_t to[WATCH_KEYS_MAX / WATCH_TAG_KEYS];
    const struct commit *end = w->commits + w->commits_count;

    if (!c->has_begun) {
        return;
    }
    memset(to, 0, sizeof to);
    memset(from, 0xff, sizeof from);
    for (const struct commit *commit = w->commits; commit < end; commit++) {
        uint32_t tag = w->h->ops[commit->row].key;

        if (is_after_begin(w, c, commit)) {
            from[tag] = KV_MIN(from[tag], commit->rev);
        }
        if (commit->rev <= c->pos[commit->group]) {
            to[tag] = KV_MAX(to[tag], commit->rev);
        }
    }
    for (const struct commit *commit = w->commits; commit < end; commit++) {
        uint32_t tag = w->h->ops[commit->row].key;

        if (commit->rev >= from[tag] && commit->rev <= to[tag]) {
            judge_delivered(w, c, commit);
        }
    }
    pairs_close(&c->told);
    pairs_close(&c->passed);
    c->has_begun = false;
}

static void chain_begin(struct watch *w, struct chain *c,
                        const struct watch_scope *scope, uint64_t row)
{
    chain_end(w, c);
    pairs_init(&c->told);
    pairs_init(&c->passed);
    memset(c->begin, 0, WATCH_GROUPS_MAX * sizeof *c->begin);
    memset(c->pos, 0, WATCH_GROUPS_MAX * sizeof *c->pos);
    for (uint32_t i = 0; i < WATCH_KEYS_MAX; i++) {
        c->last[i] = WATCH_NOT_ASKED;
    }
    memset(c->tag_revs, 0, WATCH_KEYS_MAX * sizeof *c->tag_revs);
    c->first_max = 0;
    c->scope = *scope;
    c->has_begun = true;
    c->begin_row = row;
    w->watches++;
}

static int chain_memory(struct chain *c)
{
    if (c->begin == NULL) {
        pairs_init(&c->told);
        c->begin = kv_mem_zalloc(WATCH_GROUPS_MAX * sizeof *c->begin);
        c->pos = kv_mem_zalloc(WATCH_GROUPS_MAX * sizeof *c->pos);
        c->last = kv_mem_zalloc(WATCH_KEYS_MAX * sizeof *c->last);
        c->tag_revs = kv_mem_zalloc(WATCH_KEYS_MAX * sizeof *c->tag_revs);
    }
    return c->begin == NULL || c->pos == NULL || c->last == NULL || c->tag_revs == NULL
               ? KV_ENOMEM
               : 0;
}

/* One completed operation of a watcher. */
static int judge_watch(struct watch *w, const struct history_op *end, uint64_t *newest)
{
    const struct history_op *op = &w->h->ops[end->mate];
    struct chain *c = &w->chains[end->key];
    const uint64_t rows[2] = {op->index, end->index};
    struct watch_scope scope;
    struct watch_note note;
    uint64_t notes = w->notes;
    bool goes_on, is_gone;
    uint32_t at = 0;
    int rc;

    if (!watch_scope_get(w->h, op, &scope)) {
        verdict_doubt(w->v, "row %" PRIu64 " is not a watch", op->index);
        return 0;
    }
    rc = chain_memory(c);
    if (rc != 0) {
        return rc;
    }
    goes_on = scope.resumes && c->has_begun;
    if (!goes_on) {
        chain_begin(w, c, &scope, op->index);
    }
    c->end_row = end->index;
    is_gone =
        end->value.count > 0 && history_ints(w->h, &end->value)[0] == WATCH_COMPACTED;
    w->gaps += is_gone;
    while (rc == 0 && watch_note_next(w->h, end, &at, &note)) {
        w->notes++;
        w->marks += note.events_count == 0;
        rc = judge_events(w, c, &note, newest, rows);
        if (rc == 0) {
            rc = judge_positions(w, c, &note, newest, rows);
        }
    }
    w->resumes += goes_on && (!is_gone || w->notes > notes); /* Else: refused. */
    if (at != end->value.count) {
        verdict_doubt(w->v, "row %" PRIu64 " is malformed", end->index);
    }
    return rc;
}

static int judge_all(struct watch *w)
{
    uint64_t *newest = kv_mem_zalloc(WATCH_GROUPS_MAX * sizeof *newest);
    int rc = newest == NULL ? KV_ENOMEM : 0;

    for (size_t i = 0; i < w->h->count && rc == 0; i++) {
        const struct history_op *op = &w->h->ops[i];

        if (op->f == HISTORY_WATCH && op->type == HISTORY_OK &&
            op->key < WATCH_WATCHERS_MAX) {
            rc = judge_watch(w, op, newest);
        }
    }
    for (uint32_t i = 0; i < WATCH_WATCHERS_MAX && rc == 0; i++) {
        chain_end(w, &w->chains[i]);
    }
    kv_mem_free(newest);
    return rc;
}

/* ---- life ---- */

static int watch_open(struct watch *w)
{
    size_t rows = w->h->count + 1;

    pairs_init(&w->writes);
    pairs_init(&w->revs);
    w->commits = kv_mem_zalloc(2 * rows * sizeof *w->commits);
    pairs_init(&w->groups);
    w->first_groups = kv_mem_zalloc(WATCH_KEYS_MAX * sizeof *w->first_groups);
    w->maybe_dels = kv_mem_zalloc(WATCH_KEYS_MAX * sizeof *w->maybe_dels);
    w->chains = kv_mem_zalloc(WATCH_WATCHERS_MAX * sizeof *w->chains);
    if (w->commits == NULL || w->first_groups == NULL || w->maybe_dels == NULL ||
        w->chains == NULL) {
        return KV_ENOMEM;
    }
    memset(w->maybe_dels, 0xff, WATCH_KEYS_MAX * sizeof *w->maybe_dels);
    return 0;
}

static void watch_close(struct watch *w)
{
    for (uint32_t i = 0; w->chains != NULL && i < WATCH_WATCHERS_MAX; i++) {
        pairs_close(&w->chains[i].told);
        pairs_close(&w->chains[i].passed);
        kv_mem_free(w->chains[i].begin);
        kv_mem_free(w->chains[i].pos);
        kv_mem_free(w->chains[i].last);
        kv_mem_free(w->chains[i].tag_revs);
    }
    pairs_close(&w->writes);
    pairs_close(&w->revs);
    kv_mem_free(w->commits);
    pairs_close(&w->groups);
    kv_mem_free(w->first_groups);
    kv_mem_free(w->maybe_dels);
    kv_mem_free(w->chains);
}

void watch_check(const struct history *h, struct verdict *out)
{
    struct watch w = {.h = h, .v = out};
    int rc = watch_open(&w);

    verdict_init(out, "watch");
    rc = rc == 0 ? writes_collect(&w) : rc;
    for (size_t i = 0; i < h->count && rc == 0; i++) {
        if (h->ops[i].f == HISTORY_WATCH && h->ops[i].type == HISTORY_OK) {
            rc = told_collect(&w, &h->ops[i]);
        }
    }
    if (rc == 0) {
        qsort(w.commits, w.commits_count, sizeof *w.commits, commit_order);
        rc = judge_all(&w);
    }
    if (rc != 0) {
        verdict_doubt(out, "out of memory");
    } else if (w.events == 0) {
        verdict_doubt(out, "the watches received no events");
    } else if (w.resumes == 0) {
        verdict_doubt(out, "no watch resumed from a position");
    }
    verdict_fact(out, "events", (double)w.events);
    verdict_fact(out, "notes", (double)w.notes);
    verdict_fact(out, "marks", (double)w.marks);
    verdict_fact(out, "watches", (double)w.watches);
    verdict_fact(out, "resumes", (double)w.resumes);
    verdict_fact(out, "gaps", (double)w.gaps);
    verdict_fact(out, "writes", (double)w.acked);
    watch_close(&w);
}
