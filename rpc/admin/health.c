/* rpc/admin/health.c - collects findings, words their numbers, and puts the worst first. */
#include <stdarg.h>
#include <stdio.h>

#include "common/base/err.h"
#include "rpc/admin/health_internal.h"
#include "common/util/text.h"

enum {
    SENTENCE_BYTES = 1024,
};

const char *advice_severity_word(enum advice_severity severity)
{
    static const char *const words[] = {"ok", "note", "warn", "bad"};

    KV_ASSERT((size_t)severity < KV_ARRAY_COUNT(words));
    return words[severity];
}

/* ---- words ---- */

static const char *text_make(struct judge *j, const char *format, va_list args)
    KV_PRINTF(2, 0);
static const char *text_make(struct judge *j, const char *format, va_list args)
{
    char text[SENTENCE_BYTES];
    struct kv_bytes copy;

    (void)vsnprintf(text, sizeof text, format, args);
    for (char *at = text; *at != '\0'; at++) {
        *at = (char)(*at >= ' ' && *at <= '~' ? *at : '?');
    }
    if (arena_copy(j->arena, kv_bytes(text, strlen(text) + 1), &copy) != 0) {
        j->is_starved = true;
        return "";
    }
    return (const char *)copy.data;
}

const char *advice_text(struct judge *j, const char *format, ...)
{
    const char *text;
    va_list args;

    va_start(args, format);
    text = text_make(j, format, args);
    va_end(args);
    return text;
}

static const char *list_text(struct judge *j, const struct advice_list *l,
                             const char *noun)
{
    const uint32_t shown = KV_MIN(l->count, (uint32_t)KV_ARRAY_COUNT(l->first));
    const char *text = advice_text(j, "%s%s", noun, l->count == 1 ? "" : "s");

    for (uint32_t i = 0; i < shown; i++) {
        text = l->first[i] == 0 ? advice_text(j, "%s meta", text)
                                : advice_text(j, "%s %" PRIu64, text, l->first[i]);
    }
    return shown < l->count ? advice_text(j, "%s and %u more", text, l->count - shown)
                            : text;
}

const char *advice_nodes(struct judge *j, const struct advice_list *l)
{
    return list_text(j, l, "node");
}

const char *advice_groups(struct judge *j, const struct advice_list *l)
{
    return list_text(j, l, "group");
}

const char *advice_span(struct judge *j, uint64_t ms)
{
    char text[TEXT_AMOUNT_BYTES];

    return ms >= 2 * ADVICE_DAY_MS
               ? advice_text(j, "%" PRIu64 " days", ms / ADVICE_DAY_MS)
               : advice_text(j, "%s", text_span(ms, text));
}

const char *advice_size(struct judge *j, uint64_t bytes)
{
    char text[TEXT_AMOUNT_BYTES];

    return advice_text(j, "%s", text_size(bytes, text));
}

const char *advice_verdict(const struct spare *s, char out[ADVICE_VERDICT_BYTES])
{
    if (!s->is_known) {
        out[0] = '\0';
    } else if (s->nodes > 0) {
        (void)snprintf(out, ADVICE_VERDICT_BYTES,
                       "This cluster can lose %d more node%s.", s->nodes,
                       s->nodes == 1 ? "" : "s");
    } else {
        (void)snprintf(out, ADVICE_VERDICT_BYTES, "%s",
                       s->nodes == 0 ? "This cluster cannot lose another node."
                                     : "This cluster has too few healthy nodes.");
    }
    return out;
}

/* ---- findings ---- */

void advice_add(struct judge *j, struct topic t, const char *command,
                const char *format, ...)
{
    va_list args;

    j->out->worst = KV_MAX(j->out->worst, t.severity);
    if (j->count == ADVICE_FINDINGS_MAX) {
        return;
    }
    va_start(args, format);
    j->findings[j->count++] = (struct advice_finding){
        t.severity, t.id, (uint32_t)t.node, text_make(j, format, args), command};
    va_end(args);
}

void advice_ok(struct judge *j, const char *id, const char *format, ...)
{
    va_list args;

    for (uint32_t i = 0; i < j->count; i++) {
        if (strcmp(j->findings[i].id, id) == 0) {
            return;
        }
    }
    va_start(args, format);
    advice_add(j, (struct topic){ADVICE_OK, id, 0}, "", "%s",
               text_make(j, format, args));
    va_end(args);
}

static bool is_alike(const struct advice_finding *a, const struct advice_finding *b)
{
    return a->severity == b->severity && strcmp(a->id, b->id) == 0;
}

/* Appends the finding, or how many like it are left out, or nothing. */
static void finding_show(struct judge *j, uint32_t at, struct advice_finding *shown)
{
    struct advice_finding f = j->findings[at];
    uint32_t before = 0, all = 0;

    for (uint32_t i = 0; i < j->count; i++) {
        all += is_alike(&j->findings[i], &f);
        before = i < at ? all : before;
    }
    if (before == ADVICE_EACH_MAX && all > before + 1) {
        f.node = 0;
        f.what = advice_text(j, "and %u more of this kind", all - before);
        f.command = "";
    }
    if (before <= ADVICE_EACH_MAX) {
        shown[j->out->count++] = f;
    }
}

/* ---- from beginning to end ---- */

static int judge_begin(struct judge *j, const struct diag_report *r,
                       struct arena *arena, struct advice *out)
{
    *out = (struct advice){.verdict = ""};
    *j = (struct judge){
        .r = r,
        .arena = arena,
        .out = out,
        .views = arena_alloc(arena, (r->groups_count + 1) * sizeof(void *)),
        .leaders = arena_alloc(arena, (r->groups_count + 1) * sizeof *j->leaders),
        .is_trial = r->nodes_count > 1,
        .findings = arena_alloc(arena, ADVICE_FINDINGS_MAX * sizeof *j->findings),
    };
    if (j->views == NULL || j->leaders == NULL || j->findings == NULL) {
        return KV_ENOMEM;
    }
    for (uint32_t i = 0; i < r->groups_count; i++) {
        j->views[i] = spare_view(r, r->groups[i].id);
        j->leaders[i] = spare_leader(r, r->groups[i].id);
    }
    for (uint32_t i = 0; i < r->nodes_count; i++) {
        j->is_trial = j->is_trial && advice_is_local(&r->nodes[i]);
    }
    return 0;
}

static int judge_end(struct judge *j, enum advice_severity least)
{
    struct advice_finding *shown =
        arena_alloc(j->arena, (j->count + 1) * sizeof *shown);

    if (shown == NULL) {
        return KV_ENOMEM;
    }
    for (int severity = ADVICE_BAD; severity >= (int)least; severity--) {
        for (uint32_t i = 0; i < j->count; i++) {
            if ((int)j->findings[i].severity == severity) {
                finding_show(j, i, shown);
            }
        }
    }
    j->out->findings = shown;
    return j->is_starved ? KV_ENOMEM : 0;
}

int advice_give(const struct diag_report *r, struct arena *arena, struct advice *out)
{
    char verdict[ADVICE_VERDICT_BYTES];
    struct judge j;
    int rc = judge_begin(&j, r, arena, out);

    if (rc != 0) {
        return rc;
    }
    out->spare = spare_find(r, 0);
    out->verdict = advice_text(&j, "%s", advice_verdict(&out->spare, verdict));
    advice_of_whole(&j);
    advice_of_spare(&j);
    advice_of_machines(&j);
    advice_of_care(&j);
    return judge_end(&j, ADVICE_OK);
}

int advice_without(const struct diag_report *r, uint32_t node, struct arena *arena,
                   struct advice *out)
{
    struct judge j;
    int rc = judge_begin(&j, r, arena, out);

    if (rc != 0) {
        return rc;
    }
    j.is_strict = true;
    out->spare = spare_find(r, node);
    advice_of_whole(&j);
    if (!out->spare.is_known) {
        advice_add(&j, (struct topic){ADVICE_WARN, "needed", node}, "kvctl status",
                   "the nodes cannot say whether all groups go on without node %u",
                   node);
    } else if (out->spare.nodes < 0) {
        advice_add(&j, (struct topic){ADVICE_WARN, "needed", node}, "kvctl status",
                   "%s would stop without node %u",
                   advice_groups(&j, &(struct advice_list){{out->spare.group}, 1}),
                   node);
    }
    out->verdict =
        out->worst < ADVICE_WARN
            ? advice_text(&j, "The cluster is whole, and goes on without node %u.",
                          node)
            : advice_text(&j, "Do not stop node %u now.", node);
    out->worst = out->worst < ADVICE_WARN ? ADVICE_OK : out->worst;
    return judge_end(&j, ADVICE_WARN);
}
