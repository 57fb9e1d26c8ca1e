/* server/recovery/rebuild.c - collects the facts of a rebuild, and takes its steps. */
#include "server/recovery/rebuild.h"

#include <stdio.h>

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/bootstrap.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/reconcile.h"
#include "server/recovery/rescue_report.h"
#include "server/recovery/rollback_detect.h"
#include "server/group/group.h"
#include "server/legacy/old_map.h"

enum {
    REBUILD_POLL_MS = 100,
    REBUILD_LOG_MS = 10 * 1000,
    REBUILD_NO_SPACE_MS = 60 * 1000, /* How long one failed job is reported. */
    REBUILD_RETRY_MS = 1000,         /* After a full disk or a failed deletion. */
};

struct rebuild {
    bool is_active;
    bool is_job_running;
    uint64_t poll_ms, log_ms;
    uint64_t no_space_until_ms;
    struct disk_job job;
};

NODE_SERVICE_STATE(rebuild);

/* Returns true if the log no longer starts at index 1, so that the group cannot be
 * rebuilt without a snapshot. */
static bool needs_snapshot(struct store *s, group_id group, struct raft_pos *out_base)
{
    struct log_state log = {0};

    (void)s->ops->log_load(s, group, &log);
    *out_base = log.base.pos;
    return log.base.pos.index > 0;
}

static const char *group_name(group_id group, char out[static 16])
{
    (void)snprintf(out, 16, "%u", group);
    return group == NODE_META_GROUP ? "meta" : out;
}

/* ---- before the node starts ---- */

static bool is_only_replica(const struct map *map, uint32_t node, bool has_peers,
                            group_id group)
{
    const struct map_group *g = map_group_find(map, (uint16_t)group);

    if (map->epoch == 0) {
        return !has_peers;
    }
    if (group == NODE_META_GROUP) {
        return map->nodes_count == 1;
    }
    return g != NULL && g->replicas_count == 1 && g->replicas[0].node == node;
}

/* Without memory it finds none, and the node waits for its peers. */
static bool only_copy_find(struct store *s, const struct store_identity *id,
                           group_id *out_group)
{
    struct map *map = kv_mem_zalloc(sizeof *map);
    bool is_found = false;
    struct raft_pos base;

    if (map == NULL) {
        return false;
    }
    if (rescue_report_map_read(s, true, map) != 0) {
        map_init(map, 0);
    }
    for (group_id group = 0; !is_found && group < KV_GROUPS_MAX; group++) {
        is_found = needs_snapshot(s, group, &base) &&
                   is_only_replica(map, id->node, id->peers_count > 0, group);
        *out_group = group;
    }
    kv_mem_free(map);
    return is_found;
}

enum rebuild_start rebuild_start_check(struct store *s, uint64_t wall_ms,
                                       char out_advice[REBUILD_ADVICE_BYTES])
{
    const struct store_rebuild store = store_rebuild_get(s);
    struct store_identity id = {0};
    enum rebuild_start start;
    group_id group = 0;
    char name[16];

    (void)s->ops->identity_load(s, &id);
    start = rebuild_start_decide(&store, only_copy_find(s, &id, &group), wall_ms);
    if (start == REBUILD_START_KEEP) {
        (void)snprintf(
            out_advice, REBUILD_ADVICE_BYTES,
            "state/data.mdb is damaged and has the only copy of group %s, so "
            "it cannot be rebuilt; export the keys if the node still serves, and "
            "restore a backup on another disk: kvctl help restore",
            group_name(group, name));
    } else if (start == REBUILD_START_STOP) {
        (void)snprintf(out_advice, REBUILD_ADVICE_BYTES,
                       "state/data.mdb is damaged again after %u rebuilds; replace the "
                       "disk, start with an empty --data-dir, and run: kvctl node "
                       "replace %u (to try this disk again, delete REPAIRED)",
                       store.repairs, id.node);
    }
    return start;
}

bool rebuild_lacks_replica(const char *dir, const struct verify_report *report)
{
    struct map *map = kv_mem_zalloc(sizeof *map);
    bool is_found = false;
    struct kv_bytes note;
    struct arena arena;
    int rc = KV_ENOTFOUND;

    if (map == NULL) {
        return false;
    }
    arena_init(&arena, 64 * 1024, 0);
    if (store_verify_note_read(dir, report, CLUSTER_MAP_NOTE, &arena, &note)) {
        rc = map_decode(note, &arena, map);
    }
    if (rc != 0) {
        map_init(map, 0);
    }
    _Static_assert((int)KV_GROUPS_MAX <= (int)VERIFY_GROUPS_MAX, "needs_peer has all");
    /* Without a node id, the log was not read. */
    for (group_id g = 0; report->node != 0 && !is_found && g < KV_GROUPS_MAX; g++) {
        is_found = report->needs_peer[g] &&
                   is_only_replica(map, report->node, report->has_peers, g);
    }
    arena_close(&arena);
    kv_mem_free(map);
    return is_found;
}

/* ---- facts ---- */

static bool is_retired(const struct node *n, group_id group)
{
    return n->map_known && map_group_is_retired(&n->map, group);
}

/* Counts the lost groups that no peer supplies, and gets the first. */
static uint32_t unsupplied_count(struct node *n, group_id *out_first)
{
    const struct diag_report *report = n->hooks->rebuild_report(n);
    uint32_t count = 0;
    struct raft_pos base;

    for (group_id group = KV_GROUPS_MAX; group-- > 0;) {
        if (!needs_snapshot(n->store, group, &base) || is_retired(n, group)) {
            continue;
        }
        if (report == NULL || !rebuild_is_supplied(report, n->config.id, group, base)) {
            *out_first = group;
            count++;
        }
    }
    return count;
}

/* A closed replica counts as moved only once its group is known to do without it,
 * because the stored map may be older than the replica. */
static bool is_missing(const struct node *n, group_id group)
{
    const struct group *g = node_group(n, group);
    struct raft_status status;
    struct group_stats stats;
    struct state_meta meta;
    struct raft_pos base;

    if (g != NULL) {
        group_raft_status(g, &status);
        group_stats_get(g, &stats);
        return stats.state_lost || status.impaired || group_halted(g) != 0;
    }
    if (!needs_snapshot(n->store, group, &base) || is_retired(n, group) ||
        reconcile_is_confirmed(n, group)) {
        return false;
    }
    if (n->store->ops->state_load(n->store, group, &meta) == 0) {
        return false;
    }
    return meta.rows_count != STATE_ROWS_DROPPED;
}

static uint32_t missing_count(const struct node *n)
{
    uint32_t count = 0;

    for (group_id group = 0; group < KV_GROUPS_MAX; group++) {
        if (is_missing(n, group)) {
            count++;
        }
    }
    return count;
}

/* No peer sends a map of level 1, and its raise may need this node's vote. */
static bool is_map_sent(struct node *n)
{
    const struct diag_report *report = n->hooks->rebuild_report(n);

    for (uint32_t i = 0; report != NULL && i < report->nodes_count; i++) {
        const struct diag_node *node = &report->nodes[i];

        if (node->id != n->config.id && node->answer == DIAG_RECEIVED &&
            node->diag.epoch != 0 &&
            old_map_is_first_format((uint32_t)node->diag.level)) {
            return false;
        }
    }
    return n->identity.peers_count > 0;
}

/* Also begins to store what is missing. */
static bool orientation_ensure(struct node *n, const struct store_rebuild *store)
{
    if (serving_waits_for(n, SERVING_GENERATION)) {
        return false;
    }
    if (!store->is_provisional) {
        return n->map_known;
    }
    if (!store->notes_are_lost) {
        return true;
    }
    if (!rollback_detect_is_stored(n)) {
        return false;
    }
    if (!n->map_known) {
        return !is_map_sent(n);
    }
    if (cluster_map_stored_epoch(n) == 0) {
        return false;
    }
    return bootstrap_replica_ensure(n);
}

/* ---- steps ---- */

static const char asking_text[] =
    "its state is damaged, and it is asking the other nodes for their copies";

void rebuild_init(struct node *n)
{
    const struct store_rebuild store = store_rebuild_get(n->store);

    n->rebuild->is_active = store.is_provisional || store.damaged_files > 0;
    if (store.is_provisional) {
        serving_reason_set(n, SERVING_REBUILD);
        serving_reason_describe(n, SERVING_REBUILD, "%s", asking_text);
        node_log(n, LOG_WARN,
                 "node=%u state=damaged notes=%s text=\"this node keeps its log and "
                 "votes, and rebuilds its state once the other replicas are reached\"",
                 n->config.id, store.notes_are_lost ? "lost" : "kept");
    }
}

static void waiting_describe(struct node *n, uint32_t missing, group_id first)
{
    struct rebuild *r = n->rebuild;
    char name[16];

    if (serving_waits_for(n, SERVING_GENERATION)) {
        return; /* generation.c says why. */
    }
    if (rebuild_lacks_space(n)) {
        serving_reason_describe(
            n, SERVING_REBUILD,
            "its state is damaged, and the disk is too full to rebuild it; "
            "free or add space");
    } else if (n->hooks->rebuild_report(n) == NULL) {
        serving_reason_describe(n, SERVING_REBUILD, "%s", asking_text);
    } else if (missing == 0) {
        serving_reason_describe(
            n, SERVING_REBUILD,
            "its state is damaged, and it needs the cluster map to rebuild "
            "it; start the other nodes");
    } else {
        serving_reason_describe(
            n, SERVING_REBUILD,
            "its state is damaged, and no reachable node has a usable copy of group "
            "%s%s; start the other nodes, and check the network. If it reaches all of "
            "them, their copies are damaged too, or older than this node's log: try "
            "--keep-damaged-state once, and otherwise restore a backup, or see: kvctl "
            "help rescue",
            group_name(first, name), missing > 1 ? " and others" : "");
    }
    /* The first reports take a moment, which is not worth a warning. */
    if (n->now_ms >= KV_MAX(r->log_ms, n->start_ms + REBUILD_LOG_MS)) {
        r->log_ms = n->now_ms + REBUILD_LOG_MS;
        node_log(n, LOG_WARN, "node=%u waiting=\"%s\"", n->config.id,
                 serving_reason_text(n, SERVING_REBUILD));
    }
}

static void job_start(struct node *n, enum disk_kind kind)
{
    struct rebuild *r = n->rebuild;

    r->is_job_running = true;
    r->job = (struct disk_job){.kind = kind, .u.wall_ms = n->env->ops->wall_ms(n->env)};
    disk_submit(n->disk, &r->job);
}

void rebuild_tick(struct node *n)
{
    struct store_rebuild store;
    struct rebuild_facts facts;
    group_id first = 0;

    if (n->now_ms < rebuild_deadline_ms(n)) {
        return;
    }
    n->rebuild->poll_ms = n->now_ms + REBUILD_POLL_MS;
    store = store_rebuild_get(n->store);
    facts = (struct rebuild_facts){.is_provisional = store.is_provisional,
                                   .has_damaged_files = store.damaged_files > 0};
    /* A node that has never been in a cluster has nothing to orient itself by. */
    if (n->phase == NODE_FORMING) {
        facts.is_oriented = true;
    } else {
        facts.is_oriented = orientation_ensure(n, &store);
    }
    if (store.is_provisional) {
        facts.groups_missing = unsupplied_count(n, &first);
    } else {
        facts.groups_missing = missing_count(n);
    }
    switch (rebuild_step_decide(&facts)) {
    case REBUILD_NONE:
        n->rebuild->is_active = false;
        break;
    case REBUILD_WAIT:
        if (store.is_provisional) {
            waiting_describe(n, facts.groups_missing, first);
        }
        break;
    case REBUILD_SET_ASIDE:
        job_start(n, DISK_SET_ASIDE);
        break;
    case REBUILD_FINISH:
        job_start(n, DISK_REBUILT);
        break;
    }
}

uint64_t rebuild_deadline_ms(const struct node *n)
{
    const struct rebuild *r = n->rebuild;
    bool is_running = n->phase == NODE_RUNNING || n->phase == NODE_FORMING;

    return r->is_active && !r->is_job_running && is_running ? r->poll_ms : UINT64_MAX;
}

static void groups_start(struct node *n)
{
    int rc = 0;

    serving_reason_clear(n, SERVING_REBUILD);
    node_log(
        n, LOG_WARN,
        "node=%u state=set_aside text=\"the damaged file is kept until every group "
        "is back\"",
        n->config.id);
    if (n->phase != NODE_FORMING) {
        rc = cluster_map_start(n);
    }
    if (rc != 0) {
        node_halt(n, rc, "cannot open the stored groups: %s", kv_err_text(rc));
    }
}

void rebuild_on_job(struct node *n, const struct disk_job *job)
{
    struct rebuild *r = n->rebuild;

    if (job->result == KV_ENOSPACE) {
        r->no_space_until_ms = n->now_ms + REBUILD_NO_SPACE_MS;
    }
    if (job != &r->job) {
        return;
    }
    r->is_job_running = false;
    r->poll_ms = n->now_ms + REBUILD_RETRY_MS;
    if (job->result == KV_ENOSPACE) {
        waiting_describe(n, 0, 0);
    } else if (job->result != 0) {
        node_halt(n, job->result, "cannot set the damaged state aside: %s",
                  kv_err_text(job->result));
    } else if (job->kind == DISK_SET_ASIDE) {
        r->no_space_until_ms = 0;
        groups_start(n);
    } else {
        r->is_active = false; /* A file that cannot be deleted waits for a restart. */
        node_log(n, LOG_ERROR,
                 "node=%u state=rebuilt next=\"replace this node's disk; kvctl check "
                 "reports the repair until REPAIRED is deleted from --data-dir\"",
                 n->config.id);
    }
}

bool rebuild_lacks_space(const struct node *n)
{
    return n->rebuild->is_active && n->now_ms < n->rebuild->no_space_until_ms;
}
