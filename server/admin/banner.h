/* server/admin/banner.h - what kvd says when it starts, waits and is ready.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_ADMIN_BANNER_H
#define KV_SERVER_ADMIN_BANNER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "server/admin/readiness.h"
#include "server/config/config.h"
#include "server/node.h"

/* What a node has to show for itself. */
struct banner_state {
    bool ready;      /* As in /readyz. */
    uint32_t nodes;  /* Of the cluster; 0 while the map is not known. */
    uint32_t groups; /* Data groups of the cluster, by the map or the settings. */
    uint32_t hosted; /* Of them with a replica here. */
    uint32_t led;    /* Of them led here. */
    char awaited[READINESS_TEXT_BYTES]; /* What it waits for, unless it is ready. */
};

void banner_state_get(const struct node *n, struct banner_state *out);

/* Writes the block that is printed at start: version, addresses, data, cluster, status.
 * Returns the number of bytes, at most size - 1. */
size_t banner_start(const struct config *c, const struct node *n, char *out,
                    size_t size);

/* Writes one log line on how the node stands now: ready, or what it waits for. */
void banner_status(const struct node *n, const struct banner_state *s, char *out,
                   size_t size);

#endif
