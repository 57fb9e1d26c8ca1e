/* tests/sim/auth_sim.h - what the edge of kvd says and does where nodes have a door.
 *
 * Nodes have one in the seeds with clients of the kind `guests`. There is no TLS here:
 * the world says who connects, and with which certificate.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_AUTH_SIM_H
#define KV_TESTS_SIM_AUTH_SIM_H

#include "tests/sim/tables.h"

enum {
    AUTH_SIM_NEVER_CUT =
        1000000000, /* The moment of a certificate that no cut reaches. */
};

void auth_sim_init(struct sim *s);
/* Of a node that starts. */
void auth_sim_config(struct sim *s, struct node_config *c);

/* ---- who connects ---- */

/* A certificate of one of the names of tables.h. */
struct env_from auth_sim_certificate(uint32_t name, uint64_t made);
/* A client of another kind than `guests`, who may everything. */
struct env_from auth_sim_ordinary(struct sim *s, uint32_t node);
/* The other end of this link, in `room`; NULL: there are no doors. */
const struct env_from *auth_sim_link(struct sim *s, struct sim_link *l,
                                     struct env_from *room);

/* ---- nodes that are cut ---- */

/* The node is to be cut at this moment, and gets a new certificate some time later. */
void auth_sim_cut(struct sim *s, uint32_t node, uint64_t moment);
/* 30. Its owner sends these frames on a link. */
void auth_sim_frames(struct sim *s, const struct sim_link *l, struct kv_bytes frames);

/* The hash thread, with SHA-256: one scrypt would take as long as a seed. */
void auth_sim_hash(struct disk_job *job);

#endif
