/* server/upkeep.c - when to sweep, to scrub and to check rows. */
#include "server/upkeep.h"

#include "common/base/err.h"
#include "raft/record.h"
#include "server/apply/command.h"
#include "server/cluster/hash_check.h"
#include "server/group/group.h"

enum {
    UPKEEP_ROOM_PER_DELTA = 4, /* Bytes on disk that a byte of a delta may need. */
    UPKEEP_ROOM_PER_ENTRY = 8, /* The same for an entry, in the log and in the state. */
    UPKEEP_LIMIT_MS = 10,      /* Between two updates of the limits, at least. */
    UPKEEP_DELTAS_BYTES_MIN = 256 * 1024,
};

/* A job that is repeated. */
struct task {
    struct disk_job job;
    uint64_t next_ms; /* UINT64_MAX while it runs, or if it is disabled. */
};

/* The checks of one group, by the times at which they begin. */
struct group_checks {
    uint64_t wanted_ms; /* One must begin at this time or later. */
    uint64_t begun_ms, passed_ms;
    uint64_t replaced_ms; /* A check says nothing about the rows before this time. */
};

struct upkeep {
    struct task log_sweep, sweep, scrub, check;
    bool is_checking; /* A check of check.job.group has begun and not ended. */
    struct group_checks checks[KV_GROUPS_MAX];
    uint64_t start_ms;
    uint64_t limit_ms; /* When the limits may be updated next. */
    size_t scrub_step_bytes;
    /* The interval over which log load is measured, and the counters at its start. */
    uint64_t interval_ms, interval_commits, interval_bytes;
    uint32_t light_intervals; /* In a row, since the last flush began. */
    uint64_t idle_intervals;  /* In a row. */
    bool flushing;
    /* What was committed since the last flush began. */
    bool has_writes;           /* More than EXPIREs and compactions. */
    uint64_t expires_until_ms; /* When its EXPIREs are due for a flush; 0: none. */
    struct upkeep_stats stats;
};

/* Limits the deltas of all groups by the memory budget, and deltas and backlog to what
 * fits on the disk: a delete reaches the disk only after the puts before it. */
static void limits_update(struct upkeep *u, struct node *n)
{
    const struct node_config *c = &n->config;
    uint64_t bytes = KV_MAX(c->memory_bytes_max / 4 * 3,
                            (uint64_t)4 * c->delta_bytes_max * (c->groups + 1));
    struct store_stats store = {0};

    n->store->ops->stats(n->store, &store);
    if (store.state_room_bytes != 0) {
        bytes = KV_MIN(bytes, KV_MAX(store.state_room_bytes / UPKEEP_ROOM_PER_DELTA,
                                     (uint64_t)UPKEEP_DELTAS_BYTES_MIN));
    }
    /* A lower limit leaves some room above what is held already. Otherwise a group
     * whose checkpoint does not fit would stop the deletes of all other groups. */
    n->deltas.bytes_max =
        (size_t)KV_MAX(bytes, KV_MIN(n->deltas.bytes_max, n->deltas.bytes + bytes / 4));
    n->delete_rows_max = store.delete_rows_max;
    n->backlog.is_limited = store.state_room_bytes != 0;
    n->backlog.bytes_max =
        store.state_full ? 0 : 1 + store.state_room_bytes / UPKEEP_ROOM_PER_ENTRY;
    /* Commits are throttled from here on (disk.c), so the sweep must not wait. */
    if (store.journal_room_bytes < store.journal_bytes / 4 && !store.log_full &&
        u->log_sweep.next_ms != UINT64_MAX) {
        u->log_sweep.next_ms = n->now_ms;
    }
}

void upkeep_limits_update(struct node *n)
{
    if (n->now_ms >= n->upkeep->limit_ms) {
        n->upkeep->limit_ms = n->now_ms + UPKEEP_LIMIT_MS;
        limits_update(n->upkeep, n);
    }
}

int upkeep_new(struct node *n, struct upkeep **out)
{
    struct upkeep *u = kv_mem_zalloc(sizeof(*u));

    if (u == NULL) {
        return KV_ENOMEM;
    }
    u->scrub_step_bytes =
        (size_t)KV_MAX(n->config.scrub_bytes_per_s / (1000 / UPKEEP_SCRUB_MS), 1);
    u->log_sweep.next_ms = u->sweep.next_ms = n->now_ms + UPKEEP_SWEEP_MS;
    u->interval_ms = n->now_ms;
    u->start_ms = n->now_ms;
    u->check.next_ms = UINT64_MAX;
    u->scrub.next_ms =
        n->config.scrub_bytes_per_s > 0 ? n->now_ms + UPKEEP_SCRUB_MS : UINT64_MAX;
    n->deltas.commit_bytes_max = n->config.commit_bytes_max;
    n->deltas.page_bytes = n->config.page_bytes;
    limits_update(u, n);
    *out = u;
    return 0;
}

void upkeep_free(struct upkeep *u)
{
    kv_mem_free(u);
}

static bool is_expire(struct kv_bytes record)
{
    struct raft_entry e;
    struct command c;

    return raft_record_decode(record, &e) == 0 && e.type == RAFT_ENTRY_COMMAND &&
           command_decode(e.payload, &c) == 0 && c.kind == COMMAND_EXPIRE;
}

/* True if the write has nothing but EXPIREs and a compaction, as in an idle group. */
static bool is_idle_write(const struct log_write *w)
{
    /* Both are urgent, which spares decoding a put. */
    bool is_idle = w->urgent && !w->store_hard && w->reset_to == NULL;

    for (uint32_t i = 0; is_idle && i < w->records_count; i++) {
        is_idle = is_expire(w->records[i]);
    }
    return is_idle;
}

void upkeep_on_commit(struct node *n, const struct disk_job *job)
{
    struct upkeep *u = n->upkeep;

    for (uint32_t i = 0; !u->has_writes && i < job->u.log.count; i++) {
        const struct log_write *w = &job->u.log.writes[i];

        if (!is_idle_write(w)) {
            u->has_writes = true;
        } else if (w->records_count > 0 && u->expires_until_ms == 0) {
            u->expires_until_ms = n->now_ms + UPKEEP_EXPIRES_MS;
        }
    }
}

/* Measures the log's load and decides whether the next sweep flushes the journal. */
static void flush_decide(struct upkeep *u, const struct node *n)
{
    struct disk_stats now;
    uint64_t commits;
    bool is_light;

    disk_stats_get(n->disk, &now);
    commits = now.log_jobs - u->interval_commits;
    is_light = commits <= UPKEEP_LIGHT_COMMITS &&
               now.log_bytes - u->interval_bytes <= UPKEEP_LIGHT_BYTES;
    u->flushing = u->flushing && is_light;
    if (n->now_ms - u->interval_ms < UPKEEP_SWEEP_MS) {
        return;
    }
    u->light_intervals = is_light ? u->light_intervals + 1 : 0;
    u->idle_intervals = commits == 0 ? u->idle_intervals + 1 : 0;
    if (u->idle_intervals >= UPKEEP_IDLE_INTERVALS ||
        u->light_intervals == UPKEEP_LIGHT_INTERVALS) {
        u->light_intervals = 0;
        /* A flush writes a page for each group, however little the group has logged. */
        if (u->has_writes || n->now_ms >= u->expires_until_ms) {
            u->flushing = true;
            u->has_writes = false;
            u->expires_until_ms = 0;
        }
    }
    u->interval_ms = n->now_ms;
    u->interval_commits = now.log_jobs;
    u->interval_bytes = now.log_bytes;
}

static void task_start(struct node *n, struct task *t, struct disk_job job)
{
    *t = (struct task){.job = job, .next_ms = UINT64_MAX};
    disk_submit(n->disk, &t->job);
}

bool upkeep_check(struct node *n, group_id group, uint64_t since_ms)
{
    struct upkeep *u = n->upkeep;
    struct group_checks *c = &u->checks[group];

    c->wanted_ms = KV_MAX(c->wanted_ms, since_ms + 1);
    if (!u->is_checking && c->wanted_ms > c->begun_ms) {
        u->check.next_ms = KV_MIN(u->check.next_ms, c->wanted_ms);
    }
    return c->passed_ms > since_ms;
}

uint64_t upkeep_check_passed_ms(const struct node *n, group_id group)
{
    return n->upkeep->checks[group].passed_ms;
}

void upkeep_rows_replaced(struct node *n, group_id group)
{
    n->upkeep->checks[group].replaced_ms = n->now_ms;
}

uint64_t upkeep_rows_since_ms(const struct node *n, group_id group)
{
    return KV_MAX(n->upkeep->start_ms, n->upkeep->checks[group].replaced_ms);
}

/* Starts the next step of the current check, or the first of the next group's. */
static void check_continue(struct upkeep *u, struct node *n)
{
    group_id id = u->check.job.group;

    for (uint32_t i = 0; i < KV_GROUPS_MAX && !u->is_checking; i++) {
        id = (id + 1) % KV_GROUPS_MAX;
        if (u->checks[id].wanted_ms > u->checks[id].begun_ms) {
            u->checks[id].begun_ms = n->now_ms;
            u->is_checking = true;
        }
    }
    if (!u->is_checking) {
        u->check.next_ms = UINT64_MAX;
        return;
    }
    task_start(
        n, &u->check,
        (struct disk_job){.kind = DISK_SCRUB,
                          .group = id,
                          .u.scrub = {.bytes = UPKEEP_CHECK_BYTES, .is_check = true}});
}

void upkeep_tick(struct node *n)
{
    struct upkeep *u = n->upkeep;

    if (n->now_ms >= u->check.next_ms) {
        check_continue(u, n);
    }
    if (n->now_ms >= u->log_sweep.next_ms) {
        flush_decide(u, n);
        task_start(
            n, &u->log_sweep,
            (struct disk_job){.kind = DISK_LOG_SWEEP, .u.sweep.flush = u->flushing});
    }
    if (n->now_ms >= u->sweep.next_ms) {
        task_start(n, &u->sweep,
                   (struct disk_job){.kind = DISK_SWEEP, .u.sweep.now_ms = n->now_ms});
    }
    if (n->now_ms >= u->scrub.next_ms) {
        task_start(n, &u->scrub,
                   (struct disk_job){.kind = DISK_SCRUB,
                                     .u.scrub.bytes = u->scrub_step_bytes});
    }
}

uint64_t upkeep_deadline_ms(const struct node *n)
{
    const struct upkeep *u = n->upkeep;

    return KV_MIN(KV_MIN(u->log_sweep.next_ms, u->sweep.next_ms),
                  KV_MIN(u->scrub.next_ms, u->check.next_ms));
}

static void scrub_done(struct node *n, const struct disk_job *job)
{
    struct upkeep *u = n->upkeep;
    const struct store_scrub *done = &job->u.scrub.done;
    const struct store_damage *damage = &done->damage;
    struct group *g;

    u->stats.scrubs++;
    u->stats.scrub_bytes += done->bytes;
    if (!done->found) {
        return;
    }
    node_log(n, LOG_ERROR, "group=%u node=%u damaged=%s index=%llu found_by=scrubber",
             damage->group, n->config.id, damage->in_state ? "state" : "log",
             (unsigned long long)damage->index);
    g = node_group(n, damage->group);
    if (g != NULL) {
        node_group_touch(n, damage->group);
        group_on_damage(g, damage);
    } else {
        n->damages_found++;
    }
}

static void check_done(struct node *n, const struct disk_job *job)
{
    struct upkeep *u = n->upkeep;
    struct group_checks *c = &u->checks[job->group];

    u->is_checking = job->u.scrub.done.round == 0;
    /* A check counts only for those who asked before the millisecond of its start. */
    u->check.next_ms = n->now_ms + !u->is_checking;
    if (!u->is_checking && !job->u.scrub.done.found) {
        c->passed_ms = c->begun_ms;
    }
    scrub_done(n, job);
}

static void reclaim_report(struct node *n, const struct store_reclaim *r)
{
    if (r->file == NULL) {
        return;
    }
    if (r->result == 0) {
        n->upkeep->stats.defrags++;
        node_log(n, LOG_INFO, "disk defrag=done file=%s old_bytes=%llu new_bytes=%llu",
                 r->file, (unsigned long long)r->old_bytes,
                 (unsigned long long)r->new_bytes);
        return;
    }
    node_log(n, LOG_WARN,
             "disk defrag=postponed file=%s bytes=%llu copy_bytes=%llu error=\"%s\"",
             r->file, (unsigned long long)r->old_bytes,
             (unsigned long long)r->new_bytes, kv_err_text(r->result));
}

void upkeep_on_job(struct node *n, struct disk_job *job)
{
    struct upkeep *u = n->upkeep;

    if (job == &u->log_sweep.job) {
        bool has_more = job->result == 0 && job->u.sweep.more;

        u->flushing = u->flushing && has_more;
        u->log_sweep.next_ms = n->now_ms + (has_more ? 0 : UPKEEP_SWEEP_MS);
    } else if (job == &u->sweep.job) {
        bool has_more =
            (job->result == 0 && job->u.sweep.more) || job->u.sweep.reclaim.more;

        u->stats.sweeps++;
        u->sweep.next_ms = n->now_ms + (has_more ? 0 : UPKEEP_SWEEP_MS);
        reclaim_report(n, &job->u.sweep.reclaim);
    } else if (job == &u->check.job) {
        if (job->result == 0) {
            check_done(n, job);
        }
    } else {
        KV_ASSERT(job == &u->scrub.job);
        u->scrub.next_ms = n->now_ms + UPKEEP_SCRUB_MS;
        if (job->result == 0 && job->u.scrub.done.round > u->stats.scrub_rounds) {
            u->scrub.next_ms += (uint64_t)n->config.scrub_pause_s * 1000;
            hash_check_sample_all(n);
        }
        if (job->result == 0) {
            u->stats.scrub_rounds = job->u.scrub.done.round;
            scrub_done(n, job);
        }
    }
    if (job == &u->sweep.job && job->result == KV_EDAMAGED) {
        node_halt(n, job->result, "state/data.mdb may be damaged: its sweep failed");
    } else if (job->result != 0 && job->result != KV_ENOSPACE) {
        node_halt(n, job->result, "%s failed: %s", disk_kind_text(job->kind),
                  kv_err_text(job->result));
    }
}

void upkeep_stats_get(const struct upkeep *u, struct upkeep_stats *out)
{
    *out = u->stats;
}
