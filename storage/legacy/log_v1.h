/* storage/legacy/log_v1.h - log format 1 (kvd 0.1.0): migrated at the first start.
 *
 * The log is a sequence of segment files, NUMBER.log. A segment's first sector holds
 * the magic, u64 number, u64 nonce and a u32 CRC32C of those. Frames (storage/frame.h)
 * follow, each padded to whole sectors. The remaining, unwritten sectors hold a pattern
 * derived from the nonce and their offset; a frame that contains such a sector was torn
 * by a crash. A segment's first frame has the heads of all groups and the identity.
 *
 * Threads: the thread that opens the store. */
#ifndef KV_STORAGE_LEGACY_LOG_V1_H
#define KV_STORAGE_LEGACY_LOG_V1_H

#include "storage/disklog.h"

/* Test whether `name` is a segment's name, and whether the directory has a segment. */
bool log_v1_is(const char *name);
bool log_v1_any(int log_fd);

/* Copies all segments, if any, into the empty `rows` and commits *boundary with them.
 * The segments are not modified. *out_reason may be set to a static string on failure.
 * Returns 0, KV_EDAMAGED, KV_EFORMAT, KV_ENOSPACE, KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int log_v1_migrate(int log_fd, struct log_rows *rows,
                                 struct log_boundary *boundary,
                                 const char **out_reason);

/* Returns true if kvd 0.1.0 has run on the segments since a migration or downgrade,
 * which is possible if a crash left both formats. `ix` indexes the current format. */
bool log_v1_is_newer(int log_fd, struct log_index *ix);

/* Deletes the segments in the data directory `dir_fd`. Call it only after the migrated
 * log is known to belong to this node. Returns 0 or KV_EIO. */
KV_MUST_CHECK int log_v1_delete(int dir_fd);

#endif
