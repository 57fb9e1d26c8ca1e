/* rpc/result.h - describes the fields of each method's result.
 *
 * The rows in result.c drive the encoder (reply.c), the decoder (reply_decode.c), the
 * JSON API and its OpenAPI document (server/http/), and docs/protocol.md. A row names
 * two members: the one that the encoder reads in its source, which is usually a struct
 * rpc_result, and the one that the decoder writes in its target, a struct rpc_reply.
 *
 * Threads:  any.
 */
#ifndef KV_RPC_RESULT_H
#define KV_RPC_RESULT_H

#include "rpc/method.h"

/* X(name, description in docs/protocol.md). The type of a field on the wire. */
#define RESULT_TYPE_MAP(X)                                                     \
    X(BOOL, "bool")                                                            \
    X(TRUE, "true") /* A bool that is always true. */                          \
    X(UINT, "int")                                                             \
    X(INT, "int")                                                              \
    X(BIN, "bin")                                                              \
    X(NULLABLE, "bin or nil") /* Nil unless the member `extent` is true. */    \
    X(TOKEN, "bin")           /* In the format of rpc/token.h; hex in JSON. */ \
    X(STR, "str")                                                              \
    X(HEX64, "str")           /* A number as 16 hex digits. */                 \
    X(HASH, "bin")            /* An array of bytes of fixed size. */           \
    X(NUMBERS, "list of int") /* An array of uint32_t with `extent` in use. */ \
    X(AT, "at")               /* A struct rpc_at, as an array. */              \
    X(ITEM, "item")           /* A struct rpc_item, as an array. */            \
    X(RECORD, "map")          /* A map with the fields in `record`. */         \
    X(TRACE, "map")           /* rpc_trace_add() appends it. */                \
    X(MAP_NODES, "list")      /* These three are parts of a struct map. */     \
    X(MAP_GROUPS, "list")                                                      \
    X(MAP_SHARDING, "map")

enum result_type {
#define RESULT_TYPE_ENUM(name, text) RESULT_##name,
    RESULT_TYPE_MAP(RESULT_TYPE_ENUM)
#undef RESULT_TYPE_ENUM
};

enum result_presence {
    RESULT_REQUIRED,   /* Always sent; the decoder rejects a result without it. */
    RESULT_ALWAYS,     /* Always sent; the decoder tolerates its absence. */
    RESULT_IF_SET,     /* Sent unless the member `condition` is zero or empty. */
    RESULT_IF_DIFFERS, /* Sent unless it equals the member `condition`. */
    RESULT_IF_VERB,    /* Sent if the bit of the member `condition` is in `verbs`. */
    RESULT_APPENDED,   /* Added to the encoded result by other code. */
};

enum result_ctype {
    RESULT_C_NONE, /* There is no such member. */
    RESULT_C_BOOL,
    RESULT_C_U32,
    RESULT_C_U64,
    RESULT_C_I64,
    RESULT_C_BYTES,
    RESULT_C_LIST, /* struct rpc_list */
    RESULT_C_OTHER,
};

struct result_member {
    uint16_t offset;
    uint8_t ctype; /* enum result_ctype */
};

struct result_field {
    const char *name;
    const struct result_shape *record; /* The fields of an AT, ITEM or RECORD. */
    /* If not 0, the field is sent only for methods that take one of these options. */
    uint64_t options;
    struct result_member from;      /* In the source. For a list, a pointer. */
    struct result_member extent;    /* In the source: a count, or a flag for nil. */
    struct result_member condition; /* In the source; see enum result_presence. */
    struct result_member to;        /* In the target; none if clients ignore it. */
    struct result_member to_flag;   /* In the target: true if there is a value. */
    /* The size of an element of a list, or of the array of a HASH or NUMBERS. */
    uint16_t bytes;
    uint8_t name_len;
    uint8_t type;     /* enum result_type; for a list, that of its elements. */
    uint8_t presence; /* enum result_presence */
    uint8_t verbs;
    bool is_list;
    bool is_internal; /* Only nodes receive it. */
    bool is_of_ttl;   /* Sent only for methods with the flag TTL. */
};

/* The fields of a map, in the order in which they are sent. There are at most 64. */
struct result_shape {
    const struct result_field *fields;
    uint32_t count;
    uint32_t source_bytes; /* The size of the struct that the encoder reads. */
};

#define RESULT_DECLARE(id, wire, kind, flags, claims, levels, options, needs, since, \
                       result, ...)                                                  \
    extern const struct result_shape result_##result;
RPC_METHOD_MAP(RESULT_DECLARE)
#undef RESULT_DECLARE
extern const struct result_shape result_unknown, result_at, result_item,
    result_operation, result_holder, result_group, result_move, result_job,
    result_authority, result_quorum;

/* Room for the decoded element of any list. */
union result_element {
    uint32_t number;
    struct rpc_at at;
    struct rpc_item item;
    struct rpc_reply_op operation;
    struct rpc_lock_holder holder;
    struct rpc_group_status group;
    struct rpc_quorum quorum;
    struct rpc_move move;
    struct rpc_job job;
    struct rpc_authority authority;
};

/* The source of the results that have an encoder function of their own in reply.h. It
 * keeps their large members out of struct rpc_result, which every request fills. */
struct result_details {
    struct rpc_at at;
    struct rpc_hello hello;
    const struct kv_bytes *features; /* Always empty. */
    uint32_t features_count;
    struct rpc_session session;
    struct rpc_change change;
    struct {
        uint64_t id;
        struct kv_bytes pos, events;
        bool is_poll, more, ended;
    } watch;
    struct {
        bool answer, has_parts;
        struct kv_bytes parts;
        const bool *each;
        uint32_t each_count;
        uint64_t info[5];
    } bloom;
    struct {
        const struct map *all;
        uint64_t cluster, epoch;
        uint32_t format, vnodes, heal_ms, last_group;
    } map;
    struct rpc_cluster cluster;
    struct result_nodes {
        const uint32_t *ids;
        uint32_t count;
    } joining, leaving, away, readers, drained, silent, silent_s, leaders;
    const struct rpc_group_status *groups;
    const struct rpc_move *moves;
    const struct rpc_job *jobs;
    uint32_t groups_count, moves_count, jobs_count;
    struct rpc_auth auth;
    const struct rpc_authority *authorities;
    struct kv_bytes strangers;
};

/* Returns the last field with this name among the first `count` of `shape`, or NULL.
 * Two fields can share a name, and then the later one takes precedence. */
static inline const struct result_field *result_field_find(
    const struct result_shape *shape, uint32_t count, struct kv_bytes name)
{
    while (count-- > 0) {
        const struct result_field *f = &shape->fields[count];

        if (f->name_len == name.len && memcmp(f->name, name.data, name.len) == 0) {
            return f;
        }
    }
    return NULL;
}

/* Returns the shape that the method's row names. */
static inline const struct result_shape *result_shape_of(enum rpc_method method)
{
    return method_rows[method].result;
}

/* Returns true if a client that calls `method` can receive the field. */
bool result_field_is_public(const struct result_field *field, enum rpc_method method);

/* Appends a whole response with the fields of `shape`, read from `source`. */
void result_encode(struct buf *b, uint32_t msgid, const struct result_shape *shape,
                   const void *source);

#endif
