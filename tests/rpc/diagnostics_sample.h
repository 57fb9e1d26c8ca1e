/* tests/rpc/diagnostics_sample.h - fixture: a healthy cluster's report, for tests to
 * modify.
 *
 * Node i is nodes[i - 1]. Group g has its voters on the nodes from g + 1 on, and the
 * first voter leads. There is one global report, `world`.
 *
 * Threads:  one. */
#ifndef KV_TESTS_RPC_DIAGNOSTICS_SAMPLE_H
#define KV_TESTS_RPC_DIAGNOSTICS_SAMPLE_H

#include "tests/rpc/rpc_test.h"

#include "rpc/admin/diagnostics.h"
#include "rpc/user.h"

#define WORLD_DAY_MS UINT64_C(86400000)
#define WORLD_NOW_MS UINT64_C(1800000000000)
#define WORLD_GB     UINT64_C(1000000000)
#define WORLD_INDEX  UINT64_C(32000000000000)

static struct {
    struct diag_report r;
    struct diag_node nodes[KV_NODES_MAX];
    struct diag_group groups[KV_GROUPS_MAX];
    struct diag_peer peers[KV_NODES_MAX][KV_NODES_MAX];
    struct diag_replica replicas[KV_NODES_MAX][KV_GROUPS_MAX];
    uint32_t voters[KV_GROUPS_MAX][2 * KV_REPLICAS_MAX];
    char hosts[KV_NODES_MAX][24];
    struct diag_note notes[2];
} world;

static inline struct diag *world_diag(uint32_t node)
{
    return &world.nodes[node - 1].diag;
}

static inline struct diag_replica *world_replica(uint32_t node, uint32_t group)
{
    for (uint32_t i = 0; i < world_diag(node)->replicas_count; i++) {
        if (world.replicas[node - 1][i].group == group) {
            return &world.replicas[node - 1][i];
        }
    }
    return NULL;
}

static inline void world_node_make(uint32_t id, uint32_t nodes)
{
    (void)snprintf(world.hosts[id - 1], sizeof world.hosts[0], "db%u.example", id);
    world.nodes[id - 1] = (struct diag_node){
        .id = id,
        .host = world.hosts[id - 1],
        .answer = DIAG_RECEIVED,
        .trip_ms = 2,
        .diag = {.id = id,
                 .version = "0.2.0",
                 .level = 7,
                 .level_max = 7,
                 .uptime_ms = 30 * WORLD_DAY_MS,
                 .machine = id,
                 .fs = "ext4",
                 .disk_bytes = 100 * WORLD_GB,
                 .disk_free_bytes = 69 * WORLD_GB,
                 .log_quota_bytes = 40 * WORLD_GB,
                 .state_quota_bytes = 40 * WORLD_GB,
                 .sync_p99_us = 900,
                 .scrub_bytes_per_s = 8000000,
                 .scrub_rounds = 9,
                 .files_max = 5000,
                 .connections_max = 4000,
                 .memory_bytes = WORLD_GB,
                 .auth = RPC_AUTH_REQUIRED,
                 .tls_cluster = "prod",
                 .cert_until_at_ms = WORLD_NOW_MS + 341 * WORLD_DAY_MS,
                 .authority_until_at_ms = WORLD_NOW_MS + 3000 * WORLD_DAY_MS,
                 .peers = world.peers[id - 1],
                 .replicas = world.replicas[id - 1]}};
    for (uint32_t other = 1; other <= nodes; other++) {
        if (other != id) {
            world.peers[id - 1][world_diag(id)->peers_count++] =
                (struct diag_peer){.id = other, .is_heard = true};
        }
    }
}

/* `groups` includes `meta`. A nonzero `shift` creates joint configurations whose old
 * voters are that many nodes further on. */
static inline void world_make_joint(uint32_t nodes, uint32_t groups, uint32_t copies,
                                    uint32_t shift)
{
    world.notes[0] = (struct diag_note){"backup", WORLD_NOW_MS - WORLD_DAY_MS};
    world.notes[1] = (struct diag_note){"drill", WORLD_NOW_MS - 9 * WORLD_DAY_MS};
    world.r = (struct diag_report){.cluster = 0xc1,
                                   .level = 7,
                                   .asked = 1,
                                   .wall_at_ms = WORLD_NOW_MS,
                                   .created_at_ms = WORLD_NOW_MS - 200 * WORLD_DAY_MS,
                                   .keeps_notes = true,
                                   .nodes = world.nodes,
                                   .nodes_count = nodes,
                                   .groups = world.groups,
                                   .groups_count = groups,
                                   .notes = world.notes,
                                   .notes_count = 2};
    for (uint32_t id = 1; id <= nodes; id++) {
        world_node_make(id, nodes);
    }
    KV_ASSERT(nodes > 0);
    for (uint32_t g = 0; g < groups; g++) {
        uint32_t *voters = world.voters[g];

        world.groups[g] = (struct diag_group){g, 0, {voters, g > 0 ? copies : 0}};
        for (uint32_t i = 0; i < copies + shift; i++) {
            uint32_t id = voters[i] = (g + i) % nodes + 1;

            world.replicas[id - 1][world_diag(id)->replicas_count++] =
                (struct diag_replica){
                    .group = g,
                    .term = 3,
                    .leader = voters[0],
                    .leader_ms = WORLD_DAY_MS,
                    .last = WORLD_INDEX,
                    .commit = WORLD_INDEX,
                    .applied = WORLD_INDEX,
                    .age_ms = 50,
                    .voters = {voters, copies},
                    .voters_old = {voters + shift, shift > 0 ? copies : 0}};
        }
    }
}

static inline void world_make(uint32_t nodes, uint32_t groups, uint32_t copies)
{
    world_make_joint(nodes, groups, copies, 0);
}

/* Breaks a link in one direction. */
static inline struct diag_peer *world_deafen(uint32_t node, uint32_t to, uint64_t ms)
{
    struct diag_peer *p = &world.peers[node - 1][to - (to > node ? 2 : 1)];

    *p = (struct diag_peer){.id = to, .silent_ms = ms};
    return p;
}

/* Makes a node report its link to another as impaired. */
static inline struct diag_peer *world_impair_link(uint32_t node, uint32_t to)
{
    struct diag_peer *p = world_deafen(node, to, 0);

    p->is_impaired = true;
    return p;
}

/* Makes all nodes report that one of them is impaired. */
static inline void world_impair_node(uint32_t node)
{
    world_diag(node)->is_impaired = true;
    for (uint32_t id = 1; id <= world.r.nodes_count; id++) {
        if (id != node) {
            world_impair_link(node, id)->is_node_impaired = world_diag(id)->is_impaired;
            world_impair_link(id, node)->is_node_impaired = true;
        }
    }
}

static inline void world_mute(uint32_t node, enum diag_answer answer)
{
    world.nodes[node - 1].answer = answer;
    *world_diag(node) = (struct diag){0};
}

/* Stops a node. The next live voter takes over each of its leaderships. */
static inline void world_kill(uint32_t node, uint64_t ms)
{
    world_mute(node, DIAG_NONE);
    world.nodes[node - 1].is_port_closed = true;
    for (uint32_t id = 1; id <= world.r.nodes_count; id++) {
        if (id != node) {
            world_deafen(id, node, ms)->is_port_closed = true;
        }
        for (uint32_t i = 0; i < world_diag(id)->replicas_count; i++) {
            struct diag_replica *x = &world.replicas[id - 1][i];

            for (uint32_t k = 0; x->leader == node && k < x->voters.count; k++) {
                if (x->voters.ids[k] != 0 &&
                    world.nodes[x->voters.ids[k] - 1].answer == DIAG_RECEIVED) {
                    x->leader = x->voters.ids[k];
                }
            }
        }
    }
}

#endif
