/* tests/lib/fault_sample.c - runs a seeded sample of an exhaustive fault sweep. */
#include "tests/lib/fault_sample.h"

#include <stdio.h>
#include <stdlib.h>

#include "common/base/hash.h"

static uint64_t ratio; /* 0 until the environment has been read. */
static uint64_t seed;

/* Returns the variable's value, or 1 if it is unset or empty. */
static uint64_t setting_read(const char *name)
{
    const char *text = getenv(name);
    char *end;
    uint64_t value;

    if (text == NULL || text[0] == '\0') {
        return 1;
    }
    value = strtoull(text, &end, 10);
    if (text[0] < '0' || text[0] > '9' || *end != '\0') {
        fprintf(stderr, "%s=%s: must be a number\n", name, text);
        exit(2);
    }
    return value;
}

uint64_t fault_sample_ratio(void)
{
    if (ratio == 0) {
        ratio = setting_read("KV_TEST_SAMPLE");
        ratio += ratio == 0;
        seed = setting_read("KV_TEST_SEED");
        if (ratio > 1) {
            printf("sampled run: KV_TEST_SAMPLE=%llu KV_TEST_SEED=%llu\n",
                   (unsigned long long)ratio, (unsigned long long)seed);
        }
    }
    return ratio;
}

uint64_t fault_sample_seed(void)
{
    (void)fault_sample_ratio();
    return seed;
}

uint32_t fault_sample_count(uint32_t count)
{
    return (uint32_t)((count + fault_sample_ratio() - 1) / fault_sample_ratio());
}

bool fault_sample_has(uint64_t point)
{
    uint64_t window = point / fault_sample_ratio();

    return kv_hash64_seed(&window, sizeof window, seed) % ratio == point % ratio;
}
