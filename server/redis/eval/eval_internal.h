/* server/redis/eval/eval_internal.h - the evaluator's state and the helpers for
 * commands. Private to server/redis/eval/.
 *
 * A command validates its arguments, changes keys, and writes one reply. A helper that
 * returns NULL or false has written an error reply or failed the top-level command, so
 * its caller just returns.
 *
 * Threads: one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_EVAL_INTERNAL_H
#define KV_SERVER_REDIS_EVAL_EVAL_INTERNAL_H

#include "common/base/prng.h"
#include "rpc/user.h"
#include "server/redis/eval/object.h"
#include "server/redis/eval/eval.h"
#include "server/redis/eval/eval_cache.h"
#include "server/redis/eval/eval_table.h"

enum {
    /* Changed rows per batch. Deleting so many keys takes about half of the default
     * election timeout to evaluate, and less to apply. */
    EVAL_ROWS_MAX = 25000,
    EVAL_WORK_COMMAND = 300,
    EVAL_WORK_ROW = 500,
    EVAL_WORK_MEMBER = 20,
    EVAL_WORK_DIGITS = 1000, /* Formatting a double with many digits. */
};

#define EVAL_NOT_AN_INT   "ERR value is not an integer or out of range"
#define EVAL_NOT_A_FLOAT  "ERR value is not a valid float"
#define EVAL_SYNTAX_ERROR "ERR syntax error"

/* The state of eval_audit.c during one evaluation. */
struct eval_audit {
    struct buf report;
    bool has_audited_keys; /* The user has the audit permission on some prefix. */
    const char *command;   /* The client's command; NULL for a node's own command. */
    struct name_table recorded; /* The keys that have a record for `command`. */
    size_t top_level_offset;    /* The top-level command's first record. */
    bool is_applied; /* The command took effect even if its reply is an error. */
};

/* The CPU time of a batch's scripts (script.c). */
struct eval_clock {
    uint64_t begin_work;   /* The work before the batch's first command. */
    uint64_t begin_cpu_us; /* 0 until the wall clock has advanced once. */
    uint64_t wall_ms;      /* At the last check; 0 before the first. */
    uint64_t compile_work; /* Counted for the scripts that were not cached. */
};

struct eval {
    const struct eval_command *last; /* For eval_command_again(). */
    const struct eval_world *world;
    struct eval_header header;
    struct kv_bytes rest; /* The commands that remain in the body. */
    struct resp_out out;  /* Into `replies`. */
    struct buf replies, effects, published;
    struct buf events; /* Keyspace events, encoded as in effect.h. */
    uint32_t events_count;
    bool needs_events;  /* The events cannot be inferred from the effects. */
    struct arena arena; /* Holds everything that commands receive. */
    struct name_table keys;
    struct eval_audit audit;
    struct eval_key *changed, **changed_end;
    uint32_t changes; /* Incremented by every change. */
    uint32_t rows;    /* The number of changed rows. */
    uint16_t filters; /* The number of Bloom filters created. */
    bool may_write;
    bool in_script;
    struct prng prng;
    struct eval_clock clock;
    struct lua_State *lua; /* Runs the scripts of one top-level command; or NULL. */
    size_t lua_memory;     /* Its size between two runs. */
    struct script_source *sources;      /* The batch's scripts, for EVALSHA. */
    struct eval_cache scripts, cursors; /* Outlive the batch. */
    uint64_t time_us;                   /* The latest reply of TIME. */
    uint64_t work;                      /* Since eval_evaluate() began. */
    uint64_t work_max; /* The limit for the current top-level command. */
    int error;         /* Aborts the evaluation. */
    char failure[512]; /* Unless "", the top-level command aborts with this error. */
};

/* ---- eval.c ---- */

static inline bool eval_has_failed(const struct eval *r)
{
    return r->error != 0 || r->failure[0] != '\0';
}
void eval_fail(struct eval *r, const char *format, ...) KV_PRINTF(2, 3);
/* Charges work. Returns false if the limit is exceeded or the command has failed. */
bool eval_spend(struct eval *r, uint64_t work);
void *eval_alloc(struct eval *r, size_t bytes);
void eval_refuse(struct eval *r, const char *error);
/* Writes a double and charges the work of formatting it. */
void eval_score(struct eval *r, struct resp_out out, double score);
KV_MUST_CHECK bool eval_int(struct eval *r, struct kv_bytes arg, int64_t *out);
static inline bool eval_arity_fits(const struct eval_command *c, struct resp_args a)
{
    return c->arity < 0 ? a.count >= (uint32_t)-c->arity
                        : a.count == (uint32_t)c->arity;
}
/* Executes a command inside a script, a MULTI or KVD ONCE. */
void eval_call(struct eval *r, struct resp_args a);
/* Discards all accessed rows, changes and replies. */
void eval_begin(struct eval *r);

/* ---- eval_receipt.c ---- */

/* Replies from the session's receipt if this is a retry. Returns false if the batch
 * must be executed. */
bool eval_receipt_repeat(struct eval *r, uint32_t *out_count);
void eval_receipt_keep(struct eval *r, uint32_t count);

/* ---- eval_audit.c ---- */

/* Discards the report. If the batch has a user, begins a new, empty report. */
void eval_audit_begin(struct eval *r);
/* Begins a command of a client, and records the audited keys that it names. Commands
 * that a script calls count as part of the EVAL. */
void eval_audit_command_begin(struct eval *r, struct resp_args a);
/* Records that the current command accesses `key`, if the key is audited. */
void eval_audit_key(struct eval *r, struct kv_bytes key);
/* Records `c` if the command covers a whole database. */
void eval_audit_walk(struct eval *r, const struct eval_command *c);
/* Records a denied access to `key`, which may be empty. */
void eval_audit_denied(struct eval *r, struct kv_bytes key);
/* Sets the outcome of the top-level command's records. Its reply begins at offset
 * `mark` of r->replies. */
void eval_audit_outcome_set(struct eval *r, size_t mark);

/* ---- eval_get.c ---- */

/* Returns true if `commands` is a single GET, whose reply or error is then in `r`. */
bool eval_get_alone(struct eval *r, const struct eval_header *header,
                    struct kv_bytes commands);

/* ---- eval_view.c ---- */

static inline bool eval_row_is_expired(const struct eval_world *w,
                                       const struct eval_row *row)
{
    return row->until_ms != 0 && row->until_ms <= w->gone_ms;
}

/* Returns true if the user may perform `actions` on a prefixed key or a channel. */
bool eval_may(struct eval *r, uint32_t actions, struct kv_bytes key);
/* As eval_may(), but audits the access, and fails the top-level command if denied. */
bool eval_needs(struct eval *r, uint32_t actions, struct kv_bytes key);

/* Returns a row of any kind, whether or not it exists. */
struct eval_key *eval_row(struct eval *r, uint8_t kind, struct kv_bytes key);
/* Returns a client's key in the batch's database. eval_key_blind() does not read the
 * row, and is for commands that overwrite it. */
struct eval_key *eval_key(struct eval *r, struct kv_bytes name);
struct eval_key *eval_key_blind(struct eval *r, struct kv_bytes name);
/* For commands that reveal only whether the key exists, and need no read permission. */
struct eval_key *eval_key_for(struct eval *r, struct kv_bytes name, uint32_t actions);
/* As eval_key(), but replies WRONGTYPE if the key exists with another type. */
struct eval_key *eval_key_of(struct eval *r, struct kv_bytes name,
                             enum object_type type);
enum object_type eval_key_type(struct eval *r, const struct eval_key *k);
/* Returns the row's current value, packed if it is an object. */
struct kv_bytes eval_key_value(struct eval *r, struct eval_key *k);

/* Records a change. Requires the write permission if the key exists, and the delete
 * permission if it was deleted or got a new TTL. */
void eval_key_changed(struct eval *r, struct eval_key *k);
/* Sets the value and keeps the TTL. */
void eval_key_put(struct eval *r, struct eval_key *k, struct kv_bytes value);
/* Zero-extends the value to `bytes` and returns it for writing. Keeps the TTL. */
uint8_t *eval_key_resize(struct eval *r, struct eval_key *k, size_t bytes);
/* Deletes the row. For a key, eval_key_del() also records the event "del". */
void eval_key_del(struct eval *r, struct eval_key *k);
void eval_key_remove(struct eval *r, struct eval_key *k);
/* Records a keyspace event with Redis's name for it, after the key was changed. */
void eval_event(struct eval *r, const struct eval_key *k, const char *name);
/* Appends the effect of a changed row to r->effects, and packs its value. */
void eval_key_encode(struct eval *r, struct eval_key *k);
void eval_fail_too_large(struct eval *r);

/* Returns the unpacked members of a key of this type; a missing key has none. */
struct object *eval_object(struct eval *r, struct kv_bytes name, enum object_type type,
                           struct eval_key **out_key);
/* Records a change of members and its event. Deletes the key if no members remain. */
void eval_object_changed(struct eval *r, struct eval_key *k, const char *event);
/* Replaces the value of the key a.v[1] with `o` and removes its TTL. */
void eval_object_store(struct eval *r, struct resp_args a, struct object *o);
/* Returns an empty object that belongs to no key. */
struct object *eval_object_new(struct eval *r, enum object_type type);

/* ---- eval_key.c ---- */

/* The format of a command's time argument. */
struct eval_time {
    int64_t unit_ms;  /* 1 or 1000 */
    bool is_absolute; /* Unix time, by the leader's wall clock. */
};
struct eval_expiry {
    int64_t until_ms; /* In group time; may be in the past. */
    int64_t unix_ms;  /* If the argument was a Unix time; otherwise 0. */
};
KV_MUST_CHECK bool eval_until(struct eval *r, struct kv_bytes command, int64_t number,
                              struct eval_time time, struct eval_expiry *out);
void eval_key_expire_at(struct eval *r, struct eval_key *k, struct eval_expiry expiry);

/* ---- eval_string.c ---- */

/* Returns the sum as text in the arena. */
KV_MUST_CHECK bool eval_add_int(struct eval *r, int64_t a, int64_t b,
                                struct kv_bytes *out);
KV_MUST_CHECK bool eval_add_float(struct eval *r, struct kv_bytes a, struct kv_bytes b,
                                  struct kv_bytes *out);

/* ---- eval_bloom.c ---- */

/* Transfers the filter of `from` to `to`. */
void eval_bloom_renamed(struct eval *r, const struct eval_key *from,
                        const struct eval_key *to);

/* ---- script.c ---- */

/* Closes r->lua, if it exists. */
void script_state_close(struct eval *r);

/* ---- the commands of eval_table.h ---- */

#define EVAL_DECLARE(name, arity, flags, first, last, step, family, in_eval, \
                     in_frontend)                                            \
    void eval_cmd_##in_eval(struct eval *r, struct resp_args a);
EVAL_COMMANDS(EVAL_DECLARE) /* NOLINT(readability-redundant-declaration) */
#undef EVAL_DECLARE

#endif
