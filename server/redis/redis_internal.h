/* server/redis/redis_internal.h - the state of the Redis front end and its sessions.
 * Private to server/redis/.
 *
 * A session is one client connection. Its current command is the first one in its
 * input. A command that cannot start or finish yet is deferred: it stays in the input,
 * and its handler is called again.
 *
 * Threads: loop thread. */
#ifndef KV_SERVER_REDIS_REDIS_INTERNAL_H
#define KV_SERVER_REDIS_REDIS_INTERNAL_H

#include "common/base/err.h"
#include "common/util/dlist.h"
#include "common/util/idmap.h"
#include "rpc/feature_level.h"
#include "server/auth/principal.h"
#include "server/redis/redis.h"
#include "server/redis/eval/eval.h"
#include "server/redis/eval/eval_table.h"
#include "server/request/once.h"

/* The prefix of the front end's internal keys, which belong to no database. */
#define REDIS_OWN_PREFIX "{redis}"

enum {
    /* Per session. Some clients write a whole pipeline before they read. */
    REDIS_INPUT_BYTES_MAX = 16 * 1024 * 1024,
    REDIS_INPUT_BYTES_LEAST = 64 * 1024,      /* Unless redis_input_is_short(). */
    REDIS_INPUT_BYTES_SMALL = 4096,           /* Always fits, to release a lock. */
    REDIS_UNREAD_BYTES_MAX = 8 * 1024 * 1024, /* Above this, no command starts. */
    REDIS_REPLY_BYTES_MAX = 16 * 1024 * 1024,
    REDIS_PARTS_MAX = 256,
    REDIS_SENT_BYTES_MAX = 4 * 1024 * 1024,
    REDIS_PART_COMMANDS_MAX = 1024,
    REDIS_PART_BYTES_ENOUGH = 256 * 1024,
    REDIS_NAME_BYTES = 128,       /* A client or library name, with NUL. */
    REDIS_SPARE_BYTES_MAX = 4096, /* An empty buffer keeps up to this capacity. */
    REDIS_SPARE_INPUTS = 16,

    REDIS_SCRIPTS_MAX = 500, /* In the cache. */
    REDIS_SCRIPTS_BYTES_MAX = 8 * 1024 * 1024,
    REDIS_CHANNELS_MAX = 128 * 1024,       /* Subscriptions per node. */
    REDIS_PATTERNS_MAX = 4096,             /* Distinct patterns. */
    REDIS_PATTERNS_BYTES_MAX = 128 * 1024, /* Every message is matched against them. */
    REDIS_KEY_PATTERNS_MAX = 64, /* Every key change is matched against them. */
    REDIS_SCANS_MAX = 16384,     /* SCAN cursors per node. */
    REDIS_SCANS_TAKEN_MAX = 256,
};

struct redis_mget;

/* How a part's reply is used. */
enum redis_join {
    JOIN_NONE,  /* Sent to the client. */
    JOIN_SUM,   /* One key of DEL or EXISTS. */
    JOIN_LIST,  /* One key of MGET. */
    JOIN_FETCH, /* Stored in `fetched` for the deferred current command. */
};

/* A part is parked until there is space to send its remaining commands, or to repeat
 * all of them.
 *
 *   OPEN ──► SENT ──► DONE ◄── MERGED
 *            ▲  └──► PARKED ◄────┘
 *            └─────────┘ */
enum redis_part_state {
    PART_OPEN,
    PART_SENT,
    PART_PARKED,
    PART_MERGED, /* Its commands are sent with an earlier part of the same slot. */
    PART_DONE,
};

/* An entry in a session's reply queue: consecutive commands of one slot, or replies of
 * the front end itself. The first part of a slot holds the batch, which includes the
 * commands of the parts merged into it. */
struct redis_part {
    struct redis_part *next;
    struct redis_part *next_open;
    struct redis_part *next_merged, *last_merged;
    struct redis_session *session;
    enum redis_part_state state;
    enum redis_join join;
    bool is_last; /* The last part of a joined reply. */
    bool is_write;
    bool is_sets;   /* All commands are plain SETs (redis_sets.c), */
    bool is_wide;   /* and they have several slots, */
    bool is_split;  /* and their transaction was refused. */
    bool is_alone;  /* No other command may join the batch. */
    bool is_quorum; /* All commands are quorum reads. */
    bool is_own;    /* See request_run.is_own. */
    struct eval_header header;
    uint32_t count;     /* Top-level commands in `body` that have no reply yet. */
    uint32_t own;       /* How many of the first commands reply through this part. */
    uint32_t txn_count; /* How many of the first SETs are in the transaction. */
    /* After a long transaction was refused: the time left for a short one. Or 0. */
    uint32_t short_ms;
    uint32_t retries;
    uint32_t max_age_ms;     /* For a stale read; 0 if linearizable. */
    struct once_ticket once; /* Of a write. */
    uint64_t begin_us;
    uint64_t token;       /* The token of KVD FENCE, or 0. */
    size_t charged_bytes; /* Its share of redis.parts_bytes. */
    struct buf lock, body, replies;
    /* Empty, unless the part is one read of several slots: then a bitmap of those. */
    struct buf slots;
    struct redis_mget *mget;     /* While that read runs; owned. */
    struct dlist_link sets_link; /* In redis_sets.queue, or in its transaction. */
};

enum channel_kind {
    CHANNEL_PLAIN,
    CHANNEL_PATTERN,
    CHANNEL_SHARD,
    CHANNEL_KINDS,
    /* Records of a CHANNELS frame that are not about channels (redis_scan.c). */
    CHANNEL_CURSOR_ASK,
    CHANNEL_CURSOR_REPLY,
};

/* The position of each command in eval_commands is below this. */
#define REDIS_COUNT_ONE(...) "x"
#define REDIS_COMMANDS_COUNT (sizeof(EVAL_COMMANDS(REDIS_COUNT_ONE)) - 1)

struct channel;
struct redis_lock_call;
struct redis_walk;
struct redis_cursor;
struct redis_script;
struct redis_sentinel;

struct redis_session {
    struct redis *frontend;
    struct dlist_link link; /* In the list of all sessions. */
    struct redis_session *next_ready;
    uint64_t conn;
    struct principal *principal; /* NULL if authentication is off. */
    uint64_t begin_ms, last_ms;
    bool is_closing; /* The client has disconnected or is being disconnected. */
    bool is_closed;  /* The connection has been freed. */
    bool ignores_input;
    bool is_ready, is_stalled;
    bool is_late; /* As conn_is_late(), but it outlasts the connection. */

    /* The client's settings. */
    bool is_3;
    uint8_t db;
    bool is_quorum;      /* KVD LEVEL quorum */
    uint32_t max_age_ms; /* KVD LEVEL stale; 0 if reads are linearizable. */

    /* Queued commands, from `in_at` on. A record is u32 length, u8 kind, bytes. */
    struct resp_scan scan;
    struct buf in;
    size_t in_at;
    bool is_begun;      /* The current command has been deferred. */
    uint32_t spread_at; /* The next key of a command that is split by key, or 0. */

    /* Started commands, in reply order. */
    struct redis_part *head, *tail;
    struct redis_part *open, *open_last; /* Not sent yet. */
    uint32_t parts, parked;
    size_t held_bytes; /* Replies buffered in parts. */

    /* The current command waits for a subrequest, whose reply goes to `fetched`. */
    bool is_waiting, has_fetched;
    struct buf fetched;
    struct redis_walk *walk;

    /* MULTI and WATCH. */
    bool is_multi, multi_failed, multi_writes, has_slot;
    uint16_t multi_slot;
    uint32_t multi_count, watched_count;
    struct buf multi, watched; /* Commands; pairs of row key and revision. */

    struct name_table subscriptions;
    uint32_t subscribed[CHANNEL_KINDS];

    /* GET does not access the remaining members, so they are not prefetched. */
    uint64_t written[NODE_GROUP_WORDS]; /* A bitmap of groups, for WAIT. */
    struct redis_lock_call *lock_call;  /* Of the current command, or NULL; owned. */
    struct buf fence_lock;              /* The last lock verified to be held. */
    uint64_t fence_token;               /* Its token, or 0. */
    struct buf multi_scripts;           /* SHA1s of the scripts with text in `multi`. */
    int64_t joined_count;
    struct buf joined, joined_error;
    char name[REDIS_NAME_BYTES], library[REDIS_NAME_BYTES], version[REDIS_NAME_BYTES];
};

/* The node's wide batches of SETs (redis_sets.c). */
struct redis_sets {
    struct dlist queue; /* Collected in this pass over the sessions. */
    struct dlist txns;  /* In flight. */
    struct idmap keys;  /* The hash of each key in `txns`, to its transaction. */
    uint32_t doublings; /* Of the bytes that a batch or a transaction may have. */
    uint64_t timed_ms;  /* When that was last adapted. */
};

struct redis {
    struct node *node;
    struct dlist sessions; /* The newest is first. */
    struct redis_session *ready, **ready_end;
    uint32_t sessions_count;
    size_t in_bytes, held_bytes; /* Totals over all sessions. */
    bool was_input_short;        /* At the latest flush. */
    size_t bytes_max;            /* The limit for each of these totals. */
    size_t parts_bytes;          /* The parts of all sessions, with their commands. */
    size_t gathered_bytes;       /* In replies being assembled: MGET, KEYS. */
    size_t loop_push_bytes;      /* Sent to subscribers in this loop iteration. */
    size_t loop_work;            /* In this loop iteration; roughly bytes. */
    uint64_t commands;
    const struct eval_command *last; /* For eval_command_again(). */
    uint64_t seed;
    uint16_t slots[EVAL_DATABASES + 1]; /* Of each database, then REDIS_OWN_PREFIX. */
    struct arena scratch;               /* For the current command. */
    struct buf text;                    /* The current command's reply. */
    uint32_t inputs_count;
    struct buf inputs[REDIS_SPARE_INPUTS]; /* Unused buffers for redis_session.in. */

    struct redis_part *spare; /* Unused parts. */
    uint32_t spare_count;
    struct redis_sets sets;

    struct name_table scripts;
    struct redis_script *scripts_oldest, *scripts_newest;
    size_t scripts_bytes;

    struct redis_cursor **cursors; /* REDIS_SCANS_MAX entries, or NULL. */
    uint32_t cursor_next;
    /* Entries whose scans have gone on at other nodes. They are reused first. */
    uint16_t cursors_taken[REDIS_SCANS_TAKEN_MAX];
    uint32_t cursors_taken_count;
    struct redis_walk *asking, **asking_end; /* Wait for a position; oldest first. */
    struct dlist abandoned_steps;            /* In flight for walks that have ended. */
    struct redis_walk *key_count_walk;
    uint64_t key_count_next_ms;
    uint64_t keys[EVAL_DATABASES]; /* The latest key counts, for INFO. */

    struct name_table channels, patterns;
    size_t patterns_bytes;                     /* Of their names. */
    size_t channels_bytes;                     /* The memory of both tables. */
    uint32_t subscriptions, key_subscriptions; /* Of this node's clients. */
    bool awaits_mirror;       /* A keyspace subscription waits for it to open. */
    uint64_t mirror_retry_ms; /* It has failed; until then subscriptions are refused. */
    /* Local keyspace patterns. */
    const struct channel *key_patterns[REDIS_KEY_PATTERNS_MAX];
    uint32_t key_patterns_count;
    struct buf broadcast;   /* Records for all peers. */
    struct buf push;        /* One message for one subscriber. */
    uint64_t synced_nodes;  /* A bitmap by position: have all local counts. */
    uint64_t sync_retry_ms; /* The earliest next attempt to sync the others. */
    bool had_subscribers;

    struct redis_sentinel *sentinel;      /* NULL before the first use; owned. */
    uint64_t sentinel_next_ms;            /* UINT64_MAX while nobody is subscribed. */
    uint64_t calls[REDIS_COMMANDS_COUNT]; /* For INFO commandstats. */
};

/* True if the parts take so much memory that a session may have only one. */
static inline bool redis_parts_are_short(const struct redis *frontend)
{
    return frontend->parts_bytes >= 2 * frontend->bytes_max;
}

/* True if so many sessions use their REDIS_INPUT_BYTES_LEAST, or their one part, that
 * the total is far above its limit. A session then queues one command at a time, and a
 * command or MULTI block must fit in REDIS_INPUT_BYTES_SMALL. */
static inline bool redis_input_is_short(const struct redis *frontend)
{
    return frontend->in_bytes >= 4 * frontend->bytes_max ||
           frontend->parts_bytes >= 8 * frontend->bytes_max;
}

/* These iterate over all sessions, and return NULL at the end. */
static inline struct redis_session *redis_session_first(const struct redis *frontend)
{
    return DLIST_ITEM(frontend->sessions.first, struct redis_session, link);
}

static inline struct redis_session *redis_session_next(const struct redis_session *s)
{
    return DLIST_ITEM(s->link.next, struct redis_session, link);
}

/* One call of the current command's handler. */
struct redis_call {
    struct node *n;
    struct redis_session *s;
    const struct eval_command *command;
    struct resp_args a;   /* The command's name and arguments. */
    struct resp_args all; /* Includes a KVD ONCE prefix. */
    struct kv_bytes raw;  /* `all` as received; empty if it was rewritten. */
    bool is_write;
    struct kv_bytes lock; /* KVD FENCE */
    uint64_t token;
    struct resp_out out;
    const uint8_t *slots; /* A bitmap, for a read of several slots; or NULL. */
    bool is_deferred;     /* [out] Call the handler again later. */
    bool is_last;         /* [out] Close the connection after the reply. */
};

/* ---- redis.c ---- */

/* Returns the front end, allocating it on first use; NULL if memory runs out. */
struct redis *redis_frontend(struct node *n);
void redis_wake(struct redis_session *s);
/* Prefetches the members that every command uses. `s` may be NULL. */
void redis_session_fetch(const struct redis_session *s);
/* Empties a buffer, and frees its memory if it is large. */
void redis_buf_reset(struct buf *b);
/* Frees a buffer's unused capacity if that is most of it. The limits count only the
 * contents, so call it for a buffer that may stay for long. The contents may move. */
void redis_buf_trim(struct buf *b);
/* Stops executing commands and closes the connection: after the buffered replies, or
 * immediately if `is_slow`. */
void redis_finish(struct redis_session *s, bool is_slow);
/* Returns true, and counts a refusal, if the session must not start a write because the
 * command may have waited during a pause of the node (server/pause.h). */
static inline bool redis_refuses_late(const struct redis_session *s)
{
    struct node *n = s->frontend->node;

    if (!s->is_late && !pause_is_unnoticed(&n->pause, node_recent_us(n))) {
        return false;
    }
    n->pause.refusals++;
    return true;
}
void redis_refuse_subcommand(struct redis_call *c);
/* Returns true if argument 1 is `word` and there are `count` arguments, or at least
 * -count if `count` is negative. */
bool redis_sub_is(const struct redis_call *c, const char *word, int count);

/* ---- redis_acl.c ---- */

/* Checks that the session may execute commands. Returns false if the call has an error
 * reply or is deferred. c->command is NULL for an unknown command. */
bool redis_admits(struct redis_call *c);
/* Authorizes and audits an action on a channel, or USER_ADMIN. Returns false after
 * writing an error reply. */
bool redis_may(struct redis_call *c, uint32_t action, struct kv_bytes name);
void redis_refuse(struct redis_call *c, uint32_t action, struct kv_bytes name);
/* Audits a permitted subscription to a channel or pattern. */
void redis_audit_subscription(const struct redis_call *c, struct kv_bytes name,
                              bool is_pattern);
/* Returns false if the call has an error reply or is deferred. */
bool redis_login(struct redis_call *c, struct kv_bytes user, struct kv_bytes secret);
struct kv_bytes redis_user(const struct redis_session *s);

/* ---- redis_part.c ---- */

/* Queues a reply of the front end itself, after all earlier replies. */
void redis_reply_queue(struct redis_session *s, struct kv_bytes reply);
/* Returns the deadline of a command, from now. */
uint32_t redis_command_ms(const struct node *n);
/* Returns the time for a batch that is being sent, which is `usual_ms` unless it is
 * tried again. Clears p->short_ms. */
uint32_t redis_part_ms_take(struct redis_part *p, uint32_t usual_ms);
/* Returns false if too many replies are unread; redis_drained() wakes the session. */
bool redis_may_reply(struct redis_session *s);
/* Appends to a reply that is assembled from many. Marks `b` as starved instead if all
 * sessions together hold too much output. redis_gathered() releases the bytes. */
void redis_gather(struct redis *frontend, struct buf *b, struct kv_bytes bytes);
/* The same for one of several buffers of a reply, which has `own_bytes` so far. */
void redis_gather_share(struct redis *frontend, struct buf *b, struct kv_bytes bytes,
                        size_t own_bytes);
void redis_gathered(struct redis *frontend, struct buf *b);
/* Appends a part to the reply queue. Without memory, closes `s` and returns NULL. */
struct redis_part *redis_part_push(struct redis_session *s,
                                   enum redis_part_state state);
/* Sends the open parts. With `parked`, also writes buffered replies and resends parked
 * parts, as space permits. */
void redis_parts_send(struct redis_session *s, bool parked);
void redis_parts_free(struct redis *frontend);
/* Completes the batch of the part `owner`, or its first reply->count commands. */
request_done redis_part_done;
/* Sends the commands in the first `bytes` of the body, which are of p->header.slot. */
void redis_batch_send(struct redis_part *p, size_t bytes);
/* Completes the first p->txn_count SETs with the outcome of their transaction.
 * `long_ms` is its timeout if it was long, and otherwise 0. */
void redis_part_sets_done(struct redis_part *p, const struct rpc_reply *reply,
                          uint32_t long_ms);
/* Adds the options with which the router can retry a write. */
void redis_options_number(const struct once_ticket *once, struct rpc_options *o);
/* Writes a kvd error with the error word that Redis clients act on. */
void redis_error(struct resp_out out, const struct rpc_reply *reply);

/* ---- redis_gather.c ---- */

/* Returns the part to whose body the caller must append one command; the command is
 * already counted. Returns NULL, and defers the call, if it must wait for another
 * part. c->is_write must say whether the command may write. */
struct redis_part *redis_part_open(struct redis_call *c, struct eval_header header,
                                   bool is_alone);
/* Defers the call and returns a part whose reply goes to s->fetched, or NULL if the
 * call must wait. Keys in the part must include their database prefix. */
struct redis_part *redis_fetch(struct redis_call *c, uint16_t slot);
void redis_part_add(struct redis_part *p, struct resp_args a, bool is_write);
/* Gets the slot of the command's database or first key; false if there is none. */
bool redis_slot_of(const struct redis_call *c, uint16_t *out);

/* ---- redis_sets.c ---- */

/* Returns true if the command may share a batch with plain SETs of other slots. */
bool redis_is_plain_set(const struct redis_call *c);
/* Returns the most SETs that a wide batch should have. */
uint32_t redis_sets_batch_max(const struct node *n);
/* Returns the bytes from which it should take no more. */
size_t redis_sets_bytes_enough(const struct redis *frontend);
/* Adapts that to the time that SETs of so many bytes have taken. */
void redis_sets_timed(struct redis *frontend, size_t bytes, uint64_t took_ms,
                      uint32_t timeout_ms);
/* Sends the first SETs of a wide batch, now or in redis_sets_flush(). */
void redis_sets_send(struct redis_part *p);
/* Sends the collected batches. Call after each pass over the sessions. */
void redis_sets_flush(struct redis *frontend);
void redis_sets_free(struct redis *frontend);

/* ---- redis_mget.c ---- */

/* Returns true if a command whose keys are in several slots is a read that is to show
 * one point in time. */
bool redis_is_atomic_read(const struct redis_call *c);
/* Executes the part's one command, and calls redis_part_done(), possibly before it
 * returns. Returns false instead if memory runs out. */
bool redis_mget_start(struct redis_part *p);
/* Call only while it has no subrequest, or at shutdown. `m` may be NULL. */
void redis_mget_free(struct redis_mget *m);

/* ---- redis_lock.c ---- */

/* Returns the native method of KVD LOCK, RENEW or UNLOCK; otherwise RPC_UNKNOWN. */
enum rpc_method redis_lock_method(struct resp_args a);
void redis_lock_command(struct redis_call *c, enum rpc_method method);
/* Verifies that the token of KVD FENCE was issued for its lock. Returns false if the
 * call has an error reply, or is deferred until the lock's group replies. */
bool redis_fence_check(struct redis_call *c);
/* Takes a disconnected client out of the queue of the lock that it waits for. */
void redis_lock_cancel(struct redis_session *s);

/* ---- redis_multi.c ---- */

void redis_multi_queue(struct redis_call *c);
void redis_multi_end(struct redis_session *s);

/* ---- redis_script.c ---- */

/* Caches the script of an EVAL. Rewrites EVALSHA to EVAL if the script is known. */
void redis_script_find(struct redis_call *c);
void redis_scripts_free(struct redis *frontend);

/* ---- redis_walk.c ---- */

/* Recounts the keys of all databases in the background if the counts are old. With
 * `waits`, always recounts and defers the call until then. */
void redis_key_count_refresh(struct redis_call *c, bool waits);
void redis_walk_free(struct redis_walk *w);

/* ---- redis_walk_ahead.c ---- */

/* Call only at shutdown, when no subrequest will complete any more. */
void redis_abandoned_steps_free(struct redis *frontend);

/* ---- redis_scan.c ---- */

void redis_cursors_free(struct redis *frontend);
/* Processes a CHANNEL_CURSOR_* record from `node`. Returns 0 or KV_EPROTO. */
KV_MUST_CHECK int redis_cursor_take(struct redis *frontend, uint32_t node,
                                    enum channel_kind kind, struct kv_bytes name,
                                    struct kv_bytes position);
/* Restarts the scans whose position has not arrived by redis_cursors_deadline_ms(). */
void redis_cursors_tick(struct redis *frontend);
uint64_t redis_cursors_deadline_ms(const struct redis *frontend);

/* ---- redis_channels.c ---- */

/* Implements conn_protocol.reauthorize. */
void redis_reauthorize(void *session);
void redis_unsubscribe_all(struct redis_session *s);
void redis_channels_free(struct redis *frontend);
/* Sends one record to one peer. Returns false if it was not sent. */
bool redis_record_send(struct node *n, uint32_t node, enum channel_kind kind,
                       struct kv_bytes name, struct kv_bytes message);
/* Delivers `message`, unless it is empty, to the clients of this node that subscribe to
 * the channel by name. Returns false if there are none. */
bool redis_deliver_here(struct redis *frontend, struct kv_bytes name,
                        struct kv_bytes message);
/* Delivers a keyspace notification to the local subscribers of `name` and of matching
 * keyspace patterns, if they may watch `key`. */
void redis_keyspace_deliver(struct redis *frontend, struct kv_bytes key,
                            struct kv_bytes name, struct kv_bytes message);

/* ---- redis_notify.c ---- */

/* Returns true if a keyspace subscription would get the changes of all groups.
 * Otherwise the call is deferred or has an error reply. */
bool redis_keyspace_is_ready(struct redis_call *c);
/* Delivers the changes in the groups that this node has no replica of. */
void redis_keyspace_flush(struct redis *frontend);
/* Returns true for a channel or pattern of keyspace notifications. */
bool redis_is_keyspace_name(struct kv_bytes name);

/* ---- redis_cluster.c ---- */

#define REDIS_SWITCH_CHANNEL "+switch-master"

/* Announces failed nodes on REDIS_SWITCH_CHANNEL. Call at sentinel_next_ms. */
void redis_sentinel_tick(struct redis *frontend);
/* Writes the Redis node id: 40 hex digits and a NUL. */
void redis_node_name(const struct node *n, uint32_t node, char out[41]);
/* Returns this node's client address, which may be stored in `space`. */
const struct map_node *redis_own_address(const struct node *n, struct map_node *space);

/* ---- redis_info.c ---- */

/* Converts the call's output into one verbatim string. */
void redis_reply_text(struct redis_call *c);

/* ---- the commands of server/redis/eval/eval_table.h ---- */

#define REDIS_DECLARE(name, arity, flags, first, last, step, family, in_eval, \
                      in_frontend)                                            \
    void redis_cmd_##in_frontend(struct redis_call *c);
EVAL_COMMANDS(REDIS_DECLARE) /* NOLINT(readability-redundant-declaration) */
#undef REDIS_DECLARE

#endif
