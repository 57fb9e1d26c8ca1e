/* server/disk_job.c - executes disk jobs, on the thread of their lane. */
#include <errno.h>

#include "common/base/err.h"
#include "server/disk.h"
#include "server/audit/audit_write.h"
#include "server/history/history_block.h"
#include "common/tls/secret.h"

static const struct {
    enum disk_lane lane;
    const char *text;
} disk_kinds[DISK_KINDS_COUNT] = {
#define DISK_KIND_ROW(name, lane, text) [name] = {lane, text},
    DISK_KIND_MAP(DISK_KIND_ROW)
#undef DISK_KIND_ROW
};

enum disk_lane disk_job_lane(enum disk_kind kind)
{
    KV_ASSERT(kind < DISK_KINDS_COUNT);
    return disk_kinds[kind].lane;
}

const char *disk_kind_text(enum disk_kind kind)
{
    KV_ASSERT(kind < DISK_KINDS_COUNT);
    return disk_kinds[kind].text;
}

/* Always computes a hash, so that timing does not reveal whether the user has a
 * password. */
static void hash_run(struct disk_hash *h)
{
    struct kv_bytes password = kv_bytes(h->password, h->len);
    uint8_t hash[SECRET_HASH_BYTES];
    uint32_t hashed = 0;

    h->is_done = true;
    for (uint8_t i = 0; i < h->count && h->is_done && !h->is_right; i++) {
        if (h->secrets[i].kind == USER_SECRET_PASSWORD) {
            h->is_done = secret_hash_password(h->secrets[i].salt, password, hash);
            h->is_right = h->is_done && secret_equal(hash, h->secrets[i].hash);
            h->place = i;
            hashed++;
        }
    }
    if (hashed == 0) {
        h->is_done = secret_hash_password(h->secrets[0].salt, password, hash);
    }
}

static int log_sweep_run(struct disk_job *job)
{
    struct store *s = job->store;
    bool flush_more = false;
    int rc = 0;

    if (job->u.sweep.flush) {
        rc = s->ops->log_flush(s, &flush_more);
    }
    if (rc == 0) {
        rc = s->ops->log_sweep(s, &job->u.sweep.more);
    }
    job->u.sweep.more = job->u.sweep.more || flush_more;
    return rc;
}

static int sweep_run(struct disk_job *job)
{
    struct store *s = job->store;
    int rc = s->ops->sweep(s, &job->u.sweep.more);

    if ((rc == 0 || rc == KV_ENOSPACE) && s->ops->reclaim != NULL) {
        int reclaim_rc = s->ops->reclaim(s, job->u.sweep.now_ms, &job->u.sweep.reclaim);

        if (reclaim_rc != 0) {
            return reclaim_rc;
        }
    }
    return rc;
}

static int job_run(struct disk_job *job)
{
    struct store *s = job->store;
    const struct store_ops *ops = s->ops;

    switch (job->kind) {
    case DISK_LOG:
        return ops->log_write(s, job->u.log.writes, job->u.log.count);
    case DISK_REPAIR:
        return ops->log_repair(s, job->group, job->u.repair.index,
                               job->u.repair.record);
    case DISK_IDENTITY:
        return ops->identity_save(s, &job->u.identity);
    case DISK_CHECKPOINT:
        return ops->checkpoint(s, job->group, &job->u.checkpoint.meta,
                               job->u.checkpoint.rows, job->u.checkpoint.rows_count);
    case DISK_SNAPSHOT_MAKE:
        return ops->snapshot_make(s, job->group, &job->u.snapshot);
    case DISK_CHUNK_STORE:
        return ops->chunk_store(s, job->group, &job->u.chunk.snapshot,
                                &job->u.chunk.chunk);
    case DISK_INSTALL:
        return ops->install(s, job->group, &job->u.snapshot);
    case DISK_MARK_CLEAR:
        return ops->mark_clear(s, job->group);
    case DISK_LOG_SWEEP:
        return log_sweep_run(job);
    case DISK_SWEEP:
        return sweep_run(job);
    case DISK_SCRUB:
        if (job->u.scrub.is_check) {
            return ops->rows_check(s, job->group, job->u.scrub.bytes,
                                   &job->u.scrub.done);
        }
        return ops->scrub(s, job->u.scrub.bytes, &job->u.scrub.done);
    case DISK_NOTE:
        return ops->note_save(s, job->u.note.name, job->u.note.value);
    case DISK_DROP:
        return ops->state_drop(s, job->group);
    case DISK_CLEAR:
        return recover_clear(s, job->group);
    case DISK_SET_ASIDE:
        return ops->rebuild_set_aside(s, job->u.wall_ms);
    case DISK_REBUILT:
        return ops->rebuild_finish(s);
    case DISK_WARM:
    case DISK_WARM_SCAN:
        if (job->u.warm.spans != NULL) {
            ops->spans_warm(s, job->u.warm.spans);
        } else {
            job->u.warm.all = ops->all_is_warm(s);
        }
        return 0; /* The read itself reports any error. */
    case DISK_HASH:
        hash_run(job->u.hash);
        return 0;
    case DISK_AUDIT:
        audit_write(job->u.audit, s);
        return 0; /* Lost audit records are not fatal. */
    case DISK_HISTORY:
    case DISK_HISTORY_READ:
        history_job_run(job);
        return 0; /* Neither is lost watch history. */
    case DISK_SAVE:
        job->u.save.run(job->u.save.state, s);
        return 0; /* After a failure, the replica is kept. */
    case DISK_KINDS_COUNT:
        break;
    }
    KV_UNREACHABLE();
}

void disk_job_run(struct disk_job *job)
{
    errno = 0;
    job->result = job_run(job);
    job->os_error = job->result == KV_EIO ? errno : 0;
}
