/* client/kvctl/core/loop.h - an event loop on which signals interrupt calls.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_LOOP_H
#define KV_CLIENT_KVCTL_CORE_LOOP_H

#include "client/kvctl/core/ctl.h"

/* Makes SIGINT, SIGTERM and SIGHUP interrupt calls instead of terminating kvctl. Must
 * precede ctl_open(). Returns CTL_OK, or CTL_DATA after a message. */
int ctl_loop_open(struct ctl *ctl);
/* Lets those signals terminate kvctl again, even while a write blocks. */
void ctl_loop_default_signals(struct ctl *ctl);
/* Runs a loop whose clients were closed until they are gone. */
void ctl_loop_drain(struct uv_loop_s *loop);

/* Must follow kv_free(). Does nothing if there is no loop. */
void ctl_loop_close(struct ctl *ctl);
struct uv_loop_s *ctl_loop_uv(struct ctl *ctl);

/* Sends a request. Returns CTL_OK and a result, possibly an error, which the caller
 * must free. If a signal arrives first, sets ctl->ended_by and returns CTL_UNKNOWN
 * without a message; the request may still be applied. Other statuses follow a
 * message. */
int ctl_loop_call(struct ctl *ctl, struct kv_request request,
                  const struct kv_result **out_result);

/* Runs one event loop iteration, which waits for at most `ms`. */
void ctl_loop_turn(struct ctl *ctl, uint64_t ms);
/* While `on`, the loop waits for signals even if no request is in flight. */
void ctl_loop_hold(struct ctl *ctl, bool on);
/* Returns and clears the most recent signal; 0 if there is none. */
int ctl_loop_signal(struct ctl *ctl);

#endif
