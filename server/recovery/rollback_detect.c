/* server/recovery/rollback_detect.c - stores the data directory's location and the
 * peers' start numbers. */
#include "server/recovery/rollback_detect.h"

#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/desired_config.h"
#include "server/recovery/generation_store.h"
#include "server/recovery/revision_jump.h"
#include "server/recovery/rollback_rule.h"
#include "server/cluster/status_broadcast.h"
#include "server/peer/peers.h"
#include "server/request/subrequest.h"

enum {
    ROLLBACK_POLL_MS = 100,      /* Poll interval during a suspected rollback. */
    ROLLBACK_LOG_MS = 10 * 1000, /* Between log lines about the wait. */
    META_READ_MS = 2000,         /* The deadline of a read of `meta`. */
    NOTE_RETRY_MS = 1000,        /* After a full disk. */
    NOTE_VERSION = 1,
    NOTE_HEADER_BYTES = 12, /* u8 version, u8 flags, u64 place, u16 count. */
    NOTE_START_BYTES = 12,  /* Per peer: u32 replica id in `meta`, u64 nonce. */
    NOTE_BYTES_MAX = NOTE_HEADER_BYTES + NOTE_START_BYTES * STORE_NODES_MAX,
    TRUSTED_STARTS = 4096, /* Start numbers that --trusted skips. */
};

/* Older releases suspect a rollback if any of these flags is set. */
enum {
    NOTE_SUSPECTED = 1,
    NOTE_CERTAIN = 2, /* A revision jump is owed. */
    NOTE_TRUSTED = 4, /* In place of NOTE_SUSPECTED. */
};

static const char note_name[] = "folder";
/* A u64 that is added to the start number; absent until the first --trusted. */
static const char skip_note_name[] = "starts";

struct rollback_detect {
    bool is_suspected, is_trusted;
    enum rollback_claim claim;
    bool dirty;           /* The note must be written. */
    bool saving;          /* The note is being written. */
    uint64_t save_ms;     /* Earliest retry after a full disk. */
    uint64_t log_ms;      /* Time of the next log line about the wait. */
    bool rollback_stored; /* The durable note records the suspicion. */
    struct meta_read {
        bool is_pending, is_done;
        uint64_t rev;
        uint64_t end_ms; /* When the last attempt ended. */
    } read;              /* See rollback_rule.h. */
    uint32_t starts_count;
    struct dir_start {
        raft_id replica; /* In `meta`; changes when the node's disk is replaced. */
        uint64_t nonce;
    } starts[STORE_NODES_MAX];
    uint8_t note[NOTE_BYTES_MAX];
    struct disk_job job;
};

/* ---- the note ---- */

static void note_done(struct node *n, struct disk_job *job)
{
    struct rollback_detect *f = n->rollback_detect;

    f->saving = false;
    f->rollback_stored =
        job->result == 0 && (f->note[1] & (NOTE_SUSPECTED | NOTE_TRUSTED)) != 0;
    if (f->rollback_stored) {
        peers_rollback_stored(n);
    }
    if (job->result == KV_ENOSPACE) {
        f->dirty = true;
        f->save_ms = n->now_ms + NOTE_RETRY_MS;
    } else if (job->result != 0) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    }
}

static struct kv_bytes note_encode(struct store *s, struct rollback_detect *f)
{
    uint8_t flags = 0;

    if (f->is_trusted) {
        flags = NOTE_TRUSTED;
    } else if (f->is_suspected) {
        flags = NOTE_SUSPECTED;
    }
    if (f->claim == ROLLBACK_CERTAIN) {
        flags |= NOTE_CERTAIN;
    }
    f->note[0] = NOTE_VERSION;
    f->note[1] = flags;
    kv_put_u64le(f->note + 2, s->ops->place(s));
    kv_put_u16le(f->note + 10, (uint16_t)f->starts_count);
    for (uint32_t i = 0; i < f->starts_count; i++) {
        uint8_t *at = f->note + NOTE_HEADER_BYTES + i * NOTE_START_BYTES;

        kv_put_u32le(at, f->starts[i].replica);
        kv_put_u64le(at + 4, f->starts[i].nonce);
    }
    return kv_bytes(f->note, NOTE_HEADER_BYTES + f->starts_count * NOTE_START_BYTES);
}

static void note_write(struct node *n)
{
    struct rollback_detect *f = n->rollback_detect;

    f->dirty = false;
    f->saving = true;
    f->job = disk_note_job(n->store, note_name, note_encode(n->store, f), note_done);
    disk_submit(n->disk, &f->job);
}

/* Loads the note and compares the location. A data directory without a note is trusted:
 * it is new, or was written by an older kvd. That does not hold if a damaged state may
 * have taken the note with it. */
static void note_read(struct store *s, struct rollback_detect *f)
{
    const struct store_ops *ops = s->ops;
    size_t bytes = 0;
    int rc = ops->note_load(s, note_name, f->note, NOTE_BYTES_MAX, &bytes);
    uint32_t starts =
        rc == 0 && bytes >= NOTE_HEADER_BYTES ? kv_get_u16le(f->note + 10) : 0;
    bool is_valid = rc == 0 && f->note[0] == NOTE_VERSION &&
                    bytes == NOTE_HEADER_BYTES + starts * NOTE_START_BYTES;
    bool is_same = is_valid && kv_get_u64le(f->note + 2) == ops->place(s);
    uint8_t flags = is_valid ? f->note[1] : 0;

    for (; is_valid && f->starts_count < starts; f->starts_count++) {
        const uint8_t *at =
            f->note + NOTE_HEADER_BYTES + f->starts_count * NOTE_START_BYTES;

        f->starts[f->starts_count] =
            (struct dir_start){kv_get_u32le(at), kv_get_u64le(at + 4)};
    }
    if (rc == KV_ENOTFOUND) {
        f->is_suspected = store_rebuild_get(s).notes_are_lost;
    } else {
        f->is_suspected = !is_same || (flags & NOTE_SUSPECTED) != 0;
    }
    if ((flags & NOTE_CERTAIN) != 0) {
        f->claim = ROLLBACK_CERTAIN;
    } else {
        f->claim = f->is_suspected ? ROLLBACK_SUSPECTED : ROLLBACK_NONE;
    }
    f->is_trusted = is_same && (flags & NOTE_TRUSTED) != 0;
    f->is_suspected = f->is_suspected || f->is_trusted;
    f->dirty = !is_same;
    f->rollback_stored = f->is_suspected && is_same;
}

static void claim_set(struct node *n, struct rollback_detect *f,
                      enum rollback_claim claim)
{
    f->claim = claim;
    revision_jump_claim(n, n->config.id, n->boot_nonce, claim);
}

int rollback_detect_new(struct node *n, struct rollback_detect **out)
{
    struct rollback_detect *f = kv_mem_zalloc(sizeof *f);

    if (f == NULL) {
        return KV_ENOMEM;
    }
    note_read(n->store, f);
    if (f->is_suspected && !f->is_trusted) {
        node_log(
            n, LOG_WARN,
            "node=%u data=copied text=\"%s; this node cannot vote until it has reached "
            "all other nodes\" next=\"start all other nodes; if one is lost, run "
            "kvctl check\"",
            n->config.id,
            f->claim == ROLLBACK_CERTAIN
                ? "the data directory was restored or cloned"
                : "suspected rollback: the data directory was copied or restored, or "
                  "changed by chmod, chown or relabeling without a clean stop");
    }
    claim_set(n, f, f->claim);
    *out = f;
    return 0;
}

bool rollback_detect_would_suspect(struct store *s)
{
    struct rollback_detect f = {0};

    note_read(s, &f);
    return f.is_suspected && !f.is_trusted;
}

int rollback_detect_declare(struct store *s, uint64_t ticket)
{
    struct rollback_detect f = {0};
    int rc;

    note_read(s, &f);
    f.is_suspected = true;
    f.is_trusted = false;
    f.claim = ROLLBACK_CERTAIN;
    rc = s->ops->note_save(s, note_name, note_encode(s, &f));
    if (rc != 0) {
        return rc;
    }
    return generation_store_hold(s, GENERATION_RESTORED, ticket);
}

static uint64_t starts_skipped(struct store *s)
{
    uint8_t note[8] = {0};
    size_t bytes;

    if (s->ops->note_load(s, skip_note_name, note, sizeof note, &bytes) != 0) {
        return 0;
    }
    return kv_get_u64le(note);
}

/* The next start must look newer to the peers than the starts since the copy. They then
 * detect later rollbacks as usual, including one to this very state. */
int rollback_detect_trust(struct store *s)
{
    struct rollback_detect f = {0};
    uint8_t skipped[8];
    int rc;

    kv_put_u64le(skipped, starts_skipped(s) + TRUSTED_STARTS);
    rc = s->ops->note_save(s, skip_note_name, kv_bytes(skipped, sizeof skipped));
    if (rc != 0) {
        return rc;
    }
    note_read(s, &f);
    f.is_trusted = true;
    return s->ops->note_save(s, note_name, note_encode(s, &f));
}

void rollback_detect_free(struct rollback_detect *f)
{
    kv_mem_free(f);
}

/* ---- start numbers ---- */

uint64_t rollback_detect_nonce(const struct node *n, uint64_t random_bits)
{
    return (n->identity.boots + starts_skipped(n->store)) << ROLLBACK_START_SHIFT |
           (random_bits >> (64 - ROLLBACK_START_SHIFT)) | 1;
}

static struct dir_start *start_of(struct node *n, uint32_t node)
{
    raft_id replica = node_replica_on(n, NODE_META_GROUP, node);
    struct rollback_detect *f = n->rollback_detect;

    for (uint32_t i = 0; i < f->starts_count; i++) {
        if (f->starts[i].replica == replica) {
            return &f->starts[i];
        }
    }
    for (uint32_t i = 0; i < f->starts_count && f->starts_count == STORE_NODES_MAX;
         i++) {
        if (node_of_replica(n, NODE_META_GROUP, f->starts[i].replica) == 0) {
            f->starts[i] = f->starts[--f->starts_count]; /* A replaced disk. */
        }
    }
    KV_ASSERT(f->starts_count < STORE_NODES_MAX);
    f->starts[f->starts_count] = (struct dir_start){.replica = replica};
    return &f->starts[f->starts_count++];
}

bool rollback_detect_start_seen(struct node *n, uint32_t node, uint64_t nonce)
{
    struct dir_start *s;

    if ((n->config.join != 0 && !n->map_known) || bootstrap_is_blank(n)) {
        return true; /* Only the map identifies that node's data directory. */
    }
    s = start_of(n, node);
    if (nonce == s->nonce) {
        return true;
    }
    if (nonce >> ROLLBACK_START_SHIFT <= s->nonce >> ROLLBACK_START_SHIFT) {
        return false;
    }
    s->nonce = nonce;
    n->rollback_detect->dirty = true;
    return true;
}

void rollback_detect_start_known(struct node *n, uint32_t node, uint64_t nonce)
{
    struct dir_start *s = start_of(n, node);

    n->rollback_detect->dirty = n->rollback_detect->dirty || s->nonce != nonce;
    s->nonce = nonce;
}

void rollback_detect_is_older(struct node *n)
{
    struct rollback_detect *f = n->rollback_detect;

    if (f->rollback_stored) {
        peers_rollback_stored(n);
        return;
    }
    if (f->is_suspected) {
        return; /* The note is being written. */
    }
    f->is_suspected = true;
    f->read.is_done = false;
    f->dirty = true;
    f->is_trusted = false;
    claim_set(n, f, KV_MAX(f->claim, ROLLBACK_SUSPECTED));
    rollback_detect_review(n);
    node_log(
        n, LOG_WARN,
        "node=%u data=older text=\"the data directory was rolled back: other nodes "
        "have seen a later start of this node; it cannot vote until it has reached all "
        "other nodes\"",
        n->config.id);
    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            node_group_touch(n, id);
            group_suspect_rollback(n->groups[id]);
        }
    }
}

bool rollback_detect_is_stored(const struct node *n)
{
    return n->rollback_detect->rollback_stored;
}

/* ---- ending the suspicion ---- */

bool rollback_detect_is_trusted(const struct node *n)
{
    return n->rollback_detect->is_trusted;
}

void rollback_detect_end(struct node *n)
{
    if (!n->rollback_detect->is_suspected) {
        return;
    }
    n->rollback_detect->is_suspected = n->rollback_detect->is_trusted = false;
    n->rollback_detect->dirty = true;
    node_log(n, LOG_INFO,
             "node=%u data=whole text=\"this node has caught up with the others and "
             "can vote again\"",
             n->config.id);
}

int rollback_detect_claim_jump(struct node *n)
{
    struct rollback_detect *f = n->rollback_detect;

    f->dirty = f->dirty || f->claim != ROLLBACK_CERTAIN;
    claim_set(n, f, ROLLBACK_CERTAIN);
    if (n->now_ms < f->save_ms) {
        return KV_ENOSPACE; /* The last write found the disk full. */
    }
    return f->dirty || f->saving ? KV_EAGAIN : 0;
}

void rollback_detect_generation_entered(struct node *n)
{
    n->rollback_detect->read.is_done = false; /* Its revisions may be lower. */
    n->rollback_detect->starts_count = 0;
    n->rollback_detect->dirty = true;
}

static void meta_read_done(struct node *n, void *owner, const struct rpc_reply *reply)
{
    struct meta_read *read = owner;

    *read = (struct meta_read){
        .is_done = reply->error == 0, .rev = reply->at.rev, .end_ms = n->now_ms};
}

/* Reads the user table for its revision of `meta`. Every release answers that read, at
 * any feature level and in a closed cluster. */
static void meta_read_ensure(struct node *n, struct meta_read *read)
{
    struct rpc_request q;

    if (read->is_done || read->is_pending || n->phase != NODE_RUNNING ||
        n->now_ms < read->end_ms + ROLLBACK_POLL_MS) {
        return;
    }
    read->is_pending = true;
    rpc_request_init(&q, RPC_USER_FETCH, 0);
    subrequest_group(n, NODE_META_GROUP, &q,
                     n->now_ms + node_timeout_ms(n, META_READ_MS, 3), meta_read_done,
                     read);
}

/* Fills in the report of this node's replica of `meta`, or else that of the leader. */
static void meta_report_get(const struct node *n, struct rollback_view *io)
{
    const struct group *meta = node_group(n, NODE_META_GROUP);
    struct peer_status_group status;

    if (meta != NULL) {
        io->reported_rev = group_rev(meta);
        io->reported_epoch = group_map_epoch(meta);
    } else if (status_broadcast_of_group(n, NODE_META_GROUP, &status)) {
        io->reported_rev = status.rev;
        io->reported_epoch = status_broadcast_epoch(n, NODE_META_GROUP);
    }
}

static bool group_is_settled(const struct node *n, group_id id)
{
    struct rollback_group group = {.is_open = node_group(n, id) != NULL};

    if (group.is_open) {
        struct raft_status status;

        group_raft_status(n->groups[id], &status);
        group.is_suspected = status.doubtful;
    } else if (id != NODE_META_GROUP && map_group_find(&n->map, (uint16_t)id) == NULL) {
        return true; /* A retired group never returns. */
    } else {
        struct peer_status_group status;

        (void)status_broadcast_of_group(n, id, &status);
        group.is_reported = status_broadcast_epoch(n, id) != 0;
        /* A status does not name the old voters of a joint configuration. */
        group.may_vote = (status.flags & PEER_STATUS_JOINT) != 0 ||
                         members_list_has(status.voters, status.voters_count,
                                          node_own_replica(n, id));
    }
    return rollback_group_is_settled(&group);
}

static struct rollback_view view_of(const struct node *n)
{
    const struct rollback_detect *f = n->rollback_detect;
    uint32_t groups_end = KV_MAX(n->groups_end, map_last_group(&n->map) + 1);
    struct rollback_view view = {.is_stored = f->rollback_stored,
                                 .has_read = f->read.is_done,
                                 .read_rev = f->read.rev,
                                 .epoch = n->map.epoch};

    meta_report_get(n, &view);
    for (group_id id = 0; id < groups_end; id++) {
        if (!group_is_settled(n, id)) {
            view.unsettled_count++;
        }
    }
    return view;
}

/* Logs what the node is waiting for: nodes that are down, or groups. */
static void waiting_log(struct node *n, uint32_t groups)
{
    char down[160] = "";
    int used = 0;

    for (uint32_t i = 0; i < n->nodes_end; i++) {
        uint32_t id = n->nodes[i].id;

        if (id != 0 && id != n->config.id && !peers_is_up(n, id) &&
            (size_t)used < sizeof down) {
            used += snprintf(down + used, sizeof down - (size_t)used, " %u", id);
        }
    }
    node_log(
        n, LOG_WARN,
        "node=%u data=copied groups=%u down=\"%s\" next=\"%s; if a node is permanently "
        "lost, see docs/recovery.md\"",
        n->config.id, groups, used == 0 ? "" : down + 1,
        used == 0 ? "check the logs of the other nodes for halted or damaged groups"
                  : "start the nodes that are down");
}

void rollback_detect_review(struct node *n)
{
    struct rollback_detect *f = n->rollback_detect;

    if (f->claim == ROLLBACK_SUSPECTED && revision_jump_review(n) == ROLLBACK_CERTAIN) {
        claim_set(n, f, ROLLBACK_CERTAIN);
        f->dirty = true;
        peers_rollback_stored(n);
    }
}

static void suspicion_update(struct node *n, struct rollback_detect *f)
{
    struct rollback_view view;
    enum rollback_wait wait;

    meta_read_ensure(n, &f->read);
    view = view_of(n);
    wait = rollback_wait_decide(&view);
    if (wait == ROLLBACK_WAIT_NONE) {
        rollback_detect_end(n);
    } else if (wait != ROLLBACK_WAIT_NOTE && n->now_ms >= f->log_ms) {
        if (f->log_ms != 0) {
            waiting_log(n, view.unsettled_count);
        }
        f->log_ms = n->now_ms + ROLLBACK_LOG_MS;
    }
}

void rollback_detect_tick(struct node *n)
{
    struct rollback_detect *f = n->rollback_detect;
    /* Only open replicas can tell that they have caught up. */
    bool has_groups = n->map_known && !serving_waits_for(n, SERVING_GENERATION) &&
                      !serving_forbids(n, SERVING_GROUPS);

    rollback_detect_review(n);
    if (f->is_suspected && has_groups) {
        suspicion_update(n, f);
    }
    if (f->claim != ROLLBACK_NONE && !f->is_suspected && has_groups) {
        if (revision_jump_settle(n)) {
            claim_set(n, f, ROLLBACK_NONE);
            f->dirty = true;
            peers_rollback_stored(n);
        }
    }
    if (f->dirty && !f->saving && n->now_ms >= f->save_ms) {
        note_write(n);
    }
}

bool rollback_detect_is_suspected(const struct node *n)
{
    return n->rollback_detect->is_suspected;
}

uint64_t rollback_detect_deadline_ms(const struct node *n)
{
    const struct rollback_detect *f = n->rollback_detect;

    if (f->claim != ROLLBACK_NONE || f->is_suspected) {
        return n->now_ms + ROLLBACK_POLL_MS;
    }
    return f->dirty && !f->saving ? KV_MAX(f->save_ms, n->now_ms) : UINT64_MAX;
}
