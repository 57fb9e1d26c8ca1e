/* jepsen/nemesis/nemesis_parts.h - inside of a nemesis: its faults and what they do.
 *
 * Threads:  the nemesis's owner.
 */
#ifndef KV_JEPSEN_NEMESIS_NEMESIS_PARTS_H
#define KV_JEPSEN_NEMESIS_NEMESIS_PARTS_H

#include "jepsen/env/auth.h"
#include "jepsen/env/copies.h"
#include "jepsen/env/patience.h"
#include "jepsen/nemesis/bulk.h"
#include "jepsen/nemesis/fillers.h"
#include "jepsen/nemesis/lease_wait.h"
#include "jepsen/nemesis/plan.h"
#include "jepsen/nemesis/supervisor.h"
#include "jepsen/nemesis/targets.h"
#include "jepsen/nemesis/task.h"

enum {
    NEMESIS_REPLICAS = 3,     /* With fewer a group cannot lose one. */
    NEMESIS_POINTS_MAX = 256, /* Failpoints of a kvd. */
    NEMESIS_REPORT_BYTES = 256 * 1024,
};

/* A fault under way. */
struct nemesis_fault {
    const struct nemesis_action *action;
    struct prng prng; /* Of its own choices. */
    char word[PLAN_WORD_BYTES];
    uint32_t number;            /* In the plan. */
    uint64_t at_ms;             /* When it was to begin. */
    uint32_t mask;              /* Nodes that it concerns. */
    uint32_t group;             /* See nemesis_step. */
    bool begun;                 /* And not ended. */
    struct auth_user principal; /* users */
    uint64_t principal_rev;     /* Of his row; 0: none is known to be written. */
    /* Of the faults of a user's program. */
    struct nemesis_effect effect;
    pid_t root;              /* client-pause: the ancestor of what was stopped. */
    bool has_frozen;         /* client-pause: the trigger has frozen the copy. */
    uint64_t counted_before; /* The proxy's `lost` or `held` at the beginning. */
    uint64_t begin_ms;       /* monotonic_ms() of the beginning, */
    uint64_t progress_ms;    /* and of the last crash or first request; 0: none. */
    struct trigger_order order;
    /* While the fault holds the schedule, it takes its next step with this. */
    void (*work)(struct nemesis *n, struct nemesis_fault *f);
};

/* What a kind does. Both set out->value, and where they fail out->why; true: the
 * probe saw the effect. `end` takes back what `begin` did and nothing else.
 * `open` and `last` may be NULL. The one is called before any node is started, and
 * returns why the kind cannot act here, or NULL. The other is called when all is
 * healed, and may begin a task. */
struct nemesis_action {
    struct nemesis_kind kind;
    const char *f_begin;
    const char *f_end;
    bool (*begin)(struct nemesis *n, struct nemesis_fault *f,
                  struct nemesis_outcome *out);
    bool (*end)(struct nemesis *n, struct nemesis_fault *f,
                struct nemesis_outcome *out);
    const char *(*open)(struct nemesis *n);
    void (*last)(struct nemesis *n);
};

/* The nemesis corrupt. */
struct corrupt {
    char word[PLAN_WORD_BYTES]; /* Of the current task, as are the next two. */
    enum blocks_file file;
    enum block_kind kind;
    struct blocks before, now;   /* That file before and after the last writes. */
    uint32_t zeros, lost_writes; /* Faults with these words so far. */
    struct fillers fillers;
    uint64_t written_ms; /* When they were last written. */
};

struct nemesis {
    struct cluster *c;
    uint32_t nodes;
    uint32_t replicas;     /* Of each group, while no task is under way. */
    uint32_t write_quorum; /* 0: the majority. */
    uint32_t lead;         /* The node that `deposed` cuts off, */
    bool leads_long;       /* and whether it now has that role. */
    struct plan plan;
    struct nemesis_fault faults[PLAN_ITEMS_MAX]; /* By place in the plan. */
    struct nemesis_summary sum;
    uint64_t kinds_proven;   /* Bit per item of the plan's text. */
    uint32_t damaged;        /* Nodes. */
    uint32_t victims;        /* The minority whose files may be changed; fixed. */
    struct fault_grudge cut; /* In force; one partition at a time. */
    bool shaping;            /* A fault has shaped links; only one may at a time. */
    struct bulk *bulk;       /* The writes that load those links; may be NULL. */
    bool has_degraded;       /* One of lossy, narrow, mtu and far has begun. */
    struct bulk *burst;      /* May be NULL. */
    bool has_bottleneck;     /* See nemesis_options. */
    uint32_t capacity_bytes_per_s;
    bool points_hit[NEMESIS_POINTS_MAX]; /* By place in kvd's list. */
    struct task task;                    /* One at a time. */
    struct task job;                     /* groups: runs alongside `task`. */
    bool is_job_next;                    /* The two take turns. */
    uint64_t retired_ms; /* groups: about when the latest retirement ends; 0: none. */
    bool level_low;    /* The cluster began with --kvd-old, and was not upgraded yet. */
    uint32_t rolls;    /* Of all nodes to the other kvd; odd: they run the new one. */
    uint64_t late_ms;  /* See nemesis_options. */
    bool has_indirect; /* See nemesis_options. */
    uint32_t copies;   /* See nemesis_options. */
    bool reads_requests; /* The proxy can read those of the program. */
    uint32_t cut_turn, pause_turn, kill_turn; /* The copies that are affected next. */
    uint32_t crashes_each;         /* That every site of the program has had. */
    struct nemesis_fault *holding; /* The fault that holds the schedule, or NULL. */
    struct lease_wait leases;      /* Of the copy that it has stopped or cut off. */
    uint32_t leases_node;          /* Selects the node that is asked for them. */
    struct corrupt corrupt;
    struct supervisor supervisor;
    char baseline[NEMESIS_REPORT_BYTES]; /* /v1/cluster before the fault, */
    char report[NEMESIS_REPORT_BYTES];   /* and now. */
};

extern const struct nemesis_action nemesis_partition;
extern const struct nemesis_action nemesis_partial;
extern const struct nemesis_action nemesis_tunnel;
extern const struct nemesis_action nemesis_deposed;
extern const struct nemesis_action nemesis_packet;
extern const struct nemesis_action nemesis_slow_link;
extern const struct nemesis_action nemesis_wan;
extern const struct nemesis_action nemesis_lossy;
extern const struct nemesis_action nemesis_narrow;
extern const struct nemesis_action nemesis_mtu;
extern const struct nemesis_action nemesis_far;
extern const struct nemesis_action nemesis_burst;
extern const struct nemesis_action nemesis_kill;
extern const struct nemesis_action nemesis_term;
extern const struct nemesis_action nemesis_pause;
extern const struct nemesis_action nemesis_storm;
extern const struct nemesis_action nemesis_panic;
extern const struct nemesis_action nemesis_slow_cpu;
extern const struct nemesis_action nemesis_power;
extern const struct nemesis_action nemesis_slow_disk;
extern const struct nemesis_action nemesis_full_disk;
extern const struct nemesis_action nemesis_clock;
extern const struct nemesis_action nemesis_corrupt;
extern const struct nemesis_action nemesis_rollback;
extern const struct nemesis_action nemesis_wipe;
extern const struct nemesis_action nemesis_clone;
extern const struct nemesis_action nemesis_sick;
extern const struct nemesis_action nemesis_slow_dns;
extern const struct nemesis_action nemesis_twin;
extern const struct nemesis_action nemesis_revert;
extern const struct nemesis_action nemesis_member;
extern const struct nemesis_action nemesis_groups;
extern const struct nemesis_action nemesis_away;
extern const struct nemesis_action nemesis_upgrade;
extern const struct nemesis_action nemesis_certs;
extern const struct nemesis_action nemesis_users;
extern const struct nemesis_action nemesis_lost_response;
extern const struct nemesis_action nemesis_client_partition;
extern const struct nemesis_action nemesis_client_pause;
extern const struct nemesis_action nemesis_client_kill;
extern const struct nemesis_action nemesis_refusal;

/* ---- for the actions ---- */

/* The nodes that f->word means; "leaders": of a group that f draws, as of now. */
uint32_t nemesis_targets(struct nemesis *n, struct nemesis_fault *f);

/* Returns one leader of the group that nemesis_targets() picks, or else any node. */
uint32_t nemesis_leader(struct nemesis *n, struct nemesis_fault *f);

/* Returns the nodes that do not have their own files, because of wipe or clone. */
uint32_t nemesis_exchanged(const struct nemesis *n);

/* Sets f->mask to one node whose files may be changed, and which is up. */
bool nemesis_victim(struct nemesis *n, struct nemesis_fault *f,
                    struct nemesis_outcome *out);

/* Writes text, cut to fit. `say` is for value, `blame` for why, and returns false. */
void nemesis_say(struct nemesis_outcome *out, const char *format, ...) KV_PRINTF(2, 3);
bool nemesis_blame(struct nemesis_outcome *out, const char *format, ...)
    KV_PRINTF(2, 3);

/* A set as EDN, "[1 3]", of at most 64 bytes, in `text`; returns it. */
const char *nemesis_set(uint32_t mask, char text[64]);

/* Starts what is down of the mask, and looks that it is up, unless a task keeps it
 * down. */
bool nemesis_start(struct nemesis *n, uint32_t mask, struct nemesis_outcome *out);

void nemesis_sleep_ms(uint32_t ms);

/* Returns a metric without labels, or 0 if the node does not answer. Leaves all its
 * metrics in n->report. */
uint64_t nemesis_metric(struct nemesis *n, uint32_t node, const char *name);

/* ---- links.c ---- */

/* Replaces the current partition with `g`, and probes its links. */
bool partition_cut(struct nemesis *n, struct nemesis_fault *f,
                   const struct fault_grudge *g, struct nemesis_outcome *out);
bool partition_end(struct nemesis *n, struct nemesis_fault *f,
                   struct nemesis_outcome *out);
/* Ends a fault that has set `shaping` and its mask. */
bool shapes_end(struct nemesis *n, struct nemesis_fault *f,
                struct nemesis_outcome *out);

/* ---- members.c: stages that replace the task's node, or remove and add it ---- */

extern const struct task_stage member_replace_stages[];
extern const struct task_stage member_remove_stages[];

bool member_mark_leaving(struct nemesis *n, struct task *t);
bool member_remove(struct nemesis *n, struct task *t);
/* Waits for the removed node to exit, and calls member_empty(). */
bool member_leave(struct nemesis *n, struct task *t);
/* Holds the node down, empties its directory, and draws its next join secret. */
bool member_empty(struct nemesis *n, struct task *t);
bool member_add(struct nemesis *n, struct task *t);

/* ---- tolerated.c: for faults that leave a healthy majority ---- */

/* For `open`: these kinds run alone, without TLS, on at least three nodes. */
const char *tolerated_open(struct nemesis *n);
/* Call before the fault; `victim` is the node that it will affect, or 0. */
void tolerated_begin(struct nemesis *n, uint32_t victim);
/* Call once the fault is in effect. Waits for the health report to name `victim`,
 * unless that is 0, and lets clients work for the availability checker. */
void tolerated_observe(struct nemesis *n, uint32_t victim, struct nemesis_outcome *out);
/* Call after the fault was healed. Waits for a clean health report. */
void tolerated_end(struct nemesis *n);
/* Returns the nodes that would have to serve if the links of `cut` were cut, or 0 if
 * that is unknown. Blocks while it asks a node for the map. */
uint32_t tolerated_if_cut(struct nemesis *n, const struct fault_grudge *cut);

#endif
