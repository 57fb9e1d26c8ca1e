/* server/redis/redis_channels.c - cluster-wide Pub/Sub.
 *
 * A message goes to every peer in a CHANNELS frame, bypassing the Raft log, and is lost
 * if the link fails. Nodes also exchange their subscriber counts, so that PUBLISH can
 * return the total. A frame's body is a sequence of records of three RESP items:
 *
 *   :kind  $name  $message        or        :kind  $name  :subscribers
 *
 * Records of the first form also carry SCAN cursors. */
#include "server/redis/redis_internal.h"

#include "common/base/step_size.h"
#include "server/cluster/nodes.h"
#include "server/peer/peers.h"
#include "server/request/conn.h"

enum {
    BROADCAST_BYTES_ENOUGH = 1024 * 1024,
    PATTERN_WORK = 16,
    FAN_OUT_TIMES = 4,  /* Times bytes_max: the message bytes per loop iteration. */
    CHANNELS_TIMES = 4, /* Times bytes_max: the memory of all channels and patterns. */
    /* A channel without its name: with `there`, malloc's headers and its table cell. */
    CHANNEL_FIXED_BYTES = 400,
};

/* A channel or pattern that has a subscriber on some node. */
struct channel {
    struct named named;
    struct dlist subscriptions; /* Of this node's clients. */
    uint32_t here, all;
    /* Counts by node position; NULL if no peer ever had a subscriber. */
    uint32_t *there;
};

_Static_assert(sizeof(struct channel) + STORE_NODES_MAX * sizeof(uint32_t) +
                       6 * sizeof(void *) <=
                   CHANNEL_FIXED_BYTES,
               "see CHANNEL_FIXED_BYTES");

struct subscription {
    struct named named; /* In its session's table. */
    struct channel *channel;
    struct redis_session *session;
    struct dlist_link link; /* In the channel's list. */
};

/* Derives the kind from a command name such as PSUBSCRIBE or SUNSUBSCRIBE. */
static enum channel_kind kind_of(const char *name)
{
    if (name[2] == 'b') {
        return CHANNEL_PLAIN; /* PUBLISH, SUBSCRIBE */
    }
    return name[0] == 'p'   ? CHANNEL_PATTERN
           : name[0] == 's' ? CHANNEL_SHARD
                            : CHANNEL_PLAIN;
}

/* ---- channels ---- */

static struct name_table *table_of(struct redis *frontend, enum channel_kind kind)
{
    return kind == CHANNEL_PATTERN ? &frontend->patterns : &frontend->channels;
}

static struct channel *channel_get(struct redis *frontend, enum channel_kind kind,
                                   struct kv_bytes name)
{
    struct channel *ch = name_table_find(table_of(frontend, kind), (uint8_t)kind, name);

    if (ch != NULL) {
        return ch;
    }
    ch = kv_mem_zalloc(sizeof *ch + name.len);
    if (ch == NULL) {
        return NULL;
    }
    memcpy(ch + 1, name.data, name.len);
    ch->named =
        (struct named){.kind = (uint8_t)kind, .name = kv_bytes(ch + 1, name.len)};
    name_table_add(table_of(frontend, kind), &ch->named);
    frontend->channels_bytes += CHANNEL_FIXED_BYTES + name.len;
    if (kind == CHANNEL_PATTERN) {
        frontend->patterns_bytes += name.len;
    }
    return ch;
}

static void channel_release(struct redis *frontend, struct channel *ch)
{
    if (ch->all == 0) {
        name_table_remove(table_of(frontend, (enum channel_kind)ch->named.kind),
                          &ch->named);
        frontend->channels_bytes -= CHANNEL_FIXED_BYTES + ch->named.name.len;
        if (ch->named.kind == CHANNEL_PATTERN) {
            frontend->patterns_bytes -= ch->named.name.len;
        }
        kv_mem_free(ch->there);
        kv_mem_free(ch);
    }
}

/* Removes the subscriber counts of one node, or of all if `position` is UINT32_MAX. */
static void node_forget(struct redis *frontend, uint32_t position)
{
    struct name_table *tables[] = {&frontend->channels, &frontend->patterns};

    for (size_t i = 0; i < KV_ARRAY_COUNT(tables); i++) {
        for (struct channel *ch = name_table_next(tables[i], NULL), *next; ch != NULL;
             ch = next) {
            next = name_table_next(tables[i], &ch->named);
            if (position == UINT32_MAX) {
                ch->all = 0;
            } else if (ch->there != NULL) {
                ch->all -= ch->there[position];
                ch->there[position] = 0;
            }
            channel_release(frontend, ch);
        }
    }
}

void redis_channels_free(struct redis *frontend)
{
    node_forget(frontend, UINT32_MAX);
    name_table_close(&frontend->channels);
    name_table_close(&frontend->patterns);
}

/* ---- peers ---- */

static bool is_recipient(const struct node *n, uint32_t position)
{
    return n->nodes[position].id != 0 && n->nodes[position].id != n->config.id &&
           n->phase != NODE_HALTED;
}

/* Sends the records in `b` to one peer. Returns false if they were not sent. */
static bool records_send(struct node *n, uint32_t node, const struct buf *b)
{
    if (b->error != 0) {
        return false;
    }
    return peers_channels(n, node, buf_bytes(b));
}

static void broadcast_send(struct redis *frontend)
{
    struct node *n = frontend->node;

    for (uint32_t i = 0; i < n->nodes_end && frontend->broadcast.len > 0; i++) {
        if (is_recipient(n, i) &&
            !records_send(n, n->nodes[i].id, &frontend->broadcast)) {
            frontend->synced_nodes &= ~((uint64_t)1 << i);
        }
    }
    redis_buf_reset(&frontend->broadcast);
}

static void record_begin(struct buf *b, uint8_t kind, struct kv_bytes name)
{
    resp_int((struct resp_out){.buf = b}, kind);
    resp_bulk((struct resp_out){.buf = b}, name);
}

bool redis_record_send(struct node *n, uint32_t node, enum channel_kind kind,
                       struct kv_bytes name, struct kv_bytes message)
{
    struct buf b;
    bool is_sent;

    buf_init(&b, KV_PEER_BODY_BYTES_MAX);
    record_begin(&b, (uint8_t)kind, name);
    resp_bulk((struct resp_out){.buf = &b}, message);
    is_sent = records_send(n, node, &b);
    buf_close(&b);
    return is_sent;
}

static void count_write(struct buf *b, const struct channel *ch)
{
    record_begin(b, ch->named.kind, ch->named.name);
    resp_int((struct resp_out){.buf = b}, ch->here);
}

static void broadcast_send_if_full(struct redis *frontend)
{
    if (frontend->broadcast.len >= 32 * step_size(BROADCAST_BYTES_ENOUGH / 32) ||
        frontend->broadcast.error != 0) {
        broadcast_send(frontend);
    }
}

/* Sends all local counts, after a CHANNEL_KINDS record that resets the earlier ones. */
static bool counts_send(struct redis *frontend, uint32_t node)
{
    struct name_table *tables[] = {&frontend->channels, &frontend->patterns};
    struct buf *b = &frontend->broadcast;
    bool ok = true;

    record_begin(b, CHANNEL_KINDS, kv_bytes(NULL, 0));
    resp_int((struct resp_out){.buf = b}, 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(tables); i++) {
        for (struct channel *ch = name_table_next(tables[i], NULL); ch != NULL && ok;
             ch = name_table_next(tables[i], &ch->named)) {
            if (ch->here > 0) {
                count_write(b, ch);
            }
            if (b->len >= 32 * step_size(BROADCAST_BYTES_ENOUGH / 32)) {
                ok = records_send(frontend->node, node, b);
                buf_reset(b);
            }
        }
    }
    if (ok) {
        ok = records_send(frontend->node, node, b);
    }
    redis_buf_reset(b);
    return ok;
}

void redis_flush_peers(struct node *n)
{
    struct redis *frontend = n->redis;

    if (frontend == NULL) {
        return;
    }
    frontend->loop_work = frontend->loop_push_bytes = 0;
    if (frontend->broadcast.len > 0) {
        broadcast_send(frontend);
    }
    for (uint32_t i = 0; frontend->had_subscribers &&
                         n->now_ms >= frontend->sync_retry_ms && i < n->nodes_end;
         i++) {
        if ((frontend->synced_nodes >> i & 1) != 0 || !is_recipient(n, i) ||
            !peers_is_up(n, n->nodes[i].id)) {
            continue;
        }
        if (counts_send(frontend, n->nodes[i].id)) {
            frontend->synced_nodes |= (uint64_t)1 << i;
        } else {
            frontend->sync_retry_ms =
                n->now_ms + n->config.election_timeout_ms; /* The link is full. */
        }
    }
}

void redis_link_lost(struct node *n, uint32_t node)
{
    uint32_t position;

    if (n->redis == NULL) {
        return;
    }
    position = node_position(n, node);
    if (position != UINT32_MAX) {
        n->redis->synced_nodes &= ~((uint64_t)1 << position);
        node_forget(n->redis, position);
    }
}

/* ---- messages ---- */

/* Delivers to the local subscribers that may watch `watched`. */
static void channel_deliver(struct redis *frontend, const struct channel *ch,
                            struct kv_bytes watched, struct kv_bytes name,
                            struct kv_bytes message)
{
    static const char *const words[] = {"message", "pmessage", "smessage"};
    bool is_pattern = ch->named.kind == CHANNEL_PATTERN;

    for (struct dlist_link *at = ch->subscriptions.first; at != NULL; at = at->next) {
        struct redis_session *s = DLIST_ITEM(at, struct subscription, link)->session;
        struct resp_out out = {&frontend->push, s->is_3};
        bool is_tight = false;

        if (s->is_closing || !principal_may(s->principal, USER_WATCH, watched)) {
            continue;
        }
        resp_list(out, RESP_PUSH, is_pattern ? 4 : 3);
        resp_str(out, words[ch->named.kind]);
        if (is_pattern) {
            resp_bulk(out, ch->named.name);
        }
        resp_bulk(out, name);
        resp_bulk(out, message);
        frontend->loop_work += frontend->push.len;
        frontend->loop_push_bytes += frontend->push.len;
        if (frontend->push.error != 0 ||
            frontend->loop_push_bytes > FAN_OUT_TIMES * frontend->bytes_max ||
            conn_resp_unread(frontend->node, s->conn, &is_tight) + s->held_bytes >
                2 * REDIS_UNREAD_BYTES_MAX) {
            redis_finish(s, true); /* A message is never dropped silently. */
        }
        redis_reply_queue(s, buf_bytes(&frontend->push));
        buf_reset(&frontend->push);
    }
    redis_buf_reset(&frontend->push);
}

/* The worst-case work of matching a name against all patterns. */
static size_t patterns_work(const struct redis *frontend, struct kv_bytes name)
{
    return (size_t)frontend->patterns.count * PATTERN_WORK +
           frontend->patterns_bytes * name.len / 4;
}

/* Delivers `message`, unless it is NULL, to the local subscribers. Returns the number
 * of subscribers on all nodes. */
static uint32_t deliver(struct redis *frontend, enum channel_kind kind,
                        struct kv_bytes name, const struct kv_bytes *message)
{
    const struct channel *ch =
        name_table_find(&frontend->channels, (uint8_t)kind, name);
    uint32_t count = ch == NULL ? 0 : ch->all;

    if (ch != NULL && message != NULL) {
        channel_deliver(frontend, ch, name, name, *message);
    }
    if (kind != CHANNEL_PLAIN) {
        return count;
    }
    frontend->loop_work += patterns_work(frontend, name);
    for (ch = name_table_next(&frontend->patterns, NULL); ch != NULL;
         ch = name_table_next(&frontend->patterns, &ch->named)) {
        if (!eval_glob(ch->named.name, name)) {
            continue;
        }
        count += ch->all;
        if (message != NULL) {
            channel_deliver(frontend, ch, name, name, *message);
        }
    }
    return count;
}

void redis_keyspace_deliver(struct redis *frontend, struct kv_bytes key,
                            struct kv_bytes name, struct kv_bytes message)
{
    const struct channel *ch =
        name_table_find(&frontend->channels, CHANNEL_PLAIN, name);

    if (ch != NULL) {
        channel_deliver(frontend, ch, key, name, message);
    }
    for (uint32_t i = 0; i < frontend->key_patterns_count; i++) {
        if (eval_glob(frontend->key_patterns[i]->named.name, name)) {
            channel_deliver(frontend, frontend->key_patterns[i], key, name, message);
        }
    }
}

bool redis_deliver_here(struct redis *frontend, struct kv_bytes name,
                        struct kv_bytes message)
{
    const struct channel *ch =
        name_table_find(&frontend->channels, CHANNEL_PLAIN, name);

    if (ch != NULL && message.len > 0) {
        channel_deliver(frontend, ch, name, name, message);
    }
    return ch != NULL && ch->here > 0;
}

static uint32_t publish(struct redis *frontend, enum channel_kind kind,
                        struct kv_bytes name, struct kv_bytes message)
{
    record_begin(&frontend->broadcast, (uint8_t)kind, name);
    resp_bulk((struct resp_out){.buf = &frontend->broadcast}, message);
    broadcast_send_if_full(frontend);
    return deliver(frontend, kind, name, &message);
}

uint32_t redis_listeners(struct node *n, bool is_shard, struct kv_bytes channel,
                         uint64_t *io_work)
{
    if (n->redis == NULL) {
        return 0;
    }
    *io_work += 2 * patterns_work(n->redis, channel); /* Counting, then sending. */
    return deliver(n->redis, is_shard ? CHANNEL_SHARD : CHANNEL_PLAIN, channel, NULL);
}

void redis_publish_all(struct node *n, struct kv_bytes published)
{
    struct resp_item name, message;

    while (published.len > 0 && resp_next(&published, &name)) {
        enum channel_kind kind = name.type == '$' ? CHANNEL_PLAIN : CHANNEL_SHARD;

        /* For SPUBLISH, the item that was read is the nil before the name. */
        if (kind == CHANNEL_SHARD && !resp_next(&published, &name)) {
            continue;
        }
        if (resp_next(&published, &message) && redis_frontend(n) != NULL) {
            (void)publish(n->redis, kind, name.text, message.text);
        }
    }
}

static int count_take(struct redis *frontend, uint32_t position, enum channel_kind kind,
                      struct kv_bytes name, uint32_t count)
{
    struct channel *ch = channel_get(frontend, kind, name);

    if (ch == NULL) {
        return KV_ENOMEM;
    }
    if (ch->there == NULL) {
        ch->there = kv_mem_zalloc(STORE_NODES_MAX * sizeof *ch->there);
    }
    if (ch->there == NULL) {
        channel_release(frontend, ch);
        return KV_ENOMEM;
    }
    ch->all += count - ch->there[position];
    ch->there[position] = count;
    channel_release(frontend, ch);
    return 0;
}

/* One record of a CHANNELS frame. `what` is a message or a count. */
struct channels_record {
    struct resp_item kind, name, what;
};

/* Removes the first record from `*io_body`. Returns false if it is malformed. */
static bool record_take(struct kv_bytes *io_body, struct channels_record *out)
{
    struct resp_item *items[] = {&out->kind, &out->name, &out->what};
    int64_t number_max;

    for (size_t i = 0; i < KV_ARRAY_COUNT(items); i++) {
        if (!resp_next(io_body, items[i])) {
            return false;
        }
    }
    number_max = out->what.type == '$' ? KV_VALUE_BYTES_MAX : REDIS_CHANNELS_MAX;
    return out->kind.type == ':' && out->kind.number >= 0 &&
           out->kind.number <= CHANNEL_CURSOR_REPLY && out->name.type == '$' &&
           out->name.text.len <= EVAL_CHANNEL_BYTES_MAX && out->what.number >= 0 &&
           out->what.number <= number_max;
}

int redis_channels_take(struct node *n, uint32_t from, struct kv_bytes body)
{
    struct redis *frontend = redis_frontend(n);
    uint32_t position = node_position(n, from);
    int rc = 0;

    if (frontend == NULL) {
        return KV_ENOMEM;
    }
    while (rc == 0 && body.len > 0 && position != UINT32_MAX) {
        struct channels_record r;
        enum channel_kind kind;

        if (!record_take(&body, &r)) {
            return KV_EPROTO;
        }
        kind = (enum channel_kind)r.kind.number;
        if (kind > CHANNEL_KINDS && r.what.type != '$') {
            rc = KV_EPROTO;
        } else if (kind > CHANNEL_KINDS) {
            rc = redis_cursor_take(frontend, from, kind, r.name.text, r.what.text);
        } else if (kind == CHANNEL_KINDS) {
            node_forget(frontend, position);
        } else if (r.what.type == '$') {
            (void)deliver(frontend, kind, r.name.text, &r.what.text);
        } else {
            rc = count_take(frontend, position, kind, r.name.text,
                            (uint32_t)r.what.number);
        }
    }
    return rc;
}

/* ---- subscribers ---- */

static bool is_key_pattern(uint8_t kind, struct kv_bytes name)
{
    return kind == CHANNEL_PATTERN && redis_is_keyspace_name(name);
}

/* Called when a keyspace pattern gains its first or loses its last local subscriber. */
static void key_patterns_update(struct redis *frontend, const struct channel *ch)
{
    uint32_t at = 0;

    if (ch->here > 0) {
        KV_ASSERT(frontend->key_patterns_count < REDIS_KEY_PATTERNS_MAX);
        frontend->key_patterns[frontend->key_patterns_count++] = ch;
        return;
    }
    while (frontend->key_patterns[at] != ch) {
        at++;
    }
    frontend->key_patterns[at] = frontend->key_patterns[--frontend->key_patterns_count];
}

/* `change` is 1 or -1. */
static void subscription_count(struct subscription *sub, uint32_t change)
{
    struct redis *frontend = sub->session->frontend;

    sub->channel->here += change;
    sub->channel->all += change;
    sub->session->subscribed[sub->named.kind] += change;
    frontend->subscriptions += change;
    if (redis_is_keyspace_name(sub->named.name)) {
        frontend->key_subscriptions += change;
    }
    frontend->had_subscribers = true;
    if (is_key_pattern(sub->named.kind, sub->named.name) &&
        ((change == 1 && sub->channel->here == 1) || sub->channel->here == 0)) {
        key_patterns_update(frontend, sub->channel);
    }
    count_write(&frontend->broadcast, sub->channel);
    broadcast_send_if_full(frontend);
}

static bool subscribe(struct redis_session *s, enum channel_kind kind,
                      struct kv_bytes name)
{
    struct channel *ch = channel_get(s->frontend, kind, name);
    struct subscription *sub;

    if (ch == NULL) {
        return false;
    }
    sub = kv_mem_zalloc(sizeof *sub);
    if (sub == NULL) {
        channel_release(s->frontend, ch);
        return false;
    }
    *sub = (struct subscription){.named = ch->named, .channel = ch, .session = s};
    dlist_prepend(&ch->subscriptions, &sub->link);
    name_table_add(&s->subscriptions, &sub->named);
    subscription_count(sub, 1);
    if (kv_bytes_equal(name, kv_bytes_str(REDIS_SWITCH_CHANNEL))) {
        s->frontend->sentinel_next_ms = s->frontend->node->now_ms;
    }
    return true;
}

static void unsubscribe(struct subscription *sub)
{
    dlist_remove(&sub->channel->subscriptions, &sub->link);
    name_table_remove(&sub->session->subscriptions, &sub->named);
    subscription_count(sub, UINT32_MAX);
    channel_release(sub->session->frontend, sub->channel);
    kv_mem_free(sub);
}

void redis_unsubscribe_all(struct redis_session *s)
{
    for (struct subscription *sub = name_table_next(&s->subscriptions, NULL), *next;
         sub != NULL; sub = next) {
        next = name_table_next(&s->subscriptions, &sub->named);
        unsubscribe(sub);
    }
    name_table_close(&s->subscriptions);
}

/* Returns true if the user may receive any message through this subscription. Delivery
 * checks each message again. */
static bool may_subscribe(const struct redis_session *s, uint8_t kind,
                          struct kv_bytes name)
{
    struct kv_bytes permissions, literal = eval_glob_prefix(name, name.len);
    struct user_permission right;

    if (!principal_permissions(s->principal, &permissions)) {
        return true;
    }
    if (kind != CHANNEL_PATTERN && !redis_is_keyspace_name(name)) {
        return (user_actions_on(permissions, name) & USER_WATCH) != 0;
    }
    if (redis_is_keyspace_name(name)) {
        literal.len = 0; /* Permissions apply to the keys, not to this name. */
    }
    while (user_permission_next(&permissions, &right)) {
        if ((right.actions & USER_WATCH) != 0 &&
            memcmp(right.prefix.data, literal.data,
                   KV_MIN(right.prefix.len, literal.len)) == 0) {
            return true;
        }
    }
    return false;
}

void redis_reauthorize(void *session)
{
    struct redis_session *s = session;

    for (const struct named *sub = name_table_next(&s->subscriptions, NULL);
         sub != NULL; sub = name_table_next(&s->subscriptions, sub)) {
        if (!may_subscribe(s, sub->kind, sub->name)) {
            redis_finish(s, false); /* RESP cannot revoke a subscription. */
        }
    }
    if (s->is_begun) {
        redis_wake(s);
    }
}

/* `name` is NULL if there was no subscription. With `is_leaving`, the subscription is
 * about to be removed, and is not counted. */
static void confirm(struct redis_call *c, const struct kv_bytes *name, bool is_leaving)
{
    uint32_t shards = c->s->subscribed[CHANNEL_SHARD]; /* Counted separately. */
    bool is_shard = kind_of(c->command->name) == CHANNEL_SHARD;
    uint32_t count = is_shard ? shards : c->s->subscriptions.count - shards;

    resp_list(c->out, RESP_PUSH, 3);
    resp_str(c->out, c->command->name);
    if (name == NULL) {
        resp_nil(c->out);
    } else {
        resp_bulk(c->out, *name);
    }
    if (is_leaving) {
        count--;
    }
    resp_int(c->out, count);
}

static bool name_fits(struct redis_call *c, struct kv_bytes name)
{
    if (name.len > EVAL_CHANNEL_BYTES_MAX) {
        resp_error(c->out, "ERR a channel name must have at most %d bytes",
                   EVAL_CHANNEL_BYTES_MAX);
    }
    return name.len <= EVAL_CHANNEL_BYTES_MAX;
}

static bool has_capacity(struct redis *frontend, enum channel_kind kind,
                         struct kv_bytes name)
{
    const struct channel *ch =
        name_table_find(table_of(frontend, kind), (uint8_t)kind, name);

    return frontend->subscriptions < REDIS_CHANNELS_MAX &&
           (kind != CHANNEL_PATTERN || ch != NULL ||
            (frontend->patterns.count < REDIS_PATTERNS_MAX &&
             frontend->patterns_bytes + name.len <= REDIS_PATTERNS_BYTES_MAX)) &&
           (!is_key_pattern((uint8_t)kind, name) || (ch != NULL && ch->here > 0) ||
            frontend->key_patterns_count < REDIS_KEY_PATTERNS_MAX);
}

/* Writes an error reply unless the channel exists or fits. Every node keeps the
 * channels of all nodes and cannot refuse those of a peer, so a new one must fit beside
 * them. */
static bool channel_fits(struct redis_call *c, enum channel_kind kind,
                         struct kv_bytes name)
{
    struct redis *frontend = c->s->frontend;
    size_t bytes_max = CHANNELS_TIMES * frontend->bytes_max;

    if (frontend->channels_bytes < bytes_max ||
        name_table_find(table_of(frontend, kind), (uint8_t)kind, name) != NULL) {
        return true;
    }
    resp_error(c->out,
               "TRYAGAIN the cluster has reached its limit of %zu KiB for subscribed "
               "channels; unsubscribe, or raise --memory-bytes",
               bytes_max / 1024);
    return false;
}

void redis_cmd_subscribe(struct redis_call *c)
{
    enum channel_kind kind = kind_of(c->command->name);

    for (uint32_t i = 1; i < c->a.count; i++) {
        if (redis_is_keyspace_name(c->a.v[i]) && !redis_keyspace_is_ready(c)) {
            return;
        }
    }
    for (uint32_t i = 1; i < c->a.count && name_fits(c, c->a.v[i]); i++) {
        bool is_new =
            name_table_find(&c->s->subscriptions, (uint8_t)kind, c->a.v[i]) == NULL;

        if (!may_subscribe(c->s, (uint8_t)kind, c->a.v[i])) {
            redis_refuse(c, USER_WATCH, c->a.v[i]);
            return;
        }
        if (is_new && !has_capacity(c->s->frontend, kind, c->a.v[i])) {
            resp_error(
                c->out,
                "ERR subscription limit reached: %d subscriptions and %d keyspace "
                "patterns per node, %d patterns with a total of %d bytes per cluster",
                REDIS_CHANNELS_MAX, REDIS_KEY_PATTERNS_MAX, REDIS_PATTERNS_MAX,
                REDIS_PATTERNS_BYTES_MAX);
            return;
        }
        if (is_new && !channel_fits(c, kind, c->a.v[i])) {
            return;
        }
        if (is_new && !subscribe(c->s, kind, c->a.v[i])) {
            resp_error(c->out, "TRYAGAIN no memory for the subscription");
            return;
        }
        redis_audit_subscription(c, c->a.v[i], kind == CHANNEL_PATTERN);
        confirm(c, &c->a.v[i], false);
    }
}

void redis_cmd_unsubscribe(struct redis_call *c)
{
    enum channel_kind kind = kind_of(c->command->name);
    struct name_table *mine = &c->s->subscriptions;
    struct subscription *sub, *next;

    for (uint32_t i = 1; i < c->a.count; i++) {
        sub = name_table_find(mine, (uint8_t)kind, c->a.v[i]);
        confirm(c, &c->a.v[i], sub != NULL);
        if (sub != NULL) {
            unsubscribe(sub);
        }
    }
    /* Without arguments, the command ends all subscriptions of its kind. */
    for (sub = name_table_next(mine, NULL); c->a.count == 1 && sub != NULL;
         sub = next) {
        next = name_table_next(mine, &sub->named);
        if (sub->named.kind == kind) {
            confirm(c, &sub->named.name, true);
            unsubscribe(sub);
        }
    }
    if (c->out.buf->len == 0) {
        confirm(c, NULL, false);
    }
}

void redis_cmd_publish(struct redis_call *c)
{
    if (name_fits(c, c->a.v[1]) && redis_may(c, USER_WRITE, c->a.v[1])) {
        resp_int(c->out, publish(c->s->frontend, kind_of(c->command->name), c->a.v[1],
                                 c->a.v[2]));
    }
}

static void names_list(struct redis_call *c, enum channel_kind kind)
{
    const struct name_table *all = &c->s->frontend->channels;
    size_t count = 0, work = 0;

    if (c->a.count > 2 && !name_fits(c, c->a.v[2])) {
        return;
    }
    for (const struct named *ch = name_table_next(all, NULL); ch != NULL;
         ch = name_table_next(all, ch)) {
        if (c->a.count > 2) {
            work += c->a.v[2].len * ch->name.len;
        }
        if (work > 4 * (size_t)EVAL_WORK_MAX) {
            buf_reset(c->out.buf);
            resp_error(
                c->out,
                "ERR the pattern is too long to match against this many channels; use "
                "a shorter pattern");
            return;
        }
        if (ch->kind == kind && (c->a.count == 2 || eval_glob(c->a.v[2], ch->name)) &&
            principal_may(c->s->principal, USER_WATCH, ch->name)) {
            resp_bulk(c->out, ch->name);
            count++;
        }
    }
    c->s->frontend->loop_work += (size_t)all->count * 64;
    resp_list_before(c->out, 0, RESP_ARRAY, count);
}

void redis_cmd_pubsub(struct redis_call *c)
{
    bool is_shard =
        resp_is(c->a.v[1], "shardchannels") || resp_is(c->a.v[1], "shardnumsub");
    enum channel_kind kind = is_shard ? CHANNEL_SHARD : CHANNEL_PLAIN;

    if ((redis_sub_is(c, "channels", -2) || redis_sub_is(c, "shardchannels", -2)) &&
        c->a.count <= 3) {
        names_list(c, kind);
    } else if (redis_sub_is(c, "numpat", 2)) {
        resp_int(c->out, c->s->frontend->patterns.count);
    } else if (redis_sub_is(c, "numsub", -2) || redis_sub_is(c, "shardnumsub", -2)) {
        resp_list(c->out, RESP_ARRAY, 2 * (size_t)(c->a.count - 2));
        for (uint32_t i = 2; i < c->a.count; i++) {
            const struct channel *ch =
                name_table_find(&c->s->frontend->channels, (uint8_t)kind, c->a.v[i]);

            resp_bulk(c->out, c->a.v[i]);
            if (ch != NULL && principal_may(c->s->principal, USER_WATCH, c->a.v[i])) {
                resp_int(c->out, ch->all);
            } else {
                resp_int(c->out, 0);
            }
        }
    } else {
        redis_refuse_subcommand(c);
    }
}
