/* common/base/step_size.c - the step size limit of test builds. */
#include "common/base/step_size.h"

#ifdef KV_DEBUG_CHECKS
#include <stdlib.h>

#include "common/base/check.h"

static uint32_t portion_begun; /* KV_PORTION, or 0. */
static uint32_t portion_most;

void step_size_set(uint32_t most)
{
    portion_most = most == 0 ? portion_begun : most;
}

uint32_t step_size(uint32_t usual)
{
    return portion_most == 0 ? usual : KV_MIN(usual, portion_most);
}

__attribute__((constructor)) static void portion_begin(void)
{
    const char *text = getenv("KV_PORTION");

    portion_begun = text == NULL ? 0 : (uint32_t)strtoul(text, NULL, 10);
    step_size_set(0);
}
#endif
