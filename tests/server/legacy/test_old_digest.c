/* tests/server/legacy/test_old_digest.c - below feature level 19, a replica computes
 * the digests of kvd 0.7.0. Its apply_digest() at commit c8bee20c gave the values. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/legacy/old_digest.h"
#include "tests/lib/machine.h"

/* Returns the digest of a next entry that increments the key. */
static uint32_t incr_digest(struct machine *m, const char *key)
{
    struct command c = machine_command(COMMAND_KV_INCR, key);
    struct raft_entry e = {
        .pos = {m->last + 1, 1}, .type = RAFT_ENTRY_COMMAND, .hash = 0x1234567890};
    uint8_t payload[256];
    uint32_t digest = 0;

    c.delta = 1;
    assert_true(command_bytes(&c) <= sizeof payload);
    command_encode(&c, payload);
    e.payload = kv_bytes(payload, command_bytes(&c));
    assert_int_equal(old_digest(&m->apply, &e, &digest), 0);
    return digest;
}

static void put(struct machine *m, const char *key, const char *value)
{
    struct command c = machine_command(COMMAND_KV_PUT, key);

    c.value = kv_bytes_str(value);
    assert_int_equal(machine_run(m, &c).code, 0);
}

static void digests_equal_those_of_the_previous_release(void **state)
{
    struct machine *m = machine_new();

    (void)state;
    assert_int_equal(machine_own_all(m, 0).code, 0);
    put(m, "number", "41");
    put(m, "word", "x");
    for (int i = 0; i < 2; i++) { /* The rows are in the delta, then in the store. */
        assert_int_equal(incr_digest(m, "number"), 0x9c78263f);
        assert_int_equal(incr_digest(m, "word"), 0x26fae937);
        assert_int_equal(incr_digest(m, "missing"), 0xd7650efd);
        machine_checkpoint(m);
    }
    machine_free(m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(digests_equal_those_of_the_previous_release),
    };

    return cmocka_run_group_tests_name("server/old_digest", tests, NULL, NULL);
}
