/* jepsen/env/preload.h - where kvd and the disk layer are, and how they are joined.
 *
 * Threads:  any, except for preload_set().
 */
#ifndef KV_JEPSEN_ENV_PRELOAD_H
#define KV_JEPSEN_ENV_PRELOAD_H

#include <stdbool.h>
#include <stddef.h>

/* Finds a file beside the running program, in ../lib/kvjepsen, where it is installed,
 * or up to three directories above, where unit tests have theirs. The search ends at a
 * parent directory that all users can write to. Returns false if there is none. */
bool preload_beside(const char *name, char *out, size_t room);

/* LD_PRELOAD that loads `layer` into `program`: behind the runtime of the sanitizer
 * that the program was built with, which insists on being first. False when the
 * program cannot be read or the text has no room. */
bool preload_text(const char *program, const char *layer, char *out, size_t room);

/* Sets the environment so that the next exec loads `text` of preload_text(), also from
 * a directory whose name has a space. For a process with one thread. */
void preload_set(const char *text);

#endif
