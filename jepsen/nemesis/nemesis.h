/* jepsen/nemesis/nemesis.h - breaks what a seed says, when it says so, and proves it.
 *
 * A nemesis is opened from a text such as "partition", "partition:bridge,kill:leaders"
 * or "swarm". It hands out steps in order of time; the runner waits until a step is
 * due, writes its row, carries it out, and writes the row of its outcome. Each step
 * that begins a fault ends with a probe: an outcome without effect says so, and a run
 * in which a nemesis had none is 'unknown'.
 *
 * member, heal, upgrade, groups and corrupt are *tasks*: an operator's work of many
 * stages, which goes on between the steps of other faults. While there is one, the
 * runner calls nemesis_work() often. A task counts as effective when its last stage is
 * done.
 *
 * The plan depends on text, seed and number of nodes only; `leaders` are looked up
 * when the step is carried out.
 *
 * Threads:  one owner. nemesis_do() blocks, from milliseconds up to some seconds.
 */
#ifndef KV_JEPSEN_NEMESIS_NEMESIS_H
#define KV_JEPSEN_NEMESIS_NEMESIS_H

#include "jepsen/env/cluster.h"

enum {
    NEMESIS_VALUE_BYTES = 512,
    NEMESIS_WHY_BYTES = 256,
    NEMESIS_TEXT_BYTES = 256,
    NEMESIS_EFFECT_BYTES = 160,
    NEMESIS_WORK_MS = 50, /* Between two turns of a task that has to wait. */
    /* The longest time for which kvd avoids a link after its last relapse. */
    NEMESIS_HOLD_DOWN_MS = 320000,
    NEMESIS_IMPAIRED_MS = 10000, /* kvd promises to avoid a slow node within this. */
};

/* The text that selects a program's default faults; see round.h. */
#define NEMESIS_ROUND "round"
/* The text that selects the faults of `make partition-test`; see guarantees.h. */
#define NEMESIS_GUARANTEES "guarantees"

/* A row of the registry. */
struct nemesis_kind {
    const char *name;    /* "partition" */
    const char *targets; /* Words that may follow a colon: "one halves bridge ..." */
    const char *help;    /* One line. */
    bool needs_disk;     /* The disk layer (not bare_disk). */
    bool needs_shape;    /* Links that can be shaped: not veth. */
    bool in_swarm;       /* "swarm" draws it. */
};

struct nemesis_options {
    const char *text; /* NULL or "none": no faults. */
    uint64_t seed;
    uint32_t copies;            /* Of the user's program; 0: there is none. */
    bool spares_copies;         /* The round does not kill them. */
    bool is_encrypted;          /* The program's connections use TLS. */
    bool lacks_proxy;           /* They do not pass the proxy. */
    uint32_t interval_ms;       /* Length of a period; 0: 10,000. */
    uint32_t fault_ms;          /* Of each fault, from its period's start; 0: drawn. */
    uint32_t replicas;          /* Of each group at first; 0: kvd's default. */
    uint32_t write_quorum;      /* Of the groups that own keys; 0: the majority. */
    uint32_t lead;              /* The node with --lead; 0: none. */
    uint32_t long_partition_ms; /* Of the leader alone; 0: none, or the list's own. */
    uint64_t late_ms;    /* An upgrade from then on raises the level; 0: at the end. */
    bool has_indirect;   /* The nodes are expected to use indirect links. */
    bool has_bottleneck; /* nemesis_capacity_set() precedes the first step. */
    /* Only for NEMESIS_GUARANTEES, which also needs `replicas`. */
    uint32_t nodes, groups;
    uint32_t recovery_max_ms;
    uint64_t phase_ms;             /* The time for all faults. */
    bool lacks_disk, lacks_shapes; /* See nemesis_kind. */
};

struct nemesis;

/* Something to do.  */
struct nemesis_step {
    uint64_t at_ms;   /* Due, from the start of the faults on. */
    const char *f;    /* :f of the history's row: "start-partition", "kill" ... */
    const char *kind; /* Name in the registry; for shading in plots. */
    bool begins;      /* It begins a fault; false: it ends one. */
    char value[NEMESIS_VALUE_BYTES]; /* :value of the row before, as EDN. */
    uint32_t fault; /* Number of the fault, the same in its beginning and end. */
    /* It belongs to a fixed list. It waits for a ready cluster, and the runner should
     * set `group` before it, and delay the later steps if it begins late. */
    bool is_listed;
    bool is_required; /* The runner should carry it out even if its time is over. */
    uint32_t group;   /* The group that `leaders` means; 0: a random one. */
    uint32_t slot;    /* Ours: the fault's place in the table. */
};

/* What a program can notice of a fault, whatever its client library hides. */
enum nemesis_symptom {
    NEMESIS_NOT_APPLIED,
    NEMESIS_UNKNOWN,    /* Of a write that was applied. */
    NEMESIS_LOST_LOCK,  /* The lease of a running copy has expired. */
    NEMESIS_LONG_PAUSE, /* The lease of a stopped copy has expired. */
    NEMESIS_CRASH,
    NEMESIS_SYMPTOMS,
};

/* What a fault has done to a program so far. */
struct nemesis_effect {
    uint32_t fault; /* Its number; 0: there is none. */
    uint32_t copy;  /* The one copy that it affects, or 0. */
    enum nemesis_symptom symptom;
    uint32_t count;                  /* Of that symptom; 0: the program has met none. */
    char text[NEMESIS_EFFECT_BYTES]; /* Safe in HTML; "": nothing is known. */
    const char *name; /* A literal that replaces the fault's text, or NULL. */
};

/* What came of a step. */
struct nemesis_outcome {
    bool effective; /* The probe saw it. For an end: the fault is gone. */
    char value[NEMESIS_VALUE_BYTES]; /* :value of the row after, as EDN. */
    char text[NEMESIS_TEXT_BYTES];   /* The fault that has begun, for people. */
    char why[NEMESIS_WHY_BYTES];     /* When not effective: what was seen; else "". */
    bool wrong; /* What was seen is the cluster's failure, not the nemesis': invalid. */
    /* Requests must succeed from so long before the end of this step on; 0: need
     * not. */
    uint32_t served_ms;
    /* The nodes that must serve as if the degraded links were cut, a mask. */
    uint32_t healthy;
    uint32_t prepared_ms; /* The fault began so long after the start of this step. */
    bool pending;         /* A task was begun; whether it is effective is told later: */
    uint32_t finished;    /* Number of the fault whose task is done now; 0: none. */
    uint32_t finished_job; /* The same for the nemesis groups. */
};

/* Sums over a run. */
struct nemesis_summary {
    uint32_t begun;     /* Faults begun. */
    uint32_t effective; /* Of these, proven by their probe. */
    uint32_t failed;    /* Steps without effect, endings included. */
    uint32_t kinds;     /* Kinds asked for, and of these, how many were never proven: */
    uint32_t kinds_unproven;
    uint32_t points; /* Different failpoints at which a node ended. */
    /* corrupt: nodes that were replaced on their own advice, and [node - 1]: the exits
     * that the supervisor has judged. */
    uint32_t replacements;
    uint32_t supervised_exits[CLUSTER_NODES_MAX];
    uint32_t wrongs; /* Outcomes that were wrong, and the first's why. */
    char wrong[NEMESIS_WHY_BYTES];
    uint32_t reports, misreports; /* Health reports that were checked; wrong ones. */
    char misreport[NEMESIS_WHY_BYTES]; /* What was wrong with the first. */
};

/* ---- registry ---- */

/* The kinds by number, NULL behind the last. */
const struct nemesis_kind *nemesis_kind(uint32_t i);

/* ---- life ---- */

/* Reads the text. `error` (CLUSTER_ERROR_BYTES) says what is wrong with it, or what
 * the cluster's environment lacks. 0, KV_EINVAL, KV_ENOMEM. */
KV_MUST_CHECK int nemesis_open(struct cluster *c, const struct nemesis_options *o,
                               struct nemesis **out_n, char *error);
void nemesis_close(struct nemesis *n);

/* ---- work ---- */

/* Sets the rate of bulk writes that the cluster can sustain. */
void nemesis_capacity_set(struct nemesis *n, uint32_t bytes_per_s);

/* The next step; false when there will be none (nemesis "none"). */
bool nemesis_next(struct nemesis *n, struct nemesis_step *out);

/* Carries a step out, and probes. Never fails: what went wrong is in the outcome. */
void nemesis_do(struct nemesis *n, const struct nemesis_step *step,
                struct nemesis_outcome *out);

/* Is a task under way? */
bool nemesis_has_task(const struct nemesis *n);

/* Does the task prolong a fault? The clock of the schedule then stands still. */
bool nemesis_holds_schedule(const struct nemesis *n);

/* Lets the task do what it can do now, one stage at most. The outcome's value is ""
 * when it has to wait. */
void nemesis_work(struct nemesis *n, struct nemesis_outcome *out);

/* Ends everything: heals, starts what is down, finishes the task, and waits until the
 * cluster is ready (at most timeout_ms for that, and for each stage). After degraded
 * links it also waits for kvd's longest hold-down. The outcome's `effective` says
 * whether the cluster is ready. */
void nemesis_heal(struct nemesis *n, uint32_t timeout_ms, struct nemesis_outcome *out);

/* ---- looking in ---- */

void nemesis_summary(const struct nemesis *n, struct nemesis_summary *out);

/* Returns the effect of the latest fault in a slot, or NULL after the last slot. It is
 * valid until nemesis_next(). */
const struct nemesis_effect *nemesis_effect(const struct nemesis *n, uint32_t slot);

/* Returns the nodes that must serve every request despite the active faults, or 0 if
 * that is unknown. Blocks while it asks a node for the map. */
uint32_t nemesis_tolerated(struct nemesis *n);

/* Mask of nodes whose data directory was exchanged on purpose: their logs may
 * complain, and they may have ended on their own. */
uint32_t nemesis_damaged(const struct nemesis *n);

#endif
