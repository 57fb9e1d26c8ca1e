/* tests/lib/probe.c - records the lines that each test case reaches; selects cases.
 *
 * Only scripts/mutate.py links this file, with --wrap=_cmocka_run_group_tests. Cases
 * are numbered from 0 across all groups of a program.
 *
 *   PROBE_DIR    probe_reached[] maps the file with the case's number in this
 *                directory, so it survives a kill. The file begins with the case's
 *                start time. Programs without cases write to "0".
 *   PROBE_FILE   Set for programs that a case starts, which write to the case's file.
 *   PROBE_CASES  ",0,7,": only these cases run.
 *
 * Uses raw system calls, because tests interpose open(). */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

enum {
    PROBE_BYTES = 1 << 20, /* 1,024 lines of 1,024 files. */
    CASES_MAX = 1024       /* Per group. */
};

/* Instrumented sources (scripts/mistakes.py) set a byte for each line they reach. */
extern char probe_reached[PROBE_BYTES];
char probe_reached[PROBE_BYTES] __attribute__((aligned(1 << 16)));

static char directory[512];
static char wanted[8 * CASES_MAX];
static CMFixtureFunction setups[CASES_MAX];
static size_t group_first; /* Cases of earlier groups. */
static size_t group_next;

static void map(int flags, long fd)
{
    if (syscall(SYS_mmap, probe_reached, PROBE_BYTES, PROT_READ | PROT_WRITE,
                flags | MAP_FIXED, fd, 0) == -1) {
        abort();
    }
}

static void note_in(const char *path)
{
    long fd = syscall(SYS_openat, AT_FDCWD, path, O_RDWR | O_CREAT, 0666);
    struct timespec now;

    if (fd < 0) {
        return; /* Running as another user, or in a chroot. */
    }
    if (syscall(SYS_ftruncate, fd, PROBE_BYTES) == 0) {
        map(MAP_SHARED, fd);
    }
    (void)syscall(SYS_close, fd);
    if (probe_reached[sizeof now] == 0) {
        (void)syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &now);
        memcpy(probe_reached, &now, sizeof now);
        probe_reached[sizeof now] = 1;
    }
}

static void note_case(size_t number)
{
    char path[sizeof directory + 32];

    (void)snprintf(path, sizeof path, "%s/%zu", directory, number);
    (void)setenv("PROBE_FILE", path, 1);
    note_in(path);
}

/* Runs before tests/lib/held.c checks for leaked mappings. */
static void note_no_more(void)
{
    map(MAP_PRIVATE | MAP_ANONYMOUS, -1);
}

__attribute__((constructor)) static void probe_begin(void)
{
    const char *dir = getenv("PROBE_DIR");
    const char *file = getenv("PROBE_FILE");
    const char *cases = getenv("PROBE_CASES");

    if (file != NULL) {
        note_in(file);
    } else if (dir != NULL) {
        (void)snprintf(directory, sizeof directory, "%s", dir);
        note_case(0);
    }
    if (cases != NULL) {
        (void)snprintf(wanted, sizeof wanted, "%s", cases);
        (void)unsetenv("PROBE_CASES");
    }
    (void)atexit(note_no_more);
}

static int case_begin(void **state)
{
    CMFixtureFunction setup = setups[group_next];

    note_case(group_first + group_next++);
    return setup == NULL ? 0 : setup(state);
}

__attribute__((weak)) int __real__cmocka_run_group_tests(const char *name,
                                                         const struct CMUnitTest *tests,
                                                         size_t count,
                                                         CMFixtureFunction setup,
                                                         CMFixtureFunction teardown);
int __wrap__cmocka_run_group_tests(const char *name, const struct CMUnitTest *tests,
                                   size_t count, CMFixtureFunction setup,
                                   CMFixtureFunction teardown);

int __wrap__cmocka_run_group_tests(const char *name, const struct CMUnitTest *tests,
                                   size_t count, CMFixtureFunction setup,
                                   CMFixtureFunction teardown)
{
    static struct CMUnitTest chosen[CASES_MAX];
    size_t n = 0;
    int failed;

    if (count > CASES_MAX) {
        abort();
    }
    for (size_t i = 0; i < count; i++) {
        char word[32];

        (void)snprintf(word, sizeof word, ",%zu,", group_first + i);
        if (wanted[0] == 0 || strstr(wanted, word) != NULL) {
            chosen[n] = tests[i];
            setups[n] = tests[i].setup_func;
            chosen[n++].setup_func =
                directory[0] != 0 ? case_begin : tests[i].setup_func;
        }
    }
    if (directory[0] != 0) {
        note_case(group_first);
    }
    group_next = 0;
    failed =
        n == 0 ? 0 : __real__cmocka_run_group_tests(name, chosen, n, setup, teardown);
    group_first += count;
    return failed;
}
