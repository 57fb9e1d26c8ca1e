/* tests/sim/fill.c - clients that fill and invalidate a cache (invariant 33).
 *
 * Each key caches an increasing version number. A client that changes the source then
 * deletes the key. A client that gets a fill token reads the source and stores the
 * value later, often after a leader change. The checks:
 *
 *   - after an acknowledged delete, no read returns an older version;
 *   - no write of the key lies between the get that gave a token and its stored put. */
#include <inttypes.h>
#include <stdio.h>

#include "common/base/arena.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "tests/sim/ask.h"
#include "tests/sim/kinds.h"
#include "tests/sim/shards.h"

enum {
    FILL_KEYS = 12,
    FILL_HOT_KEYS = 2, /* Changed and filled without delay. */
    FILL_KEPT = 16,    /* Writes remembered per key. */
    FILL_SLOW_MS = 6000,
    FILL_SEEDS = 64,
    FILL_TRANSFER_EVERY_MS = 300,
};

/* A write at `rev`. `since` is the revision of the get for a fill, else `rev`. */
struct fill_write {
    uint64_t since, rev;
};

struct fill_source {
    uint64_t version;
    uint64_t change_us;        /* Earliest next change. */
    uint64_t floor, floor_rev; /* Lowest version allowed from floor_rev on. */
    struct fill_write writes[FILL_KEPT];
    uint32_t writes_count;
};

struct fill_token {
    uint64_t token; /* 0: none. */
    uint64_t since;
    uint64_t version;
    uint64_t put_us; /* When the computation finishes. */
};

struct filler {
    struct fill_source sources[FILL_KEYS]; /* Only the last fill client's are used. */
    struct fill_token tokens[FILL_KEYS];
    uint32_t key;           /* Key of the request in flight. */
    struct fill_token used; /* By the put in flight; a delete sets only `version`. */
    bool is_keeping;
};

static struct fill_source *source_of(struct sim *s, uint32_t key)
{
    const struct sim_client *last = &s->clients[s->swarm.clients - 1];

    while (last->kind != &kind_fill) {
        last--;
    }
    return &((struct filler *)last->own)->sources[key];
}

static struct kv_bytes name_of(uint32_t key, const char *tail, char out[ASK_NAME_BYTES])
{
    snprintf(out, ASK_NAME_BYTES, "memo-%02u%s", key, tail);
    return kv_bytes_str(out);
}

static uint64_t later_us(const struct sim *s, struct sim_client *c, uint32_t key)
{
    return s->now_us +
           (key < FILL_HOT_KEYS ? 0 : 1000 * prng_below(&c->prng, FILL_SLOW_MS));
}

/* ---- requests ---- */

static void ask_get(struct sim *s, struct sim_client *c, struct rpc_request *q)
{
    struct filler *f = c->own;
    struct rpc_options *o = &q->options;

    ask_begin(s, c, q, RPC_KV_GET, LINEAR_READ);
    if (ask_chance(c, 4)) {
        c->level = o->level = RPC_STALE;
        c->max_age_ms = UINT32_MAX;
        o->has |= RPC_OPT_BIT(RPC_OPT_level);
    }
    o->fill_ms =
        ask_chance(c, 4) ? 1 + (uint32_t)prng_below(&c->prng, 500) : FILL_SLOW_MS;
    o->early_ms = ask_chance(c, 2) ? 0 : (uint32_t)prng_below(&c->prng, FILL_SLOW_MS);
    o->wait_ms = ask_chance(c, 4) ? (uint32_t)prng_below(&c->prng, 100) : 0;
    o->has |= RPC_OPT_BIT(RPC_OPT_fill_ms) | RPC_OPT_BIT(RPC_OPT_early_ms) |
              RPC_OPT_BIT(RPC_OPT_wait_ms);
    f->is_keeping = f->tokens[f->key].token != 0;
    if (f->is_keeping) {
        o->fill = f->tokens[f->key].token;
        o->fill_ms = ask_chance(c, 500) ? 0 : FILL_SLOW_MS;
        o->has |= RPC_OPT_BIT(RPC_OPT_fill);
    }
}

static void ask_put(struct sim *s, struct sim_client *c, struct rpc_request *q,
                    uint8_t value[8])
{
    struct filler *f = c->own;

    ask_begin(s, c, q, RPC_KV_PUT, LINEAR_WRITE);
    f->used = f->tokens[f->key];
    f->tokens[f->key].token = 0;
    kv_put_u64le(value, f->used.version);
    q->value = kv_bytes(value, 8);
    q->options.fill = f->used.token;
    q->options.ttl_ms = 1 + (uint32_t)prng_below(&c->prng, FILL_SLOW_MS);
    q->options.has |= RPC_OPT_BIT(RPC_OPT_fill) | RPC_OPT_BIT(RPC_OPT_ttl_ms);
}

/* Changes the source, and deletes its key with one of three methods. */
static void ask_delete(struct sim *s, struct sim_client *c, struct rpc_request *q)
{
    static const enum rpc_method ways[] = {RPC_KV_DEL, RPC_KV_DEL, RPC_KV_TXN,
                                           RPC_KV_DELRANGE};
    struct filler *f = c->own;
    struct fill_source *source = source_of(s, f->key);

    ask_begin(s, c, q, ways[prng_below(&c->prng, KV_ARRAY_COUNT(ways))], LINEAR_DELETE);
    source->change_us = later_us(s, c, f->key);
    f->used = (struct fill_token){.version = ++source->version};
}

static bool fill_choose(struct sim *s, struct sim_client *c, struct buf *b)
{
    const struct node *n = s->nodes[c->node].node;
    struct filler *f = c->own;
    char name[ASK_NAME_BYTES], end[ASK_NAME_BYTES];
    struct rpc_txn_op del = {.verb = RPC_TXN_DEL};
    struct rpc_request q;
    struct buf packed;
    uint8_t value[8];

    if (n == NULL || !n->map_known) {
        return false;
    }
    f->key =
        (uint32_t)prng_below(&c->prng, ask_chance(c, 2) ? FILL_HOT_KEYS : FILL_KEYS);
    if (f->tokens[f->key].token != 0 && f->tokens[f->key].put_us <= s->now_us) {
        ask_put(s, c, &q, value);
    } else if (source_of(s, f->key)->change_us <= s->now_us && ask_chance(c, 3)) {
        ask_delete(s, c, &q);
    } else {
        ask_get(s, c, &q);
    }
    c->op.key = ASK_OTHER_KEYS + f->key;
    q.key = q.begin = del.key = name_of(f->key, "", name);
    q.end = name_of(f->key, "-", end);
    buf_init(&packed, 4096);
    rpc_txn_encode(&packed, &(struct rpc_txn){.ops = {&del}, .ops_count = {1}});
    q.txn_packed = buf_bytes(&packed);
    ask_send(s, c, &q, b);
    buf_close(&packed);
    return true;
}

/* ---- checks ---- */

static void write_note(struct sim *s, uint32_t key, struct fill_write w)
{
    struct fill_source *source = source_of(s, key);

    for (uint32_t i = 0; i < KV_MIN(source->writes_count, (uint32_t)FILL_KEPT); i++) {
        struct fill_write first = source->writes[i].rev < w.rev ? source->writes[i] : w;
        struct fill_write last = source->writes[i].rev < w.rev ? w : source->writes[i];

        if (first.rev > last.since) {
            judge_fail(&s->judge, JUDGE_FILL,
                       "key %u: a token of revision %" PRIu64 " was stored at %" PRIu64
                       ", after a write at %" PRIu64,
                       key, last.since, last.rev, first.rev);
        }
    }
    source->writes[source->writes_count++ % FILL_KEPT] = w;
}

static void take_get(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    struct filler *f = c->own;
    const struct fill_source *source = source_of(s, f->key);
    uint64_t version = r->value.len == 8 ? kv_get_u64le(r->value.data) : 0;

    if (r->found && r->at.rev >= source->floor_rev && version < source->floor) {
        judge_fail(&s->judge, JUDGE_FILL,
                   "key %u: version %" PRIu64 " is read at revision %" PRIu64
                   "; it was deleted for %" PRIu64 " at %" PRIu64,
                   f->key, version, r->at.rev, source->floor, source->floor_rev);
    }
    if (f->is_keeping && r->fill != 0 && r->fill != f->tokens[f->key].token) {
        judge_fail(&s->judge, JUDGE_FILL,
                   "key %u: extending a fill token returned another token", f->key);
    }
    if (!f->is_keeping && r->fill != 0) {
        s->counts.fill_tokens++;
        f->tokens[f->key] = (struct fill_token){r->fill, r->at.rev, source->version,
                                                later_us(s, c, f->key)};
    }
}

static void take_delete(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    const struct filler *f = c->own;
    struct fill_source *source = source_of(s, f->key);
    char name[ASK_NAME_BYTES];
    struct kv_bytes key = name_of(f->key, "", name);

    for (uint32_t i = 0; i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        /* A range delete that meets a handoff may have to start over. */
        if (s->shards == NULL
                ? at.group != kinds_group_of(s, key)
                : r->more || !shards_owned(s, at.group, at.rev, slot_of(key))) {
            continue;
        }
        write_note(s, f->key, (struct fill_write){at.rev, at.rev});
        if (f->used.version > source->floor) {
            source->floor = f->used.version;
            source->floor_rev = at.rev;
        }
    }
}

static void fill_answer(struct sim *s, struct sim_client *c, const struct rpc_reply *r)
{
    const struct filler *f = c->own;

    ask_finish(s, c, r->error == 0 ? LINEAR_OK : ask_outcome(r->error), r->error);
    if (r->error != 0) {
        return;
    }
    if (c->method == RPC_KV_GET) {
        take_get(s, c, r);
    } else if (c->method != RPC_KV_PUT) {
        take_delete(s, c, r);
    } else if (r->swapped) {
        s->counts.fill_stored++;
        write_note(s, f->key, (struct fill_write){f->used.since, r->rev});
    } else {
        s->counts.fill_refused++;
    }
}

static void fill_open(struct sim *s, struct sim_client *c)
{
    (void)s;
    c->own = kv_mem_zalloc(sizeof(struct filler));
    KV_ASSERT(c->own != NULL);
}

void fill_swarm(uint64_t seed, struct sim_swarm *w)
{
    if (seed % FILL_SEEDS == FILL_SEEDS / 4) {
        w->kinds = 1u << KINDS_fill;
        w->nodes = w->replicas = 3;
        w->groups = 1;
        w->f = (struct sim_strengths){.transfer_every_ms = FILL_TRANSFER_EVERY_MS};
    }
}

const struct client_kind kind_fill = {
    .open = fill_open, .choose = fill_choose, .answer = fill_answer};
