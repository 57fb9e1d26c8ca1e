/* client/kvctl/core/memory.c - allocations that cannot fail. */
#include "client/kvctl/core/memory.h"

#include <unistd.h>

#include "client/kvctl/core/out.h"

void *ctl_memory_require(void *allocated)
{
    if (allocated == NULL) {
        ctl_say("out of memory; the output is incomplete");
        _exit(CTL_DATA);
    }
    return allocated;
}

static void *json_allocate(size_t bytes)
{
    return ctl_memory_require(kv_mem_realloc(NULL, bytes));
}

void ctl_memory_require_for_json(void)
{
    json_set_alloc_funcs(json_allocate, kv_mem_free);
}
