/* server/redis/eval/object.c - unpacks, searches, changes and packs objects. */
#include "server/redis/eval/object.h"

#include <math.h>
#include <stdlib.h>

#include "common/base/err.h"
#include "server/apply/fields.h"

enum {
    OBJECT_LINEAR_LOOKUPS = 4,
    OBJECT_WORK_MEMBER = 20, /* To unpack, pack or index a member. */
    OBJECT_WORK_SORT = 300,
    OBJECT_CACHED_MEMBERS = 8192, /* More members do not fit into the CPU cache. */
    OBJECT_WORK_FAR = 100,        /* A lookup that misses the cache. */
};

/* ---- the packed form ---- */

bool object_has_magic(struct kv_bytes value)
{
    return value.len >= OBJECT_HEADER_BYTES &&
           memcmp(value.data, OBJECT_MAGIC, OBJECT_MAGIC_BYTES) == 0;
}

uint8_t *object_header(uint8_t *p, enum object_type type)
{
    p = fields_put_bytes(p, kv_bytes(OBJECT_MAGIC, OBJECT_MAGIC_BYTES));
    return fields_put_u8(p, type);
}

static struct kv_bytes after_header(struct kv_bytes value)
{
    return kv_bytes(value.data + OBJECT_HEADER_BYTES, value.len - OBJECT_HEADER_BYTES);
}

struct kv_bytes object_string(struct kv_bytes value)
{
    if (object_has_magic(value) && value.data[OBJECT_MAGIC_BYTES] == OBJECT_STRING) {
        return after_header(value);
    }
    return value;
}

static size_t text_bytes(struct kv_bytes text)
{
    size_t length_bytes = text.len < 128 ? 1 : text.len < 128 * 128 ? 2 : 3;

    return length_bytes + text.len;
}

static uint8_t *text_write(uint8_t *p, struct kv_bytes text)
{
    size_t len = text.len;

    for (; len >= 128; len >>= 7) {
        *p++ = (uint8_t)(len | 128);
    }
    *p++ = (uint8_t)len;
    return fields_put_bytes(p, text);
}

static struct kv_bytes text_read(struct fields *f)
{
    size_t len = 0;
    uint8_t byte = 128;

    for (int shift = 0; byte >= 128 && shift <= 14; shift += 7) {
        byte = fields_u8(f);
        len |= (size_t)(byte & 127) << shift;
    }
    f->bad |= byte >= 128;
    return fields_bytes(f, len, 0, SIZE_MAX);
}

static struct member member_read(struct fields *f, enum object_type type)
{
    struct member m = {.named.name = text_read(f)};

    if (type == OBJECT_HASH) {
        m.value = text_read(f);
    } else if (type == OBJECT_ZSET) {
        uint64_t bits = fields_u64(f);

        memcpy(&m.score, &bits, sizeof bits);
        f->bad |= isnan(m.score) != 0;
    }
    return m;
}

static size_t member_bytes(enum object_type type, const struct member *m)
{
    size_t bytes = text_bytes(m->named.name);

    if (type == OBJECT_HASH) {
        bytes += text_bytes(m->value);
    } else if (type == OBJECT_ZSET) {
        bytes += sizeof m->score;
    }
    return bytes;
}

enum object_type object_type_of(struct kv_bytes value)
{
    enum object_type type;
    struct fields f;

    if (!object_has_magic(value) || value.len == OBJECT_HEADER_BYTES) {
        return OBJECT_STRING;
    }
    type = (enum object_type)value.data[OBJECT_MAGIC_BYTES];
    if (type != OBJECT_HASH && type != OBJECT_SET && type != OBJECT_ZSET) {
        return type == OBJECT_BLOOM ? OBJECT_BLOOM : OBJECT_STRING;
    }
    f = fields_of(after_header(value));
    while (f.left > 0 && !f.bad) {
        (void)member_read(&f, type);
    }
    return f.bad ? OBJECT_STRING : type;
}

/* ---- members ---- */

static void *object_alloc(struct object *o, size_t bytes)
{
    void *p = arena_alloc(o->arena, bytes);

    if (p == NULL) {
        *o->error = KV_ENOMEM;
    }
    return p;
}

static bool is_indexed(const struct object *o)
{
    return o->lookups > OBJECT_LINEAR_LOOKUPS;
}

static bool grow(struct object *o)
{
    uint32_t cap = KV_MAX(2 * o->cap, 16u);
    struct member **members = object_alloc(o, cap * sizeof(struct member *));

    if (members == NULL) {
        return false;
    }
    if (o->used > 0) {
        memcpy(members, o->members, o->used * sizeof(struct member *));
    }
    o->members = members;
    o->cap = cap;
    return true;
}

static void append(struct object *o, const struct member *from)
{
    struct member *m;

    if (o->used >= o->cap && !grow(o)) {
        return;
    }
    m = object_alloc(o, sizeof *m);
    if (m == NULL) {
        return;
    }
    *m = (struct member){
        .named.name = from->named.name, .value = from->value, .score = from->score};
    o->members[o->used++] = m;
    o->count++;
    o->bytes += member_bytes(o->type, m);
    *o->work += OBJECT_WORK_MEMBER;
    if (is_indexed(o)) {
        name_table_add(&o->index, &m->named);
    }
}

void object_unpack(struct object *o, struct kv_bytes value)
{
    struct fields f = fields_of(after_header(value));

    while (f.left > 0 && !f.bad && *o->error == 0) {
        struct member m = member_read(&f, o->type);

        append(o, &m);
    }
    o->ordered = o->used;
}

struct kv_bytes object_pack(struct object *o)
{
    struct member **list = object_list(o);
    uint8_t *value = object_alloc(o, o->bytes), *p;

    if (value == NULL) {
        return kv_bytes(NULL, 0);
    }
    p = object_header(value, o->type);
    for (uint32_t i = 0; i < o->count; i++) {
        uint64_t bits;

        p = text_write(p, list[i]->named.name);
        if (o->type == OBJECT_HASH) {
            p = text_write(p, list[i]->value);
        } else if (o->type == OBJECT_ZSET) {
            memcpy(&bits, &list[i]->score, sizeof bits);
            p = fields_put_u64(p, bits);
        }
    }
    KV_ASSERT(p == value + o->bytes);
    *o->work += (uint64_t)o->count * OBJECT_WORK_MEMBER + o->bytes / 4;
    return kv_bytes(value, o->bytes);
}

struct effect_hints object_hints(struct object *o, struct kv_bytes old)
{
    struct effect_hints hints = {object_alloc(o, (o->count + 1) * sizeof *hints.items),
                                 0};
    size_t at = OBJECT_HEADER_BYTES, shift = 0;

    for (uint32_t i = 0; hints.items != NULL && i < o->count; i++) {
        const struct member *m = o->members[i];
        size_t from = (uintptr_t)m->named.name.data - (uintptr_t)old.data -
                      (text_bytes(m->named.name) - m->named.name.len);

        if (from < old.len && from - at != shift) {
            hints.items[hints.count++] =
                (struct effect_hint){(uint32_t)at, (uint32_t)from};
            shift = from - at;
        }
        at += member_bytes(o->type, m);
    }
    return hints;
}

/* A value written by a native put may contain a member twice; the first one wins. */
static void index_make(struct object *o)
{
    for (uint32_t i = 0; i < o->used; i++) {
        struct member *m = o->members[i];

        if (m->is_removed) {
            continue;
        }
        if (name_table_find(&o->index, 0, m->named.name) != NULL) {
            object_remove(o, m);
        } else {
            name_table_add(&o->index, &m->named);
        }
    }
    *o->work += (uint64_t)o->used * 3 * OBJECT_WORK_MEMBER;
}

struct member *object_find(struct object *o, struct kv_bytes name)
{
    if (o->lookups == OBJECT_LINEAR_LOOKUPS) {
        index_make(o);
    }
    if (!is_indexed(o)) {
        o->lookups++;
    }
    if (is_indexed(o)) {
        *o->work +=
            o->used > OBJECT_CACHED_MEMBERS ? OBJECT_WORK_FAR : OBJECT_WORK_MEMBER;
        return name_table_find(&o->index, 0, name);
    }
    *o->work += o->used;
    for (uint32_t i = 0; i < o->used; i++) {
        if (!o->members[i]->is_removed &&
            kv_bytes_equal(o->members[i]->named.name, name)) {
            return o->members[i];
        }
    }
    return NULL;
}

void object_remove(struct object *o, struct member *m)
{
    KV_ASSERT(!m->is_removed);
    m->is_removed = true;
    o->count--;
    o->bytes -= member_bytes(o->type, m);
    if (is_indexed(o)) {
        name_table_remove(&o->index, &m->named);
    }
}

void object_set(struct object *o, struct member *old, struct member to)
{
    if (old != NULL && o->type != OBJECT_ZSET) {
        o->bytes += member_bytes(o->type, &to) - member_bytes(o->type, old);
        old->value = to.value;
        return;
    }
    if (old != NULL) {
        object_remove(o, old); /* Its position in the order changes. */
    }
    append(o, &to);
}

/* ---- order ---- */

int object_compare(const struct member *a, const struct member *b)
{
    if (a->score != b->score) {
        return a->score < b->score ? -1 : 1;
    }
    return kv_bytes_compare(a->named.name, b->named.name);
}

static int compare_pointers(const void *a, const void *b)
{
    return object_compare(*(struct member *const *)a, *(struct member *const *)b);
}

/* Sorts the new members and merges them, from the end, into the sorted prefix. */
static void order(struct object *o)
{
    uint32_t late = o->used - o->ordered, old = o->ordered, at = o->used;
    struct member **sorted = object_alloc(o, late * sizeof(struct member *));

    if (sorted == NULL) {
        return;
    }
    memcpy(sorted, o->members + old, late * sizeof(struct member *));
    qsort(sorted, late, sizeof(struct member *), compare_pointers);
    *o->work += (uint64_t)late * OBJECT_WORK_SORT;
    while (late > 0) {
        if (old > 0 && object_compare(o->members[old - 1], sorted[late - 1]) > 0) {
            o->members[--at] = o->members[--old];
        } else {
            o->members[--at] = sorted[--late];
        }
    }
    *o->work += (uint64_t)(o->used - at) * 4;
    o->ordered = o->used;
}

struct member **object_list(struct object *o)
{
    uint32_t kept = 0, ordered = 0;

    if (o->count < o->used) {
        for (uint32_t i = 0; i < o->used; i++) {
            if (!o->members[i]->is_removed) {
                if (i < o->ordered) {
                    ordered++;
                }
                o->members[kept++] = o->members[i];
            }
        }
        *o->work += (uint64_t)o->used * 2;
        o->used = kept;
        o->ordered = ordered;
    }
    if (o->type == OBJECT_ZSET && o->ordered < o->used) {
        order(o);
    }
    return o->members;
}
