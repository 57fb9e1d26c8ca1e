/* tests/server/scene.h - the decisions of server/cluster/, in a made-up cluster.
 *
 * Defines what groups, peers and the disk are to those files, so that none of the real
 * ones is linked: a test sets how they are, and hears (said.h) what they are asked to
 * do. This is node 2. Replicas have the number of their node and 10; sets of nodes are
 * written as their digits.
 *
 * To be included by one .c file of a test program.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SERVER_SCENE_H
#define KV_TESTS_SERVER_SCENE_H

#include "common/base/step_size.h"
#include "raft/raft.h"
#include "rpc/feature_level.h"
#include "server/apply/command.h"
#include "server/cluster/handover.h"
#include "server/cluster/hash_check.h"
#include "server/cluster/balance.h"
#include "server/cluster/change.h"
#include "server/cluster/heal.h"
#include "server/cluster/reconcile.h"
#include "server/cluster/moves.h"
#include "server/cluster/status_broadcast.h"
#include "server/group/group.h"
#include "server/peer/peers_parts.h"
#include "server/cluster/rescue.h"
#include "server/cluster/node_lifecycle.h"
#include "server/cluster/replica_gc.h"
#include "server/node_parts.h"
#include "server/request/reply.h"
#include "server/cluster/leader_cache.h"
#include "tests/server/said.h"

#define STORY(name) cmocka_unit_test_setup_teardown(name, scene_begin, scene_end)

enum {
    SELF = 2,
    EPOCH = 20,
    FAR = 70, /* A group beyond the first word of a set of bits. */
    SCENE_GROUPS = 200,
    SCENE_NODES = 100,
    BEGIN_MS = 100000,
};

struct group {
    group_id id;
    bool leads, is_unwanted, is_busy, is_hidden;
    struct raft_config config;
    raft_index config_index;
    struct raft_status status;
    struct state_meta meta;
    uint64_t map_epoch;
};

struct scene_peer {
    uint64_t up_since_ms, silent_ms, blank, secret;
    struct peer_hello hello;
};

static struct scene {
    struct node node;
    struct peers links;
    struct group *open[KV_GROUPS_MAX];
    struct group groups[SCENE_GROUPS];
    uint32_t leaders[SCENE_GROUPS];
    struct scene_peer peers[SCENE_NODES];
    int answer; /* Of whatever may fail. */
    bool is_full;
    uint64_t stuck_ms;
    struct disk_job *job;
    struct map proposed;
} scene;

static struct node *const self = &scene.node;

/* ---- the node ---- */

void node_log(struct node *n, enum log_level level, const char *format, ...)
{
    char line[512];
    va_list args;

    (void)n;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    say_log(level, line);
}

void node_halt(struct node *n, int code, const char *format, ...)
{
    char why[512];
    va_list args;

    (void)n;
    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    say("halt %s: %s\n", kv_err_name(code), why);
}

bool node_bits_next(const uint64_t *bits, uint32_t *cursor, group_id *out)
{
    for (; *cursor < SCENE_GROUPS; ++*cursor) {
        if ((bits[*cursor / 64] >> (*cursor % 64) & 1) != 0) {
            *out = (*cursor)++;
            return true;
        }
    }
    return false;
}

bool node_leads(const struct node *n, group_id group)
{
    return node_group(n, group) != NULL && node_group(n, group)->leads;
}

uint32_t node_of_replica(const struct node *n, group_id group, raft_id replica)
{
    assert_true(group == NODE_META_GROUP || map_group_find(&n->map, (uint16_t)group));
    return map_node_of_meta(&n->map, replica);
}

raft_id node_replica_on(const struct node *n, group_id group, uint32_t node)
{
    const struct map_node *m = map_node_find(&n->map, node);

    assert_int_equal(group, NODE_META_GROUP);
    return m == NULL ? 0 : m->meta;
}

bool node_group_is_unwanted(const struct node *n, group_id id)
{
    return node_group(n, id) != NULL && node_group(n, id)->is_unwanted;
}

bool node_group_leave(struct node *n, group_id id)
{
    say("leave %u\n", id);
    n->groups[id] = n->groups[id]->is_busy ? n->groups[id] : NULL;
    return n->groups[id] == NULL;
}

int node_groups_open(struct node *n, bool is_start)
{
    (void)n;
    say("open groups%s\n", is_start ? " at the start" : "");
    return scene.answer;
}

void handover_begin(struct node *n, struct group *g)
{
    (void)n;
    say("hand over %u\n", g->id);
}

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    (void)n;
    return scene.leaders[group];
}

bool disk_no_space(const struct disk *d)
{
    (void)d;
    return scene.is_full;
}

uint64_t disk_stuck_ms(const struct disk *d)
{
    (void)d;
    return scene.stuck_ms;
}

void disk_submit(struct disk *d, struct disk_job *job)
{
    (void)d;
    assert_int_equal(job->kind, DISK_DROP);
    say("drop %u\n", job->group);
    scene.job = job;
}

void reply_error(struct request *req, int code, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    va_list args;

    (void)req;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    say("%s %s\n", kv_err_name(code), text);
}

void reply_result(struct request *req, const struct reply_result *result)
{
    assert_non_null(req->change);
    assert_int_equal(result->at.group, NODE_META_GROUP);
    assert_int_equal(result->at.node, SELF);
    say("at once, ");
}

/* ---- peers ---- */

static inline const struct scene_peer *scene_peer(const struct node *n, uint32_t node)
{
    assert_ptr_equal(n, self);
    return &scene.peers[node < SCENE_NODES ? node : 0];
}

uint64_t peers_up_since_ms(const struct node *n, uint32_t node)
{
    return scene_peer(n, node)->up_since_ms;
}

bool peers_wants_to_lead(const struct node *n, uint32_t node)
{
    (void)scene_peer(n, node);
    return false;
}

bool peers_is_up(const struct node *n, uint32_t node)
{
    return peers_up_since_ms(n, node) != 0;
}

uint64_t peers_silent_ms(const struct node *n, uint32_t node)
{
    return scene_peer(n, node)->silent_ms;
}

bool peers_is_responsive(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node) && peers_silent_ms(n, node) < PEERS_QUIET_MS_MAX;
}

uint64_t peers_blank(const struct node *n, uint32_t node)
{
    return scene_peer(n, node)->blank;
}

uint32_t peers_level(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node) ? scene_peer(n, node)->hello.level_max : 0;
}

const struct peer_hello *peers_joining(const struct node *n, uint32_t node,
                                       uint64_t secret)
{
    const struct scene_peer *p = scene_peer(n, node);

    return p->blank != 0 && p->secret == secret ? &p->hello : NULL;
}

struct peer_head peers_head(const struct node *n, uint32_t to, enum peer_kind kind)
{
    return (struct peer_head){
        .kind = (uint8_t)kind, .cluster = 7, .from = n->config.id, .to = to};
}

void peers_tell_state(struct node *n)
{
    (void)n;
    say("tell all\n");
}

void peers_node_new(struct node *n, uint32_t node)
{
    (void)n;
    say("new peer %u\n", node);
}

void peers_node_gone(struct node *n, uint32_t node)
{
    (void)n;
    say("gone peer %u\n", node);
}

/* ---- groups ---- */

group_id group_id_get(const struct group *g)
{
    return g->id;
}

const struct raft_config *group_config(const struct group *g)
{
    return &g->config;
}

const struct raft *group_raft(const struct group *g)
{
    return (const struct raft *)(const void *)g;
}

const struct raft_config *raft_config_get(const struct raft *r, raft_index *out_index)
{
    const struct group *g = (const struct group *)(const void *)r;

    *out_index = g->config_index;
    return &g->config;
}

void group_raft_status(const struct group *g, struct raft_status *out)
{
    *out = g->status;
}

const struct state_meta *group_state_meta(const struct group *g)
{
    return &g->meta;
}

uint64_t group_map_epoch(const struct group *g)
{
    return g->map_epoch;
}

bool group_can_show(const struct group *g)
{
    return !g->is_hidden;
}

void group_on_peer_gone(struct group *g, raft_id replica)
{
    say("group %u waits not for %u\n", g->id, replica);
}

void group_on_no_space(struct group *g)
{
    say("group %u shortens its log\n", g->id);
}

void group_on_damage(struct group *g, const struct store_damage *damage)
{
    assert_int_equal(damage->group, g->id);
    say("group %u damaged in_state=%d at %llu\n", g->id, damage->in_state,
        LLU(damage->index));
}

int group_transfer(struct group *g, uint32_t node)
{
    say("group %u goes to %u\n", g->id, node);
    return scene.answer;
}

int group_propose_config(struct group *g, const struct raft_config *config)
{
    say("group %u proposes w=%u", g->id, config->w);
    say_list("voters", config->voters, config->voters_count);
    say_list("learners", config->learners, config->learners_count);
    say("\n");
    return scene.answer;
}

static inline void say_node(const struct map_node *m)
{
    static const char *const states[] = {"here", "joining", "leaving", "away"};

    say("  node %u %s%s %s:%u,%u,%u zone=%s disk=%llx replica=%u gone=%u\n", m->id,
        states[m->state], m->is_reader ? " reader" : "", m->host, m->client_port,
        m->peer_port, m->http_port, m->zone, LLU(m->incarnation), m->meta, m->gone);
}

static inline void say_if_other(const char *name, uint64_t before, uint64_t now)
{
    if (now != before) {
        say(" %s=%llu", name, LLU(now));
    }
}

/* In what the encoded map differs from the node's. */
static inline void say_map(struct kv_bytes encoded)
{
    const struct map *old = &self->map;
    struct map *m = &scene.proposed;
    struct arena scratch;

    arena_init(&scratch, 4096, 0);
    assert_int_equal(map_decode(encoded, &scratch, m), 0);
    arena_close(&scratch);
    say("map %llu", LLU(m->epoch));
    say_if_other("level", old->level, m->level);
    say_if_other("next", old->next, m->next);
    say_if_other("copies", old->copies, m->copies);
    say_if_other("w", old->w, m->w);
    say_if_other("last_node", old->last_node, m->last_node);
    say_if_other("heal_ms", old->heal_ms, m->heal_ms);
    say_if_other("closed", old->closed, m->closed);
    say_if_other("nodes", old->nodes_count, m->nodes_count);
    for (enum map_note i = MAP_NOTE_BACKUP; i < MAP_NOTES_COUNT; i++) {
        say_if_other(map_note_name(i), old->notes_ms[i], m->notes_ms[i]);
    }
    for (const struct map_group *g = m->groups; g < m->groups + m->groups_count; g++) {
        if (g->since != map_group_find(old, g->id)->since) {
            assert_int_equal(g->since, m->epoch);
            say(" r%u=", g->id);
            for (uint32_t r = 0; r < g->replicas_count; r++) {
                say("%u", g->replicas[r].node);
            }
        }
    }
    say("\n");
    for (const struct map_node *n = m->nodes; n < m->nodes + m->nodes_count; n++) {
        const struct map_node *o = map_node_find(old, n->id);

        if (o == NULL || o->state != n->state || o->meta != n->meta ||
            o->incarnation != n->incarnation || o->gone != n->gone) {
            say_node(n);
        }
    }
}

int group_propose(struct group *g, const struct command *c)
{
    assert_int_equal(c->kind, COMMAND_MAP_SET);
    say("group %u proposes for %llu: ", g->id, LLU(c->epoch_replaced));
    say_map(c->map);
    assert_int_equal(c->epoch, scene.proposed.epoch);
    return scene.answer;
}

/* ---- setting the scene ---- */

static inline uint32_t replicas_of(const char *nodes, raft_id *out)
{
    uint32_t count = 0;

    for (; nodes[count] != '\0'; count++) {
        out[count] = 10 + (raft_id)(nodes[count] - '0');
    }
    return count;
}

static inline struct map_node *mapped(uint32_t node)
{
    return &self->map.nodes[map_node_find(&self->map, node) - self->map.nodes];
}

/* The map wants the group on these nodes. New groups come in ascending order. */
static inline struct map_group *wants(group_id id, const char *nodes)
{
    struct map *m = &self->map;
    const struct map_group *old = map_group_find(m, (uint16_t)id);
    struct map_group *g =
        &m->groups[old != NULL ? (uint32_t)(old - m->groups) : m->groups_count++];
    raft_id ids[RAFT_REPLICAS_MAX];

    *g = (struct map_group){.id = (uint16_t)id,
                            .since = 5,
                            .bootstrap_nodes_count = 1,
                            .bootstrap_nodes = {11}};
    g->replicas_count = (uint8_t)replicas_of(nodes, ids);
    for (uint32_t i = 0; i < g->replicas_count; i++) {
        g->replicas[i] = (struct map_replica){ids[i], ids[i] - 10};
    }
    return g;
}

/* This node has a replica of the group, which knows of these voters. */
static inline struct group *holds(group_id id, const char *voters)
{
    struct group *g = &scene.groups[id];

    *g = (struct group){.id = id, .config_index = 30, .map_epoch = EPOCH};
    g->config.voters_count = replicas_of(voters, g->config.voters);
    g->status =
        (struct raft_status){.id = 10 + SELF, .term = 4, .commit = 100, .applied = 100};
    self->groups[id] = g;
    self->groups_end = KV_MAX(self->groups_end, id + 1);
    return g;
}

/* It leads the group, and all have caught up. */
static inline struct group *leads(group_id id, const char *voters, const char *learners)
{
    struct group *g = holds(id, voters);
    struct raft_config *c = &g->config;

    g->leads = true;
    g->status.can_read = true;
    g->status.last.index = 100;
    c->learners_count = replicas_of(learners, c->learners);
    for (uint32_t i = 0; i < c->voters_count + c->learners_count; i++) {
        raft_id peer =
            i < c->voters_count ? c->voters[i] : c->learners[i - c->voters_count];

        if (peer != g->status.id) {
            g->status.peers[g->status.peers_count++] = (struct raft_peer_status){
                .id = peer, .match = 100, .active_ms = self->now_ms, .has_state = true};
        }
    }
    return g;
}

static inline void hears(uint32_t from, struct peer_status news)
{
    struct buf b;

    buf_init(&b, 4096);
    peer_status_encode(&b, &news);
    assert_int_equal(status_broadcast_take(self, from, buf_bytes(&b)), 0);
    arena_reset(&self->peers->arena);
    buf_close(&b);
}

/* Node 1 tells of a group with these voters. */
static inline void hears_of(const char *voters, struct peer_status_group g)
{
    g.voters_count = replicas_of(voters, g.voters);
    hears(1, (struct peer_status){
                 .epoch = self->map.epoch, .groups_count = 1, .groups = &g});
}

static inline void is_down(uint32_t node, uint64_t silent_ms)
{
    scene.peers[node].up_since_ms = 0;
    scene.peers[node].silent_ms = silent_ms;
}

static inline void is_up(uint32_t node)
{
    scene.peers[node] = (struct scene_peer){.up_since_ms = node == SELF ? 0 : 1000,
                                            .hello.level_max = LEVEL_NEWEST};
}

/* The cluster has nodes 1 to `count`, all of which are up. */
static inline void nodes_are(uint32_t count)
{
    struct map *m = &self->map;

    m->nodes_count = m->last_node = self->nodes_end = count;
    m->next = count + 20;
    for (uint32_t id = 1; id <= count; id++) {
        m->nodes[id - 1] = (struct map_node){.id = id,
                                             .host = "h",
                                             .client_port = (uint16_t)(100 * id),
                                             .peer_port = (uint16_t)(100 * id + 1),
                                             .http_port = (uint16_t)(100 * id + 5),
                                             .incarnation = 0xd0 + id,
                                             .meta = 10 + id};
        self->nodes[id - 1].id = id;
        is_up(id);
    }
}

/* Which groups were marked to be flushed at the turn's end. */
static inline void say_touched(void)
{
    uint32_t cursor = 0;
    group_id id;

    while (node_bits_next(self->touched, &cursor, &id)) {
        say("touched %u\n", id);
    }
    memset(self->touched, 0, sizeof self->touched);
}

/* So much later a part of the node has its tick. */
static inline void after(uint64_t ms, void (*tick)(struct node *n))
{
    self->now_ms += ms;
    tick(self);
    say_touched();
}

/* Four nodes, three replicas, no groups yet. */
static inline int scene_begin(void **state)
{
    (void)state;
    memset(&scene, 0, sizeof scene);
    said_forget();
    scene.stuck_ms = UINT64_MAX;
    self->phase = NODE_RUNNING;
    self->config.id = SELF;
    self->config.level_max = LEVEL_NEWEST;
    self->start_ms = 500;
    self->now_ms = BEGIN_MS;
    self->groups = scene.open;
    self->groups_cap = KV_GROUPS_MAX;
    self->peers = &scene.links;
    self->map_known = true;
    map_init(&self->map, 7);
    self->map.epoch = EPOCH;
    self->map.level = LEVEL_NEWEST;
    self->map.vnodes = 1;
    self->map.copies = 3;
    nodes_are(4);
    arena_init(&scene.links.arena, 4096, 0);
    arena_init(&scene.links.arena_out, 4096, 0);
    return rpc_decoder_init(&scene.links.decoder) | hash_check_new(&self->agree) |
           balance_new(&self->balance) | reconcile_new(&self->members) |
           moves_new(&self->moves) | status_broadcast_new(&self->news) |
           node_lifecycle_new(&self->node_lifecycle) | replica_gc_new(&self->unwanted);
}

static inline int scene_end(void **state)
{
    (void)state;
    rpc_decoder_close(&scene.links.decoder);
    arena_close(&scene.links.arena);
    arena_close(&scene.links.arena_out);
    hash_check_free(self->agree);
    balance_free(self->balance);
    reconcile_free(self->members);
    moves_free(self->moves);
    status_broadcast_free(self->news);
    node_lifecycle_free(self->node_lifecycle);
    replica_gc_free(self->unwanted);
    said("");
    return 0;
}

#endif
