/* storage/log_terms.c - finds the changes of term in a log, from its end backwards. */
#include "storage/log_terms.h"

#include "common/base/arena.h"
#include "common/base/err.h"

void log_terms_reset(struct log_terms *t, struct raft_pos last)
{
    t->last = last;
    t->count = 0;
    t->low = last;
    t->searched = last.index;
}

void log_terms_close(struct log_terms *t)
{
    kv_mem_free(t->ends);
    *t = (struct log_terms){0};
}

static int end_add(struct log_terms *t, struct raft_pos end)
{
    if (t->count == t->cap) {
        size_t cap = KV_MAX(2 * t->cap, (size_t)16);
        struct raft_pos *ends = kv_mem_realloc(t->ends, cap * sizeof *ends);

        if (ends == NULL) {
            return KV_ENOMEM;
        }
        t->ends = ends;
        t->cap = cap;
    }
    t->ends[t->count++] = end;
    return 0;
}

/* Moves `low` to `index`. Returns KV_EDAMAGED unless that entry has the same term. */
static int low_move(struct log_terms *t, const struct log_terms_source *s,
                    raft_index index)
{
    struct raft_entry e;
    int rc = s->entry(s->ctx, index, &e);

    if (rc != 0) {
        return rc;
    }
    if (e.pos.term != t->low.term) {
        return KV_EDAMAGED;
    }
    t->low.index = index;
    return 0;
}

/* Moves `low` to its predecessor, if the hash chain links the two. */
static int low_follow_chain(struct log_terms *t, const struct log_terms_source *s)
{
    struct raft_entry before, low;
    int rc = s->entry(s->ctx, t->low.index - 1, &before);

    if (rc == 0) {
        rc = s->entry(s->ctx, t->low.index, &low);
    }
    if (rc != 0) {
        return rc;
    }
    if (low.pos.term != t->low.term || raft_entry_hash(before.hash, &low) != low.hash) {
        return KV_EDAMAGED;
    }
    if (before.pos.term != t->low.term) {
        rc = end_add(t, before.pos);
    }
    if (rc == 0) {
        t->low = before.pos;
        t->searched = before.pos.index;
    }
    return rc;
}

/* Moves `low` past damaged entries to the next one of its term, above `floor`. */
static int low_skip_damage(struct log_terms *t, const struct log_terms_source *s,
                           raft_index floor)
{
    int rc = KV_EDAMAGED;

    t->searched = KV_MIN(t->searched, t->low.index);
    while (rc == KV_EDAMAGED && t->searched > floor + 1) {
        rc = low_move(t, s, t->searched - 1);
        if (rc == 0 || rc == KV_EDAMAGED) {
            t->searched--;
        }
    }
    return rc;
}

/* Moves `low` to the start of its term above `floor`, by exponential search. Damage may
 * end it earlier. */
static int low_search(struct log_terms *t, const struct log_terms_source *s,
                      raft_index floor)
{
    uint64_t step = 1;

    while (t->low.index > floor + 1) {
        raft_index probe;
        int rc;

        step = KV_MIN(step, (t->low.index - floor) / 2);
        probe = t->low.index - step;
        rc = low_move(t, s, probe);
        if (rc == 0) {
            step *= 2;
        } else if (rc == KV_EDAMAGED) {
            floor = probe;
        } else {
            return rc;
        }
    }
    return 0;
}

/* Returns the term at `index`, or the earliest known one if `index` is before `low`. */
static raft_term term_at(const struct log_terms *t, raft_index index)
{
    size_t begin = 0, end = t->count;

    while (begin < end) {
        size_t middle = begin + (end - begin) / 2;

        if (t->ends[middle].index >= index) {
            begin = middle + 1;
        } else {
            end = middle;
        }
    }
    return begin == 0 ? t->last.term : t->ends[begin - 1].term;
}

int log_terms_prove(struct log_terms *t, const struct log_terms_source *s,
                    struct raft_pos pos)
{
    while (t->low.index > pos.index && t->low.term != pos.term) {
        int rc = low_follow_chain(t, s);

        if (rc == KV_EDAMAGED) {
            rc = low_skip_damage(t, s, pos.index);
        }
        if (rc == 0 && t->low.term != pos.term) {
            rc = low_search(t, s, pos.index);
        }
        if (rc != 0) {
            return rc;
        }
    }
    return term_at(t, pos.index) == pos.term ? 0 : KV_EDAMAGED;
}
