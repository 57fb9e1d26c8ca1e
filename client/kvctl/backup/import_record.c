/* client/kvctl/backup/import_record.c - converts a JSON object to a key and value.
 *
 *   {"key":"user/1","value":"ann","rev":12,"ttl_ms":2951}     `kvctl export`
 *   {"key_b64":"/w==","value_b64":"AAE="}
 *   {"key":"user/1","flags":0,"value":"YW5u"}                 `consul kv export`
 *   {"Key":"user/1","Flags":0,"Value":"YW5u","LockIndex":0}   Consul's /v1/kv/?recurse
 *   {"key":"dXNlci8x","mod_revision":2,"value":"YW5u"}        `etcdctl get -w json`
 *
 * The format is detected from fields that only one program writes. Fields outside that
 * format are rejected, so that no data is dropped silently.
 *
 * The format alone determines the encoding: base64 for Consul's values, and for etcd's
 * keys and values. The contents cannot, because words such as "true" are valid base64.
 * A record outside the array of its format has passed through a tool such as jq, which
 * may have decoded it, so it is rejected as ambiguous. */
#include "client/kvctl/backup/import.h"
#include "rpc/limits.h"
#include "common/util/parse.h"
#include "common/util/suggest.h"
#include "common/tls/base64.h"

#include <strings.h>

enum {
    TYPO_EDITS = 2,
    ALIKE = 3, /* A common prefix of this length suggests a field: ttl, val. */
};

#define LINE_LOOKS "A line looks like: {\"key\":\"user/1\",\"value\":\"ann\"}"
#define NAME_ENCODING                                                             \
    "Import the unedited dump, or keep only two fields: key and value for text, " \
    "or key_b64 and value_b64 for base64"

enum form {
    KVCTL,
    CONSUL,
    CONSUL_API,
    ETCD,
    FRAME, /* An object around an array of keys; etcd omits an empty array. */
};

static const struct field_row {
    const char *name;
    enum form form;
    bool is_unique; /* Only this format has the field. */
    uint32_t lost;  /* RECORD_LOSS(), unless is_default() holds for the value. */
} field_rows[] = {
    {"key", KVCTL, false, 0},
    {"value", KVCTL, false, 0},
    {"ttl_ms", KVCTL, false, 0},
    {"key_b64", KVCTL, false, 0},
    {"value_b64", KVCTL, false, 0},
    {"rev", KVCTL, false, 0},
    /* From `get` and `watch` with -o json: */
    {"at", KVCTL, false, 0},
    {"found", KVCTL, false, 0},
    {"leased", KVCTL, false, RECORD_LOSS(LEASE)},
    {"quorums", KVCTL, false, 0},
    {"type", KVCTL, false, 0},
    {"pos", KVCTL, false, 0},
    {"prev", KVCTL, false, 0},
    {"prev_b64", KVCTL, false, 0},
    {"key", CONSUL, false, 0},
    {"value", CONSUL, false, 0},
    {"flags", CONSUL, true, RECORD_LOSS(FLAGS)},
    {"namespace", CONSUL, false, RECORD_LOSS(PLACE)},
    {"partition", CONSUL, false, RECORD_LOSS(PLACE)},
    {"Key", CONSUL_API, false, 0},
    {"Value", CONSUL_API, false, 0},
    {"LockIndex", CONSUL_API, true, 0},
    {"CreateIndex", CONSUL_API, true, 0},
    {"ModifyIndex", CONSUL_API, true, 0},
    {"Flags", CONSUL_API, true, RECORD_LOSS(FLAGS)},
    {"Session", CONSUL_API, false, RECORD_LOSS(SESSION)},
    {"Namespace", CONSUL_API, false, RECORD_LOSS(PLACE)},
    {"Partition", CONSUL_API, false, RECORD_LOSS(PLACE)},
    {"key", ETCD, false, 0},
    {"value", ETCD, false, 0},
    {"version", ETCD, false, 0},
    {"create_revision", ETCD, true, 0},
    {"mod_revision", ETCD, true, 0},
    {"lease", ETCD, false, RECORD_LOSS(LEASE)},
    {"header", FRAME, true, 0},
    {"kvs", FRAME, true, 0},
    {"count", FRAME, false, 0},
    {"more", FRAME, false, 0},
    {"items", FRAME, true, 0},
};

/* ---- JSON ---- */

/* Returns the text trimmed and escaped for a message. */
static const char *words_of(struct ctl *ctl, struct kv_view text)
{
    struct kv_bytes words = parse_trim(kv_bytes(text.data, text.len));

    return ctl_escape(ctl, kv_mem(words.data, words.len));
}

/* Suggests a Miller command if the line looks like a CSV or TSV header; otherwise
 * "". */
static const char *table_hint(struct ctl *ctl, struct kv_view text)
{
    const char *format;

    if (memchr(text.data, '\t', text.len) != NULL) {
        format = "--itsv";
    } else if (memchr(text.data, ';', text.len) != NULL) {
        format = "--icsv --ifs ';'";
    } else if (memchr(text.data, ',', text.len) != NULL) {
        format = "--icsv";
    } else {
        return "";
    }
    return ctl_text(ctl,
                    ". For columns named key and value: mlr %s --ojsonl "
                    "-S cat FILE | kvctl import -%s",
                    format, import_selection(ctl));
}

static const char *error_text(struct ctl *ctl, const struct objects *o,
                              const json_error_t *error)
{
    uint64_t line = o->begin + (uint64_t)KV_MAX(error->line, 1) - 1;
    struct kv_view text = objects_text(o);
    const char *place = "";

    if (memchr(text.data, '\0', text.len) != NULL) {
        return "contains NUL bytes; this part of the file is damaged or UTF-16. Save "
               "the whole file as UTF-8";
    }
    switch (json_error_code(error)) {
    case json_error_invalid_utf8:
        return ctl_text(
            ctl,
            "invalid UTF-8. If the file is Windows-1252, try: iconv -f CP1252 -t "
            "UTF-8 FILE | kvctl import -%s",
            import_selection(ctl));
    case json_error_premature_end_of_input:
        return "the JSON object is incomplete; is the file truncated?";
    case json_error_out_of_memory:
        return "out of memory";
    default:
        if (line != o->begin) {
            place = ctl_text(ctl, " in line %llu", (unsigned long long)line);
        }
        return ctl_text(ctl, "invalid JSON: %s%s. " LINE_LOOKS,
                        ctl_escape(ctl, kv_str(error->text)), place);
    }
}

json_t *record_parse(struct ctl *ctl, const struct objects *o, enum objects_found found,
                     const char **out_why)
{
    struct kv_view text = objects_text(o);
    json_error_t error;
    json_t *object;

    if (found == OBJECTS_UNCLOSED) {
        *out_why = "the array that begins here is not closed; is the file truncated?";
        return NULL;
    }
    if (found == OBJECTS_TEXT && memchr(text.data, '\0', text.len) == NULL) {
        const char *hint = "";

        /* If no object precedes this line, it may be a table's header. */
        if (o->end == 0) {
            hint = table_hint(ctl, text);
        }
        *out_why = ctl_text(
            ctl,
            "\"%s\" is not a JSON object; is the file plain text or CSV? " LINE_LOOKS
            "%s",
            words_of(ctl, text), hint);
        return NULL;
    }
    /* Other programs write integers that exceed jansson's range. */
    object = json_loadb(
        text.data, text.len,
        JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, &error);
    if (object == NULL) {
        if (found == OBJECTS_LONG &&
            json_error_code(&error) == json_error_premature_end_of_input) {
            *out_why = "the JSON object exceeds 8 MiB; a value has at most 1 MiB";
        } else {
            *out_why = error_text(ctl, o, &error);
        }
    }
    return object;
}

/* ---- fields ---- */

static bool has_key(const json_t *object)
{
    return json_object_get(object, "key") != NULL ||
           json_object_get(object, "key_b64") != NULL;
}

static enum form form_of(const json_t *object, enum objects_list list)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(field_rows); i++) {
        const struct field_row *row = &field_rows[i];

        if (row->is_unique && json_object_get(object, row->name) != NULL &&
            !(row->form == FRAME && has_key(object))) {
            return row->form;
        }
    }
    return list == OBJECTS_KVS ? ETCD : KVCTL;
}

/* True for 0, "0", false, an empty string and "default", Consul's default namespace. */
static bool is_default(const json_t *value)
{
    const char *text = json_string_value(value);

    if (text == NULL) {
        return json_number_value(value) == 0 && !json_is_true(value);
    }
    return text[0] == '\0' || strcmp(text, "0") == 0 || strcmp(text, "default") == 0;
}

/* Suggests a jq command that converts an object without a key field; otherwise "". */
static const char *shape_hint(struct ctl *ctl, const json_t *object,
                              enum objects_list list, const char *name)
{
    const json_t *value = json_object_get(object, name);

    if (has_key(object)) {
        return "";
    }
    if (list == OBJECTS_LINES && json_is_object(json_array_get(value, 0))) {
        return ctl_text(
            ctl, ". For an array in a field: jq -c '.FIELD[]' FILE | kvctl import -%s",
            import_selection(ctl));
    }
    if (list == OBJECTS_ARRAY) {
        return ". For records: jq -c '.[] | {key: \"user/\\(.id)\", value: tojson}' "
               "FILE";
    }
    return ". For records: jq -c '{key: \"user/\\(.id)\", value: tojson}' FILE; for "
           "one object of names and values: jq -c 'to_entries[] | .value |= tostring' "
           "FILE";
}

static const char *field_unknown(struct ctl *ctl, const json_t *object,
                                 enum objects_list list, const char *name)
{
    static const char *const own[][2] = {
        {"key", "\"key\":\"user/1\""},
        {"value", "\"value\":\"ann\""},
        {"ttl_ms", "\"ttl_ms\":2000"},
    };
    const char *shown = ctl_escape(ctl, kv_str(name));

    if (strcmp(name, "kvd") == 0 || strcmp(name, "until") == 0 ||
        strcmp(name, "gone") == 0) {
        return ctl_text(
            ctl,
            "\"%s\" is a field of backups, which must be imported complete, "
            "unedited and as UTF-8; to select keys: kvctl import BACKUP PREFIX",
            name);
    }
    for (size_t i = 0; i < KV_ARRAY_COUNT(own); i++) {
        if (strncasecmp(name, own[i][0], ALIKE) == 0 ||
            suggest_distance(name, own[i][0]) <= TYPO_EDITS) {
            return ctl_text(ctl, "unknown field \"%s\"; did you mean: %s", shown,
                            own[i][1]);
        }
    }
    return ctl_text(ctl, "unknown field \"%s\". " LINE_LOOKS "%s", shown,
                    shape_hint(ctl, object, list, name));
}

/* Returns NULL, or an error text for a field that the format does not have. */
static const char *fields_check(struct ctl *ctl, const json_t *object, enum form form,
                                enum objects_list list, uint32_t *out_lost)
{
    const char *name;
    json_t *value;

    json_object_foreach((json_t *)(uintptr_t)object, name, value)
    {
        const struct field_row *row = NULL;

        for (size_t i = 0; i < KV_ARRAY_COUNT(field_rows) && row == NULL; i++) {
            if (field_rows[i].form == form && strcmp(field_rows[i].name, name) == 0) {
                row = &field_rows[i];
            }
        }
        if (row == NULL) {
            return field_unknown(ctl, object, list, name);
        }
        if (!is_default(value)) {
            *out_lost |= row->lost;
        }
    }
    return NULL;
}

/* ---- bytes ---- */

/* Describes how to read the key or the value. */
struct part {
    const char *name;  /* The field with the plain text. */
    const char *coded; /* The field with base64. */
    bool is_foreign;   /* `name` also holds base64. */
    size_t len_max;    /* Maximum length in bytes. */
    uint8_t *bytes;    /* Buffer for decoding. */
    /* Skip the record instead of failing if it exceeds `len_max`: other stores have
     * higher limits, and their dumps are hard to edit. */
    bool may_be_long;
    bool *is_long; /* Set if it exceeds `len_max`. */
};

static const char *string_read(struct ctl *ctl, const struct part *p, const char *name,
                               const json_t *json, bool is_base64, struct kv_view *out)
{
    const void *data = json_string_value(json);
    size_t len = json_string_length(json);
    bool is_long = false;

    if (data == NULL) {
        return ctl_text(ctl, "\"%s\" must be a string: \"%s\":\"...\"", name, name);
    }
    if (is_base64) {
        is_long = len > BASE64_LEN(p->len_max);
        len = KV_MIN(len, BASE64_LEN(p->len_max));
        if (!base64_decode(kv_bytes(data, len), p->bytes, len / 4 * 3, &len)) {
            return ctl_text(
                ctl, "\"%s\" is not valid base64%s", name,
                p->is_foreign ? ", which the format of this dump requires; has a tool "
                                "decoded it? " NAME_ENCODING
                              : "");
        }
        data = p->bytes;
    }
    is_long = is_long || len > p->len_max;
    *out = kv_mem(data, KV_MIN(len, p->len_max));
    *p->is_long = *p->is_long || is_long;
    if (is_long && !p->may_be_long) {
        return ctl_text(ctl, "\"%s\" is longer than %zu bytes", name, p->len_max);
    }
    return NULL;
}

/* Returns NULL or an error text. */
static const char *part_read(struct ctl *ctl, const json_t *object,
                             const struct part *p, struct kv_view *out)
{
    const json_t *text = json_object_get(object, p->name);
    const json_t *base64 = json_object_get(object, p->coded);

    if ((text == NULL) == (base64 == NULL)) {
        return ctl_text(
            ctl, "the object must have exactly one of \"%s\" and \"%s\". " LINE_LOOKS,
            p->name, p->coded);
    }
    if (base64 != NULL) {
        return string_read(ctl, p, p->coded, base64, true, out);
    }
    return string_read(ctl, p, p->name, text, p->is_foreign, out);
}

/* Reads the TTL; 0 if there is none. Returns NULL or an error text. */
static const char *ttl_read(const json_t *object, uint64_t *out)
{
    const json_t *ttl = json_object_get(object, "ttl_ms");
    double ms = json_number_value(ttl);

    *out = 0;
    if (ttl == NULL) {
        return NULL;
    }
    if (!(ms >= 1 && ms <= (double)KV_LONG_TTL_MS_MAX) || ms != (double)(uint64_t)ms) {
        return "ttl_ms must be a whole number of ms, at least 1: \"ttl_ms\":2000";
    }
    *out =
        KV_MIN((uint64_t)ms, KV_LONG_TTL_MS_MAX); /* A double rounds the maximum up. */
    return NULL;
}

/* ---- records ---- */

/* Returns NULL or an error text. */
static const char *pair_read(struct ctl *ctl, const json_t *object, enum form form,
                             struct record *out)
{
    bool is_api = form == CONSUL_API;
    const struct part key = {.name = is_api ? "Key" : "key",
                             .coded = "key_b64",
                             .is_foreign = form == ETCD,
                             .len_max = RECORD_KEY_MAX,
                             .bytes = out->bytes,
                             .may_be_long = form != KVCTL,
                             .is_long = &out->is_long};
    const struct part value = {.name = is_api ? "Value" : "value",
                               .coded = "value_b64",
                               .is_foreign = form != KVCTL,
                               .len_max = RECORD_VALUE_MAX,
                               .bytes = out->bytes + RECORD_KEY_MAX + 2,
                               .may_be_long = form != KVCTL,
                               .is_long = &out->is_long};
    const json_t *text = json_object_get(object, value.name);
    const char *why;

    why = part_read(ctl, object, &key, &out->key);
    if (why != NULL) {
        return why;
    }
    if (out->key.len == 0) {
        return "the key is empty";
    }
    if (form == ETCD) {
        out->etcd_keys++;
        out->etcd_values += text != NULL;
    }
    /* Consul's API writes an empty value as null, and etcd omits it. */
    if ((is_api && json_is_null(text)) || (form == ETCD && text == NULL)) {
        out->value = kv_mem("", 0);
    } else {
        why = part_read(ctl, object, &value, &out->value);
    }
    if (why != NULL) {
        return why;
    }
    return ttl_read(object, &out->ttl_ms);
}

/* Returns NULL or an error text. */
static const char *frame_read(struct ctl *ctl, const json_t *object,
                              enum objects_list list, struct record *out)
{
    const json_t *array = json_object_get(object, "kvs");
    bool lacks_values = out->etcd_keys > 0 && out->etcd_values == 0;

    out->is_frame = true;
    out->is_partial = json_is_true(json_object_get(object, "more"));
    out->is_foreign = json_object_get(object, "header") != NULL;
    out->etcd_keys = out->etcd_values = 0;
    if (lacks_values) {
        return "no key of this dump has a value, so it may come from --keys-only. Dump "
               "the keys without that option, or if all values are empty: jq "
               "'.kvs[].value = \"\"'";
    }
    if (array == NULL) {
        array = json_object_get(object, "items");
    }
    /* Without the array, an unknown field may hold the keys. */
    if (array == NULL) {
        return fields_check(ctl, object, FRAME, list, &out->lost);
    }
    /* objects_take() has put null in place of an array that it has read. */
    if (!json_is_null(array)) {
        return "\"kvs\" or \"items\" must be an array of keys in the outermost object";
    }
    return NULL;
}

/* True if a record of another store is where that store writes it. */
static bool is_in_place(enum form form, const struct objects *o)
{
    if (o->list == OBJECTS_LINES) {
        return o->skip > 0; /* The array may have begun in the skipped lines. */
    }
    return o->list == (form == ETCD ? OBJECTS_KVS : OBJECTS_ARRAY);
}

static bool is_type(const json_t *object, const char *name)
{
    const char *type = json_string_value(json_object_get(object, "type"));

    return type != NULL && strcmp(type, name) == 0;
}

const char *record_read(struct ctl *ctl, const json_t *object, const struct objects *o,
                        struct record *out)
{
    enum form form = form_of(object, o->list);
    const char *why;

    *out = (struct record){.line = o->begin,
                           .resume = o->resume,
                           .is_foreign = form != KVCTL,
                           .etcd_keys = out->etcd_keys,
                           .etcd_values = out->etcd_values,
                           .bytes = out->bytes};
    if (form == FRAME) {
        return frame_read(ctl, object, o->list, out);
    }
    if (form != KVCTL && !is_in_place(form, o)) {
        return ctl_text(
            ctl,
            "this record is not in the array that %s writes, so its strings "
            "could be base64 or already decoded. " NAME_ENCODING,
            form == ETCD ? "etcd" : "Consul");
    }
    why = fields_check(ctl, object, form, o->list, &out->lost);
    if (why != NULL) {
        return why;
    }
    if (is_type(object, "mark") && !has_key(object)) {
        out->is_frame = true;
        return NULL;
    }
    if (is_type(object, "delete") || is_type(object, "expire") ||
        json_is_false(json_object_get(object, "found"))) {
        return "this key was deleted or not found, but an import deletes nothing. To "
               "leave out such lines: jq -c 'select(.value // .value_b64)'";
    }
    return pair_read(ctl, object, form, out);
}
