/* server/redis/redis_notify.c - keyspace notifications.
 *
 * Notifications are not sent between nodes: each node notifies its own subscribers of
 * the changes that its replicas apply. They are taken from the watch history, which
 * never contains the hidden rows of a move. */
#include "server/redis/redis_internal.h"

#include <stdio.h>

#include "server/apply/apply_move.h"
#include "server/group/group.h"

static const char *event_of(const struct history_change *change)
{
    const char *type =
        change->cause == HISTORY_PUT ? eval_type_name(change->value) : "";

    return change->cause == HISTORY_EXPIRE ? "expired"
           : change->cause != HISTORY_PUT  ? "del"
           : strcmp(type, "hash") == 0     ? "hset"
           : strcmp(type, "set") == 0      ? "sadd"
           : strcmp(type, "zset") == 0     ? "zadd"
           : strcmp(type, "string") == 0   ? "set"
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

static void change_notify(struct redis *frontend, const struct history_change *change)
{
    struct kv_bytes event = kv_bytes_str(event_of(change)), key;
    char name[RESP_NUMBER_BYTES + KV_KEY_BYTES_MAX];
    uint8_t db = EVAL_DATABASES - 1;
    size_t len;

    while (!begins_with(change->key, eval_prefix(db, name))) {
        db--;
    }
    len = eval_prefix(db, name).len;
    key = kv_bytes(change->key.data + len, change->key.len - len);
    len = (size_t)snprintf(name, sizeof name, "__keyspace@%u__:", db);
    memcpy(name + len, key.data, key.len);
    redis_keyspace_deliver(frontend, change->key, kv_bytes(name, len + key.len), event);
    (void)snprintf(name, sizeof name, "__keyevent@%u__:%s", db,
                   (const char *)event.data);
    redis_keyspace_deliver(frontend, change->key, kv_bytes_str(name), key);
}

void redis_on_batch(struct node *n, const struct history *h)
{
    struct history_change change;
    struct history_batch batch;
    struct history_place place;

    if (n->redis == NULL || n->redis->key_subscriptions == 0 || n->map.closed != 0) {
        return;
    }
    place = history_newest(h);
    if (!history_next(&place, &batch)) {
        return;
    }
    while (history_take(&batch.changes, &change)) {
        if (!begins_with(change.key, kv_bytes_str(REDIS_OWN_PREFIX))) {
            if (change.cause != HISTORY_TOUCH) {
                change_notify(n->redis, &change);
            }
        }
    }
}

void redis_on_gap(struct node *n)
{
    if (n->redis == NULL || n->redis->key_subscriptions == 0) {
        return;
    }
    for (struct redis_session *s = n->redis->sessions; s != NULL; s = s->next) {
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

    /* Events would be reordered if the local source has yet to apply an entry before
     * RELEASE, and would stop silently if the destination has no local replica. */
    if (last->is_inbound ? peer != NULL && group_rev(peer) + 1 < last->released_rev
                         : peer == NULL) {
        redis_on_gap(n);
    }
}
