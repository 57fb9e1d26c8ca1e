/* rpc/request_level.c - finds the feature level that a request needs. */
#include "rpc/method.h"

struct feature {
    uint32_t since;
    const char *text; /* The subject and verb of the error message. */
};

static const struct feature method_features[RPC_METHODS_COUNT] = {
#define METHOD_FEATURE(id, wire, kind, flags, claims, levels, options, needs, since, \
                       ...)                                                          \
    [id] = {since, wire " needs"},
    RPC_METHOD_MAP(METHOD_FEATURE)
#undef METHOD_FEATURE
};

static const struct feature option_features[RPC_OPTIONS_COUNT] = {
#define OPTION_FEATURE(name, type, least, most, since, ...) \
    {since, "option " #name " needs"},
    RPC_OPTION_MAP(OPTION_FEATURE)
#undef OPTION_FEATURE
};

#define OPTION_IF_GATED(name, type, least, most, since, ...) \
    | ((since) != 0 ? RPC_OPT_BIT(RPC_OPT_##name) : 0)
static const uint64_t gated_options = 0 RPC_OPTION_MAP(OPTION_IF_GATED);

/* Messages name some features instead of their methods or options. */
static struct feature method_feature(enum rpc_method method)
{
    struct feature f = method_features[method];

    if (rpc_method_kind(method) == RPC_KIND_RUN && f.since == LEVEL_REDIS) {
        f.text = "Redis commands and Bloom filters need";
    } else if (method == RPC_KV_ADD) {
        f.text = "numbered keys need";
    } else if (method == RPC_USER_SET) {
        f.text = "users need";
    }
    return f;
}

static struct feature option_feature(enum rpc_option option)
{
    struct feature f = option_features[option];

    if (option == RPC_OPT_long_ttl || option == RPC_OPT_long_ttl_ms) {
        f.text = "a TTL above 30 days needs";
    } else if (option == RPC_OPT_keep_ttl) {
        f.text = "keep_ttl, or ttl_ms on incr or cas, needs";
    } else if (option == RPC_OPT_fill || option == RPC_OPT_fill_ms ||
               option == RPC_OPT_early_ms) {
        f.text = "fill tokens need";
    } else if (option == RPC_OPT_lease) {
        f.text = "leased keys need";
    }
    return f;
}

static struct feature higher(struct feature a, struct feature b)
{
    return b.since > a.since ? b : a;
}

static struct feature txn_feature(const struct rpc_request *q, struct feature f)
{
    struct rpc_txn_compare compare;
    struct rpc_txn_op op;

    for (uint32_t i = 0; i < q->txn[RPC_TXN_COMPARES].count; i++) {
        rpc_txn_compare_get(&q->txn[RPC_TXN_COMPARES], i, &compare);
        if (compare.what == RPC_TXN_NUMBER) {
            f = higher(f, (struct feature){LEVEL_NUMBERS, "a numeric compare needs"});
        }
    }
    for (enum rpc_txn_list l = RPC_TXN_THEN; l < RPC_TXN_LISTS_COUNT; l++) {
        for (uint32_t i = 0; i < q->txn[l].count; i++) {
            rpc_txn_op_get(&q->txn[l], i, &op);
            if (op.verb == RPC_TXN_ADD) {
                f = higher(f, method_feature(RPC_KV_ADD));
            } else if (op.lease.token != 0) {
                f = higher(f, option_feature(RPC_OPT_lease));
            } else if (op.keep_ttl || (op.verb == RPC_TXN_INCR && op.ttl_ms > 0)) {
                f = higher(f, option_feature(RPC_OPT_keep_ttl));
            }
        }
    }
    return f;
}

uint32_t rpc_request_level(const struct rpc_request *q, const char **out_feature)
{
    uint64_t options = q->options.has & (gated_options | RPC_OPT(ttl_ms));
    struct feature f;

    if (options == 0 && method_features[q->method].since == 0 &&
        q->method != RPC_KV_TXN) {
        return 0;
    }
    if ((options & RPC_OPT(ttl_ms)) != 0 &&
        (q->method == RPC_KV_INCR || q->method == RPC_KV_CAS)) {
        options |= RPC_OPT(keep_ttl); /* They got both options at the same level. */
    }
    if (rpc_method_kind(q->method) != RPC_KIND_LOCK) {
        options &= ~RPC_OPT(under); /* A write drops it below LEVEL_NUMBERS. */
    }
    f = method_feature(q->method);
    for (; options != 0; options &= options - 1) {
        f = higher(f, option_feature((enum rpc_option)__builtin_ctzll(options)));
    }
    if ((q->options.has & RPC_OPT(under)) != 0 &&
        rpc_method_lock(q->method) == RPC_LOCK_KEEPALIVE) {
        f = higher(f, (struct feature){LEVEL_AGE, "option under on a keepalive needs"});
    }
    if (q->method == RPC_KV_TXN) {
        f = txn_feature(q, f);
    }
    if (f.since != 0) {
        *out_feature = f.text;
    }
    return f.since;
}
