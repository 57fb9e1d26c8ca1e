/* tests/lib/raft_cluster_fixture.c - cmocka helpers for the tests of the Raft core. */
#include "tests/lib/raft_cluster_fixture.h"

#include <inttypes.h>
#include <stdio.h>

/* ---- a cluster ---- */

struct raft_config voters_upto(uint32_t n)
{
    struct raft_config c = {.voters_count = n};

    for (uint32_t i = 0; i < n; i++) {
        c.voters[i] = i + 1;
    }
    return c;
}

struct raft_cluster *stopped_cluster_of(uint32_t n)
{
    struct raft_cluster *c = raft_cluster_new(1);
    struct raft_config config = voters_upto(n);

    for (raft_id id = 1; id <= n; id++) {
        (void)raft_cluster_make(c, id, &config);
    }
    return c;
}

struct raft_cluster *cluster_of(uint32_t n)
{
    struct raft_cluster *c = stopped_cluster_of(n);

    for (raft_id id = 1; id <= n; id++) {
        raft_cluster_start(c, id);
    }
    return c;
}

void disk_entry(struct raft_cluster *c, raft_id id, raft_term term)
{
    raft_cluster_preload(c, id,
                         (struct raft_pos){c->nodes[id].disk.log.last + 1, term});
}

void pass_ms(struct raft_cluster *c, uint64_t ms)
{
    c->now_ms += ms;
    for (raft_id id = 1; id <= RAFT_CLUSTER_NODES_MAX; id++) {
        if (c->nodes[id].up) {
            (void)raft_cluster_tick(c, id);
        }
    }
}

void elect(struct raft_cluster *c, raft_id id)
{
    c->now_ms += 400;
    raft_cluster_time_out(c, id);
    raft_cluster_settle(c);
    assert_int_equal(c->nodes[id].role, RAFT_LEADER);
    pass_ms(c, 60);
    raft_cluster_settle(c);
}

int send_msg(struct raft_cluster *c, const struct raft_msg *m)
{
    struct raft_event ev = {.kind = RAFT_EV_MESSAGE, .u.message = m};

    c->judge->forgiving = true;
    return raft_cluster_step(c, m->to, &ev);
}

const struct raft_msg *queued(const struct raft_cluster *c, raft_id from,
                              enum raft_msg_type type)
{
    for (uint32_t i = c->queue_count; i > 0; i--) {
        if (c->queue[i - 1].m.from == from && c->queue[i - 1].m.type == type) {
            return &c->queue[i - 1].m;
        }
    }
    return NULL;
}

void deliver(struct raft_cluster *c, raft_id from, raft_id to)
{
    uint64_t newest = c->messages_sent;
    uint32_t at = 0;

    while (at < c->queue_count) {
        const struct raft_cluster_msg *q = &c->queue[at];

        if (q->number <= newest && (from == 0 || q->m.from == from) &&
            (to == 0 || q->m.to == to)) {
            raft_cluster_deliver(c, at, false);
        } else {
            at++;
        }
    }
}

void drop_all(struct raft_cluster *c)
{
    c->queue_count = 0;
}

void persist(struct raft_cluster *c, raft_id id)
{
    (void)raft_cluster_persist(c, id, RAFT_DISK_JOBS_MAX, false);
}

struct raft_status status_of(const struct raft_cluster *c, raft_id id)
{
    struct raft_status s;

    raft_status_get(c->nodes[id].raft, &s);
    return s;
}

uint64_t hash_at(const struct raft_cluster *c, raft_id id, raft_index index)
{
    struct raft_meta meta;
    int rc = raft_meta_get(c->nodes[id].raft, index, &meta);

    assert_int_equal(rc, 0);
    return meta.hash;
}

/* ---- a single replica ---- */

struct solo solo;
const struct raft_config solo_three = {.voters_count = 3, .voters = {5, 7, 9}};
const struct raft_config solo_joint = {.voters_count = 3,
                                       .voters = {5, 7, 9},
                                       .voters_old_count = 3,
                                       .voters_old = {4, 7, 8}};

struct raft_base solo_base(raft_index i)
{
    return (struct raft_base){.pos = {i, i <= 6 ? 2 : 3}, .hash = 1000 + i};
}

static int solo_meta(void *ctx, raft_index i, struct raft_meta *out)
{
    (void)ctx;
    *out = (struct raft_meta){
        .pos = solo_base(i).pos, .type = RAFT_ENTRY_COMMAND, .hash = 1000 + i};
    return i > 10 ? KV_ENOTFOUND : 0;
}

void solo_start_with(const struct raft_config *config, uint64_t seed)
{
    static _Alignas(16) uint8_t mem[256 * 1024];
    const struct raft_log_reader reader = {.meta = solo_meta};
    const struct raft_restore found = {.term = 3,
                                       .base = solo_base(4),
                                       .last = 10,
                                       .applied = 6,
                                       .config = *config,
                                       .config_index = 3};
    struct raft_options o;

    raft_options_init(&o, 5, seed);
    o.snapshot_chunk_bytes = 10;
    o.snapshot_flight_max = 2;
    assert_true(raft_bytes(&o) <= sizeof mem);
    solo.now_ms = 1000;
    assert_int_equal(raft_init(mem, &o, &found, &reader, 1000, &solo.r), 0);
}

void solo_start(void)
{
    solo_start_with(&solo_three, 77);
}

int solo_feed(struct raft_event ev)
{
    ev.now_ms = solo.now_ms;
    return raft_step(solo.r, &ev, &solo.up);
}

int solo_recv(struct raft_msg m)
{
    m.to = 5;
    return solo_feed((struct raft_event){.kind = RAFT_EV_MESSAGE, .u.message = &m});
}

void solo_tick_at(uint64_t ms)
{
    solo.now_ms = ms;
    FEED(RAFT_EV_TICK);
}

struct raft_status solo_status(void)
{
    struct raft_status s;

    raft_status_get(solo.r, &s);
    return s;
}

void solo_persist(void)
{
    struct raft_status s = solo_status();

    FEED(RAFT_EV_PERSISTED, .u.persisted = {s.term, s.vote, s.last});
}

const char *solo_sent(enum raft_msg_type type)
{
    static char text[512];
    size_t at = 0;

    text[0] = 0;
    for (uint32_t i = 0; i < solo.up.messages_count; i++) {
        const struct raft_msg *m = &solo.up.messages[i];
        const struct raft_chunk *c = &m->chunk;
        char more[96] = "";

        if (m->type != type) {
            continue;
        }
        if (type == RAFT_MSG_PRE_VOTE || type == RAFT_MSG_VOTE) {
            (void)snprintf(more, sizeof more, " t%" PRIu64 " %" PRIu64 "/%" PRIu64,
                           m->term, m->last.index, m->last.term);
        } else if (type == RAFT_MSG_PRE_VOTE_REPLY || type == RAFT_MSG_VOTE_REPLY) {
            (void)snprintf(more, sizeof more, " t%" PRIu64 " %s", m->term,
                           m->granted ? "yes" : "no");
        } else if (type == RAFT_MSG_SNAPSHOT || type == RAFT_MSG_SNAPSHOT_REPLY) {
            (void)snprintf(more, sizeof more, " #%" PRIu64 " %" PRIu64 "+%u",
                           c->snapshot_id, c->offset, c->len);
        }
        at += (size_t)snprintf(text + at, sizeof text - at, "%s%u%s%s%s%s%s",
                               at > 0 ? ", " : "", m->to, more, c->done ? " done" : "",
                               m->rejected ? " rejected" : "",
                               m->transfer ? " transfer" : "", m->hint ? " hint" : "");
        assert_true(at < sizeof text);
    }
    return text;
}

struct raft_msg solo_reply(enum raft_msg_type type, raft_id from, raft_index match,
                           uint64_t round)
{
    struct raft_msg m = {.type = type, .from = from, .match = match, .round = round};
    struct raft_meta meta;

    m.term = solo_status().term;
    m.hash = raft_meta_get(solo.r, match, &meta) == 0 ? meta.hash : 0;
    return m;
}

void solo_ack_at(uint64_t ms, raft_id from, raft_index match)
{
    solo.now_ms = ms;
    assert_int_equal(solo_recv(solo_reply(RAFT_MSG_APPEND_REPLY, from, match, 0)), 0);
}

void solo_confirm_at(uint64_t ms, raft_id from, uint64_t stamp)
{
    struct raft_msg m = solo_reply(RAFT_MSG_HEARTBEAT_REPLY, from, 11, solo.r->round);

    solo.now_ms = ms;
    m.stamp = stamp;
    assert_int_equal(solo_recv(m), 0);
}

void solo_win_at(uint64_t ms)
{
    raft_term term = solo_status().term + 1;

    solo_tick_at(ms);
    for (raft_id id = 7; id <= 9; id += 2) {
        RECV(RAFT_MSG_PRE_VOTE_REPLY, .from = id, .term = term, .granted = true);
    }
    solo_persist();
    for (raft_id id = 7; id <= 9; id += 2) {
        RECV(RAFT_MSG_VOTE_REPLY, .from = id, .term = term, .granted = true);
    }
    assert_int_equal(solo.up.role, RAFT_LEADER);
    solo_persist();
}

void solo_start_leading(void)
{
    solo_start();
    solo_win_at(2000);
    solo_ack_at(2000, 7, 11);
    assert_int_equal(solo.up.commit, 11);
}
