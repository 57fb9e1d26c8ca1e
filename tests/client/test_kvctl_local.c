/* tests/client/test_kvctl_local.c - local nodes: finding kvd, ports, arguments and
 * exits. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_nodes.h"

#include "client/kvctl/core/call.h"

static struct local_options options;
static struct local local;
static bool has_loop;

static bool time_pass(uint64_t ms)
{
    fake_clock.elapsed_ms += ms;
    return false;
}

static void options_reset(uint32_t nodes)
{
    options = (struct local_options){
        .name = "t", .parent = ".", .keep = "kept", .nodes = nodes};
    has_loop = true;
    loop_hooks.on_wait = time_pass;
    fake_clock.elapsed_ms = 0;
    text_clear(&ports.bound);
    text_clear(&ports.asked);
    if (access("kept", F_OK) == 0) {
        tree_remove("kept");
    }
}

static int closed(int status)
{
    loop_hooks.ctl = NULL;
    return local_close(&local) ? status : -1;
}

static int opens(struct ctl *ctl)
{
    int status = local_open(&local, ctl, &options);

    if (status == CTL_OK) {
        printf("%s in %s\n%s\n%s\nbound%s\n", local.kvd, local.directory,
               local.endpoints, local.cluster, ports.bound.bytes);
    }
    return closed(status);
}

static int begin(struct ctl *ctl)
{
    int status = has_loop ? ctl_loop_open(ctl) : CTL_OK;

    loop_hooks.ctl = ctl;
    status = status != CTL_OK ? status : local_open(&local, ctl, &options);
    return status != CTL_OK ? status : local_run(&local);
}

static int runs(struct ctl *ctl)
{
    int status = begin(ctl);

    for (uint32_t id = 1; status == CTL_OK && id <= options.nodes; id++) {
        printf("%s", lines_await(textf("kept/n%u/log", id), 1));
    }
    if (status == CTL_OK) {
        printf("asked%s\n", ports.asked.bytes);
    }
    return closed(status);
}

static void kvd_is_the_first_program_of_that_name_in_path(void **state)
{
    struct box *box = *state;

    options_reset(1);
    file_create("plain/kvd", "");
    file_create("dir/kvd/a", "");
    kvd_write("kvd", "");
    kvd_write("last/kvd", "");
    variable_set("PATH", "plain::dir:none:bin:last");
    part_says(box, opens, "status",
              "| bin/kvd in kept\n"
              "| 127.0.0.1:15010\n"
              "| 1=127.0.0.1:15010:15011\n"
              "| bound 1:15010 1:15011 1:15012\n");
    options_reset(1);
    variable_set("PATH", "plain:dir:");
    part_says(
        box, opens, "status",
        "! kvctl: cannot find kvd next to kvctl or in PATH; install the kvd package, "
        "or build it with: make\n"
        "= 2\n");
    variable_set("PATH", NULL);
    part_says(
        box, opens, "status",
        "! kvctl: cannot find kvd next to kvctl or in PATH; install the kvd package, "
        "or build it with: make\n"
        "= 2\n");
    assert_string_equal(ports.bound.bytes, "");
}

static void a_busy_port_moves_all_ports_up_by_100(void **state)
{
    struct box *box = *state;

    options_reset(2);
    options.port_base = 30000;
    ports.from = ports.to = 30021;
    ports.error = EADDRINUSE;
    part_says(box, opens, "status",
              "| bin/kvd in kept\n"
              "| 127.0.0.1:30110,127.0.0.1:30120\n"
              "| 1=127.0.0.1:30110:30111,2=127.0.0.1:30120:30121\n"
              "| bound 1:30010 1:30011 1:30012 1:30020 1:30110 1:30111 1:30112 "
              "1:30120 1:30121 1:30122\n");
    options_reset(1);
    ports.from = 15000;
    ports.to = 19899;
    part_says(box, opens, "status",
              "| bin/kvd in kept\n"
              "| 127.0.0.1:19910\n"
              "| 1=127.0.0.1:19910:19911\n"
              "| bound 1:19910 1:19911 1:19912\n");
    options_reset(1);
    ports.to = 19910;
    part_says(
        box, opens, "status",
        "! kvctl: cannot bind ports of 127.0.0.1 from 15000 to 19999: Address already "
        "in use. See: ss -tanp\n"
        "= 7\n");
    ports.error = EADDRNOTAVAIL;
    part_says(
        box, opens, "status",
        "! kvctl: cannot bind ports of 127.0.0.1 from 15000 to 15099: Cannot assign "
        "requested address. See: ip address show lo\n"
        "= 7\n");
    assert_int_equal(access("kept", F_OK), -1);
}

static void each_node_gets_its_arguments_and_is_polled_until_ready(void **state)
{
    struct box *box = *state;
    static const char *const flags[] = {"--one", "two", NULL};
    char request[200] = "";

    variable_set("NOTIFY_SOCKET", "a");
    variable_set("JOURNAL_STREAM", "b");
    variable_set("KVD_FAILPOINTS", "c");
    options_reset(3);
    ports.unready = 2;
    part_says(
        box, runs, "status",
        "| --id 1 --data-dir kept/n1/data --initial-cluster 1=127.0.0.1:15010:15011,"
        "2=127.0.0.1:15020:15021,3=127.0.0.1:15030:15031 --peer 127.0.0.1:15011 --http "
        "127.0.0.1:15012 []\n"
        "| --id 2 --data-dir kept/n2/data --initial-cluster 1=127.0.0.1:15010:15011,"
        "2=127.0.0.1:15020:15021,3=127.0.0.1:15030:15031 --peer 127.0.0.1:15021 --http "
        "127.0.0.1:15022 []\n"
        "| --id 3 --data-dir kept/n3/data --initial-cluster 1=127.0.0.1:15010:15011,"
        "2=127.0.0.1:15020:15021,3=127.0.0.1:15030:15031 --peer 127.0.0.1:15031 --http "
        "127.0.0.1:15032 []\n"
        "| asked 15012 15012 15012 15022 15032\n");
    assert_int_equal(fake_clock.elapsed_ms, 100);
    assert_true(read(ports.page, request, sizeof request - 1) > 0);
    assert_string_equal(request, "GET /readyz?brief HTTP/1.1\r\n"
                                 "Host: 127.0.0.1\r\n"
                                 "Connection: close\r\n"
                                 "\r\n");
    options_reset(1);
    options.flags = flags;
    options.may_partition = true;
    has_loop = false;
    ports.unready = 1;
    part_says(
        box, runs, "status",
        "| --id 1 --data-dir kept/n1/data --initial-cluster 1=127.0.0.1:15010:15011 "
        "--peer 127.0.0.1:15011 --http 127.0.0.1:15012 --partition-file "
        "kept/partition --one two []\n"
        "| asked 15012 15012\n");
}

static bool end_await(uint64_t ms)
{
    (void)child_await();
    return time_pass(ms);
}

static void kvd_ends(const char *script)
{
    options_reset(2);
    kvd_write("bin/kvd", textf("[ $2 = 2 ] || exec sleep 300\n%s", script));
    ports.unready = UINT32_MAX;
    loop_hooks.on_wait = end_await;
}

static void reports_an_exited_node_with_its_last_output(void **state)
{
    struct box *box = *state;

    kvd_ends("echo first; echo last words >&2; echo; exit 3");
    part_says(box, runs, "status",
              "! kvctl: node 2 exited with status 3: last words\n"
              "= 7\n");
    kvd_ends("printf x; kill -KILL $$");
    part_says(box, runs, "status",
              "! kvctl: node 2 exited with status 137: x\n"
              "= 7\n");
    kvd_ends("echo; cat");
    stdin_set(box, "not for a node\n");
    part_says(box, runs, "status",
              "! kvctl: node 2 exited with status 0: its log is empty\n"
              "= 7\n");
    kvd_ends("printf '%02000d\\n%s' 0 end");
    part_says(box, runs, "status",
              "! kvctl: node 2 exited with status 0: end\n"
              "= 7\n");
    kvd_ends("printf '1%01023d' 0");
    assert_int_equal(run_part(box, "status", runs), CTL_DATA);
    assert_message(box, "status 0: 10000");
    options_reset(1);
    loop_hooks.on_wait = end_await;
    file_create("bin/kvd", "#!/no/such/shell\n");
    part_says(
        box, runs, "status",
        "! kvctl: node 1 exited with status 127: cannot run bin/kvd: No such file or "
        "directory\n"
        "= 7\n");
}

static bool log_await(uint64_t ms)
{
    (void)lines_await("kept/n1/log", 1);
    fake_clock.elapsed_ms += fake_clock.elapsed_ms == 0 ? 120000 : ms;
    return false;
}

static bool interrupt(uint64_t ms)
{
    (void)ms;
    signal_self(SIGINT);
    return false;
}

static void waiting_ends_after_two_minutes_or_at_a_signal(void **state)
{
    struct box *box = *state;

    kvd_write("bin/kvd", "echo still busy; exec sleep 300");
    options_reset(1);
    ports.connect_error = ECONNREFUSED;
    loop_hooks.on_wait = log_await;
    part_says(box, runs, "status",
              "! kvctl: node 1 is not ready after 120 s: still busy\n"
              "= 3\n");
    assert_int_equal(fake_clock.elapsed_ms, 120050);
    options_reset(1);
    loop_hooks.on_wait = interrupt;
    part_says(box, runs, "status", "= signal 2\n");
    assert_string_equal(ports.asked.bytes, " 15012");
    options_reset(1);
    ports.connect_error = ENETUNREACH;
    part_says(
        box, runs, "status",
        "! kvctl: cannot reach 127.0.0.1: Network is unreachable. See: ip address show "
        "lo\n"
        "= 3\n");
}

static int obstructed(struct ctl *ctl)
{
    int status = local_open(&local, ctl, &options);

    file_create("kept/n2", "");
    status = status != CTL_OK ? status : local_run(&local);
    tree_remove("kept");
    assert_int_equal(local_start(&local, 2), ENOENT);
    return closed(status);
}

static void a_node_without_a_dir_is_not_started(void **state)
{
    struct box *box = *state;

    options_reset(3);
    part_says(box, obstructed, "status",
              "! kvctl: cannot start node 2 in kept: Not a directory\n"
              "= 7\n");
}

static int lives(struct ctl *ctl)
{
    struct stat st;
    pid_t pid;

    assert_int_equal(begin(ctl), CTL_OK);
    pid = local.nodes[2].pid;
    (void)lines_await("kept/n2/log", 1);
    assert_int_equal(getsid(pid), pid);
    assert_int_equal(stat("kept/n2", &st), 0);
    assert_int_equal(st.st_mode & 0777, 0700);
    local_pause(&local, 2, true);
    assert_paused(pid);
    assert_true(local_runs(&local, 2));
    local_pause(&local, 2, false);
    assert_not_paused(pid);
    local_kill(&local, 2);
    assert_int_equal(local.nodes[2].pid, 0);
    assert_int_equal(local.nodes[2].ended, 128 + SIGKILL);
    assert_false(local_runs(&local, 2));
    assert_true(local_runs(&local, 1));
    assert_int_equal(local_start(&local, 2), 0);
    (void)lines_await("kept/n2/log", 2); /* Appended to its earlier output. */
    assert_int_equal(stat("kept/n2/log", &st), 0);
    assert_int_equal(st.st_mode & 0777, 0600);
    local_log_trim(&local, 2, (uint64_t)st.st_size);
    assert_int_equal(slurp("kept/n2/log", (char[OUT_MAX]){0}), st.st_size);
    local_log_trim(&local, 2, (uint64_t)st.st_size - 1);
    assert_int_equal(slurp("kept/n2/log", (char[OUT_MAX]){0}), 0);
    for (int i = 0; i < LOCAL_PORTS; i++) {
        socklen_t len = sizeof(int);
        int is_shared = 0;

        assert_int_equal(getsockopt(local.nodes[2].held[i], SOL_SOCKET, SO_REUSEADDR,
                                    &is_shared, &len),
                         0);
        assert_true(is_shared);
    }
    return closed(CTL_OK);
}

static void a_node_is_paused_killed_and_started_again(void **state)
{
    struct box *box = *state;

    options_reset(2);
    part_says(box, lives, "status", "");
}

static int points(struct ctl *ctl)
{
    static const char *const names[] = {"KVCTL_ENDPOINTS", "KVCTL_CONTEXT",
                                        "KVCTL_LEVEL", "KVCTL_MAX_AGE", "KVCTL_FENCE"};

    assert_int_equal(ctl_open(ctl), CTL_OK);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        variable_set(names[i], "x");
    }
    ctl->cluster_dir = ctl->tls_dir = ctl->context = "x";
    ctl->is_secret_typed = true;
    ctl->failures[0] = ctl->url.secret[0] = 'x';
    ctl->given |= CTL_BIT(CONTEXT) | CTL_BIT(SECRET_FILE) | CTL_BIT(TOKEN);
    assert_int_equal(local_open(&local, ctl, &options), CTL_OK);
    local_point(&local, ctl);
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        assert_null(getenv(names[i]));
    }
    assert_true(ctl->given == CTL_BIT(RAW));
    assert_true(ctl->values[CTL_OPT_ENDPOINTS] == NULL &&
                ctl->values[CTL_OPT_FENCE] == NULL);
    assert_true(ctl->client == NULL && ctl->context == NULL && ctl->tls_dir == NULL);
    assert_true(ctl->cluster_dir == NULL && !ctl->is_secret_typed);
    printf("%s from %s%s%s\n", ctl->endpoints, ctl->endpoints_from, ctl->failures,
           ctl->url.secret);
    return closed(CTL_OK);
}

static void local_nodes_replace_the_users_endpoints_and_options(void **state)
{
    struct box *box = *state;

    options_reset(2);
    part_says(box, points,
              textf("get k --raw --fence a:1 --endpoints %s",
                    fake_server_endpoint(box->server)),
              "| 127.0.0.1:15010,127.0.0.1:15020 from kept\n");
}

/* Prints the directory's name without the random part. */
static int temporary(struct ctl *ctl)
{
    int status = local_open(&local, ctl, &options);

    if (status == CTL_OK) {
        printf("%.*s\n", (int)strlen(local.directory) - 6, local.directory);
        file_create(textf("%s/n1/mark", local.directory), "");
    }
    status = closed(status);
    assert_true(local.directory == NULL || access(local.directory, F_OK) != 0);
    return status;
}

static void a_dir_that_is_not_kept_is_in_tmpdir_and_goes(void **state)
{
    struct box *box = *state;
    char before[OWN_MAX];

    (void)snprintf(before, sizeof before, "%s",
                   getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp");
    options_reset(1);
    options.keep = NULL;
    variable_set("TMPDIR", "");
    part_says(box, temporary, "status", "| ./kvd-t.\n");
    variable_set("TMPDIR", "bin/");
    part_says(box, temporary, "status", "| bin/kvd-t.\n");
    variable_set("TMPDIR", "missing");
    part_says(
        box, temporary, "status",
        "! kvctl: cannot create a directory in missing: No such file or directory; set "
        "TMPDIR to use another location\n"
        "= 7\n");
    variable_set("TMPDIR", before);
    options.keep = "bin";
    part_says(
        box, opens, "status",
        "! kvctl: --keep bin: the directory is in use or not empty; specify a new or "
        "empty directory\n"
        "= 2\n");
    options.keep = "bin/kvd";
    part_says(
        box, opens, "status",
        "! kvctl: --keep bin/kvd: Not a directory; specify a new or empty directory\n"
        "= 2\n");
    options.keep = "a/b";
    part_says(box, opens, "status",
              "! kvctl: --keep a/b: No such file or directory; specify a new or empty "
              "directory\n"
              "= 2\n");
}

static const struct CMUnitTest tests[] = {
    WITH_NODES(kvd_is_the_first_program_of_that_name_in_path),
    WITH_NODES(a_busy_port_moves_all_ports_up_by_100),
    WITH_NODES(each_node_gets_its_arguments_and_is_polled_until_ready),
    WITH_NODES(reports_an_exited_node_with_its_last_output),
    WITH_NODES(waiting_ends_after_two_minutes_or_at_a_signal),
    WITH_NODES(a_node_without_a_dir_is_not_started),
    WITH_NODES(a_node_is_paused_killed_and_started_again),
    WITH_NODES(local_nodes_replace_the_users_endpoints_and_options),
    WITH_NODES(a_dir_that_is_not_kept_is_in_tmpdir_and_goes),
};

BOX_MAIN("client/kvctl_local", tests)
