/* jepsen/remote/prefix.h - the key prefix of a run in an existing cluster.
 *
 * Threads: one. These functions block. */
#ifndef KV_JEPSEN_REMOTE_PREFIX_H
#define KV_JEPSEN_REMOTE_PREFIX_H

#include "client/kv.h"
#include "jepsen/workload/workload.h"

enum {
    PREFIX_WHY_BYTES = 384,
};

/* `client` is a blocking client. After KV_EIO, `out_why` has the reason. */

/* Appends a random part and a slash to `base`, and verifies that the result has no keys
 * and that the user may delete under it. Returns 0 or KV_EIO. */
KV_MUST_CHECK int prefix_choose(struct kv_client *client, const char *base,
                                char out[WORKLOAD_PREFIX_BYTES],
                                char out_why[PREFIX_WHY_BYTES]);

/* Deletes the keys under `prefix` until no more appear, and waits for its locks to
 * expire. It retries for `timeout_ms`. Returns 0 or KV_EIO; in both cases *out_count is
 * the number of keys known to be deleted. */
KV_MUST_CHECK int prefix_remove(struct kv_client *client, const char *prefix,
                                uint32_t timeout_ms, uint64_t *out_count,
                                char out_why[PREFIX_WHY_BYTES]);

#endif
