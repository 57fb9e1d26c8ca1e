/* server/redis/eval/object.h - hashes, sets and sorted sets, stored packed in a key's
 * value and unpacked during a batch.
 *
 * A value other than a plain string has a header of OBJECT_MAGIC and a type byte, so
 * DEL, TTLs, watches, ranges and exports need not know about types. After the header:
 *
 *   STRING  the bytes of a string that itself begins with OBJECT_MAGIC
 *   HASH    (length, field, length, value)...   in insertion order
 *   SET     (length, member)...                 in insertion order
 *   ZSET    (length, member, f64le score)...    by score, then by member
 *   BLOOM   see eval_bloom.c
 *
 * Lengths are LEB128 varints. A value that does not parse is a plain string. There is
 * no member count, so that a change leaves the bytes before and after it intact.
 *
 * Threads: one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_OBJECT_H
#define KV_SERVER_REDIS_EVAL_OBJECT_H

#include "common/util/name_table.h"
#include "server/apply/effect.h"

#define OBJECT_MAGIC "\xff\xfekvd\x00\x01\xfd"

enum {
    OBJECT_MAGIC_BYTES = 8,
    OBJECT_HEADER_BYTES = OBJECT_MAGIC_BYTES + 1,
};

enum object_type {
    OBJECT_STRING = 't',
    OBJECT_HASH = 'h',
    OBJECT_SET = 's',
    OBJECT_ZSET = 'z',
    OBJECT_BLOOM = 'b',
};

struct member {
    struct named named;
    struct kv_bytes value; /* HASH */
    double score;          /* ZSET */
    bool is_removed;
};

/* count <= used <= cap; ordered <= used. */
struct object {
    enum object_type type;
    struct arena *arena;
    struct member **members; /* Includes removed members until object_list(). */
    uint32_t count, used, cap;
    uint32_t ordered; /* ZSET: the length of the sorted prefix. */
    uint32_t lookups; /* The first few are linear; then `index` is built. */
    struct name_table index;
    size_t bytes;   /* The packed size. */
    uint64_t *work; /* Accumulates the work. */
    int *error;     /* Set to KV_ENOMEM if an allocation fails. */
};

enum object_type object_type_of(struct kv_bytes value);
bool object_has_magic(struct kv_bytes value);
/* Writes the header and returns its end. */
uint8_t *object_header(uint8_t *p, enum object_type type);
/* Returns the bytes of a STRING value, without a header. */
struct kv_bytes object_string(struct kv_bytes value);

/* Fills an empty object from a value of its type, into which the members point. */
void object_unpack(struct object *o, struct kv_bytes value);
/* Returns the packed value in the arena; empty if memory runs out. */
struct kv_bytes object_pack(struct object *o);
/* After object_pack(): returns where the members that point into `old` have moved. */
struct effect_hints object_hints(struct object *o, struct kv_bytes old);

struct member *object_find(struct object *o, struct kv_bytes name);
/* Adds a member or replaces `old`, the result of object_find() for the member's name.
 * The bytes are borrowed. */
void object_set(struct object *o, struct member *old, struct member to);
void object_remove(struct object *o, struct member *m);
/* Returns the `count` members in order. The list survives object_remove(). */
struct member **object_list(struct object *o);
/* The order of a ZSET. */
int object_compare(const struct member *a, const struct member *b);

#endif
