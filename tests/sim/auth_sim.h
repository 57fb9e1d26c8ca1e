/* tests/sim/auth_sim.h - replaces TLS in seeds with clients of the kind `principals`.
 *
 * The simulator passes a node the certificate of each connection directly.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_AUTH_SIM_H
#define KV_TESTS_SIM_AUTH_SIM_H

#include "tests/sim/tables.h"

enum {
    AUTH_SIM_NEVER_CUT = 1000000000, /* An issue time later than any revocation. */
};

void auth_sim_init(struct sim *s);
/* Draws the authentication mode of a starting node. */
void auth_sim_config(struct sim *s, struct node_config *c);

/* ---- connections ---- */

/* Returns a certificate for a name of tables.h, issued at `made`. */
struct env_from auth_sim_certificate(uint32_t name, uint64_t made);
/* Returns unrestricted credentials, for clients of the other kinds. */
struct env_from auth_sim_ordinary(struct sim *s, uint32_t node);
/* Writes the peer's credentials to `room`. Returns NULL if the link has no TLS. */
const struct env_from *auth_sim_link(struct sim *s, struct sim_link *l,
                                     struct env_from *room);

/* ---- revoked nodes ---- */

/* Records a revocation of the node's certificate, and schedules its renewal. */
void auth_sim_cut(struct sim *s, uint32_t node, uint64_t revoked_at);
/* Checks invariant 30 for frames that the link's owner sends. */
void auth_sim_frames(struct sim *s, const struct sim_link *l, struct kv_bytes frames);

/* Runs a password job with SHA-256, because one scrypt takes as long as a seed. */
void auth_sim_hash(struct disk_job *job);

#endif
