/* tests/lib/bug.h - enables a planted bug (tests/sim/MUTANTS.md).
 *
 * The product's source contains no planted bug. tests/bugs/plant.py applies the edits
 * beside it to a copy, where each bug depends on KV_BUG(NAME).
 *
 * Threads:  set bug_enabled only while no other thread runs.
 */
#ifndef KV_TESTS_LIB_BUG_H
#define KV_TESTS_LIB_BUG_H

#include <stdbool.h>
#include <stdint.h>

#include "tests/lib/bug_list.h"

enum kv_bug {
    KV_BUG_NONE,
#define BUG_ENUM(name, alias, what, seen) KV_BUG_##name,
    KV_BUG_MAP(BUG_ENUM)
#undef BUG_ENUM
    KV_BUGS_COUNT
};

/* The bug of this process. With MODE=mutants, the environment variable KVD_BUG names
 * its initial value. */
extern uint32_t bug_enabled;

#if defined(BUG_ALWAYS) /* scripts/mutants.sh */
#define KV_BUG(name) (KV_BUG_##name == BUG_ALWAYS)
#elif defined(KV_MUTANTS)
#define KV_BUG(name) (bug_enabled == KV_BUG_##name)
#else
#define KV_BUG(name) false
#endif

/* Returns the bug with this name or alias, and KV_BUG_NONE if there is none. */
uint32_t bug_find(const char *name);

/* `bug` is a result of bug_find(). */
const char *bug_name(uint32_t bug);
const char *bug_what(uint32_t bug);

#endif
