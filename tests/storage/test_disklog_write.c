/* tests/storage/test_disklog_write.c - boundary cases of log writes, including writes
 * over damaged entries, and reading them back. */
#include "tests/lib/store_fixture.h"

#include "storage/frame.h"

enum {
    GROUP = 1,
    WRITES_MAX = 3,
    RECORD_BYTES = RAFT_RECORD_HEAD_BYTES + 10,
};

static bool meta_is(const struct raft_meta *a, const struct raft_meta *b)
{
    return a->pos.index == b->pos.index && a->pos.term == b->pos.term &&
           a->hash == b->hash && a->time_ms == b->time_ms && a->type == b->type &&
           a->payload_bytes == b->payload_bytes;
}

/* ---- random commits ---- */

/* The store and its expected contents, now and after the planned commit. */
struct pair {
    struct fixture disk;
    struct prng prng;
    struct history stored[2], planned[2];
    struct log_state stored_heads[2], heads[2];
    struct raft_base bases[WRITES_MAX];
};

/* Draws an index at or next to either end of the log. */
static raft_index edge_draw(struct pair *p, const struct log_state *h)
{
    const raft_index ends[] = {h->base.pos.index, h->commit_hint, h->last.pos.index,
                               h->last.pos.index};
    raft_index at = ends[prng_below(&p->prng, 4)] + prng_below(&p->prng, 3);

    return KV_MAX(at, (raft_index)2) - 1;
}

/* Draws a base that matches an entry, or differs from it in term or hash. */
static struct raft_base base_draw(struct pair *p, group_id g)
{
    raft_index at = edge_draw(p, &p->heads[g]);
    struct raft_base base = history_base(&p->planned[g], at);
    uint64_t flaw = prng_below(&p->prng, 8);

    base.pos = (struct raft_pos){.index = at, .term = base.pos.term + (flaw == 0)};
    base.hash += flaw == 1;
    return base;
}

/* Plans a new base, and returns the expected result. */
static int base_plan(struct pair *p, group_id g, const struct raft_base *to,
                     bool is_reset)
{
    struct raft_meta *there = &p->planned[g].metas[to->pos.index];
    struct log_state *h = &p->heads[g];
    bool is_there = to->pos.index <= h->last.pos.index && there->hash == to->hash &&
                    there->pos.term == to->pos.term;

    if (!is_there && !is_reset) {
        return KV_EINVAL;
    }
    if (!is_there) {
        *there = (struct raft_meta){
            .pos = to->pos, .hash = to->hash, .time_ms = to->time_ms};
        h->last = *there;
        h->commit_hint = 0;
    }
    if (to->pos.index == h->last.pos.index) {
        h->last = (struct raft_meta){
            .pos = to->pos, .hash = to->hash, .time_ms = to->time_ms};
    }
    h->base = *to;
    h->commit_hint = KV_MAX(h->commit_hint, to->pos.index);
    return 0;
}

static int entries_plan(struct pair *p, struct log_write *w)
{
    struct kv_bytes *records = arena_alloc(&p->disk.arena, 3 * sizeof *records);
    struct history *history = &p->planned[w->group];
    struct log_state *h = &p->heads[w->group];
    raft_index first = edge_draw(p, h) + prng_below(&p->prng, 2);
    raft_index last = first + prng_below(&p->prng, 3);
    int rc = first <= h->base.pos.index || first > h->last.pos.index + 1 ? KV_EINVAL
             : first <= h->commit_hint                                   ? KV_ECORRUPT
                                                                         : 0;

    assert_non_null(records);
    history->metas[first - 1].pos.index = first - 1;
    history_make(history, &p->disk.arena, history->metas[first - 1].pos.term + 1, first,
                 last, 10);
    *w = history_write(history, w->group, first, last);
    w->records = memcpy(records, w->records, w->records_count * sizeof *records);
    h->last = history->metas[last];
    return rc;
}

/* Draws a write, and returns the expected result. */
static int write_plan(struct pair *p, size_t number, struct log_write *w)
{
    group_id g = (group_id)prng_below(&p->prng, 2);
    struct log_state *h = &p->heads[g];
    uint64_t what = prng_below(&p->prng, 8);
    struct raft_base *to = &p->bases[number];
    int rc = 0;

    *w = (struct log_write){.group = g};
    if (what < 2) {
        *to = base_draw(p, g);
        *(what == 0 ? &w->reset_to : &w->compact_to) = to;
        rc = to->pos.index > h->base.pos.index ? base_plan(p, g, to, what == 0) : 0;
    } else if (what < 6) {
        rc = entries_plan(p, w);
    }
    w->store_hard = prng_below(&p->prng, 3) == 0;
    w->term = h->term + prng_below(&p->prng, 4) - (h->term > 0);
    w->vote = (raft_id)prng_below(&p->prng, 4);
    w->commit_hint = prng_below(&p->prng, 6) == 0 ? edge_draw(p, h) : 0;
    rc = rc != 0                              ? rc
         : w->store_hard && w->term < h->term ? KV_ECORRUPT
         : w->commit_hint > h->last.pos.index ? KV_EINVAL
                                              : 0;
    h->term = w->store_hard ? w->term : h->term;
    h->vote = w->store_hard ? w->vote : h->vote;
    h->commit_hint = KV_MAX(h->commit_hint, w->commit_hint);
    return rc;
}

static void pair_compare(struct pair *p, group_id g)
{
    const struct log_state *want = &p->stored_heads[g];
    struct store *s = p->disk.s;
    struct log_state got = head_of(s, g);

    assert_true(got.term == want->term && got.vote == want->vote);
    assert_int_equal(got.commit_hint, want->commit_hint);
    assert_memory_equal(&got.base, &want->base, sizeof got.base);
    assert_true(meta_is(&got.last, &want->last));
    for (raft_index i = got.base.pos.index; i <= got.last.pos.index + 1; i++) {
        struct raft_meta meta;
        int rc = i == got.base.pos.index  ? KV_ECOMPACTED
                 : i > got.last.pos.index ? KV_ENOTFOUND
                                          : 0;

        assert_int_equal(s->ops->log_meta(s, g, i, &meta), rc);
        assert_true(rc != 0 || meta_is(&meta, &p->stored[g].metas[i]));
    }
}

static void a_commit_is_taken_or_refused_as_a_whole(void **state)
{
    struct pair *p = kv_mem_zalloc(sizeof *p);
    uint32_t taken = 0, refused = 0;

    (void)state;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        memset(p, 0, sizeof *p);
        prng_init(&p->prng, seed);
        fixture_open(&p->disk, false);
        while (KV_MAX(p->stored_heads[0].last.pos.index,
                      p->stored_heads[1].last.pos.index) <
               HISTORY_ENTRIES - 6 * WRITES_MAX) {
            size_t count = prng_between(&p->prng, 1, WRITES_MAX);
            struct log_write writes[WRITES_MAX];
            int rc = 0;

            memcpy(p->planned, p->stored, sizeof p->planned);
            memcpy(p->heads, p->stored_heads, sizeof p->heads);
            for (size_t i = 0; i < count; i++) {
                rc = write_plan(p, i, &writes[i]);
                count = rc != 0 ? i + 1 : count;
            }
            assert_int_equal(p->disk.s->ops->log_write(p->disk.s, writes, count), rc);
            if (rc == 0) {
                memcpy(p->stored, p->planned, sizeof p->stored);
                memcpy(p->stored_heads, p->heads, sizeof p->heads);
            }
            *(rc == 0 ? &taken : &refused) += 1;
            pair_compare(p, 0);
            pair_compare(p, 1);
        }
        fixture_close(&p->disk);
    }
    assert_true(taken > 300 && refused > 300);
    kv_mem_free(p);
}

/* ---- six entries, some of them damaged ---- */

struct six {
    struct fixture fixture;
    struct store *s;
    struct history ours, other; /* `other` differs from entry 2 on. */
};

static void six_open(struct six *x, const char *damaged)
{
    *x = (struct six){0};
    fixture_open(&x->fixture, false);
    x->s = x->fixture.s;
    history_make(&x->ours, &x->fixture.arena, 1, 1, 6, 10);
    x->other = x->ours;
    history_make(&x->other, &x->fixture.arena, 1, 2, 6, 11);
    history_store(&x->ours, x->s, GROUP, 1, 6);
    for (; *damaged != 0; damaged++) {
        log_damage_entry(x->s, GROUP, (raft_index)(*damaged - '0'));
    }
}

static void a_damaged_base_is_checked_by_its_successor(void **state)
{
    static const struct {
        const char *damaged;
        raft_index to;
        bool is_other;
        raft_index last; /* After a reset. */
    } rows[] = {
        {"", 3, false, 6},   {"", 3, true, 3},   {"3", 3, false, 6}, {"3", 3, true, 3},
        {"34", 3, false, 6}, {"34", 3, true, 6}, {"4", 3, true, 3},  {"6", 6, false, 6},
        {"6", 6, true, 6},   {"5", 5, false, 6}, {"5", 5, true, 5},
    };

    (void)state;
    for (size_t i = 0; i < 2 * KV_ARRAY_COUNT(rows); i++) {
        bool is_reset = i % 2 == 0, is_other = rows[i / 2].is_other;
        struct raft_base to;
        struct log_write w = {.group = GROUP};
        struct log_state head;
        struct six x;
        bool is_refused =
            !is_reset && is_other &&
            strchr(rows[i / 2].damaged, '0' + (int)rows[i / 2].to) == NULL;

        six_open(&x, rows[i / 2].damaged);
        to = history_base(is_other ? &x.other : &x.ours, rows[i / 2].to);
        *(is_reset ? &w.reset_to : &w.compact_to) = &to;
        assert_int_equal(x.s->ops->log_write(x.s, &w, 1), is_refused ? KV_EINVAL : 0);
        head = head_of(x.s, GROUP);
        assert_int_equal(head.base.hash, is_refused ? 0 : to.hash);
        assert_int_equal(head.commit_hint, head.base.pos.index);
        assert_int_equal(head.last.pos.index, is_reset ? rows[i / 2].last : 6);
        assert_int_equal(head.last.hash, head.last.pos.index == to.pos.index
                                             ? to.hash
                                             : x.ours.metas[6].hash);
        fixture_close(&x.fixture);
    }
}

static void a_repair_must_match_the_hash_chain(void **state)
{
    static const struct {
        const char *damaged;
        raft_index index;
        int rc;
    } rows[] = {
        {"1", 1, 0}, {"3", 3, 0}, {"6", 6, 0}, {"34", 4, 0}, {"34", 3, KV_EINVAL}};

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        raft_index at = rows[i].index;
        struct raft_meta meta;
        struct six x;

        six_open(&x, rows[i].damaged);
        assert_int_equal(
            x.s->ops->log_repair(x.s, GROUP, at, x.other.records[KV_MAX(at, 2u)]),
            KV_EINVAL);
        assert_int_equal(
            x.s->ops->log_repair(x.s, STORE_DIR_GROUPS, at, x.ours.records[at]),
            KV_EINVAL);
        assert_int_equal(x.s->ops->log_meta(x.s, GROUP, at, &meta), KV_EDAMAGED);
        assert_int_equal(x.s->ops->log_repair(x.s, GROUP, at, x.ours.records[at]),
                         rows[i].rc);
        assert_int_equal(x.s->ops->log_meta(x.s, GROUP, at, &meta),
                         rows[i].rc == 0 ? 0 : KV_EDAMAGED);
        fixture_close(&x.fixture);
    }
}

static void invalid_records_are_not_stored(void **state)
{
    struct six x;
    struct kv_bytes records[2];
    struct log_write w = {
        .group = GROUP, .records = records, .records_count = 2, .first_index = 5};

    (void)state;
    six_open(&x, "");
    records[0] = x.ours.records[5];
    records[1] = x.other.records[6]; /* Breaks the hash chain. */
    assert_int_equal(x.s->ops->log_write(x.s, &w, 1), KV_EINVAL);
    records[1] = kv_bytes(x.ours.records[6].data, RECORD_BYTES - 1);
    assert_int_equal(x.s->ops->log_write(x.s, &w, 1), KV_EINVAL);
    records[1] = x.ours.records[6];
    w.first_index = 4;
    assert_int_equal(x.s->ops->log_write(x.s, &w, 1), KV_EINVAL);
    w.first_index = 5;
    assert_int_equal(x.s->ops->log_write(x.s, &w, 1), 0);
    fixture_close(&x.fixture);
}

/* ---- reading ---- */

static void a_read_stops_before_damage(void **state)
{
    static const struct {
        const char *damaged;
        raft_index begin, end;
        size_t bytes_max;
        int count; /* Or the error. */
    } rows[] = {
        {"", 0, 3, 9999, KV_ECOMPACTED},
        {"", 1, 9, 9999, 6},
        {"", 2, 4, 9999, 2},
        {"", 6, 7, 9999, 1},
        {"", 7, 8, 9999, KV_ENOTFOUND},
        {"", 8, 9, 9999, KV_ENOTFOUND},
        {"", 1, 9, 0, 1},
        {"", 1, 9, 2 * RECORD_BYTES, 2},
        {"", 1, 9, 2 * RECORD_BYTES + 1, 3},
        {"3", 1, 9, 9999, 2},
        {"3", 3, 9, 9999, KV_EDAMAGED},
        {"3", 4, 9, 9999, 3},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct kv_bytes *records;
        uint32_t count = 0;
        struct six x;
        int rc;

        six_open(&x, rows[i].damaged);
        rc = x.s->ops->log_read(x.s, GROUP, rows[i].begin, rows[i].end,
                                rows[i].bytes_max, &x.fixture.arena, &records, &count);
        assert_int_equal(rc != 0 ? rc : (int)count, rows[i].count);
        for (uint32_t k = 0; k < count; k++) {
            assert_true(kv_bytes_equal(records[k], x.ours.records[rows[i].begin + k]));
        }
        fixture_close(&x.fixture);
    }
}

/* An intact entry of another history is stored in place of the right one. */
static void an_entry_out_of_its_chain_is_damage(void **state)
{
    (void)state;
    for (raft_index at = 3; at <= 6; at += 3) {
        struct log_write w;
        struct log_place places[2];
        struct kv_bytes *records;
        struct log_state head;
        struct raft_meta meta;
        struct log_index *ix;
        uint32_t count;
        struct six x;

        six_open(&x, "");
        ix = &lmdb_store_of(x.s)->log.index;
        x.other = x.ours; /* As the last entry, it even chains to its predecessor. */
        history_make(&x.other, &x.fixture.arena, 1, at == 6 ? 6 : 2, 6, 11);
        w = history_write(&x.other, GROUP + 1, 1, 6);
        assert_int_equal(x.s->ops->log_write(x.s, &w, 1), 0);
        (void)log_index_get(ix, GROUP + 1, at, at + 1, &head, places);
        log_index_repaired(ix, GROUP, at, places);
        assert_int_equal(x.s->ops->log_meta(x.s, GROUP, at, &meta), KV_EDAMAGED);
        assert_int_equal(x.s->ops->log_read(x.s, GROUP, 1, 7, 9999, &x.fixture.arena,
                                            &records, &count),
                         0);
        assert_int_equal(count, at - 1);
        log_damage_entry(x.s, GROUP, at - 1); /* Only the head reveals it. */
        assert_int_equal(x.s->ops->log_meta(x.s, GROUP, at, &meta),
                         at == 6 ? KV_EDAMAGED : 0);
        fixture_close(&x.fixture);
    }
}

/* ---- journal or direct commit ---- */

/* Builds a write of the next entry whose frame has `bytes` bytes. */
static struct log_write frame_of(struct six *x, size_t bytes)
{
    raft_index at = head_of(x->s, GROUP).last.pos.index + 1;

    history_make(&x->ours, &x->fixture.arena, 1, at, at,
                 (uint32_t)bytes - FRAME_HEAD_BYTES - FRAME_GROUP_BYTES -
                     FRAME_ITEM_BYTES - RAFT_RECORD_HEAD_BYTES);
    return history_write(&x->ours, GROUP, at, at);
}

static void a_commit_over_a_quarter_of_the_journal_is_direct(void **state)
{
    const size_t most =
        STORE_DIR_JOURNAL_BYTES / 4 / JOURNAL_SECTOR_BYTES * JOURNAL_BODY_BYTES -
        JOURNAL_HEAD_BYTES;
    struct log_write w[3] = {{.group = 3, .store_hard = true, .term = 4}};
    struct store_stats before, after;
    struct journal_position from, end;
    struct six x;

    (void)state;
    six_open(&x, "");
    x.s->ops->stats(x.s, &before);
    w[1] = frame_of(&x, most);
    assert_int_equal(x.s->ops->log_write(x.s, &w[1], 1), 0);
    assert_false(x.s->ops->log_is_old(x.s, GROUP, 7));
    w[1] = frame_of(&x, most + 1);
    assert_int_equal(x.s->ops->log_write(x.s, &w[1], 1), 0);
    assert_true(x.s->ops->log_is_old(x.s, GROUP, 8));
    journal_file_span(&lmdb_store_of(x.s)->log.journal, &from, &end);
    assert_memory_equal(&from, &end, sizeof from);
    /* For a group that changes twice, the second head is stored. */
    assert_int_equal(x.s->ops->log_write(x.s, w, 1), 0);
    w[0].term = 5;
    w[1] = frame_of(&x, most + 1);
    w[2] = (struct log_write){.group = 3, .store_hard = true, .term = 6};
    assert_int_equal(x.s->ops->log_write(x.s, w, 3), 0);
    x.s->ops->stats(x.s, &after);
    assert_int_equal(after.commits, before.commits + 4);
    history_make(&x.ours, &x.fixture.arena, 1, 10, 10, 10);
    history_store(&x.ours, x.s, GROUP, 10, 10);
    assert_int_equal(fixture_reopen(&x.fixture), 0);
    assert_int_equal(head_of(x.fixture.s, 3).term, 6);
    assert_int_equal(head_of(x.fixture.s, GROUP).last.hash, x.ours.metas[10].hash);
    fixture_close(&x.fixture);
}

/* Entries move only when the journal lacks space; a full log accepts only urgent
 * writes. */
static void journal_space_is_freed_on_demand(void **state)
{
    struct disklog *l;
    uint64_t room, quota;
    struct six x;

    (void)state;
    six_open(&x, "");
    l = &lmdb_store_of(x.s)->log;
    room = journal_file_available(&l->journal);
    quota = l->rows.env.quota_bytes;
    assert_int_equal(disklog_reserve(l, room - STORE_DIR_JOURNAL_BYTES / 8, false), 0);
    assert_int_equal(disklog_reserve(l, room, true), 0);
    assert_int_equal(journal_file_available(&l->journal), room);
    l->rows.env.quota_bytes = 0;
    assert_int_equal(disklog_reserve(l, room - STORE_DIR_JOURNAL_BYTES / 8 + 1, false),
                     KV_ENOSPACE);
    assert_int_equal(disklog_reserve(l, room + 1, true), 0);
    assert_int_equal(journal_file_available(&l->journal),
                     room + STORE_DIR_JOURNAL_BYTES / JOURNAL_PARTS);
    assert_int_equal(disklog_reserve(l, 1, false), KV_ENOSPACE);
    l->rows.env.quota_bytes = quota;
    assert_int_equal(disklog_reserve(l, 1, false), 0);
    assert_false(l->rows.env.shared.is_full);
    fixture_close(&x.fixture);
}

/* An entry more than half a journal back is old, and gives a sweep work. */
static void entries_over_half_a_journal_back_are_old_and_swept(void **state)
{
    const raft_index half = STORE_DIR_JOURNAL_BYTES / JOURNAL_BLOCK_BYTES / 2;
    struct journal_file *journal;
    struct six x;

    (void)state;
    six_open(&x, "");
    journal = &lmdb_store_of(x.s)->log.journal;
    history_make(&x.ours, &x.fixture.arena, 1, 7, HISTORY_ENTRIES, 10);
    for (raft_index i = 7; i <= half + 2; i++) {
        uint64_t room;
        bool more;

        history_store(&x.ours, x.s, GROUP, i, i);
        room = journal_file_available(journal);
        assert_int_equal(x.s->ops->log_is_old(x.s, GROUP, 3), i > half + 2);
        assert_int_equal(disklog_sweep(x.s, &more), 0);
        assert_int_equal(more, room < STORE_DIR_JOURNAL_BYTES / 2);
        assert_int_equal(more, journal_file_available(journal) > room);
        if (more) {
            break;
        }
    }
    fixture_close(&x.fixture);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_commit_is_taken_or_refused_as_a_whole),
        cmocka_unit_test(a_damaged_base_is_checked_by_its_successor),
        cmocka_unit_test(a_repair_must_match_the_hash_chain),
        cmocka_unit_test(invalid_records_are_not_stored),
        cmocka_unit_test(a_read_stops_before_damage),
        cmocka_unit_test(an_entry_out_of_its_chain_is_damage),
        cmocka_unit_test(a_commit_over_a_quarter_of_the_journal_is_direct),
        cmocka_unit_test(journal_space_is_freed_on_demand),
        cmocka_unit_test(entries_over_half_a_journal_back_are_old_and_swept),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("storage/disklog_write", tests, NULL, NULL);
}
