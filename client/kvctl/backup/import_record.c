/* client/kvctl/backup/import_record.c - converts a JSON object to a key and value.
 *
 *   {"key":"user/1","value":"ann","rev":12,"ttl_ms":2951}     `kvctl export`
 *   {"key_b64":"/w==","value_b64":"AAE="}
 *   {"key":"user/1","flags":0,"value":"YW5u"}                 `consul kv export`
 *   {"Key":"user/1","Flags":0,"Value":"YW5u","LockIndex":0}   Consul's /v1/kv/?recurse
 *   {"key":"dXNlci8x","mod_revision":2,"value":"YW5u"}        `etcdctl get -w json`
 *
 * The format is detected from fields that only one program writes. Fields outside that
 * format are rejected, so that no data is dropped silently. A tool such as jq's
 * @base64d may have decoded another store's strings; the first nonempty string decides
 * this for the file. Within etcdctl's envelope, a string that is valid base64 is taken
 * as base64. */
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

enum form {
    KVCTL,
    CONSUL,
    CONSUL_API,
    ETCD,
    FRAME, /* An object that enclosed an array of keys. */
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
    /* `at` and `found` come from `get` and `watch` with -o json. */
    {"at", KVCTL, false, 0},
    {"found", KVCTL, false, 0},
    {"type", KVCTL, false, 0},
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
    {"at", FRAME, false, 0},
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
                    "-S cat FILE | kvctl import -",
                    format);
}

static const char *error_text(struct ctl *ctl, const struct objects *o,
                              const json_error_t *error)
{
    uint64_t line = o->begin + (uint64_t)KV_MAX(error->line, 1) - 1;
    struct kv_view text = objects_text(o);
    const char *place = "";

    if (memchr(text.data, '\0', text.len) != NULL) {
        return "contains NUL bytes; this part of the file is damaged, or UTF-16 "
               "follows UTF-8";
    }
    switch (json_error_code(error)) {
    case json_error_invalid_utf8:
        return "invalid UTF-8. If the file is Windows-1252, try: iconv -f CP1252 -t "
               "UTF-8 FILE | kvctl import -";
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

static enum form form_of(const json_t *object, enum objects_list list)
{
    for (size_t i = 0; i < KV_ARRAY_COUNT(field_rows); i++) {
        if (field_rows[i].is_unique &&
            json_object_get(object, field_rows[i].name) != NULL) {
            return field_rows[i].form;
        }
    }
    return list == OBJECTS_KVS ? ETCD : KVCTL;
}

/* True for 0, "0", an empty string and "default", Consul's default namespace. */
static bool is_default(const json_t *value)
{
    const char *text = json_string_value(value);

    if (text == NULL) {
        return json_number_value(value) == 0;
    }
    return text[0] == '\0' || strcmp(text, "0") == 0 || strcmp(text, "default") == 0;
}

/* Suggests a jq command that converts an object without a key field; otherwise "". */
static const char *shape_hint(const json_t *object, enum objects_list list,
                              const char *name)
{
    const json_t *value = json_object_get(object, name);

    if (json_object_get(object, "key") != NULL ||
        json_object_get(object, "key_b64") != NULL) {
        return "";
    }
    if (list == OBJECTS_LINES && json_is_object(json_array_get(value, 0))) {
        return ". For an array in a field: jq -c '.FIELD[]' FILE | kvctl import -";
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
            "\"%s\" is a field of backups, which must be imported complete and "
            "unedited; to select keys: kvctl import BACKUP PREFIX",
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
                    shape_hint(object, list, name));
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

/* True for UTF-8 without control characters other than white space. */
static bool is_text(struct kv_view bytes)
{
    json_t *text = json_stringn(bytes.data, bytes.len);
    bool is = text != NULL;

    json_decref(text);
    for (size_t i = 0; i < bytes.len && is; i++) {
        uint8_t c = ((const uint8_t *)bytes.data)[i];

        is = c >= ' ' || (c >= '\t' && c <= '\r');
    }
    return is;
}

/* Describes how to read the key or the value. */
struct part {
    const char *name;  /* The field with the plain text. */
    const char *coded; /* The field with base64. */
    bool is_foreign;   /* `name` also holds base64, unless a tool decoded it. */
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
    bool is_long = is_base64 ? len > BASE64_LEN(p->len_max) : len > p->len_max;

    if (data == NULL) {
        return ctl_text(ctl, "\"%s\" must be a string: \"%s\":\"...\"", name, name);
    }
    if (is_base64 && !is_long) {
        if (!base64_decode(kv_bytes(data, len), p->bytes, len / 4 * 3, &len)) {
            return ctl_text(ctl, "\"%s\" is not valid base64%s", name,
                            p->is_foreign ? ", unlike the earlier strings in this file"
                                          : "");
        }
        data = p->bytes;
        is_long = len > p->len_max;
    }
    *out = kv_mem(data, is_long ? 0 : len);
    *p->is_long = *p->is_long || is_long;
    if (is_long && !p->may_be_long) {
        return ctl_text(ctl, "\"%s\" is longer than %zu bytes", name, p->len_max);
    }
    return NULL;
}

/* Decides whether another store's strings are still base64. Returns NULL, or an error
 * text if that is ambiguous. */
static const char *coding_read(struct ctl *ctl, const struct part *p,
                               const json_t *json, struct record *out)
{
    const char *text = json_string_value(json);
    size_t len = json_string_length(json);
    size_t got = 0;

    if (out->coding != RECORD_UNKNOWN || len == 0 || len > RECORD_BYTES / 3 * 4) {
        return NULL;
    }
    if (!base64_decode(kv_bytes(text, len), out->bytes, RECORD_BYTES, &got)) {
        out->coding = RECORD_TEXT;
    } else if (out->is_enveloped || text[len - 1] == '=' ||
               is_text(kv_mem(out->bytes, got))) {
        out->coding = RECORD_BASE64;
    } else {
        return ctl_text(
            ctl,
            "\"%s\" could be plain text or base64. If it is text, keep only key and "
            "value: jq 'map({key, value})'; otherwise, for %s",
            p->name,
            p->bytes == out->bytes ? "etcd: import the unedited output of etcdctl"
                                   : "Consul: jq 'map({key, value_b64: .value})'");
    }
    return NULL;
}

/* Returns NULL or an error text. */
static const char *part_read(struct ctl *ctl, const json_t *object,
                             const struct part *p, struct record *r,
                             struct kv_view *out)
{
    const json_t *text = json_object_get(object, p->name);
    const json_t *base64 = json_object_get(object, p->coded);
    const char *why = NULL;

    if ((text == NULL) == (base64 == NULL)) {
        return ctl_text(
            ctl, "the object must have exactly one of \"%s\" and \"%s\". " LINE_LOOKS,
            p->name, p->coded);
    }
    if (base64 != NULL) {
        return string_read(ctl, p, p->coded, base64, true, out);
    }
    if (p->is_foreign) {
        why = coding_read(ctl, p, text, r);
    }
    if (why != NULL) {
        return why;
    }
    return string_read(ctl, p, p->name, text,
                       p->is_foreign && r->coding == RECORD_BASE64, out);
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

const char *record_read(struct ctl *ctl, const json_t *object, enum objects_list list,
                        struct record *out)
{
    enum form form = form_of(object, list);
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

    out->lost = 0;
    out->is_frame = form == FRAME;
    out->is_partial = form == FRAME && json_is_true(json_object_get(object, "more"));
    out->is_foreign =
        form == FRAME ? json_object_get(object, "header") != NULL : form != KVCTL;
    out->is_long = false;
    out->is_enveloped = list == OBJECTS_KVS;
    why = fields_check(ctl, object, form, list, &out->lost);
    if (why != NULL || form == FRAME) {
        return why;
    }
    why = part_read(ctl, object, &key, out, &out->key);
    if (why == NULL && out->key.len == 0 && !out->is_long) {
        why = "the key is empty";
    }
    if (why != NULL) {
        return why;
    }
    /* Consul's API writes an empty value as null, and etcd omits it. */
    if ((is_api && json_is_null(text)) || (form == ETCD && text == NULL)) {
        out->value = kv_mem("", 0);
        if (text == NULL) {
            out->lost |= RECORD_LOSS(VALUE);
        }
    } else {
        why = part_read(ctl, object, &value, out, &out->value);
    }
    if (why != NULL) {
        return why;
    }
    return ttl_read(object, &out->ttl_ms);
}
