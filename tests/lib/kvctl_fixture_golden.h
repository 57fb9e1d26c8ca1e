/* tests/lib/kvctl_fixture_golden.h - helpers of kvctl's golden tests. The
 * directives are described in tests/scenarios/kvctl/README.md. */
#ifndef KV_TESTS_LIB_KVCTL_FIXTURE_GOLDEN_H
#define KV_TESTS_LIB_KVCTL_FIXTURE_GOLDEN_H

#include "tests/lib/kvctl_fixture.h"

/* Appends formatted text of less than 4 KiB. */
void emit(struct buf *out, const char *format, ...) KV_PRINTF(2, 3);
#define EMIT_IF(is_wanted, ...) ((is_wanted) ? emit(__VA_ARGS__) : (void)0)

/* Parses the next word as a number. */
uint64_t number_next(char **rest);

/* Cuts " | only REGEX" off a command line. Returns REGEX, or NULL if there is none. */
const char *filter_cut(char *line);
/* Of the lines from offset `begin` on, keeps those that match the extended regular
 * expression, or all if it is NULL. */
void filter_apply(struct buf *lines, size_t begin, const char *regex);

/* ---- binary replies, built from the arguments of a directive ---- */

/* `world`, `facts` and `report`: create, change and encode a diagnostics report. */
void report_reset(char *rest);
void diag_change(char *rest);
void report_append(struct buf *b, char *rest);
/* `waits` */
void waits_append(struct buf *b, char *rest);

/* ---- masks for values that differ between runs; the text never grows ---- */

enum {
    NONCE_DIGITS = 32,
    NONCES_MAX = 26,
};

/* The nonces of one run, in order of appearance. */
struct nonces {
    char seen[NONCES_MAX][NONCE_DIGITS];
    size_t count;
};

/* In requests, turns '3 NONCE' into '3 A' or 'PID A', and the current time to 'NOW'. */
void mask_proofs(char *text, struct nonces *n, bool has_pid);
/* In the request at `begin`, turns a nonzero number after the node id into S. */
void mask_secret(struct buf *requests, size_t begin);
/* In output, turns durations into T: numbers with `places` decimals, JSON fields *_ms
 * and nonzero JSON fields *_us. Collapses runs of spaces. */
void mask_times(char *text, size_t places);
/* In output, turns KV_VERSION_STRING into X.Y.Z. */
void mask_version(char *text);

#endif
