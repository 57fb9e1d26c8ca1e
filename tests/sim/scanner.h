/* tests/sim/scanner.h - checks that SCAN and KEYS omit no key while slots move.
 *
 * In seeds with the fault `groups`, Redis clients create a set of keys that nobody
 * deletes. A complete SCAN must return each key that existed when it began, and KEYS
 * must return each of them once.
 *
 * Threads: one. */
#ifndef KV_TESTS_SIM_SCANNER_H
#define KV_TESTS_SIM_SCANNER_H

#include "tests/sim/sim.h"

/* Zero-initialize. The sets have a bit for each key. */
struct scanner {
    enum {
        SCANNER_SET,
        SCANNER_SCAN,
        SCANNER_KEYS,
    } verb;
    uint32_t key;    /* Of a SET. */
    uint64_t conn;   /* The connection on which the scan began. */
    char cursor[24]; /* Empty: no scan is in progress. */
    uint32_t owed;   /* Keys that the scan has yet to return. */
    uint32_t known;  /* Keys that existed when the command was sent. */
};

/* Encodes the next command. */
void scanner_ask(struct sim *s, struct sim_client *c, struct scanner *k, struct buf *b);
/* Takes its whole reply; an empty one stands for an error or an unknown outcome. */
void scanner_take(struct sim *s, const struct sim_client *c, struct scanner *k,
                  struct kv_bytes reply);

#endif
