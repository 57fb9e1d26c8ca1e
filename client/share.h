/* client/share.h - connections that several clients share; share.c has the design.
 *
 * Threads: the loop's thread only. */
#ifndef KV_CLIENT_SHARE_H
#define KV_CLIENT_SHARE_H

#include "client/client.h"

enum {
    /* Leaves each member four calls in flight. More members open another share. */
    SHARE_MEMBERS_MAX = CONN_INFLIGHT_MAX / 4,
    /* A full share of such messages is within a node's buffers for one connection. */
    SHARE_MESSAGE_BYTES_MAX = 16 * 1024,
};

struct kv_share {
    struct call_link link;    /* First member. In io->shares until it breaks or ends. */
    struct kv_conn *socket;   /* The internal client's conn, which owns this struct. */
    struct call_link members; /* By kv_conn.member. */
    struct call_link writers; /* Members with queued calls, by kv_conn.writer. */
    uint32_t members_count;
    /* Requests without a response. The node counts them against its limit for the
     * connection even after their calls have ended. */
    uint32_t unanswered;
    uint64_t set;   /* kv_client.share_set of the members. */
    uint64_t files; /* kv_auth_files() when the share was created. */
    bool is_silent; /* A member gave up on it, and no response has arrived since. */
};

/* Lets the new client `c` share connections with `beside`, if their options allow. */
void kv_share_pair(struct kv_client *c, struct kv_client *beside);

/* Makes an idle conn a member of a share, in state GREETING. Returns false if the conn
 * must open its own socket. */
KV_MUST_CHECK bool kv_share_join(struct kv_conn *conn);
/* Makes a member idle. Its calls stay where they are. */
void kv_share_leave(struct kv_conn *conn);
/* Ends the share if it has no members and no calls. It is freed when its handles have
 * closed. */
void kv_share_settle(struct kv_share *s);

/* The node has answered hello. */
void kv_share_opened(struct kv_share *s);
/* The socket has broken: breaks all members and fails all calls. */
void kv_share_broken(struct kv_share *s, int error);
/* Passes a valid notification to each member's kv_route_leaders(). Returns 0 or the
 * first error. */
KV_MUST_CHECK int kv_share_leaders(struct kv_share *s, struct kv_bytes message);
/* A response of size `bytes` has arrived for `call`, which is still attached, or for a
 * call that has ended (NULL). */
void kv_share_answered(struct kv_share *s, struct kv_call *call, size_t bytes);

/* An open member has queued calls; they are written in this iteration of the loop. */
void kv_share_write_soon(struct kv_conn *conn);
/* Returns the next queued call to send, or NULL. Members whose next call cannot be sent
 * on the share leave it. */
struct kv_call *kv_share_next(struct kv_share *s);

#endif
