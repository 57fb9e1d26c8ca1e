/* jepsen/env/copies.c - the shared state, and the owner of a connection.
 *
 * Clients learn the nodes' addresses from the cluster, so all copies dial the same
 * ones, and a static program ignores LD_PRELOAD. The owner is therefore found as ss(8)
 * finds it: sock_diag(7) gives the inode of the dialing socket, and /proc its
 * process. */
#include "jepsen/env/copies.h"

#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#include "jepsen/env/cluster_parts.h"
#include "jepsen/env/descendants.h"

enum {
    SEARCHES_MAX = 2, /* For one connection. */
};

struct copies *copies_new(void)
{
    struct copies *copies = mmap(NULL, sizeof *copies, PROT_READ | PROT_WRITE,
                                 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    pthread_mutexattr_t shared;

    if (copies == MAP_FAILED) {
        return NULL;
    }
    pthread_mutexattr_init(&shared);
    pthread_mutexattr_setpshared(&shared, PTHREAD_PROCESS_SHARED);
    pthread_mutexattr_setrobust(&shared, PTHREAD_MUTEX_ROBUST);
    pthread_mutex_init(&copies->mutex, &shared);
    pthread_mutexattr_destroy(&shared);
    return copies;
}

void copies_free(struct copies *copies)
{
    if (copies != NULL) {
        (void)munmap(copies, sizeof *copies);
    }
}

void copies_lock(struct copies *copies)
{
    /* The other process has died, which ends the run. */
    if (pthread_mutex_lock(&copies->mutex) == EOWNERDEAD) {
        pthread_mutex_consistent(&copies->mutex);
    }
}

void copies_unlock(struct copies *copies)
{
    pthread_mutex_unlock(&copies->mutex);
}

/* ---- the harness ---- */

struct copies *cluster_copies(struct cluster *c)
{
    return c->copies;
}

void cluster_copies_changed(struct cluster *c)
{
    const struct keeper_request q = {.verb = KEEPER_COPIES};
    struct keeper_reply r;

    (void)cluster_ask(c, &q, &r); /* Without the keeper there are no connections. */
}

/* ---- the proxy ---- */

enum trigger_action copies_inspect(struct copies *copies, struct copy *copy,
                                   enum wire_side side, struct wire_message *message,
                                   uint64_t now_ms)
{
    const uint32_t number = (uint32_t)(copy - copies->list) + 1;
    enum trigger_action action;

    copies_lock(copies);
    if (side == WIRE_CLIENT) {
        const struct trigger_sender sender = {
            .copy = number,
            .is_locked = claims_hold(&copy->claims, now_ms),
            .past = &copy->past,
        };

        action = trigger_request(&copies->trigger, sender, &message->request, now_ms);
        claims_request(&copy->claims, &message->request, now_ms);
    } else {
        action = trigger_response(&copies->trigger, number, message, now_ms);
        claims_response(&copy->claims, message, now_ms);
    }
    if (action == TRIGGER_FREEZE) {
        copy->is_frozen = true;
    }
    copies->held_write = copies->trigger.race.write.number;
    copies->held_until_ms = copies->trigger.race.end_ms;
    copies_unlock(copies);
    return action;
}

/* Describes the socket at the other end of `fd`. Returns false if that is gone. */
static bool peer_describe(int fd, struct inet_diag_sockid *out_id)
{
    struct sockaddr_in own = {0}, peer = {0};
    socklen_t len = sizeof own;

    if (getsockname(fd, (struct sockaddr *)&own, &len) != 0) {
        return false;
    }
    if (getpeername(fd, (struct sockaddr *)&peer, &len) != 0) {
        return false;
    }
    *out_id = (struct inet_diag_sockid){
        .idiag_src = {peer.sin_addr.s_addr},
        .idiag_sport = peer.sin_port,
        .idiag_dst = {own.sin_addr.s_addr},
        .idiag_dport = own.sin_port,
        .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE},
    };
    return true;
}

/* Returns 0 or an errno. */
static int inode_ask(int netlink, const struct inet_diag_sockid *id,
                     uint64_t *out_inode)
{
    const struct {
        struct nlmsghdr header;
        struct inet_diag_req_v2 body;
    } request = {
        .header = {.nlmsg_len = sizeof request,
                   .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                   .nlmsg_flags = NLM_F_REQUEST},
        .body = {.sdiag_family = AF_INET, .sdiag_protocol = IPPROTO_TCP, .id = *id},
    };
    struct {
        struct nlmsghdr header;
        union {
            struct inet_diag_msg socket;
            struct nlmsgerr error;
        };
    } reply = {0};

    if (send(netlink, &request, sizeof request, 0) < 0) {
        return errno;
    }
    /* The kernel has replied before send() returns. Further attributes are cut off. */
    if (recv(netlink, &reply, sizeof reply, MSG_DONTWAIT) < 0) {
        return errno;
    }
    if (reply.header.nlmsg_type == NLMSG_ERROR) {
        return -reply.error.error;
    }
    *out_inode = reply.socket.idiag_inode;
    return 0;
}

/* Returns 0 if the other end has been closed, or cannot be looked up. */
static uint64_t peer_inode(struct copies *copies, int fd)
{
    struct inet_diag_sockid id;
    uint64_t inode = 0;
    int netlink, error;

    if (!peer_describe(fd, &id)) {
        return 0;
    }
    netlink = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG);
    if (netlink < 0) {
        copies->lookup_errno = errno;
        return 0;
    }
    error = inode_ask(netlink, &id, &inode);
    (void)close(netlink);
    if (error != 0 && error != ENOENT) {
        copies->lookup_errno = error;
    }
    return inode;
}

struct search {
    struct copies_sockets *known;
    struct copy *copy;
};

static void socket_note(void *ctx, uint64_t inode)
{
    const struct search *search = ctx;
    struct copies_sockets *known = search->known;

    if (known->count < COPIES_SOCKETS_MAX) {
        known->list[known->count].inode = inode;
        known->list[known->count].copy = search->copy;
        known->count++;
    }
}

static void sockets_search(struct copies *copies, struct copies_sockets *known)
{
    known->count = 0;
    for (uint32_t i = 0; i < copies->count; i++) {
        struct search search = {.known = known, .copy = &copies->list[i]};
        pid_t root = search.copy->root;

        if (root != 0) {
            descendants_sockets(root, socket_note, &search);
        }
    }
}

static struct copy *known_find(const struct copies_sockets *known, uint64_t inode)
{
    for (uint32_t i = 0; i < known->count; i++) {
        if (known->list[i].inode == inode) {
            return known->list[i].copy;
        }
    }
    return NULL;
}

struct copy *copies_find_owner(struct copies *copies, struct copies_sockets *known,
                               int fd)
{
    struct copy *owner;
    uint64_t inode;

    if (copies->count == 0) {
        return NULL;
    }
    inode = peer_inode(copies, fd);
    if (inode == 0) {
        return NULL;
    }
    /* One search finds all connections of a burst. It misses a socket that moves to
     * another descriptor meanwhile, as those of libkv do once they are connected. */
    owner = known_find(known, inode);
    for (int i = 0; owner == NULL && i < SEARCHES_MAX; i++) {
        sockets_search(copies, known);
        owner = known_find(known, inode);
    }
    return owner;
}
