/* tests/client/test_kvctl_demo_term.c - the demo's terminal setup, drawing and
 * restoration. */
#include "tests/lib/kvctl_fixture.h"
#include "tests/lib/kvctl_fixture_transcript.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>

#include "client/kvctl/demo/demo_term.h"

#define ENTER "\033[?1049h\033[?25l\033[?7l"
#define LEAVE "\033[m\033[?7h\033[?25h\033[?1049l"

/* The directory fills a line of any width. */
static struct demo_view view = {.directory = "f", .nodes_count = 3, .chosen = 1};
static char directory[200];
static struct term term;
static int master, saved[2];
static pid_t foreground; /* -1: the terminal is not the controlling one. */
static size_t room;      /* Of the terminal, for writes that do not wait. */

pid_t term_tcgetpgrp(int fd) __asm__("tcgetpgrp");
pid_t term_tcgetpgrp(int fd)
{
    return fd == STDIN_FILENO ? foreground : -1;
}

ssize_t term_write(int fd, const void *bytes, size_t len) __asm__("write");
ssize_t term_write(int fd, const void *bytes, size_t len)
{
    if (fd == STDOUT_FILENO && (fcntl(fd, F_GETFL) & O_NONBLOCK) != 0) {
        len = KV_MIN(len, room);
        room -= len;
        if (len == 0) {
            errno = EAGAIN;
            return -1;
        }
    } else if (fd == STDOUT_FILENO) {
        len = KV_MIN(len, 7u); /* It takes some at a time. */
    }
    return syscall(SYS_write, fd, bytes, len);
}

static int begin(void **state)
{
    static const char *const names[] = {"TERM", "LC_ALL", "LC_CTYPE", "LANG"};
    char name[64];
    int slave;

    (void)state;
    for (size_t i = 0; i < KV_ARRAY_COUNT(names); i++) {
        variable_set(names[i], NULL);
    }
    variable_set("NO_COLOR", "1");
    view.directory = memset(directory, 'f', sizeof directory - 1);
    term = (struct term){0};
    foreground = -1;
    room = SIZE_MAX;
    master = terminal_open(name, sizeof name);
    slave = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);
    (void)fflush(stdout);
    for (int fd = 0; fd < 2; fd++) {
        saved[fd] = fcntl(fd, F_DUPFD_CLOEXEC, 3);
        (void)dup2(slave, fd);
    }
    return close(slave);
}

static int end(void **state)
{
    (void)state;
    term_leave(&term);
    for (int fd = 0; fd < 2; fd++) {
        (void)dup2(saved[fd], fd);
        (void)close(saved[fd]);
    }
    return master >= 0 ? close(master) : 0;
}

/* All that the terminal has got since the last time. */
static const char *shown(void)
{
    static struct text t;

    assert_int_equal(write(STDOUT_FILENO, "\1", 1), 1);
    text_clear(&t);
    while (t.len == 0 || t.bytes[t.len - 1] != '\1') {
        ssize_t len = read(master, t.bytes + t.len, OUT_MAX - 1 - t.len);

        assert_true(len > 0);
        t.len += (size_t)len;
    }
    t.bytes[t.len - 1] = '\0';
    return t.bytes;
}

static const char *frame(uint32_t columns, uint32_t rows, bool has_utf8,
                         bool has_colour)
{
    static struct text t;
    struct buf b;

    buf_init(&b, DEMO_FRAME_BYTES_MAX);
    demo_frame(&view, &(struct demo_screen){columns, rows, has_utf8, has_colour}, &b);
    text_clear(&t);
    text_add(&t, "\033[H%.*s\033[J", (int)b.len, (const char *)b.data);
    text_replace(&t, "\n", "\033[K\r\n");
    buf_close(&b);
    return t.bytes;
}

static const char *usual(void)
{
    return frame(79, 24, false, false);
}

static const char *drawn(void)
{
    term_draw(&term, &view);
    return shown();
}

static struct termios modes(void)
{
    struct termios now;

    assert_int_equal(tcgetattr(STDIN_FILENO, &now), 0);
    return now;
}

static void assert_modes(struct termios wanted)
{
    assert_int_equal(modes().c_lflag, wanted.c_lflag);
    assert_int_equal(modes().c_iflag, wanted.c_iflag);
    assert_int_equal(modes().c_cc[VMIN], wanted.c_cc[VMIN]);
    assert_int_equal(modes().c_cc[VTIME], wanted.c_cc[VTIME]);
}

static void keys_type(const char *keys)
{
    assert_int_equal(write(master, keys, strlen(keys)), strlen(keys));
    assert_int_equal(poll(&(struct pollfd){STDIN_FILENO, POLLIN, 0}, 1, -1), 1);
}

static void both_streams_are_a_terminal_that_is_not_dumb(void **state)
{
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    (void)state;
    assert_true(term_is_there());
    variable_set("TERM", "dumb");
    assert_false(term_is_there());
    variable_set("TERM", "xterm");
    for (int fd = 0; fd < 2; fd++) {
        assert_true(term_is_there());
        (void)dup2(null, fd);
        assert_false(term_is_there());
        (void)dup2(1 - fd, fd);
    }
    (void)close(null);
}

static void drawing_sets_the_terminal_modes_and_leaving_restores_them(void **state)
{
    struct termios before = modes(), taken = before;

    (void)state;
    before.c_cc[VTIME] = 5;
    assert_int_equal(tcsetattr(STDIN_FILENO, TCSANOW, &before), 0);
    taken.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    taken.c_iflag &= ~(tcflag_t)IXON;
    taken.c_cc[VMIN] = taken.c_cc[VTIME] = 0;
    for (int round = 0; round < 2; round++) {
        term_leave(&term);
        assert_string_equal(drawn(), textf(ENTER "%s", usual()));
        assert_modes(taken);
        assert_int_equal(fcntl(STDOUT_FILENO, F_GETFL) & O_NONBLOCK, 0);
        assert_string_equal(drawn(), usual());
        /* A shell has set its own modes meanwhile. */
        taken.c_lflag |= ICANON;
        assert_int_equal(tcsetattr(STDIN_FILENO, TCSANOW, &taken), 0);
        taken.c_lflag &= ~(tcflag_t)ICANON;
        assert_string_equal(drawn(), textf(ENTER "%s", usual()));
        assert_modes(taken);
        term_leave(&term);
        assert_string_equal(shown(), LEAVE);
        assert_modes(before);
        foreground = getpgrp();
    }
}

static void size_and_environment_control_rendering(void **state)
{
    static const struct {
        const char *all, *ctype, *lang, *no_color;
        bool has_utf8, has_colour;
    } rows[] = {
        {NULL, NULL, "de_DE.UTF-8", NULL, true, true},
        {"", "C.utf8", "C", "", true, true},
        {"C", "C.utf8", "C.utf8", "x", false, false},
        {NULL, "C", "C.utf8", NULL, false, true},
    };

    (void)state;
    (void)drawn();
    assert_int_equal(ioctl(master, TIOCSWINSZ, &(struct winsize){7, 120, 0, 0}), 0);
    for (size_t i = 0; i < KV_ARRAY_COUNT(rows); i++) {
        variable_set("LC_ALL", rows[i].all);
        variable_set("LC_CTYPE", rows[i].ctype);
        variable_set("LANG", rows[i].lang);
        variable_set("NO_COLOR", rows[i].no_color);
        assert_string_equal(drawn(),
                            frame(119, 7, rows[i].has_utf8, rows[i].has_colour));
    }
}

static void a_slow_terminal_misses_frames_but_gets_none_in_part(void **state)
{
    (void)state;
    (void)drawn();
    room = 10;
    assert_string_equal(drawn(), textf("%.10s", usual()));
    assert_string_equal(drawn(), "");
    room = strlen(usual()) - 11;
    assert_string_equal(drawn(),
                        textf("%.*s", (int)strlen(usual()) - 11, usual() + 10));
    room = 4;
    assert_string_equal(drawn(), "J\033[H");
    term_leave(&term);
    assert_string_equal(shown(), textf("%s" LEAVE, usual() + 3));
    room = SIZE_MAX;
    assert_string_equal(drawn(), textf(ENTER "%s", usual()));
}

static void keys_are_read_while_it_is_taken_and_do_not_go_to_the_shell(void **state)
{
    uint8_t keys[4] = "";

    (void)state;
    keys_type("\n");
    assert_int_equal(term_read(&term, keys, sizeof keys), 0);
    assert_int_equal(read(STDIN_FILENO, keys, 1), 1);
    (void)drawn();
    assert_int_equal(term_read(&term, keys, sizeof keys), 0);
    keys_type("k");
    assert_int_equal(term_read(&term, keys, sizeof keys), 1);
    assert_int_equal(keys[0], 'k');
    keys_type("\n");
    term_leave(&term);
    assert_int_equal(poll(&(struct pollfd){STDIN_FILENO, POLLIN, 0}, 1, 0), 0);
    (void)drawn();
    assert_int_equal(close(master), 0);
    master = -1;
    assert_int_equal(term_read(&term, keys, sizeof keys), -1);
}

static void a_background_job_leaves_the_terminal_unchanged(void **state)
{
    struct termios before = modes();
    uint8_t key;

    (void)state;
    foreground = getpgrp() + 1;
    assert_string_equal(drawn(), "");
    assert_modes(before);
    foreground = getpgrp();
    (void)drawn();
    before = modes();
    foreground = getpgrp() + 1;
    keys_type("k");
    assert_int_equal(term_read(&term, &key, 1), 0);
    term_leave(&term);
    assert_string_equal(shown(), "");
    assert_modes(before);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, begin, end)

static const struct CMUnitTest tests[] = {
    CASE(both_streams_are_a_terminal_that_is_not_dumb),
    CASE(drawing_sets_the_terminal_modes_and_leaving_restores_them),
    CASE(size_and_environment_control_rendering),
    CASE(a_slow_terminal_misses_frames_but_gets_none_in_part),
    CASE(keys_are_read_while_it_is_taken_and_do_not_go_to_the_shell),
    CASE(a_background_job_leaves_the_terminal_unchanged),
};

BOX_MAIN("client/kvctl_demo_term", tests)
