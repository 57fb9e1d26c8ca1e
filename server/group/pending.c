/* server/group/pending.c - a ring of hashes, one per entry that is not applied. */
#include "server/group/pending.h"

#include "common/base/arena.h"
#include "common/base/hash.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"

enum {
    PENDING_NO_KEY = 0,
    PENDING_ALL_KEYS = 1,
    PENDING_OF_RUN = 1,               /* Bit beside the hash of a slot. */
    PENDING_DUE_KEYS = KV_SLOTS << 3, /* Any whose time is over. */
    PENDING_CAP_MIN = 64,
    PENDING_CAP_MAX = 1024 * 1024, /* More are forgotten: they count for every key. */
};

void pending_init(struct pending *p)
{
    *p = (struct pending){0};
}

void pending_close(struct pending *p)
{
    kv_mem_free(p->hashes);
    pending_init(p);
}

/* Of keys bit 1 is set, of slots it is not. */
static uint64_t hash_of_key(struct kv_bytes key)
{
    return kv_hash64(key.data, key.len) | 2;
}

static uint64_t hash_of_slot(uint16_t slot)
{
    return ((uint64_t)slot + 1) << 2;
}

static uint64_t hash_of(const struct raft_entry *e, const struct command *c)
{
    if (e->type == RAFT_ENTRY_NOOP || e->type == RAFT_ENTRY_CONFIG) {
        return PENDING_NO_KEY;
    }
    if (c == NULL) {
        return PENDING_ALL_KEYS;
    }
    switch (command_traits(c->kind)->keys) {
    case COMMAND_KEYS_ONE:
        return hash_of_key(c->key);
    case COMMAND_KEYS_TXN:
        return hash_of_slot(c->slot);
    case COMMAND_KEYS_RUN:
        return hash_of_slot(c->slot) | PENDING_OF_RUN;
    case COMMAND_KEYS_NONE:
        return PENDING_NO_KEY;
    case COMMAND_KEYS_WIDE:
    case COMMAND_KEYS_ALL:
        break;
    }
    return c->kind == COMMAND_EXPIRE ? PENDING_DUE_KEYS : PENDING_ALL_KEYS;
}

/* Makes room for one more. False: the limit is reached, or there is no memory. */
static bool grow(struct pending *p)
{
    uint32_t cap = KV_MAX(2 * p->cap, (uint32_t)PENDING_CAP_MIN);
    uint64_t *hashes;

    if (p->end - p->begin >= 4 * step_size(PENDING_CAP_MAX / 4)) {
        return false;
    }
    if (p->end - p->begin < p->cap) {
        return true;
    }
    hashes = kv_mem_zalloc(cap * sizeof *hashes);
    if (hashes == NULL) {
        return false;
    }
    for (raft_index i = p->begin; i < p->end; i++) {
        hashes[i % cap] = p->hashes[i % p->cap];
    }
    kv_mem_free(p->hashes);
    p->hashes = hashes;
    p->cap = cap;
    return true;
}

void pending_put(struct pending *p, const struct raft_entry *entry,
                 const struct command *c, raft_index applied)
{
    raft_index index = entry->pos.index;

    if (index < p->begin || index > p->end) {
        p->begin = index;
    }
    p->end = index;
    if (c == NULL || (command_traits(c->kind)->keys != COMMAND_KEYS_RUN &&
                      c->kind != COMMAND_EXPIRE)) {
        p->other = index;
    }
    p->begin = KV_MIN(KV_MAX(p->begin, applied + 1), index);
    if (!grow(p)) {
        p->begin = p->end = index + 1;
        return;
    }
    p->hashes[index % p->cap] = hash_of(entry, c);
    p->end = index + 1;
}

/* `all`: runs and the ends of keys count as well. */
static raft_index find(const struct pending *p, struct kv_bytes key, raft_index applied,
                       raft_index last, bool all)
{
    uint64_t want = hash_of_key(key);
    uint64_t slot = hash_of_slot(slot_of(key));

    for (raft_index i = last; i > applied; i--) {
        uint64_t hash =
            i >= p->begin && i < p->end ? p->hashes[i % p->cap] : PENDING_ALL_KEYS;

        if (hash == PENDING_ALL_KEYS || hash == want || hash == slot ||
            (all && (hash == PENDING_DUE_KEYS || hash == (slot | PENDING_OF_RUN)))) {
            return i;
        }
    }
    return 0;
}

raft_index pending_find(const struct pending *p, struct kv_bytes key,
                        raft_index applied, raft_index last)
{
    return find(p, key, applied, last, true);
}

bool pending_has_other(const struct pending *p, struct kv_bytes key, raft_index applied,
                       raft_index last)
{
    return p->other > applied &&
           find(p, key, applied, KV_MIN(last, p->other), false) != 0;
}
