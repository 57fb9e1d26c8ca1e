/* tests/lib/membership_fixture.c - stubs of the node, its peers and its groups. */
#include "tests/lib/membership_fixture.h"

#include "server/cluster/colocation.h"
#include "server/recovery/generation.h"
#include "server/cluster/cluster_map.h"
#include "server/upkeep.h"

struct membership_fixture fixture;
struct node *const self = &fixture.node;
char trace_text[32 * 1024];

/* ---- the trace ---- */

void trace_add(const char *format, ...)
{
    size_t used = strlen(trace_text);
    va_list args;

    va_start(args, format);
    (void)vsnprintf(trace_text + used, sizeof trace_text - used, format, args);
    va_end(args);
}

void trace_list(const char *name, const uint32_t *numbers, uint32_t count)
{
    trace_add(" %s=[", name);
    for (uint32_t i = 0; i < count; i++) {
        trace_add(i == 0 ? "%u" : " %u", numbers[i]);
    }
    trace_add("]");
}

static void trace_log(enum log_level level, const char *line)
{
    static const char *const names[] = {"error", "warn", "info", "debug"};

    trace_add("%s: %s\n", names[level], line);
}

void trace_clear(void)
{
    trace_text[0] = '\0';
}

/* ---- the node ---- */

void node_log(struct node *n, enum log_level level, const char *format, ...)
{
    char line[512];
    va_list args;

    (void)n;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    trace_log(level, line);
}

void node_halt(struct node *n, int code, const char *format, ...)
{
    char why[512];
    va_list args;

    (void)n;
    va_start(args, format);
    (void)vsnprintf(why, sizeof why, format, args);
    va_end(args);
    trace_add("halt %s: %s\n", kv_err_name(code), why);
}

bool node_bits_next(const uint64_t *bits, uint32_t *cursor, group_id *out)
{
    for (; *cursor < FIXTURE_GROUPS; ++*cursor) {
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
    trace_add("leave %u\n", id);
    n->groups[id] = n->groups[id]->is_busy ? n->groups[id] : NULL;
    return n->groups[id] == NULL;
}

int node_groups_open(struct node *n, bool is_start)
{
    (void)n;
    trace_add("open groups%s\n", is_start ? " at the start" : "");
    return fixture.result;
}

int node_group_open(struct node *n, group_id id)
{
    (void)n;
    trace_add("open group %u\n", id);
    return fixture.result;
}

bool generation_release(struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return true;
}

struct raft_floor generation_floor(const struct node *n, group_id group)
{
    (void)n;
    (void)group;
    return (struct raft_floor){0};
}

bool group_is_leader(const struct group *g)
{
    return g->leads;
}

void group_on_preference(struct group *g, const struct raft_preference *preference)
{
    (void)g;
    (void)preference;
}

enum raft_timer_part group_timer_part(const struct group *g)
{
    (void)g;
    return RAFT_TIMER_ANYWHERE;
}

/* The leaders are spread. */
void colocation_rank(struct node *n)
{
    (void)n;
}

bool colocation_is_on(const struct node *n)
{
    (void)n;
    return false;
}

bool colocation_is_saturated(const struct node *n)
{
    (void)n;
    return false;
}

uint32_t colocation_node(const struct node *n, uint32_t except)
{
    (void)n;
    (void)except;
    return 0;
}

uint32_t leader_cache_find(const struct node *n, group_id group)
{
    (void)n;
    return fixture.leaders[group];
}

bool disk_no_space(const struct disk *d)
{
    (void)d;
    return fixture.is_full;
}

bool condition_may_lead(const struct node *n, uint32_t node)
{
    return !status_broadcast_is_full(n, node) &&
           (node != SELF || n->now_ms < fixture.stuck_ms);
}

bool condition_is_avoided(const struct node *n, uint32_t node)
{
    return map_node_is_drained(&n->map, node);
}

enum condition_fitness condition_fitness(const struct node *n, uint32_t node)
{
    if (!condition_may_lead(n, node)) {
        return CONDITION_BAD_DISK;
    }
    return condition_is_avoided(n, node) ? CONDITION_DRAINED : CONDITION_FIT;
}

bool condition_is_fitter(const struct node *n, uint32_t peer)
{
    return condition_fitness(n, peer) > condition_fitness(n, SELF);
}

bool condition_is_impaired(const struct node *n, uint32_t node)
{
    return peers_node_is_impaired(n, node);
}

enum condition_space condition_space(const struct node *n, const struct group *g)
{
    (void)n;
    (void)g;
    return fixture.is_full ? CONDITION_SPACE_NONE : CONDITION_SPACE_HERE;
}

uint64_t disk_stuck_ms(const struct disk *d)
{
    (void)d;
    return fixture.stuck_ms;
}

void disk_submit(struct disk *d, struct disk_job *job)
{
    (void)d;
    assert_int_equal(job->kind, DISK_DROP);
    trace_add("drop %u\n", job->group);
    fixture.job = job;
}

void reply_error(struct request *req, int code, const char *format, ...)
{
    char text[KV_ERROR_TEXT_MAX + 1];
    va_list args;

    (void)req;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    trace_add("%s %s\n", kv_err_name(code), text);
}

void reply_result(struct request *req, const struct reply_result *result)
{
    assert_non_null(req->change);
    assert_int_equal(result->at.group, NODE_META_GROUP);
    assert_int_equal(result->at.node, SELF);
    trace_add("at once, ");
}

/* ---- peers ---- */

static const struct fake_peer *fake_peer(const struct node *n, uint32_t node)
{
    assert_ptr_equal(n, self);
    return &fixture.peers[node < FIXTURE_NODES ? node : 0];
}

uint64_t peers_up_since_ms(const struct node *n, uint32_t node)
{
    return fake_peer(n, node)->up_since_ms;
}

bool peers_wants_to_lead(const struct node *n, uint32_t node)
{
    (void)fake_peer(n, node);
    return false;
}

bool peers_bootstraps_alone(const struct node *n, uint32_t node)
{
    (void)n;
    (void)node;
    return false;
}

bool peers_is_up(const struct node *n, uint32_t node)
{
    return peers_up_since_ms(n, node) != 0;
}

uint64_t peers_silent_ms(const struct node *n, uint32_t node)
{
    return fake_peer(n, node)->silent_ms;
}

bool peers_is_port_closed(const struct node *n, uint32_t node)
{
    return fake_peer(n, node)->is_port_closed;
}

bool peers_is_responsive(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node) && peers_silent_ms(n, node) < PEERS_QUIET_MS_MAX;
}

bool peers_is_stuck(const struct node *n, uint32_t node)
{
    (void)n;
    (void)node;
    return false;
}

bool peers_is_settled(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node);
}

bool peers_knows_impaired_links(const struct node *n)
{
    (void)n;
    return false;
}

bool peers_node_is_impaired(const struct node *n, uint32_t node)
{
    (void)node;
    return peers_knows_impaired_links(n);
}

bool peers_is_slow(const struct node *n, uint32_t node)
{
    return peers_node_is_impaired(n, node);
}

bool peers_raft_is_wide(const struct node *n, group_id group, raft_id to)
{
    (void)n;
    (void)group;
    (void)to;
    return !fixture.has_narrow_links;
}

bool peers_link_is_failing(const struct node *n, uint32_t node)
{
    return peers_node_is_impaired(n, node);
}

bool peers_is_indirect(const struct node *n, uint32_t node)
{
    (void)fake_peer(n, node);
    return false;
}

const struct peer_hello *peers_hello_get(const struct node *n, uint32_t node)
{
    return &fake_peer(n, node)->hello;
}

uint64_t peers_blank(const struct node *n, uint32_t node)
{
    return fake_peer(n, node)->blank;
}

const struct peer_hello *peers_blank_hello(const struct node *n, uint32_t node)
{
    return peers_blank(n, node) != 0 ? &fake_peer(n, node)->hello : NULL;
}

uint32_t peers_level(const struct node *n, uint32_t node)
{
    return peers_is_up(n, node) ? fake_peer(n, node)->hello.level_max : 0;
}

const struct peer_hello *peers_joining(const struct node *n, uint32_t node,
                                       uint64_t secret)
{
    const struct fake_peer *p = fake_peer(n, node);

    return p->blank != 0 && p->secret == secret ? &p->hello : NULL;
}

struct peer_head peers_head(const struct node *n, uint32_t to, enum peer_kind kind)
{
    return (struct peer_head){
        .kind = (uint8_t)kind, .cluster = 7, .from = n->config.id, .to = to};
}

struct peer *peers_find(struct peers *ps, uint32_t node)
{
    (void)node;
    return &ps->peers[0];
}

void peers_tell_state(struct node *n)
{
    (void)n;
    trace_add("broadcast\n");
}

void peers_node_new(struct node *n, uint32_t node)
{
    (void)n;
    trace_add("new peer %u\n", node);
}

void peers_node_gone(struct node *n, uint32_t node)
{
    (void)n;
    trace_add("gone peer %u\n", node);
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

uint64_t group_rev(const struct group *g)
{
    return g->meta.applied.pos.index;
}

uint32_t group_commit_ms(const struct group *g)
{
    (void)g;
    return 0;
}

uint64_t group_version(const struct group *g)
{
    (void)g;
    return 0;
}

bool group_is_drained(const struct group *g)
{
    (void)g;
    return false;
}

bool group_move_progress(const struct group *g, struct peer_status_move *out)
{
    (void)g;
    (void)out;
    return false;
}

void group_on_reshard(struct group *g)
{
    trace_add("reshard %u\n", g->id);
}

uint64_t cluster_map_stored_epoch(const struct node *n)
{
    return n->map.epoch;
}

bool group_can_show(const struct group *g)
{
    return !g->is_hidden;
}

bool group_state_is_whole(const struct group *g)
{
    return !g->is_hidden;
}

/* Stored rows are always sound here. */
bool upkeep_check(struct node *n, group_id group, uint64_t since_ms)
{
    (void)n;
    (void)group;
    (void)since_ms;
    return true;
}

uint64_t upkeep_check_passed_ms(const struct node *n, group_id group)
{
    (void)group;
    return n->now_ms;
}

void group_on_peer_gone(struct group *g, raft_id replica)
{
    trace_add("group %u stops waiting for %u\n", g->id, replica);
}

void group_on_no_space(struct group *g)
{
    trace_add("group %u shortens its log\n", g->id);
}

void group_on_damage(struct group *g, const struct store_damage *damage)
{
    assert_int_equal(damage->group, g->id);
    trace_add("group %u damaged in_state=%d at %llu\n", g->id, damage->in_state,
              LLU(damage->index));
}

uint32_t group_tried_successor(const struct group *g, uint64_t within_ms)
{
    (void)g;
    (void)within_ms;
    return 0;
}

int group_transfer(struct group *g, uint32_t node)
{
    trace_add("group %u goes to %u\n", g->id, node);
    return fixture.result;
}

int group_propose_config(struct group *g, const struct raft_config *config)
{
    trace_add("group %u proposes w=%u", g->id, config->w);
    trace_list("voters", config->voters, config->voters_count);
    trace_list("learners", config->learners, config->learners_count);
    trace_add("\n");
    return fixture.result;
}

static void trace_node(const struct map_node *m)
{
    static const char *const states[] = {"here", "joining", "leaving", "away"};

    trace_add("  node %u %s%s%s %s:%u,%u,%u zone=%s disk=%llx replica=%u gone=%u\n",
              m->id, states[m->state], m->is_reader ? " reader" : "",
              m->is_drained ? " drained" : "", m->host, m->client_port, m->peer_port,
              m->http_port, m->zone, LLU(m->incarnation), m->meta, m->gone);
}

void trace_if_changed(const char *name, uint64_t before, uint64_t now)
{
    if (now != before) {
        trace_add(" %s=%llu", name, LLU(now));
    }
}

void trace_map(struct kv_bytes encoded)
{
    const struct map *old = &self->map;
    struct map *m = &fixture.proposed;
    struct arena scratch;

    arena_init(&scratch, 4096, 0);
    assert_int_equal(map_decode(encoded, &scratch, m), 0);
    arena_close(&scratch);
    trace_add("map %llu", LLU(m->epoch));
    trace_if_changed("level", old->level, m->level);
    trace_if_changed("next", old->next, m->next);
    trace_if_changed("copies", old->copies, m->copies);
    trace_if_changed("w", old->w, m->w);
    trace_if_changed("last_node", old->last_node, m->last_node);
    trace_if_changed("heal_ms", old->heal_ms, m->heal_ms);
    trace_if_changed("closed", old->closed, m->closed);
    trace_if_changed("nodes", old->nodes_count, m->nodes_count);
    for (enum map_note i = MAP_NOTE_BACKUP; i < MAP_NOTES_COUNT; i++) {
        trace_if_changed(map_note_name(i), old->notes_ms[i], m->notes_ms[i]);
    }
    for (const struct map_group *g = m->groups; g < m->groups + m->groups_count; g++) {
        if (g->since != map_group_find(old, g->id)->since) {
            assert_int_equal(g->since, m->epoch);
            trace_add(" r%u=", g->id);
            for (uint32_t r = 0; r < g->replicas_count; r++) {
                trace_add("%u", g->replicas[r].node);
            }
        }
    }
    trace_add("\n");
    for (const struct map_node *n = m->nodes; n < m->nodes + m->nodes_count; n++) {
        const struct map_node *o = map_node_find(old, n->id);

        if (o == NULL || o->state != n->state || o->meta != n->meta ||
            o->incarnation != n->incarnation || o->gone != n->gone ||
            o->is_drained != n->is_drained) {
            trace_node(n);
        }
    }
}

int group_propose(struct group *g, const struct command *c)
{
    assert_int_equal(c->kind, COMMAND_MAP_SET);
    trace_add("group %u proposes for %llu: ", g->id, LLU(c->epoch_replaced));
    trace_map(c->map);
    assert_int_equal(c->epoch, fixture.proposed.epoch);
    return fixture.result;
}

/* ---- cluster state and events ---- */

uint32_t replicas_of(const char *nodes, raft_id *out)
{
    uint32_t count = 0;

    for (; nodes[count] != '\0'; count++) {
        out[count] = 10 + (raft_id)(nodes[count] - '0');
    }
    return count;
}

struct map_node *mapped(uint32_t node)
{
    return &self->map.nodes[map_node_find(&self->map, node) - self->map.nodes];
}

struct map_group *wants(group_id id, const char *nodes)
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

struct group *holds(group_id id, const char *voters)
{
    struct group *g = &fixture.groups[id];

    *g = (struct group){.id = id, .config_index = 30, .map_epoch = EPOCH};
    g->config.voters_count = replicas_of(voters, g->config.voters);
    g->status =
        (struct raft_status){.id = 10 + SELF, .term = 4, .commit = 100, .applied = 100};
    self->groups[id] = g;
    self->groups_end = KV_MAX(self->groups_end, id + 1);
    return g;
}

struct group *leads(group_id id, const char *voters, const char *learners)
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

void receive_status(uint32_t from, struct peer_status status)
{
    struct buf b;

    buf_init(&b, 4096);
    peer_status_encode(&b, &status);
    assert_int_equal(status_broadcast_take(self, from, buf_bytes(&b)), 0);
    arena_reset(&self->peers->arena);
    buf_close(&b);
}

void receive_group_status(const char *voters, struct peer_status_group g)
{
    g.voters_count = replicas_of(voters, g.voters);
    receive_status(1, (struct peer_status){
                          .epoch = self->map.epoch, .groups_count = 1, .groups = &g});
}

void is_cut_off(uint32_t node, uint64_t silent_ms)
{
    fixture.peers[node].up_since_ms = 0;
    fixture.peers[node].silent_ms = silent_ms;
    fixture.peers[node].is_port_closed = false;
}

void is_down(uint32_t node, uint64_t silent_ms)
{
    is_cut_off(node, silent_ms);
    fixture.peers[node].is_port_closed = true;
}

void is_up(uint32_t node)
{
    fixture.peers[node] = (struct fake_peer){.up_since_ms = node == SELF ? 0 : 1000,
                                             .hello.level_max = LEVEL_NEWEST};
}

void nodes_are(uint32_t count)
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

void trace_touched(void)
{
    uint32_t cursor = 0;
    group_id id;

    while (node_bits_next(self->touched, &cursor, &id)) {
        trace_add("touched %u\n", id);
    }
    memset(self->touched, 0, sizeof self->touched);
}

void after(uint64_t ms, void (*tick)(struct node *n))
{
    self->now_ms += ms;
    tick(self);
    trace_touched();
}

int membership_setup(void **state)
{
    (void)state;
    memset(&fixture, 0, sizeof fixture);
    trace_clear();
    fixture.stuck_ms = UINT64_MAX;
    self->phase = NODE_RUNNING;
    self->config.id = SELF;
    self->config.level_max = LEVEL_NEWEST;
    self->start_ms = 500;
    self->now_ms = BEGIN_MS;
    self->groups = fixture.open;
    self->groups_cap = KV_GROUPS_MAX;
    self->peers = &fixture.links;
    self->map_known = true;
    map_init(&self->map, 7);
    self->map.epoch = EPOCH;
    self->map.level = LEVEL_NEWEST;
    self->map.vnodes = 1;
    self->map.copies = 3;
    nodes_are(4);
    arena_init(&fixture.links.arena, 4096, 0);
    arena_init(&fixture.links.arena_out, 4096, 0);
    self->balance = kv_mem_zalloc(balance_state_bytes);
    self->reconcile = kv_mem_zalloc(reconcile_state_bytes);
    self->moves = kv_mem_zalloc(moves_state_bytes);
    self->recovery_point = kv_mem_zalloc(recovery_point_state_bytes);
    self->status_broadcast = kv_mem_zalloc(status_broadcast_state_bytes);
    self->node_lifecycle = kv_mem_zalloc(node_lifecycle_state_bytes);
    self->replica_gc = kv_mem_zalloc(replica_gc_state_bytes);
    return rpc_decoder_init(&fixture.links.decoder) | hash_check_new(&self->hash_check);
}

int membership_teardown(void **state)
{
    (void)state;
    rpc_decoder_close(&fixture.links.decoder);
    arena_close(&fixture.links.arena);
    arena_close(&fixture.links.arena_out);
    hash_check_free(self->hash_check);
    kv_mem_free(self->balance);
    kv_mem_free(self->reconcile);
    kv_mem_free(self->moves);
    kv_mem_free(self->recovery_point);
    kv_mem_free(self->status_broadcast);
    kv_mem_free(self->node_lifecycle);
    kv_mem_free(self->replica_gc);
    expect("");
    return 0;
}
