/* client/kvctl/core/ctl.h - kvctl inside: arguments, the client, what goes out.
 *
 * kvctl is a user of libkv like any other. Results go to stdout, everything else to
 * stderr in one line that names the next command. Its exit status says what is known:
 * see enum ctl_exit.
 *
 * Threads:  one.
 */
#ifndef KV_CLIENT_KVCTL_CORE_CTL_H
#define KV_CLIENT_KVCTL_CORE_CTL_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#include "client/kv.h"
#include "client/url.h"
#include "common/base/arena.h"
#include "common/base/check.h"

enum ctl_exit {
    CTL_OK = 0,
    CTL_NO = 1,      /* Not found, or the condition is false. */
    CTL_USAGE = 2,   /* Wrong arguments. */
    CTL_CONNECT = 3, /* No endpoint can be reached. */
    CTL_REFUSED = 4, /* Certainly not applied. */
    CTL_UNKNOWN = 5, /* The outcome is unknown; or --w is not known to be reached. */
    CTL_AUTH = 6,
    CTL_DATA = 7, /* Damaged data, an I/O error, out of memory. */
};

enum ctl_format {
    CTL_SIMPLE,
    CTL_JSON,
    CTL_TABLE,
};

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

enum {
    CTL_WORDS_MAX = 1024, /* txn takes lists. */
    CTL_FAILURES_MAX = 1024,
    CTL_COLUMNS_MAX = 10,
    CTL_ENDPOINTS_MAX = 32, /* As many as libkv takes. */
    CTL_LEAVERS_MAX = 16,   /* Nodes that are removed at a time. */
};

struct ctl;

struct ctl_command {
    const char *name;
    const char *words; /* What the usage line says behind the name. */
    const char *help;  /* One line. */
    const char *more;  /* Examples and details, with newlines. */
    ctl_bits options;  /* CTL_BIT() of those that it has besides the global ones. */
    int words_min;
    int words_max;
    int (*run)(struct ctl *ctl); /* Returns an enum ctl_exit. */
};

/* The first word of a command that has several: `node add`. */
struct ctl_word {
    const char *name;
    const char *usage;
    int words_min, words_max; /* With itself. */
    ctl_bits options;
    int (*run)(struct ctl *ctl);
};

/* One run of kvctl. */
struct ctl {
    const struct ctl_command *command;
    const char *words[CTL_WORDS_MAX + 1]; /* Behind the command; a NULL ends them. */
    int words_count;
    int words_ended; /* How many stood before "--"; -1: it was not there. */
    ctl_bits given;  /* CTL_BIT() of the options given. */
    const char *values[CTL_OPTIONS_COUNT]; /* Theirs. */
    enum ctl_format format;
    uint32_t timeout_ms;  /* For all calls of this run together, */
    uint64_t deadline_at; /* counted from ctl_open(); ms of uv_hrtime(). */
    uint32_t limit;
    uint32_t w;      /* 0: not given. */
    bool is_short;   /* A write is done, but w replicas are not known to hold it. */
    uint64_t if_rev; /* IF_REV, where it is given. */
    uint32_t group;  /* GROUP, where it is given. */
    const char *endpoints;      /* "host:port,host:port", out of the URL. */
    struct url url;             /* With the secret, wherever that came from. */
    const char *context;        /* Its name; NULL: none is used. */
    const char *tls_dir;        /* Its folder. */
    bool is_secret_typed;       /* Or from --secret-file: no other run can find it. */
    const char *endpoints_from; /* Where they were found, for messages. */
    const char *cluster_dir;    /* Above the cluster/ that says them, or NULL. */
    struct kv_client *client;   /* Opened by ctl_open(). */
    struct ctl_loop *loop;      /* Where signals end calls; NULL: they end us. */
    int ended_by;               /* The signal that ended this run; 0: none. */
    bool is_long_running;       /* Set before ctl_open(): the client also uses the nodes
                                 * of the cluster map, so it outlives its endpoints. */
    bool has_answer;            /* A call of ctl_call() has succeeded. */
    uint64_t retry_until;       /* Until then, in ms of uv_hrtime(), ctl_call() repeats
                                 * a call that was not applied, if has_answer. */
    struct ctl_fences *fences;  /* fence.c; NULL until they are first needed. */
    struct arena arena;         /* Texts and tables, until the end. */
    char failures[CTL_FAILURES_MAX]; /* "h:p (connection refused), ..." */
};

struct ctl_table {
    struct ctl *ctl;
    int columns;
    uint32_t rows_count;
    uint32_t rows_max;
    const char **cells; /* (rows_max + 1) * columns; row 0 is the head. */
};

/* ---- run.c ---- */

/* All of kvctl; returns its exit status. */
int ctl_run(int argc, char **argv);

/* ---- args.c ---- */

/* Reads the command line. Returns CTL_OK, or what to exit with after a message. */
int ctl_args_parse(struct ctl *ctl, int argc, char **argv);

static inline bool ctl_has(const struct ctl *ctl, enum ctl_option option)
{
    return (ctl->given & ((ctl_bits)1 << option)) != 0;
}

/* commands.c: all of them, ended by one without a name; by name, or NULL. */
extern const struct ctl_command ctl_commands[];
const struct ctl_command *ctl_command_find(const char *name);

/* Runs the one of `words` that the command line names. */
int ctl_word_run(struct ctl *ctl, const struct ctl_word *words, size_t count);

/* "dry-run" */
const char *ctl_option_name(enum ctl_option option);

/* Says what a word that is no command may have meant. Returns CTL_USAGE. */
int ctl_command_unknown(const char *word);

/* A whole decimal number from 0 to `most`. False: it is none. */
bool ctl_number_parse(const char *text, uint64_t most, uint64_t *out);

/* Reads "5s", "500ms", "2m", "1.5h", "7d" or "3" (seconds). Returns ms, 0 when it is
 * none, or longer than a key may live. */
uint32_t ctl_time_parse(const char *text);

/* ---- help.c ---- */

int ctl_help(struct ctl *ctl);
void ctl_help_print(const struct ctl_command *command);
int ctl_version(struct ctl *ctl);

/* ---- call.c ---- */

/* Prints "kvctl: ..." to stderr; ctl_fail() has the value `status`. */
void ctl_say(const char *format, ...) KV_PRINTF(1, 2);
#define ctl_fail(status, ...) (ctl_say(__VA_ARGS__), (status))

/* Finds the endpoints and opens the client. Returns CTL_OK or an exit status. */
int ctl_open(struct ctl *ctl);

/* What is left of the timeout, 0 when nothing is. */
uint32_t ctl_left_ms(const struct ctl *ctl);

/* Carries out a request. Returns CTL_OK and the result, or an exit status after a
 * message. The result is the caller's to free. */
int ctl_call(struct ctl *ctl, struct kv_request request,
             const struct kv_result **out_result);

/* Is this an error that repeating the call cannot fix? Long-running commands exit on
 * these errors and outlast all others. */
bool ctl_error_is_final(int error);

/* Prints the message for KV_ERR_OTHER_CLUSTER. Returns CTL_CONNECT. */
int ctl_other_cluster_fail(void);

/* The exit status of a failed result, and its message. */
int ctl_result_fail(struct ctl *ctl, const struct kv_result *result);

/* ---- endpoints.c ---- */

/* Sets where to go, and as whom. Returns CTL_OK, or a status after a message. */
int ctl_endpoints(struct ctl *ctl);
/* The same from a URL on the command line; from a context, whose login also goes to the
 * nodes of --endpoints. */
int ctl_endpoints_typed(struct ctl *ctl, const char *url, const char *from);
int ctl_endpoints_as(struct ctl *ctl, const char *context);
/* What goes before the current context; NULL: nothing. */
const char *ctl_endpoints_first(struct ctl *ctl);

/* The defaults, and that login, for a client of these hosts. */
void ctl_options(struct ctl *ctl, const char *hosts, struct kv_options *out);
/* The URL with other hosts; in the arena. */
const char *ctl_url(struct ctl *ctl, const char *hosts, bool with_secret);
/* Two variables of struct ctl_child, with which a command's kvctl does as this one. */
void ctl_variables(struct ctl *ctl, const char *out[2]);

/* Says why kv_new() has found the options invalid; returns CTL_USAGE. */
int ctl_endpoints_wrong(struct ctl *ctl);

/* What to do about nodes that do not answer: a sentence whose command works here. */
const char *ctl_hint_up(struct ctl *ctl);

/* ---- login.c ---- */

/* CTL_USAGE after a message if a word of the command line is a URL with a secret. */
int ctl_secret_refuse(const char *word);
/* These give a secret in out[USER_SECRET_BYTES_MAX + 1]; CTL_OK, or a status after a
 * message. "-" is stdin. */
int ctl_secret_read(struct ctl *ctl, const char *path, char *out);
int ctl_secret_ask(const char *prompt, char *out);

/* ---- level.c ---- */

/* The client's level of reads: KVCTL_LEVEL and KVCTL_MAX_AGE. CTL_OK or CTL_USAGE after
 * a message. */
int ctl_level_default(struct kv_options *out);

/* --level, --max-age and --r of a read. CTL_OK, or CTL_USAGE after a message. */
int ctl_level_take(const struct ctl *ctl, struct kv_request *out);

/* "quorum" */
const char *ctl_level_name(enum kv_level level);

/* With --explain: says on stderr where the answer comes from, a line per group. */
void ctl_explain(const struct ctl *ctl, const struct kv_result *r);
/* ---- loop.c ---- */

/* From now on a signal ends a call and not kvctl; called before ctl_open(). Returns
 * CTL_OK, or CTL_DATA after a message. */
int ctl_loop_open(struct ctl *ctl);
/* Behind kv_free(); fine if there is none. */
void ctl_loop_close(struct ctl *ctl);
struct uv_loop_s *ctl_loop_uv(struct ctl *ctl);

/* Carries out a request. CTL_OK: the result is there, an error perhaps, and is the
 * caller's to free. CTL_UNKNOWN without a word: a signal came first, ctl->ended_by;
 * what becomes of the request is not known. Else a status after a message. */
int ctl_loop_call(struct ctl *ctl, struct kv_request request,
                  const struct kv_result **out_result);

/* Lets the loop run until something has happened, `ms` at most. */
void ctl_loop_turn(struct ctl *ctl, uint64_t ms);
/* While `on` the loop waits for signals even if nothing else is under way. */
void ctl_loop_hold(struct ctl *ctl, bool on);
/* Takes the signal that came last; 0: none. */
int ctl_loop_signal(struct ctl *ctl);

/* ---- child.c; the rest is in child.h ---- */

/* fork() for a process that will exec. The child never runs kvctl's signal handlers,
 * which would swallow a signal that arrives before the exec. */
pid_t ctl_fork(void);

/* ---- token.c ---- */

/* With --token: gives the client what the file says, keeps there what it has seen
 * since. A file that is not there says nothing. Return CTL_OK, or CTL_DATA after a
 * message. */
int ctl_token_load(struct ctl *ctl);
int ctl_token_save(struct ctl *ctl);

/* ---- out.c ---- */

/* printf into the arena; ends the process' work with "" when there is no memory. */
const char *ctl_text(struct ctl *ctl, const char *format, ...) KV_PRINTF(2, 3);

/* The bytes with everything unprintable as \xNN, valid UTF-8 kept. In the arena. */
const char *ctl_escape(struct ctl *ctl, struct kv_view bytes);

/* The same, straight to stdout. */
void ctl_print_escaped(struct kv_view bytes);

/* A word as a shell needs it. In the arena, as the next two. */
const char *ctl_quoted(struct ctl *ctl, const char *word);
const char *ctl_hex(struct ctl *ctl, const uint8_t *bytes, size_t len);
/* "2026-12-27" in UTC; with the time of day if it is less than two days away. */
const char *ctl_date(struct ctl *ctl, uint64_t ms);
/* Since 1970. */
uint64_t ctl_clock_ms(void);

/* Sets NAME to a string if the bytes are UTF-8, else NAME_b64 to base64. */
void ctl_json_bytes(json_t *object, const char *name, struct kv_view bytes);
void ctl_json_set(json_t *object, const char *name, json_t *value);
json_t *ctl_json_ids(const uint32_t *nodes, size_t count);
json_t *ctl_json_at(const struct kv_at *at);

/* Prints one line of JSON and drops the object. */
void ctl_json_print(json_t *object);

/* A table with these heads; rows in the arena. */
void ctl_table_begin(struct ctl_table *t, struct ctl *ctl, uint32_t rows_max,
                     const char *const *heads, int columns);
/* Adds a row; beyond rows_max it is left out. */
void ctl_table_row(struct ctl_table *t, const char *const *cells);
/* In columns, or with -o table in a frame. */
void ctl_table_print(const struct ctl_table *t);

/* Flushes stdout. Returns `status`, or CTL_DATA when it could not be written. */
int ctl_flush(int status);

/* ---- scan.c ---- */

/* How far a long command is; shown on stderr if that is a terminal. */
struct ctl_progress {
    const char *what; /* "keys exported" */
    uint64_t count;
    int percent;       /* 0: of how much is not known. */
    uint64_t shown_ms; /* 0: never. */
};
void ctl_progress_show(struct ctl_progress *p, uint64_t count);
void ctl_progress_end(const struct ctl_progress *p);

/* Says on stderr how far a command came that broke off, and how to go on: the bytes of
 * `from` stand between quotes as ctl_unescape() and a shell read them. */
void ctl_go_on(struct ctl *ctl, const struct ctl_progress *p, const char *done,
               struct kv_view from);

/* Where the keys with this prefix end: writes the bound, as many bytes as the prefix at
 * most, and returns its length; 0: behind the last key. */
size_t ctl_prefix_end(const char *prefix, uint8_t *out);

/* Reads bytes as hex, in small letters or capitals. Returns how many they are, text.len
 * / 2; 0: it is no hex. */
size_t ctl_hex_read(struct kv_view text, uint8_t *out);

/* Reads \xNN as ctl_escape() and ctl_go_on() write it. Returns the length, at most
 * `room`. */
size_t ctl_unescape(const char *text, uint8_t *out, size_t room);

/* `del` of a prefix or range. */
int ctl_del_range(struct ctl *ctl);

/* ---- kv.c, txn.c ---- */

/* A value of the command line, or stdin for "-". */
int ctl_value_take(struct ctl *ctl, const char *word, struct kv_view *out);
/* Reads the words of `txn`, which the lists point into. CTL_OK, or a status after a
 * message. */
int ctl_txn_parse(struct arena *arena, const char *const *words, int count,
                  struct kv_txn *out);

/* ---- fence.c; the rest is in fence.h ---- */

/* Adds the fences of --fence and of all enclosing locks to a request on keys. A read
 * gets only the innermost one. Returns CTL_OK, or a status after a message. */
int ctl_fence(struct ctl *ctl, struct kv_request *request);

/* ---- lock.c ---- */

int ctl_lock(struct ctl *ctl);
int ctl_sem(struct ctl *ctl);
int ctl_election(struct ctl *ctl);

/* ---- waits.c ---- */

int ctl_waits(struct ctl *ctl);
/* `election NAME --follow` */
int ctl_election_follow(struct ctl *ctl);

/* ---- the commands: the other kvctl_*.c ---- */

int ctl_put(struct ctl *ctl);
int ctl_getset(struct ctl *ctl);
int ctl_get(struct ctl *ctl);
int ctl_del(struct ctl *ctl);
int ctl_cas(struct ctl *ctl);
int ctl_incr(struct ctl *ctl);
int ctl_range(struct ctl *ctl);
int ctl_count(struct ctl *ctl);
int ctl_txn(struct ctl *ctl);
int ctl_queue(struct ctl *ctl);
int ctl_follow(struct ctl *ctl);
int ctl_status(struct ctl *ctl);
int ctl_ring(struct ctl *ctl);
int ctl_cluster(struct ctl *ctl);
int ctl_set_w(struct ctl *ctl);
int ctl_node(struct ctl *ctl);
int ctl_moves(struct ctl *ctl);
int ctl_moves_wait(struct ctl *ctl);
int ctl_move_cancel(struct ctl *ctl);
int ctl_rescue(struct ctl *ctl);
int ctl_import(struct ctl *ctl);
int ctl_export(struct ctl *ctl);
int ctl_bench(struct ctl *ctl);
int ctl_ping(struct ctl *ctl);
int ctl_watch(struct ctl *ctl);
int ctl_cache(struct ctl *ctl);
int ctl_cert(struct ctl *ctl);
int ctl_login(struct ctl *ctl);
int ctl_context(struct ctl *ctl);
int ctl_user(struct ctl *ctl);
int ctl_touch(struct ctl *ctl);
int ctl_backup(struct ctl *ctl);
int ctl_drill(struct ctl *ctl);
int ctl_restore(struct ctl *ctl);
int ctl_check(struct ctl *ctl);
int ctl_top(struct ctl *ctl);
int ctl_demo(struct ctl *ctl);
int ctl_completion(struct ctl *ctl);

#endif
