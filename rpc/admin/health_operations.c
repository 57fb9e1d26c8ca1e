/* rpc/admin/health_operations.c - health checks of backups, upgrades and placement. */
#include "rpc/admin/health_internal.h"
#include "rpc/map.h"

enum {
    BACKUP_DAYS = 8,
    DRILL_DAYS = 90,
    POINT_INTERVALS = 3, /* A recovery point is late after this many, and a minute. */
};

bool health_is_loopback(const char *host)
{
    host = text_or_empty(host);
    return (strncmp(host, "127.", 4) == 0 &&
            host[strspn(host, "0123456789.")] == '\0') ||
           strcmp(host, "::1") == 0 || strcmp(host, "localhost") == 0;
}

bool health_is_local(const struct diag_node *n)
{
    return health_is_loopback(n->host) && !n->diag.listens_on_all;
}

bool health_share_machine(const struct diag_node *a, const struct diag_node *b)
{
    if (a->diag.machine != 0 && b->diag.machine != 0) {
        return a->diag.machine == b->diag.machine;
    }
    return strcmp(text_or_empty(a->host), text_or_empty(b->host)) == 0 ||
           (health_is_loopback(a->host) && health_is_loopback(b->host));
}

/* ---- backups ---- */

static uint64_t since(const struct diag_report *r, uint64_t at_ms)
{
    return r->wall_at_ms - KV_MIN(at_ms, r->wall_at_ms);
}

/* Returns the cluster's age, or a lower bound if its creation time is unknown. */
static uint64_t cluster_age_ms(const struct diag_report *r)
{
    uint64_t ms = 0;

    for (uint32_t i = 0; i < r->nodes_count; i++) {
        ms = KV_MAX(ms, r->nodes[i].diag.uptime_ms);
    }
    return r->created_at_ms != 0 ? since(r, r->created_at_ms) : ms;
}

static void of_note(struct checker *j, const char *name, uint64_t days,
                    const char *command)
{
    uint64_t at_ms = diag_note_at_ms(j->r, name);
    uint64_t age_ms = at_ms != 0 ? since(j->r, at_ms) : cluster_age_ms(j->r);
    bool is_due = age_ms > days * MS_PER_DAY;

    if (at_ms == 0) {
        health_add(j, (struct topic){health_warn_if(is_due), name, 0}, command,
                   "there has been no %s yet", name);
    } else if (is_due) {
        health_add(j, (struct topic){HEALTH_WARN, name, 0}, command,
                   "the last %s is %s old", name, health_span(j, age_ms));
    } else {
        health_ok(j, name, "the last %s is %s old", name, health_span(j, age_ms));
    }
}

static void of_recovery_point(struct checker *j)
{
    uint64_t age_ms = since(j->r, j->r->point_at_ms);

    if (j->r->point_at_ms <= DIAG_POINT_NONE_MS) {
        health_add(
            j, (struct topic){HEALTH_WARN, "recovery-point", 0},
            "run kvctl backup DIR/ --follow, after a restore with a new directory, and "
            "wait for its base; to do without: kvctl backup --unmonitor",
            "the continuous backup has no current recovery point");
    } else if (age_ms > MS_PER_MINUTE &&
               age_ms > POINT_INTERVALS * j->r->point_every_ms) {
        health_add(
            j, (struct topic){HEALTH_WARN, "recovery-point", 0},
            "start kvctl backup DIR/ --follow again; if it was ended on purpose: "
            "kvctl backup --unmonitor",
            "the last recovery point is %s old", health_span(j, age_ms));
    } else {
        health_ok(j, "recovery-point", "the last recovery point is %s old",
                  health_span(j, age_ms));
    }
}

/* ---- versions ---- */

static const char *version_of(const struct diag_node *n)
{
    return n->answer == DIAG_UNSUPPORTED ? "an older kvd"
                                         : text_or_empty(n->diag.version);
}

static uint64_t uptime_of(const struct diag_node *n)
{
    return n->answer == DIAG_UNSUPPORTED ? UINT64_MAX : n->diag.uptime_ms;
}

/* Two nodes have run different versions for at least the shorter of their uptimes. */
static void of_versions(struct checker *j)
{
    const struct diag_node *a = NULL, *b = NULL, *any = NULL;
    uint64_t longest = 0;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *x = &j->r->nodes[i];

        if (x->answer == DIAG_RECEIVED) {
            any = x;
        }
        /* Finds the two nodes whose versions have differed for the longest time. */
        for (uint32_t k = 0; k < i && x->answer != DIAG_NONE; k++) {
            const struct diag_node *y = &j->r->nodes[k];
            uint64_t ms = KV_MIN(uptime_of(x), uptime_of(y));

            if (y->answer != DIAG_NONE && strcmp(version_of(x), version_of(y)) != 0 &&
                (a == NULL || ms > longest)) {
                a = y;
                b = x;
                longest = ms;
            }
        }
    }
    if (a != NULL && b != NULL) {
        health_add(
            j, (struct topic){health_warn_if(longest > MS_PER_DAY), "versions", 0},
            "restart the older nodes with the new kvd, one at a time",
            "mixed versions for %s: node %" PRIu64 " runs %s, node %" PRIu64 " %s",
            health_span(j, longest), a->id, version_of(a), b->id, version_of(b));
    } else if (any != NULL) {
        health_ok(j, "versions", "version %s", version_of(any));
    }
}

static void of_level(struct checker *j)
{
    uint64_t most = UINT64_MAX, ms = UINT64_MAX;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) { /* level_max is 0 if unknown. */
        most = KV_MIN(most, j->r->nodes[i].diag.level_max);
        ms = KV_MIN(ms, j->r->nodes[i].diag.uptime_ms);
    }
    if (j->r->nodes_count == 0 || j->r->level == 0) {
        return;
    }
    if (most > j->r->level) {
        health_add(j, (struct topic){health_warn_if(ms > MS_PER_DAY), "level", 0},
                   "kvctl cluster upgrade",
                   "the cluster is at feature level %" PRIu64 "; %" PRIu64
                   " is available",
                   j->r->level, most);
    }
    health_ok(j, "level", "feature level %" PRIu64, j->r->level);
}

/* ---- placement ---- */

static void of_drained(struct checker *j)
{
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];

        if (n->is_drained) {
            health_add(j, (struct topic){HEALTH_NOTE, "drained", n->id},
                       health_text(j, "kvctl node undrain %" PRIu64, n->id),
                       "node %" PRIu64
                       " is drained, and leads only if no other node can",
                       n->id);
        }
    }
}

/* Returns the node that leads all groups of which `n` has a replica, or 0. */
static uint64_t sole_leader_of(const struct diag *n)
{
    for (uint32_t i = 1; i < n->replicas_count; i++) {
        if (n->replicas[i].leader != n->replicas[0].leader) {
            return 0;
        }
    }
    return n->replicas_count > 0 ? n->replicas[0].leader : 0;
}

/* Explains the placement and returns true, unless leaders are always spread. */
static bool of_colocation(struct checker *j)
{
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];

        if (n->diag.is_saturated) {
            health_ok(j, "leaders-uneven",
                      "leaders are spread, because the load saturated node %" PRIu64,
                      n->id);
        } else if (!n->diag.colocates_leaders) {
            continue;
        } else if (sole_leader_of(&n->diag) != 0) {
            health_ok(j, "leaders-uneven", "node %" PRIu64 " leads all groups",
                      sole_leader_of(&n->diag));
        } else {
            health_ok(j, "leaders-uneven", "leaders are gathering on one node");
        }
        return true;
    }
    return false;
}

/* Compares each node's leaderships with the rounded-up mean over the nodes that should
 * lead. */
static void of_balance(struct checker *j)
{
    uint32_t voters = 0, mean;
    bool has_preferred = false;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];

        if (n->is_drained || health_is_impaired(j, n)) {
            continue;
        }
        has_preferred |=
            n->diag.wants_to_lead && !n->is_reader && n->diag.replicas_count > 0;
        if (n->answer != DIAG_NONE && !n->is_reader &&
            (n->answer == DIAG_UNSUPPORTED || n->diag.replicas_count > 0)) {
            voters++;
        }
    }
    if (voters < 2 || j->r->groups_count == 0 || of_colocation(j)) {
        return;
    }
    mean = (j->r->groups_count + voters - 1) / voters;
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        const struct diag_node *n = &j->r->nodes[i];
        uint32_t leads = 0;

        for (uint32_t k = 0; k < n->diag.replicas_count; k++) {
            if (n->diag.replicas[k].leader == n->id &&
                n->diag.replicas[k].leader_ms >= 10 * MS_PER_MINUTE) {
                leads++;
            }
        }
        /* A recently started node has not had time to take over leaderships. */
        for (uint32_t k = 0; k < j->r->nodes_count; k++) {
            const struct diag_node *other = &j->r->nodes[k];

            if (other->answer == DIAG_RECEIVED &&
                uptime_of(other) < 10 * MS_PER_MINUTE) {
                leads = 0;
            }
        }
        if (leads > 2 * mean && !n->diag.wants_to_lead) {
            health_add(j, (struct topic){HEALTH_WARN, "leaders-uneven", n->id},
                       "kvctl top; the other nodes may be too slow to take over",
                       "node %" PRIu64 " leads %u of %u groups", n->id, leads,
                       j->r->groups_count);
        }
    }
    health_ok(j, "leaders-uneven",
              has_preferred ? "leaders follow --lead" : "leaders are balanced");
}

static bool share_zone(const struct diag_node *a, const struct diag_node *b)
{
    return text_or_empty(a->zone)[0] != '\0' &&
           strcmp(a->zone, text_or_empty(b->zone)) == 0;
}

typedef bool share_fn(const struct diag_node *a, const struct diag_node *b);

static bool all_share(const struct diag_report *r, struct diag_ids voters,
                      share_fn *share)
{
    const struct diag_node *first = diag_node_find(r, voters.ids[0]);

    if (first == NULL) {
        return false;
    }
    for (uint32_t k = 1; k < voters.count; k++) {
        const struct diag_node *n = diag_node_find(r, voters.ids[k]);

        if (n == NULL || !share(first, n)) {
            return false;
        }
    }
    return true;
}

/* Returns the groups with several voters that all share a machine or zone. */
static struct health_list groups_that(const struct checker *j, share_fn *share)
{
    struct health_list l = {0};

    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        struct diag_ids voters = health_voters(j, i);

        if (voters.count > 1 && all_share(j->r, voters, share)) {
            health_list_add(&l, j->r->groups[i].id);
        }
    }
    return l;
}

/* A cluster that is entirely in one place is assumed to be deliberate: only a note. */
static void of_place(struct checker *j, const char *id, share_fn *share,
                     const char *place)
{
    struct health_list l = groups_that(j, share);
    bool is_all = true;

    for (uint32_t i = 1; i < j->r->nodes_count; i++) {
        is_all = is_all &&
                 (j->r->nodes[i].is_reader || share(&j->r->nodes[0], &j->r->nodes[i]));
    }
    if (l.count > 0 && is_all) {
        health_add(j, (struct topic){HEALTH_NOTE, id, 0}, "",
                   "all nodes are %s, a single point of failure", place);
    } else if (l.count > 0) {
        health_add(j, (struct topic){HEALTH_WARN, id, 0},
                   "give each machine or site its own --zone; see: kvctl ring",
                   "all replicas of %s are %s", health_groups(j, &l), place);
    }
}

/* Only a note, because three replicas on five nodes can be a deliberate choice. */
static void of_replication_factor(struct checker *j)
{
    uint32_t nodes = 0, copies = 0;

    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        if (j->r->nodes[i].state == MAP_JOINING && !j->r->nodes[i].is_reader) {
            return; /* An automatic factor rises when the node has joined. */
        }
        if (j->r->nodes[i].state == MAP_HERE && !j->r->nodes[i].is_reader) {
            nodes++;
        }
    }
    for (uint32_t i = 0; i < j->r->groups_count; i++) {
        copies = KV_MAX(copies, j->r->groups[i].wanted.count);
    }
    if (copies > 0 && copies < map_copies_default(nodes) && j->out->down == 0) {
        health_add(
            j, (struct topic){HEALTH_NOTE, "few-replicas", 0},
            health_text(j, "kvctl cluster set-replicas %u", map_copies_default(nodes)),
            "the replication factor is %u, and %u nodes allow %u", copies, nodes,
            map_copies_default(nodes));
    }
}

/* ---- settings ---- */

enum health_severity health_of_ignored(const struct diag_ignored *setting)
{
    return health_warn_if(strcmp(setting->name, "initial-cluster") == 0);
}

static void of_settings(struct checker *j, const struct diag_node *n)
{
    struct health_list foreign = {0};

    for (uint32_t i = 0; i < n->diag.ignored_count; i++) {
        const struct diag_ignored *s = &n->diag.ignored[i];

        health_add(j, (struct topic){health_of_ignored(s), "setting-ignored", n->id},
                   s->command, "node %" PRIu64 ": %s", n->id, s->what);
    }
    /* Only a note, because scripts that grow a cluster expect the check to pass. */
    if (n->diag.bootstraps_alone && j->r->nodes_count > 1 && !j->is_unformed) {
        health_add(j, (struct topic){HEALTH_NOTE, "bootstraps-alone", n->id},
                   "restart it with --initial-cluster-state existing",
                   "node %" PRIu64 " would bootstrap a second cluster if it lost its "
                   "disk while the other nodes are down",
                   n->id);
    }
    for (uint32_t i = 0; i < n->diag.foreign.count; i++) {
        health_list_add(&foreign, n->diag.foreign.ids[i]);
    }
    if (foreign.count > 0) {
        health_add(
            j, (struct topic){HEALTH_WARN, "other-cluster", n->id},
            "if this cluster was started without its disks, stop it and mount them; "
            "otherwise stop those nodes, and give copies the same kvd --clone NAME",
            "node %" PRIu64 " refuses connections from %s of another cluster", n->id,
            health_nodes(j, &foreign));
    }
}

void health_of_operations(struct checker *j)
{
    for (uint32_t i = 0; i < j->r->nodes_count; i++) {
        of_settings(j, &j->r->nodes[i]);
    }
    if (j->r->point_every_ms != 0) {
        of_recovery_point(j);
    }
    /* After a point is withdrawn, the time of the last backup is unknown. */
    if (j->r->keeps_notes &&
        (j->r->point_every_ms == 0 || j->r->point_at_ms > DIAG_POINT_NONE_MS)) {
        of_note(j, "backup", BACKUP_DAYS, "kvctl backup FILE");
    }
    if (j->r->keeps_notes && diag_note_at_ms(j->r, "backup") != 0) {
        of_note(j, "drill", DRILL_DAYS, "kvctl backup drill FILE");
    }
    of_versions(j);
    of_level(j);
    of_drained(j);
    of_balance(j);
    of_replication_factor(j);
    of_place(j, "one-machine", health_share_machine, "on one machine");
    of_place(j, "one-zone", share_zone, "in one zone");
}
