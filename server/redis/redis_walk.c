/* server/redis/redis_walk.c - commands that walk over all groups in bounded steps.
 *
 * In each group, a walk visits the spans of keys that belong to its databases. Database
 * 0 consists of the keys outside the other databases' prefixes.
 *
 * Groups at the versions of one map own each slot exactly once. A walk therefore
 * accepts only replies at the versions of the map with which it started. It repeats a
 * step that was served at another version, and restarts when the layout changes. */
#include "server/redis/redis_walk_internal.h"

#include "rpc/error_detail.h"
#include "rpc/feature_level.h"
#include "server/apply/fields.h"
#include "server/node_parts.h"
#include "server/request/subrequest.h"
#include "server/request/quorum_rule.h"

enum {
    WALK_STEP_KEYS = 1000,
    WALK_SCAN_KEYS_MAX = 10000,
    WALK_AHEAD_STEPS = 32, /* Sent before their turn, */
    WALK_AHEAD_KEYS = 250, /* each for so many keys at most. */
    WALK_PAUSE_MS = 10,    /* Before a step is repeated. */
    /* INFO counts so many stored keys of a database at most, per group and in all. */
    KEY_COUNT_GROUP_KEYS_MAX = 1000,
    KEY_COUNT_KEYS_MAX = 16000,
    KEY_COUNT_PAUSE_MS = 1000,   /* The minimum pause between key counts. */
    KEY_COUNT_PAUSE_FACTOR = 20, /* Times the duration of the last count. */
};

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
    if (to.len > 0 && (end->len == 0 || kv_bytes_compare(to, bound_bytes(end)) < 0)) {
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
           (w->kind == WALK_DELETE && (w->databases >> db & 1) == 0);
}

/* Sets `db` and `to` for the span that begins at `from`. */
static void span_at(struct redis_walk *w, group_id group)
{
    char space[EVAL_PREFIX_BYTES];
    struct bound after;

    w->db = 0;
    w->to = w->high;
    for (uint32_t db = 1; db <= WALK_OWN; db++) {
        struct kv_bytes prefix = kv_bytes_str(REDIS_OWN_PREFIX);

        if (!has_span(w, db, group)) {
            continue;
        }
        if (db != WALK_OWN) {
            prefix = eval_prefix((uint8_t)db, space);
        }
        bound_set(&after, prefix);
        bound_after_prefix(&after);
        if (kv_bytes_compare(bound_bytes(&w->from), prefix) < 0) {
            bound_lower(&w->to, prefix);
        } else if (kv_bytes_compare(bound_bytes(&w->from), bound_bytes(&after)) < 0) {
            w->db = db;
            bound_lower(&w->to, bound_bytes(&after));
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
        user_span_find(permissions, w->needs, bound_bytes(&w->from), space, &until);
    bound_lower(&w->to, until);
    return is_permitted;
}

void redis_walk_next_group(struct redis_walk *w)
{
    w->group++;
    w->is_mid_span = false;
    w->from = w->low;
}

static void span_advance(struct redis_walk *w)
{
    if (kv_bytes_equal(bound_bytes(&w->to), bound_bytes(&w->high))) {
        redis_walk_next_group(w);
    } else {
        w->from = w->to;
        w->is_mid_span = false;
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
    if (g->id == NODE_META_GROUP) {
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
            redis_walk_next_group(w);
        }
        while (g->id == w->group) {
            uint32_t databases = w->databases;

            if (w->stored_group == g->id) {
                databases &= ~w->stored_databases;
            }
            span_at(w, g->id);
            if (w->kind == WALK_WAIT ||
                ((databases >> w->db & 1) != 0 && span_is_permitted(w))) {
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
        redis_walk_ahead_drop(w);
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

void redis_walk_end(struct redis_walk *w, const struct rpc_reply *failed)
{
    struct redis_session *s = w->session;

    if (s == NULL) {
        key_count_store(w);
        w->frontend->key_count_walk = NULL;
        redis_walk_free(w);
        return;
    }
    if (failed != NULL) {
        struct resp_out out = {.buf = &s->fetched};
        struct kv_bytes text = failed->error_detail;

        /* Earlier steps have deleted keys, so "not applied" would be wrong. */
        if (w->kind == WALK_DELETE && w->counts[0] > 0) {
            resp_error(out,
                       "UNKNOWN only some keys were deleted: %.*s; repeat the command",
                       (int)rpc_error_condition_len(text),
                       text.len > 0 ? (const char *)text.data : "");
        } else {
            redis_error(out, failed);
        }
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

static void step_keys(const struct redis_walk *w, uint64_t keys_max, struct buf *body)
{
    struct resp_out out = {.buf = body};
    uint64_t count = KV_MIN(w->wanted - w->examined, keys_max);
    char space[RESP_NUMBER_BYTES];

    eval_header_encode(body, &(struct eval_header){.db = (uint8_t)w->db});
    resp_list(out, RESP_ARRAY, 6);
    resp_str(out, "kvd.keys");
    resp_bulk(out, bound_bytes(&w->from));
    resp_bulk(out, bound_bytes(&w->to));
    resp_bulk(out, resp_print_int((int64_t)count, space));
    buf_append_bytes(body, buf_bytes(&w->filter));
}

/* Is the current step the one that asks the group for its stored counts? */
static bool asks_stored(const struct redis_walk *w)
{
    return w->takes_stored && w->stored_group != w->group;
}

/* Builds the step at the walk's position, which lists at most `keys_max` keys. The
 * request points into the walk and into `body`. Returns false if memory runs out. */
static bool step_build(const struct redis_walk *w, const struct map_group *g,
                       uint64_t keys_max, struct buf *body, struct rpc_request *q)
{
    static const enum rpc_method methods[] = {[WALK_KEYS] = RPC_REDIS_READ,
                                              [WALK_COUNT] = RPC_KV_COUNT,
                                              [WALK_DELETE] = RPC_KV_DELRANGE,
                                              [WALK_WAIT] = RPC_REDIS_WRITE};
    struct kv_bytes ping = kv_bytes_str("ping"), counts = kv_bytes_str("kvd.counts");

    rpc_request_init(q, asks_stored(w) ? RPC_REDIS_READ : methods[w->kind], 0);
    if (w->kind == WALK_KEYS) {
        step_keys(w, keys_max, body);
    } else if (asks_stored(w)) {
        eval_header_encode(body, &(struct eval_header){0});
        resp_command(body, (struct resp_args){&counts, 1});
    } else if (w->kind == WALK_COUNT) {
        /* Each step has its own deadline, which must suffice for reads from disk. */
        q->options.step_keys = WALK_STEP_KEYS;
        q->options.has = RPC_OPT(step_keys);
    } else if (w->kind == WALK_WAIT) {
        /* A replica with this entry has all earlier ones. */
        eval_header_encode(body, &(struct eval_header){.flags = EVAL_FREES});
        resp_command(body, (struct resp_args){&ping, 1});
        q->options.w = (uint32_t)KV_MIN(w->wanted, (uint64_t)g->replicas_count);
        q->options.deadline_ms = NODE_DEADLINE_MS_MAX;
        q->options.has = RPC_OPT_BIT(RPC_OPT_w) | RPC_OPT_BIT(RPC_OPT_deadline_ms);
    }
    q->value = buf_bytes(body);
    q->begin = bound_bytes(&w->from);
    q->end = bound_bytes(&w->to);
    return body->error == 0 && w->filter.error == 0;
}

/* Sends the first steps of the spans after the current one. */
static void steps_send_ahead(struct redis_walk *w)
{
    const struct bound from = w->from, to = w->to;
    group_id group = w->group;
    uint32_t db = w->db;
    struct buf body;

    redis_walk_ahead_drop(w);
    buf_init(&body, KV_RUN_BYTES_MAX);
    for (uint32_t i = 0; i < WALK_AHEAD_STEPS; i++) {
        const struct map_group *g;
        struct rpc_request q;

        span_advance(w);
        g = span_next(w);
        if (g == NULL) {
            break;
        }
        buf_reset(&body);
        if (!step_build(w, g, WALK_AHEAD_KEYS, &body, &q)) {
            break;
        }
        redis_walk_ahead_send(w, &q);
    }
    buf_close(&body);
    w->group = group;
    w->from = from;
    w->to = to;
    w->db = db;
    w->is_complete = false;
}

/* A step in the middle of a span is likely to find all the keys that a SCAN wants. */
static bool reads_ahead(const struct redis_walk *w)
{
    return (w->kind == WALK_KEYS || w->kind == WALK_COUNT) && !w->takes_stored &&
           !w->is_mid_span;
}

void redis_walk_step(struct redis_walk *w)
{
    struct node *n = w->frontend->node;
    const struct map_group *g = span_next(w);
    uint64_t deadline_ms = n->now_ms + redis_command_ms(n);
    struct rpc_request q;
    struct buf body;
    bool is_built;

    if (g == NULL ||
        (w->kind == WALK_KEYS && (w->examined >= w->wanted || w->found.error != 0))) {
        redis_walk_end(w, NULL);
        return;
    }
    if (redis_walk_ahead_take(w)) {
        return;
    }
    if (reads_ahead(w) && n->phase == NODE_RUNNING) {
        steps_send_ahead(w);
    }
    if (w->kind == WALK_WAIT) {
        deadline_ms = KV_MAX(w->end_ms, n->now_ms + 1);
    }
    buf_init(&body, KV_RUN_BYTES_MAX);
    is_built = step_build(w, g, WALK_STEP_KEYS, &body, &q);
    if (!is_built || n->phase != NODE_RUNNING) {
        redis_walk_end(
            w, &(struct rpc_reply){.error = KV_EBUSY,
                                   .error_detail = kv_bytes_str(
                                       "the node is stopping or out of memory")});
    } else {
        subrequest_group_later(n, g->id, &q,
                               w->outdated_ms != 0 ? n->now_ms + WALK_PAUSE_MS : 0,
                               deadline_ms, redis_walk_step_done, w);
    }
    buf_close(&body);
}

/* Processes the reply to kvd.keys. Returns the key to continue from, or nothing. */
static struct kv_bytes keys_take(struct redis_walk *w, struct kv_bytes reply)
{
    const uint8_t *begin = reply.data;
    struct resp_item item = {0};

    for (; resp_next(&reply, &item) && item.type != ':'; begin = reply.data) {
        if (item.type == '$') {
            redis_gather(w->frontend, &w->found,
                         kv_bytes(begin, (size_t)(reply.data - begin)));
            w->counts[0]++;
        }
    }
    w->examined += (uint64_t)item.number;
    if (!resp_next(&reply, &item)) {
        return kv_bytes(NULL, 0);
    }
    return item.text;
}

/* Processes the reply to kvd.counts. After an error, the group is counted like one
 * whose counts are not known. */
static void stored_take(struct redis_walk *w, struct kv_bytes reply)
{
    int64_t most = KV_MIN(KEY_COUNT_KEYS_MAX / w->frontend->node->map.groups_count,
                          (uint32_t)KEY_COUNT_GROUP_KEYS_MAX);
    struct resp_item item;

    w->stored_group = w->group;
    w->stored_databases = 0;
    for (uint32_t db = 0; db < EVAL_DATABASES && resp_next(&reply, &item);) {
        if (item.type != ':') {
            continue;
        }
        if (item.number > most && (db == 0 || has_span(w, db, w->group))) {
            w->counts[db] += (uint64_t)item.number;
            w->stored_databases |= 1u << db;
        }
        db++;
    }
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
    redis_walk_next_group(w);
    redis_walk_step(w);
}

static void walk_restart(struct redis_walk *w)
{
    if (w->session == NULL) { /* The next INFO starts another count. */
        redis_walk_end(w, NULL);
        return;
    }
    w->layout = w->frontend->node->map.layout;
    w->outdated_ms = 0;
    w->group = w->stored_group = 0;
    w->from = w->low;
    w->examined = 0;
    w->is_mid_span = false;
    redis_walk_ahead_drop(w);
    redis_gathered(w->frontend, &w->found);
    if (w->kind != WALK_DELETE) {
        memset(w->counts, 0, sizeof w->counts);
    }
    redis_walk_step(w);
}

/* Repeats the step until the group and the map agree, or the deadline passes. */
static void step_repeat(struct redis_walk *w)
{
    const struct node *n = w->frontend->node;

    if (w->outdated_ms == 0) {
        w->outdated_ms = n->now_ms;
    }
    if (n->now_ms - w->outdated_ms < n->config.redis_deadline_ms) {
        redis_walk_step(w);
        return;
    }
    redis_walk_end(
        w, &(struct rpc_reply){
               .error = KV_ETIMEOUT,
               .error_detail = kv_bytes_str(
                   "slots were still moving between groups at the deadline; try "
                   "again, or see: kvctl moves")});
}

void redis_walk_step_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct redis_walk *w = owner;
    const struct map_group *g = map_group_find(&n->map, (uint16_t)w->group);
    struct kv_bytes next = reply->more ? reply->next : kv_bytes(NULL, 0);

    if (w->kind == WALK_WAIT) {
        wait_done(w, reply);
        return;
    }
    w->counts[0] += reply->deleted_count; /* Also if the step is repeated. */
    /* A new layout invalidates the position, but an unknown outcome must be
     * reported. */
    if ((g == NULL || n->map.layout != w->layout) &&
        (reply->error == 0 || kv_err_outcome(reply->error) == KV_OUTCOME_NOT_DONE)) {
        walk_restart(w);
        return;
    }
    if (reply->error != 0 || g == NULL) {
        redis_walk_end(w, reply);
        return;
    }
    w->is_mid_span = true;
    if (reply->at.version != g->version) {
        step_repeat(w);
        return;
    }
    w->outdated_ms = 0;
    if (asks_stored(w)) {
        stored_take(w, reply->value);
        redis_walk_step(w);
        return;
    }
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
    redis_walk_step(w);
}

/* ---- commands ---- */

/* Returns a walk for the caller to configure and start with redis_walk_step(), or
 * NULL after writing an error reply. */
static struct redis_walk *walk_new(struct redis_call *c, enum walk_kind kind,
                                   uint32_t databases)
{
    struct redis_walk *w;

    if (!c->n->map_known) {
        resp_error(c->out, "CLUSTERDOWN the cluster has no map yet");
        return NULL;
    }
    if (c->n->map.closed != 0) { /* The router does not refuse subrequests. */
        resp_error(c->out, "CLUSTERDOWN the cluster is being restored");
        return NULL;
    }
    w = kv_mem_zalloc(sizeof *w);
    if (w == NULL) {
        resp_error(c->out, "TRYAGAIN no memory for the command");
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
    buf_init(&w->found, REDIS_REPLY_BYTES_MAX - REDIS_SPARE_BYTES_MAX);
    c->s->walk = w;
    c->s->is_waiting = c->is_deferred = true;
    return w;
}

static void walk_forget(struct redis_session *s)
{
    redis_walk_free(s->walk);
    s->walk = NULL;
}

struct redis_walk *redis_walk_keys_new(struct redis_call *c,
                                       const struct eval_scan *scan)
{
    struct redis_walk *w = walk_new(c, WALK_KEYS, 1u << c->s->db);
    struct kv_bytes match = scan->match, literal;

    if (w == NULL) {
        return NULL;
    }
    w->low.len = eval_prefix(c->s->db, (char *)w->low.bytes).len;
    literal = eval_glob_prefix(match, KV_KEY_BYTES_MAX - w->low.len);
    (void)fields_put_bytes(w->low.bytes + w->low.len, literal);
    w->low.len += literal.len;
    w->from = w->high = w->low;
    bound_after_prefix(&w->high);
    w->wanted = KV_MIN(scan->count, (uint32_t)WALK_SCAN_KEYS_MAX);
    resp_bulk((struct resp_out){.buf = &w->filter}, match);
    resp_bulk((struct resp_out){.buf = &w->filter}, scan->type);
    return w;
}

void redis_walk_keys_reply(struct redis_call *c)
{
    struct redis_walk *w = c->s->walk;

    if (w->found.error != 0) {
        buf_reset(c->out.buf);
        if (w->found.is_starved) {
            resp_error(c->out, "TRYAGAIN the node's memory for replies is used up");
        } else {
            resp_error(c->out, "ERR the matching keys exceed 16 MiB; use SCAN");
        }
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
        redis_walk_keys_reply(c);
    } else if (eval_scan_options((struct resp_args){words, 3}, 1, c->out, &scan)) {
        w = redis_walk_keys_new(c, &scan);
        if (w != NULL) {
            w->wanted = UINT64_MAX;
            redis_walk_step(w);
        }
    }
}

/* Picks one of the first 1,000 keys. */
void redis_cmd_randomkey(struct redis_call *c)
{
    struct eval_scan scan = {.match = kv_bytes_str("*"), .count = WALK_STEP_KEYS};
    struct redis_walk *w = c->s->walk;
    struct resp_item item = {0};
    struct kv_bytes rest;

    if (!c->s->has_fetched) {
        w = redis_walk_keys_new(c, &scan);
        if (w != NULL) {
            redis_walk_step(w);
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

void redis_cmd_dbsize(struct redis_call *c)
{
    struct redis_walk *w;

    if (c->s->has_fetched) {
        resp_int(c->out, (int64_t)c->s->walk->counts[c->s->db]);
        walk_forget(c->s);
        return;
    }
    w = walk_new(c, WALK_COUNT, 1u << c->s->db);
    if (w != NULL) {
        redis_walk_step(w);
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
    if (!c->n->map_known || c->n->map.closed != 0 ||
        (!waits && (frontend->key_count_walk != NULL ||
                    c->n->now_ms < frontend->key_count_next_ms))) {
        return;
    }
    w = walk_new(c, WALK_COUNT, (1u << EVAL_DATABASES) - 1);
    if (w == NULL) {
        return;
    }
    w->needs = 0; /* All users share the counts. */
    w->takes_stored = true;
    if (!waits) {
        c->s->walk = NULL;
        c->s->is_waiting = c->is_deferred = false;
        w->session = NULL;
        frontend->key_count_walk = w;
    }
    redis_walk_step(w);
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
    } else if (redis_refuses_late(c->s)) {
        resp_error(c->out, "TRYAGAIN " PAUSE_REFUSAL_TEXT);
    } else {
        uint32_t databases = 1u << c->s->db;

        if (is_script) {
            databases = 1u << WALK_OWN;
        } else if (resp_is(c->a.v[0], "flushall")) {
            databases = (1u << EVAL_DATABASES) - 1;
        }
        w = walk_new(c, WALK_DELETE, databases);
        if (w != NULL) {
            if (is_script) {
                w->needs = 0; /* The caller has checked the admin permission. */
            }
            redis_walk_step(w);
        }
    }
}

/* Reads the last two arguments. Returns false if one is invalid. */
static bool wait_read(struct resp_args a, int64_t *out_replicas, int64_t *out_ms)
{
    if (!resp_parse_int(a.v[a.count - 2], out_replicas)) {
        return false;
    }
    return resp_parse_int(a.v[a.count - 1], out_ms) && *out_ms >= 0;
}

/* WAIT replicas ms, WAITAOF local replicas ms. The two are equivalent, because a
 * replica acknowledges a write only after fsync. */
void redis_cmd_wait(struct redis_call *c)
{
    struct redis_walk *w = c->s->walk;
    int64_t replicas, ms;

    if (!wait_read(c->a, &replicas, &ms)) {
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
            if (ms == 0 || ms > NODE_DEADLINE_MS_MAX) {
                ms = NODE_DEADLINE_MS_MAX;
            }
            w->end_ms = c->n->now_ms + (uint64_t)ms;
            redis_walk_step(w);
        }
    }
}
