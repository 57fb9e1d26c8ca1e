/* tests/lib/kvctl_fixture_nodes.h - stand-ins for the local nodes that kvctl starts.
 *
 * kvd is a script that prints its arguments and sleeps. The ports that kvctl chooses
 * are never used: bind() takes a free port instead, the fixture answers HTTP readiness
 * checks, and every other connection goes to the box's server.
 */
#ifndef KV_TESTS_LIB_KVCTL_FIXTURE_NODES_H
#define KV_TESTS_LIB_KVCTL_FIXTURE_NODES_H

#include <netinet/in.h>

#include "client/kvctl/core/local.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#define KVD_SLEEPS \
    "echo \"$* [$NOTIFY_SOCKET$JOURNAL_STREAM$KVD_FAILPOINTS]\"; exec sleep 300"

struct ports {
    uint16_t server;   /* 0: bind() and connect() are not redirected. */
    struct text bound; /* " 1:15010" per bind(): last byte of the address, port. */
    /* Binding a port in [from, to] fails with `error`. */
    uint16_t from, to;
    int error;
    struct text asked; /* The ports of readiness checks. */
    uint32_t unready;  /* So many of the next checks get status 503. */
    int connect_error; /* An errno for readiness checks. */
    int page;          /* The fixture's socket of the last check, or -1. */
};

extern struct ports ports;

/* Includes frozen_setup(). Teardown checks that every child was reaped. */
int nodes_setup(void **state);
int nodes_teardown(void **state);
#define WITH_NODES(test) \
    cmocka_unit_test_setup_teardown(test, nodes_setup, nodes_teardown)

/* Writes an executable shell script. */
void kvd_write(const char *path, const char *script);
/* Waits until a file has `count` lines, and returns it in a static buffer. */
const char *lines_await(const char *path, uint32_t count);
/* Waits until the child is stopped. */
void assert_paused(pid_t pid);
void assert_not_paused(pid_t pid);

#endif
