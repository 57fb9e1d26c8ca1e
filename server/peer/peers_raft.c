/* server/peer/peers_raft.c - Raft messages: those of a turn to one node share a
 * frame. */
#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/feature_level.h"
#include "server/recovery/generation.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers_parts.h"
#include "storage/failpoint.h"

enum {
    RAFT_MSG_BYTES = 1024, /* More than a message takes without entries and chunk. */
    RAFT_HEAD_BYTES = 16,  /* The array's head, and more. */
};

/* ---- out ---- */

void raft_frame_close(struct node *n, const struct peer *p, struct peer_output *out)
{
    struct peer_head head;
    size_t mark;

    if (out->msgs_count == 0) {
        return;
    }
    head = peers_head(n, p->node, PEER_RAFT);
    mark = peer_frame_begin(&out->frames, &head);
    peer_raft_begin(&out->frames, out->msgs_count);
    buf_append_bytes(&out->frames, buf_bytes(&out->msgs));
    if (out->msgs.error != 0 || peer_frame_end(&out->frames, mark) != 0) {
        buf_rewind(&out->frames, mark);
        n->peers->stats.messages_dropped += out->msgs_count;
    } else {
        n->peers->stats.frames_out++;
        n->peers->stats.messages_out += out->msgs_count;
    }
    buf_reset(&out->msgs);
    out->msgs_count = 0;
    out->entries_count = 0;
}

static uint64_t queued_bytes(const struct node *n, const struct peer *p)
{
    return n->env->ops->link_queued(n->env, p->link->id) + p->out.frames.len +
           p->out.msgs.len;
}

uint64_t peers_raft_room(const struct node *n, group_id group, raft_id to)
{
    const struct peer *p = peers_find(n->peers, node_of_replica(n, group, to));

    if (p == NULL || p->up_since_ms == 0) {
        return 0;
    }
    return p->window_bytes - KV_MIN(queued_bytes(n, p), (uint64_t)p->window_bytes);
}

bool peers_raft_is_wide(const struct node *n, group_id group, raft_id to)
{
    const struct peer *p = peers_find(n->peers, node_of_replica(n, group, to));

    return p != NULL && p->up_since_ms != 0 && !probe_is_narrow(n, p);
}

bool peers_raft_is_read(const struct node *n, group_id group, raft_id to)
{
    const struct peer *p = peers_find(n->peers, node_of_replica(n, group, to));

    return p == NULL || !p->is_unread;
}

uint32_t peers_raft_latency_ms(const struct node *n, group_id group, raft_id to)
{
    const struct peer *p = peers_find(n->peers, node_of_replica(n, group, to));

    if (p == NULL || !peers_is_responsive(n, p->node)) {
        return UINT32_MAX;
    }
    return p->trips.distance_ms + p->disk_latency_ms;
}

/* The limit of a link's queue, which only the first messages of many groups can reach.
 * Entries and snapshot chunks are then dropped, and the core sends them again. */
static bool is_too_much(const struct node *n, const struct peer *p,
                        const struct raft_msg *msg)
{
    return (msg->type == RAFT_MSG_SNAPSHOT || msg->entries_count > 0) &&
           queued_bytes(n, p) > PEERS_APPEND_QUEUE_BYTES_MAX;
}

/* Heartbeats, votes and TIMEOUT_NOW must not wait behind entries, and Raft allows any
 * message to overtake. */
static bool is_control(const struct node *n, const struct peer *p,
                       const struct raft_msg *msg)
{
    if (msg->type == RAFT_MSG_APPEND_REPLY) {
        return ping_control_takes_small(n, p);
    }
    return ping_has_control(p) &&
           (msg->type == RAFT_MSG_HEARTBEAT || msg->type == RAFT_MSG_HEARTBEAT_REPLY ||
            msg->type == RAFT_MSG_PRE_VOTE || msg->type == RAFT_MSG_PRE_VOTE_REPLY ||
            msg->type == RAFT_MSG_VOTE || msg->type == RAFT_MSG_VOTE_REPLY ||
            msg->type == RAFT_MSG_TIMEOUT_NOW);
}

/* Appends a message whose entries or chunk take `bytes`. */
static void msg_append(struct node *n, struct peer *p, const struct peer_raft *m,
                       size_t bytes)
{
    struct peer_output *out = is_control(n, p, &m->msg) ? &p->control_out : &p->out;
    size_t need = RAFT_HEAD_BYTES + RAFT_MSG_BYTES + bytes;

    if (out->msgs_count >= step_size(KV_PEER_MSGS_MAX) ||
        out->entries_count + m->msg.entries_count > KV_PEER_ENTRIES_MAX ||
        out->msgs.len + need > KV_PEER_BODY_BYTES_MAX) {
        raft_frame_close(n, p, out);
    }
    peer_raft_encode(&out->msgs, m);
    out->msgs_count++;
    out->entries_count += m->msg.entries_count;
}

static void append_send(struct node *n, struct peer *p, struct group *g,
                        struct peer_raft *m)
{
    struct kv_bytes records[RAFT_ENTRIES_MAX];
    uint32_t want = KV_MIN(m->msg.entries_count, (uint32_t)RAFT_ENTRIES_MAX);
    uint32_t have = group_records(g, m->msg.prev.index, want, records);
    size_t bytes = 0;
    uint32_t i;

    KV_ASSERT(have <= want);
    for (i = 0; i < have && bytes + records[i].len + 16 <= KV_PEER_BODY_BYTES_MAX / 2;
         i++) {
        bytes += records[i].len + 16;
    }
    if (i == 0) {
        n->peers->stats.messages_dropped++;
        return;
    }
    m->msg.entries_count = i;
    m->records = records;
    msg_append(n, p, m, bytes);
    m->records = NULL;
}

static void snapshot_send(struct node *n, struct peer *p, struct group *g,
                          struct peer_raft *m)
{
    uint8_t *data;

    if (m->msg.chunk.len > KV_SNAPSHOT_CHUNK_BYTES_MAX) {
        n->peers->stats.messages_dropped++;
        return;
    }
    data = arena_alloc(&n->peers->arena_out, KV_MAX(m->msg.chunk.len, 1u));
    if (data == NULL || group_chunk(g, &m->msg.chunk, data) != 0) {
        n->peers->stats.messages_dropped++;
    } else {
        m->msg.chunk.data = kv_bytes(data, m->msg.chunk.len);
        p->probes.had_snapshot = true;
        msg_append(n, p, m, m->msg.chunk.len);
    }
    arena_reset(&n->peers->arena_out);
}

#ifdef KV_FAILPOINTS
static void send_reach(const struct raft_msg *msg)
{
    static const enum failpoint points[RAFT_MSG_TYPES_COUNT] = {
        [RAFT_MSG_PRE_VOTE] = FAILPOINT_AT_send_pre_vote,
        [RAFT_MSG_PRE_VOTE_REPLY] = FAILPOINT_AT_send_pre_vote_reply,
        [RAFT_MSG_VOTE] = FAILPOINT_AT_send_vote,
        [RAFT_MSG_VOTE_REPLY] = FAILPOINT_AT_send_vote_reply,
        [RAFT_MSG_APPEND] = FAILPOINT_AT_send_append,
        [RAFT_MSG_APPEND_REPLY] = FAILPOINT_AT_send_append_reply,
        [RAFT_MSG_HEARTBEAT] = FAILPOINT_AT_send_heartbeat,
        [RAFT_MSG_HEARTBEAT_REPLY] = FAILPOINT_AT_send_heartbeat_reply,
        [RAFT_MSG_SNAPSHOT] = FAILPOINT_AT_send_snapshot,
        [RAFT_MSG_SNAPSHOT_REPLY] = FAILPOINT_AT_send_snapshot_reply,
        [RAFT_MSG_TIMEOUT_NOW] = FAILPOINT_AT_send_timeout_now,
        [RAFT_MSG_PULL] = FAILPOINT_AT_send_append_reply,
        [RAFT_MSG_PULL_REPLY] = FAILPOINT_AT_send_append,
    };

    (void)failpoint_hit(points[msg->type]);
}
#else
#define send_reach(msg) ((void)0)
#endif

void peers_send_raft(struct node *n, struct group *g, const struct raft_msg *msg)
{
    group_id id = group_id_get(g);
    struct peer *p = peers_find(n->peers, node_of_replica(n, id, msg->to));
    struct peer_raft m = {.group = id, .msg = *msg};

    if (p == NULL || p->link == NULL || p->link->state != LINK_UP ||
        is_too_much(n, p, msg)) {
        n->peers->stats.messages_dropped++;
        return;
    }
    send_reach(msg);
    if (msg->entries_count > 0) {
        append_send(n, p, g, &m);
    } else if (msg->type == RAFT_MSG_SNAPSHOT) {
        snapshot_send(n, p, g, &m);
    } else {
        msg_append(n, p, &m, 0);
    }
}

/* ---- in ---- */

int raft_take(struct node *n, struct peer *p, struct kv_bytes body)
{
    struct peers *ps = n->peers;
    struct peer_raft *msgs;
    uint32_t count, i;
    int rc;

    if (serving_forbids(n, SERVING_RAFT)) {
        return 0; /* Nothing is voted for or acked before the cluster is formed. */
    }
    rc = peer_raft_decode(&ps->decoder, body, &ps->arena, &msgs, &count);
    if (rc != 0) {
        return rc;
    }
    for (i = 0; i < count && n->phase != NODE_HALTED; i++) {
        const struct peer_raft *m = &msgs[i];
        struct group *g = node_group(n, m->group);

        /* A group that is not open here, yet or any more: as if lost. */
        if (g == NULL || node_of_replica(n, m->group, m->msg.from) != p->node ||
            m->msg.to != node_own_replica(n, m->group)) {
            ps->stats.messages_strange++;
            continue;
        }
        ps->stats.messages_in++;
        p->probes.had_snapshot |= m->msg.type == RAFT_MSG_SNAPSHOT;
        if (!generation_admit(n, m->group, &m->msg)) {
            continue; /* The leader sends it again. */
        }
        node_group_touch(n, m->group);
        group_on_message(g, &m->msg);
    }
    return 0;
}
