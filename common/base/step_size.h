/* common/base/step_size.h - batch and page sizes that test builds can reduce.
 *
 * Write step_size(256) for a size that must not affect results. Test builds can cap all
 * such sizes, so that ordinary tests cross batch boundaries:
 *
 *     KV_PORTION=1 make unit T=server
 *
 * The simulator sets its own cap for some seeds.
 *
 * Threads:  any; call step_size_set() before other threads start. */
#ifndef KV_COMMON_BASE_STEP_SIZE_H
#define KV_COMMON_BASE_STEP_SIZE_H

#include <stdint.h>

#ifdef KV_DEBUG_CHECKS
/* Caps every step at `most`. 0 restores the cap from KV_PORTION, if any. */
void step_size_set(uint32_t most);

/* Returns the production size `usual`, reduced to the current cap. */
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
