/* jepsen/nemesis/task.h - multi-step operator procedures that interleave with other
 * faults.
 *
 * A task is a list of stages. A stage polls the cluster or sends it one request, and
 * then returns: it is either complete or is tried again at the next step. So no stage
 * blocks on a node that another fault keeps down. The condition that a stage waits for
 * also serves as the probe of the previous stage.
 *
 * Threads: the thread that owns the nemesis. */
#ifndef KV_JEPSEN_NEMESIS_TASK_H
#define KV_JEPSEN_NEMESIS_TASK_H

#include "client/kv.h"
#include "jepsen/nemesis/nemesis.h"
#include "common/base/prng.h"

struct nemesis_action;
struct nemesis_fault;
struct task;

struct task_stage {
    const char *name; /* Describes the state after the stage; NULL ends the list. */
    bool (*step)(struct nemesis *n, struct task *t);
};

struct task {
    const struct task_stage *stage; /* The next stage, or NULL if no task is active. */
    const struct task_stage *first_stage; /* For a stage that starts the task over. */
    const struct nemesis_action *action;
    uint32_t number;  /* The fault's number, or 0 if it is not in the plan. */
    struct prng prng; /* For the task's random choices. */
    bool over;        /* The plan has ended the task's fault. */
    bool again;       /* Set by a completed stage to run it again. */
    bool broken;      /* The task has failed permanently. */
    char why[NEMESIS_WHY_BYTES]; /* Why the stage is waiting or has failed. */
    char detail[128];  /* More EDN pairs for the row of a completed stage: ", :a 1". */
    uint32_t node;     /* The target node; 0 means all nodes. */
    uint32_t seen;     /* The nodes that the current stage has finished. */
    uint64_t epoch;    /* The newest map epoch seen. */
    uint64_t before;   /* The map epoch before the disk was lost. */
    uint32_t replicas; /* The replication factor at the start. */
    uint32_t wanted;   /* The replication factor during the task. */
    bool skips_settle; /* Do not wait for the groups to reach `wanted`. */
    uint32_t secret;   /* The node's join secret. */
    uint32_t leaves;   /* The node's count of clean exits before removal. */
    uint32_t first;    /* upgrade: the nodes that are rolled first. */
    bool swapped;      /* upgrade: the node has the other binary but is not ready. */
    uint64_t layout;   /* groups: the newest layout seen. */
    uint32_t groups;   /* groups: how many the map had then. */
    uint32_t moves;    /* groups: the most moves that the job had left. */
    uint32_t cancel_percent; /* groups: the share of them left when it is canceled. */
    bool adds;         /* groups: the job adds groups; otherwise it removes some. */
    bool retires;      /* groups: the job ends by retiring groups. */
    bool is_requested; /* groups: a request for the job has been sent. */
    bool starts_first; /* revert: the later node starts before the restored ones. */
    bool is_marked;    /* revert: `kvd --restored` runs on the later node too. */
    long log_bytes;    /* revert: the size of that node's log before it starts. */
};

/* ---- for the nemesis ---- */

/* Tries the next stage. If it completes, out->value records that. */
void task_step(struct nemesis *n, struct task *t, struct nemesis_outcome *out);

/* Returns the nodes that may be down after a start: those held down, removed or
 * damaged. */
uint32_t task_excused(struct nemesis *n);

/* ---- for the actions ---- */

/* Starts a task for the fault. Returns false if another task is in progress. */
bool task_begin(struct nemesis *n, struct nemesis_fault *f,
                const struct task_stage *stages, struct nemesis_outcome *out);

/* Like task_begin(), for a task that moves one node's replicas. It picks a random node
 * or, if the fault's target contains "leaders", the leader of a random group, which may
 * be `meta`. */
bool task_begin_move(struct nemesis *n, struct nemesis_fault *f,
                     const struct task_stage *stages, struct nemesis_outcome *out);

/* The `end` callback of every action that has a task. */
bool task_end(struct nemesis *n, struct nemesis_fault *f, struct nemesis_outcome *out);

/* ---- for the stages ---- */

/* Both record why a stage is incomplete, and return false. task_break() also fails the
 * task permanently. */
bool task_wait(struct task *t, const char *format, ...) KV_PRINTF(2, 3);
bool task_break(struct task *t, const char *format, ...) KV_PRINTF(2, 3);

/* Sends a request to this node only. The caller frees the result. Returns NULL on any
 * error, with the reason in t->why. */
const struct kv_result *task_ask(struct nemesis *n, struct task *t, uint32_t node,
                                 struct kv_request request);

/* Sends a map change to the leader of `meta`. Returns true if it was applied. */
bool task_change(struct nemesis *n, struct task *t, struct kv_request request);

/* Returns a map that includes the task's last change, or NULL if no node has one. */
const struct kv_result *task_map(struct nemesis *n, struct task *t);

/* Counts the replicas that `map` assigns to a node, excluding `meta`. */
uint32_t task_replicas_on(const struct kv_cluster *map, uint32_t node);

/* task_hold() kills the task's node and prevents other faults from restarting it.
 * task_release() restarts it. */
void task_hold(struct nemesis *n, const struct task *t);
bool task_release(struct nemesis *n, struct task *t);

/* ---- shared stages; each returns true when it is complete ---- */

/* Waits until the plan has ended the fault. */
bool task_is_over(struct nemesis *n, struct task *t);

/* Reads `replicas` from the map, and sets `wanted` to the same value, but at most the
 * number of nodes minus one. */
bool task_count(struct nemesis *n, struct task *t);

/* Set the replication factor to `wanted`, and back to `replicas`. */
bool task_replicas_change(struct nemesis *n, struct task *t);
bool task_replicas_restore(struct nemesis *n, struct task *t);

/* Waits until the map assigns replicas to the task's node, unless there are fewer
 * replicas than nodes. */
bool task_has_work(struct nemesis *n, struct task *t);

/* Waits until all nodes that are not held down have the same map, and their groups have
 * the voters that it assigns. No node may be joining or leaving, and only a held node
 * may be away. */
bool task_settle(struct nemesis *n, struct task *t);

#endif
