/* raft/replication.c - appends, sends, counts; heartbeats and check-quorum. */
#include "raft/replication.h"

#include "common/base/err.h"
#include "raft/election.h"
#include "raft/read.h"
#include "raft/snapshot.h"
#include "raft/state.h"
#include "raft/transfer.h"
#include "raft/update.h"

/* ---- peers ---- */

struct raft_progress *raft_replication_find(struct raft *r, raft_id id)
{
    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].id == id) {
            return &r->peers[i];
        }
    }
    return NULL;
}

/* A stretch of flight_items that no peer in [0, count) uses. */
static struct raft_flight_item *spare_flight(const struct raft *r,
                                             const struct raft_progress *used,
                                             uint32_t count)
{
    for (uint32_t i = 0; i < RAFT_REPLICAS_MAX; i++) {
        struct raft_flight_item *items =
            r->flight_items + (size_t)i * r->o.flight_messages_max;
        bool taken = false;

        for (uint32_t k = 0; k < count; k++) {
            taken = taken || used[k].flight.items == items;
        }
        if (!taken) {
            return items;
        }
    }
    KV_UNREACHABLE();
}

void raft_replication_sync_peers(struct raft *r)
{
    const struct raft_config *c = &r->configs.now;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (raft_quorum_member(c, r->peers[i].id)) {
            r->peers[kept++] = r->peers[i];
        }
    }
    r->peers_count = kept;
    for (uint32_t i = 0; i < c->voters_count + c->voters_old_count + c->learners_count;
         i++) {
        uint32_t old_end = c->voters_count + c->voters_old_count;
        raft_id id = i < c->voters_count ? c->voters[i]
                     : i < old_end       ? c->voters_old[i - c->voters_count]
                                         : c->learners[i - old_end];

        if (id == r->o.id || raft_replication_find(r, id) != NULL) {
            continue;
        }
        KV_ASSERT(r->peers_count < RAFT_REPLICAS_MAX);
        raft_progress_init(&r->peers[r->peers_count], id, r->log.last.index + 1,
                           spare_flight(r, r->peers, r->peers_count),
                           r->o.flight_messages_max);
        r->peers_count++;
    }
}

/* ---- a term as leader ---- */

/* Heartbeats of all groups of a node happen at the same multiples. */
static uint64_t next_heartbeat_ms(const struct raft *r)
{
    return (r->now_ms / r->o.heartbeat_ms + 1) * r->o.heartbeat_ms;
}

void raft_replication_start(struct raft *r)
{
    KV_ASSERT(raft_leads(r));
    KV_ASSERT(r->reads_waiting_count == 0);
    r->term_begin = r->log.last.index + 1;
    r->led_since_ms = r->now_ms;
    r->heartbeat_at_ms = next_heartbeat_ms(r);
    r->check_quorum_at_ms = r->now_ms + r->o.election_timeout_ms;
    r->round++;
    r->read_all_at_ms = 0;
    r->read_trip_ms = 0;
    r->read_late_round = 0;
    r->snapshot_wanted_from_ms = 0;
    raft_replication_sync_peers(r); /* raft_replication_stop() has left none. */
    if (r->configs.now_index == 0) {
        /* The group's first entry is its initial configuration, in place of the no-op:
         * a replica that joins later finds all voters in the log. */
        raft_config_append(r, &r->configs.now);
    } else {
        raft_replication_append(r, RAFT_ENTRY_NOOP, kv_bytes(NULL, 0));
    }
}

void raft_replication_stop(struct raft *r)
{
    r->peers_count = 0;
    r->fresh.own = (struct raft_echo){0};
    r->transfer_to = 0;
    r->outgoing_ready = false;
    r->snapshot_wanted = false;
    r->snapshot_least = 0;
}

/* ---- appending ---- */

void raft_replication_append(struct raft *r, enum raft_entry_type type,
                             struct kv_bytes payload)
{
    struct raft_entry entry = {
        .pos = {.index = r->log.last.index + 1, .term = r->term},
        .type = (uint8_t)type,
        /* Never back along the log. */
        .time_ms = KV_MAX(r->log.last_time_ms, r->time_ms),
        .payload = payload,
    };

    KV_ASSERT(raft_leads(r));
    entry.hash = raft_entry_hash(r->log.last_hash, &entry);
    raft_update_entry(r, &entry);
}

int raft_replication_propose(struct raft *r, const struct raft_proposal *items,
                             uint32_t count)
{
    raft_index uncommitted = r->log.last.index - r->commit;

    if (!raft_leads(r) || r->transfer_to != 0) {
        return KV_ENOTLEADER;
    }
    if (count == 0 || count > RAFT_PROPOSALS_MAX) {
        return KV_EINVAL;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (items[i].payload.len > RAFT_RECORD_PAYLOAD_MAX) {
            return KV_EINVAL;
        }
    }
    /* The window bounds what is not durable here, and what is not committed. */
    if (raft_update_entry_room(r) < count + RAFT_WINDOW_SLACK ||
        uncommitted + count + RAFT_WINDOW_SLACK > r->log.window) {
        return KV_EBUSY;
    }
    for (uint32_t i = 0; i < count; i++) {
        raft_replication_append(r, RAFT_ENTRY_COMMAND, items[i].payload);
    }
    return 0;
}

/* ---- commit ---- */

/* What `id` holds durably, as far as it counts. */
static uint64_t held_by(const void *ctx, raft_id id)
{
    const struct raft *r = ctx;

    if (id == r->o.id) {
        /* Not before our own disk has it. */
        return r->log.last_durable;
    }
    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].id == id) {
            return r->peers[i].amnesiac ? 0 : r->peers[i].match;
        }
    }
    return 0;
}

/* The same for W: who is gone holds nothing up. No reader can ask it either, so that R
 * of the others still meet each write. */
static uint64_t held_or_gone(const void *ctx, raft_id id)
{
    const struct raft *r = ctx;

    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].id == id && r->peers[i].is_gone) {
            return r->log.last.index;
        }
    }
    return held_by(r, id);
}

int raft_replication_peer_gone(struct raft *r, raft_id id)
{
    if (!raft_leads(r)) {
        return KV_ENOTLEADER;
    }
    for (uint32_t i = 0; i < r->peers_count; i++) {
        r->peers[i].is_gone = r->peers[i].is_gone || r->peers[i].id == id;
    }
    return 0;
}

/* What W replicas hold. */
static raft_index written(const struct raft *r)
{
    const struct raft_config *c = &r->configs.now;

    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].is_gone) {
            return KV_MIN(raft_quorum_written(c, held_or_gone, r),
                          raft_quorum_majority(c, held_by, r));
        }
    }
    return raft_quorum_written(c, held_by, r);
}

void raft_replication_commit(struct raft *r)
{
    raft_index agreed = written(r);

    KV_ASSERT(raft_leads(r));
    KV_ASSERT(agreed <= r->log.last.index);
    /* §5.4.2, Figure 8: only entries of our own term are committed by counting. */
    if (agreed >= r->term_begin && agreed > r->commit) {
        r->commit = agreed;
    }
}

/* ---- sending ---- */

/* A message without room on the link may be sent all the same (struct raft_links). It
 * is kept short, because everything else for that peer waits behind it. */
static uint64_t batch_bytes_max(const struct raft *r, raft_id to)
{
    const struct raft_links *links = &r->o.links;
    uint64_t room = links->room == NULL ? UINT64_MAX : links->room(links->ctx, to);

    return KV_MIN(KV_MAX(room, (uint64_t)RAFT_NO_ROOM_BYTES), r->o.append_bytes_max);
}

int raft_replication_batch(const struct raft *r, raft_id to, raft_index next,
                           uint32_t *out_count, uint32_t *out_bytes)
{
    uint64_t bytes_max = KV_MIN((uint32_t)RAFT_NO_ROOM_BYTES, r->o.append_bytes_max);
    uint64_t bytes = 0;
    uint32_t count = 0;

    while (count < r->o.append_entries_max && next + count <= r->log.last.index) {
        struct raft_meta meta;
        int rc = raft_log_meta(&r->log, next + count, &meta);

        if (rc != 0) {
            return rc;
        }
        if (bytes <= bytes_max && bytes + meta.payload_bytes > bytes_max) {
            bytes_max = batch_bytes_max(r, to); /* Most batches need not ask. */
        }
        if (count > 0 && bytes + meta.payload_bytes > bytes_max) {
            break;
        }
        bytes += meta.payload_bytes;
        count++;
    }
    *out_count = count;
    *out_bytes = (uint32_t)KV_MIN(bytes, UINT32_MAX);
    return 0;
}

/* Sends one AppendEntries from p->next on, possibly without entries. Returns false
 * when nothing was sent: no room, an entry is damaged or not ready, or the peer needs a
 * snapshot. */
static bool send_append(struct raft *r, struct raft_progress *p)
{
    struct raft_meta prev;
    uint32_t count = 0;
    uint32_t bytes = 0;
    struct raft_msg *m;
    int rc;

    if (r->log.reader.is_ready != NULL && p->next > r->log.base.pos.index &&
        !r->log.reader.is_ready(r->log.reader.ctx, p->next)) {
        return false;
    }
    rc = raft_log_meta(&r->log, p->next - 1, &prev);
    if (rc == 0 && !p->check_due) {
        rc = raft_replication_batch(r, p->id, p->next, &count, &bytes);
    }
    if (rc == KV_ECOMPACTED) {
        raft_progress_snapshot(p, r->now_ms);
        return false;
    }
    if (rc != 0) {
        raft_update_defer(r, rc);
        return false;
    }
    m = raft_update_message(r, RAFT_MSG_APPEND, p->id);
    if (m == NULL) {
        return false;
    }
    m->prev = prev.pos;
    m->prev_hash = prev.hash;
    m->commit = r->commit;
    m->round = r->round;
    m->entries_count = count;
    p->commit_sent = r->commit;
    p->check_due = false;
    if (p->state == RAFT_PROGRESS_REPLICATE && count > 0) {
        raft_progress_sent(p, p->next + count - 1, bytes, r->now_ms);
    }
    return true;
}

uint64_t raft_replication_window(const struct raft *r, raft_id to, uint64_t in_flight,
                                 uint64_t limit)
{
    const struct raft_links *links = &r->o.links;

    if (links->room == NULL || in_flight >= limit) {
        return limit;
    }
    return KV_MAX(in_flight + KV_MIN(links->room(links->ctx, to), limit - in_flight),
                  (uint64_t)1);
}

/* True if a message is due only to tell the peer what it may apply, so that its reads
 * need not wait for a heartbeat. */
static bool needs_commit_notice(const struct raft *r, const struct raft_progress *p)
{
    const struct raft_links *links = &r->o.links;

    return p->state == RAFT_PROGRESS_REPLICATE && p->next > r->log.last.index &&
           p->commit_sent < r->commit &&
           (links->commit_wanted == NULL ||
            p->commit_sent < links->commit_wanted(links->ctx, p->id));
}

static void flush_peer(struct raft *r, struct raft_progress *p)
{
    if (p->state == RAFT_PROGRESS_PROBE && !p->probe_sent) {
        p->probe_sent = send_append(r, p);
        p->moved_ms = r->now_ms;
    }
    if (p->state == RAFT_PROGRESS_REPLICATE && p->check_due) {
        (void)send_append(r, p);
        p->moved_ms = r->now_ms;
    }
    if (p->state == RAFT_PROGRESS_REPLICATE && p->next <= r->log.last.index) {
        uint64_t window =
            raft_replication_window(r, p->id, p->flight.bytes, r->flight_bytes_max);

        while (p->next <= r->log.last.index && !raft_progress_full(p, window) &&
               send_append(r, p)) {
        }
    }
    if (needs_commit_notice(r, p)) {
        (void)send_append(r, p);
    }
    if (p->state == RAFT_PROGRESS_SNAPSHOT) {
        raft_snapshot_send(r, p);
    }
}

void raft_replication_flush(struct raft *r)
{
    KV_ASSERT(raft_leads(r));
    r->snapshot_wanted = false;
    r->snapshot_least = 0;
    for (uint32_t i = 0; i < r->peers_count; i++) {
        flush_peer(r, &r->peers[i]);
    }
}

/* ---- rounds and timers ---- */

void raft_replication_round(struct raft *r, bool voters_only, raft_id only)
{
    KV_ASSERT(raft_leads(r));
    r->round++; /* Never used twice. */
    raft_fresh_round(r);
    for (uint32_t i = 0; i < r->peers_count; i++) {
        struct raft_progress *p = &r->peers[i];
        struct raft_msg *m;

        if ((voters_only && !raft_quorum_votes(&r->configs.now, p->id)) ||
            (only != 0 && p->id != only)) {
            continue;
        }
        m = raft_update_message(r, RAFT_MSG_HEARTBEAT, p->id);
        if (m == NULL) {
            return;
        }
        /* No further than what this peer is known to hold: it proves nothing. */
        m->commit = KV_MIN(p->match, r->commit);
        m->round = r->round;
        m->stamp = p->echo.stamp;
        m->fresh = p->echo.index;
        p->commit_sent = KV_MAX(p->commit_sent, m->commit);
    }
}

/* When `id` gave its last sign of life, as far as it counts. */
static uint64_t alive_at(const void *ctx, raft_id id)
{
    const struct raft *r = ctx;

    if (id == r->o.id) {
        return r->now_ms;
    }
    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].id == id) {
            return r->peers[i].amnesiac
                       ? 0
                       : KV_MAX(r->peers[i].active_ms, r->led_since_ms);
        }
    }
    return 0;
}

/* Returns false when the quorum was not heard within an election timeout. */
static bool check_quorum(struct raft *r)
{
    uint64_t heard_ms = raft_quorum_majority(&r->configs.now, alive_at, r);

    if (heard_ms + r->o.election_timeout_ms <= r->now_ms) {
        return false;
    }
    r->check_quorum_at_ms = heard_ms + r->o.election_timeout_ms;
    return true;
}

/* Is W out of reach only because a peer forgot what it had acked in this term? Its acks
 * count again in the next one; without that nothing would be committed any more. */
static bool needs_new_term(const struct raft *r)
{
    uint64_t heard_ms = raft_quorum_written(&r->configs.now, alive_at, r);

    for (uint32_t i = 0; i < r->peers_count; i++) {
        if (r->peers[i].amnesiac &&
            r->now_ms - r->peers[i].active_ms < r->o.election_timeout_ms) {
            return heard_ms + r->o.election_timeout_ms <= r->now_ms;
        }
    }
    return false;
}

void raft_replication_tick(struct raft *r)
{
    KV_ASSERT(raft_leads(r));
    if (r->now_ms >= r->check_quorum_at_ms) {
        if (!check_quorum(r)) {
            raft_election_follow(r, r->term, 0);
            return;
        }
        if (needs_new_term(r) && raft_transfer_start(r, 0) != 0) {
            /* No follower is fit yet. */
            r->check_quorum_at_ms = r->now_ms + r->o.heartbeat_ms;
        }
    }
    raft_transfer_tick(r);
    if (r->now_ms >= r->heartbeat_at_ms) {
        r->heartbeat_at_ms = next_heartbeat_ms(r);
        raft_read_round(r, false);
        raft_snapshot_tick(r);
    }
    raft_read_tick(r);
}

uint64_t raft_replication_deadline(const struct raft *r)
{
    uint64_t at_ms = KV_MIN(r->heartbeat_at_ms, r->check_quorum_at_ms);

    if (r->read_all_at_ms != 0) {
        at_ms = KV_MIN(at_ms, r->read_all_at_ms);
    }
    return r->transfer_to != 0 ? KV_MIN(at_ms, r->transfer_until_ms) : at_ms;
}
