/* rpc/admin/diagnostics.h - per-node diagnostics and the report that collects them.
 *
 * `cluster.facts` returns one report, wrapped in a bin because it exceeds the item
 * limit of a response. With `forward: false`, only the queried node's diagnostics are
 * included.
 *
 * A struct is encoded as a MessagePack map keyed by field name, without zero or empty
 * fields. A list of structs is an array of arrays: the field names, then one row per
 * struct. Decoders skip unknown names, so a new field needs no feature level.
 *
 * Numbers have 64 bits, and 0 also means unknown. Strings are printable ASCII; the
 * encoder treats NULL as "", and the decoder never returns NULL. Fields named *_at_ms
 * are Unix times; other times are durations. The structs own no memory.
 *
 * Threads:  any. */
#ifndef KV_RPC_ADMIN_DIAGNOSTICS_H
#define KV_RPC_ADMIN_DIAGNOSTICS_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/arena.h"
#include "common/util/buf.h"
#include "rpc/limits.h"

enum {
    /* As the time of cluster.point: the backup has no usable recovery point. */
    DIAG_POINT_NONE_MS = 1,
    DIAG_BUCKETS = 14,
    DIAG_SLOW_MAX = 32,
    DIAG_NOTES_MAX = 64,
    DIAG_IGNORED_MAX = 16,
    DIAG_CREDENTIALS_MAX = 48,
    DIAG_RESOURCES_MAX = 16,
    DIAG_TEXT_MAX = 255,            /* Longer strings are truncated. */
    DIAG_WAITING_MAX = 767,         /* The limit for `waiting` instead. */
    DIAG_SYNC_SLOW_US = 50000,      /* See sync_slow_ms. */
    DIAG_IMPAIRED_SILENT_MS = 5000, /* See struct diag_peer. */
    DIAG_ARENA_BYTES = 32 << 20,    /* Enough to decode and check the largest report. */
};

#define DIAG_UNSAVED_REMEDY                                                         \
    "free space, or restart the node with --discarded-dir DIR on another disk, or " \
    "with --discarded-dir none to give up the keys"

/* Histogram bucket upper bounds in us, as in /metrics. The last is UINT64_MAX. */
extern const uint64_t diag_bucket_us[DIAG_BUCKETS];

enum diag_stage {
    DIAG_QUEUE,
    DIAG_DISK,
    DIAG_PEERS,
    DIAG_APPLY,
    DIAG_ANSWER,
    DIAG_STAGES,
};

/* Node ids. In a list of voters, 0 is a replica whose disk no node has any more. */
struct diag_ids {
    const uint32_t *ids;
    uint32_t count; /* At most KV_NODES_MAX. */
};

/* A latency histogram since the node started. Buckets are not cumulative. */
struct diag_times {
    uint64_t buckets[DIAG_BUCKETS];
};

/* Time per stage, summed over `count` requests since the node started. */
struct diag_stages {
    uint64_t count;
    uint64_t us[DIAG_STAGES];
};

struct diag_slow {
    uint64_t ago_ms;
    const char *method; /* Keys are never included. */
    uint64_t group;
    uint64_t us[DIAG_STAGES];
    const char *trace; /* The trace id, if the request had one. */
};

/* This node's link to another node of the map. */
struct diag_peer {
    uint64_t id;
    bool is_heard;       /* A direct link is up and has received data recently. */
    uint64_t silent_ms;  /* Time since data was last received. */
    const char *trouble; /* Why either node rejects the other. */
    const char *twin;    /* Address of a second process that is refused as that node. */
    const char *source;  /* With `twin`: where the connected process connects from. */
    bool is_indirect;    /* As `is_heard`, for a link through a third node, */
    uint64_t via;        /* which one of its two ends knows; 0 at the other. */
    bool is_port_closed; /* Its peer port refuses connections. */
    bool is_partitioned; /* --partition-file makes this node discard its traffic. */
    /* Instead of `is_heard`, if the link or one of its nodes is impaired. Such a link
     * is often silent, and counts as up for DIAG_IMPAIRED_SILENT_MS. */
    bool is_impaired;
    bool is_node_impaired;  /* With `is_impaired`: that node is impaired. */
    uint64_t delay_ms;      /* The round trip of the main link, with its backlog. */
    uint64_t loss_permille; /* The share of recent packets that were retransmitted. */
};

/* Older releases count only on `is_heard`, which therefore excludes indirect and
 * impaired links. */
static inline bool diag_peer_is_up(const struct diag_peer *p)
{
    return p->is_heard || p->is_indirect || p->is_impaired;
}

/* A replica on this node. Group 0 is `meta`. */
struct diag_replica {
    uint64_t group;
    uint64_t term;
    uint64_t leader;    /* The leader's node id as known here; 0 if none. */
    uint64_t leader_ms; /* Time since `leader` last changed. */
    uint64_t last, commit, applied;
    uint64_t age_ms;   /* Upper bound on staleness; see raft_age_get(). */
    bool is_unaged;    /* age_ms is unknown. */
    bool has_conflict; /* It has halted, because its log contradicts another. */
    bool is_unsaved;   /* Recovery replaces it once its keys are in a file. */
    bool is_damaged;   /* The replica is impaired or has lost its state. */
    bool is_stateless; /* It cannot lead until it has received a snapshot. */
    uint64_t base;     /* is_stateless: its log has the entries after this index. */
    bool is_rollback_suspected; /* The replica does not vote until this clears. */
    uint64_t bytes;             /* Total size of keys and values. */
    uint64_t overdue_ms;        /* On the leader: the age of the oldest overdue key. */
    uint64_t uncommitted_ms;    /* On the leader: an entry has waited so long. */
    bool is_overloaded;         /* On the leader: it has lately refused late writes. */
    bool has_full_links;   /* On the leader: writes have lately waited for links. */
    uint64_t awaited_node; /* It had the newest restored copy, which this lacks. */
    /* The current configuration. voters_old is set only during joint consensus. */
    struct diag_ids voters, voters_old;
    uint64_t w, w_old; /* 0 means a majority. */
    /* On the leader: nodes whose acknowledgments do not count, because they lost their
     * log or state or are receiving a snapshot. */
    struct diag_ids uncounted;
};

/* A setting that has no effect, because the cluster has stored another value. */
struct diag_ignored {
    const char *name; /* Without the dashes. */
    const char *what, *command;
};

/* A certificate or secret that clients at one address have used recently
 * (rpc/admin/credentials.h). */
struct diag_credential {
    const char *user, *address; /* Both are "" for a reader who may not list users. */
    uint64_t until_at_ms;
    uint64_t warn_ms;     /* Warnings start this long before until_at_ms. */
    uint64_t first_at_ms; /* The first login that the node remembers. */
    uint64_t login_at_ms; /* The latest login. */
    uint64_t seen_at_ms;  /* The latest time at which a client was connected. */
    bool is_connected;
    bool is_secret;
    bool is_issuer_first; /* until_at_ms is the expiry of a CA in its chain. */
};

/* Something that use consumes, such as group ids (server/admin/resources.h). */
struct diag_resource {
    const char *name;
    uint64_t left;
    uint64_t warn_left; /* Warnings start when fewer are left. */
};

/* The diagnostics of one node. */
struct diag {
    uint64_t id;
    const char *version;
    uint64_t level, level_max; /* Feature levels: of its map, and highest supported. */
    uint64_t epoch;
    uint64_t uptime_ms;
    const char *waiting;   /* Why the node does not serve: "CONDITION; REMEDY". */
    bool bootstraps_alone; /* With its flags and an empty data directory. */
    bool refuses_scripts;
    bool is_stopping;
    bool wants_to_lead;     /* --lead */
    bool colocates_leaders; /* It wants one node to lead all groups. */
    bool is_saturated;      /* It has spread the leaders for that reason. */
    uint64_t wall_at_ms;
    bool is_clock_unsynced; /* As reported by the kernel. */
    uint64_t machine;       /* A hash of boot_id; equal for nodes on one kernel. */

    const char *data_dir;
    bool is_dir_moved; /* It was renamed, and `data_dir` no longer exists. */
    const char *fs;    /* "ext4", "xfs", "btrfs", "nfs", "tmpfs", "overlay", ... */
    bool is_cow;       /* btrfs, and the files lack NOCOW. */
    uint64_t disk_bytes, disk_free_bytes; /* Without blocks reserved for root. */
    uint64_t log_bytes, log_quota_bytes, state_bytes, state_quota_bytes;
    bool is_full;            /* Ordinary writes are refused. */
    bool is_hung;            /* A log commit does not complete. */
    bool is_reserve_gone;    /* The space reserved for deletes is used up. */
    struct diag_times syncs; /* Latency of log commits. */
    uint64_t sync_p99_us;    /* Over about the last minute. */
    uint64_t sync_slow_ms;   /* How long sync_p99_us has exceeded DIAG_SYNC_SLOW_US. */
    bool is_uring_off;
    uint64_t scrub_bytes_per_s, scrub_rounds, damages; /* Counts are since startup. */
    uint64_t repairs;         /* Rebuilds of its state, until the report is cleared. */
    bool rebuild_lacks_space; /* Beside the damaged file. */
    uint64_t differing;       /* Groups whose replicas hold different data. */
    uint64_t discarded_files; /* With the keys of discarded replicas. */
    const char *discarded_file; /* The path of the first. */
    const char *save_failure;   /* Why such a file cannot be written. */

    uint64_t files_open, files_max;
    uint64_t connections, connections_max;
    uint64_t memory_bytes, swap_bytes; /* VmRSS, VmSwap */
    uint64_t memory_limit_bytes;       /* Of the cgroup or the machine; 0: unknown. */
    uint64_t memory_budget_bytes;      /* --memory-bytes */

    uint64_t auth;           /* enum rpc_auth_state */
    const char *tls_cluster; /* The cluster name in the node's certificate. */
    uint64_t cert_until_at_ms, authority_until_at_ms, public_until_at_ms;
    uint64_t cert_warn_ms, authority_warn_ms, public_warn_ms; /* struct tls_warnings */
    bool is_intermediate_first;
    bool is_tls_rejected; /* The files in --tls were changed, and are not usable. */

    uint64_t reads, writes; /* Client requests since startup, including Redis. */
    struct diag_times gets, puts;
    struct diag_stages read_stages, write_stages;

    bool listens_on_all; /* Listens on a wildcard address. */
    uint64_t lookup_ms;  /* Duration of a recent host name lookup, if it was slow. */
    bool is_impaired;    /* Most other nodes find their links to this node impaired. */

    const struct diag_peer *peers;
    uint32_t peers_count;
    const struct diag_replica *replicas; /* Sorted by group. */
    uint32_t replicas_count;
    const struct diag_slow *slow; /* The slowest requests of the last 10 minutes. */
    uint32_t slow_count;
    struct diag_ids foreign; /* Nodes of other clusters that connect to this one. */
    const struct diag_ignored *ignored;
    uint32_t ignored_count;
    const struct diag_credential *credentials;
    uint32_t credentials_count;
    const struct diag_resource *resources;
    uint32_t resources_count;
};

static inline bool diag_is_waiting(const struct diag *f)
{
    return f->waiting != NULL && f->waiting[0] != '\0';
}

/* Returns the connections that users can get; `auth` is an enum rpc_auth_state. */
uint64_t diag_connections_limit(uint64_t connections_max, uint64_t auth);

/* Returns the remedy if a node may be killed under this memory limit, else NULL. */
const char *diag_memory_remedy(uint64_t limit_bytes, uint64_t budget_bytes);

enum diag_answer {
    DIAG_NONE,        /* The node did not answer in time, or was not queried. */
    DIAG_UNSUPPORTED, /* The node is up, but has given no diagnostics. */
    DIAG_RECEIVED,
};

/* A node of the map, or of the settings of a node that has no map. */
struct diag_node {
    uint64_t id;
    const char *host, *zone;
    uint64_t client_port, http_port;
    uint64_t state; /* enum map_state */
    bool is_reader;
    bool is_drained;
    uint64_t answer;     /* enum diag_answer */
    bool is_port_closed; /* Its client port refuses kvctl. Not encoded. */
    /* Clock offset from the queried node, accurate to +- trip_ms / 2. */
    int64_t clock_ms;
    uint64_t trip_ms;
    struct diag diag; /* Unless `answer` is DIAG_RECEIVED, at most `waiting` is set. */
};

/* A group of the map, or `meta` (0). Its replicas report the current voters. */
struct diag_group {
    uint64_t id;
    uint64_t slots;
    struct diag_ids wanted; /* The desired voters; empty for `meta`. */
};

struct diag_move {
    uint64_t group;
    const char *state, *why; /* As in struct rpc_move. */
    uint64_t age_ms, bytes, copied;
    struct diag_ids from, to;
};

/* What a resharding job does to a group. */
struct diag_target {
    uint64_t group;
    uint64_t slots; /* Its share after the job. */
    uint64_t state; /* enum map_group_state */
};

/* A resharding job. The fields are those of struct rpc_job. */
struct diag_job {
    const char *state, *why;
    uint64_t moves_left, slots_left, bytes_left;
    uint64_t from, to, bytes, copied, age_ms;
    bool is_canceled;
};

struct diag_note {
    const char *name; /* "backup", "drill", "restore" */
    uint64_t at_ms;
};

struct diag_report {
    uint64_t cluster, epoch, level;
    uint64_t asked;          /* The node that built the report. */
    uint64_t wall_at_ms;     /* That node's wall clock. */
    uint64_t created_at_ms;  /* 0 if bootstrapped below LEVEL_INITIAL_REV. */
    bool keeps_notes;        /* The cluster's feature level supports `notes`. */
    bool is_restoring;       /* The cluster is closed until a restore completes. */
    bool awaits_admission;   /* The cluster has yet to admit the disk of `asked`. */
    struct diag_node *nodes; /* Sorted by id. */
    uint32_t nodes_count;
    const struct diag_group *groups; /* Sorted by id. */
    uint32_t groups_count;
    const struct diag_move *moves;
    uint32_t moves_count;
    const struct diag_note *notes;
    uint32_t notes_count;
    const struct diag_job *jobs; /* At most one. */
    uint32_t jobs_count;
    const struct diag_target *targets; /* Sorted by group; empty without a job. */
    uint32_t targets_count;
    /* The newest recovery point and the interval between points. Both are 0 unless a
     * continuous backup is monitored. */
    uint64_t point_at_ms, point_every_ms;
};

/* Appends the report. The caller checks b->error. */
void diag_encode(struct buf *b, const struct diag_report *r);

/* Decodes exactly one report into `arena`; the result does not refer to `bytes`.
 * Returns 0, KV_ENOMEM, or KV_EPROTO for wrong types, overlong lists or unsorted
 * ids. */
KV_MUST_CHECK int diag_decode(struct kv_bytes bytes, struct arena *arena,
                              struct diag_report *out);

/* Inserts a node with this id, in order. r->nodes must have room for it. */
struct diag_node *diag_node_insert(struct diag_report *r, uint64_t id);

/* These return NULL if there is no match. */
struct diag_node *diag_node_find(const struct diag_report *r, uint64_t id);
const struct diag_replica *diag_replica_find(const struct diag *f, uint64_t group);
const struct diag_peer *diag_peer_find(const struct diag *f, uint64_t id);
/* Returns true if either node reports that their link passes through a third node. */
bool diag_link_is_indirect(const struct diag_node *a, const struct diag_node *b);
/* Returns true if either node reports that their link is up, but impaired. */
bool diag_link_is_impaired(const struct diag_node *a, const struct diag_node *b);
/* Returns true if the node itself or any other reports that it is impaired. */
bool diag_node_is_impaired(const struct diag_report *r, const struct diag_node *n);
const struct diag_target *diag_target_find(const struct diag_report *r, uint64_t group);
bool diag_ids_have(struct diag_ids ids, uint64_t id);

bool diag_job_is_stuck(const struct diag_report *r);
/* Returns true if a job that is not stuck is adding or removing the group, and the
 * group owns no slots. Its replicas are being created or deleted, so it is normal that
 * some are missing or know no leader. */
bool diag_group_is_transient(const struct diag_report *r, const struct diag_group *g);

/* Returns the time recorded under `name`, or 0 if there is none. */
uint64_t diag_note_at_ms(const struct diag_report *r, const char *name);

/* Returns a quantile of the samples added since `before` (NULL: since startup),
 * interpolated within its bucket. Returns 0 if there are no samples. */
uint64_t diag_quantile_us(const struct diag_times *now, const struct diag_times *before,
                          uint32_t permille);

/* Part of diag_peer.trouble for a node that is too old to link with. */
#define DIAG_OUTDATED "runs a kvd before 0.8.0; restart it with this kvd"

#endif
