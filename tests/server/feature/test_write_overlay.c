/* tests/server/feature/test_write_overlay.c - the overlay of unapplied rows, and
 * allocation failures in the overlay, leases, log tail and watch history. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <string.h>

#include "common/base/err.h"
#include "common/base/prng.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "server/apply/history.h"
#include "server/feature/write_overlay.h"
#include "server/lock/lease.h"
#include "server/group/log_tail.h"
#include "server/group/pending.h"
#include "tests/lib/fault_malloc.h"

enum {
    ROWS = 8, /* Four keys of two kinds. */
};

static volatile int refused_in; /* 1: the next time; 0: never. */

static bool malloc_fails(void)
{
    return refused_in > 0 && --refused_in == 0;
}

/* Returns whether an allocation failed since refused_in was set, and disarms it. */
static bool was_refused(void)
{
    bool was = refused_in == 0;

    refused_in = 0;
    return was;
}

/* ---- overlay ---- */

static struct eval_key row_of(uint32_t i, const char *value)
{
    return (struct eval_key){.named = {.kind = i % 2 == 0 ? ROW_KV : ROW_BLOOM,
                                       .name = kv_bytes("abcd", 1 + i / 2)},
                             .row = {.value = kv_bytes_str(value), .until_ms = 70 + i},
                             .exists = value[0] != '\0'};
}

static const struct write_overlay_row *find(const struct write_overlay *a, uint32_t i)
{
    struct eval_key k = row_of(i, "");

    return name_table_find(&a->rows, k.named.kind, k.named.name);
}

struct model {
    raft_index index[ROWS]; /* 0: it is not there. */
    char value[ROWS][16];
};

static void expect_like(const struct write_overlay *a, const struct model *m)
{
    const struct write_overlay_row *older = NULL;
    size_t bytes = 0, count = 0;

    for (uint32_t i = 0; i < ROWS; i++) {
        const struct write_overlay_row *r = find(a, i);

        assert_int_equal(r == NULL ? 0 : r->index, m->index[i]);
        if (r != NULL) {
            assert_true(kv_bytes_equal(r->row.value, kv_bytes_str(m->value[i])));
            assert_int_equal(r->exists, m->value[i][0] != '\0');
            assert_int_equal(r->row.until_ms, 70 + i);
            bytes += sizeof *r + r->named.name.len + r->row.value.len;
            count++;
        }
    }
    assert_int_equal(a->bytes, bytes);
    for (struct dlist_link *l = a->by_index.first; l != NULL; l = l->next, count--) {
        const struct write_overlay_row *r =
            DLIST_ITEM(l, struct write_overlay_row, link);

        assert_ptr_equal(DLIST_ITEM(l->prev, struct write_overlay_row, link), older);
        assert_true(older == NULL || older->index <= r->index);
        older = r;
    }
    assert_ptr_equal(DLIST_ITEM(a->by_index.last, struct write_overlay_row, link),
                     older);
    assert_int_equal(count, 0);
}

static void each_row_is_as_its_newest_entry_has_it_until_that_is_applied(void **state)
{
    struct write_overlay a = {0};
    struct model m = {0};
    struct prng p;

    (void)state;
    prng_init(&p, 5);
    for (raft_index index = 10; index < 2000; index++) {
        raft_index applied = index - prng_below(&p, 10);
        struct eval_key keys[ROWS], *changed = NULL;
        char values[ROWS][16] = {0};

        for (uint32_t i = 0; i < ROWS; i++) {
            if (prng_below(&p, 4) == 0) {
                memset(values[i], 'a' + (int)(index % 26), prng_below(&p, 16));
                memcpy(m.value[i], values[i], sizeof values[i]);
                m.index[i] = index;
                keys[i] = row_of(i, values[i]);
                keys[i].next_changed = changed;
                changed = &keys[i];
            }
        }
        assert_int_equal(write_overlay_put(&a, changed, index), 0);
        memset(values, '?', sizeof values);
        expect_like(&a, &m);
        write_overlay_drop(&a, applied);
        for (uint32_t i = 0; i < ROWS; i++) {
            m.index[i] = m.index[i] <= applied ? 0 : m.index[i];
        }
        expect_like(&a, &m);
    }
    write_overlay_close(&a);
    expect_like(&a, &(struct model){0});
}

static void two_rows_can_swap_values_in_one_entry(void **state)
{
    struct eval_key keys[] = {row_of(0, "one"), row_of(2, "other")};
    struct write_overlay a = {0};

    (void)state;
    keys[0].next_changed = &keys[1];
    assert_int_equal(write_overlay_put(&a, keys, 5), 0);
    keys[0].row.value = find(&a, 2)->row.value;
    keys[1].row.value = find(&a, 0)->row.value;
    assert_int_equal(write_overlay_put(&a, keys, 6), 0);
    expect_like(&a, &(struct model){{6, 0, 6}, {"other", "", "one"}});
    keys[0] = row_of(0, "new");
    keys[1] = row_of(2, "newer");
    keys[0].next_changed = &keys[1];
    refused_in = 1;
    assert_int_equal(write_overlay_put(&a, keys, 7), KV_ENOMEM);
    expect_like(&a, &(struct model){{6, 0, 6}, {"other", "", "one"}});
    refused_in = 2;
    assert_int_equal(write_overlay_put(&a, keys, 7), KV_ENOMEM);
    expect_like(&a, &(struct model){{7, 0, 6}, {"new", "", "one"}});
    write_overlay_close(&a);
}

/* ---- leases ---- */

static void a_lease_is_added_whole_or_not_at_all(void **state)
{
    struct lease_ask ask = {kv_bytes_str("lock"), kv_bytes_str("me"), .since_ms = 11,
                            .ttl_ms = 12, .slot = 13};
    struct leases t = {0};

    (void)state;
    for (uint32_t id = 1; id <= 300; id++) {
        struct lease *l = NULL;

        ask.id = id;
        ask.deadline_ms = 1000 - id;
        ask.is_holder = id % 2 == 0;
        for (int attempt = 0; l == NULL; attempt++) {
            assert_int_equal(t.count, id - 1);
            assert_null(leases_find(&t, ask.name, id));
            refused_in = attempt < 2 ? attempt + 1 : attempt;
            l = leases_add(&t, &ask);
            assert_int_equal(was_refused(), l == NULL);
            leases_check(&t);
        }
        assert_ptr_equal(leases_first(&t), l);
        assert_ptr_equal(leases_find(&t, ask.name, id), l);
        assert_true(l->since_ms == 11 && l->ttl_ms == 12 && l->slot == 13);
        assert_true(l->is_holder == ask.is_holder &&
                    kv_bytes_equal(l->owner, ask.owner));
        assert_true(t.count <= t.cells_count && t.count <= t.heap_cap);
        assert_true(t.cells_count <= 2 * id + 64 && t.heap_cap <= 2 * id + 64);
    }
    for (uint32_t id = 300; id > 100; id--) {
        assert_int_equal(leases_first(&t)->id, id);
        leases_remove(&t, leases_first(&t));
        leases_check(&t);
    }
    leases_clear(&t);
    assert_null(leases_find(&t, ask.name, 1));
}

static void followers_share_an_id_and_texts_go_with_their_lease(void **state)
{
    const struct lease_ask ask = {kv_bytes_str("l"), kv_bytes_str("o"),
                                  .id = LEASE_FOLLOWER};
    size_t held = kv_mem_held().objects;
    struct leases t = {0};
    struct lease *l[3];

    (void)state;
    for (int i = 0; i < 3; i++) {
        l[i] = leases_add(&t, &ask);
        assert_non_null(l[i]);
        assert_true(lease_text_set(&l[i]->under, kv_bytes_str("under")));
        assert_true(lease_text_set(&l[i]->deadlock, kv_bytes_str("why")));
    }
    assert_true(lease_text_set(&l[0]->under, kv_bytes(l[0]->under.data + 4, 1)));
    assert_true(kv_bytes_equal(l[0]->under, kv_bytes_str("r")));
    refused_in = 1;
    assert_false(lease_text_set(&l[0]->under, ask.name));
    assert_int_equal(l[0]->under.len, 0);
    assert_true(lease_text_set(&l[0]->deadlock, kv_bytes(NULL, 0)));
    assert_null(l[0]->deadlock.data);
    leases_remove(&t, l[1]);
    leases_check(&t);
    leases_remove(&t, l[0]);
    assert_ptr_equal(leases_find(&t, ask.name, LEASE_FOLLOWER), l[2]);
    leases_clear(&t);
    assert_int_equal(kv_mem_held().objects, held);
}

/* ---- records ---- */

/* A record of so many bytes, at the second try or later if it needs memory. */
static void append(struct log_tail *t, size_t bytes)
{
    static const uint8_t zeros[2 * TAIL_CHUNK_BYTES];
    const struct raft_entry e = {.pos = {t->end, 1},
                                 .type = RAFT_ENTRY_COMMAND,
                                 .payload =
                                     kv_bytes(zeros, bytes - raft_record_bytes(0))};
    struct kv_bytes record;
    int rc = KV_ENOMEM;

    for (int attempt = 1; rc != 0; attempt++) {
        assert_int_equal(t->end, e.pos.index);
        refused_in = attempt;
        rc = log_tail_append(t, &e, &record);
        assert_int_equal(rc, was_refused() ? KV_ENOMEM : 0);
        log_tail_check(t);
    }
    assert_int_equal(record.len, bytes);
    assert_ptr_equal(log_tail_get(t, e.pos.index).data, record.data);
}

static void a_tail_fills_its_chunks_and_keeps_one_for_what_comes(void **state)
{
    const size_t chunk = TAIL_CHUNK_BYTES;
    struct log_tail t;

    (void)state;
    log_tail_init(&t, 1);
    append(&t, 2 * chunk);
    for (size_t i = 0; i < 3 * chunk / 256; i++) {
        append(&t, 256);
        assert_int_equal(t.chunks_bytes, (3 + i * 256 / chunk) * chunk);
    }
    log_tail_handed_out(&t, 1);
    log_tail_written(&t, 1);
    log_tail_drop(&t, 2); /* A large chunk is not kept for reuse. */
    assert_int_equal(t.chunks_bytes, 3 * chunk);
    log_tail_drop(&t, t.end - 1);
    assert_int_equal(t.chunks_bytes, 2 * chunk);
    log_tail_cut(&t, t.begin);
    assert_int_equal(t.chunks_bytes, chunk);
    append(&t, 2 * chunk);
    append(&t, chunk);
    assert_int_equal(t.chunks_bytes, 3 * chunk);
    log_tail_handed_out(&t, 2);
    log_tail_written(&t, 2);
    log_tail_reset(&t, 900);
    assert_true(t.chunks_bytes == chunk && t.bytes == 0);
    log_tail_close(&t);
    assert_true(t.chunks_bytes == 0 && t.begin == 900 && t.end == 900);
}

static void entries_that_cannot_be_noted_count_for_every_key(void **state)
{
    const struct command c = {.kind = COMMAND_KV_DEL, .key = kv_bytes_str("a")};
    const struct kv_bytes other = kv_bytes_str("b");
    raft_index unknown = 0;
    struct pending p;

    (void)state;
    step_size_set(UINT32_MAX); /* The test expects the usual sizes. */
    pending_init(&p);
    for (raft_index i = 1; i < 200; i++) {
        const struct raft_entry e = {.pos = {i, 1}, .type = RAFT_ENTRY_COMMAND};

        refused_in = i == 2 ? 100 : 1;
        pending_put(&p, &e, &c, 0);
        unknown = was_refused() ? i : unknown;
        assert_int_equal(pending_find(&p, other, 0, i), unknown);
        assert_int_equal(pending_find(&p, c.key, 0, i), i);
        assert_true(pending_has_other(&p, c.key, i - 1, i));
        assert_false(pending_has_other(&p, other, unknown, i));
    }
    assert_true(unknown > 2);
    for (raft_index i = 200; i < 1000; i++) { /* Applied entries take no memory. */
        const struct raft_entry e = {.pos = {i, 1}, .type = RAFT_ENTRY_COMMAND};

        refused_in = 1;
        pending_put(&p, &e, &c, i - 10);
        assert_false(was_refused());
    }
    pending_close(&p);
    assert_int_equal(pending_find(&p, other, 998, 999), 999);
    step_size_set(0);
}

/* ---- history ---- */

static void a_history_that_misses_a_batch_begins_after_it(void **state)
{
    static const uint8_t zeros[70000];
    const struct row row = {.kind = ROW_KV,
                            .key = kv_bytes_str("k"),
                            .value = kv_bytes(zeros, sizeof zeros)};
    struct history_batch batch;
    struct history h;
    bool is_lost = true;
    uint64_t rev = 0;

    (void)state;
    history_init(&h, 1 << 20);
    for (int attempt = 1; is_lost; attempt++) {
        struct history_place place;
        int rc;

        history_begin(&h, ++rev, HISTORY_DEL);
        history_changing(&h, NULL, &row);
        assert_int_equal(history_commit(&h), 1);
        refused_in = attempt;
        history_begin(&h, ++rev, HISTORY_DEL);
        history_changing(&h, &row, &row);
        history_changing(&h, &row, &row);
        rc = history_commit(&h);
        is_lost = was_refused();
        assert_int_equal(rc, is_lost ? KV_ENOMEM : 1);
        assert_int_equal(history_floor(&h, false), is_lost ? rev : rev - 2);
        place = history_find(&h, history_floor(&h, false));
        assert_int_equal(history_next(&place, &batch), !is_lost);
        assert_true(!is_lost || (h.taken_bytes == 0 && h.batch.cap < sizeof zeros));
    }
    assert_true(rev > 6);
    history_close(&h);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_row_is_as_its_newest_entry_has_it_until_that_is_applied),
        cmocka_unit_test(two_rows_can_swap_values_in_one_entry),
        cmocka_unit_test(a_lease_is_added_whole_or_not_at_all),
        cmocka_unit_test(followers_share_an_id_and_texts_go_with_their_lease),
        cmocka_unit_test(a_tail_fills_its_chunks_and_keeps_one_for_what_comes),
        cmocka_unit_test(entries_that_cannot_be_noted_count_for_every_key),
        cmocka_unit_test(a_history_that_misses_a_batch_begins_after_it),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/ahead", tests, NULL, NULL);
}
