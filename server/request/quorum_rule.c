/* server/request/quorum_rule.c - counts answers, compares X with P. */
#include "server/request/quorum_rule.h"

#include "common/base/check.h"

/* Answers that are counted together: bit i for answers[i]. */
typedef uint32_t quorum_set;

_Static_assert(RAFT_REPLICAS_MAX <= 32, "a bit for each replica");

/* ---- configurations ---- */

static uint32_t w_of(const struct raft_config *c)
{
    return quorum_w_of(c->voters_count, c->w);
}

static uint32_t w_old_of(const struct raft_config *c)
{
    return quorum_w_of(c->voters_old_count, c->w_old);
}

static bool lists(const raft_id *ids, uint32_t count, raft_id id)
{
    for (uint32_t i = 0; i < count; i++) {
        if (ids[i] == id) {
            return true;
        }
    }
    return false;
}

static bool same_config(const struct raft_config *a, const struct raft_config *b)
{
    return a->voters_count == b->voters_count &&
           a->voters_old_count == b->voters_old_count && w_of(a) == w_of(b) &&
           w_old_of(a) == w_old_of(b) &&
           memcmp(a->voters, b->voters, a->voters_count * sizeof a->voters[0]) == 0 &&
           memcmp(a->voters_old, b->voters_old,
                  a->voters_old_count * sizeof a->voters_old[0]) == 0;
}

/* Do both name one configuration, at one place of the log, after the same one? */
static bool agrees(const struct quorum_answer *a, const struct quorum_answer *b)
{
    if (a->config_index != b->config_index || !same_config(&a->config, &b->config)) {
        return false;
    }
    return a->is_committed || b->is_committed ||
           (a->before_index == b->before_index && same_config(&a->before, &b->before));
}

static uint32_t r_of(uint32_t voters_count, uint32_t w)
{
    return voters_count == 0 ? 0 : voters_count - w + 1;
}

uint32_t quorum_r_least(const struct raft_config *c)
{
    return KV_MAX(r_of(c->voters_count, w_of(c)),
                  r_of(c->voters_old_count, w_old_of(c)));
}

/* ---- counting ---- */

static uint32_t voters_in(const struct quorum_question *q, quorum_set set,
                          const raft_id *voters, uint32_t count)
{
    uint32_t have = 0;

    for (uint32_t i = 0; i < q->count; i++) {
        if ((set >> i & 1) != 0 && lists(voters, count, q->answers[i].replica)) {
            have++;
        }
    }
    return have;
}

/* Did so many of each half answer that none of its writes was missed? */
static bool suffices(const struct quorum_question *q, quorum_set set,
                     const struct raft_config *c)
{
    return voters_in(q, set, c->voters, c->voters_count) >=
               r_of(c->voters_count, w_of(c)) &&
           voters_in(q, set, c->voters_old, c->voters_old_count) >=
               r_of(c->voters_old_count, w_old_of(c));
}

/* The answers that name the same configuration as answers[at]. */
static quorum_set set_of(const struct quorum_question *q, uint32_t at,
                         bool *out_committed)
{
    quorum_set set = 0;

    *out_committed = false;
    for (uint32_t i = 0; i < q->count; i++) {
        if (agrees(&q->answers[at], &q->answers[i])) {
            set |= (quorum_set)1 << i;
            *out_committed = *out_committed || q->answers[i].is_committed;
        }
    }
    return set;
}

static bool is_enough(const struct quorum_question *q, uint32_t at, quorum_set set,
                      bool committed)
{
    const struct quorum_answer *a = &q->answers[at];

    return suffices(q, set, &a->config) &&
           (committed || suffices(q, set, &a->before)) &&
           voters_in(q, set, a->config.voters, a->config.voters_count) >=
               KV_MIN(q->r, a->config.voters_count);
}

/* ---- deciding ---- */

/* r against the newest configuration that was named. */
static bool refuses(const struct quorum_question *q, struct quorum_decision *out)
{
    const struct quorum_answer *newest = &q->answers[0];

    for (uint32_t i = 1; i < q->count; i++) {
        if (q->answers[i].config_index > newest->config_index) {
            newest = &q->answers[i];
        }
    }
    out->r_least = quorum_r_least(&newest->config);
    if (!newest->is_committed) {
        out->r_least = KV_MAX(out->r_least, quorum_r_least(&newest->before));
    }
    out->r_most = newest->config.voters_count;
    return q->r != 0 && (q->r < out->r_least || q->r > out->r_most);
}

/* Of those in the set: the one that has applied most; the highest pending entry. */
static uint32_t newest_of(const struct quorum_question *q, quorum_set set,
                          raft_index *out_pending)
{
    uint32_t best = UINT32_MAX;

    *out_pending = 0;
    for (uint32_t i = 0; i < q->count; i++) {
        const struct quorum_answer *a = &q->answers[i];

        if ((set >> i & 1) == 0) {
            continue;
        }
        *out_pending = KV_MAX(*out_pending, a->pending);
        if (best == UINT32_MAX || a->applied > q->answers[best].applied) {
            best = i;
        }
    }
    KV_ASSERT(best != UINT32_MAX);
    return best;
}

struct quorum_decision quorum_decide(const struct quorum_question *q)
{
    struct quorum_decision d = {.verdict = QUORUM_MORE};
    raft_index pending;
    quorum_set set;
    bool committed;

    KV_ASSERT(q->count <= RAFT_REPLICAS_MAX);
    if (q->count == 0) {
        return d;
    }
    if (refuses(q, &d)) {
        d.verdict = QUORUM_REFUSE;
        return d;
    }
    /* A replica that has applied what enough of them had together knows it all. */
    set = (quorum_set)(((uint64_t)1 << q->count) - 1);
    d.answer = newest_of(q, set, &pending);
    if (q->goal != 0 && q->answers[d.answer].applied >= q->goal) {
        d.verdict = QUORUM_ANSWER;
        return d;
    }
    for (uint32_t i = 0; i < q->count; i++) {
        set = set_of(q, i, &committed);
        if (!is_enough(q, i, set, committed)) {
            continue;
        }
        d.answer = newest_of(q, set, &pending);
        if (pending <= q->answers[d.answer].applied) {
            d.verdict = QUORUM_ANSWER;
            return d;
        }
        d.verdict = QUORUM_WAIT;
        d.goal = pending;
        return d;
    }
    return d;
}

/* ---- explaining ---- */

/* Returns the answer whose configuration counts, in the order of quorum_decide(). */
static uint32_t deciding_answer(const struct quorum_question *q)
{
    uint32_t newest = 0;

    for (uint32_t i = 0; i < q->count; i++) {
        bool committed;
        quorum_set set = set_of(q, i, &committed);

        if (is_enough(q, i, set, committed)) {
            return i;
        }
        if (q->answers[i].config_index > q->answers[newest].config_index) {
            newest = i;
        }
    }
    return newest;
}

/* One half of a configuration. */
struct half {
    const raft_id *voters;
    uint32_t count, w;
};

/* True if halves[at] has no voters, or repeats an earlier one. */
static bool half_adds_nothing(const struct half *halves, uint32_t at)
{
    const struct half *h = &halves[at];

    for (uint32_t i = 0; i < at; i++) {
        if (halves[i].count == h->count && halves[i].w == h->w &&
            memcmp(halves[i].voters, h->voters, h->count * sizeof *h->voters) == 0) {
            return true;
        }
    }
    return h->count == 0;
}

uint32_t quorum_tallies(const struct quorum_question *q,
                        struct quorum_tally out[QUORUM_TALLIES_MAX])
{
    if (q->count == 0) {
        return 0;
    }
    uint32_t at = deciding_answer(q), count = 0;
    const struct raft_config *now = &q->answers[at].config;
    const struct raft_config *before = &q->answers[at].before;
    const struct half halves[QUORUM_TALLIES_MAX] = {
        {now->voters, now->voters_count, w_of(now)},
        {now->voters_old, now->voters_old_count, w_old_of(now)},
        {before->voters, before->voters_count, w_of(before)},
        {before->voters_old, before->voters_old_count, w_old_of(before)},
    };
    bool committed;
    quorum_set set = set_of(q, at, &committed);

    /* The predecessor counts only until the configuration is known to be committed. */
    for (uint32_t i = 0; i < (committed ? 2u : 4u); i++) {
        const struct half *h = &halves[i];
        struct quorum_tally t = {.n = h->count, .w = h->w, .r = r_of(h->count, h->w)};

        if (half_adds_nothing(halves, i)) {
            continue;
        }
        if (i == 0) { /* The client's r applies only to these voters. */
            t.r = KV_MAX(t.r, KV_MIN(q->r, h->count));
        }
        for (uint32_t a = 0; a < q->count; a++) {
            if (lists(h->voters, h->count, q->answers[a].replica)) {
                t.counted |= set & (quorum_set)1 << a;
            }
        }
        out[count++] = t;
    }
    return count;
}
