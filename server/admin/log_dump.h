/* server/admin/log_dump.h - kvd --dump-log: prints a group's Raft log from the data
 * directory of a stopped node. docs/data-directory.md describes the output.
 *
 * Threads: the main thread. */
#ifndef KV_SERVER_ADMIN_LOG_DUMP_H
#define KV_SERVER_ADMIN_LOG_DUMP_H

#include <stdio.h>

#include "storage/store.h"

enum log_dump_result {
    LOG_DUMP_DONE,    /* Also if the reader of a pipe has left. */
    LOG_DUMP_PARTIAL, /* Some entries are damaged, or of an unknown kind. */
    LOG_DUMP_NO_GROUP,
    LOG_DUMP_FAILED,
};

/* Prints the log to `to`, and for any result but LOG_DUMP_DONE one line to
 * standard error. It changes no file. SIGPIPE must be ignored. */
enum log_dump_result log_dump(const char *dir, group_id group, FILE *to);

#endif
