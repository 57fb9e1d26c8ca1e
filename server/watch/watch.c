/* server/watch/watch.c - watches come and go; where they stand. */
#include "common/base/err.h"
#include "common/util/encoding.h"
#include "rpc/feature_level.h"
#include "rpc/slot.h"
#include "server/cluster/bootstrap.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/request/conn.h"
#include "server/request/cut_off.h"
#include "server/request/reply.h"
#include "server/request/router.h"
#include "server/cluster/leader_cache.h"
#include "server/watch/watch_parts.h"

/* ---- life ---- */

static void watch_free(struct watches *ws, struct watch *w)
{
    if (w->marks != NULL) {
        watch_mark_free(ws, w);
    }
    kv_mem_free(w);
}

int watches_new(struct node *n, size_t bytes_max, struct watches **out)
{
    struct watches *ws = kv_mem_zalloc(sizeof *ws);
    int rc;

    if (ws == NULL) {
        return KV_ENOMEM;
    }
    ws->node = n;
    ws->bytes_max = bytes_max;
    buf_init(&ws->mirror.notes, CONN_OUTPUT_BYTES_MAX);
    rc = idmap_init(&ws->table, WATCHES_MAX);
    rc = rc != 0 ? rc : idmap_init(&ws->by_conn, n->config.max_connections);
    rc = rc != 0 ? rc : watch_index_init(&ws->index);
    if (rc != 0) {
        watches_free(ws);
        return rc;
    }
    *out = ws;
    return 0;
}

void watches_close(struct watches *ws)
{
    if (ws == NULL) {
        return;
    }
    watch_mirror_close(ws->node);
    while (!dlist_is_empty(&ws->relays)) {
        watch_remove(ws, watch_relay_first(ws));
    }
    watch_polls_expire(ws, UINT64_MAX);
}

void watches_free(struct watches *ws)
{
    uint32_t cursor = 0;
    struct watch *w;

    if (ws == NULL) {
        return;
    }
    while (ws->table.cells != NULL && (w = idmap_next(&ws->table, &cursor)) != NULL) {
        watch_free(ws, w);
    }
    watch_marks_close(ws);
    watch_index_close(&ws->index);
    idmap_close(&ws->polls);
    idmap_close(&ws->asks);
    idmap_close(&ws->by_conn);
    idmap_close(&ws->table);
    kv_mem_free(ws->note_table);
    kv_mem_free(ws);
}

/* ---- lists ---- */

void watch_move(struct watches *ws, struct watch *w, enum watch_list_id list)
{
    if (w->list == list) {
        return;
    }
    if (w->list != WATCH_IDLE) {
        ws->stats.behind--;
        *(w->prev == NULL ? &ws->lists[w->list].head : &w->prev->next) = w->next;
        *(w->next == NULL ? &ws->lists[w->list].tail : &w->next->prev) = w->prev;
    }
    w->list = list;
    if (list != WATCH_IDLE) {
        ws->stats.behind++;
        w->prev = ws->lists[list].tail;
        w->next = NULL;
        *(w->prev == NULL ? &ws->lists[list].head : &w->prev->next) = w;
        ws->lists[list].tail = w;
    }
}

/* A conn's watches hang together; the table of conns knows the first. */
static int conn_add(struct watches *ws, struct watch *w)
{
    struct watch *first = idmap_find(&ws->by_conn, w->conn);

    if (first == NULL) {
        return idmap_add(&ws->by_conn, w->conn, w);
    }
    w->prev_of_conn = first;
    w->next_of_conn = first->next_of_conn;
    if (w->next_of_conn != NULL) {
        w->next_of_conn->prev_of_conn = w;
    }
    first->next_of_conn = w;
    return 0;
}

static void conn_remove(struct watches *ws, struct watch *w)
{
    if (w->next_of_conn != NULL) {
        w->next_of_conn->prev_of_conn = w->prev_of_conn;
    }
    if (w->prev_of_conn != NULL) {
        w->prev_of_conn->next_of_conn = w->next_of_conn;
        return;
    }
    (void)idmap_remove(&ws->by_conn, w->conn);
    if (w->next_of_conn != NULL) {
        int rc = idmap_add(&ws->by_conn, w->conn, w->next_of_conn);

        KV_ASSERT(rc == 0);
    }
}

void watch_remove(struct watches *ws, struct watch *w)
{
    struct request *req = NULL;
    struct rpc_error error;

    if (w->relay != NULL) {
        req = watch_relay_free(ws, w, &error);
    }
    watch_move(ws, w, WATCH_IDLE);
    if (w->parts_count > 0) {
        watch_index_remove(&ws->index, &w->node);
    }
    if (w->conn != 0) {
        conn_remove(ws, w);
    }
    if (w->sink != NULL) {
        w->sink->watch = NULL;
    }
    (void)idmap_remove(&ws->table, w->id);
    for (uint32_t i = 0; i < w->parts_count; i++) {
        struct watch_group *wg = &ws->groups[w->parts[i].group];

        wg->count--;
        wg->idle_ms = ws->node->now_ms;
    }
    ws->prev_count -= w->wants_prev;
    ws->stats.open--;
    ws->stats.bytes -= w->bytes;
    watch_free(ws, w);
    if (req != NULL) {
        reply_error(req, error.code, "%s", error.text);
    }
}

void watches_conn_closed(struct node *n, uint64_t conn)
{
    struct watch *w;

    while ((w = idmap_find(&n->watches->by_conn, conn)) != NULL) {
        watch_remove(n->watches, w);
    }
}

bool watches_exist(const struct node *n)
{
    return n->watches->table.count > 0;
}

/* ---- values before ---- */

bool watches_want_prev(const struct node *n)
{
    return n->watches->prev_count > 0;
}

void watches_prev_look(struct watches *ws)
{
    struct node *n = ws->node;
    bool on;

    if (ws->prev_count > 0) {
        ws->prev_ms = n->now_ms + WATCH_KEEP_MS;
    }
    on = n->now_ms < KV_MAX(ws->prev_ms, n->start_ms + WATCH_START_MS);
    for (group_id id = 0; id < n->groups_end; id++) {
        struct group *g = node_group(n, id);

        if (g != NULL) {
            history_keep_prev(group_history(g), on, group_rev(g));
        }
    }
}

void watches_prev_wanted(struct node *n)
{
    bool is_new = n->watches->prev_ms <= n->now_ms;

    n->watches->prev_ms = n->now_ms + WATCH_KEEP_MS;
    if (is_new || n->map.last_group != 0) { /* A group may have been added. */
        watches_prev_look(n->watches);
    }
}

/* ---- positions ---- */

struct watch_part *watch_part_of(struct watch *w, group_id group)
{
    uint32_t low = 0;
    uint32_t high = w->parts_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (w->parts[middle].group < group) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < w->parts_count && w->parts[low].group == group ? &w->parts[low] : NULL;
}

uint64_t watch_position(const struct node *n, const struct watch_part *part)
{
    const struct group *g = node_group(n, part->group);

    if (part->is_pending || g == NULL) {
        return part->after;
    }
    return KV_MAX(part->after, group_rev(g));
}

uint64_t watch_floor(struct node *n, group_id group, bool wants_prev)
{
    uint64_t floor = history_floor(group_history(node_group(n, group)), wants_prev);

    return history_disk_floor(n->history_disk,
                              (struct history_query){group, floor, wants_prev});
}

struct kv_bytes watch_token(struct watches *ws, const struct watch *w)
{
    if (w->relay != NULL) {
        return watch_relay_pos(ws, w);
    }
    for (uint32_t i = 0; i < w->parts_count; i++) {
        const struct watch_part *part = &w->parts[i];

        ws->ats[i] = (struct token_at){part->group, watch_position(ws->node, part)};
    }
    return kv_bytes(ws->token, token_build(bootstrap_cluster(ws->node), ws->ats,
                                           w->parts_count, ws->token));
}

bool watches_poll_state(struct node *n, uint64_t conn, struct watch_state *out)
{
    struct watch *w = idmap_find(&n->watches->by_conn, conn);

    if (w == NULL) {
        return false;
    }
    *out = (struct watch_state){
        .pos = watch_token(n->watches, w),
        .is_behind =
            w->list != WATCH_IDLE || (w->relay != NULL && watch_relay_is_behind(w)),
        .overdue_ms = UINT64_MAX,
    };
    if (w->marks != NULL) {
        watch_mark_poll(n->watches, w, out);
    }
    return true;
}

struct kv_bytes watches_poll_target(struct node *n, uint64_t conn, uint8_t *room)
{
    return watch_ticket_issue(n->watches, idmap_find(&n->watches->by_conn, conn), room);
}

void watch_told(struct watches *ws, struct watch *w)
{
    if (w->relay != NULL) {
        watch_relay_told(ws, w);
    }
    for (uint32_t i = 0; i < w->parts_count; i++) {
        w->parts[i].told = watch_position(ws->node, &w->parts[i]);
    }
}

/* ---- kv.watch ---- */

/* What a request watches. */
struct watched {
    struct kv_bytes begin, end;
    bool is_key;
    bool has_slot; /* All its keys have this one. */
    uint16_t slot;
    enum watch_scope scope;
    uint32_t group;                  /* 0: of all groups; else what this one owns. */
    uint8_t bound[KV_KEY_BYTES_MAX]; /* Of a prefix: its end. */
    struct kv_bytes target; /* The mark that an earlier poll has not reached. */
};

static void watched_of(const struct rpc_request *q, struct watched *out)
{
    *out =
        (struct watched){.begin = q->key, .is_key = !q->is_range && !q->options.prefix};
    if (q->is_range) {
        out->begin = q->begin;
        out->end = q->end;
    } else if (q->options.prefix) {
        out->end = watch_prefix_end(q->key, out->bound);
    }
    out->has_slot = out->is_key || slot_holds_range(out->begin, out->end);
    out->slot = out->has_slot ? slot_of(out->begin) : 0;
    out->group = q->options.group;
    if (out->group != 0) {
        out->scope = watch_has_layout(q) ? WATCH_PART : WATCH_GROUP;
    } else {
        out->scope = out->has_slot ? WATCH_SLOT : WATCH_ALL;
    }
}

/* Replaces the position of a consistent poll that has not reached its mark. */
static void pos_resolve(struct rpc_options *o, struct watched *io)
{
    struct kv_bytes target;

    if (token_unmarked_split(&o->pos, &target) && !o->mark_now) {
        o->mark_now = true;
        io->target = target;
    }
}

/* Does the watch have a part in the group? */
static bool is_of(const struct node *n, const struct watched *what, group_id id)
{
    return id != NODE_META_GROUP &&
           (!what->has_slot || n->map.slots[what->slot] == id) &&
           (what->group == 0 || what->group == id);
}

/* A client that subscribes to the leaders, like libkv, or that forbids forwarding
 * chooses its nodes itself, which is cheaper than a relay. Only a relay can limit its
 * events to a snapshot. */
static bool needs_relay(const struct node *n, const struct request *req,
                        const struct watched *what)
{
    bool lacks_group = false;

    if (req->rpc.options.consistent) {
        return req->origin == REQ_FROM_CONN;
    }
    if (req->origin != REQ_FROM_CONN || what->group != 0 || !req->rpc.options.forward) {
        return false;
    }
    for (uint32_t i = 0; i < n->map.groups_count && !lacks_group; i++) {
        group_id id = n->map.groups[i].id;

        lacks_group = is_of(n, what, id) && node_replica_on(n, id, n->config.id) == 0;
    }
    return lacks_group && !leader_cache_is_subscribed(n, req->conn);
}

/* Is there a replica here that can serve the group? Otherwise answers. */
static bool group_serves(struct node *n, struct request *req, group_id id, bool is_only)
{
    /* One that the map does not want any more is closed soon. */
    const struct group *g =
        node_replica_on(n, id, n->config.id) != 0 ? node_group(n, id) : NULL;
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)id);
    uint32_t leader = leader_cache_find(n, id);

    if (g != NULL && group_can_show(g)) {
        return true;
    }
    req->group = id;
    if (g != NULL && (leader == n->config.id || leader == 0 || !is_only)) {
        reply_error(req, KV_ENOLEADER, "group %u is not ready on this node; try again",
                    id);
    } else if (is_only) {
        if (leader == 0 && mg != NULL && mg->replicas_count > 0) {
            leader = mg->replicas[0].node;
        }
        router_send_to(n, req, leader);
    } else if (watch_handoff_redirect(n, req) == REQUEST_PASSED) {
        reply_error(
            req, KV_EBADREQUEST,
            "node %u has no replica of group %u, and a watch over several groups needs "
            "a replica of each; watch each group separately (option group), single "
            "keys, or the keys of one {tag}",
            n->config.id, id);
    }
    return false;
}

/* Where it begins in a group. False: that is not kept any more, and was answered. */
static bool part_begin(struct node *n, struct request *req, struct watch_part *part)
{
    uint64_t from = part->after;
    struct group *g = node_group(n, part->group);
    struct history_query q = {part->group, 0, req->rpc.options.prev};
    uint64_t floor = history_floor(group_history(g), q.wants_prev);
    uint8_t token[TOKEN_ONE_BYTES_MAX];
    char hex[2 * TOKEN_ONE_BYTES_MAX + 1];
    size_t len;

    part->after = from != 0 ? from : KV_MAX(group_rev(g), (uint64_t)1);
    part->told = part->after;
    part->is_pending = part->after < group_rev(g);
    q.after = part->after;
    if (part->after >= floor || history_disk_find(n->history_disk, q) == 0) {
        return true;
    }
    floor = watch_floor(n, part->group, q.wants_prev);
    len = token_make(bootstrap_cluster(n), part->group, floor, token);
    *encoding_hex(kv_bytes(token, len), hex) = '\0';
    reply_error(
        req, KV_ECOMPACTED,
        "node %u retains changes of group %u only after revision %llu, position %s; "
        "try another node, or read the keys and start a new watch",
        n->config.id, part->group, (unsigned long long)floor, hex);
    return false;
}

/* Allocates a watch with a copy of `keys`. Returns NULL if there is no capacity. */
static struct watch *watch_alloc(const struct watches *ws,
                                 const struct watch_node *keys, uint32_t parts)
{
    size_t at = sizeof(struct watch) + parts * sizeof(struct watch_part);
    size_t bytes = at + keys->begin.len + keys->end.len;
    struct watch *w = NULL;

    if (ws->table.count < WATCHES_MAX && ws->stats.bytes + bytes <= ws->bytes_max) {
        w = kv_mem_zalloc(bytes);
    }
    if (w == NULL) {
        return NULL;
    }
    watch_node_copy(keys, (uint8_t *)w + at, &w->node);
    w->bytes = bytes;
    w->parts_count = parts;
    return w;
}

/* Takes the memory of a watch. NULL: there is too much, and it was answered. */
static struct watch *watch_new(struct watches *ws, struct request *req,
                               const struct watched *what, uint32_t parts)
{
    const struct watch_node keys = {
        .begin = what->begin, .end = what->end, .is_key = what->is_key};
    struct watch *w = watch_alloc(ws, &keys, parts);

    if (w == NULL) {
        reply_error(req, KV_EBUSY,
                    "node %u has no capacity for more watches (%u are open)",
                    ws->node->config.id, ws->stats.open);
        return NULL;
    }
    w->conn = req->origin == REQ_FROM_CONN ? req->conn : 0;
    w->wants_prev = req->rpc.options.prev;
    w->wants_leased = req->rpc.options.leased;
    w->wants_ttl = req->rpc.options.ttl || w->wants_leased;
    w->wants_long_ttl = req->rpc.options.long_ttl;
    w->coalesces = req->rpc.options.coalesce && !w->wants_prev;
    w->fails_fast = req->rpc.options.fail_fast;
    w->only = req->rpc.options.only;
    w->scope = what->scope;
    w->slot = what->slot;
    w->layout = ws->node->map.layout;
    return w;
}

static bool group_had_keys(const struct node *n, group_id id)
{
    uint32_t slot = 0;

    while (slot < KV_SLOTS && n->map.slots[slot] != id) {
        slot++;
    }
    return slot < KV_SLOTS || map_group_find(&n->map, (uint16_t)id)->version != 0;
}

/* A position says nothing about a group that it omits, as the token of a get does for
 * all groups but one. Returns false after completing the request with an error. */
static bool part_has_start(const struct node *n, struct request *req,
                           const struct watch_part *part)
{
    if (part->after != 0 || req->rpc.options.pos.len == 0 ||
        !group_had_keys(n, part->group)) {
        return true;
    }
    reply_error(
        req, KV_ECOMPACTED,
        "the watch position does not cover group %u; read the watched keys with "
        "kv.range and watch from its token",
        part->group);
    return false;
}

/* Returns true after completing the request because of its option fail_fast. */
static bool watch_fails_fast(const struct node *n, struct request *req,
                             const struct watch *w)
{
    group_id group = watch_fail_fast_group(n, w);

    return group != 0 && cut_off_admit(n, req, group) == REQUEST_TAKEN;
}

/* A client that polls would otherwise never learn that its node has no news. Returns
 * false after completing the request with an error. */
static bool watch_has_news(const struct node *n, struct request *req,
                           const struct watch *w)
{
    uint64_t rev;

    for (uint32_t i = 0; i < w->parts_count; i++) {
        if (w->parts[i].is_pending) {
            return true;
        }
    }
    if (watch_fails_fast(n, req, w)) {
        return false;
    }
    if (!watch_is_cut_off(n, w, &rev)) {
        return true;
    }
    reply_error(req, KV_ENOLEADER,
                "node %u has lost contact with the leader of a group; try another node",
                n->config.id);
    return false;
}

/* Fills in the groups; false: it was answered. */
static bool watch_begin_parts(struct node *n, struct request *req,
                              const struct watched *what, struct watch *w)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        if (is_of(n, what, n->map.groups[i].id)) {
            w->parts[count++].group = n->map.groups[i].id;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        struct watch_part *part = &w->parts[i];

        part->after = token_rev(req->rpc.options.pos, part->group);
        if ((n->map.last_group != 0 &&
             watch_handoff_begin(n, req, w, part) == REQUEST_TAKEN) ||
            !part_has_start(n, req, part) || !part_begin(n, req, part)) {
            return false;
        }
    }
    return n->map.last_group == 0 ||
           watch_handoff_check_order(n, req, w) == REQUEST_PASSED;
}

/* Puts it into everything. 0 or KV_EBUSY. */
static int watch_add(struct watches *ws, struct watch *w)
{
    w->id = ws->last_id + 1;
    w->node.number = w->id;
    if (idmap_add(&ws->table, w->id, w) != 0) {
        return KV_EBUSY;
    }
    if (w->conn != 0 && conn_add(ws, w) != 0) {
        (void)idmap_remove(&ws->table, w->id);
        return KV_EBUSY;
    }
    ws->last_id = w->id;
    ws->prev_count += w->wants_prev;
    if (w->wants_prev && ws->prev_count == 1) {
        peers_tell_state(ws->node);
    }
    if (w->parts_count > 0) {
        watch_index_add(&ws->index, &w->node);
    }
    ws->stats.open++;
    ws->stats.bytes += w->bytes;
    for (uint32_t i = 0; i < w->parts_count; i++) {
        struct watch_group *wg = &ws->groups[w->parts[i].group];

        wg->count++;
        wg->is_all_pending = false;
        if (!wg->is_wide) {
            wg->is_wide = true;
            history_limit(group_history(node_group(ws->node, w->parts[i].group)),
                          group_history_bytes(ws->node, true));
        }
        if (w->parts[i].is_pending) {
            watch_move(ws, w, WATCH_READY);
        }
    }
    return 0;
}

struct watch *watch_add_bare(struct watches *ws, const struct watch *like,
                             const struct watch_node *keys)
{
    struct watch *w = watch_alloc(ws, keys, 0);

    if (w == NULL) {
        return NULL;
    }
    w->scope = like->scope;
    w->slot = like->slot;
    w->wants_prev = like->wants_prev;
    w->wants_ttl = w->wants_long_ttl = w->wants_leased = like->wants_ttl;
    if (watch_add(ws, w) != 0) {
        kv_mem_free(w);
        return NULL;
    }
    return w;
}

/* Adds the watch of a request. Returns false after freeing it and completing `req`. */
static bool watch_open(struct watches *ws, struct request *req,
                       const struct watched *what, struct watch *w)
{
    const struct rpc_options *o = &req->rpc.options;

    if (watch_add(ws, w) != 0) {
        kv_mem_free(w);
    } else if ((o->consistent && w->conn != 0 &&
                watch_mark_new(ws, w, o, what->target) != 0) ||
               (w->parts_count == 0 && watch_relay_new(ws, w, req) != 0)) {
        watch_remove(ws, w);
    } else {
        return true;
    }
    reply_error(req, KV_EBUSY, "too many watches");
    return false;
}

void watch_reply(struct watches *ws, struct request *req, struct watch *w)
{
    struct rpc_at at = {.node = ws->node->config.id, .level = RPC_STALE};
    uint64_t id = w->id;
    struct buf b;

    if (w->parts_count == 1) {
        at.group = w->parts[0].group;
        at.rev = w->parts[0].after;
    }
    for (uint32_t i = 0; i < w->parts_count; i++) {
        const struct group *g = node_group(ws->node, w->parts[i].group);

        at.age_ms = KV_MAX(at.age_ms, group_age_ms(g));
    }
    buf_init(&b, KV_RESPONSE_BYTES_MAX);
    rpc_reply_watch(&b, 0, &at, w->id, watch_token(ws, w));
    watch_told(ws, w);
    /* A client that gets an error does not know the watch's id. */
    if (!reply_encoded(req, &b) && idmap_find(&ws->table, id) != NULL) {
        watch_remove(ws, w);
    }
    buf_close(&b);
}

void watch_submit(struct node *n, struct request *req)
{
    struct watches *ws = n->watches;
    struct watched what;
    struct watch *w;
    uint32_t parts = 0;

    if (!n->map_known) {
        reply_error(req, KV_ENOLEADER, "the cluster has no map yet; try again");
        return;
    }
    /* The count is not kept while no watch is open. */
    if (ws->stats.open == 0) {
        (void)watches_fail_fast_update(ws);
    }
    watched_of(&req->rpc, &what);
    pos_resolve(&req->rpc.options, &what);
    if (watch_handoff_admit(n, req, what.scope) == REQUEST_TAKEN) {
        return;
    }
    if (needs_relay(n, req, &what)) {
        w = watch_new(ws, req, &what, 0);
        if (w != NULL && watch_fails_fast(n, req, w)) {
            kv_mem_free(w);
        } else if (w != NULL) {
            (void)watch_open(ws, req, &what, w);
        }
        return;
    }
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        group_id id = n->map.groups[i].id;

        if (!is_of(n, &what, id)) {
            continue;
        }
        parts++;
        if (!group_serves(n, req, id, what.has_slot || what.group != 0)) {
            return;
        }
    }
    if (parts == 0 && what.group != 0) {
        reply_error(req, KV_EBADREQUEST,
                    "group %u does not exist or owns none of these keys", what.group);
        return;
    }
    if (parts == 0) {
        reply_error(req, KV_ENOLEADER, "no group owns these keys yet; try again");
        return;
    }
    w = watch_new(ws, req, &what, parts);
    if (w == NULL) {
        return;
    }
    if (w->wants_prev) {
        watches_prev_wanted(n);
    }
    if (!watch_begin_parts(n, req, &what, w) || !watch_has_news(n, req, w)) {
        kv_mem_free(w);
        return;
    }
    if (!watch_open(ws, req, &what, w)) {
        return;
    }
    if (w->conn == 0) {
        w->cut_rev = token_rev(what.target, w->parts[0].group);
        watch_poll_begin(ws, req, w);
    } else {
        watch_reply(ws, req, w);
    }
}

void watch_end_submit(struct node *n, struct request *req)
{
    struct rpc_at at = {.node = n->config.id, .level = RPC_LINEARIZABLE};
    struct watch *w = idmap_find(&n->watches->table, req->rpc.watch);
    bool is_there = w != NULL && req->origin == REQ_FROM_CONN && w->conn == req->conn;
    struct buf b;

    if (is_there) {
        watch_remove(n->watches, w);
    } else if (req->origin == REQ_FROM_PEER) {
        struct request_asker poll = req->asker;

        poll.id = req->rpc.watch;
        watch_poll_cancel(n->watches, &poll);
    }
    buf_init(&b, 4096);
    rpc_reply_unwatch(&b, 0, &at, is_there);
    reply_encoded(req, &b);
    buf_close(&b);
}

void watches_stats_get(const struct watches *ws, struct watches_stats *out)
{
    *out = ws->stats;
    out->bytes += ws->feeds_bytes + ws->tickets_bytes;
    out->history_bytes = history_disk_stats(ws->node->history_disk).bytes;
}

/* ---- accounts ---- */

void watches_check(const struct watches *ws, bool is_quiet)
{
    struct watches_stats sum = {0};
    uint32_t prev = 0, keys = 0, conns = 0, cursor = 0;
    uint32_t parts[KV_GROUPS_MAX] = {0};
    const struct watch *w;

    while ((w = idmap_next(&ws->table, &cursor)) != NULL) {
        sum.open++;
        sum.bytes += w->bytes;
        sum.behind += w->list != WATCH_IDLE;
        prev += w->wants_prev;
        keys += w->node.is_key && w->parts_count > 0;
        for (uint32_t i = 0; i < w->parts_count; i++) {
            parts[w->parts[i].group]++;
        }
        conns += w->conn != 0 && w->prev_of_conn == NULL; /* The first of its conn. */
        KV_ASSERT_IMPLIES(w->conn != 0 && w->prev_of_conn == NULL,
                          idmap_find(&ws->by_conn, w->conn) == w);
    }
    for (uint32_t i = WATCH_IDLE + 1; i < WATCH_LISTS_COUNT; i++) {
        for (w = ws->lists[i].head; w != NULL; w = w->next) {
            KV_ASSERT((uint32_t)w->list == i);
            sum.behind--;
        }
    }
    KV_ASSERT(sum.behind == 0);
    for (uint32_t i = 0; i < KV_GROUPS_MAX; i++) {
        KV_ASSERT(parts[i] == ws->groups[i].count);
    }
    KV_ASSERT(conns == ws->by_conn.count);
    KV_ASSERT(sum.open == ws->stats.open);
    KV_ASSERT(sum.bytes == ws->stats.bytes);
    KV_ASSERT(prev == ws->prev_count);
    KV_ASSERT(keys == ws->index.keys_count);
    KV_ASSERT_IMPLIES(sum.open == 0, ws->stats.behind == 0 && ws->by_conn.count == 0);
    KV_ASSERT_IMPLIES(is_quiet, sum.open == 0);
}

uint32_t watches_of_group(const struct node *n, group_id group)
{
    return n->watches->groups[group].count;
}
