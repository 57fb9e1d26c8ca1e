/* server/reshard/reshard_status.c - derives the progress of a resharding job. */
#include "server/reshard/reshard_status.h"

#include <stdio.h>

#include "common/base/err.h"
#include "server/cluster/moves.h"
#include "server/cluster/reconcile.h"
#include "server/reshard/reshard.h"
#include "server/cluster/status_broadcast.h"

enum {
    SCRATCH_BLOCK_BYTES = 64 * 1024,
};

/* What the job waits for. It is stuck once still_ms reaches limit_ms. */
struct cause {
    uint64_t still_ms, limit_ms;
    char text[160];
};

#define CAUSE_SET(c, ...) (void)snprintf((c)->text, sizeof(c)->text, __VA_ARGS__)

/* ---- causes ---- */

static bool has_leader(const struct node *n, group_id group)
{
    struct peer_status_group status;

    return status_broadcast_of_group(n, group, &status);
}

static void cause_no_leader(struct cause *c, group_id group)
{
    if (group == NODE_META_GROUP) {
        CAUSE_SET(c, "group meta has no leader; start the nodes that are down");
    } else {
        CAUSE_SET(c, "group %u has no leader; start the nodes that are down", group);
    }
}

/* Names a known problem of the node, or else the symptom. */
static void cause_node(const struct node *n, uint32_t node, const char *symptom,
                       struct cause *c)
{
    const char *trouble = moves_node_trouble(n, node);

    CAUSE_SET(c, "node %u %s", node, trouble != NULL ? trouble : symptom);
}

/* Blames the first node that has a problem, since a job needs all nodes. */
static void cause_guess(const struct node *n, struct cause *c)
{
    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        const struct map_node *node = &n->map.nodes[i];

        if (node->state != MAP_JOINING && moves_node_trouble(n, node->id) != NULL) {
            cause_node(n, node->id, "", c);
            return;
        }
    }
    c->limit_ms = MOVES_SLOW_MS;
    CAUSE_SET(c, "unknown cause; check the logs of the groups' leaders");
}

static void cause_of_wait(const struct node *n, enum peer_move_wait wait,
                          uint32_t culprit, struct cause *c)
{
    switch (wait) {
    case PEER_MOVE_WAIT_MAP:
        cause_node(n, culprit, "has not stored the cluster map; check its disk and log",
                   c);
        break;
    case PEER_MOVE_WAIT_VOTER:
        if (culprit == 0) {
            CAUSE_SET(c, "a voter's disk was lost; wait until its replica is rebuilt");
        } else {
            cause_node(n, culprit, "has a replica that lags; check its disk and log",
                       c);
        }
        break;
    case PEER_MOVE_WAIT_GROUP:
        if (culprit < KV_GROUPS_MAX && !has_leader(n, culprit)) {
            cause_no_leader(c, culprit);
        } else {
            CAUSE_SET(c, "group %u does not reply; run kvctl check", culprit);
        }
        break;
    case PEER_MOVE_WAIT_SPACE:
        CAUSE_SET(c, "the leader of group %u is full; free disk space", culprit);
        break;
    case PEER_MOVE_WAIT_PAUSE:
        CAUSE_SET(c,
                  "the writes or transactions of group %u do not drain during the "
                  "pause; reduce the write load",
                  culprit);
        break;
    case PEER_MOVE_WAIT_PURGE:
        /* A large purge takes time, and is not reported. */
        c->limit_ms = MOVES_SLOW_MS;
        CAUSE_SET(c, "group %u is still deleting an earlier copy; check its disks",
                  culprit);
        break;
    case PEER_MOVE_WAIT_NONE:
    case PEER_MOVE_WAITS_COUNT:
        cause_guess(n, c);
        break;
    }
}

/* ---- during a move ---- */

static uint64_t move_bytes(const struct node *n, const struct map_work *work)
{
    const struct map_move *move = &n->map.move;
    uint32_t slots = 0;

    for (uint32_t i = 0; i < MAP_SLOTS_BYTES; i++) {
        slots += (uint32_t)__builtin_popcount(move->slots[i]);
    }
    return reshard_bytes_of(n, move->from, slots,
                            work->owned[move->from] +
                                (move->phase == MAP_MOVE_SWITCHED ? slots : 0));
}

/* Returns the state of the current move. */
static const char *move_describe(const struct node *n, struct rpc_job *job,
                                 struct cause *c)
{
    static const char *const stages[PEER_MOVE_STAGES_COUNT] = {
        [PEER_MOVE_WAITING] = "waiting",     [PEER_MOVE_COPYING] = "copying",
        [PEER_MOVE_SWITCHING] = "switching", [PEER_MOVE_PURGING] = "purging",
        [PEER_MOVE_ABORTING] = "aborting",
    };
    static const char *const phases[MAP_MOVE_PHASES_COUNT] = {
        [MAP_MOVE_COPYING] = "waiting",
        [MAP_MOVE_CANCELED] = "aborting",
        [MAP_MOVE_SWITCHED] = "purging",
    };
    const struct map_move *move = &n->map.move;
    uint32_t lacking = status_broadcast_lacks_map(n, move->id);
    struct peer_status_move report;

    job->from = move->from;
    job->to = move->to;
    if (status_broadcast_of_move(n, &report)) {
        job->copied = report.copied;
        job->age_ms = report.age_ms;
        c->still_ms = report.still_ms;
        cause_of_wait(n, (enum peer_move_wait)report.wait, report.culprit, c);
        return stages[report.stage];
    }
    job->age_ms = (uint32_t)KV_MIN(c->still_ms, UINT32_MAX);
    if (lacking != 0 && has_leader(n, move->from)) {
        cause_of_wait(n, PEER_MOVE_WAIT_MAP, lacking, c);
    } else {
        c->still_ms = KV_MIN(c->still_ms, status_broadcast_age_ms(n, move->from));
        cause_no_leader(c, move->from);
    }
    return phases[move->phase];
}

/* ---- between moves, and after the last ---- */

/* Returns a leaving group that is not known to be drained, or 0. */
static group_id undrained_find(const struct node *n)
{
    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        const struct map_group *g = &n->map.groups[i];
        struct peer_status_group status;

        (void)status_broadcast_of_group(n, g->id, &status);
        if (g->state == MAP_GROUP_LEAVING &&
            ((status.flags & PEER_STATUS_DRAINED) == 0 ||
             status.version != g->version)) {
            return g->id;
        }
    }
    return 0;
}

static const char *planner_describe(const struct node *n, bool has_work,
                                    struct cause *c)
{
    group_id undrained = has_work ? 0 : undrained_find(n);

    if (!has_leader(n, NODE_META_GROUP)) {
        c->still_ms = KV_MIN(c->still_ms, status_broadcast_age_ms(n, NODE_META_GROUP));
        cause_no_leader(c, NODE_META_GROUP);
    } else if (has_work) {
        cause_guess(n, c);
    } else if (undrained == 0) {
        c->still_ms = 0; /* RESHARD_RETIRE_MS is running. */
    } else if (!has_leader(n, undrained)) {
        cause_no_leader(c, undrained);
    } else {
        CAUSE_SET(c,
                  "leaving group %u holds transaction decisions that other groups have "
                  "not received; run kvctl check",
                  undrained);
    }
    return has_work ? "waiting" : "retiring";
}

/* ---- the report ---- */

static void job_describe(const struct node *n, const struct map_work *work,
                         struct reshard_status *out)
{
    const struct map_move *move = &n->map.move;
    /* Each step of the planner changes the map. */
    struct cause c = {.still_ms = reconcile_map_age_ms(n), .limit_ms = MOVES_STUCK_MS};
    struct rpc_job *job = &out->job;
    const char *state;

    if (move->id != 0) {
        state = move_describe(n, job, &c);
    } else {
        state = planner_describe(n, work->slots > 0, &c);
    }
    out->has_job = true;
    out->is_stuck = c.still_ms >= c.limit_ms;
    if (out->is_stuck && move->is_unsettled) {
        (void)snprintf(out->why, sizeof out->why,
                       "groups %u and %u serve no clients until their move is settled "
                       "after the rescue: %s",
                       move->from, move->to, c.text);
    } else if (out->is_stuck) {
        (void)snprintf(out->why, sizeof out->why, "%s", c.text);
    }
    job->moves_left = work->moves;
    job->slots_left = work->slots;
    job->bytes_left = reshard_bytes_left(n, work);
    job->bytes = move->id != 0 ? move_bytes(n, work) : 0;
    job->still_ms = (uint32_t)KV_MIN(c.still_ms, UINT32_MAX);
    job->canceled = n->map.job == MAP_JOB_CANCELED;
    job->state = kv_bytes_str(out->is_stuck ? "stuck" : state);
    job->why = kv_bytes_str(out->why);
    for (uint32_t slot = 0; slot < KV_SLOTS; slot++) {
        if (work->target[slot] < KV_GROUPS_MAX) {
            out->target_slots[work->target[slot]]++;
        }
    }
}

int reshard_status_get(const struct node *n, struct reshard_status *out)
{
    const struct map_work *work;
    struct arena scratch;

    *out = (struct reshard_status){0};
    if (!n->map_known || n->map.job == MAP_JOB_NONE) {
        return 0;
    }
    arena_init(&scratch, SCRATCH_BLOCK_BYTES, 0);
    work = map_work_left(&n->map, &scratch);
    if (work != NULL) {
        job_describe(n, work, out);
    }
    arena_close(&scratch);
    return out->has_job ? 0 : KV_ENOMEM;
}
