/* common/base/step_size.h - how much one step takes of work that goes on step by step.
 *
 * Pages, batches and turns are sizes that nobody may notice: what comes out is the same
 * for each of them. Write such a size as portion(256). A test build takes less at a
 * time when it is told to, so that every test becomes one of the seams between steps:
 *
 *     KV_PORTION=1 make unit T=server        1, 2, 3, ...: the most of every step
 *
 * The simulator gives some seeds a portion of their own.
 *
 * Threads:  any; step_size_set() before there are others.
 */
#ifndef KV_COMMON_BASE_STEP_SIZE_H
#define KV_COMMON_BASE_STEP_SIZE_H

#include <stdint.h>

#ifdef KV_DEBUG_CHECKS
/* From now on each step takes `most` at most; 0: what KV_PORTION says, or the usual. */
void step_size_set(uint32_t most);

/* How much the next step takes, where `usual` is what users get. At least 1. */
uint32_t step_size(uint32_t usual);
#else
static inline void step_size_set(uint32_t most)
{
    (void)most;
}

static inline uint32_t step_size(uint32_t usual)
{
    return usual;
}
#endif

#endif
