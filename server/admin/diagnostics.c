/* server/admin/diagnostics.c - collects diagnostics from each module of this node. */
#include "server/admin/diagnostics.h"

#include "common/base/err.h"
#include "common/util/address.h"
#include "rpc/feature_level.h"
#include "server/admin/ignored.h"
#include "server/admin/resources.h"
#include "server/auth/auth.h"
#include "server/cluster/colocation.h"
#include "server/recovery/generation.h"
#include "server/cluster/hash_check.h"
#include "server/recovery/replica_save.h"
#include "server/cluster/bootstrap.h"
#include "server/recovery/standalone.h"
#include "server/cluster/moves.h"
#include "server/recovery/rebuild.h"
#include "server/cluster/recovery_point.h"
#include "server/reshard/reshard_status.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/peer/peers.h"
#include "server/node_parts.h"
#include "server/request/conn.h"
#include "server/stages.h"
#include "server/upkeep.h"

_Static_assert((int)DIAG_STAGES == (int)TRACE_STAGES, "stages are copied in order");
_Static_assert((int)DIAG_SLOW_MAX >= (int)STAGES_SLOWEST, "all slow requests fit");

/* A report under construction. After an allocation fails, the whole report is
 * discarded. */
struct builder {
    struct node *node;
    struct arena *arena;
    bool has_failed;
};

/* Returns zeroed memory, or NULL after recording the failure. */
static void *builder_alloc(struct builder *m, size_t count, size_t size)
{
    void *items = arena_zalloc(m->arena, (count + 1) * size);

    if (items == NULL) {
        m->has_failed = true;
    }
    return items;
}

static const char *text_of(struct builder *m, struct kv_bytes bytes)
{
    char *text = builder_alloc(m, bytes.len, 1);

    if (text != NULL && bytes.len > 0) {
        memcpy(text, bytes.data, bytes.len);
    }
    return text;
}

static struct diag_ids ids_of(struct builder *m, const uint32_t *from, uint32_t count)
{
    uint32_t *ids;

    if (count == 0) {
        return (struct diag_ids){0};
    }
    ids = builder_alloc(m, count, sizeof *ids);
    if (ids == NULL) {
        return (struct diag_ids){0};
    }
    memcpy(ids, from, count * sizeof *ids);
    return (struct diag_ids){ids, count};
}

/* ---- replicas ---- */

static struct diag_ids nodes_of(struct builder *m, group_id group,
                                const raft_id *replicas, uint32_t count)
{
    uint32_t nodes[RAFT_REPLICAS_MAX];

    for (uint32_t i = 0; i < count; i++) {
        nodes[i] = node_of_replica(m->node, group, replicas[i]);
    }
    return ids_of(m, nodes, count);
}

static struct diag_ids uncounted_of(struct builder *m, group_id group,
                                    const struct raft_status *status)
{
    raft_id replicas[RAFT_REPLICAS_MAX];
    uint32_t count = 0;

    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct raft_peer_status *p = &status->peers[i];

        if (p->amnesiac || p->in_snapshot || (p->active_ms != 0 && !p->has_state)) {
            replicas[count++] = p->id;
        }
    }
    return nodes_of(m, group, replicas, count);
}

static void replica_fill(struct builder *m, const struct group *g,
                         struct diag_replica *out)
{
    const struct node *n = m->node;
    const struct raft_config *c = group_config(g);
    group_id id = group_id_get(g);
    uint64_t age_ms = group_age_ms(g);
    struct raft_status status;
    struct group_stats stats;

    group_raft_status(g, &status);
    group_stats_get(g, &stats);
    *out = (struct diag_replica){
        .group = id,
        .term = status.term,
        .leader = group_leader_node(g),
        .leader_ms = n->now_ms - KV_MAX(stats.leader_since_ms, n->start_ms),
        .last = status.last.index,
        .commit = status.commit,
        .applied = status.applied,
        .age_ms = age_ms == RPC_AGE_UNKNOWN ? 0 : age_ms,
        .is_unaged = age_ms == RPC_AGE_UNKNOWN,
        .has_conflict = group_halted(g) == KV_ECORRUPT,
        .is_unsaved = replica_save_is_pending(n, id),
        .is_damaged = status.impaired || stats.state_lost || group_halted(g) != 0,
        .is_stateless = stats.state_lost,
        .base = stats.state_lost ? status.base.pos.index : 0,
        .is_rollback_suspected = status.doubtful,
        .bytes = group_state_meta(g)->rows_bytes,
        .overdue_ms = stats.overdue_ms,
        .uncommitted_ms = stats.uncommitted_ms,
        .is_overloaded = stats.is_overloaded,
        .has_full_links = stats.has_full_links,
        .awaited_node = generation_awaited_node(n, id),
        .voters = nodes_of(m, id, c->voters, c->voters_count),
        .voters_old = nodes_of(m, id, c->voters_old, c->voters_old_count),
        .w = c->w,
        .w_old = c->w_old,
        .uncounted = uncounted_of(m, id, &status),
    };
}

static void replicas_fill(struct builder *m, struct diag *f)
{
    const struct node *n = m->node;
    struct diag_replica *replicas = builder_alloc(m, n->groups_end, sizeof *replicas);

    for (group_id id = 0; replicas != NULL && id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            replica_fill(m, n->groups[id], &replicas[f->replicas_count++]);
        }
    }
    f->replicas = replicas;
}

/* ---- the node's other modules ---- */

static const char *twin_of(struct builder *m, uint32_t node)
{
    const struct peer_hello *twin = peers_twin(m->node, node);
    char address[ADDRESS_TEXT_BYTES];

    if (twin == NULL) {
        return "";
    }
    return text_of(m,
                   kv_bytes_str(address_print(twin->host, twin->client_port, address)));
}

static void impairment_fill(const struct node *n, uint32_t id, struct diag_peer *out)
{
    bool is_node_impaired = peers_node_is_impaired(n, id);
    struct peers_quality q;

    /* The figures that led to a mark say more than a tunnel's or an idle link's. */
    if (peers_quality(n, id, &q)) {
        out->delay_ms = KV_MAX(q.delay_ms, q.impaired_delay_ms);
        out->loss_permille = KV_MAX(q.loss, q.impaired_loss);
    }
    /* A mark lasts while the peer is down, but must not hide that. */
    if (out->is_port_closed || out->silent_ms >= DIAG_IMPAIRED_SILENT_MS) {
        return;
    }
    /* A mark or a tunnel that only waits for its hold-down time is no fault. */
    if (!peers_link_is_failing(n, id)) {
        out->is_heard = peers_is_responsive(n, id);
        out->is_indirect = false;
        return;
    }
    out->is_node_impaired = is_node_impaired;
    out->is_impaired = is_node_impaired || peers_link_is_impaired(n, id) ||
                       peers_node_is_impaired(n, n->config.id);
    out->is_heard = out->is_heard && !out->is_impaired;
}

static void peer_fill(struct builder *m, uint32_t id, struct diag_peer *out)
{
    const struct node *n = m->node;

    *out = (struct diag_peer){
        .id = id,
        .is_heard = peers_is_responsive(n, id) && !peers_is_indirect(n, id),
        .silent_ms = peers_silent_ms(n, id),
        .trouble = peers_trouble(n, id),
        .is_indirect = peers_is_responsive(n, id) && peers_is_indirect(n, id),
        .via = peers_via(n, id),
        .is_port_closed = peers_is_port_closed(n, id),
        .is_partitioned = peers_is_partitioned(n, id),
        .twin = twin_of(m, id),
        .source = peers_twin(n, id) != NULL ? peers_source(n, id) : ""};
    impairment_fill(n, id, out);
}

static void peers_fill(struct builder *m, struct diag *f)
{
    const struct node *n = m->node;
    struct diag_peer *peers = builder_alloc(m, n->map.nodes_count, sizeof *peers);

    for (uint32_t i = 0; peers != NULL && i < n->map.nodes_count; i++) {
        if (n->map.nodes[i].id != n->config.id) {
            peer_fill(m, n->map.nodes[i].id, &peers[f->peers_count++]);
        }
    }
    f->peers = peers;
    f->is_impaired = condition_is_impaired(n, n->config.id);
}

static void membership_fill(struct builder *m, struct diag *f)
{
    const struct node *n = m->node;
    struct ignored_setting settings[DIAG_IGNORED_MAX];
    uint32_t foreign[PEERS_FOREIGN_MAX];
    uint32_t count = ignored_find(n, settings);
    struct diag_ignored *ignored = builder_alloc(m, count, sizeof *ignored);

    for (uint32_t i = 0; ignored != NULL && i < count; i++) {
        ignored[i] = (struct diag_ignored){
            settings[i].name, text_of(m, kv_bytes_str(settings[i].what)),
            text_of(m, kv_bytes_str(settings[i].command))};
    }
    f->ignored = ignored;
    f->ignored_count = count;
    count = peers_foreign(n, foreign);
    f->foreign = ids_of(m, foreign, count);
    for (uint32_t i = 0; i < n->config.nodes_count; i++) {
        f->listens_on_all |= n->config.nodes[i].id == n->config.id &&
                             address_is_wildcard(n->config.nodes[i].host);
    }
}

static void disk_fill(struct node *n, struct diag *f)
{
    const struct condition condition = condition_get(n);
    struct store_stats store;
    struct upkeep_stats upkeep;

    n->store->ops->stats(n->store, &store);
    upkeep_stats_get(n->upkeep, &upkeep);
    f->log_bytes = store.log_bytes;
    f->log_quota_bytes = store.log_bytes_max;
    f->state_bytes = store.state_bytes;
    f->state_quota_bytes = store.state_bytes_max;
    f->is_full = condition.is_full || store.state_full;
    f->is_hung = condition.is_hung;
    f->scrub_bytes_per_s = n->config.scrub_bytes_per_s;
    f->scrub_rounds = upkeep.scrub_rounds;
    f->damages = n->damages_found;
    f->repairs = store_rebuild_get(n->store).repairs;
    f->rebuild_lacks_space = rebuild_lacks_space(n);
    f->differing = hash_check_disputed(n);
    replica_save_diag(n, f);
}

static void auth_fill(struct builder *m, struct diag *f)
{
    struct env *env = m->node->env;
    struct env_tls tls;

    f->auth = m->node->config.auth;
    if (env->ops->tls != NULL && env->ops->tls(env, &tls)) {
        f->tls_cluster = text_of(m, kv_bytes_str(tls.own.cluster));
        f->cert_until_at_ms = tls.own.until_ms;
        f->authority_until_at_ms = tls.authority_until_ms;
        f->public_until_at_ms = tls.public_until_ms;
        f->cert_warn_ms = tls.warnings.own_ms;
        f->authority_warn_ms = tls.warnings.authority_ms;
        f->public_warn_ms = tls.warnings.public_ms;
        f->is_intermediate_first = tls.warnings.is_intermediate_first;
        f->is_tls_rejected = tls.is_stale;
    }
}

static void expiry_fill(struct builder *m, struct diag *f)
{
    struct diag_credential credentials[DIAG_CREDENTIALS_MAX], *copy;
    uint32_t count = auth_credentials_list(m->node, credentials);
    struct diag_resource *resources =
        builder_alloc(m, DIAG_RESOURCES_MAX, sizeof *resources);

    copy = builder_alloc(m, count, sizeof *copy);
    if (copy == NULL || resources == NULL) {
        return;
    }
    f->credentials = memcpy(copy, credentials, count * sizeof *copy);
    f->credentials_count = count;
    f->resources = resources;
    f->resources_count = resources_list(m->node, resources);
}

static void slow_fill(struct builder *m, struct diag *f)
{
    struct stages_slow slowest[STAGES_SLOWEST];
    uint32_t count = stages_slowest(m->node, slowest);
    struct diag_slow *slow = builder_alloc(m, count, sizeof *slow);

    for (uint32_t i = 0; slow != NULL && i < count; i++) {
        slow[i] =
            (struct diag_slow){.ago_ms = m->node->now_ms - slowest[i].end_ms,
                               .method = rpc_method_name(slowest[i].method),
                               .group = slowest[i].group,
                               .trace = text_of(m, kv_bytes_str(slowest[i].trace_id))};
        for (uint32_t stage = 0; stage < TRACE_STAGES; stage++) {
            slow[i].us[stage] = slowest[i].us[stage];
        }
    }
    f->slow = slow;
    f->slow_count = count;
}

static void own_fill(struct builder *m, struct diag *f)
{
    struct node *n = m->node;
    struct conns_stats conns;

    conns_stats_get(n->conns, &conns);
    *f = (struct diag){.id = n->config.id,
                       .version = KV_VERSION_STRING,
                       .level = n->map.level,
                       .level_max = n->config.level_max,
                       .epoch = n->map.epoch,
                       .uptime_ms = n->now_ms - n->start_ms,
                       .waiting = serving_text(n),
                       .bootstraps_alone = standalone_would_bootstrap(&n->config),
                       .refuses_scripts = n->config.disable_scripts,
                       .is_stopping = n->phase == NODE_STOPPING,
                       .wants_to_lead = n->config.wants_to_lead,
                       .colocates_leaders = colocation_is_on(n),
                       .is_saturated = colocation_is_saturated(n),
                       .wall_at_ms = n->env->ops->wall_ms(n->env),
                       .connections = conns.open,
                       .connections_max = n->config.max_connections,
                       .memory_limit_bytes = n->config.memory_limit_bytes,
                       .memory_budget_bytes = n->config.memory_bytes_max};
    if (n->env->ops->machine != NULL) {
        n->env->ops->machine(n->env, f);
    }
    disk_fill(n, f);
    auth_fill(m, f);
    expiry_fill(m, f);
    stages_diag(n, f);
    slow_fill(m, f);
    membership_fill(m, f);
    peers_fill(m, f);
    replicas_fill(m, f);
}

/* ---- the cluster map ---- */

static void address_fill(const struct node_address *a, struct diag_node *out)
{
    out->host = a->host;
    out->client_port = a->client_port;
    out->http_port = a->http_port;
}

/* Lists the first `count` nodes of the map, ordered by id. This node is always
 * included, even if it has no map yet or was removed from it. */
static void nodes_fill(struct builder *m, uint32_t count, struct diag_report *r)
{
    const struct node *n = m->node;
    const struct node_address *own = node_address_find(n, n->config.id);
    struct diag_node *self;

    r->nodes =
        builder_alloc(m, (n->map_known ? count : n->nodes_end) + 1, sizeof *r->nodes);
    if (r->nodes == NULL) {
        return;
    }
    for (; r->nodes_count < count; r->nodes_count++) {
        const struct map_node *node = &n->map.nodes[r->nodes_count];

        r->nodes[r->nodes_count] = (struct diag_node){.id = node->id,
                                                      .host = node->host,
                                                      .zone = node->zone,
                                                      .client_port = node->client_port,
                                                      .http_port = node->http_port,
                                                      .state = node->state,
                                                      .is_reader = node->is_reader,
                                                      .is_drained = node->is_drained};
    }
    if (diag_node_find(r, n->config.id) != NULL) {
        return;
    }
    self = diag_node_insert(r, n->config.id);
    self->zone = n->config.zone;
    if (own != NULL) {
        address_fill(own, self);
    }
}

/* Adds the peers that a node without a map knows, by which kvctl finds the cluster. */
static void contacts_fill(struct builder *m, struct diag_report *r)
{
    const struct node *n = m->node;

    for (uint32_t i = 0; i < n->nodes_end && !m->has_failed; i++) {
        const struct node_address *a = &n->nodes[i];

        if (a->id != 0 && a->id != n->config.id && a->client_port != 0) {
            address_fill(a, diag_node_insert(r, a->id));
        }
    }
}

static void groups_fill(struct builder *m, struct diag_report *r)
{
    const struct map *map = &m->node->map;
    struct diag_group *groups = builder_alloc(m, map->groups_count + 1, sizeof *groups);
    uint16_t slots[KV_GROUPS_MAX] = {0};

    if (groups == NULL) {
        return;
    }
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (map->slots[slot] < KV_GROUPS_MAX) {
            slots[map->slots[slot]]++;
        }
    }
    r->groups = groups;
    r->groups_count = 1; /* meta */
    for (uint32_t i = 0; i < map->groups_count; i++) {
        const struct map_group *g = &map->groups[i];
        uint32_t nodes[KV_REPLICAS_MAX];

        for (uint32_t k = 0; k < g->replicas_count; k++) {
            nodes[k] = g->replicas[k].node;
        }
        if (g->id != NODE_META_GROUP) {
            groups[r->groups_count++] =
                (struct diag_group){.id = g->id,
                                    .slots = slots[g->id],
                                    .wanted = ids_of(m, nodes, g->replicas_count)};
        }
    }
}

static void moves_fill(struct builder *m, struct diag_report *r)
{
    const struct node *n = m->node;
    struct diag_move *moves = builder_alloc(m, n->map.groups_count + 1, sizeof *moves);
    group_id group = 0;
    struct move move;

    while (moves != NULL && moves_next(n, &group, &move)) {
        const struct rpc_move *status = &move.told;

        moves[r->moves_count++] =
            (struct diag_move){.group = status->group,
                               .state = moves_state_word(move.state),
                               .why = text_of(m, status->why),
                               .age_ms = status->age_ms,
                               .bytes = status->bytes,
                               .copied = status->copied,
                               .from = ids_of(m, status->from, status->from_count),
                               .to = ids_of(m, status->to, status->to_count)};
    }
    r->moves = moves;
}

static void job_fill(struct builder *m, struct diag_report *r)
{
    const struct map *map = &m->node->map;
    struct reshard_status status;
    struct diag_target *targets;
    struct diag_job *job;

    if (reshard_status_get(m->node, &status) != 0) {
        m->has_failed = true;
    }
    if (!status.has_job) {
        return;
    }
    r->jobs = job = builder_alloc(m, 1, sizeof *job);
    r->targets = targets = builder_alloc(m, map->groups_count, sizeof *targets);
    if (job == NULL || targets == NULL) {
        return;
    }
    *job = (struct diag_job){.state = text_of(m, status.job.state),
                             .why = text_of(m, status.job.why),
                             .moves_left = status.job.moves_left,
                             .slots_left = status.job.slots_left,
                             .bytes_left = status.job.bytes_left,
                             .from = status.job.from,
                             .to = status.job.to,
                             .bytes = status.job.bytes,
                             .copied = status.job.copied,
                             .age_ms = status.job.age_ms,
                             .is_canceled = status.job.canceled != 0};
    r->jobs_count = 1;
    for (uint32_t i = 0; i < map->groups_count; i++) {
        const struct map_group *g = &map->groups[i];

        targets[r->targets_count++] =
            (struct diag_target){g->id, status.target_slots[g->id], g->state};
    }
}

/* Returns the earliest creation time of the local groups, or 0 if it is unknown. */
static uint64_t created_at_ms(const struct node *n)
{
    uint64_t first_ms = UINT64_MAX;
    struct group_stats stats;

    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            group_stats_get(n->groups[id], &stats);
            if (stats.created_ms != 0) {
                first_ms = KV_MIN(first_ms, stats.created_ms);
            }
        }
    }
    return first_ms == UINT64_MAX ? 0 : first_ms;
}

static void notes_fill(struct builder *m, struct diag_report *out)
{
    const struct map *map = &m->node->map;
    struct diag_note *notes = arena_alloc(m->arena, MAP_NOTES_COUNT * sizeof *notes);
    uint64_t point_at_ms = recovery_point_at_ms(m->node);

    m->has_failed |= notes == NULL;
    out->keeps_notes = map->epoch != 0;
    out->is_restoring = map->closed != 0;
    out->notes = notes;
    for (enum map_note i = 0; notes != NULL && i < MAP_NOTES_COUNT; i++) {
        uint64_t at_ms = map->notes_ms[i];

        if (i == MAP_NOTE_BACKUP) { /* A recovery point counts as a backup. */
            at_ms = KV_MAX(at_ms, point_at_ms);
        }
        if (at_ms != 0) {
            notes[out->notes_count++] = (struct diag_note){map_note_name(i), at_ms};
        }
    }
    out->point_every_ms = recovery_point_every_ms(m->node);
    if (out->point_every_ms != 0) {
        out->point_at_ms = point_at_ms;
    }
}

int diag_own_report(struct node *n, bool with_map, struct arena *arena,
                    struct diag_report *out)
{
    struct builder m = {.node = n, .arena = arena};
    bool with_contacts = with_map && !n->map_known;
    struct diag_node *own;

    with_map = with_map && n->map_known && !serving_forbids(n, SERVING_CLIENTS);
    *out = (struct diag_report){
        .cluster = bootstrap_cluster_for_clients(n),
        .epoch = serving_forbids(n, SERVING_CLIENTS) ? 0 : n->map.epoch,
        .level = n->map.level,
        .asked = n->config.id,
        .awaits_admission = bootstrap_is_blank(n),
        .wall_at_ms = n->env->ops->wall_ms(n->env),
        .created_at_ms = created_at_ms(n)};
    nodes_fill(&m, with_map ? n->map.nodes_count : 0, out);
    if (with_contacts) {
        contacts_fill(&m, out);
    }
    if (m.has_failed) {
        return KV_ENOMEM;
    }
    own = diag_node_find(out, n->config.id);
    own->answer = DIAG_RECEIVED;
    own_fill(&m, &own->diag);
    if (with_map) {
        groups_fill(&m, out);
        moves_fill(&m, out);
        job_fill(&m, out);
        notes_fill(&m, out);
    }
    return m.has_failed ? KV_ENOMEM : 0;
}

int diag_links_report(struct node *n, struct arena *arena, struct diag_report *out)
{
    struct builder m = {.node = n, .arena = arena};
    struct diag_node *own;

    *out = (struct diag_report){.asked = n->config.id};
    nodes_fill(&m, n->map.nodes_count, out);
    own = diag_node_find(out, n->config.id);
    if (own != NULL) {
        own->answer = DIAG_RECEIVED;
        peers_fill(&m, &own->diag);
    }
    return m.has_failed ? KV_ENOMEM : 0;
}
