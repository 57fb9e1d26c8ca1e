/* tests/client/kvctl_vague.h - what differs from run to run, made the same.
 *
 * All work on a text in place, and make it no longer.
 *
 * Threads:  one.
 */
#ifndef KV_TESTS_CLIENT_KVCTL_VAGUE_H
#define KV_TESTS_CLIENT_KVCTL_VAGUE_H

#include "tests/client/kvctl_box.h"

enum {
    NONCE_DIGITS = 32,
    NONCES_MAX = 26,
    NOW_DIGITS = 13,
    NOW_OFF_MS_MAX = 600 * 1000,
};

#define DIGITS "0123456789"

/* Those of one run, in the order in which they were first seen. */
struct nonces {
    char seen[NONCES_MAX][NONCE_DIGITS];
    size_t count;
};

/* Puts a text in place of `len` bytes, which are no fewer. */
static inline void replace_span(char *at, size_t len, const char *text)
{
    size_t used = strlen(text);

    assert_true(used <= len);
    memmove(at + used, at + len, strlen(at + len) + 1);
    for (size_t i = 0; i < used; i++) {
        at[i] = text[i];
    }
}

static inline char nonce_letter(struct nonces *n, const char *nonce)
{
    size_t i = 0;

    while (i < n->count && memcmp(n->seen[i], nonce, NONCE_DIGITS) != 0) {
        i++;
    }
    assert_true(i < NONCES_MAX);
    memcpy(n->seen[i], nonce, NONCE_DIGITS);
    n->count = KV_MAX(n->count, i + 1);
    return (char)('A' + i);
}

/* In requests: '3 NONCE' as '3 A', or as 'PID A'; the present time as 'NOW'. */
static inline void mask_proofs(char *text, struct nonces *n, bool has_pid)
{
    for (char *at = text; (at = strchr(at, '\'')) != NULL;) {
        size_t digits = strspn(++at, DIGITS);
        char *behind = at + digits;

        if (digits == NOW_DIGITS && *behind == '\'' &&
            ctl_clock_ms() - strtoull(at, NULL, 10) < NOW_OFF_MS_MAX) {
            replace_span(at, digits, "NOW");
        } else if (digits > 0 && *behind == ' ' &&
                   strspn(behind + 1, DIGITS "abcdef") == NONCE_DIGITS) {
            char name[NONCE_DIGITS];

            (void)snprintf(name, sizeof name, "%.*s %c", has_pid ? 3 : (int)digits,
                           has_pid ? "PID" : at, nonce_letter(n, behind + 1));
            replace_span(at, digits + 1 + NONCE_DIGITS, name);
        }
    }
}

/* In the requests from `begin` on: the number behind the first one's node as S, unless
 * it is 0. */
static inline void mask_secret(struct buf *requests, size_t begin)
{
    char *at;

    buf_append(requests, "", 1);
    at = (char *)requests->data + begin;
    for (int i = 0; i < 3; i++) {
        at += strcspn(at, " ");
        at += *at != '\0';
    }
    if (*at >= '1' && *at <= '9') {
        replace_span(at, strspn(at, DIGITS), "S");
    }
    buf_rewind(requests, begin + strlen((char *)requests->data + begin));
}

/* In output: numbers with so many places as T, as are those of JSON that are named
 * _ms, or _us and not 0. Many blanks are one. */
static inline void mask_times(char *text, size_t places)
{
    for (char *at = text; *at != '\0'; at++) {
        bool is_named = strncmp(at, "_ms\":", 5) == 0 ||
                        (strncmp(at, "_us\":", 5) == 0 && at[5] != '0');
        size_t digits;

        if (is_named && strspn(at + 5, DIGITS) > 0) {
            replace_span(at + 5, strspn(at + 5, DIGITS), "T");
        }
        if (*at != ' ') {
            continue;
        }
        replace_span(at, strspn(at, " "), " ");
        digits = strspn(at + 1, DIGITS);
        if (digits > 0 && at[1 + digits] == '.' &&
            strspn(at + 2 + digits, DIGITS) == places &&
            at[2 + digits + places] != '.') {
            replace_span(at + 1, digits + 1 + places, "T");
        }
    }
}

#endif
