/* server/env.h - the seam: everything that a node wants from the outside world.
 *
 * A node decides; the environment does. kvd implements this table with libuv, a few
 * threads and LMDB (server/uv/), the simulator with a heap of events
 * (tests/sim/). A node never blocks, never asks the clock behind this table's back,
 * and never gets a callback while it is still on the stack: what happens later comes
 * as one of the events in server/node.h, in a new turn.
 *
 * A turn: the environment delivers any number of events (node_link_data, node_tick,
 * ...) and then calls node_turn_end() once; there the node proposes what queued,
 * hands out disk jobs and sends what it has to say, each in one piece.
 *
 * Threads:  loop thread only.
 */
#ifndef KV_SERVER_ENV_H
#define KV_SERVER_ENV_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/tls/name.h"

struct apply_result;
struct disk_job;
struct env;
struct diag;
struct memory_usage;
struct group;
struct node;
struct raft_confirmation;
struct raft_entry;
struct raft_event;
struct raft_update;
struct rpc_auth;

enum log_level {
    LOG_ERROR, /* A person must act. */
    LOG_WARN,  /* Odd, handled. */
    LOG_INFO,  /* State changes; never per request. */
    LOG_DEBUG, /* Per request. */
};

/* One step of a group's core, for observers (env_ops.stepped). */
struct env_step {
    const struct group *group;        /* After the duties of the update. */
    const struct raft_event *event;   /* Borrowed, as all of it. */
    const struct raft_update *update; /* Valid when rc is not fatal. */
    int rc;                           /* What raft_step() returned. */
};

/* Who is at the other end of a link or a conn. */
struct env_from {
    char address[46]; /* Numeric, without the port; IPv4 never as "::ffff:...". */
    bool is_loopback;
    bool is_tls;
    bool is_monitoring;   /* A conn of the monitoring port (--http). */
    struct tls_name name; /* Of its certificate, which was checked, and is of this
                           * cluster; else TLS_NOBODY. */
};

/* The node's own certificates, and what TLS has done since the start. */
struct env_tls {
    struct tls_name own;
    uint64_t authority_until_ms; /* Of the one that vouches for it. */
    uint64_t public_until_ms;    /* 0: there is no public.crt. */
    struct tls_warnings warnings;
    uint64_t handshakes, refusals, reloads, reloads_failed;
    bool is_stale; /* The folder has files that were refused. */
};

/* The kernel's counters of a link, since it was opened. They wrap around. */
struct env_link_stats {
    uint32_t packets;      /* Sent with data, including retransmissions. */
    uint32_t retransmits;  /* Of packets that did not arrive. */
    uint32_t out_of_order; /* Received behind a missing packet. */
    uint32_t unread_bytes; /* That have arrived and wait to be read, now. */
};

enum {
    ENV_JOIN_BYTES_MAX = 256 * 1024, /* The buffers of two joined links. */
};

struct env_ops {
    /* ---- time and chance ---- */

    uint64_t (*now_ms)(struct env *e);  /* Monotonic; constant within a turn is fine. */
    uint64_t (*now_us)(struct env *e);  /* The same clock, for latency figures. */
    uint64_t (*wall_ms)(struct env *e); /* Milliseconds since 1970; may jump. */
    uint64_t (*wall_us)(struct env *e); /* The same clock. May be NULL. */
    /* Names the clock of now_ms: a later process that hears the same name reads the
     * same clock, which has not stopped meanwhile. 0: it has no name. */
    uint64_t (*steady_name)(struct env *e);
    /* Processor time of this thread, for the bound of scripts. May be NULL. */
    uint64_t (*cpu_us)(struct env *e);
    uint64_t (*random)(struct env *e); /* For seeds, nonces, incarnations. */

    /* ---- disk ---- */

    /* Runs disk_job_run(job) on the thread of disk_job_lane(job->kind), jobs of a lane
     * in order, one at a time; then node_disk_done(node, job) in a later turn. The
     * job stays valid until then. */
    void (*disk_submit)(struct env *e, struct disk_job *job);

    /* ---- links: one stream of frames between two nodes ---- */

    /* Starts to connect to a peer's port. The result comes as node_link_open() or
     * node_link_closed(). Returns the link's id, never reused, never 0. */
    uint64_t (*link_dial)(struct env *e, const char *host, uint16_t port);
    /* Returns true while a dial resolves the name or runs its TLS handshake, for which
     * the environment has its own timeouts. May be NULL. */
    bool (*link_is_preparing)(struct env *e, uint64_t link);
    /* Queues whole frames (rpc/peer/peer.h); the bytes are copied. 0, KV_EBUSY (output
     * bound reached, nothing queued), KV_ECLOSED. */
    int (*link_send)(struct env *e, uint64_t link, struct kv_bytes frames);
    /* Bytes queued and not yet taken by the kernel. */
    uint64_t (*link_queued)(struct env *e, uint64_t link);
    /* Returns false if the link is not open, or has no counters. May be NULL. */
    bool (*link_stats)(struct env *e, uint64_t link, struct env_link_stats *out);
    /* Ends a link; no event of it follows. */
    void (*link_close)(struct env *e, uint64_t link);

    /* For tunnels. Without these three, the node has no indirect links. */

    /* As link_dial, but never with TLS. */
    uint64_t (*link_dial_plain)(struct env *e, const char *host, uint16_t port);
    /* From now on, the input of each open link is sent on the other one, and not
     * delivered. No byte is dropped. node_link_closed() still reports their ends. */
    void (*link_join)(struct env *e, uint64_t a, uint64_t b);
    /* Starts a TLS session inside a dialed, open link. The result comes as a second
     * node_link_open(), with the far end's certificate, or as node_link_closed(). */
    void (*link_secure)(struct env *e, uint64_t link);

    /* ---- conns: connections to the client port and the monitoring port ---- */

    /* As link_send, for whole MessagePack messages. */
    int (*conn_send)(struct env *e, uint64_t conn, struct kv_bytes messages);
    /* Bytes queued and not yet taken by the kernel: a slow reader. */
    uint64_t (*conn_queued)(struct env *e, uint64_t conn);
    /* Ends a client's connection after what is queued was written (or at once when
     * `now`); no event of it follows. */
    void (*conn_close)(struct env *e, uint64_t conn, bool now);
    /* Stops or goes on reading from a client (back pressure). */
    void (*conn_read)(struct env *e, uint64_t conn, bool on);

    /* Fills in what `out` says of certificates. May be NULL. */
    void (*certificates)(struct env *e, struct rpc_auth *out);
    /* False: without --tls. May be NULL. */
    bool (*tls)(struct env *e, struct env_tls *out);
    /* Fills in what only the machine can tell (rpc/admin/diagnostics.h): file system,
     * free space, the clock's state, files, memory, io_uring. Texts live as long as
     * `e`. May be NULL. */
    void (*machine)(struct env *e, struct diag *out);
    /* Measures the memory of the process, including the node's. May be NULL. */
    void (*memory)(struct env *e, struct memory_usage *out);

    /* ---- speaking ---- */

    /* One structured line without time and level: "group=3 node=1 became=leader". */
    void (*log)(struct env *e, enum log_level level, const char *line);
    /* The node must not go on: fatal disk error, lost identity, broken invariant. The
     * environment ends the process (kvd) or the node (simulator) after this turn; no
     * duty of the node is carried out any more. `code` is a KV_E*. */
    void (*halt)(struct env *e, int code, const char *why);

    /* ---- being watched ---- */

    /* Called after each step of a group's core; it must not call back into the node.
     * NULL in kvd: the simulator judges invariants with it. */
    void (*stepped)(struct env *e, const struct env_step *step);
    /* The same after each entry that a group has applied. */
    void (*applied)(struct env *e, struct group *g, const struct raft_entry *entry,
                    const struct apply_result *result);
    /* The same for each read that a follower's term has confirmed without a round. */
    void (*confirmed)(struct env *e, const struct group *g,
                      const struct raft_confirmation *c, uint64_t index);

    /* Returns how long ago a client sent its last bytes if it has closed the connection
     * since, although the node has not been told yet; otherwise 0. May be NULL. */
    uint64_t (*conn_abandoned_ms)(struct env *e, uint64_t conn);
    /* Returns the memory of all clients' output, which conn_send() limits to a quarter
     * of the node's budget. A buffer counts until it is fully written. The monitoring
     * port's output is not included. May be NULL. */
    uint64_t (*conns_held)(struct env *e);

    /* For server/pause.h. Without these three, the node notices no pause. */

    /* Marks the client connections that exist now, including those in the listen
     * backlog or in a TLS handshake, of which the node has not been told. */
    void (*conns_mark)(struct env *e);
    /* Returns true if the connection is marked, and could send a request by then. */
    bool (*conn_is_marked)(struct env *e, uint64_t conn);
    /* Returns true if no input of the client waits to be read. */
    bool (*conn_is_drained)(struct env *e, uint64_t conn);
};

/* First member of every implementation. */
struct env {
    const struct env_ops *ops;
};

static inline uint64_t env_wall_us(struct env *e)
{
    return e->ops->wall_us != NULL ? e->ops->wall_us(e) : e->ops->wall_ms(e) * 1000;
}

#endif
