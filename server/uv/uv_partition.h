/* server/uv/uv_partition.h - polls the file of --partition-file.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_UV_UV_PARTITION_H
#define KV_SERVER_UV_UV_PARTITION_H

#include "server/node.h"

struct uv_env;

struct uv_partition {
    const char *path; /* Borrowed. NULL or "": there is no file to poll. */
    uint32_t self;
    struct node_partition applied;
    bool is_rejected; /* The file is unusable, and that was logged. */
};

/* Reads the file, and passes a change to the node. A missing file means no partition.
 * An unusable file changes nothing. */
void uv_partition_poll(struct uv_env *e);

#endif
