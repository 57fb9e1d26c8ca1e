/* server/admin/preflight.h - kvd --check: tests whether a node could start on this
 * machine.
 *
 * The check leaves no files, takes no lock and does not open the store, so it may run
 * while the node is running. The caller checks the stored data of a stopped node.
 *
 * Threads:  any; preflight_probe() blocks. */
#ifndef KV_SERVER_ADMIN_PREFLIGHT_H
#define KV_SERVER_ADMIN_PREFLIGHT_H

#include "rpc/admin/diagnostics.h"
#include "server/config/config.h"
#include "storage/store_verify.h"

struct preflight {
    /* The data directory, or its parent if it is missing. */
    char dir[CONFIG_PATH_BYTES];
    bool is_new;        /* The directory has no store yet. */
    bool is_in_use;     /* A running node holds its lock. */
    uint32_t level;     /* The feature level of its data, or 0. */
    int error;          /* errno of the failed probe, or 0. */
    const char *failed; /* The failed action, such as "write to". */
    uint32_t sync_us;   /* Duration of the slowest fsync. */
    /* Set by the caller: */
    uint64_t files_short; /* The open file limit if it is too low, else 0. */
    bool is_deaf;         /* A port cannot be opened; the error was already printed. */
    struct verify_report stored; /* All zero if it was not checked. */
    struct diag machine; /* The clock, open files and the file system of `dir`. */
};

/* A node copies its feature level into a file, because its store cannot be opened while
 * it runs. The file is only a hint: errors are ignored, and a missing one gives 0. */
uint32_t preflight_level_read(const char *dir);
void preflight_level_write(const char *dir, uint32_t level);

/* Probes the data directory, and initializes all of *out. */
void preflight_probe(const struct config *c, struct preflight *out);

/* Prints one line per check, then the verdict. Each check's line begins with "ok", "!"
 * (a warning) or "NO" (the node cannot start). Returns false if the data directory is
 * unusable. */
bool preflight_print(const struct config *c, const struct preflight *p, FILE *to);

#endif
