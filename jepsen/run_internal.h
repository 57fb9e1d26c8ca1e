/* jepsen/run_internal.h - the interface between the phases of a run and its cluster.
 *
 * run.c drives the clients through the phases. A *target* provides the cluster and its
 * faults: run_local.c starts a cluster, and remote/ uses an existing one. The *clients*
 * are the workers of a workload (run_workers.c), or a user's program (program/).
 *
 * Threads: the main thread, and one for each run of beside.h. */
#ifndef KV_JEPSEN_RUN_INTERNAL_H
#define KV_JEPSEN_RUN_INTERNAL_H

#include <uv.h>

#include "jepsen/narrate.h"
#include "jepsen/observer.h"
#include "jepsen/run.h"
#include "common/base/duration.h"

enum {
    RUN_HEAL_MS = 60000, /* For all nodes to be ready again. */
    RUN_SHORT_MS =
        10000, /* For each wait after run_cut_short() or a failure to heal. */
};

enum run_phase {
    RUN_CONNECT,
    RUN_CLEAN,
    RUN_FAULTS,
    RUN_HEAL,
    RUN_QUIET,
    RUN_DRAIN,
    RUN_FINAL,
    RUN_OVER,
};

/* What lives only while the cluster is in use. */
struct run_loop {
    struct run *r;
    const struct run_target *target;
    void *state; /* The target's own. */
    const struct run_clients *clients;
    void *clients_state;
    bool are_clients_done; /* Further faults would be of no use. */
    struct copies *copies; /* The target's, if it can run a program. */
    uv_loop_t loop;
    uv_timer_t tick;
    uv_signal_t signals[3];
    int signal;         /* The first one. */
    uint64_t signal_ns; /* monotonic_ns() of the first signal; 0: none has arrived. */
    /* The target's open() completes these with the endpoints and the login. */
    struct workers_options workers_options;
    struct workers workers;
    enum run_phase phase;
    uint64_t begin_ns; /* monotonic_ns() of the run's time 0. */
    uint64_t seed_nemesis;
    struct observer observer;
    struct narrator narrator;
    int64_t poll_ns;   /* When those two are next due. */
    int64_t paused_ns; /* The sum of the run's pauses at the previous tick. */
    /* The status line. */
    char now_broken[64];
    uint64_t second_count; /* Operations that had completed a second ago. */
    int64_t second_end_ns;
    bool tty;
};

/* A failure of the harness sets r->error, which also stops the loop. */
struct run_target {
    /* Prepares the cluster. It may fork, because there is no loop or thread yet. */
    void (*open)(struct run_loop *l);
    /* Runs every 10 ms. It injects faults in RUN_FAULTS, and calls run_heal_begin() and
     * run_heal_end(). */
    void (*tick)(struct run_loop *l);
    /* Closes the target's handles before the loop is closed, and directly after the
     * signals have their default actions again. May be NULL. */
    void (*stop)(struct run_loop *l);
    /* Runs once after open(), even if that has failed, when the loop is closed.
     * May be NULL. */
    void (*close)(struct run_loop *l);
    /* Returns true if a client has connected to a node since the previous call, or if
     * that is unknown. It blocks. Only the target of a program has it. */
    bool (*had_client)(struct run_loop *l);
    /* The run follows another one, which handles signals, observes and narrates. */
    bool is_beside;
};

/* A failure sets r->error. Those marked with ? may be NULL. */
struct run_clients {
    /* ? Runs after the target's open(), and may also fork. */
    void (*prepare)(struct run_loop *l);
    /* ? Runs when the loop exists, before the clock starts. */
    void (*open)(struct run_loop *l);
    void (*start)(struct run_loop *l);
    /* ? Runs every 10 ms. */
    void (*tick)(struct run_loop *l);
    /* These two begin RUN_DRAIN and RUN_FINAL. run_clients_idle() ends each. */
    void (*stop)(struct run_loop *l);
    void (*finish)(struct run_loop *l);
    /* Closes the handles before the loop is closed. */
    void (*close)(struct run_loop *l);
    /* ? Runs last, before the target's close(), even if prepare() has not run. */
    void (*free)(struct run_loop *l);
};

extern const struct run_clients run_workers;
extern const struct run_clients run_program;

/* Ends RUN_DRAIN or RUN_FINAL. */
void run_clients_idle(struct run_loop *l);

/* Returns the time since the run began. */
int64_t run_now_ns(const struct run_loop *l);

/* Appends a row of the nemesis to the history. */
void run_nemesis_row(struct run_loop *l, const char *f, const char *value);

/* Ends the faults now, and shortens the remaining phases. The first reason is kept. */
void run_cut_short(struct run_loop *l, const char *format, ...) KV_PRINTF(2, 3);

/* Records a fault that begins now. Returns NULL if the run has too many. */
struct run_fault *run_fault_add(struct run_loop *l, const char *kind, uint32_t number);

/* Returns true, and enters RUN_HEAL, if the time for faults is over. */
bool run_heal_begin(struct run_loop *l);

/* Enters RUN_QUIET. `why` says what is still wrong if the cluster is not healed. */
void run_heal_end(struct run_loop *l, bool is_healed, const char *value,
                  const char *why);

#endif
