/* tests/rpc/spoil.h - changes the type of one value in a message.
 *
 * Corrupting each value in turn finds any field whose type a decoder does not check.
 *
 * Threads:  one. */
#ifndef KV_TESTS_RPC_SPOIL_H
#define KV_TESTS_RPC_SPOIL_H

#include "tests/rpc/rpc_test.h"

enum {
    SPOIL_FIELD_BYTES = 32
};

/* Decrements *io_left for each value in `o` and corrupts the value at 0. Returns true
 * once done. `field`, unless NULL, receives that value's key in the outermost map. */
static inline bool spoil_in(msgpack_object *o, uint32_t *io_left, char *field)
{
    const msgpack_object no_map = {.type = MSGPACK_OBJECT_MAP};
    const msgpack_object yes = {.type = MSGPACK_OBJECT_BOOLEAN, .via.boolean = true};

    if ((*io_left)-- == 0) {
        *o = o->type == MSGPACK_OBJECT_BOOLEAN ? no_map : yes;
        return true;
    }
    for (uint32_t i = 0; o->type == MSGPACK_OBJECT_ARRAY && i < o->via.array.size;
         i++) {
        if (spoil_in(&o->via.array.ptr[i], io_left, field)) {
            return true;
        }
    }
    for (uint32_t i = 0; o->type == MSGPACK_OBJECT_MAP && i < o->via.map.size; i++) {
        msgpack_object_kv *pair = &o->via.map.ptr[i];

        if (spoil_in(&pair->key, io_left, NULL)) {
            return true;
        }
        if (spoil_in(&pair->val, io_left, NULL)) {
            if (field != NULL) {
                (void)snprintf(field, SPOIL_FIELD_BYTES, "%.*s",
                               (int)pair->key.via.str.size, pair->key.via.str.ptr);
            }
            return true;
        }
    }
    return false;
}

/* Writes the message with its n-th value corrupted, counting map keys. Returns false if
 * it has fewer values. `field` is "" for a key and for a value outside any map. */
static inline bool spoil(struct kv_bytes message, uint32_t n, struct buf *out,
                         char field[SPOIL_FIELD_BYTES])
{
    msgpack_zone zone;
    msgpack_object o;
    msgpack_packer pk;
    msgpack_sbuffer sb;
    size_t used = 0;
    bool found;

    assert_true(msgpack_zone_init(&zone, 4096));
    assert_int_equal(
        msgpack_unpack((const char *)message.data, message.len, &used, &zone, &o),
        MSGPACK_UNPACK_SUCCESS);
    field[0] = '\0';
    found = spoil_in(&o, &n, field);
    msgpack_sbuffer_init(&sb);
    msgpack_packer_init(&pk, &sb, msgpack_sbuffer_write);
    assert_int_equal(msgpack_pack_object(&pk, o), 0);
    buf_reset(out);
    buf_append(out, sb.data, sb.size);
    assert_int_equal(out->error, 0);
    msgpack_sbuffer_destroy(&sb);
    msgpack_zone_destroy(&zone);
    return found;
}

#endif
