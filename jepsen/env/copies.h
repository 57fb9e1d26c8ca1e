/* jepsen/env/copies.h - the copies of a user's program, as the proxy sees them.
 *
 * The harness and the keeper share one `struct copies` in memory. The harness says
 * which processes belong to each copy and which faults apply. The proxy finds the copy
 * that has opened each client connection, applies those faults, and counts the traffic.
 *
 * Threads: any thread of either process may use the atomic members. The others need
 * copies_lock(). */
#ifndef KV_JEPSEN_ENV_COPIES_H
#define KV_JEPSEN_ENV_COPIES_H

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <sys/types.h>

#include "jepsen/env/claims.h"
#include "jepsen/env/cluster.h"
#include "jepsen/env/trigger.h"

enum {
    COPIES_CRASH_SIGNAL = SIGUSR1, /* Makes a copy's `root` kill and restart it. */
    COPIES_MAX = 64,
    COPIES_SOCKETS_MAX = 16384, /* Of all copies together. */
};

/* What a connection does after the proxy has dropped one of its responses. */
enum copies_loss {
    COPIES_LOSS_NONE,
    COPIES_LOSS_RESET,  /* It is reset at once. */
    COPIES_LOSS_SILENT, /* It stays silent, and is reset when the fault ends. */
};

struct copy {
    /* Set by the harness. */
    _Atomic pid_t root;   /* The ancestor of its processes; 0: the copy does not run. */
    _Atomic uint32_t cut; /* The nodes from which it is cut off, a mask. */
    /* So far. The proxy closes the connections from before one. */
    _Atomic uint32_t crashes;
    char crash_text[WIRE_TEXT_BYTES + 16]; /* Of the latest; set before `crashes`. */
    uint64_t crash_ns;                     /* Its monotonic_ns(); likewise. */
    /* Set by the proxy. */
    _Atomic bool is_frozen; /* All its traffic waits, until the harness clears this. */
    _Atomic uint64_t bytes; /* That it has sent. */
    struct trigger_past past;
    struct claims claims;
};

struct copies {
    /* Set by the harness. */
    _Atomic uint32_t count;
    _Atomic enum copies_loss loss;
    _Atomic bool reads_requests; /* The proxy feeds `trigger` and the claims. */
    pthread_mutex_t mutex;
    struct trigger trigger;
    struct copy list[COPIES_MAX];
    /* The proxy's own copy of the trigger's hold, which it reads without the lock. */
    uint64_t held_write, held_until_ms;
    /* Counted by the proxy. */
    _Atomic uint64_t held;    /* Connections and pieces of data that met a `cut`. */
    _Atomic uint64_t lost;    /* Responses that `loss` has dropped. */
    _Atomic uint64_t refused; /* Connections of anyone, for lack of room. */
    _Atomic bool has_opaque;  /* A connection could not be read; see wire.h. */
    _Atomic bool has_request; /* A request other than WIRE_OTHER was read. */
    /* The nodes of the latest read, and of the latest that may be stale; 0: none. */
    _Atomic uint32_t read_node, stale_read_node;
    _Atomic int lookup_errno; /* Why the owner of a connection cannot be found, or 0. */
};

/* Returns zeroed state that child processes share, or NULL with errno set. */
struct copies *copies_new(void);
void copies_free(struct copies *copies);

void copies_lock(struct copies *copies);
void copies_unlock(struct copies *copies);

/* ---- the harness ---- */

/* Returns the cluster's shared state, which is valid until cluster_close(). */
struct copies *cluster_copies(struct cluster *c);

/* Makes the proxy apply the changes of faults to the open connections. */
void cluster_copies_changed(struct cluster *c);

/* ---- the proxy ---- */

/* The sockets that the copies had at the last search. It starts zeroed. */
struct copies_sockets {
    struct {
        uint64_t inode;
        struct copy *copy;
    } list[COPIES_SOCKETS_MAX];
    uint32_t count;
};

/* Shows a message of a copy's connection to the trigger and the claims. */
enum trigger_action copies_inspect(struct copies *copies, struct copy *copy,
                                   enum wire_side side, struct wire_message *message,
                                   uint64_t now_ms);

/* Returns the copy that has the other end of an accepted IPv4 connection, or NULL. */
struct copy *copies_find_owner(struct copies *copies, struct copies_sockets *known,
                               int fd);

#endif
