/* tests/client/test_kvctl_top_screen.c - `kvctl top` on a terminal of its own. */
#include "tests/lib/kvctl_fixture.h"

#include <sys/ioctl.h>

#include "tests/rpc/diagnostics_sample.h"

#define OPEN  "\033[?1049h\033[?7l\033[?25l"
#define CLOSE "\033[?25h\033[?7h\033[?1049l"
#define HEAD       \
    "\033[H\033[J" \
    "cluster 00000000000000c1, reported by node 1      q quits\n\n"
#define HEADS                                             \
    "NODE  READS/s  WRITES/s  GET p50/p99  PUT p50/p99  " \
    "DISK SYNC  LEADS  BEHIND  FREE\n"
#define ROW(node)                                             \
    node "     -        -         -            -            " \
         "-          1      0       40 GB\n"
#define WELL "\nThis cluster can lose 1 more node."

struct screen {
    struct box *box;
    int master;
    pid_t pid;
    struct termios before;
};

static void says_report(struct buf *b, const struct rpc_request *q)
{
    const struct rpc_at at = {.group = 1, .node = 1, .term = 3};
    struct buf report;

    buf_init(&report, 1024 * 1024);
    diag_encode(&report, &world.r);
    rpc_reply_get(b, q->msgid, &at, &(struct rpc_item){.value = buf_bytes(&report)});
    buf_close(&report);
}

/* The first question gets the world's report, all others an error. */
static struct screen screen_begin(struct box *box, unsigned short rows)
{
    char name[64], own[OWN_MAX] = "";
    char *argv[] = {own, (char *)"kvctl", (char *)"top", NULL};
    struct screen s = {.box = box, .master = terminal_open(name, sizeof name)};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t how;

    fake_server_script(box->server, (struct fake_step){.method = RPC_CLUSTER_FACTS,
                                                       .action = FAKE_SAYS,
                                                       .says = says_report});
    assert_int_equal(setenv("KVCTL_ENDPOINTS", fake_server_endpoint(box->server), 1),
                     0);
    box->out_len = 0;
    box->out[0] = '\0';
    assert_true(readlink("/proc/self/exe", own, sizeof own - 1) > 0);
    assert_int_equal(ioctl(s.master, TIOCSWINSZ, &(struct winsize){.ws_row = rows}), 0);
    assert_int_equal(tcgetattr(s.master, &s.before), 0);
    (void)posix_spawnattr_init(&how);
    (void)posix_spawnattr_setflags(&how, POSIX_SPAWN_SETSID);
    (void)posix_spawn_file_actions_init(&actions);
    (void)posix_spawn_file_actions_addopen(&actions, 0, name, O_RDWR, 0);
    (void)posix_spawn_file_actions_adddup2(&actions, 0, 1);
    (void)posix_spawn_file_actions_adddup2(&actions, 0, 2);
    assert_int_equal(posix_spawn(&s.pid, own, &actions, &how, argv, environ), 0);
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)posix_spawnattr_destroy(&how);
    return s;
}

/* False: kvctl has ended. */
static bool screen_read(const struct screen *s)
{
    struct box *box = s->box;
    ssize_t len = read(s->master, box->out + box->out_len, OUT_MAX - 1 - box->out_len);

    box->out_len += len > 0 ? (size_t)len : 0;
    box->out[box->out_len] = '\0';
    return len > 0;
}

/* A kvctl command in `plain` must appear with the endpoint of this cluster. */
static void screen_begins_with(const struct screen *s, const char *plain)
{
    static char got[OUT_MAX], text[OUT_MAX];
    const char *command = strstr(plain, "kvctl ");

    if (command == NULL) {
        (void)snprintf(text, sizeof text, "%s", plain);
    } else {
        (void)snprintf(
            text, sizeof text, "%.*skvctl --endpoints %s %s", (int)(command - plain),
            plain, fake_server_endpoint(s->box->server), command + strlen("kvctl "));
    }
    while (s->box->out_len < strlen(text) &&
           strncmp(s->box->out, text, s->box->out_len) == 0 && screen_read(s)) {
    }
    (void)snprintf(got, sizeof got, "%.*s", (int)strlen(text), s->box->out);
    assert_string_equal(got, text);
}

/* Presses keys; the terminal is left as it was. Returns the status of waitpid(). */
static int screen_end(const struct screen *s, const char *keys)
{
    struct termios after;
    int status = -1;

    assert_int_equal(write(s->master, keys, strlen(keys)), strlen(keys));
    while (screen_read(s)) {
    }
    assert_int_equal(waitpid(s->pid, &status, 0), s->pid);
    /* A read that overlaps kvctl's exit can fail with EIO before the last output. */
    while (screen_read(s)) {
    }
    assert_string_equal(s->box->out + s->box->out_len - strlen(CLOSE), CLOSE);
    assert_int_equal(tcgetattr(s->master, &after), 0);
    assert_int_equal(after.c_lflag, s->before.c_lflag);
    assert_memory_equal(after.c_cc, s->before.c_cc, sizeof after.c_cc);
    (void)close(s->master);
    return status;
}

static void shows_as_many_nodes_as_fit(void **state)
{
    static const struct {
        unsigned short rows;
        const char *keys, *text;
    } cases[] = {
        {0, "q", OPEN HEAD HEADS ROW("1") ROW("2") ROW("3") WELL},
        {12, "Q", OPEN HEAD HEADS ROW("1") ROW("2") ROW("3") WELL},
        {11, "qx",
         OPEN HEAD HEADS ROW("1") ROW("2") "and 1 more: kvctl top --count 1\n" WELL},
        {9, "xq", OPEN HEAD HEADS ROW("1") "and 2 more: kvctl top --count 1\n" WELL},
    };

    world_make(3, 3, 3);
    for (size_t i = 0; i < KV_ARRAY_COUNT(cases); i++) {
        struct screen s = screen_begin(*state, cases[i].rows);

        screen_begins_with(&s, cases[i].text);
        assert_int_equal(screen_end(&s, cases[i].keys), 0);
        assert_null(strstr(s.box->out, "(all: "));
    }
}

static void shows_the_worst_finding_and_outlasts_an_outage(void **state)
{
    struct termios raw;
    struct screen s;
    int status;

    signal_set(SIGINT, SIG_DFL);
    world_make(3, 3, 3);
    world_diag(2)->damages = 2;
    s = screen_begin(*state, 24);
    screen_begins_with(&s, OPEN);
    assert_int_equal(write(s.master, "x", 1), 1);
    screen_begins_with(
        &s, OPEN HEAD HEADS ROW("1") ROW("2") ROW("3") WELL
        "\n"
        "!  node 2 has found 2 damaged records since startup   (all: kvctl check)" HEAD
        "!! no node responds; retrying\n");
    assert_int_equal(tcgetattr(s.master, &raw), 0);
    assert_int_equal(raw.c_lflag, s.before.c_lflag & ~(tcflag_t)(ICANON | ECHO));
    assert_int_equal(raw.c_cc[VMIN], 0);
    assert_int_equal(raw.c_cc[VTIME], 0);
    assert_int_equal(raw.c_cc[VSUSP], _POSIX_VDISABLE);
    assert_int_equal(raw.c_cc[VQUIT], _POSIX_VDISABLE);
    assert_int_equal(kill(s.pid, SIGINT), 0);
    status = screen_end(&s, "");
    assert_true(WIFSIGNALED(status));
    assert_int_equal(WTERMSIG(status), SIGINT);
}

static const struct CMUnitTest tests[] = {
    WITH_BOX(shows_as_many_nodes_as_fit),
    WITH_BOX(shows_the_worst_finding_and_outlasts_an_outage),
};

BOX_MAIN("client/kvctl_top_screen", tests)
