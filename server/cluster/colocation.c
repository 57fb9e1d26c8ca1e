/* server/cluster/colocation.c - ranks the nodes, and samples this node's load. */
#include "server/cluster/colocation.h"

#include "common/base/duration.h"
#include "server/cluster/balance.h"
#include "server/cluster/colocation_rule.h"
#include "server/cluster/leader_cache.h"
#include "server/condition.h"
#include "server/disk.h"
#include "server/group/group.h"
#include "server/node_parts.h"
#include "server/peer/peers.h"

struct colocation {
    bool is_on, is_spreading; /* Neither before the first map. */
    uint32_t first, second;   /* The best nodes; 0: none. */
    uint32_t sole_leader;
    struct saturation saturation;
    bool is_saturated;                          /* As last logged. */
    uint64_t sampled_ms, cpu_us, applied_bytes; /* At the previous sample. */
};

NODE_SERVICE_STATE(colocation);

/* ---- ranking ---- */

/* Readers store every group too, but never lead and are no group's replicas. */
static uint32_t holders_count(const struct map *m)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < m->nodes_count; i++) {
        count += map_node_holds(&m->nodes[i]);
    }
    return count;
}

static bool is_possible(const struct node *n)
{
    const struct map *m = &n->map;
    uint32_t holders = holders_count(m);

    if (!n->map_known) {
        return false;
    }
    for (uint32_t i = 0; i < m->groups_count; i++) {
        if (m->groups[i].replicas_count != holders) {
            return false;
        }
    }
    for (uint32_t i = 0; i < m->nodes_count; i++) {
        uint32_t node = m->nodes[i].id;

        if (node == n->config.id
                ? balance_wants_to_lead(n) || colocation_asks_to_spread(n)
                : peers_wants_to_lead(n, node) || peers_asks_to_spread(n, node)) {
            return false;
        }
    }
    return true;
}

/* A peer that spreads the leaders, for a node that this one does not hear, would return
 * the groups that it gets. */
static bool is_candidate(const struct node *n, const struct map_node *node)
{
    return map_node_holds(node) && condition_fitness(n, node->id) == CONDITION_FIT &&
           (node->id == n->config.id ||
            (peers_is_responsive(n, node->id) && !peers_is_spreading(n, node->id)));
}

static uint32_t groups_led_by(const struct node *n, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < n->map.groups_count; i++) {
        count += leader_cache_find(n, n->map.groups[i].id) == node;
    }
    return count;
}

static uint32_t best_except(const struct node *n, uint32_t except)
{
    uint32_t best = 0, best_count = 0;

    for (uint32_t i = 0; i < n->map.nodes_count; i++) {
        const struct map_node *node = &n->map.nodes[i];
        uint32_t count;

        if (node->id == except || !is_candidate(n, node)) {
            continue;
        }
        /* In a new cluster, `meta` has the first leader. */
        count = groups_led_by(n, node->id) +
                (leader_cache_find(n, NODE_META_GROUP) == node->id);
        if (best == 0 || count > best_count) {
            best = node->id;
            best_count = count;
        }
    }
    return best;
}

static uint32_t sole_leader_of(const struct node *n)
{
    uint32_t node;

    if (!n->map_known || n->map.groups_count == 0) {
        return 0;
    }
    node = leader_cache_find(n, n->map.groups[0].id);
    return groups_led_by(n, node) == n->map.groups_count ? node : 0;
}

void colocation_rank(struct node *n)
{
    struct colocation *c = n->colocation;

    c->is_on = is_possible(n);
    c->is_spreading = n->map_known && !c->is_on;
    c->first = c->is_on ? best_except(n, 0) : 0;
    c->second = c->is_on ? best_except(n, c->first) : 0;
    c->sole_leader = sole_leader_of(n);
}

bool colocation_is_on(const struct node *n)
{
    return n->colocation->is_on;
}

bool colocation_is_spreading(const struct node *n)
{
    return n->colocation->is_spreading;
}

uint32_t colocation_node(const struct node *n, uint32_t except)
{
    const struct colocation *c = n->colocation;

    return c->first != except ? c->first : c->second;
}

bool colocation_only_follows(const struct node *n)
{
    uint32_t leader = n->colocation->sole_leader;

    return leader != 0 && leader != n->config.id;
}

uint32_t colocation_sole_leader(const struct node *n)
{
    return n->colocation->sole_leader;
}

/* ---- saturation ---- */

bool colocation_is_saturated(const struct node *n)
{
    return n->colocation->is_saturated;
}

bool colocation_asks_to_spread(const struct node *n)
{
    return n->config.spreads_leaders || colocation_is_saturated(n);
}

static bool has_excess_writes(const struct node *n)
{
    for (group_id id = 0; id < n->groups_end; id++) {
        struct group_stats stats;

        if (node_leads(n, id)) {
            group_stats_get(n->groups[id], &stats);
            if (stats.excess_ms > n->colocation->sampled_ms) {
                return true;
            }
        }
    }
    return false;
}

static struct saturation_sample sample_take(struct node *n)
{
    struct colocation *c = n->colocation;
    uint64_t cpu_us = n->env->ops->cpu_us == NULL ? 0 : n->env->ops->cpu_us(n->env);
    uint64_t ms = n->now_ms - c->sampled_ms;
    struct saturation_sample sample = {.has_excess_writes = has_excess_writes(n),
                                       .log_ms = disk_log_ms(n->disk),
                                       .is_leading = c->first == n->config.id,
                                       .nodes_count = holders_count(&n->map)};

    sample.cpu_percent = (uint32_t)(100 * (cpu_us - c->cpu_us) / (ms * US_PER_MS));
    sample.bytes_per_s = (n->applied_bytes - c->applied_bytes) * MS_PER_S / ms;
    c->sampled_ms = n->now_ms;
    c->cpu_us = cpu_us;
    c->applied_bytes = n->applied_bytes;
    return sample;
}

void colocation_tick(struct node *n)
{
    struct colocation *c = n->colocation;
    struct saturation_sample sample;

    if (n->phase != NODE_RUNNING || n->now_ms < c->sampled_ms + SATURATION_SAMPLE_MS) {
        return;
    }
    sample = sample_take(n);
    saturation_add(&c->saturation, &sample, n->now_ms);
    if (c->is_saturated == saturation_asks_to_spread(&c->saturation, n->now_ms)) {
        return;
    }
    c->is_saturated = !c->is_saturated;
    node_log(n, LOG_INFO, "node=%u saturated=%s cpu_percent=%u write_bytes_per_s=%llu",
             n->config.id, c->is_saturated ? "yes" : "no", sample.cpu_percent,
             (unsigned long long)sample.bytes_per_s);
}
