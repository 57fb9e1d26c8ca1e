/* tests/server/reshard/test_move_copy.c - which changes during a copy reach the
 * destination. */
#include "rpc/slot.h"
#include "server/apply/apply_parts.h"
#include "server/apply/apply_receipt.h"
#include "server/group/group_internal.h"
#include "server/reshard/move_copy.h"
#include "tests/lib/group_fixture.h"

/* Takes batches until the copy is complete. Returns how many rows they set and delete,
 * as "SET DELETED". */
static const char *rows_sent(struct move_copy *c)
{
    static char text[32];
    uint32_t counts[2] = {0};
    struct kv_bytes rest;
    struct move_row row;
    struct buf b;

    buf_init(&b, MOVE_STEP_BYTES_MAX);
    while (!move_copy_is_complete(c)) {
        assert_int_equal(move_copy_next(c, &b), 0);
    }
    for (rest = buf_bytes(&b); move_row_next(&rest, &row);) {
        counts[row.is_deleted]++;
    }
    buf_close(&b);
    (void)snprintf(text, sizeof text, "%u %u", counts[0], counts[1]);
    return text;
}

/* Returns complete sums, without their check. */
static struct move_sums *sums_of(struct group *g)
{
    struct move_sums *sums = move_sums_new(g);

    while (sums->next.kind != 0) {
        assert_int_equal(move_sums_prepare(sums), KV_EAGAIN);
    }
    group_wake(g); /* The flush frees the rows that were read. */
    return sums;
}

/* Writes and deletes a row while {go} moves, and checks what follows the deletion. */
static void assert_deletion_sends(struct group *g, uint8_t kind, struct kv_bytes key,
                                  const char *expected)
{
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};
    const uint8_t value[21] = {RECEIPT_VERSION_RUN};
    struct row row = {
        .kind = kind, .rev = 1, .key = key, .value = kv_bytes(value, sizeof value)};
    struct move_copy c = {0};
    struct move_sums *sums;
    bool existed;

    command_slot_set(slots, slot_of(kv_bytes_str("{go}")));
    sums = sums_of(g);
    move_copy_open(&c, sums, slots);
    assert_string_equal(rows_sent(&c), "0 0");
    assert_int_equal(state_put(g->st, &row), 0);
    assert_string_equal(rows_sent(&c), "1 0");
    assert_int_equal(state_del(g->st, kind, key, &existed), 0);
    assert_string_equal(rows_sent(&c), expected);
    move_copy_close(&c);
    move_sums_free(sums);
}

static void the_deletion_of_a_key_is_sent(void **state)
{
    assert_deletion_sends(fake_leader(*state)->group, ROW_KV, kv_bytes_str("{go}k"),
                          "0 1");
}

/* The destination may have a newer receipt of the same session. */
static void the_deletion_of_a_redis_receipt_is_not_sent(void **state)
{
    static const uint8_t key[] = {0xff, 0xff, RECEIPT_BATCH, 0, 0, 0, 0, 0, 0, 0, 1};

    assert_deletion_sends(fake_leader(*state)->group, ROW_RECEIPT,
                          kv_bytes(key, sizeof key), "0 0");
}

/* A change that the copy does not see stands for a checkpoint's lost write. */
static void a_dirty_row_must_be_as_its_change_left_it(void **state)
{
    struct group *g = fake_leader(*state)->group;
    uint8_t slots[COMMAND_SLOTS_BYTES] = {0};

    command_slot_set(slots, slot_of(kv_bytes_str("{go}")));
    for (int flaw = 0; flaw < 3; flaw++) {
        struct row row = {.kind = ROW_KV, .rev = 2, .key = kv_bytes_str("{go}k")};
        struct ttl ttl = {.rev = 2, .until_ms = KV_LONG_TTL_MS_MAX};
        struct move_copy c = {0};
        struct move_sums *sums;
        struct buf b;
        bool existed;

        sums = sums_of(g);
        move_copy_open(&c, sums, slots);
        (void)rows_sent(&c);
        assert_int_equal(apply_key_put(&g->apply, &row, &ttl), 0);
        state_track(g->st, NULL, NULL);
        if (flaw == 0) {
            row.rev = 1;
            assert_int_equal(state_put(g->st, &row), 0);
        } else {
            assert_int_equal(
                state_del(g->st, flaw == 1 ? ROW_TTL : ROW_KV, row.key, &existed), 0);
        }
        buf_init(&b, MOVE_STEP_BYTES_MAX);
        assert_int_equal(move_copy_next(&c, &b), KV_EDAMAGED);
        buf_close(&b);
        move_copy_close(&c);
        move_sums_free(sums);
    }
}

GROUP_TESTS_MAIN("server/move_copy", GROUP_TEST(the_deletion_of_a_key_is_sent),
                 GROUP_TEST(a_dirty_row_must_be_as_its_change_left_it),
                 GROUP_TEST(the_deletion_of_a_redis_receipt_is_not_sent))
