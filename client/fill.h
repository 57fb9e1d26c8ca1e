/* client/fill.h - the internal interface of kv_fill().
 *
 * Early refresh uses XFetch: Vattani et al., "Optimal Probabilistic Cache Stampede
 * Prevention", VLDB 2015.
 *
 * Threads: the loop's thread only. */
#ifndef KV_CLIENT_FILL_H
#define KV_CLIENT_FILL_H

#include "client/kv.h"

/* Returns the remaining TTL at which a key is refreshed: stale_ms + min(-compute_ms *
 * beta * ln(u), ttl_ms / 2), where u is (random + 1) / 2^32. */
uint32_t kv_fill_early_ms(const struct kv_fill_options *o, uint32_t compute_ms,
                          uint32_t random);

/* Fails all waiting fills with KV_ECLOSED. The client must be closing and have no calls
 * in flight. */
void kv_fill_end_all(struct kv_client *c);

#endif
