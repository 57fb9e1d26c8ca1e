/* tests/lib/node_lock_fixture.h - a node_net cluster with a client that takes locks.
 *
 * Functions that return int return 0 or the reply's error. The others fail the current
 * cmocka test on an error.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_LIB_NODE_LOCK_FIXTURE_H
#define KV_TESTS_LIB_NODE_LOCK_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "rpc/slot.h"
#include "tests/lib/node_net.h"

enum {
    TTL_MS = 1000,
};

/* The cmocka state. */
struct fixture {
    struct net *net;
    struct rpc_decoder decoder;
    struct rpc_reply reply;    /* Of the last call. */
    struct net_client *client; /* Connected to node 1. */
};

int setup_nodes(void **state, uint32_t nodes, uint32_t replicas);
int setup(void **state);
int setup_alone(void **state);
/* Five nodes and one replica per group, so most nodes lack a given lock's group. */
int setup_spread(void **state);
int teardown(void **state);

#define CASE(name)   cmocka_unit_test_setup_teardown(name, setup, teardown)
#define SPREAD(name) cmocka_unit_test_setup_teardown(name, setup_spread, teardown)
#define ALONE(name)  cmocka_unit_test_setup_teardown(name, setup_alone, teardown)

struct rpc_request request_of(enum rpc_method method, const char *key);
struct rpc_request acquire_of(const char *name, const char *owner, uint32_t wait_ms);
void fence(struct rpc_request *q, const char *lock, uint64_t token);
int call(struct fixture *f, struct rpc_request *q);

/* Returns the token, or 0 if another owner holds the lock. */
uint64_t acquire(struct fixture *f, const char *name, const char *owner);
int keepalive(struct fixture *f, const char *name, uint64_t token);
bool release(struct fixture *f, const char *name, uint64_t token);
/* Leaves the reply of lock.info in f->reply. */
void info(struct fixture *f, const char *name);
int fenced_get(struct fixture *f, const char *key, const char *lock, uint64_t token);
int fenced_put(struct fixture *f, const char *key, const char *lock, uint64_t token);
/* A put fenced by the semaphore "s", whose oldest holder has the token `oldest`. */
int fenced_put_beside(struct fixture *f, const char *key, uint64_t token,
                      uint64_t oldest);

uint32_t group_of(struct fixture *f, const char *key);
/* Finds a key in the group of `like`, or in another group. `out` has 16 bytes. */
void key_near(struct fixture *f, const char *like, bool same, char *out);

#endif
