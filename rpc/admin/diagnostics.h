/* rpc/admin/diagnostics.h - all that nodes say of themselves, and the report that
 * gathers it.
 *
 * `cluster.facts` is answered with one report, as a bin: it has more items than a
 * response may. With `forward: false` only the asked node has facts in it.
 *
 * As bytes a struct is a MessagePack map of its fields' names; what is 0 or empty is
 * left out. A list of structs is an array of arrays: the names, then one of values for
 * each. Readers pass over names that they do not know, so a new one needs no level.
 *
 * All numbers have 64 bits, and 0 also stands for "not known". Texts are printable
 * ASCII; an encoder takes NULL for "", the decoder never gives NULL for a text. Times
 * that end in _at_ms are since 1970, all others are spans. The structs own nothing.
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
    DIAG_BUCKETS = 14,
    DIAG_SLOW_MAX = 32,
    DIAG_NOTES_MAX = 64,
    DIAG_IGNORED_MAX = 16,
    DIAG_TEXT_MAX = 255,         /* Longer texts are cut. */
    DIAG_SYNC_SLOW_US = 50000,   /* See sync_slow_ms. */
    DIAG_ARENA_BYTES = 32 << 20, /* Enough to decode and judge the largest report. */
};

/* Upper bounds of the buckets in us, as those of /metrics; the last is UINT64_MAX. */
extern const uint64_t diag_bucket_us[DIAG_BUCKETS];

enum diag_stage {
    DIAG_QUEUE,
    DIAG_DISK,
    DIAG_PEERS,
    DIAG_APPLY,
    DIAG_ANSWER,
    DIAG_STAGES,
};

/* Ids of nodes. Among voters 0 is a replica on a disk that no node has any longer. */
struct diag_ids {
    const uint32_t *ids;
    uint32_t count; /* At most KV_NODES_MAX. */
};

/* Since the node's start; not cumulative. */
struct diag_times {
    uint64_t buckets[DIAG_BUCKETS];
};

/* Sums over `count` requests since the node's start. */
struct diag_stages {
    uint64_t count;
    uint64_t us[DIAG_STAGES];
};

struct diag_slow {
    uint64_t ago_ms;
    const char *method; /* Never a key. */
    uint64_t group;
    uint64_t us[DIAG_STAGES];
    const char *trace; /* Its id, if it came with one. */
};

/* Another node of the map, as this one hears it. */
struct diag_peer {
    uint64_t id;
    bool is_heard;       /* The link is up, and something came through it lately. */
    uint64_t silent_ms;  /* For how long nothing came. */
    const char *trouble; /* Why one refuses the other. */
};

/* A replica on this node, that of `meta` (0) too. */
struct diag_replica {
    uint64_t group;
    uint64_t term;
    uint64_t leader;    /* The node, as far as this one knows; 0: none. */
    uint64_t leader_ms; /* For how long that has been so. */
    uint64_t last, commit, applied;
    uint64_t age_ms;            /* How old its state can be at most: raft_age_get(). */
    bool is_unaged;             /* That is not known. */
    bool is_damaged;            /* Impaired, or without its state. */
    bool is_rollback_suspected; /* It does not vote for now. */
    uint64_t bytes;             /* Of keys and values. */
    /* The configuration in force here. The second half only while it is joint. */
    struct diag_ids voters, voters_old;
    uint64_t w, w_old; /* 0: the majority. */
    /* Leader: nodes whose answers it does not count (amnesiac, without state, or in a
     * snapshot). */
    struct diag_ids uncounted;
};

/* A setting that has no effect, because the cluster has stored another value. */
struct diag_ignored {
    const char *name; /* Without the dashes. */
    const char *what, *command;
};

/* What one node says of itself. */
struct diag {
    uint64_t id;
    const char *version;
    uint64_t level, level_max; /* Of its map; the highest that it speaks. */
    uint64_t epoch;
    uint64_t uptime_ms;
    bool is_stopping;
    bool wants_to_lead; /* --lead */
    uint64_t wall_at_ms;
    bool is_clock_unsynced; /* The kernel says so. */
    uint64_t machine;       /* Equal for nodes under one kernel: a hash of boot_id. */

    const char *data_dir;
    const char *fs; /* "ext4", "xfs", "btrfs", "nfs", "tmpfs", "overlay", ... */
    bool is_cow;    /* btrfs, and the files lack NOCOW. */
    uint64_t disk_bytes, disk_free_bytes; /* Of the file system. */
    uint64_t log_bytes, log_quota_bytes, state_bytes, state_quota_bytes;
    bool is_full;            /* Ordinary writes are refused. */
    bool is_reserve_gone;    /* The room that is kept for deletes is used up. */
    struct diag_times syncs; /* Commits to the log. */
    uint64_t sync_p99_us;    /* Of late: a minute or so. */
    uint64_t sync_slow_ms;   /* For how long that has been above DIAG_SYNC_SLOW_US. */
    bool is_uring_off;
    uint64_t scrub_bytes_per_s, scrub_rounds, damages; /* Since its start. */
    uint64_t differing; /* Groups whose replicas hold different data. */

    uint64_t files_open, files_max;
    uint64_t connections, connections_max;
    uint64_t memory_bytes, swap_bytes; /* VmRSS, VmSwap */

    uint64_t auth;           /* enum rpc_auth_state */
    const char *tls_cluster; /* The name in its certificate. */
    uint64_t cert_until_at_ms, authority_until_at_ms, public_until_at_ms;
    uint64_t cert_warn_ms, authority_warn_ms, public_warn_ms; /* struct tls_warnings */
    bool is_intermediate_first;

    uint64_t reads, writes; /* Of its clients, Redis too, since its start. */
    struct diag_times gets, puts;
    struct diag_stages read_stages, write_stages;

    bool listens_on_all; /* On a wildcard address. */

    const struct diag_peer *peers;
    uint32_t peers_count;
    const struct diag_replica *replicas; /* Ascending groups. */
    uint32_t replicas_count;
    const struct diag_slow *slow; /* The slowest of the last 10 minutes. */
    uint32_t slow_count;
    struct diag_ids foreign; /* Nodes of other clusters that connect to this one. */
    const struct diag_ignored *ignored;
    uint32_t ignored_count;
};

enum diag_answer {
    DIAG_NONE,    /* No answer in time, or it was not asked. */
    DIAG_NO_MORE, /* It answers, but is too old for the question. */
    DIAG_GIVEN,
};

/* A node of the map. */
struct diag_node {
    uint64_t id;
    const char *host, *zone;
    uint64_t client_port, http_port;
    uint64_t state; /* enum map_state */
    bool is_reader;
    uint64_t answer; /* enum diag_answer */
    /* Its clock less the asked node's, halfway through the trip: +- trip_ms / 2. */
    int64_t clock_ms;
    uint64_t trip_ms;
    struct diag diag; /* With DIAG_GIVEN; else zeroes. */
};

/* A group of the map, and `meta` (0). Who votes today is said by its replicas. */
struct diag_group {
    uint64_t id;
    uint64_t slots;
    struct diag_ids wanted; /* Where the map wants its voters; none for `meta`. */
};

struct diag_move {
    uint64_t group;
    const char *state, *why; /* As in struct rpc_move. */
    uint64_t age_ms, bytes, copied;
    struct diag_ids from, to;
};

struct diag_note {
    const char *name; /* "backup", "drill", "restore" */
    uint64_t at_ms;
};

struct diag_report {
    uint64_t cluster, epoch, level;
    uint64_t asked;          /* The node that made the report, */
    uint64_t wall_at_ms;     /* and its clock. */
    uint64_t created_at_ms;  /* 0: before there were founding numbers. */
    bool keeps_notes;        /* The cluster's level has them. */
    bool is_restoring;       /* It is closed until a restore has ended. */
    struct diag_node *nodes; /* Ascending ids. */
    uint32_t nodes_count;
    const struct diag_group *groups; /* Ascending ids. */
    uint32_t groups_count;
    const struct diag_move *moves;
    uint32_t moves_count;
    const struct diag_note *notes;
    uint32_t notes_count;
};

/* Appends the report; the buffer's error tells whether it fitted. */
void diag_encode(struct buf *b, const struct diag_report *r);

/* Reads exactly one. All that it points to is in the arena, nothing in `bytes`.
 * Returns 0; KV_EPROTO (wrong types, too long lists, ids out of order); KV_ENOMEM. */
KV_MUST_CHECK int diag_decode(struct kv_bytes bytes, struct arena *arena,
                              struct diag_report *out);

/* NULL: there is none. */
struct diag_node *diag_node_find(const struct diag_report *r, uint64_t id);
const struct diag_replica *diag_replica_find(const struct diag *f, uint64_t group);
const struct diag_peer *diag_peer_find(const struct diag *f, uint64_t id);
bool diag_ids_have(struct diag_ids ids, uint64_t id);

/* When the note was left; 0: never. */
uint64_t diag_note_at_ms(const struct diag_report *r, const char *name);

/* The time below which `permille` of those lie that came since `before` (NULL: since
 * the start), interpolated within its bucket; 0: none came. */
uint64_t diag_quantile_us(const struct diag_times *now, const struct diag_times *before,
                          uint32_t permille);

#endif
