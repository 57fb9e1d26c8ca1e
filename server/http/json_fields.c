/* server/http/json_fields.c - derives the JSON fields from the method table. */
#include "server/http/json.h"
#include "server/http/json_internal.h"

static enum http_json_type option_type(enum option_type type)
{
    switch (type) {
    case OPTION_TYPE_BOOL:
        return FIELD_BOOL;
    case OPTION_TYPE_U32:
    case OPTION_TYPE_U64:
        return FIELD_UINT;
    case OPTION_TYPE_BYTES:
    case OPTION_TYPE_PREFIX:
        return FIELD_BYTES;
    case OPTION_TYPE_TOKEN:
        return FIELD_HEX;
    case OPTION_TYPE_CONSISTENCY:
    case OPTION_TYPE_EVENT_FILTER:
        return FIELD_WORD;
    case OPTION_TYPE_LOCKS:
    case OPTION_TYPE_FENCE:
    case OPTION_TYPE_LEASE:
        return FIELD_LIST;
    case OPTION_TYPE_TRACE:
        return FIELD_ANY;
    }
    KV_UNREACHABLE();
}

static struct http_json_field param_field(enum method_param kind, const char *name)
{
    switch ((enum param_type)param_rows[kind].type) {
    case PARAM_BYTES:
        return (struct http_json_field){name, FIELD_BYTES, .is_required = true};
    case PARAM_WATCHED:
        return (struct http_json_field){name, FIELD_BYTES, .is_required = false};
    case PARAM_BOUND:
        return (struct http_json_field){name, FIELD_NULLABLE, .is_required = false};
    case PARAM_EXPECTED:
    case PARAM_REPLACEMENT:
        return (struct http_json_field){name, FIELD_NULLABLE, .is_required = true};
    case PARAM_U32:
    case PARAM_U64:
        return (struct http_json_field){name, FIELD_UINT, .is_required = true};
    case PARAM_I64:
        return (struct http_json_field){name, FIELD_INT,
                                        .is_required = kind != P_DELTA};
    case PARAM_TXN_LIST:
    case PARAM_ITEMS:
        return (struct http_json_field){name, FIELD_LIST,
                                        .is_required = kind == P_ITEMS,
                                        .refuses_null = kind == P_COMPARE};
    }
    KV_UNREACHABLE();
}

bool http_json_is_offered(enum rpc_method method)
{
    enum rpc_kind kind = rpc_method_kind(method);

    return kind == RPC_KIND_KEY || kind == RPC_KIND_KEYS || kind == RPC_KIND_RANGE ||
           kind == RPC_KIND_LOCK || method == RPC_KV_WATCH;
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
    uint64_t options = row->options & ~RPC_OPTIONS_INTERNAL;
    uint32_t count = method_params_count(method);

    for (uint32_t i = 0; i < count; i++) {
        out[i] = param_field(row->params[i].kind, row->params[i].name);
    }
    if ((row->options & RPC_OPT(owner)) != 0 && row->params[1].kind == P_TOKEN) {
        out[1].is_required = false; /* A release by owner needs no token. */
    } else if (row->kind == RPC_KIND_RANGE) {
        options &= ~RPC_OPTIONS_RESERVED;
    } else if (row->kind == RPC_KIND_WATCH) {
        options &= ~(RPC_OPT(prefix) | RPC_OPT(wait_ms)); /* Redefined below. */
        options &= ~RPC_OPT(mark_ms); /* A poller chooses its own pauses. */
        out[count++] = (struct http_json_field){.name = "prefix", .type = FIELD_BYTES};
        out[count++] = param_field(P_BEGIN, "begin");
        out[count++] = param_field(P_END, "end");
        out[count++] = (struct http_json_field){.name = "wait_ms", .type = FIELD_UINT};
    }
    for (; options != 0; options &= options - 1) {
        int option = __builtin_ctzll(options);

        out[count++] = (struct http_json_field){
            .name = option_rows[option].name,
            .type = option_type(option_rows[option].type),
            .is_required =
                option == RPC_OPT_owner && rpc_method_lock(method) == RPC_LOCK_ACQUIRE,
            .is_option = true,
            .refuses_null = rpc_option_refuses_nil(option, method),
        };
    }
    out[count++] = (struct http_json_field){
        .name = "cluster", .type = FIELD_WORD, .refuses_null = true};
    return count;
}
