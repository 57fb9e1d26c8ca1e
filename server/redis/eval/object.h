/* server/redis/eval/object.h - hashes, sets and sorted sets: packed in a key's value,
 * unpacked for a run.
 *
 * A value that is no plain string begins with OBJECT_MAGIC and a type. So DEL, times to
 * live, watches, ranges and exports know nothing of types. Behind that head:
 *
 *   STRING  its bytes, for a string that itself begins with OBJECT_MAGIC
 *   HASH    (length, field, length, value)...   in the order in which they came
 *   SET     (length, member)...                 the same
 *   ZSET    (length, member, f64le score)...    by score, then by member
 *   BLOOM   see eval_bloom.c
 *
 * Lengths have 7 bits a byte, lowest first. What does not parse is a plain string. No
 * count stands in front: a change leaves both ends of the value as they were.
 *
 * Threads:  one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_OBJECT_H
#define KV_SERVER_REDIS_EVAL_OBJECT_H

#include "common/util/name_table.h"

#define OBJECT_MAGIC "\xff\xfekvd\x00\x01\xfd"

enum {
    OBJECT_MAGIC_BYTES = 8,
    OBJECT_HEAD_BYTES = OBJECT_MAGIC_BYTES + 1,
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
    struct member **members; /* Those that are gone stay until object_list(). */
    uint32_t count, used, cap;
    uint32_t ordered; /* ZSET: so many at the front are. */
    uint32_t lookups; /* A few go through all members; then `index` is made. */
    struct name_table index;
    size_t bytes;   /* When packed. */
    uint64_t *work; /* Counts what it does. */
    int *error;     /* Gets KV_ENOMEM. */
};

enum object_type object_type_of(struct kv_bytes value);
bool object_has_magic(struct kv_bytes value);
/* Writes the head; returns what is behind it. */
uint8_t *object_head(uint8_t *p, enum object_type type);
/* The bytes of a value that is a STRING. */
struct kv_bytes object_string(struct kv_bytes value);

/* Fills an empty object from a value of its type; members are views into that. */
void object_unpack(struct object *o, struct kv_bytes value);
/* In the arena; empty without memory. */
struct kv_bytes object_pack(struct object *o);

struct member *object_find(struct object *o, struct kv_bytes name);
/* Adds a member, or changes `old`, which is what object_find() has said of its name.
 * The bytes are borrowed. */
void object_set(struct object *o, struct member *old, struct member to);
void object_remove(struct object *o, struct member *m);
/* Its `count` members, in order. The list outlives object_remove(). */
struct member **object_list(struct object *o);
/* The order of a ZSET. */
int object_compare(const struct member *a, const struct member *b);

#endif
