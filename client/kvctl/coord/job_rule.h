/* client/kvctl/coord/job_rule.h - key names, job IDs and retry backoff.
 *
 *   {NAME}q/ID     a job; ID is the 18-digit sequence number, other keys are ignored
 *   {NAME}s/ID+1   when `queue push` added the job, in ms since 1970
 *   {NAME}t/ID     "ATTEMPTS NONCE"; only the attempt with this nonce may complete it
 *   {NAME}w/ID     "work" (the lease) or "later" (the backoff), with a TTL
 *   {NAME}w/idle   a worker's announcement, with a short TTL; see queue_line.h
 *   {NAME}d/ID     a dead job, which has failed all its attempts
 *   {NAME}l/GROUP  the nonce of the consumer group's active follower, with a TTL
 *   {NAME}o/GROUP  the group's offset: the ID of the last completed job
 *
 * Threads:  any; pure. */
#ifndef KV_CLIENT_KVCTL_COORD_JOB_RULE_H
#define KV_CLIENT_KVCTL_COORD_JOB_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "client/kv.h"

enum {
    JOB_ID_DIGITS = 18,
    JOB_ID_BYTES = JOB_ID_DIGITS + 2, /* Plus job_id_after()'s digit and a NUL. */
    JOB_NAME_BYTES_MAX = 200,         /* For queues and consumer groups. */
    JOB_KEY_BYTES = 2 * JOB_NAME_BYTES_MAX + 5,
    JOB_BACKOFF_MS_MAX = 3600 * 1000,
};

/* A valid name has 1 to JOB_NAME_BYTES_MAX bytes and no braces. */
bool job_name_is_valid(const char *name);

/* Formats "{NAME}KIND/REST" in `out`. */
struct kv_view job_key(const char *name, char kind, const char *rest,
                       char out[JOB_KEY_BYTES]);

/* Parses the ID after the first `skip` bytes. Returns false if it is not a valid ID. */
bool job_id_read(struct kv_view key, size_t skip, char out[JOB_ID_BYTES]);

/* Writes a bound that sorts after `id` and before all higher IDs. */
void job_id_after(const char *id, char out[JOB_ID_BYTES]);

/* Writes the ID of the next key that the same transaction added. */
void job_id_next(const char *id, char out[JOB_ID_BYTES]);

/* Returns the decimal number at the start of `value`, or 0 if there is none or it has
 * more than 18 digits. */
uint64_t job_number_read(struct kv_view value);

/* Returns the delay after `attempt`, counted from 1: `first_ms`, doubled
 * for each further attempt, and reduced by up to a quarter by the random `jitter`. The
 * delay is at least 1. */
uint32_t job_backoff_ms(uint32_t first_ms, uint64_t attempt, uint32_t jitter);

#endif
