/* server/apply/effect.h - the body of a RUN: rows as they are to be, one after the
 * other.
 *
 * A run was evaluated at the leader (server/redis/eval/), so nothing is left to decide,
 * and no row comes twice. Each effect, little-endian:
 *
 *   u8 verb, u8 kind of the row, u16 key bytes, key; then, but for DEL,
 *   u64 when a client's key ends (0: never), u32 bytes of the rest, and the rest:
 *
 *   PUT    the value
 *   PATCH  u32 size, u32 tail, and any number of (u32 at, u32 bytes, bytes). The value
 *          has `size` bytes: first those of the old one, or zeroes where that ends;
 *          at its end the old one's last `tail`; over both each piece at its place
 *
 * So a field of a large hash, or a few bits of a filter, take a few bytes of the log.
 *
 * Threads:  any. */
#ifndef KV_SERVER_APPLY_EFFECT_H
#define KV_SERVER_APPLY_EFFECT_H

#include "common/base/arena.h"
#include "common/util/buf.h"

enum {
    EFFECTS_MAX = 10000, /* Of one entry. */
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
    struct kv_bytes value; /* PATCH: the patch. */
};

/* Appends a PUT or DEL. With `old`, the value that the row will have had (empty: there
 * is no row), a PUT becomes a PATCH where that is shorter. */
void effect_encode(struct buf *b, const struct effect *e, const struct kv_bytes *old);

/* Takes one off the front of *io. False: there is none, or no encoder writes it. */
KV_MUST_CHECK bool effect_next(struct kv_bytes *io, struct effect *out);

/* Is it a body that an encoder writes? */
bool effects_are_valid(struct kv_bytes body);

/* The value that a valid patch makes of `old`, in `arena`. 0 or KV_ENOMEM. */
KV_MUST_CHECK int effect_patch(struct kv_bytes patch, struct kv_bytes old,
                               struct arena *arena, struct kv_bytes *out);

#endif
