/* jepsen/workload/mixed.c - draws the operations of the mixed workload; see mixed.h. */
#include "jepsen/workload/mixed.h"

enum {
    TTL_MS_MIN = 20,
    TTL_MS_SHORT = 300,
    TTL_MS_LONG = 60000,    /* So that some key has a TTL at any time. */
    FORMER_TOKEN_ODDS = 25, /* In percent, of the operations with a token. */
};

static bool happens(struct work *w, uint32_t odds)
{
    return prng_below(w->prng, 100) < odds;
}

/* ---- the parts of an operation ---- */

static uint32_t key_draw(struct work *w)
{
    return w->key * MIXED_KEYS + (uint32_t)prng_below(w->prng, MIXED_KEYS);
}

/* The key must still have what the lane last saw. */
static void condition_add(const struct workload_lane *lane, struct work *w,
                          uint32_t key)
{
    const struct mixed_known *known = &lane->known[key % MIXED_KEYS];
    struct mixed_part *part = &w->plan.conditions[w->plan.conditions_count++];

    *part =
        (struct mixed_part){.key = key,
                            .value = known->rev == 0 ? HISTORY_NIL_INT : known->value,
                            .rev = known->rev,
                            .by_rev = happens(w, 50)};
    mixed_step(w, STEP_IF, key, part->value, 0);
}

static void read_add(struct work *w, enum kv_op op, uint32_t key, uint32_t keys)
{
    w->plan.ops[w->plan.ops_count++] =
        (struct mixed_part){.op = op, .key = key, .keys = keys};
    if (op == KV_OP_COUNT) {
        mixed_step(w, STEP_COUNT, key, HISTORY_NIL_INT, keys);
        return;
    }
    for (uint32_t i = 0; i < keys; i++) {
        mixed_step(w, STEP_READ, key + i, HISTORY_NIL_INT, 0);
    }
}

/* In a transaction that writes, a range must stay within a {tag}. */
static void txn_read_add(const struct workload_state *s, struct work *w)
{
    const uint32_t key = key_draw(w);
    const uint32_t tag_keys = s->preset->has_one_tag ? MIXED_KEYS : HISTORY_TAG_KEYS;

    if (happens(w, 50)) {
        read_add(w, KV_OP_GET, key, 1);
    } else {
        read_add(w, KV_OP_RANGE, key - key % tag_keys, tag_keys);
    }
}

static void write_add(struct workload_state *s, struct work *w, uint32_t key,
                      bool deletes)
{
    struct mixed_part *part = &w->plan.ops[w->plan.ops_count++];

    s->values++;
    *part = (struct mixed_part){.op = deletes ? KV_OP_DEL : KV_OP_PUT,
                                .key = key,
                                .value = deletes ? HISTORY_NIL_INT : s->values};
    mixed_step(w, STEP_WRITE, key, part->value, 0);
    if (!deletes && happens(w, s->preset->ttl_odds)) {
        const bool is_long = happens(w, 50);

        part->ttl_ms = (uint32_t)prng_between(w->prng, TTL_MS_MIN,
                                              is_long ? TTL_MS_LONG : TTL_MS_SHORT);
        mixed_step(w, STEP_TTL, key, part->ttl_ms, 0);
    }
}

/* ---- operations ---- */

/* Its steps are in any order, and one of them certainly writes. It writes no key
 * twice. */
static void txn_draw(struct workload_state *s, const struct workload_lane *lane,
                     struct work *w)
{
    const uint64_t count = prng_between(w->prng, 2, MIXED_OPS_MAX);
    const uint64_t certain = prng_below(w->prng, count);
    uint32_t written = 0;

    for (uint32_t i = 0; i < MIXED_CONDITIONS_MAX; i++) {
        if (happens(w, s->preset->condition_odds)) {
            condition_add(lane, w, key_draw(w));
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        uint32_t key = key_draw(w);

        if (i != certain && happens(w, s->preset->read_odds)) {
            txn_read_add(s, w);
            continue;
        }
        if (i < w->plan.conditions_count && happens(w, 50)) {
            key = w->plan.conditions[i].key; /* A read-modify-write. */
        }
        while ((written >> key % MIXED_KEYS & 1) != 0) {
            key = key_draw(w);
        }
        written |= 1u << key % MIXED_KEYS;
        write_add(s, w, key, happens(w, s->preset->delete_odds));
    }
}

/* Writes into one of two {tag}s and reads the range of the other. Two of these invite
 * write skew. */
static void skew_draw(struct workload_state *s, struct work *w)
{
    const uint32_t first = w->key * MIXED_KEYS;
    const uint32_t offset = (uint32_t)prng_below(w->prng, 2 * HISTORY_TAG_KEYS);

    write_add(s, w, first + offset, happens(w, s->preset->delete_odds));
    read_add(w, KV_OP_RANGE, first + (offset < HISTORY_TAG_KEYS ? HISTORY_TAG_KEYS : 0),
             HISTORY_TAG_KEYS);
}

static void parts_draw(struct workload_state *s, const struct workload_lane *lane,
                       struct work *w)
{
    const uint32_t first = w->key * MIXED_KEYS;
    uint32_t key = key_draw(w);

    switch (w->f) {
    case HISTORY_RANGE:
        read_add(w, KV_OP_RANGE, first, MIXED_KEYS);
        w->plan.is_snapshot = happens(w, 25);
        if (!w->plan.is_snapshot && happens(w, 25)) {
            w->plan.limit = (uint32_t)prng_between(w->prng, 1, MIXED_KEYS / 2);
        }
        break;
    case HISTORY_COUNT:
        read_add(w, KV_OP_COUNT, first, MIXED_KEYS);
        break;
    case HISTORY_READ_TXN:
        for (uint64_t i = prng_between(w->prng, 2, MIXED_OPS_MAX); i > 0; i--) {
            txn_read_add(s, w);
        }
        break;
    case HISTORY_WRITE:
    case HISTORY_DELETE:
        write_add(s, w, key, w->f == HISTORY_DELETE);
        break;
    case HISTORY_CAS:
        condition_add(lane, w, key);
        write_add(s, w, key,
                  w->plan.conditions[0].rev != 0 && happens(w, s->preset->delete_odds));
        break;
    case HISTORY_TXN:
        if (happens(w,
                    w->token != 0 ? 2 * s->preset->skew_odds : s->preset->skew_odds)) {
            skew_draw(s, w);
        } else {
            txn_draw(s, lane, w);
        }
        break;
    default: /* A stale read is most likely just after a write. */
        if (happens(w, 50)) {
            key = first + lane->written % MIXED_KEYS;
        }
        read_add(w, KV_OP_GET, key, 1);
    }
}

static enum history_f kind_draw(const struct workload_state *s, struct work *w,
                                bool writes)
{
    enum history_f drawn = writes ? HISTORY_WRITE : HISTORY_READ;
    uint64_t sum = 0;

    for (enum history_f f = 0; f < HISTORY_F_COUNT; f++) {
        const uint64_t weight =
            history_f_may_write(f) == writes ? s->preset->weights[f] : 0;

        sum += weight;
        if (weight > 0 && prng_below(w->prng, sum) < weight) {
            drawn = f;
        }
    }
    return drawn == HISTORY_READ && s->level == KV_LEVEL_QUORUM ? HISTORY_QUORUM_READ
                                                                : drawn;
}

static void mixed_next(struct workload_state *s, struct work *w)
{
    const bool is_reader = workload_is_reader(s, w->worker);
    struct workload_lane *lane = workload_lane(s, w);
    const uint32_t lock = (uint32_t)(lane - s->lanes);
    const struct mixed_lock *tokens = &s->locks[lock];
    /* At a node without a leader, the other readers mostly wait. */
    const bool needs_no_leader =
        is_reader && lock == 1 && s->preset->weights[HISTORY_QUORUM_READ] > 0;

    s->begun++;
    if (s->preset->keeps_keys) {
        lane->ops = 0;
    }
    w->kind = HISTORY_STEPS;
    if (is_reader && !needs_no_leader && mixed_watch_next(s, w)) {
        return;
    }
    w->f = kind_draw(s, w, !is_reader);
    if (needs_no_leader) {
        w->f = s->level > KV_LEVEL_QUORUM ? HISTORY_READ : HISTORY_QUORUM_READ;
    }
    w->plan = (struct mixed_plan){.lock = lock};
    if (w->f == HISTORY_RELEASE && tokens->current == 0) {
        w->f = HISTORY_ACQUIRE;
    }
    if (w->f == HISTORY_ACQUIRE || w->f == HISTORY_RELEASE) {
        w->token = tokens->current;
        return;
    }
    if (!needs_no_leader && happens(w, s->preset->fence_odds)) {
        const bool is_former = happens(w, FORMER_TOKEN_ODDS);

        w->token = is_former ? tokens->former : tokens->current;
    }
    if (w->token != 0) {
        mixed_step(w, STEP_FENCE, lock, (int64_t)w->token, w->token != tokens->current);
    }
    w->plan.is_resent = happens(w, is_reader ? 0 : s->preset->resend_odds);
    parts_draw(s, lane, w);
}

/* Each node reads every set, and then continues some of the watchers. */
static bool mixed_last(struct workload_state *s, uint32_t at, struct work *w)
{
    w->kind = HISTORY_STEPS;
    if (at >= s->keys_count) {
        return mixed_watch_last(s, at - s->keys_count, w);
    }
    w->f = HISTORY_RANGE;
    w->key = at;
    w->plan = (struct mixed_plan){0};
    read_add(w, KV_OP_RANGE, at * MIXED_KEYS, MIXED_KEYS);
    return true;
}

/* ---- presets ---- */

#define MIXED_WORKLOAD                                                        \
    .history = HISTORY_MIXED, .next = mixed_next, .request = mixed_request,   \
    .result = mixed_result, .last = mixed_last, .watch = mixed_watch_options, \
    .heard = mixed_watch_heard

const struct workload workload_mixed = {
    .name = "mixed",
    .what = "all kinds of reads and writes, with locks, TTLs, retries and watchers",
    .preset = &(const struct mixed_preset){.weights = {[HISTORY_READ] = 25,
                                                       [HISTORY_QUORUM_READ] = 10,
                                                       [HISTORY_RANGE] = 25,
                                                       [HISTORY_COUNT] = 15,
                                                       [HISTORY_READ_TXN] = 15,
                                                       [HISTORY_WRITE] = 22,
                                                       [HISTORY_DELETE] = 10,
                                                       [HISTORY_CAS] = 15,
                                                       [HISTORY_TXN] = 45,
                                                       [HISTORY_ACQUIRE] = 5,
                                                       [HISTORY_RELEASE] = 3},
                                           .condition_odds = 30,
                                           .read_odds = 45,
                                           .delete_odds = 30,
                                           .skew_odds = 25,
                                           .fence_odds = 25,
                                           .ttl_odds = 20,
                                           .resend_odds = 8,
                                           .watchers = 5},
    .checks = {WORKLOAD_CHECK_GRAPH},
    .fs = {HISTORY_WRITE, HISTORY_TXN, HISTORY_RANGE, HISTORY_WATCH},
    .fs_count = 4,
    .half_retry = true,
    .watches_roam = true,
    .takes_level = true,
    MIXED_WORKLOAD,
};

#define TXN_PRESET(conditions, reads, ranges) \
    .weights = {[HISTORY_READ] = 1,           \
                [HISTORY_READ_TXN] = 2,       \
                [HISTORY_RANGE] = ranges,     \
                [HISTORY_TXN] = 1},           \
    .condition_odds = conditions, .read_odds = reads

#define TXN_WORKLOAD                                         \
    .checks = {WORKLOAD_CHECK_GRAPH, WORKLOAD_CHECK_REPLAY}, \
    .fs = {HISTORY_TXN, HISTORY_READ_TXN}, .fs_count = 2, MIXED_WORKLOAD

const struct workload workload_txn = {
    .name = "txn",
    .what = "mixed with only transactions and gets, in one slot",
    .preset = &(const struct mixed_preset){TXN_PRESET(40, 50, 0), .has_one_tag = true},
    TXN_WORKLOAD,
};

const struct workload workload_txn_groups = {
    .name = "txn-groups",
    .what = "txn with keys in any groups",
    .preset = &(const struct mixed_preset){TXN_PRESET(40, 50, 0)},
    .spans_groups = true,
    TXN_WORKLOAD,
};

const struct workload workload_bank = {
    .name = "bank",
    .what =
        "mixed with only conditional transactions and reads of all keys, in one slot",
    .preset = &(const struct mixed_preset){TXN_PRESET(80, 0, 6), .has_one_tag = true},
    TXN_WORKLOAD,
};

const struct workload workload_bank_groups = {
    .name = "bank-groups",
    .what = "bank with keys in any groups",
    .preset = &(const struct mixed_preset){TXN_PRESET(80, 0, 6)},
    .spans_groups = true,
    TXN_WORKLOAD,
};

const struct workload workload_scan = {
    .name = "scan",
    .what = "mixed with only ranges and counts, beside inserts and deletes",
    .preset = &(const struct mixed_preset){.weights = {[HISTORY_RANGE] = 1,
                                                       [HISTORY_COUNT] = 1,
                                                       [HISTORY_WRITE] = 1,
                                                       [HISTORY_DELETE] = 1,
                                                       [HISTORY_TXN] = 2},
                                           .delete_odds = 50},
    .checks = {WORKLOAD_CHECK_GRAPH},
    .fs = {HISTORY_RANGE, HISTORY_COUNT, HISTORY_WRITE, HISTORY_TXN},
    .fs_count = 4,
    MIXED_WORKLOAD,
};

#define LOCK_PRESET                     \
    .weights = {[HISTORY_READ] = 1,     \
                [HISTORY_WRITE] = 10,   \
                [HISTORY_TXN] = 5,      \
                [HISTORY_ACQUIRE] = 3,  \
                [HISTORY_RELEASE] = 2}, \
    .read_odds = 50, .fence_odds = 80

#define LOCK_WORKLOAD                                                         \
    .checks = {WORKLOAD_CHECK_GRAPH}, .fs = {HISTORY_WRITE, HISTORY_ACQUIRE}, \
    .fs_count = 2, .takes_level = true, MIXED_WORKLOAD

const struct workload workload_lockset = {
    .name = "lock-set",
    .what = "mixed with mostly fenced requests, by a lock's current and former holder",
    .preset = &(const struct mixed_preset){LOCK_PRESET},
    LOCK_WORKLOAD,
};

const struct workload workload_lockset_unfenced = {
    .name = "lock-set-unfenced",
    .what = "lock-set without the fencing token; expected to be invalid",
    .preset = &(const struct mixed_preset){LOCK_PRESET, .omits_tokens = true},
    LOCK_WORKLOAD,
};

static const struct mixed_preset watch_preset = {
    .weights = {[HISTORY_READ] = 1,
                [HISTORY_WRITE] = 3,
                [HISTORY_DELETE] = 1,
                [HISTORY_TXN] = 2},
    .delete_odds = 25,
    .watchers = WORKLOAD_WATCHERS,
    .keeps_keys = true,
};

#define WATCH_WORKLOAD                                         \
    .preset = &watch_preset, .checks = {WORKLOAD_CHECK_GRAPH}, \
    .fs = {HISTORY_WRITE, HISTORY_WATCH}, .fs_count = 2, MIXED_WORKLOAD

const struct workload workload_watch = {
    .name = "watch",
    .what = "mixed with many watchers that disconnect and resume on other nodes",
    WATCH_WORKLOAD,
};

const struct workload workload_watch_ring = {
    .name = "watch-ring",
    .what = "watch with clients that know all nodes, for clusters with --replicas 3",
    .knows_all = true,
    WATCH_WORKLOAD,
};

const struct workload workload_http_watch = {
    .name = "http-watch",
    .what = "watch with long polls over HTTP, on clusters of any size",
    .speaks_http = true,
    WATCH_WORKLOAD,
};
