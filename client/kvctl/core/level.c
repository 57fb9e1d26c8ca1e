/* client/kvctl/core/level.c - levels of reads: of one, of all runs; what answers
 * say. */
#include "client/kvctl/core/level.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "client/kvctl/core/out.h"

enum {
    READ_QUORUM_MAX = 16,
};

static const char *const level_names[] = {
    [KV_LEVEL_DEFAULT] = "",      [KV_LEVEL_LINEARIZABLE] = "linearizable",
    [KV_LEVEL_QUORUM] = "quorum", [KV_LEVEL_SESSION] = "session",
    [KV_LEVEL_STALE] = "stale",
};

const char *ctl_level_name(enum kv_level level)
{
    return (size_t)level < KV_ARRAY_COUNT(level_names) ? level_names[level] : "";
}

json_t *ctl_json_at(const struct kv_at *at)
{
    json_t *out = json_object();

    ctl_json_set(out, "group", json_integer(at->group));
    ctl_json_set(out, "rev", json_integer((json_int_t)at->rev));
    ctl_json_set(out, "term", json_integer((json_int_t)at->term));
    ctl_json_set(out, "node", json_integer(at->node));
    ctl_json_set(out, "level", json_string(ctl_level_name(at->level)));
    ctl_json_set(out, "age_ms", json_integer((json_int_t)at->age_ms));
    return out;
}

/* Both: CTL_OK, or CTL_USAGE after a message that says where the text is `from`. */
static int level_parse(const char *text, const char *from, enum kv_level *out)
{
    for (size_t i = KV_LEVEL_LINEARIZABLE; i < KV_ARRAY_COUNT(level_names); i++) {
        if (strcasecmp(text, level_names[i]) == 0) {
            *out = (enum kv_level)i;
            return CTL_OK;
        }
    }
    return ctl_fail(
        CTL_USAGE,
        "%s \"%s\" is not a consistency level; use linearizable, quorum, session or "
        "stale",
        from, text);
}

static int age_parse(const char *text, const char *from, uint32_t *out_ms)
{
    *out_ms = ctl_time_parse(text);
    return *out_ms != 0
               ? CTL_OK
               : ctl_fail(
                     CTL_USAGE,
                     "%s \"%s\" is not a valid duration; for example: --max-age 500ms",
                     from, text);
}

/* The age for all runs; *out_ms stays as it was if there is none. */
static int age_default(uint32_t *out_ms)
{
    const char *age = getenv("KVCTL_MAX_AGE");

    return age != NULL && age[0] != '\0' ? age_parse(age, "KVCTL_MAX_AGE", out_ms)
                                         : CTL_OK;
}

int ctl_level_default(struct kv_options *out)
{
    const char *level = getenv("KVCTL_LEVEL");
    int status = CTL_OK;

    if (level != NULL && level[0] != '\0') {
        status = level_parse(level, "KVCTL_LEVEL", &out->level);
    }
    return status == CTL_OK ? age_default(&out->max_age_ms) : status;
}

int ctl_level_take(const struct ctl *ctl, struct kv_request *out)
{
    uint64_t number = 0;
    int status = CTL_OK;

    if (ctl_has(ctl, CTL_OPT_LEVEL)) {
        status = level_parse(ctl->values[CTL_OPT_LEVEL], "--level", &out->level);
    }
    /* libkv takes it only if it takes the level as well. */
    if (status == CTL_OK &&
        (out->level == KV_LEVEL_STALE || out->level == KV_LEVEL_SESSION)) {
        status = age_default(&out->max_age_ms);
    }
    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_MAX_AGE)) {
        status = age_parse(ctl->values[CTL_OPT_MAX_AGE], "--max-age", &out->max_age_ms);
    }
    if (status == CTL_OK && ctl_has(ctl, CTL_OPT_R)) {
        if (!ctl_number_parse(ctl->values[CTL_OPT_R], READ_QUORUM_MAX, &number) ||
            number == 0) {
            return ctl_fail(
                CTL_USAGE,
                "--r \"%s\" is not a number of replicas; for example: --level quorum "
                "--r 2",
                ctl->values[CTL_OPT_R]);
        }
        out->r = (uint32_t)number;
    }
    return status;
}

bool ctl_explains_quorum(const struct ctl *ctl, const struct kv_request *request)
{
    const char *level = getenv("KVCTL_LEVEL");

    if (request->op != KV_OP_GET || !ctl_has(ctl, CTL_OPT_EXPLAIN)) {
        return false;
    }
    if (request->level != KV_LEVEL_DEFAULT) {
        return request->level == KV_LEVEL_QUORUM;
    }
    return level != NULL && strcasecmp(level, level_names[KV_LEVEL_QUORUM]) == 0;
}

static bool has_quorums(const struct kv_result *r)
{
    return r->trace != NULL && r->trace->quorums_count > 0;
}

json_t *ctl_json_quorums(const struct kv_result *r)
{
    json_t *out;

    if (!has_quorums(r)) {
        return json_null();
    }
    out = json_array();
    for (size_t i = 0; i < r->trace->quorums_count; i++) {
        const struct kv_quorum *q = &r->trace->quorums[i];
        json_t *one = json_object(), *replied = json_array();

        for (uint32_t k = 0; k < q->replied_count; k++) {
            (void)json_array_append_new(replied, json_integer(q->replied[k]));
        }
        ctl_json_set(one, "n", json_integer(q->n));
        ctl_json_set(one, "w", json_integer(q->w));
        ctl_json_set(one, "r", json_integer(q->r));
        ctl_json_set(one, "replied", replied);
        (void)json_array_append_new(out, one);
    }
    return out;
}

static void quorums_print(const struct kv_result *r)
{
    for (size_t i = 0; has_quorums(r) && i < r->trace->quorums_count; i++) {
        const struct kv_quorum *q = &r->trace->quorums[i];

        fprintf(stderr, "N=%u W=%u R=%u replied=", q->n, q->w, q->r);
        for (uint32_t k = 0; k < q->replied_count; k++) {
            fprintf(stderr, "%s%u", k == 0 ? "" : ",", q->replied[k]);
        }
        fputs(i == 0 ? "\n" : " configuration=former\n", stderr);
    }
}

void ctl_explain(const struct ctl *ctl, const struct kv_result *r)
{
    if (r->op == KV_OP_TXN && r->ats_count > 1) {
        return; /* txn.c says it in one line, behind the results. */
    }
    for (size_t i = 0; i < r->ats_count && ctl_has(ctl, CTL_OPT_EXPLAIN); i++) {
        const struct kv_at *at = &r->ats[i];

        fprintf(stderr,
                "level=%s group=%u rev=%llu term=%llu node=%u age_ms=%llu asked=%s "
                "sendings=%u\n",
                ctl_level_name(at->level), at->group, (unsigned long long)at->rev,
                (unsigned long long)at->term, at->node, (unsigned long long)at->age_ms,
                r->endpoint, r->sendings);
    }
    if (r->op == KV_OP_GET && r->at.level == KV_LEVEL_QUORUM &&
        ctl_has(ctl, CTL_OPT_EXPLAIN)) {
        quorums_print(r);
    }
}
