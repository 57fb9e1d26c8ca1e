/* client/kvctl/kv/history_group.h - reads one group's changes for `kvctl history`.
 *
 * Replicas retain different parts of the history: one may have been rebuilt from a
 * snapshot, and each deletes its own oldest changes. A reader stays with a replica
 * while that has the next change. Only if none has it, the reader skips to the oldest
 * change that any of them has, and records that the history is incomplete.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_KV_HISTORY_GROUP_H
#define KV_CLIENT_KVCTL_KV_HISTORY_GROUP_H

#include "client/kvctl/core/ctl.h"
#include "rpc/history_page.h"

/* What the readers of all groups share. */
struct history_scan {
    struct ctl *ctl;
    struct kv_view key;
    bool is_prefix;
    uint32_t page_bytes;
    uint64_t layout;
    /* Nodes that have not responded. They are asked again only if no other helps. */
    uint32_t silent[KV_NODES_MAX];
    uint32_t silent_count;
    /* How far back the changes so far reach, as in struct history_page. */
    bool is_complete;
    uint64_t since_ms;
    uint32_t unasked_node; /* A silent node that may reach further; 0: none. */
};

struct history_group {
    const struct kv_group *group;
    uint64_t end_rev; /* The last revision to read. 0: the replica's current one. */
    bool has_change;
    struct history_page_change change; /* A view into `page`. */

    uint32_t node; /* The replica to ask first. */
    bool needs_layout;
    struct history_position at;
    const struct kv_result *page;
    struct kv_bytes unread;
};

/* `group` is borrowed. */
void history_group_init(struct history_group *r, const struct kv_group *group,
                        uint64_t end_rev);
void history_group_close(struct history_group *r);

/* Advances r->change, or clears r->has_change at the end. Returns CTL_OK, or an exit
 * status after a message. */
int history_group_next(struct history_scan *scan, struct history_group *r);

#endif
