/* client/kvctl/core/cmdline.h - options, subcommand dispatch and value parsers.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CMDLINE_H
#define KV_CLIENT_KVCTL_CORE_CMDLINE_H

#include <stdbool.h>
#include <stdint.h>

#include "client/kv.h"

/* X(identifier, long name, short name or 0, takes a value) */
#define CTL_OPTION_MAP(X)                     \
    X(ENDPOINTS, "endpoints", 0, true)        \
    X(TIMEOUT, "timeout", 0, true)            \
    X(OUTPUT, "output", 'o', true)            \
    X(HELP, "help", 'h', false)               \
    X(VERSION, "version", 0, false)           \
    X(RAW, "raw", 0, false)                   \
    X(ABSENT, "absent", 0, false)             \
    X(DELETE, "delete", 0, false)             \
    X(PREFIX, "prefix", 0, true)              \
    X(LEVEL, "level", 0, true)                \
    X(MAX_AGE, "max-age", 0, true)            \
    X(R, "r", 0, true)                        \
    X(EXPLAIN, "explain", 0, false)           \
    X(W, "w", 0, true)                        \
    X(IF_REV, "if-rev", 0, true)              \
    X(SKIP, "skip", 0, true)                  \
    X(GROUP, "group", 0, true)                \
    X(SNAPSHOT, "snapshot", 0, false)         \
    X(LIMIT, "limit", 0, true)                \
    X(KEYS_ONLY, "keys-only", 0, false)       \
    X(MIX, "mix", 0, true)                    \
    X(CLIENTS, "clients", 0, true)            \
    X(FLIGHT, "flight", 0, true)              \
    X(RATE, "rate", 0, true)                  \
    X(DURATION, "duration", 0, true)          \
    X(COUNT, "count", 0, true)                \
    X(WARMUP, "warmup", 0, true)              \
    X(KEYS, "keys", 0, true)                  \
    X(SPREAD, "spread", 0, true)              \
    X(BYTES, "bytes", 0, true)                \
    X(FILL, "fill", 0, false)                 \
    X(ROUTING, "routing", 0, true)            \
    X(SEED, "seed", 0, true)                  \
    X(TTL, "ttl", 0, true)                    \
    X(FOLLOW, "follow", 0, false)             \
    X(WAIT, "wait", 0, true)                  \
    X(STALE, "stale", 0, true)                \
    X(FENCE, "fence", 0, true)                \
    X(LEASE, "lease", 0, true)                \
    X(TRIES, "tries", 0, true)                \
    X(BACKOFF, "backoff", 0, true)            \
    X(DRAIN, "drain", 0, false)               \
    X(AT_END, "at-end", 0, false)             \
    X(ONE_SLOT, "one-slot", 0, false)         \
    X(SESSION, "session", 0, true)            \
    X(TOKEN, "token", 0, true)                \
    X(IDEM, "idem", 0, true)                  \
    X(IDEM_TTL, "idem-ttl", 0, true)          \
    X(KEEP_TTL, "keep-ttl", 0, false)         \
    X(RANGE, "range", 0, false)               \
    X(FROM, "from", 0, true)                  \
    X(PREV, "prev", 0, false)                 \
    X(ONLY, "only", 0, true)                  \
    X(POS, "pos", 0, false)                   \
    X(CONSISTENT, "consistent", 0, false)     \
    X(EVERY, "every", 0, true)                \
    X(STATE, "state", 0, false)               \
    X(DRY_RUN, "dry-run", 0, false)           \
    X(WITHOUT, "without", 0, true)            \
    X(LISTEN, "listen", 0, true)              \
    X(ZONE, "zone", 0, true)                  \
    X(READER, "reader", 0, false)             \
    X(WITH, "with", 0, true)                  \
    X(DISK_IS_GONE, "disk-is-gone", 0, false) \
    X(LOST, "lost", 0, true)                  \
    X(CONTEXT, "context", 0, true)            \
    X(SECRET_FILE, "secret-file", 0, true)    \
    X(FOR, "for", 0, true)                    \
    X(NO_LOGIN, "no-login", 0, false)         \
    X(PASSWORD, "password", 0, false)         \
    X(CONNECTIONS, "connections", 0, true)    \
    X(NOW, "now", 0, false)                   \
    X(NEW, "new", 0, false)                   \
    X(YES, "yes", 0, false)                   \
    X(CHECK, "check", 0, true)                \
    X(FAST, "fast", 0, false)                 \
    X(KEEP, "keep", 0, true)                  \
    X(KEEP_FOR, "keep-for", 0, true)          \
    X(UNMONITOR, "unmonitor", 0, false)       \
    X(AT, "at", 0, true)                      \
    X(MISSING, "missing", 0, false)           \
    X(LEASED, "leased", 0, false)             \
    X(ABANDON, "abandon", 0, false)           \
    X(ALL, "all", 0, false)                   \
    X(NODES, "nodes", 0, true)                \
    X(SCRIPT, "script", 0, true)              \
    X(TRACE, "trace", 0, false)               \
    X(MAN, "man", 0, false)

enum ctl_option {
#define CTL_OPTION_ENUM(bit, name, letter, has_value) CTL_OPT_##bit,
    CTL_OPTION_MAP(CTL_OPTION_ENUM)
#undef CTL_OPTION_ENUM
    CTL_OPTIONS_COUNT,
};

struct ctl_option_syntax {
    const char *name; /* Without dashes. */
    char letter;      /* The short name; 0: none. */
    bool has_value;
};

extern const struct ctl_option_syntax ctl_option_syntax[CTL_OPTIONS_COUNT];

/* A set of options. */
__extension__ typedef unsigned __int128 ctl_bits;
_Static_assert(CTL_OPTIONS_COUNT <= 128, "each option has a bit");

#define CTL_BIT(bit) ((ctl_bits)1 << CTL_OPT_##bit)

struct ctl;

/* A subcommand, such as `add` in `kvctl node add`. */
struct ctl_word {
    const char *name;
    const char *usage;
    int words_min, words_max; /* Number of arguments, including the subcommand. */
    ctl_bits options;
    int (*run)(struct ctl *ctl);
};

/* Finds the subcommand that the first argument names, validates its options and number
 * of arguments, and runs it. Returns its exit status, or CTL_USAGE after a message. */
int ctl_word_run(struct ctl *ctl, const struct ctl_word *words, size_t count);

/* Parses a decimal integer from 0 to `max`. Returns false for any other text. */
bool ctl_number_parse(const char *text, uint64_t max, uint64_t *out);

/* Parses a duration such as "500ms", "5s", "2m", "1.5h", "7d" or "3" (seconds). Returns
 * milliseconds, or 0 if the text is invalid or exceeds the maximum TTL. */
uint32_t ctl_time_parse(const char *text);

/* Decodes hex digits of either case. Returns text.len / 2, or 0 for invalid text. */
size_t ctl_hex_read(struct kv_view text, uint8_t *out);

/* Decodes the \xNN escapes of ctl_escape(). Returns the length, at most `capacity`. */
size_t ctl_unescape(const char *text, uint8_t *out, size_t capacity);

#endif
