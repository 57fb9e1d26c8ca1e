/* tests/server/recovery/test_replica_dump.c - the files of a stored replica. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/err.h"
#include "common/base/step_size.h"
#include "raft/record.h"
#include "server/recovery/replica_dump.h"
#include "tests/lib/machine.h"

enum {
    GROUP = 1,
};

static struct machine *m;
static struct store *store;
static uint64_t hash;
static char why[REPLICA_DUMP_TEXT_BYTES];

/* Appends the command to the log, and applies it in memory. */
static void append(struct command c)
{
    static uint8_t payload[4096], record[4096 + RAFT_RECORD_HEAD_BYTES];
    struct raft_entry e = {.pos = {m->last + 1, 1},
                           .type = RAFT_ENTRY_COMMAND,
                           .time_ms = m->time_ms,
                           .payload = kv_bytes(payload, command_bytes(&c))};
    struct kv_bytes bytes = kv_bytes(record, raft_record_bytes(e.payload.len));
    struct log_write w = {.group = GROUP,
                          .store_hard = true,
                          .term = 1,
                          .records = &bytes,
                          .records_count = 1,
                          .first_index = e.pos.index};

    assert_true(e.payload.len <= sizeof payload);
    command_encode(&c, payload);
    hash = e.hash = raft_entry_hash(hash, &e);
    raft_record_encode(&e, record);
    assert_int_equal(store->ops->log_write(store, &w, 1), 0);
    assert_int_equal(machine_run(m, &c).code, 0);
}

static void put(const char *key, const char *value, uint64_t ttl_ms)
{
    struct command c = machine_command(COMMAND_KV_PUT, key);

    c.value = kv_bytes_str(value);
    c.ttl_ms = ttl_ms;
    append(c);
}

static int set_up(void **state)
{
    uint8_t slots[COMMAND_SLOTS_BYTES];

    (void)state;
    m = machine_new();
    store = mem_store_base(m->mem);
    hash = 0;
    m->time_ms = 1000;
    memset(slots, 0xff, sizeof slots);
    append((struct command){.kind = COMMAND_OWN_SLOTS,
                            .slots = kv_bytes(slots, sizeof slots)});
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    step_size_set(0);
    machine_free(m);
    return 0;
}

static uint32_t count(const char *part, const char *text)
{
    return mem_store_discarded_count(m->mem, part, text);
}

static void the_keys_are_those_at_the_end_of_the_log(void **state)
{
    struct command incr = machine_command(COMMAND_KV_INCR, "number");

    (void)state;
    put("stored", "1", 0);
    put("deleted", "1", 0);
    put("number", "5", 0);
    put("expiring", "", 9000);
    machine_checkpoint(m);
    m->time_ms += 2000;
    append(machine_command(COMMAND_KV_DEL, "deleted"));
    incr.delta = 2;
    append(incr);
    put("\xff", "\"", 0);
    for (uint32_t size = 0; size <= 3; size++) {
        step_size_set(size);
        mem_store_discarded_delete(m->mem);
        assert_int_equal(replica_dump_run(store, 3, GROUP, why), 0);
        assert_int_equal(
            count("node3-group1-",
                  "{\"key\":\"expiring\",\"value\":\"\",\"rev\":5,\"ttl_ms\":7000}\n"
                  "{\"key\":\"number\",\"value\":\"7\",\"rev\":7}\n"
                  "{\"key\":\"stored\",\"value\":\"1\",\"rev\":2}\n"
                  "{\"key_b64\":\"/w==\",\"value_b64\":\"Ig==\",\"rev\":8}\n"),
            1);
        assert_int_equal(count("", "\n"), 4);
    }
}

static void a_prepared_transaction_is_saved_with_both_outcomes(void **state)
{
    /* As in txn.h: then put a = T; else put a = E. */
    static const uint8_t txn[] = {0, 1, 1,   RPC_TXN_PUT + 1, 1, 0, 'a', 1, 0,
                                  0, 0, 'T', RPC_TXN_PUT + 1, 1, 0, 'a', 1, 0,
                                  0, 0, 'E'};
    struct part p = {.id = {.group = 2, .term = 1, .number = 1},
                     .txn = kv_bytes(txn, sizeof txn)};
    struct command c = machine_command(COMMAND_TXN_PREPARE, "a");
    uint8_t part[256];

    (void)state;
    put("a", "old", 0);
    put("b", "old", 0);
    c.key = kv_bytes(NULL, 0);
    c.part = part_encode(&p, part);
    c.txn = p.txn;
    append(c);
    assert_int_equal(replica_dump_run(store, 3, GROUP, why), 0);
    assert_int_equal(count("", "\"old\""), 2);
    assert_int_equal(count("-then", "{\"key\":\"a\",\"value\":\"T\""), 1);
    assert_int_equal(count("-else", "{\"key\":\"a\",\"value\":\"E\""), 1);
    assert_int_equal(count("", "\n"), 4);
}

static void each_log_with_keys_has_one_file(void **state)
{
    (void)state;
    mem_store_discarded_set(m->mem, true, false);
    assert_int_equal(replica_dump_run(store, 3, GROUP, why), 0);
    put("a", "first", 0);
    assert_int_equal(replica_dump_run(store, 3, GROUP, why), KV_ENOSPACE);
    assert_string_equal(why, kv_err_text(KV_ENOSPACE));
    mem_store_discarded_set(m->mem, false, false);
    assert_int_equal(replica_dump_run(store, 3, GROUP, why), 0);
    assert_int_equal(replica_dump_run(store, 3, GROUP, why), 0);
    put("a", "second", 0);
    assert_int_equal(replica_dump_run(store, 3, GROUP, why), 0);
    assert_int_equal(count("", "first"), 1);
    assert_int_equal(count("", "second"), 1);
}

static void a_change_at_any_step_leaves_no_incomplete_file(void **state)
{
    struct replica_dump_options o = {store, 3, GROUP, 1 << 20};
    char key[16], value[600] = "";
    uint32_t keys = 0;
    int rc = KV_EBUSY;

    (void)state;
    step_size_set(1);
    memset(value, 'v', sizeof value - 1);
    for (; keys < 6; keys++) {
        (void)snprintf(key, sizeof key, "k%u", keys);
        put(key, value, 0);
    }
    for (uint32_t steps = 0; count("", "\n") == 0; steps++) {
        struct replica_dump *d;

        assert_int_equal(rc, KV_EBUSY);
        assert_int_equal(replica_dump_new(&o, &d), 0);
        for (uint32_t i = 0; (rc = replica_dump_step(d)) == KV_EAGAIN; i++) {
            replica_dump_write(d);
            if (i == steps && steps % 2 == 0) {
                put("k0", value, 0);
            } else if (i == steps) {
                machine_checkpoint(m);
            }
        }
        replica_dump_free(d);
    }
    assert_int_equal(count("", "\n"), keys);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        CASE(the_keys_are_those_at_the_end_of_the_log),
        CASE(a_prepared_transaction_is_saved_with_both_outcomes),
        CASE(each_log_with_keys_has_one_file),
        CASE(a_change_at_any_step_leaves_no_incomplete_file),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/replica_dump", tests, NULL, NULL);
}
