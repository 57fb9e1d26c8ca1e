/* client/failover.h - the failover rule: which requests may be sent again, and when a
 * call stops waiting for one node.
 *
 * The rule is the same for all methods. It reads the method table and what has been
 * observed of an attempt. attempt.c collects the observations and acts on the result.
 *
 * Threads: any; no I/O or shared state. Times are in ms on any monotonic clock. */
#ifndef KV_CLIENT_FAILOVER_H
#define KV_CLIENT_FAILOVER_H

#include "rpc/request.h"
#include "rpc/scan.h"

/* Returns true if the request may be sent again although it may have been executed.
 * `has_session`: the client numbers its writes. */
bool kv_failover_may_repeat(const struct rpc_request *q, bool has_session);

/* Returns among how many attempts a call divides its deadline. */
uint32_t kv_failover_attempts(uint32_t deadline_ms, uint32_t endpoints_count,
                              bool is_wait);

/* Returns the share: how long one of these attempts may make no progress. */
uint32_t kv_failover_share_ms(uint32_t deadline_ms, uint32_t attempts,
                              uint32_t round_trip_ms);

/* Returns the part of a share after which a node that does not even answer a ping is
 * left. A long deadline then does not mean a long wait for a paused node. */
uint32_t kv_failover_quiet_ms(uint32_t share_ms, uint32_t round_trip_ms);

/* Returns how much of `left_ms` to keep for the node's response to arrive. */
uint64_t kv_failover_slack_ms(uint32_t deadline_ms, uint64_t left_ms,
                              uint32_t round_trip_ms);

/* Returns the longest time that a request of this size is assumed to be in transit. */
uint64_t kv_failover_upload_ms(uint32_t bytes);

/* Estimates the missing bytes of a message from two states of its scan. */
uint64_t kv_failover_missing_bytes(const struct scan *first, const struct scan *latest);

/* What is known about an unanswered attempt. A time of 0 means never. */
struct kv_failover_attempt {
    uint64_t now, sent_at, deadline_at;
    uint32_t share_ms;
    uint64_t ahead_at; /* The node last completed a request that was sent no later. */
    /* An incomplete message, which is the response or precedes it. */
    struct {
        uint64_t began_at, heard_at;
        uint64_t bytes; /* Received after began_at. */
        uint64_t missing_bytes;
    } arrival;
    /* A large request, of which a proxy may still buffer a part. */
    struct {
        uint32_t bytes;
        uint64_t delivered_at; /* The node answered a ping that followed it. */
        bool is_node_alive;    /* The node answers on a second connection. */
    } upload;
};

/* Returns the time until which the call stays with the attempt's node, and then applies
 * the rule again. If that is not after a->now, the call also asks another node. */
uint64_t kv_failover_stay_until(const struct kv_failover_attempt *a);

#endif
