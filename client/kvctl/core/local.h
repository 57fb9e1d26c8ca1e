/* client/kvctl/core/local.h - temporary kvd nodes on this machine.
 *
 *   struct local l;
 *   int status = local_open(&l, ctl, &(struct local_options){.name = "drill", ...});
 *   if (status == CTL_OK) status = local_run(&l);
 *   if (status == CTL_OK) { local_point(&l, ctl); ... ctl_call(ctl, ...) ... }
 *   local_close(&l);
 *
 * The kernel kills the nodes when kvctl exits for any reason. Their directory is
 * deleted by local_close(), or else by the next local_open() with the same parent and
 * name. The nodes listen on loopback. Without options.is_private, any user of this
 * machine can access them.
 *
 * Threads:  one, which must outlive the nodes (PR_SET_PDEATHSIG). */
#ifndef KV_CLIENT_KVCTL_CORE_LOCAL_H
#define KV_CLIENT_KVCTL_CORE_LOCAL_H

#include <sys/types.h>

#include "client/kvctl/core/ctl.h"

#define LOCAL_HOST "127.0.0.1"

enum {
    LOCAL_NODES_MAX = 9,
    LOCAL_FLAGS_MAX = 32,
};

/* A node's ports are consecutive. */
enum local_port {
    LOCAL_CLIENT,
    LOCAL_PEER,
    LOCAL_HTTP,
    LOCAL_PORTS,
};

struct local_options {
    const char *name;   /* The directory is PARENT/kvd-NAME.XXXXXX. */
    const char *parent; /* Used if TMPDIR is not set. */
    const char *keep;   /* A new or empty directory to use and keep instead, or NULL. */
    uint32_t nodes;     /* 1 to LOCAL_NODES_MAX; IDs start at 1. */
    /* Node I uses ports from port_base + 10 * I. The base grows by 100 until all ports
     * are free. 0 means 15000. */
    uint16_t port_base;
    bool may_partition; /* See local_partition(). */
    /* The nodes require TLS and a certificate of a temporary CA, which is kept in the
     * directory. local_point() selects root's. */
    bool is_private;
    const char *const *flags; /* Additional kvd arguments, NULL-terminated, or NULL. */
};

struct local_node {
    pid_t pid;             /* 0 if the node is not running. */
    int ended;             /* Its last exit status, as in a shell. */
    int held[LOCAL_PORTS]; /* Sockets that reserve its ports; -1: none. */
};

/* Strings live in ctl->arena. */
struct local {
    struct ctl *ctl;
    struct local_options options;
    const char *kvd;       /* Path of the executable. */
    const char *directory; /* Contains nI/data and nI/log; NULL until it is created. */
    const char *endpoints; /* Client addresses of all nodes. */
    const char *cluster;   /* The value of --initial-cluster. */
    int lock;              /* The directory, locked with flock(); -1: none. */
    uint16_t port_base;
    struct local_node nodes[LOCAL_NODES_MAX + 1]; /* Indexed by node ID. */
};

/* ---- the cluster ---- */

/* Finds kvd next to kvctl or in PATH, deletes abandoned directories, creates a
 * directory and reserves ports. Starts no node. Returns CTL_OK, or an exit status after
 * a message; the caller must call local_close() in both cases. The caller may add files
 * to the directory. */
int local_open(struct local *l, struct ctl *ctl, const struct local_options *options);

/* Starts all nodes and waits up to two minutes until they are ready, running ctl->loop
 * if there is one. If a signal arrives, sets ctl->ended_by and returns CTL_UNKNOWN
 * without a message. Otherwise returns CTL_OK, or an exit status after a message. */
int local_run(struct local *l);

/* Redirects ctl_open(), ctl_call() and ctl_options() to these nodes. Frees ctl's client
 * and discards its context, credentials, --token, --fence and the process's KVCTL_
 * variables. Requests to the user's own cluster must therefore come before this call,
 * or use a second struct ctl on which ctl_endpoints() has already run. */
void local_point(const struct local *l, struct ctl *ctl);

/* Cuts each node whose bit (1 << ID) is set off from all others, and heals the rest.
 * Needs options.may_partition. Returns 0 or an errno. */
int local_partition(const struct local *l, uint32_t nodes);

/* Kills the nodes and deletes the directory, unless options.keep is set. Returns false
 * after a message if the deletion fails. */
bool local_close(struct local *l);

/* ---- one node; these functions print nothing ---- */

/* Starts a node that is not running. Returns 0 or an errno. */
int local_start(struct local *l, uint32_t id);
/* Sends SIGKILL and waits for the process to exit. */
void local_kill(struct local *l, uint32_t id);
/* Sends SIGSTOP if `on`, otherwise SIGCONT. */
void local_pause(struct local *l, uint32_t id, bool on);
/* Returns true if the node's process exists, even if it is paused. */
bool local_runs(struct local *l, uint32_t id);
/* Empties the node's log if it exceeds `bytes_max`. */
void local_log_trim(const struct local *l, uint32_t id, uint64_t bytes_max);

static inline uint16_t local_port(const struct local *l, uint32_t id,
                                  enum local_port which)
{
    return (uint16_t)(l->port_base + 10 * id + which);
}

/* ---- local_directory.c ---- */

/* Sets l->directory and l->lock. Returns CTL_OK, or an exit status after a message. */
int local_dir_take(struct local *l);
/* Deletes the directory, of which `lock` is a descriptor. Returns 0 or an errno. */
int local_dir_delete(const char *directory, int lock);

#endif
