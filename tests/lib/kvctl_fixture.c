/* tests/lib/kvctl_fixture.c - runs kvctl and captures its output. */
#include "tests/lib/kvctl_fixture.h"

#include <sys/resource.h>

#include "tests/lib/kvctl_fixture_clock.h"

enum {
    /* The kernel may deliver a packet late, so one observation skips no more. */
    STEP_MS = 100,
    SIGNAL_STEP_MS = 5,     /* Between repeated signals. */
    SIGNAL_REQUESTS = 1000, /* After so many more, a busy kvctl is signaled too. */
};

size_t slurp(const char *path, char *out)
{
    FILE *file = fopen(path, "re");
    size_t len;

    assert_non_null(file);
    len = fread(out, 1, OUT_MAX - 1, file);
    out[len] = '\0';
    (void)fclose(file);
    return len;
}

char *word_next(char **rest)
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

int terminal_open(char *out_name, size_t room)
{
    int master = posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC);
    struct termios how;

    assert_true(master >= 0 && grantpt(master) == 0 && unlockpt(master) == 0);
    assert_int_equal(ptsname_r(master, out_name, room), 0);
    assert_int_equal(tcgetattr(master, &how), 0);
    how.c_oflag &= ~(tcflag_t)OPOST; /* Do not translate newlines. */
    assert_int_equal(tcsetattr(master, TCSANOW, &how), 0);
    return master;
}

/* Sets up the child's standard streams. */
static void streams_set(const struct box *box, const char *terminal,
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

/* Drives the clock until the child exits, and returns its status as run() does. Sends
 * box->signal once the server has received `before` + signal_after requests and kvctl
 * has handled the replies. */
static int run_wait(const struct box *box, pid_t pid, uint32_t before)
{
    uint32_t wanted = before + box->signal_after;
    int status = -1;
    bool is_sent = false;

    while (waitpid(pid, &status, WNOHANG) != pid) {
        enum run_state state = run_clock_observe(pid);
        uint32_t requests = fake_server_requests(box->server, box->signal_at);
        bool signals = box->signal != 0 && (!is_sent || box->signals_again) &&
                       requests >= wanted + (state == RUN_BUSY ? SIGNAL_REQUESTS : 0);

        if (state == RUN_IDLE && (is_sent || !signals)) {
            run_clock_advance(signals ? SIGNAL_STEP_MS : STEP_MS);
        }
        if (signals) {
            (void)kill(pid, box->signal);
            is_sent = true;
        }
    }
    run_clock_end();
    return WIFSIGNALED(status) ? -WTERMSIG(status) : WEXITSTATUS(status);
}

void signal_set(int number, void (*handler)(int))
{
    const struct sigaction action = {.sa_handler = handler};

    assert_int_equal(sigaction(number, &action, NULL), 0);
}

void files_limit(size_t bytes)
{
    struct rlimit limit;

    assert_int_equal(getrlimit(RLIMIT_FSIZE, &limit), 0);
    limit.rlim_cur = bytes == 0 ? limit.rlim_max : bytes;
    signal_set(SIGXFSZ, bytes == 0 ? SIG_DFL : SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
}

void streams_redirect(const char *stdin_path, int out_saved[3])
{
    const char *const paths[] = {stdin_path, "out", "err"};

    (void)fflush(NULL);
    for (int i = 0; i < 3; i++) {
        int file =
            open(paths[i], i == 0 ? O_RDONLY : O_WRONLY | O_CREAT | O_TRUNC, 0600);

        out_saved[i] = fcntl(i, F_DUPFD_CLOEXEC, 3);
        assert_true(file >= 0 && out_saved[i] >= 0);
        (void)dup2(file, i);
        (void)close(file);
    }
}

void streams_restore(const int saved[3])
{
    (void)fflush(NULL);
    clearerr(stdout);
    for (int i = 0; i < 3; i++) {
        (void)dup2(saved[i], i);
        (void)close(saved[i]);
    }
}

static void *clock_drive(void *is_done)
{
    while (!*(_Atomic bool *)is_done) {
        if (run_clock_observe(getpid()) == RUN_IDLE) {
            run_clock_advance(STEP_MS);
        }
    }
    return NULL;
}

/* Runs kvctl on the virtual clock, unless the test controls time with fake_clock. */
static int run_clocked(int argc, char **argv)
{
    _Atomic bool is_done = false;
    pthread_t driver;
    int status;

    if (fake_clock.is_frozen || fake_clock.timers != TIMERS_REAL) {
        return ctl_run(argc, argv);
    }
    run_clock_begin();
    assert_int_equal(pthread_create(&driver, NULL, clock_drive, &is_done), 0);
    status = ctl_run(argc, argv);
    is_done = true;
    (void)pthread_join(driver, NULL);
    run_clock_end();
    return status;
}

static int run_here(const struct box *box, int argc, char **argv)
{
    int saved[3], status;

    streams_redirect(box->stdin_path != NULL ? box->stdin_path : "in", saved);
    status = run_clocked(argc, argv);
    streams_restore(saved);
    return status;
}

static int run_capture(struct box *box, const char *words)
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
    if (!box->without_endpoints && strstr(words, "--endpoints") == NULL) {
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
    run_clock_begin();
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

        (void)close(slave); /* Otherwise read() would block. */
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

/* Removes the fixture's own option from the commands that kvctl suggests in `text`.
 * Returns the number of bytes removed. */
static size_t endpoints_remove(const struct box *box, char *text, size_t len)
{
    char added[OWN_MAX];
    size_t kept = strlen("kvctl "), left = len;
    size_t added_len = (size_t)snprintf(added, sizeof added, "kvctl --endpoints %s ",
                                        fake_server_endpoint(box->server));
    char *at;

    while ((at = memmem(text, left, added, added_len)) != NULL) {
        memmove(at + kept, at + added_len, left + 1 - (size_t)(at + added_len - text));
        left -= added_len - kept;
    }
    return len - left;
}

int run(struct box *box, const char *words)
{
    int status = run_capture(box, words);

    if (!box->without_endpoints) {
        box->out_len -= endpoints_remove(box, box->out, box->out_len);
        (void)endpoints_remove(box, box->err, strlen(box->err));
    }
    return status;
}

void assert_message(const struct box *box, const char *part)
{
    size_t len = strlen(box->err);

    if (strncmp(box->err, "kvctl: ", 7) != 0 || strstr(box->err, part) == NULL ||
        strchr(box->err, '\n') != box->err + len - 1) {
        print_message("stderr: %s\nwanted: %s\n", box->err, part);
        fail();
    }
}

json_t *parse(const struct box *box)
{
    json_t *out = json_loadb(box->out, box->out_len, 0, NULL);

    assert_non_null(out);
    return out;
}

int box_setup(void **state)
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

int box_teardown(void **state)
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

int kvctl_main(int argc, char **argv)
{
    const char *date = getenv("KV_TEST_DATE_MS");
    int status;

    fake_clock.date_ms = date != NULL ? strtoull(date, NULL, 10) : 0;
    (void)alarm(RUN_SECONDS_MAX);
    /* Makes JSON leaks fail the run. */
    json_set_alloc_funcs(kv_mem_zalloc, kv_mem_free);
    status = ctl_run(argc, argv);
    files_limit(0); /* Coverage data is written at exit. */
    return status;
}
