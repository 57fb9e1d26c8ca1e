/* jepsen/nemesis/task.h - an operator's work, in stages that other faults fall between.
 *
 * A task is a list of stages. Each looks at the cluster, or asks it for something, and
 * returns at once: it is done, or is tried again in the next turn. So no stage waits
 * for a node that another fault keeps away, and what a stage looks for is the probe of
 * the one before.
 *
 * Threads:  the nemesis's owner.
 */
#ifndef KV_JEPSEN_NEMESIS_TASK_H
#define KV_JEPSEN_NEMESIS_TASK_H

#include "client/kv.h"
#include "jepsen/nemesis/nemesis.h"
#include "common/base/prng.h"

struct nemesis_action;
struct nemesis_fault;
struct task;

struct task_stage {
    const char *name; /* What is true when it is done; NULL: behind the last stage. */
    bool (*turn)(struct nemesis *n, struct task *t);
};

struct task {
    const struct task_stage *stage; /* To be done next; NULL: there is no task. */
    const struct nemesis_action *action;
    uint32_t number;             /* Of its fault; 0: none of the plan. */
    struct prng prng;            /* Of its own choices. */
    bool over;                   /* The plan has ended its fault. */
    bool again;                  /* Set by a stage that is done: it comes once more. */
    bool broken;                 /* It cannot go on. */
    char why[NEMESIS_WHY_BYTES]; /* What the stage waits for, or broke on. */
    uint32_t node;               /* That it is about; 0: all. */
    uint32_t seen;               /* Nodes that the stage is through with. */
    uint64_t epoch;              /* Of the newest map that was told. */
    uint64_t before;             /* Of the one before a disk was lost. */
    uint32_t copies;             /* Replicas of each group when it began. */
    uint32_t wanted;             /* And meanwhile. */
    bool hasty;                  /* It does not wait until they have so many. */
    uint32_t secret;             /* With which its node joins. */
    uint32_t leaves;             /* Of its node, before it was removed. */
    uint32_t first;              /* upgrade: nodes that go ahead of the others. */
    bool swapped; /* upgrade: its node has the other kvd, and is not ready. */
};

/* ---- for the nemesis ---- */

/* Tries the next stage. If it is done, the outcome's value says so. */
void task_turn(struct nemesis *n, struct nemesis_outcome *out);

/* Nodes that need not stay up when they are started: held down, or removed. */
uint32_t task_excused(struct nemesis *n);

uint64_t task_now_ms(void);

/* ---- for the actions ---- */

/* Makes these stages the task of a fault. False: another task is under way. */
bool task_begin(struct nemesis *n, struct nemesis_fault *f,
                const struct task_stage *stages, struct nemesis_outcome *out);

/* The same for one that changes who has which replica, of one node: any, or with a word
 * that ends with "leaders" the leader of a group, `meta` too. */
bool task_begin_move(struct nemesis *n, struct nemesis_fault *f,
                     const struct task_stage *stages, struct nemesis_outcome *out);

/* The `end` of each action with a task. */
bool task_end(struct nemesis *n, struct nemesis_fault *f, struct nemesis_outcome *out);

/* ---- for the stages ---- */

/* Both say why a stage is not done, and return false; after the second it never is. */
bool task_wait(struct task *t, const char *format, ...) KV_PRINTF(2, 3);
bool task_break(struct task *t, const char *format, ...) KV_PRINTF(2, 3);

/* Asks this node and no other. NULL: no answer or a refusal, and `why` says which. */
const struct kv_result *task_ask(struct nemesis *n, struct task *t, uint32_t node,
                                 struct kv_request request);

/* Asks the leader of `meta` for a change of the map; true: it is made. */
bool task_change(struct nemesis *n, struct task *t, struct kv_request request);

/* A map that is not older than the last change; NULL: no node tells one. */
const struct kv_result *task_map(struct nemesis *n, struct task *t);

/* Replicas that a map wants on a node, without `meta`. */
uint32_t task_replicas_on(const struct kv_cluster *map, uint32_t node);

/* Kills the task's node and keeps it down, whoever starts it; starts it again. */
void task_hold(struct nemesis *n, const struct task *t);
bool task_release(struct nemesis *n, struct task *t);

/* ---- stages ---- */

/* The plan has ended the fault. */
bool task_is_over(struct nemesis *n, struct task *t);

/* `copies` is known; `wanted` is as many, but fewer than there are nodes. */
bool task_count(struct nemesis *n, struct task *t);

/* The map wants `wanted` replicas of each group; `copies` of them. */
bool task_copies_change(struct nemesis *n, struct task *t);
bool task_copies_restore(struct nemesis *n, struct task *t);

/* The map wants replicas on the task's node, unless there are too few for all nodes. */
bool task_has_work(struct nemesis *n, struct task *t);

/* Each node that is not held down has one and the same map, and its groups have the
 * voters which that wants. No node is to come or to go; only a held one is away. */
bool task_settle(struct nemesis *n, struct task *t);

#endif
