/* tests/sim/sim.h - the simulated world: real nodes over a heap of events.
 *
 * One process, one thread, one seed: nodes are the real struct node with the real
 * core, groups, codecs and state; clock, network, disk threads and clients are
 * simulated. Everything random comes from the seed, so a seed and a commit give one
 * run, byte for byte.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_SIM_H
#define KV_TESTS_SIM_SIM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "common/base/prng.h"
#include "rpc/msg.h"
#include "rpc/scan.h"
#include "rpc/token.h"
#include "server/env.h"
#include "server/node.h"
#include "storage/store.h"
#include "tests/lib/store_dir.h"
#include "tests/sim/coverage.h"
#include "tests/sim/faults.h"
#include "tests/sim/judge.h"
#include "tests/sim/linear.h"
#include "tests/sim/memory.h"
#include "tests/sim/trace.h"

enum {
    SIM_NODES_MAX = 7,
    SIM_CLIENTS_MAX = 64,
    SIM_GROUPS_MAX = 65,
    SIM_SLOT_ALL = KV_SLOTS, /* In place of a request's slot. */
    SIM_SLOT_UNKNOWN,
    SIM_BEGIN_US = 1000000, /* Time 0 means "never" in places. */
    SIM_PORTS = 1000, /* + 10 * node id: for clients; the next one is for nodes. */
};

/* What one seed does; drawn in swarm.c unless an option fixes it. */
struct sim_swarm {
    uint32_t nodes, groups, replicas, clients, keys;
    uint32_t ops_per_s;                   /* Over all clients. */
    uint32_t kinds;                       /* Of clients: bits, kinds.h. */
    uint32_t delay_us_min, delay_us_mean; /* One way. */
    uint32_t disk_us_min, disk_us_mean;
    uint32_t bug;           /* Planted (tests/lib/bug.h); never drawn. */
    struct sim_strengths f; /* Faults: faults.h. */
    uint32_t log_window, checkpoint_ms;
    uint32_t log_bytes_per_s; /* That a disk writes to the log; 0: no limit. */
    uint32_t value_bytes;     /* Of the clients of the kind `large`. */
    bool is_steady;           /* steady.c runs instead of faults. */
    bool is_partition;        /* partition.c does, */
    bool is_contended;        /* with steady transactions in place of faults. */
    bool is_degraded;         /* Or degraded.c runs, with the same clients. */
    bool is_overload;         /* Or overload.c does. */
    bool is_aged;             /* Episodes of age.c interrupt the faults. */
    uint32_t direct_nodes;    /* Bits by id: they have --disable-indirect-links. */
    bool lmdb;                /* The real store on a simulated disk. */
    bool keep;                /* Leave its folders behind. */
};

/* Counted where it happens; printed as the table of what happened. disk_*: with
 * --store lmdb, calls on the disk; crashes between the calls of a job, and of an
 * opening; writes that a crash kept, lost and tore; calls that failed; jobs without
 * space. */
#define SIM_COUNT_MAP(X)     \
    X(events)                \
    X(turns)                 \
    X(ops)                   \
    X(ops_ok)                \
    X(ops_fail)              \
    X(ops_unknown)           \
    X(keys_undecided)        \
    X(follower_reads)        \
    X(quorum_reads)          \
    X(quorum_ok)             \
    X(stale_reads)           \
    X(local_by_leader)       \
    X(session_reads)         \
    X(once_sessions)         \
    X(once_new)              \
    X(once_keys)             \
    X(once_txns)             \
    X(once_done_later)       \
    X(once_done_again)       \
    X(once_expired)          \
    X(once_gave_up)          \
    X(once_ahead)            \
    X(once_copies)           \
    X(once_copies_same)      \
    X(once_copies_old)       \
    X(once_other)            \
    X(once_delranges)        \
    X(once_ack_all)          \
    X(once_looks)            \
    X(delranges)             \
    X(delrange_keys)         \
    X(delrange_more)         \
    X(ttl_puts)              \
    X(ttl_ended)             \
    X(if_rev_puts)           \
    X(ends_put)              \
    X(ends_there)            \
    X(ends_gone)             \
    X(fill_tokens)           \
    X(fill_stored)           \
    X(fill_refused)          \
    X(bank_sums)             \
    X(bank_counts)           \
    X(bank_transfers)        \
    X(bank_not_there)        \
    X(bank_cross_slot)       \
    X(watch_opened)          \
    X(watch_resumed)         \
    X(watch_events)          \
    X(watch_progress)        \
    X(watch_overflow)        \
    X(watch_replaced)        \
    X(watch_cut_off)         \
    X(watch_compacted)       \
    X(watch_no_replica)      \
    X(watch_parts)           \
    X(watch_handoffs)        \
    X(watch_unclear)         \
    X(watch_from_pages)      \
    X(watch_feeds_shared)    \
    X(watch_feeds_merged)    \
    X(watch_catch_ups)       \
    X(marks_wide)            \
    X(marks_of_slot)         \
    X(marks_later)           \
    X(marks_at_target)       \
    X(watch_splits)          \
    X(watch_omitted)         \
    X(marks_awaited)         \
    X(locks_taken)           \
    X(locks_taken_later)     \
    X(locks_places)          \
    X(locks_unlogged)        \
    X(locks_not_got)         \
    X(locks_kept)            \
    X(locks_released)        \
    X(locks_infos)           \
    X(locks_sleeps)          \
    X(locks_ended)           \
    X(locks_expired)         \
    X(locks_changes)         \
    X(locks_changes_far)     \
    X(locks_fenced)          \
    X(locks_fenced_far)      \
    X(locks_made_up)         \
    X(locks_unrelated)       \
    X(locks_victims)         \
    X(locks_followed)        \
    X(locks_too_old)         \
    X(locks_ahead)           \
    X(locks_unsure)          \
    X(redis_pipelines)       \
    X(redis_scripts)         \
    X(redis_execs)           \
    X(redis_overtaken)       \
    X(redis_ttls)            \
    X(redis_items)           \
    X(redis_refused)         \
    X(redis_unknown)         \
    X(users_changes)         \
    X(users_tables)          \
    X(users_nodes_cut)       \
    X(principals_logins)     \
    X(principals_passwords)  \
    X(principals_refused)    \
    X(principals_let_in)     \
    X(principals_denied)     \
    X(principals_events)     \
    X(principals_watch_ends) \
    X(backups)               \
    X(backup_keys)           \
    X(backup_changes)        \
    X(backup_held)           \
    X(backup_restart)        \
    X(backup_filters)        \
    X(backup_accounts)       \
    X(backup_restless)       \
    X(backup_notes)          \
    X(flood_waves)           \
    X(flood_refused)         \
    X(flood_leases)          \
    X(cross_transfers)       \
    X(cross_elses)           \
    X(cross_sums)            \
    X(leased_puts)           \
    X(leased_fenced)         \
    X(leased_gone)           \
    X(guards_expired)        \
    X(guards_passed)         \
    X(snapshot_ranges)       \
    X(read_claim_turns)      \
    X(cross_shared)          \
    X(cross_lists)           \
    X(cross_redis)           \
    X(cross_steps)           \
    X(cross_pages)           \
    X(cross_counts)          \
    X(cross_mgets)           \
    X(cross_reads_beside)    \
    X(cross_overflows)       \
    X(cross_fenced)          \
    X(cross_with_w)          \
    X(cross_many_groups)     \
    X(cross_tried_again)     \
    X(cross_once)            \
    X(cross_delegated)       \
    X(cross_parallel)        \
    X(cross_reserved)        \
    X(cross_wide)            \
    X(cross_dropped)         \
    X(cross_void)            \
    X(cross_repeated)        \
    X(cross_late_parts)      \
    X(cross_forgets)         \
    X(cross_edges)           \
    X(cross_ambushes)        \
    X(cross_handovers)       \
    X(cross_crashes)         \
    X(groups_seeds)          \
    X(groups_seeds_moved)    \
    X(groups_accepted)       \
    X(groups_refused)        \
    X(groups_cancels)        \
    X(groups_jobs_done)      \
    X(groups_handoffs)       \
    X(groups_aborts)         \
    X(groups_new_attempts)   \
    X(groups_retired)        \
    X(groups_imports)        \
    X(groups_rows)           \
    X(groups_ambushes)       \
    X(groups_fan_outs)       \
    X(groups_scans)          \
    X(large_puts)            \
    X(large_gets)            \
    X(wan_seeds)             \
    X(wan_bytes)             \
    X(wan_queued)            \
    X(wan_shared)            \
    X(steady_latencies)      \
    X(steady_failovers)      \
    X(partition_rounds)      \
    X(partition_untolerated) \
    X(partition_returns)     \
    X(contended_rounds)      \
    X(partition_flaps)       \
    X(partition_via_crashes) \
    X(partition_via_pauses)  \
    X(degraded_faults)       \
    X(degraded_requests)     \
    X(degraded_late)         \
    X(degraded_harmless)     \
    X(degraded_relapses)     \
    X(degraded_quorums)      \
    X(overload_seeds)        \
    X(links_impaired)        \
    X(tcp_retransmits)       \
    X(tcp_bytes)             \
    X(tcp_test_bytes)        \
    X(tcp_too_large)         \
    X(age_pauses)            \
    X(age_pauses_noticed)    \
    X(age_stranded_writes)   \
    X(age_isolations)        \
    X(age_outages)           \
    X(age_rolling)           \
    X(age_survivors)         \
    X(age_late_survivors)    \
    X(age_times_judged)      \
    X(tunnels)               \
    X(tunnels_in_swarm)      \
    X(tunnels_secured)       \
    X(tunnel_copies)         \
    X(dials_cut)             \
    X(frames)                \
    X(frame_bytes)           \
    X(nodes_left)            \
    X(replicas_closed)       \
    X(nodes_added)           \
    X(log_jobs)              \
    X(state_jobs)            \
    X(read_jobs)             \
    X(leaders)               \
    X(commits)               \
    X(checkpoints)           \
    X(snapshots)             \
    X(halts)                 \
    X(peace_partial)         \
    X(left_dead)             \
    X(disks_new)             \
    X(changes_done)          \
    X(changes_refused)       \
    X(versions_changed)      \
    X(old_maps)              \
    X(raise_crashes)         \
    X(heal_away)             \
    X(heal_back)             \
    X(heal_at_peace)         \
    X(rescues)               \
    X(rescues_refused)       \
    X(rescue_left_alone)     \
    X(rescue_went_on)        \
    X(rescue_began)          \
    X(rescue_replaced)       \
    X(left_cut_off)          \
    X(probes)                \
    X(reconnects)            \
    X(disk_calls)            \
    X(disk_cuts)             \
    X(disk_open_cuts)        \
    X(disk_kept)             \
    X(disk_lost)             \
    X(disk_torn)             \
    X(disk_errors)           \
    X(disk_uncounted_starts) \
    X(disk_no_space)         \
    SIM_FAULT_COUNT_MAP(X)

struct sim_counts {
#define SIM_COUNT_FIELD(name) uint64_t name;
    SIM_COUNT_MAP(SIM_COUNT_FIELD)
#undef SIM_COUNT_FIELD
};

struct sim;
struct client_kind;
struct sim_options;
struct peace;
struct mem_store;
struct holders;
struct rescue;
struct chains;
struct store_lmdb;
struct tables;
struct crossers;
struct tries;
struct shards;
struct steady;
struct degraded;
struct load;
struct tcp_sender;

struct sim_node {
    struct env env; /* First: the node's env pointer is this. */
    struct sim *sim;
    struct prng prng; /* What it draws, and how its disk is. */
    uint32_t id;
    struct mem_store *disk; /* Survives crashes. NULL: it is the other one. */
    struct store_lmdb *lmdb;
    struct node *node; /* NULL while it is down. */
    uint64_t life;     /* Counts starts; events of an older life are dropped. */
    uint8_t closed[SIM_GROUPS_MAX]; /* How often it closed a replica and went on. */
    bool halted;
    bool dying; /* Being crashed: nothing that it says or does is seen. */
    /* What it is going to die of; 0: nothing. */
    uint32_t doom_in;    /* Calls of its env until it dies in that turn. */
    uint32_t doom_job;   /* 1 + enum sim_job_doom. */
    uint32_t stall_job;  /* The same, of a job that will hang: */
    uint64_t stall_us;   /* so much longer. */
    bool doom_job_after; /* The job is done when it dies. */
    int halt_code;
    char halt_why[256];
    uint64_t paused_since_us,
        paused_until_us;    /* The first only in an episode (age.h). */
    uint64_t marked_conn;   /* The last connection from before the end of a pause. */
    uint64_t busy_until_us; /* The end of the CPU time that it has used (strain.h). */
    bool is_in_turn;        /* It has had events since its last node_turn_end(). */
    uint64_t spin_us;       /* The latest instant at which it did not sleep, */
    uint64_t spin_allocations; /* memory_allocations() when that began, */
    uint32_t spins;            /* and the iterations since. */
    int64_t rate_ppm;
    uint64_t clock_base_us; /* What its clock showed when the world began. */
    /* What is wrong with its disk (faults_disk.c). */
    bool is_lost;     /* Its directory or a vote of it: it must not take part again. */
    uint32_t replica; /* Number of its replicas; 0: an empty disk (disks.h). */
    uint32_t level_max; /* What its version of kvd speaks. */
    bool is_away;       /* So says the newest map that was seen: it is healed. */
    bool is_gone;       /* It was removed, and ended. */
    uint32_t join;      /* The secret that it was added with again; 0: a founder. */
    bool is_old;        /* An older copy of it lies there: it may have forgotten. */
    struct mem_image *image;   /* A copy of it; NULL: none yet. */
    uint64_t image_generation; /* The number of that copy's generation. */
    bool has_misread;          /* A read of this life will fail, or did. */
    bool has_io_error;         /* A write of this life will fail, or did. */
    uint64_t disk_slow_until_us, disk_stalled_until_us;
    uint64_t disk_late_until_us; /* A job runs that `slow` or `stall` has delayed. */
    uint32_t memory_in;          /* Allocations until one fails (memory.h). */
    bool has_memory_fault;       /* One will fail in this life, or did. */
    uint64_t boots;              /* Names its steady clock; 0: that has no name. */
    int64_t wall_off_ms;         /* What its wall clock is wrong by. */
    uint64_t tick_at_us;         /* When the next tick event fires; 0 none. */
    /* Moments (auth_sim.h): of its certificate, and of the one that it gets later. */
    uint64_t certificate, cut;
    uint64_t renews_us;
    struct disk_job *running[DISK_LANES_COUNT];
    struct disk_job *queue_head[DISK_LANES_COUNT], *queue_tail[DISK_LANES_COUNT];
};

/* One end of a connection between two nodes. */
struct sim_link {
    uint32_t owner, peer_node;
    uint64_t life;  /* Of the owner. */
    uint64_t other; /* The other end, 0 while dialing. */
    uint64_t last_at_us;
    uint64_t sent_us;     /* When its queued bytes will have left the owner (wan.h). */
    uint64_t certificate; /* Its moment, of the other end (auth_sim.h). */
    uint64_t mate;        /* The link on which its owner sends its input, or 0. */
    uint64_t far; /* The opposite end of the tunnel that it is an end of, or 0. */
    struct tcp_sender *sender; /* NULL until it sends through a bottleneck (tcp.h). */
    uint64_t packets, retransmits; /* Sent, */
    uint64_t out_of_order;         /* and received after a gap. */
    bool is_test;                  /* It carries the padding of a link test. */
    bool has_gap;                  /* A cut has dropped some of its output. */
    bool is_plain;                 /* It was dialed without TLS. */
    bool awaits_tls; /* An end of a tunnel, before the handshake between the ends. */
    bool open;
};

/* One direction between two nodes (wan.h). All 0 on a LAN. */
struct sim_path {
    uint64_t delay_us;
    uint64_t bytes_per_s;
    uint64_t busiest; /* The link with the longest backlog. */
};

/* What degrades one direction of a path (tcp.h). A field that is 0 has no effect. */
struct sim_bottleneck {
    uint32_t bytes_per_s;
    uint32_t loss_ppm;
    uint32_t packet_bytes_max;
    uint32_t delay_us;
    uint32_t queue_us; /* Of packets that a sender may put before those of others. */
    uint64_t free_us;  /* When its queued packets will have left. */
};

enum sim_event_kind {
    EV_TICK,
    EV_DISK,
    EV_LINK_CONNECT, /* At the dialed node. */
    EV_LINK_OPEN,    /* At the dialing node. */
    EV_LINK_DATA,
    EV_LINK_CLOSED,
    EV_CONN_OPEN,
    EV_CONN_DATA,
    EV_CONN_CLOSED, /* At the node. */
    EV_CLIENT_DATA,
    EV_CLIENT_CLOSED,
    EV_CLIENT_WAKE,
    EV_RESTART,
    EV_NEMESIS,
    EV_LINK_SEND, /* A connection may transmit a packet (tcp.h). */
};

struct sim_event {
    uint64_t at_us, seq;
    enum sim_event_kind kind;
    uint32_t node; /* Whose event; clients: number of the client. */
    uint64_t life; /* Of the node. */
    uint64_t id;   /* Link, conn. */
    uint64_t arg;
    uint8_t *data; /* Owned by the event. */
    uint32_t len;
};

enum {
    SIM_KEYS_MAX = 900,
    SIM_TOKEN_BYTES = TOKEN_HEAD_BYTES + SIM_GROUPS_MAX * TOKEN_GROUP_BYTES_MAX,
};

/* What was committed since when (levels.c). */
struct sim_fact {
    uint64_t at_us;
    uint32_t group;
    raft_index commit;
};

struct sim_past {
    struct sim_fact *facts; /* In order of time. */
    size_t count, cap;
    raft_index newest[SIM_GROUPS_MAX];
};

struct sim_client {
    struct prng prng; /* What it asks for. */
    uint32_t number;
    const struct client_kind *kind;   /* Of the client, */
    const struct client_kind *asking; /* and whose the request under way is. */
    void *own;                        /* Of the kind. */
    uint32_t node;                    /* Connected to; 0 not. */
    uint64_t conn;                    /* 0: none. */
    uint64_t opens_us;                /* When the node hears of it. */
    uint32_t msgid;
    bool busy;
    bool
        is_extra; /* The request is one of client_prompt(); its usual wake-up is due. */
    bool *probe;  /* Set when the write under way is done; NULL: it is no probe. */
    /* The request under way (workload.c). */
    enum rpc_method method;
    int wants;       /* Error that it must get; 0: any outcome. */
    bool in_history; /* op goes there when it ends. */
    bool is_range;   /* Reads the keys [range_from, range_to) of a family; to
                      * UINT32_MAX: all. */
    uint32_t range_from, range_to;
    uint32_t slot;   /* Of all its keys, or SIM_SLOT_*. */
    uint32_t ttl_ms; /* Of the put under way; 0: none (vanish.c). */
    struct linear_op op;
    uint64_t least[SIM_GROUPS_MAX];       /* Revisions committed when it was asked, */
    raft_term least_term[SIM_GROUPS_MAX]; /* and the newest term that had a leader. */
    uint64_t asked_step;                  /* Steps judged before it was asked. */
    enum rpc_level level;                 /* levels.c: asked for, */
    uint32_t max_age_ms;                  /* with this bound; UINT32_MAX: none, */
    bool has_token;                       /* and with a token. */
    bool is_snapshot;                     /* The request has that option. */
    uint8_t token[SIM_TOKEN_BYTES];
    size_t token_len;
    uint64_t seen[SIM_GROUPS_MAX]; /* What the token stands for. */
    uint64_t seen_key[SIM_KEYS_MAX];
    uint64_t deadline_us;
    uint64_t deaf_until_us; /* watcher.c: it reads nothing. */
    uint64_t wake_us;       /* The kind wants to go on then; 0: after thinking. */
    struct scan scan;
    uint8_t *in;
    size_t in_len, in_cap;
    struct rpc_decoder decoder;
};

/* What a revision changed (truth.h). */
struct sim_truth_rev {
    uint8_t *changes; /* [len] */
    uint32_t len;
    uint32_t node; /* That showed it first. */
    bool is_known;
    bool has_prevs; /* Values before are known, too. */
};
struct sim_truth {
    struct sim_truth_rev *revs; /* [cap] By log index. */
    size_t cap;
    raft_index newest; /* That is known. */
};
/* Up to where a process was looked at. */
struct sim_truth_seen {
    uint64_t life;
    uint64_t rev;
};

/* The state of the fault `groups` (groups.h). */
struct sim_groups {
    struct prng prng;
    uint64_t due_us;              /* When the operator acts next. */
    uint64_t calm_until_us;       /* No fault of SIM_NEMESIS_MAP begins before then. */
    uint64_t ambush_us;           /* The earliest time of the next aimed fault, */
    uint32_t ambush_at;           /* and the step that it waits for. */
    uint32_t bursts;              /* How many more steps get a burst of requests, */
    uint64_t burst_us;            /* and when the latest burst ends. */
    uint32_t skew_ms;             /* Wall clocks are off by up to this much. */
    bool is_canceling;            /* The operator's next action is to cancel the job. */
    char ids[3 * SIM_GROUPS_MAX]; /* The arguments of the latest cluster.set_groups. */
    uint32_t last;
    uint32_t scan_keys; /* Bits: the keys of scanner.h that exist. */
};

/* The state of --probes (probes.h). */
struct sim_probes {
    uint64_t due_us, rounds;
    uint64_t conn;     /* Of the latest probe, */
    char statuses[32]; /* and of its responses, each followed by a space. */
};

/* The state of progress.h. */
struct sim_progress {
    uint64_t due_us; /* Of the next sample. */
    uint64_t
        setbacks; /* Crashes and resets so far; each restarts the elections' time. */
    bool awaits_leader;
    uint32_t leaderless_ms[SIM_GROUPS_MAX];
    struct sim_overdue {
        uint64_t read_jobs; /* Their count when the round began. */
        raft_term term;     /* Of the leader; 0: nothing is overdue. */
        uint64_t since_us;
        uint64_t id;          /* The key's expiry time, or the reply's revision. */
        uint64_t leased_gone; /* All leased keys are due at the same time. */
        raft_index round_end;
        uint32_t rounds;
        uint32_t turns; /* How often it has waited for the parts and readers up to: */
        uint64_t holders_rev, readers_age;
    } overdue[SIM_GROUPS_MAX], handovers[SIM_GROUPS_MAX];
};

/* The state of strain.h. */
struct sim_strain {
    bool is_contending; /* The writers of a contended seed run. */
    bool is_fsync_over;
    uint32_t in_flight; /* Requests of the batch job. */
};

/* The state of age.h. */
struct sim_age {
    bool is_in_episode;               /* No random fault begins, */
    bool is_quiet;                    /* and no client sends a request, */
    uint64_t until_us;                /* at least until then; 0 before the first. */
    bool had_no_ttls[SIM_GROUPS_MAX]; /* At some time in this episode. */
    uint64_t episodes_us;             /* The length of all episodes so far. */
};

/* An entry at which a group's revisions jump (jumps.h). */
struct sim_jump {
    uint32_t group;
    raft_index index;
    uint64_t rev;
};

struct sim_raise {
    struct prng prng;
    uint32_t first_level; /* Of the first map; 0: the nodes choose it. */
    raft_term proposed_term;
    uint32_t crashes_left;
};

struct sim {
    uint64_t seed;
    struct prng prng; /* The world's: networks, clients, and what happens at the end. */
    struct prng chances[CHANCES_COUNT];
    struct prng *dice;           /* What faults_draw() takes. */
    uint64_t begun[SIM_NEMESES]; /* Faults by kind. */
    uint32_t slow_factor;        /* Of disks that are slow. */
    uint32_t hunted_group;       /* Its new leaders die, */
    uint64_t hunt_until_us;      /* until then. */
    uint64_t now_us, end_us, seq, next_id;
    bool healed; /* Second phase: no new faults. */
    bool gone;   /* Its process died: what its pointers lead to is not there. */
    const struct sim_options *options;
    uint64_t faults; /* The highest number of one that began or was left out. */
    struct sim_swarm swarm;
    uint32_t last_group; /* The highest id that a group ever had. */
    struct sim_groups groups;
    struct sim_probes probes;
    struct sim_progress progress;
    struct sim_newest_copy {
        uint64_t due_us;     /* Of the next sample. */
        uint64_t waited_ms;  /* For a copy that no node has. */
        uint64_t replace_us; /* Of the next `node replace`. */
    } newest_copy;
    struct sim_strain strain;
    struct sim_age age;
    struct sim_jump *jumps; /* In the order in which they were applied. */
    uint32_t jumps_count;
    struct shards *shards; /* NULL: the seed has no fault `groups`. */
    struct sim_counts counts;
    struct sim_event *heap;
    size_t heap_count, heap_cap;
    struct sim_node nodes[SIM_NODES_MAX + 1];       /* By id; [0] unused. */
    bool cut[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1]; /* [from][to] */
    bool is_ruined[SIM_GROUPS_MAX];         /* No other replica has what it lost. */
    bool number_given[JUDGE_NODES_MAX + 1]; /* Replicas that there were (disks.h). */
    /* What was committed when a replica began to learn. */
    raft_index learns_at[SIM_GROUPS_MAX][JUDGE_NODES_MAX + 1];
    uint64_t epoch_seen; /* Of the newest map that was seen. */
    bool is_upgrading;   /* The operator asked for a higher level. */
    uint32_t level_seen; /* The highest feature level that any node's map has had. */
    struct sim_raise raise;
    struct rescue *rescue; /* NULL: that act is not on (rescue.h). */
    bool is_rescued;       /* The judge is told no more of logs and replicas. */
    uint64_t clogged_until_us[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1];
    uint32_t under_way[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1];    /* Deliveries. */
    struct sim_path paths[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1]; /* [from][to] */
    /* [from][to]. Node 0 stands for all others, whose links then share it. */
    struct sim_bottleneck bottlenecks[SIM_NODES_MAX + 1][SIM_NODES_MAX + 1];
    uint64_t long_send_us;     /* The arrival of the latest send of over a second. */
    struct steady *steady;     /* NULL except during steady_run(). */
    struct degraded *degraded; /* NULL except in a degraded seed. */
    struct load *load;         /* NULL except in an overload seed. */
    struct sim_link *links;
    size_t links_cap; /* Link ids are 1 + index. */
    struct sim_client clients[SIM_CLIENTS_MAX];
    struct linear_op *ops;
    size_t ops_count, ops_cap;
    uint64_t next_value;
    struct sim_past past;
    struct sim_truth truth[SIM_GROUPS_MAX];
    struct sim_truth_seen truth_seen[SIM_NODES_MAX + 1][SIM_GROUPS_MAX];
    struct holders *holders;   /* Locks; NULL: no client locks. */
    struct chains *chains;     /* What is changed under them. */
    struct crossers *crossers; /* NULL: no transaction is over groups, */
    struct tries *tries;       /* and then this is. */
    struct tables *tables;     /* Of users; NULL: authentication is off. */
    struct prng auth_prng;     /* Used only in seeds with authentication. */
    uint32_t locked_of_4;      /* Starts, of 4, that require authentication. */
    uint64_t moment;           /* Time of the last revocation. */
    struct arena peek;         /* kinds.c: a value of the state. */
    char dir[STORE_DIR_BYTES]; /* With the folders of all nodes; "": none. */
    struct sim_cover cover;
    struct trace trace;
    struct judge judge; /* The first violation is in it. */
};

/* ---- world.c: nodes, clocks, disks ---- */
void world_start_node(struct sim *s, uint32_t id);
void world_crash_node(struct sim *s, uint32_t id);
/* Its jobs never come back. */
void world_drop_jobs(struct sim_node *n);
bool world_is_up(const struct sim *s, uint32_t id);
void world_turn_end(struct sim *s, uint32_t id);
void world_disk_event(struct sim *s, uint32_t id, enum disk_lane lane);
extern const struct env_ops world_env_ops;

/* ---- store.c: a node's store, in memory or on a simulated disk ---- */
/* Makes a new one. 0, or a KV_E* with a line in `text`. */
KV_MUST_CHECK int store_make(struct sim *s, uint32_t id, char *text, size_t text_bytes);
void store_free_all(struct sim *s);
/* The open store, also of a node that is down; another one after a crash. */
struct store *store_of(struct sim_node *n);
void store_run(struct sim_node *n, struct disk_job *job);
/* A write will fail; there is no space, with the reserve gone as well, or there is. */
void store_fail_write(struct sim_node *n);
void store_full(struct sim_node *n, bool full);
void store_full_to_the_brim(struct sim_node *n);
/* The power fails: what was under way may have happened, in part or as a whole. */
void store_crash_begin(struct sim_node *n);
/* The node is gone: what is left can be looked at with store_of(). */
void store_crash_end(struct sim_node *n);
/* Another program works on the store of a node that is down, and then the power fails.
 * Returns what `work` does. */
int store_call(struct sim_node *n, int (*work)(struct store *s, void *ctx), void *ctx);
/* Before a node starts. Returns as store_make(). */
KV_MUST_CHECK int store_start(struct sim_node *n, char *text, size_t text_bytes);

/* ---- heap.c ---- */
void heap_push(struct sim *s, struct sim_event ev);
bool heap_pop(struct sim *s, struct sim_event *out);

/* ---- net.c ---- */
/* Both ends hear that the connections between these nodes are gone; other 0: all. */
void net_reset(struct sim *s, uint32_t node, uint32_t other);
uint64_t net_dial(struct sim *s, uint32_t from, uint16_t port, bool is_plain);
/* As env_ops.link_join and link_secure. `near` leads to the opener of the tunnel. */
void net_link_join(struct sim *s, uint64_t near, uint64_t far);
void net_link_secure(struct sim *s, uint64_t link);
/* The node that reads what the owner of a link sends, also through a tunnel. */
uint32_t net_far_node(const struct sim *s, const struct sim_link *l);
int net_link_send(struct sim *s, uint32_t from, uint64_t link, struct kv_bytes frames);
/* The owner of a link receives these bytes at `at_us`. */
void net_deliver(struct sim *s, uint64_t link, struct kv_bytes bytes, uint64_t at_us);
uint64_t net_link_queued(struct sim *s, uint64_t link);
void net_link_close(struct sim *s, uint32_t from, uint64_t link);
void net_event(struct sim *s, struct sim_event *ev);
void net_node_down(struct sim *s, uint32_t id);
uint64_t net_delay_us(struct sim *s);

/* ---- client.c ---- */
void client_init_all(struct sim *s);
/* They had stopped asking, and begin again. */
void client_wake_all(struct sim *s);
/* An idle client sends a request at this time, in addition to its usual ones. */
void client_prompt(struct sim *s, uint32_t number, uint64_t at_us);
void client_event(struct sim *s, struct sim_event *ev);
void client_from_node(struct sim *s, uint32_t node, uint64_t conn,
                      struct kv_bytes bytes);
void client_close_from_node(struct sim *s, uint32_t node, uint64_t conn);
void client_node_down(struct sim *s, uint32_t node);
bool client_all_idle(const struct sim *s);
/* It has no request under way: its connection ends, the next one goes elsewhere. */
void client_hang_up(struct sim *s, struct sim_client *c);
/* Delivers a request up to two seconds late, on a connection that nobody reads. */
void client_send_late(struct sim *s, struct sim_client *c, const struct buf *b);
/* An idle client writes to this group, through a node of the core. */
void client_probe(struct sim *s, struct peace *p, uint32_t group);
void client_free_all(struct sim *s);

/* ---- watcher.c ---- */
/* What a connection has not taken yet. */
uint64_t watcher_queued(const struct sim *s, uint64_t conn);
/* Returns false, with the reason in p->why, while a watch owes an event or a mark. */
bool watchers_are_served(struct sim *s, struct peace *p);

/* ---- watch.c: what the judge is told ---- */
void watch_init(struct sim *s);
void watch_stepped(struct env *e, const struct env_step *step);
void watch_confirmed(struct env *e, const struct group *g,
                     const struct raft_confirmation *c, uint64_t index);
/* A process starts over its disk; one ended, or its disk was changed. */
void watch_start(struct sim *s, uint32_t id);
void watch_crash(struct sim *s, uint32_t id);
/* The node closed a replica that the map does not want any more. */
void watch_closed(struct sim *s, uint32_t id, uint32_t group);
/* A turn of the node ended. */
void watch_turn(struct sim *s, uint32_t id);
void watch_frames(struct sim *s, struct kv_bytes frames);

/* ---- check.c ---- */
void check_history(struct sim *s);

/* ---- report.c ---- */
void report_failure(const struct sim *s, const struct sim_options *o);

/* ---- run.c ---- */
/* Notes a failure of invariant 18: a node does not work. Others: judge_fail(). */
void sim_fail(struct sim *s, const char *format, ...) KV_PRINTF(2, 3);
void sim_note(struct sim *s, uint32_t node, const char *line);
/* The world goes on for so long, or until the seed fails. */
void sim_run_for(struct sim *s, uint32_t ms);
static inline bool sim_failed(const struct sim *s)
{
    return s->judge.violated != JUDGE_NOTHING;
}

/* What came of it. */
struct sim_result {
    enum judge_number violated; /* JUDGE_NOTHING: all is well. */
    int death; /* The signal that its process died of; 0: it did not. */
    uint64_t sim_us, failed_us; /* Simulated, without episodes; when it failed. */
    uint64_t peace_us;          /* From the last fault until all was well. */
    uint64_t digest;
    uint64_t faults; /* Their highest number. */
    struct sim_swarm swarm;
    struct sim_counts counts;
    struct sim_cover cover;
};

/* Runs one seed in `s`, which the caller took from kv_mem_zalloc() or a zeroed shared
 * mapping; true when all is well. */
bool sim_run(struct sim *s, uint64_t seed, const struct sim_options *o,
             struct sim_result *out);

#endif
