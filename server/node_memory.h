/* server/node_memory.h - reports the memory of a node by purpose.
 *
 * A module that can hold megabytes must be added here, or to its owner's report.
 * tests/e2e/545_memory_purposes.sh checks how much of the process is explained.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_NODE_MEMORY_H
#define KV_SERVER_NODE_MEMORY_H

#include "common/util/memory_usage.h"
#include "server/node.h"

/* Adds the node, its groups and its store, but nothing that belongs to its env. */
void node_memory_add(struct node *n, struct memory_usage *u);

#endif
