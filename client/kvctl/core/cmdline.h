/* client/kvctl/core/cmdline.h - options, subcommand dispatch and value parsers.
 *
 * Threads:  one. */
#ifndef KV_CLIENT_KVCTL_CORE_CMDLINE_H
#define KV_CLIENT_KVCTL_CORE_CMDLINE_H

#include <stdbool.h>
#include <stdint.h>

#include "client/kv.h"

/* X(bit, long name, short name or 0, takes a value, help) */
#define CTL_OPTION_MAP(X)                                                              \
    X(ENDPOINTS, "endpoints", 0, true, "H:P,H:P,...  nodes to ask (KVCTL_ENDPOINTS)")  \
    X(TIMEOUT, "timeout", 0, true, "5s           for the whole command, 500ms, 2m")    \
    X(OUTPUT, "output", 'o', true,                                                     \
      "FORMAT       simple, json or table (KVCTL_OUTPUT)")                             \
    X(HELP, "help", 'h', false, "")                                                    \
    X(VERSION, "version", 0, false, "")                                                \
    X(RAW, "raw", 0, false, "the bytes as they are, no newline behind them")           \
    X(ABSENT, "absent", 0, false, "instead of EXPECTED: the key must not exist")       \
    X(DELETE, "delete", 0, false, "instead of NEW: deletes the key")                   \
    X(PREFIX, "prefix", 0, true, "P            all keys that begin with P")            \
    X(LEVEL, "level", 0, true,                                                         \
      "LEVEL        linearizable quorum session stale (KVCTL_LEVEL)")                  \
    X(MAX_AGE, "max-age", 0, true,                                                     \
      "1s           session, stale: at most so old (KVCTL_MAX_AGE)")                   \
    X(R, "r", 0, true, "N            replicas that a quorum read asks at least")       \
    X(EXPLAIN, "explain", 0, false, "say on stderr where the answer comes from")       \
    X(W, "w", 0, true, "N            replicas that must hold the write, above W")      \
    X(IF_REV, "if-rev", 0, true,                                                       \
      "N            only if the key has this revision, 0: none")                       \
    X(SKIP, "skip", 0, true, "N            go on behind line N")                       \
    X(GROUP, "group", 0, true, "G            only this group")                         \
    X(LIMIT, "limit", 0, true, "N            at most N items; user: 1000/s at a node") \
    X(KEYS_ONLY, "keys-only", 0, false, "without the values")                          \
    X(MIX, "mix", 0, true, "get=9,put=1  parts: get put del incr cas range")           \
    X(CLIENTS, "clients", 0, true, "64           clients, with their own connections") \
    X(FLIGHT, "flight", 0, true, "1            calls under way per client")            \
    X(RATE, "rate", 0, true, "N            open loop: N calls a second")               \
    X(DURATION, "duration", 0, true, "10s          how long to measure")               \
    X(COUNT, "count", 0, true, "N            how many calls, events or tables")        \
    X(WARMUP, "warmup", 0, true, "1s           before it, not counted")                \
    X(KEYS, "keys", 0, true, "100000       different keys")                            \
    X(SPREAD, "spread", 0, true,                                                       \
      "WHAT         uniform, zipfian[:0.99], sequential, hot[:90]")                    \
    X(BYTES, "bytes", 0, true, "256          of a value")                              \
    X(FILL, "fill", 0, false, "write every key once before")                           \
    X(ROUTING, "routing", 0, true, "leader       or endpoints: they forward")          \
    X(SEED, "seed", 0, true, "1            of keys, mix and values")                   \
    X(TTL, "ttl", 0, true, "10s          of the lease, key or certificate")            \
    X(FOLLOW, "follow", 0, false, "a line for each change, until it is ended")         \
    X(WAIT, "wait", 0, true, "1m           at most so long; 0: not at all")            \
    X(STALE, "stale", 0, true, "1h           so much longer, while it is refreshed")   \
    X(FENCE, "fence", 0, true,                                                         \
      "NAME:TOKEN   only as the lock's newest holder (KVCTL_FENCE)")                   \
    X(LEASE, "lease", 0, true, "30s          then others take what a dead one had")    \
    X(TRIES, "tries", 0, true, "5            then a job is dead")                      \
    X(BACKOFF, "backoff", 0, true,                                                     \
      "1s           before a second try; then twice as long")                          \
    X(DRAIN, "drain", 0, false, "end when nothing is left")                            \
    X(AT_END, "at-end", 0, false, "in a job's command: done with the job's end, once") \
    X(ONE_SLOT, "one-slot", 0, false, "refuse keys of several slots: stay one round")  \
    X(SESSION, "session", 0, true, "off          or on: writes happen once")           \
    X(TOKEN, "token", 0, true, "FILE         what was seen, kept from run to run")     \
    X(IDEM, "idem", 0, true, "KEY          done once under this name, in any run")     \
    X(IDEM_TTL, "idem-ttl", 0, true, "5m           how long that holds")               \
    X(RANGE, "range", 0, false, "KEY and END: keys from KEY on, END not included")     \
    X(FROM, "from", 0, true,                                                           \
      "KEY|POS      export, del: from this key; watch: behind this (hex)")             \
    X(PREV, "prev", 0, false, "with the value before")                                 \
    X(ONLY, "only", 0, true, "put|del      only those changes")                        \
    X(POS, "pos", 0, false, "say on stderr where the watch stands")                    \
    X(DRY_RUN, "dry-run", 0, false, "only say what would be done")                     \
    X(WITHOUT, "without", 0, true, "NODE         take this node to be down")           \
    X(LISTEN, "listen", 0, true, "HOST:PORT    where clients will reach the node")     \
    X(ZONE, "zone", 0, true, "NAME         where it stands")                           \
    X(READER, "reader", 0, false, "it learns all groups, and never votes")             \
    X(WITH, "with", 0, true, "HOST:PORT    the node runs there from now on")           \
    X(DISK_IS_GONE, "disk-is-gone", 0, false,                                          \
      "writes with a W of all go on without it")                                       \
    X(LOST, "lost", 0, true, "2,3          nodes whose disks are gone for good")       \
    X(CONTEXT, "context", 0, true,                                                     \
      "NAME         a cluster and a login (KVCTL_CONTEXT)")                            \
    X(SECRET_FILE, "secret-file", 0, true, "FILE         has the secret; - is stdin")  \
    X(FOR, "for", 0, true, "24h|PERSON   a secret's time; who will be root")           \
    X(NO_LOGIN, "no-login", 0, false, "a role: others are like it")                    \
    X(PASSWORD, "password", 0, false, "asks for one, instead of making a secret")      \
    X(CONNECTIONS, "connections", 0, true, "N            at each node; 0: no limit")   \
    X(NOW, "now", 0, false, "at once, whoever that cuts off")                          \
    X(NEW, "new", 0, false, "ca.key is gone: go on with a new one")                    \
    X(YES, "yes", 0, false, "all clients have the new ca.crt: do not ask")             \
    X(CHECK, "check", 0, true, "'COMMAND'    for sh; listed only while it succeeds")   \
    X(FAST, "fast", 0, false, "no pauses: writers notice it")                          \
    X(KEEP, "keep", 0, true, "N|DIR        backup: the newest N; demo: its folder")    \
    X(MISSING, "missing", 0, false, "only where there is no such key")                 \
    X(LEASED, "leased", 0, false, "also keys that had a lease in etcd")                \
    X(ABANDON, "abandon", 0, false, "give it up: open the cluster as it is")           \
    X(ALL, "all", 0, false, "also what is in order")                                   \
    X(NODES, "nodes", 0, true, "5            or 3")                                    \
    X(SCRIPT, "script", 0, true, "'k2 3s a q'  keys to press, and times between")      \
    X(TRACE, "trace", 0, false, "say on stderr where the time went")                   \
    X(MAN, "man", 0, false, "all of it as a manual page")

enum ctl_option {
#define CTL_OPTION_ENUM(bit, name, letter, has_value, help) CTL_OPT_##bit,
    CTL_OPTION_MAP(CTL_OPTION_ENUM)
#undef CTL_OPTION_ENUM
    CTL_OPTIONS_COUNT,
};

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

/* Returns the long name without dashes, such as "dry-run". */
const char *ctl_option_name(enum ctl_option option);

/* Parses a decimal integer from 0 to `most`. Returns false for any other text. */
bool ctl_number_parse(const char *text, uint64_t most, uint64_t *out);

/* Parses a duration such as "500ms", "5s", "2m", "1.5h", "7d" or "3" (seconds). Returns
 * milliseconds, or 0 if the text is invalid or exceeds the maximum TTL. */
uint32_t ctl_time_parse(const char *text);

/* Decodes hex digits of either case. Returns text.len / 2, or 0 for invalid text. */
size_t ctl_hex_read(struct kv_view text, uint8_t *out);

/* Decodes the \xNN escapes of ctl_escape(). Returns the length, at most `room`. */
size_t ctl_unescape(const char *text, uint8_t *out, size_t room);

#endif
