/* tests/sim/kinds.h - kinds of clients: what they ask, and what they know of it.
 *
 * client.c has the connection, the waiting and the thinking; a kind chooses requests,
 * hears how each of them ended, and says at the end whether what is there is what it
 * was told. Each client of a seed is of one kind. A new kind is a row of KINDS_MAP and
 * a file of its own.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_KINDS_H
#define KV_TESTS_SIM_KINDS_H

#include "tests/sim/peace.h"
#include "tests/sim/sim.h"

enum {
    KINDS_OVER_MS = 3500,
    KINDS_PRINCIPALS_MIN = 4, /* The first clients of a seed with principals. */
    KINDS_SAVERS = 2,         /* The last ones of a seed with backups. */
    KINDS_FLOODERS = 4, /* Behind those, in a seed with a flood: every other locks. */
    KINDS_FILLERS = 3,  /* Behind those, in a seed with fill tokens. */
    KINDS_LARGE_CLIENTS = 2, /* Behind those, in a seed with large values. */
    KINDS_CROSSERS = 21, /* The last of all, in a seed with transactions over groups. */
};

struct client_kind {
    /* Makes c->own; NULL: it has none. kv_mem_free() frees it, after `close`. */
    void (*open)(struct sim *s, struct sim_client *c);
    void (*close)(struct sim *s, struct sim_client *c);
    /* The credentials for a new connection to c->node. NULL: unrestricted. */
    void (*come)(struct sim *s, struct sim_client *c, struct env_from *out);
    /* Picks the client's next request, notes it with ask_begin(), and encodes it.
     * False: nothing now, it thinks again. */
    bool (*choose)(struct sim *s, struct sim_client *c, struct buf *b);
    /* The answer, a success or an error. Ends the request with ask_finish(). */
    void (*answer)(struct sim *s, struct sim_client *c, const struct rpc_reply *r);
    /* In place of `answer`, for another protocol: takes whole answers off the front of
     * what has come. True: the request is over. */
    bool (*hear)(struct sim *s, struct sim_client *c, struct kv_bytes *io);
    /* It ended without one. NULL: nothing but ask_finish() as unknown. */
    void (*silence)(struct sim *s, struct sim_client *c);
    /* A notification, at any time. NULL: it must not get any. */
    void (*notice)(struct sim *s, struct sim_client *c, struct kv_bytes message);
    /* All is at peace, the last request is over: is everything there? kinds_peek()
     * shows it. NULL: nothing to look at. */
    void (*check)(struct sim *s, struct sim_client *c, const struct peace *p);
    /* All else is at peace: has all happened that was to happen by itself? It must
     * within KINDS_OVER_MS. NULL: there is nothing like that. */
    bool (*is_over)(struct sim *s, struct sim_client *c, const struct peace *p);
};

/* X(name for --kinds, its table) */
#define KINDS_MAP(X)               \
    X(plain, kind_plain)           \
    X(once, kind_once)             \
    X(bank, kind_bank)             \
    X(watch, kind_watch)           \
    X(lock, kind_lock)             \
    X(ends, kind_ends)             \
    X(redis, kind_redis)           \
    X(principals, kind_principals) \
    X(backup, kind_backup)         \
    X(flood, kind_flood)           \
    X(fill, kind_fill)             \
    X(cross, kind_cross)           \
    X(large, kind_large)           \
    X(stale, kind_stale)

enum kinds_number {
#define KINDS_ENUM(name, table) KINDS_##name,
    KINDS_MAP(KINDS_ENUM)
#undef KINDS_ENUM
    KINDS_COUNT,
};

#define KINDS_DECLARE(name, table) extern const struct client_kind table;
KINDS_MAP(KINDS_DECLARE)
#undef KINDS_DECLARE
/* The principals that speak RESP. */
extern const struct client_kind kind_principals_redis;

/* "once"; NULL behind the last. */
const char *kinds_name(uint32_t number);
/* Which kinds of clients a seed has: bits by number, at least one. */
uint32_t kinds_draw(struct sim *s);
/* The kind of this client: one of the seed's, drawn from the client's own chance. */
const struct client_kind *kinds_of(struct sim *s, struct sim_client *c);

/* The key's group by the newest map of a running node; 0: there is none. */
uint32_t kinds_group_of(const struct sim *s, struct kv_bytes key);

/* What the state holds under this key, at peace. False: no replica has to know. Not
 * found is an empty value. *out lives until the next call. */
bool kinds_peek(struct sim *s, const struct peace *p, struct kv_bytes key,
                struct kv_bytes *out);
/* Asks `is_over` of all clients; it fails the seed when that takes too long. */
bool kinds_are_over(struct sim *s, struct peace *p);
/* Calls `check` of all clients. */
void kinds_check(struct sim *s, const struct peace *p);

/* One seed in 64 has only fillers, and leaders that come back within a token's time. */
void fill_swarm(uint64_t seed, struct sim_swarm *w);

#endif
