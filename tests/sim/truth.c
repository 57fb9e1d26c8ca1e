/* tests/sim/truth.c - what each revision changed; do all replicas say the same? */
#include "tests/sim/truth.h"

#include <inttypes.h>

#include "common/base/arena.h"
#include "common/base/hash.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "server/apply/history.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"
#include "tests/sim/stale.h"

/* ---- taking in ---- */

static struct sim_truth_rev *rev_of(struct sim *s, uint32_t group, raft_index index)
{
    struct sim_truth *t = &s->truth[group];

    if (index >= t->cap) {
        size_t cap = KV_MAX((size_t)index + 1, KV_MAX(t->cap * 2, (size_t)1024));

        t->revs = kv_mem_realloc(t->revs, cap * sizeof *t->revs);
        KV_ASSERT(t->revs != NULL);
        memset(t->revs + t->cap, 0, (cap - t->cap) * sizeof *t->revs);
        t->cap = cap;
    }
    return &t->revs[index];
}

/* Values before count only where both have them. */
static bool are_same(struct kv_bytes a, struct kv_bytes b, bool with_prevs)
{
    struct history_change x, y;

    while (history_take(&a, &x)) {
        if (!history_take(&b, &y) || x.cause != y.cause ||
            !kv_bytes_equal(x.key, y.key) || !kv_bytes_equal(x.value, y.value) ||
            (with_prevs &&
             (x.has_prev != y.has_prev || !kv_bytes_equal(x.prev, y.prev)))) {
            return false;
        }
    }
    return b.len == 0;
}

static void rev_note(struct sim *s, uint32_t node, uint32_t group, raft_index index,
                     struct kv_bytes changes, bool has_prevs)
{
    struct sim_truth_rev *r = rev_of(s, group, index);

    if (r->is_known &&
        !are_same(kv_bytes(r->changes, r->len), changes, r->has_prevs && has_prevs)) {
        judge_fail(&s->judge, JUDGE_WATCHES,
                   "group %u: node %u reports for revision %" PRIu64
                   " other changes than node %u did",
                   group, node, shards_rev(s, group, index), r->node);
    }
    if (r->is_known && (r->has_prevs || !has_prevs)) {
        return;
    }
    kv_mem_free(r->changes);
    r->is_known = true;
    r->has_prevs = has_prevs;
    r->node = node;
    r->len = (uint32_t)changes.len;
    s->truth[group].newest = KV_MAX(s->truth[group].newest, index);
    if (changes.len > 0) {
        r->changes = kv_mem_zalloc(changes.len);
        KV_ASSERT(r->changes != NULL);
        memcpy(r->changes, changes.data, changes.len);
    }
}

/* Takes in the new revisions of this history, and all after `again_after`. */
static void group_look(struct sim *s, uint32_t id, struct group *g,
                       uint64_t again_after)
{
    uint32_t group = group_id_get(g);
    struct sim_truth_seen *seen = &s->truth_seen[id][group];
    const struct history *h = group_history(g);
    uint64_t newest = group_rev(g), from;
    raft_index index;
    struct history_place place;
    struct history_batch batch;

    if (seen->life != s->nodes[id].life) {
        *seen = (struct sim_truth_seen){.life = s->nodes[id].life};
    }
    from = KV_MAX(KV_MIN(seen->rev, again_after), h->floor);
    seen->rev = KV_MAX(seen->rev, newest);
    if (from >= newest) {
        return;
    }
    place = history_find(h, from);
    index = shards_index(s, group, from);
    while (history_next(&place, &batch) && batch.rev <= newest) {
        while (++index < shards_index(s, group, batch.rev)) {
            rev_note(s, id, group, index, kv_bytes(NULL, 0), true);
        }
        rev_note(s, id, group, index, batch.changes,
                 batch.rev > history_floor(h, true));
    }
    while (++index <= shards_index(s, group, newest)) {
        rev_note(s, id, group, index, kv_bytes(NULL, 0), true);
    }
}

static bool is_needed(const struct sim *s)
{
    return !s->is_rescued &&
           (s->swarm.kinds & (1u << KINDS_watch | 1u << KINDS_backup)) != 0;
}

void truth_changed(struct sim *s, uint32_t node, struct group *g)
{
    /* After an older snapshot, a process applies a revision for the second time. */
    if (is_needed(s) && group_id_get(g) != NODE_META_GROUP &&
        !stale_has_rows(s, node, group_id_get(g))) {
        group_look(s, node, g, group_rev(g) - 1);
    }
}

void truth_look(struct sim *s, uint32_t node)
{
    struct node *n = s->nodes[node].node;

    if (n == NULL || !is_needed(s)) {
        return;
    }
    for (uint32_t i = 1; i < n->groups_cap && i < SIM_GROUPS_MAX; i++) {
        struct group *g = node_group(n, i);

        if (g != NULL && group_can_show(g) && group_state_is_whole(g) &&
            !stale_has_rows(s, node, i)) {
            group_look(s, node, g, UINT64_MAX);
        }
    }
}

/* ---- looking in ---- */

static bool has_prevs(const struct sim *s, uint32_t group, uint64_t rev)
{
    return s->truth[group].revs[shards_index(s, group, rev)].has_prevs;
}

bool truth_find(const struct sim *s, uint32_t group, uint64_t rev, struct kv_bytes *out)
{
    const struct sim_truth *t = &s->truth[group];
    raft_index index = shards_index(s, group, rev);

    if (index >= t->cap || !t->revs[index].is_known) {
        return false;
    }
    *out = kv_bytes(t->revs[index].changes, t->revs[index].len);
    return true;
}

uint64_t truth_rev_after(const struct sim *s, uint32_t group, uint64_t rev)
{
    return shards_rev(s, group, shards_index(s, group, rev) + 1);
}

void truth_close(struct sim *s)
{
    for (uint32_t g = 0; g < SIM_GROUPS_MAX; g++) {
        for (size_t i = 0; i < s->truth[g].cap; i++) {
            kv_mem_free(s->truth[g].revs[i].changes);
        }
        kv_mem_free(s->truth[g].revs);
    }
}

/* ---- keys ---- */

struct truth_key *truth_key_of(struct truth_key *table, struct kv_bytes key)
{
    uint64_t at = kv_hash64(key.data, key.len);

    while (table[at % TRUTH_KEYS].key.len > 0 &&
           !kv_bytes_equal(table[at % TRUTH_KEYS].key, key)) {
        at++;
    }
    return &table[at % TRUTH_KEYS];
}

static struct truth_key key_after(const struct history_change *c, uint64_t rev)
{
    return (struct truth_key){.key = c->key,
                              .value = c->value,
                              .is_there = c->cause == HISTORY_PUT,
                              .rev = rev};
}

/* Returns the group's last revision up to `at` that is not known, or 0. */
static uint64_t last_unknown(const struct sim *s, uint32_t group, uint64_t at)
{
    raft_index index = shards_index(s, group, at);
    struct kv_bytes changes;

    if (s->shards != NULL) {
        index = KV_MIN(index, s->shards->groups[group].applied);
    }
    while (index > 0 && truth_find(s, group, shards_rev(s, group, index), &changes)) {
        index--;
    }
    return shards_rev(s, group, index);
}

/* Adds the changes that group `from` made after `floor` to the keys that `group` owned
 * at revision `at`. */
static void keys_add(const struct sim *s, uint32_t from, uint64_t floor, uint32_t group,
                     uint64_t at, struct truth_key *out)
{
    struct kv_bytes changes;
    struct history_change c;

    for (uint64_t rev = truth_rev_after(s, from, floor);
         rev <= at && truth_find(s, from, rev, &changes);
         rev = truth_rev_after(s, from, rev)) {
        while (history_take(&changes, &c)) {
            struct truth_key *k = truth_key_of(out, c.key);

            if (k->rev <= rev &&
                (s->shards == NULL || shards_owned(s, group, at, slot_of(c.key)))) {
                *k = key_after(&c, rev);
            }
        }
    }
}

bool truth_keys(const struct sim *s, uint32_t group, uint64_t at, struct truth_key *out)
{
    bool has_moved = shards_handoffs_count(s) > 0;
    uint32_t first = has_moved ? 1 : group, last = has_moved ? s->last_group : group;
    uint64_t floor = 0;

    memset(out, 0, TRUTH_KEYS * sizeof *out);
    for (uint32_t g = first; g <= last; g++) {
        floor = KV_MAX(floor, last_unknown(s, g, at));
    }
    for (uint32_t g = first; g <= last; g++) {
        keys_add(s, g, floor, group, at, out);
    }
    return floor == 0;
}

/* ---- at peace ---- */

static void follow(struct sim *s, struct truth_key *table, uint32_t group, uint64_t rev,
                   const struct history_change *c)
{
    struct truth_key *l = truth_key_of(table, c->key);

    if (l->key.len > 0 && has_prevs(s, group, rev) &&
        (l->is_there != c->has_prev ||
         (l->is_there && !kv_bytes_equal(l->value, c->prev)))) {
        judge_fail(&s->judge, JUDGE_WATCHES,
                   "group %u: the value of %.*s before revision %" PRIu64
                   " is not that of revision %" PRIu64,
                   group, (int)c->key.len, (const char *)c->key.data, rev, l->rev);
    }
    s->counts.ttl_ended += c->cause == HISTORY_EXPIRE;
    *l = key_after(c, rev);
}

/* Returns the group in first..last with the lowest next revision, or 0 at the end. */
static uint32_t group_next(const struct sim *s, const raft_index *done, uint32_t first,
                           uint32_t last)
{
    uint32_t next = 0;

    for (uint32_t g = first; g <= last; g++) {
        if (done[g] < s->truth[g].newest &&
            (next == 0 ||
             shards_rev(s, g, done[g] + 1) < shards_rev(s, next, done[next] + 1))) {
            next = g;
        }
    }
    return next;
}

/* Follows the changes of these groups in the order of their revisions. */
static void groups_compare(struct sim *s, const struct peace *p,
                           struct truth_key *table, uint32_t first, uint32_t last)
{
    raft_index done[SIM_GROUPS_MAX] = {0};

    memset(table, 0, TRUTH_KEYS * sizeof *table);
    for (uint32_t group; (group = group_next(s, done, first, last)) != 0;) {
        uint64_t rev = shards_rev(s, group, ++done[group]);
        struct history_change c;
        struct kv_bytes changes;

        if (!truth_find(s, group, rev, &changes)) {
            memset(table, 0, TRUTH_KEYS * sizeof *table); /* Unknown. */
            continue;
        }
        while (history_take(&changes, &c)) {
            follow(s, table, group, rev, &c);
        }
    }
    for (uint32_t i = 0; i < TRUTH_KEYS; i++) {
        struct kv_bytes value;

        if (table[i].key.len > 0 && kinds_peek(s, p, table[i].key, &value) &&
            !kv_bytes_equal(value,
                            table[i].is_there ? table[i].value : kv_bytes(NULL, 0))) {
            judge_fail(&s->judge, JUDGE_WATCHES,
                       "%.*s is not what revision %" PRIu64 " made it",
                       (int)table[i].key.len, (const char *)table[i].key.data,
                       table[i].rev);
        }
    }
}

void truth_check(struct sim *s, const struct peace *p)
{
    struct truth_key *table = kv_mem_zalloc(TRUTH_KEYS * sizeof *table);

    KV_ASSERT(table != NULL);
    if (s->shards != NULL) {
        groups_compare(s, p, table, 1, s->last_group);
    }
    for (uint32_t g = 1; s->shards == NULL && g <= s->last_group; g++) {
        if (peace_lives(s, p, g)) {
            groups_compare(s, p, table, g, g);
        }
    }
    kv_mem_free(table);
}
