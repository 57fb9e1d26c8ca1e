/* tests/client/test_kvctl_demo.c - `kvctl demo` from start to end, with stand-ins for
 * its nodes. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_nodes.h"

#include <stdio_ext.h>

#include "rpc/leaders.h"
#include "rpc/reply.h"
#include "tests/lib/replies.h"

/* ---- the cluster: it acknowledges two writes, and is silent about all others ---- */

enum reading {
    READS_WELL,
    READS_NOTHING,
    READS_ANOTHER,
    READS_FAIL,
    READS_HANG,
};

static _Atomic enum reading reading;
static struct fake_server *server;

static void key_answer(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3, .rev = 5};
    bool is_second = kv_bytes_equal(q->key, kv_bytes_str("demo/00001"));
    const struct rpc_item item = {
        .value =
            kv_bytes_str(is_second && reading == READS_ANOTHER ? "other" : "write 1"),
        .rev = 5};
    struct rpc_error error = {0};

    if (q->method == RPC_KV_PUT) {
        if (is_second || kv_bytes_equal(q->key, kv_bytes_str("demo/00000"))) {
            rpc_reply_cas(b, q->msgid, &at,
                          &(struct rpc_cas_result){.swapped = true, .rev = 5});
            return;
        }
    } else if (reading == READS_FAIL && is_second) {
        rpc_error_set(&error, KV_EDENIED, "no");
        rpc_reply_error(b, q->msgid, &error);
        return;
    } else if (reading != READS_HANG) {
        rpc_reply_get(b, q->msgid, &at,
                      is_second && reading == READS_NOTHING ? NULL : &item);
        return;
    }
    rpc_leaders_begin(b, 0); /* Says nothing. */
}

/* ---- what happens meanwhile ---- */

/* A step runs once all its conditions hold. A zeroed step ends the list. */
struct step {
    uint32_t puts, gets; /* Conditions: request counts, */
    const char *shown;   /* text on the screen, */
    uint32_t turns;      /* and timer ticks. */
    uint64_t ms;         /* Actions: advance the clock, */
    int signal;
    const char *keys;
    void (*action)(void);
};

static const struct step *step;
static uint32_t puts_before, gets_before, turns;
static int master = -1;
static struct text screen;

static void screen_read(void)
{
    for (ssize_t len = 1; len > 0;) {
        if (screen.len > OUT_MAX / 2) {
            text_clear(&screen);
        }
        len = read(master, screen.bytes + screen.len, OUT_MAX / 4);
        screen.len += len > 0 ? (size_t)len : 0;
        screen.bytes[screen.len] = '\0';
    }
}

static void step_play(void)
{
    if (master >= 0) {
        screen_read();
    }
    if (step->ms == 0 && step->signal == 0 && step->keys == NULL &&
        step->action == NULL) {
        return;
    }
    if (step->shown != NULL && strstr(screen.bytes, step->shown) == NULL) {
        assert_int_equal(write(master, "x", 1), 1); /* Any key triggers a redraw. */
        return;
    }
    if (fake_server_requests(server, RPC_KV_PUT) < puts_before + step->puts ||
        fake_server_requests(server, RPC_KV_GET) < gets_before + step->gets ||
        turns++ < step->turns) {
        return;
    }
    text_clear(&screen);
    fake_clock.elapsed_ms += step->ms;
    if (step->signal != 0) {
        signal_self(step->signal);
    }
    if (step->keys != NULL) {
        assert_int_equal(write(master, step->keys, strlen(step->keys)),
                         strlen(step->keys));
    }
    if (step->action != NULL) {
        step->action();
    }
    turns = 0;
    step++;
}

static const char *played(struct box *box, const struct step *steps, part_fn *part,
                          const char *words)
{
    static const enum rpc_method methods[] = {RPC_KV_PUT, RPC_KV_GET};
    struct text *all;
    char *name;

    server = box->server;
    while (fake_server_open(server) > 0) {
        (void)usleep(200); /* The server is still reading the last run. */
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(methods); i++) {
        fake_server_script(server, (struct fake_step){.method = methods[i],
                                                      .action = FAKE_SAYS,
                                                      .says = key_answer,
                                                      .times = FAKE_FOREVER});
    }
    puts_before = fake_server_requests(server, RPC_KV_PUT);
    gets_before = fake_server_requests(server, RPC_KV_GET);
    step = steps;
    turns = 0;
    loop_hooks.on_tick = step_play;
    if (access("kept", F_OK) == 0) {
        tree_remove("kept");
    }
    all = transcript(box, textf("demo %s", words), part);
    fake_server_forget_script(server);
    for (name = all->bytes; (name = strstr(name, "kvd-demo.")) != NULL; name += 15) {
        memset(name + 9, 'X', 6);
    }
    name = strstr(all->bytes, "(" LOCAL_HOST ":");
    if (name != NULL) { /* Whichever node was asked. */
        memset(strchr(name, ':') + 1, 'X', 5);
    }
    return all->bytes;
}

#define STEPS(...) ((const struct step[]){__VA_ARGS__, {0}})
/* 34 writes are due, and the last two begin when the first two are acknowledged. */
#define WRITES               \
    {                        \
        .turns = 1, .ms = 17 \
    }

static void words_show(void)
{
    (void)lines_await("kept/n3/log", 1);
}

static void reports_each_step_of_a_script(void **state)
{
    struct box *box = *state;
    static char flags[OUT_MAX];

    reading = READS_WELL;
    assert_string_equal(
        played(box,
               STEPS(WRITES, {.puts = 34, .ms = 1482, .action = words_show},
                     {.turns = 2, .ms = 1}, {.turns = 2, .ms = 500}),
               run_hooked,
               "--nodes 3 --keep kept --script 'k 1500ms p2 b1 c 3 b c2 500ms a'"),
        "| q: read back 2 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "!    0.0 s  node 1 killed; 0 acknowledged, 0 lost\n"
        "!    1.5 s  node 2 paused; 2 acknowledged, 0 lost. No majority: reads and "
        "writes wait\n"
        "!    1.5 s  node 1 back; 2 acknowledged, 0 lost\n"
        "!    1.5 s  node 1 cut off; 2 acknowledged, 0 lost. No majority: reads and "
        "writes wait\n"
        "!    1.5 s  node 3 back; 2 acknowledged, 0 lost. No majority: reads and "
        "writes wait\n"
        "!    1.5 s  node 2 cut off; 2 acknowledged, 0 lost. No majority: reads and "
        "writes wait\n"
        "!    2.0 s  all back; 2 acknowledged, 0 lost\n");
    (void)slurp("kept/flags", flags);
    assert_string_equal(
        flags,
        "--initial-cluster 1=127.0.0.1:21010:21011,2=127.0.0.1:21020:21021,"
        "3=127.0.0.1:21030:21031 --replicas 3 --journal-bytes 16M --reserve-bytes 8M "
        "--log-window 8192 --quota-bytes 1G\n");
    assert_string_equal(
        lines_await("kept/n3/log", 1),
        "--id 3 --data-dir kept/n3/data --initial-cluster 1=127.0.0.1:21010:21011,"
        "2=127.0.0.1:21020:21021,3=127.0.0.1:21030:21031 --peer 127.0.0.1:21031 "
        "--http 127.0.0.1:21032 --partition-file kept/partition --replicas 3 "
        "--journal-bytes 16M --reserve-bytes "
        "8M --log-window 8192 --quota-bytes 1G []\n");
}

static void defaults_to_five_nodes_and_deletes_their_directory(void **state)
{
    struct box *box = *state;
    char before[OWN_MAX];

    (void)snprintf(before, sizeof before, "%s",
                   getenv("TMPDIR") != NULL ? getenv("TMPDIR") : "/tmp");
    variable_set("TMPDIR", "bin");
    assert_string_equal(
        played(box, STEPS({0}), run_hooked, "--script 'k5 k4 p4 c3 b5 q'"),
        "| q: read back 0 acknowledged writes, 0 lost. Deleted bin/kvd-demo.XXXXXX\n"
        "! kvd demo: 5 nodes in bin/kvd-demo.XXXXXX\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030,127.0.0.1:21040,127.0.0.1:21050 status\n"
        "! page: http://127.0.0.1:21012\n"
        "!    0.0 s  node 5 killed; 0 acknowledged, 0 lost\n"
        "!    0.0 s  node 4 killed; 0 acknowledged, 0 lost\n"
        "!    0.0 s  node 4 killed; 0 acknowledged, 0 lost\n"
        "!    0.0 s  node 3 cut off; 0 acknowledged, 0 lost. No majority: reads and "
        "writes wait\n"
        "!    0.0 s  node 5 back; 0 acknowledged, 0 lost\n");
    assert_string_equal(
        played(box, STEPS({0}), run_hooked, "--script '' --nodes 3 -o json"),
        "| {\"acknowledged\":0,\"lost\":0,\"unread\":0,\"longest_wait_ms\":0,"
        "\"folder\":\"bin/kvd-demo.XXXXXX\",\"kept\":false}\n"
        "! kvd demo: 3 nodes in bin/kvd-demo.XXXXXX\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n");
    variable_set("TMPDIR", before);
    assert_int_equal(unlink("bin/kvd") + rmdir("bin"), 0);
}

static const char *closing(struct box *box, enum reading how, const struct step *steps,
                           const char *more)
{
    reading = how;
    return played(box, steps, run_hooked,
                  textf("--nodes 3 --keep kept --script 1s %s", more));
}

static void writes_end(void)
{
    gets_before = fake_server_requests(server, RPC_KV_GET);
}

#define TO_THE_END                                 \
    WRITES, {.puts = 34, .ms = 900},               \
    {                                              \
        .turns = 1, .ms = 83, .action = writes_end \
    }

static void reports_a_lost_write(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        closing(box, READS_NOTHING, STEPS(TO_THE_END), "-o json"),
        "| {\"acknowledged\":2,\"lost\":1,\"unread\":0,\"longest_wait_ms\":900,"
        "\"folder\":\"kept\",\"kept\":true}\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints "
        "127.0.0.1:21010,127.0.0.1:21020,127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "! kvctl: first lost write: key demo/00001 was missing; did another "
        "program delete it?\n"
        "= 1\n");
    assert_string_equal(
        closing(box, READS_ANOTHER, STEPS(WRITES, {.puts = 34, .signal = SIGINT}), ""),
        "| q: read back 2 acknowledged writes, 1 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints "
        "127.0.0.1:21010,127.0.0.1:21020,127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "! kvctl: first lost write: key demo/00001 had another value; did another "
        "program change it?\n"
        "= 1\n");
}

static void reading_back_is_given_up_after_90_seconds(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        closing(box, READS_FAIL, STEPS(TO_THE_END, {.gets = 12, .ms = 90000}), ""),
        "| q: read back 1 of 2 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints "
        "127.0.0.1:21010,127.0.0.1:21020,127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "! kvctl: could not read back all writes within 90 s: kv.get \"demo/00001\": "
        "DENIED: no (127.0.0.1:XXXXX); to keep the nodes' logs, use: kvctl demo --keep "
        "DIR\n"
        "= 5\n");
    assert_int_equal(step->ms, 0);
    assert_string_equal(
        closing(box, READS_HANG,
                STEPS(TO_THE_END, {.turns = 2, .ms = 89999}, {.turns = 2, .ms = 1}),
                "-o json"),
        "| {\"acknowledged\":2,\"lost\":0,\"unread\":2,\"longest_wait_ms\":900,"
        "\"folder\":\"kept\",\"kept\":true}\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints "
        "127.0.0.1:21010,127.0.0.1:21020,127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "! kvctl: could not read back all writes within 90 s: the reads were "
        "too slow; to keep the nodes' logs, use: kvctl demo --keep DIR\n"
        "= 5\n");
    assert_int_equal(step->ms, 0);
}

static void first_signal_quits_cleanly_and_second_exits_at_once(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        closing(box, READS_WELL, STEPS(WRITES, {.puts = 34, .signal = SIGTERM}), ""),
        "| q: read back 2 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "= signal 15\n");
    assert_string_equal(
        closing(box, READS_HANG, STEPS(WRITES, {.puts = 34, .signal = SIGHUP}), ""),
        "| q: read back 0 of 2 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "= signal 1\n");
    assert_string_equal(
        closing(box, READS_HANG, STEPS(WRITES, {.puts = 34, .signal = SIGQUIT}), ""),
        "| q: read back 0 of 2 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "= signal 3\n");
    assert_string_equal(
        closing(box, READS_HANG,
                STEPS(WRITES, {.puts = 34, .signal = SIGTERM},
                      {.turns = 3, .signal = SIGINT}),
                ""),
        "| q: read back 0 of 2 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n"
        "= signal 2\n");
}

static void suspended(void)
{
    assert_int_equal(fake_os.raised, SIGTSTP);
    fake_os.raised = 0;
}

static void each_ctrl_z_suspends_the_demo(void **state)
{
    struct box *box = *state;

    assert_string_equal(
        closing(box, READS_WELL,
                STEPS({.signal = SIGTSTP}, {.turns = 3, .action = suspended},
                      {.signal = SIGTSTP},
                      {.turns = 3, .ms = 1000, .action = suspended}),
                ""),
        "| q: read back 0 acknowledged writes, 0 lost. Kept kept\n"
        "! kvd demo: 3 nodes in kept\n"
        "! other terminals: kvctl --endpoints 127.0.0.1:21010,127.0.0.1:21020,"
        "127.0.0.1:21030 status\n"
        "! page: http://127.0.0.1:21012\n");
}

static void dir_spoil(void)
{
    tree_remove("kept/n2");
    file_create("kept/n2", "");
}

static void exits_if_a_node_or_port_cannot_be_started(void **state)
{
    struct box *box = *state;

    assert_string_equal(played(box, STEPS({.turns = 1, .ms = 1, .action = dir_spoil}),
                               run_hooked, "--nodes 3 --keep kept --script 'k2 1ms q'"),
                        "| q: read back 0 acknowledged writes, 0 lost. Kept kept\n"
                        "! kvd demo: 3 nodes in kept\n"
                        "! other terminals: kvctl --endpoints "
                        "127.0.0.1:21010,127.0.0.1:21020,127.0.0.1:21030 status\n"
                        "! page: http://127.0.0.1:21012\n"
                        "!    0.0 s  node 2 killed; 0 acknowledged, 0 lost\n"
                        "! kvctl: cannot restart a node: Not a directory\n"
                        "= 7\n");
    ports.from = ports.to = 21011;
    ports.error = EACCES;
    assert_string_equal(
        played(box, STEPS({0}), run_hooked, "--nodes 3 --keep kept --script q"),
        "! kvctl: cannot bind ports of 127.0.0.1 from 21000 to 21099: Permission "
        "denied. See: ip address show lo\n"
        "= 7\n");
}

static void rejects_invalid_options(void **state)
{
    struct box *box = *state;

    variable_set("PATH", "");
    says(box, "demo --nodes 4 --script q",
         "! kvctl: --nodes 4: the demo runs 3 or 5 nodes\n"
         "= 2\n");
    says(box, "demo --context a --script q",
         "! kvctl: demo starts its own cluster; omit --endpoints and --context\n"
         "= 2\n");
    says(box,
         textf("demo --endpoints %s --script q", fake_server_endpoint(box->server)),
         "! kvctl: demo starts its own cluster; omit --endpoints and --context\n"
         "= 2\n");
    says(box, "demo --nodes 3 --script 'k3 k4'",
         "! kvctl: --script: \"k4\" refers to a node that does not exist; for example: "
         "'k2 3s b2 p1 500ms c3 a q'\n"
         "= 2\n");
    says(box, textf("demo --script %s", repeated('w', 65)),
         "! kvctl: --script: "
         "\"wwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwwww\" is "
         "neither a key nor a duration; for example: 'k2 3s b2 p1 500ms c3 a q'\n"
         "= 2\n");
    says(box, "demo",
         "! kvctl: demo needs a terminal or a script; for example: kvctl demo --script "
         "'k2 3s b2 p1 3s a q'\n"
         "= 2\n");
    says(box, "demo --script q",
         "! kvctl: cannot find kvd next to kvctl or in PATH; install the kvd package, "
         "or build it with: make\n"
         "= 2\n");
}

/* ---- with a screen ---- */

static int on_screen(struct ctl *ctl)
{
    char name[64];
    int out = dup(STDOUT_FILENO), slave, status;
    struct termios after;

    master = terminal_open(name, sizeof name);
    slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);
    (void)fcntl(master, F_SETFL, O_NONBLOCK);
    (void)dup2(slave, STDIN_FILENO);
    (void)dup2(slave, STDOUT_FILENO);
    variable_set("TERM", "xterm");
    variable_set("NO_COLOR", "1");
    text_clear(&screen);
    status = run_hooked(ctl);
    if (master < 0) { /* The last line has nowhere to go. */
        __fpurge(stdout);
        clearerr(stdout);
    } else {
        (void)fflush(stdout);
        assert_int_equal(tcgetattr(slave, &after), 0);
        assert_true((after.c_lflag & ECHO) != 0);
        while (strstr(screen.bytes, "Kept kept\n") == NULL) {
            screen_read();
        }
        (void)close(master);
    }
    (void)dup2(out, STDOUT_FILENO);
    (void)close(out);
    (void)close(slave);
    master = -1;
    return status;
}

static void hang_up(void)
{
    (void)close(master);
    master = -1;
}

static void keystrokes_select_nodes_and_inject_faults(void **state)
{
    struct box *box = *state;

    reading = READS_WELL;
    assert_string_equal(
        played(box,
               STEPS({.shown = "> node 1   leads 1", .keys = "\033[Ap"},
                     {.shown = "> node 1   paused, 0 s", .keys = "\033[B\033[B\033[Bk"},
                     {.shown = "> node 3   killed, 0 s", .keys = "\033[Ac"},
                     {.shown = "> node 2   cut off, 0 s", .keys = "1b"},
                     {.shown = "No majority: 2 of 3", .keys = "a"},
                     {.shown = "node 3   starting", .keys = "q"}),
               on_screen, "--nodes 3 --keep kept"),
        "! kvd demo: 3 nodes in kept\n");
    assert_null(step->keys);
    assert_string_equal(
        strstr(screen.bytes, "\033[?1049l"),
        "\033[?1049lq: read back 0 acknowledged writes, 0 lost. Kept kept\n");
}

static void exits_when_the_terminal_hangs_up(void **state)
{
    struct box *box = *state;

    assert_string_equal(played(box,
                               STEPS({.shown = "> node 2   cut", .action = hang_up}),
                               on_screen, "--nodes 3 --keep kept --script c2"),
                        "! kvd demo: 3 nodes in kept\n"
                        "= signal 1\n");
}

static const struct CMUnitTest tests[] = {
    WITH_NODES(reports_each_step_of_a_script),
    WITH_NODES(defaults_to_five_nodes_and_deletes_their_directory),
    WITH_NODES(reports_a_lost_write),
    WITH_NODES(reading_back_is_given_up_after_90_seconds),
    WITH_NODES(first_signal_quits_cleanly_and_second_exits_at_once),
    WITH_NODES(each_ctrl_z_suspends_the_demo),
    WITH_NODES(exits_if_a_node_or_port_cannot_be_started),
    WITH_NODES(rejects_invalid_options),
    WITH_NODES(keystrokes_select_nodes_and_inject_faults),
    WITH_NODES(exits_when_the_terminal_hangs_up),
};

BOX_MAIN("client/kvctl_demo", tests)
