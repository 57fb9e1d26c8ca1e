/* tests/sim/strain.h - slow applies and slow disks, which must not stop progress.
 *
 * The faults `apply` and `fsync` first act together with the seed's other faults. Those
 * may excuse a lack of progress, so they then end, while the clients go on:
 *
 *   apply  a batch job keeps a leader's apply behind, while keys become due
 *   fsync  a leader crashes, and the disks stay slow until all groups have leaders
 *
 * progress.h has the invariants.
 *
 * Threads:  one. */
#ifndef KV_TESTS_SIM_STRAIN_H
#define KV_TESTS_SIM_STRAIN_H

#include "tests/sim/sim.h"

/* Draws these faults, `restore` and wrong clocks for locks, from a separate stream. */
void strain_swarm(struct sim *s);
/* Returns the simulated CPU time for applying an entry. */
uint64_t strain_apply_us(const struct sim *s, const struct raft_entry *entry);
/* Returns the time that the fault `fsync` now adds to each durable write. */
uint32_t strain_fsync_ms(const struct sim *s);
/* Call between the faults and the liveness phase. */
void strain_run(struct sim *s);

#endif
