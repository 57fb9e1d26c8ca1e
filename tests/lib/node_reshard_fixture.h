/* tests/lib/node_reshard_fixture.h - runs resharding jobs on whole nodes (node_net.h).
 *
 * Requests go to the first running node, and its map is the one that is inspected.
 *
 * Threads:  one. */
#ifndef KV_TESTS_LIB_NODE_RESHARD_FIXTURE_H
#define KV_TESTS_LIB_NODE_RESHARD_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "server/apply/apply_move.h"
#include "tests/lib/node_net.h"

enum {
    RESHARD_JOB_MS_MAX = 120 * 1000,
    RESHARD_KEY_BYTES = 64,
};

const struct map *reshard_map(const struct net *net);

/* Sends cluster.set_groups for `ids`, such as "1-3,5". Returns the reply's error. */
int reshard_ask(struct net *net, const char *ids, bool dry_run, struct net_answer *out);
/* Starts the job, as soon as the leader of `meta` knows all groups' write quorums. */
void reshard_start(struct net *net, const char *ids);
void reshard_cancel(struct net *net);
/* Runs until no job is left in any running node's map. */
void reshard_finish(struct net *net);
/* reshard_start() and reshard_finish(). */
void reshard_to(struct net *net, const char *ids);

/* For net_run_until(). `ctx` points to a group id, whose leader has applied an IMPORT
 * of the current move, or its handoff (RELEASE or ACQUIRE). */
bool reshard_has_imported(struct net *net, void *ctx);
bool reshard_has_handed_off(struct net *net, void *ctx);
/* Runs in steps of 100 us until `done`, so that it stops within a move. */
void reshard_run_until(struct net *net, bool (*done)(struct net *net, void *ctx),
                       void *ctx);

/* Writes the `nth` key, from 0, of the form PREFIX + number that the ring assigns to
 * `from` now, and to `to` in a cluster of the groups 1 to `groups`. */
void reshard_key(const struct net *net, const char *prefix, uint32_t nth, group_id from,
                 group_id to, uint32_t groups, char out[RESHARD_KEY_BYTES]);

#endif
