/* jepsen/program/change_log.h - the file changes.log, which has the changes of keys and
 * the holders of locks in the order in which kvjepsen learned of them.
 *
 *     1.250312 s  grant "jobs" token=811 copy=2 holder="host:4711"
 *     1.251007 s  put "count" rev=812 value="66"
 *     1.253920 s  del "job/7" rev=95
 *     1.254466 s  release "jobs" token=811
 *     9.000145 s  gap "keys" since_ms=7100 reason="the nodes had discarded them"
 *
 * Between quotes, a quote, a backslash and all that is not printable become \xNN, so
 * each record is one line that is safe to print.
 *
 * Threads: any, one at a time. */
#ifndef KV_JEPSEN_PROGRAM_CHANGE_LOG_H
#define KV_JEPSEN_PROGRAM_CHANGE_LOG_H

#include <stdio.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "rpc/limits.h"

#define CHANGE_LOG_NAME "changes.log"

/* The names of gaps. */
#define CHANGE_GAP_KEYS  "keys"
#define CHANGE_GAP_LOCKS "locks"
#define CHANGE_GAP_ALL   "keys and locks"

enum {
    CHANGE_VALUE_BYTES = 200, /* Of a longer value, the log has these and its length. */
    CHANGE_LOG_BYTES_MAX = 256 << 20,
};

enum change_kind {
    CHANGE_PUT,
    CHANGE_DEL, /* Also by a range delete. */
    CHANGE_EXPIRE,
    CHANGE_GRANT,
    CHANGE_RELEASE, /* Or the lease has expired. */
    CHANGE_GAP,     /* Records may be missing from `number` ms until this one. */
    CHANGE_KINDS,
};

/* A record as it is read. Its strings are escaped. */
struct change {
    int64_t time_ns;
    enum change_kind kind;
    uint64_t number;                     /* The revision, token or start of the gap. */
    uint32_t copy;                       /* That got a lock; 0: unknown. */
    char name[4 * KV_KEY_BYTES_MAX + 1]; /* The key or lock, without quotes. */
    /* The value, holder or reason, in quotes; "" if the kind has none. */
    char text[4 * CHANGE_VALUE_BYTES + 48];
};

/* A record to write. */
struct change_input {
    int64_t time_ns;
    enum change_kind kind;
    uint64_t number;
    uint32_t copy;
    struct kv_bytes name, text;
};

struct change_log {
    FILE *file;
    uint64_t bytes_left;
    bool is_full;
    int64_t full_ns; /* The time of the first record that did not fit. */
};

/* Creates the file in `dir`. It takes about `bytes_max`; later records are dropped.
 * Returns 0, or KV_EIO with errno set. */
KV_MUST_CHECK int change_log_create(struct change_log *log, const char *dir,
                                    uint64_t bytes_max);

void change_log_add(struct change_log *log, const struct change_input *change);

/* Adds a gap. `name` is one of CHANGE_GAP_*. */
void change_log_gap(struct change_log *log, const char *name, int64_t since_ns,
                    int64_t now_ns, const char *reason);

/* Records the gap of a full log, and closes the file. Returns 0, or KV_EIO with errno
 * set if any write has failed. */
KV_MUST_CHECK int change_log_close(struct change_log *log, int64_t now_ns);

/* Opens the file in `dir` for change_read(). Returns NULL if there is none. */
FILE *change_log_open(const char *dir);

/* Reads the next record. Returns false at the end. */
bool change_read(FILE *f, struct change *out_change);

/* Returns the word for a kind in the file. Static. */
const char *change_kind_name(enum change_kind kind);

static inline bool change_is_of_key(const struct change *c)
{
    return c->kind <= CHANGE_EXPIRE;
}

#endif
