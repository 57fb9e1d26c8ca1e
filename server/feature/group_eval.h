/* server/feature/group_eval.h - evaluates Redis command batches in a group.
 *
 * Threads:  loop thread. */
#ifndef KV_SERVER_FEATURE_GROUP_EVAL_H
#define KV_SERVER_FEATURE_GROUP_EVAL_H

#include "server/feature/write_overlay.h"
#include "server/group/group_internal.h"

struct group_eval {
    raft_term term;      /* Of `ahead`. */
    raft_index wait_for; /* None is evaluated before this is applied. */
    uint64_t count;      /* Batches evaluated; varies the random seed. */
    struct write_overlay ahead;
    struct buf reads; /* The read set of the last batch. */
};

/* A read with EVAL_ANY_SLOT is part of an atomic read (server/txn/atomic_read.h). Its
 * one command is followed by `kvd.since PART`, where PART is a txn.read that names the
 * command's keys. Instead of executing the command, the group may give one of these
 * replies: PART has the list `then`, and a key has changed after its revision; or the
 * group lacks a key's slot. */
#define GROUP_EVAL_CHANGED "-KVDCHANGED\r\n"
#define GROUP_EVAL_MOVED   "-KVDMOVED\r\n"

/* Appends kvd.since to a body, which records any error. */
struct part;
void group_eval_since_encode(struct buf *body, const struct part *since);

/* Prefetches the rows of a batch that is about to be queued. Passes every request. */
group_admit_fn group_eval_admit;
/* Serves a read-only batch from the current state. */
group_read_fn group_eval_serve;
/* Evaluates a queued Redis batch, whose effects become the command. */
group_propose_fn group_eval_propose;
/* Discards the overlay if evaluated batches were not appended. */
void group_eval_batch_ended(struct group *g, const struct write_batch *b);
/* Delivers the messages that an applied batch has published. */
group_reply_fn group_eval_reply;

#endif
