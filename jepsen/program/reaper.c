/* jepsen/program/reaper.c - the parent of a command's processes; see reaper.h. */
#include "jepsen/program/reaper.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include "common/base/err.h"
#include "jepsen/env/copies.h"
#include "jepsen/env/descendants.h"

enum {
    WAIT_STATUS_KILLED = SIGKILL, /* What waitpid() reports after that signal. */
    CONTROL_FD = 3,               /* In the reaper. */
    POLL_MS = 10,
    TERM_POLLS = 200, /* Processes that the command leaves get 2 s after SIGTERM, */
    KILL_POLLS = 500, /* and 5 s after SIGKILL. */
    EXIT_NOT_STARTED = 127,
};

/* The messages to the reaper. */
enum order {
    ORDER_START,
    ORDER_LOOP_END,
    ORDER_TERMINATE,
    ORDER_INTERRUPT,
};

/* ---- the reaper's process ---- */

struct state {
    pid_t first;      /* The command's first process; 0: it has been reaped. */
    bool is_killed;   /* kvjepsen has closed the socket, or the reaper got SIGTERM. */
    bool is_crashing; /* It has got COPIES_CRASH_SIGNAL. */
    bool loops;
    struct reaper_end end;
};

static _Noreturn void command_exec(char *const *argv, pid_t reaper, int errors)
{
    const struct sigaction usual = {.sa_handler = SIG_DFL};
    sigset_t none;
    int error;

    /* A session of its own keeps `kill 0` in a script away from the reaper. */
    (void)setsid();
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != reaper) {
        _exit(EXIT_NOT_STARTED);
    }
    for (int number = 1; number < NSIG; number++) {
        (void)sigaction(number, &usual, NULL);
    }
    sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    execvp(argv[0], argv);
    error = errno;
    (void)send(errors, &error, sizeof error, 0);
    _exit(EXIT_NOT_STARTED);
}

/* Returns 0 or an errno. */
static int command_start(struct state *s, char *const *argv)
{
    const pid_t reaper = getpid();
    int errors[2], error = 0;
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, errors) != 0) {
        return errno;
    }
    pid = fork();
    if (pid == 0) {
        command_exec(argv, reaper, errors[1]);
    }
    if (pid < 0) {
        return errno;
    }
    s->first = pid;
    (void)close(errors[1]);
    /* A successful exec closes the socket without a message. */
    if (read(errors[0], &error, sizeof error) != (ssize_t)sizeof error) {
        error = 0;
    }
    (void)close(errors[0]);
    return error;
}

/* Reaps the children that have exited. Returns true if others remain. */
static bool children_reap(struct state *s)
{
    for (;;) {
        int status;
        pid_t pid = waitpid(-1, &status, WNOHANG);

        if (pid <= 0) {
            return pid == 0;
        }
        if (pid == s->first) {
            s->first = 0;
            s->end.wait_status = status;
        }
    }
}

/* Returns false if kvjepsen has closed the socket. */
static bool order_take(enum order *out_order)
{
    return recv(CONTROL_FD, out_order, sizeof *out_order, 0) ==
           (ssize_t)sizeof *out_order;
}

/* Waits until the first process has exited, or must be killed. */
static void command_wait(struct state *s, int signals)
{
    while (s->first != 0 && !s->is_killed && !s->is_crashing) {
        struct pollfd events[] = {{CONTROL_FD, POLLIN, 0}, {signals, POLLIN, 0}};
        struct signalfd_siginfo info;
        enum order order;

        (void)poll(events, KV_ARRAY_COUNT(events), -1);
        if (events[0].revents != 0) {
            s->is_killed = !order_take(&order);
            s->loops = false; /* Each order after the start implies that. */
            if (!s->is_killed && order == ORDER_TERMINATE) {
                (void)kill(s->first, SIGTERM); /* Not reaped, so the pid is valid. */
            } else if (!s->is_killed && order == ORDER_INTERRUPT) {
                (void)kill(-s->first, SIGINT);
            }
        }
        while (read(signals, &info, sizeof info) == (ssize_t)sizeof info) {
            if (info.ssi_signo == SIGTERM) {
                s->is_killed = true;
            } else if (info.ssi_signo == COPIES_CRASH_SIGNAL) {
                s->is_crashing = true;
            }
        }
        (void)children_reap(s);
    }
}

static void descendants_end(struct state *s)
{
    if (!s->is_killed && !s->is_crashing) {
        descendants_signal(getpid(), SIGTERM);
        for (int i = 0; i < TERM_POLLS && children_reap(s); i++) {
            (void)poll(NULL, 0, POLL_MS);
        }
    }
    /* The limit is for a process that changed its user, and accepts no signal. */
    for (int i = 0; i < KILL_POLLS && children_reap(s); i++) {
        descendants_signal(getpid(), SIGKILL);
        (void)poll(NULL, 0, POLL_MS);
    }
}

/* Leaves the command's three standard descriptors, and CONTROL_FD. */
static void descriptors_arrange(int control, int output, bool inherits_stdio)
{
    /* The copies cannot collide with the descriptors that are replaced. */
    const int null = open("/dev/null", O_RDONLY);
    const int input = fcntl(null, F_DUPFD, CONTROL_FD + 1);

    control = fcntl(control, F_DUPFD, CONTROL_FD + 1);
    output = fcntl(output, F_DUPFD, CONTROL_FD + 1);
    if (!inherits_stdio) {
        (void)dup2(input, STDIN_FILENO);
        (void)dup2(output, STDOUT_FILENO);
        (void)dup2(output, STDERR_FILENO);
    }
    (void)dup3(control, CONTROL_FD, O_CLOEXEC);
    (void)syscall(SYS_close_range, CONTROL_FD + 1, ~0u, 0);
}

static bool starts_again(const struct state *s)
{
    const int status = s->end.wait_status;

    if (s->is_killed || s->end.start_errno != 0) {
        return false;
    }
    /* A command that has exited just before the crash keeps its own result. */
    if (s->is_crashing && WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) {
        return true;
    }
    return s->loops && status == 0;
}

static _Noreturn void reaper_main(const struct reaper_command *command)
{
    struct state s = {.end.wait_status = WAIT_STATUS_KILLED};
    sigset_t blocked, wanted;
    enum order order;
    int signals;

    /* Neither Ctrl-C nor `pkill kvjepsen` may end the reaper before its descendants. */
    (void)setsid();
    (void)prctl(PR_SET_NAME, "kvj-reaper");
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    sigfillset(&blocked);
    (void)sigprocmask(SIG_SETMASK, &blocked, NULL);
    sigemptyset(&wanted);
    sigaddset(&wanted, SIGCHLD);
    sigaddset(&wanted, SIGTERM);
    sigaddset(&wanted, COPIES_CRASH_SIGNAL);
    signals = signalfd(-1, &wanted, SFD_NONBLOCK | SFD_CLOEXEC);
    if (signals < 0) {
        _exit(1);
    }
    if (!order_take(&order)) {
        _exit(1);
    }
    s.loops = command->loops;
    for (bool is_first = true; is_first || starts_again(&s); is_first = false) {
        command->prepare(command->ctx, is_first);
        s.is_crashing = false;
        s.end.start_errno = command_start(&s, command->argv);
        command_wait(&s, signals);
        descendants_end(&s);
    }
    (void)send(CONTROL_FD, &s.end, sizeof s.end, MSG_NOSIGNAL);
    _exit(0);
}

/* ---- kvjepsen's process ---- */

/* Opens a pseudoterminal that passes bytes unchanged. Its ends are ordered like those
 * of a pipe. */
static bool terminal_open(int out_ends[2])
{
    const int flags = O_RDWR | O_NOCTTY | O_CLOEXEC;
    const int master = posix_openpt(flags);
    struct termios mode;
    int slave = -1;

    if (master < 0) {
        return false;
    }
    if (unlockpt(master) == 0) {
        slave = ioctl(master, TIOCGPTPEER, flags);
    }
    if (slave < 0) {
        (void)close(master);
        return false;
    }
    if (tcgetattr(slave, &mode) == 0) {
        cfmakeraw(&mode);
        (void)tcsetattr(slave, TCSANOW, &mode);
    }
    out_ends[0] = master;
    out_ends[1] = slave;
    return true;
}

static void pair_close(const int ends[2])
{
    const int error = errno;

    (void)close(ends[0]);
    (void)close(ends[1]);
    errno = error;
}

int reaper_open(struct reaper *r, const struct reaper_command *command)
{
    int control[2], output[2];
    pid_t pid;

    /* A chroot may lack /dev/pts. With a pipe, buffered lines only arrive later. */
    if (command->inherits_stdio || !terminal_open(output)) {
        if (pipe2(output, O_CLOEXEC) != 0) {
            return KV_EIO;
        }
    }
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, control) != 0) {
        pair_close(output);
        return KV_EIO;
    }
    pid = fork();
    if (pid == 0) {
        descriptors_arrange(control[1], output[1], command->inherits_stdio);
        reaper_main(command);
    }
    if (pid < 0) {
        pair_close(output);
        pair_close(control);
        return KV_EIO;
    }
    (void)close(control[1]);
    (void)close(output[1]);
    (void)fcntl(output[0], F_SETFL, O_NONBLOCK);
    *r = (struct reaper){.pid = pid, .control = control[0], .output = output[0]};
    return 0;
}

/* If the reaper is gone, reaper_poll() reports that. */
static void order_send(struct reaper *r, enum order order)
{
    (void)send(r->control, &order, sizeof order, MSG_NOSIGNAL);
}

void reaper_start(struct reaper *r)
{
    order_send(r, ORDER_START);
}

void reaper_loop_end(struct reaper *r)
{
    order_send(r, ORDER_LOOP_END);
}

void reaper_terminate(struct reaper *r)
{
    order_send(r, ORDER_TERMINATE);
}

void reaper_interrupt(struct reaper *r)
{
    order_send(r, ORDER_INTERRUPT);
}

void reaper_kill(struct reaper *r)
{
    (void)shutdown(r->control, SHUT_WR);
}

bool reaper_poll(struct reaper *r, struct reaper_end *out_end)
{
    struct reaper_end end;
    ssize_t len = recv(r->control, &end, sizeof end, MSG_DONTWAIT);

    /* A reaper that exits with an unread order causes one ECONNRESET before its report
     * can be read. */
    if (len < 0) {
        return false;
    }
    if (len != (ssize_t)sizeof end) {
        /* The reaper was killed, and PR_SET_PDEATHSIG has killed the command. */
        end = (struct reaper_end){.wait_status = WAIT_STATUS_KILLED};
    }
    *out_end = end;
    return true;
}

void reaper_close(struct reaper *r)
{
    if (r->pid == 0) {
        return;
    }
    (void)close(r->control);
    while (waitpid(r->pid, NULL, 0) < 0 && errno == EINTR) {
    }
    (void)close(r->output);
    r->pid = 0;
}
