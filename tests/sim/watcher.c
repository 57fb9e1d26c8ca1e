/* tests/sim/watcher.c - clients that watch what the others do, judged change by change.
 *
 * A watch is told of each group exactly what truth.h has between its positions, as far
 * as it was asked for, in that order: nothing more, nothing less. Clients end watches,
 * hang up, go on from their position at other nodes, and are deaf at times, so that a
 * node has to wait for them, or to give them up.
 *
 * Where slots move, the order holds per slot: a position includes a slot up to
 * shards_reached(), and all its changes up to there must have been told. Half of those
 * clients send option `layout`, and the others behave like a libkv that lacks it. Both
 * also watch in parts, one for each group of the map that they last fetched. A node
 * that lacks a group relays a watch like a client with parts and `layout`.
 *
 * Half of the watches that are not in parts are consistent (marks.h). Some of those act
 * like HTTP polls: they end after one notification, and resume with a target.
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "common/base/step_size.h"
#include "rpc/event.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "server/apply/history.h"
#include "tests/sim/ask.h"
#include "tests/sim/bank.h"
#include "tests/sim/kinds.h"
#include "tests/sim/marks.h"
#include "tests/sim/shards.h"
#include "tests/sim/split.h"
#include "tests/sim/truth.h"

enum {
    WATCHER_DEAF_MS_MAX = 8000,
    WATCHER_AWAY_MS_MAX = 1500,
    WATCHER_MARK_MS_MAX = 500,
    WATCHER_QUEUED_BYTES = 1536 * 1024, /* More than a connection that is told. */
};

enum watcher_what {
    WATCHER_KEY,
    WATCHER_PREFIX,
    WATCHER_RANGE,
};

struct watcher_part {
    uint64_t conn, id; /* conn 0: it is not open. */
};

struct watcher {
    bool open;
    bool resumes;  /* pos is where to go on. */
    bool moves_on; /* This node does not serve it. */
    bool one_slot; /* Nothing else until one was served. */
    uint64_t conn; /* open, moves_on: its connection, */
    uint64_t id;   /* open: and its number there. */
    enum watcher_what what;
    char begin[BANK_NAME_BYTES], end[BANK_NAME_BYTES];
    bool prev, coalesces;
    uint8_t only;
    bool is_wide;        /* Its keys may be in any slot, */
    bool in_parts;       /* and each group has its own watch. */
    bool may_be_relayed; /* The node lacked a group while the watch was opened. */
    bool has_begun;      /* Each part has had a position. */
    bool reads_first;    /* It starts at the token of a page. */
    bool is_consistent, is_poller;
    bool is_owed;        /* A mark must follow. */
    bool sends_mark_now; /* In its latest request. */
    bool awaits_target;  /* The poll has ended, and its next mark is the target. */
    uint32_t mark_ms;
    uint32_t torn_from, torn_to; /* Not 0: its request is between a handoff's sides. */
    uint64_t asked_us; /* When it sent the mark_now that is unanswered, or 0. */
    uint8_t target[SIM_TOKEN_BYTES];
    size_t target_len;
    uint32_t part; /* The group whose part is being opened. */
    struct watcher_part parts[SIM_GROUPS_MAX];
    uint64_t revs[SIM_GROUPS_MAX]; /* Told up to these; 0: not a group of it. */
    uint8_t pos[SIM_TOKEN_BYTES];
    size_t pos_len;
    bool sends_layout;
    bool has_map; /* The client's copy of the cluster map: */
    uint64_t epoch, layout;
    bool groups[SIM_GROUPS_MAX];
    struct marks marks;
    struct split split;
};

/* ---- asking ---- */

static void draw_marks(const struct sim *s, struct sim_client *c, struct watcher *w)
{
    const struct node *n = s->nodes[c->node].node;

    w->reads_first = w->what != WATCHER_KEY && ask_chance(c, 4);
    w->is_consistent = n != NULL && n->map_known && ask_chance(c, 2);
    w->coalesces = n != NULL && n->map_known && ask_chance(c, 2);
    w->is_poller = w->is_consistent && ask_chance(c, 3);
    if (w->is_consistent && ask_chance(c, 4)) {
        w->mark_ms = (uint32_t)prng_between(&c->prng, 1, WATCHER_MARK_MS_MAX);
    }
}

/* Keys that the other kinds use: of one, of a bank, of a family, all. */
static void draw_what(struct sim *s, struct sim_client *c, struct watcher *w)
{
    uint32_t key = (uint32_t)prng_below(&c->prng, s->swarm.keys);
    uint32_t bank = (uint32_t)prng_below(&c->prng, BANK_COUNT);
    uint64_t dice = prng_below(&c->prng, w->one_slot ? 5 : 12);

    memset(w, 0, offsetof(struct watcher, revs));
    w->prev = ask_chance(c, 2);
    w->only = ask_chance(c, 4) ? ask_chance(c, 2) ? RPC_ONLY_PUT : RPC_ONLY_DEL : 0;
    w->what = WATCHER_PREFIX;
    if (dice < 2) {
        w->what = WATCHER_KEY;
        (void)ask_key_name(key, w->begin);
    } else if (dice < 4) {
        snprintf(w->begin, sizeof w->begin, "{bank%u}", bank);
    } else if (dice < 5) {
        w->what = WATCHER_RANGE;
        (void)bank_account(bank, 0, w->begin);
        (void)bank_account(bank, 2, w->end);
    } else if (dice < 6) {
        w->what = WATCHER_RANGE;
        (void)ask_key_name(key, w->begin);
        snprintf(w->end, sizeof w->end, "l");
    } else if (dice < 7) {
        snprintf(w->begin, sizeof w->begin, "key-");
    } else if (dice < (s->crossers != NULL ? 10 : 8)) {
        snprintf(w->begin, sizeof w->begin, "x-account-");
    }
    w->is_wide = dice >= 5;
    w->in_parts = w->is_wide && s->shards != NULL && ask_chance(c, 2);
    if (!w->in_parts) {
        draw_marks(s, c, w);
    }
}

static struct marks_view view_of(const struct sim *s, const struct watcher *w)
{
    struct marks_view v = {.is_wide = w->is_wide, .only = w->only, .at_us = s->now_us};
    size_t len = strlen(w->begin);

    memcpy(v.begin, w->begin, sizeof v.begin);
    memcpy(v.end, w->what == WATCHER_RANGE ? w->end : w->begin, sizeof v.end);
    if (w->what == WATCHER_KEY) {
        v.end[len] = 1; /* No key has a zero byte. */
    } else if (w->what == WATCHER_PREFIX && len > 0) {
        v.end[len - 1]++;
    }
    memcpy(v.revs, w->revs, sizeof v.revs);
    return v;
}

/* Does each part have a position? */
static bool is_placed(const struct watcher *w)
{
    bool all = true;

    for (uint32_t g = 1; g < SIM_GROUPS_MAX; g++) {
        all = all && (!w->groups[g] || w->revs[g] != 0);
    }
    return all;
}

/* An old client keeps one map for a whole watch, and often for longer. A new client
 * rebuilds its parts for each new layout, or starts over if they had no position. */
static void map_fetch(struct sim *s, struct sim_client *c, struct watcher *w)
{
    const struct node *n = s->nodes[c->node].node;
    bool has_same = true;

    if (n == NULL || !n->map_known || n->map.epoch < w->epoch ||
        (!w->sends_layout && w->has_map && (w->resumes || !ask_chance(c, 4)))) {
        return;
    }
    for (uint32_t g = 1; g < SIM_GROUPS_MAX; g++) {
        has_same &= w->groups[g] == (map_group_find(&n->map, (uint16_t)g) != NULL);
    }
    if (w->has_map && has_same && n->map.layout == w->layout) {
        return;
    }
    w->resumes = w->resumes && (!w->in_parts || w->has_begun);
    w->has_map = true;
    w->epoch = n->map.epoch;
    w->layout = n->map.layout;
    memset(w->parts, 0, sizeof w->parts);
    for (uint32_t g = 1; g < SIM_GROUPS_MAX; g++) {
        w->groups[g] = map_group_find(&n->map, (uint16_t)g) != NULL;
    }
}

/* Returns a group of the connected node whose part can be opened, or 0. */
static uint32_t part_next(struct sim *s, struct sim_client *c, const struct watcher *w)
{
    const struct node *n = s->nodes[c->node].node;
    uint32_t first = (uint32_t)prng_below(&c->prng, s->last_group);

    for (uint32_t i = 0; n != NULL && i < s->last_group; i++) {
        uint32_t g = 1 + (first + i) % s->last_group;

        if (w->groups[g] && w->parts[g].conn != c->conn && node_group(n, g) != NULL &&
            (w->has_begun || w->revs[g] == 0)) {
            return g;
        }
    }
    return 0;
}

/* A new client sends its merged position, and an old one that of the part alone. */
static void part_ask(struct watcher *w, struct rpc_options *o,
                     uint8_t room[KV_TOKEN_BYTES_MAX])
{
    uint64_t revs[SIM_GROUPS_MAX] = {0};

    o->group = w->part;
    o->has |= RPC_OPT_BIT(RPC_OPT_group);
    if (!w->has_begun) {
        return;
    }
    for (uint32_t g = 1; g < SIM_GROUPS_MAX; g++) {
        revs[g] = w->sends_layout || g == w->part ? w->revs[g] : 0;
    }
    o->pos = kv_bytes(room, token_pack(token_cluster(kv_bytes(w->pos, w->pos_len)),
                                       revs, SIM_GROUPS_MAX, room));
    o->has |= RPC_OPT_BIT(RPC_OPT_pos);
}

static bool node_lacks_group(const struct sim *s, const struct sim_client *c)
{
    const struct node *n = s->nodes[c->node].node;
    bool lacks = n == NULL;

    for (uint32_t i = 0; !lacks && i < n->map.groups_count; i++) {
        group_id id = n->map.groups[i].id;

        lacks = id != NODE_META_GROUP && node_replica_on(n, id, c->node) == 0;
    }
    return lacks;
}

/* The first page of a read. Later pages lie between its token and a later mark. */
static bool ask_page(struct sim *s, struct sim_client *c, const struct watcher *w,
                     struct buf *b)
{
    struct marks_view keys = view_of(s, w);
    struct rpc_request q;

    ask_begin(s, c, &q, RPC_KV_RANGE, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    c->is_range = false; /* Not of shared keys. */
    q.begin = kv_bytes_str(keys.begin);
    q.end = kv_bytes_str(keys.end);
    q.options.limit = 1;
    q.options.has |= RPC_OPT(limit) | RPC_OPT(token);
    ask_send(s, c, &q, b);
    return true;
}

/* Moves the position back in the source of the latest handoff that it has passed, as in
 * a session token. A node must refuse that, unless one of the groups is retired. */
static void pos_tear(const struct sim *s, struct watcher *w, struct rpc_options *o,
                     uint8_t room[KV_TOKEN_BYTES_MAX])
{
    uint64_t revs[KV_GROUPS_MAX] = {0};

    (void)token_raise(o->pos, revs);
    for (uint32_t i = shards_handoffs_count(s); w->is_wide && i > 0; i--) {
        const struct shards_handoff *h = &s->shards->handoffs[i - 1];

        if (h->acquired_rev != 0 && revs[h->to] >= h->acquired_rev &&
            !shards_is_retired(s, h->from) && !shards_is_retired(s, h->to)) {
            revs[h->from] = h->released_rev - 1;
            o->pos = kv_bytes(
                room, token_pack(token_cluster(o->pos), revs, SIM_GROUPS_MAX, room));
            w->torn_from = h->from;
            w->torn_to = h->to;
            return;
        }
    }
}

static void marks_ask(struct sim_client *c, struct watcher *w, struct rpc_options *o,
                      uint8_t room[KV_TOKEN_BYTES_MAX])
{
    bool is_unmarked = w->is_poller && w->is_owed;

    w->awaits_target = false;
    w->sends_mark_now = ask_chance(c, is_unmarked ? 8 : 2);
    if (is_unmarked) {
        o->pos = kv_bytes(room, token_unmarked_make(
                                    o->pos, kv_bytes(w->target, w->target_len), room));
    }
    o->consistent = true;
    o->mark_now = w->sends_mark_now;
    o->mark_ms = w->mark_ms;
    o->has |= RPC_OPT(consistent) | RPC_OPT(mark_now) | RPC_OPT(mark_ms);
}

static bool ask_watch(struct sim *s, struct sim_client *c, struct watcher *w,
                      struct buf *b)
{
    uint8_t room[KV_TOKEN_BYTES_MAX];
    struct rpc_request q;

    if (s->shards != NULL) {
        map_fetch(s, c, w);
    }
    if (!w->resumes) {
        draw_what(s, c, w);
        memset(w->revs, 0, sizeof w->revs);
    }
    if (!w->resumes && w->reads_first) {
        return ask_page(s, c, w, b);
    }
    w->part = w->in_parts && w->has_map ? part_next(s, c, w) : 0;
    if (w->in_parts && w->part == 0) { /* Other nodes may have the other groups. */
        w->conn = c->conn;
        w->moves_on = ask_chance(c, 16);
        w->resumes = w->resumes && !ask_chance(c, 64);
        c->asking = &kind_plain;
        return kind_plain.choose(s, c, b);
    }
    w->may_be_relayed = !w->in_parts && (node_lacks_group(s, c) || w->is_consistent);
    ask_begin(s, c, &q, RPC_KV_WATCH, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    if (w->what == WATCHER_RANGE) {
        q.is_range = true;
        q.begin = kv_bytes_str(w->begin);
        q.end = kv_bytes_str(w->end);
    } else {
        q.key = kv_bytes_str(w->begin);
    }
    q.options.prefix = w->what == WATCHER_PREFIX;
    q.options.prev = w->prev;
    q.options.only = w->only;
    q.options.coalesce = w->coalesces;
    q.options.has |= (q.options.prefix ? RPC_OPT_BIT(RPC_OPT_prefix) : 0) |
                     (w->prev ? RPC_OPT_BIT(RPC_OPT_prev) : 0) |
                     (w->coalesces ? RPC_OPT(coalesce) : 0) |
                     (w->only != 0 ? RPC_OPT_BIT(RPC_OPT_only) : 0);
    if (w->sends_layout && w->is_wide) {
        q.options.layout = w->layout;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_layout);
    }
    if (w->in_parts) {
        part_ask(w, &q.options, room);
    } else if (w->resumes) {
        q.options.pos = kv_bytes(w->pos, w->pos_len);
        q.options.has |= RPC_OPT_BIT(RPC_OPT_pos);
        s->counts.watch_resumed++;
    }
    w->torn_from = 0;
    if (w->resumes && !w->in_parts && !w->is_poller && ask_chance(c, 3)) {
        pos_tear(s, w, &q.options, room);
    }
    if (w->is_consistent) {
        marks_ask(c, w, &q.options, room);
    }
    ask_send(s, c, &q, b);
    return true;
}

static bool ask_unwatch(struct sim *s, struct sim_client *c, const struct watcher *w,
                        struct buf *b)
{
    struct rpc_request q;

    ask_begin(s, c, &q, RPC_KV_UNWATCH, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    q.watch = w->id;
    ask_send(s, c, &q, b);
    return true;
}

static bool watcher_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct watcher *w = c->own;
    uint64_t dice = prng_below(&c->prng, 100);

    if (s->now_us < c->deaf_until_us) {
        return false;
    }
    w->open = w->open && w->conn == c->conn;
    w->moves_on = w->moves_on && w->conn == c->conn;
    if (w->moves_on || (w->open && dice < 4)) {
        w->moves_on = false;
        w->open = false;
        c->wake_us = w->is_poller ? s->now_us : 0;
        client_hang_up(s, c);
        return false;
    }
    if (!w->open && (dice < 70 || w->in_parts)) {
        return ask_watch(s, c, w, b);
    }
    if (w->open && dice < 8) {
        return ask_unwatch(s, c, w, b);
    }
    if (w->open && dice < 20) {
        /* A watch must be active at many handoffs, and at many marks. */
        uint32_t most_ms =
            WATCHER_DEAF_MS_MAX / (w->is_consistent && !ask_chance(c, 32) ? 64u
                                   : s->shards != NULL                    ? 8u
                                                                          : 1u);

        c->deaf_until_us = s->now_us + 1000 * prng_below(&c->prng, most_ms);
        return false;
    }
    c->asking = &kind_plain; /* Some client has to change something. */
    return kind_plain.choose(s, c, b);
}

/* ---- what must have been told ---- */

static bool is_asked_for(const struct watcher *w, const struct history_change *h)
{
    struct kv_bytes begin = kv_bytes_str(w->begin);

    if (w->only != 0 && (w->only == RPC_ONLY_PUT) != (h->cause == HISTORY_PUT)) {
        return false;
    }
    switch (w->what) {
    case WATCHER_KEY:
        return kv_bytes_equal(h->key, begin);
    case WATCHER_PREFIX:
        return h->key.len >= begin.len &&
               memcmp(h->key.data, begin.data, begin.len) == 0;
    case WATCHER_RANGE:
        break;
    }
    return kv_bytes_compare(begin, h->key) <= 0 &&
           kv_bytes_compare(h->key, kv_bytes_str(w->end)) < 0;
}

static bool is_same(const struct watcher *w, const struct rpc_event *e, uint64_t rev,
                    const struct history_change *h)
{
    static const enum rpc_event_type types[] = {
        [HISTORY_PUT] = RPC_EVENT_PUT,
        [HISTORY_DEL] = RPC_EVENT_DEL,
        [HISTORY_EXPIRE] = RPC_EVENT_EXPIRE,
        [HISTORY_DELRANGE] = RPC_EVENT_DELRANGE,
    };

    return e->type == types[h->cause] && e->rev == rev &&
           kv_bytes_equal(e->key, h->key) &&
           e->has_value == (h->cause == HISTORY_PUT) &&
           (!e->has_value || kv_bytes_equal(e->value, h->value)) &&
           e->has_prev == (w->prev && h->has_prev) &&
           (!e->has_prev || kv_bytes_equal(e->prev, h->prev));
}

/* How far the events of a notification have been found in the truth. Those of several
 * groups may alternate. */
struct heard {
    const struct rpc_event *events;
    uint32_t count, found_count;
    uint32_t at;                     /* After the last event of the current group. */
    uint64_t before[SIM_GROUPS_MAX]; /* The position before the notification. */
    bool has_acquired;               /* The position has passed an ACQUIRE. */
    bool is_unclear;                 /* A revision is not known. */
    uint32_t part; /* The only group of the position that counts; 0: all do. */
    bool is_end;   /* The watch ends with this position. */
};

static void missed(struct sim *s, const struct sim_client *c, uint32_t group,
                   uint64_t rev, struct kv_bytes key)
{
    judge_fail(&s->judge, JUDGE_WATCHES,
               "node %u: client %u is to be past revision %" PRIu64
               " of group %u and received no event for %.*s",
               c->node, c->number, rev, group, (int)key.len, (const char *)key.data);
}

/* A group that is new to the position may have changes from before the watch began. */
static void judge_rev(struct sim *s, struct sim_client *c, struct heard *h,
                      uint32_t group, uint64_t rev)
{
    const struct watcher *w = c->own;
    struct history_change change;
    struct kv_bytes changes;

    if (!truth_find(s, group, rev, &changes)) {
        h->is_unclear = true;
        return;
    }
    while (!h->is_unclear && history_take(&changes, &change)) {
        bool is_found = false;
        uint32_t at = h->at;

        if (!is_asked_for(w, &change) ||
            (w->revs[group] == 0 &&
             rev <= shards_reached(s, h->before, slot_of(change.key)))) {
            continue;
        }
        while (!is_found && h->at < h->count) {
            is_found = is_same(w, &h->events[h->at++], rev, &change);
        }
        if (!is_found && w->coalesces && !w->prev &&
            split_has_later(&w->split, change.key, rev)) {
            s->counts.watch_omitted++;
            h->at = at;
            continue;
        }
        if (!is_found) {
            missed(s, c, group, rev, change.key);
            return;
        }
        h->found_count++;
    }
}

/* The events of a slot are in order, also if they come from several groups. */
static void judge_slots(struct sim *s, const struct sim_client *c,
                        const struct heard *h)
{
    for (uint32_t i = 0; i < h->count; i++) {
        for (uint32_t k = 0; k < i; k++) {
            struct rpc_event earlier = h->events[k], later = h->events[i];

            if (earlier.rev > later.rev && slot_of(earlier.key) == slot_of(later.key)) {
                judge_fail(&s->judge, JUDGE_WATCHES,
                           "node %u: client %u received revision %" PRIu64
                           " of a slot before revision %" PRIu64,
                           c->node, c->number, earlier.rev, later.rev);
            }
        }
    }
}

/* The position has passed a handoff, so earlier owners have nothing left to tell. */
static void judge_handoff(struct sim *s, const struct sim_client *c,
                          const uint64_t before[SIM_GROUPS_MAX])
{
    const struct watcher *w = c->own;
    struct history_change change;
    struct kv_bytes changes;

    s->counts.watch_handoffs++;
    for (uint32_t g = 1; g <= s->last_group; g++) {
        for (raft_index i = shards_index(s, g, w->revs[g]) + 1; i <= s->truth[g].newest;
             i++) {
            uint64_t rev = shards_rev(s, g, i);
            bool is_known = truth_find(s, g, rev, &changes);

            while (is_known && history_take(&changes, &change)) {
                if (is_asked_for(w, &change) &&
                    rev > shards_reached(s, before, slot_of(change.key)) &&
                    rev <= shards_reached(s, w->revs, slot_of(change.key))) {
                    missed(s, c, g, rev, change.key);
                }
            }
        }
    }
}

/* Moves the position of one group forward. */
static void judge_group(struct sim *s, struct sim_client *c, struct heard *h,
                        uint32_t group, uint64_t to)
{
    struct watcher *w = c->own;

    h->at = 0;
    if (w->revs[group] == 0 && (s->shards == NULL || !w->has_begun)) {
        w->revs[group] = to; /* The watch begins here. */
        return;
    }
    for (uint64_t rev = truth_rev_after(s, group, w->revs[group]);
         rev <= to && !sim_failed(s); rev = truth_rev_after(s, group, rev)) {
        judge_rev(s, c, h, group, rev);
    }
    for (uint32_t i = 0; i < shards_handoffs_count(s); i++) {
        const struct shards_handoff *o = &s->shards->handoffs[i];

        h->has_acquired |=
            o->to == group && w->revs[group] < o->acquired_rev && o->acquired_rev <= to;
    }
    w->revs[group] = to;
}

/* A watch that goes on after a RELEASE must include the destination. A new client adds
 * the part for it when it has the new map. */
static void judge_groups(struct sim *s, const struct sim_client *c)
{
    const struct watcher *w = c->own;

    if (!w->is_wide || !w->has_begun || w->may_be_relayed ||
        (w->in_parts && w->sends_layout)) {
        return;
    }
    for (uint32_t i = 0; i < shards_handoffs_count(s); i++) {
        const struct shards_handoff *o = &s->shards->handoffs[i];

        if (w->revs[o->from] >= o->released_rev && w->revs[o->to] == 0 &&
            !shards_is_retired(s, o->to)) {
            judge_fail(&s->judge, JUDGE_WATCHES,
                       "node %u: the watch of client %u omits group %u, which has "
                       "slots of group %u",
                       c->node, c->number, o->to, o->from);
        }
    }
}

/* A position with what was told before it. */
static void judge_pos(struct sim *s, struct sim_client *c, struct heard *h,
                      struct kv_bytes pos)
{
    struct watcher *w = c->own;

    if (!token_is_valid(pos, 0) || pos.len == 0 || pos.len > sizeof w->pos) {
        sim_fail(s, "node %u: a watch position is not a valid token", c->node);
        return;
    }
    memcpy(h->before, w->revs, sizeof h->before);
    for (uint32_t g = 1; g < SIM_GROUPS_MAX && !sim_failed(s); g++) {
        uint64_t to = token_rev(pos, g);

        if ((h->part != 0 && g != h->part) || (to == 0 && s->shards != NULL)) {
            continue; /* A position may drop a group whose slots have moved. */
        }
        if (to < w->revs[g]) {
            judge_fail(&s->judge, JUDGE_WATCHES,
                       "node %u: client %u is put back from %" PRIu64 " to %" PRIu64
                       " in group %u",
                       c->node, c->number, w->revs[g], to, g);
        }
        judge_group(s, c, h, g, to);
    }
    if (h->has_acquired && w->has_begun) {
        judge_handoff(s, c, h->before);
        judge_slots(s, c, h);
    }
    w->has_begun = w->has_begun || !w->in_parts || is_placed(w);
    if (!h->is_end || w->in_parts) { /* Resuming adds the groups that it lacks. */
        judge_groups(s, c);
    }
    s->counts.watch_unclear += h->is_unclear;
    if (h->found_count < h->count && !h->is_unclear) {
        judge_fail(&s->judge, JUDGE_WATCHES,
                   "node %u: client %u received %u events, but its position has passed "
                   "only %u changes",
                   c->node, c->number, h->count, h->found_count);
    }
    memcpy(w->pos, pos.data, pos.len);
    w->pos_len = pos.len;
}

/* Has the node really dropped what lies behind the position? Floors only rise while its
 * process lives. A watch that is under way also ends when its replica takes over a
 * snapshot of just what it has told (ends). */
static bool is_dropped(const struct node *n, const struct watcher *w, bool ends)
{
    for (uint32_t g = 1; n != NULL && g < SIM_GROUPS_MAX; g++) {
        struct group *group = w->revs[g] == 0 ? NULL : node_group(n, g);

        if (group != NULL &&
            history_floor(group_history(group), w->prev) >= w->revs[g] + !ends) {
            return true;
        }
    }
    return n == NULL;
}

/* Does a handoff of the watch's slots lie after its position? */
static bool is_before_handoff(const struct sim *s, const struct watcher *w)
{
    uint32_t slot = slot_of(kv_bytes_str(w->begin));

    for (uint32_t i = 0; i < shards_handoffs_count(s); i++) {
        const struct shards_handoff *o = &s->shards->handoffs[i];
        bool is_before = w->is_wide ? (w->revs[o->from] != 0 &&
                                       w->revs[o->from] < o->released_rev) ||
                                          w->revs[o->to] < o->acquired_rev
                                    : shards_has(o->slots, slot) &&
                                          shards_reached(s, w->revs, slot) <
                                              KV_MAX(o->released_rev, o->acquired_rev);

        if (is_before) {
            return true;
        }
    }
    return false;
}

static void judge_dropped(struct sim *s, const struct sim_client *c, int error,
                          bool ends)
{
    const struct watcher *w = c->own;
    bool has_reason =
        is_dropped(s->nodes[c->node].node, w, ends) || is_before_handoff(s, w);

    for (uint32_t node = 1; w->may_be_relayed && node <= s->swarm.nodes; node++) {
        has_reason = has_reason || is_dropped(s->nodes[node].node, w, true);
    }
    if (!has_reason) {
        judge_fail(
            &s->judge, JUDGE_WATCHES,
            "node %u: %s for client %u, although the node has all changes after its "
            "position",
            c->node, kv_err_word(error), c->number);
    }
}

/* ---- hearing ---- */

static void watcher_ended(struct sim *s, struct sim_client *c,
                          const struct rpc_event *e)
{
    struct watcher *w = c->own;
    const char *text = (const char *)e->value.data;
    int error = kv_err_from_word(text, strcspn(text, " "));

    w->open = false;
    w->moves_on = ask_chance(c, w->in_parts ? 8 : 2);
    if (s->shards != NULL && ask_chance(c, 3)) { /* It resumes some handoffs later. */
        c->deaf_until_us = s->now_us + 1000 * prng_below(&c->prng, WATCHER_AWAY_MS_MAX);
    }
    s->counts.watch_overflow += error == KV_EOVERFLOW;
    s->counts.watch_replaced += error == KV_ECOMPACTED;
    s->counts.watch_cut_off += error == KV_ENOLEADER;
    if (error == KV_EOVERFLOW || error == KV_ECOMPACTED) {
        judge_dropped(s, c, error, true);
    } else if (error != KV_ENOLEADER) {
        sim_fail(s, "node %u: a watch ended with %.*s", c->node, (int)e->value.len,
                 text);
    }
}

static void watcher_marked(struct sim *s, struct sim_client *c, struct kv_bytes pos)
{
    struct watcher *w = c->own;
    struct marks_view mark = view_of(s, w);

    if (!w->is_consistent) {
        sim_fail(s, "node %u sent a mark to a watch that is not consistent", c->node);
    }
    marks_add(s, c, &w->marks, &mark, w->asked_us);
    s->counts.marks_at_target +=
        kv_bytes_equal(pos, kv_bytes(w->target, w->target_len));
    w->is_owed = false;
    w->asked_us = w->target_len = 0;
}

static void watcher_notice(struct sim *s, struct sim_client *c, struct kv_bytes message)
{
    struct watcher *w = c->own;
    struct rpc_events events;
    struct rpc_event first;
    struct heard h = {0};

    if (rpc_events_decode(&c->decoder, message, &events) != 0 ||
        events.events.count == 0) {
        sim_fail(s, "node %u sent an invalid notification", c->node);
        return;
    }
    for (uint32_t g = 1; w->in_parts && g < SIM_GROUPS_MAX; g++) {
        h.part =
            w->parts[g].conn == c->conn && w->parts[g].id == events.watch ? g : h.part;
    }
    rpc_event_get(&events, 0, &first);
    if (w->awaits_target && w->conn == c->conn && events.watch == w->id &&
        first.type == RPC_EVENT_MARK) {
        KV_ASSERT(events.pos.len <= sizeof w->target);
        memcpy(w->target, events.pos.data, events.pos.len);
        w->target_len = events.pos.len;
        w->awaits_target = false;
    }
    if (h.part == 0 && (!w->open || w->conn != c->conn || events.watch != w->id)) {
        return; /* Of a watch that it has ended meanwhile. */
    }
    split_add(s, &w->split, &events);
    if (w->split.whole_count < w->split.count && first.type != RPC_EVENT_END) {
        s->counts.watch_splits++;
        if (!rpc_event_is_change(first.type) || step_size(UINT32_MAX) == UINT32_MAX) {
            judge_fail(&s->judge, JUDGE_WATCHES,
                       "node %u: client %u received only a part of a revision", c->node,
                       c->number);
        }
        return;
    }
    h.events = w->split.events;
    h.count = w->split.whole_count;
    w->is_owed = h.count > 0 ? w->is_consistent : w->is_owed;
    s->counts.watch_events += h.count;
    s->counts.watch_progress += first.type == RPC_EVENT_PROGRESS;
    h.is_end = first.type == RPC_EVENT_END;
    judge_pos(s, c, &h, events.pos);
    split_clear(&w->split);
    if (first.type == RPC_EVENT_END) {
        w->parts[h.part].conn = 0;
        watcher_ended(s, c, &first);
    } else if (first.type == RPC_EVENT_MARK) {
        watcher_marked(s, c, events.pos);
    }
    if (w->is_poller && w->open && first.type != RPC_EVENT_PROGRESS) {
        w->open = false;
        w->moves_on = true;
        w->awaits_target = w->is_owed;
    }
}

static void watcher_refused(struct sim *s, struct sim_client *c, int error)
{
    struct watcher *w = c->own;

    w->moves_on = error != KV_EBUSY && (!w->in_parts || ask_chance(c, 4));
    w->conn = c->conn;
    if (error == KV_ECOMPACTED) {
        s->counts.watch_compacted++;
        judge_dropped(s, c, error, false);
        w->resumes = !ask_chance(c, 4); /* Another node may keep it. */
    } else if (error == KV_EBADREQUEST) {
        s->counts.watch_no_replica++;
        w->resumes = false;
        w->one_slot = s->shards == NULL || ask_chance(c, 2);
    }
}

static void torn_answer(struct sim *s, struct sim_client *c, int error)
{
    struct watcher *w = c->own;

    if (error == 0 && !shards_is_retired(s, w->torn_from) &&
        !shards_is_retired(s, w->torn_to)) {
        judge_fail(&s->judge, JUDGE_WATCHES,
                   "node %u accepts a position of client %u that is past ACQUIRE in "
                   "group %u and before RELEASE in group %u",
                   c->node, c->number, w->torn_to, w->torn_from);
    }
    w->moves_on = error == 0;
    w->conn = c->conn;
    ask_finish(s, c, error == 0 ? LINEAR_OK : ask_outcome(error), error);
}

static void watcher_answer(struct sim *s, struct sim_client *c,
                           const struct rpc_reply *r)
{
    struct watcher *w = c->own;
    struct heard nothing = {.part = w->part};

    if (c->method == RPC_KV_WATCH && w->torn_from != 0) {
        torn_answer(s, c, r->error);
        return;
    }
    w->may_be_relayed |=
        c->method == RPC_KV_WATCH && !w->in_parts && node_lacks_group(s, c);
    if (r->error != 0) {
        if (c->method == RPC_KV_WATCH) {
            watcher_refused(s, c, r->error);
        }
        ask_finish(s, c, ask_outcome(r->error), r->error);
        return;
    }
    if (c->method == RPC_KV_UNWATCH) {
        w->open = false;
        ask_finish(s, c, LINEAR_OK, 0);
        return;
    }
    if (c->method == RPC_KV_RANGE) {
        judge_pos(s, c, &nothing, r->token);
        w->resumes = true;
        s->counts.watch_from_pages++;
        ask_finish(s, c, LINEAR_OK, 0);
        return;
    }
    judge_pos(s, c, &nothing, r->pos);
    split_clear(&w->split);
    w->is_owed = w->sends_mark_now || (w->is_owed && w->is_poller);
    w->asked_us = w->sends_mark_now ? c->op.call_us : w->is_owed ? w->asked_us : 0;
    w->target_len = w->sends_mark_now ? 0 : w->target_len;
    if (w->in_parts) {
        w->parts[w->part] = (struct watcher_part){c->conn, r->watch};
        c->wake_us = s->now_us; /* The next part follows at once. */
        s->counts.watch_parts++;
    }
    w->open = !w->in_parts;
    w->resumes = true;
    w->conn = c->conn;
    w->id = r->watch;
    s->counts.watch_opened++;
    ask_finish(s, c, LINEAR_OK, 0);
}

/* ---- life ---- */

static void watcher_open(struct sim *s, struct sim_client *c)
{
    struct watcher *w = kv_mem_zalloc(sizeof *w);

    KV_ASSERT(w != NULL);
    w->sends_layout = s->shards != NULL && ask_chance(c, 2);
    c->own = w;
}

static void watcher_close(struct sim *s, struct sim_client *c)
{
    struct watcher *w = c->own;

    (void)s;
    marks_close(&w->marks);
    split_clear(&w->split);
}

/* A snapshot needs all groups, and one request for each. */
static bool marks_are_possible(const struct sim *s, const struct peace *p)
{
    bool are_possible = s->swarm.f.limit_requests == 0 && !shards_have_job(s);

    for (uint32_t g = 0; g <= s->last_group; g++) {
        are_possible =
            are_possible && (shards_is_retired(s, g) || peace_lives(s, p, g));
    }
    return are_possible;
}

bool watchers_are_served(struct sim *s, struct peace *p)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        const struct sim_client *c = &s->clients[i];
        const struct watcher *w = c->own;
        struct marks_view view;

        if (c->kind != &kind_watch || !w->open || w->conn != c->conn ||
            !p->core[c->node] || !marks_are_possible(s, p)) {
            continue;
        }
        view = view_of(s, w);
        if (w->is_owed || marks_omit_change(s, &view)) {
            snprintf(p->why, sizeof p->why, "node %u owes client %u %s", c->node, i,
                     w->is_owed ? "a mark" : "an event");
            s->counts.marks_awaited += w->is_owed;
            return false;
        }
    }
    return true;
}

/* The first watcher checks the truth for all. */
static void watcher_check(struct sim *s, struct sim_client *c, const struct peace *p)
{
    const struct watcher *w = c->own;

    marks_check_transactions(s, c, &w->marks);
    for (uint32_t i = 0; i < c->number; i++) {
        if (s->clients[i].kind == c->kind) {
            return;
        }
    }
    truth_check(s, p);
}

uint64_t watcher_queued(const struct sim *s, uint64_t conn)
{
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        const struct sim_client *c = &s->clients[i];

        if (c->conn == conn && s->now_us < c->deaf_until_us) {
            return WATCHER_QUEUED_BYTES;
        }
    }
    return 0;
}

const struct client_kind kind_watch = {.open = watcher_open,
                                       .close = watcher_close,
                                       .choose = watcher_choose,
                                       .answer = watcher_answer,
                                       .notice = watcher_notice,
                                       .check = watcher_check};
