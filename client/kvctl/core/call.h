/* client/kvctl/core/call.h - opens the client, sends requests and reports their errors.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CALL_H
#define KV_CLIENT_KVCTL_CORE_CALL_H

#include "client/kvctl/core/ctl.h"

/* Resolves the endpoints, opens ctl->client and starts the timeout. Returns CTL_OK, or
 * an exit status after a message. */
int ctl_open(struct ctl *ctl);

/* Returns true if the client routes by the cluster map; see struct ctl. */
bool ctl_is_long_running(const struct ctl *ctl);

/* Gives the next step the full timeout, however long the command has run. */
void ctl_deadline_renew(struct ctl *ctl);

/* Returns the remaining timeout, or 0 if it has elapsed. */
uint32_t ctl_left_ms(const struct ctl *ctl);

/* Returns how long one node may take to accept a connection and respond, before kvctl
 * goes on without it. This grows with --timeout and with the measured round trip. */
uint32_t ctl_node_ms(const struct ctl *ctl);

/* Sends the request and waits. A range is sized, and repeated after a timeout, as
 * page.h describes. Returns CTL_OK and a result that may be an error, or the status of
 * ctl_loop_call(). */
int ctl_wait(struct ctl *ctl, struct kv_request request,
             const struct kv_result **out_result);

/* Sends a request with the fences and write options of the command line, opening the
 * client if necessary. Returns CTL_OK and a successful result, which the caller must
 * free, or an exit status after a message. */
int ctl_call(struct ctl *ctl, struct kv_request request,
             const struct kv_result **out_result);

/* Returns true if retrying cannot fix the error. Long-running commands exit on these
 * errors and retry after all others. */
bool ctl_error_is_final(int error);

/* Prints the message for KV_ERR_OTHER_CLUSTER. Returns CTL_CONNECT. */
int ctl_other_cluster_fail(void);

/* Returns the text of a failed result as this run shows it, in ctl's arena. */
const char *ctl_result_text(struct ctl *ctl, const struct kv_result *result);

/* Prints the message for a failed result and returns its exit status. */
int ctl_result_fail(struct ctl *ctl, const struct kv_result *result);

#endif
