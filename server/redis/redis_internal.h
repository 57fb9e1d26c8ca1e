/* server/redis/redis_internal.h - the door and its sessions. Private to server/redis/.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_REDIS_REDIS_INTERNAL_H
#define KV_SERVER_REDIS_REDIS_INTERNAL_H

#include "common/base/err.h"
#include "rpc/feature_level.h"
#include "server/auth/principal.h"
#include "server/redis/redis.h"
#include "server/redis/eval/eval.h"
#include "server/redis/eval/eval_table.h"

/* Before keys of the door's own, which no database shows. */
#define REDIS_OWN_PREFIX "{redis}"

enum {
    /* Of one session. Some clients write a whole pipeline before they read. */
    REDIS_INPUT_BYTES_MAX = 16 * 1024 * 1024,
    REDIS_INPUT_BYTES_LEAST = 64 * 1024,      /* However much all others have. */
    REDIS_UNREAD_BYTES_MAX = 8 * 1024 * 1024, /* Then no further command begins. */
    REDIS_ANSWER_BYTES_MAX = 16 * 1024 * 1024,
    REDIS_PARTS_MAX = 256,
    /* Runs that write and tell values cannot be asked again, and nobody knows how much
     * they will say. So many are under way at first and behind a large answer; each
     * small answer of the pipeline lets in one more. */
    REDIS_WINDOW_LEAST = 16,
    REDIS_SENT_BYTES_MAX = 4 * 1024 * 1024,
    REDIS_PART_COMMANDS_MAX = 1024,
    REDIS_PART_BYTES_ENOUGH = 256 * 1024,
    REDIS_NAME_BYTES = 128,       /* Of a client or its library, with a NUL. */
    REDIS_SPARE_BYTES_MAX = 4096, /* Of a buffer that is kept when it is empty. */
    REDIS_SPARE_INPUTS = 16,

    REDIS_SCRIPTS_MAX = 500, /* In the cache. */
    REDIS_SCRIPTS_BYTES_MAX = 8 * 1024 * 1024,
    REDIS_CHANNELS_MAX = 128 * 1024,       /* Subscriptions of a node, */
    REDIS_PATTERNS_MAX = 4096,             /* and its patterns. */
    REDIS_PATTERNS_BYTES_MAX = 128 * 1024, /* Each message is held against them. */
    REDIS_KEY_PATTERNS_MAX = 64, /* Each change of a key is held against these. */
    REDIS_SCANS_MAX = 16384,     /* Whose places a node remembers. */
};

/* What becomes of a part's answer. */
enum redis_join {
    JOIN_NONE,  /* It goes to the client. */
    JOIN_SUM,   /* One key of DEL or EXISTS. */
    JOIN_LIST,  /* One key of MGET. */
    JOIN_FETCH, /* The command at hand has asked for it, and is called again. */
};

/*  OPEN ──► SENT ──► DONE ◄── RIDING
 *           ▲  └──► PARKED ◄────┘    the rest, or all once more, when there is room
 *           └─────────┘ */
enum redis_part_state {
    PART_OPEN,
    PART_SENT,
    PART_PARKED,
    PART_MERGED, /* Its commands travel in an earlier part of their slot. */
    PART_DONE,
};

/* A place in the order of answers: for neighbours of one slot, or for what the door has
 * said itself. The first part of a slot carries the commands of its riders, too. */
struct redis_part {
    struct redis_part *next;
    struct redis_part *next_open;
    struct redis_part *next_merged, *last_merged;
    struct redis_session *session;
    enum redis_part_state state;
    enum redis_join join;
    bool is_last; /* Of those that are joined. */
    bool is_write;
    bool returns_values; /* Values. */
    bool is_alone;       /* No neighbour joins it. */
    bool is_own;         /* As request_run.is_own. */
    struct eval_head head;
    uint32_t count; /* Units of `body` that have no answer yet. */
    uint32_t own;   /* Of them, the first ones, whose answers come here. */
    uint32_t tries;
    uint32_t max_age_ms; /* Of a read; 0: it is linearizable. */
    group_id group;      /* SENT, is_write */
    uint32_t dedup_id;   /* SENT, is_write */
    uint64_t begin_us;
    uint64_t token; /* KVD FENCE; 0: none. */
    struct buf lock, body, answer;
};

enum channel_kind {
    CHANNEL_PLAIN,
    CHANNEL_PATTERN,
    CHANNEL_SHARD,
    CHANNEL_KINDS,
};

struct channel;
struct redis_lock_call;
struct redis_walk;
struct redis_cursor;
struct redis_script;

struct redis_session {
    struct redis *frontend;
    struct redis_session *prev, *next; /* Of all. */
    struct redis_session *next_ready;
    uint64_t conn;
    struct principal *principal; /* NULL: the node has no door. */
    uint64_t begin_ms, last_ms;
    bool is_closing;    /* The client has, or is being closed. */
    bool is_closed;     /* Its conn is. */
    bool ignores_input; /* No more input counts. */
    bool is_ready, is_stalled;

    /* What it has chosen. */
    bool is_3;
    uint8_t db;
    uint32_t max_age_ms; /* KVD LEVEL stale; 0: reads are linearizable. */

    /* Commands that have not begun: from `in_at` on, each u32 bytes, u8 kind, bytes. */
    struct resp_scan scan;
    struct buf in;
    size_t in_at;
    bool is_begun;      /* The first one has been called, and stays. */
    uint32_t spread_at; /* The next key of the first one; 0: none has gone. */

    /* Commands that have. */
    struct redis_part *head, *tail;
    struct redis_part *open, *open_last; /* Not sent yet. */
    uint32_t parts, parked;
    uint32_t window;   /* Above REDIS_WINDOW_LEAST. */
    size_t held_bytes; /* Answers in parts. */

    /* The first command needs the cluster: it is called again with what was fetched. */
    bool is_waiting, has_fetched;
    struct buf fetched;
    struct redis_walk *walk;

    /* MULTI and WATCH. */
    bool is_multi, multi_failed, multi_writes, has_slot;
    uint16_t multi_slot;
    uint32_t multi_count, watched_count;
    struct buf multi, watched; /* Commands; bulk strings: a row's key, its revision. */

    struct name_table subscriptions;
    uint32_t subscribed[CHANNEL_KINDS];

    /* From here on, what a GET does not look at. */
    uint64_t written[NODE_GROUP_WORDS]; /* Groups, for WAIT. */
    struct redis_lock_call *lock_call;  /* Of the first command, or NULL; owned. */
    struct buf fence_lock;              /* The last lock that was seen to be held, */
    uint64_t fence_token;               /* and its token; 0 if there is none. */
    int64_t joined_count;
    struct buf joined, joined_error;
    char name[REDIS_NAME_BYTES], library[REDIS_NAME_BYTES], version[REDIS_NAME_BYTES];
};

/* What numbered writes to one group need. A lane has one under way at a time. */
struct redis_dedup_pool {
    struct buf idle; /* u32 each; the last one is taken first. */
    uint32_t count;
    uint64_t skew_ms; /* The group's time less now_ms; 0: not heard. */
};

struct redis {
    struct node *node;
    struct redis_session *sessions, *ready, **ready_end;
    uint32_t sessions_count;
    size_t in_bytes, held_bytes; /* Of all sessions, */
    size_t bytes_max;            /* and the bound of each of these. */
    size_t gathered_bytes;       /* Of answers that are put together: MGET, KEYS. */
    size_t loop_push_bytes;      /* Bytes for subscribers in this turn. */
    size_t loop_work;            /* About bytes, in this turn. */
    uint64_t commands;
    const struct eval_command *last; /* For eval_command_again(). */
    uint64_t seed;
    uint16_t slots[EVAL_DATABASES + 1]; /* Of the databases, and of REDIS_OWN_PREFIX. */
    struct arena scratch;               /* Of the command at hand, */
    struct buf text;                    /* and what it answers. */
    uint32_t inputs_count;
    struct buf inputs[REDIS_SPARE_INPUTS]; /* Empty ones, for redis_session.in. */

    /* Numbered writes (server/redis/eval/eval_receipt.c). */
    struct redis_part *spare;
    uint32_t spare_count;
    uint64_t seq;
    uint64_t latest_ms, latest_at_ms;
    struct redis_dedup_pool dedup[KV_GROUPS_MAX];

    struct name_table scripts;
    struct redis_script *scripts_oldest, *scripts_newest;
    size_t scripts_bytes;

    struct redis_cursor **cursors; /* REDIS_SCANS_MAX of them, or NULL. */
    uint32_t cursor_next;
    struct redis_walk *key_count_walk;
    uint64_t key_count_next_ms;
    uint64_t keys[EVAL_DATABASES]; /* What the last one has counted. */

    struct name_table channels, patterns;
    size_t patterns_bytes;
    uint32_t subscriptions, key_subscriptions; /* Of this node's clients. */
    const struct channel *key_patterns[REDIS_KEY_PATTERNS_MAX]; /* Of them. */
    uint32_t key_patterns_count;
    struct buf broadcast;   /* For all other nodes. */
    struct buf push;        /* One message for one subscriber. */
    uint64_t synced_nodes;  /* Nodes that know all counts, by position. */
    uint64_t sync_retry_ms; /* The others are not told before. */
    bool had_subscribers;   /* Somebody has subscribed here. */
};

/* The command at hand. */
struct redis_call {
    struct node *n;
    struct redis_session *s;
    const struct eval_command *command;
    struct resp_args a;   /* Its own name and arguments; */
    struct resp_args all; /* with KVD ONCE before them. */
    struct kv_bytes raw;  /* `all` as it came; empty: it was changed. */
    bool is_write;
    struct kv_bytes lock; /* KVD FENCE */
    uint64_t token;
    struct resp_out out;
    bool is_deferred; /* [out] It has not begun, and is called again. */
    bool is_last;     /* [out] The connection is closed behind its answer. */
};

/* ---- redis.c ---- */

/* NULL: no memory. */
struct redis *redis_frontend(struct node *n);
void redis_wake(struct redis_session *s);
/* Prefetches the members that every command uses. `s` may be NULL. */
void redis_session_fetch(const struct redis_session *s);
/* Empties a buffer, and gives large memory back. */
void redis_buf_reset(struct buf *b);
/* Nothing more is carried out; the client is closed behind its answers, or at once. */
void redis_finish(struct redis_session *s, bool is_slow);
void redis_refuse_subcommand(struct redis_call *c);
/* Is argument 1 this word, and are there `count` arguments, or at least -count? */
bool redis_sub_is(const struct redis_call *c, const char *word, int count);

/* ---- redis_acl.c ---- */

/* May a command of this session begin at all? If not, the call has its error, or stays.
 * c->command is NULL for one that is not known. */
bool redis_admits(struct redis_call *c);
/* An action on a channel, or USER_ADMIN; it is noted as done. False: the call has its
 * error. */
bool redis_may(struct redis_call *c, uint32_t action, struct kv_bytes name);
void redis_refuse(struct redis_call *c, uint32_t action);
/* False: the call has its error, or stays. */
bool redis_login(struct redis_call *c, struct kv_bytes user, struct kv_bytes secret);
struct kv_bytes redis_user(const struct redis_session *s);

/* ---- redis_part.c ---- */

/* An answer of the door's own, behind all that came before. */
void redis_reply_queue(struct redis_session *s, struct kv_bytes answer);
/* Is there room for more answers? If not, redis_drained() wakes the session. */
bool redis_may_reply(struct redis_session *s);
/* Adds to an answer that is put together from many. Where all clients have too much of
 * that or unread, the buffer is starved instead. redis_gathered() gives it back. */
void redis_gather(struct redis *frontend, struct buf *b, struct kv_bytes bytes);
void redis_gathered(struct redis *frontend, struct buf *b);
/* A new place behind all others; NULL: no memory, and the session is over. */
struct redis_part *redis_part_push(struct redis_session *s,
                                   enum redis_part_state state);
/* Sends what is open; with `parked` what may go again, and answers that had no room. */
void redis_parts_send(struct redis_session *s, bool parked);
void redis_parts_free(struct redis *frontend);
/* One of kvd's errors in the words that Redis clients act on. */
void redis_error(struct resp_out out, const struct rpc_reply *reply);

/* ---- redis_gather.c ---- */

/* The part whose body takes one more command, counted already. NULL: the call stays
 * until one has ended. */
struct redis_part *redis_part_open(struct redis_call *c, struct eval_head head,
                                   bool is_alone);
/* A part whose answer comes back to the call as s->fetched; keys are rows' keys. */
struct redis_part *redis_fetch(struct redis_call *c, uint16_t slot);
void redis_part_add(struct redis_part *p, struct resp_args a, bool is_write);
/* The slot of a command's first key. False: it names none. */
bool redis_slot_of(const struct redis_call *c, uint16_t *out);

/* ---- redis_lock.c ---- */

/* Returns the native method of KVD LOCK, RENEW or UNLOCK; otherwise RPC_UNKNOWN. */
enum rpc_method redis_lock_method(struct resp_args a);
void redis_lock_command(struct redis_call *c, enum rpc_method method);
/* Verifies that the token of KVD FENCE was issued for its lock. Returns false if the
 * call has its error, or stays until the lock's group has replied. */
bool redis_fence_check(struct redis_call *c);
/* Takes a disconnected client out of the queue of the lock that it waits for. */
void redis_lock_cancel(struct redis_session *s);

/* ---- redis_multi.c ---- */

void redis_multi_queue(struct redis_call *c);
void redis_multi_end(struct redis_session *s);

/* ---- redis_script.c ---- */

/* EVAL notes its script; EVALSHA becomes an EVAL if the script is known. */
void redis_script_find(struct redis_call *c);
void redis_scripts_free(struct redis *frontend);

/* ---- redis_walk.c ---- */

/* Has the keys of all databases counted, if that is due; `waits`: now, for this
 * call. */
void redis_key_count_refresh(struct redis_call *c, bool waits);
void redis_walk_free(struct redis_walk *w);
void redis_cursors_free(struct redis *frontend);

/* ---- redis_channels.c ---- */

/* Implements conn_protocol.reauthorize. */
void redis_reauthorize(void *session);
void redis_unsubscribe_all(struct redis_session *s);
void redis_channels_free(struct redis *frontend);
/* To this node's subscribers of the name, and of patterns of keys that match it, who
 * may watch `key`. */
void redis_keyspace_deliver(struct redis *frontend, struct kv_bytes key,
                            struct kv_bytes name, struct kv_bytes message);

/* ---- redis_notify.c ---- */

/* Does this name or pattern ask for changes of keys? */
bool redis_is_keyspace_name(struct kv_bytes name);

/* ---- redis_cluster.c ---- */

/* 40 hex digits and a NUL. */
void redis_node_name(const struct node *n, uint32_t node, char out[41]);
/* Where clients reach this node. */
const struct map_node *redis_own_address(const struct node *n, struct map_node *space);

/* ---- redis_info.c ---- */

/* Appends text. */
void redis_print(struct buf *b, const char *format, ...) KV_PRINTF(2, 3);
/* What the call has written so far becomes one verbatim string. */
void redis_reply_text(struct redis_call *c);

/* ---- the commands of server/redis/eval/eval_table.h ---- */

#define REDIS_DECLARE(name, arity, flags, first, last, step, family, in_eval, \
                      in_frontend)                                            \
    void redis_cmd_##in_frontend(struct redis_call *c);
EVAL_COMMANDS(REDIS_DECLARE) /* NOLINT(readability-redundant-declaration) */
#undef REDIS_DECLARE

#endif
