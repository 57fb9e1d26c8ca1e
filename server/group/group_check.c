/* server/group/group_check.c - consistency checks of a replica: of its stored rows on
 * demand, and of its counters and invariants for tests. */
#include "server/cluster/hash_check.h"
#include "server/group/group_internal.h"
#include "server/group/write_path.h"
#include "server/upkeep.h"

void group_check_suspect(struct group *g)
{
    (void)upkeep_check(g->node, g->id, g->node->now_ms);
}

uint64_t group_check_passed_ms(const struct group *g)
{
    return upkeep_check_passed_ms(g->node, g->id);
}

void group_check_applied(struct group *g, struct applied_entry *a)
{
    hash_check_applied(g->node, g, a->entry->pos.index);
}

/* Asserts that group_expire() will run in time for the request's deadline. */
static void deadline_check(const struct group *g, const struct request *req)
{
    KV_ASSERT(g->expire_ms <= req->deadline_ms + GROUP_EXPIRE_MS);
}

void group_list_check(const struct group *g, const struct request_list *l,
                      bool is_quiet)
{
    KV_ASSERT_IMPLIES(is_quiet, l->count == 0);
    request_list_check(l);
    for (const struct request *req = l->head; req != NULL; req = req->next) {
        deadline_check(g, req);
    }
}

/* Counts the proposed writes, and asserts that each is chained at its own index. */
static uint32_t proposed_in(const struct group *g)
{
    uint32_t count = 0;

    for (raft_index i = g->ring_begin; i < g->ring_end; i++) {
        for (const struct request *req = g->ring[i % g->options.limits.ring_max];
             req != NULL; req = req->next) {
            KV_ASSERT(req->pos.index == i);
            deadline_check(g, req);
            count++;
        }
    }
    return count;
}

static uint32_t reads_in(const struct group *g)
{
    uint32_t count = 0;

    for (uint64_t tag = g->tag_begin; tag < g->tag_end; tag++) {
        const struct request_list *l = &g->batches[tag % GROUP_READ_BATCHES].requests;

        group_list_check(g, l, false);
        count += l->count;
    }
    return count;
}

/* Asserts that the group's cached Raft state matches the core's. */
static void core_check(const struct group *g)
{
    const struct state_meta *meta = state_meta_get(g->st);
    struct raft_status s;

    raft_status_get(g->raft, &s);
    KV_ASSERT(g->role == s.role && g->leader == s.leader && g->term == s.term);
    KV_ASSERT(g->commit == s.commit);
    KV_ASSERT(s.impaired ||
              (g->last.index == s.last.index && g->last.term == s.last.term));
    KV_ASSERT(g->durable == s.last_durable);
    KV_ASSERT(meta->applied.pos.index == s.applied || g->lost.is_absent);
    KV_ASSERT(state_checkpoint_base(g->st)->pos.index <= s.applied);
    KV_ASSERT(g->tail.end == g->last.index + 1 && g->tail.begin <= g->durable + 1);
}

void group_check(const struct group *g, bool is_quiet)
{
    write_path_check(g, is_quiet);
    KV_ASSERT(!g->cold.has_missed);
    KV_ASSERT(!g->cold.has_unhandled);
    request_list_check(&g->rerouted); /* The router tracks their deadlines. */
    KV_ASSERT_IMPLIES(is_quiet, g->rerouted.count == 0);
    if (g->halted == 0 && g->install_phase == GROUP_INSTALL_NONE) {
        core_check(g);
    }
    KV_ASSERT(proposed_in(g) == g->proposed_count);
    KV_ASSERT(reads_in(g) == g->reads_waiting);
    KV_ASSERT_IMPLIES(is_quiet, g->proposed_count + g->reads_waiting == 0);
    KV_ASSERT(g->dirty || g->records_arena.used_bytes == 0);
    log_tail_check(&g->tail);
    /* Records read ahead from disk must precede the tail, because the tail may hold
     * newer entries than the disk for the same indexes. */
    KV_ASSERT(g->ahead_count == 0 || g->ahead_begin + g->ahead_count <= g->tail.begin);
#define CHECK(name, flush, timer, check, ...) \
    WHEN(check, group_##name##_check(g, is_quiet);)
    GROUP_FEATURES(CHECK)
    history_check(&g->history);
    state_check(g->st);
}
