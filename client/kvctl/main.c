/* client/kvctl/main.c - kvctl's main(), and nothing else: tests link the rest. */
#include <uv.h>

#include "client/kvctl/kvctl.h"

int main(int argc, char **argv)
{
    return ctl_run(argc, uv_setup_args(argc, argv));
}
