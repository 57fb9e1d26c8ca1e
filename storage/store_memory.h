/* storage/store_memory.h - reports the memory of the log, of LMDB and of their indexes.
 *
 * Threads:  loop thread, while the disk threads work. */
#ifndef KV_STORAGE_STORE_MEMORY_H
#define KV_STORAGE_STORE_MEMORY_H

#include "common/util/memory_usage.h"
#include "storage/store.h"

/* Implements store_ops.memory_add. It never waits for I/O, so it leaves out the buffers
 * of the jobs that are running. */
void store_memory_add(struct store *s, struct memory_usage *u);

#endif
