/* jepsen/env/release.h - finds released versions of kvd, and reads their versions.
 *
 * Threads: any. */
#ifndef KV_JEPSEN_ENV_RELEASE_H
#define KV_JEPSEN_ENV_RELEASE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A version X.Y.Z as a number, with three decimal digits for each part. */
enum {
    RELEASE_OLDEST = 8000, /* That this kvd runs beside. */
};

/* Returns the version that follows the first `label` in `text`, or 0. */
uint32_t release_parse(const char *text, const char *label);

/* Runs `kvd --version`. Returns 0 if the program prints no version in time. */
uint32_t release_of(const char *kvd);

/* Finds the kvd of the latest release that `make released` has built near the running
 * program. Returns false if there is none. */
bool release_find_latest(char *out, size_t bytes);

#endif
