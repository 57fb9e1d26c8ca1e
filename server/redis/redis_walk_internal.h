/* server/redis/redis_walk_internal.h - the state of a walk over all groups, shared by
 * redis_walk.c, redis_walk_ahead.c and redis_scan.c.
 *
 * Threads:  the event loop's. */
#ifndef KV_SERVER_REDIS_REDIS_WALK_INTERNAL_H
#define KV_SERVER_REDIS_REDIS_WALK_INTERNAL_H

#include "server/apply/fields.h"
#include "server/redis/redis_internal.h"

enum {
    WALK_OWN = EVAL_DATABASES, /* The internal keys, as an extra database. */
};

enum walk_kind {
    WALK_KEYS,
    WALK_COUNT,
    WALK_DELETE,
    WALK_WAIT,
};

struct bound {
    size_t len;
    uint8_t bytes[KV_BOUND_BYTES_MAX];
};

struct redis_walk {
    struct redis *frontend;
    struct redis_session *session; /* NULL for a background key count. */
    enum walk_kind kind;
    uint32_t databases;     /* A bitmap. */
    uint32_t needs;         /* Skips keys on which the user lacks this permission. */
    struct bound low, high; /* Enclose all matches; an empty `high` is unbounded. */
    struct buf filter;      /* KEYS: pattern and type, as bulk strings. */
    uint64_t wanted;        /* KEYS: keys to examine; WAIT: replicas. */
    uint64_t examined;      /* KEYS */
    uint64_t begin_ms, end_ms;

    /* INFO takes a group's stored count of a large database instead of counting it. */
    bool takes_stored;
    group_id stored_group; /* The last group that was asked for its stored counts. */
    uint32_t stored_databases; /* A bitmap of those that were taken from it. */

    uint64_t cursor; /* SCAN */
    uint32_t restarts;
    struct redis_walk *next_asking;

    uint64_t layout;
    uint64_t outdated_ms; /* Since when this step is being repeated; 0: it is not. */
    group_id group;       /* Groups with lower ids are done. */
    struct bound from, to;
    uint32_t db;        /* Of the current span. */
    bool is_mid_span;   /* The step continues or repeats an earlier one. */
    struct dlist ahead; /* Steps of later spans that were sent early, in order. */

    uint64_t counts[EVAL_DATABASES + 1]; /* WAIT: [0] is the replica count. */
    struct buf found;                    /* Bulk strings. */
    bool is_complete;
};

static inline struct kv_bytes bound_bytes(const struct bound *b)
{
    return kv_bytes(b->bytes, b->len);
}

static inline void bound_set(struct bound *b, struct kv_bytes bytes)
{
    b->len = KV_MIN(bytes.len, sizeof b->bytes);
    (void)fields_put_bytes(b->bytes, kv_bytes(bytes.data, b->len));
}

/* Defers the call and returns a walk over the keys that match `scan`. The session owns
 * the walk. Returns NULL after writing an error reply. */
struct redis_walk *redis_walk_keys_new(struct redis_call *c,
                                       const struct eval_scan *scan);

/* Replies with the keys that the session's walk has found, and frees the walk. */
void redis_walk_keys_reply(struct redis_call *c);

/* Moves the walk's position to the start of the next group. */
void redis_walk_next_group(struct redis_walk *w);

/* Starts or continues the walk at its position. May end the walk. */
void redis_walk_step(struct redis_walk *w);

/* Processes the reply to the current step of the walk `owner`, and continues. */
request_done redis_walk_step_done;

/* Wakes the walk's session. `failed` is NULL on success; otherwise the session replies
 * with that error, and the walk is freed. */
void redis_walk_end(struct redis_walk *w, const struct rpc_reply *failed);

/* ---- redis_walk_ahead.c ---- */

/* Sends `q`, the step at the walk's position, and keeps its reply for later. */
void redis_walk_ahead_send(struct redis_walk *w, const struct rpc_request *q);

/* Returns true if the step at the walk's position was sent early. Its reply then goes
 * to redis_walk_step_done(), possibly before this function returns. */
bool redis_walk_ahead_take(struct redis_walk *w);

/* Forgets the steps that were sent early. */
void redis_walk_ahead_drop(struct redis_walk *w);

#endif
