/* server/uv/uv_store.h - opens and verifies kvd's data directory, and reports failures.
 *
 * Threads:  the main thread, before the event loop runs. */
#ifndef KV_SERVER_UV_UV_STORE_H
#define KV_SERVER_UV_UV_STORE_H

#include <stdbool.h>

#include "common/base/check.h"

struct config;
struct store;
struct uv_env;

struct uv_store {
    const struct config *config;
    struct uv_env *env;
    const char *prefix; /* Of an error line on stderr. */
    bool is_offline;    /* A command for a stopped node, which rebuilds nothing. */
};

/* Prepares for crashes and endless loops on a damaged file (storage/suspicion.h).
 * Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int uv_store_guard(const struct uv_store *u);

/* Checks suspected files, and opens the store. Returns 0 or an exit status. */
KV_MUST_CHECK int uv_store_open(const struct uv_store *u, struct store **out);

/* kvd --verify. Returns its exit status. */
KV_MUST_CHECK int uv_store_verify(const struct uv_store *u);

#endif
