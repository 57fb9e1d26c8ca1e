/* tests/sim/cross.h - clients that run cross-group transactions.
 *
 *   cross.c        transfers between accounts without a {tag}, which sum to 0;
 *                  transactions on the keys that all clients share
 *   cross_lists.c  list reads and appends, also as single requests and in RESP
 *   cross_leases.c    puts with leases, alone and in transactions
 *   cross_guards.c    transactions without pause on a key that becomes due
 *   cross_snapshot.c  ranges of the accounts, with and without `snapshot`
 *   cross_steps.c     one sequence of puts, deletes and renames
 *   cross_ranges.c    ranges, counts, transactions and MGET of that sequence's keys
 *   once.c         one client that retries transfers
 *
 * They send in synchronized bursts (beats), so that locks conflict even at a low rate.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_CROSS_H
#define KV_TESTS_SIM_CROSS_H

#include "tests/sim/ask.h"
#include "tests/sim/kinds.h"
#include "tests/sim/lists.h"
#include "tests/sim/steps.h"

enum {
    CROSS_ACCOUNTS = 12,
    CROSS_LEGS_MAX = 8, /* Accounts per transfer. */
    CROSS_LEASES = 3,
    CROSS_LISTS = 8, /* Lists in use at a time. */
};

enum cross_guard_use {
    GUARD_EXPIRES,       /* Transactions read a key with a TTL. */
    GUARD_LEASED,        /* They read a leased key. */
    GUARD_FORMER_HOLDER, /* They put keys with the lease, also after its end. */
    GUARD_USES,
};

/* State shared by a seed's clients. */
struct crossers {
    uint32_t beat_us;
    char accounts[CROSS_ACCOUNTS][ASK_NAME_BYTES];
    uint64_t shown[SIM_GROUPS_MAX]; /* Highest token that each group accepted. */
    struct lists *lists;
    struct steps steps;
    uint32_t keys, elements, adds; /* Allocated so far. */
    struct cross_list {
        uint32_t key;     /* Odd: one sequential key per element. Even: one value. */
        uint32_t adds;    /* Odd keys: appends requested. */
        struct list seen; /* Even keys: the longest list read. */
    } in_use[CROSS_LISTS];
    struct cross_lease {
        uint64_t granted; /* The highest token that a client has got. */
        uint64_t cleared; /* Replies have promised that the keys up to it are gone. */
        uint64_t ended;   /* The highest token of which a key was missing. */
    } leases[CROSS_LEASES];
    uint32_t racing_lease; /* 1 + the lock that a prompted client releases; 0: none. */
    struct cross_guard {
        enum cross_guard_use use;
        bool is_granted; /* The holder puts the key next. */
        uint64_t token;
        uint64_t from_us, until_us; /* When transactions are sent. */
    } guard;
};

extern const struct client_kind kind_cross_lists, kind_cross_redis, kind_cross_leases,
    kind_cross_snapshot, kind_cross_steps, kind_cross_ranges, kind_cross_mget,
    kind_cross_holder, kind_cross_guarded;

/* Draws the faults of ambush.h, and bounds the load on a shared key. */
void cross_swarm(struct sim *s, const struct sim_swarm *fixed);
/* These do nothing in a seed without such clients. */
void cross_open(struct sim *s);
void cross_close(struct sim *s);
/* Checks the sum and the history of the lists, after the liveness phase. */
void cross_judge(struct sim *s, const struct peace *p);

/* Returns whether a beat is in progress, and sets c->wake_us to the next beat. */
bool cross_is_beat(struct sim *s, struct sim_client *c);
/* Sets c->wake_us after a reply: to now if `has_more`, or else to the next beat. */
void cross_continue(struct sim *s, struct sim_client *c, bool has_more);
/* Returns whether the client's node promises one point in time without `snapshot`. */
bool cross_reads_are_atomic(const struct sim *s, const struct sim_client *c);
/* Call for a page that ends before its limits. Only resharding can excuse that. */
void cross_short_page_check(struct sim *s, const struct sim_client *c);
/* Writes increments that sum to 0. Returns their count. */
uint32_t cross_transfer(struct sim *s, struct sim_client *c,
                        struct rpc_txn_op out[CROSS_LEGS_MAX]);
/* Returns the amount in an account's value. */
int64_t cross_amount(struct sim *s, struct kv_bytes value);
/* Fails the seed unless the sum of all accounts is 0. */
void cross_sum_check(struct sim *s, int64_t sum, const char *when);
/* Sends a kv.txn after ask_begin(), sometimes with a short deadline. */
void cross_send(struct sim *s, struct sim_client *c, struct rpc_request *q,
                const struct rpc_txn *txn, struct buf *b);
/* Counts a reply, and fails the seed on an unexpected error. */
enum linear_outcome cross_outcome(struct sim *s, struct sim_client *c,
                                  const struct rpc_reply *r);

/* The name of a key of steps.h. The names ascend with the numbers. */
struct kv_bytes cross_step_key(uint32_t key, char out[ASK_NAME_BYTES]);
/* Returns whether the keys that a step puts have a TTL. They never expire in a seed. */
bool cross_step_has_ttl(const struct sim *s, uint32_t step);

#endif
