/* client/kvctl/cluster/rescue_decide.c - chooses each group's surviving log and
 * voters. */
#include "client/kvctl/cluster/rescue.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "rpc/limits.h"

struct decision {
    const struct rescue_report *reports;
    uint32_t count;
    const struct rescue_report *newest;
    const uint32_t *lost;
    uint32_t lost_count;
};

KV_PRINTF(2, 3)
static bool refuse(char *why, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(why, RESCUE_WHY_BYTES, format, args);
    va_end(args);
    return false;
}

static const struct rescue_node *node_find(const struct rescue_report *r, uint32_t node)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].id == node) {
            return &r->nodes[i];
        }
    }
    return NULL;
}

static const struct rescue_report *report_of(const struct decision *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->count; i++) {
        if (d->reports[i].self.id == node) {
            return &d->reports[i];
        }
    }
    return NULL;
}

static bool is_lost(const struct decision *d, uint32_t node)
{
    for (uint32_t i = 0; i < d->lost_count; i++) {
        if (d->lost[i] == node) {
            return true;
        }
    }
    return false;
}

/* ---- validating the reports ---- */

static bool reports_fit(struct decision *d, char *why)
{
    d->newest = &d->reports[0];
    for (uint32_t i = 0; i < d->count; i++) {
        const struct rescue_report *r = &d->reports[i];
        const struct rescue_report *other = report_of(d, r->self.id);

        if (r->cluster != d->reports[0].cluster) {
            return refuse(why, "%s and %s are from different clusters",
                          d->reports[0].name, r->name);
        }
        if (other != r) {
            return refuse(why,
                          "%s and %s are both reports of node %u; omit one of them",
                          other->name, r->name, r->self.id);
        }
        if (r->epoch > d->newest->epoch) {
            d->newest = r;
        }
    }
    for (uint32_t i = 0; i < d->count; i++) {
        const struct rescue_report *r = &d->reports[i];
        const struct rescue_node *now = node_find(d->newest, r->self.id);

        if (now == NULL || now->incarnation != r->self.incarnation) {
            return refuse(
                why,
                "%s is from a data directory of node %u that has been replaced; omit "
                "this report",
                r->name, r->self.id);
        }
    }
    return true;
}

static bool nodes_fit(const struct decision *d, char *why)
{
    for (uint32_t i = 0; i < d->lost_count; i++) {
        const struct rescue_report *r = report_of(d, d->lost[i]);

        if (node_find(d->newest, d->lost[i]) == NULL) {
            return refuse(why, "--lost names node %u, which is not in the cluster",
                          d->lost[i]);
        }
        if (r != NULL) {
            return refuse(why, "--lost names node %u, but %s is a report of that node",
                          d->lost[i], r->name);
        }
    }
    for (uint32_t i = 0; i < d->newest->nodes_count; i++) {
        uint32_t node = d->newest->nodes[i].id;

        if (!is_lost(d, node) && report_of(d, node) == NULL) {
            return refuse(
                why,
                "node %u has no report. Stop it and run on its machine: kvd "
                "--data-dir DIR --report > n%u.json. If its disk is permanently lost, "
                "add it to --lost",
                node, node);
        }
    }
    return true;
}

/* ---- groups ---- */

static uint32_t replica_on(const struct rescue_report *map, uint32_t group,
                           uint32_t node)
{
    for (uint32_t i = 0; i < map->replicas_count; i++) {
        const struct rescue_replica *r = &map->replicas[i];

        if (r->group == group && r->node == node) {
            return r->replica;
        }
    }
    return 0;
}

static const struct rescue_log *log_of(const struct rescue_report *r, uint32_t group)
{
    for (uint32_t i = 0; i < r->logs_count; i++) {
        if (r->logs[i].group == group) {
            return &r->logs[i];
        }
    }
    return NULL;
}

const struct rescue_shard *rescue_shard_find(const struct rescue_report *map,
                                             uint32_t group)
{
    for (uint32_t i = 0; i < map->shards_count; i++) {
        if (map->shards[i].group == group) {
            return &map->shards[i];
        }
    }
    return NULL;
}

/* True if the log lacks the last cleared handoff of its group. */
static bool is_outdated(const struct rescue_report *map, const struct rescue_log *log)
{
    const struct rescue_shard *shard = rescue_shard_find(map, log->group);
    struct rescue_pos handoff = shard != NULL ? shard->handoff : (struct rescue_pos){0};
    uint64_t term = handoff.term; /* Of the log's entry there; applied entries match. */

    for (uint32_t i = 0; i < log->terms_count; i++) {
        if (log->terms[i].index <= handoff.index) {
            term = log->terms[i].term;
        }
    }
    return log->end_index < handoff.index || log->end_term < handoff.term ||
           term != handoff.term;
}

/* Returns the node's log of the group, provided that it is on the disk that the newest
 * map has for the node. All replicas of a node share one replica ID, that of its `meta`
 * replica. The map gives the desired placement, not the actual one, so the log counts
 * even if the map does not place the group on this node. */
static const struct rescue_log *log_that_counts(const struct decision *d,
                                                const struct rescue_report *r,
                                                uint32_t group, uint32_t *out_replica)
{
    const struct rescue_log *log = log_of(r, group);

    *out_replica = replica_on(d->newest, 0, r->self.id);
    if (*out_replica == 0 || *out_replica != replica_on(r, 0, r->self.id)) {
        return NULL;
    }
    if (log == NULL || log->is_dropped || is_outdated(d->newest, log)) {
        return NULL;
    }
    return log;
}

static bool has(const struct rescue_voters *v, uint32_t id)
{
    for (uint32_t i = 0; i < v->count; i++) {
        if (v->ids[i] == id) {
            return true;
        }
    }
    return false;
}

/* Keeps the IDs sorted and unique. */
static void voter_add(struct rescue_voters *v, uint32_t id)
{
    uint32_t at = v->count;

    if (has(v, id) || v->count == RESCUE_VOTERS_MAX) {
        return;
    }
    for (; at > 0 && v->ids[at - 1] > id; at--) {
        v->ids[at] = v->ids[at - 1];
    }
    v->ids[at] = id;
    v->count++;
}

static uint32_t count_left(const struct rescue_voters *all,
                           const struct rescue_voters *left)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < all->count; i++) {
        if (has(left, all->ids[i])) {
            count++;
        }
    }
    return count;
}

/* True if the survivors include a majority and `w` of these voters. */
static bool can_write(const struct rescue_voters *all, uint32_t w,
                      const struct rescue_voters *left)
{
    uint32_t count = count_left(all, left);

    return all->count == 0 || (count > all->count / 2 && count >= w);
}

/* True if every majority of these voters includes a survivor. */
static bool meets_all(const struct rescue_voters *all, const struct rescue_voters *left)
{
    return all->count - count_left(all, left) <= all->count / 2;
}

static bool ends_before(const struct rescue_log *a, const struct rescue_log *b)
{
    if (a->end_term != b->end_term) {
        return a->end_term < b->end_term;
    }
    return a->end_index < b->end_index;
}

/* A dropped replica keeps its log and rejects a log that contradicts it. Returns the
 * node with the most advanced log that is dropped or about to be, or 0. */
static uint32_t node_that_dropped(const struct decision *d, uint32_t group)
{
    const struct rescue_log *furthest = NULL;
    uint32_t node = 0;

    for (uint32_t i = 0; i < d->count; i++) {
        const struct rescue_log *log = log_of(&d->reports[i], group);

        if (log != NULL && (log->is_dropped || is_outdated(d->newest, log)) &&
            (furthest == NULL || ends_before(furthest, log))) {
            furthest = log;
            node = d->reports[i].self.id;
        }
    }
    return node;
}

/* Chooses the node on which a group without surviving data restarts: the node with a
 * dropped log, else a node that the map assigns to the group, else the node with the
 * fewest logs. Never chooses a node that has any other log of the group. Returns 0 if
 * no node qualifies. */
static uint32_t node_for_new(const struct decision *d, uint32_t group)
{
    const struct rescue_report *best = NULL;
    uint32_t dropped = node_that_dropped(d, group);

    if (dropped != 0) {
        return dropped;
    }
    for (uint32_t i = 0; i < d->count; i++) {
        const struct rescue_report *r = &d->reports[i];

        if (log_of(r, group) != NULL) {
            continue;
        }
        if (replica_on(d->newest, group, r->self.id) != 0) {
            return r->self.id;
        }
        if (best == NULL || r->logs_count < best->logs_count) {
            best = r;
        }
    }
    return best == NULL ? 0 : best->self.id;
}

struct candidate {
    const struct rescue_log *log;
    uint32_t node, replica;
};

/* Orders logs by damage, term and index. In a tie, the lower node ID wins. */
static bool is_behind(const struct candidate *a, const struct candidate *b)
{
    if (a->log->is_damaged != b->log->is_damaged) {
        return a->log->is_damaged;
    }
    if (a->log->end_term != b->log->end_term) {
        return a->log->end_term < b->log->end_term;
    }
    if (a->log->end_index != b->log->end_index) {
        return a->log->end_index < b->log->end_index;
    }
    return a->node > b->node;
}

/* Collects the logs that count, in ascending order. */
static uint32_t candidates_find(const struct decision *d, uint32_t group,
                                struct candidate *out)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < d->count && count < KV_NODES_MAX; i++) {
        const struct rescue_report *r = &d->reports[i];
        struct candidate c = {.node = r->self.id};
        uint32_t at = count;

        c.log = log_that_counts(d, r, group, &c.replica);
        if (c.log == NULL) {
            continue;
        }
        for (; at > 0 && is_behind(&c, &out[at - 1]); at--) {
            out[at] = out[at - 1];
        }
        out[at] = c;
        count++;
    }
    return count;
}

/* Adds the voters of a group that is so new that they have no log yet. They could elect
 * a leader among themselves if the group continued without them. */
static void empty_voters_add(const struct decision *d, const struct rescue_log *best,
                             struct rescue_voters *io)
{
    const struct rescue_shard *shard = rescue_shard_find(d->newest, best->group);

    if (shard == NULL || shard->slots_count > 0 || shard->handoff.index > 0) {
        return;
    }
    for (uint32_t i = 0; i < d->count; i++) {
        const struct rescue_report *r = &d->reports[i];
        uint32_t replica = replica_on(d->newest, best->group, r->self.id);

        if (log_of(r, best->group) == NULL && has(&best->voters, replica)) {
            voter_add(io, replica);
        }
    }
}

/* Returns the highest term that an outdated log of the group has seen, or 0. */
static uint64_t outdated_term(const struct decision *d, uint32_t group)
{
    uint64_t term = 0;

    for (uint32_t i = 0; i < d->count; i++) {
        const struct rescue_log *log = log_of(&d->reports[i], group);

        if (log != NULL && is_outdated(d->newest, log)) {
            term = KV_MAX(term, log->term);
        }
    }
    return term;
}

/* Appends one row for the group, or one for each log that continues. */
static void group_decide(const struct decision *d, uint32_t id, struct rescue_plan *io)
{
    struct rescue_group g = {.id = id, .way = RESCUE_RECREATE};
    struct candidate all[KV_NODES_MAX];
    uint32_t count = candidates_find(d, id, all);
    const struct rescue_log *best = count == 0 ? NULL : all[count - 1].log;
    uint32_t voters = 0; /* Survivors among the best log's voters. */
    bool all_continue;

    if (best == NULL) {
        g.node = node_for_new(d, id);
        io->groups[io->groups_count++] = g;
        return;
    }
    g.term = outdated_term(d, id);
    empty_voters_add(d, best, &g.voters);
    for (uint32_t i = 0; i < count; i++) {
        g.term = KV_MAX(all[i].log->term, g.term);
        if (i == count - 1 || has(&best->voters, all[i].replica) ||
            has(&best->voters_old, all[i].replica)) {
            voter_add(&g.voters, all[i].replica); /* The best may be a learner. */
        }
    }
    voters = count_left(&best->voters, &g.voters);
    /* A replica without a state may not know its voters. */
    if ((best->voters.count > 0 || !best->is_damaged) &&
        can_write(&best->voters, best->w, &g.voters) &&
        can_write(&best->voters_old, best->w_old, &g.voters)) {
        g.way = RESCUE_KEEP;
    } else {
        g.way = RESCUE_CONTINUE;
    }
    if (g.way == RESCUE_CONTINUE && best->is_damaged) { /* No log can continue. */
        io->groups[io->groups_count++] =
            (struct rescue_group){id, .way = RESCUE_RECREATE};
        return;
    }
    g.is_whole =
        meets_all(&best->voters, &g.voters) && meets_all(&best->voters_old, &g.voters);
    /* With more survivors than a bare majority, some of them could elect a leader
     * without the best log. */
    all_continue = g.way == RESCUE_CONTINUE && voters > best->voters.count / 2 + 1;
    for (uint32_t i = all_continue ? 0 : count - 1; i < count; i++) {
        g.node = all[i].node;
        g.log = all[i].log;
        g.term++;
        if (!g.log->is_damaged || g.way == RESCUE_KEEP) {
            io->groups[io->groups_count++] = g;
        }
    }
}

static void sharding_decide(const struct decision *d, struct rescue_plan *io)
{
    uint32_t last_group = d->newest->last_group;
    uint64_t rev = 0;
    bool is_resharded;

    for (uint32_t i = 0; i < d->count; i++) {
        for (uint32_t k = 0; k < d->reports[i].logs_count; k++) {
            rev = KV_MAX(rev, d->reports[i].logs[k].rev);
            last_group = KV_MAX(last_group, d->reports[i].logs[k].group);
        }
    }
    is_resharded = d->newest->is_resharded ||
                   (d->newest->last_group != 0 && last_group > d->newest->last_group);
    io->rev_least = 0;
    io->last_group = 0;
    if (is_resharded) {
        io->rev_least = rev + RESCUE_REV_STEP;
        io->last_group = last_group;
    }
}

const struct rescue_group *rescue_group_find(const struct rescue_plan *p, uint32_t id)
{
    for (uint32_t i = p->groups_count; i-- > 0;) {
        if (p->groups[i].id == id) {
            return &p->groups[i];
        }
    }
    return NULL;
}

bool rescue_drops(const struct rescue_plan *p, const struct rescue_log *log)
{
    const struct rescue_group *g = rescue_group_find(p, log->group);

    return g != NULL && g->way == RESCUE_RECREATE && !log->is_dropped &&
           is_outdated(p->newest, log);
}

/* Every survivor may have a log of a group, even if the map has fewer replicas of it:
 * the map gives the desired placement, not the actual one. */
uint32_t rescue_rows_max(const struct rescue_report *reports, uint32_t count)
{
    uint32_t groups_max = 0;

    for (const struct rescue_report *r = reports; r < reports + count; r++) {
        uint32_t groups = 0;

        for (uint32_t i = 0; i < r->replicas_count; i++) {
            if (i == 0 || r->replicas[i].group != r->replicas[i - 1].group) {
                groups++;
            }
        }
        groups_max = KV_MAX(groups_max, groups);
    }
    return groups_max * count;
}

bool rescue_decide(const struct rescue_report *reports, uint32_t count,
                   const uint32_t *lost, uint32_t lost_count, struct rescue_plan *io,
                   char *why)
{
    struct decision d = {reports, count, NULL, lost, lost_count};
    uint32_t rescued = 0;

    if (!reports_fit(&d, why) || !nodes_fit(&d, why)) {
        return false;
    }
    io->newest = d.newest;
    io->groups_count = 0;
    sharding_decide(&d, io);
    for (uint32_t i = 0; i < d.newest->replicas_count; i++) {
        uint32_t id = d.newest->replicas[i].group;
        const struct rescue_group *g = &io->groups[io->groups_count];

        if (i > 0 && id == d.newest->replicas[i - 1].group) {
            continue;
        }
        group_decide(&d, id, io);
        if (g->way == RESCUE_RECREATE && (id == 0 || g->node == 0)) {
            return refuse(
                why,
                "no surviving node has an intact copy of group %u. Save the remaining "
                "data with kvctl export --level stale, and import it into a new "
                "cluster",
                id);
        }
        if (g->way != RESCUE_KEEP) {
            rescued++;
        }
    }
    if (rescued == 0) {
        return refuse(
            why, "every group still has a write quorum, so no rescue is needed. Start "
                 "the surviving nodes, start an empty node in place of each lost one, "
                 "and run: kvctl node replace NODE");
    }
    return true;
}
