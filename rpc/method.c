/* rpc/method.c - the tables of methods and parameters, and lookups in them. */
#include "rpc/method.h"

#include <stddef.h>

#include "rpc/result.h"

/* The flags of a method. */
enum {
    WRITE = 1,                /* rpc_method_is_write() */
    ONCE = 2 | WRITE,         /* rpc_method_is_once() */
    FREES = 4,                /* rpc_method_frees_space() */
    TELLS = 8,                /* rpc_method_tells_values() */
    MAP = 16 | WRITE | FREES, /* rpc_method_changes_map() */
    TTL = 32,                 /* rpc_method_tells_ttl() */
    IDEMPOTENT = 64 | WRITE,  /* A second copy finds the effect of the first. */
    LOCAL = 128, /* Its parameters mean something else on another connection. */
};

/* ---- checks that the columns of a row agree ---- */

/* The claims that each kind allows, as bits. */
#define CLAIM(name) (1 << RPC_CLAIMS_##name)
enum {
    CLAIMS_OF_NODE = CLAIM(NONE),
    CLAIMS_OF_KEY = CLAIM(KEY) | CLAIM(TXN), /* kv.add is logged as a transaction. */
    CLAIMS_OF_KEYS = CLAIM(TXN),
    CLAIMS_OF_RANGE = CLAIM(RANGE),
    CLAIMS_OF_LOCK = CLAIM(LOCK),
    CLAIMS_OF_GROUP = CLAIM(NONE),
    CLAIMS_OF_WATCH = CLAIM(NONE),
    CLAIMS_OF_RUN = CLAIM(BATCH),
    CLAIMS_OF_PART = CLAIM(TXN),
};

/* clang-format off */
#define REQUIRE(condition, consequence, text) \
    _Static_assert(!(condition) || (consequence), text)
#define ROW_CHECK(id, wire, kind, flags, claims, levels, options, ...)                 \
    REQUIRE(true, (CLAIMS_OF_##kind & CLAIM(claims)) != 0,                             \
            wire ": its kind does not allow these claims");                            \
    REQUIRE(RPC_KIND_##kind == RPC_KIND_KEY && ((flags) & WRITE) == 0,                 \
            RPC_CLAIMS_##claims == RPC_CLAIMS_KEY,                                     \
            wire ": a read of one key must claim that key");                           \
    REQUIRE(RPC_CLAIMS_##claims != RPC_CLAIMS_NONE && ((flags) & WRITE) == 0,          \
            RPC_SERVES_##levels != RPC_SERVES_NONE,                                    \
            wire ": a read must name its consistency levels");                         \
    REQUIRE(RPC_CLAIMS_##claims != RPC_CLAIMS_NONE && ((flags) & WRITE) != 0,          \
            (RPC_TAKES_##options & RPC_OPT(level)) == 0,                               \
            wire ": a write cannot take the option level");                            \
    REQUIRE((RPC_SERVES_##levels & ~RPC_SERVES_LINEAR) != 0,                           \
            (RPC_TAKES_##options & RPC_OPT(level)) != 0,                               \
            wire ": these levels need the option level");                              \
    REQUIRE(RPC_SERVES_##levels == RPC_SERVES_ALL,                                     \
            RPC_CLAIMS_##claims == RPC_CLAIMS_KEY,                                     \
            wire ": only a read of one key can have the level quorum");
/* clang-format on */
RPC_METHOD_MAP(ROW_CHECK)
#undef ROW_CHECK

/* ---- the tables ---- */

/* The offset of a parameter's member. It compiles only if the types agree. */
#define MEMBER(type, member)                         \
    _Generic(((struct rpc_request *)0)->member, type \
             : offsetof(struct rpc_request, member))
#define MEMBER_BYTES(member)    MEMBER(struct kv_bytes, member)
#define MEMBER_BOUND            MEMBER_BYTES
#define MEMBER_EXPECTED         MEMBER_BYTES
#define MEMBER_REPLACEMENT      MEMBER_BYTES
#define MEMBER_WATCHED          MEMBER_BYTES
#define MEMBER_U32(member)      MEMBER(uint32_t, member)
#define MEMBER_U64(member)      MEMBER(uint64_t, member)
#define MEMBER_I64(member)      MEMBER(int64_t, member)
#define MEMBER_TXN_LIST(member) MEMBER(struct rpc_txn_items, member)
#define MEMBER_ITEMS(member)    MEMBER(const struct kv_bytes *, member)

const struct param_row param_rows[PARAM_KINDS_COUNT] = {
#define PARAM_ROW(kind, type, member, label, least, most) \
    [kind] = {label, least, most, MEMBER_##type(member), PARAM_##type},
    RPC_PARAM_MAP(PARAM_ROW)
#undef PARAM_ROW
};

const struct method_row method_rows[RPC_METHODS_COUNT] = {
    [RPC_UNKNOWN] = {.name = "?",
                     .result = &result_unknown,
                     .flags = WRITE,
                     .needs = RPC_NEEDS_NODE},
#define P(kind, name)   \
    {                   \
        P_##kind, #name \
    }
#define NONE         \
    {                \
        P_NONE, NULL \
    }
#define METHOD_ROW(id, wire, of, is, keys, serves, takes, asks, since, returns, ...) \
    [id] = {                                                                         \
        .name = (wire),                                                              \
        .result = &result_##returns,                                                 \
        .options = RPC_TAKES_##takes,                                                \
        .name_len = sizeof(wire) - 1,                                                \
        .kind = RPC_KIND_##of,                                                       \
        .needs = RPC_NEEDS_##asks,                                                   \
        .claims = RPC_CLAIMS_##keys,                                                 \
        .levels = RPC_SERVES_##serves,                                               \
        .flags = (is),                                                               \
        .params = {__VA_ARGS__},                                                     \
    },
    RPC_METHOD_MAP(METHOD_ROW)
#undef METHOD_ROW
#undef NONE
#undef P
};

static const char *const level_names[RPC_LEVELS_COUNT] = {
#define LEVEL_NAME(id, wire) [id] = wire,
    RPC_LEVEL_MAP(LEVEL_NAME)
#undef LEVEL_NAME
};

const char *rpc_method_name(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return method_rows[method].name;
}

enum rpc_kind rpc_method_kind(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (enum rpc_kind)method_rows[method].kind;
}

enum rpc_needs rpc_method_needs(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (enum rpc_needs)method_rows[method].needs;
}

enum rpc_claims rpc_method_claims(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (enum rpc_claims)method_rows[method].claims;
}

uint32_t rpc_method_levels(enum rpc_method method)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return method_rows[method].levels;
}

bool rpc_method_takes(enum rpc_method method, uint64_t options)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (method_rows[method].options & options) != 0;
}

static bool method_is(enum rpc_method method, uint8_t flags)
{
    KV_ASSERT(method < RPC_METHODS_COUNT);
    return (method_rows[method].flags & flags) == flags;
}

bool rpc_method_is_write(enum rpc_method method)
{
    return method_is(method, WRITE);
}

bool rpc_method_reads_keys(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return !rpc_method_is_write(method) &&
           (kind == RPC_KIND_KEY || kind == RPC_KIND_RANGE || kind == RPC_KIND_RUN);
}

bool rpc_method_is_once(enum rpc_method method)
{
    return method_is(method, ONCE);
}

enum rpc_repeat rpc_method_repeat(enum rpc_method method)
{
    if (method_is(method, LOCAL)) {
        return RPC_REPEAT_LOCAL;
    }
    if (!method_is(method, WRITE) || method_is(method, IDEMPOTENT)) {
        return RPC_REPEAT_ALWAYS;
    }
    if (method_is(method, ONCE)) {
        return RPC_REPEAT_DEDUPLICATED;
    }
    return rpc_method_takes(method, RPC_OPT(attempt)) ? RPC_REPEAT_TARGETED
                                                      : RPC_REPEAT_NEVER;
}

bool rpc_method_frees_space(enum rpc_method method)
{
    return method_is(method, FREES);
}

bool rpc_method_tells_values(enum rpc_method method)
{
    return method_is(method, TELLS);
}

bool rpc_method_tells_ttl(enum rpc_method method)
{
    return method_is(method, TTL);
}

bool rpc_method_changes_map(enum rpc_method method)
{
    return method_is(method, MAP);
}

enum rpc_method rpc_method_lock(enum rpc_method method)
{
    switch (method) {
    case RPC_LOCK_ACQUIRE:
    case RPC_SEM_ACQUIRE:
    case RPC_ELECTION_CAMPAIGN:
        return RPC_LOCK_ACQUIRE;
    case RPC_LOCK_KEEPALIVE:
    case RPC_SEM_KEEPALIVE:
    case RPC_ELECTION_KEEPALIVE:
        return RPC_LOCK_KEEPALIVE;
    case RPC_LOCK_RELEASE:
    case RPC_SEM_RELEASE:
    case RPC_ELECTION_RESIGN:
    case RPC_LOCK_REVOKE:
        return RPC_LOCK_RELEASE;
    case RPC_LOCK_INFO:
    case RPC_SEM_INFO:
    case RPC_ELECTION_LEADER:
        return RPC_LOCK_INFO;
    default:
        return RPC_UNKNOWN;
    }
}

const char *rpc_level_name(enum rpc_level level)
{
    KV_ASSERT(level < RPC_LEVELS_COUNT);
    return level_names[level];
}

uint32_t method_params_count(enum rpc_method method)
{
    uint32_t count = 0;

    while (count < METHOD_PARAMS_MAX &&
           method_rows[method].params[count].kind != P_NONE) {
        count++;
    }
    return count;
}

enum rpc_method method_find(struct kv_bytes name)
{
    for (uint32_t i = RPC_UNKNOWN + 1; i < RPC_METHODS_COUNT; i++) {
        if (method_rows[i].name_len == name.len &&
            (uint8_t)method_rows[i].name[name.len / 2] == name.data[name.len / 2] &&
            memcmp(method_rows[i].name, name.data, name.len) == 0) {
            return (enum rpc_method)i;
        }
    }
    return RPC_UNKNOWN;
}

bool method_find_level(struct kv_bytes name, enum rpc_level *out)
{
    for (uint32_t i = 0; i < RPC_LEVELS_COUNT; i++) {
        if (kv_bytes_equal(kv_bytes_str(level_names[i]), name)) {
            *out = (enum rpc_level)i;
            return true;
        }
    }
    return false;
}
