/* client/watch_joint.c - a watch over groups of which no node has all.
 *
 * One watch per group (option group of kv.watch), each at a node that has a replica;
 * what they tell is passed on with a joint position, which names every group. So that
 * there is one from the beginning, parts that have no position yet first ask where they
 * would begin, and only when the last one knows do all begin, from there.
 *
 * In a cluster that has resharded, each part sends the layout of the map and the joint
 * position, and a handoff ends the parts of both its groups. A part that was ended or
 * refused fetches the map. If the groups or the layout have changed, all parts are
 * replaced and resume from the joint position (server/watch/watch_handoff.c).
 */
#include "client/watch_parts.h"

#include "rpc/map.h"

enum {
    JOINT_META = 0, /* The group that holds no keys. */
};

/* ---- telling the user ---- */

static void user_tell(struct kv_watch *w, const struct kv_watch_batch *batch)
{
    w->options.callback(w->client, w, batch, w->options.ctx);
}

/* One part cannot go on: none does. */
static void joint_fail(struct kv_watch *w, const struct kv_watch_batch *batch)
{
    struct kv_watch_batch all = *batch;

    all.pos = kv_mem(w->pos.data, w->pos.len);
    w->is_over = true;
    for (uint32_t i = 0; i < w->parts_count; i++) {
        kv_watch_stop(w->parts[i]); /* But the one that failed: it is over. */
    }
    user_tell(w, &all);
    kv_watch_free(w);
}

int kv_watch_joint_merge(struct kv_watch *part)
{
    struct kv_watch *w = part->joint;
    struct kv_bytes pos = buf_bytes(&part->pos);
    uint8_t *merged =
        token_is_valid(pos, 0) ? kv_mem_zalloc(w->pos.len + pos.len + 1) : NULL;
    size_t len;
    int rc;

    if (merged == NULL) {
        return KV_ENOMEM;
    }
    len = token_merge(kv_bytes(w->pos.data, w->pos.len), pos, merged);
    rc = kv_watch_pos(w, kv_bytes(merged, len));
    kv_mem_free(merged);
    return rc;
}

static void joint_begin(struct kv_watch *w)
{
    struct kv_watch_batch batch;

    w->is_checked = w->last_group != 0;
    for (uint32_t i = 0; i < w->parts_count; i++) {
        w->parts[i]->failures = 0;
        kv_watch_wait(w->parts[i]);
    }
    memset(&batch, 0, sizeof batch);
    batch.text = "";
    batch.pos = kv_watch_pos_lent(w);
    user_tell(w, &batch);
}

void kv_watch_joint_tell(struct kv_watch *part, const struct kv_watch_batch *batch)
{
    struct kv_watch *w = part->joint;
    struct kv_watch_batch all = *batch;
    int rc = 0;

    KV_ASSERT(w->magic == WATCH_MAGIC && w->state == WATCH_JOINT);
    if (batch->error != 0) {
        joint_fail(w, batch);
        return;
    }
    if (batch->text[0] != '\0') { /* What keeps the part from going on. */
        all.pos = kv_watch_pos_lent(w);
        user_tell(w, &all);
        return;
    }
    /* First positions count only together, because they must be of one layout. */
    if (w->placeless == 0) {
        rc = kv_watch_joint_merge(part);
    }
    for (uint32_t i = 0; w->placeless == 1 && i < w->parts_count && rc == 0; i++) {
        rc = kv_watch_joint_merge(w->parts[i]);
    }
    if (rc != 0) {
        kv_watch_fail(part, KV_ENOMEM,
                      "NO_MEMORY: out of memory for the watch position");
        return;
    }
    if (w->placeless > 0) {
        kv_watch_forget(w->client, part->conn, part->id);
        part->state = WATCH_PARKED;
        if (--w->placeless == 0) {
            joint_begin(w);
        }
        return;
    }
    all.pos = kv_watch_pos_lent(w);
    user_tell(w, &all);
}

/* ---- parts ---- */

void kv_watch_joint_stop(struct kv_watch *w)
{
    for (uint32_t i = 0; i < w->parts_count; i++) {
        kv_watch_stop(w->parts[i]);
    }
    kv_watch_free(w);
}

/* True if no part may deliver events until this group has answered. After resharding,
 * any group may refuse the caller's position, and must see it unchanged. */
static bool is_asked_first(const struct kv_watch *w, uint32_t group)
{
    return token_rev(buf_bytes(&w->pos), group) == 0 ||
           (w->last_group != 0 && !w->is_checked);
}

/* A part for a group: it begins where the position says, if it names the group. */
static int part_add(struct kv_watch *w, uint32_t group)
{
    struct kv_bytes pos = kv_bytes(w->pos.data, w->pos.len);
    struct kv_watch_options options = w->options;
    struct kv_watch *part;
    int rc;

    options.pos = kv_mem(pos.data, pos.len);
    rc = kv_watch_new(w->client, &options, &part);
    if (rc != 0) {
        return rc;
    }
    part->joint = w;
    part->group = group;
    w->parts[w->parts_count++] = part;
    part->state = WATCH_PARKED;
    w->placeless += is_asked_first(w, group);
    return 0;
}

static int parts_make(struct kv_watch *w, const struct map *map)
{
    int rc = 0;

    w->parts = kv_mem_zalloc(map->groups_count * sizeof(struct kv_watch *));
    if (w->parts == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < map->groups_count && rc == 0; i++) {
        if (map->groups[i].id != JOINT_META) {
            rc = part_add(w, map->groups[i].id);
        }
    }
    return rc;
}

/* Replaces the parts of a joint watch with one for each group of the map. */
static void joint_start(struct kv_watch *w, const struct map *map)
{
    struct kv_bytes pos = kv_bytes(w->pos.data, w->pos.len);
    struct kv_watch_batch failure;

    for (uint32_t i = 0; i < w->parts_count; i++) {
        kv_watch_stop(w->parts[i]);
    }
    kv_mem_free(w->parts);
    w->parts = NULL;
    w->parts_count = w->placeless = 0;
    w->epoch = map->epoch;
    w->layout = map->layout;
    w->last_group = map->last_group;
    memset(&failure, 0, sizeof failure);
    failure.error = token_is_valid(pos, 0) ? parts_make(w, map) : KV_EBADREQUEST;
    if (failure.error != 0) {
        failure.text = failure.error == KV_ENOMEM
                           ? "NO_MEMORY: out of memory for the per-group watches"
                           : "BAD_REQUEST: the watch position is invalid";
        joint_fail(w, &failure);
        return;
    }
    if (w->placeless == 0) {
        joint_begin(w);
        return;
    }
    for (uint32_t i = 0; i < w->parts_count; i++) {
        if (is_asked_first(w, w->parts[i]->group)) {
            kv_watch_wait(w->parts[i]);
        }
    }
}

/* ---- the groups ---- */

static bool is_outdated(const struct kv_watch *w, const struct map *map)
{
    bool differs = map->layout != w->layout || map->last_group != w->last_group;

    for (uint32_t i = 0; i < w->parts_count; i++) {
        differs = differs || map_group_is_retired(map, w->parts[i]->group);
    }
    return differs && map->epoch > w->epoch;
}

/* A part has fetched the map; NULL: that failed. */
static void part_on_map(struct kv_watch *part, const struct map *map)
{
    uint32_t failures = part->failures;

    if (map != NULL && is_outdated(part->joint, map)) {
        part->state = WATCH_PARKED;
        joint_start(part->joint, map);
        return;
    }
    part->failures = 0; /* Its backoff came before the fetch. */
    kv_watch_wait(part);
    part->failures = failures;
}

static void on_map(struct kv_client *c, const struct kv_call *call,
                   const struct rpc_reply *reply)
{
    struct kv_watch *w = call->ctx;
    struct kv_held_map *held = NULL;
    bool has_map;

    KV_ASSERT(w->magic == WATCH_MAGIC && w->state == WATCH_ASKING);
    if (w->is_stopped) {
        kv_watch_free(w);
        return;
    }
    if (c->is_freeing || c->state != CLIENT_OPEN) {
        kv_watch_fail(w, KV_ECLOSED, "CLOSED: the client was closed");
        return;
    }
    has_map = reply != NULL && kv_route_hold(c->io, reply->result, &held) == 0;
    if (w->joint != NULL) {
        part_on_map(w, has_map ? &held->map : NULL);
    } else if (!has_map || (held->map.groups_count <= 1 && held->map.last_group == 0)) {
        kv_watch_wait(w);
    } else {
        kv_watch_unlink(w);
        w->state = WATCH_JOINT;
        joint_start(w, &held->map);
    }
    kv_route_unhold(held);
}

void kv_watch_joint_ask(struct kv_watch *w)
{
    struct kv_call_spec spec = {.method = RPC_CLUSTER_MAP, .hook = on_map, .ctx = w};
    struct kv_call *call;

    spec.request.deadline_ms = kv_watch_ask_ms(w->client);
    spec.conn = w->map_from;
    w->map_from = NULL;
    w->state = WATCH_ASKING;
    if (kv_call_begin(w->client, &spec, &call) != 0) {
        kv_watch_wait(w);
    }
}
