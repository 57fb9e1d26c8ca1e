/* tests/server/cluster/test_reconcile.c - moving a group to its desired configuration,
 * and the status broadcasts that report the progress. */
#include <ctype.h>

#include "raft/quorum.h"
#include "raft/record.h"
#include "rpc/limits.h"
#include "server/cluster/reconcile.h"
#include "server/recovery/rollback_detect.h"
#include "tests/lib/membership_fixture.h"

/* ---- all paths between two configurations ---- */

enum {
    FIRST_NEW = 100, /* Replica ids of new disks start here. */
    SEEN_MAX = 4096,
};

/* A cluster of `nodes`, those in `replaced` (bits) with new disks. */
struct search {
    uint32_t nodes;
    uint32_t voters; /* The others learn. */
    uint32_t replaced;
    struct raft_config seen[SEEN_MAX];
    uint32_t seen_count;
    uint32_t ends;
};

static raft_id wanted(const struct search *s, uint32_t node)
{
    return (s->replaced >> node & 1) != 0 ? FIRST_NEW + node : 1 + node;
}

/* As a map lists them: by node, so here not always ascending. */
static void add(raft_id *ids, uint32_t *count, raft_id id)
{
    uint32_t at = (*count)++;

    for (; at > 0 && ids[at - 1] > id; at--) {
        ids[at] = ids[at - 1];
    }
    ids[at] = id;
}

static struct desired_config desired_in(const struct search *s, uint32_t fit)
{
    struct desired_config w = {0};

    for (uint32_t i = 0; i < s->nodes; i++) {
        if (i < s->voters) {
            add(w.voters, &w.voters_count, wanted(s, i));
        } else {
            add(w.learners, &w.learners_count, wanted(s, i));
        }
    }
    for (uint32_t i = 0; i < s->nodes; i++) {
        if ((s->replaced >> i & 1) == 0 || (fit >> i & 1) != 0) {
            add(w.fit, &w.fit_count, wanted(s, i));
        }
    }
    return w;
}

static struct raft_config initial_config(const struct search *s)
{
    struct raft_config c = {0};

    for (uint32_t i = 0; i < s->nodes; i++) {
        if (i < s->voters) {
            c.voters[c.voters_count++] = 1 + i;
        } else {
            c.learners[c.learners_count++] = 1 + i;
        }
    }
    return c;
}

/* Voters that answer: disks that were not lost, and new ones that have caught up. */
static uint32_t alive(const struct search *s, const struct raft_config *c, uint32_t fit)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < c->voters_count; i++) {
        raft_id id = c->voters[i];

        count += id >= FIRST_NEW ? fit >> (id - FIRST_NEW) & 1
                                 : 1 - (s->replaced >> (id - 1) & 1);
    }
    return count;
}

/* Checks that the joint configuration between the two is valid. */
static bool core_takes(const struct raft_config *now, const struct raft_config *next)
{
    struct raft_config joint = *next;

    if (memcmp(now->voters, next->voters, sizeof now->voters) != 0) {
        joint.voters_old_count = now->voters_count;
        memcpy(joint.voters_old, now->voters, sizeof joint.voters_old);
    }
    return raft_config_valid(&joint);
}

/* Follows each step from `now`, whichever new disks have caught up by then. */
static void walk(struct search *s, const struct raft_config *now)
{
    for (uint32_t i = 0; i < s->seen_count; i++) {
        if (memcmp(&s->seen[i], now, sizeof *now) == 0) {
            return;
        }
    }
    assert_true(s->seen_count < SEEN_MAX);
    s->seen[s->seen_count++] = *now;
    for (uint32_t fit = 0; fit < 1u << s->nodes; fit++) {
        struct desired_config desired = desired_in(s, fit);
        struct raft_config next;
        enum reconcile_step step;

        if ((fit & ~s->replaced) != 0) {
            continue;
        }
        step = reconcile_next(now, &desired, &next);
        if (step == RECONCILE_CHANGE) {
            assert_true(core_takes(now, &next));
            assert_memory_not_equal(&next, now, sizeof next);
            assert_int_equal(next.voters_count, now->voters_count);
            for (uint32_t i = 0; i < next.voters_count; i++) {
                raft_id id = next.voters[i];

                assert_true(id < FIRST_NEW || (fit >> (id - FIRST_NEW) & 1) != 0 ||
                            raft_quorum_lists(now->voters, now->voters_count, id));
            }
            /* No step takes a majority away. */
            assert_true(alive(s, &next, fit) >= alive(s, now, fit));
            walk(s, &next);
        } else if (step == RECONCILE_DONE) {
            s->ends++;
            assert_memory_equal(now->voters, desired.voters, sizeof desired.voters);
            assert_memory_equal(now->learners, desired.learners,
                                sizeof desired.learners);
        } else {
            assert_true(fit != s->replaced); /* It waits for a lagging replica. */
        }
    }
}

static void every_path_reaches_the_desired_config(void **state)
{
    static struct search s;

    (void)state;
    for (uint32_t nodes = 1; nodes <= 7; nodes++) {
        for (uint32_t replaced = 0; replaced < 1u << nodes; replaced++) {
            struct raft_config first;

            s = (struct search){.nodes = nodes, .replaced = replaced};
            s.voters = KV_MIN(nodes, 5u);
            first = initial_config(&s);
            walk(&s, &first);
            assert_true(s.ends > 0);
        }
    }
}

/* At the replica limit, a learner is removed temporarily to free a slot. */
static void a_full_group_accepts_a_new_disk(void **state)
{
    struct search s = {.nodes = RAFT_REPLICAS_MAX, .voters = 5, .replaced = 1 << 2};
    struct desired_config desired = desired_in(&s, s.replaced);
    struct raft_config now = initial_config(&s), next;
    enum reconcile_step step = RECONCILE_CHANGE;

    (void)state;
    for (int steps = 0; step != RECONCILE_DONE; steps++) {
        assert_true(steps < 6);
        step = reconcile_next(&now, &desired, &next);
        assert_int_not_equal(step, RECONCILE_WAIT);
        assert_true(step == RECONCILE_DONE || core_takes(&now, &next));
        now = step == RECONCILE_CHANGE ? next : now;
    }
    assert_memory_equal(now.voters, desired.voters, sizeof desired.voters);
    assert_memory_equal(now.learners, desired.learners, sizeof desired.learners);
}

static void set_of(uint32_t bits, raft_id *ids, uint32_t *count)
{
    for (uint32_t i = 0; i < 32; i++) {
        if ((bits >> i & 1) != 0) {
            ids[(*count)++] = 1 + i;
        }
    }
}

/* From each set of voters to each other one, larger or smaller, while more and more of
 * them have caught up. */
static void groups_grow_and_shrink_safely(void **state)
{
    const uint32_t all = (1 << 5) - 1;

    (void)state;
    for (uint32_t from = 1; from <= all; from++) {
        for (uint32_t to = 1; to <= all; to++) {
            struct raft_config now = {0}, next;
            enum reconcile_step step = RECONCILE_CHANGE;
            uint32_t fit = from;

            set_of(from, now.voters, &now.voters_count);
            for (int steps = 0; step != RECONCILE_DONE; steps++) {
                struct desired_config desired = {0};
                uint32_t able = 0;

                assert_true(steps < 20);
                set_of(to, desired.voters, &desired.voters_count);
                set_of(fit, desired.fit, &desired.fit_count);
                step = reconcile_next(&now, &desired, &next);
                if (step == RECONCILE_WAIT) {
                    assert_int_not_equal(fit, all);
                    fit |= (fit + 1) & all; /* One more. */
                }
                if (step != RECONCILE_CHANGE) {
                    continue;
                }
                assert_true(core_takes(&now, &next));
                for (uint32_t i = 0; i < next.voters_count; i++) {
                    able += fit >> (next.voters[i] - 1) & 1;
                }
                assert_true(able > next.voters_count / 2);
                /* The quorum never grows unless fault tolerance grows too. */
                assert_true(next.voters_count == desired.voters_count ||
                            next.voters_count / 2 <= now.voters_count / 2 ||
                            (next.voters_count - 1) / 2 > (now.voters_count - 1) / 2);
                now = next;
            }
            assert_int_equal(now.voters_count, __builtin_popcount(to));
            assert_int_equal(now.learners_count, 0);
        }
    }
}

static void waits_while_a_change_is_in_flight(void **state)
{
    struct search s = {.nodes = 3, .voters = 3, .replaced = 1};
    struct desired_config desired = desired_in(&s, 1);
    struct raft_config now = initial_config(&s), next;

    (void)state;
    now.voters_old_count = 1;
    now.voters_old[0] = 1;
    assert_int_equal(reconcile_next(&now, &desired, &next), RECONCILE_WAIT);
}

/* ---- the leader reconciles its group ---- */

enum {
    LARGE = 100000000,
};

static void trace_status(const struct peer_status_group *g)
{
    trace_add("group %u flags=%u w=%u bytes=%llu copied=%llu age=%u still=%u", g->group,
              g->flags, g->w, LLU(g->bytes), LLU(g->copied), g->age_ms, g->still_ms);
    trace_list("voters", g->voters, g->voters_count);
    trace_add("\n");
}

static void trace_group_status(group_id id, bool is_fresh)
{
    struct peer_status_group g;

    assert_int_equal(status_broadcast_of_group(self, id, &g), is_fresh);
    trace_status(&g);
}

static void trace_moves(void)
{
    group_id id = 0;
    struct move m;

    while (moves_next(self, &id, &m)) {
        assert_int_equal(id, m.told.group + 1);
        trace_add("r%u %.*s %llu/%llu age=%u still=%u", m.told.group,
                  TEXT(m.told.state), LLU(m.told.copied), LLU(m.told.bytes),
                  m.told.age_ms, m.told.still_ms);
        trace_list("from", m.told.from, m.told.from_count);
        trace_list("to", m.told.to, m.told.to_count);
        trace_add("%s%.*s\n", m.told.why.len > 0 ? " " : "", TEXT(m.told.why));
    }
}

static void reconcile_once(void)
{
    after(RECONCILE_POLL_MS, reconcile_tick);
}

/* Starts moving the group from node 1 to node 4, and runs the leader's first check. */
static struct group *moving(const char *learners)
{
    struct group *g = leads(FAR, "123", learners);

    wants(FAR, "234");
    g->meta.rows_bytes = LARGE;
    reconcile_leading(self, FAR);
    reconcile_once();
    trace_clear();
    return g;
}

static void a_group_follows_the_map_in_steps(void **state)
{
    struct group *g = leads(FAR, "123", "");

    (void)state;
    wants(FAR, "234")->since = 18;
    g->map_epoch = 17;
    assert_int_equal(reconcile_deadline_ms(self), UINT64_MAX);
    reconcile_map_changed(self);
    reconcile_once(); /* It learns what is committed. */
    expect("touched 70\n");
    assert_int_equal(reconcile_deadline_ms(self), self->now_ms + RECONCILE_POLL_MS);
    after(RECONCILE_POLL_MS - 1, reconcile_tick);
    expect("");
    after(1, reconcile_tick);
    expect("group 70 proposes for 17: map 20\n"
           "touched 70\n");
    reconcile_once(); /* The proposal is in flight. */
    expect("touched 70\n");
    g->map_epoch = 18;
    reconcile_once();
    expect("group 70 proposes w=0 voters=[11 12 13] learners=[14]\n"
           "info: group=70 node=2 voters=3 learners=1 members=follow_map\n"
           "touched 70\n");
    (void)leads(FAR, "123", "4");
    assert_true(reconcile_is_changing(self, FAR));
    assert_int_equal(reconcile_moving(self), 1);
    reconcile_once();
    expect("broadcast\n"
           "group 70 proposes w=0 voters=[12 13 14] learners=[]\n"
           "info: group=70 node=2 voters=3 learners=0 members=follow_map\n"
           "touched 70\n");
    g = leads(FAR, "234", "");
    g->config_index = 101;
    reconcile_once();
    expect("touched 70\n");
    assert_false(reconcile_is_confirmed(self, FAR));
    g->config_index = 100;
    reconcile_once();
    expect("broadcast\n"
           "touched 70\n");
    assert_true(reconcile_is_confirmed(self, FAR));
    assert_false(reconcile_is_changing(self, FAR));
    assert_int_equal(reconcile_moving(self), 0);
    assert_int_equal(reconcile_deadline_ms(self), UINT64_MAX);
    trace_group_status(FAR, true);
    expect("group 70 flags=1 w=0 bytes=0 copied=0 age=0 still=0 voters=[12 13 14]\n");
}

static void the_map_is_proposed_again_when_it_may_be_lost(void **state)
{
    struct group *g = moving("");

    (void)state;
    g->map_epoch = 3;
    fixture.result = KV_EBUSY;
    reconcile_once();
    fixture.result = 0;
    reconcile_once();
    reconcile_once();
    expect("group 70 proposes for 3: map 20\n"
           "touched 70\n"
           "group 70 proposes for 3: map 20\n"
           "touched 70\n"
           "touched 70\n");
    g->map_epoch = 4; /* An older one came between. */
    reconcile_once();
    expect("group 70 proposes for 4: map 20\n"
           "touched 70\n");
    self->map.epoch++;
    reconcile_once();
    expect("group 70 proposes for 4: map 21\n"
           "touched 70\n");
    g->status.term++;
    reconcile_once();
    reconcile_once();
    expect("touched 70\n"
           "group 70 proposes for 4: map 21\n"
           "touched 70\n");
}

static void meta_changes_members_only_at_the_current_map_epoch(void **state)
{
    struct group *g = leads(NODE_META_GROUP, "123", "");

    (void)state;
    mapped(1)->gone = 5;
    mapped(4)->gone = 1;
    g->map_epoch = EPOCH - 1;
    reconcile_leading(self, NODE_META_GROUP);
    reconcile_once();
    trace_clear();
    reconcile_once();
    expect("group 0 stops waiting for 5\n"
           "group 0 stops waiting for 1\n"
           "touched 0\n");
    mapped(1)->gone = mapped(4)->gone = 0;
    g->map_epoch = EPOCH;
    fixture.result = KV_EBUSY;
    reconcile_once();
    fixture.result = 0;
    reconcile_once();
    expect("group 0 proposes w=0 voters=[11 12 13] learners=[14]\n"
           "touched 0\n"
           "group 0 proposes w=0 voters=[11 12 13] learners=[14]\n"
           "info: group=0 node=2 voters=3 learners=1 members=change\n"
           "touched 0\n");
}

/* Returns whether node 4, in state `peer` and silent for `quiet_ms`, is promoted. */
static bool gets_vote(struct raft_peer_status peer, uint64_t quiet_ms)
{
    struct group *g = leads(FAR, "123", "4");
    bool gets;

    peer.id = 14;
    peer.active_ms =
        quiet_ms == UINT64_MAX ? 0 : self->now_ms + RECONCILE_POLL_MS - quiet_ms;
    g->status.peers[2] = peer;
    reconcile_once();
    gets = strstr(trace_text, "voters=[12 13 14] learners=[]") != NULL;
    trace_clear();
    return gets;
}

static void only_a_replica_that_has_caught_up_gets_a_vote(void **state)
{
    static const struct {
        struct raft_peer_status peer;
        uint64_t quiet_ms;
        bool gets;
    } rows[] = {
        {{.match = 100, .has_state = true}, RECONCILE_LIVE_MS - 1, true},
        {{.match = 100, .has_state = true}, RECONCILE_LIVE_MS, false},
        {{.match = 100, .has_state = true}, UINT64_MAX, false},
        {{.match = 99, .has_state = true}, 0, false},
        {{.match = 100}, 0, false},
        {{.match = 100, .has_state = true, .in_snapshot = true}, 0, false},
        {{.match = 100, .has_state = true, .amnesiac = true}, 0, false},
    };
    struct group *g = moving("4");

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(gets_vote(rows[i].peer, rows[i].quiet_ms), rows[i].gets);
    }
    (void)leads(FAR, "123", "4");
    g->status.applied = 99; /* The leader itself lags. */
    g->status.can_read = false;
    reconcile_once();
    g->status.applied = 100;
    g->status.can_read = true;
    reconcile_once();
    expect("touched 70\n"
           "touched 70\n");
    g->status.peers[1].match = 0; /* The leader and the newcomer are a majority. */
    reconcile_once();
    expect("group 70 proposes w=0 voters=[12 13 14] learners=[]\n"
           "info: group=70 node=2 voters=3 learners=0 members=follow_map\n"
           "touched 70\n");
}

static void nothing_is_done_before_there_is_a_map(void **state)
{
    (void)state;
    (void)moving("");
    for (int i = 0; i < 2; i++) {
        self->phase = i == 0 ? NODE_STOPPING : NODE_RUNNING;
        self->map_known = i != 1;
        reconcile_once();
        assert_int_equal(reconcile_deadline_ms(self), UINT64_MAX);
        assert_int_equal(reconcile_moving(self), i == 0);
        assert_int_equal(reconcile_is_changing(self, FAR), i == 0);
    }
    expect("");
    self->map_known = true;
    assert_true(reconcile_deadline_ms(self) <= self->now_ms);
    assert_int_equal(reconcile_moving(self), 1);
    reconcile_once();
    expect("group 70 proposes w=0 voters=[11 12 13] learners=[14]\n"
           "info: group=70 node=2 voters=3 learners=1 members=follow_map\n"
           "touched 70\n");
}

static void a_leader_measures_how_far_the_copy_is(void **state)
{
    struct group *g = leads(FAR, "123", "4");
    struct raft_peer_status *p = &g->status.peers[2];

    (void)state;
    wants(FAR, "234");
    g->meta.rows_bytes = LARGE;
    *p = (struct raft_peer_status){.id = 14, .in_snapshot = true};
    reconcile_leading(self, FAR);
    reconcile_once();
    reconcile_once();
    trace_moves();
    expect("broadcast\n"
           "touched 70\n"
           "touched 70\n"
           "r70 copying 0/100000000 age=200 still=200 from=[1] to=[4]\n");
    p->snapshot_bytes = 800;
    p->snapshot_stored = 200;
    reconcile_once();
    trace_moves();
    reconcile_once();
    trace_moves();
    expect("touched 70\n"
           "r70 copying 25000000/100000000 age=400 still=0 from=[1] to=[4]\n"
           "touched 70\n"
           "r70 copying 25000000/100000000 age=600 still=200 from=[1] to=[4]\n");
    *p = (struct raft_peer_status){.id = 14,
                                   .match = 10}; /* Progress never decreases. */
    reconcile_once();
    trace_moves();
    p->match = 75;
    reconcile_once();
    trace_moves();
    expect("touched 70\n"
           "r70 copying 25000000/100000000 age=800 still=0 from=[1] to=[4]\n"
           "touched 70\n"
           "r70 copying 75000000/100000000 age=1000 still=0 from=[1] to=[4]\n");
    assert_int_equal(moves_bytes_copied(self), LARGE / 4 * 3);
    p->match = 100;
    reconcile_once();
    p->match = g->status.commit = 120; /* It merely keeps up. */
    reconcile_once();
    g->meta.rows_bytes = LARGE / 2;
    trace_moves();
    expect("touched 70\n"
           "touched 70\n"
           "r70 copying 50000000/50000000 age=1400 still=200 from=[1] to=[4]\n");
    g->status.term++;
    reconcile_once();
    trace_moves();
    expect("touched 70\n"
           "r70 copying 50000000/50000000 age=0 still=0 from=[1] to=[4]\n");
    assert_int_equal(moves_bytes_copied(self), LARGE + LARGE / 2);
}

/* Returns whether FAR's move waits, given the status of another move to node 4. */
static bool waits_for(const char *voters, struct peer_status_group other)
{
    struct desired_config desired;
    bool is_turn;

    receive_group_status(voters, other);
    assert_true(desired_config_of(&self->map, FAR, NULL, 0, &desired));
    is_turn = moves_update(self, FAR, &desired);
    trace_clear();
    return !is_turn;
}

static void two_large_groups_at_a_time_are_copied(void **state)
{
    typedef struct peer_status_group group_status;
    const uint64_t small = step_size(MOVES_SMALL_BYTES);
    struct group *g;

    (void)state;
    wants(1, "234");
    wants(2, "234");
    wants(3, "123");
    g = moving("");
    wants(99, "234");
    assert_false(waits_for("123", (group_status){.group = 1, .bytes = LARGE}));
    assert_false(waits_for("12", (group_status){.group = 3, .bytes = LARGE}));
    assert_false(waits_for("123", (group_status){.group = 2, .bytes = small}));
    assert_true(waits_for("123", (group_status){.group = 2, .bytes = small + 1}));
    assert_true(waits_for(
        "123",
        (group_status){.group = 2, .bytes = LARGE, .still_ms = MOVES_STUCK_MS - 1}));
    assert_false(waits_for(
        "123", (group_status){.group = 2, .bytes = LARGE, .still_ms = MOVES_STUCK_MS}));
    assert_false(waits_for("234", (group_status){.group = 2, .bytes = LARGE}));
    assert_false(waits_for("123", (group_status){.group = 99, .bytes = LARGE}));
    assert_true(waits_for(
        "123",
        (group_status){.group = 99, .bytes = LARGE, .flags = PEER_STATUS_COPYING}));
    reconcile_once();
    trace_group_status(FAR, true);
    expect("touched 70\n"
           "group 70 flags=8 w=0 bytes=100000000 copied=0 age=0 still=0 voters=[11 12 "
           "13]\n");
    g->meta.rows_bytes = small;
    assert_false(waits_for("123", (group_status){.group = 1, .bytes = LARGE}));
    (void)moving("4"); /* One that is being copied goes on. */
    assert_false(waits_for("123", (group_status){.group = 1, .bytes = LARGE}));
    (void)moving("");
    self->now_ms += STATUS_BROADCAST_FRESH_MS;
    assert_false(waits_for("123", (group_status){.group = 1, .bytes = LARGE}));
}

static void stands_for(uint32_t still_ms)
{
    receive_group_status("123", (struct peer_status_group){.group = FAR,
                                                           .flags = PEER_STATUS_COPYING,
                                                           .bytes = 900,
                                                           .copied = 300,
                                                           .age_ms = 77777,
                                                           .still_ms = still_ms});
    trace_moves();
}

static void a_stuck_move_reports_the_reason(void **state)
{
    (void)state;
    wants(FAR, "234");
    stands_for(MOVES_SLOW_MS - 1);
    stands_for(MOVES_SLOW_MS);
    expect(
        "r70 copying 300/900 age=77777 still=59999 from=[1] to=[4]\n"
        "r70 stuck 300/900 age=77777 still=60000 from=[1] to=[4] unknown cause; check "
        "the log of the group's leader\n");
    fixture.is_full = true;
    stands_for(MOVES_STUCK_MS - 1);
    stands_for(MOVES_STUCK_MS);
    expect(
        "r70 copying 300/900 age=77777 still=9999 from=[1] to=[4]\n"
        "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 2 is full; free "
        "disk space\n");
    fixture.peers[4].blank = 0xe4;
    fixture.peers[4].silent_ms = STATUS_BROADCAST_FRESH_MS - 1;
    receive_status(4, (struct peer_status){.epoch = EPOCH, .is_full = true});
    stands_for(MOVES_STUCK_MS);
    fixture.peers[4].silent_ms++;
    stands_for(MOVES_STUCK_MS);
    is_down(4, STATUS_BROADCAST_FRESH_MS);
    stands_for(MOVES_STUCK_MS);
    mapped(4)->state = MAP_JOINING;
    stands_for(MOVES_STUCK_MS);
    expect(
        "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 is full; free "
        "disk space\n"
        "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 is "
        "unreachable; start it, or check the network\n"
        "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 has an empty "
        "disk; run kvctl node replace\n"
        "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] node 4 has not joined "
        "yet; start it\n");
    self->now_ms += MOVES_STUCK_MS - 1;
    trace_moves();
    self->now_ms++;
    trace_moves();
    expect("r70 copying 300/900 age=77777 still=9999 from=[1] to=[4]\n"
           "r70 stuck 300/900 age=77777 still=10000 from=[1] to=[4] the group has no "
           "leader; start the nodes that are down\n");
}

static void each_group_that_differs_from_the_map_is_a_move(void **state)
{
    typedef struct peer_status_group group_status;

    (void)state;
    for (group_id id = 1; id <= 8; id++) {
        wants(id, id == 8 ? "12" : "123");
    }
    receive_group_status("123", (group_status){.group = NODE_META_GROUP});
    receive_group_status("123", (group_status){.group = 1});
    receive_group_status("1234", (group_status){.group = 2});
    receive_group_status("123", (group_status){.group = 3, .flags = PEER_STATUS_JOINT});
    receive_group_status("349", (group_status){.group = 4});
    receive_group_status("124", (group_status){.group = 5});
    (void)holds(5, "123"); /* Newer than the broadcast. */
    receive_group_status("124", (group_status){.group = 6});
    (void)holds(6, "124");
    receive_group_status("1", (group_status){.group = 8});
    trace_moves();
    expect("r0 waiting 0/0 age=0 still=0 from=[] to=[4]\n"
           "r2 voting 0/0 age=0 still=0 from=[4] to=[]\n"
           "r3 voting 0/0 age=0 still=0 from=[] to=[]\n"
           "r4 waiting 0/0 age=0 still=0 from=[4] to=[1 2]\n"
           "r6 waiting 0/0 age=0 still=0 from=[4] to=[3]\n"
           "r8 waiting 0/0 age=0 still=0 from=[] to=[2]\n");
    assert_int_equal(moves_replicas_missing(self), 2 + 1 + 1 + 2);
    self->map_known = false;
    trace_moves();
    assert_int_equal(moves_replicas_missing(self), 0);
}

static void a_status_broadcast_goes_stale(void **state)
{
    struct group *g;

    (void)state;
    wants(FAR, "123");
    assert_int_equal(status_broadcast_age_ms(self, FAR), BEGIN_MS - self->start_ms);
    trace_group_status(FAR, false);
    receive_group_status("134",
                         (struct peer_status_group){.group = FAR, .w = 3, .bytes = 50});
    receive_status(3,
                   (struct peer_status){.epoch = EPOCH, .missed = 4, .is_full = true});
    g = holds(FAR, "123");
    g->config.voters_old_count = 3;
    g->config.w = 2;
    g->meta.rows_bytes = 60;
    self->now_ms += STATUS_BROADCAST_FRESH_MS - 1;
    trace_group_status(FAR, true);
    assert_int_equal(status_broadcast_missed(self, 3), 4);
    assert_true(status_broadcast_is_full(self, 3));
    assert_false(status_broadcast_is_full(self, 1) ||
                 status_broadcast_is_full(self, SELF) ||
                 status_broadcast_is_full(self, 9));
    self->nodes[2].id = 9; /* Another node has its place. */
    assert_false(status_broadcast_is_full(self, 9));
    self->nodes[2].id = 3;
    self->now_ms++;
    trace_group_status(FAR, false);
    assert_int_equal(status_broadcast_missed(self, 3), 0);
    g->config.voters_count = 0;
    trace_group_status(FAR, false);
    expect("group 70 flags=0 w=0 bytes=0 copied=0 age=0 still=0 voters=[]\n"
           "group 70 flags=0 w=3 bytes=50 copied=0 age=0 still=0 voters=[11 13 14]\n"
           "group 70 flags=2 w=2 bytes=60 copied=0 age=0 still=0 voters=[11 12 13]\n"
           "group 70 flags=0 w=3 bytes=50 copied=0 age=0 still=0 voters=[11 13 14]\n");
    assert_int_equal(status_broadcast_age_ms(self, FAR), STATUS_BROADCAST_FRESH_MS);
    g->leads = true;
    assert_int_equal(status_broadcast_age_ms(self, FAR), 0);
    assert_int_equal(status_broadcast_take(self, 1, kv_bytes_str("x")), KV_EPROTO);
}

static void a_node_broadcasts_the_groups_that_it_leads(void **state)
{
    struct peer to = {.node = 3};
    struct peer_frame f;
    struct peer_status status;
    size_t need;

    (void)state;
    buf_init(&to.out.frames, 4096);
    (void)leads(NODE_META_GROUP, "1234", "");
    (void)holds(1, "123");
    leads(FAR, "123", "")->meta.rows_bytes = 60;
    self->map.heal_ms = 5000;
    is_down(4, 5000);
    fixture.is_full = true;
    self->map_known = false;
    status_broadcast_frame(self, &to);
    assert_int_equal(to.out.frames.len, 0);
    self->map_known = true;
    status_broadcast_frame(self, &to);
    assert_int_equal(fixture.links.stats.frames_out, 1);
    assert_int_equal(fixture.links.arena_out.used_bytes, 0);
    assert_int_equal(
        peer_frame_decode(to.out.frames.data, to.out.frames.len, &f, &need), 0);
    assert_int_equal(f.head.kind, PEER_STATUS);
    assert_int_equal(peer_status_decode(&fixture.links.decoder, f.body,
                                        &fixture.links.arena, &status),
                     0);
    trace_add("epoch=%llu missed=%u full=%d\n", LLU(status.epoch), status.missed,
              status.is_full);
    for (uint32_t i = 0; i < status.groups_count; i++) {
        trace_status(&status.groups[i]);
    }
    self->groups[FAR] = NULL; /* Its own last broadcast still counts. */
    trace_group_status(FAR, true);
    expect("epoch=20 missed=4 full=1\n"
           "group 0 flags=0 w=0 bytes=0 copied=0 age=0 still=0 voters=[11 12 13 14]\n"
           "group 70 flags=0 w=0 bytes=60 copied=0 age=0 still=0 voters=[11 12 13]\n"
           "group 70 flags=0 w=0 bytes=60 copied=0 age=0 still=0 voters=[11 12 13]\n");
    buf_close(&to.out.frames);
}

static void trace_desired(group_id id, const char *voters)
{
    struct desired_config desired;
    raft_id now[RAFT_REPLICAS_MAX];
    uint32_t count = replicas_of(voters, now);

    assert_true(desired_config_of(&self->map, id, now, count, &desired));
    trace_add("w=%u", desired.w);
    trace_list("voters", desired.voters, desired.voters_count);
    trace_list("learners", desired.learners, desired.learners_count);
    trace_add("\n");
}

static void the_map_determines_voters_and_learners(void **state)
{
    struct desired_config desired;

    (void)state;
    nodes_are(20);
    trace_desired(NODE_META_GROUP, "");
    nodes_are(9);
    mapped(1)->state = mapped(3)->state = mapped(4)->state = MAP_AWAY;
    mapped(5)->state = MAP_LEAVING;
    mapped(6)->incarnation = RESCUE_NO_DIR;
    mapped(7)->is_reader = true;
    trace_desired(NODE_META_GROUP, "2345");
    trace_desired(NODE_META_GROUP, "134");
    expect("w=0 voters=[11 12 13 14 15] learners=[16 17 18 19 20 21 22 23 24 25]\n"
           "w=0 voters=[12 13 14 18 19] learners=[17]\n"
           "w=0 voters=[11 12 13 18 19] learners=[17]\n");
    self->map.w = 3;
    mapped(1)->is_reader = mapped(6)->is_reader = mapped(9)->is_reader = true;
    wants(1, "829");
    wants(2, "862");
    trace_desired(1, "");
    trace_desired(2, "");
    expect("w=3 voters=[12 18 19] learners=[17]\n"
           "w=0 voters=[12 18] learners=[17 19]\n");
    assert_false(desired_config_of(&self->map, 3, NULL, 0, &desired));
}

static void zones_determine_the_voters_of_meta(void **state)
{
    static const struct {
        /* By node: its zone, in upper case if it is away; '-' for no zone. */
        const char *zones;
        uint32_t copies;
        const char *voters;
    } rows[] = {
        {"aaabbbccc", 3, "12457"},
        {"Aaabbbccc", 3, "23457"},
        {"aaaaa----", 5, "16789"},
        /* No move would help. */
        {"---------", 3, "12345"},
        {"----", 3, "1234"},
        {"aaaaaa", 3, "12345"},
        {"aaabbb", 3, "12345"},
        {"abcabcabc", 3, "12345"},
        {"aabbcc", 5, "12345"},
        /* Only three voters survive the loss of zone a. */
        {"abca", 3, "123"},
        {"aaaabc", 3, "156"},
        {"aaBbc", 3, "145"},
        {"Aabc", 3, "234"},
        {"aaaabc", 5, "12356"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        uint32_t count = (uint32_t)strlen(rows[i].zones);
        raft_id now[RAFT_REPLICAS_MAX], wanted[RAFT_REPLICAS_MAX];
        struct desired_config desired;

        nodes_are(count);
        self->map.copies = rows[i].copies;
        for (uint32_t id = 1; id <= count; id++) {
            char zone = rows[i].zones[id - 1];

            mapped(id)->zone[0] = (char)(zone == '-' ? 0 : tolower(zone));
            mapped(id)->state = isupper(zone) ? MAP_AWAY : MAP_HERE;
        }
        assert_true(desired_config_of(&self->map, NODE_META_GROUP, now,
                                      replicas_of("12345", now), &desired));
        if (desired.voters_count != replicas_of(rows[i].voters, wanted) ||
            memcmp(desired.voters, wanted, desired.voters_count * sizeof *wanted) !=
                0) {
            fail_msg("row %zu: the voters are not %s", i, rows[i].voters);
        }
    }
}

static void w_is_kept_as_far_as_the_voters_can_have_it(void **state)
{
    static const struct {
        const char *now, *desired, *fit;
        uint32_t w, desired_w;
    } rows[] = {
        {"123", "124", "1234", 3, 0},      {"123", "124", "1234", 2, 3},
        {"123", "12345", "12345", 2, 5},   {"12345", "123", "12345", 5, 0},
        {"123", "1234567", "12345", 2, 7}, {"123", "1234567", "12345", 3, 7},
        {"123", "12345", "1234", 0, 0},    {"1234", "1234567", "12345", 0, 0},
        {"123", "124", "124", 3, 0},       {"123", "124", "14", 3, 0},
        {"123", "124", "4", 0, 0},         {"1", "123", "12", 0, 0},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_config now = {.w = rows[i].w}, next;
        struct desired_config desired = {.w = rows[i].desired_w};

        now.voters_count = replicas_of(rows[i].now, now.voters);
        desired.voters_count = replicas_of(rows[i].desired, desired.voters);
        desired.fit_count = replicas_of(rows[i].fit, desired.fit);
        if (reconcile_next(&now, &desired, &next) == RECONCILE_CHANGE &&
            next.learners_count > 0) {
            now = next;
        }
        trace_add("%s to %s:", rows[i].now, rows[i].desired);
        if (reconcile_next(&now, &desired, &next) == RECONCILE_CHANGE) {
            trace_add(" w=%u", next.w);
            trace_list("voters", next.voters, next.voters_count);
            trace_list("learners", next.learners, next.learners_count);
        } else {
            trace_add(" waits");
        }
        trace_add("\n");
    }
    expect("123 to 124: w=3 voters=[11 12 14] learners=[]\n"
           "123 to 124: w=2 voters=[11 12 14] learners=[]\n"
           "123 to 12345: w=5 voters=[11 12 13 14 15] learners=[]\n"
           "12345 to 123: w=0 voters=[11 12 13] learners=[]\n"
           "123 to 1234567: w=0 voters=[11 12 13 14 15] learners=[16 17]\n"
           "123 to 1234567: w=3 voters=[11 12 13 14 15] learners=[16 17]\n"
           "123 to 12345: waits\n"
           "1234 to 1234567: w=0 voters=[11 12 13 14 15] learners=[16 17]\n"
           "123 to 124: w=3 voters=[11 12 14] learners=[]\n"
           "123 to 124: waits\n"
           "123 to 124: waits\n"
           "1 to 123: waits\n");
}

/* Needed by rescue.c. The real function would link the real peers. */
bool rollback_detect_would_suspect(struct store *s)
{
    (void)s;
    return false;
}

static void the_map_of_a_rescue_is_proposed_until_meta_has_it(void **state)
{
    struct group *meta = leads(NODE_META_GROUP, "123", "");

    (void)state;
    for (int i = 0; i < 4; i++) {
        meta->map_epoch = i == 0 ? EPOCH : 17;
        meta->leads = i != 1;
        self->map_known = i != 2;
        self->phase = i == 3 ? NODE_STOPPING : NODE_RUNNING;
        assert_int_equal(rescue_deadline_ms(self), UINT64_MAX);
        after(100, rescue_tick);
    }
    self->phase = NODE_RUNNING;
    meta->status.can_read = false;
    after(100, rescue_tick);
    meta->status.can_read = true;
    meta->status.applied--; /* It may be in the log. */
    after(100, rescue_tick);
    meta->status.applied++;
    assert_int_equal(rescue_deadline_ms(self), self->now_ms + 100);
    after(99, rescue_tick);
    expect("");
    after(1, rescue_tick);
    fixture.result = KV_EBUSY;
    after(100, rescue_tick);
    expect("group 0 proposes for 17: map 20\n"
           "info: map epoch=20 rescued=yes proposed=yes\n"
           "touched 0\n"
           "group 0 proposes for 17: map 20\n"
           "info: map epoch=20 rescued=yes proposed=KV_EBUSY\n"
           "touched 0\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_path_reaches_the_desired_config),
        cmocka_unit_test(a_full_group_accepts_a_new_disk),
        cmocka_unit_test(groups_grow_and_shrink_safely),
        cmocka_unit_test(waits_while_a_change_is_in_flight),
        MEMBERSHIP_TEST(a_group_follows_the_map_in_steps),
        MEMBERSHIP_TEST(the_map_is_proposed_again_when_it_may_be_lost),
        MEMBERSHIP_TEST(meta_changes_members_only_at_the_current_map_epoch),
        MEMBERSHIP_TEST(only_a_replica_that_has_caught_up_gets_a_vote),
        MEMBERSHIP_TEST(nothing_is_done_before_there_is_a_map),
        MEMBERSHIP_TEST(a_leader_measures_how_far_the_copy_is),
        MEMBERSHIP_TEST(two_large_groups_at_a_time_are_copied),
        MEMBERSHIP_TEST(a_stuck_move_reports_the_reason),
        MEMBERSHIP_TEST(each_group_that_differs_from_the_map_is_a_move),
        MEMBERSHIP_TEST(a_status_broadcast_goes_stale),
        MEMBERSHIP_TEST(a_node_broadcasts_the_groups_that_it_leads),
        MEMBERSHIP_TEST(the_map_determines_voters_and_learners),
        MEMBERSHIP_TEST(zones_determine_the_voters_of_meta),
        MEMBERSHIP_TEST(w_is_kept_as_far_as_the_voters_can_have_it),
        MEMBERSHIP_TEST(the_map_of_a_rescue_is_proposed_until_meta_has_it),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/reconcile", tests, NULL, NULL);
}
