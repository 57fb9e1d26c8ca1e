/* server/admin/readiness.c - the list of readiness checks. */
#include "server/admin/readiness.h"

#include <stdarg.h>
#include <stdio.h>

#include "rpc/admin/diagnostics.h"
#include "server/admin/expiry.h"
#include "server/recovery/rollback_detect.h"
#include "server/condition.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"
#include "server/serving.h"

/* Returns true if this node needs its replica of the group, and that replica knows no
 * leader. A group that resharding has just added is not needed until it owns slots. */
static bool lacks_leader(const struct node *n, group_id id)
{
    const struct map_group *g;

    if (n->groups[id] == NULL || group_leader_node(n->groups[id]) != 0 ||
        node_group_is_unwanted(n, id)) {
        return false;
    }
    g = map_group_find(&n->map, (uint16_t)id);
    return g == NULL || g->state != MAP_GROUP_JOINING || g->version != 0;
}

/* An impaired node's links are often silent, so peers_is_responsive() would flap. */
static bool is_fit(const struct node *n, uint32_t node)
{
    return node != 0 && !peers_is_port_closed(n, node) &&
           peers_silent_ms(n, node) < DIAG_IMPAIRED_SILENT_MS &&
           condition_fitness(n, node) > CONDITION_IMPAIRED;
}

static bool is_fit_quorum(const struct node *n, group_id group, const raft_id *voters,
                          uint32_t count, uint32_t w)
{
    uint32_t fit = 0;

    for (uint32_t i = 0; i < count; i++) {
        fit += is_fit(n, node_of_replica(n, group, voters[i]));
    }
    return count == 0 || fit >= KV_MAX(KV_MIN(w, count), count / 2 + 1);
}

/* Returns true if each of this node's groups has a write quorum of nodes that run and
 * have neither a bad disk nor an impaired network. */
static bool has_fit_quorums(const struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        const struct raft_config *c;

        if (n->groups[id] == NULL || node_group_is_unwanted(n, id)) {
            continue;
        }
        c = group_config(n->groups[id]);
        if (!is_fit_quorum(n, id, c->voters, c->voters_count, c->w) ||
            !is_fit_quorum(n, id, c->voters_old, c->voters_old_count, c->w_old)) {
            return false;
        }
    }
    return true;
}

/* ---- the checks ---- */

/* What the checks read. Each is given a result that has passed. */
struct facts {
    const struct node *node;
    struct condition condition;
};

static void result_set(struct readiness_check *c, enum readiness_result result,
                       const char *format, ...) KV_PRINTF(3, 4);
static void result_set(struct readiness_check *c, enum readiness_result result,
                       const char *format, ...)
{
    va_list args;

    c->result = result;
    va_start(args, format);
    (void)vsnprintf(c->detail, sizeof c->detail, format, args);
    va_end(args);
}

static void waiting_set(const struct node *n, struct readiness_check *c)
{
    const char *text = serving_text(n);

    result_set(c, READINESS_FAILED, "waiting: %s", text);
    (void)snprintf(c->awaited, sizeof c->awaited, "%s",
                   text[0] != '\0' ? text : "for the cluster map");
}

static void check_formed(const struct facts *f, struct readiness_check *c)
{
    if (f->node->phase == NODE_FORMING) {
        waiting_set(f->node, c);
    }
}

static void check_map(const struct facts *f, struct readiness_check *c)
{
    if (!f->node->map_known || serving_text(f->node)[0] != '\0') {
        waiting_set(f->node, c);
    }
}

static void check_groups(const struct facts *f, struct readiness_check *c)
{
    const struct node *n = f->node;
    const char *outdated = peers_outdated(n);
    uint32_t count = 0, first = 0;

    for (group_id id = 0; id < n->groups_cap; id++) {
        if (lacks_leader(n, id)) {
            if (count == 0) {
                first = id;
            }
            count++;
        }
    }
    if (count == 0) {
        if (n->phase == NODE_FORMING) {
            result_set(c, READINESS_FAILED, "no group is open yet");
        }
        return;
    }
    result_set(c, READINESS_FAILED,
               "%u groups have no known leader, starting with group %u%s%s", count,
               first, outdated != NULL ? ": " : "", outdated != NULL ? outdated : "");
    (void)snprintf(c->awaited, sizeof c->awaited,
                   "for leaders in %u groups; a majority of each group's nodes must "
                   "be up and reachable",
                   count);
}

static void check_disk(const struct facts *f, struct readiness_check *c)
{
    if (f->condition.is_hung) {
        result_set(c, READINESS_FAILED,
                   "disk hung: a write to the log has not completed; check the disk");
    } else if (f->condition.is_full) {
        /* Disks fill up on all nodes at once, and clients must be able to delete. */
        result_set(c, READINESS_TOLERATED,
                   "disk full: puts depend on the other nodes; free or add space");
    }
}

static void check_running(const struct facts *f, struct readiness_check *c)
{
    if (f->node->phase == NODE_STOPPING || f->node->phase == NODE_HALTED) {
        result_set(c, READINESS_FAILED, "the node is stopping");
    }
}

static void check_data(const struct facts *f, struct readiness_check *c)
{
    if (rollback_detect_is_suspected(f->node)) {
        result_set(c, READINESS_FAILED,
                   "suspected rollback: the data directory was copied or restored; "
                   "this node votes again after contact with all other nodes");
    }
}

static void check_catchup(const struct facts *f, struct readiness_check *c)
{
    if (f->condition.behind > 0) {
        result_set(c, READINESS_FAILED,
                   "%u replicas have not caught up with their leaders since startup",
                   f->condition.behind);
        (void)snprintf(c->awaited, sizeof c->awaited, "for %u replicas to catch up",
                       f->condition.behind);
    }
}

static void check_network(const struct facts *f, struct readiness_check *c)
{
    const struct node *n = f->node;

    if (!condition_is_impaired(n, n->config.id)) {
        return;
    }
    /* If a quorum depends on impaired nodes, no other node serves any better. */
    result_set(c, has_fit_quorums(n) ? READINESS_FAILED : READINESS_TOLERATED,
               "this node is impaired: its links are slow or lossy; see: kvctl check");
}

static void check_certificates(const struct facts *f, struct readiness_check *c)
{
    struct env *env = f->node->env;
    enum readiness_result result = READINESS_PASSED;
    struct expiry expiry;
    struct env_tls tls;

    if (env->ops->tls == NULL || !env->ops->tls(env, &tls)) {
        c->result = READINESS_SKIPPED;
        return;
    }
    expiry_check(&tls, env->ops->wall_ms(env), &expiry);
    if (expiry.is_rejected_by_clients) {
        result = READINESS_FAILED;
    } else if (expiry.has_ended) {
        /* Only the public certificate has expired, which not all clients use. */
        result = READINESS_TOLERATED;
    }
    if (tls.is_stale) {
        result_set(c, result,
                   "%s%sthe new certificate files were rejected, see the log",
                   expiry.words, expiry.words[0] != '\0' ? "; " : "");
    } else {
        result_set(c, result, "%s", expiry.words);
    }
}

static const struct {
    const char *name;
    void (*run)(const struct facts *f, struct readiness_check *c);
} checks[READINESS_CHECKS_COUNT] = {
    [READINESS_FORMED] = {"formed", check_formed},
    [READINESS_MAP] = {"map", check_map},
    [READINESS_GROUPS] = {"groups", check_groups},
    [READINESS_DISK] = {"disk", check_disk},
    [READINESS_RUNNING] = {"running", check_running},
    [READINESS_DATA] = {"data", check_data},
    [READINESS_CATCHUP] = {"catchup", check_catchup},
    [READINESS_NETWORK] = {"network", check_network},
    [READINESS_CERTIFICATES] = {"certificates", check_certificates},
};

bool readiness_get(const struct node *n, struct readiness *out)
{
    const struct facts facts = {.node = n, .condition = condition_get(n)};
    bool is_ready = true;

    for (size_t i = 0; i < READINESS_CHECKS_COUNT; i++) {
        struct readiness_check *c = &out->checks[i];

        *c = (struct readiness_check){.name = checks[i].name};
        checks[i].run(&facts, c);
        if (c->result == READINESS_FAILED) {
            is_ready = false;
        }
    }
    return is_ready;
}

const char *readiness_awaited(const struct readiness *r)
{
    for (size_t i = 0; i < READINESS_CHECKS_COUNT; i++) {
        const struct readiness_check *c = &r->checks[i];

        if (c->result == READINESS_FAILED) {
            return c->awaited[0] != '\0' ? c->awaited : c->detail;
        }
    }
    return "";
}
