/* server/apply/apply_attempt.c - the records of lock attempts, and their floors. */
#include "server/apply/apply_attempt.h"

#include "common/base/err.h"
#include "common/base/hash.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_receipt.h"

enum {
    ATTEMPT_RECORD = 'a',
    ATTEMPT_FLOOR = 'f',
    ATTEMPT_KEY_BYTES_MAX = 2 + 1 + 8 + KV_LOCK_OWNER_BYTES_MAX,
};

#define FLOOR_KEEP_MS ((uint64_t)1 << 46) /* Two thousand years. */

static struct kv_bytes floor_key(uint16_t slot, uint8_t room[ATTEMPT_KEY_BYTES_MAX])
{
    room[0] = (uint8_t)(slot >> 8);
    room[1] = (uint8_t)slot;
    room[2] = ATTEMPT_FLOOR;
    room[3] = 0;
    return kv_bytes(room, 4);
}

static struct kv_bytes record_key(const struct command *c,
                                  uint8_t room[ATTEMPT_KEY_BYTES_MAX])
{
    (void)floor_key(c->slot, room);
    room[2] = ATTEMPT_RECORD;
    kv_put_u64be(room + 3, kv_hash64(c->key.data, c->key.len));
    memcpy(room + 11, c->owner.data, c->owner.len);
    return kv_bytes(room, 11 + c->owner.len);
}

int apply_attempt_judge(struct apply *a, const struct command *c, struct arena *arena,
                        struct attempt_result *out)
{
    uint8_t room[ATTEMPT_KEY_BYTES_MAX];
    uint64_t recorded = 0, floor = 0;
    int rc = apply_receipt_floor_get(a, record_key(c, room), arena, &recorded);

    if (rc == 0 && recorded == 0) {
        rc = apply_receipt_floor_get(a, floor_key(c->slot, room), arena, &floor);
    }
    *out = (struct attempt_result){attempt_rule_verdict(c->attempt, recorded, floor),
                                   KV_MAX(recorded, floor)};
    return rc;
}

int apply_attempt_record(struct apply *a, const struct command *c)
{
    uint8_t room[ATTEMPT_KEY_BYTES_MAX];

    return apply_receipt_floor_put(a, record_key(c, room), c->attempt,
                                   a->time_ms + a->retention_ms);
}

bool apply_attempt_is_record(struct kv_bytes key)
{
    return key.len > 11 && key.len <= ATTEMPT_KEY_BYTES_MAX &&
           key.data[2] == ATTEMPT_RECORD;
}

int apply_attempt_forget(struct apply *a, const struct row *record)
{
    uint8_t own[ATTEMPT_KEY_BYTES_MAX], room[ATTEMPT_KEY_BYTES_MAX];
    struct kv_bytes key = record->key;
    uint16_t slot = (uint16_t)(record->key.data[0] << 8 | record->key.data[1]);
    uint64_t stamp = 0, floor = 0;
    bool existed;
    int rc;

    memcpy(own, key.data, key.len); /* The row may be a view into the state. */
    key.data = own;
    rc = apply_receipt_floor_get(a, key, &a->scratch, &stamp);
    /* Only a slot's owner writes its floor, which a move could overwrite or miss. */
    if (rc == 0 && !apply_owns(a, slot)) {
        return apply_receipt_floor_put(a, key, stamp, a->time_ms + a->retention_ms);
    }
    if (rc == 0) {
        rc = apply_receipt_floor_get(a, floor_key(slot, room), &a->scratch, &floor);
    }
    if (rc == 0 && stamp > floor) {
        rc = apply_receipt_floor_put(a, floor_key(slot, room), stamp,
                                     a->time_ms + FLOOR_KEEP_MS);
    }
    if (rc != 0) {
        return rc;
    }
    return state_del(a->st, ROW_RECEIPT, key, &existed);
}
