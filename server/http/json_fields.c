/* server/http/json_fields.c - derives the JSON fields from the method table. */
#include "server/http/json.h"
#include "server/http/json_internal.h"

#define BIT(name) RPC_OPT_BIT(RPC_OPT_##name)

static const struct http_json_field params[] = {
    [P_KEY] = {"key", FIELD_BYTES, .is_required = true},
    [P_VALUE] = {"value", FIELD_BYTES, .is_required = true},
    [P_EXPECTED] = {"expected", FIELD_NULLABLE, .is_required = true},
    [P_NEW] = {"new", FIELD_NULLABLE, .is_required = true},
    [P_DELTA] = {"delta", FIELD_INT, .is_required = false},
    [P_BEGIN] = {"begin", FIELD_NULLABLE, .is_required = false},
    [P_END] = {"end", FIELD_NULLABLE, .is_required = false},
    [P_COMPARE] = {"compare", FIELD_LIST, .is_required = false},
    [P_THEN] = {"then", FIELD_LIST, .is_required = false},
    [P_ELSE] = {"else", FIELD_LIST, .is_required = false},
    [P_WATCHED] = {"key", FIELD_BYTES, .is_required = false},
    [P_NAME] = {"name", FIELD_BYTES, .is_required = true},
    [P_TEXT] = {"value", FIELD_BYTES, .is_required = true},
    [P_PERMITS] = {"permits", FIELD_UINT, .is_required = true},
    [P_TOKEN] = {"token", FIELD_UINT, .is_required = true},
    [P_COUNT] = {"ttl_ms", FIELD_UINT, .is_required = true}, /* Of kv.touch. */
};

static const char *const option_names[RPC_OPTIONS_COUNT] = {
#define OPTION_NAME(name) [RPC_OPT_##name] = #name,
    RPC_OPTION_MAP(OPTION_NAME)
#undef OPTION_NAME
};

/* An option that is not listed is FIELD_ANY. */
static const enum http_json_type option_types[RPC_OPTIONS_COUNT] = {
    [RPC_OPT_level] = FIELD_WORD,       [RPC_OPT_only] = FIELD_WORD,
    [RPC_OPT_token] = FIELD_HEX,        [RPC_OPT_pos] = FIELD_HEX,
    [RPC_OPT_idem] = FIELD_BYTES,       [RPC_OPT_owner] = FIELD_BYTES,
    [RPC_OPT_value] = FIELD_BYTES,      [RPC_OPT_prefix] = FIELD_BYTES,
    [RPC_OPT_fence] = FIELD_LIST,       [RPC_OPT_under] = FIELD_LIST,
    [RPC_OPT_forward] = FIELD_BOOL,     [RPC_OPT_prev] = FIELD_BOOL,
    [RPC_OPT_keep_ttl] = FIELD_BOOL,    [RPC_OPT_ttl] = FIELD_BOOL,
    [RPC_OPT_one_slot] = FIELD_BOOL,    [RPC_OPT_long_ttl] = FIELD_BOOL,
    [RPC_OPT_r] = FIELD_UINT,           [RPC_OPT_w] = FIELD_UINT,
    [RPC_OPT_max_age_ms] = FIELD_UINT,  [RPC_OPT_session] = FIELD_UINT,
    [RPC_OPT_seq] = FIELD_UINT,         [RPC_OPT_ack] = FIELD_UINT,
    [RPC_OPT_idem_ttl_ms] = FIELD_UINT, [RPC_OPT_stamp] = FIELD_UINT,
    [RPC_OPT_if_rev] = FIELD_UINT,      [RPC_OPT_ttl_ms] = FIELD_UINT,
    [RPC_OPT_wait_ms] = FIELD_UINT,     [RPC_OPT_deadline_ms] = FIELD_UINT,
    [RPC_OPT_limit] = FIELD_UINT,       [RPC_OPT_limit_bytes] = FIELD_UINT,
    [RPC_OPT_group] = FIELD_UINT,       [RPC_OPT_layout] = FIELD_UINT,
    [RPC_OPT_restore] = FIELD_UINT,     [RPC_OPT_fill] = FIELD_UINT,
    [RPC_OPT_fill_ms] = FIELD_UINT,     [RPC_OPT_early_ms] = FIELD_UINT,
    [RPC_OPT_after] = FIELD_UINT,       [RPC_OPT_long_ttl_ms] = FIELD_UINT,
    [RPC_OPT_attempt] = FIELD_UINT,
};

bool http_json_is_offered(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS || kind == RPC_KIND_RANGE ||
           kind == RPC_KIND_LOCK || kind == RPC_KIND_WATCH;
}

enum rpc_method http_json_method(struct kv_bytes name)
{
    enum rpc_method method = method_find(name);

    return http_json_is_offered(method) ? method : RPC_UNKNOWN;
}

uint32_t http_json_fields(enum rpc_method method,
                          struct http_json_field out[HTTP_JSON_FIELDS_MAX])
{
    const struct method_row *row = &method_rows[method];
    uint64_t options = row->options & ~(BIT(by) | BIT(waiter)); /* Only for nodes. */
    uint32_t count = method_params_count(method);

    for (uint32_t i = 0; i < count; i++) {
        KV_ASSERT(row->params[i] < KV_ARRAY_COUNT(params));
        out[i] = params[row->params[i]];
    }
    if (method == RPC_KV_ADD) {
        out[0].name = "prefix";
    } else if ((row->options & BIT(owner)) != 0 && row->params[1] == P_TOKEN) {
        out[1].is_required = false; /* A release by owner needs no token. */
    } else if (row->kind == RPC_KIND_RANGE) {
        options &= ~RPC_OPTIONS_RESERVED;
    } else if (row->kind == RPC_KIND_WATCH) {
        options &= ~(BIT(prefix) | BIT(wait_ms)); /* These mean something else here. */
        out[count++] = (struct http_json_field){.name = "prefix", .type = FIELD_BYTES};
        out[count++] = params[P_BEGIN];
        out[count++] = params[P_END];
        out[count++] = (struct http_json_field){.name = "wait_ms", .type = FIELD_UINT};
    }
    for (; options != 0; options &= options - 1) {
        int option = __builtin_ctzll(options);

        out[count++] = (struct http_json_field){
            .name = option_names[option],
            .type = option_types[option],
            .is_required =
                option == RPC_OPT_owner && rpc_method_lock(method) == RPC_LOCK_ACQUIRE,
            .is_option = true,
        };
    }
    return count;
}
