/* tests/server/test_preflight.c - what kvd --check makes of what it finds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <errno.h>
#include <string.h>

#include "server/admin/preflight.h"

static struct config config = {.data_dir = "/d"};
static const struct preflight well = {
    .is_new = true,
    .failed = "write to",
    .sync_us = 50000,
    .machine = {.fs = "ext4", .disk_bytes = 100, .disk_free_bytes = 20}};

/* `line` is among what is said; NULL: all is in order. */
static void says(const struct preflight *p, bool is_fit, const char *line)
{
    char text[4096] = "";
    FILE *to = fmemopen(text, sizeof text, "w");

    assert_int_equal(preflight_print(&config, p, to), is_fit);
    fclose(to);
    assert_true(line == NULL ? strpbrk(text, "!N") == NULL
                             : strstr(text, line) != NULL);
    assert_non_null(strstr(text, is_fit ? "can start" : "cannot start"));
}

static void what_is_odd_is_said_and_keeps_no_node_down(void **state)
{
    struct preflight p = well;

    (void)state;
    says(&p, true, NULL);
    p.sync_us++;
    says(&p, true, "!  disk: the slowest of 3 syncs took 50.0 ms");
    p.machine.disk_free_bytes--;
    says(&p, true, "writes stop when it is full");
    p.machine.is_clock_unsynced = true;
    says(&p, true, "!  clock");
    p.machine.fs = "overlay";
    says(&p, true, "!  data: /d is on overlay");
}

static void a_node_with_data_starts_where_a_new_one_does_not(void **state)
{
    struct preflight p = well;

    (void)state;
    p.machine.fs = "nfs";
    says(&p, false, "--network-disk");
    p.is_new = false;
    says(&p, true, "!  data: /d is on nfs");
    p.error = ENOSPC;
    says(&p, true, "!  data");
    p.is_new = true;
    says(&p, false, "NO data");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_odd_is_said_and_keeps_no_node_down),
        cmocka_unit_test(a_node_with_data_starts_where_a_new_one_does_not),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests_name("server/preflight", tests, NULL, NULL);
}
