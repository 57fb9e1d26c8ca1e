/* client/kvctl/demo/demo_term.h - the terminal of the demo, on stdin and stdout.
 *
 * The terminal is accessed only while kvctl is in the foreground.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_TERM_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_TERM_H

#include <termios.h>

#include "client/kvctl/demo/demo_frame.h"

/* Starts zeroed. */
struct term {
    bool is_taken;
    struct termios before;
    struct buf codes; /* The last frame; valid while is_taken. */
    size_t shown;     /* Bytes of it that have been written. */
};

/* Returns true if stdin and stdout are a terminal that supports ANSI sequences. */
bool term_is_there(void);

/* Draws a frame, first switching to the alternate screen and unbuffered input without
 * echo. Does nothing in the background. Drops frames instead of blocking on a slow
 * terminal, because the partition proxy runs on the same thread. */
void term_draw(struct term *t, const struct demo_view *v);

/* Reads input without blocking. Returns its length, or -1 if the terminal is closed. */
int term_read(const struct term *t, uint8_t *out, size_t capacity);

/* Restores the terminal's original state. */
void term_leave(struct term *t);

#endif
