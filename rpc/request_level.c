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

static bool grants_history(const struct rpc_request *q)
{
    const struct kv_bytes unbounded = {0};
    struct user user;

    return q->method == RPC_USER_SET && q->has_replacement &&
           user_decode(q->replacement, &user) &&
           (user_actions_within(user.permissions, unbounded, unbounded) &
            USER_HISTORY) != 0;
}

uint32_t rpc_request_level(const struct rpc_request *q, const char **out_feature)
{
    struct feature f = method_features[q->method];

    if (grants_history(q)) {
        f = (struct feature){LEVEL_FENCED_READS, "the permission history needs"};
    }
    for (uint64_t options = q->options.has & gated_options; options != 0;
         options &= options - 1) {
        struct feature of_option = option_features[__builtin_ctzll(options)];

        if (of_option.since > f.since) {
            f = of_option;
        }
    }
    if (f.since != 0) {
        *out_feature = f.text;
    }
    return f.since;
}
