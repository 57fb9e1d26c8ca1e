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
 *   SPLICE u32 size, and pieces (u32 bytes, bytes, u32 offset, u32 length) that add up
 *          to `size`. Each piece appends its bytes to the new value, and then a range
 *          of the old value, which counts as zero-extended.
 *
 * With a PATCH or SPLICE, changing one field of a large hash or a few bits of a Bloom
 * filter takes only a few bytes of the log. A SPLICE can also move bytes.
 *
 * An expiry time with the bit BINDING_UNTIL keeps the lease of a leased key.
 *
 * If the verb has the bit 0x80, the expiry time is followed by u64 Unix time in ms: the
 * expiry time as the client gave it.
 *
 * The effects may be followed by the byte EFFECT_EVENTS and a list of keyspace events,
 * each u16 index of an effect, u8 name bytes, name. Events do not change the state.
 *
 * SPLICE, the Unix time, events and more than EFFECTS_MAX effects need LEVEL_API.
 *
 * Threads: any. */
#ifndef KV_SERVER_APPLY_EFFECT_H
#define KV_SERVER_APPLY_EFFECT_H

#include "common/base/arena.h"
#include "common/util/buf.h"

enum {
    EFFECTS_MAX = 10000,              /* Per log entry, other than DEL. */
    EFFECTS_WITH_DELETES_MAX = 65536, /* Per log entry. An index has 16 bits. */
    EFFECT_EVENTS = 0x7f,
    EFFECT_EVENT_NAME_BYTES_MAX = 20,
};

enum effect_verb {
    EFFECT_PUT = 1,
    EFFECT_DEL = 2,
    EFFECT_PATCH = 3,
    EFFECT_SPLICE = 4,
};

struct effect {
    enum effect_verb verb;
    uint8_t kind; /* ROW_KV, ROW_RECEIPT or ROW_BLOOM */
    struct kv_bytes key;
    uint64_t until_ms;
    struct kv_bytes value; /* For PATCH and SPLICE, the encoded payload. */
    uint64_t unix_ms;      /* 0: none. Ignored if until_ms is 0. */
};

/* A guess that the new value from offset `at` on equals the old value from offset
 * `from` on. A wrong guess only makes the SPLICE longer. */
struct effect_hint {
    uint32_t at, from;
};

/* Hints in ascending order of `at`, with offsets within the two values. */
struct effect_hints {
    struct effect_hint *items;
    uint32_t count;
};

struct effect_piece {
    struct kv_bytes bytes;
    uint32_t from, len; /* The range of the old value that follows `bytes`. */
};

struct effect_event {
    uint16_t index; /* Of the effect that has the key. */
    struct kv_bytes name;
};

/* Appends a PUT or DEL to `b`. `old` is NULL, or the row's value just before the effect
 * is applied (empty if there is no row). With `old`, a PUT is encoded as a PATCH if
 * that is shorter. */
void effect_encode(struct buf *b, const struct effect *e, const struct kv_bytes *old);

/* As effect_encode(), but with a SPLICE in place of a PATCH. Without hints, it finds
 * the bytes that keep their distance from the value's start or end. */
void effect_encode_splice(struct buf *b, const struct effect *e, struct kv_bytes old,
                          struct effect_hints hints);
void effect_event_encode(struct buf *b, struct effect_event event);

/* Removes the first effect from *io; *out points into those bytes. Returns false and
 * leaves *io unchanged if it is empty or malformed, or begins with EFFECT_EVENTS. */
KV_MUST_CHECK bool effect_next(struct kv_bytes *io, struct effect *out);

/* Removes the first event from *io, which is the part of a body after EFFECT_EVENTS. */
KV_MUST_CHECK bool effect_event_next(struct kv_bytes *io, struct effect_event *out);
/* Returns the pieces of a valid SPLICE payload, for effect_piece_next(). */
struct kv_bytes effect_pieces(struct kv_bytes splice);
KV_MUST_CHECK bool effect_piece_next(struct kv_bytes *io, struct effect_piece *out);

/* True if `body` is well-formed and within the limits. */
bool effects_are_valid(struct kv_bytes body);

/* Applies a valid PATCH or SPLICE to `old`, which may have any length, and allocates
 * the result in `arena`. Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int effect_patch(const struct effect *e, struct kv_bytes old,
                               struct arena *arena, struct kv_bytes *out);

#endif
