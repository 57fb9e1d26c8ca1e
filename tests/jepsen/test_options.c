/* tests/jepsen/test_options.c - the command line: what is refused, what is derived. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "jepsen/env/release.h"
#include "jepsen/options.h"
#include "common/base/err.h"

static struct options o;
static char error[256];

static int parse(char *a, char *b)
{
    char *argv[] = {a, b};

    options_init(&o);
    error[0] = '\0';
    return options_parse(&o, b == NULL ? 1 : 2, argv, error, sizeof error);
}

static void refuses_what_it_does_not_know(void **state)
{
    (void)state;
    assert_int_equal(parse("--nonsense", NULL), KV_EINVAL);
    assert_string_equal(error, "--nonsense: no such option");
    assert_int_equal(parse("nodes", "3"), KV_EINVAL);
    assert_int_equal(parse("--nodes", NULL), KV_EINVAL);
    assert_string_equal(error, "--nodes: needs a value");
    assert_int_equal(parse("--workload", ""), KV_EINVAL);
}

static void accepts_equals_signs_and_units(void **state)
{
    char *refused[] = {"--time=",   "--time=1500ms", "--time=-1s",
                       "--time=2d", "--nodes=3s",    "--secure=no"};

    (void)state;
    assert_int_equal(parse("--time=10", "--kvd-args=--a=b"), 0);
    assert_int_equal(o.time_s, 10);
    assert_string_equal(o.kvd_args, "--a=b");
    assert_int_equal(parse("--time", "2m"), 0);
    assert_int_equal(o.time_s, 120);
    assert_int_equal(parse("--deadline", "1.5s"), 0);
    assert_int_equal(o.deadline_ms, 1500);
    for (size_t i = 0; i < KV_ARRAY_COUNT(refused); i++) {
        assert_int_equal(parse(refused[i], NULL), KV_EINVAL);
    }
}

static void names_the_nearest_option_without_the_value(void **state)
{
    (void)state;
    assert_int_equal(parse("--time-limit", "10"), KV_EINVAL);
    assert_non_null(strstr(error, "mean --time?"));
    assert_int_equal(parse("--endpiont=kvds://ann:secret@host", NULL), KV_EINVAL);
    assert_non_null(strstr(error, "mean --endpoints?"));
    assert_null(strstr(error, "secret"));
}

static void numbers_have_bounds(void **state)
{
    (void)state;
    assert_int_equal(parse("--nodes", "9"), 0);
    assert_int_equal(o.nodes, 9);
    assert_int_equal(parse("--nodes", "10"), KV_EINVAL);
    assert_string_equal(error, "--nodes 10: must be a number from 1 to 9");
    assert_int_equal(parse("--nodes", "0"), KV_EINVAL);
    assert_int_equal(parse("--nodes", "-1"), KV_EINVAL);
    assert_int_equal(parse("--nodes", "3x"), KV_EINVAL);
    assert_int_equal(parse("--seed", "18446744073709551615"), 0);
    assert_true(o.seed == UINT64_MAX);
    assert_int_equal(parse("--seed", "18446744073709551616"), KV_EINVAL);
}

static void workloads_beside_are_checked(void **state)
{
    char *refused[] = {
        "set,", ",set", "set,nothing",
        "set,set,set,set,set,set,set,set,set,set,set,set,set,set,set,set,set"};

    (void)state;
    assert_int_equal(parse("--beside", "watch,bank-groups"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_int_equal(o.beside_count, 2);
    assert_string_equal(o.beside_names[1], "bank-groups");
    o.groups = 1;
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        assert_int_equal(parse("--beside", refused[i]), 0);
        assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    }
}

static void a_read_level_is_checked(void **state)
{
    (void)state;
    assert_int_equal(parse("--read-level", "stale"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_int_equal(options_level(&o), KV_LEVEL_STALE);
    assert_int_equal(parse("--read-level", "fresh"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_int_equal(parse("--read-level", "quorum"), 0);
    assert_int_equal(options_level(&o), KV_LEVEL_QUORUM);
    o.workload = "set"; /* It reads by range. */
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    o.workload = "append"; /* It reads in transactions. */
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_non_null(strstr(error, "the workload append does not support consistency"));
    assert_int_equal(parse("--nodes", "3"), 0);
    assert_int_equal(options_level(&o), KV_LEVEL_DEFAULT);
}

static void an_old_kvd_before_0_8_is_refused(void **state)
{
    (void)state;
    assert_int_equal(parse("--kvd-old", "old"), 0);
    o.old_version = release_parse("kvd 0.8.0", "kvd ");
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    o.old_version = release_parse("kvd 0.7.0", "kvd ");
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_non_null(strstr(error, "before 0.8.0"));
}

static void an_environment_is_checked(void **state)
{
    (void)state;
    assert_int_equal(parse("--env", "veth"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_int_equal(parse("--env", "vet"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_string_equal(error, "--env vet: must be auto, netns, veth or proxy");
}

static void derives_what_was_not_given(void **state)
{
    (void)state;
    assert_int_equal(parse("--nemesis", "partition:one,kill"), 0);
    o.seed = 1;
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_int_equal(o.replicas, 5);
    assert_int_equal(o.concurrency, 40);
    assert_string_equal(o.name, "mixed-partition_one_kill");
    assert_string_equal(o.args[0], "--replicas");
    assert_string_equal(o.args[1], "5");
    assert_string_equal(o.args[2], "--journal-bytes");
    assert_string_equal(o.args[3], "16M");
    assert_null(o.args[4]);
}

static void splits_the_flags_for_kvd(void **state)
{
    (void)state;
    assert_int_equal(parse("--kvd-args", " --zone a  --x"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_string_equal(o.args[4], "--zone");
    assert_string_equal(o.args[5], "a");
    assert_string_equal(o.args[6], "--x");
    assert_null(o.args[7]);
}

static void refuses_values_that_contradict(void **state)
{
    (void)state;
    assert_int_equal(parse("--replicas", "9"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_int_equal(parse("--concurrency", "3"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_int_equal(parse("--concurrency", "4"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_string_equal(error, "--concurrency 4: node 5 would have no client; use 40");
    assert_int_equal(parse("--clean", "60"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    assert_non_null(strstr(error, "--clean 60"));
}

static void says_the_command_that_repeats_a_run(void **state)
{
    char text[1024];

    (void)state;
    assert_int_equal(parse("--kvd-args", "--zone a"), 0);
    o.seed = 77;
    o.keep_data = true;
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    options_command(&o, text, sizeof text);
    assert_string_equal(text,
                        "kvjepsen --workload mixed --nemesis none --replicas 5 "
                        "--kvd-args '--zone a' --concurrency 40 --seed 77 --keep-data");
    assert_int_equal(parse("--rate-min", "0"), 0);
    o.seed = 77;
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    options_command(&o, text, sizeof text);
    assert_string_equal(text, "kvjepsen --workload mixed --nemesis none --replicas 5 "
                              "--rate-min 0 --concurrency 40 --seed 77");
}

static void transactions_over_groups_need_two_groups(void **state)
{
    (void)state;
    options_init(&o);
    o.workload = "bank-groups";
    o.groups = 1;
    assert_int_not_equal(options_finish(&o, error, sizeof error), 0);
    assert_non_null(strstr(error, "--groups 1: the workload bank-groups"));
    o.groups = 2;
    o.lead = o.nodes + 1;
    assert_int_not_equal(options_finish(&o, error, sizeof error), 0);
    assert_non_null(strstr(error, "--lead"));
    o.lead = o.nodes;
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
}

static void a_bottleneck_is_checked_and_leaves_time_to_recover(void **state)
{
    (void)state;
    options_init(&o);
    o.bottleneck = "memory";
    assert_int_not_equal(options_finish(&o, error, sizeof error), 0);
    assert_non_null(strstr(error, "--bottleneck"));
    o.bottleneck = "link";
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_true(o.quiet_s * 1000 > o.recovery_max_ms);
    o.nodes = o.replicas = 2;
    assert_int_not_equal(options_finish(&o, error, sizeof error), 0);
    assert_non_null(strstr(error, "at least 3 nodes"));
}

static int admit(bool is_check, char **argv)
{
    int argc = 0;

    while (argv[argc] != NULL) {
        argc++;
    }
    options_init(&o);
    error[0] = '\0';
    assert_int_equal(options_parse(&o, argc, argv, error, sizeof error), 0);
    return options_admit(&o, is_check, error, sizeof error);
}

static void options_apply_only_to_their_kind_of_run(void **state)
{
    static struct {
        const char *error; /* Its beginning. */
        bool is_check;
        char *argv[9];
    } cases[] = {
        {"", false, {"--context", "c", "--nemesis", "none", "--prefix", "a-b_c.d:/"}},
        {"", true, {"--nodes", "3", "--total", "5"}},
        {"--nemesis needs", false, {"--endpoints", "h:1", "--nemesis", "kill"}},
        {"--nodes applies only", false, {"--context", "c", "--nodes", "3"}},
        {"--prefix needs a running", false, {"--prefix", "p"}},
        {"--endpoints does not apply", true, {"--endpoints", "h:1"}},
        {"--total applies only", false, {"--total", "5"}},
        {"", false, {"--copies", "2", "--check", "x", "--", "a", "--rate", "1"}},
        {"--nemesis round needs a program", false, {"--nemesis", "round"}},
        {"--no-kill contradicts",
         false,
         {"--no-kill", "--nemesis=client-kill", "--", "a"}},
        {"--copies needs a program", false, {"--copies", "2"}},
        {"--rate applies only", false, {"--rate", "1", "--", "a"}},
        {"--beside applies only", false, {"--beside", "set", "--", "a"}},
        {"--bottleneck applies only", false, {"--bottleneck", "cpu", "--", "a"}},
        {"a program runs only", false, {"--context", "c", "--", "a"}},
        {"`kvjepsen check` runs no", true, {"--", "a"}},
        {"--check is not", false, {"--check", "\xff", "--", "a"}},
        {"--prefix must", false, {"--context", "c", "--prefix", "{tag}"}},
        {"--fault-start and", false, {"--context", "c", "--fault-start", "x"}},
        {"--fault-start and", false, {"--context", "c", "--fault-heal", "x"}},
        {"a fault command",
         false,
         {"--context", "c", "--fault-start", "\xff", "--fault-heal", "y"}},
        {"--fault-ms must",
         false,
         {"--context", "c", "--fault-start", "x", "--fault-heal", "y", "--fault-ms",
          "5000"}},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        assert_int_equal(admit(cases[i].is_check, cases[i].argv),
                         cases[i].error[0] == '\0' ? 0 : KV_EINVAL);
        error[strlen(cases[i].error)] = '\0';
        assert_string_equal(error, cases[i].error);
    }
}

static void the_repeated_command_is_quoted_and_has_no_local_options(void **state)
{
    char command[256];

    (void)state;
    assert_int_equal(admit(false, (char *[]){"--context", "a\xff", "--fault-start",
                                             "echo '$X'", "--fault-heal", "a;b", NULL}),
                     0);
    o.nodes = 3;
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    options_command(&o, command, sizeof command);
    assert_string_equal(command, "kvjepsen --workload mixed --context $'a\\377' "
                                 "--fault-start 'echo '\\''$X'\\''' --fault-heal 'a;b' "
                                 "--fault-ms 2500 --concurrency 24");
}

static void a_program_has_its_own_defaults_and_is_repeated_word_for_word(void **state)
{
    char command[256];

    (void)state;
    assert_int_equal(parse("--", NULL), KV_EINVAL);
    assert_int_equal(admit(false, (char *[]){"--nemesis", "partition", "--seed", "2",
                                             "--", "./a b", "", "--", NULL}),
                     0);
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_string_equal(o.env, "proxy");
    assert_int_equal(o.clean_s, 1);
    assert_false(options_is_direct_only(&o));
    assert_false(options_spreads_leaders(&o));
    options_command(&o, command, sizeof command);
    assert_string_equal(command,
                        "kvjepsen --nemesis partition --seed 2 -- './a b' '' --");
}

static void a_programs_defaults_follow_from_its_faults(void **state)
{
    static struct {
        char *words[7];
        uint32_t nodes, time_s, clean_s, quiet_s;
        bool is_temporary;
    } rows[] = {
        {{"--", "a"}, 3, 110, 0, 30, false},
        {{"--endless", "--replicas", "5", "--", "a"}, 5, 110, 0, 10, false},
        {{"--nemesis", "kill", "--", "a"}, 5, 60, 1, 30, false},
        {{"--nemesis", "none", "--", "a"}, 1, 60, 1, 86400, true},
        {{"--nemesis", "none", "--time", "5", "--", "a"}, 1, 5, 1, 30, true},
        {{"--nemesis", "none", "--store", "s", "--", "a"}, 1, 60, 1, 86400, false},
    };

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        assert_int_equal(admit(false, rows[i].words), 0);
        assert_int_equal(options_finish(&o, error, sizeof error), 0);
        assert_int_equal(o.nodes, rows[i].nodes);
        assert_int_equal(o.time_s, rows[i].time_s);
        assert_int_equal(o.clean_s, rows[i].clean_s);
        assert_int_equal(o.quiet_s, rows[i].quiet_s);
        assert_int_equal(options_is_temporary(&o), rows[i].is_temporary);
    }
}

static void a_short_run_gets_a_shorter_clean_phase(void **state)
{
    (void)state;
    assert_int_equal(parse("--time", "5"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), 0);
    assert_int_equal(o.clean_s, 2);
}

static void the_write_quorum_is_from_the_majority_to_all_replicas(void **state)
{
    char w[] = "1", command[256];

    (void)state;
    for (; w[0] <= '6'; w[0]++) {
        assert_int_equal(parse("--write-quorum", w), 0);
        assert_int_equal(options_finish(&o, error, sizeof error),
                         w[0] >= '3' && w[0] <= '5' ? 0 : KV_EINVAL);
    }
    assert_int_equal(parse("--write-quorum=4", "--replicas=3"), 0);
    assert_int_equal(options_finish(&o, error, sizeof error), KV_EINVAL);
    options_command(&o, command, sizeof command);
    assert_non_null(strstr(command, " --write-quorum 4"));
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refuses_what_it_does_not_know),
        cmocka_unit_test(accepts_equals_signs_and_units),
        cmocka_unit_test(names_the_nearest_option_without_the_value),
        cmocka_unit_test(numbers_have_bounds),
        cmocka_unit_test(workloads_beside_are_checked),
        cmocka_unit_test(a_read_level_is_checked),
        cmocka_unit_test(an_old_kvd_before_0_8_is_refused),
        cmocka_unit_test(an_environment_is_checked),
        cmocka_unit_test(derives_what_was_not_given),
        cmocka_unit_test(splits_the_flags_for_kvd),
        cmocka_unit_test(refuses_values_that_contradict),
        cmocka_unit_test(says_the_command_that_repeats_a_run),
        cmocka_unit_test(options_apply_only_to_their_kind_of_run),
        cmocka_unit_test(the_repeated_command_is_quoted_and_has_no_local_options),
        cmocka_unit_test(a_programs_defaults_follow_from_its_faults),
        cmocka_unit_test(a_program_has_its_own_defaults_and_is_repeated_word_for_word),
        cmocka_unit_test(a_short_run_gets_a_shorter_clean_phase),
        cmocka_unit_test(transactions_over_groups_need_two_groups),
        cmocka_unit_test(a_bottleneck_is_checked_and_leaves_time_to_recover),
        cmocka_unit_test(the_write_quorum_is_from_the_majority_to_all_replicas),
    };

    if (argc > 1) {
        cmocka_set_test_filter(argv[1]);
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
