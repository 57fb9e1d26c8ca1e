/* tests/rpc/test_reply_sizes.c - round trips of each method's smallest and largest
 * reply.
 *
 * Each decoded reply is encoded again and must yield the same bytes. The compiler
 * reports a method that has no reply here. */
#include "tests/rpc/spoil.h"

#include "rpc/feature_level.h"
#include "rpc/map.h"
#include "rpc/msg.h"
#include "rpc/resp.h"
#include "rpc/scan.h"
#include "tests/lib/replies.h"

/* For `case RPC_CHANGES:` in a switch: all methods with the result `change`. */
/* clang-format off */
#define RPC_CHANGES                                                                \
    RPC_CLUSTER_UPGRADE: case RPC_CLUSTER_REPLACE: case RPC_CLUSTER_REPLACE_WITH:  \
    case RPC_CLUSTER_ADD: case RPC_CLUSTER_REMOVE: case RPC_CLUSTER_SET_REPLICAS:  \
    case RPC_CLUSTER_SET_HEAL: case RPC_CLUSTER_CANCEL: case RPC_CLUSTER_NOTE:     \
    case RPC_CLUSTER_CLOSE: case RPC_CLUSTER_OPEN: case RPC_CLUSTER_SET_GROUPS:    \
    case RPC_CLUSTER_CANCEL_GROUPS: case RPC_MOVE_REPORT: case RPC_CLUSTER_POINT: \
    case RPC_CLUSTER_DRAIN: case RPC_CLUSTER_UNDRAIN
/* The same for all of RPC_KIND_RUN. */
#define RPC_RUNS                                                                   \
    RPC_BF_RESERVE: case RPC_BF_ADD: case RPC_BF_MADD: case RPC_BF_EXISTS:         \
    case RPC_BF_MEXISTS: case RPC_BF_INFO: case RPC_BF_DUMP: case RPC_BF_LOAD:     \
    case RPC_REDIS_READ: case RPC_REDIS_WRITE
/* The same for all of RPC_KIND_PART. */
#define RPC_PARTS                                                                  \
    RPC_TXN_PREPARE: case RPC_TXN_DECIDE: case RPC_TXN_END: case RPC_TXN_ASK:      \
    case RPC_TXN_READ
/* clang-format on */

enum {
    VOTERS = KV_REPLICAS_MAX * 2,
    FIRST_RELEASE_NODES_MAX = 64 * 1024, /* KV_RESPONSE_NODES_MAX of kvd 0.1.0. */
};

/* A reply as its encoder takes it: the lists are arrays. */
struct said {
    struct rpc_reply r;
    struct rpc_at ats[KV_GROUPS_MAX];
    struct rpc_item items[KV_RANGE_ITEMS_MAX];
    struct rpc_lock_holder holders[KV_LOCK_PERMITS_MAX];
    struct rpc_group_status groups[KV_GROUPS_MAX];
    uint32_t leaders[KV_GROUPS_MAX];
    struct rpc_txn_result results[KV_TXN_OPS_MAX];
    struct rpc_move moves[KV_GROUPS_MAX];
    struct rpc_cluster cluster; /* Lists the unreachable nodes. */
    struct rpc_auth auth;
    struct rpc_job job;
    bool has_job;
    uint32_t moves_count;
    uint32_t each_count; /* Of a filter: items that were asked for, less one, */
    uint32_t fact;       /* and the last of its five numbers. */
    uint32_t ats_count, items_count, holders_count, groups_count, results_count;
};

struct fixture {
    struct rpc_decoder decoder;
    struct said sent;
    struct said got;
    struct map map;
    struct buf b[2];
    uint8_t fill[KV_VALUE_BYTES_MAX];
};

static int set_up(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    assert_non_null(f);
    assert_int_equal(rpc_decoder_init(&f->decoder), 0);
    buf_init(&f->b[0], KV_RESPONSE_BYTES_MAX);
    buf_init(&f->b[1], KV_RESPONSE_BYTES_MAX);
    memset(f->fill, 'x', sizeof f->fill);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    rpc_decoder_close(&f->decoder);
    buf_close(&f->b[0]);
    buf_close(&f->b[1]);
    free(f);
    return 0;
}

/* The items reach KV_RANGE_BYTES_MAX only with the last one, which is the largest. */
static void greatest_items(struct fixture *f, struct said *s)
{
    const uint32_t last = KV_RANGE_ITEMS_MAX - 1;

    s->items_count = KV_RANGE_ITEMS_MAX;
    for (uint32_t i = 0; i < last; i++) {
        s->items[i] = (struct rpc_item){
            .key = kv_bytes(f->fill, 1),
            .value = kv_bytes(f->fill, (KV_RANGE_BYTES_MAX - 1) / last - 1),
            .rev = UINT64_MAX,
            .ttl_ms = UINT32_MAX};
    }
    s->items[last] = (struct rpc_item){.key = kv_bytes(f->fill, KV_KEY_BYTES_MAX),
                                       .value = kv_bytes(f->fill, KV_VALUE_BYTES_MAX),
                                       .rev = UINT64_MAX,
                                       .ttl_ms = UINT32_MAX};
}

static void greatest_lists(struct fixture *f, struct said *s)
{
    greatest_items(f, s);
    s->ats_count = s->groups_count = KV_GROUPS_MAX;
    for (uint32_t i = 0; i < KV_GROUPS_MAX; i++) {
        s->ats[i] = s->r.at;
        s->leaders[i] = UINT32_MAX;
        s->groups[i] =
            (struct rpc_group_status){UINT32_MAX, UINT32_MAX, UINT64_MAX, UINT64_MAX,
                                      UINT64_MAX, UINT32_MAX, VOTERS,     {0}};
        memset(s->groups[i].voters, 0xff, sizeof s->groups[i].voters);
        memset(&s->moves[i], 0xff, sizeof s->moves[i]);
        s->moves[i].state = s->moves[i].why = kv_bytes(f->fill, KV_ERROR_TEXT_MAX);
        s->moves[i].from_count = s->moves[i].to_count = KV_REPLICAS_MAX;
    }
    s->moves_count = KV_GROUPS_MAX;
    s->each_count = KV_BLOOM_ITEMS_MAX - 1;
    s->fact = UINT32_MAX;
    s->auth = (struct rpc_auth){RPC_AUTH_REQUIRED,
                                UINT64_MAX,
                                UINT64_MAX - 1,
                                RPC_AUTH_AUTHORITIES_MAX,
                                .strangers = "",
                                .warn_ms = UINT64_MAX - 2,
                                .authority_warn_ms = UINT64_MAX - 3,
                                .is_intermediate_first = true};
    memset(s->auth.strangers, 'x', sizeof s->auth.strangers - 1);
    for (uint8_t i = 0; i < (uint8_t)RPC_AUTH_AUTHORITIES_MAX; i++) {
        s->auth.authorities[i] =
            (struct rpc_authority){{[31] = i}, UINT64_MAX, UINT32_MAX, i == 1};
    }
    memset(&s->cluster, 0xff, sizeof s->cluster);
    s->cluster.silent_count = KV_NODES_MAX;
    s->holders_count = KV_LOCK_PERMITS_MAX;
    for (uint32_t i = 0; i < KV_LOCK_PERMITS_MAX; i++) {
        s->holders[i] = (struct rpc_lock_holder){
            UINT64_MAX, kv_bytes(f->fill, KV_LOCK_OWNER_BYTES_MAX),
            kv_bytes(f->fill, KV_LOCK_VALUE_BYTES_MAX), UINT32_MAX};
    }
    s->results_count = KV_TXN_OPS_MAX;
    for (uint32_t i = 0; i < KV_TXN_OPS_MAX; i++) {
        s->results[i] = (struct rpc_txn_result){
            .verb = (enum rpc_txn_verb)(i % RPC_TXN_VERBS_COUNT),
            .found = true,
            .deleted = true,
            .more = true,
            .value = kv_bytes(f->fill, i == 0 ? KV_VALUE_BYTES_MAX : 0),
            .next = kv_bytes(f->fill, KV_BOUND_BYTES_MAX),
            .number = INT64_MIN,
            .rev = UINT64_MAX,
            .items = s->items,
            .items_count = 10};
    }
}

/* Sets every field to its maximum; each method encodes the fields that it has. */
static void greatest(struct fixture *f, struct said *s)
{
    const struct kv_bytes token = kv_bytes(f->fill, KV_TOKEN_BYTES_MAX);

    s->r = (struct rpc_reply){
        .found = true,
        .deleted = true,
        .swapped = true,
        .more = true,
        .succeeded = true,
        .acquired = true,
        .released = true,
        .closed = true,
        .repeated = true,
        .ended = true,
        .has_value = true,
        .deleted_count = UINT64_MAX,
        .count = UINT64_MAX,
        .tries = UINT32_MAX,
        .waited_ms = UINT32_MAX,
        .lock_token = UINT64_MAX,
        .ttl_ms = UINT32_MAX,
        .place = UINT32_MAX,
        .oldest = UINT64_MAX - 1, /* The same as the token is not sent. */
        .waiting = UINT32_MAX,
        .permits = UINT32_MAX,
        .last_token = UINT64_MAX,
        .value = kv_bytes(f->fill, KV_VALUE_BYTES_MAX),
        .number = INT64_MAX,
        .rev = UINT64_MAX,
        .next = kv_bytes(f->fill, KV_BOUND_BYTES_MAX),
        .node = UINT32_MAX,
        .proto = UINT32_MAX,
        .epoch = UINT64_MAX,
        .cluster_level = UINT32_MAX,
        .level_max = UINT32_MAX,
        .differing = UINT32_MAX,
        .moving = UINT32_MAX,
        .bytes = UINT64_MAX,
        .told = kv_bytes(f->fill, KV_ERROR_TEXT_MAX),
        .w = UINT32_MAX,
        .replicas = UINT32_MAX,
        .token = token,
        .time_ms = UINT64_MAX,
        .session = UINT64_MAX,
        .watch = UINT64_MAX,
        .pos = token,
        .server = kv_bytes(f->fill, 255),
        .version = kv_bytes(f->fill, 255),
        .cluster = UINT64_MAX,
        .at = {.group = UINT32_MAX,
               .node = UINT32_MAX,
               .rev = UINT64_MAX,
               .term = UINT64_MAX,
               .level = RPC_STALE,
               .age_ms = UINT64_MAX},
    };
    greatest_lists(f, s);
}

/* Gives each field a distinct value, to detect swapped fields. */
static void numbered(struct said *s)
{
    s->r = (struct rpc_reply){
        .found = true,
        .deleted = true,
        .swapped = true,
        .more = true,
        .succeeded = true,
        .acquired = true,
        .released = true,
        .repeated = true,
        .ended = true,
        .has_value = true,
        .deleted_count = 1,
        .count = 1,
        .tries = 2,
        .waited_ms = 3,
        .lock_token = 8,
        .ttl_ms = 1,
        .place = 2,
        .oldest = 7,
        .waiting = 3,
        .permits = 4,
        .last_token = 9,
        .value = kv_bytes_str("v"),
        .number = -1,
        .rev = 5,
        .next = kv_bytes_str("n"),
        .node = 6,
        .proto = 1,
        .epoch = 15,
        .cluster_level = 16,
        .level_max = 17,
        .differing = 18,
        .moving = 19,
        .bytes = 21,
        .told = kv_bytes_str("so"),
        .w = 3,
        .replicas = 1,
        .token = kv_bytes_str("t"),
        .time_ms = 10,
        .session = 11,
        .watch = 12,
        .pos = kv_bytes_str("p"),
        .server = kv_bytes_str("s"),
        .version = kv_bytes_str("0"),
        .cluster = 13,
        .at = {.group = 1,
               .rev = 2,
               .term = 3,
               .node = 4,
               .level = RPC_STALE,
               .age_ms = 5},
    };
    s->ats_count = 2;
    s->ats[0] = s->r.at;
    s->ats[1] = (struct rpc_at){.group = 2};
    s->items_count = 2;
    s->items[0] = (struct rpc_item){kv_bytes_str("a"), kv_bytes_str("b"), 6, 0, false};
    s->items[1] = (struct rpc_item){kv_bytes_str("c"), kv_bytes_str("d"), 7, 1, false};
    s->holders_count = 1;
    s->holders[0] =
        (struct rpc_lock_holder){8, kv_bytes_str("o"), kv_bytes_str("v"), 9};
    s->groups_count = 1;
    s->groups[0] = (struct rpc_group_status){1, 2, 3, 4, 5, 6, 2, {7, 8}};
    s->leaders[0] = 2;
    s->each_count = 2;
    s->fact = 35;
    s->moves_count = 1;
    s->moves[0] = (struct rpc_move){
        1, 2, 3, 4, 5, kv_bytes_str("s"), kv_bytes_str("y"), 1, 2, {6}, {7, 8}};
    s->cluster =
        (struct rpc_cluster){.silent_count = 1, .silent = {22}, .silent_s = {23}};
    s->results_count = RPC_TXN_VERBS_COUNT;
    for (uint32_t i = 0; i < RPC_TXN_VERBS_COUNT; i++) {
        s->results[i] = (struct rpc_txn_result){
            (enum rpc_txn_verb)i, true, true, true,     kv_bytes_str("v"),
            kv_bytes_str("n"),    -1,   5,    s->items, 1};
    }
}

/* Adds the fields that only a cluster that has resharded sends. */
static void resharded(struct said *s)
{
    s->r.at.version = 41;
    s->r.min_client = 42;
    s->r.is_cut_off = true;
    s->ats_count = 1; /* A reply of several groups has no version. */
    s->has_job = true;
    s->job = (struct rpc_job){
        1, 2, 3, 4, 5, 6, 7, 8, 9, 10, kv_bytes_str("s"), kv_bytes_str("y")};
}

/* Only session.open names a session, and never 0. */
static void session_settle(struct said *s, int method)
{
    s->r.session = method == RPC_SESSION_OPEN ? KV_MAX(s->r.session, 1) : 0;
}

static void encode_range(struct buf *b, enum rpc_method method, const struct said *s)
{
    const struct rpc_reply *r = &s->r;
    const struct rpc_range_result range = {
        s->ats, s->ats_count, s->items, s->items_count, r->more, r->next, r->token};
    const struct rpc_count_result count = {s->ats,  s->ats_count, r->count,
                                           r->more, r->next,      r->token};
    const struct rpc_delrange_result delrange = {s->ats, s->ats_count, r->deleted_count,
                                                 r->more, r->next};

    if (method == RPC_KV_RANGE || method == RPC_LOCK_LIST) {
        rpc_reply_range(b, 1, &range);
    } else if (method == RPC_KV_COUNT) {
        rpc_reply_count(b, 1, &count);
    } else {
        rpc_reply_delrange(b, 1, &delrange);
    }
}

static void encode_lock(struct buf *b, enum rpc_method method, const struct said *s)
{
    const struct rpc_reply *r = &s->r;
    const struct rpc_lock_result acquired = {
        r->acquired, r->lock_token, r->oldest, (uint32_t)r->ttl_ms, r->place, r->told};
    const struct rpc_lock_info info = {s->holders, s->holders_count, r->waiting,
                                       r->permits, r->last_token};

    switch (rpc_method_lock(method)) {
    case RPC_LOCK_ACQUIRE:
        rpc_reply_acquire(b, 1, &r->at, &acquired);
        return;
    case RPC_LOCK_KEEPALIVE:
        rpc_reply_keepalive(b, 1, &r->at, (uint32_t)r->ttl_ms);
        return;
    case RPC_LOCK_RELEASE:
        rpc_reply_release(b, 1, &r->at, r->released);
        return;
    default:
        rpc_reply_info(b, 1, &r->at, &info);
    }
}

static void encode_node(struct buf *b, enum rpc_method method, const struct fixture *f,
                        const struct said *s)
{
    const struct rpc_reply *r = &s->r;
    const struct rpc_hello hello = {.server = r->server,
                                    .version = r->version,
                                    .proto = r->proto,
                                    .node = r->node,
                                    .cluster = r->cluster,
                                    .time_ms = r->time_ms,
                                    .clock_ms = r->time_ms / 2};
    const struct rpc_session session = {r->session, (uint32_t)r->ttl_ms, r->time_ms};
    struct rpc_cluster levels = s->cluster;

    levels.level = r->cluster_level;
    levels.level_max = r->level_max;
    levels.is_cut_off = r->is_cut_off;
    levels.min_client = r->min_client;
    levels.differing = r->differing;
    levels.moving = r->moving;
    if (method == RPC_HELLO) {
        rpc_reply_hello(b, 1, &r->at, &hello);
    } else if (method == RPC_CLUSTER_STATUS) {
        rpc_reply_status(b, 1, &r->at, &f->map, &levels, s->groups, s->groups_count);
    } else if (method == RPC_CLUSTER_MOVES) {
        rpc_reply_moves(b, 1, &r->at, s->moves, s->moves_count,
                        s->has_job ? &s->job : NULL);
    } else if (method == RPC_CLUSTER_MAP) {
        rpc_reply_map(b, 1, &r->at, &f->map, s->leaders, r->is_cut_off);
    } else {
        rpc_reply_session(b, 1, &r->at, &session);
    }
}

/* From the answer in RESP3. libkv reads only `at` of it, so the rest is as sent. */
static void encode_bloom(struct buf *b, enum rpc_method method, const struct rpc_at *at,
                         const struct said *sent)
{
    struct buf answer;
    struct resp_out out = {.buf = &answer, .is_3 = true};

    buf_init(&answer, KV_RESPONSE_BYTES_MAX);
    if (method == RPC_BF_RESERVE || method == RPC_BF_LOAD) {
        resp_simple(out, "OK");
    } else if (method == RPC_BF_DUMP && sent->r.has_value) {
        resp_bulk(out, sent->r.value);
    } else if (method == RPC_BF_DUMP) {
        resp_nil(out);
    } else if (method == RPC_BF_ADD || method == RPC_BF_EXISTS) {
        resp_bool(out, sent->r.found);
    } else if (method == RPC_BF_INFO) {
        resp_list(out, RESP_MAP, 5);
        for (uint32_t i = 0; i < 5; i++) {
            resp_simple(out, "Name");
            if (i == 4 && sent->fact == 0) {
                resp_nil(out); /* It does not expand. */
            } else {
                resp_int(out, sent->fact == 0 ? 0 : sent->fact - (4 - i));
            }
        }
    } else {
        resp_list(out, RESP_ARRAY, sent->each_count + 1);
        for (uint32_t i = 0; i <= sent->each_count; i++) {
            resp_bool(out, i % 2 == 1);
        }
    }
    assert_int_equal(answer.error, 0);
    rpc_reply_bloom(b, 1, at, method, buf_bytes(&answer));
    buf_close(&answer);
}

/* A reply with `tries` is from a cross-group transaction. */
static void encode_txn(struct buf *b, enum rpc_method method, const struct rpc_at *at,
                       const struct said *s)
{
    const struct rpc_reply *r = &s->r;
    struct rpc_txn_more more = {.tries = r->tries, .waited_ms = r->waited_ms};

    if (method != RPC_KV_TXN) {
        more.vote = r->value.len > 0 ? r->value : kv_bytes_str("v");
    } else if (r->tries > 0) {
        more.ats = s->ats;
        more.ats_count = s->ats_count;
    }
    rpc_reply_txn_more(b, 1, at, r->succeeded, r->rev, s->results, s->results_count,
                       &more);
}

static void encode(struct buf *b, enum rpc_method method, const struct fixture *f,
                   struct said *s)
{
    const struct rpc_reply *r = &s->r;
    const struct rpc_item item = {.value = r->value, .rev = r->rev};
    const struct rpc_cas_result cas = {r->swapped, r->rev, r->has_value, r->value};
    const struct rpc_change change = {r->epoch, r->cluster_level, r->replicas, r->bytes,
                                      .told = r->told};
    struct rpc_at at = r->at;

    buf_reset(b);
    at.token = r->token; /* The field next to `at` in reads and writes. */
    at.replicas = r->replicas;
    at.repeated = r->repeated;
    s->ats[0].token = r->token; /* The first element repeats the token. */
    s->ats[0].replicas = r->replicas;
    s->ats[0].repeated = r->repeated;
    s->ats[0].version = r->at.version;
    switch (method) {
    case RPC_KV_GET:
    case RPC_USER_LIST:
    case RPC_USER_FETCH:
    case RPC_AUDIT_SEALS:
    case RPC_LOCK_WAITS:
    case RPC_CLUSTER_WAITS:
    case RPC_CLUSTER_MOMENT:
    case RPC_CLUSTER_CHECK_ROWS:
    case RPC_KV_HISTORY:
    case RPC_MOMENT_HOLD:
    case RPC_MOVE_STEP:
    case RPC_CLUSTER_FACTS:
        at.ttl_ms = r->ttl_ms;
        rpc_reply_get(b, 1, &at, r->found ? &item : NULL);
        return;
    case RPC_KV_PUT:
    case RPC_AUDIT_SEAL:
        at.has_swapped = true;
        at.swapped = r->swapped;
        rpc_reply_put(b, 1, &at, r->rev);
        return;
    case RPC_KV_GETSET:
        rpc_reply_getset(b, 1, &at, r->found ? &item : NULL, r->rev);
        return;
    case RPC_KV_DEL:
        rpc_reply_del(b, 1, &at, r->deleted, r->rev);
        return;
    case RPC_KV_CAS:
    case RPC_KV_TOUCH:
    case RPC_USER_SET:
        rpc_reply_cas(b, 1, &at, &cas);
        return;
    case RPC_KV_INCR:
        rpc_reply_incr(b, 1, &at, r->number, r->rev);
        return;
    case RPC_KV_ADD:
        rpc_reply_add(b, 1, &at, r->value.len > 0 ? r->value : kv_bytes_str("k"),
                      r->rev);
        return;
    case RPC_KV_TXN:
    case RPC_PARTS:
        encode_txn(b, method, &at, s);
        return;
    case RPC_KV_RANGE:
    case RPC_LOCK_LIST:
    case RPC_KV_COUNT:
    case RPC_KV_DELRANGE:
        encode_range(b, method, s);
        return;
    case RPC_KV_WATCH:
        rpc_reply_watch(b, 1, &r->at, r->watch, r->pos);
        return;
    case RPC_KV_UNWATCH:
        rpc_reply_unwatch(b, 1, &r->at, r->ended);
        return;
    case RPC_SESSION_CLOSE:
        rpc_reply_session_closed(b, 1, &r->at);
        return;
    case RPC_CLUSTER_DOOR:
        rpc_reply_auth(b, 1, &r->at, &s->auth);
        return;
    case RPC_CLUSTER_SET_W:
        rpc_reply_set_w(b, 1, &r->at, r->w);
        return;
    case RPC_CHANGES:
        rpc_reply_change(b, 1, &r->at, &change);
        return;
    case RPC_HELLO:
    case RPC_CLUSTER_STATUS:
    case RPC_CLUSTER_MAP:
    case RPC_CLUSTER_MOVES:
    case RPC_SESSION_OPEN:
    case RPC_SESSION_KEEPALIVE:
        encode_node(b, method, f, s);
        return;
    case RPC_LOCK_ACQUIRE:
    case RPC_LOCK_KEEPALIVE:
    case RPC_LOCK_RELEASE:
    case RPC_LOCK_INFO:
    case RPC_SEM_ACQUIRE:
    case RPC_SEM_KEEPALIVE:
    case RPC_SEM_RELEASE:
    case RPC_SEM_INFO:
    case RPC_ELECTION_CAMPAIGN:
    case RPC_ELECTION_KEEPALIVE:
    case RPC_ELECTION_RESIGN:
    case RPC_LOCK_REVOKE:
    case RPC_ELECTION_LEADER:
        encode_lock(b, method, s);
        return;
    case RPC_RUNS:
        if (method == RPC_REDIS_READ || method == RPC_REDIS_WRITE) {
            rpc_reply_run(b, 1, &at, r->value, (uint32_t)r->count);
        } else {
            encode_bloom(b, method, &at, &f->sent);
        }
        return;
    case RPC_UNKNOWN:
    case RPC_METHODS_COUNT:
        break;
    }
    fail_msg("no such method");
}

/* The lists of a decoded reply, as arrays. `sent` says which verbs were asked for. */
static void lists_read(struct said *s, const struct said *sent)
{
    static struct rpc_item items[KV_TXN_OPS_MAX][10];
    const struct rpc_reply *r = &s->r;

    rpc_reply_auth_get(r, &s->auth);
    s->ats_count = r->ats.count;
    s->items_count = r->items.count;
    s->holders_count = r->holders.count;
    s->groups_count = r->groups.count;
    s->results_count = r->results.count;
    for (uint32_t i = 0; i < s->ats_count; i++) {
        rpc_reply_at_get(r, i, &s->ats[i]);
    }
    for (uint32_t i = 0; i < s->items_count; i++) {
        rpc_reply_item_get(r, i, &s->items[i]);
    }
    for (uint32_t i = 0; i < s->holders_count; i++) {
        rpc_reply_holder_get(r, i, &s->holders[i]);
    }
    for (uint32_t i = 0; i < s->groups_count; i++) {
        rpc_reply_group_get(r, i, &s->groups[i]);
    }
    s->moves_count = r->moves.count;
    for (uint32_t i = 0; i < s->moves_count; i++) {
        rpc_reply_move_get(r, i, &s->moves[i]);
    }
    s->has_job = r->jobs.count > 0;
    if (s->has_job) {
        rpc_reply_job_get(r, 0, &s->job);
    }
    s->cluster.silent_count = r->silent.count;
    for (uint32_t i = 0; i < r->silent.count; i++) {
        s->cluster.silent[i] = rpc_reply_node_get(&r->silent, i);
        s->cluster.silent_s[i] = rpc_reply_node_get(&r->silent_s, i);
    }
    for (uint32_t i = 0; i < r->leaders.count; i++) {
        s->leaders[i] = rpc_reply_node_get(&r->leaders, i);
    }
    for (uint32_t i = 0; i < s->results_count; i++) {
        struct rpc_reply_op op;

        rpc_reply_result_get(r, i, &op);
        assert_true(op.items.count <= KV_ARRAY_COUNT(items[i]));
        for (uint32_t k = 0; k < op.items.count; k++) {
            rpc_reply_list_item_get(&op.items, k, &items[i][k]);
        }
        s->results[i] = (struct rpc_txn_result){sent->results[i].verb,
                                                op.found,
                                                op.deleted,
                                                op.more,
                                                op.value,
                                                op.next,
                                                op.number,
                                                op.rev,
                                                items[i],
                                                op.items.count};
    }
}

static void expect_the_same_back(struct fixture *f, enum rpc_method method)
{
    const struct buf *b = &f->b[0];

    encode(&f->b[0], method, f, &f->sent);
    assert_int_equal(b->error, 0);
    assert_int_equal(scan_whole(&scan_limits_response, b->data, b->len), 0);
    if (rpc_reply_decode(&f->decoder, buf_bytes(b), method, &f->got.r) != 0) {
        fail_msg("%s: its client does not understand it", rpc_method_name(method));
    }
    lists_read(&f->got, &f->sent);
    encode(&f->b[1], method, f, &f->got);
    if (!kv_bytes_equal(buf_bytes(b), buf_bytes(&f->b[1]))) {
        fail_msg("%s: understood as something else", rpc_method_name(method));
    }
}

/* {"a"=>"b"} as {a:'b'}, which is easier to read in a C string. */
static const char *result_of(const struct buf *b)
{
    static char out[4096];
    const char *text = strchr(test_print(b), '{');
    size_t len = 0;

    assert_non_null(text);
    for (; text[1] != '\0'; text++) { /* Without the message's last bracket. */
        bool is_name = false;

        if (strncmp(text, "\"=>", 3) == 0) {
            out[len++] = ':';
            text += 2;
            continue;
        }
        is_name = *text == '"' &&
                  strspn(text + 1, "abcdefghijklmnopqrstuvwxyz_") ==
                      strcspn(text + 1, "\"") &&
                  strncmp(text + 1 + strcspn(text + 1, "\""), "\"=>", 3) == 0;
        if (!is_name) {
            out[len++] = *text == '"' ? '\'' : *text;
        }
    }
    out[len] = '\0';
    return out;
}

/* One node and one group. Clients are not sent the fields of feature level 2. */
static void map_sample(struct map *m)
{
    map_init(m, 13);
    m->epoch = 14;
    m->level = LEVEL_MEMBERS;
    m->next = 5;
    m->heal_ms = 20;
    m->nodes_count = m->groups_count = 1;
    m->nodes[0] = (struct map_node){1, 2, 3, 4, "h", "z", 5, 6, 0, true, 0, false};
    m->groups[0] = (struct map_group){
        .id = 1, .w = 2, .replicas_count = 1, .bootstrap_nodes_count = 1};
    m->groups[0].replicas[0] = (struct map_replica){3, 4};
    m->groups[0].bootstrap_nodes[0] = 3;
}

/* Returns true if the file's next line differs from the reply's text. */
static bool differs(FILE *file, const char *method, const char *result)
{
    char want[1024];
    char got[1024];

    (void)snprintf(got, sizeof got, "%s %s\n", method, result);
    if (fgets(want, sizeof want, file) != NULL && strcmp(got, want) == 0) {
        return false;
    }
    print_error("%s", got);
    return true;
}

/* Each method has two lines: its minimal reply, and one with every field set. */
static void every_reply_is_as_documented(void **state)
{
    struct fixture *f = *state;
    FILE *file = fopen("tests/rpc/replies.txt", "r");
    int wrong = 0;

    assert_non_null(file);
    map_sample(&f->map);
    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        for (uint32_t i = 0; i < 2; i++) {
            memset(&f->sent, 0, sizeof f->sent);
            f->sent.r.pos = kv_bytes_str("p");
            if (m == RPC_REDIS_READ || m == RPC_REDIS_WRITE) {
                /* A command batch always has a reply. */
                f->sent.r.value = kv_bytes_str("_");
            }
            f->sent.ats_count = 1;
            f->map.nodes_count = f->map.groups_count = i;
            if (i == 1) {
                numbered(&f->sent);
            }
            session_settle(&f->sent, m);
            encode(&f->b[0], (enum rpc_method)m, f, &f->sent);
            wrong +=
                differs(file, rpc_method_name((enum rpc_method)m), result_of(&f->b[0]));
        }
    }
    assert_int_equal(fgetc(file), EOF);
    (void)fclose(file);
    assert_int_equal(wrong, 0);
}

static void every_reply_comes_back_as_it_was(void **state)
{
    struct fixture *f = *state;

    map_init(&f->map, UINT64_MAX);
    f->map.nodes_count = KV_NODES_MAX;
    f->map.groups_count = KV_GROUPS_MAX;
    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        memset(&f->sent, 0, sizeof f->sent);
        f->sent.ats_count = 1;
        session_settle(&f->sent, m);
        expect_the_same_back(f, (enum rpc_method)m);
        numbered(&f->sent);
        session_settle(&f->sent, m);
        expect_the_same_back(f, (enum rpc_method)m);
        greatest(f, &f->sent);
        session_settle(&f->sent, m);
        expect_the_same_back(f, (enum rpc_method)m);
    }
}

static void expect_in_reply(struct fixture *f, enum rpc_method method, const char *text)
{
    expect_the_same_back(f, method);
    if (strstr(result_of(&f->b[0]), text) == NULL) {
        fail_msg("%s lacks %s", result_of(&f->b[0]), text);
    }
}

static void fields_of_resharding_are_as_documented(void **state)
{
    static const enum rpc_method parts[] = {RPC_KV_GET,   RPC_KV_RANGE,
                                            RPC_KV_COUNT, RPC_KV_DELRANGE,
                                            RPC_KV_TXN,   RPC_REDIS_READ};
    struct fixture *f = *state;

    map_sample(&f->map);
    f->map.last_group = 43;
    f->map.layout = 44;
    f->map.groups[0].version = 40;
    f->map.groups[0].handoff = (struct raft_pos){45, 46};
    numbered(&f->sent);
    resharded(&f->sent);
    for (size_t i = 0; i < KV_ARRAY_COUNT(parts); i++) {
        expect_in_reply(f, parts[i], "group_version:41");
    }
    expect_in_reply(f, RPC_CLUSTER_STATUS, "min_client:42");
    expect_in_reply(f, RPC_CLUSTER_MOVES,
                    "jobs:[{moves_left:1, slots_left:2, bytes_left:3, from:4, to:5, "
                    "bytes:6, copied:7, age_ms:8, still_ms:9, canceled:10, state:'s', "
                    "why:'y'}]");
    expect_in_reply(f, RPC_CLUSTER_MAP,
                    "sharding:{last_group:43, layout:44, added:false, job:0, "
                    "groups:[[0, 40, 45, 46]], slots:nil, move:nil}");
}

/* Every list is full and every number is at its maximum. The map is not valid. */
static void greatest_map(struct map *m)
{
    memset(m, 0xff, sizeof *m);
    m->nodes_count = KV_NODES_MAX;
    m->groups_count = KV_GROUPS_MAX;
    m->has_added = m->move.is_unsettled = true;
    for (uint32_t i = 0; i < KV_NODES_MAX; i++) {
        m->nodes[i].host[KV_HOST_BYTES_MAX] = m->nodes[i].zone[KV_ZONE_BYTES_MAX] = 0;
        m->nodes[i].state = MAP_HERE;
        m->nodes[i].is_reader = m->nodes[i].is_drained = true;
    }
    for (uint32_t i = 0; i < KV_GROUPS_MAX; i++) {
        m->groups[i].replicas_count = KV_REPLICAS_MAX;
        m->groups[i].bootstrap_nodes_count = KV_REPLICAS_MAX;
    }
}

static void largest_replies_during_a_job_fit_every_release(void **state)
{
    static const enum rpc_method methods[] = {RPC_CLUSTER_STATUS, RPC_CLUSTER_MAP,
                                              RPC_CLUSTER_MOVES, RPC_KV_RANGE};
    struct scan_limits limits = scan_limits_response;
    struct fixture *f = *state;
    struct said *s = &f->sent;

    limits.nodes_max = FIRST_RELEASE_NODES_MAX;
    greatest_map(&f->map);
    greatest(f, s);
    resharded(s);
    s->r.at.version = UINT64_MAX;
    s->r.min_client = UINT32_MAX;
    memset(&s->job, 0xff, sizeof s->job);
    s->job.state = s->job.why = kv_bytes(f->fill, KV_ERROR_TEXT_MAX);
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        expect_the_same_back(f, methods[i]);
        assert_int_equal(scan_whole(&limits, f->b[0].data, f->b[0].len), 0);
    }
}

/* Returns true for fields that clients ignore, whatever their type. */
static bool is_passed_over(enum rpc_method method, const char *field)
{
    static const char *const names[] = {"features", "clock",  "nodes",    "v",
                                        "vnodes",   "done",   "added",    "each",
                                        "capacity", "layers", "expansion"};

    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        if (strcmp(field, names[i]) == 0) {
            return true;
        }
    }
    return method == RPC_CLUSTER_MAP && strcmp(field, "groups") == 0;
}

static void a_reply_with_one_wrong_type_is_refused(void **state)
{
    struct fixture *f = *state;

    map_sample(&f->map);
    for (int m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        char field[SPOIL_FIELD_BYTES];

        memset(&f->sent, 0, sizeof f->sent);
        numbered(&f->sent);
        resharded(&f->sent);
        f->sent.ats_count = m == RPC_KV_COUNT ? 1 : 2; /* One form has a version. */
        session_settle(&f->sent, m);
        encode(&f->b[0], (enum rpc_method)m, f, &f->sent);
        for (uint32_t n = 0; spoil(buf_bytes(&f->b[0]), n, &f->b[1], field); n++) {
            int rc = rpc_reply_decode(&f->decoder, buf_bytes(&f->b[1]),
                                      (enum rpc_method)m, &f->got.r);
            bool is_taken = rc == 0 && f->got.r.error == 0;

            if (is_taken != is_passed_over((enum rpc_method)m, field)) {
                fail_msg("%s is %s: %s", rpc_method_name((enum rpc_method)m),
                         is_taken ? "taken" : "refused", test_print(&f->b[1]));
            }
        }
    }
}

static const struct CMUnitTest tests[] = {
    cmocka_unit_test_setup_teardown(every_reply_comes_back_as_it_was, set_up,
                                    tear_down),
    cmocka_unit_test_setup_teardown(every_reply_is_as_documented, set_up, tear_down),
    cmocka_unit_test_setup_teardown(fields_of_resharding_are_as_documented, set_up,
                                    tear_down),
    cmocka_unit_test_setup_teardown(largest_replies_during_a_job_fit_every_release,
                                    set_up, tear_down),
    cmocka_unit_test_setup_teardown(a_reply_with_one_wrong_type_is_refused, set_up,
                                    tear_down),
};

TEST_MAIN("rpc/reply_sizes", tests)
