/* tests/raft/solo_test.h - one core alone: the test is its clock, disk and peers.
 *
 * Replica 5 of the voters 5, 7 and 9 starts at 1000 ms in term 3. Its log is (4, 10],
 * of term 2 up to 6 and of term 3 behind; 6 is applied. Entry i has the hash 1000 + i.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_RAFT_SOLO_TEST_H
#define KV_TESTS_RAFT_SOLO_TEST_H

#include <inttypes.h>
#include <stdio.h>

#include "tests/raft/raft_test.h"

static struct solo {
    _Alignas(16) uint8_t mem[256 * 1024];
    struct raft *r;
    struct raft_update up; /* Of the last step. */
    uint64_t now_ms;
    char text[512];
} solo;

static const struct raft_config solo_three = {.voters_count = 3, .voters = {5, 7, 9}};

static inline struct raft_base solo_base(raft_index i)
{
    return (struct raft_base){.pos = {i, i <= 6 ? 2 : 3}, .hash = 1000 + i};
}

static inline int solo_meta(void *ctx, raft_index i, struct raft_meta *out)
{
    (void)ctx;
    *out = (struct raft_meta){
        .pos = solo_base(i).pos, .type = RAFT_ENTRY_COMMAND, .hash = 1000 + i};
    return i > 10 ? KV_ENOTFOUND : 0;
}

static inline void start_with(const struct raft_config *config, uint64_t seed)
{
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
    assert_true(raft_bytes(&o) <= sizeof solo.mem);
    solo.now_ms = 1000;
    assert_int_equal(raft_init(solo.mem, &o, &found, &reader, 1000, &solo.r), 0);
}

static inline void start(void)
{
    start_with(&solo_three, 77);
}

static inline int feed(struct raft_event ev)
{
    ev.now_ms = solo.now_ms;
    return raft_step(solo.r, &ev, &solo.up);
}

static inline int hear(struct raft_msg m)
{
    m.to = 5;
    return feed((struct raft_event){.kind = RAFT_EV_MESSAGE, .u.message = &m});
}

/* An event, or a message, that is taken without an error. */
#define FEED(...) assert_int_equal(feed((struct raft_event){.kind = __VA_ARGS__}), 0)
#define HEAR(...) assert_int_equal(hear((struct raft_msg){.type = __VA_ARGS__}), 0)

static inline void tick_at(uint64_t ms)
{
    solo.now_ms = ms;
    FEED(RAFT_EV_TICK);
}

static inline struct raft_status status(void)
{
    struct raft_status s;

    raft_status_get(solo.r, &s);
    return s;
}

/* All that was handed out is durable. */
static inline void store(void)
{
    struct raft_status s = status();

    FEED(RAFT_EV_PERSISTED, .u.persisted = {s.term, s.vote, s.last});
}

/* The last step's messages of one type: the receiver, and what the type carries. */
static inline const char *said(enum raft_msg_type type)
{
    size_t at = 0;

    solo.text[0] = 0;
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
        at += (size_t)snprintf(solo.text + at, sizeof solo.text - at, "%s%u%s%s%s%s%s",
                               at > 0 ? ", " : "", m->to, more, c->done ? " done" : "",
                               m->rejected ? " rejected" : "",
                               m->transfer ? " transfer" : "", m->hint ? " hint" : "");
        assert_true(at < sizeof solo.text);
    }
    return solo.text;
}

#define SAID(type, text) assert_string_equal(said(RAFT_MSG_##type), text)

/* A peer's answer to the leader: it holds `match`, and has heard of `round`. */
static inline struct raft_msg answer_of(enum raft_msg_type type, raft_id from,
                                        raft_index match, uint64_t round)
{
    struct raft_msg m = {.type = type, .from = from, .match = match, .round = round};
    struct raft_meta meta;

    m.term = status().term;
    m.hash = raft_meta_get(solo.r, match, &meta) == 0 ? meta.hash : 0;
    return m;
}

static inline void ack_at(uint64_t ms, raft_id from, raft_index match)
{
    solo.now_ms = ms;
    assert_int_equal(hear(answer_of(RAFT_MSG_APPEND_REPLY, from, match, 0)), 0);
}

/* Its timer has run out at `ms`; 7 and 9 elect it. Its no-op is durable. */
static inline void win_at(uint64_t ms)
{
    raft_term term = status().term + 1;

    tick_at(ms);
    for (raft_id id = 7; id <= 9; id += 2) {
        HEAR(RAFT_MSG_PRE_VOTE_REPLY, .from = id, .term = term, .granted = true);
    }
    store();
    for (raft_id id = 7; id <= 9; id += 2) {
        HEAR(RAFT_MSG_VOTE_REPLY, .from = id, .term = term, .granted = true);
    }
    assert_int_equal(solo.up.role, RAFT_LEADER);
    store();
}

/* Leads term 4 since 2000 ms; 7 holds the no-op at 11, and 9 has said nothing. */
static inline void start_leading(void)
{
    start();
    win_at(2000);
    ack_at(2000, 7, 11);
    assert_int_equal(solo.up.commit, 11);
}

#endif
