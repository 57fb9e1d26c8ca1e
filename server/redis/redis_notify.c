/* server/redis/redis_notify.c - keyspace notifications.
 *
 * Notifications are not sent between nodes: each node notifies its own subscribers of
 * the changes that its replicas apply. If the log entry names its events (effect.h),
 * those are sent. Otherwise the events are inferred from the watch history, which never
 * contains the hidden rows of a move. */
#include "server/redis/redis_internal.h"

#include <stdio.h>

#include "server/apply/apply_move.h"
#include "server/apply/effect.h"
#include "server/group/group.h"

/* ---- the setting notify-keyspace-events ---- */

/* A flag's position is its bit. "A" stands for the first ten. */
static const char flag_letters[] = "g$lshzxetdnKEm";

enum {
    FLAGS_A = (1 << 10) - 1,
    FLAGS_DEFAULT = FLAGS_A | 1 << 11 | 1 << 12, /* "AKE" */
};

/* Returns 0 for an unknown letter. */
static uint32_t flag_of(char letter)
{
    const char *at = memchr(flag_letters, letter, sizeof flag_letters - 1);

    return letter == 'A' ? FLAGS_A : at != NULL ? 1u << (at - flag_letters) : 0;
}

static uint32_t flags_get(const struct redis *frontend)
{
    return frontend->notify_toggled ^ FLAGS_DEFAULT;
}

void redis_notify_config_set(struct redis_call *c, struct kv_bytes letters)
{
    uint32_t flags = 0;

    for (size_t i = 0; i < letters.len; i++) {
        uint32_t flag = flag_of((char)letters.data[i]);

        if (flag == 0) {
            resp_error(c->out, "ERR Invalid event class character. Use 'A%s'.",
                       flag_letters);
            return;
        }
        flags |= flag;
    }
    /* Client libraries send this command to enable events. It succeeds for every user,
     * but only an administrator can disable the events that others receive. */
    if (!principal_may(c->s->principal, USER_ADMIN, kv_bytes(NULL, 0))) {
        flags |= flags_get(c->s->frontend);
    }
    c->s->frontend->notify_toggled = flags ^ FLAGS_DEFAULT;
    resp_simple(c->out, "OK");
}

const char *redis_notify_config_get(const struct redis *frontend,
                                    char space[RESP_NUMBER_BYTES])
{
    uint32_t flags = flags_get(frontend);
    size_t len = 0;

    if ((flags & FLAGS_A) == FLAGS_A) {
        space[len++] = 'A';
        flags -= FLAGS_A;
    }
    for (size_t i = 0; flags >> i != 0; i++) {
        space[len] = flag_letters[i];
        len += flags >> i & 1;
    }
    space[len] = '\0';
    return space;
}

/* Returns the flag of an event's class. */
static uint32_t class_of(struct kv_bytes event)
{
    uint8_t first = event.data[0];

    if (resp_is(event, "set") || resp_is(event, "setrange") || first == 'i' ||
        resp_is(event, "append")) {
        return flag_of('$');
    }
    if (first == 'h' || first == 's' || first == 'z') {
        return flag_of((char)first);
    }
    return flag_of(resp_is(event, "expired") ? 'x' : first == 'b' ? 'd' : 'g');
}

/* ---- events ---- */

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

static void notify(struct redis *frontend, struct kv_bytes row_key,
                   struct kv_bytes event)
{
    char name[RESP_NUMBER_BYTES + KV_KEY_BYTES_MAX];
    uint32_t flags = flags_get(frontend);
    uint8_t db = EVAL_DATABASES - 1;
    struct kv_bytes key;
    size_t len;

    if ((flags & class_of(event)) == 0 ||
        begins_with(row_key, kv_bytes_str(REDIS_OWN_PREFIX))) {
        return;
    }
    while (!begins_with(row_key, eval_prefix(db, name))) {
        db--;
    }
    len = eval_prefix(db, name).len;
    key = kv_bytes(row_key.data + len, row_key.len - len);
    if ((flags & flag_of('K')) != 0) {
        len = (size_t)snprintf(name, sizeof name, "__keyspace@%u__:", db);
        memcpy(name + len, key.data, key.len);
        redis_keyspace_deliver(frontend, row_key, kv_bytes(name, len + key.len), event);
    }
    if ((flags & flag_of('E')) != 0) {
        (void)snprintf(name, sizeof name, "__keyevent@%u__:%.*s", db, (int)event.len,
                       (const char *)event.data);
        redis_keyspace_deliver(frontend, row_key, kv_bytes_str(name), key);
    }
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
