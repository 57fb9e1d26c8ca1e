/* client/kvctl/main.c - kvctl's main(), and nothing else: tests link the rest. */
#include "client/kvctl/kvctl.h"

int main(int argc, char **argv)
{
    return ctl_run(argc, argv);
}
