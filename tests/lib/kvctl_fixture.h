/* tests/lib/kvctl_fixture.h - runs kvctl in a sandbox against a fake server.
 *
 * kvctl runs in the test process, or in a child that executes the test program with
 * argv[1] "kvctl". The fixture replaces some functions of libc and libuv; they behave
 * as usual until a test enables a fake. Only fake_clock may be used from other threads.
 */
#ifndef KV_TESTS_LIB_KVCTL_FIXTURE_H
#define KV_TESTS_LIB_KVCTL_FIXTURE_H

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include <cmocka.h>
#include <jansson.h>
#include <uv.h>

#include "client/kvctl/core/out.h"
#include "client/kvctl/kvctl.h"
#include "common/base/arena.h"
#include "tests/lib/fake_server.h"

enum {
    ARGS_MAX = 1100,
    OUT_MAX = 64 * 1024,
    OWN_MAX = 4096,        /* Bytes of a command line or path. */
    RUN_SECONDS_MAX = 120, /* A longer run counts as a hang. */
};

/* ---- running kvctl ---- */

/* The sandbox of one test: its server and directory, and the last run's output. */
struct box {
    struct fake_server *server;
    char directory[256];
    char config[300]; /* XDG_CONFIG_HOME, below `directory`. */
    char in[OUT_MAX];
    size_t in_len;
    const char *stdin_path; /* NULL: stdin is `in`. */
    char out[OUT_MAX];      /* NUL-terminated, like `err`. */
    size_t out_len;
    char err[OUT_MAX];
    bool without_endpoints;  /* Do not pass --endpoints. */
    bool runs_here;          /* Run in this process, ignoring the fields below. */
    const char *program;     /* A copy of the test program; NULL: the original. */
    const char *stdout_path; /* NULL: capture stdout in `out`. */
    size_t file_bytes_max;   /* RLIMIT_FSIZE; 0: unlimited. */
    int closed;              /* Close descriptor `closed` - 1; 0: none. */
    bool on_terminal;    /* stdout and stderr are one terminal, captured in `out`. */
    bool on_broken_pipe; /* stdout is a pipe without a reader. */
    int signal; /* Sent after `signal_after` requests of `signal_at`; 0: none. */
    bool signals_again; /* Repeat the signal until kvctl exits. */
    enum rpc_method signal_at;
    uint32_t signal_after;
};

/* Setup enters a new directory. Teardown fails if the test left files in it. */
int box_setup(void **state);
int box_teardown(void **state);
#define WITH_BOX(test) cmocka_unit_test_setup_teardown(test, box_setup, box_teardown)

/* Runs kvctl with the arguments in `words` (see word_next()). Returns its exit status,
 * or -N if signal N killed it. The --endpoints that this function adds are removed from
 * the suggested commands in the output. */
int run(struct box *box, const char *words);
/* Checks that stderr is one line that starts with "kvctl: " and contains `part`. */
void assert_message(const struct box *box, const char *part);
/* Parses stdout. The caller releases the result. */
json_t *parse(const struct box *box);

/* main() of the child process. KV_TEST_DATE_MS, if set, stops its wall clock. */
int kvctl_main(int argc, char **argv);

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

/* ---- helpers ---- */

/* Reads up to OUT_MAX - 1 bytes of a file, appends a NUL and returns the length. */
size_t slurp(const char *path, char *out);
/* Splits off the next word in place, or returns NULL. Single quotes protect spaces. */
char *word_next(char **rest);
/* Opens a pseudoterminal without output processing and returns its master. */
int terminal_open(char *out_name, size_t room);
/* Sets SIG_IGN or SIG_DFL, which child processes inherit. */
void signal_set(int number, void (*handler)(int));
/* Limits the size of files, to simulate a full disk; 0 removes the limit. */
void files_limit(size_t bytes);
/* Redirects the standard streams to `stdin_path` and the files "out" and "err". */
void streams_redirect(const char *stdin_path, int out_saved[3]);
void streams_restore(const int saved[3]);

/* ---- the clock ---- */

enum {
    FROZEN_BEGIN_MS = 1000 * 1000, /* The frozen monotonic clock at elapsed_ms 0. */
};

/* How kvctl's own timers behave. Except with TIMERS_REAL, uv_sleep() only advances the
 * clock and libkv's deadlines never expire. */
enum fake_timers {
    TIMERS_REAL,
    TIMERS_SKIP, /* Advance the clock and fire at once. */
    TIMERS_HOLD, /* Wait in real time and leave the clock alone. */
    TIMERS_WAIT, /* Wait in real time and advance the clock. */
};

/* With all fields zero, time is virtual during run() (kvctl_fixture_clock.h) and real
 * otherwise. Then, if KV_TEST_AHEAD is set at startup, the monotonic clock is ahead by
 * 1 ms per byte of the file "ahead", so that a command run by kvctl can make it jump.
 * Timers ignore that offset. */
struct fake_clock {
    _Atomic uint64_t elapsed_ms; /* Add to this to advance time. */
    _Atomic uint64_t date_ms;    /* Wall clock at elapsed_ms 0; 0: use the real one. */
    _Atomic bool is_frozen;      /* uv_hrtime() and uv_now() follow elapsed_ms. */
    _Atomic uint64_t step_ms;    /* Added to elapsed_ms by each frozen uv_hrtime(). */
    _Atomic enum fake_timers timers;
};

extern struct fake_clock fake_clock;

/* Lets a test act while kvctl waits. Each thread has its own hooks. */
struct loop_hooks {
    struct ctl *ctl; /* The running command; on_wait needs it. */
    /* Called when kvctl is about to wait `ms` with no call in flight. Returns whether
     * it should really wait. */
    bool (*on_wait)(uint64_t ms);
    /* Called before each tick of a repeating timer, which then ticks every 1 ms. */
    void (*on_tick)(void);
};

extern _Thread_local struct loop_hooks loop_hooks;

/* ---- the operating system ---- */

struct fake_os {
    bool traps_raise; /* raise() only sets `raised`. */
    int raised;
    bool is_enabled;      /* uv_random() is constant, and the fields below apply. */
    bool has_terminal;    /* isatty(stderr) is true. */
    uint64_t free_blocks; /* For statvfs(), of 3 bytes each; 0: it fails. */
    int syncs_count;
    int sync_fails, sync_error; /* fsync() number sync_fails, from 1, fails. */
    char synced[8192];          /* One line per fsync(). */
    /* uv_random() depends on the clock, and `synced` names the first field of each
     * file's last line. */
    bool is_following;
};

extern struct fake_os fake_os;

/* Stores the address of the real function `name` in the function pointer `out`. */
void next_symbol(const char *name, void *out);

#endif
