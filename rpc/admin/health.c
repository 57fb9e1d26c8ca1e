/* rpc/admin/health.c - collects, formats and sorts the findings of health checks. */
#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/admin/health_internal.h"
#include "common/util/text.h"

enum {
    SENTENCE_BYTES = 1024,
};

const char *health_severity_word(enum health_severity severity)
{
    static const char *const words[] = {"ok", "note", "warn", "bad"};

    KV_ASSERT((size_t)severity < KV_ARRAY_COUNT(words));
    return words[severity];
}

static const char *text_make(struct checker *j, const char *format, va_list args)
    KV_PRINTF(2, 0);
static const char *text_make(struct checker *j, const char *format, va_list args)
{
    char text[SENTENCE_BYTES];
    struct kv_bytes copy;

    (void)vsnprintf(text, sizeof text, format, args);
    for (char *at = text; *at != '\0'; at++) {
        if (*at < ' ' || *at > '~') {
            *at = '?';
        }
    }
    if (arena_copy(j->arena, kv_bytes(text, strlen(text) + 1), &copy) != 0) {
        j->is_out_of_memory = true;
        return "";
    }
    return (const char *)copy.data;
}

const char *health_text(struct checker *j, const char *format, ...)
{
    const char *text;
    va_list args;

    va_start(args, format);
    text = text_make(j, format, args);
    va_end(args);
    return text;
}

static const char *list_text(struct checker *j, const struct health_list *l,
                             const char *noun)
{
    const uint32_t shown = KV_MIN(l->count, (uint32_t)KV_ARRAY_COUNT(l->first));
    const char *text = health_text(j, "%s%s", noun, health_plural(l->count));

    for (uint32_t i = 0; i < shown; i++) {
        if (l->first[i] == 0) {
            text = health_text(j, "%s meta", text);
        } else {
            text = health_text(j, "%s %" PRIu64, text, l->first[i]);
        }
    }
    if (shown < l->count) {
        text = health_text(j, "%s and %u more", text, l->count - shown);
    }
    return text;
}

const char *health_nodes(struct checker *j, const struct health_list *l)
{
    return list_text(j, l, "node");
}

const char *health_groups(struct checker *j, const struct health_list *l)
{
    return list_text(j, l, "group");
}

const char *health_span(struct checker *j, uint64_t ms)
{
    char text[TEXT_AMOUNT_BYTES];

    if (ms >= 2 * MS_PER_DAY) {
        return health_text(j, "%" PRIu64 " days", ms / MS_PER_DAY);
    }
    return health_text(j, "%s", text_span(ms, text));
}

const char *health_size(struct checker *j, uint64_t bytes)
{
    char text[TEXT_AMOUNT_BYTES];

    return health_text(j, "%s", text_size(bytes, text));
}

const char *health_verdict(const struct fault_tolerance *s,
                           char out[HEALTH_VERDICT_BYTES])
{
    if (!s->is_known) {
        out[0] = '\0';
    } else if (s->nodes > 0) {
        (void)snprintf(out, HEALTH_VERDICT_BYTES,
                       "This cluster can lose %d more node%s.", s->nodes,
                       health_plural((uint64_t)s->nodes));
    } else if (s->nodes == 0) {
        (void)snprintf(out, HEALTH_VERDICT_BYTES,
                       "This cluster cannot lose another node.");
    } else {
        (void)snprintf(out, HEALTH_VERDICT_BYTES,
                       "This cluster has too few healthy nodes.");
    }
    return out;
}

void health_add(struct checker *j, struct topic t, const char *command,
                const char *format, ...)
{
    va_list args;

    j->out->worst = KV_MAX(j->out->worst, t.severity);
    if (j->count == HEALTH_FINDINGS_MAX) {
        return;
    }
    va_start(args, format);
    j->findings[j->count++] = (struct health_finding){
        t.severity, t.id, (uint32_t)t.node, text_make(j, format, args), command};
    va_end(args);
}

void health_ok(struct checker *j, const char *id, const char *format, ...)
{
    va_list args;

    for (uint32_t i = 0; i < j->count; i++) {
        if (strcmp(j->findings[i].id, id) == 0) {
            return;
        }
    }
    va_start(args, format);
    health_add(j, (struct topic){HEALTH_OK, id, 0}, "", "%s",
               text_make(j, format, args));
    va_end(args);
}

static bool is_alike(const struct health_finding *a, const struct health_finding *b)
{
    return a->severity == b->severity && strcmp(a->id, b->id) == 0;
}

/* Appends finding `at` to `shown`. After HEALTH_EACH_MAX findings of one kind, a single
 * summary replaces the rest. */
static void finding_show(struct checker *j, uint32_t at, struct health_finding *shown)
{
    struct health_finding f = j->findings[at];
    uint32_t before = 0, all = 0;

    for (uint32_t i = 0; i < j->count; i++) {
        if (!is_alike(&j->findings[i], &f)) {
            continue;
        }
        all++;
        if (i < at) {
            before++;
        }
    }
    if (before == HEALTH_EACH_MAX && all > before + 1) {
        f.node = 0;
        f.what = health_text(j, "and %u more of this kind", all - before);
        f.command = "";
    }
    if (before <= HEALTH_EACH_MAX) {
        shown[j->out->count++] = f;
    }
}

static int checker_begin(struct checker *j, const struct diag_report *r,
                         struct arena *arena, struct health *out)
{
    *out = (struct health){.verdict = ""};
    *j = (struct checker){
        .r = r,
        .arena = arena,
        .out = out,
        .views = arena_alloc(arena, (r->groups_count + 1) * sizeof(void *)),
        .leaders = arena_alloc(arena, (r->groups_count + 1) * sizeof *j->leaders),
        .is_test_cluster = r->nodes_count > 1,
        .findings = arena_alloc(arena, HEALTH_FINDINGS_MAX * sizeof *j->findings),
    };
    if (j->views == NULL || j->leaders == NULL || j->findings == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < r->groups_count; i++) {
        j->views[i] = fault_tolerance_view(r, r->groups[i].id);
        j->leaders[i] = fault_tolerance_leader(r, r->groups[i].id);
    }
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        j->is_test_cluster = j->is_test_cluster && health_is_local(&r->nodes[i]);
        j->has_waiting |=
            r->nodes[i].answer != DIAG_NONE && diag_is_waiting(&r->nodes[i].diag);
    }
    reach_find(r, &out->reach);
    j->is_unformed = j->has_waiting && r->groups_count == 0 && r->epoch == 0;
    return 0;
}

static int checker_end(struct checker *j, enum health_severity least)
{
    struct health_finding *shown =
        arena_alloc(j->arena, (j->count + 1) * sizeof *shown);

    if (shown == NULL) {
        return KV_ENOMEM;
    }
    for (int severity = HEALTH_BAD; severity >= (int)least; severity--) {
        for (uint32_t i = 0; i < j->count; i++) {
            if ((int)j->findings[i].severity == severity) {
                finding_show(j, i, shown);
            }
        }
    }
    j->out->findings = shown;
    return j->is_out_of_memory ? KV_ENOMEM : 0;
}

int health_check(const struct diag_report *r, struct arena *arena, struct health *out)
{
    char verdict[HEALTH_VERDICT_BYTES];
    struct checker j;
    int rc = checker_begin(&j, r, arena, out);

    if (rc != 0) {
        return rc;
    }
    out->spare = fault_tolerance_find(r, 0);
    health_of_cluster(&j);
    if (j.may_serve_elsewhere) {
        out->verdict = "The unreachable nodes may still be serving.";
    } else {
        out->verdict = health_text(&j, "%s", health_verdict(&out->spare, verdict));
    }
    health_of_fault_tolerance(&j);
    health_of_machines(&j);
    health_of_expiry(&j);
    if (!j.is_unformed) {
        health_of_operations(&j);
    }
    return checker_end(&j, HEALTH_OK);
}

static const char *verdict_without(struct checker *j, uint32_t node)
{
    const struct reach *reach = &j->out->reach;
    struct reach_node n = reach_of(reach, j->r, diag_node_find(j->r, node));

    if (n.state == REACH_DOWN) {
        return health_text(j, "Node %u is already down.", node);
    }
    if (health_is_outdated(j, node)) {
        return health_text(j, "Restart node %u with the new kvd now.", node);
    }
    if (j->out->worst >= HEALTH_WARN) {
        return health_text(j, "Do not stop node %u now.", node);
    }
    if (!reach_is_normal(n)) {
        return health_text(j, "The cluster stays available without node %u, which %s.",
                           node,
                           n.is_impaired ? "is impaired" : "has an impaired link");
    }
    return health_text(j, "The cluster is healthy and stays available without node %u.",
                       node);
}

int health_without(const struct diag_report *r, uint32_t node, struct arena *arena,
                   struct health *out)
{
    struct checker j;
    int rc = checker_begin(&j, r, arena, out);

    if (rc != 0) {
        return rc;
    }
    j.is_strict = true;
    j.without = node;
    out->spare = fault_tolerance_find(r, node);
    health_of_cluster(&j);
    health_of_restart(&j, node);
    if (!out->spare.is_known) {
        health_add(&j, (struct topic){HEALTH_WARN, "needed", node}, "kvctl status",
                   "cannot determine whether all groups stay available without node %u",
                   node);
    } else if (out->spare.nodes < 0) {
        health_add(&j, (struct topic){HEALTH_WARN, "needed", node}, "kvctl status",
                   "%s would lose quorum without node %u",
                   health_groups(&j, &(struct health_list){{out->spare.group}, 1}),
                   node);
    }
    out->verdict = verdict_without(&j, node);
    if (out->worst < HEALTH_WARN) {
        out->worst = HEALTH_OK;
    }
    return checker_end(&j, HEALTH_WARN);
}
