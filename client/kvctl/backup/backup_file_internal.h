/* client/kvctl/backup/backup_file_internal.h - what the writer and the reader of the
 * backup format share.
 *
 * Threads:  any. */
#ifndef KV_CLIENT_KVCTL_BACKUP_BACKUP_FILE_INTERNAL_H
#define KV_CLIENT_KVCTL_BACKUP_BACKUP_FILE_INTERNAL_H

#include "client/kvctl/backup/backup_file.h"

#define FIRST_BYTES   "{\"kvd\":\"backup\""
#define CHANGES_BYTES "{\"kvd\":\"changes\""
#define POINT_BYTES   "{\"point\""

/* Counts a line and returns its `is_later`. */
bool backup_tally_line(struct backup_tally *t, const struct backup_line *line);

#endif
