/* jepsen/run.h - one run: a cluster, clients, faults, and what was seen of them.
 *
 * Phases, each with its end in run_times:
 *
 *   clean ──► faults ──► heal ──► quiet ──► drain ──► final ──► over
 *
 * Clients work from clean to quiet; a nemesis does one step after the other in the
 * second, on a thread of libuv's pool, for its verbs block. Then everything is healed,
 * clients go on for a moment, end what is under way, and do the final reads.
 *
 * Threads:  the main thread; nothing else may run when the target run_local starts.
 */
#ifndef KV_JEPSEN_RUN_H
#define KV_JEPSEN_RUN_H

#include <stdbool.h>
#include <stdint.h>

#include "jepsen/env/cluster.h"
#include "jepsen/format/names.h"
#include "jepsen/history.h"
#include "jepsen/nemesis/nemesis.h"
#include "jepsen/observed.h"
#include "jepsen/options.h"
#include "jepsen/program/program.h"
#include "jepsen/stalls.h"
#include "jepsen/verdict.h"
#include "jepsen/worker.h"

enum {
    RUN_FAULTS_MAX = 4096, /* More are in the history, but not in the report. */
    RUN_VERDICTS_MAX = 24 + OPTIONS_BESIDE_MAX,
    RUN_COMMAND_BYTES = 64 * 1024,
};

/* What the availability check made of a fault. */
enum run_service {
    RUN_SERVICE_UNJUDGED, /* No node had to serve, or the fault was too short. */
    RUN_SERVICE_JUDGED,
    RUN_SERVICE_MACHINE_TOO_SLOW, /* The machine may explain why service was bad. */
};

/* One fault from its beginning to its end; times since the run began. */
struct run_fault {
    char kind[32];                 /* Name of the nemesis: "partition". */
    char value[160];               /* What was asked, ":bridge", and what was done. */
    char text[NEMESIS_TEXT_BYTES]; /* For people: "partition 1 2 | 3 4 5". */
    char why[160];      /* What its probe saw; may be "" if it was effective. */
    uint32_t number;    /* The nemesis' own. */
    uint32_t node;      /* KVJEPSEN_NODE of a fault command; otherwise 0. */
    uint32_t tolerated; /* The nodes that had to serve throughout, a mask. */
    uint32_t healthy;   /* See nemesis_outcome. */
    bool effective;     /* Its probe saw it. */
    bool is_pending;    /* Its task has not completed. */
    bool ended;         /* Else it lasted until all was healed. */
    int64_t begin_ns;   /* Its first step was begun. */
    int64_t begun_ns;   /* ... and was done, the probe included. */
    int64_t serves_ns;  /* Requests must succeed from then on; 0: they need not. */
    int64_t end_ns;     /* The step that ends it was begun. */
    int64_t ended_ns;   /* ... and was done. */
    /* Until each lane had a write again that began after the fault did, the worst
     * lane; -1: that never happened before the fault ended. Without pauses. */
    double recover_ms;
    double recover_end_ms;    /* The same from the end of the fault on. */
    enum run_service service; /* Set by judge_run(). */
    /* Only in the run of a program. */
    uint32_t copy; /* The one copy that it affects, or 0. */
    struct nemesis_effect effect;
};

/* When phases ended, since the run began. 0: never. */
struct run_times {
    int64_t clean_ns, faults_ns, heal_ns, quiet_ns, drain_ns, final_ns;
};

/* The verdict in words; see explain.h. */
struct run_explanation {
    char text[4096];
    /* The rest describes one violation, and is zero where that is unknown. */
    char faults[1024];
    const struct verdict_anomaly *anomaly;
    int64_t begin_ns, end_ns;
    uint32_t node; /* That returned a stale value. */
};

struct run {
    const struct options *o; /* Borrowed. */
    const struct workload *workload;
    struct program *program; /* Owned. NULL unless a user's program is the workload. */
    char dir[CLUSTER_PATH_BYTES];    /* Of this run, in the store. */
    char begun[32];                  /* Local time, the name of that folder. */
    char command[RUN_COMMAND_BYTES]; /* Repeats it. */
    char env[16];                    /* "netns", "veth", "proxy" or "existing". */
    struct history history;
    struct workers_count count;        /* Final reads included. */
    uint64_t ok_by_f[HISTORY_F_COUNT]; /* Without final reads. */
    uint32_t final_failed; /* Nodes with a final read that never succeeded, a mask. */
    char bad[256];         /* First answer that made no sense; "" none. */
    struct run_fault *faults; /* [RUN_FAULTS_MAX] */
    uint32_t faults_count;
    struct nemesis_summary nemesis;
    uint32_t damaged;  /* Nodes that were damaged on purpose, a mask. */
    bool has_indirect; /* The nodes were expected to use indirect links. */
    bool healed;       /* All nodes were ready again at the end. */
    char heal_why[NEMESIS_WHY_BYTES];
    struct run_times times;
    struct stalls stalls; /* Empty for an existing cluster. */
    struct stalls pauses; /* Those in which kvjepsen or its keeper did not run. */
    double clean_rate;    /* Known completions per second before the first fault. */
    struct cluster_node_info nodes[CLUSTER_NODES_MAX];
    uint32_t stops_late; /* Nodes that SIGTERM did not end in time, a mask. */
    struct verdict verdicts[RUN_VERDICTS_MAX];
    uint32_t verdicts_count;
    enum verdict_valid valid;  /* The worst of them. */
    const struct names *names; /* Of a stored history's keys and values, or NULL. */
    bool is_foreign;           /* A stored history that lacks kvd's revisions. */
    bool allows_stale;         /* A read of a set may miss an element for a while. */
    bool is_existing;          /* kvjepsen has not started the cluster. */
    struct observed *observed; /* Owned. It has no nodes for a stored history. */
    struct run_explanation explanation;
    char cut_short[512]; /* Why the faults ended before --time; "" they did not. */
    char error[512];     /* Why the harness failed; "" it did not. */
};

/* ---- life ---- */

/* Prepares a run by options that options_finish() accepted. 0, KV_ENOMEM, KV_EINVAL
 * (no such workload; `error` of the run). */
KV_MUST_CHECK int run_open(struct run *r, const struct options *o);
void run_close(struct run *r);

/* ---- work ---- */

/* Starts the cluster; in the end it compares the nodes' states and stops them. */
extern const struct run_target run_local;

/* Lets the clients work under the target's faults, and does the final reads. `state` is
 * the target's; run_local needs none.
 * Adds the verdicts on what only a living cluster shows.
 * Returns 0; KV_EIO: the harness could not do its work, the reason is in `error`. */
KV_MUST_CHECK int run_cluster(struct run *r, const struct run_target *target,
                              void *state);

/* A fresh verdict of the run; when there are too many, the last one again. */
struct verdict *run_verdict(struct run *r, const char *checker);

/* Returns when the healing of a fault began, or 0 if it has not begun. */
int64_t run_fault_end_ns(const struct run *r, const struct run_fault *f);

/* Did the machine stall for at least half of the time from the end of the faults on?
 * The waits for the nodes to recover and to exit then say little about kvd. */
bool run_ended_stalled(const struct run *r);

/* Returns the lane of a client's operation. */
uint32_t run_lane_of(const struct run *r, const struct history_op *op);

/* Finds the group of a key in use, or 0 if the history shows none. Returns false if
 * that key has had half of its operations, so that its lane may soon leave it. */
bool run_group_in_use(const struct run *r, uint32_t *out_group);

/* Computes when each fault was recovered from, out of history and faults. */
void run_recoveries(struct run *r);

#endif
