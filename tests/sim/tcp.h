/* tests/sim/tcp.h - degraded paths between nodes, as TCP shows them.
 *
 * A bottleneck has a bandwidth, loses packets, drops those above a size, or adds delay.
 * Connections through it send packet by packet, so a change of the bottleneck also
 * applies to their backlog. Bytes arrive in order and none is lost: a lost packet is
 * retransmitted, and holds back the bytes after it.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_TCP_H
#define KV_TESTS_SIM_TCP_H

#include "tests/sim/sim.h"

enum {
    TCP_PACKET_BYTES = 1448,
};

bool tcp_is_degraded(const struct sim *s, uint32_t from, uint32_t to);
/* Queues bytes on a connection that has a bottleneck or a backlog, and returns true.
 * For other connections it only counts the packets, and the caller delivers them. */
bool tcp_send(struct sim *s, uint64_t link, struct kv_bytes bytes);
/* Handles EV_LINK_SEND. */
void tcp_event(struct sim *s, const struct sim_event *ev);
/* Returns the bytes of a connection that have never been transmitted. */
uint64_t tcp_queued(const struct sim_link *l);
/* Returns the time that a bottleneck adds to a SYN, its reply or a close. */
uint64_t tcp_signal_us(struct sim *s, uint32_t from, uint32_t to);
/* As env_ops.link_stats. Input is unread if it arrived while its node was paused. */
bool tcp_stats(const struct sim *s, uint64_t link, struct env_link_stats *out);
void tcp_free_all(struct sim *s);

#endif
