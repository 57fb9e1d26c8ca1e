/* client/kvctl/kv/key_copy.h - a copy of some keys that moves from one consistent state
 * to the next.
 *
 * Changes are staged, and become visible together at key_copy_commit(). Only the last
 * staged change of a key is kept, so memory follows the number of keys.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_KV_KEY_COPY_H
#define KV_CLIENT_KVCTL_KV_KEY_COPY_H

#include "client/kv.h"
#include "common/util/buf.h"

/* A zeroed struct is an empty copy. */
struct key_copy {
    void *visible, *staged; /* Trees of tsearch(3). */
    bool is_replacing;      /* The next commit keeps only the staged keys. */
    uint64_t visible_bytes, staged_bytes; /* Including an overhead for each key. */
    uint64_t hash;                        /* Of the visible keys and values. */
};

/* Stages a put, or a deletion if `value` is nil. Both views are copied. */
void key_copy_stage(struct key_copy *c, struct kv_view key, struct kv_view value);
/* Drops the staged changes, and stages the deletion of all keys. */
void key_copy_stage_clear(struct key_copy *c);
void key_copy_commit(struct key_copy *c);

/* Appends the visible keys in order, as the line {"items":[{"key":..,"value":..}]}. */
void key_copy_json(const struct key_copy *c, struct buf *out);
void key_copy_close(struct key_copy *c);

#endif
