/* client/fill.h - what the rest of libkv, and its tests, need of kv_fill().
 *
 * Threads:  the loop's thread only.
 * Source:   XFetch: Vattani and others, "Optimal Probabilistic Cache Stampede
 *           Prevention", VLDB 2015.
 */
#ifndef KV_CLIENT_FILL_H
#define KV_CLIENT_FILL_H

#include "client/kv.h"

/* With so much time left a key is refreshed: stale_ms, and -compute_ms * beta * ln(u),
 * but at most half of ttl_ms. u is (random + 1) / 2^32. */
uint32_t kv_fill_early_ms(const struct kv_fill_options *o, uint32_t compute_ms,
                          uint32_t random);

/* The client is going, and has no calls any more: calls back who still waits. */
void kv_fill_end_all(struct kv_client *c);

#endif
