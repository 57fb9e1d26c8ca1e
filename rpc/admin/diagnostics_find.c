/* rpc/admin/diagnostics_find.c - lookups and quantiles over a diagnostics report. */
#include "rpc/admin/diagnostics.h"

#include "rpc/map.h"

struct diag_node *diag_node_insert(struct diag_report *r, uint64_t id)
{
    uint32_t at = r->nodes_count++;

    for (; at > 0 && r->nodes[at - 1].id > id; at--) {
        r->nodes[at] = r->nodes[at - 1];
    }
    r->nodes[at] = (struct diag_node){.id = id};
    return &r->nodes[at];
}

struct diag_node *diag_node_find(const struct diag_report *r, uint64_t id)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].id == id) {
            return &r->nodes[i];
        }
    }
    return NULL;
}

const struct diag_replica *diag_replica_find(const struct diag *f, uint64_t group)
{
    uint32_t low = 0, high = f->replicas_count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (f->replicas[middle].group == group) {
            return &f->replicas[middle];
        }
        if (f->replicas[middle].group < group) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return NULL;
}

const struct diag_peer *diag_peer_find(const struct diag *f, uint64_t id)
{
    for (uint32_t i = 0; i < f->peers_count; i++) {
        if (f->peers[i].id == id) {
            return &f->peers[i];
        }
    }
    return NULL;
}

bool diag_link_is_impaired(const struct diag_node *a, const struct diag_node *b)
{
    const struct diag_peer *there = diag_peer_find(&a->diag, b->id);
    const struct diag_peer *back = diag_peer_find(&b->diag, a->id);

    return (there != NULL && there->is_impaired) || (back != NULL && back->is_impaired);
}

bool diag_node_is_impaired(const struct diag_report *r, const struct diag_node *n)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        const struct diag_peer *p = diag_peer_find(&r->nodes[i].diag, n->id);

        if (p != NULL && p->is_node_impaired) {
            return true;
        }
    }
    return n->diag.is_impaired;
}

const struct diag_target *diag_target_find(const struct diag_report *r, uint64_t group)
{
    for (uint32_t i = 0; i < r->targets_count; i++) {
        if (r->targets[i].group == group) {
            return &r->targets[i];
        }
    }
    return NULL;
}

bool diag_job_is_stuck(const struct diag_report *r)
{
    return r->jobs_count > 0 && r->jobs->state != NULL &&
           strcmp(r->jobs->state, "stuck") == 0;
}

bool diag_group_is_transient(const struct diag_report *r, const struct diag_group *g)
{
    const struct diag_target *t;

    if (g->slots != 0) {
        return false;
    }
    t = diag_target_find(r, g->id);
    return t != NULL && t->state != MAP_GROUP_ACTIVE && !diag_job_is_stuck(r);
}

bool diag_ids_have(struct diag_ids ids, uint64_t id)
{
    for (uint32_t i = 0; i < ids.count; i++) {
        if (ids.ids[i] == id) {
            return true;
        }
    }
    return false;
}

uint64_t diag_note_at_ms(const struct diag_report *r, const char *name)
{
    for (uint32_t i = 0; i < r->notes_count; i++) {
        if (r->notes[i].name != NULL && strcmp(r->notes[i].name, name) == 0) {
            return r->notes[i].at_ms;
        }
    }
    return 0;
}

uint64_t diag_quantile_us(const struct diag_times *now, const struct diag_times *before,
                          uint32_t permille)
{
    double counts[DIAG_BUCKETS], rank = 0;

    KV_ASSERT(permille <= 1000);
    for (uint32_t i = 0; i < DIAG_BUCKETS; i++) {
        uint64_t old = before != NULL ? before->buckets[i] : 0;

        counts[i] = (double)(now->buckets[i] - KV_MIN(old, now->buckets[i]));
        rank += counts[i];
    }
    if (rank == 0) {
        return 0;
    }
    rank = rank * permille / 1000;
    for (uint32_t i = 0; i + 1 < DIAG_BUCKETS; i++) {
        uint64_t low = i > 0 ? diag_bucket_us[i - 1] : 0;

        if (counts[i] > 0 && rank <= counts[i]) {
            double width = (double)(diag_bucket_us[i] - low);

            return KV_MAX(low + (uint64_t)(width * rank / counts[i]), 1);
        }
        rank -= counts[i];
    }
    return diag_bucket_us[DIAG_BUCKETS - 2];
}
