/* tests/sim/backup.c - clients that make backups repeatedly, for invariant 31.
 *
 * They use kvctl's merge code. kvctl has several connections, while a simulated client
 * has one and moves between nodes: its watch resumes from its position, and it also
 * reads pages while no watch is open. A finished backup must equal truth.h's state at
 * the backup's revisions, which must include all earlier commits.
 *
 * When one client requests a backup barrier, the other starts a cross-group transfer.
 * The accounts in a backup with a barrier must sum to 0.
 *
 * Unlike kvctl, they do not wait for a resharding job, so that only the barrier's check
 * of the layout stops a backup that spans a handoff. */
#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/backup/backup_merge.h"
#include "common/base/arena.h"
#include "tests/lib/bug.h"
#include "rpc/event.h"
#include "rpc/slot.h"
#include "server/apply/history.h"
#include "server/apply/number.h"
#include "server/redis/eval/object.h"
#include "tests/sim/ask.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"
#include "tests/sim/truth.h"

enum {
    SAVER_HELD_BYTES = 16 * 1024 * 1024,
    SAVER_ARENA_BYTES = 64 * 1024,
    SAVER_ACCOUNTS = 8,
    SAVER_MOVED = 4, /* Accounts per transfer. */
};

/* A watch on all groups. */
struct saver_watch {
    uint64_t conn; /* Connection of the last request. */
    uint64_t id;   /* Watch id there; 0 if that node does not serve it. */
};

struct saver {
    struct backup_merge merge;
    struct truth_key *keys; /* The last record of each key. */
    struct arena arena;     /* Holds their bytes. */
    uint32_t limit;         /* Keys per page. */
    uint32_t moves_of;      /* Changes node once in this many requests. */
    struct saver_watch watch;
    uint32_t cluster;
    uint64_t told[SIM_GROUPS_MAX]; /* Watch position; may lack groups. */
    /* Commit indexes when the revisions were requested. */
    raft_index least[SIM_GROUPS_MAX];
    uint64_t barrier_us;  /* Time of the planned barrier, or 0. */
    uint64_t transfer_us; /* Time of the planned transfer, or 0. */
    bool uses_barrier;    /* Revisions come from a barrier instead of a range read. */
    bool must_restart;    /* Must restart on another connection. */
    bool is_done;         /* Finished; kvctl's follow-up request is pending. */
    /* By node: a bit for each group whose pages it has supplied, until it has verified
     * them; and the ticket of its check. */
    uint8_t sources[SIM_NODES_MAX + 1][(SIM_GROUPS_MAX + 7) / 8];
    uint64_t tickets[SIM_NODES_MAX + 1];
    uint64_t begun_us;
    struct sim *sim;
    /* With the fault `groups`: the slot table when the backup began. */
    uint64_t layout;
    uint16_t slots[KV_SLOTS];
};

/* The group to which the backup assigns a key; 0 if it is not known. */
static uint32_t group_of(struct saver *v, struct kv_bytes key)
{
    uint32_t group =
        v->sim->shards != NULL ? v->slots[slot_of(key)] : kinds_group_of(v->sim, key);

    return group < SIM_GROUPS_MAX ? group : 0;
}

/* ---- records ---- */

static void line_write(struct saver *v, const struct backup_change *c)
{
    struct truth_key *k = truth_key_of(v->keys, c->key);

    KV_ASSERT(k->key.len > 0 || arena_copy(&v->arena, c->key, &k->key) == 0);
    KV_ASSERT(arena_copy(&v->arena, c->value, &k->value) == 0);
    k->is_there = !c->is_gone;
    k->rev = c->rev;
}

static void on_keep(void *ctx, const struct backup_change *c)
{
    struct saver *v = ctx;

    v->sim->counts.backup_changes++;
    line_write(v, c);
}

static void saver_begin(struct sim *s, struct sim_client *c)
{
    struct saver *v = c->own;

    backup_merge_close(&v->merge);
    backup_merge_init(&v->merge, SAVER_HELD_BYTES, on_keep, v);
    arena_reset(&v->arena);
    memset(v->keys, 0, TRUTH_KEYS * sizeof *v->keys);
    v->watch = (struct saver_watch){0};
    memset(v->told, 0, sizeof v->told);
    memset(v->sources, 0, sizeof v->sources);
    memset(v->tickets, 0, sizeof v->tickets);
    v->begun_us = s->now_us;
    v->limit = 1 + s->swarm.keys / (uint32_t)prng_between(&c->prng, 1, 8);
    v->moves_of = (uint32_t)prng_between(&c->prng, 3, 30);
    v->uses_barrier = !ask_chance(c, 3);
    v->barrier_us = 0;
    v->must_restart = false;
    if (s->shards != NULL) {
        v->uses_barrier = true;
        v->layout = s->shards->map.layout;
        memcpy(v->slots, s->shards->map.slots, sizeof v->slots);
    }
}

/* ---- checks ---- */

static bool is_same(const struct truth_key *a, const struct truth_key *b)
{
    return a->is_there == b->is_there &&
           (!a->is_there || (a->rev == b->rev && kv_bytes_equal(a->value, b->value)));
}

static void differs(struct sim *s, const struct sim_client *c, uint32_t group,
                    const struct truth_key *got, const struct truth_key *want)
{
    const struct saver *v = c->own;
    struct kv_bytes key = got->key.len > 0 ? got->key : want->key;

    judge_fail(&s->judge, JUDGE_BACKUP,
               "client %u: at revision %" PRIu64
               " of group %u %.*s is %s since %" PRIu64
               ", in the backup %s since %" PRIu64,
               c->number, v->merge.goal[group], group, (int)key.len,
               (const char *)key.data, want->is_there ? "there" : "missing", want->rev,
               got->is_there ? "there" : "missing", got->rev);
}

static bool is_owned(struct sim *s, uint32_t group, uint64_t rev, struct kv_bytes key)
{
    return s->shards != NULL ? shards_owned(s, group, rev, slot_of(key))
                             : kinds_group_of(s, key) == group;
}

static void group_check(struct sim *s, const struct sim_client *c, uint32_t group,
                        struct truth_key *truth)
{
    struct saver *v = c->own;
    bool is_all = truth_keys(s, group, v->merge.goal[group], truth);

    if (v->merge.goal[group] < v->least[group]) {
        judge_fail(&s->judge, JUDGE_BACKUP,
                   "client %u: the backup has revision %" PRIu64
                   " of group %u, and %" PRIu64
                   " was committed before it was requested",
                   c->number, v->merge.goal[group], group, v->least[group]);
    }
    for (uint32_t i = 0; i < TRUTH_KEYS && !sim_failed(s); i++) {
        const struct truth_key *want = &truth[i], *got = &v->keys[i];

        if (want->key.len > 0 && !is_same(truth_key_of(v->keys, want->key), want)) {
            differs(s, c, group, truth_key_of(v->keys, want->key), want);
        } else if (is_all && got->is_there &&
                   is_owned(s, group, v->merge.goal[group], got->key) &&
                   !truth_key_of(truth, got->key)->is_there) {
            differs(s, c, group, got, truth_key_of(truth, got->key));
        }
        s->counts.backup_keys += want->is_there;
    }
}

static struct kv_bytes account_name(uint32_t account, char out[ASK_NAME_BYTES])
{
    (void)snprintf(out, ASK_NAME_BYTES, "moved-%u", account % SAVER_ACCOUNTS);
    return kv_bytes_str(out);
}

static void sum_check(struct sim *s, const struct sim_client *c)
{
    struct saver *v = c->own;
    int64_t sum = 0;

    for (uint32_t i = 0; i < SAVER_ACCOUNTS; i++) {
        char name[ASK_NAME_BYTES];
        const struct truth_key *k = truth_key_of(v->keys, account_name(i, name));
        int64_t amount = 0;

        KV_ASSERT(!k->is_there || number_parse(k->value, &amount));
        sum += amount;
        s->counts.backup_accounts += k->is_there;
    }
    if (sum != 0) {
        judge_fail(&s->judge, JUDGE_BACKUP,
                   "client %u: the backup has half of a transfer: the sum is %" PRId64,
                   c->number, sum);
    }
}

/* Returns a node that has yet to verify its rows, or 0. Seeds without stale rows skip
 * this, so that their backups also end while nodes crash. */
static uint32_t source_next(const struct sim *s, const struct saver *v)
{
    static const uint8_t none[sizeof v->sources[0]];

    for (uint32_t node = 1; node <= SIM_NODES_MAX && s->counts.stale_rows > 0; node++) {
        if (memcmp(v->sources[node], none, sizeof none) != 0) {
            return node;
        }
    }
    return 0;
}

static void backup_check(struct sim *s, struct sim_client *c)
{
    struct saver *v = c->own;
    struct truth_key *truth;

    if (v->merge.phase != BACKUP_DONE || v->must_restart || s->is_rescued ||
        source_next(s, v) != 0) {
        return;
    }
    truth = kv_mem_zalloc(TRUTH_KEYS * sizeof *truth);
    KV_ASSERT(truth != NULL);
    for (uint32_t g = 1; g <= s->last_group && !sim_failed(s); g++) {
        if (s->shards == NULL || v->merge.goal[g] != 0) {
            group_check(s, c, g, truth);
        }
    }
    kv_mem_free(truth);
    if (v->uses_barrier && s->counts.ruined == 0 && !sim_failed(s)) {
        sum_check(s, c);
    }
    s->counts.backups++;
    v->is_done = true;
    v->must_restart = true;
}

/* ---- requests ---- */

static struct kv_bytes pos_of(const struct saver *v, uint8_t *room)
{
    return kv_bytes(room, token_pack(v->cluster, v->told, SIM_GROUPS_MAX, room));
}

static bool ask_watch(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct saver *v = c->own;
    uint8_t room[KV_TOKEN_BYTES_MAX];
    struct rpc_request q;

    ask_begin(s, c, &q, RPC_KV_WATCH, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    q.key = kv_bytes_str("");
    q.options.prefix = true;
    q.options.pos = pos_of(v, room);
    q.options.has |= RPC_OPT_BIT(RPC_OPT_prefix) |
                     (q.options.pos.len > 0 ? RPC_OPT_BIT(RPC_OPT_pos) : 0);
    if (s->shards != NULL && s->shards->map.last_group != 0) {
        q.options.layout = s->shards->map.layout;
        q.options.has |= RPC_OPT_BIT(RPC_OPT_layout);
    }
    v->watch = (struct saver_watch){.conn = c->conn};
    ask_send(s, c, &q, b);
    return true;
}

/* Requests a page, or the backup's revisions. */
static bool ask_range(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct saver *v = c->own;
    struct rpc_request q;

    ask_begin(s, c, &q, RPC_KV_RANGE, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    q.options.limit = v->limit;
    if (v->merge.phase == BACKUP_MOMENT) {
        q.end = kv_bytes("", 1);
        q.options.level = KV_BUG(BARRIER_UNCONFIRMED) ? RPC_STALE : RPC_LINEARIZABLE;
    } else {
        q.begin = backup_merge_page_begin(&v->merge, &q.options.token);
        q.options.level = RPC_SESSION;
    }
    q.options.has |= RPC_OPT_BIT(RPC_OPT_limit) | RPC_OPT_BIT(RPC_OPT_level) |
                     (q.options.token.len > 0 ? RPC_OPT_BIT(RPC_OPT_token) : 0);
    ask_send(s, c, &q, b);
    return true;
}

/* A transfer preserves the sum whatever its outcome. */
static bool ask_transfer(struct sim *s, struct sim_client *c, struct buf *b)
{
    uint32_t first = (uint32_t)prng_below(&c->prng, SAVER_ACCOUNTS);
    struct rpc_txn_op ops[SAVER_MOVED];
    struct rpc_txn txn = {.ops = {ops}, .ops_count = {SAVER_MOVED}};
    char names[SAVER_MOVED][ASK_NAME_BYTES];
    struct rpc_request q;
    struct buf packed;

    for (uint32_t i = 0; i < SAVER_MOVED; i++) {
        ops[i] = (struct rpc_txn_op){.verb = RPC_TXN_INCR,
                                     .key = account_name(first + i, names[i]),
                                     .delta = i == 0 ? 1 - SAVER_MOVED : 1};
    }
    ask_begin(s, c, &q, RPC_KV_TXN, LINEAR_ADD);
    c->op.key = ASK_OTHER_KEYS;
    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, &txn);
    q.txn_packed = buf_bytes(&packed);
    ask_send(s, c, &q, b);
    buf_close(&packed);
    return true;
}

/* Draws a roughly log-uniform value up to 2^most. */
static uint64_t span_draw(struct sim_client *c, uint32_t least, uint32_t most)
{
    return 1 + prng_below(&c->prng, (uint64_t)1 << prng_between(&c->prng, least, most));
}

/* Plans the barrier late enough for the other client's think time to pass. */
static void barrier_plan(struct sim *s, struct sim_client *c)
{
    struct saver *v = c->own;

    v->barrier_us =
        s->now_us + (uint64_t)s->swarm.clients * 2000000 / s->swarm.ops_per_s;
    for (uint32_t i = 0; i < s->swarm.clients; i++) {
        struct saver *other = s->clients[i].own;

        if (s->clients[i].kind == c->kind && other != v) {
            other->transfer_us = v->barrier_us + span_draw(c, 9, 13) -
                                 KV_MIN(span_draw(c, 9, 14), v->barrier_us);
        }
    }
}

static bool ask_barrier(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct saver *v = c->own;
    struct rpc_request q;

    if (v->barrier_us == 0) {
        barrier_plan(s, c);
    }
    if (s->now_us < v->barrier_us) {
        c->wake_us = v->barrier_us;
        return false;
    }
    v->barrier_us = 0;
    ask_begin(s, c, &q, RPC_CLUSTER_MOMENT, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    q.count = (uint32_t)span_draw(c, 5, 9);
    q.options.layout = v->layout;
    q.options.has |= v->layout != 0 ? RPC_OPT_BIT(RPC_OPT_layout) : 0;
    ask_send(s, c, &q, b);
    return true;
}

/* After a backup, dumps a Bloom filter, records the backup or reads diagnostics. */
static bool ask_after(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct saver *v = c->own;
    const struct truth_key *filter = NULL;
    struct rpc_request q;

    for (uint32_t i = 0; i < TRUTH_KEYS; i++) {
        if (v->keys[i].is_there && object_type_of(v->keys[i].value) == OBJECT_BLOOM) {
            filter = &v->keys[i];
        }
    }
    if (filter != NULL && ask_chance(c, 2)) {
        uint8_t *from = arena_zalloc(&v->arena, 4 + filter->value.len);

        KV_ASSERT(from != NULL);
        memcpy(from + 4, filter->value.data, filter->value.len);
        ask_begin(s, c, &q, RPC_BF_DUMP, LINEAR_READ);
        q.key = filter->key;
        q.value = kv_bytes(from, 4 + filter->value.len);
    } else if (ask_chance(c, 2)) {
        ask_begin(s, c, &q, RPC_CLUSTER_NOTE, LINEAR_READ);
        q.value = kv_bytes_str("backup");
        q.token = s->now_us / 1000;
    } else {
        ask_begin(s, c, &q, RPC_CLUSTER_FACTS, LINEAR_READ);
    }
    c->op.key = ASK_OTHER_KEYS;
    v->is_done = false;
    ask_send(s, c, &q, b);
    return true;
}

static bool ask_source(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct saver *v = c->own;
    struct rpc_request q;

    ask_begin(s, c, &q, RPC_CLUSTER_CHECK_ROWS, LINEAR_READ);
    c->op.key = ASK_OTHER_KEYS;
    q.node = source_next(s, v);
    q.value = kv_bytes(v->sources[q.node], sizeof v->sources[0]);
    q.token = v->tickets[q.node];
    ask_send(s, c, &q, b);
    return true;
}

static bool saver_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    struct saver *v = c->own;
    enum backup_phase phase = v->merge.phase;
    bool waits = phase == BACKUP_UNPLACED || phase == BACKUP_LAST;
    bool is_in_vain = false; /* This node cannot deliver what the merge needs. */

    if (v->transfer_us > s->now_us) {
        c->wake_us = v->transfer_us;
        return false;
    }
    if (v->transfer_us != 0) {
        v->transfer_us = 0;
        return ask_transfer(s, c, b);
    }
    if (v->barrier_us != 0 && !v->must_restart) {
        return ask_barrier(s, c, b);
    }
    if (v->is_done) {
        return ask_after(s, c, b);
    }
    if (v->must_restart) {
        client_hang_up(s, c);
        saver_begin(s, c);
        return false;
    }
    if (phase == BACKUP_DONE && source_next(s, v) != 0) {
        return ask_source(s, c, b);
    }
    if (v->watch.conn != c->conn && (waits || ask_chance(c, 2))) {
        return ask_watch(s, c, b);
    }
    is_in_vain |= waits && v->watch.id == 0;
    if (is_in_vain || (!waits && ask_chance(c, v->moves_of))) {
        client_hang_up(s, c);
        return false;
    }
    if (phase == BACKUP_MOMENT && v->uses_barrier) {
        return ask_barrier(s, c, b);
    }
    return !waits && ask_range(s, c, b);
}

/* ---- replies and events ---- */

static void pos_take(struct sim *s, struct sim_client *c, struct kv_bytes pos)
{
    struct saver *v = c->own;
    uint8_t room[KV_TOKEN_BYTES_MAX];
    bool is_placed = true;

    if (pos.len == 0 || !token_is_valid(pos, 0)) {
        sim_fail(s, "node %u: a watch position is not a valid token", c->node);
        return;
    }
    v->cluster = token_cluster(pos);
    for (uint32_t g = 1; g <= s->last_group; g++) {
        v->told[g] = KV_MAX(v->told[g], token_rev(pos, g));
        is_placed = is_placed && (v->told[g] > 0 || shards_is_retired(s, g));
    }
    if (is_placed) {
        backup_merge_position(&v->merge, pos_of(v, room));
        backup_check(s, c);
    }
}

static void saver_notice(struct sim *s, struct sim_client *c, struct kv_bytes message)
{
    struct saver *v = c->own;
    struct saver_watch *w = NULL;
    struct rpc_events events;

    if (rpc_events_decode(&c->decoder, message, &events) != 0) {
        sim_fail(s, "node %u sent an invalid notification", c->node);
        return;
    }
    if (v->watch.conn == c->conn && v->watch.id == events.watch) {
        w = &v->watch;
    }
    for (uint32_t i = 0; w != NULL && i < events.events.count; i++) {
        struct rpc_event e;

        rpc_event_get(&events, i, &e);
        if (e.type == RPC_EVENT_END) {
            w->id = 0;
        } else if (e.type != RPC_EVENT_PROGRESS) {
            v->must_restart |= group_of(v, e.key) == 0; /* No map was known. */
            s->counts.backup_held += v->merge.phase == BACKUP_PAGE;
            backup_merge_change(
                &v->merge, &(struct backup_change){.key = e.key,
                                                   .value = e.value,
                                                   .rev = e.rev,
                                                   .group = group_of(v, e.key),
                                                   .is_gone = e.type != RPC_EVENT_PUT});
        }
    }
    if (w != NULL) {
        pos_take(s, c, events.pos);
    }
}

static void watch_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct saver *v = c->own;

    if (r->error == 0) {
        v->watch.id = r->watch;
        pos_take(s, c, r->pos);
    } else if (r->error == KV_ECOMPACTED &&
               ask_chance(c, 3)) { /* Otherwise tries another node. */
        s->counts.backup_restart++;
        v->must_restart = true;
    }
}

static void revisions_answer(struct sim *s, struct sim_client *c,
                             const struct rpc_reply *r)
{
    struct saver *v = c->own;
    struct token_at ats[SIM_GROUPS_MAX];
    uint32_t count = 0;

    KV_ASSERT(r->ats.count <= SIM_GROUPS_MAX);
    for (uint32_t i = 0; !v->uses_barrier && i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        ats[count++] = (struct token_at){at.group, at.rev};
    }
    for (uint32_t g = 1; v->uses_barrier && g <= s->last_group; g++) {
        if (s->shards == NULL || token_rev(r->value, g) != 0) {
            ats[count++] = (struct token_at){g, token_rev(r->value, g)};
        }
    }
    /* kvctl uses a range only at feature levels without resharding. */
    v->must_restart |= !v->uses_barrier && shards_handoffs_count(s) > 0;
    memcpy(v->least, c->least, sizeof v->least);
    v->must_restart |= !backup_merge_barrier(&v->merge, ats, count);
    backup_check(s, c);
}

static void source_answer(struct sim *s, struct sim_client *c,
                          const struct rpc_reply *r)
{
    struct saver *v = c->own;
    uint32_t node = source_next(s, v);
    uint64_t age_ms = (s->now_us - v->begun_us) / 1000;

    /* A simulated clock may be a twentieth fast. */
    if (r->error != 0 || kv_get_u64le(r->value.data) <= age_ms + age_ms / 16) {
        v->must_restart = true;
        return;
    }
    v->tickets[node] = r->rev;
    if (r->rev == 0) {
        memset(v->sources[node], 0, sizeof v->sources[0]);
        backup_check(s, c);
    }
}

static void page_answer(struct saver *v, const struct rpc_reply *r)
{
    for (uint32_t i = 0; i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        KV_ASSERT(at.node <= SIM_NODES_MAX && at.group < SIM_GROUPS_MAX);
        v->sources[at.node][at.group / 8] |= (uint8_t)(1U << at.group % 8);
    }
    for (uint32_t i = 0; i < r->items.count; i++) {
        struct rpc_item item;

        rpc_reply_item_get(r, i, &item);
        line_write(v, &(struct backup_change){
                          .key = item.key, .value = item.value, .rev = item.rev});
    }
    backup_merge_page_end(&v->merge, r->more, r->next);
}

static void saver_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct saver *v = c->own;

    if (c->method == RPC_KV_WATCH) {
        watch_answer(s, c, r);
    } else if (c->method == RPC_CLUSTER_CHECK_ROWS) {
        source_answer(s, c, r);
    } else if (c->method == RPC_BF_DUMP) {
        s->counts.backup_filters += r->error == 0 && r->value.len > 0;
    } else if (c->method == RPC_CLUSTER_MOMENT && r->error == 0 && r->found) {
        revisions_answer(s, c, r);
    } else if (c->method == RPC_CLUSTER_MOMENT) {
        s->counts.backup_restless += r->error == 0;
        v->must_restart |= r->error == KV_ECOMPACTED;
        v->uses_barrier =
            r->error != KV_EBADREQUEST; /* The feature level is too low. */
    } else if (c->method != RPC_KV_RANGE) {
        s->counts.backup_notes += r->error == 0 && c->method == RPC_CLUSTER_NOTE;
    } else if (r->error == 0 && v->merge.phase == BACKUP_MOMENT) {
        revisions_answer(s, c, r);
    } else if (r->error == 0) {
        page_answer(v, r);
    }
    ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
}

/* ---- lifecycle ---- */

static void saver_open(struct sim *s, struct sim_client *c)
{
    struct saver *v = c->own = kv_mem_zalloc(sizeof *v);

    KV_ASSERT(v != NULL);
    v->keys = kv_mem_zalloc(TRUTH_KEYS * sizeof *v->keys);
    KV_ASSERT(v->keys != NULL);
    v->sim = s;
    arena_init(&v->arena, SAVER_ARENA_BYTES, 0);
    buf_init(&v->merge.held, SAVER_HELD_BYTES);
    saver_begin(s, c);
}

static void saver_close(struct sim *s, struct sim_client *c)
{
    struct saver *v = c->own;

    (void)s;
    backup_merge_close(&v->merge);
    arena_close(&v->arena);
    kv_mem_free(v->keys);
}

const struct client_kind kind_backup = {.open = saver_open,
                                        .close = saver_close,
                                        .choose = saver_choose,
                                        .answer = saver_answer,
                                        .notice = saver_notice};
