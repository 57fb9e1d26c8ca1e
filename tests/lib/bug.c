/* tests/lib/bug.c - names and texts of the planted bugs. */
#include "tests/lib/bug.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define BUG_ROW(name, alias, what, seen) {#name, alias, what},

static const struct {
    const char *name;
    const char *alias;
    const char *what;
} bugs[KV_BUGS_COUNT] = {{"none", "", "nothing"}, KV_BUG_MAP(BUG_ROW)};

uint32_t bug_enabled;

uint32_t bug_find(const char *name)
{
    for (uint32_t i = 0; *name != '\0' && i < KV_BUGS_COUNT; i++) {
        if (strcmp(bugs[i].name, name) == 0 || strcmp(bugs[i].alias, name) == 0) {
            return i;
        }
    }
    return KV_BUG_NONE;
}

const char *bug_name(uint32_t bug)
{
    return bugs[bug].name;
}

const char *bug_what(uint32_t bug)
{
    return bugs[bug].what;
}

#ifdef KV_MUTANTS
__attribute__((constructor)) static void bug_enable_from_environment(void)
{
    const char *name = getenv("KVD_BUG");

    if (name == NULL || *name == '\0' || strcmp(name, "none") == 0) {
        return;
    }
    bug_enabled = bug_find(name);
    if (bug_enabled == KV_BUG_NONE) {
        fputs("KVD_BUG: unknown bug; see tests/lib/bug_list.h\n", stderr);
        exit(2);
    }
}
#endif
