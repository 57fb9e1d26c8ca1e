/* tests/server/lone.h - one whole node; the test is all others, and the clock.
 *
 * This is node 2 of 1, 2 and 3: it dials node 1, and node 3 dials it. Nothing is real
 * but the node. What it dials, sends, closes, stores, logs and counts is said (said.h);
 * what it does by itself as time passes, with the time. Links that it dials have
 * numbers from 101 on, others from 1 on.
 *
 * Once it is formed: group 1 is on all three, group 2 on the others, FAR here alone.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_SERVER_LONE_H
#define KV_TESTS_SERVER_LONE_H

#include "rpc/feature_level.h"
#include "server/cluster/cluster_map.h"
#include "server/cluster/bootstrap.h"
#include "server/peer/peers_parts.h"
#include "server/node_parts.h"
#include "tests/lib/mem_store.h"
#include "tests/server/said.h"

#ifndef STORY
#define STORY(name) cmocka_unit_test_setup_teardown(name, lone_begin, lone_end)
#endif
#define KIND(kind) (1u << PEER_##kind)
#define FLAG(name) PEERS_FLAG_##name

enum {
    SELF = 2,
    CLUSTER = 0xc1,
    EPOCH = 20,
    FAR = 70,
    LONE_JOBS = 64,
    LONE_LINKS = 1024,
    CHANCE = 1000003,
    USUAL = FLAG(FORMED) | FLAG(OWN_ID) | FLAG(STORED),
};

static struct lone {
    struct env env;
    struct node_config config;
    struct mem_store *store;
    struct map map, told;
    struct rpc_decoder decoder;
    struct arena arena;
    struct buf body; /* Of the next frame to the node. */
    uint64_t now_ms, zero_ms, links, dials;
    bool is_waiting, is_disk_held, has_run;
    bool is_reading; /* The node is taking bytes of a link. */
    uint32_t shown;  /* Kinds of frames that are said. */
    int send_error;  /* Of link_send(). */
    int store_error; /* Of notes and the identity. */
    uint64_t queued; /* In each link. */
    struct disk_job *jobs[LONE_JOBS];
    uint32_t jobs_count;
    struct peer_head heads[LONE_LINKS]; /* Of the HELLO on a link. */
    struct peers_stats seen;            /* Counted here. */
    bool has_lost;                      /* Frames that were counted did not leave. */
    /* Says more of a request that is passed on; may be NULL. */
    void (*on_forward)(const struct peer_frame *f, const struct peer_forward *forward);
} lone;

static struct node *self;

/* ---- what the node does ---- */

static inline void say_when(void)
{
    if (lone.is_waiting) {
        say("%llu ms, ", LLU(lone.now_ms - lone.zero_ms));
    }
}

static inline void say_hello(const struct peer_frame *f)
{
    static const char *const flags[] = {"stored", "refused", "ask",   "join",
                                        "formed", NULL,      "older", "doubt"};
    struct peer_hello h;

    assert_int_equal(peer_hello_decode(&lone.decoder, f->body, &h), 0);
    assert_string_equal(h.host, "h2");
    assert_string_equal(h.zone, "west");
    assert_true(h.client_port == 200 && h.peer_port == 201 && h.http_port == 205);
    assert_true(h.level_min == LEVEL_FIRST && h.level_max == lone.config.level_max);
    assert_true((f->head.flags & FLAG(OWN_ID)) != 0);
    say("HELLO epoch=%llu", LLU(h.epoch));
    for (uint32_t i = 0; i < 8; i++) {
        if (flags[i] != NULL && (f->head.flags >> i & 1) != 0) {
            say(" %s", flags[i]);
        }
    }
    if (f->head.flags >> 8 != 0) {
        say(" why=%d", f->head.flags >> 8);
    }
}

static inline void say_forward(const struct peer_frame *f)
{
    struct peer_forward forward;
    struct peer_forward_reply reply;
    struct kv_bytes text;

    if (f->head.kind == PEER_FORWARD) {
        assert_int_equal(peer_forward_decode(&lone.decoder, f->body, &forward), 0);
        say("FORWARD %llu flags=%x left=%u", LLU(forward.id), f->head.flags,
            forward.deadline_ms);
        if (lone.on_forward != NULL) {
            lone.on_forward(f, &forward);
        }
        return;
    }
    assert_int_equal(peer_forward_reply_decode(&lone.decoder, f->body, &reply), 0);
    say("REPLY %llu ", LLU(reply.id));
    if (rpc_tail_error(reply.tail, &text) == 0) {
        say("ok");
    } else {
        say("%s%s%.*s", kv_err_name(rpc_tail_error(reply.tail, &text)),
            text.len > 0 ? " " : "", TEXT(text));
    }
}

static inline void say_quorum(const struct peer_frame *f)
{
    struct peer_quorum_ask ask;
    struct peer_quorum_answer a;

    if (f->head.kind == PEER_QUORUM_ASK) {
        assert_int_equal(peer_quorum_ask_decode(&lone.decoder, f->body, &ask), 0);
        say("ASK %llu r%u %.*s goal=%llu", LLU(ask.id), ask.group, TEXT(ask.key),
            LLU(ask.goal));
        return;
    }
    assert_int_equal(peer_quorum_answer_decode(&lone.decoder, f->body, &a), 0);
    say("ANSWER %llu r%u replica=%u ok=%d found=%d", LLU(a.id), a.group, a.replica,
        a.ok, a.found);
}

static inline void say_frame(const struct peer_frame *f)
{
    struct rpc_decoder *d = &lone.decoder;
    struct peer_state *states;
    struct peer_raft *msgs;
    struct peer_fetch fetch;
    struct kv_bytes map;
    uint32_t count;

    switch (f->head.kind) {
    case PEER_HELLO:
        say_hello(f);
        break;
    case PEER_MAP:
        assert_int_equal(peer_map_decode(d, f->body, &map), 0);
        assert_int_equal(map_decode(map, &lone.arena, &lone.told), 0);
        say("MAP %llu", LLU(lone.told.epoch));
        break;
    case PEER_STATE:
        assert_int_equal(peer_state_decode(d, f->body, &lone.arena, &states, &count),
                         0);
        say("STATE flags=%x", f->head.flags);
        for (uint32_t i = 0; i < count; i++) {
            say(" r%u:leader=%u,term=%llu", states[i].group, states[i].leader,
                LLU(states[i].term));
        }
        break;
    case PEER_RAFT:
        assert_int_equal(peer_raft_decode(d, f->body, &lone.arena, &msgs, &count), 0);
        say("RAFT %u, first of r%u with %u entries", count, msgs->group,
            msgs->msg.entries_count);
        break;
    case PEER_FORWARD:
    case PEER_FORWARD_REPLY:
        say_forward(f);
        break;
    case PEER_FETCH_ENTRY:
        assert_int_equal(peer_fetch_decode(d, f->body, &fetch), 0);
        say("FETCH %llu r%u index=%llu hash=%llu", LLU(fetch.id), fetch.group,
            LLU(fetch.index), LLU(fetch.hash));
        break;
    case PEER_FETCH_ENTRY_REPLY:
        assert_int_equal(peer_fetch_reply_decode(d, f->body, &fetch), 0);
        say("FETCHED %llu r%u index=%llu found=%d", LLU(fetch.id), fetch.group,
            LLU(fetch.index), fetch.found);
        break;
    case PEER_QUORUM_ASK:
    case PEER_QUORUM_ANSWER:
        say_quorum(f);
        break;
    default:
        say("%s", f->head.kind == PEER_STATUS     ? "NEWS"
                  : f->head.kind == PEER_CHANNELS ? "CHANNELS"
                                                  : "HASHES");
    }
    arena_reset(&lone.arena);
}

static inline int lone_link_send(struct env *e, uint64_t link, struct kv_bytes frames)
{
    (void)e;
    if (lone.send_error != 0) {
        lone.has_lost = true;
        return lone.send_error;
    }
    assert_true(frames.len > 0);
    lone.seen.bytes_out += frames.len;
    while (frames.len > 0) {
        struct peer_frame f;
        size_t need;

        assert_int_equal(peer_frame_decode(frames.data, frames.len, &f, &need), 0);
        assert_true(f.head.from == SELF && f.head.incarnation == 0xd2);
        assert_true(f.head.boot_nonce == self->boot_nonce &&
                    f.head.cluster == bootstrap_cluster(self));
        lone.seen.frames_out++;
        if ((lone.shown >> f.head.kind & 1) != 0) {
            say_when();
            say("link %llu to %u: ", LLU(link), f.head.to);
            say_frame(&f);
            say("\n");
        }
        frames = kv_bytes(frames.data + f.frame_bytes, frames.len - f.frame_bytes);
    }
    return 0;
}

static inline uint64_t lone_link_dial(struct env *e, const char *host, uint16_t port)
{
    (void)e;
    say_when();
    say("link %llu dials %s:%u\n", LLU(++lone.dials), host, port);
    return lone.dials;
}

static inline void lone_link_close(struct env *e, uint64_t link)
{
    (void)e;
    say_when();
    say("link %llu closed\n", LLU(link));
}

static inline uint64_t lone_link_queued(struct env *e, uint64_t link)
{
    (void)e;
    (void)link;
    return lone.queued;
}

static inline uint64_t lone_now_ms(struct env *e)
{
    (void)e;
    return lone.now_ms;
}

static inline uint64_t lone_now_us(struct env *e)
{
    return lone_now_ms(e) * 1000;
}

static inline uint64_t lone_wall_ms(struct env *e)
{
    return 1700000000000u + lone_now_ms(e);
}

static inline uint64_t lone_chance(struct env *e)
{
    (void)e;
    return CHANCE;
}

static inline void lone_disk_submit(struct env *e, struct disk_job *job)
{
    (void)e;
    assert_true(lone.jobs_count < LONE_JOBS);
    lone.jobs[lone.jobs_count++] = job;
}

/* Groups have tests of their own. */
static inline void lone_log(struct env *e, enum log_level level, const char *line)
{
    (void)e;
    if (strncmp(line, "group=", 6) != 0) {
        say_when();
        say_log(level, line);
    }
}

static inline void lone_halt(struct env *e, int code, const char *why)
{
    (void)e;
    say("halt %s: %s\n", kv_err_name(code), why);
}

static struct env_ops lone_ops = {
    .now_ms = lone_now_ms,
    .now_us = lone_now_us,
    .wall_ms = lone_wall_ms,
    .steady_name = lone_chance,
    .random = lone_chance,
    .disk_submit = lone_disk_submit,
    .link_dial = lone_link_dial,
    .link_send = lone_link_send,
    .link_queued = lone_link_queued,
    .link_close = lone_link_close,
    .log = lone_log,
    .halt = lone_halt,
};

/* ---- turns ---- */

static inline void job_run(struct disk_job *job)
{
    bool is_said = job->kind == DISK_IDENTITY ||
                   (job->kind == DISK_NOTE &&
                    strstr("folder map replica", job->u.note.name) != NULL);

    if (is_said) {
        say_when();
    }
    if (job->kind == DISK_IDENTITY) {
        const struct store_identity *id = &job->u.identity;

        say("stores node=%u formed=%d", id->node, id->cluster != 0);
        for (uint32_t i = 0; i < id->peers_count; i++) {
            say(" %u:%llx", id->peers[i].node, LLU(id->peers[i].incarnation));
        }
        say("\n");
    } else if (is_said) {
        say("notes %s\n", job->u.note.name);
    }
    if (is_said && lone.store_error != 0) {
        job->result = lone.store_error;
    } else {
        disk_job_run(job);
    }
    job->done_us = lone.now_ms * 1000;
    node_disk_done(self, job);
}

static inline void say_count(const char *name, uint64_t *io_seen, uint64_t now)
{
    if (now != *io_seen) {
        say("%s +%llu\n", name, LLU(now - *io_seen));
    }
    *io_seen = now;
}

/* Ends the turn and lets the disk work. The node has counted what crossed its links. */
static inline void turn(void)
{
    struct peers_stats s;

    node_turn_end(self);
    while (lone.jobs_count > 0 && !lone.is_disk_held && self->phase != NODE_HALTED) {
        struct disk_job *job = lone.jobs[0];

        memmove(lone.jobs, lone.jobs + 1,
                --lone.jobs_count * sizeof(struct disk_job *));
        job_run(job);
        node_turn_end(self);
    }
    peers_stats_get(self, &s);
    assert_int_equal(s.bytes_in, lone.seen.bytes_in);
    assert_int_equal(s.bytes_out, lone.seen.bytes_out);
    assert_true(lone.has_lost || self->phase == NODE_HALTED ||
                s.frames_out == lone.seen.frames_out);
    say_count("refused", &lone.seen.refused, s.refused);
    say_count("closed_protocol", &lone.seen.closed_protocol, s.closed_protocol);
    say_count("messages_strange", &lone.seen.messages_strange, s.messages_strange);
    say_count("messages_in", &lone.seen.messages_in, s.messages_in);
    if (self->phase != NODE_HALTED) {
        peers_check(self->peers);
    }
}

/* Time passes; the node has a tick whenever it asks for one, and only then. */
static inline void pass(uint64_t ms)
{
    uint64_t end_ms = lone.now_ms + ms;

    lone.is_waiting = true;
    for (uint32_t ticks = 0; node_deadline_ms(self) <= end_ms; ticks++) {
        assert_true(ticks < 100 + ms);
        lone.now_ms = KV_MAX(lone.now_ms, node_deadline_ms(self));
        node_tick(self);
        turn();
    }
    lone.is_waiting = false;
    lone.now_ms = end_ms;
    turn();
}

/* What has happened so far is of no interest; times count from now. */
static inline void from_now(void)
{
    said_forget();
    lone.zero_ms = lone.now_ms;
}

/* ---- the other nodes ---- */

/* Who speaks; what is 0 is as a node of the cluster has it. */
struct who {
    uint32_t from, to;
    uint16_t flags;
    uint64_t cluster, start, disk, epoch;
    uint8_t level_min, level_max;
    const char *host;
    bool to_nobody, no_map;
};

static inline void bytes_come(uint64_t link, const uint8_t *data, size_t len)
{
    lone.seen.bytes_in += len;
    lone.is_reading = true;
    node_link_data(self, link, data, len);
    lone.is_reading = false;
}

/* Appends a frame with lone.body. */
static inline void frame_put(struct buf *b, struct peer_head head)
{
    size_t mark = peer_frame_begin(b, &head);

    buf_append_bytes(b, buf_bytes(&lone.body));
    assert_int_equal(peer_frame_end(b, mark), 0);
    buf_reset(&lone.body);
}

/* A frame with lone.body comes from who said HELLO there; the turn goes on. */
static inline void frame_comes(uint64_t link, enum peer_kind kind, uint16_t flags)
{
    struct peer_head head = lone.heads[link];
    struct buf b;

    head.kind = (uint8_t)kind;
    head.flags = flags;
    buf_init(&b, PEER_FRAME_BYTES_MAX);
    frame_put(&b, head);
    bytes_come(link, b.data, b.len);
    buf_close(&b);
}

static inline void frame(uint64_t link, enum peer_kind kind, uint16_t flags)
{
    frame_comes(link, kind, flags);
    turn();
}

static inline void hello_of(uint64_t link, struct who w)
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
    lone.heads[link] = (struct peer_head){
        .cluster = w.cluster != 0 ? w.cluster : bootstrap_cluster(self),
        .from = w.from,
        .to = w.to != 0 || w.to_nobody ? w.to : SELF,
        .boot_nonce = (w.start != 0 ? w.start : 5) << 40 | w.from,
        .incarnation = w.disk != 0 ? w.disk : 0xd0 + w.from};
    peer_hello_encode(&lone.body, &h);
    frame(link, PEER_HELLO, w.flags);
}

#define hello(link, ...) hello_of(link, (struct who){__VA_ARGS__})

/* Somebody connects. */
static inline uint64_t incoming(void)
{
    node_link_open(self, ++lone.links, false, NULL);
    turn();
    return lone.links;
}

/* The node's last dial gets through. */
static inline uint64_t answered(void)
{
    uint64_t link = lone.dials;

    node_link_open(self, link, true, NULL);
    turn();
    return link;
}

static inline void ends(uint64_t link, bool refused)
{
    node_link_closed(self, link, refused);
    turn();
}

static inline void map_comes(uint64_t link)
{
    struct buf b;

    buf_init(&b, 64 * 1024);
    assert_int_equal(map_validate(&lone.map, NULL), 0);
    map_encode(&b, &lone.map);
    peer_map_encode(&lone.body, buf_bytes(&b));
    buf_close(&b);
    frame(link, PEER_MAP, 0);
}

/* The node at this link says who leads. */
static inline void state_comes(uint64_t link, group_id group, uint32_t leader,
                               raft_term term)
{
    peer_state_encode(&lone.body, &(struct peer_state){group, leader, term, 0}, 1);
    frame(link, PEER_STATE, 0);
}

/* ---- life ---- */

static inline struct map_node *map_gets(uint32_t id)
{
    struct map_node *m = &lone.map.nodes[lone.map.nodes_count++];

    *m = (struct map_node){.id = id,
                           .client_port = (uint16_t)(100 * id),
                           .peer_port = (uint16_t)(100 * id + 1),
                           .http_port = (uint16_t)(100 * id + 5),
                           .incarnation = 0xd0 + id,
                           .meta = id};
    (void)snprintf(m->host, sizeof m->host, "h%u", id);
    return m;
}

static inline void stop(void)
{
    lone.jobs_count = 0;
    node_free(self);
    self = NULL;
}

/* A process begins on the disk, in place of the one before. */
static inline int start(void)
{
    char error[256];
    int rc;

    stop();
    if (lone.has_run) {
        assert_int_equal(mem_store_reopen(lone.store), 0);
    }
    lone.has_run = true;
    lone.seen = (struct peers_stats){0};
    lone.zero_ms = lone.now_ms;
    rc = node_new(&lone.config, &lone.env, mem_store_base(lone.store), &self, error,
                  sizeof error);
    if (rc == 0) {
        pass(0);
    }
    return rc;
}

static inline void note_is(const char *name, struct kv_bytes value)
{
    struct store *s = mem_store_base(lone.store);

    assert_int_equal(s->ops->note_save(s, name, value), 0);
}

/* The disk is that of a formed node, with lone.map if `has_map`. */
static inline void disk_is_formed(bool has_map)
{
    struct store *s = mem_store_base(lone.store);
    struct store_identity id = {CLUSTER, SELF, 0xd2, 1, 2, {{1, 0xd1}, {3, 0xd3}}};

    assert_int_equal(s->ops->identity_save(s, &id), 0);
    if (has_map) {
        map_encode(&lone.body, &lone.map);
        note_is(CLUSTER_MAP_NOTE, buf_bytes(&lone.body));
        buf_reset(&lone.body);
    }
}

static inline void formed(void)
{
    disk_is_formed(true);
    assert_int_equal(start(), 0);
    from_now();
}

/* It runs, with link 101 to node 1 and link 1 to node 3. */
static inline void linked(void)
{
    formed();
    hello(answered(), .from = 1, .flags = USUAL);
    hello(incoming(), .from = 3, .flags = USUAL);
    pass(0);
    from_now();
}

static inline int lone_begin(void **state)
{
    struct node_config *c = &lone.config;
    struct map *m = &lone.map;

    (void)state;
    memset(&lone, 0, sizeof lone);
    said_forget();
    lone.env.ops = &lone_ops;
    lone.now_ms = 100000;
    lone.dials = 100;
    lone.shown = ~(KIND(RAFT) | KIND(STATE) | KIND(STATUS) | KIND(HASHES));
    node_config_init(c);
    c->id = SELF;
    c->nodes_count = 3;
    c->scrub_bytes_per_s = 0;
    c->memory_bytes_max = (size_t)64 * 1024 * 1024;
    (void)snprintf(c->zone, sizeof c->zone, "west");
    map_init(m, CLUSTER);
    for (uint32_t id = 1; id <= 3; id++) {
        const struct map_node *n = map_gets(id);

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
    m->groups[0] =
        (struct map_group){1, 0, 3, 3, 0, {{1, 1}, {2, 2}, {3, 3}}, {1, 2, 3}};
    m->groups[1] = (struct map_group){2, 0, 2, 2, 0, {{1, 1}, {3, 3}}, {1, 3}};
    m->groups[2] = (struct map_group){FAR, 0, 1, 1, 0, {{2, 2}}, {2}};
    arena_init(&lone.arena, 4096, 0);
    buf_init(&lone.body, KV_PEER_BODY_BYTES_MAX);
    return rpc_decoder_init(&lone.decoder) | mem_store_new(0xd2, &lone.store);
}

static inline int lone_end(void **state)
{
    (void)state;
    stop();
    mem_store_free(lone.store);
    rpc_decoder_close(&lone.decoder);
    arena_close(&lone.arena);
    buf_close(&lone.body);
    return 0;
}

#endif
