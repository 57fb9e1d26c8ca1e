/* tests/raft/test_rules.c - table-driven boundary tests of the replication rules.
 *
 * Each case sets up one replica field by field and delivers one message. The replica is
 * in term 3. Its log has base 2 and ends at 20; entries up to 10 have term 1, the
 * others term 2. */
#include "tests/lib/raft_cluster_fixture.h"

#include <stdio.h>

#include "raft/recv.h"
#include "raft/reply.h"
#include "raft/update.h"

enum {
    BASE = 2,
    COMMIT = 5,
    LAST = 20,
    TERM = 3,
    NOW = 1000,
    ROUND = 7,
    PROBE = RAFT_PROGRESS_PROBE,
    REPLICATE = RAFT_PROGRESS_REPLICATE,
    SNAP = RAFT_PROGRESS_SNAPSHOT,
};

static struct replica {
    _Alignas(16) uint8_t mem[256 * 1024];
    struct raft_entry entries[LAST + 1];
    uint32_t damaged; /* A bit per entry. */
    struct raft_options options;
    struct raft_restore found;
} one;

static struct raft *r;

static int stored_meta(void *ctx, raft_index index, struct raft_meta *out)
{
    const struct raft_entry *e = &one.entries[KV_MIN(index, (raft_index)LAST)];

    (void)ctx;
    *out = (struct raft_meta){e->pos, e->type, 0, e->time_ms, e->hash};
    return index > LAST                      ? KV_ENOTFOUND
           : (one.damaged >> index & 1) != 0 ? KV_EDAMAGED
                                             : 0;
}

static struct raft_entry entry_after(const struct raft_entry *before, raft_term term)
{
    struct raft_entry e = {.pos = {before->pos.index + 1, term},
                           .type = RAFT_ENTRY_COMMAND,
                           .time_ms = 100 + before->pos.index};

    e.hash = raft_entry_hash(before->hash, &e);
    return e;
}

static void replica_make(void)
{
    memset(&one, 0, sizeof one);
    for (raft_index i = 1; i <= LAST; i++) {
        one.entries[i] = entry_after(&one.entries[i - 1], i <= 10 ? 1 : 2);
    }
    raft_options_init(&one.options, 1, 1);
    one.options.window = RAFT_WINDOW_MIN;
    one.found =
        (struct raft_restore){.term = TERM,
                              .base = {one.entries[BASE].pos, one.entries[BASE].hash,
                                       one.entries[BASE].time_ms},
                              .last = LAST,
                              .applied = BASE,
                              .commit_hint = COMMIT,
                              .config = voters_upto(3),
                              .config_index = 1};
}

static int replica_start(void)
{
    const struct raft_log_reader reader = {.meta = stored_meta};
    int rc = raft_init(one.mem, &one.options, &one.found, &reader, NOW, &r);

    if (rc == 0) {
        raft_update_begin(r);
    }
    return rc;
}

/* Starts a follower of replica 2 with these entries damaged. */
static void follower(uint32_t damaged)
{
    replica_make();
    one.damaged = damaged;
    one.found.impaired = damaged != 0;
    assert_int_equal(replica_start(), 0);
    r->leader = 2;
    r->round_seen = ROUND;
}

/* Becomes leader, with the no-op at 21. Returns the progress of replica 2. */
static struct raft_progress *lead(void)
{
    r->role = RAFT_LEADER;
    r->leader = r->vote = r->vote_durable = 1;
    r->round = ROUND - 1;
    raft_replication_start(r);
    raft_update_begin(r);
    return raft_replication_find(r, 2);
}

static struct raft_progress *leader(void)
{
    follower(0);
    return lead();
}

static uint64_t hash_of(raft_index index)
{
    return index > LAST ? r->log.last_hash : one.entries[index].hash;
}

/* ---- starting ---- */

static void options_are_checked_at_their_bounds(void **state)
{
    struct raft_options *o = &one.options;
    const struct {
        uint32_t *option, fits, fails;
    } rows[] = {
        {&o->id, 1, 0},
        {&o->heartbeat_ms, 1, 0},
        {&o->heartbeat_ms, 149, 150},
        {&o->window, 16, 8},
        {&o->window, 32, 24},
        {&o->flight_messages_max, 1, 0},
        {&o->flight_messages_max, 4096, 4097},
        {&o->append_entries_max, 1, 0},
        {&o->append_entries_max, RAFT_ENTRIES_MAX, RAFT_ENTRIES_MAX + 1},
        {&o->append_bytes_max, 1, 0},
        {&o->snapshot_chunk_bytes, 1, 0},
        {&o->snapshot_flight_max, 1, 0},
        {&o->window, 1u << 24, 1u << 25},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        replica_make();
        one.found.applied = 0; /* Refused next, before the memory is touched. */
        *rows[i].option = rows[i].fits;
        assert_int_equal(replica_start(), KV_ECORRUPT);
        *rows[i].option = rows[i].fails;
        assert_int_equal(replica_start(), KV_EINVAL);
    }
    follower(0);
    assert_ptr_equal(r->flight_items +
                         (size_t)RAFT_REPLICAS_MAX * o->flight_messages_max,
                     one.mem + raft_bytes(o));
    assert_in_range((uint8_t *)r->log.ring - one.mem, sizeof *r, sizeof *r + 15);
}

static void restored_state_must_be_consistent(void **state)
{
    static const struct {
        raft_index base, base_term, base_hash, applied, hint, config, term, commit;
    } rows[] = {
        /* commit 99: refused. */
        {0, 0, 0, 0, 0, 0, 2, 0},    {0, 1, 0, 0, 0, 0, 2, 99},
        {0, 0, 1, 0, 0, 0, 2, 99},   {1, 1, 1, 1, 0, 1, 2, 1},
        {1, 1, 1, 0, 0, 0, 2, 99},   {1, 1, 1, 1, 0, 2, 2, 99},
        {1, 1, 1, 20, 5, 1, 2, 20},  {1, 1, 1, 21, 0, 1, 2, 99},
        {1, 1, 1, 3, 25, 1, 2, 20},  {1, 1, 1, 3, 7, 1, 1, 99},
        {20, 2, 1, 20, 0, 1, 2, 20}, {20, 3, 1, 20, 0, 1, 2, 99},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        replica_make();
        one.found.base =
            (struct raft_base){{rows[i].base, rows[i].base_term}, rows[i].base_hash, 0};
        one.found.applied = rows[i].applied;
        one.found.commit_hint = rows[i].hint;
        one.found.config_index = rows[i].config;
        one.found.term = rows[i].term;
        one.found.vote = 3;
        assert_int_equal(replica_start(), rows[i].commit == 99 ? KV_ECORRUPT : 0);
        if (rows[i].commit != 99) {
            assert_true(r->commit == rows[i].commit && r->proven == r->commit);
            assert_true(r->vote_durable == 3 && r->fresh.begin_ms == NOW &&
                        r->told_term == 2);
        }
    }
}

static void an_entry_of_an_unknown_type_stops_the_start(void **state)
{
    static const int rows[][2] = {
        {0, KV_EFORMAT}, {RAFT_ENTRY_NOOP, 0}, {RAFT_ENTRY_CONFIG + 1, KV_EFORMAT}};

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        replica_make();
        one.entries[i % 2 == 0 ? BASE + 1 : LAST].type = (uint8_t)rows[i / 2][0];
        assert_int_equal(replica_start(), rows[i / 2][1]);
    }
}

/* ---- replies to a leader ---- */

/* A peer with match 10 since round 5, and next 15. */
static struct raft_progress *peer_in(int state)
{
    struct raft_progress *p = leader();

    p->state = (enum raft_progress_state)state;
    p->match = 10;
    p->match_round = 5;
    p->next = 15;
    p->moved_ms = NOW;
    p->probe_sent = state == PROBE;
    return p;
}

static void peer_is(const struct raft_progress *p, size_t row, const char *want)
{
    char got[64];

    (void)snprintf(got, sizeof got, "%s %d %d%s%s%s", raft_progress_text(p->state),
                   (int)p->match, (int)p->next, p->probe_sent ? " sent" : "",
                   p->amnesiac ? " forgot" : "", p->check_due ? " check" : "");
    if (strcmp(got, want) != 0) {
        fail_msg("row %zu: %s", row, got);
    }
}

static void append_reply_updates_progress(void **state)
{
    static const struct {
        int state;
        raft_index match, round, prev, conflict, conflict_term; /* prev 0: accepted. */
        const char *want;                                       /* NULL: KV_EPROTO. */
    } rows[] = {
        {PROBE, 14, 7, 0, 0, 0, "replicate 14 15"},
        {PROBE, 21, 7, 0, 0, 0, "replicate 21 22"},
        {PROBE, 22, 7, 0, 0, 0, NULL},
        {PROBE, 14, 8, 0, 0, 0, NULL},
        {REPLICATE, 9, 7, 0, 0, 0, "replicate 10 15"},
        {SNAP, 9, 7, 0, 0, 0, "probe 10 11"},
        {PROBE, 10, 7, 14, 12, 2, "probe 10 13"},
        {PROBE, 10, 7, 14, 14, 2, "probe 10 14"},
        {PROBE, 10, 7, 14, 13, 1, "probe 10 11"},
        {PROBE, 10, 7, 14, 15, 2, NULL},
        {PROBE, 10, 7, 25, 22, 2, NULL},
        {PROBE, 10, 7, 25, 21, 2, "probe 10 15 sent"},
        {PROBE, 10, 7, 13, 12, 2, "probe 10 15 sent"},
        {REPLICATE, 10, 7, 14, 12, 2, "probe 10 13"},
        {REPLICATE, 10, 7, 11, 11, 2, "probe 10 11"},
        {REPLICATE, 10, 7, 15, 12, 2, "replicate 10 15"},
        {SNAP, 10, 7, 14, 12, 2, "snapshot 10 15"},
        {REPLICATE, 4, 5, 10, 4, 1, "replicate 10 15"},
        {REPLICATE, 4, 6, 10, 4, 1, "probe 0 5 forgot"},
        {REPLICATE, 0, 0, 10, 4, 1, "replicate 10 15"},
        {PROBE, 0, 0, 10, 4, 1, "probe 0 5 forgot"},
        {PROBE, 0, 0, 9, 4, 1, "probe 10 15 sent"},
        {PROBE, 0, 1, 10, 4, 1, "probe 10 15 sent"},
        {PROBE, 1, 0, 10, 4, 1, "probe 10 15 sent"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_progress *p = peer_in(rows[i].state);
        const struct raft_msg m = {
            .type = RAFT_MSG_APPEND_REPLY,
            .from = 2,
            .to = 1,
            .term = TERM,
            .match = rows[i].match,
            .hash = hash_of(rows[i].match),
            .round = rows[i].round,
            .rejected = rows[i].prev != 0,
            .prev.index = rows[i].prev,
            .conflict = {rows[i].conflict, rows[i].conflict_term}};

        assert_int_equal(raft_recv_append_reply(r, &m),
                         rows[i].want == NULL ? KV_EPROTO : 0);
        if (rows[i].want != NULL) {
            peer_is(p, i, rows[i].want);
            assert_true(p->active_ms == NOW && p->round == rows[i].round &&
                        r->deferred == 0);
        }
    }
}

static void heartbeat_reply_updates_progress(void **state)
{
    static const struct {
        int state;
        raft_index match, round, silent_ms, flying;
        const char *want;
    } rows[] = {
        {PROBE, 10, 7, 49, 0, "probe 10 15 sent"},
        {PROBE, 10, 7, 50, 0, "probe 10 15 check"},
        {PROBE, 12, 7, 50, 0, "probe 12 15 check"},
        {PROBE, 0, 0, 50, 0, "probe 10 15"},
        {REPLICATE, 10, 7, 99, 1, "replicate 10 15"},
        {REPLICATE, 10, 7, 100, 1, "replicate 10 15 check"},
        {REPLICATE, 10, 7, 100, 0, "replicate 10 15"},
        {REPLICATE, 11, 7, 100, 1, "replicate 11 15"},
        {REPLICATE, 9, 5, 0, 0, "replicate 10 15"},
        {REPLICATE, 9, 6, 0, 0, "probe 10 11"},
        {REPLICATE, 0, 0, 0, 0, "probe 10 11"},
        {SNAP, 10, 7, 0, 0, "probe 10 11"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_progress *p = peer_in(rows[i].state);
        const struct raft_msg m = {.type = RAFT_MSG_HEARTBEAT_REPLY,
                                   .from = 2,
                                   .to = 1,
                                   .term = TERM,
                                   .match = rows[i].match,
                                   .hash = hash_of(rows[i].match),
                                   .round = rows[i].round};

        if (rows[i].flying) {
            raft_progress_sent(p, 14, 1, NOW);
        }
        r->now_ms += rows[i].silent_ms;
        assert_int_equal(raft_recv_heartbeat_reply(r, &m), 0);
        peer_is(p, i, rows[i].want);
        assert_true(p->has_state);
    }
}

/* For both reply types: a match at the base ends a snapshot, a different hash marks the
 * peer as amnesiac, and local damage is reported. */
static void reply_is_checked_against_the_log(void **state)
{
    (void)state;
    for (int i = 0; i < 8; i++) {
        struct raft_progress *p = peer_in(SNAP);
        struct raft_msg m = {.type = i % 2 == 0 ? RAFT_MSG_APPEND_REPLY
                                                : RAFT_MSG_HEARTBEAT_REPLY,
                             .from = 2,
                             .to = 1,
                             .term = TERM,
                             .match = BASE - 1 + (raft_index)KV_MIN(i / 2, 2)};
        static const char *const want[] = {"snapshot 1 15", "probe 2 3",
                                           "probe 0 4 forgot", "probe 3 4"};

        p->match = 0;
        m.hash = hash_of(m.match) + (i / 2 == 2);
        one.damaged = i / 2 == 3 ? 1 << 3 : 0;
        assert_int_equal(raft_recv(r, &m), 0);
        peer_is(p, (size_t)i, want[i / 2]);
        assert_int_equal(r->deferred, i / 2 == 3 ? KV_EDAMAGED : 0);
    }
}

/* ---- leader actions ---- */

static void a_leader_needs_a_quorum_within_a_timeout(void **state)
{
    struct raft_progress *p = leader();

    (void)state;
    assert_int_equal(raft_replication_deadline(r), NOW + 50);
    p->active_ms = NOW + 10;
    r->now_ms = NOW + 149;
    raft_replication_tick(r);
    assert_true(r->check_quorum_at_ms == NOW + 150 && r->heartbeat_at_ms == NOW + 150);
    r->now_ms++;
    raft_replication_tick(r);
    assert_int_equal(raft_replication_deadline(r), NOW + 160);
    r->transfer_to = 2;
    r->transfer_until_ms = NOW + 155;
    assert_int_equal(raft_replication_deadline(r), NOW + 155);
    r->now_ms = NOW + 155;
    raft_replication_tick(r);
    assert_true(r->transfer_to == 0 && raft_leads(r));
    r->now_ms = NOW + 160;
    r->snapshot_wanted = r->outgoing_ready = true;
    r->snapshot_least = r->fresh.own.index = r->transfer_to = 2;
    raft_replication_tick(r);
    assert_true(!raft_leads(r) && r->peers_count == 0); /* Leader state is cleared. */
    assert_false(r->snapshot_wanted || r->outgoing_ready);
    assert_int_equal(r->snapshot_least + r->fresh.own.index + r->transfer_to, 0);
}

/* W is 3 and replica 3 lost entries: while it responds, the leader tries to
 * transfer. */
static void amnesiac_peer_forces_a_new_term(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        struct raft_progress *p = leader(), *forgot = raft_replication_find(r, 3);

        r->configs.now.w = i == 3 ? 2 : 3;
        r->now_ms = p->active_ms = NOW + 200;
        forgot->amnesiac = i != 2;
        forgot->active_ms = r->now_ms - (i == 1 ? 150 : 149);
        raft_replication_tick(r);
        assert_int_equal(r->transfer_to != 0 || r->check_quorum_at_ms == r->now_ms + 50,
                         i == 0);
    }
}

static void gone_peer_counts_for_w_but_not_for_a_majority(void **state)
{
    struct raft_progress *p = leader();

    (void)state;
    r->configs.now.w = 3;
    r->log.last_durable = LAST + 1;
    assert_int_equal(raft_replication_peer_gone(r, 3), 0);
    assert_int_equal(raft_replication_peer_gone(r, 9), 0);
    raft_replication_commit(r);
    assert_true(r->commit == COMMIT && !p->is_gone);
    assert_int_equal(raft_replication_peer_gone(r, 2), 0);
    raft_replication_commit(r);
    assert_int_equal(r->commit, COMMIT);
    p->is_gone = false;
    p->match = LAST + 1;
    raft_replication_commit(r);
    assert_int_equal(r->commit, LAST + 1);
    follower(0);
    assert_int_equal(raft_replication_peer_gone(r, 3), KV_ENOTLEADER);
}

static void proposals_have_their_limits(void **state)
{
    static struct raft_proposal items[RAFT_PROPOSALS_MAX + 1];

    (void)state;
    (void)leader();
    assert_int_equal(raft_replication_propose(r, items, 0), KV_EINVAL);
    assert_int_equal(raft_replication_propose(r, items, RAFT_PROPOSALS_MAX + 1),
                     KV_EINVAL);
    assert_int_equal(raft_replication_propose(r, items, RAFT_PROPOSALS_MAX), KV_EBUSY);
    items[1].payload.len = RAFT_RECORD_PAYLOAD_MAX;
    assert_int_equal(raft_replication_propose(r, items, 2), KV_EBUSY);
    items[1].payload.len++;
    assert_int_equal(raft_replication_propose(r, items, 2), KV_EINVAL);
    items[1].payload.len = 0;
    for (int is_durable = 0; is_durable < 2; is_durable++) {
        (void)leader(); /* Either way one entry of 16 is taken, and four are kept. */
        r->log.last_durable += (raft_index)is_durable;
        r->commit = LAST + 1 - (raft_index)is_durable;
        assert_int_equal(raft_replication_propose(r, items, 12), KV_EBUSY);
        assert_int_equal(raft_replication_propose(r, items, 11), 0);
    }
}

/* Each message, and the total in flight, is bounded in entries and in bytes. */
static void entries_in_flight_are_bounded(void **state)
{
    static const struct {
        uint32_t entries, bytes, messages, flight_bytes;
        raft_index next; /* 30 after all 8 proposed entries of 10 bytes. */
        uint32_t sent;
    } rows[] = {
        {3, 99, 9, 0, 30, 3}, {9, 20, 9, 0, 30, 4},  {9, 19, 9, 0, 30, 8},
        {9, 1, 2, 0, 24, 2},  {1, 99, 9, 30, 25, 3}, {1, 99, 9, 31, 26, 4},
    };
    const struct raft_proposal item = {kv_bytes_str("0123456789")};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_progress *p;

        replica_make();
        one.options.append_entries_max = rows[i].entries;
        one.options.append_bytes_max = rows[i].bytes;
        one.options.flight_messages_max = rows[i].messages;
        one.options.flight_bytes_max = rows[i].flight_bytes;
        assert_int_equal(replica_start(), 0);
        p = lead();
        r->commit = p->match = LAST + 1;
        p->next = LAST + 2;
        p->state = RAFT_PROGRESS_REPLICATE;
        raft_replication_find(r, 3)->probe_sent = true;
        for (int k = 0; k < 8; k++) {
            assert_int_equal(raft_replication_propose(r, &item, 1), 0);
        }
        raft_replication_flush(r);
        assert_true(p->next == rows[i].next && r->messages_count == rows[i].sent);
    }
}

static void status_reports_the_state(void **state)
{
    struct raft_progress *p = peer_in(SNAP);
    struct raft_config_view view;
    struct raft_status s;

    (void)state;
    p->offset_acked = 11;
    r->outgoing.bytes = 12;
    for (int i = 0; i < 3; i++) {
        p->snapshot_id = i > 0;
        p->state = i == 2 ? RAFT_PROGRESS_PROBE : RAFT_PROGRESS_SNAPSHOT;
        r->campaign_transfer = i > 0;
        r->role = i == 2 ? RAFT_FOLLOWER : RAFT_LEADER;
        r->transfer_to = (raft_id)i;
        raft_status_get(r, &s);
        assert_true(s.peers[0].in_snapshot == (i < 2) && s.peers[1].id == 3);
        assert_int_equal(s.peers[0].snapshot_stored, i == 1 ? 11 : 0);
        assert_int_equal(s.peers[0].snapshot_bytes, i == 1 ? 12 : 0);
        assert_true(s.by_transfer == (i == 1) && s.transferring == (i > 0));
        r->configs.now_index = COMMIT - 1 + (raft_index)i;
        raft_config_view_get(r, &view);
        assert_true(view.is_committed == (i < 2) && view.before_index == 1);
    }
}

/* ---- messages to a follower ---- */

/* Builds an AppendEntries with `count` entries of `term` after local entry `prev`. */
static struct raft_msg append_of(struct raft_entry entries[4], raft_index prev,
                                 raft_term term, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        entries[i] = entry_after(i == 0 ? &one.entries[prev] : &entries[i - 1], term);
    }
    return (struct raft_msg){.type = RAFT_MSG_APPEND,
                             .from = 2,
                             .to = 1,
                             .term = TERM,
                             .prev = one.entries[prev].pos,
                             .prev_hash = one.entries[prev].hash,
                             .round = ROUND,
                             .entries = entries,
                             .entries_count = count};
}

/* Each message has one defect; its entries are rehashed. */
static void malformed_append_is_refused(void **state)
{
    static const char flaws[] = "-=itTmMyYpPnzZ";
    struct raft_entry e[4];

    (void)state;
    for (const char *flaw = flaws; *flaw != 0; flaw++) {
        struct raft_msg m;

        follower(0);
        m = append_of(e, *flaw == 'z' || *flaw == 'Z' ? 0 : LAST, 2, 2);
        e[1].pos.index += *flaw == 'i';
        e[1].pos.term = *flaw == 't' ? 1 : *flaw == 'T' ? TERM + 1 : TERM;
        e[0].time_ms -= *flaw == 'M' ? 2 : *flaw == '=';
        e[1].time_ms = e[0].time_ms - (*flaw == 'm');
        e[1].type = *flaw == 'y'   ? 0
                    : *flaw == 'Y' ? RAFT_ENTRY_CONFIG + 1
                                   : RAFT_ENTRY_NOOP;
        m.entries_count = *flaw == 'P' ? 0 : *flaw == 'n' ? 1 : 2;
        m.prev.term += *flaw == 'P' ? 2 : *flaw == 'z';
        m.prev_hash += *flaw == 'p' || *flaw == 'Z';
        e[0].hash = raft_entry_hash(m.prev_hash, &e[0]);
        e[1].hash = raft_entry_hash(e[0].hash, &e[1]);
        m.entries = *flaw == 'n' ? NULL : e;
        assert_int_equal(raft_recv_append(r, &m), flaw < flaws + 2 ? 0
                                                  : *flaw == 'y' || *flaw == 'Y'
                                                      ? KV_EFORMAT
                                                      : KV_EPROTO);
        assert_int_equal(r->log.last.index, flaw < flaws + 2 ? LAST + 2 : LAST);
    }
}

static void entry_size_is_bounded(void **state)
{
    uint8_t *payload = kv_mem_zalloc(RAFT_RECORD_PAYLOAD_MAX + 1);
    struct raft_entry e[4];

    (void)state;
    for (size_t more = 0; more < 2; more++) {
        struct raft_msg m;

        follower(0);
        m = append_of(e, LAST, 2, 1);
        e[0].payload = kv_bytes(payload, RAFT_RECORD_PAYLOAD_MAX + more);
        e[0].hash = raft_entry_hash(m.prev_hash, &e[0]);
        assert_int_equal(raft_recv_append(r, &m), more == 0 ? 0 : KV_EPROTO);
    }
    kv_mem_free(payload);
}

static void conflict_with_a_committed_entry_is_fatal(void **state)
{
    struct raft_entry e[4];

    (void)state;
    for (raft_index at = COMMIT; at <= COMMIT + 1; at++) {
        int rc = at == COMMIT ? KV_ECORRUPT : KV_EPROTO;
        struct raft_msg m;

        follower(0);
        m = append_of(e, at, 1, 0);
        m.prev_hash++;
        assert_int_equal(raft_recv_append(r, &m), rc);
        m.prev.term++;
        assert_int_equal(raft_recv_append(r, &m), at == COMMIT ? rc : 0);
        m = append_of(e, at - 1, 1, 1);
        e[0].time_ms++;
        e[0].hash = raft_entry_hash(m.prev_hash, &e[0]);
        assert_int_equal(raft_recv_append(r, &m), rc);
        m = append_of(e, at - 1, TERM, 1);
        r->proven = at;
        assert_int_equal(raft_recv_append(r, &m), KV_EPROTO);
        m.term++;
        assert_int_equal(raft_recv_append(r, &m), at == COMMIT ? rc : 0);
        assert_int_equal(r->log.last.index, at == COMMIT ? LAST : at);
    }
}

/* The leader's entries replace damaged ones only if that truncates no intact entry that
 * may have been acknowledged. */
static void damage_is_replaced_only_where_nothing_is_lost(void **state)
{
    static const struct {
        uint32_t damaged, prev, term, count, proven;
        raft_index last;
        bool is_taken;
    } rows[] = {
        {1 << 20, 19, 2, 1, 19, 20, true}, {1 << 20, 19, 2, 1, 20, 20, false},
        {1 << 17, 16, 3, 1, 5, 17, true},  {1 << 17, 16, 2, 1, 5, 20, false},
        {1 << 17, 16, 2, 4, 5, 20, false}, {1 << 8, 7, 2, 1, 5, 20, false},
        {1 << 8, 7, 2, 2, 5, 9, true},     {3 << 8, 7, 2, 2, 5, 20, false},
        {3 << 8, 7, 2, 3, 5, 10, true},    {7 << 18, 17, 2, 2, 5, 20, false},
        {7 << 18, 17, 2, 3, 5, 20, true},  {7 << 18, 17, 2, 4, 5, 21, true},
        {1 << 5, 4, 3, 1, 0, 20, false},   {1 << 6, 5, 3, 1, 5, 6, true},
    };
    struct raft_entry e[4];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct raft_msg m;

        follower(rows[i].damaged);
        r->proven = rows[i].proven;
        m = append_of(e, rows[i].prev, rows[i].term, rows[i].count);
        assert_int_equal(raft_recv_append(r, &m), 0);
        if (r->log.last.index != rows[i].last || r->owed.ack != rows[i].is_taken ||
            r->owed.reject) {
            fail_msg("row %zu: last %d", i, (int)r->log.last.index);
        }
    }
    for (uint32_t at = COMMIT; at <= COMMIT + 1; at++) { /* At prev. */
        struct raft_msg m;

        follower(1u << at);
        m = append_of(e, at, 1, 1);
        assert_int_equal(raft_recv_append(r, &m), 0);
        assert_true(r->owed.reject == (at > COMMIT) && !r->owed.ack);
    }
}

static void compacted_entries_are_skipped(void **state)
{
    struct raft_entry e[4];
    struct raft_msg m;

    (void)state;
    follower(0);
    m = append_of(e, 0, 1, 4);
    e[3].pos.term = 2;
    e[3].hash = raft_entry_hash(e[2].hash, &e[3]);
    assert_int_equal(raft_recv_append(r, &m),
                     KV_EPROTO); /* It got as far as the fourth. */
}

static void empty_append_is_acked_once(void **state)
{
    struct raft_entry e[4];

    (void)state;
    for (int i = 0; i < 4; i++) {
        struct raft_msg m;

        follower(0);
        m = append_of(e, 12, 2, i == 1);
        m.commit = LAST;
        r->owed.told_round = ROUND - (i == 2);
        r->owed.told_match = i == 3 ? 11 : 12;
        assert_int_equal(raft_recv_append(r, &m), 0);
        assert_int_equal(r->owed.ack, i > 0);
        assert_int_equal(r->commit, 12 + (i == 1));
    }
}

/* ---- a follower's replies ---- */

static void an_ack_waits_for_the_disk(void **state)
{
    static const struct {
        raft_index durable, told;
        bool persisted, is_sent, is_owed;
    } rows[] = {
        {15, 15, false, true, false},
        {14, 0, false, false, true},
        {14, 13, true, true, true},
        {14, 14, true, false, true},
    };
    struct raft_update u;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct raft_event ev = {.kind = rows[i].persisted ? RAFT_EV_PERSISTED
                                                                : RAFT_EV_TICK,
                                      .now_ms = NOW,
                                      .u.persisted.term = TERM};

        follower(0);
        r->proven = 15;
        r->log.last_durable = rows[i].durable;
        r->owed = (struct raft_owed){.ack = true, .told_match = rows[i].told};
        assert_int_equal(raft_step(r, &ev, &u), 0);
        assert_true(u.messages_count == rows[i].is_sent &&
                    r->owed.ack == rows[i].is_owed);
        if (rows[i].is_sent) {
            assert_true(u.messages[0].match == rows[i].durable &&
                        u.messages[0].round == ROUND);
            assert_true(r->owed.told_match == rows[i].durable &&
                        r->owed.told_round == ROUND);
        }
    }
}

static void in_rollback_only_what_is_committed_is_acked(void **state)
{
    (void)state;
    for (int i = 0; i < 4; i++) {
        replica_make();
        one.found.doubtful = true;
        one.found.commit_hint = 4;
        assert_int_equal(replica_start(), 0);
        r->leader = 2;
        r->owed.ack = true;
        r->log.last_durable = i == 1 ? 3 : 4;
        one.damaged = i == 2 ? 1 << 4 : 0;
        r->impaired = i == 3;
        raft_reply_flush(r, false);
        assert_true(r->messages_count == (i == 0) && r->owed.ack == (i != 0));
        assert_true(i != 0 ||
                    (r->messages[0].match == 4 && r->messages[0].hash == hash_of(4) &&
                     r->messages[0].round == 0));
    }
}

static void unsendable_reply_stays_pending(void **state)
{
    (void)state;
    follower(0);
    r->commit = r->proven = 4;
    r->owed = (struct raft_owed){
        .ack = true, .heartbeat = true, .reject = true, .rejected = {9, 1}};
    one.damaged = 1 << 4;
    raft_reply_flush(r, false);
    assert_true(r->messages_count == 0 && r->deferred == KV_EDAMAGED);
    one.damaged = 0;
    r->messages_count = RAFT_MESSAGES_MAX;
    raft_reply_owe_vote(r, 3, false);
    raft_reply_flush(r, false);
    assert_true(r->messages_full);
    raft_update_begin(r);
    raft_reply_flush(r, false);
    raft_reply_flush(r, false);
    assert_true(r->messages_count == 4 && !r->messages_full && r->deferred == 0);
}

static void a_rejection_names_where_the_logs_may_agree(void **state)
{
    static const uint32_t rows[][4] = {
        /* Damaged, prev, its term, conflict. */
        {0, 25, 2, 20},         {0, 15, 3, 15}, {0, 15, 1, 10},
        {0, 15, 0, COMMIT},     {0, 4, 0, 4},   {3 << 14, 15, 2, 13},
        {7 << 5, 7, 1, COMMIT},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        follower(rows[i][0]);
        r->owed =
            (struct raft_owed){.reject = true, .rejected = {rows[i][1], rows[i][2]}};
        raft_reply_flush(r, false);
        assert_true(r->messages_count == 1 && r->messages[0].rejected);
        assert_int_equal(r->messages[0].prev.index, rows[i][1]);
        assert_int_equal(r->messages[0].conflict.index, rows[i][3]);
    }
}

static void each_candidate_gets_its_latest_reply(void **state)
{
    (void)state;
    follower(0);
    r->vote = 2;
    for (raft_id id = 2; id <= RAFT_REPLICAS_MAX + 2; id++) {
        raft_reply_owe_vote(r, id, false);
    }
    raft_reply_owe_vote(r, 2, true);
    raft_reply_flush(r, false);
    assert_true(r->messages_count == RAFT_REPLICAS_MAX - 1 && r->owed.votes_count == 1);
    r->vote_durable = 2;
    raft_reply_flush(r, false);
    assert_true(r->messages[RAFT_REPLICAS_MAX - 1].to == 2 &&
                r->messages[RAFT_REPLICAS_MAX - 1].granted);
}

/* ---- the update ---- */

static void update_reports_each_change_once(void **state)
{
    struct raft_update u;

    (void)state;
    follower(0);
    for (int i = 0; i < 8; i++) {
        r->leader += i == 2;
        r->term += i == 4;
        r->role = i >= 6 ? RAFT_PRE_CANDIDATE : RAFT_FOLLOWER;
        r->hard_dirty |= i == 0;
        raft_update_fill(r, i == 0, &u);
        assert_true(u.role_changed == (i % 2 == 0) && u.store_hard == (i == 1));
    }
    r->chunk_out = r->install_out = r->config_changed = r->messages_full = true;
    r->snapshot_bad = r->own_payloads_count = r->messages_count = 1;
    raft_update_fill(r, true, &u);
    assert_true(u.messages_count == 0 && u.deadline_ms == NOW);
    raft_update_begin(r);
    raft_update_fill(r, false, &u);
    assert_true(!u.chunk_store && !u.install && !u.config_changed && !u.snapshot_bad);
    assert_true(u.deadline_ms > NOW && r->own_payloads_count == 0);
    raft_update_defer(r, KV_ECOMPACTED);
    raft_update_defer(r, KV_ENOTFOUND);
    raft_update_defer(r, KV_EDAMAGED);
    assert_int_equal(r->deferred, KV_ECORRUPT);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(options_are_checked_at_their_bounds),
        cmocka_unit_test(restored_state_must_be_consistent),
        cmocka_unit_test(append_reply_updates_progress),
        cmocka_unit_test(heartbeat_reply_updates_progress),
        cmocka_unit_test(reply_is_checked_against_the_log),
        cmocka_unit_test(a_leader_needs_a_quorum_within_a_timeout),
        cmocka_unit_test(amnesiac_peer_forces_a_new_term),
        cmocka_unit_test(gone_peer_counts_for_w_but_not_for_a_majority),
        cmocka_unit_test(proposals_have_their_limits),
        cmocka_unit_test(entries_in_flight_are_bounded),
        cmocka_unit_test(an_entry_of_an_unknown_type_stops_the_start),
        cmocka_unit_test(entry_size_is_bounded),
        cmocka_unit_test(status_reports_the_state),
        cmocka_unit_test(malformed_append_is_refused),
        cmocka_unit_test(conflict_with_a_committed_entry_is_fatal),
        cmocka_unit_test(damage_is_replaced_only_where_nothing_is_lost),
        cmocka_unit_test(compacted_entries_are_skipped),
        cmocka_unit_test(empty_append_is_acked_once),
        cmocka_unit_test(an_ack_waits_for_the_disk),
        cmocka_unit_test(in_rollback_only_what_is_committed_is_acked),
        cmocka_unit_test(unsendable_reply_stays_pending),
        cmocka_unit_test(a_rejection_names_where_the_logs_may_agree),
        cmocka_unit_test(each_candidate_gets_its_latest_reply),
        cmocka_unit_test(update_reports_each_change_once),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("raft/rules", tests, NULL, NULL);
}
