/* tests/fuzz/fuzz_command.c - payloads of committed entries: what a command says.
 *
 * What is accepted encodes to the same bytes, and its parts lie within the payload.
 */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "common/base/err.h"
#include "server/apply/effect.h"
#include "server/apply/txn_locks.h"

enum {
    FUZZ_BYTES_MAX = 8192
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_within(struct kv_bytes part, const uint8_t *data, size_t size)
{
    KV_ASSERT(part.len == 0 ||
              (part.data >= data && part.data + part.len <= data + size));
}

/* Nodes also send parts and votes to each other, outside of entries. */
static void check_part(struct kv_bytes bytes, uint8_t *again)
{
    struct part_member member;
    struct part part;
    struct vote vote;

    if (vote_decode(bytes, &vote)) {
        KV_ASSERT(kv_bytes_equal(vote_encode(&vote, again), bytes));
    }
    if (part_decode(bytes, &part)) {
        KV_ASSERT(part_bytes(&part) == bytes.len);
        KV_ASSERT(kv_bytes_equal(part_encode(&part, again), bytes));
        while (part.members.len > 0) {
            KV_ASSERT(part_member_next(&part.members, &member));
        }
    }
}

static void check_claims(const struct command *c, const uint8_t *data, size_t size)
{
    struct claims claims;
    struct arena arena;

    arena_init(&arena, 1024, 0);
    KV_ASSERT(claims_of_command(c, &arena, &claims) == 0);
    for (uint32_t i = 0; i < claims.count; i++) {
        check_within(claims.items[i].begin, data, size);
        check_within(claims.items[i].end, data, size);
    }
    arena_close(&arena);
}

/* A valid PATCH or SPLICE stays within an old value of any length. */
static void check_patches(struct kv_bytes rest, struct kv_bytes old)
{
    struct kv_bytes value;
    struct arena arena;
    struct effect e;

    arena_init(&arena, 64, 0);
    for (int left = 4; left > 0 && effect_next(&rest, &e); left--) {
        KV_ASSERT(e.verb < EFFECT_PATCH ||
                  (effect_patch(&e, old, &arena, &value) == 0 &&
                   value.len <= KV_VALUE_BYTES_MAX));
    }
    arena_close(&arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static uint8_t again[FUZZ_BYTES_MAX];
    struct command c;
    int rc;

    if (size > sizeof again) {
        return 0;
    }
    check_part(kv_bytes(data, size), again);
    rc = command_decode(kv_bytes(data, size), &c);
    KV_ASSERT(rc == 0 || rc == KV_EFORMAT || rc == KV_ECORRUPT);
    if (rc != 0) {
        return 0;
    }
    check_within(c.key, data, size);
    check_within(c.value, data, size);
    check_within(c.expected, data, size);
    check_within(c.replacement, data, size);
    check_within(c.map, data, size);
    check_within(c.slots, data, size);
    check_within(c.idem.key, data, size);
    check_within(c.fence.lock, data, size);
    check_within(c.effects, data, size);
    check_within(c.body, data, size);
    check_within(c.txn, data, size);
    check_within(c.part, data, size);
    check_within(c.step, data, size);
    check_part(c.part, again);
    check_claims(&c, data, size);
    check_patches(c.effects, kv_bytes(data, size));
    KV_ASSERT(command_bytes(&c) == size);
    command_encode(&c, again);
    KV_ASSERT(memcmp(again, data, size) == 0);
    return 0;
}
