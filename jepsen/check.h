/* jepsen/check.h - `kvjepsen check`, which judges a stored history.
 *
 * Threads: the main thread. */
#ifndef KV_JEPSEN_CHECK_H
#define KV_JEPSEN_CHECK_H

#include <stdio.h>

/* Runs the command with the arguments after "check". Writes the verdicts to `out` and
 * errors to `err`. Returns the exit status. */
int check_command(int argc, char **argv, FILE *out, FILE *err);

#endif
