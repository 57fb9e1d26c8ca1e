/* tests/lib/log_v1_writer.h - makes data directories of kvd 0.1.0, as input for tests
 * of their migration.
 *
 * Threads: one. */
#ifndef KV_TESTS_LIB_LOG_V1_WRITER_H
#define KV_TESTS_LIB_LOG_V1_WRITER_H

#include "storage/store.h"

/* Closes the store, and replaces its log by one of format 1. Returns 0, KV_ENOSPACE,
 * KV_ENOMEM or KV_EIO. */
KV_MUST_CHECK int store_close_as_v1(struct store *s);

#endif
