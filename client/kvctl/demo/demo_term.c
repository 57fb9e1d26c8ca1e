/* client/kvctl/demo/demo_term.c - the terminal of the demo. */
#include "client/kvctl/demo/demo_term.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
    COLUMNS = 80, /* If the terminal does not report its size. */
    ROWS = 24,
};

/* Switch to the alternate screen without cursor and line wrapping, and back. */
static const char enter[] = "\033[?1049h\033[?25l\033[?7l";
static const char leave[] = "\033[m\033[?7h\033[?25h\033[?1049l";

static const char *variable(const char *name)
{
    const char *value = getenv(name);

    return value != NULL && value[0] != '\0' ? value : NULL;
}

bool term_is_there(void)
{
    const char *name = variable("TERM");

    return isatty(STDIN_FILENO) && isatty(STDOUT_FILENO) &&
           (name == NULL || strcmp(name, "dumb") != 0);
}

static bool is_foreground(void)
{
    pid_t group = tcgetpgrp(STDIN_FILENO);

    return group < 0 || group == getpgrp();
}

/* Ignores errors; term_read() detects a closed terminal. */
static void show(const void *bytes, size_t len)
{
    struct pollfd out = {.fd = STDOUT_FILENO, .events = POLLOUT};

    for (size_t at = 0; at < len;) {
        ssize_t wrote = write(STDOUT_FILENO, (const char *)bytes + at, len - at);

        if (wrote > 0) {
            at += (size_t)wrote;
        } else if (errno == EAGAIN) {
            (void)poll(&out, 1, -1);
        } else if (errno != EINTR) {
            return;
        }
    }
}

/* Writes as much of the last frame as possible without blocking. Returns true if all of
 * it is written. O_NONBLOCK is shared with the shell, so it is set only for this
 * write. */
static bool frame_offer(struct term *t)
{
    ssize_t wrote;
    int flags;

    if (t->shown == t->codes.len) {
        return true;
    }
    flags = fcntl(STDOUT_FILENO, F_GETFL);
    if (flags < 0) {
        return false;
    }
    if (fcntl(STDOUT_FILENO, F_SETFL, flags | O_NONBLOCK) != 0) {
        return false;
    }
    wrote = write(STDOUT_FILENO, t->codes.data + t->shown, t->codes.len - t->shown);
    (void)fcntl(STDOUT_FILENO, F_SETFL, flags);
    if (wrote > 0) {
        t->shown += (size_t)wrote;
    }
    return t->shown == t->codes.len;
}

/* Rechecks the mode on every call, because the shell changes it while kvctl is
 * stopped. */
static bool term_take(struct term *t)
{
    struct termios now;

    if (!is_foreground() || tcgetattr(STDIN_FILENO, &now) != 0) {
        return false;
    }
    if (t->is_taken && (now.c_lflag & ICANON) == 0) {
        return true;
    }
    if (!t->is_taken) {
        t->before = now;
        buf_init(&t->codes, DEMO_FRAME_BYTES_MAX);
    }
    t->is_taken = true;
    now.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
    now.c_iflag &= ~(tcflag_t)IXON; /* Ctrl-S would freeze the screen. */
    now.c_cc[VMIN] = 0;
    now.c_cc[VTIME] = 0;
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &now);
    buf_append(&t->codes, enter, sizeof enter - 1);
    return true;
}

static struct demo_screen screen_now(void)
{
    const char *locale = variable("LC_ALL");
    struct winsize size = {0};

    if (locale == NULL) {
        locale = variable("LC_CTYPE");
    }
    if (locale == NULL) {
        locale = variable("LANG");
    }
    (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    return (struct demo_screen){
        .columns = size.ws_col != 0 ? size.ws_col : COLUMNS,
        .rows = size.ws_row != 0 ? size.ws_row : ROWS,
        .has_utf8 = locale != NULL && (strcasestr(locale, "utf-8") != NULL ||
                                       strcasestr(locale, "utf8") != NULL),
        .has_colour = variable("NO_COLOR") == NULL,
    };
}

void term_draw(struct term *t, const struct demo_view *v)
{
    struct demo_screen screen = screen_now();
    struct buf frame, *codes = &t->codes;

    if (!term_take(t)) {
        return;
    }
    if (!frame_offer(t)) { /* The terminal has not accepted the previous frame. */
        return;
    }
    /* Erasing to the end of a full line would erase its last character. */
    screen.columns--;
    buf_init(&frame, DEMO_FRAME_BYTES_MAX);
    buf_reset(codes);
    t->shown = 0;
    demo_frame(v, &screen, &frame);
    buf_append_bytes(codes, kv_bytes_str("\033[H"));
    for (size_t i = 0; i < frame.len; i++) {
        if (frame.data[i] == '\n') {
            buf_append_bytes(codes, kv_bytes_str("\033[K\r\n"));
        } else {
            buf_append(codes, frame.data + i, 1);
        }
    }
    buf_append_bytes(codes, kv_bytes_str("\033[J"));
    if (codes->error != 0) {
        buf_reset(codes);
    }
    (void)frame_offer(t);
    buf_close(&frame);
}

int term_read(const struct term *t, uint8_t *out, size_t capacity)
{
    struct pollfd in = {.fd = STDIN_FILENO, .events = POLLIN};
    ssize_t got;

    if (poll(&in, 1, 0) <= 0) {
        return 0;
    }
    if (in.revents != POLLIN) {
        return -1;
    }
    if (!t->is_taken || !is_foreground()) {
        return 0;
    }
    got = read(STDIN_FILENO, out, capacity);
    return got > 0 ? (int)got : 0;
}

void term_leave(struct term *t)
{
    if (t->is_taken && is_foreground()) {
        if (t->shown < t->codes.len) {
            show(t->codes.data + t->shown, t->codes.len - t->shown);
        }
        show(leave, sizeof leave - 1);
        (void)tcflush(STDIN_FILENO, TCIFLUSH); /* Keep unread input from the shell. */
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &t->before);
    }
    if (t->is_taken) {
        buf_close(&t->codes);
    }
    t->shown = 0;
    t->is_taken = false;
}
