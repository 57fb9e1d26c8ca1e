/* tests/storage/test_disklog.c - the log as its journal wraps: retention, compaction,
 * flushing, damage, and reads concurrent with a sweep. */
#include "tests/lib/store_fixture.h"

#include <ctype.h>
#include <pthread.h>
#include <stdatomic.h>

#include "storage/frame.h"

enum {
    BUSY = 1,
    IDLE = 2,
    PAYLOAD_BYTES = 1000,
    ROUND = STORE_DIR_JOURNAL_BYTES / JOURNAL_BLOCK_BYTES, /* Small commits. */
};

/* Writes the entry after `before` in its own commit. */
static void entry_write(struct fixture *b, group_id group,
                        const struct raft_meta *before, raft_term term,
                        uint32_t payload_bytes, struct raft_meta *out)
{
    struct kv_bytes record = model_record(before, term, 1, payload_bytes, term, out);
    struct log_write w = {.group = group,
                          .records = &record,
                          .records_count = 1,
                          .first_index = out->pos.index};

    assert_int_equal(b->s->ops->log_write(b->s, &w, 1), 0);
    kv_mem_free((void *)(uintptr_t)record.data);
}

static void append(struct fixture *b, group_id group, uint32_t count)
{
    struct raft_meta last = head_of(b->s, group).last;

    for (uint32_t i = 0; i < count; i++) {
        entry_write(b, group, &last, 1, PAYLOAD_BYTES, &last);
    }
}

/* Checkpoints the group and compacts all of its entries but the last. */
static void compact(struct fixture *b, group_id group)
{
    struct state_meta state = {
        .config = {.voters = {1}, .voters_count = 1, .w = 1},
    };
    struct raft_meta meta;
    struct raft_base to;
    struct log_write w = {.group = group, .compact_to = &to};

    assert_int_equal(b->s->ops->log_meta(
                         b->s, group, head_of(b->s, group).last.pos.index - 1, &meta),
                     0);
    to = (struct raft_base){meta.pos, meta.hash, meta.time_ms};
    state.applied = to;
    assert_int_equal(b->s->ops->checkpoint(b->s, group, &state, NULL, 0), 0);
    assert_int_equal(b->s->ops->log_write(b->s, &w, 1), 0);
}

static uint64_t log_bytes(struct fixture *b)
{
    struct store_stats st;

    b->s->ops->stats(b->s, &st);
    return st.log_bytes;
}

/* Wraps the journal `count` times with writes to BUSY only. */
static void rounds(struct fixture *b, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        append(b, BUSY, ROUND);
        compact(b, BUSY);
    }
    sweep_all(b->s);
}

/* ---- retention and compaction ---- */

static size_t memory_held(void)
{
#ifdef KV_DEBUG_CHECKS
    return kv_mem_held().bytes;
#else
    return 0;
#endif
}

/* Disk and memory use depend on the retained entries, not on the total written. */
static void compacted_entries_use_no_space(void **state)
{
    struct fixture *b = *state;
    uint64_t before;
    size_t held;

    rounds(b, 2);
    before = log_bytes(b);
    held = memory_held();
    rounds(b, 20);
    assert_true(log_bytes(b) <= before + before / 4);
    assert_true(memory_held() <= held + held / 100);
}

/* A group that writes only once keeps its entries and its vote. */
static void an_idle_group_keeps_its_entries_and_its_vote(void **state)
{
    struct fixture *b = *state;
    struct log_write vote = {.group = IDLE, .store_hard = true, .term = 7, .vote = 3};
    struct raft_meta before[ROUND], after;

    append(b, IDLE, ROUND);
    assert_false(b->s->ops->log_is_old(b->s, IDLE, ROUND));
    assert_int_equal(b->s->ops->log_write(b->s, &vote, 1), 0);
    for (uint32_t i = 0; i < ROUND; i++) {
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, i + 1, &before[i]), 0);
    }
    for (uint32_t round = 0; round < 3; round++) {
        rounds(b, round);
        for (uint32_t i = 0; i < ROUND; i++) {
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, i + 1, &after), 0);
            assert_true(after.hash == before[i].hash);
        }
        assert_int_equal(head_of(b->s, IDLE).term, 7);
        assert_int_equal(head_of(b->s, IDLE).vote, 3);
        assert_int_equal(b->s->ops->log_is_old(b->s, IDLE, ROUND), round > 0);
        assert_int_equal(fixture_reopen(b), 0);
    }
}

/* New entries replace ones that have long since moved into LMDB. */
static void replaced_entries_do_not_reappear(void **state)
{
    struct fixture *b = *state;
    struct raft_meta old[ROUND + 1], new, found;

    old[0] = (struct raft_meta){0};
    for (uint32_t i = 0; i < ROUND; i++) {
        entry_write(b, IDLE, &old[i], 1, 10, &old[i + 1]);
    }
    rounds(b, 2);
    entry_write(b, IDLE, &old[ROUND / 2], 2, 10, &new);
    for (uint32_t round = 0; round < 3; round++) {
        assert_int_equal(head_of(b->s, IDLE).last.pos.index, ROUND / 2 + 1);
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, ROUND / 2 + 1, &found), 0);
        assert_true(found.hash == new.hash);
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, ROUND / 2 + 2, &found),
                         KV_ENOTFOUND);
        rounds(b, round);
        assert_int_equal(fixture_reopen(b), 0);
    }
}

/* A commit may be longer than the journal. */
static void a_long_commit_fits(void **state)
{
    enum {
        COUNT = 300
    };
    struct fixture *b = *state;
    struct kv_bytes records[COUNT];
    struct raft_meta metas[COUNT], found;
    struct raft_meta before = {0};
    struct log_write w = {
        .group = BUSY, .records = records, .records_count = COUNT, .first_index = 1};

    append(b, IDLE, 3); /* These must move into LMDB first. */
    for (uint32_t i = 0; i < COUNT; i++) {
        records[i] =
            model_record(&before, 1, 1, i == 100 ? 1000 * 1000 : 5000, i, &metas[i]);
        before = metas[i];
    }
    assert_int_equal(b->s->ops->log_write(b->s, &w, 1), 0);
    for (int round = 0; round < 3; round++) {
        for (uint32_t i = 0; i < COUNT; i++) {
            assert_int_equal(b->s->ops->log_meta(b->s, BUSY, i + 1, &found), 0);
            assert_true(found.hash == metas[i].hash);
        }
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &found), 0);
        append(b, IDLE, 1);
        assert_int_equal(fixture_reopen(b), 0);
    }
    for (uint32_t i = 0; i < COUNT; i++) {
        kv_mem_free((void *)(uintptr_t)records[i].data);
    }
}

/* A later write of a commit truncates entries of an earlier one, both in the journal
 * and in a direct commit. */
static void a_commit_may_truncate_its_own_entries(void **state)
{
    static const uint32_t payloads[] = {10, 200 * 1000};

    for (size_t k = 0; k < KV_ARRAY_COUNT(payloads); k++) {
        struct fixture *b = *state;
        struct raft_meta first, second, other, found;
        struct kv_bytes one[2], two;
        struct log_write w[2] = {
            {.group = BUSY, .records = one, .records_count = 2, .first_index = 1},
            {.group = BUSY, .records = &two, .records_count = 1, .first_index = 2},
        };

        one[0] = model_record(&(struct raft_meta){0}, 1, 1, payloads[k], 1, &first);
        one[1] = model_record(&first, 1, 1, 10, 2, &second);
        two = model_record(&first, 2, 1, 10, 3, &other);
        assert_int_equal(b->s->ops->log_write(b->s, w, 2), 0);
        for (int round = 0; round < 2; round++) {
            assert_int_equal(b->s->ops->log_meta(b->s, BUSY, 2, &found), 0);
            assert_true(found.hash == other.hash);
            assert_int_equal(b->s->ops->log_meta(b->s, BUSY, 3, &found), KV_ENOTFOUND);
            assert_int_equal(fixture_reopen(b), 0);
        }
        kv_mem_free((void *)(uintptr_t)one[0].data);
        kv_mem_free((void *)(uintptr_t)one[1].data);
        kv_mem_free((void *)(uintptr_t)two.data);
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* A new journal size takes effect at the next start and changes nothing else. */
static void the_journal_can_be_resized(void **state)
{
    static const uint64_t sizes[] = {1 << 20, 64 << 10, 300 << 10, 300 << 10};
    struct fixture *b = *state;
    struct raft_meta found;

    append(b, IDLE, 10);
    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        struct store_options o = {.dir = b->dir,
                                  .map_bytes = 64 << 20,
                                  .reserve_bytes = 64 << 10,
                                  .journal_bytes = sizes[i],
                                  .groups_max = STORE_DIR_GROUPS};
        char text[300];

        append(b, IDLE, 1);
        b->s->ops->close(b->s);
        assert_int_equal(store_dir_open_as(&o, &b->s, text, sizeof text), 0);
        assert_int_equal(lmdb_store_of(b->s)->log.journal.form.bytes,
                         sizes[i] / JOURNAL_BYTES_MIN * JOURNAL_BYTES_MIN);
        append(b, BUSY, 5);
        for (raft_index k = 1; k <= 11 + i; k++) {
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, k, &found), 0);
        }
    }
}

/* ---- flush and clean stop ---- */

static void entries_check(struct fixture *b, group_id group, raft_index last)
{
    struct raft_meta found;

    assert_int_equal(head_of(b->s, group).last.pos.index, last);
    for (raft_index i = 1; i <= last; i++) {
        assert_int_equal(b->s->ops->log_meta(b->s, group, i, &found), 0);
    }
}

static uint64_t journal_used(struct fixture *b)
{
    struct journal_file *journal = &lmdb_store_of(b->s)->log.journal;

    return journal->form.bytes - journal_file_available(journal);
}

static void sizes_are_known_in_lmdb_and_in_the_journal(void **state)
{
    struct fixture *b = *state;
    struct raft_meta last = {0};
    uint32_t sizes[6];

    for (uint32_t i = 1; i <= 4; i++) {
        entry_write(b, IDLE, &last, 1, 1500 * i, &last);
        if (i == 2) {
            assert_int_equal(store_dir_flush(b->s), 0);
        }
    }
    b->s->ops->log_sizes(b->s, IDLE, 0, 6, sizes);
    for (uint32_t i = 0; i < 6; i++) {
        assert_int_equal(sizes[i], i >= 1 && i <= 4 ? raft_record_bytes(1500 * i) : 0);
    }
}

/* Groups compact what log_is_old() reports, so a flush must not make entries old. */
static void a_flush_empties_the_journal_and_ages_no_entry(void **state)
{
    struct fixture *b = *state;
    struct lmdb_shared *lmdb = &lmdb_store_of(b->s)->log.rows.env.shared;
    uint64_t commits;

    append(b, IDLE, 10);
    assert_int_equal(store_dir_flush(b->s), 0);
    assert_int_equal(journal_used(b), 0);
    entries_check(b, IDLE, 10);
    assert_false(b->s->ops->log_is_old(b->s, IDLE, 1));
    commits = lmdb->commits;
    assert_int_equal(store_dir_flush(b->s), 0);
    assert_int_equal(lmdb->commits, commits); /* An idle node writes nothing. */
    append(b, BUSY, ROUND / 2 + 1);
    assert_true(b->s->ops->log_is_old(b->s, IDLE, 10));
}

/* The writer advances the journal's end before it updates the index. */
static void a_flush_waits_for_a_commit_that_is_not_indexed(void **state)
{
    struct fixture *b = *state;
    struct log_index *index = &lmdb_store_of(b->s)->log.index;
    bool more = false;

    assert_int_equal(store_dir_flush(b->s), 0);
    append(b, IDLE, 1);
    index->number--;
    assert_int_equal(b->s->ops->log_flush(b->s, &more), 0);
    index->number++;
    assert_true(more);
    assert_int_equal(journal_used(b), JOURNAL_BLOCK_BYTES);
}

static void only_a_clean_stop_makes_the_journal_dispensable(void **state)
{
    struct log_write vote = {.group = IDLE, .store_hard = true, .term = 7, .vote = 3};
    struct fixture *b = *state;
    char copy[STORE_DIR_BYTES];
    struct store *s;

    append(b, IDLE, 20);
    assert_int_equal(b->s->ops->log_write(b->s, &vote, 1), 0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(store_seal(b->s), 0);
        assert_int_equal(b->s->ops->log_write(b->s, &vote, 1), KV_EIO);
        assert_true(i == 1 || store_dir_journals_remove(b->dir) == 1);
        assert_int_equal(fixture_reopen(b), 0);
        entries_check(b, IDLE, 20);
        assert_true(head_of(b->s, IDLE).term == 7 && head_of(b->s, IDLE).vote == 3);
        assert_int_equal(lmdb_store_of(b->s)->log.journal.form.bytes,
                         STORE_DIR_JOURNAL_BYTES);

        store_dir_make_fast(copy); /* Of the running node. */
        store_dir_copy(b->dir, copy);
        assert_int_equal(store_dir_journals_remove(copy), 1);
        assert_int_equal(store_dir_open(copy, &s), KV_ELOST);
        store_dir_remove(copy);
    }
}

static void a_log_without_a_journal_stays_so_until_it_is_given_one(void **state)
{
    static const uint64_t sizes[] = {STORE_JOURNAL_NONE, 0, STORE_DIR_JOURNAL_BYTES};
    struct fixture *b = *state;

    for (size_t i = 0; i < KV_ARRAY_COUNT(sizes); i++) {
        append(b, IDLE, 5);
        assert_true(i == 0 || store_dir_journals_remove(b->dir) == 0);
        assert_false(b->s->ops->log_is_old(b->s, IDLE, 1));
        b->s->ops->close(b->s);
        assert_int_equal(store_dir_open_journal(b->dir, sizes[i], &b->s), 0);
        entries_check(b, IDLE, 5 * (i + 1));
    }
    append(b, IDLE, 1);
    assert_true(journal_used(b) > 0);
}

/* The remains of a torn commit must never combine with a later start's sectors. */
static void each_start_has_a_new_run_id(void **state)
{
    struct fixture *b = *state;
    uint32_t runs[3];

    for (int i = 0; i < 3; i++) {
        assert_int_equal(fixture_reopen(b), 0);
        runs[i] = lmdb_store_of(b->s)->log.journal.run;
    }
    assert_true(runs[0] != runs[1] || runs[1] != runs[2]);
}

/* ---- damage ---- */

/* Reads what the index refers to, without the proof that older releases lack. */
static int unproven_read(struct fixture *b, group_id group, raft_index index)
{
    struct disklog *l = &lmdb_store_of(b->s)->log;
    struct log_place place;
    struct log_found found;
    struct log_state head;
    int rc;

    (void)log_index_get(&l->index, group, index, index + 1, &head, &place);
    rc = log_reader_entry(l, &l->loop, group, index, &place, &found);
    log_reader_end(&l->loop);
    return rc;
}

/* A truncating commit is damaged. The entries that it replaced must not reappear, from
 * the journal or from LMDB. */
static void entries_replaced_by_a_lost_commit_do_not_reappear(void **state)
{
    static const uint64_t places[] = {8, FRAME_HEAD_BYTES + 8};

    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(places); i++) {
        struct raft_meta old[5], new[5], found;
        struct fixture *b = *state;

        old[0] = (struct raft_meta){0};
        for (int k = 1; k < 5; k++) {
            entry_write(b, IDLE, &old[k - 1], 1, 10, &old[k]);
        }
        rounds(b, i % 2 == 0 ? 0 : 2);
        entry_write(b, IDLE, &old[2], 2, 10, &new[3]);
        log_damage_newest(b->s, places[i / 2]);
        entry_write(b, IDLE, &new[3], 2, 10, &new[4]);
        for (uint32_t round = 0; round < 3; round++) {
            assert_int_equal(fixture_reopen(b), 0);
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 4, &found), 0);
            assert_true(found.hash == new[4].hash);
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &found), KV_EDAMAGED);
            assert_int_equal(unproven_read(b, IDLE, 3), KV_EDAMAGED);
            rounds(b, round);
        }
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* A bit flip in an entry of the newest commit loses only that entry. */
static void a_damaged_entry_of_the_newest_commit_is_one_hole(void **state)
{
    static const uint32_t payloads[] = {10, 3000};

    for (size_t i = 0; i < KV_ARRAY_COUNT(payloads); i++) {
        struct fixture *b = *state;
        struct raft_meta last = {0}, found;
        struct log_state before, after;

        for (int k = 0; k < 3; k++) {
            entry_write(b, IDLE, &last, 1, payloads[i], &last);
        }
        assert_int_equal(b->s->ops->log_load(b->s, IDLE, &before), 0);
        log_damage_entry(b->s, IDLE, 3);
        for (int round = 0; round < 2; round++) {
            assert_int_equal(fixture_reopen(b), 0);
            assert_int_equal(b->s->ops->log_load(b->s, IDLE, &after), 0);
            assert_true(after.last.hash == before.last.hash);
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &found), KV_EDAMAGED);
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 2, &found), 0);
        }
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* Another group has entries before and after an unreadable commit. Their hash chain
 * proves that the commit replaced none of them. */
static void a_lost_commit_affects_no_other_group(void **state)
{
    for (uint64_t offset = 8; offset < FRAME_HEAD_BYTES + 10; offset += 29) {
        struct fixture *b = *state;
        struct raft_meta busy = {0}, idle = {0}, found;

        for (int i = 0; i < 4; i++) {
            entry_write(b, IDLE, &idle, 1, 10, &idle);
            entry_write(b, BUSY, &busy, 1, 10, &busy);
        }
        log_damage_newest(b->s, offset);
        for (int i = 0; i < 3; i++) {
            entry_write(b, IDLE, &idle, 1, 10, &idle);
        }
        entry_write(b, BUSY, &busy, 1, 10, &busy);
        for (int round = 0; round < 2; round++) {
            assert_int_equal(fixture_reopen(b), 0);
            for (raft_index i = 1; i <= idle.pos.index; i++) {
                assert_int_equal(b->s->ops->log_meta(b->s, IDLE, i, &found), 0);
            }
            assert_int_equal(b->s->ops->log_meta(b->s, BUSY, 4, &found), KV_EDAMAGED);
            assert_int_equal(b->s->ops->log_meta(b->s, BUSY, 5, &found), 0);
        }
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* Reads or writes `bytes` of the journal's file at `place`. */
static void journal_copy(struct fixture *b, uint64_t place, uint8_t *data, size_t bytes,
                         bool writes)
{
    int fd = lmdb_store_of(b->s)->log.journal.disk.fd;

    for (size_t i = 0; i < bytes; i += JOURNAL_SECTOR_BYTES) {
        off_t at = (off_t)((place + i) % STORE_DIR_JOURNAL_BYTES);

        assert_int_equal(writes ? pwrite(fd, data + i, JOURNAL_SECTOR_BYTES, at)
                                : pread(fd, data + i, JOURNAL_SECTOR_BYTES, at),
                         JOURNAL_SECTOR_BYTES);
    }
}

static uint64_t journal_end(struct fixture *b)
{
    return lmdb_store_of(b->s)->log.journal.end.place;
}

/* Each letter of a script is a commit: b and i append to BUSY and IDLE, and v votes in
 * IDLE. The disk loses those in uppercase, and a crash tears t. */
static void a_lost_write_is_a_hole_or_stops_the_node(void **state)
{
    static const struct {
        const char *script;
        int rc;
    } rows[] = {
        {"bBb", 0},           {"BBBBBb", 0},         {"bBbBBbt", 0},
        {"bVBib", 0},         {"bVb", KV_EDAMAGED},  {"iIb", KV_EDAMAGED},
        {"bBt", KV_EDAMAGED}, {"bBBt", KV_EDAMAGED},
    };

    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        struct log_write vote = {
            .group = IDLE, .store_hard = true, .term = 7, .vote = 3};
        struct fixture *b = *state;
        struct log_state busy, idle;
        struct raft_meta found;
        raft_index lost = 0;

        rounds(b, i % 2);
        for (const char *c = rows[i / 2].script; *c != 0; c++) {
            uint8_t old[JOURNAL_BLOCK_BYTES];
            uint64_t place = journal_end(b);

            journal_copy(b, place, old, sizeof old, false);
            if (tolower(*c) == 'v') {
                assert_int_equal(b->s->ops->log_write(b->s, &vote, 1), 0);
            } else {
                append(b, tolower(*c) == 'i' ? IDLE : BUSY, 1);
            }
            if (*c == 't') {
                journal_copy(b, place, old, sizeof old - JOURNAL_SECTOR_BYTES, true);
                break;
            }
            journal_copy(b, place, old, isupper(*c) ? sizeof old : 0, true);
            busy = head_of(b->s, BUSY);
            idle = head_of(b->s, IDLE);
            lost = *c == 'B' ? busy.last.pos.index : lost;
        }
        assert_int_equal(fixture_reopen(b), rows[i / 2].rc);
        if (rows[i / 2].rc == 0) {
            assert_true(head_of(b->s, BUSY).last.hash == busy.last.hash);
            assert_int_equal(head_of(b->s, IDLE).vote, idle.vote);
            assert_int_equal(b->s->ops->log_meta(b->s, BUSY, lost, &found),
                             KV_EDAMAGED);
        } else {
            store_dir_remove(b->dir);
            store_dir_make_fast(b->dir);
            assert_int_equal(store_dir_open(b->dir, &b->s), 0);
        }
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* Reads LMDB's two meta pages of the log. */
static void metas_get(struct fixture *b, uint8_t out[2 * LMDB_PAGE])
{
    assert_int_equal(pread(lmdb_store_of(b->s)->log.rows.env.fd, out, 2 * LMDB_PAGE, 0),
                     2 * LMDB_PAGE);
}

/* Gives the newer meta page its bytes from `before`. */
static void meta_write_lose(struct fixture *b, const uint8_t before[2 * LMDB_PAGE])
{
    struct lmdb_env *e = &lmdb_store_of(b->s)->log.rows.env;
    off_t at = (off_t)(atomic_load(&e->shared.txn_id) % 2 * LMDB_PAGE);

    assert_int_equal(pwrite(e->fd, before + at, LMDB_PAGE, at), LMDB_PAGE);
}

static void a_lost_direct_commit_does_not_revive_replaced_entries(void **state)
{
    struct fixture *b = *state;
    struct raft_meta none = {0}, first, old, new;
    uint8_t before[2 * LMDB_PAGE];
    bool has_more = true;

    entry_write(b, IDLE, &none, 1, 10, &first);
    entry_write(b, IDLE, &first, 1, 10, &old);
    while (has_more) {
        assert_int_equal(b->s->ops->log_flush(b->s, &has_more), 0);
    }
    metas_get(b, before);
    entry_write(b, IDLE, &first, 2, STORE_DIR_JOURNAL_BYTES / 2, &new);
    entry_write(b, IDLE, &new, 2, 10, &new);
    meta_write_lose(b, before);
    assert_int_equal(fixture_reopen(b), 0);
    assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 2, &old), KV_EDAMAGED);
    assert_int_equal(unproven_read(b, IDLE, 2), KV_EDAMAGED);
    assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &new), 0);
}

/* The start after a clean stop keeps the journal, or creates a missing one. */
static void a_lost_meta_page_does_not_revive_the_clean_mark(void **state)
{
    struct fixture *b = *state;
    uint8_t before[2 * LMDB_PAGE];

    for (raft_index i = 1; i <= 2; i++) {
        assert_int_equal(store_seal(b->s), 0);
        metas_get(b, before);
        assert_true(i == 1 || store_dir_journals_remove(b->dir) == 1);
        assert_int_equal(fixture_reopen(b), 0);
        append(b, IDLE, 1);
        meta_write_lose(b, before);
        assert_int_equal(fixture_reopen(b), 0);
        entries_check(b, IDLE, i);
    }
}

/* Stores entry `index` of `h` as a row, or no row if `h` is NULL. */
static void row_set(struct fixture *b, const struct history *h, raft_index index)
{
    uint8_t room[LOG_ROWS_KEY_BYTES];

    table_put(&lmdb_store_of(b->s)->log.rows.env, LMDB_BULK,
              log_rows_span(IDLE, index, 1, 1, room).begin,
              h != NULL ? h->records[index] : kv_bytes(NULL, 0));
}

/* Entries 1 to `last` read as in `h` or as damaged. Returns the last damaged one. */
static raft_index damaged_last(struct fixture *b, const struct history *h,
                               raft_index last)
{
    raft_index damaged = 0;

    for (raft_index i = 1; i <= last; i++) {
        struct kv_bytes *records;
        uint32_t count = 0;
        size_t bytes;
        int rc = b->s->ops->log_read(b->s, IDLE, i, last + 1, 1 << 20, &b->arena,
                                     &records, &count);

        assert_true(rc == 0 || rc == KV_EDAMAGED);
        assert_int_equal(disklog_check(&lmdb_store_of(b->s)->log, IDLE, i, &bytes), rc);
        for (uint32_t k = 0; k < count; k++) {
            assert_true(kv_bytes_equal(records[k], h->records[i + k]));
        }
        damaged = rc != 0 ? i : damaged;
    }
    return damaged;
}

/* A stale leaf has entries 4 to 6 of a deposed leader, and may lack the next ones. */
static void replaced_entries_in_a_stale_leaf_are_damaged_until_repaired(void **state)
{
    for (uint32_t variant = 0; variant < 4; variant++) {
        const raft_index stale_last = variant % 2 == 0 ? 6 : 8;
        struct fixture *b = *state;
        struct history old = {0}, new;

        history_make(&old, &b->arena, 1, 1, 6, 10);
        history_store(&old, b->s, IDLE, 1, 6);
        new = old;
        history_make(&new, &b->arena, 2, 4, 9, 10);
        history_make(&new, &b->arena, 3, 10, 12, 10);
        history_store(&new, b->s, IDLE, 4, 12);
        assert_int_equal(store_dir_flush(b->s), 0);
        assert_int_equal(damaged_last(b, &new, 12), 0);
        for (raft_index i = 4; i <= stale_last; i++) {
            row_set(b, i <= 6 ? &old : NULL, i);
        }
        assert_true(variant < 2 || fixture_reopen(b) == 0);
        for (raft_index i = stale_last; i >= 4; i--) {
            assert_int_equal(damaged_last(b, &new, 12), i);
            assert_int_equal(b->s->ops->log_repair(b->s, IDLE, i, new.records[i]), 0);
            assert_int_equal(store_dir_flush(b->s), 0);
        }
        assert_int_equal(damaged_last(b, &new, 12), 0);
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

enum {
    MANY = 40 /* So many entries that their directory fills a sector. */
};

/* Writes many entries in one commit, then another commit with the group's head. */
static void many_write(struct fixture *b, struct log_place places[MANY])
{
    struct raft_meta last = {0};
    struct kv_bytes records[MANY];
    struct log_write w = {
        .group = IDLE, .records = records, .records_count = MANY, .first_index = 1};
    struct log_state head;

    for (int i = 0; i < MANY; i++) {
        records[i] = model_record(&last, 1, 1, 100, 1, &last);
    }
    assert_int_equal(b->s->ops->log_write(b->s, &w, 1), 0);
    for (int i = 0; i < MANY; i++) {
        kv_mem_free((void *)(uintptr_t)records[i].data);
    }
    append(b, IDLE, 1);
    (void)log_index_get(&lmdb_store_of(b->s)->log.index, IDLE, 1, MANY + 1, &head,
                        places);
}

/* A bit flip spares the entries in other sectors, unless it hits the frame's directory
 * or the first sector's metadata. */
static void a_flipped_bit_affects_only_its_sector(void **state)
{
    static const uint64_t in_sector[] = {0, 250, 495, JOURNAL_BODY_BYTES, 504, 511};
    uint64_t last = 1;

    for (uint64_t i = 0; i / KV_ARRAY_COUNT(in_sector) <= last; i++) {
        uint64_t sector = i / KV_ARRAY_COUNT(in_sector);
        uint64_t at = in_sector[i % KV_ARRAY_COUNT(in_sector)];
        struct fixture *b = *state;
        struct log_place places[MANY];
        struct raft_meta found;
        bool is_listed;

        many_write(b, places);
        last = journal_sector_of(places[MANY - 1].offset);
        is_listed = sector > journal_sector_of(places[0].offset - 1) ||
                    (sector > 0 && at >= JOURNAL_BODY_BYTES);
        log_damage_place(b->s, places[0].commit + sector * JOURNAL_SECTOR_BYTES + at);
        assert_int_equal(fixture_reopen(b), 0);
        for (raft_index k = 1; is_listed && k <= MANY; k++) {
            const struct log_place *p = &places[k - 1];

            if (sector < journal_sector_of(p->offset) ||
                sector > journal_sector_of(p->offset + p->bytes - 1)) {
                assert_int_equal(b->s->ops->log_meta(b->s, IDLE, k, &found), 0);
            }
        }
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* An entry is damaged in the journal, optionally repaired, and then moved. */
static void moving_an_entry_preserves_damage_or_repair(void **state)
{
    for (int is_repaired = 0; is_repaired < 2; is_repaired++) {
        struct fixture *b = *state;
        struct raft_meta before, after;
        struct kv_bytes *records;
        struct arena arena;
        uint32_t count;

        arena_init(&arena, 4096, 0);
        append(b, IDLE, 5);
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &before), 0);
        assert_int_equal(
            b->s->ops->log_read(b->s, IDLE, 3, 4, 1, &arena, &records, &count), 0);
        log_damage_entry(b->s, IDLE, 3);
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &after), KV_EDAMAGED);
        if (is_repaired) {
            assert_int_equal(b->s->ops->log_repair(b->s, IDLE, 3, records[0]), 0);
        }
        for (uint32_t round = 0; round < 3; round++) {
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 3, &after),
                             is_repaired ? 0 : KV_EDAMAGED);
            assert_true(!is_repaired || after.hash == before.hash);
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, 5, &after), 0);
            rounds(b, round);
            assert_int_equal(fixture_reopen(b), 0);
        }
        arena_close(&arena);
        (void)fixture_teardown(state);
        (void)fixture_setup_lmdb(state);
    }
}

/* The repair of an entry in LMDB is written to the journal, among newer entries. */
static void an_old_entry_can_be_repaired(void **state)
{
    struct fixture *b = *state;
    struct kv_bytes *records;
    struct raft_meta found;
    struct arena arena;
    uint32_t count;

    arena_init(&arena, 4096, 0);
    append(b, IDLE, 5);
    assert_int_equal(b->s->ops->log_read(b->s, IDLE, 2, 3, 1, &arena, &records, &count),
                     0);
    rounds(b, 2);
    append(b, IDLE, 2);
    for (uint32_t round = 0; round < 3; round++) {
        assert_int_equal(b->s->ops->log_repair(b->s, IDLE, 2, records[0]), 0);
        for (raft_index i = 1; i <= 7; i++) {
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, i, &found), 0);
        }
        rounds(b, round);
        assert_int_equal(fixture_reopen(b), 0);
    }
    arena_close(&arena);
}

/* ---- reads concurrent with a sweep ---- */

struct mover {
    struct fixture *fixture;
    pthread_mutex_t lane; /* Sweeps and checkpoints: one at a time (storage/store.h). */
    atomic_bool stop;
    atomic_uint steps;
};

static void *sweep_on(void *ctx)
{
    struct mover *m = ctx;

    while (!atomic_load(&m->stop)) {
        bool more;

        pthread_mutex_lock(&m->lane);
        assert_int_equal(store_sweep_step(m->fixture->s, &more), 0);
        pthread_mutex_unlock(&m->lane);
        m->steps += more;
    }
    return NULL;
}

static void no_reader_misses_an_entry_that_moves(void **state)
{
    struct fixture *b = *state;
    struct mover m = {.fixture = b, .lane = PTHREAD_MUTEX_INITIALIZER};
    struct raft_meta before, after;
    pthread_t thread;

    assert_int_equal(pthread_create(&thread, NULL, sweep_on, &m), 0);
    /* On a busy machine, the other thread may not run for many rounds. */
    for (raft_index round = 1; round <= 60 || (m.steps <= 1 && round < 6000); round++) {
        append(b, IDLE, 1);
        assert_int_equal(b->s->ops->log_meta(b->s, IDLE, round, &before), 0);
        append(b, BUSY, ROUND / 4);
        pthread_mutex_lock(&m.lane);
        compact(b, BUSY);
        pthread_mutex_unlock(&m.lane);
        for (raft_index i = 1; i <= round; i++) {
            assert_int_equal(b->s->ops->log_meta(b->s, IDLE, i, &after), 0);
        }
        assert_true(after.hash == before.hash);
    }
    atomic_store(&m.stop, true);
    pthread_join(thread, NULL);
    assert_true(m.steps > 1);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        ON_LMDB(compacted_entries_use_no_space),
        ON_LMDB(an_idle_group_keeps_its_entries_and_its_vote),
        ON_LMDB(replaced_entries_do_not_reappear),
        ON_LMDB(a_long_commit_fits),
        ON_LMDB(a_commit_may_truncate_its_own_entries),
        ON_LMDB(the_journal_can_be_resized),
        ON_LMDB(a_flush_empties_the_journal_and_ages_no_entry),
        ON_LMDB(a_flush_waits_for_a_commit_that_is_not_indexed),
        ON_LMDB(only_a_clean_stop_makes_the_journal_dispensable),
        ON_LMDB(a_log_without_a_journal_stays_so_until_it_is_given_one),
        ON_LMDB(each_start_has_a_new_run_id),
        ON_LMDB(entries_replaced_by_a_lost_commit_do_not_reappear),
        ON_LMDB(a_damaged_entry_of_the_newest_commit_is_one_hole),
        ON_LMDB(a_lost_commit_affects_no_other_group),
        ON_LMDB(a_lost_direct_commit_does_not_revive_replaced_entries),
        ON_LMDB(a_lost_meta_page_does_not_revive_the_clean_mark),
        ON_LMDB(a_lost_write_is_a_hole_or_stops_the_node),
        ON_LMDB(replaced_entries_in_a_stale_leaf_are_damaged_until_repaired),
        ON_LMDB(a_flipped_bit_affects_only_its_sector),
        ON_LMDB(moving_an_entry_preserves_damage_or_repair),
        ON_LMDB(an_old_entry_can_be_repaired),
        ON_LMDB(sizes_are_known_in_lmdb_and_in_the_journal),
        ON_LMDB(no_reader_misses_an_entry_that_moves),
    };
    int failed = 0;

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    /* Default, then 1. */
    for (uint32_t steps = 0; steps <= 1 && failed == 0; steps++) {
        step_size_set(steps);
        failed = cmocka_run_group_tests_name("storage/disklog", tests, NULL, NULL);
    }
    return failed;
}
