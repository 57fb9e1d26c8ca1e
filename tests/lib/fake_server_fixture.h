/* tests/lib/fake_server_fixture.h - a libkv client on a real event loop, connected
 * to a fake_server over loopback. Use it from the test's thread only.
 *
 * Programs that include this header run on a virtual clock, which passes only while the
 * test waits and all servers are idle (fake_server_fixture_clock.c). Deadlines and
 * measured times therefore do not depend on the machine's speed. */
#ifndef KV_TESTS_LIB_FAKE_SERVER_FIXTURE_H
#define KV_TESTS_LIB_FAKE_SERVER_FIXTURE_H

#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>
#include <uv.h>

#include "client/kv.h"
#include "common/base/err.h"
#include "tests/lib/fake_server.h"

enum {
    PROBE_WAIT_MS = 60000 /* No test waits longer than this for callbacks. */
};

/* Records the result of one call. */
struct probe {
    uint32_t calls; /* Callbacks so far. */
    int error;
    enum kv_result_outcome outcome;
    uint32_t sendings;
    bool repeated;
    uint64_t ended_ms;
    bool found;
    bool swapped;
    int64_t number;
    size_t items_count;
    char value[64];
    char text[1024];
    char endpoint[64];
    struct kv_client *free_it;  /* Freed in the callback. */
    struct kv_client *close_it; /* Closed in the callback. */
};

/* A fake server, an event loop and a client. */
struct rig {
    uv_loop_t loop;
    struct fake_server *server;
    struct kv_client *client;
    struct kv_client *neighbour; /* kv_options.beside of `client`, or NULL. */
};

/* A result callback that fills in the probe `ctx`. */
void probe_on_done(struct kv_client *client, const struct kv_result *r, void *ctx);

int rig_setup(void **state);
/* Like rig_setup(), with a neighbour that shares the client's system calls. */
int rig_setup_beside(void **state);
int rig_teardown(void **state);

/* Options for rig->server, without routing or sessions. */
struct kv_options rig_options(struct rig *rig);
/* Replaces rig->client. */
void rig_client(struct rig *rig, const struct kv_options *options);
/* Drains the loop and checks that it can be closed. */
void rig_finish(struct rig *rig);
/* Runs the loop until every probe has completed, and checks that none does twice. */
void rig_run(struct rig *rig, struct probe *probes, size_t count);
/* Runs one request to completion. */
struct probe rig_call(struct rig *rig, struct kv_request request);

/* Requests for the key "k". */
struct kv_request put_request(void);
struct kv_request get_request(void);

#endif
