/* rpc/reply.h - a server's replies: encoders for servers, one decoder for clients.
 *
 * Every success is a map with `at`: which group, at which revision and term, on which
 * node, at which level. Include rpc/msg.h, which includes this.
 *
 * Threads:  a decoder has one owner at a time.
 * Source:   docs/protocol.md.
 */
#ifndef KV_RPC_REPLY_H
#define KV_RPC_REPLY_H

#include "rpc/msg.h"
#include "rpc/trace.h"
#include "rpc/txn.h"

struct map;

/* Where and when a reply was true. On the wire:
 * [group, rev, term, node, level (its name), age_ms]. */
struct rpc_at {
    uint32_t group;
    uint32_t node; /* Node that answered. */
    uint64_t rev;  /* Of the group when it answered. */
    uint64_t term;
    enum rpc_level level;
    uint64_t age_ms; /* 0 unless stale; RPC_AGE_UNKNOWN. */
    /* Beside `at` in the result, where they are set: */
    struct kv_bytes token; /* Empty: none. */
    struct kv_bytes audit; /* Empty: none; redis.read, redis.write: the audit report. */
    uint64_t ttl_ms;       /* 0: none; a get: what is left of the key's time to live. */
    uint32_t replicas;     /* 0: none; a write with option w: replicas that hold it. */
    uint64_t fill;         /* 0: none; a get: the fill token that its asker holds. */
    uint64_t version; /* 0: none; a group's reply to a fan-out: the group's version. */
    bool has_swapped; /* A write with option if_rev: it was carried out; */
    bool swapped;
    bool leased;   /* A get: the key is bound to a lease, whose TTL is ttl_ms. */
    bool repeated; /* A write that was applied before: this is what came of it then. */
};

enum {
    /* No leader was heard of since the process began: age_ms of a stale read. */
    RPC_AGE_UNKNOWN = 0x7fffffff,
};

struct rpc_item {
    struct kv_bytes key;
    struct kv_bytes value;
    uint64_t rev;
    uint64_t ttl_ms; /* A range with option ttl: until it ends; 0: it does not. */
    bool leased;     /* Only with the option leased; ttl_ms is then the lease's. */
};

/* ---- encoders: each appends one whole response ---- */

/* rpc_reply_result(), further below, encodes the results that have no function here. */

/* found NULL: no such key, value nil, rev 0. Its key is not sent. */
void rpc_reply_get(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   const struct rpc_item *found);
void rpc_reply_put(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   uint64_t rev);
/* before NULL: there was no value. */
void rpc_reply_getset(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct rpc_item *before, uint64_t rev);

/* bf.*: the command's answer in RESP3, which holds no error, as the method's result. */
void rpc_reply_bloom(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     enum rpc_method method, struct kv_bytes answer);

/* lock.acquire and its kin. */
struct rpc_lock_result {
    bool acquired;
    uint64_t token;  /* acquired; else 0. */
    uint64_t oldest; /* acquired: the oldest token that is held beside it, or it. */
    uint32_t ttl_ms; /* Of the lease, or of the place in the queue. */
    uint32_t place;  /* Not acquired: 1 is the next; 0: not in the queue. */
    struct kv_bytes
        deadlock; /* Place 0: why it was given up; empty: for no deadlock. */
};

struct rpc_lock_holder {
    uint64_t token;
    struct kv_bytes owner;
    struct kv_bytes value;
    uint32_t left_ms; /* Of the lease, on the leader's clock. */
};
struct rpc_lock_info {
    const struct rpc_lock_holder *holders;
    uint32_t holders_count;
    uint32_t waiting;    /* Claims in the queue. */
    uint32_t permits;    /* 0: nobody holds it. */
    uint64_t last_token; /* 0: nobody holds it. */
};
void rpc_reply_info(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    const struct rpc_lock_info *info);

struct rpc_range_result {
    const struct rpc_at *ats; /* One per group asked. */
    uint32_t ats_count;
    const struct rpc_item *items; /* Ascending keys. */
    uint32_t items_count;
    bool more;             /* There are keys behind the last item. */
    struct kv_bytes next;  /* more: where to go on; nil on the wire otherwise. */
    struct kv_bytes token; /* Empty: none. */
};
void rpc_reply_range(struct buf *b, uint32_t msgid,
                     const struct rpc_range_result *result);

/* kv.count: how many keys a range has; `more` and `next` of one group's step. */
struct rpc_count_result {
    const struct rpc_at *ats; /* One per group asked. */
    uint32_t ats_count;
    uint64_t keys;
    bool more;             /* These are the keys before `next`. */
    struct kv_bytes next;  /* more: where to go on; nil on the wire otherwise. */
    struct kv_bytes token; /* Empty: none. */
};
void rpc_reply_count(struct buf *b, uint32_t msgid,
                     const struct rpc_count_result *result);

/* kv.delrange: one step of a range that is deleted. */
struct rpc_delrange_result {
    const struct rpc_at
        *ats; /* One per group asked; the first one's extras are sent. */
    uint32_t ats_count;
    uint64_t deleted;     /* Keys. */
    bool more;            /* There are keys of the range left, */
    struct kv_bytes next; /* from here on; nil on the wire otherwise. */
};
void rpc_reply_delrange(struct buf *b, uint32_t msgid,
                        const struct rpc_delrange_result *result);

/* What came of one operation; fields that its verb does not have are 0. */
struct rpc_txn_result {
    enum rpc_txn_verb verb;
    bool found;                   /* get */
    bool deleted;                 /* del */
    bool more;                    /* range */
    struct kv_bytes value;        /* get: found; add: the key */
    struct kv_bytes next;         /* range: more */
    int64_t number;               /* incr */
    uint64_t rev;                 /* get: of the value; put, del, incr: of the write. */
    const struct rpc_item *items; /* range */
    uint32_t items_count;
};

/* results: of the list that was carried out, in its order. */
void rpc_reply_txn(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   bool succeeded, uint64_t rev, const struct rpc_txn_result *results,
                   uint32_t results_count);

/* The same with more: of a transaction over groups, or of a method txn.*. */
struct rpc_txn_more {
    const struct rpc_at
        *ats;           /* One per group that took part, the first group's first. */
    uint32_t ats_count; /* 0: neither they nor the next two are sent. */
    uint32_t tries;
    uint32_t waited_ms;   /* Before the last try began. */
    struct kv_bytes vote; /* txn.*; a node finds it in `value`. */
};
void rpc_reply_txn_more(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                        bool succeeded, uint64_t rev,
                        const struct rpc_txn_result *results, uint32_t results_count,
                        const struct rpc_txn_more *more);

/* The members of struct rpc_result. They are a macro so that a struct of the server can
 * embed them without a prefix. rpc/result.c says which of them each method sends. */
#define RPC_RESULT_MEMBERS                                                        \
    struct rpc_at at;                                                             \
    bool found, deleted, swapped, has_value, more, succeeded, released;           \
    uint64_t rev;                                                                 \
    int64_t number; /* incr: the sum; delrange, count: keys; redis.*: replies. */ \
    struct kv_bytes                                                               \
        value; /* cas: the current value; add: the key; txn.*: the vote. */       \
    struct kv_bytes next;                                                         \
    struct kv_bytes changed;  /* With the option since; empty: no key has. */     \
    const struct rpc_at *ats; /* One per group of a range or transaction. */      \
    const struct rpc_item *items;                                                 \
    const struct rpc_txn_result *results;                                         \
    uint32_t ats_count, items_count, results_count;                               \
    uint32_t tries, waited_ms;                                                    \
    uint32_t w;                                                                   \
    struct rpc_lock_result lock; /* keepalive: only ttl_ms. */                    \
    struct rpc_lock_info info;

struct rpc_result {
    RPC_RESULT_MEMBERS
};

/* Appends the result of `method`, which must be one that rpc/result.c encodes from a
 * struct rpc_result. Members that the method does not send are ignored. */
void rpc_reply_result(struct buf *b, uint32_t msgid, enum rpc_method method,
                      const struct rpc_result *result);

struct rpc_hello {
    struct kv_bytes server;  /* "kvd" */
    struct kv_bytes version; /* "0.1.0" */
    uint32_t proto;          /* RPC_PROTO */
    uint32_t node;
    uint64_t cluster;     /* On the wire: 16 hex digits. */
    uint64_t time_ms;     /* Of the cluster, as far as the node knows. */
    uint64_t clock_ms;    /* The node's wall clock. */
    struct kv_bytes user; /* Who is logged in; empty: nobody. */
    uint32_t level;       /* The cluster's feature level; 0: left out. */
};
void rpc_reply_hello(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     const struct rpc_hello *hello);

struct rpc_session {
    uint64_t session;
    uint32_t ttl_ms;  /* How long results are kept. */
    uint64_t time_ms; /* Of the cluster, as far as the node knows. */
};
/* One for session.open, with all fields; .keepalive has no session, .close is true. */
void rpc_reply_session(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       const struct rpc_session *session);
void rpc_reply_session_closed(struct buf *b, uint32_t msgid, const struct rpc_at *at);

/* kv.watch: its number, and the position that it begins at. */
void rpc_reply_watch(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     uint64_t watch, struct kv_bytes pos);
/* kv.unwatch: there was such a watch. */
void rpc_reply_unwatch(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                       bool ended);

/* What cluster.status says of the whole cluster. */
struct rpc_cluster {
    uint32_t level;     /* Feature level (rpc/feature_level.h), */
    uint32_t level_max; /* and the highest that all nodes speak; 0: one is down. */
    /* Backup and rescue need a kvctl that knows this feature level; 0: not sent. */
    uint32_t min_client;
    uint32_t differing; /* Groups whose replicas hold different data. */
    /* Groups of the answering node, `meta` among them, whose voters do not follow the
     * map yet. */
    uint32_t moving;
    /* Nodes that it does not hear, and for how many seconds it has not. */
    uint32_t silent_count;
    uint32_t silent[KV_NODES_MAX];
    uint32_t silent_s[KV_NODES_MAX];
    bool is_cut_off; /* From the quorum of `meta`, so its map may be outdated. */
};

/* One group in cluster.status, as the answering node knows it. */
struct rpc_group_status {
    uint32_t id;
    uint32_t leader; /* Node id, 0: unknown. */
    uint64_t term;
    uint64_t commit;
    uint64_t applied; /* On the answering node; 0 when it holds no replica. */
    uint32_t w;
    uint32_t voters_count;
    uint32_t voters[KV_REPLICAS_MAX * 2]; /* Node ids. */
};
void rpc_reply_status(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct map *map, const struct rpc_cluster *cluster,
                      const struct rpc_group_status *groups, uint32_t groups_count);

/* A group whose voters are not those that the map wants. */
struct rpc_move {
    uint32_t group;
    uint32_t age_ms;       /* Since its leader took it up, */
    uint32_t still_ms;     /* and since it last got on. */
    uint64_t bytes;        /* Of the group's keys and values, */
    uint64_t copied;       /* and of them at the new replica that has the least. */
    struct kv_bytes state; /* "waiting", "copying", "voting" or "stuck" */
    struct kv_bytes why;   /* stuck: the cause, as words. */
    uint32_t from_count, to_count;
    uint32_t from[KV_REPLICAS_MAX]; /* Nodes that lose their vote; no lost disks. */
    uint32_t to[KV_REPLICAS_MAX];   /* Nodes that get one. */
};

/* A resharding job. */
struct rpc_job {
    uint32_t moves_left, slots_left; /* The current move included, until it switches. */
    uint64_t bytes_left;             /* An estimate for those slots. */
    uint32_t from, to;               /* The groups of the current move; 0: no move. */
    uint64_t bytes, copied;          /* Of the current move; `bytes` is an estimate. */
    uint32_t age_ms;                 /* Since the current move began, */
    uint32_t still_ms;               /* and since it last made progress. */
    uint32_t canceled;               /* 1: the job restores the former groups. */
    /* "waiting", "copying", "switching", "purging", "aborting", "retiring" or
     * "stuck" */
    struct kv_bytes state;
    struct kv_bytes why; /* stuck: the cause and the remedy. */
};
/* `job` is NULL if there is none. */
void rpc_reply_moves(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                     const struct rpc_move *moves, uint32_t moves_count,
                     const struct rpc_job *job);

/* leaders: one node id (0 unknown) per group of the map, in its order; or NULL. */
void rpc_reply_map(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                   const struct map *map, const uint32_t *leaders, bool is_cut_off);

/* What became of the cluster map. */
struct rpc_change {
    uint64_t epoch;       /* Of the map now, or with dry_run then. */
    uint32_t level;       /* Of the cluster. */
    uint32_t replicas;    /* That are made anew, that of `meta` included. */
    uint64_t bytes;       /* That are copied for them. */
    struct kv_bytes told; /* All that as a sentence. */
    struct kv_bytes note; /* cluster.add: the effect on the replication factor. */
};
void rpc_reply_change(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                      const struct rpc_change *change);

/* cluster.door. user.list and user.fetch are answered as a get: `value` is the table,
 * `rev` its revision; user.set as a cas. cluster.facts as a get: `value` is the report
 * (rpc/admin/diagnostics.h). */
void rpc_reply_auth(struct buf *b, uint32_t msgid, const struct rpc_at *at,
                    const struct rpc_auth *auth);

/* "CODE text". Codes without a word of their own become BUSY (KV_ENOMEM) or UNKNOWN. */
void rpc_reply_error(struct buf *b, uint32_t msgid, const struct rpc_error *error);

/* ---- the client's side ---- */

/* Lists in a reply, valid as long as the decoder's last message. */
struct rpc_list {
    const void *objects; /* msgpack-c's, in the decoder's zone. */
    uint32_t count;
};

/* A field that the reply does not have is 0, false or empty; `has` tells. */
struct rpc_reply {
    uint32_t msgid;
    int error;                    /* 0, or the KV_E* of the error's word. */
    struct kv_bytes error_text;   /* Whole text, "NOT_LEADER 127.0.0.1:7410". */
    struct kv_bytes error_detail; /* The same behind the word. */
    struct rpc_at at;             /* The first one. */
    struct rpc_list ats;          /* All of them (rpc_reply_at_get()). */
    bool found;                   /* get */
    bool leased;                  /* get */
    bool deleted;                 /* del */
    uint64_t deleted_count;       /* delrange: `deleted` */
    uint64_t count;               /* count */
    bool swapped;                 /* cas */
    bool more;                    /* range, delrange */
    bool succeeded;               /* txn: all compares were true. */
    bool has_value;               /* `value` holds bytes (get, cas). */
    bool acquired;                /* acquire */
    bool released;                /* release */
    uint64_t fill;                /* get with fill_ms; 0: no token. */
    uint64_t lock_token;          /* acquire: `token` */
    uint64_t ttl_ms;         /* get; acquire, keepalive; session.open, .keepalive */
    uint32_t place;          /* acquire */
    uint64_t oldest;         /* acquire of a semaphore; 0: lock_token. */
    uint32_t waiting;        /* info */
    uint32_t permits;        /* info */
    uint64_t last_token;     /* info */
    struct rpc_list holders; /* info (rpc_reply_holder_get()) */
    bool has_number;         /* `number` holds incr's value. */
    struct kv_bytes value;
    int64_t number;
    uint64_t rev;
    struct rpc_list items;     /* range (rpc_reply_item_get()) */
    struct kv_bytes next;      /* range, delrange */
    struct kv_bytes changed;   /* range, count with the option since */
    struct rpc_list results;   /* txn (rpc_reply_result_get()) */
    uint32_t tries, waited_ms; /* txn over groups; else 0 */
    uint32_t node;             /* hello, status, map */
    uint32_t proto;            /* hello */
    uint64_t cluster;          /* hello, status, map */
    uint64_t epoch;            /* status, map, upgrade, replace */
    uint32_t cluster_level;    /* status, upgrade, replace: `level` */
    uint32_t level_max;        /* status: what all nodes speak; 0: not known */
    uint32_t min_client;       /* status */
    uint32_t differing;        /* status */
    uint32_t moving;           /* status */
    struct rpc_list joining;   /* status: nodes that are still to come, */
    struct rpc_list leaving;   /* and that go (rpc_reply_node_get()). */
    struct rpc_list away;      /* status: nodes whose replicas were placed elsewhere, */
    struct rpc_list readers;   /* that only learn, */
    struct rpc_list silent;    /* that are not heard, */
    struct rpc_list silent_s;  /* and for how long. */
    uint32_t heal_ms;          /* status */
    bool is_cut_off;           /* status, map */
    struct rpc_list drained;   /* status, map */
    struct rpc_list moves;     /* moves (rpc_reply_move_get()) */
    struct rpc_list jobs;      /* moves: at most one (rpc_reply_job_get()) */
    uint64_t bytes;            /* What changes the map, */
    struct kv_bytes told;      /* and this. acquire: `deadlock` */
    uint32_t w;                /* set_w */
    uint32_t replicas;         /* writes with option w; replace; else 0 */
    struct kv_bytes token;     /* Where one was asked for. */
    uint64_t time_ms;          /* hello, session.open, .keepalive */
    uint64_t session;          /* session.open */
    bool closed;               /* session.close */
    bool repeated;             /* put del cas incr: see rpc_at. */
    uint64_t watch;            /* watch */
    struct kv_bytes pos;       /* watch */
    bool ended;                /* unwatch */
    struct kv_bytes server;    /* hello */
    struct kv_bytes version;   /* hello */
    struct rpc_list groups;    /* status (rpc_reply_group_get()) */
    struct rpc_list leaders;   /* map (rpc_reply_node_get()) */
    struct kv_bytes user;      /* hello: who is logged in */
    uint32_t auth;             /* door: all of these by rpc_reply_auth_get() */
    uint64_t until_ms, warn_ms, authority_warn_ms;
    bool intermediate;
    struct rpc_list authorities;
    struct kv_bytes strangers;
    struct rpc_trace trace;  /* With option trace. */
    struct rpc_list quorums; /* A traced quorum read (rpc_reply_quorum_get()). */
    struct kv_bytes result;  /* The result's own bytes: map_decode_reply(). */
};

/* Reads one response that scan_feed() has let through with scan_limits_response.
 *
 * message  [in, borrowed while *out is used]
 * method   of the request that it answers.
 * Returns 0 (an error reply too: out->error), KV_EPROTO (not a response, or not one
 * that this method can have), KV_ENOMEM. All lists are checked here: their getters
 * below cannot fail. */
KV_MUST_CHECK int rpc_reply_decode(struct rpc_decoder *d, struct kv_bytes message,
                                   enum rpc_method method, struct rpc_reply *out);

/* The same for a bare tail (rpc_response_split()); out->msgid is 0. */
KV_MUST_CHECK int rpc_reply_decode_tail(struct rpc_decoder *d, struct kv_bytes tail,
                                        enum rpc_method method, struct rpc_reply *out);

/* The i-th of a list, i < count. */
void rpc_reply_at_get(const struct rpc_reply *r, uint32_t i, struct rpc_at *out);
void rpc_reply_item_get(const struct rpc_reply *r, uint32_t i, struct rpc_item *out);
void rpc_reply_group_get(const struct rpc_reply *r, uint32_t i,
                         struct rpc_group_status *out);
void rpc_reply_quorum_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_quorum *out);
void rpc_reply_move_get(const struct rpc_reply *r, uint32_t i, struct rpc_move *out);
void rpc_reply_job_get(const struct rpc_reply *r, uint32_t i, struct rpc_job *out);
void rpc_reply_auth_get(const struct rpc_reply *r, struct rpc_auth *out);
/* One operation's result in a reply to kv.txn. */
struct rpc_reply_op {
    bool found, deleted, more;
    bool has_value;        /* get */
    bool has_number;       /* incr */
    struct kv_bytes value; /* get; add: the key */
    int64_t number;        /* incr */
    uint64_t rev;
    struct rpc_list items; /* range (rpc_reply_list_item_get()) */
    struct kv_bytes next;  /* range with `more` */
};
void rpc_reply_result_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_reply_op *out);
void rpc_reply_list_item_get(const struct rpc_list *l, uint32_t i,
                             struct rpc_item *out);
uint32_t rpc_reply_node_get(const struct rpc_list *nodes, uint32_t i);
void rpc_reply_holder_get(const struct rpc_reply *r, uint32_t i,
                          struct rpc_lock_holder *out);

#endif
