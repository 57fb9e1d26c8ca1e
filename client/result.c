/* client/result.c - replies as kv_result, and copies of it that live on. */
#include "client/client.h"

/* A copy: the result and all that it points to. */
struct result_box {
    struct kv_result result; /* First member: a result is its box. */
    struct arena arena;
};

struct kv_view kv_result_view(struct kv_bytes bytes)
{
    return kv_mem(bytes.data, bytes.len);
}

/* ---- from a reply ---- */

static void at_of(const struct rpc_at *from, struct kv_at *to)
{
    to->group = from->group;
    to->node = from->node;
    to->rev = from->rev;
    to->term = from->term;
    to->level = (enum kv_level)(from->level + 1);
    to->age_ms = from->age_ms;
}

static int build_ats(struct kv_client *c, const struct rpc_reply *reply,
                     struct kv_result *out)
{
    struct kv_at *ats;
    struct rpc_at at;

    if (reply->ats.count == 0) {
        return 0;
    }
    ats = arena_zalloc(&c->results, reply->ats.count * sizeof *ats);
    if (ats == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < reply->ats.count; i++) {
        rpc_reply_at_get(reply, i, &at);
        at_of(&at, &ats[i]);
    }
    out->ats = ats;
    out->ats_count = reply->ats.count;
    out->at = ats[0];
    return 0;
}

/* The public structs have room for a TTL only in two halves. */
static void ttl_split(uint64_t ttl_ms, uint32_t *out_low, uint32_t *out_high)
{
    *out_low = (uint32_t)ttl_ms;
    *out_high = (uint32_t)(ttl_ms >> 32);
}

int kv_result_items(struct kv_client *c, const struct rpc_list *list,
                    const struct kv_item **out_items, size_t *out_count)
{
    struct kv_item *items;
    struct rpc_item item;

    if (list->count == 0) {
        return 0;
    }
    items = arena_zalloc(&c->results, list->count * sizeof *items);
    if (items == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < list->count; i++) {
        rpc_reply_list_item_get(list, i, &item);
        items[i].key = kv_result_view(item.key);
        items[i].value = kv_result_view(item.value);
        items[i].rev = item.rev;
        ttl_split(item.ttl_ms | (item.leased ? KV_TTL_LEASED : 0), &items[i].ttl_ms,
                  &items[i].ttl_ms_high);
    }
    *out_items = items;
    *out_count = list->count;
    return 0;
}

static int build_range(struct kv_client *c, const struct rpc_reply *reply,
                       struct kv_result *out)
{
    out->more = reply->more;
    if (reply->more) {
        out->next = kv_result_view(reply->next);
    }
    return kv_result_items(c, &reply->items, &out->items, &out->items_count);
}

/* Copies node ids behind the result. */
static int build_ids(struct kv_client *c, const struct rpc_list *from,
                     const uint32_t **out, size_t *out_count)
{
    uint32_t *ids = arena_zalloc(&c->results, (from->count + 1) * sizeof *ids);

    if (ids == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < from->count; i++) {
        ids[i] = rpc_reply_node_get(from, i);
    }
    *out = ids;
    *out_count = from->count;
    return 0;
}

static int build_status(struct kv_client *c, const struct rpc_reply *reply,
                        struct kv_result *out)
{
    struct kv_cluster *cluster = arena_zalloc(&c->results, sizeof *cluster);
    struct kv_group *groups =
        arena_zalloc(&c->results, reply->groups.count * sizeof *groups);
    struct rpc_group_status from;
    uint32_t *nodes;

    if (cluster == NULL || groups == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < reply->groups.count; i++) {
        rpc_reply_group_get(reply, i, &from);
        nodes = arena_zalloc(&c->results, from.voters_count * sizeof *nodes);
        if (nodes == NULL) {
            return KV_ENOMEM;
        }
        memcpy(nodes, from.voters, from.voters_count * sizeof *nodes);
        groups[i] = (struct kv_group){
            .id = from.id,
            .leader = from.leader,
            .w = from.w,
            .term = from.term,
            .commit = from.commit,
            .applied = from.applied,
            .nodes = nodes,
            .nodes_count = from.voters_count,
        };
    }
    cluster->id = reply->cluster;
    cluster->epoch = reply->epoch;
    cluster->node = reply->node;
    cluster->is_cut_off = reply->is_cut_off;
    cluster->level = reply->cluster_level;
    cluster->level_max = reply->level_max;
    cluster->differing = reply->differing;
    cluster->moving = reply->moving;
    cluster->heal_ms = reply->heal_ms;
    cluster->groups = groups;
    cluster->groups_count = reply->groups.count;
    out->cluster = cluster;
    out->number = reply->min_client;
    return build_ids(c, &reply->joining, &cluster->joining, &cluster->joining_count) |
           build_ids(c, &reply->leaving, &cluster->leaving, &cluster->leaving_count) |
           build_ids(c, &reply->away, &cluster->away, &cluster->away_count) |
           build_ids(c, &reply->readers, &cluster->readers, &cluster->readers_count) |
           (reply->silent.count != reply->silent_s.count
                ? 0
                : build_ids(c, &reply->silent, &cluster->silent,
                            &cluster->silent_count) |
                      build_ids(c, &reply->silent_s, &cluster->silent_s,
                                &cluster->silent_count));
}

/* Copies `from` into a zeroed array, truncated so that a NUL remains. */
static void text_copy(struct kv_bytes from, char *to, size_t size)
{
    if (from.len > 0) {
        memcpy(to, from.data, KV_MIN(from.len, size - 1));
    }
}

/* struct kv_result cannot grow, so `value` carries the job. kv_result_copy() copies it
 * as bytes: it must contain no pointers. The same holds for struct kv_sharding. */
static int build_job(struct kv_client *c, const struct rpc_reply *reply,
                     struct kv_result *out)
{
    struct kv_job *job = arena_alloc(&c->results, sizeof *job);
    struct rpc_job from;

    if (job == NULL) {
        return KV_ENOMEM;
    }
    rpc_reply_job_get(reply, 0, &from);
    *job = (struct kv_job){.moves_left = from.moves_left,
                           .slots_left = from.slots_left,
                           .bytes_left = from.bytes_left,
                           .from = from.from,
                           .to = from.to,
                           .bytes = from.bytes,
                           .copied = from.copied,
                           .age_ms = from.age_ms,
                           .still_ms = from.still_ms,
                           .is_canceled = from.canceled != 0};
    text_copy(from.state, job->state, sizeof job->state);
    text_copy(from.why, job->why, sizeof job->why);
    out->value = kv_mem(job, sizeof *job);
    return 0;
}

static int build_moves(struct kv_client *c, const struct rpc_reply *reply,
                       struct kv_result *out)
{
    struct kv_move *moves =
        arena_zalloc(&c->results, (reply->moves.count + 1) * sizeof *moves);
    struct rpc_move from;

    _Static_assert(sizeof moves->to == sizeof from.to, "lists are copied whole");
    if (moves == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < reply->moves.count; i++) {
        rpc_reply_move_get(reply, i, &from);
        moves[i] = (struct kv_move){.group = from.group,
                                    .from_count = from.from_count,
                                    .to_count = from.to_count,
                                    .age_ms = from.age_ms,
                                    .still_ms = from.still_ms,
                                    .bytes = from.bytes,
                                    .copied = from.copied,
                                    .state = kv_result_view(from.state),
                                    .why = kv_result_view(from.why)};
        memcpy(moves[i].from, from.from, sizeof from.from);
        memcpy(moves[i].to, from.to, sizeof from.to);
    }
    out->moves = moves;
    out->moves_count = reply->moves.count;
    out->value = kv_nil();
    return reply->jobs.count > 0 ? build_job(c, reply, out) : 0;
}

static int build_auth(struct kv_client *c, const struct rpc_reply *reply,
                      struct kv_result *out)
{
    struct {
        struct kv_door_info info;
        struct kv_authority authorities[RPC_AUTH_AUTHORITIES_MAX];
        struct rpc_auth from;
    } *all = arena_zalloc(&c->results, sizeof *all);

    if (all == NULL) {
        return KV_ENOMEM;
    }
    rpc_reply_auth_get(reply, &all->from);
    for (uint32_t i = 0; i < all->from.authorities_count; i++) {
        const struct rpc_authority *from = &all->from.authorities[i];

        memcpy(all->authorities[i].hash, from->hash, sizeof from->hash);
        all->authorities[i].until_ms = from->until_ms;
        all->authorities[i].connections = from->connections;
        all->authorities[i].signs_node = from->signs_node;
    }
    all->info =
        (struct kv_door_info){.state = (enum kv_door_state)all->from.state,
                              .users_rev = all->from.users_rev,
                              .until_ms = all->from.until_ms,
                              .warn_ms = all->from.warn_ms,
                              .authority_warn_ms = all->from.authority_warn_ms,
                              .is_intermediate_first = all->from.is_intermediate_first,
                              .authorities = all->authorities,
                              .authorities_count = all->from.authorities_count,
                              .strangers = all->from.strangers};
    out->door = &all->info;
    return 0;
}

static int build_nodes(struct kv_client *c, const struct map *map,
                       const struct rpc_reply *reply, struct kv_cluster *cluster)
{
    struct kv_node *nodes = arena_zalloc(&c->results, map->nodes_count * sizeof *nodes);

    if (nodes == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < map->nodes_count; i++) {
        const struct map_node *from = &map->nodes[i];

        nodes[i] = (struct kv_node){
            .id = from->id,
            .host = from->host,
            .client_port = from->client_port,
            .peer_port = from->peer_port,
            .http_port = from->http_port,
            .zone = from->zone,
        };
        for (uint32_t k = 0; k < reply->drained.count; k++) {
            nodes[i].is_drained |= rpc_reply_node_get(&reply->drained, k) == from->id;
        }
    }
    cluster->nodes = nodes;
    cluster->nodes_count = map->nodes_count;
    return 0;
}

static int build_groups(struct kv_client *c, const struct map *map,
                        const struct rpc_reply *reply, struct kv_cluster *cluster)
{
    struct kv_group *groups =
        arena_zalloc(&c->results, map->groups_count * sizeof *groups);

    if (groups == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < map->groups_count; i++) {
        const struct map_group *from = &map->groups[i];
        uint32_t *nodes =
            arena_zalloc(&c->results, from->replicas_count * sizeof *nodes);

        if (nodes == NULL) {
            return KV_ENOMEM;
        }
        for (uint32_t k = 0; k < from->replicas_count; k++) {
            nodes[k] = from->replicas[k].node;
        }
        groups[i].id = from->id;
        groups[i].w = from->w;
        groups[i].nodes = nodes;
        groups[i].nodes_count = from->replicas_count;
        if (i < reply->leaders.count) {
            groups[i].leader = rpc_reply_node_get(&reply->leaders, i);
        }
    }
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        const struct map_group *owner = map_group_find(map, map->slots[slot]);

        if (owner != NULL) {
            groups[owner - map->groups].slots_count++;
        }
    }
    cluster->groups = groups;
    cluster->groups_count = map->groups_count;
    return 0;
}

static int build_sharding(struct kv_client *c, const struct map *map,
                          struct kv_result *out)
{
    struct kv_sharding *s = arena_zalloc(&c->results, sizeof *s);
    bool has_job = map->job != MAP_JOB_NONE;
    const struct map_work *work = has_job ? map_work_left(map, &c->results) : NULL;

    _Static_assert(sizeof s->states == KV_GROUPS_MAX, "one state for each id");
    if (s == NULL || (has_job && work == NULL)) {
        return KV_ENOMEM;
    }
    s->layout = map->layout;
    s->last_group = map->last_group;
    s->moves_left = has_job ? work->moves : 0;
    s->slots_left = has_job ? work->slots : 0;
    s->has_job = has_job;
    s->is_canceled = map->job == MAP_JOB_CANCELED;
    for (uint32_t i = 0; i < map->groups_count; i++) {
        s->states[map->groups[i].id] = map->groups[i].state;
    }
    memcpy(s->targets, has_job ? work->target : map->slots, sizeof s->targets);
    out->value = kv_mem(s, sizeof *s);
    return 0;
}

static int build_map(struct kv_client *c, const struct rpc_reply *reply,
                     struct kv_result *out)
{
    struct kv_cluster *cluster = arena_zalloc(&c->results, sizeof *cluster);
    struct map *map = arena_zalloc(&c->results, sizeof *map);
    int rc;

    if (cluster == NULL || map == NULL) {
        return KV_ENOMEM;
    }
    rc = map_decode_reply(reply->result, &c->results, map);
    if (rc != 0) {
        return rc == KV_ENOMEM ? KV_ENOMEM : KV_EPROTO;
    }
    cluster->id = map->cluster;
    cluster->epoch = map->epoch;
    cluster->node = reply->node;
    cluster->is_cut_off = reply->is_cut_off;
    cluster->slots = map->slots;
    rc = build_nodes(c, map, reply, cluster);
    if (rc == 0) {
        rc = build_groups(c, map, reply, cluster);
    }
    out->cluster = cluster;
    out->rev = map->layout;
    out->more = map->job != MAP_JOB_NONE;
    out->value = kv_nil();
    return rc == 0 && map->last_group != 0 ? build_sharding(c, map, out) : rc;
}

static int build_holders(struct kv_client *c, const struct rpc_reply *reply,
                         struct kv_result *out)
{
    struct kv_item *items =
        arena_zalloc(&c->results, reply->holders.count * sizeof *items);
    struct rpc_lock_holder holder;

    if (items == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < reply->holders.count; i++) {
        rpc_reply_holder_get(reply, i, &holder);
        items[i].key = kv_result_view(holder.owner);
        items[i].value = kv_result_view(holder.value);
        items[i].rev = holder.token;
        items[i].ttl_ms = holder.left_ms;
    }
    out->items = items;
    out->items_count = reply->holders.count;
    return 0;
}

/* Without memory the trace has none. */
static void build_quorums(struct kv_client *c, const struct rpc_reply *reply,
                          struct kv_trace *out)
{
    struct kv_quorum *to;

    if (reply->quorums.count == 0) {
        return;
    }
    to = arena_zalloc(&c->results, reply->quorums.count * sizeof *to);
    if (to == NULL) {
        return;
    }
    for (uint32_t i = 0; i < reply->quorums.count; i++) {
        struct rpc_quorum from;

        _Static_assert(sizeof from.replied <= sizeof to->replied, "all nodes fit");
        rpc_reply_quorum_get(reply, i, &from);
        to[i] = (struct kv_quorum){
            .n = from.n, .w = from.w, .r = from.r, .replied_count = from.replied_count};
        memcpy(to[i].replied, from.replied, sizeof from.replied);
    }
    out->quorums = to;
    out->quorums_count = reply->quorums.count;
}

/* Without memory the result has none. */
static const struct kv_trace *build_trace(struct kv_client *c,
                                          const struct rpc_reply *reply)
{
    const struct rpc_trace *from = &reply->trace;
    struct kv_trace *to = from->node == 0 ? NULL : arena_alloc(&c->results, sizeof *to);

    if (to != NULL) {
        *to = (struct kv_trace){.node = from->node,
                                .asked = from->asked,
                                .queue_us = from->us[TRACE_QUEUE],
                                .disk_us = from->us[TRACE_DISK],
                                .peers_us = from->us[TRACE_PEERS],
                                .apply_us = from->us[TRACE_APPLY],
                                .answer_us = from->us[TRACE_ANSWER]};
        build_quorums(c, reply, to);
    }
    return to;
}

static void build_key(const struct kv_call *call, const struct rpc_reply *reply,
                      struct kv_result *out)
{
    out->found = call->op == KV_OP_CAS ? reply->has_value : reply->found;
    out->leased = reply->leased;
    out->deleted = reply->deleted;
    out->swapped = reply->swapped;
    out->value = call->request.options.snapshot ? kv_result_view(reply->token)
                 : reply->has_value             ? kv_result_view(reply->value)
                                                : kv_nil();
    out->number = reply->number;
    out->rev = reply->rev;
}

int kv_result_build(struct kv_client *c, const struct kv_call *call,
                    const struct rpc_reply *reply, struct kv_result *out)
{
    int rc;

    arena_reset(&c->results);
    memset(out, 0, sizeof *out);
    out->op = call->op;
    out->outcome = KV_DONE;
    out->text = "";
    build_key(call, reply, out);
    out->succeeded = reply->succeeded;
    out->held = reply->acquired;
    out->released = reply->released;
    out->token = call->op == KV_OP_GET ? reply->fill : reply->lock_token;
    out->oldest = reply->oldest != 0 ? reply->oldest : reply->lock_token;
    ttl_split(reply->ttl_ms, &out->ttl_ms, &out->ttl_ms_high);
    out->place = reply->place;
    if (reply->place > 0) {
        out->number = (int64_t)call->request.options.attempt;
    }
    out->waiting = reply->waiting;
    out->permits = reply->permits;
    out->repeated = reply->repeated;
    out->replicas = reply->replicas;
    out->w = reply->w;
    out->level = reply->cluster_level;
    out->epoch = reply->epoch;
    out->bytes = reply->bytes;
    out->told = kv_result_view(reply->told);
    out->tries = reply->tries;
    out->waited_ms = reply->waited_ms;
    out->sendings = call->sendings;
    out->endpoint = call->last->name;
    out->trace = build_trace(c, reply);
    rc = build_ats(c, reply, out);
    if (rc != 0) {
        return call->is_write ? 0 : rc; /* A write without its `at` is still done. */
    }
    switch (call->op) {
    case KV_OP_CLOSE:
    case KV_OP_OPEN:
        if (!call->request.options.dry_run) {
            c->restore = call->op == KV_OP_CLOSE ? call->request.token : 0;
        }
        return 0;
    case KV_OP_DELRANGE:
        out->number = (int64_t)reply->deleted_count;
        return build_range(c, reply, out);
    case KV_OP_LOCK_KEEPALIVE: /* Its `count` is the mask `renewed`, for renew.c. */
    case KV_OP_COUNT:
        out->number = (int64_t)reply->count;
        return build_range(c, reply, out);
    case KV_OP_RANGE:
    case KV_OP_LOCK_LIST:
        return build_range(c, reply, out);
    case KV_OP_TXN:
        return kv_txn_results(c, reply, out);
    case KV_OP_LOCK_INFO:
        out->token = reply->last_token;
        return build_holders(c, reply, out);
    case KV_OP_STATUS:
        return build_status(c, reply, out);
    case KV_OP_MOVES:
        return build_moves(c, reply, out);
    case KV_OP_DOOR:
        return build_auth(c, reply, out);
    case KV_OP_MAP:
        return build_map(c, reply, out);
    default:
        return 0;
    }
}

/* ---- copies ---- */

/* What kv_wait() returns where not even a copy of an error can be made. */
static const struct kv_result result_no_memory = {
    .error = KV_ERR_NO_MEMORY,
    .outcome = KV_UNKNOWN,
    .text = "NO_MEMORY: out of memory; whether a write was applied is unknown",
    .endpoint = "",
};

/* Copies `len` bytes with a NUL behind; sets *out_failed when there is no memory. */
static void *copy_bytes(struct arena *a, const void *from, size_t len, bool *out_failed)
{
    uint8_t *to = arena_alloc(a, len + 1);

    if (to == NULL) {
        *out_failed = true;
        return NULL;
    }
    if (len > 0) {
        memcpy(to, from, len);
    }
    to[len] = 0;
    return to;
}

static struct kv_view copy_view(struct arena *a, struct kv_view from, bool *out_failed)
{
    if (from.data == NULL) {
        return from;
    }
    return kv_mem(copy_bytes(a, from.data, from.len, out_failed), from.len);
}

static const char *copy_text(struct arena *a, const char *from, bool *out_failed)
{
    return from == NULL ? "" : copy_bytes(a, from, strlen(from), out_failed);
}

static const struct kv_item *copy_items(struct arena *a, const struct kv_item *from,
                                        size_t count, bool *out_failed)
{
    struct kv_item *items = copy_bytes(a, from, count * sizeof *items, out_failed);

    for (size_t i = 0; items != NULL && i < count; i++) {
        items[i].key = copy_view(a, from[i].key, out_failed);
        items[i].value = copy_view(a, from[i].value, out_failed);
    }
    return items;
}

static const struct kv_txn_result *copy_results(struct arena *a,
                                                const struct kv_result *from,
                                                bool *out_failed)
{
    struct kv_txn_result *results =
        copy_bytes(a, from->results, from->results_count * sizeof *results, out_failed);

    for (size_t i = 0; results != NULL && i < from->results_count; i++) {
        const struct kv_txn_result *r = &from->results[i];

        results[i].value = copy_view(a, r->value, out_failed);
        results[i].next = copy_view(a, r->next, out_failed);
        results[i].items = copy_items(a, r->items, r->items_count, out_failed);
    }
    return results;
}

static const struct kv_move *copy_moves(struct arena *a, const struct kv_result *from,
                                        bool *out_failed)
{
    struct kv_move *moves =
        copy_bytes(a, from->moves, from->moves_count * sizeof *moves, out_failed);

    for (size_t i = 0; moves != NULL && i < from->moves_count; i++) {
        moves[i].state = copy_view(a, from->moves[i].state, out_failed);
        moves[i].why = copy_view(a, from->moves[i].why, out_failed);
    }
    return moves;
}

static const struct kv_door_info *copy_auth(struct arena *a,
                                            const struct kv_door_info *from,
                                            bool *out_failed)
{
    struct kv_door_info *to = copy_bytes(a, from, sizeof *from, out_failed);

    if (to != NULL) {
        to->authorities =
            copy_bytes(a, from->authorities,
                       from->authorities_count * sizeof *from->authorities, out_failed);
        to->strangers = copy_text(a, from->strangers, out_failed);
    }
    return to;
}

static const struct kv_trace *copy_trace(struct arena *a, const struct kv_trace *from,
                                         bool *failed)
{
    struct kv_trace *to = copy_bytes(a, from, sizeof *from, failed);

    if (to != NULL) {
        to->quorums = copy_bytes(a, from->quorums,
                                 from->quorums_count * sizeof *from->quorums, failed);
    }
    return to;
}

static const uint32_t *copy_ids(struct arena *a, const uint32_t *from, size_t count,
                                bool *out_failed)
{
    return copy_bytes(a, from, count * sizeof *from, out_failed);
}

static const struct kv_cluster *copy_cluster(struct arena *a,
                                             const struct kv_cluster *from,
                                             bool *out_failed)
{
    struct kv_cluster *to = copy_bytes(a, from, sizeof *from, out_failed);
    struct kv_node *nodes =
        copy_bytes(a, from->nodes, from->nodes_count * sizeof *nodes, out_failed);
    struct kv_group *groups =
        copy_bytes(a, from->groups, from->groups_count * sizeof *groups, out_failed);

    if (to == NULL || nodes == NULL || groups == NULL) {
        return NULL;
    }
    for (size_t i = 0; i < from->nodes_count; i++) {
        nodes[i].host = copy_text(a, from->nodes[i].host, out_failed);
        nodes[i].zone = copy_text(a, from->nodes[i].zone, out_failed);
    }
    for (size_t i = 0; i < from->groups_count; i++) {
        groups[i].nodes =
            copy_bytes(a, from->groups[i].nodes,
                       from->groups[i].nodes_count * sizeof(uint32_t), out_failed);
    }
    to->nodes = nodes;
    to->groups = groups;
    to->joining = copy_ids(a, from->joining, from->joining_count, out_failed);
    to->leaving = copy_ids(a, from->leaving, from->leaving_count, out_failed);
    to->away = copy_ids(a, from->away, from->away_count, out_failed);
    to->readers = copy_ids(a, from->readers, from->readers_count, out_failed);
    to->silent = copy_ids(a, from->silent, from->silent_count, out_failed);
    to->silent_s = copy_ids(a, from->silent_s, from->silent_count, out_failed);
    if (from->slots != NULL) {
        to->slots =
            copy_bytes(a, from->slots, KV_SLOTS * sizeof *from->slots, out_failed);
    }
    return to;
}

const struct kv_result *kv_result_copy(const struct kv_result *from)
{
    struct result_box *box = kv_mem_zalloc(sizeof *box);
    struct kv_result *to;
    bool failed = false;

    if (box == NULL) {
        return &result_no_memory;
    }
    arena_init(&box->arena, 1024, 0);
    to = &box->result;
    *to = *from;
    to->text = copy_text(&box->arena, from->text, &failed);
    to->endpoint = copy_text(&box->arena, from->endpoint, &failed);
    to->value = copy_view(&box->arena, from->value, &failed);
    to->next = copy_view(&box->arena, from->next, &failed);
    to->items = copy_items(&box->arena, from->items, from->items_count, &failed);
    to->told = copy_view(&box->arena, from->told, &failed);
    to->moves = copy_moves(&box->arena, from, &failed);
    to->results = copy_results(&box->arena, from, &failed);
    to->ats = copy_bytes(&box->arena, from->ats, from->ats_count * sizeof *from->ats,
                         &failed);
    if (from->cluster != NULL) {
        to->cluster = copy_cluster(&box->arena, from->cluster, &failed);
    }
    if (from->door != NULL) {
        to->door = copy_auth(&box->arena, from->door, &failed);
    }
    if (from->trace != NULL) {
        to->trace = copy_trace(&box->arena, from->trace, &failed);
    }
    if (failed) {
        kv_result_free(to);
        return &result_no_memory;
    }
    return to;
}

const struct kv_result *kv_result_error(enum kv_op op, int error, const char *text)
{
    struct kv_result result = {
        .op = op,
        .error = error,
        .outcome = KV_NOT_DONE,
        .text = text,
        .endpoint = "",
    };

    return kv_result_copy(&result);
}

void kv_result_free(const struct kv_result *result)
{
    struct result_box *box;

    if (result == NULL || result == &result_no_memory) {
        return;
    }
    _Static_assert(offsetof(struct result_box, result) == 0, "a result is its box");
    box = (struct result_box *)(uintptr_t)result;
    arena_close(&box->arena);
    kv_mem_free(box);
}
