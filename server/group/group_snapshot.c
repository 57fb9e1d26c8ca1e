/* server/group/group_snapshot.c - snapshots to a peer that is far behind, and from a
 * leader.
 *
 * Out: checkpoint, write a file from it, announce it to the core; peers read chunks of
 * the file. In: chunks go to the disk one by one; the whole is installed when no
 * checkpoint is under way, then the log is reset, then the mark is cleared.
 */
#include "server/group/group_snapshot.h"

#include "raft/record.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/cluster_map.h"
#include "server/feature/group_time.h"
#include "server/group/group_store.h"
#include "server/history/history_disk.h"

/* A received chunk of a snapshot on its way to the disk. */
struct group_chunk {
    struct disk_job job; /* First. */
    uint8_t data[];
};

struct group_snapshot {
    /* Snapshots for followers. */
    bool make_running;
    bool is_wanted;          /* By the core. */
    bool is_lost;            /* The file that was announced is gone. */
    bool is_made;            /* `made` describes the file that was written last. */
    raft_index wanted_least; /* is_wanted: it must not end before this. */
    raft_index make_index;   /* make_running: it ends there, or later. */
    uint64_t lost_id;

    /* Snapshots from the leader. */
    bool chunk_dropped; /* A chunk could not be taken; the core must be told. */
    uint64_t chunk_dropped_id;
    uint64_t clear_ms; /* CLEARING: when to retry on a full disk; 0: the job runs. */
    uint64_t install_write; /* RESETTING: number of the write that resets the log. */
    uint32_t chunks_count;  /* On their way to the disk. */
    struct disk_job *chunks_done; /* Stored; to be freed. */

    struct raft_snapshot made;
    struct raft_snapshot install;
    struct disk_job make_job;
    struct disk_job install_job;
};

GROUP_FEATURE_STATE(snapshot);

/* ---- what an update says ---- */

static void chunk_dropped(struct group *g, uint64_t snapshot_id)
{
    g->snapshot_state->chunk_dropped = true;
    g->snapshot_state->chunk_dropped_id = snapshot_id;
    group_wake(g);
}

/* Hands a received chunk to the disk; its bytes are copied. */
static void chunk_store(struct group *g, const struct raft_snapshot *snapshot,
                        const struct raft_chunk *chunk)
{
    struct group_chunk *c = NULL;

    if (g->snapshot_state->chunks_count < g->options.limits.chunks_max &&
        chunk->data.len == chunk->len && chunk->len <= KV_SNAPSHOT_CHUNK_BYTES_MAX) {
        c = kv_mem_zalloc(sizeof *c + chunk->len);
    }
    if (c == NULL) {
        chunk_dropped(g, chunk->snapshot_id);
        return;
    }
    if (chunk->len > 0) {
        memcpy(c->data, chunk->data.data, chunk->len);
    }
    c->job = (struct disk_job){.kind = DISK_CHUNK_STORE, .group = g->id};
    c->job.u.chunk.snapshot = *snapshot;
    c->job.u.chunk.chunk = *chunk;
    c->job.u.chunk.chunk.data = kv_bytes(c->data, chunk->len);
    g->snapshot_state->chunks_count++;
    disk_submit(g->node->disk, &c->job);
}

void group_snapshot_note(struct group *g, const struct raft_update *up)
{
    struct group_snapshot *snapshot = g->snapshot_state;

    if (up->snapshot_wanted && !snapshot->is_wanted) {
        group_wake(g);
    }
    if (up->snapshot_bad != 0 && up->snapshot_bad == snapshot->made.id) {
        group_log(g, LOG_WARN, "snapshot=refused index=%llu by=peer",
                  (unsigned long long)snapshot->made.last.pos.index);
        snapshot->is_made = false;
    }
    snapshot->is_wanted = up->snapshot_wanted;
    snapshot->wanted_least = up->snapshot_least;
    if (up->chunk_store != NULL) {
        KV_ASSERT(up->chunk_snapshot != NULL);
        chunk_store(g, up->chunk_snapshot, up->chunk_store);
    }
    if (up->install != NULL && g->install_phase == GROUP_INSTALL_NONE) {
        snapshot->install = *up->install;
        g->install_phase = GROUP_INSTALL_WANTED;
        group_wake(g);
    }
}

/* ---- out ---- */

static void feed_failed(struct group *g, uint64_t snapshot_id)
{
    struct raft_event ev = {.kind = RAFT_EV_SNAPSHOT_FAILED};

    ev.u.snapshot_id = snapshot_id;
    (void)group_feed(g, &ev);
}

static void feed_ready(struct group *g)
{
    struct raft_event ev = {.kind = RAFT_EV_SNAPSHOT_READY};

    ev.u.snapshot = &g->snapshot_state->made;
    (void)group_feed(g, &ev);
}

/* Where a snapshot must end at least to be of use. */
static raft_index least_of(const struct group *g)
{
    struct raft_status status;

    raft_status_get(g->raft, &status);
    return KV_MAX(status.base.pos.index, g->snapshot_state->wanted_least);
}

static void make_flush(struct group *g)
{
    struct group_snapshot *snapshot = g->snapshot_state;
    raft_index checkpoint = state_checkpoint_base(g->st)->pos.index;

    if (snapshot->is_lost) {
        snapshot->is_lost = false;
        snapshot->is_made = snapshot->is_made && snapshot->made.id != snapshot->lost_id;
        feed_failed(g, snapshot->lost_id);
    }
    if (!snapshot->is_wanted || snapshot->make_running || g->halted != 0) {
        return;
    }
    if (snapshot->is_made && snapshot->made.last.pos.index >= least_of(g)) {
        feed_ready(g);
        return;
    }
    if (snapshot->is_made) {
        snapshot->is_made = false; /* Too old: now a checkpoint is due. */
        group_wake(g);
    }
    if (checkpoint == 0 || checkpoint < least_of(g)) {
        return; /* The checkpoint comes first; it is due. */
    }
    snapshot->make_job = (struct disk_job){.kind = DISK_SNAPSHOT_MAKE, .group = g->id};
    snapshot->make_running = true;
    snapshot->make_index = checkpoint;
    disk_submit(g->node->disk, &snapshot->make_job);
}

static void make_done(struct group *g, const struct disk_job *job)
{
    g->snapshot_state->make_running = false;
    if (job->result == 0) {
        g->snapshot_state->made = job->u.snapshot;
        g->snapshot_state->is_made = true;
        g->stats.snapshots_made++;
        group_log(g, LOG_INFO, "snapshot=made index=%llu bytes=%llu",
                  (unsigned long long)g->snapshot_state->made.last.pos.index,
                  (unsigned long long)g->snapshot_state->made.bytes);
        group_wake(g);
        return;
    }
    group_log(g, LOG_WARN, "snapshot=failed error=\"%s\"", kv_err_text(job->result));
    feed_failed(g, 0);
    if (job->result == KV_EDAMAGED) {
        group_state_damaged(g);
    }
}

int group_chunk(struct group *g, const struct raft_chunk *chunk, uint8_t *out)
{
    struct store *s = g->node->store;
    int rc = s->ops->snapshot_read(s, g->id, chunk->snapshot_id, chunk->offset,
                                   chunk->len, out);

    if (rc != 0) {
        g->snapshot_state->is_lost = true; /* We may be on the stack of raft_step(). */
        g->snapshot_state->lost_id = chunk->snapshot_id;
        group_wake(g);
    }
    return rc;
}

/* ---- in: chunks ---- */

static void chunk_done(struct group *g, struct disk_job *job)
{
    struct group_snapshot *snapshot = g->snapshot_state;
    struct raft_event ev = {.kind = RAFT_EV_SNAPSHOT_STORED};
    const struct raft_chunk *chunk = &job->u.chunk.chunk;
    uint64_t id = chunk->snapshot_id;
    int rc = job->result;

    snapshot->chunks_count--;
    ev.u.stored = (struct raft_stored){id, chunk->offset + chunk->len};
    /* The caller may still look at the job, so it is freed later. */
    job->next = snapshot->chunks_done;
    snapshot->chunks_done = job;
    group_wake(g);
    if (rc == 0) {
        (void)group_feed(g, &ev);
        return;
    }
    group_log(g, LOG_WARN, "snapshot_chunk=failed error=\"%s\"", kv_err_text(rc));
    feed_failed(g, id);
}

/* ---- in: installing ---- */

static void install_failed(struct group *g, int rc)
{
    group_log(g, LOG_WARN, "snapshot=not_installed error=\"%s\"", kv_err_text(rc));
    g->install_phase = GROUP_INSTALL_NONE;
    group_wake(g);
    feed_failed(g, g->snapshot_state->install.id);
}

/* Does the snapshot contradict our log? One that replaces a lost state may end before
 * our commit index. Then the log has its last entry, or one of them was changed. */
static bool contradicts_log(struct group *g, const struct raft_base *last)
{
    struct raft_meta meta;

    return last->pos.index <= g->commit &&
           raft_meta_get(g->raft, last->pos.index, &meta) == 0 &&
           (meta.pos.term != last->pos.term || meta.hash != last->hash);
}

static void install_flush(struct group *g)
{
    struct disk_job *job = &g->snapshot_state->install_job;

    if (g->install_phase != GROUP_INSTALL_WANTED || group_store_is_writing(g) ||
        g->snapshot_state->make_running) {
        return;
    }
    if (g->snapshot_state->install.last.pos.index <= group_applied(g) &&
        !g->lost.is_lost) {
        install_failed(g, KV_EEXIST); /* A late one: the state is further. */
        return;
    }
    if (contradicts_log(g, &g->snapshot_state->install.last)) {
        group_halt(g, KV_ECORRUPT,
                   "the leader's snapshot conflicts with a committed entry");
        return;
    }
    g->install_phase = GROUP_INSTALL_INSTALLING;
    *job = (struct disk_job){.kind = DISK_INSTALL, .group = g->id};
    job->u.snapshot = g->snapshot_state->install;
    disk_submit(g->node->disk, job);
}

/* Does the log hold the snapshot's last entry? Then what is behind it stays. */
static bool log_continues(struct group *g, const struct raft_base *last)
{
    struct raft_meta meta;

    return last->pos.index <= g->commit ||
           (raft_meta_get(g->raft, last->pos.index, &meta) == 0 &&
            meta.pos.term == last->pos.term);
}

static void log_reset(struct group *g)
{
    const struct raft_base *last = &g->snapshot_state->install.last;
    struct log_write w = {.reset_to = last, .urgent = true};

    if (log_continues(g, last)) {
        log_tail_drop(&g->tail, KV_MIN(last->pos.index + 1, g->tail.end));
    } else {
        log_tail_reset(&g->tail, last->pos.index + 1);
        g->last = last->pos;
        g->durable = last->pos.index;
    }
    g->durable = KV_MAX(g->durable, last->pos.index);
    group_apply_forget(g);
    group_log_add(g, &w);
    g->install_phase = GROUP_INSTALL_RESETTING;
    g->snapshot_state->install_write = g->writes_added;
}

/* The changes that the snapshot replaces become a gap in the history on disk. Older
 * changes stay, unless the state was damaged or a rescue has raised the revisions. */
static void history_disk_jump(struct group *g, struct history_point from,
                              uint64_t rev_offset)
{
    struct history_disk *d = g->node->history_disk;

    if (g->lost.is_lost || g->apply.rev_offset != rev_offset) {
        history_disk_reset(d, g->id, group_history_point(g));
    } else {
        history_disk_cut(d, g->id, from);
        history_disk_skip(d, g->id, group_history_point(g));
    }
}

/* The rows are switched in: everything in memory about the old state ends here. */
static void install_done(struct group *g, const struct disk_job *job)
{
    struct group_snapshot *snapshot = g->snapshot_state;
    struct history_point from = group_history_point(g);
    uint64_t rev_offset = g->apply.rev_offset, founded = g->apply.founded;
    int rc = job->result;
    bool damaged;

    if (rc != 0) {
        install_failed(g, rc);
        return;
    }
    group_store_replaced(g);
    rc = state_reload(g->st);
    if (rc == 0) {
        rc = apply_reload(&g->apply);
    }
    hash_check_forget(g->node, g->id);
    damaged = rc == KV_EDAMAGED; /* Since it was verified: it needs another one. */
    if (rc != 0 && !damaged) {
        node_halt(g->node, rc, "group=%u cannot read the installed state: %s", g->id,
                  kv_err_text(rc));
        return;
    }
    if (group_applied(g) != snapshot->install.last.pos.index) {
        node_halt(g->node, KV_ECORRUPT,
                  "group=%u the installed snapshot is not the requested one", g->id);
        return;
    }
    g->history.time_ms = g->node->env->ops->wall_ms(g->node->env);
    history_disk_jump(g, from, rev_offset);
    history_reset(&g->history, group_rev(g));
    g->node->hooks->history_reset(g->node, g, true);
    if (g->apply.founded > founded) {
        group_jumped(g, snapshot->install.last.pos.term);
    }
    group_state_replaced(g);
    group_proposals_lost(g, snapshot->install.last.pos.index);
    log_reset(g);
    if (damaged) {
        group_state_damaged(g);
    }
}

void group_announce_map(struct group *g)
{
    struct kv_bytes map;
    uint64_t epoch;
    bool waited;
    int rc;

    waited = state_wait(g->st, true); /* The state has just been opened. */
    rc = apply_map_read(g->st, &g->records_arena, &map, &epoch);
    (void)state_wait(g->st, waited);
    if (rc == 0) {
        cluster_map_applied(g->node, map, epoch);
    } else if (rc == KV_EDAMAGED) {
        group_state_damaged(g); /* The next snapshot brings it. */
    } else if (rc != KV_ENOTFOUND) {
        node_halt(g->node, rc, "group=%u cannot read the installed cluster map: %s",
                  g->id, kv_err_text(rc));
    }
}

/* If our entry at the snapshot's end was damaged, storage may have kept the log behind
 * it. The core finds that out when it looks there. All of it is durable. */
static void take_over_end(struct group *g)
{
    struct raft_status st;

    raft_status_get(g->raft, &st);
    if (st.last.index > g->last.index) {
        log_tail_reset(&g->tail, st.last.index + 1);
        group_apply_forget(g);
        g->last = st.last;
        g->durable = KV_MAX(g->durable, st.last_durable);
    }
}

static void install_finished(struct group *g)
{
    struct raft_event ev = {.kind = RAFT_EV_SNAPSHOT_INSTALLED};
    int rc;

    g->install_phase = GROUP_INSTALL_NONE;
    g->stats.snapshots_installed++;
    g->snapshot_state->is_made = false;
    group_store_log_replaced(g);
    group_log(g, LOG_INFO, "snapshot=installed index=%llu term=%llu",
              (unsigned long long)g->snapshot_state->install.last.pos.index,
              (unsigned long long)g->snapshot_state->install.last.pos.term);
    ev.u.snapshot = &g->snapshot_state->install;
    rc = group_feed(g, &ev);
    if (rc != 0 && g->halted == 0 && g->node->phase != NODE_HALTED) {
        group_halt(g, rc, "the Raft core rejected an installed snapshot");
    }
    if (rc == 0) {
        take_over_end(g);
    }
    group_announce_map(g);
    group_wake(g);
}

static void mark_clear(struct group *g)
{
    struct group_snapshot *snapshot = g->snapshot_state;

    snapshot->clear_ms = 0;
    snapshot->install_job = (struct disk_job){.kind = DISK_MARK_CLEAR, .group = g->id};
    disk_submit(g->node->disk, &snapshot->install_job);
}

void group_snapshot_written(struct group *g)
{
    if (g->install_phase != GROUP_INSTALL_RESETTING ||
        g->writes_done < g->snapshot_state->install_write) {
        return;
    }
    g->install_phase = GROUP_INSTALL_CLEARING;
    mark_clear(g);
}

static void mark_cleared(struct group *g, int rc)
{
    if (rc == 0) {
        install_finished(g);
    } else if (rc == KV_ENOSPACE) {
        g->snapshot_state->clear_ms = g->now_ms + GROUP_NO_SPACE_MS;
        group_log(g, LOG_WARN, "mark_clear=no_space retry_ms=%d", GROUP_NO_SPACE_MS);
    } else {
        node_halt(g->node, KV_EIO,
                  "group=%u cannot clear the snapshot install mark: %s", g->id,
                  kv_err_text(rc));
    }
}

uint64_t group_snapshot_deadline_ms(const struct group *g)
{
    return g->snapshot_state->clear_ms != 0 ? g->snapshot_state->clear_ms : UINT64_MAX;
}

/* ---- events ---- */

static void chunks_free(struct group *g)
{
    struct group_snapshot *snapshot = g->snapshot_state;

    while (snapshot->chunks_done != NULL) {
        struct disk_job *job = snapshot->chunks_done;

        snapshot->chunks_done = job->next;
        kv_mem_free(job); /* First member of its struct group_chunk. */
    }
}

void group_snapshot_flush(struct group *g)
{
    struct group_snapshot *snapshot = g->snapshot_state;

    chunks_free(g);
    if (snapshot->chunk_dropped) {
        snapshot->chunk_dropped = false;
        feed_failed(g, snapshot->chunk_dropped_id);
    }
    make_flush(g);
    install_flush(g);
    if (g->now_ms >= group_snapshot_deadline_ms(g)) {
        mark_clear(g);
    }
}

void group_snapshot_job(struct group *g, struct disk_job *job)
{
    switch (job->kind) {
    case DISK_SNAPSHOT_MAKE:
        make_done(g, job);
        return;
    case DISK_CHUNK_STORE:
        chunk_done(g, job);
        return;
    case DISK_INSTALL:
        install_done(g, job);
        return;
    case DISK_MARK_CLEAR:
        mark_cleared(g, job->result);
        return;
    default:
        KV_UNREACHABLE();
    }
}

void group_snapshot_close(struct group *g)
{
    chunks_free(g);
}

/* ---- queries ---- */

bool group_snapshot_is_idle(const struct group *g)
{
    return !g->snapshot_state->make_running && g->install_phase == GROUP_INSTALL_NONE &&
           g->snapshot_state->chunks_count == 0;
}

bool group_snapshot_is_missing(const struct group *g)
{
    const struct group_snapshot *snapshot = g->snapshot_state;

    return snapshot->is_wanted && !snapshot->make_running && !snapshot->is_made;
}

raft_index group_snapshot_index(const struct group *g)
{
    const struct group_snapshot *snapshot = g->snapshot_state;

    if (snapshot->make_running) {
        return snapshot->make_index;
    }
    return snapshot->is_made ? snapshot->made.last.pos.index : UINT64_MAX;
}

uint64_t group_snapshot_bytes(const struct group *g)
{
    return g->snapshot_state->made.bytes;
}
