/* tests/server/test_disk.c - the group commit, merging, full disks, results by
 * group. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "server/disk.h"
#include "server/env.h"
#include "server/group/group.h"
#include "server/node.h"
#include "tests/lib/mem_store.h"

enum {
    GROUPS = 8
};

struct group {
    raft_index last;
    uint64_t hash;
    uint64_t writes_done;
    struct raft_persisted persisted;
    uint32_t jobs;
    int job_result;
    uint32_t pressed;
};

struct world {
    struct env env; /* First. */
    struct node *node;
    struct mem_store *mem;
    struct disk *disk;
    struct group groups[GROUPS];
    struct disk_job *jobs[16];
    uint32_t jobs_count;
    bool halted;
    int halt_code;
    char line[256]; /* The last one of the log, or why it halted. */
    enum log_level level;
    uint8_t bytes[1 << 20]; /* Records; never reused within a test. */
    size_t used;
};

/* ---- what other files define ---- */

static struct world *world_of(const struct node *n)
{
    return (struct world *)(void *)n->env;
}

void node_log(struct node *n, enum log_level level, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(world_of(n)->line, sizeof world_of(n)->line, format, args);
    va_end(args);
    world_of(n)->level = level;
}

void node_halt(struct node *n, int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(world_of(n)->line, sizeof world_of(n)->line, format, args);
    va_end(args);
    n->phase = NODE_HALTED;
    world_of(n)->halted = true;
    world_of(n)->halt_code = code;
}

void group_on_log_done(struct group *g, const struct raft_persisted *persisted,
                       uint32_t writes)
{
    g->writes_done += writes;
    g->persisted = *persisted;
}

void group_on_job(struct group *g, struct disk_job *job)
{
    g->jobs++;
    g->job_result = job->result;
}

void group_on_no_space(struct group *g)
{
    g->pressed++;
}

static uint64_t now_us(struct env *e)
{
    return ((struct world *)(void *)e)->node->now_ms * 1000;
}

static void submit(struct env *e, struct disk_job *job)
{
    struct world *w = (struct world *)(void *)e;

    assert_true(w->jobs_count < KV_ARRAY_COUNT(w->jobs));
    w->jobs[w->jobs_count++] = job;
}

/* Its accounts, unless it stopped in the middle of something. */
static void check(const struct world *w)
{
    if (!w->halted) {
        disk_check(w->disk);
    }
}

static const struct env_ops ops = {.now_us = now_us, .disk_submit = submit};

/* ---- the world ---- */

static int setup(void **state)
{
    struct world *w = kv_mem_zalloc(sizeof *w);

    assert_non_null(w);
    w->env.ops = &ops;
    w->node = kv_mem_zalloc(sizeof *w->node);
    assert_non_null(w->node);
    w->node->env = &w->env;
    w->node->phase = NODE_RUNNING;
    w->node->now_ms = 1000;
    w->node->groups = kv_mem_zalloc(GROUPS * sizeof(struct group *));
    w->node->groups_cap = GROUPS;
    for (uint32_t i = 0; i < GROUPS; i++) {
        w->node->groups[i] = &w->groups[i];
    }
    assert_int_equal(mem_store_new(1, &w->mem), 0);
    assert_int_equal(disk_new(w->node, &w->env, mem_store_base(w->mem), &w->disk), 0);
    w->node->disk = w->disk;
    *state = w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;

    check(w);
    disk_free(w->disk);
    mem_store_free(w->mem);
    kv_mem_free(w->node->groups);
    kv_mem_free(w->node);
    kv_mem_free(w);
    return 0;
}

/* Adds `count` entries of `term` behind the group's last one. */
static void add(struct world *w, group_id id, raft_term term, uint32_t count,
                bool urgent)
{
    struct group *g = &w->groups[id];
    struct kv_bytes records[32];
    struct log_write lw = {.group = id, .urgent = urgent, .records = records};
    struct raft_persisted p = {.term = term};

    assert_true(count <= KV_ARRAY_COUNT(records));
    lw.first_index = g->last + 1;
    lw.records_count = count;
    lw.store_hard = true;
    lw.term = term;
    for (uint32_t i = 0; i < count; i++) {
        struct raft_entry e = {.pos = {g->last + 1, term}, .type = RAFT_ENTRY_NOOP};
        size_t len = raft_record_bytes(0);

        e.hash = raft_entry_hash(g->hash, &e);
        g->hash = e.hash;
        g->last++;
        assert_true(w->used + len <= sizeof w->bytes);
        raft_record_encode(&e, w->bytes + w->used);
        records[i] = kv_bytes(w->bytes + w->used, len);
        w->used += len;
        p.last = e.pos;
    }
    disk_log_add(w->disk, &lw, &p);
    check(w);
    memset(records, 0xee, sizeof records); /* The array was copied. */
}

/* Runs the job handed out last. */
static void run(struct world *w)
{
    struct disk_job *job;

    assert_true(w->jobs_count > 0);
    job = w->jobs[--w->jobs_count];
    disk_job_run(job);
    disk_done(w->disk, job);
    check(w);
}

static raft_index stored(struct world *w, group_id id)
{
    struct log_state log;
    struct store *s = mem_store_base(w->mem);

    assert_int_equal(s->ops->log_load(s, id, &log), 0);
    return log.last.pos.index;
}

static void one_job_carries_what_all_groups_queued(void **state)
{
    struct world *w = *state;
    struct disk_stats stats;

    add(w, 1, 1, 1, false);
    disk_flush(w->disk);
    add(w, 1, 1, 2, false);
    add(w, 2, 1, 3, false);
    add(w, 1, 1, 1, false);
    disk_flush(w->disk); /* The first one is still under way. */
    assert_int_equal(w->jobs_count, 1);
    run(w);
    assert_int_equal(w->groups[1].writes_done, 1);
    assert_int_equal(w->groups[1].persisted.last.index, 1);
    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 1);
    assert_int_equal(w->jobs[0]->u.log.count, 2); /* One merged write per group. */
    run(w);

    assert_int_equal(w->groups[1].writes_done, 3);
    assert_int_equal(w->groups[1].persisted.last.index, 4);
    assert_int_equal(w->groups[2].writes_done, 1);
    assert_int_equal(stored(w, 1), 4);
    assert_int_equal(stored(w, 2), 3);
    disk_stats_get(w->disk, &stats);
    assert_int_equal(stats.log_jobs, 2);
    assert_int_equal(stats.log_records, 7);
}

/* The job that was handed out last comes back. */
static void back(struct world *w, struct disk_job *job, int result)
{
    assert_true(w->jobs_count > 0);
    assert_ptr_equal(w->jobs[--w->jobs_count], job);
    job->result = result;
    disk_done(w->disk, job);
}

static uint64_t journal_room_bytes;

static void journal_stats(struct store *s, struct store_stats *out)
{
    (void)s;
    *out = (struct store_stats){.journal_bytes = 4 << 20,
                                .journal_room_bytes = journal_room_bytes};
}

/* Commits for a second, and returns how often. Each commit takes a block and 1 ms. */
static uint32_t commits_in_a_second(struct world *w)
{
    uint32_t count = 0;

    for (uint64_t end_ms = w->node->now_ms + 1000; w->node->now_ms < end_ms; count++) {
        add(w, 1, 1, 1, false);
        disk_flush(w->disk);
        if (w->jobs_count == 0) {
            w->node->now_ms = disk_deadline_ms(w->node);
            disk_flush(w->disk);
        }
        assert_true(journal_room_bytes > 4096);
        journal_room_bytes -= 4096;
        w->node->now_ms++;
        run(w);
    }
    return count;
}

static void journal_add(struct world *w, uint64_t room_bytes)
{
    static struct store_ops store_ops;

    store_ops = *mem_store_base(w->mem)->ops;
    store_ops.stats = journal_stats;
    mem_store_base(w->mem)->ops = &store_ops;
    journal_room_bytes = room_bytes;
}

static void commits_slow_down_while_the_journal_fills(void **state)
{
    struct world *w = *state;

    journal_add(w, 1 << 20);
    assert_in_range(commits_in_a_second(w), 150, 230);
    assert_in_range(commits_in_a_second(w), 10, 30);
    assert_in_range(commits_in_a_second(w), 5, 10);
    assert_true(w->node->throttles > 0);
    journal_room_bytes = 8 << 20;
    assert_in_range(commits_in_a_second(w), 800, 1000);
}

static void commits_shrink_with_the_room_in_the_journal(void **state)
{
    struct world *w = *state;

    journal_add(w, 256);
    add(w, 1, 1, 1, false);
    disk_flush(w->disk);
    run(w);
    add(w, 2, 1, 2, false);
    add(w, 1, 1, 2, false);
    w->node->now_ms = disk_deadline_ms(w->node);
    disk_flush(w->disk);
    run(w);
    assert_int_equal(stored(w, 2), 2);
    assert_int_equal(stored(w, 1), 1);
}

static void a_snapshot_lets_others_in_between_its_steps(void **state)
{
    struct world *w = *state;
    struct disk_job make = {.kind = DISK_SNAPSHOT_MAKE, .group = 1};
    struct disk_job install = {.kind = DISK_INSTALL, .group = 2};
    struct disk_job more = {.kind = DISK_SNAPSHOT_MAKE, .group = 3};
    struct disk_job clear = {.kind = DISK_MARK_CLEAR, .group = 4};

    disk_submit(w->disk, &make);
    disk_submit(w->disk, &install); /* One of these at a time. */
    disk_submit(w->disk, &more);
    disk_submit(w->disk, &clear);
    assert_int_equal(w->jobs_count, 2);
    back(w, &clear, 0);
    assert_int_equal(w->groups[4].jobs, 1);
    back(w, &make, KV_EAGAIN);
    assert_int_equal(w->groups[1].jobs, 0);
    disk_submit(w->disk, &clear);
    back(w, &clear, 0);
    back(w, &make, KV_EDAMAGED);
    assert_int_equal(w->groups[1].jobs, 1);
    assert_int_equal(w->groups[1].job_result, KV_EDAMAGED);
    back(w, &install, 0);
    assert_int_equal(w->groups[2].jobs, 1);
    back(w, &more, 0);
    assert_int_equal(w->groups[3].jobs, 1);
    assert_int_equal(w->jobs_count, 0);

    disk_submit(w->disk, &install); /* Nothing is left behind. */
    back(w, &install, 0);
    assert_int_equal(w->groups[2].jobs, 2);
    assert_false(w->halted);
}

static void an_idle_disk_hands_out_nothing(void **state)
{
    struct world *w = *state;

    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 0);
    assert_true(disk_deadline_ms(w->node) == UINT64_MAX);
}

static void the_newest_hard_state_wins_in_a_merge(void **state)
{
    struct world *w = *state;
    struct log_write lw = {.group = 1, .store_hard = true, .term = 5, .vote = 2};
    struct raft_persisted p = {.term = 5, .vote = 2};
    struct log_state log;
    struct store *s = mem_store_base(w->mem);

    add(w, 1, 4, 1, false);
    disk_log_add(w->disk, &lw, &p);
    disk_flush(w->disk);
    run(w);
    assert_int_equal(s->ops->log_load(s, 1, &log), 0);
    assert_int_equal(log.term, 5);
    assert_int_equal(log.vote, 2);
    assert_int_equal(w->groups[1].persisted.term, 5);
    assert_int_equal(w->groups[1].persisted.last.index, 1); /* Kept from the entries. */
}

static void a_later_write_replaces_entries_that_wait(void **state)
{
    struct world *w = *state;
    uint64_t hash;

    add(w, 1, 1, 2, false);
    hash = w->groups[1].hash;
    add(w, 1, 1, 3, false);
    w->groups[1].last = 2;
    w->groups[1].hash = hash;
    add(w, 1, 2, 1, false); /* Index 3 again, of term 2. */
    disk_flush(w->disk);
    assert_int_equal(w->jobs[0]->u.log.count, 1);
    assert_int_equal(w->jobs[0]->u.log.writes[0].records_count, 3);
    run(w);
    assert_int_equal(stored(w, 1), 3);
    assert_int_equal(w->groups[1].persisted.last.term, 2);
}

static void a_reset_stands_alone_and_keeps_its_place(void **state)
{
    struct world *w = *state;
    struct raft_base base = {.pos = {100, 3}, .hash = 77};
    struct log_write lw = {.group = 1, .reset_to = &base, .urgent = true};
    struct raft_persisted p = {.term = 3};

    add(w, 1, 3, 2, false);
    disk_log_add(w->disk, &lw, &p);
    memset(&base, 0, sizeof base); /* It was copied. */
    w->groups[1].last = 100;
    w->groups[1].hash = 77;
    add(w, 1, 3, 2, false);
    disk_flush(w->disk);
    assert_int_equal(w->jobs[0]->u.log.count, 3);
    run(w);
    assert_int_equal(stored(w, 1), 102);
    assert_int_equal(w->groups[1].writes_done, 3);
}

static void a_full_disk_keeps_everything_and_lets_the_urgent_go_first(void **state)
{
    struct world *w = *state;

    mem_store_full(w->mem, true);
    add(w, 1, 1, 2, false);
    add(w, 2, 1, 1, false);
    disk_flush(w->disk);
    run(w);
    assert_true(disk_no_space(w->disk));
    assert_int_equal(w->groups[1].writes_done, 0);
    assert_int_equal(w->groups[1].pressed, 1); /* All are told, also without a write. */
    assert_int_equal(w->groups[3].pressed, 1);
    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 0); /* Nothing urgent, too early to try again. */

    add(w, 3, 1, 1, true);
    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 1);
    assert_int_equal(w->jobs[0]->u.log.count, 1);
    run(w);
    assert_int_equal(w->groups[3].writes_done, 1);
    assert_int_equal(stored(w, 1), 0);

    /* Something urgent of group 1 takes its earlier writes along, in order. */
    add(w, 1, 1, 1, true);
    disk_flush(w->disk);
    run(w);
    assert_int_equal(stored(w, 1), 3);
    assert_int_equal(w->groups[1].writes_done, 2);
    assert_int_equal(stored(w, 2), 0);
    assert_true(disk_no_space(w->disk));

    mem_store_full(w->mem, false);
    assert_true(disk_deadline_ms(w->node) > w->node->now_ms);
    w->node->now_ms += 1000;
    disk_flush(w->disk);
    run(w);
    assert_int_equal(stored(w, 2), 1);
    disk_flush(w->disk);
    assert_false(disk_no_space(w->disk));
    assert_false(w->halted);
}

/* Writes that came back wait in front of those that came later, also twice. */
static void what_came_back_keeps_its_order(void **state)
{
    struct world *w = *state;
    struct raft_base base = {.pos = {10, 1}, .hash = 5};
    struct log_write lw = {.group = 1, .reset_to = &base};
    struct raft_persisted p = {.term = 1};

    add(w, 1, 1, 1, false);
    disk_log_add(w->disk, &lw, &p);
    w->groups[1].last = 10;
    w->groups[1].hash = 5;
    add(w, 1, 1, 1, false);
    mem_store_full(w->mem, true);
    for (int i = 0; i < 3; i++) {
        disk_flush(w->disk);
        add(w, 1, 1, 1, false);
        run(w);
        w->node->now_ms += 1000;
    }
    disk_flush(w->disk);
    run(w);
    add(w, 1, 1, 1, false); /* Merged with what came back. */
    w->node->now_ms += 1000;
    mem_store_full(w->mem, false);
    disk_flush(w->disk);
    run(w);
    assert_int_equal(stored(w, 1), 15);
    assert_int_equal(w->groups[1].writes_done, 7);
}

/* Only a part of what came back has room in the next try, which fails as well. */
static void what_did_not_go_along_stays_the_newest(void **state)
{
    static uint8_t big[RAFT_RECORD_HEAD_BYTES + RAFT_RECORD_PAYLOAD_MAX];
    struct world *w = *state;
    struct kv_bytes record = kv_bytes(big, sizeof big);
    struct raft_base base = {.pos = {10, 1}, .hash = 5};
    struct log_write reset = {.group = 1, .reset_to = &base};
    struct log_write more = {.group = 2, .records = &record, .records_count = 1};
    struct raft_persisted p = {.term = 1};

    add(w, 1, 1, 1, false);
    add(w, 2, 1, 1, false);
    disk_log_add(w->disk, &reset, &p);
    w->groups[1].last = 10;
    add(w, 1, 1, 1, false);
    disk_flush(w->disk);
    back(w, w->jobs[0], KV_ENOSPACE);
    for (more.first_index = 2; more.first_index <= 41; more.first_index++) {
        disk_log_add(w->disk, &more, &p);
    }
    w->node->now_ms += 1000;
    disk_flush(w->disk);
    assert_int_equal(w->jobs[0]->u.log.count, 2);
    back(w, w->jobs[0], KV_ENOSPACE);

    add(w, 1, 1, 1, false); /* Behind entry 11. */
    for (int i = 0; i < 3; i++) {
        w->node->now_ms += 1000;
        disk_flush(w->disk);
        if (w->jobs_count > 0) {
            back(w, w->jobs[0], 0);
        }
    }
    assert_int_equal(w->groups[1].writes_done, 4);
    assert_int_equal(w->groups[1].persisted.last.index, 12);
}

static void any_other_failure_ends_the_node(void **state)
{
    struct world *w = *state;

    add(w, 1, 1, 1, false);
    disk_flush(w->disk);
    mem_store_fail(w->mem, 1, KV_EIO, true);
    run(w);
    assert_true(w->halted);
    assert_int_equal(w->halt_code, KV_EIO);
    assert_int_equal(w->groups[1].writes_done, 0);
    add(w, 1, 1, 1, false);
    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 0);
}

static void group_jobs_come_back_to_their_group(void **state)
{
    struct world *w = *state;
    struct disk_job job = {.kind = DISK_SNAPSHOT_MAKE, .group = 3};

    disk_submit(w->disk, &job);
    run(w);
    assert_int_equal(w->groups[3].jobs, 1);
    assert_int_equal(w->groups[3].job_result, KV_ENOTFOUND); /* No checkpoint yet. */
    assert_false(w->halted);
}

static void every_kind_has_a_lane_and_a_name(void **state)
{
    (void)state;
    for (int kind = 0; kind < DISK_KINDS_COUNT; kind++) {
        assert_true(disk_job_lane((enum disk_kind)kind) < DISK_LANES_COUNT);
        assert_true(strlen(disk_kind_text((enum disk_kind)kind)) > 0);
    }
    assert_int_equal(disk_job_lane(DISK_LOG), DISK_LANE_LOG);
    assert_int_equal(disk_job_lane(DISK_REPAIR), DISK_LANE_LOG);
    assert_int_equal(disk_job_lane(DISK_CHECKPOINT), DISK_LANE_STATE);
}

static void a_commit_is_bounded_in_bytes_and_nothing_is_left_behind(void **state)
{
    struct world *w = *state;
    static uint8_t big[RAFT_RECORD_HEAD_BYTES + RAFT_RECORD_PAYLOAD_MAX];
    struct raft_entry e = {.type = RAFT_ENTRY_NOOP};

    for (uint32_t i = 0; i < 40; i++) {
        struct log_write lw = {.group = 1 + i % 4, .first_index = 1 + i / 4};
        struct raft_persisted p = {.term = 1};
        struct kv_bytes record = kv_bytes(big, sizeof big);

        lw.records = &record;
        lw.records_count = 1;
        p.last = (struct raft_pos){lw.first_index, 1};
        disk_log_add(w->disk, &lw, &p);
    }
    (void)e;
    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 1);
    assert_true(w->jobs[0]->u.log.count < 4);
    w->jobs[0]->result = 0; /* As if it had run. */
    disk_done(w->disk, w->jobs[--w->jobs_count]);
    disk_flush(w->disk);
    assert_int_equal(w->jobs_count, 1);
    w->jobs[0]->result = 0;
    disk_done(w->disk, w->jobs[--w->jobs_count]);
    for (group_id id = 1; id <= 4; id++) {
        assert_int_equal(w->groups[id].writes_done, 10);
    }
}

/* ---- to the ms, with results that are made up ---- */

/* The job handed out last comes back so, after 700 us. */
static void comes_back(struct world *w, int result)
{
    struct disk_job *job;

    assert_true(w->jobs_count > 0);
    job = w->jobs[--w->jobs_count];
    job->result = result;
    job->done_us = job->submit_us + 700;
    disk_done(w->disk, job);
    check(w);
}

static uint32_t jobs_after(struct world *w, uint64_t ms)
{
    w->node->now_ms += ms;
    disk_flush(w->disk);
    return w->jobs_count;
}

static void said(struct world *w, enum log_level level, const char *line)
{
    assert_string_equal(w->line, line);
    assert_true(line[0] == '\0' || w->level == level);
    w->line[0] = '\0';
}

static void commits_are_counted_and_timed(void **state)
{
    struct world *w = *state;
    struct disk_stats stats;

    step_size_set(UINT32_MAX); /* The usual job. */
    for (uint64_t i = 1; i <= 2; i++) {
        add(w, 1, 1, 17, false);
        add(w, 2, 1, 1, false);
        add(w, 1, 1, 16, false);
        add(w, 3, 1, 0, false);
        disk_stats_get(w->disk, &stats);
        assert_int_equal(stats.log_queued, 3);
        assert_int_equal(disk_stuck_ms(w->disk), UINT64_MAX);
        assert_int_equal(jobs_after(w, 5), 1);
        assert_int_equal(w->jobs[0]->submit_us, w->node->now_ms * 1000);
        assert_int_equal(disk_stuck_ms(w->disk), w->node->now_ms + 2000);
        comes_back(w, 0);
        disk_stats_get(w->disk, &stats);
        assert_int_equal(stats.log_jobs, i);
        assert_int_equal(stats.log_writes, 3 * i);
        assert_int_equal(stats.log_records, 34 * i);
        assert_int_equal(stats.log_bytes, 34 * i * raft_record_bytes(0));
        assert_int_equal(stats.log_us_total, 700 * i);
        assert_int_equal(stats.log_queued, 0);
    }
}

static void the_latency_leaves_out_the_transfer_of_a_commit(void **state)
{
    /* The bytes of a commit, its time, and the latency after it. */
    static const uint32_t rows[][3] = {
        {1000, 300, 300},   {1000, 1, 1},       {50000, 1, 1},     {50000, 600, 1},
        {250000, 600, 600}, {250000, 900, 600}, {50000, 400, 275}, {250000, 2000, 0},
    };
    struct world *w = *state;

    step_size_set(UINT32_MAX); /* The usual job. */
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct disk_job *job;

        add(w, 1, 1, 1, false);
        assert_int_equal(jobs_after(w, 5), 1);
        job = w->jobs[--w->jobs_count];
        job->u.log.bytes = rows[i][0];
        job->done_us = job->submit_us + (uint64_t)rows[i][1] * 1000;
        disk_done(w->disk, job);
        assert_int_equal(disk_latency_ms(w->disk), rows[i][2]);
    }
}

static void a_merge_keeps_the_most_and_the_last_of_each_thing(void **state)
{
    struct world *w = *state;
    struct raft_base base = {.pos = {4, 2}};
    const struct log_write *got;

    disk_log_add(w->disk,
                 &(struct log_write){.group = 1,
                                     .commit_hint = 9,
                                     .urgent = true,
                                     .compact_to = &base,
                                     .store_hard = true,
                                     .term = 3,
                                     .vote = 5},
                 &(struct raft_persisted){.last = {1, 6}});
    base.pos.index = 0; /* It was copied. */
    disk_log_add(w->disk, &(struct log_write){.group = 1, .commit_hint = 8, .term = 99},
                 &(struct raft_persisted){.term = 7, .vote = 2});
    assert_int_equal(jobs_after(w, 0), 1);
    got = w->jobs[0]->u.log.writes;
    assert_true(got->commit_hint == 9 && got->urgent &&
                got->compact_to->pos.index == 4);
    assert_true(got->store_hard && got->term == 3 && got->vote == 5);
    comes_back(w, 0);
    assert_true(w->groups[1].persisted.term == 7 && w->groups[1].persisted.vote == 2);
    assert_int_equal(w->groups[1].persisted.last.index, 1);
}

static void a_full_log_is_told_once_and_tried_at_its_pace(void **state)
{
    struct world *w = *state;

    step_size_set(UINT32_MAX); /* The usual job. */
    for (uint32_t i = 1; i <= 2; i++) {
        add(w, 1, 1, 1, false);
        assert_int_equal(jobs_after(w, 1000), 1);
        w->node->touched[0] = 0;
        comes_back(w, KV_ENOSPACE);
        said(w, LOG_ERROR,
             "disk log=full writes=refused (free space on the volume of the data "
             "directory, or delete keys)");
        assert_int_equal(w->node->touched[0], (1 << GROUPS) - 1);
        assert_int_equal(disk_deadline_ms(w->node), w->node->now_ms + 250);
        add(w, 2, 1, 1, true);
        assert_int_equal(jobs_after(w, 100), 1);
        assert_int_equal(disk_deadline_ms(w->node), UINT64_MAX);
        comes_back(w, KV_ENOSPACE); /* Not even the urgent one. */
        assert_int_equal(jobs_after(w, 149), 0);
        assert_int_equal(jobs_after(w, 1), 1);
        assert_int_equal(w->jobs[0]->u.log.count, 2);
        comes_back(w, KV_ENOSPACE);
        assert_int_equal(jobs_after(w, 99), 0);
        assert_int_equal(jobs_after(w, 1), 1);
        assert_int_equal(w->jobs[0]->u.log.count, 1);
        comes_back(w, 0);
        said(w, LOG_INFO, "");
        assert_true(disk_no_space(w->disk));
        assert_int_equal(jobs_after(w, 150), 1);
        comes_back(w, 0);
        said(w, LOG_INFO, "disk log=free writes=accepted");
        assert_int_equal(disk_deadline_ms(w->node), UINT64_MAX);
        assert_true(w->groups[0].pressed == i && w->groups[GROUPS - 1].pressed == i);
    }
    /* What was urgent was all there is. */
    add(w, 2, 1, 1, true);
    (void)jobs_after(w, 1000);
    comes_back(w, KV_ENOSPACE);
    (void)jobs_after(w, 0);
    comes_back(w, 0);
    assert_true(jobs_after(w, 249) == 0 && disk_no_space(w->disk));
    assert_true(jobs_after(w, 1) == 0 && !disk_no_space(w->disk));
}

static struct store_stats space;

static void space_get(struct store *s, struct store_stats *out)
{
    (void)s;
    *out = space;
}

static void a_store_that_is_full_is_looked_at_until_it_is_not(void **state)
{
    static const struct store_ops made_up = {.stats = space_get};
    static struct disk_job job = {.kind = DISK_SWEEP};
    struct world *w = *state;
    struct store *s = mem_store_base(w->mem);
    const struct store_ops *real = s->ops;

    s->ops = &made_up;
    for (uint32_t i = 1; i <= 2; i++) {
        space = (struct store_stats){.log_bytes = 12,
                                     .state_bytes = 34,
                                     .log_full = i == 1,
                                     .state_full = i == 2};
        w->node->now_ms += 200;
        disk_submit(w->disk, &job);
        comes_back(w, 0);
        said(w, LOG_ERROR, "disk is=full writes=refused log_bytes=12 state_bytes=34");
        (void)jobs_after(w, 200);
        said(w, LOG_ERROR, "");
        assert_int_equal(disk_deadline_ms(w->node), w->node->now_ms + 200);
        space.log_full = space.state_full = false;
        assert_true(jobs_after(w, 199) == 0 && disk_no_space(w->disk));
        assert_true(jobs_after(w, 1) == 0 && !disk_no_space(w->disk));
        said(w, LOG_INFO, "disk is=free writes=accepted log_bytes=12 state_bytes=34");
        assert_int_equal(w->groups[3].pressed, i);
        assert_int_equal(w->groups[0].jobs, 0);
    }
    s->ops = real;
}

static void a_job_goes_to_its_group_unless_it_ends_the_node(void **state)
{
    static const enum disk_kind kinds[] = {DISK_REPAIR,        DISK_CHECKPOINT,
                                           DISK_SNAPSHOT_MAKE, DISK_CHUNK_STORE,
                                           DISK_INSTALL,       DISK_MARK_CLEAR};
    static const int results[] = {0, KV_ENOSPACE, KV_EINVAL, KV_ENOTFOUND, KV_EDAMAGED,
                                  0};
    struct world *w = *state;
    struct disk_job job;
    struct disk_stats stats;
    char want[128];

    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        job =
            (struct disk_job){.kind = kinds[i], .group = 4, .result = 1, .done_us = 1};
        disk_submit(w->disk, &job);
        assert_true(job.result == 0 && job.done_us == 0);
        comes_back(w, results[i]);
        assert_int_equal(w->groups[4].jobs, i + 1);
        assert_int_equal(w->groups[4].job_result, results[i]);
        disk_stats_get(w->disk, &stats);
        assert_int_equal(stats.state_jobs[kinds[i]], 1);
    }
    disk_submit(w->disk, &job);
    comes_back(w, KV_EIO);
    snprintf(want, sizeof want, "disk job mark_clear failed: %s", kv_err_text(KV_EIO));
    assert_string_equal(w->line, want);
    assert_int_equal(w->halt_code, KV_EIO);
    assert_int_equal(w->groups[4].jobs, KV_ARRAY_COUNT(kinds));
    add(w, 1, 1, 1, false);
    assert_int_equal(jobs_after(w, 0), 0);
}

static int failing_write(struct store *s, const struct log_write *writes, size_t count)
{
    (void)s, (void)count;
    errno = (int)writes->term;
    return KV_EIO;
}

static void a_failed_job_halts_the_node_with_its_errno(void **state)
{
    static const struct {
        int os_error, code;
    } rows[] = {
        {EIO, KV_EIO}, {EROFS, KV_EIO}, {ENOSPC, KV_ENOSPACE}, {EDQUOT, KV_ENOSPACE}};
    const struct store_ops failing = {.log_write = failing_write};
    struct store store = {.ops = &failing};

    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        for (enum disk_kind kind = 0; kind < DISK_WARM; kind++) {
            struct log_write write = {.term = (raft_term)rows[i].os_error};
            struct disk_job ran = {
                .kind = DISK_LOG, .store = &store, .u.log = {&write, 1}};
            struct disk_job job = {.kind = kind};
            struct world *w = *state;
            char want[128];

            disk_job_run(&ran);
            if (kind == DISK_LOG) {
                add(w, 1, 1, 1, false);
                assert_int_equal(jobs_after(w, 0), 1);
            } else {
                disk_submit(w->disk, &job);
            }
            w->jobs[0]->os_error = ran.os_error;
            comes_back(w, ran.result);
            snprintf(want, sizeof want, "%s failed: %s (errno %d)",
                     disk_kind_text(kind), strerror(rows[i].os_error),
                     rows[i].os_error);
            assert_non_null(strstr(w->line, want));
            assert_int_equal(w->halt_code, rows[i].code);
            assert_int_equal(teardown(state) | setup(state), 0);
        }
    }
}

static void a_commit_may_carry_each_group_there_can_be(void **state)
{
    struct world *w = *state;

    for (int i = 0; i < 2; i++) {
        for (group_id id = 0; id < KV_GROUPS_MAX; id++) {
            disk_log_add(w->disk, &(struct log_write){.group = id},
                         &(struct raft_persisted){0});
        }
        assert_int_equal(jobs_after(w, 0), 1);
        assert_int_equal(w->jobs[0]->u.log.count, KV_GROUPS_MAX);
        comes_back(w, 0);
    }
}

int main(int argc, char **argv)
{
#define CASE(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        CASE(one_job_carries_what_all_groups_queued),
        CASE(commits_slow_down_while_the_journal_fills),
        CASE(commits_shrink_with_the_room_in_the_journal),
        CASE(a_snapshot_lets_others_in_between_its_steps),
        CASE(an_idle_disk_hands_out_nothing),
        CASE(the_newest_hard_state_wins_in_a_merge),
        CASE(a_later_write_replaces_entries_that_wait),
        CASE(a_reset_stands_alone_and_keeps_its_place),
        CASE(a_full_disk_keeps_everything_and_lets_the_urgent_go_first),
        CASE(what_came_back_keeps_its_order),
        CASE(what_did_not_go_along_stays_the_newest),
        CASE(any_other_failure_ends_the_node),
        CASE(group_jobs_come_back_to_their_group),
        CASE(every_kind_has_a_lane_and_a_name),
        CASE(a_commit_is_bounded_in_bytes_and_nothing_is_left_behind),
        CASE(commits_are_counted_and_timed),
        CASE(a_merge_keeps_the_most_and_the_last_of_each_thing),
        CASE(a_full_log_is_told_once_and_tried_at_its_pace),
        CASE(a_store_that_is_full_is_looked_at_until_it_is_not),
        CASE(a_job_goes_to_its_group_unless_it_ends_the_node),
        CASE(a_failed_job_halts_the_node_with_its_errno),
        CASE(a_commit_may_carry_each_group_there_can_be),
        CASE(the_latency_leaves_out_the_transfer_of_a_commit),
    };

    step_size_set(UINT32_MAX); /* They look at what the usual job carries. */
    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/disk", tests, NULL, NULL);
}
