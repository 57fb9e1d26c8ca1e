/* jepsen/remote/survey.h - verifies that an existing cluster can run a workload.
 *
 * Threads: one. These functions block. */
#ifndef KV_JEPSEN_REMOTE_SURVEY_H
#define KV_JEPSEN_REMOTE_SURVEY_H

#include "jepsen/remote/login.h"
#include "jepsen/observed.h"
#include "jepsen/workload/workload.h"

enum {
    SURVEY_ERROR_BYTES = 768,
};

struct survey {
    uint32_t nodes;   /* In the cluster map. */
    uint32_t level;   /* The lowest feature level that an endpoint reports. */
    uint32_t groups;  /* That own slots. */
    uint32_t partial; /* The id of an endpoint that lacks one of those groups, or 0. */
};

/* Returns a blocking client for some of login_hosts(), or NULL without memory. */
struct kv_client *survey_client_new(struct login *login, const char *hosts);

/* Asks every endpoint for its status, and fills in the nodes of `observed`. Returns 0,
 * or KV_EIO with a message in `out_error`. */
KV_MUST_CHECK int survey_take(struct login *login, struct observed *observed,
                              struct survey *out, char out_error[SURVEY_ERROR_BYTES]);

/* Returns 0, or KV_EINVAL with the reason in `out_error`. Performs no I/O. */
KV_MUST_CHECK int survey_admit(const struct survey *s, const struct workload *w,
                               char out_error[SURVEY_ERROR_BYTES]);

#endif
