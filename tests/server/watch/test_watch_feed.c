/* tests/server/watch/test_watch_feed.c - every reply and notification of the watch
 * module. */
#include "tests/server/watch/test_watch_stubs.h"

/* ---- starting and cancelling ---- */

static void a_watch_begins_where_it_is_told_or_where_the_group_is(void **state)
{
    (void)state;
    world.groups[1].age_ms = 7;
    world.groups[3].age_ms = 9;
    put(3, "t");
    put(3, "t");
    WATCH(1, "a", .ttl = false);
    WATCH(1, "", .prefix = true);
    WATCH(2, "", .prefix = true, .group = FAR);
    WATCH(2, "t", .pos = pos_of(3, 301));
    WATCH(3, "t", .pos = pos_of(3, 304));
    assert_trace(
        "watch 1 r1@100 age=7 | 1:100\nwatch 2 r0@0 age=9 | 1:100 3:302 70:7000\n"
        "watch 3 r70@7000 age=0 | 70:7000\nwatch 4 r3@301 age=9 | 3:301\n"
        "watch 5 r3@304 age=9 | 3:304\n");
    stats_are(5, 1, 0, 0);
    assert_int_equal(due_in_ms(), 0);
    flush();
    assert_trace("2/4: put t=@302 | 3:302\n");
    unwatch(2, 4);
    put(3, "t");
    put(3, "t");
    put(FAR, "f");
    stats_are(4, 2, 1, 0);
    put(3, "t");
    flush();
    assert_trace("ended=1\n"
                 "1/2: put t=@303 put t=@304 put t=@305 | 1:100 3:305 70:7000\n"
                 "1/2: put f=@7001 | 1:100 3:305 70:7001\n"
                 "2/3: put f=@7001 | 70:7001\n3/5: put t=@305 | 3:305\n");
    stats_are(4, 0, 7, 0);
    world.groups[1].rev = 0;
    history_reset(&world.groups[1].history, 0);
    WATCH(1, "a", .ttl = false);
    assert_trace("watch 6 r1@1 age=7 | 1:1\n");
}

static void a_replica_that_cannot_serve_names_one_that_can(void **state)
{
    static const char not_ready[] =
        "NO_LEADER group 3 is not ready on this node; try again\n";
    static const struct {
        bool is_unwanted, is_prefix;
        uint32_t group, leader;
        const char *answer;
    } rows[] = {
        {false, false, 0, 0, not_ready},
        {false, false, 0, 2, not_ready},
        {false, true, 0, 4, not_ready},
        {false, false, 0, 4, "group 3 is at 4\n"},
        {false, true, 3, 1, "group 3 is at 1\n"},
        {true, false, 0, 4, "group 3 is at 4\n"},
        {true, false, 0, 0, "group 3 is at 5\n"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        world.groups[3].is_unwanted = rows[i].is_unwanted;
        world.groups[3].is_hidden = !rows[i].is_unwanted;
        world.leader = rows[i].leader;
        WATCH(1, "t", .prefix = rows[i].is_prefix, .group = rows[i].group);
        assert_trace(rows[i].answer);
    }
    self->map.groups[1].replicas_count = 0;
    WATCH(1, "t", .ttl = false);
    assert_trace("group 3 is at 0\n");
    self->map_known = false;
    WATCH(1, "a", .ttl = false);
    assert_trace("NO_LEADER the cluster has no map yet; try again\n");
    stats_are(0, 0, 0, 0);
}

static void only_its_own_connection_ends_a_watch(void **state)
{
    static const uint64_t order[] = {3, 1, 2, 5};

    (void)state;
    world.is_mute = true;
    for (int i = 0; i < 6; i++) {
        WATCH(1, "a", .ttl = false);
    }
    WATCH(2, "a", .ttl = false);
    put(1, "a");
    for (size_t i = 0; i < KV_ARRAY_COUNT(order); i++) {
        unwatch(2, order[i]);
        unwatch(1, order[i]);
        unwatch(1, order[i]);
        assert_trace("ended=0\nended=1\nended=0\n");
    }
    unwatch(1, 0);
    flush();
    assert_trace("ended=0\n");
    assert_int_equal(world.notes, 3);
    watches_conn_closed(self, 1);
    stats_are(1, 0, 3, 0);
    watches_conn_closed(self, 2);
    watches_check(self->watches, true);
}

static void a_watch_that_finds_no_room_leaves_nothing_behind(void **state)
{
    struct watches *other = NULL;

    (void)state;
    for (uint32_t i = 1; i <= 4; i++) {
        fails_in = i;
        assert_int_equal(watches_new(self, MIB, &other), KV_ENOMEM);
    }
    fails_in = 1;
    WATCH(1, "a", .ttl = false);
    fails_in = 2;
    WATCH(1, "a", .ttl = false);
    assert_trace("BUSY node 2 has no capacity for more watches (0 are open)\n"
                 "no answer\n");
    watches_check(self->watches, true);
    world.is_mute = true;
    for (uint64_t conn = 1; conn <= CONNS + 1; conn++) {
        WATCH(conn, "a", .ttl = false);
    }
    assert_trace("BUSY too many watches\n");
    stats_are(CONNS, 0, 0, 0);
}

/* ---- events ---- */

static void options_choose_the_events_and_what_they_carry(void **state)
{
    static const enum history_cause causes[] = {HISTORY_PUT, HISTORY_TOUCH, HISTORY_DEL,
                                                HISTORY_EXPIRE, HISTORY_DELRANGE};

    (void)state;
    world.is_mute = true;
    WATCH(1, "a", .prev = true);
    WATCH(1, "a", .ttl = true);
    WATCH(1, "a", .only = RPC_ONLY_PUT);
    WATCH(1, "a", .only = RPC_ONLY_PUT, .ttl = true, .prev = true);
    WATCH(1, "a", .only = RPC_ONLY_DEL, .ttl = true);
    assert_trace("tell peers\n");
    world.is_mute = false;
    for (uint64_t id = 1; id <= 5; id++) { /* The order in which they are served. */
        watch_move(self->watches, idmap_find(&self->watches->table, id), WATCH_READY);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(causes); i++) {
        struct history *h = entry_begin(1, causes[i]);

        h->until_ms = 440;
        row_change(h, "b", kv_bytes_str("x"), kv_bytes_str("y"));
        row_change(h, "a", kv_bytes_str("o"), kv_bytes_str("n"));
        entry_end(1);
    }
    flush();
    assert_trace(
        "1/1: put a=n@101 was o del a@103 was o expire a@104 was o delrange a@105 was "
        "o | 1:105\n"
        "1/2: put a=n@101 ttl=44 put a=n@102 ttl=44 del a@103 expire a@104 delrange "
        "a@105 | 1:105\n"
        "1/3: put a=n@101 | 1:105\n"
        "1/4: put a=n@101 was o ttl=44 put a=n@102 was o ttl=44 | 1:105\n"
        "1/5: del a@103 expire a@104 delrange a@105 | 1:105\n");
    stats_are(5, 0, 15, 0);
}

static void put_many(uint32_t count)
{
    struct history *h = entry_begin(1, HISTORY_PUT);

    for (uint32_t i = 0; i < count; i++) {
        char key[16];

        (void)snprintf(key, sizeof key, "k%u", i);
        row_change(h, key, kv_bytes(zeroes, 0), kv_bytes(zeroes, 0));
    }
    entry_end(1);
}

static void a_notification_ends_between_entries_when_it_is_large(void **state)
{
    (void)state;
    WATCH(1, "k", .prefix = true, .group = 1);
    trace_clear();
    world.is_brief = true;
    put_many(4000);
    put_many(96);
    put_many(1);
    put_many(4096);
    put_many(5000);
    flush();
    assert_trace(
        "1/1: 4096 events, 0 before | 1:102\n1/1: 1 events, 0 before | 1:103\n"
        "1/1: 4096 events, 0 before | 1:104\n1/1: 5000 events, 0 before | 1:105\n");
    put_bytes(1, "k", WATCH_NOTE_BYTES / 2);
    put_bytes(1, "k", WATCH_NOTE_BYTES / 2 - 100);
    put_bytes(1, "k", 100);
    world.room = 2;
    flush();
    assert_trace("1/1: 2 events, 0 before | 1:107\n");
    world.room = 2;
    after(LOOK_MS);
    assert_trace("1/1: 1 events, 0 before | 1:108\n");
}

static void a_coalescing_watch_gets_the_last_change_of_each_key(void **state)
{
    static const struct {
        enum history_cause cause;
        const char *key;
    } rows[] = {{HISTORY_PUT, "a"},   {HISTORY_PUT, "b"}, {HISTORY_DEL, "c"},
                {HISTORY_PUT, "d"},   {HISTORY_PUT, "c"}, {HISTORY_TOUCH, "b"},
                {HISTORY_EXPIRE, "a"}};

    (void)state;
    WATCH(1, "", .prefix = true, .group = 1, .ttl = true, .coalesce = true);
    trace_clear();
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct history *h = entry_begin(1, rows[i].cause);

        h->until_ms = rows[i].cause == HISTORY_TOUCH ? 440 : 0;
        row_change(h, rows[i].key, kv_bytes_str("o"), kv_bytes_str("n"));
        entry_end(1);
    }
    flush();
    assert_trace(
        "1/1: put d=n@104 put c=n@105 put b=n@106 ttl=44 expire a@107 | 1:107\n");
    world.is_brief = true;
    for (int i = 0; i < 7; i++) {
        put_bytes(1, "k", MIB);
    }
    put_many(4097);
    flush();
    assert_trace(
        "1/1: 1 events, 0 before | 1:114\n1/1: 4097 events, 0 before | 1:115\n");
}

static void values_before_are_left_out_where_they_do_not_fit(void **state)
{
    (void)state;
    WATCH(1, "k", .prefix = true, .group = 1, .prev = true);
    trace_clear();
    world.is_brief = true;
    for (size_t more = 0; more <= 1; more++) {
        struct history *h = entry_begin(1, HISTORY_PUT);

        /* Each event counts 48 bytes beside its key and values; 3 MiB fit. */
        row_change(h, "k1", kv_bytes(zeroes, MIB), kv_bytes(zeroes, MIB));
        row_change(h, "other", kv_bytes(zeroes, 999), kv_bytes(zeroes, 999));
        row_change(h, "k2", kv_bytes(zeroes, MIB - 107 + more), kv_bytes(zeroes, 7));
        entry_end(1);
        flush();
    }
    assert_trace("1/1: 2 events, 2 before | 1:101\n1/1: 2 events, 0 before | 1:102\n");
}

static void an_iteration_scans_at_most_8_mib_of_changes(void **state)
{
    (void)state;
    world.is_mute = true;
    for (int i = 0; i < 11; i++) {
        WATCH(1, "a", .ttl = false);
    }
    put_bytes(1, "a", MIB);
    flush();
    stats_are(11, 3, 8, 0);
    assert_int_equal(due_in_ms(), 0);
    flush();
    stats_are(11, 0, 11, 0);
}

static void events_without_buffer_space_are_sent_whole_later(void **state)
{
    (void)state;
    WATCH(1, "a", .ttl = false);
    trace_clear();
    for (int i = 0; i < 3; i++) {
        char want[64];

        buffer_takes(i == 0 ? 24 : MIB);
        world.room = i == 0 ? 9 : (uint32_t)i - 1;
        put(1, "a");
        flush();
        buffer_takes(MIB);
        world.room = 9;
        put(1, "a");
        assert_int_equal(due_in_ms(), LOOK_MS);
        after(LOOK_MS - 1);
        assert_trace("");
        stats_are(1, 1, 2 * (uint64_t)i, 0);
        after(1);
        (void)snprintf(want, sizeof want, "1/1: put a=@%d put a=@%d | 1:%d\n",
                       101 + 2 * i, 102 + 2 * i, 102 + 2 * i);
        assert_trace(want);
    }
}

/* ---- termination ---- */

static void the_end_of_a_slow_watch_waits_for_room_too(void **state)
{
    (void)state;
    WATCH(1, "a", .ttl = false);
    trace_clear();
    put(1, "b");
    put(1, "a");
    put(1, "a");
    history_reset(&world.groups[1].history, 102); /* Dropped as too old. */
    buffer_takes(24);
    flush();
    assert_int_equal(due_in_ms(), LOOK_MS);
    stats_are(1, 1, 0, 0);
    buffer_takes(MIB);
    after(LOOK_MS);
    assert_trace(
        "1/1: end =OVERFLOW the watch fell behind: node 2 retains only changes after "
        "revision 102; resume from pos on a node that retains more@0 | 1:101\n");
    stats_are(0, 0, 0, 1);
}

static void a_snapshot_ends_the_watches_that_would_miss_events(void **state)
{
    (void)state;
    WATCH(1, "", .prefix = true);
    WATCH(2, "t", .pos = pos_of(3, 350));
    WATCH(3, "a", .ttl = false);
    trace_clear();
    snapshot(FAR, 7000);
    flush();
    put(3, "t");
    flush();
    assert_trace("1/1: put t=@301 | 1:100 3:301 70:7000\n");
    snapshot(3, 350);
    snapshot(FAR, 7050);
    flush();
    assert_trace(
        "1/1: end =COMPACTED node 2 installed a snapshot at revision 350; resume from "
        "pos on another node@0 | 1:100 3:301 70:7000\n");
    snapshot(FAR, 7060);
    put(1, "b");
    put(1, "a");
    snapshot(1, 102);
    flush();
    assert_trace(
        "3/3: end =COMPACTED node 2 installed a snapshot at revision 102; resume from "
        "pos on another node@0 | 1:101\n");
    stats_are(1, 0, 1, 0);
}

static void losing_permissions_ends_all_watches_of_a_user(void **state)
{
#define DENIED                                                                  \
    "end =DENIED the user has lost the permission to watch these keys; resume " \
    "from pos after it is granted again@0"
    (void)state;
    WATCH(1, "a", .ttl = false);
    WATCH(1, "t", .prefix = true, .group = 3);
    WATCH(2, "a", .ttl = false);
    trace_clear();
    watches_reauthorize(self, 1, NULL);
    stats_are(3, 0, 0, 0);
    world.has_permissions = true;
    watches_reauthorize(self, 3, NULL);
    watches_reauthorize(self, 1, NULL);
    put(1, "a");
    flush();
    assert_trace("1/1: " DENIED " | 1:100\n1/2: " DENIED
                 " | 3:300\n2/3: put a=@101 | 1:101\n");
}

static void a_stale_replica_ends_its_watches(void **state)
{
    struct group *g = &world.groups[FAR];

    (void)state;
    for (int why = 0; why < 3; why++) {
        char want[256];

        *g = (struct group){
            .id = FAR, .history = g->history, .rev = g->rev, .age_ms = 10000};
        WATCH(1, "", .prefix = true);
        trace_clear();
        after(WATCH_PROGRESS_MS);
        g->age_ms += why == 0;
        g->is_hidden = why == 1;
        g->is_unwanted = why == 2;
        self->start_ms = self->now_ms + WATCH_PROGRESS_MS - 9999;
        after(WATCH_PROGRESS_MS);
        stats_are(1, 0, 0, 0);
        self->start_ms = self->now_ms + WATCH_PROGRESS_MS - 10000;
        after(WATCH_PROGRESS_MS);
        flush();
        (void)snprintf(
            want, sizeof want,
            "1/%d: end =NO_LEADER node 2 has lost contact with the leader of a group "
            "(local revision 7000); resume from pos on another node@0 | 1:100 3:300 "
            "70:7000\n",
            why + 1);
        assert_trace(want);
    }
}

/* ---- time ---- */

static void a_position_that_found_no_room_is_told_with_the_next_round(void **state)
{
    (void)state;
    WATCH(1, "k", .prefix = true);
    WATCH(2, "f", .ttl = false);
    trace_clear();
    put(3, "t");
    world.room = 0;
    after(WATCH_PROGRESS_MS);
    world.room = 9;
    buffer_takes(24);
    after(WATCH_PROGRESS_MS);
    buffer_takes(MIB);
    assert_int_equal(due_in_ms(), WATCH_PROGRESS_MS);
    after(WATCH_PROGRESS_MS - 1);
    assert_trace("");
    put(FAR, "g");
    after(1);
    assert_trace(
        "1/1: progress @0 | 1:100 3:301 70:7001\n2/2: progress @7001 | 70:7001\n");
    after(WATCH_PROGRESS_MS);
    assert_trace("");
    /* Also when a quarter of the history was written. */
    for (int i = 0; i < WIDE / 4 / MIB; i++) {
        after(0);
        put_bytes(1, "a", MIB);
    }
    assert_trace("");
    after(0);
    assert_trace("1/1: progress @0 | 1:116 3:301 70:7001\n");
}

static void a_progress_round_spans_iterations_without_restarting(void **state)
{
    (void)state;
    world.is_mute = true;
    for (int i = 0; i < 1030; i++) {
        WATCH(1, "a", .ttl = false);
    }
    for (int round = 0; round < 2; round++) {
        world.notes = 0;
        put(1, "b");
        after(WATCH_PROGRESS_MS);
        assert_int_equal(world.notes, 512);
        assert_int_equal(due_in_ms(), 0);
        after(WATCH_PROGRESS_MS);
        assert_int_equal(world.notes, 1024);
        flush();
        assert_int_equal(world.notes, 1030);
        assert_int_equal(due_in_ms(), WATCH_PROGRESS_MS);
    }
}

static void histories_keep_more_for_ten_minutes_after_the_last_watch(void **state)
{
    const struct history *h = &world.groups[FAR].history;

    (void)state;
    for (uint64_t id = 1; id <= 2; id++) {
        assert_false(history_keeps_prev(h) || watches_want_prev(self));
        assert_int_equal(h->bytes_max, NARROW);
        WATCH(1, "f", .prev = true);
        assert_true(history_keeps_prev(h) && watches_want_prev(self));
        after(2 * (uint64_t)WATCH_KEEP_MS);
        unwatch(1, id);
        trace_clear();
        after(WATCH_KEEP_MS - (id == 1 ? 1 : WATCH_PROGRESS_MS));
        assert_true(history_keeps_prev(h));
        assert_int_equal(h->bytes_max, WIDE);
        assert_int_equal(world.groups[3].history.bytes_max, NARROW);
        after(WATCH_PROGRESS_MS);
    }
    assert_false(history_keeps_prev(h));
    assert_int_equal(h->bytes_max, NARROW);
    self->start_ms = self->now_ms - WATCH_START_MS + 1;
    watches_prev_look(self->watches);
    assert_true(history_keeps_prev(h));
    self->now_ms++;
    watches_prev_look(self->watches);
    assert_false(history_keeps_prev(h));
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(a_watch_begins_where_it_is_told_or_where_the_group_is),
        T(a_replica_that_cannot_serve_names_one_that_can),
        T(only_its_own_connection_ends_a_watch),
        T(a_watch_that_finds_no_room_leaves_nothing_behind),
        T(options_choose_the_events_and_what_they_carry),
        T(a_notification_ends_between_entries_when_it_is_large),
        T(a_coalescing_watch_gets_the_last_change_of_each_key),
        T(values_before_are_left_out_where_they_do_not_fit),
        T(an_iteration_scans_at_most_8_mib_of_changes),
        T(events_without_buffer_space_are_sent_whole_later),
        T(the_end_of_a_slow_watch_waits_for_room_too),
        T(a_snapshot_ends_the_watches_that_would_miss_events),
        T(losing_permissions_ends_all_watches_of_a_user),
        T(a_stale_replica_ends_its_watches),
        T(a_position_that_found_no_room_is_told_with_the_next_round),
        T(a_progress_round_spans_iterations_without_restarting),
        T(histories_keep_more_for_ten_minutes_after_the_last_watch),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/watch_feed", tests, NULL, NULL);
}
