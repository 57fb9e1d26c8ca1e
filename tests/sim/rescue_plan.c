/* tests/sim/rescue_plan.c - kvd --report, kvctl rescue plan and kvd --rescue.
 *
 * Uses the product's code for all three, without the files between them. */
#include "client/kvctl/cluster/rescue.h"
#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/apply/initial_rev.h"
#include "server/recovery/rescue_report.h"
#include "server/recovery/rescue.h"
#include "tests/sim/rescue.h"

enum {
    PLAN_REPLICAS_MAX = SIM_GROUPS_MAX * SIM_NODES_MAX,
};

/* Storage for the lists of a report. */
struct dir_diag {
    struct map map;
    struct rescue_node nodes[SIM_NODES_MAX];
    struct rescue_replica replicas[PLAN_REPLICAS_MAX];
    struct rescue_log logs[SIM_GROUPS_MAX];
    struct rescue_shard shards[SIM_GROUPS_MAX];
};

struct planner {
    struct dir_diag diag[SIM_NODES_MAX + 1]; /* By node. */
    struct rescue_report reports[SIM_NODES_MAX];
    uint32_t count;
    struct rescue_group groups[PLAN_REPLICAS_MAX];
    struct rescue_order plan;
};

/* ---- reports ---- */

static struct rescue_voters voters_of(const raft_id *ids, uint32_t count)
{
    struct rescue_voters v = {.count = count};

    memcpy(v.ids, ids, count * sizeof *ids);
    return v;
}

static void tail_copy(const struct rescue_report_tail *tail, struct rescue_log *out)
{
    out->rev = tail->rev;
    out->terms_count = tail->terms_count;
    for (uint32_t i = 0; i < tail->terms_count; i++) {
        out->terms[i] = (struct rescue_pos){tail->terms[i].index, tail->terms[i].term};
    }
}

static int logs_read(struct sim *s, struct store *store, struct dir_diag *f,
                     struct rescue_report *r)
{
    group_id last = s->shards != NULL ? SIM_GROUPS_MAX - 1 : s->swarm.groups;

    for (group_id id = 0; id <= last; id++) {
        struct rescue_report_tail tail = {0};
        struct rescue_report_log log;
        int rc = rescue_report_log_read(store, id, &log);

        if (rc == 0) {
            rc = rescue_report_tail_read(store, id, &tail);
        }
        if (rc != 0) {
            return rc;
        }
        if (log.end.pos.index > 0) {
            f->logs[r->logs_count++] = (struct rescue_log){
                .group = id,
                .w = log.config.w,
                .w_old = log.config.w_old,
                .term = log.term,
                .end_index = log.end.pos.index,
                .end_term = log.end.pos.term,
                .hash = log.end.hash,
                .time_ms = log.end.time_ms,
                .is_damaged = log.is_damaged,
                .is_dropped = log.is_dropped,
                .voters = voters_of(log.config.voters, log.config.voters_count),
                .voters_old =
                    voters_of(log.config.voters_old, log.config.voters_old_count)};
            tail_copy(&tail, &f->logs[r->logs_count - 1]);
        }
    }
    return 0;
}

static void map_list(const struct store_identity *id, struct dir_diag *f,
                     struct rescue_report *r)
{
    const struct map *m = &f->map;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        const struct map_node *node = &m->nodes[i];

        if (node->state != MAP_JOINING) {
            f->nodes[r->nodes_count++] =
                (struct rescue_node){node->id, rescue_incarnation(m, id, node->id)};
            f->replicas[r->replicas_count++] =
                (struct rescue_replica){NODE_META_GROUP, node->meta, node->id};
        }
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        const struct map_group *g = &m->groups[i];

        for (uint32_t k = 0; k < g->replicas_count; k++) {
            f->replicas[r->replicas_count++] = (struct rescue_replica){
                g->id, g->replicas[k].replica, g->replicas[k].node};
        }
    }
}

static void sharding_list(struct dir_diag *f, struct rescue_report *r)
{
    const struct map *m = &f->map;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        const struct map_group *g = &m->groups[i];

        f->shards[i] =
            (struct rescue_shard){g->id, 0, {g->handoff.index, g->handoff.term}};
        for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
            f->shards[i].slots_count += m->slots[slot] == g->id;
        }
    }
    r->shards = f->shards;
    r->shards_count = m->groups_count;
    r->last_group = map_last_group(m);
    r->is_resharded = m->last_group != 0;
}

/* Returns false if the data directory has no map, and so nothing to report. */
static bool report_read(struct sim *s, uint32_t node, struct dir_diag *f,
                        struct rescue_report *out)
{
    struct store_identity id;
    char text[256] = "";
    int rc = store_start(&s->nodes[node], text, sizeof text);
    struct store *store = store_of(&s->nodes[node]);

    rc = rc != 0 ? rc : store->ops->identity_load(store, &id);
    rc = rc != 0 ? rc : rescue_report_map_read(store, true, &f->map);
    if (rc == 0) {
        *out = (struct rescue_report){.name = "a report",
                                      .cluster = id.cluster,
                                      .self = {id.node, id.incarnation},
                                      .epoch = f->map.epoch,
                                      .nodes = f->nodes,
                                      .replicas = f->replicas,
                                      .logs = f->logs};
        map_list(&id, f, out);
        sharding_list(f, out);
        rc = logs_read(s, store, f, out);
    }
    if (rc != 0 && rc != KV_ENOTFOUND) {
        sim_fail(s, "node %u gives no report: %s %s", node, kv_err_name(rc), text);
    }
    return rc == 0;
}

static const struct rescue_report *newest_of(const struct planner *d)
{
    const struct rescue_report *newest = &d->reports[0];

    for (uint32_t i = 1; i < d->count; i++) {
        newest = d->reports[i].epoch > newest->epoch ? &d->reports[i] : newest;
    }
    return newest;
}

static bool is_listed(const struct rescue_report *r, struct rescue_node node)
{
    bool listed = false;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        listed = listed || (r->nodes[i].id == node.id &&
                            r->nodes[i].incarnation == node.incarnation);
    }
    return listed;
}

/* Omits reports of directories that the newest map does not list, as kvctl requires. */
static void reports_read(struct sim *s, struct planner *d, bool *io_left)
{
    uint32_t at = 0;

    for (uint32_t i = 1; i <= s->swarm.nodes; i++) {
        io_left[i] =
            io_left[i] && report_read(s, i, &d->diag[i], &d->reports[d->count]);
        d->count += io_left[i];
    }
    while (at < d->count) {
        if (is_listed(newest_of(d), d->reports[at].self)) {
            at++;
        } else {
            io_left[d->reports[at].self.id] = false;
            d->reports[at] = d->reports[--d->count];
            at = 0;
        }
    }
}

/* ---- the plan ---- */

static void group_add(struct rescue_order *p, const struct rescue_group *g)
{
    struct rescue_order_group *r = &p->groups[p->groups_count++];

    *r = (struct rescue_order_group){
        .id = g->id, .node = g->node, .is_new = g->way == RESCUE_RECREATE};
    if (!r->is_new) {
        r->end = (struct raft_pos){g->log->end_index, g->log->end_term};
        r->hash = g->log->hash;
        r->term = g->term;
        r->voters_count = g->voters.count;
        memcpy(r->voters, g->voters.ids, g->voters.count * sizeof *r->voters);
    }
}

static void drops_add(struct planner *d, const struct rescue_plan *decided)
{
    for (uint32_t i = 0; i < d->count; i++) {
        for (uint32_t k = 0; k < d->reports[i].logs_count; k++) {
            const struct rescue_log *log = &d->reports[i].logs[k];

            if (rescue_drops(decided, log)) {
                d->plan.groups[d->plan.groups_count++] =
                    (struct rescue_order_group){.id = log->group,
                                                .node = d->reports[i].self.id,
                                                .end = {log->end_index, log->end_term},
                                                .hash = log->hash,
                                                .is_drop = true};
            }
        }
    }
}

/* Returns whether a survivor has a dropped replica whose log is ahead of the chosen
 * log. That node could not host the group again (README.md, Limitations). */
static bool is_contradicted(const struct planner *d, const struct rescue_group *g)
{
    for (uint32_t i = 0; g->way == RESCUE_CONTINUE && i < d->count; i++) {
        for (uint32_t k = 0; k < d->reports[i].logs_count; k++) {
            const struct rescue_log *log = &d->reports[i].logs[k];

            if (log->group == g->id && log->is_dropped &&
                (log->end_term > g->log->end_term ||
                 log->end_index > g->log->end_index)) {
                return true;
            }
        }
    }
    return false;
}

static bool plan_make(struct sim *s, struct planner *d, const bool *left,
                      bool *out_whole)
{
    const struct rescue_report *newest = newest_of(d);
    struct rescue_plan decided = {.groups = d->groups};
    struct rescue_order *p = &d->plan;
    char why[RESCUE_WHY_BYTES];

    for (uint32_t i = 0; i < newest->nodes_count; i++) {
        if (!left[newest->nodes[i].id]) {
            p->lost[p->lost_count++] = newest->nodes[i].id;
        }
    }
    if (!rescue_decide(d->reports, d->count, p->lost, p->lost_count, &decided, why)) {
        sim_note(s, 0, why);
        return false;
    }
    p->cluster = decided.newest->cluster;
    p->map = d->diag[decided.newest->self.id].map;
    p->rev_least = decided.rev_least;
    p->last_group = decided.last_group;
    /* The plan may adopt a map that no node had applied. */
    s->last_group = KV_MAX(s->last_group, p->map.last_group);
    drops_add(d, &decided);
    if (p->map.move.id != 0) {
        sim_note(s, 0, "the rescue interrupts a move");
    }
    for (uint32_t i = 0; i < d->count; i++) {
        p->left[p->left_count++] =
            (struct store_peer){d->reports[i].self.id, d->reports[i].self.incarnation};
    }
    for (uint32_t i = 0; i < decided.groups_count; i++) {
        const struct rescue_group *g = &d->groups[i];

        if (is_contradicted(d, g)) {
            return false;
        }
        out_whole[g->id] = g->is_whole;
        s->counts.rescue_left_alone += g->way == RESCUE_KEEP;
        s->counts.rescue_went_on += g->way == RESCUE_CONTINUE;
        s->counts.rescue_began += g->way == RESCUE_RECREATE;
        if (g->way != RESCUE_KEEP) {
            group_add(p, g);
        }
    }
    return true;
}

/* ---- executing the plan ---- */

struct plan_job {
    const struct rescue_order *plan;
    uint64_t wall_ms;
    char text[RESCUE_TEXT_BYTES];
};

static int plan_job_run(struct store *store, void *ctx)
{
    struct plan_job *e = ctx;

    return rescue_apply(store, e->plan, e->wall_ms, e->text);
}

/* The operator corrects the clock before --rescue, as docs/rebuild-cluster.md requires.
 * The nodes' own clocks are before 2026, so all their jumps lead to the same
 * revision. */
static uint64_t corrected_wall_ms(const struct sim *s)
{
    return initial_rev_ms(initial_rev_at(0)) + s->now_us / 1000;
}

bool rescue_simulate(struct sim *s, bool *io_left, bool *out_whole)
{
    struct planner *d = kv_mem_zalloc(sizeof *d);
    bool is_planned;

    KV_ASSERT(d != NULL);
    reports_read(s, d, io_left);
    is_planned = d->count > 0 && plan_make(s, d, io_left, out_whole);
    for (uint32_t i = 0; is_planned && i < d->count; i++) {
        struct sim_node *n = &s->nodes[d->reports[i].self.id];
        struct plan_job e = {.plan = &d->plan, .wall_ms = corrected_wall_ms(s)};
        int rc = store_call(n, plan_job_run, &e);

        sim_note(s, n->id, e.text);
        if (rc != 0) {
            sim_fail(s, "node %u does not carry out the plan: %s %s", n->id,
                     kv_err_name(rc), e.text);
        }
    }
    kv_mem_free(d);
    return is_planned && !sim_failed(s);
}
