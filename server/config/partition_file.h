/* server/config/partition_file.h - parses the file of --partition-file.
 *
 * Each line is a cut, such as "1 2 | 3 4 5": nodes on different sides of a bar discard
 * each other's traffic. # begins a comment.
 *
 * Threads:  any. */
#ifndef KV_SERVER_CONFIG_PARTITION_FILE_H
#define KV_SERVER_CONFIG_PARTITION_FILE_H

#include "server/node.h"

enum {
    PARTITION_FILE_BYTES_MAX = 32 * 1024,
};

/* Finds the nodes that the file separates from `self`. Returns false if the file is
 * invalid. */
KV_MUST_CHECK bool partition_file_parse(struct kv_bytes file, uint32_t self,
                                        struct node_partition *out);

#endif
