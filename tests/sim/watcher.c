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
 */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/event.h"
#include "rpc/slot.h"
#include "server/group/group.h"
#include "server/apply/history.h"
#include "tests/sim/ask.h"
#include "tests/sim/bank.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"
#include "tests/sim/truth.h"

enum {
    WATCHER_DEAF_MS_MAX = 8000,
    WATCHER_AWAY_MS_MAX = 1500,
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
    bool prev;
    uint8_t only;
    bool is_wide;        /* Its keys may be in any slot, */
    bool in_parts;       /* and each group has its own watch. */
    bool may_be_relayed; /* The node lacked a group while the watch was opened. */
    bool has_begun;      /* Each part has had a position. */
    uint32_t part;       /* The group whose part is being opened. */
    struct watcher_part parts[SIM_GROUPS_MAX];
    uint64_t revs[SIM_GROUPS_MAX]; /* Told up to these; 0: not a group of it. */
    uint8_t pos[SIM_TOKEN_BYTES];
    size_t pos_len;
    bool sends_layout;
    bool has_map; /* The client's copy of the cluster map: */
    uint64_t epoch, layout;
    bool groups[SIM_GROUPS_MAX];
};

/* ---- asking ---- */

/* Keys that the other kinds use: of one, of a bank, of a family, all. */
static void draw_what(struct sim *s, struct sim_client *c, struct watcher *w)
{
    uint32_t key = (uint32_t)prng_below(&c->prng, s->swarm.keys);
    uint32_t bank = (uint32_t)prng_below(&c->prng, BANK_COUNT);
    uint64_t dice = prng_below(&c->prng, w->one_slot ? 5 : 10);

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
    }
    w->is_wide = dice >= 5;
    w->in_parts = w->is_wide && s->shards != NULL && ask_chance(c, 2);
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
    w->part = w->in_parts && w->has_map ? part_next(s, c, w) : 0;
    if (w->in_parts && w->part == 0) { /* Other nodes may have the other groups. */
        w->conn = c->conn;
        w->moves_on = ask_chance(c, 16);
        w->resumes = w->resumes && !ask_chance(c, 64);
        c->asking = &kind_plain;
        return kind_plain.choose(s, c, b);
    }
    w->may_be_relayed = !w->in_parts && node_lacks_group(s, c);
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
    q.options.has |= (q.options.prefix ? RPC_OPT_BIT(RPC_OPT_prefix) : 0) |
                     (w->prev ? RPC_OPT_BIT(RPC_OPT_prev) : 0) |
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
        /* Where slots move, a watch must be active at many handoffs. */
        uint32_t most_ms = WATCHER_DEAF_MS_MAX / (s->shards == NULL ? 1u : 8u);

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

/* How far the events of a notification have been found in the truth. */
struct heard {
    const struct rpc_events *events; /* NULL: there are none. */
    uint32_t count, at;
    bool is_unclear; /* A revision is not known. */
    uint32_t part;   /* The only group of the position that counts; 0: all do. */
    bool is_end;     /* The watch ends with this position. */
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
        struct rpc_event e;

        if (!is_asked_for(w, &change) ||
            (w->revs[group] == 0 &&
             rev <= shards_reached(s, w->revs, slot_of(change.key)))) {
            continue;
        }
        if (h->at < h->count) {
            rpc_event_get(h->events, h->at, &e);
        }
        if (h->at == h->count || !is_same(w, &e, rev, &change)) {
            missed(s, c, group, rev, change.key);
            return;
        }
        h->at++;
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
    bool is_new = w->revs[group] == 0, has_acquired = false;
    uint64_t before[SIM_GROUPS_MAX];

    if (is_new && (s->shards == NULL || !w->has_begun)) {
        w->revs[group] = to; /* The watch begins here. */
        return;
    }
    for (uint64_t rev = truth_rev_after(s, group, w->revs[group]);
         rev <= to && !sim_failed(s); rev = truth_rev_after(s, group, rev)) {
        judge_rev(s, c, h, group, rev);
    }
    for (uint32_t i = 0; i < shards_handoffs_count(s); i++) {
        const struct shards_handoff *o = &s->shards->handoffs[i];

        has_acquired |=
            o->to == group && w->revs[group] < o->acquired_rev && o->acquired_rev <= to;
    }
    memcpy(before, w->revs, sizeof before);
    w->revs[group] = to;
    if (has_acquired && w->has_begun) {
        judge_handoff(s, c, before);
    }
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
    w->has_begun = w->has_begun || !w->in_parts || is_placed(w);
    if (!h->is_end || w->in_parts) { /* Resuming adds the groups that it lacks. */
        judge_groups(s, c);
    }
    s->counts.watch_unclear += h->is_unclear;
    if (h->at < h->count && !h->is_unclear && !sim_failed(s)) {
        struct rpc_event e;

        rpc_event_get(h->events, h->at, &e);
        judge_fail(&s->judge, JUDGE_WATCHES,
                   "node %u: client %u received an event for %.*s at revision %" PRIu64
                   ", which is unexpected or out of order",
                   c->node, c->number, (int)e.key.len, (const char *)e.key.data, e.rev);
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

static void watcher_notice(struct sim *s, struct sim_client *c, struct kv_bytes message)
{
    struct watcher *w = c->own;
    struct rpc_events events;
    struct rpc_event first;
    struct heard h = {.events = &events};

    if (rpc_events_decode(&c->decoder, message, &events) != 0 ||
        events.events.count == 0) {
        sim_fail(s, "node %u sent an invalid notification", c->node);
        return;
    }
    for (uint32_t g = 1; w->in_parts && g < SIM_GROUPS_MAX; g++) {
        h.part =
            w->parts[g].conn == c->conn && w->parts[g].id == events.watch ? g : h.part;
    }
    if (h.part == 0 && (!w->open || w->conn != c->conn || events.watch != w->id)) {
        return; /* Of a watch that it has ended meanwhile. */
    }
    rpc_event_get(&events, 0, &first);
    if (first.type != RPC_EVENT_PROGRESS && first.type != RPC_EVENT_END) {
        h.count = events.events.count;
        s->counts.watch_events += h.count;
    }
    s->counts.watch_marks += first.type == RPC_EVENT_PROGRESS;
    h.is_end = first.type == RPC_EVENT_END;
    judge_pos(s, c, &h, events.pos);
    if (first.type == RPC_EVENT_END) {
        w->parts[h.part].conn = 0;
        watcher_ended(s, c, &first);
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

static void watcher_answer(struct sim *s, struct sim_client *c,
                           const struct rpc_reply *r)
{
    struct watcher *w = c->own;
    struct heard nothing = {.part = w->part};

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
    judge_pos(s, c, &nothing, r->pos);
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

/* One for all. */
static void watcher_check(struct sim *s, struct sim_client *c, const struct peace *p)
{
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
                                       .choose = watcher_choose,
                                       .answer = watcher_answer,
                                       .notice = watcher_notice,
                                       .check = watcher_check};
