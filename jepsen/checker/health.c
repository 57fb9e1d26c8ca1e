/* jepsen/checker/health.c - compares the findings of two cluster reports. */
#include "jepsen/checker/health.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

static const char *text_of(const json_t *finding, const char *key)
{
    const char *text = json_string_value(json_object_get(finding, key));

    return text != NULL ? text : "";
}

static bool is_damage_record(const json_t *finding)
{
    return strcmp(text_of(finding, "id"), "damage-found") == 0;
}

static bool are_equal(const json_t *a, const json_t *b, const char *key)
{
    return json_equal(json_object_get(a, key), json_object_get(b, key));
}

/* The text of a damage record has its count; other texts have figures that drift. */
static bool is_new(const json_t *before, const json_t *finding)
{
    const char *severity = text_of(finding, "severity");
    const json_t *old = json_object_get(before, "findings");

    for (size_t i = 0; i < json_array_size(old); i++) {
        const json_t *o = json_array_get(old, i);

        if (are_equal(o, finding, "id") && are_equal(o, finding, "node") &&
            are_equal(o, finding, "severity") &&
            (!is_damage_record(o) || are_equal(o, finding, "what"))) {
            return false;
        }
    }
    return strcmp(severity, "warn") == 0 || strcmp(severity, "bad") == 0;
}

/* Finds a new finding about `node`, or with 0 any but a damage record. Returns 1, 0, or
 * -1 if the report is unreadable. */
static int find(const char *before, const char *report, uint32_t node, char *out_text)
{
    json_t *old = json_loads(before, 0, NULL), *now = json_loads(report, 0, NULL);
    const json_t *findings = json_object_get(now, "findings");
    int found = json_is_array(findings) ? 0 : -1;

    snprintf(out_text, HEALTH_TEXT_BYTES, "%s", found < 0 ? "no report" : "");
    for (size_t i = 0; found == 0 && i < json_array_size(findings); i++) {
        const json_t *f = json_array_get(findings, i);

        if (is_new(old, f) &&
            (node == 0 ? !is_damage_record(f)
                       : json_integer_value(json_object_get(f, "node")) == node)) {
            snprintf(out_text, HEALTH_TEXT_BYTES, "%s", text_of(f, "what"));
            found = 1;
        }
    }
    json_decref(old);
    json_decref(now);
    return found;
}

bool health_names(const char *before, const char *report, uint32_t node)
{
    char text[HEALTH_TEXT_BYTES];

    return find(before, report, node, text) > 0;
}

bool health_is_clean(const char *before, const char *report,
                     char out_text[HEALTH_TEXT_BYTES])
{
    return find(before, report, 0, out_text) == 0;
}
