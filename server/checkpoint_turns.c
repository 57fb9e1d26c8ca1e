/* server/checkpoint_turns.c - the order of checkpoints across groups and nodes. */
#include "server/checkpoint_turns.h"

bool checkpoint_turns_enter(struct checkpoint_turns *t, group_id group,
                            uint64_t announced_ms)
{
    KV_ASSERT(t->tickets[group] == 0);
    if (checkpoint_turns_ticket(t) == 0) {
        t->first = group;
        t->announced_ms = announced_ms;
    }
    t->tickets[group] = ++t->highest;
    return t->first == group;
}

bool checkpoint_turns_leave(struct checkpoint_turns *t, group_id group)
{
    bool was_first = t->tickets[group] != 0 && t->first == group;

    t->tickets[group] = 0;
    for (group_id id = 0; was_first && id < KV_GROUPS_MAX; id++) {
        uint64_t lowest = checkpoint_turns_ticket(t);

        if (t->tickets[id] != 0 && (lowest == 0 || t->tickets[id] < lowest)) {
            t->first = id;
        }
    }
    return was_first;
}

void checkpoint_turns_heard(struct checkpoint_turns *t, uint32_t position,
                            struct checkpoint_peer peer)
{
    t->peers[position] = peer;
    /* No correct node counts this far, and later tickets must fit into a message. */
    if (peer.ticket <= INT64_MAX / 2) {
        t->highest = KV_MAX(t->highest, peer.ticket);
    }
}

uint64_t checkpoint_turns_begin_ms(const struct checkpoint_turns *t, uint32_t self,
                                   group_id group)
{
    uint64_t own = t->tickets[group], at_ms = t->announced_ms;

    if (group != t->first) {
        return UINT64_MAX;
    }
    for (const struct checkpoint_peer *p = t->peers; p < t->peers + KV_NODES_MAX; p++) {
        bool is_ahead = p->ticket < own || (p->ticket == own && p->node < self);

        if (p->ticket != 0 && is_ahead) {
            at_ms = KV_MAX(at_ms, p->until_ms);
        }
    }
    return at_ms;
}
