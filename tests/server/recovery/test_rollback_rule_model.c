/* tests/server/recovery/test_rollback_rule_model.c - a model of a node whose copy
 * predates one of its replicas.
 *
 * The node has no replica of `meta`. The second map adds a group with a replica on the
 * node. Later maps take that replica away and give it back; the group's voters follow
 * with a delay. As a voter, the replica acknowledges a write. At any time it starts
 * from a copy with any earlier map and no replica, and it may crash again and again.
 * Reports come from any replica of `meta`, however far behind. The model follows every
 * order of these steps.
 *
 * The node's suspicion is ended by rollback_wait_decide(). That of its replica ends
 * with the write, as tests/raft/test_rollback_model.c shows. A revision of `meta` is
 * the epoch of its map. */
#include "server/recovery/rollback_rule.h"
#include "tests/server/model_search.h"

enum {
    EPOCH_LAST = 5,
};

enum bug {
    BUG_NONE,
    BUG_OPEN_ONLY,      /* Only open replicas count; the rule of kvd 0.7.0. */
    BUG_NO_READ,        /* Any report of an epoch suffices. */
    BUG_OLD_REPORT,     /* A report need not have the revision of the read. */
    BUG_MAP_NOT_NEEDED, /* The report suffices without the map. */
    BUG_VOTERS,         /* The map alone says who votes. */
    BUG_NO_LEADER,      /* A group whose leader has not reported counts as settled. */
    BUG_EXACT_REV,      /* A report must have exactly the revision of the read. */
    BUGS_COUNT,
};

static const char LOST[] = "a voter lacks its acknowledged write and suspects nothing";
static const char STUCK[] = "the suspicion outlasts the fault";

struct disk {
    uint8_t epoch, is_suspected, has_write;
};

struct process {
    uint8_t epoch, is_suspected;
    uint8_t is_open, is_replica_suspected;
    uint8_t read_rev, reported; /* 0: none. */
    uint8_t is_reported, may_vote;
};

struct world {
    uint8_t committed;    /* The newest map. */
    uint8_t leader_epoch; /* The map of the group's leader. */
    uint8_t has_copied;   /* That leader has seen the node's replica catch up. */
    uint8_t is_voter;
    uint8_t is_acknowledged; /* The leader counts on the node for the write. */
    uint8_t is_restored;
    struct disk disk;
    struct process node;
    uint8_t unused[7];
};

struct model {
    struct search search;
    enum bug bug;
    struct world from;
    bool has_step; /* A step without a fault has changed `from`. */
};

static bool is_wanted(uint8_t epoch)
{
    return epoch == 2 || epoch == 4;
}

static void step_add(struct model *m, const struct world *next)
{
    m->has_step |= memcmp(next, &m->from, sizeof *next) != 0;
    search_add(&m->search, next);
}

static bool group_is_settled(enum bug bug, const struct process *p)
{
    struct rollback_group group = {.is_open = p->is_open,
                                   .is_suspected = p->is_replica_suspected,
                                   .is_reported = p->is_reported,
                                   .may_vote = p->may_vote};

    if (p->epoch == 1) {
        return true; /* This map lacks the group. */
    }
    if (bug == BUG_VOTERS) {
        group.may_vote = false;
    } else if (bug == BUG_NO_LEADER) {
        group.is_reported = true;
    }
    return rollback_group_is_settled(&group);
}

static bool may_end(enum bug bug, const struct process *p)
{
    struct rollback_view view = {.is_stored = true,
                                 .has_read = p->read_rev != 0,
                                 .read_rev = p->read_rev,
                                 .reported_rev = p->reported,
                                 .reported_epoch = p->reported,
                                 .epoch = p->epoch,
                                 .unsettled_count = !group_is_settled(bug, p)};

    if (bug == BUG_OPEN_ONLY) {
        return !p->is_replica_suspected;
    }
    if (bug == BUG_NO_READ) {
        view.has_read = true;
    } else if (bug == BUG_OLD_REPORT) {
        view.read_rev = 0;
    } else if (bug == BUG_MAP_NOT_NEEDED) {
        view.epoch = EPOCH_LAST;
    } else if (bug == BUG_EXACT_REV && p->reported != p->read_rev) {
        return false;
    }
    return rollback_wait_decide(&view) == ROLLBACK_WAIT_NONE;
}

static void cluster_steps_add(struct model *m, const struct world *w)
{
    const struct process *p = &w->node;
    bool is_serving = p->is_open && !p->is_replica_suspected;
    struct world next = *w;

    if (w->committed < EPOCH_LAST) {
        next.committed++;
        step_add(m, &next);
    }
    for (next = *w; next.leader_epoch < w->committed;) {
        next.leader_epoch++;
        step_add(m, &next);
    }
    next = *w;
    if (!is_wanted(w->leader_epoch)) {
        /* The new voters have the write before the change is committed. */
        next.has_copied = next.is_voter = next.is_acknowledged = false;
    } else if (w->has_copied) {
        next.is_voter = true;
    } else {
        next.has_copied = is_serving;
    }
    step_add(m, &next);
    if (w->is_voter && is_serving) {
        next = *w;
        next.is_acknowledged = next.disk.has_write = true;
        step_add(m, &next);
    }
}

static void messages_add(struct model *m, const struct world *w)
{
    struct world next;

    for (next = *w; next.node.epoch < w->committed;) {
        next.node.epoch++;
        step_add(m, &next);
    }
    if (!w->node.is_suspected) {
        return;
    }
    next = *w;
    if (next.node.read_rev == 0) {
        next.node.read_rev = w->committed;
        step_add(m, &next);
    }
    next = *w;
    for (next.node.reported = 1; next.node.reported < w->committed;
         next.node.reported++) {
        search_add(&m->search, &next); /* From a replica that lags. */
    }
    step_add(m, &next);
    next = *w;
    next.node.is_reported = true;
    next.node.may_vote = w->is_voter;
    step_add(m, &next);
}

static void node_steps_add(struct model *m, const struct world *w)
{
    const struct process *p = &w->node;
    struct world next = *w;

    /* Opening is a step of its own, because it waits for the deletion of old rows. */
    if (!p->is_open && is_wanted(p->epoch)) {
        next.node.is_open = true;
        next.node.is_replica_suspected = p->is_suspected;
    } else if (p->is_open && !is_wanted(p->epoch) && !w->has_copied &&
               w->leader_epoch >= p->epoch) {
        next.node.is_open = next.node.is_replica_suspected = false;
    }
    step_add(m, &next);
    if (p->is_replica_suspected) {
        next = *w;
        next.node.is_replica_suspected = false;
        next.disk.has_write = true;
        step_add(m, &next);
    }
    if (p->is_suspected && may_end(m->bug, p)) {
        next = *w;
        next.node = (struct process){.epoch = p->epoch, .is_open = p->is_open};
        step_add(m, &next);
    }
    /* The two notes become durable in either order. */
    next = *w;
    next.disk.epoch = p->epoch;
    step_add(m, &next);
    next = *w;
    next.disk.is_suspected = p->is_suspected;
    step_add(m, &next);
}

static void start_add(struct model *m, struct world w, struct disk disk)
{
    w.disk = disk;
    w.node = (struct process){.epoch = disk.epoch, .is_suspected = disk.is_suspected};
    search_add(&m->search, &w);
}

static void faults_add(struct model *m, struct world w)
{
    start_add(m, w, w.disk);
    if (w.is_restored) {
        return;
    }
    w.is_restored = true;
    for (uint8_t epoch = 1; epoch <= w.disk.epoch; epoch++) {
        start_add(m, w, (struct disk){.epoch = epoch, .is_suspected = true});
    }
}

static const char *model_run(enum bug bug, uint32_t *out_states)
{
    struct model m = {.bug = bug};
    const struct world *w = &m.from;

    search_init(&m.search, sizeof *w);
    start_add(&m, (struct world){.committed = 1, .leader_epoch = 1},
              (struct disk){.epoch = 1});
    while (search_next(&m.search, &m.from)) {
        bool would_vote =
            w->is_voter && w->node.is_open && !w->node.is_replica_suspected;

        search_require(&m.search,
                       !would_vote || !w->is_acknowledged || w->disk.has_write, LOST);
        m.has_step = false;
        cluster_steps_add(&m, w);
        messages_add(&m, w);
        node_steps_add(&m, w);
        search_require(&m.search, m.has_step || !w->disk.is_suspected, STUCK);
        faults_add(&m, *w);
    }
    search_close(&m.search);
    *out_states = m.search.count;
    return m.search.violation;
}

static void the_rule_holds_in_every_state(void **state)
{
    uint32_t states;

    (void)state;
    assert_violation(BUG_NONE, model_run(BUG_NONE, &states), NULL);
    print_message("%u states\n", states);
    assert_true(states > 1000);
}

static void each_condition_is_needed(void **state)
{
    uint32_t states;

    (void)state;
    for (int bug = BUG_NONE + 1; bug < BUGS_COUNT; bug++) {
        assert_violation(bug, model_run((enum bug)bug, &states),
                         bug == BUG_EXACT_REV ? STUCK : LOST);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_rule_holds_in_every_state),
        cmocka_unit_test(each_condition_is_needed),
    };

    return cmocka_run_group_tests_name("server/rollback_rule_model", tests, NULL, NULL);
}
