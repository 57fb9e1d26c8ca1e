/* server/apply/effect.h - the body of a COMMAND_RUN: a sequence of row changes.
 *
 * The leader evaluates a Redis command batch (server/redis/eval/) and logs only its
 * effects. Effects have no conditions, and no row appears twice. Each effect is, in
 * little-endian order:
 *
 *   u8 verb, u8 row kind, u16 key bytes, key; then, except for DEL,
 *   u64 expiry time in ms (ROW_KV only; 0: none), u32 payload bytes, payload:
 *
 *   PUT    the value
 *   PATCH  u32 size, u32 tail, and any number of pieces (u32 offset, u32 bytes,
 *          bytes). Truncate or zero-extend the old value to `size` bytes, overwrite
 *          the end with the old value's last `tail` bytes, then write each piece.
 *
 * With patches, changing one field of a large hash or a few bits of a Bloom filter
 * takes only a few bytes of the log.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_EFFECT_H
#define KV_SERVER_APPLY_EFFECT_H

#include "common/base/arena.h"
#include "common/util/buf.h"

enum {
    EFFECTS_MAX = 10000, /* Per log entry. */
};

enum effect_verb {
    EFFECT_PUT = 1,
    EFFECT_DEL = 2,
    EFFECT_PATCH = 3,
};

struct effect {
    enum effect_verb verb;
    uint8_t kind; /* ROW_KV, ROW_RECEIPT or ROW_BLOOM */
    struct kv_bytes key;
    uint64_t until_ms;
    struct kv_bytes value; /* For EFFECT_PATCH, the encoded patch. */
};

/* Appends a PUT or DEL to `b`. `old` is NULL, or the row's value just before the effect
 * is applied (empty if there is no row). With `old`, a PUT is encoded as a PATCH if
 * that is shorter. */
void effect_encode(struct buf *b, const struct effect *e, const struct kv_bytes *old);

/* Removes the first effect from *io; *out points into those bytes. Returns false if *io
 * is empty or malformed. */
KV_MUST_CHECK bool effect_next(struct kv_bytes *io, struct effect *out);

/* True if `body` consists of at most EFFECTS_MAX well-formed effects. */
bool effects_are_valid(struct kv_bytes body);

/* Applies a valid patch to `old`, and allocates the result in `arena`. Returns 0 or
 * KV_ENOMEM. */
KV_MUST_CHECK int effect_patch(struct kv_bytes patch, struct kv_bytes old,
                               struct arena *arena, struct kv_bytes *out);

#endif
