/* server/admin/overview.c - encodes diagnostics and health findings as JSON. */
#include "server/admin/overview.h"

#include "rpc/map.h"
#include "server/tojson.h"

/* ---- nodes ---- */

static json_t *stages_json(const struct diag_stages *s)
{
    return json_pack("{so so}", "count", tojson_uint(s->count), "us",
                     tojson_uint64s(s->us, DIAG_STAGES));
}

static json_t *slow_json(const struct diag_slow *s)
{
    json_t *o = json_object();

    tojson_set(&o, "ago_ms", tojson_uint(s->ago_ms));
    tojson_set(&o, "method", tojson_text(s->method));
    tojson_set(&o, "group", tojson_uint(s->group));
    tojson_set(&o, "us", tojson_uint64s(s->us, DIAG_STAGES));
    tojson_set(&o, "trace", tojson_text(s->trace));
    return o;
}

static json_t *diag_json(const struct diag *f)
{
    json_t *o = json_object(), *hears = json_array(), *slow = json_array();

    for (uint32_t i = 0; i < f->peers_count; i++) {
        if (diag_peer_is_up(&f->peers[i])) {
            tojson_append(&hears, tojson_uint(f->peers[i].id));
        }
    }
    for (uint32_t i = 0; i < f->slow_count; i++) {
        tojson_append(&slow, slow_json(&f->slow[i]));
    }
    tojson_set(&o, "version", tojson_text(f->version));
    tojson_set(&o, "uptime_ms", tojson_uint(f->uptime_ms));
    tojson_set(&o, "hears", hears);
    tojson_set(&o, "fs", tojson_text(f->fs));
    tojson_set(&o, "disk_bytes", tojson_uint(f->disk_bytes));
    tojson_set(&o, "disk_free_bytes", tojson_uint(f->disk_free_bytes));
    tojson_set(&o, "log_bytes", tojson_uint(f->log_bytes));
    tojson_set(&o, "state_bytes", tojson_uint(f->state_bytes));
    tojson_set(&o, "full", json_boolean(f->is_full));
    tojson_set(&o, "sync_p99_us", tojson_uint(f->sync_p99_us));
    tojson_set(&o, "memory_bytes", tojson_uint(f->memory_bytes));
    tojson_set(&o, "connections", tojson_uint(f->connections));
    tojson_set(&o, "reads", tojson_uint(f->reads));
    tojson_set(&o, "writes", tojson_uint(f->writes));
    tojson_set(&o, "gets", tojson_uint64s(f->gets.buckets, DIAG_BUCKETS));
    tojson_set(&o, "puts", tojson_uint64s(f->puts.buckets, DIAG_BUCKETS));
    tojson_set(&o, "stages",
               json_pack("{so so}", "read", stages_json(&f->read_stages), "write",
                         stages_json(&f->write_stages)));
    tojson_set(&o, "slow", slow);
    return o;
}

static bool is_heard(const struct diag_report *r, uint64_t id)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_peer *p = diag_peer_find(&r->nodes[i].diag, id);

        if (p != NULL && diag_peer_is_up(p)) {
            return true;
        }
    }
    return false;
}

static json_t *node_json(const struct diag_report *r, const struct diag_node *n,
                         struct reach_node reach)
{
    static const char *const states[MAP_STATES_COUNT] = {
        [MAP_HERE] = "here",
        [MAP_JOINING] = "joining",
        [MAP_LEAVING] = "leaving",
        [MAP_AWAY] = "away",
    };
    const char *state = n->state < MAP_STATES_COUNT ? states[n->state] : "";
    const char *answer = n->answer == DIAG_RECEIVED      ? "given"
                         : n->answer == DIAG_UNSUPPORTED ? "old"
                                                         : "none";
    json_t *o = json_object();
    char text[REACH_TEXT_BYTES];

    tojson_set(&o, "id", tojson_uint(n->id));
    tojson_set(&o, "host", tojson_text(n->host));
    tojson_set(&o, "client", tojson_uint(n->client_port));
    tojson_set(&o, "http", tojson_uint(n->http_port));
    tojson_set(&o, "zone", tojson_text(n->zone));
    tojson_set(&o, "state", tojson_text(state));
    tojson_set(&o, "reader", json_boolean(n->is_reader));
    if (n->is_drained) {
        tojson_set(&o, "drained", json_true());
    }
    tojson_set(&o, "heard", json_boolean(is_heard(r, n->id)));
    tojson_set(&o, "answer", tojson_text(answer));
    tojson_set(&o, "reach", tojson_text(reach_word(reach.state)));
    tojson_set(&o, "reach_text", tojson_text(reach_text(r, reach, text)));
    if (n->answer == DIAG_RECEIVED) {
        tojson_set(&o, "clock_ms", json_integer(n->clock_ms));
        tojson_set(&o, "facts", diag_json(&n->diag));
    }
    return o;
}

/* ---- groups ---- */

static json_t *group_json(const struct diag_report *r, const struct diag_group *g)
{
    const struct diag_replica *view = fault_tolerance_view(r, g->id);
    struct diag_ids voters = view != NULL ? view->voters : g->wanted;
    json_t *o = json_object(), *replicas = json_array();

    for (uint32_t i = 0; view != NULL && i < r->nodes_count; i++) {
        const struct diag_replica *one = diag_replica_find(&r->nodes[i].diag, g->id);

        if (one != NULL) {
            tojson_append(&replicas,
                          json_pack("{so so sb}", "node", tojson_uint(r->nodes[i].id),
                                    "behind",
                                    tojson_uint(fault_tolerance_behind(view, one)),
                                    "damaged", one->is_damaged));
        }
    }
    tojson_set(&o, "id", tojson_uint(g->id));
    tojson_set(&o, "slots", tojson_uint(g->slots));
    tojson_set(&o, "leader", tojson_uint(fault_tolerance_leader(r, g->id)));
    tojson_set(&o, "term", tojson_uint(view != NULL ? view->term : 0));
    tojson_set(&o, "bytes", tojson_uint(view != NULL ? view->bytes : 0));
    tojson_set(&o, "voters", tojson_uint32s(voters.ids, voters.count));
    tojson_set(&o, "replicas", replicas);
    return o;
}

static json_t *move_json(const struct diag_move *m)
{
    json_t *o = json_object();

    tojson_set(&o, "group", tojson_uint(m->group));
    tojson_set(&o, "state", tojson_text(m->state));
    tojson_set(&o, "why", tojson_text(m->why));
    tojson_set(&o, "from", tojson_uint32s(m->from.ids, m->from.count));
    tojson_set(&o, "to", tojson_uint32s(m->to.ids, m->to.count));
    tojson_set(&o, "bytes", tojson_uint(m->bytes));
    tojson_set(&o, "copied", tojson_uint(m->copied));
    tojson_set(&o, "age_ms", tojson_uint(m->age_ms));
    return o;
}

/* ---- resharding ---- */

static json_t *target_json(const struct diag_target *t)
{
    const char *state = t->state == MAP_GROUP_JOINING   ? "joining"
                        : t->state == MAP_GROUP_LEAVING ? "leaving"
                                                        : "active";

    return json_pack("{so so ss}", "group", tojson_uint(t->group), "slots",
                     tojson_uint(t->slots), "state", state);
}

static json_t *job_json(const struct diag_report *r)
{
    const struct diag_job *job = r->jobs;
    json_t *o = json_object(), *targets = json_array();

    for (uint32_t i = 0; i < r->targets_count; i++) {
        tojson_append(&targets, target_json(&r->targets[i]));
    }
    tojson_set(&o, "state", tojson_text(job->state));
    tojson_set(&o, "why", tojson_text(job->why));
    tojson_set(&o, "canceled", json_boolean(job->is_canceled));
    tojson_set(&o, "moves_left", tojson_uint(job->moves_left));
    tojson_set(&o, "slots_left", tojson_uint(job->slots_left));
    tojson_set(&o, "bytes_left", tojson_uint(job->bytes_left));
    tojson_set(&o, "from", tojson_uint(job->from));
    tojson_set(&o, "to", tojson_uint(job->to));
    tojson_set(&o, "bytes", tojson_uint(job->bytes));
    tojson_set(&o, "copied", tojson_uint(job->copied));
    tojson_set(&o, "age_ms", tojson_uint(job->age_ms));
    tojson_set(&o, "targets", targets);
    return o;
}

/* ---- the document ---- */

static json_t *fault_tolerance_json(const struct health *a)
{
    json_t *o;

    if (!a->spare.is_known) {
        return json_null();
    }
    o = json_object();
    tojson_set(&o, "nodes", json_integer(a->spare.nodes));
    tojson_set(&o, "nodes_whole", json_integer(a->spare.nodes_whole));
    tojson_set(&o, "group", tojson_uint(a->spare.group));
    if (a->spare.has_zones) {
        tojson_set(&o, "zones", json_integer(a->spare.zones));
    }
    return o;
}

static json_t *finding_json(const struct health_finding *f)
{
    json_t *o = json_object();

    tojson_set(&o, "severity", tojson_text(health_severity_word(f->severity)));
    tojson_set(&o, "id", tojson_text(f->id));
    tojson_set(&o, "node", tojson_uint(f->node));
    tojson_set(&o, "what", tojson_text(f->what));
    tojson_set(&o, "command", tojson_text(f->command));
    return o;
}

void overview_write(const struct diag_report *r, const struct health *health,
                    struct buf *b)
{
    json_t *o = json_object(), *findings = json_array(), *nodes = json_array();
    json_t *groups = json_array(), *moves = json_array(), *notes = json_array();

    for (uint32_t i = 0; i < health->count; i++) {
        tojson_append(&findings, finding_json(&health->findings[i]));
    }
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        tojson_append(&nodes, node_json(r, &r->nodes[i],
                                        reach_of(&health->reach, r, &r->nodes[i])));
    }
    for (uint32_t i = 0; i < r->groups_count; i++) {
        tojson_append(&groups, group_json(r, &r->groups[i]));
    }
    for (uint32_t i = 0; i < r->moves_count; i++) {
        tojson_append(&moves, move_json(&r->moves[i]));
    }
    for (uint32_t i = 0; i < r->notes_count; i++) {
        tojson_append(&notes,
                      json_pack("{so so}", "name", tojson_text(r->notes[i].name),
                                "at_ms", tojson_uint(r->notes[i].at_ms)));
    }
    tojson_set(&o, "cluster", tojson_hex64(r->cluster));
    tojson_set(&o, "asked", tojson_uint(r->asked));
    tojson_set(&o, "at_ms", tojson_uint(r->wall_at_ms));
    tojson_set(&o, "epoch", tojson_uint(r->epoch));
    tojson_set(&o, "level", tojson_uint(r->level));
    tojson_set(&o, "restoring", json_boolean(r->is_restoring));
    tojson_set(&o, "worst", tojson_text(health_severity_word(health->worst)));
    tojson_set(&o, "verdict", tojson_text(health->verdict));
    tojson_set(&o, "down", tojson_uint(health->down));
    tojson_set(&o, "leaderless", tojson_uint(health->leaderless));
    tojson_set(&o, "spare", fault_tolerance_json(health));
    tojson_set(&o, "findings", findings);
    tojson_set(&o, "buckets_us", tojson_uint64s(diag_bucket_us, DIAG_BUCKETS - 1));
    tojson_set(&o, "nodes", nodes);
    tojson_set(&o, "groups", groups);
    tojson_set(&o, "moves", moves);
    if (r->jobs_count > 0) {
        tojson_set(&o, "job", job_json(r));
    }
    tojson_set(&o, "notes", notes);
    tojson_write(o, b);
}
