/* tests/server/group/test_group_cold.c - reads whose rows are not in memory. */
#include "tests/lib/group_fixture.h"

#include "common/base/step_size.h"
#include "server/group/group_internal.h"

enum {
    GETS = 8,
};

/* The store's verbs, with a count of the rows that the loop looked at. */
static struct store_ops counting;
static const struct store_ops *real;
static uint32_t looks;

static int count_get(struct store *s, group_id group, uint8_t kind, struct kv_bytes key,
                     struct arena *arena, struct row *out)
{
    looks += kind == ROW_KV;
    return real->state_get(s, group, kind, key, arena, out);
}

static int count_range(struct store *s, const struct store_span *span,
                       struct arena *arena, struct row **out_rows, uint32_t *out_count)
{
    looks += span->kind == ROW_KV;
    return real->state_range(s, span, arena, out_rows, out_count);
}

static void warm_nothing(struct store *s, const struct store_span *first)
{
    (void)s;
    (void)first;
}

/* A leader whose rows a = 1 and b = 2 are in the store only, and all of it cold. */
static struct fake_node *cold_leader(struct fake_world *w)
{
    struct fake_node *f = fake_leader(w);

    history_keep_prev(&f->group->history, false, 0); /* Puts then read nothing. */
    fake_put_ok(f, "a", "1");
    fake_put_ok(f, "b", "2");
    fake_pass_ms(w, 3000); /* A checkpoint: nothing changed for a while. */
    assert_int_equal(state_delta_bytes(group_state(f->group)), 0);
    mem_store_cool(f->mem, 1);
    fake_get_is(f, "b", "2"); /* Has the whole state looked at. */
    real = mem_store_base(f->mem)->ops;
    counting = *real;
    counting.state_get = count_get;
    counting.state_range = count_range;
    mem_store_cool(f->mem, 1);
    mem_store_base(f->mem)->ops = &counting;
    w->reads_held = true;
    looks = 0;
    return f;
}

static bool is_done(struct fake_world *w, uint64_t ticket)
{
    return fake_reply_of(w, ticket)->done;
}

static void release(struct fake_world *w)
{
    w->reads_held = false;
    fake_settle(w);
}

static void the_loop_looks_only_behind_the_job(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t get = fake_get(f, "a");
    struct group_stats stats;

    fake_settle(w);
    assert_false(is_done(w, get));
    assert_int_equal(looks, 0);
    assert_int_equal(f->jobs_count[DISK_LANE_READ], 1);
    assert_int_equal(group_requests_count(f->group), 1);

    /* Others are served meanwhile: writes, and reads of what is in memory. */
    fake_put_ok(f, "c", "3");
    fake_get_is(f, "c", "3");
    assert_int_equal(looks, 0);

    release(w);
    assert_true(is_done(w, get));
    assert_string_equal(fake_reply_of(w, get)->value, "1");
    assert_int_equal(looks, 1);
    group_stats_get(f->group, &stats);
    assert_int_equal(stats.reads_cold, 1);
}

static void reads_of_a_turn_share_a_job_and_later_ones_the_next(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t gets[2 * GETS];

    step_size_set(UINT32_MAX); /* The usual job. */
    fake_turn_begin(f);
    for (uint32_t i = 0; i < GETS; i++) {
        struct request *req = fake_request(f, RPC_KV_GET, i % 2 == 0 ? "a" : "b", NULL);

        gets[i] = req->conn;
        group_submit(f->group, req);
    }
    fake_turn_end(f);
    fake_settle(w);
    assert_int_equal(f->jobs_count[DISK_LANE_READ], 1);
    for (uint32_t i = GETS; i < 2 * GETS; i++) {
        gets[i] = fake_get(f, "none");
        fake_settle(w);
    }
    assert_int_equal(f->jobs_count[DISK_LANE_READ], 1);

    assert_true(fake_run_job(f, DISK_LANE_READ));
    for (uint32_t i = 0; i < 2 * GETS; i++) {
        assert_int_equal(is_done(w, gets[i]), i < GETS);
    }
    assert_int_equal(f->jobs_count[DISK_LANE_READ], 1);
    assert_true(fake_run_job(f, DISK_LANE_READ));
    for (uint32_t i = GETS; i < 2 * GETS; i++) {
        assert_true(is_done(w, gets[i]) && !fake_reply_of(w, gets[i])->found);
    }
    assert_false(fake_run_job(f, DISK_LANE_READ));
    step_size_set(0);
}

static void a_get_does_not_wait_behind_a_scan(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t range = fake_submit(f, fake_request(f, RPC_KV_RANGE, "", NULL));
    uint64_t get = fake_get(f, "a");

    fake_settle(w);
    assert_int_equal(looks, 0);
    assert_true(fake_run_job(f, DISK_LANE_READ));
    assert_true(is_done(w, get) && !is_done(w, range));
    release(w);
    assert_int_equal(fake_reply_of(w, range)->items, 2);
}

static void a_read_whose_page_is_always_evicted_reads_the_disk_itself(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t get = fake_get(f, "a"), faults = mem_store_page_faults(f->mem);
    uint32_t rounds = 0;

    counting.spans_warm = warm_nothing;
    fake_settle(w);
    while (fake_run_job(f, DISK_LANE_READ)) {
        assert_true(rounds++ < GROUP_COLD_ROUNDS_MAX);
    }
    assert_int_equal(rounds, GROUP_COLD_ROUNDS_MAX);
    assert_string_equal(fake_reply_of(w, get)->value, "1");
    assert_int_equal(mem_store_page_faults(f->mem), faults + 1);
}

static void an_entry_whose_page_is_always_evicted_is_applied(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t del = fake_submit(f, fake_request(f, RPC_KV_DEL, "a", NULL));

    counting.spans_warm = warm_nothing;
    release(w);
    assert_true(is_done(w, del) && fake_reply_of(w, del)->deleted);
    assert_converged(w);
}

/* Whatever its bounds are. Where no key can lie nothing is fetched. */
static void all_that_a_range_covers_is_fetched_first(void **state)
{
    static const char *const bounds[] = {"", "a", "aa", "b", "c"};
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);

    for (size_t i = 0; i < KV_ARRAY_COUNT(bounds); i++) {
        for (size_t k = 0; k < KV_ARRAY_COUNT(bounds); k++) {
            bool is_empty = k != 0 && i >= k;

            for (int counts = 0; counts < 2; counts++) {
                enum rpc_method method = counts ? RPC_KV_COUNT : RPC_KV_RANGE;
                struct request *req = fake_request(f, method, "", NULL);
                int items = (i <= 1 && k != 1) + (i <= 3 && k % 4 == 0); /* a, b */
                uint64_t range = req->conn;

                req->rpc.begin = kv_bytes_str(bounds[i]);
                req->rpc.end = kv_bytes_str(bounds[k]);
                mem_store_cool(f->mem, 1);
                w->reads_held = true;
                looks = 0;
                (void)fake_submit(f, req);
                fake_settle(w);
                assert_int_equal(is_done(w, range), is_empty);
                assert_int_equal(looks, 0);
                assert_int_equal(f->jobs_count[DISK_LANE_READ] +
                                     f->jobs_count[DISK_LANE_SCAN],
                                 !is_empty);
                release(w);
                assert_int_equal(fake_reply_of(w, range)->error, 0);
                if (!counts) {
                    assert_int_equal(fake_reply_of(w, range)->items, items);
                }
            }
        }
    }
}

/* What is written while a read waits is what it reads: it ends later. */
static void a_cold_read_sees_what_was_written_meanwhile(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t get = fake_get(f, "a");

    fake_settle(w);
    fake_put_ok(f, "a", "new");
    release(w);
    assert_string_equal(fake_reply_of(w, get)->value, "new");
}

static void a_late_job_finds_its_read_gone(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t get = fake_get(f, "a");
    uint64_t range = fake_submit(f, fake_request(f, RPC_KV_RANGE, "", NULL));

    fake_pass_ms(w, 4900);
    assert_false(is_done(w, get));
    fake_pass_ms(w, 200);
    assert_int_equal(fake_reply_of(w, get)->error, KV_ETIMEOUT);
    assert_non_null(strstr(fake_reply_of(w, get)->text, "from its disk"));
    assert_int_equal(fake_reply_of(w, range)->error, KV_ETIMEOUT);
    assert_int_equal(group_requests_count(f->group), 0);
    release(w);
    fake_get_is(f, "a", "1");
}

static void a_damaged_row_is_told_as_ever(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t get;

    assert_true(mem_store_flip_row(f->mem, FAKE_GROUP, ROW_KV, kv_bytes_str("a"), 70));
    get = fake_get(f, "a");
    fake_settle(w);
    assert_false(is_done(w, get));
    release(w);
    assert_int_equal(fake_reply_of(w, get)->error, KV_EDAMAGED);
}

/* Another leader: what was confirmed before is still answered, by the old one. */
static void losing_the_lead_does_not_lose_the_read(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t get = fake_get(f, "a");

    fake_settle(w);
    w->dropped_from = id_of(f);
    fake_pass_ms(w, 1000);
    assert_false(group_is_leader(f->group));
    assert_false(is_done(w, get));
    release(w);
    assert_string_equal(fake_reply_of(w, get)->value, "1");
}

static void closing_the_group_ends_the_read_before_its_job(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    struct node *n = f->node;
    uint64_t get = fake_get(f, "a");
    struct disk_job *job;

    fake_settle(w);
    assert_int_equal(f->jobs_count[DISK_LANE_READ], 1);
    group_close(f->group);
    n->groups[FAKE_GROUP] = NULL;
    assert_int_equal(fake_reply_of(w, get)->error, KV_ENOLEADER);

    job = f->jobs[DISK_LANE_READ][0];
    f->jobs_count[DISK_LANE_READ] = 0;
    disk_job_run(job);
    warm_on_job(n, job); /* Nobody waits for it. */
    fake_node_free(f);
}

/* An entry changes nothing until its rows are there. The following entries are run
 * ahead, so that one job fetches for all of them. */
static void entries_wait_for_their_rows_which_are_fetched_together(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    struct state_meta before = *state_meta_get(f->group->st);
    uint64_t dels[2];

    step_size_set(UINT32_MAX);
    fake_turn_begin(f);
    for (size_t i = 0; i < KV_ARRAY_COUNT(dels); i++) {
        struct request *req = fake_request(f, RPC_KV_DEL, i == 0 ? "a" : "b", NULL);

        dels[i] = req->conn;
        group_submit(f->group, req);
    }
    fake_turn_end(f);
    fake_settle(w);
    assert_int_equal(f->group->commit, before.applied.pos.index + 2);
    assert_memory_equal(state_meta_get(f->group->st), &before, sizeof before);
    assert_int_equal(looks, 0);
    assert_true(fake_run_job(f, DISK_LANE_READ));
    assert_true(fake_reply_of(w, dels[0])->deleted &&
                fake_reply_of(w, dels[1])->deleted);
    release(w);
    assert_converged(w);
    step_size_set(0);
}

static void the_rows_of_queued_redis_writes_are_fetched_together(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    raft_index last = f->group->last.index;

    step_size_set(UINT32_MAX); /* A second batch would wait for a witness. */
    w->quiet_replies = true;
    fake_turn_begin(f);
    group_submit(f->group, fake_redis_write(fake_request(f, RPC_REDIS_WRITE, "a", NULL),
                                            "*2\r\n$4\r\nincr\r\n$1\r\na\r\n"));
    group_submit(f->group, fake_redis_write(fake_request(f, RPC_REDIS_WRITE, "b", NULL),
                                            "*2\r\n$4\r\nincr\r\n$1\r\nb\r\n"));
    fake_turn_end(f);
    assert_int_equal(f->group->last.index, last);
    assert_true(fake_run_job(f, DISK_LANE_READ));
    fake_settle(w);
    assert_int_equal(f->group->last.index, last + 2);
    release(w);
    step_size_set(0);
}

static void too_many_cold_reads_are_refused(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    struct request *urgent;
    uint64_t last;

    w->quiet_replies = true;
    fake_turn_begin(f);
    for (uint32_t i = 0; i < WARM_WAITING_MAX; i++) {
        group_submit(f->group, fake_request(f, RPC_KV_GET, "a", NULL));
        if (i % 1024 == 1023) {
            fake_turn_end(f);
            fake_settle(w);
        }
    }
    last = fake_get(f, "b");
    fake_settle(w);
    assert_int_equal(fake_reply_of(w, last)->error, KV_EBUSY);

    /* A keepalive has this priority, and waits for room in the queue. */
    fake_turn_begin(f);
    urgent = fake_request(f, RPC_KV_GET, "b", NULL);
    urgent->priority = PRIORITY_URGENT;
    last = urgent->conn;
    group_submit(f->group, urgent);
    fake_turn_end(f);
    fake_settle(w);
    assert_false(is_done(w, last));
    release(w);
    assert_true(is_done(w, last) && fake_reply_of(w, last)->error == 0);
    last = fake_get(f, "b");
    fake_settle(w);
    assert_true(is_done(w, last) && fake_reply_of(w, last)->error == 0);
    assert_int_equal(group_requests_count(f->group), 0);
}

/* A follower that was away reads its old state, and a snapshot takes its place while
 * the job is under way: the read waits for the new state, and is answered from it. */
static void a_snapshot_may_be_installed_meanwhile(void **state)
{
    struct fake_world *w = fake_world_new(3);
    struct fake_node *leader;
    struct fake_node *away;
    struct group_stats stats;
    struct request *req;
    uint64_t get;
    uint32_t id;

    (void)state;
    w->options.log_window = 64;
    w->options.checkpoint_ms_max = 200;
    fake_world_start(w);
    leader = fake_elect(w);
    fake_put_ok(leader, "a", "old");
    fake_pass_ms(w, 1000);
    away = follower_of(w, leader);
    id = id_of(away);
    fake_crash(away);
    leader = fake_elect(w);
    fake_pass_ms(w, 1000);
    for (int i = 0; i < 500; i++) {
        fake_put_ok(leader, "a", "new");
    }
    fake_pass_ms(w, 1000);

    fake_restart(w, id);
    mem_store_cool(away->mem, 1);
    w->reads_held = true;
    req = fake_request(away, RPC_KV_GET, "a", NULL);
    req->rpc.options.level = RPC_STALE;
    get = req->conn;
    fake_turn_begin(away);
    assert_true(group_submit_local(away->group, req) == REQUEST_TAKEN);
    fake_turn_end(away);
    assert_int_equal(away->jobs_count[DISK_LANE_READ], 1);
    fake_pass_ms(w, 2000);
    group_stats_get(away->group, &stats);
    assert_int_equal(stats.snapshots_installed, 1);
    assert_false(is_done(w, get));

    release(w);
    assert_string_equal(fake_reply_of(w, get)->value, "new");
    fake_world_free(w);
}

/* A request that carries a token of a lock whose home is another group. */
static uint64_t fenced(struct fake_node *f, enum rpc_method method, const char *key,
                       const char *lock, uint64_t token)
{
    struct request *req = fake_request(f, method, key, NULL);

    req->rpc.options.fence_lock = kv_bytes_str(lock);
    req->rpc.options.fence_token = token;
    req->rpc.options.has |= RPC_OPT_BIT(RPC_OPT_fence);
    return fake_submit(f, req);
}

/* While it waits for the disk, its lock's mark makes room for another one: the token is
 * noted anew, and the read is answered behind that. */
static void a_fenced_read_outlives_its_mark(void **state)
{
    struct fake_world *w = *state;
    struct fake_node *f = cold_leader(w);
    uint64_t put, get;

    for (uint32_t id = 1; id <= 3; id++) {
        struct apply *a = &w->nodes[id].group->apply;

        a->marks_max = 1;
        for (const char *lock = "lm"; *lock != '\0'; lock++) {
            uint16_t slot = slot_of(kv_bytes(lock, 1));

            a->slots[slot / 8] &= (uint8_t) ~(1u << (slot % 8));
        }
    }
    real->spans_warm(mem_store_base(f->mem), &(struct store_span){.group = FAKE_GROUP,
                                                                  .kind = ROW_FENCE,
                                                                  .rows_max = 1,
                                                                  .bytes_max = 1});
    put = fenced(f, RPC_KV_PUT, "c", "l", 5);
    fake_settle(w);
    assert_true(is_done(w, put));
    get = fenced(f, RPC_KV_GET, "a", "l", 5);
    fake_settle(w);
    put = fenced(f, RPC_KV_PUT, "c", "m", 6);
    fake_settle(w);
    assert_true(is_done(w, put) && !is_done(w, get));
    release(w);
    assert_int_equal(f->rerouted.count, 1);
    resubmit(f, f);
    fake_settle(w);
    assert_true(is_done(w, get));
    assert_string_equal(fake_reply_of(w, get)->value, "1");
    assert_converged(w);
}

GROUP_TESTS_MAIN("server/group_cold", GROUP_TEST(a_fenced_read_outlives_its_mark),
                 GROUP_TEST(the_loop_looks_only_behind_the_job),
                 GROUP_TEST(reads_of_a_turn_share_a_job_and_later_ones_the_next),
                 GROUP_TEST(a_get_does_not_wait_behind_a_scan),
                 GROUP_TEST(a_read_whose_page_is_always_evicted_reads_the_disk_itself),
                 GROUP_TEST(an_entry_whose_page_is_always_evicted_is_applied),
                 GROUP_TEST(all_that_a_range_covers_is_fetched_first),
                 GROUP_TEST(a_cold_read_sees_what_was_written_meanwhile),
                 GROUP_TEST(a_late_job_finds_its_read_gone),
                 GROUP_TEST(a_damaged_row_is_told_as_ever),
                 GROUP_TEST(losing_the_lead_does_not_lose_the_read),
                 GROUP_TEST(closing_the_group_ends_the_read_before_its_job),
                 GROUP_TEST(entries_wait_for_their_rows_which_are_fetched_together),
                 GROUP_TEST(the_rows_of_queued_redis_writes_are_fetched_together),
                 GROUP_TEST(too_many_cold_reads_are_refused),
                 cmocka_unit_test(a_snapshot_may_be_installed_meanwhile))
