/* client/kvctl/coord/job_rule.h - the keys of a queue, and what is decided from them.
 *
 *   {NAME}q/ID     a job. ID is the 18 digits of a numbered key; other keys are no jobs
 *   {NAME}s/ID+1   when `queue push` added it, ms since 1970
 *   {NAME}t/ID     "TRIES NONCE". The try with this nonce may end the job, and no other
 *   {NAME}w/ID     "work" or "later", with a time to live: the lease, or the back-off
 *   {NAME}d/ID     a job whose tries are used up
 *   {NAME}l/GROUP  the nonce of the group's follower, with a time to live
 *   {NAME}o/GROUP  the last ID that the group has done
 *
 * Threads:  any; pure.
 */
#ifndef KV_CLIENT_KVCTL_COORD_JOB_RULE_H
#define KV_CLIENT_KVCTL_COORD_JOB_RULE_H

#include <stdbool.h>
#include <stdint.h>

#include "client/kv.h"

enum {
    JOB_ID_DIGITS = 18,
    JOB_ID_BYTES = JOB_ID_DIGITS + 2, /* With job_id_behind()'s digit, and a NUL. */
    JOB_NAME_BYTES_MAX = 200,         /* Of a queue, and of a group. */
    JOB_KEY_BYTES = 2 * JOB_NAME_BYTES_MAX + 5,
    JOB_BACKOFF_MS_MAX = 3600 * 1000, /* Doubling stops there. */
};

/* 1 to JOB_NAME_BYTES_MAX bytes, and no braces. */
bool job_name_is_valid(const char *name);

/* Makes "{NAME}K/REST" in `room`. */
struct kv_view job_key(const char *name, char kind, const char *rest,
                       char room[JOB_KEY_BYTES]);

/* Reads the ID that stands behind the first `skip` bytes. False: there is none. */
bool job_id_read(struct kv_view key, size_t skip, char out[JOB_ID_BYTES]);

/* A text that sorts behind this ID and before all higher ones. */
void job_id_behind(const char *id, char out[JOB_ID_BYTES]);

/* The ID of what the same transaction has added next. */
void job_id_next(const char *id, char out[JOB_ID_BYTES]);

/* The decimal number that a value begins with; 0: none, or one of over 18 digits. */
uint64_t job_number_read(struct kv_view value);

/* How long a job waits behind its try number `tries`, from 1: `first_ms`, doubled with
 * each try, and by `chance` up to a quarter less. At least 1. */
uint32_t job_backoff_ms(uint32_t first_ms, uint64_t tries, uint32_t chance);

#endif
