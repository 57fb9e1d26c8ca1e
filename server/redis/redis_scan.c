/* server/redis/redis_scan.c - SCAN and its cursors.
 *
 * A SCAN cursor must be a number, so it cannot hold a key. The node therefore stores
 * each scan's position, and the cursor identifies that entry and the node. Another
 * node asks that node for the position. If the position is lost, the scan restarts,
 * which SCAN's guarantees allow. The cursor counts these restarts, so that a scan that
 * keeps losing its position ends with an error. */
#include "server/node_parts.h"
#include "server/redis/redis_walk_internal.h"

enum {
    /* A cursor has the 53 bits of a JavaScript number. From the lowest: 14 of the
     * entry's index, 2 of restarts, 6 of the node's id, 30 random ones, and a 1. */
    CURSOR_INDEX_BITS = 14,
    CURSOR_RESTARTS_MAX = 3,
    CURSOR_NODE_SHIFT = 16,
    CURSOR_NODES = 64,
    CURSOR_RANDOM_SHIFT = 22,
    CURSOR_RANDOM_BITS = 30,
    CURSOR_TAG_SHIFT = 52,
    POSITION_HEADER_BYTES = 12,
};

_Static_assert(REDIS_SCANS_MAX == 1 << CURSOR_INDEX_BITS,
               "a cursor can index every entry");

struct redis_cursor {
    uint64_t cursor;
    uint64_t layout;
    group_id group;
    bool is_taken; /* Another node has asked for the position. */
    struct bound from;
};

void redis_cursors_free(struct redis *frontend)
{
    for (uint32_t i = 0; frontend->cursors != NULL && i < REDIS_SCANS_MAX; i++) {
        kv_mem_free(frontend->cursors[i]);
    }
    kv_mem_free(frontend->cursors);
}

static struct redis_cursor **cursor_find(struct redis *frontend, uint64_t cursor)
{
    struct redis_cursor **at;

    if (frontend->cursors == NULL) {
        return NULL;
    }
    at = &frontend->cursors[cursor % REDIS_SCANS_MAX];
    if (*at == NULL || (*at)->cursor != cursor) {
        return NULL;
    }
    return at;
}

/* Returns the entry for a new cursor, or NULL if memory runs out. */
static struct redis_cursor **cursor_alloc(struct redis *frontend)
{
    struct redis_cursor **at;

    if (frontend->cursors == NULL) {
        frontend->cursors =
            kv_mem_zalloc(REDIS_SCANS_MAX * sizeof(struct redis_cursor *));
        if (frontend->cursors == NULL) {
            return NULL;
        }
    }
    while (frontend->cursors_taken_count > 0) {
        at = &frontend
                  ->cursors[frontend->cursors_taken[--frontend->cursors_taken_count]];
        if (*at != NULL && (*at)->is_taken) {
            return at;
        }
    }
    at = &frontend->cursors[frontend->cursor_next++ % REDIS_SCANS_MAX];
    if (*at == NULL) {
        *at = kv_mem_zalloc(sizeof **at);
    }
    return *at != NULL ? at : NULL;
}

/* Saves the walk's position and returns its cursor, or 0 if memory runs out. A scan
 * reuses its entry, so that a fast scan does not evict slow ones. */
static uint64_t cursor_save(struct redis *frontend, struct redis_cursor **at,
                            const struct redis_walk *w)
{
    const struct node *n = frontend->node;

    if (at == NULL) {
        at = cursor_alloc(frontend);
    }
    if (at == NULL) {
        return 0;
    }
    **at = (struct redis_cursor){
        .cursor = (uint64_t)1 << CURSOR_TAG_SHIFT |
                  n->env->ops->random(n->env) >> (64 - CURSOR_RANDOM_BITS)
                                                     << CURSOR_RANDOM_SHIFT |
                  (uint64_t)(n->config.id % CURSOR_NODES) << CURSOR_NODE_SHIFT |
                  (uint64_t)w->restarts << CURSOR_INDEX_BITS |
                  (uint64_t)(at - frontend->cursors),
        .layout = w->layout,
        .group = w->group,
        .from = w->from};
    return (*at)->cursor;
}

static void scan_reply(struct redis_call *c, struct redis_cursor **at)
{
    const struct redis_walk *w = c->s->walk;
    uint64_t cursor = 0;
    char space[RESP_NUMBER_BYTES];

    if (!w->is_complete) {
        cursor = cursor_save(c->s->frontend, at, w);
    } else if (at != NULL) {
        kv_mem_free(*at);
        *at = NULL;
    }
    resp_list(c->out, RESP_ARRAY, 2);
    resp_bulk(c->out, resp_print_int((int64_t)cursor, space));
    if (cursor == 0 && !w->is_complete) {
        c->out.buf->error = KV_ENOMEM;
    }
    redis_walk_keys_reply(c);
}

static void scan_continue(struct redis_walk *w, const struct redis_cursor *at)
{
    if (at->layout == w->layout) {
        w->group = at->group;
        /* The pattern may have changed since the last call. */
        if (w->high.len > 0 &&
            kv_bytes_compare(bound_bytes(&at->from), bound_bytes(&w->high)) >= 0) {
            redis_walk_next_group(w);
        } else if (kv_bytes_compare(bound_bytes(&at->from), bound_bytes(&w->low)) > 0) {
            w->from = at->from;
            w->is_mid_span = true;
        }
    }
    redis_walk_step(w);
}

/* The cursor's position is lost. */
static void scan_restart(struct redis_walk *w)
{
    if (w->restarts == CURSOR_RESTARTS_MAX) {
        redis_walk_end(w,
                       &(struct rpc_reply){
                           .error = KV_EBADREQUEST,
                           .error_detail = kv_bytes_str(
                               "invalid cursor: the scan has lost its position four "
                               "times; start again at cursor 0 and stay on one node")});
        return;
    }
    w->restarts++;
    redis_walk_step(w);
}

/* Asks the nodes that may have issued the cursor. Returns false if none was asked. */
static bool cursor_ask(struct redis_walk *w)
{
    struct redis *frontend = w->frontend;
    struct node *n = frontend->node;
    uint8_t name[sizeof w->cursor];
    bool is_asked = false;

    kv_put_u64le(name, w->cursor);
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        uint32_t id = n->map.nodes[i].id;

        if (id % CURSOR_NODES != (w->cursor >> CURSOR_NODE_SHIFT) % CURSOR_NODES ||
            id == n->config.id) {
            continue;
        }
        if (redis_record_send(n, id, CHANNEL_CURSOR_ASK, kv_bytes(name, sizeof name),
                              kv_bytes_str(""))) {
            is_asked = true;
        }
    }
    if (is_asked) {
        w->end_ms = n->now_ms + n->config.redis_deadline_ms / 2;
        *frontend->asking_end = w;
        frontend->asking_end = &w->next_asking;
    }
    return is_asked;
}

static struct redis_walk *asking_remove(struct redis *frontend,
                                        struct redis_walk **link)
{
    struct redis_walk *w = *link;

    *link = w->next_asking;
    if (*link == NULL) {
        frontend->asking_end = link;
    }
    return w;
}

/* A position is u64le layout, u32le group, and the key to continue from. A node that
 * lacks the cursor does not reply, because another node may have it. */
static void cursor_reply(struct redis *frontend, uint32_t node, struct kv_bytes name)
{
    struct redis_cursor **at = cursor_find(frontend, kv_get_u64le(name.data));
    uint8_t bytes[POSITION_HEADER_BYTES + KV_BOUND_BYTES_MAX];

    if (at == NULL) {
        return;
    }
    kv_put_u64le(bytes, (*at)->layout);
    kv_put_u32le(bytes + sizeof(uint64_t), (*at)->group);
    (void)fields_put_bytes(bytes + POSITION_HEADER_BYTES, bound_bytes(&(*at)->from));
    (void)redis_record_send(frontend->node, node, CHANNEL_CURSOR_REPLY, name,
                            kv_bytes(bytes, POSITION_HEADER_BYTES + (*at)->from.len));
    if (!(*at)->is_taken && frontend->cursors_taken_count < REDIS_SCANS_TAKEN_MAX) {
        (*at)->is_taken = true;
        frontend->cursors_taken[frontend->cursors_taken_count++] =
            (uint16_t)(at - frontend->cursors);
    }
}

int redis_cursor_take(struct redis *frontend, uint32_t node, enum channel_kind kind,
                      struct kv_bytes name, struct kv_bytes position)
{
    struct redis_walk **link = &frontend->asking;
    struct redis_cursor at = {0};

    if (name.len != sizeof at.cursor ||
        (kind == CHANNEL_CURSOR_REPLY && position.len < POSITION_HEADER_BYTES)) {
        return KV_EPROTO;
    }
    if (kind == CHANNEL_CURSOR_ASK) {
        cursor_reply(frontend, node, name);
        return 0;
    }
    while (*link != NULL && (*link)->cursor != kv_get_u64le(name.data)) {
        link = &(*link)->next_asking;
    }
    if (*link != NULL) {
        at.layout = kv_get_u64le(position.data);
        at.group = kv_get_u32le(position.data + sizeof(uint64_t));
        bound_set(&at.from, kv_bytes(position.data + POSITION_HEADER_BYTES,
                                     position.len - POSITION_HEADER_BYTES));
        (*link)->layout = frontend->node->map.layout; /* It may have changed. */
        scan_continue(asking_remove(frontend, link), &at);
    }
    return 0;
}

uint64_t redis_cursors_deadline_ms(const struct redis *frontend)
{
    return frontend->asking != NULL ? frontend->asking->end_ms : UINT64_MAX;
}

void redis_cursors_tick(struct redis *frontend)
{
    while (redis_cursors_deadline_ms(frontend) <= frontend->node->now_ms) {
        frontend->asking->layout = frontend->node->map.layout;
        scan_restart(asking_remove(frontend, &frontend->asking));
    }
}

void redis_cmd_scan(struct redis_call *c)
{
    struct redis_cursor **at;
    struct redis_walk *w;
    struct eval_scan scan;
    int64_t cursor;
    bool is_tagged;

    if (!resp_parse_int(c->a.v[1], &cursor) || cursor < 0) {
        resp_error(c->out, "ERR invalid cursor");
        return;
    }
    at = cursor_find(c->s->frontend, (uint64_t)cursor);
    if (c->s->has_fetched) {
        scan_reply(c, at);
        return;
    }
    if (!eval_scan_options(c->a, 2, c->out, &scan)) {
        return;
    }
    w = redis_walk_keys_new(c, &scan);
    if (w == NULL) {
        return;
    }
    w->cursor = (uint64_t)cursor;
    is_tagged = w->cursor >> CURSOR_TAG_SHIFT == 1;
    if (is_tagged) {
        w->restarts = w->cursor >> CURSOR_INDEX_BITS & CURSOR_RESTARTS_MAX;
    }
    if (cursor == 0) {
        redis_walk_step(w);
    } else if (at != NULL) {
        scan_continue(w, *at);
    } else if (!is_tagged || !cursor_ask(w)) {
        scan_restart(w);
    }
}
