/* jepsen/checker/watch.c - checks the events of watches; see watch.h. */
#include "jepsen/checker/watch.h"

#include <inttypes.h>

#include "common/base/duration.h"
#include "common/base/err.h"
#include "jepsen/checker/words.h"

enum {
    HANDOFF_GAP = 65536, /* A handoff raises a slot's revisions by at least this. */
};

struct watches {
    struct versions *all;
    struct pairs
        begins;         /* (watcher, 0) -> the first completion of its current watch. */
    struct pairs lasts; /* (that row, key) -> the place of the key's last event. */
    struct pairs
        newest; /* (that row, group) -> the revision of the group's last event. */
    struct pairs groups; /* (tag, revision / HANDOFF_GAP) -> the tag's group. */
    uint64_t watches, events, resumes;
    /* The operation that is being judged. */
    const struct history_op *end;
    const struct history_step *scope;
    uint64_t begin_row;
};

#define BLAME(w, kind, name, version, other_row, format, ...)                       \
    versions_blame((w)->all, kind, name, (version)->key, (uint32_t)(w)->end->index, \
                   other_row, "%s " format,                                         \
                   words_operation((w)->all->h, (w)->end).text, __VA_ARGS__)

static struct words change_of(const struct version *version)
{
    if (version->value != HISTORY_NIL_INT) {
        return words_value(version->value);
    }
    return version->is_expiry ? (struct words){"the expiry"}
                              : (struct words){"the deletion"};
}

static bool is_in_scope(const struct history_step *scope, const struct version *version)
{
    const int64_t excluded =
        version->value == HISTORY_NIL_INT ? SCOPE_ONLY_PUTS : SCOPE_ONLY_DELETES;

    return version->key >= scope->key && version->key < scope->value &&
           (scope->rev & excluded) == 0;
}

/* Returns the place after which the watch owes events of a key, or PAIRS_NONE if that
 * is not known exactly. */
static uint64_t last_place(const struct watches *w, const struct versions_key *key)
{
    const uint64_t place = pairs_find(&w->lasts, w->begin_row, key->key);

    return place == PAIRS_NONE && key->first_row > w->begin_row ? key->begin : place;
}

/* Reports the latest version before the place `end` that the watch has skipped. */
static void missed_judge(const struct watches *w, const struct versions_key *key,
                         uint32_t end)
{
    const uint64_t last = last_place(w, key);

    for (uint32_t place = end - 1; place > (last == PAIRS_NONE ? key->begin : last);
         place--) {
        const struct version *version = versions_at(w->all, place);

        if (last == PAIRS_NONE && version->writer < w->begin_row) {
            return;
        }
        if (is_in_scope(w->scope, version) && !version->is_blamed &&
            (last != PAIRS_NONE || version->writer != CYCLES_NO_ROW)) {
            BLAME(w, "missed", "Missed event of key", version, version->seen_row,
                  "passed revision %" PRIu64
                  " without reporting %s, which %s reported at that revision",
                  version->rev, change_of(version).text,
                  words_operation(w->all->h, &w->all->h->ops[version->seen_row]).text);
            return;
        }
    }
}

/* Checks what an event says about the version before it. */
static void predecessor_judge(const struct watches *w, const struct history_step *event,
                              const struct history_step *prev,
                              const struct version *before)
{
    const struct history *h = w->all->h;

    if (prev != NULL && prev->value != before->value) {
        BLAME(w, "wrong-prev", "Wrong previous value of key", before, before->writer,
              "reported %s before revision %" PRId64 ", where the key had %s",
              words_value(prev->value).text, event->rev,
              words_value(before->value).text);
    }
    /* The time of the event is rounded down. */
    if (event->kind != STEP_EXPIRE ||
        versions_may_expire(w->all, before,
                            h->ops[w->end->mate].time_ns +
                                (event->value + 1) * NS_PER_MS)) {
        return;
    }
    if (before->ttl_ms == 0) {
        BLAME(w, "early-expiry", "Early expiry of key", before, before->writer,
              "reported that %s expired, which had no TTL", change_of(before).text);
    } else {
        BLAME(w, "early-expiry", "Early expiry of key", before, before->writer,
              "reported that %s expired %" PRId64
              " ms after its write began, although its TTL was %u ms",
              change_of(before).text,
              event->value +
                  (h->ops[w->end->mate].time_ns - h->ops[before->writer].time_ns) /
                      NS_PER_MS,
              before->ttl_ms);
    }
}

/* The events of one group arrive in the order of their revisions. */
static int group_order_judge(struct watches *w, const struct version *version)
{
    const uint64_t group = pairs_find(&w->groups, version->key / HISTORY_TAG_KEYS,
                                      version->rev / HANDOFF_GAP);
    uint64_t *newest;

    if (group == PAIRS_NONE) {
        return 0;
    }
    newest = pairs_at(&w->newest, w->begin_row, group, version->rev);
    if (newest == NULL) {
        return KV_ENOMEM;
    }
    if (version->rev < *newest) {
        BLAME(w, "out-of-order", "Event out of order for key", version, version->writer,
              "reported %s at revision %" PRIu64 " after revision %" PRIu64
              " of the same group",
              change_of(version).text, version->rev, *newest);
    }
    *newest = KV_MAX(*newest, version->rev);
    return 0;
}

static int event_judge(struct watches *w, const struct history_step *event,
                       const struct history_step *prev)
{
    struct version *version = versions_find(w->all, event);
    const struct versions_key *key = versions_key(w->all, event->key);
    const uint64_t last = last_place(w, key);

    w->events++;
    if (version == NULL || version->rev == 0 || version->rev != (uint64_t)event->rev) {
        return 0; /* versions_open() has reported it. */
    }
    if (!is_in_scope(w->scope, version)) {
        BLAME(w, "not-watched", "Unrequested event of key", version, version->writer,
              "reported %s, which it does not cover", change_of(version).text);
        return 0;
    }
    if (last != PAIRS_NONE && version->place <= last) {
        BLAME(w, "repeated", "Repeated event of key", version, version->writer,
              "reported %s at revision %" PRIu64
              ", although it had already reached revision %" PRIu64,
              change_of(version).text, version->rev,
              versions_at(w->all, (uint32_t)last)->rev);
        return 0;
    }
    missed_judge(w, key, version->place);
    if (last == version->place - 1 &&
        (w->scope->rev & (SCOPE_ONLY_PUTS | SCOPE_ONLY_DELETES)) == 0) {
        version->is_next = true;
        predecessor_judge(w, event, prev, versions_at(w->all, version->place - 1));
    }
    if (pairs_put(&w->lasts, w->begin_row, key->key, version->place) != 0) {
        return KV_ENOMEM;
    }
    return group_order_judge(w, version);
}

static void current_judge(const struct watches *w)
{
    for (uint32_t i = 0; i < w->all->keys_count; i++) {
        const struct versions_key *key = &w->all->keys[i];

        if (key->key >= w->scope->key && key->key < w->scope->value) {
            missed_judge(w, key,
                         versions_current_place(w->all, key, (uint32_t)w->end->mate) +
                             1);
        }
    }
}

static int operation_judge(struct watches *w, const struct history_op *end)
{
    const struct history *h = w->all->h;
    const struct history_steps steps = history_steps(h, end);
    int rc = 0;

    w->end = end;
    w->scope = history_step_find(h, &h->ops[end->mate], STEP_SCOPE);
    w->begin_row = pairs_find(&w->begins, end->key, 0);
    w->watches++;
    if (w->scope == NULL) {
        verdict_doubt(w->all->v, "the watch of row %" PRIu64 " has no :scope",
                      end->mate);
        return 0;
    }
    if ((w->scope->rev & SCOPE_RESUMES) == 0 || w->begin_row == PAIRS_NONE) {
        w->begin_row = end->index;
        rc = pairs_put(&w->begins, end->key, 0, end->index);
    } else {
        w->resumes++;
    }
    for (const struct history_step *s = steps.begin; s != steps.end && rc == 0; s++) {
        if (s->kind == STEP_EVENT || s->kind == STEP_EXPIRE) {
            rc = event_judge(
                w, s, s + 1 != steps.end && s[1].kind == STEP_PREV ? s + 1 : NULL);
        } else if (s->kind == STEP_CURRENT) {
            current_judge(w);
        }
    }
    return rc;
}

/* The reply to a write of one key names its group. */
static int groups_collect(struct watches *w)
{
    const struct history *h = w->all->h;
    int rc = 0;

    for (const struct history_op *op = h->ops; op != h->ops + h->count && rc == 0;
         op++) {
        const struct history_step *s = history_step_find(h, op, STEP_WRITE);

        if (op->type == HISTORY_OK && op->f != HISTORY_TXN && op->group != 0 &&
            s != NULL) {
            rc = pairs_put(&w->groups, (uint64_t)s->key / HISTORY_TAG_KEYS,
                           (uint64_t)s->rev / HANDOFF_GAP, op->group);
        }
    }
    return rc;
}

int watch_judge(struct versions *all)
{
    struct watches w = {.all = all};
    struct pairs *tables[] = {&w.begins, &w.lasts, &w.newest, &w.groups};
    int rc;

    for (size_t i = 0; i < KV_ARRAY_COUNT(tables); i++) {
        pairs_init(tables[i]);
    }
    rc = groups_collect(&w);
    for (size_t i = 0; i < all->h->count && rc == 0; i++) {
        if (all->h->ops[i].f == HISTORY_WATCH && all->h->ops[i].type == HISTORY_OK) {
            rc = operation_judge(&w, &all->h->ops[i]);
        }
    }
    if (w.watches > 0 && w.events == 0) {
        verdict_doubt(all->v, "the watches received no events");
    } else if (w.watches > 0 && w.resumes == 0) {
        verdict_doubt(all->v, "no watch resumed from a position");
    }
    verdict_fact(all->v, "events", (double)w.events);
    verdict_fact(all->v, "resumes", (double)w.resumes);
    for (size_t i = 0; i < KV_ARRAY_COUNT(tables); i++) {
        pairs_close(tables[i]);
    }
    return rc;
}
