/* client/kvctl/core/local.h - nodes on this machine that end with kvctl.
 *
 *     struct local l;
 *     int status = local_open(&l, ctl, &(struct local_options){.name = "drill", ...});
 *     if (status == CTL_OK) status = local_run(&l);
 *     if (status == CTL_OK) { local_point(&l, ctl); ... ctl_call(ctl, ...) ... }
 *     local_close(&l);
 *
 * The kernel kills the nodes when kvctl ends, however it ends. Their folder is deleted
 * by local_close(), or else by the next local_open() with that parent and name. They
 * listen on loopback, without TLS or login: any user of this machine can reach them.
 *
 * Threads:  one, which lives as long as the nodes shall.
 */
#ifndef KV_CLIENT_KVCTL_CORE_LOCAL_H
#define KV_CLIENT_KVCTL_CORE_LOCAL_H

#include <sys/types.h>

#include "client/kvctl/core/ctl.h"

#define LOCAL_HOST "127.0.0.1"
/* With `is_behind`, where nodes listen for each other. */
#define LOCAL_HOST_BEHIND "127.0.0.2"

enum {
    LOCAL_NODES_MAX = 9,
    LOCAL_FLAGS_MAX = 32,
};

/* A node's ports follow each other. */
enum local_port {
    LOCAL_CLIENT,
    LOCAL_PEER,
    LOCAL_HTTP,
    LOCAL_PORTS,
};

struct local_options {
    const char *name;   /* "drill": the folder is PARENT/kvd-drill.XXXXXX */
    const char *parent; /* Where TMPDIR is not set: "/var/tmp". */
    const char *keep;   /* Instead: this folder, new or empty, which stays. Or NULL. */
    uint32_t nodes;     /* 1 to LOCAL_NODES_MAX; their ids count from 1. */
    uint16_t port_base; /* Node I gets base + 10 * I, or where one of the ports is taken
                         * those 100 further, and so on. 0: from 15000. */
    bool is_behind;     /* The peer ports of LOCAL_HOST are left to the caller, who
                         * passes on to the same ports of LOCAL_HOST_BEHIND. */
    const char *const *flags; /* More for kvd, ended by a NULL; or NULL. */
};

struct local_node {
    pid_t pid;                 /* 0: it does not run. */
    int ended;                 /* Then: its last status, as a shell would say it. */
    int held[LOCAL_PORTS + 1]; /* Sockets that keep its ports for it; -1: none. */
};

/* Texts are in the arena of `ctl`. */
struct local {
    struct ctl *ctl;
    struct local_options options;
    const char *kvd;       /* The program. */
    const char *directory; /* Has nI/data and nI/log; NULL: there is none yet. */
    const char *endpoints; /* Of all nodes. */
    const char *cluster;   /* Their --initial-cluster. */
    int lock;              /* The folder; -1: none. */
    uint16_t port_base;
    struct local_node nodes[LOCAL_NODES_MAX + 1]; /* By id. */
};

/* ---- life ---- */

/* Finds kvd beside kvctl or in PATH, deletes leftovers, takes a folder and ports;
 * starts nothing. CTL_OK, or a status after a message; local_close() is owed either
 * way. The caller may put files of his own into the folder. */
int local_open(struct local *l, struct ctl *ctl, const struct local_options *options);

/* Starts all nodes and waits until each serves, two minutes at most. ctl->loop turns
 * meanwhile, if there is one. CTL_OK; CTL_UNKNOWN without a word: a signal came,
 * ctl->ended_by; else a status after a message. */
int local_run(struct local *l);

/* Makes ctl_open(), ctl_call() and ctl_options() of `ctl` go to these nodes and nowhere
 * else. Frees its client, and forgets its context, login, --token and --fence, and the
 * KVCTL_ variables of this process. So whatever is to be asked of the user's own
 * cluster is asked before, or through a second struct ctl whose ctl_endpoints() ran
 * before. */
void local_point(const struct local *l, struct ctl *ctl);

/* Kills the nodes and deletes the folder, unless it is kept. False after a message:
 * something of it is left. */
bool local_close(struct local *l);

/* ---- one node; none of these prints ---- */

/* Starts one that does not run. Returns 0 or an errno. */
int local_start(struct local *l, uint32_t id);
/* SIGKILL; it is gone when this returns. */
void local_kill(struct local *l, uint32_t id);
/* SIGSTOP, or SIGCONT. */
void local_pause(struct local *l, uint32_t id, bool on);
/* Is its process there, paused or not? */
bool local_runs(struct local *l, uint32_t id);
/* Empties its log if that has more bytes. */
void local_log_trim(const struct local *l, uint32_t id, uint64_t bytes_max);

static inline uint16_t local_port(const struct local *l, uint32_t id,
                                  enum local_port which)
{
    return (uint16_t)(l->port_base + 10 * id + which);
}

/* ---- local_directory.c ---- */

/* Sets `folder` and `lock`. CTL_OK, or a status after a message. */
int local_dir_take(struct local *l);
/* Deletes the folder that `lock` is open on. Returns 0 or an errno. */
int local_dir_delete(const char *directory, int lock);

#endif
