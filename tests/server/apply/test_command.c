/* tests/server/apply/test_command.c - payloads come back whole, or are refused. */
#include "tests/lib/txn_make.h"

#include <string.h>
#include <strings.h>

#include "common/base/err.h"
#include "common/base/hash.h"
#include "common/base/prng.h"
#include "server/admin/entry_text.h"
#include "server/apply/apply_receipt.h"
#include "server/apply/command.h"
#include "server/apply/txn_message.h"
#include "server/apply/effect.h"
#include "server/apply/move_step.h"
#include "tests/lib/machine.h"

static uint8_t slots[COMMAND_SLOTS_BYTES];

static const struct command *examples(size_t *out_count)
{
    static const uint8_t put[] = {EFFECT_PUT, ROW_KV, 1, 0, 'k', 9, 0, 0, 0,
                                  0,          0,      0, 0, 1,   0, 0, 0, 'v'};
    static const uint8_t del[] = {EFFECT_DEL, ROW_BLOOM, 1, 0, 'k'};
    static struct command c[24];

    c[0] = (struct command){.kind = COMMAND_KV_PUT, .slot = 77};
    c[0].key = kv_bytes_str("key");
    c[0].value = kv_bytes_str("value");
    c[1] = (struct command){.kind = COMMAND_KV_DEL, .slot = KV_SLOTS - 1};
    c[1].key = kv_bytes_str("k");
    c[2] = (struct command){.kind = COMMAND_KV_CAS, .slot = 1};
    c[2].key = kv_bytes_str("k");
    c[2].has_expected = true;
    c[2].expected = kv_bytes_str("old");
    c[3] = c[2];
    c[3].has_expected = false;
    c[3].expected = kv_bytes(NULL, 0);
    c[3].has_replacement = true; /* And an empty one: not the same as none. */
    c[4] = (struct command){.kind = COMMAND_KV_INCR, .slot = 5, .delta = INT64_MIN};
    c[4].key = kv_bytes_str("counter");
    c[5] = (struct command){.kind = COMMAND_MAP_SET, .epoch_replaced = 3, .epoch = 4};
    c[5].map = kv_bytes_str("map");
    c[6] = (struct command){.kind = COMMAND_OWN_SLOTS, .rev_offset = 9};
    command_slot_set(slots, 0);
    command_slot_set(slots, 9999);
    c[6].slots = kv_bytes(slots, sizeof slots);
    c[7] = c[0];
    c[7].session = (struct command_session){UINT64_MAX, 9, 9, 1234, false};
    c[8] = c[1];
    c[8].idem = (struct command_idem){kv_bytes_str("order-1"), 77, 60000, false};
    c[9] = c[4];
    c[9].fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 3};
    c[10] = c[2];
    c[10].session = (struct command_session){1, 2, 0, 0, false};
    c[10].fence = c[9].fence;
    c[11] = (struct command){.kind = COMMAND_LOCK_ACQUIRE, .slot = 3};
    c[11].key = kv_bytes_str("lock");
    c[11].owner = kv_bytes_str("me");
    c[11].value = kv_bytes_str("here");
    c[11].permits = KV_LOCK_PERMITS_MAX;
    c[11].ttl_ms = KV_LOCK_TTL_MS_MIN;
    c[11].may_wait = true;
    c[12] = (struct command){.kind = COMMAND_LOCK_EXPIRE, .slot = 4, .token = 17};
    c[12].key = kv_bytes_str("lock");
    c[13] = (struct command){.kind = COMMAND_LOCK_CANCEL, .give_back = true};
    c[13].key = kv_bytes_str("lock");
    c[13].owner = kv_bytes_str("me");
    c[14] = (struct command){.kind = COMMAND_RECEIPT_SWEEP, .rows_max = 256};
    c[14].key = kv_bytes_str("row");
    c[15] = (struct command){.kind = COMMAND_KV_DELRANGE, .rows_max = 7};
    c[15].begin = kv_bytes_str("a");
    c[15].end = kv_bytes_str("b");
    c[16] = (struct command){.kind = COMMAND_EXPIRE, .rows_max = 256};
    c[17] = c[0];
    c[17].ttl_ms = 1234;
    c[18] = c[9];
    c[18].fence.oldest = 2;
    c[19] = (struct command){.kind = COMMAND_FENCE_MARK, .token = 9};
    c[19].key = kv_bytes_str("lock");
    c[20] = c[19];
    c[20].fence.oldest = 9;
    c[21] = (struct command){.kind = COMMAND_RESCUE, .rev_least = UINT64_MAX};
    c[22] = (struct command){.kind = COMMAND_RUN, .slot = 6};
    c[22].effects = kv_bytes(put, sizeof put);
    c[23] = (struct command){.kind = COMMAND_RUN_FREES, .slot = 7};
    c[23].effects = kv_bytes(del, sizeof del);
    *out_count = KV_ARRAY_COUNT(c);
    return c;
}

static void assert_same(const struct command *a, const struct command *b)
{
    assert_int_equal(a->kind, b->kind);
    assert_int_equal(a->slot, b->slot);
    assert_int_equal(a->has_expected, b->has_expected);
    assert_int_equal(a->has_replacement, b->has_replacement);
    assert_true(kv_bytes_equal(a->key, b->key));
    assert_true(kv_bytes_equal(a->value, b->value));
    assert_true(kv_bytes_equal(a->begin, b->begin));
    assert_true(kv_bytes_equal(a->end, b->end));
    assert_true(kv_bytes_equal(a->expected, b->expected));
    assert_true(kv_bytes_equal(a->replacement, b->replacement));
    assert_true(a->delta == b->delta);
    assert_int_equal(a->rows_max, b->rows_max);
    assert_true(a->epoch == b->epoch && a->epoch_replaced == b->epoch_replaced);
    assert_true(kv_bytes_equal(a->map, b->map));
    assert_true(a->rev_offset == b->rev_offset);
    assert_true(a->rev_least == b->rev_least);
    assert_int_equal(a->may_wait, b->may_wait);
    assert_int_equal(a->give_back, b->give_back);
    assert_int_equal(a->permits, b->permits);
    assert_int_equal(a->ttl_ms, b->ttl_ms);
    assert_true(a->token == b->token);
    assert_true(kv_bytes_equal(a->owner, b->owner));
    assert_true(kv_bytes_equal(a->effects, b->effects));
    assert_true(kv_bytes_equal(a->slots, b->slots));
    assert_true(kv_bytes_equal(a->step, b->step));
    assert_true(a->other_hash == b->other_hash);
    assert_true(a->session.session == b->session.session &&
                a->session.seq == b->session.seq && a->session.ack == b->session.ack &&
                a->session.stamp_ms == b->session.stamp_ms);
    assert_true(kv_bytes_equal(a->idem.key, b->idem.key));
    assert_true(a->idem.stamp_ms == b->idem.stamp_ms);
    assert_int_equal(a->idem.ttl_ms, b->idem.ttl_ms);
    assert_true(kv_bytes_equal(a->fence.lock, b->fence.lock));
    assert_true(a->fence.token == b->fence.token);
    assert_true(a->fence.oldest == b->fence.oldest);
}

static void decodes_what_it_encodes(void **state)
{
    uint8_t out[4096];
    size_t count;
    const struct command *c = examples(&count);

    (void)state;
    for (size_t i = 0; i < count; i++) {
        struct command back;
        size_t len = command_bytes(&c[i]);

        assert_true(len <= sizeof out);
        command_encode(&c[i], out);
        assert_int_equal(command_decode(kv_bytes(out, len), &back), 0);
        assert_same(&c[i], &back);
    }
}

static void refuses_every_other_length(void **state)
{
    uint8_t out[4096];
    size_t count;
    const struct command *c = examples(&count);

    (void)state;
    for (size_t i = 0; i < count; i++) {
        struct command back;
        size_t len = command_bytes(&c[i]);

        memset(out, 0, sizeof out);
        command_encode(&c[i], out);
        for (size_t cut = 0; cut < len; cut++) {
            /* Nothing counts the effects of a run, and it may have none. */
            bool is_whole = c[i].effects.len > 0 && cut == len - c[i].effects.len;

            assert_int_equal(command_decode(kv_bytes(out, cut), &back),
                             is_whole ? 0 : KV_ECORRUPT);
        }
        assert_int_equal(command_decode(kv_bytes(out, len + 1), &back), KV_ECORRUPT);
    }
}

static void unknown_version_and_kind_are_told_apart_from_damage(void **state)
{
    uint8_t out[64];
    struct command c = {.kind = COMMAND_KV_DEL};
    struct command back;
    size_t len;

    (void)state;
    c.key = kv_bytes_str("k");
    len = command_bytes(&c);
    command_encode(&c, out);
    out[0] = COMMAND_VERSION_WIDE_MASK + 1;
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_EFORMAT);
    out[0] = COMMAND_VERSION;
    out[1] = 99;
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_EFORMAT);
    out[1] = COMMAND_KV_DEL;
    kv_put_u16le(out + 2, KV_SLOTS);
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
}

static void without_a_prefix_version_1_is_written(void **state)
{
    uint8_t out[4096];
    size_t count;
    const struct command *c = examples(&count);

    (void)state;
    for (size_t i = 0; i < count; i++) {
        bool prefixed = c[i].session.session != 0 || c[i].idem.key.len > 0 ||
                        c[i].fence.lock.len > 0 || c[i].fence.oldest > 0 ||
                        (c[i].kind == COMMAND_KV_PUT && c[i].ttl_ms > 0);

        command_encode(&c[i], out);
        assert_int_equal(out[0], prefixed ? COMMAND_VERSION_PREFIXED : COMMAND_VERSION);
    }
}

static void the_body_is_the_same_whatever_the_prefix_says(void **state)
{
    uint8_t plain[64];
    uint8_t prefixed[128];
    struct command c = {.kind = COMMAND_KV_INCR, .delta = 5};
    struct command back[2];
    size_t len;

    (void)state;
    c.key = kv_bytes_str("k");
    len = command_bytes(&c);
    command_encode(&c, plain);
    assert_int_equal(command_decode(kv_bytes(plain, len), &back[0]), 0);
    c.session = (struct command_session){1, 2, 1, 4, false};
    c.fence = (struct command_fence){.lock = kv_bytes_str("lock"), .token = 3};
    len = command_bytes(&c);
    command_encode(&c, prefixed);
    assert_int_equal(command_decode(kv_bytes(prefixed, len), &back[1]), 0);
    assert_true(back[0].body.len > 0);
    assert_true(kv_bytes_equal(back[0].body, back[1].body));
}

static void if_rev_goes_there_and_back(void **state)
{
    uint8_t out[128];
    struct command c = {.kind = COMMAND_KV_GETSET, .has_if_rev = true, .if_rev = 77};
    struct command back;

    (void)state;
    c.key = kv_bytes_str("k");
    c.value = kv_bytes_str("v");
    command_encode(&c, out);
    assert_int_equal(command_decode(kv_bytes(out, command_bytes(&c)), &back), 0);
    assert_true(back.has_if_rev && back.if_rev == 77);
    assert_true(kv_bytes_equal(back.value, c.value));
    out[1] = COMMAND_KV_INCR; /* Nothing that can have it. */
    assert_int_equal(command_decode(kv_bytes(out, command_bytes(&c)), &back),
                     KV_ECORRUPT);
}

/* Of a semaphore's tokens the oldest comes with a token, and is not newer. */
static void an_oldest_token_needs_its_token(void **state)
{
    uint8_t out[128];
    struct command c = {.kind = COMMAND_FENCE_MARK, .token = 8, .fence.oldest = 9};
    struct command back;
    size_t len;

    (void)state;
    c.key = kv_bytes_str("lock");
    len = command_bytes(&c);
    command_encode(&c, out);
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
    c.fence.oldest = 8;
    command_encode(&c, out);
    assert_int_equal(command_decode(kv_bytes(out, len), &back), 0);
    out[1] = COMMAND_LOCK_RELEASE; /* The same body, and no fence. */
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
}

static void outer_fences_without_a_fence_are_refused(void **state)
{
    uint8_t out[128];
    struct command c = {.kind = COMMAND_KV_DEL};
    struct command back;
    size_t len;

    (void)state;
    c.key = kv_bytes_str("k");
    c.session = (struct command_session){1, 2, 1, 4, false};
    len = command_bytes(&c);
    command_encode(&c, out);
    out[4] = 1 | 1 << 7;
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
}

static void only_ttls_above_32_bits_use_the_long_prefix(void **state)
{
    static const struct {
        uint64_t ttl_ms;
        uint8_t mask;
        int error;
    } rows[] = {{UINT32_MAX, 16, 0},
                {UINT64_C(1) << 32, 64, 0},
                {KV_LONG_TTL_MS_MAX, 64, 0},
                {KV_LONG_TTL_MS_MAX + 1, 64, KV_ECORRUPT}};
    struct command c = {.kind = COMMAND_KV_PUT, .key = kv_bytes_str("k")};
    uint8_t out[128];

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        struct command back = {0};

        c.ttl_ms = rows[i].ttl_ms;
        command_encode(&c, out);
        assert_int_equal(out[4], rows[i].mask);
        assert_int_equal(command_decode(kv_bytes(out, command_bytes(&c)), &back),
                         rows[i].error);
        assert_int_equal(back.ttl_ms, rows[i].error == 0 ? c.ttl_ms : 0);
    }
}

static void prefixes_that_no_encoder_writes_are_refused(void **state)
{
    uint8_t out[512];
    struct command c = {.kind = COMMAND_KV_DEL};
    struct command back;
    size_t len;

    (void)state;
    c.key = kv_bytes_str("k");
    c.session = (struct command_session){1, 2, 1, 4, false};
    len = command_bytes(&c);
    command_encode(&c, out);
    kv_put_u64le(out + 5, 0); /* No session. */
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
    kv_put_u64le(out + 5, 1);
    kv_put_u64le(out + 5 + 16, 3); /* Acknowledged before it was sent. */
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
    kv_put_u64le(out + 5 + 16, 2);
    assert_int_equal(command_decode(kv_bytes(out, len), &back), 0);
    out[1] = COMMAND_MAP_SET; /* A kind without a slot has none. */
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);

    c.session.session = 0;
    len = command_bytes(&c);
    command_encode(&c, out);
    memmove(out + 5, out + 4, len - 4);
    out[0] = COMMAND_VERSION_PREFIXED;
    out[4] = 0; /* An empty mask. */
    assert_int_equal(command_decode(kv_bytes(out, len + 1), &back), KV_ECORRUPT);
}

static void flags_that_a_cas_does_not_have_are_refused(void **state)
{
    uint8_t out[128];
    struct command c = {.kind = COMMAND_KV_CAS}; /* Of nothing for nothing. */
    struct command back;
    size_t len;

    (void)state;
    c.key = kv_bytes_str("k");
    len = command_bytes(&c);
    command_encode(&c, out);
    for (int flags = 0; flags < 256; flags++) {
        out[4] = (uint8_t)flags;
        assert_int_equal(command_decode(kv_bytes(out, len), &back),
                         flags <= 3 ? 0 : KV_ECORRUPT);
    }
}

static void a_session_and_an_idempotency_key_exclude_each_other(void **state)
{
    uint8_t out[128];
    struct command c = {.kind = COMMAND_KV_DEL};
    struct command back;
    size_t len;

    (void)state;
    c.key = kv_bytes_str("k");
    c.idem = (struct command_idem){kv_bytes_str("i"), 1, 1, false};
    len = command_bytes(&c);
    command_encode(&c, out);
    memmove(out + 5 + 32, out + 5, len - 5);
    memset(out + 5, 0, 32);
    out[5] = 1; /* The session. */
    out[4] = 3;
    assert_int_equal(command_decode(kv_bytes(out, len + 32), &back), KV_ECORRUPT);
    out[4] = 1;
    assert_int_equal(command_decode(kv_bytes(out, len + 32), &back), KV_ECORRUPT);
}

static void a_map_must_move_the_epoch_up(void **state)
{
    uint8_t out[64];
    struct command c = {.kind = COMMAND_MAP_SET, .epoch = 1};
    struct command back;
    size_t len;

    (void)state;
    c.map = kv_bytes_str("m");
    len = command_bytes(&c);
    command_encode(&c, out);
    kv_put_u64le(out + 4, 1);
    assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
}

/* Any bytes: an error or a command whose parts lie within the payload. */
static void random_bytes_never_reach_outside(void **state)
{
    struct prng p;

    (void)state;
    prng_init(&p, 11);
    for (int i = 0; i < 200000; i++) {
        uint8_t bytes[64];
        size_t len = prng_below(&p, sizeof bytes + 1);
        struct command c = {0};

        for (size_t k = 0; k < len; k++) {
            bytes[k] =
                (uint8_t)(prng_below(&p, 3) == 0 ? prng_next(&p) : prng_below(&p, 6));
        }
        if (len > 0) {
            bytes[0] = (uint8_t)(COMMAND_VERSION + i % COMMAND_VERSION_WIDE_MASK);
        }
        if (command_decode(kv_bytes(bytes, len), &c) == 0 && c.key.len > 0) {
            assert_true(c.key.data >= bytes && c.key.data + c.key.len <= bytes + len);
            assert_true(c.value.len == 0 || c.value.data + c.value.len <= bytes + len);
            assert_true(c.expected.len == 0 ||
                        c.expected.data + c.expected.len <= bytes + len);
        }
    }
}

/* ---- every kind ---- */

static const struct {
    const char *name;
    enum command_kind kind;
} kinds[] = {
#define KIND(name, number, since, keys, flags) {#name, name},
    COMMAND_KINDS(KIND)
#undef KIND
};

/* A valid step for a MOVE_* kind; otherwise empty. */
static struct kv_bytes step_of_kind(enum command_kind kind, struct arena *arena)
{
    struct move_step step = {.move = 5, .peer = 2, .attempt = 1, .number = 1};
    struct kv_bytes out = {0};
    struct buf b;

    if (kind < COMMAND_MOVE_BEGIN || kind > COMMAND_MOVE_ADOPT) {
        return out;
    }
    step.verb = (enum move_verb)(kind - COMMAND_MOVE_BEGIN);
    if (step.verb != MOVE_IMPORT && step.verb != MOVE_ABORT &&
        step.verb != MOVE_PURGE) {
        step.data = kv_bytes(slots, sizeof slots);
    }
    buf_init(&b, MOVE_STEP_BYTES_MAX);
    move_step_encode(&b, &step);
    assert_int_equal(arena_copy(arena, buf_bytes(&b), &out), 0);
    buf_close(&b);
    return out;
}

/* A command of any kind for the key "k", whose value is 1 at `rev`. Each kind takes the
 * fields that it has. */
static struct command command_of_kind(enum command_kind kind, uint64_t rev,
                                      struct arena *arena)
{
    const struct rpc_txn_op ops[] = {
        {.verb = RPC_TXN_PUT, .key = kv_bytes_str("k"), .value = kv_bytes_str("2")}};
    const struct rpc_txn txn = {NULL, {ops, NULL}, 0, {1, 0}};
    struct command c = machine_command(kind, "k");
    struct part part = {.id = {1, 1, 1}};
    struct rpc_error error;

    c.value = c.replacement = kv_bytes_str("2");
    c.value.len = kind == COMMAND_USER_SET ? 0 : c.value.len; /* That is no row. */
    c.expected = kv_bytes_str("1");
    c.has_expected = c.has_replacement = true;
    c.has_if_rev = command_is(kind, COMMAND_IF_REV);
    c.if_rev = rev;
    c.delta = 1;
    c.permits = 1;
    c.ttl_ms = KV_LOCK_TTL_MS_MIN;
    c.token = 1;
    c.owner = kv_bytes_str("me");
    c.rows_max = 1;
    c.epoch = 1;
    c.map = kv_bytes_str("map");
    memset(slots, 0xff, sizeof slots);
    c.slots = kv_bytes(slots, sizeof slots);
    assert_int_equal(txn_make(&txn, arena, &c.txn, &c.slot, &error), 0);
    part.txn = kind == COMMAND_TXN_END ? part.txn : c.txn;
    c.part = part_encode(&part, arena_alloc(arena, part_bytes(&part)));
    if (kind == COMMAND_TXN_FORGET) {
        c.value = kv_bytes(c.part.data, PART_ID_BYTES);
    }
    if (kind == COMMAND_TXN_ASK) {
        c.value = c.part;
    }
    c.step = step_of_kind(kind, arena);
    return c;
}

/* For kvd --dump-log. The only value in these commands is "2". */
static void every_kind_has_a_text_with_fields_but_no_value(void **state)
{
    static uint8_t room[2 * COMMAND_SLOTS_BYTES];
    struct raft_entry entry = {.type = RAFT_ENTRY_COMMAND};
    struct arena arena;
    struct buf b;

    (void)state;
    arena_init(&arena, 4096, 0);
    buf_init(&b, ENTRY_TEXT_BYTES_MAX);
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        struct command c = command_of_kind(kinds[i].kind, 1, &arena);
        const char *name = kinds[i].name + strlen("COMMAND_");

        command_encode(&c, room);
        entry.payload = kv_bytes(room, command_bytes(&c));
        buf_reset(&b);
        assert_true(entry_text_print(&b, &entry));
        buf_append(&b, "", 1);
        assert_int_equal(strncasecmp((char *)b.data, name, strlen(name)), 0);
        assert_int_equal(b.data[strlen(name)], ' ');
        assert_non_null(strchr((char *)b.data, '='));
        assert_null(strstr((char *)b.data, "\"2\""));
    }
    room[1] = UINT8_MAX; /* A kind of a later version. */
    assert_false(entry_text_print(&b, &entry));
    buf_close(&b);
    arena_close(&arena);
}

static struct command round_trip(struct command c, uint8_t *room)
{
    struct command back;

    command_encode(&c, room);
    assert_int_equal(command_decode(kv_bytes(room, command_bytes(&c)), &back), 0);
    return back;
}

static uint64_t receipt_hash(struct machine *m, const struct command *c)
{
    struct apply_result result = {0};
    struct apply_receipt receipt;

    assert_int_equal(apply_receipt_begin(&m->apply, c, 0, NULL, &receipt, &result), 0);
    return receipt.hash;
}

static void each_form_of_a_transaction_has_the_hash_of_the_other(void **state)
{
    struct machine *m = machine_new();
    struct command wide = command_of_kind(COMMAND_TXN_WIDE, 0, &m->keep), decide;
    struct part part = {.hash = kv_hash64(wide.txn.data, wide.txn.len),
                        .rev = part_hash_as_wide(wide.txn),
                        .txn = wide.txn};
    uint8_t room[3][256];

    (void)state;
    assert_int_equal(round_trip(wide, room[0]).other_hash, 0); /* It has no receipt. */
    wide.session.session = 1;
    decide = wide;
    decide.kind = COMMAND_TXN_DECIDE;
    decide.part = part_encode(&part, room[2]);
    wide = round_trip(wide, room[0]);
    decide = round_trip(decide, room[1]);
    assert_int_equal(wide.other_hash, receipt_hash(m, &decide));
    assert_int_equal(decide.other_hash, receipt_hash(m, &wide));
    machine_free(m);
}

static void a_step_must_be_whole_and_match_its_kind(void **state)
{
    struct machine *m = machine_new();
    uint8_t out[4096] = {0};

    (void)state;
    for (enum move_verb verb = MOVE_BEGIN; verb <= MOVE_ADOPT; verb++) {
        struct command back, c = {.kind = move_step_kind(verb)};
        size_t len;

        c.step = step_of_kind(c.kind, &m->keep);
        back = round_trip(c, out);
        assert_same(&c, &back);
        len = command_bytes(&c);
        assert_int_equal(command_decode(kv_bytes(out, len - 1), &back), KV_ECORRUPT);
        assert_int_equal(command_decode(kv_bytes(out, len + 1), &back), KV_ECORRUPT);
        out[1] = verb == MOVE_BEGIN ? COMMAND_MOVE_RELEASE : COMMAND_MOVE_BEGIN;
        assert_int_equal(command_decode(kv_bytes(out, len), &back), KV_ECORRUPT);
    }
    machine_free(m);
}

static uint64_t rev_of(struct machine *m, const char *key)
{
    struct row row;

    return state_get(m->st, ROW_KV, kv_bytes_str(key), &m->keep, &row) == 0 ? row.rev
                                                                            : 0;
}

static uint64_t put_1(struct machine *m, const char *key)
{
    struct command c = machine_command(COMMAND_KV_PUT, key);

    c.value = kv_bytes_str("1");
    return machine_run(m, &c).rev;
}

/* A kind that its leader can encode and a replica cannot apply halts the group. */
static void every_kind_is_encoded_decoded_and_applied(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        enum command_keys keys = command_traits(kinds[i].kind)->keys;
        struct machine *m = machine_new();
        uint8_t bytes[2][4096];
        struct apply_result r = {0};
        struct command c, back;
        struct kv_bytes payload;
        uint64_t rev, other;

        print_message("%s\n", kinds[i].name);
        if (kinds[i].kind != COMMAND_OWN_SLOTS) { /* It comes once, and first. */
            machine_own_all(m, 0);
        }
        rev = put_1(m, "k");
        other = put_1(m, "other");
        c = command_of_kind(kinds[i].kind, rev, &m->keep);
        payload = kv_bytes(bytes[0], command_bytes(&c));
        assert_true(payload.len <= sizeof bytes[0]);
        command_encode(&c, bytes[0]);
        assert_int_equal(command_decode(payload, &back), 0);
        assert_int_equal(command_bytes(&back), payload.len);
        command_encode(&back, bytes[1]);
        assert_memory_equal(bytes[0], bytes[1], payload.len);

        assert_int_equal(machine_entry(m, RAFT_ENTRY_COMMAND, payload, &r), 0);
        assert_true(keys != COMMAND_KEYS_NONE || rev_of(m, "k") == rev);
        assert_true(keys == COMMAND_KEYS_ALL || rev_of(m, "other") == other);
        machine_free(m);
    }
}

static void a_kind_may_be_proposed_from_its_level_on(void **state)
{
    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(kinds); i++) {
        uint8_t since = command_traits(kinds[i].kind)->since;

        assert_true(command_may_propose(kinds[i].kind, since));
        assert_true(since == 0 || !command_may_propose(kinds[i].kind, since - 1u));
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(decodes_what_it_encodes),
        cmocka_unit_test(refuses_every_other_length),
        cmocka_unit_test(unknown_version_and_kind_are_told_apart_from_damage),
        cmocka_unit_test(without_a_prefix_version_1_is_written),
        cmocka_unit_test(the_body_is_the_same_whatever_the_prefix_says),
        cmocka_unit_test(if_rev_goes_there_and_back),
        cmocka_unit_test(an_oldest_token_needs_its_token),
        cmocka_unit_test(outer_fences_without_a_fence_are_refused),
        cmocka_unit_test(only_ttls_above_32_bits_use_the_long_prefix),
        cmocka_unit_test(prefixes_that_no_encoder_writes_are_refused),
        cmocka_unit_test(flags_that_a_cas_does_not_have_are_refused),
        cmocka_unit_test(a_session_and_an_idempotency_key_exclude_each_other),
        cmocka_unit_test(a_map_must_move_the_epoch_up),
        cmocka_unit_test(random_bytes_never_reach_outside),
        cmocka_unit_test(each_form_of_a_transaction_has_the_hash_of_the_other),
        cmocka_unit_test(a_step_must_be_whole_and_match_its_kind),
        cmocka_unit_test(every_kind_has_a_text_with_fields_but_no_value),
        cmocka_unit_test(every_kind_is_encoded_decoded_and_applied),
        cmocka_unit_test(a_kind_may_be_proposed_from_its_level_on),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/command", tests, NULL, NULL);
}
