/* server/redis/eval/eval_internal.h - what the commands of a run share. Private to
 * server/redis/eval/.
 *
 * A command checks its arguments, then changes keys, and writes one answer. A function
 * that returns NULL or false has said why, or ended the unit: its caller just returns.
 *
 * Threads:  one owner at a time. */
#ifndef KV_SERVER_REDIS_EVAL_EVAL_INTERNAL_H
#define KV_SERVER_REDIS_EVAL_EVAL_INTERNAL_H

#include "common/base/prng.h"
#include "rpc/user.h"
#include "server/redis/eval/object.h"
#include "server/redis/eval/eval.h"
#include "server/redis/eval/eval_table.h"

enum {
    EVAL_WORK_COMMAND = 300,
    EVAL_WORK_ROW = 500,
    EVAL_WORK_MEMBER = 20,
    EVAL_WORK_DIGITS = 1000, /* To print a double that is not short. */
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
    size_t top_level_mark;      /* The offset of the current unit's first record. */
    bool is_applied; /* The command took effect even if its reply is an error. */
};

/* The CPU time of a run's scripts (script.c). */
struct eval_clock {
    uint64_t begin_work;   /* The run's work before its first unit. */
    uint64_t begin_cpu_us; /* 0 until the wall clock has advanced once. */
    uint64_t wall_ms;      /* At the last check; 0 before the first. */
};

struct eval {
    const struct eval_command *last; /* For eval_command_again(). */
    const struct eval_world *world;
    struct eval_head head;
    struct kv_bytes rest; /* Commands of the body that are still to come. */
    struct resp_out out;  /* Into `answers`. */
    struct buf answers, effects, published;
    struct arena arena; /* All that a command is given lives as long as it. */
    struct name_table keys;
    struct eval_audit audit;
    struct eval_key *changed, **changed_end;
    uint32_t changes; /* Grows with each one. */
    uint32_t rows;    /* That are changed. */
    uint16_t filters; /* That it has made. */
    bool may_write;
    bool in_script;
    struct prng prng;
    struct eval_clock clock;
    uint64_t work;     /* Since eval_evaluate() began, */
    uint64_t work_max; /* and where the unit at hand must end. */
    int error;         /* The evaluation ends. */
    char failure[512]; /* The unit ends, is undone, and has this error; or "". */
};

/* ---- eval.c ---- */

static inline bool eval_has_failed(const struct eval *r)
{
    return r->error != 0 || r->failure[0] != '\0';
}
void eval_fail(struct eval *r, const char *format, ...) KV_PRINTF(2, 3);
/* Counts work. False: the unit has done too much, or is over anyway. */
bool eval_spend(struct eval *r, uint64_t work);
void *eval_alloc(struct eval *r, size_t bytes);
void eval_refuse(struct eval *r, const char *error);
/* Writes a double of an answer that may have many, and counts that. */
void eval_score(struct eval *r, struct resp_out out, double score);
KV_MUST_CHECK bool eval_int(struct eval *r, struct kv_bytes arg, int64_t *out);
static inline bool eval_arity_fits(const struct eval_command *c, struct resp_args a)
{
    return c->arity < 0 ? a.count >= (uint32_t)-c->arity
                        : a.count == (uint32_t)c->arity;
}
/* A command inside a script, a MULTI or KVD ONCE. */
void eval_call(struct eval *r, struct resp_args a);
/* Forgets all that was looked at, changed and said. */
void eval_begin(struct eval *r);

/* ---- eval_receipt.c ---- */

/* Answers from the lane's receipt if it can. False: the run is to be carried out. */
bool eval_receipt_repeat(struct eval *r, uint32_t *out_count);
void eval_receipt_keep(struct eval *r, uint32_t count);

/* ---- eval_audit.c ---- */

/* Discards the report. If the run has a user, begins a new report without records. */
void eval_audit_begin(struct eval *r);
/* Begins a command of a client, and records the audited keys that it names. Commands
 * that a script calls count as part of the EVAL. */
void eval_audit_command_begin(struct eval *r, struct resp_args a);
/* Records that the current command accesses `key`, if the key is audited. */
void eval_audit_key(struct eval *r, struct kv_bytes key);
/* Records `c` if the command covers a whole database. */
void eval_audit_walk(struct eval *r, const struct eval_command *c);
/* Records that the current unit lacks a permission on `key`, which may be empty. */
void eval_audit_denied(struct eval *r, struct kv_bytes key);
/* Sets the outcome of the current unit's records. The unit's reply begins at offset
 * `mark` of r->answers. */
void eval_audit_outcome_set(struct eval *r, size_t mark);

/* ---- eval_get.c ---- */

/* True: `commands` were one GET, and r has its answer or its error. */
bool eval_get_alone(struct eval *r, const struct eval_head *head,
                    struct kv_bytes commands);

/* ---- eval_view.c ---- */

static inline bool eval_row_is_expired(const struct eval_world *w,
                                       const struct eval_row *row)
{
    return row->until_ms != 0 && row->until_ms <= w->gone_ms;
}

/* Has the run's user these actions on a row's key or a channel? */
bool eval_may(struct eval *r, uint32_t actions, struct kv_bytes key);
/* The same; if not, the unit ends. Either way the access is recorded for auditing. */
bool eval_needs(struct eval *r, uint32_t actions, struct kv_bytes key);

/* A row of any kind, whether it exists or not. */
struct eval_key *eval_row(struct eval *r, uint8_t kind, struct kv_bytes key);
/* A client's key in the run's database; and the same for a command that replaces it
 * unseen. */
struct eval_key *eval_key(struct eval *r, struct kv_bytes name);
struct eval_key *eval_key_blind(struct eval *r, struct kv_bytes name);
/* For a command that tells only whether it is there, and so needs no right to read. */
struct eval_key *eval_key_for(struct eval *r, struct kv_bytes name, uint32_t actions);
/* As eval_key(), if it is of this type or missing. */
struct eval_key *eval_key_of(struct eval *r, struct kv_bytes name,
                             enum object_type type);
enum object_type eval_key_type(struct eval *r, const struct eval_key *k);
/* Its row's value as of now, packed if it is an object. */
struct kv_bytes eval_key_value(struct eval *r, struct eval_key *k);

/* Needs the right to write, and to delete if it is gone or has got a time. */
void eval_key_changed(struct eval *r, struct eval_key *k);
/* Both leave its time as it is. */
void eval_key_put(struct eval *r, struct eval_key *k, struct kv_bytes value);
/* Its value with this size, zeroes behind the old one, to be changed in place. */
uint8_t *eval_key_resize(struct eval *r, struct eval_key *k, size_t bytes);
void eval_key_del(struct eval *r, struct eval_key *k);
void eval_fail_too_large(struct eval *r);

/* The members of a key of this type; none if it is missing. */
struct object *eval_object(struct eval *r, struct kv_bytes name, enum object_type type,
                           struct eval_key **out_key);
/* Members were changed; without any the key goes. */
void eval_object_changed(struct eval *r, struct eval_key *k);
/* The key becomes this object, and does not end. */
void eval_object_store(struct eval *r, struct eval_key *k, struct object *o);
/* An empty one that belongs to no key. */
struct object *eval_object_new(struct eval *r, enum object_type type);

/* ---- eval_key.c ---- */

/* How a command names a time. */
struct eval_time {
    int64_t unit_ms;  /* 1 or 1000 */
    bool is_absolute; /* Since 1970, by the leader's wall clock. */
};
/* When a key ends that is given this time; now_ms or less: at once. */
KV_MUST_CHECK bool eval_until(struct eval *r, struct kv_bytes command, int64_t number,
                              struct eval_time time, int64_t *out_until_ms);
void eval_key_expire_at(struct eval *r, struct eval_key *k, int64_t until_ms);

/* ---- eval_string.c ---- */

/* The sum as text, in the arena. */
KV_MUST_CHECK bool eval_add_int(struct eval *r, int64_t a, int64_t b,
                                struct kv_bytes *out);
KV_MUST_CHECK bool eval_add_float(struct eval *r, struct kv_bytes a, struct kv_bytes b,
                                  struct kv_bytes *out);

/* ---- eval_bloom.c ---- */

/* The filter of `from` belongs to `to` from now on. */
void eval_bloom_renamed(struct eval *r, const struct eval_key *from,
                        const struct eval_key *to);

/* ---- the commands of eval_table.h ---- */

#define EVAL_DECLARE(name, arity, flags, first, last, step, family, in_eval, \
                     in_frontend)                                            \
    void eval_cmd_##in_eval(struct eval *r, struct resp_args a);
EVAL_COMMANDS(EVAL_DECLARE) /* NOLINT(readability-redundant-declaration) */
#undef EVAL_DECLARE

#endif
