/* server/redis/redis_notify.c - keyspace notifications.
 *
 * Each node notifies its own subscribers of the changes that its replicas apply. If the
 * log entry names its events (effect.h), those are sent. Otherwise the events are
 * inferred from the watch history, which never contains the hidden rows of a move. So
 * are those of groups without a local replica, which come from the mirror
 * (server/watch/watch_mirror.c). */
#include "server/peer/peers.h"
#include "server/redis/redis_internal.h"

#include <stdio.h>

#include "rpc/event.h"
#include "rpc/scan.h"
#include "server/apply/apply_move.h"
#include "server/apply/effect.h"
#include "server/group/group.h"
#include "server/watch/watch.h"

enum {
    MIRROR_RETRY_MS = 100,
};

static const char *event_of(const struct history_change *change)
{
    const char *type;

    if (change->cause == HISTORY_EXPIRE) {
        return "expired";
    }
    if (change->cause != HISTORY_PUT) {
        return "del";
    }
    type = eval_type_name(change->value);
    return strcmp(type, "hash") == 0     ? "hset"
           : strcmp(type, "set") == 0    ? "sadd"
           : strcmp(type, "zset") == 0   ? "zadd"
           : strcmp(type, "string") == 0 ? "set"
                                         : "bf.add";
}

static bool begins_with(struct kv_bytes key, struct kv_bytes prefix)
{
    return key.len >= prefix.len && memcmp(key.data, prefix.data, prefix.len) == 0;
}

bool redis_is_keyspace_name(struct kv_bytes name)
{
    return begins_with(name, kv_bytes_str("__key"));
}

static void notify(struct redis *frontend, struct kv_bytes row_key,
                   struct kv_bytes event)
{
    char name[RESP_NUMBER_BYTES + KV_KEY_BYTES_MAX];
    uint8_t db = EVAL_DATABASES - 1;
    struct kv_bytes key;
    size_t len;

    if (begins_with(row_key, kv_bytes_str(REDIS_OWN_PREFIX))) {
        return;
    }
    while (!begins_with(row_key, eval_prefix(db, name))) {
        db--;
    }
    len = eval_prefix(db, name).len;
    key = kv_bytes(row_key.data + len, row_key.len - len);
    len = (size_t)snprintf(name, sizeof name, "__keyspace@%u__:", db);
    memcpy(name + len, key.data, key.len);
    redis_keyspace_deliver(frontend, row_key, kv_bytes(name, len + key.len), event);
    (void)snprintf(name, sizeof name, "__keyevent@%u__:%.*s", db, (int)event.len,
                   (const char *)event.data);
    redis_keyspace_deliver(frontend, row_key, kv_bytes_str(name), key);
}

/* `body` is the valid body of a RUN that has events. */
static void events_notify(struct node *n, struct kv_bytes body)
{
    struct effect_event event;
    struct effect effect;
    struct buf keys; /* The key of each effect. */

    buf_init(&keys, EFFECTS_WITH_DELETES_MAX * sizeof effect.key);
    while (effect_next(&body, &effect)) {
        buf_append(&keys, &effect.key, sizeof effect.key);
    }
    body = kv_bytes(body.data + 1, body.len - 1);
    while (keys.error == 0 && keys.data != NULL && effect_event_next(&body, &event)) {
        memcpy(&effect.key, keys.data + event.index * sizeof effect.key,
               sizeof effect.key);
        notify(n->redis, effect.key, event.name);
    }
    if (keys.error != 0) {
        redis_on_gap(n);
    }
    buf_close(&keys);
}

void redis_on_batch(struct node *n, const struct history *h)
{
    struct history_change change;
    struct history_batch batch;
    struct history_place place;

    if (n->redis == NULL || n->redis->key_subscriptions == 0 || n->map.closed != 0) {
        return;
    }
    if (h->effects.len > 0) {
        events_notify(n, h->effects);
        return;
    }
    place = history_newest(h);
    if (!history_next(&place, &batch)) {
        return;
    }
    while (history_take(&batch.changes, &change)) {
        if (change.cause != HISTORY_TOUCH) {
            notify(n->redis, change.key, kv_bytes_str(event_of(&change)));
        }
    }
}

/* Returns false if a notification cannot be decoded. */
static bool mirror_notify(struct redis *frontend, struct kv_bytes notes)
{
    struct scan scan;

    scan_init(&scan, &scan_limits_response);
    while (notes.len > 0) {
        struct kv_bytes one = notes;
        struct rpc_events events;

        if (scan_feed(&scan, notes.data, notes.len, &one.len) != 0) {
            return false;
        }
        if (rpc_events_decode(&frontend->node->decoder, one, &events) != 0) {
            return false;
        }
        for (uint32_t i = 0; i < events.events.count; i++) {
            struct history_change change = {0};
            struct rpc_event event;

            rpc_event_get(&events, i, &event);
            change.value = event.value;
            change.cause = event.type == RPC_EVENT_PUT      ? HISTORY_PUT
                           : event.type == RPC_EVENT_EXPIRE ? HISTORY_EXPIRE
                                                            : HISTORY_DEL;
            if (event.key.len > 0) {
                notify(frontend, event.key, kv_bytes_str(event_of(&change)));
            }
        }
        notes = kv_bytes(notes.data + one.len, notes.len - one.len);
    }
    return true;
}

/* As watch_mirror_open(). Subscribers are disconnected unless it is open, because they
 * would miss changes. */
static int mirror_open(struct redis *frontend)
{
    struct node *n = frontend->node;
    int rc = KV_ENOLEADER;

    /* A subscriber gets no revisions, and could not tell earlier writes from new
     * ones. */
    peers_notices_request(n);
    if (frontend->key_subscriptions == 0 && n->now_ms < peers_notices_ms(n)) {
        return KV_EAGAIN;
    }
    if (n->now_ms >= frontend->mirror_retry_ms) {
        rc = watch_mirror_open(n);
    }
    if (rc != 0) {
        redis_on_gap(n);
    }
    if (rc == KV_ENOLEADER && frontend->awaits_mirror) {
        frontend->mirror_retry_ms = n->now_ms + MIRROR_RETRY_MS;
    }
    if (rc != KV_EAGAIN && frontend->awaits_mirror) {
        frontend->awaits_mirror = false;
        for (struct redis_session *s = redis_session_first(frontend); s != NULL;
             s = redis_session_next(s)) {
            if (s->is_begun) {
                redis_wake(s);
            }
        }
    }
    return rc;
}

bool redis_keyspace_is_ready(struct redis_call *c)
{
    int rc = mirror_open(c->s->frontend);

    if (rc == KV_EAGAIN) {
        c->is_deferred = c->s->frontend->awaits_mirror = true;
    } else if (rc != 0) {
        resp_error(c->out,
                   "CLUSTERDOWN node %u cannot follow all groups; try another node",
                   c->n->config.id);
    }
    return rc == 0;
}

void redis_keyspace_flush(struct redis *frontend)
{
    struct node *n = frontend->node;
    struct buf *notes = watch_mirror_notes(n);

    if (notes != NULL) {
        if (!mirror_notify(frontend, buf_bytes(notes))) {
            redis_on_gap(n);
        }
        buf_close(notes);
    }
    if (frontend->key_subscriptions > 0 || frontend->awaits_mirror) {
        (void)mirror_open(frontend);
    } else if (frontend->ready == NULL) {
        watch_mirror_close(n);
    }
}

void redis_on_gap(struct node *n)
{
    if (n->redis == NULL || n->redis->key_subscriptions == 0) {
        return;
    }
    for (struct redis_session *s = redis_session_first(n->redis); s != NULL;
         s = redis_session_next(s)) {
        for (const struct named *sub = name_table_next(&s->subscriptions, NULL);
             sub != NULL; sub = name_table_next(&s->subscriptions, sub)) {
            if (redis_is_keyspace_name(sub->name)) {
                redis_finish(s, false);
            }
        }
    }
}

void redis_on_reset(struct node *n, struct group *g)
{
    const struct map_group *mg = map_group_find(&n->map, (uint16_t)group_id_get(g));

    /* A group that a job adds has no visible keys before its first handoff. */
    if (mg == NULL || mg->state != MAP_GROUP_JOINING || group_version(g) != 0) {
        redis_on_gap(n);
    }
}

void redis_on_handoff(struct node *n, struct group *g)
{
    const struct move_handoff *last = &group_move_state(g)->last;
    const struct group *peer = node_group(n, last->peer);
    bool has_gap;

    if (last->is_inbound) {
        /* Events would be reordered if the local source has yet to apply an entry
         * before RELEASE. */
        has_gap = peer != NULL && group_rev(peer) + 1 < last->released_rev;
    } else {
        /* Events would stop silently if the destination has no local replica. */
        has_gap = peer == NULL;
    }
    if (has_gap) {
        redis_on_gap(n);
    }
}
