/* tests/sim/test_shards.c - the record of slot ownership, and its invariants. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/sim/jumps.h"
#include "tests/sim/shards.h"

enum {
    MOVE = 7,
    KEPT = 0,  /* A slot that stays in group 1. */
    MOVED = 8, /* The slots 8 to 15 move to group 2. */
    RELEASED_REV = 20,
    ACQUIRED_INDEX = 5,
    ACQUIRED_REV = RELEASED_REV + MOVE_REV_GAP,
};

static void note(struct sim *s, uint32_t group, raft_index index, uint64_t rev,
                 uint8_t moved, const struct move_step *step)
{
    uint8_t slots[MAP_SLOTS_BYTES];

    memset(slots, group == 1 ? 0xff : 0, sizeof slots);
    slots[MOVED / 8] = moved;
    shards_note(s, group, index, rev, slots, step);
}

/* Group 1 owns all slots, and group 2 was added. */
static struct sim *begin(void)
{
    struct sim *s = kv_mem_zalloc(sizeof *s);

    assert_non_null(s);
    s->swarm.groups = 1;
    s->last_group = 2;
    shards_open(s);
    note(s, 1, 2, 2, 0xff, NULL);
    note(s, 2, 2, 2, 0, NULL);
    return s;
}

static void release(struct sim *s)
{
    note(s, 1, RELEASED_REV, RELEASED_REV, 0,
         &(struct move_step){.verb = MOVE_RELEASE, .move = MOVE, .peer = 2});
}

static void acquire(struct sim *s, uint64_t rev, uint8_t moved)
{
    note(s, 2, ACQUIRED_INDEX, rev, moved,
         &(struct move_step){.verb = MOVE_ACQUIRE, .move = MOVE, .peer = 1});
}

static void end(struct sim *s, enum judge_number violated)
{
    assert_int_equal(s->judge.violated, violated);
    shards_close(s);
    kv_mem_free(s);
}

static void follows_slots_across_the_revision_gap(void **state)
{
    struct sim *s = begin();
    uint64_t revs[SIM_GROUPS_MAX] = {[1] = 30, [2] = ACQUIRED_REV - 1};

    (void)state;
    release(s);
    acquire(s, ACQUIRED_REV, 0xff);
    assert_true(shards_owned(s, 1, RELEASED_REV - 1, MOVED));
    assert_false(shards_owned(s, 1, RELEASED_REV, MOVED));
    assert_false(shards_owned(s, 2, ACQUIRED_REV - 1, MOVED));
    assert_true(shards_owned(s, 2, ACQUIRED_REV, MOVED));
    assert_int_equal(shards_rev(s, 2, ACQUIRED_INDEX + 1), ACQUIRED_REV + 1);
    assert_int_equal(shards_index(s, 2, ACQUIRED_REV), ACQUIRED_INDEX);
    assert_int_equal(shards_index(s, 2, ACQUIRED_REV - 1), ACQUIRED_INDEX - 1);
    assert_int_equal(shards_reached(s, revs, MOVED), RELEASED_REV - 1);
    revs[2]++;
    assert_int_equal(shards_reached(s, revs, MOVED), ACQUIRED_REV);
    assert_int_equal(shards_reached(s, revs, KEPT), 30);
    end(s, JUDGE_NOTHING);
}

static void detects_wrong_changes_of_ownership(void **state)
{
    struct sim *s = begin();

    (void)state;
    acquire(s, ACQUIRED_REV, 0xff); /* Without RELEASE. */
    end(s, JUDGE_OWNERS);

    s = begin();
    note(s, 1, RELEASED_REV, RELEASED_REV, 0, NULL); /* By another kind of entry. */
    end(s, JUDGE_OWNERS);

    s = begin();
    release(s);
    acquire(s, ACQUIRED_REV, 0x0f); /* Half of the slots. */
    end(s, JUDGE_OWNERS);

    s = begin();
    release(s);
    acquire(s, RELEASED_REV, 0xff);
    end(s, JUDGE_NUMBERS);
}

/* Checks a reply from the groups whose revision in `revs` is not 0. */
static void answer(const uint64_t revs[2], enum rpc_method method,
                   enum judge_number violated)
{
    struct sim *s = begin();
    struct sim_client *c = &s->clients[0];
    struct rpc_at ats[2];
    uint32_t count = 0;
    struct rpc_reply r;
    struct buf b;

    release(s);
    acquire(s, ACQUIRED_REV, 0xff);
    for (uint32_t i = 0; i < 2; i++) {
        ats[count] = (struct rpc_at){.group = i + 1, .rev = revs[i]};
        count += revs[i] != 0;
    }
    buf_init(&b, 4096);
    rpc_reply_count(&b, 1, &(struct rpc_count_result){.ats = ats, .ats_count = count});
    assert_int_equal(rpc_decoder_init(&c->decoder), 0);
    assert_int_equal(rpc_reply_decode(&c->decoder, buf_bytes(&b), RPC_KV_COUNT, &r), 0);
    c->method = method;
    c->slot = method == RPC_KV_GET ? MOVED : SIM_SLOT_ALL;
    shards_answered(s, c, &r);
    rpc_decoder_close(&c->decoder);
    buf_close(&b);
    end(s, violated);
}

static void detects_replies_from_the_wrong_owners(void **state)
{
    (void)state;
    answer((uint64_t[]){RELEASED_REV, ACQUIRED_REV}, RPC_KV_COUNT, JUDGE_NOTHING);
    answer((uint64_t[]){RELEASED_REV - 1, ACQUIRED_REV}, RPC_KV_COUNT, JUDGE_COVER);
    answer((uint64_t[]){RELEASED_REV, 3}, RPC_KV_COUNT, JUDGE_COVER);
    answer((uint64_t[]){0, ACQUIRED_REV}, RPC_KV_GET, JUDGE_NOTHING);
    answer((uint64_t[]){RELEASED_REV, 0}, RPC_KV_GET, JUDGE_HIDDEN);
    answer((uint64_t[]){0, 3}, RPC_KV_GET, JUDGE_HIDDEN);
}

static void a_jump_leaves_a_gap_in_its_group(void **state)
{
    struct sim *s = kv_mem_zalloc(sizeof *s);

    (void)state;
    assert_non_null(s);
    s->counts.majorities_copied = 1;
    jumps_note(s, 1, 10, 1000);
    jumps_note(s, 1, 20, 5000);
    jumps_note(s, 1, 10, 1000); /* Another replica applies the first. */
    assert_int_equal(shards_rev(s, 1, 9), 9);
    assert_int_equal(shards_rev(s, 1, 19), 1009);
    assert_int_equal(shards_rev(s, 1, 21), 5001);
    assert_int_equal(shards_rev(s, 2, 21), 21);
    assert_int_equal(shards_index(s, 1, 999), 9);
    assert_int_equal(shards_index(s, 1, 4999), 19);
    assert_int_equal(shards_index(s, 1, 5001), 21);
    assert_false(sim_failed(s));
    jumps_note(s, 1, 30, 5005);
    assert_int_equal(s->judge.violated, JUDGE_NUMBERS);
    kv_mem_free(s->jumps);
    kv_mem_free(s);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_jump_leaves_a_gap_in_its_group),
        cmocka_unit_test(follows_slots_across_the_revision_gap),
        cmocka_unit_test(detects_wrong_changes_of_ownership),
        cmocka_unit_test(detects_replies_from_the_wrong_owners),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("sim/shards", tests, NULL, NULL);
}
