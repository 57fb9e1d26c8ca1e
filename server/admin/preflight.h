/* server/admin/preflight.h - kvd --check: what a start would meet on this machine.
 *
 * It leaves nothing behind, takes no lock and does not open the store, so it may run
 * beside the node. Damage inside the data directory is not seen.
 *
 * Threads:  any; preflight_look() blocks.
 */
#ifndef KV_SERVER_ADMIN_PREFLIGHT_H
#define KV_SERVER_ADMIN_PREFLIGHT_H

#include "rpc/admin/diagnostics.h"
#include "server/config/config.h"

struct preflight {
    char dir[CONFIG_PATH_BYTES]; /* The data directory, or where it will be made. */
    bool is_new;                 /* It has no store yet. */
    bool is_in_use;              /* A node runs on it. */
    int error;                   /* errno of using it; 0: none. */
    const char *failed;          /* What could not be done then: "write to". */
    uint32_t sync_us;            /* The slowest of three. */
    /* From the caller: */
    uint64_t files_short; /* The limit of open files, if it is too low; else 0. */
    bool is_deaf;         /* A port cannot be opened, and that was said. */
    struct diag machine;  /* Clock, open files, the file system of `dir`. */
};

/* Tries the data directory; sets all of *out. */
void preflight_look(const struct config *c, struct preflight *out);

/* Writes a line for each thing, which begins with "ok", "!" (it starts, but somebody
 * should look) or "NO", and the verdict. False: the data directory is unfit. */
bool preflight_print(const struct config *c, const struct preflight *p, FILE *to);

#endif
