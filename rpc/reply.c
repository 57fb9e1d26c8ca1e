/* rpc/reply.c - encodes replies by the rows of rpc/result.c. */
#include "rpc/reply.h"

#include "common/util/text.h"
#include "rpc/event.h"
#include "rpc/map.h"
#include "rpc/method.h"
#include "rpc/pack.h"
#include "rpc/resp.h"
#include "rpc/result.h"

static void encode_head(struct buf *b, uint32_t msgid)
{
    pack_array(b, 4);
    pack_uint(b, RPC_RESPONSE);
    pack_uint(b, msgid);
    pack_nil(b);
}

static void encode_at(struct buf *b, const struct rpc_at *at)
{
    pack_array(b, 6);
    pack_uint(b, at->group);
    pack_uint(b, at->rev);
    pack_uint(b, at->term);
    pack_uint(b, at->node);
    pack_str(b, rpc_level_name(at->level));
    pack_uint(b, at->age_ms);
}

PACK_INLINE static void encode_item(struct buf *b, const struct rpc_item *item)
{
    pack_array(b, item->ttl_ms == 0 ? 3 : 4u + item->leased);
    pack_bin(b, item->key);
    pack_bin(b, item->value);
    pack_uint(b, item->rev);
    if (item->ttl_ms != 0) {
        pack_uint(b, item->ttl_ms);
        if (item->leased) {
            pack_bool(b, true);
        }
    }
}

static void encode_numbers(struct buf *b, const uint32_t *numbers, uint64_t count,
                           size_t array_bytes)
{
    KV_ASSERT(count <= array_bytes / sizeof *numbers);
    pack_array(b, (uint32_t)count);
    for (uint32_t i = 0; i < count; i++) {
        pack_uint(b, numbers[i]);
    }
}

/* ---- any result ---- */

/* Returns a scalar's value, or the length of bytes. */
static uint64_t number_at(const void *at, enum result_ctype ctype)
{
    switch (ctype) {
    case RESULT_C_BOOL:
        return *(const bool *)at;
    case RESULT_C_U32:
        return *(const uint32_t *)at;
    case RESULT_C_U64:
    case RESULT_C_I64:
        return *(const uint64_t *)at;
    case RESULT_C_BYTES:
        return ((const struct kv_bytes *)at)->len;
    case RESULT_C_NONE:
    case RESULT_C_LIST:
    case RESULT_C_OTHER:
        break;
    }
    KV_UNREACHABLE();
}

static uint64_t number_of(const char *source, struct result_member member)
{
    return number_at(source + member.offset, (enum result_ctype)member.ctype);
}

static bool is_sent(const struct result_field *f, const char *source)
{
    switch ((enum result_presence)f->presence) {
    case RESULT_REQUIRED:
    case RESULT_ALWAYS:
        return true;
    case RESULT_IF_SET:
        return number_of(source, f->condition) != 0;
    case RESULT_IF_DIFFERS:
        return number_of(source, f->condition) != number_of(source, f->from);
    case RESULT_IF_VERB:
        return (f->verbs >> number_of(source, f->condition) & 1) != 0;
    case RESULT_APPENDED:
        return false;
    }
    KV_UNREACHABLE();
}

/* NOLINTBEGIN(misc-no-recursion): the rows nest at most three levels deep. */

static void encode_fields(struct buf *b, const struct result_shape *shape,
                          const char *source);

/* Appends the value at `at`, which is a member of `source` or an element of a list. */
static void encode_value(struct buf *b, const struct result_field *f,
                         const char *source, const void *at)
{
    char hex[TEXT_HEX64_BYTES];

    switch ((enum result_type)f->type) {
    case RESULT_BOOL:
    case RESULT_TRUE:
        pack_bool(b, f->type == RESULT_TRUE || *(const bool *)at);
        return;
    case RESULT_UINT:
        pack_uint(b, number_at(at, f->is_list ? RESULT_C_U32 : f->from.ctype));
        return;
    case RESULT_INT:
        pack_int(b, *(const int64_t *)at);
        return;
    case RESULT_BIN:
    case RESULT_TOKEN:
        pack_bin(b, *(const struct kv_bytes *)at);
        return;
    case RESULT_NULLABLE:
        pack_bin_or_nil(b, number_of(source, f->extent) != 0,
                        *(const struct kv_bytes *)at);
        return;
    case RESULT_STR:
        pack_str_bytes(b, *(const struct kv_bytes *)at);
        return;
    case RESULT_HEX64:
        pack_str(b, text_hex64(*(const uint64_t *)at, hex));
        return;
    case RESULT_HASH:
        pack_bin(b, kv_bytes(at, f->bytes));
        return;
    case RESULT_NUMBERS:
        encode_numbers(b, at, number_of(source, f->extent), f->bytes);
        return;
    case RESULT_AT:
        encode_at(b, at);
        return;
    case RESULT_ITEM:
        encode_item(b, at);
        return;
    case RESULT_RECORD:
        encode_fields(b, f->record, at);
        return;
    case RESULT_MAP_NODES:
        map_encode_nodes(b, *(const struct map *const *)at);
        return;
    case RESULT_MAP_GROUPS:
        map_encode_groups(b, *(const struct map *const *)at);
        return;
    case RESULT_MAP_SHARDING:
        map_sharding_encode(b, *(const struct map *const *)at);
        return;
    case RESULT_TRACE:
        break;
    }
    KV_UNREACHABLE();
}

static void encode_fields(struct buf *b, const struct result_shape *shape,
                          const char *source)
{
    uint64_t sent = 0;

    for (uint32_t i = 0; i < shape->count; i++) {
        sent |= (uint64_t)is_sent(&shape->fields[i], source) << i;
    }
    pack_map(b, (uint32_t)__builtin_popcountll(sent));
    for (; sent != 0; sent &= sent - 1) {
        const struct result_field *f = &shape->fields[__builtin_ctzll(sent)];
        const char *elements;
        uint32_t count;

        pack_str_bytes(b, kv_bytes(f->name, f->name_len));
        if (!f->is_list) {
            encode_value(b, f, source, source + f->from.offset);
            continue;
        }
        memcpy((void *)&elements, source + f->from.offset, sizeof elements);
        count = (uint32_t)number_of(source, f->extent);
        pack_array(b, count);
        for (size_t i = 0; i < count; i++) {
            encode_value(b, f, source, elements + i * f->bytes);
        }
    }
}

/* NOLINTEND(misc-no-recursion) */

/* Grows the buffer once for the keys and values of a page, instead of by doubling. */
static void items_reserve(struct buf *b, const struct rpc_result *r)
{
    size_t bytes = 0;

    for (uint32_t i = 0; i < r->items_count; i++) {
        bytes += r->items[i].key.len + r->items[i].value.len;
    }
    (void)buf_grow(b, bytes);
}

void result_encode(struct buf *b, uint32_t msgid, const struct result_shape *shape,
                   const void *source)
{
    encode_head(b, msgid);
    encode_fields(b, shape, source);
}

/* ---- get and put ---- */

/* These bypass the rows, which cost a few percent of a get's instructions.
 * tests/rpc/test_result.c checks that the bytes are the same. */

static void encode_number(struct buf *b, const char *name, uint64_t number)
{
    pack_str(b, name);
    pack_uint(b, number);
}

static uint32_t at_extras_count(const struct rpc_at *at)
{
    return (at->token.len > 0 ? 1u : 0u) + (at->ttl_ms > 0 ? 1u : 0u) +
           (at->replicas > 0 ? 1u : 0u) + (at->fill > 0 ? 1u : 0u) + at->has_swapped +
           at->repeated + at->leased + (at->audit.len > 0 ? 1u : 0u) +
           (at->version > 0 ? 1u : 0u);
}

static void encode_at_extras(struct buf *b, const struct rpc_at *at)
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
        encode_number(b, "ttl_ms", at->ttl_ms);
    }
    if (at->leased) {
        pack_str(b, "leased");
        pack_bool(b, true);
    }
    if (at->replicas > 0) {
        encode_number(b, "replicas", at->replicas);
    }
    if (at->fill > 0) {
        encode_number(b, "fill", at->fill);
    }
    if (at->version > 0) {
        encode_number(b, "group_version", at->version);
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

/* `pairs` counts the fields that the caller appends. */
static void encode_begin(struct buf *b, uint32_t msgid, uint32_t pairs,
                         const struct rpc_at *at)
{
    encode_head(b, msgid);
    pack_map(b, 1 + at_extras_count(at) + pairs);
    pack_str(b, "at");
    encode_at(b, at);
    encode_at_extras(b, at);
}

PACK_INLINE void rpc_reply_get(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                               const struct rpc_item *found)
{
    encode_begin(b, msgid, 3, at);
    pack_str(b, "found");
    pack_bool(b, found != NULL);
    encode_number(b, "rev", found == NULL ? 0 : found->rev);
    pack_str(b, "value");
    pack_bin_or_nil(b, found != NULL, found == NULL ? kv_bytes(NULL, 0) : found->value);
}

PACK_INLINE void rpc_reply_put(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                               uint64_t rev)
{
    encode_begin(b, msgid, 1, at);
    encode_number(b, "rev", rev);
}

void rpc_reply_result(struct buf *b, uint32_t msgid, enum rpc_method method,
                      const struct rpc_result *result)
{
    const struct result_shape *shape = method_rows[method].result;

    if (shape == &result_get) {
        struct rpc_item item = {.value = result->value, .rev = result->rev};

        rpc_reply_get(b, msgid, &result->at, result->found ? &item : NULL);
    } else if (shape == &result_put) {
        rpc_reply_put(b, msgid, &result->at, result->rev);
    } else {
        KV_ASSERT(shape->source_bytes == sizeof *result);
        if (shape == &result_range) {
            items_reserve(b, result);
        }
        result_encode(b, msgid, shape, result);
    }
}

/* ---- results whose source is computed ---- */

void rpc_reply_getset(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct rpc_item *before, uint64_t rev)
{
    struct rpc_result r = {.at = *at, .found = before != NULL, .rev = rev};

    if (before != NULL && before->value.data != NULL) {
        r.has_value = true;
        r.value = before->value;
    }
    result_encode(b, msgid, &result_getset, &r);
}

void rpc_reply_info(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    const struct rpc_lock_info *info)
{
    result_encode(b, msgid, &result_info,
                  &(struct rpc_result){.at = *at, .info = *info});
}

static struct rpc_result page_of(const struct rpc_at *ats, uint32_t ats_count,
                                 bool more, struct kv_bytes next)
{
    KV_ASSERT(ats_count <= KV_GROUPS_MAX);
    return (struct rpc_result){.at.version = ats_count == 1 ? ats[0].version : 0,
                               .ats = ats,
                               .ats_count = ats_count,
                               .more = more,
                               .next = next};
}

void rpc_reply_range(struct buf *b, uint32_t msgid,
                     const struct rpc_range_result *result)
{
    struct rpc_result r =
        page_of(result->ats, result->ats_count, result->more, result->next);

    KV_ASSERT(result->items_count <= KV_RANGE_ITEMS_MAX);
    r.at.token = result->token;
    r.items = result->items;
    r.items_count = result->items_count;
    rpc_reply_result(b, msgid, RPC_KV_RANGE, &r);
}

void rpc_reply_count(struct buf *b, uint32_t msgid,
                     const struct rpc_count_result *result)
{
    struct rpc_result r =
        page_of(result->ats, result->ats_count, result->more, result->next);

    r.at.token = result->token;
    r.number = (int64_t)result->keys;
    result_encode(b, msgid, &result_count, &r);
}

void rpc_reply_delrange(struct buf *b, uint32_t msgid,
                        const struct rpc_delrange_result *result)
{
    struct rpc_result r =
        page_of(result->ats, result->ats_count, result->more, result->next);

    KV_ASSERT(result->ats_count > 0);
    r.at = result->ats[0];
    r.number = (int64_t)result->deleted;
    result_encode(b, msgid, &result_delrange, &r);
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
    result_encode(b, msgid, more->vote.len > 0 ? &result_vote : &result_txn,
                  &(struct rpc_result){.at = *at,
                                       .succeeded = succeeded,
                                       .rev = rev,
                                       .results = results,
                                       .results_count = results_count,
                                       .ats = more->ats,
                                       .ats_count = more->ats_count,
                                       .tries = more->tries,
                                       .waited_ms = more->waited_ms,
                                       .value = more->vote});
}

void rpc_reply_bloom(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     enum rpc_method method, struct kv_bytes answer)
{
    bool each[KV_BLOOM_ITEMS_MAX];
    struct result_details d = {.at = *at, .bloom.each = each};
    struct resp_item item;
    size_t numbers = 0;

    while (resp_next(&answer, &item)) {
        if (item.type == '$') {
            d.bloom.has_parts = true;
            d.bloom.parts = item.text;
        } else if (item.type == '#') {
            KV_ASSERT(d.bloom.each_count < KV_ARRAY_COUNT(each));
            d.bloom.answer = each[d.bloom.each_count++] = item.number == 1;
        } else if ((item.type == ':' || item.type == '_') &&
                   numbers < KV_ARRAY_COUNT(d.bloom.info)) {
            d.bloom.info[numbers++] = (uint64_t)item.number;
        }
    }
    result_encode(b, msgid, method_rows[method].result, &d);
}

#define ENCODE_DETAILS(shape, ...) \
    result_encode(b, msgid, shape, &(struct result_details){.at = *at, __VA_ARGS__})

void rpc_reply_change(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct rpc_change *change)
{
    ENCODE_DETAILS(&result_change, .change = *change);
}

void rpc_reply_hello(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     const struct rpc_hello *hello)
{
    ENCODE_DETAILS(&result_hello, .hello = *hello);
}

void rpc_reply_session(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       const struct rpc_session *session)
{
    ENCODE_DETAILS(session->session != 0 ? &result_open : &result_session,
                   .session = *session);
}

void rpc_reply_session_closed(struct buf *b, uint32_t msgid, const struct rpc_at *at)
{
    result_encode(b, msgid, &result_close, &(struct result_details){.at = *at});
}

void rpc_reply_watch(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     uint64_t watch, struct kv_bytes pos)
{
    ENCODE_DETAILS(&result_watch, .watch = {.id = watch, .pos = pos});
}

void rpc_reply_poll(struct buf *b, const struct rpc_at *at, struct kv_bytes notes,
                    struct kv_bytes pos, bool more)
{
    struct result_details d = {
        .at = *at,
        .watch = {.is_poll = true, .events = notes, .pos = pos, .more = more}};

    result_encode(b, 0, &result_watch, &d);
}

void rpc_reply_unwatch(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       bool ended)
{
    ENCODE_DETAILS(&result_unwatch, .watch.ended = ended);
}

void rpc_reply_moves(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     const struct rpc_move *moves, uint32_t moves_count,
                     const struct rpc_job *job)
{
    ENCODE_DETAILS(&result_moves, .moves = moves, .moves_count = moves_count,
                   .jobs = job, .jobs_count = job != NULL);
}

void rpc_reply_auth(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    const struct rpc_auth *auth)
{
    ENCODE_DETAILS(&result_door, .auth = *auth, .authorities = auth->authorities,
                   .strangers = kv_bytes_str(auth->strangers));
}

static struct result_details details_of_map(const struct rpc_at *at,
                                            const struct map *m)
{
    return (struct result_details){.at = *at,
                                   .map = {.all = m,
                                           .format = MAP_FORMAT,
                                           .cluster = m->cluster,
                                           .epoch = m->epoch,
                                           .vnodes = m->vnodes,
                                           .heal_ms = m->heal_ms,
                                           .last_group = m->last_group}};
}

/* Lists the nodes that are in `state`, or the readers for MAP_STATES_COUNT. */
static struct result_nodes nodes_of(const struct map *map, enum map_state state,
                                    uint32_t ids[KV_NODES_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *n = &map->nodes[i];

        if (state == MAP_STATES_COUNT ? n->is_reader : n->state == state) {
            ids[count++] = n->id;
        }
    }
    return (struct result_nodes){ids, count};
}

static struct result_nodes drained_of(const struct map *map, uint32_t ids[KV_NODES_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->nodes_count; i++) {
        if (map->nodes[i].is_drained) {
            ids[count++] = map->nodes[i].id;
        }
    }
    return (struct result_nodes){ids, count};
}

void rpc_reply_status(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct map *map, const struct rpc_cluster *cluster,
                      const struct rpc_group_status *groups, uint32_t groups_count)
{
    struct result_details d = details_of_map(at, map);
    uint32_t ids[5][KV_NODES_MAX];

    KV_ASSERT(groups_count <= KV_GROUPS_MAX);
    d.cluster = *cluster;
    d.joining = nodes_of(map, MAP_JOINING, ids[0]);
    d.leaving = nodes_of(map, MAP_LEAVING, ids[1]);
    d.away = nodes_of(map, MAP_AWAY, ids[2]);
    d.readers = nodes_of(map, MAP_STATES_COUNT, ids[3]);
    d.drained = drained_of(map, ids[4]);
    d.silent = (struct result_nodes){cluster->silent, cluster->silent_count};
    d.silent_s = (struct result_nodes){cluster->silent_s, cluster->silent_count};
    d.groups = groups;
    d.groups_count = groups_count;
    result_encode(b, msgid, &result_status, &d);
}

void rpc_reply_map(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   const struct map *map, const uint32_t *leaders, bool is_cut_off)
{
    struct result_details d = details_of_map(at, map);
    uint32_t drained[KV_NODES_MAX];

    d.cluster.is_cut_off = is_cut_off;
    d.drained = drained_of(map, drained);
    d.leaders = (struct result_nodes){leaders, leaders == NULL ? 0 : map->groups_count};
    result_encode(b, msgid, &result_map, &d);
}

/* ---- errors ---- */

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
