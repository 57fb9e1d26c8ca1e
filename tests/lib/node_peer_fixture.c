/* tests/lib/node_peer_fixture.c - the environment and the scripted peers. */
#include "tests/lib/node_peer_fixture.h"

struct peer_fixture fx;
struct node *self;

void trace_when(void)
{
    if (fx.is_waiting) {
        trace("%llu ms, ", LLU(fx.now_ms - fx.zero_ms));
    }
}

static void trace_hello(const struct peer_frame *f)
{
    static const char *const flags[] = {"stored", "refused", "ask",   "join",
                                        "formed", NULL,      "older", "rollback"};
    struct peer_hello h;

    assert_int_equal(peer_hello_decode(&fx.decoder, f->body, &h), 0);
    assert_string_equal(h.host, "h2");
    assert_string_equal(h.zone, "west");
    assert_true(h.client_port == 200 && h.peer_port == 201 && h.http_port == 205);
    assert_true(h.level_min == LEVEL_MIN && h.level_max == fx.config.level_max);
    assert_true((f->head.flags & FLAG(OWN_ID)) != 0);
    trace("HELLO epoch=%llu", LLU(h.epoch));
    for (uint32_t i = 0; i < 8; i++) {
        if (flags[i] != NULL && (f->head.flags >> i & 1) != 0) {
            trace(" %s", flags[i]);
        }
    }
    if (f->head.flags >> 8 != 0) {
        trace((f->head.flags & PEERS_FLAG_REFUSED) != 0 ? " why=%d" : " claim=%d",
              f->head.flags >> 8);
    }
}

static void trace_forward(const struct peer_frame *f)
{
    struct peer_forward forward;
    struct peer_forward_reply reply;
    struct kv_bytes text;

    if (f->head.kind == PEER_FORWARD) {
        assert_int_equal(peer_forward_decode(&fx.decoder, f->body, &forward), 0);
        trace("FORWARD %llu flags=%x left=%u", LLU(forward.id), f->head.flags,
              forward.deadline_ms);
        if (fx.on_forward != NULL) {
            fx.on_forward(f, &forward);
        }
        return;
    }
    assert_int_equal(peer_forward_reply_decode(&fx.decoder, f->body, &reply), 0);
    trace("REPLY %llu ", LLU(reply.id));
    if (rpc_tail_error(reply.tail, &text) == 0) {
        trace("ok");
    } else {
        trace("%s%s%.*s", kv_err_name(rpc_tail_error(reply.tail, &text)),
              text.len > 0 ? " " : "", TEXT(text));
    }
}

static void trace_quorum(const struct peer_frame *f)
{
    struct peer_quorum_ask ask;
    struct peer_quorum_answer a;

    if (f->head.kind == PEER_QUORUM_ASK) {
        assert_int_equal(peer_quorum_ask_decode(&fx.decoder, f->body, &ask), 0);
        trace("ASK %llu r%u %.*s goal=%llu", LLU(ask.id), ask.group, TEXT(ask.key),
              LLU(ask.goal));
        return;
    }
    assert_int_equal(peer_quorum_answer_decode(&fx.decoder, f->body, &a), 0);
    trace("ANSWER %llu r%u replica=%u ok=%d found=%d", LLU(a.id), a.group, a.replica,
          a.ok, a.found);
}

static void trace_frame(const struct peer_frame *f)
{
    struct rpc_decoder *d = &fx.decoder;
    struct peer_state *states;
    struct peer_raft *msgs;
    struct peer_fetch fetch;
    struct kv_bytes map;
    uint32_t count;

    switch (f->head.kind) {
    case PEER_HELLO:
        trace_hello(f);
        break;
    case PEER_MAP:
        assert_int_equal(peer_map_decode(d, f->body, &map), 0);
        assert_int_equal(map_decode(map, &fx.arena, &fx.told), 0);
        trace("MAP %llu", LLU(fx.told.epoch));
        break;
    case PEER_STATE:
        assert_int_equal(peer_state_decode(d, f->body, &fx.arena, &states, &count), 0);
        trace("STATE flags=%x", f->head.flags);
        for (uint32_t i = 0; i < count; i++) {
            trace(" r%u:leader=%u,term=%llu", states[i].group, states[i].leader,
                  LLU(states[i].term));
        }
        break;
    case PEER_RAFT:
        assert_int_equal(peer_raft_decode(d, f->body, &fx.arena, &msgs, &count), 0);
        trace("RAFT %u, first of r%u with %u entries", count, msgs->group,
              msgs->msg.entries_count);
        break;
    case PEER_FORWARD:
    case PEER_FORWARD_REPLY:
        trace_forward(f);
        break;
    case PEER_FETCH_ENTRY:
        assert_int_equal(peer_fetch_decode(d, f->body, &fetch), 0);
        trace("FETCH %llu r%u index=%llu hash=%llu", LLU(fetch.id), fetch.group,
              LLU(fetch.index), LLU(fetch.hash));
        break;
    case PEER_FETCH_ENTRY_REPLY:
        assert_int_equal(peer_fetch_reply_decode(d, f->body, &fetch), 0);
        trace("FETCHED %llu r%u index=%llu found=%d", LLU(fetch.id), fetch.group,
              LLU(fetch.index), fetch.found);
        break;
    case PEER_QUORUM_ASK:
    case PEER_QUORUM_ANSWER:
        trace_quorum(f);
        break;
    default:
        trace("%s", f->head.kind == PEER_STATUS     ? "STATUS"
                    : f->head.kind == PEER_CHANNELS ? "CHANNELS"
                    : f->head.kind == PEER_PING     ? "PING"
                    : f->head.kind == PEER_TIME     ? "TIME"
                                                    : "HASHES");
    }
    arena_reset(&fx.arena);
}

static int fake_link_send(struct env *e, uint64_t link, struct kv_bytes frames)
{
    (void)e;
    if (fx.send_error != 0) {
        fx.has_lost = true;
        return fx.send_error;
    }
    assert_true(frames.len > 0);
    fx.seen.bytes_out += frames.len;
    while (frames.len > 0) {
        struct peer_frame f;
        size_t need;

        assert_int_equal(peer_frame_decode(frames.data, frames.len, &f, &need), 0);
        assert_true(f.head.from == SELF && f.head.incarnation == 0xd2);
        assert_true(f.head.boot_nonce == self->boot_nonce &&
                    f.head.cluster == bootstrap_cluster(self));
        fx.seen.frames_out++;
        if ((fx.shown >> f.head.kind & 1) != 0) {
            trace_when();
            trace("link %llu to %u: ", LLU(link), f.head.to);
            trace_frame(&f);
            trace("\n");
        }
        frames = kv_bytes(frames.data + f.frame_bytes, frames.len - f.frame_bytes);
    }
    return 0;
}

static uint64_t fake_link_dial(struct env *e, const char *host, uint16_t port)
{
    (void)e;
    trace_when();
    trace("link %llu dials %s:%u\n", LLU(++fx.dials), host, port);
    return fx.dials;
}

static void fake_link_close(struct env *e, uint64_t link)
{
    (void)e;
    trace_when();
    trace("link %llu closed\n", LLU(link));
}

static uint64_t fake_link_queued(struct env *e, uint64_t link)
{
    (void)e;
    (void)link;
    return fx.queued;
}

static uint64_t fake_now_ms(struct env *e)
{
    (void)e;
    return fx.now_ms;
}

static uint64_t fake_now_us(struct env *e)
{
    return fake_now_ms(e) * 1000;
}

static uint64_t fake_wall_ms(struct env *e)
{
    return 1700000000000u + fake_now_ms(e);
}

static uint64_t fake_random(struct env *e)
{
    (void)e;
    return FIXED_RANDOM;
}

static void fake_disk_submit(struct env *e, struct disk_job *job)
{
    (void)e;
    assert_true(fx.jobs_count < JOBS_MAX);
    fx.jobs[fx.jobs_count++] = job;
}

/* Omits the log lines of groups, which have their own tests. */
static void fake_log(struct env *e, enum log_level level, const char *line)
{
    (void)e;
    if (strncmp(line, "group=", 6) != 0) {
        trace_when();
        trace_log(level, line);
    }
}

static void fake_halt(struct env *e, int code, const char *why)
{
    (void)e;
    trace("halt %s: %s\n", kv_err_name(code), why);
}

static const struct env_ops peer_ops = {
    .now_ms = fake_now_ms,
    .now_us = fake_now_us,
    .wall_ms = fake_wall_ms,
    .steady_name = fake_random,
    .random = fake_random,
    .disk_submit = fake_disk_submit,
    .link_dial = fake_link_dial,
    .link_send = fake_link_send,
    .link_queued = fake_link_queued,
    .link_close = fake_link_close,
    .log = fake_log,
    .halt = fake_halt,
};

static void job_run(struct disk_job *job)
{
    bool is_traced = job->kind == DISK_IDENTITY ||
                     (job->kind == DISK_NOTE &&
                      strstr("folder map replica", job->u.note.name) != NULL);

    if (is_traced) {
        trace_when();
    }
    if (job->kind == DISK_IDENTITY) {
        const struct store_identity *id = &job->u.identity;

        trace("stores node=%u formed=%d", id->node, id->cluster != 0);
        for (uint32_t i = 0; i < id->peers_count; i++) {
            trace(" %u:%llx", id->peers[i].node, LLU(id->peers[i].incarnation));
        }
        trace("\n");
    } else if (is_traced) {
        trace("notes %s\n", job->u.note.name);
    }
    if (is_traced && fx.store_error != 0) {
        job->result = fx.store_error;
    } else {
        disk_job_run(job);
    }
    job->done_us = fx.now_ms * 1000;
    node_disk_done(self, job);
}

void trace_count(const char *name, uint64_t *io_seen, uint64_t now)
{
    if (now != *io_seen) {
        trace("%s +%llu\n", name, LLU(now - *io_seen));
    }
    *io_seen = now;
}

void run_loop(void)
{
    struct peers_stats s;

    node_turn_end(self);
    while (fx.jobs_count > 0 && !fx.is_disk_held && self->phase != NODE_HALTED) {
        struct disk_job *job = fx.jobs[0];

        memmove(fx.jobs, fx.jobs + 1, --fx.jobs_count * sizeof(struct disk_job *));
        job_run(job);
        node_turn_end(self);
    }
    peers_stats_get(self, &s);
    assert_int_equal(s.bytes_in, fx.seen.bytes_in);
    assert_int_equal(s.bytes_out, fx.seen.bytes_out);
    assert_true(fx.has_lost || self->phase == NODE_HALTED ||
                s.frames_out == fx.seen.frames_out);
    trace_count("refused", &fx.seen.refused, s.refused);
    trace_count("closed_protocol", &fx.seen.closed_protocol, s.closed_protocol);
    trace_count("messages_strange", &fx.seen.messages_strange, s.messages_strange);
    trace_count("messages_in", &fx.seen.messages_in, s.messages_in);
    if (self->phase != NODE_HALTED) {
        peers_check(self->peers);
    }
}

void advance(uint64_t ms)
{
    uint64_t end_ms = fx.now_ms + ms;

    fx.is_waiting = true;
    for (uint32_t ticks = 0; node_deadline_ms(self) <= end_ms; ticks++) {
        assert_true(ticks < 100 + ms);
        fx.now_ms = KV_MAX(fx.now_ms, node_deadline_ms(self));
        node_tick(self);
        run_loop();
    }
    fx.is_waiting = false;
    fx.now_ms = end_ms;
    run_loop();
}

void trace_restart(void)
{
    trace_clear();
    fx.zero_ms = fx.now_ms;
}

void link_input(uint64_t link, const uint8_t *data, size_t len)
{
    fx.seen.bytes_in += len;
    fx.is_reading = true;
    node_link_data(self, link, data, len);
    fx.is_reading = false;
}

void frame_put(struct buf *b, struct peer_head head)
{
    size_t mark = peer_frame_begin(b, &head);

    buf_append_bytes(b, buf_bytes(&fx.body));
    assert_int_equal(peer_frame_end(b, mark), 0);
    buf_reset(&fx.body);
}

void frame_input(uint64_t link, enum peer_kind kind, uint16_t flags)
{
    struct peer_head head = fx.heads[link];
    struct buf b;

    head.kind = (uint8_t)kind;
    head.flags = flags;
    buf_init(&b, PEER_FRAME_BYTES_MAX);
    frame_put(&b, head);
    link_input(link, b.data, b.len);
    buf_close(&b);
}

void receive_frame(uint64_t link, enum peer_kind kind, uint16_t flags)
{
    frame_input(link, kind, flags);
    run_loop();
}

void receive_hello(uint64_t link, struct peer_desc w)
{
    struct peer_hello h = {.zone = "east",
                           .client_port = (uint16_t)(100 * w.from),
                           .peer_port = (uint16_t)(100 * w.from + 1),
                           .http_port = (uint16_t)(100 * w.from + 7),
                           .level_min = w.level_min != 0 ? w.level_min : LEVEL_FIRST,
                           .level_max = w.level_max != 0 ? w.level_max : LEVEL_NEWEST,
                           .epoch = w.no_map       ? 0
                                    : w.epoch != 0 ? w.epoch
                                                   : cluster_map_epoch(self)};

    (void)snprintf(h.host, sizeof h.host, "%s%u", w.host != NULL ? w.host : "h",
                   w.from);
    fx.heads[link] = (struct peer_head){
        .cluster = w.cluster != 0 ? w.cluster : bootstrap_cluster(self),
        .from = w.from,
        .to = w.to != 0 || w.to_nobody ? w.to : SELF,
        .boot_nonce = (w.start != 0 ? w.start : 5) << 40 | w.from,
        .incarnation = w.disk != 0 ? w.disk : 0xd0 + w.from};
    peer_hello_encode(&fx.body, &h);
    receive_frame(link, PEER_HELLO, w.flags);
}

uint64_t accept_link(void)
{
    node_link_open(self, ++fx.links, false, NULL);
    run_loop();
    return fx.links;
}

uint64_t complete_dial(void)
{
    uint64_t link = fx.dials;

    node_link_open(self, link, true, NULL);
    run_loop();
    return link;
}

void close_link(uint64_t link, bool refused)
{
    node_link_closed(self, link, refused);
    run_loop();
}

void receive_map(uint64_t link)
{
    struct buf b;

    buf_init(&b, 64 * 1024);
    assert_int_equal(map_validate(&fx.map, NULL), 0);
    map_encode(&b, &fx.map);
    peer_map_encode(&fx.body, buf_bytes(&b));
    buf_close(&b);
    receive_frame(link, PEER_MAP, 0);
}

void receive_state(uint64_t link, group_id group, uint32_t leader, raft_term term)
{
    peer_state_encode(&fx.body, &(struct peer_state){group, leader, term, 0, 5}, 1);
    receive_frame(link, PEER_STATE, 0);
}

struct map_node *map_add_node(uint32_t id)
{
    struct map_node *m = &fx.map.nodes[fx.map.nodes_count++];

    *m = (struct map_node){.id = id,
                           .client_port = (uint16_t)(100 * id),
                           .peer_port = (uint16_t)(100 * id + 1),
                           .http_port = (uint16_t)(100 * id + 5),
                           .incarnation = 0xd0 + id,
                           .meta = id};
    (void)snprintf(m->host, sizeof m->host, "h%u", id);
    return m;
}

void stop_node(void)
{
    fx.jobs_count = 0;
    node_free(self);
    self = NULL;
}

int start_node(void)
{
    char error[256];
    int rc;

    stop_node();
    if (fx.has_run) {
        assert_int_equal(mem_store_reopen(fx.store), 0);
    }
    fx.has_run = true;
    fx.seen = (struct peers_stats){0};
    fx.zero_ms = fx.now_ms;
    rc = node_new(&fx.config, &fx.env, mem_store_base(fx.store), &self, error,
                  sizeof error);
    if (rc == 0) {
        advance(0);
    }
    return rc;
}

void store_note(const char *name, struct kv_bytes value)
{
    struct store *s = mem_store_base(fx.store);

    assert_int_equal(s->ops->note_save(s, name, value), 0);
}

void store_identity(bool has_map)
{
    struct store *s = mem_store_base(fx.store);
    struct store_identity id = {CLUSTER, SELF, 0xd2, 1, 2, {{1, 0xd1}, {3, 0xd3}}};

    assert_int_equal(s->ops->identity_save(s, &id), 0);
    if (has_map) {
        map_encode(&fx.body, &fx.map);
        store_note(CLUSTER_MAP_NOTE, buf_bytes(&fx.body));
        buf_reset(&fx.body);
    }
}

void start_formed(void)
{
    store_identity(true);
    assert_int_equal(start_node(), 0);
    trace_restart();
}

void start_linked(void)
{
    start_formed();
    hello(complete_dial(), .from = 1, .flags = USUAL);
    hello(accept_link(), .from = 3, .flags = USUAL);
    advance(0);
    trace_restart();
}

int peer_setup(void **state)
{
    struct node_config *c = &fx.config;
    struct map *m = &fx.map;

    (void)state;
    memset(&fx, 0, sizeof fx);
    trace_clear();
    fx.ops = peer_ops;
    fx.env.ops = &fx.ops;
    fx.now_ms = 100000;
    fx.dials = 100;
    fx.shown = ~(KIND(RAFT) | KIND(STATE) | KIND(STATUS) | KIND(HASHES) | KIND(PING) |
                 KIND(TIME));
    node_config_init(c);
    c->id = SELF;
    c->nodes_count = 3;
    c->scrub_bytes_per_s = 0;
    c->history_disk_bytes = 0;
    c->memory_bytes_max = (size_t)64 * 1024 * 1024;
    (void)snprintf(c->zone, sizeof c->zone, "west");
    map_init(m, CLUSTER);
    for (uint32_t id = 1; id <= 3; id++) {
        const struct map_node *n = map_add_node(id);

        c->nodes[id - 1] = (struct node_address){.id = id,
                                                 .client_port = n->client_port,
                                                 .peer_port = n->peer_port,
                                                 .http_port = n->http_port};
        memcpy(c->nodes[id - 1].host, n->host, sizeof n->host);
    }
    m->epoch = EPOCH;
    m->level = LEVEL_NEWEST;
    m->next = m->last_node = 30;
    m->copies = m->groups_count = 3;
    m->vnodes = 8;
    m->groups[0] = (struct map_group){
        1, 0, 3, 3, 0, {{1, 1}, {2, 2}, {3, 3}}, .bootstrap_nodes = {1, 2, 3}};
    m->groups[1] =
        (struct map_group){2, 0, 2, 2, 0, {{1, 1}, {3, 3}}, .bootstrap_nodes = {1, 3}};
    m->groups[2] =
        (struct map_group){FAR, 0, 1, 1, 0, {{2, 2}}, .bootstrap_nodes = {2}};
    arena_init(&fx.arena, 4096, 0);
    buf_init(&fx.body, KV_PEER_BODY_BYTES_MAX);
    return rpc_decoder_init(&fx.decoder) | mem_store_new(0xd2, &fx.store);
}

int peer_teardown(void **state)
{
    (void)state;
    stop_node();
    mem_store_free(fx.store);
    rpc_decoder_close(&fx.decoder);
    arena_close(&fx.arena);
    buf_close(&fx.body);
    return 0;
}
