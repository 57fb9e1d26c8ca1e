/* server/recovery/replica_dump.h - writes a replica's keys into files for kvctl import.
 *
 * The keys are those after the last entry of the log, because a replica may not know
 * which entries were committed. A second state machine applies the entries behind the
 * checkpoint in memory, so the store does not change.
 *
 * Another group decides a transaction that is still prepared at that point. The keys
 * that its `then` and `else` lists would write therefore go into two further files.
 *
 * A file's name contains the hash of the log. An existing one thus has the same keys,
 * and is kept. A file without keys is not created.
 *
 * Threads:  the store's loop thread, except for replica_dump_write(). */
#ifndef KV_SERVER_RECOVERY_REPLICA_DUMP_H
#define KV_SERVER_RECOVERY_REPLICA_DUMP_H

#include "storage/store.h"

enum {
    REPLICA_DUMP_TEXT_BYTES = 96,
};

struct replica_dump;

struct replica_dump_options {
    struct store *store;
    uint32_t node;
    group_id group;
    /* As for state_open(). Changes behind the checkpoint may take four times this. */
    size_t delta_bytes_max;
};

/* Returns 0, KV_ENOMEM, or an error of the store. */
KV_MUST_CHECK int replica_dump_new(const struct replica_dump_options *o,
                                   struct replica_dump **out);
void replica_dump_free(struct replica_dump *d);

/* Does a bounded amount of reading. Returns KV_EAGAIN if replica_dump_write() and
 * another step must follow, or 0 when all files are durable. Otherwise no partial file
 * remains, and it returns KV_EBUSY if the replica has changed in the store, KV_ENOMEM,
 * or an error of the store or of apply_entry(). */
KV_MUST_CHECK int replica_dump_step(struct replica_dump *d);
/* Writes what the step has produced, and fetches the pages for the next one. It blocks,
 * and may run on the checkpoint thread. */
void replica_dump_write(struct replica_dump *d);

/* Returns the number of files that are durable. */
uint32_t replica_dump_files_count(const struct replica_dump *d);
/* Returns the name of such a file, as in store_discarded. */
const char *replica_dump_file(const struct replica_dump *d, uint32_t at);
/* Describes the error of the last step. */
const char *replica_dump_error(const struct replica_dump *d);

/* Does all steps, for a stopped node. Returns 0, or an error and its description. */
KV_MUST_CHECK int replica_dump_run(struct store *s, uint32_t node, group_id group,
                                   char out_text[REPLICA_DUMP_TEXT_BYTES]);

#endif
