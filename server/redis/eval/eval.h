/* server/redis/eval/eval.h - a run: Redis commands of one slot, with nothing in
 * between.
 *
 *   commands + rows as they are ──eval_evaluate──► answers + rows as they are to be
 *
 * Evaluating changes nothing. Its caller logs the effects (server/apply/effect.h) and
 * gives the answers once they are applied; a run that only reads has none. A command, a
 * script or a MULTI is a unit: it has all of its effects, or none. A run ends early
 * when it has worked or said enough for one turn; its sender then sends the rest.
 *
 * A body is u8 database, u8 flags, u16le slot, and then the commands in RESP.
 *
 * Threads:  one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_EVAL_H
#define KV_SERVER_REDIS_EVAL_EVAL_H

#include "common/base/bug.h"
#include "rpc/resp.h"
#include "common/util/name_table.h"
#include "storage/store.h"

enum {
    EVAL_HEAD_BYTES = 4,
    EVAL_DATABASES = 16,
    EVAL_PREFIX_BYTES = 8, /* Holds "{db15}". */

    /* Work is counted, not timed; one is about a nanosecond. */
    EVAL_WORK_ENOUGH = 1000 * 1000,   /* No further unit begins. */
    EVAL_WORK_MAX = 25 * 1000 * 1000, /* Of a script or MULTI. */
    EVAL_CPU_US_MAX = 50 * 1000,      /* In scripts, this counts as EVAL_WORK_MAX. */
    EVAL_SCRIPT_MEMORY_MAX = 16 * 1024 * 1024,
    EVAL_ANSWER_BYTES_MAX = 3 * 1024 * 1024,
    EVAL_EFFECTS_BYTES_MAX = KV_REQUEST_BYTES_MAX,
    EVAL_WRITTEN_BYTES_MAX = 16 * 1024 * 1024, /* Rows that the effects make. */
    EVAL_KEPT_BYTES_MAX = 64 * 1024,           /* An answer in a receipt. */
    EVAL_CHANNEL_BYTES_MAX = 512,
    EVAL_AUDIT_BYTES_MAX = 960 * 1024, /* With the answers, it fits into a response. */
};

/* Flags of a body. */
enum {
    EVAL_RESP3 = 1,
    EVAL_LOOSE =
        2, /* It names no key: the first one that it touches decides the slot. */
    EVAL_FREES = 4, /* It only deletes. */
};

/* What a loose run answers in the wrong slot; the right one follows. */
#define EVAL_ELSEWHERE "KVDSLOT "

#define EVAL_SCRIPTS_DISABLED \
    "ERR scripts are disabled; to run them, start every node without --disable-scripts"

struct eval_head {
    uint8_t db;
    uint8_t flags;
    uint16_t slot;
};

struct eval_row {
    struct kv_bytes value; /* Lives as long as the run's result. */
    uint64_t rev;
    uint64_t until_ms; /* 0: it does not end. */
};

struct eval_range {
    uint8_t kind;
    struct kv_bytes begin, end;
    uint32_t rows_max;
    struct row *rows; /* [out] */
    uint32_t count;   /* [out] */
    bool more;        /* [out] */
};

/* All that a run may look at. An error of these functions ends the evaluation. */
struct eval_world {
    /* 0, KV_ENOTFOUND, or an error. */
    int (*get)(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
               struct eval_row *out);
    int (*range)(void *ctx, struct eval_range *io, struct arena *arena);
    uint32_t (*listeners)(void *ctx, struct kv_bytes channel, uint64_t *io_work);
    uint64_t (*wall_ms)(void *ctx);
    /* Processor time of this thread; NULL: nobody measures. */
    uint64_t (*cpu_us)(void *ctx);
    void *ctx;

    bool may_write;
    bool disable_scripts;
    bool is_fenced;   /* Its token is too old: nothing is carried out. */
    uint64_t gone_ms; /* A key that ends then or before is gone: a time of the log. */
    uint64_t now_ms;  /* The group's time; >= gone_ms. */
    uint64_t rev;     /* That its entry will have. */
    uint64_t seed;

    /* Whose run it is, and what he may (rpc/user.h); else it may everything. */
    bool is_judged;
    struct kv_bytes user, permissions;

    /* A run that may come twice. Each lane has one under way at a time, so one receipt
     * per lane and group is enough. */
    uint64_t lane; /* 0: it comes once. */
    uint64_t seq, stamp_ms;
    uint32_t retention_ms;
#ifdef KV_MUTANTS
    uint32_t bug; /* As node_config.bug. */
#endif
};

/* A row that a run has looked at, as it is by now. */
struct eval_key {
    struct named named; /* Kind and key of the row. */
    struct eval_key *next_changed;
    struct eval_row row;
    bool exists;
    bool is_changed;
    bool has_before; /* `before` is what the state will hold when the entry comes. */
    struct kv_bytes before;
    uint64_t until_before_ms; /* row.until_ms as it was read. */
    uint8_t *space;           /* row.value, if it may be changed in place, */
    size_t space_bytes;
    struct object *object; /* or unpacked; then row.value is old until the run ends. */
};

/* What came of it; valid until the next call. */
struct eval_result {
    uint32_t count; /* Units that were carried out, the first ones; at least 1. */
    struct kv_bytes answers;
    struct kv_bytes effects;
    const struct eval_key *changed; /* The same as a list. */
    struct kv_bytes published;      /* Bulk strings: a channel, its message, ... */
    struct kv_bytes audit;          /* The audit report; empty if there is none. */
    uint64_t work;
};

enum eval_audit_outcome {
    EVAL_AUDIT_APPLIED,
    EVAL_AUDIT_FAILED,
    EVAL_AUDIT_DENIED,     /* The unit lacked a permission on another key. */
    EVAL_AUDIT_DENIED_KEY, /* The unit lacked a permission on this key. */
};

/* One record of an audit report. Both byte strings are views into the report. */
struct eval_audit_record {
    enum eval_audit_outcome outcome;
    bool is_walk; /* The command covers the whole database, and `key` is empty. */
    struct kv_bytes command, key;
};

struct eval; /* Memory for evaluating, used again and again. */

/* ---- life ---- */

KV_MUST_CHECK int eval_new(struct eval **out);
void eval_free(struct eval *r);

/* ---- work ---- */

/* Returns 0; KV_EPROTO (no body); KV_ESESSION (it has ended at its sender, or its stamp
 * is so far from now_ms that its receipt may be forgotten); KV_ENOMEM; errors of the
 * world. out->work is set in any case. */
KV_MUST_CHECK int eval_evaluate(struct eval *r, const struct eval_world *w,
                                struct kv_bytes body, struct eval_result *out);
/* The result is not needed any more: large buffers go back. */
void eval_rest(struct eval *r);

/* ---- audit reports (eval_audit.c) ---- */

/* Removes the header from the report `*io`, and returns the number of records that did
 * not fit into the report. */
uint32_t eval_audit_read_header(struct kv_bytes *io);
/* Removes the next record from `*io`. Returns false if no valid record follows. */
KV_MUST_CHECK bool eval_audit_read_record(struct kv_bytes *io,
                                          struct eval_audit_record *out);

/* ---- bodies and keys ---- */

void eval_head_encode(struct buf *b, const struct eval_head *h);
KV_MUST_CHECK bool eval_head_decode(struct kv_bytes body, struct eval_head *out);

/* What stands before each key of a database: nothing, or "{db1}". A view into
 * `room`. */
struct kv_bytes eval_prefix(uint8_t db, char space[EVAL_PREFIX_BYTES]);

/* Calls `found` for the keys that a body names, as rows have them. */
void eval_keys_each(struct kv_bytes body, struct arena *arena,
                    void (*found)(void *ctx, struct kv_bytes key), void *ctx);

/* Does the text match a pattern with * ? [a-z] and \? Takes no longer than both lengths
 * multiplied. */
bool eval_glob(struct kv_bytes pattern, struct kv_bytes text);
/* What every text that matches begins with; `most` bytes of it at most. */
struct kv_bytes eval_glob_head(struct kv_bytes pattern, size_t most);

/* "string", "hash", "set", "zset" or "MBbloom--" */
const char *eval_type_name(struct kv_bytes value);

/* Options of SCAN. False: `out` has the error. */
struct eval_scan {
    struct kv_bytes match, type; /* "*" and empty without. */
    uint32_t count;
    bool no_values;
};
KV_MUST_CHECK bool eval_scan_options(struct resp_args a, uint32_t first,
                                     struct resp_out out, struct eval_scan *scan);

/* Does a script compile? If not, `out` has the error. */
KV_MUST_CHECK bool eval_script_check(struct eval *r, const struct eval_world *w,
                                     struct kv_bytes text, struct resp_out out);
/* Its name: 40 hex digits and a NUL. */
void eval_script_name(struct kv_bytes text, char out[41]);

/* Rows of ROW_BLOOM whose keys begin with it name a filter's key as their value. */
#define EVAL_BLOOM_OWNER "o"
/* Is `value` the head of the filter that has this owner's row? */
bool eval_bloom_is_head(struct kv_bytes owner_key, struct kv_bytes value);

#endif
