/* client/kvctl/demo/demo_term.h - the terminal of the demo, on stdin and stdout.
 *
 * It is only touched while kvctl is in the foreground.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_DEMO_DEMO_TERM_H
#define KV_CLIENT_KVCTL_DEMO_DEMO_TERM_H

#include <termios.h>

#include "client/kvctl/demo/demo_frame.h"

/* All 0 at first. */
struct term {
    bool is_taken;
    struct termios before;
    struct buf codes; /* The last frame, while it is taken, */
    size_t shown;     /* and how much of it the terminal has. */
};

/* Is there one, and does it know ANSI codes? */
bool term_is_there(void);

/* Draws a frame, and takes the terminal for that: keys come one by one, without echo,
 * and the screen is a second one. Does nothing in the background. Never waits, since
 * the links between the nodes run in the same thread: a slow terminal misses frames. */
void term_draw(struct term *t, const struct demo_view *v);

/* Reads what was typed, without waiting. Returns how much; -1: the terminal is gone. */
int term_read(const struct term *t, uint8_t *out, size_t room);

/* Leaves it as it was found. */
void term_leave(struct term *t);

#endif
