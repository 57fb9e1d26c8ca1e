/* server/request/once.h - exactly-once writes for clients that do not number them.
 *
 * A front end gives such a write a session, a sequence number and a stamp. The router
 * can then resend it to a new leader, and the group applies it at most once
 * (diss. §6.3). A session has at most one write in flight per stored receipt.
 *
 * A group refuses a stamp that is far from its own time, and the times of two groups
 * can differ by days after an outage. The refusal states the group's time. The node
 * remembers it, and sends the write again with that stamp.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REQUEST_ONCE_H
#define KV_SERVER_REQUEST_ONCE_H

#include "server/request/request.h"

struct once;

/* What a session's receipt covers. */
enum once_scope {
    ONCE_SLOT,     /* A write of one key. */
    ONCE_ANY_SLOT, /* A transaction, whose receipt may be in any of its slots. */
    ONCE_GROUP,    /* A batch of Redis commands (server/redis/eval/eval_receipt.c). */
};

enum once_next {
    ONCE_DONE,
    ONCE_RESEND, /* No copy was applied. Call once_begin() with the same ticket. */
};

/* Zeroed before a write's first once_begin(). */
struct once_ticket {
    uint64_t session; /* With `seq` and `stamp_ms`, the options. 0 after the end. */
    uint64_t seq;
    uint64_t stamp_ms;
    uint64_t skew_ms; /* After ONCE_RESEND, the group's time minus the node's now_ms. */
    uint32_t id;      /* Of the session within its scope. */
    group_id group;   /* The slot's group at once_begin(). */
    uint8_t scope;
    uint8_t resends;
};

/* Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int once_new(struct once **out);
void once_free(struct once *o);

/* Numbers a write of `slot`, which ONCE_ANY_SLOT uses only to choose the stamp. Returns
 * false if no session is free, which cannot happen for ONCE_GROUP. */
bool once_begin(struct node *n, enum once_scope scope, uint16_t slot,
                struct once_ticket *io_ticket);
/* Frees the session, if the ticket has one. `code` and `text` are the reply's error, or
 * 0 if there is no reply. */
enum once_next once_end(struct node *n, struct once_ticket *io_ticket, int code,
                        struct kv_bytes text);
uint32_t once_in_flight(const struct node *n);
/* Returns true if once_begin() may have given out this session. */
bool once_owns_session(const struct node *n, uint64_t session);

/* Returns a stamp that the group of `slot` is expected to accept. */
uint64_t once_stamp(const struct node *n, uint16_t slot);
/* Examines another node's error for `req`. Returns true if the request has a stamp from
 * resolve.h, which has now been replaced, and must be sent again. */
bool once_restamp(struct node *n, struct request *req, int code, struct kv_bytes text);
/* As once_restamp() for an error of this node, but also submits the request again. */
enum request_verdict once_resubmit(struct request *req, int code, struct kv_bytes text);

#endif
