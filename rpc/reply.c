/* rpc/reply.c - replies as servers send them. */
#include "rpc/reply.h"

#include "rpc/event.h"
#include "rpc/map.h"
#include "rpc/pack.h"
#include "rpc/resp.h"
#include "common/util/text.h"

static void reply_begin(struct buf *b, uint32_t msgid, uint32_t pairs)
{
    pack_array(b, 4);
    pack_uint(b, RPC_RESPONSE);
    pack_uint(b, msgid);
    pack_nil(b);
    pack_map(b, pairs);
}

static void reply_pack_at(struct buf *b, const struct rpc_at *at)
{
    pack_array(b, 6);
    pack_uint(b, at->group);
    pack_uint(b, at->rev);
    pack_uint(b, at->term);
    pack_uint(b, at->node);
    pack_str(b, rpc_level_name(at->level));
    pack_uint(b, at->age_ms);
}

static void reply_pack_number(struct buf *b, const char *name, uint64_t number)
{
    pack_str(b, name);
    pack_uint(b, number);
}

static uint32_t reply_extras(const struct rpc_at *at)
{
    return (at->token.len > 0 ? 1u : 0u) + (at->ttl_ms > 0 ? 1u : 0u) +
           (at->replicas > 0 ? 1u : 0u) + (at->fill > 0 ? 1u : 0u) + at->has_swapped +
           at->repeated + (at->audit.len > 0 ? 1u : 0u) + (at->version > 0 ? 1u : 0u);
}

/* The pairs that stand beside `at` where they are set. */
static void reply_pack_extras(struct buf *b, const struct rpc_at *at)
{
    if (at->token.len > 0) {
        pack_str(b, "token");
        pack_bin(b, at->token);
    }
    if (at->audit.len > 0) {
        pack_str(b, "audit");
        pack_bin(b, at->audit);
    }
    if (at->ttl_ms > 0) {
        pack_str(b, "ttl_ms");
        pack_uint(b, at->ttl_ms);
    }
    if (at->replicas > 0) {
        pack_str(b, "replicas");
        pack_uint(b, at->replicas);
    }
    if (at->fill > 0) {
        pack_str(b, "fill");
        pack_uint(b, at->fill);
    }
    if (at->version > 0) {
        reply_pack_number(b, "group_version", at->version);
    }
    if (at->has_swapped) {
        pack_str(b, "swapped");
        pack_bool(b, at->swapped);
    }
    if (at->repeated) {
        pack_str(b, "repeated");
        pack_bool(b, true);
    }
}

/* Head, and `at` as the first pair. */
static void reply_begin_at(struct buf *b, uint32_t msgid, uint32_t pairs,
                           const struct rpc_at *at)
{
    reply_begin(b, msgid, pairs + reply_extras(at));
    pack_str(b, "at");
    reply_pack_at(b, at);
    reply_pack_extras(b, at);
}

static void reply_pack_rev(struct buf *b, uint64_t rev)
{
    pack_str(b, "rev");
    pack_uint(b, rev);
}

void rpc_reply_get(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   const struct rpc_item *found)
{
    reply_begin_at(b, msgid, 4, at);
    pack_str(b, "found");
    pack_bool(b, found != NULL);
    reply_pack_rev(b, found == NULL ? 0 : found->rev);
    pack_str(b, "value");
    pack_bin_or_nil(b, found != NULL, found == NULL ? kv_bytes(NULL, 0) : found->value);
}

void rpc_reply_put(struct buf *b, uint32_t msgid, const struct rpc_at *at, uint64_t rev)
{
    reply_begin_at(b, msgid, 2, at);
    reply_pack_rev(b, rev);
}

void rpc_reply_run(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   struct kv_bytes answers, uint32_t count)
{
    reply_begin_at(b, msgid, 3, at);
    pack_str(b, "count");
    pack_uint(b, count);
    pack_str(b, "value");
    pack_bin(b, answers);
}

void rpc_reply_bloom(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     enum rpc_method method, struct kv_bytes answer)
{
    static const char *const diag[] = {"capacity", "bytes", "layers", "count",
                                       "expansion"};
    bool is_info = method == RPC_BF_INFO;
    bool is_bare = method == RPC_BF_RESERVE || method == RPC_BF_LOAD;
    struct resp_item item;
    size_t fact = 0;

    reply_begin_at(b, msgid, is_info ? 1 + KV_ARRAY_COUNT(diag) : is_bare ? 1 : 2, at);
    if (method == RPC_BF_DUMP) {
        bool has = resp_next(&answer, &item) && item.type == '$';

        pack_str(b, "value");
        pack_bin_or_nil(b, has, has ? item.text : kv_bytes(NULL, 0));
    } else if (!is_info && !is_bare) {
        pack_str(b, method == RPC_BF_ADD      ? "added"
                    : method == RPC_BF_EXISTS ? "found"
                                              : "each");
    }
    while (resp_next(&answer, &item)) {
        if (item.type == RESP_ARRAY) {
            pack_array(b, (uint32_t)item.number);
        } else if (item.type == '#') {
            pack_bool(b, item.number == 1);
        } else if ((item.type == ':' || item.type == '_') &&
                   fact < KV_ARRAY_COUNT(diag)) {
            pack_str(b, diag[fact++]);
            pack_uint(b, (uint64_t)item.number);
        }
    }
}

void rpc_reply_getset(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct rpc_item *before, uint64_t rev)
{
    bool known = before != NULL && before->value.data != NULL;

    reply_begin_at(b, msgid, 4, at);
    pack_str(b, "found");
    pack_bool(b, before != NULL);
    reply_pack_rev(b, rev);
    pack_str(b, "value");
    pack_bin_or_nil(b, known, known ? before->value : kv_bytes(NULL, 0));
}

void rpc_reply_del(struct buf *b, uint32_t msgid, const struct rpc_at *at, bool deleted,
                   uint64_t rev)
{
    reply_begin_at(b, msgid, 3, at);
    pack_str(b, "deleted");
    pack_bool(b, deleted);
    reply_pack_rev(b, rev);
}

void rpc_reply_cas(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   const struct rpc_cas_result *result)
{
    reply_begin_at(b, msgid, 4, at);
    pack_str(b, "swapped");
    pack_bool(b, result->swapped);
    reply_pack_rev(b, result->rev);
    pack_str(b, "value");
    pack_bin_or_nil(b, result->has_value, result->value);
}

void rpc_reply_incr(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    int64_t value, uint64_t rev)
{
    reply_begin_at(b, msgid, 3, at);
    pack_str(b, "value");
    pack_int(b, value);
    reply_pack_rev(b, rev);
}

void rpc_reply_poll(struct buf *b, const struct rpc_at *at, struct kv_bytes notes,
                    struct kv_bytes pos, bool more)
{
    reply_begin_at(b, 0, 5, at);
    reply_pack_number(b, "watch", 0);
    pack_str(b, "value");
    pack_bin(b, notes);
    pack_str(b, "pos");
    pack_bin(b, pos);
    pack_str(b, "more");
    pack_bool(b, more);
}

void rpc_reply_acquire(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       const struct rpc_lock_result *result)
{
    bool is_among_older = result->oldest != result->token;

    reply_begin_at(b, msgid, 5u + is_among_older + (result->deadlock.len > 0), at);
    pack_str(b, "acquired");
    pack_bool(b, result->acquired);
    pack_str(b, "token");
    pack_uint(b, result->token);
    pack_str(b, "ttl_ms");
    pack_uint(b, result->ttl_ms);
    pack_str(b, "place");
    pack_uint(b, result->place);
    if (is_among_older) {
        pack_str(b, "oldest");
        pack_uint(b, result->oldest);
    }
    if (result->deadlock.len > 0) {
        pack_str(b, "deadlock");
        pack_str_bytes(b, result->deadlock);
    }
}

void rpc_reply_keepalive(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                         uint32_t ttl_ms)
{
    reply_begin_at(b, msgid, 2, at);
    pack_str(b, "ttl_ms");
    pack_uint(b, ttl_ms);
}

void rpc_reply_release(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       bool released)
{
    reply_begin_at(b, msgid, 2, at);
    pack_str(b, "released");
    pack_bool(b, released);
}

void rpc_reply_info(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    const struct rpc_lock_info *info)
{
    KV_ASSERT(info->holders_count <= KV_LOCK_PERMITS_MAX);
    reply_begin_at(b, msgid, 5, at);
    pack_str(b, "permits");
    pack_uint(b, info->permits);
    pack_str(b, "last_token");
    pack_uint(b, info->last_token);
    pack_str(b, "waiting");
    pack_uint(b, info->waiting);
    pack_str(b, "holders");
    pack_array(b, info->holders_count);
    for (uint32_t i = 0; i < info->holders_count; i++) {
        const struct rpc_lock_holder *h = &info->holders[i];

        pack_map(b, 4);
        pack_str(b, "token");
        pack_uint(b, h->token);
        pack_str(b, "owner");
        pack_bin(b, h->owner);
        pack_str(b, "value");
        pack_bin(b, h->value);
        pack_str(b, "left_ms");
        pack_uint(b, h->left_ms);
    }
}

static void reply_pack_items(struct buf *b, const struct rpc_item *items,
                             uint32_t count)
{
    pack_str(b, "items");
    pack_array(b, count);
    for (uint32_t i = 0; i < count; i++) {
        pack_array(b, items[i].ttl_ms == 0 ? 3 : 4);
        pack_bin(b, items[i].key);
        pack_bin(b, items[i].value);
        pack_uint(b, items[i].rev);
        if (items[i].ttl_ms != 0) {
            pack_uint(b, items[i].ttl_ms);
        }
    }
}

/* Begins the reply to a read over several groups: what it is besides `extra` fields. */
static void reply_pack_parts(struct buf *b, uint32_t msgid, uint32_t extra,
                             const struct rpc_at *ats, uint32_t ats_count,
                             struct kv_bytes token, bool more, struct kv_bytes next)
{
    bool has_version = ats_count == 1 && ats[0].version > 0;

    KV_ASSERT(ats_count <= KV_GROUPS_MAX);
    reply_begin(b, msgid, extra + has_version + (token.len > 0 ? 4 : 3));
    pack_str(b, "at");
    pack_array(b, ats_count);
    for (uint32_t i = 0; i < ats_count; i++) {
        reply_pack_at(b, &ats[i]);
    }
    if (has_version) {
        reply_pack_number(b, "group_version", ats[0].version);
    }
    if (token.len > 0) {
        pack_str(b, "token");
        pack_bin(b, token);
    }
    pack_str(b, "more");
    pack_bool(b, more);
    pack_str(b, "next");
    pack_bin_or_nil(b, more, next);
}

void rpc_reply_range(struct buf *b, uint32_t msgid,
                     const struct rpc_range_result *result)
{
    KV_ASSERT(result->items_count <= KV_RANGE_ITEMS_MAX);
    reply_pack_parts(b, msgid, 1, result->ats, result->ats_count, result->token,
                     result->more, result->next);
    reply_pack_items(b, result->items, result->items_count);
}

void rpc_reply_count(struct buf *b, uint32_t msgid,
                     const struct rpc_count_result *result)
{
    reply_pack_parts(b, msgid, 1, result->ats, result->ats_count, result->token,
                     result->more, result->next);
    pack_str(b, "count");
    pack_uint(b, result->keys);
}

void rpc_reply_delrange(struct buf *b, uint32_t msgid,
                        const struct rpc_delrange_result *result)
{
    KV_ASSERT(result->ats_count > 0 && result->ats_count <= KV_GROUPS_MAX);
    reply_begin(b, msgid, 4 + reply_extras(&result->ats[0]));
    pack_str(b, "at");
    pack_array(b, result->ats_count);
    for (uint32_t i = 0; i < result->ats_count; i++) {
        reply_pack_at(b, &result->ats[i]);
    }
    reply_pack_extras(b, &result->ats[0]);
    pack_str(b, "deleted");
    pack_uint(b, result->deleted);
    pack_str(b, "more");
    pack_bool(b, result->more);
    pack_str(b, "next");
    pack_bin_or_nil(b, result->more, result->next);
}

static void reply_pack_op(struct buf *b, const struct rpc_txn_result *r)
{
    switch (r->verb) {
    case RPC_TXN_GET:
        pack_map(b, 3);
        pack_str(b, "found");
        pack_bool(b, r->found);
        reply_pack_rev(b, r->rev);
        pack_str(b, "value");
        pack_bin_or_nil(b, r->found, r->value);
        return;
    case RPC_TXN_PUT:
        pack_map(b, 1);
        reply_pack_rev(b, r->rev);
        return;
    case RPC_TXN_DEL:
        pack_map(b, 2);
        pack_str(b, "deleted");
        pack_bool(b, r->deleted);
        reply_pack_rev(b, r->rev);
        return;
    case RPC_TXN_INCR:
        pack_map(b, 2);
        pack_str(b, "value");
        pack_int(b, r->number);
        reply_pack_rev(b, r->rev);
        return;
    case RPC_TXN_RANGE:
        pack_map(b, 3);
        pack_str(b, "more");
        pack_bool(b, r->more);
        pack_str(b, "next");
        pack_bin_or_nil(b, r->more, r->next);
        reply_pack_items(b, r->items, r->items_count);
        return;
    case RPC_TXN_ADD:
        pack_map(b, 2);
        pack_str(b, "key");
        pack_bin(b, r->value);
        reply_pack_rev(b, r->rev);
        return;
    case RPC_TXN_VERBS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

void rpc_reply_add(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   struct kv_bytes key, uint64_t rev)
{
    reply_begin_at(b, msgid, 3, at);
    pack_str(b, "key");
    pack_bin(b, key);
    reply_pack_rev(b, rev);
}

void rpc_reply_txn(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   bool succeeded, uint64_t rev, const struct rpc_txn_result *results,
                   uint32_t results_count)
{
    rpc_reply_txn_more(b, msgid, at, succeeded, rev, results, results_count,
                       &(struct rpc_txn_more){0});
}

void rpc_reply_txn_more(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                        bool succeeded, uint64_t rev,
                        const struct rpc_txn_result *results, uint32_t results_count,
                        const struct rpc_txn_more *more)
{
    KV_ASSERT(results_count <= KV_TXN_OPS_MAX);
    reply_begin_at(b, msgid, (more->ats_count > 0 ? 7u : 4u) + (more->vote.len > 0),
                   at);
    if (more->ats_count > 0) {
        pack_str(b, "ats");
        pack_array(b, more->ats_count);
        for (uint32_t i = 0; i < more->ats_count; i++) {
            reply_pack_at(b, &more->ats[i]);
        }
        pack_str(b, "tries");
        pack_uint(b, more->tries);
        pack_str(b, "waited_ms");
        pack_uint(b, more->waited_ms);
    }
    if (more->vote.len > 0) {
        pack_str(b, "value");
        pack_bin(b, more->vote);
    }
    pack_str(b, "succeeded");
    pack_bool(b, succeeded);
    reply_pack_rev(b, rev);
    pack_str(b, "results");
    pack_array(b, results_count);
    for (uint32_t i = 0; i < results_count; i++) {
        reply_pack_op(b, &results[i]);
    }
}

void rpc_reply_hello(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     const struct rpc_hello *hello)
{
    char hex[TEXT_HEX64_BYTES];

    reply_begin_at(b, msgid, 9u + (hello->user.len > 0) + (hello->level > 0), at);
    if (hello->user.len > 0) {
        pack_str(b, "user");
        pack_str_bytes(b, hello->user);
    }
    pack_str(b, "server");
    pack_str_bytes(b, hello->server);
    pack_str(b, "version");
    pack_str_bytes(b, hello->version);
    pack_str(b, "proto");
    pack_uint(b, hello->proto);
    pack_str(b, "node");
    pack_uint(b, hello->node);
    pack_str(b, "cluster");
    pack_str(b, text_hex64(hello->cluster, hex));
    pack_str(b, "features");
    pack_array(b, 0);
    pack_str(b, "time");
    pack_uint(b, hello->time_ms);
    pack_str(b, "clock");
    pack_uint(b, hello->clock_ms);
    if (hello->level > 0) {
        reply_pack_number(b, "level", hello->level);
    }
}

void rpc_reply_session(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       const struct rpc_session *session)
{
    bool is_new = session->session != 0;

    reply_begin_at(b, msgid, is_new ? 4 : 3, at);
    if (is_new) {
        pack_str(b, "session");
        pack_uint(b, session->session);
    }
    pack_str(b, "ttl_ms");
    pack_uint(b, session->ttl_ms);
    pack_str(b, "time");
    pack_uint(b, session->time_ms);
}

void rpc_reply_watch(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     uint64_t watch, struct kv_bytes pos)
{
    reply_begin_at(b, msgid, 3, at);
    pack_str(b, "watch");
    pack_uint(b, watch);
    pack_str(b, "pos");
    pack_bin(b, pos);
}

void rpc_reply_unwatch(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       bool ended)
{
    reply_begin_at(b, msgid, 2, at);
    pack_str(b, "ended");
    pack_bool(b, ended);
}

void rpc_reply_session_closed(struct buf *b, uint32_t msgid, const struct rpc_at *at)
{
    reply_begin_at(b, msgid, 2, at);
    pack_str(b, "closed");
    pack_bool(b, true);
}

static void reply_pack_numbers(struct buf *b, const char *name, const uint32_t *numbers,
                               uint32_t count)
{
    pack_str(b, name);
    pack_array(b, count);
    for (uint32_t i = 0; i < count; i++) {
        pack_uint(b, numbers[i]);
    }
}

static void reply_pack_group(struct buf *b, const struct rpc_group_status *g)
{
    KV_ASSERT(g->voters_count <= KV_ARRAY_COUNT(g->voters));
    pack_map(b, 7);
    pack_str(b, "id");
    pack_uint(b, g->id);
    pack_str(b, "leader");
    pack_uint(b, g->leader);
    pack_str(b, "term");
    pack_uint(b, g->term);
    pack_str(b, "commit");
    pack_uint(b, g->commit);
    pack_str(b, "applied");
    pack_uint(b, g->applied);
    pack_str(b, "w");
    pack_uint(b, g->w);
    reply_pack_numbers(b, "voters", g->voters, g->voters_count);
}

/* The nodes that are in this state; MAP_STATES_COUNT: the readers. */
static void reply_pack_nodes(struct buf *b, const struct map *map, const char *name,
                             enum map_state state)
{
    uint32_t ids[KV_NODES_MAX];
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *n = &map->nodes[i];

        if (state == MAP_STATES_COUNT ? n->is_reader : n->state == state) {
            ids[count++] = n->id;
        }
    }
    reply_pack_numbers(b, name, ids, count);
}

void rpc_reply_status(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct map *map, const struct rpc_cluster *cluster,
                      const struct rpc_group_status *groups, uint32_t groups_count)
{
    char hex[TEXT_HEX64_BYTES];

    KV_ASSERT(groups_count <= KV_GROUPS_MAX);
    reply_begin_at(b, msgid, 17u + (cluster->min_client > 0), at);
    pack_str(b, "node");
    pack_uint(b, at->node);
    pack_str(b, "cluster");
    pack_str(b, text_hex64(map->cluster, hex));
    pack_str(b, "epoch");
    pack_uint(b, map->epoch);
    pack_str(b, "level");
    pack_uint(b, cluster->level);
    pack_str(b, "level_max");
    pack_uint(b, cluster->level_max);
    if (cluster->min_client > 0) {
        reply_pack_number(b, "min_client", cluster->min_client);
    }
    pack_str(b, "differing");
    pack_uint(b, cluster->differing);
    pack_str(b, "moving");
    pack_uint(b, cluster->moving);
    reply_pack_nodes(b, map, "joining", MAP_JOINING);
    reply_pack_nodes(b, map, "leaving", MAP_LEAVING);
    reply_pack_nodes(b, map, "away", MAP_AWAY);
    reply_pack_nodes(b, map, "readers", MAP_STATES_COUNT);
    reply_pack_numbers(b, "silent", cluster->silent, cluster->silent_count);
    reply_pack_numbers(b, "silent_s", cluster->silent_s, cluster->silent_count);
    pack_str(b, "heal_ms");
    pack_uint(b, map->heal_ms);
    pack_str(b, "nodes");
    map_encode_nodes(b, map);
    pack_str(b, "groups");
    pack_array(b, groups_count);
    for (uint32_t i = 0; i < groups_count; i++) {
        reply_pack_group(b, &groups[i]);
    }
}

static void reply_pack_job(struct buf *b, const struct rpc_job *job)
{
    pack_str(b, "jobs");
    pack_array(b, 1);
    pack_map(b, 12);
    reply_pack_number(b, "moves_left", job->moves_left);
    reply_pack_number(b, "slots_left", job->slots_left);
    reply_pack_number(b, "bytes_left", job->bytes_left);
    reply_pack_number(b, "from", job->from);
    reply_pack_number(b, "to", job->to);
    reply_pack_number(b, "bytes", job->bytes);
    reply_pack_number(b, "copied", job->copied);
    reply_pack_number(b, "age_ms", job->age_ms);
    reply_pack_number(b, "still_ms", job->still_ms);
    reply_pack_number(b, "canceled", job->canceled);
    pack_str(b, "state");
    pack_str_bytes(b, job->state);
    pack_str(b, "why");
    pack_str_bytes(b, job->why);
}

void rpc_reply_moves(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     const struct rpc_move *moves, uint32_t moves_count,
                     const struct rpc_job *job)
{
    reply_begin_at(b, msgid, 2u + (job != NULL), at);
    if (job != NULL) {
        reply_pack_job(b, job);
    }
    pack_str(b, "moves");
    pack_array(b, moves_count);
    for (uint32_t i = 0; i < moves_count; i++) {
        const struct rpc_move *m = &moves[i];

        pack_map(b, 9);
        pack_str(b, "group");
        pack_uint(b, m->group);
        reply_pack_numbers(b, "from", m->from, m->from_count);
        reply_pack_numbers(b, "to", m->to, m->to_count);
        pack_str(b, "bytes");
        pack_uint(b, m->bytes);
        pack_str(b, "copied");
        pack_uint(b, m->copied);
        pack_str(b, "age_ms");
        pack_uint(b, m->age_ms);
        pack_str(b, "still_ms");
        pack_uint(b, m->still_ms);
        pack_str(b, "state");
        pack_str_bytes(b, m->state);
        pack_str(b, "why");
        pack_str_bytes(b, m->why);
    }
}

void rpc_reply_map(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   const struct map *map, const uint32_t *leaders)
{
    reply_begin_at(b, msgid, 3u + MAP_FIELDS_COUNT + (map->last_group != 0), at);
    pack_str(b, "node");
    pack_uint(b, at->node);
    map_encode_fields(b, map);
    if (map->last_group != 0) {
        pack_str(b, "sharding");
        map_sharding_encode(b, map);
    }
    pack_str(b, "leaders");
    pack_array(b, leaders == NULL ? 0 : map->groups_count);
    for (uint32_t i = 0; leaders != NULL && i < map->groups_count; i++) {
        pack_uint(b, leaders[i]);
    }
}

void rpc_reply_change(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct rpc_change *change)
{
    reply_begin_at(b, msgid, change->note.len > 0 ? 7 : 6, at);
    pack_str(b, "epoch");
    pack_uint(b, change->epoch);
    pack_str(b, "level");
    pack_uint(b, change->level);
    pack_str(b, "replicas");
    pack_uint(b, change->replicas);
    pack_str(b, "bytes");
    pack_uint(b, change->bytes);
    pack_str(b, "told");
    pack_str_bytes(b, change->told);
    if (change->note.len > 0) {
        pack_str(b, "note");
        pack_str_bytes(b, change->note);
    }
}

void rpc_reply_set_w(struct buf *b, uint32_t msgid, const struct rpc_at *at, uint32_t w)
{
    reply_begin_at(b, msgid, 3, at);
    pack_str(b, "w");
    pack_uint(b, w);
    pack_str(b, "done");
    pack_bool(b, true);
}

void rpc_reply_auth(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    const struct rpc_auth *auth)
{
    reply_begin_at(b, msgid, 9, at);
    pack_str(b, "door");
    pack_uint(b, auth->state);
    reply_pack_rev(b, auth->users_rev);
    pack_str(b, "until");
    pack_uint(b, auth->until_ms);
    pack_str(b, "intermediate");
    pack_bool(b, auth->is_intermediate_first);
    pack_str(b, "warn_ms");
    pack_uint(b, auth->warn_ms);
    pack_str(b, "ca_warn_ms");
    pack_uint(b, auth->authority_warn_ms);
    pack_str(b, "strangers");
    pack_str(b, auth->strangers);
    pack_str(b, "authorities");
    pack_array(b, auth->authorities_count);
    for (uint32_t i = 0; i < auth->authorities_count; i++) {
        const struct rpc_authority *a = &auth->authorities[i];

        pack_map(b, 4);
        pack_str(b, "hash");
        pack_bin(b, kv_bytes(a->hash, sizeof a->hash));
        pack_str(b, "until");
        pack_uint(b, a->until_ms);
        pack_str(b, "connections");
        pack_uint(b, a->connections);
        pack_str(b, "signs_node");
        pack_uint(b, a->signs_node);
    }
}

/* A word that a client understands, without claiming more than is known. */
static const char *reply_word(int code)
{
    const char *word = kv_err_word(code);

    if (word[0] != '\0') {
        return word;
    }
    return code == KV_ENOMEM ? "BUSY" : "UNKNOWN";
}

void rpc_reply_error(struct buf *b, uint32_t msgid, const struct rpc_error *error)
{
    const char *word = reply_word(error->code);
    size_t word_len = strlen(word);
    size_t len = error->len;
    msgpack_packer pk = pack_into(b);

    if (word_len + 1 + len > KV_ERROR_TEXT_MAX) {
        len = KV_ERROR_TEXT_MAX - word_len - 1;
    }
    pack_array(b, 4);
    pack_uint(b, RPC_RESPONSE);
    pack_uint(b, msgid);
    (void)msgpack_pack_str(&pk, word_len + (len > 0 ? 1 + len : 0));
    buf_append(b, word, word_len);
    if (len > 0) {
        buf_append(b, " ", 1);
        buf_append(b, error->text, len);
    }
    pack_nil(b);
}
