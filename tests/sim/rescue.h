/* tests/sim/rescue.h - the last phase of a seed: permanent disk loss and a rescue.
 *
 *   final checks ──► faults resume ──► the survivors are partitioned ──► all stop
 *   ──► kvctl's plan ──► the survivors restart ──► empty disks replace the lost disks
 *
 * A rescue may lose acknowledged writes and renumbers replicas, so the checker stops
 * tracking logs, and the seed's usual workloads end before it. Instead, all clients
 * increment counters and take locks in every group. Invariants:
 *
 *   23  each revision and token exceeds all that were committed or returned before
 *    4  a group that the plan reports as complete has lost no acknowledged write
 *   13  each group accepts writes, gets the map's members, and its replicas agree
 *
 * With the fault `groups`, the survivors are partitioned during a move if there is one.
 * Clients then use a fixed set of keys, whichever groups own them, and in addition:
 *
 *   40  each slot has the owner that the map names, and no other
 *   13  the resharding job ends once the lost disks are replaced
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_RESCUE_H
#define KV_TESTS_SIM_RESCUE_H

#include "tests/sim/kinds.h"

/* The workload of all clients while s->rescue is set. */
extern const struct client_kind kind_rescue;

/* Call after the liveness phase, with no client connected. */
void rescue_run(struct sim *s);
/* The same for the fault `restore`, which loses writes in another way: the volumes of a
 * majority are restored from copies (docs/recovery.md). Checks 23 and 13. */
void rescue_restore_run(struct sim *s);
/* Returns true if the node has halted because that restore has left it out. */
bool rescue_excuse_halt(struct sim *s, uint32_t node);

/* ---- rescue_plan.c: the operator ---- */

/* Reads the stopped survivors' reports, makes a plan and executes it on each survivor.
 * Returns false if kvctl refuses or the seed has failed.
 *   io_left    by node; cleared for a directory that is not part of the cluster
 *   out_whole  by group: according to the plan, no acknowledged write is missing */
bool rescue_simulate(struct sim *s, bool *io_left, bool *out_whole);

#endif
