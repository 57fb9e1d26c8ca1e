/* tests/sim/rescue.h - the last act of a seed: disks are lost for good, and a rescue.
 *
 *   the verdict ──► the faults begin again ──► some nodes are cut off ──► all stop,
 *   only those are left ──► plan, as kvctl makes it ──► they go on ──► empty disks in
 *   place of the lost ones
 *
 * A rescue may lose acknowledged writes and numbers replicas anew, so the judge's logs
 * end with it, and the seed's kinds of clients before it. In this act all clients count
 * and lock, in every group. What must hold:
 *
 *   23  each revision and token is above all that were committed or told before
 *    4  a group of which the plan says so has lost nothing that was acknowledged
 *   13  each group takes writes, gets the members of the map, and its replicas agree
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_RESCUE_H
#define KV_TESTS_SIM_RESCUE_H

#include "tests/sim/kinds.h"

/* What clients ask while s->rescue is there. */
extern const struct client_kind kind_rescue;

/* All is at peace, and no client is connected. */
void rescue_run(struct sim *s);

/* ---- rescue_plan.c: the operator ---- */

/* Reads the reports of the stopped nodes that are left, plans, and carries that out on
 * each of them. False: kvctl refuses, or the seed has failed.
 * io_left    by node; a folder that the cluster does without is taken off.
 * out_whole  by group: nothing that was acknowledged is missing, says the plan. */
bool rescue_simulate(struct sim *s, bool *io_left, bool *out_whole);

#endif
