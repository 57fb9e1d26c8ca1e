/* tests/lib/log_damage.h - flips bits in the log of an open store.
 *
 * Threads: one. */
#ifndef KV_TESTS_LIB_LOG_DAMAGE_H
#define KV_TESTS_LIB_LOG_DAMAGE_H

#include "storage/store.h"

/* Flips a bit in the last byte of an entry's record, in the journal. */
void log_damage_entry(struct store *s, group_id group, raft_index index);

/* Flips a bit in the directory of the entry's commit, which no read needs. */
void log_damage_directory(struct store *s, group_id group, raft_index index);

/* Flips a bit of the newest commit, `offset` bytes into its frame. */
void log_damage_newest(struct store *s, uint64_t offset);

/* Flips a bit at a journal place, which may be in a sector's trailer. */
void log_damage_place(struct store *s, uint64_t place);

#endif
