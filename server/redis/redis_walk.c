/* server/redis/redis_walk.c - commands that walk over all groups in bounded steps.
 *
 * In each group, a walk visits the spans of keys that belong to its databases. Database
 * 0 consists of the keys outside the other databases' prefixes.
 *
 * A SCAN cursor must be a number, so it cannot hold a key. The node therefore stores
 * each scan's position, and the cursor identifies that entry and the node. Another
 * node asks that node for the position. If the position is lost, the scan restarts,
 * which SCAN's guarantees allow. The cursor counts these restarts, so that a scan that
 * keeps losing its position ends with an error.
 *
 * Groups at the versions of one map own each slot exactly once. A walk therefore
 * accepts only replies at the versions of the map with which it started. It repeats a
 * step that was served at another version, and restarts when the layout changes. */
#include "server/redis/redis_internal.h"

#include "server/apply/fields.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/quorum_rule.h"

enum {
    WALK_OWN = EVAL_DATABASES, /* The internal keys, as an extra database. */
    /* A cursor has the 53 bits of a JavaScript number. From the lowest: 14 of the
     * entry's index, 2 of restarts, 6 of the node's id, 30 random ones, and a 1. */
    CURSOR_INDEX_BITS = 14,
    CURSOR_RESTARTS_MAX = 3,
    CURSOR_NODE_SHIFT = 16,
    CURSOR_NODES = 64,
    CURSOR_RANDOM_SHIFT = 22,
    CURSOR_RANDOM_BITS = 30,
    CURSOR_MARK_SHIFT = 52,
    POSITION_HEAD_BYTES = 12,
    WALK_STEP_KEYS = 1000,
    WALK_SCAN_KEYS_MAX = 10000,
    WALK_PAUSE_MS = 10,          /* Before a step is repeated. */
    KEY_COUNT_PAUSE_MS = 1000,   /* The minimum pause between key counts. */
    KEY_COUNT_PAUSE_FACTOR = 20, /* Times the duration of the last count. */
};

_Static_assert(REDIS_SCANS_MAX == 1 << CURSOR_INDEX_BITS,
               "a cursor can index every entry");

enum walk_kind {
    WALK_KEYS,
    WALK_COUNT,
    WALK_DELETE,
    WALK_WAIT,
};

struct bound {
    size_t len;
    uint8_t bytes[KV_BOUND_BYTES_MAX];
};

struct redis_cursor {
    uint64_t cursor;
    uint64_t layout;
    group_id group;
    bool is_taken; /* Another node has asked for the position. */
    struct bound from;
};

struct redis_walk {
    struct redis *frontend;
    struct redis_session *session; /* NULL for a background key count. */
    enum walk_kind kind;
    uint32_t databases;     /* A bitmap. */
    uint32_t needs;         /* Skips keys on which the user lacks this permission. */
    bool only_led;          /* Skips groups that this node does not lead. */
    struct bound low, high; /* Enclose all matches; an empty `high` is unbounded. */
    struct buf filter;      /* KEYS: pattern and type, as bulk strings. */
    uint64_t wanted;        /* KEYS: keys to examine; WAIT: replicas. */
    uint64_t examined;      /* KEYS */
    uint64_t begin_ms, end_ms;

    uint64_t cursor; /* SCAN */
    uint32_t restarts;
    struct redis_walk *next_asking;

    uint64_t layout;
    uint64_t outdated_ms; /* Since when this step is being repeated; 0: it is not. */
    group_id group;       /* Groups with lower ids are done. */
    struct bound from, to;
    uint32_t db; /* Of the current span. */

    uint64_t counts[EVAL_DATABASES + 1]; /* WAIT: [0] is the replica count. */
    struct buf found;                    /* Bulk strings. */
    bool is_complete;
};

static struct kv_bytes bytes_of(const struct bound *b)
{
    return kv_bytes(b->bytes, b->len);
}

static void bound_set(struct bound *b, struct kv_bytes bytes)
{
    b->len = KV_MIN(bytes.len, sizeof b->bytes);
    (void)fields_put_bytes(b->bytes, kv_bytes(bytes.data, b->len));
}

/* Advances `b` past all keys with prefix `b`; empties it if no key follows them. */
static void bound_after_prefix(struct bound *b)
{
    while (b->len > 0 && b->bytes[b->len - 1] == 0xff) {
        b->len--;
    }
    if (b->len > 0) {
        b->bytes[b->len - 1]++;
    }
}

static void bound_lower(struct bound *end, struct kv_bytes to)
{
    if (to.len > 0 && (end->len == 0 || kv_bytes_compare(to, bytes_of(end)) < 0)) {
        bound_set(end, to);
    }
}

/* ---- spans ---- */

/* Returns true if the keys of a database need their own span in this group. */
static bool has_span(const struct redis_walk *w, uint32_t db, group_id group)
{
    const struct map *m = &w->frontend->node->map;

    /* A database may move to the group while a step is in flight. The reply to a read
     * is then discarded, but a delete must not include the database's keys. */
    return m->slots[w->frontend->slots[db]] == group ||
           (w->kind == WALK_DELETE && (w->databases >> db & 1) == 0 &&
            m->level >= LEVEL_RESHARD);
}

/* Sets `db` and `to` for the span that begins at `from`. */
static void span_at(struct redis_walk *w, group_id group)
{
    char space[EVAL_PREFIX_BYTES];
    struct bound after;

    w->db = 0;
    w->to = w->high;
    for (uint32_t db = 1; db <= WALK_OWN; db++) {
        struct kv_bytes prefix = db == WALK_OWN ? kv_bytes_str(REDIS_OWN_PREFIX)
                                                : eval_prefix((uint8_t)db, space);

        if (!has_span(w, db, group)) {
            continue;
        }
        bound_set(&after, prefix);
        bound_after_prefix(&after);
        if (kv_bytes_compare(bytes_of(&w->from), prefix) < 0) {
            bound_lower(&w->to, prefix);
        } else if (kv_bytes_compare(bytes_of(&w->from), bytes_of(&after)) < 0) {
            w->db = db;
            bound_lower(&w->to, bytes_of(&after));
        }
    }
}

/* Ends the span where the user's permissions change. Returns false if the user lacks
 * the needed permission in the span. */
static bool span_is_permitted(struct redis_walk *w)
{
    uint8_t space[KV_KEY_BYTES_MAX];
    struct kv_bytes permissions, until;
    bool is_permitted;

    if (w->needs == 0 || !principal_permissions(w->session->principal, &permissions)) {
        return true;
    }
    is_permitted =
        user_span_find(permissions, w->needs, bytes_of(&w->from), space, &until);
    bound_lower(&w->to, until);
    return is_permitted;
}

static void group_advance(struct redis_walk *w)
{
    w->group++;
    w->from = w->low;
}

static void span_advance(struct redis_walk *w)
{
    if (kv_bytes_equal(bytes_of(&w->to), bytes_of(&w->high))) {
        group_advance(w);
    } else {
        w->from = w->to;
    }
}

static uint32_t w_of(const struct map_group *g)
{
    return quorum_w_of(g->replicas_count, g->w);
}

/* Only during a resharding job can a group be without slots. */
static bool has_slots(const struct map *m, group_id group)
{
    uint32_t slot = 0;

    while (m->job != MAP_JOB_NONE && slot < KV_SLOTS && m->slots[slot] != group) {
        slot++;
    }
    return slot < KV_SLOTS;
}

static bool is_wanted(struct redis_walk *w, const struct map_group *g)
{
    if (g->id == NODE_META_GROUP ||
        (w->only_led && !node_leads(w->frontend->node, g->id))) {
        return false;
    }
    if (w->kind != WALK_WAIT) {
        return has_slots(&w->frontend->node->map, g->id);
    }
    if ((w->session->written[g->id / 64] >> (g->id % 64) & 1) == 0) {
        w->counts[0] = KV_MIN(w->counts[0], (uint64_t)g->replicas_count);
    } else if (KV_MIN(w->wanted, (uint64_t)g->replicas_count) > w_of(g)) {
        return true;
    } else {
        w->counts[0] = KV_MIN(w->counts[0], (uint64_t)w_of(g));
    }
    return false;
}

/* Advances to the next span to visit. Returns its group, or NULL at the end. */
static const struct map_group *span_next(struct redis_walk *w)
{
    const struct map *m = &w->frontend->node->map;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        const struct map_group *g = &m->groups[i];

        if (g->id > w->group) {
            w->group = g->id;
            w->from = w->low;
        }
        if (g->id == w->group && !is_wanted(w, g)) {
            group_advance(w);
        }
        while (g->id == w->group) {
            span_at(w, g->id);
            if (w->kind == WALK_WAIT ||
                ((w->databases >> w->db & 1) != 0 && span_is_permitted(w))) {
                return g;
            }
            span_advance(w);
        }
    }
    w->is_complete = true;
    return NULL;
}

/* ---- steps ---- */

void redis_walk_free(struct redis_walk *w)
{
    if (w != NULL) {
        buf_close(&w->filter);
        redis_gathered(w->frontend, &w->found);
        buf_close(&w->found);
        kv_mem_free(w);
    }
}

static void key_count_store(struct redis_walk *w)
{
    uint64_t now_ms = w->frontend->node->now_ms;

    if (w->is_complete) {
        memcpy(w->frontend->keys, w->counts, sizeof w->frontend->keys);
    }
    w->frontend->key_count_next_ms =
        now_ms + KV_MAX((uint64_t)KEY_COUNT_PAUSE_MS,
                        KEY_COUNT_PAUSE_FACTOR * (now_ms - w->begin_ms));
}

/* `failed` is NULL on success. */
static void walk_end(struct redis_walk *w, const struct rpc_reply *failed)
{
    struct redis_session *s = w->session;

    if (s == NULL) {
        key_count_store(w);
        w->frontend->key_count_walk = NULL;
        redis_walk_free(w);
        return;
    }
    if (failed != NULL) {
        struct rpc_reply reply = *failed;

        /* Earlier steps have deleted keys, so "not applied" would be wrong. */
        reply.error =
            w->kind == WALK_DELETE && w->counts[0] > 0 ? KV_EUNKNOWN : reply.error;
        redis_error((struct resp_out){.buf = &s->fetched}, &reply);
        s->walk = NULL;
        redis_walk_free(w);
        if (s->fetched.error != 0) {
            redis_finish(s, false);
        }
    }
    s->is_waiting = false;
    s->has_fetched = true;
    redis_wake(s);
}

static void step_done(struct node *n, void *owner, const struct rpc_reply *reply);

static void step_keys(struct redis_walk *w, struct buf *body)
{
    struct resp_out out = {.buf = body};
    uint64_t count = KV_MIN(w->wanted - w->examined, (uint64_t)WALK_STEP_KEYS);
    char space[RESP_NUMBER_BYTES];

    eval_head_encode(body, &(struct eval_head){.db = (uint8_t)w->db});
    resp_list(out, RESP_ARRAY, 6);
    resp_str(out, "kvd.keys");
    resp_bulk(out, bytes_of(&w->from));
    resp_bulk(out, bytes_of(&w->to));
    resp_bulk(out, resp_print_int((int64_t)count, space));
    buf_append_bytes(body, buf_bytes(&w->filter));
}

static void step(struct redis_walk *w)
{
    static const enum rpc_method methods[] = {[WALK_KEYS] = RPC_REDIS_READ,
                                              [WALK_COUNT] = RPC_KV_COUNT,
                                              [WALK_DELETE] = RPC_KV_DELRANGE,
                                              [WALK_WAIT] = RPC_REDIS_WRITE};
    struct node *n = w->frontend->node;
    const struct map_group *g = span_next(w);
    uint64_t deadline_ms = n->now_ms + n->config.redis_deadline_ms;
    struct kv_bytes ping = kv_bytes_str("ping");
    struct rpc_request q;
    struct buf body;

    if (g == NULL ||
        (w->kind == WALK_KEYS && (w->examined >= w->wanted || w->found.error != 0))) {
        walk_end(w, NULL);
        return;
    }
    buf_init(&body, KV_RUN_BYTES_MAX);
    rpc_request_init(&q, methods[w->kind], 0);
    if (w->kind == WALK_KEYS) {
        step_keys(w, &body);
        /* A replica with this entry has all earlier ones. */
    } else if (w->kind == WALK_WAIT) {
        eval_head_encode(&body, &(struct eval_head){.flags = EVAL_FREES});
        resp_command(&body, (struct resp_args){&ping, 1});
        q.options.w = (uint32_t)KV_MIN(w->wanted, (uint64_t)g->replicas_count);
        q.options.deadline_ms = NODE_DEADLINE_MS_MAX;
        q.options.has = RPC_OPT_BIT(RPC_OPT_w) | RPC_OPT_BIT(RPC_OPT_deadline_ms);
        deadline_ms = KV_MAX(w->end_ms, n->now_ms + 1);
    }
    q.value = buf_bytes(&body);
    q.begin = bytes_of(&w->from);
    q.end = bytes_of(&w->to);
    if (body.error != 0 || w->filter.error != 0 || n->phase != NODE_RUNNING) {
        walk_end(w, &(struct rpc_reply){.error = KV_EBUSY,
                                        .error_detail = kv_bytes_str(
                                            "the node is stopping or out of memory")});
    } else {
        subrequest_group_later(n, g->id, &q,
                               w->outdated_ms != 0 ? n->now_ms + WALK_PAUSE_MS : 0,
                               deadline_ms, step_done, w);
    }
    buf_close(&body);
}

/* Processes the reply to kvd.keys. Returns the key to continue from, or nothing. */
static struct kv_bytes keys_take(struct redis_walk *w, struct kv_bytes answer)
{
    const uint8_t *begin = answer.data;
    struct resp_item item = {0};

    for (; resp_next(&answer, &item) && item.type != ':'; begin = answer.data) {
        if (item.type == '$') {
            redis_gather(w->frontend, &w->found,
                         kv_bytes(begin, (size_t)(answer.data - begin)));
            w->counts[0]++;
        }
    }
    w->examined += (uint64_t)item.number;
    return resp_next(&answer, &item) ? item.text : kv_bytes(NULL, 0);
}

/* A group that has given up its last slot needs no waiting: all its voters, and those
 * of the destinations, stored the writes before the handoff. */
static void wait_done(struct redis_walk *w, const struct rpc_reply *reply)
{
    const struct map_group *g =
        map_group_find(&w->frontend->node->map, (uint16_t)w->group);

    if (g != NULL) {
        bool is_drained = reply->error == 0 && reply->count == 0 &&
                          g->state == MAP_GROUP_LEAVING && reply->at.version > 0 &&
                          reply->at.version >= g->version;
        uint32_t replicas =
            is_drained ? g->replicas_count : KV_MAX(reply->replicas, w_of(g));

        w->counts[0] = KV_MIN(w->counts[0], (uint64_t)replicas);
    }
    group_advance(w);
    step(w);
}

static void walk_restart(struct redis_walk *w)
{
    if (w->session == NULL) { /* The next INFO starts another count. */
        walk_end(w, NULL);
        return;
    }
    w->layout = w->frontend->node->map.layout;
    w->outdated_ms = 0;
    w->group = 0;
    w->from = w->low;
    w->examined = 0;
    redis_gathered(w->frontend, &w->found);
    if (w->kind != WALK_DELETE) {
        memset(w->counts, 0, sizeof w->counts);
    }
    step(w);
}

/* Repeats the step until the group and the map agree, or the deadline passes. */
static void step_repeat(struct redis_walk *w)
{
    const struct node *n = w->frontend->node;

    w->outdated_ms = w->outdated_ms != 0 ? w->outdated_ms : n->now_ms;
    if (n->now_ms - w->outdated_ms < n->config.redis_deadline_ms) {
        step(w);
        return;
    }
    walk_end(w, &(struct rpc_reply){
                    .error = KV_ETIMEOUT,
                    .error_detail = kv_bytes_str(
                        "slots were still moving between groups at the deadline; try "
                        "again, or see: kvctl moves")});
}

static void step_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct redis_walk *w = owner;
    const struct map_group *g = map_group_find(&n->map, (uint16_t)w->group);
    struct kv_bytes next = reply->more ? reply->next : kv_bytes(NULL, 0);

    if (w->kind == WALK_WAIT) {
        wait_done(w, reply);
        return;
    }
    w->counts[0] += reply->deleted_count; /* Also if the step is repeated. */
    if ((g == NULL || n->map.layout != w->layout) &&
        (reply->error == 0 || kv_err_outcome(reply->error) == KV_OUTCOME_NOT_DONE)) {
        walk_restart(w);
        return;
    }
    if (reply->error != 0 || g == NULL) {
        walk_end(w, reply);
        return;
    }
    if (reply->at.version != g->version) {
        step_repeat(w);
        return;
    }
    w->outdated_ms = 0;
    if (w->kind == WALK_KEYS) {
        next = keys_take(w, reply->value);
    } else if (w->kind == WALK_COUNT) {
        w->counts[w->db] += reply->count;
    }
    if (next.len > 0) {
        bound_set(&w->from, next);
    } else {
        span_advance(w);
    }
    step(w);
}

/* ---- commands ---- */

/* Returns a walk for the caller to configure and start with step(), or NULL after
 * writing an error reply. */
static struct redis_walk *walk_new(struct redis_call *c, enum walk_kind kind,
                                   uint32_t databases)
{
    struct redis_walk *w = c->n->map_known ? kv_mem_zalloc(sizeof *w) : NULL;

    if (w == NULL) {
        resp_error(c->out, "%s",
                   c->n->map_known ? "TRYAGAIN no memory for the command"
                                   : "CLUSTERDOWN the cluster has no map yet");
        return NULL;
    }
    *w = (struct redis_walk){.frontend = c->s->frontend,
                             .session = c->s,
                             .kind = kind,
                             .databases = databases,
                             .needs = kind == WALK_DELETE ? USER_DELETE : USER_READ,
                             .layout = c->n->map.layout,
                             .begin_ms = c->n->now_ms};
    buf_init(&w->filter, REDIS_SPARE_BYTES_MAX);
    buf_init(&w->found, REDIS_ANSWER_BYTES_MAX - REDIS_SPARE_BYTES_MAX);
    c->s->walk = w;
    c->s->is_waiting = c->is_deferred = true;
    return w;
}

static void walk_forget(struct redis_session *s)
{
    redis_walk_free(s->walk);
    s->walk = NULL;
}

static struct redis_walk *keys_walk_new(struct redis_call *c,
                                        const struct eval_scan *scan)
{
    struct redis_walk *w = walk_new(c, WALK_KEYS, 1u << c->s->db);
    struct kv_bytes match = scan->match, head;

    if (w == NULL) {
        return NULL;
    }
    w->low.len = eval_prefix(c->s->db, (char *)w->low.bytes).len;
    head = eval_glob_head(match, KV_KEY_BYTES_MAX - w->low.len);
    (void)fields_put_bytes(w->low.bytes + w->low.len, head);
    w->low.len += head.len;
    w->from = w->high = w->low;
    bound_after_prefix(&w->high);
    w->wanted = KV_MIN(scan->count, (uint32_t)WALK_SCAN_KEYS_MAX);
    resp_bulk((struct resp_out){.buf = &w->filter}, match);
    resp_bulk((struct resp_out){.buf = &w->filter}, scan->type);
    return w;
}

static void keys_answer(struct redis_call *c)
{
    struct redis_walk *w = c->s->walk;

    if (w->found.error != 0) {
        buf_reset(c->out.buf);
        resp_error(c->out, "%s",
                   w->found.is_starved
                       ? "TRYAGAIN the node's memory for replies is used up"
                       : "ERR the matching keys exceed 16 MiB; use SCAN");
    } else {
        resp_list(c->out, RESP_ARRAY, w->counts[0]);
        buf_append_bytes(c->out.buf, buf_bytes(&w->found));
    }
    walk_forget(c->s);
}

void redis_cmd_keys(struct redis_call *c)
{
    struct kv_bytes words[] = {c->a.v[0], kv_bytes_str("match"), c->a.v[1]};
    struct eval_scan scan;
    struct redis_walk *w;

    if (c->s->has_fetched) {
        keys_answer(c);
    } else if (eval_scan_options((struct resp_args){words, 3}, 1, c->out, &scan)) {
        w = keys_walk_new(c, &scan);
        if (w != NULL) {
            w->wanted = UINT64_MAX;
            step(w);
        }
    }
}

/* Picks one of the first 1,000 keys. */
void redis_cmd_randomkey(struct redis_call *c)
{
    struct eval_scan scan = {.match = kv_bytes_str("*"), .count = WALK_STEP_KEYS};
    struct redis_walk *w = c->s->has_fetched ? c->s->walk : keys_walk_new(c, &scan);
    struct resp_item item = {0};
    struct kv_bytes rest;

    if (!c->s->has_fetched) {
        if (w != NULL) {
            step(w);
        }
        return;
    }
    rest = buf_bytes(&w->found);
    for (uint64_t i =
             c->n->env->ops->random(c->n->env) % KV_MAX(w->counts[0], (uint64_t)1);
         resp_next(&rest, &item) && i > 0;) {
        i--;
    }
    if (item.type == '$') {
        resp_bulk(c->out, item.text);
    } else {
        resp_nil(c->out);
    }
    walk_forget(c->s);
}

void redis_cursors_free(struct redis *frontend)
{
    for (uint32_t i = 0; frontend->cursors != NULL && i < REDIS_SCANS_MAX; i++) {
        kv_mem_free(frontend->cursors[i]);
    }
    kv_mem_free(frontend->cursors);
}

static struct redis_cursor **cursor_find(struct redis *frontend, uint64_t cursor)
{
    struct redis_cursor **at =
        frontend->cursors == NULL ? NULL : &frontend->cursors[cursor % REDIS_SCANS_MAX];

    return at != NULL && *at != NULL && (*at)->cursor == cursor ? at : NULL;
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
    *at = *at != NULL ? *at : kv_mem_zalloc(sizeof **at);
    return *at != NULL ? at : NULL;
}

/* Saves the walk's position and returns its cursor, or 0 if memory runs out. A scan
 * reuses its entry, so that a fast scan does not evict slow ones. */
static uint64_t cursor_save(struct redis *frontend, struct redis_cursor **at,
                            const struct redis_walk *w)
{
    const struct node *n = frontend->node;

    at = at != NULL ? at : cursor_alloc(frontend);
    if (at == NULL) {
        return 0;
    }
    **at = (struct redis_cursor){
        .cursor = (uint64_t)1 << CURSOR_MARK_SHIFT |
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

static void scan_answer(struct redis_call *c, struct redis_cursor **at)
{
    const struct redis_walk *w = c->s->walk;
    uint64_t cursor = w->is_complete ? 0 : cursor_save(c->s->frontend, at, w);
    char space[RESP_NUMBER_BYTES];

    if (w->is_complete && at != NULL) {
        kv_mem_free(*at);
        *at = NULL;
    }
    resp_list(c->out, RESP_ARRAY, 2);
    resp_bulk(c->out, resp_print_int((int64_t)cursor, space));
    c->out.buf->error = cursor == 0 && !w->is_complete ? KV_ENOMEM : c->out.buf->error;
    keys_answer(c);
}

static void scan_continue(struct redis_walk *w, const struct redis_cursor *at)
{
    if (at->layout == w->layout || KV_BUG(w->frontend->node->config, K184)) {
        w->group = at->group;
        /* The pattern may have changed since the last call. */
        if (w->high.len > 0 &&
            kv_bytes_compare(bytes_of(&at->from), bytes_of(&w->high)) >= 0) {
            group_advance(w);
        } else if (kv_bytes_compare(bytes_of(&at->from), bytes_of(&w->low)) > 0) {
            w->from = at->from;
        }
    }
    step(w);
}

/* The cursor's position is lost. */
static void scan_restart(struct redis_walk *w)
{
    if (w->restarts == CURSOR_RESTARTS_MAX) {
        walk_end(w, &(struct rpc_reply){
                        .error = KV_EBADREQUEST,
                        .error_detail = kv_bytes_str(
                            "invalid cursor: the scan has lost its position four "
                            "times; start again at cursor 0 and stay on one node")});
        return;
    }
    w->restarts++;
    step(w);
}

/* Asks the nodes that may have issued the cursor. Returns false if none was asked. */
static bool cursor_ask(struct redis_walk *w)
{
    struct redis *frontend = w->frontend;
    struct node *n = frontend->node;
    uint8_t name[sizeof w->cursor];
    bool is_asked = false;

    kv_put_u64le(name, w->cursor);
    for (uint32_t i = 0; n->map.level >= LEVEL_API && i < n->map.nodes_count; i++) {
        uint32_t id = n->map.nodes[i].id;

        if (id % CURSOR_NODES == (w->cursor >> CURSOR_NODE_SHIFT) % CURSOR_NODES &&
            id != n->config.id) {
            is_asked |=
                redis_record_send(n, id, CHANNEL_CURSOR_ASK,
                                  kv_bytes(name, sizeof name), kv_bytes_str(""));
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
    frontend->asking_end = *link == NULL ? link : frontend->asking_end;
    return w;
}

/* A position is u64le layout, u32le group, and the key to continue from. A node that
 * lacks the cursor does not reply, because another node may have it. */
static void cursor_reply(struct redis *frontend, uint32_t node, struct kv_bytes name)
{
    struct redis_cursor **at = cursor_find(frontend, kv_get_u64le(name.data));
    uint8_t bytes[POSITION_HEAD_BYTES + KV_BOUND_BYTES_MAX];

    if (at == NULL) {
        return;
    }
    kv_put_u64le(bytes, (*at)->layout);
    kv_put_u32le(bytes + sizeof(uint64_t), (*at)->group);
    (void)fields_put_bytes(bytes + POSITION_HEAD_BYTES, bytes_of(&(*at)->from));
    (void)redis_record_send(frontend->node, node, CHANNEL_CURSOR_REPLY, name,
                            kv_bytes(bytes, POSITION_HEAD_BYTES + (*at)->from.len));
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
        (kind == CHANNEL_CURSOR_REPLY && position.len < POSITION_HEAD_BYTES)) {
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
        bound_set(&at.from, kv_bytes(position.data + POSITION_HEAD_BYTES,
                                     position.len - POSITION_HEAD_BYTES));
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
    bool is_marked;

    if (!resp_parse_int(c->a.v[1], &cursor) || cursor < 0) {
        resp_error(c->out, "ERR invalid cursor");
        return;
    }
    at = cursor_find(c->s->frontend, (uint64_t)cursor);
    if (c->s->has_fetched) {
        scan_answer(c, at);
        return;
    }
    w = eval_scan_options(c->a, 2, c->out, &scan) ? keys_walk_new(c, &scan) : NULL;
    if (w == NULL) {
        return;
    }
    w->cursor = (uint64_t)cursor;
    is_marked = w->cursor >> CURSOR_MARK_SHIFT == 1;
    w->restarts = is_marked ? w->cursor >> CURSOR_INDEX_BITS & CURSOR_RESTARTS_MAX : 0;
    if (cursor == 0) {
        step(w);
    } else if (at != NULL) {
        scan_continue(w, *at);
    } else if (!is_marked || !cursor_ask(w)) {
        scan_restart(w);
    }
}

/* In database 0, counts only the groups that this node leads, because cluster clients
 * add up the replies of all nodes. */
void redis_cmd_dbsize(struct redis_call *c)
{
    struct redis_walk *w =
        c->s->has_fetched ? c->s->walk : walk_new(c, WALK_COUNT, 1u << c->s->db);

    if (c->s->has_fetched) {
        resp_int(c->out, (int64_t)w->counts[c->s->db]);
        walk_forget(c->s);
    } else if (w != NULL) {
        w->only_led = c->s->db == 0;
        step(w);
    }
}

void redis_key_count_refresh(struct redis_call *c, bool waits)
{
    struct redis *frontend = c->s->frontend;
    struct redis_walk *w;

    if (c->s->has_fetched) {
        key_count_store(c->s->walk);
        walk_forget(c->s);
        return;
    }
    if (!c->n->map_known || (!waits && (frontend->key_count_walk != NULL ||
                                        c->n->now_ms < frontend->key_count_next_ms))) {
        return;
    }
    w = walk_new(c, WALK_COUNT, (1u << EVAL_DATABASES) - 1);
    if (w == NULL) {
        return;
    }
    w->needs = 0; /* All users share the counts. */
    if (!waits) {
        c->s->walk = NULL;
        c->s->is_waiting = c->is_deferred = false;
        w->session = NULL;
        frontend->key_count_walk = w;
    }
    step(w);
}

/* FLUSHDB, FLUSHALL, SCRIPT FLUSH */
void redis_cmd_flush(struct redis_call *c)
{
    bool is_script = resp_is(c->a.v[0], "script");
    uint32_t first = is_script ? 2 : 1;
    struct redis_walk *w;

    if (c->s->has_fetched) {
        resp_simple(c->out, "OK");
        walk_forget(c->s);
    } else if (c->a.count > first + 1 ||
               (c->a.count > first && !resp_is(c->a.v[first], "sync") &&
                !resp_is(c->a.v[first], "async"))) {
        resp_error(c->out, "ERR syntax error");
    } else {
        w = walk_new(c, WALK_DELETE,
                     is_script                        ? 1u << WALK_OWN
                     : resp_is(c->a.v[0], "flushall") ? (1u << EVAL_DATABASES) - 1
                                                      : 1u << c->s->db);
        if (w != NULL) {
            w->needs = is_script ? 0 : w->needs;
            step(w);
        }
    }
}

/* WAIT replicas ms, WAITAOF local replicas ms. The two are equivalent, because a
 * replica acknowledges a write only after fsync. */
void redis_cmd_wait(struct redis_call *c)
{
    struct redis_walk *w = c->s->walk;
    int64_t replicas, ms;

    if (!resp_parse_int(c->a.v[c->a.count - 2], &replicas) ||
        !resp_parse_int(c->a.v[c->a.count - 1], &ms) || ms < 0) {
        resp_error(c->out, "ERR value is not an integer or out of range");
    } else if (c->s->has_fetched) {
        if (c->a.count == 4) {
            resp_list(c->out, RESP_ARRAY, 2);
            resp_int(c->out, 1);
        }
        resp_int(c->out, (int64_t)w->counts[0] - 1);
        walk_forget(c->s);
    } else {
        w = walk_new(c, WALK_WAIT, 0);
        if (w != NULL) {
            w->wanted = (uint64_t)KV_MAX(replicas, (int64_t)0) + 1;
            w->counts[0] = KV_REPLICAS_MAX;
            w->end_ms = c->n->now_ms + (uint64_t)(ms == 0 || ms > NODE_DEADLINE_MS_MAX
                                                      ? NODE_DEADLINE_MS_MAX
                                                      : ms);
            step(w);
        }
    }
}
