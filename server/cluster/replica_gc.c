/* server/cluster/replica_gc.c - closes unwanted replicas and frees their disk space. */
#include "server/cluster/replica_gc.h"

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/recovery/generation.h"
#include "server/cluster/reconcile.h"
#include "server/group/group.h"
#include "server/node_parts.h"

enum {
    REPLICA_GC_POLL_MS = 200,
};

struct replica_gc {
    bool any; /* An unwanted replica may still be open. */
    uint64_t poll_ms;
    /* Groups that were asked to compact their log. */
    uint64_t compacted[NODE_GROUP_WORDS];
    uint64_t deleting[NODE_GROUP_WORDS]; /* Closed; rows not yet deleted. */
    uint64_t clearing[NODE_GROUP_WORDS]; /* Those whose logs are deleted too. */
    bool is_dropping;
    struct disk_job job;
};

NODE_SERVICE_STATE(replica_gc);

void replica_gc_map_changed(struct node *n)
{
    n->replica_gc->any = true;
    n->replica_gc->poll_ms = n->now_ms;
}

static bool bit_get(const uint64_t *bits, group_id id)
{
    return (bits[id / 64] >> (id % 64) & 1) != 0;
}

static void bit_set(uint64_t *bits, group_id id, bool on)
{
    uint64_t bit = (uint64_t)1 << (id % 64);

    if (on) {
        bits[id / 64] |= bit;
    } else {
        bits[id / 64] &= ~bit;
    }
}

bool replica_gc_is_deleting(const struct node *n, group_id group)
{
    return bit_get(n->replica_gc->deleting, group);
}

/* The first call compacts the replica's log; later calls try to close it. */
static void replica_close(struct node *n, group_id id)
{
    struct replica_gc *u = n->replica_gc;

    if (!generation_release(n, id)) {
        return;
    }
    if (!bit_get(u->compacted, id)) {
        bit_set(u->compacted, id, true);
        node_group_touch(n, id);
        group_on_no_space(n->groups[id]);
        return;
    }
    if (node_group_leave(n, id)) {
        bit_set(u->compacted, id, false);
        bit_set(u->deleting, id, id != NODE_META_GROUP);
        node_log(n, LOG_INFO, "group=%u node=%u replica=closed", id, n->config.id);
    }
}

static void drop_next(struct node *n)
{
    struct replica_gc *u = n->replica_gc;
    uint32_t cursor = 0;
    group_id id;

    if (!u->is_dropping && node_bits_next(u->deleting, &cursor, &id)) {
        u->is_dropping = true;
        u->job = (struct disk_job){
            .kind = bit_get(u->clearing, id) ? DISK_CLEAR : DISK_DROP, .group = id};
        disk_submit(n->disk, &u->job);
    }
}

bool replica_gc_clear(struct node *n, group_id group)
{
    if (!node_group_leave(n, group)) {
        return false;
    }
    bit_set(n->replica_gc->deleting, group, true);
    bit_set(n->replica_gc->clearing, group, true);
    drop_next(n);
    return true;
}

/* A node that restarted with an older map would open the replica again. */
static bool is_retired(const struct node *n, group_id id)
{
    return map_group_is_retired(&n->map, id) &&
           cluster_map_stored_epoch(n) == n->map.epoch;
}

void replica_gc_tick(struct node *n)
{
    struct replica_gc *u = n->replica_gc;

    if (n->phase != NODE_RUNNING || !n->map_known || n->now_ms < u->poll_ms) {
        return;
    }
    u->poll_ms = n->now_ms + REPLICA_GC_POLL_MS;
    for (group_id id = 0; u->any && id < n->groups_end; id++) {
        if (node_group_is_unwanted(n, id) &&
            (reconcile_is_confirmed(n, id) || is_retired(n, id))) {
            replica_close(n, id);
        }
    }
    u->any = false;
    for (group_id id = 0; id < n->groups_end; id++) {
        u->any = u->any || node_group_is_unwanted(n, id);
    }
    drop_next(n);
}

uint64_t replica_gc_deadline_ms(const struct node *n)
{
    const struct replica_gc *u = n->replica_gc;
    uint32_t cursor = 0;
    group_id id;

    if (n->phase != NODE_RUNNING || !n->map_known) {
        return UINT64_MAX;
    }
    if (u->any || (!u->is_dropping && node_bits_next(u->deleting, &cursor, &id))) {
        return u->poll_ms;
    }
    return UINT64_MAX;
}

void replica_gc_on_job(struct node *n, struct disk_job *job)
{
    struct replica_gc *u = n->replica_gc;
    int rc;

    u->is_dropping = false;
    u->poll_ms = n->now_ms + REPLICA_GC_POLL_MS;
    if (job->result == KV_ENOSPACE) {
        return; /* Retried at the next poll. */
    }
    bit_set(u->deleting, job->group, false);
    bit_set(u->clearing, job->group, false);
    if (job->kind == DISK_CLEAR) {
        rc = job->result;
        if (rc == 0) {
            rc = node_group_open(n, job->group);
        }
        drop_next(n);
    } else {
        rc = node_groups_open(n, false); /* The map may have assigned it again. */
    }
    if (rc != 0) {
        node_halt(n, rc, "cannot open a group of the cluster map: %s", kv_err_text(rc));
    }
}
