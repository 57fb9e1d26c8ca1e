/* server/admin/resources.c - measures the resources that use consumes. */
#include "server/admin/resources.h"

#include "server/auth/auth.h"
#include "server/recovery/rescue.h"
#include "server/recovery/rollback_detect.h"
#include "server/config/config_keys.h"
#include "server/lock/lock_memory.h"

enum {
    /* An operator may choose large node ids, and replica ids start above them. So the
     * share that is used says nothing, and these thresholds are absolute. */
    NODE_IDS_WARN = 1000,
    REPLICA_IDS_WARN = 16 * RESCUE_STEP,
};

/* Warns when less than a fifth is left. */
static struct diag_resource share_of(const char *name, uint64_t used, uint64_t limit)
{
    return (struct diag_resource){name, limit - KV_MIN(used, limit), (limit + 4) / 5};
}

/* Only removed groups count as used, so that a cluster with many groups gets no
 * permanent warning. */
static struct diag_resource group_ids_of(const struct map *m)
{
    uint32_t last = map_last_group(m), present = 0;

    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].id != MAP_GROUP_META) {
            present++;
        }
    }
    return share_of("group_ids", last - present, KV_GROUPS_MAX - 1 - present);
}

/* last_node is set only by the first change of the nodes. */
static struct diag_resource node_ids_of(const struct map *m)
{
    uint32_t last = m->last_node;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        last = KV_MAX(last, m->nodes[i].id);
    }
    last = KV_MIN(last, (uint32_t)CONFIG_NODE_ID_MAX);
    return (struct diag_resource){"node_ids", CONFIG_NODE_ID_MAX - last, NODE_IDS_WARN};
}

/* The fullest of the groups that the node leads. */
static struct diag_resource lock_bytes_of(const struct node *n)
{
    size_t most = 0;

    for (group_id id = 0; id < n->groups_end; id++) {
        if (n->groups[id] != NULL) {
            most = KV_MAX(most, lock_memory_bytes(n->groups[id]));
        }
    }
    return share_of("lock_bytes", most, lock_memory_share_bytes(n));
}

uint32_t resources_list(const struct node *n,
                        struct diag_resource out[DIAG_RESOURCES_MAX])
{
    const struct map *m = &n->map;
    struct auth_stats auth;
    uint32_t count = 0;

    out[count++] = share_of("starts", n->boot_nonce >> ROLLBACK_START_SHIFT,
                            UINT64_MAX >> ROLLBACK_START_SHIFT);
    if (n->map_known) {
        out[count++] = group_ids_of(m);
        out[count++] = node_ids_of(m);
        out[count++] = (struct diag_resource){"replica_ids", UINT32_MAX - m->next,
                                              REPLICA_IDS_WARN};
        out[count++] = lock_bytes_of(n);
    }
    if (n->config.auth != RPC_AUTH_OFF) {
        auth_stats_get(n, &auth);
        out[count++] = share_of("users", auth.users, USERS_MAX);
        out[count++] = share_of("user_bytes", auth.users_bytes, USERS_BYTES_MAX);
    }
    return count;
}
