/* tests/client/kvctl_box.h - kvctl run as its users do, against a fake server.
 *
 * The program runs itself as kvctl (argv[1] "kvctl"), so that nothing else has to be
 * built, and talks to fake servers in this process.
 *
 * Threads:  the test's.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_BOX_H
#define KV_TESTS_CLIENT_KVCTL_BOX_H

#include <fcntl.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include <jansson.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/kvctl.h"
#include "common/base/arena.h"
#include "tests/client/probe.h"

extern char **environ;

enum {
    ARGS_MAX = 1100,
    OUT_MAX = 64 * 1024,
    OWN_MAX = 4096,
    RUN_SECONDS_MAX = 120, /* A run of kvctl that takes longer hangs. */
};

/* A server, a folder of its own, and what the last run said. */
struct box {
    struct fake_server *server;
    char directory[256];
    char config[300]; /* Below it, instead of ~/.config. */
    char in[OUT_MAX];
    size_t in_len;
    char out[OUT_MAX]; /* stdout, with a NUL behind. */
    size_t out_len;
    char err[OUT_MAX];
    bool without_endpoints;
    /* How it is run: */
    bool runs_here;          /* In this process: nothing of what stands below is set. */
    const char *program;     /* A copy of it; NULL: this one. */
    const char *stdout_path; /* NULL: into `out`. */
    size_t file_bytes_max;   /* Its files have no more room; 0: they do. */
    int closed;              /* A stream's number and one; 0: none is closed. */
    bool on_terminal;        /* stdout and stderr, which both go to `out`. */
    bool on_broken_pipe;     /* Nobody reads stdout. */
    const char *stdin_path;  /* NULL: `in`. */
    int signal;              /* That it gets; 0: none. */
    bool signals_again;      /* Until it ends. */
    enum rpc_method signal_at;
    uint32_t signal_after; /* So many of these requests. */
};

static inline size_t slurp(const char *path, char *out)
{
    FILE *file = fopen(path, "re");
    size_t len;

    assert_non_null(file);
    len = fread(out, 1, OUT_MAX - 1, file);
    out[len] = '\0';
    (void)fclose(file);
    return len;
}

/* Cuts the next word off, which spaces end; between '' it may have some, or be empty.
 * NULL: there is none. */
static inline char *word_next(char **rest)
{
    char *word = *rest + strspn(*rest, " ");
    char *to = word;
    char *from = word;
    bool is_quoted = false;

    if (*word == '\0') {
        return NULL;
    }
    for (; *from != '\0' && (is_quoted || *from != ' '); from++) {
        if (*from == '\'') {
            is_quoted = !is_quoted;
        } else {
            *to++ = *from;
        }
    }
    *rest = from + (*from != '\0');
    *to = '\0';
    return word;
}

/* Both standard streams of a run on one terminal. */
static inline int terminal_open(char *out_name, size_t room)
{
    int master = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC);
    struct termios how;

    assert_true(master >= 0 && grantpt(master) == 0 && unlockpt(master) == 0);
    assert_int_equal(ptsname_r(master, out_name, room), 0);
    assert_int_equal(tcgetattr(master, &how), 0);
    how.c_oflag &= ~(tcflag_t)OPOST; /* Line ends as they are written. */
    assert_int_equal(tcsetattr(master, TCSANOW, &how), 0);
    return master;
}

/* Where the three streams of a run lead. */
static inline void streams_set(const struct box *box, const char *terminal,
                               posix_spawn_file_actions_t *actions)
{
    const char *out = terminal[0] != '\0'        ? terminal
                      : box->stdout_path != NULL ? box->stdout_path
                                                 : "out";
    int flags = O_WRONLY | O_NOCTTY | (terminal[0] != '\0' ? 0 : O_CREAT | O_TRUNC);

    (void)posix_spawn_file_actions_init(actions);
    (void)posix_spawn_file_actions_addopen(
        actions, 0, box->stdin_path != NULL ? box->stdin_path : "in", O_RDONLY, 0);
    (void)posix_spawn_file_actions_addopen(actions, 1, out, flags, 0600);
    (void)posix_spawn_file_actions_addopen(
        actions, 2, terminal[0] != '\0' ? terminal : "err", flags, 0600);
    if (box->closed > 0) {
        (void)posix_spawn_file_actions_addclose(actions, box->closed - 1);
    }
}

/* Waits for its end; sends the box's signal once the server has got the requests that
 * it comes behind, and `before` earlier ones. Returns its status, -N if signal N ended
 * it. */
static inline int run_wait(const struct box *box, pid_t pid, uint32_t before)
{
    int status = -1;
    bool is_sent = box->signal == 0;

    while (waitpid(pid, &status, is_sent && !box->signals_again ? 0 : WNOHANG) != pid) {
        if (fake_server_requests(box->server, box->signal_at) >=
            before + box->signal_after) {
            (void)kill(pid, box->signal);
            is_sent = true;
        }
        (void)usleep(5000);
    }
    return WIFSIGNALED(status) ? -WTERMSIG(status) : WEXITSTATUS(status);
}

/* SIG_IGN or SIG_DFL here, and in the programs that are started. */
static inline void signal_set(int number, void (*handler)(int))
{
    const struct sigaction action = {.sa_handler = handler};

    assert_int_equal(sigaction(number, &action, NULL), 0);
}

/* Files that kvctl writes end there, as on a full disk. */
static inline void files_limit(size_t bytes)
{
    struct rlimit limit;

    assert_int_equal(getrlimit(RLIMIT_FSIZE, &limit), 0);
    limit.rlim_cur = bytes == 0 ? limit.rlim_max : bytes;
    signal_set(SIGXFSZ, bytes == 0 ? SIG_DFL : SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
}

/* Runs kvctl in this process, which is much quicker. */
static inline int run_here(const struct box *box, int argc, char **argv)
{
    const char *const paths[] = {box->stdin_path != NULL ? box->stdin_path : "in",
                                 "out", "err"};
    int before[3];
    int status;

    (void)fflush(NULL);
    for (int i = 0; i < 3; i++) {
        int file =
            open(paths[i], i == 0 ? O_RDONLY : O_WRONLY | O_CREAT | O_TRUNC, 0600);

        before[i] = fcntl(i, F_DUPFD_CLOEXEC, 3);
        assert_true(file >= 0 && before[i] >= 0);
        (void)dup2(file, i);
        (void)close(file);
    }
    status = ctl_run(argc, argv);
    (void)fflush(stdout);
    clearerr(stdout);
    for (int i = 0; i < 3; i++) {
        (void)dup2(before[i], i);
        (void)close(before[i]);
    }
    return status;
}

/* Runs kvctl with the words, separated by spaces; returns its exit status, -N if signal
 * N ended it. */
static inline int run(struct box *box, const char *words)
{
    char own[OWN_MAX] = "";
    char line[OWN_MAX];
    char terminal[64] = "";
    char *argv[ARGS_MAX] = {own, (char *)"kvctl"};
    int argc = 2;
    int master = box->on_terminal ? terminal_open(terminal, sizeof terminal) : -1;
    int slave = master >= 0 ? open(terminal, O_RDWR | O_NOCTTY | O_CLOEXEC) : -1;
    uint32_t before = fake_server_requests(box->server, box->signal_at);
    int pipe_end = -1;
    char *rest = line;
    posix_spawn_file_actions_t actions;
    int status;
    pid_t pid;
    FILE *in;

    if (box->program != NULL) {
        (void)snprintf(own, sizeof own, "%s", box->program);
    } else {
        assert_true(readlink("/proc/self/exe", own, sizeof own - 1) > 0);
    }
    if (!box->without_endpoints) {
        argv[argc++] = (char *)"--endpoints";
        argv[argc++] = (char *)(uintptr_t)fake_server_endpoint(box->server);
    }
    assert_true(strlen(words) < sizeof line);
    memcpy(line, words, strlen(words) + 1);
    for (char *w = word_next(&rest); w != NULL; w = word_next(&rest)) {
        assert_true(argc < ARGS_MAX - 1);
        argv[argc++] = w;
    }
    in = fopen("in", "we");
    assert_non_null(in);
    assert_int_equal(fwrite(box->in, 1, box->in_len, in), box->in_len);
    (void)fclose(in);
    if (box->runs_here) {
        status = run_here(box, argc - 1, argv + 1);
        box->out_len = slurp("out", box->out);
        (void)slurp("err", box->err);
        return status;
    }
    streams_set(box, terminal, &actions);
    if (box->on_broken_pipe) {
        int ends[2];

        assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
        (void)close(ends[0]);
        pipe_end = ends[1];
        (void)posix_spawn_file_actions_adddup2(&actions, pipe_end, 1);
    }
    files_limit(box->file_bytes_max);
    assert_int_equal(posix_spawn(&pid, own, &actions, NULL, argv, environ), 0);
    files_limit(0);
    (void)posix_spawn_file_actions_destroy(&actions);
    if (pipe_end >= 0) {
        (void)close(pipe_end);
    }
    status = run_wait(box, pid, before);
    box->out_len = 0;
    box->out[0] = '\0';
    box->err[0] = '\0';
    if (master >= 0) {
        ssize_t len = 1;

        (void)close(slave); /* So that the end is one. */
        while (len > 0) {
            len = read(master, box->out + box->out_len, OUT_MAX - 1 - box->out_len);
            box->out_len += len > 0 ? (size_t)len : 0;
        }
        box->out[box->out_len] = '\0';
        (void)close(master);
        return status;
    }
    if (box->stdout_path == NULL) {
        box->out_len = slurp("out", box->out);
    }
    (void)slurp("err", box->err);
    return status;
}

/* The message is one line that begins with "kvctl: " and has `part` in it. */
static inline void assert_message(const struct box *box, const char *part)
{
    size_t len = strlen(box->err);

    if (strncmp(box->err, "kvctl: ", 7) != 0 || strstr(box->err, part) == NULL ||
        strchr(box->err, '\n') != box->err + len - 1) {
        print_message("stderr: %s\nwanted: %s\n", box->err, part);
        fail();
    }
}

static inline json_t *parse(const struct box *box)
{
    json_t *out = json_loadb(box->out, box->out_len, 0, NULL);

    assert_non_null(out);
    return out;
}

static inline int box_setup(void **state)
{
    static struct box boxes[1];
    struct box *box = &boxes[0];
    const char *tmp = getenv("TMPDIR");

    memset(box, 0, sizeof *box);
    (void)snprintf(box->directory, sizeof box->directory, "%s/kvctl-test-XXXXXX",
                   tmp == NULL ? "/tmp" : tmp);
    assert_non_null(mkdtemp(box->directory));
    assert_int_equal(chdir(box->directory), 0);
    (void)snprintf(box->config, sizeof box->config, "%s/config", box->directory);
    assert_int_equal(setenv("XDG_CONFIG_HOME", box->config, 1), 0);
    (void)unsetenv("KVCTL_CONTEXT");
    (void)unsetenv("KVCTL_ENDPOINTS");
    (void)unsetenv("KVCTL_OUTPUT");
    (void)unsetenv("KVCTL_LEVEL");
    (void)unsetenv("KVCTL_MAX_AGE");
    (void)unsetenv("KVCTL_FENCE");
    (void)unsetenv("KVCTL_UNDER");
    (void)unsetenv("KVD_CONF");
    (void)unsetenv("TRACEPARENT");
    box->server = fake_server_start(1, 0);
    *state = box;
    return 0;
}

static inline int box_teardown(void **state)
{
    struct box *box = *state;

    fake_server_stop(box->server);
    (void)unlink("in");
    (void)unlink("out");
    (void)unlink("err");
    (void)unlink("cluster/endpoints");
    (void)rmdir("cluster");
    assert_int_equal(chdir("/"), 0);
    assert_int_equal(rmdir(box->directory), 0);
    return 0;
}

static inline int kvctl_main(int argc, char **argv)
{
    int status;

    (void)alarm(RUN_SECONDS_MAX);
    json_set_alloc_funcs(kv_mem_zalloc, kv_mem_free); /* What is kept ends it with 1. */
    status = ctl_run(argc, argv);
    files_limit(0); /* What measures this program writes at its end. */
    return status;
}

#define WITH_BOX(test) cmocka_unit_test_setup_teardown(test, box_setup, box_teardown)

/* main() of such a test. */
#define BOX_MAIN(name, tests)                                        \
    int main(int argc, char **argv)                                  \
    {                                                                \
        if (argc > 1 && strcmp(argv[1], "kvctl") == 0) {             \
            return kvctl_main(argc - 1, argv + 1);                   \
        }                                                            \
        if (argc > 1) {                                              \
            cmocka_set_test_filter(argv[1]);                         \
        }                                                            \
        return cmocka_run_group_tests_name(name, tests, NULL, NULL); \
    }

#endif
