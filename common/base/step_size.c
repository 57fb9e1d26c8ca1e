/* common/base/step_size.c - the step size limit of test builds. */
#include "common/base/step_size.h"

#ifdef KV_DEBUG_CHECKS
#include <stdlib.h>

#include "common/base/check.h"

static uint32_t cap_from_env; /* KV_PORTION, or 0. */
static uint32_t cap;

void step_size_set(uint32_t most)
{
    cap = most == 0 ? cap_from_env : most;
}

uint32_t step_size(uint32_t usual)
{
    return cap == 0 ? usual : KV_MIN(usual, cap);
}

__attribute__((constructor)) static void cap_init(void)
{
    const char *text = getenv("KV_PORTION");

    cap_from_env = text == NULL ? 0 : (uint32_t)strtoul(text, NULL, 10);
    step_size_set(0);
}
#endif
