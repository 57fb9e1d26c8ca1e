/* tests/server/test_upkeep_pace.c - the exact schedule of sweeps and scrubs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "raft/record.h"
#include "server/apply/command.h"
#include "server/cluster/hash_check.h"
#include "server/disk.h"
#include "server/group/group.h"
#include "server/upkeep.h"

/* Stubs instead of the group and the disk's queue. */
struct group {
    raft_index damaged;
};

static struct node node;
static struct group group, *groups[3] = {[2] = &group};
static struct disk_job *jobs[DISK_KINDS_COUNT]; /* In flight. */
static char line[128];
static struct disk_stats written;
static struct store_stats space;
static uint32_t samples;

void hash_check_sample_all(struct node *n)
{
    (void)n;
    samples++;
}

void group_on_damage(struct group *g, const struct store_damage *damage)
{
    g->damaged = damage->index;
}

void disk_submit(struct disk *d, struct disk_job *job)
{
    (void)d;
    assert_null(jobs[job->kind]);
    jobs[job->kind] = job;
}

void disk_stats_get(const struct disk *d, struct disk_stats *out)
{
    (void)d;
    *out = written;
}

static void on_log(struct env *e, enum log_level level, const char *text)
{
    (void)e;
    assert_int_equal(level, LOG_ERROR);
    snprintf(line, sizeof line, "%s", text);
}

static void on_halt(struct env *e, int code, const char *why)
{
    assert_int_equal(code, KV_EIO);
    on_log(e, LOG_ERROR, why);
}

static void on_stats(struct store *s, struct store_stats *out)
{
    (void)s;
    *out = space;
}

static int setup(void **state)
{
    static const struct store_ops store_ops = {.stats = on_stats};
    static struct store store = {.ops = &store_ops};
    static const struct env_ops ops = {.log = on_log, .halt = on_halt};
    static struct env env = {&ops};

    (void)state;
    memset(&node, 0, sizeof node);
    memset(jobs, 0, sizeof jobs);
    memset(&written, 0, sizeof written);
    space = (struct store_stats){0};
    node.env = &env;
    node.store = &store;
    node.now_ms = 5000;
    node.groups = groups;
    node.groups_cap = KV_ARRAY_COUNT(groups);
    node.config.id = 7;
    node.config.scrub_pause_s = 3;
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    upkeep_free(node.upkeep);
    return 0;
}

static struct disk_job *begins_after(enum disk_kind kind, uint64_t ms)
{
    if (ms > 0) {
        node.now_ms += ms - 1;
        upkeep_tick(&node);
        assert_null(jobs[kind]);
        node.now_ms++;
    }
    assert_int_equal(upkeep_deadline_ms(&node), node.now_ms);
    upkeep_tick(&node);
    upkeep_tick(&node);
    assert_non_null(jobs[kind]);
    return jobs[kind];
}

static struct upkeep_stats end(struct disk_job *job, int result)
{
    struct upkeep_stats stats;

    jobs[job->kind] = NULL;
    job->result = result;
    node.now_ms += 10;
    upkeep_on_job(&node, job);
    upkeep_stats_get(node.upkeep, &stats);
    return stats;
}

static void a_sweep_follows_at_once_only_while_there_is_more(void **state)
{
    struct disk_job *job;
    char want[128];

    (void)state;
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    job = begins_after(DISK_SWEEP, UPKEEP_SWEEP_MS);
    assert_int_equal(upkeep_deadline_ms(&node), UINT64_MAX);
    job->u.sweep.more = true;
    assert_int_equal(end(job, 0).sweeps, 1);
    (void)end(begins_after(DISK_SWEEP, 0), 0);
    job = begins_after(DISK_SWEEP, UPKEEP_SWEEP_MS);
    job->u.sweep.more = true;
    (void)end(job, KV_ENOSPACE);
    assert_int_equal(end(begins_after(DISK_SWEEP, UPKEEP_SWEEP_MS), KV_EIO).sweeps, 4);
    snprintf(want, sizeof want, "sweep failed: %s", kv_err_text(KV_EIO));
    assert_string_equal(line, want);
    assert_null(jobs[DISK_SCRUB]);
}

/* Runs the sweep that is due after `ms` and the given log writes. Returns whether it
 * flushed the journal. */
static bool sweep_flushes(uint64_t ms, uint64_t commits, uint64_t bytes, bool more)
{
    struct disk_job *job;

    written.log_jobs += commits;
    written.log_bytes += bytes;
    job = begins_after(DISK_LOG_SWEEP, ms);
    job->u.sweep.more = more;
    (void)end(job, 0);
    return job->u.sweep.flush;
}

static void the_journal_is_flushed_when_idle_and_not_under_load(void **state)
{
    (void)state;
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    for (int i = 0; i < 10; i++) {
        assert_false(
            sweep_flushes(UPKEEP_SWEEP_MS, UPKEEP_LIGHT_COMMITS + 1, 0, false));
    }
    for (int i = 0; i < 10; i++) {
        assert_false(sweep_flushes(UPKEEP_SWEEP_MS, 1, UPKEEP_LIGHT_BYTES + 1, false));
    }
    assert_false(sweep_flushes(UPKEEP_SWEEP_MS, 1000, 0, true));
    assert_false(sweep_flushes(0, 0, 0, false)); /* Too short to count as idle. */
    for (int i = 0; i < 6; i++) { /* So are the pauses between rare writes. */
        assert_false(sweep_flushes(UPKEEP_SWEEP_MS, i == 1 || i == 3, 0, false));
    }
    assert_true(sweep_flushes(UPKEEP_SWEEP_MS, 0, 0, true));
    assert_true(sweep_flushes(0, 1, 100, true));
    assert_false(sweep_flushes(0, UPKEEP_LIGHT_COMMITS, 0, true));
}

static void the_journal_is_flushed_periodically_under_light_load(void **state)
{
    (void)state;
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    for (int i = 1; i <= 4 * UPKEEP_LIGHT_INTERVALS; i++) {
        assert_int_equal(sweep_flushes(UPKEEP_SWEEP_MS, UPKEEP_LIGHT_COMMITS,
                                       UPKEEP_LIGHT_BYTES, false),
                         i % UPKEEP_LIGHT_INTERVALS == 0);
    }
    /* The interval in which a load ends does not count. */
    assert_true((UPKEEP_IDLE_INTERVALS + 1) * UPKEEP_SWEEP_MS < 5000);
}

/* Commits an EXPIRE of one group, with `other` as the write of a second. */
static void expire_commit(struct log_write other)
{
    struct command c = {.kind = COMMAND_EXPIRE, .rows_max = 1};
    uint8_t payload[16], bytes[RAFT_RECORD_HEAD_BYTES + sizeof payload];
    struct raft_entry e = {.pos = {1, 1},
                           .type = RAFT_ENTRY_COMMAND,
                           .payload = kv_bytes(payload, command_bytes(&c))};
    struct kv_bytes record = kv_bytes(bytes, raft_record_bytes(e.payload.len));
    struct log_write writes[] = {
        {.records = &record, .records_count = 1, .urgent = true}, other};
    struct disk_job job = {.kind = DISK_LOG, .u.log = {.writes = writes, .count = 2}};

    command_encode(&c, payload);
    raft_record_encode(&e, bytes);
    written.log_jobs++;
    upkeep_on_commit(&node, &job);
}

/* Runs the sweeps of about a minute. Returns whether one flushed the journal. */
static bool minute_flushes(void)
{
    bool has_flushed = false;

    for (int i = 0; i < 60; i++) {
        has_flushed |= sweep_flushes(UPKEEP_SWEEP_MS, 0, 0, false);
    }
    return has_flushed;
}

static void expires_and_compactions_are_flushed_once_an_hour(void **state)
{
    static const struct raft_base base;

    (void)state;
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    for (int hour = 0; hour < 2; hour++) {
        uint64_t due_ms = node.now_ms + UPKEEP_EXPIRES_MS;

        while (node.now_ms < due_ms) {
            bool has_flushed;

            expire_commit((struct log_write){.compact_to = &base, .urgent = true});
            has_flushed = minute_flushes();
            assert_int_equal(has_flushed, node.now_ms >= due_ms);
        }
    }
}

static void any_other_write_beside_expires_is_flushed_soon(void **state)
{
    static const struct raft_base base;
    struct raft_entry noop = {.pos = {1, 1}, .type = RAFT_ENTRY_NOOP};
    uint8_t bytes[RAFT_RECORD_HEAD_BYTES];
    struct kv_bytes record = kv_bytes(bytes, sizeof bytes);
    const struct log_write others[] = {
        {.records = &record, .records_count = 1},
        {.records = &record, .records_count = 1, .urgent = true},
        {.store_hard = true, .urgent = true},
        {.reset_to = &base, .urgent = true},
    };

    (void)state;
    raft_record_encode(&noop, bytes);
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(others); i++) {
        expire_commit((struct log_write){.urgent = true});
        assert_false(minute_flushes());
        expire_commit(others[i]);
        assert_true(minute_flushes());
    }
}

static void a_filling_journal_is_swept_at_once_on_its_own_lane(void **state)
{
    (void)state;
    space = (struct store_stats){.journal_bytes = 400, .journal_room_bytes = 100};
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    (void)end(begins_after(DISK_LOG_SWEEP, UPKEEP_SWEEP_MS), 0);
    space.journal_room_bytes--;
    upkeep_limits_update(&node);
    assert_non_null(jobs[DISK_SWEEP]);
    (void)begins_after(DISK_LOG_SWEEP, 0);
    for (enum disk_kind kind = 0; kind < DISK_KINDS_COUNT; kind++) {
        assert_int_equal(disk_job_lane(kind) == DISK_LANE_SWEEP,
                         kind == DISK_LOG_SWEEP);
    }
}

static void a_scrub_is_rate_limited_and_reports_damage(void **state)
{
    struct upkeep_stats stats;
    struct disk_job *job;

    (void)state;
    samples = 0;
    node.config.scrub_bytes_per_s = 4003;
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    job = begins_after(DISK_SCRUB, UPKEEP_SCRUB_MS);
    assert_int_equal(job->u.scrub.bytes, 1000);
    job->u.scrub.done = (struct store_scrub){
        .bytes = 30, .round = 1, .found = true, .damage = {.group = 2, .index = 44}};
    (void)end(job, 0);
    assert_string_equal(line, "group=2 node=7 damaged=log index=44 found_by=scrubber");
    assert_true(group.damaged == 44 && node.touched[0] == 1 << 2);
    job = begins_after(DISK_SCRUB, 3000 + UPKEEP_SCRUB_MS);
    job->u.scrub.done = (struct store_scrub){.bytes = 5,
                                             .round = 1,
                                             .found = true,
                                             .damage = {.group = 1, .in_state = true}};
    (void)end(job, 0);
    assert_string_equal(line, "group=1 node=7 damaged=state index=0 found_by=scrubber");
    job = begins_after(DISK_SCRUB, UPKEEP_SCRUB_MS);
    job->u.scrub.done = (struct store_scrub){.bytes = 99, .round = 9};
    stats = end(job, KV_ENOSPACE);
    assert_true(stats.scrubs == 2 && stats.scrub_bytes == 35);
    assert_true(stats.scrub_rounds == 1 && samples == 1);
    assert_true(node.damages_found == 1); /* An open group counts its own. */
    (void)begins_after(DISK_SCRUB, UPKEEP_SCRUB_MS);
    assert_int_equal(upkeep_deadline_ms(&node), UINT64_MAX);
}

static void the_scrubber_progresses_at_the_lowest_rate(void **state)
{
    (void)state;
    node.config.scrub_bytes_per_s = 1;
    assert_int_equal(upkeep_new(&node, &node.upkeep), 0);
    assert_int_equal(begins_after(DISK_SCRUB, UPKEEP_SCRUB_MS)->u.scrub.bytes, 1);
}

#define T(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        T(a_sweep_follows_at_once_only_while_there_is_more),
        T(the_journal_is_flushed_when_idle_and_not_under_load),
        T(the_journal_is_flushed_periodically_under_light_load),
        T(expires_and_compactions_are_flushed_once_an_hour),
        T(any_other_write_beside_expires_is_flushed_soon),
        T(a_filling_journal_is_swept_at_once_on_its_own_lane),
        T(a_scrub_is_rate_limited_and_reports_damage),
        T(the_scrubber_progresses_at_the_lowest_rate),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/upkeep_pace", tests, NULL, NULL);
}
