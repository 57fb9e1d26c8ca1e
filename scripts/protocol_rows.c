/* scripts/protocol_rows.c - prints the rows of rpc/tables.h and rpc/result.c as JSON.
 *
 * scripts/reference.py compiles and runs it for the tables of docs/protocol.md. Every
 * list ends with null, which saves the logic for commas. Strings are not escaped. */
#include <inttypes.h>
#include <stdio.h>

#include "rpc/method.h"
#include "rpc/result.h"

/* NOLINTNEXTLINE(misc-no-recursion): the rows nest at most three levels deep. */
static void print_fields(const struct result_shape *shape, enum rpc_method method)
{
#define TYPE_TEXT(name, text) text,
    static const char *const types[] = {RESULT_TYPE_MAP(TYPE_TEXT)};
#undef TYPE_TEXT

    printf("[");
    for (uint32_t i = 0; shape != NULL && i < shape->count; i++) {
        const struct result_field *f = &shape->fields[i];

        if (result_field_is_public(f, method)) {
            printf("{\"name\":\"%s\",\"type\":\"%s\",\"list\":%d,\"optional\":%d,"
                   "\"options\":%" PRIu64 ",\"fields\":",
                   f->name, types[f->type], f->is_list,
                   f->presence != RESULT_REQUIRED && f->presence != RESULT_ALWAYS,
                   f->options);
            print_fields(f->record, method);
            printf("},");
        }
    }
    printf("null]");
}

static void print_method(enum rpc_method method)
{
    const struct method_row *row = &method_rows[method];
    uint64_t options = row->options & ~RPC_OPTIONS_INTERNAL;

    if (method == RPC_KV_HISTORY) {
        options |= RPC_OPT(skip); /* In kv.watch, only a node's poll sends it. */
    }
    if (row->kind == RPC_KIND_RANGE || row->kind == RPC_KIND_WATCH) {
        options &= ~RPC_OPTIONS_RESERVED; /* A node refuses them from clients. */
    }
    printf("{\"name\":\"%s\",\"options\":%" PRIu64 ",\"params\":[", row->name, options);
    for (uint32_t i = 0; i < method_params_count(method); i++) {
        printf("\"%s%s\",", row->params[i].name,
               row->params[i].kind == P_WATCHED ? " or [begin, end]"
               : row->params[i].kind == P_ROW   ? " or nil"
                                                : "");
    }
    printf("null],\"result\":");
    print_fields(row->result, method);
    printf("},\n");
}

static void print_option(const char *name, const char *type, uint64_t least,
                         uint64_t most, uint64_t bit, const char *nil, const char *text)
{
    if ((bit & RPC_OPTIONS_INTERNAL & ~RPC_OPT(skip)) == 0) {
        printf("{\"name\":\"%s\",\"type\":\"%s\",\"least\":%" PRIu64
               ",\"most\":%" PRIu64 ",\"bit\":%" PRIu64
               ",\"nil\":\"%s\",\"text\":\"%s\"},\n",
               name, type, least, most, bit, nil, text);
    }
}

int main(void)
{
    printf("{\"all\":%" PRIu64 ",\"read\":%" PRIu64 ",\"write\":%" PRIu64
           ",\"options\":[",
           RPC_TAKES_ANY, RPC_TAKES_READ & ~RPC_OPTIONS_RESERVED, RPC_TAKES_WRITE);
#define PRINT_OPTION(name, type, least, most, since, nil, text) \
    print_option(#name, #type, least, most, RPC_OPT_BIT(RPC_OPT_##name), #nil, text);
    RPC_OPTION_MAP(PRINT_OPTION)
#undef PRINT_OPTION
    printf("null],\"methods\":[");
    for (uint32_t m = RPC_UNKNOWN + 1; m < RPC_METHODS_COUNT; m++) {
        print_method((enum rpc_method)m);
    }
    printf("null]}\n");
    return 0;
}
