/* tests/client/test_kvctl_endpoints.c - endpoint discovery and its error messages. */
#include "tests/lib/kvctl_fixture.h"

static void exits_3_if_no_endpoint_is_reachable(void **state)
{
    struct box *box = *state;

    box->without_endpoints = true;
    assert_int_equal(run(box, "--endpoints 127.0.0.1:1,127.0.0.1:2 get greeting"), 3);
    assert_message(box, "127.0.0.1:1 (connection refused), 127.0.0.1:2 (connection "
                        "refused). Start kvd there");
    for (int i = 0; i < 8; i++) { /* Each once, in whatever order they are asked. */
        assert_int_equal(run(box, "--endpoints 127.0.0.1:11,127.0.0.1:1 get k"), 3);
        assert_non_null(strstr(box->err, "127.0.0.1:1 (connection refused)"));
        assert_non_null(strstr(box->err, "127.0.0.1:11 (connection refused)"));
    }
    assert_int_equal(run(box, "get greeting"), 3);
    assert_message(box, "specify them with: --endpoints");
    assert_int_equal(run(box, "status --endpoints 127.0.0.1:1"), 3);
}

/* They stay when a program that is no shell reads a file of variables. */
static void quotes_and_line_ends_around_variables_mean_nothing(void **state)
{
    struct box *box = *state;
    char text[128];

    (void)snprintf(text, sizeof text, "\"http://%s/, \"\r",
                   fake_server_endpoint(box->server));
    assert_int_equal(setenv("KVCTL_ENDPOINTS", text, 1), 0);
    assert_int_equal(setenv("KVCTL_OUTPUT", "'JSON'\r", 1), 0);
    assert_int_equal(setenv("KVCTL_LEVEL", " Stale\r\n", 1), 0);
    assert_int_equal(setenv("KVCTL_MAX_AGE", "\"2 s\"", 1), 0);
    assert_int_equal(setenv("KVCTL_FENCE", "\"\"\r", 1), 0);
    box->without_endpoints = true;
    assert_int_equal(run(box, "put greeting hello"), 0);
    assert_int_equal(run(box, "get greeting"), 0);
    json_decref(parse(box));
    assert_int_equal(unsetenv("KVCTL_FENCE"), 0);
}

static void reports_a_mistyped_variable(void **state)
{
    struct box *box = *state;

    assert_int_equal(setenv("KVCTL_ENDPOINT", "127.0.0.1:2", 1), 0);
    assert_int_equal(run(box, "put a b"), 0); /* --endpoints says where to go. */
    box->without_endpoints = true;
    assert_int_equal(run(box, "get a"), 2);
    assert_message(
        box,
        "unknown environment variable KVCTL_ENDPOINT; did you mean KVCTL_ENDPOINTS?");
    assert_int_equal(unsetenv("KVCTL_ENDPOINT"), 0);
}

/* Only where it can be typed. */
static void make_up_is_advised_beside_its_makefile_only(void **state)
{
    struct box *box = *state;
    FILE *file;

    box->without_endpoints = true;
    assert_int_equal(mkdir("cluster", 0700), 0);
    file = fopen("cluster/endpoints", "we");
    assert_non_null(file);
    (void)fputs("\xef\xbb\xbf"
                "127.0.0.1:1\r\n",
                file);
    (void)fclose(file);
    assert_int_equal(run(box, "get greeting"), 3);
    assert_message(box, "127.0.0.1:1 (connection refused). Start kvd there");
    assert_int_equal(mkdir("scripts", 0700), 0);
    assert_int_equal(symlink("/bin/true", "scripts/cluster.sh"), 0);
    assert_int_equal(run(box, "get greeting"), 3);
    assert_message(box, "Is the cluster up? Try: make up");
    assert_int_equal(run(box, "get greeting --endpoints 127.0.0.1:1"), 3);
    assert_null(strstr(box->err, "make up"));
    (void)unlink("scripts/cluster.sh");
    (void)rmdir("scripts");
}

static void finds_the_endpoints_below_the_current_directory(void **state)
{
    struct box *box = *state;
    FILE *file;

    assert_int_equal(mkdir("cluster", 0700), 0);
    file = fopen("cluster/endpoints", "we");
    assert_non_null(file);
    (void)fprintf(file, "127.0.0.1:1,%s\n", fake_server_endpoint(box->server));
    (void)fclose(file);
    box->without_endpoints = true;
    assert_int_equal(run(box, "put greeting hello"), 0);
    assert_int_equal(setenv("KVCTL_ENDPOINTS", "127.0.0.1:2", 1), 0);
    assert_int_equal(run(box, "get greeting"), 3); /* The environment comes first. */
    assert_message(box, "127.0.0.1:2");
}

/* Writes an endpoints file in an existing directory. */
static void endpoints_write(const char *path, const char *text)
{
    FILE *file = fopen(path, "we");

    assert_non_null(file);
    (void)fputs(text, file);
    assert_int_equal(fclose(file), 0);
}

/* A program knows the cluster that its own repository has started, wherever it runs. */
static void finds_the_endpoints_beside_its_build_dir(void **state)
{
    static const char *const directories[] = {"top", "top/build", "top/cluster",
                                              "top/scripts", "cluster"};
    struct box *box = *state;
    char program[512];
    char hint[512];
    char command[OWN_MAX * 2];
    char own[OWN_MAX] = "";

    for (size_t i = 0; i < KV_ARRAY_COUNT(directories); i++) {
        assert_int_equal(mkdir(directories[i], 0700), 0);
    }
    assert_true(readlink("/proc/self/exe", own, sizeof own - 1) > 0);
    (void)snprintf(program, sizeof program, "%s/top/build/kvctl", box->directory);
    (void)snprintf(command, sizeof command, "cp '%s' '%s'", own, program);
    assert_int_equal(system(command), 0);
    box->program = program;
    box->without_endpoints = true;

    endpoints_write("cluster/endpoints", "127.0.0.1:2");
    endpoints_write("top/cluster/endpoints", fake_server_endpoint(box->server));
    assert_int_equal(run(box, "put greeting hello"), 0);
    endpoints_write("top/cluster/endpoints", "127.0.0.1:1");
    assert_int_equal(symlink("/bin/true", "top/scripts/cluster.sh"), 0);
    assert_int_equal(run(box, "get greeting"), 3);
    (void)snprintf(hint, sizeof hint, "Try: make -C %s/top up\n", box->directory);
    assert_message(box, hint);

    assert_int_equal(unlink("top/cluster/endpoints"), 0);
    assert_int_equal(run(box, "get greeting"), 3);
    assert_message(box, "127.0.0.1:2 (connection refused)");
    assert_int_equal(unlink("cluster/endpoints"), 0);
    assert_int_equal(run(box, "get greeting"), 3);
    (void)snprintf(
        hint, sizeof hint,
        "no endpoints are configured; start a cluster with: make -C %s/top up, or "
        "specify endpoints with: --endpoints HOST:PORT,... (or, for example: export "
        "KVCTL_ENDPOINTS=127.0.0.1:7410)\n",
        box->directory);
    assert_message(box, hint);

    (void)unlink("top/scripts/cluster.sh");
    (void)unlink("top/build/kvctl");
    for (size_t i = KV_ARRAY_COUNT(directories); i > 0; i--) {
        assert_int_equal(rmdir(directories[i - 1]), 0);
    }
}

static void endpoints_that_cannot_be_read_are_named(void **state)
{
    struct box *box = *state;

    box->without_endpoints = true;
    assert_int_equal(mkdir("cluster", 0700), 0);
    assert_int_equal(symlink("endpoints", "cluster/endpoints"), 0); /* A circle. */
    assert_int_equal(run(box, "get greeting"), 3);
    assert_message(
        box, "cannot read the endpoints from ./cluster/endpoints: Too many levels of "
             "symbolic links; specify them with: --endpoints HOST:PORT,...");
    (void)unlink("cluster/endpoints");
    endpoints_write("cluster/endpoints", " \n"); /* Says nothing. */
    assert_int_equal(run(box, "get greeting"), 3);
    assert_message(box, "no endpoints are configured; specify them with");
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(finds_the_endpoints_beside_its_build_dir),
    WITH_BOX(endpoints_that_cannot_be_read_are_named),
    WITH_BOX(exits_3_if_no_endpoint_is_reachable),
    WITH_BOX(quotes_and_line_ends_around_variables_mean_nothing),
    WITH_BOX(reports_a_mistyped_variable),
    WITH_BOX(make_up_is_advised_beside_its_makefile_only),
    WITH_BOX(finds_the_endpoints_below_the_current_directory),
};

BOX_MAIN("client/kvctl_endpoints", tests)
