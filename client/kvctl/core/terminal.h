/* client/kvctl/core/terminal.h - keeps control characters in data away from the
 * terminal.
 *
 * Keys, values, names and error texts come from other users and from servers. If stdout
 * or stderr is a terminal, the stream is replaced by a filter (fopencookie(3)), so that
 * no printf() in kvctl can pass an escape sequence on. Newlines, tabs and printable
 * UTF-8 pass unchanged. DEL and the C1 controls are shown as \u00NN, which keeps JSON
 * valid; other controls and bytes that are not UTF-8 are shown as \xNN. Pipes and files
 * are never filtered.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_TERMINAL_H
#define KV_CLIENT_KVCTL_CORE_TERMINAL_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

struct terminal_filter {
    FILE **stream; /* &stdout or &stderr; NULL if no filter is installed. */
    FILE *original;
    uint8_t partial[4]; /* The first bytes of a character whose end is still to come. */
    size_t partial_len;
};

/* Installs the filter if *stream is a terminal. `f` must stay valid until
 * terminal_filter_close(). Returns false if there is no memory. */
bool terminal_filter_open(struct terminal_filter *f, FILE **stream);

/* Flushes the filter and restores the original stream. Accepts a zeroed filter. */
void terminal_filter_close(struct terminal_filter *f);

/* Flushes stdout or stderr, given as `fd`, then writes a control sequence of kvctl's
 * own past the filter. */
void terminal_control(int fd, const char *sequence);

#endif
