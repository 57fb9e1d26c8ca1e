/* rpc/admin/diagnostics_find.c - looking into a report. */
#include "rpc/admin/diagnostics.h"

struct facts_node *facts_node_find(const struct facts_report *r, uint64_t id)
{
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        if (r->nodes[i].id == id) {
            return &r->nodes[i];
        }
    }
    return NULL;
}

const struct facts_replica *facts_replica_find(const struct facts *f, uint64_t group)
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

const struct facts_peer *facts_peer_find(const struct facts *f, uint64_t id)
{
    for (uint32_t i = 0; i < f->peers_count; i++) {
        if (f->peers[i].id == id) {
            return &f->peers[i];
        }
    }
    return NULL;
}

bool facts_ids_have(struct facts_ids ids, uint64_t id)
{
    for (uint32_t i = 0; i < ids.count; i++) {
        if (ids.ids[i] == id) {
            return true;
        }
    }
    return false;
}

uint64_t facts_note_at_ms(const struct facts_report *r, const char *name)
{
    for (uint32_t i = 0; i < r->notes_count; i++) {
        if (r->notes[i].name != NULL && strcmp(r->notes[i].name, name) == 0) {
            return r->notes[i].at_ms;
        }
    }
    return 0;
}

uint64_t facts_quantile_us(const struct facts_times *now,
                           const struct facts_times *before, uint32_t permille)
{
    double counts[FACTS_BUCKETS], rank = 0;

    KV_ASSERT(permille <= 1000);
    for (uint32_t i = 0; i < FACTS_BUCKETS; i++) {
        uint64_t old = before != NULL ? before->buckets[i] : 0;

        counts[i] = (double)(now->buckets[i] - KV_MIN(old, now->buckets[i]));
        rank += counts[i];
    }
    if (rank == 0) {
        return 0;
    }
    rank = rank * permille / 1000;
    for (uint32_t i = 0; i + 1 < FACTS_BUCKETS; i++) {
        uint64_t low = i > 0 ? facts_bucket_us[i - 1] : 0;

        if (counts[i] > 0 && rank <= counts[i]) {
            double width = (double)(facts_bucket_us[i] - low);

            return KV_MAX(low + (uint64_t)(width * rank / counts[i]), 1);
        }
        rank -= counts[i];
    }
    return facts_bucket_us[FACTS_BUCKETS - 2];
}
