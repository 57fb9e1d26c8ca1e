/* tests/sim/marks.c - compares marks with the times of commits, and with the parts of
 * transactions. */
#include "tests/sim/marks.h"

#include <inttypes.h>

#include "common/base/arena.h"
#include "rpc/slot.h"
#include "server/apply/history.h"
#include "tests/sim/shards.h"
#include "tests/sim/tries.h"
#include "tests/sim/truth.h"

/* A revision that changes a watched key. */
struct change {
    uint32_t group;
    uint64_t rev;
    uint64_t committed_us;
};

/* What a revision has for a view. */
enum {
    HAS_INCLUDED = 1,
    HAS_OMITTED = 2,
};

static bool is_watched(const struct marks_view *v, const struct history_change *h)
{
    return (v->only == 0 || (v->only == RPC_ONLY_PUT) == (h->cause == HISTORY_PUT)) &&
           kv_bytes_compare(kv_bytes_str(v->begin), h->key) <= 0 &&
           (v->end[0] == '\0' || kv_bytes_compare(h->key, kv_bytes_str(v->end)) < 0);
}

/* A position that omits a group may include its changes through a later owner. */
static uint32_t rev_classify(const struct sim *s, const struct marks_view *v,
                             uint32_t group, uint64_t rev)
{
    struct kv_bytes changes = {0};
    struct history_change h;
    uint32_t has = 0;

    (void)truth_find(s, group, rev, &changes);
    while (history_take(&changes, &h)) {
        if (is_watched(v, &h)) {
            has |= rev <= v->revs[group] ||
                           (s->shards != NULL &&
                            rev <= shards_reached(s, v->revs, slot_of(h.key)))
                       ? HAS_INCLUDED
                       : HAS_OMITTED;
        }
    }
    return has;
}

/* Returns when a replica first knew that the entry was committed. */
static uint64_t committed_us(const struct sim *s, uint32_t group, raft_index index)
{
    uint64_t at_us = s->now_us;

    for (size_t i = s->past.count; i > 0; i--) {
        const struct sim_fact *fact = &s->past.facts[i - 1];

        if (fact->group == group && fact->commit < index) {
            break;
        }
        at_us = fact->group == group ? fact->at_us : at_us;
    }
    return at_us;
}

/* Returns the omitted change that was committed first, or one with group 0. */
static struct change first_omitted(const struct sim *s, const struct marks_view *v)
{
    struct change first = {.committed_us = UINT64_MAX};

    for (uint32_t g = 1; g <= s->last_group; g++) {
        raft_index i = shards_index(s, g, v->revs[g]) + 1;

        while (i <= s->truth[g].newest &&
               (rev_classify(s, v, g, shards_rev(s, g, i)) & HAS_OMITTED) == 0) {
            i++;
        }
        if (i <= s->truth[g].newest && committed_us(s, g, i) < first.committed_us) {
            first = (struct change){g, shards_rev(s, g, i), committed_us(s, g, i)};
        }
    }
    return first;
}

bool marks_omit_change(const struct sim *s, const struct marks_view *view)
{
    return first_omitted(s, view).group != 0;
}

static void broken(struct sim *s, const struct sim_client *c,
                   const struct marks_view *v, const struct change pair[2],
                   const char *why)
{
    judge_fail(&s->judge, JUDGE_MARK,
               "the mark of client %u for [%s, %s) at %" PRIu64
               " us includes revision %" PRIu64
               " of group %u and omits revision %" PRIu64 " of group %u, which %s",
               c->number, v->begin, v->end, v->at_us, pair[0].rev, pair[0].group,
               pair[1].rev, pair[1].group, why);
}

static void order_check(struct sim *s, const struct sim_client *c,
                        const struct marks_view *v, struct change omitted)
{
    for (uint32_t g = 1; g <= s->last_group; g++) {
        for (raft_index i = shards_index(s, g, v->revs[g]);
             i > 0 && committed_us(s, g, i) > omitted.committed_us; i--) {
            struct change pair[2] = {{.group = g, .rev = shards_rev(s, g, i)}, omitted};

            if (rev_classify(s, v, g, pair[0].rev) != 0) {
                broken(s, c, v, pair, "was committed earlier");
                return;
            }
        }
    }
}

void marks_add(struct sim *s, const struct sim_client *c, struct marks *all,
               const struct marks_view *mark, uint64_t asked_us)
{
    struct change omitted = first_omitted(s, mark);

    if (omitted.committed_us < asked_us) {
        judge_fail(&s->judge, JUDGE_MARK,
                   "node %u: the mark of client %u omits revision %" PRIu64
                   " of group %u, which was committed before mark_now was sent",
                   c->node, c->number, omitted.rev, omitted.group);
    }
    s->counts.marks_later += asked_us != 0;
    if (!mark->is_wide) {
        s->counts.marks_of_slot++;
        return;
    }
    s->counts.marks_wide++;
    order_check(s, c, mark, omitted);
    if (s->tries != NULL) {
        all->views = kv_mem_realloc(all->views, (all->count + 1) * sizeof *mark);
        KV_ASSERT(all->views != NULL);
        all->views[all->count++] = *mark;
    }
}

struct client_marks {
    const struct sim_client *client;
    const struct marks *all;
};

static void transaction_check(struct sim *s, const struct token_at *parts,
                              uint32_t count, const void *ctx)
{
    const struct client_marks *own = ctx;

    for (uint32_t m = 0; m < own->all->count; m++) {
        const struct marks_view *v = &own->all->views[m];
        struct change pair[2] = {{0}};
        uint32_t passed_count = 0;

        for (uint32_t i = 0; i < count; i++) {
            passed_count += parts[i].rev <= v->revs[parts[i].group];
        }
        for (uint32_t i = 0; i < count && passed_count % count != 0; i++) {
            uint32_t has = rev_classify(s, v, parts[i].group, parts[i].rev);
            struct change change = {.group = parts[i].group, .rev = parts[i].rev};

            pair[0] = (has & HAS_INCLUDED) != 0 ? change : pair[0];
            pair[1] = (has & HAS_OMITTED) != 0 ? change : pair[1];
        }
        if (pair[0].group != 0 && pair[1].group != 0) {
            broken(s, own->client, v, pair, "belongs to the same transaction");
        }
    }
}

void marks_check_transactions(struct sim *s, const struct sim_client *c,
                              const struct marks *all)
{
    if (all->count > 0) {
        tries_visit_decided(s, transaction_check, &(struct client_marks){c, all});
    }
}

void marks_close(struct marks *all)
{
    kv_mem_free(all->views);
}
