/* tests/storage/test_lmdb_scrub.c - how reads, the scrubber, sweeps and the next start
 * handle specific kinds of row damage. */
#include "tests/lib/store_fixture.h"

#include "common/base/crc.h"

enum {
    GROUP = 2,
    LAST = STORE_DIR_GROUPS - 1,
    ENTRY_BYTES = RAFT_RECORD_HEAD_BYTES + 10,
    ROW_BYTES = STATE_KEY_HEAD_BYTES + 6 + ROW_HEAD_BYTES + 5,
    NEIGHBOUR_BYTES = 64 * 1024 - ROW_HEAD_BYTES, /* The longest that a miss reads. */
};

static struct lmdb_env *env_of(struct fixture *b)
{
    return &lmdb_store_of(b->s)->state;
}

static void row_flip(struct fixture *b, group_id group, uint32_t key)
{
    table_flip(env_of(b), STATE_ROWS, fixture_row_key(&b->arena, group, 1, key),
               &b->arena);
}

static void row_remove(struct fixture *b, group_id group, uint32_t key)
{
    table_put(env_of(b), STATE_ROWS, fixture_row_key(&b->arena, group, 1, key),
              kv_bytes(NULL, 0));
}

static void record_flip(struct fixture *b, group_id group)
{
    uint8_t room[4];

    table_flip(env_of(b), STATE_GROUPS, lmdb_group_key(group, room), &b->arena);
}

static int get(struct fixture *b, group_id group, uint32_t key)
{
    struct row row;

    return b->s->ops->state_get(b->s, group, ROW_KV, fixture_key(&b->arena, key),
                                &b->arena, &row);
}

/* Returns the number of rows, or the error. */
static int range(struct fixture *b, uint32_t begin, uint32_t end, uint32_t most,
                 bool keys_only)
{
    struct row *rows;
    uint32_t count;
    struct store_span span = {.group = GROUP,
                              .kind = ROW_KV,
                              .keys_only = keys_only,
                              .begin = fixture_key(&b->arena, begin),
                              .end = end == 0 ? kv_bytes(NULL, 0)
                                              : fixture_key(&b->arena, end),
                              .rows_max = most,
                              .bytes_max = SIZE_MAX};
    int rc = b->s->ops->state_range(b->s, &span, &b->arena, &rows, &count);

    return rc != 0 ? rc : (int)count;
}

/* One character per group: '-' no state, '+' intact, 'D' damaged. */
static const char *states(struct fixture *b)
{
    static char text[STORE_DIR_GROUPS + 1];

    for (group_id g = 0; g < STORE_DIR_GROUPS; g++) {
        struct state_meta meta;
        int rc = b->s->ops->state_load(b->s, g, &meta);

        assert_true(rc == 0 || (rc == KV_EDAMAGED && get(b, g, 4) == KV_EDAMAGED));
        text[g] = (char)(rc != 0 ? 'D' : meta.applied.pos.index > 0 ? '+' : '-');
    }
    return text;
}

/* ---- reads ---- */

/* A damaged neighbor may be the very row that a lookup failed to find. */
static void a_read_fails_next_to_a_damaged_row(void **state)
{
    (void)state;
    for (size_t bytes = NEIGHBOUR_BYTES - 1; bytes <= NEIGHBOUR_BYTES + 1; bytes++) {
        int miss = bytes > NEIGHBOUR_BYTES ? KV_ENOTFOUND : KV_EDAMAGED;
        bool is_small = bytes < NEIGHBOUR_BYTES;
        struct fixture b;

        fixture_open(&b, false);
        (void)fixture_fill(&b, GROUP, 5, is_small ? 5 : bytes);
        row_flip(&b, GROUP, 6);
        for (uint32_t key = 1; key <= 11; key++) {
            assert_int_equal(get(&b, GROUP, key), key == 6               ? KV_EDAMAGED
                                                  : key == 5 || key == 7 ? miss
                                                  : key % 2 == 0         ? 0
                                                                 : KV_ENOTFOUND);
        }
        assert_int_equal(range(&b, 1, 0, 2, false), 2);
        assert_int_equal(range(&b, 1, 0, 3, false), KV_EDAMAGED);
        assert_int_equal(range(&b, 1, 4, 9, false), 1);
        assert_int_equal(range(&b, 1, 5, 9, false), KV_EDAMAGED);
        assert_int_equal(range(&b, 1, 5, 9, true), is_small ? KV_EDAMAGED : 2);
        assert_int_equal(range(&b, 1, 0, 9, true), 5);
        assert_int_equal(range(&b, 7, 0, 9, false), miss == KV_EDAMAGED ? miss : 2);
        assert_int_equal(range(&b, 9, 0, 9, false), 1);
        fixture_close(&b);
    }
}

/* Otherwise the group would be lost again after each repair. */
static void a_read_ignores_a_damaged_row_of_another_group(void **state)
{
    struct fixture *b = *state;

    for (group_id g = GROUP - 1; g <= GROUP + 1; g++) {
        (void)fixture_fill(b, g, 1, 5);
    }
    row_flip(b, GROUP - 1, 2);
    row_flip(b, GROUP + 1, 2);
    assert_int_equal(get(b, GROUP, 1), KV_ENOTFOUND);
    assert_int_equal(get(b, GROUP, 3), KV_ENOTFOUND);
    assert_int_equal(range(b, 1, 0, 9, false), 1);
}

static void a_row_of_a_later_version_is_no_damage_but_to_its_neighbours(void **state)
{
    struct fixture *b = *state;
    struct kv_bytes key = fixture_row_key(&b->arena, GROUP, 1, 4);
    uint8_t head[5] = {GROUP, 0, 0, 0, ROW_KV}, *value;
    size_t len;

    (void)fixture_fill(b, GROUP, 3, 5);
    value = table_get(env_of(b), STATE_ROWS, key, &b->arena, &len);
    value[4]++;
    kv_put_u32le(value,
                 kv_crc32c(kv_crc32c(kv_crc32c(0, head, sizeof head), "k00004", 6),
                           value + 4, len - 4));
    table_put(env_of(b), STATE_ROWS, key, kv_bytes(value, len));
    assert_int_equal(get(b, GROUP, 4), KV_EFORMAT);
    assert_int_equal(get(b, GROUP, 3), KV_EDAMAGED);
    assert_int_equal(range(b, 1, 0, 9, false), KV_EFORMAT);
    assert_int_equal(range(b, 1, 3, 9, true), KV_EDAMAGED);
}

static void a_range_without_memory_says_so(void **state)
{
    struct fixture *b = *state;
    bool was_refused = false;

    (void)fixture_fill(b, GROUP, 40, 100);
    for (size_t most = 256;; most += 256) {
        struct arena arena;
        struct row *rows;
        uint32_t count;
        int rc;

        arena_init(&arena, 256, most);
        rc = b->s->ops->state_range(
            b->s,
            &(struct store_span){
                .group = GROUP, .kind = ROW_KV, .rows_max = 99, .bytes_max = SIZE_MAX},
            &arena, &rows, &count);
        arena_close(&arena);
        if (rc == 0) {
            assert_true(was_refused && count == 40);
            break;
        }
        assert_int_equal(rc, KV_ENOMEM);
        was_refused = true;
    }
}

/* ---- the scrubber ---- */

/* Scrubs one pass in steps of `bytes`, and returns the findings. */
static const char *round_of(struct fixture *b, size_t bytes, size_t *out_read)
{
    static char text[64];
    uint64_t round = lmdb_store_of(b->s)->scrub.rounds;
    struct store_scrub done = {.round = round};
    int len = 0;

    text[0] = 0;
    for (*out_read = 0; done.round == round; *out_read += done.bytes) {
        assert_int_equal(b->s->ops->scrub(b->s, bytes, &done), 0);
        assert_true(done.bytes <
                    bytes + KV_MAX((size_t)ENTRY_BYTES, (size_t)ROW_BYTES));
        assert_true(done.bytes >= bytes || done.found || done.round > round);
        if (done.found) {
            assert_true(len < 50 && done.damage.in_state == (done.damage.index == 0));
            len += snprintf(text + len, 14, "%u:%d ", done.damage.group,
                            (int)done.damage.index);
        }
    }
    assert_int_equal(done.round, round + 1);
    return text;
}

static const size_t steps[] = {1, ROW_BYTES, ROW_BYTES + 1, 3 * ROW_BYTES, 1 << 20};

static void a_round_reads_each_byte_once(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta = fixture_fill(b, LAST, 7, 5);
    struct log_write w = {.group = LAST, .compact_to = &meta.applied};
    size_t read;

    (void)fixture_fill(b, 0, 4, 5);
    (void)fixture_fill(b, GROUP, 0, 5);
    assert_int_equal(b->s->ops->log_write(b->s, &w, 1), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(steps); i++) {
        assert_string_equal(round_of(b, steps[i], &read), "");
        assert_int_equal(read, 6 * ENTRY_BYTES + 11 * ROW_BYTES);
    }
}

/* Two entries are appended for each one that the scrubber reads. */
static void a_pass_reaches_the_rows_while_a_log_grows_faster(void **state)
{
    struct fixture *b = *state;
    struct store_scrub done = {0};
    struct history h = {0};

    (void)fixture_fill(b, GROUP, 4, 5);
    row_flip(b, GROUP, 6);
    history_make(&h, &b->arena, 1, 1, HISTORY_ENTRIES, 10);
    for (raft_index next = 4; next < HISTORY_ENTRIES && !done.found; next += 2) {
        assert_int_equal(b->s->ops->scrub(b->s, ENTRY_BYTES, &done), 0);
        history_store(&h, b->s, GROUP, next, next + 1);
    }
    assert_true(done.found && done.damage.in_state);
    assert_int_equal(done.damage.group, GROUP);
}

/* Each damaged entry, and each damaged state once. */
static void a_round_finds_all_damage_whatever_its_steps(void **state)
{
    struct fixture *b = *state;
    struct store_scrub done;
    size_t read;

    for (group_id g = 0; g <= LAST; g++) {
        (void)fixture_fill(b, g, 4, 5);
    }
    log_damage_entry(b->s, 0, 1);
    log_damage_entry(b->s, 0, 3);
    log_damage_directory(b->s, LAST, 2);
    row_flip(b, 0, 8);
    row_flip(b, 1, 2);
    row_flip(b, 1, 6);
    record_flip(b, 3);
    for (int with_last = 0; with_last < 2; with_last++) {
        for (size_t i = 0; i < KV_ARRAY_COUNT(steps); i++) {
            assert_string_equal(round_of(b, steps[i], &read),
                                with_last ? "0:1 0:3 4:2 0:0 1:0 3:0 4:0 "
                                          : "0:1 0:3 4:2 0:0 1:0 3:0 ");
        }
        row_flip(b, LAST, 4);
    }
    /* Damage to the last group ends the round. */
    row_flip(b, LAST, 4);
    do {
        assert_int_equal(b->s->ops->scrub(b->s, 1 << 20, &done), 0);
    } while (!done.damage.in_state || done.damage.group != LAST);
    assert_int_equal(done.round, 2 * KV_ARRAY_COUNT(steps) + 1);
}

/* Checkpoints a put of `value`, or with NULL a delete, as a replica would. */
static void row_change(struct fixture *b, struct state_meta *meta, uint32_t key,
                       const char *value)
{
    struct row old, row = {.kind = ROW_KV,
                           .slot = 9,
                           .rev = 3,
                           .deleted = value == NULL,
                           .key = fixture_key(&b->arena, key),
                           .value = kv_bytes_str(value != NULL ? value : "")};
    struct row_sums sums = {
        .count = meta->rows_count, .bytes = meta->rows_bytes, .hash = meta->state_hash};

    if (b->s->ops->state_get(b->s, GROUP, ROW_KV, row.key, &b->arena, &old) == 0) {
        row_sums_add(&sums, &old, -1);
    }
    if (value != NULL) {
        row_sums_add(&sums, &row, 1);
    }
    meta->rows_count = sums.count;
    meta->rows_bytes = sums.bytes;
    meta->state_hash = sums.hash;
    assert_int_equal(b->s->ops->checkpoint(b->s, GROUP, meta, &row, 1), 0);
}

/* Puts and deletes land before, at and behind the scrubber's place. */
static void checkpoints_during_a_pass_raise_no_alarm(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta = fixture_fill(b, GROUP, 6, 5);
    struct store_scrub done = {0}, check;

    for (uint32_t i = 0; done.round < 30; i++) {
        assert_int_equal(b->s->ops->scrub(b->s, 1 + i % 3 * ROW_BYTES, &done), 0);
        assert_false(done.found);
        assert_int_equal(
            b->s->ops->rows_check(b->s, GROUP, 1 + i % 2 * ROW_BYTES, &check), 0);
        assert_false(check.found);
        row_change(b, &meta, 1 + i * 7 % 13,
                   i % 3 == 0 ? NULL
                   : i % 2    ? "odd"
                              : "even");
    }
}

/* Checks GROUP in steps of `bytes`. Returns true if its rows contradict its sums. */
static bool check_fails(struct fixture *b, size_t bytes)
{
    struct store_scrub done = {0};

    while (done.round == 0) {
        assert_int_equal(b->s->ops->rows_check(b->s, GROUP, bytes, &done), 0);
        assert_true(done.bytes < bytes + ROW_BYTES);
    }
    return done.found;
}

/* After a lost write, a row has its old value, has not vanished, or is missing. All
 * checksums are right. */
static void a_pass_finds_a_lost_write(void **state)
{
    (void)state;
    for (size_t i = 0; i < 3 * KV_ARRAY_COUNT(steps); i++) {
        uint32_t key = i % 3 == 2 ? 5 : 4;
        struct kv_bytes stored, old = {0};
        struct row blind = {.kind = ROW_KV, .blind = true, .rev = 4};
        struct row_sums put = {0};
        struct state_meta meta;
        struct fixture b;
        size_t read;

        fixture_open(&b, false);
        meta = fixture_fill(&b, GROUP, 6, 5);
        (void)fixture_fill(&b, LAST, 2, 5);
        stored = fixture_row_key(&b.arena, GROUP, 1, key);
        blind.key = fixture_key(&b.arena, key);
        if (key == 4) {
            old.data = table_get(env_of(&b), STATE_ROWS, stored, &b.arena, &old.len);
        }
        row_change(&b, &meta, key, i % 3 == 1 ? NULL : "newer");
        assert_string_equal(round_of(&b, steps[i / 3], &read), "");
        assert_false(check_fails(&b, steps[i / 3]));
        table_put(env_of(&b), STATE_ROWS, stored, old);
        assert_string_equal(round_of(&b, steps[i / 3], &read), "2:0 ");
        assert_true(check_fails(&b, steps[i / 3]));

        /* A blind put replaces the stale row, but the contradiction stays. */
        row_sums_add(&put, &blind, 1);
        meta.rows_count += put.count;
        meta.rows_bytes += put.bytes;
        meta.state_hash += put.hash;
        assert_int_equal(b.s->ops->checkpoint(b.s, GROUP, &meta, &blind, 1), 0);
        assert_true(check_fails(&b, steps[i / 3]));
        store_dir_forget(b.s);
        fixture_close(&b);
    }
}

/* ---- sweeps ---- */

static size_t swept(struct fixture *b)
{
    size_t before = table_count(env_of(b), STATE_ROWS), gone;
    bool more;

    assert_int_equal(store_sweep_step(b->s, &more), 0);
    gone = before - table_count(env_of(b), STATE_ROWS);
    assert_int_equal(more, gone > 0);
    return gone;
}

static void a_sweep_deletes_a_batch_of_unused_rows(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta;
    size_t read;

    for (group_id g = 0; g <= LAST; g++) {
        (void)fixture_fill(b, g, 3, 5);
    }
    assert_int_equal(swept(b), 0);
    for (group_id g = 1; g <= LAST; g++) {
        assert_int_equal(g == 3 ? 0 : b->s->ops->state_drop(b->s, g), 0);
    }
    assert_int_equal(b->s->ops->state_load(b->s, GROUP, &meta), KV_EDAMAGED);
    assert_true(meta.rows_count == STATE_ROWS_DROPPED && meta.applied.pos.index == 3);
    assert_true(meta.rows_bytes == 0 && meta.state_hash == 0);
    row_flip(b, GROUP, 2); /* An unreferenced row. */
    assert_string_equal(round_of(b, 1 << 20, &read), "");
    record_flip(b, 1); /* The live generation is now unknown. */
    for (uint32_t most = 2; most >= 1; most--) {
        step_size_set(most);
        for (size_t left = 3; left > 0; left -= KV_MIN(left, (size_t)most)) {
            assert_int_equal(swept(b), KV_MIN(left, (size_t)most));
        }
    }
    assert_int_equal(swept(b), 0);
    record_flip(b, 1);
    step_size_set(UINT32_MAX);
    assert_int_equal(swept(b), 3);
    step_size_set(0);
    assert_string_equal(states(b), "+DD+D");
}

/* That group's rows are kept, and do not block the sweep of other groups. */
static void a_record_of_a_later_version_stops_no_sweep(void **state)
{
    struct fixture *b = *state;
    uint8_t room[4], *record;
    struct kv_bytes key = lmdb_group_key(GROUP, room);
    struct state_meta meta;
    size_t len;

    (void)fixture_fill(b, GROUP, 1, 5);
    (void)fixture_fill(b, LAST, 1, 5);
    assert_int_equal(b->s->ops->state_drop(b->s, GROUP), 0);
    assert_int_equal(b->s->ops->state_drop(b->s, LAST), 0);
    record = table_get(env_of(b), STATE_GROUPS, key, &b->arena, &len);
    record[4]++;
    kv_put_u32le(record, kv_crc32c(kv_crc32c(0, (uint8_t[5]){2, GROUP}, 5), record + 4,
                                   len - 4));
    table_put(env_of(b), STATE_GROUPS, key, kv_bytes(record, len));
    assert_int_equal(b->s->ops->state_load(b->s, GROUP, &meta), KV_EFORMAT);
    assert_int_equal(swept(b), 1);
    assert_int_equal(swept(b), 0);
    store_dir_forget(b->s);
}

static void a_new_generation_follows_all_with_rows(void **state)
{
    struct fixture *b = *state;
    struct lmdb_store *ls = lmdb_store_of(b->s);
    struct state_meta meta;
    struct store_stats stats;

    table_put(env_of(b), STATE_ROWS, fixture_row_key(&b->arena, GROUP, 7, 2),
              kv_bytes_str("x"));
    table_put(env_of(b), STATE_ROWS,
              fixture_row_key(&b->arena, LAST, UINT32_MAX - 1, 2), kv_bytes_str("x"));
    for (group_id g = GROUP; g <= LAST; g++) {
        (void)fixture_fill(b, g, 1, 5);
    }
    assert_int_equal(ls->generations[GROUP], 8);
    assert_int_equal(ls->generations[GROUP + 1], 1);
    assert_int_equal(ls->generations[LAST], UINT32_MAX);
    assert_int_equal(b->s->ops->state_drop(b->s, LAST), KV_EOVERFLOW);
    assert_int_equal(b->s->ops->state_drop(b->s, 0), KV_ENOTFOUND);
    assert_int_equal(b->s->ops->state_load(b->s, LAST, &meta), 0);
    b->s->ops->stats(b->s, &stats);
    assert_int_equal(stats.checkpoints, 3);
    while (swept(b) > 0) {
    }
}

/* ---- the next start ---- */

/* After a damaged key ('k'), a search on its page may miss anything. */
static void opening_finds_inconsistent_states(void **state)
{
    static const struct {
        char flaw;
        group_id group;
        const char *states;
    } rows[] = {
        {'-', 0, "+-+++"},     {'c', 0, "D-+++"},     {'b', GROUP, "+-D++"},
        {'h', LAST, "+-++D"},  {'1', 3, "+-+D+"},     {'a', 0, "D-+++"},
        {'a', LAST, "+-++D"},  {'r', GROUP, "+-D++"}, {'r', LAST, "+-++D"},
        {'f', GROUP, "+-D++"}, {'k', GROUP, "D-DDD"},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct state_meta metas[STORE_DIR_GROUPS], *meta = &metas[rows[i].group];
        group_id g = rows[i].group;
        char flaw = rows[i].flaw;
        struct fixture b;

        fixture_open(&b, false);
        for (group_id k = 0; k <= LAST; k += k == 0 ? 2 : 1) {
            metas[k] = fixture_fill(&b, k, 2, 5);
        }
        meta->rows_count += flaw == 'c';
        meta->rows_bytes += flaw == 'b';
        meta->state_hash += flaw == 'h';
        assert_int_equal(b.s->ops->checkpoint(b.s, g, meta, NULL, 0), 0);
        for (uint32_t key = 2; key <= (flaw == 'a'   ? 4u
                                       : flaw == '1' ? 2u
                                                     : 0u);
             key += 2) {
            row_remove(&b, g, key);
        }
        if (flaw == 'r') {
            record_flip(&b, g);
        } else if (flaw == 'f') {
            row_flip(&b, g, 2);
        } else if (flaw == 'k') { /* Too short for a row, and no mark. */
            table_put(env_of(&b), STATE_ROWS, kv_bytes("\0\0\0\2\0\0\0\2\1", 9),
                      kv_bytes_str("x"));
        }
        store_dir_forget(b.s);
        assert_int_equal(fixture_reopen(&b), 0);
        store_dir_forget(b.s);
        if (strcmp(states(&b), rows[i].states) != 0) {
            fail_msg("%c of %u: %s", flaw, g, states(&b));
        }
        fixture_close(&b);
    }
}

/* Damage to a leaf affects only the groups on that leaf. */
static void a_damaged_leaf_affects_only_its_groups(void **state)
{
    (void)state;
    for (group_id g = 0; g <= LAST; g += 2) {
        char want[] = "+-+-+";
        struct fixture b;

        fixture_open(&b, false);
        for (group_id k = 0; k <= LAST; k += 2) {
            (void)fixture_fill(&b, k, 20, 900);
        }
        row_flip(&b, g, 20);
        assert_int_equal(fixture_reopen(&b), 0);
        want[g] = 'D';
        assert_string_equal(states(&b), want);
        fixture_close(&b);
    }
}

static void an_invalid_group_key_is_refused(void **state)
{
    (void)state;
    for (size_t len = 3; len <= 8; len += len == 5 ? 3 : 1) {
        struct fixture b;

        fixture_open(&b, false);
        (void)fixture_fill(&b, 0, 1, 5);
        table_put(env_of(&b), STATE_GROUPS, kv_bytes("\0\0\1\0\0\0\0\0", len),
                  kv_bytes_str("x"));
        /* Group 256. */
        assert_int_equal(fixture_reopen(&b), len == 4 ? 0 : KV_EDAMAGED);
        if (len == 4) {
            b.s->ops->close(b.s);
        }
        store_dir_remove(b.dir);
        arena_close(&b.arena);
    }
}

/* A missing record is detected, whether it was written before or after the start. */
static void a_group_whose_record_is_gone_is_not_empty(void **state)
{
    struct fixture *b = *state;
    struct state_meta meta;
    uint8_t room[4];

    (void)fixture_fill(b, 0, 0, 5);
    assert_int_equal(fixture_reopen(b), 0);
    (void)fixture_fill(b, LAST, 0, 5);
    for (group_id g = 0; g <= LAST; g += LAST) {
        table_put(env_of(b), STATE_GROUPS, lmdb_group_key(g, room), kv_bytes(NULL, 0));
        meta.rows_count = 7;
        assert_int_equal(b->s->ops->state_load(b->s, g, &meta), KV_EDAMAGED);
        assert_int_equal(meta.rows_count, 0);
    }
    store_dir_forget(b->s);
}

/* ---- notes, and the quota ---- */

static void a_corrupt_note_is_reported(void **state)
{
    struct kv_bytes name = kv_bytes_str("n");
    struct fixture *b = *state;
    uint8_t *room = arena_zalloc(&b->arena, STORE_NOTE_BYTES_MAX + 5);
    size_t len = 99;

    assert_int_equal(b->s->ops->note_save(b->s, "n", kv_bytes(room, 0)), 0);
    assert_int_equal(b->s->ops->note_load(b->s, "n", room, 0, &len), 0);
    assert_int_equal(len, 0);
    assert_int_equal(
        b->s->ops->note_save(b->s, "n", kv_bytes(room, STORE_NOTE_BYTES_MAX)), 0);
    assert_int_equal(b->s->ops->note_load(b->s, "n", room, STORE_NOTE_BYTES_MAX, &len),
                     0);
    assert_int_equal(b->s->ops->note_load(b->s, "n", room, len - 1, &len), KV_EDAMAGED);
    table_flip(env_of(b), STATE_NODE, name, &b->arena);
    assert_int_equal(b->s->ops->note_load(b->s, "n", room, len, &len), KV_EDAMAGED);
    for (size_t bytes = 3; bytes <= STORE_NOTE_BYTES_MAX + 5;
         bytes += STORE_NOTE_BYTES_MAX + 2) {
        table_put(env_of(b), STATE_NODE, name, kv_bytes(room, bytes));
        assert_int_equal(b->s->ops->note_load(b->s, "n", room, SIZE_MAX, &len),
                         KV_EDAMAGED);
    }
}

static void a_row_counts_for_the_pages_that_it_may_dirty(void **state)
{
    static const size_t rows[][2] = {{0, 2}, {994, 2}, {995, 3}, {4089, 3}, {4090, 4}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        const struct row row = {.key.len = 6, .value.len = rows[i][0]};

        assert_int_equal(lmdb_state_row_pages(&row, LMDB_PAGE), rows[i][1]);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(a_read_fails_next_to_a_damaged_row),
        ON_LMDB(a_row_of_a_later_version_is_no_damage_but_to_its_neighbours),
        ON_LMDB(a_range_without_memory_says_so),
        ON_LMDB(a_round_reads_each_byte_once),
        ON_LMDB(a_pass_reaches_the_rows_while_a_log_grows_faster),
        ON_LMDB(a_round_finds_all_damage_whatever_its_steps),
        ON_LMDB(checkpoints_during_a_pass_raise_no_alarm),
        ON_LMDB(a_read_ignores_a_damaged_row_of_another_group),
        cmocka_unit_test(a_pass_finds_a_lost_write),
        ON_LMDB(a_sweep_deletes_a_batch_of_unused_rows),
        ON_LMDB(a_record_of_a_later_version_stops_no_sweep),
        ON_LMDB(a_new_generation_follows_all_with_rows),
        ON_LMDB(opening_finds_inconsistent_states),
        ON_LMDB(a_damaged_leaf_affects_only_its_groups),
        ON_LMDB(an_invalid_group_key_is_refused),
        ON_LMDB(a_group_whose_record_is_gone_is_not_empty),
        ON_LMDB(a_corrupt_note_is_reported),
        ON_LMDB(a_row_counts_for_the_pages_that_it_may_dirty),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/lmdb_scrub", tests, NULL, NULL);
}
