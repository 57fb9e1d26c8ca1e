/* jepsen/beside.h - further workloads on the cluster of a run: the option --beside.
 *
 * Each is a run of its own, with its own thread, clients, key prefix, history and
 * report. It injects no faults, and does its final reads after the main run has healed
 * the cluster.
 *
 * Threads: the main thread. Functions that take a struct beside accept NULL. */
#ifndef KV_JEPSEN_BESIDE_H
#define KV_JEPSEN_BESIDE_H

#include "jepsen/run_internal.h"

struct beside;

/* Starts the workloads with the endpoints and the login of `l`, and gives `l` a key
 * prefix too. Returns NULL if there are none. A failure sets the error of the run. */
struct beside *beside_start(struct run_loop *l);

/* Tells the workloads that the faults are over. */
void beside_heal_end(struct beside *b, bool is_healed);

/* Makes the workloads finish early, like the main run. */
void beside_cut_short(struct beside *b);

/* Waits for their final reads, or stops them if the main run has an error. */
void beside_join(struct beside *b);

/* After beside_join(): checks and stores their histories, adds one verdict for each to
 * the main run, and frees `b`. */
void beside_finish(struct beside *b);

#endif
