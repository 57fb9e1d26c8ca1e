/* server/http/openapi.c - generates the OpenAPI document from the method table. */
#include "server/http/openapi.h"

#include <stdio.h>

#include "rpc/result.h"
#include "server/http/json_internal.h"
#include "server/tojson.h"

/* JSON with ' in place of ". */
#define REF(name) "{'$ref':'#/components/schemas/" name "'}"
#define BYTES     REF("Bytes")
#define NULLABLE  "{'oneOf':[" BYTES ",{'type':'null'}]}"
#define UINT      "{'type':'integer','format':'int64','minimum':0}"
#define INT       "{'type':'integer','format':'int64'}"
#define BOOL      "{'type':'boolean'}"
#define STRING    "{'type':'string'}"
#define HEX       "{'type':'string','pattern':'^([0-9a-fA-F]{2})*$'}"

#define LIST(item) "{'type':'array','items':" item "}"
#define OBJECT(required, fields) \
    "{'type':'object','required':[" required "],'properties':{" fields "}}"
#define WORDS(words) "{'type':'string','enum':[" words "]}"
/* Each length is an alternative of its own, because some generators ignore minItems. */
#define TUPLE(count, items)                                    \
    "{'type':'array','minItems':" #count ",'maxItems':" #count \
    ",'items':false,'prefixItems':[" items "]}"
#define OPERATION(verb, count, items) TUPLE(count, "{'const':'" verb "'}," items)

/* clang-format off */
static const char head[] =
    "{'openapi':'3.1.0',"
    "'info':{'title':'kvd','version':'1','description':"
    "'JSON over HTTP on the client port. docs/protocol.md describes every field.'},"
    "'security':[{},{'basic':[]},{'certificate':[]}],"
    "'components':{"
    "'securitySchemes':{'basic':{'type':'http','scheme':'basic'},"
    "'certificate':{'type':'mutualTLS'}},"
    "'schemas':{"
    "'Bytes':{'description':'UTF-8 as a string, or any bytes in base64.','oneOf':["
    STRING ",{'type':'object','required':['b64'],'additionalProperties':false,"
    "'properties':{'b64':{'type':'string','contentEncoding':'base64'}}}]}}}}";

static const char *const type_schemas[] = {
    [FIELD_ANY] = "{}", [FIELD_BYTES] = BYTES, [FIELD_NULLABLE] = NULLABLE,
    [FIELD_HEX] = HEX,  [FIELD_WORD] = STRING, [FIELD_UINT] = UINT,
    [FIELD_INT] = INT,  [FIELD_BOOL] = BOOL,   [FIELD_LIST] = LIST("{}"),
};

#define CLUSTER "{'type':'string','pattern':'^[0-9a-fA-F]{16}$'}"
#define TTL "{'type':['integer','null'],'minimum':1}"
#define POSITIVE "{'type':'integer','minimum':1}"
#define LEASE TUPLE(2, BYTES "," UINT)
#define OPERATIONS LIST("{'anyOf':[" \
    OPERATION("get", 2, BYTES) "," \
    OPERATION("put", 3, BYTES "," BYTES) "," \
    OPERATION("put", 4, BYTES "," BYTES "," POSITIVE) "," \
    OPERATION("put", 4, BYTES "," BYTES "," LEASE) "," \
    OPERATION("put", 5, BYTES "," BYTES "," TTL "," BOOL) "," \
    OPERATION("del", 2, BYTES) "," \
    OPERATION("incr", 3, BYTES "," INT) "," \
    OPERATION("incr", 4, BYTES "," INT "," POSITIVE) "," \
    OPERATION("incr", 5, BYTES "," INT "," TTL "," BOOL) "," \
    OPERATION("range", 3, BYTES "," BYTES) "," \
    OPERATION("range", 4, BYTES "," BYTES "," POSITIVE) "," \
    OPERATION("add", 3, BYTES "," BYTES) "," \
    OPERATION("add", 4, BYTES "," BYTES "," POSITIVE) "]," \
    "'description':'[get, key], [put, key, value, ttl_ms?, keep_ttl?], " \
    "[put, key, value, [lock, token]], " \
    "[del, key], [incr, key, delta, ttl_ms?, keep_ttl?], " \
    "[range, begin, end, limit?] or [add, prefix, value, ttl_ms?]'}")

/* The fields about which more is known than their type. */
static const char *const field_schemas[][2] = {
    {"level", "{'type':'string','enum':['linearizable','quorum','session','stale']}"},
    {"cluster", CLUSTER},
    {"only", "{'type':'string','enum':['put','del']}"},
    {"trace", "{'type':['boolean','string']}"},
    {"delta", "{'type':'integer','format':'int64','default':1}"},
    {"fence", "{'anyOf':[" LEASE "," TUPLE(3, BYTES "," UINT "," UINT) "]}"},
    {"lease", LEASE},
    {"under", LIST(LEASE)},
    {"compare", LIST(TUPLE(4,
        WORDS("'value','number','rev','exists','lock','lease'") "," BYTES ","
        WORDS("'=','!=','<','>','<=','>='")
         ",{'anyOf':[" BYTES "," INT "," BOOL "]}"))},
    {"then", OPERATIONS},
    {"else", OPERATIONS},
};

/* The types of result fields that need no more than their name. */
static const char *const result_schemas[] = {
    [RESULT_BOOL] = BOOL,   [RESULT_TRUE] = BOOL,        [RESULT_UINT] = UINT,
    [RESULT_INT] = INT,     [RESULT_BIN] = BYTES,        [RESULT_NULLABLE] = NULLABLE,
    [RESULT_TOKEN] = HEX,   [RESULT_STR] = STRING,       [RESULT_HEX64] = STRING,
    [RESULT_HASH] = BYTES,  [RESULT_AT] = REF("At"),     [RESULT_NUMBERS] = LIST(UINT),
    [RESULT_TRACE] = "{'type':'object','additionalProperties':" UINT "}",
};

/* Over HTTP, kv.watch is a long poll that returns events (http_poll.c). */
static const char poll_schema[] = OBJECT("'pos','events'",
    "'pos':" HEX ",'mark':{'type':'boolean'}"
    ",'events':" LIST(OBJECT("'type','key','value','rev','prev'",
        "'type':" WORDS("'put','del','delrange','expire'") ",'key':" BYTES
        ",'rev':" UINT ",'ttl_ms':" UINT ",'value':" NULLABLE ",'prev':" NULLABLE)));

static const char hello_schema[] = OBJECT(
    "'server','cluster','token','time','stamp_min'",
    "'server':{'const':'kvd'},'cluster':" CLUSTER ",'token':" HEX ",'time':" UINT
    ",'stamp_min':" UINT ",'fail_fast':{'type':'boolean'}"
    ",'ack_all':{'type':'boolean'}");

static const char error_schema[] = OBJECT("'error','message','outcome'",
    "'error':" STRING ",'message':" STRING ",'outcome':" WORDS("'not_done','unknown'")
    ",'cut_off_ms':{'type':'integer'}"
    ",'retry_after_ms':{'type':'integer'},'attempt':{'type':'integer'}"
    ",'stamp':{'type':'integer'},'slots':" HEX ",'final':" BOOL);
/* clang-format on */

/* Parses one of the texts above. */
static json_t *parse(const char *quoted)
{
    char text[4096];
    size_t len = strlen(quoted);

    KV_ASSERT(len <= sizeof text);
    for (size_t i = 0; i < len; i++) {
        text[i] = (char)(quoted[i] == '\'' ? '"' : quoted[i]);
    }
    return json_loadb(text, len, 0, NULL);
}

static json_t *field_schema(const struct http_json_field *field)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(field_schemas); i++) {
        if (strcmp(field_schemas[i][0], field->name) == 0) {
            return parse(field_schemas[i][1]);
        }
    }
    return parse(type_schemas[field->type]);
}

static json_t *json_content(json_t *schema)
{
    return json_pack("{s{so}}", "application/json", "schema", schema);
}

/* NOLINTBEGIN(misc-no-recursion): the rows nest at most three levels deep. */

static json_t *shape_schema(const struct result_shape *shape, enum rpc_method method);

static json_t *result_field_schema(const struct result_field *f, enum rpc_method method)
{
    json_t *schema;

    if (f->type < KV_ARRAY_COUNT(result_schemas) && result_schemas[f->type] != NULL) {
        schema = parse(result_schemas[f->type]);
    } else if (f->record != NULL) {
        schema = shape_schema(f->record, method);
    } else {
        schema = json_object();
    }
    if (f->is_list) {
        return json_pack("{ssso}", "type", "array", "items", schema);
    }
    return schema;
}

static json_t *shape_schema(const struct result_shape *shape, enum rpc_method method)
{
    json_t *properties = json_object();
    json_t *required = json_array();

    for (uint32_t i = 0; i < shape->count; i++) {
        const struct result_field *f = &shape->fields[i];
        json_t *earlier = json_object_get(properties, f->name);
        json_t *schema;

        if (!result_field_is_public(f, method)) {
            continue;
        }
        schema = result_field_schema(f, method);
        if (earlier != NULL && f->presence == RESULT_IF_VERB) {
            schema = json_pack("{s[oO]}", "anyOf", schema, earlier);
        }
        tojson_set(&properties, f->name, schema);
        /* http_call.c always asks for the token of a range. */
        if (f->presence == RESULT_REQUIRED || f->presence == RESULT_ALWAYS ||
            (method == RPC_KV_RANGE && f->type == RESULT_TOKEN)) {
            tojson_append(&required, json_string(f->name));
        }
    }
    return json_pack("{sssoso}", "type", "object", "required", required, "properties",
                     properties);
}

/* NOLINTEND(misc-no-recursion) */

static json_t *result_content(enum rpc_method method)
{
    if (method == RPC_KV_WATCH) {
        return json_content(parse(poll_schema));
    }
    return json_content(shape_schema(method_rows[method].result, method));
}

static json_t *responses(json_t *content)
{
    return json_pack("{s{ssso}s{ss}}", "200", "description",
                     "The result. A false comparison is a result, not an error.",
                     "content", content, "default", "$ref",
                     "#/components/responses/Error");
}

static json_t *error_responses(void)
{
#define ERROR_CODE(name, ...) name,
    static const int codes[] = {KV_ERR_WIRE_MAP(ERROR_CODE)};
#undef ERROR_CODE
    char text[1024] = "An error. A missing or failed login has status 401, a request "
                      "that arrives too slowly 408, and one for another cluster 421. "
                      "Otherwise:";
    json_t *schema = parse(error_schema);
    json_t *code = json_object_get(json_object_get(schema, "properties"), "error");
    json_t *words = json_array();

    for (size_t i = 0; i < KV_ARRAY_COUNT(codes); i++) {
        size_t len = strlen(text);

        tojson_append(&words, json_string(kv_err_word(codes[i])));
        (void)snprintf(text + len, sizeof text - len, "%s %s %d", i > 0 ? "," : "",
                       kv_err_word(codes[i]), http_json_status(codes[i]));
    }
    if (json_object_set_new(code, "examples", words) != 0) {
        json_decref(schema);
        return NULL;
    }
    return json_pack("{s{ssso}}", "Error", "description", text, "content",
                     json_content(schema));
}

/* POST /v1/METHOD */
static json_t *method_path(enum rpc_method method)
{
    struct http_json_field fields[HTTP_JSON_FIELDS_MAX];
    uint32_t count = http_json_fields(method, fields);
    json_t *properties = json_object();
    json_t *required = json_array();
    json_t *schema;

    for (uint32_t i = 0; i < count; i++) {
        tojson_set(&properties, fields[i].name, field_schema(&fields[i]));
        if (fields[i].is_required) {
            tojson_append(&required, json_string(fields[i].name));
        }
    }
    schema = json_pack("{sssososb}", "type", "object", "properties", properties,
                       "required", required, "additionalProperties", false);
    if (method == RPC_KV_WATCH) {
        tojson_set(&schema, "description",
                   json_string("Needs key, prefix, or begin and end."));
    } else if (method == RPC_KV_DELRANGE) {
        tojson_set(&schema, "description",
                   json_string("Needs prefix, or both begin and end."));
    }
    return json_pack("{s{sss{sbso}so}}", "post", "operationId", rpc_method_name(method),
                     "requestBody", "required", true, "content", json_content(schema),
                     "responses", responses(result_content(method)));
}

/* POST /v1/hello */
static json_t *hello_path(void)
{
    return json_pack("{s{sss{so}so}}", "post", "operationId", "hello", "requestBody",
                     "content", json_content(parse("{'type':'object'}")), "responses",
                     responses(json_content(parse(hello_schema))));
}

/* Describes an option in the query of /v1/kv/{key}, where a list is JSON. */
static json_t *raw_parameter(const struct http_json_field *field)
{
    const char *form = "schema";
    json_t *schema;

    if (field->type == FIELD_BYTES) {
        schema = parse(STRING);
    } else if (field->type == FIELD_LIST) {
        form = "content";
        schema = json_content(field_schema(field));
    } else {
        schema = field_schema(field);
    }
    return json_pack("{ssssso}", "name", field->name, "in", "query", form, schema);
}

/* GET, PUT or DELETE /v1/kv/{key} */
static json_t *raw_operation(enum rpc_method method, const char *id)
{
    static const char raw[] = "{'application/octet-stream':{}}";
    struct http_json_field fields[HTTP_JSON_FIELDS_MAX];
    uint32_t count = http_json_fields(method, fields);
    json_t *list =
        parse("[{'name':'key','in':'path','required':true,'schema':" STRING "}]");
    json_t *answers, *operation;

    if (method == RPC_KV_GET) {
        answers = responses(parse(raw));
    } else {
        answers = responses(result_content(method));
    }
    for (uint32_t i = method_params_count(method); i < count; i++) {
        tojson_append(&list, raw_parameter(&fields[i]));
    }
    if (method == RPC_KV_GET) {
        tojson_set(&answers, "404", parse("{'description':'The key does not exist.'}"));
    } else {
        tojson_set(&answers, "412",
                   json_pack("{ssso}", "description",
                             "The condition is false, and nothing was changed.",
                             "content", result_content(method)));
    }
    operation = json_pack("{sssoso}", "operationId", id, "parameters", list,
                          "responses", answers);
    if (method == RPC_KV_PUT) {
        tojson_set(&operation, "requestBody", json_pack("{so}", "content", parse(raw)));
    }
    return operation;
}

void openapi_write(struct buf *out)
{
    json_t *document = parse(head);
    json_t *components = json_object_get(document, "components");
    json_t *paths = json_object();
    int rc = json_object_set_new(json_object_get(components, "schemas"), "At",
                                 shape_schema(&result_at, RPC_UNKNOWN));

    if (rc == 0) {
        rc = json_object_set_new(components, "responses", error_responses());
    }
    for (uint32_t i = RPC_UNKNOWN + 1; i < RPC_METHODS_COUNT; i++) {
        char path[64];

        if (http_json_is_offered(i)) {
            (void)snprintf(path, sizeof path, "/v1/%s", rpc_method_name(i));
            tojson_set(&paths, path, method_path(i));
        }
    }
    tojson_set(&paths, "/v1/hello", hello_path());
    tojson_set(&paths, "/v1/kv/{key}",
               json_pack("{sososo}", "get", raw_operation(RPC_KV_GET, "raw.get"), "put",
                         raw_operation(RPC_KV_PUT, "raw.put"), "delete",
                         raw_operation(RPC_KV_DEL, "raw.del")));
    tojson_set(&document, "paths", paths);
    if (rc != 0) {
        json_decref(document);
        document = NULL;
    }
    tojson_write(document, out);
}
