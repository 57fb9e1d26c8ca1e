/* server/txn/coordinator_parallel.c - the attempts in which all groups decide.
 *
 *   each group   PREPARE: lock, vote ──► END: write, unlock, store the decision
 *
 * All ENDs carry the same decision, so any one of them commits the transaction. A group
 * that has applied its END has the decision until all others have too, and resends it
 * if the coordinator fails. A part that stays prepared therefore asks all other groups,
 * and is aborted if none has decided or still can (txn_rule_is_void()). That needs no
 * second look at the votes. A late PREPARE is aborted too, since no END has its
 * revision.
 *
 * tests/server/txn/test_parallel_model.c checks the steps after the votes exhaustively.
 *
 * Source: after the parallel commits of CockroachDB, SIGMOD 2020. */
#include "common/base/hash.h"
#include "server/apply/txn_rule.h"
#include "server/group/group.h"
#include "server/request/quorum_rule.h"
#include "server/txn/coordinator_internal.h"

/* Returns a hash of the voters' nodes and of W, or 0 during a change of them. */
static uint64_t quorum_hash(const struct node *n, const struct group *g)
{
    const struct raft_config *c = group_config(g);
    uint64_t hash = quorum_w_of(c->voters_count, c->w);

    for (uint32_t i = 0; i < c->voters_count; i++) {
        uint32_t node = node_of_replica(n, group_id_get(g), c->voters[i]);

        hash += kv_hash64(&node, sizeof node);
    }
    return c->voters_old_count == 0 ? hash : 0;
}

/* A leader knows whether an attempt is open only if it is on the coordinator's node.
 * And since a part waits for all groups, they must lose their quorums together. */
bool cross_parallel_choose(struct cross *x)
{
    const struct node *n = x->node;
    uint64_t first_hash = 0;

    if (!x->may_be_parallel) {
        return false;
    }
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        const struct group *g = node_group(n, s->member.group);
        uint64_t hash;

        if (g == NULL || !group_is_leader(g)) {
            return false;
        }
        hash = quorum_hash(n, g);
        if (s == x->shares) {
            first_hash = hash;
        }
        if (hash == 0 || hash != first_hash) {
            return false;
        }
        s->term = group_term(g);
    }
    return true;
}

struct kv_bytes share_others(const struct share *s,
                             uint8_t room[CROSS_OTHERS_BYTES_MAX])
{
    const struct cross *x = s->cross;
    uint8_t *end = room;

    KV_ASSERT(x->shares_count <= CROSS_PARALLEL_GROUPS_MAX);
    for (const struct share *t = x->shares; t < x->shares + x->shares_count; t++) {
        if (t != s) {
            end = part_member_put(end, &t->member);
        }
    }
    return kv_bytes(room, (size_t)(end - room));
}

bool cross_parallel_branch_choose(struct cross *x)
{
    struct txn_sum sum = {0};

    x->succeeded = true;
    for (uint32_t i = 0; i < x->shares_count; i++) {
        x->succeeded = x->succeeded && x->shares[i].holds;
    }
    x->list = x->succeeded ? RPC_TXN_THEN : RPC_TXN_ELSE;
    for (uint32_t i = 0; i < x->shares_count; i++) {
        txn_sum_add(&sum, &x->shares[i].vote.sums[x->list - RPC_TXN_THEN]);
    }
    return sum.code == 0;
}

/* A group without operations in the branch keeps its locks until the commit point. */
void cross_parallel_decide(struct cross *x)
{
    uint8_t room[CROSS_OTHERS_BYTES_MAX];

    cross_phase_begin(x, CROSS_DECIDE);
    for (struct share *s = x->shares; s < x->shares + x->shares_count; s++) {
        struct part end = {
            .id = x->id, .hash = s->term, .rev = s->member.rev, .list = x->list};

        if (txn_rule_has_work(&s->member, x->list)) {
            end.members = share_others(s, room);
            share_send(s, RPC_TXN_END, &end, 0, x->req->deadline_ms);
        }
    }
    cross_phase_end(x);
    cross_followers_resume(x);
}
