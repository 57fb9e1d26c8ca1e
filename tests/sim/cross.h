/* tests/sim/cross.h - clients whose transactions have keys of all groups.
 *
 *   cross.c        money moves between accounts without a {tag}, and sums to nothing;
 *                  transactions over the keys that all clients share
 *   cross_lists.c  lists are read and appended to, also by single requests and in RESP
 *   once.c         one such client sends transfers again
 *
 * They all ask on one beat, so that they meet each other's locks at a low rate.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SIM_CROSS_H
#define KV_TESTS_SIM_CROSS_H

#include "tests/sim/ask.h"
#include "tests/sim/kinds.h"
#include "tests/sim/lists.h"

enum {
    CROSS_ACCOUNTS = 12,
    CROSS_LEGS_MAX = 8, /* Accounts of one transfer. */
    CROSS_LISTS = 8,    /* In use at a time. */
};

/* What the clients of a seed share. */
struct crossers {
    uint32_t beat_us;
    char accounts[CROSS_ACCOUNTS][ASK_NAME_BYTES];
    uint64_t shown[SIM_GROUPS_MAX]; /* The highest token that a group has taken. */
    struct lists *lists;
    uint32_t keys, elements, adds; /* Given out so far. */
    struct cross_list {
        uint32_t key;     /* Odd: numbered keys, one per element; even: one value. */
        uint32_t adds;    /* Odd: asked for. */
        struct list seen; /* Even: the longest that anybody has seen. */
    } in_use[CROSS_LISTS];
};

extern const struct client_kind kind_cross_lists, kind_cross_redis;

/* Draws the faults of ambush.h, and bounds the load on a shared key. */
void cross_swarm(struct sim *s, const struct sim_swarm *fixed);
/* Nothing happens in a seed without these clients. */
void cross_open(struct sim *s);
void cross_close(struct sim *s);
/* The faults are over, and all is at peace: the sum, and the history of the lists. */
void cross_judge(struct sim *s, const struct peace *p);

/* Is it time to ask? Else the client is woken then. */
bool cross_is_beat(struct sim *s, struct sim_client *c);
/* Writes operations whose amounts sum to nothing. Returns how many. */
uint32_t cross_transfer(struct sim *s, struct sim_client *c,
                        struct rpc_txn_op out[CROSS_LEGS_MAX]);
/* Sends a kv.txn that was begun, at times with a short deadline. */
void cross_send(struct sim *s, struct sim_client *c, struct rpc_request *q,
                const struct rpc_txn *txn, struct buf *b);
/* Counts an answer, and fails the seed for an error that nothing explains. */
enum linear_outcome cross_outcome(struct sim *s, struct sim_client *c,
                                  const struct rpc_reply *r);

#endif
