/* server/peer/peers.h - the other nodes: links, hello, and everything that crosses
 * them.
 *
 * One link per pair of nodes; the node with the higher id dials, and after some silence
 * the other node too. A link begins with HELLO in both directions; nothing else is
 * believed before. Raft messages of a turn to one node leave in one frame, all frames
 * of a turn in one link_send(). What cannot be sent is lost: Raft sends again, a
 * forward is told to the router.
 *
 *   link: DIALING ──► HELLO ──► UP ──► (closed) ──► immediate redial, then backoff
 *                       ▲ accepted by the lower id
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_PEER_PEERS_H
#define KV_SERVER_PEER_PEERS_H

#include "rpc/peer/peer.h"
#include "server/node.h"
#include "server/request/priority.h"

#define PEERS_SECRET_MAX UINT32_MAX /* What `node add` gives out. */

enum {
    /* Unsent bytes of a link above which each group has only one message with entries
     * or a snapshot chunk in flight, and above which such messages are dropped. The
     * window is smaller on a link that cannot send it in half a second. */
    PEERS_WINDOW_BYTES = 2 * 1024 * 1024,
    PEERS_APPEND_QUEUE_BYTES_MAX = 16 * 1024 * 1024,
    PEERS_FOREIGN_MAX = 8, /* Nodes of other clusters that are remembered. */
};

/* ---- life ---- */

KV_MUST_CHECK int peers_new(struct node *n, struct peers **out);
void peers_free(struct peers *ps);

/* Another node belongs to the cluster from now on, or no longer (nodes.c). */
void peers_node_new(struct node *n, uint32_t node);
void peers_node_gone(struct node *n, uint32_t node);

/* ---- events (server/node.c hands them on) ---- */

void peers_link_open(struct node *n, uint64_t link, bool dialed,
                     const struct env_from *from);
/* Closes links whose certificate was cut (server/auth/auth.h). */
void peers_reauthorize(struct node *n);
void peers_link_data(struct node *n, uint64_t link, const uint8_t *data, size_t len);
void peers_link_denied(struct node *n, uint64_t link);
void peers_link_closed(struct node *n, uint64_t link, bool refused);
/* An iteration of the event loop has taken this long. Call it between two turns. */
void peers_loop_stalled(struct node *n, uint32_t ms);
/* Turn end: everything that is to be said, one link_send() per node. */
void peers_flush(struct node *n);
/* Sends the frames that were queued after peers_flush(), such as the kv.unwatch for a
 * client connection that this node has closed. */
void peers_flush_late(struct node *n);

/* This node is formed: the others hear by which id it goes from now on. */
void peers_formed(struct node *n);
/* This node has stored that its data folder is an older copy: the others may stop. */
void peers_rollback_stored(struct node *n);
/* The cluster has another map: links to folders that were replaced end. */
void peers_map_changed(struct node *n);
/* True if a peer was started with --replicas. Peers that have not connected since this
 * node started do not count. */
bool peers_have_fixed_replicas(const struct node *n);
/* Returns true if any peer has --initial-cluster-state restore. */
bool peers_await_restore(const struct node *n);
/* Returns standalone_would_bootstrap() of this node, or of a peer as it last reported
 * it. */
bool peers_bootstraps_alone(const struct node *n, uint32_t node);
/* Closes all links soon, and ignores their frames from now on. */
void peers_cut_all(struct node *n);
/* Sends the report of a held node again, to the held nodes that have compared it. */
void peers_report_changed(struct node *n);
/* The identity job that holds `incarnation` of `node` is durable (bootstrap.c). */
void peers_identity_stored(struct node *n);

/* ---- work ---- */

/* Sends a raft message to the node of msg->to; entries are fetched with
 * group_records(). Cannot fail: what cannot be sent is lost, as on any network. */
void peers_send_raft(struct node *n, struct group *g, const struct raft_msg *msg);
/* Bytes that the link to a group's replica can still queue (struct raft_links). */
uint64_t peers_raft_room(const struct node *n, group_id group, raft_id to);
/* Returns true if that link is up, and has not lately been full at a low rate. */
bool peers_raft_is_wide(const struct node *n, group_id group, raft_id to);
/* False if that replica's node has said that no client reads or watches its
 * followers. */
bool peers_raft_is_read(const struct node *n, group_id group, raft_id to);
/* Has the leaders announce their commits to this node, unless they do already. */
void peers_notices_request(struct node *n);
/* Returns when the commits that were not announced before should have arrived. */
uint64_t peers_notices_ms(const struct node *n);
/* Call while a group is saturated. Its own data may then lengthen round trips, so for
 * some seconds no longer one counts as distance. */
void peers_saturated(struct node *n);
/* Returns the round trip to that replica plus the latency of its disk, or UINT32_MAX if
 * it is silent. */
uint32_t peers_raft_latency_ms(const struct node *n, group_id group, raft_id to);
/* Asks the nodes of a group's other replicas for a damaged entry; hash 0: not known,
 * any entry at that index will be looked at. */
void peers_fetch_entry(struct node *n, struct group *g, raft_index index,
                       uint64_t hash);

enum peers_forward_rank {
    PEERS_FORWARD_NEW,
    PEERS_FORWARD_OVERDUE, /* New writes have passed it while it waited. */
    PEERS_FORWARD_PART,
};

/* Returns true if a write of so many bytes may be forwarded now. Once half of a link's
 * window is full, forwarded writes get at most half of its rate, and log entries
 * the rest. That limit begins later for a part of a request, and earlier for other
 * writes to an overloaded node, which would refuse most of them. */
KV_MUST_CHECK bool peers_forward_admit(struct node *n, uint32_t node, size_t bytes,
                                       enum peers_forward_rank rank);
/* Records that the node has refused a forwarded write for overload. */
void peers_forward_refused(struct node *n, uint32_t node);
/* Returns true if it has done so lately. */
bool peers_is_overloaded(const struct node *n, uint32_t node);

/* Passes a request on. It is sent at the turn's end; router_forward_unsent() follows
 * when even that fails. 0; KV_ECLOSED (no link), KV_EBUSY (its queue is full): then
 * nothing was sent and nothing will be. */
struct peers_forward {
    uint32_t node;
    uint64_t id;          /* This node's number for it. */
    uint32_t deadline_ms; /* Time left. */
    bool is_part;         /* Part of a range: serve only `group`. */
    group_id group;
    enum priority priority;
    struct kv_bytes request;               /* Copied. */
    struct raft_confirmation confirmation; /* Of a read in `group`. */
    bool may_overtake; /* It need not arrive after the forwards before it. */
};
KV_MUST_CHECK int peers_forward(struct node *n, const struct peers_forward *f);

/* Answers a request FROM_PEER: `tail` is error and result of a response (rpc/msg.h).
 * The answer is lost if the link or the asking process is gone; the asking node deals
 * with that. A large answer to a read becomes BUSY if too much is unsent. The answer to
 * a write goes in any case, since the write was carried out. */
struct request_asker;
void peers_forward_reply(struct node *n, const struct request_asker *to,
                         struct kv_bytes tail, bool is_write);

/* Is there room for such an answer? Not when the asking node is gone. */
bool peers_forward_has_room(const struct node *n, const struct request_asker *to);

/* Sends a READ_INDEX frame. Returns false if the link is down or full. */
struct peer_read_index;
KV_MUST_CHECK bool peers_read_index(struct node *n, uint32_t node,
                                    const struct peer_read_index *ask);

/* The question of a quorum read, and its answer to a node's process. Lost when there is
 * no link, or too much in it. */
void peers_quorum_ask(struct node *n, uint32_t node, const struct peer_quorum_ask *ask);
void peers_quorum_answer(struct node *n, uint32_t node, uint64_t nonce,
                         const struct peer_quorum_answer *answer);

/* Sends a CHANNELS frame. False: there is no link, or too much in it. */
bool peers_channels(struct node *n, uint32_t node, struct kv_bytes body);

/* Asks all nodes for their group times within 100 ms, not only at the next second. */
void peers_time_ask(struct node *n);
/* Returns false if no answer to that can be expected from this node: it is the own one,
 * or too old. */
bool peers_may_tell_time(const struct node *n, uint32_t node);

/* All nodes hear at once what else a STATE says. */
void peers_tell_state(struct node *n);
/* This node leads a group now, or no longer, or its leader waits for the applied index:
 * tell all at the turn's end. */
void peers_state_changed(struct node *n, group_id group);

/* See node_partition_set(). */
void peers_partition_set(struct node *n, const struct node_partition *partition);

/* ---- looking in ---- */

bool peers_is_partitioned(const struct node *n, uint32_t node);
/* Returns true if the node has no link, and its port refused the last connection. */
bool peers_is_port_closed(const struct node *n, uint32_t node);
/* Sends a WITNESS frame, or drops it if the link is down or full. */
struct peer_witness;
void peers_send_witness(struct node *n, uint32_t node, const struct peer_witness *w);
/* A link with a valid HELLO is up. */
bool peers_is_up(const struct node *n, uint32_t node);
/* And something came through it lately: worth sending a request to. */
bool peers_is_responsive(const struct node *n, uint32_t node);
/* Returns false if no link of any node is known to be impaired. The next three
 * functions then return false for all nodes. */
bool peers_knows_impaired_links(const struct node *n);
/* Returns true if either end has found the direct path to the peer slow or lossy, and
 * another link clearly better. A tunnel may have replaced that path. */
bool peers_link_is_impaired(const struct node *n, uint32_t node);
/* Returns true if most other nodes have an impaired link to the node, which may be this
 * one. That lasts while the node is down. */
bool peers_node_is_impaired(const struct node *n, uint32_t node);
/* Returns true if the peer is impaired, or the link that is in use. */
bool peers_is_slow(const struct node *n, uint32_t node);
/* The marks above are preferences, and outlast their cause by a hold-down time. This
 * returns true only if the direct path to the peer is slow, lossy or broken now. For
 * this node, it returns true if that holds for one of its impaired links. */
bool peers_link_is_failing(const struct node *n, uint32_t node);

/* Losses are the retransmitted share of both directions' packets, in thousandths. */
struct peers_quality {
    /* The round trip of the last probe on the link in use, behind the queued data. It
     * excludes the time in which either process was stalled. */
    uint32_t delay_ms;
    uint32_t loss; /* Of the direct path, in its last seconds of use. */
    /* The direct path's last bad values, if this node finds it impaired; else 0. */
    uint32_t impaired_delay_ms, impaired_loss;
    uint64_t packets, retransmits; /* Sent to the peer since this node started. */
};
/* Returns false if the node is no peer. */
bool peers_quality(const struct node *n, uint32_t node, struct peers_quality *out);

/* Returns true if the peer's link is up, and the hold-down time since its last silence
 * has ended. */
bool peers_is_settled(const struct node *n, uint32_t node);
/* The node that a leader asks first, for its reads, whether it still leads. It is the
 * nearest node, and the same for all groups if it can be, so that the questions share a
 * frame. Returns that node's replica, 0: no node answers. */
raft_id peers_first_replica(const struct node *n, group_id group);
/* Is the round trip to some connected node shorter than a millisecond? */
bool peers_any_is_near(const struct node *n);
/* If most links are full at a low rate, returns the highest of those rates; else 0. */
uint64_t peers_narrow_bytes_per_s(const struct node *n);
/* For how long nothing has come from it, since this process knows it; 0 for this
 * node. */
uint64_t peers_silent_ms(const struct node *n, uint32_t node);
/* Since when, 0 when it is down. */
uint64_t peers_up_since_ms(const struct node *n, uint32_t node);
/* It is up, and has said so (balance.h). */
bool peers_wants_to_lead(const struct node *n, uint32_t node);
/* The same for colocation_asks_to_spread() and colocation_is_spreading(). */
bool peers_asks_to_spread(const struct node *n, uint32_t node);
bool peers_is_spreading(const struct node *n, uint32_t node);
/* Returns true if the node is connected and reports that its disk is stuck. */
bool peers_is_stuck(const struct node *n, uint32_t node);
/* Returns the HELLO of a second process that was recently refused as this node, or
 * NULL. Its host is the connection's source address. */
const struct peer_hello *peers_twin(const struct node *n, uint32_t node);
/* Returns the numeric address at the other end of the node's link, or "". */
const char *peers_source(const struct node *n, uint32_t node);
/* Returns true if the node's link is up and passes through a third node. */
bool peers_is_indirect(const struct node *n, uint32_t node);
/* Returns that third node, or 0. Only the end that opened the tunnel knows it. */
uint32_t peers_via(const struct node *n, uint32_t node);
/* It has exchanged HELLO with us since our start. */
bool peers_was_met(const struct node *n, uint32_t node);
/* It confirmed that it has stored our incarnation (since our start). */
bool peers_is_confirmed(const struct node *n, uint32_t node);
/* What it said of itself in its last HELLO; NULL before the first. */
const struct peer_hello *peers_hello_get(const struct node *n, uint32_t node);
/* The highest feature level that the kvd there speaks, also while its empty data folder
 * waits to be let in; 0: it is down. */
uint32_t peers_level(const struct node *n, uint32_t node);
/* Incarnation of an empty data folder that waits in place of the node's; 0: none. */
uint64_t peers_blank(const struct node *n, uint32_t node);
/* Returns the HELLO of that directory, or NULL if none waits. */
const struct peer_hello *peers_blank_hello(const struct node *n, uint32_t node);
/* What that folder said of itself, if it knows the secret; else NULL. */
const struct peer_hello *peers_joining(const struct node *n, uint32_t node,
                                       uint64_t secret);
/* Its last reported authentication mode, or this node's own. False: it has not spoken
 * since our start. */
bool peers_auth(const struct node *n, uint32_t node, enum rpc_auth_state *out);
/* Why it refuses us or we refuse it, "" when nothing is wrong. The text is valid until
 * the node's next event. */
const char *peers_trouble(const struct node *n, uint32_t node);
/* Returns peers_trouble() of a node that runs a kvd before 0.8.0, or NULL. */
const char *peers_outdated(const struct node *n);
/* Writes the ids of nodes of other clusters that have connected to this node recently.
 * Returns their number. */
uint32_t peers_foreign(const struct node *n, uint32_t out[PEERS_FOREIGN_MAX]);

struct peers_stats {
    uint32_t up;
    uint64_t frames_in, frames_out, bytes_in, bytes_out;
    uint64_t messages_in, messages_out; /* Raft messages. */
    uint64_t messages_dropped;          /* Not sent: no link or full queue. */
    uint64_t messages_strange;          /* Received for groups that are not here. */
    uint64_t refused;                   /* HELLOs that were refused. */
    uint64_t closed_protocol;           /* Links closed for broken frames. */
    uint64_t queued_bytes;
    uint64_t indirect_total; /* Indirect links that have come up. */
    uint32_t tunnels;        /* Carried for other nodes, now. */
};
void peers_stats_get(const struct node *n, struct peers_stats *out);

/* Part of node_check(). */
void peers_check(const struct peers *ps);

#endif
