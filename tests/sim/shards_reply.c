/* tests/sim/shards_reply.c - checks replies and changes against slot ownership. */
#include <inttypes.h>

#include "rpc/slot.h"
#include "server/apply/history.h"
#include "server/group/group.h"
#include "tests/sim/disks.h"
#include "tests/sim/shards.h"

static bool is_fan_out(enum rpc_method method)
{
    return method == RPC_KV_RANGE || method == RPC_KV_COUNT;
}

static bool is_of_key(enum rpc_method method)
{
    return method == RPC_KV_GET || method == RPC_KV_PUT || method == RPC_KV_DEL ||
           method == RPC_KV_CAS || method == RPC_KV_INCR || method == RPC_KV_GETSET;
}

void shards_asked(struct sim_client *c, const struct rpc_request *q)
{
    struct kv_bytes tag = slot_tag(q->begin);

    c->slot = SIM_SLOT_UNKNOWN;
    if (is_of_key(q->method)) {
        c->slot = slot_of(q->key);
    } else if (is_fan_out(q->method)) {
        /* The length of "prefix{tag}", if the first key has a tag. */
        size_t len = tag.len == q->begin.len
                         ? 0
                         : (size_t)(tag.data - q->begin.data) + tag.len + 1;
        /* The end begins with it too, or is "prefix{tag~", the first key after it. */
        bool is_of_tag = len > 0 && q->end.len >= len &&
                         memcmp(q->begin.data, q->end.data, len - 1) == 0 &&
                         q->end.data[len - 1] >= '}' &&
                         q->end.data[len - 1] <= (q->end.len == len ? '~' : '}');

        c->slot = is_of_tag ? slot_of(q->begin) : SIM_SLOT_ALL;
    }
}

/* Invariant 26. Leaves in `covered` the slots of the groups that answered. */
static void cover_check(struct sim *s, const struct sim_client *c,
                        const struct rpc_reply *r, uint8_t covered[MAP_SLOTS_BYTES])
{
    uint8_t twice = 0, all = 0xff;

    for (uint32_t i = 0; i < r->ats.count; i++) {
        const uint8_t *slots;
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        slots = shards_slots(s, at.group, at.rev);
        for (uint32_t k = 0; k < MAP_SLOTS_BYTES; k++) {
            twice |= covered[k] & slots[k];
            covered[k] |= slots[k];
        }
    }
    for (uint32_t k = 0; k < MAP_SLOTS_BYTES; k++) {
        all &= covered[k];
    }
    if (twice != 0 ||
        (c->slot == SIM_SLOT_ALL ? all != 0xff : !shards_has(covered, c->slot))) {
        judge_fail(&s->judge, JUDGE_COVER,
                   "node %u: the %u groups that answered %s of client %u own a slot %s",
                   c->node, r->ats.count, rpc_method_name(c->method), c->number,
                   twice != 0 ? "twice" : "too few");
    }
    s->counts.groups_fan_outs += s->shards->handoffs_count > 0;
}

/* A session read must not precede, in any of its slots, what the client has seen. */
static void session_check(struct sim *s, const struct sim_client *c,
                          const struct rpc_at *at)
{
    bool is_behind = c->slot != SIM_SLOT_ALL &&
                     shards_owned(s, at->group, at->rev, c->slot) &&
                     at->rev < shards_reached(s, c->seen, c->slot);

    for (uint32_t i = 0; c->slot == SIM_SLOT_ALL && i < shards_handoffs_count(s); i++) {
        const struct shards_handoff *h = &s->shards->handoffs[i];

        is_behind |= h->from == at->group && at->rev < h->released_rev &&
                     h->acquired_rev != 0 && c->seen[h->to] >= h->acquired_rev;
    }
    if (is_behind) {
        judge_fail(&s->judge, JUDGE_READ,
                   "node %u: client %u read group %u at %" PRIu64
                   ", and has seen a later revision of those slots",
                   at->node, c->number, at->group, at->rev);
    }
}

void shards_answered(struct sim *s, const struct sim_client *c,
                     const struct rpc_reply *r)
{
    if (s->is_rescued && disks_newest_map(s) != NULL &&
        map_group_is_unsettled(disks_newest_map(s), r->at.group)) {
        judge_fail(&s->judge, JUDGE_OWNERS,
                   "group %u serves a client before its move is settled", r->at.group);
    }
    if (s->shards == NULL || s->is_rescued || c->slot == SIM_SLOT_UNKNOWN) {
        return;
    }
    if (is_fan_out(c->method)) {
        uint8_t covered[MAP_SLOTS_BYTES] = {0};

        cover_check(s, c, r, covered);
    } else if (!shards_owned(s, r->at.group, r->at.rev, c->slot)) {
        judge_fail(&s->judge, JUDGE_HIDDEN,
                   "node %u: group %u answered %s of client %u at revision %" PRIu64
                   ", when it did not own slot %u",
                   r->at.node, r->at.group, rpc_method_name(c->method), c->number,
                   r->at.rev, c->slot);
    }
    /* Where each slot has one owner, a hidden row would repeat a key of that owner, or
     * be a row that the owner has deleted. The clients' checkers find the latter. */
    for (uint32_t i = 1; c->method == RPC_KV_RANGE && i < r->items.count; i++) {
        struct rpc_item before, item;

        rpc_reply_item_get(r, i - 1, &before);
        rpc_reply_item_get(r, i, &item);
        if (kv_bytes_compare(before.key, item.key) >= 0) {
            judge_fail(&s->judge, JUDGE_HIDDEN, "node %u: a range repeats the key %.*s",
                       c->node, (int)item.key.len, (const char *)item.key.data);
        }
    }
    for (uint32_t i = 0; c->level == RPC_SESSION && i < r->ats.count; i++) {
        struct rpc_at at;

        rpc_reply_at_get(r, i, &at);
        session_check(s, c, &at);
    }
}

void shards_changed(struct sim *s, struct group *g, uint64_t rev)
{
    const struct history *h = group_history(g);
    struct history_change change;
    struct history_place place;
    struct history_batch batch;

    if (h->floor >= rev) {
        return; /* The history had no room for them. */
    }
    place = history_newest(h);
    KV_ASSERT(history_next(&place, &batch));
    while (history_take(&batch.changes, &change)) {
        if (!group_owns(g, slot_of(change.key))) {
            judge_fail(&s->judge, JUDGE_HIDDEN,
                       "group %u reports at revision %" PRIu64
                       " a change of %.*s, whose slot it does not own",
                       group_id_get(g), rev, (int)change.key.len,
                       (const char *)change.key.data);
        }
    }
}
