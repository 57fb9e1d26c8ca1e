/* server/apply/read_set.h - the rows from which the leader computed a COMMAND_RUN.
 *
 * The entry carries them in its prefix READS. A replica that finds other rows applies
 * none of the effects, so a stale row of the leader's store changes no other replica.
 * Rows that the leader took from unapplied entries are listed too: an entry that builds
 * on a skipped entry is skipped as well. Each read is, in little-endian order:
 *
 *   u8 row kind, u16 key bytes, key, u64 version
 *   u8 0, u8 row kind, u32 rows at most, u16 begin bytes, begin, u16 end bytes, end,
 *   u64 version
 *
 * The version of a row is a hash of its revision and expiry time, or 0 if the row is
 * missing or has expired by the entry's time. The version of a range is a hash of the
 * keys and revisions that apply_range() returns.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_APPLY_READ_SET_H
#define KV_SERVER_APPLY_READ_SET_H

#include "common/util/buf.h"
#include "server/apply/apply.h"

/* Returns the version of a row that exists. `until_ms` is as from ttl_until_shown(). */
uint64_t read_set_version(uint64_t rev, uint64_t until_ms, uint64_t time_ms);

/* Append one read. The range has been read with KV_SCAN_BYTES_MAX. */
void read_set_add_row(struct buf *b, uint8_t kind, struct kv_bytes key,
                      uint64_t version);
void read_set_add_range(struct buf *b, const struct apply_range *range);

bool read_set_is_valid(struct kv_bytes reads);

/* Repeats valid reads for the entry that is being applied. Returns 0, or an error as
 * apply_entry() does for rows. */
KV_MUST_CHECK int read_set_compare(struct apply *a, struct kv_bytes reads,
                                   bool *out_is_same);

#endif
