/* server/redis/eval/eval.h - evaluates a batch: Redis commands of one slot, with no
 * other writes in between.
 *
 *   commands + current rows ──eval_evaluate──► replies + effects
 *
 * Evaluation changes no state. The caller proposes the effects (server/apply/effect.h)
 * and sends the replies once the effects are applied; a read-only batch has no effects.
 * Each top-level command (a single command, a script or a MULTI block) is atomic. A
 * batch stops early when it has used its share of work or reply bytes for one event
 * loop iteration, and the sender then resends the rest.
 *
 * A batch's body is u8 database, u8 flags, u16le slot, then the commands in RESP.
 *
 * Threads: one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_EVAL_H
#define KV_SERVER_REDIS_EVAL_EVAL_H

#include "rpc/resp.h"
#include "common/util/name_table.h"
#include "storage/store.h"

enum {
    EVAL_HEADER_BYTES = 4,
    EVAL_DATABASES = 16,
    EVAL_PREFIX_BYTES = 8, /* Holds "{db15}". */

    /* Work is counted, not timed; a unit of work is about a nanosecond. */
    EVAL_WORK_ENOUGH = 1000 * 1000,   /* No further top-level command starts. */
    EVAL_WORK_MAX = 25 * 1000 * 1000, /* Per top-level command. */
    EVAL_CPU_US_MAX = 50 * 1000,      /* Script CPU time that equals EVAL_WORK_MAX. */
    EVAL_SCRIPT_MEMORY_MAX = 16 * 1024 * 1024,
    EVAL_SCRIPT_CACHE_BYTES = 16 * 1024 * 1024, /* Compiled scripts. */
    EVAL_CURSOR_CACHE_BYTES = 4 * 1024 * 1024,  /* Cursors of SCAN in scripts. */
    /* EVALSHA finds a script of at least this size that the batch has run with EVAL. */
    EVAL_SCRIPT_SHARED_BYTES = 128,
    EVAL_REPLY_BYTES_MAX = 3 * 1024 * 1024,
    EVAL_EFFECTS_BYTES_MAX = KV_REQUEST_BYTES_MAX,
    EVAL_WRITTEN_BYTES_MAX = 16 * 1024 * 1024, /* The rows that the effects produce. */
    EVAL_KEPT_BYTES_MAX = 64 * 1024,           /* The replies in a receipt. */
    EVAL_CHANNEL_BYTES_MAX = 512,
    EVAL_AUDIT_BYTES_MAX = 960 * 1024, /* Fits into a response with the replies. */
};

/* Flags of a body. */
enum {
    EVAL_RESP3 = 1,
    EVAL_LOOSE =
        2, /* The batch names no key; the first key that it accesses sets the slot. */
    EVAL_FREES = 4, /* The batch only deletes. */
    /* A read of any slots of the group, with a kvd.since
     * (server/feature/group_eval.h). */
    EVAL_ANY_SLOT = 8,
};

/* The error of an EVAL_LOOSE batch in the wrong slot, followed by the correct slot. */
#define EVAL_ELSEWHERE "KVDSLOT "

#ifdef KV_WITHOUT_LUA
#define EVAL_SCRIPTS_DISABLED                                          \
    "ERR scripts are disabled, because a node was built without Lua; " \
    "see kvd --version on each node"
#else
#define EVAL_SCRIPTS_DISABLED \
    "ERR scripts are disabled; to run them, start every node without --disable-scripts"
#endif

struct eval_header {
    uint8_t db;
    uint8_t flags;
    uint16_t slot;
};

struct eval_row {
    struct kv_bytes value; /* Valid as long as the batch's result. */
    uint64_t rev;
    uint64_t until_ms; /* The expiry time, or 0 for none. It may have BINDING_UNTIL. */
    uint64_t unix_ms;  /* With until_ms: the Unix time that the client gave, or 0. */
};

struct eval_range {
    uint8_t kind;
    struct kv_bytes begin, end;
    uint32_t rows_max;
    struct row *rows;     /* [out] */
    uint32_t count;       /* [out] */
    bool more;            /* [out] May be set although `count` is 0, */
    struct kv_bytes next; /* [out] and then the range continues here. */
};

/* The environment of an evaluation. A callback's error aborts the evaluation. */
struct eval_world {
    /* Returns 0, KV_ENOTFOUND or another error. */
    int (*get)(void *ctx, uint8_t kind, struct kv_bytes key, struct arena *arena,
               struct eval_row *out);
    int (*range)(void *ctx, struct eval_range *io, struct arena *arena);
    /* Gets approximate key counts without reading rows; false: unknown. May be NULL. */
    bool (*key_counts)(void *ctx, struct key_counts *out);
    uint32_t (*listeners)(void *ctx, bool is_shard, struct kv_bytes channel,
                          uint64_t *io_work);
    uint64_t (*wall_ms)(void *ctx);
    uint64_t (*wall_us)(void *ctx); /* The same clock, for TIME. */
    /* Returns this thread's CPU time. If NULL, CPU time is not limited. */
    uint64_t (*cpu_us)(void *ctx);
    void *ctx;

    bool may_write;
    bool disable_scripts;
    bool has_moves;   /* The group has taken part in a move of slots. */
    bool is_fenced;   /* The fencing token is outdated; nothing is executed. */
    uint64_t gone_ms; /* Keys have expired up to this time, which is from the log. */
    uint64_t now_ms;  /* The group's time; >= gone_ms. */
    uint64_t rev;     /* The revision that the batch's entry will have. */
    uint64_t seed;

    /* The user and permissions (rpc/user.h). Without has_user, all is allowed. */
    bool has_user;
    struct kv_bytes user, permissions;

    /* Deduplication of retries. A session has at most one batch in flight, so one
     * receipt per session and group suffices (eval_receipt.c). */
    uint64_t session; /* Its id, or 0 if the batch is never retried. */
    uint64_t seq, stamp_ms;
    uint64_t stamp_floor_ms; /* See move_rule_stamp_time(). */
    uint32_t retention_ms;
};

/* A row that the batch has accessed, including the batch's changes. */
struct eval_key {
    struct named named; /* Kind and key of the row. */
    struct eval_key *next_changed;
    struct eval_row row;
    bool exists;
    bool is_changed;
    uint32_t index;  /* If changed: the position of its effect. */
    bool has_before; /* `before` is certain to be the stored value at apply time. */
    struct kv_bytes before;
    uint64_t until_before_ms; /* row.until_ms as it was read. */
    uint8_t *space;           /* row.value, if it is writable in place. */
    size_t space_bytes;
    /* If unpacked; row.value is then stale until the batch ends. */
    struct object *object;
};

/* The result of an evaluation; valid until the next call. */
struct eval_result {
    uint32_t count; /* The number of top-level commands executed; at least 1. */
    struct kv_bytes replies;
    struct kv_bytes effects;
    const struct eval_key *changed; /* The effects as a list of rows. */
    /* Bulk strings: pairs of channel and message. A nil precedes a SPUBLISH. */
    struct kv_bytes published;
    struct kv_bytes audit; /* The audit report; empty if there is none. */
    uint64_t work;
};

enum eval_audit_outcome {
    EVAL_AUDIT_APPLIED,
    EVAL_AUDIT_FAILED,
    EVAL_AUDIT_DENIED,     /* A permission on another key was missing. */
    EVAL_AUDIT_DENIED_KEY, /* A permission on this key was missing. */
};

/* One record of an audit report. Both byte strings are views into the report. */
struct eval_audit_record {
    enum eval_audit_outcome outcome;
    bool is_walk; /* The command covers the whole database, and `key` is empty. */
    struct kv_bytes command, key;
};

struct eval; /* The evaluator's reusable memory. */

/* ---- life cycle ---- */

KV_MUST_CHECK int eval_new(struct eval **out);
/* As eval_new(), with less memory for a batch if --memory-bytes is small. */
KV_MUST_CHECK int eval_new_within(size_t budget_bytes, struct eval **out);
void eval_free(struct eval *r);

/* ---- evaluation ---- */

/* Returns 0, KV_EPROTO for a malformed body, KV_ENOMEM, or a callback's error. Returns
 * KV_ESESSION if the session has sent a later batch, or if stamp_ms is so far from
 * the stamp time that the receipt may have expired. Always sets out->work. */
KV_MUST_CHECK int eval_evaluate(struct eval *r, const struct eval_world *w,
                                struct kv_bytes body, struct eval_result *out);
/* Invalidates the result and frees large buffers. */
void eval_result_release(struct eval *r);

/* Writes the reply of TIME. A node's replies strictly increase, unless its clock is set
 * back by more than a second. */
void eval_time_reply(struct eval *r, uint64_t wall_us, struct resp_out out);

/* ---- audit reports (eval_audit.c) ---- */

/* Removes the header from the report `*io`, and returns the number of records that did
 * not fit into the report. */
uint32_t eval_audit_read_header(struct kv_bytes *io);
/* Removes the next record from `*io`. Returns false if no valid record follows. */
KV_MUST_CHECK bool eval_audit_read_record(struct kv_bytes *io,
                                          struct eval_audit_record *out);

/* ---- bodies and keys ---- */

void eval_header_encode(struct buf *b, const struct eval_header *h);
KV_MUST_CHECK bool eval_header_decode(struct kv_bytes body, struct eval_header *out);

/* Returns the key prefix of a database, such as "{db1}", as a view into `space`. The
 * prefix of database 0 is empty. */
struct kv_bytes eval_prefix(uint8_t db, char space[EVAL_PREFIX_BYTES]);

/* Calls `found` for each key that a body names, with the database's prefix. */
void eval_keys_each(struct kv_bytes body, struct arena *arena,
                    void (*found)(void *ctx, struct kv_bytes key), void *ctx);

/* Matches a glob pattern with * ? [a-z] and \, in time O(pattern.len * text.len). */
bool eval_glob(struct kv_bytes pattern, struct kv_bytes text);
/* Returns the literal prefix of a pattern, truncated to `most` bytes. */
struct kv_bytes eval_glob_prefix(struct kv_bytes pattern, size_t most);

/* "string", "hash", "set", "zset" or "MBbloom--" */
const char *eval_type_name(struct kv_bytes value);

/* The options of SCAN. eval_scan_options() returns false after writing an error. */
struct eval_scan {
    struct kv_bytes match, type; /* The defaults are "*" and empty. */
    uint32_t count;
    bool no_values;
};
KV_MUST_CHECK bool eval_scan_options(struct resp_args a, uint32_t first,
                                     struct resp_out out, struct eval_scan *scan);

/* Only compiles a script. Returns false after writing an error to `out`. */
KV_MUST_CHECK bool eval_script_check(struct eval *r, const struct eval_world *w,
                                     struct kv_bytes text, struct resp_out out);
/* Writes a script's SHA1: 40 hex digits and a NUL. */
void eval_script_name(struct kv_bytes text, char out[41]);

/* The key prefixes of the ROW_BLOOM owner rows, whose value is a filter's key: for
 * filters that were created in the group, and for those that a move has imported. */
#define EVAL_BLOOM_OWNER    "o"
#define EVAL_BLOOM_IMPORTED "O"
/* Gets the slot of an owner row's filter. Returns false for any other ROW_BLOOM row,
 * and for a filter that was created in the group and whose rows are being deleted. */
bool eval_bloom_slot(struct kv_bytes owner_key, struct kv_bytes value, uint16_t *out);
/* Returns true if `value` is the header of the filter with this owner row. */
bool eval_bloom_is_header(struct kv_bytes owner_key, struct kv_bytes value);

#endif
