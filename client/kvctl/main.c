/* client/kvctl/main.c - kvctl's main(), and nothing else: tests link the rest. */
#include <uv.h>

#include "client/kvctl/core/memory.h"
#include "client/kvctl/kvctl.h"

int main(int argc, char **argv)
{
    ctl_memory_require_for_json();
    return ctl_run(argc, uv_setup_args(argc, argv));
}
