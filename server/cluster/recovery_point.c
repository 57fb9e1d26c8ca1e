/* server/cluster/recovery_point.c - orders the reports of recovery points, and saves
 * the newest in the store's note "recovery-point".
 *
 *   u64 cluster id, u64 stamp, u64 time of the point in ms, u32 interval in ms */
#include "server/cluster/recovery_point.h"

#include "common/base/err.h"
#include "rpc/admin/diagnostics.h"
#include "server/apply/fields.h"

enum {
    NOTE_BYTES = 8 + 8 + 8 + 4,
};

static const char note_name[] = "recovery-point";

struct recovery_point {
    struct peer_status_point record;
    uint64_t local_at_ms; /* record.at_ms, limited by this node's wall clock. */
    bool is_unsaved;
    bool is_writing;
    uint64_t save_ms; /* Earliest time of the next write. */
    struct disk_job job;
    uint8_t bytes[NOTE_BYTES]; /* Owned by the job while is_writing. */
};

NODE_SERVICE_STATE(recovery_point);

/* ---- the record ---- */

static void record_adopt(struct node *n, struct peer_status_point record)
{
    struct recovery_point *p = n->recovery_point;

    if (record.at_ms != p->record.at_ms) {
        uint64_t wall_ms = n->env->ops->wall_ms(n->env);

        p->local_at_ms = KV_MIN(record.at_ms, wall_ms);
    }
    if ((record.every_ms == 0) != (p->record.every_ms == 0) ||
        (record.at_ms == 0) != (p->record.at_ms == 0)) {
        p->save_ms = n->now_ms;
    }
    p->record = record;
    p->is_unsaved = true;
}

bool recovery_point_report(struct node *n, uint64_t at_ms, uint32_t every_ms)
{
    struct peer_status_point record = n->recovery_point->record;
    uint64_t wall_ms = n->env->ops->wall_ms(n->env);

    if (every_ms != 0 && at_ms == DIAG_POINT_NONE_MS) {
        record.at_ms = 0;
    } else if (every_ms != 0) {
        if (at_ms == record.at_ms || at_ms < recovery_point_at_ms(n)) {
            return false;
        }
        record.at_ms = at_ms;
    }
    record.every_ms = every_ms;
    record.stamp = KV_MAX(record.stamp + 1, wall_ms);
    record_adopt(n, record);
    return true;
}

struct peer_status_point recovery_point_record(const struct node *n)
{
    return n->recovery_point->record;
}

/* A total order, so that all nodes agree after concurrent reports. */
static bool is_newer(struct peer_status_point a, struct peer_status_point b)
{
    if (a.stamp != b.stamp) {
        return a.stamp > b.stamp;
    }
    if (a.at_ms != b.at_ms) {
        return a.at_ms > b.at_ms;
    }
    return a.every_ms < b.every_ms;
}

void recovery_point_merge(struct node *n, struct peer_status_point record)
{
    if (is_newer(record, n->recovery_point->record)) {
        record_adopt(n, record);
    }
}

uint64_t recovery_point_at_ms(const struct node *n)
{
    uint64_t wall_ms = n->env->ops->wall_ms(n->env);

    return KV_MIN(n->recovery_point->local_at_ms, wall_ms);
}

uint32_t recovery_point_every_ms(const struct node *n)
{
    return n->recovery_point->record.every_ms;
}

/* ---- the note ---- */

void recovery_point_load(struct node *n)
{
    struct recovery_point *p = n->recovery_point;
    struct fields f = fields_of(kv_bytes(p->bytes, NOTE_BYTES));
    size_t len = 0;
    int rc = n->store->ops->note_load(n->store, note_name, p->bytes, NOTE_BYTES, &len);

    if (rc != 0 || len != NOTE_BYTES || fields_u64(&f) != n->identity.cluster) {
        return;
    }
    p->record.stamp = fields_u64(&f);
    p->record.at_ms = fields_u64(&f);
    p->record.every_ms = fields_u32(&f);
    p->local_at_ms = p->record.at_ms;
}

static void on_saved(struct node *n, struct disk_job *job)
{
    struct recovery_point *p = n->recovery_point;

    p->is_writing = false;
    if (job->result == KV_ENOSPACE) {
        p->is_unsaved = true;
        p->save_ms = n->now_ms + RECOVERY_POINT_FULL_MS;
    } else if (job->result != 0) {
        node_halt(n, job->result, "cannot store node metadata: %s",
                  kv_err_text(job->result));
    }
}

static void note_write(struct node *n)
{
    struct recovery_point *p = n->recovery_point;
    uint8_t *at = fields_put_u64(p->bytes, n->identity.cluster);

    at = fields_put_u64(at, p->record.stamp);
    at = fields_put_u64(at, p->record.at_ms);
    (void)fields_put_u32(at, p->record.every_ms);
    p->is_unsaved = false;
    p->is_writing = true;
    p->save_ms = n->now_ms + RECOVERY_POINT_SAVE_MS;
    p->job =
        disk_note_job(n->store, note_name, kv_bytes(p->bytes, NOTE_BYTES), on_saved);
    disk_submit(n->disk, &p->job);
}

uint64_t recovery_point_deadline_ms(const struct node *n)
{
    const struct recovery_point *p = n->recovery_point;

    if (!p->is_unsaved || p->is_writing || n->phase != NODE_RUNNING) {
        return UINT64_MAX;
    }
    return p->save_ms;
}

void recovery_point_tick(struct node *n)
{
    struct recovery_point *p = n->recovery_point;

    if (p->local_at_ms != 0) { /* The wall clock may have been set back. */
        p->local_at_ms = recovery_point_at_ms(n);
    }
    if (n->now_ms >= recovery_point_deadline_ms(n)) {
        note_write(n);
    }
}
