/* rpc/msg.h - MessagePack-RPC: methods, levels, options, errors, and the envelope.
 *
 *   request       [0, msgid, method, params]
 *   response      [1, msgid, error, result]     error: nil or "CODE text"
 *   notification  [2, method, params]
 *
 * A response splits into its head (type and msgid) and its tail (error and result),
 * so that a node can relay another node's answer under the client's msgid without
 * decoding it. This header includes the contents: rpc/request.h, rpc/option.h and
 * rpc/reply.h. Methods and options are declared in rpc/tables.h.
 *
 * Threads:  a decoder has one owner at a time; the rest any.
 * Source:   MessagePack-RPC specification (msgpack-rpc/spec.md); docs/protocol.md.
 */
#ifndef KV_RPC_MSG_H
#define KV_RPC_MSG_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/err.h"
#include "common/util/buf.h"
#include "rpc/limits.h"
#include "rpc/tables.h"
#include "rpc/user.h"

/* The number of the client protocol: `proto` in hello's reply. */
enum {
    RPC_PROTO = 1
};

enum rpc_type {
    RPC_REQUEST = 0,
    RPC_RESPONSE = 1,
    RPC_NOTIFICATION = 2,
};

enum rpc_method {
    RPC_UNKNOWN = 0, /* A method that this version has never heard of. */
#define RPC_METHOD_ENUM(name, ...) name,
    RPC_METHOD_MAP(RPC_METHOD_ENUM)
#undef RPC_METHOD_ENUM
    RPC_METHODS_COUNT,
};

/* Actions of rpc/user.h on all keys that a request names, or one of the first three. */
enum rpc_needs {
    RPC_NEEDS_NOTHING = 256,
    RPC_NEEDS_NODE = 512, /* No client may, in an open cluster either. */
    RPC_NEEDS_LOGIN = 0,
    RPC_NEEDS_READ = USER_READ,
    RPC_NEEDS_WRITE = USER_WRITE,
    RPC_NEEDS_CHANGE = USER_READ | USER_WRITE, /* It shows what was there. */
    RPC_NEEDS_DELETE = USER_DELETE,
    RPC_NEEDS_TOUCH = USER_WRITE | USER_DELETE,
    RPC_NEEDS_LOCK = USER_LOCK,
    RPC_NEEDS_WATCH = USER_READ | USER_WATCH,
    RPC_NEEDS_HISTORY = RPC_NEEDS_WATCH | USER_HISTORY,
    RPC_NEEDS_ADMIN = USER_ADMIN,
};

/* Whether a request may be sent again although it may have been executed. */
enum rpc_repeat {
    RPC_REPEAT_NEVER,        /* Only after "not applied". */
    RPC_REPEAT_ALWAYS,       /* A read, or an idempotent write. */
    RPC_REPEAT_DEDUPLICATED, /* With the option session or idem. */
    RPC_REPEAT_TARGETED,     /* With a token or attempt, so it ends no later claim. */
    RPC_REPEAT_LOCAL, /* Not even after "not applied": it is for one connection. */
};

/* Who answers a method. */
enum rpc_kind {
    RPC_KIND_NODE,  /* Any node, by itself. */
    RPC_KIND_KEY,   /* The group of a key. */
    RPC_KIND_KEYS,  /* The group of the first of several keys. */
    RPC_KIND_RANGE, /* All groups, each for its part; any node joins the answers. */
    RPC_KIND_LOCK,  /* The group of a lock, semaphore or election. */
    RPC_KIND_GROUP, /* The group that the request names. */
    RPC_KIND_WATCH, /* Any node with replicas of what is watched. */
    RPC_KIND_RUN,   /* The group of a slot, which evaluates Redis commands. */
    RPC_KIND_PART,  /* The group that a node asks for its part of a transaction. */
};

/* The keys that a method reads or writes. For a read, this decides which prepared
 * transactions it waits for, and which slots its group must own (group_read_answer()).
 * A write gets the same from its log command, because apply must check it too. */
enum rpc_claims {
    RPC_CLAIMS_NONE,
    RPC_CLAIMS_KEY,   /* The parameter `key`. */
    RPC_CLAIMS_RANGE, /* From `begin` to `end`, in all slots. */
    RPC_CLAIMS_TXN,   /* Those of the transaction in the request. */
    RPC_CLAIMS_BATCH, /* Each key that the evaluation of its Redis commands reaches. */
    RPC_CLAIMS_LOCK,  /* A lock. It belongs to a slot, but no transaction locks it. */
};

/* X(name, wire name). How fresh a read must be (docs/guarantees.md). */
#define RPC_LEVEL_MAP(X)                \
    X(RPC_LINEARIZABLE, "linearizable") \
    X(RPC_QUORUM, "quorum")             \
    X(RPC_SESSION, "session")           \
    X(RPC_STALE, "stale")

enum rpc_level {
#define RPC_LEVEL_ENUM(name, wire) name,
    RPC_LEVEL_MAP(RPC_LEVEL_ENUM)
#undef RPC_LEVEL_ENUM
    RPC_LEVELS_COUNT,
};

/* An error as it travels: "CODE text". */
struct rpc_error {
    int code;                         /* KV_E*; 0: none. */
    uint32_t len;                     /* Bytes of text, without the NUL. */
    char text[KV_ERROR_TEXT_MAX + 1]; /* One line without the code, NUL-terminated. */
};

/* Memory for decoding, reused from message to message: what a decode handed out is
 * valid until the next one with the same decoder, and while the message lives. */
struct rpc_decoder {
    struct msgpack_zone *zone; /* Holds arrays of decoded objects, never bytes. */
};

/* ---- life ---- */

/* Returns 0 or KV_ENOMEM. */
KV_MUST_CHECK int rpc_decoder_init(struct rpc_decoder *d);
void rpc_decoder_close(struct rpc_decoder *d);

/* ---- names ---- */

const char *rpc_method_name(enum rpc_method method); /* "?" for RPC_UNKNOWN. */
enum rpc_kind rpc_method_kind(enum rpc_method method);
enum rpc_needs rpc_method_needs(enum rpc_method method);
enum rpc_claims rpc_method_claims(enum rpc_method method);
/* Returns the set RPC_SERVES_* of the method's row: a bit for each enum rpc_level. */
uint32_t rpc_method_levels(enum rpc_method method);
/* Returns true if the method accepts one of `options`, which are RPC_OPT() bits. */
bool rpc_method_takes(enum rpc_method method, uint64_t options);
/* Returns true if the method's result has the TTL of the key that it read. */
bool rpc_method_tells_ttl(enum rpc_method method);
/* A read of keys: it has a level, and a follower may answer it. */
bool rpc_method_reads_keys(enum rpc_method method);
enum rpc_repeat rpc_method_repeat(enum rpc_method method);
/* May change state. */
bool rpc_method_is_write(enum rpc_method method);
/* A write that is done once, however often it comes, by its session or idem. */
bool rpc_method_is_once(enum rpc_method method);
/* A write that is taken while the disk is full. */
bool rpc_method_frees_space(enum rpc_method method);
/* It changes the cluster map: the group `meta` answers it. */
bool rpc_method_changes_map(enum rpc_method method);
/* A write whose answer may hold values. */
bool rpc_method_tells_values(enum rpc_method method);
/* Semaphores and elections are locks: the method lock.* that does the same, or
 * RPC_UNKNOWN when the method is none of theirs. */
enum rpc_method rpc_method_lock(enum rpc_method method);
const char *rpc_level_name(enum rpc_level level);

/* ---- errors ---- */

/* Fills in an error; the text is cut at KV_ERROR_TEXT_MAX and made one printable
 * line. Returns `code`, so that callers can `return rpc_error_set(...)`. */
int rpc_error_set(struct rpc_error *e, int code, const char *format, ...)
    KV_PRINTF(3, 4);

/* Reads "CODE text": the code of the word, KV_EUNKNOWN for an unknown one. *out_text is
 * what follows the word. */
int rpc_error_read(struct kv_bytes error, struct kv_bytes *out_text);

/* ---- the envelope ---- */

/* Reads type and msgid of a whole message, nothing else. *out_msgid is 0 for
 * notifications. Returns 0 or KV_EPROTO. */
KV_MUST_CHECK int rpc_peek(struct kv_bytes message, enum rpc_type *out_type,
                           uint32_t *out_msgid);

/* Reads the msgid of a request of which perhaps only the first bytes are there. False:
 * they are too few, or no request. */
bool rpc_head_msgid(struct kv_bytes head, uint32_t *out_msgid);

/* The same for its method. RPC_UNKNOWN: too few, no request, or no such method. */
enum rpc_method rpc_head_method(struct kv_bytes head);

/* Splits a response into msgid and tail (a view: error and result as they are).
 * Returns 0 or KV_EPROTO (not a response). The tail is not looked into. */
KV_MUST_CHECK int rpc_response_split(struct kv_bytes message, uint32_t *out_msgid,
                                     struct kv_bytes *out_tail);

/* What a tail answers: 0 for a result, else as rpc_error_read(). KV_EUNKNOWN for a tail
 * that begins with neither nil nor text. */
int rpc_tail_error(struct kv_bytes tail, struct kv_bytes *out_text);

/* Appends a response with this msgid and a tail from rpc_response_split(). */
void rpc_response_join(struct buf *b, uint32_t msgid, struct kv_bytes tail);

#include "rpc/option.h"
#include "rpc/reply.h"
#include "rpc/request.h"

#endif
