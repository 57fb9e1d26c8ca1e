/* server/disk.h - work for the threads, and the group commit.
 *
 * A job is filled in on the loop thread, run by a thread (or by the simulator, at a
 * time of its choosing) and comes back through node_disk_done(). The log lane
 * carries one job at a time with everything that all groups queued during the last
 * one: that is the group commit. The state lane carries checkpoints, snapshots,
 * sweeping and scrubbing, one job at a time; a snapshot is made or installed in steps,
 * so that a large group does not hold up the checkpoints of others. The read lane
 * and the scan lane fetch pages for the event loop (server/warm.h). The auth lane
 * hashes passwords and writes the audit log, when nothing else wants the processor. The
 * sweep lane frees the journal, which therefore never waits for a checkpoint.
 *
 * Threads:  disk_job_run: the job's lane; everything else: loop thread.
 */
#ifndef KV_SERVER_DISK_H
#define KV_SERVER_DISK_H

#include "common/base/arena.h"
#include "raft/raft.h"
#include "rpc/user.h"
#include "storage/state.h"
#include "storage/store.h"

struct audit_writer;
struct env;
struct node;
struct replica_save;

enum disk_lane {
    DISK_LANE_LOG,
    DISK_LANE_STATE,
    DISK_LANE_READ,
    DISK_LANE_SCAN,
    DISK_LANE_AUTH,
    DISK_LANE_SWEEP,
    DISK_LANES_COUNT
};

/* X(name, lane, text) */
#define DISK_KIND_MAP(X)                                    \
    X(DISK_LOG, DISK_LANE_LOG, "log")                       \
    X(DISK_REPAIR, DISK_LANE_LOG, "repair")                 \
    X(DISK_IDENTITY, DISK_LANE_LOG, "identity")             \
    X(DISK_CHECKPOINT, DISK_LANE_STATE, "checkpoint")       \
    X(DISK_SNAPSHOT_MAKE, DISK_LANE_STATE, "snapshot_make") \
    X(DISK_CHUNK_STORE, DISK_LANE_STATE, "chunk_store")     \
    X(DISK_INSTALL, DISK_LANE_STATE, "install")             \
    X(DISK_MARK_CLEAR, DISK_LANE_STATE, "mark_clear")       \
    X(DISK_SWEEP, DISK_LANE_STATE, "sweep")                 \
    X(DISK_SCRUB, DISK_LANE_STATE, "scrub")                 \
    X(DISK_NOTE, DISK_LANE_STATE, "note")                   \
    X(DISK_DROP, DISK_LANE_STATE, "drop")                   \
    X(DISK_WARM, DISK_LANE_READ, "warm")                    \
    X(DISK_WARM_SCAN, DISK_LANE_SCAN, "warm_scan")          \
    X(DISK_HASH, DISK_LANE_AUTH, "hash")                    \
    X(DISK_AUDIT, DISK_LANE_AUTH, "audit")                  \
    X(DISK_HISTORY, DISK_LANE_STATE, "history")             \
    X(DISK_HISTORY_READ, DISK_LANE_SCAN, "history_read")    \
    X(DISK_LOG_SWEEP, DISK_LANE_SWEEP, "log_sweep")         \
    X(DISK_CLEAR, DISK_LANE_STATE, "clear")                 \
    X(DISK_SAVE, DISK_LANE_STATE, "save")                   \
    X(DISK_SET_ASIDE, DISK_LANE_STATE, "set_aside")         \
    X(DISK_REBUILT, DISK_LANE_STATE, "rebuilt")

enum disk_kind {
#define DISK_KIND_ENUM(name, lane, text) name,
    DISK_KIND_MAP(DISK_KIND_ENUM)
#undef DISK_KIND_ENUM
    DISK_KINDS_COUNT,
};

/* A password, and the secrets of the user that it is said to be of. */
struct disk_hash {
    uint8_t password[USER_SECRET_BYTES_MAX];
    size_t len;
    struct user_secret secrets[USER_SECRETS_MAX];
    uint32_t count;
    bool is_done;  /* Out; false: there was no memory. */
    bool is_right; /* Out: it is the secret */
    uint8_t place; /* at this place. */
};

/* One job. Its submitter (usually a group that embeds it) owns it until it is done. */
struct disk_job {
    enum disk_kind kind;
    group_id group; /* Not for DISK_LOG, IDENTITY, SWEEP, NOTE, WARM. */
    struct store *store;
    struct disk_job *next; /* For the lane's queue. */
    int result;            /* Out: 0 or what the verb returned. */
    int os_error;          /* Out: errno if the result is KV_EIO; 0: unknown. */
    uint64_t submit_us;    /* For latency figures. */
    uint64_t done_us;
    union {
        struct {
            const struct log_write *writes; /* In disk.c's arena. */
            uint32_t count;
            size_t bytes; /* Of their records. */
        } log;
        struct {
            raft_index index;
            struct kv_bytes record; /* Borrowed until done. */
        } repair;
        struct store_identity identity;
        struct disk_note {
            const char *name;
            struct kv_bytes value; /* Borrowed until done. */
            void (*done)(struct node *n, struct disk_job *job);
        } note;
        struct state_frozen checkpoint;
        struct raft_snapshot snapshot; /* MAKE: out. INSTALL: in. */
        struct {
            struct raft_snapshot snapshot;
            struct raft_chunk chunk; /* Its data: borrowed until done. */
        } chunk;
        struct {
            bool flush; /* LOG_SWEEP: also move a part of the journal into LMDB. */
            bool more;  /* Out. */
            uint64_t now_ms;
            struct store_reclaim reclaim; /* Out. */
        } sweep;
        struct {
            size_t bytes;            /* To read, about. */
            bool is_check;           /* Only the rows of `group`: rows_check. */
            struct store_scrub done; /* Out. */
        } scrub;
        struct {
            struct store_span *spans; /* A list; NULL: test the whole state. */
            bool all;                 /* Out: all of it is in the page cache. */
        } warm;
        uint64_t wall_ms; /* SET_ASIDE: Unix time. */
        struct disk_hash *hash;
        struct audit_writer *audit;
        struct {
            void (*run)(struct replica_save *s, struct store *store);
            struct replica_save *state;
        } save;
    } u;
};

/* Which thread runs it. */
enum disk_lane disk_job_lane(enum disk_kind kind);
const char *disk_kind_text(enum disk_kind kind);

/* Calls the store's verb and sets job->result. Blocks. */
void disk_job_run(struct disk_job *job);

/* ---- the loop's side ---- */

struct disk; /* One per node. */

KV_MUST_CHECK int disk_new(struct node *n, struct env *env, struct store *store,
                           struct disk **out);
void disk_free(struct disk *d); /* No job may be running. */

/* Queues one group's duty 1 for the next commit. The write's array of records is
 * copied; the record bytes are borrowed until group_on_log_done() for it.
 * persisted  what to feed to the group's core when it is durable.
 * Cannot fail: the queues' bounds are the groups' windows. */
void disk_log_add(struct disk *d, const struct log_write *w,
                  const struct raft_persisted *persisted);

/* Queues a job of any lane; group jobs come back through group_on_job(). */
void disk_submit(struct disk *d, struct disk_job *job);

/* Returns a job that stores a note. `value` is borrowed until `done` is called. */
static inline struct disk_job disk_note_job(struct store *store, const char *name,
                                            struct kv_bytes value,
                                            void (*done)(struct node *n,
                                                         struct disk_job *job))
{
    return (struct disk_job){.kind = DISK_NOTE,
                             .store = store,
                             .u.note = {.name = name, .value = value, .done = done}};
}

/* Turn end: hands the queued log writes out if no log job is running. */
void disk_flush(struct disk *d);

/* A job is done: finds its submitter (group_on_log_done, group_on_job). Jobs of the
 * node itself (those without a group) are only counted here: node_disk_done()
 * looks at them behind this call. A log job that got KV_ENOSPACE is kept and tried
 * again with what is urgent first; meanwhile disk_no_space() is true. A failure after
 * which the node cannot go on halts it. */
void disk_done(struct disk *d, struct disk_job *job);

/* Returns how long a small commit of the log would take (disk_latency.h). */
uint32_t disk_latency_ms(const struct disk *d);
/* Returns how long the latest log commit took, or the current one if that is longer. */
uint64_t disk_log_ms(const struct disk *d);
/* True while ordinary writes must be refused with NO_SPACE. */
bool disk_no_space(const struct disk *d);
/* When the commit under way has taken so long that the disk counts as stuck;
 * UINT64_MAX: none is under way. */
uint64_t disk_stuck_ms(const struct disk *d);
/* When the disk counts as hung, which is never before it is stuck. */
uint64_t disk_hung_ms(const struct disk *d);

/* Counters for /metrics. */
struct disk_stats {
    uint64_t log_jobs, log_writes, log_records, log_bytes;
    uint64_t log_us_total;
    uint64_t checkpoint_us_total; /* Including the wait for the lane. */
    uint64_t state_jobs[DISK_KINDS_COUNT];
    uint32_t log_queued; /* Writes waiting. */
};
/* Part of node_check(). */
void disk_check(const struct disk *d);
void disk_stats_get(const struct disk *d, struct disk_stats *out);

#endif
