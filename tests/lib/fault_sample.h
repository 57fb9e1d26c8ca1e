/* tests/lib/fault_sample.h - runs a seeded sample of an exhaustive fault sweep.
 *
 * KV_TEST_SAMPLE=N selects one point at random from every N consecutive points, so each
 * phase of a workload is still covered. KV_TEST_SEED (default 1) selects the sample.
 * Without KV_TEST_SAMPLE every point runs.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_FAULT_SAMPLE_H
#define KV_TESTS_LIB_FAULT_SAMPLE_H

#include <stdbool.h>
#include <stdint.h>

/* Returns N, or 1 if every point runs. The first call prints the sample's settings. */
uint64_t fault_sample_ratio(void);

/* Returns KV_TEST_SEED, for a test that draws more than its sample. */
uint64_t fault_sample_seed(void);

/* Returns the number of seeds or rounds to run of a random test that has `count`. */
uint32_t fault_sample_count(uint32_t count);

/* Returns whether the point with this sequence number is in the sample. */
bool fault_sample_has(uint64_t point);

#endif
