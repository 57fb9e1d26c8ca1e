/* tests/client/twice.h - enumerates all ordered pairs of failures.
 *
 * State left by one failure must not affect the next. This sequence applies failures to
 * one object so that each follows every other one, and itself:
 *
 *   for (uint32_t i = 0; i < twice_steps(count); i++) {
 *       failures[twice_step(count, i)].happen(object); */
#ifndef KV_TESTS_CLIENT_TWICE_H
#define KV_TESTS_CLIENT_TWICE_H

#include <stdint.h>

#include "common/base/check.h"

/* Returns the length of the sequence. */
static inline uint32_t twice_steps(uint32_t count)
{
    return count * count + 1;
}

/* Returns element i of the sequence 0, 0 1, 0 2, ... 1, 1 2, 1 3, ... 0. */
static inline uint32_t twice_step(uint32_t count, uint32_t i)
{
    KV_ASSERT(i < twice_steps(count));
    for (uint32_t first = 0; first < count; first++) {
        uint32_t steps = 1 + 2 * (count - first - 1);

        if (i < steps) {
            return i % 2 == 1 || i == 0 ? first : first + i / 2;
        }
        i -= steps;
    }
    return 0;
}

#endif
