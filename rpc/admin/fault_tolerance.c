/* rpc/admin/fault_tolerance.c - searches each group for the smallest failure that stops
 * it. */
#include "rpc/admin/fault_tolerance.h"

enum {
    VOTERS_MAX = RAFT_REPLICAS_MAX,
    /* Nodes are not sampled simultaneously, so a replica whose state is younger than
     * this only appears to lag. */
    FRESH_MS = 1000,
};

/* The voters of a group. Subsets are bit masks over the indexes of `nodes`. */
struct voter_set {
    const struct diag_node
        *nodes[VOTERS_MAX]; /* NULL: the voter's disk was replaced. */
    uint32_t count;
    uint32_t half[2], need[2];
    uint32_t healthy;             /* The voters that count toward a quorum. */
    uint32_t reaches[VOTERS_MAX]; /* Reachable voters, including the voter itself. */
    uint32_t weak[VOTERS_MAX];    /* Those with an indirect or impaired link instead. */
};

/* Failure domains: the voters on each node, or in each zone. */
struct domains {
    uint32_t members[VOTERS_MAX];
    uint32_t count;
};

/* ---- the merged view of a group ---- */

static const struct diag_replica *replica_on(const struct diag_node *n, uint64_t group)
{
    if (n == NULL || n->answer != DIAG_RECEIVED) {
        return NULL;
    }
    return diag_replica_find(&n->diag, group);
}

static bool is_newer(const struct diag_replica *a, bool a_leads,
                     const struct diag_replica *b, bool b_leads)
{
    if (a->commit != b->commit) {
        return a->commit > b->commit;
    }
    if (a_leads != b_leads) {
        return a_leads;
    }
    return a->term > b->term;
}

const struct diag_replica *fault_tolerance_view(const struct diag_report *r,
                                                uint64_t group)
{
    const struct diag_replica *best = NULL;
    bool best_leads = false;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_replica *x = replica_on(&r->nodes[i], group);
        bool leads = x != NULL && x->leader == r->nodes[i].id;

        /* A new replica has no configuration. */
        if (x == NULL || x->voters.count == 0) {
            continue;
        }
        if (best == NULL || is_newer(x, leads, best, best_leads)) {
            best = x;
            best_leads = leads;
        }
    }
    return best;
}

static bool reports_link_up(const struct diag_node *n, uint64_t other)
{
    const struct diag_peer *p = diag_peer_find(&n->diag, other);

    return p != NULL && diag_peer_is_up(p);
}

uint64_t fault_tolerance_leader(const struct diag_report *r, uint64_t group)
{
    uint64_t leader = 0, term = 0;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_node *n = &r->nodes[i];
        const struct diag_replica *x = replica_on(n, group);
        const struct diag_node *named;

        if (x == NULL || x->leader == 0 || x->term < term) {
            continue;
        }
        named = diag_node_find(r, x->leader);
        if (named == n || (named != NULL && named->answer != DIAG_RECEIVED &&
                           reports_link_up(n, x->leader))) {
            leader = x->leader;
            term = x->term;
        }
    }
    return leader;
}

uint64_t fault_tolerance_behind(const struct diag_replica *view,
                                const struct diag_replica *of)
{
    return view->commit - KV_MIN(of->applied, view->commit);
}

bool fault_tolerance_lags(const struct diag_replica *view,
                          const struct diag_replica *of, uint64_t ms)
{
    uint64_t behind = fault_tolerance_behind(view, of);

    if (of->is_unaged) {
        return behind > 0;
    }
    return (behind >= FAULT_TOLERANCE_BEHIND_ENTRIES && of->age_ms > FRESH_MS) ||
           (behind > 0 && of->age_ms > ms);
}

/* ---- voters ---- */

static void half_add(struct voter_set *s, const struct diag_report *r, uint32_t half,
                     struct diag_ids voters, uint64_t w)
{
    for (uint32_t i = 0; i < voters.count; i++) {
        const struct diag_node *n = diag_node_find(r, voters.ids[i]);
        uint32_t index = 0;

        while (index < s->count && (n == NULL || s->nodes[index] != n)) {
            index++;
        }
        if (index < VOTERS_MAX) { /* An excess voter is treated as failed. */
            s->nodes[index] = n;
            s->count = KV_MAX(s->count, index + 1);
            s->half[half] |= 1u << index;
        }
    }
    s->need[half] = (uint32_t)KV_MAX(KV_MIN(w, voters.count), voters.count / 2 + 1);
}

static bool is_healthy(const struct diag_node *n, const struct diag_replica *view,
                       const struct diag_replica *leader)
{
    const struct diag_replica *x = replica_on(n, view->group);

    return x != NULL && !n->diag.is_full && !n->diag.is_hung && !n->diag.is_stopping &&
           !diag_is_waiting(&n->diag) && !x->is_damaged && !x->is_rollback_suspected &&
           !fault_tolerance_lags(view, x, FAULT_TOLERANCE_BEHIND_MS) &&
           (leader == NULL || !diag_ids_have(leader->uncounted, n->id));
}

static void link_add(struct voter_set *s, uint32_t i, uint32_t k, uint64_t without)
{
    const struct diag_node *a = s->nodes[i], *b = s->nodes[k];
    bool is_weak = diag_link_is_indirect(a, b) || diag_link_is_impaired(a, b);
    uint32_t *links = is_weak ? s->weak : s->reaches;

    if (reports_link_up(a, b->id) && reports_link_up(b, a->id) &&
        (!is_weak || without == 0)) {
        links[i] |= 1u << k;
        links[k] |= 1u << i;
    }
}

static void voter_set_fill(struct voter_set *s, const struct diag_report *r,
                           const struct diag_replica *view, uint64_t without)
{
    const struct diag_replica *leader = replica_on(
        diag_node_find(r, fault_tolerance_leader(r, view->group)), view->group);

    *s = (struct voter_set){0};
    half_add(s, r, 0, view->voters, view->w);
    if (view->voters_old.count > 0) {
        half_add(s, r, 1, view->voters_old, view->w_old);
    }
    for (uint32_t i = 0; i < s->count; i++) {
        const struct diag_node *n = s->nodes[i];

        if (n == NULL || n->id == without || !is_healthy(n, view, leader)) {
            continue;
        }
        s->reaches[i] = 1u << i;
        for (uint32_t k = 0; k < i; k++) {
            if ((s->healthy >> k & 1) != 0) {
                link_add(s, i, k, without);
            }
        }
        s->healthy |= 1u << i;
    }
}

static bool has_zone(const struct diag_node *n)
{
    return n != NULL && n->zone != NULL && n->zone[0] != '\0';
}

static bool share_zone(const struct diag_node *a, const struct diag_node *b)
{
    return has_zone(a) && has_zone(b) && strcmp(a->zone, b->zone) == 0;
}

static struct domains domains_of(const struct voter_set *s, bool by_zone)
{
    struct domains u = {0};
    uint32_t left = s->healthy;

    for (uint32_t i = 0; i < s->count; i++) {
        if ((left >> i & 1) == 0) {
            continue;
        }
        u.members[u.count] = 1u << i;
        for (uint32_t k = i + 1; by_zone && k < s->count; k++) {
            if (share_zone(s->nodes[i], s->nodes[k])) {
                u.members[u.count] |= 1u << k;
            }
        }
        left &= ~u.members[u.count++];
    }
    return u;
}

/* ---- search ---- */

static bool is_enough(const struct voter_set *s, uint32_t set, uint32_t half)
{
    return (uint32_t)__builtin_popcount(set & s->half[half]) >= s->need[half];
}

/* Returns true if a live voter reaches a quorum in both halves of the configuration. A
 * voter that is only in the old half is not considered as a leader. */
static bool is_available(const struct voter_set *s, uint32_t alive)
{
    for (uint32_t i = 0; i < s->count; i++) {
        uint32_t set = s->reaches[i] & alive;

        /* Indirect and impaired links count only while no further node fails. */
        if (alive == s->healthy) {
            set |= s->weak[i];
        }
        if (((alive & s->half[0]) >> i & 1) != 0 && is_enough(s, set, 0) &&
            is_enough(s, set, 1)) {
            return true;
        }
    }
    return false;
}

/* Returns true if the group survives the loss of any `more` domains from `first` on. */
static bool survives(const struct voter_set *s, const struct domains *u, uint32_t alive,
                     uint32_t first, int32_t more)
{
    if (more == 0) {
        return is_available(s, alive);
    }
    for (uint32_t i = first; i < u->count; i++) {
        if (!survives(s, u, alive & ~u->members[i], i + 1, more - 1)) {
            return false;
        }
    }
    return true;
}

/* Lowers *io_tolerance to this group's fault tolerance. Returns true if it changed. */
static bool tolerance_lower(const struct voter_set *s, bool by_zone,
                            int32_t *io_tolerance)
{
    struct domains u = domains_of(s, by_zone);

    for (int32_t lost = 0; lost <= *io_tolerance; lost++) {
        if (!survives(s, &u, s->healthy, 0, lost)) {
            *io_tolerance = lost - 1;
            return true;
        }
    }
    return false;
}

/* Counts the voters that the map wants, because a replacement removes the old one
 * first. The report has no such list for `meta`, which has at least the voters of a
 * data group, up to five. */
static int32_t tolerance_if_whole(const struct diag_report *r,
                                  const struct diag_group *g,
                                  const struct diag_replica *view)
{
    uint32_t least = KV_MIN(r->groups[r->groups_count - 1].wanted.count, 5u);
    uint32_t count =
        g->wanted.count > 0 ? g->wanted.count : KV_MAX(view->voters.count, least);
    uint64_t need = KV_MAX(KV_MIN(view->w, count), count / 2 + 1);

    if (count == 0) {
        return FAULT_TOLERANCE_NODES_MAX;
    }
    return (int32_t)(count - need);
}

static bool is_too_old(const struct diag_report *r, const struct diag_replica *view)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].answer == DIAG_UNSUPPORTED &&
            (view->voters.count == 0 || fault_tolerance_votes(view, r->nodes[i].id))) {
            return true;
        }
    }
    return false;
}

static bool has_zones(const struct diag_report *r)
{
    const struct diag_node *first = NULL;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_node *n = &r->nodes[i];

        if (first != NULL && has_zone(n) && !share_zone(first, n)) {
            return true;
        }
        if (first == NULL && has_zone(n)) {
            first = n;
        }
    }
    return false;
}

struct fault_tolerance fault_tolerance_find(const struct diag_report *r,
                                            uint64_t without)
{
    struct fault_tolerance out = {.is_known = true,
                                  .nodes = FAULT_TOLERANCE_NODES_MAX,
                                  .nodes_whole = FAULT_TOLERANCE_NODES_MAX,
                                  .has_zones = has_zones(r),
                                  .zones = FAULT_TOLERANCE_NODES_MAX};

    for (uint32_t i = 0; i < r->groups_count; i++) {
        const struct diag_group *g = &r->groups[i];
        const struct diag_replica unseen = {.group = g->id, .voters = g->wanted};
        const struct diag_replica *view = fault_tolerance_view(r, g->id);
        struct voter_set s;

        if (diag_group_is_transient(r, g)) {
            continue;
        }
        if (view == NULL) {
            view = &unseen;
        }
        if (is_too_old(r, view)) {
            return (struct fault_tolerance){0};
        }
        voter_set_fill(&s, r, view, without);
        if (view == &unseen) { /* No node reports a replica that could vote. */
            s.healthy = 0;
        }
        if (tolerance_lower(&s, false, &out.nodes)) {
            out.group = (uint32_t)g->id;
        }
        if (out.has_zones && tolerance_lower(&s, true, &out.zones)) {
            out.zones_group = (uint32_t)g->id;
        }
        out.nodes_whole = KV_MIN(out.nodes_whole, tolerance_if_whole(r, g, view));
    }
    if (r->groups_count == 0) {
        return (struct fault_tolerance){0};
    }
    out.nodes_whole = KV_MAX(out.nodes_whole, out.nodes);
    if (!out.has_zones) {
        out.zones = 0;
    }
    return out;
}
