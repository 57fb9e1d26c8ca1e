/* server/node.h - one node: its groups, its peers, its clients, its cluster map.
 *
 * A node is a value without globals: kvd makes one, the simulator seven. It is told
 * what happened through the events below and acts through struct env. This
 * header is for server/ itself, server/uv/ and tests; struct node is opened here
 * because its parts (router, peers, bootstrap, balance) are files of their own.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_NODE_H
#define KV_SERVER_NODE_H

#include "common/base/arena.h"
#include "rpc/map.h"
#include "rpc/msg.h"
#include "rpc/user.h"
#include "server/apply/history.h"
#include "server/checkpoint_turns.h"
#include "server/disk.h"
#include "server/env.h"
#include "server/node_services.h"
#include "server/pause.h"
#include "server/request/verdict.h"
#include "server/serving.h"
#include "server/work_budget.h"
#include "server/group/group_limits.h"
#include "storage/store.h"

enum {
    NODE_META_GROUP = 0,
    NODE_DEADLINE_MS_MAX = 60 * 1000, /* Of any request. */
};

/* One node of --initial-cluster. */
struct node_address {
    uint32_t id;
    char host[KV_HOST_BYTES_MAX + 1];
    uint16_t client_port;
    uint16_t peer_port;
    uint16_t http_port; /* 0 unknown. */
    char zone[32];      /* "" unless it is this node's own --zone. */
};

/* What this node knows about where another node is (cluster/nodes.h). An address with
 * id 0 is not known. */
struct node_route {
    uint64_t met;               /* Incarnation in the node's last accepted HELLO. */
    struct node_address mapped; /* In the cluster map, as that was received. */
    struct node_address hint;   /* Dialed first: it worked, or a contact reported it. */
    struct node_address stored; /* In the last map before any node was reached. */
    bool is_joining;            /* Its state in the last map was MAP_JOINING. */
    uint64_t admitted_ms;       /* When a map ended that state; 0 if none has. */
};

struct node_config {
    uint32_t id;
    struct node_address
        nodes[STORE_NODES_MAX]; /* Ascending by id; this node included. */
    uint32_t nodes_count;
    char zone[32];
    char advertise[KV_HOST_BYTES_MAX + 1]; /* --advertise; "" if it is not given. */
    char allowed_hosts[1024]; /* --allowed-hosts; separated by commas and spaces. */
    /* The machine's host name and the host of --http; "" if unknown. */
    char local_names[2][KV_HOST_BYTES_MAX + 1];
    bool never_bootstraps;       /* --initial-cluster-state existing */
    bool awaits_restore;         /* --initial-cluster-state restore */
    uint32_t alone_wait_ms;      /* See recovery/standalone.h. */
    bool election_timeout_given; /* Otherwise it grows with the round-trip time. */
    bool groups_given;           /* --groups */
    uint32_t groups;             /* Data groups to form the cluster with; default 8. */
    /* --replicas. Without it 3, or nodes_count if that is smaller: the value is hashed
     * into the initial id, so it must be the same in every release. */
    uint32_t replicas;
    bool auto_replicas;       /* No --replicas: see map_first() in cluster_map.c. */
    uint32_t vnodes;          /* Points of a group on the ring of keys; default 512. */
    uint32_t max_connections; /* Default 4096. */
    uint32_t election_timeout_ms, heartbeat_ms; /* 200, 50 */
    uint32_t log_window;                        /* See group.h. */
    uint64_t log_bytes_max;                     /* See group.h; 128 MiB. */
    size_t memory_bytes_max; /* Budget over requests, buffers and queues; 256 MiB. */
    size_t delta_bytes_max;  /* Of one delta of one group; 0: within the budget. */
    uint64_t cold_bytes_min; /* A smaller state counts as being in memory: reads do not
                                 * ask (server/warm.h); default 256 MiB. */
    uint64_t memory_limit_bytes; /* Of the cgroup or the machine; 0: unknown. */
    size_t commit_bytes_max;     /* See struct state_budget, */
    uint32_t page_bytes;         /* also for this. */
    size_t tail_bytes_max; /* See group.h; 0: a share of the memory, 1 MiB at most. */
    size_t history_bytes_max; /* Of a watched group's changes, for watches that resume;
                                 * default 8 MiB, an eighth of it while none watches. */
    uint64_t history_disk_bytes;  /* Of all groups' changes on disk; 256 MiB; 0 off. */
    uint32_t checkpoint_ms_max;   /* Default 30000. */
    uint64_t scrub_bytes_per_s;   /* Default 8 MiB; 0 off. */
    uint32_t scrub_pause_s;       /* Between two rounds over everything; default 600. */
    uint32_t request_deadline_ms; /* Default 5000; and at most 60000. */
    uint32_t redis_deadline_ms;   /* Of a Redis command; default 1500. */
    uint64_t join; /* Secret of a node that was added, for an empty data folder. */
    /* Nodes of --join without an id: they are asked for the map while none is known,
     * and for the addresses of nodes that cannot be reached. */
    struct node_address contacts[STORE_NODES_MAX];
    uint32_t contacts_count;
    enum rpc_auth_state auth;    /* By --tls and --insecure. */
    bool is_insecure;            /* --insecure was said. */
    uint32_t audit_file_bytes;   /* Of one file of the audit log; 16 MiB. */
    uint32_t audit_seal_ms;      /* Between two of its seals; 10 minutes. */
    bool wants_to_lead;          /* --lead; see server/cluster/balance.h. */
    bool spreads_leaders;        /* --spread-leaders; server/cluster/colocation.h. */
    bool disable_scripts;        /* --disable-scripts: this node runs no Lua code. */
    bool disable_indirect_links; /* It neither uses nor carries tunnels. */
    uint32_t level_max; /* Feature levels that it speaks; tests play older versions. */
    bool counts_from_one; /* Revisions of new groups: for tests that use them as places,
                           * not as server/apply/initial_rev.h says. */
    uint64_t first_rev;   /* Groups that it founds begin there at least; 0. */
    uint32_t requests_max;      /* Under way on this node; more get BUSY; 65536. */
    uint32_t waiting_max;       /* For a leader, per group; more get BUSY; 8192. */
    struct group_limits limits; /* Of each group. */
};

/* Fills in the defaults; id and nodes stay to be set. */
void node_config_init(struct node_config *c);

enum node_phase {
    NODE_FORMING, /* Waits until it has seen every initial node; groups do not run. */
    NODE_RUNNING,
    NODE_STOPPING, /* Hands its leaderships over, then it may be closed. */
    NODE_HALTED,   /* A fatal error was reported to the environment. */
};

struct diag_report;
struct peers;
struct router;
struct conns;
struct bootstrap;
struct cluster_map;
struct request_stats;
struct ranges;
struct quorums;
struct index_reads;
struct lock_views;
struct timers;
struct times;
struct once;
struct upkeep;
struct watches;
struct history_disk;
struct leaders;
struct warm;
struct generations;
struct rollback_detect;
struct hash_check;
struct crosses;
struct deadlock;
struct auth;
struct redis;
struct http;
struct eval;
struct diag_collect;
struct group;
struct principal;
struct request;

enum {
    NODE_MAGIC = 0x4e4f4445,
    NODE_READ_ROUND_MS = 2, /* How long reads wait for the round in flight. */
    NODE_GROUP_WORDS = (KV_GROUPS_MAX + 64) / 64, /* Of a bit set over group ids. */
};

/* Log entries of all groups that are not applied yet. A delete takes effect only after
 * the puts before it, so a leader proposes only puts that the disk can store. */
struct group_backlog {
    uint64_t bytes;
    uint64_t bytes_max;
    bool is_limited; /* bytes_max applies. */
};

/* Moves of slots that this node has driven. */
struct move_stats {
    uint64_t attempts;
    uint64_t bytes;    /* Acknowledged by destinations. */
    uint64_t pauses;   /* Of the source's writes, */
    uint64_t pause_us; /* and their total length. */
};

/* The only way from a lower layer into a higher one (docs/architecture.md), apart from
 * struct conn_protocol and the completion callbacks of requests and disk jobs. node.c
 * sets every member. Hooks run synchronously, and borrow their byte strings. */
struct node_hooks {
    /* Decodes, authorizes and routes a new request; takes ownership of it. */
    void (*dispatch)(struct node *n, struct request *req);
    /* May take a refused request back; see once_resubmit(). */
    enum request_verdict (*resubmit)(struct request *req, int code,
                                     struct kv_bytes text);
    /* Continues a `hello` that has waited for a password hash; takes ownership. */
    void (*hello_resume)(struct node *n, struct request *hello);

    /* Produces a resource of the monitoring port; see admin_serve(). */
    int (*monitoring_get)(struct node *n, const char *path, const char *query,
                          struct buf *out_headers, struct buf *out_body);

    /* Returns the newest cluster report for a rebuild; see diag_collect_newest(). */
    const struct diag_report *(*rebuild_report)(struct node *n);

    /* A client's connection has closed. */
    void (*conn_closed)(struct node *n, uint64_t conn);
    /* The permissions of a connection's principal may have changed. */
    void (*permissions_changed)(struct node *n, uint64_t conn,
                                const struct principal *principal);

    /* The group has applied an entry that changed keys: its history's newest batch. */
    void (*batch_applied)(struct node *n, struct group *g);
    /* The group's history starts anew. `has_gap`: changes may have been skipped, for
     * example by a snapshot; it is false when the group gets its first slots. */
    void (*history_reset)(struct node *n, struct group *g, bool has_gap);
    /* The group has applied RELEASE or ACQUIRE (group_move_state()->last). */
    void (*handoff_applied)(struct node *n, struct group *g);
    /* The node has adopted a map with another layout or other groups. */
    void (*layout_changed)(struct node *n);
    /* Returns the number of watches that cover the group. */
    uint32_t (*watches_count)(const struct node *n, group_id group);
    /* Returns true if this node has a watch. */
    bool (*has_watchers)(const struct node *n);
    /* Returns true if a watch on this node needs the previous values of keys. */
    bool (*wants_prev_values)(const struct node *n);
    /* A watch on another node needs previous values, and may resume on this node. */
    void (*peer_wants_prev_values)(struct node *n);

    /* Returns how many Pub/Sub subscribers in the cluster a message would reach, and
     * adds the cost of matching patterns to *io_work. */
    uint32_t (*subscribers_count)(struct node *n, bool is_shard,
                                  struct kv_bytes channel, uint64_t *io_work);
    /* Delivers the messages of a command batch (eval_result.published). */
    void (*publish)(struct node *n, struct kv_bytes published);

    /* Handles a CHANNELS frame. Returns 0, KV_EPROTO or KV_ENOMEM. */
    int (*peer_channels)(struct node *n, uint32_t from, struct kv_bytes body);
    /* A peer has replied to an id that belongs to no forwarded request. Returns true if
     * the reply is to a router_ask() that is still awaited. */
    bool (*peer_reply)(struct node *n, uint32_t from, uint64_t id,
                       struct kv_bytes tail);
    /* The link to a peer has closed. */
    void (*peer_lost)(struct node *n, uint32_t node);
};

struct node {
    uint32_t magic;
    enum node_phase phase;
    struct node_config config;
    const struct node_hooks *hooks;
    struct env *env;
    struct store *store;
    struct store_identity identity;
    uint64_t boot_nonce; /* Random per process. */
    uint64_t now_ms;     /* Of this turn. */
    uint64_t now_us;     /* The last reading of that clock in this event; 0: none. */
    struct pause pause;

    struct node_address nodes[STORE_NODES_MAX]; /* Who is there (cluster/nodes.h). */
    struct node_route routes[STORE_NODES_MAX];  /* By the same places. */
    uint32_t nodes_end;                         /* Places below it; id 0: free. */
    bool advertises_listen; /* A node with --join; see cluster/nodes.h. */
    bool is_detached;       /* It does not dial stored addresses; the same. */
    bool has_caught_up;     /* See condition.h. */
    bool was_sick;          /* Its disk was full or stuck at the last tick. */
    bool may_owe_jump;      /* See recovery/revision_jump.h. */
    uint64_t peer_full_ms;  /* Until then, a peer's disk may be full. */
    uint64_t damages_found; /* Since the start, by whatever means. */
    uint64_t throttles;     /* Delays by a throttle (throttle.h) since the start. */

    struct map map; /* Current cluster map; epoch 0 until meta has one. */
    bool map_known;
    struct group **groups; /* By group id, [0, groups_cap); NULL: not on this node. */
    uint32_t groups_cap;
    uint32_t groups_end; /* Groups that were ever opened have ids below it. */

    NODE_SERVICES(NODE_SERVICE_MEMBER)

    struct disk *disk;           /* server/disk.c */
    struct warm *warm;           /* server/warm.c */
    struct peers *peers;         /* peer/peers.c: links, hello, coalescing, forwards */
    struct router *router;       /* request/router.c: waiting and forwarded requests */
    struct conns *conns;         /* server/request/conn.c */
    struct bootstrap *bootstrap; /* cluster/bootstrap.c */
    struct cluster_map *cluster_map; /* cluster/cluster_map.c: where `map` comes from */
    struct rollback_detect *rollback_detect; /* recovery/rollback_detect.c */
    struct generations *generations;         /* recovery/generation.c */
    struct hash_check *hash_check;           /* cluster/hash_check.c */
    struct move_stats move_stats;
    struct diag_collect *diag_collect; /* admin/diagnostics_collect.c; may be NULL */
    struct deadlock
        *deadlock; /* server/lock/deadlock.c: NULL while none is looked for */
    struct history_disk *history_disk; /* history/history_disk.c; NULL if disabled */
    struct upkeep *upkeep;             /* server/upkeep.c: sweeping and scrubbing */
    struct state_budget deltas; /* Of all groups; server/upkeep.c sets the limit. */
    struct history_pool history_pool;
    struct group_backlog backlog;    /* The same. */
    uint32_t delete_rows_max;        /* As in struct store_stats. */
    struct ranges *ranges;           /* server/request/range.c */
    struct quorums *quorums;         /* server/request/quorum_read.c: quorum reads */
    struct crosses *crosses;         /* txn/coordinator.c; may be NULL */
    struct index_reads *index_reads; /* server/request/index_read.c */
    struct lock_views *lock_views;   /* server/lock/lock_view.c */
    struct watches *watches;         /* server/watch/watch.c */
    struct leaders *leaders;         /* server/cluster/leader_cache.c */
    struct timers *timers;           /* common/util/timers.c: deadlines of the groups */
    struct once *once;               /* server/request/once.c: numbers of writes */
    struct times *times;             /* server/times.c: what time it is in them */
    struct auth *auth;               /* server/auth/: NULL without --tls */
    struct redis *redis; /* server/redis/: NULL until somebody speaks RESP */
    struct http *http;   /* server/http/: NULL until a client speaks HTTP */
    struct eval *run;    /* server/redis/eval/: NULL until a batch is evaluated */
    struct request_pool *requests;
    struct request_stats *request_stats;
    struct rpc_decoder decoder; /* For the message at hand. */

    uint64_t touched[NODE_GROUP_WORDS]; /* Groups that had an event this turn. */
    uint64_t flushed[NODE_GROUP_WORDS]; /* Groups whose deadlines are to be asked. */
    uint64_t waiting[NODE_GROUP_WORDS]; /* Groups that hold requests with deadlines. */
    /* The ReadIndex round that all groups share; see group/group_read.c. */
    struct read_round {
        bool is_begun; /* In this turn, and it is not confirmed yet. */
        bool overlaps; /* Peers are distant, so a group may have several in flight. */
        uint64_t
            until_ms; /* The next round waits until then; 0 once it is confirmed. */
        uint64_t waiting[NODE_GROUP_WORDS]; /* Groups with reads for the next round. */
    } read_round;
    uint64_t expire_next_ms; /* When their deadlines are looked at. */
    uint64_t start_ms;       /* Of this process, for its age. */
    uint64_t stop_next_ms;   /* STOPPING: when to hand over again. */
    uint64_t rescue_ms; /* When to propose a rescue's map again (recovery/rescue.c). */
    struct raft_timing timing; /* From the measured round trips (peers_ping.c). */
    uint32_t commit_ms;        /* Of the slowest group in the cluster (latency.h). */
    size_t served_bytes;       /* Values given to readers in this turn. */
    group_id served_last;      /* By this group the last of them. */
    group_id unserved;         /* The first group whose readers got nothing; 0: none. */
    group_id flush_first;      /* The group that this turn begins with. */
    /* For costly log entries and Redis writes. Groups that must wait take tickets, and
     * the lowest one of a turn goes first in the next. 0 means none. */
    struct work_budget apply_budget;
    uint64_t apply_ticket_last, apply_ticket_lowest, apply_ticket_first;
    uint64_t applied_bytes; /* Of all entries since the start. */
    bool decoder_open;
    bool in_turn_end; /* node_turn_end() is on the stack. */
    /* A replica that does not lead has served a read since peers last reset this. */
    bool has_follower_reads;

    struct serving serving;
    struct checkpoint_turns checkpoint_turns;
};

/* ---- life ---- */

/* Makes a node over an open store [borrowed]. Loads the identity, opens the groups it
 * hosts, dials nobody yet (the first node_tick does).
 * error_text  one clear line when it fails.
 * 0, KV_EINVAL (config), KV_ELOST (identity of another node or cluster), errors of
 * group_open. */
KV_MUST_CHECK int node_new(const struct node_config *c, struct env *env,
                           struct store *store, struct node **out, char *error_text,
                           size_t error_bytes);
/* Starts a clean stop: hands leaderships over, takes no new requests. Done when
 * node_stopped() is true or the caller's patience ends. */
void node_stop(struct node *n);
bool node_stopped(const struct node *n);
/* For tests, between turns: counts anew what is kept by adding and subtracting, and
 * asserts that both agree. is_quiet: and that nothing is under way, as when each
 * request was answered and the clients have gone. */
void node_check(const struct node *n, bool is_quiet);
/* The part of node_check() that asserts that no group's timer fires after its deadline.
 * It is cheap enough to run after every turn. */
void node_timers_check(const struct node *n);
/* Frees everything; links and conns are the environment's to close. No job running. */
void node_free(struct node *n);

/* ---- events: what the environment tells a node ---- */

/* A link is up. dialed: the id came from link_dial(); else a peer connected. `from` is
 * borrowed; NULL: plain, on loopback. */
void node_link_open(struct node *n, uint64_t link, bool dialed,
                    const struct env_from *from);
/* Bytes of a link, in order, in any portions. Borrowed for the call. */
void node_link_data(struct node *n, uint64_t link, const uint8_t *data, size_t len);
/* One end of a dialed link has rejected the other's TLS. node_link_closed() follows. */
void node_link_denied(struct node *n, uint64_t link);
/* A link ended, or a dial failed. refused: nobody listens there (ECONNREFUSED). */
void node_link_closed(struct node *n, uint64_t link, bool refused);

/* For fault testing: the node discards all that these nodes send to it directly. */
struct node_partition {
    uint32_t nodes[KV_NODES_MAX];
    uint32_t count;
};
void node_partition_set(struct node *n, const struct node_partition *partition);

/* A client connected; `from` as of a link. Returns false when it must be closed at once
 * (too many). */
bool node_conn_open(struct node *n, uint64_t conn, const struct env_from *from);
void node_conn_data(struct node *n, uint64_t conn, const uint8_t *data, size_t len);
/* True while the clients' buffered input is far above its share of memory. */
bool node_input_is_short(const struct node *n);
void node_conn_closed(struct node *n, uint64_t conn);

/* A disk job ended; job->result says how. */
void node_disk_done(struct node *n, struct disk_job *job);

/* Time has passed: to be called at node_deadline_ms() or later. */
void node_tick(struct node *n);
/* When node_tick() wants to be called next, on the env's now_ms. */
uint64_t node_deadline_ms(const struct node *n);
/* Ends a turn: proposes, hands out disk jobs, sends. */
void node_turn_end(struct node *n);
/* The turn that has just ended took unusually long. */
void node_stalled(struct node *n, uint32_t ms);

/* ---- for the files of server/ ---- */

static inline struct group *node_group(const struct node *n, group_id id)
{
    return id < n->groups_cap ? n->groups[id] : NULL;
}

/* The cluster's number of data groups. --groups counts only until the map is known. */
static inline uint32_t node_data_groups_count(const struct node *n)
{
    return n->map.groups_count > 0 ? n->map.groups_count : n->config.groups;
}

/* The group had an event: it is flushed at the turn's end, and its deadline is asked
 * again. Callers of a group_*() that may change it call this, too. */
static inline void node_group_touch(struct node *n, group_id id)
{
    n->touched[id / 64] |= (uint64_t)1 << (id % 64);
}

/* Returns a timeout that is `base_ms` in a fast cluster, and also lasts for `commits`
 * commits or round trips. Each of them counts with at most LATENCY_MS_MAX. */
static inline uint32_t node_timeout_ms(const struct node *n, uint32_t base_ms,
                                       uint32_t commits)
{
    return base_ms + commits * KV_MAX(n->timing.trip_ms, n->commit_ms);
}

/* Reads the clock for latency figures. */
static inline uint64_t node_clock_us(struct node *n)
{
    n->now_us = n->env->ops->now_us(n->env);
    return n->now_us;
}

/* The same, but a reading that was made in this event will do. */
static inline uint64_t node_recent_us(struct node *n)
{
    return n->now_us != 0 ? n->now_us : node_clock_us(n);
}

/* Logs through the environment, printf-like. */
void node_log(struct node *n, enum log_level level, const char *format, ...)
    KV_PRINTF(3, 4);
/* Reports a fatal error once and moves to NODE_HALTED. */
void node_halt(struct node *n, int code, const char *format, ...) KV_PRINTF(3, 4);
/* Opens a replica of a group on this node, when the map names it (cluster_map.c). */
KV_MUST_CHECK int node_group_open(struct node *n, group_id id);
/* Node that hosts `replica` of `group` by the map, 0 if unknown; and back. */
uint32_t node_of_replica(const struct node *n, group_id group, raft_id replica);
raft_id node_replica_on(const struct node *n, group_id group, uint32_t node);
/* The number of this node's replica, also of one that the map does not want any more:
 * it is open until its group does without it. */
raft_id node_own_replica(const struct node *n, group_id group);
/* A group's role, leader or term changed: hints, waiting requests, log line. */
void node_group_changed(struct node *n, struct group *g);

#endif
