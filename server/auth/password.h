/* server/auth/password.h - verification of user-chosen passwords, with a slow hash.
 *
 *   address throttled? ──► result cached? ──► queue a job for the hash thread
 *
 * Throttling comes first, because otherwise a password that is in use could be guessed
 * at the speed of the cache. Concurrent logins with the same user and password share
 * one job.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_AUTH_PASSWORD_H
#define KV_SERVER_AUTH_PASSWORD_H

#include "common/base/duration.h"
#include "server/node.h"

enum {
    /* Wrong passwords per minute from one address (for IPv6, from one /64). */
    PASSWORD_WRONG_OF_USER_MAX = 10,
    PASSWORD_WRONG_MAX = 60,
    PASSWORD_MINUTE_MS = MS_PER_MINUTE,
    /* Queued hash jobs. */
    PASSWORD_JOBS_MAX = 64,
    PASSWORD_JOBS_OF_ADDRESS_MAX = 4,
};

enum password_verdict {
    PASSWORD_RIGHT,
    PASSWORD_WRONG,
    PASSWORD_TOO_OFTEN,
    PASSWORD_BUSY,
    PASSWORD_LATER, /* Call again after passwords_on_job(). */
};

struct password_attempt {
    const char *address;
    struct kv_bytes user, password;
    const struct user *row; /* Zeroed for a user who does not exist. */
};

struct passwords;

/* 0 or KV_ENOMEM. */
KV_MUST_CHECK int passwords_new(struct node *n, struct passwords **out);
void passwords_free(struct passwords *ps);

/* For PASSWORD_RIGHT, *out_index is the index of the matching secret in the row. The
 * caller must check whether that secret has expired. */
enum password_verdict password_check(struct passwords *ps,
                                     const struct password_attempt *t,
                                     uint32_t *out_index);
void passwords_on_job(struct passwords *ps, struct disk_job *job);

#endif
