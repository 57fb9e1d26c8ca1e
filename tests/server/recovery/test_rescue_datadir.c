/* tests/server/recovery/test_rescue_datadir.c - applying a rescue plan to a data
 * directory: the entries appended to each log, and every refusal. */
#include "raft/record.h"
#include "server/recovery/rescue_report.h"
#include "server/apply/command.h"
#include "server/apply/initial_rev.h"
#include "server/recovery/rescue.h"
#include "tests/lib/fault_malloc.h"
#include "tests/lib/node_peer_fixture.h"

#define RESCUE_TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

static const uint64_t wall_ms = 1800000000000;

static struct rescue_order *plan;
static struct store *store;
static uint32_t fails_in;

static bool malloc_fails(void)
{
    return fails_in > 0 && --fails_in == 0;
}

/* Appends an entry of term 3. The replica's current term is 5. */
static void log_gets(group_id group, uint8_t type, struct kv_bytes payload)
{
    static uint8_t bytes[4096];
    struct kv_bytes record = kv_bytes(bytes, raft_record_bytes(payload.len));
    struct raft_entry e = {.type = type, .time_ms = 900, .payload = payload};
    struct log_write write = {group, true, 5, 1, &record, 1, .urgent = false};
    struct log_state log;

    assert_true(record.len <= sizeof bytes);
    assert_int_equal(store->ops->log_load(store, group, &log), 0);
    write.first_index = log.last.pos.index + 1;
    e.pos = (struct raft_pos){.index = write.first_index, .term = 3};
    e.hash = raft_entry_hash(log.last.hash, &e);
    raft_record_encode(&e, bytes);
    assert_int_equal(store->ops->log_write(store, &write, 1), 0);
}

static void log_begins(group_id group)
{
    struct raft_config config = {.voters_count = 3, .voters = {1, 2, 3}};
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];

    log_gets(group, RAFT_ENTRY_CONFIG,
             kv_bytes(bytes, raft_config_encode(&config, bytes)));
}

static void meta_gets_map(uint64_t replaced, uint64_t epoch)
{
    static uint8_t bytes[2048];
    struct command c = {
        .kind = COMMAND_MAP_SET, .epoch = epoch, .epoch_replaced = replaced};

    fx.map.epoch = epoch;
    map_encode(&fx.body, &fx.map);
    c.map = buf_bytes(&fx.body);
    assert_true(command_bytes(&c) <= sizeof bytes);
    command_encode(&c, bytes);
    log_gets(NODE_META_GROUP, RAFT_ENTRY_COMMAND, kv_bytes(bytes, command_bytes(&c)));
    buf_reset(&fx.body);
}

/* Adds an order to continue the log as it is, in term 6. */
static struct rescue_order_group *goes_on(group_id group, uint32_t node)
{
    struct rescue_order_group *g = &plan->groups[plan->groups_count++];
    struct rescue_report_log log;

    assert_int_equal(rescue_report_log_read(store, group, &log), 0);
    *g = (struct rescue_order_group){group, node, false,  log.end.pos, log.end.hash,
                                     6,     2,    {2, 3}, false};
    return g;
}

static void assert_restarted(group_id group)
{
    plan->groups[plan->groups_count++] =
        (struct rescue_order_group){.id = group, .node = SELF, .is_new = true};
}

/* Node 1 is lost. This node has the logs of `meta` and group 1. */
static int begin(void **state)
{
    int rc = peer_setup(state);

    store = mem_store_base(fx.store);
    store_identity(false);
    log_begins(NODE_META_GROUP);
    log_begins(1);
    meta_gets_map(0, EPOCH);
    plan = kv_mem_zalloc(sizeof *plan);
    assert_non_null(plan);
    plan->cluster = CLUSTER;
    plan->map = fx.map;
    plan->lost[plan->lost_count++] = 1;
    plan->left[plan->left_count++] = (struct store_peer){SELF, 0xd2};
    plan->left[plan->left_count++] = (struct store_peer){3, 0xd3};
    return rc;
}

static int end(void **state)
{
    kv_mem_free(plan);
    return peer_teardown(state);
}

static void trace_entry(struct kv_bytes record, uint64_t *io_hash)
{
    struct raft_config config;
    struct raft_entry e;
    struct command c;

    assert_int_equal(raft_record_decode(record, &e), 0);
    assert_int_equal(e.hash, raft_entry_hash(*io_hash, &e));
    *io_hash = e.hash;
    if (e.pos.term == 3) {
        return;
    }
    trace("  %llu of term %llu at %llu:", LLU(e.pos.index), LLU(e.pos.term),
          LLU(e.time_ms));
    if (e.type == RAFT_ENTRY_CONFIG) {
        assert_int_equal(raft_config_decode(e.payload, &config), 0);
        trace_list("voters", config.voters, config.voters_count);
    } else {
        assert_int_equal(command_decode(e.payload, &c), 0);
        assert_int_equal(c.kind, COMMAND_RESCUE);
        assert_int_equal(c.rev_least, initial_rev_at(wall_ms));
        trace(" REFOUND");
    }
    trace("\n");
}

/* Traces the entries after those of log_gets(). */
static void trace_raft_log(group_id group)
{
    struct log_state log;
    uint64_t hash = 0;

    assert_int_equal(store->ops->log_load(store, group, &log), 0);
    trace("group %u term=%llu vote=%u\n", group, LLU(log.term), log.vote);
    for (raft_index i = 1; i <= log.last.pos.index; i++) {
        struct kv_bytes *records;
        uint32_t count;

        assert_int_equal(store->ops->log_read(store, group, i, i + 1, 4096, &fx.arena,
                                              &records, &count),
                         0);
        trace_entry(records[0], &hash);
    }
}

static void carry_out(void)
{
    char text[RESCUE_TEXT_BYTES] = "untouched";
    int rc = rescue_apply(store, plan, wall_ms, text);

    trace("%s: %s\n", rc == 0 ? "done" : kv_err_name(rc), text);
}

static uint64_t noted_epoch(void)
{
    struct kv_bytes note;
    int rc = rescue_note_read(store, &fx.arena, &note);

    if (rc == KV_ENOTFOUND) {
        return 0;
    }
    assert_int_equal(rc, 0);
    assert_int_equal(map_decode(note, &fx.arena, &fx.told), 0);
    return fx.told.epoch;
}

#define READY(count)                                                               \
    "done: node 2 is ready; " #count " of its logs were continued. Start it once " \
    "the plan is applied on all surviving nodes\n"

static void plan_has_each_kind(void)
{
    (void)goes_on(NODE_META_GROUP, SELF);
    (void)goes_on(2, 3);
    (void)goes_on(1, SELF);
    assert_restarted(FAR);
}

static void each_kind_is_continued(void)
{
    trace_clear();
    trace_raft_log(NODE_META_GROUP);
    trace_raft_log(1);
    trace_raft_log(2);
    trace_raft_log(FAR);
    assert_trace("group 0 term=6 vote=2\n"
                 "  3 of term 6 at 900: voters=[2 3]\n"
                 "group 1 term=6 vote=2\n"
                 "  2 of term 6 at 900: voters=[2 3]\n"
                 "  3 of term 6 at 900: REFOUND\n"
                 "group 2 term=0 vote=0\n"
                 "group 70 term=1 vote=2\n"
                 "  1 of term 1 at 1800000000000: voters=[2]\n");
    assert_int_equal(noted_epoch(), EPOCH + RESCUE_STEP);
    assert_int_equal(fx.told.next, 30 + RESCUE_STEP + 1);
}

static void a_plan_applies_once_even_on_a_full_disk(void **state)
{
    (void)state;
    plan_has_each_kind();
    mem_store_full(fx.store, true);
    carry_out();
    carry_out();
    assert_trace(READY(3) READY(0));
    each_kind_is_continued();
}

static void applying_the_plan_again_completes_it_after_an_io_error(void **state)
{
    (void)state;
    plan_has_each_kind();
    for (uint32_t nth = 1; nth <= 2; nth++) {
        mem_store_fail(fx.store, nth, KV_EIO, false);
        carry_out();
    }
    assert_int_equal(noted_epoch(), EPOCH + RESCUE_STEP); /* The map comes first. */
    carry_out();
    assert_trace(
        "KV_EIO: \n"
        "KV_EIO: \n"
        "done: node 2 is ready; 3 of its logs were continued. Start it once the plan "
        "is applied on all surviving nodes\n");
    each_kind_is_continued();
}

static void without_memory_no_log_is_touched(void **state)
{
    char text[RESCUE_TEXT_BYTES];

    (void)state;
    (void)goes_on(1, SELF);
    /* Later allocations belong to the store. */
    for (uint32_t nth = 1; nth <= 8; nth++) {
        int rc;

        fails_in = nth;
        rc = rescue_apply(store, plan, wall_ms, text);
        assert_int_equal(fails_in, 0);
        assert_int_equal(rc, KV_ENOMEM);
        assert_string_equal(text, "");
        trace_raft_log(1);
        assert_trace("group 1 term=5 vote=1\n");
    }
}

static void a_replica_that_was_given_away_restarts_after_its_log(void **state)
{
    struct state_meta meta = {.config = {.voters_count = 3, .voters = {1, 2, 3}},
                              .config_index = 1};
    struct rescue_report_log log;

    (void)state;
    log_begins(1);
    assert_int_equal(rescue_report_log_read(store, 1, &log), 0);
    meta.applied = log.end;
    assert_int_equal(store->ops->checkpoint(store, 1, &meta, NULL, 0), 0);
    assert_int_equal(store->ops->state_drop(store, 1), 0);
    assert_restarted(1);
    carry_out();
    trace_raft_log(1);
    assert_int_equal(store->ops->state_load(store, 1, &meta), 0);
    trace("state at %llu, configuration at %llu", LLU(meta.applied.pos.index),
          LLU(meta.config_index));
    trace_list("voters", meta.config.voters, meta.config.voters_count);
    assert_trace(READY(1) "group 1 term=6 vote=2\n"
                          "  3 of term 6 at 1800000000000: voters=[2]\n"
                          "state at 2, configuration at 2 voters=[2]");
}

static void is_refused_with(const char *why)
{
    char text[RESCUE_TEXT_BYTES];

    assert_int_equal(rescue_apply(store, plan, wall_ms, text), KV_EINVAL);
    assert_string_equal(text, why);
    assert_int_equal(noted_epoch(), 0);
    trace_raft_log(NODE_META_GROUP);
    assert_trace("group 0 term=5 vote=1\n");
}

static void an_outdated_replica_is_saved_before_it_is_deleted(void **state)
{
    struct state_meta meta = {.config = {.voters_count = 3, .voters = {1, 2, 3}},
                              .config_index = 1};
    struct row row = {.kind = ROW_KV, .key = kv_bytes_str("k"), .rev = 1};
    struct rescue_report_log log;
    char text[RESCUE_TEXT_BYTES];

    (void)state;
    assert_int_equal(rescue_report_log_read(store, 1, &log), 0);
    meta.applied = log.end;
    meta.rows_count = meta.rows_bytes = 1;
    meta.state_hash = row_hash(&row);
    assert_int_equal(store->ops->checkpoint(store, 1, &meta, &row, 1), 0);
    goes_on(1, SELF)->is_drop = true;
    assert_restarted(1);
    mem_store_discarded_set(fx.store, true, false);
    is_refused_with(
        "cannot save the outdated replica of group 1 (the disk or the quota "
        "is full); repeat with --discarded-dir DIR, or with "
        "--discarded-dir none to lose its keys");
    mem_store_discarded_set(fx.store, false, false);
    assert_int_equal(rescue_apply(store, plan, wall_ms, text), 0);
    assert_int_equal(mem_store_discarded_count(fx.store, "group1", "\"key\":\"k\""), 1);
    assert_int_equal(store->ops->state_load(store, 1, &meta), 0);
    assert_int_equal(meta.rows_count, 0);
}

static void a_log_that_is_not_as_reported_is_refused(void **state)
{
    (void)state;
    for (int i = 0; i < 5; i++) {
        struct rescue_order_group *g;

        plan->groups_count = 0;
        (void)goes_on(NODE_META_GROUP, SELF);
        g = goes_on(1, SELF);
        g->end.index += i == 0;
        g->end.term += i == 1;
        g->hash += i == 2;
        g->term -= i == 3; /* The replica has reached that term since. */
        if (i == 4) {
            log_begins(1);
        }
        is_refused_with(
            "group 1 has changed since its report; stop all nodes, then create new "
            "reports and a new plan");
    }
}

static void a_plan_for_another_dir_or_time_is_refused(void **state)
{
    static const char other[] =
        "the plan does not include this data directory's report; create a plan that "
        "does with: kvctl rescue plan";
    static const char changed[] =
        "the cluster has changed since the reports; stop all nodes, then create new "
        "reports and a new plan";

    (void)state;
    plan->cluster++;
    is_refused_with(other);
    plan->cluster--;
    plan->left[0] = (struct store_peer){SELF, 0xd3};
    is_refused_with(other);
    plan->left[0] = (struct store_peer){3, 0xd2};
    is_refused_with(other);
    plan->left[1] = (struct store_peer){SELF, 0xd2};
    assert_restarted(9);
    is_refused_with("the plan is inconsistent; create a new plan");
    meta_gets_map(EPOCH, EPOCH + 1);
    is_refused_with(changed);
    meta_gets_map(EPOCH + 1, EPOCH + RESCUE_STEP - 1);
    is_refused_with(changed);
    meta_gets_map(EPOCH + RESCUE_STEP - 1, EPOCH + RESCUE_STEP);
    is_refused_with("this plan or a later one has already been applied");
}

static void a_dir_without_meta_takes_the_map_too(void **state)
{
    (void)state;
    mem_store_wipe(fx.store, 0xd2);
    store_identity(false);
    carry_out();
    assert_trace(READY(0));
    assert_int_equal(noted_epoch(), EPOCH + RESCUE_STEP);
}

static void a_copied_dir_is_told_how_to_start(void **state)
{
    (void)state;
    store_note("folder", kv_bytes_str("of another place"));
    carry_out();
    assert_trace(
        "done: node 2 is ready; 0 of its logs were continued. This data directory is "
        "a copy, so run kvd --trusted on it. Start it once the plan is applied "
        "on all surviving nodes\n");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        RESCUE_TEST(a_plan_applies_once_even_on_a_full_disk),
        RESCUE_TEST(applying_the_plan_again_completes_it_after_an_io_error),
        RESCUE_TEST(without_memory_no_log_is_touched),
        RESCUE_TEST(a_replica_that_was_given_away_restarts_after_its_log),
        RESCUE_TEST(an_outdated_replica_is_saved_before_it_is_deleted),
        RESCUE_TEST(a_log_that_is_not_as_reported_is_refused),
        RESCUE_TEST(a_plan_for_another_dir_or_time_is_refused),
        RESCUE_TEST(a_dir_without_meta_takes_the_map_too),
        RESCUE_TEST(a_copied_dir_is_told_how_to_start),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/rescue_datadir", tests, NULL, NULL);
}
