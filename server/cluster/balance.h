/* server/cluster/balance.h - leaders go back to where the map wants them, one at a
 * time, and away from a disk that is stuck or full.
 *
 * After restarts a few nodes lead everything. Each node looks at the groups that it
 * leads itself: when a group's preferred node is up for a while, caught up, and
 * nothing has been changing, leadership is handed over. Never more than one at a time,
 * and never to a node that lags or whose disk is stuck or full.
 *
 * While leaders are colocated (colocation.h), one node is the preferred one of all
 * groups, `meta` included.
 *
 * Nodes with --lead come before those that the map prefers. Each says so of itself, and
 * all go by the map's order: so no two settings make nodes hand a group to and fro.
 *
 * A leader whose disk hangs keeps its followers content with heartbeats, and takes no
 * writes once what it holds in memory is full. So a node gives all of its groups away
 * then. They come back when it has caught up. The same holds for a full disk, as long
 * as W other voters have space (server/condition.h), and for an avoided node, as long
 * as a better voter runs. An avoided node also campaigns later than the others.
 *
 * handover.h chooses every successor. Only a leader that cannot serve well hands over
 * to one that is not steady or lags.
 *
 * Threads:  loop thread.
 */
#ifndef KV_SERVER_CLUSTER_BALANCE_H
#define KV_SERVER_CLUSTER_BALANCE_H

#include "server/node.h"

enum {
    BALANCE_FEW = 64,          /* Groups led here, above which it goes faster. */
    BALANCE_EVERY_MS_MIN = 50, /* And so fast at most. */
    BALANCE_EVERY_MS = 1000,   /* At most one transfer in this time. */
    BALANCE_STABLE_MS = 5000,  /* Without links lost or elections won here. */
    BALANCE_AGAIN_MS = 10000,  /* A group whose transfer failed is left alone. */
    BALANCE_LAG_MAX = 64,      /* Entries that the target may miss. */
    BALANCE_LAG_MS = 200,    /* Or the time in which it must reach the commit index. */
    BALANCE_REPORT_MS = 150, /* For a peer to report that its disk is stuck. */
    BALANCE_RANK_MS = 10,    /* From a change of a leader to a new ranking. */
    BALANCE_FLEE_MS = 500,   /* Between tries to get away from such a disk. */
};

/* A replica is new or has a new leader, so it soon needs its preference. */
void balance_expect_election(struct node *n);
/* The node began or ceased to lead a group, or its leader changed. */
void balance_note(struct node *n, group_id group, bool leads);
/* A link was lost: wait until things are quiet. */
void balance_disturbed(struct node *n);
/* It has --lead, and its disk has not been stuck of late. */
bool balance_wants_to_lead(const struct node *n);
/* Tests switch it off. */
void balance_enable(struct node *n, bool on);

/* Groups led here; and transfers that it began. */
uint32_t balance_leading(const struct node *n);
uint64_t balance_transfers(const struct node *n);

#endif
