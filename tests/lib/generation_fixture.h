/* tests/lib/generation_fixture.h - a cluster whose data directories are copied and put
 * back. A set of nodes is a string of digits.
 *
 * Threads:  one. */
#ifndef KV_TESTS_LIB_GENERATION_FIXTURE_H
#define KV_TESTS_LIB_GENERATION_FIXTURE_H

#include "tests/lib/node_admin_fixture.h"

enum {
    NODES_MAX = 7
};

extern struct net *net;
extern struct mem_image *images[NODES_MAX + 1]; /* By node id; see snapshot(). */

#define EACH(id, nodes)                                                            \
    for (uint32_t at_ = 0, id; (id = (uint32_t)((nodes)[at_] - '0')) <= NODES_MAX; \
         at_++)

void cluster_free(void);
void snapshot(const char *nodes);
void stop(const char *nodes);
void start(const char *nodes);
struct store *offline(uint32_t id);
void declare(const char *nodes);
/* A declared snapshot is put back in place, and any other one is detected as a copy. */
void restore(const char *nodes, bool is_declared);
/* Puts the snapshots back in place, so that only other nodes can detect it. */
void revert(const char *nodes);
void add(const char *nodes);
/* Writes, or expects, the same value in all groups. */
void marks(bool writes, const char *value);
void cluster_begin(uint32_t nodes, uint32_t first);
/* Exactly these nodes run, have `value`, and accept writes. No replica is damaged. */
void assert_serves(const char *nodes, const char *value);
void assert_waits(uint32_t id, const char *words);
void assert_abandoned(const char *nodes, const char *remedy);
void trust(const char *nodes);
uint64_t rev_of(uint32_t id);

#endif
