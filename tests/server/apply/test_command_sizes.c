/* tests/server/apply/test_command_sizes.c - each field of each command at its minimum
 * and maximum size, and one byte beyond.
 *
 * The commands come from COMMAND_KINDS and their fields from their encoding, so a new
 * kind is covered automatically. The limits are in rpc/limits.h. */
#include "tests/lib/txn_make.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/err.h"
#include "server/apply/command.h"
#include "server/apply/effect.h"
#include "server/apply/move_step.h"
#include "server/apply/txn_message.h"
#include "rpc/user.h"
#include "tests/lib/machine.h"

enum {
    ROOM = 2 * KV_VALUE_BYTES_MAX,
};

static const struct {
    const char *name;
    enum command_kind kind;
} kinds[] = {
#define KIND(name, number, since, keys, flags) {#name, name},
    COMMAND_KINDS(KIND)
#undef KIND
};

/* What may have any length, or any value. */
struct field {
    const char *name;
    size_t offset; /* In struct command. */
    uint32_t least;
    uint32_t most;
    uint32_t lock_most; /* The maximum in lock commands. */
    bool is_prefix;     /* Only of kinds with a slot. */
};

#define FIELD(name, ...)                                   \
    {                                                      \
#name, offsetof(struct command, name), __VA_ARGS__ \
    }

static const struct field bytes_fields[] = {
    FIELD(key, 1, KV_KEY_BYTES_MAX, KV_LOCK_NAME_BYTES_MAX, false),
    FIELD(value, 0, KV_VALUE_BYTES_MAX, KV_LOCK_VALUE_BYTES_MAX, false),
    FIELD(expected, 0, KV_VALUE_BYTES_MAX, 0, false),
    FIELD(replacement, 0, KV_VALUE_BYTES_MAX, 0, false),
    FIELD(owner, 1, 0, KV_LOCK_OWNER_BYTES_MAX, false),
    FIELD(begin, 0, KV_BOUND_BYTES_MAX, 0, false),
    FIELD(end, 0, KV_BOUND_BYTES_MAX, 0, false),
    FIELD(map, 1, COMMAND_MAP_BYTES_MAX, 0, false),
    FIELD(idem.key, 1, KV_IDEM_BYTES_MAX, KV_IDEM_BYTES_MAX, true),
    FIELD(fence.lock, 1, KV_LOCK_NAME_BYTES_MAX, KV_LOCK_NAME_BYTES_MAX, true),
};

struct fixture {
    struct machine *m;
    uint8_t fill[KV_VALUE_BYTES_MAX];
    uint8_t payload[ROOM];
    uint8_t other[ROOM];
};

static bool is_lock(enum command_kind kind)
{
    return command_traits(kind)->keys == COMMAND_KEYS_NONE &&
           kind != COMMAND_RECEIPT_SWEEP && kind != COMMAND_TXN_PREPARE &&
           kind != COMMAND_TXN_FORGET && kind != COMMAND_TXN_ASK;
}

static struct kv_bytes part_of_kind(struct fixture *f, const struct command *c)
{
    static const uint8_t member[PART_MEMBER_BYTES] = {2, 0, 9};
    bool has_txn = c->kind != COMMAND_TXN_END && c->kind != COMMAND_TXN_ASK;
    struct part p = {.id = {1, 2, 3},
                     .list = RPC_TXN_THEN,
                     .members = kv_bytes(member, sizeof member),
                     .txn = has_txn ? c->txn : kv_bytes(NULL, 0)};

    return part_encode(&p, arena_alloc(&f->m->keep, part_bytes(&p)));
}

static bool is_move(enum command_kind kind)
{
    return kind >= COMMAND_MOVE_BEGIN && kind <= COMMAND_MOVE_ADOPT;
}

static struct kv_bytes step_of_kind(struct fixture *f, enum command_kind kind)
{
    static const uint8_t slots[COMMAND_SLOTS_BYTES] = {1};
    const struct move_row row = {
        .kind = ROW_KV, .rev = 3, .key = kv_bytes_str("k"), .value = kv_bytes_str("v")};
    const struct move_step step = {.verb = (enum move_verb)(kind - COMMAND_MOVE_BEGIN),
                                   .move = 5,
                                   .peer = 2,
                                   .attempt = 1,
                                   .number = 1};
    struct kv_bytes out;
    struct buf b;

    buf_init(&b, MOVE_STEP_BYTES_MAX);
    move_step_encode(&b, &step);
    if (step.verb == MOVE_IMPORT) {
        move_row_encode(&b, &row);
    } else if (step.verb != MOVE_ABORT && step.verb != MOVE_PURGE) {
        buf_append(&b, slots, sizeof slots);
    }
    assert_int_equal(arena_copy(&f->m->keep, buf_bytes(&b), &out), 0);
    buf_close(&b);
    return out;
}

/* Each kind takes the fields that it has; prefixes are there once they have bytes. */
static struct command command_of_kind(struct fixture *f, enum command_kind kind)
{
    static const uint8_t slots[COMMAND_SLOTS_BYTES];
    static const uint8_t del[] = {EFFECT_DEL, ROW_KV, 1, 0, 'k'};
    const struct rpc_txn_op ops[] = {{.verb = RPC_TXN_GET, .key = kv_bytes_str("k")}};
    const struct rpc_txn txn = {NULL, {ops, NULL}, 0, {1, 0}};
    struct command c = machine_command(kind, "k");
    struct rpc_error error;

    c.has_expected = c.has_replacement = true;
    c.permits = 1;
    c.ttl_ms = is_lock(kind) ? KV_LOCK_TTL_MS_MIN : 0;
    c.token = 1;
    c.owner = kv_bytes_str("o");
    c.rows_max = 1;
    c.epoch = 1;
    c.map = kv_bytes_str("m");
    c.slots = kv_bytes(slots, sizeof slots);
    c.effects = kv_bytes(del, sizeof del);
    c.idem.ttl_ms = 1;
    c.fence.token = 1;
    assert_int_equal(txn_make(&txn, &f->m->keep, &c.txn, &c.slot, &error), 0);
    c.part = part_of_kind(f, &c);
    if (kind == COMMAND_TXN_FORGET) {
        c.value = kv_bytes(c.part.data, PART_ID_BYTES);
    }
    if (kind == COMMAND_TXN_ASK) {
        c.value = c.part;
    }
    if (is_move(kind)) {
        c.step = step_of_kind(f, kind);
    }
    return c;
}

static struct kv_bytes *bytes_at(struct command *c, const struct field *field)
{
    return (struct kv_bytes *)(void *)((char *)c + field->offset);
}

/* Encodes the command with so many bytes in the field. Returns the payload's length. */
static size_t encode(struct fixture *f, struct command c, const struct field *field,
                     size_t len, uint8_t *out)
{
    *bytes_at(&c, field) = kv_bytes(f->fill, len);
    assert_true(command_bytes(&c) < ROOM);
    command_encode(&c, out);
    return command_bytes(&c);
}

static void expect_taken(struct fixture *f, const struct command *c,
                         const struct field *field, size_t len)
{
    size_t bytes = encode(f, *c, field, len, f->payload);
    struct command back;

    assert_int_equal(command_decode(kv_bytes(f->payload, bytes), &back), 0);
    assert_int_equal(bytes_at(&back, field)->len, len);
    assert_int_equal(command_bytes(&back), bytes);
    command_encode(&back, f->other);
    assert_memory_equal(f->payload, f->other, bytes);
}

/* The encoder refuses such a payload, so it is derived from the payload with `len`
 * bytes. The length field is where payloads of adjacent lengths first differ. */
static void expect_refused(struct fixture *f, const struct command *c,
                           const struct field *field, size_t len, int more)
{
    size_t bytes = encode(f, *c, field, len, f->payload);
    size_t at = 0;
    size_t end;
    struct command back;

    (void)encode(f, *c, field, len - (size_t)more, f->other);
    while (f->payload[at] == f->other[at]) {
        at++;
    }
    assert_int_equal(command_decode(kv_bytes(f->payload, bytes), &back), 0);
    end = (size_t)(bytes_at(&back, field)->data - f->payload) + len;
    memmove(f->payload + end + more, f->payload + end, bytes - end);
    if (more > 0) {
        f->payload[end] = f->fill[0];
    }
    f->payload[at] = (uint8_t)(f->payload[at] + more);
    if (more > 0 && f->payload[at] == 0) {
        f->payload[at + 1]++;
    }
    assert_int_equal(command_decode(kv_bytes(f->payload, bytes + (size_t)more), &back),
                     KV_ECORRUPT);
}

static void each_field_of_each_kind_has_its_limits(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    (void)state;
    assert_non_null(f);
    f->m = machine_new();
    memset(f->fill, 'x', sizeof f->fill);
    for (size_t k = 0; k < KV_ARRAY_COUNT(kinds); k++) {
        struct command c = command_of_kind(f, kinds[k].kind);

        for (size_t i = 0; i < KV_ARRAY_COUNT(bytes_fields); i++) {
            const struct field *field = &bytes_fields[i];
            uint32_t most = is_lock(c.kind) ? field->lock_most : field->most;

            if ((c.kind == COMMAND_USER_SET || c.kind == COMMAND_TXN_FORGET ||
                 c.kind == COMMAND_TXN_ASK) &&
                strcmp(field->name, "value") == 0) {
                continue; /* A row: tests/rpc/test_user.c; ids: below. */
            }
            most = c.kind == COMMAND_USER_SET ? USER_NAME_BYTES_MAX : most;
            if ((field->is_prefix && !command_is(c.kind, COMMAND_SLOT)) ||
                encode(f, c, field, 1, f->payload) ==
                    encode(f, c, field, 2, f->payload)) {
                continue; /* It has none. */
            }
            print_message("%s %s: %u to %u\n", kinds[k].name, field->name, field->least,
                          most);
            expect_taken(f, &c, field, field->least);
            expect_taken(f, &c, field, most);
            expect_refused(f, &c, field, most, 1);
            if (field->least > 0) {
                expect_refused(f, &c, field, field->least, -1);
            }
        }
    }
    machine_free(f->m);
    free(f);
}

/* Numeric fields with limits, at the offsets that command.h specifies. */
static void each_number_has_its_limits(void **state)
{
    static const struct {
        enum command_kind kind;
        uint8_t at;
        uint8_t width;
        uint64_t least, most;
    } numbers[] = {
        {COMMAND_LOCK_ACQUIRE, 5, 2, 1, KV_LOCK_PERMITS_MAX},
        {COMMAND_LOCK_ACQUIRE, 7, 4, KV_LOCK_TTL_MS_MIN, UINT32_MAX},
        {COMMAND_LOCK_RELEASE, 4, 8, 1, UINT64_MAX},
        {COMMAND_LOCK_EXPIRE, 4, 8, 1, UINT64_MAX},
        {COMMAND_FENCE_MARK, 4, 8, 1, UINT64_MAX},
        {COMMAND_KV_DELRANGE, 4, 2, 1, KV_RANGE_ITEMS_MAX},
        {COMMAND_EXPIRE, 4, 2, 1, UINT16_MAX},
        {COMMAND_RECEIPT_SWEEP, 4, 2, 1, UINT16_MAX},
    };
    struct fixture *f = calloc(1, sizeof *f);

    (void)state;
    assert_non_null(f);
    f->m = machine_new();
    for (size_t i = 0; i < KV_ARRAY_COUNT(numbers); i++) {
        const uint64_t values[] = {numbers[i].least, numbers[i].most,
                                   numbers[i].least - 1, numbers[i].most + 1};
        const uint64_t top = UINT64_MAX >> (64 - 8 * numbers[i].width);
        struct command c = command_of_kind(f, numbers[i].kind);
        struct command back;

        command_encode(&c, f->payload);
        for (int v = 0; v < (numbers[i].most < top ? 4 : 3); v++) {
            uint8_t le[8];

            kv_put_u64le(le, values[v]);
            memcpy(f->payload + numbers[i].at, le, numbers[i].width);
            assert_int_equal(
                command_decode(kv_bytes(f->payload, command_bytes(&c)), &back),
                v < 2 ? 0 : KV_ECORRUPT);
        }
    }
    machine_free(f->m);
    free(f);
}

/* Writes the PUTs by hand (effect.h), because the encoder enforces the limit. */
static void each_effect_of_a_run_has_its_limits(void **state)
{
    static const struct {
        uint32_t count, key, value;
        int want;
    } rows[] = {
        {1, 1, 0, 0},
        {1, KV_KEY_BYTES_MAX, KV_VALUE_BYTES_MAX, 0},
        {EFFECTS_MAX, 1, 0, 0},
        {1, 0, 0, KV_ECORRUPT},
        {1, KV_KEY_BYTES_MAX + 1, 0, KV_ECORRUPT},
        {1, 1, KV_VALUE_BYTES_MAX + 1, KV_ECORRUPT},
        {EFFECTS_MAX + 1, 1, 0, KV_ECORRUPT},
    };
    struct fixture *f = calloc(1, sizeof *f);

    (void)state;
    assert_non_null(f);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        size_t each = 4 + rows[i].key + 12 + rows[i].value;
        struct command c = {.kind = COMMAND_RUN,
                            .effects = kv_bytes(f->other, rows[i].count * each)};
        struct command back;

        memset(f->other, 0, c.effects.len);
        for (uint8_t *p = f->other; p < f->other + c.effects.len; p += each) {
            p[0] = EFFECT_PUT;
            p[1] = ROW_KV;
            kv_put_u16le(p + 2, (uint16_t)rows[i].key);
            kv_put_u32le(p + 4 + rows[i].key + 8, rows[i].value);
        }
        command_encode(&c, f->payload);
        assert_int_equal(command_decode(kv_bytes(f->payload, command_bytes(&c)), &back),
                         rows[i].want);
        assert_true(rows[i].want != 0 || kv_bytes_equal(back.effects, c.effects));
    }
    free(f);
}

/* They are the seeds of fuzz_command; KV_WRITE_SEEDS=1 writes them. */
static void entries_of_transactions_and_moves_are_whole_or_refused(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);

    (void)state;
    assert_non_null(f);
    f->m = machine_new();
    for (size_t k = 0; k < KV_ARRAY_COUNT(kinds); k++) {
        struct command back, c = command_of_kind(f, kinds[k].kind);
        size_t bytes = command_bytes(&c);
        char path[100];
        FILE *file;

        if (strncmp(kinds[k].name, "COMMAND_TXN_", 12) != 0 && !is_move(c.kind)) {
            continue;
        }
        command_encode(&c, f->payload);
        for (size_t len = 0; len <= bytes + 1; len++) {
            bool is_empty_batch = c.kind == COMMAND_MOVE_IMPORT &&
                                  len == bytes - c.step.len + MOVE_STEP_HEAD_BYTES;

            assert_int_equal(command_decode(kv_bytes(f->payload, len), &back) == 0,
                             len == bytes || is_empty_batch);
        }
        (void)snprintf(path, sizeof path, "tests/fuzz/corpus/command/%s",
                       kinds[k].name + strlen("COMMAND_"));
        file = fopen(path, getenv("KV_WRITE_SEEDS") != NULL ? "wb+" : "rb");
        assert_non_null(file);
        if (getenv("KV_WRITE_SEEDS") != NULL) {
            assert_int_equal(fwrite(f->payload, 1, bytes, file), bytes);
            assert_int_equal(fseek(file, 0, SEEK_SET), 0);
        }
        assert_int_equal(fread(f->other, 1, ROOM, file), bytes);
        assert_memory_equal(f->other, f->payload, bytes);
        assert_int_equal(fclose(file), 0);
    }
    machine_free(f->m);
    free(f);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_field_of_each_kind_has_its_limits),
        cmocka_unit_test(each_number_has_its_limits),
        cmocka_unit_test(each_effect_of_a_run_has_its_limits),
        cmocka_unit_test(entries_of_transactions_and_moves_are_whole_or_refused),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/command_sizes", tests, NULL, NULL);
}
