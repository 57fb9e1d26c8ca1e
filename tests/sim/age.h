/* tests/sim/age.h - aged seeds: minutes to days pass between the faults.
 *
 * Such a seed has the usual clients, mild faults and small tables. Three episodes
 * interrupt the faults, each with a long pause, partition, restart or reboot. Invariant
 * 21 bounds the time that a group may lose in an episode.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_AGE_H
#define KV_TESTS_SIM_AGE_H

#include "tests/sim/sim.h"

/* Decides whether the seed is aged, and then replaces its faults and limits. */
void age_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Runs the faults and the episodes. */
void age_run(struct sim *s);
/* Returns true if the event is a fault or a new request that must wait, and then moves
 * it to a later time. */
bool age_defers(struct sim *s, struct sim_event *io_ev);
/* A turn of the node has ended. Notes the groups in which no key can be late. */
void age_turn(struct sim *s, uint32_t node);
/* Returns true if the client's request waits in the socket of a paused node for so long
 * that the node must refuse a write without a stamp (server/pause.h). */
bool age_strands(const struct sim *s, const struct sim_client *c);

#endif
